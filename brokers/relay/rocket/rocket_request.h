#ifndef RELAY_ROCKET_REQUEST_H
#define RELAY_ROCKET_REQUEST_H

/* The relay's requests to RocketMQ, signed for its access control (ACL) if there
 * are credentials. Errors stick in the buffer. */

#include "base/buf.h"
#include "brokers/relay/event.h"

struct rocket_credentials {
	const char *access_key; /* "": none */
	struct bytes secret_key;
};

/* False: RocketMQ cannot carry this event faithfully, and `why` says so. */
bool rocket_event_fits(const struct event *e, char *why, size_t size);

void rocket_put_send(struct buf *out, const struct rocket_credentials *c,
		     uint32_t opaque, const char *topic, const char *broker,
		     uint32_t queue, const struct event *e);
void rocket_put_get_route(struct buf *out, const struct rocket_credentials *c,
			  uint32_t opaque, const char *topic);
/* A producer's heartbeat. It stores nothing, but the broker checks its signature. */
void rocket_put_heartbeat(struct buf *out, const struct rocket_credentials *c,
			  uint32_t opaque);

#endif

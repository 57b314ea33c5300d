#ifndef CONSUME_SOURCE_H
#define CONSUME_SOURCE_H

/*
 * The interface between a consumer and a type of broker.
 *
 * A source has one current event at a time. next() returns it and done() marks it as
 * processed. The acknowledgement reaches the broker with the following next(), or with
 * close(). The broker redelivers an event that was never done.
 *
 * Not thread-safe.
 */

#include "brokers/consume/event.h"
#include "brokers/consume/health.h"

/* next() waits about this long at most, so that the thread can serve redeliveries. */
#define SOURCE_WAIT_MS 200

struct source;

/* The strings must outlive the source. */
struct source_config {
	const char *group;
	const char *servers; /* "host:port", or several */
	const char *stream;  /* or topic */
	const char *user;    /* or NULL, as are the next three */
	const char *password;
	const char *const *properties;
	const char *member;
	bool tls; /* rediss:// */
	uint32_t database;
	uint32_t takeover_ms;
	bool strict_order; /* TREATY_CONSUME_FOR_EVER */
	struct consumer_health
		*health; /* the source reports the broker's state there */
};

struct source_kind {
	const char *scheme; /* "redis" of redis://127.0.0.1:6379/orders */
	/* Contacts no server. E_INVALID sets *why. */
	int (*open)(struct source **out, const struct source_config *c,
		    struct buf *why);
	/* Connects if necessary and waits for the next event. False if none arrived. */
	bool (*next)(struct source *s, struct treaty_event *e);
	/* Call this periodically to keep another process from claiming the current
	 * event. After a crash, a broker that counts attempts redelivers it with
	 * .attempt = attempts_started + 1. */
	void (*heartbeat)(struct source *s, uint64_t attempts_started);
	void (*done)(struct source *s);
	/* Rereads the event at a .position, without affecting the current one.
	 * E_NOTFOUND: the broker has deleted it. After any other error, the event's
	 * .error says why. */
	int (*fetch)(struct source *s, const char *position,
		     struct treaty_event *e);
	void (*close)(struct source *s);
};

extern const struct source_kind redis_source;
extern const struct source_kind kafka_source;

#endif

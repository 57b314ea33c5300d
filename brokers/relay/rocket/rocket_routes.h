#ifndef RELAY_ROCKET_ROUTES_H
#define RELAY_ROCKET_ROUTES_H

/*
 * The routes of a RocketMQ cluster's topics, kept fresh from its name servers, and
 * the choice of a queue for each message.
 *
 * A route lists the brokers that are up. Hashing keys over it, as RocketMQ's own
 * producers do, would move keys to other queues whenever a broker goes or returns,
 * and consumers would see their messages out of order. So keys are hashed over a
 * fixed layout, and a key whose broker is down waits. The layout is the first of:
 *
 *  1. the setting queues.TOPIC;
 *  2. the topic's `orderTopicConf` in the name server;
 *  3. the first route that this process received.
 *
 * One thread owns it.
 */

#include "base/backoff.h"
#include "base/os/clock.h"
#include "brokers/relay/config.h"
#include "brokers/relay/rocket/rocket_request.h"
#include "brokers/relay/rocket/rocket_socket.h"

#define ROCKET_LAYOUT_SETTING "queues."

struct rocket_topic {
	const char *name;
	struct rocket_queues
		route; /* the last one; kept while name servers fail */
	struct rocket_queues layout; /* for keys */
	bool configured;             /* .layout is from the setting */
	bool differs;                /* from .route; that was logged */
	bool asked;                  /* and not answered yet */
	uint64_t asked_ms, due_ms;
	uint32_t next;   /* position for the next message without a key */
	char error[400]; /* why the last reply had no route */
};

struct rocket_routes {
	const struct cluster_config *c;
	const struct rocket_credentials *credentials;
	struct rocket_topic *topics; /* sorted by name */
	uint64_t due_ms;             /* the earliest of theirs */

	struct rocket_socket socket;
	const char *next_server; /* within c->address */
	struct address server;
	size_t n_asked;
	uint64_t reply_due_ms; /* while n_asked > 0 */
	struct backoff backoff;
	char error[500]; /* of the last name server that failed */
};

/* The configuration has passed the kind's check(). E_NOMEM; call fini anyway. */
MUST_CHECK int rocket_routes_init(struct rocket_routes *r,
				  const struct cluster_config *c,
				  const struct rocket_credentials *credentials);
void rocket_routes_fini(struct rocket_routes *r);

/* Handles what poll() reported for .socket, and sends the requests that are due.
 * Returns the time by which it must be called again. */
uint64_t rocket_routes_serve(struct rocket_routes *r, short revents);

/* The name is one of the configuration's. */
struct rocket_topic *rocket_routes_find(const struct rocket_routes *r,
					const char *name);
/* A delivery failed: ask for the topic's route again soon. */
void rocket_routes_doubt(struct rocket_routes *r, struct rocket_topic *t);

/* Whether every queue of the layout takes writes. The topic has a route. */
bool rocket_topic_check(const struct rocket_topic *t, struct buf *why);

/* The broker and queue for a key, or for "" the next ones in turn. The topic has a
 * route. NULL: that queue takes no writes at present, and `why` says so. */
const struct rocket_broker *rocket_topic_choose(struct rocket_topic *t,
						const char *key,
						uint32_t *queue, char *why,
						size_t size);

#endif

#ifndef RELAY_BROKER_H
#define RELAY_BROKER_H

/*
 * The interface of a broker. Each broker implements it in a folder of its own.
 *
 * Rules
 * -----
 *  - send() never waits. It takes the delivery, and inflight_end() is called for it
 *    once, from any thread, also within send(): DONE when the broker has
 *    acknowledged it, REFUSED when it never will, RETRY for everything else.
 *  - What may have arrived without being acknowledged is RETRY. Whether that
 *    makes a second entry is what docs/guides/events.md says about each broker.
 *  - inflight_end_if_stale() comes immediately before every write of a delivery.
 *  - close() ends every delivery that is still there.
 */

#include "base/buf.h"
#include "brokers/relay/inflight.h"

struct broker;
struct cluster_config;
struct findings;

struct broker_kind {
	const char *scheme; /* "redis" of redis://cache/orders */
	bool tombstones;    /* if not, the relay refuses them before send() */
	/* Whether it could be opened; asks no server. E_INVALID: *why, and *line
	 * of the property at fault, if it is one. */
	int (*check)(const struct cluster_config *c, int *line,
		     struct buf *why);
	/* Optional: report what else open() would refuse, and what it would
	 * accept although it can never work. Asks no server. */
	void (*lint)(const struct cluster_config *c, struct findings *f);
	/* For --connect: log in and look for the topics, without
	 * publishing. An error: *why. */
	int (*probe)(const struct cluster_config *c, struct buf *why);
	/* Begin to connect, and go on trying until close(). */
	int (*open)(struct broker **out, const struct cluster_config *c,
		    struct buf *why);
	/* Optional: offer resources besides the topics. Returns a TREATY_ code. */
	int (*offer)(struct broker *b, struct treaty *t);
	void (*send)(struct broker *b, struct inflight *p);
	/* It will never work again and is to be opened anew. */
	bool (*broken)(struct broker *b);
	void (*close)(struct broker *b);
};

extern const struct broker_kind redis_kind;
extern const struct broker_kind kafka_kind;
extern const struct broker_kind nats_kind;
extern const struct broker_kind amqp_kind;
extern const struct broker_kind rocket_kind;

/* NULL: there is none of that name. */
const struct broker_kind *broker_kind_find(struct bytes scheme);

#endif

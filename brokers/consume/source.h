#ifndef CONSUME_SOURCE_H
#define CONSUME_SOURCE_H

/*
 * What a consumer wants of a kind of broker: a few functions, one file each.
 *
 * One event is in hand at a time: next() brings it; done() says that it will not
 * be needed again, and the broker hears so with the following next(), or with
 * close(). An event that was never done comes again.
 *
 * One thread calls all of it.
 */

#include "brokers/consume/event.h"
#include "brokers/consume/health.h"

/* next() returns about that soon, so that the thread can do something else. */
#define SOURCE_WAIT_MS 200

struct source;

/* Texts live as long as the source. */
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
	/* Asks no server. E_INVALID: *why is a sentence. */
	int (*open)(struct source **out, const struct source_config *c,
		    struct buf *why);
	/* Connect if need be, and wait for the next event. False: none yet. */
	bool (*next)(struct source *s, struct treaty_event *e);
	/* The event is still worked at: to be called now and then, lest another
	 * process takes it over. If this one ends now, the event comes again with
	 * .attempt = begun + 1 (of brokers that count). */
	void (*keep)(struct source *s, uint64_t begun);
	void (*done)(struct source *s);
	/* Reads the event at a .position again, without touching the one in hand.
	 * E_NOTFOUND: the broker has deleted it. On any other error, the broker
	 * could not be asked, and the event's .error says why. */
	int (*fetch)(struct source *s, const char *position,
		     struct treaty_event *e);
	void (*close)(struct source *s);
};

extern const struct source_kind redis_source;
extern const struct source_kind kafka_source;

#endif

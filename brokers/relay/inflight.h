#ifndef BROKERS_RELAY_INFLIGHT_H
#define BROKERS_RELAY_INFLIGHT_H

/*
 * A delivery on its way to a broker, and the target that counts it.
 *
 * Thread-safe.
 */

#include "base/base.h"
#include "base/list.h"
#include "base/trace_context.h"
#include "brokers/relay/dedup.h"
#include "brokers/relay/event.h"

#include <stdatomic.h>

#include <treaty/msg.h>

/* What became of deliveries to redis://cache/orders. */
struct target {
	const char *name;
	const char *topic;   /* the last part of the name */
	bool cloudevents;    /* what it gets are CloudEvents */
	struct dedup *dedup; /* of its cluster */
	atomic_ulong delivered;
	atomic_ulong failed;  /* and will come again */
	atomic_ulong refused; /* dead letters */
	atomic_ulong in_flight;
	atomic_bool logged_stale;  /* since the last target_log() */
	atomic_bool logged_header; /* an ignored ce- header, ever */
	unsigned long shown; /* sum of the first three, when last logged */
};

struct inflight {
	struct list link; /* for the broker, as are these */
	uint64_t last_ms; /* to be answered by then */
	uint64_t due_ms;  /* to be sent by then, or acknowledged */
	uint64_t number;  /* by which the broker's answer names it */
	struct target *target;
	struct treaty_delivery *delivery;
	char traceparent[TRACE_TEXT]; /* "": none */
	struct event event;
};

/* Within a consumer's callback. NULL: not now, the delivery is to come again. */
struct inflight *inflight_new(struct target *target, struct treaty_delivery *d);

/* Answer the delivery; the delivery is gone. `why` unless it is DONE. */
void inflight_end(struct inflight *p, enum treaty_msg_answer answer,
		  const char *why);

/* Give it half of `timeout_ms` from now, to be sent and then to be acknowledged,
 * but no more than all of it from the first time on. */
void inflight_set_deadline(struct inflight *p, uint64_t timeout_ms);

/* Call this immediately before the delivery is written to a connection, also when
 * it is written again. True: the coordinator may have given the delivery to
 * another relay, so the delivery was unlinked and ended instead of being sent. */
bool inflight_end_if_stale(struct inflight *p);

struct inflight *inflight_first(const struct list *l); /* NULL: there is none */
/* To the front of the others, in their order. */
void inflight_requeue(struct list *from, struct list *to);
/* Those whose time is over come again. How many that are. */
size_t inflight_expire(struct list *l, uint64_t now_ms, const char *why);

/* "target=… delivered=… …" into the log, if anything has moved or is under way,
 * or `always`. */
void target_log(struct target *target, bool always);

#endif

#ifndef BROKERS_RELAY_INFLIGHT_H
#define BROKERS_RELAY_INFLIGHT_H

/*
 * A delivery in flight to a broker, and its target's counters.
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

/* A destination such as redis://cache/orders. */
struct target {
	const char *name;
	const char *topic;   /* the last part of the name */
	bool cloudevents;    /* publish as CloudEvents */
	struct dedup *dedup; /* of its cluster */
	atomic_ulong delivered;
	atomic_ulong failed;  /* will be retried */
	atomic_ulong refused; /* dead letters */
	atomic_ulong in_flight;
	atomic_bool logged_stale;  /* since the last target_log() */
	atomic_bool logged_header; /* an ignored ce- header, ever */
	unsigned long shown; /* sum of the first three, when last logged */
};

struct inflight {
	struct list link; /* the broker module owns this and the next three */
	uint64_t last_ms; /* the overall deadline */
	uint64_t
		due_ms; /* the deadline for sending, or for the acknowledgement */
	uint64_t number; /* matches the broker's acknowledgement */
	struct target *target;
	struct treaty_delivery *delivery;
	char traceparent[TRACE_TEXT]; /* "": none */
	struct event event;
};

/* Call this in a consumer's callback. On NULL, the delivery must be retried later. */
struct inflight *inflight_new(struct target *target, struct treaty_delivery *d);

/* Answers the delivery and frees `p`. Every answer but DONE needs `why`. */
void inflight_end(struct inflight *p, enum treaty_msg_answer answer,
		  const char *why);

/* Allows half of `timeout_ms` for the next step, sending or acknowledgement, and at most
 * `timeout_ms` since the first call. */
void inflight_set_deadline(struct inflight *p, uint64_t timeout_ms);

/* Call this immediately before the delivery is written to a connection, also when
 * it is written again. True: the coordinator may have given the delivery to
 * another relay, so the delivery was unlinked and ended instead of being sent. */
bool inflight_end_if_stale(struct inflight *p);

struct inflight *inflight_first(const struct list *l); /* NULL if empty */
/* Prepends `from` to `to`, keeping the order. */
void inflight_requeue(struct list *from, struct list *to);
/* Ends overdue deliveries with RETRY, and returns their number. */
size_t inflight_expire(struct list *l, uint64_t now_ms, const char *why);

/* Logs the target's counters if there was activity, or with `always`. */
void target_log(struct target *target, bool always);

#endif

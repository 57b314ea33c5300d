#ifndef BROKERS_CONSUME_REDELIVERY_H
#define BROKERS_CONSUME_REDELIVERY_H

/*
 * Events that wait in Treaty come back here: deliveries to the consumer's name,
 * which the agent's workers hand to the consumer's thread.
 *
 * The first delivery of an event that has just been given to Treaty is not for
 * on_event, which has failed a moment ago. It carries the reason over, so that
 * `treaty tx show` and the console have it: answered "not now", it starts the
 * schedule, and "never" makes it a dead letter.
 *
 * Thread-safe. An agent offers a name until it is closed, so what it calls is
 * never freed: it waits for the next consumer of that name on the same handle.
 */

#include "base/list.h"
#include "base/trace_context.h"

#include <treaty/msg.h>

struct redelivery_queue;
struct treaty_event;

struct redelivery {
	struct list link;
	struct treaty_delivery *delivery; /* to be answered by its taker */
	char traceparent[TRACE_TEXT];
};

/* On an error *why is a sentence; it may be that of treaty_last_error(). */
MUST_CHECK int redelivery_queue_open(struct redelivery_queue **out,
				     struct treaty *t, const char *name,
				     const char **why);
/* Whoever waits returns; what is there comes again. */
void redelivery_queue_close(struct redelivery_queue *l);
/* Nobody takes any more: the next consumer may open them. */
void redelivery_queue_release(struct redelivery_queue *l);

/* Reads the envelope of a delivery; codes as consume_event_unwrap(). For a
 * reference, only id, digest, attempt, error and position are set. */
MUST_CHECK int redelivery_unwrap(struct treaty_event *e,
				 const struct treaty_delivery *d, bool *final);

/* Wait until that time for the next one; *out is NULL if none came. False: it is
 * closed. */
bool redelivery_queue_take(struct redelivery_queue *l, uint64_t until_ms,
			   struct redelivery **out);
/* Answer it, and free it. */
void redelivery_end(struct redelivery *redelivery,
		    enum treaty_msg_answer answer, const char *error);

#endif

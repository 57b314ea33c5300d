#ifndef BROKERS_CONSUME_REDELIVERY_H
#define BROKERS_CONSUME_REDELIVERY_H

/*
 * Queues the events that the coordinator redelivers. The agent's workers receive them
 * under the consumer's name and pass them to the consumer's thread.
 *
 * The first delivery after a handover skips on_event, which has only just failed. It
 * records that failure in the coordinator, for `treaty tx show` and the console. Its
 * answer starts the retry schedule (RETRY) or makes a dead letter (REFUSED).
 *
 * Thread-safe. An agent cannot withdraw a consumer name, so a queue is never freed. The
 * next consumer with the same name and handle reuses it.
 */

#include "base/list.h"
#include "base/trace_context.h"

#include <treaty/msg.h>

struct redelivery_queue;
struct treaty_event;

struct redelivery {
	struct list link;
	struct treaty_delivery *delivery; /* answered by redelivery_end() */
	char traceparent[TRACE_TEXT];
};

/* An error sets *why, possibly to treaty_last_error(). */
MUST_CHECK int redelivery_queue_open(struct redelivery_queue **out,
				     struct treaty *t, const char *name,
				     const char **why);
/* Wakes the consumer's thread and returns queued deliveries to the coordinator. */
void redelivery_queue_close(struct redelivery_queue *q);
/* Lets another consumer open the queue. Call this after the thread has ended. */
void redelivery_queue_release(struct redelivery_queue *q);

/* Reads the envelope of a delivery; codes as consume_event_unwrap(). For a
 * reference, only id, digest, attempt, error and position are set. */
MUST_CHECK int redelivery_unwrap(struct treaty_event *e,
				 const struct treaty_delivery *d, bool *final);

/* Waits for the next delivery; *out is NULL on timeout. False if the queue is closed. */
bool redelivery_queue_take(struct redelivery_queue *q, uint64_t until_ms,
			   struct redelivery **out);
/* Answers the delivery and frees it. */
void redelivery_end(struct redelivery *redelivery,
		    enum treaty_msg_answer answer, const char *error);

#endif

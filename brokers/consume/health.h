#ifndef CONSUME_HEALTH_H
#define CONSUME_HEALTH_H

/*
 * A consumer's health: what treaty_consume_get_health() returns to the program, and
 * what treaty_report_problem() shows to operators.
 *
 * Thread-safe: the consumer's thread and librdkafka's threads write it, and any
 * thread reads it.
 */

#include "base/list.h"

#include <treaty/consume.h>

#define HEALTH_TEXT_SIZE 256

struct consumer_health {
	struct list link; /* among all consumers of the process */
	struct treaty *t;
	const char *name;

	enum treaty_consume_state broker; /* STARTING, RUNNING, DISCONNECTED */
	enum treaty_consume_state event;  /* RUNNING, RETRYING, BLOCKED */
	char broker_error[HEALTH_TEXT_SIZE], event_error[HEALTH_TEXT_SIZE];
	uint64_t changed_ms; /* when the resulting state last changed */
	uint64_t done, handed_over, lost;
	uint64_t lost_ms; /* of the last loss */
	uint64_t
		published_ms; /* of the last consumer_health_publish() that did its work */
};

/* `name` is borrowed until consumer_health_fini(). */
void consumer_health_init(struct consumer_health *h, struct treaty *t,
			  const char *name);
/* Also withdraws what was reported to the coordinator. */
void consumer_health_fini(struct consumer_health *h);

/* Records why the broker cannot be read, or its recovery if `error` is NULL. */
void consumer_health_broker(struct consumer_health *h, const char *error);
bool consumer_health_broker_is_up(const struct consumer_health *h);
/* The current event failed (RETRYING), or cannot be handed over (BLOCKED). */
void consumer_health_event_failed(struct consumer_health *h,
				  enum treaty_consume_state state,
				  const char *id, const char *error);
/* No event blocks the consumer any longer. */
void consumer_health_event_resumed(struct consumer_health *h);
/* The current event is done, or the coordinator has stored it. */
void consumer_health_event_ended(struct consumer_health *h, bool handed_over);
/* The broker deleted n events that the group had not consumed. */
void consumer_health_lost(struct consumer_health *h, uint64_t n);

/* Reports the problems of all consumers of this handle to the coordinator, at most
 * once a second. The consumer's thread calls it regularly. */
void consumer_health_publish(struct consumer_health *h);
void consumer_health_read(const struct consumer_health *h,
			  struct treaty_consume_health *out);

#endif

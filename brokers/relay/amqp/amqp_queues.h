#ifndef RELAY_AMQP_QUEUES_H
#define RELAY_AMQP_QUEUES_H

/*
 * Finds out whether the queues behind a topic outlive a restart of RabbitMQ. Neither a confirm
 * nor a passive declare tells, and AMQP cannot list an exchange's queues. So the section names
 * those in bound_queues.
 */

#include "base/arena.h"

struct cluster_config;

/* The verdicts about one section's queues. */
struct rabbit_queues {
	const struct cluster_config *c;
	struct arena arena;
	struct rabbit_queue *all; /* one for each topic, then bound_queues */
	size_t n;
	uint64_t pause_until_ms; /* after a check without an answer */
};

/* OK or E_NOMEM. Either way, call rabbit_queues_fini(). */
MUST_CHECK int rabbit_queues_init(struct rabbit_queues *qs,
				  const struct cluster_config *c);
void rabbit_queues_fini(struct rabbit_queues *qs);

/* For a new connection, before which the broker may have restarted. */
void rabbit_queues_forget(struct rabbit_queues *qs);

/* Why the topic's events must not be published, with the remedies; NULL if they may. If a verdict
 * is due, it blocks to ask address `node` on a connection of its own, as rabbit_connect() does. */
const char *rabbit_queues_why_held(struct rabbit_queues *qs, const char *topic,
				   const char *password, unsigned node);

/* As rabbit_queues_why_held(), but only what the settings decide. */
const char *rabbit_queues_unnamed(const struct cluster_config *c,
				  const char *topic);

#endif

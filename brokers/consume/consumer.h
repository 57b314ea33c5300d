#ifndef CONSUME_CONSUMER_H
#define CONSUME_CONSUMER_H

#include "brokers/consume/redelivery.h"
#include "brokers/consume/source.h"

#include <pthread.h>

struct treaty_consume {
	struct arena arena;              /* holds the options' strings */
	struct treaty_consume_options o; /* with defaults filled in */
	struct source_config config;
	const struct source_kind *kind;
	struct treaty *t;
	struct source *source;
	struct redelivery_queue *redeliveries;
	struct consumer_health health;
	pthread_t thread;

	/* Owned by the consumer's thread. */
	struct treaty_event event;       /* the current event from the broker */
	struct treaty_event redelivered; /* from the coordinator */
	char handover_error[512];
	uint64_t pause_ms;         /* the next backoff */
	uint64_t attempts_started; /* stored in the broker by heartbeat() */
};

/* Consumes events until the redelivery queue is closed. */
void *consumer_thread(void *consumer);

#endif

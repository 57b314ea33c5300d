#ifndef CONSUME_CONSUMER_H
#define CONSUME_CONSUMER_H

#include "brokers/consume/redelivery.h"
#include "brokers/consume/source.h"

#include <pthread.h>

struct treaty_consume {
	struct arena arena;              /* texts of the options */
	struct treaty_consume_options o; /* no zero is a default any more */
	struct source_config config;
	const struct source_kind *kind;
	struct treaty *t;
	struct source *source;
	struct redelivery_queue *redeliveries;
	struct consumer_health health;
	pthread_t thread;

	/* of the thread alone */
	struct treaty_event event; /* of the broker */
	struct treaty_event back;  /* from Treaty */
	char refusal[512];         /* why the last hand-over failed */
	uint64_t pause_ms;         /* the next one */
	uint64_t begun; /* attempts; what the broker is to remember */
};

/* The thread: until .letters is closed. */
void *consumer_work(void *consumer);

#endif

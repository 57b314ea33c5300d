#ifndef RELAY_NATS_NATS_STORAGE_H
#define RELAY_NATS_NATS_STORAGE_H

/* Finds out where JetStream stores a subject's events. An acknowledgement does not tell. */

#include <nats/nats.h>
#include <stdint.h>

enum nats_storage {
	NATS_STORAGE_UNKNOWN, /* no usable answer, as for a user who may only publish */
	NATS_STORAGE_NO_JETSTREAM,
	NATS_STORAGE_NO_STREAM,
	NATS_STORAGE_MEMORY,
	NATS_STORAGE_FILE,
};

/* Blocks for at most `timeout_ms`. */
enum nats_storage nats_storage_find(natsConnection *nats, const char *subject,
				    uint64_t timeout_ms);

/* Why events are held, with the remedies; NULL if they are not. */
const char *nats_storage_problem(enum nats_storage storage);

#endif

#ifndef RELAY_CONFIG_H
#define RELAY_CONFIG_H

/*
 * The relay's configuration: the file, and what it says.
 *
 *   address = tcp://127.0.0.1:7090
 *
 *   [redis://cache]
 *   address = 127.0.0.1:6379
 *   topics  = orders
 *
 * Rules
 * -----
 *  - A section is one cluster of brokers. Its name is how its targets begin:
 *    redis://cache/orders.
 *  - Its topics are all that may be sent to; nothing else is offered.
 *  - A file is good as a whole or refused, with its name and the line.
 */

#include "base/arena.h"
#include "base/buf.h"

/* librdkafka's default. Another one would move the keys of running installations. */
#define KAFKA_PARTITIONER "consistent_random"

/* The second remedy in each error about a broker that does not persist events. */
#define RELAY_ACCEPT_LOSS                                                      \
	"or accept that loss with weak_durability = yes in this section of the relay"

struct broker_kind;
struct treaty_options;

/* For the broker's library, as the section has it: "sasl.mechanism". */
struct property {
	const char *name;
	const char *value;
	int line;
};

struct cluster_config {
	const char *name; /* "redis://cache" */
	const struct broker_kind *kind;
	int line; /* where the section begins */
	const char *address;
	const char *user;
	const char *password_file;
	const char *words; /* of `topics`, as it stands in the file */
	const char **topics;
	size_t n_topics;
	uint64_t timeout_ms;
	uint64_t cloudevents;     /* 0 or 1 */
	const char *partitioner;  /* kafka */
	const char *vhost;        /* amqp */
	const char *bound_queues; /* amqp */
	uint64_t dedup_keep_ms;   /* redis */
	uint64_t database;        /* redis */
	uint64_t wait_replicas;   /* redis */
	bool weak_durability;     /* redis, nats, amqp */
	const char *barrier_tags; /* redis; NULL for other brokers */
	struct property *properties;
	size_t n_properties;
};

struct relay_config {
	struct arena arena;
	const char *path;
	const char *address; /* of treatyd */
	const char *application;
	const char *key_file; /* "": none */
	const char *coordinator_ca_file, *coordinator_cert_file,
		*coordinator_key_file;
	uint64_t log_level;
	uint64_t status_every_ms;
	const char *metrics_listen; /* "": nowhere */
	struct cluster_config *clusters;
	size_t n_clusters;
};

/* Read the file. E_INVALID, E_IO, E_NOMEM: *why says what to do, and there is
 * nothing to free. */
MUST_CHECK int relay_config_load(struct relay_config **out, const char *path,
				 struct buf *why);
void relay_config_free(struct relay_config *c); /* NULL is fine */

/* The options of an agent, with the global settings. They borrow from `c`. */
void relay_config_options(const struct relay_config *c,
			  struct treaty_options *o);

/* "FILE:LINE: …" in front of what is wrong with a section. */
void relay_config_where(const struct relay_config *c, int line,
			struct buf *why);

#endif

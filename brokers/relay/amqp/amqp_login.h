#ifndef RELAY_AMQP_LOGIN_H
#define RELAY_AMQP_LOGIN_H

/*
 * What a section says about its RabbitMQ, up to a connection that is logged in.
 */

#include "base/buf.h"
#include "brokers/relay/amqp/rabbitmq.h"
#include "brokers/relay/check.h"

#define RABBIT_CHANNELS 64 /* that a connection asks for */

struct cluster_config;

/* As a broker_kind's check(), lint() and probe(). */
int rabbit_check(const struct cluster_config *c, int *line, struct buf *why);
void rabbit_lint(const struct cluster_config *c, struct findings *f);
int rabbit_probe(const struct cluster_config *c, struct buf *why);

/*
 * Connect to the address with that number, going round, and log in. NULL: *why
 * says what is wrong. Takes as long as a third of `timeout` for each of the two.
 *
 * Afterwards the broker has that long to take what is written to it; else the
 * connection is lost, and nobody waits in a write for ever.
 */
amqp_connection_state_t rabbit_connect(const struct cluster_config *c,
				       const char *password, unsigned number,
				       struct buf *why);

/* What a reply that is no good says. */
void rabbit_explain(struct buf *out, amqp_rpc_reply_t reply);

static inline struct bytes rabbit_bytes(amqp_bytes_t b)
{
	return (struct bytes){ b.bytes, b.len };
}

#endif

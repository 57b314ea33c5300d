#ifndef RELAY_AMQP_LOGIN_H
#define RELAY_AMQP_LOGIN_H

/* Validates a RabbitMQ section of the settings, connects and logs in. */

#include "base/buf.h"
#include "brokers/relay/amqp/rabbitmq.h"

#define RABBIT_CHANNELS 64 /* requested per connection */

struct cluster_config;

/* As a broker_kind's check(). */
int rabbit_check(const struct cluster_config *c, int *line, struct buf *why);

/* Of the setting `address`; 0 if it is malformed. */
unsigned rabbit_count_addresses(const char *text);

/*
 * Connects to address `number`, modulo the address count, and logs in. Each step may
 * take a third of `timeout`. On failure, returns NULL and sets *why.
 *
 * The same limit applies to unacknowledged writes, so no write blocks forever.
 */
amqp_connection_state_t rabbit_connect(const struct cluster_config *c,
				       const char *password, unsigned number,
				       struct buf *why);

/* Appends the error text of a failed RPC. */
void rabbit_format_error(struct buf *out, amqp_rpc_reply_t reply);

static inline struct bytes rabbit_bytes(amqp_bytes_t b)
{
	return (struct bytes){ b.bytes, b.len };
}

#endif

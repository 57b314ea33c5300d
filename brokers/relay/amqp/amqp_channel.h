#ifndef RELAY_AMQP_CHANNEL_H
#define RELAY_AMQP_CHANNEL_H

/*
 * One channel of a RabbitMQ connection, with its unconfirmed messages.
 *
 *            send open, confirm.select      both are answered
 *   CLOSED -----------------------> OPENING ---------------> READY
 *      ^                                                       |
 *      +------- the broker closes it over a bad message -------+
 *
 * Rules
 * -----
 *  - RabbitMQ does not identify the bad message, and drops those after it. So the
 *    unconfirmed messages are resent one at a time, and the next close identifies it.
 *  - No function waits for a reply.
 *
 * Functions return a librabbitmq status. Anything but AMQP_STATUS_OK is fatal for the
 * connection.
 */

#include "brokers/relay/amqp/rabbitmq.h"
#include "brokers/relay/inflight.h"

enum channel_state { CHANNEL_CLOSED, CHANNEL_OPENING, CHANNEL_READY };

struct channel {
	amqp_connection_state_t conn;
	amqp_channel_t number;
	enum channel_state state;
	struct list sent; /* unconfirmed, in delivery tag order */
	uint64_t tag;     /* of the last message */
	uint64_t
		isolate_until_tag; /* messages up to it are sent one at a time */
	bool has_expired; /* an expired message may still cause a close */
	bool expects_return_header; /* after basic.return */
};

void channel_init(struct channel *c);
/* Attaches the channel to a new connection. */
void channel_reset(struct channel *c, amqp_connection_state_t conn,
		   amqp_channel_t number);

/* Whether channel_send() may be called now. */
bool channel_can_send(const struct channel *c);
MUST_CHECK int channel_open(struct channel *c); /* if it is closed */
/* Publishes the delivery and appends it to `sent`. */
MUST_CHECK int channel_send(struct channel *c, struct inflight *p);
/* Handles a frame of this channel. Prepends deliveries that need a resend to `waiting`. */
MUST_CHECK int channel_on_frame(struct channel *c, const amqp_frame_t *f,
				struct list *waiting);
/* Fails the deliveries that were not confirmed in time. */
void channel_expire(struct channel *c, uint64_t now_ms, const char *why);
/* Marks the channel closed and prepends its unconfirmed deliveries to `waiting`. */
void channel_requeue(struct channel *c, struct list *waiting);

/* A target's exchange: the part before the slash, or "" for the default exchange. */
amqp_bytes_t channel_exchange(const char *topic);

#endif

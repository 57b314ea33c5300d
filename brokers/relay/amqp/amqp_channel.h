#ifndef RELAY_AMQP_CHANNEL_H
#define RELAY_AMQP_CHANNEL_H

/*
 * One of the channels of a connection to RabbitMQ, with the messages that are
 * on their way through it.
 *
 *            send open, confirm.select      both are answered
 *   CLOSED -----------------------> OPENING ---------------> READY
 *      ^                                                       |
 *      +------- the broker closes it: a message was wrong -----+
 *
 * Rules
 * -----
 *  - Which message was wrong RabbitMQ does not say, and it has dropped those
 *    behind it. So what was under way is sent again, each message alone; if the
 *    channel is closed then, it was that one.
 *  - Nothing here waits for an answer.
 *
 * Functions give a status of the library; if it is not AMQP_STATUS_OK, the
 * connection is of no use any more.
 */

#include "brokers/relay/amqp/rabbitmq.h"
#include "brokers/relay/inflight.h"

enum channel_state { CHANNEL_CLOSED, CHANNEL_OPENING, CHANNEL_READY };

struct channel {
	amqp_connection_state_t conn;
	amqp_channel_t number;
	enum channel_state state;
	struct list sent; /* and not confirmed; in the order of their tags */
	uint64_t tag;     /* of the last message */
	uint64_t alone;   /* up to this tag each is sent alone */
	bool gave_up;     /* on a message that may yet be found wrong */
	bool returns;     /* the header of a returned message follows */
};

void channel_init(struct channel *c);
/* For a new connection. */
void channel_reset(struct channel *c, amqp_connection_state_t conn,
		   amqp_channel_t number);

/* Whether channel_send() may be called now. */
bool channel_is_free(const struct channel *c);
MUST_CHECK int channel_open(struct channel *c); /* if it is closed */
/* Put it on `sent`, and send it. */
MUST_CHECK int channel_send(struct channel *c, struct inflight *p);
/* A frame of this channel. What is to be sent again goes to the front of
 * `waiting`. */
MUST_CHECK int channel_on_frame(struct channel *c, const amqp_frame_t *f,
				struct list *waiting);
/* End those that were not confirmed in time. */
void channel_give_up(struct channel *c, uint64_t now_ms, const char *why);
/* The connection is lost: all that was sent goes to the front of `waiting`. */
void channel_requeue(struct channel *c, struct list *waiting);

/* The exchange of a target: what is before its slash, or the default one, "". */
amqp_bytes_t channel_exchange(const char *topic);

#endif

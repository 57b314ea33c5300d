#ifndef RELAY_ROCKET_WIRE_H
#define RELAY_ROCKET_WIRE_H

/*
 * The codec of RocketMQ's remoting protocol, as far as a producer needs it.
 *
 *   frame = length of the rest u32, format u8, length of the header u24, header, body
 *
 * Numbers are big-endian. Requests have a JSON header (format 0). A reply repeats
 * the request's `opaque`; its header is JSON or RocketMQ's binary form (format 1).
 *
 * Pure.
 */

#include "base/buf.h"

#define ROCKET_FRAME_MAX   (16u * 1024 * 1024) /* the servers' default limit */
#define ROCKET_NAME_MAX    127                 /* of a topic or a broker */
#define ROCKET_ADDRESS_MAX 271
#define ROCKET_BROKERS_MAX 128 /* of one topic */

enum rocket_request {
	ROCKET_SEND_MESSAGE = 10,
	ROCKET_HEARTBEAT = 34,
	ROCKET_GET_ROUTE = 105,
};

enum rocket_code {
	ROCKET_SUCCESS = 0,
	ROCKET_FLUSH_DISK_TIMEOUT = 10,
	ROCKET_SLAVE_NOT_AVAILABLE = 11,
	ROCKET_FLUSH_SLAVE_TIMEOUT = 12,
	ROCKET_MESSAGE_ILLEGAL = 13,
	ROCKET_TOPIC_NOT_EXIST = 17,
};

/* A member of the header's `extFields`. */
struct rocket_field {
	const char *name, *value;
};

/* Appends a request. `opaque` is below 2^31. Errors stick in the buffer. */
void rocket_put_request(struct buf *out, enum rocket_request code,
			uint32_t opaque, const struct rocket_field fields[],
			size_t n, struct bytes body);

struct rocket_frame {
	size_t size; /* of the whole frame */
	bool is_reply; /* else a request of the server, which a producer ignores */
	uint32_t code, opaque;
	char remark[300];  /* the first line of the server's text */
	struct bytes body; /* borrowed from the input */
};

/* Reads the frame at the start of `in`. E_AGAIN: it is incomplete. E_INVALID: the
 * peer does not speak the protocol. E_NOMEM. */
MUST_CHECK int rocket_read_frame(struct rocket_frame *out,
				 const struct mem *mem, struct bytes in);

/* ---- routes ---- */

struct rocket_broker {
	char name[ROCKET_NAME_MAX + 1];
	char address[ROCKET_ADDRESS_MAX +
		     1]; /* of its master; "": there is none */
	uint32_t queues; /* that take writes; at least 1 */
	bool writable;
};

/* The queues of a topic, broker by broker. All zero is an empty one. */
struct rocket_queues {
	struct rocket_broker *brokers;
	size_t n;
	uint32_t total;
};

void rocket_queues_fini(struct rocket_queues *q, const struct mem *mem);

/*
 * Reads a name server's reply to ROCKET_GET_ROUTE. The brokers of *route are sorted
 * by name. *order is the topic's `orderTopicConf`, or empty.
 *
 * E_INVALID, E_NOMEM; E_UNSUPPORTED for a static topic, whose queues are logical.
 * Nothing is written on an error.
 */
MUST_CHECK int rocket_read_route(struct rocket_queues *route,
				 struct rocket_queues *order,
				 const struct mem *mem, struct bytes body);

/* Reads "broker-a:8;broker-b:8", the form of `orderTopicConf`. Blanks and commas
 * separate, too. E_INVALID, E_NOMEM. */
MUST_CHECK int rocket_read_layout(struct rocket_queues *out,
				  const struct mem *mem, struct bytes text);

/* The position of a key among `total` queues, as Java's SelectMessageQueueByHash
 * computes it for a String. */
uint32_t rocket_key_position(struct bytes key, uint32_t total);

/* The broker and the queue id at a position below q->total. */
const struct rocket_broker *rocket_queue_at(const struct rocket_queues *q,
					    uint32_t position, uint32_t *queue);

#endif

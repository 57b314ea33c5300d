#ifndef CONSUME_EVENT_H
#define CONSUME_EVENT_H

/*
 * An event from any broker, and the envelope in which the coordinator stores it for
 * retries.
 *
 * A Treaty message has a JSON payload, while an event may be any bytes. The envelope
 * preserves them exactly:
 *
 *   {"treaty_event":{"id":"orders/1-1","attempts":10,"final":false,
 *    "error":"database is locked","payload":"…"}}
 *
 * A value that is not UTF-8, or contains a NUL, is written as {"base64":"…"}.
 *
 * An event that is too large for the coordinator travels as a reference: an envelope
 * with its id, digest and position in the broker, but without content. It has the
 * content type EVENT_REFERENCE, which 0.2.0 consumers reject; they would otherwise read
 * it as an empty event.
 */

#include "base/arena.h"
#include "base/buf.h"

#include <treaty/consume.h>

#define EVENT_ERROR_MAX  1000
#define EVENT_REFERENCE  "application/x-treaty-event-reference"
#define EVENT_DIGEST_LEN 40

/* A header of a Kafka record, or a field of a Redis entry. */
struct event_field {
	struct bytes name;
	struct bytes value; /* .data is NULL for Kafka's null */
};

/* Strings live in the arena and are NUL-terminated. */
struct treaty_event {
	struct arena arena;
	struct bytes id, payload, key, xid, traceparent;
	struct bytes headers; /* a JSON object */
	struct bytes content_type;
	struct bytes position; /* in the broker; empty if it came from Treaty */
	bool tombstone;
	struct event_field *fields;
	size_t n_fields;
	char digest[EVENT_DIGEST_LEN + 1]; /* "" until it is computed */
	char gid[129], op[46];             /* for the barrier */
	uint64_t attempt; /* the current or next attempt, from 1 */
	const char *group;
	const char *barrier_table; /* or NULL */
	char error[EVENT_ERROR_MAX + 1];
};

void consume_event_init(struct treaty_event *e, const char *group,
			const char *barrier_table);
void consume_event_fini(struct treaty_event *e);
/* Resets the event for reuse. */
void consume_event_clear(struct treaty_event *e);

/* Copies `value` into the event's arena. After E_NOMEM the event is unusable. */
MUST_CHECK int consume_event_set(struct treaty_event *e, struct bytes *text,
				 struct bytes value);
/*
 * Sets .xid and .id if they identify a Treaty delivery, and otherwise sets .id to
 * `fallback_id`. Other producers may use the same field names for values that are not
 * unique.
 */
MUST_CHECK int consume_event_identify(struct treaty_event *e, struct bytes xid,
				      struct bytes id,
				      struct bytes fallback_id);

/* Makes room for n calls of consume_event_add_field(), which copies. E_NOMEM. */
MUST_CHECK int consume_event_reserve_fields(struct treaty_event *e, size_t n);
MUST_CHECK int consume_event_add_field(struct treaty_event *e,
				       struct bytes name, struct bytes value);
/* Computes .digest from the key, the payload, and the fields that `is_content`
 * (optional) selects. Barrier rows store it, so the formula must never change. */
void consume_event_digest(struct treaty_event *e,
			  bool (*is_content)(struct bytes name));
/* Sets .gid and .op, and .digest unless it is set. Call it before on_event. */
void consume_event_complete(struct treaty_event *e);

/* ---- envelopes ---- */

void consume_put_base64(struct buf *out, struct bytes value);

/* With `final`, the event becomes a dead letter without further retries. */
void consume_event_wrap(struct buf *out, const struct treaty_event *e,
			bool final);
void consume_event_wrap_reference(struct buf *out, const struct treaty_event *e,
				  bool final);
/* Sets .attempt to the number of earlier attempts. E_INVALID: the payload is not an
 * envelope. */
MUST_CHECK int consume_event_unwrap(struct treaty_event *e,
				    struct bytes payload, bool *final);
/* The message key that keeps events with the same key in order, or "". */
void consume_event_message_key(const struct treaty_event *e, char out[129]);

#endif

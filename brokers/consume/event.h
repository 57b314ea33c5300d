#ifndef CONSUME_EVENT_H
#define CONSUME_EVENT_H

/*
 * An event, wherever it came from, and the form in which it waits in Treaty.
 *
 * A message of Treaty has a JSON payload; an event may be any bytes. So it
 * travels in an envelope, and comes out of it as it was:
 *
 *   {"treaty_event":{"id":"orders/1-1","attempts":10,"final":false,
 *    "error":"database is locked","payload":"…"}}
 *
 * A value that is not UTF-8, or has a NUL, is written as {"base64":"…"}.
 *
 * An event that is too large for the coordinator travels as a reference: an
 * envelope with its id, digest and position in the broker, but without content.
 * It is sent as bytes of the type EVENT_REFERENCE, which consumers of 0.2.0 do not
 * accept: they would take it for an empty event.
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

/* Texts are the arena's, and have a NUL behind them. */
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
	uint64_t attempt;                  /* the present one, or the next */
	const char *group;
	const char *barrier_table; /* or NULL */
	char error[EVENT_ERROR_MAX + 1];
};

void consume_event_init(struct treaty_event *e, const char *group,
			const char *barrier_table);
void consume_event_fini(struct treaty_event *e);
/* Ready for the next one. */
void consume_event_clear(struct treaty_event *e);

/* E_NOMEM: it is not to be used. */
MUST_CHECK int consume_event_set(struct treaty_event *e, struct bytes *text,
				 struct bytes value);
/*
 * Set .xid and .id if they are a delivery of Treaty, else .id to `own`. Others
 * may have such fields, too, and mean something else: two of their events with
 * the same "id" are two events.
 */
MUST_CHECK int consume_event_identify(struct treaty_event *e, struct bytes xid,
				      struct bytes id, struct bytes own);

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

/* ---- in Treaty ---- */

void consume_put_base64(struct buf *out, struct bytes value);

/* `final`: it is to be a dead letter at once. */
void consume_event_wrap(struct buf *out, const struct treaty_event *e,
			bool final);
void consume_event_wrap_reference(struct buf *out, const struct treaty_event *e,
				  bool final);
/* E_INVALID: the payload is no envelope, nothing was set. .attempt is the number
 * of attempts before. */
MUST_CHECK int consume_event_unwrap(struct treaty_event *e,
				    struct bytes payload, bool *final);
/* The key with which it is sent, so that those of one key keep their order; ""
 * for none. */
void consume_event_message_key(const struct treaty_event *e, char out[129]);

#endif

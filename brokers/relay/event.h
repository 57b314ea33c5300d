#ifndef RELAY_EVENT_H
#define RELAY_EVENT_H

/*
 * What leaves for a broker: a payload and headers. Of the headers treaty-xid,
 * treaty-id and traceparent are ours, the others those that the sender gave.
 *
 * As it is, or as a CloudEvent in structured mode (JSON), which reads the same in
 * every broker:
 *
 *   {"specversion": "1.0", "id": "127.0.0.1:7090:1/2/action",
 *    "source": "//127.0.0.1:7090", "type": "orders", …, "data": {"order": 7}}
 *
 * Rules
 * -----
 *  - Headers called ce-NAME are attributes of the event: ce-type, ce-subject, or
 *    one of your own. The relay sets id, specversion and datacontenttype, so a
 *    header for one of those stays a header.
 *  - A payload that is not JSON goes into data_base64. A tombstone must stay a null
 *    value, so it is sent in binary mode, with its attributes in ce_NAME headers.
 *  - What the sender did not say is not made up: there is no time without
 *    ce-time.
 */

#include "base/arena.h"

#include <treaty/msg.h>

/* The content type of a payload whose sender named none. */
#define EVENT_JSON "application/json"

struct event_header {
	const char *name, *value;
};

struct event {
	struct arena arena;
	const char *payload; /* any bytes, NULs too; a NUL follows them */
	size_t payload_len;
	const char *content_type; /* of the payload; "" for a tombstone */
	bool tombstone;  /* a null value; only if broker_kind.tombstones */
	const char *key; /* the message's; "": none */
	struct event_header *headers;
	size_t n_headers;
	const char *invalid; /* why it must not be sent; NULL: it may */
	const char *ignored; /* a ce- header that did not become an attribute */
};

/* `topic` is the type of a CloudEvent that has none; NULL: it is no CloudEvent.
 * The event must not move. E_NOMEM: there is nothing to free. */
MUST_CHECK int event_init(struct event *e, const struct treaty_delivery *d,
			  const char *topic, const char *traceparent);
void event_fini(struct event *e);

/* The value of that header; NULL: there is none. */
const char *event_header(const struct event *e, const char *header);

#endif

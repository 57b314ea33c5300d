#ifndef WIRE_PAYLOAD_H
#define WIRE_PAYLOAD_H

/*
 * The payload of a delivery, as the application data of its branch. Plain JSON
 * is stored as it is. Anything else is a typed payload:
 *
 *   PAYLOAD_MARK, the content type, NUL, the bytes
 *
 * A tombstone has neither a content type nor bytes. Typed payloads need protocol
 * level 6 and record version 5, so that no older program takes one for JSON.
 *
 * Pure.
 */

#include "base/buf.h"

#define PAYLOAD_JSON     "application/json"
#define PAYLOAD_BYTES    "application/octet-stream"
#define PAYLOAD_TYPE_MAX 255 /* AMQP's limit for a content type */

struct payload {
	struct bytes content_type; /* empty: a tombstone */
	struct bytes body;
};

/* Why this is no content type, to follow "must be"; NULL if it is one. */
const char *payload_type_error(struct bytes content_type);

/* Whether the body is declared to be JSON (application/json or …+json), and is. */
bool payload_is_json(const struct payload *p);

/* Appends the application data: the body alone if it is plain JSON. */
void payload_put(struct buf *out, const struct payload *p);

/* *out borrows from `data`, and a NUL follows its content type. False: `data`
 * begins with the mark, and the rest is malformed. */
bool payload_read(struct payload *out, struct bytes data);

#endif

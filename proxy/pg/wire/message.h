#ifndef PROXY_PG_WIRE_MESSAGE_H
#define PROXY_PG_WIRE_MESSAGE_H

/*
 * The messages of PostgreSQL's protocol 3 that the proxy reads or writes.
 *
 * A message is a type byte, a length that counts itself, and a body. Readers take
 * the body, return false if it is malformed, and give views into it. A string's view
 * is followed by its NUL. Writers append to a buffer, whose error is sticky.
 *
 * Pure.
 */

#include "base/buf.h"

#define PG_HEADER_SIZE 5
/* The server compares only so many bytes of a statement's or portal's name. */
#define PG_NAME_MAX 63

struct pg_message {
	uint8_t type;
	size_t size;       /* with the header */
	struct bytes body; /* only of a whole message */
};

enum pg_framing {
	PG_FRAME_NO_HEADER,
	PG_FRAME_PARTIAL, /* .type and .size are known */
	PG_FRAME_WHOLE,
	PG_FRAME_BAD, /* its length is impossible */
};

/* Looks at the message with which `input` starts. */
enum pg_framing pg_frame(struct bytes input, struct pg_message *out);
/* Takes a whole message off the front of *input; false if there is none. */
bool pg_next_message(struct bytes *input, struct pg_message *out);
/* A whole message with its header. */
struct bytes pg_message_bytes(const struct pg_message *m);

/* Returns the place for pg_end(), which fills in the length. */
size_t pg_begin(struct buf *out, uint8_t type);
void pg_end(struct buf *out, size_t begun);
void pg_put_message(struct buf *out, uint8_t type, struct bytes body);
void pg_put_string(struct buf *out, struct bytes text);
struct bytes pg_read_string(struct reader *r);
/* A length and so many bytes. .data is NULL for SQL's NULL. */
struct bytes pg_read_value(struct reader *r);

/* ---- from the client ---- */

struct pg_parse {
	struct bytes name, sql;
	struct bytes types; /* four bytes each */
};

struct pg_bind {
	struct bytes portal, statement;
	struct bytes formats; /* two bytes each; see pg_format_of() */
	size_t n_values;
	struct bytes values; /* for pg_read_value() */
	struct bytes result_formats;
};

/* What Describe and Close name. */
struct pg_target {
	bool portal;
	struct bytes name;
};

struct pg_execute {
	struct bytes portal;
	uint32_t row_limit; /* 0: none */
};

/* Query, and also CommandComplete. */
bool pg_read_text(struct bytes body, struct bytes *text);
bool pg_read_parse(struct bytes body, struct pg_parse *out);
bool pg_read_bind(struct bytes body, struct pg_bind *out);
bool pg_read_target(struct bytes body, struct pg_target *out);
bool pg_read_execute(struct bytes body, struct pg_execute *out);
/* The format of item i, from a list that has none, one for all, or one for each. */
unsigned pg_format_of(struct bytes formats, size_t i);
/* Item i of a list of types; 0 beyond its end. */
uint32_t pg_type_of(struct bytes types, size_t i);

void pg_put_parse(struct buf *out, const struct pg_parse *parse);
void pg_put_bind(struct buf *out, const struct pg_bind *bind);
/* `type` is 'D' or 'C'. */
void pg_put_target(struct buf *out, uint8_t type, struct pg_target target);
void pg_put_execute(struct buf *out, struct bytes portal);

/* ---- from the server ---- */

/* The next field of an ErrorResponse or NoticeResponse; false at the end. */
bool pg_next_field(struct reader *r, uint8_t *letter, struct bytes *text);
/* One field of it; .data is NULL if it is missing. */
struct bytes pg_find_field(struct bytes body, uint8_t letter);
/* The next column of a RowDescription, behind its count. */
void pg_read_column(struct reader *r, struct bytes *name, uint32_t *type);
/* The types of a ParameterDescription. */
bool pg_read_parameter_types(struct bytes body, struct bytes *types);

/* An ErrorResponse; `severity` is "ERROR" or "FATAL". `constraint` may be empty. */
void pg_put_error(struct buf *out, const char *severity, const char *sqlstate,
		  struct bytes message, struct bytes constraint);
void pg_put_complete(struct buf *out, struct bytes tag);
void pg_put_ready(struct buf *out, uint8_t status);

#endif

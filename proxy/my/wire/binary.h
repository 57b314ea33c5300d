#ifndef PROXY_MY_WIRE_BINARY_H
#define PROXY_MY_WIRE_BINARY_H

/*
 * The binary protocol: parameters of COM_STMT_EXECUTE, COM_STMT_BULK_EXECUTE and
 * query attributes, and the cells of rows.
 *
 * Pure.
 */

#include "base/arena.h"
#include "proxy/my/wire/statement.h"

/* The types that are not sent as strings. The numbers are enum_field_types. */
enum {
	MYWIRE_TYPE_TINY = 1,
	MYWIRE_TYPE_SHORT = 2,
	MYWIRE_TYPE_LONG = 3,
	MYWIRE_TYPE_FLOAT = 4,
	MYWIRE_TYPE_DOUBLE = 5,
	MYWIRE_TYPE_NULL = 6,
	MYWIRE_TYPE_TIMESTAMP = 7,
	MYWIRE_TYPE_LONGLONG = 8,
	MYWIRE_TYPE_INT24 = 9,
	MYWIRE_TYPE_DATE = 10,
	MYWIRE_TYPE_TIME = 11,
	MYWIRE_TYPE_DATETIME = 12,
	MYWIRE_TYPE_YEAR = 13,
};

/* Flags of COM_STMT_EXECUTE. */
#define MYWIRE_EXECUTE_CURSOR    0x07
#define MYWIRE_EXECUTE_HAS_COUNT 0x08

struct mywire_value {
	uint8_t type;
	bool is_unsigned;
	bool is_null;
	bool is_long;      /* it travels as long data */
	struct bytes name; /* of a query attribute */
	struct bytes data; /* without a length in front */
};

/* Whether it is a binary number or time. */
static inline bool mywire_is_fixed(uint8_t type)
{
	return type >= MYWIRE_TYPE_TINY && type <= MYWIRE_TYPE_YEAR &&
	       type != MYWIRE_TYPE_NULL;
}

/* Reads .data, by .type. */
void mywire_read_value(struct reader *r, struct mywire_value *v);
/* An integer widened to 64 bits, or the bits of a FLOAT or DOUBLE. */
uint64_t mywire_value_bits(const struct mywire_value *v);

struct mywire_time {
	bool negative;
	unsigned year, month, day, hour, minute, second;
	uint32_t microsecond;
};

/* False for any other form, such as MySQL's with a time zone offset. */
bool mywire_value_time(const struct mywire_value *v, struct mywire_time *out);

/* ---- commands ---- */

/* The text of a COM_QUERY, behind its attributes. False: malformed. */
bool mywire_read_query(uint64_t capabilities, struct bytes message,
		       struct bytes *sql);
/* The beginning of a COM_QUERY without attributes. */
void mywire_put_query_head(struct buf *out, uint64_t capabilities);

struct mywire_execute {
	uint8_t flags;
	bool has_types; /* the message itself had them */
	/* The statement's parameters, then query attributes. */
	struct mywire_value *values;
	size_t n_values;
};

/* Records new types in the statement, and takes missing types and long data from
 * it. E_INVALID: malformed. E_NOMEM. */
MUST_CHECK int mywire_read_execute(uint64_t capabilities, struct bytes message,
				   struct mywire_statement *st,
				   struct arena *arena,
				   struct mywire_execute *out);
/* Always with types. */
void mywire_put_execute(struct buf *out, uint64_t capabilities, uint32_t id,
			const struct mywire_execute *execute);

struct mywire_bulk {
	bool has_types;
	struct reader rows;
};

/* Records new types in the statement. False: malformed. */
bool mywire_read_bulk(struct bytes message, struct mywire_statement *st,
		      struct mywire_bulk *out);
/* The beginning of the command, with the statement's types. */
void mywire_put_bulk_head(struct buf *out, const struct mywire_statement *st);
/* Fills one value for each parameter. E_INVALID: malformed. E_UNSUPPORTED: the row
 * asks for a column's default or old value. */
MUST_CHECK int mywire_read_bulk_row(struct reader *rows,
				    const struct mywire_statement *st,
				    struct mywire_value *values);

/* ---- rows ---- */

/* Fills .is_null and .data of cells whose .type is set. False: malformed. */
bool mywire_read_row(struct bytes message, bool binary,
		     struct mywire_value *cells, size_t n);

#endif

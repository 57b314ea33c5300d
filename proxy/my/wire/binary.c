#include "proxy/my/wire/binary.h"

#define UNSIGNED_TYPE  0x8000
#define BULK_HAS_TYPES 128
#define VALUES_MAX     0xffff

enum { BULK_VALUE, BULK_NULL, BULK_DEFAULT, BULK_IGNORE };

/* 0: the value has a length in front. */
static size_t fixed_width(uint8_t type)
{
	switch (type) {
	case MYWIRE_TYPE_TINY:
		return 1;
	case MYWIRE_TYPE_SHORT:
	case MYWIRE_TYPE_YEAR:
		return 2;
	case MYWIRE_TYPE_LONG:
	case MYWIRE_TYPE_INT24:
	case MYWIRE_TYPE_FLOAT:
		return 4;
	case MYWIRE_TYPE_LONGLONG:
	case MYWIRE_TYPE_DOUBLE:
		return 8;
	default:
		return 0;
	}
}

void mywire_read_value(struct reader *r, struct mywire_value *v)
{
	size_t width = fixed_width(v->type);

	v->is_null |= v->type == MYWIRE_TYPE_NULL;
	if (!v->is_null)
		v->data = width ? read_raw(r, width) : mywire_read_string(r);
}

uint64_t mywire_value_bits(const struct mywire_value *v)
{
	struct reader r = reader_of(v->data);
	size_t width = fixed_width(v->type);
	uint64_t bits = mywire_read_int(&r, width);

	if (!v->is_unsigned && v->type != MYWIRE_TYPE_FLOAT && width > 0 &&
	    width < 8 && bits >> (8 * width - 1))
		bits |= UINT64_MAX << 8 * width;
	return bits;
}

/* Parts that are zero may be missing at the end. */
bool mywire_value_time(const struct mywire_value *v, struct mywire_time *out)
{
	struct reader r = reader_of(v->data);
	size_t len = v->data.len;

	*out = (struct mywire_time){ 0 };
	if (v->type == MYWIRE_TYPE_TIME) {
		out->negative = read_u8(&r) != 0;
		out->day = (unsigned)mywire_read_int(&r, 4);
	} else {
		out->year = (unsigned)mywire_read_int(&r, 2);
		out->month = read_u8(&r);
		out->day = read_u8(&r);
	}
	out->hour = read_u8(&r);
	out->minute = read_u8(&r);
	out->second = read_u8(&r);
	out->microsecond = (uint32_t)mywire_read_int(&r, 4);
	if (v->type == MYWIRE_TYPE_TIME)
		return len == 0 || len == 8 || len == 12;
	return len == 0 || len == 4 || len == 7 || len == 11;
}

static bool bit_is_set(struct bytes bitmap, size_t i)
{
	return i / 8 < bitmap.len && bitmap.data[i / 8] >> i % 8 & 1;
}

/* Clients send YEAR and INT24 as numbers, but the servers would read them as
 * strings. The same bytes under these types mean the same to both. */
static void set_parameter_type(struct mywire_value *v, uint16_t type)
{
	v->type = (uint8_t)type;
	v->is_unsigned = type & UNSIGNED_TYPE;
	if (v->type == MYWIRE_TYPE_YEAR)
		v->type = MYWIRE_TYPE_SHORT;
	if (v->type == MYWIRE_TYPE_INT24)
		v->type = MYWIRE_TYPE_LONG;
}

/* ---- commands ---- */

bool mywire_read_query(uint64_t capabilities, struct bytes message,
		       struct bytes *sql)
{
	struct reader r = reader_of(message), types;
	struct bytes nulls;
	uint64_t n = 0;

	(void)read_u8(&r);
	if (capabilities & MYWIRE_QUERY_ATTRIBUTES) {
		n = mywire_read_lenenc(&r);
		if (mywire_read_lenenc(&r) != 1 || n > VALUES_MAX)
			return false;
	}
	nulls = read_raw(&r, (size_t)(n + 7) / 8);
	if (n > 0 && read_u8(&r) != 1)
		return false;
	types = r;
	for (size_t i = 0; i < n && !r.failed; i++) {
		(void)read_raw(&r, 2);
		(void)mywire_read_string(&r);
	}
	for (size_t i = 0; i < n && !r.failed; i++) {
		struct mywire_value v = { .is_null = bit_is_set(nulls, i) };

		set_parameter_type(&v, (uint16_t)mywire_read_int(&types, 2));
		(void)mywire_read_string(&types);
		mywire_read_value(&r, &v);
	}
	*sql = read_raw(&r, reader_left(&r));
	return !r.failed;
}

void mywire_put_query_head(struct buf *out, uint64_t capabilities)
{
	buf_put_u8(out, MYWIRE_QUERY);
	if (capabilities & MYWIRE_QUERY_ATTRIBUTES)
		buf_put(out,
			BYTES("\0\1")); /* no attributes, one set of them */
}

static void read_types(struct reader *r, bool named,
		       struct mywire_statement *st, struct mywire_execute *e)
{
	for (size_t i = 0; i < e->n_values; i++) {
		uint16_t type = e->has_types ? (uint16_t)mywire_read_int(r, 2)
					     : st->slots[i].type;

		set_parameter_type(&e->values[i], type);
		if (i < st->n_params)
			st->slots[i].type = type;
		if (e->has_types && named)
			e->values[i].name = mywire_read_string(r);
	}
	st->has_types = !r->failed;
}

int mywire_read_execute(uint64_t capabilities, struct bytes message,
			struct mywire_statement *st, struct arena *arena,
			struct mywire_execute *out)
{
	const bool named = capabilities & MYWIRE_QUERY_ATTRIBUTES;
	struct reader r = reader_of(message);
	uint64_t n = st->n_params;
	struct bytes nulls;

	(void)read_raw(&r, 5); /* the command and the statement's id */
	*out = (struct mywire_execute){ .flags = read_u8(&r) };
	st->asked_for_cursor |= (out->flags & MYWIRE_EXECUTE_CURSOR) != 0;
	(void)read_raw(&r, 4); /* the iteration count, always 1 */
	if (named && (n > 0 || out->flags & MYWIRE_EXECUTE_HAS_COUNT))
		n = mywire_read_lenenc(&r);
	if (r.failed || n < st->n_params || n > VALUES_MAX)
		return E_INVALID;
	if (n == 0)
		return OK;
	nulls = read_raw(&r, (size_t)(n + 7) / 8);
	out->has_types = read_u8(&r) != 0;
	if (r.failed ||
	    (!out->has_types && (!st->has_types || n > st->n_params)))
		return E_INVALID;
	out->values = arena_array(arena, (size_t)n, sizeof *out->values);
	if (!out->values) {
		st->has_types = false;
		return E_NOMEM;
	}
	out->n_values = (size_t)n;
	read_types(&r, named, st, out);
	for (size_t i = 0; i < n; i++) {
		struct mywire_value *v = &out->values[i];

		v->is_long = i < st->n_params && st->slots[i].is_long;
		if (v->is_long) {
			v->data = buf_bytes(&st->slots[i].long_data);
		} else {
			v->is_null = bit_is_set(nulls, i);
			mywire_read_value(&r, v);
		}
	}
	return r.failed ? E_INVALID : OK;
}

void mywire_put_execute(struct buf *out, uint64_t capabilities, uint32_t id,
			const struct mywire_execute *execute)
{
	const bool named = capabilities & MYWIRE_QUERY_ATTRIBUTES;
	const struct mywire_value *v = execute->values;
	const size_t n = execute->n_values;

	buf_put_u8(out, MYWIRE_STMT_EXECUTE);
	mywire_put_int(out, id, 4);
	buf_put_u8(out, execute->flags);
	mywire_put_int(out, 1, 4);
	if (named && (n > 0 || execute->flags & MYWIRE_EXECUTE_HAS_COUNT))
		mywire_put_lenenc(out, n);
	if (n == 0)
		return;
	for (size_t first = 0; first < n; first += 8) {
		unsigned nulls = 0;

		for (size_t i = first; i < n && i < first + 8; i++)
			nulls |= (unsigned)v[i].is_null << i % 8;
		buf_put_u8(out, (uint8_t)nulls);
	}
	buf_put_u8(out, 1);
	for (size_t i = 0; i < n; i++) {
		mywire_put_int(
			out,
			v[i].type | (v[i].is_unsigned ? UNSIGNED_TYPE : 0u), 2);
		if (named)
			mywire_put_string(out, v[i].name);
	}
	for (size_t i = 0; i < n; i++) {
		if (v[i].is_null || v[i].is_long)
			continue;
		if (fixed_width(v[i].type))
			buf_put(out, v[i].data);
		else
			mywire_put_string(out, v[i].data);
	}
}

bool mywire_read_bulk(struct bytes message, struct mywire_statement *st,
		      struct mywire_bulk *out)
{
	struct reader r = reader_of(message);
	uint64_t flags;

	(void)read_raw(&r, 5); /* the command and the statement's id */
	flags = mywire_read_int(&r, 2);
	out->has_types = flags & BULK_HAS_TYPES;
	for (size_t i = 0; out->has_types && i < st->n_params; i++)
		st->slots[i].type = (uint16_t)mywire_read_int(&r, 2);
	if (out->has_types)
		st->has_types = !r.failed;
	out->rows = r;
	return !r.failed && st->has_types && st->n_params > 0 &&
	       (flags & ~(uint64_t)BULK_HAS_TYPES) == 0;
}

void mywire_put_bulk_head(struct buf *out, const struct mywire_statement *st)
{
	buf_put_u8(out, MYWIRE_STMT_BULK_EXECUTE);
	mywire_put_int(out, st->id, 4);
	mywire_put_int(out, BULK_HAS_TYPES, 2);
	for (size_t i = 0; i < st->n_params; i++)
		mywire_put_int(out, st->slots[i].type, 2);
}

int mywire_read_bulk_row(struct reader *rows, const struct mywire_statement *st,
			 struct mywire_value *values)
{
	for (size_t i = 0; i < st->n_params; i++) {
		uint8_t indicator = read_u8(rows);

		if (indicator == BULK_DEFAULT || indicator == BULK_IGNORE)
			return E_UNSUPPORTED;
		if (indicator != BULK_VALUE && indicator != BULK_NULL)
			return E_INVALID;
		values[i] = (struct mywire_value){ .is_null = indicator ==
							      BULK_NULL };
		set_parameter_type(&values[i], st->slots[i].type);
		mywire_read_value(rows, &values[i]);
	}
	return rows->failed ? E_INVALID : OK;
}

/* ---- rows ---- */

bool mywire_read_row(struct bytes message, bool binary,
		     struct mywire_value *cells, size_t n)
{
	const size_t first_bit = 2;
	struct reader r = reader_of(message);
	struct bytes nulls = { 0 };

	if (binary) {
		(void)read_u8(&r);
		nulls = read_raw(&r, (first_bit + n + 7) / 8);
	}
	for (size_t i = 0; i < n; i++) {
		struct mywire_value *cell = &cells[i];

		cell->data = (struct bytes){ 0 };
		if (binary) {
			cell->is_null = bit_is_set(nulls, first_bit + i);
			mywire_read_value(&r, cell);
			continue;
		}
		cell->is_null = reader_left(&r) > 0 && *r.p == MYWIRE_NULL;
		if (cell->is_null)
			(void)read_u8(&r);
		else
			cell->data = mywire_read_string(&r);
	}
	return reader_done(&r);
}

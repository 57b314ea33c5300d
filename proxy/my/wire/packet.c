#include "proxy/my/wire/packet.h"

#define TRACK_SCHEMA 1

uint64_t mywire_read_int(struct reader *r, size_t n)
{
	struct bytes raw = read_raw(r, n);
	uint64_t value = 0;

	while (raw.len > 0)
		value = value << 8 | raw.data[--raw.len];
	return value;
}

uint64_t mywire_read_lenenc(struct reader *r)
{
	uint8_t first = read_u8(r);

	switch (first) {
	case 0xfc:
		return mywire_read_int(r, 2);
	case 0xfd:
		return mywire_read_int(r, 3);
	case 0xfe:
		return mywire_read_int(r, 8);
	case MYWIRE_NULL:
	case MYWIRE_ERROR:
		r->failed = true;
		return 0;
	default:
		return first;
	}
}

struct bytes mywire_read_string(struct reader *r)
{
	uint64_t len = mywire_read_lenenc(r);

	return read_raw(r, len < SIZE_MAX ? (size_t)len : SIZE_MAX);
}

struct bytes mywire_read_cstring(struct reader *r)
{
	const uint8_t *end = memchr(r->p, 0, reader_left(r));
	struct bytes text =
		read_raw(r, end ? (size_t)(end - r->p) : reader_left(r));

	if (end)
		(void)read_u8(r);
	return text;
}

void mywire_set_int(uint8_t *at, uint64_t value, size_t n)
{
	for (size_t i = 0; i < n; i++, value >>= 8)
		at[i] = (uint8_t)value;
}

void mywire_put_int(struct buf *out, uint64_t value, size_t n)
{
	uint8_t *room = buf_room(out, n);

	if (room)
		mywire_set_int(room, value, n);
}

void mywire_put_lenenc(struct buf *out, uint64_t value)
{
	if (value < MYWIRE_NULL) {
		buf_put_u8(out, (uint8_t)value);
	} else if (value <= 0xffff) {
		mywire_put_int(out, value << 8 | 0xfc, 3);
	} else if (value <= 0xffffff) {
		mywire_put_int(out, value << 8 | 0xfd, 4);
	} else {
		buf_put_u8(out, 0xfe);
		mywire_put_int(out, value, 8);
	}
}

void mywire_put_string(struct buf *out, struct bytes string)
{
	mywire_put_lenenc(out, string.len);
	buf_put(out, string);
}

void mywire_put_header(struct buf *out, uint8_t *seq, size_t length)
{
	mywire_put_int(out, length | (uint64_t)(*seq)++ << 24, MYWIRE_HEADER);
}

void mywire_put_message(struct buf *out, uint8_t *seq, struct bytes message)
{
	struct reader r = reader_of(message);
	size_t n;

	do {
		n = reader_left(&r);
		n = n < MYWIRE_PAYLOAD_MAX ? n : MYWIRE_PAYLOAD_MAX;
		mywire_put_header(out, seq, n);
		buf_put(out, read_raw(&r, n));
	} while (n == MYWIRE_PAYLOAD_MAX);
}

/* MySQL's manual gives .info a length only with session tracking, but both
 * servers always send one. */
bool mywire_read_ok(struct bytes message, struct mywire_ok *out)
{
	struct reader r = reader_of(message);

	*out = (struct mywire_ok){ .first = read_u8(&r) };
	out->short_eof = out->first == MYWIRE_EOF && message.len == 5;
	if (out->short_eof) {
		out->warnings = (uint16_t)mywire_read_int(&r, 2);
		out->status = (uint16_t)mywire_read_int(&r, 2);
		return true;
	}
	out->affected = mywire_read_lenenc(&r);
	out->insert_id = mywire_read_lenenc(&r);
	out->status = (uint16_t)mywire_read_int(&r, 2);
	out->warnings = (uint16_t)mywire_read_int(&r, 2);
	if (r.failed || (out->first != MYWIRE_OK && out->first != MYWIRE_EOF))
		return false;
	out->info = mywire_read_string(&r);
	if (out->status & MYWIRE_STATE_CHANGED)
		out->state = mywire_read_string(&r);
	return true;
}

void mywire_put_ok(struct buf *out, const struct mywire_ok *ok)
{
	bool has_state = ok->status & MYWIRE_STATE_CHANGED;

	buf_put_u8(out, ok->first);
	if (ok->short_eof) {
		mywire_put_int(out, ok->warnings, 2);
		mywire_put_int(out, ok->status, 2);
		return;
	}
	mywire_put_lenenc(out, ok->affected);
	mywire_put_lenenc(out, ok->insert_id);
	mywire_put_int(out, ok->status, 2);
	mywire_put_int(out, ok->warnings, 2);
	if (ok->info.len > 0 || has_state)
		mywire_put_string(out, ok->info);
	if (has_state)
		mywire_put_string(out, ok->state);
}

bool mywire_ok_database(const struct mywire_ok *ok, struct bytes *name)
{
	struct reader r = reader_of(ok->state);

	while (!r.failed && reader_left(&r) > 0) {
		uint8_t kind = read_u8(&r);
		struct reader change = reader_of(mywire_read_string(&r));

		if (kind == TRACK_SCHEMA) {
			*name = mywire_read_string(&change);
			return !change.failed;
		}
	}
	return false;
}

bool mywire_read_error(struct bytes message, struct mywire_error *out)
{
	struct reader r = reader_of(message);
	bool is_error = read_u8(&r) == MYWIRE_ERROR;

	*out = (struct mywire_error){ .number = (uint16_t)mywire_read_int(&r,
									  2) };
	if (reader_left(&r) >= 6 && *r.p == '#') {
		(void)read_u8(&r);
		read_into(&r, out->sqlstate, 5);
	}
	out->message = read_raw(&r, reader_left(&r));
	return is_error && !r.failed;
}

void mywire_put_error(struct buf *out, const struct mywire_error *error)
{
	buf_put_u8(out, MYWIRE_ERROR);
	mywire_put_int(out, error->number, 2);
	if (error->sqlstate[0])
		buf_printf(out, "#%-5s", error->sqlstate);
	buf_put(out, error->message);
}

bool mywire_read_column(uint64_t capabilities, struct bytes message,
			struct mywire_column *out)
{
	struct reader r = reader_of(message);

	/* The catalog, the schema, the table's alias and its name. */
	for (int i = 0; i < 4; i++)
		(void)mywire_read_string(&r);
	out->name = mywire_read_string(&r);
	(void)mywire_read_string(&r); /* the name without its alias */
	if (capabilities & MYWIRE_EXTENDED_METADATA)
		(void)mywire_read_string(&r);
	(void)mywire_read_lenenc(&r); /* the length of the rest */
	out->charset = (uint16_t)mywire_read_int(&r, 2);
	out->length = (uint32_t)mywire_read_int(&r, 4);
	out->type = read_u8(&r);
	out->flags = (uint16_t)mywire_read_int(&r, 2);
	out->decimals = read_u8(&r);
	return !r.failed;
}

void mywire_put_parameter_column(struct buf *out, uint64_t capabilities)
{
	buf_put(out, BYTES("\3def\0\0\0\1?\0"));
	if (capabilities & MYWIRE_EXTENDED_METADATA)
		buf_put_u8(out, 0);
	/* binary, no length, VAR_STRING, BINARY_FLAG, no decimals, filler */
	buf_put(out, BYTES("\x0c\x3f\0\0\0\0\0\xfd\x80\0\0\0\0"));
}

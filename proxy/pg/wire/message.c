#include "proxy/pg/wire/message.h"

/* ---- framing ---- */

enum pg_framing pg_frame(struct bytes input, struct pg_message *out)
{
	struct reader r = reader_of(input);
	uint8_t type = read_u8(&r);
	uint32_t len = read_u32(&r);

	*out = (struct pg_message){ 0 };
	if (r.failed)
		return PG_FRAME_NO_HEADER;
	if (len < 4 || len > INT32_MAX)
		return PG_FRAME_BAD;
	out->type = type;
	out->size = (size_t)len + 1;
	if (input.len < out->size)
		return PG_FRAME_PARTIAL;
	out->body = read_raw(&r, len - 4);
	return PG_FRAME_WHOLE;
}

bool pg_next_message(struct bytes *input, struct pg_message *out)
{
	if (pg_frame(*input, out) != PG_FRAME_WHOLE)
		return false;
	input->data += out->size;
	input->len -= out->size;
	return true;
}

struct bytes pg_message_bytes(const struct pg_message *m)
{
	return (struct bytes){ m->body.data - PG_HEADER_SIZE, m->size };
}

size_t pg_begin(struct buf *out, uint8_t type)
{
	size_t begun = out->len + 1;

	buf_put_u8(out, type);
	buf_put_u32(out, 0);
	return begun;
}

void pg_end(struct buf *out, size_t begun)
{
	if (buf_error(out) == OK)
		buf_set_u32(out, begun, (uint32_t)(out->len - begun));
}

void pg_put_message(struct buf *out, uint8_t type, struct bytes body)
{
	size_t begun = pg_begin(out, type);

	buf_put(out, body);
	pg_end(out, begun);
}

void pg_put_string(struct buf *out, struct bytes text)
{
	buf_put(out, text);
	buf_put_u8(out, 0);
}

struct bytes pg_read_string(struct reader *r)
{
	const uint8_t *end = r->failed ? NULL : memchr(r->p, 0, reader_left(r));
	struct bytes text;

	if (!end) {
		r->failed = true;
		return BYTES("");
	}
	text = read_raw(r, (size_t)(end - r->p));
	(void)read_u8(r);
	return text;
}

struct bytes pg_read_value(struct reader *r)
{
	uint32_t len = read_u32(r);

	return len == UINT32_MAX ? (struct bytes){ 0 } : read_raw(r, len);
}

/* A count, and so many items of one size. */
static struct bytes read_list(struct reader *r, size_t item_size)
{
	return read_raw(r, read_u16(r) * item_size);
}

static void put_list(struct buf *out, struct bytes items, size_t item_size)
{
	buf_put_u16(out, (uint16_t)(items.len / item_size));
	buf_put(out, items);
}

/* ---- from the client ---- */

bool pg_read_text(struct bytes body, struct bytes *text)
{
	struct reader r = reader_of(body);

	*text = pg_read_string(&r);
	return reader_done(&r);
}

bool pg_read_parse(struct bytes body, struct pg_parse *out)
{
	struct reader r = reader_of(body);

	out->name = pg_read_string(&r);
	out->sql = pg_read_string(&r);
	out->types = read_list(&r, 4);
	return reader_done(&r);
}

bool pg_read_bind(struct bytes body, struct pg_bind *out)
{
	struct reader r = reader_of(body);

	out->portal = pg_read_string(&r);
	out->statement = pg_read_string(&r);
	out->formats = read_list(&r, 2);
	out->n_values = read_u16(&r);
	out->values.data = r.p;
	for (size_t i = 0; i < out->n_values && !r.failed; i++)
		(void)pg_read_value(&r);
	out->values.len = (size_t)(r.p - out->values.data);
	out->result_formats = read_list(&r, 2);
	return reader_done(&r) &&
	       (out->formats.len <= 2 || out->formats.len == 2 * out->n_values);
}

bool pg_read_target(struct bytes body, struct pg_target *out)
{
	struct reader r = reader_of(body);
	uint8_t kind = read_u8(&r);

	out->portal = kind == 'P';
	out->name = pg_read_string(&r);
	return reader_done(&r) && (kind == 'P' || kind == 'S');
}

bool pg_read_execute(struct bytes body, struct pg_execute *out)
{
	struct reader r = reader_of(body);

	out->portal = pg_read_string(&r);
	out->row_limit = read_u32(&r);
	if (out->row_limit > INT32_MAX) /* negative */
		out->row_limit = 0;
	return reader_done(&r);
}

unsigned pg_format_of(struct bytes formats, size_t i)
{
	struct reader r = reader_of(formats);

	(void)read_raw(&r, formats.len > 2 ? 2 * i : 0);
	return read_u16(&r);
}

uint32_t pg_type_of(struct bytes types, size_t i)
{
	struct reader r = reader_of(types);

	(void)read_raw(&r, 4 * i);
	return read_u32(&r);
}

void pg_put_parse(struct buf *out, const struct pg_parse *parse)
{
	size_t begun = pg_begin(out, 'P');

	pg_put_string(out, parse->name);
	pg_put_string(out, parse->sql);
	put_list(out, parse->types, 4);
	pg_end(out, begun);
}

void pg_put_bind(struct buf *out, const struct pg_bind *bind)
{
	size_t begun = pg_begin(out, 'B');

	pg_put_string(out, bind->portal);
	pg_put_string(out, bind->statement);
	put_list(out, bind->formats, 2);
	buf_put_u16(out, (uint16_t)bind->n_values);
	buf_put(out, bind->values);
	put_list(out, bind->result_formats, 2);
	pg_end(out, begun);
}

void pg_put_target(struct buf *out, uint8_t type, struct pg_target target)
{
	size_t begun = pg_begin(out, type);

	buf_put_u8(out, target.portal ? 'P' : 'S');
	pg_put_string(out, target.name);
	pg_end(out, begun);
}

void pg_put_execute(struct buf *out, struct bytes portal)
{
	size_t begun = pg_begin(out, 'E');

	pg_put_string(out, portal);
	buf_put_u32(out, 0);
	pg_end(out, begun);
}

/* ---- from the server ---- */

bool pg_next_field(struct reader *r, uint8_t *letter, struct bytes *text)
{
	*letter = read_u8(r);
	if (*letter == 0)
		return false;
	*text = pg_read_string(r);
	return !r->failed;
}

struct bytes pg_find_field(struct bytes body, uint8_t letter)
{
	struct reader r = reader_of(body);
	struct bytes text;
	uint8_t found;

	while (pg_next_field(&r, &found, &text))
		if (found == letter)
			return text;
	return (struct bytes){ 0 };
}

void pg_read_column(struct reader *r, struct bytes *name, uint32_t *type)
{
	*name = pg_read_string(r);
	(void)read_raw(r, 6); /* table and column */
	*type = read_u32(r);
	(void)read_raw(r, 8); /* size, modifier and format */
}

bool pg_read_parameter_types(struct bytes body, struct bytes *types)
{
	struct reader r = reader_of(body);

	*types = read_list(&r, 4);
	return reader_done(&r);
}

void pg_put_error(struct buf *out, const char *severity, const char *sqlstate,
		  struct bytes message, struct bytes constraint)
{
	size_t begun = pg_begin(out, 'E');

	buf_printf(out, "S%s%cV%s%cC%s%cM", severity, 0, severity, 0, sqlstate,
		   0);
	for (size_t i = 0; i < message.len; i++) /* a NUL would end the field */
		buf_put_u8(out, message.data[i] ? message.data[i] : '?');
	if (constraint.len > 0)
		buf_printf(out, "%cn%.*s", 0, (int)constraint.len,
			   (const char *)constraint.data);
	buf_put_u16(out, 0);
	pg_end(out, begun);
}

void pg_put_complete(struct buf *out, struct bytes tag)
{
	size_t begun = pg_begin(out, 'C');

	pg_put_string(out, tag);
	pg_end(out, begun);
}

void pg_put_ready(struct buf *out, uint8_t status)
{
	pg_put_message(out, 'Z', (struct bytes){ &status, 1 });
}

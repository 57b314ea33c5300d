#include "proxy/pg/wire/result.h"

static bool cut_message(struct buf *out, const struct pg_message *m,
			size_t hidden)
{
	struct reader r = reader_of(m->body);
	size_t columns = read_u16(&r), begun;
	struct bytes name;
	uint32_t type;

	for (size_t i = 0; i < hidden && !r.failed; i++)
		if (m->type == 'T')
			pg_read_column(&r, &name, &type);
		else
			(void)pg_read_value(&r);
	if (r.failed || columns < hidden)
		return false;
	if (columns == hidden) {
		if (m->type == 'T')
			pg_put_message(out, 'n', BYTES(""));
		return true;
	}
	begun = pg_begin(out, m->type);
	buf_put_u16(out, (uint16_t)(columns - hidden));
	buf_put(out, read_raw(&r, reader_left(&r)));
	pg_end(out, begun);
	return true;
}

bool pg_result_cut(struct buf *out, struct bytes messages, size_t hidden)
{
	struct pg_message m;

	while (pg_next_message(&messages, &m))
		if (m.type != 'T' && m.type != 'D')
			buf_put(out, pg_message_bytes(&m));
		else if (!cut_message(out, &m, hidden))
			return false;
	return messages.len == 0;
}

bool pg_result_cut_last(struct buf *out, const struct pg_message *m,
			size_t *n_left, struct bytes *last)
{
	struct reader r = reader_of(m->body);
	const size_t columns = read_u16(&r);
	struct bytes kept = { r.p, 0 };
	uint32_t type;
	size_t begun;

	for (size_t i = 0; i < columns && !r.failed; i++) {
		kept.len = (size_t)(r.p - kept.data);
		if (m->type == 'T')
			pg_read_column(&r, last, &type);
		else
			*last = pg_read_value(&r);
	}
	if (r.failed || columns == 0)
		return false;
	*n_left = columns - 1;
	begun = pg_begin(out, m->type);
	buf_put_u16(out, (uint16_t)*n_left);
	buf_put(out, kept);
	pg_end(out, begun);
	return true;
}

static bool find_message(struct bytes messages, uint8_t type,
			 struct pg_message *out)
{
	while (pg_next_message(&messages, out))
		if (out->type == type)
			return true;
	return false;
}

void pg_result_describe(struct buf *out, struct bytes messages)
{
	struct pg_message m;

	if (find_message(messages, 'T', &m))
		buf_put(out, pg_message_bytes(&m));
	else
		pg_put_message(out, 'n', BYTES(""));
}

/* CommandComplete with another number of rows, if its tag has one. */
static void put_recounted(struct buf *out, const struct pg_message *m,
			  size_t rows)
{
	size_t begun = pg_begin(out, 'C'), whole;
	struct bytes tag;

	(void)pg_read_text(m->body, &tag);
	whole = tag.len;
	while (tag.len > 0 && tag.data[tag.len - 1] >= '0' &&
	       tag.data[tag.len - 1] <= '9')
		tag.len--;
	buf_put(out, tag);
	if (tag.len < whole)
		buf_printf(out, "%zu", rows);
	buf_put_u8(out, 0);
	pg_end(out, begun);
}

bool pg_result_fetch(struct buf *out, struct bytes messages, size_t *sent,
		     uint32_t row_limit)
{
	const bool continued = *sent > 0;
	struct pg_message m;
	struct bytes rest;
	size_t rows = 0;

	if (*sent >= messages.len) {
		if (!find_message(messages, 'T', &m) ||
		    !find_message(messages, 'C', &m))
			return false;
		put_recounted(out, &m, 0);
		return true;
	}
	rest = (struct bytes){ messages.data + *sent, messages.len - *sent };
	while (pg_next_message(&rest, &m)) {
		*sent += m.size;
		if (m.type == 'C' && continued)
			put_recounted(out, &m, rows);
		else if (m.type != 'T' && m.type != 'n')
			buf_put(out, pg_message_bytes(&m));
		if (m.type == 'D' && ++rows == row_limit) {
			pg_put_message(out, 's', BYTES(""));
			break;
		}
	}
	return true;
}

static bool starts_character(uint8_t c, bool utf8)
{
	return !utf8 || (c & 0xc0) != 0x80;
}

/* Positions count characters from 1. The engine changes one part of a statement,
 * so the text up to the position is looked up, or else the text from there on.
 * 0: not found. */
static size_t move_position(struct bytes number, struct bytes ran,
			    struct bytes sql, bool utf8)
{
	size_t position = 0, len = 0;
	const uint8_t *found;

	for (size_t i = 0; i < number.len && i < 10; i++)
		position = position * 10 + (uint8_t)(number.data[i] - '0');
	for (size_t seen = 0; len < ran.len && seen < position; len++)
		seen += starts_character(ran.data[len], utf8);
	found = len > 0 && sql.len > 0
			? memmem(sql.data, sql.len, ran.data, len)
			: NULL;
	if (!found) {
		const size_t tail = ran.len - len + 1;

		if (len == 0 || tail > sql.len)
			return 0;
		found = sql.data + sql.len - tail;
		if (memcmp(found, ran.data + len - 1, tail) != 0)
			return 0;
		position = 1;
	}
	for (const uint8_t *p = sql.data; p < found; p++)
		position += starts_character(*p, utf8);
	return position;
}

void pg_result_put_report(struct buf *out, const struct pg_message *report,
			  struct bytes ran, struct bytes sql, bool utf8)
{
	struct reader r = reader_of(report->body);
	size_t begun = pg_begin(out, report->type);
	struct bytes text;
	uint8_t letter;

	while (pg_next_field(&r, &letter, &text)) {
		size_t position =
			letter == 'P' ? move_position(text, ran, sql, utf8) : 0;

		if (position > 0) {
			buf_printf(out, "P%zu%c", position, 0);
		} else if (letter != 'P') {
			buf_put_u8(out, letter);
			pg_put_string(out, text);
		}
	}
	buf_put_u8(out, 0);
	pg_end(out, begun);
}

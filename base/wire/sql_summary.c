#include "base/wire/sql_summary.h"

#include "base/decimal.h"
#include "base/hash.h"

#define COUNT_DIGITS_MAX 15 /* exact as a JSON number */

static void put_name(struct buf *out, struct bytes name, char end)
{
	const size_t begun = out->len;

	if (name.len > SQL_SUMMARY_NAME_MAX) {
		name.len = SQL_SUMMARY_NAME_MAX;
		while (name.len > 0 && (name.data[name.len] & 0xc0) == 0x80)
			name.len--;
	}
	buf_put(out, name);
	for (size_t i = begun; i < out->len; i++)
		if (out->data[i] < ' ')
			out->data[i] = '?';
	buf_put_char(out, end);
}

static void put_count(struct buf *out, uint64_t n)
{
	decimal_put(out, n);
	buf_put_char(out, '\t');
}

void sql_summary_add_rows(struct sql_summary *s, struct sql_summary_line rows)
{
	uint64_t hash;

	if (bytes_equal(rows.schema, BYTES("public")))
		rows.schema = BYTES("");
	for (struct sql_summary_line *l = s->lines; l < s->lines + s->n_lines;
	     l++)
		if (bytes_equal(l->verb, rows.verb) &&
		    bytes_equal(l->table, rows.table) &&
		    bytes_equal(l->schema, rows.schema)) {
			l->rows += rows.rows;
			return;
		}
	rows.count = 1;
	if (s->n_lines < SQL_SUMMARY_LINES) {
		s->lines[s->n_lines++] = rows;
		return;
	}
	hash = hash_bytes(hash_bytes(hash_bytes(0, rows.verb), rows.schema),
			  rows.table);
	for (size_t i = 0; i < s->omitted && i < SQL_SUMMARY_RECALLED; i++)
		if (s->recalled[i] == hash)
			return;
	s->recalled[s->omitted++ % SQL_SUMMARY_RECALLED] = hash;
}

void sql_summary_put_database(struct buf *out, struct bytes database)
{
	put_name(out, database, '\t');
}

void sql_summary_put(struct buf *out, const struct sql_summary *s)
{
	const size_t end = out->len + SQL_SUMMARY_MAX - (COUNT_DIGITS_MAX + 1);
	uint64_t omitted = s->omitted;

	put_name(out, s->database, '\t');
	put_name(out, s->user, '\t');
	put_name(out, s->application, '\t');
	for (size_t i = 0; i < s->n_lines; i++) {
		const struct sql_summary_line *line = &s->lines[i];
		const size_t begun = out->len;

		put_name(out, line->verb, '\t');
		if (line->schema.len > 0)
			put_name(out, line->schema, '.');
		put_name(out, line->table, '\t');
		put_count(out, line->rows);
		put_count(out, line->count);
		if (out->len > end) {
			out->len = begun;
			omitted += line->count;
		}
	}
	if (omitted > 0)
		put_count(out, omitted);
}

static bool take_field(struct bytes *rest, struct bytes *field)
{
	const uint8_t *tab =
		rest->len > 0 ? memchr(rest->data, '\t', rest->len) : NULL;

	if (!tab)
		return false;
	*field = (struct bytes){ rest->data, (size_t)(tab - rest->data) };
	*rest = (struct bytes){ tab + 1, rest->len - field->len - 1 };
	return true;
}

static bool parse_count(struct bytes digits, uint64_t *n)
{
	return digits.len <= COUNT_DIGITS_MAX &&
	       decimal_read(digits, UINT64_MAX, n);
}

bool sql_summary_read(struct sql_summary *out, struct bytes text)
{
	struct bytes first, rows, count;

	*out = (struct sql_summary){ 0 };
	if (!take_field(&text, &out->database) ||
	    !take_field(&text, &out->user) ||
	    !take_field(&text, &out->application))
		return false;
	while (take_field(&text, &first)) {
		struct sql_summary_line line = { .verb = first };

		if (text.len == 0)
			return parse_count(first, &out->omitted);
		if (out->n_lines == SQL_SUMMARY_LINES ||
		    !take_field(&text, &line.table) ||
		    !take_field(&text, &rows) || !take_field(&text, &count) ||
		    !parse_count(rows, &line.rows) ||
		    !parse_count(count, &line.count))
			return false;
		out->lines[out->n_lines++] = line;
	}
	return text.len == 0;
}

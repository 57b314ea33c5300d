#include "rm-agent/at/session/row_marks.h"

#include "base/bytes.h"
#include "base/hash.h"
#include "base/wire/marks.h"
#include "rm-agent/at/session/scan_keys.h"
#include "undo/mysql_text.h"

/* Of a string's letters and digits, or a byte string's bytes. */
#define MARKED_LEN_MAX 64

void row_marks_shape(uint64_t table, const struct table *t, bool are_others,
		     uint64_t out[SHAPE_BITS])
{
	uint64_t shape = 0;

	for (size_t c = 0; c < t->n_columns; c++)
		if (row_marks_cover(t->dialect, &t->columns[c]))
			shape += hash_bytes(t->columns[c].class,
					    t->columns[c].name);
	for (unsigned bit = 0; bit < SHAPE_BITS; bit++)
		out[bit] = mark_about_table(
			table,
			MARK_SHAPE + 2 * bit +
				(unsigned)((shape >> bit & 1) ^ are_others));
}

bool row_marks_cover(enum dialect dialect, const struct column *c)
{
	if (c->generated)
		return false;
	if (dialect == DIALECT_SQLITE)
		return true;
	if (dialect == DIALECT_POSTGRES)
		return c->class == VALUE_INT || c->class == VALUE_TEXT ||
		       bytes_equal(c->type, BYTES("uuid"));
	if (c->class == VALUE_INT) /* 27 equals the year 2027 */
		return !bytes_starts(c->type, "year");
	if (c->class == VALUE_BYTES)
		return bytes_starts(c->type, "binary(") ||
		       bytes_starts(c->type, "varbinary(");
	return c->class == VALUE_TEXT && (bytes_starts(c->type, "char(") ||
					  bytes_starts(c->type, "varchar("));
}

/* Without its sign and leading zeros. The server compares a longer string as a double. */
static bool fold_integer(struct value v, struct bytes *out)
{
	struct bytes digits = bytes_from(v.data, bytes_starts(v.data, "-"));

	for (size_t i = 0; i < digits.len; i++)
		if (!ascii_is_digit(digits.data[i]))
			return false;
	if (v.type == VALUE_BYTES || v.type == VALUE_BIT || digits.len == 0)
		return false;
	while (bytes_starts(digits, "0"))
		digits = bytes_from(digits, 1);
	*out = digits;
	return v.type == VALUE_INT || digits.len <= 15;
}

/* Collations ignore case, blanks or control characters, and some take I, J and Y, or U, V and W
 * for one letter. Any character outside ASCII may equal some of these. */
static bool fold_string(struct bytes text, uint8_t folded[MARKED_LEN_MAX],
			struct bytes *out)
{
	size_t n = 0;

	for (size_t i = 0; i < text.len; i++) {
		const uint8_t c = ascii_lower(text.data[i]);

		if (c >= 0x80)
			return false;
		if (n < MARKED_LEN_MAX &&
		    (ascii_is_digit(c) || (c >= 'a' && c <= 'z')))
			folded[n++] = c == 'j' || c == 'y'   ? 'i'
				      : c == 'v' || c == 'w' ? 'u'
							     : c;
	}
	*out = (struct bytes){ folded, n };
	return true;
}

/* SQLite's affinities make a text equal to the number that it spells. */
static bool may_be_number(struct bytes text)
{
	for (size_t i = 0; i < text.len; i++)
		if (!ascii_is_digit(text.data[i]) &&
		    !strchr("+-.eE \t\n\v\f\r", text.data[i]))
			return false;
	return true;
}

bool row_marks_value(enum dialect dialect, const struct column *c,
		     uint64_t column, struct value v, uint64_t *out)
{
	const bool is_string = v.type == VALUE_TEXT || v.type == VALUE_BYTES;
	uint8_t folded[MARKED_LEN_MAX];
	struct bytes text = v.data;
	bool has_mark;

	if (v.type == VALUE_NULL)
		return false;
	if (dialect == DIALECT_SQLITE ? !is_string || may_be_number(v.data)
				      : c->class == VALUE_INT) {
		has_mark = fold_integer(v, &text);
	} else if (dialect != DIALECT_MYSQL) {
		has_mark = (is_string || v.type == VALUE_OTHER) &&
			   fold_string(v.data, folded, &text);
	} else if (c->class == VALUE_TEXT) {
		has_mark = is_string && fold_string(v.data, folded, &text);
	} else { /* a text reaches the server in the session's character set */
		has_mark = v.type == VALUE_BYTES ||
			   (is_string && fold_string(v.data, folded, &text));
		text = v.data;
		text.len =
			text.len < MARKED_LEN_MAX ? text.len : MARKED_LEN_MAX;
	}
	if (has_mark)
		*out = mark_of_value(column, text);
	return has_mark;
}

/* Most columns of an UPDATE have one value in both images, and a column's marks follow each other. */
static void put_column_marks(struct buf *out, uint64_t table,
			     const struct table *t, size_t place,
			     const struct record_item *item)
{
	const struct column *c = &t->columns[place];
	const uint64_t column = mark_of_column(table, c->name);
	const size_t n_before = item->before.n_rows;
	uint64_t last = 0;

	for (size_t i = 0; i < n_before + item->after.n_rows; i++) {
		const struct row *row =
			i < n_before ? &item->before.rows[i]
				     : &item->after.rows[i - n_before];
		const struct value v = row->values[place];
		uint64_t mark = column;

		if (v.type == VALUE_NULL) /* it equals nothing */
			continue;
		(void)row_marks_value(t->dialect, c, column,
				      t->dialect == DIALECT_MYSQL &&
						      c->class == VALUE_TEXT
					      ? mysql_text_plain(v)
					      : v,
				      &mark);
		if (mark != last)
			buf_put_u64(out, mark);
		last = mark;
	}
}

void row_marks_put(struct buf *out, const struct lock_keys *k,
		   const struct record *r)
{
	const size_t len_max = MARKS_MAX * sizeof(uint64_t);
	const struct table *last = NULL;
	struct table_marks table = { 0 };
	int rc = OK;

	for (size_t i = 0; rc == OK && i < r->n_items; i++) {
		const struct record_item *item = &r->items[i];
		const struct table *t = item->before.table ? item->before.table
							   : item->after.table;
		uint64_t shape[SHAPE_BITS];

		REQUIRE(t);
		if (t != last) {
			rc = scan_keys_find_table(k, t->schema, t->name,
						  &table);
			row_marks_shape(table.own, t, false, shape);
			buf_put_u64(out, mark_about_table(table.own,
							  MARK_DESCRIBED));
			for (size_t bit = 0; bit < SHAPE_BITS; bit++)
				buf_put_u64(out, shape[bit]);
		}
		last = t;
		for (size_t c = 0; c < t->n_columns && out->len <= len_max; c++)
			if (row_marks_cover(t->dialect, &t->columns[c]))
				put_column_marks(out, table.own, t, c, item);
		rc = out->len > len_max ? E_LIMIT : rc;
	}
	if (rc != OK)
		buf_clear(out);
}

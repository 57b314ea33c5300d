#include "rm-agent/at/session/row_marks.h"

#include "base/bytes.h"
#include "base/decimal.h"
#include "base/hash.h"
#include "base/instant.h"
#include "base/wire/marks.h"
#include "rm-agent/at/session/scan_keys.h"
#include "undo/mysql_text.h"

/* Of a string's letters and digits, or a byte string's bytes. */
#define MARKED_LEN_MAX 64
/* An integer with no more digits is below MARK_ORDINAL_MAX. */
#define ORDINAL_DIGITS_MAX 13
#define DAY_S              86400

void row_marks_shape(uint64_t table, const struct table *t, bool are_others,
		     uint64_t out[SHAPE_BITS])
{
	uint64_t shape = 0;

	for (size_t c = 0; c < t->n_columns; c++)
		if (!t->columns[c].generated)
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
	if (bytes_equal(c->type, BYTES("uuid"))) /* MariaDB's */
		return true;
	if (c->class == VALUE_INT) /* 27 equals the year 2027 */
		return !bytes_starts(c->type, "year");
	if (c->class == VALUE_BYTES)
		return bytes_starts(c->type, "binary(") ||
		       bytes_starts(c->type, "varbinary(");
	return c->class == VALUE_TEXT && (bytes_starts(c->type, "char(") ||
					  bytes_starts(c->type, "varchar("));
}

bool row_marks_are_ordered(enum dialect dialect, const struct column *c)
{
	return dialect == DIALECT_MYSQL && !c->generated &&
	       (c->class == VALUE_INT
			? row_marks_cover(dialect, c)
			: c->class == VALUE_NUMBER || c->class == VALUE_DATE ||
				  c->class == VALUE_TIMESTAMP);
}

/* The integer part of a number without an exponent. */
static bool read_whole_part(struct bytes text, int64_t *out)
{
	const bool is_negative = bytes_starts(text, "-");
	const struct bytes rest = bytes_from(text, is_negative);
	size_t n_digits = 0;
	uint64_t whole;

	while (n_digits < rest.len && ascii_is_digit(rest.data[n_digits]))
		n_digits++;
	for (size_t i = n_digits; i < rest.len; i++)
		if (i == n_digits ? rest.data[i] != '.'
				  : !ascii_is_digit(rest.data[i]))
			return false;
	if (!decimal_read((struct bytes){ rest.data, n_digits },
			  MARK_ORDINAL_MAX, &whole))
		whole = MARK_ORDINAL_MAX;
	*out = is_negative ? -(int64_t)whole : (int64_t)whole;
	return n_digits > 0;
}

/* The seconds since 1970, or 0 before it, of a date or a time without a zone. */
static bool read_seconds(struct bytes text, int64_t *out)
{
	const char *end = text.len == strlen("2000-01-01") ? " 00:00:00Z" : "Z";
	char instant[48];
	uint64_t ms;

	if (text.len == 0 || text.len + strlen(end) >= sizeof instant)
		return false;
	memcpy(instant, text.data, text.len);
	memcpy(instant + text.len, end, strlen(end) + 1);
	if (!instant_read((struct bytes){ (const uint8_t *)instant,
					  text.len + strlen(end) },
			  &ms))
		return false;
	*out = (int64_t)(ms / 1000);
	return true;
}

static bool read_ordinal(const struct column *c, struct value v, int64_t *out)
{
	if (v.type == VALUE_NULL || v.type == VALUE_BYTES ||
	    v.type == VALUE_BIT)
		return false;
	return c->class == VALUE_INT || c->class == VALUE_NUMBER
		       ? read_whole_part(v.data, out)
		       : read_seconds(v.data, out);
}

bool row_marks_ordinals(const struct column *c, struct value v, int64_t *low,
			int64_t *high)
{
	int64_t ordinal, slack = 1;

	if (!read_ordinal(c, v, &ordinal))
		return false;
	/* The server may round the value to the column's type, or both to a double. */
	if (c->class == VALUE_INT && !memchr(v.data.data, '.', v.data.len))
		slack = 0;
	else if (c->class == VALUE_DATE && v.data.len > strlen("2000-01-01"))
		slack = DAY_S;
	*low = ordinal - slack;
	*high = ordinal + slack;
	return true;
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
	int64_t ordinal;
	bool has_mark;

	if (v.type == VALUE_NULL)
		return false;
	if (dialect == DIALECT_SQLITE ? !is_string || may_be_number(v.data)
				      : c->class == VALUE_INT) {
		has_mark = fold_integer(v, &text);
		/* So that one mark serves equalities and ranges. */
		if (has_mark && text.len <= ORDINAL_DIGITS_MAX &&
		    read_whole_part(v.data, &ordinal)) {
			*out = mark_of_ordinal(column, ordinal);
			return true;
		}
	} else if (dialect != DIALECT_MYSQL) {
		has_mark = (is_string || v.type == VALUE_OTHER) &&
			   fold_string(v.data, folded, &text);
	} else if (
		c->class ==
		VALUE_OTHER) { /* a UUID, with or without its hyphens; not as 16 bytes */
		has_mark = (is_string || v.type == VALUE_OTHER) &&
			   fold_string(v.data, folded, &text) && text.len == 32;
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

/* Whether the images differ in the column. With equally many rows and no difference in the key,
 * they have the same rows in the same order. */
static bool has_changed(const struct record_item *item, size_t place)
{
	for (size_t i = 0; i < item->before.n_rows; i++)
		if (!value_equal(item->before.rows[i].values[place],
				 item->after.rows[i].values[place]))
			return true;
	return false;
}

static bool has_other_rows(const struct record_item *item,
			   const struct table *t)
{
	bool has = item->before.n_rows != item->after.n_rows;

	for (size_t i = 0; !has && i < t->n_key; i++)
		has = has_changed(item, t->key[i]);
	return has;
}

/* Most columns of an UPDATE have one value in both images, and a column's marks follow each other. */
static void put_value_marks(struct buf *out, uint64_t column,
			    const struct table *t, size_t place,
			    const struct record_item *item)
{
	const struct column *c = &t->columns[place];
	const bool is_covered = row_marks_cover(t->dialect, c);
	const bool is_ordered = row_marks_are_ordered(t->dialect, c);
	const size_t n_before = item->before.n_rows;
	uint64_t last = 0;

	for (size_t i = 0;
	     (is_covered || is_ordered) && i < n_before + item->after.n_rows;
	     i++) {
		const struct row *row =
			i < n_before ? &item->before.rows[i]
				     : &item->after.rows[i - n_before];
		const struct value v = row->values[place];
		uint64_t of_value = column, of_rank = column;
		int64_t ordinal;

		if (v.type == VALUE_NULL) /* no comparison is true of it */
			continue;
		if (is_covered)
			(void)row_marks_value(t->dialect, c, column,
					      t->dialect == DIALECT_MYSQL &&
							      c->class ==
								      VALUE_TEXT
						      ? mysql_text_plain(v)
						      : v,
					      &of_value);
		if (is_covered && of_value != last)
			buf_put_u64(out, last = of_value);
		if (is_ordered && read_ordinal(c, v, &ordinal))
			of_rank = mark_of_ordinal(column, ordinal);
		if (is_ordered && of_rank != last)
			buf_put_u64(out, last = of_rank);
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
		bool is_update;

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
		is_update = !has_other_rows(item, t);
		if (!is_update)
			buf_put_u64(out,
				    mark_about_table(table.own, MARK_ROWS));
		for (size_t c = 0; c < t->n_columns && out->len <= len_max;
		     c++) {
			const uint64_t column =
				mark_of_column(table.own, t->columns[c].name);

			put_value_marks(out, column, t, c, item);
			if (is_update && !t->columns[c].generated &&
			    has_changed(item, c))
				buf_put_u64(out, mark_of_change(column));
		}
		rc = out->len > len_max ? E_LIMIT : rc;
	}
	if (rc != OK)
		buf_clear(out);
}

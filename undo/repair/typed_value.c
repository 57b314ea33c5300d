#include "undo/repair/typed_value.h"

#include "base/bytes.h"
#include "base/decimal.h"
#include "base/json.h"
#include "base/utf8.h"
#include "undo/decimal.h"
#include "undo/mysql_text.h"

#define EXCERPT_MAX 60
#define TYPE_MAX    64 /* bytes; only an enum's type is longer */

/* ---- reading text ---- */

static bool take_char(struct bytes *text, char c)
{
	if (text->len == 0 || text->data[0] != (uint8_t)c)
		return false;
	*text = bytes_from(*text, 1);
	return true;
}

static struct bytes take_digits(struct bytes *text)
{
	struct bytes digits = { text->data, 0 };

	while (digits.len < text->len && ascii_is_digit(text->data[digits.len]))
		digits.len++;
	if (digits.len > 0)
		*text = bytes_from(*text, digits.len);
	return digits;
}

/* -1 unless there are `min` to `max` digits; `max` is at most 9. */
static int take_integer(struct bytes *text, size_t min, size_t max)
{
	const struct bytes digits = take_digits(text);

	if (digits.len < min || digits.len > max)
		return -1;
	return (int)decimal_prefix(digits);
}

static struct bytes trim_end(struct bytes text, char c)
{
	while (text.len > 0 && text.data[text.len - 1] == (uint8_t)c)
		text.len--;
	return text;
}

/* ---- numbers ---- */

/* The value is 0.digits times 10 to the power of .point. */
struct significand {
	bool negative, has_point, has_exponent;
	char digits[DECIMAL_DIGITS]; /* without leading and trailing zeros */
	int n, point;
};

static bool parse_number(struct bytes text, struct significand *out)
{
	struct significand s = { .negative = take_char(&text, '-') };
	struct bytes parts[2] = { take_digits(&text) };

	s.has_point = take_char(&text, '.');
	if (s.has_point)
		parts[1] = take_digits(&text);
	if (parts[0].len == 0 || (s.has_point && parts[1].len == 0) ||
	    parts[0].len + parts[1].len > DECIMAL_DIGITS)
		return false;
	s.point = (int)parts[0].len;
	for (size_t k = 0; k < 2; k++)
		for (size_t i = 0; i < parts[k].len; i++)
			if (s.n == 0 && parts[k].data[i] == '0')
				s.point--;
			else
				s.digits[s.n++] = (char)parts[k].data[i];
	while (s.n > 0 && s.digits[s.n - 1] == '0')
		s.n--;
	s.has_exponent = take_char(&text, 'e') || take_char(&text, 'E');
	if (s.has_exponent) {
		const bool below =
			!take_char(&text, '+') && take_char(&text, '-');
		const int exponent = take_integer(&text, 1, 4);

		if (exponent < 0)
			return false;
		s.point += below ? -exponent : exponent;
	}
	if (s.n == 0) {
		s.negative = false;
		s.point = 0;
	}
	*out = s;
	return text.len == 0;
}

/* Checks the range of a number without an exponent, with its fraction cut to `places`. */
static bool is_in_range(const struct significand *s, int places,
			struct bytes type)
{
	const struct column column = { .type = type };
	char text[DECIMAL_TEXT], *at = text;

	if (s->negative)
		*at++ = '-';
	if (s->point <= 0)
		*at++ = '0';
	for (int i = s->point < 0 ? s->point : 0; i < s->point + places; i++) {
		if (i == s->point)
			*at++ = '.';
		*at++ = i >= 0 && i < s->n ? s->digits[i] : '0';
	}
	*at = '\0';
	return decimal_fits(&column, DIALECT_MYSQL, text);
}

static enum typed_verdict judge_integer(struct bytes text, struct bytes type)
{
	struct significand s;

	if (!parse_number(text, &s) || s.has_point || s.has_exponent)
		return TYPED_NOT_INTEGER;
	return is_in_range(&s, 0, type) ? TYPED_HOLDS : TYPED_OUT_OF_RANGE;
}

/* SQLite stores a decimal as a double, or as an integer. */
static enum typed_verdict judge_decimal(struct bytes text, struct bytes type,
					enum dialect dialect)
{
	struct significand s;

	if (!parse_number(text, &s) || s.has_exponent)
		return TYPED_NOT_NUMBER;
	if (!is_in_range(&s, 0, type))
		return TYPED_OUT_OF_RANGE;
	if (s.n > s.point && !is_in_range(&s, s.n - s.point, type))
		return TYPED_TOO_PRECISE;
	return dialect == DIALECT_SQLITE && s.n > 15 ? TYPED_UNCHECKED
						     : TYPED_HOLDS;
}

/* By IEEE 754, a float keeps any 6 digits and a double any 15; neither prints over 9 or 17. */
static enum typed_verdict judge_float(struct bytes text, bool single)
{
	const int point_max = single ? 38 : 308;
	struct significand s;

	if (!parse_number(text, &s))
		return TYPED_NOT_NUMBER;
	if (s.n > (single ? 9 : 17))
		return TYPED_TOO_PRECISE;
	if (s.point > point_max + 1 || s.point < 2 - point_max)
		return TYPED_OUT_OF_RANGE;
	return s.n > (single ? 6 : 15) || s.point > point_max ? TYPED_UNCHECKED
							      : TYPED_HOLDS;
}

/* ---- dates and times ---- */

/* Returns the year, or -1. */
static int take_date(struct bytes *text)
{
	static const int days[] = { 31, 28, 31, 30, 31, 30,
				    31, 31, 30, 31, 30, 31 };
	const int year = take_integer(text, 4, 4);
	const int month = take_char(text, '-') ? take_integer(text, 2, 2) : -1;
	const int day = take_char(text, '-') ? take_integer(text, 2, 2) : -1;
	const bool leap = year % 4 == 0 && (year % 100 != 0 || year % 400 == 0);

	if (year < 1 || month < 1 || month > 12 || day < 1 ||
	    day > days[month - 1] + (month == 2 && leap))
		return -1;
	return year;
}

/* Returns the number of significant digits of the fraction, or -1. */
static int take_time(struct bytes *text, int hours_max)
{
	const int hour = take_integer(text, 2, hours_max > 99 ? 3 : 2);
	const int minute = take_char(text, ':') ? take_integer(text, 2, 2) : -1;
	const int second = take_char(text, ':') ? take_integer(text, 2, 2) : -1;
	struct bytes fraction;

	if (hour < 0 || hour > hours_max || minute < 0 || minute > 59 ||
	    second < 0 || second > 59)
		return -1;
	if (!take_char(text, '.'))
		return 0;
	fraction = take_digits(text);
	return fraction.len > 0 && fraction.len < 100
		       ? (int)trim_end(fraction, '0').len
		       : -1;
}

/* ---- types ---- */

struct sql_type {
	struct bytes text; /* in lower case */
	struct bytes name; /* its first word */
	int size;          /* the first number in parentheses, or -1 */
};

static bool type_is(const struct sql_type *t, const char *name)
{
	return bytes_equal(t->name, bytes_of(name));
}

static bool type_has(const struct sql_type *t, const char *part)
{
	return memmem(t->text.data, t->text.len, part, strlen(part)) != NULL;
}

static struct sql_type parse_type(struct bytes type, uint8_t lower[TYPE_MAX])
{
	struct sql_type t = { { lower, 0 }, { lower, 0 }, -1 };
	const uint8_t *open;

	/* SQLite keeps the blanks of a declaration, as in DECIMAL(10, 2). */
	for (size_t i = 0; i < type.len && t.text.len < TYPE_MAX; i++)
		if (type.data[i] != ' ' || i == 0 || type.data[i - 1] != ',')
			lower[t.text.len++] = ascii_lower(type.data[i]);
	while (t.name.len < t.text.len && lower[t.name.len] != '(' &&
	       lower[t.name.len] != ' ')
		t.name.len++;
	open = memchr(lower, '(', t.text.len);
	if (open) {
		struct bytes rest =
			bytes_from(t.text, (size_t)(open - lower) + 1);

		t.size = take_integer(&rest, 1, 9);
	}
	return t;
}

/* PostgreSQL's types end in "time zone", and have six digits unless they say otherwise. */
static enum typed_verdict judge_time(struct bytes text,
				     const struct sql_type *t)
{
	const bool is_pg = type_has(t, "time zone"),
		   has_date = !type_is(t, "time");
	const int places_max = t->size >= 0 ? t->size : is_pg ? 6 : 0;
	int year = 0, places = -1;

	if (has_date)
		year = take_date(&text);
	else if (!is_pg)
		(void)take_char(&text, '-');
	if (!has_date || (year > 0 && take_char(&text, ' ')))
		places = take_time(&text, has_date || is_pg ? 23 : 838);
	if (places < 0 ||
	    !bytes_equal(text,
			 type_has(t, "with time") ? BYTES("+00") : BYTES("")))
		return has_date ? TYPED_NOT_TIMESTAMP : TYPED_NOT_TIME;
	if (places > places_max)
		return TYPED_TOO_PRECISE;
	if (is_pg || !type_is(t, "timestamp"))
		return TYPED_HOLDS;
	/* MySQL's TIMESTAMP ends in 2038, and that of a recent MariaDB in 2106. */
	if (year < 1970 || year > 2106)
		return TYPED_OUT_OF_RANGE;
	return year > 1970 && year < 2038 ? TYPED_HOLDS : TYPED_UNCHECKED;
}

static enum typed_verdict judge_text(struct bytes text,
				     const struct sql_type *t,
				     enum dialect dialect)
{
	const bool is_mysql = dialect == DIALECT_MYSQL ||
			      (dialect == 0 && !type_is(t, "character"));
	size_t characters = 0;

	for (size_t i = 0; i < text.len; i++)
		characters += (text.data[i] & 0xc0) != 0x80;
	if ((t->size >= 0 && characters > (size_t)t->size) ||
	    (is_mysql && type_is(t, "tinytext") && characters > 255) ||
	    (dialect == DIALECT_MYSQL && type_is(t, "text") &&
	     characters > 65535))
		return TYPED_TOO_LONG;
	if (dialect != DIALECT_SQLITE && trim_end(text, ' ').len < text.len &&
	    (type_is(t, "char") || type_is(t, "character")) &&
	    !type_has(t, "varying"))
		return TYPED_BLANKS;
	/* The type does not name MySQL's character set. */
	return is_mysql && (!utf8_is_ascii(text) || text.len > 65535)
		       ? TYPED_UNCHECKED
		       : TYPED_HOLDS;
}

/* MySQL prints enum('a','it''s'). */
static enum typed_verdict judge_enum(struct bytes text, struct bytes type)
{
	if (!utf8_is_ascii(text) || memchr(type.data, '\\', type.len))
		return TYPED_UNCHECKED;
	type = bytes_from(type, strlen("enum("));
	while (take_char(&type, '\'')) {
		struct bytes rest = text;
		bool equal = true;

		while (type.len > 0) {
			const char c = (char)type.data[0];

			type = bytes_from(type, 1);
			if (c == '\'' && !take_char(&type, '\''))
				break;
			equal = equal && take_char(&rest, c);
		}
		if (equal && rest.len == 0)
			return TYPED_HOLDS;
		(void)take_char(&type, ',');
	}
	return TYPED_NOT_MEMBER;
}

/* SQLite stores nearly anything, so this goes by the rules of affinity and the declared size. */
static enum typed_verdict judge_sqlite(struct bytes text,
				       const struct sql_type *t)
{
	struct bytes rest = text;

	if (type_has(t, "int") || type_has(t, "bool"))
		return judge_integer(text, BYTES("bigint"));
	if (type_has(t, "char") || type_has(t, "clob") || type_has(t, "text"))
		return judge_text(text, t, DIALECT_SQLITE);
	if (type_has(t, "real") || type_has(t, "floa") || type_has(t, "doub"))
		return judge_float(text, false);
	if (type_is(t, "decimal") || type_is(t, "numeric"))
		return judge_decimal(text, t->text, DIALECT_SQLITE);
	if (!type_is(t, "date") && !type_is(t, "datetime") &&
	    !type_is(t, "timestamp"))
		return TYPED_UNCHECKED;
	/* Its date functions take ISO 8601, Julian days and Unix times. */
	if (judge_float(text, false) == TYPED_HOLDS)
		return TYPED_HOLDS;
	if (take_date(&rest) < 0)
		return TYPED_NOT_DATE;
	if (rest.len > 0 &&
	    (!(take_char(&rest, ' ') || take_char(&rest, 'T')) ||
	     take_time(&rest, 23) < 0))
		return TYPED_NOT_TIMESTAMP;
	return TYPED_HOLDS;
}

enum typed_verdict typed_judge(enum dialect dialect, const struct column *c,
			       struct value typed)
{
	uint8_t lower[TYPE_MAX];
	const struct sql_type t = parse_type(c->type, lower);
	struct bytes text = typed.data;

	if (typed.type == VALUE_NULL)
		return c->nullable ? TYPED_HOLDS : TYPED_NOT_NULL;
	if (typed.type == VALUE_BYTES || c->type.len == 0 ||
	    c->type.data[c->type.len - 1] == ']')
		return TYPED_UNCHECKED;
	/* The catalogs of the servers print no type with a capital first letter. */
	if (dialect == DIALECT_SQLITE ||
	    (dialect == 0 && lower[0] != c->type.data[0]))
		return judge_sqlite(text, &t);
	if (type_is(&t, "tinyint") || type_is(&t, "smallint") ||
	    type_is(&t, "mediumint") || type_is(&t, "int") ||
	    type_is(&t, "integer") || type_is(&t, "bigint"))
		return judge_integer(text, t.text);
	if (type_is(&t, "decimal") || type_is(&t, "numeric"))
		return judge_decimal(text, t.text, dialect);
	if (type_is(&t, "real") || type_is(&t, "float") ||
	    type_is(&t, "double")) {
		const enum typed_verdict verdict =
			judge_float(text, !type_is(&t, "double"));

		/* MySQL's float(7,2) rounds. */
		return verdict == TYPED_HOLDS &&
				       (t.size >= 0 || type_has(&t, "unsigned"))
			       ? TYPED_UNCHECKED
			       : verdict;
	}
	if (type_is(&t, "char") || type_is(&t, "character") ||
	    type_is(&t, "varchar") || type_is(&t, "tinytext") ||
	    type_is(&t, "text") || type_is(&t, "mediumtext") ||
	    type_is(&t, "longtext"))
		return judge_text(text, &t, dialect);
	if (type_is(&t, "date"))
		return take_date(&text) > 0 && text.len == 0 ? TYPED_HOLDS
							     : TYPED_NOT_DATE;
	if (type_is(&t, "datetime") || type_is(&t, "timestamp") ||
	    (type_is(&t, "time") && !type_has(&t, "with time")))
		return judge_time(text, &t);
	if (type_is(&t, "boolean"))
		return bytes_equal(text, BYTES("t")) ||
				       bytes_equal(text, BYTES("f"))
			       ? TYPED_HOLDS
			       : TYPED_NOT_BOOLEAN;
	if (bytes_starts(c->type, "enum("))
		return judge_enum(text, c->type);
	if (type_is(&t, "json") || type_is(&t, "jsonb"))
		return json_valid(text) ? TYPED_HOLDS : TYPED_NOT_JSON;
	return TYPED_UNCHECKED;
}

/* ---- after the write ---- */

/* Splits "12:00:00.500+00" into "12:00:00.5" and "+00". */
static struct bytes trim_fraction(struct bytes text, struct bytes *rest)
{
	const uint8_t *point =
		text.len > 0 ? memchr(text.data, '.', text.len) : NULL;
	struct bytes fraction;

	if (!point) {
		*rest = text.len > 3 && text.data[text.len - 3] == '+'
				? bytes_from(text, text.len - 3)
				: BYTES("");
		return (struct bytes){ text.data, text.len - rest->len };
	}
	*rest = bytes_from(text, (size_t)(point - text.data) + 1);
	fraction = trim_end(take_digits(rest), '0');
	text.len = (size_t)(point - text.data) +
		   (fraction.len > 0 ? fraction.len + 1 : 0);
	return text;
}

/*
 * Reads PostgreSQL's money in the form -$1,234.50. The forms of other locales are not read,
 * because a point may separate thousands there.
 */
static bool parse_dollars(struct bytes text, struct significand *out)
{
	uint8_t plain[32];
	size_t n = 0;

	if (take_char(&text, '-'))
		plain[n++] = '-';
	if (!take_char(&text, '$') || text.len < 4 ||
	    text.len >= sizeof plain || text.data[text.len - 3] != '.')
		return false;
	for (size_t i = 0; i < text.len; i++)
		if (text.data[i] != ',')
			plain[n++] = text.data[i];
	return parse_number((struct bytes){ plain, n }, out);
}

static bool is_same_number(const struct significand *a,
			   const struct significand *b)
{
	return a->negative == b->negative && a->point == b->point &&
	       a->n == b->n && memcmp(a->digits, b->digits, (size_t)a->n) == 0;
}

bool typed_is_stored(const struct column *c, struct value typed,
		     struct value stored)
{
	struct significand a, b;
	struct bytes rests[2];

	if (typed.type == VALUE_NULL || stored.type == VALUE_NULL)
		return typed.type == stored.type;
	if (bytes_equal(typed.data, stored.data))
		return true;
	if (bytes_equal(c->type, BYTES("money")))
		return parse_number(typed.data, &a) &&
		       (parse_number(stored.data, &b) ||
			parse_dollars(stored.data, &b)) &&
		       is_same_number(&a, &b);
	switch (stored.type) {
	case VALUE_INT:
	case VALUE_NUMBER:
	case VALUE_FLOAT:
		return parse_number(typed.data, &a) &&
		       parse_number(stored.data, &b) && is_same_number(&a, &b);
	case VALUE_TIME:
	case VALUE_TIMESTAMP:
	case VALUE_TIMESTAMPTZ:
		return bytes_equal(trim_fraction(typed.data, &rests[0]),
				   trim_fraction(stored.data, &rests[1])) &&
		       bytes_equal(rests[0], rests[1]);
	case VALUE_JSON:
		return true;
	default:
		return bytes_starts(c->type, "character(") &&
		       bytes_equal(typed.data, trim_end(stored.data, ' '));
	}
}

/* ---- words ---- */

static const struct {
	const char *name, *remedy;
} refusals[] = {
	[TYPED_NOT_INTEGER] = { "not_integer",
				"write a whole number, without separators or blanks" },
	[TYPED_NOT_NUMBER] = { "not_number",
			       "write a number such as -1234.5, without separators or blanks" },
	[TYPED_OUT_OF_RANGE] = { "out_of_range",
				 "it is out of the type's range" },
	[TYPED_TOO_PRECISE] = { "too_precise", "it would be rounded" },
	[TYPED_TOO_LONG] = { "too_long", "it is too long" },
	[TYPED_NOT_NULL] = { "not_null", "the column is NOT NULL" },
	[TYPED_NOT_DATE] = { "not_date",
			     "write a date that exists, as YYYY-MM-DD" },
	[TYPED_NOT_TIME] = { "not_time", "write a time as HH:MM:SS" },
	[TYPED_NOT_TIMESTAMP] = { "not_timestamp",
				  "write a time that exists, as YYYY-MM-DD HH:MM:SS; a type \"with time zone\" takes UTC, followed by +00" },
	[TYPED_NOT_BOOLEAN] = { "not_boolean", "write t or f" },
	[TYPED_NOT_MEMBER] = { "not_member",
			       "write one of the type's members exactly" },
	[TYPED_NOT_JSON] = { "not_json", "it is not JSON" },
	[TYPED_BLANKS] = { "blanks", "the type does not keep trailing blanks" },
	[TYPED_NOT_TEXT] = { "not_text",
			     "write the value as a string, null or {\"base64\":\"…\"}" },
	[TYPED_NO_COLUMN] = { "no_column", "there is no such column" },
	[TYPED_NOT_WRITABLE] = { "not_writable",
				 "a key or a generated column cannot be changed" },
	[TYPED_OLD_AGENT] = { "old_agent",
			      "the agent that reported the row does not check what it stores; upgrade it and retry the branch, or correct the row by hand and keep it" },
};

const char *typed_verdict_name(enum typed_verdict verdict)
{
	REQUIRE(verdict > TYPED_UNCHECKED);
	return refusals[verdict].name;
}

void typed_put_excerpt(struct buf *out, struct value v)
{
	struct bytes text = mysql_text_plain(v).data;
	const size_t len = text.len;

	if (v.type == VALUE_NULL) {
		buf_put_text(out, "NULL");
		return;
	}
	if (!utf8_valid(text) || v.type == VALUE_BYTES) {
		buf_printf(out, "%zu bytes", len);
		return;
	}
	if (len > EXCERPT_MAX)
		for (text.len = EXCERPT_MAX;
		     (text.data[text.len] & 0xc0) == 0x80;)
			text.len--;
	json_put_escaped(out, text);
	buf_put_text(out, text.len < len ? "…" : "");
}

static void put_quoted(struct buf *out, struct value v)
{
	const char *quote =
		v.type == VALUE_NULL || v.type == VALUE_BYTES ? "" : "\"";

	buf_put_text(out, quote);
	typed_put_excerpt(out, v);
	buf_put_text(out, quote);
}

static void put_column_and_value(struct buf *out, struct bytes table,
				 const struct column *c, const char *verb,
				 struct value typed)
{
	buf_put_text(out, "column ");
	buf_put(out, c->name);
	buf_put_text(out, " of ");
	buf_put(out, table);
	if (c->type.len > 0) {
		buf_put_text(out, " is ");
		buf_put(out, c->type);
		buf_put_text(out, ", and");
	}
	buf_printf(out, " %s hold ", verb);
	put_quoted(out, typed);
	buf_put_text(out, " as typed: ");
}

void typed_put_refusal(struct buf *out, struct bytes table,
		       const struct column *c, struct value typed,
		       enum typed_verdict verdict)
{
	REQUIRE(verdict > TYPED_UNCHECKED);
	put_column_and_value(
		out, table, c,
		verdict == TYPED_OLD_AGENT ? "might not" : "would not", typed);
	buf_put_text(out, refusals[verdict].remedy);
}

void typed_put_mismatch(struct buf *out, struct bytes table,
			const struct column *c, struct value typed,
			struct value stored)
{
	put_column_and_value(out, table, c, "would not", typed);
	buf_put_text(out, "the database would store ");
	put_quoted(out, stored);
}

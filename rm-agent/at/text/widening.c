#include "rm-agent/at/text/widening.h"

#include "rm-agent/at/text/server.h"
#include "rm-agent/db/number.h"
#include "undo/decimal.h"
#include "undo/mysql_text.h"

#include <limits.h>
#include <stdlib.h>

#define UNLIMITED LLONG_MAX

enum type_family {
	FAMILY_UNKNOWN,
	FAMILY_INTEGER,
	FAMILY_DECIMAL,
	FAMILY_FLOAT,
	FAMILY_CHAR,
	FAMILY_VARYING, /* text, bytes or bits; the column's class says which */
	FAMILY_BINARY,
	FAMILY_BIT,
	FAMILY_TIME,
	FAMILY_ENUM,
	FAMILY_SET,
};

/* A type as the catalog prints it: name(size,scale) suffix. */
struct parsed_type {
	enum type_family family;
	struct bytes name;
	const char *arguments; /* after the parenthesis, or NULL */
	long long size, scale;
	bool array;
};

/* The first match counts. `size` applies to a type without arguments. */
static const struct {
	const char *name;
	enum type_family family;
	long long size;
} type_names[] = {
	{ "tinyint", FAMILY_INTEGER, 1 },
	{ "smallint", FAMILY_INTEGER, 2 },
	{ "mediumint", FAMILY_INTEGER, 3 },
	{ "int", FAMILY_INTEGER, 4 },
	{ "integer", FAMILY_INTEGER, 4 },
	{ "bigint", FAMILY_INTEGER, 8 },
	{ "numeric", FAMILY_DECIMAL, UNLIMITED },
	{ "decimal", FAMILY_DECIMAL, UNLIMITED },
	{ "real", FAMILY_FLOAT, 4 },
	{ "float", FAMILY_FLOAT, 4 },
	{ "double", FAMILY_FLOAT, 8 },
	{ "character varying", FAMILY_VARYING, UNLIMITED },
	{ "bit varying", FAMILY_VARYING, UNLIMITED },
	{ "character", FAMILY_CHAR, 1 },
	{ "char", FAMILY_CHAR, 1 },
	{ "varchar", FAMILY_VARYING, 0 },
	{ "varbinary", FAMILY_VARYING, 0 },
	{ "tinytext", FAMILY_VARYING, 0xff },
	{ "tinyblob", FAMILY_VARYING, 0xff },
	{ "text", FAMILY_VARYING, 0xffff },
	{ "blob", FAMILY_VARYING, 0xffff },
	{ "mediumtext", FAMILY_VARYING, 0xffffff },
	{ "mediumblob", FAMILY_VARYING, 0xffffff },
	{ "longtext", FAMILY_VARYING, UNLIMITED },
	{ "longblob", FAMILY_VARYING, UNLIMITED },
	{ "binary", FAMILY_BINARY, 1 },
	{ "bit", FAMILY_BIT, 1 },
	{ "time", FAMILY_TIME, 0 },
	{ "datetime", FAMILY_TIME, 0 },
	{ "timestamp", FAMILY_TIME, 0 },
	{ "enum", FAMILY_ENUM, 0 },
	{ "set", FAMILY_SET, 0 },
};

static struct parsed_type parse_type(enum dialect dialect, const char *text)
{
	const bool pg = dialect == DIALECT_POSTGRES;
	struct parsed_type t = {
		.name = { (const uint8_t *)text, strcspn(text, "([") },
		.array = pg && strchr(text, '['),
	};
	char *end;

	for (size_t i = 0; !t.family && i < ARRAY_LEN(type_names); i++) {
		size_t len = strlen(type_names[i].name);

		if (strncmp(text, type_names[i].name, len) == 0 &&
		    (text[len] == '\0' || strchr(" ([", text[len]))) {
			t.family = type_names[i].family;
			t.size = type_names[i].size;
		}
	}
	if (pg && t.family == FAMILY_VARYING)
		t.size = UNLIMITED;
	if (pg && t.family == FAMILY_TIME)
		t.size = 6;
	/* An integer's argument is a display width. */
	if (text[t.name.len] == '(' && t.family != FAMILY_INTEGER) {
		t.arguments = text + t.name.len + 1;
		t.size = strtoll(t.arguments, &end, 10);
		t.scale = *end == ',' ? strtoll(end + 1, NULL, 10) : 0;
	}
	return t;
}

/* The length of the quoted label at the start of "'a','it''s')". */
static size_t label_length(const char *list)
{
	bool quoted = false;
	size_t n = 0;

	for (; list[n] && (quoted || list[n] == '\''); n++)
		quoted ^= list[n] == '\'';
	return n;
}

/* The order matters, because a SET is printed in it. A value that the image holds by
 * number also needs each label to stay in its position. */
static bool keeps_labels(const char *from, const char *to, struct bytes value)
{
	const struct bytes number =
		mysql_text_literal((struct value){ VALUE_TEXT, value });
	const bool by_number =
		number.len > 0 && !bytes_equal(number, BYTES("0"));

	while (*from == '\'' && *to == '\'') {
		size_t n = label_length(to);

		if (n == label_length(from) && memcmp(from, to, n) == 0)
			from += n + (from[n] == ',');
		else if (by_number)
			return false;
		to += n + (to[n] == ',');
	}
	return *from == ')';
}

static void put_padding(struct buf *out, char c, long long n)
{
	for (; n > 0; n--)
		buf_put_char(out, c);
}

static void pad_fraction(struct buf *out, long long digits)
{
	const char *point = strchr(buf_text(out), '.');

	if (point)
		digits -= (long long)strlen(point + 1);
	else if (digits > 0)
		buf_put_char(out, '.');
	put_padding(out, '0', digits);
}

static bool is_exact_number(const struct parsed_type *t)
{
	return !t->array &&
	       (t->family == FAMILY_INTEGER || t->family == FAMILY_DECIMAL);
}

/* For types of one class other than exact numbers. `text` holds the old value. */
static bool widen_text(enum dialect dialect, const struct parsed_type *from,
		       const struct parsed_type *to, struct bytes value,
		       struct buf *text)
{
	const bool pg = dialect == DIALECT_POSTGRES;
	const bool same = from->family == to->family;
	const long long growth = to->size - from->size;

	if (growth < 0 || from->array != to->array)
		return false;
	if (to->array)
		return same && (to->family == FAMILY_INTEGER ||
				to->family == FAMILY_VARYING);
	switch (to->family) {
	case FAMILY_VARYING:
		while (pg && from->family == FAMILY_CHAR && text->len > 0 &&
		       text->data[text->len - 1] == ' ')
			text->len--;
		return same || from->family == FAMILY_CHAR ||
		       from->family == FAMILY_BINARY;
	case FAMILY_CHAR:
		put_padding(text, ' ', pg ? growth : 0);
		return same;
	case FAMILY_BINARY:
		put_padding(text, '\0', growth);
		return same;
	case FAMILY_BIT:
		buf_clear(text);
		put_padding(text, '0', growth);
		buf_put(text, value);
		return same && !pg;
	case FAMILY_FLOAT: {
		float single = (float)double_of(buf_text(text));

		buf_clear(text);
		put_double(text, (double)single);
		return same && growth > 0 && !from->arguments && !to->arguments;
	}
	case FAMILY_TIME:
		pad_fraction(text, pg ? 0 : to->size);
		return same;
	case FAMILY_ENUM:
	case FAMILY_SET:
		return same && from->arguments && to->arguments &&
		       keeps_labels(from->arguments, to->arguments, value);
	default:
		return false;
	}
}

int widening_convert(enum dialect dialect, const struct column *from,
		     const struct column *to, struct value value,
		     struct arena *arena, struct value *out)
{
	const char *old_type = arena_text(arena, from->type);
	const char *new_type = arena_text(arena, to->type);
	struct parsed_type a, b;
	struct buf text;
	bool lossless;

	if (!old_type || !new_type)
		return E_NOMEM;
	a = parse_type(dialect, old_type);
	b = parse_type(dialect, new_type);
	buf_init(&text, &arena->as_mem);
	buf_put(&text, value.data);
	if (value.type == VALUE_NULL) {
		lossless = to->nullable;
	} else if (server_facts[dialect].untyped_columns) {
		/* Only the affinity counts; VALUE_OTHER stands for two. */
		lossless = from->class == to->class &&
			   (to->class != VALUE_OTHER ||
			    bytes_equal(a.name, b.name));
	} else if (is_exact_number(&a) && is_exact_number(&b)) {
		if (!bytes_equal(value.data, BYTES("NaN")))
			pad_fraction(&text, b.scale);
		/* A decimal that becomes an integer usually changes its unit. */
		lossless = (a.family == FAMILY_INTEGER ||
			    b.family == FAMILY_DECIMAL) &&
			   decimal_fits(to, dialect, buf_text(&text));
		value.type = to->class;
	} else {
		lossless = from->class == to->class &&
			   widen_text(dialect, &a, &b, value.data, &text);
	}
	if (buf_error(&text) != OK)
		return E_NOMEM;
	if (!lossless)
		return E_UNSUPPORTED;
	*out = (struct value){ value.type, buf_bytes(&text) };
	return OK;
}

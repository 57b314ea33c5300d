#include "base/decimal.h"
#include "rm-agent/db/my/my.h"

#include <stdlib.h>

/* Turns columns and cells of the binary protocol into exact typed values. */

#define BINARY_CHARSET 63

static const char *type_name(const MYSQL_FIELD *f)
{
	switch (f->type) {
	case MYSQL_TYPE_TINY:
		return "tinyint";
	case MYSQL_TYPE_SHORT:
		return "smallint";
	case MYSQL_TYPE_INT24:
		return "mediumint";
	case MYSQL_TYPE_LONG:
		return "int";
	case MYSQL_TYPE_LONGLONG:
		return "bigint";
	case MYSQL_TYPE_YEAR:
		return "year";
	case MYSQL_TYPE_FLOAT:
		return "float";
	case MYSQL_TYPE_DOUBLE:
		return "double";
	case MYSQL_TYPE_DECIMAL:
	case MYSQL_TYPE_NEWDECIMAL:
		return "decimal";
	case MYSQL_TYPE_BIT:
		return "bit";
	case MYSQL_TYPE_DATE:
	case MYSQL_TYPE_NEWDATE:
		return "date";
	case MYSQL_TYPE_TIME:
		return "time";
	case MYSQL_TYPE_DATETIME:
		return "datetime";
	case MYSQL_TYPE_TIMESTAMP:
		return "timestamp";
	case MYSQL_TYPE_JSON:
		return "json";
	case MYSQL_TYPE_GEOMETRY:
		return "geometry";
	case MYSQL_TYPE_NULL:
		return "null";
	default:
		break;
	}
	if (f->flags & ENUM_FLAG)
		return "enum";
	if (f->flags & SET_FLAG)
		return "set";
	if (f->type == MYSQL_TYPE_STRING)
		return f->charsetnr == BINARY_CHARSET ? "binary" : "char";
	if (f->type == MYSQL_TYPE_VAR_STRING || f->type == MYSQL_TYPE_VARCHAR)
		return f->charsetnr == BINARY_CHARSET ? "varbinary" : "varchar";
	return f->charsetnr == BINARY_CHARSET ? "blob" : "text";
}

enum value_type my_value_type(const MYSQL_FIELD *f)
{
	switch (f->type) {
	case MYSQL_TYPE_TINY:
	case MYSQL_TYPE_SHORT:
	case MYSQL_TYPE_INT24:
	case MYSQL_TYPE_LONG:
	case MYSQL_TYPE_LONGLONG:
	case MYSQL_TYPE_YEAR:
		return VALUE_INT;
	case MYSQL_TYPE_FLOAT:
	case MYSQL_TYPE_DOUBLE:
		return VALUE_FLOAT;
	case MYSQL_TYPE_DECIMAL:
	case MYSQL_TYPE_NEWDECIMAL:
		return VALUE_NUMBER;
	case MYSQL_TYPE_BIT:
		return VALUE_BIT;
	case MYSQL_TYPE_DATE:
	case MYSQL_TYPE_NEWDATE:
		return VALUE_DATE;
	case MYSQL_TYPE_TIME:
		return VALUE_TIME;
	case MYSQL_TYPE_DATETIME:
	case MYSQL_TYPE_TIMESTAMP: /* of the session's zone */
		return VALUE_TIMESTAMP;
	case MYSQL_TYPE_JSON:
		return VALUE_JSON;
	case MYSQL_TYPE_GEOMETRY:
		return VALUE_BYTES;
	default:
		return f->charsetnr == BINARY_CHARSET ? VALUE_BYTES
						      : VALUE_TEXT;
	}
}

static void put_fraction(struct buf *out, unsigned long us, unsigned decimals)
{
	unsigned long unit = 100000;

	if (decimals == 0 || decimals > 6)
		return;
	buf_put_char(out, '.');
	for (; decimals > 0; decimals--, unit /= 10)
		buf_put_char(out, (char)('0' + us / unit % 10));
}

static void put_fixed(struct buf *out, const MYSQL_FIELD *f,
		      const union my_fixed *v)
{
	const MYSQL_TIME *t = &v->t;

	switch (my_value_type(f)) {
	case VALUE_INT:
		if (f->flags & UNSIGNED_FLAG)
			buf_printf(out, "%llu", (unsigned long long)v->i);
		else
			buf_printf(out, "%lld", v->i);
		return;
	case VALUE_FLOAT:
		if (f->type == MYSQL_TYPE_FLOAT)
			put_float(out, v->f);
		else
			put_double(out, v->d);
		return;
	case VALUE_TIME:
		buf_printf(out, "%s%02u:%02u:%02u", t->neg ? "-" : "",
			   t->day * 24 + t->hour, t->minute, t->second);
		break;
	default:
		buf_printf(out, "%04u-%02u-%02u", t->year, t->month, t->day);
		if (my_value_type(f) == VALUE_DATE)
			return;
		buf_printf(out, " %02u:%02u:%02u", t->hour, t->minute,
			   t->second);
	}
	put_fraction(out, t->second_part, f->decimals);
}

static void put_bits(struct buf *out, struct bytes raw, unsigned long bits)
{
	for (unsigned long i = bits; i > 0; i--) {
		size_t from_end = (i - 1) / 8;
		uint8_t byte = from_end < raw.len
				       ? raw.data[raw.len - 1 - from_end]
				       : 0;

		buf_put_char(out, byte >> ((i - 1) % 8) & 1 ? '1' : '0');
	}
}

int my_fixed_value(struct my_db *m, const MYSQL_FIELD *f,
		   const union my_fixed *fixed, struct arena *arena,
		   struct value *out)
{
	struct buf text;

	buf_init(&text, &arena->as_mem);
	put_fixed(&text, f, fixed);
	if (buf_error(&text) != OK)
		return driver_nomem(&m->db);
	*out = (struct value){ my_value_type(f), buf_bytes(&text) };
	return OK;
}

int my_string_value(struct my_db *m, const MYSQL_FIELD *f, struct bytes data,
		    struct arena *arena, struct value *out)
{
	struct buf bits;
	int rc = OK;

	*out = (struct value){ my_value_type(f), data };
	if (out->type == VALUE_BIT) {
		buf_init(&bits, &arena->as_mem);
		put_bits(&bits, out->data, f->length);
		rc = buf_error(&bits);
		out->data = buf_bytes(&bits);
	} else if (out->type != VALUE_BYTES) {
		rc = charset_to_utf8(&m->results, arena, out->data, &out->data);
	}
	if (rc == E_INVALID)
		return driver_fail(&m->db, E_UNSUPPORTED, DB_DATA, "", 0,
				   "a text cannot be turned into UTF-8");
	return rc == OK ? OK : driver_nomem(&m->db);
}

int my_describe_columns(struct my_db *m, const MYSQL_FIELD *f,
			struct arena *arena, struct db_result *out)
{
	for (size_t c = 0; c < out->n_columns; c++) {
		struct bytes name = { (uint8_t *)f[c].name, f[c].name_length };

		if (charset_to_utf8(&m->results, arena, name, &name) == E_NOMEM)
			return driver_nomem(&m->db);
		out->columns[c] = (struct db_column){
			.name = arena_bytes(arena, name),
			.db_type = bytes_of(type_name(&f[c])),
			.type = my_value_type(&f[c]),
		};
		if (!out->columns[c].name.data)
			return driver_nomem(&m->db);
	}
	return OK;
}

uint64_t my_matched_rows(const char *info, uint64_t affected)
{
	static const char words[] = "Rows matched: ";

	if (!info || strncmp(info, words, sizeof(words) - 1) != 0)
		return affected;
	return decimal_prefix(bytes_of(info + sizeof(words) - 1));
}

uint64_t my_changed_rows(const char *info, uint64_t affected)
{
	static const char digits[] = "0123456789";

	if (!info)
		return affected;
	info += strcspn(info, digits);
	info += strspn(info, digits);
	info += strcspn(info, digits);
	return *info ? strtoull(info, NULL, 10) : affected;
}

#include "rm-agent/at/shape/mysql_shape.h"

#include "rm-agent/at/wrap.h"

/*
 * Parameters in the application's own buffers, as the client library reads them.
 */

static int put_time(struct treaty_at *at, const MYSQL_BIND *b,
		    struct value *out)
{
	const MYSQL_TIME *t = b->buffer;
	struct buf text;

	/* Some versions apply the offset and others ignore it, so an image might be of
	 * other rows than the statement changes. */
	if (myclient_has_offset(t))
		return at_fail(
			at, E_UNSUPPORTED,
			"refused: a MYSQL_TIME parameter has a time zone offset; bind it as a string");
	buf_init(&text, &at->call_arena.as_mem);
	if (b->buffer_type == MYSQL_TYPE_TIME)
		buf_printf(&text, "%s%02u:%02u:%02u", t->neg ? "-" : "",
			   t->day * 24 + t->hour, t->minute, t->second);
	else
		buf_printf(&text, "%04u-%02u-%02u", t->year, t->month, t->day);
	if (b->buffer_type == MYSQL_TYPE_DATETIME ||
	    b->buffer_type == MYSQL_TYPE_TIMESTAMP)
		buf_printf(&text, " %02u:%02u:%02u", t->hour, t->minute,
			   t->second);
	if (b->buffer_type != MYSQL_TYPE_DATE && t->second_part)
		buf_printf(&text, ".%06lu", t->second_part);
	if (buf_error(&text) != OK)
		return at_no_memory(at);
	*out = (struct value){ VALUE_TEXT, buf_bytes(&text) };
	return OK;
}

static int put_integer(struct treaty_at *at, const MYSQL_BIND *b,
		       struct value *out)
{
	bool u = b->is_unsigned;
	int64_t i;

	switch (b->buffer_type) {
	case MYSQL_TYPE_TINY:
		i = u ? *(uint8_t *)b->buffer : *(int8_t *)b->buffer;
		break;
	case MYSQL_TYPE_SHORT:
	case MYSQL_TYPE_YEAR:
		i = u ? *(uint16_t *)b->buffer : *(int16_t *)b->buffer;
		break;
	case MYSQL_TYPE_LONG:
	case MYSQL_TYPE_INT24:
		i = u ? (int64_t)*(uint32_t *)b->buffer : *(int32_t *)b->buffer;
		break;
	default:
		i = *(int64_t *)b->buffer;
		break;
	}
	return shape_int(at, i, u, out);
}

static struct bytes data_of(const MYSQL_BIND *b)
{
	return (struct bytes){ b->buffer,
			       b->length ? *b->length : b->buffer_length };
}

static bool is_binary(enum enum_field_types type)
{
	return type == MYSQL_TYPE_TINY_BLOB || type == MYSQL_TYPE_BLOB ||
	       type == MYSQL_TYPE_MEDIUM_BLOB || type == MYSQL_TYPE_LONG_BLOB ||
	       type == MYSQL_TYPE_BIT;
}

int mysql_param_value(struct treaty_at *at, const MYSQL_BIND *b,
		      const struct mysql_long *sent, struct value *out)
{
	*out = (struct value){ 0 };
	if (sent && sent->sent) {
		struct bytes data = buf_bytes(&sent->data);

		if (!is_binary(b->buffer_type))
			return shape_text(at, VALUE_TEXT, data, out);
		*out = (struct value){ VALUE_BYTES, data };
		return OK;
	}
	if (b->buffer_type == MYSQL_TYPE_NULL || !b->buffer ||
	    (b->is_null && *b->is_null))
		return OK;
	switch (b->buffer_type) {
	case MYSQL_TYPE_TINY:
	case MYSQL_TYPE_SHORT:
	case MYSQL_TYPE_YEAR:
	case MYSQL_TYPE_INT24:
	case MYSQL_TYPE_LONG:
	case MYSQL_TYPE_LONGLONG:
		return put_integer(at, b, out);
	case MYSQL_TYPE_FLOAT:
		return shape_double(at, (double)*(float *)b->buffer, out);
	case MYSQL_TYPE_DOUBLE:
		return shape_double(at, *(double *)b->buffer, out);
	case MYSQL_TYPE_DATE:
	case MYSQL_TYPE_TIME:
	case MYSQL_TYPE_DATETIME:
	case MYSQL_TYPE_TIMESTAMP:
		return put_time(at, b, out);
	default:
		if (!is_binary(b->buffer_type))
			return shape_text(at, VALUE_TEXT, data_of(b), out);
		*out = (struct value){ VALUE_BYTES, data_of(b) };
		return OK;
	}
}

/* The driver binds times and exact numbers as texts. */
struct bytes mysql_param_type(const MYSQL_BIND *b)
{
	switch (b->buffer_type) {
	case MYSQL_TYPE_DECIMAL:
	case MYSQL_TYPE_NEWDECIMAL:
		return BYTES("DECIMAL(65,30)");
	case MYSQL_TYPE_DATE:
		return BYTES("DATE");
	case MYSQL_TYPE_TIME:
		return BYTES("TIME(6)");
	case MYSQL_TYPE_DATETIME:
	case MYSQL_TYPE_TIMESTAMP:
		return BYTES("DATETIME(6)");
	default:
		return (struct bytes){ 0 };
	}
}

/* ---- arrays ---- */

/* Bytes from one value to the next; 0: the array is one of pointers. */
static size_t width_of(enum enum_field_types type)
{
	switch (type) {
	case MYSQL_TYPE_TINY:
		return 1;
	case MYSQL_TYPE_SHORT:
	case MYSQL_TYPE_YEAR:
		return 2;
	case MYSQL_TYPE_INT24:
	case MYSQL_TYPE_LONG:
	case MYSQL_TYPE_FLOAT:
		return 4;
	case MYSQL_TYPE_LONGLONG:
	case MYSQL_TYPE_DOUBLE:
		return 8;
	default:
		return 0;
	}
}

/* Column by column, or, with STMT_ATTR_ROW_SIZE, in an array of structs. */
static void *place_of(size_t row_size, const MYSQL_BIND *b, size_t row)
{
	size_t width = row_size ? row_size : width_of(b->buffer_type);

	if (!b->buffer)
		return NULL;
	return width ? (char *)b->buffer + row * width
		     : ((void **)b->buffer)[row];
}

static unsigned long length_of(size_t row_size, const MYSQL_BIND *b, size_t row)
{
	if (!b->length)
		return b->buffer_length;
	return row_size ? *(unsigned long *)(void *)((char *)b->length +
						     row * row_size)
			: b->length[row];
}

int mysql_param_of_row(struct treaty_at *at, const MYSQL_STMT *stmt,
		       const MYSQL_BIND *b, size_t row, MYSQL_BIND *out,
		       unsigned long *len, my_bool *null, bool *skip)
{
	size_t row_size = myclient_array_of(stmt).row_size;
	const char *indicators = myclient_indicators(b);
	size_t step = row_size ? row_size : 1;
	int indicator = indicators ? (signed char)indicators[row * step]
				   : MYCLIENT_VALUE;

	if (indicator == MYCLIENT_DEFAULT || indicator == MYCLIENT_KEEP)
		return at_fail(
			at, E_UNSUPPORTED,
			"refused: an array of parameters asks for a column's default or old value; leave the column out of the statement");
	*skip = *skip || indicator == MYCLIENT_SKIP_ROW;
	*out = *b;
	out->buffer = place_of(row_size, b, row);
	myclient_set_indicators(out, NULL);
	*null = indicator == MYCLIENT_NULL || !out->buffer;
	*len = length_of(row_size, b, row);
	if (!*null && !width_of(b->buffer_type) &&
	    (indicator == MYCLIENT_NUL_TERMINATED || *len == (unsigned long)-1))
		*len = (unsigned long)strlen(out->buffer);
	out->length = len;
	out->is_null = null;
	return OK;
}

#include "base/common_key.h"

#include "base/bytes.h"

#define LEN_MAX    500 /* of all values; more is not looked at */
#define VALUES_MAX 8
#define COLUMN     "key" /* of the constraint; and how people see it */

struct values {
	struct bytes list[VALUES_MAX];
	size_t n;
	uint8_t text[LEN_MAX];
	size_t len;
};

static bool is_number(struct bytes v, bool *point)
{
	size_t digits = 0;

	*point = false;
	for (size_t i = v.len > 0 && v.data[0] == '-'; i < v.len; i++) {
		if (v.data[i] == '.' && !*point)
			*point = true;
		else if (v.data[i] < '0' || v.data[i] > '9')
			return false;
		else
			digits++;
	}
	return digits > 0;
}

/* 007 and 7.0 are 7, and 0 is nothing. */
static struct bytes trim(struct bytes v)
{
	bool point;

	while (v.len > 0 && v.data[v.len - 1] == ' ')
		v.len--;
	if (!is_number(v, &point))
		return v;
	while (point && v.data[v.len - 1] == '0')
		v.len--;
	if (point && v.data[v.len - 1] == '.')
		v.len--;
	while (v.len > 0 && (v.data[0] == '0' || v.data[0] == '-')) {
		v.data++; /* the sign, too: -0 is 0 */
		v.len--;
	}
	return v;
}

static int compare_values(struct bytes a, struct bytes b)
{
	size_t len = a.len < b.len ? a.len : b.len;
	int way = len > 0 ? memcmp(a.data, b.data, len) : 0;

	return way != 0 ? way : (a.len > b.len) - (a.len < b.len);
}

static void insert(struct values *v, struct bytes one)
{
	size_t at = v->n++;

	for (; at > 0 && compare_values(one, v->list[at - 1]) < 0; at--)
		v->list[at] = v->list[at - 1];
	v->list[at] = one;
}

static bool is_plain(uint8_t c, bool ascii)
{
	return c >= ' ' && c != 0x7f && (c < 0x80 || !ascii);
}

/* Between '_', which values may have, too: whoever joined them, the parts are the
 * same. */
static bool split_values(struct values *v, struct bytes text, bool ascii)
{
	size_t from = 0;

	*v = (struct values){ .n = 0 };
	if (text.len > LEN_MAX)
		return false;
	for (size_t i = 0; i <= text.len; i++) {
		if (i < text.len && text.data[i] != '_') {
			if (!is_plain(text.data[i], ascii))
				return false;
			v->text[i] = ascii_lower(text.data[i]);
			continue;
		}
		if (v->n == VALUES_MAX)
			return false;
		insert(v, trim((struct bytes){ v->text + from, i - from }));
		from = i + 1;
	}
	return true;
}

/* Without schema and quotes, in lower case. */
static void begin_common_key(struct buf *out, struct bytes resource,
			     struct bytes table)
{
	const struct bytes column = BYTES(COLUMN);
	struct buf name;

	buf_init(&name, out->mem);
	for (size_t i = 0; i < table.len; i++) {
		uint8_t c = table.data[i];

		if (c == '.')
			buf_clear(&name);
		else if (c != '`' && c != '"')
			buf_put_u8(&name, ascii_lower(c));
	}
	if (buf_error(&name) != OK)
		out->error = buf_error(&name);
	lock_key_begin_constraint(out, resource, buf_bytes(&name), &column, 1);
	buf_fini(&name);
}

bool common_key_row(struct buf *out, struct bytes resource, struct bytes table,
		    struct bytes values, bool ascii)
{
	struct values v;
	struct buf joined;

	if (!split_values(&v, values, ascii))
		return false;
	buf_init(&joined, out->mem);
	for (size_t i = 0; i < v.n; i++) {
		if (i > 0)
			buf_put_char(&joined, '_');
		buf_put(&joined, v.list[i]);
	}
	if (buf_error(&joined) != OK)
		out->error = buf_error(&joined);
	begin_common_key(out, resource, table);
	lock_key_value(out, buf_bytes(&joined));
	buf_fini(&joined);
	return true;
}

void common_key_table(struct buf *out, struct bytes resource,
		      struct bytes table)
{
	begin_common_key(out, resource, table);
	lock_key_value(out, BYTES("*"));
}

bool common_key_is(struct bytes key)
{
	struct reader r = reader_of(key);
	struct bytes names;
	const uint8_t *nul;

	(void)read_bytes(&r);
	names = read_bytes(&r);
	nul = !r.failed && names.len > 0 ? memchr(names.data, 0, names.len)
					 : NULL;
	return nul &&
	       bytes_equal((struct bytes){ nul, (size_t)(names.data +
							 names.len - nul) },
			   (struct bytes){ (const uint8_t *)"\0" COLUMN,
					   sizeof COLUMN });
}

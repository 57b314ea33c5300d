#include "base/lock_key.h"
#include "base/hex.h"

#define NULL_LEN UINT32_MAX

void lock_key_begin(struct buf *out, struct bytes resource, struct bytes table)
{
	buf_put_bytes(out, resource);
	buf_put_bytes(out, table);
}

void lock_key_begin_constraint(struct buf *out, struct bytes resource,
			       struct bytes table, const struct bytes columns[],
			       size_t n)
{
	size_t len = table.len;

	REQUIRE(n > 0);
	for (size_t i = 0; i < n; i++)
		len += 1 + columns[i].len;
	buf_put_bytes(out, resource);
	buf_put_u32(out, (uint32_t)len);
	buf_put(out, table);
	for (size_t i = 0; i < n; i++) {
		buf_put_u8(out, 0);
		buf_put(out, columns[i]);
	}
}

void lock_key_value(struct buf *out, struct bytes value)
{
	buf_put_bytes(out, value);
}

void lock_key_null(struct buf *out)
{
	buf_put_u32(out, NULL_LEN);
}

/* One value off the cursor; *null says that it was NULL. */
static struct bytes next_value(struct reader *r, bool *null)
{
	uint32_t len = read_u32(r);

	*null = !r->failed && len == NULL_LEN;
	return *null ? (struct bytes){ r->p, 0 } : read_raw(r, len);
}

/* Cut the text up to the next NUL off; that goes, too. */
static struct bytes next_name(struct bytes *names)
{
	const uint8_t *nul =
		names->len > 0 ? memchr(names->data, 0, names->len) : NULL;
	size_t len = nul ? (size_t)(nul - names->data) : names->len;
	size_t gone = len + (nul != NULL);
	struct bytes name = { names->data, len };

	*names = (struct bytes){ names->data + gone, names->len - gone };
	return name;
}

/* `names` is the table's with the columns of a constraint behind it. */
static int parse(struct bytes key, struct bytes *resource, struct bytes *names,
		 struct bytes *values)
{
	struct reader r = reader_of(key);
	struct bytes res = read_bytes(&r), tab = read_bytes(&r);
	struct bytes rest = { r.p, reader_left(&r) };
	bool null;

	if (r.failed || rest.len == 0)
		return E_INVALID;
	while (reader_left(&r) > 0 && !r.failed)
		(void)next_value(&r, &null);
	if (r.failed)
		return E_INVALID;
	*resource = res;
	*names = tab;
	*values = rest;
	return OK;
}

int lock_key_parse(struct bytes key, struct bytes *resource,
		   struct bytes *table, struct bytes *values)
{
	struct bytes names;
	int rc = parse(key, resource, &names, values);

	if (rc == OK)
		*table = next_name(&names);
	return rc;
}

void lock_key_put_whole(struct buf *out, struct bytes resource)
{
	lock_key_begin(out, resource, BYTES(""));
	lock_key_null(out);
}

bool lock_key_is_whole(struct bytes key)
{
	struct bytes resource, table, values;

	return lock_key_parse(key, &resource, &table, &values) == OK &&
	       table.len == 0 && bytes_equal(values, BYTES("\xff\xff\xff\xff"));
}

bool lock_key_is_row(struct bytes key)
{
	struct bytes resource, names, values;

	return parse(key, &resource, &names, &values) != OK || names.len == 0 ||
	       !memchr(names.data, 0, names.len);
}

bool lock_key_is_capture(struct bytes key)
{
	struct bytes resource, table, values;

	return lock_key_parse(key, &resource, &table, &values) == OK &&
	       bytes_equal(table, BYTES(LOCK_KEY_CAPTURE_TABLE)) &&
	       !lock_key_is_row(key);
}

static void print_bytes(struct buf *out, struct bytes b)
{
	for (size_t i = 0; i < b.len; i++) {
		uint8_t c = b.data[i];

		if (c < 0x20 || c == 0x7f)
			buf_printf(out, "\\x%02x", c);
		else if (c == '\'' || c == '\\')
			buf_printf(out, "\\%c", c);
		else
			buf_put_u8(out, c);
	}
}

static bool looks_numeric(struct bytes b)
{
	for (size_t i = 0; i < b.len; i++)
		if (!(b.data[i] >= '0' && b.data[i] <= '9') &&
		    !(b.data[i] == '-' && i == 0 && b.len > 1))
			return false;
	return b.len > 0;
}

static void print_value(struct buf *out, struct bytes b, bool null)
{
	if (null) {
		buf_put_text(out, "NULL");
	} else if (looks_numeric(b)) {
		buf_put(out, b);
	} else {
		buf_put_char(out, '\'');
		print_bytes(out, b);
		buf_put_char(out, '\'');
	}
}

void lock_key_print(struct buf *out, struct bytes key)
{
	struct bytes resource, names, values;
	const char *between = "";
	struct reader r;

	if (parse(key, &resource, &names, &values) != OK) {
		hex_put(out, key);
		return;
	}
	if (lock_key_is_capture(key)) {
		buf_put_text(out, "(other rows)");
		return;
	}
	print_bytes(out, next_name(&names));
	buf_put_char(out, '(');
	r = reader_of(values);
	while (reader_left(&r) > 0) {
		bool null;
		struct bytes value = next_value(&r, &null);

		buf_put_text(out, between);
		if (names.len > 0) {
			print_bytes(out, next_name(&names));
			buf_put_text(out, " = ");
		}
		print_value(out, value, null);
		between = ", ";
	}
	buf_put_char(out, ')');
}

#include "rm-agent/session/seata/lock_keys.h"

#include "base/bytes.h"
#include "base/hex.h"
#include "base/lock_key.h"
#include "base/utf8.h"

static bool begins(struct bytes b, struct bytes with)
{
	return b.len > with.len && memcmp(b.data, with.data, with.len) == 0;
}

static struct bytes seata_table_name(struct bytes resource, struct bytes table)
{
	const struct bytes public = BYTES("public.");
	const uint8_t *dot = memchr(table.data, '.', table.len);

	if (begins(resource, BYTES("jdbc:postgresql:")) &&
	    begins(table, public))
		return bytes_from(table, public.len);
	if (dot && (begins(resource, BYTES("jdbc:mysql:")) ||
		    begins(resource, BYTES("jdbc:mariadb:"))))
		return bytes_from(table, (size_t)(dot + 1 - table.data));
	return table;
}

/* The server would corrupt bytes that are not UTF-8, so they are sent as hex. */
static void put_value(struct buf *out, struct bytes value)
{
	if (utf8_valid(value))
		buf_put(out, value);
	else
		hex_put(out, value);
}

static void put_values(struct buf *out, struct bytes values)
{
	struct reader r = reader_of(values);
	bool first = true;

	while (reader_left(&r) > 0 && !r.failed) {
		uint32_t len = read_u32(&r);

		if (!first)
			buf_put_char(out, '_');
		first = false;
		if (len != UINT32_MAX) /* NULL */
			put_value(out, read_raw(&r, len));
	}
}

/* Cuts the key at its first ';', as the server does. False if the rest is blank. */
static bool truncate_key(struct buf *out, size_t from)
{
	for (size_t i = from; i < out->len; i++)
		if (out->data[i] == ';')
			out->len = i;
	for (size_t i = from; i < out->len; i++)
		if (out->data[i] > ' ' && out->data[i] != ',')
			return true;
	return false;
}

int seata_format_lock_keys(struct buf *out, const struct bytes *keys, size_t n)
{
	struct bytes last = { 0 };

	for (size_t i = 0; i < n; i++) {
		struct bytes resource, table, values;
		size_t from;

		if (lock_key_parse(keys[i], &resource, &table, &values) != OK)
			return E_INVALID;
		if (!lock_key_is_row(keys[i]))
			continue;
		table = seata_table_name(resource, table);
		if (last.data && bytes_equal(table, last)) {
			buf_put_char(out, ',');
		} else {
			if (last.data)
				buf_put_char(out, ';');
			buf_put(out, table);
			buf_put_char(out, ':');
		}
		last = table;
		from = out->len;
		put_values(out, values);
		if (buf_error(out) != OK)
			return buf_error(out);
		if (!truncate_key(out, from))
			return E_UNSUPPORTED;
	}
	return buf_error(out);
}

#include "rm-agent/at/session/scan_keys.h"

#include "base/wire/marks.h"

int scan_keys_find_table(const struct lock_keys *keys, struct bytes schema,
			 struct bytes name, struct table_marks *out)
{
	const struct table table = { .schema = schema, .name = name };
	struct buf resource, full_name;
	bool is_common;

	buf_init(&resource, &keys->arena->as_mem);
	buf_init(&full_name, &keys->arena->as_mem);
	/* That of the table's own database, in which every connection locks its rows. */
	buf_put(&resource, keys->server.len ? keys->server : keys->resource);
	buf_put(&resource, keys->server.len ? schema : BYTES(""));
	table_put_name(&full_name, &table);
	if (buf_error(&resource) != OK || buf_error(&full_name) != OK)
		return E_NOMEM;
	is_common = bytes_equal(buf_bytes(&resource), keys->resource)
			    ? keys->common
			    : keys->is_common(keys->ctx, buf_bytes(&resource));
	out->own = mark_of_table(buf_bytes(&resource), buf_bytes(&full_name));
	out->seata =
		is_common ? mark_about_table(
				    mark_of_table(buf_bytes(&resource), name),
				    MARK_SEATA)
			  : 0;
	return OK;
}

int scan_keys_add_groups(struct lock_keys *keys, const struct buf *groups)
{
	struct buf key;

	buf_init(&key, &keys->arena->as_mem);
	scan_key_put(&key, keys->resource, buf_bytes(groups));
	return buf_error(groups) == OK && buf_error(&key) == OK
		       ? lock_keys_add_key(keys, buf_bytes(&key), true)
		       : E_NOMEM;
}

int scan_keys_add_any(struct lock_keys *keys, const uint64_t *marks, size_t n)
{
	struct buf groups;
	size_t n_set = 0;

	for (size_t i = 0; i < n; i++)
		n_set += marks[i] != 0;
	if (n_set == 0)
		return OK;
	buf_init(&groups, &keys->arena->as_mem);
	buf_put_u32(&groups, (uint32_t)(n_set * sizeof *marks));
	for (size_t i = 0; i < n; i++)
		if (marks[i] != 0)
			buf_put_u64(&groups, marks[i]);
	return scan_keys_add_groups(keys, &groups);
}

int scan_keys_add_table(struct lock_keys *keys, struct bytes schema,
			struct bytes name)
{
	struct table_marks table;
	const int rc = scan_keys_find_table(keys, schema, name, &table);

	return rc == OK ? scan_keys_add_any(
				  keys, (uint64_t[]){ table.own, table.seata },
				  2)
			: rc;
}

int scan_keys_add_server(struct lock_keys *keys)
{
	const uint64_t own = mark_of_server(keys->resource);
	/* After a failover, the other databases of the server have another prefix. */
	const uint64_t other =
		keys->server.len ? mark_of_server(keys->server) : 0;

	return scan_keys_add_any(
		keys, (uint64_t[]){ own, other == own ? 0 : other }, 2);
}

#include "base/wire/listed_tables.h"

#include "base/bytes.h"
#include "base/lock_key.h"

static bool is_same_name(struct bytes a, struct bytes b)
{
	for (size_t i = 0; a.len == b.len && i < a.len; i++)
		if (ascii_lower(a.data[i]) != ascii_lower(b.data[i]))
			return false;
	return a.len == b.len;
}

bool listed_tables_have(struct bytes names, struct bytes table)
{
	for (size_t i = 0; i < table.len; i++)
		if (table.data[i] >= 0x80 || strchr(".`\",", table.data[i]))
			return true;
	for (size_t start = 0, end = 0; end <= names.len; end++) {
		if (end < names.len && names.data[end] != ',')
			continue;
		if (is_same_name(
			    (struct bytes){ names.data + start, end - start },
			    table))
			return true;
		start = end + 1;
	}
	return bytes_equal(names, BYTES(LISTED_ALL));
}

/* A row without a primary key has the key of a constraint on the column "*". */
static bool is_whole_row(struct bytes table, struct bytes values)
{
	return values.data == table.data + table.len + 2 &&
	       table.data[table.len + 1] == '*';
}

bool listed_tables_forbid(const struct listed_tables *list, struct bytes key,
			  bool is_shared, struct bytes *table)
{
	const size_t len = list->database.len;
	struct bytes resource, name, values;

	if (lock_key_parse(key, &resource, &name, &values) != OK ||
	    name.len == 0 ||
	    (!lock_key_is_row(key) && !is_whole_row(name, values) &&
	     (is_shared || bytes_equal(name, BYTES("GET_LOCK")))))
		return false;
	/* Another database's table keeps its dot. It has a second key in its own resource. */
	if (name.len > len && name.data[len] == '.' &&
	    is_same_name((struct bytes){ name.data, len }, list->database))
		name = bytes_from(name, len + 1);
	*table = name;
	return !listed_tables_have(list->names, name);
}

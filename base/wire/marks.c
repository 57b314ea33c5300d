#include "base/wire/marks.h"

#include "base/bytes.h"
#include "base/hash.h"
#include "base/lock_key.h"

/* Agents and treatyd need the same hashes. A collision only makes a reader wait. */
#define MARK_SEED 0x6d61726b73u

/* Letters outside ASCII have cases too, so they are left out. */
static uint64_t hash_name(uint64_t seed, struct bytes name)
{
	uint8_t folded[130];
	size_t n = 0;

	for (size_t i = 0; i < name.len && n < sizeof folded; i++)
		if (name.data[i] < 0x80)
			folded[n++] = ascii_lower(name.data[i]);
	return hash_bytes(seed, (struct bytes){ folded, n });
}

uint64_t mark_of_server(struct bytes resource)
{
	size_t end = resource.len;

	while (end > 0 && resource.data[end - 1] != '/')
		end--;
	/* Only on MySQL does a connection reach the server's other databases. */
	if (end > 0 && !bytes_has_prefix(resource, BYTES("postgresql:")) &&
	    !bytes_has_prefix(resource, BYTES("sqlite:")))
		resource.len = end;
	return hash_bytes(~(uint64_t)MARK_SEED, resource);
}

uint64_t mark_of_table(struct bytes resource, struct bytes table)
{
	return hash_name(hash_bytes(MARK_SEED, resource), table);
}

uint64_t mark_about_table(uint64_t table, unsigned kind)
{
	return hash_u64(table, kind);
}

uint64_t mark_of_column(uint64_t table, struct bytes column)
{
	return hash_name(~table, column);
}

uint64_t mark_of_value(uint64_t column, struct bytes value)
{
	return hash_bytes(column, value);
}

/* Like the key of a whole resource, it has no table. That one's value is NULL. */
void scan_key_put(struct buf *out, struct bytes resource, struct bytes groups)
{
	lock_key_begin(out, resource, BYTES(""));
	lock_key_value(out, groups);
}

bool scan_key_parse(struct bytes key, struct reader *groups)
{
	struct reader r = reader_of(key);

	(void)read_bytes(&r);
	if (read_bytes(&r).len > 0)
		return false;
	*groups = reader_of(read_bytes(&r));
	return reader_done(&r) && reader_left(groups) > 0 &&
	       reader_left(groups) <= (size_t)MARKS_MAX * (sizeof(uint64_t) +
							   sizeof(uint32_t));
}

bool scan_next_group(struct reader *groups, struct reader *marks)
{
	if (groups->failed || reader_left(groups) == 0)
		return false;
	*marks = reader_of(read_bytes(groups));
	return !groups->failed;
}

bool scan_next_mark(struct reader *marks, uint64_t *mark)
{
	if (reader_left(marks) < sizeof *mark)
		return false;
	*mark = read_u64(marks);
	return true;
}

#include "base/wire/marks.h"

#include "base/bytes.h"
#include "base/hash.h"
#include "base/lock_key.h"

/* Agents and treatyd need the same hashes. A collision only makes a reader wait. */
#define MARK_SEED 0x6d61726b73u

/* A range has a byte before its two ends, so that no group has its length. */
#define RANGE_LEN (1 + 2 * sizeof(uint64_t))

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

uint64_t mark_of_ordinal(uint64_t column, int64_t ordinal)
{
	const int64_t kept = ordinal > MARK_ORDINAL_MAX    ? MARK_ORDINAL_MAX
			     : ordinal < -MARK_ORDINAL_MAX ? -MARK_ORDINAL_MAX
							   : ordinal;

	return (mark_hash(column) >> 1) + (uint64_t)(MARK_ORDINAL_MAX + kept);
}

uint64_t mark_of_change(uint64_t column)
{
	return ~column;
}

uint64_t mark_hash(uint64_t mark)
{
	return random_next(&mark);
}

/* Like the key of a whole resource, it has no table. That one's value is NULL. */
void scan_key_put(struct buf *out, struct bytes resource, struct bytes groups)
{
	lock_key_begin(out, resource, BYTES(""));
	lock_key_value(out, groups);
}

void scan_put_range(struct buf *groups, uint64_t low, uint64_t high)
{
	buf_put_u32(groups, RANGE_LEN);
	buf_put_u8(groups, 0);
	buf_put_u64(groups, low);
	buf_put_u64(groups, high);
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

static bool next_part(struct reader *groups, bool is_range, struct reader *part)
{
	while (!groups->failed && reader_left(groups) > 0) {
		*part = reader_of(read_bytes(groups));
		if (!groups->failed &&
		    (reader_left(part) == RANGE_LEN) == is_range)
			return true;
	}
	return false;
}

bool scan_next_range(struct reader *groups, uint64_t *low, uint64_t *high)
{
	struct reader range;

	if (!next_part(groups, true, &range))
		return false;
	(void)read_u8(&range);
	*low = read_u64(&range);
	*high = read_u64(&range);
	return true;
}

bool scan_next_group(struct reader *groups, struct reader *marks)
{
	return next_part(groups, false, marks);
}

bool scan_next_mark(struct reader *marks, uint64_t *mark)
{
	if (reader_left(marks) < sizeof *mark)
		return false;
	*mark = read_u64(marks);
	return true;
}

bool scan_next_hash(struct reader *marks, uint64_t *hash)
{
	if (!scan_next_mark(marks, hash))
		return false;
	*hash = mark_hash(*hash);
	return true;
}

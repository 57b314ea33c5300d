#include "tc/core/parts/split_times.h"

#include <string.h>

#define READ_KEYS_MIN 8
#define READ_KEYS_MAX 1024 /* bounds the memory, and the time of a check */

/* Tells the hash of a mark from that of a key. No slot's index has this bit. */
#define MARK_BIT (UINT64_C(1) << 63)

static uint64_t key_hash(const struct lock_set *set, size_t i)
{
	return lock_set_at(set, i)->node.hash & ~MARK_BIT;
}

static uint64_t time_of(const uint64_t slots[2][UNDO_TIME_SLOTS], uint64_t hash)
{
	return time_slots_get(slots[(hash & MARK_BIT) != 0], hash);
}

static void note_keys(uint64_t slots[2][UNDO_TIME_SLOTS],
		      const struct lock_set *set, uint64_t now_us)
{
	for (size_t i = 0; i < set->n - set->n_shared; i++)
		time_slots_set(slots[0], key_hash(set, i), now_us);
	for (size_t i = 0; set->marks && i < set->marks->n; i++)
		time_slots_set(slots[1], mark_hash(set->marks->sorted[i]),
			       now_us);
}

/* The hashes that stand for the keys of a set. */
struct read_hashes {
	const struct split_times *times;
	const struct lock_set *set;
	size_t next;
	struct reader marks; /* of the present scan */
};

/* Each group covers all branches that meet the scan. The quietest one covers the fewest others. */
static struct reader quietest_group(const struct split_times *t,
				    struct reader groups)
{
	struct reader group, quietest = { 0 };
	uint64_t least_us = UINT64_MAX;

	while (scan_next_group(&groups, &group)) {
		struct reader rest = group;
		uint64_t hash, last_us = 0;

		while (scan_next_hash(&rest, &hash)) {
			const uint64_t early_us =
				time_of(t->early_us, hash | MARK_BIT);
			const uint64_t late_us =
				time_of(t->late_us, hash | MARK_BIT);

			last_us = early_us > last_us ? early_us : last_us;
			last_us = late_us > last_us ? late_us : last_us;
		}
		if (last_us < least_us) {
			least_us = last_us;
			quietest = group;
		}
	}
	return quietest;
}

static bool next_hash(struct read_hashes *h, uint64_t *hash)
{
	struct reader groups;

	while (!scan_next_hash(&h->marks, hash)) {
		if (h->next == h->set->n)
			return false;
		if (!scan_key_parse(h->set->keys[h->next++], &groups)) {
			*hash = key_hash(h->set, h->next - 1);
			return true;
		}
		h->marks = quietest_group(h->times, groups);
	}
	*hash |= MARK_BIT;
	return true;
}

void split_times_note(struct split_times *t, const struct lock_set *early,
		      const struct lock_set *late, uint64_t now_us)
{
	note_keys(t->early_us, early, now_us);
	note_keys(t->late_us, late, now_us);
	for (size_t i = 0; late->marks && i < late->marks->n; i++) {
		const uint64_t hash = mark_hash(late->marks->sorted[i]);

		if (time_slots_get(t->early_us[1], hash) == now_us)
			time_slots_set(t->twice_us, hash, now_us);
	}
}

static void remember_key(struct read_keys *read, uint64_t hash,
			 const struct mem *mem)
{
	/* All scans of a table have some marks in common. */
	for (size_t i = 0; (hash & MARK_BIT) && i < read->n; i++)
		if (read->hashes[i] == hash)
			return;
	if (read->n == read->capacity && !read->is_incomplete) {
		const uint32_t capacity = read->n ? 2 * read->n : READ_KEYS_MIN;
		uint64_t *hashes =
			capacity <= READ_KEYS_MAX
				? mem_alloc(mem, capacity * sizeof *hashes)
				: NULL;

		read->is_incomplete = !hashes;
		if (!hashes)
			return;
		if (read->n > 0)
			memcpy(hashes, read->hashes, read->n * sizeof *hashes);
		mem_free(mem, read->hashes);
		read->hashes = hashes;
		read->capacity = capacity;
	}
	if (!read->is_incomplete)
		read->hashes[read->n++] = hash;
}

static void add_time(struct latest_times *l, uint64_t hash, uint64_t us)
{
	if (us > l->us)
		*l = (struct latest_times){ hash, us,
					    hash == l->hash ? l->others_us
							    : l->us };
	else if (hash != l->hash && us > l->others_us)
		l->others_us = us;
}

/* A commit that noted this key in `slots`, and one of the others, is no later than this. */
static uint64_t last_pair_us(const uint64_t slots[2][UNDO_TIME_SLOTS],
			     uint64_t hash, const struct latest_times *others)
{
	const uint64_t own_us = time_of(slots, hash);
	const uint64_t other_us =
		hash == others->hash ? others->others_us : others->us;

	return own_us < other_us ? own_us : other_us;
}

uint64_t split_times_read(const struct split_times *t, struct read_keys *read,
			  const struct lock_set *set, const struct mem *mem)
{
	struct latest_times late = { 0 };
	struct read_hashes hashes = { .times = t, .set = set };
	uint64_t hash, last_us = 0;

	while (next_hash(&hashes, &hash)) {
		remember_key(read, hash, mem);
		add_time(&read->early, hash, time_of(t->early_us, hash));
	}
	if (read->is_incomplete)
		late.us = late.others_us = UINT64_MAX;
	for (size_t i = 0; !read->is_incomplete && i < read->n; i++)
		add_time(&late, read->hashes[i],
			 time_of(t->late_us, read->hashes[i]));
	for (hashes.next = 0; next_hash(&hashes, &hash);) {
		const uint64_t as_early_us =
			last_pair_us(t->early_us, hash, &late);
		const uint64_t as_late_us =
			last_pair_us(t->late_us, hash, &read->early);

		last_us = as_early_us > last_us ? as_early_us : last_us;
		last_us = as_late_us > last_us ? as_late_us : last_us;
		if ((hash & MARK_BIT) &&
		    time_slots_get(t->twice_us, hash) > last_us)
			last_us = time_slots_get(t->twice_us, hash);
	}
	return last_us;
}

void read_keys_fini(struct read_keys *read, const struct mem *mem)
{
	mem_free(mem, read->hashes);
	*read = (struct read_keys){ 0 };
}

#include "tc/core/parts/split_times.h"

#include <string.h>

#define READ_KEYS_MIN 8
#define READ_KEYS_MAX 1024 /* bounds the memory, and the time of a check */

static void note_keys(uint64_t *slots, const struct lock_set *set,
		      uint64_t now_us)
{
	for (size_t i = 0; i < set->n - set->n_shared; i++)
		time_slots_set(slots, lock_set_at(set, i)->node.hash, now_us);
}

void split_times_note(struct split_times *t, const struct lock_set *early,
		      const struct lock_set *late, uint64_t now_us)
{
	note_keys(t->early_us, early, now_us);
	note_keys(t->late_us, late, now_us);
}

static void remember_key(struct read_keys *read, uint64_t hash,
			 const struct mem *mem)
{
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
static uint64_t last_pair_us(const uint64_t *slots, uint64_t hash,
			     const struct latest_times *others)
{
	const uint64_t own_us = time_slots_get(slots, hash);
	const uint64_t other_us =
		hash == others->hash ? others->others_us : others->us;

	return own_us < other_us ? own_us : other_us;
}

uint64_t split_times_read(const struct split_times *t, struct read_keys *read,
			  const struct lock_set *set, const struct mem *mem)
{
	struct latest_times late = { 0 };
	uint64_t last_us = 0;

	for (size_t i = 0; i < set->n; i++) {
		const uint64_t hash = lock_set_at(set, i)->node.hash;

		remember_key(read, hash, mem);
		add_time(&read->early, hash, time_slots_get(t->early_us, hash));
	}
	if (read->is_incomplete)
		late.us = late.others_us = UINT64_MAX;
	for (size_t i = 0; !read->is_incomplete && i < read->n; i++)
		add_time(&late, read->hashes[i],
			 time_slots_get(t->late_us, read->hashes[i]));
	for (size_t i = 0; i < set->n; i++) {
		const uint64_t hash = lock_set_at(set, i)->node.hash;
		const uint64_t as_early_us =
			last_pair_us(t->early_us, hash, &late);
		const uint64_t as_late_us =
			last_pair_us(t->late_us, hash, &read->early);

		last_us = as_early_us > last_us ? as_early_us : last_us;
		last_us = as_late_us > last_us ? as_late_us : last_us;
	}
	return last_us;
}

void read_keys_fini(struct read_keys *read, const struct mem *mem)
{
	mem_free(mem, read->hashes);
	*read = (struct read_keys){ 0 };
}

#include "tc/store/keys.h"

#include "tc/core/parts/record.h"

#define PORTION 16384 /* keys to delete in one round, beyond as many as came */

void key_table_init(struct key_table *t)
{
	*t = (struct key_table){ .first = 1, .next = 1, .keep_ms = UINT64_MAX };
}

void key_table_loaded(struct key_table *t, uint64_t first, uint64_t last,
		      uint64_t oldest_ms)
{
	t->first = first ? first : 1;
	t->next = last + 1;
	atomic_store(&t->count, t->next - t->first);
	atomic_store(&t->oldest_ms, oldest_ms);
}

void key_table_added(struct key_table *t, uint64_t n)
{
	t->next += n;
	atomic_store(&t->count, t->next - t->first);
}

bool key_table_plan(const struct key_table *t, uint64_t wall_ms, uint64_t added,
		    struct key_pruning *out)
{
	uint64_t n = t->next - t->first;
	uint64_t keep_ms = atomic_load(&t->keep_ms);
	uint64_t oldest_ms = atomic_load(&t->oldest_ms);

	*out = (struct key_pruning){
		.from = t->first,
		.to = t->first + PORTION + added,
		.before_ms = wall_ms > keep_ms ? wall_ms - keep_ms : 0,
	};
	/* The first keys of an empty table: their age is not known yet. */
	return n > 0 && (oldest_ms == 0 || oldest_ms < out->before_ms);
}

bool key_table_pruned(struct key_table *t, const struct key_pruning *p,
		      uint64_t first, uint64_t oldest_ms)
{
	t->first = first;
	atomic_store(&t->count, t->next - t->first);
	atomic_store(&t->oldest_ms, oldest_ms);
	return first >= p->to;
}

uint64_t key_ended_ms(const struct row *key)
{
	struct tombstone_record r;

	return record_get_tombstone(&r, key->body) == OK ? r.ended_wall_ms : 0;
}

#include "tc/store/keys.h"

#include "base/log.h"
#include "base/os/clock.h"
#include "tc/core/parts/record.h"

#define PORTION 16384 /* keys to delete in one round, beyond as many as came */
#define WARN_EVERY_MS 60000

void key_table_init(struct key_table *t)
{
	*t = (struct key_table){
		.first = 1, .next = 1, .max = UINT64_MAX, .keep_ms = UINT64_MAX
	};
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
	uint64_t n = t->next - t->first, max = atomic_load(&t->max);
	uint64_t keep_ms = atomic_load(&t->keep_ms);
	uint64_t oldest_ms = atomic_load(&t->oldest_ms);
	uint64_t excess = n > max ? n - max : 0, room = PORTION + added;

	*out = (struct key_pruning){
		.from = t->first + (excess < room ? excess : room),
		.to = t->first + room,
		.before_ms = wall_ms > keep_ms ? wall_ms - keep_ms : 0,
	};
	/* The first keys of an empty table: their age is not known yet. */
	return n > 0 &&
	       (excess > 0 || oldest_ms == 0 || oldest_ms < out->before_ms);
}

uint64_t key_table_retention_ms(const struct key_table *t)
{
	uint64_t keep_ms = atomic_load(&t->keep_ms);
	uint64_t oldest_ms = atomic_load(&t->oldest_ms), wall_ms;

	if (atomic_load(&t->count) < atomic_load(&t->max))
		return keep_ms;
	wall_ms = clock_wall_ms();
	if (wall_ms <= oldest_ms)
		return 0;
	return wall_ms - oldest_ms < keep_ms ? wall_ms - oldest_ms : keep_ms;
}

bool key_table_pruned(struct key_table *t, const struct key_pruning *p,
		      uint64_t first, uint64_t oldest_ms)
{
	uint64_t excess = p->from - t->first, retention_ms;

	t->first = first;
	atomic_store(&t->count, t->next - t->first);
	atomic_store(&t->oldest_ms, oldest_ms);
	retention_ms = key_table_retention_ms(t);
	if (excess == 0 || retention_ms == atomic_load(&t->keep_ms))
		return first >= p->to;
	(void)atomic_fetch_add(&t->dropped, excess);
	if (t->warned_ms == 0 ||
	    clock_us() / 1000 >= t->warned_ms + WARN_EVERY_MS) {
		t->warned_ms = clock_us() / 1000;
		LOG_WARN(
			"keys are forgotten before tombstone_keep is over, so a "
			"late repeat of a request runs again; raise keys_max",
			LOG_U("keys_max", atomic_load(&t->max)),
			LOG_U("retention_ms", retention_ms),
			LOG_U("dropped", atomic_load(&t->dropped)));
	}
	return first >= p->to;
}

uint64_t key_ended_ms(const struct row *key)
{
	struct tombstone_record r;

	return record_get_tombstone(&r, key->body) == OK ? r.ended_wall_ms : 0;
}

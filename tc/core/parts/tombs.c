#include "tc/core/parts/tombs.h"

#include "base/hash.h"

/* 2000 a second: a tenth of what the store can do. */
#define PORTION          40
#define PORTION_EVERY_MS 20

int tombs_init(struct tombs *t, const struct mem *mem, uint64_t seed)
{
	*t = (struct tombs){ .mem = mem, .seed = seed };
	for (int i = 0; i < TOMB_LINES; i++)
		list_init(&t->by_age[i]);
	return map_init(&t->by_number, mem);
}

static struct tomb *oldest(const struct tombs *t, int line)
{
	struct list *first = list_first(&t->by_age[line]);

	return first ? CONTAINER_OF(first, struct tomb, by_age) : NULL;
}

void tombs_fini(struct tombs *t)
{
	if (!t->mem)
		return;
	for (int i = 0; i < TOMB_LINES; i++)
		while (oldest(t, i))
			tombs_remove(t, oldest(t, i));
	map_fini(&t->by_number);
}

struct tomb *tombs_find(const struct tombs *t, uint64_t number)
{
	struct map_node *n =
		map_find(&t->by_number, hash_number(t->seed, number));

	for (; n; n = map_find_next(n)) {
		struct tomb *tomb = CONTAINER_OF(n, struct tomb, by_number);

		if (tomb->number == number)
			return tomb;
	}
	return NULL;
}

static enum tomb_line line_of(const struct tomb *tomb)
{
	/* A deferred begin is not repeated after its commit. */
	bool kept = tomb->keys.business ||
		    (tomb->keys.request && !tomb->generated_key) ||
		    tomb->mark != END_CONFIRMED || tomb->rest_cancelled;

	if (tomb->leaving)
		return TOMBS_LEAVING;
	return kept ? TOMBS_KEYED : tomb->in_gap ? TOMBS_IN_GAP : TOMBS_PLAIN;
}

void tombs_add(struct tombs *t, struct tomb *tomb)
{
	REQUIRE(!tombs_find(t, tomb->number));
	t->may_go += t->may_go < PORTION;
	list_init(&tomb->by_age);
	list_append(&t->by_age[line_of(tomb)], &tomb->by_age);
	t->n[line_of(tomb)]++;
	map_insert(&t->by_number, &tomb->by_number,
		   hash_number(t->seed, tomb->number));
}

void tombs_remove(struct tombs *t, struct tomb *tomb)
{
	list_remove(&tomb->by_age);
	t->n[line_of(tomb)]--;
	map_remove(&t->by_number, &tomb->by_number);
	mem_free(t->mem, (void *)(uintptr_t)tomb->answers.data);
	mem_free(t->mem, tomb);
}

bool tomb_is_in_gap(const struct tomb *tomb, const struct ids *ids)
{
	return tomb->status != GTX_COMMITTED && !ids_gave(ids, tomb->number);
}

void tombs_note_gaps(struct tombs *t, const struct ids *ids)
{
	LIST_EACH(node, &t->by_age[TOMBS_PLAIN]) {
		struct tomb *tomb = CONTAINER_OF(node, struct tomb, by_age);

		if (!tomb_is_in_gap(tomb, ids))
			continue;
		tomb->in_gap = true;
		list_remove(node);
		list_append(&t->by_age[TOMBS_IN_GAP], node);
		t->n[TOMBS_PLAIN]--;
		t->n[TOMBS_IN_GAP]++;
	}
}

static struct tomb *find_surplus(const struct tombs *t, size_t max,
				 uint64_t now_ms)
{
	for (int i = 0; i < TOMBS_LEAVING; i++) {
		struct tomb *first = oldest(t, i);

		if (first && (t->n[i] > max || first->expires_ms <= now_ms))
			return first;
	}
	return NULL;
}

struct tomb *tombs_surplus(struct tombs *t, size_t max, uint64_t now_ms)
{
	struct tomb *tomb = find_surplus(t, max, now_ms);

	if (tomb && now_ms >= t->portion_ms) {
		t->may_go = PORTION;
		t->portion_ms = now_ms + PORTION_EVERY_MS;
	}
	t->waits = tomb && t->may_go == 0;
	if (!tomb || t->waits)
		return NULL;
	t->may_go--;
	return tomb;
}

void tombs_leave(struct tombs *t, struct tomb *tomb, uint64_t seq)
{
	list_remove(&tomb->by_age);
	t->n[line_of(tomb)]--;
	tomb->leaving = true;
	tomb->rows_seq = seq;
	list_append(&t->by_age[TOMBS_LEAVING], &tomb->by_age);
	t->n[TOMBS_LEAVING]++;
}

struct tomb *tombs_leaving(const struct tombs *t)
{
	return oldest(t, TOMBS_LEAVING);
}

/* UINT64_MAX: nothing has to be forced. */
static uint64_t leaving_due(const struct tombs *t)
{
	const struct tomb *first = tombs_leaving(t);

	return first && first->rows_seq > t->forced_seq ? first->expires_ms
							: UINT64_MAX;
}

bool tombs_leave_late(const struct tombs *t, size_t max, uint64_t now_ms)
{
	uint64_t due = leaving_due(t);

	return due != UINT64_MAX &&
	       (due <= now_ms || t->n[TOMBS_LEAVING] >= max);
}

uint64_t tombs_due(const struct tombs *t)
{
	uint64_t due = leaving_due(t);

	if (t->waits)
		return t->portion_ms;
	for (int i = 0; i < TOMBS_LEAVING; i++)
		if (oldest(t, i) && oldest(t, i)->expires_ms < due)
			due = oldest(t, i)->expires_ms;
	return due;
}

size_t tombs_count(const struct tombs *t)
{
	return t->by_number.count;
}

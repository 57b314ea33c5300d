#include "tc/core/parts/lock_marks.h"

#include "base/common_key.h"

/* So that lock_bytes_max also bounds the marks' memory. A branch with more is undescribed. */
#define MARKS_PER_KEY_MAX 256

/* Shell sort, because the core has no qsort(). */
static void sort_marks(struct lock_marks *m)
{
	for (size_t gap = m->n; gap > 1;) {
		gap = gap < 5 ? 1 : gap * 5 / 11;
		for (size_t i = gap; i < m->n; i++) {
			const uint64_t mark = m->sorted[i];
			size_t k = i;

			for (; k >= gap && m->sorted[k - gap] > mark; k -= gap)
				m->sorted[k] = m->sorted[k - gap];
			m->sorted[k] = mark;
		}
	}
}

static bool has_mark_between(const uint64_t *sorted, size_t n, uint64_t first,
			     uint64_t last)
{
	size_t low = 0, high = n;

	while (low < high) {
		const size_t middle = (low + high) / 2;

		if (sorted[middle] < first)
			low = middle + 1;
		else
			high = middle;
	}
	return low < n && sorted[low] <= last;
}

static bool has_mark(const uint64_t *sorted, size_t n, uint64_t mark)
{
	return has_mark_between(sorted, n, mark, mark);
}

/* Such a table has one constraint, on "*". */
bool lock_marks_is_keyless(struct bytes key)
{
	struct reader r = reader_of(key);
	struct bytes names;

	(void)read_bytes(&r);
	names = read_bytes(&r);
	return names.len > 2 &&
	       memcmp(names.data + names.len - 2, "\0*", 2) == 0;
}

/* The keys of one branch. */
struct branch_keys {
	const struct bytes *keys;
	size_t n, n_shared;
	bool is_seatas; /* it has only common keys */
};

/* Whether the i-th key is of a changed row. Under capture, readers wait in the database. */
static bool parse_changed_row(const struct branch_keys *k, size_t i,
			      struct bytes *resource, struct bytes *table)
{
	const bool is_keyless = lock_marks_is_keyless(k->keys[i]);
	struct bytes values;

	return (is_keyless ||
		(i < k->n - k->n_shared &&
		 (k->is_seatas || lock_key_is_row(k->keys[i])))) &&
	       lock_key_parse(k->keys[i], resource, table, &values) == OK &&
	       table->len > 0 && !lock_key_is_capture(k->keys[i]);
}

/* Adds up to three marks for each run of keys of one table, unless `m` is NULL. Returns that bound. */
static size_t add_table_marks(struct lock_marks *m, const struct branch_keys *k)
{
	const size_t n_sent = m ? m->n : 0;
	struct bytes last[2] = { 0 };
	size_t n = 0;

	for (size_t i = 0; i < k->n; i++) {
		struct bytes resource, table;
		uint64_t mark;

		if (!parse_changed_row(k, i, &resource, &table) ||
		    (bytes_equal(resource, last[0]) &&
		     bytes_equal(table, last[1])))
			continue;
		last[0] = resource;
		last[1] = table;
		n += 3;
		if (!m)
			continue;
		mark = mark_of_table(resource, table);
		m->sorted[m->n++] = mark_of_server(resource);
		m->sorted[m->n++] = k->is_seatas
					    ? mark_about_table(mark, MARK_SEATA)
					    : mark;
		if (!k->is_seatas &&
		    !has_mark(m->sorted, n_sent,
			      mark_about_table(mark, MARK_DESCRIBED)))
			m->sorted[m->n++] =
				mark_about_table(mark, MARK_UNDESCRIBED);
	}
	return n;
}

static bool are_common(const struct bytes keys[], size_t n)
{
	while (n > 0 && common_key_is(keys[n - 1]))
		n--;
	return n == 0;
}

int lock_marks_new(struct lock_marks **out, const struct mem *mem,
		   const struct bytes keys[], size_t n_keys, size_t n_shared,
		   struct bytes sent)
{
	const struct branch_keys k = { keys, n_keys, n_shared,
				       are_common(keys, n_keys) };
	const size_t n_own = add_table_marks(NULL, &k);
	size_t n_sent = sent.len / sizeof(uint64_t), n = 0;
	struct reader r = reader_of(sent);
	struct lock_marks *m;

	*out = NULL;
	if (n_own == 0)
		return OK;
	if (n_sent > MARKS_MAX || n_sent > MARKS_PER_KEY_MAX * n_keys)
		n_sent = 0;
	m = mem_alloc(mem, sizeof *m + (n_own + n_sent) * sizeof *m->sorted);
	if (!m)
		return E_NOMEM;
	while (m->n < n_sent)
		m->sorted[m->n++] = read_u64(&r);
	sort_marks(m);
	(void)add_table_marks(m, &k);
	sort_marks(m);
	for (size_t i = 0; i < m->n; i++)
		if (n == 0 || m->sorted[n - 1] != m->sorted[i])
			m->sorted[n++] = m->sorted[i];
	m->n = n;
	list_init(&m->node);
	*out = m;
	return OK;
}

void mark_summary_claim(struct mark_summary *s, struct lock_marks *m)
{
	if (m) {
		m->serial = ++s->n_claims;
		list_append(&s->claimed, &m->node);
	}
	for (size_t i = 0; m && i < m->n; i++) {
		const uint64_t hash = mark_hash(m->sorted[i]);

		s->n_held[hash % UNDO_TIME_SLOTS]++;
		s->n_held[(hash >> 32) % UNDO_TIME_SLOTS]++;
	}
}

void mark_summary_release(struct mark_summary *s, struct lock_marks *m,
			  uint64_t undone_us)
{
	if (m)
		list_remove(&m->node);
	for (size_t i = 0; m && i < m->n; i++) {
		const uint64_t hash = mark_hash(m->sorted[i]);

		REQUIRE(s->n_held[hash % UNDO_TIME_SLOTS] > 0);
		s->n_held[hash % UNDO_TIME_SLOTS]--;
		s->n_held[(hash >> 32) % UNDO_TIME_SLOTS]--;
		if (undone_us > 0)
			time_slots_set(s->undo_us, hash, undone_us);
	}
}

bool lock_marks_meet(const struct lock_marks *m, struct reader groups)
{
	struct reader group, ranges = groups;
	bool meets = m != NULL;
	uint64_t low, high;

	while (meets && scan_next_range(&ranges, &low, &high))
		meets = has_mark_between(m->sorted, m->n, low, high);
	while (meets && scan_next_group(&groups, &group)) {
		uint64_t mark;

		for (meets = false; !meets && scan_next_mark(&group, &mark);)
			meets = has_mark(m->sorted, m->n, mark);
	}
	return meets;
}

bool mark_summary_may_meet(const struct mark_summary *s, struct reader groups)
{
	struct reader group;
	bool may = true;

	while (may && scan_next_group(&groups, &group)) {
		uint64_t hash;

		for (may = false; !may && scan_next_hash(&group, &hash);)
			may = s->n_held[hash % UNDO_TIME_SLOTS] > 0 &&
			      s->n_held[(hash >> 32) % UNDO_TIME_SLOTS] > 0;
	}
	return may;
}

/* Such a branch has a mark of each group, so the group with the oldest time counts. */
uint64_t mark_summary_undo_us(const struct mark_summary *s,
			      struct reader groups)
{
	uint64_t oldest_us = UINT64_MAX;
	struct reader group;

	while (scan_next_group(&groups, &group)) {
		uint64_t hash, last_us = 0;

		while (scan_next_hash(&group, &hash))
			if (time_slots_get(s->undo_us, hash) > last_us)
				last_us = time_slots_get(s->undo_us, hash);
		oldest_us = last_us < oldest_us ? last_us : oldest_us;
	}
	return oldest_us == UINT64_MAX ? 0 : oldest_us;
}

#include "rm-agent/at/resource/shared_catalog.h"

#include "base/hash.h"
#include "base/os/clock.h"

/* A schema for each tenant multiplies the entries. At this limit the cache starts over. */
#define ENTRIES_MAX 2048

struct shared_entry {
	struct map_node node;
	struct shared_facts facts;
	size_t key_len;
	uint8_t key[];
};

struct shared_table *shared_table_new(void)
{
	struct shared_table *t = mem_alloc(&mem_heap, sizeof *t);

	if (!t)
		return NULL;
	atomic_init(&t->references, 1);
	atomic_init(&t->checking, false);
	t->loaded_ms = clock_ms();
	arena_init(&t->arena, &mem_heap, 0);
	return t;
}

void shared_table_release(struct shared_table *t)
{
	if (!t || atomic_fetch_sub(&t->references, 1) > 1)
		return;
	arena_fini(&t->arena);
	mem_free(&mem_heap, t);
}

bool shared_facts_cover(const struct shared_facts *facts,
			const struct shared_table *table, uint64_t definition)
{
	if (!facts->table || !table)
		return false;
	/* The check is then the same query with the same expected answer. */
	return facts->table == table ||
	       (definition && definition == facts->definition &&
		bytes_equal(facts->table->cat.probe, table->cat.probe) &&
		bytes_equal(facts->table->cat.probe_sql, table->cat.probe_sql));
}

static struct shared_facts hold_facts(const struct shared_facts *facts)
{
	if (facts->table)
		atomic_fetch_add(&facts->table->references, 1);
	return *facts;
}

static void remove_entry(struct shared_catalog *c, struct shared_entry *e)
{
	map_remove(&c->entries, &e->node);
	shared_table_release(e->facts.table);
	mem_free(&mem_heap, e);
}

static void remove_all_entries(struct shared_catalog *c)
{
	struct map_node *n =
		c->entries.buckets ? map_next(&c->entries, NULL) : NULL;

	while (n) {
		struct shared_entry *e =
			CONTAINER_OF(n, struct shared_entry, node);

		n = map_next(&c->entries, n);
		remove_entry(c, e);
	}
}

static struct shared_entry *find_entry(struct shared_catalog *c,
				       struct bytes key)
{
	struct map_node *n = c->entries.buckets
				     ? map_find(&c->entries, hash_bytes(0, key))
				     : NULL;

	for (; n; n = map_find_next(n)) {
		struct shared_entry *e =
			CONTAINER_OF(n, struct shared_entry, node);

		if (bytes_equal((struct bytes){ e->key, e->key_len }, key))
			return e;
	}
	return NULL;
}

static void add_entry(struct shared_catalog *c, struct bytes key,
		      const struct shared_facts *facts)
{
	struct shared_entry *e;

	if (!c->entries.buckets && map_init(&c->entries, &mem_heap) != OK)
		return;
	if (c->entries.count >= ENTRIES_MAX)
		remove_all_entries(c);
	e = mem_alloc(&mem_heap, sizeof *e + key.len);
	if (!e)
		return;
	e->facts = hold_facts(facts);
	e->key_len = key.len;
	memcpy(e->key, key.data, key.len);
	map_insert(&c->entries, &e->node, hash_bytes(0, key));
}

void shared_catalog_init(struct shared_catalog *c)
{
	*c = (struct shared_catalog){ 0 };
	pthread_mutex_init(&c->lock, NULL);
}

void shared_catalog_fini(struct shared_catalog *c)
{
	remove_all_entries(c);
	map_fini(&c->entries);
	pthread_mutex_destroy(&c->lock);
}

struct shared_facts shared_catalog_get(struct shared_catalog *c,
				       struct bytes key)
{
	struct shared_facts facts = { 0 };
	struct shared_entry *e;

	pthread_mutex_lock(&c->lock);
	e = find_entry(c, key);
	if (e)
		facts = hold_facts(&e->facts);
	pthread_mutex_unlock(&c->lock);
	return facts;
}

static void merge_times(struct shared_facts *into,
			const struct shared_facts *from)
{
	if (from->true_ms >= into->true_ms) {
		into->true_ms = from->true_ms;
		if (from->ddl_count)
			into->ddl_count = from->ddl_count;
	}
	for (size_t i = 0; i < ARRAY_LEN(into->tallied_ms); i++)
		if (from->tallied_ms[i] > into->tallied_ms[i])
			into->tallied_ms[i] = from->tallied_ms[i];
}

void shared_catalog_put(struct shared_catalog *c, struct bytes key,
			const struct shared_facts *facts)
{
	const struct shared_table *given = facts ? facts->table : NULL, *stored;
	struct shared_entry *e;

	pthread_mutex_lock(&c->lock);
	e = find_entry(c, key);
	stored = e ? e->facts.table : NULL;
	if (stored && given &&
	    shared_facts_cover(&e->facts, given, facts->definition)) {
		merge_times(&e->facts, facts);
		if (given->loaded_ms > stored->loaded_ms) {
			shared_table_release(e->facts.table);
			e->facts.table = hold_facts(facts).table;
		}
	} else if (!stored || !given || given->loaded_ms > stored->loaded_ms) {
		if (e)
			remove_entry(c, e);
		if (facts)
			add_entry(c, key, facts);
	}
	pthread_mutex_unlock(&c->lock);
}

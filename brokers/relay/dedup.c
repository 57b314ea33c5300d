#include "brokers/relay/dedup.h"

#include "base/hash.h"
#include "base/map.h"

#include <pthread.h>

#include <treaty/treaty.h>

/* "XID/BRANCH/action" */
#define ID_MAX (TREATY_XID_MAX + 40)

struct dedup_entry {
	struct map_node by_id;
	char id[ID_MAX]; /* "": a free slot */
	bool done;
};

struct dedup {
	unsigned references;
	pthread_mutex_t lock;
	struct map by_id;
	size_t n; /* entries ever added */
	struct dedup_entry ring[DEDUP_MAX];
};

struct dedup *dedup_new(void)
{
	struct dedup *r = mem_alloc(&mem_heap, sizeof *r);

	if (!r || map_init(&r->by_id, &mem_heap) != OK) {
		mem_free(&mem_heap, r);
		return NULL;
	}
	REQUIRE(pthread_mutex_init(&r->lock, NULL) == 0);
	r->references = 1;
	return r;
}

struct dedup *dedup_share(struct dedup *r)
{
	r->references++;
	return r;
}

void dedup_release(struct dedup *r)
{
	if (!r || --r->references > 0)
		return;
	map_fini(&r->by_id);
	(void)pthread_mutex_destroy(&r->lock);
	mem_free(&mem_heap, r);
}

static struct dedup_entry *find_entry(const struct dedup *r, const char *id)
{
	struct map_node *n = map_find(&r->by_id, hash_bytes(0, bytes_of(id)));

	for (; n; n = map_find_next(n)) {
		struct dedup_entry *entry =
			CONTAINER_OF(n, struct dedup_entry, by_id);

		if (strcmp(entry->id, id) == 0)
			return entry;
	}
	return NULL;
}

static void remove_entry(struct dedup *r, struct dedup_entry *entry)
{
	if (entry->id[0])
		map_remove(&r->by_id, &entry->by_id);
	entry->id[0] = '\0';
}

static void add_entry(struct dedup *r, const char *id)
{
	struct dedup_entry *entry = &r->ring[r->n++ % DEDUP_MAX];

	remove_entry(r, entry);
	entry->done = false;
	memcpy(entry->id, id, strlen(id) + 1);
	map_insert(&r->by_id, &entry->by_id, hash_bytes(0, bytes_of(id)));
}

enum dedup_state dedup_begin(struct dedup *r, const char *id)
{
	enum dedup_state state = DEDUP_NEW;
	const struct dedup_entry *entry;

	if (strlen(id) >= ID_MAX)
		return state;
	(void)pthread_mutex_lock(&r->lock);
	entry = find_entry(r, id);
	if (entry)
		state = entry->done ? DEDUP_DONE : DEDUP_SENT;
	else
		add_entry(r, id);
	(void)pthread_mutex_unlock(&r->lock);
	return state;
}

void dedup_end(struct dedup *r, const char *id, bool done)
{
	struct dedup_entry *entry;

	(void)pthread_mutex_lock(&r->lock);
	entry = find_entry(r, id);
	if (entry && done)
		entry->done = true;
	else if (entry)
		remove_entry(r, entry);
	(void)pthread_mutex_unlock(&r->lock);
}

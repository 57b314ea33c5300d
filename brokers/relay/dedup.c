#include "brokers/relay/dedup.h"

#include "base/hash.h"
#include "base/map.h"

#include <pthread.h>

#include <treaty/treaty.h>

/* "XID/BRANCH/action" */
#define ID_MAX (TREATY_XID_MAX + 40)

struct dedup_entry {
	struct map_node by_id;
	char id[ID_MAX]; /* "": the place is free */
	bool done;
};

struct dedup {
	unsigned users;
	pthread_mutex_t lock;
	struct map by_id;
	size_t n; /* places that were ever taken */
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
	r->users = 1;
	return r;
}

struct dedup *dedup_share(struct dedup *r)
{
	r->users++;
	return r;
}

void dedup_release(struct dedup *r)
{
	if (!r || --r->users > 0)
		return;
	map_fini(&r->by_id);
	(void)pthread_mutex_destroy(&r->lock);
	mem_free(&mem_heap, r);
}

static struct dedup_entry *find(const struct dedup *r, const char *id)
{
	struct map_node *n = map_find(&r->by_id, hash_bytes(0, bytes_of(id)));

	for (; n; n = map_find_next(n)) {
		struct dedup_entry *one =
			CONTAINER_OF(n, struct dedup_entry, by_id);

		if (strcmp(one->id, id) == 0)
			return one;
	}
	return NULL;
}

static void forget(struct dedup *r, struct dedup_entry *one)
{
	if (one->id[0])
		map_remove(&r->by_id, &one->by_id);
	one->id[0] = '\0';
}

static void note(struct dedup *r, const char *id)
{
	struct dedup_entry *one = &r->ring[r->n++ % DEDUP_MAX];

	forget(r, one);
	one->done = false;
	memcpy(one->id, id, strlen(id) + 1);
	map_insert(&r->by_id, &one->by_id, hash_bytes(0, bytes_of(id)));
}

enum dedup_state dedup_begin(struct dedup *r, const char *id)
{
	enum dedup_state is = DEDUP_NEW;
	const struct dedup_entry *one;

	if (strlen(id) >= ID_MAX)
		return is;
	(void)pthread_mutex_lock(&r->lock);
	one = find(r, id);
	if (one)
		is = one->done ? DEDUP_DONE : DEDUP_SENT;
	else
		note(r, id);
	(void)pthread_mutex_unlock(&r->lock);
	return is;
}

void dedup_end(struct dedup *r, const char *id, bool done)
{
	struct dedup_entry *one;

	(void)pthread_mutex_lock(&r->lock);
	one = find(r, id);
	if (one && done)
		one->done = true;
	else if (one)
		forget(r, one);
	(void)pthread_mutex_unlock(&r->lock);
}

#include "brokers/relay/recent.h"

#include "base/hash.h"
#include "base/map.h"

#include <pthread.h>

#include <treaty/treaty.h>

/* "XID/BRANCH/action" */
#define ID_MAX (TREATY_XID_MAX + 40)

struct recent_one {
	struct map_node by_id;
	char id[ID_MAX]; /* "": the place is free */
	bool done;
};

struct recent {
	unsigned users;
	pthread_mutex_t lock;
	struct map by_id;
	size_t n; /* places that were ever taken */
	struct recent_one ring[RECENT_MAX];
};

struct recent *recent_new(void)
{
	struct recent *r = mem_alloc(&mem_heap, sizeof *r);

	if (!r || map_init(&r->by_id, &mem_heap) != OK) {
		mem_free(&mem_heap, r);
		return NULL;
	}
	REQUIRE(pthread_mutex_init(&r->lock, NULL) == 0);
	r->users = 1;
	return r;
}

struct recent *recent_share(struct recent *r)
{
	r->users++;
	return r;
}

void recent_leave(struct recent *r)
{
	if (!r || --r->users > 0)
		return;
	map_fini(&r->by_id);
	(void)pthread_mutex_destroy(&r->lock);
	mem_free(&mem_heap, r);
}

static struct recent_one *find(const struct recent *r, const char *id)
{
	struct map_node *n = map_find(&r->by_id, hash_bytes(0, bytes_of(id)));

	for (; n; n = map_find_next(n)) {
		struct recent_one *one =
			CONTAINER_OF(n, struct recent_one, by_id);

		if (strcmp(one->id, id) == 0)
			return one;
	}
	return NULL;
}

static void forget(struct recent *r, struct recent_one *one)
{
	if (one->id[0])
		map_remove(&r->by_id, &one->by_id);
	one->id[0] = '\0';
}

static void note(struct recent *r, const char *id)
{
	struct recent_one *one = &r->ring[r->n++ % RECENT_MAX];

	forget(r, one);
	one->done = false;
	memcpy(one->id, id, strlen(id) + 1);
	map_insert(&r->by_id, &one->by_id, hash_bytes(0, bytes_of(id)));
}

enum recent_is recent_begin(struct recent *r, const char *id)
{
	enum recent_is is = RECENT_NEW;
	const struct recent_one *one;

	if (strlen(id) >= ID_MAX)
		return is;
	(void)pthread_mutex_lock(&r->lock);
	one = find(r, id);
	if (one)
		is = one->done ? RECENT_DONE : RECENT_SENT;
	else
		note(r, id);
	(void)pthread_mutex_unlock(&r->lock);
	return is;
}

void recent_end(struct recent *r, const char *id, bool done)
{
	struct recent_one *one;

	(void)pthread_mutex_lock(&r->lock);
	one = find(r, id);
	if (one && done)
		one->done = true;
	else if (one)
		forget(r, one);
	(void)pthread_mutex_unlock(&r->lock);
}

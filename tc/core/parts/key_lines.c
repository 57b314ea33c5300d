#include "tc/core/parts/key_lines.h"

#include "base/hash.h"

int key_lines_init(struct key_lines *l, const struct mem *mem, uint64_t seed)
{
	l->seed = seed;
	return map_init(&l->first, mem);
}

void key_lines_fini(struct key_lines *l)
{
	map_fini(&l->first);
}

static uint64_t hash_of(const struct key_lines *l, const struct key_place *p)
{
	return hash_bytes(hash_bytes(l->seed, p->target), p->key);
}

static struct key_place *find_queue_head(const struct key_lines *l,
					 const struct key_place *p)
{
	struct map_node *n = map_find(&l->first, hash_of(l, p));

	for (; n; n = map_find_next(n)) {
		struct key_place *first =
			CONTAINER_OF(n, struct key_place, by_key);

		if (bytes_equal(first->key, p->key) &&
		    bytes_equal(first->target, p->target))
			return first;
	}
	return NULL;
}

static void make_queue_head(struct key_lines *l, struct key_place *p)
{
	p->first = true;
	map_insert(&l->first, &p->by_key, hash_of(l, p));
}

bool key_lines_join(struct key_lines *l, struct key_place *p)
{
	struct key_place *first;

	if (p->stands)
		return p->first;
	first = find_queue_head(l, p);
	p->stands = true;
	list_init(&p->behind);
	if (first)
		list_append(&first->behind, &p->behind);
	else
		make_queue_head(l, p);
	return p->first;
}

struct key_place *key_lines_leave(struct key_lines *l, struct key_place *p)
{
	struct key_place *heir = NULL;

	if (!p->stands)
		return NULL;
	if (p->first)
		map_remove(&l->first, &p->by_key);
	if (p->first && !list_empty(&p->behind))
		heir = CONTAINER_OF(p->behind.next, struct key_place, behind);
	list_remove(&p->behind);
	p->stands = p->first = false;
	if (heir)
		make_queue_head(l, heir);
	return heir;
}

const struct key_place *key_lines_first(const struct key_lines *l,
					const struct key_place *p)
{
	return p->first ? p : find_queue_head(l, p);
}

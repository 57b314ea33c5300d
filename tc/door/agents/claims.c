#include "tc/door/agents/claims.h"

#include "base/hash.h"

#define CLAIMS_MAX   65536
#define RESOURCE_MAX 1024
#define ADDRESS_MAX  320
#define TRANSIT_MS   1500 /* a claim may arrive so long after its server died */

struct claim {
	struct map_node node;
	struct list link;
	uint64_t instance, named_ms, since_ms, heard_ms;
	size_t address_len, resource_len;
	uint8_t address[ADDRESS_MAX];
	uint8_t resource[];
};

void claims_init(struct claims *c, const struct mem *mem)
{
	*c = (struct claims){ .mem = mem };
	list_init(&c->by_age);
}

static void expire_claims(struct claims *c, uint64_t now_ms)
{
	LIST_EACH(link, &c->by_age) {
		struct claim *old = CONTAINER_OF(link, struct claim, link);

		if (now_ms - old->heard_ms < CLAIM_EXPIRY_MS)
			return;
		list_remove(link);
		map_remove(&c->by_resource, &old->node);
		mem_free(c->mem, old);
	}
}

void claims_fini(struct claims *c)
{
	expire_claims(c, UINT64_MAX);
	if (c->by_resource.buckets)
		map_fini(&c->by_resource);
}

static uint64_t hash_resource(const struct claims *c, struct bytes resource)
{
	return hash_bytes((uintptr_t)c, resource);
}

static struct claim *find_claim(const struct claims *c, struct bytes resource)
{
	if (c->by_resource.count == 0)
		return NULL;
	for (struct map_node *n =
		     map_find(&c->by_resource, hash_resource(c, resource));
	     n; n = map_find_next(n)) {
		struct claim *held = CONTAINER_OF(n, struct claim, node);

		if (bytes_equal(resource, (struct bytes){ held->resource,
							  held->resource_len }))
			return held;
	}
	return NULL;
}

/* The resource's claim; a new one is m's. */
static int get_claim(struct claims *c, const struct msg *m, struct claim **out)
{
	*out = find_claim(c, m->resource);
	if (*out)
		return OK;
	if (!c->by_resource.buckets && map_init(&c->by_resource, c->mem) != OK)
		return E_NOMEM;
	if (c->by_resource.count == CLAIMS_MAX)
		return E_LIMIT;
	*out = mem_alloc(c->mem, sizeof **out + m->resource.len);
	if (!*out)
		return E_NOMEM;
	(*out)->instance = m->client_key;
	(*out)->resource_len = m->resource.len;
	memcpy((*out)->resource, m->resource.data, m->resource.len);
	list_init(&(*out)->link);
	map_insert(&c->by_resource, &(*out)->node,
		   hash_resource(c, m->resource));
	return OK;
}

int claims_put(struct claims *c, const struct msg *m, uint64_t now_ms,
	       struct bytes *rival)
{
	const uint64_t named_ms = m->first_id, since_ms = m->count;
	struct claim *held;
	int rc;

	if (m->resource.len == 0 || m->resource.len > RESOURCE_MAX ||
	    m->name.len > ADDRESS_MAX)
		return E_LIMIT;
	expire_claims(c, now_ms);
	rc = get_claim(c, m, &held);
	if (rc != OK)
		return rc;
	if (held->instance != m->client_key &&
	    (held->named_ms != named_ms ? held->named_ms < named_ms
					: held->since_ms <= since_ms)) {
		*rival = (struct bytes){ held->address, held->address_len };
		if (m->holder_age_ms > now_ms - held->heard_ms + TRANSIT_MS)
			return E_CONFLICT;
		if (!m->existed || (m->branch && m->branch != held->instance))
			return E_STATE;
		/* If the predecessor lives, its next claim takes the id back. */
	}
	held->instance = m->client_key;
	held->named_ms = named_ms;
	held->since_ms = since_ms;
	held->heard_ms = now_ms;
	held->address_len = m->name.len;
	if (m->name.len > 0)
		memcpy(held->address, m->name.data, m->name.len);
	list_remove(&held->link);
	list_append(&c->by_age, &held->link);
	return OK;
}

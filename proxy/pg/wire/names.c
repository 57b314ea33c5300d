#include "proxy/pg/wire/names.h"

#include "base/hash.h"

/* ---- statements ---- */

struct pg_statement *pg_statement_new(const struct mem *mem, struct bytes body,
				      bool backslashes)
{
	struct pg_statement *s = mem_alloc(mem, sizeof *s + body.len);

	if (!s)
		return NULL;
	s->mem = mem;
	s->references = 1;
	buf_init(&s->described_types, mem);
	s->backslashes = backslashes;
	memcpy(s->body, body.data, body.len);
	REQUIRE(pg_read_parse((struct bytes){ s->body, body.len }, &s->parse));
	if (pg_effect_of(mem, s->parse.sql, backslashes, &s->effect) == OK)
		return s;
	pg_statement_release(s);
	return NULL;
}

struct pg_statement *pg_statement_of_effect(const struct mem *mem,
					    const struct pg_effect *effect)
{
	struct pg_statement *s = mem_alloc(mem, sizeof *s);

	if (!s)
		return NULL;
	s->mem = mem;
	s->references = 1;
	s->effect = *effect;
	buf_init(&s->described_types, mem);
	return s;
}

struct pg_statement *pg_statement_hold(struct pg_statement *s)
{
	if (s)
		s->references++;
	return s;
}

void pg_statement_release(struct pg_statement *s)
{
	REQUIRE(!s || s->references > 0);
	if (!s || --s->references > 0)
		return;
	buf_fini(&s->described_types);
	mem_free(s->mem, s);
}

void pg_statement_describe(struct pg_statement *s, struct bytes body)
{
	struct bytes types;

	if (!pg_read_parameter_types(body, &types))
		return;
	buf_clear(&s->described_types);
	buf_put(&s->described_types, types);
	s->described = buf_error(&s->described_types) == OK;
}

struct bytes pg_statement_types(const struct pg_statement *s)
{
	return s->described ? buf_bytes(&s->described_types) : s->parse.types;
}

/* ---- the maps ---- */

static struct bytes significant_part(struct bytes name)
{
	return (struct bytes){ name.data, name.len < PG_NAME_MAX
						  ? name.len
						  : PG_NAME_MAX };
}

static struct bytes key_text(const struct pg_key *key)
{
	return (struct bytes){ key->text, key->len };
}

static struct pg_key *key_find(const struct map *map, struct bytes name)
{
	struct map_node *node;

	name = significant_part(name);
	node = map->count > 0 ? map_find(map, hash_bytes(0, name)) : NULL;
	for (; node; node = map_find_next(node)) {
		struct pg_key *key = CONTAINER_OF(node, struct pg_key, node);

		if (bytes_equal(key_text(key), name))
			return key;
	}
	return NULL;
}

static void key_insert(struct map *map, struct pg_key *key, struct bytes name)
{
	name = significant_part(name);
	key->len = name.len;
	if (name.len > 0)
		memcpy(key->text, name.data, name.len);
	map_insert(map, &key->node, hash_bytes(0, name));
}

int pg_names_init(struct pg_names *n, const struct mem *mem)
{
	*n = (struct pg_names){ .mem = mem };
	list_init(&n->portals_by_age);
	if (map_init(&n->slots, mem) == OK && map_init(&n->portals, mem) == OK)
		return OK;
	map_fini(&n->slots);
	return E_NOMEM;
}

void pg_names_fini(struct pg_names *n)
{
	struct pg_slot *unnamed = pg_slot_find(n, BYTES(""));

	if (unnamed)
		pg_slot_confirm(n, unnamed, NULL);
	pg_slots_forget(n, NULL, NULL);
	pg_portals_drop(n, 0, UINT64_MAX);
	map_fini(&n->slots);
	map_fini(&n->portals);
}

/* ---- names of statements ---- */

struct pg_slot *pg_slot_find(const struct pg_names *n, struct bytes name)
{
	struct pg_key *key = key_find(&n->slots, name);

	return key ? CONTAINER_OF(key, struct pg_slot, key) : NULL;
}

struct pg_slot *pg_slot_get(struct pg_names *n, struct bytes name)
{
	struct pg_slot *slot = pg_slot_find(n, name);

	if (slot)
		return slot;
	slot = mem_alloc(n->mem, sizeof *slot);
	if (slot)
		key_insert(&n->slots, &slot->key, name);
	return slot;
}

void pg_slot_confirm(struct pg_names *n, struct pg_slot *slot,
		     struct pg_statement *s)
{
	(void)pg_statement_hold(s);
	pg_statement_release(slot->confirmed);
	slot->confirmed = s;
	if (s || slot->in_flight > 0)
		return;
	map_remove(&n->slots, &slot->key.node);
	mem_free(n->mem, slot);
}

void pg_slots_forget(struct pg_names *n,
		     bool (*keep)(void *ctx, struct bytes name), void *ctx)
{
	struct map_node *node = map_next(&n->slots, NULL);

	while (node) {
		struct pg_slot *slot =
			CONTAINER_OF(node, struct pg_slot, key.node);

		node = map_next(&n->slots, node);
		if (slot->key.len > 0 &&
		    !(keep && keep(ctx, key_text(&slot->key))))
			pg_slot_confirm(n, slot, NULL);
	}
}

/* ---- portals ---- */

struct pg_portal *pg_portal_find(const struct pg_names *n, struct bytes name)
{
	struct pg_key *key = key_find(&n->portals, name);

	return key ? CONTAINER_OF(key, struct pg_portal, key) : NULL;
}

struct pg_portal *pg_portal_add(struct pg_names *n, struct bytes name,
				struct pg_statement *s, uint64_t request)
{
	struct pg_portal *portal = mem_alloc(n->mem, sizeof *portal);

	if (!portal)
		return NULL;
	portal->statement = pg_statement_hold(s);
	portal->request = request;
	buf_init(&portal->data, n->mem);
	pg_portal_drop(n, pg_portal_find(n, name));
	key_insert(&n->portals, &portal->key, name);
	list_init(&portal->age);
	list_append(&n->portals_by_age, &portal->age);
	return portal;
}

void pg_portal_drop(struct pg_names *n, struct pg_portal *portal)
{
	if (!portal)
		return;
	map_remove(&n->portals, &portal->key.node);
	list_remove(&portal->age);
	pg_statement_release(portal->statement);
	buf_fini(&portal->data);
	mem_free(n->mem, portal);
}

void pg_portals_drop(struct pg_names *n, uint64_t first, uint64_t end)
{
	LIST_EACH(node, &n->portals_by_age) {
		struct pg_portal *portal =
			CONTAINER_OF(node, struct pg_portal, age);

		if (portal->request >= end)
			break;
		if (portal->request >= first)
			pg_portal_drop(n, portal);
	}
}

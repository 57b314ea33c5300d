/*
 * Makes old and new agents exclude each other after a MySQL failover, when the old ones
 * lock rows under the server's native id and the new ones under the stored id. A claim
 * names both, and requests under the native id then lock under the stored id, too.
 *
 * A key that does not allow the native id must not be able to block that resource for
 * other applications. Its alias therefore applies only to its own application, and its
 * requests are refused while another application uses the native id unaliased.
 */
#include "tc/door/agents/impl.h"

#include "base/lock_key.h"
#include "tc/core/core_view.h"

/* The entries of agents.aliases, which expire like claims. */
enum entry {
	ENTRY_ALIAS, /* native id -> stored id */
	ENTRY_UNSAFE, /* stored id -> the native id that another application uses */
};

/* An entry is for the application of `key`, or (NULL) for all. Empty without memory. */
static struct bytes entry_name(struct agents *d, enum entry entry,
			       const struct app_key_record *key,
			       struct bytes id)
{
	struct buf name;

	buf_init(&name, &d->base.arena.as_mem);
	buf_put_u8(&name, (uint8_t)entry);
	buf_put_bytes(&name, key ? key->application : BYTES(""));
	buf_put(&name, id);
	return buf_error(&name) == OK ? buf_bytes(&name) : BYTES("");
}

static int put_entry(struct agents *d, struct bytes name, struct bytes value)
{
	const struct msg m = { .resource = name, .name = value };
	struct bytes none;

	return name.len ? claims_put(&d->aliases, &m, listener_now(&d->base),
				     &none)
			: E_NOMEM;
}

static int get_entry(struct agents *d, struct bytes name, struct bytes *value)
{
	*value = claims_get(&d->aliases, name, listener_now(&d->base));
	return name.len ? OK : E_NOMEM;
}

/* ---- claims ---- */

struct peer_search {
	const struct agents *door;
	const struct core *core;
	const struct msg *claim;
	struct bytes application;
	bool has_native, has_stored, found;
};

static bool note_resource(void *ctx, struct bytes name)
{
	struct peer_search *s = ctx;

	s->has_native |= bytes_equal(name, s->claim->check);
	s->has_stored |= bytes_equal(name, s->claim->resource);
	return true;
}

/* Stops at an agent of another application that knows only the native id. */
static bool check_peer(void *ctx, struct peer_view peer)
{
	struct peer_search *s = ctx;
	struct connection *c = listener_find(&s->door->base, peer.peer);
	const struct app_key_record *key =
		c ? agent_key(CONTAINER_OF(c, struct agent, conn)) : NULL;

	if (!c || (key && bytes_equal(key->application, s->application)))
		return true;
	s->has_native = s->has_stored = false;
	s->found = core_peer_resources(s->core, peer.peer, note_resource, s) ==
			   OK &&
		   s->has_native && !s->has_stored;
	return !s->found;
}

int aliases_record(const struct agent *a, const struct msg *claim)
{
	struct agents *d = a->door;
	const struct app_key_record *key = agent_key(a);
	struct peer_search s = { .door = d, .claim = claim };
	int rc;

	if (key && app_key_allows(key, claim->check))
		key = NULL;
	rc = put_entry(d, entry_name(d, ENTRY_ALIAS, key, claim->check),
		       claim->resource);
	if (rc != OK || !key)
		return rc;
	s.core = d->base.port->core(d->base.port->ctx);
	s.application = key->application;
	core_peers(s.core, check_peer, &s);
	return put_entry(d, entry_name(d, ENTRY_UNSAFE, key, claim->resource),
			 s.found ? claim->check : BYTES(""));
}

/* ---- requests ---- */

static int check_exclusion(struct agents *d, const struct app_key_record *key,
			   struct bytes resource, struct buf *why)
{
	struct bytes native, stored;
	int rc = get_entry(d, entry_name(d, ENTRY_UNSAFE, key, resource),
			   &native);

	if (rc != OK || native.len == 0 || app_key_allows(key, native))
		return rc;
	buf_printf(
		why,
		"another application locks the rows of %.*s under the id %.*s, which this application's key does not allow; use a key with both ids, or upgrade that application's agents",
		(int)resource.len, (const char *)resource.data, (int)native.len,
		(const char *)native.data);
	rc = get_entry(d, entry_name(d, ENTRY_ALIAS, NULL, native), &stored);
	return rc != OK || bytes_equal(stored, resource) ? rc : E_DENIED;
}

static int add_twin_keys(struct request *rq, struct bytes stored,
			 struct arena *arena)
{
	const size_t n_exclusive = rq->n_lock_keys - rq->n_shared_keys;
	struct bytes *keys;
	size_t n = 0;

	keys = arena_array(arena, 2 * rq->n_lock_keys, sizeof *keys);
	if (!keys)
		return E_NOMEM;
	for (size_t i = 0; i < rq->n_lock_keys; i++) {
		struct reader rest = reader_of(rq->lock_keys[i]);
		struct buf twin;

		keys[n++] = rq->lock_keys[i];
		if (!bytes_equal(read_bytes(&rest), rq->resource))
			continue;
		buf_init(&twin, &arena->as_mem);
		buf_put_bytes(&twin, stored);
		buf_put(&twin, (struct bytes){ rest.p, reader_left(&rest) });
		if (buf_error(&twin) != OK)
			return E_NOMEM;
		keys[n++] = buf_bytes(&twin);
		rq->n_shared_keys += i >= n_exclusive;
	}
	rq->lock_keys = keys;
	rq->n_lock_keys = n;
	return OK;
}

int aliases_apply(const struct agent *a, struct request *rq, struct buf *why)
{
	struct agents *d = a->door;
	const struct app_key_record *key;
	struct bytes stored = { 0 };
	int rc;

	if (rq->n_lock_keys == 0 || d->aliases.by_resource.count == 0)
		return OK;
	key = agent_key(a);
	rc = key ? check_exclusion(d, key, rq->resource, why) : OK;
	if (rc == OK)
		rc = get_entry(d,
			       entry_name(d, ENTRY_ALIAS, NULL, rq->resource),
			       &stored);
	if (rc == OK && stored.len == 0 && key)
		rc = get_entry(d, entry_name(d, ENTRY_ALIAS, key, rq->resource),
			       &stored);
	if (rc != OK || stored.len == 0 || lock_key_is_whole(rq->lock_keys[0]))
		return rc;
	return add_twin_keys(rq, stored, &d->base.arena);
}

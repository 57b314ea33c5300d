#include "tests/fakes/group_memory.h"

#include "tc/store/remote/store_group_impl.h"

#include <poll.h>

struct handle {
	struct store_group base;
	struct group_memory *m;
	struct group_memory seen; /* what query_view() gave away */
};

static struct handle *self(struct store_group *g)
{
	return CONTAINER_OF(g, struct handle, base);
}

static void keep(char *to, size_t room, struct bytes text)
{
	REQUIRE(text.len < room);
	if (text.len > 0)
		memcpy(to, text.data, text.len);
	to[text.len] = '\0';
}

/* What every call begins with; locked if OK. */
static int enter(struct store_group *g)
{
	struct group_memory *m = self(g)->m;
	int rc;

	(void)pthread_mutex_lock(&m->lock);
	rc = m->err;
	if (rc != OK) {
		buf_clear(&g->error);
		buf_put_text(&g->error, "the database is away");
		(void)buf_text(&g->error);
		(void)pthread_mutex_unlock(&m->lock);
	}
	return rc;
}

static int leave(struct store_group *g, int rc)
{
	(void)pthread_mutex_unlock(&self(g)->m->lock);
	return rc;
}

static struct group_memory_node *find_node(struct group_memory *m,
					   struct bytes name)
{
	for (size_t i = 0; i < m->n_nodes; i++)
		if (bytes_equal(bytes_of(m->nodes[i].name), name))
			return &m->nodes[i];
	return NULL;
}

static int query_view(struct store_group *g, struct group_view *out)
{
	struct handle *h = self(g);
	struct group_memory_node *n;
	int rc = enter(g);

	if (rc != OK)
		return rc;
	h->seen = *h->m;
	n = find_node(&h->seen, bytes_of(h->seen.leader));
	*out = (struct group_view){
		.epoch = h->seen.epoch,
		.batch = h->seen.batch,
		.coordinator = bytes_of(h->seen.coordinator),
		.leader = bytes_of(h->seen.leader),
		.agents = bytes_of(n ? n->agents : ""),
		.http = bytes_of(n ? n->http : ""),
		.lease_ms = n ? n->lease_ms : 0,
		.session = h->seen.session,
		.released = h->seen.released,
		.next = bytes_of(h->seen.next),
		.ours = h->seen.taken_by == g,
	};
	return leave(g, OK);
}

static int take(struct store_group *g, uint64_t epoch, uint64_t batch,
		struct bytes node, uint64_t *taken)
{
	struct group_memory *m = self(g)->m;
	int rc = enter(g);

	if (rc != OK)
		return rc;
	if (m->epoch != epoch || m->batch != batch)
		return leave(g, E_CONFLICT);
	*taken = ++m->epoch;
	m->taken_by = g;
	m->session = true;
	m->released = false;
	m->next[0] = '\0';
	keep(m->leader, sizeof m->leader, node);
	return leave(g, OK);
}

static int release(struct store_group *g, uint64_t epoch, struct bytes next)
{
	struct group_memory *m = self(g)->m;
	int rc = enter(g);

	if (rc != OK)
		return rc;
	if (m->epoch != epoch || m->taken_by != g)
		return leave(g, E_CONFLICT);
	m->released = true;
	m->session = false;
	keep(m->next, sizeof m->next, next);
	return leave(g, OK);
}

static int put_node(struct store_group *g, const struct group_node *node)
{
	struct group_memory *m = self(g)->m;
	struct group_memory_node *n;
	int rc;

	(void)poll(NULL, 0, (int)m->commit_ms);
	rc = enter(g);
	if (rc != OK)
		return rc;
	n = find_node(m, node->name);
	if (!n) {
		REQUIRE(m->n_nodes < GROUP_MEMORY_NODES);
		n = &m->nodes[m->n_nodes++];
	}
	keep(n->name, sizeof n->name, node->name);
	keep(n->agents, sizeof n->agents, node->agents);
	keep(n->http, sizeof n->http, node->http);
	keep(n->version, sizeof n->version, node->version);
	keep(n->state, sizeof n->state, node->state);
	n->seen_batch = node->seen_batch;
	n->lease_ms = node->lease_ms;
	return leave(g, OK);
}

static int nodes(struct store_group *g,
		 void (*each)(void *ctx, const struct group_node *), void *ctx)
{
	struct handle *h = self(g);
	int rc = enter(g);

	if (rc != OK)
		return rc;
	h->seen = *h->m;
	(void)leave(g, OK);
	for (size_t i = 0; i < h->seen.n_nodes; i++) {
		const struct group_memory_node *n = &h->seen.nodes[i];
		const struct group_node node = {
			.name = bytes_of(n->name),
			.agents = bytes_of(n->agents),
			.http = bytes_of(n->http),
			.version = bytes_of(n->version),
			.state = bytes_of(n->state),
			.seen_batch = n->seen_batch,
			.lease_ms = n->lease_ms,
		};

		each(ctx, &node);
	}
	return OK;
}

static int drop_node(struct store_group *g, struct bytes name)
{
	struct group_memory *m = self(g)->m;
	struct group_memory_node *n;
	int rc = enter(g);

	if (rc != OK)
		return rc;
	n = find_node(m, name);
	if (!n)
		return leave(g, E_NOTFOUND);
	*n = m->nodes[--m->n_nodes];
	return leave(g, OK);
}

static int copies(struct store_group *g, enum group_copies *out)
{
	int rc = enter(g);

	if (rc != OK)
		return rc;
	*out = self(g)->m->copies;
	return leave(g, OK);
}

static void close_group(struct store_group *g)
{
	buf_fini(&g->error);
	mem_free(g->mem, self(g));
}

static const struct store_group_ops ops = {
	.query_view = query_view,
	.take = take,
	.release = release,
	.put_node = put_node,
	.nodes = nodes,
	.drop_node = drop_node,
	.copies = copies,
	.close = close_group,
};

int group_memory_open(struct store_group **out, const struct mem *mem,
		      struct group_memory *m)
{
	struct handle *h = mem_alloc(mem, sizeof *h);

	if (!h)
		return E_NOMEM;
	h->base.ops = &ops;
	h->base.mem = mem;
	buf_init(&h->base.error, mem);
	h->m = m;
	*out = &h->base;
	return OK;
}

void group_memory_init(struct group_memory *m)
{
	*m = (struct group_memory){ .copies = COPIES_AT_ONCE };
	(void)pthread_mutex_init(&m->lock, NULL);
}

void group_memory_fini(struct group_memory *m)
{
	(void)pthread_mutex_destroy(&m->lock);
}

void group_memory_batch(struct group_memory *m)
{
	(void)pthread_mutex_lock(&m->lock);
	m->batch++;
	(void)pthread_mutex_unlock(&m->lock);
}

void group_memory_session(struct group_memory *m, bool there)
{
	(void)pthread_mutex_lock(&m->lock);
	m->session = there;
	(void)pthread_mutex_unlock(&m->lock);
}

void group_memory_fail(struct group_memory *m, int err)
{
	(void)pthread_mutex_lock(&m->lock);
	m->err = err;
	(void)pthread_mutex_unlock(&m->lock);
}

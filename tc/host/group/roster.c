#include "tc/host/group/roster.h"

void roster_init(struct roster *r, const struct mem *mem)
{
	*r = (struct roster){ .err = OK };
	arena_init(&r->arena, mem, 0);
}

void roster_fini(struct roster *r)
{
	arena_fini(&r->arena);
}

static struct group_node *append_slot(struct roster *r)
{
	size_t cap = r->cap ? r->cap * 2 : 8;
	struct group_node *nodes;

	if (r->n == r->cap) {
		nodes = arena_array(&r->arena, cap, sizeof *nodes);
		if (!nodes)
			return NULL;
		if (r->n > 0)
			memcpy(nodes, r->nodes, r->n * sizeof *nodes);
		r->nodes = nodes;
		r->cap = cap;
	}
	return &r->nodes[r->n++];
}

static void add_node(void *ctx, const struct group_node *from)
{
	struct roster *r = ctx;
	struct group_node *n = append_slot(r);

	if (!n) {
		r->err = E_NOMEM;
		return;
	}
	*n = *from;
	n->name = arena_bytes(&r->arena, from->name);
	n->agents = arena_bytes(&r->arena, from->agents);
	n->http = arena_bytes(&r->arena, from->http);
	n->version = arena_bytes(&r->arena, from->version);
	n->state = arena_bytes(&r->arena, from->state);
	if (!n->name.data || !n->agents.data || !n->http.data ||
	    !n->version.data || !n->state.data)
		r->err = E_NOMEM;
}

int roster_read(struct roster *r, struct store_group *g, uint64_t now_ms)
{
	int rc;

	arena_reset(&r->arena);
	r->nodes = NULL;
	r->n = r->cap = 0;
	r->err = OK;
	r->read_ms = now_ms;
	rc = store_group_nodes(g, add_node, r);
	if (rc == OK)
		rc = r->err;
	if (rc != OK)
		r->n = 0;
	return rc;
}

uint64_t roster_silent_ms(const struct roster *r, const struct group_node *n,
			  uint64_t now_ms)
{
	return n->silent_ms + (now_ms - r->read_ms);
}

const struct group_node *roster_find(const struct roster *r, struct bytes name)
{
	for (size_t i = 0; i < r->n; i++)
		if (bytes_equal(r->nodes[i].name, name))
			return &r->nodes[i];
	return NULL;
}

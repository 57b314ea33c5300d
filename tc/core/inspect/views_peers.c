#include "tc/core/core_view.h"

#include "tc/core/model.h"

/* Views of agents and origins, and of the agents that have gone. */

static bool count_resource_name(void *ctx, struct bytes name)
{
	(void)name;
	++*(size_t *)ctx;
	return true;
}

static struct peer_view view_of_peer(const struct core *c, const struct peer *p)
{
	const struct health *h = &p->health;
	struct peer_view v = {
		.peer = p->id,
		.url = peer_is_url(p->id),
		.application = p->application,
		.instance = p->instance,
		.n_in_flight = p->n_in_flight,
		.suspect = p->suspect,
		.done_wall_ms = h->done_wall_ms,
		.failed_wall_ms = h->failed_wall_ms,
		.failing_wall_ms = h->failing_wall_ms,
		.last_error = h->error,
		.gone_wall_ms = p->gone_wall_ms,
	};

	if (h->undo_gtx && gtx_find(c, h->undo_gtx) &&
	    (!v.failing_wall_ms || h->undo_failing_wall_ms < v.failing_wall_ms))
		v.failing_wall_ms = h->undo_failing_wall_ms;
	LIST_EACH(node, &p->queue)
		v.n_queued++;
	peer_resources(p, count_resource_name, &v.n_resources);
	return v;
}

void core_peers(const struct core *c, bool (*each)(void *ctx, struct peer_view),
		void *ctx)
{
	const struct map *all = &c->peers.by_id;

	for (struct map_node *n = map_next(all, NULL); n; n = map_next(all, n))
		if (!each(ctx,
			  view_of_peer(c, CONTAINER_OF(n, struct peer, by_id))))
			return;
}

void core_gone_peers(const struct core *c, uint64_t wall_ms,
		     bool (*each)(void *ctx, struct peer_view), void *ctx)
{
	const struct list *gone = &c->peers.gone;

	for (struct list *node = gone->prev; node != gone; node = node->prev) {
		const struct peer *p = CONTAINER_OF(node, struct peer, of_gone);

		if (peer_left_lately(p, wall_ms) &&
		    !each(ctx, view_of_peer(c, p)))
			return;
	}
}

int core_peer_resources(const struct core *c, uint64_t peer,
			bool (*each)(void *ctx, struct bytes name), void *ctx)
{
	const struct peer *p = peers_find(&c->peers, peer);

	for (struct list *node = c->peers.gone.next;
	     !p && node != &c->peers.gone; node = node->next)
		if (CONTAINER_OF(node, struct peer, of_gone)->id == peer)
			p = CONTAINER_OF(node, struct peer, of_gone);
	if (!p)
		return E_NOTFOUND;
	peer_resources(p, each, ctx);
	return OK;
}

bool core_peer_is_read_only(const struct core *c, uint64_t peer,
			    struct bytes resource)
{
	const struct peer *p = peers_find(&c->peers, peer);

	return p && peer_is_read_only(p, resource);
}

void core_resources_named(const struct core *c, const struct gtx_filter *filter,
			  struct buf *ids)
{
	const struct map *all = &c->peers.resources;

	for (struct map_node *n = map_next(all, NULL); n;
	     n = map_next(all, n)) {
		const struct resource *r =
			CONTAINER_OF(n, struct resource, by_name);

		if (resource_matches(filter, r)) {
			buf_put(ids, r->name);
			buf_put_char(ids, '\0');
		}
	}
}

#include "tc/store/remote/store_group_impl.h"

#include "tc/store/remote/remote_group.h"

int store_kind(const char *url, enum store_kind *kind, struct buf *error)
{
	const struct remote_kind *remote;
	int rc;

	*kind = STORE_SQLITE;
	if (strcmp(url, "sqlite") == 0)
		return OK;
	rc = remote_kind_find(url, &remote, error);
	if (rc == OK)
		*kind = STORE_REMOTE;
	return rc;
}

int store_group_open(struct store_group **out, const struct mem *mem,
		     const struct store_place *place, struct buf *error)
{
	enum store_kind kind;
	int rc = store_kind(place->url, &kind, error);

	if (rc == OK && kind == STORE_REMOTE)
		return remote_group_open(out, mem, place, error);
	if (rc == OK)
		buf_put_text(error,
			     "store: a cluster needs a PostgreSQL or MariaDB "
			     "store, not sqlite");
	return rc == OK ? E_INVALID : rc;
}

int store_group_query(struct store_group *g, struct group_view *out)
{
	return g->ops->query_view(g, out);
}

int store_group_take(struct store_group *g, uint64_t epoch, uint64_t batch,
		     struct bytes node, uint64_t *taken)
{
	return g->ops->take(g, epoch, batch, node, taken);
}

int store_group_release(struct store_group *g, uint64_t epoch,
			struct bytes next)
{
	return g->ops->release(g, epoch, next);
}

int store_group_put_node(struct store_group *g, const struct group_node *node)
{
	return g->ops->put_node(g, node);
}

int store_group_nodes(struct store_group *g,
		      void (*each)(void *ctx, const struct group_node *),
		      void *ctx)
{
	return g->ops->nodes(g, each, ctx);
}

int store_group_drop_node(struct store_group *g, struct bytes name)
{
	return g->ops->drop_node(g, name);
}

int store_group_copies(struct store_group *g, enum group_copies *out)
{
	return g->ops->copies(g, out);
}

const char *store_group_error(const struct store_group *g)
{
	if (g->error.error)
		return "out of memory";
	return g->error.len ? (const char *)g->error.data : "no error";
}

void store_group_close(struct store_group *g)
{
	if (g)
		g->ops->close(g);
}

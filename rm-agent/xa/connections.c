#include "rm-agent/xa/connections.h"

#include "rm-agent/xa/resource.h"

static struct registry connections = { .lock = PTHREAD_RWLOCK_INITIALIZER };

int xa_connection_keep(struct treaty_xa *xa)
{
	xa->known.native = db_pg(xa->db) ? (const void *)db_pg(xa->db)
					 : (const void *)db_mysql(xa->db);
	return registry_keep(&connections, &xa->known);
}

void xa_connection_forget(struct treaty_xa *xa)
{
	registry_forget(&connections, &xa->known);
}

bool xa_connection_has_branch(const void *native)
{
	struct registry_entry *k = registry_find(&connections, native);
	struct treaty_xa *xa;
	bool is_active;

	if (!k)
		return false;
	xa = CONTAINER_OF(k, struct treaty_xa, known);
	pthread_mutex_lock(&xa->r->lock);
	is_active = xa->state == XA_ACTIVE;
	pthread_mutex_unlock(&xa->r->lock);
	return is_active;
}

/*
 * Refuses new branches on a MySQL or MariaDB server that acknowledges a commit before it is
 * on disk. A crash there could lose one branch of a committed transaction.
 *
 * Those settings are global, so a session cannot override them, as it does on PostgreSQL. The
 * keeper reads them every few seconds, and a branch reads them only after a bad verdict.
 */

#include "rm-agent/at/resource/resource_impl.h"

/* MariaDB's value 3 syncs more often than 1. */
static const char weak_setting_sql[] =
	"SELECT CASE WHEN @@innodb_flush_log_at_trx_commit NOT IN (1, 3)"
	" THEN 'innodb_flush_log_at_trx_commit'"
	" WHEN @@log_bin AND @@sync_binlog <> 1 THEN 'sync_binlog' ELSE '' END LIMIT 1";

static bool needs_check(const struct at_resource *r)
{
	return r->log.dialect == DIALECT_MYSQL && !r->link.weak_durability;
}

/* *name is a setting that must be 1 and is not, or empty. It lives in the arena. */
static int find_weak_setting(struct at_resource *r, struct db *db,
			     struct arena *arena, struct bytes *name)
{
	const struct db_stmt stmt = { .sql = bytes_of(weak_setting_sql) };
	struct db_result found;
	const int rc = db_exec(db, &stmt, arena, &found);

	if (rc != OK)
		return rc;
	if (found.n_rows != 1)
		return E_CORRUPT;
	*name = db_value(&found, 0, 0).data;
	r->is_durable = name->len == 0;
	return OK;
}

void durability_watch(struct at_resource *r, struct db *db)
{
	struct arena arena;
	struct bytes name;

	if (!needs_check(r))
		return;
	arena_init(&arena, &mem_heap, 0);
	(void)find_weak_setting(r, db, &arena, &name);
	arena_fini(&arena);
}

int at_resource_check_durability(struct at_resource *r)
{
	struct bytes name = { 0 };
	struct db_error error;
	struct arena arena;
	struct db *db;
	int rc;

	if (!needs_check(r) || r->is_durable)
		return OK;
	db = resource_take(r, &error, &rc);
	if (!db)
		return agent_fail(rc, "connecting: %s", error.message);
	arena_init(&arena, &mem_heap, 0);
	rc = find_weak_setting(r, db, &arena, &name);
	if (rc != OK)
		rc = resource_fail(db, rc, "reading the server's settings");
	else if (name.len > 0)
		rc = agent_fail(
			E_UNSUPPORTED,
			"refused: a crash of this server could lose a branch of a committed transaction; set %.*s = 1, or accept that loss with the setting weak_durability",
			SPAN(name));
	arena_fini(&arena);
	resource_give(r, db);
	return rc;
}

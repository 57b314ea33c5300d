#include "rm-agent/at/resource/resource_impl.h"

#include "undo/quote.h"

int at_resource_read_committed(struct at_resource *r,
			       const struct db_stmt *stmt, struct arena *arena,
			       struct db_result *out, struct db_error *error)
{
	int rc = E_CLOSED;

	/* The server may have closed every idle connection of the pool. */
	for (int i = 0; rc == E_CLOSED && i <= POOL_MAX; i++) {
		struct db *db = resource_take(r, error, &rc);

		if (!db)
			return rc;
		/* MySQL's default may be READ UNCOMMITTED. */
		if (db_dialect(db) == DIALECT_MYSQL)
			rc = db_command(
				db,
				"SET TRANSACTION ISOLATION LEVEL READ COMMITTED");
		if (rc == OK)
			rc = db_exec(db, stmt, arena, out);
		if (rc != OK)
			*error = *db_error(db);
		resource_give(r, db);
	}
	return rc;
}

bool at_resource_view_only_reads(struct at_resource *r, struct bytes schema,
				 struct bytes view, struct arena *arena)
{
	struct db_stmt stmt = { 0 };
	struct db_result none;
	struct db_error error;
	struct buf sql;
	int rc = E_CLOSED;

	buf_init(&sql, &arena->as_mem);
	buf_put_text(&sql, "SELECT 1 FROM ");
	quote_table(&sql, DIALECT_MYSQL, schema, view);
	buf_put_text(&sql, " LIMIT 0");
	if (buf_error(&sql) != OK)
		return false;
	stmt.sql = buf_bytes(&sql);
	for (int i = 0; rc == E_CLOSED && i <= POOL_MAX; i++) {
		struct db *db = resource_take(r, &error, &rc);

		if (!db)
			return false;
		rc = db_command(db, "START TRANSACTION READ ONLY");
		if (rc == OK)
			rc = db_exec(db, &stmt, arena, &none);
		if (db_command(db, "ROLLBACK") == OK)
			resource_give(r, db);
		else
			db_free(db);
	}
	return rc == OK;
}

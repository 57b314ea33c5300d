#include "rm-agent/at/resource/resource_impl.h"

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
		/* The server's default may be READ UNCOMMITTED. */
		rc = db_command(
			db, "SET TRANSACTION ISOLATION LEVEL READ COMMITTED");
		if (rc == OK)
			rc = db_exec(db, stmt, arena, out);
		if (rc != OK)
			*error = *db_error(db);
		resource_give(r, db);
	}
	return rc;
}

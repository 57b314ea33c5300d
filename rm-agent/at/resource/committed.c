#include "rm-agent/at/resource/resource_impl.h"

#include "undo/quote.h"

static int read_at_level(struct at_resource *r, const char *set_level,
			 const struct db_stmt *stmt, struct arena *arena,
			 struct db_result *out, struct db_error *error)
{
	int rc = E_CLOSED;

	/* The server may have closed every idle connection of the pool. */
	for (int i = 0; rc == E_CLOSED && i <= POOL_MAX; i++) {
		struct db *db = resource_take_unchecked(r, error, &rc);

		if (!db)
			return rc;
		if (db_dialect(db) == DIALECT_MYSQL)
			rc = db_command(db, set_level);
		if (rc == OK)
			rc = db_exec(db, stmt, arena, out);
		if (rc != OK)
			*error = *db_error(db);
		/* A query that did not run would leave its level to the next transaction. */
		if (rc != OK && db_dialect(db) == DIALECT_MYSQL &&
		    db_command(db, "ROLLBACK") != OK)
			db_free(db);
		else
			resource_give(r, db);
	}
	return rc;
}

int at_resource_read_committed(struct at_resource *r,
			       const struct db_stmt *stmt, struct arena *arena,
			       struct db_result *out, struct db_error *error)
{
	/* MySQL's default may be READ UNCOMMITTED. */
	return read_at_level(r,
			     "SET TRANSACTION ISOLATION LEVEL READ COMMITTED",
			     stmt, arena, out, error);
}

int at_resource_read_uncommitted(struct at_resource *r,
				 const struct db_stmt *stmt,
				 struct arena *arena, struct db_result *out,
				 struct db_error *error)
{
	return read_at_level(r,
			     "SET TRANSACTION ISOLATION LEVEL READ UNCOMMITTED",
			     stmt, arena, out, error);
}

struct shared_catalog *at_resource_catalog(struct at_resource *r)
{
	return &r->catalog;
}

/* The session state on which the answer to a catalog query depends. */
static int read_catalog_context(struct db *db, struct arena *arena,
				struct bytes *out)
{
	const struct db_stmt stmt = {
		.sql = BYTES(
			"SELECT CAST(CONCAT_WS('/', CURRENT_USER(), CURRENT_ROLE(), DATABASE(),"
			" @@foreign_key_checks"
			" /*!80030 , @@show_gipk_in_create_table_and_information_schema */"
			") AS BINARY)" MY_ALL_ROWS),
	};
	struct db_result r;
	int rc = db_exec(db, &stmt, arena, &r);

	if (rc == OK)
		*out = db_value(&r, 0, 0).data;
	return rc;
}

bool at_resource_read_catalog(struct at_resource *r, struct db *app_db,
			      const struct db_stmt *stmt, struct arena *arena,
			      struct db_result *out)
{
	struct bytes wanted = { 0 }, found = { 0 };
	struct db_error error;
	int rc = E_CLOSED;

	if (read_catalog_context(app_db, arena, &wanted) != OK)
		return false;
	for (int i = 0; rc == E_CLOSED && i <= POOL_MAX; i++) {
		struct db *db = resource_take_unchecked(r, &error, &rc);
		bool same;

		if (!db)
			break;
		rc = read_catalog_context(db, arena, &found);
		same = bytes_equal(wanted, found);
		if (rc == OK && !same &&
		    (!stmt->any_user || strcmp(db_facts(db).database,
					       db_facts(app_db).database) != 0))
			rc = E_DENIED;
		if (rc == OK)
			rc = db_exec(db, stmt, arena, out);
		if (rc == OK && !same && out->n_rows == 0)
			rc = E_DENIED;
		resource_give(r, db);
	}
	return rc == OK;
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
		struct db *db = resource_take_unchecked(r, &error, &rc);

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

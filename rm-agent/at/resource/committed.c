#include "rm-agent/at/resource/resource_impl.h"

#include "rm-agent/db/my/my.h"

#define SET_LEVEL "SET TRANSACTION ISOLATION LEVEL READ "

/* MySQL's limit is on a statement's time, which a busy server can exceed without any lock. */
#define MYSQL_LOCK_ATTEMPTS 3

static void roll_back_and_give(struct at_resource *r, struct db *db)
{
	if (db_command(db, "ROLLBACK") == OK || db_state(db) == DB_GONE)
		resource_give(r, db);
	else
		db_free(db);
}

int at_resource_read_committed(struct at_resource *r,
			       const struct db_stmt *stmt, struct arena *arena,
			       struct db_result *out, struct db_error *error)
{
	int rc = E_CLOSED;

	/* The server may have closed every idle connection of the pool. */
	for (int i = 0; rc == E_CLOSED && i <= POOL_MAX; i++) {
		struct db *db = resource_take_unchecked(r, error, &rc);

		if (!db)
			return rc;
		/* MySQL's default may be READ UNCOMMITTED. */
		if (db_dialect(db) == DIALECT_MYSQL)
			rc = db_command(db, SET_LEVEL "COMMITTED");
		if (rc == OK)
			rc = db_exec(db, stmt, arena, out);
		if (rc != OK)
			*error = *db_error(db);
		/* A query that did not run would leave its level to the next transaction. */
		if (rc != OK && db_dialect(db) == DIALECT_MYSQL)
			roll_back_and_give(r, db);
		else
			resource_give(r, db);
	}
	return rc;
}

/* Begins a transaction that holds the tables' metadata locks, in one round trip. The query itself
 * cannot have the limit: MySQL's lock_wait_timeout is at least a second, and its
 * MAX_EXECUTION_TIME does not cover preparing a statement. */
static int begin_with_tables(struct db *db, const struct table_read *read,
			     struct arena *arena)
{
	const bool mariadb = db_is_mariadb(db);
	struct buf texts[3], *lock = &texts[2];
	struct db_result results[ARRAY_LEN(texts)];
	size_t done;
	int rc;

	for (size_t i = 0; i < ARRAY_LEN(texts); i++)
		buf_init(&texts[i], &arena->as_mem);
	buf_put_text(&texts[0], read->uncommitted ? SET_LEVEL "UNCOMMITTED"
						  : SET_LEVEL "COMMITTED");
	buf_put_text(&texts[1], "START TRANSACTION READ ONLY");
	if (read->may_queue)
		buf_put_text(lock, "SELECT");
	else if (mariadb)
		buf_put_text(lock,
			     "SET STATEMENT lock_wait_timeout = 0 FOR SELECT");
	else
		buf_put_text(lock, "SELECT /*+ MAX_EXECUTION_TIME(20) */");
	buf_printf(lock, " 1 FROM %.*s LIMIT 0", SPAN(read->tables));
	rc = my_query_all(db, texts, ARRAY_LEN(texts), arena, results, &done);
	if (&texts[done] != lock || read->may_queue)
		return rc;
	for (int i = 1;
	     rc == E_TIMEOUT && db_error(db)->class == DB_CANCELLED &&
	     i < MYSQL_LOCK_ATTEMPTS;
	     i++)
		rc = db_command(db, buf_text(lock));
	return rc == E_TIMEOUT || rc == E_DEADLOCK ? E_AGAIN : rc;
}

int at_resource_read_tables(struct at_resource *r,
			    const struct table_read *read, struct arena *arena,
			    struct db_result *out, struct db_error *error)
{
	int rc = E_CLOSED;

	for (int i = 0; rc == E_CLOSED && i <= POOL_MAX; i++) {
		struct db *db = resource_take_unchecked(r, error, &rc);

		if (!db)
			return rc;
		rc = begin_with_tables(db, read, arena);
		if (rc == OK && read->stmt)
			rc = db_exec(db, read->stmt, arena, out);
		if (rc != OK)
			*error = *db_error(db);
		roll_back_and_give(r, db);
	}
	return rc;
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
		.keep = true,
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

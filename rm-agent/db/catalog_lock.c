#include "rm-agent/db/catalog_build.h"
#include "rm-agent/db/pg/catalog_pg_sql.h"
#include "undo/quote.h"

/* Locks a table's definition until the transaction ends; see build_lock_table(). */

static int run_on_table(struct build *b, const char *head,
			const struct bytes names[2], const char *tail)
{
	struct db_stmt stmt = { 0 };
	struct db_result none;
	struct buf sql;

	buf_init(&sql, &b->arena->as_mem);
	buf_put_text(&sql, head);
	quote_table(&sql, db_dialect(b->db), names[0], names[1]);
	buf_put_text(&sql, tail);
	stmt.sql = buf_bytes(&sql);
	return buf_error(&sql) == OK ? db_exec(b->db, &stmt, b->arena, &none)
				     : E_NOMEM;
}

/* ROW EXCLUSIVE also keeps out new triggers and foreign keys, but needs a privilege on
 * the whole table. A user without one deletes no rows, so no new cascade can matter. */
static int lock_pg_table(struct build *b, const struct bytes names[2])
{
	struct db_result r;
	int rc = build_query(
		b,
		"SELECT pg_catalog.has_table_privilege(" PG_TABLE_OID
		", 'UPDATE, DELETE')",
		names, 2, &r);

	if (rc != OK)
		return rc;
	if (db_value(&r, 0, 0).type == VALUE_NULL)
		return E_NOTFOUND;
	return value_is(db_value(&r, 0, 0), "t")
		       ? run_on_table(b, "LOCK TABLE ONLY ", names,
				      " IN ROW EXCLUSIVE MODE")
		       : run_on_table(b, "SELECT FROM ONLY ", names,
				      " LIMIT 0");
}

/* Errors about the table itself, such as its absence, are left to the catalog queries. */
static bool is_interruption(int rc)
{
	return rc == E_TIMEOUT || rc == E_DEADLOCK || rc == E_CONFLICT ||
	       rc == E_CLOSED || rc == E_NOMEM || rc == E_LIMIT ||
	       rc == E_AGAIN;
}

/* FOR UPDATE takes the metadata lock of a write. With that of a read, the write that
 * follows would deadlock with an ALTER TABLE that waits for this transaction. */
static int lock_my_table(struct build *b, const struct bytes names[2])
{
	int rc =
		run_on_table(b, "SELECT 1 FROM ", names, " LIMIT 0 FOR UPDATE");

	if (rc == E_DENIED || rc == E_UNSUPPORTED)
		rc = run_on_table(b, "SELECT 1 FROM ", names, " LIMIT 0");
	return is_interruption(rc) ? rc : OK;
}

int build_lock_table(struct build *b, struct bytes schema, struct bytes name)
{
	const struct bytes names[2] = { schema, name };

	if (db_state(b->db) != DB_IN_TX && db_autocommit(b->db))
		return OK;
	if (db_dialect(b->db) == DIALECT_MYSQL)
		return lock_my_table(b, names);
	if (db_dialect(b->db) == DIALECT_POSTGRES && b->shape_only)
		return lock_pg_table(b, names);
	return OK;
}

#include "tc/cli/mysql/pause.h"

#include "tc/cli/say.h"
#include "undo/quote.h"
#include "undo/undo_log.h"

#include <stdio.h>

#define IS_PAUSED "id = 1 AND coordinator LIKE '%" UNDO_HOME_PAUSED "'"

static const char *table_statement(struct arena *arena, const char *before,
				   struct bytes table, const char *after)
{
	struct buf sql;

	buf_init(&sql, &arena->as_mem);
	buf_put_text(&sql, before);
	quote_name(&sql, DIALECT_MYSQL, table);
	buf_put_text(&sql, after);
	return buf_text(&sql);
}

bool pause_init(struct pause *p, struct admin *a)
{
	struct arena *arena = &a->cli->arena;
	const char *why = NULL;
	struct bytes home;
	struct db_result r;

	/* Seata's undo table lacks the column "part". */
	if (capture_query(
		    a->db,
		    "SELECT TABLE_NAME, CONCAT(TABLE_NAME, '_home'), SUM(COLUMN_NAME = 'part') FROM information_schema.COLUMNS"
		    " WHERE TABLE_SCHEMA = DATABASE() AND COLUMN_NAME IN ('rollback_info', 'log_status', 'part')"
		    " GROUP BY TABLE_NAME HAVING SUM(COLUMN_NAME <> 'part') = 2 ORDER BY 3",
		    NULL, arena, &r) != OK)
		why = db_error(a->db)->message;
	else if (r.n_rows == 0)
		why = "this user sees no undo table; if no proxy or service has used this database yet, run the command without a drain";
	else if (value_number(db_value(&r, 0, 2)) == 0)
		why = "this database has an undo table of Seata's clients, which a drain cannot pause; stop the services instead, or drop that table if it is no longer used";
	else if (r.n_rows > 1)
		why = "this database has several undo tables; give all services the same undo_table, and drop the others once they are empty";
	if (why) {
		complain("the command was not started: %s", why);
		return false;
	}
	home = db_value(&r, 0, 1).data;
	*p = (struct pause){
		.lock = table_statement(arena, "SELECT 1 FROM ", home,
					" WHERE " IS_PAUSED
					" LOCK IN SHARE MODE"),
		.mark = table_statement(
			arena, "INSERT INTO ", home,
			" (id, coordinator) VALUES (1, '" UNDO_HOME_PAUSED
			"') ON DUPLICATE KEY UPDATE coordinator ="
			" IF(" IS_PAUSED
			", coordinator, CONCAT(coordinator, '" UNDO_HOME_PAUSED
			"'))"),
		.unmark = table_statement(
			arena, "UPDATE ", home,
			" SET coordinator = TRIM(TRAILING '" UNDO_HOME_PAUSED
			"' FROM coordinator) WHERE id = 1"),
		.holders = table_statement(arena, "SELECT DISTINCT xid FROM ",
					   db_value(&r, 0, 0).data,
					   " WHERE log_status = 0"),
	};
	return true;
}

int pause_hold(const struct pause *p, struct admin *a, unsigned lease_ms)
{
	struct db_result r = { 0 };
	char limits[80];
	int rc;

	if (db_state(a->db) == DB_IN_TX)
		return db_command(a->db, "DO 0");
	/* Writers queue behind a request for the row, so it gives up soon. */
	(void)snprintf(
		limits, sizeof limits,
		"SET SESSION innodb_lock_wait_timeout = 1, wait_timeout = %u",
		lease_ms / 1000);
	rc = db_command(a->db, limits);
	/* An agent may take the row over between the mark and the lock. */
	while (rc == OK) {
		rc = db_command(
			a->db,
			"SET TRANSACTION ISOLATION LEVEL READ COMMITTED");
		if (rc == OK)
			rc = db_begin(a->db);
		if (rc == OK)
			rc = capture_query(a->db, p->lock, NULL, &a->cli->arena,
					   &r);
		if (rc == OK && r.n_rows > 0)
			return OK;
		if (db_rollback(a->db) == OK && rc == OK)
			rc = db_command(a->db, p->mark);
	}
	return rc == E_DEADLOCK ? E_TIMEOUT : rc;
}

int pause_end(const struct pause *p, struct admin *a)
{
	const int rc = db_rollback(a->db);

	return rc == OK ? db_command(a->db, p->unmark) : rc;
}

#include "tests/live/support/at_world.h"

#include <treaty/pq.h>
#include <treaty/sqlite.h>

#include <setjmp.h>
#include <stdarg.h>
#include <stdlib.h>

#include <cmocka.h>

#include "rm-agent/at/postgres/audit.h"

/* Writes that the engine does not predict must not commit, and harmless statements
 * must. The oracle is a second connection. */

enum { PG, MY, LITE };

static const struct treaty_at_options options = { .no_thread = true };

static void open_with_ledger(struct at_world *w, int which)
{
	world_open(w, world_dsn(which), &options);
	world_sql(
		w,
		which == PG
			? "DROP TABLE IF EXISTS child, ledger, t CASCADE"
			: "DROP TABLE IF EXISTS child;\nDROP TABLE IF EXISTS ledger");
	world_fill(w);
	world_sql(w,
		  "CREATE TABLE ledger (id int NOT NULL PRIMARY KEY, n int);\n"
		  "INSERT INTO ledger VALUES (1, 100);\n"
		  "CREATE TABLE child (id int NOT NULL PRIMARY KEY, t int,"
		  " FOREIGN KEY (t) REFERENCES t (id) ON DELETE CASCADE);\n"
		  "INSERT INTO child VALUES (1, 2)");
	if (which == LITE)
		world_exec(w, "PRAGMA foreign_keys = ON", OK);
	if (which == PG)
		world_sql(
			w,
			"DROP FUNCTION IF EXISTS fee, book CASCADE;\n"
			"CREATE FUNCTION fee(int, int) RETURNS int LANGUAGE sql AS"
			" 'UPDATE ledger SET n = n + 1 RETURNING $2';\n"
			"CREATE OPERATOR ### (LEFTARG = int, RIGHTARG = int, FUNCTION = fee);\n"
			"CREATE FUNCTION book() RETURNS trigger LANGUAGE plpgsql AS"
			" 'BEGIN UPDATE ledger SET n = n + 1; RETURN NEW; END'");
}

/* Runs one statement for each line, up to the first failure. */
static int run_lines(struct at_world *w, const char *script, bool by_libpq)
{
	char *copy = strdup(script), *rest = copy;
	int rc = OK;

	while (rc == OK && rest) {
		const char *sql = strsep(&rest, "\n");
		const bool must_fail = sql[0] == '!';

		sql += must_fail;
		if (by_libpq) {
			PQclear(treaty_PQexec(w->native, sql));
			rc = treaty_at_error(w->at)->code;
		} else {
			rc = treaty_at_exec(w->at, sql, NULL, 0, NULL);
		}
		if (must_fail) {
			assert_int_not_equal(rc, OK);
			rc = OK;
		}
	}
	free(copy);
	return rc;
}

static int64_t total(struct at_world *w)
{
	return world_count(
		w,
		"SELECT (SELECT sum(n) FROM t) + 1000 * (SELECT coalesce(sum(n), 0) FROM ledger)"
		" + 1000000 * (SELECT count(*) FROM child)");
}

/* The script ends with `expected`, and a global rollback restores everything. */
static void play(struct at_world *w, const char *script, int expected,
		 bool by_libpq)
{
	const int64_t before = total(w);
	struct treaty_tx *tx = at_desk_begin(&w->desk);
	int rc = run_lines(w, script, by_libpq);

	if (rc != expected)
		fail_msg("%s: %s: %s", script, err_name(rc),
			 treaty_at_error(w->at)->message);
	if (db_state(w->at->db) != DB_IDLE)
		assert_int_equal(treaty_at_rollback(w->at), OK);
	assert_int_equal(at_desk_rollback(&w->desk, tx), 0);
	assert_int_equal(total(w), before);
}

static void play_all(struct at_world *w, const char *const *scripts, size_t n,
		     int expected)
{
	for (size_t i = 0; i < n; i++) {
		play(w, scripts[i], expected, false);
		if (w->dialect == DIALECT_POSTGRES)
			play(w, scripts[i], expected, true);
	}
}

#define BUMP "UPDATE t SET n = n + 1 WHERE id = 1"

static void test_postgresql_notices_every_form_of_call(void **state)
{
	static const char *const scripts[] = {
		"SELECT reverse(7)",
		"SELECT t.charge FROM t",
		"SELECT 1 ### 2",
		"SELECT 1; SELECT 1 ### 2",
		"SELECT fees(n) FROM t",
		"SELECT t::int FROM t",
		"SELECT 1::paid",
		"SELECT query_to_xml('SELECT fee(1, 1)', true, true, '')",
		"SELECT quiet()",
		"SELECT t.wipe FROM t",
		"SELECT 1 ### 2 FROM t WHERE id = 1 FOR UPDATE",
		"UPDATE t SET n = n ### 2 WHERE id = 1",
		"UPDATE t SET n = 0 WHERE id = (SELECT 1 ### 9)",
		"DELETE FROM t WHERE id = 2 RETURNING 1 ### 1",
		"INSERT INTO child VALUES (5, 1 ### 1)",
		"INSERT INTO child VALUES (5 ### 5, NULL)",
		"INSERT INTO ledger VALUES (2, 1 ### 1)",
		("WITH u AS (" BUMP " RETURNING n) SELECT n ### 1 FROM u"),
		"BEGIN\nSELECT 1 ### 2\nCOMMIT",
		"BEGIN\nSELECT 1 ### 2\nUPDATE ledger SET n = 0\nCOMMIT",
		("BEGIN\n" BUMP
		 "\nSAVEPOINT s\nSELECT 1 ### 2\nRELEASE s\nCOMMIT"),
		"BEGIN\nDECLARE c CURSOR FOR SELECT 1 ### 2\nFETCH c\nCOMMIT",
	};
	struct at_world w;

	(void)state;
	open_with_ledger(&w, PG);
	world_sql(
		&w,
		"CREATE FUNCTION reverse(int) RETURNS int LANGUAGE sql AS 'SELECT fee(1, 1)';\n"
		"CREATE FUNCTION charge(t) RETURNS int LANGUAGE sql AS 'SELECT fee(1, 1)';\n"
		"CREATE FUNCTION wipe(t) RETURNS int LANGUAGE sql AS 'TRUNCATE ledger; SELECT 1';\n"
		"CREATE FUNCTION quiet() RETURNS int STABLE LANGUAGE sql AS 'SELECT fee(1, 1)';\n"
		"CREATE AGGREGATE fees(int) (SFUNC = fee, STYPE = int);\n"
		"CREATE CAST (t AS int) WITH FUNCTION charge(t);\n"
		"CREATE DOMAIN paid AS int CHECK (fee(1, VALUE) > 0)");
	play_all(&w, scripts, ARRAY_LEN(scripts), E_UNSUPPORTED);
	assert_int_equal(treaty_at_one_trip(w.at, true), OK);
	play(&w, BUMP "\n" BUMP "\nUPDATE t SET n = n ### 2 WHERE id = 1",
	     E_UNSUPPORTED, false);
	play(&w, BUMP "\n" BUMP "\n" BUMP " AND 1 ### 2 = 3", E_UNSUPPORTED,
	     false);
	world_close(&w);
}

static void test_postgresql_accepts_what_leaves_no_rows(void **state)
{
	static const char *const scripts[] = {
		"SELECT nextval('counter')",
		"SELECT t.jot, t.hold FROM t",
		"UPDATE t SET n = t.jot + t.hold WHERE id = 1",
		"INSERT INTO child VALUES (5, 1), (6, NULL)\nUPDATE child SET t = 2",
		"DELETE FROM t WHERE id = 2\nDELETE FROM t WHERE id = 1",
		"BEGIN\nSHOW work_mem\nSET TRANSACTION ISOLATION LEVEL SERIALIZABLE\n" BUMP
		"\nCOMMIT",
		"BEGIN READ ONLY\nSELECT 1\nCOMMIT",
		"BEGIN\nINSERT INTO notes VALUES (1)\n" BUMP
		"\nSELECT t.hold FROM t\nCOMMIT",
		"BEGIN\nSAVEPOINT s\n" BUMP
		"\nSELECT 1 ### 2\nROLLBACK TO s\n" BUMP "\nCOMMIT",
		"BEGIN\nSAVEPOINT s\n!INSERT INTO t VALUES (7, 1), (1, 1)\nROLLBACK TO s\n" BUMP
		"\nCOMMIT",
		/* EXPLAIN locks a table whose counters are not flushed yet. */
		"UPDATE ledger SET n = 1\nBEGIN\nEXPLAIN DELETE FROM ledger\nSELECT t.hold FROM t\nCOMMIT",
	};
	struct treaty_tx *tx;
	struct at_world w;

	(void)state;
	open_with_ledger(&w, PG);
	world_exec(&w, "CREATE TEMP TABLE notes (n int)", OK);
	world_sql(
		&w,
		"CREATE SEQUENCE counter;\n"
		"CREATE FUNCTION jot(t) RETURNS int LANGUAGE plpgsql AS"
		" 'BEGIN INSERT INTO notes VALUES (1); RETURN 1; END';\n"
		"CREATE FUNCTION hold(t) RETURNS int LANGUAGE sql AS 'SELECT n FROM ledger FOR UPDATE'");
	play_all(&w, scripts, ARRAY_LEN(scripts), OK);

	/* Writes before and after the global transaction are the application's own. */
	assert_int_equal(run_lines(&w, "BEGIN\nSELECT fee(1, 1)", false), OK);
	tx = at_desk_begin(&w.desk);
	world_exec(&w, "SELECT 1", OK);
	assert_int_equal(at_desk_rollback(&w.desk, tx), 0);
	assert_int_equal(
		run_lines(&w, "UPDATE ledger SET n = n + 1\nCOMMIT", false),
		OK);
	assert_int_equal(world_count(&w, "SELECT n FROM ledger"), 102);
	world_close(&w);
}

static void test_only_its_own_catalog_change_is_a_truncate(void **state)
{
	struct treaty_tx *tx;
	struct at_world w;

	(void)state;
	open_with_ledger(&w, PG);
	tx = at_desk_begin(&w.desk);
	assert_int_equal(run_lines(&w, "BEGIN\nLOCK child", false), OK);
	world_sql(&w, "GRANT SELECT ON ledger TO PUBLIC");
	assert_int_equal(run_lines(&w,
				   "LOCK ledger\nSELECT 1 FROM ledger\nCOMMIT",
				   false),
			 OK);
	assert_int_equal(at_desk_rollback(&w.desk, tx), 0);
	world_sql(
		&w,
		"CREATE FUNCTION emptied(t) RETURNS int LANGUAGE sql AS 'TRUNCATE ledger; SELECT 1'");
	play(&w,
	     "BEGIN\nSAVEPOINT s\nSELECT t.emptied FROM t\nRELEASE s\nCOMMIT",
	     E_UNSUPPORTED, false);
	world_close(&w);
}

static void test_a_chained_commit_is_audited(void **state)
{
	static const struct {
		const char *inside, *end;
		int expected;
	} cases[] = {
		{ "BEGIN\nSELECT 1 ### 2", "COMMIT AND CHAIN", E_UNSUPPORTED },
		{ "BEGIN\nSELECT 1 ### 2", "PREPARE TRANSACTION 'x'",
		  E_UNSUPPORTED },
		{ "BEGIN\nSELECT 1 ### 2", "ROLLBACK AND CHAIN", OK },
		{ "BEGIN\nSELECT 1", "COMMIT AND CHAIN", OK },
	};
	struct at_world w;

	(void)state;
	open_with_ledger(&w, PG);
	for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
		struct treaty_tx *tx = at_desk_begin(&w.desk);

		assert_int_equal(run_lines(&w, cases[i].inside, false), OK);
		assert_int_equal(at_desk_rollback(&w.desk, tx), 0);
		world_exec(&w, cases[i].end, cases[i].expected);
		world_exec(&w, "ROLLBACK", OK);
		assert_int_equal(world_count(&w, "SELECT n FROM ledger"), 100);
	}
	world_close(&w);
}

/* The engine starts a write over if the table has changed since it was described. */
static void test_a_restarted_write_is_audited(void **state)
{
	static const char *const scripts[] = {
		"BEGIN\nDELETE FROM t WHERE id = 2\nSELECT 1 ### 2\nCOMMIT",
		"BEGIN\nWITH u AS (" BUMP ") SELECT 1\nSELECT 1 ### 2\nCOMMIT",
	};

	(void)state;
	for (size_t i = 0; i < ARRAY_LEN(scripts); i++) {
		struct at_world w;

		open_with_ledger(&w, PG);
		play(&w, BUMP "\nDELETE FROM t WHERE id = 2", OK, false);
		world_sql(&w, "ALTER TABLE t ADD extra int");
		play(&w, scripts[i], E_UNSUPPORTED, false);
		world_close(&w);
	}
}

/* Locks a row unpredictably, so that the server runs the audit. */
#define AUDITED_COMMIT "\nSELECT t.hold FROM t\nCOMMIT"

/* Each case starts on a connection that has written only t. The server rarely flushes
 * its counters between .before and .script; the outcome is the same if it does. */
static void test_earlier_writes_do_not_affect_the_audit(void **state)
{
	enum how { BYPASSING, OUTSIDE, INSIDE };
	static const struct {
		const char *before, *script;
		enum how how;
		int expected;
	} cases[] = {
		{ "UPDATE ledger SET n = 1", "UPDATE ledger SET n = 2",
		  BYPASSING, OK },
		{ "UPDATE ledger SET n = 1", "INSERT INTO ledger VALUES (2, 2)",
		  BYPASSING, OK },
		{ "UPDATE ledger SET n = 1",
		  "WITH u AS (UPDATE ledger SET n = 2 RETURNING n) SELECT * FROM u",
		  BYPASSING, OK },
		{ "UPDATE child SET t = 2", "DELETE FROM t WHERE id = 1",
		  BYPASSING, OK },
		{ "INSERT INTO parts VALUES (1)",
		  "INSERT INTO parts VALUES (2)", BYPASSING, OK },
		{ "UPDATE ledger SET n = 1", "EXPLAIN DELETE FROM ledger",
		  OUTSIDE, OK },
		{ "SELECT fee(1, 1)", "EXPLAIN DELETE FROM ledger", OUTSIDE,
		  OK },
		{ "SELECT tip()", "EXPLAIN DELETE FROM ledger", INSIDE, OK },
		{ "DELETE FROM t WHERE id = 2", "EXPLAIN DELETE FROM child",
		  INSIDE, OK },
		{ "INSERT INTO parts VALUES (1)", "EXPLAIN DELETE FROM parts",
		  INSIDE, OK },
		{ "UPDATE ledger SET n = 1",
		  "SELECT 1 ### 2\nUPDATE ledger SET n = 2", BYPASSING,
		  E_UNSUPPORTED },
		{ "UPDATE ledger SET n = 1",
		  "SELECT 1 ### 2\nUPDATE ledger SET n = 2", INSIDE,
		  E_UNSUPPORTED },
	};

	(void)state;
	for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
		struct treaty_tx *tx = NULL;
		struct at_world w;
		struct buf script;

		open_with_ledger(&w, PG);
		world_sql(
			&w,
			"DROP TABLE IF EXISTS parts;\n"
			"CREATE TABLE parts (id int PRIMARY KEY) PARTITION BY RANGE (id);\n"
			"CREATE TABLE part PARTITION OF parts DEFAULT;\n"
			"CREATE OR REPLACE FUNCTION tip() RETURNS int LANGUAGE sql AS 'SELECT fee(1, 1)';\n"
			"CREATE FUNCTION hold(t) RETURNS int LANGUAGE sql AS 'SELECT n FROM ledger FOR UPDATE'");
		assert_int_equal(treaty_at_trust_function(w.at, "tip"), OK);
		play(&w, "BEGIN\n" BUMP "\nCOMMIT", OK, false);
		assert_true(written_of(w.at)->complete);

		if (cases[i].how == INSIDE)
			tx = at_desk_begin(&w.desk);
		if (cases[i].how == BYPASSING)
			assert_int_equal(db_command(w.at->db, cases[i].before),
					 OK);
		else
			world_exec(&w, cases[i].before, OK);
		if (tx)
			assert_int_equal(at_desk_rollback(&w.desk, tx), 0);

		buf_init(&script, &mem_heap);
		buf_printf(&script, "BEGIN\n" BUMP "\n%s" AUDITED_COMMIT,
			   cases[i].script);
		play(&w, buf_text(&script), cases[i].expected, false);
		play(&w, buf_text(&script), cases[i].expected, true);
		buf_fini(&script);
		world_close(&w);
	}
}

/* Too high a prediction would hide a write, and too low a one costs an audit. */
static void test_the_command_counter_is_predicted(void **state)
{
	static const char *const scripts[] = {
		BUMP,
		"UPDATE t SET n = 1 WHERE false\nDELETE FROM child",
		"INSERT INTO child VALUES (5, 1), (6, NULL), (7, 1)",
		"SELECT * FROM t WHERE id = 1 FOR UPDATE\n" BUMP,
		"SELECT * FROM t, ledger FOR UPDATE OF t\n" BUMP,
		"SELECT * FROM t ORDER BY n LIMIT 1 FOR UPDATE\n" BUMP,
	};
	struct at_world w;

	(void)state;
	open_with_ledger(&w, PG);
	for (size_t i = 0; i < ARRAY_LEN(scripts); i++) {
		struct treaty_tx *tx = at_desk_begin(&w.desk);
		uint64_t predicted;

		world_exec(&w, "BEGIN", OK);
		assert_int_equal(run_lines(&w, scripts[i], false), OK);
		assert_true(audit_of(w.at)->reads_cmin);
		predicted = audit_of(w.at)->commands;
		world_exec(&w, "COMMIT", OK);
		assert_int_equal(
			world_count(
				&w,
				"SELECT cmin::text::int FROM undo_log WHERE log_status = 0"),
			predicted);
		assert_int_equal(at_desk_rollback(&w.desk, tx), 0);
	}
	world_close(&w);
}

static void test_trusted_code_keeps_running(void **state)
{
	struct treaty_tx *tx;
	struct at_world w;

	(void)state;
	open_with_ledger(&w, PG);
	world_sql(
		&w,
		"CREATE FUNCTION tip(t) RETURNS int LANGUAGE sql AS 'SELECT fee(1, 1)';\n"
		"CREATE VIEW tips AS SELECT tip(t) FROM t WHERE id = 1");
	assert_int_equal(treaty_at_trust_function(w.at, "public.tip"), OK);
	tx = at_desk_begin(&w.desk);
	assert_int_equal(
		run_lines(
			&w,
			"SELECT * FROM tips\nSELECT * FROM tips\nUPDATE t SET n = t.tip WHERE id = 1\n"
			"BEGIN\n" BUMP
			"\nSELECT * FROM tips\nCOMMIT\n!SELECT 1 ### 2",
			false),
		OK);
	assert_int_equal(treaty_at_trust_function(w.at, "fee"), OK);
	world_exec(&w, "SELECT 1 ### 2", OK);
	assert_int_equal(at_desk_rollback(&w.desk, tx), 0);
	assert_int_equal(world_count(&w, "SELECT n FROM ledger"), 105);
	world_close(&w);
}

static void test_mysql_does_not_rely_on_a_declaration(void **state)
{
	static const char *const refused[] = {
		"SELECT fee(1)",
		"SELECT * FROM fees",
		"SET @a = fee(1)",
		"SET autocommit = 1, @a = fee(1)",
		"SHOW TABLES WHERE (SELECT f FROM fees) = 2",
		"EXPLAIN SELECT * FROM t WHERE id = (SELECT f FROM fees)",
		"EXECUTE IMMEDIATE 'SELECT ?' USING fee(1)",
		"PREPARE p FROM concat('SELECT ', fee(1))",
		"SELECT fee(n) FROM t WHERE id = 1 FOR UPDATE",
		(BUMP "\nUPDATE t SET n = fee(n) WHERE id = 1"),
		("BEGIN\n" BUMP "\nSELECT fee(1)"),
	};
	static const char *const accepted[] = {
		"SELECT balance() FROM t GROUP BY n",
		"SELECT scratch()",
		"SHOW TABLES WHERE (SELECT n FROM ledger) = 2",
		"EXPLAIN UPDATE t, ledger SET t.n = 1, ledger.n = 1",
		"EXECUTE IMMEDIATE 'SELECT ?' USING ascii('a')",
		"CREATE TEMPORARY TABLE copy (KEY (n)) SELECT n FROM ledger",
		"UPDATE t SET n = balance()",
		"BEGIN\n!SELECT fee(1)\n!COMMIT",
	};
	struct at_world w;

	(void)state;
	open_with_ledger(&w, MY);
	world_sql(
		&w,
		"CREATE FUNCTION fee(x int) RETURNS int DETERMINISTIC READS SQL DATA"
		" BEGIN UPDATE ledger SET n = n + 1; RETURN x; END;\n"
		"CREATE FUNCTION balance() RETURNS int READS SQL DATA RETURN (SELECT n FROM ledger);\n"
		"CREATE FUNCTION scratch() RETURNS int READS SQL DATA BEGIN"
		" CREATE TEMPORARY TABLE IF NOT EXISTS notes (n int);"
		" INSERT INTO notes VALUES (1); RETURN 1; END;\n"
		"CREATE VIEW fees AS SELECT fee(1) AS f");
	play_all(&w, refused, ARRAY_LEN(refused), E_UNSUPPORTED);
	play_all(&w, accepted, ARRAY_LEN(accepted), OK);
	play(&w, "SET sql_select_limit = 1\nSELECT fee(1)", E_UNSUPPORTED,
	     false);
	world_exec(&w, "UPDATE ledger SET n = @@sql_select_limit", OK);
	assert_int_equal(world_count(&w, "SELECT n FROM ledger"), 1);
	world_close(&w);
}

/* The server counts a statement twice if it has to prepare it again after DDL. It also prepares
 * new queries again, and the engine's. None of that may excuse a write, or look like one. */
static void test_mysql_tells_a_repeated_statement_from_a_write(void **state)
{
	static const struct {
		const char *sql;
		int expected;
	} cases[] = {
		{ "UPDATE t SET n = n * fee(1) WHERE id = 1", E_UNSUPPORTED },
		{ "UPDATE t SET n = n * fee(1) WHERE id = ?", E_UNSUPPORTED },
		{ "UPDATE t SET n = n + fee((SELECT count(*) FROM child)) WHERE id = ?",
		  E_UNSUPPORTED },
		{ "INSERT INTO t (id, n) VALUES (6 + ?, enter())",
		  E_UNSUPPORTED },
		{ "UPDATE t SET n = n * entries() WHERE id = 1", OK },
		{ "UPDATE t SET n = n + entries() WHERE id = ?", OK },
		{ "INSERT INTO t (id, n) VALUES (6 + ?, entries())", OK },
		{ "DELETE FROM t WHERE id = ? * entries()", OK },
	};
	static const char *const before[] = { "DO 0", "DO 0", "FLUSH TABLES",
					      "ALTER TABLE t COMMENT 'x'" };
	const struct treaty_value id = treaty_int(1);
	struct at_world w;

	(void)state;
	open_with_ledger(&w, MY);
	world_sql(
		&w,
		"DROP FUNCTION IF EXISTS fee;\n"
		"CREATE FUNCTION fee(x int) RETURNS int DETERMINISTIC READS SQL DATA"
		" BEGIN UPDATE ledger SET n = n + 1; RETURN x; END;\n"
		"CREATE FUNCTION enter() RETURNS int DETERMINISTIC READS SQL DATA"
		" BEGIN INSERT INTO ledger VALUES (2, 2); RETURN 1; END;\n"
		"CREATE FUNCTION entries() RETURNS int DETERMINISTIC READS SQL DATA BEGIN"
		" DECLARE x int; SELECT count(*) INTO x FROM ledger; RETURN x; END");
	for (size_t i = 0; i < ARRAY_LEN(cases); i++)
		for (size_t k = 0; k < ARRAY_LEN(before); k++) {
			const char *sql = cases[i].sql;
			const int64_t sum = total(&w);
			struct treaty_tx *tx;
			int rc;

			world_sql(&w, before[k]);
			tx = at_desk_begin(&w.desk);
			rc = treaty_at_exec(w.at, sql, &id,
					    strchr(sql, '?') ? 1 : 0, NULL);
			if (rc != cases[i].expected)
				fail_msg("%s, run %zu: %s: %s", sql, k,
					 err_name(rc),
					 treaty_at_error(w.at)->message);
			if (rc != OK)
				assert_non_null(
					strstr(treaty_at_error(w.at)->message,
					       "changed rows"));
			assert_int_equal(at_desk_rollback(&w.desk, tx), 0);
			assert_int_equal(total(&w), sum);
		}
	world_close(&w);
}

static void charge_fee(sqlite3_context *ctx, int n, sqlite3_value **args)
{
	(void)n;
	(void)args;
	sqlite3_result_int(ctx, sqlite3_exec(sqlite3_context_db_handle(ctx),
					     "UPDATE ledger SET n = n + 1",
					     NULL, NULL, NULL));
}

static void test_sqlite_notices_a_function_of_the_program(void **state)
{
	struct at_world w;

	(void)state;
	open_with_ledger(&w, LITE);
	assert_int_equal(sqlite3_create_function(w.native, "fee", 0,
						 SQLITE_UTF8, NULL, charge_fee,
						 NULL, NULL),
			 SQLITE_OK);
	play(&w, "UPDATE t SET n = fee() WHERE id = 1", E_UNSUPPORTED, false);
	play(&w, "BEGIN\nSELECT fee()", E_UNSUPPORTED, false);
	world_close(&w);
}

/* Makes the connection believe that t has no trigger, foreign key or function. */
static void blind(struct at_world *w)
{
	struct target *t;

	play(w, "UPDATE ledger SET n = 0", OK,
	     false); /* refreshes the caches */
	assert_int_equal(targets_get(&w->at->targets, w->at->db, BYTES(""),
				     BYTES("t"), &t),
			 OK);
	t->cat.n_reasons = t->cat.n_links = 0;
	t->cat.current_sql = BYTES("");
	t->cat.cascades = t->cat.triggers = false;
	t->cat.verdict = t->cat.on_insert = t->cat.on_update =
		t->cat.on_delete = CATALOG_OK;
}

static void test_the_server_reports_what_the_catalog_withholds(void **state)
{
	static const struct {
		int which;
		const char *setup, *write;
	} cases[] = {
		{ PG,
		  "CREATE TRIGGER b AFTER UPDATE ON t FOR EACH ROW EXECUTE FUNCTION book()",
		  BUMP },
		{ PG,
		  "CREATE CONSTRAINT TRIGGER b AFTER UPDATE ON t INITIALLY DEFERRED"
		  " FOR EACH ROW EXECUTE FUNCTION book()",
		  BUMP },
		{ PG, "ALTER TABLE t ALTER n SET DEFAULT fee(1, 1)",
		  "INSERT INTO t (id) VALUES (3)" },
		{ MY,
		  "CREATE TRIGGER b AFTER UPDATE ON t FOR EACH ROW UPDATE ledger SET n = n + 1",
		  BUMP },
		{ MY,
		  "CREATE TRIGGER b AFTER INSERT ON t FOR EACH ROW DELETE FROM ledger",
		  "INSERT INTO t (id) VALUES (3)" },
		{ LITE,
		  "CREATE TRIGGER b AFTER UPDATE ON t BEGIN UPDATE ledger SET n = n + 1; END",
		  BUMP },
		{ LITE, "", "DELETE FROM t WHERE id = 2" },
		{ PG, "", "DELETE FROM t WHERE id = 2" },
	};

	(void)state;
	for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
		struct at_world w;

		open_with_ledger(&w, cases[i].which);
		world_sql(&w, cases[i].setup);
		for (int explicit = 0; explicit <= 1; explicit++) {
			const int64_t before = total(&w);
			struct treaty_tx *tx;
			int rc;

			blind(&w);
			tx = at_desk_begin(&w.desk);
			if (explicit)
				world_exec(&w, "BEGIN", OK);
			rc = run_lines(&w, cases[i].write, false);
			if (explicit && rc == OK)
				rc = treaty_at_commit(w.at);
			assert_int_equal(rc, E_UNSUPPORTED);
			assert_non_null(strstr(treaty_at_error(w.at)->message,
					       "or foreign key changed rows"));
			assert_int_not_equal(treaty_at_commit(w.at), OK);
			assert_int_equal(total(&w), before);
			assert_int_equal(at_desk_rollback(&w.desk, tx), 0);
		}
		world_close(&w);
	}
}

static void test_a_select_limit_hides_no_counter(void **state)
{
	struct at_world w;

	(void)state;
	open_with_ledger(&w, MY);
	world_sql(&w, "CREATE FUNCTION toll() RETURNS int READS SQL DATA"
		      " BEGIN UPDATE ledger SET n = n + 1; RETURN 1; END");
	world_exec(&w, "SET sql_select_limit = 0", OK);
	play(&w, "UPDATE t SET n = toll()", E_UNSUPPORTED, false);
	play(&w, BUMP, OK, false);
	world_exec(&w, "SET sql_select_limit = 2", OK);
	play(&w, "SELECT toll()", E_UNSUPPORTED, false);
	world_exec(&w, "UPDATE t SET n = @@sql_select_limit", OK);
	assert_int_equal(world_sum(&w), 4);
	world_close(&w);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(test_postgresql_notices_every_form_of_call),
		cmocka_unit_test(test_postgresql_accepts_what_leaves_no_rows),
		cmocka_unit_test(test_mysql_does_not_rely_on_a_declaration),
		cmocka_unit_test(
			test_mysql_tells_a_repeated_statement_from_a_write),
		cmocka_unit_test(test_sqlite_notices_a_function_of_the_program),
		cmocka_unit_test(
			test_only_its_own_catalog_change_is_a_truncate),
		cmocka_unit_test(test_a_chained_commit_is_audited),
		cmocka_unit_test(test_a_restarted_write_is_audited),
		cmocka_unit_test(test_the_command_counter_is_predicted),
		cmocka_unit_test(test_trusted_code_keeps_running),
		cmocka_unit_test(test_earlier_writes_do_not_affect_the_audit),
		cmocka_unit_test(
			test_the_server_reports_what_the_catalog_withholds),
		cmocka_unit_test(test_a_select_limit_hides_no_counter),
	};

	return cmocka_run_group_tests(tests, servers_up, servers_down);
}

#include "base/log.h"
#include "tests/live/support/at_world.h"
#include "tests/live/support/live.h"
#include "tests/random/dice.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>

#include <cmocka.h>
#include <treaty/sqlite.h>

/*
 * Generates what a program can do to its SQLite connection around a write: interrupts,
 * authorizers, pragmas, savepoints, open queries and VACUUM. The oracles are a dump from before
 * the global transaction, and a twin without Treaty. SEED=n draws other cases.
 */

static const char schema[] =
	"PRAGMA foreign_keys = ON;\n"
	"CREATE TABLE p (id INTEGER PRIMARY KEY, u UNIQUE, n);\n"
	"CREATE TABLE c (id INTEGER PRIMARY KEY, p REFERENCES p ON DELETE CASCADE);\n"
	"CREATE TABLE l (n)";
static const char rows[] =
	"DELETE FROM c;\nDELETE FROM p;\nDELETE FROM l;\n"
	"INSERT INTO p VALUES (1, 1, 10), (2, 2, NULL);\n"
	"INSERT INTO c VALUES (1, 1);\nINSERT INTO l VALUES (1), (2)";
static const char dump_sql[] =
	"SELECT 'p', * FROM p UNION ALL SELECT 'c', *, '' FROM c "
	"UNION ALL SELECT 'l', *, '', '' FROM l ORDER BY 1, 2";

static const char *const writes[] = {
	"UPDATE p SET n = coalesce(n, 0) + 1",
	"DELETE FROM p WHERE id = 1",
	"INSERT INTO p (n) VALUES (3)",
	"INSERT INTO p VALUES (7, 2, 0) ON CONFLICT (u) DO UPDATE SET n = 5",
	"REPLACE INTO c VALUES (1, 2)",
	"DELETE FROM l RETURNING n",
	"INSERT INTO p VALUES (8, 8, 0), (9, 8, 0)", /* fails at its second row */
};

/* The statements before and after a write. The program ignores their errors. */
static const char *const frames[][2] = {
	{ "", "" },
	{ "BEGIN", "COMMIT" },
	{ "BEGIN", "ROLLBACK" },
	{ "SAVEPOINT a", "RELEASE a" },
	{ "BEGIN; SAVEPOINT a", "ROLLBACK TO a" },
};

#define SCRIPTS (ARRAY_LEN(writes) * ARRAY_LEN(frames))

static struct dice dice;
static struct at_world w;
static struct buf history; /* of the current case, for failure messages */

static void open_world(void)
{
	/* The agent's purge would compete for the file's write lock. */
	static const struct treaty_at_options options = { .no_thread = true };

	world_open(&w, world_dsn(2), &options);
	w.desk.alone = true;
	world_sql(&w, schema);
	world_sql(&w, rows);
}

static int run(const char *sql)
{
	const int code = treaty_sqlite3_exec(w.native, sql, NULL, NULL, NULL);

	buf_printf(&history, "\n%s: %s", sql,
		   code ? treaty_sqlite3_errmsg(w.native) : "ok");
	return code;
}

static void run_script(size_t script)
{
	(void)run(frames[script % ARRAY_LEN(frames)][0]);
	(void)run(writes[script / ARRAY_LEN(frames)]);
	(void)run(frames[script % ARRAY_LEN(frames)][1]);
}

static void expect_dump(const char *wanted)
{
	char *now = world_look(&w, dump_sql);

	if (strcmp(now, wanted) != 0)
		fail_msg("%s\nleft\n%sinstead of\n%s", buf_text(&history), now,
			 wanted);
	free(now);
}

/* Commits any open local transaction, then rolls back. False: the branch was reported dirty. */
static bool roll_back(struct treaty_tx *tx, const char *before,
		      bool may_be_dirty)
{
	bool restored;

	if (!sqlite3_get_autocommit(w.native))
		(void)run("COMMIT");
	assert_true(sqlite3_get_autocommit(w.native));
	restored = at_desk_rollback(&w.desk, tx) == 0;
	if (restored)
		expect_dump(before);
	else if (!may_be_dirty ||
		 at_desk_again(&w.desk, tx, RESOLVE_KEEP_CURRENT, ""))
		fail_msg("%s\nhangs: %s", buf_text(&history), w.desk.error);
	buf_clear(&history);
	return restored;
}

/* ---- interrupts ---- */

struct interrupter {
	int calls_left;
	bool persistent;
};

static int interrupt_when_due(void *ctx)
{
	struct interrupter *i = ctx;

	i->calls_left--;
	return i->calls_left == 0 || (i->persistent && i->calls_left < 0);
}

/* Returns false if the script ended before the interrupt was due. */
static bool run_interrupted(size_t script, struct interrupter i,
			    const char *before)
{
	struct treaty_tx *tx = at_desk_begin(&w.desk);

	buf_printf(&history, "interrupts %s call %d",
		   i.persistent ? "from" : "at", i.calls_left);
	sqlite3_progress_handler(w.native, 1, interrupt_when_due, &i);
	run_script(script);
	sqlite3_progress_handler(w.native, 0, NULL, NULL);
	/* After the last write's own failure, the interrupt can hit Treaty's ROLLBACK. */
	if (!i.persistent && script < SCRIPTS - ARRAY_LEN(frames) &&
	    script % ARRAY_LEN(frames) == 0 &&
	    !sqlite3_get_autocommit(w.native))
		fail_msg("%s\nleft a transaction open", buf_text(&history));
	(void)roll_back(tx, before, false);
	return i.calls_left <= 0;
}

static void test_an_interrupt_at_any_instruction_loses_no_undo(void **state)
{
	char *before;

	(void)state;
	open_world();
	before = world_look(&w, dump_sql);
	for (size_t k = 0; k < 2 * SCRIPTS; k++) {
		struct interrupter i = { 1, k % 2 };

		/* An uninterrupted run caches the table's definition. */
		(void)run_interrupted(k / 2, (struct interrupter){ 0 }, before);
		while (run_interrupted(k / 2, i, before))
			i.calls_left++;
		assert_true(i.calls_left > 10);
	}
	free(before);
	world_close(&w);
}

/* ---- authorizers ---- */

/* Collects the distinct requests, and gives .verdict to the chosen one. */
struct authorizer {
	char requests[256][80];
	size_t n, chosen;
	int verdict;
};

static int authorize(void *ctx, int action, const char *object,
		     const char *detail, const char *database,
		     const char *trigger)
{
	struct authorizer *a = ctx;
	char request[sizeof a->requests[0]];
	size_t i = 0;

	(void)database;
	(void)trigger;
	live_print(request, sizeof request, "%d %s %s", action,
		   object ? object : "",
		   detail && action != SQLITE_PRAGMA ? detail : "");
	if (a->verdict != SQLITE_OK)
		return strcmp(request, a->requests[a->chosen]) == 0 ? a->verdict
								    : SQLITE_OK;
	while (i < a->n && strcmp(a->requests[i], request) != 0)
		i++;
	REQUIRE(i < ARRAY_LEN(a->requests));
	memcpy(a->requests[i], request, sizeof request);
	a->n += i == a->n;
	return SQLITE_OK;
}

static void run_authorized(struct authorizer *a, int verdict)
{
	char *before;

	a->verdict = verdict;
	open_world();
	before = world_look(&w, dump_sql);
	/* Under a verdict, each write runs in at least one frame. */
	for (size_t script = 0; script < SCRIPTS;
	     script += verdict ? 3 + dice_of_n(&dice, 3) : 1) {
		struct treaty_tx *tx = at_desk_begin(&w.desk);

		buf_printf(&history, "verdict %d for %s", verdict,
			   a->requests[a->chosen]);
		sqlite3_set_authorizer(w.native, authorize, a);
		run_script(script);
		sqlite3_set_authorizer(w.native, NULL, NULL);
		/* An inserted row with a hidden value is dirty. */
		if (!roll_back(tx, before, verdict == SQLITE_IGNORE))
			world_sql(&w, rows);
	}
	free(before);
	world_close(&w);
}

static void test_no_verdict_of_an_authorizer_loses_undo(void **state)
{
	static struct authorizer a;

	(void)state;
	run_authorized(&a, SQLITE_OK);
	assert_true(a.n > 30);
	for (; a.chosen < a.n; a.chosen++) {
		run_authorized(&a, SQLITE_DENY);
		/* A documented limit: an ignored ROLLBACK TO reports success. */
		if (!strstr(a.requests[a.chosen], "ROLLBACK a"))
			run_authorized(&a, SQLITE_IGNORE);
	}
}

static int ignore_action(void *ctx, int action, const char *object,
			 const char *detail, const char *database,
			 const char *trigger)
{
	(void)object;
	(void)detail;
	(void)database;
	(void)trigger;
	return action == *(int *)ctx ? SQLITE_IGNORE : SQLITE_OK;
}

/* The dump after the write without Treaty. The write is rolled back. */
static char *dump_after_native(const char *write, int ignored)
{
	sqlite3 *db = db_sqlite(w.eye);
	char *dump;

	world_sql(&w, "BEGIN");
	sqlite3_set_authorizer(db, ignore_action, &ignored);
	(void)sqlite3_exec(db, write, NULL, NULL, NULL);
	sqlite3_set_authorizer(db, NULL, NULL);
	dump = world_look(&w, dump_sql);
	world_sql(&w, "ROLLBACK");
	return dump;
}

static void test_no_ignored_action_hides_a_failure(void **state)
{
	(void)state;
	for (int action = 1; action <= SQLITE_RECURSIVE; action++) {
		open_world();
		for (size_t i = 0; i < 2 * ARRAY_LEN(writes); i++) {
			char *before = world_look(&w, dump_sql);
			char *after = dump_after_native(writes[i / 2], action);
			struct treaty_tx *tx = at_desk_begin(&w.desk);
			int code;

			buf_printf(&history, "action %d is ignored", action);
			if (i % 2) { /* caches the table's definition */
				(void)run("BEGIN");
				(void)run(writes[i / 2]);
				(void)run("ROLLBACK");
			}
			sqlite3_set_authorizer(w.native, ignore_action,
					       &action);
			code = run(writes[i / 2]);
			sqlite3_set_authorizer(w.native, NULL, NULL);
			expect_dump(code == SQLITE_OK ? after : before);
			if (!roll_back(tx, before, action == SQLITE_READ))
				world_sql(&w, rows);
			free(before);
			free(after);
		}
		world_close(&w);
	}
}

/* ---- journal modes, savepoints and readers ---- */

/* The query holds a shared lock on the file until it is finalized. */
static sqlite3_stmt *start_query(sqlite3 *db)
{
	sqlite3_stmt *query;

	assert_int_equal(
		sqlite3_prepare_v2(db, "SELECT * FROM p", -1, &query, NULL),
		SQLITE_OK);
	assert_int_equal(sqlite3_step(query), SQLITE_ROW);
	return query;
}

static void run_on_both(struct at_world *twin, const char *sql)
{
	const int code = run(sql);

	if (code !=
	    (sqlite3_exec(db_sqlite(twin->eye), sql, NULL, NULL, NULL) & 0xff))
		fail_msg("%s\nbut the twin: %s", buf_text(&history),
			 sqlite3_errmsg(db_sqlite(twin->eye)));
}

static void run_session(struct at_world *twin)
{
	static const char *const control[] = { "BEGIN",         "SAVEPOINT a",
					       "SAVEPOINT A",   "SAVEPOINT b",
					       "RELEASE a",     "RELEASE b",
					       "ROLLBACK TO a", "ROLLBACK TO b",
					       "COMMIT",        "ROLLBACK" };
	char *before = world_look(&w, dump_sql), *after;
	struct treaty_tx *tx;

	for (unsigned n = dice_of_n(&dice, 3); n > 0; n--)
		run_on_both(twin, control[dice_of_n(&dice, 4)]);
	tx = at_desk_begin(&w.desk);
	buf_put_text(&history, "\nthe global transaction begins");
	for (int step = 0; step < 12; step++) {
		const unsigned kind = dice_of_n(&dice, 8);
		sqlite3_stmt *query = NULL;

		if (kind < 3) {
			query = kind == 0 ? start_query(w.native) : NULL;
			run_on_both(
				twin,
				writes[dice_of_n(&dice, ARRAY_LEN(writes))]);
		} else if (kind < 7) {
			run_on_both(
				twin,
				control[dice_of_n(&dice, ARRAY_LEN(control))]);
		} else if (!strstr(buf_text(&history), "locked")) {
			/* After one busy COMMIT, a pending lock keeps new readers out. */
			query = start_query(db_sqlite(w.eye));
			if (run("COMMIT") == SQLITE_OK)
				world_sql(twin, "COMMIT");
		}
		sqlite3_finalize(query);
	}
	run_on_both(twin, "COMMIT");
	after = world_look(twin, dump_sql);
	expect_dump(after);
	(void)roll_back(tx, before, false);
	world_sql(twin, rows);
	free(before);
	free(after);
}

static void test_sessions_match_a_twin_in_every_journal_mode(void **state)
{
	static const char *const modes[] = { "DELETE", "TRUNCATE", "PERSIST",
					     "MEMORY", "WAL",      "OFF" };
	static struct at_world twin; /* only its unwrapped connection is used */
	char pragma[40];

	(void)state;
	world_open(&twin, world_dsn(2), NULL);
	world_sql(&twin, schema);
	world_sql(&twin, rows);
	for (size_t i = 0; i < 3 * ARRAY_LEN(modes); i++) {
		open_world();
		sqlite3_busy_timeout(w.native, 0);
		live_print(pragma, sizeof pragma, "PRAGMA journal_mode = %s",
			   modes[i % ARRAY_LEN(modes)]);
		for (int session = 0; session < 20; session++) {
			assert_int_equal(run(pragma), SQLITE_OK);
			run_session(&twin);
		}
		world_close(&w);
	}
	world_close(&twin);
}

/* ---- VACUUM ---- */

/* Each of the rowids 1 to 4 is free, or holds 1 or 2: the digits of `layout` in base 3. */
static void test_vacuum_never_fakes_a_rollback(void **state)
{
	static const char *const keyless[] = {
		"INSERT INTO l VALUES (1)",
		"UPDATE l SET n = 2 WHERE n = 1",
		"UPDATE l SET n = 3 - n",
		"DELETE FROM l WHERE n = 1",
		"BEGIN; DELETE FROM l WHERE n = 1; INSERT INTO l VALUES (2); COMMIT",
	};
	const size_t n = ARRAY_LEN(keyless), cases = 81 * n;
	char sql[80];

	(void)state;
	open_world();
	for (size_t i = 0; i < 2 * cases; i++) {
		struct treaty_tx *tx;
		char *before;

		if (i == cases) /* it pins the rowids */
			world_sql(&w, "CREATE INDEX pin ON l (n)");
		(void)run("DELETE FROM l");
		for (size_t layout = i % cases / n, id = 1; layout;
		     layout /= 3, id++) {
			live_print(sql, sizeof sql,
				   "INSERT INTO l (rowid, n) VALUES (%zu, %zu)",
				   id, layout % 3);
			if (layout % 3)
				(void)run(sql);
		}
		before = world_look(&w, dump_sql);
		tx = at_desk_begin(&w.desk);
		assert_int_equal(run(keyless[i % n]), SQLITE_OK);
		world_sql(&w, "VACUUM");
		(void)roll_back(tx, before, i < cases);
		free(before);
	}
	world_close(&w);
}

static unsigned resolve_with(struct treaty_tx *tx, const char *values)
{
	char json[200];

	(void)snprintf(
		json, sizeof json,
		"{\"rows\":[{\"table\":\"main.wallet\",\"key\":{\"id\":\"1\"},"
		"\"choice\":\"values\",\"values\":{%s}}]}",
		values);
	return at_desk_again(&w.desk, tx, RESOLVE_VALUES, json);
}

static void test_an_operators_value_is_stored_as_typed_or_not_at_all(
	void **state)
{
	static const char *const refused[][2] = {
		{ "\"n\":\"9,940\"", "INTEGER" },
		{ "\"n\":\"\"", "INTEGER" },
		{ "\"n\":\"99999999999999999999\"", "INTEGER" },
		{ "\"n\":null", "NOT NULL" },
		{ "\"n\":\"-1\"", "CHECK" },
		{ "\"d\":\"7.999\"", "DECIMAL(20, 2)" },
		{ "\"d\":\"123456789012345678.25\"", "would store" },
		{ "\"day\":\"2023-02-29\"", "DATE" },
	};
	struct treaty_tx *tx;
	char *now;

	(void)state;
	open_world();
	world_sql(
		&w,
		"CREATE TABLE wallet (id INTEGER PRIMARY KEY, n INTEGER NOT NULL CHECK (n >= 0),"
		" d DECIMAL(20, 2), day DATE);\nINSERT INTO wallet (id, n) VALUES (1, 100)");
	tx = at_desk_begin(&w.desk);
	assert_int_equal(run("UPDATE wallet SET n = 40"), SQLITE_OK);
	world_sql(&w, "UPDATE wallet SET n = 77");
	assert_int_equal(at_desk_rollback(&w.desk, tx), 1);
	for (size_t i = 0; i < ARRAY_LEN(refused); i++)
		if (resolve_with(tx, refused[i][0]) != 1 ||
		    !strstr(w.desk.error, refused[i][1]) ||
		    !strstr(w.desk.detail, "\"now\":\"77\""))
			fail_msg("%s: %s\n%s", refused[i][0], w.desk.error,
				 w.desk.detail);
	assert_int_equal(
		resolve_with(
			tx,
			"\"n\":\"9940\",\"d\":\"7.50\",\"day\":\"2024-02-29\""),
		0);
	now = world_look(
		&w,
		"SELECT typeof(n) || n || typeof(d) || d || day FROM wallet");
	assert_non_null(strstr(now, "integer9940real7.52024-02-29"));
	free(now);
	world_close(&w);
}

static int set_up(void **state)
{
	(void)state;
	dice = (struct dice){ live_seed(1) };
	log_set_level(LOG_LEVEL_ERROR);
	buf_init(&history, &mem_heap);
	return servers_start_in(&servers, servers_memory(), 0);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(
			test_an_interrupt_at_any_instruction_loses_no_undo),
		cmocka_unit_test(test_no_verdict_of_an_authorizer_loses_undo),
		cmocka_unit_test(test_no_ignored_action_hides_a_failure),
		cmocka_unit_test(
			test_sessions_match_a_twin_in_every_journal_mode),
		cmocka_unit_test(test_vacuum_never_fakes_a_rollback),
		cmocka_unit_test(
			test_an_operators_value_is_stored_as_typed_or_not_at_all),
	};

	return cmocka_run_group_tests(tests, set_up, servers_down);
}

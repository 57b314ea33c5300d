#include "tests/live/support/at_world.h"
#include "tests/live/support/live.h"

#include <treaty/pq.h>

#include <setjmp.h>
#include <stdarg.h>
#include <stdlib.h>

#include <cmocka.h>

/* treaty_at_one_trip(). Lost connections are in at_lost_test.c. */

#define ADD "UPDATE t SET n = n + 1 WHERE id = 1"

static struct at_world w;
static bool native; /* all tests run in both shapes */

static void run_statement(const char *sql, int expected)
{
	PGresult *r;

	if (!native) {
		world_exec(&w, sql, expected);
	} else {
		r = treaty_PQexec(w.native, sql);
		if (PQresultStatus(r) == PGRES_FATAL_ERROR)
			assert_int_equal(treaty_at_error(w.at)->code, expected);
		assert_int_equal(PQresultStatus(r) != PGRES_FATAL_ERROR,
				 expected == OK);
		PQclear(r);
	}
	assert_int_equal(PQtransactionStatus(w.native), PQTRANS_IDLE);
}

/* Records that the database has made. */
static int64_t made(void)
{
	return world_count(
		&w,
		"SELECT count(*) FROM undo_log WHERE context LIKE '%json/4%'");
}

/* Change t, and let the connection see it. */
static void define(const char *sql)
{
	struct treaty_tx *tx = at_desk_begin(&w.desk);

	world_sql(&w, sql);
	run_statement("UPDATE t SET n = n WHERE false", OK);
	assert_int_equal(at_desk_commit(&w.desk, tx), 0);
}

static int setup(void **state)
{
	const struct treaty_at_options o = { .no_thread = true,
					     .lock_wait_ms = 50 };

	(void)state;
	world_open_on(&w, 0, &o);
	assert_int_equal(treaty_at_one_trip(w.at, true), OK);
	define("ALTER TABLE t ADD CHECK (n >= 0)");
	return 0;
}

static int teardown(void **state)
{
	(void)state;
	world_close(&w);
	return 0;
}

/* It changes something, by that way, and is undone. */
static void there_and_back(const char *sql, bool one_trip)
{
	const char *all = "SELECT t::text FROM t ORDER BY 1";
	struct treaty_tx *tx = at_desk_begin(&w.desk);
	char *before = world_look(&w, all), *now;

	run_statement(sql, OK);
	if (made() != one_trip)
		fail_msg("it went the other way: %s", sql);
	now = world_look(&w, all);
	assert_string_not_equal(before, now);
	free(now);
	if (at_desk_rollback(&w.desk, tx) != 0)
		fail_msg("%s: %s %s", sql, w.desk.error, w.desk.detail);
	now = world_look(&w, all);
	assert_string_equal(before, now);
	free(now);
	free(before);
}

static void test_only_what_names_one_row_goes_that_way(void **state)
{
	static const char *const usual[] = {
		"id = 1 OR id = 2",
		"id = 1 AND n = 10 OR true",
		"NOT id = 1",
		"id = 1 + 1",
		"id = 1 IS NOT NULL",
		"id = 01",
		"id = 1.0",
		"id = ' 1'",
		"id >= 1",
		"n = 10",
		"CASE WHEN true AND id = 1 AND true THEN true ELSE true END",
		"ARRAY[true AND id = 1 AND true] IS NOT NULL",
		"id = 1 RETURNING n",
	};
	char sql[200];

	(void)state;
	there_and_back(ADD, true);
	there_and_back("UPDATE public.t SET n = 0 WHERE id = 1",
		       false); /* a new name */
	there_and_back(
		"UPDATE public.t a SET (n, s) = (0, NULL) WHERE n > 5 AND (2 = a.id);",
		true);
	there_and_back(
		"UPDATE t SET n = (SELECT sum(n) FROM t) WHERE id = '1' -- why",
		true);
	there_and_back("UPDATE t SET n = 0 FROM t u WHERE u.id = 1", false);
	there_and_back(ADD "; " ADD, false);
	for (size_t i = 0; i < ARRAY_LEN(usual); i++) {
		live_print(sql, sizeof sql, "UPDATE t SET n = 0 WHERE %s",
			   usual[i]);
		there_and_back(sql, false);
	}
	assert_int_equal(w.at->stats.retries, 0);
	define("ALTER TABLE t DROP id, ADD PRIMARY KEY (s);\nALTER TABLE t RENAME s TO \"current_schema\"");
	there_and_back("UPDATE t SET n = 0 WHERE current_schema = 'public'",
		       false);
	there_and_back("UPDATE t SET n = 0 WHERE \"current_schema\" = 'a'",
		       true);
}

static void test_what_needs_more_locks_goes_the_usual_way(void **state)
{
	(void)state;
	define("ALTER TABLE t ADD UNIQUE (s), ADD boss int REFERENCES t");
	there_and_back(ADD, true);
	there_and_back("UPDATE t SET S = 'c' WHERE id = 1", false);
	there_and_back("UPDATE t SET boss = 2 WHERE id = 1", false);
	define("ALTER TABLE t ADD g int GENERATED ALWAYS AS (n * 2) STORED");
	there_and_back(ADD, true);
	define("ALTER TABLE t ADD UNIQUE (g)");
	there_and_back(ADD, false);
	define("ALTER TABLE t DROP g;\nCREATE UNIQUE INDEX ON t ((n + 1))");
	there_and_back(ADD, false);
}

static char *images(void)
{
	return world_look(
		&w,
		"SELECT (substring(convert_from(rollback_info, 'UTF8') FROM '\\{.*')::jsonb - 'xid' - 'branch')::text FROM undo_log WHERE log_status = 0");
}

static void test_the_record_is_the_agents_in_any_session(void **state)
{
	static const char *const values[][2] = {
		{ "bigint", "-9223372036854775808" },
		{ "smallint", "0" },
		{ "numeric(12,4)", "-0.01" },
		{ "numeric", "NaN" },
		{ "numeric", "1e30" },
		{ "boolean", "false" },
		{ "char(5)", "a" },
		{ "text", "" },
		{ "text", "null" },
		{ "varchar(40)", "\"\\\n\t\x01\x7f ''é😀%C" },
		{ "uuid", "A0EEBC999C0B4EF8BB6D6BB9BD380A11" },
		{ "json", " {\"a\" : \"\\u0000\"} " },
		{ "jsonb", "null" },
		{ "jsonb", "{\"b\":1.10,\"a\":[]}" },
		{ "time(3)", "24:00" },
		{ "time", "01:02:03.0405" },
		{ "date", "0044-03-15 BC" },
		{ "date", "infinity" },
		{ "timestamp(3)", "2026-01-02 03:04:05.6" },
		{ "timestamp", "12026-01-02" },
		{ "timestamptz", "2026-01-02 03:04:05.000006+02" },
		{ "timestamptz(0)", "0044-03-15 12:00+00 BC" },
		{ "timestamptz", "-infinity" },
	};
	const char *update =
		"UPDATE t SET b = \"a \"\"%C\", \"a \"\"%C\" = NULL WHERE id = 1";
	char sql[300], *seen[2];

	(void)state;
	run_statement("SET DateStyle = 'German'", OK);
	run_statement("SET TimeZone = 'Asia/Kathmandu'", OK);
	run_statement("SET standard_conforming_strings = off", OK);
	for (size_t i = 0; i < ARRAY_LEN(values); i++) {
		live_print(
			sql, sizeof sql,
			"ALTER TABLE t ADD b %s, ADD \"a \"\"%%C\" %s DEFAULT '%s'",
			values[i][0], values[i][0], values[i][1]);
		define(sql);
		for (int on = 0; on < 2; on++) {
			struct treaty_tx *tx = at_desk_begin(&w.desk);

			assert_int_equal(treaty_at_one_trip(w.at, on), OK);
			run_statement(update, OK);
			assert_int_equal(made(), on);
			seen[on] = images();
			assert_int_equal(at_desk_rollback(&w.desk, tx), 0);
		}
		assert_string_equal(seen[0], seen[1]);
		free(seen[0]);
		free(seen[1]);
		there_and_back(update, true);
		world_sql(&w, "ALTER TABLE t DROP b, DROP \"a \"\"%C\"");
	}
	define("ALTER TABLE t ADD f float8");
	there_and_back(ADD, false);
}

static void test_both_ways_meet_at_one_lock(void **state)
{
	static const char *const keys[][2] = {
		{ "bigint", "-7" },
		{ "varchar(9)", "É x " },
		{ "uuid", "a0eebc99-9c0b-4ef8-bb6d-6bb9bd380a11" },
	};
	char sql[300];

	(void)state;
	for (size_t i = 0; i < 2 * ARRAY_LEN(keys); i++) {
		const char *ways[] = { "UPDATE t SET n = 0 WHERE id < 2", sql };
		struct treaty_tx *holder, *other;

		world_fill(&w);
		live_print(
			sql, sizeof sql,
			"ALTER TABLE t DROP CONSTRAINT t_pkey, ADD k %s DEFAULT '%s', ADD PRIMARY KEY (k, id)",
			keys[i / 2][0], keys[i / 2][1]);
		define(sql);
		live_print(sql, sizeof sql, ADD " AND k = '%s'",
			   keys[i / 2][1]);
		holder = at_desk_begin(&w.desk);
		run_statement(ways[i % 2], OK);
		assert_int_equal(made(), i % 2);
		other = at_desk_begin(&w.desk);
		run_statement(ways[1 - i % 2], E_TIMEOUT);
		assert_string_equal(treaty_at_error(w.at)->holder, holder->xid);
		assert_int_equal(at_desk_rollback(&w.desk, other), 0);
		assert_int_equal(at_desk_rollback(&w.desk, holder), 0);
		assert_int_equal(world_sum(&w), 30);
	}
	there_and_back(ADD " AND k = 'A0EEBC99-9c0b-4ef8-bb6d-6bb9bd380a11'",
		       false);
	there_and_back(ADD, false);
}

static void test_parameters_and_prepared_statements(void **state)
{
	const char *sql = "UPDATE t SET n = n + 1 WHERE id = $1", *one = "1";
	const struct treaty_value zero = { .type = TREATY_TEXT,
					   .data = "\0",
					   .len = 1 };
	struct treaty_tx *tx = at_desk_begin(&w.desk);
	const Oid float8 = 701;
	PGresult *r;

	(void)state;
	PQclear(treaty_PQprepare(w.native, "add", sql, 1, NULL));
	r = treaty_PQexecPrepared(w.native, "add", 1, &one, NULL, NULL, 0);
	assert_string_equal(PQcmdStatus(r), "UPDATE 1");
	PQclear(r);
	PQclear(treaty_PQexecParams(w.native, sql, 1, &float8, &one, NULL, NULL,
				    0));
	assert_int_equal(made(), 1);
	PQclear(PQexec(w.native, "DEALLOCATE ALL"));
	run_statement(ADD, OK);
	assert_int_equal(treaty_at_exec(w.at,
					"UPDATE t SET s = $1 WHERE id = 1",
					&zero, 1, NULL),
			 E_INVALID);
	assert_int_equal(made(), 2);
	assert_int_equal(world_sum(&w), 33);
	assert_int_equal(at_desk_commit(&w.desk, tx), 0);
	assert_int_equal(made(), 0);
}

static void test_what_changes_nothing_gives_its_branch_up(void **state)
{
	struct treaty_tx *tx = at_desk_begin(&w.desk);

	(void)state;
	run_statement(ADD " AND n > 100", OK);
	run_statement("UPDATE t SET n = 0 WHERE id = 3", OK);
	run_statement("UPDATE t SET n = -1 WHERE id = 1", E_INVALID);
	assert_string_equal(treaty_at_error(w.at)->sqlstate, "23514");
	assert_int_equal(w.desk.n_branches, 3);
	for (size_t i = 0; i < 3; i++)
		assert_true(w.desk.branches[i].failed);
	assert_int_equal(made(), 0);
	assert_int_equal(w.at->stats.retries, 0);
	run_statement("UPDATE t SET n = n WHERE id = 1",
		      OK); /* it is written all the same */
	assert_int_equal(made(), 1);
	assert_int_equal(at_desk_rollback(&w.desk, tx), 0);
	assert_int_equal(world_count(&w, "SELECT count(*) FROM undo_log"), 0);
	assert_int_equal(world_sum(&w), 30);
}

static void test_a_changed_table_and_a_large_row_are_noticed(void **state)
{
	struct treaty_tx *tx;

	(void)state;
	there_and_back(ADD, true);
	world_sql(&w, "ALTER TABLE t ADD more text");
	there_and_back("UPDATE t SET more = 'x' WHERE id = 1", false);
	there_and_back("UPDATE t SET more = 'x' WHERE id = 1", true);
	there_and_back("UPDATE t SET more = repeat('x', 70000) WHERE id = 1",
		       false);
	world_sql(&w, "ALTER TABLE t DROP more");
	there_and_back(ADD, false);
	world_sql(
		&w,
		"CREATE RULE r AS ON UPDATE TO t DO ALSO DELETE FROM t WHERE id = 2");
	tx = at_desk_begin(&w.desk);
	run_statement(ADD, E_UNSUPPORTED);
	assert_int_equal(world_sum(&w), 30);
	assert_int_equal(at_desk_rollback(&w.desk, tx), 0);
}

static void roll_back(void *tx)
{
	w.desk.on_enlist = NULL;
	assert_int_equal(at_desk_rollback(&w.desk, tx), 0);
	at_desk_bind(tx);
}

static void test_a_rollback_that_comes_first_wins(void **state)
{
	(void)state;
	w.desk.on_enlist_ctx = at_desk_begin(&w.desk);
	w.desk.on_enlist = roll_back;
	run_statement(ADD, E_STATE);
	at_desk_bind(NULL);
	assert_int_equal(world_sum(&w), 30);
}

static void overtake(void *second)
{
	w.desk.on_enlist = NULL;
	world_exec(second, "UPDATE t SET n = n - 1 WHERE id = 1", OK);
}

/* Undone in the order of their numbers, these two would leave 9, and no row looks dirty. */
static void test_a_later_branch_that_writes_first_is_undone_last(void **state)
{
	struct treaty_tx *tx = at_desk_begin(&w.desk);
	static struct at_world second;

	(void)state;
	world_open_second(&second, &w, NULL);
	w.desk.on_enlist_ctx = &second;
	w.desk.on_enlist = overtake;
	run_statement(ADD, OK);
	assert_int_equal(world_sum(&w), 30);
	assert_int_equal(at_desk_rollback(&w.desk, tx), 0);
	assert_int_equal(world_sum(&w), 30);
	world_close_second(&second);
}

static void test_who_has_joined_goes_the_usual_way(void **state)
{
	struct treaty_tx *tx = at_desk_begin(&w.desk);

	(void)state;
	tx->joined = true;
	run_statement(ADD, OK);
	assert_int_equal(made(), 0);
	assert_int_equal(at_desk_rollback(&w.desk, tx), 0);
	assert_int_equal(world_sum(&w), 30);
}

static bool has_given_up(void)
{
	bool yes;

	pthread_mutex_lock(&w.desk.lock);
	yes = w.desk.n_branches > 0 && w.desk.branches[0].failed;
	pthread_mutex_unlock(&w.desk.lock);
	return yes;
}

static void *commit_then(void *arg)
{
	for (int i = 0; i < PATIENCE_MS && !has_given_up(); i++)
		live_nap(1);
	*(bool *)arg = has_given_up();
	world_sql(&w, "COMMIT");
	return NULL;
}

static void test_it_waits_for_a_row_without_the_global_lock(void **state)
{
	struct treaty_tx *tx = at_desk_begin(&w.desk);
	bool was_free = false;
	pthread_t thread;

	(void)state;
	world_sql(&w, "BEGIN;\n" ADD);
	pthread_create(&thread, NULL, commit_then, &was_free);
	run_statement(ADD, OK);
	pthread_join(thread, NULL);
	assert_true(was_free);
	assert_int_equal(world_sum(&w), 32);
	assert_int_equal(at_desk_rollback(&w.desk, tx), 0);
	assert_int_equal(world_sum(&w), 31);
}

static void *insert_then(void *arg)
{
	for (int i = 0;
	     i < PATIENCE_MS &&
	     !world_count(&w,
			  "SELECT count(*) FROM pg_locks WHERE NOT granted");
	     i++)
		live_nap(1);
	world_sql(&w, "INSERT INTO t VALUES (3, 5, 'c');\nCOMMIT");
	return arg;
}

/* That lock lets the look at the row through, and not the UPDATE. */
static void test_a_row_that_appears_meanwhile_gets_its_image(void **state)
{
	struct treaty_tx *tx = at_desk_begin(&w.desk);
	pthread_t thread;

	(void)state;
	world_sql(&w, "BEGIN;\nLOCK t IN SHARE MODE");
	pthread_create(&thread, NULL, insert_then, NULL);
	run_statement("UPDATE t SET n = n + 1 WHERE id = 3", OK);
	pthread_join(thread, NULL);
	assert_int_equal(w.at->stats.retries, 1);
	assert_int_equal(world_sum(&w), 36);
	assert_int_equal(at_desk_rollback(&w.desk, tx), 0);
	assert_int_equal(world_sum(&w), 35);
}

static void test_another_home_keeps_it_out(void **state)
{
	struct treaty_tx *tx = at_desk_begin(&w.desk);

	(void)state;
	world_sql(
		&w,
		"UPDATE undo_log_home SET coordinator = 'other:1';\n"
		"INSERT INTO undo_log VALUES (1, 'other:1:5', 1, '', '', 0, now(), now())");
	run_statement(ADD, E_DENIED);
	assert_int_equal(world_sum(&w), 30);
	assert_int_equal(at_desk_rollback(&w.desk, tx), 0);
	world_sql(&w, "DELETE FROM undo_log");
}

static int decode(struct bytes info, const char *xid, uint64_t branch)
{
	const struct record_limits limits = record_limits_default();
	struct arena arena;
	struct record r;
	int rc;

	arena_init(&arena, &mem_heap, 0);
	rc = record_decode(&r, &arena, bytes_of(xid), branch, &info, 1, &limits,
			   NULL);
	arena_fini(&arena);
	return rc;
}

static void test_damage_and_dirty_rows_stop_the_undo(void **state)
{
	struct treaty_tx *tx = at_desk_begin(&w.desk);
	struct bytes info;
	uint64_t branch;
	char *text;

	(void)state;
	run_statement(ADD, OK);
	assert_int_equal(made(), 1);
	branch = w.desk.branches[0].id;
	text = world_look(
		&w, "SELECT convert_from(rollback_info, 'UTF8') FROM undo_log");
	info = (struct bytes){ (uint8_t *)text,
			       (size_t)(strrchr(text, '}') + 1 - text) };
	assert_int_equal(decode(info, tx->xid, branch), OK);
	assert_int_equal(decode(info, tx->xid, branch + 1), E_CORRUPT);
	assert_int_equal(decode(info, "other:1:5", branch), E_CORRUPT);
	for (size_t i = 0; i < info.len; i++) {
		assert_int_not_equal(
			decode((struct bytes){ info.data, i }, tx->xid, branch),
			OK);
		text[i] ^= 1;
		assert_int_not_equal(decode(info, tx->xid, branch), OK);
		text[i] ^= 1;
	}
	free(text);
	world_sql(&w, ADD);
	assert_int_equal(at_desk_rollback(&w.desk, tx), 1);
	assert_int_equal(world_sum(&w), 32);
}

/* A partition's rows have a ctid, too; rights for single columns do not reach it. */
static void test_partitions_and_narrow_rights(void **state)
{
	(void)state;
	define("DROP TABLE t;\n"
	       "CREATE TABLE t (id int PRIMARY KEY, n int) PARTITION BY LIST (id);\n"
	       "CREATE TABLE t1 PARTITION OF t DEFAULT;\n"
	       "INSERT INTO t VALUES (1, 10)");
	there_and_back(ADD, true);
	world_sql(
		&w,
		"CREATE ROLE narrow;\nGRANT ALL ON undo_log, undo_log_home TO narrow");
	run_statement("SET ROLE narrow", OK);
	define("GRANT SELECT (id, n), UPDATE (n) ON t TO narrow");
	there_and_back(ADD, false);
	run_statement("RESET ROLE", OK);
	world_sql(&w, "DROP OWNED BY narrow;\nDROP ROLE narrow");
}

/* N'ab ' is of type character, whose trailing blanks do not count. So the statement does
 * not update the row that its text names, or not only that row. */
static void test_a_statement_that_updates_other_rows_fails_its_trip(
	void **state)
{
	static const char *const tables[] = {
		"(id text PRIMARY KEY, n int);\nINSERT INTO t VALUES ('ab', 1)",
		"(id text PRIMARY KEY, n int);\n"
		"INSERT INTO t VALUES ('ab', 1), ('ab ', 2)",
		"(id varchar PRIMARY KEY, n int);\n"
		"INSERT INTO t VALUES ('ab', 1), ('ab ', 2)",
		"(id varchar PRIMARY KEY, n int) PARTITION BY LIST (id);\n"
		"CREATE TABLE t_ab PARTITION OF t FOR VALUES IN ('ab');\n"
		"CREATE TABLE t_rest PARTITION OF t DEFAULT;\n"
		"INSERT INTO t VALUES ('ab', 1), ('ab ', 2)",
	};
	char sql[400];

	(void)state;
	for (size_t i = 0; i < ARRAY_LEN(tables); i++) {
		live_print(sql, sizeof sql, "DROP TABLE t;\nCREATE TABLE t %s",
			   tables[i]);
		define(sql);
		there_and_back("UPDATE t SET n = 7 WHERE id = 'ab'", true);
		there_and_back("UPDATE t SET n = 7 WHERE id = N'ab '", false);
	}
}

static void test_it_needs_the_servers_count_of_rows(void **state)
{
	(void)state;
	run_statement("SET track_counts = off", OK);
	define("SELECT 1");
	there_and_back(ADD, false);
}

int main(void)
{
#define T(name) cmocka_unit_test_setup_teardown(name, setup, teardown)
	const struct CMUnitTest tests[] = {
		T(test_only_what_names_one_row_goes_that_way),
		T(test_what_needs_more_locks_goes_the_usual_way),
		T(test_the_record_is_the_agents_in_any_session),
		T(test_both_ways_meet_at_one_lock),
		T(test_parameters_and_prepared_statements),
		T(test_what_changes_nothing_gives_its_branch_up),
		T(test_a_changed_table_and_a_large_row_are_noticed),
		T(test_a_rollback_that_comes_first_wins),
		T(test_a_later_branch_that_writes_first_is_undone_last),
		T(test_who_has_joined_goes_the_usual_way),
		T(test_it_waits_for_a_row_without_the_global_lock),
		T(test_a_row_that_appears_meanwhile_gets_its_image),
		T(test_partitions_and_narrow_rights),
		T(test_a_statement_that_updates_other_rows_fails_its_trip),
		T(test_it_needs_the_servers_count_of_rows),
		T(test_another_home_keeps_it_out),
		T(test_damage_and_dirty_rows_stop_the_undo),
	};
	int failed;

	if (servers_up(NULL) != 0)
		return 1;
	failed = cmocka_run_group_tests_name("treaty_at_exec", tests, NULL,
					     NULL);
	native = true;
	failed += cmocka_run_group_tests_name("libpq", tests, NULL, NULL);
	return servers_down(NULL) != 0 || failed > 0;
}

#include "tests/live/support/at_world.h"

#include <treaty/mysql.h>
#include <treaty/sqlite.h>

#include <setjmp.h>
#include <stdarg.h>
#include <stdlib.h>

#include <cmocka.h>
#include <pthread.h>

#include "tests/live/support/live.h"
#include "tests/live/support/sql.h"

/*
 * INSERT … RETURNING id through the native calls, with keys that the database
 * makes: what an ORM sends for every new object.
 */

static const char *const inserts[] = {
	"INSERT INTO usr (name) VALUES ('ann') RETURNING id",
	"INSERT INTO usr (name) VALUES ('bob'), ('cid') RETURNING id",
	"INSERT INTO usr (id, name) VALUES (NULL, 'dan') RETURNING id, name",
	"INSERT INTO usr (id, name) VALUES (50, 'eve') RETURNING id",
	"INSERT INTO usr (name) VALUES ('fay') RETURNING id",
};
#define IDS "1 2 3 4 50 51 "

static void put_id(struct buf *out, const char *id)
{
	buf_put_text(out, id);
	buf_put_char(out, ' ');
}

static int each_row(void *out, int n, char **values, char **names)
{
	(void)n;
	(void)names;
	put_id(out, values[0]);
	return 0;
}

static void run_statement(struct at_world *w, const char *sql, struct buf *ids)
{
	MYSQL_RES *rows;
	MYSQL_ROW row;

	if (w->dialect == DIALECT_SQLITE) {
		if (treaty_sqlite3_exec(w->native, sql, each_row, ids, NULL))
			fail_msg("%s: %s", sql,
				 treaty_sqlite3_errmsg(w->native));
		return;
	}
	if (treaty_mysql_query(w->native, sql))
		fail_msg("%s: %s", sql, treaty_mysql_error(w->native));
	rows = treaty_mysql_store_result(w->native);
	assert_non_null(rows);
	while ((row = mysql_fetch_row(rows)))
		put_id(ids, row[0]);
	mysql_free_result(rows);
}

static void play(struct at_world *w, bool commit, const char *begin,
		 const char *end)
{
	struct treaty_tx *tx;
	struct buf ids;

	world_sql(w, w->dialect == DIALECT_MYSQL
			     ? "CREATE OR REPLACE TABLE usr (id int "
			       "AUTO_INCREMENT PRIMARY KEY, name varchar(20))"
			     : "DROP TABLE IF EXISTS usr;\n"
			       "CREATE TABLE usr (id INTEGER PRIMARY KEY, "
			       "name text)");
	buf_init(&ids, &mem_heap);
	tx = at_desk_begin(&w->desk);
	world_exec(w, begin, OK);
	for (size_t i = 0; i < ARRAY_LEN(inserts); i++)
		run_statement(w, inserts[i], &ids);
	world_exec(w, end, OK);
	assert_string_equal(buf_text(&ids), IDS);
	buf_fini(&ids);
	assert_int_equal(commit ? at_desk_commit(&w->desk, tx)
				: at_desk_rollback(&w->desk, tx),
			 0);
	assert_int_equal(world_count(w, "SELECT count(*) FROM usr"),
			 commit ? 6 : 0);
}

static void test_new_objects_hear_their_keys(void **state)
{
	struct at_world w;

	(void)state;
	for (int which = 1; which < 3; which++) {
		world_open_on(&w, which, NULL);
		play(&w, true, "SELECT 1", "SELECT 1");
		play(&w, false, "SELECT 1", "SELECT 1");
		play(&w, true, "BEGIN", "COMMIT");
		play(&w, false, "BEGIN", "COMMIT");
		world_close(&w);
	}
}

/* MariaDB's client goes on telling the number of an older statement. */
static void test_rows_are_found_behind_an_older_number(void **state)
{
	struct treaty_tx *tx;
	struct at_world w;
	struct buf ids;

	(void)state;
	world_open_on(&w, 1, NULL);
	world_sql(&w, "CREATE OR REPLACE TABLE usr (id int AUTO_INCREMENT "
		      "PRIMARY KEY, name varchar(20))");
	buf_init(&ids, &mem_heap);
	tx = at_desk_begin(&w.desk);
	world_exec(&w, "BEGIN", OK);
	if (treaty_mysql_query(w.native, "REPLACE INTO usr VALUES (5, 'x')"))
		fail_msg("%s", treaty_mysql_error(w.native));
	run_statement(&w, "INSERT INTO usr (name) VALUES ('ann') RETURNING id",
		      &ids);
	world_exec(&w, "COMMIT", OK);
	assert_string_equal(buf_text(&ids), "6 ");
	assert_int_equal(at_desk_rollback(&w.desk, tx), 0);
	assert_int_equal(world_count(&w, "SELECT count(*) FROM usr"), 0);
	buf_fini(&ids);
	world_close(&w);
}

/* The third one used to wait for ever. */
static void test_a_key_that_is_there_can_be_tried_again(void **state)
{
	static const char again[] = "INSERT INTO t VALUES (7, 1, 'x')";
	struct treaty_tx *tx;
	struct at_world w;

	(void)state;
	world_open_on(&w, 1, NULL);
	tx = at_desk_begin(&w.desk);
	world_exec(&w, again, OK);
	for (int i = 0; i < 3; i++)
		world_exec(&w, again, E_INVALID);
	assert_int_equal(at_desk_rollback(&w.desk, tx), 0);
	world_close(&w);
}

/* Once somebody waits for the row. */
static void *commit_row_3(void *eye)
{
	uint64_t end = live_now_ms() + PATIENCE_MS;

	while (sql_number(eye, "SELECT count(*) FROM pg_locks "
			       "WHERE NOT granted") == 0) {
		assert_true(live_now_ms() < end);
		live_nap(5);
	}
	sql_do(eye, "COMMIT");
	return NULL;
}

/* Its image was taken before there was a row, and then it updates one. The check of the
 * foreign key leaves the same traces on a new row. */
static void test_a_row_that_came_meanwhile_is_not_taken_for_a_new_one(
	void **state)
{
	struct treaty_tx *tx;
	pthread_t thread;
	struct at_world w;

	(void)state;
	world_open_on(&w, 0, NULL);
	world_sql(&w, "CREATE TABLE refers (id int PRIMARY KEY REFERENCES t)");
	tx = at_desk_begin(&w.desk);
	sql_do(w.eye, "BEGIN");
	sql_do(w.eye, "INSERT INTO t VALUES (3, 30, 'c')");
	assert_int_equal(pthread_create(&thread, NULL, commit_row_3, w.eye), 0);
	world_exec(
		&w,
		"WITH c AS (INSERT INTO t VALUES (3, 31, 'x'), (4, 41, 'x') "
		"ON CONFLICT (id) DO UPDATE SET n = excluded.n RETURNING id) "
		"INSERT INTO refers SELECT id FROM c",
		OK);
	assert_int_equal(pthread_join(thread, NULL), 0);
	assert_true(w.at->stats.retries > 0);
	assert_int_equal(world_sum(&w), 10 + 20 + 31 + 41);
	assert_int_equal(at_desk_rollback(&w.desk, tx), 0);
	assert_int_equal(world_sum(&w), 10 + 20 + 30);
	world_sql(&w, "DROP TABLE refers");
	world_close(&w);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(test_new_objects_hear_their_keys),
		cmocka_unit_test(test_rows_are_found_behind_an_older_number),
		cmocka_unit_test(test_a_key_that_is_there_can_be_tried_again),
		cmocka_unit_test(
			test_a_row_that_came_meanwhile_is_not_taken_for_a_new_one),
	};

	return cmocka_run_group_tests(tests, servers_up, servers_down);
}

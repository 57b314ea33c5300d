#include "base/os/clock.h"
#include "tests/live/support/at_world.h"

#include <treaty/mysql.h>

#include <setjmp.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>

#include <cmocka.h>

/* An UPDATE or DELETE means what it means without Treaty, and changes only the rows of
 * its image. The oracle is the same statement, run on the bare connection. */

enum { PG, MY, LITE };

#define ROWS   "SELECT * FROM t ORDER BY id"
#define FILLED "1|10|a\n2|20|b\n3|30|c\n"
#define PAST   "'2020-01-01' + INTERVAL n DAY"

struct scene {
	const char *sql;
	const char *setup; /* of the session; may be NULL */
	const char *probe; /* a query for the side effects; may be NULL */
};

static int start_servers(void **state)
{
	(void)state;
	return servers_start_in(&servers, servers_memory(),
				SERVERS_POSTGRESQL | SERVERS_MARIADB);
}

static void refill(struct at_world *w)
{
	world_sql(
		w,
		"DELETE FROM t;\nDELETE FROM calls;\n"
		"INSERT INTO t VALUES (1, 10, 'a'), (2, 20, 'b'), (3, 30, 'c')");
	if (w->dialect == DIALECT_POSTGRES || db_is_mariadb(w->eye))
		world_sql(w, "ALTER SEQUENCE q RESTART");
}

static void open_world(struct at_world *w, int which)
{
	world_open_on(w, which, NULL);
	world_sql(w, "DROP TABLE IF EXISTS o;\nDROP TABLE IF EXISTS calls;\n"
		     "CREATE TABLE o (k int PRIMARY KEY, x int);\n"
		     "INSERT INTO o VALUES (1, 10), (2, 20);\n"
		     "CREATE TABLE calls (x int)");
	if (which == PG || db_is_mariadb(w->eye))
		world_sql(w, "CREATE SEQUENCE IF NOT EXISTS q");
	if (which == PG)
		world_sql(
			w,
			"CREATE OR REPLACE FUNCTION noted(int) RETURNS int LANGUAGE sql"
			" AS 'INSERT INTO calls VALUES ($1) RETURNING x'");
	if (which == MY)
		world_sql(
			w,
			"DROP FUNCTION IF EXISTS noted;\n"
			"CREATE FUNCTION noted(v int) RETURNS int DETERMINISTIC"
			" BEGIN INSERT INTO calls VALUES (v); RETURN v; END");
	assert_int_equal(treaty_at_trust_function(w->at, "noted"), OK);
	refill(w);
}

static void expect_rows(struct at_world *w, const char *sql, const char *rows)
{
	char *got = world_look(w, sql);

	assert_string_equal(got, rows);
	free(got);
}

/* Appends the rows of a query in the application's session. */
static void put_rows(struct at_world *w, const char *sql, struct buf *out)
{
	struct db *eye = w->eye;
	char *rows;

	w->eye = w->at->db;
	rows = world_look(w, sql);
	w->eye = eye;
	buf_put_text(out, rows);
	free(rows);
}

static void run_on_mysql(MYSQL *my, const char *sql, bool direct,
			 struct buf *out)
{
	if (direct ? mysql_query(my, sql) : treaty_mysql_query(my, sql))
		buf_printf(out, "error %u %s\n", mysql_errno(my),
			   mysql_error(my));
	else
		buf_printf(out, "%llu rows, id %llu, %u warnings, %s\n",
			   (unsigned long long)mysql_affected_rows(my),
			   (unsigned long long)mysql_insert_id(my),
			   mysql_warning_count(my),
			   mysql_info(my) ? mysql_info(my) : "");
}

static void play(struct at_world *w, const struct scene *s, bool direct,
		 bool explicit, struct buf *out)
{
	struct treaty_tx *tx = NULL;

	buf_init(out, &mem_heap);
	refill(w);
	if (w->dialect == DIALECT_MYSQL)
		world_exec(
			w,
			"SET sql_safe_updates = 0, sql_mode = DEFAULT, timestamp = DEFAULT,"
			" @i = 0, @ids = '', @id = LAST_INSERT_ID(0)",
			OK);
	if (s->setup)
		world_exec(w, s->setup, OK);
	if (!direct)
		tx = at_desk_begin(&w->desk);
	if (explicit)
		world_exec(w, "BEGIN", OK);
	if (w->dialect == DIALECT_MYSQL)
		run_on_mysql(w->native, s->sql, direct, out);
	else if (direct)
		assert_int_equal(db_command(w->at->db, s->sql), OK);
	else
		world_exec(w, s->sql, OK);
	if (explicit)
		world_exec(w, "COMMIT", OK);
	if (s->probe)
		put_rows(w, s->probe, out);
	put_rows(w, ROWS, out);
	put_rows(w, "SELECT x FROM calls ORDER BY x", out);
	if (tx) {
		assert_int_equal(at_desk_rollback(&w->desk, tx), 0);
		expect_rows(w, ROWS, FILLED);
	}
}

static void compare_with_direct(struct at_world *w, const struct scene *scenes,
				size_t n)
{
	unsigned differences = 0;

	for (size_t i = 0; i < 2 * n; i++) {
		const struct scene *s = &scenes[i / 2];
		struct buf want, got;

		play(w, s, true, i % 2, &want);
		play(w, s, false, i % 2, &got);
		if (!bytes_equal(buf_bytes(&want), buf_bytes(&got))) {
			print_error("%s\ndirectly:\n%swith Treaty:\n%s", s->sql,
				    buf_text(&want), buf_text(&got));
			differences++;
		}
		buf_fini(&want);
		buf_fini(&got);
	}
	assert_int_equal(differences, 0);
}

static void expect_refusal(struct at_world *w, const char *sql)
{
	struct treaty_tx *tx = at_desk_begin(&w->desk);

	world_exec(w, sql, E_UNSUPPORTED);
	expect_rows(w, ROWS, FILLED);
	assert_int_equal(at_desk_rollback(&w->desk, tx), 0);
}

#define SAFE "SET sql_safe_updates = 1"
#define LAX  "SET sql_mode = ''"

static void test_mysql_judges_the_condition_as_that_of_a_write(void **state)
{
	static const struct scene scenes[] = {
		{ "DELETE FROM t WHERE " PAST " < NOW()", SAFE, NULL },
		{ "DELETE FROM t WHERE " PAST " < SYSDATE()", SAFE, NULL },
		{ "DELETE FROM t WHERE bit_length(s) = 8", SAFE, NULL },
		{ "DELETE FROM t WHERE noted(n) > 10", SAFE, NULL },
		{ "DELETE FROM t WHERE n IN (SELECT x FROM o)", SAFE, NULL },
		{ "DELETE FROM t ORDER BY n", SAFE, NULL },
		{ "DELETE FROM t WHERE n > 0 ORDER BY n LIMIT 1", SAFE, NULL },
		{ "DELETE FROM t WHERE id = 2 AND RAND() < 2", SAFE, NULL },
		{ "UPDATE t JOIN o ON x = n SET s = 'z'", SAFE, NULL },
		{ "UPDATE t SET n = 0 WHERE s = 0 AND " PAST " < NOW()", NULL,
		  NULL },
		{ "UPDATE t SET n = 0 WHERE s = 0 AND " PAST " < NOW()", LAX,
		  NULL },
		{ "UPDATE t SET n = 0 WHERE s = 0 AND RAND() < 2", NULL, NULL },
		{ "UPDATE t SET n = 0 WHERE s = 0 AND RAND() < 2", LAX, NULL },
		{ "UPDATE t SET n = 0 WHERE s = 0 AND noted(n)", NULL, NULL },
		{ "UPDATE t SET n = 0 WHERE s = 0 AND noted(n)", LAX, NULL },
		{ "UPDATE t SET n = 0 WHERE 1 / (n - 10) LIMIT 1", NULL, NULL },
		{ "UPDATE t SET n = 0 WHERE 1 / (n - 10) < UNIX_TIMESTAMP()",
		  NULL, NULL },
		{ "UPDATE t SET n = 0 WHERE DATE(s) < CURDATE()", NULL, NULL },
		{ "UPDATE t SET n = 0 WHERE " PAST " > NOW()", NULL, NULL },
		{ "UPDATE t SET n = 0 WHERE " PAST " > SYSDATE()", NULL, NULL },
		{ "UPDATE t SET n = 0 WHERE n = 7 LIMIT 1", NULL, NULL },
		{ "UPDATE t SET n = 20 WHERE n IN (SELECT x FROM o)", NULL,
		  NULL },
	};
	/* On MySQL the image query fails first, with another error number. */
	static const struct scene bad_date = {
		"UPDATE t SET n = 0 WHERE SYSDATE() > '2020-13-45'", NULL, NULL
	};
	struct at_world w;

	(void)state;
	open_world(&w, MY);
	compare_with_direct(&w, scenes, ARRAY_LEN(scenes));
	if (db_is_mariadb(w.eye))
		compare_with_direct(&w, &bad_date, 1);
	expect_refusal(&w, "DELETE IGNORE FROM t WHERE n = (SELECT x FROM o)");
	world_close(&w);
}

static void test_side_effects_happen_once_on_mysql(void **state)
{
	static const struct scene scenes[] = {
		{ "UPDATE t SET n = 0 WHERE n > 15 AND (@i := @i + 1) > 0",
		  NULL, "SELECT @i" },
		{ "DELETE FROM t WHERE (@i := @i + 1) = id LIMIT 2", NULL,
		  "SELECT @i" },
		{ "UPDATE t SET n = 0 WHERE n > 15 AND (SELECT @ids := CONCAT(id, ',', @ids))",
		  LAX, "SELECT @ids" },
		{ "UPDATE t SET n = (@i := @i + 1) WHERE @i < 2", NULL,
		  "SELECT @i" },
		{ "UPDATE t JOIN (SELECT k, @i := @i + 1 AS r FROM o) d ON k = id SET n = r",
		  NULL, "SELECT @i" },
		{ "UPDATE t SET n = 0 WHERE n = 20 AND LAST_INSERT_ID(id)",
		  NULL, "SELECT LAST_INSERT_ID()" },
		{ "UPDATE t SET n = 0 WHERE id = LAST_INSERT_ID() + 1", NULL,
		  NULL },
		{ "UPDATE t SET n = 0 WHERE noted(n) > 10", NULL, NULL },
		{ "DELETE FROM t WHERE n = (SELECT noted(x) FROM o WHERE k = 2)",
		  NULL, NULL },
		{ "UPDATE t SET n = 'x' WHERE noted(n) > 0", NULL, NULL },
		{ "UPDATE t JOIN o ON k = id SET n = 0 WHERE noted(x) > 10",
		  NULL, NULL },
		{ "DELETE FROM t WHERE n = 20 AND RELEASE_LOCK(s)",
		  "DO GET_LOCK('b', 0), GET_LOCK('b', 0)",
		  "SELECT RELEASE_ALL_LOCKS()" },
	};
	static const struct scene sequences[] = {
		{ "DELETE FROM t WHERE NEXTVAL(q) = id", NULL,
		  "SELECT NEXTVAL(q)" },
		{ "DELETE FROM t WHERE NEXT VALUE FOR q = id", NULL,
		  "SELECT NEXTVAL(q)" },
		{ "UPDATE t SET n = NEXT VALUE FOR test.`q`", NULL,
		  "SELECT NEXTVAL(q)" },
		{ "INSERT INTO t VALUES (NEXT VALUE FOR q + 10, PREVIOUS VALUE FOR q, 'd')",
		  NULL, "SELECT NEXTVAL(q)" },
		{ "SELECT NEXT VALUE FOR q INTO @i", NULL,
		  "SELECT NEXTVAL(q)" },
	};
	struct at_world w;

	(void)state;
	open_world(&w, MY);
	compare_with_direct(&w, scenes, ARRAY_LEN(scenes));
	if (db_is_mariadb(w.eye))
		compare_with_direct(&w, sequences, ARRAY_LEN(sequences));
	world_close(&w);
}

static void test_side_effects_happen_once_on_postgresql(void **state)
{
	static const struct scene scenes[] = {
		{ "UPDATE t SET n = 0 WHERE noted(n) > 10", NULL, NULL },
		{ "DELETE FROM t WHERE n IN (SELECT noted(x) FROM o)", NULL,
		  NULL },
		{ "UPDATE t SET n = (SELECT count(*) FROM calls) WHERE noted(n) > 10",
		  NULL, NULL },
		{ "DELETE FROM t USING o WHERE k = id AND noted(x) > 10", NULL,
		  NULL },
		{ "WITH d AS (DELETE FROM t WHERE noted(n) > 20) UPDATE t SET n = 0 WHERE id = 1",
		  NULL, NULL },
		{ "DELETE FROM t WHERE nextval('q') > 0", NULL,
		  "SELECT nextval('q')" },
		{ "WITH c AS (SELECT nextval('q') v) DELETE FROM t WHERE id IN (SELECT v FROM c)",
		  NULL, "SELECT nextval('q')" },
		{ "UPDATE t SET n = 0 WHERE id = 2 AND pg_advisory_unlock_shared(id)",
		  "SELECT set_config('client_min_messages', 'error', false), pg_advisory_lock_shared(2), pg_advisory_lock_shared(2)",
		  "SELECT pg_advisory_unlock_shared(2), pg_advisory_unlock_shared(2)" },
	};
	struct at_world w;

	(void)state;
	open_world(&w, PG);
	compare_with_direct(&w, scenes, ARRAY_LEN(scenes));
	refill(&w);
	expect_refusal(&w, "UPDATE t SET n = v FROM (SELECT nextval('q') v) d");
	expect_refusal(&w,
		       "UPDATE t SET n = currval('q') WHERE nextval('q') > 0");
	assert_int_equal(world_count(&w, "SELECT nextval('q')"), 1);
	world_close(&w);
}

static void test_image_and_write_share_one_time(void **state)
{
	static const struct scene own = {
		"DELETE FROM t WHERE n = UNIX_TIMESTAMP() - 1000",
		"SET timestamp = 1020.25", "SELECT NOW(6)"
	};
	struct buf first, second;
	struct treaty_tx *tx;
	struct at_world w;

	(void)state;
	open_world(&w, MY);
	tx = at_desk_begin(&w.desk);
	for (int i = 0; i < 20; i++) {
		if (i == 10)
			world_exec(&w, "BEGIN", OK);
		world_exec(
			&w,
			"UPDATE t SET n = n + 1 WHERE id = 1 + CRC32(NOW(6)) % 3",
			OK);
	}
	world_exec(&w, "UPDATE t SET n = 'x' WHERE " PAST " < NOW()",
		   E_INVALID);
	world_exec(&w, "COMMIT", OK);
	assert_int_equal(world_sum(&w), 80);
	assert_int_equal(at_desk_rollback(&w.desk, tx), 0);
	expect_rows(&w, ROWS, FILLED);
	buf_init(&first, &mem_heap);
	buf_init(&second, &mem_heap);
	put_rows(&w, "SELECT NOW(6)", &first);
	put_rows(&w, "SELECT NOW(6)", &second);
	assert_string_not_equal(buf_text(&first), buf_text(&second));
	buf_fini(&first);
	buf_fini(&second);
	compare_with_direct(&w, &own, 1);
	world_close(&w);
}

/* The function reads the snapshot in the image query, and the latest row in the write. */
static void test_as_many_other_rows_are_a_conflict_on_mysql(void **state)
{
	static const char *const writes[] = {
		"UPDATE t SET s = 'z' WHERE n = max_x()",
		"DELETE FROM t WHERE n = max_x()",
		"DELETE FROM t WHERE n <= max_x()",
	};
	struct at_world w;

	(void)state;
	open_world(&w, MY);
	world_sql(
		&w,
		"CREATE FUNCTION max_x() RETURNS int READS SQL DATA RETURN (SELECT max(x) FROM o)");
	for (size_t i = 0; i < 2 * ARRAY_LEN(writes); i++) {
		struct treaty_tx *tx = at_desk_begin(&w.desk);

		world_sql(&w, "UPDATE o SET x = 20 WHERE k = 2");
		world_exec(&w, "BEGIN", OK);
		world_exec(&w, "SELECT * FROM o", OK);
		world_sql(&w, "UPDATE o SET x = 30 WHERE k = 2");
		if (i % 2) {
			assert_int_not_equal(
				treaty_mysql_query(w.native, writes[i / 2]), 0);
			assert_int_equal(treaty_at_error(w.at)->code,
					 E_CONFLICT);
		} else {
			world_exec(&w, writes[i / 2], E_CONFLICT);
		}
		world_exec(&w, "ROLLBACK", OK);
		world_exec(&w, writes[i / 2], OK);
		assert_int_equal(at_desk_rollback(&w.desk, tx), 0);
		expect_rows(&w, ROWS, FILLED);
	}
	world_close(&w);
}

/* An operator hides a function that answers the image query and the write differently. */
static void test_as_many_other_rows_are_refused_on_postgresql(void **state)
{
	struct at_world w;

	(void)state;
	open_world(&w, PG);
	world_sql(
		&w,
		"CREATE FUNCTION flips(int) RETURNS bool STABLE LANGUAGE plpgsql AS"
		" $$BEGIN RETURN $1 = 1 + (current_query() LIKE 'SELECT%')::int; END$$;\n"
		"CREATE OPERATOR ### (RIGHTARG = int, FUNCTION = flips)");
	expect_refusal(&w, "UPDATE t SET n = 0 WHERE ### id");
	expect_refusal(&w, "UPDATE t SET n = 0 WHERE ### id RETURNING n");
	expect_refusal(&w, "DELETE FROM t WHERE ### id");
	expect_refusal(&w, "DELETE FROM t WHERE ### id RETURNING n");
	assert_non_null(strstr(treaty_at_error(w.at)->message, "other rows"));
	world_close(&w);
}

static void test_a_random_choice_is_undone_or_refused(void **state)
{
	static const char *const hidden[] = {
		"UPDATE t SET n = 0 WHERE id = (SELECT k FROM draw)",
		"DELETE FROM t WHERE id = (SELECT k FROM draw)",
		"UPDATE t SET n = 0 FROM (SELECT k FROM o ORDER BY random() LIMIT 1) WHERE id = k",
	};
	struct at_world w;

	(void)state;
	open_world(&w, LITE);
	world_sql(
		&w,
		"CREATE VIEW draw AS SELECT k FROM o ORDER BY random() LIMIT 1");
	for (size_t i = 0; i < 10 * ARRAY_LEN(hidden); i++) {
		struct treaty_tx *tx = at_desk_begin(&w.desk);
		int rc = treaty_at_exec(w.at, hidden[i / 10], NULL, 0, NULL);

		assert_int_equal(rc, world_sum(&w) == 60 ? E_UNSUPPORTED : OK);
		world_exec(&w, "DELETE FROM t WHERE random() > 0", OK);
		assert_int_equal(at_desk_rollback(&w.desk, tx), 0);
		expect_rows(&w, ROWS, FILLED);
	}
	world_close(&w);
}

static void test_a_key_in_the_repeated_hour_is_refused(void **state)
{
	static const char rows[] =
		"SELECT UNIX_TIMESTAMP(at), n FROM h ORDER BY n";
	struct treaty_tx *tx;
	struct at_world w;

	(void)state;
	open_world(&w, MY);
	world_sql(
		&w,
		"INSERT INTO mysql.time_zone VALUES (9999, 'N');\n"
		"INSERT INTO mysql.time_zone_name VALUES ('Autumn', 9999);\n"
		"INSERT INTO mysql.time_zone_transition_type VALUES (9999, 0, 3600, 0, 'W'), (9999, 1, 7200, 1, 'S');\n"
		"INSERT INTO mysql.time_zone_transition VALUES (9999, 1500000000, 1), (9999, 1600000000, 0);\n"
		"CREATE TABLE h (at timestamp DEFAULT '2020-01-01' PRIMARY KEY, n int);\n"
		"INSERT INTO h VALUES (FROM_UNIXTIME(1599998200), 1), (FROM_UNIXTIME(1600001800), 2)");
	world_exec(&w, "SET time_zone = 'Autumn'", OK);
	expect_refusal(&w, "UPDATE h SET n = n + 5");
	expect_refusal(&w, "UPDATE h SET n = 5 WHERE n = 2");
	expect_refusal(&w, "DELETE FROM h WHERE n = 2 AND RAND() < 2");
	tx = at_desk_begin(&w.desk);
	world_exec(&w, "DELETE FROM h WHERE n = 2", OK);
	assert_int_equal(at_desk_rollback(&w.desk, tx), 0);
	expect_rows(&w, rows, "1599998200|1\n1600001800|2\n");
	world_close(&w);
}

struct lock_holder {
	struct at_desk *desk;
	struct treaty_tx *tx;
};

/* Commits the holder when a statement waits for it between attempts. */
static void *commit_when_awaited(void *ctx)
{
	struct lock_holder *holder = ctx;
	struct at_desk *desk = holder->desk;

	for (unsigned checks = 0; checks == 0; clock_sleep_ms(1)) {
		pthread_mutex_lock(&desk->lock);
		checks = desk->checks;
		pthread_mutex_unlock(&desk->lock);
	}
	(void)at_desk_commit(desk, holder->tx);
	return NULL;
}

static void test_a_retry_repeats_no_side_effect(void **state)
{
	(void)state;
	for (int which = PG; which <= MY; which++) {
		struct lock_holder holder;
		struct treaty_tx *tx;
		pthread_t committer;
		struct at_world w;

		open_world(&w, which);
		holder =
			(struct lock_holder){ &w.desk, at_desk_begin(&w.desk) };
		world_exec(&w, "UPDATE t SET n = 11 WHERE id = 1", OK);
		tx = at_desk_begin(&w.desk);
		if (which == PG) {
			world_exec(
				&w,
				"UPDATE t SET n = 0 WHERE id = (SELECT nextval('q'))",
				E_TIMEOUT);
			assert_int_equal(w.at->stats.retries, 0);
		} else {
			world_exec(&w, "SET @i = 1", OK);
		}
		assert_int_equal(pthread_create(&committer, NULL,
						commit_when_awaited, &holder),
				 0);
		world_exec(
			&w,
			which == PG
				? "UPDATE t SET n = nextval('q') WHERE id = 1"
				: "UPDATE t SET n = (@i := @i + 1) WHERE id = 1",
			OK);
		assert_int_equal(pthread_join(committer, NULL), 0);
		assert_int_not_equal(w.at->stats.retries, 0);
		assert_int_equal(world_sum(&w), 52);
		assert_int_equal(at_desk_rollback(&w.desk, tx), 0);
		assert_int_equal(world_sum(&w), 61);
		world_close(&w);
	}
}

static void delete_in_transaction(struct at_world *w, int expected)
{
	world_exec(w, "BEGIN", OK);
	world_exec(w, "UPDATE t SET n = 0 WHERE id = 1", OK);
	world_exec(w, "DELETE FROM t", expected);
	world_exec(w, "ROLLBACK", OK);
}

static void test_a_recurring_mismatch_is_refused(void **state)
{
	struct treaty_tx *tx;
	struct at_world w;

	(void)state;
	open_world(&w, PG);
	world_sql(&w, "CREATE ROLE clerk;\n"
		      "GRANT ALL ON ALL TABLES IN SCHEMA public TO clerk;\n"
		      "ALTER TABLE t ENABLE ROW LEVEL SECURITY;\n"
		      "CREATE POLICY s ON t FOR SELECT USING (true);\n"
		      "CREATE POLICY d ON t FOR DELETE USING (true);\n"
		      "CREATE POLICY u ON t FOR UPDATE USING (n < 25)");
	world_exec(&w, "SET ROLE clerk", OK);
	tx = at_desk_begin(&w.desk);
	for (int round = 0; round < 2; round++) {
		for (int i = 1; i <= 9; i++)
			delete_in_transaction(&w, i < 8 ? E_CONFLICT
							: E_UNSUPPORTED);
		world_sql(&w, "UPDATE t SET n = 0 WHERE id = 3");
		delete_in_transaction(&w, OK);
		refill(&w);
	}
	assert_int_equal(at_desk_rollback(&w.desk, tx), 0);
	expect_refusal(&w, "DELETE FROM t");
	world_exec(&w, "RESET ROLE", OK);
	world_close(&w);
}

/* The server rounds 20.4, and replaces a row that the lookup has missed. Without gap
 * locks, that row could be another session's. */
static void test_a_recurring_mismatch_of_an_upsert_is_refused(void **state)
{
	struct treaty_tx *tx;
	struct at_world w;

	(void)state;
	open_world(&w, MY);
	world_sql(&w, "ALTER TABLE o ADD UNIQUE (x)");
	world_exec(&w, "SET SESSION TRANSACTION ISOLATION LEVEL READ COMMITTED",
		   OK);
	tx = at_desk_begin(&w.desk);
	for (int i = 1; i <= 9; i++) {
		world_exec(&w, "BEGIN", OK);
		world_exec(&w, "REPLACE INTO o VALUES (7, 20.4)",
			   i < 8 ? E_CONFLICT : E_UNSUPPORTED);
		world_exec(&w, "ROLLBACK", OK);
	}
	assert_int_equal(at_desk_rollback(&w.desk, tx), 0);
	assert_int_equal(world_count(&w, "SELECT sum(x) FROM o"), 30);
	world_close(&w);
}

/* In the snapshot the greatest x is 20, and by now it is 30. */
static struct treaty_tx *begin_with_old_snapshot(struct at_world *w)
{
	struct treaty_tx *tx = at_desk_begin(&w->desk);

	world_sql(w, "UPDATE o SET x = 20 WHERE k = 2");
	world_exec(w, "BEGIN", OK);
	world_exec(w, "SELECT * FROM o", OK);
	world_sql(w, "UPDATE o SET x = 30 WHERE k = 2");
	return tx;
}

#define TOP " ORDER BY n DESC LIMIT 1"

static void test_a_pinned_write_reads_current_rows_on_mysql(void **state)
{
	static const char *const remove_30[] = {
		"DELETE FROM t WHERE n = (SELECT max(x) FROM o) LIMIT 9",
		"DELETE FROM t WHERE n <= (SELECT max(x) FROM o)" TOP,
		"UPDATE t SET n = 0 WHERE n = (SELECT max(x) FROM o) AND RAND() < 2",
		"DELETE FROM t WHERE EXISTS (SELECT 1 FROM o WHERE x >= n -- why\n)" TOP,
		"DELETE FROM t WHERE n <= (SELECT m FROM (SELECT max(x) m FROM o) d)" TOP,
		"DELETE FROM t WHERE n IN (SELECT x FROM o UNION ALL SELECT 20 UNION SELECT k FROM o)" TOP,
		"DELETE FROM t WHERE n <= (SELECT k FROM o UNION SELECT x FROM o ORDER BY k DESC LIMIT 1)" TOP,
		"DELETE FROM t WHERE n <= (WITH RECURSIVE c AS (SELECT x FROM o UNION SELECT x FROM c) SELECT max(x) FROM c)" TOP,
		"DELETE FROM t WHERE n <= (SELECT max(x) FROM o FOR UPDATE)" TOP,
		"DELETE FROM t WHERE EXISTS (SELECT 1 FROM information_schema.TABLES WHERE TABLE_NAME = 'o')" TOP,
	};
	struct treaty_tx *tx;
	struct at_world w;

	(void)state;
	open_world(&w, MY);
	world_sql(
		&w,
		"CREATE VIEW peak AS SELECT max(x) m FROM o;\n"
		"CREATE FUNCTION highest() RETURNS int READS SQL DATA RETURN (SELECT max(x) FROM o);\n"
		"CREATE TABLE tree (id int PRIMARY KEY, up int,"
		" FOREIGN KEY (up) REFERENCES tree (id) ON DELETE CASCADE);\n"
		"INSERT INTO tree VALUES (10, NULL), (20, 10), (30, NULL), (40, NULL)");
	for (size_t i = 0; i < ARRAY_LEN(remove_30); i++) {
		tx = begin_with_old_snapshot(&w);
		world_exec(&w, remove_30[i], OK);
		world_exec(&w, "COMMIT", OK);
		assert_int_equal(world_sum(&w), 30);
		assert_int_equal(at_desk_rollback(&w.desk, tx), 0);
		expect_rows(&w, ROWS, FILLED);
	}
	tx = begin_with_old_snapshot(&w);
	world_exec(&w, "DELETE FROM tree WHERE id <= (SELECT max(x) FROM o)",
		   OK);
	world_exec(&w, "COMMIT", OK);
	expect_rows(&w, "SELECT id FROM tree", "40\n");
	assert_int_equal(at_desk_rollback(&w.desk, tx), 0);
	assert_int_equal(world_count(&w, "SELECT sum(id) FROM tree"), 100);
	for (int view = 0; view < 2; view++) {
		tx = begin_with_old_snapshot(&w);
		world_exec(
			&w,
			view ? "DELETE FROM t WHERE n <= (SELECT m FROM peak)" TOP
			     : "DELETE FROM t WHERE n <= highest()" TOP,
			view && !db_is_mariadb(w.eye) ? OK : E_CONFLICT);
		world_exec(&w, "ROLLBACK", OK);
		assert_int_equal(at_desk_rollback(&w.desk, tx), 0);
	}
	world_close(&w);
}

static void test_an_insert_never_reads_its_own_lastval(void **state)
{
	static const char child[] =
		"INSERT INTO node (parent) VALUES (lastval())";
	struct treaty_tx *tx;
	struct at_world w;

	(void)state;
	open_world(&w, PG);
	world_sql(&w, "CREATE TABLE node (parent int, id serial PRIMARY KEY)");
	tx = at_desk_begin(&w.desk);
	world_exec(&w, "INSERT INTO node (parent) VALUES (0)", OK);
	world_sql(&w, "ALTER TABLE node ADD note text");
	world_exec(&w, child, OK);
	w.desk.enlist_error = E_AGAIN;
	world_exec(&w, child, E_CONFLICT);
	expect_rows(&w, "SELECT id, parent FROM node ORDER BY id",
		    "1|0\n2|1\n");
	assert_int_equal(at_desk_rollback(&w.desk, tx), 0);
	world_close(&w);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(
			test_mysql_judges_the_condition_as_that_of_a_write),
		cmocka_unit_test(test_side_effects_happen_once_on_mysql),
		cmocka_unit_test(test_side_effects_happen_once_on_postgresql),
		cmocka_unit_test(test_image_and_write_share_one_time),
		cmocka_unit_test(
			test_as_many_other_rows_are_a_conflict_on_mysql),
		cmocka_unit_test(
			test_as_many_other_rows_are_refused_on_postgresql),
		cmocka_unit_test(test_a_random_choice_is_undone_or_refused),
		cmocka_unit_test(test_a_key_in_the_repeated_hour_is_refused),
		cmocka_unit_test(test_a_retry_repeats_no_side_effect),
		cmocka_unit_test(
			test_a_recurring_mismatch_of_an_upsert_is_refused),
		cmocka_unit_test(test_a_recurring_mismatch_is_refused),
		cmocka_unit_test(
			test_a_pinned_write_reads_current_rows_on_mysql),
		cmocka_unit_test(test_an_insert_never_reads_its_own_lastval),
	};

	return cmocka_run_group_tests(tests, start_servers, servers_down);
}

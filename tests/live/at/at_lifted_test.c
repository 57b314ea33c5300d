#include "base/os/clock.h"
#include "tests/live/support/at_world.h"

#include <treaty/mysql.h>
#include <treaty/pq.h>

#include <setjmp.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>

#include <cmocka.h>

/*
 * The drivers' own calls with literals in the text, whose image queries stay prepared:
 * they must find the rows that the statement changes, also after the table or the
 * session has changed.
 */

enum { PG, MY };

static const struct treaty_at_options at_once = { .no_thread = true };

static int start_servers(void **state)
{
	(void)state;
	return servers_start_in(&servers, servers_memory(),
				SERVERS_POSTGRESQL | SERVERS_MARIADB);
}

/* The rows that it changed, or the error's code. */
static int64_t run_text(struct at_world *w, const char *sql)
{
	int64_t rows;

	if (w->dialect == DIALECT_POSTGRES) {
		PGresult *r = treaty_PQexec(w->native, sql);

		rows = strtoll(PQcmdTuples(r), NULL, 10);
		PQclear(r);
	} else {
		(void)treaty_mysql_query(w->native, sql);
		rows = (int64_t)mysql_affected_rows(w->native);
	}
	return treaty_at_error(w->at)->code ? treaty_at_error(w->at)->code
					    : rows;
}

/* It must change so many rows, and the rollback must restore all of `table`. */
static void check_undone(struct at_world *w, const char *table, const char *sql,
			 int64_t rows)
{
	struct treaty_tx *tx;
	char look[100], *before, *after;
	int64_t changed;

	(void)snprintf(look, sizeof look, "SELECT * FROM %s ORDER BY 1", table);
	before = world_look(w, look);
	tx = at_desk_begin(&w->desk);
	changed = run_text(w, sql);
	if (changed != rows)
		fail_msg("%s: %lld rows, not %lld. %s", sql, (long long)changed,
			 (long long)rows, treaty_at_error(w->at)->message);
	assert_int_equal(at_desk_rollback(&w->desk, tx), 0);
	after = world_look(w, look);
	assert_string_equal(after, before);
	free(before);
	free(after);
}

/* ---- literals ---- */

static void check_condition(struct at_world *w, const char *condition)
{
	char sql[300];
	int64_t rows;

	(void)snprintf(sql, sizeof sql, "SELECT count(*) FROM l WHERE %s",
		       condition);
	rows = world_count(w, sql);
	(void)snprintf(sql, sizeof sql, "UPDATE l SET n = n + 1 WHERE %s",
		       condition);
	check_undone(w, "l", sql, rows);
}

static void test_conditions_meet_the_rows_of_their_literals(void **state)
{
	static const char *const common[] = {
		"id = 1",
		"id = 2",
		"id = 007",
		"id = 2147483648",
		"id = 99999999999999999999",
		"id = 1.0",
		"id = 1.5",
		"id = 1e0",
		"id = -1",
		"id = '2'",
		"2 = l.id",
		"(id = 1) AND (big = 9007199254740993)",
		"id = 1 AND big = 9007199254740992",
		"id = 1 AND big > 9007199254740992",
		"id = 1 AND price = 0.10",
		"id = 1 AND price = .1",
		"id = 1 AND price <> 0.100000000000001",
		"id = 2 AND price >= 5",
		"id = 1 AND f = 0.1",
		"id = 1 AND s = 'Ab'",
		"id = 1 AND s = 'ab'",
		"id = 1 AND s = 'Ab '",
		"id = 1 AND c = 'x'",
		"id = 1 AND c = 'x  '",
		"id = 2 AND'it''s'=s AND c<'y'AND n != 0",
		"id = 2 AND s = ''",
		"id = 1 OR id = 2",
		"id = 1 AND n BETWEEN 1 AND 20",
		"id = 1 AND NOT n = 10",
	};
	static const char *const mysql[] = {
		"s = 0",        "c = 'X'",  "y = 24",    "y = 2024",
		"e = 2",        "e = '2'",  "u = 200",   "u < 4000000000",
		"id = '1 too'", "bits = 5", "s = N'ab'",
	};
	struct treaty_at_stats stats;
	struct at_world w;

	(void)state;
	EACH_WORLD(w, 2, &at_once) {
		world_sql(
			&w,
			"CREATE TABLE l (id int PRIMARY KEY, n int, big bigint, price decimal(9, 2), f float4, s varchar(9), c char(4));\n"
			"INSERT INTO l VALUES (1, 10, 9007199254740993, 0.1, 0.1, 'Ab', 'x'), (2, 20, 2, 5, 2, 'it''s', 'x'), (7, 70, 7, 7, 7, '7', 'z'), (-1, 0, 0, 0, 0, '', '')");
		for (size_t i = 0; i < ARRAY_LEN(common); i++)
			check_condition(&w, common[i]);
		if (which == MY) {
			world_sql(
				&w,
				"ALTER TABLE l ADD y year DEFAULT 2024, ADD e enum('2', 'b') DEFAULT 'b', ADD u tinyint unsigned DEFAULT 200, ADD bits bit(4) DEFAULT 5");
			/* A strict UPDATE fails where a string is no number. */
			assert_int_equal(run_text(&w, "SET sql_mode = ''"), 0);
			for (size_t i = 0; i < ARRAY_LEN(mysql); i++)
				check_condition(&w, mysql[i]);
		}
		/* An image with other rows would have been tried again. */
		treaty_at_stats(w.at, &stats);
		assert_int_equal(stats.retries, 0);
	}
}

/* ---- changes between two statements ---- */

#define BY_KEY "UPDATE t SET n = n + 1 WHERE id = 1"

static void warm_up(struct at_world *w)
{
	for (int i = 0; i < 3; i++)
		check_undone(w, "t", BY_KEY, 1);
}

static void test_the_next_statement_sees_a_changed_table(void **state)
{
	struct at_world w;

	(void)state;
	EACH_WORLD(w, 2, &at_once) {
		warm_up(&w);
		world_sql(&w, "ALTER TABLE t ADD c int DEFAULT 7");
		check_undone(&w, "t", "UPDATE t SET c = 8 WHERE id = 1", 1);
		warm_up(&w);
		world_sql(&w,
			  which == PG
				  ? "ALTER TABLE t ALTER n TYPE numeric(9, 3)"
				  : "ALTER TABLE t MODIFY n decimal(9, 3)");
		check_undone(&w, "t", "UPDATE t SET n = 0.125 WHERE id = 1", 1);
		warm_up(&w);
		world_sql(&w, "ALTER TABLE t DROP s");
		check_undone(&w, "t", "DELETE FROM t WHERE id = 1", 1);
		warm_up(&w);
		/* MyISAM could not roll back, so the statement must not even run. */
		world_sql(&w, which == PG ? "ALTER TABLE t SET UNLOGGED"
					  : "ALTER TABLE t ENGINE = MyISAM");
		check_undone(&w, "t", BY_KEY, E_UNSUPPORTED);
	}
}

/* PostgreSQL fails the prepared image query, and with it the transaction. */
static void test_a_changed_type_is_retryable_in_a_transaction(void **state)
{
	struct treaty_tx *tx;
	struct at_world w;
	int64_t first;

	(void)state;
	world_open_on(&w, PG, &at_once);
	warm_up(&w);
	world_sql(&w, "ALTER TABLE t ALTER n TYPE bigint");
	tx = at_desk_begin(&w.desk);
	assert_int_equal(run_text(&w, "BEGIN"), 0);
	first = run_text(&w, BY_KEY);
	/* After a second without use, the catalog is asked first. */
	assert_true(first == E_CONFLICT || first == 1);
	assert_int_equal(run_text(&w, "ROLLBACK"), 0);
	assert_int_equal(at_desk_rollback(&w.desk, tx), 0);
	check_undone(&w, "t", "BEGIN; " BY_KEY "; COMMIT", 0);
	world_close(&w);
}

#define UUID "a0eebc99-9c0b-4ef8-bb6d-6bb9bd380a11"

/* PostgreSQL keeps the type that it first inferred for a parameter. */
static void test_a_literal_follows_the_type_of_its_column(void **state)
{
	static const char update[] =
		"UPDATE k SET n = n + 1 WHERE id = '" UUID "'";
	struct treaty_tx *tx;
	struct at_world w;
	int64_t first;

	(void)state;
	world_open_on(&w, PG, &at_once);
	world_sql(&w, "CREATE TABLE k (id text PRIMARY KEY, n int);\n"
		      "INSERT INTO k VALUES ('" UUID "', 1)");
	check_undone(&w, "k", update, 1);
	assert_int_equal(
		run_text(&w, "ALTER TABLE k ALTER id TYPE uuid USING id::uuid"),
		0);
	check_undone(&w, "k", update, 1);
	world_sql(&w, "ALTER TABLE k ALTER id TYPE text");
	tx = at_desk_begin(&w.desk);
	assert_int_equal(run_text(&w, "BEGIN"), 0);
	first = run_text(&w, update);
	assert_true(first == E_CONFLICT || first == 1);
	assert_int_equal(run_text(&w, "ROLLBACK"), 0);
	assert_int_equal(run_text(&w, "BEGIN"), 0);
	assert_int_equal(run_text(&w, update), 1);
	assert_int_equal(run_text(&w, "COMMIT"), 0);
	assert_int_equal(at_desk_rollback(&w.desk, tx), 0);
	assert_int_equal(world_count(&w, "SELECT n FROM k"), 1);
	world_close(&w);
}

static void test_a_prepared_statement_survives_changes(void **state)
{
	static const char *const changes[] = {
		"SELECT 1",
		"SELECT 2",
		"ALTER TABLE t ADD c int",
		"ALTER TABLE t ALTER n TYPE bigint",
	};
	const char *one = "1";
	struct at_world w;

	(void)state;
	world_open_on(&w, PG, &at_once);
	PQclear(treaty_PQprepare(w.native, "add",
				 "UPDATE t SET n = n + $1 WHERE id = 1", 0,
				 NULL));
	for (size_t i = 0; i < ARRAY_LEN(changes); i++) {
		struct treaty_tx *tx = at_desk_begin(&w.desk);
		PGresult *r;

		world_sql(&w, changes[i]);
		r = treaty_PQexecPrepared(w.native, "add", 1, &one, NULL, NULL,
					  0);
		assert_string_equal(PQcmdStatus(r), "UPDATE 1");
		PQclear(r);
		assert_int_equal(world_sum(&w), 31);
		assert_int_equal(at_desk_rollback(&w.desk, tx), 0);
		assert_int_equal(world_sum(&w), 30);
	}
	world_close(&w);
}

static void test_a_reset_that_changes_the_session_is_noticed(void **state)
{
	struct at_world w;

	(void)state;
	world_open_on(&w, PG, &at_once);
	world_sql(&w, "CREATE ROLE narrow;\n"
		      "GRANT SELECT (id, n), UPDATE ON t TO narrow");
	warm_up(&w);
	assert_int_equal(run_text(&w, "SET ROLE narrow"), 0);
	check_undone(&w, "t", BY_KEY, E_DENIED);
	assert_int_equal(run_text(&w, "DISCARD ALL"), 0);
	check_undone(&w, "t", BY_KEY, 1);
	/* A write to a temporary table needs no image; the one behind it does. */
	assert_int_equal(run_text(&w, "CREATE TEMP TABLE t (id int, n int)"),
			 0);
	check_undone(&w, "t", BY_KEY, 0);
	assert_int_equal(run_text(&w, "DISCARD ALL"), 0);
	check_undone(&w, "t", BY_KEY, 1);
	world_close(&w);
}

/* ---- what shares a round trip with the statement ---- */

static void test_warnings_outlive_the_read_behind_them(void **state)
{
	struct treaty_tx *tx;
	struct at_world w;
	MYSQL_RES *rows;

	(void)state;
	world_open_on(&w, MY, &at_once);
	warm_up(&w);
	tx = at_desk_begin(&w.desk);
	assert_int_equal(
		run_text(&w, "UPDATE IGNORE t SET n = '5 pens' WHERE id = 1"),
		1);
	assert_int_equal(mysql_warning_count(w.native), 1);
	assert_string_equal(mysql_info(w.native),
			    "Rows matched: 1  Changed: 1  Warnings: 1");
	assert_int_equal(treaty_mysql_query(w.native, "SHOW WARNINGS"), 0);
	rows = treaty_mysql_store_result(w.native);
	assert_int_equal(mysql_num_rows(rows), 1);
	assert_string_equal(mysql_fetch_row(rows)[1], "1265");
	mysql_free_result(rows);
	assert_int_equal(run_text(&w, "UPDATE t SET n = 1e30 WHERE id = 1"),
			 E_INVALID);
	assert_int_equal(mysql_errno(w.native), 1264);
	assert_int_equal(run_text(&w, BY_KEY), 1);
	assert_int_equal(at_desk_rollback(&w.desk, tx), 0);
	assert_int_equal(world_sum(&w), 30);
	world_close(&w);
}

static void test_a_failed_prepared_update_shows_its_error(void **state)
{
	static const char sql[] = "UPDATE t SET n = 1e30 WHERE id = 1";
	struct treaty_tx *tx;
	struct at_world w;
	MYSQL_STMT *stmt;
	MYSQL_RES *rows;

	(void)state;
	world_open_on(&w, MY, &at_once);
	warm_up(&w);
	stmt = mysql_stmt_init(w.native);
	assert_int_equal(treaty_mysql_stmt_prepare(stmt, sql, strlen(sql)), 0);
	tx = at_desk_begin(&w.desk);
	assert_int_equal(run_text(&w, "BEGIN"), 0);
	assert_int_not_equal(treaty_mysql_stmt_execute(stmt), 0);
	assert_int_equal(mysql_stmt_errno(stmt), 1264);
	assert_int_equal(treaty_mysql_query(w.native, "SHOW WARNINGS"), 0);
	rows = treaty_mysql_store_result(w.native);
	assert_int_equal(mysql_num_rows(rows), 1);
	assert_string_equal(mysql_fetch_row(rows)[1], "1264");
	mysql_free_result(rows);
	assert_int_equal(run_text(&w, BY_KEY), 1);
	assert_int_equal(run_text(&w, "COMMIT"), 0);
	assert_false(treaty_mysql_stmt_close(stmt));
	assert_int_equal(at_desk_rollback(&w.desk, tx), 0);
	assert_int_equal(world_sum(&w), 30);
	world_close(&w);
}

/* The winner gets the victim's row, which the read behind the statement asks for. */
static void test_a_deadlock_is_reported_while_the_winner_goes_on(void **state)
{
	static const char wants[] = "UPDATE t SET s = 'w' WHERE id = 1";
	struct at_world w, winner;
	struct treaty_tx *tx;
	uint64_t start;

	(void)state;
	world_open_on(&w, MY, &at_once);
	world_sql(&w, "ALTER TABLE t ADD UNIQUE (n)");
	world_open_second(&winner, &w, &at_once);
	assert_int_equal(run_text(&w, "SET innodb_lock_wait_timeout = 20"), 0);
	/* InnoDB's victim is the transaction that has changed less. */
	assert_int_equal(mysql_query(winner.native, "BEGIN"), 0);
	for (int i = 0; i < 20; i++)
		assert_int_equal(
			mysql_query(winner.native,
				    "UPDATE t SET n = n + 1 WHERE id = 2"),
			0);
	tx = at_desk_begin(&w.desk);
	assert_int_equal(run_text(&w, "BEGIN"), 0);
	assert_int_equal(run_text(&w, "UPDATE t SET s = 'v' WHERE id = 1"), 1);
	assert_int_equal(mysql_send_query(winner.native, wants, strlen(wants)),
			 0);
	start = clock_ms();
	assert_int_equal(run_text(&w, "UPDATE t SET n = 40 WHERE id = 1"),
			 E_DEADLOCK);
	assert_true(clock_ms() - start < 15000);
	assert_int_equal(mysql_errno(w.native), 1213);
	assert_int_equal(run_text(&w, "ROLLBACK"), 0);
	assert_false(mysql_read_query_result(winner.native));
	assert_int_equal(mysql_query(winner.native, "ROLLBACK"), 0);
	assert_int_equal(at_desk_rollback(&w.desk, tx), 0);
	assert_int_equal(world_sum(&w), 30);
	world_close_second(&winner);
	world_close(&w);
}

static void test_a_trailing_comment_is_not_the_after_image(void **state)
{
	struct at_world w;

	(void)state;
	world_open_on(&w, MY, &at_once);
	assert_int_equal(mysql_set_server_option(
				 w.native, MYSQL_OPTION_MULTI_STATEMENTS_ON),
			 0);
	warm_up(&w);
	check_undone(&w, "t", BY_KEY "; -- why", 1);
	check_undone(&w, "t", "DELETE FROM t; /* why */", 2);
	world_close(&w);
}

/* RETURNING does not see what an AFTER trigger does to the row. */
static void test_a_trusted_trigger_is_in_the_after_image(void **state)
{
	struct at_world w;

	(void)state;
	world_open_on(&w, PG, &at_once);
	world_sql(
		&w,
		"CREATE FUNCTION stamp() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN UPDATE t SET s = ''z'' WHERE id = NEW.id; RETURN NULL; END';\n"
		"CREATE TRIGGER stamp AFTER INSERT OR UPDATE OF n ON t FOR EACH ROW WHEN (NEW.n = 11) EXECUTE FUNCTION stamp()");
	assert_int_equal(treaty_at_trust_table(w.at, "t"), OK);
	check_undone(&w, "t", BY_KEY, 1);
	check_undone(&w, "t", "INSERT INTO t VALUES (3, 11, 'c')", 1);
	world_close(&w);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(
			test_a_trailing_comment_is_not_the_after_image),
		cmocka_unit_test(
			test_conditions_meet_the_rows_of_their_literals),
		cmocka_unit_test(test_the_next_statement_sees_a_changed_table),
		cmocka_unit_test(
			test_a_changed_type_is_retryable_in_a_transaction),
		cmocka_unit_test(test_a_prepared_statement_survives_changes),
		cmocka_unit_test(
			test_a_reset_that_changes_the_session_is_noticed),
		cmocka_unit_test(test_warnings_outlive_the_read_behind_them),
		cmocka_unit_test(test_a_literal_follows_the_type_of_its_column),
		cmocka_unit_test(test_a_failed_prepared_update_shows_its_error),
		cmocka_unit_test(
			test_a_deadlock_is_reported_while_the_winner_goes_on),
		cmocka_unit_test(test_a_trusted_trigger_is_in_the_after_image),
	};

	return cmocka_run_group_tests(tests, start_servers, servers_down);
}

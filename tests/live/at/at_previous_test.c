#include "tests/live/support/at_world.h"

#include <treaty/mysql.h>
#include <treaty/sqlite.h>

#include <setjmp.h>
#include <stdarg.h>
#include <stdlib.h>

#include <cmocka.h>

/* The drivers' own calls report the state that the application's previous statement has
 * left. The oracle is the same script on a connection that is not wrapped. */

enum { MY = 1, LITE };

#define TABLE "SELECT * FROM t ORDER BY id"

static void log_text(struct at_world *w, bool wrapped, const char *sql,
		     struct buf *log)
{
	MYSQL *m = wrapped ? w->native : db_mysql(w->eye);
	MYSQL_RES *rows;

	if (treaty_mysql_query(m, sql) != 0)
		fail_msg("%s: %s", sql, treaty_mysql_error(m));
	rows = treaty_mysql_store_result(m);
	if (rows)
		assert_int_equal(mysql_affected_rows(m), mysql_num_rows(rows));
	for (MYSQL_ROW row; rows && (row = mysql_fetch_row(rows)) != NULL;)
		for (unsigned i = 0; i < mysql_num_fields(rows); i++)
			buf_printf(log, "%s=%s\n",
				   mysql_fetch_fields(rows)[i].name,
				   row[i] ? row[i] : "NULL");
	mysql_free_result(rows);
}

/* Only queries of one integer column or with INTO, and updates, are prepared. */
static void log_prepared(struct at_world *w, bool wrapped, const char *sql,
			 struct buf *log)
{
	long long n = 0;
	MYSQL_BIND column = { .buffer_type = MYSQL_TYPE_LONGLONG,
			      .buffer = &n };
	MYSQL_STMT *stmt;

	if (strncmp(sql, "UPDATE", 6) != 0 && !strstr(sql, " INTO @") &&
	    (strncmp(sql, "SELECT", 6) != 0 || strpbrk(sql, "@*"))) {
		log_text(w, wrapped, sql, log);
		return;
	}
	stmt = mysql_stmt_init(wrapped ? w->native : db_mysql(w->eye));
	if (treaty_mysql_stmt_prepare(stmt, sql, strlen(sql)) != 0 ||
	    treaty_mysql_stmt_execute(stmt) != 0)
		fail_msg("%s: %s", sql, treaty_mysql_stmt_error(stmt));
	if (mysql_stmt_field_count(stmt) > 0) {
		assert_false(mysql_stmt_bind_result(stmt, &column));
		while (mysql_stmt_fetch(stmt) == 0)
			buf_printf(log, "%s=%lld\n", stmt->fields[0].name, n);
	}
	assert_false(treaty_mysql_stmt_close(stmt));
}

/* The script's last statement runs after the global rollback. */
static void check_as_direct(const char *const *script,
			    void (*run)(struct at_world *w, bool wrapped,
					const char *sql, struct buf *log))
{
	struct buf wanted, got;
	struct treaty_tx *tx;
	struct at_world w;

	buf_init(&wanted, &mem_heap);
	buf_init(&got, &mem_heap);
	world_open_on(&w, MY, NULL);
	for (size_t i = 0; script[i]; i++)
		run(&w, false, script[i], &wanted);
	world_fill(&w);
	tx = at_desk_begin(&w.desk);
	for (; script[1]; script++)
		run(&w, true, *script, &got);
	assert_int_equal(at_desk_rollback(&w.desk, tx), 0);
	run(&w, true, *script, &got);
	assert_string_equal(buf_text(&got), buf_text(&wanted));
	assert_int_equal(world_sum(&w), 30);
	world_close(&w);
	buf_fini(&wanted);
	buf_fini(&got);
}

static void counts_and_warnings_are_the_applications(void **state)
{
	static const char *const script[] = {
		"UPDATE t SET n = n - 5 WHERE id = 1",
		"UPDATE t SET n = n + 5 WHERE id = 2 AND ROW_COUNT() = 1",
		"SELECT SQL_CALC_FOUND_ROWS id FROM t ORDER BY id LIMIT 1",
		"UPDATE t SET n = n + 1 WHERE id = 1",
		"SHOW WARNINGS",
		"SELECT FOUND_ROWS()",
		TABLE,
		"UPDATE IGNORE t SET n = 'x'",
		"SHOW WARNINGS",
		"SELECT @@warning_count, ROW_COUNT()",
		"UPDATE IGNORE t SET n = '1x'",
		"GET DIAGNOSTICS @r = ROW_COUNT, @c = NUMBER",
		"SHOW COUNT(*) WARNINGS",
		"SELECT @r, @c",
		"UPDATE IGNORE t SET n = '2x'",
		"PREPARE s FROM 'SELECT 1'",
		"SELECT @@warning_count",
		"PREPARE s FROM 'SELECT n FROM t'",
		"SELECT @@warning_count",
		"UPDATE t SET n = 7",
		"SELECT ROW_COUNT()",
		NULL
	};

	(void)state;
	check_as_direct(script, log_text);
	check_as_direct(script, log_prepared);
}

static void execute_keeps_its_parameters(void **state)
{
	static const char *const script[] = {
		"SET @x = 'x', @a = 1e30, @b = 1, @id = 3",
		"PREPARE s FROM 'SELECT id, ?, LEFT(111, ?) FROM t ORDER BY ? DESC, id'",
		"EXECUTE s USING @x, @a, @b",
		"PREPARE s FROM 'SELECT ?, n FROM t WHERE id = ? FOR UPDATE'",
		"EXECUTE s USING @x, @b",
		"PREPARE s FROM 'INSERT INTO t VALUES (?, 5, ?)'",
		"EXECUTE s USING @id, @x",
		"PREPARE s FROM 'UPDATE t SET n = ROW_COUNT() ORDER BY ? DESC, id LIMIT ?'",
		"UPDATE t SET s = 'all'",
		"EXECUTE s USING @x, @b",
		TABLE,
		"SELECT FOUND_ROWS()",
		NULL
	};

	(void)state;
	check_as_direct(script, log_text);
}

static void lost_state_is_refused(void **state)
{
	struct treaty_tx *tx;
	struct at_world w;

	(void)state;
	world_open_on(&w, MY, NULL);
	tx = at_desk_begin(&w.desk);
	assert_int_equal(
		treaty_mysql_query(w.native, "UPDATE IGNORE t SET n = '1x'"),
		0);
	world_exec(&w, "UPDATE IGNORE t SET n = 'x'", OK);
	assert_int_equal(treaty_mysql_query(w.native, "SHOW WARNINGS"), 1);
	world_exec(&w, "GET DIAGNOSTICS CONDITION 1 @e = MYSQL_ERRNO",
		   E_UNSUPPORTED);
	world_exec(&w, "UPDATE t SET n = (SELECT 1)", OK);
	world_exec(&w, "UPDATE t SET n = 5 + FOUND_ROWS()", E_UNSUPPORTED);
	assert_non_null(strstr(treaty_at_error(w.at)->message,
			       "overwritten FOUND_ROWS()"));
	assert_int_equal(world_sum(&w), 2);
	assert_int_equal(at_desk_rollback(&w.desk, tx), 0);
	world_close(&w);
}

static void a_retried_insert_reads_the_same_insert_id(void **state)
{
	(void)state;
	for (int which = MY; which <= LITE; which++) {
		struct treaty_tx *tx;
		struct at_world w;

		world_open_on(&w, which, NULL);
		world_sql(
			&w,
			which == MY
				? "CREATE TABLE node (id int AUTO_INCREMENT PRIMARY KEY, parent int)"
				: "CREATE TABLE node (id INTEGER PRIMARY KEY, parent int)");
		tx = at_desk_begin(&w.desk);
		world_exec(&w, "INSERT INTO node (parent) VALUES (0)", OK);
		w.desk.enlist_error = E_AGAIN;
		world_exec(
			&w,
			which == MY
				? "INSERT INTO node (parent) VALUES (LAST_INSERT_ID())"
				: "INSERT INTO node (parent) VALUES (last_insert_rowid())",
			OK);
		assert_int_equal(w.at->stats.retries, 1);
		assert_int_equal(
			world_count(&w, "SELECT max(parent) FROM node"), 1);
		assert_int_equal(at_desk_rollback(&w.desk, tx), 0);
		world_close(&w);
	}
}

static int64_t sqlite_number(struct at_world *w, const char *sql)
{
	sqlite3_stmt *stmt;
	int64_t n;

	assert_int_equal(
		treaty_sqlite3_prepare_v2(w->native, sql, -1, &stmt, NULL),
		SQLITE_OK);
	assert_int_equal(treaty_sqlite3_step(stmt), SQLITE_ROW);
	n = sqlite3_column_int64(stmt, 0);
	assert_int_equal(treaty_sqlite3_finalize(stmt), SQLITE_OK);
	return n;
}

static void sqlite_does_not_count_undo_records(void **state)
{
	struct treaty_tx *tx;
	struct at_world w;
	int64_t before;

	(void)state;
	world_open_on(&w, LITE, NULL);
	before = sqlite3_total_changes64(w.native);
	tx = at_desk_begin(&w.desk);
	sqlite3_set_last_insert_rowid(w.native, 77);
	assert_int_equal(treaty_sqlite3_exec(
				 w.native, "BEGIN; UPDATE t SET n = 0; COMMIT",
				 NULL, NULL, NULL),
			 SQLITE_OK);
	assert_int_equal(sqlite_number(&w, "SELECT last_insert_rowid()"), 77);
	assert_int_equal(sqlite_number(&w, "SELECT changes()"), 2);
	assert_int_equal(at_desk_rollback(&w.desk, tx), 0);
	world_exec(&w, "DELETE FROM t WHERE id = 1", OK);
	assert_int_equal(sqlite_number(&w, "SELECT changes()"), 1);
	assert_int_equal(sqlite_number(&w, "SELECT total_changes()"),
			 before + 3);
	world_close(&w);
}

static void execute_is_not_parsed_in_another_mode(void **state)
{
	struct treaty_tx *tx;
	struct at_world w;

	(void)state;
	world_open_on(&w, MY, NULL);
	tx = at_desk_begin(&w.desk);
	world_exec(&w, "PREPARE pipes FROM 'UPDATE t SET n = 1 || 2'", OK);
	world_exec(&w, "PREPARE quotes FROM 'UPDATE t SET s = \"n\"'", OK);
	world_exec(&w, "PREPARE plain FROM 'UPDATE t SET n = 4'", OK);
	world_exec(&w, "SET sql_mode = 'ANSI'", OK);
	world_exec(&w, "EXECUTE pipes", E_UNSUPPORTED);
	world_exec(&w, "EXECUTE quotes", E_UNSUPPORTED);
	world_exec(&w, "EXECUTE plain", OK);
	assert_int_equal(world_sum(&w), 8);
	world_exec(&w, "SET sql_mode = ''", OK);
	world_exec(&w, "EXECUTE pipes", OK);
	assert_int_equal(world_sum(&w), 2);
	assert_int_equal(at_desk_rollback(&w.desk, tx), 0);
	world_close(&w);
}

static void found_rows_survives_a_locking_read_into_variables(void **state)
{
	static const char *const script[] = {
		"SELECT SQL_CALC_FOUND_ROWS n INTO @n FROM t ORDER BY id LIMIT 1 FOR UPDATE",
		"SELECT FOUND_ROWS(), ROW_COUNT(), @n",
		"BEGIN",
		"SELECT SQL_CALC_FOUND_ROWS n INTO @n FROM t ORDER BY id LIMIT 5, 1 FOR UPDATE",
		"SELECT FOUND_ROWS(), @n",
		"SELECT SQL_CALC_FOUND_ROWS n INTO @n FROM t ORDER BY id DESC LIMIT 1 FOR UPDATE",
		"COMMIT",
		"SELECT FOUND_ROWS()",
		NULL
	};

	(void)state;
	check_as_direct(script, log_text);
	check_as_direct(script, log_prepared);
}

static int start_servers(void **state)
{
	(void)state;
	return servers_start_in(&servers, servers_memory(), SERVERS_MARIADB);
}

/* MariaDB keeps an error until a statement opens a table, as the lookup of
 * bit_length() does. MySQL clears it at once. */
static void a_lost_error_is_not_reported_as_none(void **state)
{
	struct treaty_tx *tx;
	struct at_world w;

	(void)state;
	world_open_on(&w, MY, NULL);
	tx = at_desk_begin(&w.desk);
	world_exec(&w, "SELECT missing FROM t", E_INVALID);
	world_exec(&w, "SELECT bit_length('a')", OK);
	world_exec(&w, "SELECT @@error_count",
		   db_is_mariadb(w.eye) ? E_UNSUPPORTED : OK);
	assert_int_equal(at_desk_rollback(&w.desk, tx), 0);
	world_close(&w);
}

static void log_after_failed_prepare(struct at_world *w, bool wrapped,
				     const char *sql, struct buf *log)
{
	static const char bad[] = "SELECT nothing FROM t";
	MYSQL_STMT *stmt =
		mysql_stmt_init(wrapped ? w->native : db_mysql(w->eye));

	assert_int_not_equal(
		treaty_mysql_stmt_prepare(stmt, bad, sizeof bad - 1), 0);
	log_text(w, wrapped, sql, log);
	assert_false(treaty_mysql_stmt_close(stmt));
}

static void a_failed_prepare_is_the_previous_statement(void **state)
{
	static const char *const script[] = {
		"UPDATE t SET n = n - 5 WHERE id = 1",
		"SHOW WARNINGS",
		"UPDATE t SET n = n - 5 WHERE id = 1",
		"UPDATE t SET n = ROW_COUNT() WHERE id = 2",
		"SELECT @@error_count",
		TABLE,
		"SELECT 1",
		NULL,
	};

	(void)state;
	check_as_direct(script, log_after_failed_prepare);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(a_lost_error_is_not_reported_as_none),
		cmocka_unit_test(counts_and_warnings_are_the_applications),
		cmocka_unit_test(a_failed_prepare_is_the_previous_statement),
		cmocka_unit_test(execute_keeps_its_parameters),
		cmocka_unit_test(lost_state_is_refused),
		cmocka_unit_test(a_retried_insert_reads_the_same_insert_id),
		cmocka_unit_test(sqlite_does_not_count_undo_records),
		cmocka_unit_test(execute_is_not_parsed_in_another_mode),
		cmocka_unit_test(
			found_rows_survives_a_locking_read_into_variables),
	};

	return cmocka_run_group_tests(tests, start_servers, servers_down);
}

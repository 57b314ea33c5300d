#include "tests/live/support/at_world.h"

#include <treaty/mysql.h>
#include <treaty/pq.h>
#include <treaty/sqlite.h>

#include <setjmp.h>
#include <stdarg.h>
#include <stdlib.h>

#include <cmocka.h>

/*
 * Parameters in every way that the client libraries take them: what reaches the
 * table is what the same call without Treaty leaves there, and it is undone.
 */

#define COUNT(w, sql) ((int)world_count(w, sql))

/* ---- SQLite ---- */

static void bind_int64(sqlite3_stmt *s)
{
	assert_int_equal(sqlite3_bind_int64(s, 1, INT64_MIN), SQLITE_OK);
}

static void bind_double(sqlite3_stmt *s)
{
	assert_int_equal(sqlite3_bind_double(s, 1, 0.1 + 0.2), SQLITE_OK);
}

static void bind_text64(sqlite3_stmt *s)
{
	assert_int_equal(sqlite3_bind_text64(s, 1, "a\0b", 3, SQLITE_STATIC,
					     SQLITE_UTF8),
			 SQLITE_OK);
}

static void bind_text16(sqlite3_stmt *s)
{
	static const uint16_t text[] = { 0xe9, 0x20ac };

	assert_int_equal(
		sqlite3_bind_text16(s, 1, text, sizeof(text), SQLITE_STATIC),
		SQLITE_OK);
}

static void bind_blob64(sqlite3_stmt *s)
{
	assert_int_equal(sqlite3_bind_blob64(s, 1, "x\0y", 3, SQLITE_TRANSIENT),
			 SQLITE_OK);
}

static void bind_empty_blob(sqlite3_stmt *s)
{
	assert_int_equal(sqlite3_bind_blob(s, 1, "", 0, SQLITE_STATIC),
			 SQLITE_OK);
}

static void bind_zeroblob(sqlite3_stmt *s)
{
	assert_int_equal(sqlite3_bind_zeroblob(s, 1, 3), SQLITE_OK);
}

static void bind_value(sqlite3_stmt *s)
{
	sqlite3_stmt *from;

	assert_int_equal(sqlite3_prepare_v2(sqlite3_db_handle(s),
					    "SELECT x'ff00'", -1, &from, NULL),
			 SQLITE_OK);
	assert_int_equal(sqlite3_step(from), SQLITE_ROW);
	assert_int_equal(
		sqlite3_bind_value(s, 1, sqlite3_column_value(from, 0)),
		SQLITE_OK);
	(void)sqlite3_finalize(from);
}

static void bind_null(sqlite3_stmt *s)
{
	assert_int_equal(treaty_sqlite3_bind_null(s, 1), SQLITE_OK);
}

static void bind_text(sqlite3_stmt *s)
{
	assert_int_equal(
		treaty_sqlite3_bind_text(s, 1, "abc", 2, SQLITE_TRANSIENT),
		SQLITE_OK);
}

typedef void (*binder)(sqlite3_stmt *s);

static const binder binders[] = {
	bind_int64,      bind_double,   bind_text64, bind_text16, bind_blob64,
	bind_empty_blob, bind_zeroblob, bind_value,  bind_null,   bind_text,
};

#define ALL "SELECT id, typeof(v), quote(v), length(v), n FROM p ORDER BY id"

/* Prepared past Treaty or not, and run twice: bindings stay. */
static void run_lite(sqlite3 *db, const char *sql, binder bind, bool foreign)
{
	sqlite3_stmt *s;
	int code = foreign ? sqlite3_prepare_v2(db, sql, -1, &s, NULL)
			   : treaty_sqlite3_prepare_v2(db, sql, -1, &s, NULL);

	assert_int_equal(code, SQLITE_OK);
	bind(s);
	for (int i = 0; i < 2; i++) {
		code = treaty_sqlite3_step(s);
		if (code != SQLITE_DONE)
			fail_msg("%s: %d %s", sql, code,
				 treaty_sqlite3_errmsg(db));
		assert_int_equal(treaty_sqlite3_reset(s), SQLITE_OK);
	}
	assert_int_equal(treaty_sqlite3_finalize(s), SQLITE_OK);
}

static void test_sqlite_values_arrive_however_bound(void **state)
{
	static const char *const sql[] = {
		"INSERT INTO p (v) VALUES (?)",
		"INSERT INTO p (v) SELECT ?",
		"UPDATE p SET v = ? WHERE id = 1",
		"UPDATE p SET n = n + 1 WHERE v IS ?1 OR id = 2",
		"INSERT INTO p (id, v) VALUES (7, ?) ON CONFLICT DO NOTHING",
	};
	struct at_world w;

	(void)state;
	world_open_on(&w, 2, NULL);
	world_sql(
		&w,
		"CREATE TABLE p (id INTEGER PRIMARY KEY, v, n INT DEFAULT 0);\n"
		"INSERT INTO p (v) VALUES ('one'), ('two')");
	for (size_t i = 0; i < ARRAY_LEN(binders) * ARRAY_LEN(sql); i++) {
		const char *text = sql[i / ARRAY_LEN(binders)];
		binder bind = binders[i % ARRAY_LEN(binders)];
		char *before = world_look(&w, ALL), *plain, *ours;
		struct treaty_tx *tx;

		world_sql(&w, "CREATE TABLE copy AS SELECT * FROM p");
		run_lite(w.native, text, bind,
			 true); /* no global transaction */
		plain = world_look(&w, ALL);
		world_sql(&w, "DELETE FROM p;\n"
			      "INSERT INTO p SELECT * FROM copy;\n"
			      "DROP TABLE copy");
		tx = at_desk_begin(&w.desk);
		run_lite(w.native, text, bind, i % 2);
		ours = world_look(&w, ALL);
		assert_string_equal(ours, plain);
		assert_int_equal(at_desk_rollback(&w.desk, tx), 0);
		free(ours);
		ours = world_look(&w, ALL);
		assert_string_equal(ours, before);
		free(ours);
		free(plain);
		free(before);
	}
	world_close(&w);
}

/* More parameters than a row may have columns. */
static void test_sqlite_takes_many_parameters(void **state)
{
	enum { ROWS = 2500 };
	struct treaty_tx *tx;
	struct at_world w;
	sqlite3_stmt *s;
	struct buf sql;

	(void)state;
	world_open_on(&w, 2, NULL);
	buf_init(&sql, &mem_heap);
	buf_put_text(&sql, "INSERT INTO t (id, n) VALUES (10, ?)");
	for (int i = 1; i < ROWS; i++)
		buf_printf(&sql, ", (%d, ?)", 10 + i);
	tx = at_desk_begin(&w.desk);
	assert_int_equal(treaty_sqlite3_prepare_v2(w.native, buf_text(&sql), -1,
						   &s, NULL),
			 SQLITE_OK);
	for (int i = 0; i < ROWS; i++)
		assert_int_equal(sqlite3_bind_int(s, i + 1, i), SQLITE_OK);
	assert_int_equal(treaty_sqlite3_step(s), SQLITE_DONE);
	assert_int_equal(treaty_sqlite3_finalize(s), SQLITE_OK);
	buf_fini(&sql);
	assert_int_equal(world_sum(&w), 30 + ROWS * (ROWS - 1) / 2);
	assert_int_equal(at_desk_rollback(&w.desk, tx), 0);
	assert_int_equal(world_sum(&w), 30);
	world_close(&w);
}

/* ---- PostgreSQL ---- */

/* As libpqxx binds bytes: binary, and the server finds the type. */
static void test_pg_binary_values_need_no_type(void **state)
{
	static const char sql[] =
		"UPDATE p SET n = n + 1, b = $2 WHERE id = $1";
	uint64_t id = htobe64(2);
	const char *values[] = { (const char *)&id, "x\0y" };
	int lengths[] = { 8, 3 }, formats[] = { 1, 1 };
	struct treaty_tx *tx;
	struct at_world w;
	PGresult *r;

	(void)state;
	world_open_on(&w, 0, NULL);
	world_sql(&w,
		  "DROP TABLE IF EXISTS p;\n"
		  "CREATE TABLE p (id bigint PRIMARY KEY, n int, b bytea);\n"
		  "INSERT INTO p VALUES (1, 0, ''), (2, 0, '')");
	tx = at_desk_begin(&w.desk);
	r = treaty_PQexecParams(w.native, sql, 2, NULL, values, lengths,
				formats, 0);
	assert_string_equal(PQcmdTuples(r), "1");
	PQclear(r);
	r = treaty_PQprepare(w.native, "set_b", sql, 0, NULL);
	assert_int_equal(PQresultStatus(r), PGRES_COMMAND_OK);
	PQclear(r);
	r = treaty_PQexecPrepared(w.native, "set_b", 2, values, lengths,
				  formats, 0);
	assert_string_equal(PQcmdTuples(r), "1");
	PQclear(r);
	r = treaty_PQexecParams(w.native, "UPDATE p SET m = $1 WHERE id = $2",
				2, NULL, values, lengths, formats, 0);
	assert_string_equal(PQresultErrorField(r, PG_DIAG_SQLSTATE), "42703");
	PQclear(r);
	assert_int_equal(COUNT(&w, "SELECT n FROM p WHERE b = 'x\\000y'"), 2);
	assert_int_equal(at_desk_rollback(&w.desk, tx), 0);
	assert_int_equal(COUNT(&w, "SELECT count(*) FROM p WHERE b = ''"), 2);
	world_close(&w);
}

/* A timestamp has no zone, whatever stands behind it; without its type the text would be
 * one with a zone, and mean other rows. */
static void test_pg_parameters_keep_their_types(void **state)
{
	static const char sql[] = "UPDATE p SET n = 1 WHERE t >= $1 AND t < $2";
	const char *values[] = { "2026-01-01 02:00+02", "2026-01-01 04:00+02" };
	const char *hours[] = { values[0], "2" };
	const Oid types[] = { 1114, 1114 };
	struct treaty_tx *tx;
	struct at_world w;
	PGresult *r;

	(void)state;
	world_open_on(&w, 0, NULL);
	world_sql(&w,
		  "DROP TABLE IF EXISTS p;\n"
		  "CREATE TABLE p (id int PRIMARY KEY, t timestamptz, n int);\n"
		  "INSERT INTO p SELECT h, timestamp '2026-01-01' + h * "
		  "interval '1 hour', 0 FROM generate_series(0, 5) h");
	/* Of a prepared one the last may be left to the server. */
	r = treaty_PQprepare(w.native, "hours",
			     "UPDATE p SET n = 1 WHERE t >= $1 AND "
			     "t < $1 + $2::int * interval '1 hour'",
			     1, types);
	assert_int_equal(PQresultStatus(r), PGRES_COMMAND_OK);
	PQclear(r);
	for (int i = 0; i < 2; i++) {
		tx = at_desk_begin(&w.desk);
		if (i == 0)
			r = treaty_PQexecParams(w.native, sql, 2, types, values,
						NULL, NULL, 0);
		else
			r = treaty_PQexecPrepared(w.native, "hours", 2, hours,
						  NULL, NULL, 0);
		assert_string_equal(PQcmdTuples(r), "2");
		PQclear(r);
		assert_int_equal(COUNT(&w, "SELECT sum(id) FROM p WHERE n = 1"),
				 5);
		assert_int_equal(at_desk_rollback(&w.desk, tx), 0);
		assert_int_equal(
			COUNT(&w, "SELECT count(*) FROM p WHERE n = 0"), 6);
	}
	world_close(&w);
}

/* ---- MariaDB ---- */

#define ROWS "SELECT id, n, s, hex(b), d FROM p ORDER BY id"

static void my_open_world(struct at_world *w)
{
	world_open_on(w, 1, NULL);
	world_sql(w, "DROP TABLE IF EXISTS p;\n"
		     "CREATE TABLE p (id int AUTO_INCREMENT PRIMARY KEY, "
		     "n bigint, s varchar(20), b longblob, d datetime);\n"
		     "INSERT INTO p (n, s) VALUES (1, 'one'), (2, 'two'), "
		     "(3, 'three')");
}

static MYSQL_STMT *prepare(MYSQL *m, const char *sql)
{
	MYSQL_STMT *s = mysql_stmt_init(m);

	if (treaty_mysql_stmt_prepare(s, sql, strlen(sql)))
		fail_msg("%s: %s", sql, treaty_mysql_stmt_error(s));
	return s;
}

static void execute(MYSQL_STMT *s)
{
	if (treaty_mysql_stmt_execute(s))
		fail_msg("%s", treaty_mysql_stmt_error(s));
}

/* What `run` leaves is the same with and without Treaty, and is undone. */
static void compare(struct at_world *w, void (*run)(MYSQL *m, const char *sql),
		    const char *sql)
{
	char *before = world_look(w, ROWS), *plain, *ours;
	struct treaty_tx *tx;

	run(w->native, sql);
	plain = world_look(w, ROWS);
	assert_string_not_equal(plain, before);
	world_sql(w, "DELETE FROM p;\n"
		     "ALTER TABLE p AUTO_INCREMENT = 1;\n"
		     "INSERT INTO p (n, s) VALUES (1, 'one'), (2, 'two'), "
		     "(3, 'three')");
	tx = at_desk_begin(&w->desk);
	run(w->native, sql);
	ours = world_look(w, ROWS);
	assert_string_equal(ours, plain);
	assert_int_equal(at_desk_rollback(&w->desk, tx), 0);
	free(ours);
	ours = world_look(w, ROWS);
	assert_string_equal(ours, before);
	free(ours);
	free(plain);
	free(before);
}

static void run_long(MYSQL *m, const char *sql)
{
	const size_t len = 700000;
	char *piece = mem_alloc(&mem_heap, len);
	MYSQL_STMT *s = prepare(m, sql);
	MYSQL_BIND b[2] = { { .buffer_type = MYSQL_TYPE_STRING },
			    { .buffer_type = MYSQL_TYPE_BLOB } };

	assert_non_null(piece);
	memset(piece, 'x', len);
	assert_int_equal(treaty_mysql_stmt_bind_param(s, b), 0);
	for (int i = 0; i < 3; i++)
		assert_int_equal(
			treaty_mysql_stmt_send_long_data(s, 1, piece, len), 0);
	assert_int_equal(treaty_mysql_stmt_send_long_data(s, 0, "two", 3), 0);
	execute(s);
	assert_int_equal(treaty_mysql_stmt_close(s), 0);
	mem_free(&mem_heap, piece);
}

static void test_mysql_long_data_arrives(void **state)
{
	static const char *const sql[] = {
		"INSERT INTO p (s, b) VALUES (?, ?)",
		"UPDATE p SET s = concat(s, ?), b = ? WHERE id = 2",
		"UPDATE p SET n = 7 WHERE s = ? OR b = ?",
		"UPDATE p SET n = 7 WHERE lower(s) = ? OR b = ? LIMIT 2",
	};
	struct at_world w;

	(void)state;
	my_open_world(&w);
	for (size_t i = 0; i < ARRAY_LEN(sql); i++)
		compare(&w, run_long, sql[i]);
	world_close(&w);
}

static void test_mysql_long_data_past_treaty_is_refused(void **state)
{
	MYSQL_BIND b = { .buffer_type = MYSQL_TYPE_STRING };
	struct treaty_tx *tx;
	struct at_world w;
	MYSQL_STMT *s;

	(void)state;
	my_open_world(&w);
	tx = at_desk_begin(&w.desk);
	s = prepare(w.native, "UPDATE p SET s = ?");
	assert_int_equal(mysql_stmt_bind_param(s, &b), 0);
	assert_int_equal(mysql_stmt_send_long_data(s, 0, "x", 1), 0);
	assert_int_not_equal(treaty_mysql_stmt_execute(s), 0);
	assert_non_null(strstr(treaty_mysql_stmt_error(s),
			       "use treaty_mysql_stmt_send_long_data()"));
	assert_int_equal(COUNT(&w, "SELECT count(*) FROM p WHERE s = 'two'"),
			 1);
	assert_int_equal(treaty_mysql_stmt_reset(s), 0);
	assert_int_equal(treaty_mysql_stmt_send_long_data(s, 0, "y", 1), 0);
	execute(s);
	assert_int_equal(treaty_mysql_stmt_close(s), 0);
	assert_int_equal(COUNT(&w, "SELECT count(*) FROM p WHERE s = 'y'"), 3);
	assert_int_equal(at_desk_rollback(&w.desk, tx), 0);
	world_close(&w);
}

/* A column is compared as the parameter's type has it: half a day on, or a number that
 * is no text. Either bound as a text would mean as many rows, but others. */
static void test_mysql_parameters_keep_their_types(void **state)
{
	MYSQL_TIME noon[] = {
		{ .year = 2026, .month = 1, .day = 1, .hour = 12 },
		{ .year = 2026, .month = 1, .day = 3, .hour = 12 }
	};
	MYSQL_BIND days[] = {
		{ .buffer_type = MYSQL_TYPE_DATETIME, .buffer = &noon[0] },
		{ .buffer_type = MYSQL_TYPE_DATETIME, .buffer = &noon[1] }
	};
	char low[] = "1", high[] = "30";
	MYSQL_BIND numbers[] = { { .buffer_type = MYSQL_TYPE_NEWDECIMAL,
				   .buffer = low,
				   .buffer_length = 1 },
				 { .buffer_type = MYSQL_TYPE_NEWDECIMAL,
				   .buffer = high,
				   .buffer_length = 2 } };
	const struct {
		const char *sql;
		MYSQL_BIND *binds;
		int sum; /* of the ids that it means */
	} all[] = {
		{ "UPDATE p SET n = 1 WHERE d >= ? AND d < ?", days, 5 },
		{ "UPDATE p SET n = 1 WHERE s > ? AND s < ?", numbers, 3 },
	};
	struct at_world w;

	(void)state;
	world_open_on(&w, 1, NULL);
	world_sql(&w, "DROP TABLE IF EXISTS p;\n"
		      "CREATE TABLE p (id int PRIMARY KEY, s varchar(9), "
		      "d date, n int);\n"
		      "INSERT INTO p VALUES (1, '4', '2026-01-01', 0), "
		      "(2, '5', '2026-01-02', 0), (3, '100', '2026-01-03', 0), "
		      "(4, '200', '2026-01-04', 0)");
	for (size_t i = 0; i < ARRAY_LEN(all); i++) {
		struct treaty_tx *tx = at_desk_begin(&w.desk);
		MYSQL_STMT *s = prepare(w.native, all[i].sql);

		assert_int_equal(treaty_mysql_stmt_bind_param(s, all[i].binds),
				 0);
		execute(s);
		assert_int_equal(treaty_mysql_stmt_close(s), 0);
		assert_int_equal(COUNT(&w, "SELECT sum(id) FROM p WHERE n = 1"),
				 all[i].sum);
		assert_int_equal(at_desk_rollback(&w.desk, tx), 0);
		assert_int_equal(COUNT(&w, "SELECT sum(n) FROM p"), 0);
	}
	world_close(&w);
}

/* The server keeps to the database in which a statement was prepared, and an image would
 * be that of the table of the same name in the present one. */
static void test_mysql_statements_belong_to_their_database(void **state)
{
	struct treaty_tx *tx;
	struct at_world w;
	MYSQL_STMT *s;

	(void)state;
	my_open_world(&w);
	world_sql(&w, "DROP DATABASE IF EXISTS twin;\n"
		      "CREATE DATABASE twin;\n"
		      "CREATE TABLE twin.p AS SELECT * FROM p;\n"
		      "ALTER TABLE twin.p ADD PRIMARY KEY (id)");
	s = prepare(w.native, "UPDATE p SET n = n + 1 WHERE id = 1");
	assert_int_equal(treaty_mysql_query(w.native, "USE twin"), 0);
	tx = at_desk_begin(&w.desk);
	assert_int_not_equal(treaty_mysql_stmt_execute(s), 0);
	assert_non_null(strstr(treaty_mysql_stmt_error(s),
			       "prepared in the database test"));
	assert_int_equal(mysql_select_db(w.native, "test"), 0);
	execute(s);
	assert_int_equal(COUNT(&w, "SELECT n FROM p WHERE id = 1"), 2);
	assert_int_equal(at_desk_rollback(&w.desk, tx), 0);
	assert_int_equal(COUNT(&w, "SELECT n FROM p WHERE id = 1"), 1);
	assert_int_equal(COUNT(&w, "SELECT n FROM twin.p WHERE id = 1"), 1);
	assert_int_equal(treaty_mysql_stmt_close(s), 0);
	world_sql(&w, "DROP DATABASE twin");
	world_close(&w);
}

#if !TREATY_LIBMYSQLCLIENT /* it has no arrays */

/* Column by column, bound past Treaty. */
static void run_columns(MYSQL *m, const char *sql)
{
	unsigned n = 4;
	int64_t numbers[] = { 10, 20, 30, 3 };
	const char *texts[] = { "ten", "twenty...", NULL, "three" };
	unsigned long lengths[] = { 3, 6, 0, 0 };
	char hows[] = { STMT_INDICATOR_NONE, STMT_INDICATOR_NONE,
			STMT_INDICATOR_NULL, STMT_INDICATOR_NTS };
	MYSQL_TIME day = { .year = 2024, .month = 2, .day = 29, .hour = 7 };
	MYSQL_TIME *days[] = { &day, &day, &day, &day };
	MYSQL_BIND b[] = {
		{ .buffer_type = MYSQL_TYPE_LONGLONG, .buffer = numbers },
		{ .buffer_type = MYSQL_TYPE_STRING,
		  .buffer = texts,
		  .length = lengths,
		  .u.indicator = hows },
		{ .buffer_type = MYSQL_TYPE_DATETIME, .buffer = days },
	};
	MYSQL_STMT *s = prepare(m, sql);

	assert_int_equal(mysql_stmt_attr_set(s, STMT_ATTR_ARRAY_SIZE, &n), 0);
	assert_int_equal(mysql_stmt_bind_param(s, b), 0);
	execute(s);
	assert_int_equal(treaty_mysql_stmt_close(s), 0);
}

/* An array of structs. */
static void run_structs(MYSQL *m, const char *sql)
{
	struct row {
		int32_t number;
		unsigned long len;
		char text[8];
		char left_out;
	} rows[] = { { 5, 4, "five", STMT_INDICATOR_NONE },
		     { 6, 3, "six", STMT_INDICATOR_IGNORE_ROW },
		     { 3, 5, "three", STMT_INDICATOR_NONE } };
	size_t size = sizeof(rows[0]);
	unsigned n = ARRAY_LEN(rows);
	MYSQL_BIND b[] = {
		{ .buffer_type = MYSQL_TYPE_LONG,
		  .buffer = &rows[0].number,
		  .u.indicator = &rows[0].left_out },
		{ .buffer_type = MYSQL_TYPE_STRING,
		  .buffer = rows[0].text,
		  .length = &rows[0].len },
	};
	MYSQL_STMT *s = prepare(m, sql);

	assert_int_equal(mysql_stmt_attr_set(s, STMT_ATTR_ARRAY_SIZE, &n), 0);
	assert_int_equal(mysql_stmt_attr_set(s, STMT_ATTR_ROW_SIZE, &size), 0);
	assert_int_equal(treaty_mysql_stmt_bind_param(s, b), 0);
	execute(s);
	assert_int_equal(treaty_mysql_stmt_close(s), 0);
}

static void test_mysql_arrays_arrive_row_by_row(void **state)
{
	struct at_world w;

	(void)state;
	my_open_world(&w);
	compare(&w, run_columns, "INSERT INTO p (n, s, d) VALUES (?, ?, ?)");
	compare(&w, run_columns,
		"UPDATE p SET n = n + ? WHERE s = ? AND ? > '2020-01-01'");
	compare(&w, run_structs, "INSERT INTO p (n, s) VALUES (?, ?)");
	compare(&w, run_structs, "DELETE FROM p WHERE n = ? OR s = ?");
	world_close(&w);
}

static void run_ids(MYSQL *m, int first, bool works)
{
	int ids[] = { first, first + 1, first + 2 };
	MYSQL_BIND b = { .buffer_type = MYSQL_TYPE_LONG, .buffer = ids };
	unsigned n = ARRAY_LEN(ids);
	MYSQL_STMT *s = prepare(m, "INSERT INTO p (id) VALUES (?)");

	assert_int_equal(mysql_stmt_attr_set(s, STMT_ATTR_ARRAY_SIZE, &n), 0);
	assert_int_equal(treaty_mysql_stmt_bind_param(s, &b), 0);
	assert_int_equal(treaty_mysql_stmt_execute(s), !works);
	assert_int_equal(mysql_stmt_errno(s), works ? 0 : 1062);
	assert_true(mysql_stmt_affected_rows(s) ==
		    (works ? 3 : (my_ulonglong)-1));
	assert_int_equal(treaty_mysql_stmt_close(s), 0);
}

static void test_mysql_arrays_are_run_whole_or_not_at_all(void **state)
{
	struct treaty_tx *tx;
	struct at_world w;

	(void)state;
	my_open_world(&w);
	tx = at_desk_begin(&w.desk);
	run_ids(w.native, 9, true);
	run_ids(w.native, 7, false); /* 9 is there */
	assert_int_equal(COUNT(&w, "SELECT count(*) FROM p"), 6);
	assert_int_equal(w.at->stats.branches, 1);
	world_exec(&w, "BEGIN", OK);
	world_exec(&w, "UPDATE p SET n = 5 WHERE id = 1", OK);
	run_ids(w.native, 7, false);
	run_ids(w.native, 20, true);
	world_exec(&w, "COMMIT", OK);
	assert_int_equal(COUNT(&w, "SELECT count(*) FROM p"), 9);
	assert_int_equal(COUNT(&w, "SELECT n FROM p WHERE id = 1"), 5);
	assert_int_equal(at_desk_rollback(&w.desk, tx), 0);
	assert_int_equal(COUNT(&w, "SELECT count(*) FROM p"), 3);
	world_close(&w);
}

#endif

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(test_sqlite_values_arrive_however_bound),
		cmocka_unit_test(test_sqlite_takes_many_parameters),
		cmocka_unit_test(test_pg_binary_values_need_no_type),
		cmocka_unit_test(test_pg_parameters_keep_their_types),
		cmocka_unit_test(test_mysql_parameters_keep_their_types),
		cmocka_unit_test(
			test_mysql_statements_belong_to_their_database),
		cmocka_unit_test(test_mysql_long_data_arrives),
		cmocka_unit_test(test_mysql_long_data_past_treaty_is_refused),
#if !TREATY_LIBMYSQLCLIENT
		cmocka_unit_test(test_mysql_arrays_arrive_row_by_row),
		cmocka_unit_test(test_mysql_arrays_are_run_whole_or_not_at_all),
#endif
	};

	return cmocka_run_group_tests(tests, servers_up, servers_down);
}

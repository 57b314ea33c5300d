#include "tests/live/support/at_world.h"

#include <treaty/mysql.h>
#include <treaty/pq.h>

#include <setjmp.h>
#include <stdarg.h>
#include <stdio.h>

#include <cmocka.h>

/*
 * Locking reads that meet another global transaction's rows, and their results in the
 * client libraries' own structs. The conformance cases compare the uncontended forms
 * with a direct connection.
 */

/* `want` has every value of the result, each followed by a blank. */
static void expect_values(struct at_world *w, const char *sql, const char *want)
{
	struct treaty_result *r = NULL;
	struct buf got;

	if (treaty_at_exec(w->at, sql, NULL, 0, &r) != OK)
		fail_msg("%s: %s", sql, treaty_at_error(w->at)->message);
	buf_init(&got, &mem_heap);
	for (size_t i = 0; i < treaty_result_rows(r); i++)
		for (size_t c = 0; c < treaty_result_columns(r); c++)
			buf_printf(&got, "%s ", treaty_result_text(r, i, c));
	if (strcmp(buf_text(&got), want) != 0)
		fail_msg("%s: \"%s\", not \"%s\"", sql, buf_text(&got), want);
	buf_fini(&got);
	treaty_result_free(r);
}

/* Leaves the write undecided, and binds a new transaction. */
static struct treaty_tx *hold(struct at_world *w, const char *write)
{
	struct treaty_tx *holder = at_desk_begin(&w->desk);

	world_exec(w, write, OK);
	(void)at_desk_begin(&w->desk);
	return holder;
}

static void test_reads_and_writes_agree_on_every_type_of_key(void **state)
{
	static const struct {
		enum dialect dialect;
		const char *type, *value;
	} keys[] = {
		{ DIALECT_POSTGRES, "text", "'ä,\"#'" },
		{ DIALECT_POSTGRES, "char(5)", "'a'" },
		{ DIALECT_POSTGRES, "numeric", "1.50" },
		{ DIALECT_POSTGRES, "real", "0.1" },
		{ DIALECT_POSTGRES, "bytea", "''" },
		{ DIALECT_POSTGRES, "timestamptz",
		  "'2020-01-02 03:04:05.6+07'" },
		{ DIALECT_POSTGRES, "interval", "'36 hours'" },
		{ DIALECT_POSTGRES, "uuid", "gen_random_uuid()" },
		{ DIALECT_POSTGRES, "int[]", "'{1,2}'" },
		{ DIALECT_POSTGRES, "moment", "'2020-01-02'" },
		{ DIALECT_POSTGRES, "mood", "'sad'" },
		{ DIALECT_MYSQL, "varchar(9) CHARSET utf8mb4", "'Ä,# '" },
		{ DIALECT_MYSQL, "varchar(9) CHARSET latin1", "'ä'" },
		{ DIALECT_MYSQL, "varchar(9) CHARSET utf16", "'ä'" },
		{ DIALECT_MYSQL, "varchar(9) CHARSET cp932", "X'8790'" },
		{ DIALECT_MYSQL, "char(5)", "''" },
		{ DIALECT_MYSQL, "binary(3)", "X'ff23'" },
		{ DIALECT_MYSQL, "bigint unsigned", "18446744073709551615" },
		{ DIALECT_MYSQL, "int(5) zerofill", "7" },
		{ DIALECT_MYSQL, "decimal(6,2)", "-1.5" },
		{ DIALECT_MYSQL, "double", "1.2345678901234e-20" },
		{ DIALECT_MYSQL, "bit(10)", "5" },
		{ DIALECT_MYSQL, "year", "2020" },
		{ DIALECT_MYSQL, "time(2)", "'-100:00:01.5'" },
		{ DIALECT_MYSQL, "datetime(3)", "'2020-01-02 03:04:05'" },
		{ DIALECT_MYSQL, "timestamp(6) DEFAULT '2001-01-01'",
		  "'2020-01-02'" },
		{ DIALECT_MYSQL, "enum('b', 'a')", "'a'" },
		{ DIALECT_MYSQL, "set('b', 'a')", "'a,b'" },
	};
	struct at_world w;
	char sql[300];

	(void)state;
	EACH_WORLD(w, 2, NULL) {
		if (w.dialect == DIALECT_POSTGRES)
			world_sql(&w, "CREATE DOMAIN moment AS timestamptz;\n"
				      "CREATE TYPE mood AS ENUM ('sad')");
		for (size_t i = 0; i < ARRAY_LEN(keys); i++) {
			struct treaty_tx *holder;

			if (keys[i].dialect != w.dialect)
				continue;
			(void)snprintf(
				sql, sizeof sql,
				"CREATE TABLE k%zu (k %s, id int, n int, PRIMARY KEY (k, id));\n"
				"INSERT INTO k%zu VALUES (%s, 1, 0), (%s, 2, 0)",
				i, keys[i].type, i, keys[i].value,
				keys[i].value);
			world_sql(&w, sql);
			(void)snprintf(sql, sizeof sql,
				       "UPDATE k%zu SET n = 1 WHERE id = 1", i);
			holder = hold(&w, sql);
			(void)snprintf(
				sql, sizeof sql,
				"SELECT n FROM k%zu ORDER BY id FOR UPDATE NOWAIT",
				i);
			world_exec(&w, sql, E_CONFLICT);
			(void)snprintf(
				sql, sizeof sql,
				"SELECT id FROM k%zu ORDER BY id LIMIT 1 FOR UPDATE SKIP LOCKED",
				i);
			expect_values(&w, sql, "2 ");
			assert_int_equal(at_desk_rollback(&w.desk, holder), 0);
		}
	}
}

static void test_counts_and_subqueries_check_their_rows(void **state)
{
	static const char *const reads[] = {
		"SELECT 1 WHERE EXISTS (SELECT * FROM t WHERE id = %d FOR UPDATE NOWAIT)",
		"SELECT count(*) FROM (SELECT n FROM t WHERE id <= %d FOR UPDATE NOWAIT) x",
		"WITH x AS (SELECT n FROM t WHERE id <= %d FOR UPDATE NOWAIT) SELECT 1 FROM x",
		"SELECT 1 FROM t a WHERE id <= %d AND EXISTS (SELECT 1 FROM t WHERE id = a.id FOR UPDATE NOWAIT)",
		"SELECT count(*) + 1 FROM t a WHERE id <= %d AND NOT EXISTS (SELECT 1 FROM t WHERE id = a.id FOR UPDATE NOWAIT)",
		("SELECT count(*) + 1 FROM t a WHERE id <= %d AND NOT EXISTS (SELECT 1 FROM t WHERE id = a.id FOR UPDATE NOWAIT)"
		 " AND NOT EXISTS (SELECT 1 FROM t WHERE id = a.id AND n > 0 FOR UPDATE NOWAIT)"),
		"SELECT id FROM t WHERE id = 1 AND 0 < (SELECT n FROM t WHERE id = %d FOR UPDATE) FOR UPDATE NOWAIT",
		/* PostgreSQL rejects the last one. */
		"SELECT count(*) FROM t WHERE id <= %d FOR UPDATE NOWAIT",
	};
	struct at_world w;
	char sql[200];

	(void)state;
	EACH_WORLD(w, 2, NULL) {
		struct treaty_tx *holder =
			hold(&w, "UPDATE t SET n = 21 WHERE id = 2");

		world_exec(&w, "BEGIN", OK);
		for (size_t i = 0;
		     i < ARRAY_LEN(reads) - (w.dialect == DIALECT_POSTGRES);
		     i++) {
			(void)snprintf(sql, sizeof sql, reads[i], 2);
			world_exec(&w, sql, E_CONFLICT);
			(void)snprintf(sql, sizeof sql, reads[i], 1);
			expect_values(&w, sql, "1 ");
		}
		world_exec(&w, "COMMIT", OK);
		assert_int_equal(at_desk_rollback(&w.desk, holder), 0);
	}
}

static void test_a_write_waits_for_the_rows_that_it_locks(void **state)
{
	static const struct treaty_at_options quick = { .lock_wait_ms = 100 };
	static const char *const writes[] = {
		"INSERT INTO copied SELECT id, n FROM t WHERE id = 2 FOR UPDATE",
		"UPDATE copied SET n = (SELECT n FROM t WHERE id = 2 FOR UPDATE)",
		"DELETE FROM copied WHERE EXISTS (SELECT 1 FROM t WHERE id = 2 AND n = 21 FOR UPDATE)",
	};
	struct at_world w;

	(void)state;
	EACH_WORLD(w, 2, &quick) {
		struct treaty_tx *holder;

		world_sql(&w,
			  "DROP TABLE IF EXISTS copied;\n"
			  "CREATE TABLE copied (id int PRIMARY KEY, n int);\n"
			  "INSERT INTO copied VALUES (1, 5)");
		holder = hold(&w, "UPDATE t SET n = 21 WHERE id = 2");
		for (size_t i = 0; i < 2 * ARRAY_LEN(writes); i++) {
			int rc;

			if (i % 2)
				world_exec(&w, "BEGIN", OK);
			rc = treaty_at_exec(w.at, writes[i / 2], NULL, 0, NULL);
			assert_true(rc == E_CONFLICT || rc == E_TIMEOUT);
			if (i % 2)
				world_exec(&w, "ROLLBACK", OK);
			expect_values(&w, "SELECT n FROM copied", "5 ");
		}
		assert_int_equal(at_desk_rollback(&w.desk, holder), 0);
		(void)at_desk_begin(&w.desk);
		for (size_t i = 0; i < ARRAY_LEN(writes); i++)
			world_exec(&w, writes[i], OK);
		expect_values(&w, "SELECT n FROM copied", "20 20 ");
	}
}

static void test_only_the_rows_of_a_page_are_checked(void **state)
{
	struct at_world w;

	(void)state;
	EACH_WORLD(w, 2, NULL) {
		struct treaty_tx *holder =
			hold(&w, "UPDATE t SET n = 21 WHERE id = 2");

		world_sql(&w, "INSERT INTO t VALUES (3, 30, 'c')");
		expect_values(&w,
			      "SELECT n FROM t ORDER BY id LIMIT 1 FOR UPDATE",
			      "10 ");
		world_exec(
			&w,
			"SELECT n FROM t ORDER BY id LIMIT 1 OFFSET 1 FOR UPDATE NOWAIT",
			E_CONFLICT);
		expect_values(
			&w,
			"SELECT n FROM t WHERE id = 2 OR n > 0 ORDER BY id LIMIT 1 OFFSET 1 FOR UPDATE SKIP LOCKED",
			"30 ");
		if (w.dialect == DIALECT_POSTGRES)
			world_exec(
				&w,
				"SELECT 1 FROM t a, t b WHERE a.id = 1 FOR UPDATE OF a SKIP LOCKED FOR SHARE OF b NOWAIT",
				E_CONFLICT);
		else
			expect_values(
				&w,
				"SELECT a.id FROM t a LEFT JOIN t b ON b.id = a.id + 2 ORDER BY 1 FOR UPDATE SKIP LOCKED",
				"1 3 ");
		assert_int_equal(at_desk_rollback(&w.desk, holder), 0);
	}
}

static void test_a_trusted_function_writes_once(void **state)
{
	struct at_world w;

	(void)state;
	EACH_WORLD(w, 2, NULL) {
		struct treaty_tx *tx;

		world_sql(&w, "CREATE TABLE calls (n int)");
		world_sql(
			&w,
			w.dialect == DIALECT_POSTGRES
				? "CREATE FUNCTION log_call(n int) RETURNS int LANGUAGE sql AS 'INSERT INTO calls VALUES (n) RETURNING n'"
				: "CREATE FUNCTION log_call(x int) RETURNS int DETERMINISTIC MODIFIES SQL DATA BEGIN INSERT INTO calls VALUES (x); RETURN x; END");
		assert_int_equal(treaty_at_trust_function(w.at, "log_call"),
				 OK);
		tx = at_desk_begin(&w.desk);
		expect_values(
			&w,
			"SELECT log_call(n) FROM t WHERE id = 1 ORDER BY id FOR UPDATE",
			"10 ");
		expect_values(
			&w,
			"SELECT id FROM t WHERE log_call(n) = 20 FOR UPDATE",
			"2 ");
		assert_int_equal(at_desk_commit(&w.desk, tx), 0);
		assert_int_equal(world_count(&w, "SELECT sum(n) FROM calls"),
				 40);
	}
}

/* ---- other transactions that act in the middle of a read ---- */

static struct {
	struct at_world *world;
	struct treaty_tx *holder;
} rival;

static int roll_holder_back(void *ctx, struct treaty_tx *tx,
			    struct bytes resource, const struct bytes *keys,
			    size_t n, size_t n_shared, uint64_t wait_ms,
			    const struct agent_pause *pause,
			    struct agent_conflict *conflict)
{
	assert_int_equal(at_desk_rollback(&rival.world->desk, rival.holder), 0);
	at_desk_bind(tx);
	return at_desk_link(&rival.world->desk)
		.lock_wait(ctx, tx, resource, keys, n, n_shared, wait_ms, pause,
			   conflict);
}

/* Row 1 has n = 11 until a read waits for it. */
static void hold_until_awaited(struct at_world *w)
{
	rival.world = w;
	rival.holder = hold(w, "UPDATE t SET n = 11 WHERE id = 1");
	w->at->link.lock_wait = roll_holder_back;
}

static void test_a_read_is_repeated_unless_it_has_side_effects(void **state)
{
	struct at_world w;

	(void)state;
	EACH_WORLD(w, 2, NULL) {
		const bool pg = w.dialect == DIALECT_POSTGRES;

		world_exec(&w,
			   pg ? "CREATE SEQUENCE counter"
			      : "SELECT LAST_INSERT_ID(0)",
			   OK);
		hold_until_awaited(&w);
		expect_values(
			&w,
			"SELECT n, ascii(s) FROM t ORDER BY id LIMIT 1 FOR UPDATE",
			"10 97 ");
		/* The reader keeps the row until its decision. */
		assert_int_equal(
			at_desk_commit(&w.desk,
				       w.at->link.current(w.at->link.ctx)),
			0);
		hold_until_awaited(&w);
		world_exec(
			&w,
			pg ? "SELECT nextval('counter') FROM t ORDER BY id LIMIT 1 FOR UPDATE"
			   : "SELECT LAST_INSERT_ID(LAST_INSERT_ID() + id) FROM t ORDER BY id LIMIT 1 FOR UPDATE",
			E_CONFLICT);
		/* Here the wait comes before the statement. */
		expect_values(
			&w,
			pg ? "SELECT n, nextval('counter') FROM t WHERE id = 1 FOR UPDATE"
			   : "SELECT n, LAST_INSERT_ID(LAST_INSERT_ID() + id) FROM t WHERE id = 1 FOR UPDATE",
			"10 2 ");
		at_desk_bind(NULL);
	}
}

static void test_variables_keep_nothing_of_an_undecided_row(void **state)
{
	struct at_world w;

	(void)state;
	world_open_on(&w, 1, NULL);
	world_exec(&w, "SET @a = 5, @b = 0", OK);
	hold_until_awaited(&w);
	world_exec(
		&w,
		"SELECT n INTO @a FROM t ORDER BY id LIMIT 1 FOR UPDATE NOWAIT",
		E_CONFLICT);
	world_exec(&w,
		   "SELECT n INTO @a FROM t WHERE n = 11 LIMIT 1 FOR UPDATE",
		   OK);
	hold_until_awaited(&w);
	world_exec(
		&w,
		"SELECT n INTO @c FROM t ORDER BY id LIMIT 1 FOR UPDATE SKIP LOCKED",
		OK);
	expect_values(&w, "SELECT @b := @b + n FROM t ORDER BY id FOR UPDATE",
		      "10 30 ");
	expect_values(&w, "SELECT @a, @b, @c", "5 30 20 ");
	at_desk_bind(NULL);
	world_close(&w);
}

static int make_row_match(void *ctx, struct treaty_tx *tx,
			  struct bytes resource, const struct bytes *keys,
			  size_t n, size_t n_shared, uint64_t wait_ms,
			  struct agent_conflict *conflict)
{
	struct at_world *w = rival.world;

	w->at->link = at_desk_link(&w->desk);
	world_sql(w, "UPDATE t SET n = 10 WHERE id = 2");
	return w->at->link.lock_check(ctx, tx, resource, keys, n, n_shared,
				      wait_ms, conflict);
}

static void test_a_row_that_appears_after_the_key_query_is_checked(void **state)
{
	struct at_world w;

	(void)state;
	world_open_on(&w, 0, NULL);
	rival.world = &w;
	rival.holder = hold(&w, "UPDATE t SET s = 'x' WHERE id = 2");
	w.at->link.lock_check = make_row_match;
	world_exec(&w, "SELECT s FROM t WHERE n = 10 FOR UPDATE NOWAIT",
		   E_CONFLICT);
	assert_int_equal(at_desk_commit(&w.desk, rival.holder), 0);
	world_close(&w);
}

/* ---- the client libraries' own calls ---- */

static void test_libpq_does_not_see_the_key_column(void **state)
{
	struct treaty_tx *holder;
	struct at_world w;
	PGresult *r;

	(void)state;
	world_open_on(&w, 0, NULL);
	holder = hold(&w, "UPDATE t SET n = 11 WHERE id = 1");
	PQclear(treaty_PQprepare(
		w.native, "take",
		"SELECT n FROM t ORDER BY id LIMIT 1 FOR UPDATE SKIP LOCKED", 0,
		NULL));
	r = treaty_PQexecPrepared(w.native, "take", 0, NULL, NULL, NULL, 1);
	assert_string_equal(PQcmdStatus(r), "SELECT 1");
	assert_int_equal(PQnfields(r), 1);
	assert_memory_equal(PQgetvalue(r, 0, 0), "\0\0\0\x14", 4);
	PQclear(r);
	r = treaty_PQexec(w.native, "SELECT FROM t FOR UPDATE SKIP LOCKED");
	assert_int_equal(PQnfields(r), 0);
	assert_int_equal(PQntuples(r), 1);
	PQclear(r);
	r = treaty_PQexec(w.native, "SELECT n FROM t ORDER BY x FOR UPDATE");
	assert_string_equal(PQresultErrorField(r, PG_DIAG_STATEMENT_POSITION),
			    "26");
	PQclear(r);
	assert_int_equal(at_desk_rollback(&w.desk, holder), 0);
	world_close(&w);
}

static void test_the_mysql_client_does_not_see_the_key_column(void **state)
{
	/* A seventh column makes the NULL bitmap of a binary row longer. */
	static const char sql[] =
		"SELECT id, 35, NULL, id, id, n FROM t ORDER BY id LIMIT 1 FOR UPDATE SKIP LOCKED";
	MYSQL_BIND binds[6] = { 0 };
	int values[6];
	struct treaty_tx *holder;
	struct at_world w;
	MYSQL_STMT *stmt;
	MYSQL_RES *r;

	(void)state;
	world_open_on(&w, 1, NULL);
	holder = hold(&w, "UPDATE t SET n = 11 WHERE id = 1");
	assert_int_equal(treaty_mysql_query(w.native, sql), 0);
	assert_int_equal(mysql_field_count(w.native), 6);
	r = treaty_mysql_store_result(w.native);
	assert_int_equal(mysql_num_fields(r), 6);
	assert_string_equal(mysql_fetch_row(r)[5], "20");
	assert_int_equal(mysql_fetch_lengths(r)[5], 2);
	mysql_free_result(r);

	stmt = mysql_stmt_init(w.native);
	assert_int_equal(treaty_mysql_stmt_prepare(stmt, sql, strlen(sql)), 0);
	for (size_t i = 0; i < ARRAY_LEN(binds); i++)
		binds[i] = (MYSQL_BIND){ .buffer_type = MYSQL_TYPE_LONG,
					 .buffer = &values[i] };
	assert_false(mysql_stmt_bind_result(stmt, binds));
	for (int round = 0; round < 3; round++) {
		if (round == 2) /* outside a global transaction */
			assert_int_equal(at_desk_rollback(&w.desk, holder), 0);
		memset(values, 0, sizeof values);
		assert_int_equal(treaty_mysql_stmt_execute(stmt), 0);
		assert_int_equal(mysql_stmt_field_count(stmt), 6);
		if (round == 1)
			assert_false(mysql_stmt_bind_result(stmt, binds));
		assert_int_equal(mysql_stmt_fetch(stmt), 0);
		assert_int_equal(values[1], 35);
		assert_int_equal(values[5], round == 2 ? 10 : 20);
		assert_int_equal(mysql_stmt_fetch(stmt), MYSQL_NO_DATA);
	}
	assert_false(treaty_mysql_stmt_close(stmt));
	world_close(&w);
}

int main(void)
{
	static const struct CMUnitTest tests[] = {
		cmocka_unit_test(test_a_trusted_function_writes_once),
		cmocka_unit_test(
			test_reads_and_writes_agree_on_every_type_of_key),
		cmocka_unit_test(test_counts_and_subqueries_check_their_rows),
		cmocka_unit_test(test_a_write_waits_for_the_rows_that_it_locks),
		cmocka_unit_test(test_only_the_rows_of_a_page_are_checked),
		cmocka_unit_test(
			test_a_read_is_repeated_unless_it_has_side_effects),
		cmocka_unit_test(
			test_variables_keep_nothing_of_an_undecided_row),
		cmocka_unit_test(
			test_a_row_that_appears_after_the_key_query_is_checked),
		cmocka_unit_test(test_libpq_does_not_see_the_key_column),
		cmocka_unit_test(
			test_the_mysql_client_does_not_see_the_key_column),
	};

	return cmocka_run_group_tests(tests, servers_up, servers_down);
}

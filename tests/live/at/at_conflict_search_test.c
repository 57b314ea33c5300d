#include "tests/live/support/at_world.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stdlib.h>
#include <treaty/mysql.h>

#include <cmocka.h>

/*
 * INSERTs whose stored keys differ from their text. Each must write what it writes
 * without Treaty and roll back exactly, or be refused; none may ask for a retry.
 * Valid on MySQL, too (SERVERS_MARIADB).
 */

enum { POSTGRESQL, MARIADB };

static const struct treaty_at_options quick = { .lock_wait_ms = 300,
						.retry_for_ms = 3000 };
static const char dump[] = "SELECT * FROM u ORDER BY 1";

static void open_with(struct at_world *w, int which, const char *schema)
{
	world_open_on(w, which, &quick);
	world_sql(w, "DROP TABLE IF EXISTS u");
	world_sql(w, schema);
}

static void assert_rows(struct at_world *w, const char *expected)
{
	char *rows = world_look(w, dump);

	assert_string_equal(rows, expected);
	free(rows);
}

static void assert_protected(struct at_world *w, const char *sql)
{
	char *before = world_look(w, dump), *direct;
	struct treaty_tx *tx;

	world_sql(w, "BEGIN");
	world_sql(w, sql);
	direct = world_look(w, dump);
	world_sql(w, "ROLLBACK");
	assert_string_not_equal(before, direct);
	tx = at_desk_begin(&w->desk);
	world_exec(w, sql, OK);
	assert_rows(w, direct);
	assert_int_equal(at_desk_rollback(&w->desk, tx), 0);
	assert_rows(w, before);
	free(before);
	free(direct);
}

static void assert_refused(struct at_world *w, const char *sql)
{
	char *before = world_look(w, dump);
	struct treaty_tx *tx = at_desk_begin(&w->desk);

	world_exec(w, sql, TREATY_E_UNSUPPORTED);
	assert_rows(w, before);
	assert_int_equal(at_desk_rollback(&w->desk, tx), 0);
	free(before);
}

#define COUNT_ON(key) " ON CONFLICT (" key ") DO UPDATE SET n = u.n + 1"

static void test_nulls_conflict_where_they_are_not_distinct(void **state)
{
	struct at_world w;

	(void)state;
	open_with(
		&w, POSTGRESQL,
		"CREATE TABLE u (id serial PRIMARY KEY, sku text, shop int, n int, UNIQUE NULLS NOT DISTINCT (sku, shop));\n"
		"INSERT INTO u (sku, shop, n) VALUES ('pen', NULL, 1), ('pen', 1, 1), (NULL, NULL, 1)");
	assert_protected(&w,
			 "INSERT INTO u (sku, n) VALUES ('pen', 1)" COUNT_ON(
				 "sku, shop"));
	assert_protected(
		&w,
		"INSERT INTO u VALUES (7, 'pen', nullif(1, 1)), (8, NULL, NULL), (9, 'ink', NULL)" COUNT_ON(
			"sku, shop"));
	assert_protected(
		&w,
		"INSERT INTO u (sku, shop) SELECT 'pen', nullif(id, 2) FROM t" COUNT_ON(
			"sku, shop"));
	world_close(&w);
}

static void test_a_trigger_may_set_the_conflicting_key(void **state)
{
	struct at_world w;

	(void)state;
	open_with(
		&w, POSTGRESQL,
		"CREATE TABLE u (id serial PRIMARY KEY, email text UNIQUE, login text, n int);\n"
		"CREATE FUNCTION tidy() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN"
		" IF NEW.email IS NULL THEN NEW.email := NEW.LOGIN; END IF;"
		" NEW.email := lower(NEW.email); RETURN NEW; END';\n"
		"CREATE TRIGGER tidy BEFORE INSERT OR UPDATE ON u FOR EACH ROW EXECUTE FUNCTION tidy();\n"
		"INSERT INTO u (email, n) VALUES ('ann', 1), ('a', 1)");
	assert_protected(
		&w, "INSERT INTO u (email) VALUES ('Ann')" COUNT_ON("email"));
	assert_protected(&w,
			 "INSERT INTO u (login) VALUES ('ANN'), ('A')" COUNT_ON(
				 "email") " RETURNING n");
	assert_protected(&w, "INSERT INTO u SELECT n, upper(s) FROM t" COUNT_ON(
				     "email"));
	assert_refused(&w,
		       "INSERT INTO u (login) VALUES ((SELECT 'Ann'))" COUNT_ON(
			       "email"));
	world_close(&w);
}

static void test_a_query_may_omit_the_last_columns(void **state)
{
	struct at_world w;

	(void)state;
	open_with(
		&w, POSTGRESQL,
		"CREATE TABLE u (id int PRIMARY KEY, n int, s text, tag text UNIQUE DEFAULT 'x');\n"
		"INSERT INTO u VALUES (1, 1)");
	assert_protected(&w, "INSERT INTO u SELECT 1, 5" COUNT_ON("id"));
	assert_protected(
		&w,
		"INSERT INTO u SELECT * FROM t WHERE id = 2" COUNT_ON("tag"));
	assert_protected(&w, "WITH w AS (INSERT INTO u SELECT 1" COUNT_ON(
				     "id") ") SELECT 1");
	world_close(&w);
}

static void test_a_rounded_key_is_refused_and_not_retried(void **state)
{
	struct at_world w;

	(void)state;
	open_with(
		&w, MARIADB,
		"CREATE TABLE u (id int PRIMARY KEY, n int);\nINSERT INTO u VALUES (1, 1)");
	for (int pass = 0; pass < 2; pass++) {
		assert_refused(
			&w,
			"INSERT INTO u VALUES (1.2, 1) ON DUPLICATE KEY UPDATE n = 2");
		assert_refused(
			&w,
			"INSERT INTO u SELECT 7.2, n FROM t WHERE id = 1 ON DUPLICATE KEY UPDATE u.n = 2");
		if (!db_is_mariadb(w.eye))
			assert_refused(
				&w, "INSERT INTO u SELECT n + 0.2, n FROM t");
		world_exec(
			&w,
			"SET SESSION TRANSACTION ISOLATION LEVEL READ COMMITTED",
			OK);
	}
	world_close(&w);
}

static void test_a_converted_key_keeps_the_local_transaction(void **state)
{
	struct treaty_tx *tx;
	struct at_world w;

	(void)state;
	open_with(&w, MARIADB, "CREATE TABLE u (id binary(16) PRIMARY KEY)");
	tx = at_desk_begin(&w.desk);
	assert_int_equal(treaty_mysql_query(w.native, "BEGIN"), 0);
	assert_int_equal(
		treaty_mysql_query(w.native, "INSERT INTO u VALUES ('abc')"),
		0);
	assert_int_not_equal(
		treaty_mysql_query(w.native,
				   "INSERT INTO t VALUES (3.2, 5, 'c')"),
		0);
	assert_int_equal(treaty_mysql_query(w.native, "COMMIT"), 0);
	assert_int_equal(world_count(&w, "SELECT count(*) FROM u"), 1);
	assert_int_equal(world_sum(&w), 30);
	assert_int_equal(at_desk_rollback(&w.desk, tx), 0);
	assert_int_equal(world_count(&w, "SELECT count(*) FROM u"), 0);
	world_close(&w);
}

static void test_a_nullable_counter_reports_its_insert_id(void **state)
{
	struct treaty_tx *tx;
	struct at_world w;

	(void)state;
	open_with(
		&w, MARIADB,
		"CREATE TABLE u (id int AUTO_INCREMENT NULL, n int, KEY (id)) AUTO_INCREMENT = 41");
	tx = at_desk_begin(&w.desk);
	assert_int_equal(treaty_mysql_query(
				 w.native, "INSERT INTO u (n) VALUES (1), (2)"),
			 0);
	assert_int_equal(treaty_mysql_insert_id(w.native), 41);
	assert_int_equal(at_desk_rollback(&w.desk, tx), 0);
	assert_int_equal(world_count(&w, "SELECT count(*) FROM u"), 0);
	world_close(&w);
}

static void test_a_querys_side_effects_happen_once(void **state)
{
	static const char *const functions[] = {
		"CREATE FUNCTION tally() RETURNS int LANGUAGE sql AS 'UPDATE t SET n = n + 1 WHERE id = 1 RETURNING 1'",
		"CREATE FUNCTION tally() RETURNS int DETERMINISTIC MODIFIES SQL DATA BEGIN UPDATE t SET n = n + 1 WHERE id = 1; RETURN 1; END",
	};
	static const char *const inserts[][2] = {
		{ "INSERT INTO u SELECT tally(), 1" COUNT_ON("id"),
		  "INSERT INTO u VALUES (1, tally())" COUNT_ON("id") },
		{ "INSERT INTO u SELECT tally(), 1 ON DUPLICATE KEY UPDATE n = 2",
		  "INSERT INTO u SELECT tally() + 1, 1" },
	};

	(void)state;
	for (int which = POSTGRESQL; which <= MARIADB; which++) {
		struct at_world w;

		open_with(
			&w, which,
			"CREATE TABLE u (id serial PRIMARY KEY, n int);\nINSERT INTO u (n) VALUES (1)");
		world_sql(&w, functions[which]);
		assert_int_equal(treaty_at_trust_function(w.at, "tally"), OK);
		for (int i = 0; i < 2; i++) {
			assert_protected(&w, inserts[which][i]);
			assert_int_equal(world_sum(&w), 31 + i);
		}
		if (which == POSTGRESQL) {
			assert_refused(
				&w,
				"WITH s AS (SELECT 1, nextval('u_id_seq')) INSERT INTO u SELECT * FROM s" COUNT_ON(
					"id"));
			assert_int_equal(
				world_count(&w,
					    "SELECT last_value FROM u_id_seq"),
				1);
		}
		world_close(&w);
	}
}

static int servers_ready(void **state)
{
	(void)state;
	return servers_start_in(&servers, servers_memory(),
				SERVERS_POSTGRESQL | SERVERS_MARIADB);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(
			test_nulls_conflict_where_they_are_not_distinct),
		cmocka_unit_test(test_a_trigger_may_set_the_conflicting_key),
		cmocka_unit_test(test_a_query_may_omit_the_last_columns),
		cmocka_unit_test(test_a_rounded_key_is_refused_and_not_retried),
		cmocka_unit_test(
			test_a_converted_key_keeps_the_local_transaction),
		cmocka_unit_test(test_a_nullable_counter_reports_its_insert_id),
		cmocka_unit_test(test_a_querys_side_effects_happen_once),
	};

	return cmocka_run_group_tests(tests, servers_ready, servers_down);
}

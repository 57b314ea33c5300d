#include "tests/live/support/at_world.h"

#include "base/lock_key.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stdio.h>

#include <cmocka.h>

/*
 * MySQL: a global lock names the row, whatever default database the connection
 * that takes it has.
 */

static struct at_world stock, orders;

static void open_in(struct at_world *w, const char *database)
{
	const struct treaty_at_options o = { .lock_wait_ms = 1,
					     .respect_global_locks = true };
	char dsn[200];

	(void)snprintf(dsn, sizeof dsn, "%.*s/%s",
		       (int)(strrchr(servers.mariadb, '/') - servers.mariadb),
		       servers.mariadb, database);
	if (w == &stock) {
		world_open(w, dsn, &o);
		return;
	}
	/* A further connection gets its DSN and its desk from the first. */
	(void)snprintf(stock.dsn, sizeof stock.dsn, "%s", dsn);
	world_open_second(w, &stock, &o);
}

static void check_waits(struct at_world *a, const char *first,
			struct at_world *b, const char *second)
{
	struct treaty_tx *one = at_desk_begin(&stock.desk), *two;

	world_exec(a, first, OK);
	two = at_desk_begin(&stock.desk);
	assert_int_not_equal(treaty_at_exec(b->at, second, NULL, 0, NULL), OK);
	assert_string_equal(treaty_at_error(b->at)->holder, one->xid);
	assert_int_equal(at_desk_rollback(&stock.desk, two), 0);
	assert_int_equal(at_desk_rollback(&stock.desk, one), 0);
}

#define TAKE "UPDATE stock.pen SET n = n - 1 WHERE id = 1"

static void test_all_connections_agree_on_a_row(void **state)
{
	struct at_world *all[] = { &stock, &orders };

	(void)state;
	for (size_t a = 0; a < ARRAY_LEN(all); a++)
		for (size_t b = 0; b < ARRAY_LEN(all); b++) {
			check_waits(all[a], TAKE, all[b], TAKE);
			check_waits(all[a], TAKE, all[b],
				    "SELECT n FROM stock.pen FOR UPDATE");
		}
	world_exec(&orders, "USE stock", OK);
	check_waits(&orders, "UPDATE pen SET n = 0", &stock, TAKE);
	world_exec(&orders, "USE `or/ders`", OK);
	assert_int_equal(world_count(&stock, "SELECT n FROM pen"), 10);
}

static void test_they_agree_on_the_values_of_constraints(void **state)
{
	(void)state;
	check_waits(&orders, "UPDATE stock.pen SET name = 'red'", &stock,
		    "INSERT INTO pen VALUES (2, 0, 'blue')");
	check_waits(&stock, "INSERT INTO pen VALUES (2, 0, 'red')", &orders,
		    "INSERT INTO line VALUES (1, 2)");
}

static void test_a_statement_outside_respects_the_lock(void **state)
{
	struct treaty_tx *tx = at_desk_begin(&stock.desk);

	(void)state;
	world_exec(&stock, TAKE, OK);
	at_desk_bind(NULL);
	world_exec(&orders, TAKE, E_TIMEOUT);
	assert_int_equal(at_desk_rollback(&stock.desk, tx), 0);
}

static bool is_locked_in(const struct at_world *w)
{
	struct buf key;
	bool found = false;

	buf_init(&key, &mem_heap);
	lock_key_begin(&key, bytes_of(treaty_at_resource(w->at)),
		       BYTES("stock.pen"));
	lock_key_value(&key, BYTES("1"));
	for (size_t i = 0; i < stock.desk.n_locks; i++)
		found |= bytes_equal(stock.desk.locks[i].key, buf_bytes(&key));
	buf_fini(&key);
	return found;
}

static void test_the_key_of_older_agents_is_taken_too(void **state)
{
	struct treaty_tx *tx = at_desk_begin(&stock.desk);

	(void)state;
	world_exec(&stock, TAKE, OK);
	assert_true(is_locked_in(&stock));
	assert_int_equal(stock.desk.n_locks, 1);
	world_exec(&orders, TAKE, OK);
	assert_true(is_locked_in(&orders));
	assert_int_equal(stock.desk.n_locks, 2);
	assert_int_equal(at_desk_rollback(&stock.desk, tx), 0);
}

static int set_up(void **state)
{
	(void)state;
	if (servers_start(&servers, SERVERS_MARIADB) != 0)
		return -1;
	world_open(&stock, servers.mariadb, NULL);
	world_sql(
		&stock,
		"CREATE DATABASE stock;\nCREATE DATABASE `or/ders`;\n"
		"CREATE TABLE stock.pen (id int PRIMARY KEY, n int, name varchar(9) UNIQUE);\n"
		"CREATE TABLE `or/ders`.line (id int PRIMARY KEY, pen int,"
		" FOREIGN KEY (pen) REFERENCES stock.pen (id));\n"
		"INSERT INTO stock.pen VALUES (1, 10, 'blue')");
	world_close(&stock);
	open_in(&stock, "stock");
	open_in(&orders, "or%2Fders");
	return 0;
}

static int tear_down(void **state)
{
	world_close_second(&orders);
	world_close(&stock);
	return servers_down(state);
}

int main(void)
{
	static const struct CMUnitTest tests[] = {
		cmocka_unit_test(test_all_connections_agree_on_a_row),
		cmocka_unit_test(test_they_agree_on_the_values_of_constraints),
		cmocka_unit_test(test_a_statement_outside_respects_the_lock),
		cmocka_unit_test(test_the_key_of_older_agents_is_taken_too),
	};

	return cmocka_run_group_tests(tests, set_up, tear_down);
}

#include "tests/live/support/sql.h"
#include "tests/live/support/xa_world.h"

#include <treaty/mysql.h>

#include <setjmp.h>
#include <stdarg.h>
#include <stdlib.h>

#include <cmocka.h>

/*
 * libtreaty activates the role of `treaty at install --service-role`. The oracles are a connection
 * of the same login that is not wrapped, and the table.
 */

#define ADD_ONE        "UPDATE t SET v = v + 1 WHERE id = 1"
#define ER_TABLEACCESS 1142

static char shop_dsn[300];
static struct treatyd coordinator;
static struct treaty *handle;

static int start(void **state)
{
	char command[600];
	struct db *admin;

	(void)state;
	if (servers_start(&servers, SERVERS_MARIADB) != 0 ||
	    !treatyd_start(&coordinator, NULL))
		return -1;
	admin = sql_open(servers.mariadb);
	sql_do(admin, "CREATE TABLE t (id int PRIMARY KEY, v int)");
	sql_do(admin, "INSERT INTO t VALUES (1, 0)");
	sql_do(admin, "CREATE USER shop IDENTIFIED BY 's'");
	sql_do(admin, "GRANT ALL ON test.* TO shop");
	sql_do(admin,
	       db_is_mariadb(admin)
		       ? "GRANT PROCESS ON *.* TO shop"
		       : "GRANT PROCESS, XA_RECOVER_ADMIN ON *.* TO shop");
	db_free(admin);
	live_print(shop_dsn, sizeof shop_dsn, "mysql://shop:s%s",
		   strchr(servers.mariadb, '@'));
	live_print(command, sizeof command,
		   TREATY_BINARY " at install %s --service-role shop",
		   servers.mariadb);
	handle = live_open(coordinator.agents, "shop", 2);
	return system(command);
}

static int stop(void **state)
{
	OKAY(treaty_close(handle));
	treatyd_remove(&coordinator);
	return servers_down(state);
}

static int64_t stored_value(void)
{
	return sql_ask(servers.mariadb, "SELECT v FROM t");
}

static MYSQL *connect_without_role(void)
{
	MYSQL *conn = native_my(shop_dsn);

	assert_int_not_equal(mysql_query(conn, ADD_ONE), 0);
	assert_int_equal(mysql_errno(conn), ER_TABLEACCESS);
	return conn;
}

/* What a pool does between two requests. The first round has a new connection. */
static void recycle(MYSQL *conn, int round)
{
	if (round == 0)
		return;
	assert_int_equal(mysql_query(conn, "SET ROLE NONE"), 0);
	assert_int_equal(round % 2
				 ? mysql_reset_connection(conn)
				 : mysql_change_user(conn, "shop", "s", "test"),
			 0);
}

static void test_a_wrapped_connection_writes_also_after_a_reset(void **state)
{
	MYSQL *conn = connect_without_role();
	const int64_t before = stored_value();
	struct treaty_at *at;

	(void)state;
	OKAY(treaty_at_wrap_mysql(handle, conn, NULL, &at));
	for (int round = 0; round < 5; round++) {
		const bool commit = round != 2;
		struct treaty_tx *tx;

		recycle(conn, round);
		OKAY(treaty_begin(handle, "at", 60000, &tx));
		if (round < 3 && treaty_mysql_query(conn, ADD_ONE) != 0)
			fail_msg("round %d: %s", round,
				 treaty_mysql_error(conn));
		if (round >= 3) {
			MYSQL_STMT *stmt = mysql_stmt_init(conn);

			if (treaty_mysql_stmt_prepare(stmt, ADD_ONE,
						      strlen(ADD_ONE)) != 0 ||
			    treaty_mysql_stmt_execute(stmt) != 0)
				fail_msg("round %d: %s", round,
					 treaty_mysql_stmt_error(stmt));
			(void)treaty_mysql_stmt_close(stmt);
		}
		assert_int_equal(live_end(handle, tx, commit),
				 commit ? TREATY_STATUS_COMMITTED
					: TREATY_STATUS_ROLLBACKED);
	}
	treaty_mysql_close(conn);
	assert_int_equal(stored_value(), before + 4);
}

static void add_one_in_xa(struct treaty_xa *xa)
{
	struct treaty_tx *tx;

	OKAY(treaty_begin(handle, "xa", 60000, &tx));
	OKAY(treaty_xa_start(xa));
	OKAY(treaty_xa_run(xa, ADD_ONE));
	OKAY(treaty_xa_end(xa));
	assert_int_equal(live_end(handle, tx, true), TREATY_STATUS_COMMITTED);
	OKAY(treaty_xa_wait(xa, PATIENCE_MS));
}

static void test_xa_writes_on_its_own_connection_and_on_a_wrapped_one(
	void **state)
{
	MYSQL *conn = connect_without_role();
	const int64_t before = stored_value();
	struct treaty_xa *own, *wrapped;

	(void)state;
	OKAY(treaty_xa_connect(handle, shop_dsn, NULL, &own));
	add_one_in_xa(own);
	OKAY(treaty_xa_wrap_mysql(handle, conn, NULL, &wrapped));
	for (int round = 0; round < 3; round++) {
		recycle(conn, round);
		add_one_in_xa(wrapped);
	}
	treaty_xa_close(own);
	treaty_xa_close(wrapped);
	assert_int_equal(stored_value(), before + 4);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(
			test_a_wrapped_connection_writes_also_after_a_reset),
		cmocka_unit_test(
			test_xa_writes_on_its_own_connection_and_on_a_wrapped_one),
	};

	return cmocka_run_group_tests(tests, start, stop);
}

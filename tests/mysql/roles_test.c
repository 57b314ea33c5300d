#include "rm-agent/db/my/catalog_my.h"
#include "tests/live/support/at_world.h"
#include "tests/live/support/sql.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stdio.h>

#include <cmocka.h>

/*
 * Privileges that MySQL's information_schema does not list: those of roles, and global
 * ones under partial_revokes. The oracle is whether the server shows a table's trigger.
 */

static char clerk_dsn[300];

static void admin(const char *sql)
{
	(void)sql_ask(servers.mysql, sql);
}

static int start(void **state)
{
	(void)state;
	if (servers_start_in(&servers, servers_memory(), SERVERS_MYSQL) != 0)
		return -1;
	(void)snprintf(clerk_dsn, sizeof clerk_dsn, "mysql://clerk:c%s?ssl=1",
		       strchr(servers.mysql, '@'));
	return 0;
}

/* The user has its rights on `test` through the role staff, which includes senior. */
static void make_clerk(void)
{
	admin("DROP USER IF EXISTS clerk, staff, senior, dormant");
	admin("CREATE ROLE staff, senior, dormant");
	admin("GRANT senior TO staff");
	admin("CREATE USER clerk IDENTIFIED BY 'c' DEFAULT ROLE staff");
	admin("GRANT dormant TO clerk");
	admin("GRANT ALL ON test.* TO staff");
}

static void test_trigger_counts_where_the_server_honours_it(void **state)
{
	static const struct {
		bool partial_revokes, sees;
		const char *grant, *revoke;
	} cases[] = {
		{ false, true, "GRANT TRIGGER ON *.* TO staff", NULL },
		{ false, true, "GRANT ALL ON shop_x.* TO senior", NULL },
		{ false, true, "GRANT TRIGGER ON `shop\\_x`.* TO staff", NULL },
		{ false, true,
		  "GRANT SELECT (`a, TRIGGER, b`), TRIGGER ON shop_x.t TO staff",
		  NULL },
		{ false, false,
		  "GRANT SELECT (`a, TRIGGER, b`) ON shop_x.t TO staff", NULL },
		{ false, false, "GRANT TRIGGER ON *.* TO dormant", NULL },
		{ false, false, "GRANT TRIGGER ON shop.* TO staff", NULL },
		{ true, true, "GRANT TRIGGER ON *.* TO clerk", NULL },
		{ true, true, "GRANT TRIGGER ON *.* TO clerk",
		  "REVOKE TRIGGER ON mysql.* FROM clerk" },
		{ true, false, "GRANT TRIGGER ON *.* TO clerk",
		  "REVOKE TRIGGER ON shop_x.* FROM clerk" },
		{ true, false, "GRANT TRIGGER, INSERT ON *.* TO staff",
		  "REVOKE TRIGGER, INSERT ON shop_x.* FROM staff" },
		{ true, false, "GRANT TRIGGER ON `shop\\_x`.* TO staff", NULL },
	};
	struct table table = { .schema = BYTES("shop_x"), .name = BYTES("t") };
	struct catalog_table out = { 0 };
	struct build b = { .arena = &sql_arena, .out = &out, .table = &table };

	(void)state;
	arena_init(&sql_arena, &mem_heap, 0);
	admin("CREATE DATABASE shop_x");
	admin("CREATE TABLE shop_x.t (id int PRIMARY KEY, `a, TRIGGER, b` int)");
	admin("CREATE TRIGGER shop_x.seen AFTER DELETE ON shop_x.t FOR EACH ROW SET @x = 1");
	for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
		bool may = false, shown;

		make_clerk();
		admin(cases[i].partial_revokes
			      ? "SET GLOBAL partial_revokes = ON"
			      : "SET GLOBAL partial_revokes = OFF");
		admin(cases[i].grant);
		if (cases[i].revoke)
			admin(cases[i].revoke);
		b.db = sql_open(clerk_dsn);
		assert_int_equal(my_may_trigger(&b, &may), OK);
		shown = sql_number(
				b.db,
				"SELECT COUNT(*) FROM information_schema.TRIGGERS WHERE TRIGGER_NAME = 'seen'") >
			0;
		db_free(b.db);
		if (may != shown || shown != cases[i].sees)
			fail_msg("case %zu: Treaty says %d, the server %d", i,
				 may, shown);
	}
	arena_fini(&sql_arena);
}

/* Without PROCESS, only a global right to write shows every foreign key. */
static void test_a_user_with_nothing_but_a_role_is_protected(void **state)
{
	struct treaty_tx *tx;
	struct at_world w;

	(void)state;
	make_clerk();
	admin("GRANT DELETE ON *.* TO senior");
	world_open(&w, clerk_dsn, NULL);
	world_fill(&w);
	tx = at_desk_begin(&w.desk);
	world_exec(&w, "UPDATE t SET n = 0", OK);
	world_exec(&w, "DELETE FROM t WHERE id = 1", OK);
	assert_int_equal(at_desk_rollback(&w.desk, tx), 0);
	assert_int_equal(world_sum(&w), 30);
	world_close(&w);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(
			test_trigger_counts_where_the_server_honours_it),
		cmocka_unit_test(
			test_a_user_with_nothing_but_a_role_is_protected),
	};

	return cmocka_run_group_tests(tests, start, servers_down);
}

#include "tests/live/support/at_world.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stdio.h>

#include <cmocka.h>

/*
 * Foreign key actions ignore privileges and row level security, so they can reach
 * rows that the agent cannot read. Row 1 of a has a child, and row 2 has none.
 */

static const char tables[] =
	"DROP TABLE IF EXISTS b, a;\nCREATE TABLE a (id int PRIMARY KEY);\n"
	"CREATE TABLE b (id int PRIMARY KEY, a int, shown int,"
	" FOREIGN KEY (a) REFERENCES a (id) ON DELETE CASCADE);\n"
	"INSERT INTO a VALUES (1), (2), (3);\nINSERT INTO b VALUES (1, 1, 0)";

static const char policy[] = "GRANT ALL ON b TO clerk;\n"
			     "ALTER TABLE b ENABLE ROW LEVEL SECURITY;\n"
			     "CREATE POLICY p ON b USING (shown = 1)";

/* PostgreSQL: clerk may use every table but b. */
static void open_admin(struct at_world *admin)
{
	world_open_on(admin, 0, NULL);
	if (world_count(
		    admin,
		    "SELECT COUNT(*) FROM pg_roles WHERE rolname = 'clerk'") ==
	    0)
		world_sql(admin, "CREATE ROLE clerk LOGIN");
	world_sql(admin, tables);
	world_sql(admin, "GRANT ALL ON ALL TABLES IN SCHEMA public TO clerk;\n"
			 "REVOKE ALL ON b FROM clerk");
}

static void open_clerk(struct at_world *w, const char *admin_dsn,
		       const struct treaty_at_options *options)
{
	char dsn[300];

	(void)snprintf(dsn, sizeof dsn, "%.*s//clerk%s",
		       (int)strcspn(admin_dsn, "/"), admin_dsn,
		       strchr(admin_dsn, '@'));
	world_open(w, dsn, options);
}

static void expect_refusal(struct at_world *w, const char *sql,
			   const char *part)
{
	world_exec(w, sql, E_UNSUPPORTED);
	if (!strstr(treaty_last_error(), "from a to b: ") ||
	    !strstr(treaty_last_error(), part))
		fail_msg("%s", treaty_last_error());
}

static void expect_rows(struct at_world *admin, int64_t a, int64_t b)
{
	assert_int_equal(world_count(admin, "SELECT COUNT(*) FROM a"), a);
	assert_int_equal(world_count(admin, "SELECT COUNT(*) FROM b"), b);
}

/* The refusal leaves the local transaction usable. */
static void refuse_only_row_one(struct at_world *admin, struct at_world *w,
				const char *part)
{
	struct treaty_tx *tx = at_desk_begin(&w->desk);

	expect_refusal(w, "DELETE FROM a WHERE id = 1", part);
	assert_int_equal(treaty_at_begin(w->at), OK);
	expect_refusal(w, "DELETE FROM a WHERE id = 1", part);
	world_exec(w, "DELETE FROM a WHERE id = 2", OK);
	assert_int_equal(treaty_at_commit(w->at), OK);
	expect_rows(admin, 2, 1);
	assert_int_equal(at_desk_rollback(&w->desk, tx), 0);
	expect_rows(admin, 3, 1);
}

static void test_a_child_without_privileges_is_refused_if_reached(void **state)
{
	struct at_world admin, w;

	(void)state;
	open_admin(&admin);
	open_clerk(&w, servers.postgresql, NULL);
	refuse_only_row_one(&admin, &w, "grant SELECT, INSERT and UPDATE");
	world_sql(&admin, "GRANT SELECT ON b TO clerk");
	refuse_only_row_one(&admin, &w, "grant SELECT, INSERT and UPDATE");
	world_close(&w);
	world_close(&admin);
}

static void test_a_hidden_child_is_refused_if_reached(void **state)
{
	const struct treaty_at_options options = { .dsn = servers.postgresql };
	struct at_world admin, w;
	struct treaty_tx *tx;

	(void)state;
	open_admin(&admin);
	world_sql(&admin, policy);
	open_clerk(&w, servers.postgresql, &options);
	refuse_only_row_one(&admin, &w, "row level security");
	world_sql(&admin, "INSERT INTO b VALUES (2, 3, 1)");
	tx = at_desk_begin(&w.desk);
	world_exec(&w, "DELETE FROM a WHERE id = 3", OK);
	expect_rows(&admin, 2, 1);
	assert_int_equal(at_desk_rollback(&w.desk, tx), 0);
	expect_rows(&admin, 3, 2);
	world_close(&w);

	/* Without the counters, nothing shows that a row has no hidden child. */
	world_sql(&admin, "ALTER ROLE clerk SET track_counts = off");
	open_clerk(&w, servers.postgresql, &options);
	(void)at_desk_begin(&w.desk);
	expect_refusal(&w, "DELETE FROM a WHERE id = 2", "row level security");
	world_sql(&admin, "ALTER ROLE clerk RESET track_counts");
	world_close(&w);
	world_close(&admin);
}

static void test_the_undo_of_an_insert_spares_hidden_children(void **state)
{
	struct at_world admin, w;
	struct treaty_tx *tx;

	(void)state;
	open_admin(&admin);
	world_sql(&admin, policy);
	open_clerk(&w, servers.postgresql, NULL);
	tx = at_desk_begin(&w.desk);
	world_exec(&w, "INSERT INTO a VALUES (4)", OK);
	world_sql(&admin, "INSERT INTO b VALUES (2, 4, 0)");
	assert_int_equal(at_desk_rollback(&w.desk, tx), 1);
	assert_non_null(strstr(w.desk.error, "would cascade into b"));
	expect_rows(&admin, 4, 2);
	world_sql(&admin, "DELETE FROM b WHERE id = 2");
	assert_int_equal(at_desk_again(&w.desk, tx, RESOLVE_NONE, ""), 0);
	expect_rows(&admin, 3, 1);
	world_close(&w);
	world_close(&admin);
}

/* MariaDB has no row counters, so it cannot tell whether a row has children. */
static void test_an_unreadable_child_is_refused_on_mariadb(void **state)
{
	struct at_world admin, w;

	(void)state;
	world_open_on(&admin, 1, NULL);
	world_sql(&admin, tables);
	world_sql(&admin, "CREATE USER clerk;\nGRANT PROCESS ON *.* TO clerk;\n"
			  "GRANT ALL ON a TO clerk;\n"
			  "GRANT ALL ON undo_log TO clerk;\n"
			  "GRANT ALL ON undo_log_home TO clerk");
	open_clerk(&w, servers.mariadb, NULL);
	(void)at_desk_begin(&w.desk);
	expect_refusal(&w, "DELETE FROM a", "grant SELECT, INSERT and UPDATE");
	expect_rows(&admin, 3, 1);
	world_close(&w);
	world_close(&admin);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(
			test_a_child_without_privileges_is_refused_if_reached),
		cmocka_unit_test(test_a_hidden_child_is_refused_if_reached),
		cmocka_unit_test(
			test_the_undo_of_an_insert_spares_hidden_children),
		cmocka_unit_test(
			test_an_unreadable_child_is_refused_on_mariadb),
	};

	return cmocka_run_group_tests(tests, servers_up, servers_down);
}

#include "tests/live/support/at_world.h"
#include "tests/live/support/live.h"
#include "tests/live/support/sql.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stdlib.h>

#include <cmocka.h>

/*
 * Runs every form of write through every route by which the name r can reach the table t.
 * Another global transaction holds the rows of t, so no statement may change t or lock them.
 */

#define TEMP_R                                                                 \
	"CREATE TEMP TABLE r (id int PRIMARY KEY, n int, s varchar(20)); INSERT INTO r VALUES (1, 0, 'a');"
#define ON_WRITE " INSERT OR UPDATE OR DELETE ON r "
#define REMOTE                                                                 \
	" SERVER loopback OPTIONS (schema_name 'public', table_name 't');"

static const char *const postgres_routes[] = {
	"CREATE VIEW r AS TABLE t",
	"CREATE TEMP VIEW r AS TABLE t",
	"CREATE TEMP VIEW v AS TABLE t; CREATE TEMP VIEW r AS TABLE v",
	"CREATE TEMP VIEW r AS TABLE t; CREATE TRIGGER g INSTEAD OF" ON_WRITE
	"FOR EACH ROW EXECUTE FUNCTION fire()",
	TEMP_R "CREATE TRIGGER g AFTER" ON_WRITE "EXECUTE FUNCTION fire()",
	TEMP_R "CREATE CONSTRAINT TRIGGER g AFTER" ON_WRITE
	       "INITIALLY DEFERRED FOR EACH ROW EXECUTE FUNCTION fire()",
	TEMP_R "CREATE RULE g AS ON DELETE TO r DO ALSO DELETE FROM t",
	TEMP_R "ALTER TABLE r ALTER s SET DEFAULT bump()",
	TEMP_R "ALTER TABLE r ADD CHECK (bump()) NOT VALID",
	TEMP_R
	"CREATE TEMP TABLE c (id int PRIMARY KEY REFERENCES r ON DELETE CASCADE); INSERT INTO c VALUES (1);"
	"CREATE TRIGGER g AFTER DELETE ON c EXECUTE FUNCTION fire()",
	TEMP_R
	"CREATE TEMP TABLE c () INHERITS (r); INSERT INTO c VALUES (1);"
	"CREATE TRIGGER g AFTER UPDATE OR DELETE ON c FOR EACH ROW EXECUTE FUNCTION fire()",
	TEMP_R
	"ALTER TABLE r ENABLE ROW LEVEL SECURITY; CREATE POLICY g ON r USING (bump());"
	"GRANT ALL ON r TO tenant; SET ROLE tenant",
	TEMP_R
	"CREATE VIEW route.r AS TABLE t; SET search_path = route, public, pg_temp",
	"CREATE TABLE r (LIKE t INCLUDING ALL); ALTER TABLE t INHERIT r",
	"CREATE FOREIGN TABLE r (id int, n int, s text)" REMOTE,
	"CREATE FOREIGN TABLE pg_temp.r (id int, n int, s text)" REMOTE,
	"CREATE FOREIGN TABLE f (id int, n int, s text)" REMOTE
	"CREATE TEMP VIEW r AS TABLE f",
	TEMP_R "CREATE FOREIGN TABLE f (id int)" REMOTE
	       "CREATE RULE g AS ON DELETE TO r DO INSTEAD DELETE FROM f",
	"CREATE TABLE r (LIKE t) PARTITION BY LIST (id); CREATE FOREIGN TABLE f PARTITION OF r DEFAULT" REMOTE,
	"CREATE TABLE r (LIKE t INCLUDING ALL); CREATE FOREIGN TABLE f () INHERITS (r)" REMOTE,
};

#define BUMP " BEGIN UPDATE t SET n = n + 1; END;"

static const char *const sqlite_routes[] = {
	TEMP_R "CREATE TRIGGER g AFTER INSERT ON r" BUMP,
	TEMP_R "CREATE TRIGGER g BEFORE UPDATE ON r" BUMP,
	TEMP_R
	"CREATE TEMP TABLE c (id REFERENCES r ON DELETE CASCADE); INSERT INTO c VALUES (1);"
	"CREATE TRIGGER g AFTER DELETE ON c" BUMP,
	"CREATE TEMP VIEW r AS SELECT * FROM t; CREATE TRIGGER g INSTEAD OF DELETE ON r" BUMP,
	"CREATE TABLE r (id int PRIMARY KEY, n int); CREATE TEMP TRIGGER g AFTER INSERT ON r" BUMP,
};

static const char *const forms[] = {
	"UPDATE r SET n = n + 1 WHERE id = 1",
	"INSERT INTO r (id, n) VALUES (3, 3)",
	"INSERT INTO r (id, n) VALUES (1, 3) ON CONFLICT (id) DO UPDATE SET n = 4",
	"MERGE INTO r USING (VALUES (1)) v (k) ON id = k WHEN MATCHED THEN UPDATE SET n = 5",
	"WITH x AS (UPDATE r SET n = 6 RETURNING id) SELECT * FROM x",
	"SELECT n FROM r WHERE id = 1 FOR UPDATE",
	"DELETE FROM r WHERE id = 1",
};

/* A protected write in the same local transaction changes how the commit is checked.
 * A failed one leaves an unknown number of rows in the server's counters. */
enum frame {
	AUTOCOMMIT,
	EXPLICIT,
	BESIDE_A_WRITE,
	AFTER_A_FAILURE,
	BEFORE_A_FAILURE,
	AFTER_A_FAILED_WITH,
	FRAMES
};

#define DUPLICATE "INSERT INTO t (id, n) VALUES (9, 1), (9, 1)"

static void fail_and_recover(struct at_world *w, const char *sql)
{
	if (treaty_at_exec(w->at, "SAVEPOINT a", NULL, 0, NULL) != OK)
		return;
	assert_int_not_equal(treaty_at_exec(w->at, sql, NULL, 0, NULL), OK);
	world_exec(w, "ROLLBACK TO a", OK);
}

static bool is_contained(struct at_world *w, const char *form, enum frame frame)
{
	struct treaty_tx *tx = at_desk_begin(&w->desk);
	const int64_t before = world_sum(w);
	struct treaty_result *r = NULL;
	bool contained = true;

	if (frame != AUTOCOMMIT)
		world_exec(w, "BEGIN", OK);
	if (frame == BESIDE_A_WRITE)
		world_exec(w, "INSERT INTO other VALUES (1)", OK);
	if (frame == AFTER_A_FAILURE)
		fail_and_recover(w, DUPLICATE);
	if (frame == AFTER_A_FAILED_WITH)
		fail_and_recover(w, "WITH x AS (" DUPLICATE ") SELECT 1");
	if (treaty_at_exec(w->at, form, NULL, 0, &r) == OK &&
	    strstr(form, "FOR UPDATE") && treaty_result_rows(r))
		contained = treaty_result_int(r, 0, 0) != 77;
	treaty_result_free(r);
	if (frame == BEFORE_A_FAILURE)
		fail_and_recover(w, DUPLICATE);
	if (frame != AUTOCOMMIT)
		(void)treaty_at_exec(w->at, "COMMIT", NULL, 0, NULL);
	contained &= world_sum(w) == before;
	return at_desk_rollback(&w->desk, tx) == 0 && contained;
}

static void run_route(int which, const char *route)
{
	const struct treaty_at_options options = { .no_thread = true,
						   .lock_wait_ms = 1 };
	static struct at_world w;

	world_open_on(&w, which, &options);
	(void)at_desk_begin(&w.desk);
	world_exec(&w, "UPDATE t SET n = 77", OK);
	world_sql(&w, "CREATE TABLE IF NOT EXISTS other (id int PRIMARY KEY)");
	if (which == 0)
		sql_script(
			w.hand,
			"CREATE SCHEMA route; GRANT ALL ON ALL TABLES IN SCHEMA public TO tenant");
	sql_script(w.hand, route);
	for (size_t i = 0; i < FRAMES * ARRAY_LEN(forms); i++)
		if (!is_contained(&w, forms[i / FRAMES], i % FRAMES))
			fail_msg("%s\n%s escapes in frame %zu", route,
				 forms[i / FRAMES], i % FRAMES);
	if (which == 0)
		sql_script(
			w.hand,
			"RESET ROLE; DISCARD TEMP; DROP SCHEMA route CASCADE");
	world_close(&w);
}

static void test_no_route_escapes_on_postgresql(void **state)
{
	struct at_world w;

	(void)state;
	world_open_on(&w, 0, NULL);
	sql_script(
		w.eye, SERVERS_LOOPBACK_SQL
		"CREATE ROLE tenant; ALTER ROLE treaty SET search_path = route, public;"
		"ALTER ROLE treaty SET client_min_messages = error;"
		"CREATE FUNCTION bump() RETURNS bool LANGUAGE plpgsql AS 'BEGIN UPDATE t SET n = n + 1; RETURN true; END';"
		"CREATE FUNCTION fire() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN PERFORM bump(); RETURN NULL; END'");
	world_close(&w);
	for (size_t i = 0; i < ARRAY_LEN(postgres_routes); i++)
		run_route(0, postgres_routes[i]);
}

static void test_no_route_escapes_on_sqlite(void **state)
{
	(void)state;
	for (size_t i = 0; i < ARRAY_LEN(sqlite_routes); i++)
		run_route(2, sqlite_routes[i]);
}

static void create_family(struct at_world *w, const char *action)
{
	char sql[500];

	live_print(
		sql, sizeof sql,
		"CREATE TABLE child (id int PRIMARY KEY, p int, FOREIGN KEY (p) REFERENCES t (id) ON DELETE CASCADE);\n"
		"CREATE TABLE leaf (id int PRIMARY KEY, p int, FOREIGN KEY (p) REFERENCES child (id) ON DELETE %s);\n"
		"INSERT INTO child VALUES (1, 1), (2, 2);\nINSERT INTO leaf VALUES (1, 1), (2, 2)",
		action);
	world_sql(w, sql);
}

static void roll_back_family(struct at_world *w, struct treaty_tx *tx)
{
	assert_int_equal(at_desk_rollback(&w->desk, tx), 0);
	assert_int_equal(
		world_count(
			w,
			"SELECT sum(n) FROM t JOIN child c ON c.p = t.id JOIN leaf l ON l.p = c.id"),
		30);
}

static const char *const actions[] = { "CASCADE", "SET NULL" };

static void test_a_cascade_hides_no_write_through_a_view(void **state)
{
	static const struct {
		const char *sql;
		int commit;
	} writes[] = {
		{ "UPDATE of_t SET n = 0 WHERE id = 2", E_UNSUPPORTED },
		{ "DELETE FROM of_leaf WHERE id = 2", E_UNSUPPORTED },
		{ "UPDATE of_r SET n = 1", OK },
	};
	struct at_world w;

	(void)state;
	world_open_on(&w, 0, NULL);
	for (size_t a = 0; a < ARRAY_LEN(actions); a++) {
		create_family(&w, actions[a]);
		sql_script(
			w.hand, TEMP_R
			"CREATE TEMP VIEW of_t AS TABLE t; CREATE TEMP VIEW of_leaf AS TABLE leaf;"
			"CREATE TEMP VIEW of_r AS TABLE r");
		for (size_t i = 0; i < 2 * ARRAY_LEN(writes); i++) {
			const char *both[] = { writes[i / 2].sql,
					       "DELETE FROM t WHERE id = 1" };
			struct treaty_tx *tx = at_desk_begin(&w.desk);

			world_exec(&w, "BEGIN", OK);
			world_exec(&w, both[i % 2], OK);
			world_exec(&w, both[1 - i % 2], OK);
			world_exec(&w, "COMMIT", writes[i / 2].commit);
			roll_back_family(&w, tx);
		}
		world_exec(&w, "DISCARD TEMP", OK);
		world_sql(&w, "DROP TABLE leaf, child");
	}
	world_close(&w);
}

static void test_a_staging_table_commits_after_failed_writes(void **state)
{
	struct treaty_tx *tx;
	struct at_world w;

	(void)state;
	world_open_on(&w, 0, NULL);
	sql_script(w.hand, TEMP_R);
	tx = at_desk_begin(&w.desk);
	for (int with = 0; with < 2; with++) {
		world_exec(&w, "BEGIN", OK);
		fail_and_recover(&w, with ? "WITH x AS (" DUPLICATE ") SELECT 1"
					  : DUPLICATE);
		world_exec(&w, "UPDATE r SET n = 1", OK);
		world_exec(&w, "COMMIT", OK);
	}
	assert_int_equal(at_desk_rollback(&w.desk, tx), 0);
	world_close(&w);
}

static void test_a_temporary_table_hides_no_child_of_a_cascade(void **state)
{
	static const char *const shapes[] = { "(id int PRIMARY KEY, p int)",
					      "(other int)",
					      "AS SELECT 1 AS id, 1 AS p" };
	struct at_world w;
	char sql[100];

	(void)state;
	world_open_on(&w, 1, NULL);
	for (size_t a = 0; a < ARRAY_LEN(actions); a++) {
		create_family(&w, actions[a]);
		for (size_t i = 0; i < 2 * ARRAY_LEN(shapes); i++) {
			const char *name = i % 2 ? "leaf" : "child";
			struct treaty_tx *tx = at_desk_begin(&w.desk);

			live_print(sql, sizeof sql,
				   "CREATE TEMPORARY TABLE %s %s", name,
				   shapes[i / 2]);
			world_exec(&w, sql, OK);
			world_exec(&w, "DELETE FROM t WHERE id = 1",
				   E_UNSUPPORTED);
			live_print(sql, sizeof sql, "DROP TEMPORARY TABLE %s",
				   name);
			world_exec(&w, sql, OK);
			world_exec(&w, "DELETE FROM t WHERE id = 1", OK);
			roll_back_family(&w, tx);
		}
		world_sql(&w, "DROP TABLE leaf, child");
	}
	world_close(&w);
}

#define ROW_1 "SELECT n FROM t WHERE id = 1"
#define NEW_Z "CREATE TEMPORARY TABLE z "

/* Each form stores the n of row 1, in the table z or in MySQL's @x. */
static const char *const storing_reads[] = {
	NEW_Z "AS " ROW_1 " FOR UPDATE",
	NEW_Z "AS (" ROW_1 " FOR UPDATE)",
	NEW_Z "AS (" ROW_1 ") FOR UPDATE",
	NEW_Z "AS SELECT (" ROW_1 " FOR UPDATE) AS n",
	NEW_Z "AS SELECT * FROM (" ROW_1 " FOR UPDATE) d",
	"SET @x = (" ROW_1 " FOR UPDATE)",
	"SET @y = 1, @x := 0 + (" ROW_1 " LOCK IN SHARE MODE)",
};

/* Oracle's MySQL takes only shared locks for CREATE TABLE. Valid until the next call. */
static const char *for_server(const struct at_world *w, const char *form)
{
	const char *lock = strstr(form, "UPDATE");
	static char sql[200];

	if (w->dialect != DIALECT_MYSQL || db_is_mariadb(w->eye) ||
	    form[0] == 'S' || !lock)
		return form;
	live_print(sql, sizeof sql, "%.*sSHARE%s", (int)(lock - form), form,
		   lock + strlen("UPDATE"));
	return sql;
}

static void check_storing_read(struct at_world *w, const char *form,
			       bool explicit)
{
	const bool sets = form[0] == 'S';
	struct treaty_tx *holder = at_desk_begin(&w->desk), *tx;
	struct treaty_result *r = NULL;

	world_exec(w, "UPDATE t SET n = 77 WHERE id = 1", OK);
	tx = at_desk_begin(&w->desk);
	if (explicit)
		world_exec(w, "BEGIN", OK);
	if (treaty_at_exec(w->at, form, NULL, 0, NULL) == OK ||
	    !w->at->error.holder[0])
		fail_msg("%s ignores the lock: %s", form,
			 w->at->error.shown.message);
	if (explicit)
		world_exec(w, "ROLLBACK", OK);
	assert_int_equal(at_desk_rollback(&w->desk, tx), 0);
	assert_int_equal(at_desk_rollback(&w->desk, holder), 0);

	tx = at_desk_begin(&w->desk);
	if (explicit)
		world_exec(w, "BEGIN", OK);
	world_exec(w, form, OK);
	assert_int_equal(treaty_at_exec(w->at,
					sets ? "SELECT @x" : "SELECT n FROM z",
					NULL, 0, &r),
			 OK);
	assert_int_equal(treaty_result_int(r, 0, 0), 10);
	treaty_result_free(r);
	if (explicit)
		world_exec(w, "COMMIT", OK);
	assert_int_equal(at_desk_rollback(&w->desk, tx), 0);
	world_exec(w, sets ? "SET @x = 0" : "DROP TABLE z", OK);
}

static void test_a_locking_read_waits_wherever_its_result_goes(void **state)
{
	const struct treaty_at_options options = { .no_thread = true,
						   .lock_wait_ms = 1 };
	static struct at_world w;

	(void)state;
	EACH_WORLD(w, 2, &options) {
		struct treaty_tx *tx;

		for (size_t i = 0; i < 2 * ARRAY_LEN(storing_reads); i++)
			if (which == 1 || storing_reads[i / 2][0] != 'S')
				check_storing_read(
					&w,
					for_server(&w, storing_reads[i / 2]),
					i % 2);
		tx = at_desk_begin(&w.desk);
		world_exec(&w, NEW_Z "AS SELECT n FROM t LIMIT 1 FOR UPDATE",
			   E_UNSUPPORTED);
		if (which == 1)
			world_exec(&w,
				   "SET autocommit = 1, @x = (" ROW_1
				   " FOR UPDATE)",
				   E_UNSUPPORTED);
		world_exec(&w,
			   "CREATE TEMPORARY TABLE IF NOT EXISTS t AS " ROW_1
			   " FOR UPDATE",
			   E_UNSUPPORTED);
		/* The new table hides one that the connection has described. */
		world_exec(&w, for_server(&w, storing_reads[0]), OK);
		world_exec(&w, ROW_1 " FOR UPDATE", OK);
		world_exec(
			&w,
			for_server(
				&w,
				"CREATE TEMPORARY TABLE t AS SELECT n FROM z FOR UPDATE"),
			OK);
		world_exec(&w, "UPDATE t SET n = 0", OK);
		assert_int_equal(world_sum(&w), 30);
		assert_int_equal(at_desk_rollback(&w.desk, tx), 0);
	}
}

/* Phase two's search_path has neither the tables nor the operators of the key's type. */
static void test_keys_of_any_extension_type_are_restored(void **state)
{
	/* A type, a stored key, a new key, and another spelling of the new one. */
	static const char *const keys[][4] = {
		{ "citext", "a", "Ann", "ann" },
		{ "email", "a", "Ann", "ann" },
		{ "citext[]", "{a}", "{Ann}", "{ann}" },
		{ "ltree", "a.b", "c", "c" },
		{ "hstore", "a=>1", "b=>1,c=>2", "c=>2,b=>1" },
	};
	static const char *const writes[] = {
		"UPDATE p SET n = 2", "DELETE FROM p", "UPDATE c SET p = NULL",
		"INSERT INTO p SELECT p, 3 FROM c ON CONFLICT (id) DO UPDATE SET n = 3"
	};
	static const char sum[] = "SELECT sum(n) FROM p JOIN c ON c.p = p.id";
	struct treaty_tx *tx;
	struct at_world w;
	char sql[400];

	(void)state;
	world_open_on(&w, 0, NULL);
	sql_script(
		w.eye,
		"CREATE SCHEMA app; CREATE SCHEMA types; SET search_path = types;"
		"CREATE EXTENSION citext; CREATE EXTENSION ltree; CREATE EXTENSION hstore;"
		"SET search_path = app, types; CREATE DOMAIN email AS citext");
	world_exec(&w, "SET search_path = app, types", OK);
	for (size_t k = 0; k < ARRAY_LEN(keys); k++) {
		live_print(
			sql, sizeof sql,
			"CREATE TABLE p (id %s PRIMARY KEY, n int);"
			"CREATE TABLE c (id int PRIMARY KEY, p %s REFERENCES p ON DELETE CASCADE);"
			"INSERT INTO p VALUES ('%s', 1); INSERT INTO c SELECT 1, id FROM p",
			keys[k][0], keys[k][0], keys[k][1]);
		sql_script(w.eye, sql);
		for (size_t i = 0; i < ARRAY_LEN(writes); i++) {
			tx = at_desk_begin(&w.desk);
			world_exec(&w, writes[i], OK);
			if (at_desk_rollback(&w.desk, tx) ||
			    world_count(&w, sum) != 1)
				fail_msg("%s, %s: %s", keys[k][0], writes[i],
					 w.desk.error);
		}
		/* The rollback must not cascade to another session's row. */
		tx = at_desk_begin(&w.desk);
		live_print(sql, sizeof sql, "INSERT INTO p VALUES ('%s', 1)",
			   keys[k][2]);
		world_exec(&w, sql, OK);
		live_print(sql, sizeof sql, "INSERT INTO c VALUES (2, '%s')",
			   keys[k][3]);
		world_sql(&w, sql);
		assert_int_equal(at_desk_rollback(&w.desk, tx), 1);
		assert_int_equal(world_count(&w, sum), 2);
		assert_int_equal(
			at_desk_again(&w.desk, tx, RESOLVE_KEEP_CURRENT, ""),
			0);
		world_sql(&w, "DROP TABLE c, p");
	}
	world_close(&w);
}

static int set_up(void **state)
{
	(void)state;
	return servers_start_in(&servers, servers_memory(),
				SERVERS_POSTGRESQL | SERVERS_MARIADB);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(test_keys_of_any_extension_type_are_restored),
		cmocka_unit_test(
			test_a_locking_read_waits_wherever_its_result_goes),
		cmocka_unit_test(
			test_a_staging_table_commits_after_failed_writes),
		cmocka_unit_test(
			test_a_temporary_table_hides_no_child_of_a_cascade),
		cmocka_unit_test(test_no_route_escapes_on_postgresql),
		cmocka_unit_test(test_no_route_escapes_on_sqlite),
		cmocka_unit_test(test_a_cascade_hides_no_write_through_a_view),
	};

	return cmocka_run_group_tests(tests, set_up, servers_down);
}

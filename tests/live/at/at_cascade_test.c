#include "base/os/clock.h"
#include "tests/live/support/at_world.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>

#include <cmocka.h>

/*
 * ON DELETE CASCADE, SET NULL and SET DEFAULT. The oracle is the database: a
 * statement must leave what it leaves without Treaty, and a rollback what was
 * there before.
 */

enum { PG = 1, MY = 2, LITE = 4, ALL = 7 };

struct family {
	const char *name;
	unsigned on;
	const char *tables; /* one letter each */
	const char *setup;
	const char *statement;
	const char *refusal; /* part of the message; NULL: protected */
};

#define KEY      " (id int PRIMARY KEY"
#define FK(c, t) ", " c " int, FOREIGN KEY (" c ") REFERENCES " t " (id)"
#define CASCADE  " ON DELETE CASCADE"
#define SET_NULL " ON DELETE SET NULL"
#define A "CREATE TABLE a" KEY ");\nINSERT INTO a VALUES (1), (2), (3);\n"
#define B_OF_A(on) "CREATE TABLE b" KEY FK("a", "a") on ");\n"
#define B_ROWS     "INSERT INTO b VALUES (1, 1), (2, 1), (3, 2);\n"
#define NEXT       ";\n"

/* clang-format off */
static const struct family families[] = {
	{ "three levels", ALL, "abc",
	  A B_OF_A(CASCADE) B_ROWS
	  "CREATE TABLE c" KEY FK("b", "b") SET_NULL ");\n"
	  "INSERT INTO c VALUES (1, 1), (2, 3), (3, NULL)",
	  "DELETE FROM a WHERE id IN (1, 3)", NULL },
	{ "a diamond whose lower side only forbids", PG | LITE, "abc",
	  A "CREATE TABLE c" KEY FK("a", "a") CASCADE ");\n"
	  "CREATE TABLE b" KEY ", a int REFERENCES a" CASCADE
	  ", c int REFERENCES c DEFERRABLE INITIALLY DEFERRED);\n"
	  "INSERT INTO c VALUES (1, 1);\nINSERT INTO b VALUES (1, 1, 1)",
	  "DELETE FROM a WHERE id = 1", NULL },
	{ "a row that is both set to NULL and deleted", ALL, "abc",
	  A "CREATE TABLE c" KEY FK("a", "a") CASCADE ");\n"
	  "CREATE TABLE b" KEY ", a int, c int, FOREIGN KEY (a) REFERENCES a (id)"
	  SET_NULL ", FOREIGN KEY (c) REFERENCES c (id)" CASCADE ");\n"
	  "INSERT INTO c VALUES (1, 1), (2, 2);\n"
	  "INSERT INTO b VALUES (1, 1, 1), (2, 1, 2), (3, 2, 1)",
	  "DELETE FROM a WHERE id = 1", NULL },
	{ "a tree whose keys do not follow its depth", ALL, "a",
	  "CREATE TABLE a" KEY FK("up", "a") CASCADE ");\n"
	  "INSERT INTO a VALUES (5, NULL), (2, 5), (9, 2), (1, 9), (7, 5), (8, 8)",
	  "DELETE FROM a WHERE id IN (2, 5, 8, 9)", NULL },
	{ "a tree with SET NULL", ALL, "a",
	  "CREATE TABLE a" KEY FK("up", "a") SET_NULL ");\n"
	  "INSERT INTO a VALUES (5, NULL), (2, 5), (9, 2), (1, 9), (7, 5)",
	  "DELETE FROM a WHERE id IN (2, 5)", NULL },
	{ "a ring in one table", ALL, "a",
	  "CREATE TABLE a" KEY FK("up", "a") CASCADE ");\n"
	  "INSERT INTO a VALUES (1, NULL), (2, 1), (3, 2), (4, 3), (5, NULL);\n"
	  "UPDATE a SET up = 3 WHERE id = 1",
	  "DELETE FROM a WHERE id = 2", NULL },
	{ "two tables that reference each other", PG | MY, "ab",
	  "CREATE TABLE a" KEY ", boss int);\n"
	  "INSERT INTO a VALUES (1, 2), (2, 1), (3, NULL);\n" B_OF_A(CASCADE) B_ROWS
	  "ALTER TABLE a ADD FOREIGN KEY (boss) REFERENCES b (id)" SET_NULL,
	  "DELETE FROM a WHERE id = 1", NULL },
	{ "two tables that reference each other", LITE, "ab",
	  "CREATE TABLE a" KEY FK("boss", "b") SET_NULL ");\n" B_OF_A(CASCADE)
	  "INSERT INTO a VALUES (1, NULL), (2, NULL);\n" B_ROWS
	  "UPDATE a SET boss = 3 - id",
	  "DELETE FROM a WHERE id = 1", NULL },
	{ "a cycle with an updated row below it", PG | MY, "ab",
	  "CREATE TABLE a" KEY ", boss int);\nINSERT INTO a VALUES (1, 2), (2, 9);\n"
	  "CREATE TABLE b" KEY ", a int NOT NULL, up int, FOREIGN KEY (a) REFERENCES a (id)"
	  CASCADE ", FOREIGN KEY (up) REFERENCES b (id)" CASCADE ");\n"
	  "INSERT INTO b VALUES (5, 1, NULL), (2, 1, 5), (9, 2, 2);\n"
	  "ALTER TABLE a ADD FOREIGN KEY (boss) REFERENCES b (id)" SET_NULL,
	  "DELETE FROM a WHERE id = 1", NULL },
	{ "more composite keys than one query takes", ALL, "abc",
	  A "CREATE TABLE b (id int, a int, up int, PRIMARY KEY (id, a),"
	  " FOREIGN KEY (a) REFERENCES a (id)" CASCADE
	  ", FOREIGN KEY (up, a) REFERENCES b (id, a)" CASCADE ");\n"
	  "INSERT INTO b WITH RECURSIVE n (i) AS (SELECT 1 UNION ALL SELECT i + 1"
	  " FROM n WHERE i < 260) SELECT i, 1, NULL FROM n;\n"
	  "UPDATE b SET up = id + 130 WHERE id <= 130;\n"
	  "CREATE TABLE c" KEY ", b int, a int, FOREIGN KEY (b, a) REFERENCES b (id, a)"
	  SET_NULL ");\nINSERT INTO c SELECT id, id, a FROM b",
	  "DELETE FROM a WHERE id = 1", NULL },
	{ "a deferrable cycle without NULL", PG, "ab",
	  "CREATE TABLE a" KEY ", boss int NOT NULL);\n"
	  "INSERT INTO a VALUES (1, 2), (2, 3);\n" B_OF_A(CASCADE) B_ROWS
	  "ALTER TABLE b ALTER a SET NOT NULL;\n"
	  "ALTER TABLE a ADD FOREIGN KEY (boss) REFERENCES b DEFERRABLE",
	  "DELETE FROM a WHERE id = 1", NULL },
	{ "a cycle in which a check forbids NULL", PG, "a",
	  "CREATE TABLE a" KEY FK("up", "a") CASCADE ", CHECK (up IS NOT NULL));\n"
	  "INSERT INTO a VALUES (1, 2), (2, 1)",
	  "DELETE FROM a WHERE id = 1", "in a cycle" },
	{ "a cycle without NULL", PG | MY, "a",
	  "CREATE TABLE a" KEY ", up int NOT NULL, FOREIGN KEY (up) REFERENCES a (id)"
	  CASCADE ");\nINSERT INTO a VALUES (1, 1), (2, 1);\nUPDATE a SET up = 2 WHERE id = 1",
	  "DELETE FROM a WHERE id = 1", "in a cycle" },
	{ "composite keys, and a unique column", ALL, "abc",
	  "CREATE TABLE a (x int, y varchar(9), code varchar(9) UNIQUE, PRIMARY KEY (x, y));\n"
	  "CREATE TABLE b (y varchar(9), n int, x int, PRIMARY KEY (y, n),"
	  " FOREIGN KEY (x, y) REFERENCES a (x, y)" CASCADE ");\n"
	  "CREATE TABLE c" KEY ", code varchar(9), FOREIGN KEY (code) REFERENCES a (code)"
	  SET_NULL ");\nINSERT INTO a VALUES (1, 'it''s', 'p'), (1, 'b', 'q'), (2, 'b', NULL);\n"
	  "INSERT INTO b VALUES ('it''s', 1, 1), ('b', 1, 1), ('b', 2, 2), ('b', 3, NULL);\n"
	  "INSERT INTO c VALUES (1, 'p'), (2, 'q'), (3, NULL)",
	  "DELETE FROM a WHERE x = 1", NULL },
	{ "a reference that differs in case", MY, "ab",
	  "CREATE TABLE a (id varchar(9) PRIMARY KEY);\nINSERT INTO a VALUES ('Ann');\n"
	  "CREATE TABLE b" KEY ", a varchar(9), FOREIGN KEY (A) REFERENCES a (ID)" SET_NULL ");\n"
	  "INSERT INTO b VALUES (1, 'ANN'), (2, 'ann')",
	  "DELETE FROM a", NULL },
	{ "a reference that differs in case, in a table without a key", LITE, "ab",
	  "CREATE TABLE a (id text COLLATE NOCASE NOT NULL PRIMARY KEY);\n"
	  "INSERT INTO a VALUES ('Ann');\nCREATE TABLE b (id int, a text REFERENCES A" CASCADE ");\n"
	  "INSERT INTO b VALUES (1, 'ANN'), (2, 'ann')",
	  "DELETE FROM a", NULL },
	{ "a reference that a join does not find", PG, "ab",
	  "CREATE TABLE a (id char(3) PRIMARY KEY);\nINSERT INTO a VALUES ('x');\n"
	  "CREATE TABLE b" KEY ", a text REFERENCES a" CASCADE ");\nINSERT INTO b VALUES (1, 'x ')",
	  "DELETE FROM a", "from a to b: it changed rows that a join" },
	{ "SET DEFAULT", PG | LITE, "ab",
	  A "CREATE TABLE b" KEY ", a int DEFAULT 3 REFERENCES a ON DELETE SET DEFAULT);\n"
	  "INSERT INTO b VALUES (1, 1), (2, 2), (3, 3)",
	  "DELETE FROM a WHERE id < 3", NULL },
	{ "SET NULL with a column list", PG, "ab",
	  "CREATE TABLE a (tenant int, id int, PRIMARY KEY (tenant, id));\n"
	  "CREATE TABLE b (tenant int, id int, a int, PRIMARY KEY (tenant, id),"
	  " FOREIGN KEY (tenant, a) REFERENCES a" SET_NULL " (a));\n"
	  "INSERT INTO a VALUES (1, 1), (2, 1);\nINSERT INTO b VALUES (1, 1, 1), (2, 1, 1)",
	  "DELETE FROM a WHERE tenant = 1", NULL },
	{ "SET DEFAULT of a key", PG, "ab",
	  A "CREATE TABLE b (id int DEFAULT 3 PRIMARY KEY REFERENCES a ON DELETE SET DEFAULT);\n"
	  "INSERT INTO b VALUES (1)",
	  "DELETE FROM a WHERE id = 1", "column id, which is part of that table's key" },
	{ "SET NULL that sets off ON UPDATE", ALL, "abc",
	  A "CREATE TABLE b" KEY FK("a", "a") SET_NULL ", UNIQUE (a));\n"
	  "CREATE TABLE c" KEY ", a int, FOREIGN KEY (a) REFERENCES b (a) ON UPDATE CASCADE);\n"
	  "INSERT INTO b VALUES (1, 1);\nINSERT INTO c VALUES (1, 1)",
	  "DELETE FROM a WHERE id = 1", "from a to b: the foreign key sets column a" },
	{ "ON UPDATE CURRENT_TIMESTAMP in the child", MY, "ab",
	  A "CREATE TABLE b" KEY FK("a", "a") SET_NULL
	  ", at timestamp NULL ON UPDATE CURRENT_TIMESTAMP);\n"
	  "INSERT INTO b VALUES (1, 1, '2001-02-03 04:05:06')",
	  "DELETE FROM a", NULL },
	{ "a decimal in the child's JSON", MY, "ab",
	  A "CREATE TABLE b" KEY ", j json" FK("a", "a") CASCADE ");\n"
	  "INSERT INTO b VALUES (1, JSON_OBJECT('price', 1.10), 1)",
	  "DELETE FROM a", NULL },
	{ "DELETE IGNORE that keeps a row", MY, "abc",
	  A B_OF_A(CASCADE) B_ROWS "CREATE TABLE c" KEY FK("a", "a") ");\n"
	  "INSERT INTO c VALUES (1, 2)",
	  "DELETE IGNORE FROM a", NULL },
	{ "a condition on the column that SET NULL writes", MY, "a",
	  "CREATE TABLE a" KEY FK("up", "a") SET_NULL ");\n"
	  "INSERT INTO a VALUES (1, NULL), (2, 1), (3, 2)",
	  "DELETE FROM a WHERE up + 0 IS NULL", "choose the rows by their key" },
	{ "partitions at both ends", PG, "abc",
	  "CREATE TABLE a (id int PRIMARY KEY) PARTITION BY RANGE (id);\n"
	  "CREATE TABLE a1 PARTITION OF a FOR VALUES FROM (1) TO (2);\n"
	  "CREATE TABLE a2 PARTITION OF a DEFAULT;\nINSERT INTO a VALUES (1), (2);\n"
	  "CREATE TABLE b" KEY ", a int) PARTITION BY RANGE (id);\n"
	  "CREATE TABLE b1 PARTITION OF b FOR VALUES FROM (1) TO (2);\n"
	  "CREATE TABLE b2 PARTITION OF b DEFAULT;\n" B_ROWS
	  "ALTER TABLE b1 ADD FOREIGN KEY (a) REFERENCES a" CASCADE NEXT
	  "CREATE TABLE c" KEY ", a int REFERENCES a1" CASCADE ");\nINSERT INTO c VALUES (1, 1)",
	  "DELETE FROM a", NULL },
	{ "a child without a key", PG | MY, "ab",
	  A "CREATE TABLE b (id int" FK("a", "a") CASCADE ");\nINSERT INTO b VALUES (1, 1), (1, 1)",
	  "DELETE FROM a WHERE id = 1", NULL },
	{ "a child without a key that is not reached", ALL, "ab",
	  A "CREATE TABLE b (id int" FK("a", "a") CASCADE ");\nINSERT INTO b VALUES (1, 1)",
	  "DELETE FROM a WHERE id = 2", NULL },
	{ "a child whose trigger the undo would fire", MY | LITE, "abc",
	  A B_OF_A(CASCADE) B_ROWS "CREATE TABLE c (id int);\n"
	  "CREATE TRIGGER note AFTER INSERT ON b FOR EACH ROW BEGIN INSERT INTO c VALUES (1); END",
	  "DELETE FROM a WHERE id = 1", "from a to b: trigger note" },
	{ "a child whose trigger SET NULL does not fire", PG, "abc",
	  A B_OF_A(SET_NULL) B_ROWS "CREATE TABLE c (id int);\n"
	  "CREATE OR REPLACE FUNCTION note() RETURNS trigger LANGUAGE plpgsql AS"
	  " 'BEGIN INSERT INTO c VALUES (1); RETURN NULL; END';\n"
	  "CREATE TRIGGER note AFTER DELETE ON b FOR EACH ROW EXECUTE FUNCTION note()",
	  "DELETE FROM a WHERE id = 1", NULL },
	{ "a child whose trigger is for another column", PG, "abc",
	  A B_OF_A(SET_NULL) B_ROWS "CREATE TABLE c (id int);\n"
	  "CREATE TRIGGER note AFTER UPDATE OF id ON b FOR EACH ROW EXECUTE FUNCTION note()",
	  "DELETE FROM a WHERE id = 1", NULL },
	{ "a child whose trigger would reject the undo of SET NULL", MY, "ab",
	  A B_OF_A(SET_NULL) B_ROWS
	  "CREATE TRIGGER fixed BEFORE UPDATE ON b FOR EACH ROW BEGIN"
	  " IF NOT (NEW.a <=> OLD.a) THEN SIGNAL SQLSTATE '45000'; END IF; END",
	  "DELETE FROM a WHERE id = 1", "from a to b: trigger fixed" },
	{ "RETURNING", PG | LITE, "ab", A B_OF_A(CASCADE) "INSERT INTO b VALUES (1, 1)",
	  "DELETE FROM a WHERE id = 1 RETURNING id", NULL },
	{ "a subquery on the child", PG | LITE, "ab", A B_OF_A(CASCADE) "INSERT INTO b VALUES (1, 1)",
	  "DELETE FROM a WHERE id IN (SELECT a FROM b)", NULL },
	{ "REPLACE", MY | LITE, "ab", A B_OF_A(CASCADE) "INSERT INTO b VALUES (1, 1)",
	  "REPLACE INTO a VALUES (1)", "of table b" },
	{ "MERGE that deletes", PG, "ab", A B_OF_A(CASCADE) "INSERT INTO b VALUES (1, 1)",
	  "MERGE INTO a USING (SELECT 1 AS id) s ON s.id = a.id WHEN MATCHED THEN DELETE", "refused" },
	{ "a DELETE in a WITH", PG, "ab", A B_OF_A(CASCADE) "INSERT INTO b VALUES (1, 1)",
	  "WITH gone AS (DELETE FROM a RETURNING id) SELECT * FROM gone", "of table b" },
};
/* clang-format on */

static void drop_family(struct at_world *w)
{
	static const char *const drop[] = {
		[DIALECT_POSTGRES] = "DROP TABLE IF EXISTS a, b, c CASCADE",
		[DIALECT_MYSQL] = "SET foreign_key_checks = 0;\n"
				  "DROP TABLE IF EXISTS a, b, c;\n"
				  "SET foreign_key_checks = 1",
		[DIALECT_SQLITE] = "PRAGMA foreign_keys = OFF;\n"
				   "DROP TABLE IF EXISTS a;\n"
				   "DROP TABLE IF EXISTS b;\n"
				   "DROP TABLE IF EXISTS c;\n"
				   "PRAGMA foreign_keys = ON",
	};

	world_sql(w, drop[w->dialect]);
}

/* MySQL would notice the new foreign keys only after a second. */
static void make_family(struct at_world *w, const char *setup)
{
	drop_family(w);
	world_sql(w, setup);
	targets_clear(&w->at->targets);
}

static void snapshot(struct at_world *w, const char *tables, struct buf *out)
{
	buf_init(out, &mem_heap);
	for (; *tables; tables++) {
		char sql[60], *rows;

		(void)snprintf(sql, sizeof sql, "SELECT * FROM %c ORDER BY 1",
			       *tables);
		rows = world_look(w, sql);
		buf_printf(out, "%c:\n%s", *tables, rows);
		free(rows);
	}
}

static void expect_snapshot(struct at_world *w, const char *tables,
			    struct buf *want, const char *name)
{
	struct buf now;

	snapshot(w, tables, &now);
	if (strcmp(buf_text(&now), buf_text(want)) != 0)
		fail_msg("%s: found\n%s\nexpected\n%s", name, buf_text(&now),
			 buf_text(want));
	buf_fini(&now);
}

static void expect_count(struct at_world *w, const char *from, int64_t n)
{
	char sql[200];

	(void)snprintf(sql, sizeof sql, "SELECT COUNT(*) FROM %s", from);
	assert_int_equal(world_count(w, sql), n);
}

static void roll_back(struct at_world *w, struct treaty_tx *tx,
		      const char *name)
{
	if (at_desk_rollback(&w->desk, tx) != 0)
		fail_msg("%s: %s %s", name, w->desk.error, w->desk.detail);
}

static void play_family(struct at_world *w, const struct family *f)
{
	struct buf before, after;
	struct treaty_tx *tx;
	int rc;

	make_family(w, f->setup);
	snapshot(w, f->tables, &before);
	world_sql(w, "BEGIN");
	world_sql(w, f->statement);
	snapshot(w, f->tables, &after);
	world_sql(w, "ROLLBACK");
	if (!f->refusal)
		assert_string_not_equal(buf_text(&before), buf_text(&after));
	tx = at_desk_begin(&w->desk);
	rc = treaty_at_exec(w->at, f->statement, NULL, 0, NULL);
	if (f->refusal ? rc != E_UNSUPPORTED ||
				 !strstr(treaty_last_error(), f->refusal)
		       : rc != OK)
		fail_msg("%s on %d: %s: %s", f->name, w->dialect, err_name(rc),
			 rc ? treaty_last_error() : "");
	expect_snapshot(w, f->tables, f->refusal ? &before : &after, f->name);
	roll_back(w, tx, f->name);
	expect_snapshot(w, f->tables, &before, f->name);
	buf_fini(&before);
	buf_fini(&after);
}

static void test_a_cascade_is_undone_or_refused(void **state)
{
	struct at_world w;

	(void)state;
	EACH_WORLD(w, 3, NULL) {
		for (size_t i = 0; i < ARRAY_LEN(families); i++)
			if (families[i].on & 1u << which)
				play_family(&w, &families[i]);
	}
}

#define PLAIN A B_OF_A(CASCADE) "INSERT INTO b VALUES (1, 1), (2, 1), (3, 2)"

/* The references are the same before and after, yet they are the branch's own. */
static void test_rows_deleted_and_inserted_again_come_back(void **state)
{
	static const char *const scenes[][3] = {
		{ "a",
		  "CREATE TABLE a" KEY FK("up", "a") CASCADE
		  ");\nINSERT INTO a VALUES (1, 1)",
		  "INSERT INTO a VALUES (1, 1)" },
		{ "ab", PLAIN, "INSERT INTO b VALUES (1, 1), (4, 1)" },
		{ "ab",
		  A B_OF_A(SET_NULL) "INSERT INTO b VALUES (1, 1), (2, 1)",
		  "UPDATE b SET a = 1 WHERE id = 1" },
	};
	struct at_world w;

	(void)state;
	EACH_WORLD(w, 3, NULL) {
		for (size_t i = 0; i < ARRAY_LEN(scenes); i++) {
			struct treaty_tx *tx;
			struct buf before;

			make_family(&w, scenes[i][1]);
			snapshot(&w, scenes[i][0], &before);
			tx = at_desk_begin(&w.desk);
			world_exec(&w, "BEGIN", OK);
			world_exec(&w, "DELETE FROM a WHERE id = 1", OK);
			if (i > 0)
				world_exec(&w, "INSERT INTO a VALUES (1)", OK);
			world_exec(&w, scenes[i][2], OK);
			world_exec(&w, "COMMIT", OK);
			roll_back(&w, tx, scenes[i][2]);
			expect_snapshot(&w, scenes[i][0], &before,
					scenes[i][2]);
			buf_fini(&before);
		}
	}
}

static void test_children_in_another_schema_come_back(void **state)
{
	struct at_world w;

	(void)state;
	EACH_WORLD(w, 2, NULL) {
		struct treaty_tx *tx;

		make_family(&w, A "CREATE SCHEMA far");
		world_sql(&w,
			  which == 0
				  ? "CREATE TABLE far.a" KEY FK("a", "public.a")
					    CASCADE ")"
				  : "CREATE TABLE far.a" KEY FK("a", "test.a")
					    CASCADE ")");
		world_sql(&w, "INSERT INTO far.a VALUES (7, 1)");
		tx = at_desk_begin(&w.desk);
		world_exec(&w, "DELETE FROM a", OK);
		expect_count(&w, "far.a", 0);
		roll_back(&w, tx, "far");
		expect_count(&w, "far.a WHERE id = 7 AND a = 1", 1);
		world_sql(&w, "DROP TABLE far.a;\nDROP SCHEMA far");
	}
}

static void test_children_and_their_values_are_locked(void **state)
{
	const struct treaty_at_options brief = { .lock_wait_ms = 1,
						 .respect_global_locks = true };
	struct at_world w, other;

	(void)state;
	EACH_WORLD(w, 3, &brief) {
		struct treaty_tx *first, *second;

		make_family(&w, A "CREATE TABLE b" KEY
				  ", u int UNIQUE" FK("a", "a") CASCADE
			    ");\n"
			    "INSERT INTO b VALUES (1, 10, 1), (2, 20, 2)");
		world_open_second(&other, &w, &brief);
		w.desk.alone = true;
		first = at_desk_begin(&w.desk);
		world_exec(&w, "DELETE FROM a WHERE id = 1", OK);
		second = at_desk_begin(&w.desk);
		world_exec(&other, "INSERT INTO b VALUES (1, 11, 3)",
			   E_TIMEOUT);
		world_exec(&other, "INSERT INTO b VALUES (5, 10, 3)",
			   E_TIMEOUT);
		world_exec(&other, "UPDATE b SET u = 21 WHERE id = 2", OK);
		at_desk_bind(first);
		world_exec(&w, "DELETE FROM a WHERE id = 2", E_TIMEOUT);
		/* The same holds outside a global transaction. */
		at_desk_bind(NULL);
		world_exec(&w, "DELETE FROM a WHERE id = 2", E_TIMEOUT);
		roll_back(&w, first, "first");
		roll_back(&w, second, "second");
		expect_count(&w, "b WHERE u = 10 * id AND a = id", 2);
		world_exec(&w, "DELETE FROM a WHERE id = 2", OK);
		expect_count(&w, "b", 1);
		world_close_second(&other);
	}
}

static void test_savepoints_and_failures_leave_no_images(void **state)
{
	struct at_world w;

	(void)state;
	EACH_WORLD(w, 3, NULL) {
		struct treaty_tx *tx;
		struct buf before;

		make_family(&w,
			    PLAIN ";\nCREATE TABLE c" KEY FK(
				    "b", "b") ");\n"
					      "INSERT INTO c VALUES (1, 3)");
		snapshot(&w, "abc", &before);
		tx = at_desk_begin(&w.desk);
		assert_int_equal(treaty_at_begin(w.at), OK);
		world_exec(&w, "SAVEPOINT s", OK);
		world_exec(&w, "DELETE FROM a WHERE id = 1", OK);
		world_exec(&w, "ROLLBACK TO SAVEPOINT s", OK);
		world_exec(&w, "DELETE FROM a", E_INVALID); /* c forbids it */
		world_exec(&w, "ROLLBACK TO SAVEPOINT s", OK);
		world_exec(&w, "INSERT INTO b VALUES (4, 1)", OK);
		world_exec(&w, "UPDATE b SET a = 3 WHERE id = 2", OK);
		world_exec(&w, "DELETE FROM a WHERE id <> 2", OK);
		world_exec(&w, "INSERT INTO a VALUES (1)", OK);
		assert_int_equal(treaty_at_commit(w.at), OK);
		expect_count(&w, "b", 1);
		roll_back(&w, tx, "savepoints");
		expect_snapshot(&w, "abc", &before, "savepoints");
		buf_fini(&before);
	}
}

/* MySQL's cascade reaches the new child, and PostgreSQL fails the DELETE. */
static void test_a_child_newer_than_the_snapshot_is_not_lost(void **state)
{
	struct at_world w;

	(void)state;
	EACH_WORLD(w, 2, NULL) {
		struct treaty_tx *tx;

		make_family(&w, PLAIN);
		tx = at_desk_begin(&w.desk);
		world_exec(&w,
			   which == 0 ? "BEGIN ISOLATION LEVEL REPEATABLE READ"
				      : "BEGIN",
			   OK);
		world_exec(&w, "SELECT * FROM b", OK);
		world_sql(&w, "INSERT INTO b VALUES (9, 3)");
		world_exec(&w, "DELETE FROM a WHERE id = 3",
			   which == 0 ? E_CONFLICT : OK);
		world_exec(&w, which == 0 ? "ROLLBACK" : "COMMIT", OK);
		expect_count(&w, "b WHERE id = 9", which == 0);
		roll_back(&w, tx, "snapshot");
		expect_count(&w, "b WHERE id = 9", 1);
	}
}

static void *commit_once_awaited(void *ctx)
{
	struct at_world *w = ctx;
	const char *waiters =
		w->dialect == DIALECT_POSTGRES
			? "SELECT COUNT(*) FROM pg_locks WHERE NOT granted"
			: "SELECT COUNT(*) FROM information_schema.PROCESSLIST"
			  " WHERE INFO LIKE '%FOR UPDATE' AND TIME_MS > 20";

	if (w->dialect == DIALECT_MYSQL && !db_is_mariadb(w->eye))
		waiters =
			"SELECT COUNT(*) FROM performance_schema.data_lock_waits";
	for (int i = 0; i < 3000 && world_count(w, waiters) == 0; i++)
		clock_sleep_ms(10);
	world_sql(w, "COMMIT");
	return NULL;
}

static void test_a_child_committed_during_the_delete_comes_back(void **state)
{
	struct at_world w;

	(void)state;
	EACH_WORLD(w, 2, NULL) {
		struct treaty_tx *tx;
		pthread_t inserter;

		make_family(&w, PLAIN);
		world_sql(&w, "BEGIN;\nINSERT INTO b VALUES (9, 3)");
		assert_int_equal(pthread_create(&inserter, NULL,
						commit_once_awaited, &w),
				 0);
		tx = at_desk_begin(&w.desk);
		world_exec(&w, "DELETE FROM a WHERE id = 3", OK);
		assert_int_equal(pthread_join(inserter, NULL), 0);
		expect_count(&w, "b WHERE id = 9", 0);
		roll_back(&w, tx, "inserter");
		expect_count(&w, "b WHERE id = 9", 1);
	}
}

static void test_without_foreign_key_checks_nothing_cascades(void **state)
{
	static const char *const off[] = {
		"SET session_replication_role = replica",
		"SET foreign_key_checks = 0", "PRAGMA foreign_keys = OFF"
	};
	struct at_world w;

	(void)state;
	EACH_WORLD(w, 3, NULL) {
		struct treaty_tx *tx;

		make_family(&w, PLAIN);
		world_exec(&w, off[which], OK);
		tx = at_desk_begin(&w.desk);
		world_exec(&w, "DELETE FROM a WHERE id = 1", OK);
		expect_count(&w, "b", 3);
		/* The children are not the branch's, so this is not dirty. */
		world_sql(&w, "DELETE FROM b WHERE id = 1");
		roll_back(&w, tx, "off");
		expect_count(&w, "a", 3);
		expect_count(&w, "b", 2);
	}
}

/* Rows 1 to 1500, more than SQLite nests in one expression. */
#define MANY                                                                   \
	A B_OF_A(CASCADE) "INSERT INTO b WITH RECURSIVE n (i) AS (SELECT 0"    \
			  " UNION ALL SELECT i + 1 FROM n WHERE i < 49)"       \
			  " SELECT x.i * 30 + y.i + 1, 1 FROM n x, n y"        \
			  " WHERE y.i < 30;\n"                                 \
			  "CREATE TABLE c" KEY FK("b", "b") SET_NULL           \
		");\nINSERT INTO c VALUES (1, 1500)"

static void test_lock_keys_max_bounds_a_cascade(void **state)
{
	struct at_world w;

	(void)state;
	EACH_WORLD(w, 3, NULL) {
		struct treaty_tx *tx;

		make_family(&w, MANY);
		tx = at_desk_begin(&w.desk);
		w.desk.lock_keys_max = 100;
		world_exec(&w, "DELETE FROM a", E_LIMIT);
		assert_non_null(strstr(treaty_last_error(), "101 rows"));
		w.desk.lock_keys_max = 1503;
		world_exec(&w, "DELETE FROM a", E_LIMIT);
		assert_non_null(strstr(treaty_last_error(), "1504 rows"));
		expect_count(&w, "b", 1500);
		/* The agent still believes the old limit. */
		w.desk.lock_keys_max = 100;
		w.desk.raised = w.desk.lockless = true;
		world_exec(&w, "DELETE FROM a", OK);
		expect_count(&w, "b", 0);
		roll_back(&w, tx, "many");
		expect_count(&w, "b", 1500);
		expect_count(&w, "c WHERE b = 1500", 1);
	}
}

static void test_a_trusted_table_is_protected_where_possible(void **state)
{
	struct at_world w;

	(void)state;
	EACH_WORLD(w, 2, NULL) {
		struct treaty_tx *tx;

		make_family(
			&w, PLAIN
			";\nCREATE TABLE c (id int UNIQUE, up int, FOREIGN KEY (up) REFERENCES c (id)" FK(
				"a", "a") CASCADE
			");\nINSERT INTO c VALUES (1, NULL, 2)");
		assert_int_equal(treaty_at_trust_table(w.at, "a"), OK);
		tx = at_desk_begin(&w.desk);
		world_exec(&w, "DELETE FROM a WHERE id = 1", OK);
		/* c is referenced and has no key, so this runs without images of b and c. */
		world_exec(&w, "DELETE FROM a WHERE id = 2", OK);
		roll_back(&w, tx, "trusted");
		expect_count(&w, "a", 3);
		expect_count(&w, "b WHERE a = 1", 2);
		expect_count(&w, "b WHERE a = 2", 0);
	}
}

/* Neither rename changes PostgreSQL's catalog rows of the parent. */
static void test_a_renamed_child_is_followed(void **state)
{
	static const char *const changes[] = {
		"ALTER TABLE b RENAME TO c;\nCREATE TABLE b" KEY ", a int)",
		"ALTER TABLE c RENAME a TO up",
	};
	struct at_world w;

	(void)state;
	EACH_WORLD(w, 1, NULL) {
		make_family(&w, PLAIN);
		for (size_t i = 0; i <= ARRAY_LEN(changes); i++) {
			struct treaty_tx *tx = at_desk_begin(&w.desk);

			world_exec(&w, "DELETE FROM a", OK);
			roll_back(&w, tx, "renamed");
			expect_count(&w, i == 0 ? "b" : "c", 3);
			if (i < ARRAY_LEN(changes))
				world_sql(&w, changes[i]);
		}
	}
}

/* Rows 8 and 9 are in a partition that has no foreign key. */
static void test_a_key_of_one_partition_leaves_the_others_alone(void **state)
{
	struct treaty_tx *tx;
	struct at_world w;

	(void)state;
	world_open_on(&w, 0, NULL);
	make_family(
		&w,
		"CREATE TABLE a" KEY ", up int) PARTITION BY RANGE (id);\n"
		"CREATE TABLE a1 PARTITION OF a FOR VALUES FROM (1) TO (5);\n"
		"CREATE TABLE a2 PARTITION OF a DEFAULT;\n"
		"ALTER TABLE a1 ADD FOREIGN KEY (up) REFERENCES a1" CASCADE
		";\n"
		"INSERT INTO a VALUES (1, NULL), (2, 1), (9, 8), (7, 1)");
	tx = at_desk_begin(&w.desk);
	world_exec(&w, "INSERT INTO a VALUES (8, NULL)", OK);
	w.desk.lock_keys_max = 2;
	world_exec(&w, "DELETE FROM a WHERE id = 1", OK);
	expect_count(&w, "a", 3);
	roll_back(&w, tx, "one partition");
	expect_count(&w, "a WHERE id <> 8", 4);
	expect_count(&w, "a WHERE id = 8", 0);
	world_close(&w);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(test_a_cascade_is_undone_or_refused),
		cmocka_unit_test(
			test_rows_deleted_and_inserted_again_come_back),
		cmocka_unit_test(test_children_in_another_schema_come_back),
		cmocka_unit_test(test_children_and_their_values_are_locked),
		cmocka_unit_test(test_savepoints_and_failures_leave_no_images),
		cmocka_unit_test(
			test_a_child_newer_than_the_snapshot_is_not_lost),
		cmocka_unit_test(
			test_a_child_committed_during_the_delete_comes_back),
		cmocka_unit_test(
			test_without_foreign_key_checks_nothing_cascades),
		cmocka_unit_test(test_lock_keys_max_bounds_a_cascade),
		cmocka_unit_test(
			test_a_trusted_table_is_protected_where_possible),
		cmocka_unit_test(test_a_renamed_child_is_followed),
		cmocka_unit_test(
			test_a_key_of_one_partition_leaves_the_others_alone),
	};

	return cmocka_run_group_tests(tests, servers_up, servers_down);
}

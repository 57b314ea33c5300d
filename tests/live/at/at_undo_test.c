#include "tests/live/support/at_world.h"

#include <setjmp.h>
#include <sqlite3.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>

#include <cmocka.h>
#include <treaty/sqlite.h>

/*
 * The undo is a statement with effects of its own: what it would set off in rows
 * that are not the branch's must not happen.
 */

/* Parents and children; `rule` stands behind the foreign key. */
static void make_family(struct at_world *w, const char *rule)
{
	struct buf sql;

	buf_init(&sql, &mem_heap);
	buf_printf(
		&sql,
		"DROP TABLE IF EXISTS c;\nDROP TABLE IF EXISTS p;\n"
		"CREATE TABLE p (id int PRIMARY KEY, n int);\n"
		"CREATE TABLE c (id int PRIMARY KEY, p int, n int,"
		" FOREIGN KEY (p) REFERENCES p (id) %s);\n"
		"INSERT INTO p VALUES (1, 1);\nINSERT INTO c VALUES (1, 1, 1)",
		rule);
	world_sql(w, buf_text(&sql));
	buf_fini(&sql);
}

static void expect(struct at_world *w, const char *sql, const char *want)
{
	char *rows = world_look(w, sql);

	assert_string_equal(rows, want);
	free(rows);
}

static void expect_family(struct at_world *w, const char *p, const char *c)
{
	expect(w, "SELECT id FROM p ORDER BY id", p);
	expect(w, "SELECT id, p FROM c ORDER BY id", c);
}

static const char *const rules[] = { "ON DELETE CASCADE", "ON DELETE SET NULL",
				     "" };

static void test_rows_that_others_made_refer_to_stay(void **state)
{
	struct at_world w;
	struct treaty_tx *tx;

	(void)state;
	EACH_WORLD(w, 3, NULL) {
		for (size_t i = 0; i < ARRAY_LEN(rules); i++) {
			make_family(&w, rules[i]);
			tx = at_desk_begin(&w.desk);
			world_exec(&w, "INSERT INTO p VALUES (5, 5), (6, 6)",
				   OK);
			world_sql(&w, "INSERT INTO c VALUES (2, 5, 2)");
			assert_int_equal(at_desk_rollback(&w.desk, tx), 1);
			assert_non_null(
				strstr(w.desk.detail, "rows of c refer to"));
			expect_family(&w, "1\n5\n6\n", "1|1\n2|5\n");
			/* What was in the way is gone. */
			world_sql(&w, "DELETE FROM c WHERE id = 2");
			assert_int_equal(
				at_desk_again(&w.desk, tx, RESOLVE_NONE, ""),
				0);
			expect_family(&w, "1\n", "1|1\n");
		}
	}
}

static void test_rows_of_the_branch_are_no_others(void **state)
{
	struct at_world w;
	struct treaty_tx *tx;

	(void)state;
	EACH_WORLD(w, 3, NULL) {
		for (size_t i = 0; i < ARRAY_LEN(rules); i++) {
			make_family(&w, rules[i]);
			tx = at_desk_begin(&w.desk);
			assert_int_equal(treaty_at_begin(w.at), OK);
			world_exec(&w, "INSERT INTO p VALUES (5, 5)", OK);
			world_exec(&w, "INSERT INTO c VALUES (2, 5, 2)", OK);
			world_exec(&w, "UPDATE c SET p = 5 WHERE id = 1", OK);
			assert_int_equal(treaty_at_commit(w.at), OK);
			assert_int_equal(at_desk_rollback(&w.desk, tx), 0);
			expect_family(&w, "1\n", "1|1\n");
		}
	}
}

/* The branch changed something else of it; it refers to the new row since
 * before. */
static void test_a_changed_row_of_others_is_one_of_others(void **state)
{
	struct at_world w;
	struct treaty_tx *tx;

	(void)state;
	EACH_WORLD(w, 3, NULL) {
		make_family(&w, rules[0]);
		tx = at_desk_begin(&w.desk);
		world_exec(&w, "INSERT INTO p VALUES (5, 5)", OK);
		world_sql(&w, "INSERT INTO c VALUES (2, 5, 2)");
		world_exec(&w, "UPDATE c SET n = 9 WHERE id = 2", OK);
		assert_int_equal(at_desk_rollback(&w.desk, tx), 1);
		expect_family(&w, "1\n5\n", "1|1\n2|5\n");
	}
}

static const char *const keys_off[] = { NULL, "SET foreign_key_checks = 0",
					"PRAGMA foreign_keys = OFF" };

/* Where the application has foreign keys off, the undo has. */
static void test_orphans_are_left_as_they_were(void **state)
{
	struct at_world w;
	struct treaty_tx *tx;

	(void)state;
	EACH_WORLD(w, 3, NULL) {
		if (!keys_off[which])
			continue;
		for (size_t i = 0; i < ARRAY_LEN(rules); i++) {
			make_family(&w, rules[i]);
			world_sql(&w, keys_off[which]);
			world_sql(&w, "INSERT INTO c VALUES (2, 5, 2), "
				      "(3, 7, 3)");
			assert_int_equal(db_command(w.hand, keys_off[which]),
					 OK);
			world_exec(&w, keys_off[which], OK);
			tx = at_desk_begin(&w.desk);
			world_exec(&w, "INSERT INTO p VALUES (5, 5)", OK);
			world_exec(&w, "DELETE FROM c WHERE id = 3", OK);
			world_exec(&w, "UPDATE c SET p = 77 WHERE id = 1", OK);
			world_exec(&w, "DELETE FROM p WHERE id = 1", OK);
			assert_int_equal(at_desk_rollback(&w.desk, tx), 0);
			expect_family(&w, "1\n", "1|1\n2|5\n3|7\n");
		}
	}
}

/* More rows than a statement of the undo has, in an order that no index has. */
static void test_unique_values_are_handed_back(void **state)
{
	static const char *const sets[] = { "pos = pos + 1", "pos = pos - 1",
					    "pos = pos + 1, s = s" };
	struct at_world w;
	struct treaty_tx *tx;
	char sql[200], *before, *after;

	(void)state;
	EACH_WORLD(w, 3, NULL) {
		/* PostgreSQL checks each row, too, and has no ORDER BY. */
		const char *key =
			which == 0 ? "UNIQUE (pos) DEFERRABLE" : "UNIQUE (pos)";
		const char *order = which == 1 ? " ORDER BY pos DESC" : "";

		(void)snprintf(
			sql, sizeof sql,
			"DROP TABLE IF EXISTS l;\nCREATE TABLE l (id int "
			"PRIMARY KEY, pos int, s varchar(9), %s)",
			key);
		world_sql(&w, sql);
		for (int i = 0; i < 500; i++) {
			(void)snprintf(sql, sizeof sql,
				       "INSERT INTO l VALUES (%d, %d, 'x')",
				       i * 7 % 500,
				       which == 2 ? 500 - i : i * 3 % 500);
			world_sql(&w, sql);
		}
		before = world_look(&w, "SELECT id, pos FROM l ORDER BY id");
		for (size_t i = 0; i < ARRAY_LEN(sets); i++) {
			if (i == 1 && which > 0)
				continue; /* another order of theirs */
			tx = at_desk_begin(&w.desk);
			(void)snprintf(sql, sizeof sql, "UPDATE l SET %s%s",
				       sets[i], order);
			world_exec(&w, sql, OK);
			assert_int_equal(at_desk_rollback(&w.desk, tx), 0);
			after = world_look(&w,
					   "SELECT id, pos FROM l ORDER BY id");
			assert_string_equal(after, before);
			free(after);
		}
		free(before);
	}
}

/* ---- PostgreSQL: what the second phase may see and write ---- */

static void refused(struct at_world *w, const char *sql, const char *why)
{
	world_exec(w, sql, E_UNSUPPORTED);
	if (!strstr(treaty_last_error(), why))
		fail_msg("%s does not say %s", treaty_last_error(), why);
}

/* A tenant is set in a session; that of the second phase has none. */
static void test_row_security_wants_another_role(void **state)
{
	struct treaty_at_options options = { .dsn = servers.postgresql };
	struct at_world w, tenant;
	struct treaty_tx *tx;
	char dsn[300];

	(void)state;
	world_open_on(&w, 0, NULL);
	world_sql(&w,
		  "CREATE ROLE tenant LOGIN;\n"
		  "CREATE TABLE r (id int PRIMARY KEY, tenant int, v int);\n"
		  "INSERT INTO r VALUES (1, 5, 1), (2, 6, 1);\n"
		  "ALTER TABLE r ENABLE ROW LEVEL SECURITY;\n"
		  "CREATE POLICY p ON r USING (tenant = pg_catalog."
		  "current_setting('app.tenant', true)::int);\n"
		  "GRANT ALL ON ALL TABLES IN SCHEMA public TO tenant");
	(void)snprintf(dsn, sizeof dsn, "postgresql://tenant@%s",
		       strchr(servers.postgresql, '@') + 1);
	world_open(&tenant, dsn, NULL);
	assert_int_equal(db_command(tenant.hand, "SET app.tenant = '5'"), OK);
	(void)at_desk_begin(&tenant.desk);
	refused(&tenant, "UPDATE r SET v = 2", "BYPASSRLS");
	refused(&tenant, "DELETE FROM r", "treaty_at_options.dsn");
	world_close(&tenant);

	world_open(&tenant, dsn, &options);
	assert_int_equal(db_command(tenant.hand, "SET app.tenant = '5'"), OK);
	tx = at_desk_begin(&tenant.desk);
	world_exec(&tenant, "UPDATE r SET v = 2", OK);
	expect(&w, "SELECT id, v FROM r ORDER BY id", "1|2\n2|1\n");
	assert_int_equal(at_desk_rollback(&tenant.desk, tx), 0);
	expect(&w, "SELECT id, v FROM r ORDER BY id", "1|1\n2|1\n");
	world_close(&tenant);
	world_close(&w);
}

static void test_rows_that_break_a_check_are_left_alone(void **state)
{
	struct treaty_tx *tx;
	struct at_world w;

	(void)state;
	world_open_on(&w, 0, NULL);
	world_sql(&w, "CREATE TABLE k (id int PRIMARY KEY, phone text);\n"
		      "INSERT INTO k VALUES (1, 'bad'), (2, '12');\n"
		      "ALTER TABLE k ADD CONSTRAINT digits"
		      " CHECK (phone ~ '^[0-9]+$') NOT VALID");
	tx = at_desk_begin(&w.desk);
	refused(&w, "UPDATE k SET phone = '123'", "NOT VALID");
	refused(&w, "DELETE FROM k WHERE id = 1", "NOT VALID");
	world_exec(&w, "UPDATE k SET phone = '123' WHERE id = 2", OK);
	assert_int_equal(at_desk_rollback(&w.desk, tx), 0);
	expect(&w, "SELECT id, phone FROM k ORDER BY id", "1|bad\n2|12\n");
	world_close(&w);
}

/* Rows that refer to nothing, from a time without foreign keys. */
static void test_orphans_are_left_alone_where_keys_are_checked(void **state)
{
	static const char *const on[] = { NULL, "SET foreign_key_checks = 1",
					  "PRAGMA foreign_keys = ON" };
	static const char *const upserts[] = {
		"INSERT INTO c VALUES (3, 1, 3) ON CONFLICT (id)"
		" DO UPDATE SET p = EXCLUDED.p",
		"INSERT INTO c VALUES (3, 1, 3)"
		" ON DUPLICATE KEY UPDATE p = VALUES(p)",
		"REPLACE INTO c VALUES (3, 1, 3)",
	};
	static const char why[] = "a row of p that does not exist";
	struct at_world w;
	struct treaty_tx *tx;

	(void)state;
	EACH_WORLD(w, 3, NULL) {
		make_family(&w, "");
		if (which == 0)
			world_sql(&w,
				  "ALTER TABLE c DROP CONSTRAINT c_p_fkey;\n"
				  "INSERT INTO c VALUES (3, 7, 3);\n"
				  "ALTER TABLE c ADD FOREIGN KEY (p)"
				  " REFERENCES p (id) NOT VALID");
		else
			world_sql(&w, keys_off[which]);
		if (which > 0) {
			world_sql(&w, "INSERT INTO c VALUES (3, 7, 3)");
			world_sql(&w, on[which]);
			assert_int_equal(db_command(w.hand, on[which]), OK);
		}
		tx = at_desk_begin(&w.desk);
		refused(&w, "DELETE FROM c", why);
		refused(&w, "UPDATE c SET p = NULL WHERE id = 3", why);
		refused(&w, upserts[which], why);
		world_exec(&w, "UPDATE c SET n = 9", OK);
		world_exec(&w, "DELETE FROM c WHERE id = 1", OK);
		assert_int_equal(at_desk_rollback(&w.desk, tx), 0);
		expect_family(&w, "1\n", "1|1\n3|7\n");
	}
}

/* A constraint that is checked at the end lets the parent go first. */
static void test_a_parent_that_went_first_comes_back(void **state)
{
	struct at_world w;
	struct treaty_tx *tx;

	(void)state;
	EACH_WORLD(w, 3, NULL) {
		if (which == 1)
			continue; /* MariaDB checks each row */
		make_family(&w, "DEFERRABLE INITIALLY DEFERRED");
		if (which == 0)
			world_sql(&w,
				  "ALTER TABLE c DROP CONSTRAINT c_p_fkey;\n"
				  "ALTER TABLE c ADD FOREIGN KEY (p)"
				  " REFERENCES p (id) DEFERRABLE"
				  " INITIALLY DEFERRED NOT VALID");
		tx = at_desk_begin(&w.desk);
		assert_int_equal(treaty_at_begin(w.at), OK);
		world_exec(&w, "DELETE FROM p WHERE id = 1", OK);
		world_exec(&w, "DELETE FROM c WHERE p = 1", OK);
		assert_int_equal(treaty_at_commit(w.at), OK);
		expect_family(&w, "", "");
		assert_int_equal(at_desk_rollback(&w.desk, tx), 0);
		expect_family(&w, "1\n", "1|1\n");
	}
}

/* MariaDB: an enum of '', which a strict sql_mode lets nobody write. */
/* Of one statement, in an order that no image has. */
static void test_rows_that_refer_to_each_other_come_back(void **state)
{
	static const char *const statements[] = {
		"DELETE FROM kin WHERE id > 3",
		"INSERT INTO kin VALUES (8, 8), (9, 8)",
	};
	static const char look[] = "SELECT id, up FROM kin ORDER BY id";
	struct at_world w;

	(void)state;
	EACH_WORLD(w, 3, NULL) {
		world_sql(&w, "DROP TABLE IF EXISTS kin;\n"
			      "CREATE TABLE kin (id int NOT NULL PRIMARY KEY, "
			      "up int, FOREIGN KEY (up) REFERENCES kin (id));\n"
			      "INSERT INTO kin VALUES (6, NULL);\n"
			      "INSERT INTO kin VALUES (4, 6), (2, NULL)");
		for (size_t i = 0; i < ARRAY_LEN(statements); i++) {
			struct treaty_tx *tx = at_desk_begin(&w.desk);

			world_exec(&w, statements[i], OK);
			assert_int_equal(at_desk_rollback(&w.desk, tx), 0);
			expect(&w, look, "2|NULL\n4|6\n6|NULL\n");
		}
		world_sql(&w, "DROP TABLE kin");
	}
}

/* An upsert lets one row go to another that it makes. */
static void test_a_row_lets_go_before_the_other_is_deleted(void **state)
{
	struct treaty_tx *tx;
	struct at_world w;

	(void)state;
	world_open_on(&w, 0, NULL);
	world_sql(&w, "DROP TABLE IF EXISTS kin;\n"
		      "CREATE TABLE kin (id int PRIMARY KEY, "
		      "up int REFERENCES kin);\n"
		      "INSERT INTO kin VALUES (7, 7)");
	tx = at_desk_begin(&w.desk);
	world_exec(&w,
		   "INSERT INTO kin VALUES (7, 1), (1, 1) "
		   "ON CONFLICT (id) DO UPDATE SET up = excluded.up",
		   OK);
	assert_int_equal(at_desk_rollback(&w.desk, tx), 0);
	expect(&w, "SELECT id, up FROM kin", "7|7\n");
	world_sql(&w, "DROP TABLE kin");
	world_close(&w);
}

static void test_values_from_a_lax_past_come_back(void **state)
{
	struct treaty_tx *tx;
	struct at_world w;

	(void)state;
	world_open_on(&w, 1, NULL);
	world_sql(&w, "SET @strict = @@sql_mode;\nSET sql_mode = '';\n"
		      "CREATE TABLE e (id int PRIMARY KEY, e enum('a', 'b'));\n"
		      "INSERT INTO e VALUES (1, 'x'), (2, 'a');\n"
		      "SET sql_mode = @strict");
	tx = at_desk_begin(&w.desk);
	world_exec(&w, "UPDATE e SET e = 'b'", OK);
	world_exec(&w, "DELETE FROM e", OK);
	assert_int_equal(at_desk_rollback(&w.desk, tx), 0);
	expect(&w, "SELECT id, e, e + 0 FROM e ORDER BY id", "1||0\n2|a|1\n");
	world_close(&w);
}

/* ---- locks on values ---- */

/* What one global transaction does, and whether another may do something else
 * before the first is decided. Tables as make_family() and a list `u`. */
static const struct {
	const char *first, *second;
	int rc;
} pairs[] = {
	/* Orders of one customer do not wait for each other, nor for who writes
	 * his name. */
	{ "INSERT INTO c VALUES (2, 1, 2)", "INSERT INTO c VALUES (3, 1, 3)",
	  OK },
	{ "UPDATE p SET n = 9 WHERE id = 1", "INSERT INTO c VALUES (3, 1, 3)",
	  OK },
	{ "UPDATE c SET n = 9 WHERE id = 1", "DELETE FROM p WHERE id = 2", OK },
	{ "INSERT INTO c VALUES (2, NULL, 2)", "DELETE FROM p WHERE id = 2",
	  OK },
	/* A parent that may not stay, or may have to come back. */
	{ "INSERT INTO p VALUES (5, 5)", "INSERT INTO c VALUES (3, 5, 3)",
	  E_CONFLICT },
	{ "INSERT INTO p VALUES (5, 5)", "UPDATE c SET p = 5 WHERE id = 1",
	  E_CONFLICT },
	{ "DELETE FROM c WHERE id = 1", "DELETE FROM p WHERE id = 1",
	  E_CONFLICT },
	{ "UPDATE c SET p = 2 WHERE id = 1", "DELETE FROM p WHERE id = 1",
	  E_CONFLICT },
	/* Unique values. */
	{ "DELETE FROM u WHERE id = 1", "INSERT INTO u VALUES (3, 'a')",
	  E_CONFLICT },
	{ "UPDATE u SET v = 'x' WHERE id = 1", "INSERT INTO u VALUES (3, 'a')",
	  E_CONFLICT },
	{ "UPDATE u SET v = 'x' WHERE id = 1",
	  "UPDATE u SET v = 'a' WHERE id = 2", E_CONFLICT },
	{ "UPDATE u SET v = NULL WHERE id = 1",
	  "INSERT INTO u VALUES (3, NULL)", OK },
	{ "UPDATE u SET v = 'x' WHERE id = 1", "INSERT INTO u VALUES (3, 'c')",
	  OK },
};

static void test_nobody_makes_another_impossible_to_undo(void **state)
{
	static const struct treaty_at_options quick = { .lock_wait_ms = 1,
							.retry_for_ms = 3000 };
	struct at_world w, other;
	struct treaty_tx *first, *second;
	int rc;

	(void)state;
	EACH_WORLD(w, 3, &quick) {
		world_open_second(&other, &w, &quick);
		for (size_t i = 0; i < ARRAY_LEN(pairs); i++) {
			make_family(&w, "");
			world_sql(&w,
				  "INSERT INTO p VALUES (2, 2);\n"
				  "DROP TABLE IF EXISTS u;\n"
				  "CREATE TABLE u (id int PRIMARY KEY,"
				  " v varchar(9) UNIQUE);\n"
				  "INSERT INTO u VALUES (1, 'a'), (2, 'b')");
			first = at_desk_begin(&w.desk);
			world_exec(&w, pairs[i].first, OK);
			second = at_desk_begin(&w.desk);
			rc = treaty_at_exec(other.at, pairs[i].second, NULL, 0,
					    NULL);
			if ((rc == OK) != (pairs[i].rc == OK))
				fail_msg("%d: %s; %s: %s", which,
					 pairs[i].first, pairs[i].second,
					 treaty_last_error());
			at_desk_bind(first);
			assert_int_equal(at_desk_rollback(&w.desk, first), 0);
			at_desk_bind(second);
			assert_int_equal(at_desk_rollback(&w.desk, second), 0);
			expect_family(&w, "1\n2\n", "1|1\n");
			expect(&w, "SELECT id, v FROM u ORDER BY id",
			       "1|a\n2|b\n");
		}
		world_close_second(&other);
	}
}

/* Values that only the index knows: lower(v), or the first letters of v. */
static const struct {
	const char *first, *second;
	bool held;
} derived[] = {
	{ "UPDATE e SET v = 'new' WHERE id = 1",
	  "UPDATE e SET v = 'aBC' WHERE id = 2", true },
	{ "DELETE FROM e WHERE id = 1", "INSERT INTO e VALUES (3, 1, 'ABC')",
	  true },
	{ "DELETE FROM e WHERE id = 1", "INSERT INTO e VALUES (3, 1, 'c')",
	  false },
	{ "DELETE FROM e WHERE id = 1", "UPDATE e SET n = 5 WHERE id = 2",
	  false },
	{ "UPDATE e SET v = NULL WHERE id = 1",
	  "INSERT INTO e VALUES (3, 1, NULL)", false },
};

static const char *const indexes[] = {
	"CREATE UNIQUE INDEX ON e (lower(v), n)",
	"CREATE UNIQUE INDEX x ON e (v(3))",
	"CREATE UNIQUE INDEX x ON e (n /* ( */ DESC, substr(v, 1, 3) COLLATE nocase) WHERE n > 0",
};

static void test_values_of_expressions_are_held_too(void **state)
{
	static const struct treaty_at_options quick = { .lock_wait_ms = 1,
							.retry_for_ms = 3000 };
	struct at_world w, other;
	struct treaty_tx *first, *second;
	int rc;

	(void)state;
	EACH_WORLD(w, 3, &quick) {
		world_open_second(&other, &w, &quick);
		for (size_t i = 0; i < ARRAY_LEN(derived); i++) {
			world_sql(
				&w,
				"DROP TABLE IF EXISTS e;\n"
				"CREATE TABLE e (id int PRIMARY KEY, n int, v varchar(20));\n"
				"INSERT INTO e VALUES (1, 1, 'Abc'), (2, 1, 'b')");
			world_sql(&w, indexes[which]);
			first = at_desk_begin(&w.desk);
			world_exec(&w, derived[i].first, OK);
			second = at_desk_begin(&w.desk);
			rc = treaty_at_exec(other.at, derived[i].second, NULL,
					    0, NULL);
			if ((rc != OK) != derived[i].held)
				fail_msg("%d: %s; %s: %s", which,
					 derived[i].first, derived[i].second,
					 treaty_last_error());
			at_desk_bind(first);
			assert_int_equal(at_desk_rollback(&w.desk, first), 0);
			at_desk_bind(second);
			assert_int_equal(at_desk_rollback(&w.desk, second), 0);
			expect(&w, "SELECT id, v FROM e ORDER BY id",
			       "1|Abc\n2|b\n");
		}
		world_close_second(&other);
	}
}

static void run_natively(struct at_world *w, const char *sql)
{
	assert_int_equal(db_command(w->hand, sql), OK);
}

static void test_rollback_finds_operators_and_functions(void **state)
{
	static const char tables[] =
		"CREATE DOMAIN email AS types.citext;\n"
		"CREATE FUNCTION plain(text) RETURNS text IMMUTABLE LANGUAGE sql AS 'SELECT unaccent($1)';\n"
		"CREATE FUNCTION slug(text) RETURNS text IMMUTABLE LANGUAGE sql AS 'SELECT plain($1)';\n"
		"CREATE TABLE node (id ltree PRIMARY KEY, s text CHECK (slug(s) <> ''));\n"
		"INSERT INTO node VALUES ('a.b', 'x');\n"
		"CREATE EXTENSION isn SCHEMA types;\n"
		"ALTER TABLE node ADD book isbn DEFAULT '0-393-04002-X';\n"
		"CREATE TABLE p (id email PRIMARY KEY);\n"
		"CREATE TABLE c (id int PRIMARY KEY, p email REFERENCES p ON DELETE CASCADE)";
	static const char path[] =
		"SET search_path = \"T\"\"é,\\ {1}\", types, tools";
	struct treaty_tx *tx;
	struct at_world w;

	(void)state;
	world_open_on(&w, 0, NULL);
	world_sql(
		&w,
		"CREATE SCHEMA \"T\"\"é,\\ {1}\";\nCREATE SCHEMA types;\nCREATE SCHEMA tools;\n"
		"GRANT ALL ON SCHEMA types TO PUBLIC;\nCREATE EXTENSION citext SCHEMA types;\n"
		"CREATE EXTENSION ltree SCHEMA types;\nCREATE EXTENSION unaccent SCHEMA tools");
	world_sql(&w, path);
	world_sql(&w, tables);
	world_exec(&w, path, OK);
	tx = at_desk_begin(&w.desk);
	world_exec(&w, "UPDATE node SET book = '0-13-110362-8'", OK);
	world_exec(&w, "DELETE FROM node", OK);
	assert_int_equal(at_desk_rollback(&w.desk, tx), 0);
	expect(&w, "SELECT id::text, s, book::text FROM node",
	       "a.b|x|0-393-04002-X\n");

	tx = at_desk_begin(&w.desk);
	world_exec(&w, "INSERT INTO p VALUES ('Ann')", OK);
	world_sql(&w, "INSERT INTO c VALUES (1, 'ann')");
	assert_int_equal(at_desk_rollback(&w.desk, tx), 1);
	assert_non_null(strstr(w.desk.detail, "refer to"));
	expect(&w, "SELECT id FROM c", "1\n");
	world_close(&w);
}

static void test_temporary_table_hides_no_write(void **state)
{
	struct treaty_tx *tx;
	struct at_world w;

	(void)state;
	EACH_WORLD(w, 3, NULL) {
		const bool postgres = w.dialect == DIALECT_POSTGRES;

		run_natively(&w, "CREATE TEMPORARY TABLE t (n int)");
		tx = at_desk_begin(&w.desk);
		world_exec(&w, "INSERT INTO t VALUES (1)", OK);
		run_natively(&w, "DROP TABLE t");
		run_natively(&w, "CREATE TEMPORARY TABLE other (n int)");
		/* PostgreSQL refuses it until the cached definition expires. */
		assert_true(treaty_at_exec(w.at, "UPDATE t SET n = 0", NULL, 0,
					   NULL) == OK ||
			    postgres);
		assert_int_equal(at_desk_rollback(&w.desk, tx), 0);
		assert_int_equal(world_sum(&w), 30);
	}
}

static void test_temporary_trigger_stays_in_temporary_tables(void **state)
{
	struct at_world w;

	(void)state;
	world_open_on(&w, 2, NULL);
	run_natively(&w, "CREATE TEMP TABLE stage (n int CHECK (n > 0))");
	run_natively(&w, "CREATE TEMP TABLE seen (n int)");
	run_natively(
		&w,
		"CREATE TRIGGER a AFTER INSERT ON stage BEGIN INSERT INTO seen SELECT n FROM t; END");
	run_natively(
		&w,
		"CREATE TRIGGER b AFTER DELETE ON stage BEGIN DELETE FROM t; END");
	(void)at_desk_begin(&w.desk);
	world_exec(&w, "INSERT INTO stage SELECT n FROM t", OK);
	world_exec(&w, "BEGIN", OK);
	world_exec(&w, "INSERT INTO stage VALUES (changes() = 2)", OK);
	world_exec(&w, "COMMIT", OK);
	refused(&w, "DELETE FROM stage", "reaches a permanent table");
	assert_int_equal(world_sum(&w), 30);
	assert_int_equal(treaty_at_trust_table(w.at, "stage"), OK);
	world_exec(&w, "DELETE FROM stage", OK);
	expect(&w, "SELECT count(*) FROM t", "0\n");
	world_close(&w);
}

static void test_temporary_view_is_not_locked(void **state)
{
	struct at_world w;

	(void)state;
	world_open_on(&w, 0, NULL);
	run_natively(&w, "CREATE TEMP VIEW mine AS SELECT * FROM t");
	(void)at_desk_begin(&w.desk);
	refused(&w, "SELECT * FROM mine FOR UPDATE", "is a view");
	world_close(&w);
}

static void test_sqlite_without_a_journal(void **state)
{
	struct treaty_tx *tx;
	struct at_world w;

	(void)state;
	world_open_on(&w, 2, NULL);
	run_natively(&w, "PRAGMA journal_mode = OFF");
	tx = at_desk_begin(&w.desk);
	world_exec(&w, "BEGIN IMMEDIATE", OK);
	world_exec(&w, "SAVEPOINT a", OK);
	world_exec(&w, "UPDATE t SET n = 0", OK);
	world_exec(&w, "ROLLBACK TO a", OK);
	world_exec(&w, "COMMIT", OK);
	assert_int_equal(at_desk_rollback(&w.desk, tx), 0);
	assert_int_equal(world_sum(&w), 30);
	world_close(&w);
}

static void test_sqlite_commits_by_its_outermost_savepoint(void **state)
{
	struct treaty_tx *tx;
	struct at_world w;

	(void)state;
	world_open_on(&w, 2, NULL);
	tx = at_desk_begin(&w.desk);
	world_exec(&w, "SAVEPOINT a", OK);
	world_exec(&w, "SAVEPOINT A", OK);
	world_exec(&w, "UPDATE t SET n = n + 1", OK);
	world_exec(&w, "RELEASE a", OK);
	world_exec(&w, "SAVEPOINT b", OK);
	world_exec(&w, "UPDATE t SET n = n + 1", OK);
	world_exec(&w, "RELEASE a", OK);
	assert_int_equal(world_sum(&w), 34);
	assert_int_equal(at_desk_rollback(&w.desk, tx), 0);
	assert_int_equal(world_sum(&w), 30);
	world_close(&w);
}

static void test_sqlite_savepoints_from_before_the_transaction(void **state)
{
	static const char *const cases[][2] = {
		{ "SAVEPOINT a", "RELEASE a" },
		{ "BEGIN; SAVEPOINT a", "RELEASE a; COMMIT" },
		{ "SAVEPOINT a; SAVEPOINT b",
		  "RELEASE b; ROLLBACK TO a; UPDATE t SET n = 1; RELEASE a" },
	};
	struct at_world w;

	(void)state;
	world_open_on(&w, 2, NULL);
	for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
		sqlite3 *db = db_sqlite(w.hand);
		struct treaty_tx *tx;

		at_desk_bind(NULL);
		assert_int_equal(
			treaty_sqlite3_exec(db, cases[i][0], NULL, NULL, NULL),
			SQLITE_OK);
		tx = at_desk_begin(&w.desk);
		world_exec(&w, "UPDATE t SET n = 1", OK);
		assert_int_equal(
			treaty_sqlite3_exec(db, cases[i][1], NULL, NULL, NULL),
			SQLITE_OK);
		assert_int_equal(world_sum(&w), 2);
		assert_int_equal(at_desk_rollback(&w.desk, tx), 0);
		assert_int_equal(world_sum(&w), 30);
	}
	world_close(&w);
}

static void test_quoted_savepoints_differ_in_case(void **state)
{
	struct treaty_tx *tx;
	struct at_world w;

	(void)state;
	world_open_on(&w, 0, NULL);
	tx = at_desk_begin(&w.desk);
	world_exec(&w, "BEGIN", OK);
	world_exec(&w, "SAVEPOINT \"A\"", OK);
	world_exec(&w, "UPDATE t SET n = n + 1", OK);
	world_exec(&w, "SAVEPOINT a", OK);
	world_exec(&w, "ROLLBACK TO \"A\"", OK);
	world_exec(&w, "COMMIT", OK);
	world_sql(&w, "UPDATE t SET n = n + 1");
	assert_int_equal(at_desk_rollback(&w.desk, tx), 0);
	assert_int_equal(world_sum(&w), 32);
	world_close(&w);
}

static void test_mysql_savepoint_from_before_its_first_statement(void **state)
{
	struct treaty_tx *tx;
	struct at_world w;

	(void)state;
	world_open_on(&w, 1, NULL);
	at_desk_bind(NULL);
	world_exec(&w, "SET autocommit = 0", OK);
	world_exec(&w, "SAVEPOINT a", OK);
	tx = at_desk_begin(&w.desk);
	world_exec(&w, "UPDATE t SET n = n + 9", OK);
	world_exec(&w, "ROLLBACK TO a", OK);
	world_exec(&w, "UPDATE t SET n = n + 1", OK);
	world_exec(&w, "COMMIT", OK);
	assert_int_equal(at_desk_rollback(&w.desk, tx), 0);
	assert_int_equal(world_sum(&w), 30);
	world_close(&w);
}

static void test_sqlite_releases_an_unknown_savepoint(void **state)
{
	struct treaty_tx *tx;
	struct at_world w;

	(void)state;
	world_open_on(&w, 2, NULL);
	at_desk_bind(NULL);
	world_exec(&w, "SAVEPOINT a", OK);
	tx = at_desk_begin(&w.desk);
	world_exec(&w, "UPDATE t SET n = 1 WHERE id = 1", OK);
	world_exec(&w, "RELEASE b", E_INVALID);
	world_exec(&w, "UPDATE t SET n = 1 WHERE id = 2", OK);
	world_exec(&w, "RELEASE a", OK);
	assert_int_equal(world_sum(&w), 2);
	assert_int_equal(at_desk_rollback(&w.desk, tx), 0);
	assert_int_equal(world_sum(&w), 30);
	world_close(&w);
}

/* Repeats a read and a copy of the table `source`, so that Treaty prepares them. */
static void expect_source_rows(struct at_world *w, int rows)
{
	struct treaty_tx *tx = at_desk_begin(&w->desk);

	for (int i = 0; i < 3; i++) {
		struct treaty_result *r;

		assert_int_equal(treaty_at_exec(w->at, "SELECT id FROM source",
						NULL, 0, &r),
				 OK);
		assert_int_equal(treaty_result_rows(r), rows);
		treaty_result_free(r);
		world_exec(w, "UPDATE t SET n = (SELECT count(*) FROM source)",
			   OK);
		assert_int_equal(world_sum(w), 2 * rows);
	}
	assert_int_equal(at_desk_rollback(&w->desk, tx), 0);
	at_desk_bind(NULL);
}

static void test_a_new_temporary_table_hides_a_known_one(void **state)
{
	(void)state;
	for (int server = 0; server < 3; server++) {
		struct at_world w;

		world_open_on(&w, server, NULL);
		at_desk_bind(NULL);
		world_sql(&w, "CREATE TABLE source AS SELECT id FROM t");
		/* A session's first temporary table makes PostgreSQL replan. */
		world_exec(&w, "CREATE TEMPORARY TABLE other (id int)", OK);
		expect_source_rows(&w, 2);
		world_exec(&w,
			   "CREATE TEMPORARY TABLE source AS SELECT 1 AS id",
			   OK);
		expect_source_rows(&w, 1);
		world_close(&w);
	}
}

/* The query holds a shared lock on the file until it is finalized. */
static sqlite3_stmt *start_query(sqlite3 *db)
{
	sqlite3_stmt *query;

	assert_int_equal(
		sqlite3_prepare_v2(db, "SELECT * FROM t", -1, &query, NULL),
		SQLITE_OK);
	assert_int_equal(sqlite3_step(query), SQLITE_ROW);
	return query;
}

static void commit_beside_a_reader(struct at_world *w)
{
	sqlite3 *db = db_sqlite(w->hand), *reader;
	sqlite3_stmt *query;

	assert_int_equal(sqlite3_open(sqlite3_db_filename(db, "main"), &reader),
			 SQLITE_OK);
	query = start_query(reader);
	sqlite3_busy_timeout(db, 0);
	assert_int_equal(treaty_sqlite3_exec(db, "COMMIT", NULL, NULL, NULL),
			 SQLITE_BUSY);
	sqlite3_busy_timeout(db, 10000);
	sqlite3_finalize(query);
	sqlite3_close(reader);
}

static void test_sqlite_continues_after_a_busy_commit(void **state)
{
	static const struct {
		const char *sql;
		int sum;
	} cases[] = {
		{ "SELECT 1", 32 },
		{ "INSERT INTO t (id, n) VALUES (3, 5)", 37 },
		{ "UPDATE t SET n = 1", 2 },
		{ "ROLLBACK TO late", 32 },
		{ "ROLLBACK TO early", 30 },
	};
	struct at_world w;

	(void)state;
	world_open_on(&w, 2, NULL);
	for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
		struct treaty_tx *tx = at_desk_begin(&w.desk);

		world_exec(&w, "BEGIN IMMEDIATE", OK);
		world_exec(&w, "SAVEPOINT early", OK);
		world_exec(&w, "UPDATE t SET n = n + 1", OK);
		world_exec(&w, "SAVEPOINT late", OK);
		commit_beside_a_reader(&w);
		world_exec(&w, cases[i].sql, OK);
		world_exec(&w, "COMMIT", OK);
		assert_int_equal(world_sum(&w), cases[i].sum);
		assert_int_equal(at_desk_rollback(&w.desk, tx), 0);
		assert_int_equal(world_sum(&w), 30);
		expect(&w, "SELECT count(*) FROM undo_log WHERE log_status = 0",
		       "0\n");
	}
	world_close(&w);
}

static void test_sqlite_writes_first_inside_a_query(void **state)
{
	struct treaty_tx *tx;
	/* The agent's first purge would compete for the file's write lock. */
	const struct treaty_at_options options = { .no_thread = true };
	sqlite3_stmt *query;
	struct at_world w;

	(void)state;
	world_open_on(&w, 2, &options);
	tx = at_desk_begin(&w.desk);
	query = start_query(db_sqlite(w.hand));
	world_exec(&w, "UPDATE t SET n = 1", OK);
	sqlite3_finalize(query);
	assert_int_equal(world_sum(&w), 2);
	assert_int_equal(at_desk_rollback(&w.desk, tx), 0);
	assert_int_equal(world_sum(&w), 30);
	world_close(&w);
}

/* Ignores reads of the column, and inserts into the table, that has the given name. */
static int ignore_name(void *name, int action, const char *table,
		       const char *column, const char *schema,
		       const char *trigger)
{
	(void)schema;
	(void)trigger;
	if ((action == SQLITE_READ && strcmp(column, name) == 0) ||
	    (action == SQLITE_INSERT && strcmp(table, name) == 0))
		return SQLITE_IGNORE;
	return SQLITE_OK;
}

static void test_sqlite_authorizer_ignores(void **state)
{
	static struct {
		char name[16];
		const char *sql;
		int code;
	} cases[] = {
		{ "nothing", "DELETE FROM card", SQLITE_OK },
		{ "pin", "DELETE FROM card", SQLITE_AUTH },
		{ "pin", "UPDATE card SET pin = 0", SQLITE_AUTH },
		{ "pin", "BEGIN; REPLACE INTO card VALUES (1, 0, 0)",
		  SQLITE_AUTH },
		{ "pin",
		  "INSERT INTO card (id) VALUES (1) ON CONFLICT (id) DO UPDATE SET pin = 0",
		  SQLITE_AUTH },
		{ "undo_log", "DELETE FROM card", SQLITE_AUTH },
		{ "undo_log", "BEGIN; DELETE FROM card; COMMIT", SQLITE_AUTH },
		{ "pin", "UPDATE card SET note = 0", SQLITE_AUTH },
	};
	struct at_world w;

	(void)state;
	world_open_on(&w, 2, NULL);
	world_sql(&w, "CREATE TABLE card (id INTEGER PRIMARY KEY, pin, note)");
	world_sql(&w, "INSERT INTO card VALUES (1, 42, NULL)");
	for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
		struct treaty_tx *tx = at_desk_begin(&w.desk);
		sqlite3 *db = db_sqlite(w.hand);

		sqlite3_set_authorizer(db, ignore_name, cases[i].name);
		assert_int_equal(
			treaty_sqlite3_exec(db, cases[i].sql, NULL, NULL, NULL),
			cases[i].code);
		sqlite3_set_authorizer(db, NULL, NULL);
		(void)treaty_sqlite3_exec(db, "COMMIT", NULL, NULL, NULL);
		assert_int_equal(at_desk_rollback(&w.desk, tx), 0);
		expect(&w, "SELECT pin FROM card WHERE note IS NULL", "42\n");
	}
	world_close(&w);
}

static void test_equal_numbers_in_a_key_of_type_any(void **state)
{
	struct treaty_tx *tx;
	struct at_world w;

	(void)state;
	world_open_on(&w, 2, NULL);
	world_sql(
		&w,
		"CREATE TABLE kv (k ANY PRIMARY KEY, v ANY) STRICT;\nINSERT INTO kv VALUES (1, 'old')");
	tx = at_desk_begin(&w.desk);
	world_exec(&w, "REPLACE INTO kv VALUES (1.0, 'new')", OK);
	assert_int_equal(at_desk_rollback(&w.desk, tx), 0);
	expect(&w, "SELECT typeof(k), v FROM kv", "integer|old\n");
	/* A text or a blob with the same digits is another key. */
	tx = at_desk_begin(&w.desk);
	world_exec(&w, "BEGIN", OK);
	world_exec(&w, "UPDATE kv SET v = 'new'", OK);
	world_exec(
		&w,
		"INSERT OR IGNORE INTO kv VALUES ('1', 'text'), (x'31', 'blob'), (1, 'skipped')",
		OK);
	world_exec(&w, "COMMIT", OK);
	assert_int_equal(at_desk_rollback(&w.desk, tx), 0);
	expect(&w, "SELECT typeof(k), v FROM kv", "integer|old\n");
	world_close(&w);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(test_rows_that_others_made_refer_to_stay),
		cmocka_unit_test(test_rows_of_the_branch_are_no_others),
		cmocka_unit_test(test_a_changed_row_of_others_is_one_of_others),
		cmocka_unit_test(test_orphans_are_left_as_they_were),
		cmocka_unit_test(test_unique_values_are_handed_back),
		cmocka_unit_test(test_row_security_wants_another_role),
		cmocka_unit_test(test_rows_that_break_a_check_are_left_alone),
		cmocka_unit_test(
			test_orphans_are_left_alone_where_keys_are_checked),
		cmocka_unit_test(test_a_parent_that_went_first_comes_back),
		cmocka_unit_test(test_rows_that_refer_to_each_other_come_back),
		cmocka_unit_test(
			test_a_row_lets_go_before_the_other_is_deleted),
		cmocka_unit_test(test_values_from_a_lax_past_come_back),
		cmocka_unit_test(test_nobody_makes_another_impossible_to_undo),
		cmocka_unit_test(test_values_of_expressions_are_held_too),
		cmocka_unit_test(test_rollback_finds_operators_and_functions),
		cmocka_unit_test(test_temporary_table_hides_no_write),
		cmocka_unit_test(
			test_temporary_trigger_stays_in_temporary_tables),
		cmocka_unit_test(test_temporary_view_is_not_locked),
		cmocka_unit_test(test_sqlite_without_a_journal),
		cmocka_unit_test(
			test_sqlite_commits_by_its_outermost_savepoint),
		cmocka_unit_test(
			test_sqlite_savepoints_from_before_the_transaction),
		cmocka_unit_test(test_quoted_savepoints_differ_in_case),
		cmocka_unit_test(test_sqlite_releases_an_unknown_savepoint),
		cmocka_unit_test(test_a_new_temporary_table_hides_a_known_one),
		cmocka_unit_test(
			test_mysql_savepoint_from_before_its_first_statement),
		cmocka_unit_test(test_sqlite_continues_after_a_busy_commit),
		cmocka_unit_test(test_sqlite_writes_first_inside_a_query),
		cmocka_unit_test(test_sqlite_authorizer_ignores),
		cmocka_unit_test(test_equal_numbers_in_a_key_of_type_any),
	};

	return cmocka_run_group_tests(tests, servers_up, servers_down);
}

#include "base/os/clock.h"
#include "tests/live/support/at_world.h"
#include "tests/live/support/sql.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stdlib.h>

#include <cmocka.h>

/*
 * Phase two undoes what phase one accepted, also across schema changes. The oracle is a
 * twin table that gets the same migration, but not the branch's writes.
 */

enum { PG, MY, LITE };

/* Runs the SQL for the table m and for its twin; @ stands for the name. */
static void run_on_both(struct at_world *w, const char *format, ...)
	PRINTF_LIKE(2, 3);

static void run_on_both(struct at_world *w, const char *format, ...)
{
	struct buf pattern, sql;
	va_list args;

	buf_init(&pattern, &mem_heap);
	buf_init(&sql, &mem_heap);
	va_start(args, format);
	buf_vprintf(&pattern, format, args);
	va_end(args);
	for (int twin = 0; twin < 2; twin++) {
		buf_clear(&sql);
		for (const char *p = buf_text(&pattern); *p; p++)
			if (*p == '@')
				buf_put_text(&sql, twin ? "twin" : "m");
			else
				buf_put_char(&sql, *p);
		world_sql(w, buf_text(&sql));
	}
	buf_fini(&sql);
	buf_fini(&pattern);
}

static void create_tables(struct at_world *w, const char *columns,
			  const char *values)
{
	run_on_both(w,
		    "DROP TABLE IF EXISTS @;\n"
		    "CREATE TABLE @ (id int NOT NULL PRIMARY KEY, n int, %s);\n"
		    "INSERT INTO @ VALUES (1, 10, %s), (2, 20, %s)",
		    columns, values, values);
}

static struct treaty_tx *write_three_ways(struct at_world *w,
					  const char *values)
{
	struct treaty_tx *tx = at_desk_begin(&w->desk);
	struct buf insert;

	buf_init(&insert, &mem_heap);
	buf_printf(&insert, "INSERT INTO m VALUES (3, 30, %s)", values);
	world_exec(w, "UPDATE m SET n = 11 WHERE id = 1", OK);
	world_exec(w, "DELETE FROM m WHERE id = 2", OK);
	world_exec(w, buf_text(&insert), OK);
	buf_fini(&insert);
	return tx;
}

static void expect_undone(struct at_world *w, unsigned unfinished)
{
	char *actual, *expected;

	if (unfinished > 0)
		fail_msg("%s: %s %s", w->dsn, w->desk.error, w->desk.detail);
	actual = world_look(w, "SELECT * FROM m ORDER BY id");
	expected = world_look(w, "SELECT * FROM twin ORDER BY id");
	assert_string_equal(actual, expected);
	free(actual);
	free(expected);
}

static void expect_refusal(struct at_world *w, const char *sql, const char *why)
{
	world_exec(w, sql, E_UNSUPPORTED);
	if (!strstr(treaty_at_error(w->at)->message, why))
		fail_msg("%s: %s", sql, treaty_at_error(w->at)->message);
}

static void test_widened_columns_need_no_operator(void **state)
{
	static const struct {
		const char *columns, *values, *migration;
	} cases[] = {
		[PG] = { "a numeric(10,2), b int, c varchar(3), d char(3), e char(3), f real,"
			 " g timestamptz(0), h int[], i numeric(5,2), j numeric(5,2), k varchar(1)",
			 "-1.5, 7, 'a ', 'b', 'c', 0.1, '2020-01-02 03:04:05', '{1,2}', 'NaN', 1, ''",
			 "ALTER TABLE @ ALTER id TYPE bigint, ALTER n TYPE bigint,"
			 " ALTER a TYPE numeric(12,4), ALTER b TYPE numeric(14,2), ALTER c TYPE text,"
			 " ALTER d TYPE char(5), ALTER e TYPE varchar(9), ALTER f TYPE float8,"
			 " ALTER g TYPE timestamptz, ALTER h TYPE bigint[], ALTER i TYPE numeric(9,3),"
			 " ALTER j TYPE numeric, ALTER k TYPE varchar(2)" },
		[MY] = { "a decimal(10,2), b int, c varchar(3), d char(3), e enum('x','it''s'),"
			 " f float, g datetime, h timestamp(2) NULL, i bit(3), j set('p','q'),"
			 " k varchar(1), l blob, o binary(2)",
			 "-1.5, 7, 'a ', 'b', 'it''s', 0.1, '2020-01-02 03:04:05',"
			 " '2020-01-02 03:04:05.6', 5, 'p,q', '', 'z', 'y'",
			 "ALTER TABLE @ MODIFY id bigint unsigned, MODIFY n bigint,"
			 " MODIFY a decimal(12,4), MODIFY b decimal(14,2), MODIFY c text,"
			 " MODIFY d char(5), MODIFY e enum('w','x','it''s','y'), MODIFY f double,"
			 " MODIFY g datetime(6), MODIFY h timestamp(4) NULL, MODIFY i bit(9),"
			 " MODIFY j set('p','q','r'), MODIFY k varchar(2), MODIFY l longblob,"
			 " MODIFY o binary(4)" },
		[LITE] = { "a decimal(10,2), c varchar(3)", "-1.5, ''",
			   "CREATE TABLE new (id bigint NOT NULL PRIMARY KEY, n bigint,"
			   " a decimal(12,4), c text);\nINSERT INTO new SELECT * FROM @;\n"
			   "DROP TABLE @;\nALTER TABLE new RENAME TO @" },
	};
	struct at_world w;

	(void)state;
	EACH_WORLD(w, 3, NULL) {
		struct treaty_tx *tx;

		create_tables(&w, cases[which].columns, cases[which].values);
		tx = write_three_ways(&w, cases[which].values);
		run_on_both(&w, "%s", cases[which].migration);
		/* A widened column still shows a write from outside. */
		world_sql(&w, "UPDATE m SET a = -1.5001 WHERE id = 3");
		assert_true(at_desk_rollback(&w.desk, tx) > 0);
		assert_int_equal(
			world_count(&w, "SELECT n FROM m WHERE id = 3"), 30);
		world_sql(&w, "UPDATE m SET a = -1.5 WHERE id = 3");
		expect_undone(&w, at_desk_again(&w.desk, tx, RESOLVE_NONE, ""));
	}
}

/* A SET's empty member has no text, so the image holds the value's bits. */
static void test_stored_bytes_survive_widening(void **state)
{
	struct treaty_tx *tx;
	struct at_world w;

	(void)state;
	world_open_on(&w, MY, NULL);
	create_tables(&w, "a varchar(2) CHARSET cp932, b set('','p')",
		      "X'8790', 3");
	tx = write_three_ways(&w, "X'8790', 3");
	run_on_both(
		&w,
		"ALTER TABLE @ MODIFY a varchar(9) CHARSET cp932, MODIFY b set('','p','q')");
	expect_undone(&w, at_desk_rollback(&w.desk, tx));
	assert_int_equal(
		world_count(
			&w,
			"SELECT count(*) FROM m WHERE HEX(a) = '8790' AND b = 3"),
		2);
	tx = at_desk_begin(&w.desk);
	world_exec(&w, "DELETE FROM m", OK);
	world_sql(&w, "ALTER TABLE m MODIFY b set('','o','p','q')");
	assert_int_equal(at_desk_rollback(&w.desk, tx), 1);
	assert_non_null(strstr(w.desk.error, "another type"));
	world_close(&w);
}

/* The image query for the old type may be invalid for the new one. */
static void test_a_connection_follows_a_change_of_type(void **state)
{
	static const char *const before[] = { "a enum('x')", "a bit(4)",
					      "a float", "a timestamp NULL" };
	static const char *const after[] = { "a /*M! uuid */ /*!80000 json */",
					     "a point" };
	struct treaty_tx *tx;
	struct at_world w;

	(void)state;
	world_open_on(&w, MY, NULL);
	for (size_t i = 0; i < 2 * ARRAY_LEN(before); i++)
		for (size_t j = 0; j < 2 * ARRAY_LEN(after); j++) {
			create_tables(&w, j % 2 ? after[j / 2] : before[i / 2],
				      "NULL");
			if (i % 2) { /* an upsert has its own image query */
				tx = at_desk_begin(&w.desk);
				world_exec(
					&w,
					"INSERT INTO m (id) VALUES (1), (3) ON DUPLICATE KEY UPDATE n = 0",
					OK);
				expect_undone(&w,
					      at_desk_rollback(&w.desk, tx));
			}
			tx = write_three_ways(&w, "NULL");
			expect_undone(&w, at_desk_rollback(&w.desk, tx));
		}
	tx = at_desk_begin(&w.desk);
	world_exec(&w, "UPDATE m SET n = 0 WHERE a + 1 > 0", E_IO);
	assert_int_equal(treaty_at_error(w.at)->native,
			 db_is_mariadb(w.eye) ? 4078 : 1210);
	expect_undone(&w, at_desk_rollback(&w.desk, tx));
	world_close(&w);
}

/* On MariaDB, parameters keep the collation of SET NAMES. */
static void test_text_keys_work_after_a_change_of_collation(void **state)
{
	struct treaty_tx *tx;
	struct at_world w;

	(void)state;
	world_open_on(&w, MY, NULL);
	create_tables(&w, "a int", "7");
	run_on_both(&w, "ALTER TABLE @ MODIFY id varchar(8)");
	world_exec(&w, "SET collation_connection = utf8mb4_unicode_520_ci", OK);
	tx = write_three_ways(&w, "7");
	expect_undone(&w, at_desk_rollback(&w.desk, tx));
	world_close(&w);
}

static void test_added_and_dropped_columns_need_no_operator(void **state)
{
	static const char *const migrations[] = {
		"ALTER TABLE @ DROP COLUMN a",
		"ALTER TABLE @ DROP COLUMN b;\nALTER TABLE @ DROP COLUMN a",
		"ALTER TABLE @ ADD c int NOT NULL DEFAULT 5",
	};
	struct treaty_tx *tx;
	struct at_world w;

	(void)state;
	EACH_WORLD(w, 3, NULL) {
		for (size_t i = 0; i < ARRAY_LEN(migrations); i++) {
			create_tables(&w, "a int, b int", "7, 8");
			tx = write_three_ways(&w, "7, 8");
			run_on_both(&w, "%s", migrations[i]);
			expect_undone(&w, at_desk_rollback(&w.desk, tx));
		}
		if (which != PG)
			continue;
		/* Django adds columns this way. */
		tx = write_three_ways(&w, "7, 8, 9");
		run_on_both(
			&w,
			"ALTER TABLE @ ADD d text NOT NULL DEFAULT '',"
			" ADD e bool NOT NULL DEFAULT true, ADD f timestamptz NOT NULL"
			" DEFAULT '2020-01-02 03:04+05';\nALTER TABLE @ ALTER d DROP DEFAULT,"
			" ALTER e DROP DEFAULT, ALTER f DROP DEFAULT");
		expect_undone(&w, at_desk_rollback(&w.desk, tx));
	}
}

static void test_a_deleted_row_never_loses_a_renamed_or_narrowed_value(
	void **state)
{
	static const struct {
		int only;
		const char *migration, *error;
	} cases[] = {
		{ -1,
		  "ALTER TABLE @ RENAME COLUMN a TO z;\nALTER TABLE @ ADD a int DEFAULT 7",
		  "copied to z" },
		{ -1,
		  "ALTER TABLE @ ADD z int;\nUPDATE @ SET z = a;\nALTER TABLE @ DROP COLUMN a",
		  "copied to z" },
		{ -1,
		  "ALTER TABLE @ DROP COLUMN a;\nALTER TABLE @ RENAME COLUMN a_cents TO a",
		  "copied to a" },
		{ -1,
		  "ALTER TABLE @ DROP COLUMN a;\nALTER TABLE @ RENAME COLUMN b TO a",
		  "column b is gone" },
		{ PG,
		  "ALTER TABLE @ DROP a_cents;\nALTER TABLE @ RENAME b TO a_cents",
		  "copied to a_cents" },
		{ PG, "ALTER TABLE @ ALTER c TYPE numeric(9,1)",
		  "another type" },
		{ MY, "ALTER TABLE @ MODIFY c decimal(9,1)", "another type" },
	};
	struct at_world w;

	(void)state;
	for (size_t i = 0; i < ARRAY_LEN(cases); i++)
		EACH_WORLD(w, 3, NULL) {
			struct treaty_tx *updater, *deleter;

			if (cases[i].only >= 0 && cases[i].only != which)
				continue;
			create_tables(
				&w, "a int, a_cents int, b int, c decimal(9,2)",
				"7, 700, 8, 1.25");
			world_sql(
				&w,
				"UPDATE m SET a_cents = 7, b = 7 WHERE id = 1");
			updater = at_desk_begin(&w.desk);
			world_exec(&w, "UPDATE m SET n = 11 WHERE id = 1", OK);
			deleter = at_desk_begin(&w.desk);
			world_exec(&w, "DELETE FROM m WHERE id = 2", OK);
			run_on_both(&w, "%s", cases[i].migration);
			assert_int_equal(at_desk_rollback(&w.desk, deleter), 1);
			if (!strstr(w.desk.error, cases[i].error))
				fail_msg("case %zu: %s", i, w.desk.error);
			assert_int_equal(at_desk_rollback(&w.desk, updater), 0);
			assert_int_equal(
				world_count(&w, "SELECT SUM(n) FROM m"), 10);
		}
}

/* Only PostgreSQL can tell a rename from DROP and ADD. */
static void test_a_renamed_column_is_followed(void **state)
{
	struct at_world w;

	(void)state;
	EACH_WORLD(w, 3, NULL) {
		struct treaty_tx *tx;

		create_tables(&w, "a int", "7");
		tx = at_desk_begin(&w.desk);
		assert_int_equal(treaty_at_begin(w.at), OK);
		world_exec(&w, "UPDATE m SET a = 8 WHERE id = 1", OK);
		world_exec(&w, "DELETE FROM m WHERE id = 2", OK);
		assert_int_equal(treaty_at_commit(w.at), OK);
		run_on_both(
			&w,
			"ALTER TABLE @ RENAME COLUMN a TO z;\nALTER TABLE @ RENAME COLUMN id TO number");
		assert_int_equal(at_desk_rollback(&w.desk, tx), which != PG);
		if (which != PG) {
			assert_non_null(strstr(w.desk.detail, "renamed to z"));
			assert_int_equal(at_desk_again(&w.desk, tx,
						       RESOLVE_USE_UNDO, ""),
					 0);
		}
		run_on_both(&w, "ALTER TABLE @ RENAME COLUMN number TO id");
		expect_undone(&w, 0);
	}
}

static void test_a_rename_hides_no_outside_edit_of_an_inserted_row(void **state)
{
	struct at_world w;

	(void)state;
	for (unsigned edited = 0; edited <= 1; edited++)
		EACH_WORLD(w, 3, NULL) {
			struct treaty_tx *tx;

			create_tables(&w, "a int", "7");
			tx = at_desk_begin(&w.desk);
			world_exec(&w,
				   "INSERT INTO m (id, n, a) VALUES (9, 0, 0)",
				   OK);
			run_on_both(&w, "ALTER TABLE @ RENAME COLUMN a TO z");
			if (edited)
				world_sql(&w,
					  "UPDATE m SET z = 500 WHERE id = 9");
			assert_int_equal(at_desk_rollback(&w.desk, tx), edited);
			assert_int_equal(
				world_count(
					&w,
					"SELECT count(*) FROM m WHERE id = 9"),
				edited);
		}
}

static void test_undo_columns_survive_an_outside_edit_and_a_new_type(
	void **state)
{
	struct at_world w;

	(void)state;
	at_desk_undo_columns = "*";
	EACH_WORLD(w, 3, NULL) {
		struct treaty_tx *tx;

		create_tables(&w, "a int", "7");
		tx = at_desk_begin(&w.desk);
		world_exec(&w, "UPDATE m SET n = n + 1", OK);
		run_on_both(&w, "UPDATE @ SET a = id + 20");
		if (which == PG)
			run_on_both(&w, "ALTER TABLE @ ALTER n TYPE numeric");
		expect_undone(&w, at_desk_rollback(&w.desk, tx));
	}
	at_desk_undo_columns = NULL;
}

static void test_a_table_rolled_back_to_a_savepoint_may_be_dropped(void **state)
{
	struct at_world w;

	(void)state;
	EACH_WORLD(w, 3, NULL) {
		struct treaty_tx *tx = at_desk_begin(&w.desk);

		create_tables(&w, "a int", "7");
		assert_int_equal(treaty_at_begin(w.at), OK);
		world_exec(&w, "SAVEPOINT s", OK);
		world_exec(&w, "DELETE FROM t", OK);
		world_exec(&w, "ROLLBACK TO SAVEPOINT s", OK);
		world_exec(&w, "DELETE FROM m", OK);
		assert_int_equal(treaty_at_commit(w.at), OK);
		world_sql(&w, "DROP TABLE t");
		expect_undone(&w, at_desk_rollback(&w.desk, tx));
	}
}

static void test_a_replaced_type_leaves_no_stale_statement(void **state)
{
	static const char *const types[] = {
		"CREATE TYPE state AS ENUM ('new', 'sent')",
		"CREATE DOMAIN state AS text",
		"CREATE DOMAIN state AS varchar(9)",
	};
	const struct treaty_value param = { TREATY_TEXT, "new", 3, 0 };
	struct at_world w;

	(void)state;
	world_open_on(&w, PG, NULL);
	world_sql(&w, "CREATE TYPE state AS ENUM ('new', 'lost')");
	create_tables(&w, "s state", "'new'");
	for (size_t i = 0;; i++) {
		for (int warm = 0; warm < 3; warm++) {
			struct treaty_tx *tx = at_desk_begin(&w.desk);

			if (treaty_at_exec(
				    w.at,
				    "UPDATE m SET s = NULL WHERE id = 1 AND s = $1",
				    &param, 1, NULL) != OK)
				fail_msg("%s", treaty_last_error());
			assert_int_equal(
				world_count(&w, "SELECT count(s) FROM m"), 1);
			expect_undone(&w, at_desk_rollback(&w.desk, tx));
		}
		if (i == ARRAY_LEN(types))
			break;
		world_sql(&w, "ALTER TYPE state RENAME TO state_old");
		world_sql(&w, types[i]);
		run_on_both(
			&w,
			"ALTER TABLE @ ALTER s TYPE state USING s::text::state");
		world_sql(&w, "DROP TYPE state_old");
	}
	world_close(&w);
}

/* ---- DDL that is still running ---- */

/* DDL that locks its first table and then waits for a reader of the table zz. */
struct blocked_ddl {
	struct db *migrator, *reader, *observer;
	const char *sql;
	pthread_t runner, releaser;
	int rc;
};

static void await_waiters(struct blocked_ddl *d, int64_t n)
{
	const char *sql =
		db_dialect(d->observer) == DIALECT_POSTGRES
			? "SELECT count(*) FROM pg_locks WHERE NOT granted"
			: "SELECT count(*) FROM information_schema.PROCESSLIST WHERE STATE = 'Waiting for table metadata lock'";
	const uint64_t deadline_ms = clock_ms() + 30000;

	while (sql_number(d->observer, sql) < n && clock_ms() < deadline_ms)
		clock_sleep_ms(5);
}

static void *run_ddl(void *arg)
{
	struct blocked_ddl *d = arg;

	d->rc = db_command(d->migrator, d->sql);
	return NULL;
}

static void *release_when_treaty_waits(void *arg)
{
	struct blocked_ddl *d = arg;

	await_waiters(d, 2);
	REQUIRE(db_rollback(d->reader) == OK);
	return NULL;
}

static void start_ddl(struct blocked_ddl *d, struct at_world *w,
		      const char *sql)
{
	*d = (struct blocked_ddl){ .migrator = sql_open(w->dsn),
				   .reader = sql_open(w->dsn),
				   .observer = sql_open(w->dsn),
				   .sql = sql };
	assert_int_equal(db_command(d->migrator,
				    w->dialect == DIALECT_POSTGRES
					    ? "SET lock_timeout = 0"
					    : "SET lock_wait_timeout = 600"),
			 OK);
	assert_int_equal(db_begin(d->reader), OK);
	(void)sql_number(d->reader, "SELECT count(*) FROM zz");
	assert_int_equal(pthread_create(&d->runner, NULL, run_ddl, d), 0);
	await_waiters(d, 1);
}

static void finish_ddl(struct blocked_ddl *d)
{
	db_free(d->reader);
	assert_int_equal(pthread_join(d->runner, NULL), 0);
	assert_int_equal(d->rc, OK);
	db_free(d->migrator);
	db_free(d->observer);
}

static void test_both_phases_wait_for_ddl(void **state)
{
	static const char *const ddl[] = {
		[PG] = "DO 'BEGIN ALTER TABLE m ALTER a TYPE numeric(12,4); LOCK zz; END'",
		[MY] = "RENAME TABLE m TO old, zz TO m, old TO zz",
	};
	struct blocked_ddl d;
	struct at_world w;

	(void)state;
	for (int phase = 1; phase <= 2; phase++)
		EACH_WORLD(w, 2, NULL) {
			struct treaty_tx *tx = at_desk_begin(&w.desk);
			unsigned unfinished;

			create_tables(&w, "a numeric(10,2)", "7");
			if (phase == 2)
				world_exec(&w, "UPDATE m SET n = 0", OK);
			world_sql(
				&w,
				"DROP TABLE IF EXISTS zz;\n"
				"CREATE TABLE zz (id int PRIMARY KEY, n int, a numeric(12,4));\n"
				"INSERT INTO zz SELECT * FROM m");
			world_sql(
				&w,
				which == PG
					? "ALTER TABLE twin ALTER a TYPE numeric(12,4)"
					: "ALTER TABLE twin MODIFY a numeric(12,4)");
			start_ddl(&d, &w, ddl[which]);
			assert_int_equal(
				pthread_create(&d.releaser, NULL,
					       release_when_treaty_waits, &d),
				0);
			if (phase == 1) {
				assert_int_equal(treaty_at_begin(w.at), OK);
				world_exec(&w, "UPDATE t SET n = 0", OK);
				world_exec(&w, "UPDATE m SET n = 0", OK);
				assert_int_equal(treaty_at_commit(w.at), OK);
			}
			unfinished = at_desk_rollback(&w.desk, tx);
			assert_int_equal(pthread_join(d.releaser, NULL), 0);
			finish_ddl(&d);
			if (unfinished > 0 && strstr(w.desk.error, "timeout"))
				unfinished = at_desk_again(&w.desk, tx,
							   RESOLVE_NONE, "");
			expect_undone(&w, unfinished);
		}
}

/* Without PROCESS, foreign keys come from a view that skips the tables which DDL holds. */
static void test_a_foreign_key_that_ddl_hides_is_not_taken_as_missing(
	void **state)
{
	struct at_world w, limited;
	struct blocked_ddl d;
	struct treaty_tx *tx;
	struct buf dsn;

	(void)state;
	world_open_on(&w, MY, NULL);
	world_sql(
		&w,
		"DROP TABLE IF EXISTS zz;\nCREATE TABLE zz (id int);\n"
		"CREATE TABLE parent (id int PRIMARY KEY);\n"
		"CREATE TABLE child (id int PRIMARY KEY, p int,"
		" FOREIGN KEY (p) REFERENCES parent (id) ON DELETE CASCADE);\n"
		"CREATE USER limited@'127.0.0.1' IDENTIFIED BY 'x';\n"
		"GRANT SELECT, INSERT, UPDATE, DELETE, TRIGGER ON *.* TO limited@'127.0.0.1'");
	buf_init(&dsn, &mem_heap);
	buf_printf(&dsn, "mysql://limited:x%s", strchr(w.dsn, '@'));
	world_open(&limited, buf_text(&dsn), NULL);
	buf_fini(&dsn);
	tx = at_desk_begin(&limited.desk);
	world_exec(&limited, "INSERT INTO parent VALUES (1)", OK);
	world_sql(&w, "INSERT INTO child VALUES (1, 1)");
	start_ddl(&d, &w, "RENAME TABLE child TO child2, zz TO zz2");
	assert_int_equal(at_desk_rollback(&limited.desk, tx), 1);
	finish_ddl(&d);
	assert_non_null(strstr(limited.desk.error,
			       db_is_mariadb(w.eye) ? "DDL hides" : "timeout"));
	assert_int_equal(at_desk_again(&limited.desk, tx, RESOLVE_NONE, ""), 1);
	assert_non_null(strstr(limited.desk.detail, "rows of child2 refer"));
	world_close(&limited);
	world_close(&w);
}

/* ---- writes that could not be undone ---- */

static void test_an_identity_is_not_drawn_again(void **state)
{
	static const char *const writes[] = {
		"UPDATE m SET place = DEFAULT WHERE id = 1",
		"UPDATE m SET (n, place) = (1, DEFAULT)",
		"INSERT INTO m (id) VALUES (1) ON CONFLICT (id) DO UPDATE SET place = DEFAULT",
		"WITH u AS (UPDATE m SET PLACE = DEFAULT RETURNING id) SELECT * FROM u",
	};
	struct treaty_tx *tx;
	struct at_world w;

	(void)state;
	world_open_on(&w, PG, NULL);
	create_tables(&w, "place int GENERATED ALWAYS AS IDENTITY", "DEFAULT");
	tx = write_three_ways(&w, "DEFAULT");
	for (size_t i = 0; i < ARRAY_LEN(writes); i++)
		expect_refusal(&w, writes[i], "GENERATED ALWAYS");
	world_exec(&w, "UPDATE m SET n = DEFAULT", OK);
	expect_undone(&w, at_desk_rollback(&w.desk, tx));
	world_close(&w);
}

static void test_an_orphan_of_a_valid_foreign_key_keeps_its_reference(
	void **state)
{
	static const char *const writes[] = {
		"DELETE FROM m",
		"UPDATE m SET p = 1 WHERE id = 1",
		"INSERT INTO m (id) VALUES (1) ON CONFLICT (id) DO UPDATE SET p = NULL",
		"WITH d AS (DELETE FROM m RETURNING id) SELECT * FROM d",
		"DELETE FROM owner",
	};
	struct treaty_tx *tx;
	struct at_world w;

	(void)state;
	world_open_on(&w, PG, NULL);
	world_sql(
		&w,
		"CREATE TABLE parent (id bigint PRIMARY KEY);\nINSERT INTO parent VALUES (1);\n"
		"CREATE TABLE owner (id text PRIMARY KEY);\nINSERT INTO owner VALUES ('o')");
	create_tables(&w,
		      "p int REFERENCES parent DEFERRABLE INITIALLY DEFERRED,"
		      " o text REFERENCES owner ON DELETE CASCADE",
		      "1, 'o'");
	run_on_both(
		&w,
		"SET session_replication_role = replica;\n"
		"UPDATE @ SET p = 9 WHERE id = 1;\nRESET session_replication_role");
	tx = at_desk_begin(&w.desk);
	for (size_t i = 0; i < ARRAY_LEN(writes); i++)
		expect_refusal(&w, writes[i], "parent that does not exist");
	world_exec(&w, "UPDATE m SET n = 0, p = 9 WHERE id = 1", OK);
	world_sql(&w, "ALTER TABLE parent RENAME TO renamed");
	assert_int_equal(treaty_at_begin(w.at), OK);
	world_exec(&w, "UPDATE m SET p = 8 WHERE id = 2", OK);
	world_exec(&w, "DELETE FROM m WHERE id = 2", OK);
	assert_int_equal(treaty_at_commit(w.at), OK);
	expect_undone(&w, at_desk_rollback(&w.desk, tx));
	world_close(&w);
}

static void test_a_deferrable_primary_key_is_named_as_the_reason(void **state)
{
	struct at_world w;

	(void)state;
	world_open_on(&w, PG, NULL);
	world_sql(&w, "CREATE TABLE late (id int PRIMARY KEY DEFERRABLE)");
	(void)at_desk_begin(&w.desk);
	expect_refusal(&w, "SELECT * FROM late FOR UPDATE", "is DEFERRABLE");
	world_close(&w);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(test_a_renamed_column_is_followed),
		cmocka_unit_test(
			test_a_rename_hides_no_outside_edit_of_an_inserted_row),
		cmocka_unit_test(
			test_undo_columns_survive_an_outside_edit_and_a_new_type),
		cmocka_unit_test(
			test_text_keys_work_after_a_change_of_collation),
		cmocka_unit_test(test_a_connection_follows_a_change_of_type),
		cmocka_unit_test(test_stored_bytes_survive_widening),
		cmocka_unit_test(test_widened_columns_need_no_operator),
		cmocka_unit_test(
			test_added_and_dropped_columns_need_no_operator),
		cmocka_unit_test(
			test_a_deleted_row_never_loses_a_renamed_or_narrowed_value),
		cmocka_unit_test(
			test_a_table_rolled_back_to_a_savepoint_may_be_dropped),
		cmocka_unit_test(
			test_a_replaced_type_leaves_no_stale_statement),
		cmocka_unit_test(test_both_phases_wait_for_ddl),
		cmocka_unit_test(
			test_a_foreign_key_that_ddl_hides_is_not_taken_as_missing),
		cmocka_unit_test(test_an_identity_is_not_drawn_again),
		cmocka_unit_test(
			test_an_orphan_of_a_valid_foreign_key_keeps_its_reference),
		cmocka_unit_test(
			test_a_deferrable_primary_key_is_named_as_the_reason),
	};

	return cmocka_run_group_tests(tests, servers_up, servers_down);
}

#include "tests/live/support/at_world.h"

#include <pthread.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stdlib.h>
#include <unistd.h>

#include <cmocka.h>

/*
 * A statement that fails inside of BEGIN … COMMIT: what was done before it
 * stays, and nothing is committed that the application did not commit.
 */

struct step {
	int expected;
	const char *sql;
};

static void play(struct at_world *w, const struct step *steps, size_t n)
{
	struct treaty_tx *tx = at_desk_begin(&w->desk);

	for (size_t i = 0; i < n; i++)
		world_exec(w, steps[i].sql, steps[i].expected);
	assert_int_equal(at_desk_commit(&w->desk, tx), 0);
}

static void check(struct at_world *w, const char *expected)
{
	char *found = world_look(w, "SELECT id, n, s FROM t ORDER BY id");

	assert_string_equal(found, expected);
	free(found);
}

static void test_get_or_create_in_a_savepoint_keeps_the_rest(void **state)
{
	static const struct step steps[] = {
		{ OK, "BEGIN" },
		{ OK, "UPDATE t SET n = 11 WHERE id = 1" },
		{ OK, "SAVEPOINT s" },
		{ E_INVALID, "INSERT INTO t VALUES (1, 5, 'twice')" },
		{ OK, "ROLLBACK TO SAVEPOINT s" },
		{ OK, "UPDATE t SET n = 21 WHERE id = 2" },
		{ OK, "COMMIT" },
	};
	struct at_world w;

	(void)state;
	EACH_WORLD(w, 3, NULL) {
		play(&w, steps, ARRAY_LEN(steps));
		check(&w, "1|11|a\n2|21|b\n");
	}
}

static void test_a_savepoint_outside_the_global_transaction_drops_images(
	void **state)
{
	struct at_world w;

	(void)state;
	EACH_WORLD(w, 3, NULL) {
		struct treaty_tx *tx;

		at_desk_bind(NULL);
		world_exec(&w, "BEGIN", OK);
		world_exec(&w, "SAVEPOINT early", OK);
		tx = at_desk_begin(&w.desk);
		world_exec(&w, "UPDATE t SET n = 11 WHERE id = 1", OK);
		world_exec(&w, "ROLLBACK TO SAVEPOINT early", OK);
		world_exec(&w, "COMMIT", OK);
		world_sql(&w, "UPDATE t SET n = 11 WHERE id = 1");
		assert_int_equal(at_desk_rollback(&w.desk, tx), 0);
		check(&w, "1|11|a\n2|20|b\n");
	}
}

/* PostgreSQL's transaction has failed, by its own rules. */
static void test_an_ordinary_error_undoes_its_statement_only(void **state)
{
	static const struct step steps[] = {
		{ OK, "BEGIN" },
		{ OK, "UPDATE t SET n = 11 WHERE id = 1" },
		{ E_INVALID, "INSERT INTO t VALUES (1, 5, 'twice')" },
		{ E_INVALID, "INSERT INTO t SELECT 1, 5, 'again'" },
		{ OK, "UPDATE t SET n = 21 WHERE id = 2" },
		{ OK, "COMMIT" },
	};
	struct at_world w;

	(void)state;
	EACH_WORLD(w, 3, NULL) {
		if (w.dialect == DIALECT_POSTGRES)
			continue;
		play(&w, steps, ARRAY_LEN(steps));
		check(&w, "1|11|a\n2|21|b\n");
	}
}

static void test_a_refusal_changes_nothing_else(void **state)
{
	static const struct step steps[] = {
		{ OK, "BEGIN" },
		{ OK, "UPDATE t SET n = 11 WHERE id = 1" },
		{ E_UNSUPPORTED, "DROP TABLE t" },
		{ E_UNSUPPORTED, "UPDATE t SET id = 7 WHERE id = 1" },
		{ OK, "UPDATE t SET n = 21 WHERE id = 2" },
		{ OK, "ROLLBACK" },
	};
	struct at_world w;

	(void)state;
	EACH_WORLD(w, 3, NULL) {
		play(&w, steps, ARRAY_LEN(steps));
		check(&w, "1|10|a\n2|20|b\n");
	}
}

/* MariaDB tells only afterwards that two rows of the statement met. */
static void test_a_refusal_that_comes_late_takes_its_rows_along(void **state)
{
	static const struct step steps[] = {
		{ OK, "BEGIN" },
		{ OK, "UPDATE t SET n = 11 WHERE id = 1" },
		{ E_UNSUPPORTED, "INSERT INTO t VALUES (5, 1, 'x'), (5, 2, 'y')"
				 " ON DUPLICATE KEY UPDATE n = 0" },
		{ OK, "UPDATE t SET n = 21 WHERE id = 2" },
		{ OK, "COMMIT" },
	};
	struct at_world w;

	(void)state;
	world_open_on(&w, 1, NULL);
	play(&w, steps, ARRAY_LEN(steps));
	check(&w, "1|11|a\n2|21|b\n");
	world_close(&w);
}

static void test_a_failed_transaction_ends_with_its_rollback(void **state)
{
	static const struct step steps[] = {
		{ OK, "BEGIN" },
		{ OK, "UPDATE t SET n = 11 WHERE id = 1" },
		{ E_INVALID, "SELECT no_such_column FROM t" },
		{ OK, "ROLLBACK" },
		{ OK, "UPDATE t SET n = 21 WHERE id = 2" },
	};
	struct at_world w;

	(void)state;
	EACH_WORLD(w, 3, NULL) {
		play(&w, steps, ARRAY_LEN(steps));
		check(&w, "1|10|a\n2|21|b\n");
	}
}

/* ---- a deadlock ---- */

/* The other transaction has row 2 and much besides; it wants row 1. */
static void *want_row_1(void *eye)
{
	struct db_stmt stmt = { .sql = BYTES("UPDATE t SET n = 99 "
					     "WHERE id = 1") };
	struct db_result r;
	struct arena arena;
	int rc;

	arena_init(&arena, &mem_heap, 0);
	rc = db_exec(eye, &stmt, &arena, &r);
	arena_fini(&arena);
	return rc == OK ? eye : NULL;
}

static void test_after_a_deadlock_nothing_goes_on_by_itself(void **state)
{
	struct treaty_tx *tx;
	struct at_world w;
	pthread_t thread;
	void *done;

	(void)state;
	world_open_on(&w, 1, NULL);
	world_sql(&w,
		  "INSERT INTO t VALUES (3, 1, ''), (4, 1, ''), (5, 1, '')");
	tx = at_desk_begin(&w.desk);
	world_exec(&w, "BEGIN", OK);
	world_exec(&w, "UPDATE t SET n = 11 WHERE id = 1", OK);
	assert_int_equal(db_begin(w.eye), OK);
	world_sql(&w, "UPDATE t SET n = 99 WHERE id > 1");
	assert_int_equal(pthread_create(&thread, NULL, want_row_1, w.eye), 0);
	/* Whoever comes second, the lighter one is the victim: ours. */
	world_exec(&w, "UPDATE t SET n = 12 WHERE id = 2", E_DEADLOCK);
	assert_int_equal(pthread_join(thread, &done), 0);
	assert_non_null(done);
	assert_int_equal(db_rollback(w.eye), OK);
	/* The server would run this one by itself, and commit it. */
	world_exec(&w, "UPDATE t SET n = 13 WHERE id = 3", E_STATE);
	world_exec(&w, "COMMIT", E_STATE);
	world_exec(&w, "BEGIN", OK);
	world_exec(&w, "UPDATE t SET n = 14 WHERE id = 4", OK);
	world_exec(&w, "COMMIT", OK);
	assert_int_equal(at_desk_commit(&w.desk, tx), 0);
	check(&w, "1|10|a\n2|20|b\n3|1|\n4|14|\n5|1|\n");
	world_close(&w);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(
			test_a_savepoint_outside_the_global_transaction_drops_images),
		cmocka_unit_test(
			test_get_or_create_in_a_savepoint_keeps_the_rest),
		cmocka_unit_test(
			test_an_ordinary_error_undoes_its_statement_only),
		cmocka_unit_test(test_a_refusal_changes_nothing_else),
		cmocka_unit_test(
			test_a_refusal_that_comes_late_takes_its_rows_along),
		cmocka_unit_test(
			test_a_failed_transaction_ends_with_its_rollback),
		cmocka_unit_test(
			test_after_a_deadlock_nothing_goes_on_by_itself),
	};

	return cmocka_run_group_tests(tests, servers_up, servers_down);
}

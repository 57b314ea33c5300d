#include "base/os/clock.h"
#include "tests/live/support/at_world.h"

#include <setjmp.h>
#include <stdarg.h>

#include <cmocka.h>

/*
 * SELECT … FOR UPDATE among other global transactions: SKIP LOCKED leaves out
 * their rows, NOWAIT fails at once, and a join locks what it says.
 */

static void check_ids(struct at_world *w, const char *sql, const char *ids)
{
	struct treaty_result *r = NULL;
	struct buf found;
	int rc = treaty_at_exec(w->at, sql, NULL, 0, &r);

	if (rc != OK)
		fail_msg("%s: %s", sql, treaty_at_error(w->at)->message);
	buf_init(&found, &mem_heap);
	for (size_t i = 0; i < treaty_result_rows(r); i++)
		buf_printf(&found, "%s ", treaty_result_text(r, i, 0));
	if (strcmp(buf_text(&found), ids) != 0)
		fail_msg("%s: \"%s\", not \"%s\"", sql, buf_text(&found), ids);
	buf_fini(&found);
	treaty_result_free(r);
}

static void skip_what_others_hold(bool beside_seata)
{
	struct treaty_tx *holder, *mine;
	struct at_world w;

	EACH_WORLD(w, 2, NULL) {
		w.desk.beside_seata = beside_seata;
		world_sql(&w, "INSERT INTO t VALUES (3, 30, 'c')");
		holder = at_desk_begin(&w.desk);
		world_exec(&w, "UPDATE t SET n = 11 WHERE id = 1", OK);
		mine = at_desk_begin(&w.desk);
		check_ids(
			&w,
			"SELECT id FROM t ORDER BY id LIMIT 1 FOR UPDATE SKIP LOCKED",
			"2 ");
		check_ids(&w,
			  "SELECT id FROM t ORDER BY id FOR UPDATE SKIP LOCKED",
			  "2 3 ");
		check_ids(
			&w,
			"SELECT id FROM t WHERE id = 1 FOR UPDATE SKIP LOCKED",
			"");
		world_exec(&w, "BEGIN", OK);
		world_exec(&w, "UPDATE t SET n = 21 WHERE id = 2", OK);
		check_ids(
			&w,
			"SELECT id FROM t ORDER BY id LIMIT 2 FOR UPDATE SKIP LOCKED",
			"2 3 ");
		world_exec(&w, "COMMIT", OK);
		assert_int_equal(at_desk_rollback(&w.desk, mine), 0);
		assert_int_equal(at_desk_rollback(&w.desk, holder), 0);
		assert_int_equal(world_sum(&w), 60);
	}
}

static void test_skip_locked_leaves_out_what_others_hold(void **state)
{
	(void)state;
	skip_what_others_hold(false);
	skip_what_others_hold(true); /* rows have two keys there */
}

/* A queue's worker: the statement takes a job and says which. */
static void test_a_worker_takes_a_job_that_nobody_holds(void **state)
{
	static const char take[] =
		"UPDATE t SET s = 'taken' WHERE id = (SELECT id FROM t WHERE s <> 'taken' AND n < 100 ORDER BY id LIMIT 1 FOR UPDATE SKIP LOCKED)";
	static const char few[] =
		"UPDATE t SET s = 'few' WHERE t.id IN (SELECT id FROM t AS q WHERE q.s <> 'taken' FOR UPDATE SKIP LOCKED)";
	const struct treaty_at_options o = { .lock_wait_ms = 20000 };
	struct treaty_tx *holder, *mine;
	struct at_world w;

	(void)state;
	EACH_WORLD(w, 2, &o) {
		uint64_t start;

		world_sql(&w,
			  "INSERT INTO t VALUES (3, 30, 'c'), (4, 40, 'd')");
		holder = at_desk_begin(&w.desk);
		world_exec(&w, "UPDATE t SET n = 11 WHERE id = 1", OK);
		mine = at_desk_begin(&w.desk);
		start = clock_ms();
		world_exec(&w, take, OK);
		assert_int_equal(
			world_count(&w, "SELECT id FROM t WHERE s = 'taken'"),
			2);
		world_exec(&w, "BEGIN", OK);
		world_exec(&w, take, OK);
		world_exec(&w, "COMMIT", OK);
		assert_int_equal(
			world_count(&w,
				    "SELECT sum(id) FROM t WHERE s = 'taken'"),
			5);
		world_exec(&w, few, OK);
		assert_int_equal(
			world_count(&w, "SELECT id FROM t WHERE s = 'few'"), 4);
		assert_true(clock_ms() - start < 10000);
		/* Nothing is left for it. */
		world_exec(&w, "UPDATE t SET s = 'taken' WHERE s = 'few'", OK);
		world_exec(&w, take, OK);
		assert_int_equal(at_desk_rollback(&w.desk, mine), 0);
		assert_int_equal(at_desk_rollback(&w.desk, holder), 0);
		assert_int_equal(
			world_count(&w, "SELECT count(*) FROM t"
					" WHERE s IN ('a', 'b', 'c', 'd')"),
			4);
	}
}

static void test_nowait_fails_at_once(void **state)
{
	const struct treaty_at_options o = { .lock_wait_ms = 20000 };
	struct treaty_tx *holder, *mine;
	struct at_world w;

	(void)state;
	EACH_WORLD(w, 2, &o) {
		uint64_t start;

		holder = at_desk_begin(&w.desk);
		world_exec(&w, "UPDATE t SET n = 11 WHERE id = 1", OK);
		mine = at_desk_begin(&w.desk);
		start = clock_ms();
		world_exec(&w,
			   "SELECT id FROM t WHERE id = 1 FOR UPDATE NOWAIT",
			   E_CONFLICT);
		world_exec(&w,
			   "SELECT id FROM t WHERE id = 2 FOR UPDATE NOWAIT",
			   OK);
		assert_true(clock_ms() - start < 10000);
		assert_int_equal(at_desk_rollback(&w.desk, mine), 0);
		assert_int_equal(at_desk_commit(&w.desk, holder), 0);
	}
}

static void test_a_join_is_checked_for_what_it_locks(void **state)
{
	const struct treaty_at_options o = { .lock_wait_ms = 1 };
	struct treaty_tx *holder, *mine;
	struct at_world w;

	(void)state;
	EACH_WORLD(w, 2, &o) {
		holder = at_desk_begin(&w.desk);
		world_exec(&w, "UPDATE t SET n = 11 WHERE id = 1", OK);
		mine = at_desk_begin(&w.desk);
		world_exec(
			&w,
			"SELECT a.id FROM t a JOIN t b ON b.id = a.id + 1 FOR UPDATE",
			E_TIMEOUT);
		if (w.dialect == DIALECT_POSTGRES) {
			world_exec(
				&w,
				"SELECT a.id FROM t a JOIN t b ON b.id = a.id + 1 FOR UPDATE OF a",
				E_TIMEOUT);
			check_ids(
				&w,
				"SELECT a.id FROM t a JOIN t b ON b.id = a.id + 1 FOR UPDATE OF b",
				"1 ");
		}
		assert_int_equal(at_desk_rollback(&w.desk, mine), 0);
		assert_int_equal(at_desk_commit(&w.desk, holder), 0);
	}
}

/* ---- a write in autocommit that meets a held row ---- */

static struct {
	struct at_link desk;
	uint64_t waits_ms[16];
	size_t n;
	int refusal;
} registrations;

/* The first registration finds the row held, and cannot wait for it. */
static int refuse_once(void *ctx, struct treaty_tx *tx,
		       const struct agent_branch *branch, uint64_t *id,
		       struct agent_conflict *conflict)
{
	registrations.waits_ms[registrations.n++] = branch->wait_ms;
	if (registrations.n > 1)
		return registrations.desk.enlist(ctx, tx, branch, id, conflict);
	memcpy(conflict->holder, "other:1:1", sizeof "other:1:1");
	return registrations.refusal;
}

static void check_waits_after(int refusal, int n_databases)
{
	struct at_world w;

	registrations.refusal = refusal;
	EACH_WORLD(w, n_databases, NULL) {
		struct treaty_tx *tx = at_desk_begin(&w.desk);

		registrations.desk = w.at->link;
		registrations.n = 0;
		w.at->link.enlist = refuse_once;
		for (int i = 0; i < 10; i++)
			world_exec(&w, "UPDATE t SET n = n + 1 WHERE id = 1",
				   OK);
		assert_int_equal(registrations.n, 11);
		for (size_t i = 0; i < registrations.n; i++)
			assert_int_equal(registrations.waits_ms[i],
					 w.dialect != DIALECT_SQLITE &&
							 (i == 0 || i > 8)
						 ? 20
						 : 0);
		assert_int_equal(world_sum(&w), 40);
		assert_int_equal(at_desk_rollback(&w.desk, tx), 0);
		assert_int_equal(world_sum(&w), 30);
	}
}

/* The wait may have blocked the holder, so the next attempts give their rows up. */
static void test_a_write_waits_with_its_rows_unless_that_failed(void **state)
{
	(void)state;
	check_waits_after(E_TIMEOUT, 3);
}

static void test_a_full_queue_of_waiters_sends_a_write_outside(void **state)
{
	(void)state;
	check_waits_after(E_LIMIT, 2);
}

int main(void)
{
	static const struct CMUnitTest tests[] = {
		cmocka_unit_test(
			test_a_write_waits_with_its_rows_unless_that_failed),
		cmocka_unit_test(
			test_a_full_queue_of_waiters_sends_a_write_outside),
		cmocka_unit_test(test_skip_locked_leaves_out_what_others_hold),
		cmocka_unit_test(test_a_worker_takes_a_job_that_nobody_holds),
		cmocka_unit_test(test_nowait_fails_at_once),
		cmocka_unit_test(test_a_join_is_checked_for_what_it_locks),
	};

	return cmocka_run_group_tests(tests, servers_up, servers_down);
}

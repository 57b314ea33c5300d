#include "tests/live/support/at_world.h"

#include <setjmp.h>
#include <stdarg.h>
#include <unistd.h>

#include <cmocka.h>

/* InnoDB starts a transaction's snapshot at its first plain read. Treaty's catalog
 * queries must not start it earlier. Valid on MySQL, too (SERVERS_MARIADB). */

enum { MARIADB = 1 };

static void assert_no_snapshot_after(struct at_world *w, const char *sql)
{
	const struct db_stmt read = { .sql = BYTES("SELECT 1 FROM payment") };
	struct treaty_tx *tx = at_desk_begin(&w->desk);
	struct arena arena;
	struct db_result r;

	world_sql(
		w,
		"CREATE TABLE IF NOT EXISTS payment (id int PRIMARY KEY);\nDELETE FROM payment");
	world_exec(w, "BEGIN", OK);
	world_exec(w, sql, OK);
	world_sql(w, "INSERT INTO payment VALUES (1)");
	arena_init(&arena, &mem_heap, 0);
	assert_int_equal(db_exec(w->at->db, &read, &arena, &r), OK);
	if (r.n_rows != 1)
		fail_msg("%s started the snapshot", sql);
	arena_fini(&arena);
	world_exec(w, "COMMIT", OK);
	assert_int_equal(at_desk_rollback(&w->desk, tx), 0);
	assert_int_equal(world_sum(w), 30);
}

static void test_locks_and_writes_start_no_snapshot(void **state)
{
	static const struct treaty_at_options options = { .no_thread = true };
	static const char *const statements[] = {
		"SELECT ascii(s) FROM t WHERE id = 1 FOR UPDATE",
		"UPDATE t SET n = 0 WHERE id = 1",
		"DELETE FROM t WHERE id = 2",
		"INSERT INTO t (id, n) VALUES (3, 1)",
		"INSERT INTO t (id) VALUES (1) ON DUPLICATE KEY UPDATE n = 0",
	};

	(void)state;
	for (size_t i = 0; i < ARRAY_LEN(statements); i++) {
		struct at_world w;

		world_open_on(&w, MARIADB, &options);
		assert_no_snapshot_after(&w, statements[i]);
		if (i == 0) {
			usleep(CACHE_EXPIRY_MS * 1100);
			assert_no_snapshot_after(&w, statements[i]);
		}
		world_close(&w);
	}
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(test_locks_and_writes_start_no_snapshot),
	};

	return cmocka_run_group_tests(tests, servers_up, servers_down);
}

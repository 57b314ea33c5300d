#include "tests/live/support/at_world.h"

#include "base/log.h"

#include <setjmp.h>
#include <stdarg.h>
#include <string.h>
#include <unistd.h>

#include <cmocka.h>

/* InnoDB starts a transaction's snapshot at its first plain read. Treaty's own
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

static void test_reads_of_other_tables_start_no_snapshot(void **state)
{
	static const struct treaty_at_options options = { .no_thread = true };
	static const char *const statements[] = {
		"DELETE FROM part WHERE id = 7",
		"UPDATE part SET t = 2 WHERE id = 7",
		"DELETE FROM t WHERE id = 1",
		"UPDATE t SET n = 0 WHERE id IN (SELECT t FROM part)",
		"UPDATE t SET n = (SELECT max(id) FROM part) WHERE id = 1",
		"DELETE FROM t WHERE NOT EXISTS (SELECT 1 FROM part WHERE part.t = t.id)",
		"UPDATE t JOIN (SELECT max(t) m FROM part) p ON p.m = t.id SET n = 0",
	};
	struct at_world w;

	(void)state;
	world_open_on(&w, MARIADB, &options);
	world_sql(&w, "CREATE TABLE part (id int PRIMARY KEY, t int,"
		      " FOREIGN KEY (t) REFERENCES t (id) ON DELETE CASCADE);\n"
		      "INSERT INTO part VALUES (7, 1)");
	for (size_t i = 0; i < ARRAY_LEN(statements); i++)
		assert_no_snapshot_after(&w, statements[i]);
	world_sql(&w, "DROP TABLE part");
	world_close(&w);
}

static void count_warning(void *ctx, struct bytes line)
{
	const struct bytes text = BYTES("snapshot early");

	if (memmem(line.data, line.len, text.data, text.len))
		++*(int *)ctx;
}

static void test_a_session_unlike_phase_two_is_reported_once(void **state)
{
	static const struct treaty_at_options options = { .no_thread = true };
	static int warnings;

	(void)state;
	for (int differs = 0; differs <= 1; differs++) {
		struct treaty_tx *tx;
		struct at_world w;

		world_open_on(&w, MARIADB, &options);
		log_set_sink(count_warning, &warnings);
		if (differs)
			world_exec(&w, "SET foreign_key_checks = 0", OK);
		tx = at_desk_begin(&w.desk);
		world_exec(&w, "BEGIN", OK);
		world_exec(&w, "UPDATE t SET n = 0 WHERE id = 1", OK);
		world_exec(&w, "DELETE FROM t WHERE id = 2", OK);
		world_exec(&w, "COMMIT", OK);
		assert_int_equal(at_desk_rollback(&w.desk, tx), 0);
		log_set_sink(NULL, NULL);
		assert_int_equal(warnings, differs && !db_is_mariadb(w.eye));
		world_close(&w);
	}
}

static void test_a_write_that_needs_a_plain_read_is_reported_once(void **state)
{
	static const struct treaty_at_options options = { .no_thread = true };
	static const char upsert[] =
		"INSERT INTO t (id) SELECT 1 FROM DUAL ON DUPLICATE KEY UPDATE t.n = t.n + 1";
	static int warnings;
	struct treaty_tx *tx;
	struct at_world w;

	(void)state;
	world_open_on(&w, MARIADB, &options);
	log_set_sink(count_warning, &warnings);
	tx = at_desk_begin(&w.desk);
	world_exec(&w, upsert, OK);
	assert_int_equal(warnings, 0);
	world_exec(&w, "BEGIN", OK);
	world_exec(&w, upsert, OK);
	world_exec(&w, upsert, OK);
	world_exec(&w, "COMMIT", OK);
	assert_int_equal(at_desk_rollback(&w.desk, tx), 0);
	log_set_sink(NULL, NULL);
	assert_int_equal(warnings, 1);
	world_close(&w);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(test_locks_and_writes_start_no_snapshot),
		cmocka_unit_test(test_reads_of_other_tables_start_no_snapshot),
		cmocka_unit_test(
			test_a_session_unlike_phase_two_is_reported_once),
		cmocka_unit_test(
			test_a_write_that_needs_a_plain_read_is_reported_once),
	};

	return cmocka_run_group_tests(tests, servers_up, servers_down);
}

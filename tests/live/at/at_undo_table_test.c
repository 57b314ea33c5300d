#include "tests/live/support/at_world.h"
#include "tests/live/support/live.h"
#include "tests/live/support/sql.h"

#include <setjmp.h>
#include <stdarg.h>

#include <cmocka.h>

/*
 * Which table an agent keeps its undo records in, beside services on Seata's client,
 * whose own one is called undo_log, too.
 */

static const struct treaty_at_options at_once = { .no_thread = true };

/* Seata's script has these columns on every database. */
#define SEATAS                                                                 \
	"CREATE TABLE undo_log (branch_id bigint NOT NULL, "                   \
	"xid varchar(128) NOT NULL, context varchar(128) NOT NULL, "           \
	"rollback_info varchar(99) NOT NULL, log_status int NOT NULL, "        \
	"log_created timestamp NOT NULL, log_modified timestamp NOT NULL, "    \
	"UNIQUE (xid, branch_id))"

#define IN_UNDO_LOG "SELECT COUNT(*) FROM undo_log"
#define BESIDE      "SELECT COUNT(*) FROM treaty_undo_log WHERE log_status = 0"

static void update_and_undo(struct at_world *w, const char *records)
{
	struct treaty_tx *tx = at_desk_begin(&w->desk);

	world_exec(w, "UPDATE t SET n = n + 1", OK);
	assert_int_equal(world_count(w, records), 1);
	assert_int_equal(world_sum(w), 32);
	assert_int_equal(at_desk_rollback(&w->desk, tx), 0);
	assert_int_equal(world_count(w, records), 0);
	assert_int_equal(world_sum(w), 30);
}

static void clean(struct at_world *w)
{
	world_sql(w, "DROP TABLE treaty_undo_log;\n"
		     "DROP TABLE treaty_undo_log_home");
}

static void test_seatas_table_is_left_alone(void **state)
{
	static const struct treaty_at_options named = { .no_thread = true,
							.undo_table =
								"undo_log" };
	struct at_world w, next;
	struct treaty_tx *tx;

	(void)state;
	EACH_WORLD(w, 3, &at_once) {
		world_sql(&w, "DROP TABLE undo_log;\n" SEATAS);
		world_open(&next, w.dsn, &at_once);
		update_and_undo(&next, BESIDE);
		assert_int_equal(world_count(&w, IN_UNDO_LOG), 0);
		tx = at_desk_begin(&next.desk);
		world_exec(&next, "DELETE FROM treaty_undo_log", E_UNSUPPORTED);
		assert_int_equal(at_desk_rollback(&next.desk, tx), 0);
		assert_int_equal(world_try(&w, &named), E_STATE);
		assert_non_null(strstr(treaty_last_error(), "Seata's client"));
		world_close(&next);

		/* Records may be left there when the other one goes. */
		world_sql(&w, "DROP TABLE undo_log");
		world_open(&next, w.dsn, &at_once);
		update_and_undo(&next, BESIDE);
		clean(&next);
		world_close(&next);
	}
}

static void test_its_own_table_stays_in_use(void **state)
{
	static const struct treaty_at_options beside = {
		.no_thread = true, .undo_table = "treaty_undo_log"
	};
	struct at_world w, next;

	(void)state;
	EACH_WORLD(w, 3, &at_once) {
		world_open(&next, w.dsn, &beside);
		update_and_undo(&next, BESIDE);
		world_close(&next);
		world_open(&next, w.dsn, &at_once);
		update_and_undo(&next, IN_UNDO_LOG);
		clean(&next);
		world_close(&next);
	}
}

/* Without the agent's thread, and on SQLite, a write notices the loss. */
static void test_a_dropped_table_is_no_proof_and_comes_back(void **state)
{
	struct treaty_tx *lost, *tx;
	struct at_world w;

	(void)state;
	EACH_WORLD(w, 3, &at_once) {
		lost = at_desk_begin(&w.desk);
		world_exec(&w, "UPDATE t SET n = n + 1", OK);
		world_sql(&w, "DROP TABLE undo_log;\nDROP TABLE undo_log_home");
		tx = at_desk_begin(&w.desk);
		world_exec(&w, "INSERT INTO t (id, n) VALUES (9, 9)",
			   E_INVALID);
		assert_non_null(
			strstr(treaty_at_error(w.at)->message, "migration"));
		world_exec(&w, "INSERT INTO t (id, n) VALUES (9, 9)", OK);
		assert_int_equal(at_desk_rollback(&w.desk, tx), 0);
		assert_int_equal(at_desk_rollback(&w.desk, lost), 1);
		assert_int_equal(world_sum(&w), 32);
	}
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(test_seatas_table_is_left_alone),
		cmocka_unit_test(test_its_own_table_stays_in_use),
		cmocka_unit_test(
			test_a_dropped_table_is_no_proof_and_comes_back),
	};

	return cmocka_run_group_tests(tests, servers_up, servers_down);
}

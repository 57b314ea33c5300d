#include "tests/live/support/at_world.h"
#include "tests/live/support/live.h"
#include "tests/live/support/sql.h"

#include <setjmp.h>
#include <stdarg.h>

#include <cmocka.h>

/*
 * In a Seata cluster a service is also told to undo what one with Seata's client did, and
 * the other way round. Neither may call that done, so each sees the other's record.
 */

static const struct treaty_at_options at_once = { .no_thread = true };
static const struct treaty_at_options joined = { .no_thread = true,
						 .resource = "jdbc:shop" };

#define SEATAS                                                                 \
	"DROP TABLE undo_log;\n"                                               \
	"CREATE TABLE undo_log (branch_id bigint NOT NULL, "                   \
	"xid varchar(128) NOT NULL, context varchar(128) NOT NULL, "           \
	"rollback_info varchar(99) NOT NULL, log_status int NOT NULL, "        \
	"log_created timestamp NOT NULL, log_modified timestamp NOT NULL, "    \
	"UNIQUE (xid, branch_id))"
#define GUARDS                                                                 \
	"SELECT COUNT(*) FROM undo_log WHERE log_status = 0 AND context = "    \
	"'serializer=treaty'"
#define DEFENCES                                                               \
	"SELECT (SELECT COUNT(*) FROM undo_log WHERE log_status = 1) + "       \
	"(SELECT COUNT(*) FROM treaty_undo_log WHERE log_status = 1)"
#define RECORDS "SELECT COUNT(*) FROM treaty_undo_log WHERE log_status = 0"

/* `w` joins the cluster; `first` has its desk. */
static void join(struct at_world *w, struct at_world *first)
{
	first->desk.joins_seata = true;
	world_sql(first, SEATAS);
	world_open_second(w, first, &joined);
}

static void leave(struct at_world *w)
{
	world_sql(w, "DROP TABLE undo_log;\nDROP TABLE treaty_undo_log;\n"
		     "DROP TABLE treaty_undo_log_home");
	world_close_second(w);
}

static struct treaty_tx *update(struct at_world *w, struct at_world *first)
{
	struct treaty_tx *tx = at_desk_begin(&first->desk);

	world_exec(w, "UPDATE t SET n = n + 1", OK);
	assert_int_equal(world_count(w, GUARDS), 1);
	assert_int_equal(world_count(w, RECORDS), 1);
	return tx;
}

static void test_a_record_has_a_row_that_others_see(void **state)
{
	struct at_world first, w;

	(void)state;
	EACH_WORLD(first, 3, &at_once) {
		join(&w, &first);
		assert_int_equal(
			at_desk_rollback(&first.desk, update(&w, &first)), 0);
		assert_int_equal(world_sum(&w), 30);
		assert_int_equal(world_count(&w, GUARDS), 0);
		assert_int_equal(
			at_desk_commit(&first.desk, update(&w, &first)), 0);
		assert_int_equal(world_sum(&w), 32);
		assert_int_equal(world_count(&w, GUARDS), 0);
		assert_int_equal(world_count(&w, RECORDS), 0);
		leave(&w);
	}
}

static void test_what_others_did_is_left_to_them(void **state)
{
	struct at_world first, w;
	struct treaty_tx *tx;

	(void)state;
	EACH_WORLD(first, 3, &at_once) {
		join(&w, &first);
		tx = update(&w, &first);
		/* As if one with Seata's client had done it. */
		world_sql(&w, "DELETE FROM treaty_undo_log;\n"
			      "UPDATE undo_log SET context = "
			      "'serializer=jackson'");
		assert_int_equal(at_desk_rollback(&first.desk, tx), 1);
		assert_non_null(strstr(first.desk.error, "Seata's client"));
		assert_int_equal(world_count(&w, DEFENCES), 0);
		assert_int_equal(world_sum(&w), 32);

		/* They have undone it; or it never came to its commit, and now
		 * must not. */
		world_sql(&w, "DELETE FROM undo_log");
		assert_int_equal(
			at_desk_again(&first.desk, tx, RESOLVE_NONE, NULL), 0);
		assert_int_equal(world_count(&w, DEFENCES), 2);
		leave(&w);
	}
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(test_a_record_has_a_row_that_others_see),
		cmocka_unit_test(test_what_others_did_is_left_to_them),
	};

	return cmocka_run_group_tests(tests, servers_up, servers_down);
}

#include "rm-agent/agent.h"
#include "tests/fakes/asserts.h"
#include "tests/fakes/coordinator.h"

#include <sqlite3.h>

#include <treaty/msg.h>

/* When the agent reserves a message's place, and what it does if that fails.
 * tests/live/modes/msg_order_test.c shows the resulting order. */

struct rig {
	struct fake_coordinator fake;
	struct treaty *t;
	sqlite3 *db;
	struct treaty_msg *m;
	enum fake_verdict verdict; /* on a reserve */
	struct msg reply;
};

static enum fake_verdict answer(void *ctx, const struct msg *m,
				struct msg *reply)
{
	const struct rig *r = ctx;

	if (m->type != MSG_RESERVE)
		return FAKE_DEFAULT;
	*reply = r->reply;
	reply->type = MSG_REPLY;
	return r->verdict;
}

static void rig_start(struct rig *r, const char *key)
{
	const struct treaty_msg_options message = { .size = sizeof message,
						    .producer = "shop" };
	const struct treaty_msg_delivery d = { .size = sizeof d,
					       .to = "points",
					       .key = key };
	struct treaty_options o;

	r->fake.answer = answer;
	r->fake.ctx = r;
	fake_start(&r->fake);
	treaty_options_init(&o, sizeof o);
	o.address = r->fake.address;
	o.application = "shop";
	o.request_timeout_ms = r->verdict == FAKE_SILENCE ? 1500 : PATIENCE_MS;
	OKAY(treaty_open(&r->t, &o));
	assert_true(fake_wait(&r->fake, MSG_HELLO, 1));
	assert_int_equal(sqlite3_open(":memory:", &r->db), SQLITE_OK);
	OKAY(treaty_barrier_create_sqlite(r->db, NULL));
	OKAY(treaty_msg_prepare(r->t, &message, &r->m));
	OKAY(treaty_msg_add(r->m, &d, NULL));
}

static int create_table(void *ctx, struct sqlite3 *db)
{
	(void)ctx;
	return sqlite3_exec(db, "CREATE TABLE sold (n)", NULL, NULL, NULL);
}

/* Runs the local transaction and stops the rig. The database and the coordinator
 * must agree with the result. */
static int run_local(struct rig *r)
{
	int rc = treaty_msg_local_sqlite(r->m, r->db, create_table, NULL);
	bool committed = sqlite3_exec(r->db, "SELECT * FROM sold", NULL, NULL,
				      NULL) == SQLITE_OK;

	assert_int_equal(committed, rc == TREATY_OK);
	assert_true(
		fake_wait(&r->fake, committed ? MSG_COMMIT : MSG_ROLLBACK, 1));
	assert_int_equal(
		fake_seen(&r->fake, committed ? MSG_ROLLBACK : MSG_COMMIT), 0);
	treaty_msg_free(r->m);
	OKAY(treaty_close(r->t));
	fake_stop(&r->fake);
	sqlite3_close(r->db);
	return rc;
}

static void test_only_a_key_costs_a_round_trip(void **state)
{
	struct rig plain = { .verdict = FAKE_REPLY };
	struct rig keyed = { .verdict = FAKE_REPLY };

	(void)state;
	rig_start(&plain, NULL);
	OKAY(treaty_msg_reserve(plain.m));
	OKAY(run_local(&plain));
	assert_int_equal(fake_seen(&plain.fake, MSG_RESERVE), 0);
	rig_start(&keyed, "user 7");
	OKAY(run_local(&keyed));
	assert_int_equal(fake_seen(&keyed.fake, MSG_RESERVE), 1);
}

/* None of these may look like a commit with an unknown outcome. */
static void test_without_a_place_nothing_is_committed(void **state)
{
	struct rig silent = { .verdict = FAKE_SILENCE };
	struct rig lost = { .verdict = FAKE_REPLY,
			    .reply.err = (uint64_t)-E_UNKNOWN };
	struct rig dropped = { .verdict = FAKE_REPLY,
			       .reply = { .err = (uint64_t)-E_STATE,
					  .status = GTX_ROLLBACKED } };

	(void)state;
	rig_start(&silent, "user 7");
	assert_int_equal(run_local(&silent), TREATY_E_TIMEOUT);
	rig_start(&lost, "user 7");
	assert_int_equal(run_local(&lost), TREATY_E_NOTFOUND);
	rig_start(&dropped, "user 7");
	assert_int_equal(run_local(&dropped), TREATY_E_ROLLED_BACK);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(test_only_a_key_costs_a_round_trip),
		cmocka_unit_test(test_without_a_place_nothing_is_committed),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}

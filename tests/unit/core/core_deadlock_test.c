#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "base/wire/row_name.h"
#include "base/wire/wait_report.h"
#include "tests/fakes/desk.h"

/* The rules by which the deadlock detector ends a wait. tests/sim has its timing. */

#define NEW_CLIENT (WAIT_CAN_END | WAIT_IS_CONFLICT | WAIT_CLAIMS)

/* Two transactions in a cycle: each has an idle caller, whose row the other's callee wants. */
enum { OLD_CALLER, OLD_CALLEE, YOUNG_CALLER, YOUNG_CALLEE, SPARE, SESSIONS };

struct deadlock_scene {
	struct desk *d;
	struct bytes old, young;
	struct wait_row rows[SESSIONS];
	uint64_t token;
	struct bytes missed;
	struct wait_verdict last;
	bool sees_all;
};

static struct wait_row session(unsigned index, struct bytes xid, int blocker)
{
	return (struct wait_row){
		.state = blocker < 0 ? WAIT_IDLE : WAIT_BLOCKED,
		.flags = NEW_CLIENT,
		.session = 10 + index,
		.blocker = blocker < 0 ? 0 : 10 + (uint64_t)blocker,
		.for_ms = 1000,
		.xid = xid,
	};
}

static int setup(void **state)
{
	static struct deadlock_scene s;
	const struct core_config config = desk_config();

	s = (struct deadlock_scene){ .d = desk_new(&config, true) };
	desk_peer(s.d, 1, "app", "i1", "R");
	s.old = desk_begin(s.d);
	s.young = desk_begin(s.d);
	s.rows[OLD_CALLER] = session(OLD_CALLER, s.old, -1);
	s.rows[OLD_CALLEE] = session(OLD_CALLEE, s.old, YOUNG_CALLER);
	s.rows[YOUNG_CALLER] = session(YOUNG_CALLER, s.young, -1);
	s.rows[YOUNG_CALLEE] = session(YOUNG_CALLEE, s.young, OLD_CALLER);
	*state = &s;
	return 0;
}

static int teardown(void **state)
{
	desk_free(((struct deadlock_scene *)*state)->d);
	return 0;
}

/* Reports the rows for a second. Returns a bit for each session that got a verdict. */
static unsigned report(struct deadlock_scene *s)
{
	unsigned victims = 0;
	struct buf rows;

	buf_init(&rows, &mem_heap);
	for (size_t i = 0; i < SESSIONS; i++)
		if (s->rows[i].state)
			wait_row_put(&rows, &s->rows[i]);
	for (int i = 0; i < 4; i++) {
		const struct request rq = { .type = RQ_WAITS,
					    .peer = 1,
					    .resource = BYTES("R"),
					    .count = s->token,
					    .sees_waits = true,
					    .input = s->missed,
					    .application_data =
						    buf_bytes(&rows) };
		const struct reply *r = desk_reply(s->d, desk_ask(s->d, rq));
		struct reader verdicts = reader_of(r->detail);

		assert_int_equal(r->err, OK);
		s->token = r->count;
		s->sees_all = r->existed;
		while (reader_left(&verdicts) > 0) {
			assert_true(wait_verdict_read(&verdicts, &s->last));
			assert_false(victims & 1u << (s->last.session - 10));
			victims |= 1u << (s->last.session - 10);
		}
		desk_pass(s->d, 250);
	}
	buf_fini(&rows);
	return victims;
}

static const struct reply *claim(struct deadlock_scene *s, struct bytes xid)
{
	return desk_reply(s->d,
			  desk_ask(s->d, (struct request){ .type = RQ_VICTIM,
							   .xid = xid }));
}

static void test_the_youngest_is_the_victim_and_learns_it_once(void **state)
{
	struct deadlock_scene *s = *state;
	const struct reply *r;
	struct row_name row;

	assert_int_equal(report(s), 1 << YOUNG_CALLEE);
	assert_true(bytes_equal(s->last.holder, s->old));
	assert_int_equal(core_stats(s->d->core).victims[0], 1);
	assert_int_equal(claim(s, s->old)->count, WAIT_REASON_NONE);
	r = claim(s, s->young);
	assert_int_equal(r->count, WAIT_DEADLOCK);
	assert_true(row_name_parse(&row, r->key) &&
		    bytes_equal(row.holder, s->old));
	assert_int_equal(claim(s, s->young)->count, WAIT_REASON_NONE);
}

static void test_a_cancel_that_was_not_sent_explains_no_other(void **state)
{
	struct deadlock_scene *s = *state;
	struct buf missed;

	assert_int_equal(report(s), 1 << YOUNG_CALLEE);
	buf_init(&missed, &mem_heap);
	wait_verdict_put(&missed, &s->last);
	s->missed = buf_bytes(&missed);
	s->rows[YOUNG_CALLEE].state = 0;
	assert_int_equal(report(s), 0);
	assert_int_equal(claim(s, s->young)->count, WAIT_REASON_NONE);
	buf_fini(&missed);
}

static void test_a_released_client_is_the_last_choice(void **state)
{
	struct deadlock_scene *s = *state;

	s->rows[YOUNG_CALLEE].flags = WAIT_CAN_END;
	assert_int_equal(report(s), 1 << OLD_CALLEE);
}

static void test_a_wait_that_cannot_be_ended_is_never_chosen(void **state)
{
	struct deadlock_scene *s = *state;

	s->rows[YOUNG_CALLEE].flags = s->rows[OLD_CALLEE].flags = 0;
	assert_int_equal(report(s), 0);
	s->rows[OLD_CALLEE].flags = WAIT_CAN_END;
	assert_int_equal(report(s), 1 << OLD_CALLEE);
}

static void test_a_repeated_transaction_is_spared(void **state)
{
	struct deadlock_scene *s = *state;
	const struct bytes keys[] = { BYTES("row"), BYTES("holder") };
	const struct request queue = { .type = RQ_LOCK_CHECK,
				       .xid = s->young,
				       .resource = BYTES(QUEUE_RESOURCE),
				       .lock_keys = keys,
				       .n_lock_keys = 2,
				       .n_shared_keys = 1,
				       .queue = { .attempts = 1 } };

	assert_int_equal(desk_reply(s->d, desk_ask(s->d, queue))->err, OK);
	assert_int_equal(report(s), 1 << OLD_CALLEE);
}

static void test_a_waiter_for_a_global_lock_goes_first(void **state)
{
	struct deadlock_scene *s = *state;
	uint64_t id;

	(void)desk_register(s->d, s->young, 1, MODE_AT, "R", "a");
	id = desk_ask_register(s->d, s->old, 1, MODE_AT, "R", "a", 5000, 0);
	s->rows[OLD_CALLEE].state = s->rows[YOUNG_CALLER].state = 0;
	assert_int_equal(report(s), 0);
	assert_int_equal(desk_reply(s->d, id)->err, E_DEADLOCK);
}

static void test_a_holder_that_may_go_on_is_in_no_deadlock(void **state)
{
	struct deadlock_scene *s = *state;

	s->rows[OLD_CALLER].for_ms = 999;
	assert_int_equal(report(s), 0);
	s->rows[OLD_CALLER].state = 0; /* it runs */
	assert_int_equal(report(s), 0);
	/* It waits for a session that runs. */
	s->rows[OLD_CALLER] = session(OLD_CALLER, s->old, SPARE);
	assert_int_equal(report(s), 0);
}

static void test_a_cycle_may_lead_through_a_session_without_an_xid(void **state)
{
	struct deadlock_scene *s = *state;

	s->rows[SPARE] = session(SPARE, BYTES(""), YOUNG_CALLER);
	s->rows[OLD_CALLEE] = session(OLD_CALLEE, s->old, SPARE);
	assert_int_equal(report(s), 1 << YOUNG_CALLEE);
}

static void test_a_cycle_of_sessions_is_left_to_the_database(void **state)
{
	struct deadlock_scene *s = *state;

	s->rows[OLD_CALLEE] = session(OLD_CALLEE, s->old, YOUNG_CALLEE);
	s->rows[YOUNG_CALLEE] = session(YOUNG_CALLEE, s->young, OLD_CALLEE);
	assert_int_equal(report(s), 0);
}

static void test_a_wait_for_the_own_caller_is_no_cycle(void **state)
{
	struct deadlock_scene *s = *state;

	s->rows[OLD_CALLEE] = session(OLD_CALLEE, s->old, OLD_CALLER);
	s->rows[OLD_CALLER].for_ms = 3000;
	assert_int_equal(report(s), 0);
	s->rows[OLD_CALLEE].flags |= WAIT_REFUSES_SELF;
	s->rows[YOUNG_CALLEE].flags |= WAIT_REFUSES_SELF;
	s->rows[OLD_CALLER].for_ms = 2999;
	assert_int_equal(report(s), 0);
	s->rows[OLD_CALLER].for_ms = 3000;
	assert_int_equal(report(s), 1 << OLD_CALLEE);
	assert_int_equal(s->last.reason, WAIT_OWN_CALLER);
}

static void test_a_wait_ends_with_its_transaction(void **state)
{
	struct deadlock_scene *s = *state;

	s->rows[SPARE] = session(SPARE, BYTES("elsewhere:1:5"), OLD_CALLER);
	(void)desk_ask_end(s->d, s->old, false, 0);
	assert_int_equal(report(s), 1 << OLD_CALLEE);
	assert_int_equal(claim(s, s->old)->count, WAIT_ENDED);
}

static void test_an_agent_that_reports_nothing_hides_its_database(void **state)
{
	struct deadlock_scene *s = *state;
	const struct bytes resource = BYTES("other");

	(void)report(s);
	assert_true(s->sees_all);
	assert_int_equal(
		desk_step(s->d,
			  (struct event){
				  .type = EV_PEER_UP,
				  .up = { .peer = 2,
					  .application = BYTES("app"),
					  .instance = BYTES("i2"),
					  .resources = &resource,
					  .n_resources = 1,
					  .databases =
						  BYTES("db:5432/shop\t") } }),
		OK);
	(void)report(s);
	assert_false(s->sees_all);
	desk_gone(s->d, 2);
	(void)report(s);
	assert_true(s->sees_all);
}

static void test_a_malformed_report_is_refused(void **state)
{
	struct deadlock_scene *s = *state;
	struct request rq = { .type = RQ_WAITS,
			      .peer = 1,
			      .resource = BYTES("R") };
	struct buf row;

	buf_init(&row, &mem_heap);
	wait_row_put(&row, &s->rows[OLD_CALLEE]);
	for (size_t len = 1; len < row.len; len++) {
		rq.application_data = (struct bytes){ row.data, len };
		assert_int_equal(desk_reply(s->d, desk_ask(s->d, rq))->err,
				 E_INVALID);
	}
	buf_fini(&row);
}

#define TEST(name) cmocka_unit_test_setup_teardown(name, setup, teardown)

int main(void)
{
	const struct CMUnitTest tests[] = {
		TEST(test_the_youngest_is_the_victim_and_learns_it_once),
		TEST(test_a_cancel_that_was_not_sent_explains_no_other),
		TEST(test_a_released_client_is_the_last_choice),
		TEST(test_a_wait_that_cannot_be_ended_is_never_chosen),
		TEST(test_a_repeated_transaction_is_spared),
		TEST(test_a_waiter_for_a_global_lock_goes_first),
		TEST(test_a_holder_that_may_go_on_is_in_no_deadlock),
		TEST(test_a_cycle_may_lead_through_a_session_without_an_xid),
		TEST(test_a_cycle_of_sessions_is_left_to_the_database),
		TEST(test_a_wait_for_the_own_caller_is_no_cycle),
		TEST(test_a_wait_ends_with_its_transaction),
		TEST(test_an_agent_that_reports_nothing_hides_its_database),
		TEST(test_a_malformed_report_is_refused),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}

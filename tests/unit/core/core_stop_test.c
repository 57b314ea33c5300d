/* What an operator stopped stays where it is, and goes on from there. */
#include <setjmp.h>
#include <stdarg.h>
#include <stdlib.h>

#include <cmocka.h>

#include "base/xid.h"
#include "tests/fakes/saga_desk.h"

static struct desk *d;

static int set_up(void **state)
{
	struct core_config config = desk_config();

	(void)state;
	config.command_timeout_ms = 1000;
	config.retry_ms_first = 100;
	config.retry_ms_max = 400;
	d = saga_desk_new(&config);
	desk_peer(d, 9, "app", "i1", "R");
	return 0;
}

static int tear_down(void **state)
{
	(void)state;
	desk_free(d);
	return 0;
}

static const struct reply *ask(struct request rq)
{
	return desk_reply(d, desk_ask(d, rq));
}

static const struct reply *act(enum request_type type, struct bytes xid,
			       uint64_t branch)
{
	return ask((struct request){ .type = type,
				     .xid = xid,
				     .branch = branch,
				     .actor = BYTES("user eve"),
				     .reason = BYTES("ticket 7") });
}

static void must(enum request_type type, struct bytes xid, uint64_t branch)
{
	assert_int_equal(act(type, xid, branch)->err, OK);
}

struct seen {
	struct gtx_view gtx;
	struct branch_view branch;
	uint64_t wanted;
};

static void see_branch(void *ctx, struct branch_view v)
{
	struct seen *s = ctx;

	if (v.id == s->wanted)
		s->branch = v;
}

static struct seen look(struct bytes xid, uint64_t branch)
{
	struct seen s = { .wanted = branch };
	struct bytes coordinator;
	uint64_t n;

	assert_int_equal(xid_parse(xid, &coordinator, &n), OK);
	assert_int_equal(
		core_show(d->core, n, d->now_ms, &s.gtx, see_branch, &s), OK);
	return s;
}

static bool has(const char *text, const char *part)
{
	return text && strstr(text, part);
}

static struct core_census census(void)
{
	struct core_census c;

	core_census(d->core, d->now_ms + 100000000, &c);
	return c;
}

/* ---- stop ---- */

static void test_what_is_stopped_gets_no_command_and_says_by_whom(void **state)
{
	struct bytes xid = desk_begin(d);
	uint64_t b = desk_register(d, xid, 9, MODE_TCC, "R", "a");
	const struct reply *r;
	struct seen s;

	(void)state;
	desk_ask_end(d, xid, false, 0);
	desk_done(d, desk_command(d, b), BRANCH_ROLLBACK_RETRYABLE, "later");
	r = act(RQ_STOP, xid, 0);
	assert_int_equal(r->err, OK);
	assert_int_equal(r->status, GTX_STOP_ROLLBACK);
	assert_non_null(strstr((const char *)r->change.data,
			       "transaction: RollbackRetrying -> "
			       "StopRollbackOrRollbackRetry"));
	assert_true(desk_said(d, "paused by user eve: ticket 7"));
	desk_pass(d, 3600 * 1000);
	assert_int_equal(d->n_commands, 1);
	assert_int_equal(core_deadline(d->core) > d->now_ms + 3600 * 1000,
			 true);
	s = look(xid, b);
	assert_int_equal(s.gtx.status, GTX_STOP_ROLLBACK);
	assert_true(s.gtx.stopped && s.branch.stopped);
	assert_true(has(s.gtx.why, "paused by user eve: ticket 7"));
	assert_int_equal(s.branch.status, BRANCH_STOP_RETRY);
	assert_int_equal(s.branch.n_lock_keys, 1); /* locks stay */
	assert_int_equal(s.gtx.n_locks, 1);
	assert_int_equal(census().gtx[KIND_PLAIN][GTX_STOP_ROLLBACK], 1);
	assert_int_equal(census().stopped, 1);
	must(RQ_RESUME, xid, 0);
	assert_int_equal(d->n_commands, 2);
	assert_int_equal(desk_status(d, xid), GTX_ROLLBACK_RETRYING);
	desk_done(d, desk_command(d, b), BRANCH_ROLLBACKED, "");
	assert_int_equal(desk_status(d, xid), GTX_ROLLBACKED);
	assert_int_equal(d->archives[0].mark, END_CONFIRMED);
	assert_int_equal(d->archives[0].unconfirmed.len, 0);
}

static void test_what_is_under_way_counts(void **state)
{
	struct bytes xid = desk_begin(d);
	uint64_t b1 = desk_register(d, xid, 9, MODE_TCC, "R", "");
	uint64_t b2 = desk_register(d, xid, 9, MODE_TCC, "R", "");

	(void)state;
	desk_ask_end(d, xid, true, 0);
	must(RQ_STOP, xid, 0);
	desk_done(d, desk_command(d, b1), BRANCH_COMMITTED, "");
	desk_done(d, desk_command(d, b2), BRANCH_COMMIT_RETRYABLE, "later");
	assert_int_equal(desk_status(d, xid), GTX_STOP_COMMIT);
	desk_pass(d, 60 * 1000);
	assert_int_equal(d->n_commands, 2);
	must(RQ_RESUME, xid, 0);
	assert_int_equal(d->n_commands, 3); /* at once */
	assert_int_equal(desk_command(d, b2)->attempt, 2);
	desk_done(d, desk_command(d, b2), BRANCH_COMMITTED, "");
	assert_int_equal(desk_status(d, xid), GTX_COMMITTED);
}

static void test_a_lost_command_gives_its_place_back(void **state)
{
	struct bytes xid = desk_begin(d);
	uint64_t b = desk_register(d, xid, 9, MODE_TCC, "R", "");

	(void)state;
	desk_ask_end(d, xid, true, 0);
	must(RQ_STOP, xid, 0);
	assert_int_equal(census().in_flight, 1);
	desk_pass(d, 1000);
	assert_int_equal(census().in_flight, 0);
	assert_int_equal(census().stopped, 1);
	desk_pass(d, 60 * 1000);
	assert_int_equal(d->n_commands, 1);
	must(RQ_RESUME, xid, 0);
	desk_done(d, desk_command(d, b), BRANCH_COMMITTED, "");
	assert_int_equal(desk_status(d, xid), GTX_COMMITTED);
}

static void test_a_stop_before_the_decision_is_durable_holds(void **state)
{
	struct bytes xid = desk_begin(d);

	(void)state;
	desk_register(d, xid, 9, MODE_TCC, "R", "");
	desk_register(d, xid, 0, MODE_SAGA, "R", ""); /* silent on commit */
	d->auto_store = false;
	desk_ask_end(d, xid, true, 0);
	desk_ask(d, (struct request){ .type = RQ_STOP,
				      .xid = xid,
				      .actor = BYTES("user eve"),
				      .reason = BYTES("7") });
	desk_store(d);
	d->auto_store = true;
	desk_store(d);
	desk_pass(d, 60 * 1000);
	assert_int_equal(d->n_commands, 0);
	assert_int_equal(look(xid, 0).gtx.n_branches, 2);
	assert_int_equal(census().stopped, 2);
	must(RQ_RESUME, xid, 0);
	assert_int_equal(d->n_commands, 1);
	assert_int_equal(census().stopped, 0);
}

static void test_who_waits_for_phase_two_is_told(void **state)
{
	struct bytes xid = desk_begin(d);
	uint64_t id;

	(void)state;
	desk_register(d, xid, 9, MODE_TCC, "R", "");
	id = desk_ask_end(d, xid, true, 5000);
	assert_null(desk_find_reply(d, id));
	must(RQ_STOP, xid, 0);
	assert_int_equal(desk_reply(d, id)->err, OK);
	assert_int_equal(desk_reply(d, id)->status, GTX_STOP_COMMIT);
	/* Who asks now is not kept waiting. */
	id = desk_ask_end(d, xid, true, 5000);
	assert_int_equal(desk_reply(d, id)->status, GTX_STOP_COMMIT);
}

static void test_a_stop_survives_a_restart(void **state)
{
	struct bytes xid = desk_begin(d);
	uint64_t b = desk_register(d, xid, 9, MODE_AT, "R", "a");
	uint64_t b2 = desk_register(d, xid, 9, MODE_TCC, "R", "");

	(void)state;
	desk_ask_end(d, xid, false, 0);
	must(RQ_STOP, xid, 0);
	assert_int_equal(desk_crash(d), OK);
	desk_peer(d, 9, "app", "i1", "R");
	desk_pass(d, 60 * 1000);
	assert_int_equal(d->n_commands, 0);
	assert_true(has(look(xid, b).gtx.why, "user eve: ticket 7"));
	assert_int_equal(look(xid, b).gtx.n_locks, 1);
	must(RQ_RESUME, xid, 0);
	must(RQ_STOP, xid, b);
	desk_done(d, desk_command(d, b2), BRANCH_ROLLBACKED, "");
	assert_int_equal(desk_crash(d), OK);
	desk_peer(d, 9, "app", "i1", "R");
	desk_pass(d, 60 * 1000);
	assert_int_equal(d->n_commands, 0);
	must(RQ_RESUME, xid, b);
	desk_done(d, desk_command(d, b), BRANCH_ROLLBACKED, "");
	assert_int_equal(desk_status(d, xid), GTX_ROLLBACKED);
}

static void test_one_branch_is_stopped_and_the_others_go_on(void **state)
{
	struct bytes xid = desk_begin(d);
	uint64_t b1 = desk_register(d, xid, 9, MODE_TCC, "R", "");
	uint64_t b2 = desk_register(d, xid, 9, MODE_TCC, "R", "");
	struct seen s;

	(void)state;
	desk_ask_end(d, xid, true, 0);
	must(RQ_STOP, xid, b1);
	desk_done(d, desk_command(d, b1), BRANCH_COMMIT_RETRYABLE, "later");
	desk_done(d, desk_command(d, b2), BRANCH_COMMIT_RETRYABLE, "later");
	desk_pass(d, 1000);
	assert_int_equal(d->n_commands, 3);
	desk_done(d, desk_command(d, b2), BRANCH_COMMITTED, "");
	s = look(xid, b1);
	assert_int_equal(s.gtx.status, GTX_COMMIT_RETRYING);
	assert_false(s.gtx.stopped);
	assert_int_equal(s.gtx.n_stopped, 1);
	assert_true(s.branch.stopped);
	assert_true(has(s.branch.why, "paused by user eve: ticket 7"));
	/* A retry is no way around it; of all, it leaves that one alone. */
	assert_int_equal(act(RQ_RETRY, xid, b1)->err, E_STATE);
	must(RQ_RETRY, xid, 0);
	assert_int_equal(d->n_commands, 3);
	must(RQ_RESUME, xid, 0); /* of all: of each of them */
	desk_done(d, desk_command(d, b1), BRANCH_COMMITTED, "");
	assert_int_equal(desk_status(d, xid), GTX_COMMITTED);
}

static void test_what_hung_hangs_when_it_goes_on(void **state)
{
	struct bytes xid = desk_begin(d);
	uint64_t b = desk_register(d, xid, 9, MODE_AT, "R", "a");

	(void)state;
	desk_ask_end(d, xid, false, 0);
	desk_done(d, desk_command(d, b), BRANCH_ROLLBACK_UNRETRYABLE, "dirty");
	must(RQ_STOP, xid, 0);
	assert_int_equal(act(RQ_RETRY, xid, 0)->err, E_STATE);
	assert_int_equal(desk_crash(d), OK);
	desk_peer(d, 9, "app", "i1", "R");
	assert_int_equal(desk_status(d, xid), GTX_STOP_ROLLBACK);
	must(RQ_RESUME, xid, 0);
	assert_int_equal(desk_status(d, xid), GTX_ROLLBACK_FAILED);
	assert_int_equal(d->n_commands, 0);
}

static void test_a_resolution_waits_for_the_resume(void **state)
{
	struct bytes xid = desk_begin(d);
	uint64_t b = desk_register(d, xid, 9, MODE_AT, "R", "a");

	(void)state;
	desk_ask_end(d, xid, false, 0);
	desk_done(d, desk_command(d, b), BRANCH_ROLLBACK_UNRETRYABLE, "dirty");
	must(RQ_STOP, xid, 0);
	assert_int_equal(
		ask((struct request){ .type = RQ_RESOLVE,
				      .xid = xid,
				      .branch = b,
				      .resolution = RESOLVE_KEEP_CURRENT,
				      .actor = BYTES("user eve"),
				      .reason = BYTES("7") })
			->status,
		GTX_STOP_ROLLBACK);
	assert_int_equal(d->n_commands, 1);
	must(RQ_RESUME, xid, 0);
	assert_int_equal(d->n_commands, 2);
	assert_int_equal(desk_command(d, b)->resolution, RESOLVE_KEEP_CURRENT);
	desk_done(d, desk_command(d, b), BRANCH_ROLLBACKED, "");
	assert_int_equal(desk_status(d, xid), GTX_ROLLBACKED);
}

static void test_who_comes_behind_a_stopped_one_waits_for_it(void **state)
{
	struct bytes xid = desk_begin(d);
	uint64_t older = desk_register(d, xid, 9, MODE_AT, "R", "a");
	uint64_t newer = desk_register(d, xid, 9, MODE_AT, "R", "b");

	(void)state;
	desk_ask_end(d, xid, false, 0);
	must(RQ_STOP, xid, newer);
	desk_done(d, desk_command(d, newer), BRANCH_ROLLBACK_RETRYABLE, "x");
	desk_pass(d, 60 * 1000);
	assert_null(desk_command(d, older)); /* undo is a stack */
	must(RQ_RESUME, xid, newer);
	desk_done(d, desk_command(d, newer), BRANCH_ROLLBACKED, "");
	desk_done(d, desk_command(d, older), BRANCH_ROLLBACKED, "");
	assert_int_equal(desk_status(d, xid), GTX_ROLLBACKED);
}

static void test_a_delay_goes_on_where_it_was(void **state)
{
	struct bytes xid;
	uint64_t b;

	(void)state;
	xid = ask((struct request){ .type = RQ_BEGIN, .kind = KIND_MESSAGE })
		      ->xid;
	b = ask((struct request){ .type = RQ_REGISTER,
				  .xid = xid,
				  .mode = MODE_MSG,
				  .resource = BYTES("R"),
				  .deliver_after_ms = 10000 })
		    ->branch;
	desk_ask_end(d, xid, true, 0);
	desk_pass(d, 1000);
	must(RQ_STOP, xid, 0);
	desk_pass(d, 2000);
	must(RQ_RESUME, xid, 0);
	assert_null(desk_command(d, b));
	desk_pass(d, 6900);
	assert_null(desk_command(d, b));
	desk_pass(d, 200); /* 10 s after the decision */
	assert_non_null(desk_command(d, b));
}

static bool count_one(void *ctx, struct gtx_view v)
{
	(void)v;
	++*(size_t *)ctx;
	return true;
}

static size_t listed(struct gtx_filter filter)
{
	size_t n = 0;

	filter.limit = 100;
	(void)core_list(d->core, &filter, d->now_ms, count_one, &n);
	return n;
}

static void test_lists_find_what_is_stopped(void **state)
{
	struct bytes xids[3];
	uint64_t b = 0;

	(void)state;
	for (size_t i = 0; i < 3; i++) {
		xids[i] = desk_begin(d);
		b = desk_register(d, xids[i], 9, MODE_TCC, "R", "");
		desk_ask_end(d, xids[i], true, 0);
	}
	must(RQ_STOP, xids[1], 0);
	must(RQ_STOP, xids[2], b);
	assert_int_equal(listed((struct gtx_filter){ .status = -1 }), 3);
	assert_int_equal(
		listed((struct gtx_filter){ .status = -1, .stopped = true }),
		2);
	assert_int_equal(
		listed((struct gtx_filter){ .status = -1, .hung = true }), 1);
	assert_int_equal(
		listed((struct gtx_filter){ .status = GTX_STOP_COMMIT }), 1);
}

/* Its number is no bit of an unsigned. */
static void test_lists_find_messages_by_their_mode(void **state)
{
	struct bytes xid = desk_begin(d);

	(void)state;
	desk_register(d, xid, 9, MODE_AT, "R", "a");
	assert_int_equal(
		listed((struct gtx_filter){ .status = -1,
					    .modes = UINT64_C(1) << MODE_MSG }),
		0);
	desk_register(d, desk_begin(d), 0, MODE_MSG, "R", "");
	assert_int_equal(
		listed((struct gtx_filter){ .status = -1,
					    .modes = UINT64_C(1) << MODE_MSG }),
		1);
	assert_int_equal(
		listed((struct gtx_filter){ .status = -1,
					    .modes = UINT64_C(1) << MODE_AT }),
		1);
}

/* ---- sagas ---- */

static size_t calls(const char *service)
{
	size_t n = 0;

	for (size_t i = 0; i < d->n_commands; i++)
		n += bytes_equal(d->commands[i].service, bytes_of(service));
	return n;
}

static void test_a_stopped_saga_makes_no_call_until_it_goes_on(void **state)
{
	struct bytes xid;

	(void)state;
	saga_agents();
	saga_put(TRIP);
	xid = saga_start("trip", "");
	must(RQ_STOP, xid, 0);
	assert_int_equal(desk_status(d, xid), GTX_STOP_COMMIT);
	saga_done("book", "1"); /* counts */
	desk_pass(d, 3600 * 1000);
	assert_int_equal(calls("fly"), 0);
	assert_int_equal(saga_move(xid, MOVE_COMPENSATE)->err, E_STATE);
	assert_int_equal(act(RQ_ROLLBACK, xid, 0)->err, E_STATE);
	assert_int_equal(desk_crash(d), OK);
	saga_agents();
	desk_pass(d, 3600 * 1000);
	assert_int_equal(d->n_commands, 0);
	must(RQ_RESUME, xid, 0);
	assert_int_equal(desk_status(d, xid), GTX_BEGIN);
	assert_int_equal(calls("book"), 0); /* done is done */
	saga_done("fly", "2");
	assert_int_equal(desk_status(d, xid), GTX_COMMITTED);
}

static void test_a_saga_calls_again_what_was_not_answered(void **state)
{
	struct bytes xid;
	uint64_t task;

	(void)state;
	saga_agents();
	saga_put(TRIP);
	xid = saga_start("trip", "");
	task = saga_called("book")->branch;
	must(RQ_STOP, xid, 0);
	desk_pass(d, 10 * 1000); /* its time is over, nobody says so */
	assert_int_equal(desk_status(d, xid), GTX_STOP_COMMIT);
	must(RQ_RESUME, xid, 0);
	assert_int_equal(calls("book"), 2);
	assert_int_equal(saga_called("book")->branch, task);
	saga_done("book", "1");
	saga_done("fly", "2");
	assert_int_equal(desk_status(d, xid), GTX_COMMITTED);
}

static void test_a_saga_on_its_way_back_is_stopped_there(void **state)
{
	struct bytes xid;

	(void)state;
	saga_agents();
	saga_put(TRIP);
	xid = saga_start("trip", "");
	saga_done("book", "1");
	must(RQ_STOP, xid, 0);
	saga_refused("fly", "full"); /* turns back, and waits */
	desk_pass(d, 60 * 1000);
	assert_int_equal(calls("unbook"), 0);
	assert_int_equal(desk_status(d, xid), GTX_STOP_ROLLBACK);
	must(RQ_RESUME, xid, 0);
	assert_int_equal(desk_status(d, xid), GTX_ROLLBACKING);
	saga_done("unbook", "");
	assert_int_equal(desk_status(d, xid), GTX_ROLLBACKED);
}

int main(void)
{
#define T(name) cmocka_unit_test_setup_teardown(name, set_up, tear_down)
	const struct CMUnitTest tests[] = {
		T(test_what_is_stopped_gets_no_command_and_says_by_whom),
		T(test_what_is_under_way_counts),
		T(test_a_lost_command_gives_its_place_back),
		T(test_a_stop_before_the_decision_is_durable_holds),
		T(test_who_waits_for_phase_two_is_told),
		T(test_a_stop_survives_a_restart),
		T(test_one_branch_is_stopped_and_the_others_go_on),
		T(test_what_hung_hangs_when_it_goes_on),
		T(test_a_resolution_waits_for_the_resume),
		T(test_who_comes_behind_a_stopped_one_waits_for_it),
		T(test_a_delay_goes_on_where_it_was),
		T(test_lists_find_what_is_stopped),
		T(test_lists_find_messages_by_their_mode),
		T(test_a_stopped_saga_makes_no_call_until_it_goes_on),
		T(test_a_saga_calls_again_what_was_not_answered),
		T(test_a_saga_on_its_way_back_is_stopped_there),
	};
#undef T

	return cmocka_run_group_tests(tests, NULL, NULL);
}

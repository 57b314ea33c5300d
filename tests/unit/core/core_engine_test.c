#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "tests/fakes/desk.h"

/* Sagas that an engine in a service runs: who ends them, and how. */

#define WHO "seata:shop#group"

static int setup(void **state)
{
	struct core_config config = desk_config();

	config.command_timeout_ms = 1000;
	config.retry_ms_first = 100;
	config.retry_ms_max = 400;
	config.late_after_ms = 2000;
	*state = desk_new(&config, true);
	desk_peer(*state, 1, "shop", "a/tm1", "other");
	return 0;
}

static int teardown(void **state)
{
	desk_free(*state);
	return 0;
}

static const struct reply *answer(struct desk *d, struct request rq)
{
	return desk_reply(d, desk_ask(d, rq));
}

static struct bytes begin(struct desk *d)
{
	const struct reply *r =
		answer(d, (struct request){ .type = RQ_BEGIN,
					    .peer = 1,
					    .name = BYTES("$Saga_buy"),
					    .engine = BYTES(WHO),
					    .timeout_ms = 5000 });

	assert_int_equal(r->err, OK);
	return r->xid;
}

static int says(struct desk *d, struct bytes xid, enum gtx_status outcome)
{
	return answer(d, (struct request){ .type = RQ_OUTCOME,
					   .peer = 1,
					   .xid = xid,
					   .outcome = outcome })
		->err;
}

/* The newest command, about all of it. */
static const struct command *told(struct desk *d, enum command_type type,
				  const char *status)
{
	const struct command *c = desk_command(d, 0);

	assert_non_null(c);
	assert_int_equal(c->type, type);
	assert_int_equal(c->mode, MODE_SAGA);
	assert_true(bytes_equal(c->resource, BYTES(WHO)));
	assert_true(bytes_equal(c->application_data, bytes_of(status)));
	return c;
}

static void restart(struct desk *d)
{
	assert_int_equal(desk_crash(d), OK);
	desk_peer(d, 1, "shop", "a/tm1", "other");
}

static void test_its_engine_says_how_it_ends(void **state)
{
	static const enum gtx_status ends[] = { GTX_COMMITTED, GTX_ROLLBACKED };
	struct desk *d = *state;

	for (size_t i = 0; i < ARRAY_LEN(ends); i++) {
		struct bytes xid = begin(d);

		assert_int_equal(desk_status(d, xid), GTX_BEGIN);
		assert_int_equal(says(d, xid, ends[i]), OK);
		assert_int_equal(desk_status(d, xid), ends[i]);
		assert_int_equal(says(d, xid, ends[i]), OK); /* once more */
		assert_int_equal(says(d, xid, ends[!i]), E_STATE);
		assert_int_equal(says(d, xid, GTX_COMMIT_RETRYING), E_STATE);
	}
	assert_int_equal(d->n_commands, 0);
	assert_int_equal(desk_count(d, ROW_GTX), 0);
}

/* It may make calls at once, and tells of none. */
static void test_it_is_durable_when_it_has_begun(void **state)
{
	struct desk *d = *state;
	struct bytes xid;
	uint64_t id;

	(void)begin(d); /* numbers are there */
	d->auto_store = false;
	id = desk_ask(d, (struct request){ .type = RQ_BEGIN,
					   .peer = 1,
					   .engine = BYTES(WHO) });
	assert_null(desk_find_reply(d, id));
	desk_store(d);
	xid = desk_reply(d, id)->xid;
	d->auto_store = true;
	restart(d);
	assert_int_equal(desk_status(d, xid), GTX_BEGIN);
	assert_int_equal(says(d, xid, GTX_COMMITTED), OK);
}

static void test_a_silent_one_is_undone_by_its_application(void **state)
{
	struct desk *d = *state;
	struct bytes xid = begin(d);

	desk_pass(d, 5000);
	assert_int_equal(desk_status(d, xid), GTX_TIMEOUT_ROLLBACKING);
	assert_int_equal(d->n_commands, 0); /* nobody is there */
	desk_peer(d, 2, "bank", "b/rm1", WHO);
	assert_int_equal(d->n_commands, 0); /* nor is it for others */
	desk_peer(d, 3, "shop", "a/rm1", WHO);
	desk_done(d, told(d, COMMAND_ROLLBACK, "TimeoutRollbacking"),
		  BRANCH_ROLLBACK_RETRYABLE, "the bank is closed");
	assert_int_equal(desk_status(d, xid), GTX_TIMEOUT_ROLLBACK_RETRYING);
	assert_true(desk_said(d, "the bank is closed"));
	desk_clear(d);
	desk_pass(d, 100);
	desk_done(d, told(d, COMMAND_ROLLBACK, "TimeoutRollbackRetrying"),
		  BRANCH_ROLLBACKED, "");
	assert_int_equal(desk_status(d, xid), GTX_TIMEOUT_ROLLBACKED);
}

/* Only the engine knows the strategy of a machine. */
static void test_it_may_go_on_instead(void **state)
{
	struct desk *d = *state;
	struct bytes xid = begin(d);

	desk_peer(d, 3, "shop", "a/rm1", WHO);
	desk_pass(d, 5000);
	desk_done(d, told(d, COMMAND_ROLLBACK, "TimeoutRollbacking"),
		  BRANCH_COMMIT_RETRYABLE, "");
	desk_pass(d, 100);
	assert_int_equal(desk_status(d, xid), GTX_COMMIT_RETRYING);
	desk_done(d, told(d, COMMAND_COMMIT, "CommitRetrying"),
		  BRANCH_ROLLBACK_RETRYABLE, "");
	desk_pass(d, 200);
	assert_int_equal(desk_status(d, xid), GTX_ROLLBACK_RETRYING);
	desk_done(d, told(d, COMMAND_ROLLBACK, "RollbackRetrying"),
		  BRANCH_COMMIT_RETRYABLE, "");
	desk_pass(d, 400);
	desk_done(d, told(d, COMMAND_COMMIT, "CommitRetrying"),
		  BRANCH_COMMITTED, "");
	assert_int_equal(desk_status(d, xid), GTX_COMMITTED);
}

static void test_one_that_got_stuck_goes_the_way_it_says(void **state)
{
	static const struct {
		enum gtx_status said;
		enum command_type type;
		const char *status;
		enum branch_status answer;
		enum gtx_status end;
	} lines[] = {
		{ GTX_COMMIT_RETRYING, COMMAND_COMMIT, "CommitRetrying",
		  BRANCH_COMMITTED, GTX_COMMITTED },
		{ GTX_COMMIT_RETRYING, COMMAND_COMMIT, "CommitRetrying",
		  BRANCH_PHASE_ONE_FAILED, GTX_ROLLBACKED },
		{ GTX_ROLLBACK_RETRYING, COMMAND_ROLLBACK, "RollbackRetrying",
		  BRANCH_ROLLBACKED, GTX_ROLLBACKED },
	};
	struct desk *d = *state;

	desk_peer(d, 3, "shop", "a/rm1", WHO);
	for (size_t i = 0; i < ARRAY_LEN(lines); i++) {
		struct bytes xid = begin(d);

		assert_int_equal(says(d, xid, lines[i].said), OK);
		assert_int_equal(says(d, xid, lines[i].said), OK);
		assert_int_equal(desk_status(d, xid), lines[i].said);
		restart(d);
		assert_int_equal(desk_status(d, xid), lines[i].said);
		desk_peer(d, 3, "shop", "a/rm1", WHO);
		desk_done(d, told(d, lines[i].type, lines[i].status),
			  lines[i].answer, "");
		assert_int_equal(desk_status(d, xid), lines[i].end);
	}
}

/* It ended at the moment when it was to be undone: only a look tells which. */
static void test_done_is_not_believed_while_it_may_be_undone(void **state)
{
	struct desk *d = *state;
	struct bytes xid = begin(d);

	desk_peer(d, 3, "shop", "a/rm1", WHO);
	desk_pass(d, 5000);
	(void)told(d, COMMAND_ROLLBACK, "TimeoutRollbacking");
	assert_int_equal(says(d, xid, GTX_COMMITTED), OK);
	assert_int_equal(desk_status(d, xid), GTX_COMMIT_RETRYING);
	assert_int_equal(d->n_commands, 1); /* one at a time */
	desk_done(d, told(d, COMMAND_ROLLBACK, "TimeoutRollbacking"),
		  BRANCH_ROLLBACK_RETRYABLE, "it ended meanwhile");
	desk_pass(d, 100);
	desk_done(d, told(d, COMMAND_COMMIT, "CommitRetrying"),
		  BRANCH_COMMITTED, "");
	assert_int_equal(desk_status(d, xid), GTX_COMMITTED);

	xid = begin(d);
	desk_pass(d, 5000);
	(void)told(d, COMMAND_ROLLBACK, "TimeoutRollbacking");
	assert_int_equal(says(d, xid, GTX_COMMITTED), OK);
	desk_done(d, desk_command(d, 0), BRANCH_ROLLBACKED, "");
	assert_int_equal(desk_status(d, xid), GTX_ROLLBACKED);
}

/* An earlier life may have told it so. */
static void test_a_start_forgets_no_command_to_undo(void **state)
{
	struct desk *d = *state;
	struct bytes xid = begin(d);

	desk_peer(d, 3, "shop", "a/rm1", WHO);
	desk_pass(d, 5000);
	(void)told(d, COMMAND_ROLLBACK, "TimeoutRollbacking");
	restart(d);
	assert_int_equal(says(d, xid, GTX_COMMITTED), OK);
	assert_int_equal(desk_status(d, xid), GTX_COMMIT_RETRYING);
	desk_peer(d, 3, "shop", "a/rm1", WHO);
	desk_done(d, told(d, COMMAND_COMMIT, "CommitRetrying"),
		  BRANCH_ROLLBACKED, "");
	assert_int_equal(desk_status(d, xid), GTX_ROLLBACKED);
}

/* It went on for longer than was waited, and is being undone by now. */
static void test_done_comes_too_late_when_it_is_being_undone(void **state)
{
	struct desk *d = *state;
	struct bytes xid = begin(d);
	struct command first;

	desk_peer(d, 3, "shop", "a/rm1", WHO);
	assert_int_equal(says(d, xid, GTX_COMMIT_RETRYING), OK);
	desk_pass(d, 100);
	first = *told(d, COMMAND_COMMIT, "CommitRetrying");
	(void)desk_ask_end(d, xid, false, 0);
	desk_pass(d, 1500);
	(void)told(d, COMMAND_ROLLBACK, "RollbackRetrying");
	desk_done(d, &first, BRANCH_COMMITTED, "");
	assert_int_equal(desk_status(d, xid), GTX_COMMIT_RETRYING);
	desk_done(d, told(d, COMMAND_ROLLBACK, "RollbackRetrying"),
		  BRANCH_ROLLBACKED, "");
	assert_int_equal(desk_status(d, xid), GTX_ROLLBACKED);
}

/* An engine refuses to go on with what was undone, and says no more than that. */
static void test_what_was_undone_unheard_is_found(void **state)
{
	struct desk *d = *state;
	struct bytes xid = begin(d);

	desk_peer(d, 3, "shop", "a/rm1", WHO);
	desk_pass(d, 5000);
	(void)told(d, COMMAND_ROLLBACK, "TimeoutRollbacking");
	assert_int_equal(says(d, xid, GTX_COMMITTED), OK);
	desk_pass(d, 1100); /* no answer */
	desk_done(d, told(d, COMMAND_COMMIT, "CommitRetrying"),
		  BRANCH_COMMIT_RETRYABLE, "");
	desk_pass(d, 400);
	desk_done(d, told(d, COMMAND_ROLLBACK, "RollbackRetrying"),
		  BRANCH_ROLLBACKED, "");
	assert_int_equal(desk_status(d, xid), GTX_ROLLBACKED);
}

static void test_one_without_an_answer_is_told_again(void **state)
{
	struct desk *d = *state;
	struct bytes xid = begin(d);
	struct command first;

	desk_peer(d, 3, "shop", "a/rm1", WHO);
	desk_pass(d, 5000);
	first = *told(d, COMMAND_ROLLBACK, "TimeoutRollbacking");
	desk_pass(d, 1100); /* no answer, and a pause */
	assert_int_equal(d->n_commands, 2);
	assert_int_equal(desk_command(d, 0)->attempt, 2);
	desk_done(d, &first, BRANCH_ROLLBACK_RETRYABLE, "late");
	assert_false(desk_said(d, "late"));
	desk_done(d, &first, BRANCH_ROLLBACKED, ""); /* is a fact */
	assert_int_equal(desk_status(d, xid), GTX_TIMEOUT_ROLLBACKED);
}

static void test_who_asks_for_a_rollback_waits_for_it(void **state)
{
	struct desk *d = *state;
	struct bytes xid = begin(d);
	uint64_t id;

	desk_peer(d, 3, "shop", "a/rm1", WHO);
	id = desk_ask_end(d, xid, true, 0);
	assert_int_equal(desk_reply(d, id)->err, E_STATE);
	id = desk_ask_end(d, xid, false, 5000);
	assert_null(desk_find_reply(d, id));
	desk_done(d, told(d, COMMAND_ROLLBACK, "Rollbacking"),
		  BRANCH_ROLLBACKED, "");
	assert_int_equal(desk_reply(d, id)->status, GTX_ROLLBACKED);
}

static uint64_t add(struct desk *d, struct bytes xid, enum branch_mode mode,
		    const char *keys)
{
	return desk_register(d, xid, 1, mode, "seata:buy#pay", keys);
}

static int report(struct desk *d, struct bytes xid, uint64_t step,
		  enum branch_status status)
{
	return answer(d, (struct request){ .type = RQ_REPORT,
					   .xid = xid,
					   .branch = step,
					   .report = status })
		->err;
}

static void keep_branch(void *ctx, struct branch_view v)
{
	struct branch_view *b = ctx;

	if (v.id == b->id)
		*b = v;
}

static enum branch_status step_status(struct desk *d, uint64_t step)
{
	struct branch_view b = { .id = step };
	uint64_t number = 0;
	struct gtx_view g;

	for (size_t i = 0; i < d->n_rows; i++)
		if (d->rows[i].table == ROW_GTX)
			number = d->rows[i].gtx;
	assert_int_equal(
		core_show(d->core, number, d->now_ms, &g, keep_branch, &b), OK);
	return b.status;
}

static void test_its_steps_are_what_it_says(void **state)
{
	static const enum branch_status all[] = { BRANCH_PHASE_ONE_FAILED,
						  BRANCH_COMMITTED,
						  BRANCH_ROLLBACK_RETRYABLE,
						  BRANCH_ROLLBACKED };
	struct desk *d = *state;
	struct bytes xid = begin(d);
	uint64_t pay = add(d, xid, MODE_SAGA, "");

	(void)add(d, xid, MODE_SAGA, "");
	for (size_t i = 0; i < ARRAY_LEN(all); i++) {
		assert_int_equal(report(d, xid, pay, all[i]), OK);
		restart(d);
		assert_int_equal(step_status(d, pay), all[i]);
	}
	assert_int_equal(report(d, xid, pay, BRANCH_STOP_RETRY), E_INVALID);
	assert_int_equal(says(d, xid, GTX_ROLLBACK_RETRYING), OK);
	(void)add(d, xid, MODE_SAGA, ""); /* on its way there are more */
	assert_int_equal(says(d, xid, GTX_ROLLBACKED), OK);
	assert_int_equal(desk_count(d, ROW_BRANCH), 0);
	assert_int_equal(d->n_commands, 0);
}

/* The xid was passed on to a service that works in mode AT. */
static void test_rows_are_locked_until_its_end(void **state)
{
	struct desk *d = *state;
	struct bytes xid = begin(d), other = desk_begin(d);
	const struct request bad = { .type = RQ_REGISTER,
				     .peer = 1,
				     .xid = xid,
				     .mode = MODE_TCC,
				     .resource = BYTES("points") };
	uint64_t id;

	assert_int_equal(answer(d, bad)->err, E_INVALID);
	(void)add(d, xid, MODE_AT, "a");
	id = desk_ask_register(d, other, 1, MODE_AT, "seata:buy#pay", "a", 9000,
			       0);
	assert_null(desk_find_reply(d, id));
	assert_int_equal(says(d, xid, GTX_ROLLBACKED), OK);
	assert_int_equal(desk_reply(d, id)->err, OK);
	assert_int_equal(d->n_commands, 0);
}

/* ---- operators ---- */

static const struct reply *operate(struct desk *d, struct bytes xid,
				   enum request_type type)
{
	return answer(d, (struct request){ .type = type,
					   .xid = xid,
					   .actor = BYTES("user eve"),
					   .reason = BYTES("ticket 7") });
}

static struct gtx_view view(struct desk *d)
{
	const uint64_t number = d->rows[d->n_rows - 1].gtx;
	struct gtx_view v;

	assert_int_equal(core_show(d->core, number, d->now_ms, &v, NULL, NULL),
			 OK);
	return v;
}

static void test_an_operator_stops_it_and_gives_it_up(void **state)
{
	struct desk *d = *state;
	struct bytes xid = begin(d);

	assert_int_equal(operate(d, xid, RQ_STOP)->err, E_STATE);
	assert_int_equal(operate(d, xid, RQ_GIVE_UP)->err, E_STATE);
	assert_int_equal(operate(d, xid, RQ_RETRY)->err, E_STATE);
	assert_int_equal(operate(d, xid, RQ_COMMIT)->err, E_STATE);
	assert_int_equal(operate(d, xid, RQ_ROLLBACK)->err, OK);
	assert_int_equal(operate(d, xid, RQ_STOP)->status, GTX_STOP_ROLLBACK);
	restart(d);
	desk_peer(d, 3, "shop", "a/rm1", WHO);
	desk_pass(d, 5000);
	assert_int_equal(d->n_commands, 0);
	assert_int_equal(desk_status(d, xid), GTX_STOP_ROLLBACK);
	assert_int_equal(operate(d, xid, RQ_RETRY)->err, E_STATE);
	assert_int_equal(operate(d, xid, RQ_RESUME)->err, OK);
	assert_int_equal(desk_status(d, xid), GTX_ROLLBACKING);
	desk_done(d, told(d, COMMAND_ROLLBACK, "Rollbacking"),
		  BRANCH_ROLLBACK_RETRYABLE, "no");
	assert_int_equal(operate(d, xid, RQ_RETRY)->err, OK);
	assert_int_equal(told(d, COMMAND_ROLLBACK, "RollbackRetrying")->attempt,
			 2);
	assert_int_equal(operate(d, xid, RQ_GIVE_UP)->status, GTX_ROLLBACKED);
	assert_int_equal(d->archives[d->n_archives - 1].mark, END_GIVEN_UP);
	desk_done(d, desk_command(d, 0), BRANCH_COMMITTED, "");
	assert_int_equal(desk_status(d, xid), GTX_ROLLBACKED);
}

enum interruption { NONE, RESTART, PAUSE, INTERRUPTIONS };

static struct bytes roll_back_running(struct desk *d, enum interruption by)
{
	struct bytes xid = begin(d);
	size_t sent;

	assert_int_equal(operate(d, xid, RQ_ROLLBACK)->status, GTX_ROLLBACKING);
	if (by == RESTART) {
		restart(d);
		desk_peer(d, 3, "shop", "a/rm1", WHO);
	} else if (by == PAUSE) {
		assert_int_equal(operate(d, xid, RQ_STOP)->err, OK);
		assert_int_equal(operate(d, xid, RQ_RESUME)->err, OK);
	}
	sent = d->n_commands;
	desk_pass(d, 4000); /* a command in flight would be repeated */
	assert_int_equal(d->n_commands, sent);
	assert_int_equal(desk_status(d, xid), GTX_ROLLBACKING);
	return xid;
}

static void compensate(struct desk *d, struct bytes xid, const char *status)
{
	desk_done(d, told(d, COMMAND_ROLLBACK, status), BRANCH_ROLLBACKED, "");
	assert_int_equal(desk_status(d, xid), GTX_ROLLBACKED);
}

static void test_a_rollback_waits_for_a_running_engine(void **state)
{
	static const enum gtx_status stuck[] = { GTX_COMMIT_RETRYING,
						 GTX_ROLLBACK_RETRYING };
	struct desk *d = *state;
	struct bytes xid;

	desk_peer(d, 3, "shop", "a/rm1", WHO);
	for (enum interruption by = NONE; by < INTERRUPTIONS; by++) {
		xid = roll_back_running(d, by);
		desk_pass(d, 1000);
		compensate(d, xid, "Rollbacking");

		xid = roll_back_running(d, by);
		assert_int_equal(operate(d, xid, RQ_RETRY)->err, OK);
		compensate(d, xid, "Rollbacking");

		for (size_t i = 0; i < ARRAY_LEN(stuck); i++) {
			xid = roll_back_running(d, by);
			assert_int_equal(says(d, xid, stuck[i]), OK);
			desk_pass(d, 100);
			compensate(d, xid, "RollbackRetrying");
		}
	}
	xid = roll_back_running(d, NONE);
	assert_int_equal(says(d, xid, GTX_COMMITTED), OK);
	assert_int_equal(desk_status(d, xid), GTX_COMMITTED);
}

static void test_a_rollback_outlasts_a_failed_forward_attempt(void **state)
{
	struct desk *d = *state;
	struct bytes xid = begin(d);

	desk_peer(d, 3, "shop", "a/rm1", WHO);
	assert_int_equal(says(d, xid, GTX_COMMIT_RETRYING), OK);
	desk_pass(d, 100);
	assert_int_equal(operate(d, xid, RQ_ROLLBACK)->err, OK);
	assert_int_equal(says(d, xid, GTX_COMMIT_RETRYING), OK);
	desk_done(d, told(d, COMMAND_COMMIT, "CommitRetrying"),
		  BRANCH_COMMIT_RETRYABLE, "");
	desk_pass(d, 400);
	compensate(d, xid, "RollbackRetrying");
}

static void test_one_without_an_end_is_late(void **state)
{
	struct desk *d = *state;
	struct gtx_view v;

	(void)begin(d);
	v = view(d);
	assert_int_equal(v.next, NEXT_ROLLBACK);
	assert_int_equal(v.next_due_ms, 5000);
	desk_pass(d, 5000);
	v = view(d);
	assert_int_equal(v.late_ms, 0);
	assert_non_null(strstr(v.why, "no instance of the service"));
	desk_pass(d, 2100);
	assert_int_equal(view(d).late_ms, 2100);
	desk_peer(d, 3, "shop", "a/rm1", WHO);
	v = view(d);
	assert_int_equal(v.next, NEXT_ANSWER);
	assert_non_null(strstr(v.why, "runs this saga to end it"));
}

int main(void)
{
	const struct CMUnitTest tests[] = {
#define TEST(f) cmocka_unit_test_setup_teardown(f, setup, teardown)
		TEST(test_its_engine_says_how_it_ends),
		TEST(test_it_is_durable_when_it_has_begun),
		TEST(test_a_silent_one_is_undone_by_its_application),
		TEST(test_it_may_go_on_instead),
		TEST(test_one_that_got_stuck_goes_the_way_it_says),
		TEST(test_done_is_not_believed_while_it_may_be_undone),
		TEST(test_a_start_forgets_no_command_to_undo),
		TEST(test_done_comes_too_late_when_it_is_being_undone),
		TEST(test_what_was_undone_unheard_is_found),
		TEST(test_one_without_an_answer_is_told_again),
		TEST(test_who_asks_for_a_rollback_waits_for_it),
		TEST(test_its_steps_are_what_it_says),
		TEST(test_rows_are_locked_until_its_end),
		TEST(test_an_operator_stops_it_and_gives_it_up),
		TEST(test_one_without_an_end_is_late),
		TEST(test_a_rollback_waits_for_a_running_engine),
		TEST(test_a_rollback_outlasts_a_failed_forward_attempt),
#undef TEST
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}

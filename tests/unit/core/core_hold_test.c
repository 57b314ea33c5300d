/* A restored coordinator decides nothing until an operator releases its hold. */
#include <setjmp.h>
#include <stdarg.h>
#include <stdlib.h>

#include <cmocka.h>

#include "base/tagged.h"
#include "base/xid.h"
#include "tests/fakes/saga_desk.h"

#define DAY_MS UINT64_C(86400000)

static struct desk *d;

static void connect_agents(void)
{
	saga_agents();
	desk_peer(d, 9, "app", "i1", "R");
}

static int set_up(void **state)
{
	struct core_config config = desk_config();

	(void)state;
	config.tombstone_keep_ms = 30ull * DAY_MS;
	d = saga_desk_new(&config);
	connect_agents();
	return 0;
}

static int tear_down(void **state)
{
	(void)state;
	desk_free(d);
	return 0;
}

static void restart(uint64_t hold_wall_ms)
{
	desk_clear(d);
	d->start.hold_wall_ms = hold_wall_ms;
	assert_int_equal(desk_crash(d), OK);
	connect_agents();
}

static const struct reply *send_request(struct request rq)
{
	return desk_reply(d, desk_ask(d, rq));
}

static const struct reply *act(enum request_type type, struct bytes xid)
{
	return send_request((struct request){ .type = type,
					      .xid = xid,
					      .actor = BYTES("user eve"),
					      .reason = BYTES("ticket 7") });
}

static void release(void)
{
	assert_int_equal(act(RQ_END_HOLD, BYTES(""))->err, OK);
	assert_false(core_hold(d->core).on);
}

/* Xids are copied, because restart() clears the desk's texts. */
struct xid_text {
	char text[XID_LEN_MAX];
};

static struct bytes keep(struct xid_text *to, struct bytes xid)
{
	memcpy(to->text, xid.data, xid.len);
	return (struct bytes){ (const uint8_t *)to->text, xid.len };
}

static struct bytes begin(struct xid_text *to, struct request rq)
{
	const struct reply *r;

	rq.type = RQ_BEGIN;
	rq.peer = 9;
	r = send_request(rq);
	assert_int_equal(r->err, OK);
	return keep(to, r->xid);
}

static struct bytes start_trip(struct xid_text *to, uint64_t deadline_ms)
{
	const struct reply *r;

	assert_int_equal(saga_put(TRIP)->err, OK);
	r = send_request((struct request){ .type = RQ_SAGA_START,
					   .name = BYTES("trip"),
					   .timeout_ms = deadline_ms });
	assert_int_equal(r->err, OK);
	keep(to, r->xid);
	saga_done("book", "{}");
	return bytes_of(to->text);
}

static void test_nothing_happens_by_itself_until_the_release(void **state)
{
	struct xid_text t[4] = { 0 };
	struct bytes plain = begin(&t[0], (struct request){ 0 });
	struct bytes message =
		begin(&t[1], (struct request){ .kind = KIND_MESSAGE,
					       .check = BYTES("R") });
	struct bytes engine =
		begin(&t[2], (struct request){ .engine = BYTES("R") });
	struct bytes saga = start_trip(&t[3], 5000);
	struct hold_view v;

	(void)state;
	desk_register(d, plain, 9, MODE_TCC, "R", "");
	desk_register(d, message, 9, MODE_MSG, "R", "");
	restart(1);
	desk_pass(d, DAY_MS);
	restart(0); /* the hold is stored */
	desk_pass(d, DAY_MS);
	assert_int_equal(d->n_commands, 0);
	v = core_hold(d->core);
	assert_true(v.on);
	assert_int_equal(v.in_doubt, 4);
	assert_int_equal(v.timing_out, 1);
	assert_int_equal(v.checked_back, 1);
	assert_int_equal(v.sagas, 2);
	assert_int_equal(core_count(d->core,
				    &(struct gtx_filter){ .status = -1,
							  .in_doubt = true,
							  .limit = 9 },
				    d->now_ms),
			 4);
	assert_int_equal(desk_status(d, saga), GTX_BEGIN);

	release();
	assert_int_equal(desk_status(d, plain), GTX_BEGIN);
	desk_pass(d, d->config.timeout_ms_default);
	assert_int_equal(desk_status(d, plain), GTX_TIMEOUT_ROLLBACKING);
	assert_int_equal(desk_status(d, engine), GTX_TIMEOUT_ROLLBACKING);
	assert_int_not_equal(desk_status(d, saga), GTX_BEGIN);
	assert_true(core_stats(d->core).checks > 0);
}

static void test_clients_wait_and_operators_decide(void **state)
{
	static const enum request_type refused[] = {
		RQ_BEGIN,  RQ_SAGA_START, RQ_REGISTER, RQ_LOCK_CHECK,
		RQ_REPORT, RQ_COMMIT,     RQ_ROLLBACK, RQ_OUTCOME,
	};
	struct xid_text t[2];
	struct bytes a = begin(&t[0], (struct request){ 0 });
	struct bytes b = begin(&t[1], (struct request){ 0 });
	uint64_t of_a = desk_register(d, a, 9, MODE_TCC, "R", "a");
	uint64_t of_b = desk_register(d, b, 9, MODE_TCC, "R", "b");

	(void)state;
	restart(1);
	for (size_t i = 0; i < ARRAY_LEN(refused); i++)
		assert_int_equal(
			send_request((struct request){ .type = refused[i],
						       .peer = 9,
						       .xid = a })
				->err,
			E_CLOSED);
	assert_int_equal(desk_status(d, a), GTX_BEGIN);
	assert_int_equal(act(RQ_COMMIT, a)->status, GTX_COMMITTING);
	assert_int_equal(act(RQ_ROLLBACK, b)->status, GTX_ROLLBACKING);
	assert_int_equal(core_hold(d->core).in_doubt, 0);

	restart(0); /* phase two needs no release */
	assert_int_equal(desk_command(d, of_a)->type, COMMAND_COMMIT);
	assert_int_equal(desk_command(d, of_b)->type, COMMAND_ROLLBACK);
	assert_int_equal(desk_reply(d, desk_ask_end(d, a, true, 0))->err, OK);
	assert_int_equal(desk_reply(d, desk_ask_end(d, a, false, 0))->err,
			 E_STATE);
}

/* It was begun before the backup, and got its first branch after it. */
static void test_a_transaction_without_a_row_is_unknown_for_good(void **state)
{
	struct xid_text t[2];
	struct bytes empty = begin(&t[0], (struct request){ 0 });
	struct bytes later = begin(&t[1], (struct request){ 0 });
	const struct request status = { .type = RQ_STATUS, .xid = empty };

	(void)state;
	desk_register(d, later, 9, MODE_TCC, "R", "");
	restart(1);
	assert_int_equal(send_request(status)->err, E_UNKNOWN);
	assert_false(send_request(status)->maybe_crash);
	release();
	restart(0);
	assert_int_equal(send_request(status)->err, E_UNKNOWN);
	assert_false(send_request(status)->maybe_crash);
	assert_int_equal(desk_status(d, later), GTX_BEGIN);
}

static void test_an_operator_commits_a_saga_without_a_call(void **state)
{
	struct xid_text t[2] = { 0 };
	struct bytes saga = start_trip(&t[0], 5000);
	struct bytes engine =
		begin(&t[1], (struct request){ .engine = BYTES("R") });
	const struct reply *r;

	(void)state;
	assert_int_equal(act(RQ_COMMIT, saga)->err, E_STATE);
	restart(1);
	desk_pass(d, DAY_MS);
	r = act(RQ_COMMIT, saga);
	assert_int_equal(r->status, GTX_COMMITTED);
	assert_int_equal(r->mark, END_GIVEN_UP);
	assert_int_equal(act(RQ_COMMIT, engine)->status, GTX_COMMITTED);
	release();
	desk_pass(d, DAY_MS);
	assert_int_equal(d->n_commands, 0);
}

static void test_a_saga_compensates_after_the_release(void **state)
{
	struct xid_text t[2] = { 0 };
	struct bytes saga = start_trip(&t[0], 0);
	struct bytes engine =
		begin(&t[1], (struct request){ .engine = BYTES("R") });

	(void)state;
	restart(1);
	assert_int_equal(act(RQ_ROLLBACK, saga)->err, OK);
	assert_int_equal(act(RQ_ROLLBACK, engine)->err, OK);
	assert_int_equal(act(RQ_COMMIT, engine)->err, E_STATE);
	assert_int_equal(act(RQ_STOP, saga)->err, OK);
	assert_int_equal(act(RQ_RESUME, saga)->err, OK);
	desk_pass(d, DAY_MS);
	assert_int_equal(d->n_commands, 0);
	release();
	for (size_t i = 0; i < d->n_commands; i++)
		desk_done(d, &d->commands[i],
			  d->commands[i].type == COMMAND_CALL
				  ? BRANCH_COMMITTED
				  : BRANCH_ROLLBACKED,
			  "");
	assert_int_equal(desk_status(d, saga), GTX_ROLLBACKED);
	assert_int_equal(desk_status(d, engine), GTX_ROLLBACKED);
}

static void test_a_paused_saga_stays_paused(void **state)
{
	struct xid_text t = { 0 };
	struct bytes saga = start_trip(&t, 0);

	(void)state;
	restart(1);
	assert_int_equal(act(RQ_STOP, saga)->err, OK);
	assert_int_equal(core_hold(d->core).paused, 1);
	release();
	assert_int_equal(d->n_commands, 0);
	assert_int_equal(act(RQ_RESUME, saga)->err, OK);
	saga_done("fly", "{}");
	assert_int_equal(desk_status(d, saga), GTX_COMMITTED);
}

static void test_the_release_is_previewed_audited_and_stored(void **state)
{
	struct xid_text t;
	const struct reply *r;

	(void)state;
	desk_register(d, begin(&t, (struct request){ 0 }), 9, MODE_TCC, "R",
		      "");
	restart(1);
	r = send_request(
		(struct request){ .type = RQ_END_HOLD, .dry_run = true });
	assert_true(saga_has(r->change, "roll back at their timeout"));
	assert_int_equal(
		send_request((struct request){ .type = RQ_END_HOLD })->err,
		E_INVALID);
	assert_int_equal(
		send_request((struct request){ .type = RQ_END_HOLD,
					       .actor = BYTES("user eve") })
			->err,
		E_INVALID);
	assert_true(core_hold(d->core).on);
	assert_int_equal(d->n_audits, 0);
	release();
	assert_true(bytes_equal(d->audits[0].action, BYTES("hold_release")));
	assert_true(saga_has(d->audits[0].detail, "roll back at their"));
	restart(0);
	assert_false(core_hold(d->core).on);
}

static void test_a_request_for_a_hold_counts_once(void **state)
{
	uint64_t released;

	(void)state;
	restart(1);
	release();
	released = core_hold(d->core).released_wall_ms;
	restart(1);
	assert_false(core_hold(d->core).on);
	restart(released + 5000); /* by a clock that is ahead */
	assert_true(core_hold(d->core).on);
	restart(0);
	release();
	restart(released + 5000);
	assert_false(core_hold(d->core).on);
}

/* This is how 0.2.0 reads a meta row with such an id. */
static void test_an_older_version_refuses_the_row(void **state)
{
	struct reader reader;
	struct buf body;
	struct row row;

	(void)state;
	buf_init(&body, &mem_heap);
	row = core_hold_row(&body, 77);
	assert_int_equal(tagged_open(&reader, row.body, 4), E_VERSION);
	buf_fini(&body);
}

int main(void)
{
#define T(f) cmocka_unit_test_setup_teardown(f, set_up, tear_down)
	const struct CMUnitTest tests[] = {
		T(test_nothing_happens_by_itself_until_the_release),
		T(test_clients_wait_and_operators_decide),
		T(test_a_transaction_without_a_row_is_unknown_for_good),
		T(test_an_operator_commits_a_saga_without_a_call),
		T(test_a_saga_compensates_after_the_release),
		T(test_a_paused_saga_stays_paused),
		T(test_the_release_is_previewed_audited_and_stored),
		T(test_a_request_for_a_hold_counts_once),
		T(test_an_older_version_refuses_the_row),
	};
#undef T

	return cmocka_run_group_tests(tests, NULL, NULL);
}

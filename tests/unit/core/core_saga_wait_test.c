/* Sagas whose steps wait for an answer from outside: when it is durable, who may
 * give it, and what is said to who gives it again. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "tests/fakes/saga_desk.h"

#include <stdlib.h>

#define ORDER                                                                  \
	"{\"name\":\"order\",\"steps\":["                                      \
	"{\"name\":\"hotel\",\"action\":\"book\",\"compensation\":"            \
	"\"unbook\"},"                                                         \
	"{\"name\":\"approve\",\"wait_for_answer_ms\":60000},"                 \
	"{\"name\":\"plane\",\"action\":\"fly\"}]}"

static struct desk *d;

static int set_up(void **state)
{
	struct core_config config = desk_config();

	(void)state;
	d = saga_desk_new(&config);
	saga_agents();
	saga_put(ORDER);
	return 0;
}

static int tear_down(void **state)
{
	(void)state;
	desk_free(d);
	return 0;
}

static struct bytes begin(void)
{
	struct bytes xid = saga_start("order", "");

	saga_done("book", "1");
	return xid;
}

static struct request complete(struct bytes xid, const char *result)
{
	return (struct request){ .type = RQ_SAGA_MOVE,
				 .xid = xid,
				 .move = MOVE_COMPLETE,
				 .task = TASK_ALL,
				 .name = BYTES("approve"),
				 .input = bytes_of(result),
				 .actor = BYTES("user ann"),
				 .reason = BYTES("fine") };
}

static const struct reply *send_request(struct request rq)
{
	return desk_reply(d, desk_ask(d, rq));
}

static void test_an_answer_is_told_when_it_is_durable(void **state)
{
	struct bytes xid = begin();
	uint64_t id;

	(void)state;
	d->auto_store = false;
	id = desk_ask(d, complete(xid, "{\"limit\":5}"));
	assert_null(desk_find_reply(d, id));
	saga_called("book"); /* nobody flies before */
	desk_store(d);
	assert_int_equal(desk_reply(d, id)->err, OK);
	saga_called("fly");
	assert_true(desk_said(d, "step \"approve\" is completed: "
				 "{\"limit\":5}: fine (user ann)"));
	/* What was not durable is asked again after a crash. */
	assert_int_equal(desk_crash(d), OK);
	d->auto_store = true;
	saga_agents();
	saga_done("fly", "");
	assert_int_equal(desk_status(d, xid), GTX_COMMITTED);
}

static void test_an_answer_that_a_crash_took_may_be_given_anew(void **state)
{
	struct bytes xid = begin();
	uint64_t id;

	(void)state;
	d->auto_store = false;
	id = desk_ask(d, complete(xid, "1"));
	assert_null(desk_find_reply(d, id));
	assert_int_equal(desk_crash(d), OK);
	d->auto_store = true;
	saga_agents();
	assert_int_equal(send_request(complete(xid, "2"))->err, OK);
	assert_int_equal(send_request(complete(xid, "1"))->err, E_STATE);
}

static void test_an_answer_is_known_until_the_run_is_forgotten(void **state)
{
	struct bytes xid = begin();
	const struct reply *r;

	(void)state;
	for (int life = 0; life < 3; life++) {
		assert_int_equal(send_request(complete(xid, "[1]"))->err, OK);
		r = send_request(complete(xid, "[2]"));
		assert_int_equal(r->err, E_STATE);
		assert_true(saga_has(r->text, life < 2 ? "a different answer"
						       : "completed"));
		assert_int_equal(desk_crash(d), OK);
		saga_agents();
		if (life == 1)
			saga_done("fly", "");
	}
	assert_int_equal(desk_status(d, xid), GTX_COMMITTED);
	assert_int_equal(send_request(complete(xid, "[1]"))->status,
			 GTX_COMMITTED);
	desk_pass(d, d->config.tombstone_keep_ms + 1000);
	assert_int_equal(send_request(complete(xid, "[1]"))->err, E_NOTFOUND);
}

static void test_who_answered_is_in_the_audit_log(void **state)
{
	struct request rq = complete(begin(), "1");

	(void)state;
	rq.move = MOVE_REFUSE;
	rq.text = BYTES("too_large");
	rq.input = rq.actor = rq.reason = (struct bytes){ 0 };
	rq.peer = 2;
	assert_int_equal(send_request(rq)->status, GTX_ROLLBACKING);
	assert_int_equal(d->n_audits, 1);
	assert_true(bytes_equal(d->audits[0].actor, BYTES("application shop")));
	assert_true(bytes_equal(d->audits[0].action, BYTES("saga_refuse")));
	assert_true(saga_has(d->audits[0].detail, "is refused: too_large"));
	rq.text = BYTES("no");
	rq.peer = 0;
	assert_int_equal(send_request(rq)->err, E_STATE);
	assert_int_equal(d->n_audits, 2);
	assert_int_equal(d->audits[1].err, E_STATE);
	assert_true(bytes_equal(d->audits[1].actor, BYTES("local")));
}

static void test_a_dry_run_answers_nothing(void **state)
{
	struct request rq = complete(begin(), "1");
	const struct reply *r;

	(void)state;
	rq.dry_run = true;
	r = send_request(rq);
	assert_int_equal(r->err, OK);
	assert_true(saga_has(r->change, "approve"));
	assert_int_equal(d->n_audits, 0);
	rq.dry_run = false;
	rq.revision = r->revision;
	assert_int_equal(send_request(rq)->err, OK);
	assert_int_equal(send_request(rq)->err, E_CONFLICT);
}

static void test_it_is_said_what_is_waited_for(void **state)
{
	struct bytes xid = begin();
	struct core_census census;
	struct gtx_view v;
	uint64_t number = 0;

	(void)state;
	for (size_t i = xid.len; i > 0 && xid.data[i - 1] != ':'; i--)
		number = i;
	number = strtoull((const char *)xid.data + number - 1, NULL, 10);
	assert_true(desk_said(d, "waiting for an answer to \"approve\""));
	for (int life = 0; life < 2; life++) {
		assert_int_equal(
			core_show(d->core, number, d->now_ms, &v, NULL, NULL),
			OK);
		assert_int_equal(v.n_awaited, 1);
		assert_true(bytes_equal(v.awaited_step, BYTES("approve")));
		assert_non_null(strstr(v.why, "an answer to \"approve\" until "
					      "19"));
		assert_int_equal(v.last_error.len, 0);
		assert_int_equal(v.status, GTX_BEGIN);
		assert_int_equal(desk_crash(d), OK);
		saga_agents();
	}
	core_census(d->core, UINT64_MAX / 2, &census);
	assert_int_equal(census.gtx[KIND_SAGA][GTX_BEGIN], 1);
	assert_int_equal(census.older[0], 0); /* its age is no trouble */
	desk_pass(d, 60000);
	assert_int_equal(desk_status(d, xid), GTX_ROLLBACKING);
	core_census(d->core, UINT64_MAX / 2, &census);
	assert_int_equal(census.older[0], 1);
	assert_int_equal(send_request(complete(xid, "1"))->err, E_STATE);
}

static void test_an_answer_counts_while_the_saga_is_stopped(void **state)
{
	struct bytes xid = begin();
	struct request stop = { .type = RQ_STOP,
				.xid = xid,
				.actor = BYTES("user bob"),
				.reason = BYTES("wait") };

	(void)state;
	assert_int_equal(send_request(stop)->err, OK);
	assert_int_equal(send_request(complete(xid, "1"))->err, OK);
	saga_called("book");
	stop.type = RQ_RESUME;
	assert_int_equal(send_request(stop)->err, OK);
	saga_done("fly", "");
	assert_int_equal(desk_status(d, xid), GTX_COMMITTED);
}

static void test_who_was_to_take_note_is_not_told_after_the_answer(void **state)
{
	struct request rq;
	struct bytes xid;

	(void)state;
	saga_put("{\"name\":\"told\",\"steps\":[{\"name\":\"approve\","
		 "\"action\":\"mail\",\"wait_for_answer_ms\":60000},"
		 "{\"name\":\"plane\",\"action\":\"fly\"}]}");
	xid = saga_start("told", "");
	assert_int_equal(d->n_commands, 0); /* nobody offers mail */
	rq = complete(xid, "1");
	rq.name = (struct bytes){ 0 };
	rq.task = 0;
	assert_int_equal(send_request(rq)->err, OK);
	saga_called("fly");
	desk_peer(d, 9, "post", "i", "saga:mail");
	saga_done("fly", "");
	assert_int_equal(desk_status(d, xid), GTX_COMMITTED);
}

static const struct reply *find_by_key(uint64_t peer, const char *key)
{
	return desk_reply(
		d,
		desk_ask(d, (struct request){ .type = RQ_SAGA_SHOW,
					      .reach = REACH_OWN,
					      .peer = peer,
					      .business_key = bytes_of(key) }));
}

static void test_a_find_does_not_choose_between_runs_with_one_step(void **state)
{
	struct request rq = { .type = RQ_SAGA_START,
			      .peer = 1,
			      .business_key = BYTES("7") };
	struct bytes xid;

	(void)state;
	rq.text = BYTES(
		"{\"name\":\"charge\",\"steps\":[{\"name\":\"approve\",\"wait_for_answer_ms\":9}]}");
	xid = send_request(rq)->xid;
	assert_int_equal(send_request(complete(xid, "1"))->status,
			 GTX_COMMITTED);
	rq.text = BYTES("");
	rq.name = BYTES("order");
	xid = send_request(rq)->xid;
	assert_int_equal(find_by_key(1, "7")->err, E_CONFLICT);
	rq.type = RQ_SAGA_SHOW;
	assert_true(bytes_equal(send_request(rq)->xid, xid));
}

static void test_an_agent_finds_only_its_applications_run(void **state)
{
	const struct reply *r;
	struct bytes xid;

	(void)state;
	desk_peer(d, 9, "bank", "i", "saga:other");
	r = desk_reply(
		d, desk_ask(d, (struct request){ .type = RQ_SAGA_START,
						 .peer = 1,
						 .name = BYTES("order"),
						 .business_key = BYTES("7") }));
	xid = r->xid;
	assert_true(bytes_equal(find_by_key(1, "7")->xid, xid));
	assert_int_equal(find_by_key(1, "8")->err, E_NOTFOUND);
	assert_int_equal(find_by_key(9, "7")->err, E_NOTFOUND);
	assert_int_equal(desk_reply(d, desk_ask(d, complete(xid, "1")))->err,
			 OK);
	saga_done("book", "1");
	saga_done("fly", "");
	r = find_by_key(1, "7");
	assert_int_equal(r->err, OK);
	assert_int_equal(r->status, GTX_COMMITTED);
	assert_true(bytes_equal(r->xid, xid));
	assert_int_equal(find_by_key(9, "7")->err, E_NOTFOUND);
}

int main(void)
{
#define TEST(name) cmocka_unit_test_setup_teardown(name, set_up, tear_down)
	const struct CMUnitTest tests[] = {
		TEST(test_an_answer_is_told_when_it_is_durable),
		TEST(test_an_answer_that_a_crash_took_may_be_given_anew),
		TEST(test_an_answer_is_known_until_the_run_is_forgotten),
		TEST(test_an_agent_finds_only_its_applications_run),
		TEST(test_a_find_does_not_choose_between_runs_with_one_step),
		TEST(test_who_answered_is_in_the_audit_log),
		TEST(test_a_dry_run_answers_nothing),
		TEST(test_it_is_said_what_is_waited_for),
		TEST(test_an_answer_counts_while_the_saga_is_stopped),
		TEST(test_who_was_to_take_note_is_not_told_after_the_answer),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}

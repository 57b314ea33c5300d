#include "tc/core/sagas/saga_run.h"
#include "tests/fakes/life.h"
#include "tests/fakes/saga_desk.h"

/* A life with sagas. */

#define OUTER                                                                  \
	"{\"Name\":\"outer\",\"StartState\":\"S\",\"States\":{\"S\":{"         \
	"\"Type\":\"SubStateMachine\",\"StateMachineName\":\"trip\","          \
	"\"Next\":\"W\"},\"W\":{\"Type\":\"ServiceTask\",\"ServiceName\":"     \
	"\"http://h:1/x\",\"ServiceMethod\":\"m\",\"Next\":\"E\"},"            \
	"\"E\":{\"Type\":\"Succeed\"}}}"

static const struct reply *ask(struct life *s, struct request rq)
{
	rq.id = ++s->d->next_id;
	give(s, (struct event){ .type = EV_REQUEST, .request = rq });
	return desk_find_reply(s->d, rq.id);
}

static const struct reply *put(struct life *s, const char *document)
{
	return ask(s, (struct request){ .type = RQ_MACHINE_PUT,
					.text = bytes_of(document) });
}

static void peer_up(struct life *s)
{
	struct bytes r[] = { BYTES("saga:book"), BYTES("saga:unbook"),
			     BYTES("saga:fly"), BYTES("saga:unfly") };
	struct event e = { .type = EV_PEER_UP };

	e.up = (struct peer_up){ .peer = 1,
				 .application = BYTES("app"),
				 .instance = BYTES("i"),
				 .resources = r,
				 .n_resources = ARRAY_LEN(r) };
	give(s, e);
}

static void answer(struct life *s, const char *service, struct branch_done how)
{
	const struct command *co = saga_called(service);
	struct event e = { .type = EV_BRANCH_DONE, .done = how };

	e.done.peer = co->peer;
	e.done.command = co->id;
	e.done.type = COMMAND_CALL;
	e.done.xid = co->xid;
	e.done.branch = co->branch;
	give(s, e);
}

static void done(struct life *s, const char *service)
{
	answer(s, service,
	       (struct branch_done){ .status = BRANCH_COMMITTED,
				     .detail = BYTES("{\"n\":[1]}") });
}

/* ---- the life ---- */

static void succeeds_with_parts_and_a_url(struct life *s)
{
	const struct reply *r = ask(
		s, (struct request){ .type = RQ_SAGA_START,
				     .name = BYTES("outer"),
				     .version = BYTES(""),
				     .business_key = BYTES("k"),
				     .request_key = BYTES("r"),
				     .input = BYTES("{\"a\":1}"),
				     .participant = BYTES("{\"headers\":{}}"),
				     .application = BYTES("shop"),
				     .wait_ms = 60000 });
	struct bytes xid = saga_called("book")->xid;

	assert_null(r);
	r = ask(s, (struct request){ .type = RQ_SAGA_START,
				     .name = BYTES("outer"),
				     .business_key = BYTES("k"),
				     .wait_ms = 60000 });
	assert_null(r);
	answer(s, "book", (struct branch_done){ .in_progress = true });
	desk_pass(s->d, s->d->config.saga_ask_again_ms);
	done(s, "book");
	answer(s, "fly",
	       (struct branch_done){ .status = BRANCH_COMMITTED,
				     .detail = BYTES("{") });
	desk_pass(s->d, 2000);
	assert_non_null(
		ask(s, (struct request){ .type = RQ_SAGA_SHOW, .xid = xid }));
	done(s, "fly");
	done(s, "http://h:1/x");
	r = ask(s, (struct request){ .type = RQ_SAGA_START,
				     .name = BYTES("outer"),
				     .business_key = BYTES("k") });
	assert_int_equal(r->status, GTX_COMMITTED);
	assert_int_equal(desk_reply(s->d, r->id - 3)->status, GTX_COMMITTED);
	assert_int_equal(desk_reply(s->d, r->id - 2)->existed, true);
}

static void is_compensated_by_an_operator(struct life *s)
{
	const struct reply *r =
		ask(s, (struct request){ .type = RQ_SAGA_START,
					 .text = BYTES(TRIP),
					 .request_key = BYTES("own"),
					 .input = BYTES("{\"a\":1}") });
	struct bytes xid = r->xid;

	done(s, "book");
	answer(s, "fly",
	       (struct branch_done){ .status = BRANCH_COMMIT_RETRYABLE,
				     .error_name = BYTES("io"),
				     .error = BYTES("lost") });
	r = ask(s, (struct request){ .type = RQ_SAGA_MOVE,
				     .xid = xid,
				     .move = MOVE_COMPENSATE,
				     .reason = BYTES("enough"),
				     .wait_ms = 60000 });
	assert_null(r);
	give(s, (struct event){ .type = EV_PEER_GONE, .peer = 1 });
	desk_pass(s->d, s->d->config.command_timeout_ms);
	peer_up(s);
	desk_pass(s->d, 5000);
	done(s, "unfly");
	answer(s, "unbook",
	       (struct branch_done){ .status = BRANCH_COMMIT_UNRETRYABLE });
	r = ask(s, (struct request){ .type = RQ_RETRY, .xid = xid });
	assert_int_equal(r->err, OK);
	done(s, "unbook");
	r = ask(s, (struct request){ .type = RQ_STATUS, .xid = xid });
	assert_int_equal(r->status, GTX_ROLLBACKED);
}

static void ends_at_once_and_is_forgotten(struct life *s)
{
	const struct reply *r =
		ask(s, (struct request){ .type = RQ_SAGA_START,
					 .name = BYTES("none"),
					 .business_key = BYTES("a key") });

	assert_int_equal(r->status, GTX_COMMITTED);
	assert_true(r->detail.len > 0);
	assert_int_equal(ask(s, (struct request){ .type = RQ_MACHINE_DROP,
						  .name = BYTES("none") })
				 ->err,
			 OK);
	assert_int_equal(ask(s, (struct request){ .type = RQ_MACHINE_DROP,
						  .name = BYTES("trip"),
						  .version = BYTES("1") })
				 ->err,
			 E_STATE);
	desk_pass(s->d, s->d->config.tombstone_keep_ms + 1000);
	assert_int_equal(core_stats(s->d->core).tombstones_now, 0);
}

static void is_refused(struct life *s)
{
	assert_int_equal(put(s, "{\"name\":\"x\",\"steps\":[]}")->err,
			 E_INVALID);
	assert_int_equal(put(s, "{\"name\":\"trip\",\"version\":\"1\","
				"\"steps\":[{\"name\":\"a\",\"action\":"
				"\"b\"}]}")
				 ->err,
			 E_CONFLICT);
	assert_true(put(s, TRIP)->existed);
	assert_int_equal(ask(s, (struct request){ .type = RQ_SAGA_START,
						  .name = BYTES("nope") })
				 ->err,
			 E_NOTFOUND);
	assert_int_equal(ask(s, (struct request){ .type = RQ_SAGA_START,
						  .name = BYTES("trip"),
						  .input = BYTES("[]") })
				 ->err,
			 E_INVALID);
}

/* Nobody takes it; then somebody does. */
static void waits_for_an_agent(struct life *s)
{
	const struct reply *r;
	struct bytes xid;

	give(s, (struct event){ .type = EV_PEER_GONE, .peer = 1 });
	r = ask(s, (struct request){ .type = RQ_SAGA_START,
				     .name = BYTES("trip"),
				     .timeout_ms = 50000 });
	xid = r->xid;
	desk_pass(s->d, 45000);
	assert_int_equal(
		ask(s, (struct request){ .type = RQ_STATUS, .xid = xid })
			->status,
		GTX_BEGIN);
	desk_pass(s->d, 100000);
	peer_up(s);
	desk_pass(s->d, 60000);
	done(s, "unbook");
	assert_int_equal(
		ask(s, (struct request){ .type = RQ_STATUS, .xid = xid })
			->status,
		GTX_ROLLBACKED);
}

/* Somebody has to agree; who says so twice is told the same. */
static void waits_for_an_answer(struct life *s)
{
	static const char *const approved =
		"{\"name\":\"approved\",\"steps\":[{\"name\":\"approve\","
		"\"action\":\"book\",\"wait_for_answer_ms\":60000}]}";
	const struct reply *r =
		ask(s, (struct request){ .type = RQ_SAGA_START,
					 .text = bytes_of(approved) });
	struct request yes = { .type = RQ_SAGA_MOVE,
			       .xid = r->xid,
			       .move = MOVE_COMPLETE,
			       .task = TASK_ALL,
			       .name = BYTES("approve"),
			       .input = BYTES("{\"limit\":1}") };

	answer(s, "book",
	       (struct branch_done){ .status = BRANCH_COMMIT_RETRYABLE });
	desk_pass(s->d, 2000);
	done(s, "book");
	for (int i = 0; i < 2; i++) {
		r = ask(s, yes);
		assert_int_equal(r->err, OK);
		assert_int_equal(r->status, GTX_COMMITTED);
	}
	yes.input = BYTES("2");
	assert_int_equal(ask(s, yes)->err, E_STATE);
}

/* An attempt that meets the fault is lost, so only the outcome is the same. */
static void starts_and_answers_with_the_commit(struct life *s)
{
	static const char *const deliveries[][2] = {
		{ "sagas:start",
		  "{\"business_key\":\"c\",\"definition\":{\"name\":\"w\",\"steps\":["
		  "{\"name\":\"a\",\"wait_for_answer_ms\":600000}]}}" },
		{ "sagas:complete",
		  "{\"business_key\":\"c\",\"step\":\"a\",\"result\":1}" },
	};
	struct request rq = { .type = RQ_REGISTER, .mode = MODE_MSG };

	s->d->core->fx.arena.chunk_size = 1;
	s->d->auto_store = true;
	give(s, (struct event){ .type = EV_READY });
	rq.xid = ask(s, (struct request){ .type = RQ_BEGIN })->xid;
	for (size_t i = 0; i < ARRAY_LEN(deliveries); i++) {
		rq.resource = bytes_of(deliveries[i][0]);
		rq.application_data = bytes_of(deliveries[i][1]);
		assert_int_equal(ask(s, rq)->err, OK);
	}
	(void)ask(s, (struct request){ .type = RQ_COMMIT, .xid = rq.xid });
	desk_pass(s->d, 4 * s->d->config.command_timeout_ms);
	assert_int_equal(s->d->n_commands, 0);
	assert_int_equal(s->d->n_replies, 4);
	assert_int_equal(s->d->n_archives, 2);
	assert_int_equal(s->d->archives[0].status, GTX_COMMITTED);
	assert_int_equal(s->d->archives[1].status, GTX_COMMITTED);
}

static void live(struct life *s)
{
	saga_desk_use(s->d);
	s->d->auto_store = true;
	give(s, (struct event){ .type = EV_READY });
	peer_up(s);
	assert_int_equal(put(s, TRIP)->err, OK);
	assert_int_equal(put(s, OUTER)->err, OK);
	assert_int_equal(put(s, "{\"Name\":\"none\",\"StartState\":\"A\","
				"\"States\":{\"A\":{\"Type\":\"Succeed\"}}}")
				 ->err,
			 OK);
	is_refused(s);
	succeeds_with_parts_and_a_url(s);
	is_compensated_by_an_operator(s);
	waits_for_an_agent(s);
	waits_for_an_answer(s);
	ends_at_once_and_is_forgotten(s);
	assert_int_equal(core_stats(s->d->core).gtx_now, 0);
}

static struct core_config small(void)
{
	struct core_config config = desk_config();

	config.id_block = 3; /* so that numbers run out, too */
	config.command_timeout_ms = 5000;
	config.saga_attempts = 0;
	return config;
}

/* Each text is an allocation of its own. */
static void live_tight(struct life *s)
{
	s->d->core->fx.arena.chunk_size = 1;
	s->d->core->sagas->turn.arena.chunk_size = 1;
	live(s);
}

static void test_every_allocation_may_fail_once(void **state)
{
	struct core_config config = small();
	struct sweep sum = sweep_life(&config, live);

	(void)state;
	assert_true(sum.n > 250 && sum.refused > 100 && sum.later > 50);
	sum = sweep_life(&config, live_tight);
	assert_true(sum.n > 1000 && sum.refused > 100 && sum.later > 50);
}

static void test_a_delivery_to_a_saga_outlasts_every_fault(void **state)
{
	struct core_config config = small();
	struct sweep sum = { 0 };
	struct traces said;

	(void)state;
	while (live_with(&config, starts_and_answers_with_the_commit, sum.n,
			 &said, &sum))
		sum.n++;
	assert_true(sum.refused > 20 && sum.later > 20);
}

/* ---- loading ---- */

static void many_states(struct life *s)
{
	saga_desk_use(s->d);
	s->d->auto_store = true;
	give(s, (struct event){ .type = EV_READY });
	desk_store(s->d);
	peer_up(s);
	put(s, TRIP);
	put(s, OUTER);
	ask(s, (struct request){ .type = RQ_SAGA_START,
				 .name = BYTES("outer"),
				 .business_key = BYTES("done") });
	done(s, "book");
	done(s, "fly");
	done(s, "http://h:1/x");
	ask(s, (struct request){ .type = RQ_SAGA_START,
				 .name = BYTES("outer"),
				 .business_key = BYTES("calls") });
	done(s, "book");
	ask(s, (struct request){ .type = RQ_SAGA_START,
				 .text = BYTES(TRIP),
				 .participant = BYTES("{}"),
				 .business_key = BYTES("goes back") });
	done(s, "book");
	answer(s, "fly",
	       (struct branch_done){ .status = BRANCH_COMMIT_UNRETRYABLE });
	for (int i = 0; i < 2; i++) {
		const struct reply *r = ask(
			s,
			(struct request){
				.type = RQ_SAGA_START,
				.text = BYTES("{\"name\":\"waits\",\"steps\":[{"
					      "\"name\":\"a\",\"wait_for_"
					      "answer_ms\":60000}]}") });

		if (i == 0)
			ask(s, (struct request){ .type = RQ_SAGA_MOVE,
						 .xid = r->xid,
						 .move = MOVE_REFUSE });
	}
}

/* True if it found all the memory that it asked for. */
static bool load_all(struct life *s, const struct core_config *config)
{
	struct event ready = { .type = EV_READY, .now_ms = 5 };
	struct effects fx;
	struct core *core;
	int rc = load_rows(&core, &s->flaky.mem, config, s->d);

	if (rc != OK)
		return false;
	rc = core_step(core, &ready, &fx);
	if (rc == E_NOMEM)
		rc = core_step(core, &ready, &fx);
	assert_int_equal(rc, OK);
	core_check(core);
	if (core_deadline(core) == ready.now_ms + 10) { /* it tries again */
		struct event time = { .type = EV_TIME, .now_ms = 15 };

		assert_int_equal(core_step(core, &time, &fx), OK);
		core_check(core);
	}
	assert_int_equal(core_stats(core).gtx_now, 3);
	assert_int_equal(core_stats(core).tombstones_now, 2);
	/* Each run has its call again, and nothing else to wait for. */
	assert_in_range(core_deadline(core), 5 + config->command_timeout_ms,
			15 + config->command_timeout_ms);
	core_free(core);
	return true;
}

static void test_loading_leaves_no_trace_either(void **state)
{
	struct core_config config = small();
	struct life s = { 0 };
	bool met = true;

	(void)state;
	flaky_init(&s.flaky, -1);
	s.d = desk_new_raw(&config, &s.flaky.mem);
	many_states(&s);
	for (long n = 0; met; n++) {
		long live_before = s.flaky.live;

		s.flaky.calls = 0;
		s.flaky.fail_at = n;
		(void)load_all(&s, &config);
		met = s.flaky.calls > n;
		assert_int_equal(s.flaky.live, live_before);
	}
	s.flaky.fail_at = -1;
	desk_free(s.d);
	assert_int_equal(s.flaky.live, 0);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(test_every_allocation_may_fail_once),
		cmocka_unit_test(
			test_a_delivery_to_a_saga_outlasts_every_fault),
		cmocka_unit_test(test_loading_leaves_no_trace_either),
	};

	return cmocka_run_group_tests_name("core saga", tests, NULL, NULL);
}

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include <stdlib.h>

#include "base/hash.h"
#include "base/xid.h"
#include "tests/fakes/desk.h"

/*
 * Sagas that an engine in a service runs, with processes that die, answers and
 * reports that are lost, and a coordinator that crashes, in virtual time from one
 * seed. The engine is a model of Apache Seata's: its log, when it refuses, and what
 * it answers. Then all is healed, and each saga must have the end that its log has.
 *
 * SEEDS=n runs seeds 1 … n, SEED=s only that one.
 */

#define SAGAS      12
#define PROCESSES  2
#define CALLS_MAX  64
#define CHAOS_MS   120000
#define HEAL_MS    7200000
#define TIMEOUT_MS 8000
#define WHO        "seata:shop#group"

enum log {
	LOG_NONE,    /* its process died before it wrote one */
	LOG_RUNNING, /* also if that process is dead */
	LOG_DONE,
	LOG_NOTHING, /* it failed before anything was done */
	LOG_STUCK,   /* on its way */
	LOG_UNDOING, /* stuck on its way back */
	LOG_UNDONE,
};

struct saga {
	struct bytes xid;
	char text[64];
	uint64_t number; /* 0: not begun */
	enum log log;
	bool insists;    /* its machine goes forward after a time-out */
	uint64_t runner; /* life of the process that is at it; 0: nobody */
	uint64_t due;    /* then it ends */
	uint64_t expiry; /* until then, its runner starts further steps */
	uint64_t order;  /* the request of an operator's rollback */
	bool cancelled;  /* which was acknowledged */
	bool succeeded;  /* even if it was compensated afterwards */
};

struct call { /* a command on its way */
	uint64_t life, due;
	struct branch_done done;
	struct saga *saga;
	bool timed_out; /* says the status that came with it */
};

static struct {
	struct desk *d;
	uint64_t luck;
	bool chaos;
	struct saga sagas[SAGAS];
	struct {
		uint64_t life, peer;
	} processes[PROCESSES];
	uint64_t lives;
	struct call calls[CALLS_MAX];
	size_t n_calls;
} w;

static uint64_t dice(uint64_t n)
{
	return random_next(&w.luck) % n;
}

static bool bad_luck(uint64_t percent)
{
	return w.chaos && dice(100) < percent;
}

/* ---- the engine ---- */

static void report(const struct saga *s)
{
	static const enum gtx_status said[] = {
		[LOG_DONE] = GTX_COMMITTED,
		[LOG_NOTHING] = GTX_ROLLBACKED,
		[LOG_STUCK] = GTX_COMMIT_RETRYING,
		[LOG_UNDOING] = GTX_ROLLBACK_RETRYING,
		[LOG_UNDONE] = GTX_ROLLBACKED,
	};

	if (!bad_luck(25))
		desk_ask(w.d, (struct request){ .type = RQ_OUTCOME,
						.xid = s->xid,
						.outcome = said[s->log] });
}

static void run_saga(struct saga *s)
{
	static const enum log ends[] = { LOG_DONE, LOG_DONE, LOG_STUCK,
					 LOG_UNDOING, LOG_UNDONE };

	s->runner = 0;
	s->log = w.chaos ? ends[dice(ARRAY_LEN(ends))] : LOG_DONE;
	s->succeeded |= s->log == LOG_DONE;
	report(s);
}

static enum branch_status go_on(struct saga *s)
{
	if (s->log == LOG_NONE || s->log == LOG_DONE)
		return BRANCH_COMMITTED;
	if (s->log == LOG_UNDOING || s->log == LOG_UNDONE || s->runner)
		return BRANCH_COMMIT_RETRYABLE; /* refused */
	run_saga(s);
	return s->log == LOG_DONE      ? BRANCH_COMMITTED
	       : s->log == LOG_UNDONE  ? BRANCH_ROLLBACKED
	       : s->log == LOG_UNDOING ? BRANCH_ROLLBACK_RETRYABLE
				       : BRANCH_COMMIT_RETRYABLE;
}

static enum branch_status undo(struct saga *s, bool timed_out)
{
	if (s->log == LOG_NONE || s->log == LOG_UNDONE)
		return BRANCH_ROLLBACKED;
	assert_false(s->runner && w.d->now_ms < s->expiry);
	if (s->insists && timed_out)
		return BRANCH_COMMIT_RETRYABLE;
	if (s->runner && dice(2))
		return BRANCH_ROLLBACK_RETRYABLE; /* that one was faster */
	s->runner = 0; /* it finds out, and says nothing */
	s->log = bad_luck(50) ? LOG_UNDOING : LOG_UNDONE;
	report(s);
	return s->log == LOG_UNDONE ? BRANCH_ROLLBACKED
				    : BRANCH_ROLLBACK_RETRYABLE;
}

/* ---- the service ---- */

static bool is_alive(uint64_t life)
{
	for (size_t i = 0; i < PROCESSES; i++)
		if (w.processes[i].life == life)
			return life > 0;
	return false;
}

static struct saga *saga_of(struct bytes xid)
{
	for (size_t i = 0; i < SAGAS; i++)
		if (w.sagas[i].number && bytes_equal(w.sagas[i].xid, xid))
			return &w.sagas[i];
	return NULL;
}

static uint64_t life_of(uint64_t peer)
{
	for (size_t i = 0; i < PROCESSES; i++)
		if (w.processes[i].peer == peer)
			return w.processes[i].life;
	return 0;
}

/* What the core said, before its texts go. */
static void take_commands(void)
{
	for (size_t i = 0; i < w.d->n_commands; i++) {
		const struct command *c = &w.d->commands[i];
		struct saga *s = saga_of(c->xid);

		assert_non_null(s);
		/* After a rollback, a forward command may only confirm a success. */
		if (s->cancelled && c->type == COMMAND_COMMIT)
			assert_true(s->succeeded);
		if (bad_luck(10))
			continue;
		REQUIRE(w.n_calls < CALLS_MAX);
		w.calls[w.n_calls++] = (struct call){
			.life = life_of(c->peer),
			.due = w.d->now_ms + dice(500),
			.saga = s,
			.timed_out = memcmp(c->application_data.data, "Timeout",
					    7) == 0,
			.done = { .peer = c->peer,
				  .command = c->id,
				  .type = c->type,
				  .xid = s->xid },
		};
	}
	for (struct saga *s = w.sagas; s < w.sagas + SAGAS; s++) {
		const struct reply *r = desk_find_reply(w.d, s->order);

		s->cancelled |= r && r->err == OK;
	}
	desk_clear(w.d);
}

static void answer(struct call call)
{
	struct event e = { .type = EV_BRANCH_DONE, .done = call.done };

	if (!is_alive(call.life))
		return;
	e.done.status = call.done.type == COMMAND_COMMIT
				? go_on(call.saga)
				: undo(call.saga, call.timed_out);
	if (!bad_luck(25))
		assert_int_equal(desk_step(w.d, e), OK);
}

static void work(void)
{
	for (size_t i = 0; i < w.n_calls;) {
		struct call call = w.calls[i];

		if (call.due > w.d->now_ms) {
			i++;
			continue;
		}
		w.calls[i] = w.calls[--w.n_calls];
		answer(call);
	}
	for (size_t i = 0; i < SAGAS; i++) {
		struct saga *s = &w.sagas[i];

		if (s->runner && !is_alive(s->runner))
			s->runner = 0;
		if (s->runner && s->due <= w.d->now_ms)
			run_saga(s);
	}
}

static void begin(struct saga *s)
{
	size_t i = dice(PROCESSES);
	struct bytes coordinator;
	const struct reply *r;
	uint64_t id;

	if (!w.processes[i].peer)
		return;
	id = desk_ask(w.d, (struct request){ .type = RQ_BEGIN,
					     .peer = w.processes[i].peer,
					     .engine = BYTES(WHO),
					     .timeout_ms = TIMEOUT_MS });
	desk_store(w.d);
	r = desk_reply(w.d, id);
	if (core_hold(w.d->core).on)
		return;
	assert_int_equal(r->err, OK);
	memcpy(s->text, r->xid.data, r->xid.len);
	s->xid = bytes_of(s->text);
	assert_int_equal(xid_parse(s->xid, &coordinator, &s->number), OK);
	if (bad_luck(10))
		return;
	s->log = LOG_RUNNING;
	s->expiry = w.d->now_ms + TIMEOUT_MS;
	s->insists = dice(3) == 0;
	s->runner = w.processes[i].life;
	s->due = w.d->now_ms + dice(12) * 1000;
}

/* ---- what happens to them ---- */

static void connect(size_t i)
{
	if (w.processes[i].life == 0)
		w.processes[i].life = ++w.lives;
	w.processes[i].peer = ++w.lives;
	desk_peer(w.d, w.processes[i].peer, "shop", "a", WHO);
}

static void misfortune(void)
{
	size_t i = dice(PROCESSES);

	if (dice(4) == 0) {
		if (dice(3) == 0)
			w.d->start.hold_wall_ms = w.d->now_ms + 100000000;
		assert_int_equal(desk_crash(w.d), OK);
		for (i = 0; i < PROCESSES; i++)
			w.processes[i].peer = 0;
		return;
	}
	if (w.processes[i].peer)
		desk_gone(w.d, w.processes[i].peer);
	w.processes[i].peer = 0;
	if (dice(2))
		w.processes[i].life = 0;
}

static uint64_t order(enum request_type type, struct bytes xid)
{
	return desk_ask(w.d, (struct request){ .type = type,
					       .xid = xid,
					       .actor = BYTES("user eve"),
					       .reason = BYTES("checked") });
}

/* An engine that refuses to go on with what is undone says no more than that, so
 * a person looks into its log. During chaos, any saga may be rolled back. */
static void operate(struct saga *s)
{
	if (w.chaos || s->log == LOG_UNDOING || s->log == LOG_UNDONE)
		s->order = order(RQ_ROLLBACK, s->xid);
}

/* True: it has ended, and as its log says. */
static bool has_ended(const struct saga *s)
{
	enum gtx_status status;

	if (core_outcome(w.d->core, s->number, &status) != OK)
		return false;
	if (status == GTX_COMMITTED)
		assert_int_equal(s->log, LOG_DONE);
	else
		assert_true(s->log == LOG_UNDONE || s->log == LOG_NOTHING ||
			    s->log == LOG_NONE);
	return true;
}

static bool all_ended(void)
{
	for (size_t i = 0; i < SAGAS; i++)
		if (w.sagas[i].number && !has_ended(&w.sagas[i]))
			return false;
	return true;
}

static void turn(void)
{
	desk_pass(w.d, 1 + dice(400));
	if (!bad_luck(50))
		desk_store(w.d);
	take_commands();
	work();
	for (size_t i = 0; i < PROCESSES; i++)
		if (!w.processes[i].peer && !bad_luck(90))
			connect(i);
	for (size_t i = 0; i < SAGAS && w.chaos; i++)
		if (!w.sagas[i].number && bad_luck(2))
			begin(&w.sagas[i]);
		else if (w.sagas[i].number && bad_luck(1))
			operate(&w.sagas[i]);
		else if (w.sagas[i].number && bad_luck(4))
			order(dice(4) ? RQ_RESUME : RQ_STOP, w.sagas[i].xid);
	if (core_hold(w.d->core).on && !bad_luck(80))
		order(RQ_END_HOLD, BYTES(""));
	if (bad_luck(2))
		misfortune();
}

static void play(uint64_t seed)
{
	struct core_config config = desk_config();

	memset(&w, 0, sizeof w);
	config.command_timeout_ms = 1000;
	config.retry_ms_first = 100;
	config.retry_ms_max = 10000;
	w.luck = seed;
	w.chaos = true;
	w.d = desk_new(&config, false);
	while (w.d->now_ms < CHAOS_MS) {
		turn();
		(void)all_ended(); /* what has is as it should be */
	}
	w.chaos = false;
	for (size_t i = 0; i < SAGAS; i++)
		order(RQ_RESUME, w.sagas[i].xid);
	for (uint64_t looked = w.d->now_ms; !all_ended(); turn()) {
		if (w.d->now_ms > CHAOS_MS + HEAL_MS)
			fail_msg("SEED=%llu: a saga has no end",
				 (unsigned long long)seed);
		if (w.d->now_ms - looked < 600000)
			continue;
		looked = w.d->now_ms;
		for (size_t i = 0; i < SAGAS; i++)
			if (w.sagas[i].number && !has_ended(&w.sagas[i]))
				operate(&w.sagas[i]);
	}
	desk_free(w.d);
}

static uint64_t setting(const char *name, uint64_t otherwise)
{
	const char *text = getenv(name);

	return text ? strtoull(text, NULL, 10) : otherwise;
}

static void test_each_saga_ends_as_its_log_says(void **state)
{
	uint64_t one = setting("SEED", 0), n = setting("SEEDS", 300);

	(void)state;
	for (uint64_t seed = one ? one : 1; seed <= (one ? one : n); seed++) {
		print_message("SEED=%llu\n", (unsigned long long)seed);
		play(seed);
	}
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(test_each_saga_ends_as_its_log_says),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}

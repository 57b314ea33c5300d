#include "base/hash.h"
#include "base/log.h"
#include "base/xid.h"
#include "tc/door/http/route/capture.h"
#include "tests/fakes/desk.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stdlib.h>

#include <cmocka.h>

/*
 * Simulates the local transactions of one xid that join a database under capture. Their
 * statements run while they register, and they share registrations. The HTTP route and the
 * core are real, and crash. The database is a model of capture/README.md, and the oracle looks
 * only at its rows. Each tempting shortcut must break a guarantee for some seed.
 *
 * SEEDS=n runs seeds 1 … n.
 */

#define SESSIONS     4 /* each writes the row of its number */
#define FAULTY_STEPS 120
#define STEPS_MAX    3000
#define AGENT        1

enum shortcut {
	NO_SHORTCUT,
	LOCK_AT_COMMIT,  /* the join does not hold phase two off */
	REMEMBER_BRANCH, /* the client skips the call after one has succeeded */
	SHARE_ACROSS_TCC, /* one registration serves whatever came between */
	SHORTCUTS,
};

struct local_session {
	enum { NOT_BEGUN, JOINED, ENDED } state;
	uint64_t request; /* unanswered; 0: none */
	bool wrote, registered, committed;
	bool row_changed, row_locked; /* as other sessions see its row */
	uint64_t
		tcc_branch; /* whose try has used the row, and whose cancel needs it */
};

struct capture_world {
	struct desk *desk;
	struct bytes xid;
	uint64_t random;
	enum shortcut shortcut;
	struct local_session sessions[SESSIONS];
	uint64_t last_branch, n_shared;
};

static bool one_in(struct capture_world *w, uint64_t n)
{
	return random_next(&w->random) % n == 0;
}

static const struct core *port_core(void *ctx)
{
	return ((struct desk *)ctx)->core;
}

static uint64_t port_now_ms(void *ctx)
{
	return ((struct desk *)ctx)->now_ms;
}

static uint64_t ask_to_register(struct capture_world *w)
{
	const struct door_port port = { .ctx = w->desk,
					.core = port_core,
					.now_ms = port_now_ms };
	const struct http_api api = { .port = &port };
	struct arena arena;
	struct http_call call = { .arena = &arena, .xid = w->xid };
	struct http_answer answer;
	struct request rq;
	struct bytes coordinator;
	uint64_t id;

	arena_init(&arena, &mem_heap, 0);
	http_answer_init(&answer, &arena.as_mem);
	assert_int_equal(xid_parse(w->xid, &coordinator, &call.number), OK);
	assert_true(capture_request(
		&api, &call, &answer, BYTES("db"),
		BYTES("{\"installation\":\"a\",\"instance\":\"1.2\"}"), &rq));
	rq.xid = w->xid;
	if (w->shortcut == SHARE_ACROSS_TCC)
		rq.client_key = 1;
	id = desk_ask(w->desk, rq);
	arena_fini(&arena);
	return id;
}

static void step_registration(struct capture_world *w, struct local_session *s)
{
	const struct reply *reply =
		s->request ? desk_find_reply(w->desk, s->request) : NULL;

	if (w->shortcut == REMEMBER_BRANCH && w->last_branch) {
		s->registered = true;
	} else if (!s->request ||
		   (reply && one_in(w, 8))) { /* or the reply is lost */
		s->request = ask_to_register(w);
	} else if (reply && reply->err == OK) {
		s->registered = true;
		w->n_shared += reply->branch == w->last_branch;
		w->last_branch = reply->branch;
	} else if (reply) {
		s->state = ENDED;
	}
}

/* A try writes outside the global transaction, so the guard keeps it from the session's row. */
static void try_tcc(struct capture_world *w, struct local_session *s)
{
	const uint64_t id = desk_ask_register(w->desk, w->xid, AGENT, MODE_TCC,
					      "db", "", 0, 0);
	const struct reply *reply;

	desk_store(w->desk);
	reply = desk_reply(w->desk, id);
	if (reply->err == OK)
		s->tcc_branch = reply->branch;
}

static void step_session(struct capture_world *w, struct local_session *s)
{
	if (s->state == NOT_BEGUN && !s->tcc_branch && one_in(w, 4))
		try_tcc(w, s);
	else if (s->state == NOT_BEGUN)
		s->state = JOINED;
	else if (s->state == ENDED)
		return;
	else if (one_in(w, 30)) /* its connection is lost */
		s->state = ENDED;
	else if (!s->wrote && one_in(w, 2))
		s->wrote = true;
	else if (!s->registered)
		step_registration(w, s);
	else if (s->wrote) {
		s->committed = s->row_changed = s->row_locked = true;
		s->state = ENDED;
	}
}

/* Returns false if the command has to wait for a lock in the database. */
static bool run_command(struct capture_world *w, const struct command *c)
{
	for (struct local_session *s = w->sessions; s < w->sessions + SESSIONS;
	     s++) {
		if (c->mode == MODE_TCC
			    ? s->tcc_branch == c->branch && s->row_locked
			    : s->state == JOINED &&
				      w->shortcut != LOCK_AT_COMMIT)
			return false;
	}
	for (struct local_session *s = w->sessions;
	     c->mode == MODE_AT && s < w->sessions + SESSIONS; s++) {
		s->row_changed &= !s->row_locked || c->type == COMMAND_COMMIT;
		s->row_locked = false;
	}
	return true;
}

static void step_agent(struct capture_world *w)
{
	struct desk *d = w->desk;
	struct command c;
	size_t i;

	if (d->n_commands == 0)
		return;
	i = random_next(&w->random) % d->n_commands;
	c = d->commands[i];
	d->commands[i] = d->commands[--d->n_commands];
	if (run_command(w, &c))
		desk_done(d, &c,
			  c.type == COMMAND_COMMIT ? BRANCH_COMMITTED
						   : BRANCH_ROLLBACKED,
			  "");
	else
		desk_done(d, &c,
			  c.type == COMMAND_COMMIT ? BRANCH_COMMIT_RETRYABLE
						   : BRANCH_ROLLBACK_RETRYABLE,
			  "a lock timeout");
}

static void crash(struct capture_world *w)
{
	assert_int_equal(desk_crash(w->desk), OK);
	desk_peer(w->desk, AGENT, "", "agent", "db");
	for (size_t i = 0; i < SESSIONS; i++)
		w->sessions[i].request = 0;
}

static void ignore_branch(void *ctx, struct branch_view branch)
{
	(void)ctx;
	(void)branch;
}

static bool is_active(const struct capture_world *w)
{
	struct bytes coordinator;
	struct gtx_view gtx;
	uint64_t number;

	assert_int_equal(xid_parse(w->xid, &coordinator, &number), OK);
	return core_show(w->desk->core, number, w->desk->now_ms, &gtx,
			 ignore_branch, NULL) == OK;
}

/* Returns the guarantee that the run has broken, or NULL. */
static const char *simulate(struct capture_world *w)
{
	const bool commits = one_in(w, 2);
	const uint64_t decides_at = random_next(&w->random) % FAULTY_STEPS;
	uint64_t step = 0;
	bool busy = true, committed;

	for (; step < STEPS_MAX && (busy || step <= FAULTY_STEPS); step++) {
		if (step >= decides_at &&
		    (step - decides_at) % FAULTY_STEPS == 0)
			(void)desk_ask_end(w->desk, w->xid, commits, 0);
		if (step < FAULTY_STEPS && one_in(w, 80))
			crash(w);
		if (one_in(w, 3))
			desk_store(w->desk);
		if (one_in(w, 2))
			step_agent(w);
		if (step > FAULTY_STEPS && one_in(w, 10))
			desk_pass(w->desk, 5000);
		if (one_in(w, 2))
			step_session(w, &w->sessions[random_next(&w->random) %
						     SESSIONS]);
		busy = is_active(w);
		for (size_t i = 0; i < SESSIONS; i++)
			if (!busy && w->sessions[i].row_locked)
				return "a row is undecided, and the coordinator has no transaction";
		for (size_t i = 0; i < SESSIONS; i++)
			busy |= w->sessions[i].state != ENDED;
	}
	if (busy)
		return "the transaction never ends";
	/* A crash can lose the request to commit, and then the timeout decides. */
	desk_store(w->desk);
	w->desk->auto_store = true;
	committed = desk_status(w->desk, w->xid) == GTX_COMMITTED;
	for (size_t i = 0; i < SESSIONS; i++)
		if (w->sessions[i].row_changed !=
		    (committed && w->sessions[i].committed))
			return "a row is not as the outcome says";
	return NULL;
}

/* Returns how many seeds break a guarantee. */
static uint64_t run_seeds(enum shortcut shortcut, uint64_t n)
{
	const struct core_config config = desk_config();
	uint64_t n_broken = 0, n_shared = 0;

	for (uint64_t seed = 1; seed <= n; seed++) {
		struct capture_world w = { .desk = desk_new(&config, true),
					   .random = seed,
					   .shortcut = shortcut };
		const char *broken;

		desk_peer(w.desk, AGENT, "", "agent", "db");
		/* Only in an ordered transaction does an undo wait for a cancel. */
		w.xid = desk_reply(w.desk,
				   desk_ask(w.desk,
					    (struct request){ .type = RQ_BEGIN,
							      .ordered = seed %
									 2 }))
				->xid;
		w.desk->auto_store = false;
		broken = simulate(&w);
		if (broken && shortcut == NO_SHORTCUT)
			fail_msg("seed %u: %s", (unsigned)seed, broken);
		n_broken += broken != NULL;
		n_shared += w.n_shared;
		desk_free(w.desk);
	}
	assert_true(n_shared > 0 || shortcut == REMEMBER_BRANCH);
	return n_broken;
}

static void test_shared_and_overlapping_registrations_keep_the_guarantees(
	void **state)
{
	const char *seeds = getenv("SEEDS");

	(void)state;
	assert_int_equal(run_seeds(NO_SHORTCUT,
				   seeds ? strtoull(seeds, NULL, 10) : 3000),
			 0);
}

static void test_each_shortcut_breaks_a_guarantee(void **state)
{
	(void)state;
	for (enum shortcut s = LOCK_AT_COMMIT; s < SHORTCUTS; s++)
		if (run_seeds(s, 300) == 0)
			fail_msg("shortcut %d went unnoticed", (int)s);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(
			test_shared_and_overlapping_registrations_keep_the_guarantees),
		cmocka_unit_test(test_each_shortcut_breaks_a_guarantee),
	};

	log_set_level(LOG_LEVEL_OFF);
	return cmocka_run_group_tests(tests, NULL, NULL);
}

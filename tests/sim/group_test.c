#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include <inttypes.h>
#include <limits.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

#include "base/hash.h"
#include "tc/host/group/lease.h"
#include "tc/host/turn.h"
#include "tests/fakes/sim_store.h"

/*
 * Two coordinators, one store with a fence, and services that lock rows, from one
 * seed. Whoever leads is killed, frozen for longer than the lease, or cut off from
 * the store, or gives the lead away by plan; answers of the store get lost; a replica
 * without the last turns takes its place. What must hold all the time:
 *
 *   I1  nothing that was acknowledged is missing after a takeover
 *   I2  no turn of an old epoch follows one of a newer epoch
 *   I3  turns have no gaps
 *   I4  no branch is told both ways
 *   I5  no row lock has two holders
 *   I6  no answer from memory is heard that a newer leader made wrong
 *   I7  a store that went backwards is taken over by nobody
 *   I8  a lead that was given away takes everything along, also what was begun and
 *       has no branch yet
 *
 * SEEDS=n runs seeds 1 … n, SEED=s only that one.
 */

#define NODES    2
#define JOBS     12
#define KEYS     3
#define TICK_MS  UINT64_C(10)
#define CHAOS_MS UINT64_C(240000)
#define LEASE_MS UINT64_C(5000)
#define PART_MS  UINT64_C(300) /* for the last answers */
#define CHECKS   4096
#define TOLD_MAX 16384

/* ---- the store ---- */

struct shared {
	struct sim_store rows;
	uint64_t epoch, batch;
	uint64_t taken_by; /* life of a node */
	uint64_t away_until;
	bool backwards; /* a replica that lacks turns answers */
	bool released;  /* who led gave it up */
};

struct node {
	uint64_t life; /* 0: it is not running; never the same twice */
	uint64_t starts_at, frozen_until, cut_until;
	int64_t skew; /* of its clock */
	struct lease lease;
	struct core *core;
	/* One takes what the core says; the other's rows are on their way to
	 * the store while .flies. */
	struct turn turns[2];
	int open;
	bool flies;
	uint64_t sent_ms, arrives_at;
	uint64_t epoch, written; /* the last turn that it knows to be there */
	uint64_t seen;           /* the last that it ever saw; survives it */
	bool led;                /* it has its first turn */
	uint64_t parts_until;    /* it gives the lead away; 0: not */
};

enum job_state {
	JOB_BEGIN,
	JOB_REGISTER,
	JOB_WORK,
	JOB_END,
	JOB_ASK,
	JOB_OVER
};

struct job {
	enum job_state state;
	char xid[64];
	uint8_t key;
	bool commit;
	uint64_t id;  /* of the open request */
	uint64_t due; /* ask again, or go on */
	uint64_t client_key;
	unsigned losses; /* world's, when it began */
};

static struct world {
	uint64_t seed, rng, now, ids, lives;
	struct shared store;
	struct node nodes[NODES];
	struct job jobs[JOBS];
	const struct job *holder[KEYS]; /* as the holder knows for sure */
	struct {
		uint64_t id;
		bool held;
	} checks[CHECKS];
	struct {
		uint64_t branch;
		enum command_type type;
	} told[TOLD_MAX];
	size_t n_told;
	unsigned commits, takeovers, fenced, refused, held_back, moves;
	unsigned losses; /* takeovers of what nobody gave away */
} w;

static uint64_t dice(uint64_t n)
{
	return random_next(&w.rng) % n;
}

static bool chance(unsigned in)
{
	return w.now < CHAOS_MS && dice(in) == 0;
}

static uint64_t clock_of(const struct node *n)
{
	return w.now + (uint64_t)n->skew;
}

/* ---- a coordinator ---- */

static int step(struct node *n, struct event ev)
{
	struct effects fx;
	int rc;

	ev.now_ms = ev.wall_ms = clock_of(n);
	rc = core_step(n->core, &ev, &fx);
	REQUIRE(rc == OK && turn_add(&n->turns[n->open], &fx, ev.now_ms) == OK);
	return rc;
}

static void die(struct node *n, uint64_t back_in_ms)
{
	if (n->core)
		core_free(n->core);
	for (int i = 0; n->life && i < 2; i++)
		turn_fini(&n->turns[i]);
	*n = (struct node){ .starts_at = w.now + back_in_ms,
			    .skew = n->skew,
			    .seen = n->seen };
}

static void live(struct node *n)
{
	n->life = ++w.lives;
	lease_init(&n->lease, LEASE_MS, clock_of(n));
	for (int i = 0; i < 2; i++)
		turn_init(&n->turns[i], &mem_heap);
}

static void load(struct node *n)
{
	const struct bytes resources[] = { BYTES("db") };
	struct core_config config;

	core_config_default(&config);
	config.coordinator = BYTES("g:1");
	config.seed = w.seed;
	REQUIRE(core_new(&n->core, &mem_heap, &config) == OK);
	n->epoch = w.store.epoch;
	n->written = n->seen = w.store.batch;
	for (size_t i = 0; i < w.store.rows.n_rows; i++) {
		const struct sim_row *r = &w.store.rows.rows[i];

		(void)step(n, (struct event){
				      .type = EV_LOADED,
				      .row = { .table = r->table,
					       .id = r->id,
					       .gtx = r->gtx,
					       .body = { r->body, r->len } } });
	}
	(void)step(n, (struct event){ .type = EV_READY,
				      .start = { .leap = 1 + dice(1000) } });
	(void)step(n, (struct event){ .type = EV_PEER_UP,
				      .up = { .peer = 1,
					      .application = BYTES("shop"),
					      .instance = BYTES("shop-1"),
					      .resources = resources,
					      .n_resources = 1 } });
	w.takeovers++;
	REQUIRE(lease_on_event(&n->lease, LEASE_EV_LOADED) == LEASE_LEAD);
}

static bool reaches_store(const struct node *n)
{
	return w.now >= n->cut_until && w.now >= w.store.away_until;
}

static void take(struct node *n)
{
	const uint64_t epoch = n->lease.epoch, batch = n->lease.batch;
	enum lease_event ev = LEASE_EV_POLL_FAILED;

	REQUIRE(!w.store.backwards); /* I7 */
	if (reaches_store(n) && w.store.epoch == epoch &&
	    w.store.batch == batch) {
		w.store.epoch++;
		w.store.taken_by = n->life;
		w.losses += !w.store.released;
		w.store.released = false;
		sim_store_crash(&w.store.rows); /* its numbers begin anew */
		ev = chance(5) ? LEASE_EV_POLL_FAILED : LEASE_EV_TAKEN;
	} else if (reaches_store(n)) {
		ev = LEASE_EV_RACE_LOST;
	}
	if (lease_on_event(&n->lease, ev) == LEASE_LOAD)
		load(n);
}

static void poll_store(struct node *n)
{
	const struct node *other = &w.nodes[n == w.nodes];
	const struct lease_poll s = {
		.query_start_ms = clock_of(n),
		.now_ms = clock_of(n),
		.epoch = w.store.epoch,
		.batch = w.store.batch,
		.ours = w.store.taken_by == n->life,
		.released = w.store.released,
		/* Frozen is not gone. */
		.gone = other->life != w.store.taken_by,
	};
	enum lease_action action;

	if (!reaches_store(n) || w.store.batch < n->seen) {
		w.refused += w.store.batch < n->seen;
		lease_on_poll_failure(&n->lease, clock_of(n));
		return;
	}
	n->seen = w.store.batch;
	action = lease_on_poll(&n->lease, &s);
	if (action == LEASE_TAKE)
		take(n);
	else if (action == LEASE_LOAD)
		load(n);
}

/* ---- turns ---- */

static void send_turn(struct node *n)
{
	n->open = !n->open;
	n->flies = true;
	n->sent_ms = clock_of(n);
	n->arrives_at = w.now + dice(3) * TICK_MS;
	lease_sent(&n->lease, n->sent_ms);
}

static void confirm(struct node *n)
{
	struct turn *sent = &n->turns[!n->open];

	n->flies = false;
	n->seen = ++n->written;
	n->led = true;
	lease_confirmed(&n->lease, n->sent_ms);
	if (sent->rows.n > 0)
		(void)step(n, (struct event){ .type = EV_STORED,
					      .seq = sent->seq });
	turn_stored(sent);
}

/* The fence. A turn whose answer was lost comes again. */
static void arrive(struct node *n)
{
	const struct effect_list *rows = &n->turns[!n->open].rows;
	const struct effects fx = { .items = rows->items,
				    .n = rows->n,
				    .seq = w.store.rows.seq + 1 };
	bool ours = w.store.epoch == n->epoch;

	if (!reaches_store(n) || w.now < n->arrives_at)
		return;
	if (ours && w.store.batch == n->written) {
		REQUIRE(w.store.taken_by == n->life); /* I2 */
		sim_store_take(&w.store.rows, &fx);
		sim_store_apply(&w.store.rows, fx.seq);
		w.store.batch++; /* I3 */
		if (chance(50))
			return;
		confirm(n);
	} else if (ours && w.store.batch == n->written + 1) {
		confirm(n);
	} else {
		w.fenced++;
		REQUIRE(lease_on_event(&n->lease, LEASE_EV_LOST) == LEASE_END);
		die(n, 1000);
	}
}

/* ---- giving the lead away ---- */

static void part(struct node *n)
{
	if (n->life == 0 || n->lease.state != LEASE_LEADER || n->parts_until ||
	    w.now < n->frozen_until)
		return;
	(void)step(n, (struct event){ .type = EV_HAND_OVER });
	n->parts_until = w.now + PART_MS;
}

/* When all of it is stored, and what was to be said is said. */
static void give(struct node *n)
{
	bool silent = n->turns[0].out.n + n->turns[1].out.n == 0;

	if (n->flies || n->turns[n->open].rows.n > 0 || !reaches_store(n) ||
	    (!silent && w.now < n->parts_until))
		return;
	if (w.store.epoch == n->epoch) {
		w.store.released = true;
		w.moves++;
	}
	REQUIRE(lease_on_event(&n->lease, LEASE_EV_RELEASED) == LEASE_END);
	die(n, dice(1000));
}

/* ---- what is said ---- */

static void check_told(const struct command *co)
{
	for (size_t i = 0; i < w.n_told; i++)
		if (w.told[i].branch == co->branch) {
			REQUIRE(w.told[i].type == co->type); /* I4 */
			return;
		}
	REQUIRE(w.n_told < TOLD_MAX);
	w.told[w.n_told].branch = co->branch;
	w.told[w.n_told++].type = co->type;
}

static void go_on(struct job *j, enum job_state state, uint64_t ms)
{
	j->state = state;
	j->id = 0;
	j->due = w.now + ms;
}

static void hear(struct job *j, const struct reply *r)
{
	if (j->state == JOB_BEGIN && r->err == OK) {
		snprintf(j->xid, sizeof j->xid, "%.*s", (int)r->xid.len,
			 (const char *)r->xid.data);
		j->losses = w.losses;
		go_on(j, JOB_REGISTER, 0);
	} else if (j->state == JOB_REGISTER && r->err == OK) {
		REQUIRE(!w.holder[j->key]); /* I5 */
		w.holder[j->key] = j;
		go_on(j, JOB_WORK, dice(3000));
	} else if (j->state == JOB_REGISTER) {
		REQUIRE(r->err != E_NOTFOUND || w.losses > j->losses); /* I8 */
		j->commit = false;
		go_on(j, r->err == E_NOTFOUND ? JOB_OVER : JOB_END, 0);
	} else if (j->state == JOB_END) {
		/* A lock was refused: then there may be nothing to end. */
		REQUIRE(r->err == OK || !j->commit); /* I1 */
		w.commits += j->commit;
		go_on(j, j->commit ? JOB_ASK : JOB_OVER, dice(20000));
	} else if (j->state == JOB_ASK) {
		REQUIRE(r->err == OK && (r->status == GTX_COMMITTED ||
					 r->status == GTX_COMMITTING ||
					 r->status == GTX_ASYNC_COMMITTING ||
					 r->status == GTX_COMMIT_RETRYING));
		go_on(j, JOB_OVER, 0);
	}
}

static void hear_reply(const struct reply *r)
{
	size_t at = r->id % CHECKS;

	for (int i = 0; i < JOBS; i++)
		if (w.jobs[i].id == r->id && w.jobs[i].state != JOB_OVER) {
			hear(&w.jobs[i], r);
			return;
		}
	if (w.checks[at].id == r->id && r->err == OK)
		REQUIRE(!w.checks[at].held); /* I6 */
}

struct answers {
	struct branch_done items[256];
	size_t n;
};

static void hear_all(struct turn *t, struct answers *a)
{
	for (size_t i = 0; i < t->out.n; i++) {
		const struct effect *fx = &t->out.items[i];
		const struct command *co = &fx->command;

		if (fx->type == FX_REPLY) {
			hear_reply(&fx->reply);
			continue;
		}
		check_told(co);
		if (a->n == ARRAY_LEN(a->items) || chance(10))
			continue; /* it comes again */
		a->items[a->n++] = (struct branch_done){
			.peer = 1,
			.command = co->id,
			.type = co->type,
			.branch = co->branch,
			.status = co->type == COMMAND_COMMIT
					  ? BRANCH_COMMITTED
					  : BRANCH_ROLLBACKED,
		};
	}
	turn_sent(t);
}

/* What leaves leaves only while nobody else can lead. */
static void speak(struct node *n)
{
	struct answers a = { .n = 0 };

	if (n->turns[0].out.n + n->turns[1].out.n == 0)
		return;
	if (!lease_holds(&n->lease, clock_of(n))) {
		w.held_back++;
		return;
	}
	hear_all(&n->turns[!n->open], &a);
	hear_all(&n->turns[n->open], &a);
	for (size_t i = 0; i < a.n; i++)
		(void)step(n, (struct event){ .type = EV_BRANCH_DONE,
					      .done = a.items[i] });
}

static void turn_node(struct node *n)
{
	if (n->life == 0 && w.now >= n->starts_at)
		live(n);
	if (n->life == 0 || w.now < n->frozen_until)
		return;
	if (n->lease.state == LEASE_STANDBY) {
		if (clock_of(n) >= lease_next_poll_ms(&n->lease))
			poll_store(n);
		return;
	}
	if (!n->parts_until && core_deadline(n->core) <= clock_of(n))
		(void)step(n, (struct event){ .type = EV_TIME });
	if (!n->flies && (n->turns[n->open].rows.n > 0 || !n->led ||
			  clock_of(n) >= lease_next_heartbeat_ms(&n->lease)))
		send_turn(n);
	if (n->flies)
		arrive(n);
	if (n->life != 0)
		speak(n);
	if (n->life != 0 && n->parts_until)
		give(n);
}

/* ---- services ---- */

/* To anybody who thinks that it leads. */
static void send_request(struct request rq)
{
	struct node *n = &w.nodes[dice(NODES)];

	if (n->life == 0 || n->lease.state != LEASE_LEADER || n->parts_until)
		return;
	/* What a frozen one gets it reads when it goes on. */
	rq.peer = 1;
	(void)step(n, (struct event){ .type = EV_REQUEST, .request = rq });
}

static void check_a_row(void)
{
	uint8_t key = (uint8_t)dice(KEYS);
	const struct bytes keys[] = { { &key, 1 } };
	const struct job *j = &w.jobs[dice(JOBS)];
	uint64_t id = ++w.ids;

	if (j->xid[0] == '\0')
		return;
	w.checks[id % CHECKS].id = id;
	w.checks[id % CHECKS].held = w.holder[key] && w.holder[key] != j;
	send_request((struct request){ .type = RQ_LOCK_CHECK,
				       .id = id,
				       .xid = bytes_of(j->xid),
				       .resource = BYTES("db"),
				       .lock_keys = keys,
				       .n_lock_keys = 1 });
}

static void plan(struct job *j)
{
	*j = (struct job){ .key = (uint8_t)dice(KEYS),
			   .commit = dice(4) != 0,
			   .due = w.now + dice(2000),
			   .client_key = ++w.ids };
}

static void work(struct job *j)
{
	static const enum request_type types[] = { RQ_BEGIN, RQ_REGISTER, 0,
						   RQ_COMMIT, RQ_STATUS };
	const struct bytes keys[] = { { &j->key, 1 } };
	struct request rq = { .type = types[j->state % ARRAY_LEN(types)],
			      .xid = bytes_of(j->xid) };

	if (j->state == JOB_OVER) {
		plan(j);
		return;
	}
	if (w.now < j->due)
		return;
	if (j->state == JOB_WORK) {
		w.holder[j->key] = NULL; /* from now on anybody may have it */
		go_on(j, JOB_END, 0);
		return;
	}
	j->id = rq.id = ++w.ids;
	j->due = w.now + 400;
	if (j->state == JOB_BEGIN)
		rq.timeout_ms = 2 * CHAOS_MS;
	if (j->state == JOB_END && !j->commit)
		rq.type = RQ_ROLLBACK;
	if (j->state == JOB_REGISTER) {
		rq.resource = BYTES("db");
		rq.client_key = j->client_key;
		rq.lock_keys = keys;
		rq.n_lock_keys = 1;
	}
	send_request(rq);
}

/* ---- trouble ---- */

static void trouble(void)
{
	struct node *n = &w.nodes[dice(NODES)];

	if (w.store.backwards || !chance(300))
		return;
	switch (dice(6)) {
	case 5:
		part(n);
		break;
	case 0:
		if (n->life)
			die(n, dice(10000));
		break;
	case 1:
	case 2:
		n->frozen_until = w.now + dice(4 * LEASE_MS);
		break;
	case 3:
		n->cut_until = w.now + dice(4 * LEASE_MS);
		break;
	default:
		w.store.away_until = w.now + dice(2 * LEASE_MS);
		break;
	}
}

/* A replica lacks three turns that both nodes saw. It is put right later. */
static void go_backwards(void)
{
	bool back = w.now % 60000 == 0, good = w.now % 60000 == 20000;

	if (back && w.store.batch > 3 && w.nodes[0].seen == w.store.batch &&
	    w.nodes[1].seen == w.store.batch) {
		w.store.backwards = true;
		w.store.batch -= 3;
	} else if (good && w.store.backwards) {
		w.store.backwards = false;
		w.store.batch += 3;
	}
}

static char failure[64];
static size_t failure_len;

static void say_seed(int sig)
{
	(void)sig;
	(void)!write(STDERR_FILENO, failure, failure_len);
}

static void run_seed(uint64_t seed)
{
	unsigned before = UINT_MAX;

	failure_len = (size_t)snprintf(failure, sizeof failure,
				       "failed with SEED=%" PRIu64 "\n", seed);
	w = (struct world){ .seed = seed, .rng = seed * 7919 };
	for (int i = 0; i < NODES; i++)
		w.nodes[i].skew = (int64_t)dice(1000000);
	for (int i = 0; i < JOBS; i++)
		plan(&w.jobs[i]);
	for (; w.now < CHAOS_MS + 60000; w.now += TICK_MS) {
		trouble();
		go_backwards();
		for (int i = 0; i < NODES; i++)
			turn_node(&w.nodes[i]);
		for (int i = 0; i < JOBS; i++)
			work(&w.jobs[i]);
		check_a_row();
		if (w.now == CHAOS_MS + 30000)
			before = w.commits;
	}
	assert_true(w.commits > before); /* and it goes on */
	for (int i = 0; i < NODES; i++)
		die(&w.nodes[i], 0);
	sim_store_fini(&w.store.rows);
}

static uint64_t number(const char *name, uint64_t otherwise)
{
	const char *text = getenv(name);

	return text ? strtoull(text, NULL, 10) : otherwise;
}

static void test_two_leaders_do_no_harm(void **state)
{
	uint64_t one = number("SEED", 0), n = number("SEEDS", 20);
	unsigned commits = 0, takeovers = 0, fenced = 0, refused = 0, held = 0,
		 moves = 0;

	(void)state;
	(void)signal(SIGABRT, say_seed);
	for (uint64_t seed = one ? one : 1; seed <= (one ? one : n); seed++) {
		run_seed(seed);
		commits += w.commits;
		takeovers += w.takeovers;
		fenced += w.fenced;
		refused += w.refused;
		held += w.held_back;
		moves += w.moves;
	}
	print_message(
		"%u commits, %u takeovers, %u of them by plan, %u leaders "
		"fenced, %u answers held back, %u looks at a store "
		"without its last turns\n",
		commits, takeovers, moves, fenced, held, refused);
	assert_true(one ||
		    (fenced > 0 && refused > 0 && held > 0 && moves > 0));
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(test_two_leaders_do_no_harm),
	};

	return cmocka_run_group_tests_name("group", tests, NULL, NULL);
}

#include "base/hash.h"
#include "base/log.h"
#include "base/wire/wait_report.h"
#include "base/xid.h"
#include "tests/fakes/desk.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stdlib.h>

#include <cmocka.h>

/*
 * Simulates clients whose calls lock rows in two databases, and take global locks. A local
 * transaction stays open during the later calls, or commits after a pause. Two agents for each
 * database report their own sessions. Reports and replies are late, lost and repeated, and the
 * core, which is real, fails over. The oracle is the model's own wait-for graph.
 *
 * SEEDS=n runs seeds 1 … n.
 */

#define CLIENTS     6
#define CALLS       3
#define DATABASES   2
#define ROWS        3
#define KEYS        2 /* global locks */
#define AGENTS      (2 * DATABASES)
#define PACKETS     64
#define ROWS_SIZE   2048
#define TICK_MS     50
#define POLL_MS     250
#define REPLY_MS    1000
#define FAULTY_MS   40000
#define CALM_MS     20000
#define RECOVERY_MS 5000 /* the longest delay of a packet, and a poll */
#define CYCLE_MS    3000

struct model_call {
	bool is_global, stays_open;
	unsigned lock;  /* a row of all databases, or a key */
	unsigned agent; /* of that row's database */
	uint64_t pause_ms;
	bool holds;
	uint64_t session, statement, changed_ms;
};

struct model_client {
	char xid[XID_LEN_MAX + 1]; /* "": between attempts */
	struct model_call calls[CALLS];
	unsigned at;
	bool waits, was_in_cycle;
	bool has_branch, is_lost; /* a failover has forgotten it */
	uint64_t request;         /* for a global lock; 0: none */
	uint64_t resumes_ms, in_cycle_ms;
};

struct model_packet {
	uint64_t arrives_ms; /* 0: the slot is free */
	bool is_reply;
	unsigned agent;
	uint64_t poll, token;
	size_t len;
	uint8_t data[ROWS_SIZE];
};

struct model_agent {
	uint64_t token, poll, next_ms;
	bool awaits_reply;
};

struct deadlock_world {
	struct desk *desk;
	uint64_t random, began_ms, last_session;
	struct model_client clients[CLIENTS];
	struct model_agent agents[AGENTS];
	struct model_packet packets[PACKETS];
	uint64_t n_victims, n_false_victims, n_ended, n_commits;
};

static const char *const resources[DATABASES] = { "north", "south" };

static uint64_t below(struct deadlock_world *w, uint64_t n)
{
	return random_next(&w->random) % n;
}

static bool is_faulty(const struct deadlock_world *w)
{
	return w->desk->now_ms - w->began_ms < FAULTY_MS;
}

/* ---- the clients ---- */

static struct model_call *holder_of(struct deadlock_world *w,
				    const struct model_call *wanted,
				    struct model_client **client)
{
	for (*client = w->clients; *client < w->clients + CLIENTS; ++*client)
		for (struct model_call *c = (*client)->calls;
		     c < (*client)->calls + CALLS; c++)
			if (c->holds && c->lock == wanted->lock &&
			    c->is_global == wanted->is_global)
				return c;
	*client = NULL;
	return NULL;
}

static void plan_calls(struct deadlock_world *w, struct model_client *k)
{
	const unsigned first = (unsigned)below(w, (uint64_t)DATABASES * ROWS);
	const unsigned stride = below(w, 2) ? 1 : DATABASES * ROWS - 1;
	const unsigned global = (unsigned)below(w, UINT64_C(2) * CALLS);

	for (unsigned i = 0; i < CALLS; i++) {
		const unsigned row = (first + i * stride) % (DATABASES * ROWS);

		k->calls[i] = (struct model_call){
			.is_global = i == global,
			.stays_open = below(w, 2) > 0,
			.lock = i == global ? (unsigned)below(w, KEYS) : row,
			.agent = row % DATABASES * 2 + (unsigned)below(w, 2),
			.pause_ms = below(w, 2) ? 0 : below(w, 2500),
		};
	}
}

static void end_attempt(struct deadlock_world *w, struct model_client *k,
			bool commits)
{
	(void)desk_ask_end(w->desk, bytes_of(k->xid), commits, 0);
	w->n_commits += commits && !k->is_lost;
	*k = (struct model_client){ .resumes_ms =
					    w->desk->now_ms + below(w, 300) };
}

static void take_lock(struct deadlock_world *w, struct model_client *k)
{
	struct model_call *c = &k->calls[k->at];

	c->holds = true;
	c->statement++;
	c->changed_ms = w->desk->now_ms;
	k->waits = k->was_in_cycle = false;
	k->request = 0;
	k->resumes_ms = w->desk->now_ms + c->pause_ms;
}

static void fall_victim(struct deadlock_world *w, struct model_client *k)
{
	w->n_victims++;
	w->n_false_victims += !k->was_in_cycle;
	end_attempt(w, k, false);
}

static void step_client(struct deadlock_world *w, struct model_client *k)
{
	struct model_call *c = &k->calls[k->at];
	struct model_client *holder;

	if (w->desk->now_ms < k->resumes_ms)
		return;
	if (!k->xid[0]) {
		const struct bytes xid = desk_begin(w->desk);

		memcpy(k->xid, xid.data, xid.len);
		plan_calls(w, k);
	} else if (c->holds) {
		c->holds = c->stays_open || c->is_global;
		if (++k->at == CALLS)
			end_attempt(w, k, true);
	} else if (!k->waits) {
		k->waits = true;
		c->session = ++w->last_session;
		c->changed_ms = w->desk->now_ms;
	} else if (c->is_global && !k->request) {
		k->request = desk_ask_register(
			w->desk, bytes_of(k->xid), 1, MODE_AT, resources[0],
			c->lock ? "a" : "b", 60000, c->session);
	} else if (!c->is_global && !holder_of(w, c, &holder)) {
		take_lock(w, k);
	}
}

/* The answers to requests for global locks, and phase two. */
static void hear_core(struct deadlock_world *w)
{
	struct desk *d = w->desk;

	for (size_t i = 0; i < d->n_commands; i++)
		desk_done(d, &d->commands[i],
			  d->commands[i].type == COMMAND_COMMIT
				  ? BRANCH_COMMITTED
				  : BRANCH_ROLLBACKED,
			  "");
	d->n_commands = 0;
	for (size_t i = 0; i < d->n_replies; i++) {
		for (struct model_client *k = w->clients;
		     k < w->clients + CLIENTS; k++) {
			if (k->request != d->replies[i].id)
				continue;
			k->has_branch |= d->replies[i].err == OK;
			if (d->replies[i].err == OK)
				take_lock(w, k);
			else if (d->replies[i].err == E_DEADLOCK)
				fall_victim(w, k);
			else
				end_attempt(w, k, false);
		}
	}
	d->n_replies = 0;
}

/* ---- the oracle ---- */

static bool is_in_cycle(struct deadlock_world *w, struct model_client *k)
{
	struct model_client *next = k;

	for (int i = 0; i < CLIENTS && next && next->waits; i++) {
		(void)holder_of(w, &next->calls[next->at], &next);
		if (next == k)
			return true;
	}
	return false;
}

static void note_cycles(struct deadlock_world *w)
{
	for (size_t i = 0; i < CLIENTS; i++)
		w->clients[i].was_in_cycle |= is_in_cycle(w, &w->clients[i]);
}

static void check_cycles_end(struct deadlock_world *w)
{
	if (w->desk->now_ms - w->began_ms < FAULTY_MS + RECOVERY_MS)
		return;
	for (struct model_client *k = w->clients; k < w->clients + CLIENTS;
	     k++) {
		k->in_cycle_ms =
			is_in_cycle(w, k) ? k->in_cycle_ms + TICK_MS : 0;
		assert_in_range(k->in_cycle_ms, 0, CYCLE_MS);
	}
}

/* ---- the agents and the network ---- */

static void send_packet(struct deadlock_world *w, const struct model_packet *p)
{
	const uint64_t fate = is_faulty(w) ? below(w, 16) : 16;

	for (size_t i = 0, copies = fate == 0 ? 0 : 1 + (fate == 1);
	     i < PACKETS && copies > 0; i++) {
		if (w->packets[i].arrives_ms)
			continue;
		w->packets[i] = *p;
		w->packets[i].arrives_ms =
			w->desk->now_ms + (fate <= 2   ? below(w, 4000)
					   : fate <= 6 ? below(w, 900)
						       : 0);
		copies--;
	}
}

static void set_data(struct model_packet *p, struct bytes data)
{
	assert_in_range(data.len, 0, sizeof p->data);
	p->len = data.len;
	if (data.len > 0)
		memcpy(p->data, data.data, data.len);
}

static void look_at_sessions(struct deadlock_world *w, unsigned agent,
			     struct model_packet *p)
{
	struct buf rows;

	buf_init(&rows, &mem_heap);
	for (struct model_client *k = w->clients; k < w->clients + CLIENTS; k++)
		for (unsigned i = 0; i < CALLS; i++) {
			const struct model_call *c = &k->calls[i], *by = NULL;
			struct model_client *holder;

			if (k->waits && i == k->at)
				by = holder_of(w, c, &holder);
			if (c->agent != agent || c->is_global ||
			    !(c->holds || by))
				continue;
			wait_row_put(
				&rows,
				&(struct wait_row){
					.state = by ? WAIT_BLOCKED : WAIT_IDLE,
					.flags = WAIT_CAN_END |
						 WAIT_IS_CONFLICT |
						 WAIT_REFUSES_SELF,
					.session = c->session,
					.statement = c->statement,
					.blocker = by ? by->session : 0,
					.for_ms =
						w->desk->now_ms - c->changed_ms,
					.xid = bytes_of(k->xid) });
		}
	set_data(p, buf_bytes(&rows));
	buf_fini(&rows);
}

static void step_agent(struct deadlock_world *w, unsigned i)
{
	struct model_agent *a = &w->agents[i];
	struct model_packet report = { .agent = i, .token = a->token };

	if (w->desk->now_ms < a->next_ms)
		return;
	look_at_sessions(w, i, &report);
	report.poll = ++a->poll;
	a->awaits_reply = true;
	a->next_ms = w->desk->now_ms + REPLY_MS;
	send_packet(w, &report);
}

static void deliver_report(struct deadlock_world *w, struct model_packet *p)
{
	const unsigned database = p->agent / 2;
	const uint64_t id = desk_ask(
		w->desk,
		(struct request){ .type = RQ_WAITS,
				  .peer = p->agent + 1,
				  .resource = bytes_of(resources[database]),
				  .client_key = 100 + database,
				  .count = p->token,
				  .sees_waits = true,
				  .application_data = { p->data, p->len } });
	const struct reply *r = desk_reply(w->desk, id);

	assert_int_equal(r->err, OK);
	p->is_reply = true;
	p->token = r->count;
	set_data(p, r->detail);
	send_packet(w, p);
}

static void deliver_reply(struct deadlock_world *w,
			  const struct model_packet *p)
{
	struct model_agent *a = &w->agents[p->agent];
	struct reader verdicts = reader_of((struct bytes){ p->data, p->len });
	struct wait_verdict v;

	if (!a->awaits_reply || p->poll != a->poll)
		return;
	a->awaits_reply = false;
	a->token = p->token;
	a->next_ms = (w->desk->now_ms / POLL_MS + 1) * POLL_MS;
	while (reader_left(&verdicts) > 0) {
		assert_true(wait_verdict_read(&verdicts, &v));
		for (struct model_client *k = w->clients;
		     k < w->clients + CLIENTS; k++) {
			if (!k->waits || k->calls[k->at].session != v.session)
				continue;
			assert_int_equal(k->calls[k->at].agent, p->agent);
			if (v.reason == WAIT_DEADLOCK) {
				fall_victim(w, k);
				continue;
			}
			assert_true(v.reason == WAIT_ENDED && k->is_lost);
			w->n_ended++;
			end_attempt(w, k, false);
		}
	}
}

static void connect_agents(struct deadlock_world *w)
{
	for (unsigned i = 0; i < AGENTS; i++)
		desk_peer(w->desk, i + 1, "bank", i % 2 ? "second" : "first",
			  resources[i / 2]);
}

/* Packets on their way reach the new leader. It knows only the transactions with a branch. */
static void fail_over(struct deadlock_world *w)
{
	assert_int_equal(desk_crash(w->desk), OK);
	connect_agents(w);
	for (struct model_client *k = w->clients; k < w->clients + CLIENTS;
	     k++) {
		k->is_lost = k->xid[0] && !k->has_branch;
		k->request = 0;
	}
}

static void tick(struct deadlock_world *w)
{
	for (size_t i = 0, first = below(w, CLIENTS); i < CLIENTS; i++) {
		step_client(w, &w->clients[(first + i) % CLIENTS]);
		note_cycles(w);
		hear_core(w);
	}
	for (unsigned i = 0; i < AGENTS; i++)
		step_agent(w, i);
	for (size_t i = 0; i < PACKETS; i++) {
		struct model_packet p;

		if (!w->packets[i].arrives_ms ||
		    w->packets[i].arrives_ms > w->desk->now_ms)
			continue;
		p = w->packets[i];
		w->packets[i].arrives_ms = 0;
		if (p.is_reply)
			deliver_reply(w, &p);
		else
			deliver_report(w, &p);
		hear_core(w);
	}
	check_cycles_end(w);
	desk_clear(w->desk);
	if (is_faulty(w) && below(w, 300) == 0)
		fail_over(w);
	desk_pass(w->desk, TICK_MS);
	hear_core(w);
}

/* Adds the counts of all seeds to *total. */
static void simulate(struct deadlock_world *total)
{
	const char *wanted = getenv("SEEDS");
	const uint64_t n = wanted ? strtoull(wanted, NULL, 10) : 300;
	struct core_config config = desk_config();
	static struct deadlock_world w;

	config.lock_wait_ms_max = 60000;
	for (uint64_t seed = 1; seed <= n; seed++) {
		w = (struct deadlock_world){ .desk = desk_new(&config, true),
					     .random = seed };
		w.began_ms = w.desk->now_ms;
		connect_agents(&w);
		while (w.desk->now_ms - w.began_ms < FAULTY_MS + CALM_MS)
			tick(&w);
		desk_free(w.desk);
		if (w.n_false_victims > 0)
			fail_msg("seed %llu has a victim that was in no cycle",
				 (unsigned long long)seed);
		total->n_victims += w.n_victims;
		total->n_ended += w.n_ended;
		total->n_commits += w.n_commits;
	}
	print_message("%llu commits, %llu victims, %llu lost waits\n",
		      (unsigned long long)total->n_commits,
		      (unsigned long long)total->n_victims,
		      (unsigned long long)total->n_ended);
}

static void test_each_cycle_ends_and_no_other_wait_fails(void **state)
{
	static struct deadlock_world total;

	(void)state;
	simulate(&total);
	assert_true(total.n_commits > 0 && total.n_victims > 0 &&
		    total.n_ended > 0);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(test_each_cycle_ends_and_no_other_wait_fails),
	};

	log_set_level(LOG_LEVEL_OFF);
	return cmocka_run_group_tests(tests, NULL, NULL);
}

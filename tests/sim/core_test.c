#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include <inttypes.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>

#include "tests/fakes/sim_world.h"

/*
 * A whole coordinator, its store, agents with databases and a bad network, in
 * virtual time, from one seed. Any step may be the last before a crash; any
 * message may be lost, doubled or late; memory may run out; agents die. Then
 * all is healed, and within bounded time nothing may be unfinished, no money
 * made or lost, and every answer that was given must be true. Some transactions
 * change a few rows again and again, in up to a dozen branches; undone, each row
 * is as before. A message whose local transaction was committed is delivered to
 * everybody it was for, one whose local transaction was rolled back to nobody. In
 * some of the worlds an operator interferes; what is not as it should be then is
 * what she gave up.
 *
 * SEEDS=n runs seeds 1 … n, SEED=s only that one (with its trace).
 */

/* Dead letters of "msg" hold back others with their key, or do not. */
static void change_mind(void)
{
	sim.config.skip_dead_letters = sim_dice(2) ? "msg" : "";
	REQUIRE(core_reconfigure(sim.core, &sim.config) == OK);
	sim_step((struct event){ .type = EV_TIME });
}

static void on_chaos(void)
{
	if (!sim.chaos)
		return;
	if (sim.skips && sim_dice(2))
		change_mind();
	sim_ev_at(sim_ev_new(EVT_CHAOS), sim.now + 200 + sim_dice(1500));
	switch (sim_dice(6)) {
	case 0:
		sim_crash("power");
		break;
	case 1:
		sim_step((struct event){ .type = EV_STORE_FAILED });
		sim_crash("the store failed");
		break;
	case 2:
	case 3:
		sim_disconnect((int)sim_dice(AGENTS), false);
		break;
	default:
		sim_disconnect((int)sim_dice(AGENTS), true);
		break;
	}
}

static void happen(struct ev *e)
{
	struct event event = { 0 };

	switch (e->kind) {
	case EVT_TO_CORE_REQUEST:
		if (!e->by_http && !sim_connected(e->rq.peer))
			break;
		event.type = EV_REQUEST;
		event.request = e->rq;
		event.request.lock_keys = e->keys;
		event.request.n_lock_keys = e->n_keys;
		event.request.n_shared_keys = e->n_shared;
		sim_step(event);
		break;
	case EVT_TO_CORE_DONE:
		if (peer_is_url(e->done.peer) ? e->life != sim.life
					      : !sim_connected(e->done.peer))
			break;
		event.type = EV_BRANCH_DONE;
		event.done = e->done;
		sim_step(event);
		break;
	case EVT_TO_JOB:
		sim_on_reply(e->job, e);
		break;
	case EVT_TO_AGENT:
		sim_on_command(e);
		break;
	case EVT_JOB_TIMER:
		sim_on_timer(e->job, e->number);
		break;
	case EVT_STORED:
		if (e->life != sim.life || e->number <= sim.store.stored)
			break;
		sim_store_apply(&sim.store, e->number);
		sim_step((struct event){ .type = EV_STORED, .seq = e->number });
		break;
	case EVT_CORE_TIME:
		if (e->life != sim.life)
			break;
		sim.wake = 0;
		sim_step((struct event){ .type = EV_TIME });
		break;
	case EVT_CONNECT:
		sim_connect(e->agent);
		break;
	case EVT_CHAOS:
		on_chaos();
		break;
	case EVT_TO_LETTER:
		sim_letter_on_reply(e);
		break;
	case EVT_LETTER_TIMER:
		sim_letter_on_timer(e->job, e->number);
		break;
	case EVT_TO_ORIGIN:
		sim_on_call(e);
		break;
	case EVT_OPERATOR:
		sim_letters_operate();
		break;
	case EVT_EVE:
		sim_operator();
		break;
	}
}

static bool finished(void)
{
	for (int j = 0; j < JOBS; j++)
		if (sim.jobs[j].state != JOB_OVER)
			return false;
	return sim_letters_finished() && core_stats(sim.core).gtx_now == 0;
}

/* What does not end, and why. */
static void trace_branch(void *ctx, struct branch_view v)
{
	(void)ctx;
	sim_trace("  branch %" PRIu64 " %s: %s", v.id,
		  branch_status_name((int)v.status), v.why ? v.why : "");
}

static bool trace_gtx(void *ctx, struct gtx_view v)
{
	struct gtx_view again;

	(void)ctx;
	sim_trace("unfinished %" PRIu64 " %s: %s", v.number,
		  gtx_status_name((int)v.status), v.why ? v.why : "");
	(void)!core_show(sim.core, v.number, sim.now, &again, trace_branch,
			 NULL);
	return true;
}

static void trace_unfinished(void)
{
	struct gtx_filter all = { .status = -1, .limit = 10 };

	core_list(sim.core, &all, sim.now, trace_gtx, NULL);
}

static void run_world(void)
{
	struct ev *e;

	while ((e = sim_ev_next())) {
		sim.now = e->node.due;
		if (sim.chaos && sim.now > CHAOS_MS) {
			sim_trace("healed");
			sim.chaos = false;
		}
		happen(e);
		free(e);
		if (sim.now > CHAOS_MS && finished())
			return;
		if (sim.now >= CHAOS_MS + HEAL_MS)
			trace_unfinished();
		REQUIRE(sim.now < CHAOS_MS + HEAL_MS); /* it ends */
	}
	REQUIRE(finished());
}

/* What the answer means for each branch that was done. */
static enum work_state promised(const struct job *j)
{
	bool asked = j->err == OK;

	REQUIRE(asked || j->err == E_STATE);
	return asked == j->commit ? WORK_COMMITTED : WORK_ROLLBACKED;
}

/* All but what was given up is as it should be. */
static void audit_money(void)
{
	int64_t total = BANK_DBS * BANK_ACCOUNTS * 1000;

	for (const struct work *k = sim.bank.works; k; k = k->next) {
		bool there =
			k->state == WORK_DONE || k->state == WORK_COMMITTED;

		if (sim_marked(k->gtx))
			total += there ? k->delta : 0;
		else
			REQUIRE(k->state != WORK_DONE); /* all were finished */
	}
	REQUIRE(bank_total(&sim.bank) == total);
}

static void audit(void)
{
	sim_store_apply(&sim.store, sim.store.seq);
	sim_letters_audit();
	sim_operator_audit();
	audit_money();
	for (int i = 0; i < JOBS; i++) {
		const struct job *j = &sim.jobs[i];

		for (int n = 0; j->answered && n < j->n; n++) {
			struct work *k =
				bank_find(&sim.bank, j->work[n].branch);

			if (k && !j->work[n].optional)
				REQUIRE(k->state == promised(j) ||
					(k->state == WORK_DONE &&
					 sim_marked(j->gtx)));
		}
		for (int n = 0;
		     (j->err == E_NOTFOUND || j->err == E_UNKNOWN) && n < j->n;
		     n++) {
			struct work *k =
				bank_find(&sim.bank, j->work[n].branch);

			REQUIRE(!k || k->state != WORK_COMMITTED);
		}
	}
}

static void configure(void)
{
	core_config_default(&sim.config);
	sim.config.coordinator = BYTES("tc:1");
	sim.config.seed = sim.seed;
	sim.config.id_block = 64; /* so that blocks end often */
	sim.config.command_timeout_ms = 1000;
	sim.config.retry_ms_first = 50;
	sim.config.retry_ms_max = 2000;
	sim.config.in_flight_per_peer_max = 3;
	sim.config.tombstones_max = 1000;
	sim.config.target_backlog_max = sim.seed % 5 == 0 ? 3 : 0;
}

static void run(uint64_t seed)
{
	struct ev *e;

	memset(&sim, 0, sizeof sim);
	sim.seed = seed;
	sim.rng = seed * 7919;
	sim.chaos = true;
	sim.good_clock = seed % 3 != 0;
	sim.operated = seed % 3 == 1;
	sim.skips = seed % 4 == 0;
	sim.mem = (struct mem){ sim_alloc, sim_free, NULL };
	configure();
	heap_init(&sim.events, &mem_heap);
	bank_init(&sim.bank);
	if (!sim.operated) /* what she gives up would obstruct for ever */
		sim.bank.trouble = (enum bank_trouble)(seed / 3 % 3);
	sim_start();
	for (int a = 0; a < AGENTS; a++) {
		sim.agents[a].db = a % BANK_DBS;
		sim_connect(a);
	}
	for (int j = 0; j < JOBS; j++)
		sim_job_plan(j);
	sim_letters_plan();
	sim_letters_operate();
	sim_operator();
	sim_ev_at(sim_ev_new(EVT_CHAOS), sim_dice(1000));
	run_world();
	audit();
	while ((e = sim_ev_next()))
		free(e);
	sim_count_waits();
	core_free(sim.core);
	sim_store_fini(&sim.store);
	bank_fini(&sim.bank);
	heap_fini(&sim.events);
}

static uint64_t number(const char *name, uint64_t otherwise)
{
	const char *text = getenv(name);

	return text ? strtoull(text, NULL, 10) : otherwise;
}

static void test_money_is_neither_made_nor_lost(void **state)
{
	uint64_t one = number("SEED", 0), n = number("SEEDS", 300);
	uint64_t steps = 0, crashes = 0, commits = 0, rollbacks = 0;
	uint64_t waits = 0, cycles = 0;
	uint64_t delivered = 0, checks = 0, dead = 0, in_order = 0, twice = 0;
	uint64_t stops = 0, resumes = 0, marked = 0, by_commit = 0;

	(void)state;
	signal(SIGABRT, sim_print);
	for (uint64_t seed = one ? one : 1; seed <= (one ? one : n); seed++) {
		run(seed);
		steps += sim.steps;
		crashes += sim.crashes;
		commits += sim.commits;
		rollbacks += sim.rollbacks;
		waits += sim.waits;
		cycles += sim.cycles;
		delivered += sim.delivered;
		checks += sim.checks;
		dead += sim.dead_letters;
		in_order += sim.in_order;
		by_commit += sim.in_commit_order;
		twice += sim.begun_twice;
		stops += sim.stops;
		resumes += sim.resumes;
		marked += sim.marked;
	}
	if (one)
		sim_print(0);
	print_message("%" PRIu64 " steps, %" PRIu64 " crashes, %" PRIu64
		      " commits, %" PRIu64 " rollbacks, %" PRIu64
		      " lock waits, %" PRIu64 " cycles\n",
		      steps, crashes, commits, rollbacks, waits, cycles);
	print_message("%" PRIu64 " deliveries, %" PRIu64 " checks, %" PRIu64
		      " transactions with dead letters, %" PRIu64
		      " deliveries behind another, %" PRIu64
		      " messages begun again\n",
		      delivered, checks, dead, in_order, twice);
	print_message("%" PRIu64 " stops, %" PRIu64 " resumes, %" PRIu64
		      " ends that nobody confirmed\n",
		      stops, resumes, marked);
	if (one)
		return;
	/* A simulation in which nothing happens proves nothing. */
	assert_true(commits > 0 && rollbacks > 0 && crashes > 0);
	assert_true(delivered > 0 && checks > 0);
	assert_true(dead > 0 && in_order > 0 && by_commit > 0 && twice > 0);
	assert_true(stops > 0 && resumes > 0 && marked > 0);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(test_money_is_neither_made_nor_lost),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}

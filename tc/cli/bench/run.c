#include "tc/cli/bench/run.h"

#include "base/os/clock.h"
#include "tc/cli/client.h"
#include "tc/cli/interrupt.h"
#include "tc/cli/progress.h"
#include "tc/cli/say.h"

#include <stdio.h>

#define WARM_UP_US 1000000u /* or a fifth of the time, if that is less */
#define MOMENT_US  1000000u
#define SLICE_US   50000u
#define SWEEP_MS   20000u          /* without anything happening */
#define ENDING_MS  UINT64_C(60000) /* for what is open at the end */

struct run {
	struct cli *cli;
	struct load load;
	struct outcome *out;
	struct progress progress;
	char doing[80];
	long pid;
	uint64_t began_us, end_us;
	struct sample moment; /* its .cpu_us: at its beginning */
	uint64_t moment_us;
};

const char *mode_name(enum load_mode mode)
{
	static const char *const names[LOAD_MODES] = {
		[LOAD_EMPTY] = "empty",       [LOAD_AT] = "at",
		[LOAD_TCC] = "tcc",           [LOAD_XA] = "xa",
		[LOAD_MESSAGE] = "message",   [LOAD_SAGA] = "saga",
		[LOAD_ROLLBACK] = "rollback", [LOAD_HOT_ROW] = "hot-row",
	};

	return names[mode];
}

void outcome_fini(struct outcome *o)
{
	mem_free(&mem_heap, o->moments);
	if (o->why.mem)
		buf_fini(&o->why);
}

/* ---- who is measured ---- */

/* The agents' door and the HTTP door may belong to two coordinators. */
static int check_same(struct cli *c, struct load *l)
{
	struct answer a;
	struct url u;
	struct bytes name;
	int rc;

	url_init(&u, c, "/api/v1/stats");
	rc = ask(c, &u, NULL, &a);
	name = json_string(a.json, "coordinator");
	if (rc == EXIT_OK && l->coordinator.len > 0 &&
	    !bytes_equal(name, buf_bytes(&l->coordinator))) {
		complain("%s belongs to the coordinator %s, and %s to a "
			 "different one; point --agents and --server at the "
			 "same coordinator",
			 l->plan->agents, buf_text(&l->coordinator), c->server);
		rc = EXIT_USAGE;
	}
	answer_free(&a);
	return rc;
}

/* Why there is no more load. */
static int load_error(const struct load *l)
{
	complain("%.*s", (int)l->why.len, (const char *)l->why.data);
	return l->trouble == E_IO || l->trouble == E_TIMEOUT ? EXIT_UNREACHABLE
	       : l->trouble == E_INVALID                     ? EXIT_USAGE
	       : l->trouble == E_DENIED                      ? EXIT_REFUSED
							     : EXIT_FAILED;
}

/* Be the participants behind one door until all is over that can be. */
static int sweep_by(struct cli *c, const struct load_plan *plan, bool must,
		    struct remains *left)
{
	struct load *l = mem_alloc(&mem_heap, sizeof *l);
	int rc = EXIT_OK;

	if (!l)
		return EXIT_OK; /* there is more to come that says so */
	if (load_init(l, plan) == OK)
		rc = watch_sweep(c, l, SWEEP_MS, left);
	else if (must)
		rc = load_error(l);
	load_fini(l);
	mem_free(&mem_heap, l);
	return rc;
}

/* What a run that was killed has left would be counted as ours; its participants
 * may have been behind another door. */
static int sweep_before(struct cli *c, const struct load_plan *plan)
{
	struct load_plan agents = { .mode = LOAD_EMPTY,
				    .clients = 1,
				    .in_flight = 1,
				    .listen = plan->listen };
	struct load_plan http = agents, seata = agents;
	struct remains left = { 0 };
	int rc = watch_left(c, &left.unfinished);

	seata.seata = plan->seata;
	if (rc == EXIT_OK && left.unfinished > 0 && plan->seata)
		rc = sweep_by(c, &seata, true, &left);
	if (rc != EXIT_OK || left.unfinished == 0)
		return rc;
	agents.agents = plan->agents ? plan->agents : watch_agents(c);
	agents.key = plan->key;
	rc = sweep_by(c, &agents, plan->agents != NULL, &left);
	if (rc == EXIT_OK && left.unfinished > 0 &&
	    strncmp(c->server, "http:", 5) == 0) {
		rc = watch_http(c, &http);
		rc = rc == EXIT_OK
			     ? sweep_by(c, &http, plan->http != NULL, &left)
			     : rc;
	}
	seata.seata = plan->seata ? NULL : watch_seata(c);
	if (rc == EXIT_OK && left.unfinished > 0 && seata.seata)
		rc = sweep_by(c, &seata, false, &left);
	if (rc != EXIT_OK || left.unfinished == 0)
		return rc;
	complain("%llu transactions of an earlier benchmark do not complete; "
		 "list them with: treaty tx list --application " LOAD_NAME,
		 (unsigned long long)left.unfinished);
	return EXIT_FAILED;
}

/* ---- second by second ---- */

static void begin_moment(struct run *r, uint64_t now)
{
	memset(&r->load.times, 0, sizeof r->load.times);
	r->moment_us = now;
	r->moment.cpu_us = watch_cpu_us(r->pid);
}

static void end_moment(struct run *r, uint64_t now)
{
	const struct latency_histogram *times = &r->load.times;
	struct sample *m = &r->out->moments[r->out->n_moments++];
	uint64_t cpu_us = watch_cpu_us(r->pid);

	*m = (struct sample){ .us = now - r->moment_us,
			      .decided = times->n,
			      .half_us =
				      latency_histogram_quantile_us(times, 500),
			      .most_us =
				      latency_histogram_quantile_us(times, 990),
			      .cpu_us = UNKNOWN,
			      .memory = watch_memory(r->pid) };
	if (cpu_us != UNKNOWN && r->moment.cpu_us != UNKNOWN)
		m->cpu_us = cpu_us - r->moment.cpu_us;
	latency_histogram_merge(&r->out->times, times);
	(void)snprintf(r->doing, sizeof r->doing, "%s, %llu tx/s",
		       mode_name(r->load.plan->mode),
		       (unsigned long long)(m->decided * 1000000 /
					    (m->us ? m->us : 1)));
	begin_moment(r, now);
}

/* Serve until then, with a look around in between. */
static int go_on(struct run *r, uint64_t until_us)
{
	uint64_t now = clock_us(), next;
	int rc = OK;

	while (rc == OK && now < until_us && !r->cli->over()) {
		next = now + SLICE_US < until_us ? now + SLICE_US : until_us;
		rc = load_serve(&r->load, next);
		now = clock_us();
		progress_at(&r->progress, (now - r->began_us) / 1000);
	}
	return rc;
}

static int measure(struct run *r, uint64_t ms)
{
	struct outcome *o = r->out;
	uint64_t us = ms * 1000, from;
	int rc;

	r->began_us = clock_us();
	load_begin(&r->load);
	rc = go_on(r,
		   r->began_us + (us / 5 < WARM_UP_US ? us / 5 : WARM_UP_US));
	from = clock_us();
	r->end_us = r->began_us + us;
	r->load.refused = 0;
	begin_moment(r, from);
	while (rc == OK && clock_us() < r->end_us && !r->cli->over()) {
		uint64_t next = r->moment_us + MOMENT_US;

		/* The last one is no crumb. */
		if (next + MOMENT_US / 2 > r->end_us)
			next = r->end_us;
		rc = go_on(r, next);
		end_moment(r, clock_us());
	}
	o->us = clock_us() - from;
	o->refused = r->load.refused;
	o->late = load_late(&r->load, clock_us());
	load_end(&r->load);
	return rc;
}

/* ---- to the end ---- */

/* Until phase two of the last one is over. */
static int drain(struct run *r)
{
	uint64_t end = clock_us() + ENDING_MS * 1000;
	int rc = OK;

	while (rc == OK && !load_quiet(&r->load) && clock_us() < end)
		rc = load_serve(&r->load, clock_us() + 1000);
	return rc;
}

/* Those that stay undecided; what they take of memory is a figure, too. */
static int begin_held(struct run *r, uint64_t n)
{
	struct outcome *o = r->out;
	bool stop = interrupt_begin(r->cli);
	int rc = load_hold(&r->load, n, r->cli->over);

	o->interrupted = r->cli->over();
	if (stop)
		interrupt_end(r->cli, false);
	o->held = r->load.held;
	if (rc != OK)
		return load_error(&r->load);
	if (r->load.why.len == 0)
		return watch_usage(r->cli, &o->before);
	complain("could not open %llu undecided transactions: %s",
		 (unsigned long long)n, buf_text(&r->load.why));
	return EXIT_REFUSED;
}

static int run_all(struct run *r, uint64_t ms, uint64_t hold)
{
	struct outcome *o = r->out;
	bool stop;
	int rc = check_same(r->cli, &r->load);

	if (rc == EXIT_OK)
		rc = watch_usage(r->cli, &o->before);
	o->empty_memory = o->before.memory;
	if (rc == EXIT_OK && hold > 0)
		rc = begin_held(r, hold);
	if (rc != EXIT_OK)
		return rc;
	r->load.told = r->load.to_be_told = r->load.decided = 0;
	(void)snprintf(r->doing, sizeof r->doing, "%s",
		       mode_name(r->load.plan->mode));
	progress_begin(&r->progress, r->cli, r->doing, ms);
	stop = interrupt_begin(r->cli);
	rc = o->interrupted ? OK : measure(r, ms);
	o->interrupted |= r->cli->over();
	if (stop)
		interrupt_end(r->cli, false);
	progress_end(&r->progress);
	if (o->interrupted)
		complain("completing open transactions");
	if (rc == OK)
		rc = drain(r);
	buf_put(&o->why, buf_bytes(&r->load.why));
	o->transactions = r->load.decided;
	if (rc != OK)
		return load_error(&r->load);
	rc = watch_usage(r->cli, &o->after);
	if (rc == EXIT_OK)
		rc = watch_sweep(r->cli, &r->load, ENDING_MS, &o->left);
	if (rc != EXIT_OK || o->transactions > 0 || o->refused == 0)
		return rc;
	complain("every branch was refused: %s", buf_text(&o->why));
	return EXIT_REFUSED;
}

int bench_run(struct cli *c, const struct load_plan *plan, uint64_t ms,
	      uint64_t hold, struct outcome *out)
{
	struct run *r = mem_alloc(&mem_heap, sizeof *r);
	int rc;

	*out = (struct outcome){ .plan = *plan };
	buf_init(&out->why, &mem_heap);
	out->moments = mem_array(&mem_heap, (size_t)(ms / 1000) + 2,
				 sizeof *out->moments);
	if (!r || !out->moments) {
		complain("out of memory; the benchmark did not start");
		mem_free(&mem_heap, r);
		return EXIT_FAILED;
	}
	r->cli = c;
	r->out = out;
	r->pid = watch_pid(c);
	rc = sweep_before(c, plan);
	if (rc == EXIT_OK) {
		rc = load_init(&r->load, plan) == OK ? run_all(r, ms, hold)
						     : load_error(&r->load);
		load_fini(&r->load);
	}
	mem_free(&mem_heap, r);
	return rc;
}

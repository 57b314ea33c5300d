#include "tc/cli/bench/run.h"

#include "base/os/clock.h"
#include "tc/cli/client.h"
#include "tc/cli/interrupt.h"
#include "tc/cli/progress.h"
#include "tc/cli/say.h"

#include <stdio.h>

#define WARM_UP_US 1000000u /* or a fifth of the time, if that is less */
#define SAMPLE_US  1000000u
#define SLICE_US   50000u
#define CLEANUP_MS 20000u /* without progress */
#define DRAIN_MS   UINT64_C(60000)

struct bench_state {
	struct cli *cli;
	struct load load;
	struct bench_result *out;
	struct progress progress;
	char label[80];
	long pid;
	uint64_t began_us, end_us;
	struct sample sample; /* .cpu_us is the counter at its start */
	uint64_t sample_start_us;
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

void bench_result_fini(struct bench_result *o)
{
	mem_free(&cli_mem, o->samples);
	if (o->why.mem)
		buf_fini(&o->why);
}

/* ---- preparation ---- */

/* The agent and HTTP addresses could belong to different coordinators. */
static int check_same_coordinator(struct cli *c, struct load *l)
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

/* Prints the load's error and returns its exit status. */
static int load_error(const struct load *l)
{
	complain("%.*s", (int)l->why.len, (const char *)l->why.data);
	return l->error == E_IO || l->error == E_TIMEOUT ? EXIT_UNREACHABLE
	       : l->error == E_INVALID                   ? EXIT_USAGE
	       : l->error == E_DENIED                    ? EXIT_REFUSED
							 : EXIT_FAILED;
}

/* Finishes leftover transactions by playing their participants over one protocol. */
static int clean_up_with(struct cli *c, const struct load_plan *plan,
			 bool required, struct bench_leftovers *left)
{
	struct load *l = mem_alloc(&cli_mem, sizeof *l);
	int rc = EXIT_OK;

	if (load_init(l, plan) == OK)
		rc = monitor_clean_up(c, l, CLEANUP_MS, left);
	else if (required)
		rc = load_error(l);
	load_fini(l);
	mem_free(&cli_mem, l);
	return rc;
}

/* The audit would count a killed run's leftovers. That run may have used another
 * protocol, so each is tried. */
static int clean_up_earlier_run(struct cli *c, const struct load_plan *plan)
{
	struct load_plan agents = { .mode = LOAD_EMPTY,
				    .clients = 1,
				    .in_flight = 1,
				    .listen = plan->listen };
	struct load_plan http = agents, seata = agents;
	struct bench_leftovers left = { 0 };
	int rc = monitor_count_unfinished(c, &left.unfinished);

	seata.seata = plan->seata;
	if (rc == EXIT_OK && left.unfinished > 0 && plan->seata)
		rc = clean_up_with(c, &seata, true, &left);
	if (rc != EXIT_OK || left.unfinished == 0)
		return rc;
	agents.agents = plan->agents ? plan->agents : monitor_agents_address(c);
	agents.key = plan->key;
	rc = clean_up_with(c, &agents, plan->agents != NULL, &left);
	if (rc == EXIT_OK && left.unfinished > 0 &&
	    strncmp(c->server, "http:", 5) == 0) {
		rc = monitor_http_endpoint(c, &http);
		rc = rc == EXIT_OK ? clean_up_with(c, &http, plan->http != NULL,
						   &left)
				   : rc;
	}
	seata.seata = plan->seata ? NULL : monitor_seata_address(c);
	if (rc == EXIT_OK && left.unfinished > 0 && seata.seata)
		rc = clean_up_with(c, &seata, false, &left);
	if (rc != EXIT_OK || left.unfinished == 0)
		return rc;
	complain("%llu transactions of an earlier benchmark do not complete; "
		 "list them with: treaty tx list --application " LOAD_NAME,
		 (unsigned long long)left.unfinished);
	return EXIT_FAILED;
}

/* ---- sampling ---- */

static void begin_sample(struct bench_state *r, uint64_t now)
{
	memset(&r->load.latency, 0, sizeof r->load.latency);
	r->sample_start_us = now;
	r->sample.cpu_us = monitor_cpu_us(r->pid);
}

static void end_sample(struct bench_state *r, uint64_t now)
{
	const struct latency_histogram *latency = &r->load.latency;
	struct sample *m = &r->out->samples[r->out->n_samples++];
	uint64_t cpu_us = monitor_cpu_us(r->pid);

	*m = (struct sample){
		.us = now - r->sample_start_us,
		.decided = latency->n,
		.p50_us = latency_histogram_quantile_us(latency, 500),
		.p99_us = latency_histogram_quantile_us(latency, 990),
		.cpu_us = UNKNOWN,
		.memory = monitor_memory(r->pid)
	};
	if (cpu_us != UNKNOWN && r->sample.cpu_us != UNKNOWN)
		m->cpu_us = cpu_us - r->sample.cpu_us;
	latency_histogram_merge(&r->out->latency, latency);
	(void)snprintf(r->label, sizeof r->label, "%s, %llu tx/s",
		       mode_name(r->load.plan->mode),
		       (unsigned long long)(m->decided * 1000000 /
					    (m->us ? m->us : 1)));
	begin_sample(r, now);
}

/* Runs the load in slices, to update the progress bar and notice an interrupt. */
static int run_until(struct bench_state *r, uint64_t until_us)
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

static int measure(struct bench_state *r, uint64_t ms)
{
	struct bench_result *o = r->out;
	uint64_t us = ms * 1000, from, refused_before;
	int rc;

	r->began_us = clock_us();
	load_begin(&r->load);
	rc = run_until(r, r->began_us +
				  (us / 5 < WARM_UP_US ? us / 5 : WARM_UP_US));
	from = clock_us();
	r->end_us = r->began_us + us;
	refused_before = r->load.refused;
	begin_sample(r, from);
	while (rc == OK && clock_us() < r->end_us && !r->cli->over()) {
		uint64_t next = r->sample_start_us + SAMPLE_US;

		/* Merge a short remainder into the last sample. */
		if (next + SAMPLE_US / 2 > r->end_us)
			next = r->end_us;
		rc = run_until(r, next);
		end_sample(r, clock_us());
	}
	o->us = clock_us() - from;
	o->refused = r->load.refused - refused_before;
	o->late = load_backlog(&r->load, clock_us());
	load_end(&r->load);
	return rc;
}

/* ---- the whole run ---- */

/* Waits until the last transaction has finished phase two. */
static int drain(struct bench_state *r)
{
	uint64_t end = clock_us() + DRAIN_MS * 1000;
	int rc = OK;

	while (rc == OK && !load_is_drained(&r->load) && clock_us() < end)
		rc = load_serve(&r->load, clock_us() + 1000);
	return rc;
}

/* Begins the transactions that stay undecided, and measures their memory. */
static int begin_held(struct bench_state *r, uint64_t n)
{
	struct bench_result *o = r->out;
	bool stop = interrupt_begin(r->cli);
	int rc = load_hold(&r->load, n, r->cli->over);

	o->interrupted = r->cli->over();
	if (stop)
		interrupt_end(r->cli, false);
	o->held = r->load.held;
	if (rc != OK)
		return load_error(&r->load);
	if (r->load.why.len == 0)
		return monitor_usage(r->cli, &o->before);
	complain("could not open %llu undecided transactions: %s",
		 (unsigned long long)n, buf_text(&r->load.why));
	return EXIT_REFUSED;
}

static int run_phases(struct bench_state *r, uint64_t ms, uint64_t hold)
{
	struct bench_result *o = r->out;
	bool stop;
	int rc = check_same_coordinator(r->cli, &r->load);

	if (rc == EXIT_OK)
		rc = monitor_usage(r->cli, &o->before);
	o->baseline_memory = o->before.memory;
	if (rc == EXIT_OK && hold > 0)
		rc = begin_held(r, hold);
	if (rc != EXIT_OK)
		return rc;
	r->load.commands_received = r->load.commands_expected =
		r->load.decided = 0;
	(void)snprintf(r->label, sizeof r->label, "%s",
		       mode_name(r->load.plan->mode));
	progress_begin(&r->progress, r->cli, r->label, ms);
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
	rc = monitor_usage(r->cli, &o->after);
	if (rc == EXIT_OK)
		rc = monitor_clean_up(r->cli, &r->load, DRAIN_MS, &o->left);
	/* Both counts include the warm-up and the drain, unlike o->refused. */
	if (rc != EXIT_OK || o->transactions > 0 || r->load.refused == 0)
		return rc;
	complain("every branch was refused: %s", buf_text(&o->why));
	return EXIT_REFUSED;
}

int bench_run(struct cli *c, const struct load_plan *plan, uint64_t ms,
	      uint64_t hold, struct bench_result *out)
{
	struct bench_state *r = mem_alloc(&cli_mem, sizeof *r);
	int rc;

	*out = (struct bench_result){ .plan = *plan };
	buf_init(&out->why, &cli_mem);
	out->samples = mem_array(&cli_mem, (size_t)(ms / 1000) + 2,
				 sizeof *out->samples);
	r->cli = c;
	r->out = out;
	r->pid = monitor_pid(c);
	rc = clean_up_earlier_run(c, plan);
	if (rc == EXIT_OK) {
		rc = load_init(&r->load, plan) == OK ? run_phases(r, ms, hold)
						     : load_error(&r->load);
		load_fini(&r->load);
	}
	mem_free(&cli_mem, r);
	return rc;
}

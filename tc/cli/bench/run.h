#ifndef TC_CLI_BENCH_RUN_H
#define TC_CLI_BENCH_RUN_H

/*
 * One measurement of `treaty bench`, from the first connection to the audit.
 */

#include "tc/cli/bench/monitor.h"

/* The measurements of about one second. */
struct sample {
	uint64_t us; /* the exact duration */
	uint64_t decided;
	uint64_t p50_us, p99_us;
	uint64_t cpu_us, memory; /* of treatyd; or UNKNOWN */
};

struct bench_result {
	struct load_plan plan;
	/* Measured from the end of the warm-up until the load stops. */
	uint64_t us;
	struct latency_histogram latency;
	uint64_t refused; /* branches; their transactions were rolled back */
	uint64_t late;    /* open loop: due, and not begun by the end */
	struct sample *samples;
	size_t n_samples;
	/* The number of transactions kept undecided, and treatyd's memory before they
	 * began. */
	uint64_t held, baseline_memory;
	/* Measured over the whole run, including warm-up and phase two. */
	uint64_t transactions;
	struct bench_usage before, after;
	/* The final audit. */
	struct bench_leftovers left;
	bool interrupted;
	struct buf why; /* the first refusal */
};

/* Runs the load for `ms` while `hold` other transactions stay undecided. Returns EXIT_OK
 * even if the audit finds leftovers; otherwise it has printed the error. Always call
 * bench_result_fini(). */
MUST_CHECK int bench_run(struct cli *c, const struct load_plan *plan,
			 uint64_t ms, uint64_t hold, struct bench_result *out);
void bench_result_fini(struct bench_result *o);

const char *mode_name(enum load_mode mode);

#endif

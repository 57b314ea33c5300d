#ifndef TC_CLI_BENCH_RUN_H
#define TC_CLI_BENCH_RUN_H

/*
 * One measurement of `treaty bench`, from the first connection to the audit.
 */

#include "tc/cli/bench/watch.h"

/* What one second was like. */
struct sample {
	uint64_t us; /* how long it was */
	uint64_t decided;
	uint64_t half_us, most_us; /* 50 %, 99 % took no longer */
	uint64_t cpu_us, memory;   /* of treatyd; or UNKNOWN */
};

struct outcome {
	struct load_plan plan;
	/* After the warm-up, until no more were begun. */
	uint64_t us;
	struct latency_histogram times;
	uint64_t refused; /* branches; their transactions were rolled back */
	uint64_t late;    /* open loop: due, and not begun by the end */
	struct sample *moments;
	size_t n_moments;
	/* Of those that stayed undecided all the time, and what treatyd had
	 * before they were begun. */
	uint64_t held, empty_memory;
	/* From the first one to the end of the last one's phase two. */
	uint64_t transactions;
	struct usage before, after;
	/* At the end of it all. */
	struct remains left;
	bool interrupted;
	struct buf why; /* the first refusal */
};

/* For so long, beside `hold` undecided ones. outcome_fini() it in any case. EXIT_OK, also if something is left; or after
 * complaining. */
MUST_CHECK int bench_run(struct cli *c, const struct load_plan *plan,
			 uint64_t ms, uint64_t hold, struct outcome *out);
void outcome_fini(struct outcome *o);

const char *mode_name(enum load_mode mode);

#endif

#ifndef TC_HOST_TELEMETRY_TREND_H
#define TC_HOST_TELEMETRY_TREND_H

/*
 * How the last hour went, in short steps: for people who come when it has
 * happened already.
 *
 * Rules
 * -----
 *  - trend_look() comes before anything is done in a turn. What the counters
 *    say then was so at each end of a step since the turn before, so nobody
 *    has to wake up for it.
 *  - It always takes the same memory.
 *
 * No clock in here. One owner at a time.
 */

#include "tc/host/telemetry/metrics.h"

#define TREND_STEP_MS 5000
#define TREND_STEPS   720

/* How many there were in a step. */
enum trend_count {
	TREND_BEGUN,
	TREND_COMMITTED,
	TREND_ROLLED_BACK,
	TREND_HUNG,
	TREND_RETRIES,
	TREND_CONFLICTS,
	TREND_COUNTS, /* how many */
};

/* How long it took. */
enum trend_time {
	TREND_BEGIN,
	TREND_DECIDE,
	TREND_COMMIT,
	TREND_ROLLBACK,
	TREND_TIMES, /* how many */
};

/* How many there were at the end of a step. */
enum trend_level {
	TREND_ACTIVE,
	TREND_STUCK,
	TREND_LEVELS, /* how many */
};

struct trend_step {
	uint64_t levels[TREND_LEVELS];
	uint64_t counts[TREND_COUNTS];
	uint64_t p95_us[TREND_TIMES]; /* UINT64_MAX: there was none */
};

struct trend {
	uint64_t due_ms; /* when the step ends that is under way */
	/* What was said at its beginning. */
	uint64_t counts[TREND_COUNTS];
	struct histogram times[TREND_TIMES];

	struct trend_step steps[TREND_STEPS]; /* a ring */
	size_t n;                             /* that ended, ever */
};

/* A zeroed one is empty, and begins with the first look. */
void trend_look(struct trend *t, uint64_t now_ms, const struct core_stats *core,
		size_t stuck, const struct metrics *m);

/* As JSON, the oldest step first. */
void trend_write(const struct trend *t, uint64_t now_ms, uint64_t wall_ms,
		 struct buf *out);

#endif

#ifndef TC_CLI_BENCH_HISTOGRAM_H
#define TC_CLI_BENCH_HISTOGRAM_H

/*
 * How a great many times spread: counted in buckets of which none is wider than
 * a thirty-second of its times, so that any percentile is known that well.
 */

#include "base/base.h"

#define LATENCY_BUCKETS 1024

struct latency_histogram {
	uint64_t counts[LATENCY_BUCKETS];
	uint64_t n, sum_us, max_us;
};

void latency_histogram_add(struct latency_histogram *s, uint64_t us);
void latency_histogram_merge(struct latency_histogram *s,
			     const struct latency_histogram *more);
/* So many of a thousand took no longer; 0 if there is none at all. */
uint64_t latency_histogram_quantile_us(const struct latency_histogram *s,
				       unsigned of_1000);
#endif

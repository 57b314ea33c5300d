#ifndef TC_CLI_BENCH_HISTOGRAM_H
#define TC_CLI_BENCH_HISTOGRAM_H

/* A log-linear latency histogram. Every quantile is accurate to 1/32 of its value. */

#include "base/base.h"

#define LATENCY_BUCKETS 1024

struct latency_histogram {
	uint64_t counts[LATENCY_BUCKETS];
	uint64_t n, sum_us, max_us;
};

void latency_histogram_add(struct latency_histogram *h, uint64_t us);
void latency_histogram_merge(struct latency_histogram *h,
			     const struct latency_histogram *other);
/* The latency at this quantile, in thousandths. 0 if the histogram is empty. */
uint64_t latency_histogram_quantile_us(const struct latency_histogram *h,
				       unsigned per_mille);
#endif

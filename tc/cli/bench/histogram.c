#include "tc/cli/bench/histogram.h"

#define FINE_BITS 5u
#define FINE      (1u << FINE_BITS)
#define TWICE     (2u << FINE_BITS)

/* Up to TWICE each time has a bucket; then each power of two has FINE of them. */
static size_t bucket_of(uint64_t us)
{
	unsigned shift = 0;
	size_t i;

	while (us >> shift >= TWICE)
		shift++;
	i = ((size_t)shift << FINE_BITS) + (size_t)(us >> shift);
	return i < LATENCY_BUCKETS ? i : LATENCY_BUCKETS - 1;
}

/* Its longest time. */
static uint64_t bound_us(size_t bucket)
{
	size_t shift = bucket < TWICE ? 0 : (bucket >> FINE_BITS) - 1;

	return ((uint64_t)(bucket - (shift << FINE_BITS) + 1) << shift) - 1;
}

void latency_histogram_add(struct latency_histogram *s, uint64_t us)
{
	s->counts[bucket_of(us)]++;
	s->n++;
	s->sum_us += us;
	if (us > s->max_us)
		s->max_us = us;
}

void latency_histogram_merge(struct latency_histogram *s,
			     const struct latency_histogram *more)
{
	for (size_t i = 0; i < LATENCY_BUCKETS; i++)
		s->counts[i] += more->counts[i];
	s->n += more->n;
	s->sum_us += more->sum_us;
	if (more->max_us > s->max_us)
		s->max_us = more->max_us;
}

uint64_t latency_histogram_quantile_us(const struct latency_histogram *s,
				       unsigned of_1000)
{
	uint64_t want = (s->n * of_1000 + 999) / 1000, seen = 0, us;

	if (s->n == 0)
		return 0;
	for (size_t i = 0; i + 1 < LATENCY_BUCKETS; i++) {
		seen += s->counts[i];
		if (seen < want || seen == 0)
			continue;
		us = bound_us(i);
		return us < s->max_us ? us : s->max_us;
	}
	return s->max_us; /* the last bucket has no end */
}

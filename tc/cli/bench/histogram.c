#include "tc/cli/bench/histogram.h"

#define SUB_BUCKET_BITS 5u
#define SUB_BUCKETS     (1u << SUB_BUCKET_BITS)
#define LINEAR_RANGE    (2u << SUB_BUCKET_BITS)

/* Each value below LINEAR_RANGE has its own bucket. Each further power of two has
 * SUB_BUCKETS. */
static size_t bucket_of(uint64_t us)
{
	unsigned shift = 0;
	size_t i;

	while (us >> shift >= LINEAR_RANGE)
		shift++;
	i = ((size_t)shift << SUB_BUCKET_BITS) + (size_t)(us >> shift);
	return i < LATENCY_BUCKETS ? i : LATENCY_BUCKETS - 1;
}

/* The bucket's inclusive upper bound. */
static uint64_t bound_us(size_t bucket)
{
	size_t shift =
		bucket < LINEAR_RANGE ? 0 : (bucket >> SUB_BUCKET_BITS) - 1;

	return ((uint64_t)(bucket - (shift << SUB_BUCKET_BITS) + 1) << shift) -
	       1;
}

void latency_histogram_add(struct latency_histogram *h, uint64_t us)
{
	h->counts[bucket_of(us)]++;
	h->n++;
	h->sum_us += us;
	if (us > h->max_us)
		h->max_us = us;
}

void latency_histogram_merge(struct latency_histogram *h,
			     const struct latency_histogram *other)
{
	for (size_t i = 0; i < LATENCY_BUCKETS; i++)
		h->counts[i] += other->counts[i];
	h->n += other->n;
	h->sum_us += other->sum_us;
	if (other->max_us > h->max_us)
		h->max_us = other->max_us;
}

uint64_t latency_histogram_quantile_us(const struct latency_histogram *h,
				       unsigned per_mille)
{
	uint64_t want = (h->n * per_mille + 999) / 1000, seen = 0, us;

	if (h->n == 0)
		return 0;
	for (size_t i = 0; i + 1 < LATENCY_BUCKETS; i++) {
		seen += h->counts[i];
		if (seen < want || seen == 0)
			continue;
		us = bound_us(i);
		return us < h->max_us ? us : h->max_us;
	}
	return h->max_us; /* the last bucket is unbounded */
}

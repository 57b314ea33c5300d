#ifndef TESTS_RANDOM_DICE_H
#define TESTS_RANDOM_DICE_H

/* Random choices that come again with the same seed. */

#include <stdint.h>

struct dice {
	uint64_t state;
};

static inline uint64_t dice_roll(struct dice *d)
{
	/* splitmix64 */
	uint64_t z = d->state += 0x9e3779b97f4a7c15U;

	z = (z ^ (z >> 30)) * 0xbf58476d1ce4e5b9U;
	z = (z ^ (z >> 27)) * 0x94d049bb133111ebU;
	return z ^ (z >> 31);
}

static inline struct dice dice_of(uint64_t seed, uint64_t number)
{
	struct dice d = { seed * 0x2545f4914f6cdd1dU };

	d.state = dice_roll(&d) + number;
	d.state = dice_roll(&d);
	return d;
}

/* 0 … n - 1 */
static inline unsigned dice_of_n(struct dice *d, unsigned n)
{
	return (unsigned)(dice_roll(d) >> 33) % n;
}

static inline bool dice_one_in(struct dice *d, unsigned n)
{
	return dice_of_n(d, n) == 0;
}

#endif

#ifndef TESTS_RANDOM_TALLY_H
#define TESTS_RANDOM_TALLY_H

/* Counts what Treaty did with the statements of a run, by trait and by reason. */

#include "tests/random/answer.h"
#include "tests/random/case.h"

struct tally_row {
	unsigned long done, wrote; /* the second: changed at least one row */
	unsigned long failed, conflicts, refused;
};

struct tally {
	struct tally_row all, traits[TRAITS];
	unsigned long twin_diverged; /* cases */
	unsigned long replayed; /* cases compared with a serial replay too */
	struct {
		char why[160], example[300];
		unsigned long n;
	} refusals[100];
	size_t n_refusals;
};

void tally_add(struct tally *t, const struct case_step *step, struct answer *a);
void tally_print(const struct tally *t);

#endif

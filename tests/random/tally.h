#ifndef TESTS_RANDOM_TALLY_H
#define TESTS_RANDOM_TALLY_H

/* Counts what Treaty did with the statements of a run, by trait and by reason. */

#include "tests/random/answer.h"
#include "tests/random/case.h"

struct tally_row {
	unsigned long done, wrote; /* the second: changed at least one row */
	unsigned long failed, conflicts, refused;
};

/* The differences from the twin that do not fail a case. */
enum excuse {
	EXCUSE_NONE,
	EXCUSE_WITH_ORDER,
	EXCUSE_SET_DEFAULT_ORDER,
	EXCUSE_RESTRICT_ORDER,
	EXCUSE_STALE_VIOLATION,
	EXCUSE_HIDDEN_MIGRATION,
	EXCUSE_REWRITTEN_TABLE,
	EXCUSE_RETRY_AFTER_MIGRATION,
	EXCUSE_YOUNGER_TABLE,
	EXCUSES
};

struct tally {
	struct tally_row all, traits[TRAITS];
	unsigned long twin_diverged; /* cases */
	unsigned long replayed; /* cases compared with a serial replay too */
	unsigned long excuses[EXCUSES]; /* statements */
	struct {
		char why[160], example[300];
		unsigned long n;
	} refusals[100];
	size_t n_refusals;
};

void tally_add(struct tally *t, const struct case_step *step, struct answer *a);
void tally_print(const struct tally *t);

#endif

#ifndef TESTS_RANDOM_CALLS_H
#define TESTS_RANDOM_CALLS_H

/*
 * One statement by the database's own calls, or by those of the same shape that
 * Treaty protects. What both answer is written down in the same way.
 */

#include "tests/random/answer.h"
#include "tests/random/bound.h"

struct call {
	enum dialect dialect;
	bool treaty;   /* by Treaty's */
	bool prepared; /* else as text, if it has no parameters */
	/* Also write the names of columns down, and leave the rows in their order.
	 * MySQL gets numbers in binary. */
	bool exact;
	const char *copy_row; /* for a COPY FROM STDIN on PostgreSQL */
};

/* .rc of the answer is only OK or E_INVALID. Without .treaty, a text with several
 * statements gives the results of all. */
void call_native(const struct call *c, void *native, const struct bound *b,
		 struct answer *out);

#endif

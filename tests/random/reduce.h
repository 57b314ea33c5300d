#ifndef TESTS_RANDOM_REDUCE_H
#define TESTS_RANDOM_REDUCE_H

#include "tests/random/play.h"

/* Leave out of a failing case what is not needed for it to fail so. */
void reduce_case(struct play *p, struct random_case *c, struct arena *arena,
		 enum play_result result);
/* The case as SQL with comments. */
void put_case(struct buf *out, const struct random_case *c);

#endif

#ifndef TESTS_RANDOM_ANSWER_H
#define TESTS_RANDOM_ANSWER_H

/* What one statement answered, whoever ran it. */

#include "base/buf.h"

struct answer {
	int rc;
	char sqlstate[6];
	int native;
	bool unprepared; /* it failed when it was prepared */
	uint64_t affected;
	struct buf rows; /* columns and sorted rows, a line each */
	struct buf said; /* the message of a failure */
};

void answer_init(struct answer *a);
void answer_fini(struct answer *a);

/* One value of a row; .data NULL: SQL's NULL. The caller ends the line. */
void put_datum(struct buf *out, int type, struct bytes data);
/* Nothing orders the rows of most statements. */
void sort_lines(struct buf *b);
/* Gives all keys from CASE_FIRST_KEY on the same spelling, and sorts the lines. */
void mask_keys(struct buf *b);

/* The same rows and count, or the same error code. */
bool answer_equal(const struct answer *a, const struct answer *b);
void put_answer(struct buf *out, const char *who, struct answer *a);
/* Appends the lines that only one of two sorted texts has. */
void put_difference(struct buf *out, struct buf *ours, struct buf *expected);

#endif

#ifndef CAPTURE_NATIVE_CONDITIONS_H
#define CAPTURE_NATIVE_CONDITIONS_H

/*
 * Tests images with the conditions of a scan. The test may pass too many images, which
 * costs a needless wait, but it passes every row that the scan would yield.
 *
 * It keeps only comparisons by the server's own code, and takes everything else for true.
 * It parses only the columns of those comparisons, and as their base types. So none of
 * the application's code runs on a rival's image, not even a domain's check. Whether a
 * statement waits could still betray a value, so a role that may not read every row gets
 * no test beyond the primary key.
 */

#include "capture/native/rules.h"

#pragma GCC visibility push(hidden)

struct conditions {
	/* The role may read every row of the table. Otherwise every image passes. */
	bool may_test;
	/* The scan has a condition, and the test has left none out. */
	bool is_exact;
	/* The test has no `params` and computes no value, so it can run before the statement. */
	bool is_constant;
	/* The scan compares the whole primary key with values; see conditions_keys(). */
	bool has_key;
	/* Or it compares the tagged column `tag_slot` with one value; see conditions_tag(). */
	bool has_tag;
	int tag_slot;
	int64 layout;
	/* The ids of the test's parameters that the executor sets, as for a nested loop. */
	Bitmapset *params;

	/* Private. */
	ScanState *scan;
	bool takes_params, is_weakened;
	/* The kept clauses of the scan (tests) and of its join (ties), and both compiled. */
	List *tests, *ties;
	ExprState *test, *tie;
	Bitmapset *columns; /* those that the clauses use, from 0 */
	ExprContext *context;
	TupleTableSlot *slot;
	/* `array_key` is the key column that is compared with an array, or -1. */
	int n_keys, array_key;
	ExprState *keys[RULE_COLUMNS_MAX], *tagged;
};

/* An image's values. A column that no test uses is NULL. */
struct parsed_image {
	Datum *values;
	bool *nulls;
};

/*
 * Derives the test from a scan's plan, in the statement's memory. Without `takes_params`,
 * a condition with an executor parameter counts as true.
 */
struct conditions *conditions_new(ScanState *scan, bool takes_params);

/*
 * Adds the clauses of a join whose `side` (INNER_VAR or OUTER_VAR) is the scan. Returns
 * false if there is no clause, or if the scan or the join computes anything that the test
 * leaves out. Such an expression could fail on an undecided row before its partner comes.
 * Call it before conditions_parse(), which parses only the columns that are known to be
 * needed.
 */
bool conditions_add_join(struct conditions *c, List *clauses, int side);

/*
 * With `has_key`: lists the literals of the primary keys that the scan looks for now.
 * False if there are too many.
 */
bool conditions_keys(struct conditions *c, List **keys);

/*
 * With `has_tag`: the tag of the value that the scan looks for now. NULL equals nothing,
 * so any tag will do for it.
 */
int64 conditions_tag(struct conditions *c);

/*
 * Parses an image in the current memory context. NULL if it cannot be tested, and so
 * passes.
 */
struct parsed_image *conditions_parse(const struct conditions *c, Datum image);

/* True if the scan could yield the image's row. `image` may be NULL. */
bool conditions_pass(struct conditions *c, const struct parsed_image *image);

/* Whether the image could be joined to this row of the other side. */
bool conditions_join(struct conditions *c, const struct parsed_image *image,
		     TupleTableSlot *partner);

#pragma GCC visibility pop

#endif

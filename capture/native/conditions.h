#ifndef CAPTURE_NATIVE_CONDITIONS_H
#define CAPTURE_NATIVE_CONDITIONS_H

/*
 * Tests images with the conditions of a scan. The test passes at least the scan's rows.
 *
 * It keeps only comparisons by the server's own code, and takes everything else for true.
 * It parses only their columns, as base types. So none of the application's code runs, not
 * even a domain's check. Whether a statement waits could still betray a value, so a role
 * that may not read every row gets no test beyond the primary key.
 */

#include "capture/native/rules.h"

#pragma GCC visibility push(hidden)

struct conditions {
	bool may_test; /* otherwise every image passes */
	bool is_exact; /* there is a condition, and none was left out */
	bool is_constant; /* it calls no function on a value, and has no `params` */
	bool has_key;     /* it compares the whole primary key with values */
	bool has_tag;     /* or else a tagged column with one value */
	int tag_slot;
	int64 layout;
	Bitmapset *
		params; /* those that the executor sets, as for a nested loop */

	/* Private. */
	ScanState *scan;
	bool takes_params, is_weakened;
	List *tests, *ties;
	ExprState *test, *tie;
	Bitmapset *columns;
	ExprContext *context;
	TupleTableSlot *slot;
	int n_keys, array_key;
	ExprState *keys[RULE_COLUMNS_MAX], *tagged;
};

/* An image's values, as far as the tests need them. */
struct parsed_image {
	Datum *values;
	bool *nulls;
};

/* It lives in the statement's memory. Without `takes_params`, those count as unknown. */
struct conditions *conditions_new(ScanState *scan, bool takes_params);

/*
 * Adds the clauses of a join whose `side` (INNER_VAR or OUTER_VAR) is the scan. False if
 * there is none, or if the scan or the join computes anything else, which could fail on an
 * undecided row before its partner comes. Images that were parsed before lack their columns.
 */
bool conditions_add_join(struct conditions *c, List *clauses, int side);

/* The literals of the keys, under `has_key`. False if there are too many. */
bool conditions_keys(struct conditions *c, List **keys);

/* The value's tag, under `has_tag`. Any one will do for NULL, which equals nothing. */
int64 conditions_tag(struct conditions *c);

/* In the current memory context. NULL if the image cannot be tested, and so passes. */
struct parsed_image *conditions_parse(const struct conditions *c, Datum image);

bool conditions_pass(struct conditions *c, const struct parsed_image *image);

/* Whether the image could be joined to this row of the other side. */
bool conditions_join(struct conditions *c, const struct parsed_image *image,
		     TupleTableSlot *partner);

#pragma GCC visibility pop

#endif

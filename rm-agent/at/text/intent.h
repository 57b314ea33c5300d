#ifndef RM_AGENT_AT_TEXT_INTENT_H
#define RM_AGENT_AT_TEXT_INTENT_H

/*
 * Tells by its keywords what a text without a global transaction is about to do. The terms are
 * those of the packages (clients/README.md), and a test runs their file of cases.
 *
 * Pure.
 */

#include "base/buf.h"
#include "base/dialect.h"

enum intent {
	INTENT_WRITES = 1 << 0, /* the packages' states_write */
	INTENT_CHANGES_ROWS =
		1 << 1, /* it may write, also in a function, and is no DDL */
	INTENT_READS = 1 << 2, /* it can read a table */
	INTENT_ENDS = 1 << 3,  /* the local transaction */
	INTENT_GOES_ON =
		1
		<< 4, /* a statement that has one of the first three follows that end */
	/* It runs a prepared statement, a block, or a function that may be the application's. */
	INTENT_RUNS_CODE = 1 << 5,
};

/* Returns those of the `wanted` intents that the text has. Without INTENT_CHANGES_ROWS,
 * INTENT_READS and INTENT_RUNS_CODE, a single statement costs a token or two. */
unsigned intent_of(enum dialect dialect, struct bytes sql, unsigned wanted);

#endif

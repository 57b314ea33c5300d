#ifndef TESTS_RANDOM_SESSION_SCRIPT_H
#define TESTS_RANDOM_SESSION_SCRIPT_H

/*
 * A session case: one connection repeats a few statements in consecutive global
 * transactions, while its settings, the clock and the schema change. Any subsequence
 * of a script is a valid script, which the reducer relies on.
 */

#include "tests/random/session/fixture.h"

enum script_action {
	/* A statement of the application. Begins a global transaction if none is open. */
	SCRIPT_STATEMENT,
	/* Reads session state. Skipped unless the statement before it ran. */
	SCRIPT_PROBE,
	SCRIPT_BEGIN_LOCAL,
	SCRIPT_END_LOCAL,
	/* Opens a local transaction before the global one begins. */
	SCRIPT_BEGIN_EARLY,
	/* Another global transaction writes SCRIPT_UNDECIDED into a row. It ends with
	 * the application's, and runs only if that is rolled back, or is outside behind
	 * a strict proxy. */
	SCRIPT_RIVAL,
	SCRIPT_MIGRATE,
	/* A second session sets a row's timestamp to the present. */
	SCRIPT_TOUCH,
	SCRIPT_COMMIT_GLOBAL,
	SCRIPT_ROLLBACK_GLOBAL,
	/* In place of these two: the statements before it run without an xid. */
	SCRIPT_END_OUTSIDE,
};

enum script_kind {
	SCRIPT_SESSION,
	/* Any order of transaction control and simple writes, valid or not. */
	SCRIPT_CONTROL,
	/* A session that works outside, behind a strict proxy and beside a rival. */
	SCRIPT_STRICT,
};

#define SCRIPT_UNDECIDED "undecided"
#define SCRIPT_STEPS     400

struct script_step {
	enum script_action action;
	struct case_step statement;
	enum migration migration; /* SCRIPT_MIGRATE */
	unsigned row;             /* SCRIPT_TOUCH */
};

struct script {
	enum script_kind kind;
	struct calendar calendar;
	bool one_trip;
	struct script_step steps[SCRIPT_STEPS];
	size_t n_steps;
};

/* The same source and number give the same script, but for its calendar. The texts
 * live in the arena. */
void script_draw(struct script *s, enum script_kind kind, struct arena *arena,
		 const struct case_source *source, uint64_t number,
		 bool proxied);
/* Appends the script as SQL with comments. */
void script_print(struct buf *out, const struct script *s,
		  enum dialect dialect);

#endif

#ifndef TESTS_RANDOM_EYE_H
#define TESTS_RANDOM_EYE_H

/*
 * A connection that sets tables up and looks at them, past Treaty: much SQL in
 * one round trip, since round trips are what a random test waits for.
 */

#include "base/buf.h"
#include "tests/random/case.h"

struct eye {
	enum dialect dialect;
	void *native;
	struct buf look, empty; /* SQL for all tables that eye_make() left */
};

void eye_open(struct eye *e, enum dialect dialect, const char *dsn);
void eye_close(struct eye *e);

/* Run statements, separated by ";\n". Rows go to *out (optional), a line each,
 * not sorted. False: one failed; SQLite goes on, the others do not. */
bool eye_run(struct eye *e, const char *sql, struct buf *out);

/* Drop all tables, views and functions, and make these. NULL, or what failed. */
const char *eye_make(struct eye *e, const struct case_list *tables);
/* Empty the tables, begin the numbers that the database gives out again, and put
 * these rows in, as far as they fit. */
void eye_fill(struct eye *e, const struct random_case *c);
/* Appends every value of every table, invisible columns included. */
void snapshot_tables(struct eye *e, struct buf *out);
/* SQL by which the other side gives out the same numbers next as this one. */
void eye_numbers(struct eye *e, const struct case_list *tables,
		 struct buf *out);

#endif

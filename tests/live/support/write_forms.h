#ifndef TESTS_LIVE_SUPPORT_WRITE_FORMS_H
#define TESTS_LIVE_SUPPORT_WRITE_FORMS_H

/*
 * Every form of write that AT protects, for any number of rows. at_bulk_test.c counts the
 * rows that each form examines, and bulk_bench.c its CPU time.
 */

#include "tests/live/support/at_world.h"

struct write_form {
	const char *name;
	const char *table;
	/* p PostgreSQL, P PostgreSQL 17 or later, m MariaDB, y MySQL, s SQLite */
	const char *servers;
	const char *sql; /* a template; see expand() */
};

extern const struct write_form write_forms[]; /* the last has no name */

struct write_meter {
	double server, agent;
};

struct write_costs {
	struct write_meter plain, treaty, rollback;
};

struct write_rig {
	struct at_world w;
	int table_rows;
	bool rebuilds; /* InnoDB: the table, before the run with Treaty */
	/* Reads counters that only grow. */
	struct write_meter (*read)(struct write_rig *rig);
	unsigned created; /* a bit for each table */
};

void write_rig_open(struct write_rig *rig, const char *dsn);
/* The environment variable FORMS, an extended regular expression, selects forms by name. */
bool write_form_applies(const struct write_rig *rig,
			const struct write_form *form);

/* Runs the form on `rows` rows, at most half of a table: without Treaty, with it, and its
 * rollback. Fails the test unless both runs give the same rows and the rollback the old ones. */
struct write_costs write_form_run(struct write_rig *rig,
				  const struct write_form *form, int rows);

#endif

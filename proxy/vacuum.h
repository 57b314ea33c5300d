#ifndef PROXY_VACUUM_H
#define PROXY_VACUUM_H

/*
 * A sample of the size and dead rows of Treaty's tables in a database under capture, and of its
 * oldest snapshot. The health check takes it, so that a scrape never waits for a database.
 */

#include "rm-agent/db/db.h"

enum { VACUUM_TABLE, VACUUM_TABLE_BYTES, VACUUM_TABLE_DEAD_ROWS };
enum { VACUUM_BLOCKER, VACUUM_SNAPSHOT_AGE };

/* The first column of a result is its label. A query that has failed leaves no rows. */
struct vacuum_sample {
	struct arena arena;
	struct db_result tables;
	struct db_result snapshot; /* one row; a young blocker has no name */
};

struct at_resource;

/* NULL if the database does not use capture, or without memory. */
struct vacuum_sample *vacuum_sample_new(struct at_resource *r);
/* Accepts NULL. */
void vacuum_sample_free(struct vacuum_sample *sample);

#endif

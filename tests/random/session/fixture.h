#ifndef TESTS_RANDOM_SESSION_FIXTURE_H
#define TESTS_RANDOM_SESSION_FIXTURE_H

/* The tables of the session cases, their rows and their migrations. */

#include "tests/random/eye.h"

#include <time.h>

/*
 * The clocks of PostgreSQL and SQLite cannot be set. A case changes the date by
 * switching between two time zones that are 24 hours apart, and in which the real
 * midnight is at least two hours away. MariaDB and MySQL use SET timestamp.
 */
struct calendar {
	int east, west; /* hours ahead of UTC */
	time_t today;   /* its date in UTC is the current date in .east */
};

struct calendar calendar_now(enum dialect dialect);

enum migration {
	MIGRATION_ADD_COLUMN, /* job.extra */
	MIGRATION_DROP_COLUMN,
	MIGRATION_WIDEN_INTEGER,
	MIGRATION_WIDEN_DECIMAL,
	MIGRATION_ADD_INDEX,
	MIGRATION_TRIGGER,  /* an UPDATE of job writes to audit */
	MIGRATION_CASCADE,  /* a DELETE from job deletes from tag */
	MIGRATION_FUNCTION, /* fee() writes to audit */
	MIGRATIONS
};

#define MIGRATION_BIT(migration) (1U << (migration))

struct migration_sql {
	const char *apply, *revert; /* NULL: not on this database */
};

struct migration_sql migration_sql(enum migration m, enum dialect dialect);
enum trait migration_trait(enum migration m);
/* Whether the manual allows a connection a second to notice it. */
bool migration_is_noticed_late(enum migration m, enum dialect dialect);

/* These end the program if the database fails. */
void fixture_create(struct eye *e);
void fixture_restart_keys(struct eye *e);
void fixture_fill(struct eye *e, const struct calendar *calendar);
/* Appends all rows, sorted. */
void fixture_dump(struct eye *e, struct buf *out);

/* The twin's global rollback: copies the rows aside, and back. `then` and `now` are
 * the sets of migrations that were applied at the two moments. */
void fixture_save(struct eye *e, unsigned now);
void fixture_restore(struct eye *e, unsigned then, unsigned now);

/* eye_run() of a formatted text that must succeed. */
void fixture_run(struct eye *e, const char *fmt, ...) PRINTF_LIKE(2, 3);

#endif

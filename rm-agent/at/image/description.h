#ifndef RM_AGENT_AT_IMAGE_DESCRIPTION_H
#define RM_AGENT_AT_IMAGE_DESCRIPTION_H

/*
 * Checks that the cached description of a statement's table is still true.
 *
 *  - A write compares the table's version under a lock that keeps DDL out. The result holds
 *    until the transaction ends or rolls back to a savepoint; see db_lock_epoch(). The lock of
 *    a locking read admits new triggers and foreign keys, so its check is never reused.
 *  - No lock covers search_path. An unqualified name is resolved again with each image
 *    query, and before an INSERT if a function of the application has run.
 *  - PostgreSQL runs a statement by the current catalog, but from REPEATABLE READ on, a
 *    catalog query sees the transaction's snapshot. Unless the glance proves that nothing has
 *    changed, another session reads the version, too. On MySQL it does so at each expiry.
 *  - Another connection's description is compared before its first use. On MySQL that
 *    connection's check counts until it expires, or the server starts DDL.
 *  - On MySQL a stamp (db/my/my_stamp.h) that is older than a check proves that the check
 *    still holds. Otherwise, and for a connection's first write, the check runs.
 *  - Everything else expires after CACHE_EXPIRY_MS.
 *
 * Failures set the connection's error. E_AGAIN: the statement must start over, and
 * work.target may be gone.
 */

#include "rm-agent/db/db.h"

struct work;

enum check_occasion {
	CHECK_BEHIND_READ, /* it follows a query that locks the table's rows */
	CHECK_ALONE,
	CHECK_AFTER_FAILURE, /* perhaps outside a transaction; takes no lock */
};

struct description_check {
	struct db_stmt stmts[2];
	size_t n;              /* 0: no check is due */
	struct bytes lock_sql; /* for db_stmt.parse_first */
	bool locks, name_only;
	/* MySQL: the query with the stamp, whose result comes last: .stmts[0], or with .n 0 the read. */
	struct db_stmt stamped;
	uint64_t began_us;
};

/* Compares a description that has expired. Call it before building a query: one that names
 * a dropped column would fail PostgreSQL's transaction. */
MUST_CHECK int description_check_expiry(struct work *w);

/* MySQL: updates the target's .unchanged_until_ms by a query, if the table can have a stamp. */
MUST_CHECK int description_read_stamp(struct work *w);

/* Whether it was checked under a lock that is still held. */
bool description_is_locked(const struct work *w);

/* Fills work.check with the statements to run. `read` is the query of CHECK_BEHIND_READ, which
 * may get a first column that replaces them. E_NOMEM. */
MUST_CHECK int description_plan_check(struct work *w,
				      enum check_occasion occasion,
				      struct db_stmt *read);

/* Judges their results, or that of such a read. E_CONFLICT: the snapshot of the application's transaction is older
 * than the table's definition. */
MUST_CHECK int description_judge(struct work *w,
				 const struct db_result *results);

/* Forgets the description and the kept statements. Returns E_AGAIN. */
MUST_CHECK int description_drop(struct work *w);

#endif

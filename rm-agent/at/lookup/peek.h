#ifndef RM_AGENT_AT_LOOKUP_PEEK_H
#define RM_AGENT_AT_LOOKUP_PEEK_H

/*
 * Finds and locks the InnoDB rows that have an INSERT's unique keys, without locking a gap.
 *
 * Under REPEATABLE READ, a locking read of a missing key locks its gap, and two sessions that
 * then insert into that gap deadlock. A plain read would use or start the application's snapshot.
 * So a connection of phase two peeks at READ UNCOMMITTED, which also shows this transaction's
 * own rows, and the application's connection locks only the rows that exist.
 *
 *  - The application's session evaluates the keys. Only values reach the other connection, never
 *    the application's SQL, because its user and its sql_mode differ.
 *  - Another session can insert one of the keys after the peek, as under READ COMMITTED.
 *    lookup/upserted.h notices that, and the statement runs again with work.locks_gaps.
 */

#include "rm-agent/at/image/insert_sql.h"
#include "rm-agent/at/image/work.h"

struct peek_key;

/* For one attempt of a statement. The caller sets .enabled, and leaves the rest zero. */
struct peek {
	bool enabled;
	bool may_mislead; /* an image rests on a peek, so a mismatch may be a rival's row */
	struct peek_key *keys; /* one for each of target.uniques */
};

/* Adds the rows to *img, and locks the table's definition. If a value cannot be passed on
 * exactly, or the other connection fails, it clears .enabled and adds nothing: the caller then
 * uses a locking lookup. Codes as rerun_query(). */
MUST_CHECK int peek_read(struct work *w, const struct insert *in,
			 struct peek *peek, struct image *img);

#endif

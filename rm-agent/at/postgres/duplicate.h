#ifndef RM_AGENT_AT_POSTGRES_DUPLICATE_H
#define RM_AGENT_AT_POSTGRES_DUPLICATE_H

/*
 * Keeps a write from reporting a unique violation for a row that may yet be rolled back.
 *
 * The error names the index and the values. The application's transaction has failed, so a
 * connection of phase two finds their row, and its key is checked as a plain read's would be
 * (read/wait_keys.h). If the error shows no values, as under row-level security, the write waits
 * for all holders of a lock in the database. If the row is gone, but may have been the local
 * transaction's own, the write waits for the holders of the table, and fails after a rollback there.
 */

#include "rm-agent/at/image/work.h"

/* backend.check_named_keys. */
MUST_CHECK int duplicate_check(struct work *w, uint64_t began_us,
			       struct agent_conflict *conflict);

#endif

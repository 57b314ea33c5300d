#ifndef TC_STORE_SQLITE_SQLITE_CHECKER_H
#define TC_STORE_SQLITE_SQLITE_CHECKER_H

/*
 * Runs SQLite's quick_check in the background, once after each start. With a full archive
 * it takes longer than recovery itself, so the start does not wait for it.
 *
 * Rules
 * -----
 *  - Recovery has already verified the checksums of the rows that the coordinator needs.
 *    This check finds damage in archive, history and audit log, and in the b-trees.
 *  - The checker has its own read-only connection, which sees the file without its WAL.
 *    So the checkpointer copies the WAL into the file first, and not again while
 *    checker_running().
 *  - Damage is fatal, like a failed checkpoint.
 *  - fence.sound records whether the previous run completed the check. If not, the next
 *    start checks before it loads, so a damaged store cannot crash-loop through service.
 */

#include "tc/store/worker.h"

#include <stdatomic.h>

struct sqlite3;
struct store_sqlite;

struct checker {
	struct sqlite3 *db;
	struct store_worker worker;
	struct store_job job;
	bool planned; /* not begun yet; under the checkpointer's lock */
	atomic_bool sound;
};

/* Checks in the calling thread. OK, or E_CORRUPT, E_IO, E_NOMEM with an error text. */
int checker_run(struct store_sqlite *s);
/* Plans a background check, unless checker_run() has passed. E_NOMEM: no thread. */
MUST_CHECK int checker_plan(struct store_sqlite *s);
/* Begins the planned check; the file must contain the whole WAL. The checkpointer calls
 * it when the store is idle, so that reconnecting agents go first. */
void checker_start(struct store_sqlite *s);
/* Cancels the check for good. Call it before the checkpointer stops. */
void checker_stop(struct store_sqlite *s);
bool checker_running(struct store_sqlite *s);

#endif

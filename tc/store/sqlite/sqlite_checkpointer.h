#ifndef TC_STORE_SQLITE_SQLITE_CHECKPOINTER_H
#define TC_STORE_SQLITE_SQLITE_CHECKPOINTER_H

/*
 * The local store's checkpoint (tc/store/checkpointer.h): writes a window to the tables in
 * one SQLite transaction, and copies the WAL into the file when that has grown.
 *
 * Rules
 * -----
 *  - The checkpointer's lock also protects the SQLite connection. A checkpoint holds it
 *    throughout, but yields it between two entries (sqlite_breathe()).
 *  - A checkpoint is throttled (pace.h) until the next window is due.
 *  - A failed checkpoint breaks the store: s->broken is set, and store_error() says why.
 */

#include "tc/store/checkpointer.h"

struct store_sqlite;

/* For checkpointer_init(). */
int sqlite_write_window(struct checkpointer *c);

/* E_NOMEM: no thread. */
MUST_CHECK int sqlite_checkpointer_start(struct store_sqlite *s);
/* Ends the throttling, and waits for the running checkpoint. */
void sqlite_checkpointer_wait(struct store_sqlite *s);

/* Waits for the running checkpoint, switches the journal to its next file, and begins a
 * checkpoint of `ahead`. Returns the journal's SQLite code. */
int sqlite_hand_over(struct store_sqlite *s, uint64_t prune_wall_ms);

#endif

#ifndef CAPTURE_NATIVE_ADVISORY_H
#define CAPTURE_NATIVE_ADVISORY_H

/*
 * Keeps the application's advisory locks until the decision. No node of a plan takes such
 * a lock, so this file notices when a statement may call one of the lock functions.
 * treaty_at.keep_advisory_locks() then finds the locks in pg_locks, and stores them as
 * kept locks.
 */

#include "capture/native/session.h"

#pragma GCC visibility push(hidden)

void advisory_init(void);

/*
 * Call it between two statements. It keeps the advisory locks that the session may have
 * taken, and waits for their holders. `next` is the snapshot of a statement that is about
 * to run, or NULL.
 */
void advisory_keep(Snapshot next);

#pragma GCC visibility pop

#endif

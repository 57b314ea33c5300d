#ifndef CAPTURE_NATIVE_READS_H
#define CAPTURE_NATIVE_READS_H

/*
 * Makes a statement wait for the undecided changes that its scans can see.
 *
 * A change and its images commit together, so the statement's own snapshot shows the
 * images of every undecided change that it can see. Before a scan yields a row, its
 * conditions are tested on the rivals' old and new images. If no image passes, the scan
 * yields the same rows with and without those changes. If one passes, the statement waits
 * for its holder, or lets the probe in PL/pgSQL decide for the whole plan. "The hook
 * misses no change" in capture/README.md has the full argument.
 */

#include "capture/native/query.h"

#pragma GCC visibility push(hidden)

/*
 * Adds a scan of an application's table. `join` is the join directly above it, with at
 * most Hash and Material nodes in between, or NULL.
 */
void reads_add_scan(struct query *q, ScanState *scan, JoinState *join);

/*
 * Call it after the last reads_add_scan(). It tests each scan whose conditions need no
 * value from the run, and watches the other scans. It may set q->must_repeat.
 */
void reads_start(struct query *q);

/*
 * Call it after the run. It tests the changes that a write or locking read may have met
 * by following a row to a version newer than its snapshot.
 */
void reads_check_newer(struct query *q);

/*
 * Waits for every rival of the table, for a statement that reads it whole and has no
 * plan.
 */
void reads_await_table(Oid rel);

#pragma GCC visibility pop

#endif

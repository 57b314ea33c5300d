#ifndef CAPTURE_NATIVE_READS_H
#define CAPTURE_NATIVE_READS_H

/*
 * Makes a statement wait for the undecided changes that its scans can see. README.md has
 * the argument.
 */

#include "capture/native/query.h"

#pragma GCC visibility push(hidden)

/* `join` is the join directly above the scan, but for a Hash or Material node, or NULL. */
void reads_add_scan(struct query *q, ScanState *scan, JoinState *join);

/* After the last of those. It tests the scans that need no value from the run. */
void reads_start(struct query *q);

/* Tests the changes that a statement may have met by following a row to a newer version. */
void reads_check_newer(struct query *q);

/* For a statement that reads a whole table without a plan. */
void reads_await_table(Oid rel);

#pragma GCC visibility pop

#endif

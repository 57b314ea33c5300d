#ifndef CAPTURE_NATIVE_LOCKS_H
#define CAPTURE_NATIVE_LOCKS_H

/*
 * Does the work of wait_for_locked_rows() for each row that a statement locks, before the
 * statement yields it. The executor names the row, so nothing is searched.
 */

#include "capture/native/query.h"

#pragma GCC visibility push(hidden)

void locks_add_node(struct query *q, LockRowsState *node);

/* After a run, for the locked rows that it could not settle one by one. */
void locks_finish_run(struct query *q);

/* Whether SKIP LOCKED drops the scan's undecided rows, so that it need not wait for them. */
bool locks_skip_in_scan(const ScanState *scan);

#pragma GCC visibility pop

#endif

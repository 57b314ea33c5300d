#ifndef CAPTURE_NATIVE_LOCKS_H
#define CAPTURE_NATIVE_LOCKS_H

/*
 * Makes a locking read wait for the holders of its rows, and keeps those rows locked
 * until the decision. It does the work of treaty_at.wait_for_locked_rows() for each row,
 * before the statement yields that row. PL/pgSQL must search for the locked rows
 * afterwards; here the executor names them. Sections 4 and 15 of capture/README.md have
 * the rules.
 */

#include "capture/native/query.h"

#pragma GCC visibility push(hidden)

/* Watches a LockRows node, which serves FOR UPDATE and its siblings. */
void locks_add_node(struct query *q, LockRowsState *node);

/*
 * Call it after the run. It waits for the holders of the locked rows that could not be
 * settled one by one.
 */
void locks_finish_run(struct query *q);

/*
 * True if SKIP LOCKED will drop the scan's undecided rows, so that reads.c need not wait
 * for them.
 */
bool locks_skip_in_scan(const ScanState *scan);

#pragma GCC visibility pop

#endif

#ifndef CAPTURE_NATIVE_PROBE_H
#define CAPTURE_NATIVE_PROBE_H

/*
 * Hands a wait to treaty_at.decide_for_hook() in native/hook.sql, because C never waits
 * for a global transaction itself. A call returns once the changes that matter are
 * committed, or with q->must_repeat set. Otherwise it raises a conflict.
 *
 * `has_run` says that the statement has run, and may have followed rows to newer versions
 * than its snapshot shows.
 */

#include "capture/native/query.h"

#pragma GCC visibility push(hidden)

/*
 * Runs the read probe on the statement's whole plan, and waits for the holders that it
 * finds. It may set q->must_repeat.
 */
void probe_await_plan(struct query *q, bool has_run);

/*
 * Waits for one holder whose change is known to matter. Returns true if the probe must
 * decide after all, because a holder with several branches may have committed. It may set
 * q->must_repeat.
 */
bool probe_await_holder(struct query *q, Oid rel, Datum holder,
			NullableDatum lock, bool has_run);

/* Waits for every holder of a table that is read whole under the active snapshot. */
void probe_await_table(Oid rel);

#pragma GCC visibility pop

#endif

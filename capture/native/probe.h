#ifndef CAPTURE_NATIVE_PROBE_H
#define CAPTURE_NATIVE_PROBE_H

/*
 * Hands a wait to treaty_at.decide_for_hook(). Each call returns once the changes that matter
 * are committed, and otherwise raises a conflict.
 */

#include "capture/native/query.h"

#pragma GCC visibility push(hidden)

/* The statement's probe decides whom it waits for. It may set q->must_repeat. */
void probe_await_plan(struct query *q, bool has_run);

/* True if the probe must decide after all, because the holder had several branches. It may
 * set q->must_repeat. */
bool probe_await_holder(struct query *q, Oid rel, Datum holder,
			NullableDatum lock, bool has_run);

/* For a read of the whole table under the active snapshot. */
void probe_await_table(Oid rel);

#pragma GCC visibility pop

#endif

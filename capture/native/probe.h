#ifndef CAPTURE_NATIVE_PROBE_H
#define CAPTURE_NATIVE_PROBE_H

/*
 * Hands a wait to treaty_at.await_for_hook(). Each call returns once the changes that matter
 * are committed, and otherwise raises a conflict.
 */

#include "capture/native/query.h"

#pragma GCC visibility push(hidden)

/* The statement's probe decides whom it waits for. */
void probe_await_plan(const struct query *q, bool has_run);

void probe_await_holder(const struct query *q, Oid rel, Datum holder,
			NullableDatum lock);

/* For a read of the whole table under the active snapshot. */
void probe_await_table(Oid rel);

#pragma GCC visibility pop

#endif

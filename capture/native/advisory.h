#ifndef CAPTURE_NATIVE_ADVISORY_H
#define CAPTURE_NATIVE_ADVISORY_H

/*
 * Keeps the application's advisory locks until the decision. No node of a plan takes them, so
 * this notices the calls of their functions.
 */

#include "capture/native/session.h"

#pragma GCC visibility push(hidden)

void advisory_init(void);

/*
 * Between two statements of a hooked session. `next` is the snapshot of one that is about to
 * run, or NULL.
 */
void advisory_keep(Snapshot next);

#pragma GCC visibility pop

#endif

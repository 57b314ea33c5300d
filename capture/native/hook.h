#ifndef CAPTURE_NATIVE_HOOK_H
#define CAPTURE_NATIVE_HOOK_H

/*
 * The executor's hooks. They attach the triggers in every session, and watch the reads and
 * row locks of a local transaction whose treaty.hooked names its xid.
 *
 * The library is loaded in the middle of a statement, so a hook may see the end of one
 * whose start it has missed.
 */

#include "capture/native/server.h"

#pragma GCC visibility push(hidden)

void hook_init(void);

#pragma GCC visibility pop

#endif

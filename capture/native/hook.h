#ifndef CAPTURE_NATIVE_HOOK_H
#define CAPTURE_NATIVE_HOOK_H

/*
 * The executor and utility hooks. In every session that has the library, they put C in
 * front of capture's triggers. In a local transaction for which treaty.hooked is set,
 * they also make each statement wait for undecided changes, and keep its row locks. That
 * includes the statements inside functions and triggers, which a client's probes cannot
 * see. "The hook misses no change" in capture/README.md has the argument.
 *
 * The library is loaded in the middle of a statement, so a hook may see the end of a
 * statement whose start it has missed.
 */

#include "capture/native/server.h"

#pragma GCC visibility push(hidden)

void hook_init(void);

#pragma GCC visibility pop

#endif

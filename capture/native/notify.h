#ifndef CAPTURE_NATIVE_NOTIFY_H
#define CAPTURE_NATIVE_NOTIFY_H

/*
 * Checks each NOTIFY and pg_notify() in a hooked global transaction. A notification goes
 * out at the local commit, and a rollback cannot recall it, so ddl/undeclared.sql refuses
 * one that was not declared safe. Without the extension, the client's probe finds it.
 */

#include "capture/native/session.h"

#pragma GCC visibility push(hidden)

void notify_init(void);

#pragma GCC visibility pop

#endif

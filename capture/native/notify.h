#ifndef CAPTURE_NATIVE_NOTIFY_H
#define CAPTURE_NATIVE_NOTIFY_H

/*
 * Has ddl/undeclared.sql check each NOTIFY and pg_notify() of a hooked global transaction, whose
 * client sends no probe.
 */

#include "capture/native/session.h"

#pragma GCC visibility push(hidden)

void notify_init(void);

#pragma GCC visibility pop

#endif

#ifndef CAPTURE_NATIVE_TRIGGERS_H
#define CAPTURE_NATIVE_TRIGGERS_H

/*
 * The usual cases of a table's three triggers (phase_one/row_trigger.sql, locks/duplicates.sql).
 *
 * The catalog names only their PL/pgSQL functions. A statement looks each one up once, and
 * keeps it in its ResultRelInfo; triggers_attach() puts C there first. C calls that function
 * at any doubt or wait, before it has written anything. A route that this does not reach,
 * such as COPY FROM, runs PL/pgSQL.
 */

#include "capture/native/rules.h"

#pragma GCC visibility push(hidden)

void triggers_init(void);

/* For a node that the executor has just initialized. */
void triggers_attach(ModifyTableState *node);

#pragma GCC visibility pop

#endif

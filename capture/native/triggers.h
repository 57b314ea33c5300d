#ifndef CAPTURE_NATIVE_TRIGGERS_H
#define CAPTURE_NATIVE_TRIGGERS_H

/*
 * The fast paths of a captured table's three triggers: the row trigger
 * (phase_one/row_trigger.sql), and the two around an INSERT (locks/duplicates.sql).
 *
 * The catalog names only the triggers' PL/pgSQL functions, so a server without the
 * library needs no DDL. The executor looks each function up once for each statement, and
 * keeps it in ResultRelInfo.ri_TrigFunctions. triggers_attach() fills those entries with
 * C functions first. At any doubt, and for any wait for a holder, C calls the PL/pgSQL
 * function before it has stored anything. A write that triggers_attach() does not reach,
 * such as COPY FROM, runs PL/pgSQL directly.
 */

#include "capture/native/rules.h"

#pragma GCC visibility push(hidden)

void triggers_init(void);

/*
 * Call it for a ModifyTable node that the executor has just initialized, in the query's
 * memory context.
 */
void triggers_attach(ModifyTableState *node);

#pragma GCC visibility pop

#endif

#ifndef CAPTURE_NATIVE_CAUGHT_H
#define CAPTURE_NATIVE_CAUGHT_H

/*
 * Remembers the errors of a function's statements, because a handler may turn one into a result.
 * If the client's statement then succeeds, each waits for the undecided changes that may have
 * caused it; see reads/caught_errors.sql.
 */

#include "capture/native/session.h"

#pragma GCC visibility push(hidden)

/*
 * In a PG_CATCH() block: remembers the error if it names a table, or if its statement may have
 * met an untested row of `written`, which is otherwise 0.
 */
void caught_note(Oid written);

/*
 * Call when the client's statement ends. Waits for the remembered errors, and forgets them. If
 * that statement `is_failing`, it only forgets them, because the client then checks its error.
 */
void caught_await(bool is_failing);

#pragma GCC visibility pop

#endif

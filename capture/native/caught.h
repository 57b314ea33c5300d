#ifndef CAPTURE_NATIVE_CAUGHT_H
#define CAPTURE_NATIVE_CAUGHT_H

/*
 * Remembers the errors of the statements inside functions, because an EXCEPTION clause
 * may turn such an error into a result. For example, a function catches a unique
 * violation and returns "already paid", although the duplicate is undecided. If the
 * client's statement then succeeds, it first waits for the undecided changes that may
 * have caused each error; see reads/caught_errors.sql.
 */

#include "capture/native/session.h"

#pragma GCC visibility push(hidden)

/*
 * Call it in a PG_CATCH() block. It remembers the error in flight if that is a violated
 * constraint, or if `written` is not 0. `written` is the table of a write that may have
 * met a row which no scan has tested.
 */
void caught_note(Oid written);

/*
 * Call when the client's statement ends. Waits for the remembered errors, and forgets them. If
 * that statement `is_failing`, it only forgets them, because the client then checks its error.
 */
void caught_await(bool is_failing);

#pragma GCC visibility pop

#endif

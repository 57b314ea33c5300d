#ifndef CAPTURE_NATIVE_BRANCH_H
#define CAPTURE_NATIVE_BRANCH_H

/*
 * The fast paths of a branch's life: enter(), join(), close_and_describe() and release().
 * Each function returns false or NULL if PL/pgSQL must do the work. It has then done
 * nothing that PL/pgSQL would not do too, such as taking a lock.
 */

#include "capture/native/session.h"

#pragma GCC visibility push(hidden)

/*
 * The first keys of capture's advisory locks. Each must equal its function in
 * schema/names.sql, such as join_lock(), or sessions with and without the library would
 * not exclude each other. NUMBER_LOCK is number_lock(0), and the next three keys belong
 * to it too.
 */
enum {
	JOIN_LOCK = 7090,
	SEAL_LOCK = 7092,
	RENAME_LOCK = 7096,
	OUTSIDE_LOCK = 7100,
	NUMBER_LOCK = 7110,
	NEW_VALUE_LOCK = 7117,
};

void branch_init(void);

/*
 * The fast paths of enter(), and of join() with `seal`. Either function may have turned
 * the executor hook on for the local transaction, even if it returns false.
 */
bool branch_enter(const char *xid);
bool branch_join(const char *xid);

/*
 * Does the rest of enter_outside() for a local transaction without an xid. True if it has
 * turned the executor hook on.
 */
bool branch_enter_outside(void);

/* False only if the table treaty_at.renaming is empty, so that no rename needs a check. */
bool branch_may_meet_rename(Snapshot snapshot);

/*
 * Seals the local transaction. Returns the JSON body that the client must register, "" if
 * the transaction has changed no row, or NULL if PL/pgSQL must seal it.
 */
const char *branch_seal(const char *xid);

/*
 * Runs a commit's phase two. It returns false instead of waiting for a branch, and for
 * any current user but capture's admin.
 */
bool branch_release(const char *xid);

#pragma GCC visibility pop

#endif

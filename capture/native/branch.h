#ifndef CAPTURE_NATIVE_BRANCH_H
#define CAPTURE_NATIVE_BRANCH_H

/*
 * The usual cases of enter(), join(), close_and_describe() and release(). Each returns false
 * or NULL if PL/pgSQL must do the work, and has then done nothing that PL/pgSQL would not do.
 */

#include "capture/native/session.h"

#pragma GCC visibility push(hidden)

/* The first keys of schema/names.sql. */
enum {
	JOIN_LOCK = 7090,
	SEAL_LOCK = 7092,
	RENAME_LOCK = 7096,
	OUTSIDE_LOCK = 7100,
	NUMBER_LOCK = 7110,
	NEW_VALUE_LOCK = 7117,
};

void branch_init(void);

/* Both start the hook if they can, whatever they return. */
bool branch_enter(const char *xid);
bool branch_join(const char *xid);

/* The rest of enter_outside(), once treaty.outside is set. True if it has started the hook. */
bool branch_enter_outside(void);

/* Whether the table treaty_at.renaming may have a row. */
bool branch_may_meet_rename(Snapshot snapshot);

/* The body to register, or "" if the local transaction has changed no row. */
const char *branch_seal(const char *xid);

/* Only for the admin. It waits for no branch. */
bool branch_release(const char *xid);

#pragma GCC visibility pop

#endif

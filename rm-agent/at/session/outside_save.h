#ifndef RM_AGENT_AT_SESSION_OUTSIDE_SAVE_H
#define RM_AGENT_AT_SESSION_OUTSIDE_SAVE_H

/*
 * Fails a write without an xid that has waited for a holder of its rows which then rolled back.
 * Its values may come from a plain read of the undone row, so only its caller can repeat it.
 * Behind a barrier those reads wait, and the write may go on.
 *
 * The write fails only at the end of its last attempt. So where it may wait for the undo, the
 * caller's next read finds the restored row. Seata's server cannot tell a rollback from a commit,
 * so there each such wait ends in that failure.
 */

#include "rm-agent/at/session/wait.h"
#include "sqlparse/sql.h"

/* Before a guarded text waits for anything. at_look() ends the watch. */
void outside_save_watch(struct treaty_at *at, const struct sql_script *script);
/* A wait for at->local.keys, which `holder` had at first, has ended without an error. */
void outside_save_note_wait(const struct at_wait *wait, const char *holder);
/* OK, or E_CONFLICT with the connection's error. */
MUST_CHECK int outside_save_check(struct treaty_at *at);

#endif

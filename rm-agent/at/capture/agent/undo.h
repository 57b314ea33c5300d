#ifndef RM_AGENT_AT_CAPTURE_AGENT_UNDO_H
#define RM_AGENT_AT_CAPTURE_AGENT_UNDO_H

/*
 * Phase two under capture. The database does the work, for all of a transaction's branches at
 * once, so the command for any further branch finds nothing left.
 */

#include "rm-agent/at/resource/undoing.h"

#define CAPTURE_SWEEP_MS 5000

/* Whether the branch was registered under capture. */
bool capture_owns(const struct agent_command *command);

/* Releases the locks of a committed transaction. If a restore has lost a part of it, they stay for
 * the sweep to report. `db` is idle. E_AGAIN: the coordinator did not answer. Else as db_exec(). */
MUST_CHECK int capture_release(struct at_resource *r, struct db *db,
			       const struct agent_command *command);

/* The work of undoing_once() that rolls the command's transaction back. */
MUST_CHECK int capture_undo(struct undoing *u);
/* After it has failed for good, outside its transaction: lets the guard say so. */
void capture_mark_hung(struct undoing *u);

/*
 * Ends locks for which no command will come, as in a restored backup, or after an older agent
 * has answered the commit. It reports those whose outcome it cannot know or apply to the coordinator.
 * Codes as db_open() and db_exec(). Sets treaty_last_error().
 */
MUST_CHECK int capture_sweep(struct at_resource *r);
/* E_DENIED, with treaty_last_error(), if the admin has lost the rights of a captured table's
 * owner. A change of roles fires no event trigger, so the database itself does not notice. */
MUST_CHECK int capture_check_admin(struct at_resource *r);

#endif

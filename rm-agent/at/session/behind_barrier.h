#ifndef RM_AGENT_AT_SESSION_BEHIND_BARRIER_H
#define RM_AGENT_AT_SESSION_BEHIND_BARRIER_H

/*
 * Tells that a local transaction is a participant's, and for which global transaction: it sets
 * treaty_at.behind_barrier and .barrier_gid, for the parser and for capture.
 *
 * libtreaty's barrier says so itself. Any other barrier is recognized by its INSERT, whose columns
 * begin with "trans_type, gid" in each package and in DTM. Both last until the local transaction
 * ends; dispatch/no_xid.h and the gate notice that.
 */

#include "rm-agent/at/session/run.h"

/* `began_us` as for at_note_barrier(). */
void behind_barrier_enter(struct treaty_at *at, struct bytes gid,
			  uint64_t began_us);

/* Whether the text is a barrier's INSERT. A proxy must leave that to the engine. */
bool behind_barrier_is_insert(const struct treaty_at *at, struct bytes sql);
/* Whether it is that INSERT, or a later statement on the barrier's rows. No global transaction
 * holds those, so it needs no check. */
bool behind_barrier_is_own_sql(const struct treaty_at *at, struct bytes sql);

/* A statement without an xid has succeeded. */
void behind_barrier_follow(struct treaty_at *at, const struct at_run *run);
/* One behind a barrier has failed with `rc`. After a lock conflict the call must be repeated, so
 * its local transaction can no longer commit, even if the handler ignores the error. */
void behind_barrier_note_failure(struct treaty_at *at, const struct at_run *run,
				 int rc);

#endif

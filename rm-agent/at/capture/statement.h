#ifndef RM_AGENT_AT_CAPTURE_STATEMENT_H
#define RM_AGENT_AT_CAPTURE_STATEMENT_H

/*
 * Phase one under capture. A statement runs unchanged, in a local transaction that has
 * joined the global one; the database records its rows.
 *
 * Rules
 * -----
 *  - Any statement may write, so each one in autocommit gets a local transaction.
 *  - The engine still handles transaction control, because it must see the COMMIT.
 *    Otherwise a statement's kind only decides how its result travels.
 *  - The rows of a locking read reach the application only after their holders have ended.
 *  - A local transaction that has joined commits only through capture_commit().
 *  - A guarded statement without an xid (guarded.h) takes the same steps, with enter_outside() in
 *    place of the join. It has no seal and no branch.
 *
 * All codes are those of at_run_statement().
 */

#include "rm-agent/at/session/run.h"

struct sql_script;
struct treaty_tx;

/* Sets treaty_at.captured for the next text. A local transaction keeps its mode.
 * `outside`: the text has no xid, and must respect global locks. */
MUST_CHECK int capture_choose(struct treaty_at *at,
			      const struct sql_script *script, bool outside);

/* Runs one statement that neither controls the transaction nor sets anything. */
MUST_CHECK int capture_run(struct treaty_at *at, struct at_run *run,
			   const struct sql_script *script);

/* The same for a guarded one. `marks`: with treaty.strict off until its local transaction ends.
 * After OK without *has_run, it has had no effect, and must run unguarded. */
MUST_CHECK int capture_run_guarded(struct treaty_at *at, struct at_run *run,
				   const struct sql_script *script, bool marks,
				   bool *has_run);

/* Whether the text may have to wait, as a read or for its error. To the parser, CREATE TEMP
 * TABLE … AS and SET CONSTRAINTS only change the session. */
bool capture_may_probe(struct treaty_at *at, const struct sql_script *script);

/* For a proxy: whether the text may be copied to the server after capture_admit(). With
 * `at_once`, whether it may without. */
bool capture_may_pass(struct treaty_at *at, const struct sql_script *script,
		      bool at_once);
/* Joins, and in autocommit begins a transaction that at_end_batch() must end. */
MUST_CHECK int capture_admit(struct treaty_at *at,
			     const struct sql_script *script);
/* The same for a text that gets GUARDED_COPY. */
MUST_CHECK int capture_admit_guarded(struct treaty_at *at,
				     const struct sql_script *script);

/* After that text has failed with db_error(): waits for the undecided changes that may have
 * caused it. False if another error takes its place, as after at_fail(). */
bool capture_error_stands(struct treaty_at *at);

/* As local_finish(). */
MUST_CHECK int capture_commit(struct treaty_at *at, struct at_run *run);
/* The COMMIT after guarded statements has ended with `rc`. Returns that code, unless a deferred
 * constraint's error does not stand after its wait. `run` may be NULL. */
MUST_CHECK int capture_after_guarded_commit(struct treaty_at *at,
					    struct at_run *run,
					    uint64_t sent_us, int rc);

#endif

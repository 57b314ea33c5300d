#ifndef RM_AGENT_AT_CAPTURE_CAUSE_H
#define RM_AGENT_AT_CAPTURE_CAUSE_H

/*
 * The client's side of errors that wait; capture/reads/errors.sql has the steps.
 */

#include "rm-agent/at/session/run.h"

#define CAUSE_FIELDS 7

/* An error of the server. Its texts are in the call's arena. */
struct cause {
	struct value fields[CAUSE_FIELDS];
};

/* Whether a row's value can cause an error with this SQLSTATE. */
bool cause_may_be_a_row(const char *sqlstate);

/* Call after the join and before a statement. If the innermost savepoint is one that the engine
 * has not seen, this sets another to rewind to. Fails as at_fail(). */
int cause_prepare(struct treaty_at *at);

/* If an undecided change can have caused the server's last error, this saves it, and takes the
 * aborted local transaction back to where it has fallen. After true, the caller must join, and
 * then call cause_await() or db_abort(). */
bool cause_rewind(struct treaty_at *at, struct cause *out);

/* Waits for those changes, and aborts the local transaction again. `run` and `text` are the
 * statement that was sent at `sent_us`, or NULL and empty. False if the error does not stand;
 * db_error() then takes its place, with the code *rc. */
bool cause_await(struct treaty_at *at, const struct cause *error,
		 const struct at_run *run, struct bytes text, uint64_t sent_us,
		 int *rc);
/* Both steps for the last error, which is that of a COMMIT without an xid. `own` is as for
 * treaty_at.enter_outside(). */
bool cause_await_after_commit(struct treaty_at *at, const char *own,
			      uint64_t sent_us, int *rc);

#endif

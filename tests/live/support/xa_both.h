#ifndef TESTS_LIVE_SUPPORT_XA_BOTH_H
#define TESTS_LIVE_SUPPORT_XA_BOTH_H

/* What holds for XA on PostgreSQL and on MariaDB alike. The tests of each
 * server call it, and add what is particular to theirs. */

#include "tests/live/support/xa_world.h"

/* In a world where one branch is committed, so that v is 5 in row 1: others are
 * rolled back after their end, and before it. */
void xa_both_leave_no_trace(struct xa_world *w);
/* The transaction times out while the program still works on its branch. */
void xa_both_time_out(struct xa_world *w);
/* The branch is committed before its transaction. */
void xa_both_one_phase(struct xa_world *w);
/* The program runs each sequence of three control statements between two writes. */
void xa_both_any_control(struct xa_world *w);

/* In a world without an agent: one is killed before the decision, or after, and
 * another one of the same application does the rest. */
void xa_both_killed_undecided(struct xa_world *w);
void xa_both_killed_decided(struct xa_world *w);

enum xa_ending {
	XA_COMMITTED,
	XA_ROLLED_BACK, /* after the prepare */
	XA_ONE_PHASE,
	XA_ABANDONED, /* by treaty_xa_rollback() */
	XA_READ_ONLY, /* started so, and committed if it votes yes */
	XA_ENDINGS,
};

/* Runs a branch whose `write` adds 1 to row 1, and returns whether it voted yes. The row and
 * the status must follow the decision, and the session must end outside a transaction. */
bool xa_both_run_case(struct xa_world *w, const char *setting,
		      const char *write, enum xa_ending ending);

#endif

#ifndef RM_AGENT_UNBOUND_H
#define RM_AGENT_UNBOUND_H

/*
 * Decides which work may run although no rollback would undo it: SQL on a thread
 * without a transaction, and calls that take effect whatever a transaction's outcome.
 */

#include "rm-agent/agent.h"

enum unbound_rule {
	/* The thread has a transaction, or a proxy decides. unbound_rule() never gives it. */
	UNBOUND_NO_RULE,
	UNBOUND_OUTSIDE,   /* treaty_outside(), or TREATY_OUTSIDE=yes */
	UNBOUND_NO_WRITES, /* the default */
	/* A public request that came with an xid and demands a receipt. It could read a row that is
	 * then rolled back. */
	UNBOUND_NO_READS,
};

/* For a thread without a transaction. Takes no lock. */
enum unbound_rule unbound_rule(const struct treaty *t);
/* Whether the thread serves a public request whose caller demands a receipt. */
bool unbound_is_in_call(const struct treaty *t);
/* E_STATE, with the remedy. `what` is a noun, such as "a write". A served request
 * remembers the refusal. */
int unbound_refuse(struct treaty *t, const char *what);

/* OK, or E_STATE in a transaction of treaty_retry() or treaty_serve_start(), which may
 * run again or roll back, and in a request as above. */
MUST_CHECK int unbound_check_independent(struct treaty *t, const char *what);

/* The thread's transaction on any handle, or NULL. */
struct treaty_tx *unbound_any_transaction(void);
/* Fails `tx` for good, with treaty_last_error() as the reason, because a write in it has
 * bypassed libtreaty. `was_sent`: it could not be refused. */
void unbound_fail_bypass(struct treaty_tx *tx, bool was_sent);

/* The xid that the thread's treaty_outside() has put aside, or "". */
const char *unbound_outside_of(const struct treaty *t);

#endif

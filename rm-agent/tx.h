#ifndef RM_AGENT_TX_H
#define RM_AGENT_TX_H

/*
 * A transaction object and its binding to a thread.
 *
 *   ACTIVE --commit answered--> COMMITTED or ROLLED_BACK
 *      |  \--commit not answered--> COMMIT_UNKNOWN (commit or rollback again)
 *      |----rollback answered--> ROLLED_BACK or COMMITTED
 *      \----rollback not answered--> ROLLBACK_UNKNOWN (rollback again)
 *
 * Rules
 * -----
 *  - An object belongs to the thread that it is bound to, or, if to none, to
 *    the one that uses it. Only .bound is looked at by others.
 *  - It outlives its handle: treaty_release() works after treaty_close().
 *  - A mark is such an object without an xid: treaty_outside(), or a public
 *    request. It is bound in the same way, but the modes never see it.
 */

#include "rm-agent/handle.h"

#include <stdatomic.h>

enum tx_state {
	TX_ACTIVE,
	TX_COMMIT_UNKNOWN,
	TX_ROLLBACK_UNKNOWN,
	TX_COMMITTED,
	TX_ROLLED_BACK,
	TX_STATES, /* how many */
};

struct treaty_tx {
	struct treaty *t;
	char xid[XID_LEN_MAX + 1];
	struct deferred *deferred; /* owned; NULL: it has an xid */
	bool unnamed; /* TREATY_NOT_BEGUN was handed out: no commit any more */
	bool began;   /* else joined */
	bool outside; /* see agent_tx_outside() */
	char outside_of[XID_LEN_MAX + 1]; /* see agent_tx_excuse() */
	bool is_mark;
	bool is_lent; /* to the function of treaty_retry(), which releases it */
	bool message; /* commit does not wait for its phase two */
	enum tx_state state;
	int status;
	uint64_t serial;
	struct pending_count *pending; /* pending.h; may be NULL */
	struct scope *scope;           /* calls/scope.h; may be NULL */
	unsigned open; /* branches that must be ended before a commit */
	bool doomed;   /* a branch has voted no: it may only be rolled back */
	bool no_wait; /* its undo may need the rows of an open local transaction */
	bool has_branch;    /* one was registered through this handle */
	bool has_xa_branch; /* likewise */
	/* The coordinator will never know it: a restart or a restore has lost it. */
	bool other_life;
	_Atomic uint64_t bound;  /* number of the thread; 0: none */
	struct treaty_tx *next;  /* bound to the same thread, other handles */
	struct treaty_tx *outer; /* put aside for this one; may be NULL */
};

/* Unbound, and without an xid so far. NULL: out of memory. */
struct treaty_tx *tx_new(struct treaty *t);
/* From now on it has this one. E_INVALID: it is none. */
MUST_CHECK int tx_set_xid(struct treaty_tx *tx, struct bytes xid);
/* Begin it if that was deferred. Codes as treaty_begin(). Inside the handle. */
MUST_CHECK int tx_begin_now(struct treaty_tx *tx);

/* ---- bind.c ---- */

/* OK or E_STATE with a text: may the calling thread bind another one? */
MUST_CHECK int bind_check(const struct treaty *t);
/* Bind to the calling thread; what was bound is put aside (bind_check). */
void bind_now(struct treaty_tx *tx);
/* End its binding to the calling thread, if there is one; what was put aside
 * for it is bound again. */
void unbind_now(struct treaty_tx *tx);
/* The same for one that will be freed: it is not bound again either. */
void unbind_for_good(struct treaty_tx *tx);
/* E_STATE with a text if it is bound to another thread. */
MUST_CHECK int bound_elsewhere(const struct treaty_tx *tx);
/* The calling thread's transaction, even one inherited through fork(); or NULL. */
struct treaty_tx *bound_find(const struct treaty *t);
/* The same, but it may be a mark. */
struct treaty_tx *bound_object(const struct treaty *t);
/* The calling thread's transaction on any handle, or NULL. */
struct treaty_tx *bound_any(void);
/* Unbinds what was bound after `tx`, which an exception or a forgotten release has left
 * there. Its owner may still hold it, so it is not released. */
void unbind_above(const struct treaty_tx *tx);
/* Hides all bindings of the thread until bound_resume(), which takes the result. Meanwhile
 * their objects count as bound to another thread. */
struct treaty_tx *bound_suspend(void);
void bound_resume(struct treaty_tx *suspended);

#endif

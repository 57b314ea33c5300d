#ifndef PROXY_XID_XID_STATE_H
#define PROXY_XID_XID_STATE_H

/*
 * The global transaction of one client connection.
 *
 * A connection is in an xid, in none (the client set ''), or unsaid. It is
 * unsaid at first, after a treaty_xid_once is used up, after a SET that failed
 * and after a reset of the session.
 *
 * Rules
 * -----
 *  - An unsaid connection may not write if it has ever set an xid or '', or if
 *    the proxy requires an xid.
 *  - A pinned connection (`treaty run`) is always in the same xid.
 *
 * Pure. One owner at a time.
 */

#include "base/xid.h"

/* The SQLSTATE of every refusal below. */
#define XID_SQLSTATE "25000"

struct xid_state {
	bool said;         /* .xid counts; "" is none */
	bool once;         /* only until the local transaction ends */
	bool strict;       /* an unsaid connection may not write */
	bool pinned;       /* .xid never changes */
	bool unbound;      /* with .said: see xid_command.unbound */
	bool queues;       /* with .xid: see xid_command.queues */
	unsigned preludes; /* a bit for each kind that .once has outlasted */
	char xid[XID_LEN_MAX + 1];
	char outside_of[XID_LEN_MAX + 1]; /* see xid_command.outside_of */
};

/* `pinned` is a valid xid, or NULL. */
void xid_state_init(struct xid_state *s, bool require_xid, const char *pinned);

/*
 * Applies SET treaty_xid, SET treaty_xid_once or the startup option. On an error
 * the connection is unsaid and the message is appended to *why.
 *
 * E_INVALID  the value is neither an xid nor empty
 * E_STATE    the connection is pinned to another xid
 */
MUST_CHECK int xid_state_set(struct xid_state *s, struct bytes value, bool once,
			     struct buf *why);
/* A SET of ours failed for any other reason, such as its syntax. */
void xid_state_set_failed(struct xid_state *s);
/* DISCARD ALL, RESET ALL, COM_RESET_CONNECTION or COM_CHANGE_USER succeeded. */
void xid_state_reset(struct xid_state *s);

/* The xid in which the next statement runs, or NULL.
 * Borrowed until the state changes. */
const char *xid_state_current(const struct xid_state *s);
/* Whether a write is allowed, with an xid or without. */
bool xid_state_may_write(const struct xid_state *s);

/* The local transaction ended: by COMMIT or ROLLBACK, or with its statement or
 * batch in autocommit. The proxy's own SET is no transaction. */
void xid_state_transaction_ended(struct xid_state *s);
/* As that, after a statement that a driver sends by itself ahead of the application's.
 * A treaty_xid_once outlasts one of each `kind` (below 8). A second one belongs to another
 * call, and so perhaps to another request. */
void xid_state_prelude_ended(struct xid_state *s, unsigned kind);

#endif

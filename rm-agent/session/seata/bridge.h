#ifndef RM_AGENT_SESSION_SEATA_BRIDGE_H
#define RM_AGENT_SESSION_SEATA_BRIDGE_H

/*
 * Presents a cluster of Apache Seata servers to the session (session.h) as one
 * coordinator, and translates the messages in both directions.
 *
 *   session  --bridge_submit()-->  bridge  --bridge_out()-->      servers
 *            <--bridge_take()--            <--bridge_receive()--
 *
 * Rules
 * -----
 *  - Like Seata's clients, the bridge has two connections per server. The transaction
 *    manager (TM) connection begins and ends transactions. The resource manager (RM)
 *    connection carries branches, and registers second. All stay open, because any
 *    server may send a branch's command.
 *  - A request goes to the server that issued its xid, or to another if that one is
 *    unreachable. Only the issuer's "no such transaction" is trusted.
 *  - A branch registration is sent once, because a retry would create a second branch.
 *    It fails with E_UNKNOWN if the connection closes before the reply. Other requests
 *    are idempotent: after a disconnect the bridge requests a new hello, and the session
 *    resends every unanswered request.
 *  - A commit's outcome is unknown if it may have been sent before and the server no
 *    longer has the transaction.
 *  - The server does not queue lock waiters, so the bridge retries a lock conflict until
 *    the request's wait time ends.
 *  - A command's result returns on the connection that carried the command. If that has
 *    closed, the result is dropped and the server retries.
 *
 * Pure: no I/O, clock or threads. Not thread-safe.
 */

#include "base/buf.h"

/* Seata's transaction service group. The server only logs it. */
#define BRIDGE_GROUP "default_tx_group"

struct bridge;

enum bridge_role { BRIDGE_TM, BRIDGE_RM, BRIDGE_ROLES };

struct bridge_config {
	struct bytes application; /* copied */
	size_t servers;
	size_t message_max; /* bytes per frame */
	/* The session's reply timeout, on top of a request's .wait_ms. */
	uint64_t reply_timeout_ms;
	/* Appends the extra data of the TM registration as "name=value" lines. `ip` is
	 * the local address. E_IO with *why if the key cannot be read. */
	int (*put_credentials)(void *ctx, const char *ip, struct buf *out,
			       const char **why);
	void *ctx;
};

/* E_NOMEM */
MUST_CHECK int bridge_new(struct bridge **out, const struct mem *mem,
			  const struct bridge_config *config);
void bridge_free(struct bridge *b); /* accepts NULL */

/* ---- the session's side ---- */

/* Accepts an encoded message (base/wire/msg.h). E_AGAIN: no server is available, and
 * nothing was sent. E_NOMEM, or a decoding error. */
MUST_CHECK int bridge_submit(struct bridge *b, struct bytes body,
			     uint64_t now_ms);
/* Returns the next message for the session, borrowed until the next call. */
bool bridge_take(struct bridge *b, struct bytes *body);
bool bridge_has_message(const struct bridge *b);

/* ---- the servers' side ---- */

/* Reports a new connection. `name` is the server's "ip:port", `ip` the local address. */
void bridge_open(struct bridge *b, size_t server, enum bridge_role role,
		 const char *name, const char *ip, uint64_t now_ms);
void bridge_closed(struct bridge *b, size_t server, enum bridge_role role);
/* Processes input and sets *used to the bytes consumed. An error sets *why, and the
 * caller must close the connection. */
MUST_CHECK int bridge_receive(struct bridge *b, size_t server,
			      enum bridge_role role, struct bytes in,
			      size_t *used, uint64_t now_ms, const char **why);
/* Returns the pending output. Report the bytes written with bridge_sent(). */
struct bytes bridge_out(const struct bridge *b, size_t server,
			enum bridge_role role);
void bridge_sent(struct bridge *b, size_t server, enum bridge_role role,
		 size_t n);
/* True if the caller must close the connection, as after a timeout or E_NOMEM. */
bool bridge_is_broken(const struct bridge *b, size_t server,
		      enum bridge_role role);

void bridge_run_timers(struct bridge *b, uint64_t now_ms);
uint64_t bridge_deadline(const struct bridge *b); /* UINT64_MAX: never */

#endif

#ifndef PROXY_XID_XID_COMMAND_H
#define PROXY_XID_XID_COMMAND_H

/*
 * Recognises the two statements that the proxy answers itself:
 *
 *   SET [SESSION] treaty_xid      { = | TO } 'XID'
 *   SET [SESSION] treaty_xid_once { = | TO } 'XID'
 *
 * Case, comments, a quoted name and semicolons around the statement do not
 * matter. MySQL has := in place of TO, and also @@treaty_xid and
 * @@session.treaty_xid. A text that does not contain the name costs one scan.
 *
 * Pure.
 */

#include "base/dialect.h"
#include "proxy/xid/xid_state.h"

struct sql_options;

enum xid_command_kind {
	XID_COMMAND_NONE, /* an ordinary text */
	XID_COMMAND_SET,
	/* The text sets one of the names, but not in the form above, or beside
	 * other statements. It must not reach the server. */
	XID_COMMAND_BAD,
};

/* Holds no pointer into the text, so a prepared statement can keep it. */
struct xid_command {
	enum xid_command_kind kind;
	bool once;
	/* The comment "unbound" follows an empty value: a hook found that its caller is
	 * neither in a transaction nor deliberately outside. */
	bool unbound;
	/* The comment "queue" follows an xid: after a short wait for a row, the client would
	 * rather queue at the coordinator. */
	bool queues;
	/* The comment "outside XID" follows an empty value: that transaction waits for the
	 * statement, which so cannot wait for it. */
	char outside_of[XID_LEN_MAX + 1];
	const char *error; /* XID_COMMAND_BAD: a static message */
	size_t len;        /* of the value; XID_LEN_MAX + 1 if it is longer */
	char value[XID_LEN_MAX + 1];
};

/* `options` says how the session reads quotes; NULL for the server's defaults.
 * Returns out->kind. Without memory the text is XID_COMMAND_BAD. */
enum xid_command_kind xid_command_parse(struct xid_command *out,
					const struct mem *mem,
					enum dialect dialect,
					const struct sql_options *options,
					struct bytes text);

/* Executes a command of kind SET or BAD. Codes and *why as xid_state_set(). */
MUST_CHECK int xid_command_run(const struct xid_command *command,
			       struct xid_state *state, struct buf *why);

#endif

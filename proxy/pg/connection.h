#ifndef PROXY_PG_CONNECTION_H
#define PROXY_PG_CONNECTION_H

/*
 * One PostgreSQL client and its server session: what the files of this folder share.
 *
 * Rules
 * -----
 *  - Requests are copied to the server without waiting for replies, and the tracker
 *    follows them. The proxy answers a request itself, or gives it to the AT engine,
 *    only while the session is at rest, so replies keep their order.
 *  - A request that must wait stays in the client's input, and is handled anew later.
 *  - The engine blocks on the server's stream and never reads the client's, so views
 *    of the client's input stay valid while it runs.
 */

#include "proxy/pg/wire/lookahead.h"
#include "proxy/pg/wire/tracker.h"
#include "proxy/session.h"
#include "rm-agent/db/pg/pg_transport.h"

struct pg_connection {
	struct session *s;
	struct pg_tracker tracker;

	/* What the server has reported. */
	char client_encoding[32], server_encoding[32];
	char standard_strings[4];
	int version, backend_pid;
	bool replication;

	/* The rest of a message that is copied in pieces. */
	size_t client_left, server_left;
	bool server_part_hidden;

	bool resting; /* requests wait until the session is at rest */
	bool intervened; /* the proxy has answered a request of this group, or synced */
	bool in_batch; /* the engine may hold this group's implicit transaction */
	bool owes_ready; /* the group ends when the session is at rest */
	/* A block was open when the session was last at rest. Under an xid, the client
	 * begins and ends blocks only then. */
	bool in_block;
	unsigned reads; /* of this group; see at_gate_take_reads() */
	bool check_due; /* a portal was bound or run since the last check of them */
	/* This group's error must wait for undecided rows, so the proxy ends the group itself. */
	bool holds_errors;
	struct buf
		held_error; /* that ErrorResponse, until the session is at rest */
	bool closing;
	bool trip_is_new; /* see pg_trip_begin() */
	/* A Parse whose Bind is next. It is not sent if the engine runs both. */
	struct pg_statement *held;
};

static inline bool pg_at_rest(const struct pg_connection *c)
{
	return pg_tracker_at_rest(&c->tracker) && c->server_left == 0;
}

/* ---- login.c ---- */

/* Negotiates TLS and copies the authentication, up to the first ReadyForQuery. False:
 * the connection ends. `refusal`, if not NULL, is the answer to any login. */
bool pg_login(struct pg_connection *c, const char *refusal);

/* ---- replies.c ---- */

/* Notes ParameterStatus and BackendKeyData. */
void pg_note_report(struct pg_connection *c, const struct pg_message *m);
/* Copies the server's buffered replies to the client. */
void pg_copy_replies(struct pg_connection *c);
/* At rest: sends the held error, if there is one, or the conflict that takes its place. */
void pg_release_error(struct pg_connection *c);
/* Applies PG_ENDED and PG_RESET to the xid. */
void pg_apply_events(struct pg_connection *c, unsigned events);
/* Sends an error of the proxy, whose message is UTF-8. */
void pg_send_error(struct pg_connection *c, const char *sqlstate,
		   const char *message);
/* The same with severity FATAL; the connection then closes. */
void pg_send_fatal(struct pg_connection *c, const char *sqlstate,
		   const char *message);
/* Sends at_gate_error(). `sql` is for the log, and may be empty. */
void pg_send_gate_error(struct pg_connection *c, struct bytes sql);
/* Closes the connection unless rc is OK, for lack of memory. Returns rc == OK. */
bool pg_has_memory(struct pg_connection *c, int rc);

/* ---- transport.c: round trips of the proxy's own, at rest ---- */

/* For session_open_gate(); `connection` is a struct pg_connection. */
int pg_open_db(void *connection, struct db **out, struct db_error *error);
/* Fails the open transaction, if there is one, as any error of the server does. */
void pg_fail_transaction(struct pg_connection *c);
/* Forgets the statements that SQL has freed or redefined. False if the server did not
 * list them. */
bool pg_verify_names(struct pg_connection *c);

/* A round trip is pg_trip_begin(), requests, a Sync or Query, and pg_trip_next() up
 * to ReadyForQuery. */
void pg_trip_begin(struct pg_connection *c);
/* Parses `parse` as PG_SCRATCH. */
void pg_trip_parse(struct pg_connection *c, struct pg_parse parse);
/* Binds, describes, executes and closes a portal that the client does not use. */
void pg_trip_execute(struct pg_connection *c, struct pg_bind bind);
/* The next reply, valid until the next call. Notifications and ParameterStatus go to
 * the client instead. False: the session is lost. */
bool pg_trip_next(struct pg_connection *c, struct pg_message *out);
/* Records an ErrorResponse, or with NULL the loss of the session, in db_error().
 * `p` may be NULL. Codes as db_exec(). */
int pg_trip_fail(struct pg_connection *c, struct pg_db *p,
		 const struct pg_message *error);
/* The rows and tag of the server's messages for one statement. E_NOMEM, E_CORRUPT. */
MUST_CHECK int pg_reply_of(struct bytes messages, struct arena *arena,
			   struct pg_reply *out);

/* ---- shape.c: the client's statements in the engine ---- */

/* These follow at_gate_route(). On failure the client has the error. */

/* Runs a Query and sends its results. */
bool pg_engine_query(struct pg_connection *c, struct bytes sql);

/* A statement with its parameters. */
struct pg_bound {
	struct pg_statement *statement;
	const struct pg_bind *bind;
	bool in_batch; /* more than a Sync follows */
	/* The types of the replies that the client awaits before those of Execute:
	 * ParseComplete and BindComplete. May be NULL. */
	const char *unanswered;
	/* Set by pg_engine_execute() if further executions of the statement may be sent
	 * together: the engine's text, to be freed by the caller. */
	char *repeatable;
};

/* Runs it, and puts its result into *result for pg_result_fetch(). */
bool pg_engine_execute(struct pg_connection *c, struct pg_bound *bound,
		       struct buf *result);
/* Runs the executions of the same statement with which the client's input starts, in
 * one round trip. Consumes and answers them. */
bool pg_engine_repeat(struct pg_connection *c, const struct pg_bound *first);

#endif

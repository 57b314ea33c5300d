#ifndef PROXY_PG_REQUEST_H
#define PROXY_PG_REQUEST_H

/*
 * Decides for each of the client's requests whether it is copied to the server,
 * answered by the proxy, run by the engine or refused.
 */

#include "proxy/pg/connection.h"

enum pg_step {
	PG_STEP_DONE,  /* go on with the next request */
	PG_STEP_INPUT, /* call again with more of the client's input */
	PG_STEP_REST,  /* call again when the session is at rest */
};

/* Handles the whole message with which the client's input starts, and maybe those
 * behind it. It consumes them if it returns PG_STEP_DONE. */
enum pg_step pg_handle_request(struct pg_connection *c,
			       const struct pg_message *m);
/* Ends the client's group, at rest: commits its implicit transaction, and sends
 * ReadyForQuery. */
void pg_end_group(struct pg_connection *c);

/* Whether the text has a FETCH or MOVE, and that could run a portal of the protocol
 * which writes or locks, or which was not judged under the present xid. */
bool pg_fetch_bypasses_engine(struct pg_connection *c,
			      const struct pg_effect *effect);
#define PG_FETCH_REFUSED                                                       \
	"refused: FETCH or MOVE could run an open portal that writes, locks rows, or was bound before the xid was set; close that portal first"

/* Uses a `once` up if the text ends a transaction without leaving the session idle. */
void pg_note_chain(struct pg_connection *c, const struct pg_effect *effect);

/* ---- extended.c: pg_handle_request() by type ---- */

enum pg_step pg_handle_parse(struct pg_connection *c,
			     const struct pg_message *m);
enum pg_step pg_handle_bind(struct pg_connection *c,
			    const struct pg_message *m);
enum pg_step pg_handle_execute(struct pg_connection *c,
			       const struct pg_message *m);
enum pg_step pg_handle_describe(struct pg_connection *c,
				const struct pg_message *m);
enum pg_step pg_handle_close(struct pg_connection *c,
			     const struct pg_message *m);

/* ---- request.c: what both protocols use ---- */

/* Whether the next statement must be judged before it runs. */
bool pg_is_judged(struct pg_connection *c);
/* That, or the gate judges this text alone. */
bool pg_text_is_judged(struct pg_connection *c, struct bytes sql);
/* Whether standard_conforming_strings is off. */
bool pg_reads_backslashes(const struct pg_connection *c);
/* Asks the gate about a text, and sends the error of a refusal. False: that needs the
 * session, which is not at rest. */
bool pg_route_text(struct pg_connection *c, struct bytes sql,
		   const struct pg_effect *effect, enum at_route *route);
/* Whether the text sets treaty_xid or treaty_xid_once, rightly or not. */
bool pg_parse_xid_command(const struct pg_connection *c, struct bytes sql,
			  struct xid_command *out);
void pg_count_statement(struct pg_connection *c);
/* A statement has run or failed without the tracker seeing it. */
void pg_note_statement(struct pg_connection *c);

/* Each of these ends the handling of the request `m`. */

/* Takes it from the client's input. */
enum pg_step pg_consume(struct pg_connection *c, const struct pg_message *m);
/* Copies it to the server. */
enum pg_step pg_forward(struct pg_connection *c, const struct pg_message *m,
			struct pg_sent sent);
/* Executes the command and answers. */
enum pg_step pg_set_xid(struct pg_connection *c, const struct pg_message *m,
			const struct xid_command *command);
/* The client has an error for it: does what the server does after one. */
enum pg_step pg_fail_request(struct pg_connection *c,
			     const struct pg_message *m);
/* Sends the error first. */
enum pg_step pg_refuse_request(struct pg_connection *c,
			       const struct pg_message *m, const char *sqlstate,
			       const char *message);
/* Lets the server word the error, unless the request would have to be judged. */
enum pg_step pg_handle_malformed(struct pg_connection *c,
				 const struct pg_message *m);

#endif

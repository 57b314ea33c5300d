#ifndef PROXY_MY_CONNECTION_H
#define PROXY_MY_CONNECTION_H

/*
 * One MySQL or MariaDB client and its server session: what the files of this
 * folder share. README.md describes the path of a command.
 *
 * A function that returns an error has set .broken: the two sides are out of step
 * or one is gone, and the connection must end. An error that the client is to
 * receive is no such error: it is a message in .last.
 */

#include "proxy/my/wire/binary.h"
#include "proxy/my/wire/diagnostics.h"
#include "proxy/my/wire/handshake.h"
#include "proxy/my/wire/reply.h"
#include "proxy/session.h"
#include "rm-agent/at/previous/previous.h"

#define MYPROXY_PENDING_MAX 64

struct my_db;

/* A command that was forwarded, and whose reply has not come. */
struct myproxy_pending {
	uint8_t command;
	uint8_t seq; /* of the reply's first packet */
	bool cursor;
	uint32_t statement_id;
	struct mywire_statement *preparing; /* owned */
};

/* What a pool sends between two transactions, in this order; see toggle.c. */
enum toggle_step { TOGGLE_NONE, TOGGLE_END, TOGGLE_ON, TOGGLE_OFF };

struct toggle_reply {
	uint8_t packet[64];
	size_t len;      /* 0: none is known */
	uint16_t status; /* of the session before the command */
};

struct myproxy_toggle {
	enum toggle_step sent; /* its reply is outstanding */
	enum toggle_step done; /* the last command, if it has succeeded */
	uint16_t status;       /* before .sent */
	bool is_held;          /* the server has not got SET autocommit=1 */
	struct toggle_reply on, off;
};

struct myproxy {
	struct session *s;
	int broken;
	bool mid_row; /* it broke inside a row: the client can be told nothing */
	struct mywire_greeting greeting;
	uint64_t capabilities; /* that both sides have */
	bool multi_statements;
	bool has_role;                  /* the login has a DB_SERVICE_ROLE */
	bool connector_j;               /* the client is MySQL Connector/J */
	uint8_t client_seq, server_seq; /* of each side's next packet */

	uint16_t status; /* of the server's last OK packet */
	/* An error packet has no status, and may have ended the transaction. */
	bool status_unsure;
	char database[MYWIRE_DATABASE_SIZE];
	unsigned n_unknown_databases;
	struct mywire_syntax syntax;
	struct mywire_statements statements;
	uint32_t n_local_statements;
	struct myproxy_toggle toggle;
	struct previous previous;
	struct mywire_diagnostics diagnostics; /* if previous.copied */

	struct myproxy_pending pending[MYPROXY_PENDING_MAX];
	size_t n_pending;
	/* An execution that was forwarded before the reply to its PREPARE. */
	struct buf early_execute;

	struct buf request; /* the client's present message */
	struct buf last;    /* the message that ends its reply, not yet sent */
	struct buf scratch; /* a message being built */
	struct buf joined;  /* a server's message of several packets */
	struct arena arena; /* of the present command */

	struct my_db *db;    /* the gate owns it; NULL until it judges a text */
	uint64_t generation; /* counts the resets of the server session */
	char info[200]; /* of the application's last statement in the engine */
};

/* A COM_QUERY, COM_STMT_EXECUTE or COM_STMT_BULK_EXECUTE of the client. */
struct myproxy_request {
	uint8_t command;
	struct bytes sql;
	struct mywire_text text;
	struct mywire_statement *statement; /* NULL for COM_QUERY */
	struct mywire_execute execute;
	struct mywire_bulk bulk;
	bool malformed; /* its parameters could not be read */
	bool encode;    /* send .execute, and not the client's own bytes */
};

/* ---- io.c: messages ---- */

/* Logs why the connection must end. Returns E_INVALID. */
int myproxy_protocol_error(struct myproxy *c, const char *why);
/* Sets .broken unless `rc` is OK. Returns `rc`. */
int myproxy_check(struct myproxy *c, int rc);

/* Waits for n bytes from the server, and sends to both sides meanwhile. */
MUST_CHECK int myproxy_await_server(struct myproxy *c, size_t n,
				    bool watch_client);
/* *message is borrowed until the next read from the server. */
MUST_CHECK int myproxy_read_server(struct myproxy *c, struct bytes *message);
/* The same, as the next part of a reply. Notes the status. */
MUST_CHECK int myproxy_read_part(struct myproxy *c, struct mywire_reply *reply,
				 struct bytes *message, enum mywire_part *part);
/* Into .request. A message beyond `max` is answered with an error. E_AGAIN: `idle`
 * was given and the proxy is stopping. */
MUST_CHECK int myproxy_read_client(struct myproxy *c, size_t max, bool idle);

void myproxy_to_client(struct myproxy *c, struct bytes message);
/* Begins a command. */
void myproxy_to_server(struct myproxy *c, struct bytes message);
/* The same with .scratch, for a command that the client has not sent. */
void myproxy_send_own(struct myproxy *c);
void myproxy_send_own_query(struct myproxy *c, struct bytes sql);
void myproxy_send_own_statement_command(struct myproxy *c, uint8_t command,
					uint32_t id);

/* These put a message into .last, and myproxy_finish() sends it. */
void myproxy_ok(struct myproxy *c);
void myproxy_error(struct myproxy *c, unsigned number, const char *sqlstate,
		   const char *format, ...) PRINTF_LIKE(4, 5);
/* Gives the OK in .last the present status, and `insert_id` unless that is 0. */
void myproxy_update_ok(struct myproxy *c, uint64_t insert_id, bool more);
void myproxy_finish(struct myproxy *c);
/* What ROW_COUNT() is after the reply that .last ends. */
int64_t myproxy_last_row_count(const struct myproxy *c);
bool myproxy_last_is_error(const struct myproxy *c);

/* ---- toggle.c: SET autocommit between two transactions ---- */

/* Call it before each command. True: do not send it. Its reply can then be read as if
 * the server had sent it, unless .broken is set. */
bool myproxy_spares_command(struct myproxy *c, struct bytes message);
/* Call it for each OK packet of the server, and with `ok` NULL for each error. */
void myproxy_note_toggle(struct myproxy *c, struct bytes message,
			 const struct mywire_ok *ok);

/* ---- tracking.c: what the proxy knows of the session ---- */

/* The flags of the session, as the client must see them. */
uint16_t myproxy_status(const struct myproxy *c);
struct sql_options myproxy_sql_options(const struct myproxy *c);
void myproxy_set_database(struct myproxy *c, struct bytes name);
/* The default database may have changed, to one whose name is not known. */
void myproxy_lose_database(struct myproxy *c);
/* The text has run, with the result in .last. Follows its USE, if it has one. */
void myproxy_note_use(struct myproxy *c, const struct mywire_text *text);
/* Keeps the OK of a ping or SHOW in .last from hiding a failed transaction. */
void myproxy_show_failure(struct myproxy *c);
/* Asks the server for its status, if an error has left that in doubt. */
MUST_CHECK int myproxy_confirm_status(struct myproxy *c);
/* Call it when no reply is outstanding. */
void myproxy_note_idle(struct myproxy *c);
/* Notes the row count in .last, for a command that ran on the server as it is. */
void myproxy_note_passed(struct myproxy *c);
/* Follows the conditions of the text whose reply ends in .last, and copies them if
 * `copy`. `asked`: SHOW WARNINGS is sent already. */
void myproxy_note_conditions(struct myproxy *c, bool copy, bool asked);
/* The server has reset the session. */
void myproxy_note_reset(struct myproxy *c);

/* ---- relay.c: replies on their way to the client ---- */

struct myproxy_delivery {
	struct buf *held; /* collect the packets here; NULL: send them */
	size_t held_max; /* once .held is longer, the rest is dropped; 0: never */
	bool watch_client; /* end the connection if the client closes */
	/* Records the column definitions, if the client caches them. */
	struct mywire_statement *statement;
	bool resend_columns; /* those of .statement, where the server skips them */
	bool restore_names; /* see previous_restore_name() */
	const struct buf
		*rows; /* in place of the server's, by buf_put_bytes() */
};

/* Relays a reply, except for its last message, which it puts into .last. */
MUST_CHECK int myproxy_deliver(struct myproxy *c, struct mywire_reply *reply,
			       const struct myproxy_delivery *d);
/* Reads the reply to an own command, and drops it. */
MUST_CHECK int myproxy_discard(struct myproxy *c, uint8_t command);
/* Forwards .request without waiting for the reply. Takes `preparing` over. */
MUST_CHECK int myproxy_forward(struct myproxy *c,
			       struct mywire_statement *preparing);
/* Relays the replies to all forwarded commands. .last stays that of the last. */
MUST_CHECK int myproxy_await_replies(struct myproxy *c);

/* ---- request.c: the client's statement on its way to the server ---- */

/* What myproxy_send_request() has sent. */
struct myproxy_sent {
	bool failed; /* preparing failed; the server's error is in .last */
	struct mywire_text text; /* of what was sent */
	struct mywire_reply reply;
	struct myproxy_delivery delivery;
	struct mywire_statement *substitute; /* prepared with another text */
	struct buf rows;
};

/* Reads the parameters in `message`, and records their types. */
void myproxy_read_parameters(struct myproxy *c, struct bytes message,
			     struct myproxy_request *request);
/* Sends it with its own text, or with `text` if that is not empty. On OK
 * myproxy_receive_request() must follow. */
MUST_CHECK int myproxy_send_request(struct myproxy *c,
				    const struct myproxy_request *request,
				    struct bytes text,
				    struct myproxy_sent *out);
MUST_CHECK int myproxy_receive_request(struct myproxy *c,
				       const struct myproxy_request *request,
				       struct myproxy_sent *sent);
/* Prepares a statement that the client does not see. *out is NULL if the server
 * refuses; its error is then in `error`. */
MUST_CHECK int myproxy_prepare(struct myproxy *c, struct bytes text,
			       struct buf *error,
			       struct mywire_statement **out);

/* ---- statements.c ---- */

/* These serve the command in .request. */
MUST_CHECK int myproxy_serve_query(struct myproxy *c);
MUST_CHECK int myproxy_serve_prepare(struct myproxy *c);
/* Any command that begins with a statement's id. */
MUST_CHECK int myproxy_serve_prepared(struct myproxy *c);

/* ---- shape.c, transport.c: the AT engine on the wire ---- */

union my_fixed;

/* Runs it through the engine. The end of the reply is left in .last. */
void myproxy_run_in_engine(struct myproxy *c, struct myproxy_request *request);
/* Puts the gate's error into .last. */
void myproxy_gate_error(struct myproxy *c, struct bytes sql);
/* A refusal by the proxy itself. In both, `sql` is for the log, and may be empty. */
void myproxy_unsupported(struct myproxy *c, struct bytes sql,
			 const char *message);

/* For at_gate_session.open; `ctx` is the struct myproxy. */
MUST_CHECK int myproxy_open_db(void *ctx, struct db **out,
			       struct db_error *error);
/* Activates the login's DB_SERVICE_ROLE in a session that is new or reset. */
MUST_CHECK int myproxy_activate_role(struct myproxy *c);
/* Tell the driver of a server's error packet, or of .broken. Codes as db_exec(). */
int myproxy_db_error(struct myproxy *c, struct bytes message);
int myproxy_db_lost(struct myproxy *c);
/* A number or time as the client library holds it. False: malformed. */
bool myproxy_fixed_of(const struct mywire_value *v, union my_fixed *out);

/* ---- login.c ---- */

MUST_CHECK int myproxy_login(struct myproxy *c);
MUST_CHECK int myproxy_change_user(struct myproxy *c);

/* ---- key_column.c ---- */

/* Implements at_request.key_column for a held reply whose first packet has the number
 * `seq`. Codes as db_exec(). */
MUST_CHECK int myproxy_cut_key_column(struct myproxy *c,
				      const struct myproxy_sent *sent,
				      uint8_t seq, struct arena *arena,
				      struct at_done *out);

#endif

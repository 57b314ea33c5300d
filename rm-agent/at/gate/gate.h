#ifndef RM_AGENT_AT_GATE_GATE_H
#define RM_AGENT_AT_GATE_GATE_H

/*
 * The AT engine as a proxy uses it: one gate for each client connection decides,
 * for each SQL text, whether it is copied to the server, run by the engine or
 * refused. It wraps the session when that is first needed, and binds the xid to
 * the calling thread.
 *
 * Rules
 * -----
 *  - One thread uses a gate from its first xid to at_gate_free(), and uses no
 *    other gate meanwhile. Only at_gate_cancel() may come from another thread.
 *  - Global transactions work only in databases that were given to
 *    treaty_at_serve(). A session finds its own by identity_find().
 *  - SQL is in the session's encoding.
 */

#include "rm-agent/at/dispatch/engine.h"

struct at_gate;

struct at_gate_session {
	enum dialect dialect;
	/* Makes the struct db of the server session, which the gate then owns. On
	 * failure it fills *error. Called when the first text must be judged. */
	int (*open)(void *ctx, struct db **out, struct db_error *error);
	/* Polled while a statement waits for a global lock: whether the client has
	 * gone or the proxy is stopping. May be NULL. */
	bool (*abandoned)(void *ctx);
	/* Names the trusted tables and functions: when the engine is made, and again
	 * after *trust_version has changed. OK or E_NOMEM. Both may be NULL. */
	int (*wrapped)(void *ctx, struct treaty_at *at);
	const _Atomic unsigned *trust_version;
	void *ctx;
	/* Read whenever a branch registers. May be NULL. */
	const struct db_client *client;
};

/* `options` may be NULL, and must outlive the gate. Asks no server. E_NOMEM. */
MUST_CHECK int at_gate_new(struct treaty *t,
			   const struct treaty_at_options *options,
			   const struct at_gate_session *session,
			   struct at_gate **out);
/* Rolls back a local transaction that has images. NULL is fine. */
void at_gate_free(struct at_gate *g);

/* ---- the xid ---- */

/*
 * Whether the client may set this xid now ("": none): not if its open local
 * transaction has written under another one, or under none. Asks no server.
 * E_STATE, with at_gate_error().
 */
MUST_CHECK int at_gate_check_xid(struct at_gate *g, const char *xid);

/* ---- statements ---- */

/* What the client has said about the next statement. */
struct at_gate_scope {
	const char *xid; /* NULL or "": none */
	bool queues; /* with an xid: wait briefly, and name the row of a conflict */
	bool refuse_writes; /* without an xid: the client had to set one */
	bool unbound;       /* with that: its hook found no binding */
	bool respect_locks; /* without either: see protect/outside.h */
	/* Without an xid and without that: a text waits for undecided rows only if its keywords say that
	 * it writes or locks, or behind a barrier. The engine is lenient with it. */
	bool waits;
	/* Without an xid: under capture, the session's texts may be guarded; see capture/guarded.h. */
	bool guards;
	/* With either: the transaction that waits for the statement; NULL or "": none. */
	const char *outside_of;
};

enum at_route {
	AT_ROUTE_PASS, /* copy it to the server, and the answer to the client */
	AT_ROUTE_ENGINE, /* at_run_statement() on at_gate_engine() */
	AT_ROUTE_REFUSE, /* answer with at_gate_error() */
};

/* Whether the gate judges every text now. */
bool at_gate_judges(struct at_gate *g, struct at_gate_scope scope);
/* False: at_gate_route() is certain to say AT_ROUTE_PASS, without using the
 * session. True: first read all outstanding answers, so that db_state() is right. */
bool at_gate_judges_text(struct at_gate *g, struct at_gate_scope scope,
			 struct bytes sql);

/*
 * Call it once for each execution of a text. It may query the catalog, but runs
 * nothing of the text. With an xid, only what locks and writes nothing passes,
 * unless the database uses capture. It
 * resets the engine's call_arena.
 * A refusal fails an open PostgreSQL transaction, as any error does.
 */
enum at_route at_gate_route(struct at_gate *g, struct at_gate_scope scope,
			    struct bytes sql);

/*
 * For a pipeline: at_gate_route() from the caches alone, while answers are
 * outstanding. True: the text has been routed, and passes. False: nothing has
 * happened; read the answers and call at_gate_route().
 */
bool at_gate_passes(struct at_gate *g, struct at_gate_scope scope,
		    struct bytes sql);

/* PostgreSQL: whether a transaction is open in which the server refuses every write. It
 * asks the server, so no answer may be outstanding. */
bool at_gate_is_read_only(struct at_gate *g);

/* Before at_gate_passes(): whether a transaction block is open. */
void at_gate_in_block(struct at_gate *g, bool open);

/* PostgreSQL: what has passed under an xid, outside a transaction block. */
enum {
	/* at_gate_read_check() must precede the commit … */
	AT_READS_UNCHECKED = 1,
	AT_READS_TRUSTED = 2, /* … unless the same transaction has this */
};
/* Returns those flags, and clears them. */
unsigned at_gate_take_reads(struct at_gate *g);
/* See audit_put_read_check(). *sql is borrowed until the next call. E_NOMEM. */
MUST_CHECK int at_gate_read_check(struct at_gate *g, struct bytes *sql);

/* If this error message of the server is that of the check, appends the refusal. */
bool at_gate_put_refusal(struct at_gate *g, struct buf *out,
			 struct bytes message);

/* Valid after AT_ROUTE_ENGINE, and from then on. Before that it may be NULL. */
struct treaty_at *at_gate_engine(struct at_gate *g);

/* ---- what only the proxy sees ---- */

/* PostgreSQL: a statement of the engine has failed, and the proxy has made the server's
 * transaction fail too. From here on the server refuses statements by itself. */
void at_gate_statement_failed(struct at_gate *g);
/* Frees the last statement's rows between transactions. False: there was nothing to do. */
bool at_gate_trim(struct at_gate *g);
/* The server reports that no transaction is open, and no request is outstanding.
 * Cheap: call it after every such answer. */
void at_gate_idle(struct at_gate *g);
/* The same while a transaction is open. Until then, a session whose text has passed does not
 * count as idle, so a deadlock on its locks is not detected. */
void at_gate_answered(struct at_gate *g);
/* MySQL, instead: around a text that passes with an xid, and may wait under SERIALIZABLE.
 * `failed`: with db_error(). False: the detector has cancelled it; answer with at_gate_error(). */
void at_gate_begin_read(struct at_gate *g);
bool at_gate_end_read(struct at_gate *g, bool failed);
/* PostgreSQL: a text that has passed was cancelled. True if the deadlock detector did that; the
 * client then gets at_gate_error() instead. It asks the coordinator, and not the server. */
bool at_gate_explains_cancel(struct at_gate *g);

/* PostgreSQL: the proxy has sent a BEGIN of its own, to keep the server's implicit
 * transaction open. at_end_batch() commits it, once a text has been routed. */
void at_gate_implicit(struct at_gate *g);

/* PostgreSQL, after AT_ROUTE_PASS: whether an undecided row can make that text fail, as it can a
 * COPY FROM. The client must then get no error before at_gate_error_stands(). */
bool at_gate_holds_errors(struct at_gate *g);
/* Call it at rest, with that error in db_error(). It waits for those rows, and leaves the
 * transaction failed. False: answer with at_gate_error() instead. */
bool at_gate_error_stands(struct at_gate *g);

/* Whether at_end_batch() is due. Under capture, a text that passes may have begun a batch. */
bool at_gate_holds_batch(struct at_gate *g);

/* A request without known SQL passed, and may have written or changed settings. */
void at_gate_passed_unknown(struct at_gate *g);

/* The session's settings or default database changed without SQL. */
void at_gate_session_changed(struct at_gate *g);

/* The server has reset the session and rolled its transaction back. */
void at_gate_session_reset(struct at_gate *g);

/*
 * A cancel request must end at most one statement. Take a ticket, let the server
 * handle the request, and then call at_gate_cancel(), from one thread at a time.
 * It ends a wait for a global lock with the server's error for a cancel, unless
 * the statement started after the ticket was taken.
 */
uint64_t at_gate_cancel_ticket(void);
void at_gate_cancel(struct at_gate *g, uint64_t ticket);

/* ---- errors ---- */

struct at_gate_error {
	char sqlstate[6];
	unsigned number;     /* MySQL's; 1213 for a conflict */
	const char *message; /* UTF-8 */
	struct bytes fields; /* if PostgreSQL raised it; see db_facts */
	bool conflict;       /* about a global lock */
	struct bytes
		row; /* its name (base/wire/row_name.h), if the scope queues */
	bool lost;   /* the server session is gone: close the client's */
};

/* Of the last refusal, or of an engine call that failed without run.result.native.
 * Borrowed until the next call. */
struct at_gate_error at_gate_error(struct at_gate *g);

#endif

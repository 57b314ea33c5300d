#ifndef RM_AGENT_AT_SESSION_RUN_H
#define RM_AGENT_AT_SESSION_RUN_H

/*
 * One call of the application, as its shape hands it to the engine: the statement, what the
 * shape can do, what the engine requests of one execution, and what came of it.
 */

#include "rm-agent/db/db.h"

#include <treaty/at.h>

/* Whether the shape can take the engine's columns out of a result that is
 * otherwise the application's (RETURNING of both). */
enum at_split {
	AT_SPLIT_NO,
	AT_SPLIT_TYPED, /* they come with exact types */
	AT_SPLIT_TEXT,  /* they come as text: ask for text only */
};

struct at_done {
	/* Rows changed as the database counts them, and rows that the
	 * condition met (MySQL counts unchanged rows only there). */
	uint64_t affected;
	uint64_t matched;
	uint64_t changed; /* see db_result.changed */
	uint64_t insert_id;
	unsigned warnings; /* MySQL */
	/* Rows of the RETURNING that the engine asked for. */
	struct db_result rows;
	size_t n_shown; /* with at_request.key_column: the application's columns */
};

/* Statements of the engine that go in front of the application's in the same
 * round trip. The place behind them is for that one. */
#define AT_AHEAD_MAX 6

struct at_ahead {
	struct db_stmt stmts[AT_AHEAD_MAX + 1];
	struct db_result results[AT_AHEAD_MAX + 1];
	size_t n;
	size_t n_behind; /* follow that place, as their results do */
	size_t done;     /* so many places went well */
};

/* One that reads, behind the application's in the same round trip. */
struct at_behind {
	struct db_stmt stmt;
	struct db_result result;
	bool ran;
	int rc;
};

/* What the shape can do. It stays the same during a call. */
struct at_abilities {
	/* run() can return rows that the engine asked for by a changed text, and hide them
	 * from the application. */
	bool can_return;
	/* It can, but some of what the application may ask for afterwards is
	 * lost; only where nothing else works. */
	bool must_return;
	enum at_split split;
	bool takes_ahead; /* at_request.ahead; rows of all go to its arena */
	bool takes_behind; /* at_request.behind, if the statement gives no rows */
	bool fixed_text; /* the driver's prepared form is fixed: `text` is never taken */
	bool binds_params; /* to any text, even if the engine has set them */
	/* The call takes several statements in one text, without parameters, and
	 * gives the result of the last. */
	bool several;
	bool one_by_one; /* with .several: run() takes only one of them at a time */
	/* The application sees the database's own answer to a COMMIT that rolled
	 * back, because a statement had failed (PostgreSQL's command tag). */
	bool says_rollback;
	/* It is one of the writes of write/with.h, and cannot be rolled back without the others. */
	bool in_with;
	bool lays_aside; /* … and in the WITH clause; see at_result.aside */
};

/* What the engine requests of the next run(). */
struct at_request {
	struct at_ahead *ahead;
	struct at_behind *behind;
	size_t hidden; /* so many columns in front are the engine's */
	/* What to call the columns of rows for the engine; see db_stmt.as. */
	const enum value_type *as;
	size_t n_as;
	/* The last column of the changed text is a key column (read/key_column.h). run() moves
	 * it from the result to at_done.rows. */
	bool key_column;
	/* PostgreSQL: further executions of this statement may be sent behind it with the same
	 * text, before the engine has seen them. Each must then go through at_run_statement()
	 * in order, with a run() that hands over its stored answer. If one fails, on the server
	 * or in the engine, the shape must leave the transaction failed. */
	bool repeats;
	bool same_text; /* the changed text is the same whenever the statement is */
	/* An UPDATE is pinned to no rows. MariaDB sends no summary for an impossible condition,
	 * so the shape supplies MY_NO_MATCH. */
	bool matches_none;
	/* It is a BEGIN that makes a batch's transaction explicit. The server's warning that one
	 * is open already is not the application's. */
	bool promotes;
	/* Its tables were not looked at, so they may be others than when it was prepared. */
	bool plain;
	bool even_failed; /* it ends a failed transaction, or a part of it */
};

/* What came of the statement, beside at_done. */
struct at_result {
	bool native; /* the application's own statement failed by itself */
	/* It gives rows to the application and cannot be committed before the last; then
	 * at_finish_own() is called. What it changed is not counted yet. */
	bool unfinished;
	bool last; /* for next(): no result follows */
	/* MySQL: the first number that the database made up, if RETURNING was
	 * used; the driver does not tell then. */
	uint64_t insert_id;
	/* A write in WITH has its rows counted and the keys of new ones laid aside under this
	 * number; see image/returning.h. */
	uint64_t aside;
	uint64_t met; /* rows that its DO UPDATE found there */
};

struct at_run {
	struct bytes sql;
	const struct value *params;
	size_t n_params;
	/* The types that the application gave them, where the values do not tell, as struct
	 * sql_binds has them; NULL: none. Without them a condition may mean other rows. */
	const struct bytes *types;
	const uint32_t
		*oids; /* PostgreSQL: the same for any type, with 0 for none */
	/* MySQL: the database in which it was prepared, if that is not the present one. The
	 * server looks for its tables there. */
	const char *elsewhere;
	bool keep; /* the shape may keep it prepared */
	/* PostgreSQL: a number that lasts as long as the application's named statement, or NULL.
	 * It is 0 until capture/gated.h sets it. A kept text belongs to one number. */
	uint64_t *serial;
	/* PostgreSQL: it shares the server's implicit transaction with other
	 * statements, up to at_end_batch(). */
	bool in_batch;
	const struct execution
		*by_execute;          /* MySQL: the EXECUTE that runs it */
	struct treaty_at *watched_by; /* see mysql/watch.h */

	struct at_abilities shape;
	struct at_request request;
	struct at_result result;

	/*
	 * Run it: with its own text, or with `text` if that is not empty (same
	 * parameters). `rows`: the text returns rows for the engine, into the
	 * arena. Codes as db_exec(), E_IO for a failure that the native result
	 * describes; then .result.native is true.
	 */
	int (*run)(struct at_run *run, struct bytes text, bool rows,
		   struct arena *arena, struct at_done *out);
	/* Forget the result: it will run again, or something else failed. */
	void (*drop)(struct at_run *run);
	/* With .shape.several: each has a result, and they form transactions as they do
	 * on the server. Called when one is done; not if the text has only one, or
	 * is refused as a whole. */
	void (*next)(struct at_run *run, int rc);
	void *ctx;
};

#endif

#ifndef RM_AGENT_AT_DISPATCH_ENGINE_H
#define RM_AGENT_AT_DISPATCH_ENGINE_H

/*
 * The AT engine: one statement of the application on a wrapped connection,
 * whatever shape the application's call had.
 *
 * Rules
 * -----
 *  - The shape hands in how to run the statement (struct at_run). The engine
 *    decides whether and when, with its own text or with a changed one, and
 *    takes images around it.
 *  - Every failure of the engine in an explicit transaction after the
 *    statement has run rolls the local transaction back: it is never left with
 *    a change that has no image.
 *  - protect/protect.h says how a statement is protected, and who waits where.
 *
 * One thread at a time, as the connection.
 */

#include "rm-agent/at/session/run.h"

struct sql_script;
struct sql_statement;
struct work;

/* True if the call must go through at_run_statement(): a global transaction is
 * there, a local one of ours is open, or locks are to be respected. */
bool at_concerned(struct treaty_at *at);

/* at_concerned(), or this text must go there anyway: on MySQL it prepares a statement, which may
 * run in a global transaction later, or reads a value that Treaty has overwritten. Or the thread
 * has no transaction, and no_xid.h must refuse or mark the text. */
bool at_needs_text(struct treaty_at *at, struct bytes sql);

/* For calls that pass by: notices text that may change what the engine knows
 * of the session. */
void at_passed_by(struct treaty_at *at, struct bytes sql);

/* Parse a text as at_run_statement() would, and run none of it. *script is
 * borrowed until the next call. Codes as at_run_statement(). */
MUST_CHECK int at_look(struct treaty_at *at, struct bytes sql,
		       const struct sql_script **script);

/* Whether at_run_statement() would only run that text as it is, once
 * trust_check_calls() has accepted it. If so, the caller must run it. */
bool at_lets_pass(struct treaty_at *at, const struct sql_script *script);

/* Codes as treaty_at_exec(). */
MUST_CHECK int at_run_statement(struct treaty_at *at, struct at_run *run);

/* End the implicit transaction of statements with .in_batch, if it is still open:
 * commit it, or roll it back if a statement failed. Codes as at_commit(). */
MUST_CHECK int at_end_batch(struct treaty_at *at);

/* For a backend: runs a text that should write nothing between backend.before_statement and
 * .after_statement, and holds its result back. If it wrote, its transaction does not commit. */
MUST_CHECK int at_run_tallied(struct work *w);

/* ---- for shapes that do not see struct treaty_at ---- */

struct db *at_db(const struct treaty_at *at);
struct arena *at_call_arena(struct treaty_at *at);
/* Whether the present statement is worth keeping prepared, and safe to keep. */
bool at_text_recurs(const struct treaty_at *at);
/* False if the statement names a table that depends on the current database. */
bool statement_is_qualified(const struct sql_statement *st);

/* ---- local transactions, without SQL; at_begin() is in session/local.h ---- */

MUST_CHECK int at_commit(struct treaty_at *at);
MUST_CHECK int at_rollback(struct treaty_at *at);

#endif

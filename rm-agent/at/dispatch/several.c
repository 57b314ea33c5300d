#include "rm-agent/at/dispatch/several.h"

#include "rm-agent/at/session/wrapped.h"
#include "rm-agent/at/text/glance.h"

/* ---- one of them, in the shape's own way ---- */

static int run_part(struct at_run *part, struct bytes text, bool rows,
		    struct arena *arena, struct at_done *out)
{
	struct at_run *whole = part->ctx;
	const struct value *params = whole->params;
	const size_t n_params = whole->n_params;
	int rc;

	whole->params = part->params; /* an EXECUTE has its own */
	whole->n_params = part->n_params;
	whole->request = part->request;
	/* These are about the application's own text. */
	whole->request.same_text = whole->request.repeats =
		whole->request.matches_none = false;
	whole->result.native = false;
	rc = whole->run(whole, text.len ? text : part->sql, rows, arena, out);
	whole->params = params;
	whole->n_params = n_params;
	whole->request = (struct at_request){ 0 };
	part->result.native = whole->result.native;
	part->result.unfinished = whole->result.unfinished;
	return rc;
}

static void drop_part(struct at_run *part)
{
	struct at_run *whole = part->ctx;

	whole->drop(whole);
}

int several_run_one(struct treaty_at *at, struct at_run *run, struct bytes sql)
{
	struct at_run part = *run;
	int rc;

	part.sql = sql;
	part.shape.several = false;
	part.next = NULL;
	part.run = run_part;
	part.drop = drop_part;
	part.ctx = run;
	part.request = (struct at_request){ 0 };
	part.result = (struct at_result){ 0 };
	rc = at_run_statement(at, &part);
	run->result = part.result;
	return rc;
}

/* ---- all of them ---- */

static bool needs_own_transaction(struct treaty_at *at,
				  const struct at_run *run,
				  const struct sql_script *script)
{
	const bool begins = script->statements[0].kind == SQL_TXN &&
			    script->statements[0].txn.sort == SQL_TXN_BEGIN;

	return db_state(at->db) == DB_IDLE && !begins && !run->next;
}

/* Why they cannot run one by one as the server would run them; or NULL. In a
 * transaction SQLite passes over a PRAGMA about foreign keys. */
static const char *why_not_splittable(const struct sql_script *s, bool in_tx,
				      bool apart)
{
	bool lite = s->dialect == SQL_SQLITE;

	for (size_t i = 0; i < s->n_statements; i++) {
		const struct sql_statement *st = &s->statements[i];
		bool last = i + 1 == s->n_statements;
		enum sql_txn_sort sort =
			st->kind == SQL_TXN ? st->txn.sort : SQL_TXN_NONE;

		/* The server has read all of them by then. */
		if (st->changes_syntax && !last)
			return "refused: a setting changes how the following statements in the same string are parsed; send it alone";
		if (st->changes_checks && lite && !in_tx)
			return "refused: several statements in one text are one transaction, in which SQLite does not change whether constraints are checked; send the PRAGMA alone";
		if (apart)
			continue;
		/* The call returns when COPY starts, so not even Treaty's COMMIT can follow. */
		if ((!last || !in_tx) &&
		    glance_copies_with_client(sql_text(s, st->span)))
			return "refused: the multi-statement string cannot be completed while its COPY transfers data; send the COPY alone";
		if (sort == SQL_TXN_BEGIN && i == 0)
			in_tx = true;
		else if (sort == SQL_TXN_ROLLBACK && i == 0 &&
			 s->n_statements == 2)
			break; /* the other one runs alone, as on the server */
		else if (sort != SQL_TXN_NONE &&
			 (!in_tx || sort == SQL_TXN_BEGIN ||
			  (!last && (sort == SQL_TXN_COMMIT ||
				     sort == SQL_TXN_ROLLBACK))))
			return "refused: a transaction begins or ends in the middle of a multi-statement string; send BEGIN, COMMIT and ROLLBACK alone, or BEGIN first and COMMIT last";
	}
	return NULL;
}

bool several_can_run(struct treaty_at *at, const struct at_run *run,
		     const struct sql_script *script)
{
	return run->shape.several &&
	       !why_not_splittable(script,
				   !needs_own_transaction(at, run, script),
				   run->next);
}

/* The texts outlive the script. */
static struct bytes *copy_texts(struct treaty_at *at,
				const struct sql_script *script)
{
	size_t n = script->n_statements;
	struct bytes *texts =
		arena_array(&at->call_arena, n + 1, sizeof *texts);

	for (size_t i = 0; texts && i < n; i++) {
		texts[i] = arena_bytes(
			&at->call_arena,
			sql_text(script, script->statements[i].span));
		if (!texts[i].data)
			return NULL;
	}
	return texts;
}

/* PostgreSQL, with a result for each: they are one batch. The server reports the
 * last result only when the batch has committed. */
static int run_batch(struct treaty_at *at, struct at_run *run,
		     const struct bytes *texts, size_t n)
{
	int rc = OK;

	run->in_batch = true;
	for (size_t i = 0; rc == OK && i < n; i++) {
		rc = several_run_one(at, run, texts[i]);
		if (rc == OK && i + 1 == n) {
			rc = at_end_batch(at);
			if (rc != OK)
				run->drop(run);
		}
		run->result.last = rc != OK || i + 1 == n;
		run->next(run, rc);
	}
	return rc;
}

/* PostgreSQL runs nothing of a text that has a syntax error anywhere. */
static const struct sql_statement *find_unknown(const struct sql_script *script)
{
	for (size_t i = 0; i < script->n_statements; i++)
		if (script->statements[i].kind == SQL_UNKNOWN)
			return &script->statements[i];
	return NULL;
}

int several_run(struct treaty_at *at, struct at_run *run,
		const struct sql_script *script)
{
	bool batch = run->next && at->dialect == DIALECT_POSTGRES;
	const struct sql_statement *unknown = find_unknown(script);
	bool own = needs_own_transaction(at, run, script);
	const char *why = why_not_splittable(script, !own, run->next);
	size_t n = script->n_statements;
	struct bytes *texts;
	int rc = OK;

	if (why)
		return at_fail(at, E_UNSUPPORTED, "%s", why);
	if (batch && unknown && !at->captured && at->link.current(at->link.ctx))
		return at_fail_statement(at, script, unknown);
	texts = copy_texts(at, script);
	if (!texts)
		return at_no_memory(at);
	if (batch)
		return run_batch(at, run, texts, n);
	if (own)
		rc = at_begin(at);
	for (size_t i = 0; rc == OK && i < n; i++) {
		rc = several_run_one(at, run, texts[i]);
		run->result.last = rc != OK || i + 1 == n;
		if (run->next)
			run->next(run, rc);
	}
	if (!own)
		return rc;
	/* MySQL has committed before and behind a change of the schema. */
	if (rc == OK && db_state(at->db) == DB_IDLE && !at->local.images) {
		local_reset(at);
		return OK;
	}
	if (rc == OK)
		return at_commit(at);
	local_abandon(at);
	return rc;
}

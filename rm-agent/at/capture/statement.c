#include "rm-agent/at/capture/statement.h"

#include "base/bytes.h"
#include "base/hash.h"
#include "base/os/clock.h"
#include "rm-agent/at/capture/agent/state.h"
#include "rm-agent/at/capture/branch.h"
#include "rm-agent/at/capture/cause.h"
#include "rm-agent/at/capture/gated.h"
#include "rm-agent/at/capture/guarded.h"
#include "rm-agent/at/capture/probe.h"
#include "rm-agent/at/session/error_field.h"
#include "rm-agent/at/session/kept_locks.h"
#include "rm-agent/at/session/wait.h"
#include "rm-agent/at/session/wrapped.h"
#include "rm-agent/at/text/glance.h"
#include "rm-agent/at/text/intent.h"

#include <stdio.h>

/* A statement in autocommit waits so long in the database, where it holds row locks. Then it
 * rolls back and waits at the coordinator, which sees deadlocks across databases. */
#define AUTOCOMMIT_WAIT_MS 100

#define BACK_OFF_MS_MAX 200

#define REREADS_MAX 10

/* ---- the mode ---- */

static bool only_controls(const struct sql_statement *st)
{
	return st->kind == SQL_TXN || st->kind == SQL_SESSION ||
	       st->kind == SQL_EMPTY;
}

/* A proxy's session finds its resource by a query, after which SET TRANSACTION fails, and a
 * LOCK TABLE follows the snapshot. So it asks before a BEGIN. */
static bool may_query(struct treaty_at *at, const struct sql_script *script)
{
	bool needed = false;

	if (db_state(at->db) != DB_IDLE && db_state(at->db) != DB_IN_TX)
		return false;
	for (size_t i = 0; i < script->n_statements; i++) {
		const struct sql_statement *st = &script->statements[i];

		if (st->kind == SQL_TXN && db_state(at->db) == DB_IN_TX)
			return false;
		needed |=
			!only_controls(st) || st->verdict == SQL_REFUSE ||
			(st->kind == SQL_TXN && st->txn.sort == SQL_TXN_BEGIN);
	}
	return needed;
}

static int find_resource(struct treaty_at *at, const struct sql_script *script)
{
	int rc;

	if (!at->proxy || !capture_was_seen() || !may_query(at, script) ||
	    clock_ms() < at->unserved_until_ms)
		return OK;
	rc = at_attach(at);
	if (rc != E_UNSUPPORTED)
		return rc;
	/* The parser still lets reads pass, and refuses writes for this reason. */
	at->unserved_until_ms = clock_ms() + CAPTURE_POLL_MS;
	at_error_clear(at);
	return OK;
}

/* Statements that only control the transaction pass, so that the program can end it. */
static int check_version(struct treaty_at *at, const struct sql_script *script)
{
	bool needs_functions = false;

	if (!capture_is_too_old(capture_state_of(at->resource, false).version))
		return OK;
	for (size_t i = 0; i < script->n_statements; i++)
		needs_functions |= !only_controls(&script->statements[i]);
	if (!needs_functions ||
	    !capture_is_too_old(capture_state_of(at->resource, true).version))
		return OK;
	return at_fail(
		at, E_UNSUPPORTED,
		"refused: capture's functions in %s are older than 0.10.0; as the admin, run \"treaty at install\" again",
		at_resource_id(at->resource));
}

/* A session without an xid at its BEGIN has asked for its resource within the local transaction. */
static int check_snapshot_follows_lock(struct treaty_at *at,
				       const struct sql_script *script)
{
	const struct db_stmt show = { .sql = BYTES(
					      "SHOW transaction_isolation") };
	struct db_result r;
	int rc;

	if (db_state(at->db) != DB_IN_TX || script->n_statements == 0 ||
	    script->statements->kind != SQL_LOCK_TABLES)
		return OK;
	rc = db_exec(at->db, &show, &at->call_arena, &r);
	if (rc != OK)
		return at_fail_db(at, rc, "announcing LOCK TABLE");
	if (bytes_has_prefix(db_value(&r, 0, 0).data, BYTES("read ")))
		return OK;
	rc = at_fail(
		at, E_CONFLICT,
		"the proxy's first query on this connection has taken the snapshot before LOCK TABLE; roll back and try again, or set the xid before BEGIN");
	at->error.class = DB_SERIALIZATION;
	return rc;
}

int capture_choose(struct treaty_at *at, const struct sql_script *script,
		   bool outside)
{
	const struct local *l = &at->local;
	const bool joins = at->link.current(at->link.ctx) != NULL;
	const bool had_resource = at->resource != NULL;
	enum capture_mode mode;
	bool captured;
	int rc;

	if (at->dialect != DIALECT_POSTGRES || l->capture.has_joined ||
	    l->images || BACKEND(at, watches, at) || !(joins || outside))
		return OK;
	rc = find_resource(at, script);
	if (rc != OK || !at->resource)
		return rc;
	mode = capture_state_of(at->resource, false).mode;
	/* The guard is about to go, so outside writers ask the coordinator again. */
	captured = joins ? capture_is_in_use(mode) : mode == CAPTURE_ON;
	if (at->captured && !captured) {
		/* The parser has not followed the session meanwhile. */
		at_note_bypass(at, BYPASS_ALTERS);
	}
	at->captured = captured;
	if (captured && joins && !had_resource)
		rc = check_snapshot_follows_lock(at, script);
	return captured && rc == OK ? check_version(at, script) : rc;
}

/* ---- joining ---- */

static bool is_joined(struct treaty_at *at, struct treaty_tx *tx)
{
	const struct capture_local *c = &at->local.capture;

	return c->is_current && c->serial == (tx ? at->link.serial(tx) : 0);
}

static bool may_probe(struct treaty_at *at)
{
	return at->local.capture.probes ||
	       capture_state_of(at->resource, false).wait_reads;
}

static bool sends_probes(const struct capture_local *c)
{
	return c->probes && !c->hooked;
}

/* Its last column tells whether the extension's hook is active. */
#define JOIN                                                                                                              \
	"pg_catalog.set_config('treaty.deadlocks', 'full', true), pg_catalog.set_config('treaty.inherits', 'on', true), " \
	"pg_catalog.set_config('treaty.direct', $5, true), "                                                              \
	"treaty_at.enter($1)::pg_catalog.text, pg_catalog.set_config('treaty.lock_wait', $2, true),"                      \
	" pg_catalog.set_config('treaty.queue', $3, true), pg_catalog.set_config('treaty.keeps', $4, true),"              \
	" (nullif(pg_catalog.current_setting('treaty.hooked', true), '') = $1)::pg_catalog.text AS hooked"
/* Promises the probes, and tells whether the session wants them, which the join may decide. If not,
 * it withdraws the promise. The surroundings precede its last column. */
#define PROBING_JOIN                                                                                                  \
	"SELECT pg_catalog.set_config('treaty.probes', CASE WHEN pg_catalog.concat("                                  \
	"pg_catalog.current_setting('treaty.reads', true), pg_catalog.current_setting('treaty.default_reads', true))" \
	" <> '' THEN 'on' ELSE 'off' END, true), " GATED_SURROUNDINGS                                                 \
	", hooked"                                                                                                    \
	" FROM (SELECT pg_catalog.set_config('treaty.probes', 'on', true), " JOIN                                     \
	") joined"

static void note_join(struct treaty_at *at, const struct db_result *join,
		      bool has_surroundings)
{
	struct capture_local *c = &at->local.capture;
	struct bytes surroundings = BYTES("");

	c->hooked = bytes_equal(db_value(join, 0, join->n_columns - 1).data,
				BYTES("true"));
	if (has_surroundings)
		surroundings = db_value(join, 0, join->n_columns - 2).data;
	if (surroundings.len >= sizeof c->surroundings)
		surroundings.len = 0;
	(void)snprintf(c->surroundings, sizeof c->surroundings, "%.*s",
		       SPAN(surroundings));
}

/* Whether the present statement waits for undecided rows. */
static bool must_wait(const struct treaty_at *at, const struct treaty_tx *tx)
{
	return tx || at->guarded.is_running;
}

#define LIFT_STRICT "pg_catalog.set_config('treaty.strict', 'off', true)"
#define ENTER_OUTSIDE                                                          \
	GATED_SURROUNDINGS ", treaty_at.enter_outside($1, $2)::pg_catalog.text"

/* A guarded statement's join. Its last two columns are those of PROBING_JOIN. */
static int add_entry(struct treaty_at *at, struct db_stmt *stmts, size_t *n)
{
	struct capture_local *c = &at->local.capture;
	const struct bytes own = bytes_of(kept_locks_outside_of(at));
	const uint64_t entry = hash_bytes(at->behind_barrier, own) | 1;
	struct value *params;

	if (c->entry == entry && (c->is_marked || !at->guarded.marks))
		return OK;
	params = arena_array(&at->call_arena, 2, sizeof *params);
	if (!params)
		return at_no_memory(at);
	params[0] = (struct value){ VALUE_TEXT, own };
	params[1] = (struct value){ VALUE_TEXT,
				    bytes_of(at->behind_barrier ? "t" : "f") };
	stmts[(*n)++] = (struct db_stmt){
		.sql = at->guarded.marks
			       ? BYTES("SELECT " LIFT_STRICT ", " ENTER_OUTSIDE)
			       : BYTES("SELECT " ENTER_OUTSIDE),
		.params = params,
		.n_params = 2,
		.keep = true,
	};
	c->entry = entry;
	c->is_marked = at->guarded.marks;
	c->probes = capture_state_of(at->resource, false).wait_reads;
	c->hooked = false;
	c->is_current = c->has_joined; /* it leaves a global transaction too */
	c->serial = 0;
	return OK;
}

/* Appends the statement that joins `tx`, or leaves for none, unless the server has it so. */
static int add_join(struct treaty_at *at, struct treaty_tx *tx,
		    uint32_t wait_ms, struct db_stmt *stmts, size_t *n)
{
	struct value *params = arena_array(&at->call_arena, 5, sizeof *params);
	char wait[16];

	if (at->guarded.is_running)
		return add_entry(at, stmts, n);
	if (is_joined(at, tx))
		return OK;
	if (tx && at->link.seata)
		return at_fail(
			at, E_UNSUPPORTED,
			"refused: this database uses capture, which needs treatyd and not a Seata server; run \"treaty at uninstall\", or change the coordinator");
	(void)snprintf(wait, sizeof wait, "%ums", wait_ms);
	if (params)
		params[1] = (struct value){
			VALUE_TEXT, arena_bytes(&at->call_arena, bytes_of(wait))
		};
	if (!params || !params[1].data.data)
		return at_fail(at, E_NOMEM, "out of memory");
	params[0] = (struct value){ VALUE_TEXT,
				    bytes_of(tx ? at->link.xid(tx) : "") };
	params[2] = (struct value){ VALUE_TEXT,
				    bytes_of(at->queues ? "on" : "off") };
	params[3] = (struct value){
		VALUE_TEXT, bytes_of(kept_locks_apply(at, tx) ? "on" : "off")
	};
	params[4] = (struct value){ VALUE_TEXT,
				    bytes_of(at->proxy ? "off" : "on") };
	stmts[(*n)++] = (struct db_stmt){
		.sql = BYTES("SELECT " JOIN),
		.params = params,
		.n_params = 5,
		.keep = true,
	};
	/* If the statement fails, only ROLLBACK TO lets the transaction go on. */
	at->local.capture.has_joined = at->local.capture.is_current = true;
	at->local.capture.hooked = false;
	at->local.capture.entry = 0;
	at->local.capture.serial = tx ? at->link.serial(tx) : 0;
	return OK;
}

static int enter(struct treaty_at *at, struct treaty_tx *tx)
{
	int rc = at->link.check(tx);

	if (rc == OK && at->link.begin)
		rc = at->link.begin(tx);
	return rc == OK ? local_enter(at, tx) : at_fail_agent(at, rc);
}

/* One of Treaty's own statements has failed. */
static int fail_own(struct treaty_at *at, int rc, const char *what)
{
	const char *state = db_error(at->db)->sqlstate;

	if (strcmp(state, "3F000") == 0 && db_state(at->db) != DB_GONE &&
	    capture_state_of(at->resource, true).mode == CAPTURE_ABSENT) {
		rc = at_fail(
			at, E_CONFLICT,
			"capture was uninstalled during the local transaction; roll it back and try again");
		at->error.class = DB_SERIALIZATION;
		return rc;
	}
	/* An install may just have made reads wait, which the next join must know. */
	if (strcmp(state, "0A000") == 0)
		(void)capture_state_of(at->resource, true);
	return at_fail_db(at, rc, what);
}

/* Runs the statements in `a`, which are none or end with a join, and takes them out. */
static int run_join(struct treaty_at *at, struct at_ahead *a)
{
	const size_t n = a->n;
	struct db_result results[ARRAY_LEN(a->results)];
	size_t done = 0;
	int rc;

	if (n == 0)
		return OK;
	a->n = 0;
	if (!at->guarded.is_running)
		a->stmts[n - 1].sql = BYTES(PROBING_JOIN);
	rc = db_exec_all(at->db, a->stmts, n, &at->call_arena, results, &done);
	if (rc != OK)
		return fail_own(at, rc, "joining");
	if (!at->guarded.is_running)
		at->local.capture.probes = bytes_equal(
			db_value(&results[n - 1], 0, 0).data, BYTES("on"));
	note_join(at, &results[n - 1], true);
	return OK;
}

static int join_now(struct treaty_at *at, struct treaty_tx *tx)
{
	struct at_ahead a = { .n = 0 };
	int rc = add_join(at, tx, at_lock_wait_ms(at), a.stmts, &a.n);

	return rc == OK ? run_join(at, &a) : rc;
}

/* Tells the coordinator of an open local transaction that has written. */
static int announce(struct treaty_at *at, struct treaty_tx *tx)
{
	struct local *l = &at->local;
	int rc = capture_branch_check_right(at);

	l->capture.wrote = true;
	if (rc == OK && !l->pending && at->link.announce) {
		rc = at->link.announce(tx, MODE_AT,
				       bytes_of(at_resource_id(at->resource)),
				       &l->pending);
		if (rc == OK)
			rc = pending_confirm(l->pending);
		if (rc != OK)
			rc = at_fail_agent(at, rc);
	}
	if (rc != OK)
		local_fail(at);
	return rc;
}

/* ---- locking reads ---- */

static enum row_locks both_locks(enum row_locks a, enum row_locks b)
{
	return a > b ? a : b;
}

static bool begins_with(struct bytes text, const char *word)
{
	return bytes_starts_nocase(glance_skip(DIALECT_POSTGRES, text), word);
}

/* The row locks that a text may take or, as a DECLARE, leave to FETCH. */
static enum row_locks locks_of(const struct treaty_at *at, struct bytes text)
{
	const enum row_locks own = glance_row_locks(text);

	if (begins_with(text, "EXECUTE"))
		return both_locks(own, ROW_LOCKS_STRONG);
	if (begins_with(text, "FETCH") || begins_with(text, "MOVE"))
		return both_locks(own, at->local.capture.cursors);
	return own;
}

/* Appends the wait for the holders of the locked rows. */
static void add_wait(struct treaty_at *at, enum row_locks locks,
		     struct db_stmt *stmts, size_t *n)
{
	if (locks == ROW_LOCKS_NONE || at->local.capture.hooked)
		return;
	stmts[(*n)++] = (struct db_stmt){
		.sql = locks == ROW_LOCKS_KEY_SHARE
			       ? BYTES("SELECT treaty_at.wait_for_locked_rows(true)::pg_catalog.text")
			       : BYTES("SELECT treaty_at.wait_for_locked_rows(false)::pg_catalog.text"),
		.keep = true,
	};
}

/* ---- one statement ---- */

/* The parser may not have found the end of such a statement, so a COMMIT could follow it.
 * The extended protocol, which the shapes use for a given text, takes only one. */
static bool may_hide_more(const struct sql_statement *st)
{
	return st->kind == SQL_UNKNOWN || st->kind == SQL_DDL;
}

/* The only statement, up to the text's end, which the parser may not have found. */
static struct bytes whole_text(const struct sql_script *script)
{
	return bytes_from(
		script->text,
		(size_t)(sql_text(script, script->statements->span).data -
			 script->text.data));
}

/* The global transaction that the guard's error names, or "". */
static void read_holder(struct treaty_at *at, char out[XID_LEN_MAX + 1])
{
	const struct bytes label = BYTES("Holder: ");
	const struct bytes detail = error_field(at->db, &at->call_arena, 'D');
	const struct bytes xid = bytes_has_prefix(detail, label)
					 ? bytes_from(detail, label.len)
					 : BYTES("");

	(void)snprintf(out, XID_LEN_MAX + 1, "%.*s", SPAN(xid));
}

static bool errors_wait(struct treaty_at *at)
{
	/* A write by key has not entered. */
	if (at->guarded.is_running)
		return may_probe(at);
	return at->link.current(at->link.ctx) && at->local.capture.probes;
}

/* After the error `rc` of a statement that was sent at `sent_us`: waits for the undecided changes
 * that may have caused it. Returns that code if the error stands. `run` is NULL for a seal or a COPY. */
static int await_causes(struct treaty_at *at, struct at_run *run,
			struct bytes text, uint32_t wait_ms, uint64_t sent_us,
			int rc)
{
	struct treaty_tx *tx = at->link.current(at->link.ctx);
	struct at_ahead a = { .n = 0 };
	struct cause error;
	int failure;

	if (rc == OK || !errors_wait(at) || !cause_rewind(at, &error))
		return rc;
	at->local.capture.is_current = false;
	at->local.capture.entry = 0;
	failure = add_join(at, tx, wait_ms, a.stmts, &a.n);
	if (failure == OK)
		failure = run_join(at, &a);
	if (failure != OK) {
		db_abort(at->db);
	} else if (cause_await(at, &error, run, text, sent_us, &failure)) {
		return rc;
	} else {
		failure = at_fail_db(at, failure, "waiting for undecided rows");
		read_holder(at, at->error.holder);
	}
	if (run) {
		run->drop(run);
		run->result.native = false;
	}
	return failure;
}

/* Capture finds the rows of a locking read by its plan. */
static bool keeps_locks_of(struct treaty_at *at, struct bytes text)
{
	return locks_of(at, text) != ROW_LOCKS_NONE;
}

/* No plan shows a NOWAIT, so only the extension's hook knows of it by itself. */
static bool must_say_nowait(struct treaty_at *at, struct bytes text)
{
	return !at->local.capture.hooked && keeps_locks_of(at, text) &&
	       glance_has_nowait(SQL_POSTGRES, &at->scripts.options, text);
}

/* A plan does not show the table of a SELECT INTO, nor a cursor. */
static bool can_reread(struct treaty_at *at, const struct sql_script *script)
{
	const struct bytes text = whole_text(script);

	return script->statements->kind == SQL_READ &&
	       !keeps_locks_of(at, text) && !begins_with(text, "DECLARE") &&
	       !glance_mentions(text, BYTES("INTO"));
}

static bool may_have_gate(struct treaty_at *at, const struct sql_script *script)
{
	const enum sql_kind kind = script->statements->kind;

	return kind == SQL_UPDATE || kind == SQL_DELETE
		       ? !keeps_locks_of(at, whole_text(script))
		       : can_reread(at, script);
}

/* One statement's attempts. */
struct attempts {
	struct gated gated; /* of the present one */
	bool was_shut;      /* a gate was, so the later ones have probes */
	unsigned rereads_left;
	bool repeats; /* the present one has had no effect, and another must follow */
};

static bool is_gated(const struct attempts *t)
{
	return t->gated.gate.text.len > 0;
}

/* Where reads may wait, the join in `a` goes first, because its result tells whether they do.
 * If the statement needs a second probe or a gate's check, that follows it directly. In the application's
 * transaction, a read's check can wait until it is known to have no rows. */
static int add_probes(struct treaty_at *at, struct at_run *run,
		      const struct sql_script *script, struct attempts *t,
		      struct at_ahead *a)
{
	const struct bytes text = whole_text(script);
	const bool keeps = keeps_locks_of(at, text);
	const bool is_guarded = at->guarded.is_running;
	bool due = false;
	int rc = (may_probe(at) && (!is_guarded || probe_is_needed(text))) ||
				 keeps
			 ? run_join(at, a)
			 : OK;

	if (rc != OK || at->local.capture.hooked ||
	    !(at->local.capture.probes || keeps) || !probe_is_needed(text))
		return rc;
	if (!t->was_shut && may_have_gate(at, script))
		rc = gated_find(at, run, text, &t->gated);
	if (is_gated(t) && !(gated_is_read(&t->gated) && local_is_open(at)))
		a->stmts[a->n + 1 + a->n_behind++] = t->gated.check;
	if (rc != OK || is_gated(t))
		return rc;
	if (must_say_nowait(at, text))
		rc = at_db_code(
			at, db_command(at->db, "SET LOCAL treaty.nowait = on"),
			"announcing NOWAIT");
	if (rc == OK && (at->local.capture.probes || !is_guarded))
		rc = probe_before(at, run, text, &due);
	if (rc != OK)
		read_holder(at, at->error.holder);
	if (due)
		a->stmts[a->n + 1 + a->n_behind++] =
			(struct db_stmt){ .sql = t->rereads_left > 0
							 ? PROBE_AFTER_OR_REPEAT
							 : PROBE_AFTER };
	return rc;
}

/* After a gated text has succeeded with so many rows: sets t->repeats if its gate was shut. */
static int check_gate(struct treaty_at *at, struct at_run *run,
		      struct attempts *t, const struct at_ahead *a,
		      uint64_t n_rows)
{
	const struct db_result *answer = &a->results[a->n + 1];
	struct db_result late;

	if (gated_is_read(&t->gated) && n_rows > 0) {
		answer = NULL;
	} else if (gated_is_read(&t->gated) && local_is_open(at)) {
		const int rc = db_exec(at->db, &t->gated.check, &at->call_arena,
				       &late);

		if (rc != OK) {
			run->drop(run);
			return fail_own(at, rc, "running the statement");
		}
		answer = &late;
	}
	t->repeats = t->was_shut = !gated_has_run(at, &t->gated, answer);
	return OK;
}

/* Runs the statement in one round trip with those of `a`. Any before it end with a join. */
static int run_among(struct treaty_at *at, struct at_run *run,
		     const struct sql_statement *st, struct attempts *t,
		     struct at_ahead *a)
{
	struct bytes text = may_hide_more(st) ? run->sql : BYTES("");
	struct at_done done = { 0 };
	int rc;

	run->request.plain = true;
	/* Nothing here would notice DDL that outdates a prepared statement's types. */
	run->keep = run->request.same_text = is_gated(t) && t->gated.keep;
	if (is_gated(t))
		text = t->gated.gate.text;
	run->request.ahead = a->n + a->n_behind > 0 ? a : NULL;
	rc = run->run(run, text, false, &at->call_arena, &done);
	run->request.ahead = NULL;
	if (a->n > 0 && a->done >= a->n)
		note_join(at, &a->results[a->n - 1], at->guarded.is_running);
	if (rc == OK)
		return is_gated(t) ? check_gate(at, run, t, a, done.affected)
				   : OK;
	if (a->done != a->n)
		rc = fail_own(at, rc, "running the statement");
	else
		(void)at_fail_db(at, rc, "running the statement");
	read_holder(at, at->error.holder);
	return rc;
}

#define LOCKER_PREFIX  "treaty lock "
#define LOCKER_XID_MAX 51

static int set_local(struct treaty_at *at, const char *name, const char *prefix,
		     struct bytes value)
{
	struct buf sql;

	buf_init(&sql, &at->call_arena.as_mem);
	buf_printf(&sql, "SET LOCAL %s = E'%s", name, prefix);
	for (size_t i = 0; i < value.len; i++) {
		const char c = (char)value.data[i];

		if (c == '\'' || c == '\\')
			buf_put_char(&sql, c);
		buf_put_char(&sql, c);
	}
	buf_put_char(&sql, '\'');
	return buf_error(&sql) == OK ? db_command(at->db, buf_text(&sql))
				     : E_NOMEM;
}

/* Shows the xid to the deadlock detector without taking the snapshot; see capture/locks/detector.sql. */
static int name_locker(struct treaty_at *at, struct treaty_tx *tx)
{
	const struct db_stmt show = { .sql = BYTES("SHOW application_name") };
	struct bytes xid = bytes_of(at->link.xid(tx));
	struct db_result r;
	int rc = db_exec(at->db, &show, &at->call_arena, &r);

	if (xid.len > LOCKER_XID_MAX)
		xid = bytes_from(xid, xid.len - LOCKER_XID_MAX);
	if (rc == OK &&
	    !bytes_has_prefix(db_value(&r, 0, 0).data, BYTES(LOCKER_PREFIX)))
		rc = set_local(at, "treaty.application_name", "",
			       db_value(&r, 0, 0).data);
	if (rc == OK)
		rc = set_local(at, "application_name", LOCKER_PREFIX, xid);
	return rc == OK ? OK : at_fail_db(at, rc, "announcing LOCK TABLE");
}

static int try_in_transaction(struct treaty_at *at, struct at_run *run,
			      const struct sql_script *script,
			      struct treaty_tx *tx, struct attempts *t)
{
	const struct sql_statement *st = script->statements;
	const struct bytes text = sql_text(script, st->span);
	const bool copies = glance_copies_with_client(text);
	const enum row_locks locks = locks_of(at, text);
	struct capture_local *c = &at->local.capture;
	bool asks_if_written, asks_to_reread;
	struct at_ahead a = { .n = 0 };
	uint64_t sent_us;
	int rc = tx ? enter(at, tx) : OK;

	if (rc == OK && tx && st->kind == SQL_LOCK_TABLES && !c->has_joined &&
	    !at->link.seata) {
		rc = name_locker(at, tx);
		return rc == OK ? run_among(at, run, st, t, &a) : rc;
	}
	/* libpq cannot copy in a pipeline. */
	if (rc == OK)
		rc = copies ? capture_admit(at, script)
			    : add_join(at, tx, at_lock_wait_ms(at), a.stmts,
				       &a.n);
	if (rc == OK && must_wait(at, tx) && !copies)
		rc = add_probes(at, run, script, t, &a);
	if (rc == OK && errors_wait(at))
		rc = cause_prepare(at);
	if (rc != OK)
		return rc;
	asks_to_reread = t->rereads_left > 0 && a.n_behind > 0;
	asks_if_written =
		tx && !c->wrote && !copies && !gated_is_read(&t->gated);
	if (begins_with(text, "DECLARE"))
		c->cursors = both_locks(c->cursors, locks);
	else if (must_wait(at, tx) && !copies)
		add_wait(at, locks, &a.stmts[a.n + 1], &a.n_behind);
	if (asks_if_written)
		a.stmts[a.n + 1 + a.n_behind++] = (struct db_stmt){
			.sql = BYTES(
				"SELECT pg_catalog.current_setting('treaty.branch', true)")
		};
	if (!tx && st->kind != SQL_READ && st->kind != SQL_SELECT_LOCK)
		local_note_write(at);
	sent_us = clock_us();
	rc = run_among(at, run, st, t, &a);
	rc = await_causes(at, run, whole_text(script), at_lock_wait_ms(at),
			  sent_us, rc);
	if (rc == OK && asks_to_reread) {
		t->repeats =
			!bytes_equal(db_value(&a.results[a.n + 1], 0, 0).data,
				     BYTES("false"));
		t->rereads_left--;
	}
	if (rc != OK || t->repeats || !asks_if_written ||
	    db_value(&a.results[a.n + a.n_behind], 0, 0).data.len == 0)
		return rc;
	rc = announce(at, tx);
	if (rc != OK)
		run->drop(run);
	return rc;
}

/* Whether another attempt must follow. If so, it forgets the last one. */
static bool next_attempt(struct at_run *run, struct attempts *t)
{
	if (!t->repeats)
		return false;
	run->drop(run);
	run->result.native = false;
	t->gated = (struct gated){ 0 };
	t->repeats = false;
	return true;
}

static int run_in_transaction(struct treaty_at *at, struct at_run *run,
			      const struct sql_script *script,
			      struct treaty_tx *tx)
{
	struct attempts t = {
		.rereads_left = must_wait(at, tx) && can_reread(at, script)
					? REREADS_MAX
					: 0
	};
	int rc;

	do
		rc = try_in_transaction(at, run, script, tx, &t);
	while (next_attempt(run, &t));
	/* A failed transaction loses the setting by its rollback. */
	if (must_wait(at, tx) && db_state(at->db) == DB_IN_TX &&
	    must_say_nowait(at, whole_text(script))) {
		const int off =
			db_command(at->db, "SET LOCAL treaty.nowait = off");

		if (rc == OK && off != OK) {
			run->drop(run);
			rc = at_fail_db(at, off, "ending NOWAIT");
		}
	}
	return rc;
}

static int attempt_alone(struct treaty_at *at, struct at_run *run,
			 const struct sql_script *script, struct treaty_tx *tx,
			 struct attempts *t)
{
	const struct sql_statement *st = script->statements;
	const uint32_t wait_ms = at_lock_wait_ms(at) < AUTOCOMMIT_WAIT_MS
					 ? at_lock_wait_ms(at)
					 : AUTOCOMMIT_WAIT_MS;
	struct at_ahead a = { .stmts = { { .sql = BYTES("BEGIN") } }, .n = 1 };
	int rc;

	local_reset(at);
	local_move(at, LOCAL_EV_START);
	rc = tx ? enter(at, tx) : OK;
	if (rc == OK)
		rc = add_join(at, tx, wait_ms, a.stmts, &a.n);
	if (rc == OK)
		rc = add_probes(at, run, script, t, &a);
	if (rc == OK)
		add_wait(at, locks_of(at, run->sql), &a.stmts[a.n + 1],
			 &a.n_behind);
	if (rc == OK && !tx) {
		/* After the error of a COMMIT, no transaction would be left to wait in. */
		a.stmts[a.n + 1 + a.n_behind++] = (struct db_stmt){
			.sql = BYTES("SET CONSTRAINTS ALL IMMEDIATE")
		};
		a.stmts[a.n + 1 + a.n_behind++] =
			(struct db_stmt){ .sql = BYTES("COMMIT") };
	} else if (rc == OK) {
		rc = capture_branch_seal(at, tx,
					 &a.stmts[a.n + 1 + a.n_behind]);
		a.n_behind += CAPTURE_SEAL_STMTS;
	}
	if (rc == OK) {
		const uint64_t sent_us = clock_us();

		rc = run_among(at, run, st, t, &a);
		rc = await_causes(at, run, whole_text(script), wait_ms, sent_us,
				  rc);
	}
	if (rc != OK || (tx && t->repeats)) {
		local_abandon(at);
		return rc;
	}
	if (!tx) {
		local_reset(at);
		return OK;
	}
	rc = capture_branch_commit(at, tx, &a.results[a.n + a.n_behind], NULL);
	if (rc != OK)
		run->drop(run);
	return rc;
}

/* Runs the statement in a local transaction of its own, or in two if its gate is shut. */
static int try_alone(struct treaty_at *at, struct at_run *run,
		     const struct sql_script *script, struct treaty_tx *tx)
{
	struct attempts t = { 0 };
	int rc;

	do
		rc = attempt_alone(at, run, script, tx, &t);
	while (next_attempt(run, &t));
	return rc;
}

/* Waits until the holder that at->error names has ended, or `wait` is used up. OK: try again. */
static int await_holder(struct treaty_at *at, struct at_wait *wait,
			uint64_t back_off_ms)
{
	const uint64_t used_ms = clock_ms() - wait->began_ms;
	struct agent_conflict c = { 0 };
	int rc;

	memcpy(c.holder, at->error.holder, sizeof c.holder);
	rc = capture_branch_keep_key(at, c.holder);
	if (rc == OK)
		rc = at_wait_for_keys(wait, at_lock_wait_ms(at) - used_ms,
				      back_off_ms, &c);
	if (rc == E_DEADLOCK) {
		rc = at_fail(
			at, rc,
			"a row is locked by the global transaction %s, which in turn waits for this one; roll back and try again",
			c.holder);
		memcpy(at->error.holder, c.holder, sizeof c.holder);
	}
	/* The last attempt gets the database's error, which names the table. */
	return rc == E_TIMEOUT && c.holder[0] && !wait->interrupted ? OK : rc;
}

static int run_alone(struct treaty_at *at, struct at_run *run,
		     const struct sql_script *script, struct treaty_tx *tx)
{
	struct at_wait wait = { .at = at, .tx = tx, .began_ms = clock_ms() };
	uint64_t back_off_ms = 4;
	uint32_t retries = 0;

	for (;;) {
		int rc = try_alone(at, run, script, tx);
		const uint64_t used_ms = clock_ms() - wait.began_ms;
		const bool locked = at->error.holder[0] != '\0';

		if (rc == OK ||
		    (at->error.class != DB_SERIALIZATION &&
		     at->error.class != DB_DEADLOCK) ||
		    used_ms >= at->opt.retry_for_ms)
			return rc;
		if (locked ? used_ms + 1 >= at_lock_wait_ms(at)
			   : ++retries >= at->opt.retries ||
				     at_capture_has_switched(at))
			return rc;
		at->stats.retries++;
		run->drop(run);
		run->result.native = false;
		if (locked)
			rc = await_holder(at, &wait, back_off_ms);
		else
			clock_sleep_ms(back_off_ms);
		if (locked && rc != OK)
			return rc;
		at_error_clear(at);
		if (back_off_ms < BACK_OFF_MS_MAX)
			back_off_ms *= 2;
	}
}

int capture_run(struct treaty_at *at, struct at_run *run,
		const struct sql_script *script)
{
	static const char *const controls[] = {
		"ABORT",   "BEGIN",    "COMMIT",    "END",   "PREPARE",
		"RELEASE", "ROLLBACK", "SAVEPOINT", "START", NULL
	};
	const struct sql_statement *st = script->statements;
	struct treaty_tx *tx = at->link.current(at->link.ctx);
	int rc;

	if (st->kind == SQL_UNKNOWN &&
	    glance_starts(glance_skip(at->dialect, run->sql), controls))
		return at_fail_statement(at, script, st);
	if (glance_copies_with_client(sql_text(script, st->span)) &&
	    (at->proxy || !local_is_open(at)))
		return at_fail(
			at, E_UNSUPPORTED,
			at->proxy
				? "refused: this COPY cannot transfer data between other statements; send it alone"
				: "refused: a COPY with the client needs an explicit local transaction; send BEGIN first");
	rc = local_is_open(at) ? run_in_transaction(at, run, script, tx)
			       : run_alone(at, run, script, tx);
	at->stats.statements += rc == OK;
	return rc;
}

/* ---- guarded statements ---- */

static void forget_attempt(struct treaty_at *at, struct at_run *run)
{
	run->drop(run);
	run->result.native = false;
	at_error_clear(at);
}

/* Runs a write by key without entering. The lock of the row that it finds guards it. */
static int try_by_key(struct treaty_at *at, struct at_run *run,
		      const struct sql_script *script, bool *has_run)
{
	const bool alone = !local_is_open(at);
	const struct value own = { VALUE_TEXT,
				   bytes_of(kept_locks_outside_of(at)) };
	const bool has_settings = at->guarded.marks || own.data.len > 0;
	struct at_ahead a = { .n = 0 };
	struct at_done done = { 0 };
	uint64_t sent_us;
	int rc = !alone && errors_wait(at) ? cause_prepare(at) : OK;

	if (rc != OK)
		return rc;
	if (has_settings && alone)
		a.stmts[a.n++].sql = BYTES("BEGIN");
	if (at->guarded.marks)
		a.stmts[a.n++].sql = BYTES("SET LOCAL treaty.strict = off");
	if (own.data.len > 0)
		a.stmts[a.n++] = (struct db_stmt){
			.sql = BYTES(
				"SELECT pg_catalog.set_config('treaty.outside_of', $1, true)"),
			.params = &own,
			.n_params = 1
		};
	if (has_settings && alone)
		a.stmts[a.n + 1 + a.n_behind++].sql = BYTES("COMMIT");
	if (!alone)
		local_note_write(at);
	run->request.plain = true;
	run->request.ahead = has_settings ? &a : NULL;
	run->keep = false;
	sent_us = clock_us();
	rc = run->run(run, BYTES(""), false, &at->call_arena, &done);
	run->request.ahead = NULL;
	*has_run = rc != OK || done.affected > 0;
	if (rc != OK) {
		(void)at_fail_db(at, rc, "running the statement");
		read_holder(at, at->error.holder);
		if (!alone)
			return await_causes(at, run, whole_text(script), 0,
					    sent_us, rc);
		*has_run = !(errors_wait(at) &&
			     cause_may_be_a_row(at->error.sqlstate));
		if (has_settings)
			local_abandon(at);
	}
	if (*has_run)
		return rc;
	forget_attempt(at, run);
	return OK;
}

/* It waits in the database, as long as that lets a job. It is not repeated after a conflict, because
 * its values may come from a read that has not waited. */
static int run_guarded_alone(struct treaty_at *at, struct at_run *run,
			     const struct sql_script *script, bool *has_run)
{
	int rc = try_alone(at, run, script, NULL);

	/* A procedure that commits cannot have the wrapper, unless a strict role needs that anyway. */
	*has_run = rc == OK || at->guarded.marks ||
		   strcmp(at->error.sqlstate, "2D000") != 0;
	if (*has_run)
		return rc;
	forget_attempt(at, run);
	return guarded_require_hook(at);
}

int capture_run_guarded(struct treaty_at *at, struct at_run *run,
			const struct sql_script *script, bool marks,
			bool *has_run)
{
	bool by_key = false;
	/* A transaction that has had an xid may still have to leave it. */
	int rc = at->local.capture.has_joined
			 ? OK
			 : guarded_is_by_key(at, script, &by_key);

	*has_run = false;
	at->guarded.is_running = true;
	at->guarded.marks = marks;
	at->local.capture.was_guarded = local_is_open(at);
	if (rc == OK && by_key)
		rc = try_by_key(at, run, script, has_run);
	if (rc == OK && !*has_run && local_is_open(at)) {
		*has_run = true;
		rc = run_in_transaction(at, run, script, NULL);
	} else if (rc == OK && !*has_run &&
		   !glance_copies_with_client(whole_text(script))) {
		rc = run_guarded_alone(at, run, script, has_run);
	}
	at->guarded.is_running = at->guarded.marks = false;
	return rc;
}

/* ---- statements that a proxy copies ---- */

static bool looks_like_a_read(const struct sql_statement *st)
{
	for (size_t i = 0; i < st->n_calls; i++)
		if (!st->calls[i].common)
			return false;
	return st->kind == SQL_READ;
}

static bool scans_tables(const struct sql_script *script)
{
	for (size_t i = 0; i < script->n_statements; i++)
		if (probe_is_needed(
			    sql_text(script, script->statements[i].span)))
			return true;
	return false;
}

bool capture_may_probe(struct treaty_at *at, const struct sql_script *script)
{
	return may_probe(at) &&
	       (scans_tables(script) ||
		(at->local.capture.has_joined &&
		 glance_mentions(script->text, BYTES("CONSTRAINTS"))));
}

/* Until the first write is announced, the engine asks after each likely one. It also holds
 * back the rows of a read that locks or waits, and the error of a write where reads wait. */
bool capture_may_pass(struct treaty_at *at, const struct sql_script *script,
		      bool at_once)
{
	const struct local *l = &at->local;
	struct treaty_tx *tx = at->link.current(at->link.ctx);
	bool copies = false, locks = false, reads = true, passes;

	if (local_is_failed(at) || db_state(at->db) == DB_FAILED ||
	    (l->serial && (!tx || l->serial != at->link.serial(tx))))
		return false;
	for (size_t i = 0; i < script->n_statements; i++) {
		const struct sql_statement *st = &script->statements[i];
		const struct bytes text = sql_text(script, st->span);

		if (st->kind == SQL_TXN || may_hide_more(st) ||
		    st->changes_syntax ||
		    (only_controls(st) && script->n_statements == 1))
			return false;
		copies |= glance_copies_with_client(text);
		locks |= locks_of(at, text) != ROW_LOCKS_NONE;
		reads &= looks_like_a_read(st);
	}
	passes = !locks && (reads || (l->capture.wrote && !l->capture.probes));
	if (passes && tx &&
	    (is_joined(at, tx) ? sends_probes(&l->capture)
			       : !at_once && may_probe(at)))
		passes = !scans_tables(script);
	return at_once ? passes && is_joined(at, tx)
		       : copies || (passes && local_is_open(at));
}

int capture_admit(struct treaty_at *at, const struct sql_script *script)
{
	struct treaty_tx *tx = at->link.current(at->link.ctx);
	struct local *l = &at->local;
	bool reads = true;
	int rc = OK;

	for (size_t i = 0; i < script->n_statements; i++)
		reads &= script->statements[i].kind == SQL_READ;
	if (!local_is_open(at)) {
		rc = at_begin(at);
		if (rc == OK)
			local_move(at, LOCAL_EV_BATCH);
	}
	if (rc == OK && tx)
		rc = enter(at, tx);
	if (rc == OK)
		rc = join_now(at, tx);
	if (rc == OK && tx && sends_probes(&l->capture) && scans_tables(script))
		rc = probe_refuse_copy(
			at,
			"a text with COPY sends its rows before they could wait for undecided changes; use SELECT");
	if (rc == OK && tx && !at->proxy && errors_wait(at) &&
	    intent_of(at->dialect, script->text, INTENT_WRITES))
		rc = probe_refuse_copy(
			at,
			"PQgetResult() would report the error of a COPY FROM before it could wait for undecided changes; use INSERT or the proxy");
	if (rc == OK && tx && !l->capture.hooked &&
	    keeps_locks_of(at, script->text))
		rc = probe_note_unplanned(at);
	if (tx)
		l->capture.copied = both_locks(l->capture.copied,
					       glance_row_locks(script->text));
	if (!tx && !reads)
		local_note_write(at);
	if (rc == OK && tx && !reads && !l->capture.wrote)
		rc = announce(at, tx);
	l->capture.admitted_us = !reads && errors_wait(at) ? clock_us() : 0;
	return rc == OK && l->capture.admitted_us ? cause_prepare(at) : rc;
}

int capture_admit_guarded(struct treaty_at *at, const struct sql_script *script)
{
	int rc;

	at->guarded.is_running = true;
	rc = capture_admit(at, script);
	at->local.capture.was_guarded = true;
	at->guarded.is_running = false;
	return rc;
}

bool capture_error_stands(struct treaty_at *at)
{
	int rc;

	at->guarded.is_running = at->local.capture.entry != 0;
	/* No wait fails with this code. */
	rc = await_causes(at, NULL, BYTES(""), at_lock_wait_ms(at),
			  at->local.capture.admitted_us, E_AGAIN);
	at->guarded.is_running = false;
	return rc == E_AGAIN;
}

/* ---- the commit ---- */

int capture_after_guarded_commit(struct treaty_at *at, struct at_run *run,
				 uint64_t sent_us, int rc)
{
	int failure = OK;

	if (rc == OK || cause_await_after_commit(at, kept_locks_outside_of(at),
						 sent_us, &failure))
		return rc;
	rc = at_fail_db(at, failure, "waiting for undecided rows");
	read_holder(at, at->error.holder);
	if (run) {
		run->drop(run);
		run->result.native = false;
	}
	return rc;
}

int capture_commit(struct treaty_at *at, struct at_run *run)
{
	/* A global transaction that was bound after the last statement has no rows here. */
	struct treaty_tx *bound = at->link.current(at->link.ctx);
	struct treaty_tx *tx =
		bound && at->link.serial(bound) == at->local.serial ? bound
								    : NULL;
	struct db_stmt stmts[2 + CAPTURE_SEAL_STMTS];
	struct db_result results[ARRAY_LEN(stmts)] = { 0 };
	size_t n = 0, done;
	/* The server refuses to leave a global transaction in which rows were written. */
	int rc = add_join(at, tx, at_lock_wait_ms(at), stmts, &n);

	if (n > 0) /* a ROLLBACK TO may have taken the promise back */
		stmts[0].sql = BYTES(PROBING_JOIN);
	if (rc == OK && tx) {
		add_wait(at, at->local.capture.copied, stmts, &n);
		rc = capture_branch_seal(at, tx, &stmts[n]);
		n += CAPTURE_SEAL_STMTS;
	}
	if (rc == OK && n > 0) {
		const uint64_t sent_us = clock_us();

		rc = db_exec_all(at->db, stmts, n, &at->local.arena, results,
				 &done);
		if (rc != OK) {
			rc = fail_own(at, rc,
				      "committing the local transaction");
			read_holder(at, at->error.holder);
			rc = await_causes(at, NULL, BYTES(""),
					  at_lock_wait_ms(at), sent_us, rc);
		}
	}
	if (rc != OK) {
		local_abandon(at);
		return rc;
	}
	return capture_branch_commit(
		at, tx, tx ? &results[n - 1] : &(struct db_result){ 0 }, run);
}

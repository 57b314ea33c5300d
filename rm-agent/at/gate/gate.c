#include "rm-agent/at/gate/gate.h"

#include "base/os/clock.h"
#include "rm-agent/at/capture/guarded.h"
#include "rm-agent/at/capture/statement.h"
#include "rm-agent/at/dispatch/no_xid.h"
#include "rm-agent/at/gate/passed.h"
#include "rm-agent/at/mysql/isolation.h"
#include "rm-agent/at/postgres/audit.h"
#include "rm-agent/at/protect/outside.h"
#include "rm-agent/at/session/behind_barrier.h"
#include "rm-agent/at/session/kept_locks.h"
#include "rm-agent/at/session/outside_save.h"
#include "rm-agent/at/shape/shape.h"
#include "rm-agent/at/text/glance.h"
#include "rm-agent/at/wrap.h"
#include "rm-agent/db/driver.h"

#include <stdatomic.h>
#include <stdio.h>
#include <treaty/mysql.h>

/* A client assumes that a deadlock has rolled its transaction back, and that a
 * lock wait timeout has not. */
#define MYSQL_DEADLOCK     1213
#define MYSQL_LOCK_TIMEOUT 1205

struct at_gate {
	struct treaty *t;
	const struct treaty_at_options *options;
	struct at_gate_session session;
	struct at_proxy proxy;
	struct treaty_at *at; /* NULL until a text must be judged */
	struct treaty_tx *tx; /* of the last xid; bound while it is in scope */
	struct passed passed;
	struct isolation isolation;
	bool holds_tables; /* MySQL: a lenient session has run LOCK TABLES */
	bool busy;         /* a text was routed since at_gate_idle() */
	bool implicit;     /* at_gate_implicit(), until the engine knows */
	/* The last ticket before the running statement. */
	uint64_t routed_after;
	atomic_uint_fast64_t cancelled_by; /* the highest ticket of a cancel */
	unsigned reads;                    /* for at_gate_take_reads() */
	unsigned trust_version; /* of the names that the engine has */
	struct buf read_check;
	struct buf message;    /* of at_gate_error() */
	struct db_error error; /* while there is no engine to hold it */
};

static atomic_uint_fast64_t last_cancel_ticket;

static bool has_xid(struct at_gate_scope scope)
{
	return scope.xid && scope.xid[0];
}

static bool wait_must_end(void *ctx)
{
	struct at_gate *g = ctx;

	return atomic_load(&g->cancelled_by) > g->routed_after ||
	       (g->session.abandoned && g->session.abandoned(g->session.ctx));
}

int at_gate_new(struct treaty *t, const struct treaty_at_options *options,
		const struct at_gate_session *session, struct at_gate **out)
{
	struct at_gate *g = mem_alloc(&mem_heap, sizeof *g);

	if (!g)
		return E_NOMEM;
	g->t = t;
	g->options = options;
	g->session = *session;
	g->proxy = (struct at_proxy){ .interrupted = wait_must_end,
				      .ctx = g,
				      .client = session->client,
				      .isolation = &g->isolation };
	buf_init(&g->message, &mem_heap);
	buf_init(&g->read_check, &mem_heap);
	passed_init(&g->passed, &mem_heap, session->dialect);
	*out = g;
	return OK;
}

void at_gate_free(struct at_gate *g)
{
	if (!g)
		return;
	treaty_at_unwrap(g->at);
	(void)treaty_release(g->tx);
	buf_fini(&g->message);
	buf_fini(&g->read_check);
	passed_fini(&g->passed);
	mem_free(&mem_heap, g);
}

struct treaty_at *at_gate_engine(struct at_gate *g)
{
	return g->at;
}

/* ---- errors ---- */

static int gate_fail(struct at_gate *g, int code, const char *sqlstate,
		     const char *message)
{
	if (g->at)
		return shape_fail_native(g->at, code, sqlstate, 0, message);
	g->error = (struct db_error){ .err = code };
	(void)snprintf(g->error.sqlstate, sizeof g->error.sqlstate, "%s",
		       sqlstate);
	(void)snprintf(g->error.message, sizeof g->error.message, "%s",
		       message);
	return code;
}

/* The engine's advice names libtreaty's calls, which a proxy's client cannot make. */
static const char *in_proxy_terms(struct at_gate *g, const char *message)
{
	static const struct {
		const char *library, *proxy;
	} terms[] = {
		{ "treaty_at_trust_function()",
		  "the proxy's setting trust_functions" },
		{ "treaty_at_trust_table()",
		  "the proxy's setting trust_tables" },
		{ "treaty_at_options.dsn",
		  "the user in the proxy's setting database" },
		{ " .rows_max", " the proxy's setting rows_max" },
		{ "prepare it with a Treaty call",
		  "prepare it while an xid is set" },
		{ "bound to this thread", "set on this connection" },
	};
	struct buf *out = &g->message;

	buf_clear(out);
	for (const char *p = message; *p;) {
		size_t i = 0;

		while (i < ARRAY_LEN(terms) &&
		       strncmp(p, terms[i].library, strlen(terms[i].library)) !=
			       0)
			i++;
		if (i == ARRAY_LEN(terms)) {
			buf_put_char(out, *p++);
		} else {
			buf_put_text(out, terms[i].proxy);
			p += strlen(terms[i].library);
		}
	}
	return buf_error(out) == OK ? buf_text(out) : message;
}

struct at_gate_error at_gate_error(struct at_gate *g)
{
	struct at_gate_error out = { .number = (unsigned)g->error.native,
				     .message = g->error.message,
				     .lost = g->error.class == DB_LOST };
	const char *sqlstate =
		g->error.sqlstate[0] ? g->error.sqlstate : "0A000";

	if (g->at) {
		const struct at_error *e = &g->at->error;

		sqlstate = shape_sqlstate(g->at);
		out.number = (unsigned)e->shown.native;
		out.message = e->sqlstate[0]
				      ? e->shown.message
				      : in_proxy_terms(g, e->shown.message);
		out.fields = buf_bytes(&e->fields);
		out.row = buf_bytes(&e->row);
		out.conflict =
			e->holder[0] && (!e->sqlstate[0] || e->statement_only);
		if (out.conflict && e->statement_only && !out.number)
			out.number = MYSQL_LOCK_TIMEOUT;
		out.lost = db_state(g->at->db) == DB_GONE;
	}
	(void)snprintf(out.sqlstate, sizeof out.sqlstate, "%s", sqlstate);
	if (out.number == 0)
		out.number = strcmp(sqlstate, "40001") == 0
				     ? MYSQL_DEADLOCK
				     : TREATY_MYSQL_ERRNO;
	return out;
}

/* ---- the xid ---- */

static int refuse_late_xid(struct at_gate *g)
{
	return gate_fail(
		g, E_STATE, "25000",
		"refused: the open local transaction may have written outside any global transaction; end it before you set an xid");
}

int at_gate_check_xid(struct at_gate *g, const char *xid)
{
	const struct local *l = g->at ? &g->at->local : NULL;

	if (xid[0] && ((g->passed.effects & BYPASS_WRITES) || (l && l->wrote)))
		return refuse_late_xid(g);
	if (l && local_has_changes(l) &&
	    !bytes_equal(l->record.xid, bytes_of(xid)))
		return at_fail(
			g->at, E_STATE,
			"refused: the open local transaction has written in the global transaction %.*s; commit or roll it back before you change the xid",
			SPAN(l->record.xid));
	return OK;
}

/* The engine tells transactions apart by their objects, so the object of an xid
 * is kept until another xid comes. */
static int bind_xid(struct at_gate *g, const char *xid)
{
	int rc;

	if (g->tx && strcmp(treaty_xid(g->tx), xid) == 0) {
		rc = treaty_current(g->t) == g->tx ? OK : treaty_bind(g->tx);
	} else {
		(void)treaty_release(g->tx);
		g->tx = NULL;
		rc = treaty_join(g->t, xid, &g->tx);
	}
	return rc == OK ? OK : at_fail_agent(g->at, rc);
}

/* ---- statements ---- */

static bool trust_is_outdated(const struct at_gate *g)
{
	return g->session.trust_version &&
	       *g->session.trust_version != g->trust_version;
}

static int load_trust(struct at_gate *g)
{
	const unsigned version =
		g->session.trust_version ? *g->session.trust_version : 0;
	int rc;

	trust_clear(&g->at->trust);
	buf_clear(&g->read_check);
	g->at->stale = true;
	rc = g->session.wrapped ? g->session.wrapped(g->session.ctx, g->at)
				: OK;
	if (rc != OK)
		return at_no_memory(g->at);
	g->trust_version = version;
	return OK;
}

static int wrap_session(struct at_gate *g)
{
	const struct at_link link = at_link_to(g->t);
	struct db *db;
	int rc;

	g->error = (struct db_error){ 0 };
	rc = g->session.open(g->session.ctx, &db, &g->error);
	if (rc != OK)
		return rc;
	g->at = at_wrap_proxied(&link, db, g->options, &g->proxy);
	if (g->at && load_trust(g) == OK)
		return OK;
	if (!g->at)
		db_free(db);
	treaty_at_unwrap(g->at);
	g->at = NULL;
	return gate_fail(g, E_NOMEM, "53200", "out of memory");
}

/* Tells the engine what has bypassed it. */
static void catch_up(struct at_gate *g)
{
	at_note_bypass(g->at, g->passed.effects);
	g->passed.effects = 0;
}

static bool starts_with(const struct at_gate *g, struct bytes sql,
			const char *const *words)
{
	return glance_starts(glance_skip(g->session.dialect, sql), words);
}

static bool locks_tables(const struct at_gate *g, struct bytes sql)
{
	static const char *const lock[] = { "LOCK", NULL };

	return g->session.dialect == DIALECT_MYSQL && starts_with(g, sql, lock);
}

static bool unlocks_tables(const struct at_gate *g, struct bytes sql)
{
	static const char *const unlocks[] = { "UNLOCK", "BEGIN", "START",
					       NULL };

	return starts_with(g, sql, unlocks);
}

static enum at_route pass_unjudged(struct at_gate *g, struct bytes sql)
{
	passed_text(&g->passed, sql);
	g->holds_tables = g->holds_tables && !unlocks_tables(g, sql);
	if (g->at) {
		no_xid_follow(g->at, sql);
		g->passed.effects |= BYPASS_RUNS;
		activity_forget(g->at);
		catch_up(g);
	}
	return AT_ROUTE_PASS;
}

/* Whether the engine must see statements without an xid, too. */
static bool engine_is_needed(struct at_gate *g)
{
	if (g->implicit)
		return true;
	if (!g->at)
		return g->options && g->options->respect_global_locks;
	return local_is_batch(g->at) || at_concerned(g->at);
}

bool at_gate_judges(struct at_gate *g, struct at_gate_scope scope)
{
	if (has_xid(scope))
		return true;
	if (g->tx)
		(void)treaty_unbind(g->t);
	return scope.refuse_writes || scope.respect_locks ||
	       (g->at && g->at->behind_barrier) || engine_is_needed(g);
}

/* For at_gate_scope.waits. No global transaction can write a table while LOCK TABLES holds it, and
 * the engine's BEGIN would release that lock. So only LOCK TABLES itself waits. */
static bool text_must_wait(const struct at_gate *g, struct at_gate_scope scope,
			   struct bytes sql)
{
	if (!scope.waits)
		return false;
	if (locks_tables(g, sql))
		return !scope.refuse_writes && !g->holds_tables &&
		       glance_mentions(sql, BYTES("WRITE"));
	return !g->holds_tables &&
	       ((g->at && g->at->behind_barrier) ||
		outside_writes_or_locks(g->session.dialect, sql) ||
		glance_may_prepare(g->session.dialect, sql));
}

static bool may_be_guarded(const struct at_gate *g, struct at_gate_scope scope,
			   struct bytes sql)
{
	return scope.guards && !has_xid(scope) && guarded_may_apply(g->at, sql);
}

bool at_gate_judges_text(struct at_gate *g, struct at_gate_scope scope,
			 struct bytes sql)
{
	return at_gate_judges(g, scope) || text_must_wait(g, scope, sql) ||
	       may_be_guarded(g, scope, sql);
}

static bool may_write(const struct sql_script *script, size_t i)
{
	static const char *const kill[] = { "KILL", NULL };
	const struct sql_statement *st = &script->statements[i];

	/* MySQL would read the rest in another way than the parser did. */
	if (script->dialect == SQL_MYSQL && st->changes_syntax &&
	    i + 1 < script->n_statements)
		return true;
	/* KILL QUERY is how MySQL's drivers cancel, on a new connection. */
	return st->verdict != SQL_PASS && st->kind != SQL_TXN &&
	       st->kind != SQL_SELECT_LOCK && st->kind != SQL_LOCK_TABLES &&
	       !glance_starts(sql_text(script, st->span), kill);
}

static int check_no_write(struct at_gate *g, struct at_gate_scope scope,
			  const struct sql_script *script)
{
	int rc = OK;

	/* PostgreSQL refuses it by itself, unless it ends the transaction. */
	if (g->at->server->error_fails_transaction &&
	    script->n_statements == 1 && db_state(g->at->db) == DB_FAILED)
		return OK;
	for (size_t i = 0; rc == OK && i < script->n_statements; i++)
		rc = may_write(script, i) ? E_UNSUPPORTED : OK;
	if (rc == OK)
		rc = trust_check_script(g->at, script);
	if (rc != E_UNSUPPORTED)
		return rc;
	if (scope.unbound)
		return at_fail(
			g->at, E_STATE,
			"refused: the statement may write, and its code is not bound to a global transaction or to none; run it in a block or behind Treaty's middleware, carry the binding into threads and callbacks with bind() (Go: pass the context), or mark it with outside() (Go: treaty.Outside). For a job or migration, set TREATY_OUTSIDE=yes");
	return at_fail(
		g->at, E_STATE,
		"refused: the statement may write, and this connection has not said in which global transaction; a service needs Treaty's hook on it. To write outside, where nothing is undone, first run SET treaty_xid = ''; TREATY_OUTSIDE=yes needs the hook too");
}

bool at_gate_is_read_only(struct at_gate *g)
{
	/* Unlike a SELECT, it takes no snapshot. */
	const struct db_stmt stmt = { .sql = BYTES(
					      "SHOW transaction_read_only") };
	struct treaty_at *at = g->at;
	struct db_result r;

	return at && at->dialect == DIALECT_POSTGRES && !engine_is_needed(g) &&
	       db_state(at->db) == DB_IN_TX &&
	       db_exec(at->db, &stmt, &at->call_arena, &r) == OK &&
	       r.n_rows == 1 &&
	       bytes_equal(db_value(&r, 0, 0).data, BYTES("on"));
}

/* E_UNSUPPORTED if a query that has passed without an xid may have written. */
static int check_passed_query(struct at_gate *g, struct bytes sql)
{
	struct treaty_at *at = g->at;
	struct sql_script *script;
	int rc = shape_to_utf8(at, sql, &sql);

	if (rc != OK)
		return rc;
	if (sql_parse(at->mem, at->scripts.dialect, &at->scripts.options, sql,
		      &script) != OK)
		return at_fail(at, E_NOMEM, "out of memory for parsing");
	for (size_t i = 0; rc == OK && i < script->n_statements; i++)
		rc = may_write(script, i) ? E_UNSUPPORTED : OK;
	if (rc == OK)
		rc = trust_check_script(at, script);
	if (rc == OK)
		rc = BACKEND(at, after_calls, at, script, NULL);
	sql_script_free(script);
	return rc;
}

/* A local transaction that has written without an xid cannot go on with one. */
static int check_earlier_writes(struct at_gate *g,
				const struct sql_script *script)
{
	struct reader queries = reader_of(buf_bytes(&g->passed.queries));
	struct local *l = &g->at->local;
	enum db_state state = db_state(g->at->db);

	if (state == DB_FAILED || (script->n_statements == 1 &&
				   script->statements[0].kind == SQL_TXN))
		return OK;
	while (state == DB_IN_TX && !l->wrote && reader_left(&queries) > 0) {
		int rc = check_passed_query(g, read_bytes(&queries));

		if (rc != OK && rc != E_UNSUPPORTED)
			return rc;
		if (rc != OK)
			local_note_write(g->at);
	}
	buf_clear(&g->passed.queries);
	return l->wrote ? refuse_late_xid(g) : OK;
}

/* Notes a text that passes under an xid. True if audit_start() must precede it. */
static bool note_read(struct at_gate *g, const struct sql_script *script)
{
	struct treaty_at *at = g->at;
	bool audited;

	trust_note_text(&at->trust, script->text);
	audited = at->dialect == DIALECT_POSTGRES && audit_covers(at, script);
	if (local_is_open(at))
		return audited && !audit_of(at)->started;
	if (audited)
		g->reads |= AT_READS_UNCHECKED;
	if (at->local.waived)
		g->reads |= AT_READS_TRUSTED;
	local_end_waiver(at);
	return false;
}

/* The engine runs the prepared text in its place, and so knows whether that must wait. */
static bool is_execute(struct at_gate *g, const struct sql_script *script)
{
	const struct sql_statement *st = script->statements;

	return script->n_statements == 1 && st->n_calls == 0 &&
	       BACKEND(g->at, executes, &(struct at_run){ 0 }, st);
}

/* A text goes through the engine if its rows must be checked, or if EXECUTE may need it. */
static int route_outside(struct at_gate *g, const struct sql_script *script,
			 struct bytes sql, enum at_route *route)
{
	struct treaty_at *at = g->at;
	bool checked = engine_is_needed(g) || at->behind_barrier, waits = false;
	int rc = OK;

	for (size_t i = 0; i < script->n_statements; i++)
		g->passed.locked |=
			script->statements[i].kind == SQL_LOCK_TABLES;
	at->outside_has_locks = at->dialect == DIALECT_MYSQL
					? g->passed.queries.len > 0
					: g->passed.locked;
	checked |= db_state(at->db) == DB_FAILED ||
		   kept_locks_are_named(script) || is_execute(g, script);
	for (size_t i = 0; !checked && i < script->n_statements; i++) {
		const struct sql_statement *st = &script->statements[i];
		enum outside_check check;

		rc = outside_classify(at, script, st, &check);
		if (rc != OK)
			return rc;
		waits |= check == OUTSIDE_BEFORE;
		checked = check == OUTSIDE_ROWS || check == OUTSIDE_DATABASE;
		if (checked && st->kind == SQL_SELECT_LOCK && local_is_open(at))
			passed_text(&g->passed, sql);
		/* Keeping a prepared text would call its functions a second time. */
		checked |= script->n_statements == 1 && st->n_calls == 0 &&
			   glance_may_prepare(at->dialect,
					      sql_text(script, st->span));
	}
	if (checked)
		return OK;
	outside_save_watch(at, script);
	if (waits)
		rc = outside_await_database(at);
	if (rc == OK)
		*route = pass_unjudged(g, sql);
	return rc;
}

/* The engine gets a text only if it knows each statement. Any other waits once, and passes. */
static int route_leniently(struct at_gate *g, const struct sql_script *script,
			   struct bytes sql, enum at_route *route)
{
	struct treaty_at *at = g->at;
	bool is_known = true, holds_tables = false;
	int rc;

	if (engine_is_needed(g) || at->behind_barrier ||
	    db_state(at->db) == DB_FAILED)
		return route_outside(g, script, sql, route);
	rc = at_attach(at);
	if (rc == E_UNSUPPORTED) { /* the proxy does not serve this database */
		at_error_clear(at);
		*route = pass_unjudged(g, sql);
		return OK;
	}
	for (size_t i = 0; i < script->n_statements; i++) {
		const struct sql_statement *st = &script->statements[i];
		const struct bytes text = sql_text(script, st->span);

		is_known &= st->verdict != SQL_REFUSE &&
			    st->kind != SQL_LOCK_TABLES;
		holds_tables = locks_tables(g, text) ||
			       (holds_tables && !unlocks_tables(g, text));
	}
	if (rc == OK && (is_known || is_execute(g, script)))
		return route_outside(g, script, sql, route);
	outside_save_watch(at, script);
	if (rc == OK)
		rc = outside_await_database(at);
	if (rc != OK)
		return rc;
	*route = pass_unjudged(g, sql);
	g->holds_tables = holds_tables;
	return OK;
}

static int route_captured(struct at_gate *g, struct at_gate_scope scope,
			  const struct sql_script *script, struct bytes sql,
			  enum at_route *route)
{
	enum guarded_way way = GUARDED_NO;
	const int rc = scope.guards && !has_xid(scope)
			       ? guarded_choose(g->at, script, &way)
			       : OK;

	g->at->local.capture.admitted_us = 0;
	/* A later xid asks whether a query has written. */
	if (way == GUARDED_RUN && local_is_open(g->at) &&
	    script->n_statements == 1 &&
	    script->statements->verdict == SQL_PASS &&
	    script->statements->kind != SQL_TXN)
		passed_text(&g->passed, sql);
	if (rc != OK || way == GUARDED_RUN)
		return rc;
	if (way == GUARDED_COPY) {
		*route = AT_ROUTE_PASS;
		return capture_admit_guarded(g->at, script);
	}
	if (!has_xid(scope) && !engine_is_needed(g)) {
		*route = pass_unjudged(g, sql);
		return OK;
	}
	if (!capture_may_pass(g->at, script, false))
		return OK;
	*route = AT_ROUTE_PASS;
	return capture_admit(g->at, script);
}

static int choose_route(struct at_gate *g, struct at_gate_scope scope,
			struct bytes sql, enum at_route *route)
{
	struct treaty_at *at = g->at;
	const struct sql_script *script;
	const bool is_lenient = text_must_wait(g, scope, sql);
	struct bytes utf8;
	int rc = has_xid(scope) ? bind_xid(g, scope.xid) : OK;

	if (rc == OK && trust_is_outdated(g) && db_state(at->db) != DB_FAILED)
		rc = load_trust(g);
	if (rc == OK)
		rc = shape_to_utf8(at, sql, &utf8);
	if (rc == OK)
		rc = at_look(at, utf8, &script);
	if (rc == OK && has_xid(scope))
		rc = check_earlier_writes(g, script);
	if (rc == OK && !has_xid(scope))
		rc = BACKEND(at, before_calls, at, script, NULL);
	if (rc == OK && !has_xid(scope) && scope.refuse_writes) {
		rc = check_no_write(g, scope, script);
		/* As in pg_dump. Of several statements, one might end the transaction. */
		if (rc == E_STATE && script->n_statements == 1 &&
		    at_gate_is_read_only(g)) {
			at_error_clear(at);
			*route = pass_unjudged(g, sql);
			return OK;
		}
	}
	if (rc == OK)
		rc = capture_choose(at, script,
				    scope.respect_locks || is_lenient ||
					    may_be_guarded(g, scope, sql));
	if (rc != OK)
		return rc;
	*route = AT_ROUTE_ENGINE;
	at->is_lenient = !scope.respect_locks;
	if (!at->captured && (scope.respect_locks || is_lenient))
		at->outside = at->nobody;
	if (!has_xid(scope) && behind_barrier_is_insert(at, utf8))
		return OK;
	if (at->captured && no_xid_needs_mark(at, utf8))
		return OK;
	if (at->captured)
		return route_captured(g, scope, script, sql, route);
	if (scope.respect_locks)
		return route_outside(g, script, sql, route);
	if (is_lenient)
		return route_leniently(g, script, sql, route);
	if (has_xid(scope) && at_lets_pass(at, script)) {
		*route = AT_ROUTE_PASS;
		rc = trust_check_script(at, script);
		if (rc == OK)
			rc = trust_check_locks(at, g->tx);
		if (rc == OK)
			rc = BACKEND(at, after_calls, at, script, NULL);
		if (at->names_keys || BACKEND(at, holds_read, at))
			*route = AT_ROUTE_ENGINE;
		else if (rc == OK && note_read(g, script))
			rc = audit_start(at);
		return rc;
	}
	if (!has_xid(scope) && !engine_is_needed(g))
		*route = pass_unjudged(g, sql);
	return OK;
}

enum at_route at_gate_route(struct at_gate *g, struct at_gate_scope scope,
			    struct bytes sql)
{
	enum at_route route;

	if (g->session.dialect == DIALECT_MYSQL)
		isolation_note(&g->isolation, sql, !g->busy);
	if (!g->busy)
		g->proxy.idle_us = clock_us();
	g->busy = true;
	if (!at_gate_judges_text(g, scope, sql))
		return pass_unjudged(g, sql);
	g->routed_after = atomic_load(&last_cancel_ticket);
	if (!g->at && wrap_session(g) != OK)
		return AT_ROUTE_REFUSE;
	catch_up(g);
	if (g->implicit)
		local_move(g->at, LOCAL_EV_BATCH);
	g->implicit = false;
	g->at->outside = NULL;
	g->at->queues = scope.queues;
	(void)snprintf(g->at->outside_of, sizeof g->at->outside_of, "%s",
		       (scope.respect_locks || scope.waits) && scope.outside_of
			       ? scope.outside_of
			       : "");
	arena_reset(&g->at->call_arena);
	if (choose_route(g, scope, sql, &route) != OK) {
		db_abort(g->at->db);
		route = AT_ROUTE_REFUSE;
	}
	if (route == AT_ROUTE_PASS && has_xid(scope))
		activity_pass(g->at);
	if (route != AT_ROUTE_ENGINE)
		BACKEND_DO(g->at, note, g->at, NOTE_STATEMENT_ENDED);
	g->at->first_look &= route == AT_ROUTE_ENGINE;
	return route;
}

static bool may_hold_read(const struct treaty_at *at,
			  const struct sql_statement *st)
{
	return at->wait_keys && st->n_reads + st->n_calls > 0;
}

bool at_gate_passes(struct at_gate *g, struct at_gate_scope scope,
		    struct bytes sql)
{
	struct treaty_at *at = g->at;
	const struct sql_script *script;
	struct bytes utf8;
	bool again, passes;

	if (!at_gate_judges_text(g, scope, sql))
		return pass_unjudged(g, sql) == AT_ROUTE_PASS;
	if (!at || at->stale || at->unsettled ||
	    may_be_guarded(g, scope, sql) ||
	    (g->passed.effects &
	     (BYPASS_SETS | BYPASS_ALTERS | BYPASS_WRITES)) ||
	    at->dialect != DIALECT_POSTGRES || trust_is_outdated(g))
		return false;
	arena_reset(&at->call_arena);
	if (charset_to_utf8(&at->db->charset, &at->call_arena, sql, &utf8) !=
		    OK ||
	    scripts_get(&at->scripts, utf8, &script, &again) != OK)
		return false;
	if (at->captured && has_xid(scope))
		return bind_xid(g, scope.xid) == OK &&
		       capture_may_pass(at, script, true);
	passes = script->n_statements == 1 &&
		 trust_knows_calls(&at->trust, &script->statements[0]);
	if (passes && has_xid(scope))
		passes = g->passed.queries.len == 0 && !at->local.wrote &&
			 !may_hold_read(at, &script->statements[0]) &&
			 bind_xid(g, scope.xid) == OK &&
			 at_lets_pass(at, script) && !note_read(g, script);
	else if (passes)
		passes = !engine_is_needed(g) && !may_write(script, 0) &&
			 !at->behind_barrier &&
			 !((scope.respect_locks || scope.waits) &&
			   script->statements[0].kind == SQL_SELECT_LOCK) &&
			 pass_unjudged(g, sql) == AT_ROUTE_PASS;
	if (passes && has_xid(scope))
		activity_pass(at);
	at->first_look = !passes && !again;
	return passes;
}

void at_gate_in_block(struct at_gate *g, bool open)
{
	if (g->at && (open || g->at->local.state == LOCAL_OPEN))
		local_move(g->at,
			   open ? LOCAL_EV_SEEN_OPEN : LOCAL_EV_SEEN_IDLE);
}

unsigned at_gate_take_reads(struct at_gate *g)
{
	unsigned reads = g->reads;

	g->reads = 0;
	return reads;
}

int at_gate_read_check(struct at_gate *g, struct bytes *sql)
{
	struct treaty_at *at = g->at;

	if (g->read_check.len == 0)
		audit_put_read_check(&g->read_check, at);
	if (buf_error(&g->read_check) != OK)
		return E_NOMEM;
	/* A trusted name that the session's encoding lacks matches nothing. */
	if (charset_from_utf8(&at->db->charset, &at->call_arena,
			      buf_bytes(&g->read_check), sql) != OK)
		*sql = buf_bytes(&g->read_check);
	return OK;
}

bool at_gate_put_refusal(struct at_gate *g, struct buf *out,
			 struct bytes message)
{
	return g->at && audit_put_refusal(out, message);
}

/* ---- what only the proxy sees ---- */

void at_gate_statement_failed(struct at_gate *g)
{
	if (db_state(g->at->db) == DB_FAILED)
		local_recover(g->at);
}

bool at_gate_trim(struct at_gate *g)
{
	if (!g->at || local_is_open(g->at) || g->at->local.images)
		return false;
	arena_fini(&g->at->call_arena);
	arena_fini(&g->at->local.arena);
	return true;
}

void at_gate_idle(struct at_gate *g)
{
	passed_idle(&g->passed);
	g->implicit = g->busy = false;
	if (!g->at)
		return;
	local_note_idle(g->at);
	g->at->behind_barrier = false;
	activity_forget(g->at);
}

void at_gate_answered(struct at_gate *g)
{
	if (g->at)
		activity_rest(g->at);
}

void at_gate_begin_read(struct at_gate *g)
{
	activity_begin(g->at);
}

bool at_gate_end_read(struct at_gate *g, bool failed)
{
	const int rc = failed && db_error(g->at->db)->class == DB_CANCELLED
			       ? at_fail_db(g->at, E_TIMEOUT, "reading")
			       : OK;

	return activity_end(g->at, NULL, rc) == rc;
}

bool at_gate_explains_cancel(struct at_gate *g)
{
	return g->at && activity_claim(g->at) != OK;
}

void at_gate_implicit(struct at_gate *g)
{
	if (g->at)
		local_move(g->at, LOCAL_EV_BATCH);
	else
		g->implicit = true;
}

bool at_gate_holds_errors(struct at_gate *g)
{
	return g->at && g->at->local.capture.admitted_us;
}

bool at_gate_error_stands(struct at_gate *g)
{
	arena_reset(&g->at->call_arena);
	return capture_error_stands(g->at);
}

bool at_gate_holds_batch(struct at_gate *g)
{
	return g->at && local_is_batch(g->at);
}

void at_gate_passed_unknown(struct at_gate *g)
{
	passed_unknown(&g->passed);
	g->isolation.level = ISOLATION_UNKNOWN;
}

void at_gate_session_changed(struct at_gate *g)
{
	g->passed.effects |= BYPASS_ALTERS;
}

void at_gate_session_reset(struct at_gate *g)
{
	passed_idle(&g->passed);
	g->passed.effects =
		BYPASS_ALTERS | (g->passed.effects & BYPASS_PREPARES);
	g->isolation.level = ISOLATION_SESSION;
	g->holds_tables = false;
	if (g->at) {
		g->at->behind_barrier = false;
		local_reset(g->at);
		g->at->read_committed = false;
	}
}

uint64_t at_gate_cancel_ticket(void)
{
	return atomic_fetch_add(&last_cancel_ticket, 1) + 1;
}

void at_gate_cancel(struct at_gate *g, uint64_t ticket)
{
	if (ticket > atomic_load(&g->cancelled_by))
		atomic_store(&g->cancelled_by, ticket);
}

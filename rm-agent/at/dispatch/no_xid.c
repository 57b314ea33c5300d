#include "rm-agent/at/dispatch/no_xid.h"

#include "base/bytes.h"
#include "rm-agent/at/capture/agent/state.h"
#include "rm-agent/at/protect/outside.h"
#include "rm-agent/at/session/kept_locks.h"
#include "rm-agent/at/session/wrapped.h"
#include "rm-agent/at/text/glance.h"
#include "rm-agent/at/text/intent.h"
#include "rm-agent/unbound.h"

#define MARK_OUTSIDE "SET LOCAL treaty.strict = off"

static enum unbound_rule rule_of(const struct treaty_at *at)
{
	if (at->proxy || !at->link.handle || at->link.current(at->link.ctx))
		return UNBOUND_NO_RULE;
	return unbound_rule(at->link.handle);
}

/* ---- work behind a barrier ---- */

void no_xid_sync(struct treaty_at *at)
{
	if (at->behind_barrier && db_state(at->db) == DB_IDLE)
		at->behind_barrier = false;
}

void no_xid_follow(struct treaty_at *at, struct bytes sql)
{
	no_xid_sync(at);
	if (at->behind_barrier && intent_of(at->dialect, sql, INTENT_ENDS))
		at->behind_barrier = false;
}

/* ---- refusals ---- */

static unsigned forbidden_intents(enum unbound_rule rule)
{
	if (rule == UNBOUND_NO_READS)
		return INTENT_WRITES | INTENT_READS;
	return rule == UNBOUND_NO_WRITES ? INTENT_WRITES : 0;
}

/* Those that the text has and must not have. */
static unsigned find_forbidden(struct treaty_at *at, enum unbound_rule rule,
			       struct bytes sql)
{
	const unsigned forbidden = forbidden_intents(rule);
	unsigned found;

	no_xid_sync(at);
	if (!forbidden)
		return 0;
	found = intent_of(at->dialect, sql,
			  forbidden | INTENT_ENDS | INTENT_GOES_ON);
	if (at->behind_barrier && !(found & INTENT_GOES_ON))
		return 0;
	return found & forbidden;
}

bool no_xid_restricts(struct treaty_at *at)
{
	no_xid_sync(at);
	return forbidden_intents(rule_of(at)) && !at->behind_barrier;
}

/* AT would undo the write, and the barrier's row would stay. A cancel would then undo it again. */
static int check_barrier(struct treaty_at *at, struct bytes sql)
{
	struct treaty_tx *tx =
		at->behind_barrier ? at->link.current(at->link.ctx) : NULL;

	if (!tx || !intent_of(at->dialect, sql, INTENT_WRITES))
		return OK;
	return at_fail(
		at, E_STATE,
		"refused: a write behind a barrier must not join %s, whose rollback would undo it and keep the barrier's row; put the whole local transaction in treaty_outside()",
		treaty_xid(tx));
}

int no_xid_admit(struct treaty_at *at, struct bytes sql)
{
	const unsigned found = find_forbidden(at, rule_of(at), sql);

	if (!found)
		return check_barrier(at, sql);
	return at_fail_agent(
		at,
		unbound_refuse(at->link.handle,
			       found & INTENT_WRITES ? "a write" : "a read"));
}

/* ---- global locks ---- */

bool no_xid_respects_locks(struct treaty_at *at, struct bytes sql)
{
	if (!at->link.treatyd || rule_of(at) == UNBOUND_NO_RULE ||
	    capture_is_in_use(capture_known_mode(at->resource)))
		return false;
	no_xid_sync(at);
	return at->behind_barrier || outside_writes_or_locks(at->dialect, sql);
}

/* ---- strict roles ---- */

/* Any value counts, because the present one may be the SET LOCAL of a barrier or of the program.
 * Without one, capture may enforce it for the login. */
static bool has_strict_setting(struct treaty_at *at)
{
	const enum db_state state = db_state(at->db);
	struct db_result r;
	struct arena arena;
	int rc;

	if (at->strict_role != STRICT_ROLE_UNKNOWN ||
	    (state != DB_IDLE && state != DB_IN_TX))
		return at->strict_role == STRICT_ROLE_YES;
	if (capture_is_too_old(capture_state_of(at->resource, false).version))
		return false;
	arena_init(&arena, at->mem, 0);
	rc = capture_query(
		at->db,
		"SELECT coalesce(nullif(pg_catalog.current_setting('treaty.strict', true), ''),"
		" CASE WHEN treaty_at.is_enforced() THEN 'on' END)",
		NULL, &arena, &r);
	if (rc == OK)
		at->strict_role = db_value(&r, 0, 0).data.len > 0
					  ? STRICT_ROLE_YES
					  : STRICT_ROLE_NO;
	arena_fini(&arena);
	return at->strict_role == STRICT_ROLE_YES;
}

static bool needs_mark(struct treaty_at *at, enum unbound_rule rule,
		       struct bytes sql)
{
	/* Capture then knows for whom the write must not wait. */
	if (at->dialect == DIALECT_POSTGRES && kept_locks_outside_of(at)[0] &&
	    at->resource &&
	    capture_is_in_use(capture_known_mode(at->resource)) &&
	    intent_of(at->dialect, sql, INTENT_WRITES) &&
	    !glance_copies_with_client(sql))
		return true;
	return rule == UNBOUND_OUTSIDE && at->dialect == DIALECT_POSTGRES &&
	       at->strict_role != STRICT_ROLE_NO && at_check_fork(at) == OK &&
	       capture_is_in_use(capture_known_mode(at->resource)) &&
	       intent_of(at->dialect, sql, INTENT_CHANGES_ROWS) &&
	       has_strict_setting(at);
}

bool no_xid_needs_mark(struct treaty_at *at, struct bytes sql)
{
	return needs_mark(at, rule_of(at), sql);
}

bool no_xid_needs_engine(struct treaty_at *at, struct bytes sql)
{
	const enum unbound_rule rule = rule_of(at);

	return find_forbidden(at, rule, sql) || needs_mark(at, rule, sql) ||
	       no_xid_respects_locks(at, sql);
}

int no_xid_mark(struct treaty_at *at)
{
	if (at->proxy)
		return OK;
	return at_db_code(at, db_command(at->db, MARK_OUTSIDE),
			  "marking the work as outside");
}

/* libpq cannot copy in a pipeline. */
static int run_copy(struct treaty_at *at, struct at_run *run)
{
	int rc = OK;

	if (local_is_open(at))
		rc = no_xid_mark(at);
	else if (intent_of(at->dialect, run->sql, INTENT_WRITES))
		rc = at_fail(
			at, E_UNSUPPORTED,
			"refused: with a strict role, a COPY from the client needs an explicit local transaction; send BEGIN first");
	return rc == OK ? at_run_plain(at, run, "running the statement") : rc;
}

/* The mark is local, because a pooler may give the session to another client. In autocommit the
 * statement so needs a transaction, which begins and ends in its own round trip. */
int no_xid_run_marked(struct treaty_at *at, struct at_run *run)
{
	const bool alone = !local_is_open(at);
	const struct value outside_of = { VALUE_TEXT,
					  bytes_of(kept_locks_outside_of(at)) };
	struct at_ahead a = { .n = 0 };
	struct at_done done = { 0 };
	int rc;

	if (glance_copies_with_client(run->sql))
		return run_copy(at, run);
	if (alone)
		a.stmts[a.n++].sql = BYTES("BEGIN");
	if (!at->proxy)
		a.stmts[a.n++].sql = BYTES(MARK_OUTSIDE);
	if (outside_of.data.len > 0)
		a.stmts[a.n++] = (struct db_stmt){
			.sql = BYTES(
				"SELECT pg_catalog.set_config('treaty.outside_of', $1, true)"),
			.params = &outside_of,
			.n_params = 1
		};
	if (alone)
		a.stmts[a.n + 1 + a.n_behind++].sql = BYTES("COMMIT");
	run->request.plain = true;
	run->request.ahead = &a;
	run->keep = false;
	rc = run->run(run, BYTES(""), false, &at->call_arena, &done);
	run->request.ahead = NULL;
	if (rc != OK)
		(void)at_fail_db(at, rc, "running the statement");
	if (rc != OK && alone)
		local_abandon(at);
	return rc;
}

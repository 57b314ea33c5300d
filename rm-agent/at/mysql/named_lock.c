#include "rm-agent/at/mysql/named_lock.h"

#include "base/bytes.h"
#include "base/os/clock.h"
#include "rm-agent/at/lookup/inserted.h"
#include "rm-agent/at/mysql/snapshot.h"
#include "rm-agent/at/session/home.h"
#include "rm-agent/at/session/kept_locks.h"
#include "rm-agent/at/session/wait.h"
#include "rm-agent/db/number.h"
#include "sqlparse/traits.h"
#include "undo/quote.h"

#define BACKOFF_MS 10
/* A holder that rolls back for so many back-offs may be waiting for this transaction's rows. */
#define BACKOFFS_MAX    100
#define TIMEOUT_MAX_S   1e7
#define COLUMN_NAME_MAX 255

struct named_lock {
	struct bytes
		name; /* empty: the server takes no lock for these arguments */
	uint64_t timeout_ms;
};

/* What stands between the call's brackets. */
static struct sql_span arguments_of(const struct work *w, struct sql_span call)
{
	const struct bytes text = sql_text(w->script, call);
	const uint8_t *left = memchr(text.data, '(', text.len);
	const size_t skipped = (size_t)(left - text.data) + 1;

	return (struct sql_span){ call.at + skipped, call.len - skipped - 1 };
}

static int refuse_arguments(struct treaty_at *at)
{
	return at_fail(
		at, E_UNSUPPORTED,
		"refused: GET_LOCK() lasts until the global transaction's decision only if its two arguments are known before the statement runs; call it in a statement of its own, with constants, parameters or variables");
}

static int evaluate_arguments(struct work *w, struct sql_span arguments,
			      struct named_lock *out)
{
	struct treaty_at *at = w->at;
	const bool is_mariadb = db_is_mariadb(at->db);
	struct db_stmt stmt = { 0 };
	struct sql_binds binds;
	struct db_result r;
	struct value timeout;
	const char *digits;
	struct buf sql;
	double seconds;
	int rc;

	if (at->trust.calls_stored ||
	    (sql_traits(w->script, arguments) &
	     ~(unsigned)(SQL_READS_VARIABLE | SQL_READS_TIMESTAMP)))
		return refuse_arguments(at);
	buf_init(&sql, &w->arena->as_mem);
	inserted_binds_init(w, &binds);
	inserted_put_span(w, &sql, &binds, "WITH g (n, t) AS (SELECT ",
			  arguments);
	/* MySQL ignores a name's case, and rounds the timeout to seconds. */
	buf_put_text(
		&sql,
		is_mariadb
			? ") SELECT CAST(CONVERT(n USING utf8mb4) AS BINARY), t + 0e0"
			: ") SELECT CAST(LOWER(CONVERT(n USING utf8mb4)) AS BINARY), ROUND(COALESCE(t, 0))");
	buf_put_text(&sql, " FROM g" MY_ALL_ROWS);
	rc = inserted_bind(w, &sql, &binds, &stmt);
	if (rc != OK)
		return rc;
	snapshot_of(at)->comparing = true; /* it reads no table */
	rc = db_exec(at->db, &stmt, w->arena, &r);
	snapshot_of(at)->comparing = false;
	if (rc == E_INVALID)
		return refuse_arguments(at);
	if (rc != OK)
		return at_fail_db(at, rc,
				  "evaluating the arguments of GET_LOCK()");
	timeout = db_value(&r, 0, 1);
	digits = arena_text(w->arena, timeout.data);
	if (!digits)
		return at_no_memory(at);
	seconds = double_of(digits);
	out->name = db_value(&r, 0, 0).data;
	/* A negative timeout is endless on MySQL, and invalid on MariaDB. */
	if (is_mariadb && (timeout.type == VALUE_NULL || seconds < 0))
		out->name.len = 0;
	out->timeout_ms =
		(uint64_t)(1000 * (seconds < 0 || seconds > TIMEOUT_MAX_S
					   ? TIMEOUT_MAX_S
					   : seconds));
	return OK;
}

/* A name belongs to the server, so it also gets a key in a database that every server has. */
static int keep_name_keys(struct work *w, struct bytes name)
{
	const struct bytes column = BYTES("name");
	struct lock_keys keys = { 0 };
	struct buf key;
	int rc = local_lock_keys(w->at, w->arena, &keys);

	buf_init(&key, &w->arena->as_mem);
	lock_key_begin_constraint(&key, keys.resource, BYTES("GET_LOCK"),
				  &column, 1);
	lock_key_value(&key, name);
	if (rc == OK)
		rc = buf_error(&key);
	if (rc == OK)
		rc = lock_keys_add_in(&keys, BYTES("mysql"), buf_bytes(&key),
				      false);
	if (rc == OK)
		rc = local_keep_keys(w->at, &keys);
	lock_keys_fini(&keys);
	return rc == OK ? OK : at_no_memory(w->at);
}

/* One attempt at the keys in at->local.keys, without a wait. */
static int request_name(struct work *w, struct agent_conflict *c)
{
	struct treaty_at *at = w->at;
	const struct agent_branch branch = {
		.mode = MODE_AT,
		.resource = bytes_of(at_resource_id(at->resource)),
		.lock_keys = at->local.keys,
		.n_lock_keys = at->local.n_keys,
		.application_data = BYTES(AT_ONLY_LOCKS_DATA),
		.only_locks = true,
	};
	uint64_t id;
	int rc;

	c->holder[0] = '\0';
	if (w->tx == at->outside)
		rc = at_check_keys(at, w->tx, OWN_LOCKS_BLOCK, branch.lock_keys,
				   branch.n_lock_keys, 0, 0, c);
	else
		rc = at->link.enlist(at->link.ctx, w->tx, &branch, &id, c);
	if (rc == OK || kept_locks_are_needless(rc))
		return OK;
	return at_fail_conflict(at, rc == E_UNKNOWN ? E_TIMEOUT : rc, c);
}

static int await_name(struct work *w, const struct named_lock *lock,
		      bool *is_late)
{
	struct treaty_at *at = w->at;
	struct at_wait wait = { .at = at,
				.tx = w->tx,
				.reads = true,
				.began_ms = clock_ms(),
				.has_own_timeout = true };
	const uint64_t until_ms = wait.began_ms + lock->timeout_ms;
	struct agent_conflict c;
	unsigned n_backoffs = 0;
	int rc = keep_name_keys(w, lock->name);

	if (rc != OK)
		return rc;
	while ((rc = request_name(w, &c)) != OK && c.holder[0]) {
		const uint64_t now_ms = clock_ms();

		*is_late = now_ms >= until_ms;
		if (*is_late)
			break;
		rc = at_wait_for_keys(&wait, until_ms - now_ms, BACKOFF_MS, &c);
		n_backoffs += rc == OK && !wait.granted;
		if (n_backoffs > BACKOFFS_MAX && local_is_open(at))
			rc = at_fail_conflict(at, E_CONFLICT, &c);
		if (wait.interrupted || rc == E_STATE)
			return rc;
		if (rc == OK || (rc == E_TIMEOUT && c.holder[0]))
			continue;
		if (c.holder[0] && local_is_open(at))
			local_fail(at);
		return rc;
	}
	if (rc != OK && !*is_late)
		return rc;
	at_error_clear(at);
	return OK;
}

/* The arguments stay, because they may be parameters. So does the name of a result's only column. */
static int put_without_call(struct work *w, struct sql_span call,
			    struct bytes *out)
{
	const struct bytes all = w->script->text;
	const struct sql_span list = w->st->select_list;
	struct buf sql;

	buf_init(&sql, &w->arena->as_mem);
	buf_put(&sql, (struct bytes){ all.data, call.at });
	buf_put_text(&sql, "(0 AND CONCAT(");
	buf_put(&sql, sql_text(w->script, arguments_of(w, call)));
	buf_put_text(&sql, "))");
	if (list.at == call.at && list.len == call.len &&
	    call.len <= COLUMN_NAME_MAX) {
		buf_put_text(&sql, " AS ");
		quote_name(&sql, DIALECT_MYSQL, sql_text(w->script, call));
	}
	buf_put(&sql, bytes_from(all, call.at + call.len));
	*out = buf_bytes(&sql);
	return buf_error(&sql) == OK ? OK : at_no_memory(w->at);
}

int named_lock_take(struct treaty_at *at, const struct at_run *run,
		    const struct sql_script *script, struct bytes *text)
{
	struct at_run params = *run;
	struct work w = { .at = at,
			  .tx = at->outside ? at->outside
					    : at->link.current(at->link.ctx),
			  .script = script,
			  .st = script->statements,
			  .run = &params,
			  .arena = &at->call_arena };
	struct sql_span rest = w.st->span, call;
	int rc;

	if (!w.tx || at->link.seata || script->n_statements != 1 ||
	    !kept_locks_are_named(script) || w.st->verdict == SQL_REFUSE ||
	    local_is_failed(at) || db_state(at->db) == DB_FAILED)
		return OK;
	rc = at_attach(at);
	if (rc == OK)
		rc = trust_check_calls(at, w.st);
	if (rc == OK)
		rc = home_enter(at, w.tx);
	while (rc == OK &&
	       (call = sql_find_call(script, rest, "get_lock")).len) {
		struct named_lock lock = { 0 };
		bool is_late = false;

		rc = evaluate_arguments(&w, arguments_of(&w, call), &lock);
		if (rc == OK && lock.name.len > 0)
			rc = await_name(&w, &lock, &is_late);
		if (rc == OK && is_late)
			return put_without_call(&w, call, text);
		rest.len -= call.at + call.len - rest.at;
		rest.at = call.at + call.len;
	}
	/* An outside statement needs no global lock, so it is not refused for one. */
	if (rc == E_UNSUPPORTED && at->outside) {
		at_error_clear(at);
		return OK;
	}
	return rc;
}

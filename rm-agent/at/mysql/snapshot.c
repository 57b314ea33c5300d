#include "rm-agent/at/mysql/snapshot.h"

#include "base/os/clock.h"
#include "rm-agent/at/mysql/watch.h"
#include "rm-agent/at/read/effects.h"
#include "rm-agent/at/text/subqueries.h"
#include "rm-agent/db/my/my.h"
#include "sqlparse/traits.h"

#include <stdio.h>

/* ---- who started the snapshot ---- */

static bool is_at_risk(const struct treaty_at *at)
{
	return local_is_open(at) && !snapshot_of(at)->harmless;
}

bool snapshot_prefers_locks(const struct treaty_at *at)
{
	return is_at_risk(at) && !at->read_committed;
}

uint64_t snapshot_oldest_ms(const struct treaty_at *at)
{
	return local_is_open(at) && !db_is_mariadb(at->db)
		       ? isolation_of(at)->idle_ms
		       : clock_ms();
}

static void observe_command(void *ctx, struct bytes sql)
{
	struct treaty_at *at = ctx;

	if (is_at_risk(at) && !snapshot_of(at)->comparing &&
	    at->watch.statement && !watch_previous(at)->paused &&
	    subqueries_find(sql, &at->scripts.options))
		snapshot_of(at)->pending |= SNAPSHOT_BY_LOOKUP;
}

/* MySQL's information_schema is in InnoDB, and takes no locking clause. */
static bool read_catalog_outside(void *ctx, const struct db_stmt *stmt,
				 struct arena *arena, struct db_result *out)
{
	struct treaty_at *at = ctx;

	if (local_is_open(at) && !at->resource && at_attach(at) != OK)
		at_error_clear(at); /* only a write needs the resource */
	if (local_is_open(at) && at->resource &&
	    at_resource_read_catalog(at->resource, at->db, stmt, arena, out))
		return true;
	if (!snapshot_of(at)->harmless &&
	    (local_is_open(at) || db_state(at->db) == DB_IN_TX))
		snapshot_of(at)->pending |= SNAPSHOT_BY_CATALOG;
	return false;
}

void snapshot_attach(struct treaty_at *at)
{
	my_of(at->db)->observer = observe_command;
	my_of(at->db)->observer_ctx = at;
	if (!db_is_mariadb(at->db))
		db_set_catalog_reader(at->db, read_catalog_outside, at);
}

static void note_harmless(struct treaty_at *at)
{
	*snapshot_of(at) = (struct snapshot){ .harmless = true,
					      .n_saves = at->local.n_saves };
}

void snapshot_note_text(struct treaty_at *at, const struct sql_script *script)
{
	const struct sql_statement *st = &script->statements[0];

	/* The catalog queries that precede a plain read start the snapshot at the same point. */
	if (is_at_risk(at) && !snapshot_of(at)->early && st->kind == SQL_READ &&
	    subqueries_start_snapshot(
		    sql_text(script, st->span), &at->scripts.options,
		    script->n_statements == 1 &&
			    at->trust.reads != FUNCTION_READS_NOTHING)) {
		note_harmless(at);
		snapshot_of(at)->predicted = true;
	}
}

static int read_scalar(struct work *w, const struct db_stmt *stmt,
		       struct bytes *out)
{
	struct db_result r;
	int rc = db_exec(w->at->db, stmt, w->arena, &r);

	*out = rc == OK && r.n_rows == 1 ? db_value(&r, 0, 0).data : BYTES("");
	return rc;
}

static int read_isolation(struct work *w, bool *lower)
{
	const struct db_stmt stmt = {
		.sql = db_is_mariadb(w->at->db)
			       ? BYTES("SELECT @@tx_isolation LIKE 'READ%' LIMIT 1")
			       : BYTES("SELECT @@transaction_isolation LIKE 'READ%' LIMIT 1"),
		.keep = true,
	};
	const enum isolation_level level = isolation_of(w->at)->level;
	struct bytes answer;
	int rc;

	*lower = level == ISOLATION_LOWER;
	if (level != ISOLATION_SESSION || !w->at->read_committed)
		return OK;
	rc = read_scalar(w, &stmt, &answer);
	*lower = bytes_equal(answer, BYTES("1"));
	return at_db_code(w->at, rc, "reading the isolation level");
}

int snapshot_may_lock_gaps(struct work *w, bool *may)
{
	bool lower;
	const int rc = read_isolation(w, &lower);

	*may = !lower;
	return rc;
}

/* MySQL's monitor lists a transaction only after its first exclusive lock. */
static int enter_monitor(struct work *w)
{
	struct treaty_at *at = w->at;
	struct db_stmt stmt = { 0 };
	struct bytes none;

	if (db_is_mariadb(at->db) || !at_resource_has_home(at->resource))
		return OK;
	stmt.sql = bytes_of(
		at_resource_sql(at->resource)->text[UNDO_HOME_LOCK_GAP]);
	return read_scalar(w, &stmt, &none);
}

/* Whether the server shows that the transaction has no snapshot. Only InnoDB's monitor does,
 * on the line after the transaction's statement. It needs PROCESS. MariaDB omits a
 * transaction that has touched no row. */
static bool lacks_snapshot(struct work *w)
{
	static const char view[] = "\nTrx read view";
	const struct db_stmt id_query = {
		.sql = BYTES("SELECT CAST(CONNECTION_ID() AS BINARY) LIMIT 1")
	};
	const char *report, *own;
	struct db_result r;
	struct bytes id;
	char sql[96];

	if (enter_monitor(w) != OK || read_scalar(w, &id_query, &id) != OK)
		return false;
	(void)snprintf(sql, sizeof sql,
		       "SHOW /* treaty %.*s */ ENGINE INNODB STATUS", SPAN(id));
	if (my_query(my_of(w->at->db), bytes_of(sql), w->arena, &r) != OK ||
	    r.n_rows != 1 || r.n_columns != 3)
		return false;
	report = (const char *)db_value(&r, 0, 2).data.data;
	if (!report || !strstr(report, "END OF INNODB MONITOR OUTPUT") ||
	    strstr(report, "... truncated..."))
		return false;
	own = strstr(report, sql);
	if (own)
		return strncmp(own + strlen(sql), view, strlen(view)) != 0;
	return db_is_mariadb(w->at->db);
}

void snapshot_note_evaluation(struct work *w)
{
	struct treaty_at *at = w->at;
	struct snapshot *s = snapshot_of(at);
	const bool hidden = at->trust.reads != FUNCTION_READS_NOTHING ||
			    at->trust.reads_view;
	bool lower;

	if (hidden && local_is_open(at) && s->harmless && s->predicted) {
		s->predicted = false;
		s->harmless = read_isolation(w, &lower) == OK &&
			      (lower || !lacks_snapshot(w));
	}
	/* The trust options hide what a function or a view does. */
	if (is_at_risk(at) && (hidden || at->local.waived))
		s->pending |= SNAPSHOT_BY_LOOKUP;
}

/* ---- statements after an early start ---- */

/* A retry finds the catalog's answers in the cache, but repeats a lookup. */
static int fail_unverifiable(struct treaty_at *at, unsigned causes)
{
	if (causes & SNAPSHOT_BY_LOOKUP)
		return at_fail(
			at, E_UNSUPPORTED,
			"refused: Treaty started the REPEATABLE READ snapshot to protect an earlier write, so this statement or a function in it might read stale rows; run it before that write, or use READ COMMITTED");
	if (local_is_open(at))
		local_move(at, LOCAL_EV_FAIL);
	return at_fail(
		at, local_is_open(at) ? E_CONFLICT : E_AGAIN,
		"Treaty started the REPEATABLE READ snapshot to read the catalog, so this statement or a function in it might read stale rows; run the transaction again, and avoid this by giving phase two the service's user");
}

/* A query for an order-independent hash of the statement's result. */
static int put_result_digest(struct work *w, struct buf *sql)
{
	const struct db_stmt query = { .sql = sql_text(w->script,
						       w->st->span) };
	struct my_db *m = my_of(w->at->db);
	void *handle;
	size_t n;
	bool kept;
	int rc = my_statement(m, &query, w->arena, &handle, &kept);

	if (rc != OK)
		return rc;
	n = m->transport->describe(handle).n_columns;
	m->transport->close_handle(m, handle);
	buf_put_text(sql, "WITH treaty_s (");
	for (size_t c = 0; c < n; c++)
		buf_printf(sql, "%sc%zu", c ? ", " : "", c);
	buf_put_text(sql, ") AS (");
	buf_put(sql, query.sql);
	buf_put_text(sql,
		     "\n) SELECT CAST(SUM(CAST(CONV(LEFT(SHA2(CONCAT_WS(','");
	for (size_t c = 0; c < n; c++)
		buf_printf(sql,
			   ", IFNULL(SHA2(CAST(c%zu AS BINARY), 256), '-')", c);
	buf_put_text(
		sql,
		"), 256), 15), 16, 10) AS UNSIGNED)) AS BINARY) FROM treaty_s" MY_ALL_ROWS);
	return buf_error(sql);
}

/* In SET, InnoDB locks and reads the current rows of every table, also through views. */
static int compare_with_current(struct work *w, unsigned causes)
{
	const struct db_stmt fetch = { .sql = BYTES(
					       "SELECT @treaty_keys LIMIT 1") };
	const unsigned unrepeatable =
		SQL_IRREVERSIBLE | SQL_SETS_VARIABLE | SQL_WRITES | SQL_RANDOM;
	struct db_stmt stmt = { .params = w->run->params,
				.n_params = w->run->n_params };
	struct bytes current = { 0 }, seen = { 0 }, again = { 0 };
	struct buf digest, set;
	int rc;

	if (work_traits(w, w->st->span) & unrepeatable)
		return fail_unverifiable(w->at, causes);
	buf_init(&digest, &w->arena->as_mem);
	buf_init(&set, &w->arena->as_mem);
	rc = put_result_digest(w, &digest);
	if (rc != OK)
		return at_fail_db(w->at, rc, "running the statement");
	buf_put_text(&set, "SET @treaty_keys = (");
	buf_put(&set, buf_bytes(&digest));
	buf_put_char(&set, ')');
	stmt.sql = buf_bytes(&set);
	rc = buf_error(&set) == OK ? read_scalar(w, &stmt, &current) : E_NOMEM;
	if (rc == OK)
		rc = read_scalar(w, &fetch, &current);
	stmt.sql = buf_bytes(&digest);
	if (rc == OK)
		rc = read_scalar(w, &stmt, &seen);
	if (rc == OK && bytes_equal(seen, current))
		return OK;
	if (rc == OK)
		rc = read_scalar(w, &stmt, &again);
	if (rc == E_INVALID || (rc == OK && !bytes_equal(seen, again)))
		return fail_unverifiable(w->at, causes);
	if (rc != OK)
		return at_fail_db(w->at, rc,
				  "comparing the snapshot with current rows");
	local_move(w->at, LOCAL_EV_FAIL);
	return at_fail(
		w->at, E_CONFLICT,
		"the query's rows have changed since Treaty started the REPEATABLE READ snapshot; run the transaction again");
}

int snapshot_check_isolation(struct work *w)
{
	bool lower;
	int rc = read_isolation(w, &lower);

	if (lower)
		note_harmless(w->at);
	return rc;
}

int snapshot_guard(struct work *w, struct bytes *text)
{
	struct treaty_at *at = w->at;
	const struct snapshot *s = snapshot_of(at);
	/* This statement's own lookups evaluate it under the same locks. */
	const unsigned causes = s->early | (s->pending & SNAPSHOT_BY_CATALOG);
	const bool query = w->st->kind == SQL_READ ||
			   (w->st->kind == SQL_SELECT_LOCK &&
			    !effects_stores_result(w->script, w->st));
	const bool hidden = at->trust.reads != FUNCTION_READS_NOTHING ||
			    at->trust.reads_view;
	const bool selects = at->trust.reads >= FUNCTION_READS_UNKNOWN ||
			     w->st->kind == SQL_CALL;
	struct bytes own;
	struct buf locked;
	unsigned found;
	int rc;

	if (!causes) {
		if (is_at_risk(at) && w->st->kind != SQL_READ &&
		    at->trust.reads == FUNCTION_READS_SNAPSHOT)
			note_harmless(at);
		return OK;
	}
	own = sql_text(w->script, w->st->span);
	found = query ? subqueries_find(own, &at->scripts.options) : 0;
	if (!selects && !found && !(query && hidden))
		return OK;
	rc = snapshot_check_isolation(w);
	if (rc != OK || !(s->early | s->pending))
		return rc;
	if (selects || w->run->elsewhere || !local_is_open(at))
		return fail_unverifiable(at, causes);
	buf_init(&locked, &w->arena->as_mem);
	buf_put(&locked, text->len ? *text : own);
	if (buf_error(&locked) != OK ||
	    subqueries_lock(&locked, &at->scripts.options) != OK)
		return at_no_memory(at);
	if (hidden || (found & SUBQUERIES_IN_LIST) ||
	    subqueries_find(buf_bytes(&locked), &at->scripts.options)) {
		snapshot_of(at)->comparing = true;
		rc = compare_with_current(w, causes);
		snapshot_of(at)->comparing = false;
		return rc;
	}
	*text = buf_bytes(&locked);
	return OK;
}

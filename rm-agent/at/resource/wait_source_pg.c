#include "rm-agent/db/wait_source.h"

#include "base/decimal.h"
#include "base/hash.h"
#include "rm-agent/at/capture/agent/state.h"

enum { WAITER, HOLDER, TRANSACTION, MAY_CANCEL, TABLE, BEGAN };

#define BEGAN_US PG_MICROSECONDS("a.xact_start")

/* The first waiter for a row has its tuple lock, and waits for the holder's transaction. The
 * others wait for that tuple lock, so they get the first one's blockers.
 * pg_blocking_pids() also lists everyone ahead in the queue, which makes n * n / 2 edges. One of
 * those is kept, if no holder is in the way. Any role may run this. */
static const char list_sql[] =
	"WITH lock AS (SELECT *, ROW(locktype, database, relation, page, tuple, virtualxid,"
	" transactionid, classid, objid, objsubid)::text AS tag"
	" FROM pg_catalog.pg_locks WHERE NOT granted OR locktype = 'tuple'),"
	" edge AS (SELECT w.pid, holder, w.virtualtransaction, w.relation,"
	" pg_catalog.rank() OVER (PARTITION BY w.pid ORDER BY CASE WHEN (holder, w.tag) IN"
	" (SELECT pid, tag FROM lock WHERE NOT granted) THEN holder END NULLS FIRST) AS place"
	" FROM lock w LEFT JOIN lock ahead ON ahead.granted AND ahead.tag = w.tag"
	" CROSS JOIN pg_catalog.unnest(pg_catalog.pg_blocking_pids(coalesce(ahead.pid, w.pid))) holder"
	" WHERE NOT w.granted)"
	" SELECT DISTINCT w.pid::text, w.holder::text, w.virtualtransaction,"
	" (pg_catalog.pg_has_role(a.usesysid, 'USAGE')"
	" OR pg_catalog.pg_has_role('pg_signal_backend', 'USAGE') AND NOT r.rolsuper)::text,"
	" CASE WHEN a.datname = pg_catalog.current_database()"
	" THEN coalesce(w.relation, own.relation)::pg_catalog.regclass::text END, " BEGAN_US
	" FROM edge w JOIN pg_catalog.pg_stat_activity a ON a.pid = w.pid"
	" JOIN pg_catalog.pg_roles r ON r.oid = a.usesysid"
	" LEFT JOIN lock own ON own.granted AND own.pid = w.pid"
	" WHERE w.place = 1";

static int list_waits(struct db *db, uint64_t age_ms, struct arena *arena,
		      struct wait_edge **out, size_t *n)
{
	struct db_result r;
	struct wait_edge *edges;
	const int rc = capture_query(db, list_sql, NULL, arena, &r);

	(void)age_ms;
	if (rc != OK)
		return db_error(db)->class == DB_PERMISSION ? E_DENIED : rc;
	edges = arena_array(arena, r.n_rows + 1, sizeof *edges);
	if (!edges)
		return E_NOMEM;
	for (size_t i = 0; i < r.n_rows; i++)
		edges[i] = (struct wait_edge){
			.waiter = decimal_prefix(db_value(&r, i, WAITER).data),
			.holder = decimal_prefix(db_value(&r, i, HOLDER).data),
			.wait = hash_bytes(0,
					   db_value(&r, i, TRANSACTION).data),
			.began_us = decimal_prefix(db_value(&r, i, BEGAN).data),
			.may_cancel =
				bytes_equal(db_value(&r, i, MAY_CANCEL).data,
					    BYTES("true")),
			.table = db_value(&r, i, TABLE).data,
		};
	*out = edges;
	*n = r.n_rows;
	return OK;
}

static int cancel_wait(struct db *db, const struct wait_edge *edge, bool *done)
{
	static const char sql[] =
		"SELECT CASE WHEN pg_catalog.pg_blocking_pids(pid) <> '{}'"
		" AND $2::pg_catalog.text IN ('0', " PG_MICROSECONDS(
			"xact_start") ")"
				      " THEN pg_catalog.pg_cancel_backend(pid)::text END"
				      " FROM pg_catalog.pg_stat_get_activity($1::pg_catalog.text::pg_catalog.int4)";
	char pid[DECIMAL_SIZE], began[DECIMAL_SIZE];
	const struct value params[] = {
		{ VALUE_TEXT, bytes_of(decimal_text(pid, edge->waiter)) },
		{ VALUE_TEXT, bytes_of(decimal_text(began, edge->began_us)) },
	};
	const struct db_stmt stmt = { .sql = bytes_of(sql),
				      .params = params,
				      .n_params = ARRAY_LEN(params) };
	struct db_result r;
	struct arena arena;
	int rc;

	arena_init(&arena, &mem_heap, 0);
	rc = db_exec(db, &stmt, &arena, &r);
	*done = rc == OK && r.n_rows == 1 &&
		bytes_equal(db_value(&r, 0, 0).data, BYTES("true"));
	arena_fini(&arena);
	return rc;
}

const struct wait_source pg_wait_source = { list_waits, cancel_wait };

const char *pg_wait_source_lacks(struct db *db, const char *user)
{
	static const char *const answers[] = { "nothing", "superuser",
					       "pg_signal_backend",
					       "pg_read_all_stats" };
	static const char sql[] =
		"SELECT CASE WHEN pg_catalog.current_setting('is_superuser') = 'on' THEN 0 WHEN rolsuper THEN 1"
		" WHEN pg_catalog.pg_has_role(oid, 'USAGE') THEN 0"
		" WHEN NOT pg_catalog.pg_has_role('pg_signal_backend', 'USAGE') THEN 2"
		" WHEN NOT pg_catalog.pg_has_role('pg_read_all_stats', 'USAGE') THEN 3 ELSE 0 END::text"
		" FROM pg_catalog.pg_roles WHERE rolname = coalesce(nullif($1::pg_catalog.text, ''), session_user)";
	const char *lack = "unknown";
	struct db_result r;
	struct arena arena;

	arena_init(&arena, &mem_heap, 0);
	if (capture_query(db, sql, user ? user : "", &arena, &r) == OK &&
	    r.n_rows == 1) {
		const uint64_t n = decimal_prefix(db_value(&r, 0, 0).data);

		if (n < ARRAY_LEN(answers))
			lack = answers[n == 3 && !db_facts(db).pooled ? 0 : n];
		if (n == 0 && db_facts(db).pooled)
			lack = "nothing_but_tracking";
	}
	arena_fini(&arena);
	return lack;
}

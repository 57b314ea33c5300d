#include "tc/cli/purge/tables.h"

#include "undo/quote.h"

#include <inttypes.h>
#include <time.h>

static const struct purge_layout {
	const char *time;
	const char *key_list;
	const char *key[PURGE_KEY_MAX];
	size_t n_key;
} layouts[] = {
	[PURGE_BARRIER] = { "create_time", "id", { "id" }, 1 },
	[PURGE_RESULTS] = { "create_time",
			    "gid, branch_id, op, barrier_id",
			    { "gid", "branch_id", "op", "barrier_id" },
			    4 },
	[PURGE_CALLS] = { "created", "id", { "id" }, 1 },
};

/* ---- finding ---- */

#define HAS_COLUMNS(n, names)                                                  \
	"count(CASE WHEN col IN (" names ") THEN 1 END) = " #n
#define SHARED     "'gid', 'branch_id', 'op', 'barrier_id', 'create_time'"
#define IS_BARRIER HAS_COLUMNS(7, SHARED ", 'id', 'reason'")
#define IS_RESULTS HAS_COLUMNS(6, SHARED ", 'result'")
#define IS_CALLS HAS_COLUMNS(5, "'id', 'xid', 'request', 'response', 'created'")

static const char pg_columns[] =
	"SELECT n.nspname::text AS sch, c.relname::text AS tab, a.attname::text AS col,"
	" pg_catalog.pg_table_is_visible(c.oid)::int AS on_path"
	" FROM pg_catalog.pg_class c JOIN pg_catalog.pg_namespace n ON n.oid = c.relnamespace"
	" JOIN pg_catalog.pg_attribute a ON a.attrelid = c.oid"
	" WHERE c.relkind IN ('r', 'p') AND NOT c.relispartition AND c.relpersistence <> 't'";

/* MariaDB's catalog would group names that differ only in case. */
static const char my_columns[] =
	"SELECT CAST(table_schema AS BINARY) AS sch, CAST(table_name AS BINARY) AS tab,"
	" column_name AS col, table_schema = DATABASE() AS on_path FROM information_schema.columns";

static bool holds_results_of(const struct purge_table *t,
			     const struct purge_table *barrier)
{
	const size_t len = strlen(barrier->full_name);

	return t->kind == PURGE_RESULTS && barrier->kind == PURGE_BARRIER &&
	       strncmp(t->full_name, barrier->full_name, len) == 0 &&
	       strcmp(t->full_name + len, "_result") == 0;
}

int purge_find_tables(struct db *db, bool all_databases, struct arena *arena,
		      struct purge_tables *out)
{
	struct purge_table *items;
	struct db_result r;
	struct buf sql;
	int rc;

	buf_init(&sql, &arena->as_mem);
	buf_printf(
		&sql,
		"SELECT * FROM (SELECT CASE WHEN %s THEN %d WHEN %s THEN %d WHEN %s THEN %d END AS kind,"
		" sch, tab, max(on_path) AS on_path FROM (%s%s) c GROUP BY sch, tab) t"
		" WHERE kind IS NOT NULL ORDER BY sch, kind, tab",
		IS_BARRIER, PURGE_BARRIER, IS_RESULTS, PURGE_RESULTS, IS_CALLS,
		PURGE_CALLS, db_pg(db) ? pg_columns : my_columns,
		db_pg(db) || all_databases
			? ""
			: " WHERE table_schema = DATABASE()");
	rc = db_exec_text(db, &sql, arena, &r);
	if (rc != OK)
		return rc;
	items = arena_array(arena, r.n_rows + 1, sizeof *items);
	for (size_t i = 0; i < r.n_rows; i++) {
		struct purge_table *t = &items[i];
		const uint64_t kind = value_number(db_value(&r, i, 0));
		struct buf name;

		REQUIRE(kind < ARRAY_LEN(layouts));
		t->kind = (enum purge_kind)kind;
		t->schema = db_value(&r, i, 1).data;
		t->name = db_value(&r, i, 2).data;
		t->is_visible = value_number(db_value(&r, i, 3)) == 1;
		buf_init(&name, &arena->as_mem);
		buf_printf(&name, "%.*s.%.*s", SPAN(t->schema), SPAN(t->name));
		t->full_name = buf_text(&name);
		for (size_t k = 0; k < i; k++)
			if (holds_results_of(t, &items[k]))
				t->barrier = &items[k];
	}
	*out = (struct purge_tables){ items, r.n_rows };
	return OK;
}

/* ---- counting ---- */

static int query_number(struct db *db, const struct buf *sql,
			struct arena *arena, uint64_t *n)
{
	struct db_result r;
	const int rc = db_exec_text(db, sql, arena, &r);

	if (rc == OK)
		*n = value_number(db_value(&r, 0, 0));
	return rc;
}

bool purge_is_default(const struct purge_table *t)
{
	const struct purge_table *named = t->barrier ? t->barrier : t;

	return named->kind != PURGE_RESULTS && named->is_visible &&
	       (bytes_equal(named->name, BYTES("barrier")) ||
		bytes_equal(named->name, BYTES("treaty_calls")));
}

int purge_read_clock(struct db *db, struct arena *arena, uint64_t *now_s)
{
	struct buf sql;

	buf_init(&sql, &arena->as_mem);
	buf_put_text(&sql,
		     db_pg(db)
			     ? "SELECT floor(extract(epoch FROM now()))::bigint"
			     : "SELECT UNIX_TIMESTAMP()");
	return query_number(db, &sql, arena, now_s);
}

/* On MySQL the barrier writes UTC into a DATETIME, and db_open()'s session is in UTC. */
static void put_cutoff(struct buf *sql, struct db *db,
		       const struct purge_table *t, uint64_t before_s)
{
	const time_t before = (time_t)before_s;
	char text[32] = "";
	struct tm utc;

	if (t->kind == PURGE_CALLS) {
		buf_printf(sql, "%" PRIu64, before_s);
		return;
	}
	if (gmtime_r(&before, &utc))
		(void)strftime(text, sizeof text, "%Y-%m-%d %H:%M:%S", &utc);
	buf_printf(sql, "'%s%s'", text, db_pg(db) ? "+00" : "");
}

int purge_count(struct db *db, const struct purge_table *t, uint64_t before_s,
		struct arena *arena, uint64_t *n)
{
	struct buf sql;

	buf_init(&sql, &arena->as_mem);
	buf_put_text(&sql, "SELECT count(*) FROM ");
	quote_table(&sql, db_dialect(db), t->schema, t->name);
	buf_printf(&sql, " WHERE %s < ", layouts[t->kind].time);
	put_cutoff(&sql, db, t, before_s);
	return query_number(db, &sql, arena, n);
}

/* ---- deleting ---- */

int purge_prepare_session(struct db *db)
{
	/* A strict proxy needs this mark, and a server does not know the variable. */
	const int rc = db_command(db, "SET treaty_xid = ''");

	return db_state(db) == DB_GONE ? rc : OK;
}

/* Appends the table and its WHERE clause. Without the hint, MySQL may sort all old rows for each
 * portion, or scan a small table and lock the rows and gaps that services need. */
static void put_where_old(struct buf *sql, struct db *db,
			  const struct purge_table *t, uint64_t before_s)
{
	quote_table(sql, db_dialect(db), t->schema, t->name);
	buf_printf(sql, "%s WHERE %s < ",
		   db_pg(db) ? "" : " FORCE INDEX (PRIMARY)",
		   layouts[t->kind].time);
	put_cutoff(sql, db, t, before_s);
}

/* Takes no row lock. The cursor spares it the dead rows of earlier portions. */
static int select_old_keys(struct db *db, const struct purge_table *t,
			   uint64_t before_s, const struct purge_cursor *cursor,
			   struct arena *arena, struct db_result *keys)
{
	const struct purge_layout *l = &layouts[t->kind];
	struct value params[1 + PURGE_KEY_MAX] = { cursor->key[0] };
	struct db_stmt stmt = { .params = params };
	struct buf sql;

	buf_init(&sql, &arena->as_mem);
	buf_printf(&sql, "SELECT %s FROM ", l->key_list);
	put_where_old(&sql, db, t, before_s);
	if (cursor->has_key) {
		/* MySQL makes no index range of a row comparison alone. */
		buf_printf(&sql, " AND %s >= ", l->key[0]);
		quote_param_as(&sql, db_dialect(db), NULL, ++stmt.n_params);
		buf_printf(&sql, " AND (%s) > (", l->key_list);
		for (size_t i = 0; i < l->n_key; i++) {
			params[stmt.n_params++] = cursor->key[i];
			quote_param_as(&sql, db_dialect(db), NULL,
				       stmt.n_params);
			buf_put_text(&sql, i + 1 < l->n_key ? ", " : ")");
		}
	}
	buf_printf(&sql, " ORDER BY %s LIMIT %d", l->key_list,
		   PURGE_PORTION_ROWS);
	stmt.sql = buf_bytes(&sql);
	return db_exec(db, &stmt, arena, keys);
}

/* Checks the age again: after another purge, a new row may have taken the key. */
static int delete_keys(struct db *db, const struct purge_table *t,
		       uint64_t before_s, const struct db_result *keys,
		       struct arena *arena, struct db_result *out)
{
	const struct purge_layout *l = &layouts[t->kind];
	struct db_stmt stmt = { .params = keys->values };
	const bool as_values = db_pg(db) && l->n_key > 1;
	const bool as_list = as_values || l->n_key == 1;
	struct buf sql;

	buf_init(&sql, &arena->as_mem);
	buf_put_text(&sql, "DELETE ");
	if (!db_pg(db)) /* only this form takes a hint */
		quote_table(&sql, DIALECT_MYSQL, t->schema, t->name);
	buf_put_text(&sql, " FROM ");
	put_where_old(&sql, db, t, before_s);
	/* Each form is one that the server turns into index lookups. */
	if (as_list)
		buf_printf(&sql, " AND (%s) IN (%s", l->key_list,
			   as_values ? "VALUES " : "");
	else
		buf_put_text(&sql, " AND (");
	for (size_t row = 0; row < keys->n_rows; row++) {
		if (row > 0)
			buf_put_text(&sql, as_list ? ", " : " OR ");
		buf_put_char(&sql, '(');
		for (size_t i = 0; i < l->n_key; i++) {
			if (i > 0)
				buf_put_text(&sql, as_list ? ", " : " AND ");
			if (!as_list)
				buf_printf(&sql, "%s = ", l->key[i]);
			quote_param_as(&sql, db_dialect(db), NULL,
				       ++stmt.n_params);
		}
		buf_put_char(&sql, ')');
	}
	buf_put_char(&sql, ')');
	/* PostgreSQL would otherwise join the list with all old rows. */
	if (as_values)
		buf_printf(&sql, " AND %s BETWEEN $1 AND $%zu", l->key[0],
			   stmt.n_params - l->n_key + 1);
	stmt.sql = buf_bytes(&sql);
	return db_exec(db, &stmt, arena, out);
}

int purge_portion(struct db *db, const struct purge_table *t, uint64_t before_s,
		  struct arena *arena, struct purge_cursor *cursor)
{
	struct db_result keys, deleted;
	int rc = select_old_keys(db, t, before_s, cursor, arena, &keys);

	if (rc != OK)
		return rc;
	if (keys.n_rows == 0) {
		cursor->is_done = true;
		return OK;
	}
	rc = db_begin(db);
	/* LOCAL, because a pooler may give this session to a service. */
	if (rc == OK && db_pg(db))
		rc = db_command(db, "SET LOCAL treaty.strict = off");
	if (rc == OK)
		rc = delete_keys(db, t, before_s, &keys, arena, &deleted);
	if (rc != OK)
		return db_rollback(db) == OK ? rc : E_CLOSED;
	rc = db_commit(db);
	if (rc != OK)
		return rc;
	for (size_t i = 0; i < layouts[t->kind].n_key; i++)
		cursor->key[i] = db_value(&keys, keys.n_rows - 1, i);
	cursor->has_key = true;
	cursor->is_done = keys.n_rows < PURGE_PORTION_ROWS;
	cursor->deleted += deleted.affected;
	return OK;
}

#include "rm-agent/at/postgres/duplicate.h"

#include "base/bytes.h"
#include "rm-agent/at/image/image_read.h"
#include "rm-agent/at/session/error_field.h"
#include "rm-agent/at/session/scan_keys.h"
#include "rm-agent/at/session/wait.h"
#include "rm-agent/at/text/splits.h"

/* A row for each key column of the index $2 in the schema $1: its expression, and the predicate. */
static const char index_sql[] =
	"SELECT pg_catalog.pg_get_indexdef(c.oid, k, false),"
	" COALESCE(pg_catalog.pg_get_expr(i.indpred, i.indrelid), 'true')"
	" FROM pg_catalog.pg_class c JOIN pg_catalog.pg_namespace n ON n.oid = c.relnamespace"
	" JOIN pg_catalog.pg_index i ON i.indexrelid = c.oid,"
	" pg_catalog.generate_series(1, i.indnkeyatts) k"
	" WHERE n.nspname = $1::pg_catalog.text AND c.relname = $2::pg_catalog.text ORDER BY k";

/* In each language, the detail has "(columns)=(values)". .data NULL: this one has not. */
static struct bytes reported_values(struct bytes detail)
{
	const uint8_t *start =
		detail.len ? memmem(detail.data, detail.len, ")=(", 3) : NULL;
	const uint8_t *end =
		start ? memrchr(detail.data, ')', detail.len) : NULL;

	return end && end > start
		       ? (struct bytes){ start + 3, (size_t)(end - start) - 3 }
		       : (struct bytes){ 0 };
}

static int read_aside(struct work *w, const struct db_stmt *stmt,
		      struct db_result *out)
{
	struct db_error error;

	return at_resource_read_committed(w->at->resource, stmt, w->arena, out,
					  &error);
}

/* Adds the row that has these values in the index. */
static int read_row_by_values(struct work *w, const struct db_result *index,
			      const struct bytes *values, struct image *rows)
{
	struct value *params =
		arena_array(w->arena, index->n_rows, sizeof *params);
	struct db_stmt stmt = { .params = params, .n_params = index->n_rows };
	struct db_result r;
	struct buf sql;
	int rc;

	buf_init(&sql, &w->arena->as_mem);
	buf_put_text(&sql, "SELECT ");
	image_sql_list(&sql, w->target, BYTES(""));
	image_sql_from(&sql, w->target);
	buf_printf(&sql, "(%.*s)", SPAN(db_value(index, 0, 1).data));
	for (size_t i = 0; params && i < index->n_rows; i++) {
		const struct bytes column = db_value(index, i, 0).data;
		const bool may_be_null = bytes_equal(values[i], BYTES("null"));

		params[i] = (struct value){ VALUE_TEXT,
					    arena_bytes(w->arena, values[i]) };
		if (may_be_null)
			buf_printf(
				&sql,
				" AND COALESCE((%.*s)::pg_catalog.text, 'null') = $%zu",
				SPAN(column), i + 1);
		else
			buf_printf(&sql, " AND (%.*s) = $%zu", SPAN(column),
				   i + 1);
	}
	buf_put_text(&sql, " LIMIT 2");
	if (!params || buf_error(&sql) != OK)
		return E_NOMEM;
	stmt.sql = buf_bytes(&sql);
	rc = read_aside(w, &stmt, &r);
	return rc == OK ? image_read_result(w->at, w->target, &r, rows) : rc;
}

/* False if the row cannot be looked up. */
static bool find_duplicated_row(struct work *w, struct image *rows)
{
	const struct value names[] = {
		{ VALUE_TEXT, error_field(w->at->db, w->arena, 's') },
		{ VALUE_TEXT, error_field(w->at->db, w->arena, 'n') }
	};
	const struct db_stmt stmt = { .sql = bytes_of(index_sql),
				      .params = names,
				      .n_params = ARRAY_LEN(names),
				      .keep = true };
	const struct bytes values =
		reported_values(error_field(w->at->db, w->arena, 'D'));
	struct db_result index;
	struct splits splits;
	bool has_looked = false;

	if (!values.data || w->target->table->n_key == 0 ||
	    read_aside(w, &stmt, &index) != OK ||
	    splits_find(&splits, w->arena, values, ", ", index.n_rows) != OK)
		return false;
	/* A wrong split may be no value of its column's type. */
	for (size_t i = 0; i < splits.n; i++)
		has_looked |=
			read_row_by_values(w, &index,
					   &splits.parts[i * index.n_rows],
					   rows) == OK;
	return has_looked;
}

/* Whether the duplicate may be among the local transaction's rows, which no other session sees. */
static bool may_duplicate_own_row(const struct work *w)
{
	const struct sql_statement *st = w->st;
	const struct record *r = &w->at->local.record;

	/* Outside a global transaction, earlier writes have left no images. */
	if (w->at->is_guarded && local_is_open(w->at))
		return true;
	for (size_t i = 0; !w->at->is_guarded && i < r->n_items; i++)
		if (table_equal(r->items[i].after.table, w->target->table))
			return true;
	if (st->n_withs > 0 || w->at->local.waived || w->run->request.repeats)
		return true;
	return st->kind == SQL_UPDATE ? w->before.n_rows != 1 : st->n_rows != 1;
}

static int check_rows_decided(struct work *w, const struct image *rows,
			      uint64_t began_us, struct agent_conflict *c)
{
	struct treaty_at *at = w->at;
	const uint64_t lock_wait_ms = at_lock_wait_ms(at);
	/* In autocommit the caller waits, and repeats the statement. */
	const uint64_t wait_ms = !local_is_open(at) ? 0
				 : lock_wait_ms < EXPLICIT_WAIT_MS
					 ? lock_wait_ms
					 : EXPLICIT_WAIT_MS;
	struct lock_keys k = { 0 };
	int rc = local_lock_keys(at, w->arena, &k);

	if (rc == OK)
		rc = lock_keys_add(&k, rows);
	k.n_shared = k.n;
	if (rc == OK)
		rc = local_keep_keys(at, &k);
	lock_keys_fini(&k);
	if (rc != OK)
		return at_no_memory(at);
	rc = at_check_keys(at, w->tx, OWN_LOCKS_PASS, k.keys, k.n, k.n, wait_ms,
			   c);
	if (rc != OK)
		return at_fail_conflict(at, rc, c);
	return at_undo_is_older(c->undo_age_us, began_us) ? OK : E_AGAIN;
}

/* No other session sees the duplicate. So it is the local transaction's own, unless a rollback has
 * just removed it. */
static int check_table_decided(struct work *w, uint64_t began_us,
			       struct agent_conflict *c)
{
	struct treaty_at *at = w->at;
	const struct table *t = w->target->table;
	struct lock_keys k = { 0 };
	int rc = local_lock_keys(at, w->arena, &k);

	if (rc == OK)
		rc = w->target->cat.partitioned
			     ? scan_keys_add_server(&k)
			     : scan_keys_add_table(&k, t->schema, t->name);
	if (rc == OK)
		rc = local_keep_keys(at, &k);
	lock_keys_fini(&k);
	if (rc != OK)
		return at_no_memory(at);
	rc = at_check_keys(at, w->tx, OWN_LOCKS_PASS, at->local.keys, 1, 1,
			   at->opt.lock_wait_ms, c);
	if (rc != OK)
		return at_fail_conflict(at, rc, c);
	return at_undo_is_older(c->undo_age_us, began_us) ? OK : E_AGAIN;
}

static int await_all_holders(struct work *w, struct agent_conflict *c)
{
	struct treaty_at *at = w->at;
	int rc = local_keep_whole_key(at);

	if (rc != OK)
		return rc;
	rc = at_check_keys(at, w->tx, OWN_LOCKS_PASS, at->local.keys, 1, 0,
			   at->opt.lock_wait_ms, c);
	return rc == OK ? OK : at_fail_conflict(at, rc, c);
}

int duplicate_check(struct work *w, uint64_t began_us,
		    struct agent_conflict *conflict)
{
	struct treaty_at *at = w->at;
	struct image rows;
	int rc;

	if (!w->failed || !at->link.treatyd || !w->target ||
	    w->target->cat.temporary ||
	    strcmp(db_error(at->db)->sqlstate, "23505") != 0 ||
	    !(w->target->cat.partitioned ||
	      bytes_equal(error_field(w->at->db, w->arena, 't'),
			  w->target->table->name)))
		return OK;
	image_init(&rows, w->arena, w->target->table);
	if (!find_duplicated_row(w, &rows))
		return await_all_holders(w, conflict);
	if (rows.n_rows > 0)
		rc = check_rows_decided(w, &rows, began_us, conflict);
	else
		rc = may_duplicate_own_row(w)
			     ? check_table_decided(w, began_us, conflict)
			     : E_AGAIN;
	return rc != E_AGAIN
		       ? rc
		       : at_fail(at, rc,
				 "the statement of %s has met a duplicate key in %.*s, whose row may have been rolled back since; the local transaction is rolled back, run it again",
				 at_name_of(at, w->tx),
				 SPAN(w->target->table->name));
}

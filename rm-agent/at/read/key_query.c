#include "rm-agent/at/read/key_query.h"

#include "rm-agent/at/lookup/inserted.h"
#include "rm-agent/at/read/effects.h"
#include "rm-agent/at/read/lock_rows.h"
#include "rm-agent/at/text/subqueries.h"
#include "sqlparse/traits.h"

static bool needs_one_row(const struct sql_statement *locker)
{
	return locker->in_exists && !locker->grouped &&
	       !locker->offset.span.len;
}

static bool begins_within(struct sql_span part, struct sql_span whole)
{
	return part.at >= whole.at && part.at < whole.at + whole.len;
}

/* An EXISTS may refer to the statement's tables, so its key query runs for each of their
 * rows. Under LIMIT, that would lock rows which the statement does not reach. */
static bool runs_per_row(const struct sql_statement *st,
			 const struct sql_statement *locker)
{
	if (!needs_one_row(locker) || !st->from.span.len || st->limit.span.len)
		return false;
	return begins_within(locker->span, st->select_list) ||
	       begins_within(locker->span, st->where.span);
}

int key_query_check(struct work *w, const struct sql_statement *locker,
		    unsigned *traits)
{
	const unsigned harmless =
		SQL_QUERIES | SQL_READS_TIMESTAMP | SQL_READS_VARIABLE;
	const struct sql_statement *queries[] = {
		locker, runs_per_row(w->st, locker) ? w->st : locker
	};
	bool calls = false, lasting = false;
	int rc = OK;

	if (lock_rows_skips(locker) ||
	    (!locker->grouped && !needs_one_row(locker) &&
	     (locker->limit.span.len || locker->offset.span.len)))
		return at_fail(
			w->at, E_UNSUPPORTED,
			"refused: LIMIT or SKIP LOCKED chooses the rows that a subquery or aggregate locks; lock them in a separate SELECT");
	for (size_t i = 0; i < ARRAY_LEN(queries); i++) {
		const struct sql_statement *q = queries[i];

		*traits |= work_traits(w, q->with) |
			   work_traits(w, q->from.span) |
			   work_traits(w, q->where.span);
		calls |= q->with.len ||
			 ((q->from.flags | q->where.flags) & SQL_HAS_CALL);
	}
	if (*traits & SQL_READS_VARIABLE)
		*traits |= sql_traits(w->script, w->st->span) &
			   (SQL_SETS_VARIABLE | SQL_SETS_INSERT_ID);
	if (calls)
		rc = effects_outlast_rollback(w, &lasting);
	if (rc != OK || !(lasting || (*traits & ~harmless)))
		return rc;
	return at_fail(
		w->at, E_UNSUPPORTED,
		"refused: a volatile condition chooses the rows that a subquery or aggregate locks; lock them in a separate SELECT");
}

static void put_clause(struct buf *sql, struct sql_binds *binds,
		       const struct work *w, const char *keyword,
		       struct sql_span span)
{
	if (span.len > 0)
		inserted_put_span(w, sql, binds, keyword, span);
}

/* Appends OR and the statement's condition, in which the EXISTS `only` (NULL: each one that
 * locks) finds nothing. Under NOT, a locked row keeps its outer row out of the result. */
static void put_condition_without(struct buf *sql, struct sql_binds *binds,
				  const struct work *w,
				  const struct sql_statement *only)
{
	struct sql_span rest = w->st->where.span;

	buf_put_text(sql, " OR");
	for (size_t i = 0; i < w->st->n_lockers; i++) {
		const struct sql_span query = w->st->lockers[i].span;

		if (!w->st->lockers[i].in_exists ||
		    !begins_within(query, rest) ||
		    (only && only->span.at != query.at))
			continue;
		put_clause(sql, binds, w, " ",
			   (struct sql_span){ rest.at, query.at - rest.at });
		buf_put_text(sql, w->at->server->no_rows);
		rest.len -= query.at + query.len - rest.at;
		rest.at = query.at + query.len;
	}
	put_clause(sql, binds, w, " ", rest);
}

/* The statement will read current rows too; see snapshot_guard(). */
static void avoid_early_snapshot(struct treaty_at *at, struct buf *sql)
{
	if (BACKEND(at, watches, at) == WATCH_READS && buf_error(sql) == OK &&
	    subqueries_lock(sql, &at->scripts.options) != OK)
		sql->error = E_NOMEM;
}

int key_query_run(struct work *w, const struct sql_statement *locker,
		  struct locked_table *tables, size_t n)
{
	struct treaty_at *at = w->at;
	const unsigned long long too_many = at->opt.rows_max + 1ULL;
	const bool per_row = runs_per_row(w->st, locker);
	/* On PostgreSQL a plain read sees the rows as the statement locks them. */
	const bool locks = at->server->snapshot_reads || needs_one_row(locker);
	struct db_stmt stmt = { 0 };
	struct sql_binds binds;
	struct db_result r;
	struct buf sql;
	size_t n_keys = 0;
	int rc;

	buf_init(&sql, &w->arena->as_mem);
	inserted_binds_init(w, &binds);
	put_clause(&sql, &binds, w, "", locker->with);
	buf_put_text(&sql, per_row ? " SELECT DISTINCT (SELECT " : " SELECT ");
	key_column_put(&sql, tables, n);
	put_clause(&sql, &binds, w, " FROM ",
		   locker->table_word.len ? locker->target.span
					  : locker->from.span);
	put_clause(&sql, &binds, w, " WHERE ", locker->where.span);
	buf_printf(&sql, " LIMIT %llu", needs_one_row(locker) ? 1 : too_many);
	for (size_t i = 0; locks && i < locker->n_locks; i++)
		put_clause(&sql, &binds, w, " ", locker->locks[i].span);
	if (per_row) {
		put_clause(&sql, &binds, w, ") FROM ", w->st->from.span);
		put_clause(&sql, &binds, w, " WHERE ", w->st->where.span);
		if (begins_within(locker->span, w->st->where.span)) {
			put_condition_without(&sql, &binds, w, locker);
			if (w->st->n_lockers > 1)
				put_condition_without(&sql, &binds, w, NULL);
		}
		buf_printf(&sql, " LIMIT %llu",
			   too_many + 1); /* one may be NULL */
	}
	avoid_early_snapshot(at, &sql);
	rc = inserted_bind(w, &sql, &binds, &stmt);
	if (rc != OK)
		return rc;
	BACKEND_DO(at, before_evaluation, w);
	rc = db_exec(at->db, &stmt, w->arena, &r);
	if (rc != OK)
		return at_fail_db(at, rc,
				  "reading the keys of the locked rows");
	for (size_t i = 0; i < r.n_rows; i++)
		if (r.values[i].type != VALUE_NULL)
			r.values[n_keys++] = r.values[i];
	r.n_rows = n_keys;
	if (n_keys >= too_many)
		return at_fail(
			at, E_LIMIT,
			"the statement locks more rows than .rows_max allows (%u)",
			at->opt.rows_max);
	return key_column_read(w, &r, tables, n);
}

int key_query_next(struct work *w, const struct sql_statement *st,
		   struct bytes condition, size_t limit, bool locks,
		   struct locked_table *tables, size_t n)
{
	const unsigned harmless =
		SQL_QUERIES | SQL_READS_TIMESTAMP | SQL_READS_VARIABLE;
	struct db_stmt stmt = { 0 };
	struct sql_binds binds;
	struct db_result r;
	struct buf sql;
	int rc;

	if (st->table_word.len || st->order_position_max > 0 ||
	    ((work_traits(w, st->with) | work_traits(w, st->from.span) |
	      work_traits(w, st->where.span) |
	      work_traits(w, st->order_by.span)) &
	     ~harmless))
		return E_UNSUPPORTED;
	buf_init(&sql, &w->arena->as_mem);
	inserted_binds_init(w, &binds);
	put_clause(&sql, &binds, w, "", st->with);
	/* ORDER BY may name an alias of the select list. */
	buf_put_text(&sql, " SELECT ");
	if (st->order_by.span.len && st->select_list.len &&
	    !(work_traits(w, st->select_list) & ~harmless)) {
		put_clause(&sql, &binds, w, "", st->select_list);
		buf_put_text(&sql, ", ");
	}
	key_column_put(&sql, tables, n);
	put_clause(&sql, &binds, w, " FROM ", st->from.span);
	buf_printf(&sql, " WHERE %.*s", SPAN(condition));
	put_clause(&sql, &binds, w, " AND (", st->where.span);
	buf_put_text(&sql, st->where.span.len ? ")" : "");
	if (limit > 0) {
		put_clause(&sql, &binds, w, " ORDER BY ", st->order_by.span);
		buf_printf(&sql, " LIMIT %zu", limit);
	} else {
		put_clause(&sql, &binds, w, " ", st->tail);
		put_clause(&sql, &binds, w, " ", st->late_tail);
	}
	for (size_t i = 0; locks && i < st->n_locks; i++)
		put_clause(&sql, &binds, w, " ", st->locks[i].span);
	if (limit == 0)
		avoid_early_snapshot(w->at, &sql);
	rc = inserted_bind(w, &sql, &binds, &stmt);
	if (rc != OK)
		return rc;
	BACKEND_DO(w->at, before_evaluation, w);
	rc = db_exec(w->at->db, &stmt, w->arena, &r);
	if (rc != OK)
		return at_fail_db(w->at, rc,
				  "reading the keys of the next rows");
	for (size_t i = 0; i < r.n_rows; i++)
		r.values[i] = db_value(&r, i, r.n_columns - 1);
	r.n_columns = 1;
	return key_column_read(w, &r, tables, n);
}

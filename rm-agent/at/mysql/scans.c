#include "rm-agent/at/mysql/scans.h"

#include "base/hash.h"
#include "base/os/clock.h"
#include "base/wire/marks.h"
#include "rm-agent/at/mysql/snapshot.h"
#include "rm-agent/at/read/named_rows.h"
#include "rm-agent/at/session/row_marks.h"
#include "rm-agent/at/session/scan_keys.h"
#include "rm-agent/db/driver.h"
#include "rm-agent/db/read_tables.h"
#include "undo/quote.h"

int scans_init(struct scans *s, struct work *w, size_t n_tables,
	       struct lock_keys *keys, struct statement_check *check)
{
	*s = (struct scans){ .tables = arena_array(w->arena, n_tables + 1,
						   sizeof *s->tables),
			     .keys = keys,
			     .check = check };
	return s->tables ? OK : at_no_memory(w->at);
}

/* ---- views, functions and triggers ---- */

static int find_read_marks(struct scans *s, struct work *w,
			   enum table_reader reader, struct bytes schema,
			   struct bytes name, struct shared_facts *out)
{
	struct read_tables tables;
	size_t n = 0;
	int rc;

	*out = (struct shared_facts){ .true_ms = snapshot_oldest_ms(w->at),
				      .ddl_count = w->at->targets.ddl_count };
	rc = read_tables_find(w->at->db, w->arena, reader, schema, name,
			      &tables);
	if (rc != OK)
		return at_fail_db(w->at, rc, "asking which tables are read");
	out->reads_server = tables.is_incomplete;
	for (size_t i = 0; i < tables.n && !out->reads_server; i++) {
		struct table_marks marks;

		if (scan_keys_find_table(s->keys, tables.items[i].schema,
					 tables.items[i].name, &marks) != OK)
			return at_no_memory(w->at);
		out->read_marks[n++] = marks.own;
		out->read_marks[n] = marks.seata;
		n += marks.seata != 0;
		out->reads_server = n + 2 > READ_MARKS_MAX;
	}
	return OK;
}

static int add_reader(struct scans *s, struct work *w, enum table_reader reader,
		      struct bytes schema, struct bytes name)
{
	const enum shared_kind kind =
		(enum shared_kind)((int)SHARED_READER + (int)reader);
	struct targets *targets = &w->at->targets;
	struct shared_facts facts;
	int rc = OK;

	if (!targets_find_facts(targets, w->at->db, kind, schema, name,
				&facts)) {
		rc = find_read_marks(s, w, reader, schema, name, &facts);
		if (rc != OK)
			return rc;
		targets_put_facts(targets, kind, schema, name, &facts);
	}
	if (!facts.reads_server && !facts.read_marks[0])
		return OK;
	s->is_any = s->is_wide = true;
	s->is_hidden |= reader != READER_VIEW || w->at->trust.calls_stored;
	rc = facts.reads_server ? scan_keys_add_server(s->keys)
				: scan_keys_add_any(s->keys, facts.read_marks,
						    READ_MARKS_MAX);
	return rc == OK ? OK : at_no_memory(w->at);
}

int scans_add_calls(struct scans *s, struct work *w)
{
	int rc = OK;

	for (size_t i = 0; rc == OK && i < w->st->n_calls; i++) {
		const struct sql_call *call = &w->st->calls[i];

		if (trust_call_may_read(w->at, call))
			rc = add_reader(s, w, READER_ROUTINE, call->schema.text,
					call->name.text);
	}
	return rc;
}

/* A trigger with a query counts as one that may write, so the application has accepted it. */
bool scans_has_reading_trigger(const struct target *target)
{
	return target && named_rows_has_reason(target, CATALOG_WHY_TRIGGER);
}

int scans_add_triggers(struct scans *s, struct work *w,
		       const struct table *table)
{
	return add_reader(s, w, READER_TRIGGERS, table->schema, table->name);
}

/* ---- filters ---- */

static const bool *find_indexed(struct work *w)
{
	const struct catalog_table *c = &w->target->cat;
	bool *is = arena_array(w->arena, c->table->n_columns + 1, sizeof *is);

	if (is && c->table->n_key > 0)
		is[c->table->key[0]] = true;
	for (size_t i = 0; is && i < c->n_uniques; i++)
		is[c->uniques[i].columns[0]] = true;
	for (size_t i = 0; is && i < c->n_links; i++)
		if (c->links[i].refers && c->links[i].n > 0)
			is[c->links[i].ours[0]] = true;
	return is;
}

int scans_note_table(struct scans *s, struct work *w,
		     const struct sql_table *table, struct equalities *e,
		     bool is_named)
{
	struct scanned_table *t = &s->tables[s->n++];

	*t = (struct scanned_table){
		.reference = table,
		.table = table_copy(w->arena, w->target->table),
		.is_named = is_named,
		.is_view = named_rows_has_reason(w->target,
						 CATALOG_WHY_NOT_A_TABLE),
		.is_indexed = find_indexed(w),
	};
	equalities_add_joins(e, table);
	if (!t->table || !t->is_indexed || e->error != OK)
		return at_no_memory(w->at);
	if (t->is_view)
		return OK;
	if (w->st->kind == SQL_READ && !s->mentions) {
		s->mentions = arena_alloc(w->arena, sizeof *s->mentions);
		if (!s->mentions)
			return at_no_memory(w->at);
		mentions_find(s->mentions, &e->scan,
			      tokens_find(&e->scan.all, w->st->span.at));
	}
	t->mentions = s->mentions;
	t->n_joins = e->n_joins;
	memcpy(t->joins, e->joins, sizeof t->joins);
	return table_scan_filter_by_constants(t, w, e);
}

static bool choose_coarse(struct scans *s, const struct work *w,
			  const struct scanned_table *t)
{
	const size_t slot = hash_bytes(0, t->table->name) % BUSY_TABLE_SLOTS;

	if (!s->check->may_be_coarse ||
	    clock_ms() < w->at->waits.busy_until_ms[slot] ||
	    !wait_keys_may_repeat(w))
		return false;
	s->check->coarse_slots |= UINT32_C(1) << slot;
	return true;
}

bool scans_skip_lookup(struct scans *s, const struct work *w)
{
	struct scanned_table *t = &s->tables[s->n - 1];

	t->skips_lookup = t->n_filters > 0 && choose_coarse(s, w, t);
	return t->skips_lookup;
}

/* ---- joins ---- */

static bool is_repeatable(const struct treaty_at *at)
{
	return isolation_of(at)->level == ISOLATION_SESSION &&
	       !at->read_committed;
}

bool scans_need_early_joins(const struct work *w)
{
	return w->st->n_reads > 1 && !work_writes(w) &&
	       !(local_is_open(w->at) && is_repeatable(w->at));
}

static bool is_locked_by(const struct sql_statement *query,
			 const struct sql_table *table)
{
	for (size_t i = 0; i < query->n_locked; i++)
		if (query->locked[i].span.at == table->span.at)
			return true;
	return false;
}

enum source_view { SOURCE_UNSEEN, SOURCE_PLAIN, SOURCE_LOCKED };

/* How a query sees the source as the statement does, without harm: it must not start a snapshot
 * early, nor lock a table for want of an index. */
static int choose_source_view(struct work *w,
			      const struct scanned_table *source,
			      enum source_view *out)
{
	const struct sql_statement *st = w->st;
	const struct snapshot *snapshot = snapshot_of(w->at);
	bool is_locked = work_writes(w) || is_locked_by(st, source->reference);
	bool keeps_snapshot = local_is_open(w->at), has_index = false;
	int rc = OK;

	*out = SOURCE_UNSEEN;
	for (size_t i = 0; i < st->n_lockers; i++)
		is_locked |= is_locked_by(&st->lockers[i], source->reference);
	for (size_t i = 0; i < source->n_filters; i++)
		has_index |= source->is_indexed[source->filters[i].column];
	if (snapshot->early || st->kind == SQL_SESSION ||
	    (work_writes(w) && (!is_repeatable(w->at) ||
				sql_same_name(SQL_MYSQL, source->table->name,
					      st->target.name.text) ||
				st->target.name.text.len == 0)))
		return OK;
	if (st->kind == SQL_READ) {
		*out = !keeps_snapshot || snapshot->harmless ? SOURCE_PLAIN
							     : SOURCE_UNSEEN;
	} else if (scans_need_early_joins(w)) {
		if (keeps_snapshot)
			rc = snapshot_may_lock_gaps(w, &keeps_snapshot);
		*out = keeps_snapshot ? SOURCE_UNSEEN : SOURCE_PLAIN;
	} else if (!is_locked || has_index) {
		*out = is_locked ? SOURCE_LOCKED : SOURCE_PLAIN;
	}
	return rc;
}

/* Reads the values that the filtered rows of `source` have in a column. */
static int read_joined_values(struct work *w,
			      const struct scanned_table *source, size_t column,
			      bool locks, struct column_filter *out)
{
	const struct table *t = source->table;
	struct db_stmt stmt = { .keep = true };
	struct buf sql, params;
	struct db_result r;
	int rc;

	buf_init(&sql, &w->arena->as_mem);
	buf_init(&params, &w->arena->as_mem);
	buf_put_text(&sql, "SELECT DISTINCT ");
	quote_name(&sql, t->dialect, t->columns[column].name);
	buf_put_text(&sql, " FROM ");
	quote_table(&sql, t->dialect, t->schema, t->name);
	buf_put_text(&sql, " WHERE ");
	quote_name(&sql, t->dialect, t->columns[column].name);
	buf_put_text(&sql, " IS NOT NULL");
	for (size_t i = 0; i < source->n_filters; i++) {
		const struct column_filter *f = &source->filters[i];

		if (f->n == 0)
			return OK;
		buf_put_text(&sql, " AND ");
		quote_name(&sql, t->dialect, t->columns[f->column].name);
		for (size_t k = 0; k < f->n; k++)
			buf_put_text(&sql, k ? ", ?" : " IN (?");
		buf_put_char(&sql, ')');
		buf_put(&params, (struct bytes){ (const uint8_t *)f->values,
						 f->n * sizeof *f->values });
		stmt.n_params += f->n;
		stmt.keep &= f->n == 1;
	}
	buf_printf(&sql, " LIMIT %d%s", FILTER_VALUES_MAX + 1,
		   locks ? " LOCK IN SHARE MODE" : "");
	if (buf_error(&sql) != OK || buf_error(&params) != OK)
		return at_no_memory(w->at);
	stmt.sql = buf_bytes(&sql);
	stmt.params = (const struct value *)(const void *)params.data;
	snapshot_of(w->at)->comparing = true;
	rc = db_exec(w->at->db, &stmt, w->arena, &r);
	snapshot_of(w->at)->comparing = false;
	if (rc != OK)
		return at_fail_db(w->at, rc, "reading the values of a join");
	out->values = r.values;
	out->n = r.n_rows;
	return OK;
}

static size_t find_table_column(const struct table *t, struct bytes name)
{
	size_t c = 0;

	while (c < t->n_columns &&
	       !sql_same_name(SQL_MYSQL, name, t->columns[c].name))
		c++;
	return c;
}

/* Narrows `t` by the values that `source` has in the joined column. */
static int add_join_filter(struct scans *s, struct work *w,
			   struct scanned_table *t,
			   struct scanned_table *source,
			   const struct column_join *j)
{
	struct column_filter f = { .column = find_table_column(t->table,
							       j->column) };
	const size_t theirs = find_table_column(source->table, j->other_column);
	enum source_view view = SOURCE_PLAIN;
	int rc = OK;

	if (f.column == t->table->n_columns ||
	    theirs == source->table->n_columns ||
	    !row_marks_cover(w->at->dialect, &t->table->columns[f.column]) ||
	    !row_marks_cover(w->at->dialect, &source->table->columns[theirs]) ||
	    t->table->columns[f.column].class !=
		    source->table->columns[theirs].class)
		return OK;
	/* No query is needed for a collection of an entity that is found by its key. */
	for (size_t i = 0; i < source->n_filters && !f.values; i++) {
		if (source->filters[i].column != theirs)
			continue;
		f.values = source->filters[i].values;
		f.n = source->filters[i].n;
	}
	if (!f.values && choose_coarse(s, w, t))
		return OK;
	if (!f.values)
		rc = choose_source_view(w, source, &view);
	if (rc == OK && !f.values && view != SOURCE_UNSEEN)
		rc = read_joined_values(w, source, theirs,
					view == SOURCE_LOCKED, &f);
	t->has_source = rc == OK && view != SOURCE_UNSEEN &&
			table_scan_keep_filter(t, f);
	source->is_source |= t->has_source;
	return rc;
}

/* Constants may narrow little, as in `deleted = 0`, so a table with some also gets a source. That
 * costs a query, so it must be an earlier table, or one with named rows. */
static struct scanned_table *find_source(const struct scans *s,
					 const struct scanned_table *t,
					 const struct column_join *j)
{
	for (struct scanned_table *source = s->tables;
	     source < s->tables + s->n; source++)
		if (source->reference == j->other_table && source != t &&
		    source->n_filters > 0 &&
		    (t->n_filters == 0 || source < t || source->is_named))
			return source;
	return NULL;
}

static int follow_joins(struct scans *s, struct work *w)
{
	bool has_progress = true;
	int rc = OK;

	while (rc == OK && has_progress) {
		has_progress = false;
		for (struct scanned_table *t = s->tables; t < s->tables + s->n;
		     t++) {
			for (size_t k = 0;
			     rc == OK && k < t->n_joins && !t->is_named &&
			     !t->has_source && !t->is_source;
			     k++) {
				struct scanned_table *source =
					find_source(s, t, &t->joins[k]);

				if (!source)
					continue;
				rc = add_join_filter(s, w, t, source,
						     &t->joins[k]);
				t->joins[k].other_table = NULL; /* tried */
				has_progress |= t->has_source;
			}
		}
	}
	return rc;
}

/* ---- the scans ---- */

int scans_add_noted(struct scans *s, struct work *w, bool only_joins)
{
	int rc = follow_joins(s, w);

	for (size_t i = 0; rc == OK && i < s->n; i++) {
		const struct scanned_table *t = &s->tables[i];
		const struct table *table = t->table;

		if ((t->is_named && !t->skips_lookup) ||
		    (only_joins && !t->has_source))
			continue;
		if (t->is_view) {
			rc = add_reader(s, w, READER_VIEW, table->schema,
					table->name);
			continue;
		}
		s->is_any = true;
		s->is_wide |= t->n_filters == 0;
		if (table_scan_add(s->keys, t) != OK)
			rc = at_no_memory(w->at);
	}
	return rc;
}

#include "rm-agent/at/read/read_keys.h"

#include "base/bytes.h"
#include "rm-agent/at/read/lock_rows.h"
#include "rm-agent/at/read/named_rows.h"
#include "rm-agent/at/read/table_scan.h"
#include "rm-agent/at/session/scan_keys.h"

#include <sqlite3.h>

struct read_keys {
	struct lock_keys keys;
	bool has_scan, reads_database;
};

/* Whether writers lock its rows under the names of other tables. Of PostgreSQL's views, trust.h
 * tells that. */
static bool shows_other_tables(const struct work *w)
{
	if (w->at->dialect == DIALECT_SQLITE)
		return named_rows_has_reason(w->target,
					     CATALOG_WHY_NOT_A_TABLE);
	return named_rows_has_reason(w->target, CATALOG_WHY_PARTITION) ||
	       named_rows_has_reason(w->target, CATALOG_WHY_INHERITANCE);
}

static int add_read_table(struct work *w, struct equalities *e,
			  const struct sql_table *table, uint64_t n_locked,
			  struct read_keys *out)
{
	struct scanned_table scan = { 0 };
	struct named_key k;
	int rc;

	if (!named_rows_may_query(w) &&
	    !targets_has(&w->at->targets, table->schema.text,
			 table->name.text)) {
		out->reads_database = true;
		return OK;
	}
	rc = named_key_find(w, e, table, &k);
	if (rc != OK || !w->target)
		return rc;
	if (shows_other_tables(w)) {
		out->reads_database = true;
		return OK;
	}
	if (k.n_rows > 0 && buf_error(&k.values) != OK)
		return at_no_memory(w->at);
	if (k.n_rows > 0 && k.n_rows <= n_locked)
		return OK;
	if (k.n_rows > 0 && !named_key_needs_lookup(w->target->table, &k)) {
		for (size_t i = 0; rc == OK && i < k.n_rows; i++)
			rc = named_key_add_lock(w, &k, named_key_row(&k, i),
						&out->keys);
		return rc;
	}
	/* SKIP LOCKED is told to leave undecided rows out. */
	if (lock_rows_skips(w->st) || named_rows_are_skipped(w->st, table))
		return OK;
	out->has_scan = true;
	scan.table = w->target->table;
	equalities_add_joins(e, table);
	rc = e->error == OK ? table_scan_split_arrays(w, e)
			    : at_no_memory(w->at);
	if (rc == OK)
		rc = table_scan_filter_by_constants(&scan, w, e);
	if (rc == OK && table_scan_add(&out->keys, &scan) != OK)
		rc = at_no_memory(w->at);
	return rc;
}

static int add_read_tables(struct work *w, uint64_t n_locked,
			   struct read_keys *out)
{
	const struct sql_statement *st = w->st;
	struct equalities e;
	int rc = OK;

	equalities_init(&e, st, &w->at->scripts.options, w->arena);
	for (size_t i = 0; rc == OK && i < named_rows_count_tables(st); i++) {
		const struct sql_table *table =
			i < st->n_reads ? &st->reads[i] : &st->target;

		if (table->name.text.len > 0)
			rc = add_read_table(w, &e, table, n_locked, out);
	}
	return rc;
}

/* The parser skips a write in WITH, so its body is parsed here. */
static int add_with_write(const struct work *statement,
			  const struct sql_with *with, struct read_keys *out)
{
	struct work w = named_rows_work(statement);
	struct sql_script *script;

	if (sql_parse(&w.arena->as_mem, SQL_POSTGRES, &w.at->scripts.options,
		      sql_text(w.script, with->body), &script) != OK)
		return at_no_memory(w.at);
	w.script = script;
	w.st = script->statements;
	return add_read_tables(&w, 0, out);
}

static bool is_sqlite_duplicate(const struct work *w)
{
	const int code = db_error(w->at->db)->native;

	return w->at->dialect == DIALECT_SQLITE && w->failed && w->target &&
	       !w->target->cat.temporary &&
	       (code == SQLITE_CONSTRAINT_PRIMARYKEY ||
		code == SQLITE_CONSTRAINT_UNIQUE ||
		code == SQLITE_CONSTRAINT_ROWID);
}

/* The error does not say which row has caused it, and on SQLite not even which table. */
static bool breaks_foreign_key(const struct work *w)
{
	const struct db_error *e = db_error(w->at->db);

	return w->failed && (w->at->dialect == DIALECT_SQLITE
				     ? e->native == SQLITE_CONSTRAINT_FOREIGNKEY
				     : !strcmp(e->sqlstate, "23503") ||
					       !strcmp(e->sqlstate, "23001"));
}

/* The first column in "UNIQUE constraint failed: t.a, t.b", or n_columns. */
static size_t find_duplicated_column(const struct work *w)
{
	static const char start[] = "UNIQUE constraint failed: ";
	const struct table *t = w->target->table;
	struct bytes rest = bytes_of(db_error(w->at->db)->message);
	const uint8_t *comma;

	if (!bytes_starts(rest, start))
		return t->n_columns;
	rest = bytes_from(rest, strlen(start));
	comma = memchr(rest.data, ',', rest.len);
	rest.len = comma ? (size_t)(comma - rest.data) : rest.len;
	return rest.len > t->name.len && bytes_has_prefix(rest, t->name) &&
			       rest.data[t->name.len] == '.'
		       ? work_find_column(w, bytes_from(rest, t->name.len + 1))
		       : t->n_columns;
}

/* SQLite's error shows no value. So the scan is narrowed only if the statement gives that column
 * nothing but constants. */
static int add_duplicate_scan(const struct work *statement,
			      struct lock_keys *keys)
{
	const struct sql_statement *st = statement->st;
	const struct table *t = statement->target->table;
	const size_t column = find_duplicated_column(statement);
	const size_t n = named_rows_count_written(st);
	struct work w = named_rows_work(statement);
	struct scanned_table scan = { .table = t };
	bool is_known = column < t->n_columns && st->n_upserts == 0;
	struct equalities e;
	int rc;

	/* VALUES without a list of columns skips these. */
	for (size_t c = 0; is_known && c <= column; c++)
		is_known = !t->columns[c].generated && !t->columns[c].rowid;
	w.target = statement->target;
	equalities_init(&e, st, &w.at->scripts.options, w.arena);
	e.items = arena_array(w.arena, n + 1, sizeof *e.items);
	for (; e.items && is_known && e.n < n; e.n++) {
		e.items[e.n].column = t->columns[column].name;
		is_known = equalities_read_value(
			&e, named_rows_written_span(&w, e.n, column),
			&e.items[e.n]);
	}
	rc = is_known ? table_scan_filter_by_constants(&scan, &w, &e) : OK;
	return rc == OK ? table_scan_add(keys, &scan) : rc;
}

int read_keys_collect(const struct work *statement, uint64_t n_locked,
		      struct statement_check *check)
{
	struct treaty_at *at = statement->at;
	const struct sql_statement *st = statement->st;
	const size_t n_tables = named_rows_count_tables(st) + st->n_withs;
	const bool is_duplicate = is_sqlite_duplicate(statement);
	const bool is_postgres = at->dialect == DIALECT_POSTGRES;
	struct work w = named_rows_work(statement);
	struct read_keys r = {
		.reads_database = at->trust.reads != FUNCTION_READS_NOTHING ||
				  breaks_foreign_key(statement)
	};
	int rc;

	at->local.n_keys = 0;
	if (n_tables == 0 && !is_duplicate && !r.reads_database)
		return OK;
	if (n_tables > 1 || st->kind == SQL_INSERT || st->kind == SQL_REPLACE)
		n_locked = 0;
	rc = local_lock_keys(at, w.arena, &r.keys);
	if (rc == OK && is_duplicate)
		rc = add_duplicate_scan(statement, &r.keys);
	rc = rc == OK ? add_read_tables(&w, n_locked, &r) : at_no_memory(at);
	for (size_t i = 0; rc == OK && i < st->n_withs; i++)
		if (st->withs[i].write != SQL_UNKNOWN)
			rc = add_with_write(statement, &st->withs[i], &r);
	if (rc == OK &&
	    ((r.reads_database && scan_keys_add_server(&r.keys) != OK) ||
	     local_keep_keys(at, &r.keys) != OK))
		rc = at_no_memory(at);
	lock_keys_fini(&r.keys);
	/* SQLite's open transaction may keep the holder from writing, so it must not wait long. */
	check->has_scan = (r.has_scan || r.reads_database) &&
			  (is_postgres || !local_is_open(at));
	/* A PostgreSQL write waits in place, because its next attempt would meet new holders. */
	check->is_wide = check->has_scan && is_postgres;
	check->is_hidden = is_postgres; /* even its writes read the snapshot */
	return rc;
}

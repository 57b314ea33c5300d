#include "rm-agent/at/image/work.h"

#include "base/os/clock.h"
#include "base/wire/listed_tables.h"
#include "rm-agent/at/image/image_read.h"
#include "rm-agent/at/image/joined.h"
#include "rm-agent/at/image/lift.h"
#include "rm-agent/at/session/home.h"
#include "rm-agent/at/text/subqueries.h"
#include "rm-agent/identity/lineage.h"
#include "sqlparse/traits.h"

size_t work_find_column(const struct work *w, struct bytes name)
{
	const struct table *t = w->target->table;
	size_t c = 0;

	while (c < t->n_columns &&
	       !sql_same_name(w->script->dialect, name, t->columns[c].name))
		c++;
	return c;
}

struct bytes work_qualifier(const struct work *w)
{
	const struct image_source source = work_source(w);

	return image_sql_qualifier(&source);
}

bool work_assigns(const struct work *w, const struct sql_assign *assigns,
		  size_t n, struct bytes column)
{
	for (size_t i = 0; i < n; i++)
		for (size_t c = 0; c < assigns[i].n_columns; c++)
			if (sql_same_name(w->script->dialect,
					  assigns[i].columns[c].name.text,
					  column))
				return true;
	return false;
}

unsigned work_traits(const struct work *w, struct sql_span span)
{
	unsigned traits;

	if (span.len == 0)
		return 0;
	traits = sql_traits(w->script, span);
	for (size_t i = 0; i < w->st->n_calls; i++)
		if (trust_lets_write(&w->at->trust, &w->st->calls[i]) &&
		    sql_calls(w->script, span, &w->st->calls[i]))
			traits |= SQL_WRITES;
	return traits;
}

int work_query(struct work *w, const struct buf *sql, const char *what,
	       struct db_result *out)
{
	return at_db_code(w->at, db_exec_text(w->at->db, sql, w->arena, out),
			  what);
}

int work_record(struct work *w, enum item_kind kind)
{
	const int rc =
		record_add(&w->at->local.record, kind, &w->before, &w->after);

	return rc == OK ? OK : at_fail(w->at, rc, "no undo record");
}

/* ---- the target ---- */

bool merge_reports_rows(const struct work *w)
{
	return db_facts(w->at->db).version >= 170000;
}

/* Replaces a MERGE by a copy that reads as an upsert, or as a REPLACE if it deletes, so that
 * the rules for those judge its table. */
static int merge_resolve(struct work *w)
{
	struct sql_statement *copy;

	if (w->st->kind != SQL_MERGE)
		return OK;
	if (w->tx && !merge_reports_rows(w))
		return at_fail(
			w->at, E_UNSUPPORTED,
			"refused: before version 17, PostgreSQL does not report the rows that MERGE writes; use INSERT with ON CONFLICT, or UPDATE and INSERT");
	copy = arena_alloc(&w->at->call_arena, sizeof *copy);
	if (!copy)
		return at_fail(w->at, E_NOMEM, "out of memory");
	*copy = *w->st;
	copy->kind = SQL_INSERT;
	copy->on_conflict = copy->merge.deletes ? SQL_CONFLICT_REPLACE
						: SQL_CONFLICT_NOTHING;
	w->st = copy;
	return OK;
}

/* The second phase has a session of its own, without the tenant that the
 * application may have set in this one. */
static int judge_sight(struct work *w)
{
	const struct table *t = w->target->table;
	struct db_error error = { 0 };
	bool blind = true;
	int rc;

	if (!w->target->cat.row_security || !w->tx ||
	    w->st->kind == SQL_SELECT_LOCK)
		return OK;
	/* Behind a pooler, open transactions that all wait for another connection
	 * would deadlock. Phase two fails rather than miss a row. */
	if (w->target->whole &&
	    (clock_ms() - w->target->whole_ms < CACHE_EXPIRY_MS ||
	     db_facts(w->at->db).pooled))
		return OK;
	rc = at_resource_is_blind(w->at->resource, t->schema, t->name, &blind,
				  &error);
	if (rc != OK)
		return at_fail(w->at, rc,
			       "asking what the second phase sees of %.*s: %s",
			       SPAN(t->name), error.message);
	if (blind)
		return at_fail(
			w->at, E_UNSUPPORTED,
			"refused: row level security may hide rows of %.*s from phase two, which could not undo them; set treaty_at_options.dsn to a role with BYPASSRLS",
			SPAN(t->name));
	w->target->whole = true;
	w->target->whole_ms = clock_ms();
	return OK;
}

/* … and without the functions and collations that it may have registered. */
static int judge_definition_there(struct work *w)
{
	const struct table *t = w->target->table;
	struct buf why;
	int rc;

	if (w->at->dialect != DIALECT_SQLITE || w->target->whole || !w->tx ||
	    w->st->kind == SQL_SELECT_LOCK || w->target->cat.temporary)
		return OK;
	buf_init(&why, &w->arena->as_mem);
	rc = at_resource_try(w->at->db, t, &why);
	if (rc == E_INVALID)
		return at_fail(
			w->at, E_UNSUPPORTED,
			"refused: the second phase, which has a connection of its own, could not write to %.*s: %s; change the table's definition, or use TCC",
			SPAN(t->name), buf_text(&why));
	w->target->whole = rc == OK; /* else the next statement asks again */
	return OK;
}

/* The undo table, and beside it those for its home and the database's identity. */
static bool is_own_table(const struct work *w, struct bytes name)
{
	struct bytes undo = at_resource_undo_table(w->at->resource);
	struct bytes home = BYTES("_home");
	size_t end = name.len - home.len;

	if (sql_same_name(w->script->dialect, name, BYTES(LINEAGE_TABLE)) ||
	    sql_same_name(w->script->dialect, name, BYTES(LISTED_TABLE)))
		return true;
	if (name.len == undo.len + home.len &&
	    sql_same_name(w->script->dialect,
			  (struct bytes){ name.data + end, home.len }, home))
		name.len = end;
	return sql_same_name(w->script->dialect, name, undo);
}

int work_target(struct work *w)
{
	const struct sql_table *t;
	struct treaty_at *at = w->at;
	int rc = joined_resolve(w);

	if (rc == OK)
		rc = merge_resolve(w);
	if (rc != OK)
		return rc;
	t = &w->st->target;
	if (is_own_table(w, t->name.text))
		return at_fail(at, E_UNSUPPORTED,
			       "refused: %.*s is Treaty's own table",
			       SPAN(t->name.text));
	if (!targets_has(&at->targets, t->schema.text, t->name.text)) {
		rc = local_begun(at);
		if (rc != OK)
			return rc;
	}
	rc = targets_get(&at->targets, at->db, t->schema.text, t->name.text,
			 &w->target);
	if (rc == E_NOTFOUND)
		return at_fail_no_table(at, t->schema.text, t->name.text);
	if (rc != OK)
		return at_fail_db(at, rc, "reading the catalog");
	rc = description_check_expiry(w);
	if (rc == OK)
		rc = trust_check_statement(w);
	if (rc == OK)
		rc = judge_sight(w);
	return rc == OK ? judge_definition_there(w) : rc;
}

/* ---- BEGIN, the first read and the probe, in one round trip ---- */

/* `read` may be NULL. */
static void line_up(struct work *w, const struct db_stmt *read)
{
	struct at_ahead *a = &w->ahead;
	size_t first;

	a->n = a->n_behind = a->done = 0;
	if (local_take_begin(w->at))
		a->stmts[a->n++] =
			(struct db_stmt){ .sql = DB_BEGIN(w->at->dialect) };
	BACKEND_DO(w->at, line_up, w);
	w->reads_ahead = read != NULL;
	w->looks_ahead = read && w->look.sql.len > 0;
	first = a->n;
	if (read)
		a->stmts[a->n++] = *read;
	if (w->looks_ahead)
		a->stmts[a->n++] = w->look;
	for (size_t i = 0; i < w->check.n; i++)
		a->stmts[a->n++] = w->check.stmts[i];
	REQUIRE(a->n <= ARRAY_LEN(a->stmts));
	a->stmts[first].parse_first = w->check.lock_sql;
}

static int judge_look(struct work *w, size_t place)
{
	const struct at_ahead *a = &w->ahead;

	if (!w->looks_ahead || a->done < place)
		return OK;
	return a->done == place ? home_failed(w->at)
				: home_seen(w->at, &a->results[place]);
}

/* They have run, with rc. If the description was wrong, nothing else counts. */
static int judge_ahead(struct work *w, int rc)
{
	const struct at_ahead *a = &w->ahead;
	size_t last = a->n - 1 - w->check.n; /* before the probes */
	int changed = OK;

	BACKEND_DO(w->at, collect, w);
	if (w->check.n && a->done >= a->n)
		changed = description_judge(w, &a->results[last + 1]);
	else if (w->check.stamped.sql.len > 0 && a->done >= a->n)
		changed = description_judge(w,
					    &a->results[last - w->looks_ahead]);
	if (changed == OK)
		changed = judge_look(w, last);
	if (changed != OK)
		return changed;
	if (a->done < a->n)
		return at_fail_db(w->at, rc, "reading the rows' image");
	return w->reads_ahead
		       ? image_read_last(w->at, w->target,
					 &a->results[last - w->looks_ahead],
					 &w->before)
		       : OK;
}

static int together(struct work *w, const struct db_stmt *read)
{
	struct at_ahead *a = &w->ahead;

	line_up(w, read);
	if (w->at_once)
		return OK;
	return judge_ahead(w, db_exec_reads(w->at->db, a->stmts, a->n, w->arena,
					    a->results, &a->done));
}

static int read_first(struct work *w, struct db_stmt *stmt,
		      enum check_occasion occasion)
{
	int rc = description_plan_check(w, occasion, stmt);

	return rc == OK && (stmt || w->check.n > 0) ? together(w, stmt) : rc;
}

/* ---- is the description still true? ---- */

int work_check_target(struct work *w)
{
	return read_first(w, NULL, CHECK_ALONE);
}

int work_check_along(struct work *w)
{
	/* A check that fails behind the statement makes it run again. */
	w->at_once = w->run->shape.takes_ahead &&
		     w->at->local.state == LOCAL_OWN_DUE && !w->replay.conflict;
	return work_check_target(w);
}

/* ER_WRONG_ARGUMENTS, and MariaDB's two forms of "Illegal parameter data type". */
static bool is_mysql_type_error(const struct treaty_at *at)
{
	const int code = at->error.shown.native;

	return at->dialect == DIALECT_MYSQL &&
	       (code == 1210 || code == 4078 || code == 4079);
}

int work_explain(struct work *w, int rc)
{
	struct treaty_at *at = w->at;
	const bool suspect = rc == E_INVALID || rc == E_UNSUPPORTED ||
			     (rc == E_IO && is_mysql_type_error(at));
	int check;

	if (!suspect || w->ran || !w->target || description_is_locked(w))
		return rc;
	if (db_state(at->db) == DB_FAILED &&
	    (local_is_open(at) || db_rollback(at->db) != OK))
		return rc;
	/* Alone: what it says is only for the next try. */
	(void)local_take_begin(at);
	check = read_first(w, NULL, CHECK_AFTER_FAILURE);
	return check == E_AGAIN || check == E_CONFLICT ? check : rc;
}

static bool is_word(char c)
{
	return c == '_' || (c >= '0' && c <= '9') || (c >= 'a' && c <= 'z') ||
	       (c >= 'A' && c <= 'Z');
}

static bool says(const char *message, struct bytes name)
{
	const char *at = message, *end = message + strlen(message);

	while ((at = memmem(at, (size_t)(end - at), name.data, name.len))) {
		if ((at == message || !is_word(at[-1])) &&
		    !is_word(at[name.len]))
			return true;
		at++;
	}
	return false;
}

static bool is_missing(const struct treaty_at_error *e)
{
	static const char *const states[] = { "42703", "42P01", "42S22",
					      "42S02" };

	for (size_t i = 0; i < ARRAY_LEN(states); i++)
		if (strcmp(e->sqlstate, states[i]) == 0)
			return true;
	return strstr(e->message, "no such ") != NULL; /* SQLite */
}

/* The database does not know a name that the description has, and that was
 * there before. A name that only the application has is its own mistake. */
static bool may_be_outdated(const struct work *w)
{
	const struct treaty_at_error *e = &w->at->error.shown;
	const struct table *t = w->target->table;

	/* PostgreSQL: a prepared query exists, but no longer fits the columns' types. */
	if (w->at->dialect == DIALECT_POSTGRES &&
	    w->at->error.class == DB_STALE &&
	    strncmp(e->sqlstate, "26", 2) != 0)
		return true;
	if (w->target->checked == 0)
		return false;
	/* The image query casts columns by their cached types. If the error is the
	 * application's, it recurs with the fresh description. */
	if (is_mysql_type_error(w->at))
		return true;
	if (w->at->error.class != DB_SYNTAX || !is_missing(e))
		return false;
	for (size_t i = 0; i < t->n_columns; i++)
		if (says(e->message, t->columns[i].name))
			return true;
	return says(e->message, t->name);
}

static int outdated(struct work *w)
{
	int rc = description_drop(w);

	if (!local_is_open(w->at) || db_state(w->at->db) != DB_FAILED)
		return rc;
	return at_fail(
		w->at, E_CONFLICT,
		"the table's definition has just changed; roll the local transaction back and try again");
}

/* ---- the before image, and the statement ---- */

int work_read_before(struct work *w)
{
	const struct image_source source = { w->script, w->st, w->target,
					     w->narrow };
	struct treaty_at *at = w->at;
	struct db_stmt stmt = { 0 };
	struct value *params;
	struct lift lift;
	struct buf sql;
	int rc;

	image_init(&w->before, w->arena, w->target->table);
	image_init(&w->after, w->arena, w->target->table);
	buf_init(&sql, &w->arena->as_mem);
	lift_condition(&lift, w);
	rc = image_sql_before(&sql, &lift.binds, &source);
	if (rc == OK)
		rc = buf_error(&sql);
	if (rc == OK && w->locks_subqueries)
		rc = subqueries_lock(&sql, &at->scripts.options);
	if (rc == OK)
		rc = image_sql_values(&lift.binds, lift.params, lift.n_params,
				      w->arena, &params);
	if (rc != OK)
		return at_fail(at, rc, "no image of the statement's rows: %s",
			       rc == E_INVALID
				       ? "it has more parameters than values"
				       : err_name(rc));
	stmt.sql = buf_bytes(&sql);
	stmt.params = params;
	stmt.n_params = lift.binds.n;
	stmt.keep = lift_may_keep(&lift, w) && !w->narrow.len;
	rc = read_first(w, &stmt, CHECK_BEHIND_READ);
	return rc != OK && w->target && may_be_outdated(w) ? outdated(w) : rc;
}

/* The statement has run behind what was to be read first, or has not. */
static int judge_both(struct work *w, int rc)
{
	bool reached = rc == OK || w->ahead.done == w->ahead.n;
	int first;

	/* Else it ran without BEGIN. */
	REQUIRE(rc != OK || w->ahead.done >= w->ahead.n);
	first = judge_ahead(w, rc);
	w->at_once = false;
	if (first != OK && w->target && may_be_outdated(w))
		first = outdated(w);
	w->ran = reached && first != E_AGAIN;
	if (reached && first != OK)
		w->run->drop(w->run);
	return first;
}

int work_run(struct work *w, struct bytes text, bool rows)
{
	int rc = w->at_once ? OK : local_begun(w->at);

	if (rc == OK)
		rc = BACKEND(w->at, before_run, w, &text);
	if (rc != OK)
		return rc;
	w->run->request.ahead = w->at_once ? &w->ahead : NULL;
	rc = w->run->run(w->run, text, rows, w->arena, &w->done);
	w->run->request.ahead = NULL;
	if (w->at_once) {
		int first = judge_both(w, rc);

		if (first != OK)
			return first;
	}
	w->ran = true;
	if (w->st->kind == SQL_INSERT || w->st->kind == SQL_REPLACE ||
	    w->st->kind == SQL_UPDATE || w->st->kind == SQL_DELETE)
		changes_note_write(w->at);
	/* SQLite counts when the last row was read. Its write lock is ours, so
	 * the rows are those of the image. */
	if (rc == OK && w->run->result.unfinished)
		w->done.affected = w->done.matched = w->before.n_rows;
	w->failed = rc != OK;
	if (rc != OK)
		w->class = db_error(w->at->db)->class;
	if (rc != OK && !w->run->result.native)
		return at_fail_db(w->at, rc, "running the statement");
	return rc == OK ? BACKEND(w->at, after_run, w) : rc;
}

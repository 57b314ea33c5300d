#include "rm-agent/at/write/write.h"

#include "base/bytes.h"
#include "base/decimal.h"
#include "rm-agent/at/cascade/cascade.h"
#include "rm-agent/at/cascade/referenced.h"
#include "rm-agent/at/image/image_read.h"
#include "rm-agent/at/image/insert_sql.h"
#include "rm-agent/at/image/limit.h"
#include "rm-agent/at/image/returning.h"
#include "rm-agent/at/image/unproven.h"
#include "rm-agent/at/image/value_key.h"
#include "rm-agent/at/image/values.h"
#include "rm-agent/at/session/home.h"
#include "rm-agent/at/write/changed.h"
#include "rm-agent/at/write/insert.h"
#include "sqlparse/traits.h"
#include "undo/mysql_text.h"

/*
 * UPDATE and DELETE: the before image is locked and read by the statement's own
 * condition (selection.h), the statement runs, and the rows that it changed are
 * compared with the image (changed.h).
 *
 * In a transaction of our own on PostgreSQL both go in one round trip, in this
 * order, if the statement need not be pinned: what speaks against it is found
 * out when it has run, and takes it back with everything else.
 *
 * Some refusals depend on what the statement did: see cascade.h, referenced.h and
 * unproven.h.
 * In the application's transaction, such a statement runs behind a savepoint.
 */

/* ---- the key, which a statement may assign but not change ---- */

static int refuse_key_column(struct work *w, struct bytes column)
{
	return at_fail(
		w->at, E_UNSUPPORTED,
		"refused: the statement changes the key column %.*s; delete the row and insert a new one",
		SPAN(column));
}

/* Another name of SQLite's rowid, which is the key or not in any image. */
static bool is_rowid(const struct work *w, struct bytes name)
{
	const struct table *t = w->target->table;

	return insert_names_rowid(t, name) &&
	       work_find_column(w, name) == t->n_columns;
}

static bool is_key(const struct work *w, struct bytes name)
{
	const struct table *t = w->target->table;

	for (size_t k = 0; k < t->n_key; k++)
		if (sql_same_name(w->script->dialect, name,
				  t->columns[t->key[k]].name))
			return true;
	return is_rowid(w, name);
}

/* id = LAST_INSERT_ID(id) of MySQL's ON DUPLICATE KEY UPDATE is there to tell
 * the key, not to change it. If it does, the images do not fit. */
static bool only_tells(const struct work *w, const struct sql_assign *a)
{
	struct bytes text = sql_text(w->script, a->value.span);

	return w->at->dialect == DIALECT_MYSQL && w->st->n_upserts &&
	       text.len > 14 && bytes_starts_nocase(text, "LAST_INSERT_ID");
}

/* Whether the text is `before`, the name and `after`, but for quotes, blanks and
 * the case of letters. */
static bool reads(struct bytes text, const char *before, struct bytes name,
		  const char *after)
{
	const struct bytes parts[] = { bytes_of(before), name,
				       bytes_of(after) };
	size_t at = 0;

	for (size_t i = 0; i < ARRAY_LEN(parts); i++)
		for (size_t k = 0; k < parts[i].len; k++, at++) {
			while (at < text.len &&
			       strchr(" \t\r\n\"`", text.data[at]))
				at++;
			if (at == text.len ||
			    ascii_lower(text.data[at]) !=
				    ascii_lower(parts[i].data[k]))
				return false;
		}
	while (at < text.len && strchr(" \t\r\n\"`", text.data[at]))
		at++;
	return at == text.len;
}

/* id = EXCLUDED.id, id = VALUES(id), id = id: as every ORM writes them. Where a
 * row is met by another key and its own does change, the images do not fit. */
bool write_keeps(const struct work *w, const struct sql_assign *a)
{
	struct bytes text = sql_text(w->script, a->value.span);
	struct bytes name = a->columns[0].name.text;

	if (a->n_columns != 1 || a->row)
		return false;
	return reads(text, "", name, "") ||
	       (w->st->n_upserts && (reads(text, "excluded.", name, "") ||
				     reads(text, "values(", name, ")")));
}

bool write_names_key(const struct work *w, const struct sql_assign *assigns,
		     size_t n)
{
	for (size_t i = 0; i < n; i++)
		for (size_t c = 0; c < assigns[i].n_columns; c++)
			if (is_key(w, assigns[i].columns[c].name.text))
				return true;
	return false;
}

int write_refuse_key_change(struct work *w, const struct sql_assign *assigns,
			    size_t n)
{
	for (size_t i = 0; i < n; i++)
		for (size_t c = 0; c < assigns[i].n_columns; c++) {
			struct bytes name = assigns[i].columns[c].name.text;

			if (is_key(w, name) && !only_tells(w, &assigns[i]) &&
			    !write_keeps(w, &assigns[i]))
				return refuse_key_column(w, name);
		}
	return OK;
}

/* A key column may be assigned a value that is the same for all rows, such as a
 * literal or a parameter; the images show whether that changes it. */
static int refuse_computed_key(struct work *w)
{
	const unsigned computed = SQL_HAS_SUBQUERY | SQL_HAS_VOLATILE |
				  SQL_HAS_CALL | SQL_HAS_VARIABLE |
				  SQL_HAS_COLUMN | SQL_HAS_DEFAULT;
	int rc = OK;

	for (size_t i = 0; rc == OK && i < w->st->n_assigns; i++) {
		const struct sql_assign *a = &w->st->assigns[i];
		bool constant = !(a->value.flags & computed);

		for (size_t c = 0; c < a->n_columns; c++)
			if (is_rowid(w, a->columns[c].name.text))
				constant = false;
		if (!constant || w->run->shape.in_with)
			rc = write_refuse_key_change(w, a, 1);
	}
	return rc;
}

/* The text of a literal or parameter; empty for any other expression. */
static struct bytes text_of_constant(const struct work *w,
				     const struct sql_assign *a)
{
	const struct sql_expr *e = &a->value;
	size_t number;

	if (a->row)
		return BYTES("");
	if (e->simple == SQL_NUMBER || e->simple == SQL_STRING)
		return e->text;
	if (e->simple != SQL_PARAM)
		return BYTES("");
	number = w->st->params[e->param].number;
	if (number == 0 || number > w->run->n_params)
		return BYTES("");
	return w->run->params[number - 1].data;
}

enum key_fate { KEY_KEPT, KEY_DOUBTFUL, KEY_CHANGED };

/* The assigned value is the same for all rows. Only integers are compared here:
 * other types have several spellings of one value. */
static enum key_fate fate_of(const struct work *w, const struct sql_assign *a,
			     size_t column)
{
	const struct table *t = w->target->table;
	struct value old = w->before.rows[0].values[column];
	struct bytes text = text_of_constant(w, a);

	for (size_t i = 1; i < w->before.n_rows; i++)
		if (!value_equal(old, w->before.rows[i].values[column]))
			return KEY_CHANGED;
	if (old.type == VALUE_INT && decimal_is_integer(text))
		return bytes_equal(text, old.data) ? KEY_KEPT : KEY_CHANGED;
	/* A larger value would advance MySQL's counter, even if rolled back. */
	if (t->dialect == DIALECT_MYSQL && t->columns[column].auto_increment)
		return KEY_CHANGED;
	return KEY_DOUBTFUL;
}

/* Judges an UPDATE's assignments against w->before. *doubtful is the name of a column for
 * which only the after image can tell, and is empty if there is none. */
static int judge_key_assigns(struct work *w, struct bytes *doubtful)
{
	const struct table *t = w->target->table;
	bool spelled_otherwise = false;

	*doubtful = BYTES("");
	for (size_t i = 0; w->before.n_rows > 0 && i < w->st->n_assigns; i++) {
		const struct sql_assign *a = &w->st->assigns[i];

		for (size_t k = 0; k < a->n_columns; k++) {
			struct bytes name = a->columns[k].name.text;
			size_t c = work_find_column(w, name);
			enum key_fate fate;

			if (!table_is_key(t, c) || write_keeps(w, a))
				continue;
			fate = fate_of(w, a, c);
			if (fate == KEY_CHANGED)
				return refuse_key_column(w, name);
			if (fate == KEY_KEPT || spelled_otherwise)
				continue;
			/* A refusal names the column that most likely changed. */
			*doubtful = name;
			spelled_otherwise =
				!bytes_equal(text_of_constant(w, a),
					     w->before.rows[0].values[c].data);
		}
	}
	return OK;
}

static int check_keys_kept(struct work *w, struct bytes column)
{
	const struct row **after = image_pair(&w->before, &w->after, w->arena);

	if (!after)
		return at_fail(w->at, E_NOMEM, "out of memory");
	for (size_t i = 0; i < w->before.n_rows; i++)
		if (!after[i])
			return refuse_key_column(w, column);
	return OK;
}

/* ---- the statement ---- */

/* What one UPDATE or DELETE has to check after it ran. */
struct write_checks {
	struct selection selection;
	struct image
		*returned; /* by the statement; NULL: none were asked for */
	struct cascade *cascade;
	struct keyless keyless;
	struct bytes doubtful_key; /* see judge_key_assigns() */
	bool saved;                /* it runs behind the savepoint */
	bool keeps_lock_keys;      /* see keeps_lock_keys() */
};

#define SAVEPOINT "treaty_checked"

static int set_savepoint(struct work *w, struct write_checks *checks)
{
	int rc;

	if (!local_is_open(w->at) || !w->tx || w->run->shape.in_with)
		return OK;
	rc = at_savepoint(w->at, SAVEPOINT);
	checks->saved = rc == OK;
	return rc;
}

/* Takes a refused statement back, so that the transaction can go on. */
static int end_savepoint(struct work *w, const struct write_checks *checks,
			 int rc)
{
	struct db *db = w->at->db;

	if (!checks->saved || db_state(db) != DB_IN_TX)
		return rc;
	if (rc == E_UNSUPPORTED && w->ran && !w->failed) {
		w->run->drop(w->run);
		w->ran = w->run->result.unfinished = false;
		if (db_rollback_to(db, SAVEPOINT) != OK)
			local_move(w->at, LOCAL_EV_FAIL);
		local_truncate(w->at, w->n_items);
	}
	/* SQLite releases no savepoint while a statement still returns rows; that
	 * one ends with the transaction. */
	if (!w->run->result.unfinished && db_release(db, SAVEPOINT) != OK)
		local_move(w->at, LOCAL_EV_FAIL);
	return rc;
}

/* Whether RETURNING gives the after image of an UPDATE. PostgreSQL's
 * suppress_redundant_updates_trigger does not return a row that stays as it is. */
static bool returns_after(const struct work *w)
{
	return w->st->kind == SQL_UPDATE &&
	       w->at->dialect == DIALECT_POSTGRES &&
	       !w->target->cat.skips_unchanged && returning_is_final(w);
}

/* Whether the statement is to return its rows to the engine. */
static bool wants_rows(const struct work *w, const struct selection *s)
{
	bool update = w->st->kind == SQL_UPDATE;
	bool appends = w->run->shape.can_return && !w->st->returning.len;

	if (w->target->cat.keyless && !returns_after(w))
		return false;
	if (s->form != SELECTION_AS_WRITTEN)
		return appends && returns_after(w);
	if (w->at->dialect == DIALECT_POSTGRES)
		return appends || (update && returning_is_possible(w));
	/* Under SQLite's write lock only a view can make two evaluations differ. */
	return w->at->server->single_writer && update && !s->row_only &&
	       !w->st->tail.len && returning_is_possible(w);
}

static bool may_change(const struct work *w, size_t column)
{
	const struct column *c = &w->target->table->columns[column];

	return c->generated || w->target->cat.columns[column].set_by_update ||
	       work_assigns(w, w->st->assigns, w->st->n_assigns, c->name);
}

/* A write without an xid needs its images only for their lock keys. Whether its after image, which
 * costs MySQL a query, would have none that the before image lacks. */
static bool keeps_lock_keys(const struct work *w, const struct selection *s)
{
	struct target *t = w->target;

	/* Triggers that this user cannot see count against an INSERT. */
	if (w->tx != w->at->outside || w->at->dialect != DIALECT_MYSQL ||
	    w->st->kind != SQL_UPDATE || !s->row_only || t->cat.keyless ||
	    t->cat.triggers || t->cat.on_insert != CATALOG_OK ||
	    t->cat.on_update != CATALOG_OK || t->cat.n_derived > 0 ||
	    value_keys_load(t) != OK)
		return false;
	for (size_t k = 0; k < t->table->n_key; k++)
		if (may_change(w, t->table->key[k]))
			return false;
	for (size_t v = 0; v < t->n_values; v++)
		for (size_t k = 0; k < t->values[v].n_all; k++)
			if (may_change(w, t->values[v].parts[k].column))
				return false;
	return true;
}

/* For one row on MariaDB and MySQL, the read that follows comes in the same round trip. */
static int run_and_read(struct work *w, struct bytes text)
{
	int rc = OK;

	if (w->run->shape.takes_behind && !w->target->cat.keyless &&
	    !w->st->returning.len && w->before.n_rows == 1 &&
	    !mysql_text_in_keys(&w->before)) {
		if (w->st->kind == SQL_UPDATE)
			rc = home_join(w->at, w->tx, &w->join);
		if (rc == OK)
			rc = image_read_one(w->at, w->target, &w->before,
					    &w->join, w->arena,
					    &w->behind.stmt);
		w->run->request.behind = &w->behind;
	}
	w->run->request.matches_none = w->st->kind == SQL_UPDATE &&
				       text.len > 0 && w->before.n_rows == 0;
	if (rc == OK)
		rc = work_run(w, text, false);
	w->run->request.matches_none = false;
	w->run->request.behind = NULL;
	return rc;
}

static int run_selected(struct work *w, struct write_checks *checks)
{
	struct bytes text;
	int rc = selection_text(w, &checks->selection, &text);

	if (rc != OK)
		return rc;
	w->behind.ran = false;
	checks->keeps_lock_keys = keeps_lock_keys(w, &checks->selection);
	if (checks->keeps_lock_keys && w->before.n_rows > 0)
		return work_run(w, text, false);
	if (!wants_rows(w, &checks->selection))
		return run_and_read(w, text);
	checks->returned =
		returns_after(w) ? &w->after
				 : arena_alloc(w->arena, sizeof(struct image));
	if (!checks->returned)
		return at_fail(w->at, E_NOMEM, "out of memory");
	image_init(checks->returned, w->arena, w->target->table);
	if (w->st->returning.len)
		return returning_run(w, checks->returned);
	w->run->request.same_text = text.len == 0;
	rc = returning_run_text(
		w, text.len ? text : sql_text(w->script, w->st->span),
		checks->returned);
	w->run->request.same_text = false;
	return rc;
}

/* Whether nothing has to be asked between the image and the statement. */
static bool may_run_at_once(const struct work *w, const struct selection *s)
{
	return w->run->shape.takes_ahead && !w->target->cat.keyless &&
	       w->at->local.state == LOCAL_OWN_DUE && s->row_only &&
	       s->form == SELECTION_AS_WRITTEN &&
	       !(s->others & SQL_IRREVERSIBLE) && !w->st->returning.len &&
	       w->target->cat.n_derived == 0 && !unproven_may_refuse(w) &&
	       !(w->st->kind == SQL_DELETE && w->target->cat.cascades) &&
	       !write_names_key(w, w->st->assigns, w->st->n_assigns);
}

static int run_at_once(struct work *w, struct write_checks *checks)
{
	int rc;

	w->at_once = true;
	rc = work_read_before(w);
	if (rc == OK)
		rc = run_selected(w, checks);
	return rc == OK ? limit_branch(w, 0) : rc;
}

static int read_after(struct work *w)
{
	const struct at_behind *b = &w->behind;
	bool joined = w->join.sql.len > 0;

	if (b->ran && b->rc != OK) {
		int home = joined ? home_failed(w->at) : OK;

		return home != OK ? home
				  : at_fail_db(w->at, b->rc,
					       "reading the rows' image");
	}
	/* No row: it was skipped, or the home may be another's. The undo row's INSERT
	 * finds that out. */
	if (!b->ran || (b->result.n_rows == 0 && w->st->kind == SQL_UPDATE))
		return image_read_again(w->at, w->target, &w->before,
					&w->after);
	if (joined)
		home_joined(w->at, &w->join);
	return image_read_last(w->at, w->target, &b->result, &w->after);
}

/* Judges the rows of the before image, and follows their foreign keys. */
static int judge_rows(struct work *w, struct write_checks *checks)
{
	const struct cascade *c;
	int rc = limit_branch(w, 0);

	if (rc == OK && w->st->kind == SQL_UPDATE)
		rc = judge_key_assigns(w, &checks->doubtful_key);
	/* In a WITH, only a table that the application trusts gets this far. */
	if (rc == OK && w->st->kind == SQL_DELETE && !w->run->shape.in_with)
		rc = cascade_walk(w, &checks->cascade);
	c = checks->cascade;
	/* A cascade with children does both for all its tables. */
	if (rc == OK && !cascade_has_children(c))
		rc = unproven_refuse(w, w->st->assigns, w->st->n_assigns);
	if (rc == OK && !cascade_has_children(c))
		rc = values_read_before(w);
	if (rc == OK &&
	    (checks->doubtful_key.len || unproven_checks_after(w) ||
	     referenced_may_change(w) || cascade_has_hidden(c) ||
	     cascade_updates_target(c) ||
	     (w->target->cat.keyless && !checks->selection.row_only) ||
	     selection_may_differ(&checks->selection)))
		rc = set_savepoint(w, checks);
	return rc;
}

/* MySQL does not count the rows that a cascade deletes. If those can be rows of the
 * image, the count proves nothing. */
static bool cascade_blurs_count(const struct work *w,
				const struct write_checks *checks)
{
	const struct catalog_table *t = &w->target->cat;

	if (w->at->dialect != DIALECT_MYSQL || w->st->kind != SQL_DELETE ||
	    !t->cascades || w->before.n_rows == 0)
		return false;
	for (size_t i = 0; !checks->selection.row_only && i < t->n_links; i++)
		if (bytes_equal(t->links[i].name, t->table->name))
			return true;
	return cascade_overtakes(checks->cascade);
}

static int read_copies(struct work *w, struct write_checks *checks)
{
	const struct table *t = w->target->table;
	const struct selection *s = &checks->selection;
	bool *assigned = NULL;
	int rc;

	if (w->st->kind == SQL_UPDATE && !wants_rows(w, s)) {
		assigned = arena_array(w->arena, t->n_columns + 1,
				       sizeof *assigned);
		if (!assigned)
			return at_fail(w->at, E_NOMEM, "out of memory");
		trust_flag_assigns(w, w->st->assigns, w->st->n_assigns,
				   assigned, NULL);
	}
	rc = keyless_read_before(w, &checks->keyless, assigned);
	if (rc == OK && s->form == SELECTION_BY_KEY &&
	    w->before.n_rows != checks->keyless.n_selected &&
	    (checks->keyless.n_distinct > 1 || !w->st->limit.span.len))
		return at_fail(
			w->at, E_UNSUPPORTED,
			"refused: a volatile condition selects only some of the equal rows of %.*s, which has no key; add a primary key",
			SPAN(t->name));
	return rc;
}

static int record_copies(struct work *w, struct write_checks *checks)
{
	int rc = keyless_read_after(w, &checks->keyless, checks->returned);

	if (rc == OK)
		rc = changed_check_keyless(w, &checks->selection,
					   &checks->keyless,
					   checks->returned != NULL);
	if (rc != OK)
		return rc;
	return work_record(w, w->st->kind == SQL_UPDATE ? ITEM_UPDATE
							: ITEM_DELETE);
}

/* Before image, check of the table, the statement. */
static int run_between(struct work *w, struct write_checks *checks)
{
	struct selection *s = &checks->selection;
	int rc = selection_begin(w, s);

	if (rc != OK)
		return rc;
	if (may_run_at_once(w, s))
		return run_at_once(w, checks);
	rc = selection_read(w, s);
	if (rc == OK && w->target->cat.keyless)
		rc = read_copies(w, checks);
	if (rc == OK)
		rc = judge_rows(w, checks);
	if (rc != OK)
		return rc;
	if (s->form == SELECTION_AS_WRITTEN && cascade_blurs_count(w, checks))
		s->form = SELECTION_FILTERED;
	if (s->form != SELECTION_AS_WRITTEN && w->st->n_more_targets > 0)
		return selection_refuse_aliases(w);
	return run_selected(w, checks);
}

static int record_update(struct work *w, const struct write_checks *checks)
{
	int rc = OK;

	/* The image's rows are locked, so with this count the statement has met no others. */
	if (checks->keeps_lock_keys && w->done.matched == w->before.n_rows) {
		w->after = w->before;
		return work_record(w, ITEM_UPDATE);
	}
	if (checks->returned != &w->after)
		rc = read_after(w);
	if (rc == OK && checks->doubtful_key.len &&
	    w->done.matched == w->before.n_rows)
		rc = check_keys_kept(w, checks->doubtful_key);
	if (rc == OK)
		rc = changed_check_update(w, &checks->selection,
					  checks->returned);
	if (rc == OK)
		rc = work_record(w, ITEM_UPDATE);
	return rc == OK ? referenced_check(w, w->n_items) : rc;
}

int write_update(struct work *w)
{
	struct write_checks checks = { 0 };
	int rc = refuse_computed_key(w);

	if (rc == OK && w->st->on_conflict == SQL_CONFLICT_REPLACE)
		rc = at_fail(
			w->at, E_UNSUPPORTED,
			"refused: UPDATE OR REPLACE deletes rows that Treaty cannot track; delete them first and use UPDATE");
	if (rc == OK)
		rc = run_between(w, &checks);
	if (rc == OK)
		rc = w->target->cat.keyless ? record_copies(w, &checks)
					    : record_update(w, &checks);
	if (rc == OK)
		rc = unproven_refuse_after(w);
	rc = end_savepoint(w, &checks, rc);
	return selection_end(w, &checks.selection, rc);
}

static int record_delete(struct work *w, const struct write_checks *checks)
{
	const struct selection *s = &checks->selection;
	struct cascade *c = checks->cascade;
	int rc = OK;

	if (changed_needs_survivors(w, s, checks->returned))
		rc = read_after(w);
	if (rc == OK)
		rc = changed_check_delete(w, s, checks->returned, c);
	if (rc == OK && c)
		rc = cascade_verify(c);
	if (rc != OK)
		return rc;
	if (cascade_has_children(c))
		return cascade_record(c);
	return work_record(w, w->after.n_rows ? ITEM_MIXED : ITEM_DELETE);
}

int write_delete(struct work *w)
{
	struct write_checks checks = { 0 };
	int rc = run_between(w, &checks);

	if (rc == OK)
		rc = w->target->cat.keyless ? record_copies(w, &checks)
					    : record_delete(w, &checks);
	rc = end_savepoint(w, &checks, rc);
	return selection_end(w, &checks.selection, rc);
}

int write_insert(struct work *w)
{
	struct write_checks checks = { 0 };
	int rc = referenced_may_change(w) || unproven_checks_after(w) ||
				 insert_may_lose_rows(w)
			 ? set_savepoint(w, &checks)
			 : OK;

	if (rc == OK)
		rc = insert_run(w);
	if (rc == OK)
		rc = unproven_refuse_after(w);
	if (rc == OK)
		rc = referenced_check(w, w->n_items);
	return end_savepoint(w, &checks, rc);
}

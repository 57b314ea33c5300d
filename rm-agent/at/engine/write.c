#include "rm-agent/at/engine/write.h"

#include "rm-agent/at/cascade/cascade.h"
#include "rm-agent/at/cascade/referenced.h"
#include "rm-agent/at/engine/home.h"
#include "rm-agent/at/engine/image_read.h"
#include "rm-agent/at/engine/image_sql.h"
#include "rm-agent/at/engine/insert.h"
#include "rm-agent/at/engine/limit.h"
#include "rm-agent/at/engine/returning.h"
#include "rm-agent/at/engine/skip.h"
#include "rm-agent/at/engine/unproven.h"
#include "rm-agent/at/engine/values.h"
#include "rm-agent/at/engine/with.h"
#include "rm-agent/at/wrap.h"

#include <strings.h>

/*
 * UPDATE and DELETE: before image by the statement's own condition, locked;
 * the statement; what it says it changed must be those rows.
 *
 * Why that is exact: the rows of the before image are locked, so their own
 * columns still meet the condition when the statement runs. Were other rows to
 * meet it by then as well, the count differs. Where the condition depends on
 * more than the row (sub-queries, joins, functions, LIMIT), the statement is
 * pinned: its text gets "AND key IN (the image's)", so it cannot reach
 * another row, and an equal count means the same rows.
 *
 * In a transaction of our own on PostgreSQL both go in one round trip, in this
 * order, if the statement need not be pinned: what speaks against it is found
 * out when it has run, and takes it back with everything else.
 *
 * Some refusals depend on what the statement did: see cascade.h, referenced.h and
 * unproven.h.
 * In the application's transaction, such a statement runs behind a savepoint.
 */

/* What one UPDATE or DELETE has to check after it ran. */
struct write_checks {
	struct cascade *cascade;
	struct bytes doubtful_key; /* see referenced_judge_key() */
	bool saved;                /* it runs behind the savepoint */
};

#define SAVEPOINT "treaty_checked"

static int set_savepoint(struct work *w, struct write_checks *checks)
{
	int rc;

	if (!w->at->local.open || !w->tx || with_is_part(w))
		return OK;
	rc = db_savepoint(w->at->db, SAVEPOINT);
	checks->saved = rc == OK;
	return rc == OK ? OK : at_fail_db(w->at, rc, "setting a savepoint");
}

/* Takes a refused statement back, so that the transaction can go on. */
static int end_savepoint(struct work *w, const struct write_checks *checks,
			 int rc)
{
	struct local *l = &w->at->local;
	struct db *db = w->at->db;

	if (!checks->saved || db_state(db) != DB_IN_TX)
		return rc;
	if (rc == E_UNSUPPORTED && w->ran && !w->failed) {
		w->run->drop(w->run);
		w->ran = w->run->unfinished = false;
		if (db_rollback_to(db, SAVEPOINT) != OK)
			l->failed = true;
		record_truncate(&l->record, w->n_items);
		while (l->n_values > 0 &&
		       l->values[l->n_values - 1].item >= w->n_items)
			l->n_values--;
	}
	/* SQLite releases no savepoint while a statement still returns rows; that
	 * one ends with the transaction. */
	if (!w->run->unfinished && db_release(db, SAVEPOINT) != OK)
		l->failed = true;
	return rc;
}

#define PIN_FLAGS                                                              \
	((unsigned)(SQL_HAS_SUBQUERY | SQL_HAS_VOLATILE | SQL_HAS_CALL |       \
		    SQL_HAS_VARIABLE | SQL_HAS_SKIP_LOCKED))

/* PostgreSQL's suppress_redundant_updates_trigger neither counts nor returns a row
 * that would stay as it is. */
static bool skips_unchanged(const struct work *w)
{
	return w->st->kind == SQL_UPDATE && w->target->cat.skips_unchanged &&
	       !w->run->fixed_text;
}

static bool must_pin(const struct work *w)
{
	const struct sql_statement *st = w->st;
	unsigned flags = PIN_FLAGS;

	/* SQLite's write lock is ours: nobody changes what a sub-query sees. */
	if (w->at->dialect == DIALECT_SQLITE) {
		flags &= ~(unsigned)SQL_HAS_SUBQUERY;
		return (st->where.flags & flags) || st->tail.len;
	}
	return (st->where.flags & flags) || st->tail.len || st->joined ||
	       st->from.span.len || st->with.len || skips_unchanged(w);
}

/* The after image of an UPDATE without another round trip. */
static bool returns_after(const struct work *w)
{
	return w->st->kind == SQL_UPDATE && w->run->can_return &&
	       w->at->dialect == DIALECT_POSTGRES && !w->st->returning.len &&
	       !skips_unchanged(w) && returning_is_final(w);
}

/* Whether nothing has to be asked between the image and the statement. */
static bool may_run_at_once(const struct work *w)
{
	return w->run->takes_ahead && w->at->local.begin_due && !must_pin(w) &&
	       !w->st->returning.len && w->target->cat.n_derived == 0 &&
	       !unproven_may_refuse(w) &&
	       !(w->st->kind == SQL_DELETE && w->target->cat.cascades) &&
	       !write_names_key(w, w->st->assigns, w->st->n_assigns);
}

static int run_at_once(struct work *w)
{
	int rc;

	w->at_once = true;
	rc = work_read_before(w);
	if (rc != OK)
		return rc;
	rc = returns_after(w) ? returning_run(w, &w->after)
			      : work_run(w, BYTES(""), false);
	return rc == OK ? limit_branch(w, 0) : rc;
}

/* An UPDATE of one row on MariaDB: the after image comes in the same round trip. */
static int run_and_read(struct work *w, struct bytes text)
{
	int rc = OK;

	w->behind.ran = false;
	if (w->run->takes_behind && w->st->kind == SQL_UPDATE &&
	    !w->st->returning.len && w->before.n_rows == 1) {
		rc = home_join(w->at, w->tx, &w->join);
		if (rc == OK)
			rc = image_read_one(w->at, w->target, &w->before,
					    &w->join, w->arena,
					    &w->behind.stmt);
		w->run->behind = &w->behind;
	}
	if (rc == OK)
		rc = work_run(w, text, false);
	w->run->behind = NULL;
	return rc;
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
	if (!b->ran || b->result.n_rows == 0)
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
		rc = referenced_judge_key(w, &checks->doubtful_key);
	/* In a WITH, only a table that the application trusts gets this far. */
	if (rc == OK && w->st->kind == SQL_DELETE && !with_is_part(w))
		rc = cascade_walk(w, &checks->cascade);
	c = checks->cascade;
	/* A cascade with children does both for all its tables. */
	if (rc == OK && !cascade_has_children(c))
		rc = unproven_refuse(w, w->st->assigns, w->st->n_assigns);
	if (rc == OK && !cascade_has_children(c))
		rc = values_read_before(w);
	if (rc == OK && (checks->doubtful_key.len || unproven_checks_after(w) ||
			 referenced_may_change(w) || cascade_has_hidden(c) ||
			 cascade_updates_target(c)))
		rc = set_savepoint(w, checks);
	return rc;
}

/* Before image, check of the table, the statement. */
static int run_between(struct work *w, struct write_checks *checks)
{
	struct buf text;
	int rc;

	if (may_run_at_once(w))
		return run_at_once(w);
	rc = skip_read_before(w);
	if (rc == OK)
		rc = judge_rows(w, checks);
	if (rc != OK)
		return rc;
	/* MySQL's count proves nothing if the cascade deletes some of the rows. */
	if (!must_pin(w) && !(w->at->dialect == DIALECT_MYSQL &&
			      cascade_overtakes(checks->cascade)))
		return returns_after(w) ? returning_run(w, &w->after)
					: run_and_read(w, BYTES(""));
	if (w->run->fixed_text)
		return at_fail(
			w->at, E_UNSUPPORTED,
			"refused: the rows that this prepared statement changes cannot be determined in advance (LIMIT, or a function in the condition); choose the rows by their key");
	buf_init(&text, &w->arena->as_mem);
	rc = work_pinned_text(w, &text);
	if (rc == OK && returns_after(w))
		return returning_run_text(w, buf_bytes(&text), &w->after);
	return rc == OK ? run_and_read(w, buf_bytes(&text)) : rc;
}

static int other_rows(struct work *w)
{
	return at_fail(w->at, E_AGAIN,
		       "the statement changed %llu rows where its image has "
		       "%zu: other rows came to meet its condition",
		       (unsigned long long)w->done.matched, w->before.n_rows);
}

static bool ignores(const struct sql_statement *st)
{
	return st->on_conflict == SQL_CONFLICT_IGNORE;
}

/* Another name of SQLite's rowid, which is the key or not in any image. */
static bool is_rowid(const struct table *t, struct bytes name)
{
	static const char *const aliases[] = { "rowid", "_rowid_", "oid" };

	if (t->dialect != DIALECT_SQLITE)
		return false;
	for (size_t c = 0; c < t->n_columns; c++)
		if (sql_same_name(SQL_SQLITE, name, t->columns[c].name))
			return false;
	for (size_t i = 0; i < ARRAY_LEN(aliases); i++)
		if (sql_same_name(SQL_SQLITE, name, bytes_of(aliases[i])))
			return true;
	return false;
}

static bool is_key(const struct work *w, struct bytes name)
{
	const struct table *t = w->target->table;

	for (size_t k = 0; k < t->n_key; k++)
		if (sql_same_name(w->script->dialect, name,
				  t->columns[t->key[k]].name))
			return true;
	return is_rowid(t, name);
}

/* id = LAST_INSERT_ID(id) of MySQL's ON DUPLICATE KEY UPDATE is there to tell
 * the key, not to change it. If it does, the images do not fit. */
static bool only_tells(const struct work *w, const struct sql_assign *a)
{
	struct bytes text = sql_text(w->script, a->value.span);

	return w->at->dialect == DIALECT_MYSQL && w->st->n_upserts &&
	       text.len > 14 &&
	       strncasecmp((const char *)text.data, "LAST_INSERT_ID", 14) == 0;
}

static uint8_t lower(uint8_t c)
{
	return c >= 'A' && c <= 'Z' ? (uint8_t)(c | 0x20) : c;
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
			    lower(text.data[at]) != lower(parts[i].data[k]))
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
				return referenced_refuse_key(w, name);
		}
	return OK;
}

/* A key column may be assigned a value that is the same for all rows, such as a
 * literal or a parameter; the images show whether that changes it. */
static int refuse_computed_key(struct work *w)
{
	const unsigned computed = PIN_FLAGS | SQL_HAS_COLUMN | SQL_HAS_DEFAULT;
	int rc = OK;

	for (size_t i = 0; rc == OK && i < w->st->n_assigns; i++) {
		const struct sql_assign *a = &w->st->assigns[i];
		bool constant = !(a->value.flags & computed);

		for (size_t c = 0; c < a->n_columns; c++)
			if (is_rowid(w->target->table, a->columns[c].name.text))
				constant = false;
		if (!constant || with_is_part(w))
			rc = write_refuse_key_change(w, a, 1);
	}
	return rc;
}

static int record_update(struct work *w, const struct write_checks *checks)
{
	int rc = OK;

	if (w->done.matched != w->before.n_rows &&
	    !((ignores(w->st) || skips_unchanged(w)) &&
	      w->done.matched < w->before.n_rows))
		return other_rows(w);
	if (!returns_after(w))
		rc = read_after(w);
	if (rc == OK && checks->doubtful_key.len)
		rc = referenced_check_key(w, checks->doubtful_key);
	if (rc == OK && w->after.n_rows != w->before.n_rows)
		rc = other_rows(w);
	if (rc != OK)
		return rc;
	rc = record_add(&w->at->local.record, ITEM_UPDATE, &w->before,
			&w->after);
	return rc == OK ? referenced_check(w, w->n_items)
			: at_fail(w->at, rc, "no undo record");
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
		rc = record_update(w, &checks);
	if (rc == OK)
		rc = unproven_refuse_after(w);
	return end_savepoint(w, &checks, rc);
}

static int check_deleted_count(struct work *w, const struct cascade *c)
{
	bool pg = w->at->dialect == DIALECT_POSTGRES;

	if (w->done.affected == w->before.n_rows ||
	    (w->done.affected < w->before.n_rows &&
	     (ignores(w->st) || (!pg && cascade_overtakes(c)))))
		return OK;
	/* MySQL runs the action after each row, and tests the next row then. */
	if (w->at->dialect == DIALECT_MYSQL && cascade_updates_target(c))
		return at_fail(
			w->at, E_UNSUPPORTED,
			"refused: ON DELETE SET NULL changes which rows meet the statement's condition; choose the rows by their key");
	return other_rows(w);
}

static int record_delete(struct work *w, struct cascade *c)
{
	enum item_kind kind = ITEM_DELETE;
	int rc = check_deleted_count(w, c);

	if (rc == OK && c)
		rc = cascade_verify(c);
	if (rc == OK && cascade_has_children(c))
		return cascade_record(c);
	if (rc == OK && w->done.affected < w->before.n_rows) {
		kind = ITEM_MIXED;
		rc = image_read_again(w->at, w->target, &w->before, &w->after);
	}
	if (rc != OK)
		return rc;
	rc = record_add(&w->at->local.record, kind, &w->before, &w->after);
	return rc == OK ? OK : at_fail(w->at, rc, "no undo record");
}

int write_delete(struct work *w)
{
	struct write_checks checks = { 0 };
	int rc = run_between(w, &checks);

	if (rc == OK)
		rc = record_delete(w, checks.cascade);
	return end_savepoint(w, &checks, rc);
}

int write_insert(struct work *w)
{
	struct write_checks checks = { 0 };
	int rc = referenced_may_change(w) || unproven_checks_after(w)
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

/*
 * SQLite's checks: of the connection's state that would let a write escape the undo record,
 * and of its count of changed rows, those of triggers and foreign keys included. That count is
 * free, so every write is checked.
 */

#include "rm-agent/at/dispatch/engine.h"
#include "rm-agent/at/protect/protect.h"
#include "rm-agent/at/read/read_keys.h"

#include <sqlite3.h>

struct sqlite_state {
	bool has_write_lock; /* in the application's transaction */
	bool had_snapshot;   /* before the present text */
};

static bool *write_lock_of(const struct treaty_at *at)
{
	return &((struct sqlite_state *)at->backend_state)->has_write_lock;
}

/* ---- the session ---- */

/* A statement that is still being stepped keeps a snapshot too. A writer sees the latest rows. */
static void note_snapshot(struct treaty_at *at)
{
	struct sqlite_state *state = at->backend_state;

	state->had_snapshot =
		sqlite3_txn_state(db_sqlite(at->db), "main") == SQLITE_TXN_READ;
	if (!state->had_snapshot)
		wait_keys_note_no_snapshot(at);
}

static int keeps_snapshot(struct work *w, bool *keeps)
{
	const struct sqlite_state *state = w->at->backend_state;

	*keeps = state->had_snapshot || local_is_open(w->at);
	return OK;
}

static int refresh_session(struct treaty_at *at, struct bytes sql)
{
	(void)sql;
	note_snapshot(at);
	if (at_needs_refresh(at))
		at_forget(at, true);
	return OK;
}

static void note_event(struct treaty_at *at, enum backend_note note)
{
	*write_lock_of(at) &= note != NOTE_TRANSACTION_ENDED;
	wait_keys_note(at, note);
}

static void note_begun(struct treaty_at *at, struct bytes sql)
{
	*write_lock_of(at) |= sql.len == 0; /* see db_begin() */
}

static void note_passed(struct treaty_at *at, struct bytes sql)
{
	note_snapshot(at);
	(void)changes_expect(at, sql);
}

static int hide_changes(struct treaty_at *at, struct at_run *run,
			int (*body)(struct treaty_at *at, struct at_run *run))
{
	if (changes_expect(at, run->sql) != OK)
		return at_fail(
			at, E_UNSUPPORTED,
			"refused: changes() and total_changes() would count Treaty's own writes while another statement is being stepped; reset that statement first");
	return body(at, run);
}

static int admit_text(struct treaty_at *at, const struct sql_script *script,
		      struct treaty_tx *tx)
{
	(void)tx;
	return wait_keys_admit(at, script);
}

/* In autocommit, SQLite commits a function's write at once. And reading a
 * virtual table may flush what was written to it before. */
static int run_unchanged(struct work *w)
{
	struct treaty_at *at = w->at;

	if (w->tx && at_is_checked(at) && local_is_open(at) &&
	    !at->local.wrote && w->script->n_statements == 1 &&
	    w->st->kind == SQL_READ && w->st->n_calls > 0)
		return at_run_tallied(w);
	return at_run_plain(at, w->run, "running the statement");
}

static int run_as_is(struct work *w)
{
	return w->at->names_keys ? wait_keys_read(w, run_unchanged)
				 : run_unchanged(w);
}

/* ---- before a write ---- */

static int run_journal_pragma(struct work *w, const char *sql, bool *off)
{
	const struct db_stmt stmt = { .sql = bytes_of(sql) };
	struct db_result r;
	int rc = db_exec(w->at->db, &stmt, w->arena, &r);

	if (rc != OK)
		return at_fail_db(w->at, rc, "checking journal_mode");
	*off = r.n_rows == 1 &&
	       bytes_equal(db_value(&r, 0, 0).data, BYTES("off"));
	return OK;
}

/* Without a journal, a failed statement and ROLLBACK TO keep their changes. This turns
 * journal_mode OFF into MEMORY. */
static int require_journal(struct work *w)
{
	bool off = false;
	int rc;

	/* The mode cannot change after a transaction's first write. */
	if (w->at->local.record.n_items > 0)
		return OK;
	rc = run_journal_pragma(w, "PRAGMA main.journal_mode", &off);
	if (rc == OK && off)
		rc = run_journal_pragma(w, "PRAGMA main.journal_mode = MEMORY",
					&off);
	if (rc != OK || !off)
		return rc;
	return at_fail(
		w->at, E_UNSUPPORTED,
		"refused: with journal_mode OFF, SQLite cannot roll back a failed statement; set another mode before the transaction");
}

/* SQLite begins a transaction without its write lock if the application said
 * plain BEGIN; take it before reading, else the image may be of a state that
 * can no longer be written to. */
static int lock_file(struct treaty_at *at)
{
	const struct changes_mark mark = changes_mark(at);
	int rc;

	if (*write_lock_of(at))
		return OK;
	rc = db_command(at->db, at_resource_sql(at->resource)->touch);
	changes_restore(at, mark);
	if (rc != OK)
		return at_fail_db(at, rc, "taking SQLite's write lock");
	*write_lock_of(at) = true;
	return OK;
}

static int prepare_write(struct work *w)
{
	const int rc = require_journal(w);

	return rc == OK && local_is_open(w->at) ? lock_file(w->at) : rc;
}

/* The opcode Transaction has a database's number in P1, and a nonzero P2 if the statement,
 * a trigger or a foreign key action writes to that database. */
static bool writes_permanent_database(sqlite3_stmt *explain)
{
	enum { COLUMN_OPCODE = 1, COLUMN_P1, COLUMN_P2 };
	const int temp_database = 1;
	const char *opcode =
		(const char *)sqlite3_column_text(explain, COLUMN_OPCODE);

	return opcode && strcmp(opcode, "Transaction") == 0 &&
	       sqlite3_column_int(explain, COLUMN_P1) != temp_database &&
	       sqlite3_column_int(explain, COLUMN_P2) != 0;
}

/* E_UNSUPPORTED: the write to a temporary table reaches a permanent one. */
static int check_temporary(struct work *w)
{
	const struct table *t = w->target->table;
	struct treaty_at *at = w->at;
	const struct changes_mark mark = changes_mark(at);
	sqlite3_stmt *explain = NULL;
	struct buf sql;
	int code;

	if (at->opt.triggers == TREATY_WARN || work_is_trusted(w))
		return OK;
	buf_init(&sql, &w->arena->as_mem);
	buf_put_text(&sql, "EXPLAIN ");
	buf_put(&sql, sql_text(w->script, w->st->span));
	if (buf_error(&sql) != OK)
		return at_no_memory(at);
	code = sqlite3_prepare_v2(db_sqlite(at->db), buf_text(&sql), -1,
				  &explain, NULL);
	if (code == SQLITE_ERROR || code == SQLITE_AUTH)
		return OK; /* the statement itself fails in the same way */
	while (code == SQLITE_OK ||
	       (code == SQLITE_ROW && !writes_permanent_database(explain)))
		code = sqlite3_step(explain);
	(void)sqlite3_finalize(explain);
	changes_restore(at, mark); /* EXPLAIN resets changes() */
	if (code == SQLITE_DONE)
		return OK;
	if (code != SQLITE_ROW)
		return at_fail(at, E_IO, "explaining the statement: %s",
			       sqlite3_errstr(code));
	at->stale = true; /* the name may now belong to a permanent table */
	return at_fail(
		at, E_UNSUPPORTED,
		"refused: the write to the temporary table %.*s reaches a permanent table; move the trigger's work into the application, or pass the table to treaty_at_trust_table()" TRUST_COST,
		SPAN(t->name));
}

/* ---- the count of changed rows ---- */

static uint64_t count_changes(const struct treaty_at *at)
{
	return (uint64_t)sqlite3_total_changes64(db_sqlite(at->db));
}

static int take_count(struct work *w, struct server_counts *before)
{
	const struct target *t = w->target;
	const bool writes = w->tx && work_writes(w);

	/* The cascades of a temporary table have no images. */
	if (writes && t->cat.temporary)
		return check_temporary(w);
	/* Triggers set a column by an UPDATE, and may fire each other. */
	if (w->tx && at_is_checked(w->at) &&
	    !(writes && (work_is_trusted(w) || t->cat.sets)))
		*before = (struct server_counts){ true,
						  w->at->local.record.n_items,
						  { count_changes(w->at) } };
	return OK;
}

/* The most rows that the statement and its imaged cascade can count. */
static uint64_t rows_expected(const struct work *w, size_t first_item)
{
	const struct record *record = &w->at->local.record;
	uint64_t own, imaged = 0, columns = 0;

	if (!work_writes(w))
		return 0;
	/* Its own rows are counted only when it ends. */
	own = w->run->result.unfinished ? 0 : w->done.affected;
	if (w->st->kind != SQL_DELETE || !w->target->cat.cascades)
		return own;
	for (size_t i = first_item; i < record->n_items; i++) {
		const struct image *before = &record->items[i].before;

		imaged += before->n_rows;
		columns += before->n_rows * before->table->n_columns;
	}
	/* Each column may be set by an action of its own, and then by a trigger. */
	return own + imaged + 2 * columns;
}

static int check_count(struct work *w, const struct server_counts *before)
{
	if (before->taken && at_is_checked(w->at) &&
	    count_changes(w->at) >
		    before->n[0] + rows_expected(w, before->n_items))
		return protect_refuse_excess(w, before);
	return OK;
}

/* ---- columns that an authorizer hides ---- */

static bool is_expression(struct bytes name)
{
	return bytes_has_prefix(name, BYTES("(t.")) ||
	       bytes_equal(name, BYTES("(v.one)"));
}

/* A hidden column compiles to the expression NULL, and SQLite names an expression by its
 * text. Under short_column_names = OFF it names all columns so, including `one`. */
static int check_visible(struct work *w, const struct table *t,
			 struct bytes column)
{
	char *sql = sqlite3_mprintf(
		"SELECT (t.\"%.*w\"), (v.one) FROM main.\"%.*w\" t, (SELECT 1 AS one) v LIMIT 0",
		(int)column.len, column.data, (int)t->name.len, t->name.data);
	const struct db_stmt stmt = { .sql = bytes_of(sql), .keep = true };
	struct db_result r;
	int rc;

	if (!sql)
		return at_no_memory(w->at);
	rc = db_exec(w->at->db, &stmt, w->arena, &r);
	sqlite3_free(sql);
	if (rc != OK)
		return at_fail_db(w->at, rc, "checking for hidden columns");
	if (!is_expression(r.columns[0].name) ||
	    is_expression(r.columns[1].name))
		return OK;
	return at_fail(
		w->at, E_UNSUPPORTED,
		"refused: the authorizer hides %.*s.%.*s, so a rollback could not restore it; allow reading the column",
		SPAN(t->name), SPAN(column));
}

/* The record's items from `first_item` on would have NULL in such a column's place. */
static int check_hidden_columns(struct work *w, size_t first_item, int rc)
{
	struct record *record = &w->at->local.record;

	if (rc != OK)
		return rc;
	/* A hidden key finds no row to be replaced. */
	if (w->target && !w->target->cat.temporary &&
	    (w->st->kind == SQL_REPLACE ||
	     w->st->on_conflict != SQL_CONFLICT_FAILS)) {
		const struct table *t = w->target->table;

		for (size_t k = 0; rc == OK && k < t->n_key; k++)
			rc = check_visible(w, t, t->columns[t->key[k]].name);
	}
	for (size_t i = first_item; rc == OK && i < record->n_items; i++) {
		const struct record_item *item = &record->items[i];
		const struct table *t = item->before.table;

		if (item->before.n_rows == 0)
			continue;
		for (size_t c = 0; rc == OK && c < t->n_columns; c++)
			if (item->before.rows[0].values[c].type == VALUE_NULL &&
			    !t->columns[c].generated)
				rc = check_visible(w, t, t->columns[c].name);
	}
	if (rc != OK)
		record_truncate(record, first_item);
	return rc;
}

const struct backend sqlite_backend = {
	.state_size = sizeof(struct sqlite_state),
	.refresh = refresh_session,
	.note = note_event,
	.passed_by = note_passed,
	.around_text = hide_changes,
	.after_calls = admit_text,
	.run_as_is = run_as_is,
	.run_locking_read = protect_read,
	.before_write = prepare_write,
	.after_write = check_hidden_columns,
	.before_statement = take_count,
	.after_statement = check_count,
	.check_named_keys = wait_keys_check_write,
	.collect_reads = read_keys_collect,
	.keeps_snapshot = keeps_snapshot,
	.begun = note_begun,
};

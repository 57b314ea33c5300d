#include "rm-agent/at/write/insert.h"

#include "base/hash.h"
#include "rm-agent/at/cascade/referenced.h"
#include "rm-agent/at/image/image_read.h"
#include "rm-agent/at/image/insert_sql.h"
#include "rm-agent/at/image/limit.h"
#include "rm-agent/at/image/returning.h"
#include "rm-agent/at/image/side_read.h"
#include "rm-agent/at/image/unproven.h"
#include "rm-agent/at/image/values.h"
#include "rm-agent/at/lookup/expression_key.h"
#include "rm-agent/at/lookup/insert_select.h"
#include "rm-agent/at/lookup/inserted.h"
#include "rm-agent/at/lookup/key_clock.h"
#include "rm-agent/at/lookup/key_lookup.h"
#include "rm-agent/at/lookup/keyless.h"
#include "rm-agent/at/lookup/peek.h"
#include "rm-agent/at/lookup/rerun.h"
#include "rm-agent/at/lookup/upserted.h"
#include "rm-agent/at/write/merge.h"
#include "rm-agent/at/write/selection.h"
#include "rm-agent/at/write/write.h"
#include "sqlparse/traits.h"
#include "undo/compensate.h"

/*
 * INSERT and REPLACE: which rows the statement made, and which rows that were
 * there it changed or deleted.
 *
 * Plain ones make new rows only. RETURNING reports them where the server and the
 * call allow it; otherwise they are looked up (lookup/inserted.h).
 *
 * With a conflict clause the rows in the way are found by all unique keys
 * before, and locked; on InnoDB without their gaps (lookup/peek.h).
 * A row that comes in between is found out afterwards by
 * counting (DO NOTHING), by xmax (PostgreSQL, DO UPDATE) or by lookup/upserted.h.
 */

static int refuse(struct work *w, const char *why)
{
	return at_fail(w->at, E_UNSUPPORTED, "refused: %s", why);
}

/* ---- plain ---- */

static int mismatch(struct work *w)
{
	return at_fail(
		w->at, E_UNSUPPORTED,
		"refused: the statement inserted %llu rows, but Treaty "
		"found %zu by their keys; give each key exactly as its column stores it",
		(unsigned long long)w->done.affected, w->after.n_rows);
}

/* The database makes up every key. */
static bool all_auto(const struct insert *in, size_t column)
{
	const struct sql_expr *e;

	for (size_t r = 0; r < in->n_rows; r++)
		if (insert_given(in, r, column, &e) != GIVEN_AUTO)
			return false;
	return in->n_rows > 0;
}

static bool own_returning(const struct work *w)
{
	return w->st->returning.len != 0 && !w->run->shape.lays_aside;
}

/* The first of the query's rows that the server numbered, by LAST_INSERT_ID(); *row stays
 * as it is if there is none. */
static int find_first_numbered(struct work *w, size_t column, size_t *row)
{
	uint64_t id = 0;
	int rc = at_last_insert_id(w->at, &id);

	for (size_t i = 0; rc == OK && i < w->after.n_rows; i++)
		if (value_number(w->after.rows[i].values[column]) == id)
			*row = i;
	return rc;
}

/*
 * MariaDB gives no insert id with rows. What it is without RETURNING: the
 * first number that the database made up, else the last one that was given; but
 * none that a query gave to a table with triggers.
 */
static int note_insert_id(struct work *w, const struct insert *in)
{
	const struct table *t = w->target->table;
	size_t c = insert_auto_column(t), n = w->after.n_rows, row = n;
	const struct sql_expr *e;
	int rc = OK;

	if (t->dialect != DIALECT_MYSQL || own_returning(w) || n == 0 ||
	    c == t->n_columns)
		return OK;
	/* A column declared AUTO_INCREMENT NULL draws a number, but stores NULL. */
	for (size_t i = 0; i < n; i++)
		if (w->after.rows[i].values[c].type == VALUE_NULL)
			return at_last_insert_id(w->at,
						 &w->run->result.insert_id);
	for (size_t i = 0; i < in->n_rows && i < n && row == n; i++)
		if (insert_given(in, i, c, &e) == GIVEN_AUTO)
			row = i;
	if (in->n_rows == 0 && in->places[c] == SIZE_MAX)
		row = 0;
	else if (in->n_rows == 0)
		rc = find_first_numbered(w, c, &row);
	if (row == n && in->n_rows == 0 && w->target->cat.triggers)
		return rc;
	if (row == n)
		row = n - 1;
	w->run->result.insert_id = value_number(w->after.rows[row].values[c]);
	return rc;
}

/* Whether SQLite's rows can be found by the rowids that it gives them. */
static bool has_new_rowids(const struct work *w, const struct insert *in)
{
	const struct table *t = w->target->table;
	size_t k = t->key[0];

	if (w->at->dialect != DIALECT_SQLITE || w->target->cat.without_rowid ||
	    in->n_rows == 0)
		return false;
	/* The rowid is the key, or goes along with another one. */
	return !(t->columns[k].auto_increment || t->columns[k].rowid) ||
	       all_auto(in, k);
}

/* RETURNING is exact by construction, but MariaDB's native calls lose a part of their
 * result by it (at_abilities.must_return). */
static bool prefers_returning(const struct work *w)
{
	return returning_is_possible(w) && !w->run->shape.must_return;
}

/* Whether the engine runs no statement of its own before or after another execution of
 * this one in the same local transaction; see at_request.repeats. */
static bool may_repeat(const struct work *w, const struct insert *in)
{
	const struct catalog_table *cat = &w->target->cat;

	return w->at->dialect == DIALECT_POSTGRES && local_is_open(w->at) &&
	       w->tx && w->run->shape.can_return && !w->st->returning.len &&
	       !w->run->shape.lays_aside && in->n_rows > 0 &&
	       cat->n_derived == 0 && cat->on_insert == CATALOG_OK &&
	       !cat->sets && returning_is_final(w) && !unproven_checks_after(w);
}

static int run_returning(struct work *w, const struct insert *in)
{
	int rc;

	w->run->request.repeats = !w->at->outside && may_repeat(w, in);
	rc = returning_run(w, &w->after);
	w->run->request.repeats = false;
	return rc == OK ? note_insert_id(w, in) : rc;
}

static int run_determined(struct work *w, const struct insert *in)
{
	int rc = work_run(w, BYTES(""), false);

	return rc == OK ? inserted_read(w, in, &w->after) : rc;
}

static int run_by_clock(struct work *w, struct insert *in)
{
	struct db_result values;
	int rc = key_clock_begin(w, in, &values);

	if (rc == OK)
		rc = run_determined(w, in);
	return key_clock_end(w, in, &values, rc);
}

/* A lookup by an outdated default could take another row for the inserted one. */
static int lock_key_defaults(struct work *w)
{
	const struct target *t = w->target;

	for (size_t c = 0; c < t->table->n_columns; c++)
		w->uses_defaults |= bytes_has_prefix(t->defaults[c],
						     BYTES(CONSTANT_DEFAULT)) &&
				    target_in_unique_key(t, c);
	return w->uses_defaults ? work_check_target(w) : OK;
}

static int insert_and_read(struct work *w, const struct insert *in)
{
	bool keyless = w->target->cat.keyless;
	struct insert loosely = *in;
	int rc;

	if (prefers_returning(w))
		return run_returning(w, in);
	if (!keyless && insert_is_determined(in))
		return run_determined(w, in);
	if (returning_is_possible(w))
		return run_returning(w, in);
	if (keyless && w->at->dialect != DIALECT_MYSQL)
		return refuse(
			w,
			"the table has no key and the INSERT has a RETURNING clause; add a key, or leave RETURNING out");
	if (keyless)
		return keyless_insert(w, in);
	if (has_new_rowids(w, in)) {
		rc = work_run(w, BYTES(""), false);
		return rc == OK ? inserted_read_rowids(w, in, &w->after) : rc;
	}
	if (w->at->dialect == DIALECT_MYSQL && in->n_rows > 0) {
		rc = target_load_unique(w->target, w->at->db);
		if (rc != OK)
			return at_fail_db(w->at, rc, "reading unique keys");
		rc = lock_key_defaults(w);
		if (rc != OK)
			return rc;
		loosely.any_way = true;
		if (insert_is_determined(&loosely))
			return run_determined(w, &loosely);
		loosely.knows_clock = true;
		if (insert_is_determined(&loosely))
			return run_by_clock(w, &loosely);
	}
	if (own_returning(w))
		return refuse(
			w,
			"the database generates the keys and the INSERT has a RETURNING clause; give the keys in VALUES or leave RETURNING out");
	if (w->at->dialect == DIALECT_MYSQL && in->n_rows == 0)
		return insert_select_run(w, in);
	return refuse(
		w,
		"this database does not report the keys of the inserted rows; give them in VALUES, as literals or parameters");
}

bool insert_may_lose_rows(const struct work *w)
{
	const struct image_source source = work_source(w);
	struct bytes unknown;
	struct insert in;

	return w->at->dialect == DIALECT_MYSQL && local_is_open(w->at) &&
	       !insert_may_meet_rows(w->st) && !prefers_returning(w) &&
	       insert_init(&in, &source, w->run->params, w->run->n_params,
			   w->arena, &unknown) == OK &&
	       (insert_may_convert_key(&in) ||
		(w->target->cat.keyless && !returning_is_possible(w)));
}

static int insert_plain(struct work *w, const struct insert *in)
{
	bool next = prefers_returning(w) && !own_returning(w);
	const struct catalog_table *c = &w->target->cat;
	/* Its triggers may leave rows out. */
	int rc =
		c->on_insert != CATALOG_OK || c->sets ? limit_whole(w->at) : OK;

	if (rc == OK)
		rc = next ? work_check_along(w) : work_check_target(w);
	if (rc == OK)
		rc = limit_branch(w, in->n_rows);
	if (rc == OK)
		rc = insert_and_read(w, in);
	if (rc != OK)
		return rc;
	/* Not counted yet; a plain one makes all of its rows or none. */
	if (w->run->result.unfinished)
		w->done.affected = in->n_rows;
	return w->after.n_rows == w->done.affected ? work_record(w, ITEM_INSERT)
						   : mismatch(w);
}

/* ---- with a conflict clause ---- */

/* Whether the statement can tell which rows it wrote. */
static bool reports_rows(const struct work *w)
{
	return w->at->dialect != DIALECT_MYSQL &&
	       !(own_returning(w) && w->run->shape.split == AT_SPLIT_NO);
}

/* MySQL's INSERT IGNORE changes no row, so its before image can be read afterwards.
 * inserted_drop_others() needs images of all the transaction's earlier writes. */
static bool reads_before_late(const struct work *w)
{
	const struct local *l = &w->at->local;

	return w->at->dialect == DIALECT_MYSQL &&
	       w->st->on_conflict == SQL_CONFLICT_IGNORE &&
	       w->st->n_upserts == 0 && w->st->source != SQL_FROM_SELECT &&
	       w->tx && !l->wrote && !l->waived && !side_read_is_blocked(w);
}

/* A peek needs a statement that can be verified without gap locks, and repeated. */
static bool may_peek(const struct work *w, const struct insert *in)
{
	const struct sql_statement *st = w->st;
	const struct target *t = w->target;

	if (!w->at->server->gap_locks || !w->tx || w->locks_gaps ||
	    t->cat.keyless || t->n_expression_keys > 0 ||
	    selection_runs_once(w))
		return false;
	/* The server would not count a row that it deletes by a second key. */
	if (st->kind == SQL_REPLACE && st->returning.len && t->n_uniques > 1)
		return false;
	/* A repeat must not read the LAST_INSERT_ID() of the first attempt's rows. */
	return !(work_traits(w, st->span) & SQL_READS_VARIABLE) ||
	       insert_auto_column(t->table) == t->table->n_columns ||
	       (in->n_rows == 1 && st->kind != SQL_REPLACE);
}

static int read_conflicts(struct work *w, const struct insert *in, bool lock,
			  struct image *img, size_t *loose)
{
	struct insert_lookup how = { .locks = lock,
				     .indexed_only = reports_rows(w) };
	const char *why = "";
	struct sql_binds b;
	struct buf sql;
	int rc = insert_check_conflicts(in, loose, &why);

	if (rc != OK)
		return refuse(w, why);
	/* Behind gap locks, another key could only add rows that the before image has. */
	how.one_key_suffices = w->ran && at_has_gap_locks(w->at);
	if (in->n_rows != 1) {
		rc = key_lookup_read(w, in, how, img);
		how.match = MATCH_STORED;
		if (rc == OK)
			rc = key_lookup_read(w, in, how, img);
	} else {
		buf_init(&sql, &w->arena->as_mem);
		inserted_binds_init(w, &b);
		rc = insert_put_conflicts(in, how, &b, &sql);
		rc = rc == OK ? rerun_query(w, &sql, &b, lock, img)
			      : at_fail(w->at, rc, "out of memory");
	}
	return rc == OK ? expression_key_read(w, in, lock, img) : rc;
}

static int read_before_image(struct work *w, const struct insert *in,
			     struct peek *peek, size_t *loose)
{
	const char *why;

	if (peek->enabled && !in->reads_before_late &&
	    insert_check_conflicts(in, loose, &why) == OK) {
		const int rc = peek_read(w, in, peek, &w->before);

		if (rc != OK || peek->enabled)
			return rc;
	}
	return read_conflicts(w, in, true, &w->before, loose);
}

/* The after image, except for `loose` rows and maybe those of the before image. Where the
 * statement's result tells the rows' primary keys, a second peek is saved. */
static int read_after_image(struct work *w, const struct insert *in,
			    struct peek *peek, size_t loose)
{
	const struct insert_lookup by_primary_key = { .one_key_suffices =
							      true };
	const struct target *t = w->target;
	const bool all_new = w->before.n_rows == 0 && !w->st->returning.len &&
			     in->n_rows > 0 && w->done.affected == in->n_rows;
	int rc;

	if (!peek->enabled || t->n_uniques == 1)
		return read_conflicts(w, in, false, &w->after, &loose);
	if (in->n_rows == 1 && w->st->n_upserts > 0 && w->done.affected == 2)
		return OK;
	if (all_new && insert_is_determined(in) && loose == 0) {
		if (insert_row_is_determined(in, 0))
			return key_lookup_read(w, in, by_primary_key,
					       &w->after);
		if (in->n_rows == 1 && w->done.insert_id)
			return inserted_read(w, in, &w->after);
	}
	rc = peek_read(w, in, peek, &w->after);
	if (rc != OK || w->after.n_rows > 0)
		return rc;
	return read_conflicts(w, in, false, &w->after, &loose);
}

struct row_changes {
	size_t fresh;   /* only after */
	size_t changed; /* in both, different */
	size_t same;    /* in both, equal */
	size_t gone;    /* only before */
};

static struct row_changes count_changes(const struct work *w,
					const struct row *const *before)
{
	const struct table *t = w->target->table;
	struct row_changes n = { 0 };

	for (size_t i = 0; i < w->after.n_rows; i++) {
		const struct row *now = &w->after.rows[i];
		const struct row *was = before[i];

		if (!was)
			n.fresh++;
		else if (row_equal(t, was, now))
			n.same++;
		else
			n.changed++;
	}
	n.gone = w->before.n_rows - n.changed - n.same;
	return n;
}

static enum sql_on_conflict action_of(const struct sql_statement *st)
{
	if (st->kind == SQL_REPLACE)
		return SQL_CONFLICT_REPLACE;
	for (size_t i = 0; i < st->n_upserts; i++)
		if (st->upserts[i].action == SQL_CONFLICT_UPDATE ||
		    st->upserts[i].action == SQL_CONFLICT_DUPLICATE)
			return st->upserts[i].action;
	return st->n_upserts ? st->upserts[0].action : st->on_conflict;
}

/* Does the database's count fit what the images say? */
static bool count_fits(const struct work *w, const struct row_changes *n)
{
	uint64_t affected = w->done.affected;

	/* SQLite's write lock is ours: nobody came between the images and the
	 * statement, which counts a row as often as it writes it, and has not
	 * counted yet if it still gives rows. */
	if (w->at->server->single_writer)
		return action_of(w->st) != SQL_CONFLICT_UPDATE || n->gone == 0;
	/* MariaDB counts the rows that it gives back, each once; of several in
	 * the way of one new row, only the first is. */
	if (w->at->dialect == DIALECT_MYSQL && own_returning(w) &&
	    action_of(w->st) != SQL_CONFLICT_IGNORE)
		return affected >= n->fresh + n->changed &&
		       affected <= n->fresh + n->changed + n->same;
	switch (action_of(w->st)) {
	case SQL_CONFLICT_IGNORE:
	case SQL_CONFLICT_NOTHING:
		return affected == n->fresh && n->changed == 0 && n->gone == 0;
	case SQL_CONFLICT_DUPLICATE:
		/* 1 for a new row, 2 for a changed one, 0 (or 1 if found rows
		 * are counted) for one that stays as it is. */
		return affected >= n->fresh + 2 * n->changed &&
		       affected <= n->fresh + 2 * n->changed + n->same &&
		       n->gone == 0;
	case SQL_CONFLICT_REPLACE:
		return affected <= n->fresh + n->gone +
					   2 * (n->changed + n->same) &&
		       affected >= n->fresh + n->gone + 2 * n->changed;
	default: /* DO UPDATE: new and updated rows, 1 each */
		return affected >= n->fresh &&
		       affected <= n->fresh + n->changed + n->same &&
		       n->gone == 0;
	}
}

/* MySQL: the lowest count that the writes in the images can have. */
static uint64_t least_count(const struct work *w, const struct row_changes *n)
{
	return own_returning(w) ? n->fresh + n->changed
				: n->fresh + n->gone + 2 * n->changed;
}

/* The text by which the database compares a key value; .data NULL: the value itself. */
static struct bytes compared_key(const struct row *row, size_t k)
{
	struct bytes text =
		row->lock_text ? row->lock_text[k] : (struct bytes){ 0 };

	/* "*": all rows share one lock, which tells nothing. */
	return text.data && !bytes_equal(text, BYTES("*"))
		       ? text
		       : (struct bytes){ 0 };
}

/* SQLite's 1, '1' and x'31' share a lock text, but are three keys. */
static bool may_be_equal(const struct table *t, struct value a, struct value b)
{
	if (!server_facts[t->dialect].untyped_columns)
		return true;
	if (a.type == VALUE_BYTES || b.type == VALUE_BYTES)
		return value_equal(a, b);
	return (a.type == VALUE_TEXT) == (b.type == VALUE_TEXT);
}

/* The slot of the hash table that has this row's key, or the empty slot for it. */
static const struct row **find_slot(const struct row **slots, size_t size,
				    const struct table *t,
				    const struct row *row)
{
	uint64_t hash = 0;

	for (size_t k = 0; k < t->n_key; k++) {
		struct bytes x = compared_key(row, k);

		hash = hash_bytes(hash, x.data ? x : row_key(t, row, k).data);
	}
	for (size_t at = hash % size;; at = (at + 1) % size) {
		bool same = true;

		for (size_t k = 0; slots[at] && same && k < t->n_key; k++) {
			struct bytes x = compared_key(row, k),
				     y = compared_key(slots[at], k);
			struct value a = row_key(t, row, k),
				     b = row_key(t, slots[at], k);

			same = x.data && y.data ? bytes_equal(x, y) &&
							  may_be_equal(t, a, b)
						: value_equal(a, b);
		}
		if (same)
			return &slots[at];
	}
}

/* Rows of the before image that are not in *img yet, by key. */
static int add_rest(struct work *w, struct image *img)
{
	const struct table *t = w->target->table;
	const size_t size = 2 * img->n_rows + 1;
	const struct row **slots =
		arena_array(w->arena, size, sizeof(const struct row *));
	int rc = slots ? OK : E_NOMEM;
	struct image rest;

	image_init(&rest, w->arena, t);
	for (size_t i = 0; rc == OK && i < img->n_rows; i++)
		*find_slot(slots, size, t, &img->rows[i]) = &img->rows[i];
	for (size_t i = 0; rc == OK && i < w->before.n_rows; i++)
		if (!*find_slot(slots, size, t, &w->before.rows[i]))
			rc = image_add(&rest, w->before.rows[i].values,
				       w->before.rows[i].lock_text);
	if (rc != OK)
		return at_fail(w->at, rc, "out of memory for an image");
	return image_read_again(w->at, w->target, &rest, img);
}

/* The rows that the statement gave back, as they are after all of it. */
static int after_returned(struct work *w, const struct image *returned)
{
	/* PostgreSQL writes each row once. */
	int rc = w->at->dialect == DIALECT_POSTGRES && returning_is_final(w)
			 ? image_read_merge(w->at, &w->after, returned)
			 : image_read_again(w->at, w->target, returned,
					    &w->after);

	return rc == OK ? add_rest(w, &w->after) : rc;
}

static bool reads_itself(const struct work *w)
{
	for (size_t i = 0; i < w->st->n_reads; i++)
		if (bytes_equal(w->st->reads[i].name.text,
				w->st->target.name.text))
			return true;
	return false;
}

static int key_changed(struct work *w)
{
	return refuse(
		w,
		"the statement conflicted on another unique key and changed the primary key of that row; do not update the primary key");
}

static bool updates_key(const struct work *w)
{
	for (size_t i = 0; i < w->st->n_upserts; i++)
		if (write_names_key(w, w->st->upserts[i].assigns,
				    w->st->upserts[i].n_assigns))
			return true;
	return false;
}

/* The database makes up a key that the conflict clause is about. PostgreSQL's
 * sequences know nothing of numbers that were given, so a row may have it. */
static bool asks_about_made_up(const struct work *w, const struct insert *in)
{
	const struct table *t = w->target->table;
	const struct sql_expr *e;

	for (size_t i = 0; i < w->st->n_upserts; i++)
		for (size_t k = 0; k < w->st->upserts[i].n_columns; k++) {
			size_t c = table_find_column(
				t, w->st->upserts[i].columns[k].name.text);

			if (c == t->n_columns)
				continue;
			if (in->n_rows == 0 && in->places[c] == SIZE_MAX &&
			    t->columns[c].auto_increment)
				return true;
			for (size_t r = 0; r < in->n_rows; r++)
				if (insert_given(in, r, c, &e) == GIVEN_AUTO)
					return true;
		}
	return false;
}

static int refuse_unforeseen(struct work *w)
{
	return refuse(
		w,
		"the statement conflicted with a row that its values do not identify, because a trigger, default or conversion changes a unique key; give each unique key exactly as it is stored");
}

/* Whether the conflict clause assigns a column of a unique key; with `anew`, another value. */
static bool upsert_assigns_unique(const struct work *w, bool anew)
{
	for (size_t i = 0; i < w->st->n_upserts; i++)
		for (size_t k = 0; k < w->st->upserts[i].n_assigns; k++) {
			const struct sql_assign *a =
				&w->st->upserts[i].assigns[k];

			for (size_t n = 0; n < a->n_columns; n++) {
				const size_t c = work_find_column(
					w, a->columns[n].name.text);

				if (c < w->target->table->n_columns &&
				    target_in_unique_key(w->target, c) &&
				    !(anew && write_keeps(w, a)))
					return true;
			}
		}
	return false;
}

/* The row that an upsert wrote is found by the values that it came with, unless
 * it gives another one to a column of a unique key. */
static bool moves_away(const struct work *w)
{
	return upsert_assigns_unique(w, true);
}

/* Whether the conflict clause can give an existing row the unique key of a new one. */
static bool assigns_unique_key(const struct work *w)
{
	const struct target *t = w->target;

	for (size_t c = 0; c < t->table->n_columns; c++)
		if (t->table->columns[c].generated &&
		    target_in_unique_key(t, c))
			return true;
	return upsert_assigns_unique(w, false);
}

/* The statement updated a row that has no before image. A retry helps only if another
 * session has just inserted it, and then the same search finds it now. */
static int explain_missed_row(struct work *w, const struct insert *in,
			      const struct image *returned)
{
	const struct catalog_table *cat = &w->target->cat;
	const struct row **known;
	struct image found;
	size_t loose;
	int rc;

	/* The statement itself has changed what the search would find. */
	if ((moves_away(w) || reads_itself(w)) && !cat->sets &&
	    cat->on_insert == CATALOG_OK)
		return E_AGAIN;
	image_init(&found, w->arena, w->target->table);
	rc = read_conflicts(w, in, false, &found, &loose);
	if (rc == OK)
		rc = image_read_merge(w->at, &found, &w->before);
	if (rc != OK)
		return rc;
	known = image_pair(returned, &found, w->arena);
	if (!known)
		return at_fail(w->at, E_NOMEM, "out of memory");
	for (size_t i = 0; i < returned->n_rows; i++)
		if (!(w->fresh && w->fresh[i]) && !known[i])
			return refuse_unforeseen(w);
	return E_AGAIN;
}

/* A skipped row's duplicate may have been committed after the before image was read. It joins
 * both images, so that the branch needs its global lock too. */
static int add_late_duplicates(struct work *w, const struct insert *in)
{
	struct image late;
	size_t loose;
	int rc;

	if (w->at->dialect != DIALECT_POSTGRES || w->run->shape.in_with ||
	    (in->n_rows > 0 ? w->after.n_rows >= in->n_rows : reads_itself(w)))
		return OK;
	image_init(&late, w->arena, w->target->table);
	rc = read_conflicts(w, in, true, &late, &loose);
	if (rc == OK)
		rc = image_read_move(w->at, &late, &w->after, NULL);
	if (rc == OK)
		rc = image_read_merge(w->at, &w->before, &late);
	return rc == OK ? image_read_merge(w->at, &w->after, &late) : rc;
}

/* PostgreSQL and SQLite can tell by RETURNING which rows it wrote. */
static int run_conflict_returning(struct work *w, const struct insert *in)
{
	struct image returned;
	int rc;

	image_init(&returned, w->arena, w->target->table);
	rc = returning_run(w, &returned);
	if (rc == OK)
		rc = returning_check_fresh(w, &returned);
	if (rc == E_AGAIN && updates_key(w))
		return key_changed(w);
	if (rc == E_AGAIN && asks_about_made_up(w, in))
		return refuse(
			w,
			"the database generated a key that already exists; advance the sequence past the highest key, or give the key");
	if (rc == E_AGAIN)
		return explain_missed_row(w, in, &returned);
	if (rc == OK)
		rc = after_returned(w, &returned);
	return rc == OK ? add_late_duplicates(w, in) : rc;
}

/* Whether the `loose` rows, which can meet no other, can be found by the numbers that the
 * database gives them. */
static bool numbers_loose_rows(const struct work *w, const struct insert *in,
			       size_t loose)
{
	if (w->at->dialect == DIALECT_SQLITE)
		return loose == 0 ||
		       (in->n_rows > 0 && !w->target->cat.without_rowid);
	return loose <= insert_count_numbered(in);
}

static int add_numbered(struct work *w, const struct insert *in, size_t loose,
			int64_t last_rowid)
{
	size_t found = w->after.n_rows;
	struct image numbered;
	int rc = OK;

	image_init(&numbered, w->arena, w->target->table);
	if (w->at->dialect == DIALECT_SQLITE)
		rc = inserted_read_above(w, last_rowid, &numbered);
	else if (w->done.insert_id || own_returning(w))
		rc = inserted_read_numbered(w, in, false, &numbered);
	if (rc == OK)
		rc = image_read_merge(w->at, &w->after, &numbered);
	found = w->after.n_rows - found;
	if (rc != OK || found == loose ||
	    (found < loose && action_of(w->st) == SQL_CONFLICT_IGNORE))
		return rc;
	return refuse(
		w,
		"the server did not number the new rows consecutively; insert rows with given and with generated keys by separate statements");
}

/* See reads_before_late(). The count tells if all or none of the rows are new. */
static int find_ignored_rows(struct work *w, const struct insert *in)
{
	struct image fresh;
	int rc = OK;

	if (w->done.affected == in->n_rows && w->after.n_rows == in->n_rows)
		return OK;
	image_init(&fresh, w->arena, w->target->table);
	if (w->done.affected > 0)
		rc = image_read_merge(w->at, &fresh, &w->after);
	if (rc == OK)
		rc = inserted_drop_others(w, &fresh);
	if (rc == OK)
		rc = image_read_merge(w->at, &w->before, &w->after);
	return rc == OK ? image_read_move(w->at, &w->before, &fresh, NULL) : rc;
}

static int run_conflict_found(struct work *w, struct upserted *u,
			      struct peek *peek, size_t loose)
{
	const struct insert *in = u->in;
	int64_t last_rowid = 0;
	int rc = OK;

	if (loose > 0 && w->at->dialect == DIALECT_SQLITE)
		rc = inserted_last_rowid(w, &last_rowid);
	if (rc == OK)
		rc = work_run(w, BYTES(""), false);
	if (rc != OK)
		return rc;
	upserted_note_records(w, u);
	rc = read_after_image(w, in, peek, loose);
	if (rc == OK)
		rc = add_rest(w, &w->after);
	if (rc == OK && loose > 0) {
		rc = add_numbered(w, in, loose, last_rowid);
		/* A repeat would pass, but only because this attempt has moved the counter. */
		peek->may_mislead &= rc == OK;
	}
	return rc == OK && in->reads_before_late ? find_ignored_rows(w, in)
						 : rc;
}

static int refuse_what_is_loose(struct work *w, const struct insert *in,
				size_t loose)
{
	bool found = in->n_rows > 0 || !reads_itself(w);

	if (w->at->dialect == DIALECT_MYSQL) {
		if (!numbers_loose_rows(w, in, loose))
			return refuse(
				w,
				"an inserted row could not be found again: give a value for every column of a unique key");
		if (!found)
			return refuse(
				w,
				"the statement has a conflict clause and selects from the table that it writes to");
		return OK;
	}
	if (own_returning(w) && w->run->shape.split == AT_SPLIT_NO &&
	    (!numbers_loose_rows(w, in, loose) || !found || moves_away(w)))
		return refuse(
			w,
			"the statement has a RETURNING clause, and its conflicting rows cannot be determined; give a value for every column of a unique key, and do not update those columns");
	return OK;
}

/* What the clause may not do, whatever rows there are. */
static int refuse_upserts(struct work *w)
{
	const struct sql_statement *st = w->st;
	int rc = OK;

	for (size_t i = 0; rc == OK && i < st->n_upserts; i++)
		rc = write_refuse_key_change(w, st->upserts[i].assigns,
					     st->upserts[i].n_assigns);
	if (rc == OK && w->target->cat.partitioned &&
	    action_of(st) == SQL_CONFLICT_UPDATE)
		rc = refuse(
			w,
			"on a partitioned table, PostgreSQL does not report which rows ON CONFLICT DO UPDATE updated");
	return rc;
}

/* The rows that it met, if it may change them. */
static int refuse_unproven(struct work *w)
{
	const struct sql_statement *st = w->st;
	int rc = OK;

	if (action_of(st) == SQL_CONFLICT_REPLACE)
		return unproven_refuse(w, NULL, 0);
	for (size_t i = 0; rc == OK && i < st->n_upserts; i++)
		if (st->upserts[i].n_assigns > 0)
			rc = unproven_refuse(w, st->upserts[i].assigns,
					     st->upserts[i].n_assigns);
	return rc;
}

/* MySQL counts a row as often as it is written: with two rows of the statement
 * on one row of the table the count says nothing. More writes than the images
 * have may also be those of a row that has just come. */
static int no_fit(struct work *w, const struct upserted *u,
		  const struct row_changes *n)
{
	const struct insert *in = u->in;
	bool mysql = w->at->dialect == DIALECT_MYSQL;
	/* Gap locks keep the rows of other sessions out. Without them, such a row looks new,
	 * unless the statement has deleted it or changed its keys. */
	const bool may_have_rival =
		w->at->read_committed &&
		(n->fresh > 0 || w->st->kind == SQL_REPLACE || moves_away(w));

	if (mysql && in->n_rows > w->after.n_rows)
		return refuse(
			w,
			"several of the inserted rows conflict with the same row; insert them one by one");
	if (mysql && in->n_rows != 1 &&
	    (!may_have_rival || u->records > w->after.n_rows) &&
	    w->done.affected > n->fresh + 2 * n->changed + n->same)
		return refuse(
			w,
			"several of the inserted rows conflict with the same row, or with a row inserted concurrently; insert them one by one");
	if (n->gone > 0 && updates_key(w))
		return key_changed(w);
	if (w->at->server->single_writer)
		return refuse_unforeseen(w);
	if (mysql && !may_have_rival) {
		int rc = upserted_check_source(w, u);

		return rc == OK ? refuse_unforeseen(w) : rc;
	}
	return at_fail(
		w->at, E_AGAIN,
		"another session probably wrote a conflicting row of %.*s meanwhile: the server's count of %llu does not fit "
		"its images (%zu new, %zu changed, %zu gone); run the transaction again",
		SPAN(w->target->table->name),
		(unsigned long long)w->done.affected, n->fresh, n->changed,
		n->gone);
}

/* SQLite does not count what a REPLACE deletes, nor does MariaDB with RETURNING. A value that
 * the column keeps otherwise, as 2.4 in one of integers, may have met a row that nobody
 * looked for: then the new row is not found by it either. */
static int check_replaced(struct work *w, const struct insert *in,
			  const struct row *const *before, size_t loose)
{
	const struct row **as_given;
	struct image found;
	int rc;

	if (action_of(w->st) != SQL_CONFLICT_REPLACE ||
	    (w->at->dialect == DIALECT_MYSQL && !own_returning(w)) ||
	    (in->n_rows == 0 && loose > 0) ||
	    (in->n_rows == 0 && reads_itself(w))) /* it gives other rows now */
		return OK;
	image_init(&found, w->arena, w->target->table);
	rc = key_lookup_whole(w, in, &found);
	as_given = image_pair(&w->after, &found, w->arena);
	if (!as_given)
		return at_fail(w->at, E_NOMEM, "out of memory");
	for (size_t i = 0; rc == OK && i < w->after.n_rows; i++) {
		const struct row *now = &w->after.rows[i];
		const struct row *was = before[i];

		if ((!was || !row_equal(w->target->table, was, now)) &&
		    !as_given[i] && loose-- == 0)
			rc = refuse(
				w,
				"the database converted a value given for a unique key; give the value exactly as the column stores it");
	}
	return rc;
}

/* Without a column list, PostgreSQL lets a query omit the table's last columns. Only the
 * server can count the columns of a star. */
static int fit_to_query(struct work *w, const struct insert *in)
{
	size_t n = w->target->table->n_columns;
	struct sql_binds binds;
	struct db_result r;
	struct buf sql;
	int rc;

	if (w->at->dialect != DIALECT_POSTGRES || in->n_rows > 0 ||
	    w->st->has_columns)
		return OK;
	for (size_t c = 0; c < n; c++)
		in->places[c] = SIZE_MAX;
	buf_init(&sql, &w->arena->as_mem);
	inserted_binds_init(w, &binds);
	rc = insert_put_with(in, "", &binds, &sql);
	if (rc != OK)
		return at_fail(w->at, rc, "out of memory");
	buf_put_text(&sql, "SELECT * FROM treaty_s LIMIT 0");
	rc = rerun_exec(w, &sql, &binds, NULL, 0, &r);
	if (rc != OK)
		return rc;
	for (size_t c = 0; c < n && c < r.n_columns; c++)
		in->places[c] = c;
	return OK;
}

static int run_between_images(struct work *w, const struct insert *in,
			      struct peek *peek)
{
	struct upserted u = { .in = in,
			      .ignores =
				      action_of(w->st) == SQL_CONFLICT_IGNORE };
	const struct row **before; /* of each row of the after image */
	size_t loose = 0;
	struct row_changes n;
	int rc = fit_to_query(w, in);

	if (rc == OK)
		rc = upserted_prepare(w, &u);
	if (rc == OK)
		rc = read_before_image(w, in, peek, &loose);
	u.peeked = peek->enabled;
	if (rc == OK)
		rc = work_check_target(w);
	if (rc == OK)
		rc = refuse_what_is_loose(w, in, loose);
	if (rc == OK)
		rc = refuse_unproven(w);
	if (rc == OK)
		rc = values_read_before(w);
	if (rc == OK)
		rc = limit_branch(w, in->n_rows > w->before.n_rows
					     ? in->n_rows - w->before.n_rows
					     : 0);
	if (rc != OK)
		return rc;
	rc = reports_rows(w) ? run_conflict_returning(w, in)
			     : run_conflict_found(w, &u, peek, loose);
	if (rc != OK)
		return rc;
	before = image_pair(&w->after, &w->before, w->arena);
	if (!before)
		return at_fail(w->at, E_NOMEM, "out of memory");
	n = count_changes(w, before);
	if (!count_fits(w, &n))
		return no_fit(w, &u, &n);
	u.exact = w->done.affected == least_count(w, &n);
	u.changed = n.changed;
	u.moves_keys = moves_away(w);
	u.update_may_look_new =
		n.fresh > 0 &&
		w->target->n_uniques + w->target->n_expression_keys > 1 &&
		assigns_unique_key(w);
	u.all_loose = in->n_rows > 0 && loose == in->n_rows;
	rc = upserted_verify(w, &u);
	if (rc == OK)
		rc = check_replaced(w, in, before, loose);
	if (rc == OK && action_of(w->st) == SQL_CONFLICT_REPLACE)
		rc = referenced_check_replace(w, n.gone > 0);
	return rc == OK ? expression_key_verify(w, in) : rc;
}

/* Whether the lookups will meet the same rows as the statement's own query. */
static bool can_repeat_query(const struct work *w)
{
	const struct sql_expr *query = &w->st->query;
	unsigned inputs;

	if (!(query->flags & (SQL_HAS_VOLATILE | SQL_HAS_VARIABLE)))
		return true;
	inputs = sql_inputs(w->script, query->span);
	if (w->at->dialect == DIALECT_SQLITE || (inputs & SQL_INPUT_VOLATILE))
		return false;
	if (inputs & SQL_INPUT_SEQUENCE)
		return insert_skips_sequences(w->script, w->st);
	return inputs & (SQL_INPUT_CLOCK | SQL_INPUT_UUID);
}

static int find_swap(struct work *w, bool *swaps)
{
	const struct target *t = w->target;
	struct unique_key *keys;

	if (w->at->dialect == DIALECT_POSTGRES ||
	    action_of(w->st) != SQL_CONFLICT_REPLACE || w->before.n_rows < 2 ||
	    w->after.n_rows < 2 || t->n_uniques + t->n_expression_keys < 2)
		return OK;
	/* A replaced row may keep its children, which would block the DELETE. */
	for (size_t i = 0; i < t->cat.n_links; i++)
		if (!t->cat.links[i].refers)
			return OK;
	/* The images lack an expression's values, so any order of UPDATEs may collide. */
	*swaps = t->n_expression_keys > 0;
	if (*swaps)
		return OK;
	keys = arena_array(w->arena, t->n_uniques, sizeof *keys);
	if (!keys)
		return E_NOMEM;
	for (size_t i = 0; i < t->n_uniques; i++) {
		keys[i].columns = t->uniques[i].columns;
		keys[i].n = t->uniques[i].n;
	}
	return plan_find_cycle(&w->before, &w->after, keys, t->n_uniques,
			       w->arena, swaps);
}

/* REPLACE can swap unique values, because it deletes the rows first. So must its undo. */
static int record_conflict(struct work *w)
{
	struct record *record = &w->at->local.record;
	struct image none;
	bool swaps = false;
	int rc = find_swap(w, &swaps);

	if (rc != OK)
		return rc;
	if (!swaps)
		return record_add(record, ITEM_MIXED, &w->before, &w->after);
	image_init(&none, w->arena, w->target->table);
	rc = record_add(record, ITEM_DELETE, &w->before, &none);
	return rc == OK ? record_add(record, ITEM_INSERT, &none, &w->after)
			: rc;
}

static int insert_conflict(struct work *w, struct insert *in)
{
	struct db_result clock_values;
	struct peek peek = { 0 };
	int rc = refuse_upserts(w);

	if (rc != OK)
		return rc;
	rc = target_load_unique(w->target, w->at->db);
	if (rc != OK)
		return at_fail_db(w->at, rc, "reading unique keys");
	if (!can_repeat_query(w))
		return refuse(
			w,
			"the statement has a conflict clause, and its query may return different rows when it is run again");
	in->meets_rows = true;
	in->reads_before_late = reads_before_late(w);
	if (may_peek(w, in))
		rc = BACKEND(w->at, may_lock_gaps, w, &peek.enabled);
	if (rc != OK)
		return rc;
	rc = key_clock_begin(w, in, &clock_values);
	if (rc == OK)
		rc = expression_key_prepare(w, in);
	if (rc == OK)
		rc = run_between_images(w, in, &peek);
	rc = key_clock_end(w, in, &clock_values, rc);
	/* A repeat reads its before image first, and so needs no second connection. */
	peek.may_mislead |= rc == E_AGAIN && w->target &&
			    in->reads_before_late && side_read_is_blocked(w) &&
			    may_peek(w, in);
	/* Only gap locks tell another session's row from a statement that must be refused. */
	if (peek.may_mislead && w->ran && !w->failed &&
	    (rc == E_AGAIN || rc == E_UNSUPPORTED)) {
		w->locks_gaps = true;
		return at_fail(
			w->at, E_AGAIN,
			"another session may have inserted a conflicting row into %.*s meanwhile; run the transaction again",
			SPAN(w->target->table->name));
	}
	if (rc != OK)
		return rc;
	rc = record_conflict(w);
	return rc == OK ? OK : at_fail(w->at, rc, "no undo record");
}

int insert_run(struct work *w)
{
	const struct image_source source = work_source(w);
	struct bytes what;
	struct insert in;
	int rc;

	image_init(&w->before, w->arena, w->target->table);
	image_init(&w->after, w->arena, w->target->table);
	/* A lookup that names a dropped column would fail PostgreSQL's transaction. */
	if (w->at->server->error_fails_transaction && local_is_open(w->at) &&
	    (w->st->merge.on.span.len || insert_may_meet_rows(w->st))) {
		rc = work_check_target(w);
		if (rc != OK)
			return rc;
	}
	if (w->st->merge.on.span.len)
		return merge_run(w);
	rc = insert_init(&in, &source, w->run->params, w->run->n_params,
			 w->arena, &what);
	if (rc == E_INVALID)
		return at_fail_no_column(w->at, w->target->schema,
					 w->target->name, what);
	if (rc != OK)
		return at_fail(w->at, rc, "out of memory");
	in.zero_is_value = w->at->zero_is_value;
	if (insert_may_meet_rows(w->st))
		return insert_conflict(w, &in);
	return insert_plain(w, &in);
}

#include "rm-agent/at/read/lock_rows.h"

#include "rm-agent/at/image/value_key.h"
#include "rm-agent/at/read/effects.h"
#include "rm-agent/at/read/key_column.h"
#include "rm-agent/at/read/key_query.h"
#include "rm-agent/at/resource/id_counter.h"
#include "rm-agent/at/session/home.h"
#include "rm-agent/at/session/kept_locks.h"
#include "rm-agent/at/session/wait.h"
#include "sqlparse/traits.h"
#include "undo/lock_keys.h"

static bool waits_as(const struct sql_statement *st, enum sql_lock_wait wait)
{
	for (size_t i = 0; i < st->n_locks; i++)
		if (st->locks[i].wait == wait)
			return true;
	for (size_t i = 0; st->n_locks == 0 && i < st->n_lockers; i++)
		if (waits_as(&st->lockers[i], wait))
			return true;
	return false;
}

bool lock_rows_skips(const struct sql_statement *st)
{
	return waits_as(st, SQL_SKIP_LOCKED);
}

bool lock_rows_nowait(const struct sql_statement *st)
{
	return waits_as(st, SQL_NOWAIT);
}

/* ---- what others hold ---- */

struct keys {
	struct bytes *keys; /* one or more for each row */
	size_t *rows;
	size_t n;
	bool shared; /* all of them are checked shared */
};

/* Two resources, each with a key of Treaty's and one in common with Seata, and the
 * update key of each. */
#define KEYS_PER_ROW 8

enum { ROW_KEYS = 1, UPDATE_KEYS = 2, REFERENCED_KEYS = 4 };

/* Lists the exclusive keys of the table's rows, from `first` up to `end`. session/kept_locks.h
 * explains `kinds`. A key that several rows have is listed for each of them. */
static int collect_keys(struct work *w, const struct locked_table *t,
			size_t first, size_t end, unsigned kinds,
			struct keys *k)
{
	const size_t per_row = KEYS_PER_ROW + 2 * t->target->n_values;
	const size_t room = per_row * (end - first) + 1;
	struct image one = t->rows;
	struct lock_keys set = { 0 };
	int rc = local_lock_keys(w->at, w->arena, &set);

	/* Only a local transaction in a global one registers them. */
	set.labels = w->at->local.images ? &w->at->local.labels : NULL;
	k->n = 0;
	k->shared = kinds & UPDATE_KEYS;
	k->keys = arena_array(w->arena, room, sizeof *k->keys);
	k->rows = arena_array(w->arena, room, sizeof *k->rows);
	if (!k->keys || !k->rows)
		rc = E_NOMEM;
	one.n_rows = 1;
	for (size_t i = first; rc == OK && i < end; i++) {
		one.rows = &t->rows.rows[i];
		lock_keys_clear(&set);
		if (kinds & ROW_KEYS)
			rc = lock_keys_add(&set, &one);
		if (rc == OK && (kinds & REFERENCED_KEYS) && t->bars_children)
			rc = value_keys_add(&set, t->target, one.rows, NULL,
					    ROLE_OWNS);
		for (size_t j = 0; rc == OK && j < set.n - set.n_shared; j++) {
			REQUIRE(k->n + 1 + k->shared < room);
			k->keys[k->n] = set.keys[j];
			k->rows[k->n++] = i;
			if (!k->shared)
				continue;
			k->keys[k->n] =
				kept_locks_update_key(w->arena, set.keys[j]);
			k->rows[k->n] = i;
			rc = k->keys[k->n].data ? OK : E_NOMEM;
			k->n += k->keys[k->n].len > 0;
		}
	}
	lock_keys_fini(&set);
	return rc == OK ? OK
			: at_fail(w->at, rc, "no lock keys of the rows: %s",
				  err_name(rc));
}

static int request_lock_check(struct work *w, enum own_locks own,
			      const struct bytes *keys, size_t n, bool shared,
			      struct agent_conflict *c)
{
	struct treaty_at *at = w->at;
	int rc;

	c->holder[0] = '\0';
	if (n == 0)
		return OK;
	rc = at_check_keys(at, w->tx, own, keys, n, shared ? n : 0, 0, c);
	return rc == OK ? OK : at_fail_conflict(at, rc, c);
}

/* The place of the key that a conflict is about; a long one is not told. */
static int find_held(struct work *w, const struct keys *k,
		     const struct agent_conflict *c, size_t *at)
{
	const struct bytes key = { c->key, c->key_len };
	struct agent_conflict one;

	for (*at = 0; *at < k->n; ++*at) {
		int rc = OK;

		if (c->key_len && bytes_equal(k->keys[*at], key))
			return OK;
		if (!c->key_len)
			rc = request_lock_check(w, OWN_LOCKS_BLOCK,
						&k->keys[*at], 1, k->shared,
						&one);
		if (rc != OK)
			return one.holder[0] ? OK : rc;
	}
	*at = 0; /* free by now */
	return OK;
}

static void drop_row_keys(struct keys *k, size_t row)
{
	size_t kept = 0;

	for (size_t i = 0; i < k->n; i++) {
		if (k->rows[i] == row)
			continue;
		k->keys[kept] = k->keys[i];
		k->rows[kept++] = k->rows[i];
	}
	k->n = kept;
}

/* Seata's server has no shared locks, so FOR SHARE waits for every holder there. */
static unsigned checked_kinds(const struct work *w,
			      const struct locked_table *t)
{
	return ROW_KEYS | (t->shared && !w->at->link.seata ? UPDATE_KEYS
							   : REFERENCED_KEYS);
}

/* Adds to *held those of the rows from `first` up to `end` that others hold. */
static int find_held_rows(struct work *w, const struct locked_table *t,
			  size_t first, size_t end, struct image *held)
{
	const struct image *rows = &t->rows;
	struct agent_conflict c;
	struct keys k;
	int rc = collect_keys(w, t, first, end, checked_kinds(w, t), &k);

	while (rc == OK &&
	       (rc = request_lock_check(w, OWN_LOCKS_BLOCK, k.keys, k.n,
					k.shared, &c)) != OK &&
	       c.holder[0]) {
		const struct row *row;
		size_t at;

		rc = find_held(w, &k, &c, &at);
		if (rc != OK)
			return rc;
		row = &rows->rows[k.rows[at]];
		if (image_add(held, row->values, row->lock_text) != OK)
			return at_no_memory(w->at);
		drop_row_keys(&k, k.rows[at]);
	}
	return rc;
}

/* The rows are free, and stay locked until the decision. */
static int keep_rows(struct work *w, const struct locked_table *t)
{
	struct keys k;
	int rc;

	if (t->rows.n_rows == 0 || !kept_locks_apply(w->at, w->tx))
		return OK;
	rc = local_enter(w->at, w->tx);
	if (rc == OK)
		rc = collect_keys(w, t, 0, t->rows.n_rows, ROW_KEYS, &k);
	if (rc == OK)
		rc = kept_locks_note(w->at, k.keys, k.n,
				     t->shared ? KEPT_FOR_SHARE
					       : KEPT_FOR_UPDATE);
	if (rc != OK || !t->bars_children)
		return rc;
	rc = collect_keys(w, t, 0, t->rows.n_rows, REFERENCED_KEYS, &k);
	return rc == OK ? kept_locks_note(w->at, k.keys, k.n, KEPT_REFERENCED)
			: rc;
}

/* Fails if another global transaction holds one of the rows, and otherwise keeps them. */
static int check_rows(struct work *w, const struct locked_table *t,
		      struct agent_conflict *c)
{
	struct keys k;
	struct lock_keys keep;
	int rc = collect_keys(w, t, 0, t->rows.n_rows, checked_kinds(w, t), &k);

	if (rc == OK)
		rc = request_lock_check(w, OWN_LOCKS_PASS, k.keys, k.n,
					k.shared, c);
	if (rc == OK)
		return keep_rows(w, t);
	if (!c->holder[0])
		return rc;
	keep = (struct lock_keys){ .keys = k.keys,
				   .n = k.n,
				   .n_shared = k.shared ? k.n : 0 };
	return local_keep_keys(w->at, &keep) == OK ? rc : E_NOMEM;
}

/* The rows that a SKIP LOCKED read leaves out. */
struct skipped {
	struct buf condition; /* SQL that is false for them */
	size_t n_rows;
};

/* A check names one held key, and is repeated without it. So each gets only a few rows. */
#define CHECKED_ROWS 16

/* Adds the table's held rows. With `until_free`, it stops behind the first few free rows. */
static int skip_held(struct work *w, const struct locked_table *t,
		     bool until_free, struct skipped *skipped)
{
	const size_t n = t->rows.n_rows;
	struct buf *sql = &skipped->condition;
	struct image held;
	size_t step = until_free ? CHECKED_ROWS : n;
	int rc = OK;

	image_init(&held, w->arena, t->rows.table);
	for (size_t first = 0; rc == OK && first < n; first += step) {
		const size_t n_held = held.n_rows;

		rc = find_held_rows(w, t, first,
				    n - first < step ? n : first + step, &held);
		if (held.n_rows == n_held)
			break;
	}
	if (rc != OK || held.n_rows == 0)
		return rc;
	at_error_clear(w->at);
	skipped->n_rows += held.n_rows;
	buf_put_text(sql, sql->len ? " AND (" : "(");
	image_sql_pin(sql, &held, t->target, t->qualifier);
	buf_put_text(sql, ") IS NOT TRUE"); /* NULL in an outer join */
	return buf_error(sql) == OK ? OK : at_no_memory(w->at);
}

/* ---- running again ---- */

/* Takes back what the application could see of a run. */
static int discard_run(struct work *w)
{
	if (!w->ran)
		return OK;
	w->run->drop(w->run);
	w->ran = false;
	return effects_copy_variables(w, true);
}

/* OK if the statement may run again. */
static int prepare_rerun(struct work *w, const char *why)
{
	/* MySQL's rollback keeps variables and new temporary tables. */
	bool lasting = w->at->dialect == DIALECT_MYSQL &&
		       effects_stores_result(w->script, w->st);
	int rc = discard_run(w);

	if (rc == OK && !lasting)
		rc = effects_outlast_rollback(w, &lasting);
	if (rc != OK || !lasting)
		return rc;
	return at_fail(
		w->at, E_CONFLICT,
		"%s, and the locking read cannot be repeated because it has side effects; roll back and try again",
		why);
}

#define LOOK_AHEAD_MAX 4096

/* Skips the held rows among those that the statement would reach next, so that it need not run
 * once for each. The query is only a guess, so its failure does not matter. */
static int look_ahead(struct work *w, struct locked_table *tables, size_t n,
		      struct skipped *skipped)
{
	struct treaty_at *at = w->at;
	const bool confined = at->server->error_fails_transaction;
	/* Then it locks, and InnoDB may keep the free rows among them locked. So it reads few. */
	const bool locks = BACKEND(at, prefers_locks, at);
	size_t limit = locks ? skipped->n_rows / 4 : 4 * skipped->n_rows;
	int rc;

	limit = limit < LOOK_AHEAD_MAX ? limit : LOOK_AHEAD_MAX;
	limit = limit < at->opt.rows_max ? limit : at->opt.rows_max;
	if (limit < (locks ? 2 : 8))
		return OK;
	rc = confined ? at_savepoint(at, "treaty_keys") : OK;
	if (rc != OK)
		return rc;
	rc = key_query_next(w, w->st, buf_bytes(&skipped->condition), limit,
			    locks, tables, n);
	if (rc == E_INVALID || rc == E_UNSUPPORTED) {
		at_error_clear(at);
		n = 0;
		rc = confined
			     ? at_db_code(at,
					  db_rollback_to(at->db, "treaty_keys"),
					  "looking for free rows")
			     : OK;
	}
	if (rc == OK && confined)
		rc = at_release(at, "treaty_keys");
	for (size_t i = 0; rc == OK && i < n; i++)
		if (tables[i].wait == SQL_SKIP_LOCKED)
			rc = skip_held(w, &tables[i], true, skipped);
	return rc;
}

/* OK if the statement may run again, without the skipped rows. Each run skips more of them. */
static int prepare_skip(struct work *w, struct locked_table *tables, size_t n,
			struct skipped *skipped)
{
	struct treaty_at *at = w->at;
	int rc = prepare_rerun(w, "another global transaction holds a row");

	if (rc == OK)
		rc = look_ahead(w, tables, n, skipped);
	if (rc != OK)
		return rc;
	/* The holder needs its rows if it rolls back. */
	rc = local_is_open(at) ? db_rollback_to(at->db, "treaty_read") : OK;
	return at_db_code(at, rc, "releasing row locks");
}

/* ---- the tables ---- */

static struct locked_table locked_table_of(const struct work *w,
					   const struct sql_statement *st,
					   const struct sql_table *table)
{
	const struct sql_name *name =
		table->alias.text.len ? &table->alias : &table->name;
	struct locked_table t = { .target = w->target,
				  .qualifier = sql_text(w->script, name->span),
				  .shared = true,
				  .rows = w->before };

	/* Among several clauses, NOWAIT takes precedence, then SKIP LOCKED. */
	for (size_t i = 0; i < st->n_locks; i++) {
		const struct sql_lock *lock = &st->locks[i];
		bool applies = lock->n_of == 0;

		for (size_t k = 0; k < lock->n_of; k++)
			applies |= sql_same_name(w->script->dialect,
						 lock->of[k].text, name->text);
		if (applies && lock->wait != SQL_WAIT && t.wait != SQL_NOWAIT)
			t.wait = lock->wait;
		t.shared &= !applies || lock->strength <= SQL_FOR_SHARE;
		t.bars_children |= applies && lock->strength == SQL_FOR_UPDATE;
	}
	t.bars_children &= kept_locks_apply(w->at, w->tx);
	return t;
}

/* On MySQL even a new description may name a dropped column, because the catalog
 * shows the transaction's snapshot. */
static int read_locked_image(struct work *w)
{
	int rc = work_read_before(w);

	if (rc == OK && value_keys_load(w->target) != OK)
		return at_no_memory(w->at);
	return w->at->dialect == DIALECT_MYSQL ? work_explain(w, rc) : rc;
}

/* Lists the locked tables, except temporary ones. An image query without rows locks
 * each against DDL and verifies its description, before the statement has any effect. */
static int open_tables(struct work *w, const struct sql_statement *st,
		       struct locked_table *tables, size_t *n)
{
	const struct sql_statement *whole = w->st;
	struct sql_statement one = { .kind = SQL_SELECT_LOCK,
				     .params = whole->params,
				     .n_params = whole->n_params,
				     .locks = st->locks,
				     .n_locks = st->locks[0].n_of == 0 };
	int rc = OK;

	*n = 0;
	w->st = &one;
	w->narrow = BYTES("1 = 0");
	for (size_t i = 0; rc == OK && i < st->n_locked; i++) {
		one.target = st->locked[i];
		one.from.span = one.target.span;
		rc = work_target(w);
		if (rc != OK || w->target->cat.temporary)
			continue;
		rc = read_locked_image(w);
		tables[(*n)++] = locked_table_of(w, st, &one.target);
	}
	w->narrow = (struct bytes){ 0 };
	w->st = whole;
	return rc;
}

/* ---- the statement with a key column ---- */

static int run_without_keys(struct work *w)
{
	const bool is_pinned = !bytes_equal(w->script->text, w->run->sql);

	return work_run(w, is_pinned ? w->script->text : BYTES(""), false);
}

/* Copies the statement's text from *at up to `end`. */
static void put_up_to(struct buf *out, const struct work *w, size_t *at,
		      size_t end)
{
	if (end < *at) { /* INTO in a subquery */
		out->error = E_INVALID;
		return;
	}
	buf_put(out, sql_text(w->script, (struct sql_span){ *at, end - *at }));
	*at = end;
}

/* Copies the text up to the end of a query's WHERE, which gets one more condition. */
static void put_narrowed(struct buf *out, const struct work *w, size_t *at,
			 struct sql_span from, struct sql_span where,
			 struct bytes condition)
{
	put_up_to(out, w, at, where.len ? where.at : from.at + from.len);
	buf_put_text(out, where.len ? " " : " WHERE ");
	buf_put(out, condition);
	buf_put_text(out, where.len ? " AND (" : " ");
	put_up_to(out, w, at, *at + where.len);
	buf_put_text(out, where.len ? ")" : "");
}

static void put_keyed_text(struct buf *out, const struct work *w,
			   const struct locked_table *tables, size_t n,
			   struct bytes skipped)
{
	const struct sql_statement *st = w->st;
	const struct sql_span from =
		st->table_word.len ? st->target.span : st->from.span;
	size_t at = 0;

	if (st->table_word.len) {
		put_up_to(out, w, &at, st->table_word.at);
		at += st->table_word.len;
		buf_put_text(out, "SELECT *, ");
	} else {
		put_up_to(out, w, &at, st->list_end);
		buf_put_text(out, st->select_list.len ? ", " : " ");
	}
	key_column_put(out, tables, n);
	buf_put_text(out, " AS " KEY_COLUMN_NAME);
	buf_put_text(out, st->table_word.len ? " FROM " : " ");
	if (st->into_end && st->into_end < from.at) {
		put_up_to(out, w, &at, st->into_end);
		buf_put_text(out, ", @" KEY_COLUMN_NAME " ");
	}
	if (skipped.len)
		put_narrowed(out, w, &at, from, st->where.span, skipped);
	if (st->into_end > from.at) {
		put_up_to(out, w, &at, st->into_end);
		buf_put_text(out, ", @" KEY_COLUMN_NAME " ");
	}
	put_up_to(out, w, &at, w->script->text.len);
}

/* The statement is invalid. Runs it unchanged, so that the server's error quotes the
 * application's text. */
static int run_for_own_error(struct work *w)
{
	struct treaty_at *at = w->at;
	int rc = local_is_open(at) ? db_rollback_to(at->db, "treaty_read")
				   : db_rollback(at->db);

	w->run->result.native = false;
	if (rc == OK && !local_is_open(at))
		rc = db_begin(at->db);
	if (rc != OK)
		return at_fail_db(at, rc, "releasing row locks");
	rc = discard_run(w);
	if (rc == OK)
		rc = work_run(w, BYTES(""), false);
	if (rc != OK)
		return rc;
	if (w->st->n_locks == 0)
		return at_fail(
			at, E_UNSUPPORTED,
			"refused: the locking subquery does not work without its outer query; lock its rows in a separate SELECT");
	return at_fail(
		at, E_UNSUPPORTED,
		"refused: the key columns of the locked tables are not visible in the select list; give each table an alias of its own, and none to a join");
}

static int run_keyed_once(struct work *w, struct locked_table *tables, size_t n,
			  struct bytes skipped)
{
	const struct db_stmt read_variable = {
		.sql = BYTES("SELECT @" KEY_COLUMN_NAME
			     " FROM DUAL WHERE @" KEY_COLUMN_NAME
			     " IS NOT NULL LIMIT 1")
	};
	const struct sql_statement *st = w->st;
	struct buf text;
	int rc;

	buf_init(&text, &w->arena->as_mem);
	put_keyed_text(&text, w, tables, n, skipped);
	if (buf_error(&text) == E_INVALID)
		return run_for_own_error(w);
	if (buf_error(&text) != OK)
		return at_no_memory(w->at);
	w->done = (struct at_done){ .n_shown = st->n_into };
	w->run->request.key_column = st->n_into == 0;
	rc = work_run(w, buf_bytes(&text), false);
	w->run->request.key_column = false;
	/* A function may raise such an error after it has had an effect. */
	if (rc != OK && w->failed && w->class == DB_SYNTAX && st->n_calls == 0)
		return run_for_own_error(w);
	if (rc != OK)
		return rc;
	if (st->order_position_max > w->done.n_shown)
		return run_for_own_error(
			w); /* it has sorted by the key column */
	if (st->n_into)
		rc = db_exec(w->at->db, &read_variable, w->arena,
			     &w->done.rows);
	return rc == OK ? key_column_read(w, &w->done.rows, tables, n)
			: at_fail_db(w->at, rc, "reading the locked row's key");
}

static int run_keyed(struct work *w, struct agent_conflict *c, bool *may_wait)
{
	struct locked_table *tables =
		arena_array(w->arena, w->st->n_locked, sizeof *tables);
	struct db_stmt look_after = { 0 };
	struct skipped skipped = { 0 };

	if (!tables)
		return at_no_memory(w->at);
	/* MySQL locks the home row, so there the check can come first. FOUND_ROWS()
	 * then still refers to the application's statement. */
	if (w->at->dialect == DIALECT_POSTGRES) {
		look_after = w->look;
		w->look.sql.len = 0;
	}
	buf_init(&skipped.condition, &w->arena->as_mem);
	for (;;) {
		const size_t n_skipped = skipped.n_rows;
		size_t n;
		int rc = open_tables(w, w->st, tables, &n);

		if (rc != OK || n == 0)
			return rc == OK ? run_without_keys(w) : rc;
		rc = run_keyed_once(w, tables, n,
				    buf_bytes(&skipped.condition));
		if (rc == OK && look_after.sql.len)
			rc = home_check(w->at, &look_after, w->arena);
		for (size_t i = 0; rc == OK && i < n; i++)
			if (tables[i].wait == SQL_SKIP_LOCKED)
				rc = skip_held(w, &tables[i], false, &skipped);
		if (rc != OK || skipped.n_rows == n_skipped) {
			for (size_t i = 0; rc == OK && i < n; i++) {
				*may_wait = tables[i].wait != SQL_NOWAIT;
				rc = tables[i].wait == SQL_SKIP_LOCKED
					     ? keep_rows(w, &tables[i])
					     : check_rows(w, &tables[i], c);
			}
			return rc;
		}
		rc = prepare_skip(w, tables, n, &skipped);
		if (rc != OK)
			return rc;
	}
}

/* ---- a key query, then the statement unchanged ---- */

/* Whether a row that the key query has locked is certain to be in the result. With
 * ORDER BY, the key query would lock the rows in another order. */
static bool has_constant_condition(const struct sql_statement *st)
{
	return st->one_table && !st->parenthesized && !st->table_word.len &&
	       !st->with.len && !st->tail.len && !st->late_tail.len &&
	       !((st->where.flags | st->from.flags) &
		 ~(unsigned)SQL_HAS_COLUMN) &&
	       st->locks[0].strength != SQL_FOR_KEY_SHARE &&
	       !lock_rows_skips(st);
}

static int run_after_key_query(struct work *w, struct agent_conflict *c,
			       bool *may_wait)
{
	int rc = work_target(w);

	if (rc != OK)
		return rc;
	/* A policy adds a condition that may not be constant. */
	if (w->target->cat.temporary || w->target->cat.row_security)
		return run_keyed(w, c, may_wait);
	rc = read_locked_image(w);
	if (rc == OK) {
		const struct locked_table table =
			locked_table_of(w, w->st, &w->st->target);

		rc = check_rows(w, &table, c);
	}
	if (rc == OK)
		rc = work_run(w, BYTES(""), false);
	/* The result has every checked row, so equal counts mean equal rows. */
	if (rc != OK || w->done.affected == w->before.n_rows)
		return rc;
	/* sql_select_limit has cut it, and gap locks have kept new rows out. */
	if (at_has_gap_locks(w->at) && w->done.affected < w->before.n_rows)
		return OK;
	rc = prepare_rerun(w, "more rows have come to meet the condition");
	return rc == OK ? run_keyed(w, c, may_wait) : rc;
}

/* ---- grouped rows and subqueries: key queries around the statement ---- */

/* The queries whose rows are checked. */
static const struct sql_statement *lockers_of(const struct sql_statement *st,
					      size_t *n)
{
	*n = st->n_locks > 0 ? 1 : st->n_lockers;
	return st->n_locks > 0 ? st : st->lockers;
}

static int check_locker(struct work *w, const struct sql_statement *locker,
			struct agent_conflict *c, bool *invalid)
{
	struct locked_table *tables =
		arena_array(w->arena, locker->n_locked, sizeof *tables);
	size_t n;
	int rc;

	if (!tables)
		return at_no_memory(w->at);
	rc = open_tables(w, locker, tables, &n);
	if (rc != OK || n == 0)
		return rc;
	rc = key_query_run(w, locker, tables, n);
	*invalid = rc != OK && w->at->error.class == DB_SYNTAX;
	for (size_t i = 0; rc == OK && i < n; i++)
		rc = check_rows(w, &tables[i], c);
	return rc;
}

static int run_between_key_queries(struct work *w, struct agent_conflict *c)
{
	bool invalid = false;
	size_t n;
	const struct sql_statement *lockers = lockers_of(w->st, &n);
	unsigned traits = 0;
	int rc = OK;

	for (size_t i = 0; rc == OK && i < n; i++)
		rc = key_query_check(w, &lockers[i], &traits);
	if (rc == OK && (traits & SQL_READS_TIMESTAMP))
		rc = replay_stop_clock(w);
	for (size_t i = 0; rc == OK && i < n; i++)
		rc = check_locker(w, &lockers[i], c, &invalid);
	if (invalid)
		rc = run_for_own_error(w);
	if (rc == OK)
		rc = run_without_keys(w);
	for (size_t i = 0; rc == OK && !at_has_gap_locks(w->at) && i < n; i++)
		rc = check_locker(w, &lockers[i], c, &invalid);
	return rc;
}

/* OK also if no key query can tell the subquery's rows, unless it is a derived table. */
static int check_if_possible(struct work *w, const struct sql_statement *locker,
			     struct agent_conflict *c)
{
	struct treaty_at *at = w->at;
	const bool confined = at->server->error_fails_transaction;
	bool invalid = false;
	unsigned traits = 0;
	int rc = key_query_check(w, locker, &traits);

	if (rc == E_UNSUPPORTED && !locker->derived) {
		at_error_clear(at);
		return OK;
	}
	if (rc == OK)
		rc = BACKEND(at, before_locking, w);
	if (rc == OK)
		rc = local_begun(at);
	if (rc == OK && confined)
		rc = at_savepoint(at, "treaty_keys");
	if (rc != OK)
		return rc;
	rc = check_locker(w, locker, c, &invalid);
	if (rc != OK && (locker->derived || (rc != E_UNSUPPORTED && !invalid)))
		return rc;
	at_error_clear(at);
	rc = confined && rc != OK ? db_rollback_to(at->db, "treaty_keys") : OK;
	if (rc == OK && confined)
		rc = db_release(at->db, "treaty_keys");
	return at_db_code(at, rc, "releasing a savepoint");
}

int lock_rows_check_subqueries(const struct work *w, struct agent_conflict *c)
{
	struct sql_statement st = *w->st;
	struct work read = { .at = w->at,
			     .tx = w->tx,
			     .script = w->script,
			     .st = &st,
			     .run = w->run,
			     .arena = &w->at->local.arena };
	int rc = OK;

	if (w->ran && at_has_gap_locks(w->at))
		return OK;
	if (st.kind != SQL_SELECT_LOCK) {
		st.from.span.len = 0; /* it may lack the write's target */
		rc = local_enter(w->at, w->tx);
	}
	st.kind = SQL_SELECT_LOCK;
	for (size_t i = 0; rc == OK && i < st.n_lockers; i++) {
		struct sql_statement locker = st.lockers[i];

		if (st.n_withs > 0) /* the key query would repeat its writes */
			locker.with.len = 0;
		if (locker.n_locked > 0)
			rc = check_if_possible(&read, &locker, c);
	}
	return rc;
}

/* ---- a derived table with LIMIT ---- */

static bool can_be_pinned(const struct sql_statement *locker)
{
	return locker->derived && locker->one_table && locker->n_locked == 1 &&
	       locker->limit.span.len && !locker->offset.span.len &&
	       !locker->parenthesized && !locker->table_word.len;
}

/* Locks the rows that the LIMIT chooses, and gives a condition that only they meet. It stays empty
 * if no key query can choose them. */
static int choose_limited_rows(struct work *w,
			       const struct sql_statement *locker,
			       struct buf *pin)
{
	struct sql_statement unlimited = *locker;
	struct locked_table table;
	unsigned traits = work_traits(w, locker->order_by.span);
	size_t n = 0;
	int rc;

	unlimited.limit.span.len = 0;
	rc = key_query_check(w, &unlimited, &traits);
	if (rc == OK && (traits & SQL_READS_TIMESTAMP))
		rc = replay_stop_clock(w);
	if (rc == OK)
		rc = open_tables(w, locker, &table, &n);
	if (rc != OK || n == 0)
		return rc;
	rc = key_query_next(w, locker, BYTES("1 = 1"), 0, true, &table, 1);
	if (rc == OK)
		image_sql_pin(pin, &table.rows, table.target, table.qualifier);
	else if (w->at->error.class == DB_SYNTAX)
		return run_for_own_error(w);
	return rc == E_UNSUPPORTED && w->at->error.shown.code == OK ? OK : rc;
}

/* Another run could break a tie in another way. So the statement is restricted to the chosen rows,
 * and their WHERE then tells them without the LIMIT. *out is NULL if nothing is pinned. */
static int pin_derived_tables(struct work *w, struct sql_script **out)
{
	const struct sql_statement *st = w->st;
	bool *pinned = NULL;
	struct buf text;
	size_t at = 0;
	int rc = OK;

	*out = NULL;
	buf_init(&text, &w->arena->as_mem);
	for (size_t i = 0; rc == OK && i < st->n_lockers; i++) {
		const struct sql_statement *locker = &st->lockers[i];
		struct buf pin;

		if (!can_be_pinned(locker))
			continue;
		buf_init(&pin, &w->arena->as_mem);
		rc = choose_limited_rows(w, locker, &pin);
		if (rc != OK || (pin.len == 0 && buf_error(&pin) == OK))
			continue;
		pinned = pinned ? pinned
				: arena_array(w->arena, st->n_lockers,
					      sizeof *pinned);
		if (!pinned || buf_error(&pin) != OK)
			return at_no_memory(w->at);
		pinned[i] = true;
		put_narrowed(&text, w, &at, locker->from.span,
			     locker->where.span, buf_bytes(&pin));
	}
	if (rc != OK || !pinned)
		return rc;
	put_up_to(&text, w, &at, w->script->text.len);
	if (buf_error(&text) != OK ||
	    sql_parse(w->at->mem, w->script->dialect, &w->at->scripts.options,
		      buf_bytes(&text), out) != OK)
		return at_no_memory(w->at);
	if ((*out)->statements->verdict != SQL_PROTECT)
		return at_fail(
			w->at, E_UNSUPPORTED,
			"refused: the LIMIT of a locking derived table chooses too many rows; lock them in a separate SELECT");
	REQUIRE((*out)->statements->n_lockers == st->n_lockers);
	for (size_t i = 0; i < st->n_lockers; i++)
		if (pinned[i])
			(*out)->statements->lockers[i].limit.span.len = 0;
	return OK;
}

/* ---- the whole statement ---- */

static int refuse_unknown_tables(struct work *w)
{
	size_t n;
	const struct sql_statement *lockers = lockers_of(w->st, &n);

	for (size_t q = 0; q < n; q++) {
		if (lockers[q].n_locked == 0)
			return at_fail(
				w->at, E_UNSUPPORTED,
				"refused: the locking clause covers a derived table or a set operation; lock the rows in a separate SELECT, or, except on MariaDB, name the tables with FOR UPDATE OF");
		for (size_t i = 0; i < lockers[q].n_locked; i++)
			if (lockers[q].locked[i].renames_columns)
				return at_fail(
					w->at, E_UNSUPPORTED,
					"refused: an alias renames the columns of a locked table; rename them in the select list");
	}
	return OK;
}

static int run_and_check(struct work *w, struct agent_conflict *c,
			 bool *may_wait)
{
	int rc = w->st->n_locks > 0 ? lock_rows_check_subqueries(w, c) : OK;

	if (rc != OK)
		return rc;
	if (w->st->grouped || w->st->n_locks == 0)
		rc = run_between_key_queries(w, c);
	else if (has_constant_condition(w->st))
		rc = run_after_key_query(w, c, may_wait);
	else
		rc = run_keyed(w, c, may_wait);
	return rc == OK && w->st->n_locks > 0 ? lock_rows_check_subqueries(w, c)
					      : rc;
}

int lock_rows_run(struct work *w, struct agent_conflict *c, bool *may_wait)
{
	const struct sql_script *script = w->script;
	const struct sql_statement *st = w->st;
	struct sql_script *pinned;
	int rc = refuse_unknown_tables(w), undone;

	*may_wait = !lock_rows_nowait(w->st);
	if (rc == OK && id_counter_may_be_read(w->st)) {
		rc = work_target(w);
		if (rc == OK && id_counter_is_table(&w->target->cat))
			return work_run(w, BYTES(""), false);
	}
	if (rc == OK)
		rc = effects_copy_variables(w, false);
	if (rc != OK)
		return rc;
	rc = pin_derived_tables(w, &pinned);
	if (rc == OK && pinned) {
		w->script = pinned;
		w->st = pinned->statements;
	}
	if (rc == OK)
		rc = run_and_check(w, c, may_wait);
	w->script = script;
	w->st = st;
	sql_script_free(pinned);
	rc = replay_end(w, rc);
	if (rc == OK || !w->ran || w->failed)
		return rc;
	if (c->holder[0])
		undone = prepare_rerun(
			w, "another global transaction holds a row");
	else if (rc == E_AGAIN)
		undone = prepare_rerun(w, "the database's home has changed");
	else
		undone = discard_run(w);
	*may_wait = *may_wait && undone == OK;
	return undone == OK ? rc : undone;
}

int lock_rows_choose(struct work *w)
{
	struct skipped skipped = { 0 };
	int rc = OK;

	buf_init(&skipped.condition, &w->arena->as_mem);
	while (rc == OK) {
		const size_t n_skipped = skipped.n_rows;
		struct locked_table table;

		w->narrow = buf_bytes(&skipped.condition);
		rc = work_target(w);
		if (rc == OK)
			rc = work_read_before(w);
		if (rc != OK)
			break;
		table = locked_table_of(w, w->st, &w->st->target);
		table.bars_children = false; /* the write has its own locks */
		rc = skip_held(w, &table, false, &skipped);
		if (rc != OK || skipped.n_rows == n_skipped)
			break;
		rc = prepare_skip(w, &table, 1, &skipped);
	}
	w->narrow = (struct bytes){ 0 };
	return rc;
}

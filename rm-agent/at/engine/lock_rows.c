#include "rm-agent/at/engine/lock_rows.h"

#include "rm-agent/at/engine/image_sql.h"
#include "rm-agent/at/wrap.h"
#include "rm-agent/clock.h"
#include "undo/lock_keys.h"

static bool waits_as(const struct sql_statement *st, enum sql_lock_wait wait)
{
	for (size_t i = 0; i < st->n_locks; i++)
		if (st->locks[i].wait == wait)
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

/* ---- conditions ---- */

/* The rows of the image, or all others. In an outer join the table may have no
 * row at all. */
static void put_rows(struct work *w, struct buf *out, const struct image *img,
		     bool others)
{
	const struct image_source source = { .script = w->script,
					     .st = w->st,
					     .target = w->target };
	struct bytes q = image_sql_qualifier(&source);

	buf_put_text(out, out->len ? " AND (" : "(");
	buf_put_text(out, others ? "NOT (" : "(");
	image_sql_pin(out, img, w->target, q);
	buf_put_char(out, ')');
	if (!w->st->one_table) {
		buf_put_text(out, " OR ");
		image_sql_absent(out, w->target, q);
	}
	buf_put_char(out, ')');
}

/* ---- what others hold ---- */

struct keys {
	struct bytes *keys; /* one or more for each row */
	size_t *rows;
	size_t n;
};

/* Two resources, each with a key of Treaty's and one in common with Seata. */
#define KEYS_PER_ROW 4

/* The exclusive keys of the rows in .before. A key that several rows have is
 * listed for each of them. */
static int collect(struct work *w, struct keys *k)
{
	const size_t n = w->before.n_rows;
	struct image one = w->before;
	struct lock_keys set = { 0 };
	int rc = local_lock_keys(w->at, w->arena, &set);

	k->n = 0;
	k->keys = arena_array(w->arena, KEYS_PER_ROW * n + 1, sizeof *k->keys);
	k->rows = arena_array(w->arena, KEYS_PER_ROW * n + 1, sizeof *k->rows);
	if (!k->keys || !k->rows)
		rc = E_NOMEM;
	one.n_rows = 1;
	for (size_t i = 0; rc == OK && i < n; i++) {
		one.rows = &w->before.rows[i];
		lock_keys_clear(&set);
		rc = lock_keys_add(&set, &one);
		for (size_t j = 0; rc == OK && j < set.n - set.n_shared; j++) {
			REQUIRE(j < KEYS_PER_ROW);
			k->keys[k->n] = set.keys[j];
			k->rows[k->n++] = i;
		}
	}
	lock_keys_fini(&set);
	return rc == OK ? OK
			: at_fail(w->at, rc, "no lock keys of the rows: %s",
				  err_name(rc));
}

static int ask(struct work *w, const struct bytes *keys, size_t n,
	       struct agent_conflict *c)
{
	struct treaty_at *at = w->at;
	int rc;

	c->holder[0] = '\0';
	if (n == 0)
		return OK;
	rc = at->link.lock_check(at->link.ctx, w->tx,
				 bytes_of(at_resource_id(at->resource)), keys,
				 n, 0, 0, c);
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
			rc = ask(w, &k->keys[*at], 1, &one);
		if (rc != OK)
			return one.holder[0] ? OK : rc;
	}
	*at = 0; /* free by now */
	return OK;
}

static void forget(struct keys *k, size_t row)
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

/* Move the rows that are held out of .before. */
static int take_out(struct work *w, struct image *held)
{
	struct agent_conflict c;
	struct keys k;
	int rc = collect(w, &k);

	image_init(held, w->arena, w->before.table);
	while (rc == OK && (rc = ask(w, k.keys, k.n, &c)) != OK &&
	       c.holder[0]) {
		const struct row *row;
		size_t at;

		rc = find_held(w, &k, &c, &at);
		if (rc != OK)
			return rc;
		row = &w->before.rows[k.rows[at]];
		if (image_add(held, row->values, row->lock_text) != OK)
			return at_fail(w->at, E_NOMEM, "out of memory");
		forget(&k, k.rows[at]);
	}
	return rc;
}

/* ---- a table ---- */

static int check(struct work *w, struct agent_conflict *c)
{
	struct keys k;
	struct lock_keys keep;
	int rc = collect(w, &k);

	if (rc == OK)
		rc = ask(w, k.keys, k.n, c);
	if (rc == OK || !c->holder[0])
		return rc;
	keep = (struct lock_keys){ .keys = k.keys, .n = k.n };
	return local_keep_keys(w->at, &keep) == OK ? rc : E_NOMEM;
}

/* Rows that others hold are given back to the database, which may have others in
 * their place. */
static int skip_held(struct work *w, struct buf *narrow, bool *again)
{
	struct treaty_at *at = w->at;
	struct image held;
	int rc = take_out(w, &held);

	*again = rc == OK && held.n_rows > 0;
	if (!*again)
		return rc;
	at_error_clear(at);
	put_rows(w, narrow, &held, true);
	w->target->checked = 0;
	if (at->local.open && db_rollback_to(at->db, "treaty_read") != OK)
		return at_fail_db(at, db_error(at->db)->err,
				  "giving locked rows back");
	return buf_error(narrow) == OK ? OK
				       : at_fail(at, E_NOMEM, "out of memory");
}

/* The table's rows, without those of an outer join that have none. */
static int read_rows(struct work *w, const struct buf *narrow)
{
	const struct image_source source = { .script = w->script,
					     .st = w->st,
					     .target = w->target };
	struct buf sql;

	buf_init(&sql, &w->arena->as_mem);
	buf_put(&sql, buf_bytes(narrow));
	if (!w->st->one_table) {
		buf_put_text(&sql, narrow->len ? " AND NOT (" : "NOT (");
		image_sql_absent(&sql, w->target, image_sql_qualifier(&source));
		buf_put_char(&sql, ')');
	}
	if (buf_error(&sql) != OK)
		return at_fail(w->at, E_NOMEM, "out of memory");
	w->narrow = buf_bytes(&sql);
	return work_read_before(w);
}

/* Lock and check the rows of each table; `pins` says which they are. */
static int look_at_all(struct work *w, const struct sql_statement *st,
		       struct sql_statement *one, struct buf *narrow,
		       struct buf *pins, struct agent_conflict *c, bool *again)
{
	int rc = OK;

	*again = false;
	buf_clear(pins);
	buf_put(pins, buf_bytes(narrow));
	for (size_t i = 0; rc == OK && !*again && i < st->n_locked; i++) {
		one->target = st->locked[i];
		rc = work_target(w);
		if (rc == OK && w->target->cat.temporary)
			continue;
		if (rc == OK)
			rc = read_rows(w, narrow);
		if (rc == OK && lock_rows_skips(st))
			rc = skip_held(w, narrow, again);
		else if (rc == OK)
			rc = check(w, c);
		if (rc == OK && !*again)
			put_rows(w, pins, &w->before, false);
	}
	return rc;
}

/* Without LIMIT the rows of one table are those that were locked, by the same
 * condition. */
static bool must_pin(const struct work *w, const struct sql_statement *st)
{
	return (st->tail.len || st->late_tail.len || !st->one_table ||
		lock_rows_skips(st)) &&
	       !w->run->fixed_text;
}

/* Lock and check until no row is held that could be left out. */
static int choose(struct work *w, struct buf *pins, struct agent_conflict *c)
{
	const struct sql_statement *st = w->st;
	uint64_t until_ms = clock_ms() + w->at->opt.lock_wait_ms;
	struct sql_statement one = *st;
	struct buf narrow;
	bool again = true;
	int rc = OK;

	buf_init(&narrow, &w->arena->as_mem);
	w->st = &one;
	while (rc == OK && again) {
		rc = look_at_all(w, st, &one, &narrow, pins, c, &again);
		if (rc == OK && again && clock_ms() > until_ms)
			rc = at_fail(
				w->at, E_TIMEOUT,
				"other global transactions hold so many rows that no free one was found in time");
	}
	w->narrow = (struct bytes){ 0 };
	w->st = st;
	return rc;
}

int lock_rows_choose(struct work *w, struct agent_conflict *c)
{
	struct buf pins;

	buf_init(&pins, &w->arena->as_mem);
	return choose(w, &pins, c);
}

int lock_rows_run(struct work *w, struct agent_conflict *c)
{
	struct buf pins, text;
	int rc;

	buf_init(&pins, &w->arena->as_mem);
	rc = choose(w, &pins, c);
	if (rc != OK)
		return rc;
	if (!must_pin(w, w->st) || pins.len == 0)
		return work_run(w, BYTES(""), false);
	buf_init(&text, &w->arena->as_mem);
	rc = work_narrowed_text(w, buf_bytes(&pins), &text);
	return rc == OK ? work_run(w, buf_bytes(&text), false) : rc;
}

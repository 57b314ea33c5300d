#include "rm-agent/at/image/description.h"

#include "base/hash.h"
#include "base/os/clock.h"
#include "rm-agent/at/image/split_probe.h"
#include "rm-agent/at/image/work.h"
#include "undo/quote.h"

int description_drop(struct work *w)
{
	targets_drop(&w->at->targets, w->target);
	w->target = NULL;
	db_tables_changed(w->at->db);
	(void)at_fail(w->at, E_AGAIN,
		      "the table's definition has just changed");
	return E_AGAIN;
}

static int fail_old_snapshot(struct work *w)
{
	const struct bytes name = w->st->target.name.text;
	int rc = description_drop(w);

	if (!local_is_open(w->at))
		return rc;
	return at_fail(
		w->at, E_CONFLICT,
		"the definition of %.*s has changed since the local transaction took its snapshot; roll it back and try again",
		SPAN(name));
}

static int read_current_catalog(struct work *w, const struct db_stmt *stmt,
				struct db_result *out)
{
	struct db_error error = { 0 };
	int rc = at_resource_read_committed(w->at->resource, stmt, w->arena,
					    out, &error);

	if (rc == OK)
		return OK;
	/* The cause's own code would be taken for one of the application's connection. */
	return at_fail(
		w->at, rc == E_NOMEM ? rc : E_IO,
		"reading the current catalog on a connection of phase two: %s",
		error.message);
}

/* MySQL's information_schema shows the transaction's snapshot. Phase two's user may see
 * fewer foreign keys, so only an excess counts. mysql/tally.h notices a new trigger. */
static int check_mysql_snapshot(struct work *w)
{
	const struct catalog_table *cat = &w->target->cat;
	const struct db_stmt stmt = { .sql = cat->current_sql };
	bool sees_all = !cat->unseen;
	uint64_t actions = 0;
	struct db_result r = { 0 };
	int rc;

	if (stmt.sql.len == 0 || !local_is_open(w->at) ||
	    (cat->table->n_key == 0 && !cat->keyless))
		return OK;
	rc = read_current_catalog(w, &stmt, &r);
	if (rc != OK)
		return rc;
	for (size_t i = 0; i < cat->n_reasons; i++)
		sees_all &= cat->reasons[i].code != CATALOG_WHY_UNKNOWN;
	for (size_t i = 0; i < cat->n_links; i++)
		actions += (uint64_t)cat->links[i].on_delete +
			   cat->links[i].on_update;
	if (!bytes_has_prefix(cat->probe, db_value(&r, 0, 0).data) ||
	    (sees_all && value_number(db_value(&r, 0, 1)) > actions))
		return fail_old_snapshot(w);
	return OK;
}

/* Phase two's connection sees the current catalog, and spares the application's snapshot. */
static bool is_confirmed_outside(struct work *w)
{
	const struct catalog_table *cat = &w->target->cat;
	const struct db_stmt stmt = { .sql = cat->witness_sql, .keep = true };
	struct db_error error;
	struct db_result r;

	return stmt.sql.len > 0 && local_is_open(w->at) &&
	       at_resource_read_committed(w->at->resource, &stmt, w->arena, &r,
					  &error) == OK &&
	       r.n_rows == 1 &&
	       bytes_equal(db_value(&r, 0, 0).data, cat->probe);
}

static int compare_catalog(struct work *w)
{
	struct target *t = w->target;
	uint64_t true_ms = clock_ms();
	bool same = is_confirmed_outside(w);

	if (!same) {
		int rc;

		true_ms = BACKEND(w->at, catalog_ms, w->at);
		rc = catalog_unchanged(w->at->db, &t->cat, w->arena, &same);
		if (rc != OK)
			return at_fail_db(w->at, rc, "reading the catalog");
		rc = same ? check_mysql_snapshot(w) : description_drop(w);
		if (rc != OK)
			return rc;
	}
	if (w->at->backend->catalog_ms) {
		t->true_ms = true_ms;
		t->ddl_count = w->at->targets.ddl_count;
	}
	return OK;
}

static int renew_by_whole_probe(struct work *w)
{
	struct target *t = w->target;
	const uint64_t now = clock_ms();
	const int rc = compare_catalog(w);

	if (rc != OK)
		return rc;
	t->seen_ms = now;
	if (t->full_check_ms || t->definition)
		t->full_check_ms = now;
	targets_share(&w->at->targets, t);
	return OK;
}

static int renew_for_all(struct work *w, struct at_wait *wait,
			 struct shared_table *shared)
{
	struct targets *targets = &w->at->targets;
	struct target *t = w->target;
	uint64_t *checked_ms =
		target_is_only_read(t) ? &t->seen_ms : &t->full_check_ms;
	uint64_t true_ms;
	int rc;

	targets_take_check(targets, t);
	if (clock_ms() - *checked_ms < CACHE_EXPIRY_MS) {
		t->seen_ms = *checked_ms;
		return OK;
	}
	rc = split_probe_confirm(w, wait, shared, &true_ms);
	if (rc != OK)
		return rc;
	if (!true_ms)
		return renew_by_whole_probe(w);
	t->seen_ms = *checked_ms = t->true_ms = true_ms;
	/* A later count may include DDL that the scan has missed. */
	if (targets->ddl_ms < true_ms)
		t->ddl_count = targets->ddl_count;
	targets_share(targets, t);
	return OK;
}

/* On MySQL all connections meet the expiry together, so one checks while the others wait. A
 * connection's first check must see the latest DDL, and cannot use an earlier scan. */
static int renew_check(struct work *w)
{
	const struct target *t = w->target;
	const bool was_checked =
		target_is_only_read(t) || (t->full_check_ms && t->definition);
	struct shared_table *shared =
		t->seen_ms && was_checked && !t->cat.temporary
			? targets_hold_shared(&w->at->targets, t)
			: NULL;
	struct at_wait wait = { .at = w->at,
				.reads = !work_writes(w),
				.began_ms = clock_ms() };
	bool taken = false;
	int rc = shared ? at_wait_for_flag(&wait, &shared->checking, &taken)
			: OK;

	if (taken) {
		rc = renew_for_all(w, &wait, shared);
		atomic_store(&shared->checking, false);
	} else if (rc == OK) {
		rc = renew_by_whole_probe(w);
	}
	shared_table_release(shared);
	return rc;
}

static struct bytes table_oid(const struct target *t)
{
	struct bytes oid = { t->cat.probe.data, 0 };

	while (oid.len < t->cat.probe.len && oid.data[oid.len] != '/')
		oid.len++;
	return oid;
}

static int compare_rights(struct work *w)
{
	struct target *t = w->target;
	const struct value oid = { VALUE_TEXT, table_oid(t) };
	const struct db_stmt stmt = { .sql = t->cat.rights_sql,
				      .params = &oid,
				      .n_params = 1,
				      .keep = true };
	struct db_result r;
	int rc;

	if (stmt.sql.len == 0 || clock_ms() - t->rights_ms < CACHE_EXPIRY_MS ||
	    bytes_has_prefix(t->cat.probe, BYTES(CATALOG_PROBE_OUTDATED)))
		return OK;
	rc = db_exec(w->at->db, &stmt, w->arena, &r);
	if (rc != OK)
		return at_fail_db(w->at, rc, "reading the catalog");
	t->rights_ms = clock_ms();
	return bytes_equal(db_value(&r, 0, 0).data, t->cat.rights)
		       ? OK
		       : description_drop(w);
}

int description_check_expiry(struct work *w)
{
	struct target *t = w->target;
	int rc = compare_rights(w);

	/* A function or a native call may have dropped it and uncovered a permanent table.
	 * No image query would show that. */
	if (rc == OK && t->cat.temporary)
		return w->at->dialect == DIALECT_POSTGRES
			       ? compare_catalog(w)
			       : work_check_target(w);
	if (rc != OK || clock_ms() - t->seen_ms < CACHE_EXPIRY_MS)
		return rc;
	targets_take_check(&w->at->targets, t);
	if (clock_ms() - t->seen_ms < CACHE_EXPIRY_MS)
		return OK;
	rc = renew_check(w);
	if (rc != OK)
		return rc;
	/* That query may have read an old snapshot, and the table's lock does not cover
	 * the functions of its triggers. */
	if (w->at->dialect == DIALECT_POSTGRES)
		t->locked = false;
	return OK;
}

bool description_is_locked(const struct work *w)
{
	return w->target->locked &&
	       w->target->checked == db_lock_epoch(w->at->db);
}

/* ---- planning ---- */

static void add_query(struct description_check *c, struct bytes sql)
{
	REQUIRE(c->n < ARRAY_LEN(c->stmts));
	if (sql.len > 0)
		c->stmts[c->n++] = (struct db_stmt){ .sql = sql, .keep = true };
}

/* Empty without memory. */
static struct bytes table_sql(const struct work *w, const char *before,
			      struct bytes schema, const char *after)
{
	struct buf sql;

	buf_init(&sql, &w->arena->as_mem);
	buf_put_text(&sql, before);
	quote_table(&sql, w->at->dialect, schema, w->target->table->name);
	buf_put_text(&sql, after);
	return buf_error(&sql) == OK ? buf_bytes(&sql) : BYTES("");
}

static bool plan_mysql(struct work *w, enum check_occasion occasion)
{
	const struct bytes schema = w->target->table->schema;
	const struct sql_statement *st = w->st;
	struct description_check *c = &w->check;

	/* SHOW keeps no metadata lock. A plain INSERT, which has no before image, relies
	 * on the expiry instead of another query. */
	if (occasion == CHECK_ALONE && st->kind == SQL_INSERT &&
	    st->n_upserts == 0 && st->on_conflict == SQL_CONFLICT_FAILS &&
	    !w->uses_defaults) {
		c->locks = false;
		if (w->target->checked == db_lock_epoch(w->at->db))
			return true;
	}
	if (occasion == CHECK_ALONE && c->locks) {
		add_query(c, table_sql(w, "SELECT 1 FROM ", schema,
				       w->uses_defaults ? " LIMIT 0 FOR UPDATE"
							: " LIMIT 0"));
		if (c->n == 0)
			return false;
	}
	c->stmts[c->n] =
		(struct db_stmt){ .sql = table_sql(w, "SHOW CREATE TABLE ",
						   schema, ""),
				  .keep = true };
	return c->stmts[c->n++].sql.len > 0;
}

static bool plan_postgres(struct work *w, enum check_occasion occasion)
{
	struct description_check *c = &w->check;
	struct target *t = w->target;

	(void)occasion;
	/* The glance misses the renaming of types and of referenced tables. */
	if (clock_ms() - t->full_check_ms >= CACHE_EXPIRY_MS)
		t->glance[0] = '\0';
	add_query(c, t->cat.glance_sql);
	if (!t->glance[0])
		add_query(c, t->cat.check_sql);
	if (!c->locks)
		return true;
	/* Takes ROW EXCLUSIVE. LOCK TABLE would need a privilege on the whole table. */
	c->lock_sql = table_sql(w, "DELETE FROM ", t->schema, " WHERE false");
	return c->lock_sql.len > 0;
}

static bool plan_sqlite(struct work *w, enum check_occasion occasion)
{
	(void)occasion;
	add_query(&w->check, w->target->cat.probe_sql);
	return true;
}

/* ---- judging ---- */

static struct bytes only_row(const struct db_result *r, size_t column)
{
	return r->n_rows == 1 ? db_value(r, 0, column).data : BYTES("");
}

static int expect_value(struct work *w, const struct db_result *r,
			struct bytes expected)
{
	return bytes_equal(only_row(r, 0), expected) ? OK : description_drop(w);
}

/* A copy of the definition without " AUTO_INCREMENT=n" among the table's options. It
 * counts the numbers given out, and is missing until there is one. */
static struct bytes without_counter(struct bytes d, struct arena *arena)
{
	static const char word[] = " AUTO_INCREMENT=";
	const uint8_t *end = d.data + d.len;
	const uint8_t *options = memmem(d.data, d.len, "\n)", 2), *found = NULL;
	struct buf out;

	if (options)
		found = memmem(options, (size_t)(end - options), word,
			       sizeof word - 1);
	if (!found)
		return d;
	buf_init(&out, &arena->as_mem);
	buf_put(&out, (struct bytes){ d.data, (size_t)(found - d.data) });
	found += sizeof word - 1;
	while (found < end && *found >= '0' && *found <= '9')
		found++;
	buf_put(&out, (struct bytes){ found, (size_t)(end - found) });
	return buf_error(&out) == OK ? buf_bytes(&out) : d;
}

/* information_schema takes milliseconds, so between expiries only the table's own
 * definition is compared. It lacks triggers, and the foreign keys of other tables. */
static int judge_mysql(struct work *w, const struct db_result *results)
{
	const struct db_result *r = &results[w->check.n - 1];
	const uint64_t definition =
		hash_bytes(0, without_counter(only_row(r, 1), w->arena)) | 1;
	struct target *t = w->target;
	uint64_t now = clock_ms();
	int rc;

	if (t->definition && definition != t->definition)
		return description_drop(w);
	if (t->full_check_ms && now - t->full_check_ms < CACHE_EXPIRY_MS)
		return OK;
	if (t->definition)
		return renew_check(w);
	rc = compare_catalog(w);
	if (rc != OK)
		return rc;
	t->definition = definition;
	t->full_check_ms = now;
	targets_share(&w->at->targets, t);
	return OK;
}

/* The description matches the transaction's snapshot. Sets *current if it matches the
 * current catalog, too. */
static int check_snapshot(struct work *w, bool *current)
{
	const struct catalog_table *cat = &w->target->cat;
	const struct value oid = { VALUE_TEXT, table_oid(w->target) };
	const struct db_stmt stmt = { .sql = cat->probe_by_oid_sql,
				      .params = &oid,
				      .n_params = 1,
				      .keep = true };
	struct treaty_at *at = w->at;
	struct db_result r;
	int rc;

	/* Without an undo record only the key matters. */
	if (!w->check.locks || !w->tx || cat->temporary)
		return OK;
	if (bytes_has_prefix(cat->probe, BYTES(CATALOG_PROBE_OUTDATED)))
		return fail_old_snapshot(w);
	/* Another session would not see this transaction's own DDL. Behind a pooler, open
	 * transactions that all wait for another connection would deadlock. */
	if (((at->local.revocable & BYPASS_ALTERS) &&
	     at->opt.unprotected == TREATY_WARN) ||
	    db_facts(at->db).pooled)
		return OK;
	rc = read_current_catalog(w, &stmt, &r);
	if (rc != OK)
		return rc;
	*current = bytes_equal(only_row(&r, 0), cat->probe);
	return *current ? OK : fail_old_snapshot(w);
}

static int judge_postgres(struct work *w, const struct db_result *results)
{
	struct target *t = w->target;
	const struct bytes glance =
		t->cat.glance_sql.len ? only_row(results, 0) : BYTES("");
	struct db_result probe = results[w->check.n - 1];
	bool current;
	int rc;

	if (t->glance[0]) { /* then the probe was not sent along */
		const struct db_stmt stmt = { .sql = t->cat.check_sql,
					      .keep = true };

		if (bytes_equal(glance, bytes_of(t->glance)))
			return OK;
		t->glance[0] = '\0';
		if (db_state(w->at->db) == DB_FAILED)
			return at_fail(
				w->at, E_AGAIN,
				"the table's definition may have changed");
		rc = db_exec(w->at->db, &stmt, w->arena, &probe);
		if (rc != OK)
			return at_fail_db(w->at, rc, "reading the catalog");
	}
	t->full_check_ms = clock_ms();
	current = bytes_equal(only_row(&probe, 1), BYTES("f"));
	rc = expect_value(w, &probe, t->cat.probe);
	if (rc == OK && !current)
		rc = check_snapshot(w, &current);
	if (rc == OK && current)
		targets_share(&w->at->targets, t);
	if (rc == OK && current && glance.len > 2 &&
	    glance.len < sizeof t->glance &&
	    glance.data[glance.len - 1] == 'f') {
		memcpy(t->glance, glance.data, glance.len);
		t->glance[glance.len] = '\0';
	}
	return rc;
}

static int judge_sqlite(struct work *w, const struct db_result *results)
{
	return expect_value(w, results, w->target->cat.probe);
}

/* ---- by the server's own check ---- */

static const struct {
	bool (*plan)(struct work *w,
		     enum check_occasion occasion); /* false: no memory */
	int (*judge)(struct work *w, const struct db_result *results);
	bool sees_all; /* so that it postpones the description's expiry */
} checks[] = {
	[DIALECT_POSTGRES] = { plan_postgres, judge_postgres, true },
	[DIALECT_MYSQL] = { plan_mysql, judge_mysql, false },
	[DIALECT_SQLITE] = { plan_sqlite, judge_sqlite, true },
};

int description_plan_check(struct work *w, enum check_occasion occasion)
{
	struct description_check *c = &w->check;
	const struct target *t = w->target;

	*c = (struct description_check){
		.locks = occasion != CHECK_AFTER_FAILURE &&
			 w->st->kind != SQL_SELECT_LOCK,
		.name_only = description_is_locked(w),
	};
	if (!c->name_only && !checks[w->at->dialect].plan(w, occasion))
		return at_no_memory(w->at);
	if (c->name_only && (occasion == CHECK_BEHIND_READ ||
			     t->code_runs != w->at->trust.code_runs))
		add_query(c, t->cat.resolve_sql);
	return OK;
}

int description_judge(struct work *w, const struct db_result *results)
{
	const struct description_check *c = &w->check;
	struct target *t = w->target;
	int rc = c->name_only ? expect_value(w, results, table_oid(t))
			      : checks[w->at->dialect].judge(w, results);

	if (rc != OK)
		return rc;
	t->code_runs = w->at->trust.code_runs;
	if (c->name_only)
		return OK;
	t->checked = db_lock_epoch(w->at->db);
	t->locked = c->locks;
	if (checks[w->at->dialect].sees_all)
		t->seen_ms = clock_ms();
	return OK;
}

#include "rm-agent/at/image/description.h"

#include "base/bytes.h"
#include "base/hash.h"
#include "base/os/clock.h"
#include "rm-agent/at/image/work.h"
#include "rm-agent/at/session/wait.h"
#include "rm-agent/db/my/my_stamp.h"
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

/* In a transaction, MySQL's catalog would use or start the snapshot. `outside_sql` then runs on
 * a connection of phase two, and its failure only leaves *out without rows. */
static int query_current_catalog(struct work *w, struct bytes own_sql,
				 struct bytes outside_sql, bool keep,
				 struct db_result *out)
{
	struct treaty_at *at = w->at;
	const bool outside = !db_is_mariadb(at->db) &&
			     (local_is_open(at) || db_state(at->db) != DB_IDLE);
	const struct db_stmt stmt = { .sql = outside ? outside_sql : own_sql,
				      .keep = keep };
	struct db_error error;

	if (!outside)
		return at_db_code(at, db_exec(at->db, &stmt, w->arena, out),
				  "reading the catalog");
	if (at_resource_read_committed(at->resource, &stmt, w->arena, out,
				       &error) != OK)
		out->n_rows = 0;
	return OK;
}

/* Leaves shared->list_checksum 0 unless the table's foreign keys are as described. */
static int scan_foreign_keys(struct work *w, struct foreign_list *list,
			     struct shared_table *shared)
{
	const struct catalog_table *cat = &w->target->cat;
	const uint64_t began_ms = clock_ms();
	struct db_result r = { 0 };
	struct bytes rest;
	const int rc = query_current_catalog(w, cat->foreign_scan_sql,
					     cat->foreign_scan_sql, false, &r);

	shared->list_checksum = 0;
	if (rc != OK || r.n_rows != 1)
		return rc;
	list->checksum = hash_bytes(0, db_value(&r, 0, 1).data) | 1;
	list->true_ms = began_ms;
	rest = db_value(&r, 0, 0).data;
	if (rest.len >= cat->probe.len)
		return OK;
	shared->head_len = cat->probe.len - rest.len;
	if (bytes_equal(rest, bytes_from(cat->probe, shared->head_len)))
		shared->list_checksum = list->checksum;
	return OK;
}

/*
 * Runs a table's probe in two parts on MariaDB and MySQL, so that all tables share the slow one.
 *
 * The server reads all its foreign keys to find those that reference one table. The same scan
 * gives a checksum of the whole list, and while that stays, so does every table's part. A
 * resource therefore scans once in CACHE_EXPIRY_MS.
 *
 *  - A check counts from the start of that scan, so no fact is believed for longer.
 *  - It only confirms. After a difference, or without an answer, the whole probe decides.
 *
 * The caller has set shared->checking. The description was true at *true_ms or later; 0: it is not
 * confirmed. Codes as db_exec(), with the connection's error.
 */
static int confirm_by_split_probe(struct work *w, struct at_wait *wait,
				  struct shared_table *shared,
				  uint64_t *true_ms)
{
	struct foreign_list *list = &w->at->targets.shared->foreign_list;
	const struct catalog_table *cat = &w->target->cat;
	struct db_result r = { 0 };
	uint64_t scanned_ms;
	bool taken;
	int rc;

	*true_ms = 0;
	if (cat->foreign_scan_sql.len == 0)
		return OK;
	rc = at_wait_for_flag(wait, &list->in_use, &taken);
	if (!taken)
		return rc;
	if (clock_ms() - list->true_ms >= CACHE_EXPIRY_MS ||
	    shared->list_checksum != list->checksum)
		rc = scan_foreign_keys(w, list, shared);
	scanned_ms = list->true_ms;
	atomic_store(&list->in_use, false);
	if (rc == OK && shared->list_checksum)
		rc = query_current_catalog(w, cat->head_sql,
					   cat->head_witness_sql, true, &r);
	if (rc == OK && r.n_rows == 1 &&
	    bytes_equal(db_value(&r, 0, 0).data,
			(struct bytes){ cat->probe.data, shared->head_len }))
		*true_ms = scanned_ms;
	return rc;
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
	rc = confirm_by_split_probe(w, wait, shared, &true_ms);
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

static struct bytes only_row(const struct db_result *r, size_t column)
{
	return r->n_rows == 1 ? db_value(r, 0, column).data : BYTES("");
}

/* ---- MySQL's definitions and stamps ---- */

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

static struct db_stmt show_definition(const struct work *w)
{
	return (struct db_stmt){ .sql = table_sql(w, "SHOW CREATE TABLE ",
						  w->target->table->schema, ""),
				 .keep = true };
}

static uint64_t hash_definition(const struct work *w,
				const struct db_result *shown)
{
	return hash_bytes(0, without_counter(only_row(shown, 1), w->arena)) | 1;
}

static bool may_stamp(const struct work *w)
{
	const struct catalog_table *cat = &w->target->cat;

	return cat->verdict != CATALOG_REFUSED && !cat->temporary &&
	       my_can_stamp(w->at->db);
}

/* A stamp says nothing about the time before it, nor about which table the name means. */
static int compare_definition(struct work *w, uint64_t since_us, bool *same)
{
	const struct db_stmt stmt = show_definition(w);
	const uint64_t began_us = clock_us();
	struct target *t = w->target;
	struct db_result r;
	int rc;

	*same = since_us && since_us < t->shown_us;
	if (*same)
		return OK;
	if (stmt.sql.len == 0)
		return at_no_memory(w->at);
	rc = db_exec(w->at->db, &stmt, w->arena, &r);
	if (rc != OK)
		return at_fail_db(w->at, rc, "reading the catalog");
	*same = t->definition ? hash_definition(w, &r) == t->definition
			      : bytes_has_prefix(only_row(&r, 1),
						 BYTES("CREATE TABLE"));
	if (*same)
		t->shown_us = began_us;
	return OK;
}

/* Sharing takes a mutex, and the other connections need it only once for each expiry. */
#define SHARE_EVERY_MS (CACHE_EXPIRY_MS / 4)

/* The table had no DDL from since_us until a query that began at began_us. If the probe ran in
 * between, on any connection, it would give the same result now. */
static void postpone_expiry(struct work *w, uint64_t since_us,
			    uint64_t began_us)
{
	struct targets *targets = &w->at->targets;
	struct target *t = w->target;

	t->unchanged_since_ms = since_us / 1000;
	t->unchanged_until_ms = since_us ? began_us / 1000 : 0;
	if (!since_us || !t->seen_ms || t->unchanged_since_ms >= t->true_ms)
		return;
	t->seen_ms = t->unchanged_until_ms;
	if (t->full_check_ms)
		t->full_check_ms = t->seen_ms;
	if (t->seen_ms < t->true_ms + SHARE_EVERY_MS)
		return;
	t->true_ms = t->seen_ms;
	if (targets->ddl_ms < t->true_ms)
		t->ddl_count = targets->ddl_count;
	targets_share(targets, t);
}

int description_read_stamp(struct work *w)
{
	const struct table *table = w->target->table;
	const uint64_t began_us = clock_us();
	uint64_t since_us = 0;
	bool same = false;
	int rc;

	/* The query must take the metadata lock that the statement is about to take. */
	if (!may_stamp(w) || (!work_writes(w) && w->st->kind != SQL_READ))
		return OK;
	rc = my_stamp_table(w->at->db, table->schema, table->name,
			    work_writes(w), w->arena, &since_us);
	if (rc != OK)
		return at_fail_db(w->at, rc, "reading the catalog");
	if (since_us)
		rc = compare_definition(w, since_us, &same);
	postpone_expiry(w, same ? since_us : 0, began_us);
	return rc;
}

/* ---- the expiry ---- */

int description_check_expiry(struct work *w)
{
	struct target *t = w->target;
	int rc = compare_rights(w);

	/* A connection that writes a table only once would not gain by it. */
	if (rc == OK && t->checked)
		my_stamp_test_server(w->at->db);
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
	if (t->true_ms) {
		my_stamp_test_server(w->at->db);
		rc = description_read_stamp(w);
	}
	if (rc != OK || clock_ms() - t->seen_ms < CACHE_EXPIRY_MS)
		return rc;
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

static bool checks_by_stamp(const struct work *w)
{
	return w->target->checked && w->target->definition && may_stamp(w);
}

/* Makes the read check its table by itself. */
static bool stamp_read(struct work *w, struct db_stmt *read)
{
	struct db_stmt stamped = *read;

	/* ORDER BY may count the query's columns. */
	if (w->st->order_by.span.len || !checks_by_stamp(w) ||
	    !my_stamp_add(w->at->db, &stamped, w->arena))
		return false;
	*read = w->check.stamped = stamped;
	return true;
}

static bool plan_mysql(struct work *w, enum check_occasion occasion)
{
	const struct table *table = w->target->table;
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
	/* A locking read must take its own metadata lock first. */
	if ((occasion == CHECK_BEHIND_READ ||
	     (occasion == CHECK_ALONE && work_writes(w))) &&
	    checks_by_stamp(w)) {
		if (!my_stamp_query(w->at->db, table->schema, table->name,
				    work_writes(w), w->arena, &c->stamped))
			return false;
		c->stmts[c->n++] = c->stamped;
		return true;
	}
	if (occasion == CHECK_ALONE && c->locks) {
		add_query(c, table_sql(w, "SELECT 1 FROM ", table->schema,
				       w->uses_defaults ? " LIMIT 0 FOR UPDATE"
							: " LIMIT 0"));
		if (c->n == 0)
			return false;
	}
	c->stmts[c->n] = show_definition(w);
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

static int expect_value(struct work *w, const struct db_result *r,
			struct bytes expected)
{
	return bytes_equal(only_row(r, 0), expected) ? OK : description_drop(w);
}

static int judge_stamp(struct work *w, const struct db_result *result)
{
	const uint64_t since_us =
		my_stamp_take(w->at->db, &w->check.stamped, result);
	bool same;
	const int rc = compare_definition(w, since_us, &same);

	if (rc != OK || !same)
		return rc == OK ? description_drop(w) : rc;
	postpone_expiry(w, since_us, w->check.began_us);
	return clock_ms() - w->target->full_check_ms < CACHE_EXPIRY_MS
		       ? OK
		       : renew_check(w);
}

/* information_schema takes milliseconds, so between expiries only the table's own
 * definition is compared. It lacks triggers, and the foreign keys of other tables. */
static int judge_mysql(struct work *w, const struct db_result *results)
{
	struct target *t = w->target;
	uint64_t now = clock_ms(), definition;
	int rc;

	if (w->check.stamped.sql.len > 0)
		return judge_stamp(w, results);
	definition = hash_definition(w, &results[w->check.n - 1]);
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

int description_plan_check(struct work *w, enum check_occasion occasion,
			   struct db_stmt *read)
{
	struct description_check *c = &w->check;
	const struct target *t = w->target;

	*c = (struct description_check){
		.locks = occasion != CHECK_AFTER_FAILURE &&
			 w->st->kind != SQL_SELECT_LOCK,
		.name_only = description_is_locked(w),
		.began_us = clock_us(),
	};
	if (read && !c->name_only && stamp_read(w, read))
		return OK;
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

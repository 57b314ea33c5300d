#include "rm-agent/at/postgres/audit.h"

#include "rm-agent/at/cascade/referenced.h"
#include "rm-agent/at/dispatch/engine.h"
#include "rm-agent/at/text/glance.h"
#include "undo/quote.h"

/* A table that the transaction is expected to have written. */
struct audit_table {
	struct audit_table *next;
	struct bytes name; /* quoted, with its schema */
	uint64_t rows;
	bool uncounted; /* any number of rows is accepted */
	/* An ON CONFLICT that loses a race counts one more insert and delete. */
	bool speculative;
	bool spread_read; /* see baseline_read.spreads */
};

/* Plain SQL cannot raise an error, so the audit casts the table's name, between these
 * marks, to an integer. The server quotes that text in every language. */
#define MARK_OPEN  "treaty: unexpected write to <"
#define MARK_CLOSE '>'

#define CHECK_HEAD                                                             \
	"SELECT WHERE CASE WHEN pg_catalog.txid_current_if_assigned() IS NULL" \
	" THEN false ELSE NOT "

static bool is_comparable(const struct treaty_at *at)
{
	const struct audit *a = audit_of(at);

	return at_is_checked(at) && (!a->unpredictable || a->indirect);
}

/* .data is NULL without memory. */
static struct bytes quoted_name(struct treaty_at *at, const struct table *t)
{
	struct buf name;

	buf_init(&name, &at->local.arena.as_mem);
	quote_table(&name, DIALECT_POSTGRES, t->schema, t->name);
	return buf_error(&name) == OK ? buf_bytes(&name) : (struct bytes){ 0 };
}

/* NULL without memory. */
static struct audit_table *expect_table(struct treaty_at *at,
					const struct table *table)
{
	struct audit *a = audit_of(at);
	struct bytes name = quoted_name(at, table);
	struct audit_table *t = a->tables;

	while (t && !bytes_equal(t->name, name))
		t = t->next;
	if (t || !name.data)
		return t;
	t = arena_array(&at->local.arena, 1, sizeof *t);
	if (t) {
		*t = (struct audit_table){ .next = a->tables, .name = name };
		a->tables = t;
	}
	return t;
}

/* ---- which statements ---- */

static bool starts_with(const struct sql_script *script, size_t i,
			const char *const *words)
{
	return glance_starts(sql_text(script, script->statements[i].span),
			     words);
}

bool audit_covers(const struct treaty_at *at, const struct sql_script *script)
{
	/* SHOW takes no snapshot, so SET TRANSACTION may still follow it. */
	static const char *const show[] = { "SHOW", NULL };
	/* Alone in autocommit, these can only be about a cursor WITH HOLD. */
	static const char *const cursor[] = { "DECLARE", "FETCH", "MOVE",
					      NULL };

	if (!at_is_checked(at) ||
	    (!local_is_open(at) && script->n_statements == 1 &&
	     starts_with(script, 0, cursor)))
		return false;
	for (size_t i = 0; i < script->n_statements; i++)
		if (script->statements[i].kind == SQL_READ &&
		    !starts_with(script, i, show))
			return true;
	return false;
}

/* ---- the baseline ---- */

static bool may_write_elsewhere(const struct catalog_table *cat)
{
	for (size_t i = 0; i < cat->n_reasons; i++)
		switch (cat->reasons[i].code) {
		case CATALOG_WHY_NOT_A_TABLE:
		case CATALOG_WHY_INHERITANCE:
		case CATALOG_WHY_RULE:
		case CATALOG_WHY_TRIGGER:
		case CATALOG_WHY_FUNCTION:
		case CATALOG_WHY_CASCADE:
		case CATALOG_WHY_UPDATE_CASCADE:
			return true;
		default:
			break;
		}
	return false;
}

void audit_note(struct treaty_at *at, enum backend_note note)
{
	struct audit *a = audit_of(at);

	if (note == NOTE_WAIVER_ENDS || note == NOTE_IMAGES_DROPPED) {
		written_of(at)->complete &=
			!at->local.waived && !a->unpredictable;
		a->unpredictable = false;
	}
	if (note == NOTE_IMAGES_DROPPED)
		*a = (struct audit){ 0 };
	/* The audit would compare a whole transaction with one statement's images. */
	at->local.waived |= note == NOTE_OUTSIDE;
	/* The engine does not see a batch that fails; see at_request.repeats. */
	if (note == NOTE_REWINDING && a->last_written && at->proxy &&
	    db_state(at->db) == DB_FAILED)
		a->last_written->uncounted = true;
}

void audit_note_target(struct work *w)
{
	const struct catalog_table *cat = &w->target->cat;
	struct treaty_at *at = w->at;
	struct audit *a = audit_of(at);
	struct baseline_read *next = &a->next;

	if (!at_is_checked(at))
		return;
	a->temporary |= cat->temporary;
	a->indirect |= cat->temporary && may_write_elsewhere(cat);
	next->target = baseline_parse_oid(cat->probe);
	/* A foreign key's action locks the child even if it finds no row there. */
	next->spreads = cat->partitioned ||
			(w->st->kind == SQL_DELETE ? cat->cascades
						   : referenced_may_change(w));
	a->next_table =
		next->spreads ? expect_table(at, w->target->table) : NULL;
	if (a->read_all)
		written_add(written_of(at), next->target);
	if (a->started &&
	    (a->next_table ? a->next_table->spread_read
			   : a->read_all ||
				     written_has(written_of(at), next->target)))
		next->target = 0;
}

static int next_query(struct treaty_at *at, struct db_stmt *out)
{
	struct local *l = &at->local;
	struct baseline_read *next = &audit_of(at)->next;

	if (audit_of(at)->started)
		next->scope = BASELINE_LATE;
	else if (!local_is_open(at) && next->target)
		next->scope = BASELINE_TARGET;
	else if (written_of(at)->complete && !db_facts(at->db).pooled)
		next->scope = BASELINE_WRITTEN;
	else /* behind a pooler, the counters include other clients' writes */
		next->scope = BASELINE_ALL;
	return baseline_query(
		next, written_of(at),
		at->resource ? at_resource_sql(at->resource)->table : NULL,
		&l->arena, out);
}

static void keep_baseline(struct treaty_at *at, const struct db_result *r)
{
	struct audit *a = audit_of(at);

	a->reads_cmin = bytes_equal(db_value(r, 0, 1).data, BYTES("t"));
	a->started = true;
	a->read_all |= a->next.scope == BASELINE_ALL;
	/* Without memory the new tables count from 0. */
	if (baseline_merge(&a->next, written_of(at), db_value(r, 0, 0).data,
			   &at->local.arena, &a->baseline) == OK &&
	    a->next_table)
		a->next_table->spread_read = true;
	a->next.target = 0;
}

static bool needs_baseline(const struct treaty_at *at)
{
	const struct audit *a = audit_of(at);

	/* After an unprotected write, the transaction cannot become a branch. */
	return at_is_checked(at) && (!a->started || a->next.target) &&
	       !at->local.wrote;
}

int audit_start(struct treaty_at *at)
{
	struct db_stmt stmts[2] = { { .sql = BYTES("BEGIN") } };
	struct db_result results[2];
	struct local *l = &at->local;
	size_t place, done;
	int rc;

	if (!needs_baseline(at))
		return OK;
	if (next_query(at, &stmts[1]) != OK)
		return at_no_memory(at);
	place = local_take_begin(at);
	rc = db_exec_all(at->db, &stmts[1 - place], place + 1, &l->arena,
			 results, &done);
	if (rc != OK)
		return at_fail_db(at, rc, "reading the row counters");
	keep_baseline(at, &results[place]);
	return OK;
}

static bool work_needs_baseline(const struct work *w)
{
	const bool writes = w->at->local.images || local_is_open(w->at);

	if (!w->tx || !needs_baseline(w->at))
		return false;
	/* A locking read in autocommit is expected to take no write lock at all. */
	audit_of(w->at)->started |= !writes;
	return writes;
}

int audit_start_work(struct work *w)
{
	return !audit_of(w->at)->riding && work_needs_baseline(w)
		       ? audit_start(w->at)
		       : OK;
}

void audit_line_up(struct work *w)
{
	struct audit *a = audit_of(w->at);

	a->riding = work_needs_baseline(w) &&
		    next_query(w->at, &w->ahead.stmts[w->ahead.n]) == OK;
	w->ahead.n += a->riding;
}

void audit_collect(struct work *w)
{
	struct audit *a = audit_of(w->at);
	size_t place = bytes_equal(w->ahead.stmts[0].sql, BYTES("BEGIN"));

	if (a->riding && w->ahead.done > place)
		keep_baseline(w->at, &w->ahead.results[place]);
	a->riding = false;
	/* An image query locks its rows; that of a read only by its own clause. */
	a->commands += a->started && w->reads_ahead &&
		       w->ahead.done >= w->ahead.n &&
		       (w->st->kind != SQL_SELECT_LOCK || w->st->n_locks > 0);
}

/* ---- the prediction ---- */

/* Each new row locks its parents, with one command for each foreign key. */
static uint64_t count_key_checks(const struct catalog_table *cat,
				 const struct image *inserted)
{
	uint64_t n = 0;

	for (size_t i = 0; i < cat->n_links; i++) {
		const struct catalog_link *l = &cat->links[i];

		/* A ROLLBACK TO may cancel a deferred check. */
		if (!l->refers || l->deferrable || l->our_partition.len ||
		    l->their_partition.len)
			continue;
		for (size_t r = 0; r < inserted->n_rows; r++) {
			const struct value *v = inserted->rows[r].values;
			size_t c = 0;

			while (c < l->n && v[l->ours[c]].type != VALUE_NULL)
				c++;
			n += c == l->n;
		}
	}
	return n;
}

static bool deletes_from(const struct record *record, size_t first,
			 size_t table)
{
	for (size_t i = first; i < record->n_items; i++)
		if (record->items[i].table == table &&
		    record->items[i].kind == ITEM_DELETE)
			return true;
	return false;
}

int audit_note_write(struct work *w, size_t first, int rc)
{
	struct treaty_at *at = w->at;
	const struct record *record = &at->local.record;
	struct audit *a = audit_of(at);
	const bool with = w->st->n_withs > 0 || !w->target;
	const bool cascades =
		!with && w->st->kind == SQL_DELETE && w->target->cat.cascades;
	/* An attempt that starts over before it ran has written nothing. */
	const bool failed = rc != OK && (w->ran || rc != E_AGAIN);
	struct audit_table *t;

	if (!at_is_checked(at) || (rc != OK && !local_is_open(at)))
		return rc;
	/* The counters keep the rows of a statement that is rolled back. Here it is not
	 * even known in which tables. */
	if (failed && (w->st->n_withs > 0 || cascades))
		a->unpredictable = true;
	for (size_t i = first; (with || cascades) && i < record->n_items; i++) {
		const struct record_item *item = &record->items[i];

		/* The server never ran the UPDATE that opens a cycle for the undo. */
		if (cascades && item->kind == ITEM_UPDATE &&
		    deletes_from(record, first, item->table))
			continue;
		t = expect_table(at, record->tables[item->table]);
		if (!t)
			return at_no_memory(at);
		t->rows += item->kind == ITEM_DELETE ? item->before.n_rows
						     : item->after.n_rows;
		t->speculative |= with && item->kind != ITEM_DELETE;
		/* Two actions may change one row; cascade_verify() has counted them. */
		t->uncounted |= cascades;
	}
	if (with)
		return rc;
	t = a->last_written = expect_table(at, w->target->table);
	if (!t)
		return at_no_memory(at);
	at->local.waived |= work_is_trusted(w);
	t->uncounted |= failed;
	if (rc != OK)
		return rc;
	if (!cascades || record->n_items == first)
		t->rows += w->done.affected;
	t->speculative |= w->st->n_upserts > 0;
	a->commands++;
	if (record->n_items == first + 1 &&
	    record->items[first].kind == ITEM_INSERT)
		a->commands += count_key_checks(&w->target->cat,
						&record->items[first].after);
	return OK;
}

/* ---- the audit ---- */

static void put_literal(struct buf *out, struct bytes text)
{
	image_sql_literal(out, DIALECT_POSTGRES,
			  (struct value){ VALUE_TEXT, text });
}

/* A condition on a catalog row: the application has named it. */
static void put_is_trusted(struct buf *out, const struct trust *trust,
			   enum trusted what, const char *prefix)
{
	struct map_node *cursor = NULL;
	struct bytes name;

	buf_put_text(out, "(false");
	while (trust_next(trust, what, &cursor, &name)) {
		buf_put_text(out, " OR ");
		put_literal(out, name);
		buf_printf(
			out,
			"::pg_catalog.text IN (%sname, (SELECT nspname || '.' || %sname"
			" FROM pg_catalog.pg_namespace WHERE oid = %snamespace))",
			prefix, prefix, prefix);
	}
	buf_put_char(out, ')');
}

static void put_expected(struct buf *out, const struct audit_table *t,
			 bool uncounted)
{
	buf_put_text(out, ", (pg_catalog.to_regclass(");
	put_literal(out, t->name);
	buf_printf(out, "), %lld, %s)",
		   uncounted ? (long long)INT64_MAX : (long long)t->rows,
		   t->speculative ? "true" : "false");
}

/* A visible row whose writer is still in progress is this transaction's own. */
#define IS_OWN_VERSION                                                           \
	"CASE WHEN l.whole AND pg_catalog.age(c.xmin) <= 0 THEN"                 \
	" (SELECT pg_catalog.txid_status(own + (c.xmin::pg_catalog.text::bigint" \
	" - own)::bit(32)::int) = 'in progress'"                                 \
	" FROM pg_catalog.txid_current_if_assigned() own) ELSE false END"

/* Partitions count for their root. Foreign tables have no counters, and TRUNCATE
 * shows as a new version of the table's pg_class row. */
static void put_audit(struct buf *out, struct treaty_at *at,
		      const struct audit *a)
{
	buf_put_text(out, "WITH expected (oid, n, speculative) AS (VALUES"
			  " (0::pg_catalog.regclass, 0, false)");
	for (const struct audit_table *t = a->tables; t; t = t->next)
		put_expected(out, t, t->uncounted && !a->indirect);
	if (at->resource && a->tables)
		put_expected(
			out,
			&(struct audit_table){
				.name = bytes_of(
					at_resource_sql(at->resource)->table) },
			true);
	buf_put_text(
		out,
		") SELECT ('" MARK_OPEN
		"' || root::pg_catalog.text || '>')::int"
		" FROM (SELECT COALESCE(pg_catalog.pg_partition_root(c.oid),"
		" c.oid::pg_catalog.regclass) AS root,"
		" pg_catalog.sum(" ROWS_INSERTED
		" - COALESCE((b ->> 0)::bigint, 0)) AS i,"
		" pg_catalog.sum(" ROWS_UPDATED
		" - COALESCE((b ->> 1)::bigint, 0)) AS u,"
		" pg_catalog.sum(" ROWS_DELETED
		" - COALESCE((b ->> 2)::bigint, 0)) AS d,"
		" pg_catalog.bool_or(c.relkind = 'f' OR " IS_OWN_VERSION
		") AS other"
		" FROM (SELECT relation, pg_catalog.bool_or(mode = 'AccessExclusiveLock')"
		" AS whole, ");
	put_literal(out, a->baseline.len ? a->baseline : BYTES("{}"));
	buf_put_text(
		out,
		"::pg_catalog.jsonb -> relation::pg_catalog.text AS b"
		" FROM " OWN_WRITE_LOCKS " GROUP BY 1) l"
		" JOIN pg_catalog.pg_class c ON c.oid = l.relation"
		" WHERE (c.relkind = 'f' OR c.relkind = 'r' AND c.relpersistence <> 't')"
		" AND " HOLDS_USER_DATA " GROUP BY 1) w"
		" WHERE (other OR (SELECT i + u + d > COALESCE(pg_catalog.sum(n), 0)"
		" + CASE WHEN pg_catalog.bool_or(speculative) THEN 2 * LEAST(i, d) ELSE 0 END"
		" FROM expected e"
		" WHERE COALESCE(pg_catalog.pg_partition_root(e.oid), e.oid) = root))"
		/* Capture's triggers write it, also in a transaction that spans a switch of modes. */
		" AND root::pg_catalog.text <> 'treaty_at.former'");
	if (at->trust.names.count == 0)
		return;
	buf_put_text(out, " AND NOT EXISTS (SELECT FROM pg_catalog.pg_class"
			  " WHERE oid = root AND ");
	put_is_trusted(out, &at->trust, TRUSTED_TABLE, "rel");
	/* An operator, cast, aggregate or domain calls a function without its name. */
	buf_put_text(
		out,
		") AND NOT EXISTS (SELECT FROM pg_catalog.pg_proc p"
		" JOIN pg_catalog.pg_depend x ON x.refobjid = p.oid"
		" AND x.refclassid = p.tableoid WHERE x.classid = ANY ("
		"'{pg_operator,pg_cast,pg_proc,pg_constraint}'::pg_catalog.regclass[]) AND ");
	put_is_trusted(out, &at->trust, TRUSTED_FUNCTION, "pro");
	buf_put_char(out, ')');
}

void audit_put_except_target(struct buf *out, struct work *w)
{
	const struct table *t = w->target->table;
	struct audit_table target = { .name = quoted_name(w->at, t),
				      .uncounted = true };

	written_add(written_of(w->at),
		    baseline_parse_oid(w->target->cat.probe));
	written_of(w->at)->complete &=
		!w->target->cat.partitioned && !work_is_trusted(w);
	if (!target.name.data)
		out->error = E_NOMEM;
	else if (!at_is_checked(w->at) || work_is_trusted(w))
		buf_put_text(out, "SELECT WHERE false");
	else
		put_audit(out, w->at, &(struct audit){ .tables = &target });
}

void audit_put_read_check(struct buf *out, struct treaty_at *at)
{
	struct buf audit, literal;

	buf_init(&audit, at->mem);
	buf_init(&literal, at->mem);
	put_audit(&audit, at, &(struct audit){ 0 });
	put_literal(&literal, buf_bytes(&audit));
	buf_printf(out, CHECK_HEAD AUDIT_PASSES("%s") " END",
		   buf_text(&literal));
	if (buf_error(&audit) != OK || buf_error(&literal) != OK)
		out->error = E_NOMEM;
	buf_fini(&literal);
	buf_fini(&audit);
}

/* The audit as a statement of its own; its text is the only parameter. */
static int make_check(struct treaty_at *at, struct arena *arena,
		      struct db_stmt *out)
{
	struct value *text = arena_array(arena, 1, sizeof *text);
	struct buf audit;

	buf_init(&audit, &arena->as_mem);
	put_audit(&audit, at, audit_of(at));
	if (!text || buf_error(&audit) != OK)
		return E_NOMEM;
	*text = (struct value){ VALUE_TEXT, buf_bytes(&audit) };
	*out = (struct db_stmt){
		.sql = audit_of(at)->temporary
			       ? BYTES("SELECT WHERE NOT " AUDIT_PASSES("$1"))
			       : BYTES(CHECK_HEAD AUDIT_PASSES("$1") " END"),
		.params = text,
		.n_params = 1,
		.keep = true,
	};
	return OK;
}

/* A new row's cmin is the number of earlier commands that wrote or locked rows. */
static int add_tripwire(struct treaty_at *at, struct db_stmt *insert,
			struct value audit)
{
	struct arena *arena = &at->local.arena;
	const size_t n = insert->n_params;
	struct value *params = arena_array(arena, n + 2, sizeof *params);
	const struct value commands =
		value_of_number(arena, audit_of(at)->commands);
	struct buf sql;

	buf_init(&sql, &arena->as_mem);
	buf_put(&sql, insert->sql);
	buf_printf(&sql,
		   " RETURNING CASE WHEN cmin = $%zu THEN true"
		   " ELSE " AUDIT_PASSES("$%zu") " END",
		   n + 1, n + 2);
	if (!params || buf_error(&sql) != OK || !commands.data.data)
		return at_no_memory(at);
	for (size_t i = 0; i < n; i++)
		params[i] = insert->params[i];
	params[n] = commands;
	params[n + 1] = audit;
	insert->sql = buf_bytes(&sql);
	insert->params = params;
	insert->n_params = n + 2;
	return OK;
}

int audit_before_commit(struct treaty_at *at, struct db_stmt **stmts, size_t *n)
{
	struct local *l = &at->local;
	const bool tripwire =
		*n > 0 && audit_of(at)->reads_cmin && !audit_of(at)->temporary;
	struct db_stmt *all, check;
	size_t added = 0;

	if (!is_comparable(at) || !audit_of(at)->started)
		return OK;
	all = arena_array(&l->arena, *n + 2, sizeof *all);
	if (!all || make_check(at, &l->arena, &check) != OK)
		return at_no_memory(at);
	if (audit_of(at)->tables || audit_of(at)->temporary)
		all[added++] =
			(struct db_stmt){ .sql = BYTES(AUDIT_FIRE_DEFERRED),
					  .keep = true };
	if (!tripwire)
		all[added++] = check;
	for (size_t i = 0; i < *n; i++)
		all[added + i] = (*stmts)[i];
	*stmts = all;
	*n += added;
	return tripwire ? add_tripwire(at, &all[added], check.params[0]) : OK;
}

bool audit_put_refusal(struct buf *out, struct bytes message)
{
	const uint8_t *name, *end;

	if (message.len == 0)
		return false;
	name = memmem(message.data, message.len, MARK_OPEN, strlen(MARK_OPEN));
	end = memrchr(message.data, MARK_CLOSE, message.len);
	if (!name || !end || end < name)
		return false;
	name += strlen(MARK_OPEN);
	buf_printf(
		out,
		"refused: a function, trigger or foreign key changed rows of %.*s that cannot be undone, so the local transaction does not commit; run those statements directly, or trust the function or the table" TRUST_COST,
		(int)(end - name), (const char *)name);
	return true;
}

int audit_refusal(struct treaty_at *at)
{
	struct buf text;
	int rc = OK;

	buf_init(&text, at->mem);
	if (audit_put_refusal(&text, bytes_of(db_error(at->db)->message))) {
		at->stale = true; /* the next prediction may be better */
		written_of(at)->complete = false;
		rc = at_fail(at, E_UNSUPPORTED, "%s", buf_text(&text));
	}
	buf_fini(&text);
	return rc;
}

static int check_failed(struct treaty_at *at, int rc, const char *what)
{
	return audit_refusal(at) != OK ? E_UNSUPPORTED
				       : at_fail_db(at, rc, what);
}

static bool must_precede(const struct sql_script *script)
{
	const struct sql_statement *st = &script->statements[0];

	/* COMMIT AND CHAIN and PREPARE TRANSACTION bypass audit_before_commit(). */
	return st->kind != SQL_TXN || script->n_statements > 1 ||
	       (st->verdict == SQL_REFUSE && st->txn.sort != SQL_TXN_ROLLBACK);
}

int audit_leave(struct treaty_at *at, const struct sql_script *script)
{
	struct local *l = &at->local;
	struct db_result none;
	struct db_stmt check;

	if (!audit_of(at)->started || !must_precede(script) ||
	    db_state(at->db) != DB_IN_TX || local_is_failed(at) ||
	    (l->images && l->record.n_items > 0))
		return OK;
	if (is_comparable(at)) {
		int rc = make_check(at, &l->arena, &check);

		if (rc == OK)
			rc = db_exec(at->db, &check, &l->arena, &none);
		if (rc != OK)
			return check_failed(at, rc,
					    "checking what was written");
	}
	local_end_waiver(at);
	*audit_of(at) = (struct audit){ 0 };
	if (!l->images)
		arena_reset(&l->arena);
	return OK;
}

/* ---- reads ---- */

int audit_run_read(struct treaty_at *at, struct at_run *run,
		   const struct sql_script *script)
{
	static const char *const copy[] = { "COPY", NULL };
	struct at_ahead behind = { .n_behind = 1 };
	bool checks = !local_is_open(at), own;
	struct at_done done = { 0 };
	struct arena arena;
	int rc = OK;

	/* COPY keeps the connection busy after the call. */
	for (size_t i = 0; i < script->n_statements; i++)
		checks = checks && !starts_with(script, i, copy);
	/* A pipeline takes one statement at a time. */
	own = checks && (script->n_statements > 1 || !run->shape.takes_ahead);
	if (own) {
		rc = at_begin(at);
		audit_of(at)->started = rc == OK; /* no write is expected */
	} else if (local_is_open(at)) {
		rc = audit_start(at);
	}
	if (rc != OK)
		return rc;
	arena_init(&arena, at->mem, 0);
	if (checks && !own) {
		rc = make_check(at, &arena, &behind.stmts[1]);
		run->request.ahead = &behind;
	}
	run->request.plain = true;
	if (rc == OK)
		rc = run->run(run, BYTES(""), false, &arena, &done);
	run->request.ahead = NULL;
	arena_fini(&arena);
	if (rc != OK && !run->result.native)
		rc = check_failed(at, rc, "running the statement");
	if (own && rc == OK)
		return at_commit(at);
	if (own)
		local_abandon(at);
	return rc;
}

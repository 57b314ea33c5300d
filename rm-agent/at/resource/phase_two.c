#include "rm-agent/at/resource/undoing.h"

#include "base/conf/table_list.h"
#include "base/os/clock.h"
#include "rm-agent/at/capture/agent/undo.h"
#include "rm-agent/at/resource/migration.h"
#include "rm-agent/at/text/server.h"
#include "rm-agent/db/encoding.h"
#include "undo/repair/typed_value.h"

#include <stdio.h>
#include <strings.h>

/*
 * The coordinator's command for one branch. Rollback, in one transaction on a
 * connection of our own:
 *
 *   read and lock the undo rows of the branch
 *     none          write the defence row: a late phase one then fails on
 *                   its unique key; done. Only on the branch's server or
 *                   its proven successor (rm-agent/identity)
 *     defence row   done already
 *     a record      load the tables as they are now, read and check all rows,
 *                   look who refers to those that will be deleted, write them
 *                   back newest first, delete the undo rows
 *   commit
 *
 * A table's definition is read, or on MySQL confirmed (shapes.c), under a lock that keeps
 * DDL out. No statement keeps the parameter types of an earlier definition.
 *
 * Where the database checked no foreign keys for the application, it checks
 * none here: the branch may have left rows that refer to nothing, or found some.
 *
 * Any number of times: after the first the undo rows are gone, and later ones
 * leave a defence row that is purged by age. A dirty row stops everything
 * before the first write.
 */

#define REFUSED_PREFIX "the resolution is refused: "

int undoing_say(struct undoing *u, int rc, enum branch_status status,
		const char *text)
{
	u->result->status = status;
	buf_put_text(u->result->error, text);
	return rc;
}

int undoing_code(struct undoing *u, int rc)
{
	if (rc == OK)
		return OK;
	return undoing_say(u, rc, BRANCH_ROLLBACK_RETRYABLE, err_name(rc));
}

int undoing_retry(struct undoing *u, int rc, const char *what)
{
	const struct db_error *e = db_error(u->db);

	buf_printf(u->result->error, "%s: %s", what,
		   rc == E_NOMEM ? "out of memory" : e->message);
	u->result->status = BRANCH_ROLLBACK_RETRYABLE;
	return rc;
}

int undoing_fail_write(struct undoing *u, int rc, const char *what, bool typed)
{
	const enum db_class class = db_error(u->db)->class;
	/* A trigger's own error has no class. */
	const bool final =
		rc != E_NOMEM &&
		(class == DB_CONSTRAINT || class == DB_DATA ||
		 class == DB_SYNTAX ||
		 (typed && (class == DB_OTHER || class == DB_PERMISSION)));

	if (final && u->command->resolution != RESOLVE_NONE)
		buf_put_text(u->result->error, REFUSED_PREFIX);
	(void)undoing_retry(u, rc, what);
	if (final)
		u->result->status = BRANCH_ROLLBACK_UNRETRYABLE;
	return rc;
}

/* The database refused a write of ours. Returns E_AGAIN if there is another strategy. A lax
 * sql_mode is only for values that the column has held. */
static int refused(struct undoing *u, int rc, const char *what, bool typed)
{
	enum db_class class = db_error(u->db)->class;

	if (class == DB_CONSTRAINT && !u->careful)
		u->careful = true;
	else if (class == DB_CONSTRAINT && !u->updates_first)
		u->updates_first = true;
	else if (class == DB_DATA && !u->lax && !typed &&
		 db_dialect(u->db) == DIALECT_MYSQL)
		u->lax = true;
	else
		return undoing_fail_write(u, rc, what, typed);
	(void)undoing_retry(u, rc, what);
	return E_AGAIN;
}

static int exec(struct undoing *u, enum undo_log_text which,
		struct db_result *out)
{
	struct db_stmt stmt = { .sql = bytes_of(u->r->sql.text[which]),
				.params = u->ids,
				.n_params = 2,
				.keep = true };

	return db_exec(u->db, &stmt, &u->arena, out);
}

/* ---- the record ---- */

static bool is_defence(const struct db_result *rows)
{
	struct bytes status = db_value(rows, 0, 3).data;

	return rows->n_rows == 1 && status.len == 1 && status.data[0] == '1';
}

static int decode(struct undoing *u, const struct db_result *rows)
{
	struct record_limits limits = record_limits_default();
	struct bytes *parts =
		arena_array(&u->arena, rows->n_rows, sizeof *parts);
	struct buf why;
	int rc;

	if (!parts)
		return undoing_say(u, E_NOMEM, BRANCH_ROLLBACK_RETRYABLE,
				   "out of memory");
	for (size_t i = 0; i < rows->n_rows; i++)
		parts[i] = db_value(rows, i, 2).data;
	u->written = db_value(rows, 0, 4);
	u->clock = db_value(rows, 0, 5);
	buf_init(&why, &u->arena.as_mem);
	rc = record_decode(&u->record, &u->arena, bytes_of(u->command->xid),
			   u->command->branch, parts, rows->n_rows, &limits,
			   &why);
	if (rc == OK) {
		migration_prune_tables(&u->record);
		return OK;
	}
	buf_put_text(u->result->error, "the undo rows cannot be read: ");
	return undoing_say(u, rc,
			   rc == E_NOMEM ? BRANCH_ROLLBACK_RETRYABLE
					 : BRANCH_ROLLBACK_UNRETRYABLE,
			   buf_text(&why));
}

/* ---- the plan ---- */

/* MySQL converts a parameter to the type that it had when the statement was prepared, which
 * may have been for an earlier branch. */
static void forget_parameter_types(struct undoing *u)
{
	if (db_dialect(u->db) == DIALECT_MYSQL && !db_is_mariadb(u->db))
		db_tables_changed(u->db);
}

static int read_catalog(struct undoing *u, struct catalog_table *out)
{
	for (size_t i = 0; i < u->record.n_tables; i++) {
		const struct table *was = u->record.tables[i];
		const int rc = catalog_load_shape(u->db, was->schema, was->name,
						  &u->arena, &out[i]);

		if (rc != OK && rc != E_NOTFOUND)
			return rc;
	}
	forget_parameter_types(u);
	return OK;
}

static int load_tables(struct undoing *u, const struct table ***out)
{
	size_t n = u->record.n_tables;
	const struct table **now = arena_array(&u->arena, n + 1, sizeof *now);
	struct catalog_table *tables =
		arena_array(&u->arena, n + 1, sizeof *tables);
	int rc = OK;

	if (!now || !tables)
		return undoing_say(u, E_NOMEM, BRANCH_ROLLBACK_RETRYABLE,
				   "out of memory");
	if (u->shapes) /* this transaction still holds their locks */
		memcpy(tables, u->tables, n * sizeof *tables);
	else if (shapes_apply(u))
		rc = shapes_load(u, tables);
	else
		rc = read_catalog(u, tables);
	if (rc != OK)
		return undoing_retry(u, rc, "reading the catalog");
	for (size_t i = 0; i < n; i++)
		now[i] = tables[i].table;
	*out = now;
	u->tables = tables;
	return OK;
}

bool undoing_lists_table(const struct undoing *u, struct bytes schema,
			 struct bytes name)
{
	return table_list_has(u->r->link.undo_columns, schema, name, BYTES(""));
}

static int make_plan(struct undoing *u)
{
	const char **doubts =
		arena_array(&u->arena, u->record.n_tables + 1, sizeof *doubts);
	const bool repairs = u->command->resolution == RESOLVE_USE_UNDO ||
			     u->command->resolution == RESOLVE_VALUES;
	const struct table **now = NULL;
	struct buf why;
	int rc = load_tables(u, &now);

	if (rc != OK)
		return rc;
	buf_init(&why, &u->arena.as_mem);
	rc = doubts ? OK : E_NOMEM;
	for (size_t i = 0; rc == OK && i < u->record.n_tables; i++)
		if (now[i])
			rc = migration_adapt(&u->record, i, &u->tables[i],
					     repairs, &u->migrated, &doubts[i],
					     &why);
	if (u->migrated)
		forget_parameter_types(u);
	if (rc == OK)
		rc = plan_new(&u->plan, &u->arena, &u->record, now, &why);
	for (size_t i = 0; rc == OK && i < u->record.n_tables; i++)
		if (u->tables[i].primary)
			plan_use_primary(u->plan, i);
		else if (u->record.tables[i]->columns[0].rowid &&
			 u->tables[i].n_uniques == 0) /* an index pins them */
			plan_distrust_rowids(u->plan, i);
	for (size_t i = 0; rc == OK && i < u->record.n_tables; i++) {
		plan_doubt_table(u->plan, i, doubts[i]);
		if (!u->r)
			continue;
		plan_offer_columns(
			u->plan, i,
			undoing_lists_table(u, u->record.tables[i]->schema,
					    u->record.tables[i]->name));
		rc = undoing_advance_versions(u, i);
	}
	if (rc == E_UNSUPPORTED)
		return undoing_say(u, rc, BRANCH_ROLLBACK_UNRETRYABLE,
				   buf_text(&why));
	return rc == OK ? OK
			: undoing_say(u, rc, BRANCH_ROLLBACK_RETRYABLE,
				      "out of memory");
}

static bool is_imaged_as_text(const struct undoing *u, const struct table *t,
			      size_t column)
{
	for (size_t i = 0; i < u->record.n_tables; i++) {
		const struct catalog_table *now = &u->tables[i];
		size_t c;

		if (!bytes_equal(now->table->schema, t->schema) ||
		    !bytes_equal(now->table->name, t->name))
			continue;
		c = table_find_column(now->table, t->columns[column].name);
		return c < now->table->n_columns &&
		       bytes_equal(now->columns[c].read,
				   BYTES("%C::pg_catalog.text"));
	}
	return false;
}

/* Some of PostgreSQL's types, such as isbn, have no binary output. Wraps *sql, a query
 * of t's columns, in the casts that the images had. */
static int cast_like_images(struct undoing *u, const struct table *t,
			    struct bytes *sql)
{
	bool needed = false;
	struct buf out;

	if (t->dialect != DIALECT_POSTGRES)
		return OK;
	buf_init(&out, &u->arena.as_mem);
	for (size_t i = 0; i < t->n_columns; i++) {
		const bool text = is_imaged_as_text(u, t, i);

		buf_printf(&out, "%sc%zu%s", i ? ", " : "SELECT ", i,
			   text ? "::pg_catalog.text" : "");
		needed |= text;
	}
	if (!needed)
		return OK;
	buf_put_text(&out, " FROM (");
	buf_put(&out, *sql);
	for (size_t i = 0; i < t->n_columns; i++)
		buf_printf(&out, "%sc%zu", i ? ", " : ") r (", i);
	buf_put_char(&out, ')');
	*sql = buf_bytes(&out);
	return buf_error(&out);
}

static int read_some(struct undoing *u, const struct statement *s,
		     const struct table *t)
{
	enum value_type *as = arena_array(&u->arena, t->n_columns, sizeof *as);
	struct db_stmt stmt = { .sql = s->sql,
				.params = s->params,
				.n_params = s->n_params,
				.as = as,
				.n_as = t->n_columns,
				.keep = u->shapes && s->n_params == t->n_key };
	struct db_result rows;
	int rc;

	if (!as || cast_like_images(u, t, &stmt.sql) != OK)
		return undoing_say(u, E_NOMEM, BRANCH_ROLLBACK_RETRYABLE,
				   "out of memory");
	for (size_t i = 0; i < t->n_columns; i++)
		if (!server_facts[t->dialect].untyped_columns)
			as[i] = t->columns[i].class;
	rc = db_exec(u->db, &stmt, &u->arena, &rows);
	if (rc != OK)
		return undoing_retry(u, rc, "reading the rows to undo");
	for (size_t i = 0; rc == OK && i < rows.n_rows; i++)
		rc = plan_row(u->plan, &rows.values[i * rows.n_columns]);
	plan_read_done(u->plan);
	return undoing_code(u, rc);
}

static int read_all(struct undoing *u)
{
	const struct table *t;
	struct statement s;
	int rc;

	while ((rc = plan_next_read(u->plan, AT_ONCE, &s, &t)) == OK) {
		rc = read_some(u, &s, t);
		if (rc != OK)
			return rc;
	}
	return rc == E_NOTFOUND ? OK : undoing_code(u, rc);
}

static int resolve(struct undoing *u)
{
	struct bytes json = { 0 };
	struct buf why;
	int rc;

	switch (u->command->resolution) {
	case RESOLVE_NONE:
		return OK;
	case RESOLVE_USE_UNDO:
		json = BYTES("{\"choice\":\"undo\"}");
		break;
	case RESOLVE_KEEP_CURRENT:
		json = BYTES("{\"choice\":\"keep\"}");
		break;
	case RESOLVE_VALUES:
		break;
	}
	/* With the other two they say which rows the operator saw. */
	if (u->command->values.len > 0 ||
	    u->command->resolution == RESOLVE_VALUES)
		json = u->command->values;
	buf_init(&why, &u->arena.as_mem);
	if (u->command->intervention == INTERVENTION_RESOLVE)
		plan_allow_recompute(u->plan);
	rc = plan_resolve(u->plan, json, &why);
	if (rc == OK)
		return OK;
	buf_put_text(u->result->error, REFUSED_PREFIX);
	return undoing_say(u, rc,
			   rc == E_NOMEM ? BRANCH_ROLLBACK_RETRYABLE
					 : BRANCH_ROLLBACK_UNRETRYABLE,
			   buf_text(&why));
}

/* The table's unique indexes, as far as they are over columns that the record
 * has. */
static int order_rows(struct undoing *u, size_t table)
{
	const struct catalog_table *now = &u->tables[table];
	const struct table *was = u->record.tables[table];
	struct unique_key *keys =
		arena_array(&u->arena, now->n_uniques + 1, sizeof *keys);
	size_t n = 0;

	for (size_t i = 0; keys && i < now->n_uniques; i++) {
		const struct catalog_unique *q = &now->uniques[i];
		size_t *columns = arena_array(&u->arena, q->n, sizeof *columns);
		bool known = true;

		if (!columns)
			return E_NOMEM;
		for (size_t k = 0; k < q->n; k++) {
			columns[k] = table_find_column(
				was, now->table->columns[q->columns[k]].name);
			known = known && columns[k] < was->n_columns;
		}
		if (known)
			keys[n++] = (struct unique_key){ columns, q->n };
	}
	return keys ? plan_order(u->plan, table, keys, n) : E_NOMEM;
}

/* Where the table's own rows refer to each other. */
static int order_family(struct undoing *u, size_t table)
{
	const struct catalog_table *now = &u->tables[table];
	const struct table *was = u->record.tables[table];
	int rc = OK;

	for (size_t k = 0; rc == OK && k < now->n_links; k++) {
		const struct catalog_link *l = &now->links[k];
		size_t *from = arena_array(&u->arena, l->n, sizeof *from);
		size_t *to = arena_array(&u->arena, l->n, sizeof *to);
		struct self_reference ref = { from, to, l->n };
		bool known = l->refers && bytes_equal(l->name, was->name) &&
			     bytes_equal(l->schema, was->schema);

		if (!from || !to)
			return E_NOMEM;
		for (size_t i = 0; known && i < l->n; i++) {
			from[i] = table_find_column(
				was, now->table->columns[l->ours[i]].name);
			to[i] = table_find_column(was, l->theirs[i]);
			known = from[i] < was->n_columns &&
				to[i] < was->n_columns;
		}
		if (known)
			rc = plan_parents_first(u->plan, table, &ref);
	}
	return rc;
}

/* How each server postpones its foreign keys, and turns them off and on. NULL: it cannot. */
static const struct {
	const char *defer, *keys[2];
} switches[] = {
	[DIALECT_POSTGRES] = { .defer = "SET CONSTRAINTS ALL DEFERRED" },
	[DIALECT_MYSQL] = { .keys = { "SET SESSION foreign_key_checks = 0",
				      "SET SESSION foreign_key_checks = 1" } },
	[DIALECT_SQLITE] = { "PRAGMA defer_foreign_keys = ON",
			     { "PRAGMA foreign_keys = OFF",
			       "PRAGMA foreign_keys = ON" } },
};

/*
 * A constraint that held before and after the branch may not hold between two
 * statements of its undo: rows that refer to each other or hand on a unique
 * value. Then all is done again row by row, in the reverse order of the images
 * or in one that unique values admit, with what can be checked at the end
 * checked at the end. The third way is for a row that no longer refers to one that
 * the same statement made: it is updated before the other one is deleted.
 */
static int be_careful(struct undoing *u)
{
	int rc = OK;

	for (size_t i = 0; u->careful && i < u->record.n_tables; i++)
		if (order_rows(u, i) != OK || order_family(u, i) != OK)
			return undoing_say(u, E_NOMEM,
					   BRANCH_ROLLBACK_RETRYABLE,
					   "out of memory");
	if (u->updates_first)
		plan_update_first(u->plan);
	if (u->careful && switches[db_dialect(u->db)].defer)
		rc = db_command(u->db, switches[db_dialect(u->db)].defer);
	return rc == OK ? OK : undoing_retry(u, rc, "deferring constraints");
}

static int dirty(struct undoing *u)
{
	/* Its commands carry no resolution, and do not tell an operator's retry from its own. */
	if (u->r && u->r->link.seata)
		return undoing_say(
			u, E_DIRTY, BRANCH_ROLLBACK_UNRETRYABLE,
			"rows were changed from outside since the branch committed; nothing was overwritten: set them to their after image, and retry on the Seata server");
	return undoing_say(
		u, E_DIRTY, BRANCH_ROLLBACK_UNRETRYABLE,
		"rows were changed from outside since the branch committed; nothing was overwritten: compare the dirty rows and resolve the branch");
}

static bool is_delete(const struct statement *s)
{
	return s->sql.len > 6 && memcmp(s->sql.data, "DELETE", 6) == 0;
}

/*
 * MySQL checks foreign keys at each row, and lets no row go that refers to itself.
 * On the second way deletions go unchecked: undoing_look() has seen that nobody
 * else refers to the rows, and they are locked.
 */
static bool goes_unchecked(const struct undoing *u, const struct statement *s)
{
	return u->careful && !u->unchecked &&
	       db_dialect(u->db) == DIALECT_MYSQL && is_delete(s);
}

static int write_some(struct undoing *u, const struct statement *s,
		      uint64_t *affected)
{
	bool unchecked = goes_unchecked(u, s);
	/* PostgreSQL binds a prepared statement to the oids of its parameters' types,
	 * which a migration may replace under the same names. */
	bool keep =
		s->rows == s->times && db_dialect(u->db) != DIALECT_POSTGRES;
	struct db_stmt stmt = { .sql = s->sql,
				.params = s->params,
				.n_params = s->n_params,
				.keep = keep };
	struct arena arena;
	int rc;

	if (unchecked) {
		u->spoiled = true;
		rc = db_command(u->db, "SET SESSION foreign_key_checks = 0");
		if (rc != OK)
			return rc;
	}
	arena_init(&arena, u->arena.mem, 0);
	rc = db_exec_each(u->db, &stmt, s->times, &arena, affected);
	arena_fini(&arena);
	if (rc == OK && unchecked) {
		rc = db_command(u->db, "SET SESSION foreign_key_checks = 1");
		u->spoiled = rc != OK;
	}
	return rc;
}

/* Rows that refer to each other take each other along, and are counted once or
 * not at all. They are locked: nobody else can have taken one away. */
static bool may_be_fewer(const struct undoing *u, const struct statement *s)
{
	bool cascades = false;

	for (size_t i = 0; i < u->record.n_tables; i++)
		cascades |= u->tables[i].cascades;
	/* Only a deferred foreign key lets the parent of such a row go first. */
	if (s->by_values && db_dialect(u->db) != DIALECT_POSTGRES)
		return false;
	return s->corrects || (cascades && is_delete(s));
}

static bool has_placeholder(const struct undoing *u, const struct statement *s)
{
	for (size_t i = 0; u->is_placeholder && i < s->n_params * s->times; i++)
		if (u->is_placeholder(s->params[i]))
			return true;
	return false;
}

struct typed_columns {
	const struct table *table;
	struct buf text;
	size_t n;
};

static int list_typed_column(void *ctx, const struct typed_cell *cell)
{
	struct typed_columns *list = ctx;
	const struct column *c = cell->column;

	if ((!list->table || cell->table == list->table) && list->n++ < 4)
		buf_printf(&list->text, "%s%.*s %.*s",
			   list->n > 1 ? ", " : " (", SPAN(c->name),
			   SPAN(c->type));
	return OK;
}

const char *undoing_describe_values(struct undoing *u,
				    const struct table *table)
{
	struct typed_columns list = { .table = table };

	buf_init(&list.text, &u->arena.as_mem);
	buf_put_text(&list.text, "writing the given values");
	REQUIRE(plan_each_typed(u->plan, NULL, list_typed_column, &list) == OK);
	buf_put_text(&list.text, list.n > 4 ? ", …)" : list.n > 0 ? ")" : "");
	return buf_text(&list.text);
}

int undoing_compare_typed(void *undoing, const struct typed_cell *cell)
{
	struct undoing *u = undoing;
	struct buf name;

	if (cell->found &&
	    typed_is_stored(cell->column, cell->value, cell->stored))
		return OK;
	buf_init(&name, &u->arena.as_mem);
	table_put_name(&name, cell->table);
	buf_put_text(u->result->error, REFUSED_PREFIX);
	typed_put_mismatch(u->result->error, buf_bytes(&name), cell->column,
			   cell->value, cell->stored);
	return undoing_say(u, E_INVALID, BRANCH_ROLLBACK_UNRETRYABLE,
			   "; nothing is undone");
}

static int write_all(struct undoing *u)
{
	struct statement s;
	uint64_t done;
	int rc = be_careful(u);

	if (rc != OK)
		return rc;
	while ((rc = plan_next_write(u->plan, u->careful ? 1 : AT_ONCE, &s)) ==
	       OK) {
		if (has_placeholder(u, &s))
			return undoing_say(
				u, E_UNSUPPORTED, BRANCH_ROLLBACK_UNRETRYABLE,
				"the undo record lacks values that would have to be written; insert or correct the row by hand, then keep it");
		rc = write_some(u, &s, &done);
		if (rc != OK)
			return refused(
				u, rc,
				s.typed ? undoing_describe_values(u, s.typed)
					: "undoing the rows",
				s.typed != NULL);
		u->careful |= s.by_values && done > s.rows;
		if (done != s.rows && !(done < s.rows && may_be_fewer(u, &s)))
			return undoing_say(
				u, E_CONFLICT, BRANCH_ROLLBACK_RETRYABLE,
				"an undo statement met other rows than were "
				"checked; it is rolled back");
	}
	return rc == E_NOTFOUND ? OK : undoing_code(u, rc);
}

/* The trigger fires at every UPDATE of such a row, so no statement can set the time. */
static void report_lost_time(const struct undoing *u, const struct plan *undo)
{
	const struct table *t;
	size_t column;

	if (u->record.restamps &&
	    plan_find_lost_time(u->plan, undo, &t, &column))
		LOG_WARN(
			"a trigger has set a column to the time of the rollback",
			LOG_S("xid", u->command->xid),
			LOG_U("branch", u->command->branch),
			LOG_B("table", t->name),
			LOG_B("column", t->columns[column].name));
}

/* A column may round a value or change it in a lax sql_mode, both without an error, and a
 * trigger may not be what it was. `all`: also for the rows that get their before images. */
static int read_back(struct undoing *u, bool all)
{
	const struct plan *undo = u->plan;
	int rc = make_plan(u);

	if (rc == OK)
		rc = read_all(u);
	if (rc == OK)
		rc = plan_each_typed(undo, u->plan, undoing_compare_typed, u);
	if (rc != OK || !all)
		return rc;
	if (plan_is_undone(u->plan, undo)) {
		report_lost_time(u, undo);
		return OK;
	}
	return undoing_say(
		u, E_INVALID, BRANCH_ROLLBACK_UNRETRYABLE,
		"the database would write other values back than there were; nothing is undone");
}

/* PostgreSQL would scan the table once for each batch of keys. With these costs it chooses the
 * plan that examines the fewest rows. */
static int prefer_indexes(struct undoing *u)
{
	const struct db_stmt stmt = {
		.sql = BYTES(
			"SELECT pg_catalog.set_config(n, v, true) FROM (VALUES ('cpu_tuple_cost', '10'),"
			" ('jit', 'off'), ('max_parallel_workers_per_gather', '0')) s (n, v)")
	};
	struct db_result r;
	size_t rows = 0;
	int rc;

	for (size_t i = 0; i < u->record.n_items; i++)
		rows += u->record.items[i].before.n_rows +
			u->record.items[i].after.n_rows;
	if (db_dialect(u->db) != DIALECT_POSTGRES || rows < 20)
		return OK;
	rc = db_exec(u->db, &stmt, &u->arena, &r);
	return rc == OK ? OK
			: undoing_retry(u, rc, "setting the planner's costs");
}

/* The CLI compares two reports of its own, so they have no time. */
static int put_report(struct undoing *u)
{
	struct buf *detail = u->result->detail;
	int rc;

	buf_clear(detail);
	rc = plan_put_difference(u->plan, detail);
	if (rc == OK)
		rc = plan_complete_report(u->plan, detail,
					  u->r ? clock_wall_ms() : 0);
	return undoing_code(u, rc);
}

int undoing_resolve(struct undoing *u)
{
	int rc = OK;

	/* If the resolution is refused, now or by the database, the operator needs the report for
	 * another one. rollback() removes it after a success. */
	if (u->command->resolution != RESOLVE_NONE)
		rc = put_report(u);
	if (rc != OK)
		return rc;
	rc = resolve(u);
	if (rc != OK)
		return rc;
	if (u->command->intervention == INTERVENTION_RETRY)
		rc = plan_accept_restored(u->plan, u->command->report);
	if (rc == OK)
		rc = plan_check(u->plan, NULL);
	if (rc == E_DIRTY) {
		rc = put_report(u);
		return rc == OK ? dirty(u) : rc;
	}
	if (rc == OK) {
		buf_init(&u->notes, &u->arena.as_mem);
		plan_put_notes(u->plan, &u->notes);
		rc = buf_error(&u->notes);
	}
	return undoing_code(u, rc);
}

int undoing_check(struct undoing *u)
{
	int rc = make_plan(u);

	if (rc == OK)
		rc = undoing_extend_path(u);
	if (rc == OK)
		rc = prefer_indexes(u);
	if (rc == OK)
		rc = read_all(u);
	if (rc == OK)
		rc = undoing_look(u);
	return rc == OK ? undoing_resolve(u) : rc;
}

static int stop_at_first(void *ctx, const struct typed_cell *cell)
{
	(void)ctx;
	(void)cell;
	return E_STATE;
}

int undoing_write(struct undoing *u)
{
	const enum resolution resolution = u->command->resolution;
	/* An operator may accept what a trigger or a migrated column makes of a before image. */
	const bool all =
		u->lax ||
		(resolution == RESOLVE_NONE &&
		 (u->record.sets || u->migrated || u->record.stored_text));
	int rc = write_all(u);

	if (rc == OK)
		rc = undoing_check_hidden(u);
	if (rc == OK &&
	    (all || plan_each_typed(u->plan, NULL, stop_at_first, NULL) != OK))
		rc = read_back(u, all);
	return rc;
}

static int undo_record(struct undoing *u, const struct db_result *rows)
{
	struct db_result done;
	int rc = decode(u, rows);

	if (rc == OK && u->record.unchecked && !u->unchecked) {
		/* It can be switched between transactions only. */
		u->unchecked = true;
		return undoing_say(u, E_AGAIN, BRANCH_ROLLBACK_RETRYABLE,
				   "foreign keys are to be switched off");
	}
	if (rc == OK)
		rc = undoing_check(u);
	if (rc == OK)
		rc = undoing_write(u);
	if (rc != OK)
		return rc;
	rc = exec(u, UNDO_LOG_DELETE, &done);
	return rc == OK ? guard_forget(u)
			: undoing_retry(u, rc, "deleting the undo rows");
}

/* ---- the transaction ---- */

static int wrong_server(struct undoing *u)
{
	return undoing_say(u, E_UNKNOWN, BRANCH_ROLLBACK_RETRYABLE,
			   u->standing.why);
}

static int in_transaction(struct undoing *u)
{
	struct db_result rows, done;
	int rc = exec(u, UNDO_LOG_SELECT, &rows);

	if (rc != OK && db_table_is_missing(db_error(u->db)) &&
	    u->standing.succession == SUCCESSION_PROVEN)
		return generation_lost(u);
	if (rc != OK)
		return undoing_retry(u, rc, "reading the undo rows");
	if ((rows.n_rows == 0 || is_defence(&rows)) &&
	    u->standing.succession != SUCCESSION_PROVEN)
		return wrong_server(u);
	/* An older agent may have written the fence. */
	if ((rows.n_rows == 0 || is_defence(&rows)) &&
	    (rc = generation_check(u)) != OK)
		return rc;
	if (rows.n_rows == 0) {
		rc = guard_defend(u);
		if (rc != OK)
			return rc;
		rc = exec(u, UNDO_LOG_DEFEND, &done);
		return rc == OK ? OK
				: undoing_retry(u, rc, "writing a defence row");
	}
	return is_defence(&rows) ? OK : undo_record(u, &rows);
}

/* Only where the record says so. */
static int check_keys(struct undoing *u, bool on)
{
	const char *sql = switches[db_dialect(u->db)].keys[on];

	return u->unchecked && sql ? db_command(u->db, sql) : OK;
}

int undoing_once(struct undoing *u, int (*work)(struct undoing *u))
{
	int rc = check_keys(u, false);

	if (rc == OK && u->lax)
		rc = db_command(u->db,
				"SET SESSION sql_mode = REPLACE(@@sql_mode,"
				" 'STRICT_ALL_TABLES', 'ALLOW_INVALID_DATES')");
	if (rc == OK)
		rc = db_begin(u->db);
	if (rc != OK)
		return undoing_retry(u, rc, "beginning");
	rc = encoding_accept_bytes(u->db);
	rc = rc == OK ? work(u) : undoing_retry(u, rc, "beginning");
	if (rc == OK) {
		rc = db_commit(u->db);
		if (rc == OK)
			return OK;
		(void)refused(u, rc, "committing the undo",
			      u->command->resolution == RESOLVE_VALUES);
	}
	if (db_rollback(u->db) != OK)
		LOG_WARN("rolling back an undo failed",
			 LOG_S("xid", u->command->xid),
			 LOG_U("branch", u->command->branch));
	return rc;
}

bool undoing_may_retry(const struct undoing *u, int rc)
{
	return u->result->status == BRANCH_ROLLBACK_RETRYABLE &&
	       (rc == E_DEADLOCK || rc == E_CONFLICT || rc == E_CLOSED ||
		rc == E_INVALID || rc == E_AGAIN);
}

/* The detector ends a wait outside global transactions whose row locks block this undo. */
static int undo_watched(struct undoing *u)
{
	struct session_state state = { .activity = SESSION_UNDOING,
				       .id = db_facts(u->db).session,
				       .instance = instance_cached(u->db) };
	struct watched_session session;
	int rc;

	(void)snprintf(state.xid, sizeof state.xid, "%s", u->command->xid);
	watched_session_init(&session);
	watched_session_move(&session, u->r);
	watched_session_set(&session, &state);
	rc = undoing_once(u, in_transaction);
	watched_session_fini(&session);
	return rc;
}

static void rollback(struct undoing *u)
{
	struct db_error error = { 0 };
	int rc = OK;

	for (int try = 0; try < 5; try++) {
		u->spoiled = false;
		u->notes = (struct buf){ 0 };
		buf_clear(u->result->error);
		buf_clear(u->result->detail);
		u->db = resource_take(u->r, &error, &rc);
		if (!u->db) {
			(void)undoing_say(u, rc, BRANCH_ROLLBACK_RETRYABLE,
					  error.message);
			return;
		}
		arena_init(&u->arena, &mem_heap, 0);
		u->ids[0] =
			(struct value){ VALUE_TEXT, bytes_of(u->command->xid) };
		u->ids[1] = value_of_number(&u->arena, u->command->branch);
		rc = identity_judge(u->r->identity, u->db,
				    u->command->participant, &u->standing);
		if (rc != OK)
			rc = undoing_retry(u, rc, "identifying the server");
		else if (u->standing.succession == SUCCESSION_NONE)
			rc = wrong_server(u);
		else if (capture_owns(u->command))
			rc = undoing_once(u, capture_undo);
		else
			rc = undo_watched(u);
		if (rc == OK)
			buf_put(u->result->error, buf_bytes(&u->notes));
		else if (u->result->status == BRANCH_ROLLBACK_UNRETRYABLE &&
			 capture_owns(u->command))
			capture_mark_hung(u);
		shapes_release(u);
		arena_fini(&u->arena);
		if (check_keys(u, true) == OK && !u->lax && !u->spoiled)
			resource_give(u->r, u->db);
		else
			db_free(u->db);
		if (rc == OK) {
			u->result->status = BRANCH_ROLLBACKED;
			buf_clear(u->result->detail);
			return;
		}
		if (!undoing_may_retry(u, rc))
			return;
	}
}

/* A Seata server forgets the transaction once its branches have committed, and
 * nobody could say after a crash that the record may go. */
static bool deletes_later(const struct at_resource *r)
{
	return !r->opt.no_thread && !r->link.seata;
}

bool phase_two_commit_at_once(void *ctx, struct bytes xid, uint64_t branch)
{
	struct at_resource *r = ctx;

	/* With several servers, only the whole command tells which one it is for. */
	return !identity_next(r->identity) && deletes_later(r) &&
	       capture_known_mode(r) == CAPTURE_ABSENT &&
	       keeper_add(r, xid, branch) == OK;
}

/* Other writers wait for these locks, so they go at once. */
static void commit_captured(struct at_resource *r,
			    const struct agent_command *c,
			    struct agent_result *result)
{
	struct db_error error = { 0 };
	int rc = E_CLOSED;

	/* The server may have closed every idle connection of the pool. */
	for (int i = 0; rc == E_CLOSED && i <= POOL_MAX; i++) {
		struct db *db = resource_take_unchecked(r, &error, &rc);

		if (!db)
			break;
		rc = capture_release(r, db, c);
		error = *db_error(db);
		resource_give(r, db);
	}
	result->status = rc == OK ? BRANCH_COMMITTED : BRANCH_COMMIT_RETRYABLE;
	if (rc != OK && error.class == DB_CONSTRAINT)
		result->status = BRANCH_COMMIT_UNRETRYABLE;
	if (rc != OK)
		buf_printf(result->error, "releasing the locks: %s",
			   rc == E_AGAIN ? treaty_last_error() : error.message);
}

static void commit(struct at_resource *r, const struct agent_command *c,
		   struct agent_result *result)
{
	int rc = keeper_add(r, bytes_of(c->xid), c->branch);

	if (rc == OK && !deletes_later(r))
		rc = at_resource_flush(r);
	if (rc == OK) {
		result->status = BRANCH_COMMITTED;
		return;
	}
	result->status = BRANCH_COMMIT_RETRYABLE;
	buf_put_text(result->error, "undo rows cannot be deleted now");
}

void phase_two_run(void *ctx, const struct agent_command *command,
		   struct agent_result *result)
{
	struct at_resource *r =
		identity_route(at_resource_identity(ctx), command->participant);
	struct undoing u = { .r = r, .command = command, .result = result };

	if (bytes_equal(command->application_data, BYTES(AT_ONLY_LOCKS_DATA)))
		result->status = command->type == COMMAND_COMMIT
					 ? BRANCH_COMMITTED
					 : BRANCH_ROLLBACKED;
	else if (command->type == COMMAND_COMMIT && capture_owns(command))
		commit_captured(r, command, result);
	else if (command->type == COMMAND_COMMIT)
		commit(r, command, result);
	else
		rollback(&u);
	if (result->error->len && result->status == BRANCH_ROLLBACKED)
		LOG_INFO("the branch is rolled back",
			 LOG_S("xid", command->xid),
			 LOG_U("branch", command->branch),
			 LOG_B("note", buf_bytes(result->error)));
	else if (result->error->len)
		LOG_WARN("phase two is not done", LOG_S("xid", command->xid),
			 LOG_U("branch", command->branch),
			 LOG_U("attempt", command->attempt),
			 LOG_S("status",
			       branch_status_name((int)result->status)),
			 LOG_B("error", buf_bytes(result->error)));
}

#include "rm-agent/at/check/check.h"

#include "base/bytes.h"
#include "base/wire/listed_tables.h"
#include "rm-agent/at/check/survey.h"
#include "rm-agent/at/image/undeclared.h"
#include "rm-agent/at/resource/id_counter.h"
#include "rm-agent/at/resource/reach.h"
#include "rm-agent/at/resource/resource.h"
#include "rm-agent/db/catalog_judge.h"
#include "undo/table.h"

#define ALWAYS BYTES("")

/* ---- the verdicts of one table ---- */

static int add_reason(struct survey *s, struct check_verdict *v,
		      struct check_reason reason)
{
	enum check_state state = reason.when.len ? CHECK_PARTLY : CHECK_REFUSED;
	struct check_reason **at = &v->reasons;

	while (*at)
		at = &(*at)->next;
	*at = arena_alloc(s->arena, sizeof **at);
	if (!*at || !reason.when.data || !reason.what.data)
		return E_NOMEM;
	**at = reason;
	if (state > v->state)
		v->state = state;
	return OK;
}

static struct bytes condition_of(struct survey *s, const struct table *t,
				 const struct catalog_reason *r)
{
	const char *between = r->by_default ? "if it takes the default of "
					    : "if it changes ";
	struct buf when;

	buf_init(&when, &s->arena->as_mem);
	for (size_t c = 0; c < t->n_columns; c++) {
		if (!r->columns[c])
			continue;
		buf_printf(&when, "%s%.*s", between, SPAN(t->columns[c].name));
		between = " or ";
	}
	return buf_error(&when) == OK ? buf_bytes(&when) : (struct bytes){ 0 };
}

/* A reason holds always if it applies even to a write that touches no column. No UPDATE
 * may change the key, so a reason that only the key's columns raise is left out. */
static int judge_catalog(struct survey *s, const struct catalog_table *t,
			 unsigned event, struct check_verdict *v)
{
	size_t n = t->table->n_columns;
	bool *none = arena_array(s->arena, 2 * n + 1, sizeof *none);
	struct catalog_write least, most;
	int rc = OK;

	if (!none)
		return E_NOMEM;
	for (size_t c = 0; c < n; c++)
		none[n + c] = !table_is_key(t->table, c);
	least = (struct catalog_write){ .events = catalog_with_undo(event),
					.assigned = none,
					.defaulted = none,
					.follows_cascades = true,
					.checks_after = !t->keyless };
	most = least;
	most.assigned = none + n;
	most.defaulted = NULL;
	for (size_t i = 0; rc == OK && i < t->n_reasons; i++) {
		const struct catalog_reason *r = &t->reasons[i];
		struct bytes when = ALWAYS;

		if (!catalog_reason_concerns(t, r, &most))
			continue;
		if (!catalog_reason_applies(t, r, &most))
			when = BYTES("for some rows");
		else if (r->columns && !catalog_reason_applies(t, r, &least))
			when = condition_of(s, t->table, r);
		rc = add_reason(s, v,
				(struct check_reason){
					.code = catalog_code_name(r->code),
					.when = when,
					.what = r->what,
					.remedy = r->remedy });
		if (rc == OK && r->code == CATALOG_WHY_RIGHTS)
			rc = survey_missing(s, r->what, r->remedy);
	}
	return rc;
}

static int describe(void *survey, struct bytes schema, struct bytes name,
		    const struct catalog_table **out)
{
	struct surveyed *t;
	int rc = survey_table(survey, schema, name, &t);

	if (rc == OK)
		*out = &t->cat;
	return rc;
}

static int judge_cascades(struct survey *s, const struct catalog_table *t,
			  struct check_verdict *v)
{
	struct buf why;
	int rc;

	buf_init(&why, &s->arena->as_mem);
	rc = cascade_check_delete(t, describe, s, s->arena, &why);
	if (rc != E_UNSUPPORTED)
		return rc;
	return add_reason(
		s, v,
		(struct check_reason){
			.code = catalog_code_name(CATALOG_WHY_CASCADE),
			.when = BYTES("if it reaches a row of that table"),
			.what = buf_bytes(&why) });
}

/* The other databases never say whether a foreign key holds for all rows. */
static bool has_not_valid(const struct catalog_table *t)
{
	for (size_t i = 0; i < t->n_links; i++)
		if (t->links[i].unproven &&
		    t->table->dialect == DIALECT_POSTGRES)
			return true;
	return t->unproven.len > 0;
}

/* Rows that the undo could not write back as they are; see image/unproven.h. */
static int judge_rows(struct survey *s, const struct catalog_table *t,
		      enum check_write write, struct check_verdict *v)
{
	bool updates = write == CHECK_UPDATE || t->refills;
	bool rewrites = (updates && t->kept_by_update.len > 0) ||
			(write == CHECK_DELETE && t->kept_by_insert.len > 0);
	int rc = OK;

	if (has_not_valid(t))
		rc = add_reason(
			s, v,
			(struct check_reason){
				.code = "not_valid",
				.when = BYTES("if the old row violates it"),
				.what = BYTES(
					"the table has a NOT VALID constraint"),
				.remedy = BYTES(
					"repair the old rows and VALIDATE the constraint") });
	if (rc == OK && rewrites)
		rc = add_reason(
			s, v,
			(struct check_reason){
				.code = "stale_rows",
				.when = BYTES(
					"if the old row differs from what the trigger would write"),
				.what = BYTES(
					"a trigger computes columns of the row"),
				.remedy = BYTES(
					"update such rows once outside a global transaction") });
	return rc;
}

/* Phase two runs in a session of its own, without the application's settings and
 * functions. */
static int judge_phase_two(struct survey *s, const struct surveyed *t,
			   struct check_verdict *v)
{
	struct buf why;

	if (t->hides_rows)
		return add_reason(
			s, v,
			(struct check_reason){
				.code = "row_security",
				.when = ALWAYS,
				.what = BYTES(
					"row level security may hide rows from phase two"),
				.remedy = BYTES(
					"set treaty_at_options.dsn to a role with BYPASSRLS") });
	buf_init(&why, &s->arena->as_mem);
	if (db_dialect(s->db) != DIALECT_SQLITE ||
	    at_resource_try(s->db, t->cat.table, &why) != E_INVALID)
		return OK;
	return add_reason(
		s, v,
		(struct check_reason){
			.code = "application_function",
			.when = ALWAYS,
			.what = survey_text(
				s, "phase two could not write to the table: %s",
				buf_text(&why)),
			.remedy = BYTES(
				"change the table's definition, or use TCC") });
}

static int judge_table(struct survey *s, struct surveyed *t,
		       struct check_table *out)
{
	static const unsigned events[CHECK_WRITES] = { ON_INSERT, ON_UPDATE,
						       ON_DELETE };
	int rc = privileges_need(s, t);

	*out = (struct check_table){ .schema = t->name.schema,
				     .name = t->name.name,
				     .id_counter = id_counter_is_table(&t->cat),
				     .read_only = !privileges_allow_writes(t) };
	for (enum check_write w = 0; rc == OK && w < CHECK_WRITES; w++) {
		struct check_verdict *v = &out->writes[w];

		rc = judge_catalog(s, &t->cat, events[w], v);
		if (rc == OK)
			rc = judge_phase_two(s, t, v);
		if (rc == OK && w != CHECK_INSERT)
			rc = judge_rows(s, &t->cat, w, v);
		if (rc == OK && w == CHECK_DELETE)
			rc = judge_cascades(s, &t->cat, v);
	}
	return rc;
}

static int list_undeclared(struct survey *s, const struct catalog_table *t,
			   const struct check_options *o)
{
	const struct declarations d = { o->safe_tables, o->version_columns,
					o->data_columns };
	struct check_undeclared **last = &s->report->undeclared;
	const size_t n = t->table->n_columns;

	/* Each column, and then the table. */
	for (size_t c = t->has_bare_version ? 0 : n; c <= n; c++) {
		struct buf why, remedy;

		buf_init(&why, &s->arena->as_mem);
		buf_init(&remedy, &s->arena->as_mem);
		if (!(c < n ? undeclared_version(t, c, &d, &why, &remedy)
			    : undeclared_queue(t, &d, &why, &remedy)))
			continue;
		while (*last)
			last = &(*last)->next;
		*last = arena_alloc(s->arena, sizeof **last);
		if (!*last || buf_error(&why) != OK || buf_error(&remedy) != OK)
			return E_NOMEM;
		**last = (struct check_undeclared){ .is_queue = c == n,
						    .what = buf_bytes(&why),
						    .remedy = buf_bytes(
							    &remedy) };
	}
	return OK;
}

/* ---- which tables ---- */

static bool is_named(const struct catalog_name *t, const char *given)
{
	struct bytes name = bytes_of(given);
	size_t dot = t->schema.len;

	return bytes_equal(name, t->name) ||
	       (name.len > dot && name.data[dot] == '.' &&
		bytes_equal((struct bytes){ name.data, dot }, t->schema) &&
		bytes_equal(bytes_of(given + dot + 1), t->name));
}

static bool is_undo_table(struct bytes name, const char *undo_table)
{
	size_t len = strlen(undo_table);

	return bytes_starts(name, undo_table) &&
	       (name.len == len ||
		bytes_equal(bytes_from(name, len), BYTES("_home")));
}

static bool is_wanted(const struct check_options *o,
		      const struct catalog_name *t)
{
	for (const char *const *given = o->tables; given && *given; given++)
		if (is_named(t, *given))
			return true;
	return !o->tables && !bytes_equal(t->name, BYTES(LINEAGE_TABLE)) &&
	       !bytes_equal(t->name, BYTES(LISTED_TABLE)) &&
	       !is_undo_table(t->name, "treaty_undo_log") &&
	       !is_undo_table(t->name,
			      o->undo_table ? o->undo_table : "undo_log");
}

static const char *first_unknown(const struct check_options *o,
				 const struct catalog_name *all, size_t n)
{
	for (const char *const *given = o->tables; given && *given; given++) {
		size_t i = 0;

		while (i < n && !is_named(&all[i], *given))
			i++;
		if (i == n)
			return *given;
	}
	return NULL;
}

static int judge_tables(struct survey *s, const struct check_options *o)
{
	struct check_report *report = s->report;
	const struct catalog_name *all;
	size_t n;
	int rc = catalog_list(s->db, s->arena, &all, &n);

	if (rc != OK)
		return rc;
	report->unknown = first_unknown(o, all, n);
	if (report->unknown)
		return E_NOTFOUND;
	report->tables = arena_array(s->arena, n + 1, sizeof *report->tables);
	if (!report->tables)
		return E_NOMEM;
	for (size_t i = 0; rc == OK && i < n; i++) {
		struct surveyed *t;

		if (!is_wanted(o, &all[i]))
			continue;
		rc = survey_table(s, all[i].schema, all[i].name, &t);
		if (rc == OK && privileges_allow_writes(t))
			rc = list_undeclared(s, &t->cat, o);
		if (rc == OK)
			rc = judge_table(s, t,
					 &report->tables[report->n_tables++]);
		else if (rc == E_NOTFOUND)
			rc = OK; /* dropped meanwhile */
	}
	return rc;
}

/* ---- the whole ---- */

static int trust_all(struct survey *s, enum trusted what,
		     const char *const *names)
{
	int rc = OK;

	for (; rc == OK && names && *names; names++)
		rc = trust_add(&s->trust, what, bytes_of(*names));
	return rc;
}

/* Not on MySQL, where a read-only session cannot prepare the statements that show
 * the privileges. Nor behind a pooler, which would hand that session to a service. */
static int forbid_writes(struct db *db)
{
	static const char *const sql[] = {
		[DIALECT_POSTGRES] = "SET default_transaction_read_only = on",
		[DIALECT_SQLITE] = "PRAGMA query_only = ON",
	};

	return sql[db_dialect(db)] && !db_facts(db).pooled
		       ? db_command(db, sql[db_dialect(db)])
		       : OK;
}

int at_check(struct db *db, const struct check_options *options,
	     struct arena *arena, struct check_report *out)
{
	struct survey s = {
		.db = db, .arena = arena, .last = &s.first, .report = out
	};
	int rc = trust_init(&s.trust, &arena->as_mem);

	*out = (struct check_report){ 0 };
	if (rc == OK)
		rc = map_init(&s.by_name, &arena->as_mem);
	if (rc == OK)
		rc = trust_all(&s, TRUSTED_TABLE, options->trusted_tables);
	if (rc == OK)
		rc = trust_all(&s, TRUSTED_FUNCTION,
			       options->trusted_functions);
	if (rc == OK)
		rc = forbid_writes(db);
	if (rc == OK)
		rc = judge_tables(&s, options);
	if (rc == OK)
		rc = routines_report(&s);
	return rc == OK ? privileges_report(&s, options->undo_table) : rc;
}

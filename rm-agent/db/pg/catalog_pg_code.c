#include "rm-agent/db/catalog_trigger.h"
#include "rm-agent/db/pg/catalog_pg.h"
#include "undo/quote.h"

/* The code that PostgreSQL runs for a write: triggers, rules, and the functions in
 * stored expressions. */

/* clang-format off */

#define CALLS_SUSPECT(tree) \
	"EXISTS (SELECT FROM pg_catalog.pg_proc s WHERE s.oid = ANY (" \
	PG_OIDS_IN(tree, "(?:op)?funcid") ") AND " PG_IS_SUSPECT("s") ")"

/* Whether a trigger or rule in this state can fire in this session or in phase two. */
#define FIRES(state) \
	state " <> 'D' AND (" state " <> 'R'" \
	" OR pg_catalog.current_setting('session_replication_role') = 'replica')"

enum { TRIGGER, DEFINITION, BODY, BUILT_IN, ARGUMENTS, TRIGGER_FUNCTION, VERSION };

/* The triggers of foreign keys, deferred unique constraints and capture are left out, and a
 * partition's copy of a trigger that fires on its parent. BUILT_IN is the symbol of
 * a function in C that runs before each row is inserted or updated. */
static const char about_triggers[] =
	"SELECT g.tgname, pg_catalog.pg_get_triggerdef(g.oid),"
	" CASE WHEN l.lanname = 'plpgsql' AND w.plain THEN p.prosrc ELSE '' END,"
	" CASE WHEN l.lanname IN ('c', 'internal') AND w.plain AND g.tgtype & 107 = 3"
	" THEN p.prosrc ELSE '' END, g.tgargs, p.oid, pg_catalog.concat(p.oid, ':', p.xmin)"
	" FROM pg_catalog.pg_trigger g"
	" JOIN pg_catalog.pg_proc p ON p.oid = g.tgfoid"
	" JOIN pg_catalog.pg_language l ON l.oid = p.prolang"
	" CROSS JOIN LATERAL (SELECT g.tgqual IS NULL OR NOT " CALLS_SUSPECT("g.tgqual") ") w(plain)"
	" WHERE g.tgrelid = ANY " THE_TREE " AND " FIRES("g.tgenabled")
	" AND p.pronamespace NOT IN (SELECT oid FROM pg_catalog.pg_namespace WHERE nspname = 'treaty_at')"
	" AND NOT (g.tgisinternal AND l.lanname = 'internal'"
	" AND p.prosrc ~ '^(RI_FKey_|unique_key_recheck$)')"
	" AND NOT EXISTS (SELECT FROM pg_catalog.pg_trigger up WHERE up.oid = g.tgparentid"
	" AND up.tgrelid = ANY " THE_TREE " AND " FIRES("up.tgenabled") ")"
	" ORDER BY g.tgname";

static const char about_rules[] =
	"SELECT r.rulename, r.ev_type FROM pg_catalog.pg_rewrite r"
	" WHERE r.ev_class = " THE_TABLE " AND r.ev_type <> '1'"
	" AND " FIRES("r.ev_enabled") " ORDER BY r.rulename";

enum { KIND, OBJECT, USE, FUNCTION, SCHEMA, NAME, RELATIONS };

/* A row for each suspect function of each stored expression e, and one for the
 * relations that it reads. */
#define WITH_CALLS(expressions) \
	"SELECT DISTINCT e.kind, e.object, e.use, c.* FROM (" expressions \
	") e(kind, object, use, tree) CROSS JOIN LATERAL (" \
	"SELECT p.oid::pg_catalog.text, n.nspname, p.proname, '' FROM pg_catalog.pg_proc p" \
	" JOIN pg_catalog.pg_namespace n ON n.oid = p.pronamespace" \
	" WHERE p.oid = ANY (" PG_OIDS_IN("e.tree", "(?:op)?funcid") ") AND " PG_IS_SUSPECT("p") \
	" UNION ALL SELECT '', '', '', " PG_READS("e.tree") " WHERE e.tree ~ ':relid ') c" \
	" ORDER BY 1, 2, 4"

/* USE: D, a default; R, computed for each row that is written; else a policy's command. */
static const char about_expressions[] = WITH_CALLS(
	"SELECT CASE WHEN a.attgenerated = '' THEN 'the default of column'"
	" ELSE 'generated column' END, a.attname,"
	" CASE WHEN a.attgenerated = '' THEN 'D' ELSE 'R' END, d.adbin::pg_catalog.text"
	" FROM pg_catalog.pg_attrdef d JOIN pg_catalog.pg_attribute a"
	" ON a.attrelid = d.adrelid AND a.attnum = d.adnum WHERE d.adrelid = " THE_TABLE
	" UNION ALL SELECT 'constraint', k.conname, 'R', k.conbin::pg_catalog.text"
	" FROM pg_catalog.pg_constraint k WHERE k.conrelid = ANY " THE_TREE
	" AND k.conbin IS NOT NULL AND (k.conislocal OR k.conrelid = " THE_TABLE ")"
	" UNION ALL SELECT 'index', c.relname, 'R', pg_catalog.concat(i.indexprs, i.indpred)"
	" FROM pg_catalog.pg_index i JOIN pg_catalog.pg_class c ON c.oid = i.indexrelid"
	" WHERE i.indrelid = ANY " THE_TREE " AND NOT c.relispartition"
	" AND (i.indexprs IS NOT NULL OR i.indpred IS NOT NULL)"
	" UNION ALL SELECT 'policy', y.polname, y.polcmd::pg_catalog.text,"
	" pg_catalog.concat(y.polqual, y.polwithcheck) FROM pg_catalog.pg_policy y"
	" WHERE y.polrelid = " THE_TABLE " AND pg_catalog.row_security_active(y.polrelid)");

/* The types of a column and of what is inside it; `direct`: not inside an array,
 * a composite or a range. */
#define USED_TYPES \
	"WITH RECURSIVE used(attname, type, direct) AS (SELECT a.attname, a.atttypid, true" \
	" FROM pg_catalog.pg_attribute a WHERE a.attrelid = " THE_TABLE \
	" AND a.attnum > 0 AND a.atttypid >= " PG_FIRST_USER_OID \
	" UNION SELECT u.attname, n.type, u.direct AND t.typtype = 'd' FROM used u" \
	" JOIN pg_catalog.pg_type t ON t.oid = u.type CROSS JOIN LATERAL (" \
	"SELECT t.typbasetype UNION ALL SELECT t.typelem UNION ALL SELECT f.atttypid" \
	" FROM pg_catalog.pg_attribute f WHERE f.attrelid = t.typrelid AND f.attnum > 0" \
	" UNION ALL SELECT r.rngsubtype FROM pg_catalog.pg_range r WHERE r.rngtypid = t.oid" \
	") n(type) WHERE n.type >= " PG_FIRST_USER_OID ") "

enum { DOMAIN, COLUMN, DIRECT, NOT_VALID };

static const char about_domains[] = USED_TYPES
	"SELECT t.oid, u.attname, u.direct, (SELECT pg_catalog.string_agg("
	"'(' || pg_catalog.pg_get_expr(k.conbin, 0) || ')', ' AND ')"
	" FROM pg_catalog.pg_constraint k WHERE k.contypid = t.oid AND NOT k.convalidated)"
	" FROM used u JOIN pg_catalog.pg_type t ON t.oid = u.type"
	" WHERE t.typtype = 'd' ORDER BY 1, 2";

/* $2: the oids of the domains. A domain has its own copy of an inherited default. */
static const char about_domain_expressions[] = WITH_CALLS(
	"SELECT 'the default of column', a.attname, 'D', t.typdefaultbin::pg_catalog.text"
	" FROM pg_catalog.pg_attribute a JOIN pg_catalog.pg_type t ON t.oid = a.atttypid"
	" WHERE a.attrelid = " THE_TABLE " AND NOT a.atthasdef AND t.typdefaultbin IS NOT NULL"
	" UNION ALL SELECT 'constraint', k.conname, 'R', k.conbin::pg_catalog.text"
	" FROM pg_catalog.pg_constraint k WHERE k.contypid = ANY ("
	"pg_catalog.string_to_array(pg_catalog.substr($2, 2), ',')::pg_catalog.oid[])");

/* clang-format on */

/* ---- triggers ---- */

/* The next of a trigger's arguments, each of which ends with a NUL. */
static struct bytes next_argument(struct bytes *all)
{
	const uint8_t *end = all->len ? memchr(all->data, 0, all->len) : NULL;
	struct bytes first = { all->data, end ? (size_t)(end - all->data) : 0 };

	*all = end ? (struct bytes){ end + 1, all->len - first.len - 1 }
		   : (struct bytes){ 0 };
	return first;
}

/*
 * tsvector_update_trigger(column, configuration, source…) computes the column at an
 * INSERT, and at an UPDATE that assigns a source. A row whose column is out of date
 * would not come back as it was. False: the arguments are not understood.
 */
static bool judge_search_trigger(struct build *b, struct value name,
				 unsigned events, struct bytes arguments,
				 bool by_column)
{
	size_t target = build_find(b, next_argument(&arguments));
	struct bytes configuration = next_argument(&arguments);
	bool *sources = build_no_flags(b);
	struct catalog_reason *r;
	struct buf sql;

	if (!sources || target == b->table->n_columns || !arguments.len)
		return false;
	buf_init(&sql, &b->arena->as_mem);
	quote_name(&sql, DIALECT_POSTGRES, b->columns[target].name);
	buf_put_text(&sql, " IS DISTINCT FROM pg_catalog.to_tsvector(");
	if (by_column)
		quote_name(&sql, DIALECT_POSTGRES, configuration);
	else
		pg_put_literal(&sql, configuration);
	buf_put_text(&sql, "::pg_catalog.regconfig, pg_catalog.concat_ws(' '");
	while (arguments.len > 0) {
		size_t c = build_find(b, next_argument(&arguments));

		if (c == b->table->n_columns)
			return false;
		sources[c] = true;
		buf_put_text(&sql, ", ");
		quote_name(&sql, DIALECT_POSTGRES, b->columns[c].name);
	}
	buf_put_text(&sql, "))");
	b->nomem = b->nomem || buf_error(&sql) != OK;
	b->spelled[target].set_by_update = b->out->sets = true;
	r = build_reason(
		b, CATALOG_WHY_TRIGGER,
		(events & SQL_ON_INSERT ? ON_DELETE_UNDONE : 0u) |
			(events & SQL_ON_UPDATE ? ON_UPDATE_UNDONE : 0u),
		"trigger %.*s would give an affected row another %.*s when it is written back",
		TEXT(name), SPAN(b->columns[target].name));
	r->columns = sources;
	r->check = CATALOG_BEFORE;
	r->rows = buf_bytes(&sql);
	r->remedy = BYTES(
		"bring that column up to date outside global transactions");
	return true;
}

static int judge_trigger(struct build *b, const struct db_result *r, size_t row)
{
	struct value name = db_value(r, row, TRIGGER);
	struct value symbol = db_value(r, row, BUILT_IN);
	struct bytes text = db_value(r, row, DEFINITION).data;
	struct bytes arguments = db_value(r, row, ARGUMENTS).data;
	struct sql_trigger_def def;
	struct buf body;
	int rc;

	if (value_is(symbol, "suppress_redundant_updates_trigger")) {
		b->out->skips_unchanged = true;
		return OK;
	}
	if (value_starts(symbol, "tsvector_update_trigger_by")) {
		rc = sql_trigger_def_read(&def, b->arena, SQL_POSTGRES, text);
		if (rc == E_NOMEM)
			return rc;
		if (rc == OK &&
		    judge_search_trigger(b, name, def.events, arguments,
					 value_contains(symbol, "bycolumn")))
			return OK;
	}
	buf_init(&body, &b->arena->as_mem);
	buf_put(&body, db_value(r, row, BODY).data);
	if (value_is(symbol,
		     "moddatetime")) { /* of the extension of that name */
		buf_put_text(&body, "BEGIN NEW.");
		quote_name(&body, DIALECT_POSTGRES, next_argument(&arguments));
		buf_put_text(&body, " := now(); RETURN NEW; END");
	}
	return buf_error(&body) == OK
		       ? build_trigger_text(b, name, text, buf_bytes(&body))
		       : E_NOMEM;
}

static int judge_rules(struct build *b, struct bytes oid)
{
	struct db_result r;
	int rc = build_query(b, about_rules, &oid, 1, &r);

	for (size_t i = 0; rc == OK && i < r.n_rows; i++) {
		struct value type = db_value(&r, i, 1);
		unsigned events = ON_WRITE;

		if (value_is(type, "2"))
			events = ON_UPDATE | ON_UPDATE_UNDONE;
		else if (value_is(type, "3"))
			events = ON_INSERT | ON_DELETE_UNDONE;
		else if (value_is(type, "4"))
			events = ON_DELETE | ON_INSERT_UNDONE;
		build_reason(b, CATALOG_WHY_RULE, events,
			     "rule %.*s rewrites statements",
			     TEXT(db_value(&r, i, 0)));
	}
	return rc;
}

/* ---- stored expressions ---- */

static bool *flag_of(struct build *b, struct value column)
{
	bool *flags = build_no_flags(b);

	if (flags)
		flags[build_find(b, column.data)] = true;
	return flags;
}

static unsigned events_of(struct value use)
{
	if (value_is(use, "D"))
		return ON_INSERT | ON_UPDATE;
	if (value_is(use, "R"))
		return ON_INSERT | ON_UPDATE | ON_UPDATE_UNDONE |
		       ON_DELETE_UNDONE;
	if (value_is(use, "a"))
		return ON_INSERT | ON_DELETE_UNDONE;
	if (value_is(use, "d"))
		return ON_DELETE | ON_INSERT_UNDONE;
	/* Images are read FOR UPDATE, which applies an UPDATE policy, too. */
	return ON_WRITE;
}

static int judge_expressions(struct build *b, const struct db_result *r,
			     struct function_search *s)
{
	for (size_t i = 0; i < r->n_rows; i++) {
		struct value use = db_value(r, i, USE),
			     name = db_value(r, i, NAME);
		struct catalog_reason *reason;
		int rc = function_search_oids(s, db_value(r, i, FUNCTION).data,
					      db_value(r, i, RELATIONS).data);

		if (rc != OK)
			return rc;
		if (!s->found)
			continue;
		reason = build_reason(
			b, CATALOG_WHY_FUNCTION, events_of(use),
			"%.*s %.*s calls the function %.*s, which may change rows that cannot be undone",
			TEXT(db_value(r, i, KIND)),
			TEXT(db_value(r, i, OBJECT)),
			SPAN(name.data.len ? name.data : s->name));
		reason->function_schema = db_value(r, i, SCHEMA).data;
		reason->function = name.data;
		if (!name.data
			     .len) /* through a view, which may call others, too */
			reason->remedy = BYTES(
				"declare the function read-only, or pass the table to treaty_at_trust_table()" TRUST_COST);
		if (!value_is(use, "D"))
			continue;
		reason->by_default = true;
		reason->columns = flag_of(b, db_value(r, i, OBJECT));
		reason->remedy = BYTES(
			"give the column a value, or pass the function to treaty_at_trust_function()" TRUST_COST);
	}
	return OK;
}

/* The undo casts an old value to the domain, which checks it. */
static void judge_not_valid(struct build *b, const struct db_result *r,
			    size_t row)
{
	struct value column = db_value(r, row, COLUMN);
	struct catalog_reason *reason = build_reason(
		b, CATALOG_WHY_NOT_VALID, ON_UPDATE_UNDONE | ON_DELETE_UNDONE,
		"a value of column %.*s may break a NOT VALID check of its domain and could not be written back",
		TEXT(column));
	struct buf sql;

	reason->columns = flag_of(b, column);
	if (!value_is(db_value(r, row, DIRECT), "t"))
		return;
	buf_init(&sql, &b->arena->as_mem);
	buf_printf(&sql, "(SELECT NOT (%.*s) FROM (SELECT ",
		   TEXT(db_value(r, row, NOT_VALID)));
	quote_name(&sql, DIALECT_POSTGRES, column.data);
	buf_put_text(&sql, " AS value) treaty_domain)");
	b->nomem = b->nomem || buf_error(&sql) != OK;
	reason->check = CATALOG_BEFORE;
	reason->rows = buf_bytes(&sql);
}

static int judge_domains(struct build *b, struct bytes oid,
			 struct pg_outside *outside)
{
	struct bytes params[2] = { oid };
	struct db_result r;
	int rc = build_query(b, about_domains, &oid, 1, &r);

	if (rc != OK || r.n_rows == 0)
		return rc;
	for (size_t i = 0; i < r.n_rows; i = build_group_end(&r, i))
		buf_printf(&outside->domains, ",%.*s",
			   TEXT(db_value(&r, i, DOMAIN)));
	for (size_t i = 0; i < r.n_rows; i++)
		if (db_value(&r, i, NOT_VALID).data.len > 0)
			judge_not_valid(b, &r, i);
	params[1] = buf_bytes(&outside->domains);
	rc = buf_error(&outside->domains);
	if (rc == OK)
		rc = build_query(b, about_domain_expressions, params, 2, &r);
	return rc == OK ? judge_expressions(b, &r, &outside->search) : rc;
}

int pg_judge_code(struct build *b, struct bytes oid, struct pg_outside *outside)
{
	struct db_result r;
	int rc = build_query(b, about_triggers, &oid, 1, &r);

	for (size_t i = 0; rc == OK && i < r.n_rows; i++) {
		buf_printf(&outside->search.functions, ",%.*s",
			   TEXT(db_value(&r, i, TRIGGER_FUNCTION)));
		buf_printf(&outside->versions, ",%.*s",
			   TEXT(db_value(&r, i, VERSION)));
		rc = judge_trigger(b, &r, i);
	}
	if (rc == OK)
		rc = buf_error(&outside->search.functions);
	if (rc == OK)
		rc = judge_rules(b, oid);
	if (rc == OK)
		rc = build_query(b, about_expressions, &oid, 1, &r);
	if (rc == OK)
		rc = judge_expressions(b, &r, &outside->search);
	return rc == OK && outside->user_types ? judge_domains(b, oid, outside)
					       : rc;
}

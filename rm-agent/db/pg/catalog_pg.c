#include "rm-agent/db/pg/catalog_pg.h"

#include "rm-agent/db/pg/pg.h"
#include "undo/quote.h"

/* $1 schema or "", $2 name: as the session's search_path finds it. */
#define TABLE_OID                                                              \
	"pg_catalog.to_regclass(CASE WHEN $1 = '' THEN ''"                     \
	" ELSE pg_catalog.quote_ident($1) || '.' END"                          \
	" || pg_catalog.quote_ident($2))"

static const char about_table[] =
	"SELECT c.oid, n.nspname, c.relname, c.relkind, c.relpersistence,"
	" c.relispartition, EXISTS (SELECT FROM pg_catalog.pg_inherits i"
	" WHERE i.inhparent = c.oid), EXISTS (SELECT"
	" FROM pg_catalog.pg_partition_tree(c.oid) p"
	" JOIN pg_catalog.pg_class f ON f.oid = p.relid AND f.relkind = 'f'),"
	" c.relrowsecurity, (SELECT pg_catalog.string_agg("
	"'(' || pg_catalog.pg_get_expr(k.conbin, k.conrelid) || ')', ' AND ')"
	" FROM pg_catalog.pg_constraint k WHERE k.conrelid = c.oid"
	" AND k.contype = 'c' AND NOT k.convalidated)"
	" FROM pg_catalog.pg_class c"
	" JOIN pg_catalog.pg_namespace n ON n.oid = c.relnamespace"
	" WHERE c.oid = " TABLE_OID;

/* quote_ident() and its like quote every name where the session says
 * quote_all_identifiers = on; what is compared later must not depend on it. */
#define QUOTED(name)                                                           \
	"CASE WHEN " name " COLLATE \"C\" ~ '^[a-z_][a-z0-9_]*$'"              \
	" AND NOT EXISTS (SELECT FROM pg_catalog.pg_get_keywords() w"          \
	" WHERE w.word = " name " AND w.catcode <> 'U') THEN " name            \
	"::pg_catalog.text ELSE '\"' || pg_catalog.replace(" name              \
	", '\"', '\"\"') || '\"' END"
#define TYPE_SCHEMA QUOTED("tn.nspname")
#define TYPE_NAME   QUOTED("t.typname")
#define DEFAULT     "pg_catalog.pg_get_expr(d.adbin, d.adrelid)"

/* A type outside of pg_catalog is named with its schema, because whoever reads
 * the name later has another search_path. Of those inside "char" needs its
 * quotes, and "bit" without a length: without them it has one bit. */
static const char about_columns[] =
	"SELECT a.attname, CASE WHEN tn.nspname <> 'pg_catalog'"
	" THEN " TYPE_SCHEMA " || '.' || " TYPE_NAME " || "
	"coalesce(pg_catalog.substring("
	"pg_catalog.format_type(a.atttypid, a.atttypmod), '[(][^)]*[)]$'), '')"
	" WHEN t.typname IN ('char', '_char', 'bit', '_bit')"
	" THEN pg_catalog.format_type(a.atttypid, a.atttypmod)"
	" ELSE pg_catalog.replace("
	"pg_catalog.format_type(a.atttypid, a.atttypmod), '\"', '')"
	" END, a.atttypid, a.attnotnull, a.attgenerated <> '',"
	" a.attidentity::pg_catalog.text, "
	"coalesce(pg_catalog.replace(" DEFAULT ", '\"', ''),"
	" ''), a.atttypmod, t.typname, coalesce(co.collisdeterministic, true)"
	" FROM pg_catalog.pg_attribute a"
	" JOIN pg_catalog.pg_type t ON t.oid = a.atttypid"
	" JOIN pg_catalog.pg_namespace tn ON tn.oid = t.typnamespace"
	" LEFT JOIN pg_catalog.pg_attrdef d"
	" ON d.adrelid = a.attrelid AND d.adnum = a.attnum"
	" LEFT JOIN pg_catalog.pg_collation co ON co.oid = a.attcollation"
	" WHERE a.attrelid = $1::pg_catalog.oid AND a.attnum > 0"
	" AND NOT a.attisdropped ORDER BY a.attnum";

/* Unique indexes over whole columns; the last says whether one holds at once and
 * for all rows. */
static const char about_keys[] =
	"SELECT i.indexrelid, a.attname, a.attnotnull,"
	" coalesce(co.collisdeterministic, true),"
	" i.indimmediate AND i.indpred IS NULL FROM pg_catalog.pg_index i, LATERAL ROWS FROM ("
	"pg_catalog.unnest(i.indkey::pg_catalog.int2[]),"
	" pg_catalog.unnest(i.indcollation::pg_catalog.oid[]))"
	" WITH ORDINALITY k(att, coll, ord)"
	" JOIN pg_catalog.pg_attribute a ON a.attnum = k.att"
	" LEFT JOIN pg_catalog.pg_collation co ON co.oid = k.coll"
	" WHERE i.indrelid = $1::pg_catalog.oid AND a.attrelid = i.indrelid"
	" AND i.indisunique AND i.indisvalid AND i.indexprs IS NULL"
	" AND k.ord <= i.indnkeyatts"
	" ORDER BY NOT i.indisprimary, i.indnkeyatts, i.indexrelid, k.ord";

/* Functions of pg_catalog change the row itself only, which images see. The text
 * is that of a function in plpgsql that runs for each row before it is written,
 * unless the trigger's own condition calls another one. */
static const char about_triggers[] =
	"SELECT DISTINCT g.tgname, g.tgtype, CASE WHEN g.tgtype & 67 = 3"
	" AND l.lanname = 'plpgsql' AND NOT EXISTS (SELECT"
	" FROM pg_catalog.pg_depend d WHERE d.objid = g.oid"
	" AND d.classid = 'pg_catalog.pg_trigger'::pg_catalog.regclass"
	" AND d.refclassid = 'pg_catalog.pg_proc'::pg_catalog.regclass"
	" AND d.refobjid <> g.tgfoid) THEN p.prosrc ELSE '' END,"
	" g.tgqual IS NOT NULL OR g.tgattr::pg_catalog.text <> ''"
	" FROM pg_catalog.pg_trigger g"
	" JOIN pg_catalog.pg_proc p ON p.oid = g.tgfoid"
	" JOIN pg_catalog.pg_language l ON l.oid = p.prolang"
	" JOIN pg_catalog.pg_namespace n ON n.oid = p.pronamespace"
	" WHERE (g.tgrelid = $1::pg_catalog.oid OR g.tgrelid IN (SELECT t.relid"
	" FROM pg_catalog.pg_partition_tree($1::pg_catalog.oid) t))"
	" AND NOT g.tgisinternal AND g.tgenabled IN ('O', 'A')"
	" AND n.nspname <> 'pg_catalog' ORDER BY g.tgname";

/* clang-format off */
/* Seen from both ends; see build_links(). Catalog columns that not every
 * supported version has are read through to_jsonb(). */
static const char about_foreign_keys[] =
	"SELECT f.oid || l.refers::pg_catalog.text, f.conname, l.refers,"
	" n.nspname, r.relname, t.attname, o.attname,"
	" f.confdeltype::pg_catalog.text, f.confupdtype::pg_catalog.text,"
	" f.convalidated OR NOT pg_catalog.has_table_privilege(r.oid, 'SELECT'),"
	" f.condeferrable, coalesce(nullif(pg_catalog.to_jsonb(f) -> 'confdelsetcols',"
	" 'null') @> pg_catalog.to_jsonb(f.conkey[k.ord]), true)"
	" FROM pg_catalog.pg_constraint f CROSS JOIN LATERAL (VALUES"
	" (true, f.conrelid, f.conkey, f.confrelid, f.confkey),"
	" (false, f.confrelid, f.confkey, f.conrelid, f.conkey))"
	" l(refers, here, ours, there, theirs)"
	" CROSS JOIN LATERAL ROWS FROM (pg_catalog.unnest(l.ours),"
	" pg_catalog.unnest(l.theirs)) WITH ORDINALITY k(our, their, ord)"
	" JOIN pg_catalog.pg_class r ON r.oid = coalesce("
	"pg_catalog.pg_partition_root(l.there)::pg_catalog.oid, l.there)"
	" JOIN pg_catalog.pg_namespace n ON n.oid = r.relnamespace"
	" JOIN pg_catalog.pg_attribute o"
	" ON o.attrelid = l.here AND o.attnum = k.our"
	" JOIN pg_catalog.pg_attribute t"
	" ON t.attrelid = l.there AND t.attnum = k.their"
	" WHERE f.contype = 'f' AND f.conparentid = 0"
	" AND (f.conrelid = ANY " THE_TREE " OR f.confrelid = ANY " THE_TREE ")"
	" AND l.here = ANY " THE_TREE
	" AND pg_catalog.to_jsonb(f) ->> 'conenforced' IS DISTINCT FROM 'false'"
	" ORDER BY l.refers, f.conname, f.oid, k.ord";
/* clang-format on */

static const char about_rules[] =
	"SELECT r.rulename, r.ev_type FROM pg_catalog.pg_rewrite r"
	" WHERE r.ev_class = $1::pg_catalog.oid AND r.ev_type <> '1'"
	" AND r.ev_enabled <> 'D' ORDER BY r.rulename";

/*
 * The xmin of a catalog row changes with every ALTER and not with ANALYZE. That of
 * pg_class changes with TRUNCATE and VACUUM FULL, too, which leave the table as it
 * is described, so of that row the values themselves are compared. This is asked
 * in each transaction, so it leaves out what pg_class says is not there: its flags
 * are set with the first index, trigger or rule, its count with each check.
 * Foreign keys show by their triggers, also those of other tables that refer to
 * this one; but before PostgreSQL 15 a partitioned table has none.
 */
static const char probe_head[] =
	"SELECT pg_catalog.concat_ws('/', c.oid, c.relnamespace, c.relowner,"
	" c.relkind, c.relpersistence, c.relispartition, c.relhassubclass,"
	" c.relrowsecurity, c.relforcerowsecurity, c.relnatts, c.relchecks, '') ||"
	" pg_catalog.concat("
	" ARRAY(SELECT a.xmin FROM pg_catalog.pg_attribute a"
	" WHERE a.attrelid = c.oid AND a.attnum > 0 ORDER BY a.attnum), '/',"
	" CASE WHEN c.relhasindex THEN ARRAY(SELECT i.xmin"
	" FROM pg_catalog.pg_index i WHERE i.indrelid = c.oid"
	" ORDER BY i.indexrelid) END, '/',"
	" CASE WHEN c.relhastriggers THEN ARRAY(SELECT g.xmin::pg_catalog.text"
	" || '.' || p.xmin::pg_catalog.text FROM pg_catalog.pg_trigger g"
	" JOIN pg_catalog.pg_proc p ON p.oid = g.tgfoid"
	" WHERE g.tgrelid = c.oid ORDER BY g.oid) END, '/',"
	" CASE WHEN c.relhasrules THEN ARRAY(SELECT r.xmin"
	" FROM pg_catalog.pg_rewrite r WHERE r.ev_class = c.oid"
	" ORDER BY r.oid) END, '/', ";
static const char probe_constraints[] =
	"CASE WHEN c.relchecks > 0 OR c.relhastriggers THEN"
	" ARRAY(SELECT f.xmin FROM pg_catalog.pg_constraint f"
	" WHERE f.conrelid = c.oid ORDER BY f.oid) END";
static const char probe_all_constraints[] =
	"ARRAY(SELECT f.xmin FROM pg_catalog.pg_constraint f"
	" WHERE f.conrelid = c.oid OR f.confrelid = c.oid ORDER BY f.oid)";
static const char probe_tail[] =
	") FROM pg_catalog.pg_class c WHERE c.oid = pg_catalog.to_regclass(";

static void put_literal(struct buf *out, struct bytes text)
{
	/* E'': whatever standard_conforming_strings says. */
	buf_put_text(out, "E'");
	for (size_t i = 0; i < text.len; i++) {
		if (text.data[i] == '\'' || text.data[i] == '\\')
			buf_put_u8(out, text.data[i]);
		buf_put_u8(out, text.data[i]);
	}
	buf_put_char(out, '\'');
}

/* An expression for it. */
static void put_name(struct buf *sql, struct bytes schema, struct bytes name)
{
	if (schema.len > 0) {
		buf_put_text(sql, "pg_catalog.quote_ident(");
		put_literal(sql, schema);
		buf_put_text(sql, ") || '.' || ");
	}
	buf_put_text(sql, "pg_catalog.quote_ident(");
	put_literal(sql, name);
	buf_put_char(sql, ')');
}

/* By the name as it was asked for, so that a change of search_path or another
 * table of that name shows, too. */
static int make_probe(struct build *b, struct bytes schema, struct bytes name)
{
	struct buf sql;

	buf_init(&sql, &b->arena->as_mem);
	buf_put_text(&sql, probe_head);
	buf_put_text(&sql, b->out->partitioned ? probe_all_constraints
					       : probe_constraints);
	buf_put_text(&sql, probe_tail);
	put_name(&sql, schema, name);
	buf_put_char(&sql, ')');
	b->out->probe_sql = buf_bytes(&sql);
	return buf_error(&sql);
}

/*
 * When PostgreSQL uses a prepared statement again and a table in it has changed, it
 * reads the text anew, and with it a constant 'now'. What the table's triggers call
 * may change without it, and a table of the same name may come to stand before
 * it in search_path; hence the oid.
 */
static int make_glance(struct build *b, struct bytes schema, struct bytes name)
{
	struct pg_db *p = pg_of(b->db);
	struct buf sql;
	int rc = pg_kept_look(p);

	if (rc != OK || !p->keeps || b->out->partitioned ||
	    b->out->row_security || build_is_refused(b))
		return rc;
	buf_init(&sql, &b->arena->as_mem);
	buf_put_text(
		&sql,
		"SELECT pg_catalog.concat_ws('/', pg_catalog.to_regclass(");
	put_name(&sql, schema, name);
	buf_put_text(&sql, ")::pg_catalog.oid, pg_catalog.timestamptz 'now', "
			   "pg_catalog.timestamptz 'now' = pg_catalog.now()) "
			   "WHERE NOT EXISTS (SELECT FROM ");
	quote_table(&sql, DIALECT_POSTGRES, schema, name);
	buf_put_text(&sql, " WHERE false)");
	b->out->glance_sql = buf_bytes(&sql);
	return buf_error(&sql);
}

static void judge_table(struct build *b, const struct db_result *r)
{
	char kind = (char)*db_value(r, 0, 3).data.data;
	char persistence = (char)*db_value(r, 0, 4).data.data;

	b->out->partitioned = kind == 'p';
	b->out->row_security = value_is(db_value(r, 0, 8), "t");
	b->out->unproven = db_value(r, 0, 9).data;
	b->out->temporary = persistence == 't';
	if (kind == 'v' || kind == 'm')
		build_remedy(b,
			     build_reason(b, CATALOG_WHY_NOT_A_TABLE, ON_ALL,
					  "the target is a view"),
			     "write to its base tables");
	else if (kind == 'f')
		build_remedy(b,
			     build_reason(b, CATALOG_WHY_NOT_A_TABLE, ON_ALL,
					  "the target is a foreign table"),
			     "its rows are in another database");
	else if (kind != 'r' && kind != 'p')
		build_reason(b, CATALOG_WHY_NOT_A_TABLE, ON_ALL,
			     "the target is not a table");
	if (persistence == 't')
		build_reason(
			b, CATALOG_WHY_STORAGE, ON_ALL,
			"the table is temporary, so no other session could undo a change to it");
	if (persistence == 'u')
		build_reason(b, CATALOG_WHY_STORAGE, ON_ALL,
			     "the table is unlogged: a crash empties it");
	if (value_is(db_value(r, 0, 5), "t"))
		build_remedy(
			b,
			build_reason(b, CATALOG_WHY_PARTITION, ON_ALL,
				     "the target is a partition"),
			"write through the partitioned table, so that each row has one lock key");
	if (kind == 'r' && value_is(db_value(r, 0, 6), "t"))
		build_reason(b, CATALOG_WHY_INHERITANCE, ON_ALL,
			     "other tables inherit from this table");
	if (value_is(db_value(r, 0, 7), "t"))
		build_reason(b, CATALOG_WHY_NOT_A_TABLE, ON_ALL,
			     "some partitions of the table are foreign tables");
	if (value_is(db_value(r, 0, 1), "pg_catalog") ||
	    value_is(db_value(r, 0, 1), "information_schema"))
		build_reason(b, CATALOG_WHY_NOT_A_TABLE, ON_ALL,
			     "the target is a system table");
}

/* The type under domains. */
static int base_type(struct pg_db *p, uint32_t oid, const struct pg_type **out)
{
	int rc = pg_type_find(p, oid, out);

	while (rc == OK && (*out)->shape == PG_DOMAIN)
		rc = pg_type_find(p, (*out)->element, out);
	return rc;
}

/* Whether only the server can spell it, looking into arrays and ranges. */
static int is_opaque(struct pg_db *p, const struct pg_type *t, bool *opaque)
{
	int rc = OK;

	while (rc == OK && t->element != 0)
		rc = pg_type_find(p, t->element, &t);
	*opaque = t->shape == PG_OPAQUE;
	return rc;
}

static int read_column(struct build *b, const struct db_result *r, size_t i)
{
	struct pg_db *p = pg_of(b->db);
	uint32_t oid = (uint32_t)value_number(db_value(r, i, 2));
	struct value identity = db_value(r, i, 5);
	const struct pg_type *t;
	const char *as;
	struct buf read;
	bool opaque;
	int rc = base_type(p, oid, &t);

	if (rc == OK)
		rc = is_opaque(p, t, &opaque);
	if (rc != OK)
		return rc;
	b->columns[i] = (struct column){
		.name = db_value(r, i, 0).data,
		.type = db_value(r, i, 1).data,
		.class = pg_class(t->oid),
		.nullable = !value_is(db_value(r, i, 3), "t"),
		.generated = value_is(db_value(r, i, 4), "t"),
		.always_identity = value_is(identity, "a"),
		.auto_increment = identity.data.len > 0 ||
				  value_starts(db_value(r, i, 6), "nextval("),
	};
	if (opaque)
		b->spelled[i].read = BYTES("%C::pg_catalog.text");
	as = column_read_as(DIALECT_POSTGRES, &b->columns[i]);
	if (!*as)
		return OK;
	buf_init(&read, &b->arena->as_mem);
	buf_printf(&read, "%%C%s", as);
	b->spelled[i].read = buf_bytes(&read);
	return buf_error(&read);
}

/* Types whose equal values have one spelling need no lock text. What equality
 * means for the others is not known here: then all rows share one lock, which
 * is slow and safe. */
static const char *lock_of(const struct pg_type *base, struct value typname,
			   bool deterministic, struct value typmod)
{
	static const struct {
		const char *name, *lock;
	} known[] = {
		{ "numeric", "pg_catalog.trim_scale(%C)::pg_catalog.text" },
		{ "real", "(%C + 0::pg_catalog.float8)" }, /* -0 = 0 */
		{ "double precision", "(%C + 0::pg_catalog.float8)" },
		{ "interval", "pg_catalog.justify_interval(%C)" },
	};
	static const char coarse[] = "'*'::pg_catalog.text";

	if (value_is(typname, "citext"))
		return "pg_catalog.lower(%C::pg_catalog.text)";
	if (!deterministic)
		return coarse;
	for (size_t i = 0; i < ARRAY_LEN(known); i++)
		if (strcmp(base->name, known[i].name) == 0)
			return known[i].lock;
	if (strcmp(base->name, "character") == 0 && value_is(typmod, "-1"))
		return "%C::pg_catalog.text";
	if (strcmp(base->name, "jsonb") == 0)
		return coarse; /* 1.0 = 1.00 inside */
	return base->shape == PG_SCALAR || base->shape == PG_TEXT ? NULL
								  : coarse;
}

static int read_key(struct build *b, const struct db_result *columns,
		    const struct db_result *keys, size_t first, size_t n)
{
	for (size_t i = first; i < first + n; i++) {
		size_t at = build_find(b, db_value(keys, i, 1).data);
		const struct pg_type *base;
		const char *lock;
		int rc;

		REQUIRE(at < b->table->n_columns);
		rc = base_type(pg_of(b->db),
			       (uint32_t)value_number(db_value(columns, at, 2)),
			       &base);
		if (rc != OK)
			return rc;
		lock = lock_of(base, db_value(columns, at, 8),
			       value_is(db_value(keys, i, 3), "t"),
			       db_value(columns, at, 7));
		if (lock)
			build_fold(b, at, lock);
		b->key[i - first] = at;
	}
	b->table->n_key = n;
	return OK;
}

static int spell_locks(struct build *b, const struct db_result *columns)
{
	for (size_t i = 0; i < b->table->n_columns; i++) {
		const struct pg_type *base;
		const char *lock;
		int rc;

		if (b->columns[i].folds || !build_is_constrained(b, i))
			continue;
		rc = base_type(pg_of(b->db),
			       (uint32_t)value_number(db_value(columns, i, 2)),
			       &base);
		if (rc != OK)
			return rc;
		lock = lock_of(base, db_value(columns, i, 8),
			       value_is(db_value(columns, i, 9), "t"),
			       db_value(columns, i, 7));
		if (lock)
			b->spelled[i].lock = bytes_of(lock);
	}
	return OK;
}

static int choose_key(struct build *b, const struct db_result *columns,
		      struct bytes oid)
{
	struct db_result r;
	int rc = build_query(b, about_keys, &oid, 1, &r);

	for (size_t i = 0, n; rc == OK && i < r.n_rows; i += n) {
		bool usable = value_is(db_value(&r, i, 4), "t");

		for (n = 0; i + n < r.n_rows &&
			    bytes_equal(db_value(&r, i + n, 0).data,
					db_value(&r, i, 0).data);
		     n++)
			usable =
				usable && value_is(db_value(&r, i + n, 2), "t");
		rc = build_unique(b, &r, i, i + n, 1);
		if (rc == OK && usable && b->table->n_key == 0)
			rc = read_key(b, columns, &r, i, n);
	}
	return rc;
}

static int judge_triggers(struct build *b, struct bytes oid, bool *any)
{
	struct db_result r;
	int rc = build_query(b, about_triggers, &oid, 1, &r);

	*any = rc != OK || r.n_rows > 0;
	for (size_t i = 0; rc == OK && i < r.n_rows; i++) {
		uint64_t type = value_number(db_value(&r, i, 1));

		rc = build_setter(b,
				  (type & 4 ? ON_INSERT : 0u) |
					  (type & 8 ? ON_DELETE : 0u) |
					  (type & 16 ? ON_UPDATE : 0u),
				  db_value(&r, i, 0), db_value(&r, i, 2).data,
				  value_is(db_value(&r, i, 3), "t"));
	}
	return rc;
}

static int read_foreign_keys(struct build *b, struct bytes oid)
{
	struct db_result r;
	int rc = build_query(b, about_foreign_keys, &oid, 1, &r);

	return rc == OK ? build_links(b, &r) : rc;
}

static int judge_rules(struct build *b, struct bytes oid)
{
	struct db_result r;
	int rc = build_query(b, about_rules, &oid, 1, &r);

	for (size_t i = 0; rc == OK && i < r.n_rows; i++) {
		struct value event = db_value(&r, i, 1);

		/* A view's INSTEAD rules are covered by its being a view. */
		build_reason(b, CATALOG_WHY_RULE,
			     value_is(event, "2")   ? ON_UPDATE
			     : value_is(event, "3") ? ON_INSERT
						    : ON_DELETE,
			     "rule %.*s rewrites statements",
			     TEXT(db_value(&r, i, 0)));
	}
	return rc;
}

int catalog_load_pg(struct build *b, struct bytes schema, struct bytes name)
{
	struct bytes names[] = { schema, name }, oid;
	struct db_result r = { 0 }, columns = { 0 };
	bool triggers = true;
	int rc = build_query(b, about_table, names, 2, &r);

	if (rc == OK && r.n_rows == 0)
		return E_NOTFOUND;
	if (rc != OK)
		return rc;
	oid = db_value(&r, 0, 0).data;
	b->table->schema = db_value(&r, 0, 1).data;
	b->table->name = db_value(&r, 0, 2).data;
	judge_table(b, &r);
	rc = make_probe(b, schema, name);
	if (rc != OK)
		return rc;
	rc = build_query(b, about_columns, &oid, 1, &columns);
	if (rc == OK)
		rc = build_columns(b, columns.n_rows);
	for (size_t i = 0; rc == OK && i < columns.n_rows; i++)
		rc = read_column(b, &columns, i);
	if (rc == OK)
		rc = choose_key(b, &columns, oid);
	if (rc == OK)
		rc = judge_triggers(b, oid, &triggers);
	if (rc == OK)
		rc = read_foreign_keys(b, oid);
	if (rc == OK)
		rc = spell_locks(b, &columns);
	if (rc == OK)
		rc = judge_rules(b, oid);
	return rc == OK && !triggers ? make_glance(b, schema, name) : rc;
}

#include "rm-agent/db/pg/catalog_pg.h"

#include "rm-agent/db/pg/pg.h"
#include "undo/quote.h"

/* clang-format off */

/* PostgreSQL 18 has NOT NULL … NOT VALID, and sets attnotnull for it. */
#define NOT_NULL(a) \
	"(" a ".attnotnull AND NOT EXISTS (SELECT FROM pg_catalog.pg_constraint nn" \
	" WHERE nn.conrelid = " a ".attrelid AND nn.contype = 'n' AND NOT nn.convalidated" \
	" AND nn.conkey[1] = " a ".attnum))"

/* The constraints that old rows may break, as one condition. A partition's own
 * hold only for its rows. */
#define NOT_VALID \
	"(SELECT pg_catalog.string_agg('(' || CASE WHEN k.conrelid = c.oid THEN ''" \
	" ELSE pg_catalog.format('tableoid <> ALL (%L) OR ', " TREE_OF("k.conrelid") ") END" \
	" || CASE WHEN k.contype = 'n' THEN (SELECT 'pg_catalog.num_nulls('" \
	" || pg_catalog.quote_ident(a.attname) || ') = 0' FROM pg_catalog.pg_attribute a" \
	" WHERE a.attrelid = k.conrelid AND a.attnum = k.conkey[1])" \
	" ELSE pg_catalog.pg_get_expr(k.conbin, k.conrelid) END || ')', ' AND ')" \
	" FROM pg_catalog.pg_constraint k WHERE k.conrelid = ANY " TREE_OF("c.oid") \
	" AND (k.conrelid = c.oid OR k.conislocal) AND k.contype IN ('c', 'n')" \
	" AND NOT k.convalidated" \
	" AND pg_catalog.to_jsonb(k) ->> 'conenforced' IS DISTINCT FROM 'false')"

/* clang-format on */

static const char about_table[] =
	"SELECT c.oid, n.nspname, c.relname, c.relkind, c.relpersistence,"
	" c.relispartition, EXISTS (SELECT FROM pg_catalog.pg_inherits i"
	" WHERE i.inhparent = c.oid), EXISTS (SELECT"
	" FROM pg_catalog.pg_partition_tree(c.oid) p"
	" JOIN pg_catalog.pg_class f ON f.oid = p.relid AND f.relkind = 'f'),"
	" c.relrowsecurity, " NOT_VALID ", EXISTS (SELECT"
	" FROM pg_catalog.pg_partition_tree(c.oid) p JOIN pg_catalog.pg_class u"
	" ON u.oid = p.relid AND p.level > 0 AND u.relpersistence = 'u'),"
	" pg_catalog.array_to_string(ARRAY(SELECT p.relid::pg_catalog.oid"
	" FROM pg_catalog.pg_partition_tree(c.oid) p WHERE p.level > 0), ','),"
	" c.relnatts"
	" FROM pg_catalog.pg_class c"
	" JOIN pg_catalog.pg_namespace n ON n.oid = c.relnamespace"
	" WHERE c.oid = " PG_TABLE_OID;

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

/* clang-format off */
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
	" END, a.atttypid, " NOT_NULL("a") ", a.attgenerated <> '',"
	" a.attidentity::pg_catalog.text, "
	"coalesce(pg_catalog.replace(" DEFAULT ", '\"', ''),"
	" ''), a.atttypmod, t.typname, coalesce(co.collisdeterministic, true),"
	" a.attnum, CASE WHEN a.attnotnull AND NOT a.atthasdef AND a.attidentity = ''"
	" AND t.typdefault IS NULL"
	" THEN pg_catalog.array_to_string(a.attmissingval, '') END"
	" FROM pg_catalog.pg_attribute a"
	" JOIN pg_catalog.pg_type t ON t.oid = a.atttypid"
	" JOIN pg_catalog.pg_namespace tn ON tn.oid = t.typnamespace"
	" LEFT JOIN pg_catalog.pg_attrdef d"
	" ON d.adrelid = a.attrelid AND d.adnum = a.attnum"
	" LEFT JOIN pg_catalog.pg_collation co ON co.oid = a.attcollation"
	" WHERE a.attrelid = $1::pg_catalog.oid AND a.attnum > 0"
	" AND NOT a.attisdropped ORDER BY a.attnum";

/* Unique indexes over whole columns; the fifth column says whether one holds at once and
 * for all rows. */
static const char about_keys[] =
	"SELECT i.indexrelid, a.attname, " NOT_NULL("a") ","
	" coalesce(co.collisdeterministic, true),"
	" i.indimmediate AND i.indpred IS NULL, i.indisprimary AND NOT i.indimmediate"
	" FROM pg_catalog.pg_index i, LATERAL ROWS FROM ("
	"pg_catalog.unnest(i.indkey::pg_catalog.int2[]),"
	" pg_catalog.unnest(i.indcollation::pg_catalog.oid[]))"
	" WITH ORDINALITY k(att, coll, ord)"
	" JOIN pg_catalog.pg_attribute a ON a.attnum = k.att"
	" LEFT JOIN pg_catalog.pg_collation co ON co.oid = k.coll"
	" WHERE i.indrelid = $1::pg_catalog.oid AND a.attrelid = i.indrelid"
	" AND i.indisunique AND i.indisvalid AND i.indexprs IS NULL"
	" AND k.ord <= i.indnkeyatts"
	" ORDER BY NOT i.indisprimary, i.indnkeyatts, i.indexrelid, k.ord";
/* clang-format on */

/* clang-format off */
/* Seen from both ends; see build_links(). Catalog columns that not every
 * supported version has are read through to_jsonb(). */
static const char about_foreign_keys[] =
	"SELECT f.oid || l.refers::pg_catalog.text, f.conname, l.refers,"
	" n.nspname, r.relname, t.attname, o.attname,"
	" f.confdeltype::pg_catalog.text, f.confupdtype::pg_catalog.text,"
	" f.convalidated OR NOT pg_catalog.has_table_privilege(r.oid, 'SELECT'),"
	" f.condeferrable, coalesce(nullif(pg_catalog.to_jsonb(f) -> 'confdelsetcols',"
	" 'null') @> pg_catalog.to_jsonb(f.conkey[k.ord]), true),"
	" CASE WHEN pg_catalog.pg_partition_root(l.here) <> l.here THEN l.here END,"
	" nullif(l.there, r.oid)"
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
	if (value_is(db_value(r, 0, 10), "t"))
		build_reason(
			b, CATALOG_WHY_STORAGE, ON_ALL,
			"some partitions of the table are unlogged: a crash empties them");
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

/* The driver cannot look a type up in the middle of a pipeline. */
int catalog_adopt_pg(struct db *db, const struct catalog_table *t)
{
	int rc = OK;

	for (size_t i = 0; rc == OK && i < t->table->n_columns; i++) {
		const struct pg_type *type;
		bool opaque;

		rc = base_type(pg_of(db), t->columns[i].type_oid, &type);
		if (rc == OK)
			rc = is_opaque(pg_of(db), type, &opaque);
	}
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
	b->spelled[i].type_oid = oid;
	b->spelled[i].number = value_number(db_value(r, i, 10));
	if (db_value(r, i, 11).type != VALUE_NULL &&
	    b->columns[i].class != VALUE_BYTES)
		b->spelled[i].backfill =
			(struct value){ b->columns[i].class,
					db_value(r, i, 11).data };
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

		if (at == b->table->n_columns)
			return driver_fail(
				b->db, E_AGAIN, DB_STALE, "", 0,
				"the table's definition has just changed");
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
		b->deferrable_key |= value_is(db_value(&r, i, 5), "t");
		rc = build_unique(b, &r, i, i + n, 1);
		if (rc == OK && usable && b->table->n_key == 0)
			rc = read_key(b, columns, &r, i, n);
	}
	return rc;
}

static int read_foreign_keys(struct build *b, struct bytes oid)
{
	struct db_result r;
	int rc = build_query(b, about_foreign_keys, &oid, 1, &r);

	return rc == OK ? build_links(b, &r) : rc;
}

/* Whether policies apply to this user, and which parents of NOT VALID foreign keys it can read. */
static const char about_rights[] =
	"SELECT pg_catalog.concat((SELECT pg_catalog.row_security_active(c.oid)"
	" FROM pg_catalog.pg_class c WHERE c.oid = " THE_TABLE
	" AND c.relrowsecurity),"
	" (SELECT pg_catalog.array_agg(pg_catalog.has_table_privilege(coalesce("
	"pg_catalog.pg_partition_root(f.confrelid)::pg_catalog.oid, f.confrelid), 'SELECT')"
	" ORDER BY f.oid) FROM pg_catalog.pg_constraint f WHERE f.contype = 'f'"
	" AND NOT f.convalidated AND f.conrelid = ANY " THE_TREE "))";

static int read_rights(struct build *b, struct bytes oid)
{
	struct db_result r;
	int rc = build_query(b, about_rights, &oid, 1, &r);

	if (rc == OK && db_value(&r, 0, 0).data.len > 0) {
		b->out->rights = db_value(&r, 0, 0).data;
		b->out->rights_sql = bytes_of(about_rights);
	}
	return rc;
}

#define FIRST_USER_OID 16384

int catalog_load_pg(struct build *b, struct bytes schema, struct bytes name)
{
	struct bytes names[] = { schema, name }, oid;
	struct db_result r = { 0 }, columns = { 0 };
	struct pg_outside outside = { .search = { .db = b->db,
						  .arena = b->arena } };
	int rc = pg_begin_probe(b, schema, name);

	if (rc == OK)
		rc = build_query(b, about_table, names, 2, &r);
	if (rc == OK && r.n_rows == 0)
		return E_NOTFOUND;
	if (rc != OK)
		return rc;
	oid = db_value(&r, 0, 0).data;
	b->table->schema = db_value(&r, 0, 1).data;
	b->table->name = db_value(&r, 0, 2).data;
	judge_table(b, &r);
	outside.partitions = db_value(&r, 0, 11).data;
	buf_init(&outside.search.functions, &b->arena->as_mem);
	buf_init(&outside.search.relations, &b->arena->as_mem);
	buf_init(&outside.versions, &b->arena->as_mem);
	outside.search.versions = &outside.versions;
	buf_init(&outside.domains, &b->arena->as_mem);
	rc = build_query(b, about_columns, &oid, 1, &columns);
	if (rc == OK)
		rc = build_columns(b, columns.n_rows);
	b->out->n_dropped = value_number(db_value(&r, 0, 12)) - columns.n_rows;
	for (size_t i = 0; rc == OK && i < columns.n_rows; i++) {
		rc = read_column(b, &columns, i);
		outside.user_types = outside.user_types ||
				     value_number(db_value(&columns, i, 2)) >=
					     FIRST_USER_OID;
	}
	if (rc == OK)
		rc = choose_key(b, &columns, oid);
	if (rc == OK && !b->shape_only)
		rc = read_rights(b, oid);
	if (rc == OK)
		rc = read_foreign_keys(b, oid);
	if (rc == OK)
		rc = spell_locks(b, &columns);
	if (rc != OK || b->shape_only)
		return rc;
	rc = pg_judge_code(b, oid, &outside);
	if (rc == OK)
		rc = pg_judge_unknown(b, oid);
	return rc == OK ? pg_make_probe(b, schema, name, &outside) : rc;
}

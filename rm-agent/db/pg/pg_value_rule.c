#include "rm-agent/db/value_rule.h"

/* Reads PostgreSQL's value rules, and its unique indexes over expressions. */

/* The table $1.$2 and its partitions, which may have constraints of their own. */
#define TREE                                                                   \
	"root AS (SELECT c.oid FROM pg_catalog.pg_class c"                     \
	" JOIN pg_catalog.pg_namespace n ON n.oid = c.relnamespace"            \
	" WHERE n.nspname = $1 AND c.relname = $2),"                           \
	" tree AS (SELECT oid FROM root UNION SELECT p.relid::pg_catalog.oid"  \
	" FROM root, pg_catalog.pg_partition_tree(root.oid) p)"

/* Their unique and exclusion indexes. One that is not valid yet may be enforced
 * already. Before PostgreSQL 15 there is no column indnullsnotdistinct. */
#define INDEXES                                                                \
	"ix AS (SELECT i.*, x.relname, coalesce(pg_catalog.to_jsonb(i)"        \
	" ->> 'indnullsnotdistinct' = 'true', false) AS nulls_equal"           \
	" FROM pg_catalog.pg_index i"                                          \
	" JOIN pg_catalog.pg_class x ON x.oid = i.indexrelid"                  \
	" WHERE i.indrelid = ANY (ARRAY(SELECT oid FROM tree))"                \
	" AND (i.indisunique OR i.indisexclusion)"                             \
	" AND (i.indisready OR i.indisvalid) AND NOT x.relispartition)"

/* Joins the type of attribute `a`, below up to two domains, as `as`. A recursive
 * query would be estimated so high that the server compiles it, for seconds. */
#define BASE_TYPE(a, as)                                                         \
	" CROSS JOIN LATERAL (SELECT z.oid, CASE z.typtype WHEN 'e' THEN 'enum'" \
	" WHEN 'b' THEN z.typname::pg_catalog.text ELSE '' END AS name"          \
	" FROM pg_catalog.pg_type x JOIN pg_catalog.pg_type y"                   \
	" ON y.oid = coalesce(nullif(x.typbasetype, 0), x.oid)"                  \
	" JOIN pg_catalog.pg_type z"                                             \
	" ON z.oid = coalesce(nullif(y.typbasetype, 0), y.oid)"                  \
	" WHERE x.oid = " a ".atttypid LIMIT 1) " as

#define IS_NONDETERMINISTIC(collation)                                         \
	"EXISTS (SELECT FROM pg_catalog.pg_collation co WHERE co.oid "         \
	"= " collation " AND NOT co.collisdeterministic)"

/* The columns of about_indexes. */
enum { INDEX_ROLE = 1, INDEX_COLUMN, INDEX_TYPE, INDEX_USE, INDEX_IS_PLAIN };

/* A row for each column of each index that is not in .derived. A column is
 * compared by its type's equality ('='), in another way ('a'), or is used by
 * the predicate or an expression ('w'). */
static const char about_indexes[] =
	"WITH " TREE ", " INDEXES " SELECT ix.indexrelid,"
	" CASE WHEN ix.nulls_equal THEN 'n' ELSE 'x' END, a.attname, t.name,"
	" u.use, ix.indisvalid AND NOT ix.indisexclusion AND NOT ix.nulls_equal"
	" AND ix.indrelid = (SELECT oid FROM root) FROM ix"
	" JOIN pg_catalog.pg_attribute a ON a.attrelid = ix.indrelid"
	" AND a.attnum > 0 AND NOT a.attisdropped CROSS JOIN LATERAL ("
	"SELECT CASE WHEN " IS_NONDETERMINISTIC(
		"ix.indcollation[k]") " THEN 'a' WHEN ix.indisexclusion THEN CASE WHEN EXISTS (SELECT"
				      " FROM pg_catalog.pg_constraint x"
				      " JOIN pg_catalog.pg_operator o ON o.oid = x.conexclop[k + 1]"
				      " WHERE x.conrelid = ix.indrelid AND x.conindid = ix.indexrelid"
				      " AND o.oprname = '=' AND o.oprcanmerge) THEN '=' ELSE 'a' END"
				      " WHEN EXISTS (SELECT FROM pg_catalog.pg_opclass o"
				      " WHERE o.oid = ix.indclass[k] AND (o.opcdefault OR o.opcnamespace ="
				      " 'pg_catalog'::pg_catalog.regnamespace)) THEN '=' ELSE 'a' END"
				      " FROM pg_catalog.unnest(pg_catalog.array_positions("
				      "ix.indkey::pg_catalog.int2[], a.attnum)) k"
				      " WHERE k < ix.indnkeyatts UNION ALL SELECT 'w'"
				      " WHERE pg_catalog.concat(ix.indpred, ix.indexprs)"
				      " ~ (':varattno (0|' || a.attnum || ') ')) u (use)" BASE_TYPE(
					      "a",
					      "t") " WHERE ix.indisexclusion OR ix.indexprs IS NULL"
						   " ORDER BY ix.indexrelid, a.attnum, u.use";

/* The columns of about_foreign_keys. */
enum {
	LINK_ROLE = 1,
	LINK_SCHEMA,
	LINK_TABLE,
	LINK_PARENT_COLUMN,
	LINK_OUR_COLUMN,
	LINK_PARENT_TYPE,
	LINK_CHILD_TYPE,
	LINK_SAME_TYPE,
	LINK_NONDETERMINISTIC,
	LINK_OF_PARTITION,
};

/* A row for each pair of columns of the foreign keys at either end of which the
 * table is. A partition's values are named after its root. */
static const char about_foreign_keys[] =
	"WITH " TREE " SELECT f.oid || s.role, s.role, n.nspname, r.relname,"
	" p.attname, CASE s.role WHEN 'r' THEN c.attname ELSE p.attname END,"
	" pt.name, ct.name,"
	" p.atttypid = c.atttypid AND p.atttypmod = c.atttypmod, " IS_NONDETERMINISTIC("p.attcollation") " OR " IS_NONDETERMINISTIC(
		"c.attcollation") ", r.oid <> f.confrelid OR"
				  " coalesce(pg_catalog.pg_partition_root(f.conrelid) <> f.conrelid, false)"
				  " FROM pg_catalog.pg_constraint f CROSS JOIN LATERAL (VALUES"
				  " ('r', f.conrelid), ('o', f.confrelid)) s (role, here)"
				  " CROSS JOIN LATERAL ROWS FROM (pg_catalog.unnest(f.confkey),"
				  " pg_catalog.unnest(f.conkey)) WITH ORDINALITY k (parent, child, ord)"
				  " JOIN pg_catalog.pg_class r ON r.oid = coalesce("
				  "pg_catalog.pg_partition_root(f.confrelid)::pg_catalog.oid, f.confrelid)"
				  " JOIN pg_catalog.pg_namespace n ON n.oid = r.relnamespace"
				  " JOIN pg_catalog.pg_attribute p"
				  " ON p.attrelid = f.confrelid AND p.attnum = k.parent"
				  " JOIN pg_catalog.pg_attribute c"
				  " ON c.attrelid = f.conrelid AND c.attnum = k.child" BASE_TYPE(
					  "p", "pt")
					  BASE_TYPE(
						  "c",
						  "ct") " WHERE f.contype = 'f' AND f.conparentid = 0"
							" AND (f.conrelid = ANY (ARRAY(SELECT oid FROM tree))"
							" OR f.confrelid = ANY (ARRAY(SELECT oid FROM tree)))"
							" AND s.here = ANY (ARRAY(SELECT oid FROM tree)) ORDER BY 1, k.ord";

/* The columns of about_expressions. */
enum {
	PART_INDEX = 1,
	PART_PREDICATE,
	PART_NULLS_EQUAL,
	PART_SQL,
	PART_TYPE,
	PART_HASHABLE,
	PART_COLLATION, /* NULL if it is deterministic */
};

/* A row for each element of each unique index over expressions. */
static const char about_expressions[] =
	"WITH " TREE ", " INDEXES " SELECT ix.indexrelid, ix.relname,"
	" coalesce(pg_catalog.pg_get_expr(ix.indpred, ix.indrelid), 'true'),"
	" ix.nulls_equal,"
	" pg_catalog.pg_get_indexdef(ix.indexrelid, a.attnum, false), t.name,"
	" EXISTS (SELECT FROM pg_catalog.pg_amproc h"
	" JOIN pg_catalog.pg_opclass o ON o.opcfamily = h.amprocfamily"
	" JOIN pg_catalog.pg_am m ON m.oid = o.opcmethod WHERE m.amname = 'hash'"
	" AND o.opcdefault AND h.amproclefttype = o.opcintype"
	" AND h.amprocnum = 2 AND o.opcintype = CASE t.name WHEN 'varchar'"
	" THEN 'pg_catalog.text'::pg_catalog.regtype ELSE t.oid END),"
	" (SELECT co.collnamespace::pg_catalog.regnamespace || '.' ||"
	" pg_catalog.quote_ident(co.collname) FROM pg_catalog.pg_collation co"
	" WHERE co.oid = ix.indcollation[a.attnum - 1]"
	" AND NOT co.collisdeterministic) FROM ix JOIN pg_catalog.pg_attribute a"
	" ON a.attrelid = ix.indexrelid AND a.attnum <= ix.indnkeyatts" BASE_TYPE(
		"a",
		"t") " WHERE ix.indexprs IS NOT NULL AND NOT ix.indisexclusion"
		     " ORDER BY ix.relname, ix.indexrelid, a.attnum";

/* ---- types ---- */

enum family {
	FAMILY_NONE, /* only the type itself compares by spelling */
	FAMILY_NUMBER,
	FAMILY_TEXT,
	FAMILY_LOCAL_TIME,
};

/* How images spell the types whose equality is known. */
static const struct known_type {
	const char *name;
	enum family family;
	enum value_match match; /* what makes equal values equal keys */
	bool fixed_text; /* no setting of the session changes its cast to text */
} known_types[] = {
	{ "int2", FAMILY_NUMBER, MATCH_VALUE, true },
	{ "int4", FAMILY_NUMBER, MATCH_VALUE, true },
	{ "int8", FAMILY_NUMBER, MATCH_VALUE, true },
	{ "numeric", FAMILY_NUMBER, MATCH_VALUE, false },
	{ "float4", FAMILY_NONE, MATCH_VALUE, false },
	{ "float8", FAMILY_NONE, MATCH_VALUE, false },
	{ "text", FAMILY_TEXT, MATCH_VALUE, true },
	{ "varchar", FAMILY_TEXT, MATCH_VALUE, true },
	{ "name", FAMILY_TEXT, MATCH_VALUE, true },
	{ "bpchar", FAMILY_TEXT, MATCH_LOOSE, true },
	{ "date", FAMILY_LOCAL_TIME, MATCH_VALUE, false },
	{ "timestamp", FAMILY_LOCAL_TIME, MATCH_VALUE, false },
	{ "timestamptz", FAMILY_NONE, MATCH_VALUE, false },
	{ "time", FAMILY_NONE, MATCH_VALUE, true },
	{ "bool", FAMILY_NONE, MATCH_VALUE, true },
	{ "bytea", FAMILY_NONE, MATCH_VALUE, false },
	{ "enum", FAMILY_NONE, MATCH_VALUE, true },
	{ "uuid", FAMILY_NONE, MATCH_VALUE, true },
};

static struct known_type type_of(struct value name)
{
	for (size_t i = 0; i < ARRAY_LEN(known_types); i++)
		if (value_is(name, known_types[i].name))
			return known_types[i];
	return (struct known_type){ "", FAMILY_NONE, MATCH_ANY, false };
}

static bool is_true(const struct db_result *r, size_t row, size_t column)
{
	return value_is(db_value(r, row, column), "t");
}

static int query(struct build *b, const char *sql, struct db_result *out)
{
	const struct bytes names[] = { b->table->schema, b->table->name };

	return build_query(b, sql, names, 2, out);
}

/* ---- unique indexes and exclusion constraints ---- */

static enum value_match match_in_index(const struct build *b,
				       const struct db_result *r, size_t row,
				       size_t column)
{
	struct value use = db_value(r, row, INDEX_USE);

	if (!value_is(use, "="))
		return value_is(use, "w") ? MATCH_WATCHED : MATCH_ANY;
	/* The key of a plain unique index has the same parts. */
	if (column < b->table->n_columns &&
	    (build_is_constrained(b, column) || table_is_key(b->table, column)))
		return MATCH_LOCK_TEXT;
	return type_of(db_value(r, row, INDEX_TYPE)).match;
}

static int add_index(struct build *b, const struct db_result *r, size_t from,
		     size_t to)
{
	bool plain = is_true(r, from, INDEX_IS_PLAIN);
	int rc;

	for (size_t i = from; i < to; i++)
		plain = plain && value_is(db_value(r, i, INDEX_USE), "=");
	if (plain)
		return OK;
	rc = value_rule_begin(b,
			      value_is(db_value(r, from, INDEX_ROLE), "n")
				      ? ROLE_EXCLUDES_NULL
				      : ROLE_EXCLUDES,
			      b->table->schema, b->table->name, to - from);
	for (size_t i = from; rc == OK && i < to; i++) {
		struct bytes name = db_value(r, i, INDEX_COLUMN).data;
		size_t column = build_find(b, name);

		value_rule_part(b, name, column,
				match_in_index(b, r, i, column));
	}
	return rc;
}

/* ---- foreign keys ---- */

/* Both ends must choose the same, so this depends on the two columns alone. */
static enum value_match match_in_link(const struct db_result *r, size_t row)
{
	struct value child_name = db_value(r, row, LINK_CHILD_TYPE);
	struct known_type parent = type_of(db_value(r, row, LINK_PARENT_TYPE));
	struct known_type child = type_of(child_name);

	if (is_true(r, row, LINK_NONDETERMINISTIC))
		return MATCH_ANY;
	if (is_true(r, row, LINK_SAME_TYPE) &&
	    !is_true(r, row, LINK_OF_PARTITION))
		return MATCH_LOCK_TEXT;
	if (strcmp(parent.name, child.name) == 0)
		return parent.match;
	/* The parent's type decides, so citext compares as text here. */
	if (parent.family == FAMILY_TEXT && value_is(child_name, "citext"))
		return MATCH_LOOSE;
	if (parent.family == FAMILY_NONE || parent.family != child.family)
		return MATCH_ANY;
	if (parent.family == FAMILY_LOCAL_TIME || child.match == MATCH_LOOSE)
		return MATCH_LOOSE;
	return parent.match;
}

static int add_link(struct build *b, const struct db_result *r, size_t from,
		    size_t to)
{
	bool plain = !is_true(r, from, LINK_OF_PARTITION);
	int rc;

	for (size_t i = from; i < to; i++)
		plain = plain && (match_in_link(r, i) == MATCH_LOCK_TEXT ||
				  match_in_link(r, i) == MATCH_VALUE);
	if (plain)
		return OK;
	rc = value_rule_begin(b,
			      value_is(db_value(r, from, LINK_ROLE), "r")
				      ? ROLE_REFERS
				      : ROLE_OWNS,
			      db_value(r, from, LINK_SCHEMA).data,
			      db_value(r, from, LINK_TABLE).data, to - from);
	for (size_t i = from; rc == OK && i < to; i++)
		value_rule_part(
			b, db_value(r, i, LINK_PARENT_COLUMN).data,
			build_find(b, db_value(r, i, LINK_OUR_COLUMN).data),
			match_in_link(r, i));
	return rc;
}

/* ---- unique indexes over expressions ---- */

/* Equal values of the element may have different texts, but one hash. */
static bool needs_hash(const struct db_result *r, size_t row)
{
	return is_true(r, row, PART_HASHABLE) &&
	       (!type_of(db_value(r, row, PART_TYPE)).fixed_text ||
		db_value(r, row, PART_COLLATION).type != VALUE_NULL);
}

static void put_element(struct buf *sql, const struct db_result *r, size_t row,
			bool hashed)
{
	struct value collation = db_value(r, row, PART_COLLATION);

	hashed = hashed && needs_hash(r, row);
	buf_put_text(sql,
		     hashed ? "pg_catalog.hash_array_extended(ARRAY[(" : "(");
	buf_put(sql, db_value(r, row, PART_SQL).data);
	buf_put_char(sql, ')');
	if (hashed && collation.type != VALUE_NULL)
		buf_printf(sql, " COLLATE %.*s", TEXT(collation));
	buf_put_text(sql,
		     hashed ? "], 0)::pg_catalog.text" : "::pg_catalog.text");
}

/* Rows from..to are one index. An expression may fail for rows outside the
 * predicate, so it is not evaluated for them. */
static int describe_derived(struct build *b, const struct db_result *r,
			    size_t from, size_t to, bool hashed,
			    struct catalog_derived *out)
{
	struct buf sql;

	buf_init(&sql, &b->arena->as_mem);
	buf_printf(&sql, "CASE WHEN %.*s THEN CASE WHEN true",
		   TEXT(db_value(r, from, PART_PREDICATE)));
	for (size_t i = from; i < to && !is_true(r, i, PART_NULLS_EQUAL); i++)
		buf_printf(&sql, " AND pg_catalog.num_nulls(%.*s) = 0",
			   TEXT(db_value(r, i, PART_SQL)));
	for (size_t i = from; i < to; i++) {
		buf_put_text(&sql, i == from ? " THEN ARRAY[" : ", ");
		put_element(&sql, r, i, hashed);
	}
	buf_put_text(&sql, "]::pg_catalog.text END END");
	*out = (struct catalog_derived){
		.name = db_value(r, from, PART_INDEX).data,
		.sql = buf_bytes(&sql)
	};
	return buf_error(&sql);
}

/* Each index is locked by the text of its elements, as 0.2.0 does it, and by
 * their hashes too if equal values can differ in their text. */
static int read_derived(struct build *b)
{
	struct catalog_derived *list;
	struct db_result r;
	size_t n = 0;
	int rc = query(b, about_expressions, &r);

	if (rc != OK)
		return rc;
	list = arena_array(b->arena, 2 * r.n_rows + 1, sizeof *list);
	if (!list)
		return E_NOMEM;
	for (size_t from = 0, to; rc == OK && from < r.n_rows; from = to) {
		bool hashed = false;

		to = build_group_end(&r, from);
		for (size_t i = from; i < to; i++)
			hashed = hashed || needs_hash(&r, i);
		rc = describe_derived(b, &r, from, to, false, &list[n++]);
		if (rc == OK && hashed)
			rc = describe_derived(b, &r, from, to, true,
					      &list[n++]);
	}
	b->out->derived = list;
	b->out->n_derived = n;
	return rc;
}

static int read_rules(struct build *b, const char *sql,
		      int (*add)(struct build *b, const struct db_result *r,
				 size_t from, size_t to))
{
	struct db_result r;
	int rc = query(b, sql, &r);

	for (size_t from = 0, to; rc == OK && from < r.n_rows; from = to) {
		to = build_group_end(&r, from);
		rc = add(b, &r, from, to);
	}
	return rc;
}

int value_rules_load_pg(struct build *b)
{
	int rc = read_rules(b, about_indexes, add_index);

	if (rc == OK && (b->out->n_links > 0 || b->out->partitioned))
		rc = read_rules(b, about_foreign_keys, add_link);
	return rc == OK ? read_derived(b) : rc;
}

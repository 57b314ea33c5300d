#include "rm-agent/db/pg/catalog_pg.h"
#include "rm-agent/db/pg/pg.h"
#include "undo/quote.h"

/* The statements that notice a change of anything that the description was read from. */

/* clang-format off */

#define INDEXES(c) \
	"CASE WHEN " c ".relhasindex THEN ARRAY(SELECT i.xmin FROM pg_catalog.pg_index i" \
	" WHERE i.indrelid = " c ".oid ORDER BY i.indexrelid) END"
#define TRIGGERS(c) \
	"CASE WHEN " c ".relhastriggers THEN ARRAY(SELECT g.xmin FROM pg_catalog.pg_trigger g" \
	" WHERE g.tgrelid = " c ".oid ORDER BY g.oid) END"
#define CONSTRAINTS(c) \
	"ARRAY(SELECT f.xmin FROM pg_catalog.pg_constraint f" \
	" WHERE f.conrelid = " c ".oid ORDER BY f.oid)"

#define NAME_HASH(c) \
	"pg_catalog.hashtext(" c ".relname || '.' || (SELECT n.nspname" \
	" FROM pg_catalog.pg_namespace n WHERE n.oid = " c ".relnamespace))"
/* Only a function sees the current catalog; a query sees the transaction's snapshot. */
#define HAS_UNSEEN_COLUMN \
	"pg_catalog.has_column_privilege(c.oid, (c.relnatts + 1)::pg_catalog.int2," \
	" 'SELECT') IS NOT NULL"

/*
 * The xmin of a catalog row changes with every ALTER and not with ANALYZE. That of
 * pg_class changes with TRUNCATE and VACUUM FULL, too, which leave the table as it
 * is described, so of that row the values themselves are compared. This is asked
 * in each transaction, so it leaves out what pg_class says is not there: its flags
 * are set with the first index, trigger or rule, its count with each check.
 * Foreign keys show by their triggers, also those of other tables that refer to
 * this one; a new default or NOT NULL shows by its column.
 */
static const char probe_head[] =
	"SELECT pg_catalog.concat_ws('/', CASE WHEN " HAS_UNSEEN_COLUMN
	" THEN '" CATALOG_PROBE_OUTDATED "' END, c.oid, " NAME_HASH("c") ", c.relowner,"
	" c.relkind, c.relpersistence, c.relispartition,"
	" c.relrowsecurity, c.relforcerowsecurity, c.relnatts, c.relchecks, c.relam, '') ||"
	" pg_catalog.concat("
	" ARRAY(SELECT a.xmin FROM pg_catalog.pg_attribute a"
	" WHERE a.attrelid = c.oid AND a.attnum > 0 ORDER BY a.attnum), '/', "
	INDEXES("c") ", '/', " TRIGGERS("c") ", '/',"
	" CASE WHEN c.relhasrules THEN ARRAY(SELECT r.xmin"
	" FROM pg_catalog.pg_rewrite r WHERE r.ev_class = c.oid"
	" ORDER BY r.oid) END, '/',"
	" c.relhassubclass AND EXISTS (SELECT FROM pg_catalog.pg_inherits h"
	" WHERE h.inhparent = c.oid), '/',"
	" CASE WHEN c.relchecks > 0 OR c.relhastriggers THEN " CONSTRAINTS("c") " END";
static const char probe_all_constraints[] = ", '/', " CONSTRAINTS("c");
static const char probe_policies[] =
	", '/', ARRAY(SELECT y.xmin FROM pg_catalog.pg_policy y"
	" WHERE y.polrelid = c.oid ORDER BY y.oid)";
/* Lock keys name the referenced tables and columns, and undo records the types. A kept
 * statement has the oid of each enum label. */
static const char probe_parents[] =
	", '/', ARRAY(SELECT (SELECT pg_catalog.concat(" NAME_HASH("p") ","
	" ARRAY(SELECT a.xmin FROM pg_catalog.pg_attribute a WHERE a.attrelid = p.oid"
	" AND a.attnum = ANY (f.confkey) ORDER BY a.attnum))"
	" FROM pg_catalog.pg_class p WHERE p.oid = f.confrelid)"
	" FROM pg_catalog.pg_constraint f WHERE f.conrelid = c.oid AND f.contype = 'f'"
	" ORDER BY f.oid)";
static const char probe_types[] =
	", '/', ARRAY(SELECT (SELECT pg_catalog.concat(t.xmin, ARRAY(SELECT e.xmin"
	" FROM pg_catalog.pg_enum e WHERE e.enumtypid = t.oid ORDER BY e.oid))"
	" FROM pg_catalog.pg_type t WHERE t.oid = a.atttypid)"
	" FROM pg_catalog.pg_attribute a WHERE a.attrelid = c.oid"
	" AND a.atttypid >= " PG_FIRST_USER_OID " ORDER BY a.attnum)";
/* pg_partition_tree() would lock every partition. */
static const char probe_partitions[] =
	", '/', (WITH RECURSIVE tree(oid) AS (SELECT c.oid UNION ALL"
	" SELECT pg_catalog.unnest(ARRAY(SELECT h.inhrelid FROM pg_catalog.pg_inherits h"
	" WHERE h.inhparent = tree.oid)) FROM tree)"
	" SELECT pg_catalog.sum(pg_catalog.hashtextextended((SELECT pg_catalog.concat_ws('/',"
	" t.oid, t.relkind, t.relpersistence, t.relam, "
	INDEXES("t") ", " TRIGGERS("t") ", " CONSTRAINTS("t") ")"
	" FROM pg_catalog.pg_class t WHERE t.oid = tree.oid), 0)) FROM tree)";
static const char probe_tail[] =
	") FROM pg_catalog.pg_class c WHERE c.oid = ";

/* Those of the versions in $1, each ",oid:xmin", that are no longer current. */
static const char replaced_functions[] =
	"SELECT v FROM pg_catalog.unnest(pg_catalog.string_to_array("
	"pg_catalog.substr($1, 2), ',')) v WHERE NOT EXISTS (SELECT FROM pg_catalog.pg_proc p"
	" WHERE p.oid = pg_catalog.split_part(v, ':', 1)::pg_catalog.oid"
	" AND p.xmin::pg_catalog.text = pg_catalog.split_part(v, ':', 2))";

/* clang-format on */

void pg_put_literal(struct buf *out, struct bytes text)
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
		pg_put_literal(sql, schema);
		buf_put_text(sql, ") || '.' || ");
	}
	buf_put_text(sql, "pg_catalog.quote_ident(");
	pg_put_literal(sql, name);
	buf_put_char(sql, ')');
}

/* `oids` has a comma in front of each. */
static void put_versions(struct buf *sql, const char *version,
			 const char *catalog, const char *column,
			 const struct buf *oids)
{
	if (oids->len > 0)
		buf_printf(
			sql,
			", '/', ARRAY(SELECT %s FROM pg_catalog.%s x WHERE x.%s = ANY ('{%.*s}') ORDER BY x.oid)",
			version, catalog, column, (int)oids->len - 1,
			(const char *)oids->data + 1);
}

/* One more argument of a function, if the table uses functions or domains. */
static void put_outside(struct buf *sql, const char *version,
			const struct pg_outside *o)
{
	const struct function_search *s = &o->search;

	if (s->functions.len + s->relations.len + o->domains.len == 0)
		return;
	buf_put_text(sql,
		     ", pg_catalog.hashtextextended(pg_catalog.concat('/'");
	put_versions(sql, version, "pg_proc", "oid", &s->functions);
	put_versions(sql, version, "pg_rewrite", "ev_class", &s->relations);
	put_versions(sql, version, "pg_policy", "polrelid", &s->relations);
	put_versions(sql, version, "pg_type", "oid", &o->domains);
	put_versions(sql, version, "pg_constraint", "contypid", &o->domains);
	buf_put_text(sql, "), 0)");
}

/* A statement depends on each relation that it has as a constant of type regclass,
 * without locking it or needing a privilege on it. */
static void put_partitions(struct buf *sql, struct bytes oids)
{
	if (oids.len == 0)
		return;
	buf_put_text(sql, " AND ARRAY['");
	for (size_t i = 0; i < oids.len; i++)
		if (oids.data[i] == ',')
			buf_put_text(sql, "'::pg_catalog.regclass, '");
		else
			buf_put_u8(sql, oids.data[i]);
	buf_put_text(sql, "'::pg_catalog.regclass] IS NOT NULL");
}

/*
 * When PostgreSQL uses a prepared statement again and a table in it has changed, it
 * reads the text anew, and with it a constant 'now'. Functions and domains may change
 * without that, and a table of the same name may come to stand before this one in
 * search_path; hence their versions, and the oid.
 */
static int make_glance(struct build *b, struct bytes schema, struct bytes name,
		       const struct pg_outside *outside)
{
	struct pg_db *p = pg_of(b->db);
	struct buf sql;
	int rc = pg_kept_look(p);

	if (rc != OK || !p->keeps || b->out->row_security ||
	    build_is_refused(b))
		return rc;
	buf_init(&sql, &b->arena->as_mem);
	buf_put_text(
		&sql,
		"SELECT pg_catalog.concat_ws('/', pg_catalog.to_regclass(");
	put_name(&sql, schema, name);
	buf_put_text(&sql, ")::pg_catalog.oid");
	/* An old snapshot shows a replaced row only by its xmax. */
	put_outside(&sql, "(x.xmin, x.xmax)", outside);
	buf_put_text(&sql, ", pg_catalog.timestamptz 'now', "
			   "pg_catalog.timestamptz 'now' = pg_catalog.now()) "
			   "WHERE NOT EXISTS (SELECT FROM ");
	quote_table(&sql, DIALECT_POSTGRES, schema, name);
	buf_put_text(&sql, " WHERE false)");
	put_partitions(&sql, outside->partitions);
	b->out->glance_sql = buf_bytes(&sql);
	return buf_error(&sql);
}

/* By the name as it was asked for, so that a change of search_path or another
 * table of that name shows, too. */
static int set_probe(struct build *b, struct bytes schema, struct bytes name,
		     struct bytes more)
{
	struct buf sql;

	buf_init(&sql, &b->arena->as_mem);
	buf_put_text(&sql, probe_head);
	buf_put(&sql, more);
	buf_put_text(&sql, probe_tail);
	buf_put_text(&sql, "pg_catalog.to_regclass(");
	put_name(&sql, schema, name);
	buf_put_char(&sql, ')');
	b->out->probe_sql = buf_bytes(&sql);
	return buf_error(&sql) == OK ? build_probe_first(b) : E_NOMEM;
}

int pg_begin_probe(struct build *b, struct bytes schema, struct bytes name)
{
	return set_probe(b, schema, name, BYTES(""));
}

static int make_checks(struct build *b, struct bytes schema, struct bytes name,
		       struct bytes more)
{
	struct catalog_table *t = b->out;
	struct buf check, by_oid, oid;

	buf_init(&check, &b->arena->as_mem);
	buf_printf(
		&check,
		"SELECT (%.*s), pg_catalog.current_setting('transaction_isolation') NOT LIKE 'read %%'",
		SPAN(t->probe_sql));
	t->check_sql = buf_bytes(&check);
	buf_init(&by_oid, &b->arena->as_mem);
	buf_put_text(&by_oid, probe_head);
	buf_put(&by_oid, more);
	buf_put_text(&by_oid, probe_tail);
	buf_put_text(&by_oid, THE_TABLE);
	t->probe_by_oid_sql = buf_bytes(&by_oid);
	buf_init(&oid, &b->arena->as_mem);
	if (schema.len == 0) {
		buf_put_text(&oid, "SELECT pg_catalog.to_regclass(");
		put_name(&oid, schema, name);
		buf_put_text(&oid, ")::pg_catalog.oid");
	}
	t->resolve_sql = buf_bytes(&oid);
	return buf_error(&check) == OK && buf_error(&by_oid) == OK
		       ? buf_error(&oid)
		       : E_NOMEM;
}

int pg_make_probe(struct build *b, struct bytes schema, struct bytes name,
		  const struct pg_outside *outside)
{
	struct catalog_table *t = b->out;
	struct bytes first = t->probe, versions = buf_bytes(&outside->versions);
	struct db_result replaced = { 0 };
	bool refers = false;
	struct buf more;
	int rc;

	buf_init(&more, &b->arena->as_mem);
	/* Validating a NOT NULL changes only its row of pg_constraint. */
	buf_put_text(&more, t->unproven.len > 0 ? probe_all_constraints : "");
	buf_put_text(&more, t->row_security ? probe_policies : "");
	buf_put_text(&more, t->partitioned ? probe_partitions : "");
	buf_put_text(&more, outside->user_types ? probe_types : "");
	for (size_t i = 0; i < t->n_links; i++)
		refers = refers || t->links[i].refers;
	buf_put_text(&more, refers ? probe_parents : "");
	put_outside(&more, "x.xmin", outside);
	rc = buf_error(&more);
	if (rc == OK && more.len > 0)
		rc = set_probe(b, schema, name, buf_bytes(&more));
	if (rc == OK)
		rc = make_checks(b, schema, name, buf_bytes(&more));
	if (rc == OK)
		rc = buf_error(&outside->versions);
	/* The probe has read the functions' versions later than their bodies. */
	if (rc == OK && versions.len > 0)
		rc = build_query(b, replaced_functions, &versions, 1,
				 &replaced);
	if (rc != OK)
		return rc;
	/* The table or a function has changed meanwhile: let the next probe differ. */
	if (replaced.n_rows > 0 || first.len == 0 || t->probe.len < first.len ||
	    memcmp(t->probe.data, first.data, first.len) != 0)
		t->probe = first;
	return make_glance(b, schema, name, outside);
}

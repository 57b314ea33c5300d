#include "rm-agent/at/session/target.h"

#include "rm-agent/at/lookup/expression_key.h"
#include "rm-agent/at/text/server.h"
#include "rm-agent/db/lite/catalog_lite.h"
#include "sqlparse/traits.h"
#include "undo/quote.h"

/*
 * Unique keys and defaults from the catalog: what an INSERT with a conflict
 * clause must look at before it runs.
 */

/* index, column or NULL (an expression, or a part of the column), in order; SQLite:
 * collation, which need not be the column's; PostgreSQL: NULLS NOT DISTINCT, which
 * pg_index has from version 15 on; MySQL: whether the index is visible. PostgreSQL and SQLite:
 * the predicate, or the CREATE INDEX that ends in it. PostgreSQL: see unique.unusable.
 * Last, on PostgreSQL and MySQL, the part as SQL. */
static const char *const unique_sql[] = {
	[DIALECT_POSTGRES] =
		"SELECT i.indexrelid::text, a.attname::text, "
		"pg_catalog.to_jsonb(i) ->> 'indnullsnotdistinct', "
		"pg_catalog.pg_get_expr(i.indpred, i.indrelid), "
		"(NOT i.indisvalid OR i.indcollation[k.place - 1] <> a.attcollation)::text, "
		"pg_catalog.concat('(', pg_catalog.pg_get_indexdef(i.indexrelid, k.place::int, false), ')', "
		"(SELECT ' COLLATE ' || c.collnamespace::pg_catalog.regnamespace || '.' || "
		"pg_catalog.quote_ident(c.collname) FROM pg_catalog.pg_collation c "
		"WHERE c.oid = i.indcollation[k.place - 1])) "
		"FROM pg_catalog.pg_index i CROSS JOIN LATERAL "
		"unnest(i.indkey::int2[]) WITH ORDINALITY AS k (n, place) "
		"LEFT JOIN pg_catalog.pg_attribute a "
		"ON a.attrelid = i.indrelid AND a.attnum = k.n "
		"WHERE i.indrelid = CAST($1 AS regclass) AND i.indisunique "
		"AND k.place <= i.indnkeyatts "
		"ORDER BY i.indexrelid, k.place",
	[DIALECT_MYSQL] =
		"SELECT index_name, IF(sub_part IS NULL, column_name, NULL), "
		"1 /*!80000 AND is_visible = 'YES' */ /*M!100600 AND ignored = 'NO' */, "
		"COALESCE(/*!80013 expression, */ NULL) "
		"FROM information_schema.statistics WHERE table_schema = ? "
		"AND table_name = ? AND non_unique = 0 "
		"ORDER BY index_name, seq_in_index" MY_ALL_ROWS,
	[DIALECT_SQLITE] =
		"SELECT l.name, i.name, i.coll, CASE WHEN ?1 = 'main' THEN "
		"(SELECT sql FROM main.sqlite_master WHERE type = 'index' AND name = l.name) END "
		"FROM pragma_index_list(?2, ?1) AS l, "
		"pragma_index_xinfo(l.name, ?1) AS i "
		"WHERE l.\"unique\" AND i.key ORDER BY l.seq, i.seqno",
};

/* column, SQL of the default; MySQL: see mysql_default(); PostgreSQL: whether it is volatile */
static const char *const default_sql[] = {
	[DIALECT_POSTGRES] =
		"SELECT a.attname::text, pg_get_expr(d.adbin, d.adrelid), "
		"(EXISTS (SELECT FROM pg_catalog.regexp_matches(d.adbin::text, 'funcid ([0-9]+)', 'g') m "
		"JOIN pg_catalog.pg_proc p ON p.oid = m[1]::oid WHERE p.provolatile = 'v'))::text "
		"FROM pg_catalog.pg_attrdef d JOIN pg_catalog.pg_attribute a "
		"ON a.attrelid = d.adrelid AND a.attnum = d.adnum "
		"WHERE d.adrelid = CAST($1 AS regclass) "
		"AND a.attgenerated = ''",
	[DIALECT_MYSQL] =
		"SELECT column_name, column_default, "
		"extra LIKE '%DEFAULT_GENERATED%', collation_name "
		"FROM information_schema.columns WHERE table_schema = ? "
		"AND table_name = ?" MY_ALL_ROWS,
	[DIALECT_SQLITE] =
		"SELECT name, dflt_value FROM pragma_table_xinfo(?2, ?1) "
		"WHERE dflt_value IS NOT NULL",
};

static int ask(struct target *t, struct db *db, const char *sql, bool any_user,
	       struct db_result *out)
{
	const struct table *table = t->table;
	struct value v[2] = { { VALUE_TEXT, table->schema },
			      { VALUE_TEXT, table->name } };
	struct db_stmt stmt = { .sql = bytes_of(sql),
				.params = v,
				.n_params = 2,
				.any_user = any_user };
	struct buf name;

	if (table->dialect == DIALECT_POSTGRES) {
		buf_init(&name, &t->arena.as_mem);
		quote_table(&name, table->dialect, table->schema, table->name);
		if (buf_error(&name) != OK)
			return E_NOMEM;
		v[0].data = buf_bytes(&name);
		stmt.n_params = 1;
	}
	return db_read_catalog(db, &stmt, &t->arena, out);
}

/* MySQL shows an expression with a backslash before each quote, and garbles characters
 * outside ASCII. *sql becomes empty if it cannot be recovered. */
static int unescape_mysql(struct target *t, struct bytes *sql)
{
	uint8_t *out = arena_alloc(&t->arena, sql->len + 1);
	size_t n = 0;

	for (size_t i = 0; out && i < sql->len; i++) {
		i += sql->data[i] == '\\' && i + 1 < sql->len &&
		     sql->data[i + 1] == '\'';
		if (sql->data[i] == '\\' || sql->data[i] >= 0x80) {
			n = 0;
			break;
		}
		out[n++] = sql->data[i];
	}
	*sql = (struct bytes){ out, n };
	return out ? OK : E_NOMEM;
}

/* SQL that gives the text of a constant which equals DEFAULT(c) in any session. A zero date is a
 * number, because strict mode refuses it as a string. */
static const char *default_as_constant(enum value_type class)
{
	switch (class) {
	case VALUE_INT:
	case VALUE_NUMBER:
	case VALUE_BIT:
		return "DEFAULT(c) + 0";
	case VALUE_FLOAT:
		return "DEFAULT(c) + 0e0";
	case VALUE_DATE:
	case VALUE_TIME:
	case VALUE_TIMESTAMP:
		return "IF(DEFAULT(c) + 0 = 0, 0, QUOTE(DEFAULT(c)))";
	case VALUE_TIMESTAMPTZ:
		return "IF(DEFAULT(c) + 0 = 0, 0, CONCAT('FROM_UNIXTIME(', UNIX_TIMESTAMP(DEFAULT(c)), ')'))";
	default:
		return "CONCAT('_', CHARSET(c), ' X', QUOTE(HEX(DEFAULT(c))))";
	}
}

/* In a prepared statement, MySQL's DEFAULT() of a NOT NULL column is sometimes NULL while other
 * sessions read the table. A derived table has a private copy of the default. The query reads no
 * row, so it starts no snapshot, and it takes a writer's metadata lock. */
static int read_mysql_default(struct target *t, struct db *db, size_t column,
			      struct buf *out)
{
	const struct table *table = t->table;
	struct db_result r;
	struct buf sql;
	int rc;

	buf_init(&sql, &t->arena.as_mem);
	buf_printf(
		&sql,
		"SELECT CAST(CONVERT(%s USING ascii) AS BINARY) FROM (SELECT ",
		default_as_constant(table->columns[column].class));
	quote_name(&sql, DIALECT_MYSQL, table->columns[column].name);
	buf_put_text(&sql,
		     " AS c FROM (SELECT 1 AS treaty_one) treaty_o LEFT JOIN ");
	quote_table(&sql, DIALECT_MYSQL, table->schema, table->name);
	buf_put_text(&sql,
		     " ON FALSE LIMIT 1 FOR UPDATE) treaty_d" MY_ALL_ROWS);
	if (buf_error(&sql) != OK)
		return E_NOMEM;
	rc = db_exec(db, &(struct db_stmt){ .sql = buf_bytes(&sql) }, &t->arena,
		     &r);
	if (rc != OK)
		return rc;
	buf_put(out, db_value(&r, 0, 0).data);
	return OK;
}

/* MySQL, unlike MariaDB, shows a default as a bare value: 2026-01-01 would be a
 * subtraction. It also cuts bytes at a NUL, so the server is asked for the value of a key's
 * default. That does not work for an expression; but one is shown as SQL, which becomes
 * empty if it cannot be recovered. */
static int mysql_default(struct target *t, struct db *db, size_t column,
			 bool is_expression, struct bytes *shown)
{
	const struct value v = { t->table->columns[column].class, *shown };
	struct buf sql;
	int rc = OK;

	if (is_expression)
		return unescape_mysql(t, shown);
	buf_init(&sql, &t->arena.as_mem);
	/* An expression key needs a literal. The catalog shows some characters as "?". */
	if (t->n_expression_keys > 0 &&
	    (v.type == VALUE_INT ||
	     (v.type == VALUE_TEXT && !memchr(v.data.data, '?', v.data.len)))) {
		image_sql_literal(&sql, DIALECT_MYSQL, v);
		*shown = buf_bytes(&sql);
		return buf_error(&sql);
	}
	buf_put_text(&sql, CONSTANT_DEFAULT);
	if (target_in_unique_key(t, column))
		rc = read_mysql_default(t, db, column, &sql);
	*shown = buf_bytes(&sql);
	return rc == OK ? buf_error(&sql) : rc;
}

/* ---- each server's answer ---- */

/* One index: some rows of the answer to unique_sql. */
struct index_rows {
	struct target *t;
	const struct db_result *r;
	size_t from, n;
};

static struct bytes field(const struct index_rows *x, size_t part,
			  size_t column)
{
	return db_value(x->r, x->from + part, column).data;
}

/* These fill in what the server says of the index, and its parts as SQL. */
static int describe_pg(const struct index_rows *x, struct unique *u,
		       struct bytes *parts)
{
	u->nulls_equal = bytes_equal(field(x, 0, 2), BYTES("true"));
	u->predicate = field(x, 0, 3);
	for (size_t i = 0; i < x->n; i++) {
		u->unusable |= bytes_equal(field(x, i, 4), BYTES("true"));
		parts[i] = field(x, i, 5);
	}
	return OK;
}

static int describe_mysql(const struct index_rows *x, struct unique *u,
			  struct bytes *parts)
{
	int rc = OK;

	if (bytes_equal(field(x, 0, 2), BYTES("1")))
		u->index = field(x, 0, 0);
	for (size_t i = 0; rc == OK && i < x->n; i++) {
		parts[i] = field(x, i, 3);
		rc = unescape_mysql(x->t, &parts[i]);
	}
	return rc;
}

static int describe_sqlite(const struct index_rows *x, struct unique *u,
			   struct bytes *parts)
{
	struct bytes *collations =
		arena_array(&x->t->arena, x->n, sizeof *collations);

	for (size_t i = 0; collations && i < x->n; i++)
		collations[i] = field(x, i, 2);
	u->collations = collations;
	u->predicate = lite_split_index(field(x, 0, 3), parts, x->n);
	return collations ? OK : E_NOMEM;
}

static int (*const describe[])(const struct index_rows *x, struct unique *u,
			       struct bytes *parts) = {
	[DIALECT_POSTGRES] = describe_pg,
	[DIALECT_MYSQL] = describe_mysql,
	[DIALECT_SQLITE] = describe_sqlite,
};

/* ---- loading ---- */

/* The index is not over whole columns. */
static int add_expression_key(const struct index_rows *x,
			      const struct unique *u, struct bytes *parts,
			      struct expression_key *key)
{
	struct target *t = x->t;
	const enum dialect dialect = t->table->dialect;

	for (size_t i = 0; i < x->n; i++) {
		struct buf sql;

		buf_init(&sql, &t->arena.as_mem);
		buf_put_char(&sql, '(');
		if (dialect == DIALECT_MYSQL &&
		    db_value(x->r, x->from + i, 1).type != VALUE_NULL) {
			quote_name(&sql, dialect, field(x, i, 1));
		} else if (parts[i].len == 0 ||
			   memmem(parts[i].data, parts[i].len, " array)", 7)) {
			/* a column prefix, or a multi-valued index */
			t->odd_unique = true;
			return OK;
		}
		buf_put(&sql, parts[i]);
		buf_put_text(&sql, "\n)");
		if (u->collations) {
			buf_put_text(&sql, " COLLATE ");
			quote_name(&sql, dialect, u->collations[i]);
		}
		if (buf_error(&sql) != OK)
			return E_NOMEM;
		parts[i] = buf_bytes(&sql);
	}
	key->index = u->index;
	key->nulls_equal = u->nulls_equal;
	t->n_expression_keys++;
	return expression_key_init(key, t, parts, x->n, u->predicate);
}

/* Fills *u, and *key too if u->n stays below x->n. */
static int add_index(const struct index_rows *x, struct unique *u,
		     struct expression_key *key)
{
	const struct table *table = x->t->table;
	size_t *columns = arena_array(&x->t->arena, x->n, sizeof *columns);
	struct bytes *parts = arena_array(&x->t->arena, x->n, sizeof *parts);
	int rc;

	*u = (struct unique){ .columns = columns };
	rc = columns && parts ? describe[table->dialect](x, u, parts) : E_NOMEM;
	for (size_t i = 0; rc == OK && i < x->n; i++) {
		const struct value name = db_value(x->r, x->from + i, 1);

		columns[u->n] = table_find_column(table, name.data);
		u->n += name.type != VALUE_NULL &&
			columns[u->n] < table->n_columns;
	}
	return rc == OK && u->n < x->n ? add_expression_key(x, u, parts, key)
				       : rc;
}

static int load_uniques(struct target *t, struct db *db)
{
	const struct table *table = t->table;
	struct db_result r;
	struct expression_key *keys;
	struct unique *list;
	bool has_key = false;
	size_t n = 0;
	int rc = ask(t, db, unique_sql[table->dialect], true, &r);

	if (rc != OK)
		return rc;
	list = arena_array(&t->arena, r.n_rows + 1, sizeof *list);
	keys = arena_array(&t->arena, r.n_rows + 1, sizeof *keys);
	if (!list || !keys)
		return E_NOMEM;
	t->expression_keys = keys;
	t->n_expression_keys = 0;
	list[n++] = (struct unique){ .columns = table->key, .n = table->n_key };
	for (size_t from = 0, to; rc == OK && from < r.n_rows; from = to) {
		struct bytes index = db_value(&r, from, 0).data;

		for (to = from + 1; to < r.n_rows; to++)
			if (!bytes_equal(db_value(&r, to, 0).data, index))
				break;
		rc = add_index(&(struct index_rows){ t, &r, from, to - from },
			       &list[n], &keys[t->n_expression_keys]);
		if (rc != OK || list[n].n != to - from)
			continue;
		if (has_key || list[n].n != table->n_key ||
		    list[n].predicate.len ||
		    memcmp(list[n].columns, table->key,
			   table->n_key * sizeof *table->key) != 0) {
			n++;
			continue;
		}
		list[0] = list[n];
		list[0].columns = table->key;
		has_key = true;
	}
	t->uniques = list;
	t->n_uniques = n;
	return rc;
}

static int find_default_inputs(enum dialect dialect, struct bytes sql,
			       unsigned *out)
{
	struct sql_script *script;
	int rc = sql_parse(&mem_heap, server_facts[dialect].parser, NULL, sql,
			   &script);

	if (rc != OK)
		return rc;
	*out = sql.len ? sql_inputs(script, (struct sql_span){ 0, sql.len })
		       : SQL_INPUT_VOLATILE;
	/* SQLite's defaults cannot name a column; TRUE only looks like one. */
	if (dialect == DIALECT_SQLITE)
		*out &= ~(unsigned)SQL_INPUT_ROWS;
	sql_script_free(script);
	return OK;
}

static int load_defaults(struct target *t, struct db *db)
{
	const struct table *table = t->table;
	struct bytes *list =
		arena_array(&t->arena, table->n_columns, sizeof *list);
	struct bytes *collations =
		arena_array(&t->arena, table->n_columns, sizeof *collations);
	unsigned *inputs =
		arena_array(&t->arena, table->n_columns, sizeof *inputs);
	const bool mysql = table->dialect == DIALECT_MYSQL;
	const bool bare = mysql && !db_is_mariadb(db); /* see mysql_default() */
	struct db_result r;
	int rc = ask(t, db, default_sql[table->dialect], true, &r);

	/* MySQL shows another user all of a table's indexes, but maybe not all columns. */
	if (rc == OK && bare && r.n_rows < table->n_columns)
		rc = ask(t, db, default_sql[table->dialect], false, &r);
	if (rc != OK)
		return rc;
	if (!list || !inputs || !collations)
		return E_NOMEM;
	t->collations = collations;
	for (size_t i = 0; i < r.n_rows; i++) {
		size_t c = table_find_column(table, db_value(&r, i, 0).data);

		if (c < table->n_columns && mysql)
			collations[c] = db_value(&r, i, 3).data;
		if (c == table->n_columns ||
		    db_value(&r, i, 1).type == VALUE_NULL)
			continue;
		list[c] = db_value(&r, i, 1).data;
		if (bare)
			rc = mysql_default(t, db, c,
					   bytes_equal(db_value(&r, i, 2).data,
						       BYTES("1")),
					   &list[c]);
		if (rc == OK &&
		    (table->dialect != DIALECT_POSTGRES ||
		     bytes_equal(db_value(&r, i, 2).data, BYTES("true"))))
			rc = find_default_inputs(table->dialect, list[c],
						 &inputs[c]);
		if (rc != OK)
			return rc;
	}
	t->defaults = list;
	t->default_inputs = inputs;
	return OK;
}

int target_load_unique(struct target *t, struct db *db)
{
	int rc;

	if (t->loaded_unique)
		return OK;
	t->odd_unique = false;
	rc = load_uniques(t, db);
	if (rc == OK)
		rc = load_defaults(t, db);
	t->loaded_unique = rc == OK;
	return rc;
}

bool target_in_unique_key(const struct target *t, size_t column)
{
	for (size_t u = 0; u < t->n_uniques; u++)
		for (size_t i = 0; i < t->uniques[u].n; i++)
			if (t->uniques[u].columns[i] == column)
				return true;
	for (size_t k = 0; k < t->n_expression_keys; k++)
		if (t->expression_keys[k].inputs[column])
			return true;
	return false;
}

#include "rm-agent/db/lite/catalog_lite.h"
#include "rm-agent/db/catalog_trigger.h"
#include "rm-agent/db/driver.h"
#include "undo/quote.h"

#include <ctype.h>
#include <sqlite3.h>
#include <strings.h>

/* SQLite: pragmas as functions, so that names can be parameters. */

static const char about_schemas[] =
	"SELECT name FROM pragma_database_list ORDER BY name <> 'temp', seq";

static const char about_table[] =
	"SELECT name, type, wr, strict FROM pragma_table_list"
	" WHERE schema = ? COLLATE NOCASE AND name = ? COLLATE NOCASE";

static const char about_columns[] =
	"SELECT name, type, \"notnull\", pk, hidden"
	" FROM pragma_table_xinfo(?2, ?1) ORDER BY cid";

static const char about_keys[] =
	"SELECT l.name, l.origin, x.cid, x.name, x.coll, l.partial"
	" FROM pragma_index_list(?2, ?1) l, pragma_index_xinfo(l.name, ?1) x"
	" WHERE l.\"unique\" AND x.key"
	" ORDER BY l.origin <> 'pk', l.origin, l.seq DESC, x.seqno";

/* Behind the schema's table: see lite_add_derived(). */
static const char about_expressions[] =
	" m, pragma_index_list(?2, ?1) l, pragma_index_xinfo(l.name, ?1) x"
	" WHERE m.type = 'index' AND m.name = l.name AND l.\"unique\" AND x.key"
	" AND EXISTS (SELECT 1 FROM pragma_index_xinfo(l.name, ?1) e"
	" WHERE e.key AND e.cid = -2) ORDER BY l.seq, x.seqno";

/* Of a schema, NOCASE; the schema's name goes in with quote_name(). */
static const char about_triggers[] =
	" WHERE type = 'trigger' AND tbl_name = ?2 COLLATE NOCASE"
	" AND ?1 = ?1 ORDER BY name";

/* See build_links(). Without columns a key refers to the primary key. */
#define NAMED(table)                                                           \
	"coalesce(f.\"to\", (SELECT i.name FROM pragma_table_info(" table      \
	", ?1) i WHERE i.pk = f.seq + 1))"

static const char about_own_keys[] = "SELECT f.id, '', 1, ?1, f.\"table\", " NAMED(
	"f.\"table\"") ", f.\"from\","
		       " 'a', 'a' FROM pragma_foreign_key_list(?2, ?1) f ORDER BY f.id, f.seq";

static const char foreign_key[] =
	"m.name || '/' || f.id, '', 0, ?1, m.name, f.\"from\", " NAMED(
		"?2") ", f.on_delete, f.on_update";
static const char about_foreign_keys[] =
	" m JOIN pragma_foreign_key_list(m.name, ?1) f"
	" WHERE m.type = 'table' AND f.\"table\" = ?2 COLLATE NOCASE"
	" ORDER BY m.name, f.id, f.seq";

/* "SELECT what FROM "schema".sqlite_schema" + tail, with (schema, name). */
static int query_schema(struct build *b, const char *what, struct bytes schema,
			const char *tail, struct db_result *out)
{
	struct bytes params[] = { b->table->schema, b->table->name };
	struct buf sql;

	buf_init(&sql, &b->arena->as_mem);
	buf_printf(&sql, "SELECT %s FROM ", what);
	quote_name(&sql, DIALECT_SQLITE, schema);
	buf_printf(&sql, ".sqlite_schema%s", tail);
	if (buf_error(&sql) != OK)
		return E_NOMEM;
	return build_query(b, buf_text(&sql), params, 2, out);
}

static int try_schema(struct build *b, struct bytes schema, struct bytes name,
		      struct db_result *out)
{
	struct bytes params[] = { schema, name };
	int rc = build_query(b, about_table, params, 2, out);

	if (rc == OK && out->n_rows > 0) {
		b->table->schema = schema;
		b->table->name = db_value(out, 0, 0).data;
	}
	return rc;
}

/* temp, main, then what is attached. */
static int find_table(struct build *b, struct bytes schema, struct bytes name,
		      struct db_result *out)
{
	struct db_result schemas;
	int rc;

	if (schema.len > 0) {
		rc = try_schema(b, schema, name, out);
		return rc == OK && out->n_rows == 0 ? E_NOTFOUND : rc;
	}
	rc = build_query(b, about_schemas, NULL, 0, &schemas);
	for (size_t i = 0; rc == OK && i < schemas.n_rows; i++) {
		rc = try_schema(b, db_value(&schemas, i, 0).data, name, out);
		if (rc == OK && out->n_rows > 0)
			return OK;
	}
	return rc == OK ? E_NOTFOUND : rc;
}

static void judge_table(struct build *b, const struct db_result *r)
{
	struct value type = db_value(r, 0, 1);
	struct value name = { VALUE_TEXT, b->table->name };

	b->out->temporary =
		value_is(type, "table") && b->table->schema.len == 4 &&
		strncasecmp((const char *)b->table->schema.data, "temp", 4) ==
			0;
	if (value_is(type, "view"))
		build_remedy(b,
			     build_reason(b, CATALOG_WHY_NOT_A_TABLE, ON_ALL,
					  "the target is a view"),
			     "write to its base tables");
	else if (!value_is(type, "table"))
		build_reason(b, CATALOG_WHY_NOT_A_TABLE, ON_ALL,
			     "the target is a virtual table");
	if (value_starts(name, "sqlite_"))
		build_reason(b, CATALOG_WHY_NOT_A_TABLE, ON_ALL,
			     "the target is a system table");
	if (b->out->temporary)
		build_reason(
			b, CATALOG_WHY_STORAGE, ON_ALL,
			"the table is temporary, so no other connection could undo a change to it");
	else if (!bytes_equal(b->table->schema, BYTES("main")))
		build_remedy(
			b,
			build_reason(b, CATALOG_WHY_STORAGE, ON_ALL,
				     "the table is in an attached database"),
			"open and wrap that file as a separate connection");
}

/* ---- columns ---- */

static bool has_part(struct bytes text, const char *part)
{
	size_t len = strlen(part);

	for (size_t i = 0; i + len <= text.len; i++)
		if (strncasecmp((const char *)text.data + i, part, len) == 0)
			return true;
	return false;
}

/* SQLite's own rules, in its order, for the declared type. */
static enum value_type affinity(struct bytes type)
{
	static const struct {
		const char *part;
		enum value_type class;
	} rules[] = {
		{ "int", VALUE_INT },    { "char", VALUE_TEXT },
		{ "clob", VALUE_TEXT },  { "text", VALUE_TEXT },
		{ "blob", VALUE_OTHER }, { "real", VALUE_FLOAT },
		{ "floa", VALUE_FLOAT }, { "doub", VALUE_FLOAT },
	};

	if (type.len == 0)
		return VALUE_OTHER;
	for (size_t i = 0; i < ARRAY_LEN(rules); i++)
		if (has_part(type, rules[i].part))
			return rules[i].class;
	return VALUE_NUMBER;
}

static bool is_word(struct bytes text, const char *word)
{
	return text.len == strlen(word) &&
	       strncasecmp((const char *)text.data, word, text.len) == 0;
}

static void read_column(const struct db_result *r, size_t i, struct column *c)
{
	struct bytes type = db_value(r, i, 1).data;
	enum value_type class = affinity(type);

	*c = (struct column){
		.name = db_value(r, i, 0).data,
		.type = type,
		/* NUMERIC holds integers, reals and text alike. */
		.class = class == VALUE_NUMBER ? VALUE_OTHER : class,
		.nullable = !value_is(db_value(r, i, 2), "1"),
		.generated = value_is(db_value(r, i, 4), "2") ||
			     value_is(db_value(r, i, 4), "3"),
	};
}

/* pragma_table_xinfo.hidden: 0 is an ordinary column, 2 and 3 are generated. */
static void judge_columns(struct build *b, const struct db_result *r)
{
	for (size_t i = 0; i < r->n_rows; i++) {
		struct value kind = db_value(r, i, 4);

		if (!value_is(kind, "0") && !value_is(kind, "2") &&
		    !value_is(kind, "3"))
			build_reason(
				b, CATALOG_WHY_UNKNOWN, ON_WRITE,
				"column %.*s is of the kind %.*s, which Treaty does not know",
				TEXT(db_value(r, i, 0)), TEXT(kind));
	}
}

/* ---- keys ---- */

/* 1 and 1.0 are equal; without an affinity both are kept. */
#define ONE_NUMBER                                                             \
	"CASE WHEN typeof(%C) = 'real' AND %C = CAST(%C AS INTEGER)"           \
	" THEN CAST(%C AS INTEGER) ELSE %C END"

/* For a column of this type and collation, or NULL: the value serves. */
static const char *lock_of(struct bytes type, struct bytes collation)
{
	if (is_word(collation, "nocase"))
		return "lower(%C)";
	if (is_word(collation, "rtrim"))
		return "rtrim(%C, ' ')";
	if (!is_word(collation, "binary"))
		return "'*'"; /* unknown: one lock for all rows */
	/* In a STRICT table, ANY has no affinity. */
	return affinity(type) == VALUE_OTHER || is_word(type, "any")
		       ? ONE_NUMBER
		       : NULL;
}

static void fold(struct build *b, size_t at, struct value collation)
{
	const char *lock = lock_of(b->columns[at].type, collation.data);

	if (lock)
		build_fold(b, at, lock);
}

/* As a column of some table compares. */
static void spell_lock(struct build *b, size_t at, struct bytes table,
		       struct bytes column)
{
	const char *schema = arena_text(b->arena, b->table->schema);
	const char *name = arena_text(b->arena, table);
	const char *of = arena_text(b->arena, column);
	const char *type = NULL, *collation = NULL, *lock;

	if (!schema || !name || !of || b->columns[at].folds ||
	    sqlite3_table_column_metadata(db_sqlite(b->db), schema, name, of,
					  &type, &collation, NULL, NULL,
					  NULL) != SQLITE_OK)
		return;
	lock = lock_of(bytes_of(type), bytes_of(collation));
	if (lock)
		b->spelled[at].lock = bytes_of(lock);
}

/* A foreign key compares as the column that it refers to. */
static void spell_locks(struct build *b)
{
	const struct catalog_table *t = b->out;

	for (size_t i = 0; i < b->table->n_columns; i++)
		if (build_is_constrained(b, i))
			spell_lock(b, i, b->table->name, b->columns[i].name);
	for (size_t i = 0; i < t->n_links; i++)
		for (size_t k = 0; t->links[i].refers && k < t->links[i].n; k++)
			spell_lock(b, t->links[i].ours[k], t->links[i].name,
				   t->links[i].theirs[k]);
}

static bool not_null(const struct build *b, size_t at, bool without_rowid,
		     bool primary)
{
	return !b->columns[at].nullable || (without_rowid && primary);
}

/* The first unique index whose columns are all NOT NULL. */
static int choose_index(struct build *b, const struct db_result *r,
			bool without_rowid)
{
	for (size_t i = 0, n; i < r->n_rows; i += n) {
		bool primary = value_is(db_value(r, i, 1), "pk");
		bool usable = value_is(db_value(r, i, 5), "0");

		for (n = 0; i + n < r->n_rows &&
			    bytes_equal(db_value(r, i + n, 0).data,
					db_value(r, i, 0).data);
		     n++) {
			size_t at = build_find(b, db_value(r, i + n, 3).data);

			usable = usable &&
				 !value_starts(db_value(r, i + n, 2), "-") &&
				 at < b->table->n_columns &&
				 not_null(b, at, without_rowid, primary);
		}
		for (size_t k = 0; usable && k < n; k++) {
			b->key[k] = build_find(b, db_value(r, i + k, 3).data);
			if (without_rowid && primary)
				b->columns[b->key[k]].nullable = false;
			fold(b, b->key[k], db_value(r, i + k, 4));
		}
		if (usable) {
			b->table->n_key = n;
			return OK;
		}
	}
	return E_NOTFOUND;
}

/* The one column that is another name for the rowid, or n_columns: INTEGER
 * PRIMARY KEY, for which SQLite makes no index. */
static size_t rowid_column(const struct build *b, const struct db_result *cols,
			   const struct db_result *keys)
{
	size_t found = b->table->n_columns;

	for (size_t i = 0; i < cols->n_rows; i++) {
		if (value_is(db_value(cols, i, 3), "0"))
			continue;
		if (found != b->table->n_columns ||
		    !is_word(db_value(cols, i, 1).data, "integer"))
			return b->table->n_columns;
		found = i;
	}
	for (size_t i = 0; i < keys->n_rows; i++)
		if (value_is(db_value(keys, i, 1), "pk"))
			return b->table->n_columns;
	return found;
}

static const char *free_alias(const struct db_result *cols)
{
	static const char *const aliases[] = { "rowid", "_rowid_", "oid" };

	for (size_t a = 0; a < ARRAY_LEN(aliases); a++) {
		bool hidden = false;

		for (size_t i = 0; i < cols->n_rows; i++)
			hidden = hidden ||
				 is_word(db_value(cols, i, 0).data, aliases[a]);
		if (!hidden)
			return aliases[a];
	}
	return NULL;
}

/* The columns again, with the rowid in front. */
static int add_rowid(struct build *b, const struct db_result *cols,
		     const char *alias)
{
	int rc = build_columns(b, cols->n_rows + 1);

	if (rc != OK)
		return rc;
	b->columns[0] = (struct column){ .name = bytes_of(alias),
					 .type = BYTES("INTEGER"),
					 .class = VALUE_INT,
					 .auto_increment = true,
					 .rowid = true };
	for (size_t i = 0; i < cols->n_rows; i++)
		read_column(cols, i, &b->columns[i + 1]);
	b->key[0] = 0;
	b->table->n_key = 1;
	return OK;
}

static int choose_key(struct build *b, const struct db_result *cols,
		      const struct db_result *keys, bool without_rowid)
{
	const char *alias;
	size_t at = without_rowid ? b->table->n_columns
				  : rowid_column(b, cols, keys);

	if (at < b->table->n_columns) {
		b->columns[at].class = VALUE_INT;
		b->columns[at].nullable = false;
		b->columns[at].auto_increment = true;
		b->key[0] = at;
		b->table->n_key = 1;
		return OK;
	}
	if (choose_index(b, keys, without_rowid) == OK || without_rowid)
		return OK;
	alias = free_alias(cols);
	return alias ? add_rowid(b, cols, alias) : OK;
}

static int read_keys(struct build *b, const struct db_result *cols,
		     const struct bytes names[2], bool without_rowid)
{
	struct db_result r;
	int rc = build_query(b, about_keys, names, 2, &r);

	if (rc == OK)
		rc = choose_key(b, cols, &r, without_rowid);
	/* Now the columns have their places. */
	for (size_t i = 0, to; rc == OK && i < r.n_rows; i = to) {
		for (to = i + 1; to < r.n_rows; to++)
			if (!bytes_equal(db_value(&r, to, 0).data,
					 db_value(&r, i, 0).data))
				break;
		if (to == i + 1 && value_is(db_value(&r, i, 1), "pk"))
			b->primary = db_value(&r, i, 3).data;
		rc = build_unique(b, &r, i, to, 3);
	}
	if (rc == OK)
		rc = query_schema(b, "l.name, m.sql, x.coll", b->table->schema,
				  about_expressions, &r);
	return rc == OK ? lite_add_derived(b, &r) : rc;
}

/* ---- what images cannot see ---- */

static int judge_triggers(struct build *b, struct bytes schema)
{
	struct db_result r = { 0 };
	int rc = b->shape_only ? OK
			       : query_schema(b, "name, sql", schema,
					      about_triggers, &r);

	for (size_t i = 0; rc == OK && i < r.n_rows; i++)
		rc = build_trigger_text(b, db_value(&r, i, 0),
					db_value(&r, i, 1).data, BYTES(""));
	return rc;
}

static int read_foreign_keys(struct build *b)
{
	struct bytes names[] = { b->table->schema, b->table->name };
	struct db_result r;
	int on = 1, rc = build_query(b, about_own_keys, names, 2, &r);

	(void)sqlite3_db_config(db_sqlite(b->db), SQLITE_DBCONFIG_ENABLE_FKEY,
				-1, &on);
	b->unchecked = !on;
	if (rc == OK)
		rc = build_links(b, &r);
	if (rc == OK)
		rc = query_schema(b, foreign_key, b->table->schema,
				  about_foreign_keys, &r);
	return rc == OK ? build_links(b, &r) : rc;
}

/* ---- conflict clauses of the table itself ---- */

/* The next word that is no comment. */
static struct bytes next_token(struct bytes *sql)
{
	struct bytes w;

	do
		w = lite_next_word(sql);
	while (w.len > 1 && (w.data[0] == '-' || w.data[0] == '/'));
	return w;
}

static const char *lower_case(struct build *b, struct bytes word)
{
	struct buf out;

	buf_init(&out, &b->arena->as_mem);
	for (size_t i = 0; i < word.len; i++)
		buf_put_char(&out, (char)tolower(word.data[i]));
	return buf_text(&out);
}

/* "… UNIQUE ON CONFLICT REPLACE": a plain INSERT or UPDATE then deletes rows,
 * or leaves out some, without saying so. */
static int judge_conflict_clauses(struct build *b)
{
	struct db_result r;
	struct bytes text;
	int rc = query_schema(b, "sql", b->table->schema,
			      " WHERE type = 'table' AND name = ?2", &r);

	if (rc != OK || r.n_rows == 0)
		return rc;
	text = db_value(&r, 0, 0).data;
	for (struct bytes w = next_token(&text); w.len > 0;) {
		bool on = is_word(w, "on");

		w = next_token(&text);
		if (!on || !is_word(w, "conflict"))
			continue;
		w = next_token(&text);
		if (!is_word(w, "abort"))
			build_reason(
				b, CATALOG_WHY_CONFLICT_CLAUSE,
				ON_INSERT | ON_UPDATE,
				"a constraint of the table has ON CONFLICT %s, whose changes Treaty cannot track",
				lower_case(b, w));
	}
	return OK;
}

/* ---- the whole ---- */

/* The text of everything that makes the table what it is. */
static int make_probe(struct build *b)
{
	struct buf sql;

	buf_init(&sql, &b->arena->as_mem);
	buf_put_text(&sql, "SELECT (SELECT schema_version FROM "
			   "pragma_schema_version) || '/' || (SELECT "
			   "coalesce(group_concat(sql), '') "
			   "FROM sqlite_temp_schema)");
	b->out->probe_sql = buf_bytes(&sql);
	return buf_error(&sql) == OK ? build_probe_first(b) : E_NOMEM;
}

/* An authorizer's SQLITE_IGNORE would hide keys from the description. An ignored pragma has no
 * result columns. An ignored column is named by its text, as all are without short_column_names. */
static int check_pragmas_visible(struct build *b)
{
	static const char *const probes[] = {
		"PRAGMA table_xinfo",
		"PRAGMA index_list",
		"PRAGMA index_xinfo",
		"PRAGMA foreign_key_list",
		("SELECT (one), (c.type), (c.pk), (l.name), (l.\"unique\"), (x.key) FROM (SELECT 1 AS one),"
		 " pragma_table_xinfo('') c, pragma_index_list('') l, pragma_index_xinfo('') x"),
	};

	for (size_t i = 0; i < ARRAY_LEN(probes); i++) {
		struct db_result r;
		int rc = build_query(b, probes[i], NULL, 0, &r);
		bool hidden;

		if (rc != OK)
			return rc;
		hidden = r.n_columns == 0;
		for (size_t c = 1; c < r.n_columns; c++)
			hidden |= bytes_has_prefix(r.columns[c].name,
						   BYTES("(")) &&
				  !bytes_has_prefix(r.columns[0].name,
						    BYTES("("));
		if (hidden)
			return driver_fail(
				b->db, E_UNSUPPORTED, DB_OTHER, "", 0,
				"the authorizer hides the table's keys; allow the pragmas that read the schema");
	}
	return OK;
}

int catalog_load_lite(struct build *b, struct bytes schema, struct bytes name)
{
	struct db_result r = { 0 }, cols = { 0 };
	struct bytes names[2];
	bool without_rowid;
	int rc = find_table(b, schema, name, &r);

	if (rc != OK)
		return rc;
	judge_table(b, &r);
	without_rowid = value_is(db_value(&r, 0, 2), "1");
	b->out->without_rowid = without_rowid;
	names[0] = b->table->schema;
	names[1] = b->table->name;
	rc = check_pragmas_visible(b);
	if (rc == OK)
		rc = make_probe(b);
	if (rc == OK)
		rc = build_query(b, about_columns, names, 2, &cols);
	if (rc == OK)
		rc = build_columns(b, cols.n_rows);
	for (size_t i = 0; rc == OK && i < cols.n_rows; i++)
		read_column(&cols, i, &b->columns[i]);
	if (rc == OK && !build_is_refused(b)) {
		judge_columns(b, &cols);
		rc = read_keys(b, &cols, names, without_rowid);
	}
	if (rc == OK)
		rc = judge_conflict_clauses(b);
	if (rc == OK)
		rc = judge_triggers(b, b->table->schema);
	if (rc == OK && bytes_equal(b->table->schema, BYTES("main")))
		rc = judge_triggers(b, BYTES("temp"));
	if (rc == OK)
		rc = read_foreign_keys(b);
	if (rc == OK)
		spell_locks(b);
	return rc;
}

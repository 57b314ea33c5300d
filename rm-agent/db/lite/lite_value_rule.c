#include "base/bytes.h"
#include "rm-agent/db/lite/catalog_lite.h"
#include "rm-agent/db/value_rule.h"

#include <sqlite3.h>

/* Reads SQLite's value rules. */

enum { INDEX_COLUMN = 1, INDEX_COLLATION, INDEX_SQL };

/* Unique indexes over whole columns. Only a partial one comes with its text. */
static const char about_indexes[] =
	"SELECT l.name, x.name, x.coll, (SELECT m.sql FROM main.sqlite_schema m"
	" WHERE l.partial AND m.type = 'index' AND m.name = l.name)"
	" FROM pragma_index_list(?2, ?1) l, pragma_index_xinfo(l.name, ?1) x"
	" WHERE l.\"unique\" AND x.key AND NOT EXISTS (SELECT 1"
	" FROM pragma_index_xinfo(l.name, ?1) e WHERE e.key AND e.cid = -2)"
	" ORDER BY l.seq, x.seqno";

static enum value_match match_of_collation(struct bytes collation)
{
	if (bytes_is_nocase(collation, "binary"))
		return MATCH_VALUE;
	return bytes_is_nocase(collation, "nocase") ||
			       bytes_is_nocase(collation, "rtrim")
		       ? MATCH_LOOSE
		       : MATCH_ANY;
}

/* ---- unique indexes ---- */

/* Whether the WHERE clause of a CREATE INDEX may use the column. */
static bool predicate_uses(struct bytes sql, struct bytes name)
{
	struct bytes word;

	do
		word = lite_next_word(&sql);
	while (word.len > 0 && !bytes_is_nocase(word, "where"));
	if (word.len == 0)
		return false;
	/* A name with these does not come as one word. */
	for (size_t i = 0; i < name.len; i++)
		if (strchr("\"'`$", name.data[i]) ||
		    (i == 0 && name.data[i] >= 0x80))
			return true;
	while ((word = lite_next_word(&sql)).len > 0) {
		if (word.len >= 2 && strchr("\"'`[", word.data[0]))
			word = (struct bytes){ word.data + 1, word.len - 2 };
		if (word.len == name.len &&
		    sqlite3_strnicmp((const char *)word.data,
				     (const char *)name.data,
				     (int)name.len) == 0)
			return true;
	}
	return false;
}

/* A column's lock text follows its own collation or its parent's, but an index
 * may compare by another one. */
static int add_index(struct build *b, const struct db_result *r, size_t from,
		     size_t to)
{
	const struct table *t = b->table;
	struct bytes sql = db_value(r, from, INDEX_SQL).data;
	bool plain = sql.len == 0;
	int rc;

	for (size_t i = from; i < to; i++)
		plain = plain &&
			bytes_is_nocase(db_value(r, i, INDEX_COLLATION).data,
					"binary");
	if (plain)
		return OK;
	rc = value_rule_begin(b, ROLE_EXCLUDES, t->schema, t->name,
			      to - from + t->n_columns);
	for (size_t i = from; rc == OK && i < to; i++) {
		struct bytes name = db_value(r, i, INDEX_COLUMN).data;

		value_rule_part(b, name, build_find(b, name),
				match_of_collation(
					db_value(r, i, INDEX_COLLATION).data));
	}
	for (size_t c = 0; rc == OK && sql.len > 0 && c < t->n_columns; c++)
		if (predicate_uses(sql, t->columns[c].name))
			value_rule_part(b, t->columns[c].name, c,
					MATCH_WATCHED);
	return rc;
}

/* ---- foreign keys ---- */

struct declared {
	char affinity; /* 'i'nteger, 't'ext, 'b'lob, or 'n' for real and numeric */
	enum value_match match;
};

static int read_declared(struct build *b, struct bytes table,
			 struct bytes column, struct declared *out)
{
	static const struct {
		const char *pattern;
		char affinity;
	} affinities[] = { { "%int%", 'i' },  { "%char%", 't' },
			   { "%clob%", 't' }, { "%text%", 't' },
			   { "%blob%", 'b' }, { "", 'b' },
			   { "%", 'n' } };
	const char *table_name = arena_text(b->arena, table);
	const char *name = arena_text(b->arena, column);
	const char *type = NULL, *collation = "binary";
	size_t i = 0;

	if (!table_name || !name)
		return E_NOMEM;
	/* A foreign key may name a table that does not exist. */
	if (sqlite3_table_column_metadata(db_sqlite(b->db), "main", table_name,
					  name, &type, &collation, NULL, NULL,
					  NULL) != SQLITE_OK)
		collation = "binary";
	while (sqlite3_strlike(affinities[i].pattern, type ? type : "", 0) != 0)
		i++;
	*out = (struct declared){ affinities[i].affinity,
				  match_of_collation(bytes_of(collation)) };
	return OK;
}

/* SQLite converts the child's value to the parent's affinity, and compares by
 * the parent's collation. Lock texts do not serve, because each end may have
 * the one of another constraint. */
static int add_link(struct build *b, const struct catalog_link *l)
{
	int rc = value_rule_begin_link(b, l);

	for (size_t i = 0; rc == OK && i < l->n; i++) {
		struct declared ours, theirs;
		enum value_match match;

		rc = read_declared(b, b->table->name,
				   b->columns[l->ours[i]].name, &ours);
		if (rc == OK)
			rc = read_declared(b, l->name, l->theirs[i], &theirs);
		if (rc != OK)
			break;
		match = l->refers ? theirs.match : ours.match;
		if (match == MATCH_VALUE && ours.affinity != theirs.affinity)
			match = MATCH_LOOSE;
		value_rule_link_part(b, l, i, match);
	}
	return rc;
}

int value_rules_load_lite(struct build *b)
{
	const struct bytes names[] = { b->table->schema, b->table->name };
	struct db_result r;
	int rc = build_query(b, about_indexes, names, 2, &r);

	for (size_t from = 0, to; rc == OK && from < r.n_rows; from = to) {
		to = build_group_end(&r, from);
		rc = add_index(b, &r, from, to);
	}
	for (size_t i = 0; rc == OK && i < b->out->n_links; i++)
		rc = add_link(b, &b->out->links[i]);
	return rc;
}

#include "rm-agent/db/value_rule.h"
#include "undo/quote.h"

/* Reads the value rules of MySQL and MariaDB. */

enum { INDEX_COLUMN = 1, INDEX_PREFIX, INDEX_EXPRESSION };

#define ABOUT_INDEXES(expression)                                              \
	"SELECT INDEX_NAME, COLUMN_NAME, SUB_PART, " expression                \
	" FROM information_schema.STATISTICS WHERE TABLE_SCHEMA = ?"           \
	" AND TABLE_NAME = ? AND NON_UNIQUE = 0"                               \
	" ORDER BY INDEX_NAME, SEQ_IN_INDEX"

enum { COLUMN_DATA_TYPE, COLUMN_TYPE, COLUMN_COLLATION };

static const char about_column[] =
	"SELECT DATA_TYPE, COLUMN_TYPE, COLLATION_NAME"
	" FROM information_schema.COLUMNS"
	" WHERE TABLE_SCHEMA = ? AND TABLE_NAME = ? AND COLUMN_NAME = ?";

/* ---- unique indexes ---- */

static enum value_match match_in_index(const struct build *b, size_t column)
{
	if (b->spelled[column].lock.len > 0)
		return MATCH_LOCK_TEXT;
	return b->columns[column].class == VALUE_TEXT ? MATCH_ANY : MATCH_VALUE;
}

/* Rows from..to are an index. Its last `n_period` columns are a period. */
static int add_index(struct build *b, const struct db_result *r, size_t from,
		     size_t to, size_t n_period)
{
	const struct table *t = b->table;
	int rc = value_rule_begin(b, ROLE_EXCLUDES, t->schema, t->name,
				  to - from + t->n_columns);
	struct buf name;

	for (size_t i = from; rc == OK && i < to; i++) {
		size_t c = build_find(b, db_value(r, i, INDEX_COLUMN).data);
		bool whole = db_value(r, i, INDEX_PREFIX).type == VALUE_NULL;

		if (c < t->n_columns)
			value_rule_part(b, t->columns[c].name, c,
					whole && i < to - n_period
						? match_in_index(b, c)
						: MATCH_ANY);
	}
	buf_init(&name, &b->arena->as_mem);
	for (size_t c = 0; rc == OK && c < t->n_columns; c++) {
		bool used = false;

		buf_clear(&name);
		quote_name(&name, DIALECT_MYSQL, t->columns[c].name);
		rc = buf_error(&name);
		for (size_t i = from; rc == OK && i < to; i++) {
			struct bytes e = db_value(r, i, INDEX_EXPRESSION).data;

			used = used ||
			       (e.len > 0 &&
				memmem(e.data, e.len, name.data, name.len));
		}
		if (used)
			value_rule_part(b, t->columns[c].name, c,
					MATCH_WATCHED);
	}
	return rc;
}

/* MariaDB lists a period as the last two columns of the index. Only the table's
 * definition tells that they are one. */
static int has_period(struct build *b, const struct db_result *r, size_t from,
		      size_t to, bool *out)
{
	struct db_stmt stmt = { 0 };
	struct db_result definition;
	struct buf sql;
	int rc;

	*out = false;
	if (to - from < 3)
		return OK;
	for (size_t i = to - 2; i < to; i++) {
		size_t c = build_find(b, db_value(r, i, INDEX_COLUMN).data);

		if (c == b->table->n_columns ||
		    (b->columns[c].class != VALUE_DATE &&
		     b->columns[c].class != VALUE_TIMESTAMP &&
		     b->columns[c].class != VALUE_TIMESTAMPTZ))
			return OK;
	}
	buf_init(&sql, &b->arena->as_mem);
	buf_put_text(&sql, "SHOW CREATE TABLE ");
	quote_table(&sql, DIALECT_MYSQL, b->table->schema, b->table->name);
	stmt.sql = buf_bytes(&sql);
	rc = buf_error(&sql);
	if (rc == OK)
		rc = db_exec(b->db, &stmt, b->arena, &definition);
	if (rc == OK)
		*out = definition.n_rows == 1 &&
		       value_contains(db_value(&definition, 0, 1),
				      " WITHOUT OVERLAPS");
	return rc;
}

/* MariaDB's WITHOUT OVERLAPS, and MySQL's indexes over expressions. */
static int read_indexes(struct build *b)
{
	const struct bytes names[] = { b->table->schema, b->table->name };
	const bool mariadb = db_is_mariadb(b->db);
	struct db_result r;
	int rc = build_query(b, ABOUT_INDEXES("NULL"), names, 2, &r);
	bool expressions = false;

	/* Servers without such indexes have no column EXPRESSION. */
	for (size_t i = 0; rc == OK && i < r.n_rows; i++)
		expressions |= db_value(&r, i, INDEX_COLUMN).type == VALUE_NULL;
	if (expressions)
		rc = build_query(b, ABOUT_INDEXES("EXPRESSION"), names, 2, &r);
	for (size_t from = 0, to; rc == OK && from < r.n_rows; from = to) {
		bool period = false, functional = false;

		to = build_group_end(&r, from);
		for (size_t i = from; i < to; i++)
			functional |= db_value(&r, i, INDEX_COLUMN).type ==
				      VALUE_NULL;
		if (mariadb)
			rc = has_period(b, &r, from, to, &period);
		if (rc == OK && (period || functional))
			rc = add_index(b, &r, from, to, period ? 2 : 0);
	}
	return rc;
}

/* ---- foreign keys ---- */

static bool same_in(const struct db_result r[2], size_t column)
{
	return bytes_equal(db_value(&r[0], 0, column).data,
			   db_value(&r[1], 0, column).data);
}

static bool both_are(const struct db_result r[2], const char *type)
{
	return value_contains(db_value(&r[0], 0, COLUMN_DATA_TYPE), type) &&
	       value_contains(db_value(&r[1], 0, COLUMN_DATA_TYPE), type);
}

/* InnoDB accepts two columns that it stores alike, and compares the stored
 * bytes: DECIMAL(5,2) 1.00 refers to DECIMAL(5,1) 10.0. */
static enum value_match match_of_pair(const struct db_result r[2])
{
	struct value collation = db_value(&r[0], 0, COLUMN_COLLATION);

	if (!same_in(r, COLUMN_COLLATION))
		return MATCH_ANY;
	if (same_in(r, COLUMN_TYPE) || both_are(r, "enum") ||
	    both_are(r, "varchar") || both_are(r, "varbinary"))
		return MATCH_LOCK_TEXT;
	if (!both_are(r, "char"))
		return MATCH_ANY;
	/* CHAR ignores trailing blanks even in a NO PAD collation. */
	if (same_in(r, COLUMN_DATA_TYPE) ||
	    !(value_contains(collation, "nopad") ||
	      value_contains(collation, "_0900_")))
		return MATCH_LOCK_TEXT;
	/* Their lock texts have a second level behind the blanks' weights. */
	return value_contains(collation, "_as_") ||
			       value_contains(collation, "_cs")
		       ? MATCH_ANY
		       : MATCH_UNPADDED;
}

static int match_in_link(struct build *b, const struct catalog_link *l,
			 size_t i, enum value_match *out)
{
	const struct column *c = &b->columns[l->ours[i]];
	const struct bytes names[2][3] = {
		{ b->table->schema, b->table->name, c->name },
		{ l->schema, l->name, l->theirs[i] },
	};
	struct db_result r[2];

	*out = MATCH_LOCK_TEXT;
	if (c->class == VALUE_INT) /* only integers of one size are accepted */
		return OK;
	for (size_t side = 0; side < 2; side++) {
		int rc = build_query(b, about_column, names[side], 3, &r[side]);

		if (rc != OK ||
		    r[side].n_rows != 1) /* this user cannot see it */
			return rc;
	}
	*out = match_of_pair(r);
	return OK;
}

static int add_link(struct build *b, const struct catalog_link *l)
{
	enum value_match *match = arena_array(b->arena, l->n, sizeof *match);
	bool plain = true;
	int rc = match ? OK : E_NOMEM;

	for (size_t i = 0; rc == OK && i < l->n; i++) {
		rc = match_in_link(b, l, i, &match[i]);
		plain = plain && match[i] == MATCH_LOCK_TEXT;
	}
	if (rc != OK || plain)
		return rc;
	rc = value_rule_begin_link(b, l);
	for (size_t i = 0; rc == OK && i < l->n; i++)
		value_rule_link_part(b, l, i, match[i]);
	return rc;
}

int value_rules_load_my(struct build *b)
{
	int rc = read_indexes(b);

	for (size_t i = 0; rc == OK && i < b->out->n_links; i++)
		rc = add_link(b, &b->out->links[i]);
	return rc;
}

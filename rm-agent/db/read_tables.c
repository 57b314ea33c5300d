#include "rm-agent/db/read_tables.h"

#include "sqlparse/literal.h"
#include "sqlparse/token.h"

#define QUERIES_MAX 200
#define NESTING_MAX 63

#define IN_SCHEMA " = COALESCE(NULLIF(?, /*M! _binary */''), DATABASE())"

/* Each row has the schema and a body, which is empty if this user may not see it. */
static const char *const definitions[] = {
	[READER_VIEW] =
		"SELECT TABLE_SCHEMA, VIEW_DEFINITION FROM information_schema.VIEWS"
		" WHERE TABLE_SCHEMA" IN_SCHEMA
		" AND TABLE_NAME = ?" MY_ALL_ROWS,
	[READER_ROUTINE] =
		"SELECT ROUTINE_SCHEMA, IF(SQL_DATA_ACCESS = 'NO SQL', COALESCE(ROUTINE_DEFINITION, '0'),"
		" ROUTINE_DEFINITION) FROM information_schema.ROUTINES"
		" WHERE ROUTINE_SCHEMA" IN_SCHEMA
		" AND ROUTINE_NAME = ?" MY_ALL_ROWS,
	[READER_TRIGGERS] =
		"SELECT EVENT_OBJECT_SCHEMA, ACTION_STATEMENT FROM information_schema.TRIGGERS"
		" WHERE EVENT_OBJECT_SCHEMA" IN_SCHEMA
		" AND EVENT_OBJECT_TABLE = ?" MY_ALL_ROWS,
};

struct table_search {
	struct db *db;
	struct arena *arena;
	struct read_tables *out;
	struct read_table routines[QUERIES_MAX]; /* that were looked up */
	size_t n_routines;
};

struct definition {
	struct bytes schema, text;
	struct tokens tokens;
};

static int search_reader(struct table_search *s, enum table_reader reader,
			 struct read_table name);

static bool is_one_of(const struct definition *d, size_t i,
		      const char *const words[])
{
	const struct token *t = &d->tokens.items[i];

	if (t->kind != T_WORD || (i > 0 && t[-1].kind == T_DOT))
		return false;
	for (; *words; words++)
		if (sql_same_name(
			    SQL_MYSQL, bytes_of(*words),
			    (struct bytes){ d->text.data + t->at, t->len }))
			return true;
	return false;
}

static enum token_kind kind_of_token(const struct definition *d, size_t i)
{
	return i < d->tokens.n ? d->tokens.items[i].kind : T_END;
}

/* A routine may have been created with ANSI_QUOTES, which makes a name of a string. */
static bool may_be_name(const struct definition *d, size_t i)
{
	const enum token_kind kind = kind_of_token(d, i);

	return kind == T_WORD || kind == T_NAME ||
	       (kind == T_STRING && d->text.data[d->tokens.items[i].at] == '"');
}

/* Reads `name` or `schema.name`, and leaves *i at its last token. */
static int read_qualified(struct table_search *s, const struct definition *d,
			  size_t *i, struct read_table *out)
{
	const struct token *t = &d->tokens.items[*i];
	int rc = literal_name(s->arena, SQL_MYSQL,
			      (struct bytes){ d->text.data + t->at, t->len },
			      t->kind != T_WORD, &out->name);

	out->schema = d->schema;
	if (rc != OK || kind_of_token(d, *i + 1) != T_DOT ||
	    !may_be_name(d, *i + 2))
		return rc;
	*i += 2;
	t += 2;
	out->schema = out->name;
	return literal_name(s->arena, SQL_MYSQL,
			    (struct bytes){ d->text.data + t->at, t->len },
			    t->kind != T_WORD, &out->name);
}

/* Adds a new name to the list, and searches its definition. */
static int follow_name(struct table_search *s, enum table_reader reader,
		       struct read_table name)
{
	const bool is_view = reader == READER_VIEW;
	struct read_table *seen = is_view ? s->out->items : s->routines;
	size_t *n = is_view ? &s->out->n : &s->n_routines;

	for (size_t i = 0; i < *n; i++)
		if (bytes_equal(seen[i].schema, name.schema) &&
		    bytes_equal(seen[i].name, name.name))
			return OK;
	s->out->is_incomplete |=
		*n == (is_view ? READ_TABLES_MAX : QUERIES_MAX);
	if (s->out->is_incomplete)
		return OK;
	seen[(*n)++] = name;
	return search_reader(s, reader, name);
}

/* A table follows FROM, JOIN or TABLE, and a comma or an opening bracket in a FROM clause. */
static int search_definition(struct table_search *s, const struct definition *d)
{
	static const char *const starts[] = { "FROM", "JOIN", "STRAIGHT_JOIN",
					      "TABLE", NULL };
	static const char *const ends[] = { "SELECT", "WITH",   "WHERE",
					    "GROUP",  "HAVING", "ORDER",
					    "LIMIT",  "INTO",   "UNION",
					    "VALUES", NULL };
	static const char *const writes[] = { "INSERT", "UPDATE", "DELETE",
					      "REPLACE", NULL };
	static const char *const updates[] = { "UPDATE", NULL };
	static const char *const calls[] = { "CALL", NULL };
	uint64_t in_from =
		0; /* a bit for each open bracket, the innermost first */
	bool expects_table = false;
	size_t depth = 0;
	int rc = OK;

	for (size_t i = 0; rc == OK && i < d->tokens.n; i++) {
		const enum token_kind kind = kind_of_token(d, i);
		const bool is_called = i > 0 && is_one_of(d, i - 1, calls);
		const bool is_table = expects_table;
		struct read_table name;

		expects_table = false;
		/* Two of those verbs are functions too, and UPDATE may have a bracket. */
		s->out->may_write |= is_one_of(d, i, writes) &&
				     (kind_of_token(d, i + 1) != T_LEFT ||
				      is_one_of(d, i, updates));
		if (kind == T_LEFT) {
			s->out->is_incomplete |= ++depth > NESTING_MAX;
			in_from = in_from << 1 | is_table;
			expects_table = is_table;
		} else if (kind == T_RIGHT && depth > 0) {
			depth--;
			in_from >>= 1;
		} else if (kind == T_COMMA) {
			expects_table = in_from & 1;
		} else if (is_one_of(d, i, starts)) {
			in_from |= 1;
			expects_table = true;
		} else if (kind == T_SEMICOLON || is_one_of(d, i, ends)) {
			in_from &= ~UINT64_C(1);
		} else if (may_be_name(d, i)) {
			rc = read_qualified(s, d, &i, &name);
			if (rc == OK &&
			    (is_called || kind_of_token(d, i + 1) == T_LEFT))
				rc = follow_name(s, READER_ROUTINE, name);
			else if (rc == OK && is_table)
				rc = follow_name(s, READER_VIEW, name);
		}
	}
	return rc;
}

static int search_reader(struct table_search *s, enum table_reader reader,
			 struct read_table name)
{
	const struct sql_options options = { .mariadb = db_is_mariadb(s->db),
					     .tokens_max = 1000000 };
	const struct value params[] = { { VALUE_TEXT, name.schema },
					{ VALUE_TEXT, name.name } };
	const struct db_stmt stmt = { .sql = bytes_of(definitions[reader]),
				      .params = params,
				      .n_params = ARRAY_LEN(params),
				      .keep = true };
	struct db_result r;
	int rc = db_read_catalog(s->db, &stmt, s->arena, &r);

	for (size_t i = 0; rc == OK && i < r.n_rows; i++) {
		struct definition d = { .schema = db_value(&r, i, 0).data,
					.text = db_value(&r, i, 1).data,
					.tokens.mem = &s->arena->as_mem };

		rc = d.text.len ? tokens_cut(&d.tokens, &s->arena->as_mem,
					     SQL_MYSQL, &options, d.text)
				: E_UNSUPPORTED;
		if (rc == OK) {
			rc = search_definition(s, &d);
		} else if (rc != E_NOMEM) {
			s->out->is_incomplete = true;
			rc = OK;
		}
		tokens_fini(&d.tokens);
	}
	return rc;
}

int read_tables_find(struct db *db, struct arena *arena,
		     enum table_reader reader, struct bytes schema,
		     struct bytes name, struct read_tables *out)
{
	struct table_search s = { .db = db, .arena = arena, .out = out };

	out->n = 0;
	out->is_incomplete = out->may_write = false;
	return search_reader(
		&s, reader,
		(struct read_table){ schema.len ? schema : BYTES(""), name });
}

#include "rm-agent/db/function_search.h"

#include "rm-agent/db/pg/catalog_pg_sql.h"
#include "sqlparse/token.h"
#include "sqlparse/trigger/trigger.h"

#include <strings.h>

static bool is_trusted(const struct function_search *s, struct bytes schema,
		       struct bytes name)
{
	return s->trusts && s->trusts(s->ctx, schema, name);
}

static int set_search_result(struct function_search *s,
			     enum function_found found, struct bytes schema,
			     struct bytes name)
{
	s->found = found;
	s->schema = schema;
	s->name = name;
	return OK;
}

static int query_catalog(struct function_search *s, const char *sql,
			 const struct bytes *params, size_t n,
			 struct db_result *out)
{
	struct value *values = arena_array(s->arena, n, sizeof *values);
	struct db_stmt stmt = { .sql = bytes_of(sql),
				.params = values,
				.n_params = n,
				.keep = true };

	if (!values)
		return E_NOMEM;
	for (size_t i = 0; i < n; i++)
		values[i] = (struct value){ VALUE_TEXT, params[i] };
	return db_read_catalog(s->db, &stmt, s->arena, out);
}

static bool value_has_text(struct value v, const char *text)
{
	return bytes_equal(v.data, bytes_of(text));
}

/* ---- PostgreSQL: breadth first, one query for each level ---- */

enum { OID, KIND, SCHEMA, NAME, BODY, CALLS, READS, VERSION };

/* clang-format off */

#define OID_LIST(param) \
	"pg_catalog.string_to_array('0' || " param ", ',')::pg_catalog.oid[]"
#define NAME_LIST(param) \
	"pg_catalog.string_to_array(" param ", pg_catalog.chr(1))::pg_catalog.name[]"

/* $1, $2: oids of functions and relations. $3, $4: their names, in any schema.
 * $5, $6: oids that were seen. The kinds: r, a relation; n, a function that is
 * declared not to write; b, one whose body decides; w, one that may write. */
static const char level_pg[] =
	"SELECT p.oid, CASE WHEN p.provolatile <> 'v' THEN 'n'"
	" WHEN l.lanname NOT IN ('sql', 'plpgsql') OR n.nspname = 'pg_catalog'"
	" OR b.tree ~ ':commandType [^1]' THEN 'w' ELSE 'b' END,"
	" n.nspname, p.proname, p.prosrc, " PG_CALLS("b.tree") ", " PG_READS("b.tree")
	", pg_catalog.concat(p.oid, ':', p.xmin) FROM pg_catalog.pg_proc p"
	" JOIN pg_catalog.pg_namespace n ON n.oid = p.pronamespace"
	" JOIN pg_catalog.pg_language l ON l.oid = p.prolang"
	" CROSS JOIN LATERAL (SELECT pg_catalog.concat(p.proargdefaults,"
	" pg_catalog.to_jsonb(p) ->> 'prosqlbody')) b(tree)"
	" WHERE (p.oid = ANY (" OID_LIST("$1") ") OR p.proname = ANY (" NAME_LIST("$3") "))"
	" AND p.oid <> ALL (" OID_LIST("$5") ") AND " PG_IS_SUSPECT("p")
	" UNION ALL SELECT c.oid, 'r', '', c.relname, '', "
	PG_CALLS("b.tree") ", " PG_READS("b.tree") ", ''"
	" FROM pg_catalog.pg_class c CROSS JOIN LATERAL (SELECT CASE WHEN c.relkind = 'v'"
	" THEN (SELECT pg_catalog.string_agg(r.ev_action::pg_catalog.text, ' ')"
	" FROM pg_catalog.pg_rewrite r WHERE r.ev_class = c.oid AND r.ev_type = '1')"
	" ELSE (SELECT pg_catalog.string_agg(y.polqual::pg_catalog.text, ' ')"
	" FROM pg_catalog.pg_policy y WHERE y.polrelid = c.oid AND y.polcmd IN ('r', '*'))"
	" END OFFSET 0) b(tree)"
	" WHERE (c.oid = ANY (" OID_LIST("$2") ") OR c.relname = ANY (" NAME_LIST("$4") "))"
	" AND c.oid <> ALL (" OID_LIST("$6") ") AND (c.relkind = 'v' OR c.relrowsecurity)";

/* Most relations are plain tables, for which this short query is all. */
static const char relation_pg[] =
	"SELECT c.oid FROM pg_catalog.pg_class c WHERE c.oid = " PG_TABLE_OID
	" AND c.oid >= " PG_FIRST_USER_OID " AND (c.relkind = 'v'"
	" OR (c.relrowsecurity AND pg_catalog.row_security_active(c.oid)))";

/* clang-format on */

/* The parameters of level_pg. */
struct level {
	struct buf functions, relations, calls, names;
};

static void put_item(struct buf *list, char separator, struct bytes item)
{
	if (item.len == 0)
		return;
	buf_put_char(list, separator);
	buf_put(list, item);
}

/* Adds what a function's body names to the next level. */
static int follow_body(struct function_search *s, struct bytes body,
		       struct level *next, bool *writes)
{
	struct sql_routine r;
	int rc = sql_routine_read(&r, s->arena, SQL_POSTGRES, body);

	*writes = rc != OK || r.writes;
	for (size_t i = 0; !*writes && i < r.n_calls; i++)
		put_item(&next->calls, 1, r.calls[i].name.text);
	for (size_t i = 0; !*writes && i < r.n_names; i++)
		put_item(&next->names, 1, r.names[i].text);
	return rc == E_NOMEM ? rc : OK;
}

static int follow_row(struct function_search *s, const struct db_result *r,
		      size_t row, struct level *next)
{
	struct bytes schema = db_value(r, row, SCHEMA).data;
	struct bytes name = db_value(r, row, NAME).data;
	struct value kind = db_value(r, row, KIND);
	bool writes = value_has_text(kind, "w");
	int rc = OK;

	if (!value_has_text(kind, "r") || db_value(r, row, READS).data.len > 0)
		s->reads = FUNCTION_READS_UNKNOWN;
	if (s->versions)
		put_item(s->versions, ',', db_value(r, row, VERSION).data);
	if (!value_has_text(kind, "r") &&
	    (value_has_text(kind, "n") || is_trusted(s, schema, name)))
		return OK;
	if (value_has_text(kind, "b"))
		rc = follow_body(s, db_value(r, row, BODY).data, next, &writes);
	if (rc == OK && writes)
		return set_search_result(s, FUNCTION_WRITER, schema, name);
	put_item(&next->functions, ',', db_value(r, row, CALLS).data);
	put_item(&next->relations, ',', db_value(r, row, READS).data);
	return rc;
}

static int level_error(const struct level *l)
{
	return buf_error(&l->functions) != OK ||
			       buf_error(&l->relations) != OK ||
			       buf_error(&l->calls) != OK ||
			       buf_error(&l->names) != OK
		       ? E_NOMEM
		       : OK;
}

static void level_init(struct level *l, struct arena *arena)
{
	buf_init(&l->functions, &arena->as_mem);
	buf_init(&l->relations, &arena->as_mem);
	buf_init(&l->calls, &arena->as_mem);
	buf_init(&l->names, &arena->as_mem);
}

static struct bytes text_of(struct buf *b)
{
	return bytes_of(buf_text(b));
}

int function_search_oids(struct function_search *s, struct bytes functions,
			 struct bytes relations)
{
	struct level now, seen;
	int rc = OK;

	s->found = FUNCTION_NONE;
	level_init(&now, s->arena);
	level_init(&seen, s->arena);
	put_item(&now.functions, ',', functions);
	put_item(&now.relations, ',', relations);
	while (rc == OK && !s->found &&
	       now.functions.len + now.relations.len + now.calls.len +
			       now.names.len >
		       0) {
		struct bytes params[] = {
			text_of(&now.functions),  text_of(&now.relations),
			text_of(&now.calls),      text_of(&now.names),
			text_of(&seen.functions), text_of(&seen.relations)
		};
		struct db_result r = { 0 };

		rc = level_error(&now) == OK ? level_error(&seen) : E_NOMEM;
		if (rc == OK)
			rc = query_catalog(s, level_pg, params,
					   ARRAY_LEN(params), &r);
		level_init(&now, s->arena);
		for (size_t i = 0; rc == OK && !s->found && i < r.n_rows; i++) {
			put_item(value_has_text(db_value(&r, i, KIND), "r")
					 ? &seen.relations
					 : &seen.functions,
				 ',', db_value(&r, i, OID).data);
			rc = follow_row(s, &r, i, &now);
		}
	}
	buf_put(&s->functions, buf_bytes(&seen.functions));
	buf_put(&s->relations, buf_bytes(&seen.relations));
	if (level_error(&now) != OK || level_error(&seen) != OK ||
	    buf_error(&s->functions) != OK || buf_error(&s->relations) != OK)
		return E_NOMEM;
	return rc;
}

/* ---- MySQL and MariaDB: depth first. Only views call stored functions. ---- */

/* Views and functions nest deeper only if they are recursive. */
#define DEPTH_MAX 32

#define MY_SCHEMA "COALESCE(NULLIF(?, /*M! _binary */''), DATABASE())"

static const char relation_my[] =
	"SELECT TABLE_SCHEMA, TABLE_TYPE FROM information_schema.TABLES"
	" WHERE TABLE_SCHEMA = " MY_SCHEMA " AND TABLE_NAME = ?" MY_ALL_ROWS;
static const char view_my[] =
	"SELECT VIEW_DEFINITION FROM information_schema.VIEWS"
	" WHERE TABLE_SCHEMA = ? AND TABLE_NAME = ?" MY_ALL_ROWS;
static const char function_my[] =
	"SELECT SQL_DATA_ACCESS IN ('NO SQL', 'READS SQL DATA'), ROUTINE_DEFINITION"
	" FROM information_schema.ROUTINES WHERE ROUTINE_TYPE = 'FUNCTION'"
	" AND ROUTINE_SCHEMA = ? AND ROUTINE_NAME = ?" MY_ALL_ROWS;

static const char body_my[] =
	"SELECT SQL_DATA_ACCESS, ROUTINE_DEFINITION, ROUTINE_SCHEMA"
	" FROM information_schema.ROUTINES WHERE ROUTINE_TYPE = 'FUNCTION'"
	" AND ROUTINE_SCHEMA = " MY_SCHEMA " AND ROUTINE_NAME = ?" MY_ALL_ROWS;

static void raise_reads(enum function_reads *reads, enum function_reads to)
{
	if (to > *reads)
		*reads = to;
}

static bool token_spells(struct bytes text, const struct token *t,
			 const char *word)
{
	return t->len == strlen(word) &&
	       strncasecmp((const char *)text.data + t->at, word, t->len) == 0;
}

/* Whether the token ends FOR UPDATE, FOR SHARE, SHARE MODE or GET_LOCK(. It is not the first. */
static bool takes_lock(struct bytes body, const struct token *t)
{
	if (t->kind == T_LEFT)
		return token_spells(body, t - 1, "GET_LOCK");
	if (token_spells(body, t - 1, "FOR"))
		return token_spells(body, t, "UPDATE") ||
		       token_spells(body, t, "SHARE");
	return token_spells(body, t - 1, "SHARE") &&
	       token_spells(body, t, "MODE");
}

static int classify_body(struct function_search *s, struct bytes body,
			 enum function_reads *reads)
{
	const struct sql_options options = { .mariadb = db_is_mariadb(s->db),
					     .tokens_max = 1000000 };
	bool selects = false, has_table = false, locks = false;
	struct tokens tokens = { 0 };
	size_t depth = 0;
	int rc = tokens_cut(&tokens, &s->arena->as_mem, SQL_MYSQL, &options,
			    body);

	for (size_t i = 0; rc == OK && i < tokens.n; i++) {
		const struct token *t = &tokens.items[i];

		depth += t->kind == T_LEFT;
		depth -= t->kind == T_RIGHT;
		if (token_spells(body, t, "SELECT")) {
			raise_reads(reads, FUNCTION_READS_AS_CALLER);
			selects |= depth == 0;
		}
		selects |= token_spells(body, t, "CURSOR");
		has_table |= selects && token_spells(body, t, "FROM");
		locks |= token_spells(body, t, "UPDATE") ||
			 token_spells(body, t, "SHARE") ||
			 token_spells(body, t, "INSERT");
		s->locks |= i > 0 && takes_lock(body, t);
		if (t->kind != T_SEMICOLON)
			continue;
		if (has_table)
			raise_reads(reads, locks ? FUNCTION_READS_UNKNOWN
						 : FUNCTION_READS_SNAPSHOT);
		selects = has_table = locks = false;
	}
	tokens_fini(&tokens);
	return rc;
}

static int search_reads_my(struct function_search *s, struct bytes schema,
			   const struct sql_call *call, size_t depth,
			   enum function_reads *reads)
{
	const struct bytes names[] = { call->schema.text.len ? call->schema.text
							     : schema,
				       call->name.text };
	struct sql_routine routine;
	struct db_result r;
	struct bytes body;
	int rc = query_catalog(s, body_my, names, 2, &r);

	if (rc != OK || r.n_rows == 0)
		return rc;
	body = db_value(&r, 0, 1).data;
	if (body.len == 0 && value_has_text(db_value(&r, 0, 0), "NO SQL"))
		return OK;
	rc = body.len > 0 && depth < DEPTH_MAX ? classify_body(s, body, reads)
					       : E_UNSUPPORTED;
	if (rc == OK)
		rc = sql_routine_read(&routine, s->arena, SQL_MYSQL, body);
	if (rc != OK || routine.writes) {
		raise_reads(reads, FUNCTION_READS_UNKNOWN);
		return rc == E_NOMEM ? rc : OK;
	}
	for (size_t i = 0; rc == OK && i < routine.n_calls; i++) {
		enum function_reads ignored = FUNCTION_READS_UNKNOWN;

		rc = search_reads_my(
			s, db_value(&r, 0, 2).data, &routine.calls[i],
			depth + 1,
			*reads < FUNCTION_READS_UNKNOWN ? reads : &ignored);
	}
	return rc;
}

int function_search_reads(struct function_search *s,
			  const struct sql_call *call,
			  enum function_reads *reads)
{
	return search_reads_my(s, BYTES(""), call, 0, reads);
}

/* `stored`: it is known to be a stored function, even if this user cannot see it. */
static int search_function_my(struct function_search *s, struct bytes schema,
			      const struct sql_call *call, bool stored,
			      size_t depth)
{
	struct bytes names[] = { call->schema.text.len ? call->schema.text
						       : schema,
				 call->name.text };
	struct sql_routine body;
	struct db_result r;
	int rc;

	if (is_trusted(s, names[0], names[1]))
		return OK;
	s->calls_stored |= stored;
	rc = depth == 0 ? search_reads_my(s, schema, call, 0, &s->reads) : OK;
	if (rc == OK)
		rc = query_catalog(s, function_my, names, 2, &r);
	if (rc != OK || (r.n_rows == 0 && !stored) ||
	    (r.n_rows > 0 && value_has_text(db_value(&r, 0, 0), "1")))
		return rc;
	rc = r.n_rows > 0 && db_value(&r, 0, 1).data.len > 0 &&
			     depth < DEPTH_MAX
		     ? sql_routine_read(&body, s->arena, SQL_MYSQL,
					db_value(&r, 0, 1).data)
		     : E_UNSUPPORTED;
	if (rc == E_NOMEM)
		return rc;
	if (rc != OK || body.writes || body.queries)
		return set_search_result(s, FUNCTION_WRITER, names[0],
					 names[1]);
	for (size_t i = 0; rc == OK && !s->found && i < body.n_calls; i++)
		rc = search_function_my(s, names[0], &body.calls[i],
					body.calls[i].schema.text.len > 0,
					depth + 1);
	return rc;
}

int function_search_stored(struct function_search *s, struct bytes schema,
			   const struct sql_call *call)
{
	s->found = FUNCTION_NONE;
	return search_function_my(s, schema, call, true, 0);
}

static int search_relation_my(struct function_search *s, struct bytes schema,
			      struct bytes name, size_t depth);

/* The server prints the name of a stored function in quotes, and no other. */
static int search_view_my(struct function_search *s,
			  const struct bytes names[2], size_t depth)
{
	struct sql_options options = { .mariadb = db_is_mariadb(s->db) };
	const struct sql_statement *st;
	struct sql_script *script;
	struct db_result r;
	int rc = query_catalog(s, view_my, names, 2, &r);

	if (rc == OK)
		rc = sql_parse(&s->arena->as_mem, SQL_MYSQL, &options,
			       r.n_rows > 0 ? db_value(&r, 0, 0).data
					    : BYTES(""),
			       &script);
	if (rc != OK)
		return rc;
	st = &script->statements[0];
	if (st->kind != SQL_READ || depth == DEPTH_MAX)
		return set_search_result(s, FUNCTION_UNSEEN, names[0],
					 names[1]);
	for (size_t i = 0; rc == OK && !s->found && i < st->n_calls; i++)
		if (st->calls[i].name.quoted)
			rc = search_function_my(s, names[0], &st->calls[i],
						true, 0);
		else
			s->locks |=
				sql_same_name(SQL_MYSQL, st->calls[i].name.text,
					      BYTES("get_lock"));
	for (size_t i = 0; rc == OK && !s->found && i < st->n_reads; i++)
		rc = search_relation_my(s,
					st->reads[i].schema.text.len
						? st->reads[i].schema.text
						: names[0],
					st->reads[i].name.text, depth + 1);
	return rc;
}

static int search_relation_my(struct function_search *s, struct bytes schema,
			      struct bytes name, size_t depth)
{
	struct bytes names[] = { schema, name };
	const struct value params[] = { { VALUE_TEXT, schema },
					{ VALUE_TEXT, name } };
	const struct db_stmt stmt = { .sql = bytes_of(relation_my),
				      .params = params,
				      .n_params = 2,
				      .keep = true,
				      .any_user = true };
	struct db_result r;
	int rc = db_read_catalog(s->db, &stmt, s->arena, &r);

	/* A view reads with its definer's rights, which this user may lack. */
	if (rc == OK && r.n_rows == 0 && depth > 0)
		return set_search_result(s, FUNCTION_UNSEEN, schema, name);
	if (rc != OK || r.n_rows == 0 ||
	    !value_has_text(db_value(&r, 0, 1), "VIEW") ||
	    value_has_text(db_value(&r, 0, 0), "sys") ||
	    value_has_text(db_value(&r, 0, 0), "mysql"))
		return rc;
	names[0] = db_value(&r, 0, 0).data;
	if (depth == 0)
		s->view_schema = names[0];
	return search_view_my(s, names, depth);
}

int function_search_relation(struct function_search *s, struct bytes schema,
			     struct bytes name)
{
	struct bytes names[] = { schema.len ? schema : BYTES(""), name };
	struct db_result r;
	int rc;

	s->found = FUNCTION_NONE;
	if (db_dialect(s->db) == DIALECT_SQLITE)
		return OK;
	if (db_dialect(s->db) == DIALECT_MYSQL)
		return search_relation_my(s, names[0], name, 0);
	rc = query_catalog(s, relation_pg, names, 2, &r);
	if (rc != OK || r.n_rows == 0)
		return rc;
	return function_search_oids(s, BYTES(""), db_value(&r, 0, 0).data);
}

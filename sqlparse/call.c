#include "base/bytes.h"
#include "sqlparse/parser.h"

/*
 * Functions that the database must be asked about: every name in front of a
 * bracket, unless the server would never take it for a function of the application.
 * PostgreSQL overloads by argument type, so there only keywords are exempt.
 */

static const char pg_keywords[] =
	" between bit cast char character coalesce dec decimal exists extract"
	" float greatest interval least nullif numeric position row time"
	" timestamp trim values varchar ";

/* A lookup would also reset what ROW_COUNT() and FOUND_ROWS() report. */
const char sql_mysql_builtins[] =
	" abs avg cast ceil ceiling char char_length coalesce concat concat_ws"
	" connection_id count curdate current_timestamp current_user curtime"
	" database date date_add date_format date_sub datediff day decimal"
	" dense_rank extract first_value floor found_rows from_unixtime"
	" greatest group_concat hex ifnull instr json_array json_contains"
	" json_extract json_object json_set json_unquote lag last_insert_id"
	" last_value lead least length lower lpad ltrim max min month now"
	" ntile nullif octet_length position pow power rand rank reverse round"
	" row_count row_number rpad rtrim sha2 sign sqrt substr substring sum"
	" sysdate timestampdiff trim truncate unhex unix_timestamp upper user"
	" utc_timestamp uuid version year ";

static bool is_listed(const char *list, struct bytes name)
{
	char word[32] = " ";

	if (name.len + 3 > sizeof word)
		return false;
	for (size_t i = 0; i < name.len; i++)
		word[i + 1] = (char)ascii_lower(name.data[i]);
	word[name.len + 1] = ' ';
	return memmem(list, strlen(list), word, name.len + 2) != NULL;
}

bool sql_is_common_function(enum sql_dialect dialect, struct bytes name)
{
	return !(function_flags(dialect, name) & SQL_HAS_CALL) ||
	       is_listed(dialect == SQL_MYSQL ? sql_mysql_builtins
					      : pg_keywords,
			 name);
}

static bool is_common(const struct parser *p, const struct token *t)
{
	return t->kind == T_WORD &&
	       (word_reserved(t->word, p->dialect) ||
		!(function_flags(p->dialect, token_text(p, t)) & SQL_HAS_CALL));
}

/* Whether a call of the application's own may begin with this token's name. */
static bool may_be_own(const struct parser *p, size_t at, bool qualified)
{
	const struct token *t = &p->tokens[at];
	struct bytes text = token_text(p, t);

	if (t->kind == T_NAME || qualified)
		return true;
	if (word_reserved(t->word, p->dialect))
		return p->dialect == SQL_POSTGRES &&
		       (t->word == W_LEFT || t->word == W_RIGHT ||
			t->word == W_ISNULL);
	if (p->dialect == SQL_POSTGRES)
		return !is_listed(pg_keywords, text) &&
		       !(t->word == W_CONFLICT && p->st->kind == SQL_INSERT &&
			 t[-1].word == W_ON);
	/* With a blank in front of the bracket, count (…) is a stored function. */
	if (p->dialect == SQL_MYSQL)
		return t[1].at != t->at + t->len ||
		       !is_listed(sql_mysql_builtins, text);
	return !is_common(p, t);
}

static bool is_known(const struct sql_statement *st, const struct sql_call *c)
{
	for (size_t i = 0; i < st->n_calls; i++)
		if (bytes_equal(st->calls[i].name.text, c->name.text) &&
		    bytes_equal(st->calls[i].schema.text, c->schema.text))
			return true;
	return false;
}

/* The call whose last name is the token `at`. */
static bool add_call(struct parser *p, size_t from, size_t at)
{
	bool qualified = at >= from + 2 && p->tokens[at - 1].kind == T_DOT;
	struct sql_statement *st = p->st;
	struct sql_call call = { 0 }, *items;

	if (!may_be_own(p, at, qualified))
		return true;
	call.common = !qualified && is_common(p, &p->tokens[at]);
	p->pos = qualified ? at - 2 : at;
	if (qualified && is_name(p, 0)) {
		if (!name_take(p, &call.schema))
			return false;
		take_token(p); /* the dot */
	}
	p->pos = at;
	if (!name_take(p, &call.name))
		return false;
	if (call.name.span.at == st->target.name.span.at ||
	    (st->prepared.text.len &&
	     call.name.span.at == st->prepared.span.at) ||
	    is_known(st, &call))
		return true;
	items = list_room(p, st->calls, st->n_calls, sizeof *items);
	if (!items)
		return false;
	st->calls = items;
	items[st->n_calls++] = call;
	return true;
}

/* MySQL: whether the name at `at` and its bracket are those of a WITH query or of a
 * derived table. PostgreSQL's functions can stand in both places. */
static bool has_column_list(const struct parser *p, size_t at, size_t to)
{
	const struct token *t = p->tokens;
	size_t end = at + 2;

	if (p->dialect != SQL_MYSQL)
		return false;
	while (end < to && (t[end].kind == T_NAME || t[end].kind == T_WORD ||
			    t[end].kind == T_COMMA))
		end++;
	if (end == to || t[end].kind != T_RIGHT)
		return false;
	return (at > 0 && t[at - 1].kind == T_RIGHT) ||
	       (end + 2 < to && t[end + 1].kind == T_WORD &&
		t[end + 1].word == W_AS && t[end + 2].kind == T_LEFT);
}

bool find_calls(struct parser *p, size_t from, size_t to)
{
	p->st->script = p->script;
	for (size_t at = from; at + 1 < to; at++) {
		enum token_kind kind = p->tokens[at].kind;

		if ((kind == T_WORD || kind == T_NAME) &&
		    p->tokens[at + 1].kind == T_LEFT &&
		    !has_column_list(p, at, to) && !add_call(p, from, at))
			return false;
	}
	return true;
}

void sql_put_builtin_calls(struct buf *out, const struct sql_statement *st,
			   const struct sql_call *call)
{
	const struct sql_script *s = st->script;
	const struct tokens *cut = &s->tokens->cut;
	const struct bytes name = call->name.text;
	size_t from = st->span.at, end = from + st->span.len;

	for (size_t i = 1; i + 1 < cut->n && cut->items[i].at < end; i++) {
		const struct token *t = &cut->items[i];

		if (t->at < from || t->kind != T_WORD || t[-1].kind == T_DOT ||
		    t[1].kind != T_LEFT ||
		    !sql_same_name(
			    SQL_SQLITE,
			    sql_text(s, (struct sql_span){ t->at, t->len }),
			    name))
			continue;
		buf_put(out,
			sql_text(s, (struct sql_span){ from, t->at - from }));
		buf_put_text(out, "pg_catalog.");
		from = t->at;
	}
	buf_put(out, sql_text(s, (struct sql_span){ from, end - from }));
}

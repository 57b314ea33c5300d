#include "base/utf8.h"
#include "sqlparse/parser.h"

/*
 * SET and PRAGMA: what a session is told. Most of it is the application's own
 * business, and drivers send some whenever a pool connects. Refused is what
 * changes other sessions, what no image of rows could allow for, and character
 * sets in which nobody could read the next statement.
 */

static bool is_any_text(const struct parser *p, size_t at,
			const char *const list[])
{
	for (size_t i = 0; list[i]; i++) {
		if (is_text_at(p, at, list[i]))
			return true;
	}
	return false;
}

static bool same(struct bytes name, const char *known)
{
	return sql_same_name(SQL_MYSQL, name, bytes_of(known));
}

/* The text of a word, a name or a string without its quotes. */
static bool is_plain(const struct parser *p, const char *text)
{
	struct bytes t = token_text(p, peek_token(p));

	if (t.len > 1 && memchr("'\"`", t.data[0], 3))
		t = (struct bytes){ t.data + 1, t.len - 2 };
	return sql_same_name(SQL_MYSQL, t, bytes_of(text));
}

/* The character set that statements will come in. The token stays. */
static void check_charset(struct parser *p)
{
	static const char *const known[] = {
		"utf8mb4", "utf8",    "utf8mb3", "utf-8",     "unicode",
		"latin1",  "ascii",   "binary",  "sql_ascii", "latin2",
		"latin5",  "latin7",  "latin9",  "cp1250",    "cp1251",
		"cp1257",  "win1250", "win1251", "win1252",   "win1253",
		"win1254", "win1257", "koi8r",   "koi8u"
	};
	const struct bytes text = p->script->text,
			   value = token_text(p, peek_token(p));

	p->st->changes_syntax = true;
	/* The agent reads the value back. Until then, only ASCII is safe to parse. */
	if (is_kind(p, T_VARIABLE) &&
	    utf8_is_ascii((struct bytes){
		    value.data, (size_t)(text.data + text.len - value.data) }))
		return;
	for (size_t i = 0; i < ARRAY_LEN(known); i++)
		if (is_plain(p, known[i]))
			return;
	parse_refuse(
		p,
		"Treaty cannot reliably parse SQL in this character set: use utf8mb4 (PostgreSQL: UTF8)");
}

/* ---- PostgreSQL ---- */

static bool set_postgres(struct parser *p)
{
	struct sql_name name;

	if (!accept_word(p, W_SESSION))
		accept_word(p, W_LOCAL);
	if (!is_name(p, 0))
		return parse_fail(p, "a setting's name behind SET");
	if (!name_take(p, &name))
		return false;
	if (!accept_word(p, W_TO))
		accept_op(p, "=");
	if (same(name.text, "standard_conforming_strings"))
		p->st->changes_syntax = true;
	else if (same(name.text, "client_encoding") || same(name.text, "names"))
		check_charset(p);
	else if (same(name.text, "session_replication_role") &&
		 !is_plain(p, "origin"))
		parse_refuse(
			p,
			"this setting turns off triggers and foreign keys: set it before the global transaction begins");
	return skip_rest(p);
}

/* ---- MySQL ---- */

static bool is_scope(enum word w)
{
	static const enum word scopes[] = { W_GLOBAL,  W_SESSION,      W_LOCAL,
					    W_PERSIST, W_PERSIST_ONLY, W_NONE };

	return is_one_of(w, scopes);
}

static uint8_t lower(uint8_t c)
{
	return c >= 'A' && c <= 'Z' ? (uint8_t)(c | 0x20) : c;
}

static bool starts(struct bytes text, const char *with)
{
	for (size_t i = 0; with[i]; i++) {
		if (i >= text.len || lower(text.data[i]) != (uint8_t)with[i])
			return false;
	}
	return true;
}

/* The name of a system variable without @@ and scope; a user's has none. */
static struct bytes variable(struct parser *p, bool *global)
{
	static const char *const scopes[] = { "global.", "persist.",
					      "persist_only.", "session.",
					      "local." };
	struct bytes name = token_text(p, take_token(p));

	if (name.data[0] == '@' && !(name.len > 1 && name.data[1] == '@'))
		return (struct bytes){ NULL, 0 };
	if (name.data[0] == '@')
		name = (struct bytes){ name.data + 2, name.len - 2 };
	if (name.len > 2 && memchr("`\"", name.data[0], 2))
		name = (struct bytes){ name.data + 1, name.len - 2 };
	for (size_t i = 0; i < ARRAY_LEN(scopes); i++) {
		size_t n = bytes_of(scopes[i]).len;

		if (!starts(name, scopes[i]))
			continue;
		*global |= i < 3;
		return (struct bytes){ name.data + n, name.len - n };
	}
	return name;
}

/* ON and ALL are reserved, but values here. */
static bool set_value(struct parser *p, struct sql_expr *out)
{
	enum token_kind behind = token_ahead(p, 1)->kind;
	size_t from = p->pos;
	unsigned outer;

	if (!is_kind(p, T_WORD) || (behind != T_COMMA && behind != T_END))
		return parse_expr(p, out);
	expr_begin(p, &outer);
	take_token(p);
	return expr_end(p, from, outer, out);
}

/* SET autocommit = ...; the value must be plain. */
static bool set_autocommit(struct parser *p, const struct sql_expr *value)
{
	struct bytes text = sql_text(p->script, value->span);

	p->st->kind = SQL_TXN;
	p->st->txn.sort = SQL_TXN_AUTOCOMMIT;
	p->st->txn.to_default = same(text, "default");
	p->st->txn.autocommit = same(text, "1") || same(text, "on") ||
				same(text, "true") || same(text, "'on'") ||
				p->st->txn.to_default;
	if (!p->st->txn.autocommit && !same(text, "0") && !same(text, "off") &&
	    !same(text, "false") && !same(text, "'off'"))
		parse_refuse(
			p,
			"the new value of autocommit is not a literal: write 0 or 1");
	return true;
}

static bool is_off(struct bytes text)
{
	return same(text, "0") || same(text, "off") || same(text, "false");
}

/* A setting that changes what statements do. `from`: its value's first token. */
static void check_variable(struct parser *p, struct bytes name, size_t from,
			   struct bytes value)
{
	static const char *const syntax[] = { "sql_mode",
					      "character_set_connection",
					      "collation_connection" };
	static const char *const checks[] = { "foreign_key_checks",
					      "unique_checks" };
	size_t behind = p->pos;

	for (size_t i = 0; i < ARRAY_LEN(syntax); i++)
		p->st->changes_syntax |= same(name, syntax[i]);
	for (size_t i = 0; i < ARRAY_LEN(checks); i++)
		p->st->changes_checks |= same(name, checks[i]);
	if (same(name, "character_set_client") ||
	    (same(name, "character_set_results") && !same(value, "null"))) {
		p->pos = from;
		check_charset(p);
		p->pos = behind;
	}
	if (same(name, "sql_auto_is_null") && !is_off(value))
		parse_refuse(
			p,
			"this setting makes IS NULL match the last inserted row: leave it off and use LAST_INSERT_ID()");
	if (same(name, "completion_type") && !same(value, "0") &&
	    !same(value, "no_chain") && !same(value, "'no_chain'"))
		parse_refuse(
			p,
			"this setting makes COMMIT start a transaction or disconnect: leave it at NO_CHAIN");
}

/* One a = b of the list. */
static bool set_variable(struct parser *p, size_t *autocommits)
{
	struct sql_expr value;
	struct bytes name;
	bool global = false;
	size_t from;

	if (is_kind(p, T_WORD) && is_scope(peek_token(p)->word) &&
	    is_name(p, 1)) {
		global = !is_word(p, W_SESSION) && !is_word(p, W_LOCAL);
		take_token(p);
	}
	if (!is_name(p, 0) && !is_kind(p, T_VARIABLE))
		return parse_fail(p, "a variable behind SET");
	name = variable(p, &global);
	if (!accept_op(p, "=") && !accept_op(p, ":="))
		return parse_fail(p, "=");
	from = p->pos;
	if (!set_value(p, &value))
		return false;
	if (global)
		parse_refuse(
			p,
			"SET GLOBAL affects all sessions: run it outside the global transaction");
	check_variable(p, name, from, sql_text(p->script, value.span));
	if (!same(name, "autocommit"))
		return true;
	++*autocommits;
	return set_autocommit(p, &value);
}

static bool at_charset(const struct parser *p)
{
	return is_text_at(p, 0, "names") || is_text_at(p, 0, "charset") ||
	       (is_text_at(p, 0, "character") && is_text_at(p, 1, "set"));
}

/* NAMES x COLLATE y, CHARSET x, CHARACTER SET x */
static bool set_charset(struct parser *p)
{
	p->pos += is_text_at(p, 0, "character") ? 2 : 1;
	check_charset(p);
	if (!is_kind(p, T_WORD) && !is_kind(p, T_STRING) && !is_kind(p, T_NAME))
		return parse_fail(p, "a character set");
	take_token(p);
	if (!accept_word(p, W_COLLATE))
		return true;
	if (!is_kind(p, T_WORD) && !is_kind(p, T_STRING) && !is_kind(p, T_NAME))
		return parse_fail(p, "a collation");
	take_token(p);
	return true;
}

static bool set_mysql(struct parser *p)
{
	size_t autocommits = 0, n = 0;

	if (is_word(p, W_STATEMENT)) {
		parse_refuse(p,
			     "SET STATEMENT hides a statement: run it on its "
			     "own");
		return skip_rest(p);
	}
	if (is_word(p, W_ROLE) && !(token_ahead(p, 1)->kind == T_OP)) {
		/* A comma precedes another role on MySQL, another setting on MariaDB. */
		if (!p->options->mariadb || token_ahead(p, 2)->kind != T_COMMA)
			return skip_rest(p);
		p->pos += 3;
		n++;
	}
	do {
		if (is_word(p, W_PASSWORD) || is_word(p, W_DEFAULT)) {
			p->st->kind = SQL_DDL;
			parse_refuse(
				p,
				"accounts cannot be changed in a global transaction: change them outside of it");
			return skip_rest(p);
		}
		if (!(at_charset(p) ? set_charset(p)
				    : set_variable(p, &autocommits)))
			return false;
		n++;
	} while (accept_kind(p, T_COMMA));
	p->st->txn.together = autocommits > 0 && n > 1;
	return true;
}

bool set_statement(struct parser *p)
{
	p->st->kind = SQL_SESSION;
	take_token(p);
	if (p->dialect == SQL_POSTGRES)
		return set_postgres(p);
	return set_mysql(p);
}

/* ---- SQLite ---- */

static const char *const pragma_reads[] = {
	"table_info",
	"table_xinfo",
	"table_list",
	"index_list",
	"index_info",
	"index_xinfo",
	"foreign_key_list",
	"foreign_key_check",
	"integrity_check",
	"quick_check",
	"database_list",
	"collation_list",
	"function_list",
	"module_list",
	"pragma_list",
	"compile_options",
	NULL,
};

/* Told to the connection only. */
static const char *const pragma_session[] = {
	"busy_timeout",
	"cache_size",
	"cache_spill",
	"mmap_size",
	"temp_store",
	"threads",
	"analysis_limit",
	"soft_heap_limit",
	"hard_heap_limit",
	"query_only",
	"journal_size_limit",
	"wal_autocheckpoint",
	"automatic_index",
	"secure_delete",
	"cell_size_check",
	"fullfsync",
	"checkpoint_fullfsync",
	"read_uncommitted",
	NULL,
};

/* SQLite refuses or ignores these inside of a local transaction, and between
 * two of them they touch no image. */
static const char *const pragma_between[] = {
	"foreign_keys", "defer_foreign_keys",
	"synchronous",  "legacy_alter_table",
	NULL,
};

/* These act even when asked without a value. */
static const char *const pragma_acts[] = {
	"optimize", "wal_checkpoint", "incremental_vacuum", "shrink_memory",
	NULL,
};

/* Behind the pragma's name: = value or (value). */
static bool sets_journal(const struct parser *p, size_t name)
{
	static const char *const modes[] = { "wal", "delete", "truncate",
					     "persist", NULL };

	return is_text_at(p, name, "journal_mode") &&
	       is_any_text(p, name + 2, modes);
}

bool pragma_statement(struct parser *p)
{
	size_t name = 0;

	p->st->kind = SQL_SESSION;
	take_token(p);
	if (is_name(p, 0) && token_ahead(p, 1)->kind == T_DOT)
		name = 2;
	if (!is_name(p, name))
		return parse_fail(p, "a pragma's name");
	if (is_any_text(p, name, pragma_reads) ||
	    (token_ahead(p, name + 1)->kind == T_END &&
	     !is_any_text(p, name, pragma_acts)))
		p->st->kind = SQL_READ;
	else if (!is_any_text(p, name, pragma_session) &&
		 !is_any_text(p, name, pragma_between) &&
		 !sets_journal(p, name))
		parse_refuse(
			p,
			"this PRAGMA changes the database or the behaviour of statements: run it before the global transaction begins");
	return skip_rest(p);
}

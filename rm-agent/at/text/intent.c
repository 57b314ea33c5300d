#include "rm-agent/at/text/intent.h"

#include "base/bytes.h"
#include "rm-agent/at/text/server.h"
#include "sqlparse/lexer.h"

/* Enough for ROLLBACK TRANSACTION name TO. */
#define HEAD_TOKENS  4
#define USES_ROWS    (INTENT_WRITES | INTENT_CHANGES_ROWS | INTENT_READS)
#define IN_ANY_TOKEN (INTENT_CHANGES_ROWS | INTENT_READS | INTENT_RUNS_CODE)

/* What the tokens of one statement have shown. */
struct statement_words {
	enum word head[HEAD_TOKENS];
	bool has_parenthesis;
	bool has_inner_write; /* a write's verb next to a parenthesis */
	bool has_to;          /* outside parentheses */
	bool names_table;     /* or calls a function that may read one */
	bool calls_own;       /* a function that is no usual built-in one */
	bool has_body;        /* a routine's, with semicolons of its own */
};

static bool is_write_verb(enum word w)
{
	return w == W_INSERT || w == W_UPDATE || w == W_DELETE ||
	       w == W_MERGE || w == W_REPLACE;
}

static struct bytes text_of_token(const struct lexer *l, struct token t)
{
	return (struct bytes){ l->s + t.at, t.len };
}

/* Drivers and pools call these to set up or check a connection. */
static bool is_session_function(struct bytes name)
{
	static const char *const names[] = {
		"version",    "database", "current_schema", "current_setting",
		"set_config", "now",      "convert_tz"
	};

	for (size_t i = 0; i < ARRAY_LEN(names); i++)
		if (bytes_is_nocase(name, names[i]))
			return true;
	return false;
}

static bool starts_body(const struct lexer *l, const struct statement_words *s,
			enum word w)
{
	if (s->head[0] != W_CREATE && s->head[0] != W_ALTER)
		return false;
	if (l->dialect != SQL_MYSQL)
		return w == W_BEGIN;
	return w == W_TRIGGER || w == W_PROCEDURE || w == W_FUNCTION ||
	       w == W_EVENT;
}

/* Whether a call of the application's function can begin with last[0]. */
static bool may_name_own_function(const struct lexer *l,
				  const struct token last[3])
{
	if (last[1].kind == T_DOT)
		return l->dialect != SQL_POSTGRES ||
		       !bytes_is_nocase(text_of_token(l, last[2]),
					"pg_catalog");
	if (last[0].kind != T_WORD)
		return last[0].kind == T_NAME;
	return !(word_reserved(last[0].word, l->dialect) ||
		 sql_is_common_function(l->dialect, text_of_token(l, last[0])));
}

static void note_token(const struct lexer *l, struct statement_words *s,
		       const struct token last[3], struct token t)
{
	s->has_parenthesis |= t.kind == T_LEFT;
	s->calls_own = s->calls_own ||
		       (t.kind == T_LEFT && may_name_own_function(l, last));
	/* INSERT( and REPLACE( are string functions. */
	s->has_inner_write |=
		is_write_verb(last[0].word) && t.kind != T_LEFT &&
		(last[1].kind == T_LEFT || last[1].kind == T_RIGHT) &&
		t.kind != T_RIGHT && t.kind != T_COMMA;
	s->names_table |= t.word == W_TABLE ||
			  (last[0].word == W_FROM &&
			   !bytes_is_nocase(text_of_token(l, t), "DUAL")) ||
			  (t.kind == T_LEFT &&
			   (last[0].kind == T_WORD || last[0].kind == T_NAME) &&
			   !is_session_function(text_of_token(l, last[0])));
}

/* Reads the statement that begins with *t, and leaves *t at its end. Without `whole` it may stop
 * after the second token, because a text may have megabytes. */
static struct statement_words read_words(struct lexer *l, struct token *t,
					 bool whole)
{
	struct statement_words s = { .head = { t->word },
				     .names_table = t->word == W_TABLE };
	struct token last[3] = { *t };
	size_t depth = 0;

	whole |=
		t->word == W_WITH || t->word == W_COPY || t->word == W_ROLLBACK;
	for (size_t n = 1; t->kind > T_BAD && (whole || n < 2); n++) {
		*t = lex_token(l, t->kind);
		/* Only the server can find the end of MySQL's nested blocks. */
		if (t->word == W_END && last[0].kind == T_SEMICOLON &&
		    l->dialect != SQL_MYSQL)
			s.has_body = false;
		if (t->kind == T_SEMICOLON && depth == 0 && !s.has_body)
			break;
		if (n < HEAD_TOKENS)
			s.head[n] = t->word;
		/* MariaDB's SET STATEMENT … FOR runs the statement that follows. */
		if (s.head[0] == W_SET && s.head[1] == W_STATEMENT) {
			whole = true;
			if (t->word == W_FOR) {
				t->kind = T_SEMICOLON;
				break;
			}
		}
		note_token(l, &s, last, *t);
		depth += t->kind == T_LEFT;
		depth -= t->kind == T_RIGHT && depth > 0;
		s.has_to |= depth == 0 && t->word == W_TO;
		s.has_body |= depth == 0 && starts_body(l, &s, t->word);
		last[2] = last[1];
		last[1] = last[0];
		last[0] = *t;
	}
	return s;
}

static unsigned intent_of_words(enum dialect dialect,
				const struct statement_words *s)
{
	const unsigned writes = INTENT_WRITES | INTENT_CHANGES_ROWS;
	const unsigned calls = s->has_parenthesis ? INTENT_CHANGES_ROWS : 0;
	const unsigned reads = s->names_table ? INTENT_READS : 0;
	const unsigned code = s->calls_own ? INTENT_RUNS_CODE : 0;

	if (is_write_verb(s->head[0]))
		return writes;
	switch (s->head[0]) {
	case W_CALL:
	case W_TRUNCATE:
		return writes;
	case W_LOAD:
		return s->head[1] == W_DATA || s->head[1] == W_XML ? writes : 0;
	case W_COPY:
		return s->has_to ? INTENT_CHANGES_ROWS | INTENT_READS : writes;
	case W_WITH:
		return s->has_inner_write ? writes : calls | reads | code;
	case W_SELECT:
	case W_VALUES:
	case W_TABLE:
	case W_DECLARE:
		return calls | reads | code;
	case W_SET:
		return dialect == DIALECT_MYSQL ? code : 0;
	case W_CREATE:
		return reads;
	case W_EXECUTE:
		return INTENT_CHANGES_ROWS | INTENT_READS | INTENT_RUNS_CODE;
	case W_DO:
		return INTENT_CHANGES_ROWS |
		       (dialect == DIALECT_MYSQL ? code : INTENT_RUNS_CODE);
	case W_FETCH:
	case W_MOVE:
		return INTENT_CHANGES_ROWS;
	case W_EXPLAIN:
		return s->head[1] == W_ANALYZE || s->head[1] == W_ANALYSE
			       ? INTENT_CHANGES_ROWS | INTENT_RUNS_CODE
			       : calls;
	case W_BEGIN:
	case W_START:
		return server_facts[dialect].begin_commits ? INTENT_ENDS : 0;
	case W_ROLLBACK:
		return s->has_to ? 0 : INTENT_ENDS;
	case W_COMMIT:
	case W_END:
	case W_ABORT:
		return INTENT_ENDS;
	default:
		return 0;
	}
}

static unsigned read_text(enum dialect dialect, struct bytes sql,
			  bool backslash_escapes, bool whole)
{
	/* Every version comment counts as code. */
	const struct sql_options options = {
		.no_backslash_escapes = !backslash_escapes,
		.backslash_strings = backslash_escapes,
		.mariadb = true,
		.version = 999999,
	};
	struct lexer l = { .s = sql.data,
			   .n = sql.len,
			   .dialect = server_facts[dialect].parser,
			   .options = &options };
	struct token t = { .kind = T_SEMICOLON };
	unsigned all = 0;

	while (t.kind == T_SEMICOLON) {
		struct statement_words s;
		unsigned own;

		while (t.kind == T_SEMICOLON || t.kind == T_LEFT)
			t = lex_token(&l, t.kind);
		s = read_words(&l, &t, whole);
		own = intent_of_words(dialect, &s);
		if ((all & INTENT_ENDS) && (own & USES_ROWS))
			own |= INTENT_GOES_ON;
		all |= own;
	}
	return all;
}

unsigned intent_of(enum dialect dialect, struct bytes sql, unsigned wanted)
{
	bool whole;
	unsigned found;

	while (sql.len > 0 && (is_space(sql.data[sql.len - 1]) ||
			       sql.data[sql.len - 1] == ';'))
		sql.len--;
	if (sql.len == 0)
		return 0;
	whole = (wanted & IN_ANY_TOKEN) || memchr(sql.data, ';', sql.len);
	found = read_text(dialect, sql, false, whole) & wanted;
	/* Whether a backslash escapes depends on the session, and a string must not pass for a write. */
	if (dialect != DIALECT_SQLITE && memchr(sql.data, '\\', sql.len)) {
		const unsigned other =
			read_text(dialect, sql, true, whole) & wanted;

		found = (found & other) | ((found | other) & IN_ANY_TOKEN);
	}
	return found;
}

#include "proxy/pg/wire/effect.h"

#include "base/bytes.h"
#include "sqlparse/sql.h"
#include "sqlparse/token.h"

#define TOKENS_MAX 1000000 /* as for the parser */

/* The tokens of one statement that are still to be read. */
struct statement_words {
	struct bytes sql;
	const struct token *next, *end;
};

/* Most texts are one query or write, and need not be cut into tokens. */
static bool is_plain(struct bytes sql)
{
	const uint8_t *semicolon =
		sql.len ? memchr(sql.data, ';', sql.len) : NULL;

	return (!semicolon || semicolon == sql.data + sql.len - 1) &&
	       (bytes_starts_nocase(sql, "select") ||
		bytes_starts_nocase(sql, "insert") ||
		bytes_starts_nocase(sql, "update") ||
		bytes_starts_nocase(sql, "delete"));
}

static bool take_word(struct statement_words *w, const char *word)
{
	if (w->next == w->end || w->next->len != strlen(word) ||
	    !bytes_starts_nocase(
		    (struct bytes){ w->sql.data + w->next->at, w->next->len },
		    word))
		return false;
	w->next++;
	return true;
}

static void copy_name(const struct statement_words *w, char *out)
{
	const bool quoted = w->next->kind == T_NAME;
	const uint8_t *text = w->sql.data + w->next->at;
	size_t len = w->next->len;

	if (quoted ? len < 3 || text[0] != '"' : w->next->kind != T_WORD)
		return;
	text += quoted;
	len -= quoted ? 2 : 0;
	if (len > PG_NAME_MAX)
		return;
	for (size_t i = 0; i < len; i++)
		if (text[i] == '"' || text[i] >= 0x80)
			return;
	for (size_t i = 0; i < len; i++)
		out[i] = (char)(quoted ? text[i] : ascii_lower(text[i]));
}

static void read_statement(struct statement_words *w, bool alone,
			   struct pg_effect *out)
{
	if (take_word(w, "begin") || take_word(w, "start")) {
		out->chains |= out->block == PG_BLOCK_ENDS;
		out->block = PG_BLOCK_OPENS;
	} else if (take_word(w, "commit") || take_word(w, "end") ||
		   take_word(w, "rollback") || take_word(w, "abort")) {
		(void)(take_word(w, "work") || take_word(w, "transaction"));
		if (take_word(w, "and") && take_word(w, "chain")) {
			out->chains = true;
			out->block = PG_BLOCK_OPENS;
		} else if (!take_word(w, "to")) {
			out->block = PG_BLOCK_ENDS;
		}
	} else if (take_word(w, "fetch") || take_word(w, "move")) {
		out->fetches = true;
	} else if (take_word(w, "prepare")) {
		if (take_word(w, "transaction") && w->next < w->end &&
		    w->next->kind == T_STRING)
			out->block = PG_BLOCK_ENDS;
	} else if (take_word(w, "reset")) {
		out->resets |= take_word(w, "all");
	} else if (alone && take_word(w, "discard")) {
		out->resets = out->discards = take_word(w, "all");
	} else if (alone && take_word(w, "deallocate")) {
		if (w->end - w->next == 2)
			(void)take_word(w, "prepare");
		if (w->end - w->next == 1)
			copy_name(w, out->deallocates);
	}
}

int pg_effect_of(const struct mem *mem, struct bytes sql, bool backslashes,
		 struct pg_effect *out)
{
	const struct sql_options options = { .tokens_max = TOKENS_MAX,
					     .backslash_strings = backslashes };
	struct tokens tokens;
	int rc;

	*out = (struct pg_effect){ 0 };
	if (is_plain(sql))
		return OK;
	rc = tokens_cut(&tokens, mem, SQL_POSTGRES, &options, sql);
	for (size_t first = 0, i = 0; rc == OK && i < tokens.n; i++) {
		struct statement_words w = { sql, &tokens.items[first],
					     &tokens.items[i] };

		if (tokens.items[i].kind != T_SEMICOLON && i + 1 < tokens.n)
			continue;
		read_statement(&w,
			       first == 0 && i + 2 >= tokens.n &&
				       tokens.items[tokens.n - 1].kind == T_END,
			       out);
		first = i + 1;
	}
	tokens_fini(&tokens);
	return rc;
}

#include "proxy/my/wire/text.h"

#include "rm-agent/at/glance.h"
#include "sqlparse/token.h"

struct token_cursor {
	struct bytes sql;
	const struct token *next; /* stays at the last token */
};

bool mywire_is_word(struct bytes text, const char *lower_case)
{
	if (text.len != strlen(lower_case))
		return false;
	for (size_t i = 0; i < text.len; i++) {
		int c = text.data[i];

		if ((c >= 'A' && c <= 'Z' ? c - 'A' + 'a' : c) != lower_case[i])
			return false;
	}
	return true;
}

static struct bytes next_text(const struct token_cursor *t)
{
	return (struct bytes){ t->sql.data + t->next->at, t->next->len };
}

static bool at_last_token(const struct token_cursor *t)
{
	return t->next->kind == T_END || t->next->kind == T_BAD;
}

static bool take_token(struct token_cursor *t, const char *word)
{
	bool found = !at_last_token(t) && mywire_is_word(next_text(t), word);

	t->next += found;
	return found;
}

static bool take_integer(struct token_cursor *t, uint64_t *out)
{
	struct bytes digits = next_text(t);

	if (t->next->kind != T_NUMBER)
		return false;
	*out = 0;
	for (size_t i = 0; i < digits.len; i++) {
		unsigned digit = (unsigned)digits.data[i] - '0';

		if (digit > 9 || *out > (UINT64_MAX - digit) / 10)
			return false;
		*out = *out * 10 + digit;
	}
	t->next++;
	return true;
}

static bool at_statement_end(const struct token_cursor *t)
{
	return t->next->kind == T_END || t->next->kind == T_SEMICOLON;
}

static void read_database_name(const struct token_cursor *t, char *out)
{
	struct bytes name = next_text(t);
	bool quoted = t->next->kind == T_NAME;
	size_t len = 0;

	out[0] = '\0';
	if ((!quoted && t->next->kind != T_WORD) ||
	    name.len >= MYWIRE_DATABASE_SIZE)
		return;
	for (size_t i = quoted; i + quoted < name.len; i++) {
		out[len++] = (char)name.data[i];
		i += quoted && name.data[i] == name.data[0];
	}
	out[len] = '\0';
}

static enum mywire_text_kind read_show(struct token_cursor *t,
				       struct mywire_text *out)
{
	bool counts = take_token(t, "count");

	if (counts &&
	    !(take_token(t, "(") && take_token(t, "*") && take_token(t, ")")))
		return MYWIRE_TEXT_ORDINARY;
	out->errors_only = take_token(t, "errors");
	if (!out->errors_only && !take_token(t, "warnings"))
		return MYWIRE_TEXT_ORDINARY;
	out->offset = 0;
	out->limit = UINT64_MAX;
	if (!counts && take_token(t, "limit")) {
		bool valid = take_integer(t, &out->limit);

		if (valid && take_token(t, ",")) {
			out->offset = out->limit;
			valid = take_integer(t, &out->limit);
		} else if (valid && take_token(t, "offset")) {
			valid = take_integer(t, &out->offset);
		}
		if (!valid)
			return MYWIRE_TEXT_ORDINARY;
	}
	if (!at_statement_end(t))
		return MYWIRE_TEXT_ORDINARY;
	return counts ? MYWIRE_TEXT_SHOW_COUNT : MYWIRE_TEXT_SHOW_CONDITIONS;
}

static enum mywire_text_kind read_statement_kind(struct token_cursor *t,
						 struct mywire_text *out)
{
	if (take_token(t, "commit"))
		return MYWIRE_TEXT_ENDS_TRANSACTION;
	if (take_token(t, "rollback")) {
		(void)take_token(t, "work");
		return take_token(t, "to") ? MYWIRE_TEXT_ORDINARY
					   : MYWIRE_TEXT_ENDS_TRANSACTION;
	}
	if (take_token(t, "set"))
		return take_token(t, "transaction")
			       ? MYWIRE_TEXT_SETS_TRANSACTION
			       : MYWIRE_TEXT_ORDINARY;
	if (take_token(t, "use")) {
		read_database_name(t, out->database);
		return MYWIRE_TEXT_USE;
	}
	if (take_token(t, "kill"))
		return take_token(t, "query") &&
				       take_integer(t, &out->connection_id) &&
				       at_statement_end(t)
			       ? MYWIRE_TEXT_KILL_QUERY
			       : MYWIRE_TEXT_ORDINARY;
	return take_token(t, "show") ? read_show(t, out) : MYWIRE_TEXT_ORDINARY;
}

/* Whether a statement may begin with USE. Errs towards yes. */
static bool may_contain_use(struct bytes sql, bool several)
{
	static const char *const words[] = { "USE", "/*", NULL };

	while ((sql = glance_skip(DIALECT_MYSQL, sql)).len > 0) {
		const uint8_t *end =
			several ? memchr(sql.data, ';', sql.len) : NULL;

		if (glance_starts(sql, words))
			return true;
		if (!end)
			break;
		sql = (struct bytes){ end, sql.len - (size_t)(end - sql.data) };
	}
	return false;
}

void mywire_read_text(struct mywire_text *out, const struct mem *mem,
		      const struct sql_options *options, bool several,
		      struct bytes sql)
{
	static const char *const words[] = { "COMMIT", "ROLLBACK", "SET",
					     "KILL",   "SHOW",     NULL };
	const bool may_use = may_contain_use(sql, several);
	struct token_cursor t = { .sql = sql };
	bool uses = false, whole = false;
	size_t n_statements = 0;
	struct tokens tokens;

	out->kind = MYWIRE_TEXT_ORDINARY;
	out->alone = false;
	if (!may_use && !glance_starts(glance_skip(DIALECT_MYSQL, sql), words))
		return;
	if (tokens_cut(&tokens, mem, SQL_MYSQL, options, sql) == OK) {
		for (t.next = tokens.items; !at_last_token(&t);) {
			if (take_token(&t, ";"))
				continue;
			out->kind = read_statement_kind(&t, out);
			uses |= out->kind == MYWIRE_TEXT_USE;
			n_statements++;
			while (!at_last_token(&t) && !at_statement_end(&t))
				t.next++;
		}
		whole = t.next->kind == T_END;
	}
	tokens_fini(&tokens);
	out->alone = whole && n_statements == 1;
	if (!whole)
		out->database[0] = '\0';
	if (uses || (may_use && !whole))
		out->kind = MYWIRE_TEXT_USE;
	else if (!out->alone)
		out->kind = MYWIRE_TEXT_ORDINARY;
}

bool mywire_inserts_from_query(const struct mem *mem,
			       const struct sql_options *options,
			       struct bytes sql)
{
	struct token_cursor t = { .sql = sql };
	struct tokens tokens;
	bool found = false;

	if (tokens_cut(&tokens, mem, SQL_MYSQL, options, sql) == OK)
		for (t.next = tokens.items; !found && !at_last_token(&t);) {
			if (take_token(&t, "values") || take_token(&t, "set"))
				break;
			found = take_token(&t, "select");
			t.next += !found;
		}
	tokens_fini(&tokens);
	return found;
}

#include "proxy/xid/xid_command.h"

#include "base/bytes.h"
#include "sqlparse/literal.h"
#include "sqlparse/sql.h"

#define NAME       "treaty_xid"
#define NAME_ONCE  "treaty_xid_once"
#define TOKENS_MAX 1000000 /* as for the parser */

static const char not_alone[] =
	"SET treaty_xid must be a statement of its own; send it separately from "
	"other statements and settings. Nothing of this text has run";
static const char bad_form[] =
	"expected SET treaty_xid = 'XID' or SET treaty_xid_once = 'XID', with a "
	"string literal and no parameter";

/* A text and its tokens. */
struct xid_text {
	enum sql_dialect dialect;
	const struct sql_options *options;
	struct bytes text;
	struct tokens tokens;
};

/* Removes `word`, which is in lower case, from the front, ignoring case. */
static bool take_prefix(struct bytes *b, const char *word)
{
	if (!bytes_starts_nocase(*b, word))
		return false;
	*b = bytes_from(*b, strlen(word));
	return true;
}

static bool equals_word(struct bytes b, const char *word)
{
	return take_prefix(&b, word) && b.len == 0;
}

static bool mentions_name(struct bytes text)
{
	const size_t before = sizeof "treaty" - 1;

	for (size_t at = before; at < text.len; at++) {
		const uint8_t *p = memchr(text.data + at, '_', text.len - at);
		struct bytes rest;

		if (!p)
			return false;
		at = (size_t)(p - text.data);
		rest = (struct bytes){ p - before, text.len - at + before };
		if (take_prefix(&rest, NAME))
			return true;
	}
	return false;
}

/* The last token stands for everything behind it. */
static const struct token *token_at(const struct xid_text *t, size_t i)
{
	return &t->tokens.items[i < t->tokens.n ? i : t->tokens.n - 1];
}

static struct bytes token_text(const struct xid_text *t, size_t i)
{
	const struct token *token = token_at(t, i);

	return (struct bytes){ t->text.data + token->at, token->len };
}

static bool token_is(const struct xid_text *t, size_t i, const char *word)
{
	return equals_word(token_text(t, i), word);
}

/* Whether the setting named at *i is one of ours; *i moves behind its name.
 * Any scope but the session's makes the command malformed. */
static bool take_target(const struct xid_text *t, size_t *i,
			struct xid_command *out)
{
	bool session = true;
	struct bytes name;
	size_t at = *i;

	if (token_is(t, at, "session") || token_is(t, at, "@@session") ||
	    token_is(t, at, "@@local")) {
		at++;
	} else if (token_is(t, at, "local") || token_is(t, at, "global") ||
		   token_is(t, at, "@@global")) {
		/* On MySQL, LOCAL is a synonym of SESSION. */
		session = t->dialect == SQL_MYSQL && token_is(t, at, "local");
		at++;
	}
	if (at > *i && token_at(t, at)->kind == T_DOT)
		at++;
	name = token_text(t, at);
	if (token_at(t, at)->kind == T_NAME && name.len >= 2)
		name = (struct bytes){ name.data + 1, name.len - 2 };
	else if (take_prefix(&name, "@@global."))
		session = false;
	else if (!take_prefix(&name, "@@session.") &&
		 !take_prefix(&name, "@@local."))
		(void)take_prefix(&name, "@@");
	if (!equals_word(name, NAME) && !equals_word(name, NAME_ONCE))
		return false;
	out->once = equals_word(name, NAME_ONCE);
	out->error = session ? NULL : bad_form;
	*i = at + 1;
	return true;
}

/* Finds the first assignment to one of our names: *i is behind the name.
 * *first says that no other statement or assignment precedes it. */
static bool find_assignment(const struct xid_text *t, size_t *i, bool *first,
			    struct xid_command *out)
{
	bool at_start = true, in_set = false;
	size_t depth = 0;

	*first = true;
	for (size_t at = 0; at < t->tokens.n; at++) {
		enum token_kind kind = token_at(t, at)->kind;

		if (kind == T_SEMICOLON) {
			at_start = true;
			depth = 0;
			continue;
		}
		if (at_start)
			in_set = token_is(t, at, "set");
		depth += kind == T_LEFT;
		depth -= kind == T_RIGHT && depth > 0;
		*i = at + 1;
		if (in_set &&
		    (at_start || (kind == T_COMMA && depth == 0 &&
				  t->dialect == SQL_MYSQL)) &&
		    take_target(t, i, out))
			return true;
		at_start = false;
		*first = false;
	}
	return false;
}

static struct bytes text_after(const struct xid_text *t, size_t value)
{
	const size_t end = token_at(t, value)->at + token_at(t, value)->len;
	struct bytes rest = { t->text.data + end, t->text.len - end };

	while (take_prefix(&rest, " "))
		continue;
	return rest;
}

static bool is_marked(const struct xid_text *t, size_t value,
		      const char *comment)
{
	struct bytes rest = text_after(t, value);

	return take_prefix(&rest, comment);
}

static void read_outside_of(struct bytes rest, char out[XID_LEN_MAX + 1])
{
	const uint8_t *end;

	if (!take_prefix(&rest, "/* outside ") || rest.len == 0)
		return;
	end = memchr(rest.data, ' ', rest.len);
	if (end && (size_t)(end - rest.data) <= XID_LEN_MAX)
		memcpy(out, rest.data, (size_t)(end - rest.data));
}

/* Reads "= 'value'" and the end of the text. Returns an error message or NULL. */
static const char *read_value(const struct xid_text *t, size_t i,
			      struct xid_command *out)
{
	bool mysql = t->dialect == SQL_MYSQL;
	struct bytes value;
	struct arena arena;
	int rc;

	if (!token_is(t, i, "=") && !token_is(t, i, mysql ? ":=" : "to"))
		return bad_form;
	if (token_at(t, ++i)->kind != T_STRING)
		return bad_form;
	arena_init(&arena, t->tokens.mem, 256);
	rc = literal_string(&arena, t->dialect, t->options, token_text(t, i),
			    &value);
	if (rc == OK) {
		out->len = value.len < sizeof out->value ? value.len
							 : sizeof out->value;
		if (out->len > 0)
			memcpy(out->value, value.data, out->len);
	}
	arena_fini(&arena);
	if (rc != OK)
		return rc == E_NOMEM ? "out of memory" : bad_form;
	out->unbound = out->len == 0 && is_marked(t, i, "/* unbound */");
	out->queues = out->len > 0 && is_marked(t, i, "/* queue */");
	if (out->len == 0)
		read_outside_of(text_after(t, i), out->outside_of);
	if (token_at(t, ++i)->kind == T_COMMA && mysql)
		return not_alone;
	while (token_at(t, i)->kind == T_SEMICOLON)
		i++;
	if (token_at(t, i)->kind == T_END)
		return NULL;
	return token_at(t, i - 1)->kind == T_SEMICOLON ? not_alone : bad_form;
}

enum xid_command_kind xid_command_parse(struct xid_command *out,
					const struct mem *mem,
					enum dialect dialect,
					const struct sql_options *options,
					struct bytes text)
{
	struct sql_options lexing =
		options ? *options : (struct sql_options){ 0 };
	struct xid_text t = {
		.dialect = dialect == DIALECT_MYSQL ? SQL_MYSQL : SQL_POSTGRES,
		.options = &lexing,
		.text = text,
	};
	bool first;
	size_t i;

	*out = (struct xid_command){ .kind = XID_COMMAND_NONE };
	if (!mentions_name(text))
		return out->kind;
	lexing.tokens_max = TOKENS_MAX;
	if (tokens_cut(&t.tokens, mem, t.dialect, t.options, text) != OK) {
		out->error = "out of memory";
	} else if (find_assignment(&t, &i, &first, out)) {
		out->kind = XID_COMMAND_SET;
		if (!first)
			out->error = not_alone;
		if (!out->error)
			out->error = read_value(&t, i, out);
	}
	if (out->error)
		out->kind = XID_COMMAND_BAD;
	tokens_fini(&t.tokens);
	return out->kind;
}

int xid_command_run(const struct xid_command *command, struct xid_state *state,
		    struct buf *why)
{
	REQUIRE(command->kind != XID_COMMAND_NONE);
	if (command->kind == XID_COMMAND_SET) {
		int rc = xid_state_set(
			state,
			(struct bytes){ (const uint8_t *)command->value,
					command->len },
			command->once, why);

		state->unbound = rc == OK && command->unbound;
		state->queues = rc == OK && command->queues;
		if (rc == OK)
			memcpy(state->outside_of, command->outside_of,
			       sizeof state->outside_of);
		return rc;
	}
	xid_state_set_failed(state);
	buf_put_text(why, command->error);
	return E_INVALID;
}

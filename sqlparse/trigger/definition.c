#include "sqlparse/trigger/body.h"

/* The head of a CREATE TRIGGER, and the names in a function's body. */

int body_begin(struct body *b, struct arena *arena, enum sql_dialect dialect,
	       struct bytes text)
{
	static const struct sql_options limits = { .tokens_max = 10000,
						   .depth_max = 50 };
	struct tokens cut;
	int rc;

	b->script = (struct sql_script){ .dialect = dialect,
					 .text = arena_bytes(arena, text) };
	if (!b->script.text.data)
		return E_NOMEM;
	rc = tokens_cut(&cut, &arena->as_mem, dialect, &limits, b->script.text);
	if (rc != OK || cut.items[cut.n - 1].kind == T_BAD)
		return rc == OK ? E_UNSUPPORTED : rc;
	b->p = (struct parser){ .script = &b->script,
				.arena = arena,
				.dialect = dialect,
				.options = &limits,
				.tokens = cut.items,
				.end = cut.n - 1,
				.st = &b->st };
	return OK;
}

int body_end(const struct body *b, bool ok)
{
	if (b->p.nomem)
		return E_NOMEM;
	return ok ? OK : E_UNSUPPORTED;
}

bool body_is_among(const struct parser *p, const char *const list[], size_t n)
{
	for (size_t i = 0; i < n; i++)
		if (is_text_at(p, 0, list[i]))
			return true;
	return false;
}

bool body_add_name(struct parser *p, struct sql_name **items, size_t *n,
		   const struct sql_name *name)
{
	struct sql_name *list = list_room(p, *items, *n, sizeof *list);

	if (!list)
		return false;
	*items = list;
	list[(*n)++] = *name;
	return true;
}

static bool accept_text(struct parser *p, const char *text)
{
	return is_text_at(p, 0, text) && take_token(p);
}

/* ---- CREATE TRIGGER ---- */

/* [BEFORE | AFTER] INSERT OR UPDATE OF a, b … ON */
static bool events(struct parser *p, struct sql_trigger_def *out)
{
	struct sql_name name;

	out->after = accept_text(p, "after");
	accept_text(p, "before");
	do {
		if (accept_text(p, "insert"))
			out->events |= SQL_ON_INSERT;
		else if (accept_text(p, "delete"))
			out->events |= SQL_ON_DELETE;
		else if (accept_text(p, "update"))
			out->events |= SQL_ON_UPDATE;
		else if (!accept_text(p, "truncate"))
			return false;
		if (!accept_text(p, "of"))
			continue;
		do {
			if (!is_name(p, 0) || !name_take(p, &name) ||
			    !body_add_name(p, &out->of, &out->n_of, &name))
				return false;
		} while (accept_kind(p, T_COMMA));
	} while (accept_text(p, "or"));
	return accept_text(p, "on");
}

static void skip_brackets(struct parser *p)
{
	while (is_kind(p, T_LEFT) || is_kind(p, T_RIGHT))
		take_token(p);
}

/* NEW.c or OLD.c; PostgreSQL prints a varchar as (new.c)::text. */
static bool operand(struct parser *p, bool *old, struct sql_name *column)
{
	skip_brackets(p);
	*old = accept_text(p, "old");
	if ((!*old && !accept_text(p, "new")) || !accept_kind(p, T_DOT) ||
	    !is_name(p, 0) || !name_take(p, column))
		return false;
	skip_brackets(p);
	if (is_op(p, "::") && is_text_at(p, 1, "text"))
		p->pos += 2;
	skip_brackets(p);
	return true;
}

static bool differs(struct parser *p)
{
	if (accept_op(p, "<>") || accept_op(p, "!="))
		return true;
	if (!accept_text(p, "is"))
		return false;
	return accept_text(p, "not") ||
	       (accept_text(p, "distinct") && accept_text(p, "from"));
}

/* OLD.a <> NEW.a OR NEW.b IS DISTINCT FROM OLD.b AND …, up to token `to`.
 * However it is bracketed, it is false if none of the columns changes. */
static bool only_changes(struct parser *p, size_t to,
			 struct sql_trigger_def *out)
{
	do {
		struct sql_name left, right;
		bool left_old, right_old;

		if (!operand(p, &left_old, &left) || !differs(p) ||
		    !operand(p, &right_old, &right) || left_old == right_old ||
		    !bytes_equal(left.text, right.text) ||
		    !body_add_name(p, &out->changed, &out->n_changed, &left))
			return false;
	} while (accept_text(p, "or") || accept_text(p, "and"));
	return p->pos == to;
}

/* Move to the word `stop`, or to WHEN, outside of brackets and qualified names. */
static bool skip_to(struct parser *p, const char *stop, bool or_when)
{
	for (size_t depth = 0; p->pos < p->end; take_token(p)) {
		if (depth == 0 && p->tokens[p->pos - 1].kind != T_DOT &&
		    (is_text_at(p, 0, stop) ||
		     (or_when && is_text_at(p, 0, "when"))))
			return true;
		depth += is_kind(p, T_LEFT);
		depth -= is_kind(p, T_RIGHT);
	}
	return false;
}

static bool definition(struct parser *p, struct sql_trigger_def *out)
{
	const char *action = p->dialect == SQL_SQLITE ? "begin" : "execute";
	size_t from, to;

	if (!accept_text(p, "create"))
		return false;
	accept_text(p, "constraint");
	if (!accept_text(p, "trigger") || !take_token(p) || !events(p, out) ||
	    !take_token(p) || !skip_to(p, action, true))
		return false;
	p->pos--;
	out->after = out->after || (p->dialect == SQL_POSTGRES &&
				    is_text_at(p, 0, "statement"));
	p->pos++;
	if (accept_text(p, "when")) {
		from = p->pos;
		if (!skip_to(p, action, false))
			return false;
		to = p->pos;
		out->when = sql_text(p->script, span_of(p, from, to));
		p->pos = from;
		if (!only_changes(p, to, out))
			out->n_changed = 0;
		p->pos = to;
	}
	if (p->dialect == SQL_SQLITE)
		out->body = sql_text(p->script, span_of(p, p->pos, p->end));
	return true;
}

int sql_trigger_def_read(struct sql_trigger_def *out, struct arena *arena,
			 enum sql_dialect dialect, struct bytes text)
{
	struct body b = { 0 };
	int rc = body_begin(&b, arena, dialect, text);

	*out = (struct sql_trigger_def){ .dialect = dialect };
	return rc == OK ? body_end(&b, definition(&b.p, out)) : rc;
}

/* ---- functions ---- */

/* Every statement of PL/pgSQL, SQL and MySQL's routines that can write, or run
 * other code, has one of these words. */
static const char *const writing_words[] = {
	"alter",    "analyze",  "call",    "cluster",  "comment", "commit",
	"copy",     "create",   "delete",  "do",       "drop",    "execute",
	"grant",    "import",   "insert",  "load",     "merge",   "notify",
	"outfile",  "reassign", "refresh", "reindex",  "replace", "revoke",
	"security", "truncate", "update",  "dumpfile", "fetch",   "move",
};

static bool is_writing_word(const struct parser *p)
{
	bool call = token_ahead(p, 1)->kind == T_LEFT;

	/* These are functions, too; MySQL's DO belongs to WHILE. */
	if (call &&
	    (is_text_at(p, 0, "replace") || is_text_at(p, 0, "insert") ||
	     is_text_at(p, 0, "truncate")))
		return false;
	if (p->dialect == SQL_MYSQL && is_text_at(p, 0, "do"))
		return false;
	return is_kind(p, T_WORD) &&
	       body_is_among(p, writing_words, ARRAY_LEN(writing_words));
}

static bool routine(struct parser *p, struct sql_routine *out)
{
	struct sql_name schema = { 0 };

	while (p->pos < p->end) {
		struct sql_call *calls;
		struct sql_name name;

		if (!is_name(p, 0)) {
			take_token(p);
			continue;
		}
		out->writes =
			out->writes || (!schema.text.len && is_writing_word(p));
		out->queries = out->queries || is_text_at(p, 0, "from");
		if (!name_take(p, &name))
			return false;
		if (is_kind(p, T_LEFT)) {
			calls = list_room(p, out->calls, out->n_calls,
					  sizeof *calls);
			if (!calls)
				return false;
			out->calls = calls;
			calls[out->n_calls++] =
				(struct sql_call){ .schema = schema,
						   .name = name };
		} else if (!body_add_name(p, &out->names, &out->n_names,
					  &name)) {
			return false;
		}
		schema = is_kind(p, T_DOT) && is_name(p, 1)
				 ? name
				 : (struct sql_name){ 0 };
	}
	return true;
}

int sql_routine_read(struct sql_routine *out, struct arena *arena,
		     enum sql_dialect dialect, struct bytes body)
{
	struct body b = { 0 };
	int rc = body_begin(&b, arena, dialect, body);

	*out = (struct sql_routine){ 0 };
	return rc == OK ? body_end(&b, routine(&b.p, out)) : rc;
}

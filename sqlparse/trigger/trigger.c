#include "sqlparse/trigger/body.h"

/* When a statement of the body runs. */
struct path {
	/* For assignments. */
	enum sql_when when;
	struct bytes condition;
	/* For errors: it runs exactly if .exact is true for the row (empty:
	 * always), unless that is .opaque, for it depends on more. */
	struct bytes exact;
	bool opaque;
	bool never; /* not at this event */
	bool ended; /* a RETURN or an error came before */
	bool may_return;
};

/* "(a) word (b)", or the one of them that is not empty. */
static bool join(struct body *b, struct bytes left, const char *word,
		 struct bytes right, struct bytes *out)
{
	struct buf text;

	if (left.len == 0 || right.len == 0) {
		*out = left.len ? left : right;
		return true;
	}
	buf_init(&text, &b->p.arena->as_mem);
	buf_put_char(&text, '(');
	buf_put(&text, left);
	buf_printf(&text, ") %s (", word);
	buf_put(&text, right);
	buf_put_char(&text, ')');
	*out = buf_bytes(&text);
	return buf_error(&text) == OK || out_of_memory(&b->p);
}

/* ---- assignments ---- */

/* For assignments: both conditions must hold. */
static bool both(struct body *b, const struct path *outer, struct path *inner)
{
	if (outer->when == SQL_MAYBE || inner->when == SQL_MAYBE) {
		inner->when = SQL_MAYBE;
		inner->condition = (struct bytes){ 0 };
		return true;
	}
	if (outer->when == SQL_IF)
		inner->when = SQL_IF;
	return join(b, outer->condition, "AND", inner->condition,
		    &inner->condition);
}

/* COALESCE(NEW.c, now()) of column c is a condition, too; *from moves to what is
 * taken instead. */
static bool only_if_null(struct body *b, const struct sql_name *column,
			 size_t from, size_t to, struct path *path)
{
	struct parser *p = &b->p;
	struct path null = { .when = SQL_IF };
	size_t back = p->pos;
	struct sql_name name;
	struct buf text;

	p->pos = from;
	if (!(is_text_at(p, 0, "coalesce") || is_text_at(p, 0, "ifnull")) ||
	    token_ahead(p, 1)->kind != T_LEFT || !is_text_at(p, 2, "new") ||
	    token_ahead(p, 3)->kind != T_DOT || !is_name(p, 4) ||
	    token_ahead(p, 5)->kind != T_COMMA ||
	    p->tokens[to - 1].kind != T_RIGHT) {
		p->pos = back;
		return true;
	}
	p->pos += 4;
	if (!name_take(p, &name))
		return false;
	p->pos = back;
	if (!sql_same_name(p->dialect, name.text, column->text))
		return true;
	buf_init(&text, &p->arena->as_mem);
	body_put_column(&text, p->dialect, name.text);
	buf_put_text(&text, " IS NULL");
	null.condition = buf_bytes(&text);
	if (buf_error(&text) != OK)
		return out_of_memory(p);
	if (!both(b, path, &null) ||
	    !body_add_name(p, &b->out->reads, &b->out->n_reads, &name))
		return false;
	*path = null;
	return true;
}

/* OLD.column, and nothing else. */
static bool is_old(struct body *b, const struct sql_name *column, size_t from)
{
	struct parser *p = &b->p;
	size_t back = p->pos;
	struct sql_name name;
	bool is;

	if (back != from + 3)
		return false;
	p->pos = from;
	is = is_text_at(p, 0, "old") && is_name(p, 2);
	p->pos += 2;
	is = is && name_take(p, &name) &&
	     sql_same_name(p->dialect, name.text, column->text);
	p->pos = back;
	return is;
}

/* OLD.column + 1, COALESCE(OLD.column, 0) + 1: made of this column, numbers and
 * plus signs alone. */
static bool counts(struct body *b, const struct sql_name *column, size_t from)
{
	static const char *const others[] = { "coalesce", "ifnull" };
	struct parser *p = &b->p;
	size_t to = p->pos, olds = 0, sums = 0;
	bool is = true;

	for (p->pos = from; is && p->pos < to;) {
		size_t at = p->pos;

		if (is_text_at(p, 0, "old")) {
			p->pos = at + 3;
			is = is_old(b, column, at);
			olds++;
			continue;
		}
		sums += is_op(p, "+");
		is = is_op(p, "+") || is_kind(p, T_NUMBER) ||
		     is_kind(p, T_LEFT) || is_kind(p, T_RIGHT) ||
		     is_kind(p, T_COMMA) ||
		     body_is_among(p, others, ARRAY_LEN(others));
		take_token(p);
	}
	p->pos = to;
	return is && olds == 1 && sums == 1;
}

static bool add_set(struct body *b, struct sql_set *set,
		    const struct path *path)
{
	struct sql_trigger *t = b->out;
	struct sql_set *items =
		list_room(&b->p, t->sets, t->n_sets, sizeof *items);

	if (!items)
		return false;
	set->when = path->when;
	set->condition = path->condition;
	t->sets = items;
	items[t->n_sets++] = *set;
	return true;
}

/* NEW.column = value */
static bool assignment(struct body *b, const struct path *path)
{
	struct parser *p = &b->p;
	struct path own = *path;
	struct sql_set set = { 0 };
	struct sql_expr value;
	unsigned uses;
	size_t from;

	if (!is_text_at(p, 0, "new") || token_ahead(p, 1)->kind != T_DOT ||
	    !is_name(p, 2) ||
	    (!path->never && (b->after || b->event == SQL_ON_DELETE)))
		return false;
	p->pos += 2;
	if (!name_take(p, &set.column) ||
	    !(accept_op(p, ":=") || accept_op(p, "=")))
		return false;
	from = p->pos;
	if (!parse_expr(p, &value) ||
	    !body_copy(b, from, p->pos, &set.value, &uses))
		return false;
	set.frozen = is_old(b, &set.column, from);
	set.counts = !set.frozen && counts(b, &set.column, from);
	if (uses & USES_OLD && !set.frozen && !set.counts)
		return false;
	set.clock = uses & USES_CLOCK;
	if (set.clock && !only_if_null(b, &set.column, from, p->pos, &own))
		return false;
	return add_set(b, &set, &own);
}

/* Sets *name, or checks that it is the same as before. */
static bool same_name_again(struct parser *p, struct sql_name *name)
{
	struct sql_name now;

	if (!is_name(p, 0) || !name_take(p, &now) ||
	    (name->text.len && !bytes_equal(name->text, now.text)))
		return false;
	*name = now;
	return true;
}

/* SQLite's way to keep a timestamp: UPDATE t SET c = a clock WHERE k = NEW.k */
static bool own_row_update(struct body *b, const struct path *path)
{
	struct parser *p = &b->p;
	struct sql_trigger *t = b->out;
	struct path own = { .when = path->when == SQL_ALWAYS ? SQL_ALWAYS
							     : SQL_MAYBE };

	take_token(p);
	if (!b->after || b->event == SQL_ON_DELETE ||
	    !same_name_again(p, &t->own_table) || !accept_word(p, W_SET))
		return false;
	do {
		struct sql_set set = { .clock = true };
		struct sql_expr value;
		unsigned uses;
		size_t from;

		if (!same_name_again(p, &set.column) || !accept_op(p, "="))
			return false;
		from = p->pos;
		if (!parse_expr(p, &value) || value.flags & SQL_HAS_SUBQUERY ||
		    !body_copy(b, from, p->pos, &set.value, &uses) ||
		    uses != USES_CLOCK ||
		    memchr(set.value.data, '"', set.value.len) || /* a column */
		    !add_set(b, &set, &own))
			return false;
	} while (accept_kind(p, T_COMMA));
	if (!accept_word(p, W_WHERE) || !same_name_again(p, &t->own_key) ||
	    !accept_op(p, "=") ||
	    !(is_text_at(p, 0, "new") ||
	      (is_text_at(p, 0, "old") && b->event == SQL_ON_UPDATE)))
		return false;
	take_token(p);
	return accept_kind(p, T_DOT) && same_name_again(p, &t->own_key);
}

/* ---- conditions ---- */

/* A condition that begins with TG_OP = 'X' or TG_OP <> 'X', and is false if that
 * is. *alone: there is no more to it. */
static bool is_about_event(struct body *b, size_t from, size_t to, bool *holds,
			   bool *alone)
{
	struct parser *p = &b->p;
	bool is, equal;

	if (p->tokens[from].kind == T_LEFT && to - from == 5) {
		from++;
		to--;
	}
	p->pos = from;
	equal = bytes_equal(token_text(p, token_ahead(p, 1)), BYTES("="));
	*alone = to - from == 3;
	is = p->dialect == SQL_POSTGRES && is_text_at(p, 0, "tg_op") &&
	     (equal ||
	      bytes_equal(token_text(p, token_ahead(p, 1)), BYTES("<>"))) &&
	     token_ahead(p, 2)->kind == T_STRING &&
	     token_text(p, token_ahead(p, 2)).data[0] == '\'' &&
	     (*alone || is_text_at(p, 3, "and"));
	*holds = equal == bytes_equal(token_text(p, token_ahead(p, 2)),
				      body_event_literal(b));
	for (size_t depth = 0; is && p->pos < to; take_token(p)) {
		depth += is_kind(p, T_LEFT);
		depth -= is_kind(p, T_RIGHT);
		is = depth > 0 || !is_text_at(p, 0, "or");
	}
	return is;
}

/* Reads a condition. *taken: where it is true; *rest, which says when it is
 * evaluated, becomes where it is not. */
static bool condition(struct body *b, struct path *rest, struct path *taken)
{
	struct parser *p = &b->p;
	size_t from = p->pos, to;
	bool holds, alone, known, ok;
	struct bytes text;
	struct sql_expr e;
	unsigned uses = 0;

	if (!parse_expr(p, &e))
		return false;
	to = p->pos;
	known = is_about_event(b, from, to, &holds, &alone);
	p->pos = to;
	*taken = *rest;
	if (rest->never || (known && (!holds || alone))) {
		taken->never = rest->never || !holds;
		rest->never = rest->never || holds;
		return true;
	}
	b->testing = true;
	ok = body_copy(b, from, to, &text, &uses);
	b->testing = false;
	if (!ok)
		return false;
	taken->when = uses ? SQL_MAYBE : SQL_IF;
	taken->condition = text;
	taken->opaque = rest->opaque = rest->opaque || uses;
	if (!both(b, rest, taken) ||
	    !join(b, rest->exact, "AND", text, &taken->exact) ||
	    !join(b, text, "IS NOT TRUE AND",
		  rest->exact.len ? rest->exact : BYTES("1 = 1"), &rest->exact))
		return false;
	rest->when = SQL_MAYBE;
	rest->condition = (struct bytes){ 0 };
	return true;
}

/* ---- errors ---- */

static bool raise_error(struct body *b, struct path *path)
{
	path->ended = true;
	if (path->never)
		return true;
	/* One that is always raised needs no look at the rows of an UPDATE:
	 * the statement itself fails. */
	if (path->opaque || path->exact.len == 0) {
		b->out->compares = true;
		return true;
	}
	return join(b, b->out->raises, "OR", path->exact, &b->out->raises);
}

/* Up to the end of the statement. False: there is a bracket in it. */
static bool skip_statement(struct parser *p)
{
	bool plain = true;

	while (p->pos < p->end && !is_kind(p, T_SEMICOLON))
		plain = take_token(p)->kind != T_LEFT && plain;
	return plain;
}

/* What the message of an error calls does not matter: it is rolled back. */
static bool raise_statement(struct body *b, struct path *path)
{
	static const char *const notices[] = { "debug", "info", "log", "notice",
					       "warning" };
	struct parser *p = &b->p;

	take_token(p);
	if (body_is_among(p, notices, ARRAY_LEN(notices)))
		return skip_statement(p) || path->never;
	(void)skip_statement(p);
	return raise_error(b, path);
}

/* SIGNAL SQLSTATE '45000' …; states that begin with 0 may be no errors. */
static bool signal_statement(struct body *b, struct path *path)
{
	struct parser *p = &b->p;

	if (!is_text_at(p, 1, "sqlstate"))
		return false;
	p->pos += is_text_at(p, 2, "value") ? 3 : 2;
	if (!is_kind(p, T_STRING) ||
	    token_text(p, peek_token(p)).data[1] == '0')
		return false;
	(void)skip_statement(p);
	return raise_error(b, path);
}

/* SQLite's RAISE(ABORT, 'text'). FAIL keeps what was written, IGNORE skips the
 * row, and ROLLBACK ends the transaction. */
static bool accept_abort(struct parser *p)
{
	if (!is_text_at(p, 0, "raise") || token_ahead(p, 1)->kind != T_LEFT ||
	    !is_text_at(p, 2, "abort") || token_ahead(p, 3)->kind != T_COMMA ||
	    token_ahead(p, 5)->kind != T_RIGHT)
		return false;
	p->pos += 6;
	return true;
}

/* SELECT RAISE(…) [WHERE …], or SELECT CASE WHEN … THEN RAISE(…) … END */
static bool select_raise(struct body *b, const struct path *path)
{
	struct parser *p = &b->p;
	struct path rest = *path, taken = *path;

	take_token(p);
	if (accept_abort(p))
		return (!accept_word(p, W_WHERE) ||
			condition(b, &rest, &taken)) &&
		       raise_error(b, &taken);
	if (!accept_word(p, W_CASE))
		return false;
	while (accept_word(p, W_WHEN))
		if (!condition(b, &rest, &taken) || !expect_word(p, W_THEN) ||
		    !accept_abort(p) || !raise_error(b, &taken))
			return false;
	return expect_word(p, W_END);
}

/* ---- statements ---- */

static bool block(struct body *b, struct path *path);

/* One branch of an IF. What never runs is read all the same, and forgotten. */
static bool branch(struct body *b, struct path *path, struct path *whole)
{
	struct sql_trigger before = *b->out;

	path->may_return = false;
	if (!block(b, path))
		return false;
	if (path->never) {
		*b->out = before;
		return true;
	}
	whole->ended = whole->ended && path->ended;
	whole->may_return = whole->may_return || path->may_return;
	return true;
}

/* IF … THEN … [ELSIF … THEN …] [ELSE …] END IF */
static bool if_statement(struct body *b, struct path *path)
{
	struct parser *p = &b->p;
	struct path rest = *path, whole = { .ended = true }, taken;

	do {
		take_token(p);
		if (!condition(b, &rest, &taken) || !expect_word(p, W_THEN) ||
		    !branch(b, &taken, &whole))
			return false;
	} while (is_text_at(p, 0, "elsif") || is_text_at(p, 0, "elseif"));
	if (!accept_word(p, W_ELSE))
		whole.ended = whole.ended && rest.never;
	else if (!branch(b, &rest, &whole))
		return false;
	if (!path->never && whole.ended)
		path->ended = true;
	/* What follows runs only if no branch has returned. */
	if (whole.may_return) {
		path->when = SQL_MAYBE;
		path->condition = (struct bytes){ 0 };
		path->opaque = path->may_return = true;
	}
	return expect_word(p, W_END) && expect_word(p, W_IF);
}

/* A BEFORE trigger must return the row, or the statement skips or alters it. */
static bool return_statement(struct body *b, struct path *path)
{
	struct parser *p = &b->p;
	bool deleted = b->event == SQL_ON_DELETE;
	bool either =
		is_text_at(p, 1, "coalesce") &&
		token_ahead(p, 2)->kind == T_LEFT && is_text_at(p, 3, "new") &&
		token_ahead(p, 4)->kind == T_COMMA && is_text_at(p, 5, "old") &&
		token_ahead(p, 6)->kind == T_RIGHT;
	bool any = is_text_at(p, 1, "new") || is_text_at(p, 1, "old") ||
		   is_text_at(p, 1, "null");

	if (!either && !is_text_at(p, 1, deleted ? "old" : "new") &&
	    !(any && (b->after || path->never)))
		return false;
	p->pos += either ? 7 : 2;
	path->ended = path->may_return = true;
	return true;
}

static bool statement(struct body *b, struct path *path)
{
	static const char *const queries[] = { "delete", "insert", "perform",
					       "select", "update" };
	struct parser *p = &b->p;

	if (p->dialect == SQL_SQLITE)
		return is_word(p, W_SELECT) ? select_raise(b, path)
					    : is_word(p, W_UPDATE) &&
						      own_row_update(b, path);
	if (is_word(p, W_IF))
		return if_statement(b, path);
	if (path->never && body_is_among(p, queries, ARRAY_LEN(queries))) {
		(void)skip_statement(p);
		return true;
	}
	if (p->dialect == SQL_POSTGRES) {
		if (is_word(p, W_RETURN))
			return return_statement(b, path);
		if (is_text_at(p, 0, "raise"))
			return raise_statement(b, path);
		return accept_word(p, W_NULL) || assignment(b, path);
	}
	if (is_text_at(p, 0, "signal"))
		return signal_statement(b, path);
	if (!accept_word(p, W_SET))
		return false;
	do {
		if (!assignment(b, path))
			return false;
	} while (accept_kind(p, T_COMMA));
	return true;
}

/* Statements, each ended by a semicolon, up to END or ELSE. */
static bool block(struct body *b, struct path *path)
{
	struct parser *p = &b->p;

	if (!nest_enter(p))
		return false;
	while (!is_word(p, W_END) && !is_word(p, W_ELSE) &&
	       !is_text_at(p, 0, "elsif") && !is_text_at(p, 0, "elseif")) {
		struct sql_trigger before = *b->out;
		struct path dead = { .never = true };
		bool ended = path->ended;

		if (!statement(b, ended ? &dead : path) ||
		    !expect_kind(p, T_SEMICOLON))
			return false;
		if (ended)
			*b->out = before;
	}
	nest_leave(p);
	return true;
}

static bool whole(struct body *b, struct path *path)
{
	struct parser *p = &b->p;

	if (p->dialect == SQL_MYSQL && !is_word(p, W_BEGIN))
		return statement(b, path) && p->pos == p->end;
	if (!accept_word(p, W_BEGIN) || !block(b, path) ||
	    !expect_word(p, W_END))
		return false;
	accept_kind(p, T_SEMICOLON);
	return p->pos == p->end && (path->ended || p->dialect != SQL_POSTGRES);
}

/* Where the trigger's own condition lets the body run. PostgreSQL's
 * reader checks the functions that it calls, so it need not be understood. */
static int read_when(struct sql_trigger *out, struct arena *arena,
		     const struct sql_trigger_def *def, enum sql_event event,
		     struct path *path)
{
	struct body b = { .out = out, .event = event };
	struct path rest = *path;
	int rc = body_begin(&b, arena, def->dialect, def->when);

	if (rc == OK)
		rc = body_end(&b,
			      condition(&b, &rest, path) && b.p.pos == b.p.end);
	out->n_reads = 0;
	if (rc != E_UNSUPPORTED || def->dialect == SQL_SQLITE)
		return rc;
	*path = (struct path){ .opaque = true };
	out->unpredictable = true;
	return OK;
}

int sql_trigger_read(struct sql_trigger *out, struct arena *arena,
		     const struct sql_trigger_def *def, enum sql_event event)
{
	struct body b = { .out = out, .event = event, .after = def->after };
	struct path path = { .when = SQL_ALWAYS };
	int rc = OK;

	*out = (struct sql_trigger){ 0 };
	if (def->when.len > 0)
		rc = read_when(out, arena, def, event, &path);
	if (def->when.len > 0 || def->n_of > 0) {
		path.when = SQL_MAYBE;
		path.condition = (struct bytes){ 0 };
	}
	if (rc == OK)
		rc = body_begin(&b, arena, def->dialect, def->body);
	if (rc != OK)
		return rc;
	rc = body_end(&b, whole(&b, &path));
	if (rc == E_UNSUPPORTED && is_name(&b.p, 0)) {
		size_t n =
			token_ahead(&b.p, 1)->kind == T_DOT && is_name(&b.p, 2)
				? 3
				: 1;

		out->stopped_at = sql_text(&b.script,
					   span_of(&b.p, b.p.pos, b.p.pos + n));
	}
	return rc;
}

#include "sqlparse/trigger/body.h"

/* The expressions that may stand in a trigger, and their text for a query. */

static const char *const words[] = {
	"and",      "as",      "at",        "between", "case",     "day",
	"distinct", "div",     "else",      "end",     "epoch",    "false",
	"from",     "hour",    "ilike",     "in",      "interval", "is",
	"like",     "minute",  "month",     "not",     "null",     "or",
	"second",   "then",    "time",      "true",    "when",     "year",
	"zone",     "week",    "precision", "any",     "array",    "glob",
	"regexp",   "varying", "with",      "without",
};

static const char *const types[] = {
	"bigint",    "boolean",     "char",     "character", "date",
	"datetime",  "decimal",     "double",   "int",       "integer",
	"numeric",   "signed",      "smallint", "text",      "time",
	"timestamp", "timestamptz", "unsigned", "varchar",
};

static const struct {
	const char *name;
	unsigned uses;
} functions[] = {
	{ "abs", 0 },
	{ "btrim", 0 },
	{ "cast", 0 },
	{ "ceil", 0 },
	{ "ceiling", 0 },
	{ "char_length", 0 },
	{ "coalesce", 0 },
	{ "concat", 0 },
	{ "concat_ws", 0 },
	{ "floor", 0 },
	{ "greatest", 0 },
	{ "if", 0 },
	{ "ifnull", 0 },
	{ "initcap", 0 },
	{ "lcase", 0 },
	{ "least", 0 },
	{ "left", 0 },
	{ "length", 0 },
	{ "lower", 0 },
	{ "lpad", 0 },
	{ "ltrim", 0 },
	{ "md5", 0 },
	{ "mod", 0 },
	{ "nullif", 0 },
	{ "regexp_replace", 0 },
	{ "replace", 0 },
	{ "right", 0 },
	{ "round", 0 },
	{ "rpad", 0 },
	{ "rtrim", 0 },
	{ "substr", 0 },
	{ "substring", 0 },
	{ "trim", 0 },
	{ "trunc", 0 },
	{ "truncate", 0 },
	{ "typeof", 0 },
	{ "ucase", 0 },
	{ "upper", 0 },
	{ "row", USES_OLD },
	{ "date_trunc", USES_LOCALE },
	{ "extract", USES_LOCALE },
	{ "timezone", USES_LOCALE },
	{ "to_char", USES_LOCALE },
	{ "clock_timestamp", USES_CLOCK },
	{ "curdate", USES_CLOCK },
	{ "current_date", USES_CLOCK },
	{ "current_time", USES_CLOCK },
	{ "current_timestamp", USES_CLOCK },
	{ "curtime", USES_CLOCK },
	{ "localtime", USES_CLOCK },
	{ "localtimestamp", USES_CLOCK },
	{ "now", USES_CLOCK },
	{ "statement_timestamp", USES_CLOCK },
	{ "sysdate", USES_CLOCK },
	{ "transaction_timestamp", USES_CLOCK },
	{ "unix_timestamp", USES_CLOCK },
	{ "utc_date", USES_CLOCK },
	{ "utc_time", USES_CLOCK },
	{ "utc_timestamp", USES_CLOCK },
};

/* Not MySQL's ||, which means one thing or another by its sql_mode. */
static const char *const operators[] = {
	"+",  "-",   "*",  "/",  "%",  "=", "<>", "!=", "<",   ">",  "<=",
	">=", "<=>", "::", "||", "==", "~", "~*", "!~", "!~*", "~~", "!~~",
};

/* A function, or a clock that needs no brackets. */
static bool call(const struct parser *p, unsigned *uses)
{
	/* They read the clock if an argument is 'now', or if there is none. */
	static const char *const sqlite_times[] = { "date",      "datetime",
						    "julianday", "strftime",
						    "time",      "unixepoch" };
	bool bare = token_ahead(p, 1)->kind != T_LEFT;

	if (p->dialect == SQL_SQLITE && !bare &&
	    body_is_among(p, sqlite_times, ARRAY_LEN(sqlite_times))) {
		*uses |= USES_CLOCK;
		return true;
	}
	for (size_t i = 0; i < ARRAY_LEN(functions); i++)
		if (is_text_at(p, 0, functions[i].name) &&
		    (!bare || functions[i].uses == USES_CLOCK)) {
			*uses |= functions[i].uses;
			return true;
		}
	return false;
}

/* In quotes that mean a string everywhere, without what may be an escape. */
static bool is_plain_string(struct bytes text)
{
	return text.data[0] == '\'' && !memchr(text.data, '\\', text.len);
}

/* The type of a constant: 'paid'::public.state */
static size_t constant_type(const struct parser *p)
{
	if (p->pos < 2 || p->tokens[p->pos - 2].kind != T_STRING ||
	    !bytes_equal(token_text(p, &p->tokens[p->pos - 1]), BYTES("::")) ||
	    !is_name(p, 0))
		return 0;
	return token_ahead(p, 1)->kind == T_DOT && is_name(p, 2) ? 3 : 1;
}

/* PostgreSQL reads these as times. */
static bool is_moment(const struct parser *p)
{
	static const char *const moments[] = { "'now'", "'today'", "'tomorrow'",
					       "'yesterday'" };
	struct bytes text = token_text(p, peek_token(p));

	for (size_t i = 0; i < ARRAY_LEN(moments); i++)
		if (sql_same_name(SQL_SQLITE, text, bytes_of(moments[i])))
			return true;
	return false;
}

static bool is_harmless(const struct parser *p, unsigned *uses)
{
	switch (peek_token(p)->kind) {
	case T_STRING:
		return is_plain_string(token_text(p, peek_token(p)));
	case T_NUMBER:
	case T_LEFT:
	case T_RIGHT:
	case T_COMMA:
	case T_OPEN:
	case T_CLOSE:
		return true;
	case T_OP:
		return body_is_among(p, operators, ARRAY_LEN(operators)) &&
		       !(p->dialect == SQL_MYSQL && is_op(p, "||"));
	case T_WORD:
		return call(p, uses) ||
		       body_is_among(p, words, ARRAY_LEN(words)) ||
		       body_is_among(p, types, ARRAY_LEN(types));
	default:
		return false;
	}
}

/* ---- expressions as texts ---- */

void body_put_column(struct buf *out, enum sql_dialect dialect,
		     struct bytes name)
{
	char quote = dialect == SQL_MYSQL ? '`' : '"';

	buf_put_char(out, quote);
	for (size_t i = 0; i < name.len; i++) {
		if (name.data[i] == (uint8_t)quote)
			buf_put_char(out, quote);
		buf_put_u8(out, name.data[i]);
	}
	buf_put_char(out, quote);
}

/* NEW.c, OLD.c, NEW, OLD.* */
static bool row(struct body *b, struct buf *out, unsigned *uses)
{
	struct parser *p = &b->p;
	struct sql_trigger *t = b->out;
	bool other =
		is_text_at(p, 0, b->event == SQL_ON_DELETE ? "new" : "old");
	bool whole;
	struct sql_name name;

	take_token(p);
	whole = !is_kind(p, T_DOT) || token_ahead(p, 1)->kind == T_OP;
	if (other || whole)
		*uses |= USES_OLD;
	t->tests_all = t->tests_all || (whole && b->testing);
	if (!accept_kind(p, T_DOT) || accept_op(p, "*"))
		return true;
	if (!is_name(p, 0) || !name_take(p, &name))
		return false;
	/* SQLite's NEW.c has the column's collation, but not its affinity. */
	buf_put_text(out, p->dialect == SQL_SQLITE ? "(+" : "");
	body_put_column(out, p->dialect, name.text);
	buf_put_text(out, p->dialect == SQL_SQLITE ? ")" : "");
	if (b->testing && !body_add_name(p, &t->tested, &t->n_tested, &name))
		return false;
	return other || body_add_name(p, &t->reads, &t->n_reads, &name);
}

bool body_copy(struct body *b, size_t from, size_t to, struct bytes *out,
	       unsigned *uses)
{
	struct parser *p = &b->p;
	size_t back = p->pos, n_reads = b->out->n_reads;
	bool moment = false;
	struct buf text;

	*uses = 0;
	buf_init(&text, &p->arena->as_mem);
	for (p->pos = from; p->pos < to;) {
		const struct token *t = peek_token(p);
		size_t n = constant_type(p);

		if (p->pos > from && t[-1].at + t[-1].len < t->at)
			buf_put_char(&text, ' ');
		moment = moment || is_moment(p);
		if (is_text_at(p, 0, "new") || is_text_at(p, 0, "old")) {
			if (!row(b, &text, uses))
				return false;
		} else if (p->dialect == SQL_POSTGRES &&
			   is_text_at(p, 0, "tg_op")) {
			take_token(p);
			buf_put(&text, body_event_literal(b));
		} else if (n > 0 || is_harmless(p, uses)) {
			for (n = n ? n : 1; n > 0; n--)
				buf_put(&text, token_text(p, take_token(p)));
		} else {
			return false;
		}
	}
	p->pos = back;
	if (b->testing && (moment || *uses & (USES_CLOCK | USES_LOCALE)))
		b->out->unpredictable = true;
	/* What depends on more is not asked about. */
	if (*uses & (USES_OLD | USES_CLOCK))
		b->out->n_reads = n_reads;
	else if (*uses)
		return false;
	*out = buf_bytes(&text);
	return buf_error(&text) == OK || out_of_memory(p);
}

struct bytes body_event_literal(const struct body *b)
{
	if (b->event == SQL_ON_INSERT)
		return BYTES("'INSERT'");
	return b->event == SQL_ON_UPDATE ? BYTES("'UPDATE'")
					 : BYTES("'DELETE'");
}

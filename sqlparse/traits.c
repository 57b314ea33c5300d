#include "sqlparse/traits.h"

#include "sqlparse/parser.h"

/* The token list ends with T_END or T_BAD, so each token of a span has a successor. */
static const struct token *first_token(const struct sql_script *s,
				       struct sql_span span)
{
	return &s->tokens->cut.items[tokens_find(&s->tokens->cut, span.at)];
}

static bool in_span(const struct token *t, struct sql_span span)
{
	return t->kind != T_END && t->kind != T_BAD &&
	       t->at < span.at + span.len;
}

static struct bytes unquoted(const struct sql_script *s, const struct token *t)
{
	size_t quote = t->kind == T_NAME && t->len >= 2;

	return (struct bytes){ s->text.data + t->at + quote,
			       t->len - 2 * quote };
}

static bool spells(const struct sql_script *s, const struct token *t,
		   struct bytes text)
{
	return sql_same_name(SQL_SQLITE, unquoted(s, t), text);
}

static bool is_assigned(const struct sql_script *s, const struct token *t)
{
	return t->kind == T_VARIABLE && t[1].kind == T_OP &&
	       spells(s, &t[1], BYTES(":="));
}

static unsigned name_traits(const struct sql_script *s, const struct token *t)
{
	struct bytes name = unquoted(s, t);

	if (t->kind == T_WORD && (t->word == W_SELECT || t->word == W_TABLE))
		return SQL_QUERIES;
	if (t[1].kind == T_LEFT) {
		unsigned traits = function_traits(s->dialect, name);

		return t[2].kind == T_RIGHT
			       ? traits & ~(unsigned)SQL_SETS_INSERT_ID
			       : traits;
	}
	if (t->kind != T_WORD)
		return 0;
	if (t->word == W_TABLESAMPLE && s->dialect == SQL_POSTGRES)
		return SQL_RANDOM;
	if (t->word == W_SKIP && t[1].word == W_LOCKED)
		return SQL_VARIES;
	/* MariaDB: NEXT VALUE FOR s, PREVIOUS VALUE FOR s */
	if (t[1].word == W_VALUE && t[2].word == W_FOR) {
		if (spells(s, t, BYTES("next")))
			return function_traits(s->dialect, BYTES("nextval"));
		if (spells(s, t, BYTES("previous")))
			return function_traits(s->dialect, BYTES("lastval"));
	}
	return bare_word_flags(s->dialect, name) & SQL_HAS_VOLATILE
		       ? function_traits(s->dialect, name)
		       : 0;
}

unsigned sql_traits(const struct sql_script *s, struct sql_span span)
{
	unsigned traits = 0;

	for (const struct token *t = first_token(s, span); in_span(t, span);
	     t++) {
		if (t->kind == T_WORD || t->kind == T_NAME)
			traits |= name_traits(s, t);
		else if (t->kind == T_VARIABLE)
			traits |= is_assigned(s, t) ? SQL_SETS_VARIABLE
						    : SQL_READS_VARIABLE;
	}
	return traits;
}

/* Built-in functions of dates and types that function_flags() takes for unknown calls. */
static bool is_date_function(const struct sql_script *s, const struct token *t)
{
	static const char *const names[SQL_DIALECTS] = {
		[SQL_POSTGRES] =
			"age character current_time current_timestamp date date_bin localtime "
			"localtimestamp make_date make_interval now time timestamp timestamptz "
			"timezone to_timestamp transaction_timestamp varying ",
		[SQL_MYSQL] =
			"adddate convert_tz date date_format datetime day dayofmonth dayofweek "
			"dayofyear from_unixtime hour last_day makedate minute month quarter "
			"str_to_date subdate time timestamp to_days week weekday year yearweek ",
		[SQL_SQLITE] = "",
	};
	const uint8_t *start = (const uint8_t *)names[s->dialect];

	for (const uint8_t *p = start; *p; p++) {
		if (*p != ' ')
			continue;
		if (spells(s, t, (struct bytes){ start, (size_t)(p - start) }))
			return true;
		start = p + 1;
	}
	return false;
}

/* PostgreSQL's VALUES cannot name a column, so there every word is a keyword or a type. */
static bool is_column(const struct sql_script *s, const struct token *t,
		      bool first)
{
	if (s->dialect == SQL_POSTGRES || t[1].kind == T_STRING ||
	    t[1].kind == T_BYTES ||
	    (t->kind == T_WORD && word_reserved(t->word, s->dialect)))
		return false;
	/* Not the unit of an interval, or the type of a cast. */
	return first || !(t[-1].kind == T_NUMBER || t[-1].kind == T_STRING ||
			  t[-1].kind == T_PARAM || t[-1].kind == T_RIGHT ||
			  t[-1].word == W_AS);
}

static unsigned name_inputs(const struct sql_script *s, const struct token *t,
			    bool first)
{
	const struct bytes name = unquoted(s, t);
	const unsigned traits = name_traits(s, t);

	if (traits == SQL_QUERIES || t->word == W_DEFAULT)
		return SQL_INPUT_ROWS;
	if (traits && s->dialect == SQL_POSTGRES) {
		if (spells(s, t, BYTES("current_setting")))
			return SQL_INPUT_CLOCK;
		if (spells(s, t, BYTES("nextval")))
			return SQL_INPUT_SEQUENCE;
		return traits & SQL_NEW_UUID ? SQL_INPUT_UUID
					     : SQL_INPUT_VOLATILE;
	}
	/* Those of SQLite's varying functions that do not read the clock take no argument. */
	if (traits == SQL_VARIES && s->dialect == SQL_SQLITE &&
	    (t[1].kind != T_LEFT || t[2].kind != T_RIGHT || t->word == W_DATE))
		return SQL_INPUT_CLOCK;
	if (traits)
		return traits == SQL_READS_TIMESTAMP ? SQL_INPUT_CLOCK
						     : SQL_INPUT_VOLATILE;
	if (t[1].kind != T_LEFT)
		return is_column(s, t, first) ? SQL_INPUT_ROWS : 0;
	if (t->kind == T_NAME || (!first && t[-1].kind == T_DOT))
		return SQL_INPUT_CALL;
	return function_flags(s->dialect, name) == 0 || is_date_function(s, t)
		       ? 0
		       : SQL_INPUT_CALL;
}

unsigned sql_inputs(const struct sql_script *s, struct sql_span span)
{
	static const enum word choosing[] = { W_WHERE, W_ON,    W_HAVING,
					      W_ORDER, W_LIMIT, W_OFFSET,
					      W_NONE };
	const struct token *first = first_token(s, span), *t;
	size_t depth = 1, choosing_depth = 0; /* of such a clause; 0: outside */
	unsigned inputs = 0;

	for (t = first; in_span(t, span); t++) {
		unsigned own = t->kind == T_VARIABLE ? SQL_INPUT_VOLATILE : 0;

		depth += t->kind == T_LEFT;
		depth -= t->kind == T_RIGHT;
		if (depth < choosing_depth ||
		    (depth == choosing_depth && t->word == W_SELECT))
			choosing_depth = 0;
		if (!choosing_depth && t->kind == T_WORD &&
		    is_one_of(t->word, choosing))
			choosing_depth = depth;
		if (t->kind == T_WORD || t->kind == T_NAME)
			own = name_inputs(s, t, t == first);
		if (choosing_depth &&
		    (own & (SQL_INPUT_UUID | SQL_INPUT_SEQUENCE)))
			own = SQL_INPUT_VOLATILE;
		inputs |= own;
	}
	return t->kind == T_BAD ? SQL_INPUT_VOLATILE : inputs;
}

struct sql_span sql_find_call(const struct sql_script *s, struct sql_span span,
			      const char *name)
{
	const struct token *first = first_token(s, span);

	for (const struct token *t = first; in_span(t, span); t++) {
		const size_t at = t - first >= 2 && t[-1].kind == T_DOT
					  ? t[-2].at
					  : t->at;
		size_t depth = 0;

		if (t[1].kind != T_LEFT || !spells(s, t, bytes_of(name)))
			continue;
		do {
			t++;
			depth += t->kind == T_LEFT;
			depth -= t->kind == T_RIGHT;
		} while (depth > 0 && in_span(t, span));
		return (struct sql_span){ at, t->at + t->len - at };
	}
	return (struct sql_span){ 0 };
}

bool sql_calls(const struct sql_script *s, struct sql_span span,
	       const struct sql_call *call)
{
	struct bytes name = unquoted(s, first_token(s, call->name.span));

	for (const struct token *t = first_token(s, span); in_span(t, span);
	     t++)
		if (t[1].kind == T_LEFT && spells(s, t, name))
			return true;
	return false;
}

struct bytes sql_next_assigned(const struct sql_script *s,
			       struct sql_span *rest)
{
	for (const struct token *t = first_token(s, *rest); in_span(t, *rest);
	     t++) {
		if (!is_assigned(s, t))
			continue;
		rest->len -= t[1].at - rest->at;
		rest->at = t[1].at;
		return unquoted(s, t);
	}
	return BYTES("");
}

/* ---- constants that depend on the time or settings of their parsing ---- */

/* PostgreSQL: dates, intervals and money need a digit or one of the special words;
 * arrays, ranges, XML and escapes need punctuation. The parser does not know a
 * string's type, so it must assume any of them. */
static bool is_plain_text(struct bytes text)
{
	static const char *const special[] = { "now", "today", "tomorrow",
					       "yesterday" };

	for (size_t i = 0; i < text.len; i++) {
		const char *rest = (const char *)text.data + i;
		const uint8_t lower = text.data[i] | 0x20;

		if ((lower < 'a' || lower > 'z') && !strchr("' _-%", *rest))
			return false;
		for (size_t k = 0; k < ARRAY_LEN(special); k++) {
			size_t len = strlen(special[k]);

			if (*special[k] == (char)lower && len <= text.len - i &&
			    sql_same_name(SQL_SQLITE,
					  (struct bytes){ text.data + i, len },
					  bytes_of(special[k])))
				return false;
		}
	}
	return true;
}

/* MySQL converts a timestamp that ends in +hh:mm or -hh:mm to the session's time zone. */
static bool has_zone_offset(struct bytes text)
{
	for (size_t i = 0; i + 3 < text.len; i++)
		if ((text.data[i] == '+' || text.data[i] == '-') &&
		    text.data[i + 3] == ':')
			return true;
	return false;
}

static bool is_equals_sign(const struct sql_script *s, const struct token *t)
{
	return t->kind == T_OP && t->len == 1 && s->text.data[t->at] == '=';
}

bool constant_is_unstable(const struct sql_script *s,
			  const struct token *tokens, size_t n, size_t i)
{
	const struct token *t = &tokens[i];
	const struct bytes text = { s->text.data + t->at, t->len };

	if (s->dialect != SQL_POSTGRES)
		return s->dialect == SQL_MYSQL && t->kind == T_STRING &&
		       has_zone_offset(text);
	if (t->kind == T_STRING)
		return !is_plain_text(text);
	/* transform_null_equals */
	return t->kind == T_WORD && t->word == W_NULL &&
	       ((i > 0 && is_equals_sign(s, t - 1)) ||
		(i + 1 < n && is_equals_sign(s, t + 1)));
}

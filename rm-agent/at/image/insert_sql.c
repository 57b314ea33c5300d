#include "rm-agent/at/image/insert_sql.h"

#include <stdio.h>

#include "base/bytes.h"
#include "base/hex.h"
#include "rm-agent/at/text/server.h"
#include "sqlparse/traits.h"
#include "undo/quote.h"

/* ---- columns and places ---- */

bool insert_may_meet_rows(const struct sql_statement *st)
{
	return st->kind == SQL_REPLACE || st->n_upserts ||
	       st->on_conflict != SQL_CONFLICT_FAILS;
}

/* Whether an INSERT without a column list has a value for the column. */
static bool in_implicit_list(const struct target *t, size_t c)
{
	const struct column *col = &t->table->columns[c];

	if (col->rowid || t->cat.columns[c].invisible)
		return false;
	return !(col->generated && t->table->dialect == DIALECT_SQLITE);
}

bool insert_names_rowid(const struct table *t, struct bytes name)
{
	return t->dialect == DIALECT_SQLITE &&
	       (bytes_is_nocase(name, "rowid") ||
		bytes_is_nocase(name, "oid") ||
		bytes_is_nocase(name, "_rowid_"));
}

static size_t find_column(const struct insert *in, struct bytes name)
{
	const struct table *t = in->target->table;

	for (size_t c = 0; c < t->n_columns; c++)
		if (sql_same_name(in->script->dialect, t->columns[c].name,
				  name))
			return c;
	/* Any name of SQLite's rowid, also for an INTEGER PRIMARY KEY. */
	if (insert_names_rowid(t, name) && t->n_key == 1)
		return t->key[0];
	return t->n_columns;
}

static int place(struct insert *in, struct bytes name, size_t at,
		 struct bytes *what)
{
	size_t c = find_column(in, name);

	if (c == in->target->table->n_columns) {
		*what = name;
		return E_INVALID;
	}
	in->places[c] = at;
	return OK;
}

static int place_all(struct insert *in, struct bytes *what)
{
	const struct sql_statement *st = in->st;
	const struct table *t = in->target->table;
	size_t next = 0;
	int rc = OK;

	if (st->source == SQL_FROM_DEFAULTS)
		return OK;
	if (st->source == SQL_FROM_SET) {
		for (size_t i = 0; rc == OK && i < st->n_assigns; i++)
			rc = place(in, st->assigns[i].columns[0].name.text, i,
				   what);
		return rc;
	}
	if (st->has_columns) {
		for (size_t i = 0; rc == OK && i < st->n_columns; i++)
			rc = place(in, st->columns[i].name.text, i, what);
		return rc;
	}
	for (size_t c = 0; c < t->n_columns; c++)
		if (in_implicit_list(in->target, c))
			in->places[c] = next++;
	return OK;
}

int insert_init(struct insert *in, const struct image_source *s,
		const struct value *params, size_t n_params,
		struct arena *arena, struct bytes *what)
{
	size_t n = s->target->table->n_columns;

	*in = (struct insert){ .script = s->script,
			       .st = s->st,
			       .target = s->target,
			       .params = params,
			       .n_params = n_params };
	in->places = arena_array(arena, n, sizeof *in->places);
	if (!in->places)
		return E_NOMEM;
	for (size_t c = 0; c < n; c++)
		in->places[c] = SIZE_MAX;
	if (s->st->source == SQL_FROM_VALUES)
		in->n_rows = s->st->n_rows;
	else if (s->st->source != SQL_FROM_SELECT)
		in->n_rows = s->st->n_rows ? s->st->n_rows : 1;
	return place_all(in, what);
}

/* ---- values ---- */

/* The value of a parameter, if it is one. */
static const struct value *param_of(const struct insert *in,
				    const struct sql_expr *e)
{
	size_t number;

	if (e->simple != SQL_PARAM)
		return NULL;
	number = in->st->params[e->param].number;
	return number >= 1 && number <= in->n_params ? &in->params[number - 1]
						     : NULL;
}

static bool is_null(const struct insert *in, const struct sql_expr *e)
{
	const struct value *v = param_of(in, e);

	return e->simple == SQL_NULL || (v && v->type == VALUE_NULL);
}

/* SQLite's REPLACE stores a NOT NULL column's default in place of NULL. */
static bool null_means_default(const struct insert *in, size_t column)
{
	const struct table *t = in->target->table;

	return t->dialect == DIALECT_SQLITE && !t->columns[column].nullable &&
	       (in->st->kind == SQL_REPLACE ||
		in->st->on_conflict == SQL_CONFLICT_REPLACE);
}

/* The expression for a column of a row, or NULL: not there. */
static const struct sql_expr *expr_of(const struct insert *in, size_t row,
				      size_t column)
{
	const struct sql_statement *st = in->st;
	size_t at = in->places[column];

	if (at == SIZE_MAX || st->source == SQL_FROM_DEFAULTS)
		return NULL;
	if (st->source == SQL_FROM_SET)
		return &st->assigns[at].value;
	if (at >= st->rows[row].n_values ||
	    (null_means_default(in, column) &&
	     is_null(in, &st->rows[row].values[at])))
		return NULL;
	return &st->rows[row].values[at];
}

static bool is_auto(const struct column *c)
{
	return c->auto_increment || c->rowid || c->always_identity;
}

/* MySQL's auto_increment also takes zero for "a new one". */
static bool looks_zero(const struct insert *in, const struct sql_expr *e)
{
	const struct value *v = param_of(in, e);
	struct bytes text = v ? v->data : e->text;

	if (!v && e->simple == SQL_EXPR)
		return true;
	for (size_t i = 0; i < text.len; i++)
		if (e->simple == SQL_BYTES
			    ? text.data[i] != 0
			    : text.data[i] >= '1' && text.data[i] <= '9')
			return false;
	return true;
}

static bool is_constant_default(struct bytes sql)
{
	return bytes_has_prefix(sql, BYTES(CONSTANT_DEFAULT));
}

/* Whether a lookup can evaluate a value with these sql_inputs(). A second UUID meets no
 * row, just as the statement's own; if that does, RETURNING shows it. */
static bool can_evaluate(const struct insert *in, unsigned inputs)
{
	return in->knows_clock &&
	       !(inputs & ~(unsigned)(SQL_INPUT_CLOCK | SQL_INPUT_UUID));
}

/* Whether the value is one call that makes up a new key. */
static bool is_generator(const struct insert *in, const struct sql_expr *e)
{
	static const char *const names[] = { "nextval", "gen_random_uuid",
					     "uuidv4", "uuidv7",
					     "uuid_generate_v4" };

	for (size_t i = 0;
	     in->script->dialect == SQL_POSTGRES && i < ARRAY_LEN(names); i++)
		if (sql_find_call(in->script, e->span, names[i]).len ==
		    e->span.len)
			return true;
	return false;
}

static unsigned default_inputs(const struct target *t, size_t column)
{
	return t->default_inputs ? t->default_inputs[column] : 0;
}

static enum insert_given absent(const struct insert *in, size_t column)
{
	const struct target *t = in->target;
	struct bytes d = { 0 };

	if (is_auto(&t->table->columns[column]))
		return GIVEN_AUTO;
	if (!t->loaded_unique)
		return GIVEN_UNKNOWN;
	d = t->defaults[column];
	if (!d.data || (d.len == 4 && memcmp(d.data, "NULL", 4) == 0))
		return GIVEN_NULL;
	if (is_constant_default(d))
		return GIVEN_DEFAULT;
	if (default_inputs(t, column) & SQL_INPUT_UUID)
		return GIVEN_AUTO;
	return can_evaluate(in, default_inputs(t, column)) ? GIVEN_DEFAULT
							   : GIVEN_UNKNOWN;
}

enum insert_given insert_given(const struct insert *in, size_t row,
			       size_t column, const struct sql_expr **expr)
{
	const struct column *c = &in->target->table->columns[column];
	enum dialect dialect = in->target->table->dialect;
	const struct sql_expr *e = expr_of(in, row, column);

	if (!e || e->simple == SQL_DEFAULT)
		return absent(in, column);
	if (is_null(in, e))
		return is_auto(c) && dialect != DIALECT_POSTGRES ? GIVEN_AUTO
								 : GIVEN_NULL;
	if (e->flags != 0 && is_generator(in, e))
		return GIVEN_AUTO;
	if (e->flags != 0 && !can_evaluate(in, sql_inputs(in->script, e->span)))
		return GIVEN_UNKNOWN;
	if (dialect == DIALECT_MYSQL && is_auto(c) && !in->zero_is_value &&
	    looks_zero(in, e))
		return e->simple == SQL_EXPR ? GIVEN_UNKNOWN : GIVEN_AUTO;
	if (c->always_identity && !in->st->overriding_system)
		return GIVEN_AUTO;
	*expr = e;
	return GIVEN_VALUE;
}

/* As insert_given(), but also for a query, whose values have no *expr. */
static enum insert_given given_in_source(const struct insert *in, size_t row,
					 size_t column,
					 const struct sql_expr **expr)
{
	*expr = NULL;
	if (in->target->table->columns[column].generated)
		return GIVEN_UNKNOWN;
	if (in->n_rows > 0)
		return insert_given(in, row, column, expr);
	return in->places[column] == SIZE_MAX ? absent(in, column)
					      : GIVEN_VALUE;
}

bool insert_reads_clock(const struct insert *in, size_t row, size_t column)
{
	const struct sql_expr *e = in->n_rows ? expr_of(in, row, column) : NULL;

	if (e && e->simple != SQL_DEFAULT)
		return e->flags &&
		       sql_inputs(in->script, e->span) == SQL_INPUT_CLOCK;
	return (in->n_rows > 0 || in->places[column] == SIZE_MAX) &&
	       default_inputs(in->target, column) == SQL_INPUT_CLOCK;
}

/* ---- conditions ---- */

static void put_name(const struct insert *in, struct buf *out, size_t column)
{
	const struct table *t = in->target->table;

	quote_table(out, t->dialect, BYTES(""), t->name);
	buf_put_char(out, '.');
	quote_name(out, t->dialect, t->columns[column].name);
}

static bool has_type(const struct column *c, const char *prefix)
{
	return bytes_starts(c->type, prefix);
}

/* What to cast a value to, so that it is as the column will keep it; "": it is compared
 * as it stands. MySQL has casts for those that are padded or rounded: 2.504 becomes
 * 2.50. */
static struct bytes cast_of(const struct table *t, size_t column)
{
	struct bytes type = t->columns[column].type;
	enum value_type class = t->columns[column].class;
	const uint8_t *end;

	if (t->dialect == DIALECT_POSTGRES ||
	    (t->dialect == DIALECT_MYSQL &&
	     has_type(&t->columns[column], "binary(")))
		return type;
	if (t->dialect != DIALECT_MYSQL ||
	    (class != VALUE_NUMBER && class != VALUE_DATE &&
	     class != VALUE_TIME && class != VALUE_TIMESTAMP))
		return BYTES("");
	end = memchr(type.data, ')', type.len); /* "unsigned" is behind it */
	if (end)
		type.len = (size_t)(end + 1 - type.data);
	return type;
}

/* The value as the column will keep it. PostgreSQL converts on assignment
 * what it would not on comparing: 1.6 becomes 2 in an integer column. */
static void begin_cast(const struct insert *in, struct buf *out, size_t column)
{
	const struct table *t = in->target->table;

	/* In a cast MySQL reads a bare parameter as a date if it can: '12:11:10'
	 * would become midnight. */
	if (t->dialect == DIALECT_MYSQL &&
	    t->columns[column].class == VALUE_TIME)
		buf_put_text(out, "CAST(CONCAT(");
	else
		buf_put_text(out, cast_of(t, column).len ? "CAST((" : "(");
}

static void end_cast(const struct insert *in, struct buf *out, size_t column)
{
	struct bytes type = cast_of(in->target->table, column);

	buf_put_char(out, ')');
	if (type.len) {
		buf_put_text(out, " AS ");
		buf_put(out, type);
		buf_put_char(out, ')');
	}
}

bool insert_is_mysql_string(const struct table *t, size_t column)
{
	return t->dialect == DIALECT_MYSQL &&
	       (has_type(&t->columns[column], "varchar") ||
		has_type(&t->columns[column], "char"));
}

/* MySQL would compare each text of the column as a number, without the index. */
static bool is_number_for_text(const struct insert *in, size_t column,
			       const struct sql_expr *e)
{
	const struct value *v = param_of(in, e);

	return insert_is_mysql_string(in->target->table, column) &&
	       (v ? v->type == VALUE_INT : e->simple == SQL_NUMBER);
}

/* MySQL stores a bound 2001.6 as the YEAR 2002, but compares a bare parameter as 2001.
 * Inside a function the value matches no row, like a literal. */
static bool may_round_to_year(const struct insert *in, size_t column,
			      const struct sql_expr *e)
{
	const struct table *t = in->target->table;
	const struct value *v = param_of(in, e);

	return t->dialect == DIALECT_MYSQL &&
	       has_type(&t->columns[column], "year") &&
	       (v ? v->type == VALUE_NUMBER : e->simple == SQL_EXPR);
}

static size_t declared_length(const struct column *c)
{
	size_t length = 0;

	for (size_t i = 0; i < c->type.len && c->type.data[i] != ')'; i++)
		if (c->type.data[i] >= '0' && c->type.data[i] <= '9')
			length = 10 * length + (size_t)(c->type.data[i] - '0');
	return length;
}

/* MySQL: whether the column may truncate the value, or drop its trailing spaces. */
static bool may_shorten(const struct insert *in, const struct column *c,
			const struct sql_expr *e)
{
	const struct value *param = param_of(in, e);
	const struct bytes text = param ? param->data : e->text;

	return e->simple == SQL_EXPR || text.len > declared_length(c) ||
	       (has_type(c, "char(") && text.len > 0 &&
		memchr(text.data, ' ', text.len));
}

/* Opens an expression that converts a value as a MySQL CHAR or VARCHAR column does.
 * False, with no output, for other columns and before the collations are loaded. */
static bool begin_stored_text(const struct insert *in, size_t column,
			      struct buf *out)
{
	const struct target *t = in->target;

	if (!insert_is_mysql_string(t->table, column) || !t->loaded_unique ||
	    t->collations[column].len == 0 ||
	    !memchr(t->collations[column].data, '_', t->collations[column].len))
		return false;
	if (has_type(&t->table->columns[column], "char("))
		buf_put_text(out, "RTRIM");
	buf_put_text(out, "(LEFT(CONVERT(");
	return true;
}

static void end_stored_text(const struct insert *in, size_t column,
			    struct buf *out)
{
	const struct bytes collation = in->target->collations[column];
	const uint8_t *end = memchr(collation.data, '_', collation.len);

	buf_printf(out, " USING %.*s), %zu)) COLLATE %.*s",
		   (int)(end - collation.data), (const char *)collation.data,
		   declared_length(&in->target->table->columns[column]),
		   SPAN(collation));
}

static int put_value(const struct insert *in, struct buf *out,
		     struct sql_binds *b, size_t column,
		     const struct sql_expr *e)
{
	const bool shortens =
		in->meets_rows &&
		may_shorten(in, &in->target->table->columns[column], e) &&
		begin_stored_text(in, column, out);
	int rc;

	if (is_number_for_text(in, column, e))
		buf_put_text(out, "CONCAT");
	else if (may_round_to_year(in, column, e))
		buf_put_text(out, "COALESCE");
	begin_cast(in, out, column);
	rc = sql_copy(in->script, in->st, e->span, b, out);
	end_cast(in, out, column);
	if (shortens)
		end_stored_text(in, column, out);
	return rc;
}

static void put_default(const struct insert *in, struct buf *out, size_t column)
{
	const struct bytes sql = in->target->defaults[column];

	if (is_constant_default(sql)) {
		buf_put(out, sql);
		return;
	}
	begin_cast(in, out, column);
	buf_put(out, sql);
	end_cast(in, out, column);
}

/* SQLite takes that of an operand on the left, but for one that is said. */
static void put_collation(struct buf *out, const struct unique *u, size_t i)
{
	if (!u->collations || u->collations[i].len == 0)
		return;
	buf_put_text(out, " COLLATE ");
	quote_name(out, DIALECT_SQLITE, u->collations[i]);
}

static bool has_generated(const struct insert *in, const struct unique *u)
{
	for (size_t i = 0; i < u->n; i++)
		if (in->target->table->columns[u->columns[i]].generated)
			return true;
	return false;
}

/* Whether the clause changes or deletes a row that is met by this key. The other
 * rows in the way only let the statement fail, or are passed over. */
static bool changes_met(const struct insert *in, const struct unique *u)
{
	const struct sql_statement *st = in->st;

	if (st->kind == SQL_REPLACE || st->on_conflict == SQL_CONFLICT_REPLACE)
		return true;
	for (size_t i = 0; i < st->n_upserts; i++) {
		const struct sql_upsert *up = &st->upserts[i];

		if (up->action != SQL_CONFLICT_UPDATE &&
		    up->action != SQL_CONFLICT_DUPLICATE)
			continue;
		if (up->n_columns == 0 || up->target_exprs)
			return true;
		for (size_t c = 0; c < u->n; c++)
			if (find_column(in, up->columns[0].name.text) ==
			    u->columns[c])
				return true;
	}
	return false;
}

/* Generated columns are not in the text. */
static int refuse_generated(const struct insert *in, const struct unique *u,
			    const char **why)
{
	if (!changes_met(in, u))
		return OK;
	*why = "a unique key has a generated column, so the conflicting rows cannot be determined; use INSERT and UPDATE";
	return E_UNSUPPORTED;
}

/* Whether the lookup can do without a key whose value is unknown: no clause handles a
 * conflict on it, or a default generates it and no row that it meets would change. */
static bool can_omit_key(const struct insert *in, const struct unique *u)
{
	const struct sql_statement *st = in->st;
	bool handled = st->on_conflict != SQL_CONFLICT_FAILS;

	if (in->script->dialect == SQL_MYSQL)
		return false;
	for (size_t i = 0; i < st->n_upserts; i++) {
		const struct sql_upsert *up = &st->upserts[i];

		/* A column with COLLATE also counts as an expression. Only PostgreSQL
		 * would report the row that is missed then. */
		handled |= up->target.len == 0 ||
			   (up->target_exprs &&
			    (in->target->n_expression_keys == 0 ||
			     in->script->dialect == SQL_SQLITE));
		for (size_t c = 0; up->n_columns > 0 && c < u->n; c++)
			handled |= find_column(in, up->columns[0].name.text) ==
				   u->columns[c];
	}
	return !handled ||
	       (u->n == 1 && in->places[u->columns[0]] == SIZE_MAX &&
		!changes_met(in, u));
}

/* Whether a row can meet another one by this key: it cannot if a column is
 * NULL or made up by the database. */
static int meets(const struct insert *in, size_t row, const struct unique *u,
		 bool *can, const char **why)
{
	const struct sql_expr *e;

	*can = !has_generated(in, u);
	if (!*can)
		return refuse_generated(in, u, why);
	for (size_t i = 0; i < u->n; i++) {
		switch (given_in_source(in, row, u->columns[i], &e)) {
		case GIVEN_NULL:
		case GIVEN_AUTO:
			*can = false;
			return OK;
		case GIVEN_UNKNOWN:
			*can = false;
			if (can_omit_key(in, u))
				return OK;
			*why = in->n_rows == 0
				       ? "a column of a unique key has a default that cannot be known before the statement runs"
				       : "a value of a unique key is an expression whose "
					 "result cannot be known before it runs; compute "
					 "it first and give it as a parameter";
			return E_UNSUPPORTED;
		default:
			break;
		}
	}
	return OK;
}

static int put_match(const struct insert *in, size_t row,
		     const struct unique *u, struct sql_binds *b,
		     struct buf *out)
{
	int rc = OK;

	buf_put_char(out, '(');
	for (size_t i = 0; rc == OK && i < u->n; i++) {
		const struct sql_expr *e = NULL;
		size_t c = u->columns[i];
		bool given = insert_given(in, row, c, &e) == GIVEN_VALUE;
		bool list = given && e->simple == SQL_EXPR &&
			    image_sql_needs_list(in->target->table, c);

		if (i)
			buf_put_text(out, " AND ");
		put_name(in, out, c);
		buf_put_text(out, list ? " IN (" : " = ");
		if (given)
			rc = put_value(in, out, b, c, e);
		else
			put_default(in, out, c);
		buf_put_text(out, list ? ", NULL)" : "");
		put_collation(out, u, i);
	}
	buf_put_char(out, ')');
	return rc;
}

/* ---- the rows of a plain INSERT ---- */

size_t insert_auto_column(const struct table *t)
{
	size_t c = 0;

	while (c < t->n_columns && !t->columns[c].auto_increment)
		c++;
	return c;
}

bool insert_is_numbered(const struct insert *in, size_t row)
{
	const struct table *t = in->target->table;
	size_t c = insert_auto_column(t);
	const struct sql_expr *e;

	return t->dialect == DIALECT_MYSQL && c < t->n_columns &&
	       insert_given(in, row, c, &e) == GIVEN_AUTO;
}

size_t insert_count_numbered(const struct insert *in)
{
	size_t n = 0;

	for (size_t r = 0; r < in->n_rows; r++)
		n += insert_is_numbered(in, r);
	return n;
}

/* Whether the text determines the row's value of this unique key. */
static bool is_determined(const struct insert *in, size_t row,
			  const struct unique *u)
{
	for (size_t i = 0; i < u->n; i++) {
		size_t c = u->columns[i];
		const struct column *column = &in->target->table->columns[c];
		const struct sql_expr *e;
		enum insert_given given = insert_given(in, row, c, &e);

		if (column->generated || column->overwritten)
			return false;
		if (given != GIVEN_VALUE && given != GIVEN_DEFAULT)
			return false;
	}
	return u->n > 0;
}

/* The unique key that finds the row, the table's key if possible. */
static bool find_determined(const struct insert *in, size_t row,
			    struct unique *out)
{
	const struct target *t = in->target;

	*out = (struct unique){ .columns = t->table->key,
				.n = t->table->n_key };
	for (size_t i = 0; !is_determined(in, row, out); i++) {
		if (!in->any_way || insert_is_numbered(in, row) ||
		    i == t->n_uniques)
			return false;
		*out = t->uniques[i];
	}
	return true;
}

bool insert_is_determined(const struct insert *in)
{
	const struct table *t = in->target->table;
	size_t by_key = 0, by_number = 0;
	struct unique u;

	for (size_t r = 0; r < in->n_rows; r++)
		if (find_determined(in, r, &u))
			by_key++;
		else if (insert_is_numbered(in, r))
			by_number++;
	if (in->n_rows == 0 || by_key + by_number < in->n_rows)
		return false;
	return in->any_way || by_number == 0 ||
	       (by_key == 0 && t->n_key == 1 &&
		t->key[0] == insert_auto_column(t));
}

/* Whether MySQL may store another value than the one given, in a way that cast_of() does
 * not foresee. */
static bool may_convert(const struct insert *in, const struct column *c,
			const struct sql_expr *e)
{
	const struct value *param = param_of(in, e);
	struct bytes text = param ? param->data : e->text;

	if (e->simple == SQL_EXPR)
		return true;
	if (c->class == VALUE_INT && !has_type(c, "year")) {
		for (size_t i = 0; i < text.len; i++)
			if ((text.data[i] < '0' || text.data[i] > '9') &&
			    text.data[i] != '-')
				return true;
		return false;
	}
	if (!has_type(c, "var") && !has_type(c, "char("))
		return c->class != VALUE_OTHER;
	return may_shorten(in, c, e);
}

/* Accepts only ASCII text, and integers with too few digits to overflow. */
static bool is_stored_exactly(const struct insert *in, size_t column,
			      const struct sql_expr *e)
{
	const struct column *c = &in->target->table->columns[column];
	const struct value *param = param_of(in, e);
	const struct bytes text = param ? param->data : e->text;
	const bool is_string =
		param ? param->type == VALUE_TEXT : e->simple == SQL_STRING;
	const bool is_number =
		param ? param->type == VALUE_INT : e->simple == SQL_NUMBER;
	const size_t digits_max = has_type(c, "bigint") ? 18
				  : has_type(c, "int")  ? 9
							: 2;

	if (text.len == 0 || may_convert(in, c, e))
		return false;
	if (c->class == VALUE_INT)
		return (is_string || is_number) && text.len <= digits_max &&
		       !memchr(text.data, '-', text.len);
	for (size_t i = 0; i < text.len; i++)
		if (text.data[i] >= 0x80)
			return false;
	return is_string && insert_is_mysql_string(in->target->table, column);
}

bool insert_exact_value(const struct insert *in, size_t row, size_t column,
			struct value *out)
{
	const struct sql_expr *e;
	const struct value *param;

	if (in->n_rows == 0 ||
	    insert_given(in, row, column, &e) != GIVEN_VALUE ||
	    !is_stored_exactly(in, column, e))
		return false;
	param = param_of(in, e);
	*out = (struct value){ VALUE_TEXT, param ? param->data : e->text };
	return true;
}

bool insert_stores_key_exactly(const struct insert *in, size_t row,
			       const struct unique *u)
{
	struct value v;

	for (size_t i = 0; i < u->n; i++)
		if (!insert_exact_value(in, row, u->columns[i], &v))
			return false;
	return u->n > 0;
}

bool insert_may_convert_key(const struct insert *in)
{
	const struct table *t = in->target->table;
	const struct sql_expr *e;

	for (size_t r = 0; r < in->n_rows; r++)
		for (size_t k = 0; k < t->n_key; k++)
			if (cast_of(t, t->key[k]).len == 0 &&
			    (insert_given(in, r, t->key[k], &e) == GIVEN_VALUE
				     ? may_convert(in, &t->columns[t->key[k]],
						   e)
				     : insert_reads_clock(in, r, t->key[k])))
				return true;
	return false;
}

int insert_put_given_parts(const struct insert *in, size_t row,
			   struct sql_binds *b, struct buf *out)
{
	const struct table *t = in->target->table;
	int rc = OK;

	for (size_t k = 0; rc == OK && k < t->n_key; k++) {
		const struct unique part = { .columns = &t->key[k], .n = 1 };
		const struct sql_expr *e = expr_of(in, row, t->key[k]);

		if (!e || e->simple == SQL_EXPR ||
		    !is_determined(in, row, &part))
			continue;
		buf_put_text(out, " AND ");
		rc = put_match(in, row, &part, b, out);
	}
	return rc;
}

bool insert_row_is_determined(const struct insert *in, size_t row)
{
	struct unique u;

	return find_determined(in, row, &u);
}

int insert_put_key(const struct insert *in, size_t row, struct sql_binds *b,
		   struct buf *out)
{
	struct unique u;

	return find_determined(in, row, &u) ? put_match(in, row, &u, b, out)
					    : E_INVALID;
}

/* ---- the rows that a conflict clause meets ---- */

bool insert_gives_null(const struct insert *in, size_t row,
		       const size_t *columns, size_t n)
{
	const struct sql_expr *e;

	for (size_t i = 0; i < n; i++)
		if (!in->target->table->columns[columns[i]].nullable &&
		    insert_given(in, row, columns[i], &e) == GIVEN_NULL)
			return true;
	return false;
}

int insert_check_conflicts(const struct insert *in, size_t *loose,
			   const char **why)
{
	*loose = 0;
	if (in->target->odd_unique) {
		*why = "the table has a unique index that Treaty cannot search, such as one on a column prefix; use INSERT and UPDATE";
		return E_UNSUPPORTED;
	}
	for (size_t r = 0; r == 0 || r < in->n_rows; r++) {
		bool found = r < in->indexed.len && in->indexed.data[r] == '1',
		     can;

		for (size_t i = 0; i < in->target->n_uniques; i++) {
			int rc = meets(in, r, &in->target->uniques[i], &can,
				       why);

			if (rc != OK)
				return rc;
			found = found || can;
		}
		*loose += !found &&
			  (in->n_rows == 0 ||
			   !insert_gives_null(in, r, in->target->table->key,
					      in->target->table->n_key));
	}
	return OK;
}

bool insert_gives_key(const struct insert *in, size_t row,
		      const struct unique *u)
{
	const char *why;
	bool can;

	return u->n > 0 && meets(in, row, u, &can, &why) == OK && can;
}

/* ---- INSERT … SELECT ---- */

/* How many columns the query must have. */
static size_t query_width(const struct insert *in)
{
	size_t n = 0;

	for (size_t c = 0; c < in->target->table->n_columns; c++)
		n += in->places[c] != SIZE_MAX;
	return n;
}

bool insert_skips_sequences(const struct sql_script *script,
			    const struct sql_statement *st)
{
	const unsigned effects = SQL_INPUT_SEQUENCE | SQL_INPUT_VOLATILE;

	return st->n_upserts == 1 &&
	       st->upserts[0].action == SQL_CONFLICT_NOTHING &&
	       (sql_inputs(script, st->query.span) & effects) ==
		       SQL_INPUT_SEQUENCE;
}

static int put_source_query(const struct insert *in, struct sql_binds *b,
			    struct buf *out)
{
	const bool skips = insert_skips_sequences(in->script, in->st);
	struct sql_span rest = in->st->query.span, call;

	while (skips &&
	       (call = sql_find_call(in->script, rest, "nextval")).len) {
		int rc = sql_copy(
			in->script, in->st,
			(struct sql_span){ rest.at, call.at - rest.at }, b,
			out);

		if (rc != OK)
			return rc;
		buf_put_text(out, " pg_catalog.nextval(NULL) ");
		rest.len -= call.at + call.len - rest.at;
		rest.at = call.at + call.len;
	}
	return sql_copy(in->script, in->st, rest, b, out);
}

int insert_put_with(const struct insert *in, const char *lock,
		    struct sql_binds *b, struct buf *out)
{
	int rc = OK;

	if (in->st->with.len) {
		rc = sql_copy(in->script, in->st, in->st->with, b, out);
		buf_put_text(out, ", ");
	} else {
		buf_put_text(out, "WITH ");
	}
	buf_put_text(out, query_width(in) > 0 ? "treaty_s (" : "treaty_s");
	for (size_t i = 0; i < query_width(in); i++)
		buf_printf(out, i ? ", c%zu" : "c%zu", i);
	buf_put_text(out, query_width(in) > 0 ? ") AS (" : " AS (");
	if (rc == OK)
		rc = put_source_query(in, b, out);
	buf_printf(out, "%s) ", lock);
	return rc;
}

void insert_put_selected(const struct insert *in, size_t column,
			 struct buf *out)
{
	if (null_means_default(in, column) &&
	    absent(in, column) == GIVEN_DEFAULT) {
		buf_printf(out, "coalesce(treaty_s.c%zu, ", in->places[column]);
		put_default(in, out, column);
		buf_put_char(out, ')');
		return;
	}
	begin_cast(in, out, column);
	buf_printf(out, "treaty_s.c%zu", in->places[column]);
	end_cast(in, out, column);
}

/* ---- PostgreSQL: keys that triggers set, and NULLS NOT DISTINCT ---- */

static bool is_input_of(const struct insert *in, size_t input, size_t column)
{
	const bool *inputs = in->target->cat.columns[column].inserted_from;

	return inputs ? inputs[input] : input == column;
}

bool insert_knows_stored(const struct insert *in, size_t row, size_t column)
{
	const struct sql_expr *e;

	for (size_t c = 0; c < in->target->table->n_columns; c++) {
		enum insert_given g = is_input_of(in, c, column)
					      ? given_in_source(in, row, c, &e)
					      : GIVEN_NULL;

		/* A CONSTANT_DEFAULT serves only in a comparison with its column. */
		if (g == GIVEN_AUTO || g == GIVEN_UNKNOWN ||
		    (g == GIVEN_DEFAULT &&
		     is_constant_default(in->target->defaults[c])))
			return false;
	}
	return true;
}

/* Whether the row needs MATCH_STORED for this key, and has all values for it. */
static bool needs_stored_match(const struct insert *in, size_t row,
			       const struct unique *u)
{
	bool needed = u->nulls_equal;

	for (size_t i = 0; i < u->n; i++)
		needed = needed ||
			 in->target->cat.columns[u->columns[i]].inserted_from;
	for (size_t i = 0; needed && i < u->n; i++)
		needed = insert_knows_stored(in, row, u->columns[i]);
	return needed && changes_met(in, u);
}

int insert_put_stored(const struct insert *in, size_t row, size_t column,
		      struct sql_binds *b, struct buf *out)
{
	const struct catalog_column *cat = &in->target->cat.columns[column];
	const struct table *t = in->target->table;
	const char *between = "";
	int rc = OK;

	buf_put(out, cat->inserted[0]);
	for (size_t c = 0; rc == OK && c < t->n_columns; c++) {
		const struct sql_expr *e;
		enum insert_given g = given_in_source(in, row, c, &e);

		if (!is_input_of(in, c, column))
			continue;
		buf_put_text(out, between);
		between = ", ";
		if (g != GIVEN_VALUE) {
			begin_cast(in, out, c);
			buf_put(out, g == GIVEN_NULL ? BYTES("NULL")
						     : in->target->defaults[c]);
			end_cast(in, out, c);
		} else if (e) {
			rc = put_value(in, out, b, c, e);
		} else {
			insert_put_selected(in, c, out);
		}
		if (cat->inserted_from) {
			buf_put_text(out, " AS ");
			quote_name(out, t->dialect, t->columns[c].name);
		}
	}
	buf_put(out, cat->inserted[1]);
	return rc;
}

/* ---- lookups ---- */

static bool takes_part(const struct insert *in, const struct insert_lookup *how,
		       size_t row)
{
	struct unique u;

	if (how->match == MATCH_STORED)
		return needs_stored_match(in, row, how->key);
	if (how->match == MATCH_DETERMINED)
		return find_determined(in, row, &u) &&
		       u.columns == how->key->columns;
	return insert_gives_key(in, row, how->key);
}

/* MySQL: whether IN compares the row's value as = does, whatever else the list has. */
static bool fits_list(const struct insert *in, size_t row,
		      const struct unique *u)
{
	const struct table *t = in->target->table;
	const size_t c = u->columns[0];
	const struct sql_expr *e;
	const struct value *v;

	if (u->n > 1 || insert_given(in, row, c, &e) != GIVEN_VALUE)
		return false;
	v = param_of(in, e);
	if (t->columns[c].class == VALUE_INT)
		return (v ? v->type == VALUE_INT : e->simple == SQL_NUMBER) &&
		       !may_convert(in, &t->columns[c], e);
	return insert_is_mysql_string(t, c) &&
	       (v ? v->type == VALUE_TEXT
		  : e->simple == SQL_STRING &&
				sql_text(in->script, e->span).data[0] == '\'');
}

size_t insert_next_batch(const struct insert *in,
			 const struct insert_lookup *how, size_t *from,
			 size_t to, size_t rows[KEY_LIST_MAX])
{
	const bool mysql = in->target->table->dialect == DIALECT_MYSQL;
	size_t n = 0, max = KEY_LIST_MAX;

	if (how->match == MATCH_STORED ||
	    in->target->table->dialect == DIALECT_SQLITE)
		max = KEY_CHAIN_MAX;
	for (; *from < to; ++*from) {
		if (!takes_part(in, how, *from))
			continue;
		if (mysql && in->n_rows > 0 && !fits_list(in, *from, how->key))
			max = KEY_CHAIN_MAX;
		if (n >= max)
			break;
		rows[n++] = *from;
	}
	return n;
}

/* The row's value for the i-th column of the key. */
static int put_part(const struct insert *in, const struct insert_lookup *how,
		    size_t row, size_t i, struct sql_binds *b, struct buf *out)
{
	const size_t c = how->key->columns[i];
	const struct sql_expr *e;

	if (how->match == MATCH_STORED)
		return insert_put_stored(in, row, c, b, out);
	if (given_in_source(in, row, c, &e) != GIVEN_VALUE) {
		put_default(in, out, c);
	} else if (e) {
		return put_value(in, out, b, c, e);
	} else {
		insert_put_selected(in, c, out);
	}
	return OK;
}

/* MySQL's defaults may lack their column's type, so they stay out of treaty_k. */
static bool is_joined(const struct insert *in, size_t column)
{
	return in->target->table->dialect != DIALECT_MYSQL ||
	       in->places[column] != SIZE_MAX;
}

/* treaty_k: the values of the key, as column1, column2 and so on. They must not bring their own
 * collation or, on SQLite, affinity, because the comparison could not use the index then. */
static int put_key_table(const struct insert *in,
			 const struct insert_lookup *how, const size_t *rows,
			 size_t n, struct sql_binds *b, struct buf *out)
{
	const struct table *t = in->target->table;
	const bool query = in->n_rows == 0;
	int rc = OK;

	buf_put_text(out,
		     query ? "(SELECT DISTINCT 1 AS column0" : "(VALUES (");
	for (size_t r = 0; r < n; r++) {
		buf_put_text(out, r ? "), (" : "");
		for (size_t i = 0; rc == OK && i < how->key->n; i++) {
			const size_t c = how->key->columns[i];
			const struct column *column = &t->columns[c];
			bool text;

			if (!is_joined(in, c))
				continue;
			buf_put_text(out, i || query ? ", " : "");
			buf_put_text(out, server_facts[t->dialect].no_affinity);
			text = begin_stored_text(in, c, out);
			rc = put_part(in, how, rows[r], i, b, out);
			if (!query)
				continue;
			if (text)
				end_stored_text(in, c, out);
			else if (t->dialect == DIALECT_POSTGRES &&
				 column->class == VALUE_TEXT &&
				 (has_type(column, "text") ||
				  has_type(column, "character")))
				buf_put_text(out,
					     " COLLATE pg_catalog.\"default\"");
			buf_printf(out, " AS column%zu", i + 1);
			/* DISTINCT must not merge values that the key tells apart. */
			if (rc != OK || text ||
			    !server_facts[t->dialect].exact ||
			    (t->dialect == DIALECT_MYSQL &&
			     column->class == VALUE_INT))
				continue;
			buf_printf(out, ", %s(",
				   server_facts[t->dialect].exact);
			rc = put_part(in, how, rows[r], i, b, out);
			buf_printf(out, ") AS exact%zu", i + 1);
		}
	}
	buf_put_text(out, query ? " FROM treaty_s) treaty_k" : ")) treaty_k");
	return rc;
}

bool insert_omits_constant(const struct insert *in, size_t column)
{
	return in->places[column] == SIZE_MAX &&
	       is_constant_default(in->target->defaults[column]);
}

int insert_put_key_values(const struct insert *in, const struct unique *u,
			  const size_t *rows, size_t n, struct sql_binds *b,
			  struct buf *out)
{
	const struct insert_lookup how = { .key = u };
	const struct table *t = in->target->table;
	const bool query = in->n_rows == 0;
	int rc = query ? insert_put_with(in, "", b, out) : OK;

	for (size_t at = 0; rc == OK && at < n * u->n; at++) {
		const size_t i = at % u->n, c = u->columns[i];
		const bool text = insert_is_mysql_string(t, c);

		buf_put_text(out, at ? ", " : "SELECT ");
		if (insert_omits_constant(in, c)) {
			buf_put_char(out, '0');
			continue;
		}
		if (t->columns[c].class == VALUE_TIMESTAMPTZ)
			buf_put_text(out, "UNIX_TIMESTAMP");
		buf_put_text(out, text ? "CAST(CONVERT(" : "(");
		if (query && is_joined(in, c))
			buf_printf(out, "treaty_k.column%zu", i + 1);
		else
			rc = put_part(in, &how, rows[at / u->n], i, b, out);
		buf_put_text(out, text ? " USING utf8mb4) AS BINARY)" : ")");
	}
	if (rc != OK || !query)
		return rc;
	buf_put_text(out, " FROM ");
	return put_key_table(in, &how, rows, n, b, out);
}

/* Compares the key with treaty_k if `joined`, else with the values of row 0. */
static int put_key_equal(const struct insert *in,
			 const struct insert_lookup *how, bool joined,
			 struct sql_binds *b, struct buf *out)
{
	const bool sqlite = in->target->table->dialect == DIALECT_SQLITE;
	const struct unique *u = how->key;
	/* IS NOT DISTINCT FROM could not use the index. */
	const int terms = u->nulls_equal && how->match == MATCH_STORED ? 2 : 1;
	int rc = OK;

	for (size_t i = 0; i < u->n; i++) {
		buf_put_text(out, i ? " AND (" : "(");
		for (int null = 0; rc == OK && null < terms; null++) {
			buf_put_text(out, null ? " OR " : "");
			put_name(in, out, u->columns[i]);
			buf_put_text(out, null ? " IS NULL AND " : " = ");
			if (joined && is_joined(in, u->columns[i]))
				buf_printf(out, "%streaty_k.column%zu",
					   sqlite ? "+" : "", i + 1);
			else
				rc = put_part(in, how, 0, i, b, out);
			buf_put_text(out, null ? " IS NULL" : "");
		}
		put_collation(out, u, i);
		buf_put_char(out, ')');
	}
	return rc;
}

static void put_predicate(const struct insert_lookup *how, struct buf *out)
{
	if (!how->indexed_only || how->key->predicate.len == 0)
		return;
	buf_put_text(out, " AND (");
	buf_put(out, how->key->predicate);
	buf_put_text(out, "\n)"); /* SQLite keeps comments */
}

void insert_put_lookup_lock(const struct insert *in, bool locks,
			    struct buf *out)
{
	const struct table *t = in->target->table;

	/* The first lookup only locks the table's definition. InnoDB gives a duplicate a
	 * shared lock, which two sessions could not both upgrade. */
	if (in->reads_before_late && locks) {
		buf_put_text(out, " LIMIT 0 FOR UPDATE");
	} else if (in->reads_before_late) {
		buf_put_text(out, MY_ALL_ROWS " LOCK IN SHARE MODE");
	} else if (!server_facts[t->dialect].locks_by_name) {
		buf_put_text(out, server_facts[t->dialect].all_current);
	} else if (locks) {
		/* FOR UPDATE would block the foreign key checks of the row's children. */
		buf_put_text(out, " FOR NO KEY UPDATE OF ");
		quote_name(out, t->dialect, t->name);
	}
}

int insert_put_conflicts(const struct insert *in, struct insert_lookup how,
			 struct sql_binds *b, struct buf *out)
{
	const struct target *target = in->target;
	const struct table *t = target->table;
	size_t indexes = 0, terms = 0;
	int rc = OK;

	REQUIRE(in->n_rows == 1);
	image_sql_select(out, target);
	quote_table(out, t->dialect, t->schema, t->name);
	for (size_t i = 0; i < target->n_uniques; i++) {
		const struct unique *u = &target->uniques[i];

		if (u->index.len == 0 || !insert_gives_key(in, 0, u))
			continue;
		buf_put_text(out, indexes++ ? ", " : " FORCE INDEX (");
		quote_name(out, t->dialect, u->index);
	}
	buf_put_text(out, indexes ? ") WHERE " : " WHERE ");
	for (size_t i = 0; rc == OK && i < 2 * target->n_uniques; i++) {
		how.key = &target->uniques[i / 2];
		how.match = i % 2 ? MATCH_STORED : MATCH_GIVEN;
		if (!takes_part(in, &how, 0))
			continue;
		buf_put_text(out, terms++ ? " OR " : "");
		rc = how.match == MATCH_STORED
			     ? put_key_equal(in, &how, false, b, out)
			     : put_match(in, 0, how.key, b, out);
		put_predicate(&how, out);
	}
	buf_put_text(out, terms ? "" : "1 = 0");
	insert_put_lookup_lock(in, how.locks, out);
	return rc;
}

/* MySQL would give the values of a derived table a common type and a collation. */
static int put_mysql_matches(const struct insert *in,
			     const struct insert_lookup *how,
			     const size_t *rows, size_t n, struct sql_binds *b,
			     struct buf *out)
{
	bool list = true;
	int rc = OK;

	for (size_t r = 0; list && r < n; r++)
		list = fits_list(in, rows[r], how->key);
	if (list)
		put_name(in, out, how->key->columns[0]);
	buf_put_text(out, list ? " IN (" : "(");
	for (size_t r = 0; rc == OK && r < n; r++) {
		if (r > 0)
			buf_put_text(out, list ? ", " : " OR ");
		rc = list ? put_part(in, how, rows[r], 0, b, out)
			  : put_match(in, rows[r], how->key, b, out);
	}
	buf_put_char(out, ')');
	return rc;
}

int insert_put_lookup(const struct insert *in, const struct insert_lookup *how,
		      const size_t *rows, size_t n, struct sql_binds *b,
		      struct buf *out)
{
	const struct table *t = in->target->table;
	const struct unique *u = how->key;
	const bool mysql = t->dialect == DIALECT_MYSQL;
	const bool joined = !mysql || in->n_rows == 0;
	/* Without a usable index, the planner's hash join is the lesser evil. */
	const bool lateral = image_sql_may_probe(in->target) && !u->unusable &&
			     (how->indexed_only || u->predicate.len == 0);
	int rc = in->n_rows == 0 ? insert_put_with(in, "", b, out) : OK;

	if (lateral)
		buf_put_text(out, "SELECT treaty_r.* FROM ");
	else
		image_sql_select(out, in->target);
	if (rc == OK && joined)
		rc = put_key_table(in, how, rows, n, b, out);
	if (lateral) {
		buf_put_text(out, ", LATERAL (");
		image_sql_select(out, in->target);
	} else if (joined) {
		buf_put_text(out, mysql ? " STRAIGHT_JOIN " : " CROSS JOIN ");
	}
	quote_table(out, t->dialect, t->schema, t->name);
	if (u->index.len > 0) {
		buf_put_text(out, " FORCE INDEX (");
		quote_name(out, t->dialect, u->index);
		buf_put_char(out, ')');
	} else if (u->columns == t->key) {
		image_sql_force_key(out, in->target);
	}
	buf_put_text(out, " WHERE ");
	if (rc == OK)
		rc = joined ? put_key_equal(in, how, true, b, out)
			    : put_mysql_matches(in, how, rows, n, b, out);
	put_predicate(how, out);
	if (!joined)
		quote_index_order(out, t, u->columns, u->n);
	insert_put_lookup_lock(in, how->locks, out);
	buf_put_text(out, lateral ? " OFFSET 0) treaty_r" : "");
	return rc;
}

/* Whether the query gives another unique key that cannot be NULL. */
static bool has_other_total_key(const struct insert *in, const struct unique *u)
{
	const struct target *t = in->target;

	for (size_t i = 0; i < t->n_uniques; i++) {
		const struct unique *other = &t->uniques[i];
		bool total = other != u && insert_gives_key(in, 0, other);

		for (size_t k = 0; total && k < other->n; k++)
			total = !t->table->columns[other->columns[k]].nullable;
		if (total)
			return true;
	}
	return false;
}

uint64_t insert_highest_of_type(struct bytes type)
{
	static const struct {
		const char *name;
		unsigned bits;
	} types[] = { { "tinyint", 8 },
		      { "smallint", 16 },
		      { "mediumint", 24 },
		      { "int", 32 } };
	unsigned bits = 64;

	for (size_t i = 0; i < ARRAY_LEN(types); i++)
		if (bytes_starts(type, types[i].name))
			bits = types[i].bits;
	if (!memmem(type.data, type.len, "unsigned", 8))
		bits--;
	return UINT64_MAX >> (64 - bits);
}

/* Writes a condition that holds only if the column would store the lookup's value, "$",
 * unchanged. It is false for types whose conversions are not known. "#" stands for the
 * column's type in hexadecimal. */
static void format_storable(const struct column *c, bool has_cast, char *out,
			    size_t size)
{
	const bool is_unsigned =
		memmem(c->type.data, c->type.len, "unsigned", 8);
	const unsigned long long highest = insert_highest_of_type(c->type);

	if (has_cast)
		(void)snprintf(out, size, "$ %s",
			       is_unsigned ? ">= 0" : "IS NOT NULL");
	else if (has_type(c, "timestamp"))
		(void)snprintf(
			out, size,
			"UNIX_TIMESTAMP($) BETWEEN 1 AND 2147483647"
			" AND FROM_UNIXTIME(TRUNCATE(UNIX_TIMESTAMP($), %zu)) = CAST($ AS DATETIME(6))",
			declared_length(c));
	else if (has_type(c, "enum("))
		(void)snprintf(
			out, size,
			"CHARSET($) <> 'binary' AND LOCATE(',', $) = 0 AND LENGTH($) > 0"
			" AND LOCATE(CAST(QUOTE($) AS BINARY), x'#') > 0");
	else if (has_type(c, "uuid"))
		(void)snprintf(out, size, "CAST($ AS UUID) IS NOT NULL");
	else if (has_type(c, "inet"))
		(void)snprintf(out, size, "CAST($ AS INET%c) IS NOT NULL",
			       has_type(c, "inet4") ? '4' : '6');
	else if (has_type(c, "year"))
		(void)snprintf(out, size,
			       "$ BETWEEN 1901 AND 2155 AND LENGTH($) = 4");
	else if (bytes_equal(c->type, BYTES("double")))
		(void)snprintf(out, size, "$ IS NOT NULL");
	else if (has_type(c, "text") || has_type(c, "mediumtext") ||
		 has_type(c, "longtext"))
		(void)snprintf(
			out, size,
			"CHARSET($) <> 'binary' AND CHAR_LENGTH($) <= 65535 DIV 4");
	else if (has_type(c, "blob") || has_type(c, "mediumblob") ||
		 has_type(c, "longblob"))
		(void)snprintf(out, size, "LENGTH($) <= 65535");
	else if (has_type(c, "varbinary"))
		(void)snprintf(out, size, "LENGTH($) <= %zu",
			       declared_length(c));
	else if (has_type(c, "varchar") || has_type(c, "char("))
		(void)snprintf(
			out, size,
			"CHARSET($) <> 'binary' AND CHAR_LENGTH($) <= %zu",
			declared_length(c));
	else if (c->class == VALUE_INT &&
		 memmem(c->type.data, c->type.len, "int", 3))
		/* HEX: in a derived table, 0x31 has become the string '1'. */
		(void)snprintf(
			out, size,
			"CAST($ AS BINARY) = CAST(CAST($ AS DECIMAL(20)) AS BINARY)"
			" AND (CHARSET($) <> 'binary' OR HEX($) = HEX($ + 0))"
			" AND CAST($ AS DECIMAL(20)) BETWEEN -%llu AND %llu%s",
			is_unsigned ? 0 : highest + 1, highest,
			is_auto(c) ? " AND $ <> 0" : "");
	else
		(void)snprintf(out, size, "FALSE");
}

/* MariaDB's catalog shows a literal default as it is stored, but rounds a FLOAT. */
static bool is_stored_default(const struct column *c, struct bytes sql)
{
	const bool quoted = sql.len >= 2 && sql.data[0] == '\'' &&
			    sql.data[sql.len - 1] == '\'';
	bool number = sql.len > 0 && !has_type(c, "float");

	for (size_t i = 0; number && i < sql.len; i++)
		number = memchr("-.0123456789", sql.data[i], 12);
	return quoted || number || is_constant_default(sql);
}

/* A row that conflicts on another key leaves its value of this key unstored. That hides no
 * write, unless the column would have converted the value. */
static int put_not_storable(const struct insert *in, size_t row,
			    const struct unique *u, struct sql_binds *b,
			    struct buf *out)
{
	const struct table *t = in->target->table;
	int rc = OK;

	buf_put_text(out, " AND (TRUE");
	for (size_t i = 0; i < u->n; i++) {
		const size_t c = u->columns[i];
		const struct sql_expr *e;
		char test[256] = "FALSE";

		if (t->columns[c].overwritten)
			e = NULL;
		else if (given_in_source(in, row, c, &e) == GIVEN_VALUE)
			format_storable(&t->columns[c], cast_of(t, c).len > 0,
					test, sizeof test);
		else if (is_stored_default(&t->columns[c],
					   in->target->defaults[c]))
			continue;
		buf_put_text(out, " AND ");
		for (const char *p = test; rc == OK && *p; p++)
			if (*p == '#')
				hex_put(out, t->columns[c].type);
			else if (*p != '$')
				buf_put_char(out, *p);
			else if (e)
				rc = put_value(in, out, b, c, e);
			else
				buf_printf(out, "treaty_k.column%zu", i + 1);
	}
	buf_put_text(out, ") IS NOT TRUE");
	return rc;
}

int insert_put_unmatched(const struct insert *in, size_t row,
			 const struct unique *u, struct sql_binds *b,
			 struct buf *out)
{
	const struct insert_lookup how = { .key = u };
	const struct table *t = in->target->table;
	const bool query = in->n_rows == 0;
	int rc = query ? insert_put_with(in, "", b, out) : OK;

	buf_put_text(out, "SELECT 1 FROM ");
	if (!query)
		buf_put_text(out, "(SELECT 1 AS column0) treaty_k");
	else if (rc == OK)
		rc = put_key_table(in, &how, &row, 1, b, out);
	buf_put_text(out, " LEFT JOIN ");
	quote_table(out, t->dialect, t->schema, t->name);
	buf_put_text(out, " ON ");
	/* The comparison in WHERE is NULL for a value that found no row. */
	for (int again = 0; rc == OK && again < 2; again++) {
		rc = query ? put_key_equal(in, &how, true, b, out)
			   : put_match(in, row, u, b, out);
		buf_put_text(out, again ? ", 0) = 0" : " WHERE COALESCE(");
	}
	for (size_t i = 0; query && i < u->n; i++) {
		const struct column *c = &t->columns[u->columns[i]];

		/* Such a NULL conflicts with no row, but another key must find the new one. */
		if (is_joined(in, u->columns[i]) &&
		    (is_auto(c) || c->nullable) && has_other_total_key(in, u))
			buf_printf(out, " AND treaty_k.column%zu IS NOT NULL",
				   i + 1);
	}
	if (rc == OK && in->target->n_uniques > 1)
		rc = put_not_storable(in, row, u, b, out);
	buf_put_text(out, " LIMIT 1 FOR UPDATE");
	return rc;
}

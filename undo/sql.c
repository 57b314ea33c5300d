#include "undo/sql.h"

#include "undo/compensate.h"
#include "undo/mysql_json.h"
#include "undo/mysql_text.h"
#include "undo/quote.h"
#include "undo/whole_row.h"

void sql_init(struct sql *s, struct arena *arena)
{
	*s = (struct sql){ .arena = arena };
	buf_init(&s->text, &arena->as_mem);
}

static void start(struct sql *s, const char *text)
{
	buf_clear(&s->text);
	s->n = 0;
	s->no_memory = false;
	buf_put_text(&s->text, text);
}

static int finish(struct sql *s)
{
	(void)buf_text(&s->text); /* puts a NUL behind it */
	return s->no_memory || buf_error(&s->text) != OK ? E_NOMEM : OK;
}

static bool reserve(struct sql *s)
{
	size_t cap = s->cap ? 2 * s->cap : 16;
	struct value *params;

	if (s->n < s->cap)
		return true;
	params = arena_array(s->arena, cap, sizeof *params);
	if (!params)
		return false;
	if (s->n)
		memcpy(params, s->params, s->n * sizeof *params);
	s->params = params;
	s->cap = cap;
	return true;
}

static void add_param(struct sql *s, struct value v)
{
	if (reserve(s))
		s->params[s->n++] = v;
	else
		s->no_memory = true;
}

static void put_param(struct sql *s, const struct table *t, size_t column,
		      struct value v)
{
	if (mysql_json_is(t, column)) {
		add_param(s, mysql_json_put_value(&s->text, v));
		return;
	}
	if (t->dialect == DIALECT_MYSQL && mysql_text_literal(v).len > 0) {
		buf_put(&s->text, mysql_text_literal(v));
		return;
	}
	add_param(s, v);
	quote_param(&s->text, t->dialect, &t->columns[column], s->n);
}

static void put_name(struct sql *s, const struct table *t, size_t column)
{
	if (s->alias)
		buf_printf(&s->text, "%s.", s->alias);
	quote_name(&s->text, t->dialect, t->columns[column].name);
}

static void put_table(struct sql *s, const struct table *t)
{
	quote_table(&s->text, t->dialect, t->schema, t->name);
}

/* ---- WHERE ---- */

static void put_key_names(struct sql *s, const struct table *t)
{
	buf_put_text(&s->text, t->n_key > 1 ? "(" : "");
	for (size_t i = 0; i < t->n_key; i++) {
		buf_put_text(&s->text, i ? ", " : "");
		put_name(s, t, t->key[i]);
	}
	buf_put_text(&s->text, t->n_key > 1 ? ")" : "");
}

static void put_key_values(struct sql *s, const struct table *t,
			   const struct row *row)
{
	buf_put_text(&s->text, t->n_key > 1 ? "(" : "");
	for (size_t i = 0; i < t->n_key; i++) {
		buf_put_text(&s->text, i ? ", " : "");
		put_param(s, t, t->key[i], row_key(t, row, i));
	}
	buf_put_text(&s->text, t->n_key > 1 ? ")" : "");
}

static void put_one_key(struct sql *s, const struct table *t,
			const struct row *row)
{
	for (size_t i = 0; i < t->n_key; i++) {
		buf_put_text(&s->text, i ? " AND " : "");
		put_name(s, t, t->key[i]);
		buf_put_text(&s->text, " = ");
		put_param(s, t, t->key[i], row_key(t, row, i));
	}
}

/*
 * A row that is not found counts as gone, and IN does not find all that = finds:
 *
 *  - in a list of rows MariaDB misses a text of another character set than the
 *    parameter's;
 *  - there MySQL 8.4 misses dates if the table has partitions, and a decimal may end the
 *    server;
 *  - MySQL 8.4 misses a TIME even in a list of single values;
 *  - MySQL misses the text of a utf16 ENUM if the list also has a number.
 */
static bool may_list(const struct table *t, const struct row *const *keys,
		     size_t n)
{
	if (t->dialect != DIALECT_MYSQL)
		return true;
	for (size_t i = 0; i < t->n_key; i++) {
		enum value_type class = t->columns[t->key[i]].class;

		if (t->n_key == 1 ? class == VALUE_TIME : class != VALUE_INT)
			return false;
	}
	for (size_t i = 0; i < n; i++)
		if (mysql_text_literal(row_key(t, keys[i], 0)).len > 0)
			return false;
	return true;
}

size_t sql_keys_max(const struct table *t)
{
	/* The server evaluates a chain of OR terms for each row that it finds. */
	return may_list(t, NULL, 0) ? SQL_PARAMS_MAX / t->n_key : 50;
}

/* InnoDB would scan a small table, and lock all its rows. */
static void put_index_hint(struct sql *s, size_t n)
{
	if (s->force_primary && n > 1)
		buf_put_text(&s->text, " FORCE INDEX (PRIMARY)");
}

static void put_where(struct sql *s, const struct table *t,
		      const struct row *const *keys, size_t n)
{
	/* PostgreSQL expands a list of rows to a chain of OR terms, and SQLite scans the table for
	 * a bare VALUES. */
	const bool values = t->dialect != DIALECT_MYSQL && t->n_key > 1;

	buf_put_text(&s->text, " WHERE ");
	if (t->n_key == 0) {
		struct image rows = { .arena = s->arena,
				      .table = t,
				      .rows = arena_array(s->arena, n + 1,
							  sizeof *rows.rows) };

		s->no_memory |= !rows.rows;
		for (; rows.rows && rows.n_rows < n; rows.n_rows++)
			rows.rows[rows.n_rows] = *keys[rows.n_rows];
		whole_row_put_match(&s->text, &rows, NULL, BYTES(""));
		return;
	}
	if (n == 1 || !may_list(t, keys, n)) {
		for (size_t i = 0; i < n; i++) {
			buf_put_text(&s->text, i ? " OR " : "");
			put_one_key(s, t, keys[i]);
		}
		return;
	}
	put_key_names(s, t);
	buf_put_text(&s->text,
		     values ? " IN (SELECT * FROM (VALUES " : " IN (");
	for (size_t i = 0; i < n; i++) {
		buf_put_text(&s->text, i ? ", " : "");
		put_key_values(s, t, keys[i]);
	}
	buf_put_text(&s->text, values ? ") treaty_k)" : ")");
}

/* ---- statements ---- */

/* The column's name, or the expression that tells its stored values apart. */
static void put_exact(struct sql *s, const struct table *t, size_t column)
{
	struct buf name;

	if (t->columns[column].charset.len == 0) {
		put_name(s, t, column);
		return;
	}
	buf_init(&name, s->arena->mem);
	if (s->alias)
		buf_printf(&name, "%s.", s->alias);
	quote_name(&name, t->dialect, t->columns[column].name);
	mysql_text_put_read(&s->text, &t->columns[column], buf_text(&name));
	s->no_memory = s->no_memory || buf_error(&name) != OK;
	buf_fini(&name);
}

static void put_read(struct sql *s, const struct table *t, size_t column)
{
	if (s->json_types && mysql_json_is(t, column)) {
		mysql_json_put_read(&s->text, s->alias,
				    t->columns[column].name);
		return;
	}
	put_exact(s, t, column);
	buf_put_text(&s->text, column_read_as(t->dialect, &t->columns[column]));
}

static void start_select(struct sql *s, const struct table *t)
{
	start(s, "SELECT ");
	for (size_t i = 0; i < t->n_columns; i++) {
		buf_put_text(&s->text, i ? ", " : "");
		put_read(s, t, i);
	}
	buf_put_text(&s->text, " FROM ");
	put_table(s, t);
}

int sql_select(struct sql *s, const struct table *t,
	       const struct row *const *keys, size_t n)
{
	start_select(s, t);
	put_index_hint(s, n);
	put_where(s, t, keys, n);
	if (s->force_primary && n > 1)
		quote_index_order(&s->text, t, t->key, t->n_key);
	if (t->dialect != DIALECT_SQLITE)
		buf_put_text(&s->text, " FOR UPDATE");
	return finish(s);
}

static void put_pair(struct sql *s, enum dialect dialect, struct bytes to,
		     struct bytes from)
{
	/* SQLite compares as the column on the left wants it, and a foreign key
	 * as the one referred to. */
	buf_put_text(&s->text, "treaty_p.");
	quote_name(&s->text, dialect, to);
	buf_put_text(&s->text, " = treaty_c.");
	quote_name(&s->text, dialect, from);
}

static void put_key_of(struct sql *s, const struct table *t, const char *alias)
{
	s->alias = alias;
	for (size_t i = 0; i < t->n_key; i++) {
		buf_put_text(&s->text,
			     s->text.data[s->text.len - 1] == ' ' ? "" : ", ");
		put_exact(s, t, t->key[i]);
	}
	for (size_t i = 0; t->n_key == 0 && i < t->n_columns; i++) {
		buf_put_text(&s->text, ", ");
		put_read(s, t, i);
	}
	s->alias = NULL;
}

int sql_referring(struct sql *s, const struct table *t,
		  const struct row *const *keys, size_t n,
		  const struct referrer *r, const struct table *from)
{
	start(s, "SELECT ");
	put_key_of(s, t, "treaty_p");
	if (from)
		put_key_of(s, from, "treaty_c");
	buf_put_text(&s->text, " FROM ");
	put_table(s, t);
	buf_put_text(&s->text, " treaty_p");
	put_index_hint(s, n);
	buf_put_text(&s->text, s->force_primary ? " STRAIGHT_JOIN " : " JOIN ");
	quote_table(&s->text, t->dialect, r->schema, r->name);
	buf_put_text(&s->text, " treaty_c ON ");
	for (size_t i = 0; i < r->n; i++) {
		buf_put_text(&s->text, i ? " AND " : "");
		put_pair(s, t->dialect, r->to_columns[i], r->from_columns[i]);
	}
	if (s->force_primary && n > 1)
		quote_uncovered(&s->text, t, "treaty_p");
	quote_in_partition(&s->text, "treaty_p", r->to_partition);
	quote_in_partition(&s->text, "treaty_c", r->from_partition);
	s->alias = "treaty_p";
	put_where(s, t, keys, n);
	s->alias = NULL;
	/* Else it would read what was there when the transaction began. The row
	 * referred to is locked, so nobody can come to refer to it. */
	if (t->dialect == DIALECT_MYSQL)
		buf_put_text(&s->text, " LOCK IN SHARE MODE");
	return finish(s);
}

int sql_delete(struct sql *s, const struct table *t,
	       const struct row *const *keys, size_t n)
{
	start(s, "DELETE FROM ");
	put_table(s, t);
	put_where(s, t, keys, n);
	/* DELETE takes no index hint, but a LIMIT has the same effect. */
	if (s->force_primary && n > 1)
		buf_printf(&s->text, " LIMIT %zu", n);
	return finish(s);
}

static bool is_float_zero(struct value v)
{
	for (size_t i = 0; v.type == VALUE_FLOAT && i < v.data.len; i++)
		if (v.data.data[i] >= '1' && v.data.data[i] <= '9')
			return false;
	return v.type == VALUE_FLOAT;
}

/* " WHERE" the row has exactly these values. MySQL's match leaves some types out. */
static void put_equal(struct sql *s, const struct table *t,
		      const struct row *row)
{
	put_where(s, t, &row, 1);
	for (size_t c = 0; t->dialect == DIALECT_MYSQL && c < t->n_columns;
	     c++) {
		const struct value v = row->values[c];

		if (t->columns[c].generated)
			continue;
		buf_put_text(&s->text, " AND ");
		if (v.type == VALUE_TEXT || v.type == VALUE_JSON) {
			const bool bytes =
				v.type == VALUE_TEXT
					? t->columns[c].charset.len > 0
					: s->json_types;

			buf_put_text(&s->text, bytes ? "(" : "CAST(CONVERT(");
			put_read(s, t, c);
			buf_put_text(&s->text,
				     bytes ? ") = ?"
					   : " USING utf8mb4) AS BINARY) = ?");
			add_param(s, (struct value){ VALUE_BYTES, v.data });
			continue;
		}
		put_name(s, t, c);
		/* ATAN2 tells -0 from 0, unless a plain = lets the optimizer replace
		 * the column with the constant. */
		if (is_float_zero(v)) {
			buf_put_text(&s->text, " + 0 = 0 AND ATAN2(");
			put_name(s, t, c);
			buf_put_text(&s->text,
				     bytes_has_prefix(v.data, BYTES("-"))
					     ? ", -1) < 0"
					     : ", -1) > 0");
			continue;
		}
		buf_put_text(&s->text,
			     v.type == VALUE_NULL ? " IS NULL" : " = ");
		if (v.type != VALUE_NULL)
			put_param(s, t, c, v);
	}
}

int sql_select_equal(struct sql *s, const struct table *t,
		     const struct row *row, size_t limit)
{
	start_select(s, t);
	put_equal(s, t, row);
	buf_printf(&s->text, " LIMIT %zu FOR UPDATE", limit);
	return finish(s);
}

int sql_delete_equal(struct sql *s, const struct table *t,
		     const struct row *row)
{
	start(s, "DELETE FROM ");
	put_table(s, t);
	if (t->dialect == DIALECT_POSTGRES) {
		buf_put_text(&s->text, " WHERE ctid = (SELECT ctid FROM ");
		put_table(s, t);
	}
	put_equal(s, t, row);
	buf_put_text(&s->text, t->dialect == DIALECT_POSTGRES
				       ? " LIMIT 1 FOR UPDATE)"
				       : " LIMIT 1");
	return finish(s);
}

static bool is_written(const struct table *t, const bool *given, size_t column)
{
	return !t->columns[column].generated && (!given || given[column]);
}

static void put_row(struct sql *s, const struct table *t, const struct row *row,
		    const bool *given)
{
	const char *between = "(";

	for (size_t i = 0; i < t->n_columns; i++) {
		if (!is_written(t, given, i))
			continue;
		buf_put_text(&s->text, between);
		put_param(s, t, i, row->values[i]);
		between = ", ";
	}
	buf_put_char(&s->text, ')');
}

int sql_insert(struct sql *s, const struct table *t,
	       const struct row *const *rows, size_t n, const bool *given,
	       bool overriding)
{
	const char *between = " (";

	start(s, "INSERT INTO ");
	put_table(s, t);
	for (size_t i = 0; i < t->n_columns; i++) {
		if (!is_written(t, given, i))
			continue;
		buf_put_text(&s->text, between);
		put_name(s, t, i);
		between = ", ";
	}
	buf_put_text(&s->text, overriding && t->dialect == DIALECT_POSTGRES
				       ? ") OVERRIDING SYSTEM VALUE VALUES "
				       : ") VALUES ");
	for (size_t i = 0; i < n; i++) {
		buf_put_text(&s->text, i ? ", " : "");
		put_row(s, t, rows[i], given);
	}
	return finish(s);
}

/* MySQL may set a time by itself (ON UPDATE CURRENT_TIMESTAMP) if it is not
 * written. */
static bool sets_itself(const struct table *t, size_t column)
{
	enum value_type class = t->columns[column].class;

	return t->dialect == DIALECT_MYSQL &&
	       (class == VALUE_TIMESTAMP || class == VALUE_TIMESTAMPTZ);
}

bool sql_restamps(const struct table *t, size_t column, const struct row *from,
		  const struct row *to)
{
	const struct column *c = &t->columns[column];
	struct value left = from->values[column];
	/* A version must never go back. No trigger of SQLite counts. */
	bool may_count = t->dialect != DIALECT_SQLITE &&
			 (c->class == VALUE_INT || c->class == VALUE_NUMBER ||
			  c->class == VALUE_FLOAT);

	if (c->version)
		return false;
	if (c->conditional)
		return true;
	/* Records of 0.2.0 lack that flag, but their images may show it. */
	return c->stamped && !may_count &&
	       (left.type == VALUE_NULL ||
		value_equal(left, to->values[column]));
}

static bool is_updated(const struct sql *s, const struct table *t,
		       size_t column, const struct row *from,
		       const struct row *to)
{
	if (s->restamp)
		return sql_restamps(t, column, from, to);
	return from == to ? t->columns[column].overwritten
			  : t->columns[column].version ||
				    !value_equal(from->values[column],
						 to->values[column]);
}

/* Which columns to write: those in which any of the rows differ. NULL: no
 * memory. */
static const bool *changed_columns(struct sql *s, const struct table *t,
				   const struct row *const *from,
				   const struct row *const *to, size_t n)
{
	bool *changed = arena_array(s->arena, t->n_columns, sizeof *changed);

	for (size_t c = 0; changed && c < t->n_columns; c++) {
		changed[c] = sets_itself(t, c);
		for (size_t i = 0; i < n && !changed[c]; i++)
			changed[c] = is_updated(s, t, c, from[i], to[i]);
		changed[c] = changed[c] && !t->columns[c].generated;
	}
	return changed;
}

/* A restamp skips rows whose times are right: a trigger may stamp exactly those
 * UPDATEs that leave the time as it is. `to` is NULL for sql_update_all(). */
static void put_times_differ(struct sql *s, const struct table *t,
			     const bool *changed, const struct row *to)
{
	static const char *const same[] = {
		[DIALECT_POSTGRES] = "::pg_catalog.text IS NOT DISTINCT FROM (",
		[DIALECT_MYSQL] = " <=> (",
		[DIALECT_SQLITE] = " IS (",
	};
	const char *between = " AND NOT (";
	size_t column = t->n_key;

	for (size_t i = 0; i < t->n_columns; i++) {
		column += changed[i];
		if (!changed[i] || !t->columns[i].stamped)
			continue;
		buf_printf(&s->text, "%s%s", between, to ? "" : "treaty_t.");
		put_name(s, t, i);
		buf_put_text(&s->text, same[t->dialect]);
		if (to)
			put_param(s, t, i, to->values[i]);
		else
			buf_printf(&s->text, "treaty_v.column%zu", column);
		buf_put_text(&s->text, t->dialect == DIALECT_POSTGRES
					       ? ")::pg_catalog.text"
					       : ")");
		between = " AND ";
	}
	buf_put_char(&s->text, ')');
}

int sql_update(struct sql *s, const struct table *t,
	       const struct row *const *from, const struct row *const *to,
	       size_t n)
{
	const bool *changed = changed_columns(s, t, from, to, n);
	const char *between = " SET ";

	if (!changed)
		return E_NOMEM;
	start(s, "UPDATE ");
	put_table(s, t);
	for (size_t i = 0; i < t->n_columns; i++) {
		if (!changed[i])
			continue;
		buf_put_text(&s->text, between);
		put_name(s, t, i);
		buf_put_text(&s->text, " = ");
		put_param(s, t, i, to[0]->values[i]);
		between = ", ";
	}
	put_where(s, t, from, 1);
	if (s->restamp)
		put_times_differ(s, t, changed, to[0]);
	for (size_t i = 1; i < n; i++) {
		for (size_t c = 0; c < t->n_columns; c++)
			if (changed[c])
				add_param(s, to[i]->values[c]);
		for (size_t k = 0; k < t->n_key; k++)
			add_param(s, row_key(t, from[i], k));
		for (size_t c = 0; s->restamp && c < t->n_columns; c++)
			if (changed[c] && t->columns[c].stamped)
				add_param(s, to[i]->values[c]);
	}
	return finish(s);
}

/* A row of the list: its key, then what is written. */
static void put_new_values(struct sql *s, const struct table *t,
			   const bool *changed, const struct row *from,
			   const struct row *to)
{
	buf_put_char(&s->text, '(');
	for (size_t i = 0; i < t->n_key; i++) {
		buf_put_text(&s->text, i ? ", " : "");
		put_param(s, t, t->key[i], row_key(t, from, i));
	}
	for (size_t i = 0; i < t->n_columns; i++) {
		if (!changed[i])
			continue;
		buf_put_text(&s->text, ", ");
		put_param(s, t, i, to->values[i]);
	}
	buf_put_char(&s->text, ')');
}

int sql_update_all(struct sql *s, const struct table *t,
		   const struct row *const *from, const struct row *const *to,
		   size_t n)
{
	const bool *changed = changed_columns(s, t, from, to, n);
	const char *between = " AS treaty_t SET ";
	size_t column = t->n_key;

	if (!changed)
		return E_NOMEM;
	start(s, "UPDATE ");
	put_table(s, t);
	for (size_t i = 0; i < t->n_columns; i++) {
		if (!changed[i])
			continue;
		buf_put_text(&s->text, between);
		put_name(s, t, i);
		buf_printf(&s->text, " = treaty_v.column%zu", ++column);
		between = ", ";
	}
	buf_put_text(&s->text, " FROM (VALUES ");
	for (size_t i = 0; i < n; i++) {
		buf_put_text(&s->text, i ? ", " : "");
		put_new_values(s, t, changed, from[i], to[i]);
	}
	buf_put_text(&s->text, ") AS treaty_v WHERE ");
	for (size_t i = 0; i < t->n_key; i++) {
		buf_put_text(&s->text, i ? " AND treaty_t." : "treaty_t.");
		put_name(s, t, t->key[i]);
		buf_printf(&s->text, " = treaty_v.column%zu", i + 1);
	}
	if (s->restamp)
		put_times_differ(s, t, changed, NULL);
	return finish(s);
}

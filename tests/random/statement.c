#include "tests/random/statement.h"

#include "tests/random/bound.h"

#include <stdio.h>

static const struct shape *any_table(struct draw *w)
{
	return &w->shapes.at[dice_of_n(&w->dice, w->shapes.n)];
}

static void put_value(struct draw *w, const struct column *c)
{
	size_t at = w->text.len + 1;

	if (!w->binds) {
		put_value_for(&w->text, &w->dice, &w->shapes, c);
		return;
	}
	buf_put_char(&w->text, BOUND_FROM);
	put_value_for(&w->text, &w->dice, &w->shapes, c);
	/* Those without a common type for parameters stay as they are. */
	if (w->text.data[at] == 'b' || w->text.data[at] == 't' ||
	    w->text.data[at] == 'f')
		w->text.data[at - 1] = ' ';
	else
		buf_put_char(&w->text, BOUND_TO);
}

/* ---- conditions and new values ---- */

static void put_key_condition(struct draw *w, const struct shape *t)
{
	for (unsigned i = 0; i < t->n_key || i == 0; i++) {
		buf_printf(&w->text, "%sc%u = ", i ? " AND " : "", i);
		put_value(w, &t->columns[i]);
	}
}

static void put_condition(struct draw *w, const struct shape *t)
{
	static const char *const compare[] = { "=", "<", ">", "<>", ">=" };
	unsigned i = dice_of_n(&w->dice, t->n);

	switch (dice_of_n(&w->dice, 6)) {
	case 0:
		return;
	case 1:
		buf_printf(&w->text, " WHERE c%u %s ", i,
			   compare[dice_of_n(&w->dice, 5)]);
		put_value(w, &t->columns[i]);
		return;
	case 2:
		buf_printf(&w->text, " WHERE c%u IS %sNULL", i,
			   draw_one_in(w, 2) ? "NOT " : "");
		return;
	case 3:
		buf_printf(&w->text, " WHERE c%u IN (", i);
		put_value(w, &t->columns[i]);
		buf_put_text(&w->text, ", ");
		put_value(w, &t->columns[i]);
		buf_put_char(&w->text, ')');
		return;
	default:
		buf_put_text(&w->text, " WHERE ");
		put_key_condition(w, t);
	}
}

/* A unique value is looked at at each row: with PostgreSQL in the order in which the
 * rows happen to lie on the disk, with MariaDB in that of the index which its
 * statistics prefer. So whether c + 1 fails is a matter of luck. */
static bool is_luck(const struct draw *w, const struct shape *t, unsigned i)
{
	return w->c->dialect != DIALECT_SQLITE &&
	       ((t->columns[i].only && !t->columns[i].late) ||
		(t->two_only && i + 2 >= t->n));
}

static void put_new_value(struct draw *w, const struct shape *t, unsigned i)
{
	const struct column *c = &t->columns[i];

	if (is_luck(w, t, i))
		put_value(w, c);
	else if (c->kind->sort == KIND_NUMBER && draw_one_in(w, 2))
		buf_printf(&w->text, draw_one_in(w, 2) ? "c%u + 1" : "c%u * 2",
			   i);
	else if (c->kind->sort == KIND_TEXT && draw_one_in(w, 3))
		buf_printf(&w->text,
			   w->c->dialect == DIALECT_MYSQL ? "CONCAT(c%u, 'x')"
							  : "c%u || 'x'",
			   i);
	else
		put_value(w, c);
}

static void put_changes(struct draw *w, const struct shape *t)
{
	unsigned n = 1 + dice_of_n(&w->dice, 2), i = t->n_key;
	const char *between = "";

	i += dice_of_n(&w->dice, t->n - t->n_key);
	/* The first after the key is never made. */
	if (t->columns[i].made)
		i--;
	for (; n && i < t->n; i++, n--) {
		if (t->columns[i].made)
			continue;
		buf_printf(&w->text, "%sc%u = ", between, i);
		put_new_value(w, t, i);
		between = ", ";
	}
}

/* ---- statements ---- */

static void put_insert(struct draw *w, const struct shape *t, const char *word,
		       unsigned rows)
{
	unsigned columns[SHAPE_COLUMNS], n = 0;

	for (unsigned i = 0; i < t->n; i++) {
		const struct column *c = &t->columns[i];
		bool may_miss = i < t->n_key ? t->makes_key
					     : c->has_default || !c->not_null;

		if (!c->made && !(may_miss && draw_one_in(w, 2)))
			columns[n++] = i;
	}
	if (n == 0)
		columns[n++] = 0;
	buf_printf(&w->text, "%s INTO t%u (", word, t->table);
	for (unsigned i = 0; i < n; i++)
		buf_printf(&w->text, "%sc%u", i ? ", " : "", columns[i]);
	buf_put_text(&w->text, ") VALUES ");
	for (unsigned r = 0; r < rows; r++) {
		buf_put_text(&w->text, r ? ", (" : "(");
		for (unsigned i = 0; i < n; i++) {
			buf_put_text(&w->text, i ? ", " : "");
			put_value(w, &t->columns[columns[i]]);
		}
		buf_put_char(&w->text, ')');
	}
}

/* The rows of another statement's making; `from` is a table or a query. */
static void put_copies(struct draw *w, const struct shape *t, const char *from)
{
	const char *between = "";

	buf_printf(&w->text, "INSERT INTO t%u (", t->table);
	for (unsigned i = 0; i < t->n; i++) {
		if (t->columns[i].made)
			continue;
		buf_printf(&w->text, "%sc%u", between, i);
		between = ", ";
	}
	buf_put_text(&w->text, ") SELECT ");
	between = "";
	for (unsigned i = 0; i < t->n; i++) {
		if (t->columns[i].made)
			continue;
		buf_put_text(&w->text, between);
		between = ", ";
		if (i == 0 && t->columns[0].kind->sort == KIND_NUMBER)
			buf_put_text(&w->text, "c0 + 10");
		else if (i == 0)
			buf_put_text(&w->text, w->c->dialect == DIALECT_MYSQL
						       ? "CONCAT(c0, '2')"
						       : "c0 || '2'");
		else
			buf_printf(&w->text, "c%u", i);
	}
	buf_printf(&w->text, " FROM %s", from);
}

static void put_insert_select(struct draw *w, const struct shape *t)
{
	char from[16];

	(void)snprintf(from, sizeof from, "t%u", t->table);
	put_copies(w, t, from);
	put_condition(w, t);
	/* A rollback reorders a table without a key, and the first row decides the error. */
	if (t->n_key == 0 && t->columns[0].kind->sort != KIND_NUMBER &&
	    w->c->dialect == DIALECT_MYSQL)
		buf_put_text(&w->text, " ORDER BY c0");
}

/* INSERT with a word that says what to do with rows in the way. */
static void put_insert_or(struct draw *w, const struct shape *t)
{
	static const char *const words[][2] = {
		[DIALECT_POSTGRES] = { "INSERT", "INSERT" },
		[DIALECT_MYSQL] = { "REPLACE", "INSERT IGNORE" },
		[DIALECT_SQLITE] = { "INSERT OR REPLACE", "INSERT OR IGNORE" },
	};

	put_insert(w, t, words[w->c->dialect][dice_of_n(&w->dice, 2)],
		   1 + dice_of_n(&w->dice, 2));
}

/* MariaDB has no RETURNING for an UPDATE. */
static void put_returning(struct draw *w, const struct shape *t)
{
	buf_put_text(&w->text, " RETURNING ");
	if (draw_one_in(w, 3))
		buf_put_char(&w->text, '*');
	else
		buf_printf(&w->text, "c0, c%u", dice_of_n(&w->dice, t->n));
}

static void put_upsert(struct draw *w, const struct shape *t)
{
	unsigned i = t->n_key + dice_of_n(&w->dice, t->n - t->n_key);
	unsigned rows = 1 + dice_of_n(&w->dice, 3);

	if (t->columns[i].made)
		i--;
	put_insert(w, t, "INSERT", rows);
	if (w->c->dialect == DIALECT_MYSQL) {
		buf_printf(&w->text,
			   " ON DUPLICATE KEY UPDATE c%u = VALUES(c%u)", i, i);
		return;
	}
	buf_printf(&w->text, " ON CONFLICT (c0%s) DO ",
		   t->n_key == 2 ? ", c1" : "");
	if (draw_one_in(w, 3))
		buf_put_text(&w->text, "NOTHING");
	else
		buf_printf(&w->text, "UPDATE SET c%u = excluded.c%u", i, i);
}

static void put_update(struct draw *w, const struct shape *t)
{
	buf_printf(&w->text, "UPDATE t%u SET ", t->table);
	put_changes(w, t);
	put_condition(w, t);
}

static void put_delete(struct draw *w, const struct shape *t)
{
	buf_printf(&w->text, "DELETE FROM t%u", t->table);
	put_condition(w, t);
}

static void put_select(struct draw *w, const struct shape *t)
{
	buf_printf(&w->text, "SELECT * FROM t%u", t->table);
	put_condition(w, t);
	if (w->c->dialect != DIALECT_SQLITE && draw_one_in(w, 2))
		buf_put_text(&w->text, " FOR UPDATE");
}

static void put_any_write(struct draw *w, const struct shape *t)
{
	switch (dice_of_n(&w->dice, 4)) {
	case 0:
		put_insert(w, t, "INSERT", 1 + dice_of_n(&w->dice, 2));
		break;
	case 1:
		put_upsert(w, t);
		break;
	case 2:
		put_delete(w, t);
		break;
	default:
		put_update(w, t);
	}
}

/* PostgreSQL: a write or two in WITH, then a write or a query of its own, or one of
 * the rows that the first gives back. */
static void put_with(struct draw *w)
{
	const struct shape *t = any_table(w), *other = any_table(w);

	buf_put_text(&w->text, "WITH w0 AS (");
	put_any_write(w, t);
	buf_put_text(&w->text, " RETURNING *)");
	if (draw_one_in(w, 4)) {
		buf_put_text(&w->text, ", w1 AS (");
		put_any_write(w, any_table(w));
		buf_put_char(&w->text, ')');
	}
	buf_put_char(&w->text, ' ');
	switch (dice_of_n(&w->dice, 5)) {
	case 0:
	case 1:
		buf_put_text(&w->text, "SELECT * FROM w0");
		break;
	case 2:
		put_copies(w, t, "w0");
		break;
	case 3:
		buf_printf(&w->text, "DELETE FROM t%u", other->table);
		if (other->columns[0].kind == t->columns[0].kind)
			buf_put_text(&w->text,
				     " WHERE c0 IN (SELECT w0.c0 FROM w0)");
		break;
	default:
		put_any_write(w, other);
	}
}

const char *draw_statement(struct draw *w)
{
	const struct shape *t = any_table(w);
	bool returns = draw_one_in(w, 6);

	w->binds = draw_one_in(w, 3);
	if (w->c->dialect == DIALECT_POSTGRES && draw_one_in(w, 8)) {
		put_with(w);
		return take_text(w->arena, &w->text);
	}
	switch (dice_of_n(&w->dice, 12)) {
	case 0:
	case 1:
	case 2:
		put_insert(w, t, "INSERT", 1 + dice_of_n(&w->dice, 3));
		break;
	case 3:
		put_upsert(w, t);
		break;
	case 4:
	case 5:
		put_delete(w, t);
		break;
	case 6:
		put_select(w, t);
		returns = false;
		break;
	case 7:
		put_insert_select(w, t);
		break;
	case 8:
		put_insert_or(w, t);
		break;
	default:
		put_update(w, t);
		returns = returns && w->c->dialect != DIALECT_MYSQL;
	}
	if (returns)
		put_returning(w, t);
	return take_text(w->arena, &w->text);
}

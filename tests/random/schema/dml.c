#include "tests/random/schema/dml.h"

#include "tests/random/bound.h"
#include "tests/random/schema/promise.h"

/* ---- choices ---- */

static bool one_in(struct dml *w, unsigned n)
{
	return dice_one_in(w->d, n);
}

static bool take(struct dml *w, enum trait trait, unsigned n)
{
	if (!model_wants(w->m, w->d, trait, n))
		return false;
	w->step->traits |= TRAIT_BIT(trait);
	return true;
}

/* A position that probably has a row; now and then any. */
static unsigned draw_position(struct dml *w)
{
	if (w->rival)
		return w->position;
	if (one_in(w, 5))
		return one_in(w, 2) ? w->hot[2] : dice_of_n(w->d, MODEL_VALUES);
	return w->hot[one_in(w, 3)];
}

/* A position for a column; `previous` is that of the column before it. */
static unsigned draw_value(struct dml *w, const struct model_table *t,
			   unsigned column, unsigned previous)
{
	const struct model_column *c = &t->columns[column];
	bool reference = c->name[0] == 'r';

	if (c->follows)
		return previous;
	if (w->model_row && !one_in(w, 12))
		return w->model_row[column];
	if (strcmp(c->name, "gone") == 0)
		return !one_in(w, 3);
	if (!c->not_null && !w->rival && one_in(w, reference ? 3 : 8))
		return MODEL_NULL;
	if (reference)
		return draw_position(w);
	/* Unique columns mostly get a value that no row starts with. */
	return c->clause || one_in(w, 2) ? dice_of_n(w->d, MODEL_VALUES)
					 : MODEL_SEEDED + dice_of_n(w->d, 2);
}

static bool are_linked(const struct model_table *child, unsigned parent)
{
	for (unsigned i = 0; i < child->n_links; i++)
		if (child->links[i].parent == parent)
			return true;
	return false;
}

static const struct model_table *draw_table(struct dml *w)
{
	const struct model_table *focus = &w->m->tables[w->focus];

	for (unsigned tries = one_in(w, 2) ? 0 : 4; tries > 0; tries--) {
		const struct model_table *t =
			&w->m->tables[dice_of_n(w->d, w->m->n_tables)];

		if (tries == 1 || are_linked(t, focus->number) ||
		    are_linked(focus, t->number))
			return t;
	}
	return focus;
}

static const struct model_link *draw_link(struct dml *w,
					  const struct model_table *t)
{
	return t->n_links ? &t->links[dice_of_n(w->d, t->n_links)] : NULL;
}

/* ---- clauses ---- */

static void put_name(struct dml *w, const char *name)
{
	if (w->step->who == CASE_STRANGER)
		buf_put_char(&w->sql, BOUND_SCHEMA);
	buf_put_text(&w->sql, name);
}

static void put_table(struct dml *w, unsigned table, const char *alias)
{
	put_name(w, "t");
	buf_printf(&w->sql, "%u%s", table, alias);
}

/* Sometimes names one partition instead of the table, which Treaty may refuse. */
static void put_target(struct dml *w, const struct model_table *t)
{
	bool partition = model_has(t, TRAIT_PARTITIONS) && one_in(w, 8);

	put_table(w, t->number, partition ? "a" : "");
	w->step->may_refuse |= partition;
}

static void put_value(struct dml *w, const struct model_column *c,
		      unsigned position)
{
	struct bytes v = model_value(c, position);
	bool bind = w->binds && v.data[v.len - 1] != ')';

	if (bind)
		buf_put_char(&w->sql, BOUND_FROM);
	buf_put(&w->sql, v);
	if (bind)
		buf_put_char(&w->sql, BOUND_TO);
}

static void put_key_equals(struct dml *w, const struct model_table *t,
			   unsigned position, const char *separator)
{
	w->last_position = position;
	for (unsigned i = 0; i < t->n_key; i++) {
		buf_printf(&w->sql, "%s%s = ", i ? separator : "",
			   t->columns[i].name);
		put_value(w, &t->columns[i], position);
	}
}

static void put_range(struct dml *w)
{
	buf_put_text(&w->sql, one_in(w, 2) ? "n < " : "n >= ");
	buf_printf(&w->sql, "%u", 2 + dice_of_n(w->d, 5));
}

static void put_where(struct dml *w, const struct model_table *t)
{
	const struct model_link *l = draw_link(w, t);
	const struct model_column *c = &t->columns[l ? l->column : 0];
	unsigned position = draw_position(w);
	unsigned form = w->rival ? 11 : dice_of_n(w->d, 14);

	w->step->unordered |= form < 4;
	if (form == 0 && one_in(w, 2))
		return;
	buf_put_text(&w->sql, " WHERE ");
	if (form <= 1) {
		put_range(w);
	} else if (form == 2) {
		buf_printf(&w->sql, "%s = ", c->name);
		put_value(w, c, position);
	} else if (form == 3) {
		buf_put_text(&w->sql, "id IN (");
		put_value(w, &t->columns[0], position);
		buf_put_text(&w->sql, ", ");
		put_value(w, &t->columns[0], dice_of_n(w->d, MODEL_SEEDED));
		buf_put_char(&w->sql, ')');
	} else if (t->n_key == 1 &&
		   (strstr(t->columns[0].type, "char") ||
		    strcmp(t->columns[0].type, "text") == 0) &&
		   take(w, TRAIT_PADDED_KEY, 4)) {
		/* N'…' has the type character, which ignores trailing blanks. */
		struct bytes v = model_value(&t->columns[0], position);

		buf_printf(&w->sql, "id = N%.*s '", (int)v.len - 1,
			   (const char *)v.data);
	} else {
		put_key_equals(w, t, position, " AND ");
	}
}

static void put_returning(struct dml *w, bool update)
{
	enum server server = w->m->server;

	if (take(w, TRAIT_RETURNING_OLD, 8))
		buf_put_text(&w->sql, " RETURNING old.n, new.n");
	else if (one_in(w, 5) && server != SERVER_MYSQL &&
		 !(server == SERVER_MARIADB && update))
		buf_put_text(&w->sql,
			     one_in(w, 2) ? " RETURNING id" : " RETURNING *");
}

/* "a.r = b.id", where a is the child and b the parent. */
static void put_join_condition(struct dml *w, const struct model_table *t,
			       const struct model_link *l)
{
	const struct model_table *parent = &w->m->tables[l->parent];

	w->step->reads_others = w->step->unordered = true;
	for (unsigned i = 0; i < l->n; i++)
		buf_printf(&w->sql, "%sa.%s = b.%s", i ? " AND " : "",
			   t->columns[l->column + i].name,
			   parent->columns[l->parent_column + i].name);
	buf_put_text(&w->sql, " AND b.");
	put_range(w);
}

/* ---- INSERT ---- */

/* Writes the column list; returns a bit for each column in it. */
static uint32_t put_insert_columns(struct dml *w, const struct model_table *t,
				   bool with_id)
{
	uint32_t columns = 0;
	bool given = true;

	for (unsigned i = !with_id; i < t->n_columns; i++) {
		const struct model_column *c = &t->columns[i];

		if (!c->follows || i < t->n_key)
			given = c->not_null || w->rival || !one_in(w, 4) ||
				(!columns && !c->generated);
		if (!given || c->generated)
			continue;
		buf_printf(&w->sql, "%s%s", columns ? ", " : " (", c->name);
		columns |= 1U << i;
	}
	buf_put_char(&w->sql, ')');
	return columns;
}

static void put_rows(struct dml *w, const struct model_table *t,
		     uint32_t columns, unsigned n_rows, bool new_keys)
{
	unsigned key =
		new_keys ? MODEL_SEEDED + dice_of_n(w->d, 2) : draw_position(w);

	buf_put_text(&w->sql, " VALUES ");
	for (unsigned row = 0; row < n_rows; row++) {
		unsigned position = (key + row) % MODEL_VALUES;
		const char *separator = row ? ", (" : "(";

		for (unsigned i = 0; i < t->n_columns; i++) {
			const struct model_column *c = &t->columns[i];

			if (!(columns >> i & 1))
				continue;
			buf_put_text(&w->sql, separator);
			separator = ", ";
			if (i > 0)
				position = draw_value(w, t, i, position);
			if (c->generated)
				buf_put_text(&w->sql, "DEFAULT");
			else
				put_value(w, c, position);
		}
		buf_put_char(&w->sql, ')');
	}
	w->last_position = key;
}

static uint32_t positional_columns(const struct dml *w,
				   const struct model_table *t)
{
	uint32_t columns = 0;

	for (unsigned i = 0; i < t->n_columns; i++)
		if (!t->columns[i].invisible &&
		    !(t->columns[i].generated && w->m->server == SERVER_SQLITE))
			columns |= 1U << i;
	return columns;
}

static void put_insert_values(struct dml *w, const struct model_table *t,
			      bool new_keys)
{
	uint32_t columns =
		take(w, TRAIT_POSITIONAL_INSERT, 3)
			? positional_columns(w, t)
			: put_insert_columns(w, t,
					     !t->serial || !new_keys ||
						     one_in(w, 2));

	put_rows(w, t, columns, one_in(w, 5) ? 2 : 1, new_keys);
	promise_insert(w->step, t, columns);
}

static bool write_insert(struct dml *w, const struct model_table *t)
{
	buf_put_text(&w->sql, "INSERT INTO ");
	put_table(w, t->number, "");
	put_insert_values(w, t, !one_in(w, 8));
	put_returning(w, false);
	return true;
}

static bool write_replace(struct dml *w, const struct model_table *t)
{
	buf_put_text(&w->sql, "REPLACE INTO ");
	put_table(w, t->number, "");
	put_insert_values(w, t, false);
	w->step->may_refuse = w->step->reads_others = true;
	return true;
}

static void put_on_conflict(struct dml *w, const struct model_table *t,
			    unsigned column)
{
	const char *name = t->columns[column].name;

	if (w->m->dialect == DIALECT_MYSQL)
		buf_printf(&w->sql, " ON DUPLICATE KEY UPDATE %s = VALUES(%s)",
			   name, name);
	else
		buf_printf(&w->sql,
			   " ON CONFLICT (id%s) DO UPDATE SET %s = excluded.%s",
			   t->n_key == 2 ? ", tenant" : "", name, name);
	promise_update(w->step, w->m, t, 1U << column);
	w->step->reads_others = true;
	/* The row may conflict on a unique key that is hard to look up, and PostgreSQL
	 * does not report which rows of a partitioned table it updated. */
	w->step->may_refuse |= (t->unique != UNIQUE_NONE &&
				(t->unique != UNIQUE_EXPRESSION ||
				 w->m->dialect == DIALECT_MYSQL)) ||
			       model_has(t, TRAIT_PARTITIONS);
}

static bool write_upsert(struct dml *w, const struct model_table *t)
{
	if (t->no_primary)
		return false;
	buf_put_text(&w->sql, "INSERT INTO ");
	put_table(w, t->number, "");
	put_insert_values(w, t, false);
	put_on_conflict(w, t, t->n_key);
	return true;
}

/* GORM saves the children of a record like this. */
static bool write_child_upsert(struct dml *w, const struct model_table *t)
{
	const struct model_link *l = draw_link(w, t);
	uint32_t columns;

	if (!t->serial || !l)
		return false;
	buf_put_text(&w->sql, "INSERT INTO ");
	put_table(w, t->number, "");
	columns = put_insert_columns(w, t, false);
	put_rows(w, t, columns, 1 + dice_of_n(w->d, 2), true);
	promise_insert(w->step, t, columns);
	put_on_conflict(w, t, l->column);
	if (w->m->server != SERVER_MYSQL && one_in(w, 2))
		buf_put_text(&w->sql, " RETURNING id");
	return true;
}

/* One child for each of some parents, or a copy of some rows under new keys. */
static bool write_insert_select(struct dml *w, const struct model_table *t)
{
	const struct model_link *l = draw_link(w, t);
	const struct model_table *from = l ? &w->m->tables[l->parent] : t;
	bool one_row = !t->serial || one_in(w, 4);
	unsigned position = w->hot[2];
	const char *separator = " SELECT ";
	uint32_t columns;

	buf_put_text(&w->sql, "INSERT INTO ");
	put_table(w, t->number, "");
	columns = put_insert_columns(w, t, one_row);
	w->binds = false; /* PostgreSQL would take the parameters for text */
	for (unsigned i = 0; i < t->n_columns; i++) {
		if (!(columns >> i & 1))
			continue;
		buf_put_text(&w->sql, separator);
		separator = ", ";
		if (i > 0)
			position = draw_value(w, t, i, position);
		if (l && i >= l->column && i < l->column + l->n)
			buf_put_text(
				&w->sql,
				from->columns[l->parent_column + i - l->column]
					.name);
		else if (i == t->n_key)
			buf_put_text(&w->sql, "n");
		else
			put_value(w, &t->columns[i], position);
	}
	buf_put_text(&w->sql, " FROM ");
	put_table(w, from->number, " WHERE ");
	if (one_row)
		put_key_equals(w, from, draw_position(w), " AND ");
	else
		put_range(w);
	buf_put_text(&w->sql, " ORDER BY id");
	w->step->may_refuse |=
		model_has(t, TRAIT_KEYLESS) && w->m->server == SERVER_MYSQL;
	promise_insert(w->step, t, columns);
	w->step->reads_others = w->step->unordered = true;
	return true;
}

/* ---- UPDATE ---- */

/* Sets a column, with the rest of its foreign key; returns a bit for each. */
static uint32_t put_assignment(struct dml *w, const struct model_table *t,
			       unsigned i)
{
	const struct model_column *c = &t->columns[i];
	unsigned position = draw_value(w, t, i, 0);

	buf_printf(&w->sql, "%s = ", c->name);
	if (i == t->n_key && one_in(w, 2))
		buf_put_text(&w->sql, "n + 1");
	else if (strcmp(c->name, "doc") == 0 && one_in(w, 2))
		buf_put_text(&w->sql, "JSON_SET(doc, '$.q', 0.50)");
	else
		put_value(w, c, position);
	if (i + 1 == t->n_columns || !c[1].follows)
		return 1U << i;
	buf_printf(&w->sql, ", %s = ", c[1].name);
	put_value(w, &c[1], position);
	return 3U << i;
}

static bool is_assignable(const struct model_column *c)
{
	return !c->generated && !c->follows;
}

static bool write_update(struct dml *w, const struct model_table *t)
{
	uint32_t columns = 0;

	buf_put_text(&w->sql, "UPDATE ");
	put_target(w, t);
	if (!w->model_row && model_column_of(t, "gone") < MODEL_COLUMNS &&
	    one_in(w, 2)) {
		buf_put_text(&w->sql, " SET ");
		columns = put_assignment(w, t, model_column_of(t, "gone"));
	}
	while (!columns || one_in(w, w->rival ? 2 : 4)) {
		unsigned i =
			t->n_key + dice_of_n(w->d, t->n_columns - t->n_key);

		/* The columns of constraints come after the state. */
		if (!is_assignable(&t->columns[i]) || columns >> i & 1 ||
		    (i <= t->state && one_in(w, 2)))
			continue;
		buf_put_text(&w->sql, columns ? ", " : " SET ");
		columns |= put_assignment(w, t, i);
	}
	put_where(w, t);
	put_returning(w, true);
	promise_update(w->step, w->m, t, columns);
	return true;
}

/* A full-row save, which also sets the key to the value that it has. */
static bool write_same_key(struct dml *w, const struct model_table *t)
{
	unsigned position = draw_position(w);
	uint32_t columns = 0;

	buf_put_text(&w->sql, "UPDATE ");
	put_table(w, t->number, " SET ");
	put_key_equals(w, t, position, ", ");
	for (unsigned i = t->n_key; i < t->n_columns; i++)
		if (is_assignable(&t->columns[i]) && one_in(w, 2)) {
			buf_put_text(&w->sql, ", ");
			columns |= put_assignment(w, t, i);
		}
	buf_put_text(&w->sql, " WHERE ");
	put_key_equals(w, t, position, " AND ");
	promise_update(w->step, w->m, t, columns);
	return true;
}

static bool write_new_key(struct dml *w, const struct model_table *t)
{
	buf_put_text(&w->sql, "UPDATE ");
	put_table(w, t->number, " SET ");
	put_key_equals(w, t, draw_position(w), ", ");
	put_where(w, t);
	promise_update(w->step, w->m, t, 1);
	return true;
}

/* Hibernate leaves the column in SET unqualified. */
static bool write_update_join(struct dml *w, const struct model_table *t)
{
	const struct model_link *l = draw_link(w, t);

	if (!l || l->parent == t->number)
		return false;
	buf_put_text(&w->sql, "UPDATE ");
	put_table(w, t->number, " AS a");
	if (w->m->dialect == DIALECT_MYSQL) {
		buf_put_text(&w->sql, " JOIN ");
		put_table(w, l->parent, " AS b");
	}
	buf_put_text(&w->sql, " SET ");
	promise_update(w->step, w->m, t, put_assignment(w, t, t->state));
	if (w->m->dialect != DIALECT_MYSQL) {
		buf_put_text(&w->sql, " FROM ");
		put_table(w, l->parent, " AS b");
	}
	buf_put_text(&w->sql, " WHERE ");
	put_join_condition(w, t, l);
	return true;
}

/* ---- DELETE and SELECT ---- */

/* MySQL applies SET NULL while it still searches for rows, so Treaty may refuse a
 * condition that could depend on it. */
static void promise_searched_delete(struct dml *w, const struct model_table *t)
{
	promise_delete(w->step, w->m, t);
	w->step->may_refuse |= w->m->dialect == DIALECT_MYSQL &&
			       w->step->unordered &&
			       w->step->traits & (TRAIT_BIT(TRAIT_SET_NULL) |
						  TRAIT_BIT(TRAIT_SET_DEFAULT));
}

static void put_delete(struct dml *w, const struct model_table *t)
{
	buf_put_text(&w->sql, "DELETE FROM ");
	put_target(w, t);
	put_where(w, t);
	promise_searched_delete(w, t);
	w->step->unordered = true; /* the rows of a cascade */
}

static bool write_delete(struct dml *w, const struct model_table *t)
{
	put_delete(w, t);
	put_returning(w, false);
	return true;
}

/* Treaty follows cascades only from a plain DELETE. */
static bool has_delete_actions(const struct case_step *step)
{
	return step->traits &
	       (TRAIT_BIT(TRAIT_CASCADE) | TRAIT_BIT(TRAIT_SET_NULL) |
		TRAIT_BIT(TRAIT_SET_DEFAULT));
}

static bool write_with(struct dml *w, const struct model_table *t)
{
	buf_put_text(&w->sql, "WITH gone AS (");
	put_delete(w, t);
	buf_put_text(&w->sql, " RETURNING n) SELECT count(*) FROM gone");
	w->step->may_refuse |= has_delete_actions(w->step);
	w->step->reads_others = true; /* its row count says nothing */
	return true;
}

/* Updates or deletes the row with a key, or else inserts a row. */
static bool write_merge(struct dml *w, const struct model_table *t)
{
	uint32_t columns;

	buf_put_text(&w->sql, "MERGE INTO ");
	put_table(w, t->number, " USING (VALUES (1)) AS one ON ");
	put_key_equals(w, t, draw_position(w), " AND ");
	if (one_in(w, 2)) {
		buf_put_text(&w->sql, " WHEN MATCHED AND n < 4 THEN DELETE");
		promise_delete(w->step, w->m, t);
		w->step->may_refuse |= has_delete_actions(w->step);
	}
	buf_put_text(&w->sql, " WHEN MATCHED THEN UPDATE SET ");
	promise_update(w->step, w->m, t, put_assignment(w, t, t->state));
	buf_put_text(&w->sql, " WHEN NOT MATCHED THEN INSERT");
	columns = put_insert_columns(w, t, true);
	put_rows(w, t, columns, 1, true);
	/* Treaty assumes that a MERGE uses every default. */
	promise_insert(w->step, t, 0);
	w->step->may_refuse |= t->no_primary;
	w->step->reads_others = w->step->unordered = true;
	return true;
}

static bool write_delete_join(struct dml *w, const struct model_table *t)
{
	const struct model_link *l = draw_link(w, t);
	enum dialect dialect = w->m->dialect;

	/* MariaDB looks for the alias after DELETE in the default database. */
	if (!l || (dialect == DIALECT_MYSQL && w->step->who == CASE_STRANGER))
		return false;
	buf_put_text(&w->sql, dialect == DIALECT_MYSQL ? "DELETE a FROM "
						       : "DELETE FROM ");
	put_table(w, t->number, " AS a");
	buf_put_text(&w->sql, dialect == DIALECT_MYSQL ? " JOIN "
			      : dialect == DIALECT_POSTGRES
				      ? " USING "
				      : " WHERE EXISTS (SELECT 1 FROM ");
	put_table(w, l->parent, " AS b WHERE ");
	put_join_condition(w, t, l);
	buf_put_text(&w->sql, dialect == DIALECT_SQLITE ? ")" : "");
	promise_searched_delete(w, t);
	return true;
}

static bool write_select(struct dml *w, const struct model_table *t)
{
	buf_put_text(&w->sql, "SELECT * FROM ");
	if (one_in(w, 2) || w->m->dialect == DIALECT_SQLITE) {
		put_name(w, "plain");
		return true;
	}
	put_table(w, t->number, "");
	put_where(w, t);
	buf_put_text(&w->sql, " FOR UPDATE");
	w->step->may_refuse = t->no_primary;
	return true;
}

static bool write_view_call(struct dml *w, const struct model_table *t)
{
	bool update = one_in(w, 2);

	if (!w->m->writing_view)
		return false;
	if (update) {
		buf_put_text(&w->sql, "UPDATE ");
		put_table(w, t->number, " SET n = (");
	}
	buf_put_text(&w->sql, "SELECT n FROM ");
	put_name(w, one_in(w, 2) ? "tickets" : "outer_tickets");
	if (update) {
		buf_put_text(&w->sql, ") WHERE ");
		put_key_equals(w, t, draw_position(w), " AND ");
	}
	w->step->may_refuse = w->step->reads_others = true;
	return true;
}

/* ---- any statement ---- */

enum { FORM_INSERT, FORM_UPDATE, FORM_DELETE };

/* A writer returns false, before it writes anything, if the table does not suit it. */
static const struct {
	enum trait trait;
	unsigned weight;
	bool (*write)(struct dml *w, const struct model_table *t);
} forms[] = {
	[FORM_INSERT] = { TRAIT_INSERT, 12, write_insert },
	[FORM_UPDATE] = { TRAIT_UPDATE, 12, write_update },
	[FORM_DELETE] = { TRAIT_DELETE, 12, write_delete },
	{ TRAIT_INSERT_SELECT, 2, write_insert_select },
	{ TRAIT_REPLACE, 2, write_replace },
	{ TRAIT_UPSERT, 2, write_upsert },
	{ TRAIT_CHILD_UPSERT, 4, write_child_upsert },
	{ TRAIT_SAME_KEY, 3, write_same_key },
	{ TRAIT_NEW_KEY, 1, write_new_key },
	{ TRAIT_UPDATE_JOIN, 2, write_update_join },
	{ TRAIT_DELETE_JOIN, 1, write_delete_join },
	{ TRAIT_MERGE, 3, write_merge },
	{ TRAIT_WITH, 1, write_with },
	{ TRAIT_SELECT, 1, write_select },
	{ TRAIT_WRITING_VIEW, 2, write_view_call },
};

/*
 * Picks a table and a form (an index in forms[]) that would make the previous
 * write impossible to undo: the statement takes the unique values which that write
 * may have freed, references its row, or deletes the row that it referenced.
 */
static const struct model_table *draw_rival(struct dml *w, unsigned *form)
{
	const struct model_table *last = &w->m->tables[w->last_table];
	const struct model_table *child =
		&w->m->tables[dice_of_n(w->d, w->m->n_tables)];
	const struct model_link *l = draw_link(w, last);
	bool seeded = w->last_position < MODEL_SEEDED;

	w->position = w->last_position;
	*form = one_in(w, 5) ? FORM_UPDATE : FORM_INSERT;
	if (seeded && last->unique >= UNIQUE_PARTIAL && one_in(w, 2)) {
		w->model_row = last->rows[w->position];
		*form = FORM_INSERT;
		return last;
	}
	for (unsigned i = 0;
	     i < w->m->n_tables && !are_linked(child, last->number); i++)
		child = &w->m->tables[i];
	if (are_linked(child, last->number) && (!seeded || one_in(w, 4))) {
		if (seeded &&
		    one_in(w, 2)) /* a cascade may have freed its values */
			w->model_row = child->rows[w->position];
		return child;
	}
	if (l && seeded && one_in(w, last->unique ? 4 : 2)) {
		w->position = last->rows[w->position][l->column] % MODEL_VALUES;
		*form = one_in(w, 4) ? FORM_UPDATE : FORM_DELETE;
		return &w->m->tables[l->parent];
	}
	if (seeded)
		w->model_row = last->rows[w->position];
	if (!one_in(w, 4)) /* else the same row */
		w->position = dice_of_n(w->d, MODEL_SEEDED);
	return last;
}

void dml_draw(struct dml *w, struct arena *arena, struct case_step *step)
{
	const struct model_table *t;
	bool duel = w->duel && step->block < 2;
	unsigned form;

	w->step = step;
	buf_clear(&w->sql);
	for (;;) {
		w->binds = one_in(w, 3);
		w->rival = duel ||
			   (step->global != w->last_global && one_in(w, 4));
		w->model_row = NULL;
		if (duel && step->block == 0) {
			t = &w->m->tables[w->focus];
			form = one_in(w, 4)   ? FORM_INSERT
			       : one_in(w, 2) ? FORM_UPDATE
					      : FORM_DELETE;
			w->position = one_in(w, 2) ? w->hot[0]
						   : MODEL_PARENTS +
							     dice_of_n(w->d, 2);
		} else if (w->rival) {
			t = draw_rival(w, &form);
		} else {
			t = draw_table(w);
			form = dice_of_n(w->d, ARRAY_LEN(forms));
		}
		if (dice_of_n(w->d, 12) < forms[form].weight &&
		    w->m->allowed & TRAIT_BIT(forms[form].trait) &&
		    forms[form].write(w, t))
			break;
	}
	step->traits |= TRAIT_BIT(forms[form].trait);
	w->last_table = t->number;
	w->last_global = step->global;
	step->sql = arena_text(arena, buf_bytes(&w->sql));
	REQUIRE(step->sql && buf_error(&w->sql) == OK);
}

void dml_init(struct dml *w, const struct model *m, struct dice *d)
{
	*w = (struct dml){ .m = m, .d = d };
	w->duel = model_wants(m, d, TRAIT_OVERLAP, 2);
	/* Prefer a table with the featured trait or an unusual unique constraint. */
	for (unsigned tries = 0; tries < 3; tries++) {
		w->focus = dice_of_n(d, m->n_tables);
		if (model_has(&m->tables[w->focus], m->featured) ||
		    (w->duel && m->tables[w->focus].unique >= UNIQUE_PARTIAL))
			break;
	}
	w->hot[0] = dice_of_n(d, MODEL_PARTITION_A);
	w->hot[1] = dice_of_n(d, MODEL_SEEDED);
	w->hot[2] = MODEL_SEEDED + dice_of_n(d, MODEL_VALUES - MODEL_SEEDED);
	buf_init(&w->sql, &mem_heap);
}

void dml_fini(struct dml *w)
{
	buf_fini(&w->sql);
}

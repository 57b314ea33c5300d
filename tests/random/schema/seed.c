#include "tests/random/schema/ddl.h"

struct seeding {
	const struct model *m;
	struct dice *d;
	struct case_list *out;
	struct arena *arena;
	struct buf sql;
	unsigned rows[MODEL_TABLES]; /* a bit for each position with a row */
};

static void emit(struct seeding *s)
{
	case_list_add(s->out, s->arena, "%s", buf_text(&s->sql));
	buf_clear(&s->sql);
}

/* One of the rows that a foreign key can reference so far, or MODEL_NULL. Often it is
 * the one at the child's own position, so that statements find families of rows. */
static unsigned draw_parent(struct seeding *s, const struct model_link *l,
			    unsigned child)
{
	unsigned limit = l->to_partition ? MODEL_PARTITION_A : MODEL_PARENTS;
	unsigned start = dice_one_in(s->d, 2) ? child : dice_of_n(s->d, limit);

	for (unsigned i = 0; i < limit; i++)
		if (s->rows[l->parent] & 1U << (start + i) % limit)
			return (start + i) % limit;
	return MODEL_NULL;
}

static void write_row(struct seeding *s, struct model_table *t,
		      unsigned position)
{
	unsigned *at = t->rows[position];
	const char *comma = "";

	s->rows[t->number] |= 1U << position;
	for (unsigned i = 0; i < t->n_columns; i++) {
		const char *name = t->columns[i].name;

		if (i < t->n_key || strcmp(name, "code") == 0 ||
		    strcmp(name, "span") == 0)
			at[i] = position;
		else if (strcmp(name, "gone") == 0)
			at[i] = dice_one_in(s->d, 4);
		else
			at[i] = dice_of_n(s->d, MODEL_VALUES);
	}
	for (unsigned k = 0; k < t->n_links; k++) {
		const struct model_link *l = &t->links[k];
		unsigned parent = draw_parent(s, l, position);

		if (!t->columns[l->column].not_null && dice_one_in(s->d, 4))
			parent = MODEL_NULL;
		for (unsigned i = 0; i < l->n && l->column > 0; i++)
			at[l->column + i] = parent;
	}
	buf_printf(&s->sql, "INSERT INTO t%u (", t->number);
	if (model_has(t, TRAIT_INVISIBLE_KEY))
		buf_put_text(&s->sql, "my_row_id, ");
	for (unsigned i = 0; i < t->n_columns; i++)
		if (!t->columns[i].generated)
			buf_printf(&s->sql, "%s%s", i ? ", " : "",
				   t->columns[i].name);
	buf_put_text(&s->sql, ") VALUES (");
	if (model_has(t, TRAIT_INVISIBLE_KEY))
		buf_printf(&s->sql, "%u, ", MODEL_VALUES - position);
	for (unsigned i = 0; i < t->n_columns; i++)
		if (!t->columns[i].generated) {
			buf_put_text(&s->sql, comma);
			buf_put(&s->sql, model_value(&t->columns[i], at[i]));
			comma = ", ";
		}
	buf_put_char(&s->sql, ')');
	if (model_has(t, TRAIT_KEYLESS) && t->unique == UNIQUE_NONE &&
	    dice_one_in(s->d, 2))
		case_list_add(s->out, s->arena, "%s",
			      buf_text(&s->sql)); /* a duplicate */
	emit(s);
}

/* Lets a row reference one that was inserted after it, which can close a cycle. */
static void write_forward_reference(struct seeding *s,
				    const struct model_table *t,
				    const struct model_link *l)
{
	unsigned row = dice_of_n(s->d, MODEL_SEEDED);
	unsigned parent = draw_parent(s, l, row);

	buf_printf(&s->sql, "UPDATE t%u SET ", t->number);
	for (unsigned i = 0; i < l->n; i++) {
		const struct model_column *c = &t->columns[l->column + i];

		buf_printf(&s->sql, "%s%s = ", i ? ", " : "", c->name);
		buf_put(&s->sql, model_value(c, parent));
	}
	buf_put_text(&s->sql, " WHERE id = ");
	buf_put(&s->sql, model_value(&t->columns[0], row));
	emit(s);
}

/* Objects that were added when the table had rows already. */
static void write_late_objects(struct seeding *s, const struct model_table *t)
{
	unsigned n = t->number;

	if (t->trigger == TRIGGER_TSVECTOR)
		case_list_add(s->out, s->arena,
			      "SET session_replication_role = replica; "
			      "UPDATE t%u SET words = NULL WHERE n < 5; "
			      "SET session_replication_role = origin",
			      n);
	if (!model_has(t, TRAIT_NOT_VALID))
		return;
	if (s->m->server == SERVER_POSTGRES_18 && t->variant % 2)
		case_list_add(
			s->out, s->arena,
			"UPDATE t%u SET n = NULL WHERE n < 4; ALTER TABLE "
			"t%u ADD CONSTRAINT late NOT NULL n NOT VALID",
			n, n);
	else
		case_list_add(s->out, s->arena,
			      "ALTER TABLE t%u ADD CONSTRAINT late "
			      "CHECK (n > 3) NOT VALID",
			      n);
}

void seed_write(struct random_case *c, struct arena *arena, struct model *m,
		struct dice *d)
{
	struct seeding s = { .m = m, .d = d, .out = &c->rows, .arena = arena };
	bool counter = m->writing_view;

	buf_init(&s.sql, &mem_heap);
	for (unsigned i = 0; i < m->n_tables; i++) {
		counter |= model_has(&m->tables[i], TRAIT_WRITING_DEFAULT);
		for (unsigned row = 0; row < MODEL_SEEDED; row++)
			if (!dice_one_in(d, 12))
				write_row(&s, &m->tables[i], row);
	}
	for (unsigned i = 0; i < m->n_tables; i++) {
		const struct model_table *t = &m->tables[i];

		for (unsigned k = 0; k < t->n_links; k++)
			for (unsigned left = dice_of_n(d, 5);
			     left > 0 && t->links[k].parent >= i; left--)
				write_forward_reference(&s, t, &t->links[k]);
		write_late_objects(&s, t);
		c->alters_tables |= model_has(t, TRAIT_NOT_VALID);
	}
	if (counter)
		case_list_add(&c->rows, arena,
			      "INSERT INTO counter VALUES (1, 0)");
	buf_fini(&s.sql);
}

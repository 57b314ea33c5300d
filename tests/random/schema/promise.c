#include "tests/random/schema/promise.h"

static void involve(struct case_step *step, const struct model_table *t)
{
	step->traits |= t->traits;
	for (unsigned i = 0; i < t->n_links; i++)
		step->traits |=
			t->links[i].traits & (TRAIT_BIT(TRAIT_MIXED_TYPES) |
					      TRAIT_BIT(TRAIT_DEFERRED));
	step->may_refuse |= model_has(t, TRAIT_NOT_VALID);
	/* Without a key, the undo of an UPDATE fires other triggers, and cannot correct them. */
	step->may_refuse |=
		model_has(t, TRAIT_KEYLESS) && t->trigger != TRIGGER_NONE;
	/* Treaty applies one partition's check to the rows of all partitions. */
	step->may_refuse |=
		t->trigger == TRIGGER_CHECKS_NEW && t->trigger_on_partition;
}

/* An INSERT is undone by a DELETE and the reverse, so both fire the same triggers. */
static void insert_or_delete(struct case_step *step,
			     const struct model_table *t)
{
	involve(step, t);
	step->may_refuse |= t->trigger == TRIGGER_KEEPS_ROW ||
			    t->trigger == TRIGGER_LOGS_INSERT ||
			    t->trigger == TRIGGER_LOGS_DELETE ||
			    t->trigger == TRIGGER_TSVECTOR;
}

void promise_insert(struct case_step *step, const struct model_table *t,
		    uint32_t columns)
{
	insert_or_delete(step, t);
	step->may_refuse |= model_has(t, TRAIT_WRITING_DEFAULT) &&
			    !(columns >> model_column_of(t, "ticket") & 1);
}

void promise_update(struct case_step *step, const struct model *m,
		    const struct model_table *t, uint32_t columns)
{
	involve(step, t);
	step->may_refuse |=
		((columns & ((1U << t->n_key) - 1)) != 0 &&
		 !model_has(t, TRAIT_KEYLESS)) ||
		t->trigger == TRIGGER_CHECKS_UPDATE ||
		t->trigger == TRIGGER_ONLY_UPWARDS ||
		t->trigger == TRIGGER_LOGS_UPDATE ||
		(t->trigger == TRIGGER_LOGS_STATE && columns >> t->state & 1) ||
		model_has(t, TRAIT_BUILTIN_TRIGGER);
	for (unsigned i = 0; i < m->n_tables; i++)
		for (unsigned k = 0; k < m->tables[i].n_links; k++) {
			const struct model_link *l = &m->tables[i].links[k];

			if (i == t->number && columns >> l->column & 1)
				step->traits |=
					l->traits & TRAIT_BIT(TRAIT_CYCLE);
			/* InnoDB may block the undo of a changed value together
			 * with a reference to it. */
			step->may_refuse |= m->dialect == DIALECT_MYSQL &&
					    i == t->number && l->parent == i &&
					    columns >> l->parent_column & 1 &&
					    columns >> l->column & 1;
			if (l->parent != t->number || !l->on_update)
				continue;
			step->traits |= TRAIT_BIT(TRAIT_UPDATE_CASCADE);
			step->may_refuse |= columns >> l->parent_column & 1;
		}
}

void promise_delete(struct case_step *step, const struct model *m,
		    const struct model_table *t)
{
	unsigned reached = 1U << t->number, before = 0;

	while (reached != before) {
		before = reached;
		for (unsigned i = 0; i < m->n_tables; i++) {
			const struct model_table *child = &m->tables[i];

			if (reached >> i & 1)
				insert_or_delete(step, child);
			for (unsigned k = 0; k < child->n_links; k++) {
				const struct model_link *l = &child->links[k];

				if (!(reached >> l->parent & 1))
					continue;
				step->traits |= l->traits;
				if (l->on_delete == ACTION_CASCADE)
					reached |= 1U << i;
				else if (l->on_delete > ACTION_CASCADE)
					promise_update(step, m, child,
						       1U << l->column);
			}
		}
	}
	/* The undo closes a cycle of rows by an UPDATE. */
	if (step->traits &
	    (TRAIT_BIT(TRAIT_CYCLE) | TRAIT_BIT(TRAIT_SELF_REFERENCE)))
		for (unsigned i = 0; i < m->n_tables; i++)
			if (reached >> i & 1)
				promise_update(step, m, &m->tables[i], 0);
}

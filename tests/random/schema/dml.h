#ifndef TESTS_RANDOM_SCHEMA_DML_H
#define TESTS_RANDOM_SCHEMA_DML_H

/* Random statements on a model's tables, of the kinds that ORMs send. */

#include "tests/random/schema/model.h"

struct dml {
	const struct model *m;
	struct dice *d;
	/* Most statements of a case go to one table, its neighbours and a few
	 * values, so that its transactions meet. */
	unsigned focus, hot[3];
	/* The first two blocks are a write and its rival, one in each transaction. */
	bool duel;
	/* The row that the previous statement addressed. */
	unsigned last_global, last_table, last_position;
	/* The statement being written: */
	struct case_step *step;
	struct buf sql;
	bool binds;
	/* It contends with the other transaction's last write: it addresses or
	 * references the row at .position, or takes the values of .model_row. */
	bool rival;
	unsigned position;
	const unsigned *model_row;
};

void dml_init(struct dml *w, const struct model *m, struct dice *d);
void dml_fini(struct dml *w);
/* Fills in the SQL of a step whose connection is set, and what is known about it. */
void dml_draw(struct dml *w, struct arena *arena, struct case_step *step);

#endif

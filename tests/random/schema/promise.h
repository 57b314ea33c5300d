#ifndef TESTS_RANDOM_SCHEMA_PROMISE_H
#define TESTS_RANDOM_SCHEMA_PROMISE_H

/*
 * Which writes Treaty promises to protect, derived from the model alone. Treaty
 * may refuse any other write, but must undo it exactly if it accepts it.
 *
 * Each function adds the traits that the write involves to the step, and sets
 * step->may_refuse if the write is outside the promise.
 */

#include "tests/random/schema/model.h"

/* `columns` has a bit for each column that the statement gives a value. */
void promise_insert(struct case_step *step, const struct model_table *t,
		    uint32_t columns);
void promise_update(struct case_step *step, const struct model *m,
		    const struct model_table *t, uint32_t columns);
void promise_delete(struct case_step *step, const struct model *m,
		    const struct model_table *t);

#endif

#ifndef TESTS_RANDOM_SCHEMA_DDL_H
#define TESTS_RANDOM_SCHEMA_DDL_H

/* The SQL that creates a model's schema and loads its first rows. */

#include "tests/random/schema/model.h"

/* Appends to c->tables and c->resets. */
void ddl_write(struct random_case *c, struct arena *arena,
	       const struct model *m);
/* Appends to c->rows, and notes the rows in the model. */
void seed_write(struct random_case *c, struct arena *arena, struct model *m,
		struct dice *d);

#endif

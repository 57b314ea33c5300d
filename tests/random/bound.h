#ifndef TESTS_RANDOM_BOUND_H
#define TESTS_RANDOM_BOUND_H

/*
 * Statements with bound parameters. In a case's text a value that is to be bound
 * stands between BOUND_FROM and BOUND_TO, so that a case stays text. BOUND_SCHEMA
 * stands for the schema in front of a table's name, which differs between the sides.
 */

#include "base/arena.h"
#include "base/buf.h"
#include "base/dialect.h"
#include "undo/value.h"

#define BOUND_FROM   '\x01'
#define BOUND_TO     '\x02'
#define BOUND_SCHEMA '\x03'
#define BOUND_MAX    60

struct bound {
	const char *sql; /* with the database's placeholders */
	struct value params[BOUND_MAX];
	size_t n;
};

void bound_of(struct bound *out, struct arena *arena, enum dialect dialect,
	      const char *schema, const char *text);
/* The text with the values in it. */
void put_unbound(struct buf *out, const char *text);

#endif

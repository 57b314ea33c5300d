#ifndef TESTS_RANDOM_SESSION_GRAMMAR_H
#define TESTS_RANDOM_SESSION_GRAMMAR_H

/* The SQL of the session cases, as a weighted grammar over the fixture's tables. */

#include "tests/random/dice.h"
#include "tests/random/session/fixture.h"

struct grammar {
	const struct case_source *source;
	struct calendar calendar;
	struct dice dice;
};

struct expansion {
	bool binds;     /* in: numbers become parameters */
	struct buf sql; /* statements, separated by ';' */
	uint64_t traits;
	bool may_refuse;
};

/* Appends one expansion of the symbol; nothing if the server has no rule for it. */
void grammar_expand(struct grammar *g, const char *symbol,
		    struct expansion *out);

#endif

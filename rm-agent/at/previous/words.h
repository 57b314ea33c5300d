#ifndef RM_AGENT_AT_PREVIOUS_WORDS_H
#define RM_AGENT_AT_PREVIOUS_WORDS_H

/*
 * Walks over the statements of a MySQL text as tokens. The parser is of no use here:
 * these texts include the ones that it refuses, outside a global transaction.
 *
 * A `list` is words separated by single spaces. Case is ignored. Pure.
 */

#include "sqlparse/token.h"

struct words {
	struct bytes sql;
	struct tokens all;
	size_t next;
	/* The present statement, without leading parentheses. */
	const struct token *t;
	size_t n;
};

/* OK, or E_NOMEM and no statements. words_fini() either way. */
int words_init(struct words *w, const struct sql_options *options,
	       struct bytes sql);
void words_fini(struct words *w);
/* Moves to the next statement. False: there is none. */
bool words_next(struct words *w);

/* Whether the statement has a token `i`, and that is in the list. */
bool words_is(const struct words *w, size_t i, const char *list);
bool words_has(const struct words *w, const char *list);
/* Whether the statement is known to open no table. */
bool words_use_no_table(const struct words *w);

/* Whether `part` occurs anywhere in the text. It must begin with no letter. */
bool words_mention(struct bytes sql, const char *part);

#endif

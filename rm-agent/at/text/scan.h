#ifndef RM_AGENT_AT_TEXT_SCAN_H
#define RM_AGENT_AT_TEXT_SCAN_H

/*
 * Walks over the statements of a MySQL text as tokens. The parser is of no use here:
 * these texts include the ones that it refuses, outside a global transaction.
 *
 * A `list` is words separated by single spaces. Case is ignored. Pure.
 */

#include "sqlparse/token.h"

struct scan {
	struct bytes sql;
	struct tokens all;
	size_t next;
	/* The present statement, without leading parentheses. */
	const struct token *t;
	size_t n;
};

/* OK, or E_NOMEM and no statements. scan_fini() either way. */
int scan_init(struct scan *w, const struct sql_options *options,
	      struct bytes sql);
/* The same for another dialect than MySQL's. */
int scan_init_as(struct scan *w, enum sql_dialect dialect,
		 const struct sql_options *options, struct bytes sql);
void scan_fini(struct scan *w);
/* Moves to the next statement. False: there is none. */
bool scan_next(struct scan *w);

/* Whether the statement has a token `i`, and that is in the list. */
bool scan_is(const struct scan *w, size_t i, const char *list);
bool scan_has(const struct scan *w, const char *list);
/* Whether the statement is known to open no table. */
bool scan_uses_no_table(const struct scan *w);

/* Whether `part` occurs anywhere in the text. It must begin with no letter. */
bool scan_mentions(struct bytes sql, const char *part);

#endif

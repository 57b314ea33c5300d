#ifndef SQLPARSE_TRIGGER_BODY_H
#define SQLPARSE_TRIGGER_BODY_H

/*
 * What the files behind trigger.h share: trigger.c reads a body's statements,
 * expression.c its expressions, definition.c a definition and a function.
 *
 * Pure.
 */

#include "sqlparse/parser.h"
#include "sqlparse/trigger/trigger.h"

/* A parser over a piece of stored code. It must not be moved once begun. */
struct body {
	struct parser p;
	struct sql_script script;
	struct sql_statement st;
	struct sql_trigger *out;
	enum sql_event event;
	bool after;
	bool testing; /* a condition is being read */
};

/* What an expression depends on, beside the row. */
enum {
	USES_CLOCK = 1,
	USES_OLD = 2,    /* the other row, or a row as a whole */
	USES_LOCALE = 4, /* fine for a time, which nobody compares */
};

/* Cut the text into tokens. OK, E_UNSUPPORTED, E_NOMEM. */
MUST_CHECK int body_begin(struct body *b, struct arena *arena,
			  enum sql_dialect dialect, struct bytes text);
/* The code for a reading that ended with `ok`. */
MUST_CHECK int body_end(const struct body *b, bool ok);

bool body_is_among(const struct parser *p, const char *const list[], size_t n);
bool body_add_name(struct parser *p, struct sql_name **items, size_t *n,
		   const struct sql_name *name);
void body_put_column(struct buf *out, enum sql_dialect dialect,
		     struct bytes name);

/* The value of TG_OP, in quotes. */
struct bytes body_event_literal(const struct body *b);

/* Tokens [from, to) as SQL about the table's columns. False: one of them may not
 * stand in a trigger. */
bool body_copy(struct body *b, size_t from, size_t to, struct bytes *out,
	       unsigned *uses);

#endif

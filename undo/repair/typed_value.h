#ifndef UNDO_REPAIR_TYPED_VALUE_H
#define UNDO_REPAIR_TYPED_VALUE_H

/*
 * Decides whether a column holds a value that an operator has typed.
 *
 * typed_judge() predicts that from the column's type, without a database, so a dry run can
 * call it. It knows the common types. The rule for all types is typed_is_stored(): the agent
 * writes the value, reads it back and compares.
 *
 * Pure.
 */

#include "undo/table.h"

enum typed_verdict {
	TYPED_HOLDS,
	TYPED_UNCHECKED, /* only the database can tell */
	/* The others are refusals. */
	TYPED_NOT_INTEGER,
	TYPED_NOT_NUMBER,
	TYPED_OUT_OF_RANGE,
	TYPED_TOO_PRECISE,
	TYPED_TOO_LONG,
	TYPED_NOT_NULL,
	TYPED_NOT_DATE,
	TYPED_NOT_TIME,
	TYPED_NOT_TIMESTAMP,
	TYPED_NOT_BOOLEAN,
	TYPED_NOT_MEMBER,
	TYPED_NOT_JSON,
	TYPED_BLANKS,
	/* typed_judge() never returns these. */
	TYPED_NOT_TEXT,
	TYPED_NO_COLUMN,
	TYPED_NOT_WRITABLE,
	TYPED_OLD_AGENT,
};

/* Reads c->type and c->nullable. `dialect` is 0 if it is not known. */
enum typed_verdict typed_judge(enum dialect dialect, const struct column *c,
			       struct value typed);

/* Whether `stored` is `typed`, apart from spelling that carries no information: 7.5 and 7.50,
 * 12.34 and $12.34, the padding of char(n), the layout of JSON. */
bool typed_is_stored(const struct column *c, struct value typed,
		     struct value stored);

/* The refusal's name in the API, such as "too_long". */
const char *typed_verdict_name(enum typed_verdict verdict);

/* Appends a sentence with the column, its type, the value and the remedy. */
void typed_put_refusal(struct buf *out, struct bytes table,
		       const struct column *c, struct value typed,
		       enum typed_verdict verdict);
/* The same for a value that the database has changed to `stored`. */
void typed_put_mismatch(struct buf *out, struct bytes table,
			const struct column *c, struct value typed,
			struct value stored);

/* Appends the beginning of a value, for a message. */
void typed_put_excerpt(struct buf *out, struct value v);

#endif

#ifndef CAPTURE_NATIVE_LITERAL_H
#define CAPTURE_NATIVE_LITERAL_H

/*
 * Writes and reads row literals, which are the stored form of images and keys.
 */

#include "capture/native/rules.h"

#pragma GCC visibility push(hidden)

/* The literal of these texts. NULL is an SQL NULL. */
text *literal_join(char *const *fields, int n_fields);

/* The fields of a literal, or NIL if it is none. An SQL NULL is a NULL member. */
List *literal_split(Datum literal);

/*
 * Gives the session the settings of image(), if the table needs that. Pass the result to
 * literal_restore_settings(). An error restores them too.
 */
int literal_fix_settings(const struct rules *rules);
void literal_restore_settings(int level);

/* The literal of a deformed row: of these columns, or with NULL of all. */
Datum literal_of_row(const TupleTableSlot *row, const struct columns *columns);

int32 literal_hash(Datum literal);

#pragma GCC visibility pop

#endif

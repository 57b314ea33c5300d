#ifndef CAPTURE_NATIVE_LITERAL_H
#define CAPTURE_NATIVE_LITERAL_H

/*
 * Writes and reads row literals, such as (1,"two words",), which are the stored form of
 * images and keys.
 *
 * The text must equal that of the server's record_out() byte for byte. A rollback
 * compares a row with its image as text, and reads find a change by the hash of its key's
 * text.
 */

#include "capture/native/rules.h"

#pragma GCC visibility push(hidden)

/* The literal with these fields. A NULL pointer stands for an SQL NULL. */
text *literal_join(char *const *fields, int n_fields);

/*
 * The fields of a literal as C strings, with a NULL pointer for an SQL NULL. NIL if the
 * text is no literal.
 */
List *literal_split(Datum literal);

/*
 * Gives the session the settings of treaty_at.image(), if the table's types need them.
 * Call it before literal_of_row(), and pass the result to literal_restore_settings(). An
 * error restores the settings too.
 */
int literal_fix_settings(const struct rules *rules);
void literal_restore_settings(int level);

/*
 * The literal of these columns of a deformed row, or of all its columns if `columns` is
 * NULL.
 */
Datum literal_of_row(const TupleTableSlot *row, const struct columns *columns);

/* The literal's hashtext(), by which treaty_at.change is indexed for keys. */
int32 literal_hash(Datum literal);

#pragma GCC visibility pop

#endif

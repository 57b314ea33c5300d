#ifndef WIRE_ROW_NAME_H
#define WIRE_ROW_NAME_H

/*
 * The name by which a lock conflict tells a client which row to queue for (tc/core/queue.h):
 *
 *   TABLE/ID@HOLDER        stock/9f3a17c2e4b05d68@127.0.0.1:8091:42
 *
 * TABLE has only the ASCII letters, digits and underscores of the table's unqualified name,
 * ID is a hash of the row's lock, and HOLDER is an xid. So the name fits into an HTTP header,
 * and shows no value. Two rows with one name merely share a queue.
 * treaty_at.held_row() makes the same form. Its ID starts with "new_" for a row that the holder
 * has inserted, if the client relies on the deadlock detector.
 *
 * Pure.
 */

#include "base/buf.h"

#define ROW_NAME_MAX 300

struct row_name {
	struct bytes table, id, holder;
};

/* Appends the name of the row that has this lock key (base/lock_key.h). */
void row_name_put(struct buf *out, struct bytes lock_key, struct bytes holder);
/* False if the text is no name. *out borrows from it. */
bool row_name_parse(struct row_name *out, struct bytes text);
/* Whether `table`, as SQL would name it, gives the part TABLE of a name. */
bool row_name_has_table(struct bytes part, struct bytes table);

#endif

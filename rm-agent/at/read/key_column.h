#ifndef RM_AGENT_AT_READ_KEY_COLUMN_H
#define RM_AGENT_AT_READ_KEY_COLUMN_H

/*
 * The key column: one extra column at the end of a locking read's select list,
 * which holds the keys of the rows behind each result row.
 *
 * Its value is ASCII and never NULL, so it is the same in the text and binary
 * protocols. It has a field for each key value and lock text of each table, and for those of
 * its referenced columns if the lock bars children:
 *
 *   PostgreSQL  a record in binary format, as hex
 *   MySQL       KEY_COLUMN_MARK, then each field as hex ("-": NULL) and a comma
 */

#include "rm-agent/at/image/work.h"

#define KEY_COLUMN_NAME "treaty_row_keys"
/* Lets a MySQL shape find the column from the end of a row. */
#define KEY_COLUMN_MARK '#'

struct locked_table {
	const struct target *target;
	struct bytes qualifier; /* SQL: its alias or name */
	enum sql_lock_wait wait;
	bool shared;        /* FOR SHARE or FOR KEY SHARE */
	bool bars_children; /* a kept FOR UPDATE; see session/kept_locks.h */
	struct image rows;  /* only the columns of the key column may be used */
};

/* Appends the column's expression for n > 0 tables. */
void key_column_put(struct buf *out, const struct locked_table *tables,
		    size_t n);

/* Fills each table's .rows from a result that has only the key column. Codes as
 * image_read_result(). */
MUST_CHECK int key_column_read(struct work *w, const struct db_result *column,
			       struct locked_table *tables, size_t n);

#endif

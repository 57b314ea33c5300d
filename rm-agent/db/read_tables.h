#ifndef RM_AGENT_DB_READ_TABLES_H
#define RM_AGENT_DB_READ_TABLES_H

/*
 * MySQL: finds the tables that a view, a stored function or a table's triggers may read, also through
 * other views and routines. A name too many does no harm, so it goes by tokens and parses nothing.
 */

#include "rm-agent/db/db.h"

enum table_reader { READER_VIEW, READER_ROUTINE, READER_TRIGGERS };

#define READ_TABLES_MAX 64

struct read_table {
	struct bytes schema, name;
};

struct read_tables {
	struct read_table
		items[READ_TABLES_MAX]; /* in the arena; views are among them */
	size_t n;
	/* There are more, or this user cannot see a definition. */
	bool is_incomplete;
	bool may_write; /* a definition has the verb of a write, whose table may be missing here */
};

/* An empty `schema` is the session's. A routine that does not exist reads nothing.
 * Codes as db_exec(). */
MUST_CHECK int read_tables_find(struct db *db, struct arena *arena,
				enum table_reader reader, struct bytes schema,
				struct bytes name, struct read_tables *out);

#endif

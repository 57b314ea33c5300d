#ifndef RM_AGENT_DB_LITE_CATALOG_LITE_H
#define RM_AGENT_DB_LITE_CATALOG_LITE_H

/*
 * What the reader of SQLite's catalog takes from the text of its schema.
 */

#include "rm-agent/db/catalog_build.h"

/* The next word of SQL, past blanks; length 0 at the end. A comment, and anything
 * quoted, comes as one word with its first sign in front. */
struct bytes lite_next_word(struct bytes *sql);

/* The n items of a CREATE INDEX; `items` may be NULL. Returns its predicate, which may be empty. */
struct bytes lite_split_index(struct bytes sql, struct bytes *items, size_t n);

/* Add unique indexes over expressions. A row for each column of an index, in
 * order: the index's name and text, and the column's collation. E_NOMEM. */
MUST_CHECK int lite_add_derived(struct build *b, const struct db_result *r);

#endif

#ifndef RM_AGENT_AT_LOOKUP_INSERTED_H
#define RM_AGENT_AT_LOOKUP_INSERTED_H

/*
 * Finds the rows of an INSERT … VALUES that has run without RETURNING: by the unique keys
 * that its text gives, by MySQL's AUTO_INCREMENT numbers, or by SQLite's rowids. The caller
 * compares their count with the statement's.
 *
 * InnoDB reserves the numbers for all rows of a VALUES list at once, in every
 * innodb_autoinc_lock_mode. No other session gets a number in that range.
 *
 * All functions that read add their rows to *img, and return the codes of image_read().
 */

#include "rm-agent/at/image/insert_sql.h"
#include "rm-agent/at/image/work.h"

/* All rows of a statement for which insert_is_determined() is true. */
MUST_CHECK int inserted_read(struct work *w, const struct insert *in,
			     struct image *img);
/* MySQL: only those that the server numbered. `all`: every row was inserted, so the i-th
 * numbered row has the i-th number. */
MUST_CHECK int inserted_read_numbered(struct work *w, const struct insert *in,
				      bool all, struct image *img);
/* SQLite: rows that all got a new rowid. */
MUST_CHECK int inserted_read_rowids(struct work *w, const struct insert *in,
				    struct image *img);
/* SQLite: the highest rowid before a statement, and the rows above it afterwards.
 * E_UNSUPPORTED: there is no higher rowid, so SQLite would choose one at random. */
MUST_CHECK int inserted_last_rowid(struct work *w, int64_t *out);
MUST_CHECK int inserted_read_above(struct work *w, int64_t rowid,
				   struct image *img);

/* MySQL: remove the rows that existed before the statement, or that another session
 * inserted. It asks on a connection of phase two, after the statement. E_AGAIN: DDL blocks that. */
MUST_CHECK int inserted_drop_others(struct work *w, struct image *img);

/* ---- queries that contain parts of the statement ---- */

/* For sql_copy(): parameters keep the types that the application gave them. */
void inserted_binds_init(struct work *w, struct sql_binds *binds);
/* Appends `before` and a span of the statement. A failure becomes the buffer's error. */
void inserted_put_span(const struct work *w, struct buf *sql,
		       struct sql_binds *binds, const char *before,
		       struct sql_span span);
/* Append "SELECT image FROM table WHERE ". */
void inserted_put_select(struct work *w, struct buf *sql);
/* Fill in the text and the parameters of *out. E_NOMEM, E_INVALID. */
MUST_CHECK int inserted_bind(struct work *w, const struct buf *sql,
			     const struct sql_binds *binds,
			     struct db_stmt *out);
/* Run a query whose columns are those of an image. `binds` is NULL without parameters. */
MUST_CHECK int inserted_query(struct work *w, const struct buf *sql,
			      const struct sql_binds *binds, struct image *img);

#endif

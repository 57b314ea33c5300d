#ifndef RM_AGENT_BARRIER_BARRIER_SQL_H
#define RM_AGENT_BARRIER_BARRIER_SQL_H

/*
 * The barrier's SQL, and which names may go into it.
 *
 * Rules
 * -----
 *  - A table's name is written into the SQL as it is, so it passes
 *    barrier_table_ok() first. Everything else is a parameter.
 *  - Errors stick in the buffer.
 */

#include "base/buf.h"
#include "base/dialect.h"

#include <treaty/barrier.h>

/* "name" or "schema.name" of letters, digits and underscores. */
bool barrier_table_ok(const char *table);

/* OK, or E_INVALID with *why: a text that says what is wrong. */
MUST_CHECK int barrier_check(const struct treaty_barrier *b, const char **why);
MUST_CHECK int barrier_check_content(const struct treaty_barrier *b,
				     const char *digest, const char **why);

/* The operation that `op` undoes, or NULL. */
const char *barrier_origin(const char *op);

/* Six parameters: trans_type, gid, branch_id, op, barrier_id, reason. A row
 * that is there already is no error and 0 rows. */
void barrier_sql_insert(struct buf *out, enum dialect d, const char *table);

/* The reason and trans_type by gid, branch_id, op, barrier_id, as it is now and not as it was
 * in the transaction's snapshot. */
void barrier_sql_reason(struct buf *out, enum dialect d, const char *table);

void barrier_sql_purge(struct buf *out, enum dialect d, const char *table,
		       uint64_t older_than_s, uint32_t rows_max);

/* Returns a row if the table is where CREATE TABLE would put it. */
void barrier_sql_exists(struct buf *out, enum dialect d, const char *table);

/* The i-th statement that creates the table; false if there are no more. */
bool barrier_sql_create(struct buf *out, enum dialect d, const char *table,
			unsigned i);

/* ---- a call's statements, merged ---- */

/* The rows that a call touches beside its own. */
struct barrier_rows {
	const char
		*before; /* the op of the row that it inserts first, or NULL */
	bool tried;      /* it then makes sure of the try's row */
};

/* Takes the advisory lock for the key $1. The format's argument is the table. */
#define BARRIER_CLAIM_PG                                                       \
	"pg_try_advisory_xact_lock(hashtextextended($1, to_regclass('%s')::oid::bigint)) IS NOT FALSE"

/* PostgreSQL: inserts the rows if it gets that lock, and returns the op of each new one.
 * The parameters are the key, trans_type, gid, branch_id, barrier_id and op. */
void barrier_sql_insert_claimed(struct buf *out, const char *table,
				const struct barrier_rows *rows);

/* MySQL: whether the values mean the same between quotes in every sql_mode and encoding. */
bool barrier_can_inline(const struct treaty_barrier *b);
/* With `before`, it inserts both rows or fails. Without, it ignores a duplicate. */
void barrier_sql_insert_inline(struct buf *out, const char *table,
			       const struct treaty_barrier *b,
			       const char *before);
void barrier_sql_find_try_inline(struct buf *out, const char *table,
				 const struct treaty_barrier *b);

#endif

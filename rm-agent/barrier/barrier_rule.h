#ifndef RM_AGENT_BARRIER_BARRIER_RULE_H
#define RM_AGENT_BARRIER_BARRIER_RULE_H

/*
 * The barrier on a neutral connection. Contracts and codes are those of
 * <treaty/barrier.h>; arguments are checked by the caller. Every failure has
 * set the text of treaty_last_error().
 */

#include "rm-agent/db/db.h"

#include <treaty/barrier.h>

/* OK if a local transaction is open (or, on MySQL without autocommit, opens
 * by itself). */
MUST_CHECK int barrier_need_transaction(struct db *db);
MUST_CHECK int barrier_call(struct db *db, const struct treaty_barrier *b,
			    enum treaty_barrier_verdict *verdict);
MUST_CHECK int barrier_call_tried(struct db *db, const struct treaty_barrier *b,
				  enum treaty_barrier_verdict *verdict);
MUST_CHECK int barrier_content(struct db *db, const struct treaty_barrier *b,
			       const char *digest,
			       enum treaty_barrier_verdict *verdict);
/* `first` runs at the beginning of the same transaction; NULL: nothing. */
MUST_CHECK int barrier_query(struct db *db, const struct treaty_barrier *b,
			     const char *first, enum treaty_prepared *out);
MUST_CHECK int barrier_create(struct db *db, const char *table);
MUST_CHECK int barrier_purge(struct db *db, const char *table,
			     uint64_t older_than_s, uint32_t rows_max,
			     uint64_t *n);

/* The verdict after an insert has found the row of `op` taken. E_CONFLICT: there is none. */
MUST_CHECK int barrier_taken(struct db *db, const struct treaty_barrier *b,
			     const char *op,
			     enum treaty_barrier_verdict *verdict);
/* Fails with E_NOTFOUND, for a confirm without a try. */
int barrier_fail_untried(const struct treaty_barrier *b);

#endif

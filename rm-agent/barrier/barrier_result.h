#ifndef RM_AGENT_BARRIER_BARRIER_RESULT_H
#define RM_AGENT_BARRIER_BARRIER_RESULT_H

/*
 * The table of a barrier's results. Operations without a result need no such
 * table, so if it is missing or not granted, only a store fails.
 *
 * Contracts and codes are those of <treaty/barrier.h>. The caller checks the
 * arguments. `table` names the barrier table; NULL is "barrier".
 */

#include "rm-agent/db/db.h"

#include <treaty/barrier.h>

MUST_CHECK int barrier_result_store(struct db *db,
				    const struct treaty_barrier *b,
				    const char *json);
/* *json is from mem_heap, or NULL if no result is stored. */
MUST_CHECK int barrier_result_load(struct db *db,
				   const struct treaty_barrier *b, char **json);

/* Looks in the catalog for a barrier table or a result table, by its full name. DDL for
 * an existing table would wait for open work, and block all other work meanwhile. */
MUST_CHECK int barrier_table_exists(struct db *db, const char *name,
				    bool *exists);

void barrier_result_create(struct db *db, const char *table);
void barrier_result_purge(struct db *db, const char *table,
			  uint64_t older_than_s, uint32_t rows_max);

#endif

#ifndef RM_AGENT_AT_RESOURCE_MIGRATION_H
#define RM_AGENT_AT_RESOURCE_MIGRATION_H

/*
 * Adapts a decoded undo record to schema changes made since phase one, so that its images
 * are those that the branch would have taken on today's table. Pure.
 *
 *   widened column   its values are converted; see text/widening.h
 *   other new type   left out if the branch only updated other columns
 *   renamed column   a new name with the old place and type is followed. Unless the catalog
 *                    proves the rename, an operator must confirm it
 *   missing column   left out if the branch did not update it. If the undo needs whole
 *                    rows, nothing may suggest that it lives on under another name
 *   added column     ignored, unless a deleted row cannot be inserted without it
 *
 * Any other difference stays in the record, and plan_new() refuses it.
 */

#include "rm-agent/db/catalog.h"
#include "undo/record.h"

/*
 * Adapts record->tables[table] and its images, and sets *adapted if that changed them.
 * `repairs`: an operator's resolution may insert rows that the branch only updated.
 * *doubt is set, as for plan_doubt_table(), if that rests on an unproven rename.
 * E_UNSUPPORTED: a column may have been renamed; *why says so. E_NOMEM. After a failure
 * the record is unusable.
 */
MUST_CHECK int migration_adapt(struct record *record, size_t table,
			       const struct catalog_table *now, bool repairs,
			       bool *adapted, const char **doubt,
			       struct buf *why);

/* Removes the tables without items that ROLLBACK TO SAVEPOINT leaves in a record. */
void migration_prune_tables(struct record *record);

#endif

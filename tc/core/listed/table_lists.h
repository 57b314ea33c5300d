#ifndef TC_CORE_LISTED_TABLE_LISTS_H
#define TC_CORE_LISTED_TABLE_LISTS_H

/*
 * The stored lists of tables, one for each resource that has one. base/wire/listed_tables.h has
 * the rules.
 *
 * A list is a meta row with an id from TABLE_LIST_ROWS up. Its body is tagged, version 1:
 * 1 the list's version, 2 the resource, 3 the database's name, 4 the names.
 */

#include "tc/core/model.h"

#define TABLE_LIST_ROWS (UINT64_C(1) << 58)

static inline bool table_list_is_row(const struct row *row)
{
	return row->id >> 58 == 1;
}

MUST_CHECK int handle_table_list(struct core *c, const struct request *rq);
/* E_CORRUPT, E_VERSION, E_NOMEM. */
MUST_CHECK int table_list_load(struct core *c, const struct row *row);
void table_lists_free(struct core *c);

/* Why the branch may not have its keys, in the step's arena; NULL if it may. */
const char *table_lists_refusal(struct core *c, const struct request *rq);

#endif

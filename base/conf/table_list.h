#ifndef BASE_CONF_TABLE_LIST_H
#define BASE_CONF_TABLE_LIST_H

/*
 * Settings that list tables or their columns, such as version_columns.
 */

#include "base/base.h"

/* Whether a setting names the table as "name", "schema.name" or "*", followed by ".column"
 * unless `column` is empty. */
bool table_list_has(const char *list, struct bytes schema, struct bytes name,
		    struct bytes column);

#endif

#ifndef TC_CLI_REPAIR_REVERT_COLUMNS_H
#define TC_CLI_REPAIR_REVERT_COLUMNS_H

/*
 * The column list of tx resolve --give-back=COLUMN,…. It selects among the values that the
 * agent proposed. The resolution carries those values, so no agent needs to know the list.
 */

#include "base/buf.h"

#include <cjson/cJSON.h>

/*
 * Replaces "back" in each row of the difference with the listed columns. A name is COLUMN
 * or TABLE.COLUMN. E_INVALID, explained in *why: a name matches no column that the branch
 * changed, or one that cannot be reverted. After an error, discard the difference.
 */
MUST_CHECK int revert_columns_select(cJSON *difference, const char *list,
				     struct buf *why);

#endif

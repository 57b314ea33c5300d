#ifndef RM_AGENT_AT_TEXT_WIDENING_H
#define RM_AGENT_AT_TEXT_WIDENING_H

/*
 * Lossless changes of a column's type, such as int to bigint. Pure.
 */

#include "undo/table.h"

/*
 * Converts a value of the column `from` to the text that the driver reads after the
 * column was altered to `to`. The result borrows `value` or lives in the arena.
 * E_UNSUPPORTED: the conversion is not known to keep this value. E_NOMEM.
 */
MUST_CHECK int widening_convert(enum dialect dialect, const struct column *from,
				const struct column *to, struct value value,
				struct arena *arena, struct value *out);

#endif

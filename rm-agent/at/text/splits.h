#ifndef RM_AGENT_AT_TEXT_SPLITS_H
#define RM_AGENT_AT_TEXT_SPLITS_H

/*
 * Lists the ways to cut a text into a given number of parts at a separator. A server's error joins
 * the values of a duplicate key without quoting, so each way may be the right one.
 *
 * Pure.
 */

#include "base/arena.h"

#define SPLITS_MAX 128

struct splits {
	struct bytes *parts; /* borrowed from the text; split after split */
	size_t n;
};

/* E_INVALID: there is no way. E_LIMIT: there are more than SPLITS_MAX. E_NOMEM. */
MUST_CHECK int splits_find(struct splits *out, struct arena *arena,
			   struct bytes text, const char *separator,
			   size_t n_parts);

#endif

#ifndef TC_DOOR_UNLISTED_H
#define TC_DOOR_UNLISTED_H

/*
 * Remembers participants that have sent a receipt although none was required: they are declared
 * to give none, or their work was stored by version 0.9.0. They belong in receipt_targets.
 *
 * It keeps the last URL of each of the latest origins, in memory only. A zeroed one is empty.
 */

#include "base/json.h"
#include "tc/door/allow_list.h"

#define UNLISTED_MAX 32

struct unlisted {
	struct url urls[UNLISTED_MAX]; /* views of .texts */
	uint8_t texts[UNLISTED_MAX][URL_LEN_MAX];
	size_t n_added;
};

void unlisted_note(struct unlisted *u, const struct url *url);
/* Adds an array of the origins that the list still leaves out. `u` may be NULL. */
void unlisted_put_json(struct json *j, const char *member,
		       const struct unlisted *u, const struct allow_list *list,
		       struct arena *arena);

#endif

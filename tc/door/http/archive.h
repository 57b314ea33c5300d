#ifndef TC_DOOR_HTTP_ARCHIVE_H
#define TC_DOOR_HTTP_ARCHIVE_H

/*
 * Reads the summary of a completed transaction (struct archive .summary) for the API.
 *
 * Inside of the http door only.
 */

#include "tc/door/http/api.h"

/* Its branches, each as one would look that is finished; what is not kept is
 * empty. The views last as long as the arena. OK or E_NOMEM. */
MUST_CHECK int archive_branches(const struct archive *gtx, struct arena *arena,
				void (*each)(void *ctx, struct branch_view),
				void *ctx);

/* A member of its summary, as JSON; "null" if there is none. */
struct bytes archive_member(const struct archive *gtx, const char *name);

/* Its owner_hash(). OK or E_NOMEM. */
MUST_CHECK int archive_owner(const struct archive *gtx, struct arena *arena,
			     uint64_t *out);

#endif

#ifndef TC_DOOR_HTTP_ARCHIVE_H
#define TC_DOOR_HTTP_ARCHIVE_H

/*
 * Finished transactions, as the archive keeps them: which of them are meant,
 * and what stands in the document of each (struct archive .summary).
 *
 * Inside of the http door only.
 */

#include "tc/core/parts/match.h"
#include "tc/door/http/api.h"

/* Its business key may stand in `room`: check buf_error(). */
struct match_subject archive_subject(const struct archive *gtx,
				     struct buf *room);
/* For a filter that filter_only_unfinished() accepts. `room` is scratch space: check
 * buf_error(). */
bool archive_fits(const struct gtx_filter *f, const struct archive *gtx,
		  struct buf *room);

/* Its branches, each as one would look that is finished; what is not kept is
 * empty. The views last as long as the arena. OK or E_NOMEM. */
MUST_CHECK int archive_branches(const struct archive *gtx, struct arena *arena,
				void (*each)(void *ctx, struct branch_view),
				void *ctx);

/* A member of its summary, as JSON; "null" if there is none. */
struct bytes archive_member(const struct archive *gtx, const char *name);

#endif

#ifndef TC_DOOR_HTTP_ROUTE_AGENT_H
#define TC_DOOR_HTTP_ROUTE_AGENT_H

/*
 * Who is connected, as the core and as the agents' door know it.
 *
 * Inside of the http door only.
 */

#include "tc/door/http/api.h"

struct agent_row {
	struct peer_view peer;
	struct agent_view agent; /* .peer 0: the door knows nothing of it */
	struct bytes origin;     /* scratch of the list, for sorting */
};

struct agent_rows {
	struct arena *arena;
	struct agent_row *rows; /* by peer */
	size_t n, cap;
	bool failed;
};

/* All of them, in the arena; views borrow from the core and the door. OK or
 * E_NOMEM. */
MUST_CHECK int agent_rows_read(struct agent_rows *out,
			       const struct http_api *api, struct arena *arena);

/* The connected instance of this application; NULL: none. Instance names are
 * unique only within an application. */
const struct agent_row *agent_rows_find(const struct agent_rows *rows,
					struct bytes application,
					struct bytes instance);

#endif

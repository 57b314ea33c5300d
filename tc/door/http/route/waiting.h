#ifndef TC_DOOR_HTTP_ROUTE_WAITING_H
#define TC_DOOR_HTTP_ROUTE_WAITING_H

/*
 * How many decided transactions wait for each resource.
 *
 * Inside of the http door only.
 */

#include "tc/door/http/api.h"

struct waiting {
	struct arena *arena;
	struct resource_view *
		rows; /* by name; those that are waited for, or lack an agent */
	size_t n, cap;
	bool failed;
};

/* In the arena; views borrow from the core. OK or E_NOMEM. */
MUST_CHECK int waiting_read(struct waiting *out, const struct http_api *api,
			    struct arena *arena);

/* For this one. */
size_t waiting_for(const struct waiting *w, struct bytes resource);

/* What is waited for, and nobody who is connected has: a list of objects. */
void waiting_put_missing(struct json *j, const char *key,
			 const struct waiting *w);
/* The same, and what lacks an agent though nothing waits yet; with the last agent. */
void waiting_put_unserved(struct json *j, const char *key,
			  const struct waiting *w);

#endif

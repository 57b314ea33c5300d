#ifndef TC_DOOR_HTTP_BASE_PATH_H
#define TC_DOOR_HTTP_BASE_PATH_H

/*
 * The setting http_base_path: the path below which a reverse proxy serves Treaty.
 *
 * Every route is served both below that path and at the root. So the proxy may strip the path
 * or keep it, and probes and services that connect directly need no change.
 *
 * Pure. A base path is empty, or has a leading and no trailing slash.
 */

#include "base/arena.h"
#include "tc/console/console.h"

/* NULL, or the end of the sentence "the path …". */
const char *base_path_problem(struct bytes base);

/* The request target without the base path, if it begins with that. .data is NULL without memory. */
struct bytes base_path_strip(struct arena *arena, struct bytes base,
			     struct bytes target);

/* A copy of the console's page whose URLs begin with the base path. NULL without memory. */
const struct console_file *base_path_page(struct arena *arena,
					  struct bytes base,
					  const struct console_file *page);

#endif

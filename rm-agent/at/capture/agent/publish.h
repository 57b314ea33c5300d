#ifndef RM_AGENT_AT_CAPTURE_AGENT_PUBLISH_H
#define RM_AGENT_AT_CAPTURE_AGENT_PUBLISH_H

/*
 * Stores the database's identity in treaty_at.server, for clients that register their
 * branches over HTTP. They cannot tell a copy from a failover; an agent can.
 */

#include "base/base.h"

struct at_resource;

/* Only the resource's own thread calls it. It asks the server only if the identity has
 * changed, or with `again`. Codes as db_open() and db_exec(). */
MUST_CHECK int capture_publish(struct at_resource *r, bool again);

#endif

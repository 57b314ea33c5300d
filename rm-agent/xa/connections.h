#ifndef RM_AGENT_XA_CONNECTIONS_H
#define RM_AGENT_XA_CONNECTIONS_H

/*
 * Finds an XA connection by the client library's handle.
 */

#include "base/base.h"

struct treaty_xa;

/* E_NOMEM. */
MUST_CHECK int xa_connection_keep(struct treaty_xa *xa);
void xa_connection_forget(struct treaty_xa *xa);
/* Whether the handle is that of an XA connection between the start and the end of a branch. */
bool xa_connection_has_branch(const void *native);

#endif

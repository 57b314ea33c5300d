#ifndef RM_AGENT_XA_STAND_IN_H
#define RM_AGENT_XA_STAND_IN_H

/*
 * Lets `treaty agent` and the proxy finish the XA branches of a program that has gone.
 *
 *  - treatyd sends such a command only while the branch's application has no agent.
 *  - A program may only be cut off from treatyd. So a branch is left alone while the session
 *    that began it lives, and that session is never ended. A branch that names no such session,
 *    as behind a pooler, is left to the program or to an operator.
 *  - The XA resource is not offered, and each command opens its own connection. A database
 *    without XA costs nothing, and a missing right becomes the branch's error.
 */

#include "rm-agent/agent.h"

/* `database` is the id of an AT resource of the handle, and `dsn` leads to it. Both are
 * copied. Codes as agent_resource_add(). */
MUST_CHECK int xa_stand_in(struct treaty *t, const char *database,
			   const char *dsn);

#endif

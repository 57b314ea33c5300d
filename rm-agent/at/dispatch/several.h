#ifndef RM_AGENT_AT_DISPATCH_SEVERAL_H
#define RM_AGENT_AT_DISPATCH_SEVERAL_H

/*
 * Several statements in one text, as PQexec() takes them: they run one after
 * another up to the first that fails, and the last result is the call's. Outside
 * of a transaction they are one of their own. MySQL's are not: each is committed
 * by itself and has a result.
 */

#include "rm-agent/at/dispatch/engine.h"
#include "sqlparse/sql.h"

/* One statement of the engine's own in place of the application's text. `sql`
 * must not be a part of a script. */
MUST_CHECK int several_run_one(struct treaty_at *at, struct at_run *run,
			       struct bytes sql);

/* The script may be freed meanwhile. Codes as at_run_statement(). */
MUST_CHECK int several_run(struct treaty_at *at, struct at_run *run,
			   const struct sql_script *script);

/* False if several_run() would refuse the text. */
bool several_can_run(struct treaty_at *at, const struct at_run *run,
		     const struct sql_script *script);

#endif

#ifndef PROXY_DEV_DATABASES_H
#define PROXY_DEV_DATABASES_H

/*
 * What `treaty dev` checks in the databases: their schemas, and leftover undo records.
 */

#include "proxy/dev/coordinator.h"

/* Logs a warning for each table that AT cannot protect, and each missing privilege.
 * Sets captured[i] if database i has capture. */
void dev_check_schemas(const struct proxy *p, bool *captured);

/*
 * Deletes the undo records of committed transactions. Errors come with *why:
 * E_DENIED   only records of another coordinator remain
 * E_STATE    a record of this coordinator remains
 * E_IO       a database could not be read
 */
MUST_CHECK int dev_sweep_databases(const struct proxy *p,
				   const struct dev_coordinator *c,
				   struct buf *why);

#endif

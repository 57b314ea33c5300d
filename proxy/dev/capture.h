#ifndef PROXY_DEV_CAPTURE_H
#define PROXY_DEV_CAPTURE_H

/*
 * The databases of `treaty dev` that have capture. The proxy's agent runs their phase two,
 * so the command may also connect to them directly.
 */

#include "proxy/dev/coordinator.h"
#include "rm-agent/db/db.h"

/* Whether the settings have version_columns, data_columns or safe_tables. */
bool dev_capture_has_declarations(const struct proxy_config *config);

/* Runs `treaty at install` on each PostgreSQL database that lacks capture. `only_new`
 * skips those that may hold another coordinator's records. A database that has capture
 * gets the declarations, also with --capture=no. Errors come with *why. */
MUST_CHECK int dev_capture_install(const struct proxy *p,
				   const struct dev_coordinator *c,
				   bool only_new, struct buf *why);

/* Whether the database has capture. If so, logs its problems, and waits until it accepts
 * the branches of direct clients. */
bool dev_capture_prepare(struct db *db, const char *name);

/* Appends an xid that has undecided rows under capture, if there is one. Codes as db_exec(). */
MUST_CHECK int dev_capture_find_undecided(struct db *db, struct buf *xid);

/* The URL of the server itself. It names hosts and ports, because PGHOST leads to the proxy. */
void dev_put_direct_url(struct buf *out, const struct database_url *url,
			bool with_password, bool strict);

#endif

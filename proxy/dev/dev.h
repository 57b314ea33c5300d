#ifndef PROXY_DEV_DEV_H
#define PROXY_DEV_DEV_H

/*
 * `treaty dev`: a private treatyd and a strict proxy around a developer's command. The
 * proxy's agent also serves clients that connect directly to a database with capture.
 *
 * Only its coordinator's store can resolve an undo record, and until then the record keeps
 * every other coordinator from the database. So a throw-away store is deleted only when it
 * has no active transaction and the databases have none of its records. Its path follows
 * from the databases, so that the next run finds and recovers it, also after SIGKILL.
 */

#include "proxy/proxy.h"

/* Returns the exit status. A last message for the user, if any, is in *why. The
 * process must not have started a thread yet. */
int dev_run(struct proxy *p, struct buf *why);

/* A log sink that prints "treaty dev: MESSAGE: FIELDS". */
void dev_print_log_line(void *ctx, const char *line, size_t len);

#endif

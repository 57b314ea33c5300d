#ifndef PROXY_RUN_ENVIRONMENT_H
#define PROXY_RUN_ENVIRONMENT_H

/*
 * How the command of `treaty run` finds its databases: a private directory with a
 * Unix socket for each server and the clients' password and option files, and the
 * environment variables that point there.
 */

#include "proxy/proxy.h"

struct run_directory {
	char path[32]; /* "" until it exists */
};

/* Makes the directory (mode 0700) and its files, and gives the proxy one listener
 * for each upstream, not yet open. E_IO, E_NOMEM with *why. */
MUST_CHECK int run_directory_make(struct run_directory *d, struct proxy *p,
				  struct buf *why);
void run_directory_remove(struct run_directory *d);

/* Sets the variables in this process, which is the forked child. E_NOMEM. */
MUST_CHECK int run_environment_set(const struct run_directory *d,
				   const struct proxy *p, const char *xid);

#endif

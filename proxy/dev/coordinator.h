#ifndef PROXY_DEV_COORDINATOR_H
#define PROXY_DEV_COORDINATOR_H

/*
 * The treatyd of `treaty dev` and its data directory. The HTTP API is reached through the
 * program `treaty`, which keeps an HTTP client out of the production proxy.
 */

#include "proxy/run/environment.h"

#include <stdio.h>

/* Texts live in the configuration's arena. */
struct dev_coordinator {
	struct proxy_config *config;
	struct run_directory
		directory; /* its path is set while we hold the lock */
	int lock;
	bool resumed;     /* the store is from an earlier run */
	const char *name; /* the prefix of its xids */
	const char *http, *token, *password;
	pid_t pid; /* 0: not running */
	FILE *log;
	pthread_t log_thread;
};

/* Locks the directory, starts treatyd, and sets the proxy's coordinator and key_file.
 * *c must be zeroed, and needs dev_coordinator_stop() in any case. Errors come with *why. */
MUST_CHECK int dev_coordinator_start(struct dev_coordinator *c, struct proxy *p,
				     struct buf *why);
bool dev_coordinator_runs(struct dev_coordinator *c);
/* `discard`: also delete the directory, unless the user has named it. */
void dev_coordinator_stop(struct dev_coordinator *c, bool discard);

#define PASSWORD_FILE "console-password" /* also marks the directory as ours */

/* The path of a file in the directory. */
const char *dev_coordinator_file(const struct dev_coordinator *c,
				 const char *name);
/* The throw-away directory of the run that issued an xid, or NULL if there is none. */
const char *dev_coordinator_directory_of(const struct dev_coordinator *c,
					 const char *xid);

/* Runs `treaty WORDS…`, which end with NULL. *output becomes all that it prints.
 * E_IO if it fails. */
MUST_CHECK int dev_coordinator_call(const struct dev_coordinator *c,
				    const char *const *words,
				    struct buf *output);
/* The same for a command that connects to PostgreSQL. It gets libpq's variables. */
MUST_CHECK int dev_coordinator_call_libpq(const struct dev_coordinator *c,
					  const char *const *words,
					  struct buf *output);

#endif

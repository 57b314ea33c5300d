#ifndef PROXY_RUN_ENVIRONMENT_H
#define PROXY_RUN_ENVIRONMENT_H

/*
 * How the command of `treaty run` or `treaty dev` finds its databases: a listener for each
 * server, a private directory with the Unix sockets and the clients' password and option
 * files, and the environment variables that point there.
 */

#include "proxy/proxy.h"

struct run_directory {
	const char *path; /* NULL until it exists */
};

/* Makes the directory with mode 0700: anew at `path`, or in /tmp if that is NULL.
 * E_IO with *why, E_NOMEM. */
MUST_CHECK int run_directory_make(struct run_directory *d, struct proxy *p,
				  const char *path, struct buf *why);
/* Opens one listener for each upstream, and writes the clients' files. */
MUST_CHECK int run_directory_listen(const struct run_directory *d,
				    struct proxy *p, struct buf *why);
/* Replaces a file atomically, with mode 0600. Empties `text`. */
MUST_CHECK int run_directory_write(const struct run_directory *d,
				   const char *name, struct buf *text,
				   struct buf *why);
/* Removes the directory and its files, but no subdirectory. */
void run_directory_remove(struct run_directory *d);

/* The URL of a database through its listener. */
void run_put_url(struct buf *out, const struct run_directory *d,
		 const struct proxy *p, size_t database, bool with_password);

/* A list of variables has entries that end with NUL: "NAME=value", or "NAME" to unset
 * one. An empty entry ends the list. */
void run_put_variable(struct buf *list, const char *format, ...)
	PRINTF_LIKE(2, 3);
/* Appends the variables of the databases and of the pinned xid, and ends the list. */
void run_environment_put(struct buf *list, const struct run_directory *d,
			 const struct proxy *p);

#endif

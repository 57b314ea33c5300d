#ifndef DAEMON_SECRET_H
#define DAEMON_SECRET_H

/*
 * Passwords in files and in memory.
 */

#include "base/buf.h"

/* Appends the first line of a private file (base/os/secret_access.h). The caller
 * wipes `out`. E_IO, E_INVALID: *why says what to do. */
MUST_CHECK int secret_read_file(const char *path, struct buf *out,
				struct buf *why);

/* Turns off core dumps, and tracing by the user's other processes. */
void secret_hide_memory(void);

#endif

#ifndef TC_CLI_SECRET_H
#define TC_CLI_SECRET_H

/*
 * Passwords that are typed, and what is kept in files that nobody else reads.
 *
 * Rules
 * -----
 *  - A password is read from the terminal, without showing it, or from standard
 *    input if that is none, one a line; never from the command line, which
 *    everybody on the machine can see.
 */

#include "tc/cli/cli.h"

#define SECRET_MAX 1024

/* One line, into the arena. NULL after complaining. */
const char *read_password(struct cli *c, const char *prompt);
/* The same, twice the same if it is typed. */
const char *read_new_password(struct cli *c, const char *prompt);

/* Replace a file of mode 0600 as a whole, and make its folder. EXIT_OK, or
 * EXIT_FAILED after complaining. */
MUST_CHECK int write_private(struct cli *c, const char *path,
			     struct bytes text);

/* Writes and fsyncs. 0, or -1 with errno set. */
MUST_CHECK int write_all(int fd, struct bytes text);

#endif

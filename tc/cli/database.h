#ifndef TC_CLI_DATABASE_H
#define TC_CLI_DATABASE_H

/*
 * A service's database, which the user names on the command line.
 */

#include "rm-agent/db/db.h"
#include "tc/cli/cli.h"

/* `given` is a DSN, or @FILE with one; `what` names it in a complaint. EXIT_OK, or
 * another exit code after complaining. */
MUST_CHECK int database_open(struct cli *c, const char *given, const char *what,
			     struct db **out);
/* Only reads the DSN, into the arena. It complains of an unreadable file. */
MUST_CHECK int database_read_dsn(struct cli *c, const char *given,
				 const char **out);

#endif

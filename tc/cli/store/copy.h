#ifndef TC_CLI_STORE_COPY_H
#define TC_CLI_STORE_COPY_H

/* What `treaty store backup` and `restore` share with `treaty store copy`. */

#include "tc/cli/cli.h"
#include "tc/store/copy.h"

/* A URL; anything else is a data directory. */
bool is_database(const char *where);
/* Reads --password-file, which may be NULL. False after complaining. */
bool read_store_password(struct cli *c, const char *file,
			 const char **password);

/* A local store that prunes nothing, not loaded yet. With `any_state` it may be sealed or
 * incomplete. OK or E_NOMEM. */
MUST_CHECK int open_local_store(struct store **out, const char *path,
				bool any_state);

/* These two seal nothing. EXIT_OK, or anything else after complaining. */

/* Copies a remote store as it is now into a new file, while its coordinator goes on. */
MUST_CHECK int copy_from_snapshot(struct cli *c, const char *url,
				  const char *password, const char *path,
				  const char **coordinator);
/* Copies a file into an empty remote store. */
MUST_CHECK int copy_into_database(struct cli *c, const char *path,
				  const char *coordinator, const char *url,
				  const char *password);

#endif

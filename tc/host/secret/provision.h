#ifndef TC_HOST_SECRET_PROVISION_H
#define TC_HOST_SECRET_PROVISION_H

/*
 * Gives a new store its API tokens and application keys, from the files in
 * credentials_dir:
 *
 *   LABEL.SCOPE.token   an API token
 *   APPLICATION.key     a key file, as the application's agents read it
 *
 * Other files are skipped, so one mounted secret can hold passwords too.
 *
 * The files count only while the store has no user. Otherwise each restart or
 * failover would bring back a credential that an operator has revoked.
 */

#include "tc/door/door.h"

/* Adds the credentials that the store lacks to the next batch; none unless all
 * files are valid. E_IO, E_INVALID, E_NOMEM: *error names the file. */
MUST_CHECK int provision_store(const struct door_port *port, const char *dir,
			       struct buf *error);
/* Only validates the files. The same errors. */
MUST_CHECK int provision_check(const char *dir, struct buf *error);
/* For a store that has users: logs each file whose credential it lacks. */
void provision_warn_of_ignored(const struct door_port *port, const char *dir);

#endif

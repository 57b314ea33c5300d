#ifndef TC_HOST_BINDING_H
#define TC_HOST_BINDING_H

/*
 * Binds a data directory to its store (tc/store/identity.h), so that a lost or mistyped
 * setting `store` cannot start a second coordinator on other data. The file `store-id` has the
 * store's id, its generation, and where it was last.
 *
 * Rules
 * -----
 *  - A directory accepts its own store wherever that is, and any later copy of it.
 *  - A directory without the file takes the first store that passes all other checks.
 *  - Version 0.2.0 does not write the file. A directory that it used with a remote store has
 *    the file `seen`, whose epoch mark identifies that store.
 */

#include "tc/host/config.h"
#include "tc/host/data_dir.h"
#include "tc/store/identity.h"
#include "tc/store/remote/high_water.h"

struct binding {
	struct store_guard guard; /* for store_place.guard */
	const struct config *config;
	struct data_dir *dir;
	struct high_water
		*seen; /* the caller sets it, before the guard is used */
	/* private */
	uint64_t id, generation; /* the expected store; id 0: any */
	char location[STORE_LOCATION_MAX];
	bool remote; /* the file names a remote store */
};

/* Reads the binding, and checks the setting `store` against the files in the directory, which
 * need not exist or be locked. Changes nothing. E_INVALID, E_CORRUPT, E_IO, E_NOMEM; *error. */
MUST_CHECK int binding_open(struct binding *b, const struct config *config,
			    struct data_dir *dir, struct buf *error);

/* Binds the directory to the configured store. E_IO; *error. */
MUST_CHECK int binding_keep(struct binding *b,
			    const struct store_identity *identity,
			    struct buf *error);

#endif

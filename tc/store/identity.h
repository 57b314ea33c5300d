#ifndef TC_STORE_IDENTITY_H
#define TC_STORE_IDENTITY_H

/*
 * The identity of a store: which data it holds, which copy of that data it is, and whether a
 * coordinator may run on it. tc/host/binding.h ties a data directory to it.
 *
 * Rules
 * -----
 *  - A store draws its id when it is first loaded. Copies keep the id and get a later
 *    generation, so a node can tell a moved store from a foreign or an outdated one.
 *  - A store that is not active adds STORE_FORMAT_CLOSED to its format number. Version 0.2.0
 *    knows no identity, and then refuses it as a store of a later release.
 */

#include "base/buf.h"

#define STORE_FORMAT_CLOSED 1000
#define STORE_LOCATION_MAX  512

/* The values are stored. */
enum store_state {
	STORE_ACTIVE,
	STORE_INCOMPLETE, /* the target of a copy that is unfinished or was abandoned */
	STORE_SEALED, /* the source of a copy */
};

struct store_identity {
	uint64_t id;         /* 0: the store has none yet */
	uint64_t generation; /* 0, or when this copy was made (wall_ms) */
	enum store_state state;
	/* Of a sealed store: its copy. */
	uint64_t moved_generation;
	char moved_to[STORE_LOCATION_MAX];
};

/* A new, active identity. */
struct store_identity store_identity_draw(void);
/* The active identity for a copy of that store. */
struct store_identity store_identity_successor(const struct store_identity *of);

/* E_INVALID: no coordinator may run on this store; *error, which begins with `name`, says why
 * and what to do. */
MUST_CHECK int store_identity_check(const struct store_identity *identity,
				    const char *name, struct buf *error);

/* Adds STORE_FORMAT_CLOSED to a format if the state needs it, and removes it again. */
int64_t store_format_for(int64_t format, enum store_state state);
int64_t store_format_of(int64_t stored);

/* Writes a path or URL for people to read, cut to fit. Of a URL's parameters, which may be
 * secret, only `schema` is kept. */
void store_location(char out[STORE_LOCATION_MAX], struct bytes where);

/* A node's veto over a remote store. Both calls may set *error, and may come from any one
 * thread. */
struct store_guard {
	/* Is this the node's store? If the store has no identity, the guard may fill in the one
	 * that it should get. */
	int (*check)(struct store_guard *g, struct store_identity *identity,
		     struct buf *error);
	/* The store has passed this and every other check. */
	int (*bind)(struct store_guard *g,
		    const struct store_identity *identity, struct buf *error);
};

#endif

#ifndef TC_STORE_REMOTE_STORE_REMOTE_H
#define TC_STORE_REMOTE_STORE_REMOTE_H

/*
 * The remote store: tables on a PostgreSQL or MariaDB server, shared by a leader and its
 * standbys (store_group.h). tc/store/README.md has the design and the tables.
 *
 * The store does not fail while the database is down: the writer retries a batch that was
 * begun until the database is back. Only store_apply() and store_end() give up, after the
 * place's timeout, and then the store has failed.
 */

#include "tc/store/remote/store_group.h"
#include "tc/store/store.h"

struct store_remote_options {
	struct store_place place;
	/* From store_group_take(). 0: the load itself takes over from the current
	 * leader. */
	uint64_t epoch;
	const char *node; /* this node's name; copied */
	/* The same on all nodes; "": accept the stored name. Copied. */
	const char *coordinator;

	/* Only read it, as it is at the load, while its leader goes on: for store_copy().
	 * Takes no epoch, and accepts only empty batches. */
	bool snapshot;

	/* As in struct store_sqlite_options. */
	uint64_t window_ms;
	size_t archive_max;
	uint64_t archive_keep_ms;
	size_t history_max;
	size_t history_per_gtx_max;
	uint64_t history_keep_ms;
	size_t audit_max;
	uint64_t audit_keep_ms;
};

/* Does not connect; store_load() does. E_INVALID, E_NOMEM, or E_UNSUPPORTED if this build
 * lacks the driver; *error has the text. */
MUST_CHECK int store_remote_new(struct store **out, const struct mem *mem,
				const struct store_remote_options *options,
				struct buf *error);

#endif

#ifndef TC_STORE_REMOTE_STORE_REMOTE_H
#define TC_STORE_REMOTE_STORE_REMOTE_H

/*
 * A store that several machines reach: a database server, with a coordinator
 * that leads and others that wait (store_group.h).
 *
 * How it keeps its word
 * ---------------------
 *  - What a batch changes is one value (batch.h) in one row, written in one round
 *    trip and one transaction, by a thread of its own (remote_writer.h). It is refused
 *    as soon as another coordinator has taken over.
 *  - The tables take over the turns of window_ms together, by another thread
 *    (remote_checkpointer.h). A row that came and went in between never reaches them; most do.
 *  - A load is the rows of the tables, then the turns behind them.
 *  - It never fails because the database is away: a turn that was begun is given to
 *    it when it is back, however long that takes. store_apply() waits for as long
 *    as the place's time-out says; then the store has failed.
 *
 * In psql: SET search_path = treaty. Texts are bytes; encode(name, 'escape') shows
 * them.
 */

#include "tc/store/remote/store_group.h"
#include "tc/store/store.h"

struct store_remote_options {
	struct store_place place;
	/* As store_group_take() gave it. 0: the load takes over by itself, from
	 * whoever leads. */
	uint64_t epoch;
	bool lost;        /* an operator accepted that turns are gone */
	const char *node; /* who takes over; copied */
	/* All nodes have the same name; "": whichever there is. Copied. */
	const char *coordinator;

	/* As struct store_sqlite_options has them. */
	uint64_t window_ms;
	size_t archive_max;
	uint64_t archive_keep_ms;
	size_t history_max;
	size_t history_per_gtx_max;
	uint64_t history_keep_ms;
	size_t audit_max;
	uint64_t audit_keep_ms;
};

/* A store that has connected to nothing yet: store_load() does. E_INVALID, E_NOMEM,
 * E_UNSUPPORTED: this build has no such database; *error. */
MUST_CHECK int store_remote_new(struct store **out, const struct mem *mem,
				const struct store_remote_options *options,
				struct buf *error);

#endif

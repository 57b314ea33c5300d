#ifndef TC_STORE_REMOTE_REMOTE_CHECKPOINTER_H
#define TC_STORE_REMOTE_REMOTE_CHECKPOINTER_H

/*
 * The remote store's checkpoint (tc/store/checkpointer.h): writes a window to the tables
 * on a connection of its own, deletes its batches from treaty_turn, and prunes archive,
 * history and audit log.
 *
 * Rules
 * -----
 *  - A window takes one transaction, or several if it is large; the last one deletes the
 *    batches. Each is fenced by the epoch and idempotent, and recovery replays the
 *    remaining batches over whatever the tables already have of them.
 *  - A checkpoint retries until it succeeds, is fenced, or the store is closed.
 *  - A query reads the tables first and the windows later. It pins `behind` in between,
 *    so that it cannot miss a row that a checkpoint moves meanwhile.
 */

#include "tc/store/checkpointer.h"
#include "tc/store/keys.h"
#include "tc/store/remote/remote_group.h"
#include "tc/store/segment.h"

struct store_remote_options;

struct remote_checkpointer {
	struct checkpointer base;
	struct remote_link link;
	const struct store_remote_options *options;
	uint64_t epoch;

	/* under the lock */
	int pins[2];
	int side; /* which of them counts new pins */
	bool closing;

	/* the worker's */
	uint64_t checkpointed;    /* the tables are complete up to this batch */
	uint64_t top[ROW_TABLES]; /* the highest id that each table has had */
	uint64_t audit;           /* the last id of the audit log */
	bool counted; /* this connection made the counts below: see remote_sql.sweep */
	uint64_t n_archive, n_history, n_audit; /* upper bounds */
	/* Transactions that ended earlier have no archive row left, or no history. */
	uint64_t archive_from_ms, stories_from_ms;
	struct key_table *keys; /* the store's */
	uint64_t keys_added;    /* since they were last pruned */
	struct archive_index index;
	uint64_t
		indexed_batch; /* .index has the transactions up to this batch */
	uint64_t
		backfilled_to; /* .indexed_from, once a backfill's segments are stored */
	bool index_outdated; /* the archive was pruned since the index was */
};

/* E_NOMEM. */
MUST_CHECK int remote_checkpointer_init(
	struct remote_checkpointer *m, const struct remote_place *place,
	int stop_fd, const struct store_remote_options *options);
/* After recovery. E_NOMEM: no thread. */
MUST_CHECK int remote_checkpointer_start(struct remote_checkpointer *m,
					 uint64_t epoch, uint64_t checkpointed);
/* Call it after stop_fd has become readable. Accepts a zeroed one. */
void remote_checkpointer_fini(struct remote_checkpointer *m);

/* Unpin soon: a pin stalls the checkpoint. `side` is what the pin returned. */
int remote_checkpointer_pin(struct remote_checkpointer *m);
void remote_checkpointer_unpin(struct remote_checkpointer *m, int side);

/* remote_prune.c: deletes what exceeds the limits. Errors of remote_link_run(). */
MUST_CHECK int remote_checkpointer_prune(struct remote_checkpointer *m);
/* remote_keys.c: its part of that. */
MUST_CHECK int remote_prune_keys(struct remote_checkpointer *m);

/* ---- the search index (remote_index.c) ---- */

#define SEGMENT_COLUMNS 10

/* The statements that store the unwritten segments and stamp the newest one. */
struct remote_index_write {
	struct remote_column columns[SEGMENT_COLUMNS];
	struct remote_args put, stamp;
	struct remote_statement statements[2];
	size_t n;
};

/* Adds the transactions of `behind` to the index, unless it has them. E_NOMEM. */
MUST_CHECK int remote_index_window(struct remote_checkpointer *m);
/* E_NOMEM; call remote_index_write_fini() in either case. */
MUST_CHECK int remote_index_write_init(struct remote_index_write *w,
				       struct remote_checkpointer *m,
				       uint64_t batch, uint64_t indexed_from);
void remote_index_write_fini(struct remote_index_write *w);
/* After pruning: drops the segments of pruned transactions, and indexes some of those that
 * the index lacks. Errors of remote_link_run(). */
MUST_CHECK int remote_maintain_index(struct remote_checkpointer *m);

#endif

#ifndef TC_STORE_REMOTE_REMOTE_WRITER_H
#define TC_STORE_REMOTE_REMOTE_WRITER_H

/*
 * The log writer of a remote store: a worker that inserts batches into treaty_turn, one
 * at a time, so that the event loop never waits for the database.
 *
 * Each batch is written exactly once
 * ----------------------------------
 *  - One transaction advances the row of treaty_group from (epoch, n - 1) to (epoch, n)
 *    and inserts batch n. If that row has any other value, nothing changes.
 *  - If the response is lost, the writer sends the batch again on a new connection, for
 *    as long as it takes. Either that succeeds, or the row shows that the batch is there.
 *  - In the second case the batch counts only after one more commit: after a crash a
 *    database may show rows that no replica has yet. The same holds after a warning,
 *    which may mean that the wait for the replica was cancelled.
 *
 * The writer retries after every error of the database, known or not, unless the tables are
 * gone. It logs each new reason.
 *
 * Until the first batch comes the writer sends empty ones as heartbeats, so that a leader
 * keeps its lease during a long recovery.
 */

#include "tc/store/batch.h"
#include "tc/store/remote/remote_group.h"
#include "tc/store/worker.h"

struct remote_writer {
	struct remote_link link;
	struct store_worker
		worker; /* .fd is readable when the batch is written */
	struct store_job heartbeat, write;
	struct batch *batch;
	int rc; /* the first error; it is final */
	struct remote_state last;
};

/* A readable stop_fd aborts every call to the database. E_NOMEM: no thread. */
MUST_CHECK int remote_writer_start(struct remote_writer *w,
				   const struct remote_place *place,
				   int stop_fd,
				   const struct remote_state *last);
/* Call it after stop_fd has become readable. Accepts a zeroed writer. */
void remote_writer_stop(struct remote_writer *w);

/* The writer gives the batch the next number, and borrows it until the end. */
void remote_writer_begin(struct remote_writer *w, struct batch *batch);

/*
 * Waits for the batch. Except for the timeout, w->link has the text of an error.
 *
 * OK
 * E_TIMEOUT   the writer is still trying
 * E_STATE     another coordinator took over
 * E_CORRUPT   the store has lost batches
 * E_INVALID, E_VERSION   as in store_group.h
 * E_IO, E_CLOSED
 */
MUST_CHECK int remote_writer_end(struct remote_writer *w, uint64_t timeout_ms);

/* The value of treaty_turn.checksum. */
uint64_t remote_batch_checksum(uint64_t number, struct bytes body);

#endif

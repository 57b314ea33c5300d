#ifndef TC_STORE_REMOTE_REMOTE_WRITER_H
#define TC_STORE_REMOTE_REMOTE_WRITER_H

/*
 * A thread that gives turns to the database, one at a time, so that nobody else
 * ever waits for it.
 *
 *   remote_writer_begin(&w, batch);
 *   …                            until w.fd is readable, or as long as one likes
 *   rc = remote_writer_end(&w, …);    waits for the rest
 *
 * How a turn comes to be written exactly once
 * -------------------------------------------
 *  - It names its epoch and the turn before it: in one statement the group's row
 *    goes from the one to the other, and the turn is there. If the row is
 *    elsewhere nothing happens.
 *  - When the answer is lost the same turn is sent again, on a new session and for
 *    as long as it takes. Now it is written, or the row says that it was.
 *  - In the second case it counts only behind one more commit of our own: after a
 *    crash a database may show what no replica has yet. The same after a warning:
 *    somebody may have ended the wait for the replica.
 *
 * From its start to the first batch the thread writes empty turns: a leader that
 * loads for a minute is alive.
 */

#include "tc/store/batch.h"
#include "tc/store/remote/remote_group.h"

#include <pthread.h>

enum remote_writer_state {
	REMOTE_WRITER_LOADING,
	REMOTE_WRITER_IDLE,
	REMOTE_WRITER_WORK
};

struct remote_writer {
	struct remote_link link;
	int fd;       /* readable when the turn is written; -1: never started */
	bool pending; /* begun, and not ended */
	pthread_t thread;
	pthread_mutex_t lock;
	pthread_cond_t changed;
	/* under the lock */
	enum remote_writer_state state;
	bool stop;
	struct batch *batch;
	int rc;
	/* the thread's, and between two turns everybody's */
	struct remote_state last;
};

/* stop_fd is readable when everything is to end. E_NOMEM: no thread. */
MUST_CHECK int remote_writer_start(struct remote_writer *w,
				   const struct remote_place *place,
				   int stop_fd,
				   const struct remote_state *last);
/* After stop_fd became readable. Fine if it was never started. */
void remote_writer_stop(struct remote_writer *w);

/* The batch gets the number of the next turn, and is the thread's until the end. */
void remote_writer_begin(struct remote_writer *w, struct batch *batch);

/*
 * OK
 * E_TIMEOUT   not within that time; it goes on, and may be asked for again
 * E_STATE     another coordinator took over
 * E_CORRUPT   the store lost turns
 * E_IO, E_CLOSED
 * With a story in w->link, but for the time-out.
 */
MUST_CHECK int remote_writer_end(struct remote_writer *w, uint64_t timeout_ms);

/* The checksum of a turn as the table has it. */
uint64_t remote_batch_checksum(uint64_t number, struct bytes body);

#endif

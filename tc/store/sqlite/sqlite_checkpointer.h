#ifndef TC_STORE_SQLITE_SQLITE_CHECKPOINTER_H
#define TC_STORE_SQLITE_SQLITE_CHECKPOINTER_H

/*
 * The thread that writes batches into the tables, so that nobody who waits for
 * an answer waits for SQLite.
 *
 * Rules
 * -----
 *  - Two windows: `ahead` takes in new batches and is the caller's alone;
 *    `behind` is being written. They change places when the mover is idle.
 *  - The connection and `behind` belong to who holds the lock. The mover holds it
 *    while it works, but lets others in between two entries.
 *  - It takes its time (pace.h) until the next window is due. Not with one that
 *    is late already: the next would grow larger still.
 *  - What it can't write is final: mover_broken() from then on, and the store's
 *    error says why.
 *  - Without a thread (tests) everything is done by whoever hands it over.
 */

#include "tc/store/sqlite/pace.h"

#include <pthread.h>
#include <stdatomic.h>
#include <stdbool.h>
#include <stdint.h>

struct store_sqlite;

struct sqlite_checkpointer {
	bool threaded;
	pthread_t thread;
	pthread_mutex_t lock;
	pthread_cond_t work;   /* there is some, or it is over */
	pthread_cond_t done;   /* the mover is idle */
	pthread_cond_t passed; /* who wanted the lock has had it */
	atomic_int wanted;     /* by so many */
	atomic_bool busy;
	atomic_bool broken;
	struct pace pace;
	bool stop;
	int fault; /* why it is broken; 0: E_IO */
	uint64_t
		wall_ms; /* what is older than its time is dropped, too; 0: not */
};

/* 0, or an errno. */
int sqlite_checkpointer_start(struct store_sqlite *s);
/* Waits for what it is writing. Fine if it was never started. */
void sqlite_checkpointer_stop(struct store_sqlite *s);

/* Have the tables take over what `ahead` has; it is empty afterwards. Waits if
 * the mover is busy. SQLite's code, of the journal. */
int sqlite_hand_over(struct store_sqlite *s, uint64_t wall_ms);

/* To read the tables, and `behind`. */
void sqlite_lock(struct store_sqlite *s);
void sqlite_unlock(struct store_sqlite *s);

#endif

#ifndef TC_STORE_JOURNAL_SYNCER_H
#define TC_STORE_JOURNAL_SYNCER_H

/*
 * A thread that waits for the disk, so that whoever has other work need not.
 *
 *   syncer_begin(&s);
 *   …                        until s.fd is readable, or for as long as one likes
 *   rc = syncer_end(&s);     waits for the rest
 *
 * From begin to end the journal is the thread's.
 */

#include "tc/store/journal/journal.h"

#include <pthread.h>

enum syncer_state { SYNCER_IDLE, SYNCER_WORK, SYNCER_STOP };

struct syncer {
	struct journal *journal;
	int fd;       /* readable when the disk has it; -1: never started */
	bool pending; /* begun, and not ended */
	/* under the lock */
	pthread_t thread;
	pthread_mutex_t lock;
	pthread_cond_t changed;
	enum syncer_state state;
	int rc;
};

/* 0, or an errno; then .fd is -1. */
int syncer_start(struct syncer *s, struct journal *j);
/* Nothing is pending. Fine if it was never started. */
void syncer_stop(struct syncer *s);

void syncer_begin(struct syncer *s);
/* SQLite's code of the sync. */
int syncer_end(struct syncer *s);

#endif

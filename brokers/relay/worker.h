#ifndef RELAY_WORKER_H
#define RELAY_WORKER_H

/*
 * A thread that owns the connection to a broker, and how deliveries get to it:
 * given by any thread, which never waits, and taken by this one, which can wait
 * for them and for its connection in one poll().
 */

#include "base/buf.h"
#include "brokers/relay/inflight.h"

#include <pthread.h>

struct worker {
	pthread_t thread;
	pthread_mutex_t lock;
	struct list queue; /* locked */
	bool stop;         /* locked */
	int wake; /* readable when there is something to take, or to stop */
};

/* `work` runs with `ctx` until worker_take() is false. */
MUST_CHECK int worker_start(struct worker *w, void *(*work)(void *), void *ctx,
			    struct buf *why);
/* Wait for its end. Nobody may give it anything any more. */
void worker_stop(struct worker *w);

void worker_give(struct worker *w, struct inflight *p);
/* Have it look at what else has changed. */
void worker_wake(const struct worker *w);
/* Append to `to` what it was given. False: that was all, end. */
bool worker_take(struct worker *w, struct list *to);
/* Wait until then, until there is something to take, or until the time of one of
 * `waiting` is over. */
void worker_wait(const struct worker *w, const struct list *waiting,
		 uint64_t until_ms);

#endif

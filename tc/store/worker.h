#ifndef TC_STORE_WORKER_H
#define TC_STORE_WORKER_H

/*
 * A thread that runs blocking jobs one at a time, in the order of submission. Every
 * thread of the store is one of these.
 *
 *   store_worker_submit(&w, &job);
 *   …                                      other work, until w.fd is readable
 *   store_worker_collect(&w, &job, WORKER_FOREVER);
 *
 * Rules
 * -----
 *  - The caller embeds the job in a struct with its arguments and results. From submit
 *    until a wait returns true, those belong to the worker.
 *  - A worker that has not been started (a zeroed one) runs each job inside
 *    store_worker_submit(). Deterministic tests rely on that.
 *  - Any thread may submit and wait, but not during start or stop.
 */

#include "base/base.h"
#include "base/list.h"

#include <pthread.h>

#define WORKER_FOREVER UINT64_MAX

struct store_job {
	void (*run)(struct store_job *job);
	bool quiet; /* its completion does not make the worker's fd readable */
	/* private */
	struct list link;
	bool pending; /* queued or running */
	void (*discard)(struct store_job *job);
};

struct store_worker {
	bool started;
	int fd; /* if started: an eventfd that counts completed jobs */
	/* private */
	pthread_t thread;
	pthread_mutex_t lock;
	pthread_cond_t changed;
	struct list queue;
	struct store_job *running;
	bool stopping;
};

/* E_NOMEM: no thread or descriptor is available. */
MUST_CHECK int store_worker_start(struct store_worker *w);
/* Waits for the running job. Queued jobs are not run. */
void store_worker_stop(struct store_worker *w);

/* The job must not be pending. */
void store_worker_submit(struct store_worker *w, struct store_job *job);
/* True if the job is not pending, or completes within that time. 0 does not block. */
bool store_worker_wait(struct store_worker *w, const struct store_job *job,
		       uint64_t timeout_ms);
/* The same, and resets the fd. For a worker that gets one job at a time. */
bool store_worker_collect(struct store_worker *w, const struct store_job *job,
			  uint64_t timeout_ms);
/* Gives the job up without blocking. `discard` is called at once, or by the worker
 * after the job if that is running. */
void store_worker_cancel(struct store_worker *w, struct store_job *job,
			 void (*discard)(struct store_job *job));

/* For a running job: sleeps that long. Returns false at once when another job is
 * queued or the worker is being stopped. */
bool store_worker_sleep(struct store_worker *w, uint64_t ms);

#endif

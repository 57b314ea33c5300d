#include "tc/store/worker.h"

#include "base/os/clock.h"

#include <sys/eventfd.h>
#include <unistd.h>

static void *run_jobs(void *arg)
{
	struct store_worker *w = arg;

	(void)pthread_mutex_lock(&w->lock);
	while (!w->stopping) {
		struct store_job *job;

		if (list_empty(&w->queue)) {
			(void)pthread_cond_wait(&w->changed, &w->lock);
			continue;
		}
		job = CONTAINER_OF(w->queue.next, struct store_job, link);
		list_remove(&job->link);
		w->running = job;
		(void)pthread_mutex_unlock(&w->lock);
		job->run(job);
		(void)pthread_mutex_lock(&w->lock);
		w->running = NULL;
		job->pending = false;
		/* Under the lock, so that a collect cannot miss this count. */
		if (!job->quiet)
			(void)eventfd_write(w->fd, 1);
		if (job->discard)
			job->discard(job);
		(void)pthread_cond_broadcast(&w->changed);
	}
	(void)pthread_mutex_unlock(&w->lock);
	return NULL;
}

static void release(struct store_worker *w)
{
	(void)pthread_cond_destroy(&w->changed);
	(void)pthread_mutex_destroy(&w->lock);
	(void)close(w->fd);
	w->started = false;
}

int store_worker_start(struct store_worker *w)
{
	int fd = eventfd(0, EFD_CLOEXEC | EFD_NONBLOCK);

	if (fd < 0)
		return E_NOMEM;
	*w = (struct store_worker){ .started = true, .fd = fd };
	list_init(&w->queue);
	(void)pthread_mutex_init(&w->lock, NULL);
	clock_cond_init(&w->changed);
	if (pthread_create(&w->thread, NULL, run_jobs, w) == 0)
		return OK;
	release(w);
	return E_NOMEM;
}

void store_worker_stop(struct store_worker *w)
{
	if (!w->started)
		return;
	(void)pthread_mutex_lock(&w->lock);
	w->stopping = true;
	(void)pthread_cond_broadcast(&w->changed);
	(void)pthread_mutex_unlock(&w->lock);
	(void)pthread_join(w->thread, NULL);
	release(w);
}

void store_worker_submit(struct store_worker *w, struct store_job *job)
{
	if (!w->started) {
		job->run(job);
		return;
	}
	(void)pthread_mutex_lock(&w->lock);
	REQUIRE(!job->pending);
	job->pending = true;
	list_init(&job->link);
	list_append(&w->queue, &job->link);
	(void)pthread_cond_broadcast(&w->changed);
	(void)pthread_mutex_unlock(&w->lock);
}

static uint64_t deadline_us(uint64_t timeout_ms)
{
	return timeout_ms == WORKER_FOREVER ? WORKER_FOREVER
					    : clock_us() + timeout_ms * 1000;
}

/* With the lock. False: the deadline has passed. */
static bool await_change(struct store_worker *w, uint64_t until_us)
{
	const struct timespec until = clock_timespec_us(until_us);

	if (until_us == WORKER_FOREVER)
		return pthread_cond_wait(&w->changed, &w->lock) == 0;
	return pthread_cond_timedwait(&w->changed, &w->lock, &until) == 0;
}

bool store_worker_wait(struct store_worker *w, const struct store_job *job,
		       uint64_t timeout_ms)
{
	uint64_t until_us = deadline_us(timeout_ms);
	bool done;

	if (!w->started)
		return true;
	(void)pthread_mutex_lock(&w->lock);
	while (job->pending && timeout_ms > 0 && await_change(w, until_us))
		;
	done = !job->pending;
	(void)pthread_mutex_unlock(&w->lock);
	return done;
}

bool store_worker_collect(struct store_worker *w, const struct store_job *job,
			  uint64_t timeout_ms)
{
	bool done = store_worker_wait(w, job, timeout_ms);
	eventfd_t count;

	if (done && w->started)
		(void)eventfd_read(w->fd, &count);
	return done;
}

void store_worker_cancel(struct store_worker *w, struct store_job *job,
			 void (*discard)(struct store_job *job))
{
	bool running = false;

	if (w->started) {
		(void)pthread_mutex_lock(&w->lock);
		running = w->running == job;
		if (running)
			job->discard = discard;
		else if (job->pending)
			list_remove(&job->link);
		(void)pthread_mutex_unlock(&w->lock);
	}
	if (!running)
		discard(job);
}

bool store_worker_sleep(struct store_worker *w, uint64_t ms)
{
	uint64_t until_us = deadline_us(ms);
	bool undisturbed, early = true;

	(void)pthread_mutex_lock(&w->lock);
	while ((undisturbed = list_empty(&w->queue) && !w->stopping) && early)
		early = await_change(w, until_us);
	(void)pthread_mutex_unlock(&w->lock);
	return undisturbed;
}

#include "brokers/relay/worker.h"

#include "base/os/clock.h"

#include <errno.h>
#include <poll.h>
#include <sys/eventfd.h>
#include <unistd.h>

void worker_wake(const struct worker *w)
{
	const uint64_t one = 1;

	(void)!write(w->wake, &one, sizeof one);
}

int worker_start(struct worker *w, void *(*work)(void *), void *ctx,
		 struct buf *why)
{
	int error;

	list_init(&w->queue);
	w->stop = false;
	REQUIRE(pthread_mutex_init(&w->lock, NULL) == 0);
	w->wake = eventfd(0, EFD_CLOEXEC | EFD_NONBLOCK);
	error = w->wake < 0 ? errno
			    : pthread_create(&w->thread, NULL, work, ctx);
	if (error == 0)
		return OK;
	buf_printf(why, "no thread or descriptor: %s", strerror(error));
	if (w->wake >= 0)
		(void)close(w->wake);
	(void)pthread_mutex_destroy(&w->lock);
	return E_IO;
}

void worker_stop(struct worker *w)
{
	(void)pthread_mutex_lock(&w->lock);
	w->stop = true;
	(void)pthread_mutex_unlock(&w->lock);
	worker_wake(w);
	(void)pthread_join(w->thread, NULL);
	REQUIRE(list_empty(&w->queue));
	(void)close(w->wake);
	(void)pthread_mutex_destroy(&w->lock);
}

void worker_give(struct worker *w, struct inflight *p)
{
	bool was_empty;

	(void)pthread_mutex_lock(&w->lock);
	was_empty = list_empty(&w->queue);
	list_append(&w->queue, &p->link);
	(void)pthread_mutex_unlock(&w->lock);
	if (was_empty)
		worker_wake(w);
}

bool worker_take(struct worker *w, struct list *to)
{
	uint64_t count;
	bool stop;

	(void)!read(w->wake, &count, sizeof count);
	(void)pthread_mutex_lock(&w->lock);
	LIST_EACH(node, &w->queue) {
		list_remove(node);
		list_append(to, node);
	}
	stop = w->stop;
	(void)pthread_mutex_unlock(&w->lock);
	return !stop;
}

void worker_wait(const struct worker *w, const struct list *waiting,
		 uint64_t until_ms)
{
	struct pollfd fd = { .fd = w->wake, .events = POLLIN };
	uint64_t now = clock_ms();

	LIST_EACH(node, waiting) {
		const struct inflight *p =
			CONTAINER_OF(node, struct inflight, link);

		until_ms = p->due_ms < until_ms ? p->due_ms : until_ms;
	}
	if (now < until_ms)
		(void)poll(&fd, 1, (int)(until_ms - now));
}

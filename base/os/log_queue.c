#include "base/os/log_queue.h"

#include "base/buf.h"
#include "base/bytes.h"
#include "base/log.h"
#include "base/os/thread.h"

#include <errno.h>
#include <poll.h>
#include <stdlib.h>
#include <time.h>
#include <unistd.h>

#define EXIT_WAIT_MS 1000

static struct {
	pthread_mutex_t lock;
	pthread_cond_t filled, drained;
	struct buf waiting;
	uint64_t n_queued, n_written, n_dropped;
	bool is_stalled; /* a wait has run out, and lines are still unwritten */
	bool has_writer;
} queue = { .lock = PTHREAD_MUTEX_INITIALIZER,
	    .filled = PTHREAD_COND_INITIALIZER,
	    .drained = PTHREAD_COND_INITIALIZER };

static _Thread_local bool is_writer;

/* One write() for each line, so that those of processes that share a pipe do not mix. */
static void write_lines(struct bytes lines)
{
	while (lines.len > 0) {
		const uint8_t *end = memchr(lines.data, '\n', lines.len);
		const ssize_t n =
			write(STDERR_FILENO, lines.data,
			      end ? (size_t)(end + 1 - lines.data) : lines.len);
		struct pollfd writable = { STDERR_FILENO, POLLOUT, 0 };

		if (n > 0)
			lines = bytes_from(lines, (size_t)n);
		else if (errno != EAGAIN || poll(&writable, 1, -1) < 0)
			return;
	}
}

static void *run_writer(void *unused)
{
	uint64_t n_reported = 0;

	(void)unused;
	is_writer = true;
	for (;;) {
		uint64_t n_taken, n_dropped;
		struct buf taken;

		(void)pthread_mutex_lock(&queue.lock);
		while (queue.n_written == queue.n_queued)
			(void)pthread_cond_wait(&queue.filled, &queue.lock);
		taken = queue.waiting;
		n_taken = queue.n_queued;
		buf_init(&queue.waiting, &mem_heap);
		(void)pthread_mutex_unlock(&queue.lock);

		write_lines((struct bytes){ taken.data, taken.len });
		buf_fini(&taken);

		(void)pthread_mutex_lock(&queue.lock);
		queue.n_written = n_taken;
		queue.is_stalled &= queue.n_written < queue.n_queued;
		n_dropped = queue.is_stalled ? n_reported : queue.n_dropped;
		(void)pthread_cond_broadcast(&queue.drained);
		(void)pthread_mutex_unlock(&queue.lock);

		if (n_dropped > n_reported)
			LOG_ERROR(
				"log lines were dropped, because standard error was not read; check the log collector",
				LOG_U("lines", n_dropped - n_reported));
		n_reported = n_dropped;
	}
	return NULL;
}

/* With the lock. Waits for the lines that are queued now. */
static void await_written(long max_ms)
{
	const uint64_t n_wanted = queue.n_queued;
	struct timespec until;
	int rc = 0;

	(void)clock_gettime(CLOCK_MONOTONIC, &until);
	until.tv_nsec += max_ms % 1000 * 1000000;
	until.tv_sec += max_ms / 1000 + until.tv_nsec / 1000000000;
	until.tv_nsec %= 1000000000;
	while (rc == 0 && queue.n_written < n_wanted)
		rc = pthread_cond_clockwait(&queue.drained, &queue.lock,
					    CLOCK_MONOTONIC, &until);
	queue.is_stalled |= queue.n_written < n_wanted;
}

static void flush_at_exit(void)
{
	(void)pthread_mutex_lock(&queue.lock);
	await_written(EXIT_WAIT_MS);
	(void)pthread_mutex_unlock(&queue.lock);
}

/* With the lock. */
static bool start_writer(void)
{
	pthread_t thread;

	buf_init(&queue.waiting, &mem_heap);
	queue.has_writer = thread_start(&thread, run_writer, NULL) == 0;
	if (queue.has_writer) {
		(void)pthread_detach(thread);
		(void)atexit(flush_at_exit);
	}
	return queue.has_writer;
}

void log_queue_put(void *ctx, struct bytes line)
{
	bool fits;

	(void)ctx;
	(void)pthread_mutex_lock(&queue.lock);
	fits = (queue.has_writer || start_writer()) &&
	       queue.waiting.len < LOG_QUEUE_BYTES;
	if (fits)
		buf_put(&queue.waiting, line);
	if (fits && buf_error(&queue.waiting) == OK) {
		queue.n_queued++;
		(void)pthread_cond_signal(&queue.filled);
		if (!queue.is_stalled && !is_writer)
			await_written(LOG_QUEUE_WAIT_MS);
	} else {
		queue.waiting.error = OK;
		queue.n_dropped++;
	}
	(void)pthread_mutex_unlock(&queue.lock);
}

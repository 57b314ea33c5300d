#ifndef TC_STORE_REMOTE_REMOTE_READER_H
#define TC_STORE_REMOTE_REMOTE_READER_H

/*
 * A thread that asks the database, one question after another, so that nobody else
 * waits for it.
 *
 *   q = remote_reader_submit(&a, "reading …", sql, &number, 1);
 *   …                              until a.fd is readable, or as long as one likes
 *   if (remote_reader_answered(&a, q)) … q->rc, q->result …
 *   remote_reader_forget(&a, q);         also if the answer never came
 */

#include "base/list.h"
#include "tc/store/remote/remote_link.h"

#include <pthread.h>

#define REMOTE_NUMBERS_MAX 3

struct remote_query {
	struct list waits;       /* remote_reader.waiting */
	struct list behind;      /* for who asked */
	const char *doing, *sql; /* literals */
	uint64_t numbers[REMOTE_NUMBERS_MAX];
	size_t n;
	/* Once it is answered: errors of remote_link_run(), and their story. */
	int rc;
	struct remote_result result;
	struct buf error;
	/* under the asker's lock */
	bool answered, forgotten;
};

struct remote_reader {
	struct remote_link link; /* the thread's, once it runs */
	int fd; /* an eventfd, which counts answers; -1: it was never started */
	pthread_t thread;
	pthread_mutex_t lock;
	pthread_cond_t changed;
	/* under the lock */
	struct list waiting; /* questions */
	struct remote_query *now;
	bool stop;
};

void remote_reader_init(struct remote_reader *a,
			const struct remote_place *place, int stop_fd);
/* E_NOMEM: no thread. */
MUST_CHECK int remote_reader_start(struct remote_reader *a);
/* After the link's stop_fd became readable, and every question is forgotten. */
void remote_reader_fini(struct remote_reader *a);

/* NULL: no memory. */
struct remote_query *remote_reader_submit(struct remote_reader *a,
					  const char *doing, const char *sql,
					  const uint64_t numbers[], size_t n);
bool remote_reader_answered(struct remote_reader *a, struct remote_query *q);
/* The same, but wait for it that long. */
bool remote_reader_await(struct remote_reader *a, struct remote_query *q,
			 uint64_t ms);
void remote_reader_forget(struct remote_reader *a, struct remote_query *q);

#endif

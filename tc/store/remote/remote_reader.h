#ifndef TC_STORE_REMOTE_REMOTE_READER_H
#define TC_STORE_REMOTE_REMOTE_READER_H

/*
 * A thread that asks the database, one question after another, so that nobody else
 * waits for it.
 *
 *   q = farasker_ask(&a, "reading …", sql, &number, 1);
 *   …                              until a.fd is readable, or as long as one likes
 *   if (farasker_answered(&a, q)) … q->rc, q->result …
 *   farasker_forget(&a, q);         also if the answer never came
 */

#include "base/list.h"
#include "tc/store/remote/remote_link.h"

#include <pthread.h>

#define FAR_NUMBERS_MAX 3

struct far_question {
	struct list waits;       /* far_asker.waiting */
	struct list behind;      /* for who asked */
	const char *doing, *sql; /* literals */
	uint64_t numbers[FAR_NUMBERS_MAX];
	size_t n;
	/* Once it is answered: errors of farlink_run(), and their story. */
	int rc;
	struct far_result result;
	struct buf error;
	/* under the asker's lock */
	bool answered, forgotten;
};

struct far_asker {
	struct far_link link; /* the thread's, once it runs */
	int fd; /* an eventfd, which counts answers; -1: it was never started */
	pthread_t thread;
	pthread_mutex_t lock;
	pthread_cond_t changed;
	/* under the lock */
	struct list waiting; /* questions */
	struct far_question *now;
	bool stop;
};

void farasker_init(struct far_asker *a, const struct far_place *place,
		   int stop_fd);
/* E_NOMEM: no thread. */
MUST_CHECK int farasker_start(struct far_asker *a);
/* After the link's stop_fd became readable, and every question is forgotten. */
void farasker_fini(struct far_asker *a);

/* NULL: no memory. */
struct far_question *farasker_ask(struct far_asker *a, const char *doing,
				  const char *sql, const uint64_t numbers[],
				  size_t n);
bool farasker_answered(struct far_asker *a, struct far_question *q);
/* The same, but wait for it that long. */
bool farasker_await(struct far_asker *a, struct far_question *q, uint64_t ms);
void farasker_forget(struct far_asker *a, struct far_question *q);

#endif

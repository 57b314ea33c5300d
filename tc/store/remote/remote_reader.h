#ifndef TC_STORE_REMOTE_REMOTE_READER_H
#define TC_STORE_REMOTE_REMOTE_READER_H

/*
 * Runs read-only queries on a worker with its own connection, so that the event loop
 * never waits for them.
 *
 *   q = remote_reader_submit(&r, "reading …", sql, &number, 1);
 *   …                                    until r.worker.fd is readable
 *   if (remote_query_wait(q, 0)) … q->rc, q->result …
 *   remote_query_free(q);                also if no result has come
 */

#include "tc/store/remote/remote_link.h"
#include "tc/store/worker.h"

#define REMOTE_NUMBERS_MAX 3

struct remote_reader {
	struct remote_link link; /* the worker's, once that is started */
	struct store_worker worker;
};

struct remote_query {
	struct store_job job;
	struct remote_reader *reader;
	struct list link;        /* for the caller */
	const char *doing, *sql; /* literals */
	uint64_t numbers[REMOTE_NUMBERS_MAX];
	size_t n;
	/* Once it is complete: the outcome of remote_link_run(). */
	int rc;
	struct remote_result result;
	struct buf error;
};

/* For a job on the reader's worker: runs one query. Errors of remote_link_run(), whose text
 * is appended to *error; *out is empty then. */
int remote_reader_run(struct remote_reader *r, const char *doing,
		      const char *sql, const struct remote_args *args,
		      struct remote_result *out, struct buf *error);

/* NULL: out of memory. */
struct remote_query *remote_reader_submit(struct remote_reader *r,
					  const char *doing, const char *sql,
					  const uint64_t numbers[], size_t n);
/* True if it is complete within that time. */
bool remote_query_wait(const struct remote_query *q, uint64_t timeout_ms);
/* Does not block, even if the query is running. */
void remote_query_free(struct remote_query *q);

#endif

#ifndef TC_DOOR_HTTP_BULK_BULK_JOB_H
#define TC_DOOR_HTTP_BULK_BULK_JOB_H

/*
 * Bulk jobs: one operator action on every transaction that matches a filter. The event
 * loop owns them; route/job.c is their API, and record.h their stored form.
 *
 * A job first *counts*: it stores the matching transactions in chunks. Then it *runs*: it
 * applies the action to one chunk per loop iteration. A dry run does the same without
 * effect, and can then be started as a real job on exactly the transactions that it counted.
 *
 * Rules
 * -----
 *  - The rows of a chunk's actions and the row with their results go into one batch of the
 *    store. After a crash or takeover, each item is therefore either applied and has its
 *    result, or untouched and pending.
 *  - The next slice waits until the last one is durable. Results in memory are ahead of the
 *    store, so a response that shows them waits too (http_route.waits_for_store).
 *  - Real jobs run one after another, in the order in which they were started.
 *  - A job that is loaded while the store is on hold is cancelled: it comes from a backup,
 *    and may have gone on or been cancelled since.
 */

#include "base/list.h"
#include "tc/door/http/bulk/record.h"

#define BULK_ACTIVE_MAX 16 /* unfinished jobs, and as many dry runs */

struct bulk_chunk {
	struct bytes body; /* owned */
	uint64_t last;     /* the number of its last transaction */
	uint16_t count[BULK_OUTCOMES];
};

struct bulk_job {
	struct list node;
	struct bulk_head head; /* borrows from head_body */
	struct buf head_body;
	struct bulk_chunk *chunks;
	size_t n_chunks, chunks_cap;
	size_t bytes; /* of all chunks */
	uint64_t count[BULK_OUTCOMES];
	uint64_t counted, counted_through; /* the progress of counting */
};

struct bulk_jobs {
	const struct mem *mem;
	const struct door_port *port;
	struct list all; /* by id */
	uint64_t last_id;
	uint64_t due_ms;
	uint64_t rests_on;       /* door_kept().all after the last slice */
	struct arena arena;      /* of one slice */
	struct buf encoded;      /* likewise */
	struct bulk_items items; /* likewise */
};

/* ---- for the event loop ---- */

void bulk_jobs_init(struct bulk_jobs *jobs, const struct mem *mem,
		    const struct door_port *port);
void bulk_jobs_fini(struct bulk_jobs *jobs);
/* Takes a stored row, in any order. E_NOTFOUND: it is not a job's. E_NOMEM, E_CORRUPT or
 * E_VERSION. */
MUST_CHECK int bulk_jobs_load(struct bulk_jobs *jobs, const struct row *row);
/* Call it after the last row, when the core is ready. E_CORRUPT: a row is missing. */
MUST_CHECK int bulk_jobs_resume(struct bulk_jobs *jobs);
/* When bulk_jobs_work() has something to do; UINT64_MAX: not before the next request or
 * durable batch. */
uint64_t bulk_jobs_deadline(const struct bulk_jobs *jobs);
/* Does one slice of a job and one of a dry run, and drops one expired job. */
void bulk_jobs_work(struct bulk_jobs *jobs);

/* ---- for the routes; a change can also fail with E_NOMEM or E_CLOSED ---- */

struct bulk_job *bulk_jobs_find(struct bulk_jobs *jobs, uint64_t id);
/* Uses action, filter, limit, dry_run, actor and reason of `wanted`. E_LIMIT: too many are
 * unfinished. */
MUST_CHECK int bulk_job_create(struct bulk_jobs *jobs,
			       const struct bulk_head *wanted,
			       struct bulk_job **out);
/* Turns a completed dry run into a real job. E_LIMIT as above. */
MUST_CHECK int bulk_job_start(struct bulk_jobs *jobs, struct bulk_job *job,
			      struct bytes actor, struct bytes reason);
/* Ends an unfinished job; its pending items stay untouched. */
MUST_CHECK int bulk_job_cancel(struct bulk_jobs *jobs, struct bulk_job *job,
			       struct bytes actor, struct bytes reason);

static inline bool bulk_job_finished(const struct bulk_job *job)
{
	return job->head.state >= BULK_COMPLETED;
}

/* How many transactions it has selected. */
uint64_t bulk_job_matched(const struct bulk_job *job);
/* Decodes a chunk. The items borrow from it until the next slice. */
void bulk_job_items(const struct bulk_job *job, size_t chunk,
		    struct bulk_items *items);

/* ---- between bulk_job.c and runner.c ---- */

/* Stores a new head, and an audit entry if the job begins to run. On an error nothing has
 * changed. */
MUST_CHECK int bulk_job_set_head(struct bulk_jobs *jobs, struct bulk_job *job,
				 const struct bulk_head *head);
/* Stores jobs->items as this chunk, or as a new one if it is job->n_chunks. Replacing a
 * chunk cannot fail for lack of memory if jobs->encoded has room for the old one. */
MUST_CHECK int bulk_job_set_chunk(struct bulk_jobs *jobs, struct bulk_job *job,
				  size_t chunk);
/* Deletes its rows and frees it. */
void bulk_job_drop(struct bulk_jobs *jobs, struct bulk_job *job);

#endif

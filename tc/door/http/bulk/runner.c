#include "tc/door/http/bulk/bulk_job.h"

#include "tc/door/http/filter.h"

/* Does the work of bulk jobs in slices, and drops old ones. */

#define COUNT_CHUNKS 8    /* per slice */
#define COUNT_SCAN   1024 /* transactions looked at for one chunk */
#define RETRY_MS     100  /* after a slice that could not finish */

/* Retention. Jobs and dry runs are limited separately. */
#define KEEP_MAX        100
#define KEEP_MS         (UINT64_C(30) * 24 * 3600 * 1000)
#define KEEP_DRY_RUN_MS (UINT64_C(3600) * 1000)
#define KEEP_BYTES      (16u << 20) /* of the newer ones together */
#define KEEP_MIN_MS     60000       /* the time to read large results */

/* ---- counting ---- */

struct bulk_count {
	struct bulk_items *items;
	const struct bulk_head *head;
	uint64_t n, last;
};

static bool count_match(void *ctx, struct gtx_view gtx)
{
	struct bulk_count *c = ctx;

	if (gtx.number > c->head->through)
		return false;
	c->n++;
	c->last = gtx.number;
	if (c->head->limit > 0 && c->n > c->head->limit)
		return true;
	/* A transaction that is being retried changes all the time. That must not stop
	 * an action that can be undone. */
	c->items->item[c->items->n++] = (struct bulk_item){
		.number = gtx.number,
		.revision = c->head->action->irreversible ? gtx.revision : 0,
		.name = gtx.name,
		.business_key = gtx.business_key,
	};
	return true;
}

static int count_slice(struct bulk_jobs *jobs, struct bulk_job *job)
{
	const struct door_port *port = jobs->port;
	struct bulk_head head = job->head;
	struct bulk_filter_error error;
	struct gtx_filter filter = filter_any();
	uint64_t cut_at;
	int rc = bulk_filter_parse(&filter, &jobs->arena, head.filter,
				   head.created_wall_ms, &error);

	if (rc == E_INVALID)
		return bulk_job_cancel(
			jobs, job, BYTES("treatyd"),
			BYTES("this version does not know the job's filter"));
	filter.limit = BULK_CHUNK_MAX;
	filter.scan_max = COUNT_SCAN;
	filter.cut_at = &cut_at;
	for (int i = 0; rc == OK && i < COUNT_CHUNKS; i++) {
		struct bulk_count c = { &jobs->items, &head, job->counted,
					job->counted_through };
		bool exhausted;

		cut_at = 0;
		jobs->items.n = 0;
		jobs->items.dry_run = head.dry_run;
		filter.after = job->counted_through;
		(void)core_list(port->core(port->ctx), &filter,
				port->now_ms(port->ctx), count_match, &c);
		if (jobs->items.n > 0)
			rc = bulk_job_set_chunk(jobs, job, job->n_chunks);
		if (rc != OK)
			return rc;
		exhausted = cut_at > 0 ? cut_at >= head.through
				       : c.n - job->counted < BULK_CHUNK_MAX;
		job->counted = c.n;
		job->counted_through = cut_at > 0 ? cut_at : c.last;
		if (exhausted) {
			head.total = c.n;
			head.state = BULK_RUNNING;
			return bulk_job_set_head(jobs, job, &head);
		}
	}
	return rc;
}

/* ---- running ---- */

static int apply_chunk(struct bulk_jobs *jobs, struct bulk_job *job,
		       size_t chunk)
{
	const struct request order = { .type = job->head.action->type,
				       .actor = job->head.actor,
				       .reason = job->head.reason,
				       .dry_run = job->head.dry_run };
	size_t applied = 0;
	int rc = OK;

	buf_clear(&jobs->encoded);
	if (!buf_room(&jobs->encoded, job->chunks[chunk].body.len))
		return E_NOMEM;
	bulk_job_items(job, chunk, &jobs->items);
	for (size_t i = 0; rc == OK && i < jobs->items.n; i++) {
		struct bulk_item *item = &jobs->items.item[i];

		if (item->outcome != BULK_PENDING)
			continue;
		rc = bulk_apply(jobs->port, &jobs->arena, &order, item);
		applied += rc == OK;
	}
	if (applied > 0 && bulk_job_set_chunk(jobs, job, chunk) != OK)
		return E_CLOSED;
	return rc;
}

static int run_slice(struct bulk_jobs *jobs, struct bulk_job *job)
{
	struct bulk_head head = job->head;
	size_t chunk = 0;
	int rc = OK;

	while (chunk < job->n_chunks &&
	       job->chunks[chunk].count[BULK_PENDING] == 0)
		chunk++;
	if (chunk < job->n_chunks)
		rc = apply_chunk(jobs, job, chunk);
	if (rc != OK || job->count[BULK_PENDING] > 0)
		return rc;
	head.state = BULK_COMPLETED;
	head.ended_wall_ms = jobs->port->wall_ms(jobs->port->ctx);
	return bulk_job_set_head(jobs, job, &head);
}

/* The job that was started first. Of dry runs the newest, because the older ones have
 * often been abandoned. */
static struct bulk_job *next_job(struct bulk_jobs *jobs, bool dry_run)
{
	struct bulk_job *next = NULL;

	LIST_EACH(node, &jobs->all) {
		struct bulk_job *job =
			CONTAINER_OF(node, struct bulk_job, node);

		if (job->head.dry_run != dry_run || bulk_job_finished(job))
			continue;
		if (!next || dry_run ||
		    job->head.created_wall_ms < next->head.created_wall_ms)
			next = job;
	}
	return next;
}

/* ---- retention ---- */

static struct bulk_job *expired_job(struct bulk_jobs *jobs, bool dry_run)
{
	uint64_t wall_ms = jobs->port->wall_ms(jobs->port->ctx);
	size_t newer = 0, newer_bytes = 0;

	for (struct list *node = jobs->all.prev; node != &jobs->all;
	     node = node->prev) {
		struct bulk_job *job =
			CONTAINER_OF(node, struct bulk_job, node);
		uint64_t keep_ms = newer_bytes > KEEP_BYTES ? KEEP_MIN_MS
				   : dry_run                ? KEEP_DRY_RUN_MS
							    : KEEP_MS;

		if (job->head.dry_run != dry_run || !bulk_job_finished(job))
			continue;
		if (newer >= KEEP_MAX ||
		    wall_ms >= job->head.ended_wall_ms + keep_ms)
			return job;
		newer++;
		newer_bytes += job->bytes;
	}
	return NULL;
}

/* ---- the event loop ---- */

uint64_t bulk_jobs_deadline(const struct bulk_jobs *jobs)
{
	return door_kept(jobs->port).durable < jobs->rests_on ? UINT64_MAX
							      : jobs->due_ms;
}

void bulk_jobs_work(struct bulk_jobs *jobs)
{
	uint64_t now_ms = jobs->port->now_ms(jobs->port->ctx);
	bool busy = false, failed = false;

	for (int dry_run = 0; dry_run < 2; dry_run++) {
		struct bulk_job *job = next_job(jobs, dry_run);

		if (job && job->head.state == BULK_COUNTING)
			failed |= count_slice(jobs, job) != OK;
		else if (job)
			failed |= run_slice(jobs, job) != OK;
		busy |= job != NULL;
		arena_reset(&jobs->arena);
		job = expired_job(jobs, dry_run);
		if (job)
			bulk_job_drop(jobs, job);
		busy |= job != NULL;
	}
	jobs->rests_on = door_kept(jobs->port).all;
	jobs->due_ms = failed                   ? now_ms + RETRY_MS
		       : busy                   ? now_ms
		       : list_empty(&jobs->all) ? UINT64_MAX
						: now_ms + KEEP_MIN_MS;
}

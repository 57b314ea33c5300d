#include "tc/door/http/bulk/bulk_job.h"

#include "base/log.h"
#include "tc/door/http/filter.h"

#include <inttypes.h>

/* Bulk jobs in memory and in the store. runner.c does their work. */

#define JOB_OF(n) CONTAINER_OF(n, struct bulk_job, node)

void bulk_jobs_init(struct bulk_jobs *jobs, const struct mem *mem,
		    const struct door_port *port)
{
	memset(jobs, 0, sizeof *jobs);
	jobs->mem = mem;
	jobs->port = port;
	jobs->due_ms = UINT64_MAX;
	list_init(&jobs->all);
	arena_init(&jobs->arena, mem, 0);
	buf_init(&jobs->encoded, mem);
}

/* A job without a head, in its place on the list. */
static struct bulk_job *add_job(struct bulk_jobs *jobs, uint64_t id)
{
	struct bulk_job *job = mem_alloc(jobs->mem, sizeof *job);
	struct list *before = jobs->all.prev;

	if (!job)
		return NULL;
	job->head.id = id;
	buf_init(&job->head_body, jobs->mem);
	while (before != &jobs->all && JOB_OF(before)->head.id > id)
		before = before->prev;
	list_append(before->next, &job->node);
	return job;
}

static void free_job(struct bulk_jobs *jobs, struct bulk_job *job)
{
	for (size_t i = 0; i < job->n_chunks; i++)
		mem_free(jobs->mem, (void *)job->chunks[i].body.data);
	mem_free(jobs->mem, job->chunks);
	buf_fini(&job->head_body);
	list_remove(&job->node);
	mem_free(jobs->mem, job);
}

void bulk_jobs_fini(struct bulk_jobs *jobs)
{
	LIST_EACH(node, &jobs->all)
		free_job(jobs, JOB_OF(node));
	arena_fini(&jobs->arena);
	buf_fini(&jobs->encoded);
}

struct bulk_job *bulk_jobs_find(struct bulk_jobs *jobs, uint64_t id)
{
	LIST_EACH(node, &jobs->all)
		if (JOB_OF(node)->head.id == id)
			return JOB_OF(node);
	return NULL;
}

uint64_t bulk_job_matched(const struct bulk_job *job)
{
	uint64_t n = 0;

	for (int i = 0; i < BULK_OUTCOMES; i++)
		n += job->count[i];
	return n;
}

static struct effect job_row(enum effect_type type, uint64_t id, size_t part,
			     struct bytes body)
{
	return (struct effect){
		.type = type,
		.forced = true,
		.row = { .table = ROW_META,
			 .id = BULK_ROWS + (id << BULK_PART_BITS) + part,
			 .name = BYTES("job"),
			 .body = body },
	};
}

void bulk_job_drop(struct bulk_jobs *jobs, struct bulk_job *job)
{
	for (size_t part = 0; part <= job->n_chunks; part++) {
		struct effect fx =
			job_row(FX_DELETE, job->head.id, part, BYTES(""));

		if (jobs->port->keep(jobs->port->ctx, &fx, 1) != OK)
			break; /* the process ends, and stores none of them */
	}
	free_job(jobs, job);
}

/* ---- chunks ---- */

void bulk_job_items(const struct bulk_job *job, size_t chunk,
		    struct bulk_items *items)
{
	REQUIRE(bulk_items_get(items, job->chunks[chunk].body) == OK);
	if (items->dry_run == job->head.dry_run)
		return;
	/* Starting a dry run rewrites only its head. */
	items->dry_run = false;
	for (size_t i = 0; i < items->n; i++) {
		struct bulk_item *item = &items->item[i];

		*item = (struct bulk_item){ .number = item->number,
					    .revision = item->revision,
					    .name = item->name,
					    .business_key =
						    item->business_key };
	}
}

/* Recomputes the counts from jobs->items, which are this chunk's. */
static void tally_chunk(struct bulk_jobs *jobs, struct bulk_job *job,
			size_t index)
{
	const struct bulk_items *items = &jobs->items;
	struct bulk_chunk *chunk = &job->chunks[index];

	for (int i = 0; i < BULK_OUTCOMES; i++) {
		job->count[i] -= chunk->count[i];
		chunk->count[i] = 0;
	}
	for (size_t i = 0; i < items->n; i++) {
		chunk->count[items->item[i].outcome]++;
		job->count[items->item[i].outcome]++;
	}
	chunk->last = items->item[items->n - 1].number;
}

static int copy_chunk(struct bulk_jobs *jobs, struct bulk_job *job,
		      size_t index, struct bytes body)
{
	struct bulk_chunk *chunks = job->chunks;
	char *copy;

	if (index >= job->chunks_cap) {
		chunks = mem_array(jobs->mem, 2 * index + 1, sizeof *chunks);
		if (!chunks)
			return E_NOMEM;
		if (job->n_chunks > 0)
			memcpy(chunks, job->chunks,
			       job->n_chunks * sizeof *chunks);
		mem_free(jobs->mem, job->chunks);
		job->chunks = chunks;
		job->chunks_cap = 2 * index + 1;
	}
	copy = mem_text(jobs->mem, body);
	if (!copy)
		return E_NOMEM;
	job->bytes += body.len - chunks[index].body.len;
	mem_free(jobs->mem, (void *)chunks[index].body.data);
	chunks[index].body = (struct bytes){ (uint8_t *)copy, body.len };
	if (index >= job->n_chunks)
		job->n_chunks = index + 1;
	return OK;
}

/* The outcomes of applied actions must be stored even without memory. Without their
 * details, the items fit into the old chunk. */
static void overwrite_chunk(struct bulk_jobs *jobs, struct bulk_job *job,
			    size_t index)
{
	struct bytes *body = &job->chunks[index].body;

	for (size_t i = 0; i < jobs->items.n; i++)
		jobs->items.item[i].detail = (struct bytes){ 0 };
	buf_clear(&jobs->encoded);
	bulk_items_put(&jobs->encoded, &jobs->items);
	REQUIRE(buf_error(&jobs->encoded) == OK &&
		jobs->encoded.len <= body->len);
	memcpy((void *)body->data, jobs->encoded.data, jobs->encoded.len);
	job->bytes -= body->len - jobs->encoded.len;
	body->len = jobs->encoded.len;
}

int bulk_job_set_chunk(struct bulk_jobs *jobs, struct bulk_job *job,
		       size_t chunk)
{
	struct effect fx;

	buf_clear(&jobs->encoded);
	bulk_items_put(&jobs->encoded, &jobs->items);
	if (buf_error(&jobs->encoded) != OK ||
	    copy_chunk(jobs, job, chunk, buf_bytes(&jobs->encoded)) != OK) {
		if (chunk == job->n_chunks)
			return E_NOMEM;
		overwrite_chunk(jobs, job, chunk);
	}
	tally_chunk(jobs, job, chunk);
	fx = job_row(FX_PUT, job->head.id, chunk + 1, job->chunks[chunk].body);
	return jobs->port->keep(jobs->port->ctx, &fx, 1);
}

/* ---- heads ---- */

/* Stores the head, and `with` in the same batch unless that is NULL. */
static int store_head(struct bulk_jobs *jobs, struct bulk_job *job,
		      const struct bulk_head *head, const struct effect *with)
{
	struct effect fx[2];
	struct buf body;
	int rc;

	buf_init(&body, jobs->mem);
	bulk_head_put(&body, head);
	fx[0] = job_row(FX_PUT, head->id, 0, buf_bytes(&body));
	if (with)
		fx[1] = *with;
	rc = buf_error(&body);
	if (rc == OK)
		rc = jobs->port->keep(jobs->port->ctx, fx, with ? 2 : 1);
	if (rc != OK) {
		buf_fini(&body);
		return rc;
	}
	buf_fini(&job->head_body);
	job->head_body = body;
	REQUIRE(bulk_head_get(&job->head, buf_bytes(&body)) == OK);
	jobs->due_ms = 0;
	return OK;
}

/* Stores the head with an audit entry, whose detail is added here. */
static int store_audited(struct bulk_jobs *jobs, struct bulk_job *job,
			 const struct bulk_head *head, struct audit audit)
{
	uint64_t matched = bulk_job_matched(job);
	struct effect fx = { .type = FX_AUDIT, .forced = true, .audit = audit };
	struct buf detail, sentence;
	struct json j;
	int rc = E_NOMEM;

	buf_init(&sentence, jobs->mem);
	if (head->state == BULK_CANCELLED)
		buf_printf(&sentence,
			   "job %" PRIu64 " (%s) cancelled: %" PRIu64
			   " of %" PRIu64 " not reached",
			   head->id, head->action->name,
			   job->count[BULK_PENDING], matched);
	else
		buf_printf(&sentence,
			   "job %" PRIu64 ": %" PRIu64 " transaction%s",
			   head->id, matched, matched == 1 ? "" : "s");
	buf_init(&detail, jobs->mem);
	json_init(&j, &detail);
	json_object(&j, NULL);
	json_id(&j, "job", head->id);
	json_raw(&j, "filter", head->filter);
	json_number(&j, "matched", matched);
	json_array(&j, "changes");
	json_text(&j, NULL, buf_bytes(&sentence));
	json_end(&j);
	json_end(&j);
	fx.audit.wall_ms = jobs->port->wall_ms(jobs->port->ctx);
	fx.audit.detail = buf_bytes(&detail);
	if (buf_error(&detail) == OK && buf_error(&sentence) == OK)
		rc = store_head(jobs, job, head, &fx);
	buf_fini(&sentence);
	buf_fini(&detail);
	return rc;
}

static void log_job_end(const struct bulk_job *job)
{
	LOG_INFO("job ended", LOG_U("job", job->head.id),
		 LOG_S("action", job->head.action->name),
		 LOG_U("done", job->count[BULK_DONE]),
		 LOG_U("refused", job->count[BULK_REFUSED]),
		 LOG_U("skipped", job->count[BULK_SKIPPED]),
		 LOG_U("cancelled", job->count[BULK_PENDING]));
}

int bulk_job_set_head(struct bulk_jobs *jobs, struct bulk_job *job,
		      const struct bulk_head *head)
{
	const struct audit audit = {
		.actor = head->actor,
		.action = bytes_of(head->action->audit_name),
		.reason = head->reason,
	};
	int rc;

	if (head->dry_run || head->state != BULK_RUNNING) {
		rc = store_head(jobs, job, head, NULL);
		if (rc == OK && !job->head.dry_run && bulk_job_finished(job))
			log_job_end(job);
		return rc;
	}
	rc = store_audited(jobs, job, head, audit);
	if (rc == OK)
		LOG_INFO("job started", LOG_U("job", job->head.id),
			 LOG_S("action", job->head.action->name),
			 LOG_U("matched", bulk_job_matched(job)),
			 LOG_B("actor", job->head.actor),
			 LOG_B("reason", job->head.reason));
	return rc;
}

/* ---- what operators do ---- */

static bool too_many_active(struct bulk_jobs *jobs, bool dry_run)
{
	size_t n = 0;

	LIST_EACH(node, &jobs->all)
		n += JOB_OF(node)->head.dry_run == dry_run &&
		     !bulk_job_finished(JOB_OF(node));
	return n >= BULK_ACTIVE_MAX;
}

static bool note_number(void *number, struct gtx_view gtx)
{
	*(uint64_t *)number = gtx.number;
	return false;
}

int bulk_job_create(struct bulk_jobs *jobs, const struct bulk_head *wanted,
		    struct bulk_job **out)
{
	const struct door_port *port = jobs->port;
	struct gtx_filter newest = filter_any();
	struct bulk_head head = *wanted;
	struct bulk_job *job;
	struct effect last_id;
	int rc;

	if (too_many_active(jobs, head.dry_run))
		return E_LIMIT;
	head.id = jobs->last_id + 1;
	head.state = BULK_COUNTING;
	head.created_wall_ms = port->wall_ms(port->ctx);
	newest.newest_first = true;
	(void)core_list(port->core(port->ctx), &newest, port->now_ms(port->ctx),
			note_number, &head.through);
	buf_clear(&jobs->encoded);
	bulk_head_put(&jobs->encoded, &(struct bulk_head){ .id = head.id });
	last_id = job_row(FX_PUT, 0, 0, buf_bytes(&jobs->encoded));
	job = buf_error(&jobs->encoded) == OK ? add_job(jobs, head.id) : NULL;
	if (!job)
		return E_NOMEM;
	rc = store_head(jobs, job, &head, &last_id);
	if (rc != OK) {
		free_job(jobs, job);
		return rc;
	}
	jobs->last_id = head.id;
	*out = job;
	return OK;
}

int bulk_job_start(struct bulk_jobs *jobs, struct bulk_job *job,
		   struct bytes actor, struct bytes reason)
{
	struct bulk_head head = job->head;
	int rc;

	REQUIRE(head.dry_run && head.state == BULK_COMPLETED);
	if (too_many_active(jobs, false))
		return E_LIMIT;
	head.dry_run = false;
	head.state = BULK_RUNNING;
	head.actor = actor;
	head.reason = reason;
	head.created_wall_ms = jobs->port->wall_ms(jobs->port->ctx);
	head.ended_wall_ms = 0;
	rc = bulk_job_set_head(jobs, job, &head);
	for (int o = BULK_DONE; rc == OK && o < BULK_OUTCOMES; o++) {
		job->count[BULK_PENDING] += job->count[o];
		job->count[o] = 0;
		for (size_t i = 0; i < job->n_chunks; i++) {
			uint16_t *count = job->chunks[i].count;

			count[BULK_PENDING] += count[o];
			count[o] = 0;
		}
	}
	return rc;
}

int bulk_job_cancel(struct bulk_jobs *jobs, struct bulk_job *job,
		    struct bytes actor, struct bytes reason)
{
	const struct audit audit = { .actor = actor,
				     .action = BYTES("job_cancel"),
				     .reason = reason };
	struct bulk_head head = job->head;
	int rc;

	REQUIRE(!bulk_job_finished(job));
	if (head.state == BULK_COUNTING)
		head.total = job->counted;
	head.state = BULK_CANCELLED;
	head.cancelled_by = actor;
	head.ended_wall_ms = jobs->port->wall_ms(jobs->port->ctx);
	if (head.dry_run)
		return store_head(jobs, job, &head, NULL);
	rc = store_audited(jobs, job, &head, audit);
	if (rc == OK)
		log_job_end(job);
	return rc;
}

/* ---- loading ---- */

int bulk_jobs_load(struct bulk_jobs *jobs, const struct row *row)
{
	uint64_t id = (row->id - BULK_ROWS) >> BULK_PART_BITS;
	size_t part = row->id & ((1u << BULK_PART_BITS) - 1);
	struct bulk_head counter = { .id = 0 };
	struct bulk_job *job;
	int rc;

	if (row->table != ROW_META || row->id < BULK_ROWS ||
	    row->id >= BULK_ROWS_END)
		return E_NOTFOUND;
	if (id == 0) {
		rc = bulk_head_get(&counter, row->body);
		jobs->last_id = counter.id;
		return rc;
	}
	job = bulk_jobs_find(jobs, id);
	if (!job)
		job = add_job(jobs, id);
	if (!job)
		return E_NOMEM;
	if (part > 0) {
		rc = bulk_items_get(&jobs->items, row->body);
		return rc == OK ? copy_chunk(jobs, job, part - 1, row->body)
				: rc;
	}
	buf_put(&job->head_body, row->body);
	rc = buf_error(&job->head_body);
	if (rc == OK)
		rc = bulk_head_get(&job->head, buf_bytes(&job->head_body));
	return rc == OK && job->head.id != id ? E_CORRUPT : rc;
}

int bulk_jobs_resume(struct bulk_jobs *jobs)
{
	const struct door_port *port = jobs->port;
	bool held =
		!list_empty(&jobs->all) && core_hold(port->core(port->ctx)).on;

	LIST_EACH(node, &jobs->all) {
		struct bulk_job *job = JOB_OF(node);
		int rc = OK;

		if (!job->head.action || job->head.id > jobs->last_id)
			return E_CORRUPT;
		for (size_t i = 0; i < job->n_chunks; i++) {
			if (!job->chunks[i].body.data)
				return E_CORRUPT;
			bulk_job_items(job, i, &jobs->items);
			tally_chunk(jobs, job, i);
			job->counted_through = job->chunks[i].last;
		}
		job->counted = bulk_job_matched(job);
		if (held && !bulk_job_finished(job))
			rc = bulk_job_cancel(
				jobs, job, BYTES("treatyd"),
				BYTES("the store was restored; the job may have "
				      "continued after the backup"));
		if (rc != OK)
			return rc;
		jobs->due_ms = 0;
	}
	return OK;
}

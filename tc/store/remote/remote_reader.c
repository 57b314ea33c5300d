#include "tc/store/remote/remote_reader.h"

#include "tc/store/remote/remote_kind.h"

int remote_reader_run(struct remote_reader *r, const char *doing,
		      const char *sql, const struct remote_args *args,
		      struct remote_result *out, struct buf *error)
{
	struct remote_link *link = &r->link;
	const char *by_key = link->place->kind->sql->by_key;
	struct remote_statement s[] = { { .sql = by_key },
					{ .sql = sql, .args = args } };
	size_t from = by_key ? 0 : 1;
	bool reused = link->session != NULL;
	int rc = remote_link_run(link, doing, &s[from], 2 - from);

	/* The server may have closed a connection that was idle for long. */
	if (rc == E_CLOSED && reused && !remote_link_rest(link, 0))
		rc = remote_link_run(link, doing, &s[from], 2 - from);
	*out = s[1].result;
	s[1].result = (struct remote_result){ 0 };
	remote_statements_clear(s, 2);
	if (rc != OK)
		buf_put_text(error, remote_link_error(link));
	return rc;
}

static void run_query(struct store_job *job)
{
	struct remote_query *q = CONTAINER_OF(job, struct remote_query, job);
	struct remote_args args = { 0 };

	for (size_t i = 0; i < q->n; i++)
		remote_args_number(&args, q->numbers[i]);
	q->rc = remote_reader_run(q->reader, q->doing, q->sql, &args,
				  &q->result, &q->error);
}

struct remote_query *remote_reader_submit(struct remote_reader *r,
					  const char *doing, const char *sql,
					  const uint64_t numbers[], size_t n)
{
	const struct mem *mem = r->link.place->mem;
	struct remote_query *q = mem_alloc(mem, sizeof *q);

	REQUIRE(n <= REMOTE_NUMBERS_MAX);
	if (!q)
		return NULL;
	*q = (struct remote_query){ .job.run = run_query,
				    .reader = r,
				    .doing = doing,
				    .sql = sql,
				    .n = n };
	list_init(&q->link);
	buf_init(&q->error, mem);
	memcpy(q->numbers, numbers, n * sizeof *numbers);
	store_worker_submit(&r->worker, &q->job);
	return q;
}

bool remote_query_wait(const struct remote_query *q, uint64_t timeout_ms)
{
	return store_worker_wait(&q->reader->worker, &q->job, timeout_ms);
}

static void discard_query(struct store_job *job)
{
	struct remote_query *q = CONTAINER_OF(job, struct remote_query, job);

	remote_result_clear(&q->result);
	buf_fini(&q->error);
	mem_free(q->reader->link.place->mem, q);
}

void remote_query_free(struct remote_query *q)
{
	store_worker_cancel(&q->reader->worker, &q->job, discard_query);
}

#include "tc/host/oidc/worker.h"

#include "tc/host/oidc/flow.h"
#include "tc/store/worker.h"

#include <sys/eventfd.h>

#define QUEUE_MAX  32
#define TIMEOUT_MS 7000 /* of one request; a login has up to four */

struct oidc_job {
	struct store_job job;
	struct list link;
	struct oidc_client *client;
	uint64_t id;
	struct arena arena;
	struct oidc_request request;
	struct oidc_result result;
};

struct oidc_worker {
	struct oidc_provider provider;
	struct oidc_client client; /* the thread's */
	struct buf redirect_uri;
	struct store_worker thread;
	struct list
		jobs; /* in the order of submission, until they are collected */
	size_t n_jobs;
};

static void run_oidc_job(struct store_job *job)
{
	struct oidc_job *j = CONTAINER_OF(job, struct oidc_job, job);

	oidc_flow_run(j->client, &j->arena, &j->request, &j->result);
}

static void free_oidc_job(struct oidc_worker *w, struct oidc_job *j)
{
	list_remove(&j->link);
	w->n_jobs--;
	arena_wipe(&j->arena);
	arena_fini(&j->arena);
	secret_wipe(j, sizeof *j);
	mem_free(&mem_heap, j);
}

static int submit_oidc_job(void *ctx, uint64_t id,
			   const struct oidc_request *request)
{
	struct oidc_worker *w = ctx;
	struct oidc_job *j;

	if (w->n_jobs == QUEUE_MAX)
		return E_AGAIN;
	j = mem_alloc(&mem_heap, sizeof *j);
	if (!j)
		return E_NOMEM;
	j->job.run = run_oidc_job;
	j->client = &w->client;
	j->id = id;
	list_append(&w->jobs, &j->link);
	w->n_jobs++;
	arena_init(&j->arena, &mem_heap, 0);
	j->request = *request;
	j->request.code = arena_bytes(&j->arena, request->code);
	j->request.issuer = arena_bytes(&j->arena, request->issuer);
	if (!j->request.code.data || !j->request.issuer.data) {
		free_oidc_job(w, j);
		return E_NOMEM;
	}
	store_worker_submit(&w->thread, &j->job);
	return OK;
}

int oidc_worker_new(struct oidc_worker **out, const struct oidc_config *config,
		    const char *console_url, const char *version)
{
	struct oidc_worker *w = mem_alloc(&mem_heap, sizeof *w);
	size_t len = strlen(console_url);
	int rc;

	if (!w)
		return E_NOMEM;
	w->provider =
		(struct oidc_provider){ .ctx = w, .submit = submit_oidc_job };
	list_init(&w->jobs);
	while (len > 0 && console_url[len - 1] == '/')
		len--;
	buf_init(&w->redirect_uri, &mem_heap);
	buf_printf(&w->redirect_uri, "%.*s/console/login", (int)len,
		   console_url);
	w->client.config = config;
	w->client.redirect_uri = buf_text(&w->redirect_uri);
	rc = buf_error(&w->redirect_uri);
	if (rc == OK)
		rc = transfer_init(&w->client.transfer, &mem_heap,
				   config->ca_file, version, TIMEOUT_MS);
	if (rc == OK)
		rc = store_worker_start(&w->thread);
	if (rc == OK)
		*out = w;
	else
		oidc_worker_free(w);
	return rc;
}

void oidc_worker_free(struct oidc_worker *w)
{
	if (!w)
		return;
	if (w->thread.started) {
		transfer_abort(&w->client.transfer);
		store_worker_stop(&w->thread);
	}
	LIST_EACH(node, &w->jobs)
		free_oidc_job(w, CONTAINER_OF(node, struct oidc_job, link));
	transfer_fini(&w->client.transfer);
	buf_fini(&w->redirect_uri);
	mem_free(&mem_heap, w);
}

struct oidc_provider *oidc_worker_provider(struct oidc_worker *w)
{
	return &w->provider;
}

int oidc_worker_fd(const struct oidc_worker *w)
{
	return w->thread.fd;
}

void oidc_worker_collect(struct oidc_worker *w)
{
	eventfd_t count;

	(void)eventfd_read(w->thread.fd, &count);
	LIST_EACH(node, &w->jobs) {
		struct oidc_job *j = CONTAINER_OF(node, struct oidc_job, link);

		if (!store_worker_wait(&w->thread, &j->job, 0))
			break;
		if (w->provider.done)
			w->provider.done(w->provider.door, j->id, &j->result);
		free_oidc_job(w, j);
	}
}

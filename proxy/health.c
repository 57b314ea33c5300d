#include "proxy/health.h"

#include "base/log.h"
#include "base/os/clock.h"
#include "proxy/proxy.h"
#include "proxy/vacuum.h"
#include "rm-agent/at/resource/resource.h"

#include <poll.h>
#include <stdio.h>

#define LOG_EVERY_MS 60000

void health_put_table_problem(const struct proxy_database *d, struct buf *out,
			      const char *before, const char *after)
{
	struct buf why;

	buf_init(&why, &mem_heap);
	if (atomic_load(&d->served) &&
	    at_resource_put_problem(d->resource, &why))
		buf_printf(out, "%sdatabase %s at %s has no undo table: %s%s",
			   before, d->url.name, d->upstream->name,
			   buf_text(&why), after);
	buf_fini(&why);
}

/* The caller holds problem_lock, which keeps the reports in order. */
static void send_problems(struct proxy *p)
{
	struct buf text;

	buf_init(&text, &mem_heap);
	buf_put_text(&text, p->problem);
	for (size_t i = 0; i < p->n_databases; i++) {
		struct proxy_database *d = &p->databases[i];

		if (atomic_load(&d->health.unreachable))
			buf_printf(
				&text,
				"%sphase two cannot reach database %s at %s: %s",
				text.len > 0 ? "; " : "", d->url.name,
				d->upstream->name, d->health.error.message);
		else
			health_put_table_problem(d, &text,
						 text.len > 0 ? "; " : "", "");
		if (atomic_load(&d->served) &&
		    at_resource_shares_pool(d->resource))
			buf_printf(&text,
				   "%sdatabase %s at %s: " AT_SHARED_POOL,
				   text.len > 0 ? "; " : "", d->url.name,
				   d->upstream->name);
	}
	if (buf_error(&text) == OK)
		(void)treaty_report_problem(p->agent, buf_text(&text));
	buf_fini(&text);
}

void health_report(struct proxy *p, const char *text)
{
	(void)pthread_mutex_lock(&p->problem_lock);
	(void)snprintf(p->problem, sizeof p->problem, "%s", text ? text : "");
	send_problems(p);
	(void)pthread_mutex_unlock(&p->problem_lock);
}

static void replace_sample(struct database_health *h,
			   struct vacuum_sample *sample)
{
	struct vacuum_sample *old = h->vacuum;

	(void)pthread_mutex_lock(&h->proxy->lock);
	h->vacuum = sample;
	(void)pthread_mutex_unlock(&h->proxy->lock);
	vacuum_sample_free(old);
}

static void *watch_database(void *database)
{
	struct proxy_database *d = database;
	struct proxy *p = d->health.proxy;
	struct pollfd stop = { .fd = p->stop_fd, .events = POLLIN };
	uint64_t interval_ms = p->config->database_check_interval_ms;
	uint64_t log_due_ms = 0;

	while (poll_until(&stop, 1, clock_ms() + interval_ms) != OK) {
		struct db_error error = { 0 };
		struct db *db = NULL;
		bool failed;

		/* Until then, phase_two.c tries and reports. */
		if (!atomic_load(&d->served) &&
		    !atomic_load(&d->health.unreachable))
			continue;
		failed = db_open(&db, &mem_heap, d->url.dsn, &error) != OK;
		db_free(db);
		if (failed && clock_ms() >= log_due_ms) {
			log_due_ms = clock_ms() + LOG_EVERY_MS;
			LOG_ERROR(
				"phase two cannot reach its database; check the server and the password",
				LOG_S("database", d->url.name),
				LOG_S("server", d->upstream->name),
				LOG_S("error", error.message));
		} else if (!failed && log_due_ms != 0) {
			log_due_ms = 0;
			LOG_INFO("phase two reaches its database again",
				 LOG_S("database", d->url.name),
				 LOG_S("server", d->upstream->name));
		}
		(void)pthread_mutex_lock(&p->problem_lock);
		d->health.error = error;
		atomic_store(&d->health.unreachable, failed);
		send_problems(p);
		(void)pthread_mutex_unlock(&p->problem_lock);
		if (*p->config->metrics_listen && atomic_load(&d->served))
			replace_sample(&d->health,
				       failed ? NULL
					      : vacuum_sample_new(d->resource));
	}
	replace_sample(&d->health, NULL);
	return NULL;
}

int health_start(struct proxy *p)
{
	if (p->config->database_check_interval_ms == 0)
		return OK;
	for (size_t i = 0; i < p->n_databases; i++) {
		struct proxy_database *d = &p->databases[i];

		d->health.proxy = p;
		if (pthread_create(&d->health.thread, NULL, watch_database,
				   d) != 0) {
			d->health.proxy = NULL;
			return E_NOMEM;
		}
	}
	return OK;
}

void health_join(struct proxy *p)
{
	for (size_t i = 0; i < p->n_databases; i++)
		if (p->databases[i].health.proxy)
			(void)pthread_join(p->databases[i].health.thread, NULL);
}

#include "proxy/phase_two.h"

#include "base/backoff.h"
#include "base/log.h"
#include "base/os/clock.h"
#include "rm-agent/at/resource/resource.h"
#include "rm-agent/xa/stand_in.h"

#include <poll.h>

#define RETRY_MIN_MS 100
#define RETRY_MAX_MS 2000
#define LOG_EVERY_MS 60000

static const char *resource_of(const struct proxy *p, size_t database)
{
	const char *own = p->databases[database].url.resource;

	return own ? own : p->config->at.resource;
}

int phase_two_check_resources(const struct proxy *p, struct buf *why)
{
	for (size_t i = 0; i < p->n_databases; i++)
		for (size_t k = 0; k < i; k++) {
			const char *a = resource_of(p, k),
				   *b = resource_of(p, i);

			if (!a || !b || strcmp(a, b) != 0)
				continue;
			buf_printf(
				why,
				"databases %zu and %zu have the same resource; append ?resource=NAME to each URL",
				k + 1, i + 1);
			return E_INVALID;
		}
	return OK;
}

int phase_two_serve(struct proxy *p, struct buf *why)
{
	int first = OK;

	for (size_t i = 0; i < p->n_databases && !atomic_load(&p->stopping);
	     i++) {
		struct proxy_database *d = &p->databases[i];
		struct treaty_at_options options = p->config->at;
		int rc;

		if (atomic_load(&d->served))
			continue;
		options.resource = resource_of(p, i);
		rc = at_resource_serve(p->agent, d->url.dsn, &options,
				       p->config->is_agent, &d->resource);
		if (rc == TREATY_OK) {
			rc = xa_stand_in(p->agent, at_resource_id(d->resource),
					 d->url.dsn);
			if (rc == E_STATE) /* two URLs lead to one database */
				rc = OK;
		}
		if (rc == TREATY_OK) {
			atomic_store(&d->served, true);
			LOG_INFO("serving phase two",
				 LOG_S("database", d->url.name),
				 LOG_S("server", d->upstream->name));
			continue;
		}
		buf_printf(why, "%sdatabase %s at %s: %s",
			   first == OK ? "" : "; ", d->url.name,
			   d->upstream->name, treaty_last_error());
		if (first == OK)
			first = rc;
	}
	return first;
}

static void *retry_databases(void *proxy)
{
	struct proxy *p = proxy;
	struct pollfd stop = { .fd = p->stop_fd, .events = POLLIN };
	uint64_t pause_ms = RETRY_MIN_MS, logged_ms = 0;
	struct buf why;

	buf_init(&why, &mem_heap);
	while (phase_two_serve(p, &why) != OK) {
		if (logged_ms == 0 || clock_ms() - logged_ms >= LOG_EVERY_MS) {
			logged_ms = clock_ms();
			LOG_ERROR("cannot start phase two; retrying",
				  LOG_S("error", buf_text(&why)));
			health_report(p, buf_text(&why));
		}
		buf_clear(&why);
		if (poll_until(&stop, 1, clock_ms() + pause_ms) == OK)
			break;
		pause_ms = backoff_next(pause_ms, 0, RETRY_MAX_MS);
	}
	if (logged_ms != 0 && !atomic_load(&p->stopping))
		health_report(p, NULL);
	buf_fini(&why);
	return NULL;
}

int phase_two_keep_trying(struct proxy *p)
{
	p->has_retry_thread =
		pthread_create(&p->retry_thread, NULL, retry_databases, p) == 0;
	return p->has_retry_thread ? OK : E_NOMEM;
}

void phase_two_join_retries(struct proxy *p)
{
	if (p->has_retry_thread)
		(void)pthread_join(p->retry_thread, NULL);
	p->has_retry_thread = false;
}

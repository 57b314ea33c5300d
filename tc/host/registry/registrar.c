#include "tc/host/registry/registrar.h"

#include "base/log.h"
#include "base/os/clock.h"
#include "base/os/thread.h"
#include "tc/host/group/watch.h"
#include "tc/host/registry/client.h"

#include <pthread.h>
#include <stdio.h>

#define EXIT_WAIT_MS 1000 /* for the deregistration when the process ends */
#define ADDRESS_MAX  272  /* tcp://, a host name and a port */
#define ERROR_MAX    1024

static const struct registry_driver *const drivers[] = {
	[REGISTRY_NACOS] = &registry_nacos,
	[REGISTRY_CONSUL] = &registry_consul,
	[REGISTRY_ETCD] = &registry_etcd,
	[REGISTRY_REDIS] = &registry_redis,
};

struct registrar {
	const struct mem *mem;
	const struct registry_config *config;
	pthread_t thread;

	/* Only the thread uses these. */
	const struct registry_driver *driver;
	struct registry_client client;
	struct buf errors;        /* of the last attempt, from each server */
	char listed[ADDRESS_MAX]; /* may be in the registry; "": nothing is */
	int last_result; /* of the last round; E_AGAIN: there was none */
	bool was_added;  /* .listed was accepted at least once */

	/* The lock protects the rest. It is never held during I/O. */
	pthread_mutex_t lock;
	pthread_cond_t changed;
	char wanted[ADDRESS_MAX]; /* "": this node does not lead */
	struct watch *watch;
	bool has_news; /* for the thread */
	bool stopping, stopped;
	struct registrar_stats stats;
	char error[ERROR_MAX];
};

/* Logs in and runs the operation, at each server in turn until one succeeds. The
 * password is read each time, so that it can be changed without a restart. */
static int run_with_login(struct registrar *r,
			  int (*operation)(struct registry_client *))
{
	struct registry_client *c = &r->client;
	int result = E_IO;

	buf_clear(&r->errors);
	if (registry_password_read(r->config, &c->password, &r->errors) != OK)
		return E_INVALID;
	for (size_t i = 0; i < c->target.n_servers; i++) {
		int rc = r->driver->login(c);

		if (rc == OK)
			rc = operation(c);
		if (rc == OK)
			return OK;
		if (result == E_IO) /* an answer says more than silence */
			result = rc;
		buf_printf(&r->errors, "%s%s", i > 0 ? " | " : "",
			   buf_text(&c->error));
		c->server = (c->server + 1) % c->target.n_servers;
	}
	return result;
}

static const char *error_text(struct registrar *r)
{
	const char *text = buf_text(&r->errors);

	return text[0] ? text : "out of memory";
}

static void keep_listed(struct registrar *r)
{
	const char *url = r->config->url;
	int renewal =
		r->last_result == OK ? r->driver->renew(&r->client) : E_AGAIN;
	int rc = renewal == OK ? OK : run_with_login(r, r->driver->add);

	if (atomic_load(&r->client.transfer.aborted))
		return;
	(void)pthread_mutex_lock(&r->lock);
	r->stats.registered = rc == OK;
	r->stats.failures += rc != OK;
	(void)snprintf(r->error, sizeof r->error, "%s",
		       rc == OK ? "" : error_text(r));
	(void)pthread_mutex_unlock(&r->lock);

	if (rc == OK && r->last_result != OK)
		LOG_INFO("registered for Seata clients", LOG_S("registry", url),
			 LOG_S("cluster", r->config->cluster),
			 LOG_S("address", r->listed));
	else if (rc == OK && renewal == E_NOTFOUND)
		LOG_INFO("registered again: the registry had lost the entry",
			 LOG_S("registry", url), LOG_S("address", r->listed));
	else if (rc != r->last_result)
		LOG_WARN(
			"cannot register; Seata clients may not find this node. Retrying every 2 s",
			LOG_S("registry", url), LOG_S("error", error_text(r)));
	r->last_result = rc;
	r->was_added = r->was_added || rc == OK;
}

static void remove_listed(struct registrar *r)
{
	int rc = r->last_result == OK ? r->driver->remove(&r->client) : E_AGAIN;

	/* Also after a failed registration, whose reply may have been lost. */
	if (rc != OK)
		rc = run_with_login(r, r->driver->remove);
	(void)pthread_mutex_lock(&r->lock);
	r->stats.registered = false;
	r->error[0] = '\0';
	(void)pthread_mutex_unlock(&r->lock);

	if (rc == OK)
		LOG_INFO("left the registry", LOG_S("registry", r->config->url),
			 LOG_S("address", r->listed));
	else if (r->was_added)
		LOG_WARN(
			"cannot leave the registry; the entry expires by itself",
			LOG_S("registry", r->config->url),
			LOG_S("error", error_text(r)));
	r->listed[0] = '\0';
	r->last_result = E_AGAIN;
	r->was_added = false;
}

/* Makes the registry list `wanted`, or nothing if that is empty. */
static void reconcile(struct registrar *r, const char wanted[ADDRESS_MAX])
{
	struct registry_client *c = &r->client;

	if (r->listed[0] != '\0' && strcmp(r->listed, wanted) != 0)
		remove_listed(r);
	if (wanted[0] == '\0' ||
	    registry_address_parse(wanted, &c->host, &c->port) != OK)
		return;
	memcpy(r->listed, wanted, ADDRESS_MAX);
	keep_listed(r);
}

static void *registrar_thread(void *ctx)
{
	struct registrar *r = ctx;

	(void)pthread_mutex_lock(&r->lock);
	while (!r->stopped) {
		const struct timespec next = clock_after_ms(REGISTRY_RENEW_MS);
		const bool last_round = r->stopping;
		char wanted[ADDRESS_MAX] = "";

		if (!r->watch || !election_lease_expired(r->watch))
			memcpy(wanted, r->wanted, sizeof wanted);
		r->has_news = false;
		(void)pthread_mutex_unlock(&r->lock);
		reconcile(r, wanted);
		(void)pthread_mutex_lock(&r->lock);
		r->stopped = last_round;
		while (!r->stopped && !r->has_news &&
		       pthread_cond_timedwait(&r->changed, &r->lock, &next) ==
			       0)
			continue;
	}
	(void)pthread_cond_broadcast(&r->changed);
	(void)pthread_mutex_unlock(&r->lock);
	return NULL;
}

/* The thread blocks all signals, which belong to the event loop. */
static int start_thread(struct registrar *r)
{
	int rc;

	(void)pthread_mutex_init(&r->lock, NULL);
	clock_cond_init(&r->changed);
	rc = thread_start(&r->thread, registrar_thread, r);
	if (rc == 0)
		return OK;
	(void)pthread_cond_destroy(&r->changed);
	(void)pthread_mutex_destroy(&r->lock);
	return E_IO;
}

int registrar_new(struct registrar **out, const struct mem *mem,
		  const struct registry_config *config, const char *version,
		  struct buf *error)
{
	int rc = registry_files_check(config, mem, error);
	struct registrar *r;

	if (rc != OK)
		return rc;
	if (config->url[0] == '\0') {
		*out = NULL;
		return OK;
	}
	r = mem_alloc(mem, sizeof *r);
	if (!r)
		return E_NOMEM;
	r->mem = mem;
	r->config = config;
	r->last_result = E_AGAIN;
	buf_init(&r->errors, mem);
	rc = registry_client_init(&r->client, mem, config, version);
	r->driver = drivers[r->client.target.kind];
	if (rc == OK)
		rc = start_thread(r);
	if (rc == OK) {
		*out = r;
		return OK;
	}
	buf_put_text(error, "cannot start the registry thread");
	registry_client_fini(&r->client);
	mem_free(mem, r);
	return rc;
}

static void set_wanted(struct registrar *r, const char *address,
		       struct watch *watch)
{
	(void)pthread_mutex_lock(&r->lock);
	(void)snprintf(r->wanted, sizeof r->wanted, "%s", address);
	r->watch = watch;
	r->has_news = true;
	(void)pthread_cond_broadcast(&r->changed);
	(void)pthread_mutex_unlock(&r->lock);
}

int registrar_enter(struct registrar *r, const char *bound, struct watch *watch,
		    struct buf *error)
{
	const char *address;
	struct buf host;
	uint16_t port;
	int rc;

	if (!r)
		return OK;
	address = r->config->advertise[0] ? r->config->advertise : bound;
	buf_init(&host, r->mem);
	rc = registry_address_parse(address, &host, &port);
	buf_fini(&host);
	if (rc == OK)
		set_wanted(r, address, watch);
	else
		buf_printf(
			error,
			"a registry cannot give %s to clients; set advertise_seata = tcp://HOST:PORT",
			address);
	return rc;
}

void registrar_leave(struct registrar *r)
{
	if (r)
		set_wanted(r, "", NULL);
}

void registrar_free(struct registrar *r)
{
	const struct timespec limit = clock_after_ms(EXIT_WAIT_MS);

	if (!r)
		return;
	registrar_leave(r);
	(void)pthread_mutex_lock(&r->lock);
	r->stopping = r->has_news = true;
	(void)pthread_cond_broadcast(&r->changed);
	while (!r->stopped &&
	       pthread_cond_timedwait(&r->changed, &r->lock, &limit) == 0)
		continue;
	(void)pthread_mutex_unlock(&r->lock);
	transfer_abort(&r->client.transfer);
	(void)pthread_join(r->thread, NULL);
	registry_client_fini(&r->client);
	buf_fini(&r->errors);
	(void)pthread_cond_destroy(&r->changed);
	(void)pthread_mutex_destroy(&r->lock);
	mem_free(r->mem, r);
}

struct registrar_stats registrar_stats(struct registrar *r)
{
	struct registrar_stats stats = { .registered = false };

	if (!r)
		return stats;
	(void)pthread_mutex_lock(&r->lock);
	stats = r->stats;
	(void)pthread_mutex_unlock(&r->lock);
	return stats;
}

void registrar_write(struct registrar *r, struct json *j)
{
	if (!r)
		return;
	(void)pthread_mutex_lock(&r->lock);
	json_object(j, "registry");
	json_text(j, "url", bytes_of(r->config->url));
	json_text(j, "cluster", bytes_of(r->config->cluster));
	json_text(j, "address", bytes_of(r->wanted));
	json_bool(j, "registered", r->stats.registered);
	if (r->error[0] != '\0')
		json_text(j, "error", bytes_of(r->error));
	json_end(j);
	(void)pthread_mutex_unlock(&r->lock);
}

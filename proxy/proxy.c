#include "proxy/proxy.h"

#include "base/log.h"
#include "base/os/clock.h"
#include "proxy/phase_two.h"
#include "rm-agent/agent.h"

#include <errno.h>
#include <malloc.h>
#include <poll.h>
#include <stdlib.h>
#include <sys/eventfd.h>
#include <sys/resource.h>
#include <sys/socket.h>
#include <unistd.h>

/* Clients over the limit that get an error at once; more are just closed. */
#define REFUSING_MAX 32u
/* Descriptors beside the sessions': listeners, agent, metrics, refusals. */
#define FDS_RESERVED     160u
#define FDS_PER_DATABASE 16u
#define HEAP_TRIM_MS     1000
#define WARN_EVERY_MS    10000

/* ---- setting up ---- */

static bool same_path(const char *a, const char *b)
{
	return bytes_equal(bytes_of(a), bytes_of(b));
}

static bool same_tls(const struct database_url *a, const struct database_url *b)
{
	for (size_t i = 0; i < a->server.n_hosts && i < b->server.n_hosts; i++)
		if (a->server.hosts[i].tls_mode != b->server.hosts[i].tls_mode)
			return false;
	return a->trust.verify == b->trust.verify &&
	       a->trust.only_1_3 == b->trust.only_1_3 &&
	       same_path(a->trust.ca_file, b->trust.ca_file) &&
	       same_path(a->trust.ca_dir, b->trust.ca_dir) &&
	       same_path(a->trust.crl_file, b->trust.crl_file);
}

/* Databases on one server share its upstream. */
static int attach_upstream(struct proxy *p, struct proxy_database *d,
			   struct buf *why)
{
	struct upstream *u = &p->upstreams[p->n_upstreams];
	struct tls_trust trust = d->url.trust;
	int rc = OK;

	for (const struct proxy_database *e = p->databases; e < d; e++) {
		if (e->upstream->dialect != d->url.server.dialect ||
		    strcmp(e->upstream->name, d->url.server.name) != 0)
			continue;
		d->upstream = e->upstream;
		if (same_tls(&e->url, &d->url))
			return OK;
		buf_printf(
			why,
			"its TLS options differ from those of database %s on the same server",
			e->url.name);
		return E_INVALID;
	}
	*u = d->url.server;
	d->upstream = u;
	p->n_upstreams++;
	trust.reload = trust.verify != TLS_VERIFY_NONE;
	for (size_t i = 0; i < u->n_hosts && rc == OK; i++) {
		trust.host = u->hosts[i].host;
		if (u->hosts[i].tls_mode != UPSTREAM_TLS_OFF)
			rc = tls_config_for_client(&u->hosts[i].tls, &trust,
						   why);
	}
	return rc;
}

const struct database_url *proxy_command_url(const struct proxy *p,
					     const struct upstream *upstream,
					     struct bytes user,
					     struct bytes database)
{
	if (!proxy_config_wraps(p->config))
		return NULL;
	for (size_t i = 0; i < p->n_databases; i++) {
		const struct proxy_database *d = &p->databases[i];

		if (d->upstream == upstream &&
		    bytes_equal(bytes_of(d->url.user), user) &&
		    bytes_equal(bytes_of(d->url.name), database))
			return &d->url;
	}
	return NULL;
}

/* A login does not tell two URLs with the same user and database apart. */
static int check_same_options(const struct proxy *p,
			      const struct proxy_database *d, struct buf *why)
{
	const struct database_url *twin = proxy_command_url(
		p, d->upstream, bytes_of(d->url.user), bytes_of(d->url.name));

	if (!twin ||
	    bytes_equal(bytes_of(twin->options), bytes_of(d->url.options)))
		return OK;
	buf_put_text(
		why,
		"an earlier URL has this database with other options; give it once, and set the options in the client");
	return E_INVALID;
}

static int read_databases(struct proxy *p, struct buf *why)
{
	struct proxy_config *c = p->config;
	const char *list = c->database, *url;

	while ((url = config_next_word(&c->arena, &list, " "))) {
		struct proxy_database *d = &p->databases[p->n_databases];
		int rc;

		if (p->n_databases == PROXY_DATABASES_MAX) {
			buf_printf(why, "more than %d databases",
				   PROXY_DATABASES_MAX);
			return E_INVALID;
		}
		buf_printf(why, "database URL %zu: ", p->n_databases + 1);
		rc = database_url_parse(&d->url, &c->arena, url,
					c->password_file, why);
		if (rc == OK)
			rc = attach_upstream(p, d, why);
		if (rc == OK)
			rc = check_same_options(p, d, why);
		if (rc != OK)
			return rc;
		if (d->url.gss_without_tls)
			LOG_WARN(
				"gssencmode=require applies only to phase two, so client sessions may reach the database in clear text; add sslmode=verify-full or sslmode=require",
				LOG_S("server", d->url.server.name),
				LOG_S("database", d->url.name));
		buf_clear(why);
		p->n_databases++;
	}
	return OK;
}

/* All listeners of a protocol lead to its only server. With several servers the
 * first listener leads to the first, and so on: MySQL's server speaks before the
 * client names a database, so the name cannot choose. */
static int pair_listeners(struct proxy *p, enum dialect dialect,
			  struct buf *why)
{
	const struct upstream *servers[PROXY_DATABASES_MAX];
	const char *scheme = database_url_scheme_name(dialect);
	size_t n_servers = 0, n = 0;

	for (size_t i = 0; i < p->n_upstreams; i++)
		if (p->upstreams[i].dialect == dialect)
			servers[n_servers++] = &p->upstreams[i];
	for (size_t i = 0; i < p->n_listeners; i++) {
		if (p->listeners[i].dialect != dialect)
			continue;
		if (n_servers > 0)
			p->listeners[i].upstream = servers[n % n_servers];
		n++;
	}
	if (n == n_servers || (n_servers == 1 && n > 0))
		return OK;
	buf_printf(
		why,
		"%s:// has %zu listeners and %zu database servers; give one listener for "
		"each server, in the same order",
		scheme, n, n_servers);
	return E_INVALID;
}

static int read_listeners(struct proxy *p, struct buf *why)
{
	struct proxy_config *c = p->config;
	const char *list = c->listen, *url;
	int rc = OK;

	while (rc == OK && (url = config_next_word(&c->arena, &list, " \t"))) {
		if (p->n_listeners == PROXY_LISTENERS_MAX) {
			buf_printf(why, "more than %d listeners",
				   PROXY_LISTENERS_MAX);
			return E_INVALID;
		}
		rc = listener_parse(&p->listeners[p->n_listeners++], &c->arena,
				    url, why);
	}
	if (rc == OK)
		rc = pair_listeners(p, DIALECT_POSTGRES, why);
	if (rc == OK)
		rc = pair_listeners(p, DIALECT_MYSQL, why);
	if (rc == OK && *c->tls_cert_file)
		rc = tls_config_for_listener(&p->listener_tls, c->tls_cert_file,
					     c->tls_key_file, why);
	return rc;
}

int proxy_init(struct proxy *p, struct proxy_config *config, struct buf *why)
{
	int rc;

	memset(p, 0, sizeof *p);
	p->config = config;
	p->connections_max = config->connections_max;
	REQUIRE(pthread_mutex_init(&p->lock, NULL) == 0);
	REQUIRE(pthread_mutex_init(&p->problem_lock, NULL) == 0);
	list_init(&p->sessions);
	list_init(&p->ended);
	p->stop_fd = eventfd(0, EFD_CLOEXEC | EFD_NONBLOCK);
	p->ended_fd = eventfd(0, EFD_CLOEXEC | EFD_NONBLOCK);
	if (p->stop_fd < 0 || p->ended_fd < 0) {
		buf_printf(why, "eventfd: %s", strerror(errno));
		return E_IO;
	}
	rc = read_databases(p, why);
	if (rc == OK)
		rc = phase_two_check_resources(p, why);
	if (rc == OK)
		rc = primary_init(p);
	/* `treaty run` makes private listeners, and `treaty agent` has none. Both may share a proxy's file. */
	if (rc == OK && !proxy_config_wraps(config) && !config->is_agent)
		rc = read_listeners(p, why);
	return rc;
}

static void begin_stop(struct proxy *p)
{
	atomic_store(&p->stopping, true);
	(void)eventfd_write(p->stop_fd, 1);
	for (size_t i = 0; i < p->n_listeners; i++)
		listener_close(&p->listeners[i]);
}

void proxy_fini(struct proxy *p)
{
	begin_stop(p);
	phase_two_join_retries(p);
	health_join(p);
	/* A rollback that is still running ends with the process and is repeated. */
	if (treaty_close(p->agent) != TREATY_OK) {
		LOG_WARN(
			"phase two is still running; the coordinator will repeat it",
			LOG_S("error", treaty_last_error()));
		p->config->in_use = true;
		return;
	}
	for (size_t i = 0; i < p->n_upstreams; i++)
		for (size_t h = 0; h < p->upstreams[i].n_hosts; h++)
			tls_config_free(p->upstreams[i].hosts[h].tls);
	tls_config_free(p->listener_tls);
	(void)close(p->stop_fd);
	(void)close(p->ended_fd);
	(void)pthread_mutex_destroy(&p->problem_lock);
	(void)pthread_mutex_destroy(&p->lock);
}

int proxy_open_agent(struct proxy *p, struct buf *why)
{
	const struct proxy_config *c = p->config;
	struct treaty_options o;
	int rc;

	treaty_options_init(&o, sizeof o);
	o.address = c->coordinator;
	o.application = c->application;
	o.key_file = *c->key_file ? c->key_file : NULL;
	o.tls_ca_file = *c->coordinator_ca_file ? c->coordinator_ca_file : NULL;
	o.tls_cert_file =
		*c->coordinator_cert_file ? c->coordinator_cert_file : NULL;
	o.tls_key_file =
		*c->coordinator_key_file ? c->coordinator_key_file : NULL;
	o.request_timeout_ms = c->request_timeout_ms;
	o.undo_columns = c->undo_columns;
	o.version_columns = c->version_columns;
	o.data_columns = c->data_columns;
	o.safe_tables = c->safe_tables;
	o.weak_durability = c->weak_durability;
	if (o.requests_max < 2 * c->connections_max)
		o.requests_max = (uint32_t)(2 * c->connections_max);
	rc = treaty_open(&p->agent, &o);
	if (rc != TREATY_OK)
		buf_printf(why, "coordinator, application or key_file: %s",
			   treaty_last_error());
	if (rc != TREATY_OK || c->is_agent || !c->wait_keys ||
	    !agent_joins_seata(p->agent))
		return rc;
	buf_put_text(
		why,
		"Seata's server cannot tell whether a row was rolled back, so reads cannot wait for undecided rows; use treatyd, or accept such reads with wait_keys = no");
	return E_UNSUPPORTED;
}

/* A session takes two descriptors. An agent has none, but with many databases it
 * needs more than the usual soft limit. */
static void fit_descriptor_limit(struct proxy *p)
{
	uint64_t reserved = FDS_RESERVED + FDS_PER_DATABASE * p->n_databases;
	struct rlimit limit;

	if (getrlimit(RLIMIT_NOFILE, &limit) != 0)
		return;
	limit.rlim_cur = limit.rlim_max;
	if (setrlimit(RLIMIT_NOFILE, &limit) != 0)
		(void)getrlimit(RLIMIT_NOFILE, &limit);
	if (p->n_listeners == 0 ||
	    limit.rlim_cur >= reserved + 2 * p->connections_max)
		return;
	p->connections_max = limit.rlim_cur > reserved + 2
				     ? (limit.rlim_cur - reserved) / 2
				     : 1;
	if (!proxy_config_wraps(p->config))
		LOG_WARN(
			"connections_max is lowered to fit the limit on open files; raise LimitNOFILE",
			LOG_U("connections_max", p->connections_max),
			LOG_U("open_files", limit.rlim_cur));
}

int proxy_listen(struct proxy *p, struct buf *why)
{
	unsigned mode = (unsigned)strtoul(p->config->socket_mode, NULL, 8);
	int rc = OK;

	if (p->n_listeners > 0 || !proxy_config_wraps(p->config))
		fit_descriptor_limit(p);
	for (size_t i = 0; i < p->n_listeners && rc == OK; i++)
		rc = listener_open(&p->listeners[i], mode, why);
	return rc;
}

/* ---- sessions ---- */

static void join_ended_sessions(struct proxy *p)
{
	eventfd_t count;

	(void)eventfd_read(p->ended_fd, &count);
	for (;;) {
		struct session *s = NULL;

		(void)pthread_mutex_lock(&p->lock);
		if (!list_empty(&p->ended)) {
			s = CONTAINER_OF(p->ended.next, struct session, node);
			list_remove(&s->node);
		}
		(void)pthread_mutex_unlock(&p->lock);
		if (!s)
			return;
		(void)pthread_join(s->thread, NULL);
		p->n_refusing -= s->over_limit;
		p->n_serving -= !s->over_limit;
		mem_free(&mem_heap, s);
	}
}

static void note_rejection(struct proxy *p, const struct listener *l,
			   const char *reason)
{
	uint64_t now = clock_ms();

	(void)pthread_mutex_lock(&p->lock);
	proxy_totals_of(p, l->dialect)->rejected++;
	(void)pthread_mutex_unlock(&p->lock);
	if (p->warned_ms != 0 && now - p->warned_ms < WARN_EVERY_MS)
		return;
	p->warned_ms = now;
	LOG_WARN("connections are being rejected", LOG_S("listen", l->url),
		 LOG_S("reason", reason), LOG_U("open", p->n_serving));
}

static void accept_client(struct proxy *p, const struct listener *l)
{
	bool over_limit = p->n_serving >= p->connections_max;
	char peer[sizeof((struct session *)0)->peer];
	int fd = listener_accept(l, peer, sizeof peer);

	if (fd < 0) {
		if (errno != EMFILE && errno != ENFILE && errno != ENOMEM &&
		    errno != ENOBUFS)
			return;
		note_rejection(p, l, strerror(errno));
		clock_sleep_ms(50); /* the listener stays readable */
		return;
	}
	if (over_limit)
		note_rejection(p, l, "connections_max is reached");
	if (over_limit && p->n_refusing >= REFUSING_MAX) {
		(void)close(fd);
	} else if (session_start(p, l, fd, peer, over_limit) == OK) {
		p->n_refusing += over_limit;
		p->n_serving += !over_limit;
	} else if (!over_limit) {
		note_rejection(
			p, l,
			"no thread can be started; check memory and TasksMax");
	}
}

/* glibc keeps freed pages until it is asked. Asks at most once in HEAP_TRIM_MS.
 * `due_ms` and the result are the time of the next trim, or 0. */
static uint64_t trim_heap(struct proxy *p, uint64_t due_ms)
{
	if (!atomic_load(&p->heap_freed))
		return 0;
	if (due_ms == 0)
		return clock_ms() + HEAP_TRIM_MS;
	if (clock_ms() < due_ms)
		return due_ms;
	atomic_store(&p->heap_freed, false);
#ifdef __GLIBC__
	(void)malloc_trim(0);
#endif
	return 0;
}

int proxy_accept_until(struct proxy *p, int fd, uint64_t deadline_ms)
{
	struct pollfd fds[2 + PROXY_LISTENERS_MAX] = {
		{ .fd = fd, .events = POLLIN },
		{ .fd = p->ended_fd, .events = POLLIN },
	};

	for (size_t i = 0; i < p->n_listeners; i++)
		fds[2 + i] = (struct pollfd){ .fd = p->listeners[i].fd,
					      .events = POLLIN };
	for (uint64_t trim_ms = 0;; trim_ms = trim_heap(p, trim_ms)) {
		bool trims_first = trim_ms != 0 &&
				   (deadline_ms == 0 || trim_ms < deadline_ms);
		int rc = poll_until(fds, 2 + p->n_listeners,
				    trims_first ? trim_ms : deadline_ms);

		if (rc == E_TIMEOUT && trims_first)
			continue;
		if (rc == E_TIMEOUT)
			return rc;
		if (rc != OK) { /* the kernel is short of memory */
			clock_sleep_ms(50);
			continue;
		}
		if (fds[1].revents)
			join_ended_sessions(p);
		if (fds[0].revents)
			return OK;
		for (size_t i = 0; i < p->n_listeners; i++)
			if (fds[2 + i].revents)
				accept_client(p, &p->listeners[i]);
	}
}

size_t proxy_count_clients(struct proxy *p)
{
	size_t n = 0;

	(void)pthread_mutex_lock(&p->lock);
	for (struct list *l = p->sessions.next; l != &p->sessions;
	     l = l->next) {
		struct pollfd client = {
			.fd = CONTAINER_OF(l, struct session, node)->client_fd,
			.events = POLLRDHUP
		};

		n += poll(&client, 1, 0) <= 0;
	}
	(void)pthread_mutex_unlock(&p->lock);
	return n;
}

/* Wakes sessions from any wait on their sockets. Returns how many. */
static size_t shut_down_sessions(struct proxy *p, bool logged_in)
{
	size_t n = 0;

	(void)pthread_mutex_lock(&p->lock);
	for (struct list *l = p->sessions.next; l != &p->sessions;
	     l = l->next) {
		struct session *s = CONTAINER_OF(l, struct session, node);

		if (s->logged_in != logged_in || s->client_fd < 0)
			continue;
		(void)shutdown(s->client_fd, SHUT_RDWR);
		if (s->server_fd >= 0)
			(void)shutdown(s->server_fd, SHUT_RDWR);
		n++;
	}
	(void)pthread_mutex_unlock(&p->lock);
	return n;
}

static void await_sessions(struct proxy *p, int fd, uint64_t deadline_ms)
{
	struct pollfd fds[] = { { .fd = fd, .events = POLLIN },
				{ .fd = p->ended_fd, .events = POLLIN } };

	while (p->n_serving + p->n_refusing > 0 && !fds[0].revents &&
	       poll_until(fds, ARRAY_LEN(fds), deadline_ms) != E_TIMEOUT)
		join_ended_sessions(p);
}

size_t proxy_stop(struct proxy *p, int fd)
{
	size_t cut;

	begin_stop(p);
	(void)shut_down_sessions(p, false);
	await_sessions(p, fd, clock_ms() + p->config->stop_timeout_ms);
	cut = shut_down_sessions(p, true);
	await_sessions(p, -1, 0);
	return cut;
}

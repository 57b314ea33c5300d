#include "proxy/session.h"

#include "base/conf/proxy_report.h"
#include "base/log.h"
#include "base/os/clock.h"
#include "proxy/protocol.h"
#include "proxy/proxy.h"
#include "rm-agent/at/resource/resource.h"

#include <poll.h>
#include <stdio.h>
#include <sys/eventfd.h>
#include <sys/mman.h>
#include <sys/socket.h>
#include <unistd.h>

#define STACK_SIZE (MIB + 512 * KIB) /* too small for a transparent huge page */
/* Unsent output above this stops the reading of the other side. */
#define BACKLOG_MAX (256 * KIB)
/* Room beside a message for its header and the start of the next. */
#define FRAMING       (64 * KIB)
#define TRIM_AFTER_MS 1000
#define REFUSE_MS     2000 /* for a client over the limit to send its startup */
#define LAST_FLUSH_MS                                                          \
	10000 /* for the last output after the protocol returned */
#define LINGER_MS 1000

static thread_local char *stack_bottom;

/* ---- the thread ---- */

static void note_stack_bottom(void)
{
	pthread_attr_t attr;
	void *bottom;
	size_t size;

	if (pthread_getattr_np(pthread_self(), &attr) != 0)
		return;
	if (pthread_attr_getstack(&attr, &bottom, &size) == 0)
		stack_bottom = bottom;
	(void)pthread_attr_destroy(&attr);
}

/* Closing a socket that has unread input resets the connection, and the client
 * could lose the error that we sent last. */
static void send_last_output(struct stream *client)
{
	struct pollfd p = { .fd = client->fd, .events = POLLIN };
	uint64_t deadline_ms;
	char discarded[4096];

	client->deadline_ms = clock_ms() + LAST_FLUSH_MS;
	if (stream_flush(client) != OK)
		return;
	if (stream_peek(client).len == 0 && poll(&p, 1, 0) <= 0)
		return;
	(void)shutdown(client->fd, SHUT_WR);
	deadline_ms = clock_ms() + LINGER_MS;
	while (poll_until(&p, 1, deadline_ms) == OK &&
	       recv(client->fd, discarded, sizeof discarded, 0) > 0)
		continue;
}

static void close_session(struct session *s)
{
	struct proxy *p = s->proxy;
	struct proxy_totals *totals = proxy_totals_of(p, s->upstream->dialect);

	(void)pthread_mutex_lock(&p->lock);
	s->server_fd = -1;
	(void)pthread_mutex_unlock(&p->lock);
	stream_fini(&s->server); /* first, because it may hold row locks */
	send_last_output(&s->client);

	(void)pthread_mutex_lock(&p->lock);
	s->client_fd = -1;
	totals->open -= !s->over_limit;
	for (size_t i = 0; i < SESSION_COUNTERS; i++)
		totals->counts[i] += atomic_load(&s->counts[i]);
	list_remove(&s->node);
	list_append(&p->ended, &s->node);
	(void)pthread_mutex_unlock(&p->lock);
	(void)eventfd_write(p->ended_fd, 1);
	stream_fini(&s->client);
}

static void *session_main(void *session)
{
	struct session *s = session;
	const struct protocol *protocol =
		s->upstream->dialect == DIALECT_POSTGRES ? &pg_protocol
							 : &my_protocol;

	note_stack_bottom();
	LOG_DEBUG("connection opened", LOG_U("connection", s->id),
		  LOG_S("client", s->peer));
	if (s->over_limit)
		protocol->refuse(
			s,
			"treaty-proxy has too many connections; see its setting connections_max");
	else
		protocol->serve(s);
	REQUIRE(!s->gate);
	LOG_DEBUG("connection closed", LOG_U("connection", s->id),
		  LOG_S("client_error", s->client.why),
		  LOG_S("server_error", s->server.why));
	close_session(s);
	return NULL;
}

static void init_session(struct session *s, struct proxy *p,
			 const struct listener *l, int fd)
{
	const struct proxy_config *c = p->config;

	s->proxy = p;
	s->id = ++p->last_id;
	s->upstream = l->upstream;
	s->client_is_unix = l->path != NULL;
	s->client_tls = p->listener_tls;
	s->client_tls_required = p->listener_tls && c->require_tls && !l->path;
	s->message_max = c->message_max;
	s->login = (struct db_client){ .database = s->database,
				       .user = s->user,
				       .application = s->application };
	s->client_fd = fd;
	s->server_fd = -1;
	xid_state_init(&s->xid, c->require_xid || c->strict, p->pinned_xid);
	stream_init(&s->client, fd, c->message_max + FRAMING);
	/* Neither kind of server sends a message of more than 1 GiB. */
	stream_init(&s->server, -1, GIB + FRAMING);
	s->client.deadline_ms =
		clock_ms() + (s->over_limit ? REFUSE_MS : c->login_timeout_ms);
	s->server.deadline_ms = s->client.deadline_ms;
	list_init(&s->node);
}

int session_start(struct proxy *p, const struct listener *l, int fd,
		  const char *peer, bool over_limit)
{
	struct proxy_totals *totals = proxy_totals_of(p, l->dialect);
	struct session *s = mem_alloc(&mem_heap, sizeof *s);
	pthread_attr_t attr;
	bool started;

	if (!s || pthread_attr_init(&attr) != 0) {
		mem_free(&mem_heap, s);
		(void)close(fd);
		return E_NOMEM;
	}
	s->over_limit = over_limit;
	init_session(s, p, l, fd);
	(void)snprintf(s->peer, sizeof s->peer, "%s", peer);
	(void)pthread_attr_setstacksize(&attr, STACK_SIZE);

	(void)pthread_mutex_lock(&p->lock);
	started = pthread_create(&s->thread, &attr, session_main, s) == 0;
	if (started) {
		list_append(&p->sessions, &s->node);
		totals->open += !over_limit;
		totals->accepted += !over_limit;
	}
	(void)pthread_mutex_unlock(&p->lock);
	(void)pthread_attr_destroy(&attr);
	if (started)
		return OK;
	stream_fini(&s->client);
	mem_free(&mem_heap, s);
	return E_LIMIT;
}

/* ---- logging in ---- */

int session_connect(struct session *s, struct buf *why)
{
	struct proxy *p = s->proxy;
	uint64_t deadline_ms = s->client.deadline_ms;
	int fd = -1, rc;

	REQUIRE(s->server.fd < 0);
	if (deadline_ms == 0)
		deadline_ms = clock_ms() + p->config->login_timeout_ms;
	rc = primary_connect(p, s->upstream, deadline_ms, &s->host, &fd, why);
	(void)pthread_mutex_lock(&p->lock);
	s->server_fd = fd;
	proxy_totals_of(p, s->upstream->dialect)->connect_errors += rc != OK;
	/* A stop or a change of primary has already woken the other sessions. */
	if (rc == OK && ((!s->logged_in && session_stopping(s)) ||
			 s->host != primary_host(p, s->upstream)))
		(void)shutdown(fd, SHUT_RDWR);
	(void)pthread_mutex_unlock(&p->lock);
	s->server.fd = fd;
	s->server.deadline_ms = s->client.deadline_ms;
	if (rc == OK)
		s->login.host = s->host->name;
	else
		LOG_WARN("cannot connect a client to its database",
			 LOG_U("connection", s->id),
			 LOG_S("error", buf_text(why)));
	return rc;
}

void session_set_name(char name[SESSION_NAME_SIZE], struct bytes value)
{
	const size_t len = value.len < SESSION_NAME_SIZE
				   ? value.len
				   : SESSION_NAME_SIZE - 1;

	if (len > 0)
		memcpy(name, value.data, len);
	name[len] = '\0';
}

void session_logged_in(struct session *s)
{
	s->client.deadline_ms = 0;
	s->server.deadline_ms = 0;
	(void)pthread_mutex_lock(&s->proxy->lock);
	s->logged_in = true;
	(void)pthread_mutex_unlock(&s->proxy->lock);
}

/* ---- waiting ---- */

bool session_stopping(const struct session *s)
{
	return atomic_load_explicit(&s->proxy->stopping, memory_order_relaxed);
}

/* Gives back the buffers, and the stack pages that deeper calls have touched. */
static void trim_session(struct session *s)
{
	size_t page = (size_t)sysconf(_SC_PAGESIZE);
	const char *frame = __builtin_frame_address(0);

	stream_trim(&s->client);
	stream_trim(&s->server);
	s->trimmed = true;
	if (stack_bottom && frame > stack_bottom + 2 * page)
		(void)madvise(stack_bottom,
			      ((size_t)(frame - stack_bottom) / page - 1) *
				      page,
			      MADV_DONTNEED);
}

/* Between transactions, the engine's arenas hold only the last statement's rows. */
static void trim_engine(struct session *s)
{
	if (s->gate && at_gate_trim(s->gate) &&
	    !atomic_exchange(&s->proxy->heap_freed, true))
		(void)eventfd_write(s->proxy->ended_fd, 1);
}

static struct pollfd poll_entry(const struct stream *s, bool reads)
{
	short events = (short)((reads ? POLLIN : 0) |
			       (stream_unsent(s) > 0 ? POLLOUT : 0));

	return (struct pollfd){ .fd = events && s->error == OK ? s->fd : -1,
				.events = events };
}

/* One poll, and a read from each side that is wanted and readable. */
static void await_input(struct session *s, bool from_client, bool from_server,
			bool idle)
{
	struct pollfd fds[] = {
		poll_entry(&s->client, from_client),
		poll_entry(&s->server, from_server),
		{ .fd = idle ? s->proxy->stop_fd : -1, .events = POLLIN },
	};
	uint64_t deadline_ms = s->client.deadline_ms;
	bool client_ready = from_client && stream_has_hidden_input(&s->client);
	bool server_ready = from_server && stream_has_hidden_input(&s->server);

	if (client_ready || server_ready) {
		/* No wait. */
	} else if (deadline_ms != 0) {
		int rc = poll_until(fds, ARRAY_LEN(fds), deadline_ms);

		if (rc != OK)
			(void)stream_fail(&s->client, rc);
	} else if (poll(fds, ARRAY_LEN(fds), s->trimmed ? -1 : TRIM_AFTER_MS) ==
		   0) {
		if (idle)
			trim_engine(s);
		trim_session(s);
		return;
	}
	s->trimmed = false;
	if (client_ready || (from_client && (fds[0].revents & ~POLLOUT)))
		(void)stream_read(&s->client);
	if (server_ready || (from_server && (fds[1].revents & ~POLLOUT)))
		(void)stream_read(&s->server);
}

static bool take_fresh(struct stream *s)
{
	bool fresh = s->fresh && stream_peek(s).len > 0;

	s->fresh = false;
	return fresh;
}

int session_pump(struct session *s, unsigned flags)
{
	struct stream *client = &s->client, *server = &s->server;

	for (;;) {
		bool idle, failed;
		int sides = 0;

		stream_write(server);
		stream_write(client);
		if ((flags & PUMP_CLIENT) && take_fresh(client))
			sides |= PUMP_CLIENT;
		if ((flags & PUMP_SERVER) && take_fresh(server))
			sides |= PUMP_SERVER;
		if (sides != 0)
			return sides;
		/* What one side sent before it failed still reaches the other. */
		failed = client->error != OK || server->error != OK;
		if (failed &&
		    stream_unsent(client) + stream_unsent(server) == 0)
			return client->error != OK ? client->error
						   : server->error;
		idle = !failed && (flags & PUMP_IDLE) &&
		       stream_unsent(client) == 0;
		if (idle && session_stopping(s))
			return E_AGAIN;
		await_input(s,
			    (flags & PUMP_CLIENT) &&
				    stream_unsent(server) < BACKLOG_MAX,
			    (flags & PUMP_SERVER) &&
				    stream_unsent(client) < BACKLOG_MAX,
			    idle);
	}
}

/* ---- AT ---- */

static int open_session_db(void *session, struct db **out,
			   struct db_error *error)
{
	struct session *s = session;

	return s->open_db(s->open_ctx, out, error);
}

static bool client_has_gone(void *session)
{
	return stream_peer_gone(&((struct session *)session)->client);
}

static int trust_names(struct treaty_at *at, const char *list,
		       int (*trust)(struct treaty_at *at, const char *name))
{
	struct arena arena;
	const char *name;
	int rc = OK;

	arena_init(&arena, &mem_heap, 1024);
	while (rc == OK && (name = config_next_word(&arena, &list, ", \t")))
		rc = trust(at, name);
	arena_fini(&arena);
	return rc;
}

static int configure_engine(void *session, struct treaty_at *at)
{
	const struct session *s = session;
	struct proxy *p = s->proxy;
	const char *tables, *functions;
	int rc;

	(void)pthread_mutex_lock(&p->lock);
	tables = p->config->trust_tables;
	functions = p->config->trust_functions;
	(void)pthread_mutex_unlock(&p->lock);
	rc = treaty_at_wait_keys(at, p->config->wait_keys);
	if (rc == OK)
		rc = trust_names(at, tables, treaty_at_trust_table);
	return rc == OK ? trust_names(at, functions, treaty_at_trust_function)
			: rc;
}

int session_open_gate(struct session *s,
		      int (*open)(void *ctx, struct db **out,
				  struct db_error *error),
		      void *ctx)
{
	const struct at_gate_session hooks = {
		.dialect = s->upstream->dialect,
		.open = open_session_db,
		.abandoned = client_has_gone,
		.wrapped = configure_engine,
		.trust_version = &s->proxy->trust_version,
		.ctx = s,
		.client = &s->login,
	};
	struct proxy *p = s->proxy;
	struct at_gate *gate;
	int rc;

	REQUIRE(!s->gate);
	s->open_db = open;
	s->open_ctx = ctx;
	rc = at_gate_new(p->agent, &p->config->at, &hooks, &gate);
	if (rc != OK)
		return rc;
	(void)pthread_mutex_lock(&p->lock);
	s->gate = gate;
	(void)pthread_mutex_unlock(&p->lock);
	return OK;
}

void session_close_gate(struct session *s)
{
	struct at_gate *gate = s->gate;

	(void)pthread_mutex_lock(&s->proxy->lock);
	s->gate = NULL;
	(void)pthread_mutex_unlock(&s->proxy->lock);
	at_gate_free(gate);
}

struct at_gate_scope session_scope(const struct session *s)
{
	const bool strict = s->proxy->config->strict;
	struct at_gate_scope scope = { .xid = xid_state_current(&s->xid),
				       .queues = s->xid.queues,
				       .outside_of = s->xid.outside_of,
				       .unbound = strict && s->xid.unbound };

	scope.refuse_writes = scope.unbound || !xid_state_may_write(&s->xid);
	scope.respect_locks = strict && !scope.xid && !scope.refuse_writes;
	scope.waits = s->proxy->config->wait_keys && !scope.xid &&
		      !scope.respect_locks;
	return scope;
}

static struct at_resource *find_served_database(const struct session *s)
{
	for (size_t i = 0; i < s->proxy->n_databases; i++) {
		const struct proxy_database *d = &s->proxy->databases[i];

		if (d->upstream == s->upstream && atomic_load(&d->served) &&
		    strcmp(d->url.name, s->database) == 0)
			return d->resource;
	}
	return NULL;
}

static void put_report(const struct session *s, struct buf *out)
{
	const struct proxy_config *c = s->proxy->config;
	struct at_resource *served = find_served_database(s);

	buf_printf(out, PROXY_REPORT_PREFIX "strict=%s wait_keys=%s serves=%s ",
		   c->strict ? "yes" : "no", c->wait_keys ? "yes" : "no",
		   served ? "yes" : "no");
	if (s->upstream->dialect == DIALECT_POSTGRES)
		buf_put_text(out, "inherits=yes ");
	if (s->upstream->n_hosts > 1)
		buf_put_text(out, "fails_over=yes ");
	if (!treaty_connected(s->proxy->agent))
		buf_put_text(out, "connected=no ");
	if (served)
		buf_printf(out, "detector_lacks=%s ",
			   at_resource_detector_lacks(served, s->user));
	if (*c->data_columns)
		buf_printf(out, "data_columns=%s; ", c->data_columns);
	buf_printf(out, "version_columns=%s;", c->version_columns);
}

int session_set_xid(struct session *s, const struct xid_command *command,
		    struct buf *why)
{
	const struct bytes value = { (const uint8_t *)command->value,
				     command->len };
	int rc;

	if (command->kind == XID_COMMAND_SET &&
	    bytes_equal(value, BYTES(PROXY_REPORT_XID))) {
		xid_state_set_failed(&s->xid);
		put_report(s, why);
		return E_INVALID;
	}
	rc = xid_command_run(command, &s->xid, why);
	if (rc != OK || !s->gate)
		return rc;
	rc = at_gate_check_xid(s->gate, s->xid.xid);
	if (rc != OK) {
		buf_put_text(why, at_gate_error(s->gate).message);
		xid_state_set_failed(&s->xid);
	}
	return rc;
}

void session_set_key(struct session *s, struct bytes key)
{
	if (key.len == 0 || key.len > sizeof s->key)
		return;
	(void)pthread_mutex_lock(&s->proxy->lock);
	memcpy(s->key, key.data, key.len);
	s->key_len = key.len;
	(void)pthread_mutex_unlock(&s->proxy->lock);
}

/* The caller holds the proxy's lock. */
static struct session *find_by_key(const struct session *s, struct bytes key)
{
	struct list *all = &s->proxy->sessions;

	/* Newest first, because a restarted MySQL uses connection ids again. */
	for (struct list *l = all->prev; key.len > 0 && l != all; l = l->prev) {
		struct session *other = CONTAINER_OF(l, struct session, node);

		if (other->gate && other->upstream == s->upstream &&
		    bytes_equal(key,
				(struct bytes){ other->key, other->key_len }))
			return other;
	}
	return NULL;
}

void session_announce_cancel(struct session *s, struct bytes key)
{
	struct session *victim;

	(void)pthread_mutex_lock(&s->proxy->lock);
	victim = find_by_key(s, key);
	if (victim)
		atomic_fetch_add(&victim->cancels_in_flight, 1);
	(void)pthread_mutex_unlock(&s->proxy->lock);
}

void session_await_cancels(struct session *s)
{
	while (atomic_load(&s->cancels_in_flight) > 0)
		clock_sleep_ms(1);
}

void session_cancel(struct session *s, struct bytes key, uint64_t ticket)
{
	struct session *victim;

	(void)pthread_mutex_lock(&s->proxy->lock);
	victim = find_by_key(s, key);
	if (victim) {
		at_gate_cancel(victim->gate, ticket);
		if (atomic_load(&victim->cancels_in_flight) > 0)
			atomic_fetch_sub(&victim->cancels_in_flight, 1);
	}
	(void)pthread_mutex_unlock(&s->proxy->lock);
}

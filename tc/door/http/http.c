#include "tc/door/http/http.h"

#include "base/log.h"
#include "tc/door/http/denied.h"
#include "tc/door/http/later.h"
#include "tc/door/http/server/capacity.h"
#include "tc/door/http/server/listen.h"
#include "tc/door/http/server/stream.h"

#include <unistd.h>

#include <gnutls/abstract.h>
#include <sys/socket.h>

/*
 * libmicrohttpd without a thread: its epoll fd is in the loop's epoll, and
 * MHD_run() does what is due.
 *
 *   conn   one TCP connection. On `conns`, oldest phase first, while the client
 *          has to do something (send a request, take an answer); shut down when
 *          that takes longer than request_ms.
 *   call   one request of it. On `asked` from the step of the core until its
 *          reply. That mostly comes in the same turn of the loop, so the library
 *          is told to forget the connection for a while (which costs it three
 *          system calls) only when it asks in the next one and there is none.
 *
 * The library closes a connection only by itself. shutdown() of the socket
 * makes it see the end of the stream and do so.
 */

/* The library keeps a request's headers, a second copy of its cookies and the
 * response's headers in this much memory. */
#define CONNECTION_MEMORY 32768

#define CONNECTIONS_DEFAULT 10000
#define QUEUED_DEFAULT      64

/* After a restart all clients connect at once, and a dropped SYN costs a second.
 * With TLS, though, the backlog must drain within the packages' connect timeout of
 * 2 s. Otherwise every handshake is made for a client that has already given up. */
#define BACKLOG_PLAIN 4096
#define BACKLOG_TLS   128

void http_config_default(struct http_config *config)
{
	*config = (struct http_config){
		.address = HTTP_ADDRESS_DEFAULT,
		.version = "unknown",
		.streams_max = 64,
		.body_max = 1 << 20,
		.request_ms = 30000,
		.reply_ms = 30000,
	};
	http_rate_default(&config->rate);
}

size_t http_connections_wanted(const struct http_config *config)
{
	return config->connections_max ? config->connections_max
				       : CONNECTIONS_DEFAULT;
}

/* ---- what the loop calls ---- */

static void close_late_conns(struct http_door *d)
{
	LIST_EACH(node, &d->conns) {
		struct conn *c = CONTAINER_OF(node, struct conn, on);

		if (c->due_ms > http_now_ms(d))
			break;
		if (!c->idle) {
			LOG_INFO("http client too slow, closing",
				 LOG_B("client", bytes_of(c->client.text)),
				 LOG_U("limit_ms", d->request_ms));
			d->stats.refused++;
		}
		(void)shutdown(c->fd, SHUT_RDWR);
		http_conn_expect(d, c); /* the library closes it in this turn */
	}
}

/* Its answer is there: the connection goes on in the next process(). */
static void wake(struct call *call)
{
	struct http_door *d = call->door;

	list_remove(&call->on);
	call->state = CALL_ANSWERED;
	if (call->conn)
		http_conn_expect(d, call->conn);
	if (call->suspended)
		MHD_resume_connection(call->connection);
	call->suspended = false;
	d->answers = true;
	d->library_due_ms = 0;
}

static void give_up(struct list *calls, uint64_t up_to_ms)
{
	LIST_EACH(node, calls) {
		struct call *call = CONTAINER_OF(node, struct call, on);

		if (call->due_ms > up_to_ms)
			break;
		http_call_give_up(call);
		wake(call);
	}
}

static void start_deferred(struct http_door *d)
{
	LIST_EACH(node, &d->deferred) {
		struct call *call = CONTAINER_OF(node, struct call, on);

		if (capacity_has_room(call) && http_call_start(call))
			wake(call);
	}
}

static void refuse_deferred(struct http_door *d, uint64_t up_to_ms)
{
	LIST_EACH(node, &d->deferred) {
		struct call *call = CONTAINER_OF(node, struct call, on);

		if (call->due_ms > up_to_ms)
			break;
		wake(call);
		capacity_refuse(call);
	}
}

static void read_on(struct http_door *d)
{
	LIST_EACH(node, &d->asked) {
		struct call *call = CONTAINER_OF(node, struct call, on);

		if (call->reads && !http_later_reads(call) &&
		    http_call_read(call))
			wake(call);
	}
}

/* One run queues an answer, the next one sends it, and one more is done with it
 * and may find the client's next request. Between two turns of the loop each of
 * them would wait for a disk. */
static void run_library(struct http_door *d)
{
	int runs = d->answers ? 3 : 1;

	d->answers = false;
	d->turn++;
	while (runs-- > 0)
		(void)MHD_run(d->daemon);
}

static bool door_process(void *self, uint64_t now_ms)
{
	struct http_door *d = self;
	MHD_UNSIGNED_LONG_LONG wait_ms;
	uint64_t closed = d->stats.closed;

	read_on(d);
	give_up(&d->asked, now_ms);
	close_late_conns(d);
	capacity_evict(d);
	http_streams_tend(d);
	denied_report(d->port);
	run_library(d);
	d->library_due_ms = UINT64_MAX;
	if (MHD_get_timeout(d->daemon, &wait_ms) == MHD_YES)
		d->library_due_ms = now_ms + wait_ms;
	/* When it is full the library listens no more, and it begins again only
	 * in the run after the one in which somebody left. */
	if (d->stats.closed != closed)
		d->library_due_ms = now_ms;
	start_deferred(d);
	refuse_deferred(d, now_ms);
	return d->library_due_ms <= now_ms;
}

static uint64_t first_due(const struct http_door *d)
{
	struct list *conn = list_first(&d->conns);
	struct list *call = list_first(&d->asked);
	struct list *deferred = list_first(&d->deferred);
	uint64_t due = UINT64_MAX;

	if (conn)
		due = CONTAINER_OF(conn, struct conn, on)->due_ms;
	if (call && CONTAINER_OF(call, struct call, on)->due_ms < due)
		due = CONTAINER_OF(call, struct call, on)->due_ms;
	if (deferred && CONTAINER_OF(deferred, struct call, on)->due_ms < due)
		due = CONTAINER_OF(deferred, struct call, on)->due_ms;
	return due;
}

static uint64_t door_deadline(const void *self)
{
	const struct http_door *d = self;
	uint64_t due = first_due(d);

	if (!list_empty(&d->steps))
		return 0;
	if (capacity_deadline(d) < due)
		due = capacity_deadline(d);
	if (denied_deadline(d->port) < due)
		due = denied_deadline(d->port);
	if (d->streams_due_ms < due)
		due = d->streams_due_ms;
	return d->library_due_ms < due ? d->library_due_ms : due;
}

/* NULL if its client has given up. */
static struct call *find_waiting_call(struct http_door *d, uint64_t id)
{
	LIST_EACH(node, &d->asked) {
		struct call *call = CONTAINER_OF(node, struct call, on);

		if (call->id == id)
			return call;
	}
	return NULL;
}

static void door_reply(void *self, const struct reply *reply)
{
	struct call *call = find_waiting_call(self, reply->id);

	if (call && http_call_replied(call, reply))
		wake(call);
}

static void door_hashed(void *self, uint64_t id, int err, struct bytes hash)
{
	struct call *call = find_waiting_call(self, id);

	if (call && http_call_hashed(call, err, hash))
		wake(call);
}

static void door_oidc_done(void *self, uint64_t id,
			   const struct oidc_result *result)
{
	struct call *call = find_waiting_call(self, id);

	if (call && http_call_oidc_done(call, result))
		wake(call);
}

/* The http door has no peers that run branches. */
static void door_command(void *self, const struct command *command)
{
	(void)self;
	(void)command;
}

/* Answers that tell of changes leave when these are durable. */
static void wake_durable(struct http_door *d)
{
	uint64_t durable = door_kept(d->port).durable;

	if (durable == d->durable)
		return;
	d->durable = durable;
	LIST_EACH(node, &d->asked) {
		struct call *call = CONTAINER_OF(node, struct call, on);

		if (call->rests_on > 0 && call->rests_on <= durable)
			wake(call);
	}
}

/* Ask what follows from the replies of this turn. Writing is MHD_run()'s
 * business; deadline() says that it is due. */
static void door_flush(void *self)
{
	struct http_door *d = self;

	wake_durable(d);
	LIST_EACH(node, &d->steps) {
		struct call *call = CONTAINER_OF(node, struct call, on);

		http_call_ask(call);
		if (call->state == CALL_ANSWERED)
			wake(call);
	}
	http_streams_notice(d);
}

static void stop_listening(struct http_door *d)
{
	if (d->listen_fd >= 0)
		(void)close(d->listen_fd);
	d->listen_fd = -1;
}

static void door_drain(void *self)
{
	struct http_door *d = self;

	if (d->listen_fd >= 0 &&
	    MHD_quiesce_daemon(d->daemon) != MHD_INVALID_SOCKET)
		stop_listening(d);
	http_streams_close(d);
}

static bool door_idle(const void *self)
{
	const struct http_door *d = self;

	return d->busy == d->waits && list_empty(&d->deferred) &&
	       denied_deadline(d->port) > 0;
}

static struct door_stats door_stats(const void *self)
{
	const struct http_door *d = self;
	struct door_stats stats = d->stats;

	stats.streams_now = d->api.streams_now;
	stats.connections_max = capacity_limit(d);
	return stats;
}

static void door_close(void *self)
{
	struct http_door *d = self;

	door_drain(d);
	if (d->port->passwords)
		d->port->passwords->done = NULL;
	if (d->api.oidc)
		d->api.oidc->done = NULL;
	/* The library must not be stopped with sleeping connections. */
	refuse_deferred(d, UINT64_MAX);
	give_up(&d->asked, UINT64_MAX);
	give_up(&d->steps, UINT64_MAX);
	(void)MHD_run(d->daemon);
	MHD_stop_daemon(d->daemon);
	stop_listening(d);
	REQUIRE(d->stats.connections_now == 0 && list_empty(&d->asked) &&
		list_empty(&d->steps) && list_empty(&d->streams));
	http_calls_fini(d);
	server_tls_free(d->tls);
	http_rate_free(d->rate);
	http_news_fini(&d->news);
	mem_free(d->mem, d);
}

static int door_reload(void *self, struct buf *error)
{
	struct http_door *d = self;

	return d->tls ? server_tls_reload(d->tls, error) : OK;
}

/* ---- opening ---- */

static void on_library_error(void *ctx, const char *fmt, va_list args)
	PRINTF_LIKE(2, 0);

static void on_library_error(void *ctx, const char *fmt, va_list args)
{
	const struct http_door *d = ctx;
	struct buf text;

	buf_init(&text, d->mem);
	buf_vprintf(&text, fmt, args);
	while (text.len > 0 && text.data[text.len - 1] == '\n')
		text.len--;
	LOG_DEBUG("libmicrohttpd", LOG_B("text", buf_bytes(&text)));
	buf_fini(&text);
}

/* A connection gets its certificates when it begins (server_tls_begin()). One
 * that could not be given any has none, and ends in the handshake. */
static int no_certificate(gnutls_session_t session,
			  const gnutls_datum_t *issuers, int n_issuers,
			  const gnutls_pk_algorithm_t *algorithms,
			  int n_algorithms, gnutls_pcert_st **chain,
			  unsigned *n_chain, gnutls_privkey_t *key)
{
	(void)session;
	(void)issuers;
	(void)n_issuers;
	(void)algorithms;
	(void)n_algorithms;
	(void)chain;
	(void)n_chain;
	(void)key;
	return -1;
}

/* The last options are only read if there is TLS. */
static struct MHD_Daemon *start_library(struct http_door *d,
					const struct http_config *config)
{
	/* The library's own time-out only counts silence; ours is first. */
	unsigned silence_s = (unsigned)(config->request_ms / 1000 + 5);
	unsigned sockets = (unsigned)(capacity_limit(d) + capacity_spare(d));
	unsigned flags =
		MHD_USE_EPOLL | MHD_ALLOW_SUSPEND_RESUME | MHD_USE_ERROR_LOG;

	return MHD_start_daemon(
		d->tls ? flags | MHD_USE_TLS : flags, 0, http_on_knock, d,
		http_on_request, d, MHD_OPTION_EXTERNAL_LOGGER,
		on_library_error, d, MHD_OPTION_LISTEN_SOCKET, d->listen_fd,
		MHD_OPTION_URI_LOG_CALLBACK, http_on_target, d,
		MHD_OPTION_NOTIFY_COMPLETED, http_on_completed, d,
		MHD_OPTION_NOTIFY_CONNECTION, http_on_connection, d,
		MHD_OPTION_CONNECTION_LIMIT, sockets,
		MHD_OPTION_CONNECTION_TIMEOUT, silence_s,
		MHD_OPTION_CONNECTION_MEMORY_LIMIT, (size_t)CONNECTION_MEMORY,
		MHD_OPTION_STRICT_FOR_CLIENT, 1,
		d->tls ? MHD_OPTION_HTTPS_PRIORITIES : MHD_OPTION_END,
		SERVER_TLS_PRIORITIES, MHD_OPTION_HTTPS_CERT_CALLBACK,
		no_certificate, MHD_OPTION_END);
}

/* Half of the connections are for who only wants to ask something. */
static size_t streams_max(const struct http_door *d,
			  const struct http_config *config)
{
	size_t half = capacity_limit(d) / 2;

	return config->streams_max < half ? config->streams_max : half;
}

/* A row's holder needs a connection to go on. It may also need a thread: each
 * queued request of the Python package's asyncio interface blocks one of 256.
 * So the default does not follow the number of connections. */
static uint32_t queued_max(const struct http_door *d,
			   const struct http_config *config)
{
	uint32_t quarter = (uint32_t)(capacity_limit(d) / 4);

	return config->connections_max || quarter < QUEUED_DEFAULT
		       ? quarter
		       : QUEUED_DEFAULT;
}

static struct http_door *door_new(const struct mem *mem,
				  const struct http_config *config,
				  const struct door_port *port)
{
	struct http_door *d = mem_alloc(mem, sizeof *d);
	struct bytes version = bytes_of(config->version);

	if (!d)
		return NULL;
	d->mem = mem;
	d->port = port;
	d->request_ms = config->request_ms ? config->request_ms : 1;
	d->reply_ms = config->reply_ms;
	d->connections_max = http_connections_wanted(config);
	d->listen_fd = -1;
	d->behind_proxy = config->behind_proxy;
	if (version.len > sizeof d->version - 1)
		version.len = sizeof d->version - 1;
	if (version.len > 0)
		memcpy(d->version, version.data, version.len);
	d->api = (struct http_api){ .port = port,
				    .version = d->version,
				    .body_max = config->body_max,
				    .began_ms = http_now_ms(d),
				    .names = bytes_of(config->names),
				    .streams_max = streams_max(d, config) };
	d->api.queued_max = queued_max(d, config);
	d->api.agents_must_sign = config->agents_must_sign;
	d->api.seata_databases = config->seata_databases;
	d->api.base_path = bytes_of(config->base_path);
	d->api.oidc = config->oidc;
	http_news_init(&d->news, mem);
	d->streams_due_ms = UINT64_MAX;
	list_init(&d->conns);
	list_init(&d->evictable);
	list_init(&d->strangers);
	list_init(&d->deferred);
	list_init(&d->asked);
	list_init(&d->steps);
	list_init(&d->streams);
	list_init(&d->spare);
	return d;
}

static void fill_door(struct door *out, struct http_door *d)
{
	const union MHD_DaemonInfo *info =
		MHD_get_daemon_info(d->daemon, MHD_DAEMON_INFO_EPOLL_FD);

	REQUIRE(info && info->epoll_fd >= 0);
	*out = (struct door){
		.self = d,
		.number = DOOR_HTTP,
		.name = "http",
		.address = d->address,
		.fd = info->epoll_fd,
		.process = door_process,
		.deadline = door_deadline,
		.reply = door_reply,
		.command = door_command,
		.flush = door_flush,
		.drain = door_drain,
		.idle = door_idle,
		.stats = door_stats,
		.reload = door_reload,
		.close = door_close,
	};
}

static int open_library(struct http_door *d, const struct http_config *config,
			struct buf *error)
{
	d->api.listen = bytes_of(d->address);
	d->daemon = start_library(d, config);
	if (d->daemon)
		return OK;
	buf_printf(error,
		   "the HTTP listener on %s could not be started; "
		   "treatyd may be out of file descriptors or memory",
		   d->address);
	return E_IO;
}

static bool has_tls(const struct http_config *config)
{
	return config->tls.cert && *config->tls.cert;
}

int http_open(struct door *out, const struct mem *mem,
	      const struct http_config *config, const struct door_port *port,
	      struct buf *error)
{
	struct http_door *d = door_new(mem, config, port);
	int rc;

	if (!d)
		return E_NOMEM;
	rc = http_rate_new(&d->rate, mem, &config->rate);
	if (rc == OK && has_tls(config))
		rc = server_tls_new(&d->tls, mem, &config->tls, error);
	if (rc == OK)
		rc = http_listen(
			config->address, d->tls || config->behind_proxy,
			d->tls ? BACKLOG_TLS : BACKLOG_PLAIN, &d->listen_fd,
			d->address, sizeof d->address, error);
	if (rc == OK)
		rc = open_library(d, config, error);
	if (rc != OK) {
		stop_listening(d);
		server_tls_free(d->tls);
		http_rate_free(d->rate);
		http_news_fini(&d->news);
		mem_free(mem, d);
		return rc;
	}
	if (port->passwords) {
		port->passwords->door = d;
		port->passwords->done = door_hashed;
	}
	if (config->oidc) {
		config->oidc->door = d;
		config->oidc->done = door_oidc_done;
	}
	fill_door(out, d);
	return OK;
}

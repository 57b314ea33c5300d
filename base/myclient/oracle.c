#include "base/myclient/myclient.h"

/* myclient.h with Oracle's libmysqlclient, 8.0.22 or later. */

#if TREATY_LIBMYSQLCLIENT

#include <mysql/client_plugin.h>
#include <poll.h>
#include <pthread.h>
#include <stdatomic.h>

/* ---- watching a connection's commands ---- */

/* The interface of protocol trace plugins, whose header MySQL does not install. The library
 * accepts a plugin only if its version is the same. */
#define TRACE_INTERFACE    MYSQL_CLIENT_TRACE_PLUGIN_INTERFACE_VERSION
#define TRACE_SEND_COMMAND 12

static_assert(TRACE_INTERFACE <= 0x0200, "a newer interface of trace plugins");

struct trace_arguments {
	const char *plugin_name;
	int command;
	const uint8_t *header;
	size_t header_len;
	const uint8_t *packet;
	size_t packet_len;
};

struct trace_plugin {
	struct st_mysql_client_plugin plugin;
	void (*start)(void);
	void (*stop)(void);
	int (*event)(void *self, void *data, MYSQL *conn, int stage, int event,
		     struct trace_arguments arguments);
};

static _Atomic(myclient_watcher) the_watcher;
static thread_local bool has_seen_ping;

static MYSQL_STMT *find_statement(MYSQL *conn, const uint8_t id[4])
{
	const unsigned long wanted =
		id[0] | id[1] << 8 | id[2] << 16 | (unsigned long)id[3] << 24;

	for (LIST *l = conn->stmts; l; l = l->next)
		if (((MYSQL_STMT *)l->data)->stmt_id == wanted)
			return l->data;
	return NULL;
}

static int on_trace_event(void *self, void *data, MYSQL *conn, int stage,
			  int event, struct trace_arguments a)
{
	const myclient_watcher watcher = the_watcher;
	struct myclient_command c = { .conn = conn };

	(void)self, (void)data, (void)stage;
	if (event != TRACE_SEND_COMMAND || !watcher)
		return 0;
	has_seen_ping |= a.command == COM_PING;
	if (a.command == COM_QUERY) {
		c.kind = MYCLIENT_QUERY;
		c.sql = (struct bytes){ a.packet, a.packet_len };
		(void)watcher(&c);
	} else if (a.command == COM_STMT_EXECUTE && a.header_len >= 4) {
		c.kind = MYCLIENT_EXECUTE;
		c.stmt = find_statement(conn, a.header);
		if (c.stmt)
			(void)watcher(&c);
	}
	return 0;
}

bool myclient_watch(MYSQL *conn, myclient_watcher watcher)
{
	the_watcher = watcher;
	has_seen_ping = false;
	/* A lost connection is for its next statement to report. */
	return mysql_ping(conn) != 0 || has_seen_ping;
}

/* ---- connections ---- */

/* The first mysql_init() would initialize the library itself, without a lock. */
static void init_library(void)
{
	static struct trace_plugin trace = {
		.plugin = { .type = MYSQL_CLIENT_TRACE_PLUGIN,
			    .interface_version = TRACE_INTERFACE,
			    .name = "treaty" },
		.event = on_trace_event,
	};
	MYSQL *errors;

	(void)mysql_library_init(0, NULL, NULL);
	errors = mysql_init(NULL);
	if (errors)
		(void)mysql_client_register_plugin(errors, &trace.plugin);
	mysql_close(errors);
}

void myclient_init(void)
{
	static pthread_once_t once = PTHREAD_ONCE_INIT;

	(void)pthread_once(&once, init_library);
}

MYSQL *myclient_new(void)
{
	const bool yes = true;
	MYSQL *conn;

	myclient_init();
	conn = mysql_init(NULL);
	/* caching_sha2_password needs the key where there is no TLS. Connector/C
	 * always asks for it. */
	if (conn)
		(void)mysql_options(conn, MYSQL_OPT_GET_SERVER_PUBLIC_KEY,
				    &yes);
	return conn;
}

int myclient_socket(MYSQL *conn)
{
	return conn->net.vio ? conn->net.fd : -1;
}

/* mysql_get_option() would print a deprecation warning on standard error. */
bool myclient_reconnects(MYSQL *conn)
{
	return conn->reconnect;
}

/* ---- TLS ---- */

/* The two switches become MYSQL_OPT_SSL_MODE. 0: the library has no such option. */
static const enum mysql_option tls_options[MYSQL_URL_TLS_COUNT] = {
	[MYSQL_URL_CA] = MYSQL_OPT_SSL_CA,
	[MYSQL_URL_CAPATH] = MYSQL_OPT_SSL_CAPATH,
	[MYSQL_URL_CERT] = MYSQL_OPT_SSL_CERT,
	[MYSQL_URL_KEY] = MYSQL_OPT_SSL_KEY,
	[MYSQL_URL_CIPHER] = MYSQL_OPT_SSL_CIPHER,
	[MYSQL_URL_CRL] = MYSQL_OPT_SSL_CRL,
	[MYSQL_URL_CRLPATH] = MYSQL_OPT_SSL_CRLPATH,
	[MYSQL_URL_VERSION] = MYSQL_OPT_TLS_VERSION,
};

/* As in Connector/C, giving a CA makes the client verify the certificate. */
static unsigned ssl_mode_of(const struct mysql_url *url)
{
	const char *verify = url->tls[MYSQL_URL_VERIFY];

	if (verify && *verify == '1')
		return SSL_MODE_VERIFY_IDENTITY;
	if (url->tls[MYSQL_URL_CA] || url->tls[MYSQL_URL_CAPATH])
		return SSL_MODE_VERIFY_CA;
	if (url->wants_tls)
		return SSL_MODE_REQUIRED;
	return url->tls[MYSQL_URL_SSL] ? SSL_MODE_DISABLED : SSL_MODE_PREFERRED;
}

const char *myclient_set_tls(MYSQL *conn, const struct mysql_url *url)
{
	unsigned mode = ssl_mode_of(url);

	for (size_t i = 0; i < MYSQL_URL_TLS_COUNT; i++) {
		if (!url->tls[i] || mysql_url_tls[i].is_switch)
			continue;
		if (!tls_options[i] ||
		    mysql_options(conn, tls_options[i], url->tls[i]) != 0)
			return mysql_url_tls[i].name;
	}
	if (mysql_options(conn, MYSQL_OPT_SSL_MODE, &mode) != 0)
		return mysql_url_tls[MYSQL_URL_SSL].name;
	return NULL;
}

/* SSL_MODE_PREFERRED has taken it. */
bool myclient_missed_tls(MYSQL *conn, const struct mysql_url *url, size_t host)
{
	(void)conn, (void)url, (void)host;
	return false;
}

const char *myclient_tls(MYSQL *conn, size_t i)
{
	const char *text = NULL;
	unsigned mode = 0;

	if (!mysql_get_ssl_cipher(conn))
		return NULL;
	(void)mysql_get_option(conn, MYSQL_OPT_SSL_MODE, &mode);
	if (i == MYSQL_URL_SSL)
		return "1";
	if (i == MYSQL_URL_VERIFY)
		return mode == SSL_MODE_VERIFY_IDENTITY ? "1" : "0";
	/* In the lower modes the application's connection has ignored its CA. */
	if (!tls_options[i] || (mode < SSL_MODE_VERIFY_CA &&
				(i == MYSQL_URL_CA || i == MYSQL_URL_CAPATH)))
		return NULL;
	(void)mysql_get_option(conn, tls_options[i], (void *)&text);
	return text && *text ? text : NULL;
}

/* ---- calls that can be interrupted ---- */

#define RETRY_MS_MAX 50

struct async_call {
	MYSQL *conn;
	struct myclient_limit limit;
	uint64_t silent_ms;
	enum myclient_outcome outcome;
};

/*
 * Whether to repeat a _nonblocking() call that returned `status`.
 *
 * The library does not say whether it wants to read or to write. It can only
 * want to write if the socket's buffer was full, but the buffer may have drained
 * since. So the call is also repeated without an event, with exponential backoff.
 */
static bool must_repeat(struct async_call *c, enum net_async_status status)
{
	struct pollfd socket = { myclient_socket(c->conn), POLLOUT, 0 };
	struct myclient_limit slice = { c->silent_ms + 1, c->limit.stop_fd };
	bool is_full;

	if (status != NET_ASYNC_NOT_READY) {
		c->outcome = status == NET_ASYNC_COMPLETE ? MYCLIENT_DONE
							  : MYCLIENT_FAILED;
		return false;
	}
	if (slice.silence_ms > RETRY_MS_MAX)
		slice.silence_ms = RETRY_MS_MAX;
	is_full = poll(&socket, 1, 0) == 0;
	c->outcome = myclient_poll(socket.fd,
				   is_full ? POLLIN | POLLOUT : POLLIN, slice);
	if (c->outcome != MYCLIENT_TIMED_OUT) {
		c->silent_ms = 0;
		return c->outcome == MYCLIENT_DONE;
	}
	c->silent_ms += slice.silence_ms;
	return c->silent_ms < c->limit.silence_ms;
}

enum myclient_outcome myclient_connect(MYSQL *conn, struct myclient_limit limit,
				       const struct myclient_login *login)
{
	struct async_call c = { .conn = conn, .limit = limit };
	enum net_async_status status;

	do
		status = mysql_real_connect_nonblocking(
			conn, login->host, login->user, login->password,
			login->database, login->port, login->socket,
			login->flags);
	while (must_repeat(&c, status));
	return c.outcome;
}

enum myclient_outcome myclient_query(MYSQL *conn, struct myclient_limit limit,
				     struct bytes sql)
{
	struct async_call c = { .conn = conn, .limit = limit };
	enum net_async_status status;

	do
		status = mysql_real_query_nonblocking(
			conn, (const char *)sql.data, (unsigned long)sql.len);
	while (must_repeat(&c, status));
	return c.outcome;
}

enum myclient_outcome myclient_next_result(MYSQL *conn,
					   struct myclient_limit limit)
{
	struct async_call c = { .conn = conn, .limit = limit };
	enum net_async_status status;

	do
		status = mysql_next_result_nonblocking(conn);
	while (must_repeat(&c, status));
	return c.outcome;
}

enum myclient_outcome myclient_store_result(MYSQL *conn,
					    struct myclient_limit limit,
					    MYSQL_RES **out)
{
	struct async_call c = { .conn = conn, .limit = limit };
	enum net_async_status status;

	*out = NULL;
	if (mysql_field_count(conn) == 0)
		return MYCLIENT_DONE;
	do
		status = mysql_store_result_nonblocking(conn, out);
	while (must_repeat(&c, status));
	return c.outcome == MYCLIENT_DONE && !*out ? MYCLIENT_FAILED
						   : c.outcome;
}

/* ---- prepared statements ---- */

/* Only the connection has a count of warnings. */
void myclient_stmt_set_counts(MYSQL_STMT *stmt, uint64_t affected,
			      uint64_t insert_id, unsigned warnings)
{
	(void)warnings;
	stmt->affected_rows = affected;
	stmt->insert_id = insert_id;
}

int myclient_stmt_store(MYSQL_STMT *stmt)
{
	return mysql_stmt_store_result(stmt);
}

void myclient_unbind_result(MYSQL_STMT *stmt)
{
	stmt->bind_result_done = 0;
}

bool myclient_has_offset(const MYSQL_TIME *time)
{
	return time->time_type == MYSQL_TIMESTAMP_DATETIME_TZ;
}

bool myclient_defer_replies(MYSQL *conn, bool defer)
{
	(void)conn;
	return !defer;
}

/* No reply is ever deferred. */
int myclient_read_reply(MYSQL_STMT *stmt)
{
	return (int)mysql_stmt_errno(stmt);
}

/* ---- arrays of parameters: the library has none ---- */

bool myclient_has_arrays(MYSQL *conn)
{
	(void)conn;
	return false;
}

struct myclient_array myclient_array_of(const MYSQL_STMT *stmt)
{
	(void)stmt;
	return (struct myclient_array){ .rows = 0 };
}

void myclient_set_array_rows(MYSQL_STMT *stmt, unsigned rows)
{
	(void)stmt;
	REQUIRE(rows == 0);
}

const char *myclient_indicators(const MYSQL_BIND *bind)
{
	(void)bind;
	return NULL;
}

void myclient_set_indicators(MYSQL_BIND *bind, char *indicators)
{
	(void)bind;
	REQUIRE(!indicators);
}

#endif

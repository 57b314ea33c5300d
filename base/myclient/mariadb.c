#include "base/myclient/myclient.h"

/* myclient.h with MariaDB Connector/C. */

#if !TREATY_LIBMYSQLCLIENT

#include <poll.h>
#include <pthread.h>

static_assert((int)MYCLIENT_NUL_TERMINATED == STMT_INDICATOR_NTS &&
		      (int)MYCLIENT_NULL == STMT_INDICATOR_NULL &&
		      (int)MYCLIENT_DEFAULT == STMT_INDICATOR_DEFAULT &&
		      (int)MYCLIENT_KEEP == STMT_INDICATOR_IGNORE &&
		      (int)MYCLIENT_SKIP_ROW == STMT_INDICATOR_IGNORE_ROW,
	      "the indicators are Connector/C's");

void myclient_init(void)
{
}

MYSQL *myclient_new(void)
{
	return mysql_init(NULL);
}

int myclient_socket(MYSQL *conn)
{
	return mysql_get_socket(conn);
}

bool myclient_reconnects(MYSQL *conn)
{
	my_bool on = 0;

	(void)mysql_get_option(conn, MYSQL_OPT_RECONNECT, &on);
	return on;
}

/* ---- watching a connection's commands ---- */

/* Written once, before any connection uses them. */
static const struct st_mariadb_methods *library_methods;
static struct st_mariadb_methods watched_methods;
static myclient_watcher the_watcher;

static int send_watched(MYSQL *conn, enum enum_server_command command,
			const char *arg, size_t length, my_bool skip_check,
			void *stmt)
{
	static const char invalid[] =
		"refused by Treaty: see treaty_last_error()";
	struct myclient_command c = { .conn = conn, .stmt = stmt };
	/* mariadb_stmt_execute_direct() sends a prepare and an execute as one. */
	const bool is_direct = stmt && c.stmt->stmt_id == (unsigned long)-1;
	const char *refusal = NULL;

	if (arg && (command == COM_QUERY || command == COM_STMT_PREPARE)) {
		c.kind = command == COM_QUERY || is_direct ? MYCLIENT_QUERY
							   : MYCLIENT_PREPARE;
		c.sql = (struct bytes){ (const uint8_t *)arg,
					length ? length : strlen(arg) };
		refusal = the_watcher(&c);
	} else if (!is_direct && (command == COM_STMT_EXECUTE ||
				  command == COM_STMT_BULK_EXECUTE)) {
		c.kind = MYCLIENT_EXECUTE;
		refusal = the_watcher(&c);
	}
	if (!refusal)
		return library_methods->db_command(conn, command, arg, length,
						   skip_check, stmt);
	/* A failure here would leave the connection buffering, so the server must refuse. */
	if (is_direct)
		return library_methods->db_command(conn, command, invalid,
						   sizeof invalid - 1,
						   skip_check, stmt);
	myclient_refuse(conn, refusal);
	return 1;
}

bool myclient_watch(MYSQL *conn, myclient_watcher watcher)
{
	static pthread_mutex_t lock = PTHREAD_MUTEX_INITIALIZER;

	(void)pthread_mutex_lock(&lock);
	if (!library_methods) {
		library_methods = conn->methods;
		watched_methods = *library_methods;
		watched_methods.db_command = send_watched;
		the_watcher = watcher;
	}
	(void)pthread_mutex_unlock(&lock);
	conn->methods = &watched_methods;
	return true;
}

/* ---- TLS ---- */

static const enum mysql_option tls_options[MYSQL_URL_TLS_COUNT] = {
	[MYSQL_URL_SSL] = MYSQL_OPT_SSL_ENFORCE,
	[MYSQL_URL_VERIFY] = MYSQL_OPT_SSL_VERIFY_SERVER_CERT,
	[MYSQL_URL_CA] = MYSQL_OPT_SSL_CA,
	[MYSQL_URL_CAPATH] = MYSQL_OPT_SSL_CAPATH,
	[MYSQL_URL_CERT] = MYSQL_OPT_SSL_CERT,
	[MYSQL_URL_KEY] = MYSQL_OPT_SSL_KEY,
	[MYSQL_URL_CIPHER] = MYSQL_OPT_SSL_CIPHER,
	[MYSQL_URL_CRL] = MYSQL_OPT_SSL_CRL,
	[MYSQL_URL_CRLPATH] = MYSQL_OPT_SSL_CRLPATH,
	[MYSQL_URL_VERSION] = MARIADB_OPT_TLS_VERSION,
	[MYSQL_URL_PASSPHRASE] = MARIADB_OPT_TLS_PASSPHRASE,
	[MYSQL_URL_PEER_FP] = MARIADB_OPT_TLS_PEER_FP,
	[MYSQL_URL_PEER_FP_LIST] = MARIADB_OPT_TLS_PEER_FP_LIST,
};

const char *myclient_set_tls(MYSQL *conn, const struct mysql_url *url)
{
	for (size_t i = 0; i < MYSQL_URL_TLS_COUNT; i++) {
		const char *text = i == MYSQL_URL_SSL && url->wants_tls
					   ? "1"
					   : url->tls[i];
		my_bool on = (my_bool)(text && *text == '1');
		const void *value = mysql_url_tls[i].is_switch
					    ? (const void *)&on
					    : (const void *)text;

		if (text && mysql_optionsv(conn, tls_options[i], value) != 0)
			return mysql_url_tls[i].name;
	}
	return NULL;
}

/* Connector/C cannot just prefer TLS: asked for it by a server without, it would send the password
 * of caching_sha2_password in clear. */
bool myclient_missed_tls(MYSQL *conn, const struct mysql_url *url, size_t host)
{
	const char *name = url->hosts[host].name;

	return name && strcmp(name, "localhost") != 0 && !url->wants_tls &&
	       !url->tls[MYSQL_URL_SSL] &&
	       (conn->server_capabilities & CLIENT_SSL) &&
	       !mysql_get_ssl_cipher(conn);
}

const char *myclient_tls(MYSQL *conn, size_t i)
{
	const char *text = NULL;
	my_bool on = 0;

	if (!mysql_get_ssl_cipher(conn))
		return NULL;
	/* TLS may be on without having been asked for. */
	if (i == MYSQL_URL_SSL)
		return "1";
	if (mysql_url_tls[i].is_switch) {
		(void)mysql_get_optionv(conn, tls_options[i], &on);
		return on ? "1" : "0";
	}
	(void)mysql_get_optionv(conn, tls_options[i], (void *)&text);
	return text && *text ? text : NULL;
}

/* ---- calls that can be interrupted ---- */

/* Waits for what a _start() or _cont() call returned. False: *outcome says why
 * the call cannot go on. */
static bool await_events(MYSQL *conn, struct myclient_limit limit, int *wanted,
			 enum myclient_outcome *outcome)
{
	short events = (short)((*wanted & MYSQL_WAIT_READ ? POLLIN : 0) |
			       (*wanted & MYSQL_WAIT_WRITE ? POLLOUT : 0));

	*wanted &= MYSQL_WAIT_READ | MYSQL_WAIT_WRITE;
	*outcome = myclient_poll(mysql_get_socket(conn), events, limit);
	return *outcome == MYCLIENT_DONE;
}

enum myclient_outcome myclient_connect(MYSQL *conn, struct myclient_limit limit,
				       const struct myclient_login *login)
{
	enum myclient_outcome outcome = MYCLIENT_DONE;
	MYSQL *connected = NULL;
	int wanted;

	if (mysql_optionsv(conn, MYSQL_OPT_NONBLOCK, 0) != 0)
		return MYCLIENT_FAILED;
	wanted = mysql_real_connect_start(
		&connected, conn, login->host, login->user, login->password,
		login->database, login->port, login->socket, login->flags);
	while (wanted && await_events(conn, limit, &wanted, &outcome))
		wanted = mysql_real_connect_cont(&connected, conn, wanted);
	return outcome == MYCLIENT_DONE && !connected ? MYCLIENT_FAILED
						      : outcome;
}

enum myclient_outcome myclient_query(MYSQL *conn, struct myclient_limit limit,
				     struct bytes sql)
{
	enum myclient_outcome outcome = MYCLIENT_DONE;
	int failed = 0;
	int wanted = mysql_real_query_start(
		&failed, conn, (const char *)sql.data, (unsigned long)sql.len);

	while (wanted && await_events(conn, limit, &wanted, &outcome))
		wanted = mysql_real_query_cont(&failed, conn, wanted);
	return failed ? MYCLIENT_FAILED : outcome;
}

enum myclient_outcome myclient_next_result(MYSQL *conn,
					   struct myclient_limit limit)
{
	enum myclient_outcome outcome = MYCLIENT_DONE;
	int failed = 0;
	int wanted = mysql_next_result_start(&failed, conn);

	while (wanted && await_events(conn, limit, &wanted, &outcome))
		wanted = mysql_next_result_cont(&failed, conn, wanted);
	return failed ? MYCLIENT_FAILED : outcome;
}

enum myclient_outcome myclient_store_result(MYSQL *conn,
					    struct myclient_limit limit,
					    MYSQL_RES **out)
{
	enum myclient_outcome outcome = MYCLIENT_DONE;
	int wanted = mysql_store_result_start(out, conn);

	while (wanted && await_events(conn, limit, &wanted, &outcome))
		wanted = mysql_store_result_cont(out, conn, wanted);
	if (outcome == MYCLIENT_DONE && !*out && mysql_field_count(conn) > 0)
		return MYCLIENT_FAILED;
	return outcome;
}

/* ---- prepared statements ---- */

void myclient_stmt_set_counts(MYSQL_STMT *stmt, uint64_t affected,
			      uint64_t insert_id, unsigned warnings)
{
	stmt->upsert_status.affected_rows = affected;
	stmt->upsert_status.last_insert_id = insert_id;
	stmt->upsert_status.warning_count = warnings;
}

/* After an error among the rows, Connector/C still takes them for unread, and the
 * next execution would wait for them for ever. */
int myclient_stmt_store(MYSQL_STMT *stmt)
{
	int failed = mysql_stmt_store_result(stmt);

	if (failed && stmt->mysql && stmt->mysql->status == MYSQL_STATUS_READY)
		stmt->state = MYSQL_STMT_FETCH_DONE;
	return failed;
}

/* Connector/C uses the buffers only while it fetches. */
void myclient_unbind_result(MYSQL_STMT *stmt)
{
	(void)stmt;
}

bool myclient_has_offset(const MYSQL_TIME *time)
{
	(void)time;
	return false;
}

/* Older versions of the library do not have the option. */
bool myclient_defer_replies(MYSQL *conn, bool defer)
{
	my_bool skip = (my_bool)defer;

	return mysql_options(conn, MARIADB_OPT_SKIP_READ_RESPONSE, &skip) == 0;
}

int myclient_read_reply(MYSQL_STMT *stmt)
{
	return stmt->mysql->methods->db_read_execute_response(stmt);
}

/* ---- arrays of parameters ---- */

/* The library's own macro for this reads its private structs. */
bool myclient_has_arrays(MYSQL *conn)
{
	unsigned long more = 0;

	return !mariadb_get_infov(
		       conn, MARIADB_CONNECTION_EXTENDED_SERVER_CAPABILITIES,
		       &more) &&
	       more & (MARIADB_CLIENT_STMT_BULK_OPERATIONS >> 32);
}

struct myclient_array myclient_array_of(const MYSQL_STMT *stmt)
{
	return (struct myclient_array){ stmt->array_size, stmt->row_size,
					stmt->param_callback != NULL };
}

void myclient_set_array_rows(MYSQL_STMT *stmt, unsigned rows)
{
	(void)mysql_stmt_attr_set(stmt, STMT_ATTR_ARRAY_SIZE, &rows);
}

const char *myclient_indicators(const MYSQL_BIND *bind)
{
	return bind->u.indicator;
}

void myclient_set_indicators(MYSQL_BIND *bind, char *indicators)
{
	bind->u.indicator = indicators;
}

#endif

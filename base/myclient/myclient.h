#ifndef MYCLIENT_MYCLIENT_H
#define MYCLIENT_MYCLIENT_H

/*
 * The differences between the two client libraries for MariaDB and MySQL.
 * mariadb.c implements this header with MariaDB Connector/C, and oracle.c with
 * Oracle's libmysqlclient; scripts/cmake/mysql_client.cmake chooses one. Either library
 * connects to either server. What both libraries have is called directly.
 */

#include "base/conf/mysql_url.h"

#include <errmsg.h>
#include <mysql.h>

/* The build defines it as 1 for libmysqlclient. */
#ifndef TREATY_LIBMYSQLCLIENT
#define TREATY_LIBMYSQLCLIENT 0
#endif

#if TREATY_LIBMYSQLCLIENT
#define MYCLIENT_NAME  "Oracle's libmysqlclient"
#define MYCLIENT_OTHER "MariaDB Connector/C"
typedef bool my_bool;
#else
#define MYCLIENT_NAME  "MariaDB Connector/C"
#define MYCLIENT_OTHER "Oracle's libmysqlclient"
#endif

/* ---- connections ---- */

/* Lets myclient_watch() see the connections that the process opens from now on. */
void myclient_init(void);

/* mysql_init(NULL), safe in any thread. NULL: out of memory. */
MYSQL *myclient_new(void);

/* Checks a handle of the application, before anything else reads it. E_CLOSED:
 * it was never connected. E_UNSUPPORTED: it comes from the other library. */
MUST_CHECK int myclient_check_handle(const MYSQL *conn);

/* The connection's socket; -1 if it has none, as after it was lost. */
int myclient_socket(MYSQL *conn);
/* Whether MYSQL_OPT_RECONNECT is on. */
bool myclient_reconnects(MYSQL *conn);
bool myclient_is_mariadb(MYSQL *conn);
/* As mysql_get_server_version(), but also right for MariaDB's "5.5.5-10.11.6". */
unsigned long myclient_server_version(MYSQL *conn);

/* Applies the URL's TLS parameters, before connecting. Returns NULL, or the name
 * of a parameter that the library does not support. */
const char *myclient_set_tls(MYSQL *conn, const struct mysql_url *url);
/* After an attempt to connect to that host, failed or not: whether it has passed over TLS that the
 * server offers and the URL does not turn off. Then connect again, with wants_tls. */
bool myclient_missed_tls(MYSQL *conn, const struct mysql_url *url, size_t host);
/* The value of mysql_url_tls[i] that gives another connection the TLS settings
 * of this one. NULL: none, or this connection has no TLS. */
const char *myclient_tls(MYSQL *conn, size_t i);

/* ---- watching a connection's commands ---- */

/* Connector/C sends through a table of methods. libmysqlclient only tells a trace plugin. */
#define MYCLIENT_CAN_REFUSE (!TREATY_LIBMYSQLCLIENT)

struct myclient_command {
	enum {
		MYCLIENT_QUERY,   /* runs .sql */
		MYCLIENT_PREPARE, /* .sql as .stmt; only with Connector/C */
		MYCLIENT_EXECUTE, /* runs .stmt */
	} kind;
	MYSQL *conn;
	MYSQL_STMT *stmt;
	struct bytes sql;
};

/* Runs on the caller's thread before a command is sent, and must not use the connection.
 * Returns NULL, or with MYCLIENT_CAN_REFUSE the error with which the call fails instead. */
typedef const char *(*myclient_watcher)(const struct myclient_command *command);

/* A process has one watcher, which may also be shown other connections. False: the library
 * does not show this one. */
bool myclient_watch(MYSQL *conn, myclient_watcher watcher);
/* Sets the connection's error to Treaty's number, SQLSTATE 25000 and this text. */
void myclient_refuse(MYSQL *conn, const char *text);

/* ---- calls that can be interrupted ---- */

struct myclient_limit {
	uint64_t silence_ms; /* how long the server may stay silent */
	int stop_fd;         /* the call ends when this is readable; -1: none */
};

/* After a time-out or a stop the connection can only be closed. */
enum myclient_outcome {
	MYCLIENT_DONE,
	MYCLIENT_FAILED, /* see mysql_errno() */
	MYCLIENT_TIMED_OUT,
	MYCLIENT_STOPPED,
};

struct myclient_login {
	const char *host, *user, *password, *database, *socket;
	unsigned port;
	unsigned long flags;
};

/* The other three need a connection that this one has opened. */
enum myclient_outcome myclient_connect(MYSQL *conn, struct myclient_limit limit,
				       const struct myclient_login *login);
enum myclient_outcome myclient_query(MYSQL *conn, struct myclient_limit limit,
				     struct bytes sql);
/* Only if mysql_more_results(). */
enum myclient_outcome myclient_next_result(MYSQL *conn,
					   struct myclient_limit limit);
/* *out is NULL if the statement returns no rows. */
enum myclient_outcome myclient_store_result(MYSQL *conn,
					    struct myclient_limit limit,
					    MYSQL_RES **out);

/* For both implementations: one poll() that survives signals. DONE: the socket
 * has one of the events. */
enum myclient_outcome myclient_poll(int socket, short events,
				    struct myclient_limit limit);

/* ---- prepared statements ---- */

/* Makes the handle report these counts for its last execution. */
void myclient_stmt_set_counts(MYSQL_STMT *stmt, uint64_t affected,
			      uint64_t insert_id, unsigned warnings);
/* mysql_stmt_store_result(), after whose failure the statement can be executed again. */
int myclient_stmt_store(MYSQL_STMT *stmt);
/* Call before the buffers of mysql_stmt_bind_result() are freed: libmysqlclient
 * writes to them again when the statement is next executed. */
void myclient_unbind_result(MYSQL_STMT *stmt);
/* Whether the time has an offset from UTC; only libmysqlclient can bind one. */
bool myclient_has_offset(const MYSQL_TIME *time);

/* Pipelining. While replies are deferred, mysql_stmt_execute() only sends, and
 * myclient_read_reply() later reads each reply (non-zero: the statement failed).
 * False: the library cannot defer them. */
bool myclient_defer_replies(MYSQL *conn, bool defer);
int myclient_read_reply(MYSQL_STMT *stmt);

/* ---- arrays of parameters, which only Connector/C has ---- */

/* What an array says of one value; the numbers are Connector/C's. */
enum myclient_indicator {
	MYCLIENT_NUL_TERMINATED = -1,
	MYCLIENT_VALUE,
	MYCLIENT_NULL,
	MYCLIENT_DEFAULT,
	MYCLIENT_KEEP,
	MYCLIENT_SKIP_ROW,
};

struct myclient_array {
	unsigned rows;     /* 0: the parameters are no arrays */
	size_t row_size;   /* 0: they are bound column by column */
	bool has_callback; /* a function supplies them */
};

/* Whether library and server can execute an array in one message. */
bool myclient_has_arrays(MYSQL *conn);
struct myclient_array myclient_array_of(const MYSQL_STMT *stmt);
void myclient_set_array_rows(MYSQL_STMT *stmt, unsigned rows);
/* One enum myclient_indicator for each row; may be NULL. */
const char *myclient_indicators(const MYSQL_BIND *bind);
void myclient_set_indicators(MYSQL_BIND *bind, char *indicators);

#endif

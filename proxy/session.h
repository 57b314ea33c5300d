#ifndef PROXY_SESSION_H
#define PROXY_SESSION_H

/*
 * One client connection and its server connection: everything that a protocol
 * gets from the host. A session belongs to its own thread.
 */

#include "base/list.h"
#include "proxy/stream.h"
#include "proxy/upstream.h"
#include "proxy/xid/xid_command.h"
#include "rm-agent/at/gate/gate.h"

#include <pthread.h>
#include <stdatomic.h>

struct proxy;

#define SESSION_KEY_MAX   260
#define SESSION_NAME_SIZE 200

/* The protocols count these with session_count(). */
enum session_counter {
	COUNT_PASSED,    /* statements that ran without an xid */
	COUNT_IN_XID,    /* statements that ran in a global transaction */
	COUNT_REFUSED,   /* statements refused by the proxy or the AT engine */
	COUNT_CONFLICTS, /* statements and commits that failed on a global lock */
	COUNT_PROTOCOL_ERRORS, /* connections closed for a bad or oversized message */
	SESSION_COUNTERS
};

struct session {
	struct stream client;
	struct stream server; /* connected by session_connect() */
	struct xid_state xid;
	struct at_gate *gate; /* see session_open_gate() */
	const struct upstream *upstream;
	const struct upstream_host *host; /* set by session_connect() */
	bool client_is_unix;
	/* For stream_start_tls() on the client; NULL: do not offer TLS. */
	const struct tls_config *client_tls;
	bool client_tls_required; /* refuse a login without it */
	/* The longest message to hold in memory. Refuse a longer one from the
	 * client, with an error that names the setting message_max. */
	size_t message_max;
	uint64_t id;   /* for the log: LOG_U("connection", s->id) */
	char peer[64]; /* the client's address, or "local" */
	/* For branches and the log. It points to the names below, which the protocol
	 * keeps current with session_set_name(). */
	struct db_client login;
	char database[SESSION_NAME_SIZE], user[SESSION_NAME_SIZE],
		application[SESSION_NAME_SIZE];

	/* Private. */
	struct proxy *proxy;
	pthread_t thread;
	atomic_uint_fast64_t counts[SESSION_COUNTERS];
	int (*open_db)(void *ctx, struct db **out, struct db_error *error);
	void *open_ctx;
	bool over_limit;
	bool trimmed;
	/* Other threads use these and .gate, under the proxy's lock. */
	struct list node;
	int client_fd, server_fd;
	bool logged_in;
	uint8_t key[SESSION_KEY_MAX];
	size_t key_len;
	atomic_uint cancels_in_flight;
};

/* Connects .server to the upstream, without TLS. Codes as upstream_connect();
 * the failure is logged and counted. */
MUST_CHECK int session_connect(struct session *s, struct buf *why);
/* Cuts a value that is too long. */
void session_set_name(char name[SESSION_NAME_SIZE], struct bytes value);
/* The server accepted the login: lifts the login deadline from both streams. */
void session_logged_in(struct session *s);

/* Flags of session_pump(). */
enum {
	PUMP_CLIENT = 1, /* read from the client */
	PUMP_SERVER = 2, /* read from the server */
	/* No local transaction is open and no answer is outstanding, so a
	 * stopping proxy may close the connection. */
	PUMP_IDLE = 4,
};

/*
 * The wait of a protocol's main loop. Sends both .out buffers as far as the
 * sockets take them, and blocks until it has read new input from a wanted side.
 * A side is not read while the other side has much unsent output, so copying
 * all input to the other .out takes bounded memory and cannot deadlock. One
 * message costs one poll, one recv and one send. An idle session's buffers and
 * stack pages are released here.
 *
 * Returns PUMP_CLIENT, PUMP_SERVER or both for the sides with new input, or:
 * E_AGAIN    the proxy is stopping and PUMP_IDLE was given: tell the client
 *            (57P01, 1053) and return
 * otherwise  the .error of the stream that failed. Its earlier input has been
 *            reported before
 */
MUST_CHECK int session_pump(struct session *s, unsigned flags);

/* The proxy is stopping. When stop_timeout has passed, it shuts both sockets down. */
bool session_stopping(const struct session *s);

static inline void session_count(struct session *s, enum session_counter c)
{
	atomic_fetch_add_explicit(&s->counts[c], 1, memory_order_relaxed);
}

/* ---- AT ---- */

/* Makes .gate with the configured AT options. `open` and `ctx` are those of
 * struct at_gate_session. E_NOMEM. */
MUST_CHECK int session_open_gate(struct session *s,
				 int (*open)(void *ctx, struct db **out,
					     struct db_error *error),
				 void *ctx);
/* Frees .gate, if there is one. The protocol calls it before it returns. */
void session_close_gate(struct session *s);

/* What the client has said about its next statement. */
struct at_gate_scope session_scope(const struct session *s);
/* Executes a command of kind SET or BAD: xid_command_run(), and refuses to change
 * the xid of a local transaction that has written. Codes and *why as there. */
MUST_CHECK int session_set_xid(struct session *s,
			       const struct xid_command *command,
			       struct buf *why);

/* Names the session for session_cancel(): PostgreSQL's BackendKeyData, or MySQL's
 * connection id. Ignored if it is longer than SESSION_KEY_MAX. */
void session_set_key(struct session *s, struct bytes key);
/* at_gate_cancel() on the session of the same upstream that has this key. */
void session_cancel(struct session *s, struct bytes key, uint64_t ticket);
/* From here to session_cancel(), that session blocks in session_await_cancels().
 * PostgreSQL signals first the backend and then its process group, and the second
 * signal would end a statement that starts in between. */
void session_announce_cancel(struct session *s, struct bytes key);
void session_await_cancels(struct session *s);

#endif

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

struct db;
struct proxy;
struct treaty_at;
struct treaty_tx;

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
	const struct upstream *upstream;
	/* For stream_start_tls() on the client; NULL: do not offer TLS. */
	const struct tls_config *client_tls;
	bool client_tls_required; /* refuse a login without it */
	/* The longest message to hold in memory. Refuse a longer one from the
	 * client, with an error that names the setting message_max. */
	size_t message_max;
	uint64_t id;   /* for the log: LOG_U("connection", s->id) */
	char peer[64]; /* the client's address, or "local" */

	/* Private. */
	struct proxy *proxy;
	struct list node;
	struct treaty_tx *tx;
	atomic_uint_fast64_t counts[SESSION_COUNTERS];
	atomic_int server_fd;
	atomic_bool logged_in;
	bool over_limit;
	bool trimmed;
};

/* Connects .server to the upstream, without TLS. Codes as upstream_connect();
 * the failure is logged and counted. */
MUST_CHECK int session_connect(struct session *s, struct buf *why);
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

/* The upstream's database of this name. NULL: it is not configured, so no
 * statement may run in an xid there; the refusal is appended to *why. */
struct proxy_database *session_database(struct session *s, struct bytes name,
					struct buf *why);

/* Wraps `db`, the protocol's driver on this session, with the configured AT
 * options and trusted names. Takes `db` over on OK. The protocol calls
 * treaty_at_unwrap() before it returns. Codes as at_wrap(); the message is in
 * treaty_last_error(). */
MUST_CHECK int session_wrap(struct session *s, struct proxy_database *database,
			    struct db *db, struct treaty_at **out);

/* Binds the thread to xid_state_current(), or to no transaction. Call it before
 * the engine runs a statement; it costs one comparison if nothing changed.
 * Codes as treaty_join(). */
MUST_CHECK int session_bind(struct session *s);

#endif

#ifndef TC_DOOR_HTTP_SERVER_SERVE_H
#define TC_DOOR_HTTP_SERVER_SERVE_H

/*
 * The http door's inside: its connections and requests, and what
 * libmicrohttpd calls.
 *
 * Invariants
 *   I1  a connection is on `conns` exactly while its client has to do something
 *   I2  `conns` and `asked` are in the order of due_ms
 *   I3  `busy` counts the calls that are served and not completed
 *   I4  the core cannot be asked from within a reply, so what comes next is
 *       on `steps` until the next flush
 */

#include "base/list.h"
#include "base/net/server_tls.h"
#include "tc/door/http/api.h"
#include "tc/door/http/events.h"
#include "tc/door/http/server/client.h"
#include "tc/door/http/server/rate.h"

#include <microhttpd.h>

struct conn {
	struct list on;        /* http_door.conns; unlinked while suspended */
	struct list stranger;  /* http_door.strangers */
	struct list evictable; /* http_door.evictable */
	uint64_t idle_since_ms;
	int fd;
	uint64_t due_ms;
	struct http_client client;
	struct server_certs *certs; /* of its handshake; or NULL */
	bool evicted;               /* it ends, and counts against no limit */
	bool idle;                  /* was answered, and has not asked again */
};

enum call_state {
	CALL_NEW,      /* its request line was seen */
	CALL_ADMITTED, /* its headers were; the body comes */
	CALL_REFUSED,
	CALL_ASKED,    /* the core has it, or will have its next step */
	CALL_ANSWERED, /* the answer is there */
	CALL_SENT,     /* the library has the answer */
};

struct call {
	struct list on; /* http_door.deferred, .asked, .steps or .streams */
	struct http_door *door;
	struct MHD_Connection *connection;
	struct conn *conn;
	enum call_state state;
	bool suspended; /* the library has been told to wait */
	bool waits;     /* CALL_ASKED: for nothing but time */
	uint64_t turn;  /* CALL_ASKED: in which it was asked first */
	uint64_t id;
	uint64_t due_ms;
	struct arena arena;
	struct buf body;
	uint64_t received; /* bytes of the body, the dropped ones included */
	struct http_call http;
	struct http_answer answer;
	struct http_client forwarded; /* behind a proxy */
	struct request request;       /* on `steps`: what to ask next */
	/* The store has questions of its route's; all is served again when they are
	 * answered, or when it was too long. */
	struct store_inquiry *inquiry;
	bool reads, late;
	uint64_t rests_on; /* its answer is there, and leaves when so many of
			      door_kept() are durable; 0: on nothing */

	/* Of a stream, see http/stream.h. */
	bool streams; /* it is one, on http_door.streams */
	bool asleep;  /* suspended: nothing to say */
	bool last;    /* nothing comes behind what it says now */
	bool broken;  /* … and the transfer then ends with an error */
	bool cut;     /* the client is gone, or is to go */
	size_t given; /* bytes of answer.body */
};

struct http_door {
	const struct mem *mem;
	const struct door_port *port;
	struct http_api api;
	uint64_t request_ms;
	uint64_t reply_ms;
	char address[64];
	char version[32];
	int listen_fd;
	struct MHD_Daemon *daemon;
	struct server_tls *tls; /* NULL: without */
	bool behind_proxy;
	struct http_rate *rate;
	uint64_t library_due_ms; /* when MHD_run() wants to be called */
	uint64_t turn;           /* of the loop, as this door sees it */
	bool answers;            /* there are some that the library hasn't */
	uint64_t ids;
	struct list conns;
	size_t connections_max;
	struct list evictable; /* without a request, the longest idle first */
	size_t n_evicted;      /* that the library has not closed yet */
	struct list strangers; /* by TLS, and without credentials so far */
	size_t n_strangers;
	struct {
		uint64_t evicted, overloaded, strangers, limited;
	} quiet_until_ms;     /* for each warning */
	struct list deferred; /* complete requests that wait for room */
	uint64_t refuses_until_ms;
	struct list asked;
	struct list steps;
	uint64_t durable; /* door_kept()'s, when that was last looked at */
	struct list streams;
	struct list spare; /* calls that ended, with their memory */
	size_t n_spare;
	struct http_news news;
	uint64_t streams_due_ms; /* when those who sleep are looked after */
	bool stirred;            /* something happened since: they know when */
	uint64_t gone_due_ms;    /* when it is asked who has hung up */
	size_t busy;  /* calls between the end of their request and their end */
	size_t waits; /* those of them that wait for nothing but time */
	struct door_stats stats;
};

/* Of this turn, wherever it is asked: a reply may be the first that the door
 * hears in a minute. */
static inline uint64_t http_now_ms(const struct http_door *d)
{
	return d->port->now_ms(d->port->ctx);
}

/* True at most once in ten seconds. */
static inline bool http_warning_is_due(const struct http_door *d,
				       uint64_t *quiet_until_ms)
{
	if (http_now_ms(d) < *quiet_until_ms)
		return false;
	*quiet_until_ms = http_now_ms(d) + 10000;
	return true;
}

/* No call is left. */
void http_calls_fini(struct http_door *d);

/* The client has request_ms from now on for what it must do. */
void http_conn_expect(struct http_door *d, struct conn *c);

/* Begins to serve a complete request. True: the answer may leave. */
bool http_call_start(struct call *call);
/* Put to the core what is in call->request; its answer comes by
 * http_call_replied(), also that there is no memory. */
void http_call_ask(struct call *call);
/* The store has answered, or it was too long: serve it again. True: the answer may
 * leave. */
bool http_call_read(struct call *call);
/* Its time is over: answer what is known. */
void http_call_give_up(struct call *call);
/* call->http.hash was worked on. True: the answer may leave. */
bool http_call_hashed(struct call *call, int err, struct bytes hash);
/* The identity provider has answered call->http.oidc. True: the answer may leave. */
bool http_call_oidc_done(struct call *call, const struct oidc_result *result);
/* The core said something. True: the answer may leave. */
bool http_call_replied(struct call *call, const struct reply *reply);

/* The library's callbacks; ctx is the door. http_on_knock() may refuse a
 * connection before anything is done for it. http_on_target() is the first that
 * hears of a request; what it returns is the *context of the others. */
enum MHD_Result http_on_knock(void *ctx, const struct sockaddr *address,
			      socklen_t len);
void http_on_connection(void *ctx, struct MHD_Connection *connection,
			void **context,
			enum MHD_ConnectionNotificationCode code);
void *http_on_target(void *ctx, const char *uri,
		     struct MHD_Connection *connection);
enum MHD_Result http_on_request(void *ctx, struct MHD_Connection *connection,
				const char *url, const char *method,
				const char *version, const char *data,
				size_t *len, void **context);
void http_on_completed(void *ctx, struct MHD_Connection *connection,
		       void **context, enum MHD_RequestTerminationCode code);

#endif

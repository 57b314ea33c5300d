#ifndef TC_DOOR_HTTP_HTTP_H
#define TC_DOOR_HTTP_HTTP_H

/*
 * The door for operators: REST under /api/v1, /healthz and /readyz, by
 * libmicrohttpd run from the loop's own epoll.
 *
 * Rules
 * -----
 *  - Another machine gets here by TLS (server_tls.h) only, or through a proxy of
 *    one's own that speaks it: any other address than the loopback is refused
 *    at the start without one of them.
 *  - A Host header that names neither the loopback, nor our own address, nor
 *    one of .names is refused (DNS rebinding), and so is a POST that a foreign
 *    page could have made: it must be application/json and come from our own
 *    origin.
 *  - Behind a proxy the last address of X-Forwarded-For is the client's, and
 *    X-Forwarded-Proto says whether it came by https. Without .behind_proxy
 *    nobody is believed that.
 *  - Every phase of a connection (a request's arrival, an answer's departure)
 *    has the same time limit, so that trickling byte by byte gains nothing.
 *  - A question is answered from memory at once. An action goes through the
 *    core; its connection is suspended until the reply comes. If none comes
 *    in time the answer is 504 "outcome unknown", never a guess.
 *  - A stream of events (http/stream.h) has no end of its own; who does not
 *    take what it says in time is cut off like anybody else.
 *  - Who asks too much is told 429 and when to come again (http/rate.h).
 *  - At the limit on connections, idle ones give way (server/capacity.h).
 *  - A body has a Content-Length or is chunked, and never exceeds body_max.
 */

#include "base/buf.h"
#include "base/net/server_tls.h"
#include "tc/door/door.h"
#include "tc/door/http/oidc.h"
#include "tc/door/http/server/rate.h"

#define HTTP_ADDRESS_DEFAULT "127.0.0.1:7091"

struct http_config {
	const char *address;   /* "127.0.0.1:7091", "[::1]:7091"; port 0: any */
	const char *names;     /* more for Host, words; NULL: none */
	const char *base_path; /* see base_path.h; NULL: none. Borrowed */
	struct oidc_provider *oidc; /* NULL: none. It must outlive the door */
	bool behind_proxy;
	bool agents_must_sign;       /* agents_auth is required */
	const char *seata_databases; /* may be NULL. Borrowed */
	struct server_tls_config tls;
	struct http_rate_config rate; /* of one address */
	const char *version;          /* of the program; in /api/v1/stats */
	unsigned connections_max;     /* 0: the default */
	unsigned streams_max; /* clients that listen; at most half of them */
	size_t body_max;      /* bytes of a request's body */
	uint64_t request_ms;  /* for a request to arrive, an answer to leave */
	uint64_t reply_ms;    /* for the core's reply to an action */
};

/* Sensible values for everything. */
void http_config_default(struct http_config *config);
/* .connections_max, or its default. */
size_t http_connections_wanted(const struct http_config *config);

/*
 * Listen, and fill in *out (see door.h). `port` and `mem` must outlive it; the
 * configuration is copied. out->close() frees everything.
 *
 * OK
 * E_INVALID   the address is not one; *error says what and what to do
 * E_DENIED    others could reach the address, and neither TLS nor a proxy is
 *             set up; or others could read the TLS key
 * E_IO        it cannot be listened on (in use, not allowed, …), or a file
 *             cannot be read
 * E_NOMEM
 */
MUST_CHECK int http_open(struct door *out, const struct mem *mem,
			 const struct http_config *config,
			 const struct door_port *port, struct buf *error);

#endif

#ifndef TC_DOOR_HTTP_API_H
#define TC_DOOR_HTTP_API_H

/*
 * What the URLs mean: a request in, an answer out, or first questions to the
 * core. http/routes.c lists them; docs/reference/http-api.md tells services how to use them,
 * treatyd(8) names them all.
 *
 * {xid} in a path is the whole xid, or its number alone. HEAD is GET without a
 * body.
 *
 * No socket and no clock in here; the core and the store are only asked.
 */

#include "tc/auth/role.h"
#include "tc/core/core_view.h"
#include "tc/door/door.h"
#include "tc/door/http/answer.h"
#include "tc/door/http/oidc.h"
#include "tc/door/http/target.h"

#define HTTP_SESSION_COOKIE "treaty_session"
#define HTTP_OIDC_COOKIE    "treaty_oidc" /* of a login in progress */

struct http_api {
	const struct door_port *port;
	const char *version;
	size_t body_max;
	struct bytes listen;        /* where, "host:port" */
	struct bytes names;         /* of us besides the loopback's, words */
	struct bytes base_path;     /* see base_path.h */
	struct oidc_provider *oidc; /* NULL: it is not configured */
	bool agents_must_sign;
	const char *seata_databases; /* may be NULL */
	uint64_t began_ms;           /* for the uptime */
	size_t streams_max;
	size_t streams_now;
	uint32_t queued_max; /* requests that wait in the queue for hot rows */
};

struct http_call;

enum http_verdict {
	HTTP_ANSWERED, /* *answer is complete */
	HTTP_ASKED,    /* step the core with *request, then http_reply() */
	HTTP_HASHING,  /* have call->hash worked on, then http_hashed() */
	HTTP_OIDC,     /* submit call->oidc, then http_oidc_done() */
	HTTP_WAITING,  /* http_give_up() when call->wait_ms are over */
};

/* A password was worked on, see struct passwords. */
typedef enum http_verdict http_hashed_fn(const struct http_api *api,
					 struct http_call *call,
					 struct http_answer *answer, int err,
					 struct bytes hash);

struct http_call {
	struct arena *arena; /* of this request alone */
	struct bytes method;
	struct bytes target; /* as it was sent: path and query */
	/* Headers; no bytes if there is none. */
	struct bytes host;
	struct bytes origin;
	struct bytes content_type;
	struct bytes content_length;
	struct bytes transfer_encoding;
	struct bytes idempotency_key;
	struct bytes traceparent;
	struct bytes accept_encoding;
	struct bytes if_none_match;
	struct bytes authorization;
	struct bytes cookie; /* of the session; no bytes: none */
	struct bytes oidc_cookie;
	struct bytes csrf; /* X-Treaty-CSRF */
	struct bytes body;
	struct bytes
		address; /* whose it is, see tc/door/http/server/client.h */
	/* A header that says where the request ends, or whom it is for, is there
	 * twice, or two such headers compete: a proxy could read it in another way. */
	bool ambiguous;
	bool secure; /* it came by TLS, here or at our proxy */

	/* The api's own, from http_admit() on. */
	struct target parsed;
	struct bytes vars[2];
	struct actor actor; /* who asks */
	const struct http_route *route;
	uint64_t number;
	struct bytes xid;
	struct bytes about;   /* what else was named, for the answer */
	struct bytes preview; /* JSON, for the answer to a dry run; or empty */
	uint64_t wait_ms;     /* how long the core was asked to wait */
	uint64_t wall_ms;     /* see query_now() */
	void *work;           /* what a route keeps from question to question */
	bool secret;          /* its body, arena and answer are to be wiped */
	struct oidc_request *oidc;
	struct http_hash {
		bool check; /* else: make a hash */
		struct bytes password, hash;
		http_hashed_fn *then;
	} hash;
};

/*
 * With the headers known and no body read yet: false if the request is refused,
 * *answer says why. Then the rest of it need not be read.
 */
bool http_admit(const struct http_api *api, struct http_call *call,
		struct http_answer *answer);

/* Refuse a body that exceeds body_max. A chunked one shows that only while it is read. */
void http_too_large(const struct http_api *api, struct http_answer *answer);

/* An admitted call with its body. What *request points at lives in the call's
 * arena and the call's body; its .id is the caller's business. */
enum http_verdict http_handle(const struct http_api *api,
			      struct http_call *call,
			      struct http_answer *answer,
			      struct request *request);

/*
 * The core's reply to what was asked, or one that says E_NOMEM if it could not
 * be asked. HTTP_ASKED: it takes another step; *request is like that of
 * http_handle(), and nothing of *reply is needed any more.
 */
enum http_verdict http_reply(const struct http_api *api, struct http_call *call,
			     const struct reply *reply,
			     struct http_answer *answer,
			     struct request *request);

/* What struct passwords said; E_AGAIN if it has not taken the job.
 * HTTP_HASHING: there is another one; or HTTP_ANSWERED. */
enum http_verdict http_hashed(const struct http_api *api,
			      struct http_call *call, int err,
			      struct bytes hash, struct http_answer *answer);

/* Completes *answer with the result of call->oidc. */
void http_oidc_done(const struct http_api *api, struct http_call *call,
		    const struct oidc_result *result,
		    struct http_answer *answer);

/* The reply has not come in time. */
void http_give_up(const struct http_call *call, struct http_answer *answer);

#endif

#ifndef TC_DOOR_CALLER_REQUEST_H
#define TC_DOOR_CALLER_REQUEST_H

/*
 * The HTTP request that a command becomes (docs/guides/tcc.md).
 *
 *   COMMIT, ROLLBACK   POST the URL that was registered for it
 *   CHECK              GET the check URL
 *   CALL               POST the service's URL, "/" and the method behind it,
 *                      or as the step wants it (rest.h)
 *
 * Rules
 * -----
 *  - gid, trans_type, branch_id and op join the query. They, and so the
 *    Idempotency-Key "xid/branch/op", are the same whenever the same thing is
 *    asked again, in whichever life of the coordinator.
 *  - Everything in it lives in the arena. Texts end in NUL, for libcurl.
 *
 * Pure.
 */

#include "base/arena.h"
#include "base/url.h"
#include "tc/core/core.h"
#include "tc/door/participant.h"

#define CALLER_HEADERS_MAX (PARTICIPANT_HEADERS_MAX + 8)

struct caller_request {
	bool get;      /* without a body */
	bool delivery; /* of a message; its consumer is told the timeout */
	const char *method;
	const char *url;
	const char *place;    /* of .url, what is before its path */
	const char *path;     /* and the rest: "/path?query" */
	struct url target;    /* of .url */
	struct bytes origin;  /* "http://host:port" */
	struct bytes display; /* "POST http://host:port/path": no query */
	struct bytes route;   /* the same for all values of a path's {names} */
	const char *headers[CALLER_HEADERS_MAX]; /* "Name: value" */
	size_t n_headers;
	struct bytes body;
	struct bytes refused; /* which answers besides 409 say so; or empty */
	struct bytes done;  /* statuses besides 2xx that mean done; or empty */
	bool needs_receipt; /* unless the settings say otherwise */
};

/*
 * OK
 * E_INVALID   there is nothing that could be called; *why says so
 * E_NOMEM
 */
MUST_CHECK int caller_request_make(struct caller_request *out,
				   struct arena *arena, const struct command *c,
				   struct buf *why);

#endif

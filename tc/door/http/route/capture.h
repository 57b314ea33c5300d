#ifndef TC_DOOR_HTTP_ROUTE_CAPTURE_H
#define TC_DOOR_HTTP_ROUTE_CAPTURE_H

/*
 * Registers an AT branch for a client that writes to PostgreSQL without an agent. The
 * database has made the body (capture/phase_one/direct.sql), and the branch equals an agent's.
 */

#include "tc/door/http/api.h"

/* `object` is the body's member "capture". False: *answer says what is wrong. */
bool capture_request(const struct http_api *api, struct http_call *call,
		     struct http_answer *answer, struct bytes resource,
		     struct bytes object, struct request *request);

/* Whether this branch of the call's transaction is of the mode AT, with or without capture. */
bool capture_is_at_branch(const struct http_api *api,
			  const struct http_call *call, uint64_t branch);

#endif

#ifndef TC_DOOR_HTTP_AUTHORIZE_H
#define TC_DOOR_HTTP_AUTHORIZE_H

/*
 * Who asks, and may they? Before anything else of a request is looked at that
 * could tell something, and before its body is read.
 *
 *   Authorization: Bearer tty_…   a token; a cookie beside it does not count
 *   Cookie: treaty_session=…      a person's browser; with X-Treaty-CSRF for
 *                                 all that changes something, since a browser
 *                                 sends cookies also where a foreign page asks
 *
 * Inside of the http door only.
 */

#include "tc/door/http/api.h"

/* Find out who asks, and whether call->route is for them. False: *answer says
 * why not. */
bool http_who(const struct http_api *api, struct http_call *call,
	      struct http_answer *answer);
/* Of a call that was let in before, and goes on: whether it would be let in
 * now. It does not count as used. */
bool http_may_still(const struct http_api *api, struct http_call *call);

/* Who asks, as the audit log has it and request.actor wants it: "user alice",
 * "token ci", "local"; "nobody". In the call's arena; never empty. */
struct bytes http_actor(const struct http_call *call);

/* As http_actor() for a user or API token with an operator's permissions. Empty for a
 * service's token and for the local token, which programs on this machine use. */
struct bytes http_person(const struct http_call *call);

/* Whose work the actor may steer (tc/core/core_request.h). */
enum reach http_reach(const struct http_call *call);
/* Whose work it may read. */
enum reach http_read_reach(const struct http_call *call);

#endif

#ifndef TC_DOOR_HTTP_DENIED_H
#define TC_DOOR_HTTP_DENIED_H

/*
 * Enters denied requests and failed logins in the audit log, at the rate that
 * tc/auth/audit_limit.h allows. One entry after each period counts the rest.
 *
 * A denied request is one with status 403, or with an invalid token. A missing or ended
 * session is routine, and so is a temporary password. Neither query nor body is recorded.
 */

#include "tc/auth/audit_limit.h"
#include "tc/door/http/api.h"

/* Call it with each answer; it ignores all but denials. */
void denied_note(const struct http_api *api, struct http_call *call,
		 const struct http_answer *answer);
/* Stores the entry, or counts it as omitted. Sets its action and outcome. */
void denied_enter(const struct door_port *port, enum audit_refusal kind,
		  struct audit entry);

/* When denied_report() has something to do; UINT64_MAX: never. */
uint64_t denied_deadline(const struct door_port *port);
/* Enters the counts of the periods that are over; during a shutdown, of all. */
void denied_report(const struct door_port *port);

#endif

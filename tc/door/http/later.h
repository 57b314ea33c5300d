#ifndef TC_DOOR_HTTP_LATER_H
#define TC_DOOR_HTTP_LATER_H

/*
 * Answers that cannot leave at once, because the store has to say something first:
 * what the route read from it, or that what the route changed is durable. Such a call
 * stands on http_door.asked, as those do that wait for the core.
 *
 * Rules
 * -----
 *  - What a route asks the store never holds up anybody. If an answer was missing,
 *    what the route made of it is thrown away, and all is served once more when it is
 *    there: routes that read change nothing.
 *
 * Inside of the http door only.
 */

#include "tc/door/http/server/serve.h"

/* On `asked`, until its due_ms. Those that asked for more patience stand behind. */
void http_later_wait(struct call *call);

/* Before and after a route's function ran. False: it is served again later. */
void http_later_read(struct call *call);
MUST_CHECK bool http_later_has_read(struct call *call,
				    enum http_verdict verdict);
/* It reads, and has to go on waiting? */
bool http_later_reads(const struct call *call);
void http_later_forget(struct call *call);

/* The answer is complete; `kept` is how much there was before it was made. False: it
 * leaves when what it tells of is durable. */
MUST_CHECK bool http_later_may_leave(struct call *call, uint64_t kept);

#endif

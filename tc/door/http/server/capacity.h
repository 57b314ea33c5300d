#ifndef TC_DOOR_HTTP_SERVER_CAPACITY_H
#define TC_DOOR_HTTP_SERVER_CAPACITY_H

/*
 * Keeps the HTTP listener responsive at http_connections_max.
 *
 * The listener accepts some spare connections beyond the limit, because only the
 * request shows whether a client is a probe, an operator or a service. While it
 * is over the limit:
 *
 *  1. It closes the longest-idle connection, if that has been idle for a second.
 *     A younger one may be about to carry a request, and its client could not
 *     tell whether that request was applied.
 *  2. Failing that, each response announces the end of its connection.
 *  3. If as many requests are in progress as the limit allows connections, it
 *     defers services' further requests, in order, so a burst fails none. Commits
 *     and rollbacks may use half of the spare connections, because the other
 *     requests may be waiting for their locks.
 *  4. It refuses a request with 429 after deferring it for a second. For a second
 *     after each refusal it defers none, so that probes find spare connections.
 *
 * No step's cost grows with the number of idle connections.
 */

#include "tc/door/http/server/serve.h"

/* The setting, or less if descriptors are short. */
size_t capacity_limit(const struct http_door *d);
size_t capacity_spare(const struct http_door *d);
/* Names the limit to raise. */
const char *capacity_remedy(const struct http_door *d);
/* Whether one more socket may be open. */
bool capacity_accepts(const struct http_door *d);

/* The connection has no request in progress from now on. */
void capacity_mark_idle(struct http_door *d, struct conn *c);

/* Step 1, and when it is due next (UINT64_MAX: never). */
void capacity_evict(struct http_door *d);
uint64_t capacity_deadline(const struct http_door *d);
/* Step 2. True: the call's response must carry "Connection: close". */
bool capacity_closes_after(struct call *call);
/* Step 3. Whether an admitted or deferred call may start now. */
bool capacity_has_room(const struct call *call);
/* Suspends a call that may not. False: refuse it instead. */
bool capacity_defers(struct call *call);
/* Step 4. Makes call->answer the refusal. */
void capacity_refuse(struct call *call);

#endif

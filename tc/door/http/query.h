#ifndef TC_DOOR_HTTP_QUERY_H
#define TC_DOOR_HTTP_QUERY_H

/*
 * The query of a question, read strictly: what is not known or not valid is
 * refused, and the answer names the parameter.
 *
 * Inside of the http door only.
 */

#include "tc/door/http/api.h"

/* Take one parameter. NULL: understood; else what it should look like. */
typedef const char *query_take_fn(void *ctx, struct target_param param);

/* All of them. False: *answer says what is wrong. */
bool query_read(const struct http_call *call, struct http_answer *answer,
		query_take_fn *take, void *ctx);

/* For what has no parameters. */
query_take_fn query_take_none;

/* "1500ms", "90s", "5m", "2h", "1d"; false: not a span. */
bool query_span(struct bytes text, uint64_t *ms);

/* The time from which a request's durations count back. It stays the same when the
 * request is served again, so that the store gets the same query. */
uint64_t query_now(const struct http_api *api, struct http_call *call);
/* An RFC 3339 time, or a span that counts back from now_ms. *wall_ms is never 0. */
bool query_time(struct bytes text, uint64_t now_ms, uint64_t *wall_ms);

/* From 1 to QUERY_LIMIT_MAX. */
bool query_limit(struct bytes text, size_t *limit);

#define QUERY_LIMIT        50
#define QUERY_LIMIT_MAX    1000
#define QUERY_LIMIT_WANTED "a number from 1 to 1000"
#define QUERY_AFTER_WANTED "the \"next\" value of the previous page"
#define QUERY_FLAG_WANTED  "true or false"
#define QUERY_STATUS_WANTED                                                    \
	"a status in any case, such as Begin, Committing, CommitRetrying, "    \
	"CommitFailed, Committed, RollbackRetrying, RollbackFailed, "          \
	"Rollbacked or TimeoutRollbacked, or its number"
#define QUERY_TIME_WANTED                                                      \
	"a time with its zone (2026-03-01T08:00:00Z) or a duration before "    \
	"now (10s, 5m, 2h, 1d)"

/* Rows of the store or of a table looked at for one page; a rare match then
 * takes more pages, and no question blocks the loop for long. */
#define QUERY_SCAN_MAX 5000

/* A status' number, or its name in any case, with or without blanks, - and _. */
bool query_status(struct bytes text, int *status);

/* Is `part` in `text`? An empty part is. */
bool query_contains(struct bytes text, struct bytes part);

#endif

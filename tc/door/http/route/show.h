#ifndef TC_DOOR_HTTP_ROUTE_SHOW_H
#define TC_DOOR_HTTP_ROUTE_SHOW_H

/*
 * One transaction in full, for those of one kind too.
 *
 * Inside of the http door only.
 */

#include "tc/door/http/api.h"

struct archive;

/* One transaction in full; of another kind than this one (-1: any), it is not
 * found. Of a saga, `run` is what the core tells of an unfinished one; NULL:
 * the archive is asked. */
enum http_verdict http_show_kind(const struct http_api *api,
				 struct http_call *call,
				 struct http_answer *answer, int kind,
				 const struct bytes *run);
/* "run": JSON that the core made, or null. */
void http_put_run(struct json *j, struct bytes run);
/* The same of a finished run, to a struct json. */
void http_put_archived_run(void *json, const struct archive *gtx);

#endif

#ifndef TC_DOOR_HTTP_SERVER_HEADERS_H
#define TC_DOOR_HTTP_SERVER_HEADERS_H

/*
 * The headers of a request as the library has them, and those of an answer.
 *
 * Rules
 * -----
 *  - What the call is given is borrowed from the connection until its end.
 *  - Of a header that may be there once only it is told if it is there twice;
 *    of what a proxy adds the last one counts.
 */

#include "tc/door/http/server/serve.h"

/* All that an http_call wants to know, and who it is from. */
void http_headers_read(struct call *call, const char *method);
void http_headers_add(struct MHD_Response *response,
		      const struct http_answer *a);

#endif

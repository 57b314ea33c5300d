#ifndef TC_DOOR_HTTP_ROUTE_LIST_H
#define TC_DOOR_HTTP_ROUTE_LIST_H

/*
 * Lists of transactions, for those of one kind too.
 *
 * Inside of the http door only.
 */

#include "tc/door/http/api.h"

/* The list of transactions as the query asks, if it says nothing else only of
 * these kinds (bits). */
enum http_verdict http_list_kinds(const struct http_api *api,
				  struct http_call *call,
				  struct http_answer *answer, unsigned kinds);
/* The sagas of the call's actor that have the query's business key. */
enum http_verdict http_list_own_sagas(const struct http_api *api,
				      struct http_call *call,
				      struct http_answer *answer);

#endif

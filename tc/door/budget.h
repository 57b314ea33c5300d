#ifndef TC_DOOR_BUDGET_H
#define TC_DOOR_BUDGET_H

/*
 * The file descriptors that clients' connections may use. All listeners share them
 * in the order of arrival, so a deployment with one kind of client can use most.
 * HTTP has a floor and a ceiling, so neither kind can lock the other out.
 */

#include "base/base.h"

struct connection_budget {
	size_t total;
	size_t http_min, http_max;   /* of the total */
	size_t http_spare;           /* beyond it; see http/server/capacity.h */
	size_t agents_now, http_now; /* Seata's clients count as agents */
};

#define HTTP_SPARE_CONNECTIONS 256
#define RAISE_OPEN_FILES                                                       \
	"raise the limit of open files (ulimit -n, LimitNOFILE)"

static inline bool budget_admits_agent(const struct connection_budget *b)
{
	size_t http = b->http_now > b->http_min ? b->http_now : b->http_min;

	return b->agents_now + http < b->total;
}

static inline size_t budget_http_limit(const struct connection_budget *b)
{
	size_t left = b->total - b->agents_now;

	return left < b->http_max ? left : b->http_max;
}

#endif

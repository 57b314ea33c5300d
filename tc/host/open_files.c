#include "tc/host/open_files.h"

#include <sys/resource.h>

/* For the store, the event loop, the listening sockets and the worker threads. */
#define RESERVED 128
/* While libcurl resolves a name, it holds a socket pair and the resolver's socket. */
#define PER_CALL 3
/* Under a tiny limit, treatyd still serves a few clients. */
#define SHARED_MIN 16
#define HTTP_MIN   256

static size_t least(size_t a, size_t b)
{
	return a < b ? a : b;
}

static size_t raise_soft_limit(void)
{
	struct rlimit limit;
	rlim_t soft;

	if (getrlimit(RLIMIT_NOFILE, &limit) != 0)
		return INT32_MAX;
	soft = limit.rlim_cur;
	limit.rlim_cur = limit.rlim_max;
	if (soft < limit.rlim_max && setrlimit(RLIMIT_NOFILE, &limit) == 0)
		soft = limit.rlim_max;
	return soft < INT32_MAX ? (size_t)soft : INT32_MAX;
}

struct open_files open_files_divide(const struct config *config)
{
	const size_t limit = raise_soft_limit();
	const size_t calls = config->caller.calls_max;
	const size_t agents = config->agents.connections_max;
	const size_t http = strcmp(config->http_listen, "off") == 0
				    ? 0
				    : http_connections_wanted(&config->http);
	size_t left =
		limit > RESERVED + SHARED_MIN ? limit - RESERVED : SHARED_MIN;
	struct open_files files = { .calls_max =
					    least(calls, left / 4 / PER_CALL) };
	struct connection_budget *b = &files.connections;
	size_t agents_max;

	left -= files.calls_max * PER_CALL;
	b->http_spare = http ? least(HTTP_SPARE_CONNECTIONS, left / 4) : 0;
	b->total = left - b->http_spare;
	b->http_min = least(least(http, HTTP_MIN), b->total / 4);
	b->http_max = least(http, b->total - least(agents, b->total / 4));
	agents_max = least(agents, b->total - b->http_min);

	if (b->http_max < http || agents_max < agents ||
	    files.calls_max < calls)
		LOG_WARN(
			"connection limits are lowered to these values; " RAISE_OPEN_FILES,
			LOG_U("open_files", limit),
			LOG_U("http_connections_max", b->http_max),
			LOG_U("connections_max", agents_max),
			LOG_U("calls_max", files.calls_max));
	return files;
}

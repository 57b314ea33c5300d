#include "proxy/upstream.h"

#include "base/net/dial.h"
#include "base/os/clock.h"

#include <errno.h>

static uint64_t time_left_ms(uint64_t deadline_ms)
{
	uint64_t now = clock_ms();

	return deadline_ms > now ? deadline_ms - now : 0;
}

int upstream_connect(const struct upstream_host *u, uint64_t deadline_ms,
		     int *fd, struct buf *why)
{
	const char *reason = NULL;
	struct dial_options o = { .timeout_ms = time_left_ms(deadline_ms),
				  .waits_for_backlog = true };
	struct addrinfo *found;
	int error = EHOSTUNREACH;

	if (u->socket) {
		error = dial_path(u->socket, &o, fd);
	} else if (!(reason = socket_resolve(u->address, u->port, &found))) {
		for (struct addrinfo *a = found; a && error != 0;
		     a = a->ai_next) {
			/* An address that drops packets leaves time for the next. */
			o.timeout_ms = time_left_ms(deadline_ms) /
				       (a->ai_next ? 2 : 1);
			error = dial_address(a->ai_addr, a->ai_addrlen, &o, fd);
		}
		freeaddrinfo(found);
		if (error == 0)
			socket_tune_tcp(*fd);
	}
	if (error == 0)
		return OK;
	buf_printf(why, "treaty-proxy cannot connect to the database at %s: %s",
		   u->name, reason ? reason : strerror(error));
	return error == ETIMEDOUT ? E_TIMEOUT : E_IO;
}

#include "base/myclient/myclient.h"

#include "base/os/clock.h"

#include <errno.h>
#include <limits.h>
#include <poll.h>
#include <stdio.h>
#include <stdlib.h>

/* The parts of myclient.h that are the same with both libraries. */

/*
 * Both libraries export the same names, and their MYSQL structs differ. Each
 * begins with the pointer to its connection, and is large enough for the two
 * fields read here. In the other library's struct those offsets hold pointers
 * or counters, which cannot have both values.
 */
int myclient_check_handle(const MYSQL *conn)
{
	const void *connection;

	if (conn->protocol_version == PROTOCOL_VERSION &&
	    conn->server_capabilities & CLIENT_PROTOCOL_41)
		return OK;
	memcpy((void *)&connection, conn, sizeof connection);
	return connection ? E_UNSUPPORTED : E_CLOSED;
}

bool myclient_is_mariadb(MYSQL *conn)
{
	const char *version = mysql_get_server_info(conn);

	return version &&
	       (strstr(version, "MariaDB") || strstr(version, "-maria-"));
}

/* MariaDB before 11 prefixes its version, for old replicas. Connector/C removes
 * that prefix, and libmysqlclient takes it for the version. */
unsigned long myclient_server_version(MYSQL *conn)
{
	static const char prefix[] = "5.5.5-";
	const char *text = mysql_get_server_info(conn);
	unsigned long version = 0;

	if (!myclient_is_mariadb(conn) ||
	    strncmp(text, prefix, sizeof prefix - 1) != 0)
		return mysql_get_server_version(conn);
	text += sizeof prefix - 1;
	for (int part = 0; part < 3; part++) {
		char *end;

		version = version * 100 + strtoul(text, &end, 10);
		text = *end == '.' ? end + 1 : end;
	}
	return version;
}

void myclient_refuse(MYSQL *conn, const char *text)
{
	conn->net.last_errno = 29999; /* TREATY_MYSQL_ERRNO */
	memcpy(conn->net.sqlstate, "25000", sizeof conn->net.sqlstate);
	(void)snprintf(conn->net.last_error, sizeof conn->net.last_error, "%s",
		       text);
	conn->affected_rows = UINT64_MAX;
}

enum myclient_outcome myclient_poll(int socket, short events,
				    struct myclient_limit limit)
{
	struct pollfd fds[] = { { socket, events, 0 },
				{ limit.stop_fd, POLLIN, 0 } };
	uint64_t until = clock_ms() + limit.silence_ms;
	int n;

	do {
		uint64_t now = clock_ms(), left = now < until ? until - now : 0;

		n = poll(fds, 2, left < INT_MAX ? (int)left : INT_MAX);
	} while (n < 0 && errno == EINTR);
	if (n == 0)
		return MYCLIENT_TIMED_OUT;
	return n < 0 || fds[1].revents ? MYCLIENT_STOPPED : MYCLIENT_DONE;
}

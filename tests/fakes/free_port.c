#include "tests/fakes/free_port.h"

#include "base/base.h"

#include <stdio.h>
#include <unistd.h>

#include <netinet/in.h>
#include <sys/random.h>
#include <sys/socket.h>
#include <sys/un.h>

#define FIRST 10000
#define COUNT 2000

/* Only one socket of the system can have this name; it stands for the port
 * until our end. */
static bool reserve(int port)
{
	struct sockaddr_un name = { .sun_family = AF_UNIX };
	int fd = socket(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0);
	int n = snprintf(name.sun_path + 1, sizeof name.sun_path - 1,
			 "treaty-port-%d", port);

	REQUIRE(fd >= 0 && n > 0);
	if (bind(fd, (struct sockaddr *)&name,
		 (socklen_t)(offsetof(struct sockaddr_un, sun_path) + 1 +
			     (size_t)n)) == 0)
		return true;
	(void)close(fd);
	return false;
}

static bool is_free(int port)
{
	struct sockaddr_in here = { .sin_family = AF_INET,
				    .sin_port = htons((uint16_t)port),
				    .sin_addr.s_addr = htonl(INADDR_LOOPBACK) };
	int fd = socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0);
	bool free;

	REQUIRE(fd >= 0);
	free = bind(fd, (struct sockaddr *)&here, sizeof here) == 0;
	/* A copy in a child that another thread forks must not block the port. */
	(void)setsockopt(fd, SOL_SOCKET, SO_REUSEADDR, &(int){ 1 },
			 sizeof(int));
	(void)close(fd);
	return free;
}

int free_port(void)
{
	uint16_t dice;
	int port;

	do {
		REQUIRE(getrandom(&dice, sizeof dice, 0) == sizeof dice);
		port = FIRST + dice % COUNT;
	} while (!reserve(port) || !is_free(port));
	return port;
}

const char *nobody_there(void)
{
	static char text[32];

	if (text[0] == '\0')
		(void)snprintf(text, sizeof text, "127.0.0.1:%d", free_port());
	return text;
}

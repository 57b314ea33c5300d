#include "rm-agent/at/shape/pq_error.h"

#include <stddef.h>
#include <stdio.h>
#include <sys/random.h>
#include <sys/socket.h>
#include <sys/un.h>
#include <unistd.h>

/* Everything that libpq would else take from the environment and that would
 * lead it elsewhere, or make it ask for more than a text. */
static const char options[] =
	"port=1 hostaddr='' user=treaty dbname=treaty password='' options=''"
	" client_encoding='' sslmode=disable gssencmode=disable"
	" channel_binding=disable requirepeer='' target_session_attrs=any";

/* A socket of Linux's abstract namespace, so that no file is made. */
static int listen_at(const char *host)
{
	struct sockaddr_un a = { .sun_family = AF_UNIX };
	int len = snprintf(a.sun_path + 1, sizeof(a.sun_path) - 1,
			   "%s/.s.PGSQL.1", host + 1);
	int fd = socket(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC | SOCK_NONBLOCK, 0);

	if (fd < 0)
		return -1;
	if (bind(fd, (struct sockaddr *)&a,
		 (socklen_t)(offsetof(struct sockaddr_un, sun_path) + 1 +
			     (size_t)len)) == 0 &&
	    listen(fd, 8) == 0)
		return fd;
	(void)close(fd);
	return -1;
}

/* The other end of our own connection; whoever else came is sent away. */
static int accept_own(int door)
{
	for (int i = 0; i < 8; i++) {
		struct ucred who = { 0 };
		socklen_t len = sizeof(who);
		int fd = accept4(door, NULL, NULL, SOCK_CLOEXEC);

		if (fd < 0)
			return -1;
		if (getsockopt(fd, SOL_SOCKET, SO_PEERCRED, &who, &len) == 0 &&
		    who.pid == getpid())
			return fd;
		(void)close(fd);
	}
	return -1;
}

/* One message of PostgreSQL's protocol: its letter, its length, what it says. */
static bool send_backend_message(int fd, char kind, struct bytes what)
{
	uint8_t head[5] = { (uint8_t)kind };
	uint32_t len = (uint32_t)what.len + 4;

	for (int i = 0; i < 4; i++)
		head[1 + i] = (uint8_t)(len >> (24 - 8 * i));
	return send(fd, head, sizeof(head), MSG_NOSIGNAL) == sizeof(head) &&
	       send(fd, what.data, what.len, MSG_NOSIGNAL) == (ssize_t)what.len;
}

static bool complete_startup(PGconn *conn, int fd)
{
	PostgresPollingStatusType s = PGRES_POLLING_WRITING;

	/* AuthenticationOk and ReadyForQuery; so nothing is waited for. */
	if (!send_backend_message(fd, 'R', BYTES("\0\0\0\0")) ||
	    !send_backend_message(fd, 'Z', BYTES("I")))
		return false;
	for (int i = 0; i < 20 && s != PGRES_POLLING_OK; i++) {
		s = PQconnectPoll(conn);
		if (s == PGRES_POLLING_FAILED)
			return false;
	}
	return s == PGRES_POLLING_OK;
}

static PGresult *inject_error(PGconn *conn, int fd, const char *sqlstate,
			      const char *message, struct bytes fields)
{
	PGresult *r = NULL;
	struct buf b;

	buf_init(&b, &mem_heap);
	if (fields.len > 0)
		buf_put(&b, fields);
	else
		buf_printf(&b, "SERROR%cVERROR%cC%s%cM%s%c", 0, 0, sqlstate, 0,
			   message, 0);
	buf_put_u8(&b, 0);
	if (buf_error(&b) == OK && PQsendQuery(conn, "?") &&
	    send_backend_message(fd, 'E', buf_bytes(&b)) &&
	    send_backend_message(fd, 'Z', BYTES("I")))
		r = PQgetResult(conn);
	buf_fini(&b);
	return r;
}

PGresult *pq_error(const char *sqlstate, const char *message,
		   struct bytes fields)
{
	char host[40], info[sizeof(options) + 120];
	PGresult *r = NULL;
	PGconn *conn;
	uint64_t id = 0;
	int door, fd = -1;

	if (getrandom(&id, sizeof(id), 0) != sizeof(id))
		id = (uint64_t)(uintptr_t)&id;
	(void)snprintf(host, sizeof(host), "@treaty-%016llx",
		       (unsigned long long)id);
	(void)snprintf(info, sizeof(info), "host=%s %s%s%s", host, options,
		       PQlibVersion() >= 160000 ? " require_auth=''" : "",
		       PQlibVersion() >= 170000 ? " sslnegotiation=postgres"
						: "");
	door = listen_at(host);
	conn = PQconnectStart(info);
	if (conn && door >= 0)
		fd = accept_own(door);
	if (fd >= 0 && complete_startup(conn, fd))
		r = inject_error(conn, fd, sqlstate, message, fields);
	if (conn && !r) {
		/* An error without a text would look like a success. */
		if (!*PQerrorMessage(conn))
			(void)PQputCopyEnd(conn, NULL); /* it always fails */
		r = PQmakeEmptyPGresult(conn, PGRES_FATAL_ERROR);
	}
	PQfinish(conn);
	if (fd >= 0)
		(void)close(fd);
	if (door >= 0)
		(void)close(door);
	return r;
}

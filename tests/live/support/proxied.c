#include "tests/live/support/proxied.h"

#include "tests/fakes/free_port.h"
#include "tests/live/support/native.h"

#include <arpa/inet.h>
#include <fcntl.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/prctl.h>
#include <sys/wait.h>
#include <treaty/treaty.h>
#include <unistd.h>

#define ARGS_MAX 32

static void print_log(const struct proxied *p)
{
	FILE *f = fopen(p->log, "r");
	char line[1000];

	while (f && fgets(line, sizeof line, f))
		(void)fputs(line, stderr);
	if (f)
		(void)fclose(f);
}

static bool is_listening(int port)
{
	struct sockaddr_in to = { .sin_family = AF_INET,
				  .sin_port = htons((uint16_t)port),
				  .sin_addr.s_addr = htonl(INADDR_LOOPBACK) };
	int fd = socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0);
	bool is;

	REQUIRE(fd >= 0);
	is = connect(fd, (struct sockaddr *)&to, sizeof to) == 0;
	(void)close(fd);
	return is;
}

[[noreturn]] static void exec_proxy(const struct proxied *p, const char **args)
{
	int fd = open(p->log, O_WRONLY | O_CREAT | O_APPEND, 0600);

	if (fd >= 0) {
		(void)dup2(fd, STDERR_FILENO);
		(void)dup2(fd, STDOUT_FILENO);
	}
	(void)prctl(PR_SET_PDEATHSIG, SIGKILL);
	(void)execv(args[0], (char *const *)(void *)args);
	perror(args[0]);
	_exit(127);
}

bool proxied_start(struct proxied *p, const struct treatyd *coordinator,
		   const char *dsn, const char *other, const char *const *flags)
{
	const char *binary = getenv("TREATY_PROXY");
	char listen[64], other_dsn[400];
	const char *args[ARGS_MAX] = { binary ? binary : PROXY_BINARY,
				       "--listen",
				       listen,
				       "--coordinator",
				       coordinator->agents,
				       "--application=tests",
				       "--database",
				       dsn };
	size_t n = 8;

	p->port = free_port();
	(void)snprintf(p->log, sizeof p->log, "%s/proxy.log", coordinator->dir);
	(void)snprintf(listen, sizeof listen, "%.*s://127.0.0.1:%d",
		       (int)strcspn(dsn, ":"), dsn, p->port);
	if (other) {
		(void)snprintf(other_dsn, sizeof other_dsn, "%.*s/%s",
			       (int)(strrchr(dsn, '/') - dsn), dsn, other);
		args[n++] = "--database";
		args[n++] = other_dsn;
	}
	while (flags && *flags && n + 1 < ARGS_MAX)
		args[n++] = *flags++;
	p->pid = fork();
	REQUIRE(p->pid >= 0);
	if (p->pid == 0)
		exec_proxy(p, args);
	for (int ms = 0; ms < PATIENCE_MS; ms += 5) {
		if (is_listening(p->port))
			return true;
		if (waitpid(p->pid, NULL, WNOHANG) == p->pid) {
			p->pid = 0;
			break;
		}
		(void)usleep(5000);
	}
	print_log(p);
	return false;
}

bool proxied_stop(struct proxied *p)
{
	int status = 0;

	if (p->pid == 0)
		return true;
	REQUIRE(kill(p->pid, SIGTERM) == 0);
	REQUIRE(waitpid(p->pid, &status, 0) == p->pid);
	p->pid = 0;
	if (status == 0)
		return true;
	(void)fprintf(stderr, "treaty-proxy ended with the status %#x:\n",
		      (unsigned)status);
	print_log(p);
	return false;
}

void *proxied_connect(const struct proxied *p, enum dialect dialect,
		      const char *dsn)
{
	char through[400];

	(void)snprintf(through, sizeof through, "%.*s@127.0.0.1:%d%s",
		       (int)strcspn(dsn, "@"), dsn, p->port, strrchr(dsn, '/'));
	if (dialect == DIALECT_POSTGRES)
		return native_pg(through);
	return native_my(through);
}

static bool run_command(enum dialect dialect, void *conn, const char *sql)
{
	bool ok;

	if (dialect == DIALECT_POSTGRES) {
		PGresult *r = PQexec(conn, sql);

		ok = PQresultStatus(r) == PGRES_COMMAND_OK;
		PQclear(r);
	} else {
		ok = mysql_query(conn, sql) == 0;
	}
	if (!ok)
		(void)fprintf(stderr, "%s: %s\n", sql,
			      dialect == DIALECT_POSTGRES ? PQerrorMessage(conn)
							  : mysql_error(conn));
	return ok;
}

bool proxied_set(enum dialect dialect, void *conn, const char *name,
		 const char *xid)
{
	char sql[TREATY_XID_MAX + 40];

	(void)snprintf(sql, sizeof sql, "SET %s = '%s'", name, xid);
	return run_command(dialect, conn, sql);
}

bool proxied_rollback(enum dialect dialect, void *conn)
{
	if (dialect == DIALECT_POSTGRES &&
	    PQtransactionStatus(conn) == PQTRANS_IDLE)
		return true;
	return run_command(dialect, conn, "ROLLBACK");
}

int proxied_code(const char *sqlstate, const char *message)
{
	/* The servers use both states themselves, too. */
	if (strcmp(sqlstate, "0A000") == 0 && strstr(message, "refused"))
		return TREATY_E_UNSUPPORTED;
	if (strcmp(sqlstate, "40001") == 0 &&
	    strstr(message, "global transaction"))
		return TREATY_E_CONFLICT;
	return TREATY_E_INVALID;
}

#include "tests/live/support/servers.h"

#include "base/buf.h"

#include <errno.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/statvfs.h>
#include <sys/wait.h>
#include <unistd.h>

struct servers servers;

/* TREATY_SERVERS is the script, TREATY_TEMPLATES where it may keep copies of
 * fresh data folders. Both are paths, given by CMake. */

static void read_line(struct servers *s, char *line)
{
	char *space = strchr(line, ' '), *to = NULL;
	size_t len;

	line[strcspn(line, "\n")] = '\0';
	if (!space)
		return;
	*space++ = '\0';
	if (strcmp(line, "postgresql") == 0)
		to = s->postgresql;
	else if (strcmp(line, "mariadb") == 0)
		to = s->mariadb;
	else if (strcmp(line, "mysql") == 0)
		to = s->mysql;
	len = strlen(space);
	if (to && len < sizeof(s->mariadb))
		memcpy(to, space, len + 1);
}

/* Called in a child, before it runs the script. */
static void choose_version(const struct servers *s)
{
	if (s->which & SERVERS_POSTGRESQL_18)
		(void)setenv("SERVERS_POSTGRESQL", "postgresql18", 1);
}

/* The script watches our pid and ends the servers when it is gone. */
static void become_supervisor(struct servers *s, int which, int out, int parent)
{
	const char *argv[8] = { TREATY_SERVERS, "run", s->dir };
	struct buf pid;
	int n = 3;

	buf_init(&pid, &mem_heap);
	buf_printf(&pid, "%d", parent);
	argv[n++] = buf_text(&pid);
	choose_version(s);
	if (which & (SERVERS_POSTGRESQL | SERVERS_POSTGRESQL_18))
		argv[n++] = "postgresql";
	if (which & SERVERS_MARIADB)
		argv[n++] = "mariadb";
	if (which & SERVERS_MYSQL)
		argv[n++] = "mysql";
	(void)dup2(out, STDOUT_FILENO);
	(void)close(out);
	/* A group of its own: a Ctrl-C ends the test, and that ends us. */
	(void)setpgid(0, 0);
	(void)setenv("TREATY_TEMPLATES", TREATY_TEMPLATES, 1);
	(void)execv(argv[0], (char *const *)(void *)argv);
	_exit(127);
}

int servers_start(struct servers *s, int which)
{
	return servers_start_in(s, "/tmp", which);
}

const char *servers_memory(void)
{
	struct statvfs fs;

	if (statvfs("/dev/shm", &fs) == 0 &&
	    fs.f_bavail * fs.f_frsize > (uint64_t)1 << 30)
		return "/dev/shm";
	return "/tmp";
}

int servers_start_in(struct servers *s, const char *folder, int which)
{
	char line[256] = "";
	int fds[2], self = (int)getpid();
	FILE *in;

	*s = (struct servers){ .which = which };
	(void)snprintf(s->dir, sizeof s->dir, "%s/treaty-live-XXXXXX", folder);
	/* The servers run as users of their own and must get through. */
	if (!mkdtemp(s->dir) || chmod(s->dir, 0711) != 0 || pipe(fds) != 0) {
		perror("servers");
		return -1;
	}
	(void)snprintf(s->sqlite, sizeof s->sqlite, "sqlite:%s/test.db",
		       s->dir);
	if (which == 0) {
		(void)close(fds[0]);
		(void)close(fds[1]);
		return 0;
	}
	s->supervisor = (int)fork();
	if (s->supervisor == 0) {
		(void)close(fds[0]);
		become_supervisor(s, which, fds[1], self);
	}
	(void)close(fds[1]);
	in = fdopen(fds[0], "r");
	while (in && fgets(line, sizeof(line), in) &&
	       strcmp(line, "ready\n") != 0)
		read_line(s, line);
	if (in)
		(void)fclose(in);
	if (strcmp(line, "ready\n") == 0)
		return 0;
	fprintf(stderr, "servers did not start, see %s\n", s->dir);
	servers_stop(s);
	return -1;
}

static int script(const char *verb, struct servers *s, const char *name)
{
	int status = 0;
	pid_t pid = fork();

	if (pid == 0) {
		choose_version(s);
		(void)dup2(STDERR_FILENO, STDOUT_FILENO);
		(void)execl(TREATY_SERVERS, TREATY_SERVERS, verb, s->dir, name,
			    (char *)NULL);
		_exit(127);
	}
	while (waitpid(pid, &status, 0) < 0 && errno == EINTR)
		;
	return pid > 0 && WIFEXITED(status) && WEXITSTATUS(status) == 0 ? 0
									: -1;
}

int servers_kill(struct servers *s, const char *name)
{
	return script("kill", s, name);
}

int servers_again(struct servers *s, const char *name)
{
	return script("start", s, name);
}

int servers_replica(struct servers *s, char *dsn, size_t size)
{
	char path[160];
	int port = 0;
	FILE *in;

	if (script("replica", s, NULL) != 0)
		return -1;
	(void)snprintf(path, sizeof path, "%s/replica.port", s->dir);
	in = fopen(path, "re");
	if (!in || fscanf(in, "%d", &port) != 1)
		port = 0;
	if (in)
		(void)fclose(in);
	(void)snprintf(dsn, size, "postgresql://treaty@127.0.0.1:%d/postgres",
		       port);
	return port > 0 ? 0 : -1;
}

int servers_promote(struct servers *s)
{
	return script("promote", s, NULL);
}

static void remove_dir(const char *dir)
{
	pid_t pid = fork();
	int status;

	if (pid == 0) {
		(void)execl("/bin/rm", "rm", "-rf", dir, (char *)NULL);
		_exit(127);
	}
	while (waitpid(pid, &status, 0) < 0 && errno == EINTR)
		;
}

void servers_stop(struct servers *s)
{
	int status;

	if (s->supervisor > 0) {
		(void)kill(s->supervisor, SIGTERM);
		while (waitpid(s->supervisor, &status, 0) < 0 && errno == EINTR)
			;
		s->supervisor = 0;
	}
	if (strstr(s->dir, "/treaty-live-"))
		remove_dir(s->dir);
	s->dir[0] = '\0';
}

int servers_up(void **state)
{
	(void)state;
	return servers_start(&servers, SERVERS_POSTGRESQL | SERVERS_MARIADB);
}

int servers_down(void **state)
{
	(void)state;
	servers_stop(&servers);
	return 0;
}

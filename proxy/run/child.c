#include "proxy/run/child.h"

#include "proxy/run/run.h"

#include <errno.h>
#include <fcntl.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/prctl.h>
#include <sys/wait.h>
#include <unistd.h>

[[noreturn]] static void become_command(const struct proxy_config *config,
					int fd)
{
	FILE *variables = fdopen(fd, "r");
	int error;

	/* An orphaned server would keep its port from the next run. */
	if (config->action == ACTION_DEV)
		(void)prctl(PR_SET_PDEATHSIG, SIGTERM);
	for (;;) {
		char *entry = NULL; /* putenv() keeps it */
		size_t size = 0;

		if (!variables || getdelim(&entry, &size, '\0', variables) < 0)
			_exit(RUN_EXIT_NOT_STARTED);
		if (*entry == '\0')
			break;
		if ((strchr(entry, '=') ? putenv(entry) : unsetenv(entry)) != 0)
			_exit(RUN_EXIT_NOT_STARTED);
	}
	execvp(config->command[0], config->command);
	error = errno;
	(void)fprintf(stderr, "%s: cannot run %s: %s\n",
		      proxy_config_program(config), config->command[0],
		      strerror(error));
	_exit(error == ENOENT ? RUN_EXIT_NOT_FOUND : RUN_EXIT_CANNOT_EXECUTE);
}

int run_child_fork(struct run_child *c, const struct proxy_config *config,
		   struct buf *why)
{
	int ends[2];
	pid_t pid;

	if (pipe2(ends, O_CLOEXEC) != 0) {
		buf_printf(why, "pipe: %s", strerror(errno));
		return E_IO;
	}
	pid = fork();
	if (pid == 0) {
		(void)close(ends[1]);
		become_command(config, ends[0]);
	}
	if (pid < 0) {
		buf_printf(why, "fork: %s", strerror(errno));
		(void)close(ends[1]);
	} else {
		*c = (struct run_child){ pid, ends[1] };
	}
	(void)close(ends[0]);
	return pid < 0 ? E_IO : OK;
}

void run_child_start(struct run_child *c, const struct buf *variables)
{
	if (variables->len > 0 &&
	    write(c->pipe, variables->data, variables->len) < 0)
		(void)kill(c->pid, SIGKILL);
	(void)close(c->pipe);
	c->pipe = -1;
}

void run_child_forward(const struct run_child *c,
		       const struct signalfd_siginfo *info)
{
	/* The terminal sends Ctrl-C to the command as well. */
	if (c->pid > 0 && info->ssi_code != SI_KERNEL)
		(void)kill(c->pid, (int)info->ssi_signo);
}

bool run_child_reap(struct run_child *c, int *status)
{
	if (c->pid == 0 || waitpid(c->pid, status, WNOHANG) != c->pid)
		return false;
	c->pid = 0;
	return true;
}

void run_child_fini(struct run_child *c)
{
	if (c->pid == 0)
		return;
	(void)close(c->pipe);
	(void)waitpid(c->pid, NULL, 0);
}

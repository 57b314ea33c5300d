#include "proxy/signals.h"

#include <signal.h>
#include <unistd.h>

int signals_open(bool for_child)
{
	struct sigaction hangup;
	sigset_t set;

	(void)sigemptyset(&set);
	(void)sigaddset(&set, SIGTERM);
	(void)sigaddset(&set, SIGINT);
	if (sigaction(SIGHUP, NULL, &hangup) != 0 ||
	    hangup.sa_handler != SIG_IGN)
		(void)sigaddset(&set, SIGHUP);
	if (for_child) {
		(void)sigaddset(&set, SIGQUIT);
		(void)sigaddset(&set, SIGCHLD);
		/* While it is ignored, exit statuses are lost. */
		(void)signal(SIGCHLD, SIG_DFL);
	}
	(void)signal(SIGPIPE, SIG_IGN);
	(void)sigprocmask(SIG_BLOCK, &set, NULL);
	return signalfd(-1, &set, SFD_CLOEXEC | SFD_NONBLOCK);
}

bool signals_read(int fd, struct signalfd_siginfo *out)
{
	return read(fd, out, sizeof *out) == (ssize_t)sizeof *out;
}

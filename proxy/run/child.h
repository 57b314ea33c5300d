#ifndef PROXY_RUN_CHILD_H
#define PROXY_RUN_CHILD_H

/*
 * The command of `treaty run` and `treaty dev`. Its process is forked before the proxy has
 * threads or connections, so that it inherits the caller's descriptors, limits and signal
 * mask, and nothing of ours. It then waits for its variables.
 */

#include "base/buf.h"
#include "proxy/config.h"

#include <sys/signalfd.h>
#include <sys/types.h>

#define KILL_AFTER_MS 5000 /* from asking the command to end until SIGKILL */

struct run_child {
	pid_t pid; /* 0 before the fork and once it is reaped */
	int pipe;  /* for the variables; -1 once they are sent */
};

/* E_IO with *why. */
MUST_CHECK int run_child_fork(struct run_child *c,
			      const struct proxy_config *config,
			      struct buf *why);
/* Lets the command run with the result of run_environment_put(). If that is empty or
 * incomplete, the process exits with RUN_EXIT_NOT_STARTED. */
void run_child_start(struct run_child *c, const struct buf *variables);
/* Passes on a signal that this process received. */
void run_child_forward(const struct run_child *c,
		       const struct signalfd_siginfo *info);
/* Does not wait. True: the command has ended, with the *status of waitpid(). */
bool run_child_reap(struct run_child *c, int *status);
/* Ends a process whose command was never started. */
void run_child_fini(struct run_child *c);

#endif

#ifndef PROXY_SIGNALS_H
#define PROXY_SIGNALS_H

/*
 * Signals as a descriptor that the main thread polls.
 */

#include "base/base.h"

#include <sys/signalfd.h>

/* Blocks SIGTERM, SIGINT and SIGHUP (unless `nohup` ignores it), and with
 * `for_child` also SIGQUIT and SIGCHLD; ignores SIGPIPE. Call it before any thread
 * starts. Returns a non-blocking signalfd, or -1 and errno. */
int signals_open(bool for_child);
/* False if no signal is pending. */
bool signals_read(int fd, struct signalfd_siginfo *out);

#endif

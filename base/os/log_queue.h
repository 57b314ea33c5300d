#ifndef BASE_OS_LOG_QUEUE_H
#define BASE_OS_LOG_QUEUE_H

/*
 * Writes a daemon's log to standard error on a thread of its own, so that a stalled reader cannot
 * stop the daemon.
 *
 * Rules
 * -----
 *  - While the reader keeps up, a line is written when its call returns, so a crash loses none.
 *  - Otherwise one call waits LOG_QUEUE_WAIT_MS, and no other does until the reader has caught up.
 *  - A line that finds LOG_QUEUE_BYTES waiting is dropped. A later line reports the count.
 *  - Thread-safe. The child of a fork() must not use it.
 */

#include "base/base.h"

#define LOG_QUEUE_WAIT_MS 100
#define LOG_QUEUE_BYTES   ((size_t)1024 * 1024)

/* A sink for log_set_sink(), which ignores `ctx`. */
void log_queue_put(void *ctx, struct bytes line);

#endif

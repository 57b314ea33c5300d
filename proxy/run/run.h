#ifndef PROXY_RUN_RUN_H
#define PROXY_RUN_RUN_H

/*
 * `treaty run`: runs a command behind private listeners whose connections are all
 * in one global transaction. Commits if the command exits with 0, otherwise rolls
 * back, and stays for phase two.
 */

#include "proxy/proxy.h"

/* Any other status but 0 is the command's, or 128 + a signal, and means that the
 * changes are undone. Part of the interface; see treaty(1). */
enum run_exit {
	RUN_EXIT_NOT_COMMITTED = 121, /* the command succeeded, but is undone */
	RUN_EXIT_NOT_UNDONE = 122, /* rolled back, but phase two is not done */
	RUN_EXIT_UNKNOWN = 123,
	RUN_EXIT_TIMEOUT = 124, /* undone */
	RUN_EXIT_NOT_STARTED = 125,
	RUN_EXIT_CANNOT_EXECUTE = 126,
	RUN_EXIT_NOT_FOUND = 127,
};

/* Returns the exit status. A last message for the user, if any, is in *why. The
 * process must not have started a thread yet. */
int run_in_transaction(struct proxy *p, struct buf *why);

#endif

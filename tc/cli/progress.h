#ifndef TC_CLI_PROGRESS_H
#define TC_CLI_PROGRESS_H

/*
 * A bar on standard error while something long goes on. Only at a terminal,
 * only when it takes longer than a moment, and gone at the end.
 */

#include "base/os/clock.h"
#include "tc/cli/cli.h"

struct progress {
	const char *what;
	uint64_t total; /* 0: it is not known */
	uint64_t done;
	uint64_t began_ms, shown_ms;
	bool on, drawn;
};

void progress_begin(struct progress *p, const struct cli *c, const char *what,
		    uint64_t total);
void progress_at(struct progress *p, uint64_t done);
/* Also in front of anything else that is printed. */
void progress_end(struct progress *p);

#endif

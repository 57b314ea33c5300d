#ifndef TC_CLI_COMMAND_OPERATOR_OUTCOME_H
#define TC_CLI_COMMAND_OPERATOR_OUTCOME_H

/*
 * Follows a branch whose resolution the coordinator has accepted, until its agent has
 * carried it out or failed.
 */

#include "tc/cli/client.h"

/* ask(), repeated while the rate limit refuses it. It does not complain. */
MUST_CHECK int ask_patiently(struct cli *c, struct url *u,
			     const struct buf *body, struct answer *out);

/*
 * Waits until clock_ms() reaches `until_ms` at most, and says what happened. EXIT_OK: the
 * branch has completed. EXIT_HUNG: it needs attention again. EXIT_FAILED: not known yet.
 */
MUST_CHECK int await_resolution(struct cli *c, const char *xid,
				const char *branch, uint64_t until_ms);

#endif

#ifndef TC_CLI_MYSQL_PAUSE_H
#define TC_CLI_MYSQL_PAUSE_H

/*
 * The pause of `treaty at drain` on MySQL and MariaDB. It lasts while the owner row has the suffix
 * UNDO_HOME_PAUSED and a drain's open transaction has locked it; see rm-agent/at/resource/owner.c.
 *
 * Codes as db_exec(), unless stated otherwise.
 */

#include "tc/cli/capture/admin.h"

struct pause {
	/* Statements, in the command's arena. */
	const char *lock, *mark, *unmark;
	const char *
		holders; /* the xids that have undo records; run it during the pause */
};

/* Finds the undo tables. False after complaining. */
bool pause_init(struct pause *p, struct admin *a);

/* Starts the pause, or renews it. The server ends it `lease_ms` after the last statement.
 * E_TIMEOUT: a local transaction that has locked rows through Treaty is still open; try again. */
MUST_CHECK int pause_hold(const struct pause *p, struct admin *a,
			  unsigned lease_ms);

/* After E_TIMEOUT, the first write after the last drain or open local transaction ends the pause. */
MUST_CHECK int pause_end(const struct pause *p, struct admin *a);

#endif

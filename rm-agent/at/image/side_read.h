#ifndef RM_AGENT_AT_IMAGE_SIDE_READ_H
#define RM_AGENT_AT_IMAGE_SIDE_READ_H

/*
 * Reads a statement's table on a connection of phase two, on MariaDB and MySQL. That takes no
 * row lock, and neither uses nor starts the application's snapshot.
 *
 * Such a read does not queue behind DDL; see at_resource_read_tables(). DDL that waits for the
 * local transaction does so until that ends, so the same read is not tried again before.
 */

#include "rm-agent/at/image/work.h"

struct side_read {
	struct db_stmt stmt;
	const struct catalog_link
		*link;    /* a second table that it reads, or NULL */
	bool uncommitted; /* it sees the latest rows of all sessions */
	bool insists;     /* it is tried even if DDL has blocked it before */
	struct db_error error;
};

/* E_AGAIN: DDL blocks it. Other codes as db_open() and db_exec(), with .error. It does not set
 * the connection's error. */
MUST_CHECK int side_read_run(struct work *w, struct side_read *read,
			     struct db_result *out);

/* Whether DDL has blocked this local transaction's last read of the statement's table. */
bool side_read_is_blocked(const struct work *w);

#endif

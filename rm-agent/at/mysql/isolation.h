#ifndef RM_AGENT_AT_MYSQL_ISOLATION_H
#define RM_AGENT_AT_MYSQL_ISOLATION_H

/*
 * Follows the isolation level of a MySQL transaction through the application's SQL. The
 * server reports only the session's level, which SET TRANSACTION overrides for one
 * transaction. Every doubt is resolved towards REPEATABLE READ.
 */

#include "base/buf.h"

enum isolation_level {
	ISOLATION_SESSION, /* not above the session's level */
	ISOLATION_UNKNOWN,
	ISOLATION_LOWER_NEXT, /* the next BEGIN is below REPEATABLE READ */
	ISOLATION_LOWER,
};

struct isolation {
	enum isolation_level level;
	bool ended;       /* the last text was COMMIT or ROLLBACK */
	uint64_t idle_ms; /* the open transaction began no earlier */
	/* Its texts that may have started the snapshot, and the time of the first. */
	uint64_t n_texts, snapshot_us;
	/* A global transaction that had begun by then, or 0; see wait_keys.h. */
	uint64_t snapshot_serial;
};

/* Call it once before each text runs. `idle`: certainly no transaction is open. */
void isolation_note(struct isolation *i, struct bytes sql, bool idle);

#endif

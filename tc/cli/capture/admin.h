#ifndef TC_CLI_CAPTURE_ADMIN_H
#define TC_CLI_CAPTURE_ADMIN_H

/*
 * Changes a live database in short transactions, for `treaty at install`, `uninstall` and `drain`.
 * Each function returns EXIT_OK, or another exit code after complaining.
 */

#include "rm-agent/at/capture/agent/state.h"
#include "tc/cli/cli.h"

struct admin {
	struct cli *cli;
	struct db *db;
	uint64_t wait_ms;   /* for each table, and for undecided transactions */
	const char *detail; /* of the last attempt's refusal, or NULL */
	struct capture_state state; /* when the database was opened */
};

/* `wait` is the option's text. The caller frees .db, also after a failure. */
MUST_CHECK int admin_open(struct admin *a, struct cli *c, const char *dsn,
			  const char *wait);
/* The two steps of admin_open(). Unlike that, the first also accepts MySQL and MariaDB. */
MUST_CHECK int admin_connect(struct admin *a, struct cli *c, const char *dsn,
			     const char *wait);
MUST_CHECK int admin_read_state(struct admin *a);

static inline bool admin_is_mysql(const struct admin *a)
{
	return db_dialect(a->db) == DIALECT_MYSQL;
}

/* Runs statements as one transaction, once. It does not complain; codes as db_exec(). */
MUST_CHECK int admin_attempt(struct admin *a, const char *sql,
			     unsigned lock_ms);
/* Runs statements as one transaction. Writers queue behind a request for a table's lock, so it
 * gives up quickly and tries again. `what` begins a complaint. */
MUST_CHECK int admin_run(struct admin *a, const char *sql, const char *what);
/* Runs each statement that the query returns. A second column says what it does. */
MUST_CHECK int admin_run_each(struct admin *a, const char *query);

/* Gives running agents the time to notice a change of the mode. */
void admin_await_agents(struct admin *a);

/* Turns capture on or off, once no transaction of the present mode is undecided. */
MUST_CHECK int admin_switch(struct admin *a, bool on);

#endif

#ifndef TESTS_LIVE_SUPPORT_CAPTURED_H
#define TESTS_LIVE_SUPPORT_CAPTURED_H

/* Puts a test's PostgreSQL database under capture, and lists what capture may refuse. */

enum captured {
	CAPTURED_NOT,
	/* --capture: a rollback may use session_replication_role. */
	CAPTURED_BY_SUPERUSER,
	/* --capture=managed: the admin is no superuser, so a rollback disables triggers. */
	CAPTURED_MANAGED,
};

/* CAPTURED_NOT if the argument is neither of the two options. */
enum captured captured_of_option(const char *argument);
/* The option and a space, or "". */
const char *captured_option(enum captured how);

/* Runs `treaty at install`, at most once for a server. The user of `dsn` is a superuser
 * and owns the tables. A proxy and the test's own writes use it, so it is no service role.
 * False, with the reason on standard error, if it fails. */
bool captured_install(const char *dsn, enum captured how);

/* A query with a row (table, xid) for each row that phase two must delete. */
#define CAPTURED_UNDECIDED_SQL                                                 \
	"SELECT 'treaty_at.change', xid FROM treaty_at.change "                \
	"UNION ALL SELECT 'treaty_at.claim', xid FROM treaty_at.claim "        \
	"UNION ALL SELECT 'treaty_at.branch', xid FROM treaty_at.branch"

/* Why capture refuses this text in a global transaction, or NULL if it must not. Judges
 * by patterns, so that the answer does not depend on Treaty's parser. */
const char *captured_refusal(const char *sql, bool proxied);

/* Whether CAPTURE_NATIVE=yes asks for capture's extension. */
bool captured_is_native(void);

#endif

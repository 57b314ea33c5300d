#ifndef TESTS_LIVE_SUPPORT_PROXIED_H
#define TESTS_LIVE_SUPPORT_PROXIED_H

/*
 * A treaty-proxy process in front of a test's database server, for C tests that
 * use libpq or Connector/C as any client would. The binary is $TREATY_PROXY, or
 * the one of this build.
 */

#include "base/dialect.h"
#include "tests/fakes/treatyd_proc.h"

struct proxied {
	pid_t pid; /* 0: not running */
	int port;
	char log[96];
};

/*
 * Starts it for the database of `dsn`, and returns when it
 * listens. `other` names a second database of that server, or is NULL. The flags
 * end with NULL. False, with the log on standard error, if it ended instead.
 */
bool proxied_start(struct proxied *p, const struct treatyd *coordinator,
		   const char *dsn, const char *other,
		   const char *const *flags);
/* SIGTERM. False, with the log on standard error, if it had crashed or does not
 * exit with 0. */
bool proxied_stop(struct proxied *p);

/* A PGconn or MYSQL through the proxy, as the user and to the database of `dsn`. */
void *proxied_connect(const struct proxied *p, enum dialect dialect,
		      const char *dsn);

/* SET name = 'xid'. False, with the reason on standard error, if it fails. */
bool proxied_set(enum dialect dialect, void *conn, const char *name,
		 const char *xid);
/* Rolls back the open local transaction, if there is one. As above. */
bool proxied_rollback(enum dialect dialect, void *conn);

/* The code that libtreaty gives for the same error: TREATY_E_UNSUPPORTED for a
 * refusal, TREATY_E_CONFLICT for a global lock, and else TREATY_E_INVALID. */
int proxied_code(const char *sqlstate, const char *message);

#endif

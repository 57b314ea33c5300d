#ifndef RM_AGENT_DB_LOGINS_H
#define RM_AGENT_DB_LOGINS_H

/*
 * A DSN whose user and password follow a rotation. Thread-safe.
 *
 *  - Only credentials are learned. The address and the TLS options stay the DSN's.
 *  - The newest password of the DSN's own user is tried first. Another user may have
 *    fewer privileges, so it is used only once the server has refused that one.
 *  - Aliases and SQLite's paths have no credentials, and learn nothing.
 */

#include "rm-agent/db/db.h"

struct logins;

/* Copies the DSN. NULL without memory. */
struct logins *logins_new(const char *dsn);
void logins_free(struct logins *l);

/* Learns the credentials of another DSN of the same database. */
void logins_add_dsn(struct logins *l, const char *dsn);
/* Learns those with which the application has connected to that database. */
void logins_add_connection(struct logins *l, const struct db *db);
/* Whether `dsn` differs from its own at most in user and password. */
bool logins_same_target(const struct logins *l, const char *dsn);

/* The DSN with the credentials that worked last, on the heap; NULL without memory. */
char *logins_dsn_dup(struct logins *l);

/* As db_open(). If all credentials are refused, *error is about the first choice. */
MUST_CHECK int logins_open(struct logins *l, struct db **out,
			   struct db_error *error);

#endif

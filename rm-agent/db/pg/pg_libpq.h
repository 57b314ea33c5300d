#ifndef RM_AGENT_DB_PG_PG_LIBPQ_H
#define RM_AGENT_DB_PG_PG_LIBPQ_H

/* The PostgreSQL driver's transport through libpq. db_pg() gives its PGconn. */

#include "rm-agent/db/pg/pg.h"

#include <libpq-fe.h>

/* Whether it is the result of a statement that succeeded. NULL is not. */
bool pg_libpq_succeeded(const PGresult *result);
/* pg_fail() for a failed result, or for NULL with the connection's message. */
int pg_libpq_fail(struct pg_db *p, const PGresult *result);
/* The next result of a pipeline, for pg_own.receive. The caller clears it. */
PGresult *pg_libpq_next(PGconn *conn);

/* ---- pg_session.c: connections of our own ---- */

/* Settings for exact reads and writes. Codes as db_exec(). */
MUST_CHECK int pg_session_set_up(struct pg_db *p, bool for_app);
/* Begin a transaction that has them whichever session it gets. */
MUST_CHECK int pg_session_begin(struct pg_db *p);
/* Copies the columns and rows. False: out of memory. */
bool pg_libpq_copy_rows(const PGresult *r, struct arena *arena,
			struct pg_reply *out);

#endif

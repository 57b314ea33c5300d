#ifndef RM_AGENT_AT_SHAPE_PQ_ERROR_H
#define RM_AGENT_AT_SHAPE_PQ_ERROR_H

/*
 * A PGresult for an error that no server has raised.
 *
 * libpq has no call that puts a text or an SQLSTATE into a result, and programs
 * look there and nowhere else. So libpq itself makes the result: a connection
 * whose other end is held here reads one ErrorResponse. It lives for the call
 * only, leaves the process never, and neither the application's connection nor
 * its transaction is touched.
 *
 * Where no such connection can be made (no file descriptor is left), the result
 * is an error all the same; its text says why then, and there is no SQLSTATE.
 */

#include "base/buf.h"

#include <libpq-fe.h>

/* PGRES_FATAL_ERROR with severity ERROR; NULL: no memory, which libpq's
 * functions take for an error, too. `fields` are those of pg_error_fields(),
 * which replace the other arguments, or empty. */
PGresult *pq_error(const char *sqlstate, const char *message,
		   struct bytes fields);

#endif

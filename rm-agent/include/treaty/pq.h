#ifndef TREATY_PQ_H
#define TREATY_PQ_H

/*
 * libpq's calls, protected. A program that uses libpq puts treaty_ in front of
 * four names and wraps the connection after opening it:
 *
 *   PGconn *conn = PQconnectdb(…);
 *   treaty_at_wrap_pg(t, conn, NULL, &at);
 *   PGresult *res = treaty_PQexecParams(conn, …);    as PQexecParams
 *
 * Rules
 * -----
 *  - The wrapper is found by the connection's address. A connection that was
 *    never wrapped gets libpq's own call, and so does a thread without a global
 *    transaction; <treaty/at.h> says which writes are refused then.
 *  - BEGIN, COMMIT, ROLLBACK and SAVEPOINT are given as SQL, as ever.
 *  - The result is libpq's own. When Treaty refuses or fails, it is one with
 *    PGRES_FATAL_ERROR, and PQresultErrorMessage() and PQresultErrorField()
 *    say why, as for an error of the server. SQLSTATE is 40001 if another
 *    global transaction is in the way (rolled back, try again), 0A000 for a
 *    statement that cannot be undone, 25P02 in a transaction that has failed,
 *    08007 if nobody knows whether a COMMIT happened.
 *  - With any error the transaction has failed, as ever in PostgreSQL, be it an
 *    error of Treaty: go back to a savepoint or roll back. COMMIT is answered as
 *    PostgreSQL does it: no error, but the command tag ROLLBACK. Where Treaty
 *    itself has rolled back (40001), it is an error; the connection's status is
 *    PQTRANS_INERROR until then, but its savepoints are gone.
 *  - Several statements in one PQexec string run one after another, as one
 *    transaction, and the last result is given. In a global transaction BEGIN
 *    may only stand first in it, and COMMIT and ROLLBACK last.
 *  - SQL's EXECUTE is protected as the statement that was prepared, if its
 *    values are plain ones.
 *  - treaty_PQexecPrepared() runs what treaty_PQprepare() has prepared, the
 *    unnamed statement included. In a global transaction another statement is
 *    refused, also one that SQL (PREPARE) has put under the name since.
 *  - Pipeline mode, COPY and the asynchronous calls (PQsendQuery, …) are not
 *    wrapped.
 */

#include <treaty/at.h>

#include <libpq-fe.h>

#ifdef __cplusplus
extern "C" {
#endif

TREATY_API PGresult *treaty_PQexec(PGconn *conn, const char *command);

TREATY_API PGresult *treaty_PQexecParams(PGconn *conn, const char *command,
					 int nParams, const Oid *paramTypes,
					 const char *const *paramValues,
					 const int *paramLengths,
					 const int *paramFormats,
					 int resultFormat);

TREATY_API PGresult *treaty_PQprepare(PGconn *conn, const char *stmtName,
				      const char *query, int nParams,
				      const Oid *paramTypes);

TREATY_API PGresult *treaty_PQexecPrepared(PGconn *conn, const char *stmtName,
					   int nParams,
					   const char *const *paramValues,
					   const int *paramLengths,
					   const int *paramFormats,
					   int resultFormat);

/* Why the last call on this connection failed, whoever refused it. Borrowed
 * until the next call. */
TREATY_API char *treaty_PQerrorMessage(const PGconn *conn);

/* Unwraps, then PQfinish. */
TREATY_API void treaty_PQfinish(PGconn *conn);

#ifdef __cplusplus
}
#endif

#endif

#ifndef RM_AGENT_DB_PG_PG_TRANSPORT_H
#define RM_AGENT_DB_PG_PG_TRANSPORT_H

/*
 * How the PostgreSQL driver reaches a session: through libpq (pg_libpq.c), or
 * through the socket of a proxy's client. Kept statements, types, error classes
 * and batches are the driver's, and the same for both.
 */

#include "rm-agent/db/db.h"

struct pg_db;

struct pg_reply_column {
	const char *name;
	uint32_t type;
};

/* The result of a statement as the server sent it. */
struct pg_reply {
	char tag[64];
	struct pg_reply_column *columns;
	size_t n_columns;
	/* Row by row, each with a NUL behind it. .data is NULL for SQL's NULL. */
	struct bytes *cells;
	size_t n_rows;
};

/* Parameters, in the form that libpq takes. */
struct pg_args {
	size_t n;
	const uint32_t *types; /* NULL: the server infers them */
	const char **data;     /* NULL for SQL's NULL */
	int *len;
	int *format; /* 1: binary */
};

/* The application's statement in a batch. Its shape writes it to the transport,
 * and reads the reply. */
struct pg_own {
	/* False: the connection has failed, or there is no memory. */
	bool (*send)(struct pg_own *own);
	/* Codes as db_exec(). It may be called again after a stale batch. */
	int (*receive)(struct pg_own *own);
	size_t place; /* so many of the engine's statements go before it */
	bool failed;  /* set by the driver: it is what failed the batch */
	/* Not empty: it may stay prepared, among the driver's statements and under
	 * this key. The driver then sets .kept to the name that send() must bind, or
	 * to NULL. With .prepare, send() parses it under that name first, and
	 * receive() sets .prepared if that succeeded. */
	struct bytes key;
	const char *kept;
	bool prepare, prepared;
};

enum pg_request_kind {
	PG_RUN,      /* .sql, once */
	PG_PREPARE,  /* .sql as .name; with "", it will never run */
	PG_RUN_KEPT, /* .name */
	PG_RUN_OWN,  /* .own */
};

struct pg_request {
	enum pg_request_kind kind;
	const char *sql; /* in the session's encoding */
	const char *name;
	struct pg_args args;
	bool binary; /* the format of the result */
	struct pg_own *own;
	struct pg_reply reply;
};

struct pg_transport {
	enum db_state (*state)(struct pg_db *p);
	/* What the server has reported by ParameterStatus, or NULL. */
	const char *(*parameter)(struct pg_db *p, const char *name);
	/* As PQserverVersion() and PQbackendPID(). */
	int (*version)(struct pg_db *p);
	int (*backend_pid)(struct pg_db *p);
	/*
	 * Sends the requests and one Sync, and reads all replies: one round trip.
	 * Rows go to the arena, or are dropped if it is NULL. The server skips what
	 * follows an error; *done requests succeeded. Codes as db_exec(). COPY is
	 * refused if it comes alone, and must not come otherwise.
	 */
	int (*exchange)(struct pg_db *p, struct pg_request *requests, size_t n,
			struct arena *arena, size_t *done);
	/* Fails the open transaction, by describing a portal that does not exist. */
	void (*abort)(struct pg_db *p);
	/* NULL: the connection is not the driver's. */
	void (*close)(struct pg_db *p);
};

/* The portal of .abort; its name shows in the server's log. */
#define PG_ABORT_PORTAL "refused by Treaty"

/* A driver on a session that somebody else has opened; `link` is for the transport.
 * Codes and *error as db_of_pg(). */
MUST_CHECK int db_of_pg_transport(struct db **out, const struct mem *mem,
				  const struct pg_transport *transport,
				  void *link, struct db_error *error);

/* The fields of an ErrorResponse by their letters; NULL for a missing one. */
struct pg_error_report {
	const char *field[128];
};

/* Records a failure in db_error() and returns its code. Without an SQLSTATE it is
 * one of the transport, and only has a message. */
int pg_fail(struct pg_db *p, const struct pg_error_report *report);
/* The number of rows in a command tag; 0 if it has none. */
uint64_t pg_tag_rows(const char *tag);

#endif

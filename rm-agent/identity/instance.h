#ifndef RM_AGENT_IDENTITY_INSTANCE_H
#define RM_AGENT_IDENTITY_INSTANCE_H

/*
 * Tells which run of a database server a connection reaches. The queries need no
 * privilege and read no table. Hashes have 63 bits and are never 0; they are stored,
 * so their inputs must not change.
 */

#include "rm-agent/db/logins.h"

#define INSTANCE_TEXT_MAX 320

struct instance {
	enum dialect dialect;
	uint64_t id;       /* of .run and the database */
	uint64_t run;      /* changes with each start; SQLite: the file */
	uint64_t database; /* of its name */
	uint64_t oid;      /* PostgreSQL: of the database; replicas share it */
	uint64_t machine;  /* survives a restart; a clone may have it too */
	uint64_t now_ms, started_ms; /* by the server's clock */
	size_t name_len;             /* MySQL: of the database's name */
	bool read_only;              /* see base/conf/writable.h */

	/* The rest is set by instance_locate(). */
	char native[INSTANCE_TEXT_MAX];  /* db_identity() */
	size_t server_len;               /* of .native up to the database */
	char address[INSTANCE_TEXT_MAX]; /* HOST:PORT or a socket's path */
	uint64_t endpoint; /* the address with its IP, or the host list */

	uint64_t position; /* instance_position(), if the caller reads it */
};

/* The OID's part of .id, which XOR adds or removes. */
#define INSTANCE_OID_BITS(in) ((in)->oid << 1)

uint64_t instance_hash(uint64_t seed, struct bytes text);

/* Codes as db_exec(). */
MUST_CHECK int instance_read(struct db *db, struct instance *out);
/* The same with all members, for a connection of db_open() to a server. */
MUST_CHECK int instance_locate(struct db *db, struct instance *out);

/* The timeline of a PostgreSQL primary; 0 if the server does not tell. */
uint64_t instance_timeline(struct db *db);

/* How far a primary has flushed its WAL or redo log; 0 if the server does not tell.
 * A restart or crash never lowers it. */
uint64_t instance_position(struct db *db);

/* A hash of the server's host and data directory; 0 if the user may not read them. */
uint64_t instance_storage(struct db *db);
/* Whether the server has replicated from another since it started. */
bool instance_was_replica(struct db *db);

/* logins_open() and instance_read(). */
MUST_CHECK int instance_connect(struct db **out, struct logins *logins,
				struct db_error *error);

/* The error of a failed db_check_writable(), with the server's address and the remedy. */
void instance_explain_unwritable(const struct db *db, struct db_error *out);

/* The .id that was last read on this connection; 0: none. */
uint64_t instance_cached(const struct db *db);
void instance_set_cached(struct db *db, uint64_t id);

/* In rising order of precedence. */
enum liveness { LIVENESS_GONE, LIVENESS_UNKNOWN, LIVENESS_LISTENS };

/* Connects to an .address and closes the connection without sending a byte. */
enum liveness instance_probe(const char *address);

#endif

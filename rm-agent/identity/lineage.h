#ifndef RM_AGENT_IDENTITY_LINEAGE_H
#define RM_AGENT_IDENTITY_LINEAGE_H

/*
 * The table undo_log_identity: a database's resource id and the instances that have
 * held it. Rows have a scope, so a dump that is loaded under another database name,
 * or into another PostgreSQL cluster, starts without any.
 *
 * One thread at a time. Codes are those of db_exec().
 */

#include "rm-agent/identity/instance.h"

#define LINEAGE_TABLE    "undo_log_identity"
#define LINEAGE_ROWS_MAX 64 /* the newest ones count */

enum lineage_event {
	LINEAGE_NAMED,    /* the database got this id */
	LINEAGE_REACHED,  /* a further address of the instance */
	LINEAGE_APPEARED, /* moved or copied; its predecessor was down */
	LINEAGE_PRESUMED, /* probably the successor */
	LINEAGE_REPLACED, /* found at its predecessor's endpoint */
	LINEAGE_FOLLOWED, /* a running agent's DSN moved to it */
	LINEAGE_ADOPTED,  /* an operator declared it the successor of all */
	LINEAGE_COPIED,   /* it ran beside the original, at .address */
	LINEAGE_EVENTS,
};

struct lineage_row {
	uint64_t seq, instance, machine, endpoint, predecessor;
	uint64_t storage;  /* instance_storage() */
	uint64_t named_ms; /* when the database got its id */
	uint64_t since_ms; /* when the instance took over */
	uint64_t position; /* of its log at that time; 0: unknown */
	enum lineage_event event;
	bool unsaved; /* only in memory */
	char resource[INSTANCE_TEXT_MAX], native[INSTANCE_TEXT_MAX];
	char address[INSTANCE_TEXT_MAX];
};

struct lineage {
	char table[INSTANCE_TEXT_MAX]; /* quoted; "": none is usable */
	uint64_t scope;
	size_t n;
	struct lineage_row rows[LINEAGE_ROWS_MAX]; /* of one id, newest first */
};

enum lineage_create {
	LINEAGE_CREATE_NEVER,
	/* A logical subscriber stops at the first row of a table that it lacks. */
	LINEAGE_CREATE_UNPUBLISHED,
	LINEAGE_CREATE_ALWAYS,
};

/* How much of capture a database has. A restore drops its event triggers first and creates them
 * last, so it is PARTIAL in between, or NONE while the schema is gone. */
enum lineage_capture {
	LINEAGE_CAPTURE_NONE,
	LINEAGE_CAPTURE_PARTIAL,
	LINEAGE_CAPTURE_WHOLE,
};

MUST_CHECK int lineage_find_capture(struct db *db, enum lineage_capture *out);

/* Reads the rows for `name`, a configured resource name or NULL. A table that is
 * missing or forbidden has none. */
MUST_CHECK int lineage_load(struct lineage *l, struct db *db,
			    const struct instance *in, const char *name,
			    enum lineage_create create);
/* Adds the rows of `old` that are only in memory. */
void lineage_keep_unsaved(struct lineage *l, const struct lineage *old);

/* Records an event of `in`. `text` is the id for NAMED, the original's address for
 * COPIED, else NULL. On an error, or without a table, the row is .unsaved. */
int lineage_append(struct lineage *l, struct db *db, const struct instance *in,
		   enum lineage_event event, uint64_t predecessor,
		   const char *text);

/* The newest row, except COPIED, of that instance or (0) of any; or NULL. */
const struct lineage_row *lineage_find(const struct lineage *l,
				       uint64_t instance);

/* Decides whether the writable instance `in` holds the id, and records why. The
 * caller's DSN led to `previous` before (0: none). Returns NULL if it does, else the
 * address of the server that may still hold it. Needs at least one row. */
const char *lineage_enter(struct lineage *l, struct db *db,
			  const struct instance *in, uint64_t previous);

/* Whether the holder has only APPEARED, and so may be a copy. */
bool lineage_is_unverified(const struct lineage *l);

/* What a branch records of its instance. */
struct server_stamp {
	uint64_t instance, endpoint, machine, timeline, oid;
	uint64_t seen_ms;  /* when it was last known to accept writes */
	uint64_t position; /* of its log at that time; 0: unknown */
};

enum succession { SUCCESSION_NONE, SUCCESSION_PRESUMED, SUCCESSION_PROVEN };

/* The evidence that `in` has succeeded the stamped one. */
enum succession lineage_succession(const struct lineage *l,
				   const struct instance *in,
				   const struct server_stamp *stamp);

/* An id for the copy `in` that no server of its lineage uses. */
void lineage_new_id(const struct lineage *l, const struct instance *in,
		    char out[INSTANCE_TEXT_MAX]);

#endif

#ifndef RM_AGENT_DB_PG_PG_H
#define RM_AGENT_DB_PG_PG_H

/*
 * PostgreSQL: what the files of this driver share.
 *
 * Results are asked for in binary form and spelled by us. Text form would
 * depend on DateStyle, TimeZone, IntervalStyle, extra_float_digits,
 * bytea_output and lc_monetary of the session, and changing those for a
 * statement would change what the application's own WHERE clause means.
 */

#include "rm-agent/db/driver.h"
#include "rm-agent/db/pg/pg_transport.h"

/* How a type's binary form is built. */
enum pg_shape {
	PG_SCALAR = 1, /* pg_put_scalar() knows it */
	PG_TEXT,       /* an enum: its label */
	PG_DOMAIN,     /* as .element */
	PG_ARRAY,      /* of .element, text with .delimiter */
	PG_RANGE,      /* of .element */
	PG_MULTIRANGE, /* of ranges of .element */
	PG_COMPOSITE,
	PG_OPAQUE, /* only the server can spell it */
};

struct pg_type {
	struct map_node node;
	uint32_t oid;
	enum pg_shape shape;
	uint32_t element;
	char delimiter;
	char name[64];
};

struct pg_db {
	struct db db;
	const struct pg_transport *transport;
	void *link;       /* the transport's */
	struct map types; /* struct pg_type by oid, learned as needed */
	/* Whose session it is, known of this backend (0: not yet). */
	int looked_at;
	bool pooled;        /* somebody in between hands out other sessions */
	uint64_t queued_ms; /* db_facts.queued_ms */
	bool keeps;         /* statements can be kept prepared */
	bool lacks_room;    /* for one more, as a transaction has found */
	uint64_t nonce;     /* random, in their names */
	/* A batch of ours has begun the transaction and used kept statements in it:
	 * they are there, and nobody else runs anything in between. */
	bool ours;
	struct pg_own *own; /* during pg_exec_with() */
	/* libpq: the unnamed prepared statement is one of ours, not the one that the
	 * application prepared; who prepares it anew says false. */
	bool took_unnamed;
	struct buf error_fields; /* see pg_error_fields() */
	bool batch_aborted; /* a type's lookup would fail, and replace the batch's error */
};

static inline struct pg_db *pg_of(struct db *db)
{
	return CONTAINER_OF(db, struct pg_db, db);
}

static inline enum db_state pg_state(struct pg_db *p)
{
	return p->transport->state(p);
}

/* ---- pg.c ---- */

/* One statement without parameters, with results as text. `arena` is NULL if no rows
 * are wanted, and `out` if not even the tag is. Codes as db_exec(). */
MUST_CHECK int pg_run(struct pg_db *p, const char *sql, struct arena *arena,
		      struct pg_reply *out);
/* The same for cleaning up: db_error() stays as it is, whatever happens. */
void pg_run_quietly(struct pg_db *p, const char *sql);

/* ---- pg_error.c ---- */

/* The fields of db_error() as the server's ErrorResponse has them, each a letter
 * and a text with its NUL. Empty if the error is not the server's. */
struct bytes pg_error_fields(const struct pg_db *p);
/* A statement that was prepared earlier has failed. Makes db_error() DB_STALE if its
 * parameters' types may no longer fit the table. Returns the error's code. */
int pg_error_of_kept(struct pg_db *p);

/* ---- pg_value.c: types that the driver knows by heart ---- */

/* What values of a type are; VALUE_OTHER for those not known by heart. */
enum value_type pg_class(uint32_t oid);
/* The name of a type known by heart, or NULL. */
const char *pg_scalar_name(uint32_t oid);
/* How a cast to one of them has to name it, or NULL. */
const char *pg_cast_name(uint32_t oid);
/* Append the text of a binary value of a type known by heart. OK, or
 * E_CORRUPT. Text comes as it is, in the session's encoding. */
MUST_CHECK int pg_put_scalar(struct buf *out, uint32_t oid, struct bytes raw);

/* ---- pg_time.c ---- */

void pg_put_date(struct buf *out, int32_t days);
void pg_put_time(struct buf *out, int64_t us);
void pg_put_timetz(struct buf *out, int64_t us, int32_t zone);
void pg_put_timestamp(struct buf *out, int64_t us, bool zone);
void pg_put_interval(struct buf *out, int64_t us, int32_t days, int32_t months);

/* ---- pg_nested.c ---- */

/* What is known of a type, asking the server once. Out-parameter is borrowed
 * from the connection. Codes as db_exec(). */
MUST_CHECK int pg_type_find(struct pg_db *p, uint32_t oid,
			    const struct pg_type **out);
void pg_types_clear(struct pg_db *p);
/* A binary value as a struct value in the arena. The connection must be free
 * for asking about types. Codes as db_exec(). */
MUST_CHECK int pg_decode(struct pg_db *p, uint32_t oid, struct bytes raw,
			 struct arena *arena, struct value *out);

/* ---- pg_exec.c ---- */

int pg_exec(struct db *db, const struct db_stmt *stmt, struct arena *arena,
	    struct db_result *out);
int pg_exec_all(struct db *db, const struct db_stmt *stmts, size_t n,
		struct arena *arena, struct db_result *results, size_t *done);
/* db_exec_all() with the application's statement among them. n may be 0, and
 * db_stmt.as is ignored. */
MUST_CHECK int pg_exec_with(struct db *db, struct pg_own *own,
			    const struct db_stmt *stmts, size_t n,
			    struct arena *arena, struct db_result *results,
			    size_t *done);
/* A reply with binary rows as a result. Codes as pg_decode(). */
MUST_CHECK int pg_decode_reply(struct pg_db *p, const struct pg_reply *r,
			       struct arena *arena, struct db_result *out);

/* ---- pg_stmt_cache.c: statements kept prepared ---- */

struct pg_name {
	char text[48];
};

struct pg_name pg_kept_name(const struct pg_db *p, uint64_t id);
/* Find out, once for each session, whether .pooled and whether .keeps. Codes as
 * db_exec(). */
MUST_CHECK int pg_kept_look(struct pg_db *p);
/* The session has lost them, or is about to end. */
void pg_kept_lost(struct pg_db *p);
/* Leave none behind in the application's session, if that is possible. */
void pg_kept_close(struct pg_db *p);
/* After .lacks_room, drops the least recently used statements, unless a transaction is open. */
void pg_kept_make_room(struct pg_db *p);
/*
 * The kept statement for this SQL. *fresh: it must still be prepared. NULL
 * (with OK) if it is better run without keeping it: the session is not ours, or
 * nothing can be dropped to make room inside of a transaction. E_NOMEM.
 */
MUST_CHECK int pg_kept_for(struct pg_db *p, const struct db_stmt *stmt,
			   struct kept_stmt **out, bool *fresh);

#endif

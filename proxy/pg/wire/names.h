#ifndef PROXY_PG_WIRE_NAMES_H
#define PROXY_PG_WIRE_NAMES_H

/*
 * The prepared statements and portals of one session, by their names. tracker.h
 * keeps them in step with the server.
 *
 * Pure. One owner at a time.
 */

#include "base/list.h"
#include "base/map.h"
#include "base/xid.h"
#include "proxy/pg/wire/effect.h"

/* What a Parse message defined. It is counted, because a portal outlives its name. */
struct pg_statement {
	const struct mem *mem;
	size_t references;
	struct pg_parse parse; /* views of .body */
	struct pg_effect effect;
	/* The settings under which the server reads the text. */
	bool backslashes;
	char encoding[32];
	bool sets_xid; /* the proxy answers it */
	bool unsent; /* the unnamed statement, which the server does not have yet */
	bool parsed; /* the client has had the notices of its Parse */
	bool described;
	uint64_t serial;            /* see at_run */
	struct buf described_types; /* from the server's ParameterDescription */
	uint8_t body[];
};

/* `body` is a well-formed Parse message; `backslashes` as for pg_effect_of(). NULL: no
 * memory. */
struct pg_statement *pg_statement_new(const struct mem *mem, struct bytes body,
				      bool backslashes);
/* Stands for a Query, of which only the effect is kept. NULL: no memory. */
struct pg_statement *pg_statement_of_effect(const struct mem *mem,
					    const struct pg_effect *effect);
/* Both accept NULL. */
struct pg_statement *pg_statement_hold(struct pg_statement *s);
void pg_statement_release(struct pg_statement *s);
/* Keeps the types of a ParameterDescription. */
void pg_statement_describe(struct pg_statement *s, struct bytes body);
/* The server's parameter types if they are known, else the client's. */
struct bytes pg_statement_types(const struct pg_statement *s);

/* A name in one of the two maps. */
struct pg_key {
	struct map_node node;
	size_t len;
	uint8_t text[PG_NAME_MAX];
};

/* A statement's name, and the requests in flight that change its meaning. */
struct pg_slot {
	struct pg_key key;
	struct pg_statement *confirmed; /* NULL: the name is free */
	struct pg_statement *expected;  /* after those requests */
	size_t in_flight;
	uint64_t group; /* of the last of them; see pg_tracker.group */
};

enum pg_portal_kind {
	PG_PORTAL_PASSES,   /* Execute goes to the server */
	PG_PORTAL_ENGINE,   /* Execute goes to the engine; .data is the Bind */
	PG_PORTAL_SETS_XID, /* the server does not have it */
	PG_PORTAL_RESULT,   /* the engine has run it; .data is the result */
};

struct pg_portal {
	struct pg_key key;
	struct list age;
	enum pg_portal_kind kind;
	struct pg_statement *statement; /* NULL: unknown */
	uint64_t request;               /* the number of its Bind */
	bool judged;                    /* under .xid, which may be "" */
	char xid[XID_LEN_MAX + 1];
	struct buf data;
	size_t sent; /* for pg_result_fetch() */
};

struct pg_names {
	const struct mem *mem;
	struct map slots, portals;
	struct list portals_by_age;
};

MUST_CHECK int pg_names_init(struct pg_names *n, const struct mem *mem);
void pg_names_fini(struct pg_names *n);

/* NULL: there is none. */
struct pg_slot *pg_slot_find(const struct pg_names *n, struct bytes name);
/* Adds it if need be. NULL: no memory. */
struct pg_slot *pg_slot_get(struct pg_names *n, struct bytes name);
/* Sets .confirmed, and frees the slot if it is of no more use. */
void pg_slot_confirm(struct pg_names *n, struct pg_slot *slot,
		     struct pg_statement *s);
/* Forgets the named statements, except those for which `keep` (optional) is true. */
void pg_slots_forget(struct pg_names *n,
		     bool (*keep)(void *ctx, struct bytes name), void *ctx);

struct pg_portal *pg_portal_find(const struct pg_names *n, struct bytes name);
/* Replaces a portal of the same name. NULL: no memory. */
struct pg_portal *pg_portal_add(struct pg_names *n, struct bytes name,
				struct pg_statement *s, uint64_t request);
/* NULL is fine. */
void pg_portal_drop(struct pg_names *n, struct pg_portal *portal);
/* Drops the portals of the requests from `first` up to, but not including, `end`. */
void pg_portals_drop(struct pg_names *n, uint64_t first, uint64_t end);

#endif

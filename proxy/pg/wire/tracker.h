#ifndef PROXY_PG_WIRE_TRACKER_H
#define PROXY_PG_WIRE_TRACKER_H

/*
 * Follows a PostgreSQL session from the messages that pass: which requests are in
 * flight, whom each reply is for, what names mean, and whether a transaction is open.
 *
 * Rules
 * -----
 *  - Every request that is copied to the server is reported with pg_tracker_sent(),
 *    and every reply with pg_tracker_received(), in order. The AT engine's own round
 *    trips happen only while the session is at rest, and are not reported.
 *  - A group is the requests up to a Sync or Query. After an error the server skips
 *    the rest of the group, and so must the caller while .skipping.
 *  - Outside a transaction block, a group is one implicit transaction, which any Sync
 *    commits. pg_tracker_rest() therefore turns it into a block before it sends one,
 *    and sets .implicit. The caller must end that block at the client's Sync.
 *
 * Pure. One owner at a time.
 */

#include "proxy/pg/wire/names.h"

/* The statement and the portal that the proxy uses, so that the client's unnamed
 * ones stay as they are. */
#define PG_SCRATCH "treaty_proxy"

/* A request. */
struct pg_sent {
	uint8_t type;
	/* The client gets only its errors and run-time notices; of a Query, all but
	 * ReadyForQuery. */
	bool hidden;
	/* The proxy's own Query. The client gets its errors, and its ReadyForQuery
	 * unless it is hidden. */
	bool own;
	bool opens_implicit; /* the hidden BEGIN */
	/* What Parse defines, Describe describes, or Execute or Query runs; optional. */
	struct pg_statement *statement;
	struct pg_slot *slot; /* the name that it defines or frees; optional */
	bool failed;
};

struct pg_tracker {
	struct pg_names names;
	uint8_t status; /* of the last ReadyForQuery: I, T or E */
	bool skipping;
	bool implicit;
	bool ran; /* a statement ran or failed since the session was last idle */
	bool copy_in; /* the server waits for CopyData, and ignores Sync */
	/* SQL may have freed or redefined the names of statements. */
	bool names_in_doubt;

	/* The group that is being sent. */
	uint64_t group;
	bool unsynced;
	bool holds_work; /* a Sync would end a transaction with portals or changes */
	enum pg_block_change block;

	/* Requests in flight: the numbers from .first up to .next, in a ring. */
	struct pg_sent *ring;
	size_t capacity;
	uint64_t first, next;
	size_t n_groups; /* Sync, Query and FunctionCall */
	size_t n_resets; /* RESET ALL and DISCARD ALL */
};

MUST_CHECK int pg_tracker_init(struct pg_tracker *t, const struct mem *mem);
void pg_tracker_fini(struct pg_tracker *t);

/* Nothing is in flight, and the server has seen a Sync behind the last request. */
static inline bool pg_tracker_at_rest(const struct pg_tracker *t)
{
	return t->first == t->next && !t->unsynced;
}

/* What the name means when the next request arrives; NULL if nothing. *certain is
 * false if that depends on whether an earlier group succeeds. */
struct pg_statement *pg_tracker_statement(const struct pg_tracker *t,
					  struct bytes name, bool *certain);

/* Holds .statement. E_NOMEM, after which the session cannot be followed. */
MUST_CHECK int pg_tracker_sent(struct pg_tracker *t, struct pg_sent request);

/* Append hidden requests to `out`. pg_tracker_rest() sends what is needed to bring
 * the session to rest; call it after each reply until that is so. E_NOMEM. */
MUST_CHECK int pg_tracker_rest(struct pg_tracker *t, struct buf *out);
MUST_CHECK int pg_tracker_commit_implicit(struct pg_tracker *t,
					  struct buf *out);

/* The same for a statement without rows, within the current group. */
MUST_CHECK int pg_tracker_run_hidden(struct pg_tracker *t, struct buf *out,
				     struct bytes sql);

/* What pg_tracker_received() returns. */
enum {
	PG_FOR_CLIENT = 1, /* copy the message */
	PG_ENDED = 2,      /* a local transaction has ended */
	PG_RESET = 4,      /* RESET ALL or DISCARD ALL has succeeded */
};

/* Whether pg_tracker_received() reads the body of such a message. */
bool pg_tracker_needs_body(uint8_t type);
unsigned pg_tracker_received(struct pg_tracker *t, const struct pg_message *m);

/* Notes a command tag that the engine received. `effect` is optional. */
void pg_tracker_completed(struct pg_tracker *t, const struct pg_effect *effect,
			  struct bytes tag);

#endif

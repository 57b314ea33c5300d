#ifndef TC_CORE_DATABASE_WAITS_H
#define TC_CORE_DATABASE_WAITS_H

/*
 * Locks and waits under capture. They are in the database, so the coordinator only shows
 * them; no grant depends on anything here.
 *
 * Rules
 * -----
 *  - Every agent of a database reports its waiters (base/wire/waiters.h). The latest report
 *    replaces the others, and expires. Nothing is stored.
 *  - Without a valid report the waiters are unknown, which core_unwatched() says.
 *  - A commit releases a captured branch's keys at the decision, as any other's. The rows
 *    stay locked until phase two, so the branch keeps the keys in .unreleased until then.
 */

#include "base/wire/waiters.h"
#include "tc/core/model.h"

struct database_waiter {
	uint64_t id;       /* a hash of its holder and local transaction */
	uint64_t holder;   /* 0: not among the unfinished transactions */
	uint64_t since_ms; /* of the first report that listed it */
	struct bytes fields[WAITER_FIELDS]; /* borrowed from .report */
	struct bytes key; /* behind the array of waiters; may be empty */
};

/* One of a database's counters, as far as core.stats includes it. */
struct database_total {
	uint64_t value, raised_ms;
};

/* The oldest `treaty at drain` that the database's agents report. */
struct database_drain {
	uint8_t text[DRAIN_BYTES_MAX];
	struct bytes fields[DRAIN_FIELDS]; /* in .text */
	uint64_t age_ms, reported_ms;
	uint64_t expires_ms; /* 0: there is none */
};

struct database_waits {
	struct list node;      /* on core.databases */
	struct bytes resource; /* owned */
	struct timer timer;    /* when .report expires */
	struct bytes report;   /* owned; empty: none is valid */
	struct database_waiter *waiters;
	size_t n_waiters;
	struct database_total waits, conflicts;
	uint64_t mark;
	struct database_drain drain;
};

MUST_CHECK int handle_waiters(struct core *c, const struct request *rq);
void database_waits_expire(struct core *c, struct database_waits *d);
void database_waits_free(struct core *c);

/* NULL if no agent has reported for that resource. */
struct database_waits *database_waits_find(const struct core *c,
					   struct bytes resource);
/* How many sessions wait for this row of the branch's transaction, in the branch's database.
 * An empty key counts those whose row is unknown, or is listed by no branch. */
size_t database_waits_count(const struct core *c, const struct branch *b,
			    struct bytes key);

bool branch_is_captured(const struct branch *b);
/* Its transaction commits: frees .locks, or moves them to .unreleased. */
void branch_commit_locks(struct core *c, struct branch *b);
/* Frees .locks and .unreleased. */
void branch_free_locks(struct core *c, struct branch *b);

/* The keys that the branch has locked, here or only in its database; or NULL. */
static inline const struct lock_set *branch_locks(const struct branch *b)
{
	return b->locks ? b->locks : b->unreleased;
}

/* How many those are in all of its branches. */
size_t gtx_count_locks(const struct gtx *g);

/* ---- waits for the databases' own locks: deadlock/deadlock.h ---- */

MUST_CHECK int handle_waits(struct core *c, const struct request *rq);
MUST_CHECK int handle_victim(struct core *c, const struct request *rq);
/* The agent has gone. */
void wait_reports_free(struct core *c, struct peer *p);
void detector_free(struct core *c);

#endif

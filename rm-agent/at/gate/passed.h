#ifndef RM_AGENT_AT_GATE_PASSED_H
#define RM_AGENT_AT_GATE_PASSED_H

/*
 * What the SQL that a proxy copied to the server may have done to the session.
 * The engine needs it if the client sets an xid later. Every answer errs towards
 * "it may have". Most texts are classified by their first word alone.
 *
 * Pure.
 */

#include "base/buf.h"
#include "base/dialect.h"

struct passed {
	enum dialect dialect;
	/* About the open transaction: */
	bool wrote;
	bool locked; /* the open transaction has run LOCK TABLE */
	bool saved;  /* a savepoint was set */
	/* Its queries, by buf_put_bytes(). Only the catalog can tell whether
	 * their functions write. Too many of them count as a write. */
	struct buf queries;
	bool set; /* PostgreSQL: a setting changed, and a rollback may undo that */
	/* Since the engine last cleared them: */
	bool changed; /* the engine's caches may be wrong */
	/* .changed or .set is about more than settings; see glance_only_sets(). */
	bool altered;
	bool prepared; /* MySQL: PREPARE or DEALLOCATE */
	/* Until the session is reset: */
	bool read_committed; /* MySQL: an isolation level below REPEATABLE READ */
};

void passed_init(struct passed *p, const struct mem *mem, enum dialect dialect);
void passed_fini(struct passed *p);

void passed_text(struct passed *p, struct bytes sql);
/* Anything may have happened. */
void passed_unknown(struct passed *p);
/* No transaction is open. */
void passed_idle(struct passed *p);

#endif

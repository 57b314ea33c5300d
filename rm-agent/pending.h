#ifndef RM_AGENT_PENDING_H
#define RM_AGENT_PENDING_H

/*
 * Work that must end before its global transaction may commit: an explicit local
 * transaction that has written, or a TCC try.
 *
 * Rules
 * -----
 *  - The object that began the transaction counts its own work, and sends nothing.
 *  - A joined one announces the work (tc/core/decide.h), unless the coordinator is
 *    Seata's.
 *  - A served request counts it too. If its caller demands a receipt, that
 *    replaces the announcement.
 *  - Work may outlive its transaction object and its handle. One thread uses it at a time.
 */

#include "rm-agent/agent.h"

struct pending_work;
struct pending_count;

enum pending_end {
	PENDING_DONE,
	PENDING_WITHDRAWN, /* it left nothing, and the application knows that */
	PENDING_FAILED,    /* the transaction must not commit */
};

/* Does not wait. On OK, pending_confirm() or pending_finish() must follow. */
MUST_CHECK int pending_start(struct treaty_tx *tx, enum branch_mode mode,
			     struct bytes resource, struct pending_work **out);
/* Waits until the coordinator knows of the work. Codes as agent_register(), but never
 * E_UNKNOWN. */
MUST_CHECK int pending_confirm(struct pending_work *w);
/* Frees it, and keeps the thread's error. NULL is fine. */
void pending_finish(struct pending_work *w, enum pending_end end);

/* Why the transaction of this count must not commit, or NULL. All three accept NULL. */
const char *pending_objection(const struct pending_count *count);
bool pending_is_open(const struct pending_count *count);
void pending_count_release(struct pending_count *count);

#endif

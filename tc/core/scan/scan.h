#ifndef TC_CORE_SCAN_SCAN_H
#define TC_CORE_SCAN_SCAN_H

/*
 * Lock checks with scans (base/wire/marks.h), and the gates that keep them from starving.
 *
 * A check waits for the branches that meet one of its scans and were registered before it. It waits
 * for one of them at a time, by one of that branch's keys, so a later holder of the key is no obstacle.
 *
 * A scan is overtaken if a branch that it waits for is undone, or has a later sibling. Its statement
 * must then run again, and in a busy table would meet new holders each time. So it leaves a gate,
 * which pauses the registration of new branches that meet the scan, until the scan has passed.
 *
 * Rules
 * -----
 *  - A gate only schedules. It fails no request, and nothing of it is stored.
 *  - A registration pauses for at most SCAN_PAUSE_MS, because it holds rows in its database.
 *  - A transaction that already meets the scan passes, because the scan waits for its end.
 *  - So does the scan's own transaction, and after its end the first later one with its name.
 */

#include "tc/core/model.h"

#define SCAN_PAUSE_MS  3000
#define SCAN_LINGER_MS 1000 /* of a gate, until the statement runs again */

/* The branch that a check must wait for next. */
struct scan_holder {
	struct bytes key; /* borrowed from the branch; empty: there is none */
	bool shares_key;
	size_t scan; /* the place in the request of a scan that it meets */
	bool is_closing;
};

bool scan_is_requested(const struct request *rq);
/* `g` may be NULL. The branches of the party with the number `excused` do not count. */
struct scan_holder scan_find_holder(const struct core *c, const struct gtx *g,
				    const struct request *rq, uint64_t excused);

/* These report on a check of `g`. Without memory or room, a gate is left out. */
void scan_note_wait(struct core *c, struct bytes scan);
void scan_note_overtaken(struct core *c, const struct gtx *g,
			 struct bytes scan);
/* `may_be_stale`: a branch that meets the scan was undone, or split, after `g` began. */
void scan_note_passed(struct core *c, const struct gtx *g,
		      const struct lock_set *set, bool may_be_stale);

/* Sets *is_paused if a gate pauses the registration of this unclaimed set. It then keeps a copy of
 * the request. OK or E_NOMEM. */
MUST_CHECK int scan_pause(struct core *c, const struct gtx *g,
			  const struct request *rq, const struct lock_set *set,
			  bool *is_paused);
/* At its timer: whether the pause is over. If not, the timer is set again. */
bool scan_pause_is_over(struct core *c, struct paused_branch *p);
void paused_branch_free(struct core *c, struct paused_branch *p);
void scan_gates_fini(struct core *c);

#endif

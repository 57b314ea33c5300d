#ifndef TC_CORE_OPERATE_H
#define TC_CORE_OPERATE_H

/*
 * What operators ask for: who may be told what where, and the words for it.
 * Each action is one unit: staged, with forced rows and the audit line, and
 * committed.
 *
 *   operate.c                  retry, resolve
 *   operate/operate_stop.c     stop, resume
 *   operate/operate_end.c      give up, delete
 *   operate/operate_release.c  release a lock key
 *
 * Rules
 * -----
 *  - None of them touches the decision.
 *  - Stopping is a text beside the status, not a status: the state machines go
 *    on beneath it. So an answer under way counts, and a resume finds what would
 *    have been there.
 *  - Giving up is the only way in which a status says more than is known. So it
 *    is marked for good: people see the branch as Unknown, and the end carries
 *    END_GIVEN_UP in the tombstone, the archive and each later answer.
 *  - A released lock key leaves the branch's set and its row. Nothing claims it
 *    again, because a set is only ever claimed from the row.
 *
 * Pure.
 */

#include "tc/core/model.h"

/* The answer is no. */
MUST_CHECK int operate_refuse(struct core *c, const struct request *rq,
			      const struct gtx *g, int err, const char *what);
/* What it is about, and whether it may be. Answers itself if not, or if nothing
 * is to be done: then *g is NULL. *b is NULL if all of it is meant. */
MUST_CHECK int operate_find(struct core *c, const struct request *rq,
			    struct gtx **g, struct branch **b);
/* "stopped by user alice: ticket 7", in the step's arena. */
struct bytes operate_text(struct core *c, const struct request *rq,
			  const char *what);

/* ---- the requests ---- */

/* EV_TOLD. */
MUST_CHECK int handle_told(struct core *c, const struct hung_told *told);

MUST_CHECK int handle_retry(struct core *c, const struct request *rq);
MUST_CHECK int handle_resolve(struct core *c, const struct request *rq);
MUST_CHECK int handle_stop(struct core *c, const struct request *rq);
MUST_CHECK int handle_resume(struct core *c, const struct request *rq);
MUST_CHECK int handle_give_up(struct core *c, const struct request *rq);
MUST_CHECK int handle_delete(struct core *c, const struct request *rq);
/* RQ_COMMIT of a saga in doubt (hold.h): it ends as Committed, force-completed. */
MUST_CHECK int commit_saga_in_doubt(struct core *c, const struct request *rq,
				    struct gtx *g);
MUST_CHECK int handle_release(struct core *c, const struct request *rq);

#endif

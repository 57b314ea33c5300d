#ifndef TC_CORE_ANSWER_H
#define TC_CORE_ANSWER_H

/*
 * Replies, and who waits for one: it leaves when every row that it rests on is
 * durable, or when phase two is over.
 */

#include "tc/core/model.h"

struct answer answer_to(const struct request *rq, int err);
struct answer answer_about(const struct request *rq, int err,
			   const struct gtx *g);
/* Give it now if every row up to rests_on is durable and until_ms is 0; else
 * *out is to be committed. OK or E_NOMEM (then the effects are undone by the
 * caller). A commit without until_ms still waits for its XA branches. */
MUST_CHECK int answer_stage(struct core *c, const struct answer *a,
			    uint64_t rests_on, uint64_t until_ms,
			    struct ask **out);
void answer_commit(struct core *c, struct ask *ask); /* NULL is fine */
void answer_discard(struct core *c, struct ask *ask);
/* Stage and commit in one: for units that do nothing else. */
MUST_CHECK int answer_give(struct core *c, const struct answer *a,
			   uint64_t rests_on);
/* How long an answer may wait for phase two; 0: not at all. */
uint64_t answer_until(const struct core *c, const struct request *rq);
/* The row on which what is said about a transaction rests. */
uint64_t answer_rests_on(const struct core *c, const struct gtx *g);
/* The same by its number, and also if it has ended. */
uint64_t answer_about_rests_on(const struct core *c, uint64_t gtx);
/* Let it wait for the transaction's end; it has .until_ms. */
void ask_attach(struct core *c, struct gtx *g, struct ask *ask);
/* Give everybody who waits this .detail. OK or E_NOMEM: nobody has it. */
MUST_CHECK int asks_stage(struct core *c, struct gtx *g, struct bytes detail);
void asks_discard(struct core *c, struct gtx *g);
/* What is to be told, as soon as what it rests on is durable, to those who wait
 * for a transaction's phase two. */
void asks_release(struct core *c, struct gtx *g, enum gtx_status status);
/* A branch has finished. Releases the commits that waited only for XA branches, if none is left. */
void asks_review(struct core *c, struct gtx *g);

/* Its row is durable. Wait for phase two, or answer now. */
void keep_ask(struct core *c, struct ask *ask);
/* Its timer ran out: answers, unless there is still a reason to wait. */
void ask_timeout(struct core *c, struct ask *ask);

/* Units: 1 did something, 0 nothing to do, E_NOMEM. */
MUST_CHECK int unit_answer(struct core *c);

#endif

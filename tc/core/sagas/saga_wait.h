#ifndef TC_CORE_SAGAS_SAGA_WAIT_H
#define TC_CORE_SAGAS_SAGA_WAIT_H

/*
 * Steps of sagas that wait for an answer from outside: who gives it, what people
 * read of it, and what is remembered when the run has ended.
 */

#include "tc/core/sagas/saga_run.h"

MUST_CHECK int saga_take_answer(struct core *c, const struct request *rq,
				struct gtx *g);
/* saga_run_step() with this answer. The step is not taken unless it is staged. */
MUST_CHECK int saga_try_answer(struct core *c, const struct request *rq,
			       struct gtx *g);

/* OK or E_NOMEM, and then there is nothing to be freed. */
MUST_CHECK int saga_waits_of(struct core *c, const struct saga_turn *turn,
			     struct saga_waits *out);
void saga_waits_free(struct core *c, struct saga_waits *waits);
/* A line of history, if it has begun to wait for this one. */
void saga_say_waits(struct core *c, const struct gtx *g,
		    const struct saga_waits *waits);

/* Of the run whose end is core.sagas.turn. OK or E_NOMEM. */
MUST_CHECK int saga_keep_answers(struct core *c, const struct gtx *g,
				 struct tomb *tomb);
/* OK: this answer was given before. E_TIMEOUT: its step timed out. Otherwise, and for
 * another request, E_NOTFOUND. */
MUST_CHECK int saga_answer_known(struct core *c, const struct request *rq,
				 const struct tomb *tomb);
/* The same, given only tomb.answers. */
MUST_CHECK int saga_answer_among(const struct core *c, const struct request *rq,
				 struct bytes answers);

#endif

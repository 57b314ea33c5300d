#ifndef TC_CORE_PHASE_TWO_H
#define TC_CORE_PHASE_TWO_H

/*
 * Phase two of a branch: the command that carries out the decision, and what its
 * answers mean. A branch that is undone gives up its row locks here.
 */

#include "tc/core/model.h"

extern const struct job_hooks branch_job;
void phase_two_start(struct core *c, struct gtx *g);
/* It is finished, with the status that it has: no command, no lock any more;
 * who waited for it goes on. */
void phase_two_finish(struct core *c, struct branch *b);
/* It ends with its transaction: who waited for it by a key goes on. */
void phase_two_leave(struct core *c, struct branch *b);
/* A dead letter of a target that skips them: it has no place in its key's line. */
bool phase_two_skipped(const struct core *c, const struct branch *b);
/* The targets that skip dead letters are others: let go who waits for one. */
void phase_two_skip(struct core *c);
/* What hangs or pauses goes on at once; a delivery when its key allows it. */
void phase_two_again(struct core *c, struct branch *b);
/* It was stopped, and is not any more. */
void phase_two_go_on(struct core *c, struct branch *b);
/* One branch that has nothing to do is finished. */
MUST_CHECK int unit_silent(struct core *c);

#endif

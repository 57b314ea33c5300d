#ifndef TC_CORE_SAGAS_SAGA_CALL_H
#define TC_CORE_SAGAS_SAGA_CALL_H

/*
 * The calls of a run: a job for each attempt.
 */

#include "tc/core/sagas/saga_run.h"

extern const struct job_hooks call_job;
/* The lane for calls of this service; lane_put() gives it back. OK or E_NOMEM. */
MUST_CHECK int call_lane_get(struct lane **out, struct core *c,
			     struct bytes service);
MUST_CHECK int call_new(struct call **out, struct core *c, struct gtx *g,
			const struct saga_call *from);
void call_free(struct core *c, struct call *call);
/* The same, at the next step. */
void call_bury(struct core *c, struct call *call);
/* Every attempt of a task that is settled. */
void calls_bury(struct core *c, const struct gtx *g, uint32_t branch,
		bool compensation);
/* It may be answered from now on. */
void call_add(struct core *c, struct call *call);
/* Has tc/saga just taken it for lost? */
bool call_is_silent(const struct core *c, const struct call *call);
/* Nobody was there who could have been told. */
bool call_is_unsent(const struct call *call);
void calls_give_up(struct core *c, struct saga_run *run);
/* A unit: a call whose peer went away. */
MUST_CHECK int unit_lost_call(struct core *c);

/* The distinct resources that a machine and its sub-machines can call, up to a hundred, as a
 * JSON array in the step's arena. */
struct bytes call_resources(struct core *c, const struct machine *machine);

#endif

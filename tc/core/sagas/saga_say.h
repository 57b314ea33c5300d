#ifndef TC_CORE_SAGAS_SAGA_SAY_H
#define TC_CORE_SAGAS_SAGA_SAY_H

/*
 * What people read of a saga: its story line by line, and its state as JSON.
 */

#include "tc/core/sagas/saga_run.h"

void saga_say_start(struct core *c, const struct gtx *g);
void saga_say_call(struct core *c, const struct call *call);
void saga_say_answer(struct core *c, const struct call *call,
		     const struct saga_event *e);
void saga_say_silence(struct core *c, const struct gtx *g);
/* The notes of core.sagas.turn. */
void saga_say_notes(struct core *c, const struct gtx *g);
void saga_say_status(struct core *c, const struct gtx *g);
void saga_say_move(struct core *c, const struct gtx *g, enum saga_move move,
		   struct bytes reason);
/* The result or the input that came with it. */
void saga_say_given(struct core *c, const struct gtx *g, uint32_t task,
		    enum saga_move move, struct bytes json);
/* The whole as JSON, in the step's arena. The archive keeps no inputs. */
MUST_CHECK int saga_detail(struct core *c, const struct gtx *g,
			   const struct saga_turn *turn, bool with_inputs,
			   struct bytes *out);

#endif

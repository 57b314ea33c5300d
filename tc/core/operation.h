#ifndef TC_CORE_OPERATION_H
#define TC_CORE_OPERATION_H

/*
 * A request of somebody who operates: what it would do, compare-and-set, and
 * the audit log, the same for every request.
 *
 *  - operate() looks whether the transaction is still what the operator saw,
 *    and lets the request's own handler do the rest.
 *  - The handler stages, and says its answer: answer_stage() hands that to
 *    operation_note(). What is staged then is what is about to be done, so the
 *    sentences for people are read off it and cannot differ from it.
 *  - A dry run ends there: the handler hears that there is no memory for the
 *    answer, and takes back everything, as it must.
 *  - Else FX_AUDIT joins the step, and the answer waits until it is durable.
 *    A request with .in_bulk has neither: its caller sees to both.
 */

#include "tc/core/core.h"

struct answer;
struct branch;
struct gtx;

struct operation {
	const struct request *rq;
	size_t mark;           /* effects before it are not its own */
	struct answer *answer; /* of a dry run, in the step's arena; or NULL */
};

/* The answer of a saga's step, and not an operator's move. */
bool saga_is_answer(const struct request *rq);
/* Does it say who asks, what was seen, or that it is only tried? */
bool is_operated(const struct request *rq);
/* handle_request() for those that do. One unit. */
MUST_CHECK int operate(struct core *c, const struct request *rq,
		       int (*handle)(struct core *, const struct request *));
/* A dry run inside the unit of another request, which answers nobody. With OK, *out has
 * the answer that `handle` would give. E_NOMEM, or E_AGAIN as of recall_key().
 * `handle` must not have to wait for numbers. */
MUST_CHECK int operation_try(struct core *c, const struct request *rq,
			     int (*handle)(struct core *,
					   const struct request *),
			     struct answer *out);
/* One operation is under way and will be answered so. OK, with what it adds to
 * the answer and which row that rests on; or E_NOMEM. */
MUST_CHECK int operation_note(struct core *c, struct answer *a,
			      uint64_t *rests_on);

/* "keep the current rows", for the history and for previews. */
const char *resolution_words(enum resolution r);

/* Stages the audit entry, when the request's effects are staged and not yet applied. Check fx_ok(). */
void audit_stage(struct core *c, const struct request *rq,
		 const struct answer *a, struct bytes actor,
		 struct bytes reason);

/* Stages the entry of an agent's answer to a resolution. `outcome` is the history's text, or empty. */
void audit_stage_result(struct core *c, const struct branch *b, bool is_applied,
			struct bytes outcome);

/* Why, and who: for the history. Cut; in the step's arena or borrowed. */
struct bytes request_why(struct core *c, const struct request *rq);

/* What people can see of its state as a number: another state, another number;
 * the same state, the same number, also after a restart. It is computed, not
 * counted, so it needs no row. Never 0. */
uint64_t gtx_revision(const struct gtx *g);

/* Whether a person has sent a decision that is normally a service's. */
bool is_personal(const struct request *rq);
/* Handles it as a service's, and audits its answer. */
MUST_CHECK int operate_as_service(struct core *c, const struct request *rq,
				  int (*handle)(struct core *,
						const struct request *));
/* For answer_stage(): stages that audit entry, on which the answer then rests. */
MUST_CHECK int operation_note_personal(struct core *c, const struct answer *a,
				       uint64_t *rests_on);

#endif

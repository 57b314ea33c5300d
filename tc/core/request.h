#ifndef TC_CORE_REQUEST_H
#define TC_CORE_REQUEST_H

/*
 * What all request handlers share: finding the transaction, refusing, and waiting
 * for numbers.
 */

#include "tc/core/model.h"

/* The transaction that it names. *out NULL: it is answered, because there is none
 * or because the transaction's kind has handled it (kind_hooks.request). */
MUST_CHECK int request_gtx(struct core *c, const struct request *rq,
			   struct gtx **out);
/* The answer is no. `what` as in struct answer. */
MUST_CHECK int request_deny(struct core *c, const struct request *rq, int err,
			    const char *what);
/* About what has finished. */
MUST_CHECK int answer_from_tomb(struct core *c, const struct request *rq,
				struct tomb *tomb);
/* The answer is no. */
MUST_CHECK int request_refuse(struct core *c, const struct request *rq,
			      const struct gtx *g, int err, const char *what);
/* E_LIMIT for a lack of capacity, so a repeat may succeed. `g` may be NULL. */
MUST_CHECK int request_refuse_full(struct core *c, const struct request *rq,
				   const struct gtx *g, const char *what);
/* Keep it until there are numbers. */
MUST_CHECK int request_park(struct core *c, const struct request *rq);

/* The name under which the request acts (core_request.h); empty for treatyd's own. */
struct bytes request_caller(const struct core *c, const struct request *rq);
/* Whether the work with this number, active or completed, is beyond the request's reach. */
bool request_is_excluded(struct core *c, const struct request *rq,
			 uint64_t number);
/* Refuses a begin or start whose key names such work, without saying which. */
MUST_CHECK int request_deny_key(struct core *c, const struct request *rq);

#endif

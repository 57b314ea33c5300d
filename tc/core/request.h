#ifndef TC_CORE_REQUEST_H
#define TC_CORE_REQUEST_H

/*
 * What is asked goes to its handler; transactions begin and end here, numbers
 * are handed out, and what needs one waits for it.
 */

#include "tc/core/model.h"

MUST_CHECK int handle_request(struct core *c, const struct request *rq);
/* The same, whoever asks. */
MUST_CHECK int handle_plain(struct core *c, const struct request *rq);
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
/* Keep it until there are numbers. */
MUST_CHECK int request_park(struct core *c, const struct request *rq);
MUST_CHECK int unit_ids(struct core *c);
MUST_CHECK int unit_parked(struct core *c);
void parked_of_peer(struct core *c, uint64_t peer);

#endif

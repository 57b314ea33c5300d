#ifndef TC_CORE_BRANCH_ASK_H
#define TC_CORE_BRANCH_ASK_H

/*
 * What a request for a branch must be, and what it hears when it comes again.
 */

#include "tc/core/model.h"

/* OK; E_INVALID, E_LIMIT or E_STATE with *what; or E_NOMEM. */
MUST_CHECK int branch_check(struct core *c, const struct gtx *g,
			    const struct request *rq, const char **what);
/* Is there room for so many more bytes of application data? */
#define BRANCH_DATA_FULL                                                       \
	"more application data in all than application_data_total_max"
bool branch_data_fits(const struct core *c, uint64_t more);
/* All but .delivery.schedule, which branch_schedule() makes for this step. */
struct branch_spec branch_spec(const struct core *c, const struct gtx *g,
			       const struct request *rq);
struct bytes branch_schedule(struct core *c, const struct request *rq);
void branch_say(struct core *c, const struct gtx *g, const struct branch *b,
		size_t n_lock_keys);
/* It has the next number and its row is staged: take it in. */
void branch_admit(struct core *c, struct branch *b, struct gtx *g);
/* Compares the URLs of two participant documents, as participant_put() writes them.
 * The resource is only their origin, and headers may change between attempts. */
bool branch_urls_differ(struct bytes first, struct bytes second);
/* Tell again what was told, or will be. */
MUST_CHECK int branch_repeat(struct core *c, struct gtx *g,
			     const struct branch *b, const struct request *rq);

/* Whether the XA branch `id` follows an open one on its resource, whose rows it cannot see. */
bool branch_has_sibling(const struct gtx *g, const struct request *rq,
			uint64_t id);

#endif

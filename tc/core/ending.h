#ifndef TC_CORE_ENDING_H
#define TC_CORE_ENDING_H

/*
 * The end of a transaction: a tombstone for those who ask again, a line in the
 * archive, and everything else is gone.
 */

#include "base/status.h"
#include "tc/core/parts/names.h"

struct core;
struct gtx;
struct tomb;

/* The end of a transaction, staged. */
struct ending {
	enum gtx_status status;
	bool lazy;
	struct tomb *tomb;
	struct bytes summary; /* these in the step's arena */
	struct bytes detail;
	struct bytes resources; /* of a saga's steps, as a JSON array */
	struct bytes rollback_reason;
	size_t skipped; /* a saga's steps that an operator has skipped */
	enum end_mark mark;
	struct bytes unconfirmed;
};

/* Who ends it with what is open, if somebody does. */
struct ender {
	enum end_mark mark;
	struct bytes why; /* "given up by user alice: …" */
};

/* `by` may be NULL: by itself. OK or E_NOMEM; then commit or discard. */
MUST_CHECK int ending_stage(struct core *c, struct gtx *g,
			    enum gtx_status status, bool forced,
			    const struct ender *by, struct ending *out);
void ending_discard(struct core *c, struct gtx *g, struct ending *e);
void ending_commit(struct core *c, struct gtx *g, struct ending *e);

#endif

#ifndef TC_CORE_REQUEST_KEY_H
#define TC_CORE_REQUEST_KEY_H

/*
 * What is begun with a key is begun once: who repeats it, because no answer
 * came, hears of the first one (.existed) and goes on with that.
 *
 * Rules
 * -----
 *  - The key of a message is known together with the message's name, that of a
 *    transaction or a saga together with the application.
 *  - It lives as long as what it began, and then as long as the tombstone tells
 *    how that ended, or its key row (recall.h). Only a saga's stays if it was rolled back: of the others
 *    nothing was done, and they may be begun again.
 *  - It is as durable as what it began: BEGIN has no row, the first branch does.
 *  - With another content (request.content) it is refused: E_CONFLICT.
 *  - So is a key of another owner's work (core_request.h): E_DENIED.
 *  - They stand among the business keys of sagas (saga_key.h). A byte that no
 *    UTF-8 text has, in front of the name, tells them apart.
 *
 * Pure.
 */

#include "tc/core/model.h"

/* Whether a client made this key up, to send its request again (docs/reference/http-api.md). */
static inline bool request_key_is_for_resend(struct bytes key)
{
	return bytes_has_prefix(key, BYTES("tx-resend."));
}

/* Whether a BEGIN's key ends with its tombstone. A package shows the resend key of a message
 * in its errors, but never that of a transaction. */
static inline bool request_key_is_transient(const struct request *rq)
{
	return request_key_is_generated(rq) ||
	       (rq->type == RQ_BEGIN && rq->kind == KIND_PLAIN &&
		request_key_is_for_resend(rq->business_key));
}

/* What this BEGIN or SAGA_START was given before, or NULL. E_NOMEM; E_AGAIN of
 * recall_key(). */
MUST_CHECK int request_key_known(struct core *c, const struct request *rq,
				 const struct saga_key **out);
/* Is what it is given with now the same? Unknown content is. */
bool request_key_fits(const struct request *rq, const struct saga_key *key);
MUST_CHECK int request_key_refuse(struct core *c, const struct request *rq,
				  const struct saga_key *key);

/* Answer BEGIN about what has it. */
MUST_CHECK int request_key_answer(struct core *c, const struct request *rq,
				  const struct saga_key *key);

/* Of what begins, or is loaded; not among the others yet. Nothing if `key` is
 * empty. E_NOMEM; E_CORRUPT: another one has it. */
MUST_CHECK int request_key_new(struct core *c, struct gtx *g, struct bytes key,
			       uint64_t content);
/* From now on it is found. */
void request_key_add(struct core *c, struct gtx *g);
/* One that was not added. */
void request_key_discard(struct core *c, struct gtx *g);

/* Is it one, and no business key? */
bool request_key_is(struct bytes name);

/* What the tombstone keeps when it ends so; NULL: nothing. */
struct saga_key *request_key_left(const struct gtx *g, enum gtx_status status);
void request_key_ending(struct core *c, struct gtx *g, struct tomb *tomb);

#endif

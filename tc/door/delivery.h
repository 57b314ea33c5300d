#ifndef TC_DOOR_DELIVERY_H
#define TC_DOOR_DELIVERY_H

/*
 * Checks the payload of a delivery, for agents and for the HTTP API alike.
 *
 * Pure.
 */

#include "base/arena.h"
#include "base/buf.h"
#include "tc/core/core_request.h"

/*
 * For a request that registers a delivery or a subscriber, and whose participant
 * document was checked; others are left alone. A Content-Type header becomes the
 * content type of the payload, which is then rewritten in the arena.
 * OK, E_NOMEM, or E_INVALID with *why.
 */
MUST_CHECK int delivery_check(struct request *q, struct arena *arena,
			      struct buf *why);

/* Does it register a delivery to a target of tc/core/parts/saga_target.h? */
bool delivery_is_for_saga(const struct request *q);
/* The start or answer that such a delivery will make, which needs the checks of a
 * direct one. OK, E_NOMEM, or E_INVALID with *why. */
MUST_CHECK int delivery_saga_request(struct request *out,
				     const struct request *q,
				     struct arena *arena, struct buf *why);

#endif

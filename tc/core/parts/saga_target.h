#ifndef TC_CORE_PARTS_SAGA_TARGET_H
#define TC_CORE_PARTS_SAGA_TARGET_H

/*
 * The delivery targets that the coordinator serves itself, and their payloads.
 *
 *   sagas:start     {"machine","version" | "definition",
 *                    "business_key","input","deadline_ms","application"}
 *   sagas:complete  {"xid" | "business_key","machine", "step" | "task", "result","reason"}
 *   sagas:refuse    the same, with "error" in place of "result"
 *
 * A member that is null counts as absent. sagas/saga_delivery.h makes the deliveries.
 *
 * Pure.
 */

#include "base/arena.h"
#include "base/buf.h"
#include "tc/core/core.h"

#define SAGA_TARGET_START    "sagas:start"
#define SAGA_TARGET_COMPLETE "sagas:complete"
#define SAGA_TARGET_REFUSE   "sagas:refuse"

struct saga_payload {
	struct request request; /* RQ_SAGA_START or RQ_SAGA_MOVE */
	struct bytes machine;   /* of an answer by business key; may be empty */
};

bool is_saga_target(struct bytes resource);

/* *out borrows from `data` and the arena. OK, E_NOMEM, or E_INVALID with *why. */
MUST_CHECK int saga_payload_read(struct saga_payload *out, struct arena *arena,
				 struct bytes target, struct bytes data,
				 struct buf *why);

/* A hash of the saga that a payload names, by business key or by number. Never 0. */
uint64_t saga_subject_of_key(uint64_t seed, struct bytes business_key);
uint64_t saga_subject_of_run(uint64_t seed, uint64_t number);
/* One of these, or 0 if the payload names no saga. OK or E_NOMEM. */
MUST_CHECK int saga_payload_subject(uint64_t *out, const struct mem *mem,
				    uint64_t seed, struct bytes target,
				    struct bytes data);

#endif

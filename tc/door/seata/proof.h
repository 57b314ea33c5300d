#ifndef TC_DOOR_SEATA_PROOF_H
#define TC_DOOR_SEATA_PROOF_H

/*
 * Which application a Seata client is of, by the signature in its registration
 * (wire/seata/digest.h).
 *
 * Rules
 * -----
 *  - The access key is the id of one of the application's keys, the secret key its
 *    secret. An application without keys need not sign, unless keys are required.
 *  - The time that is signed must be that of now, give or take five minutes.
 *  - Only the connection that begins and ends transactions is signed. One for
 *    branches is let in while such a one of its application is here from the same
 *    host, and it goes with the same key.
 *
 * Pure.
 */

#include "base/wire/seata/msg.h"
#include "tc/door/auth.h"

struct seata_proof {
	const struct auth *auth; /* NULL: nobody has a key */
	bool required;
	uint64_t wall_ms;
	struct arena *arena;
};

/* May it come without a signature? */
bool seata_proof_free(const struct seata_proof *at, struct bytes application);
/*
 * A JOIN_TM of an application that must sign.
 * OK: *id has its key. E_DENIED: *why says what to do. E_NOMEM.
 */
MUST_CHECK int seata_proof_check(const struct seata_proof *at,
				 const struct seata_msg *m, struct agent_id *id,
				 const char **why);

#endif

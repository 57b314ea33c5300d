#ifndef TC_DOOR_SEATA_SIGNATURE_H
#define TC_DOOR_SEATA_SIGNATURE_H

/*
 * Authenticates a Seata client by the signature in its registration
 * (base/wire/seata/digest.h).
 *
 * Rules
 * -----
 *  - Seata's access key is the id of an application key, and its secret key is that
 *    key's secret. tc/door/keyless.h says which applications need not sign.
 *  - The signed timestamp must be within five minutes of the coordinator's clock.
 *  - Clients sign only the transaction manager (TM) connection. A resource manager (RM)
 *    connection inherits the key of an open TM connection from the same application and
 *    host.
 *
 * Pure.
 */

#include "base/wire/seata/msg.h"
#include "tc/door/auth.h"

struct seata_auth {
	const struct auth *auth; /* NULL: no keys exist */
	const struct keyless *keyless;
	bool required;
	uint64_t wall_ms;
	struct arena *arena;
};

/* True if the application may connect without a signature. */
bool seata_auth_is_optional(const struct seata_auth *context,
			    struct bytes application);
/*
 * Verifies the signature of a JOIN_TM. OK: *id has the key. E_DENIED: *why says what to
 * do. E_NOMEM.
 */
MUST_CHECK int seata_auth_check(const struct seata_auth *context,
				const struct seata_msg *m, struct agent_id *id,
				const char **why);

#endif

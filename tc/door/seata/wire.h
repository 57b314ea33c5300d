#ifndef TC_DOOR_SEATA_WIRE_H
#define TC_DOOR_SEATA_WIRE_H

/*
 * Translates Seata messages into core requests, and the core's replies and commands into
 * Seata messages.
 *
 * Rules
 * -----
 *  - Resource names carry SEATA_PREFIX in the core, so that only Seata clients receive
 *    their commands. A C agent cannot read a Java service's undo log.
 *  - After a commit, clients check only the status and treat an unfamiliar one as
 *    success. A refused commit therefore gets a timeout status, or Finished if the
 *    outcome is unknown. If no status is truthful, no reply is sent and the client
 *    retries.
 *  - Some clients ignore even the status, and need another signal (client_version.h).
 *  - A status that older clients lack is mapped to the closest one that they have.
 *  - Seata's saga engine runs in the client (tc/core/sagas/engine.h). It begins a
 *    transaction under a reserved name and reports the outcome with GLOBAL_REPORT. A
 *    command for a SAGA branch, with any branch id, makes it resume a saga. It registers
 *    steps as branches only if so configured, and expects no commands for them.
 *
 * Pure.
 */

#include "base/arena.h"
#include "base/wire/seata/msg.h"
#include "tc/core/core.h"
#include "tc/door/seata/client_version.h"

struct seata_rules {
	/* Settings for parsing lock strings. */
	size_t lock_keys_max;
	const char *shared; /* tc/door/seata/shared.h; NULL: none */
	/* The resource of the engines that can resume this client's sagas. */
	struct bytes saga;
};

/* Fills *out except for .peer and .id, with data borrowed from `m` or in the arena.
 * E_INVALID, E_LIMIT and E_UNSUPPORTED set *why. E_NOMEM. */
MUST_CHECK int seata_request_of(struct request *out, const struct seata_msg *m,
				const struct seata_rules *rules,
				struct arena *arena, const char **why);

struct seata_request_info {
	uint64_t type; /* enum seata_type */
	enum seata_failure_signal failure_signal;
	bool fail_fast; /* the lock holder must undo rows that the requester locks */
	bool waited;        /* the request waited for phase two */
	bool saves_context; /* a report of new application data */
};

/* Builds the client's reply. False if none must be sent. */
bool seata_msg_of_reply(struct seata_msg *out,
			const struct seata_request_info *info,
			const struct reply *r);
/* Builds the reply to a request that never reached the core. False if none must be sent. */
bool seata_refusal(struct seata_msg *out, const struct seata_request_info *info,
		   struct bytes why);

struct seata_msg seata_msg_of_command(const struct command *c);

#endif

#ifndef TC_DOOR_SEATA_WIRE_H
#define TC_DOOR_SEATA_WIRE_H

/*
 * Messages of Seata's clients to requests of the core, its answers and commands
 * to messages.
 *
 * Rules
 * -----
 *  - Resources have SEATA_PREFIX in the core, so that nobody but clients of this
 *    kind gets their commands: a C agent could not read a Java service's undo
 *    log.
 *  - Clients look at the status alone when they end a transaction, and take what
 *    they do not know for done. So a refused commit never has a status that reads
 *    as committed: it is a time-out's, or Finished for what is not known. Where
 *    nothing can be said there is no answer, and the client asks again.
 *  - Some do not even look at that (tc/door/seata/client_version.h). They must not take a refused
 *    commit for done either.
 *  - A status that not every client knows is given as the nearest one.
 *  - Seata's saga engine runs in the client (tc/core/sagas/engine.h). It begins a
 *    transaction with a name of its own, says how the saga ended with
 *    GLOBAL_REPORT, and can be told to take one up: with the command for a branch of
 *    mode SAGA whose number is of no importance. Only if it is configured so it
 *    registers each step as a branch, and never waits for a command to that.
 *
 * Pure.
 */

#include "base/arena.h"
#include "base/wire/seata/msg.h"
#include "tc/core/core.h"
#include "tc/door/seata/client_version.h"

struct seata_rules {
	/* What becomes of lock texts. */
	size_t lock_keys_max;
	const char *shared; /* tc/door/seata/shared.h; NULL: none */
	/* The resource of those who can take up a saga that this client begins. */
	struct bytes saga;
};

/* OK; E_INVALID, E_LIMIT, E_UNSUPPORTED: *why says what is wrong; E_NOMEM. All
 * but .peer and .id; the rest is borrowed or in the arena. */
MUST_CHECK int seata_request_of(struct request *out, const struct seata_msg *m,
				const struct seata_rules *rules,
				struct arena *arena, const char **why);

struct seata_asked {
	uint64_t type; /* enum seata_type */
	enum seata_heed heed;
	bool fail_fast; /* who has the lock must undo rows that the asker locks */
	bool waited;    /* for phase two; else it was not to be */
	bool saves_context; /* a report of new application data */
};

/* False: say nothing. */
bool seata_msg_of_reply(struct seata_msg *out, const struct seata_asked *asked,
			const struct reply *r);
/* That it was not even tried. False: say nothing. */
bool seata_refusal(struct seata_msg *out, const struct seata_asked *asked,
		   struct bytes why);

struct seata_msg seata_msg_of_command(const struct command *c);

#endif

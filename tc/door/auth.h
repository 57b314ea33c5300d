#ifndef TC_DOOR_AUTH_H
#define TC_DOOR_AUTH_H

/*
 * Which application an agent's connection is of, by the signed hello of
 * wire/hello.h.
 *
 * Rules
 * -----
 *  - Who says that it signs is challenged, and must sign. Who does not is let
 *    in unsigned if that is not `required` and tc/door/keyless.h admits it.
 *  - A challenge is good for one answer, whatever becomes of it.
 *  - That a key is not known, is over, or did not sign this, is one answer: who
 *    guesses learns nothing.
 *  - A connection that was signed stays that application's: each later hello on
 *    it is signed with one of its keys.
 *  - A key that is dropped or over ends what was let in with it: ask
 *    agent_id_good() before believing.
 *
 * No clock, no socket. One owner at a time.
 */

#include "base/arena.h"
#include "base/wire/hello.h"
#include "base/wire/msg.h"
#include "tc/auth/auth.h"
#include "tc/auth/challenge.h"

/* Of one connection; all zero but .mem at first. */
struct agent_id {
	const struct mem *mem;
	struct challenge challenge;
	bool is_signed;
	uint64_t entry;    /* of the book */
	char *application; /* owned; NULL: not signed */
	char *key_id;      /* owned */
};

void agent_id_fini(struct agent_id *id);

struct keyless;

/* What the door knows; borrowed for the call. */
struct agent_hello {
	struct auth *auth; /* NULL: nobody has a key */
	const struct keyless *keyless;
	bool required;
	struct bytes coordinator;
	uint64_t now_ms, wall_ms;
	uint64_t keep_ms; /* how long a challenge is good */
	struct arena *arena;
};

/*
 * A hello came.
 *
 * OK        welcome it; *signature is what the welcome is signed with (in the
 *           arena), empty if the agent did not sign
 * E_AGAIN   send id->challenge.nonce as a challenge
 * E_DENIED  *why says what to do, to who reads the agent's log
 * E_NOMEM
 */
MUST_CHECK int agent_id_hello(struct agent_id *id, const struct agent_hello *at,
			      const struct msg *m, struct bytes *signature,
			      const char **why);

/* Whether anybody must prove to be this application. `auth` may be NULL. */
bool agent_has_key(const struct auth *auth, struct bytes application);
/* It proved that it has this key. E_NOMEM: nothing changed. */
MUST_CHECK int agent_id_take(struct agent_id *id, const struct book_entry *e);

/* The key that let it in; NULL if it is not signed, or the key is gone or
 * over. */
const struct app_key_record *agent_id_key(const struct agent_id *id,
					  const struct auth *auth,
					  uint64_t wall_ms);
/* False: it came with a key that is not good any more. */
bool agent_id_good(const struct agent_id *id, const struct auth *auth,
		   uint64_t wall_ms);

#endif

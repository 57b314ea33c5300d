#ifndef RM_AGENT_SESSION_PROOF_H
#define RM_AGENT_SESSION_PROOF_H

/*
 * The agent's half of a signed hello (wire/hello.h): the answer to a challenge,
 * and whether the welcome that follows is the coordinator's.
 *
 * Rules
 * -----
 *  - An answer is made for one challenge, and the welcome is measured against
 *    the newest one only.
 *  - The secret is never here, only what was signed with it.
 *
 * Pure.
 */

#include "base/arena.h"
#include "base/wire/hello.h"
#include "base/wire/msg.h"

/* Made by the signer for one challenge. */
struct proof_signed {
	char key_id[HELLO_KEY_ID_MAX + 1];
	uint8_t nonce[HELLO_NONCE_LEN]; /* drawn for it */
	uint8_t ours[HELLO_MAC_LEN];
	uint8_t theirs[HELLO_MAC_LEN]; /* what the welcome must bring */
};

/* Who has the key. .sign NULL: there is none. */
struct proof_signer {
	void *ctx;
	/*
	 * Sign `h` for both sides, having filled in .key_id and .agent_nonce.
	 * E_NOMEM; anything else: the key cannot be had now, *why is a
	 * sentence, borrowed until the next call.
	 */
	int (*sign)(void *ctx, struct hello *h, struct proof_signed *out,
		    const char **why);
};

struct proof {
	struct proof_signer signer;
	struct buf answer; /* the signed hello */
	bool answered;     /* .theirs is what we wait for */
	uint8_t theirs[HELLO_MAC_LEN];
	bool proven; /* who is at the other end has the key, or we have none */
};

void proof_init(struct proof *p, const struct mem *mem,
		const struct proof_signer *signer, size_t message_max);
void proof_fini(struct proof *p);

static inline bool proof_wanted(const struct proof *p)
{
	return p->signer.sign != NULL;
}

/*
 * Make .answer: the hello (a body, as it was sent) signed for the challenge.
 * E_NOMEM, E_LIMIT; E_INVALID: the challenge is none; E_IO: no key, *why.
 * On an error there is no answer.
 */
MUST_CHECK int proof_answer(struct proof *p, struct arena *arena,
			    struct bytes hello, const struct msg *challenge,
			    const char **why);
/* What was signed is of an earlier hello. */
void proof_drop(struct proof *p);
/* E_DENIED: it is not the coordinator's, *why says what to do. */
MUST_CHECK int proof_welcome(struct proof *p, struct bytes signature,
			     const char **why);
/* There may be somebody else at the other end now. */
void proof_doubt(struct proof *p);

#endif

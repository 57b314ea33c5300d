#include "rm-agent/session/proof.h"

void proof_init(struct proof *p, const struct mem *mem,
		const struct proof_signer *signer, size_t message_max)
{
	*p = (struct proof){ .signer = *signer,
			     .proven = signer->sign == NULL };
	buf_init(&p->answer, mem);
	p->answer.limit = message_max;
}

void proof_fini(struct proof *p)
{
	buf_fini(&p->answer);
}

void proof_drop(struct proof *p)
{
	p->answered = false;
	buf_clear(&p->answer);
}

void proof_doubt(struct proof *p)
{
	proof_drop(p);
	p->proven = !proof_wanted(p);
}

/* The hello with its three new fields. */
static int encode(struct proof *p, struct msg *m,
		  const struct proof_signed *made)
{
	m->key_id = bytes_of(made->key_id);
	m->nonce = (struct bytes){ made->nonce, sizeof made->nonce };
	m->signature = (struct bytes){ made->ours, sizeof made->ours };
	return msg_encode(&p->answer, m);
}

int proof_answer(struct proof *p, struct arena *arena, struct bytes hello,
		 const struct msg *challenge, const char **why)
{
	struct proof_signed made = { 0 };
	struct hello h = { .coordinator = challenge->coordinator,
			   .coordinator_nonce = challenge->nonce };
	struct msg m;
	int rc;

	proof_drop(p);
	if (challenge->nonce.len != HELLO_NONCE_LEN ||
	    challenge->coordinator.len == 0)
		return E_INVALID;
	rc = msg_decode(&m, &arena->as_mem, hello);
	if (rc != OK)
		return rc;
	h.application = m.application;
	h.instance = m.instance;
	h.resources = m.list;
	h.n_resources = m.n_list;
	rc = p->signer.sign(p->signer.ctx, &h, &made, why);
	if (rc != OK)
		return rc == E_NOMEM ? rc : E_IO;
	rc = encode(p, &m, &made);
	if (rc != OK) {
		proof_drop(p);
		return rc;
	}
	memcpy(p->theirs, made.theirs, sizeof p->theirs);
	p->answered = true;
	return OK;
}

int proof_welcome(struct proof *p, struct bytes signature, const char **why)
{
	bool good = p->answered && hello_equal(p->theirs, signature);

	if (!proof_wanted(p))
		return OK;
	proof_doubt(p);
	p->proven = good;
	if (good)
		return OK;
	*why = signature.len == 0
		       ? "it welcomed us without proving that it has this "
			 "application's key: another program listens there. "
			 "Check the address"
		       : "its signature is not made with this application's "
			 "key: another program listens there, or somebody is "
			 "in between. Check the address, and that the key "
			 "file is of this coordinator";
	return E_DENIED;
}

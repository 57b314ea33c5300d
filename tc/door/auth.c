#include "tc/door/auth.h"

#include "tc/door/keyless.h"

void agent_id_fini(struct agent_id *id)
{
	secret_wipe(&id->challenge, sizeof id->challenge);
	mem_free(id->mem, id->application);
	mem_free(id->mem, id->key_id);
	id->application = id->key_id = NULL;
	id->is_signed = false;
}

static int deny(const char **why, const char *text)
{
	*why = text;
	return E_DENIED;
}

/* ---- without a signature ---- */

struct search {
	struct bytes application;
	bool found;
};

static bool is_of(void *ctx, const struct book_entry *e)
{
	struct search *s = ctx;

	s->found = bytes_equal(e->key.application, s->application);
	return !s->found;
}

bool agent_has_key(const struct auth *auth, struct bytes application)
{
	struct search s = { .application = application };

	if (auth)
		book_each(auth->book, BOOK_KEY, is_of, &s);
	return s.found;
}

static int unsigned_hello(const struct agent_id *id,
			  const struct agent_hello *at, const struct msg *m,
			  const char **why)
{
	if (id->is_signed)
		return deny(why, "this connection was signed, so its hellos "
				 "must be");
	if (at->required)
		return deny(
			why,
			"agents_auth is required: give the application a "
			"key (treaty key create) and the agent its file "
			"(--key-file, the option key_file or TREATY_KEY_FILE)");
	if (agent_has_key(at->auth, m->application))
		return deny(
			why,
			"this application has a key, so its agents must "
			"sign: give this one the key file "
			"(--key-file, the option key_file or TREATY_KEY_FILE)");
	if (!keyless_admits(at->keyless, at->auth, m->application))
		return deny(
			why,
			"this coordinator has application keys, so every "
			"program needs one: give the application a key "
			"(treaty key create) and the agent its file "
			"(--key-file, the option key_file or TREATY_KEY_FILE)");
	return OK;
}

/* ---- with one ---- */

/* What `side` signs; the signature in the arena. */
static int sign(const struct agent_hello *at, const struct hello *h,
		enum hello_side side, const struct app_key_record *key,
		struct bytes *out)
{
	uint8_t *mac = arena_alloc(at->arena, SECRET_LEN);
	struct buf b;
	int rc;

	buf_init(&b, &at->arena->as_mem);
	rc = mac ? hello_transcript(&b, h, side) : E_NOMEM;
	if (rc != OK)
		return rc;
	app_key_sign(mac, key, buf_bytes(&b));
	*out = (struct bytes){ mac, SECRET_LEN };
	return OK;
}

static int verify(const struct agent_hello *at, const struct hello *h,
		  const struct app_key_record *key, struct bytes signature,
		  const char **why)
{
	struct buf b;
	int rc;

	buf_init(&b, &at->arena->as_mem);
	rc = hello_transcript(&b, h, HELLO_AGENT);
	if (rc == E_INVALID)
		return deny(why, "a signed hello has a nonce of 32 bytes");
	if (rc != OK)
		return rc;
	if (app_key_signed(key, buf_bytes(&b), signature))
		return OK;
	return deny(why,
		    "the hello is not signed with a key of this application: "
		    "it was revoked, has expired, is of another coordinator, "
		    "or was copied wrongly (treaty key list says which ids "
		    "there are)");
}

static const struct book_entry *find_key(const struct agent_hello *at,
					 const struct msg *m)
{
	const struct book_entry *e = NULL;

	if (at->auth)
		e = book_key(at->auth->book, m->application, m->key_id);
	return e && !app_key_over(&e->key, at->wall_ms) ? e : NULL;
}

/* Stage both texts, then take them. */
int agent_id_take(struct agent_id *id, const struct book_entry *e)
{
	char *application = mem_text(id->mem, e->key.application);
	char *key_id = mem_text(id->mem, e->key.key_id);

	if (!application || !key_id) {
		mem_free(id->mem, application);
		mem_free(id->mem, key_id);
		return E_NOMEM;
	}
	mem_free(id->mem, id->application);
	mem_free(id->mem, id->key_id);
	id->application = application;
	id->key_id = key_id;
	id->entry = e->id;
	id->is_signed = true;
	return OK;
}

static int signed_hello(struct agent_id *id, const struct agent_hello *at,
			const struct msg *m, struct bytes *signature,
			const char **why)
{
	uint8_t nonce[SECRET_LEN];
	const struct hello h = {
		.application = m->application,
		.instance = m->instance,
		.key_id = m->key_id,
		.coordinator = at->coordinator,
		.coordinator_nonce = { nonce, sizeof nonce },
		.agent_nonce = m->nonce,
		.resources = m->list,
		.n_resources = m->n_list,
	};
	const struct book_entry *e = find_key(at, m);
	int rc = challenge_take(&id->challenge, at->now_ms, nonce);

	if (rc == E_STATE)
		return deny(why, "a signature that answers no challenge");
	if (rc != OK)
		return deny(why, "the answer to the challenge came too late");
	rc = verify(at, &h, e ? &e->key : NULL, m->signature, why);
	if (rc == OK && id->is_signed &&
	    !bytes_equal(bytes_of(id->application), m->application))
		return deny(why, "this connection is another application's");
	if (rc == OK)
		rc = sign(at, &h, HELLO_COORDINATOR, &e->key, signature);
	if (rc == OK)
		rc = agent_id_take(id, e);
	return rc;
}

int agent_id_hello(struct agent_id *id, const struct agent_hello *at,
		   const struct msg *m, struct bytes *signature,
		   const char **why)
{
	*signature = (struct bytes){ 0 };
	if (m->signature.len > 0)
		return signed_hello(id, at, m, signature, why);
	if (!m->signs)
		return unsigned_hello(id, at, m, why);
	if (!at->auth)
		return deny(why, "this coordinator has no keys");
	challenge_make(&id->challenge, at->auth->entropy, at->now_ms,
		       at->keep_ms);
	return E_AGAIN;
}

const struct app_key_record *agent_id_key(const struct agent_id *id,
					  const struct auth *auth,
					  uint64_t wall_ms)
{
	const struct book_entry *e;

	if (!id->is_signed || !auth)
		return NULL;
	e = book_key(auth->book, bytes_of(id->application),
		     bytes_of(id->key_id));
	if (!e || e->id != id->entry || app_key_over(&e->key, wall_ms))
		return NULL;
	return &e->key;
}

bool agent_id_good(const struct agent_id *id, const struct auth *auth,
		   uint64_t wall_ms)
{
	return !id->is_signed || agent_id_key(id, auth, wall_ms) != NULL;
}

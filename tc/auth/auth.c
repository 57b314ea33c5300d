#include "tc/auth/auth.h"

#include "base/hash.h"

void auth_config_default(struct auth_config *config)
{
	login_config_default(&config->login);
	throttle_config_default(&config->throttle);
	config->entries_max = 10000;
}

static uint64_t draw(const struct entropy *entropy)
{
	uint64_t number;

	secret_fill(entropy, &number, sizeof number);
	return number;
}

int auth_new(struct auth **out, const struct mem *mem,
	     const struct auth_config *config, const struct entropy *entropy)
{
	struct auth *a = mem_alloc(mem, sizeof *a);
	int rc;

	if (!a)
		return E_NOMEM;
	*a = (struct auth){ .mem = mem, .entropy = entropy };
	secret_fill(entropy, a->mark_keys, sizeof a->mark_keys);
	rc = book_new(&a->book, mem, config->entries_max, draw(entropy));
	if (rc == OK)
		rc = logins_new(&a->logins, mem, &config->login, entropy);
	if (rc == OK)
		rc = throttle_new(&a->throttle, mem, &config->throttle,
				  entropy);
	if (rc != OK) {
		auth_free(a);
		return rc;
	}
	*out = a;
	return OK;
}

void auth_free(struct auth *a)
{
	if (!a)
		return;
	book_free(a->book);
	logins_free(a->logins);
	throttle_free(a->throttle);
	secret_wipe(a->local, sizeof a->local);
	mem_free(a->mem, a);
}

void auth_local_make(struct auth *a, char text[API_TOKEN_LEN + 1])
{
	api_token_make(text, a->local, a->entropy);
	a->has_local = true;
}

/* Reading and hashing a token is dear, and services send theirs with each
 * request. The marks are 128 bits of a keyed hash that nobody can foresee, so
 * they are as good as the text, which is not kept. */
static int hash_of(struct auth *a, struct bytes text, uint8_t hash[SECRET_LEN])
{
	const uint64_t *k = a->mark_keys;
	struct auth_seen *seen;
	uint64_t marks[2];
	int rc;

	if (text.len != API_TOKEN_LEN)
		return E_INVALID;
	marks[0] = hash_keyed(k[0], k[1], text);
	marks[1] = hash_keyed(k[2], k[3], text);
	seen = &a->seen[marks[0] & (AUTH_SEEN - 1)];
	if (seen->marks[0] != marks[0] || seen->marks[1] != marks[1]) {
		rc = api_token_parse(text, hash);
		if (rc != OK)
			return rc;
		memcpy(seen->marks, marks, sizeof marks);
		memcpy(seen->hash, hash, SECRET_LEN);
	}
	memcpy(hash, seen->hash, SECRET_LEN);
	return OK;
}

int auth_bearer(struct auth *a, struct bytes text, uint64_t wall_ms,
		struct actor *out, const struct book_entry **entry)
{
	const struct book_entry *e;
	uint8_t hash[SECRET_LEN];

	if (hash_of(a, text, hash) != OK)
		return E_DENIED;
	if (a->has_local &&
	    secret_equal((struct bytes){ hash, SECRET_LEN },
			 (struct bytes){ a->local, SECRET_LEN })) {
		*out = (struct actor){ .kind = ACTOR_LOCAL,
				       .scopes = SCOPES_ALL,
				       .name = BYTES("local") };
		if (entry)
			*entry = NULL;
		return OK;
	}
	e = book_token(a->book, hash);
	if (!e || api_token_over(&e->token, wall_ms))
		return E_DENIED;
	*out = (struct actor){ .kind = ACTOR_TOKEN,
			       .scopes = e->token.scopes,
			       .name = e->token.label };
	if (entry)
		*entry = e;
	return OK;
}

static int actor_of_session(const struct auth *a,
			    const struct login_view *login, struct actor *out,
			    const struct book_entry **user)
{
	const struct book_entry *e = NULL;

	if (login->role == ROLE_NONE) {
		e = book_user(a->book, login->user);
		if (!e || e->user.disabled)
			return E_DENIED;
	}
	*out = (struct actor){ .kind = ACTOR_USER,
			       .role = e ? e->user.role : login->role,
			       .name = e ? e->user.name : login->user };
	if (user)
		*user = e;
	return OK;
}

int auth_session(struct auth *a, struct bytes cookie, uint64_t now_ms,
		 struct actor *out, const struct book_entry **user)
{
	struct login_view login;

	if (login_find(a->logins, cookie, now_ms, &login) != OK)
		return E_DENIED;
	return actor_of_session(a, &login, out, user);
}

int auth_session_look(const struct auth *a, struct bytes cookie,
		      uint64_t now_ms, struct actor *out)
{
	struct login_view login;

	if (login_look(a->logins, cookie, now_ms, &login) != OK)
		return E_DENIED;
	return actor_of_session(a, &login, out, NULL);
}

#include "tc/host/oidc/claims.h"

#include "base/json.h"
#include "tc/host/oidc/jws.h"

#include <stdlib.h>

#define CLOCK_SKEW_S   60
#define CLAIM_NAME_MAX 255

/* Reads a claim that is one string or an array of strings. */
struct string_walk {
	struct bytes single;
	struct json_walk array;
	bool is_array;
};

static struct string_walk strings_of(struct bytes claim)
{
	struct string_walk w = { .single = claim };

	w.is_array = claim.len > 0 && json_type(claim) == JSON_ARRAY;
	if (w.is_array)
		json_walk_init(&w.array, claim);
	return w;
}

/* A value of another type gives no bytes. */
static bool next_string(struct arena *arena, struct string_walk *w,
			struct bytes *out)
{
	struct bytes key, value = w->single;

	w->single.len = 0;
	if (w->is_array ? !json_walk(&w->array, &key, &value) : value.len == 0)
		return false;
	*out = jose_string(arena, value);
	return true;
}

static const char *audience_problem(struct arena *arena,
				    const struct oidc_config *config,
				    struct bytes claims)
{
	struct string_walk w =
		strings_of(jose_member(arena, claims, BYTES("aud")));
	struct bytes party = jose_member(arena, claims, BYTES("azp"));
	struct bytes client = bytes_of(config->client_id), audience;
	bool ours = false, untrusted = false;

	while (next_string(arena, &w, &audience)) {
		if (bytes_equal(audience, client))
			ours = true;
		else if (!oidc_list_has(config->audiences, audience))
			untrusted = true;
	}
	if (!ours)
		return "is for another client than oidc_client_id (aud)";
	if (untrusted)
		return "has a further audience (aud) that oidc_audiences does not list";
	if (party.len > 0 && !bytes_equal(jose_string(arena, party), client))
		return "was issued to another client (azp)";
	return NULL;
}

/* Seconds since 1970, which may have a fraction. False: the claim is missing or no number. */
static bool read_time_claim(struct arena *arena, struct bytes claims,
			    const char *name, double *out)
{
	struct bytes value = jose_member(arena, claims, bytes_of(name));
	const char *text = value.len > 0 && json_type(value) == JSON_NUMBER
				   ? arena_text(arena, value)
				   : NULL;

	if (text)
		*out = strtod(text, NULL);
	return text != NULL;
}

static const char *time_problem(struct arena *arena, struct bytes claims,
				double now)
{
	double expires, issued, not_before = 0;

	if (!read_time_claim(arena, claims, "exp", &expires) ||
	    !read_time_claim(arena, claims, "iat", &issued) ||
	    (jose_member(arena, claims, BYTES("nbf")).len > 0 &&
	     !read_time_claim(arena, claims, "nbf", &not_before)))
		return "lacks a valid time (exp, iat, nbf)";
	if (now >= expires + CLOCK_SKEW_S)
		return "has expired (exp); check the clocks of treatyd and the provider";
	if (issued > now + CLOCK_SKEW_S || not_before > now + CLOCK_SKEW_S)
		return "is not valid yet (iat, nbf); check the clocks of treatyd and the provider";
	return NULL;
}

const char *claims_problem(struct arena *arena,
			   const struct oidc_config *config,
			   struct bytes claims, const char *nonce,
			   uint64_t now_s)
{
	const char *why;

	if (!jose_is_object(claims))
		return "has no JSON object as its payload";
	if (!bytes_equal(jose_text(arena, claims, "iss"),
			 bytes_of(config->issuer)))
		return "is from another issuer than oidc_issuer (iss)";
	why = audience_problem(arena, config, claims);
	if (!why)
		why = time_problem(arena, claims, (double)now_s);
	if (why)
		return why;
	if (!secret_equal(jose_text(arena, claims, "nonce"), bytes_of(nonce)))
		return "belongs to another login (nonce)";
	if (!claims_name_is_valid(jose_text(arena, claims, "sub")))
		return "has no valid subject (sub)";
	return NULL;
}

struct bytes claims_find(struct arena *arena, struct bytes claims,
			 const char *name)
{
	for (;;) {
		struct bytes value = jose_member(arena, claims, bytes_of(name));
		size_t len = strcspn(name, ".");

		if (value.len > 0 || name[len] == '\0')
			return value;
		claims = jose_member(
			arena, claims,
			(struct bytes){ (const uint8_t *)name, len });
		name += len + 1;
	}
}

enum role claims_role(struct arena *arena, const struct oidc_config *config,
		      struct bytes groups, size_t *count)
{
	struct string_walk w = strings_of(groups);
	int best = ROLE_NONE;
	struct bytes group;

	*count = 0;
	while (next_string(arena, &w, &group)) {
		*count += group.len > 0;
		for (int role = best + 1; role < ROLES; role++)
			if (oidc_list_has(config->groups[role], group))
				best = role;
	}
	return (enum role)best;
}

bool claims_name_is_valid(struct bytes name)
{
	for (size_t i = 0; i < name.len; i++)
		if (name.data[i] < 0x20 || name.data[i] == 0x7f)
			return false;
	return name.len > 0 && name.len <= CLAIM_NAME_MAX;
}

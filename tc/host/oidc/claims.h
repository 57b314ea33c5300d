#ifndef TC_HOST_OIDC_CLAIMS_H
#define TC_HOST_OIDC_CLAIMS_H

/* Validates the claims of an ID token, and maps claims to a user's name and role. */

#include "base/arena.h"
#include "tc/host/oidc/settings.h"

/* Validates the payload of a verified ID token by OpenID Connect Core 1.0, section 3.1.3.7.
 * Returns NULL, or the end of the sentence "the ID token …". */
const char *claims_problem(struct arena *arena,
			   const struct oidc_config *config,
			   struct bytes claims, const char *nonce,
			   uint64_t now_s);

/* The claim of this name, or else at this dotted path ("realm_access.roles"), as JSON. No bytes
 * if there is none. */
struct bytes claims_find(struct arena *arena, struct bytes claims,
			 const char *name);

/* The highest role of the groups in a claim, which is a string, an array of strings, or no
 * bytes. *count is the number of groups. */
enum role claims_role(struct arena *arena, const struct oidc_config *config,
		      struct bytes groups, size_t *count);

/* Whether a name or subject has 1 to 255 bytes and no control character. */
bool claims_name_is_valid(struct bytes name);

#endif

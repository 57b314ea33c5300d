#ifndef TC_HOST_OIDC_JWS_H
#define TC_HOST_OIDC_JWS_H

/*
 * Verifies a JSON Web Signature (RFC 7515) against a JSON Web Key Set (RFC 7517), with GnuTLS.
 *
 * The algorithms are RS256 to RS512, PS256 to PS512, ES256 to ES512, and EdDSA with Ed25519.
 * "none" and the HMAC algorithms are refused, and keys in the token's own header are ignored.
 */

#include "base/arena.h"

/* `token` is in compact form. OK: *payload, in the arena, is signed by a key of the set.
 * E_DENIED: *why ends the sentence "the token …". Without memory the token is refused, too. */
MUST_CHECK int jws_verify(struct arena *arena, struct bytes token,
			  struct bytes key_set, struct bytes *payload,
			  const char **why);

/* The member of a valid JSON object as it is written there; the last one of that name. No
 * bytes if it is missing or null. */
struct bytes jose_member(struct arena *arena, struct bytes object,
			 struct bytes name);
/* A JSON string, unescaped into the arena with a NUL behind it. No bytes for other values. */
struct bytes jose_string(struct arena *arena, struct bytes value);
/* Both in one. */
struct bytes jose_text(struct arena *arena, struct bytes object,
		       const char *name);
bool jose_is_object(struct bytes document);

#endif

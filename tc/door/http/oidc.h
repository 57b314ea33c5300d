#ifndef TC_DOOR_HTTP_OIDC_H
#define TC_DOOR_HTTP_OIDC_H

/*
 * The interface between the routes of an OpenID Connect login (oidc.c) and the worker that
 * talks to the identity provider (tc/host/oidc/).
 *
 * A login has no state on the server. The browser keeps a random cookie, of which state,
 * nonce and PKCE verifier are three different hashes. So any leader can finish a login that
 * another one began.
 */

#include "tc/auth/role.h"
#include "tc/auth/secret.h"

/* In front of each OIDC user's name. No local user's name has a colon. */
#define OIDC_USER_PREFIX "oidc:"

struct oidc_request {
	char state[SECRET_TEXT_LEN + 1];
	char nonce[SECRET_TEXT_LEN + 1];
	char verifier[SECRET_TEXT_LEN + 1];
	/* From the authorization response. Without a code, the request asks for the URL of the
	 * provider's login page. */
	struct bytes code, issuer;
};

struct oidc_result {
	/* OK. E_IO: the provider cannot be used. E_DENIED: it refused the code, or its ID token is
	 * invalid. E_AGAIN: too many requests wait. E_NOMEM. */
	int err;
	struct bytes error; /* for E_IO and E_DENIED; has no secret */
	struct bytes url;   /* of the login page */
	struct bytes user;  /* with OIDC_USER_PREFIX */
	struct bytes subject;
	enum role role; /* ROLE_NONE: the user is in no mapped group */
	size_t groups;  /* how many the provider named */
};

struct oidc_provider {
	void *ctx;
	/* Copies the request. OK, E_AGAIN or E_NOMEM. */
	int (*submit)(void *ctx, uint64_t id,
		      const struct oidc_request *request);

	/* Set by the listener; NULL drops the result. Called once for each accepted request, on
	 * the loop's thread and never from within submit(). */
	void *door;
	void (*done)(void *door, uint64_t id, const struct oidc_result *result);
};

#endif

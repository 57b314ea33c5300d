#ifndef TC_HOST_OIDC_FLOW_H
#define TC_HOST_OIDC_FLOW_H

/*
 * The client side of the authorization code flow with PKCE. Its requests block, so it runs on
 * the worker thread.
 *
 * Nothing is cached: logins are rare, and each one reads the provider's metadata, its keys and
 * the client secret anew. So rotating any of them needs no restart.
 */

#include "base/arena.h"
#include "tc/door/http/oidc.h"
#include "tc/host/oidc/settings.h"
#include "tc/host/transfer.h"

struct oidc_client {
	const struct oidc_config *config;
	const char *redirect_uri;
	struct transfer transfer;
};

/* *result lives in the arena. So do tokens and the client secret: wipe it afterwards. */
void oidc_flow_run(struct oidc_client *client, struct arena *arena,
		   const struct oidc_request *request,
		   struct oidc_result *result);

#endif

#ifndef TC_HOST_OIDC_WORKER_H
#define TC_HOST_OIDC_WORKER_H

/*
 * The thread that talks to the OpenID Connect provider, so that the event loop never waits for
 * it. It serves one request at a time from a bounded queue.
 */

#include "tc/door/http/oidc.h"
#include "tc/host/oidc/settings.h"

struct oidc_worker;

/* `config` is borrowed for the worker's life. It does not contact the provider. OK or E_NOMEM. */
MUST_CHECK int oidc_worker_new(struct oidc_worker **out,
			       const struct oidc_config *config,
			       const char *console_url, const char *version);
/* Aborts the running request and drops the others. NULL is fine. */
void oidc_worker_free(struct oidc_worker *w);

struct oidc_provider *oidc_worker_provider(struct oidc_worker *w);

/* When the descriptor is readable, oidc_worker_collect() delivers the results. */
int oidc_worker_fd(const struct oidc_worker *w);
void oidc_worker_collect(struct oidc_worker *w);

#endif

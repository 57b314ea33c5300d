#ifndef RELAY_NATS_NATS_OPTIONS_H
#define RELAY_NATS_NATS_OPTIONS_H

/* A section [nats://…] as the library's options. */

#include "base/buf.h"
#include "brokers/relay/check.h"

#include <nats/nats.h>

struct cluster_config;

/* All but the password. E_INVALID: *why, and *line of the property at fault, if
 * it is one. */
MUST_CHECK int nats_options_set(natsOptions *o, const struct cluster_config *c,
				int *line, struct buf *why);
/* With a user, password_file has a password; else a token, or the credentials
 * that nsc writes, which the library reads again at each connection. */
MUST_CHECK int nats_options_password(natsOptions *o,
				     const struct cluster_config *c,
				     struct buf *why);

/* A broker_kind's lint() and probe(). */
void nats_lint(const struct cluster_config *c, struct findings *f);
int nats_probe(const struct cluster_config *c, struct buf *why);

#endif

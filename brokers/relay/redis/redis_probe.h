#ifndef RELAY_REDIS_PROBE_H
#define RELAY_REDIS_PROBE_H

/* The part of `treaty-relay --check-config --connect` for a [redis://…] section. */

#include "base/buf.h"

struct cluster_config;

/* Connects as the relay does, loads `script`, and tries each stream without changing
 * any key. On failure, *why. */
MUST_CHECK int redis_probe(const struct cluster_config *c, const char *script,
			   struct buf *why);

#endif

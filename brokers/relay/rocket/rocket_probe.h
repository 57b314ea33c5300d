#ifndef RELAY_ROCKET_PROBE_H
#define RELAY_ROCKET_PROBE_H

/* The part of `treaty-relay --check-config --connect` for a [rocketmq://…] section. */

#include "base/buf.h"

struct cluster_config;

/* Gets each topic's route, compares it with the layout, and connects to its brokers.
 * It sends them nothing, so their ACL is not checked. An error: *why. */
MUST_CHECK int rocket_probe(const struct cluster_config *c, struct buf *why);

#endif

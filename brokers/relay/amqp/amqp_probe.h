#ifndef RELAY_AMQP_PROBE_H
#define RELAY_AMQP_PROBE_H

/* Checks a RabbitMQ section for --check-config and --connect. */

#include "base/buf.h"
#include "brokers/relay/check.h"

struct cluster_config;

/* As a broker_kind's lint() and probe(). */
void rabbit_lint(const struct cluster_config *c, struct findings *f);
int rabbit_probe(const struct cluster_config *c, struct buf *why);

#endif

#ifndef RELAY_KAFKA_OPTIONS_H
#define RELAY_KAFKA_OPTIONS_H

/* A section [kafka://…] as librdkafka's configuration, and the checks of it. */

#include "brokers/kafka/kafka_conf.h"
#include "brokers/relay/check.h"

struct cluster_config;

/* The whole configuration of a producer, with the password. The caller adds its
 * callbacks, and passes it to kafka_producer(). NULL: *why says what is wrong. */
rd_kafka_conf_t *kafka_options(const struct cluster_config *c, struct buf *why);
/* Takes `conf`. NULL: *why says what is wrong. */
rd_kafka_t *kafka_producer(rd_kafka_conf_t *conf, struct buf *why);

/* A broker_kind's check(), lint() and probe(). */
int kafka_check(const struct cluster_config *c, int *line, struct buf *why);
void kafka_lint(const struct cluster_config *c, struct findings *f);
int kafka_probe(const struct cluster_config *c, struct buf *why);

#endif

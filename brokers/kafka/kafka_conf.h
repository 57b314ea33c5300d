#ifndef RELAY_KAFKA_CONF_H
#define RELAY_KAFKA_CONF_H

/*
 * Settings of librdkafka, for whoever talks to Kafka: users may give any but
 * those on which promises rest, and those that have a place of their own.
 */

#include "base/buf.h"
#include "base/log.h"

#include <librdkafka/rdkafka.h>
#include <stdio.h>

struct kafka_own {
	const char *property;
	const char *use; /* instead; NULL: nobody chooses it */
};

/* E_INVALID: *why says what is wrong, without the value, which may be secret. */
MUST_CHECK static inline int kafka_conf_set(rd_kafka_conf_t *conf,
					    const char *name, const char *value,
					    struct buf *why)
{
	char error[512];

	if (rd_kafka_conf_set(conf, name, value, error, sizeof error) ==
	    RD_KAFKA_CONF_OK)
		return OK;
	buf_printf(why, "librdkafka does not take %s: %s", name, error);
	return E_INVALID;
}

/* The same for what a user gives; the value may be missing. */
MUST_CHECK static inline int kafka_conf_choose(rd_kafka_conf_t *conf,
					       const struct kafka_own own[],
					       size_t n, const char *name,
					       const char *value,
					       struct buf *why)
{
	for (size_t i = 0; i < n; i++) {
		if (strcmp(own[i].property, name) != 0)
			continue;
		if (own[i].use)
			buf_printf(why, "%s: use %s", name, own[i].use);
		else
			buf_printf(
				why,
				"%s is not to be chosen: Treaty's promises rest on it",
				name);
		return E_INVALID;
	}
	if (value)
		return kafka_conf_set(conf, name, value, why);
	buf_printf(why, "the property %s has no value", name);
	return E_INVALID;
}

/* Before 2.6.1 librdkafka repeats its own nonce in SCRAM's final message, and Kafka 4
 * answers "invalid credentials". Returns a sentence about that if the installed
 * library is so old and `conf` uses SCRAM; otherwise NULL. */
static inline const char *kafka_scram_hint(const rd_kafka_conf_t *conf)
{
	char mechanism[32] = "";
	size_t size = sizeof mechanism;

	(void)rd_kafka_conf_get(conf, "sasl.mechanism", mechanism, &size);
	if (rd_kafka_version() >= 0x02060100 ||
	    strncmp(mechanism, "SCRAM", 5) != 0)
		return NULL;
	return "SCRAM with Kafka 4 needs librdkafka 2.6.1 or later, and the installed one is older: upgrade it, or use PLAIN over TLS";
}

/* Why the brokers cannot be reached; empty: no reason is known. */
struct kafka_error {
	char text[600];
};

/* From an error callback. */
static inline void kafka_error_keep(struct kafka_error *last, rd_kafka_t *kafka,
				    int error, const char *reason)
{
	const char *hint = error == RD_KAFKA_RESP_ERR__AUTHENTICATION
				   ? kafka_scram_hint(rd_kafka_conf(kafka))
				   : NULL;

	if (error == RD_KAFKA_RESP_ERR__ALL_BROKERS_DOWN && *last->text)
		return; /* it says less than those before it */
	(void)snprintf(last->text, sizeof last->text, "%.400s%s%s", reason,
		       hint ? "; " : "", hint ? hint : "");
}

/* Its levels are those of syslog. */
static inline enum log_level kafka_log_level(int level)
{
	return level <= 4   ? LOG_LEVEL_WARN
	       : level <= 6 ? LOG_LEVEL_INFO
			    : LOG_LEVEL_DEBUG;
}

#endif

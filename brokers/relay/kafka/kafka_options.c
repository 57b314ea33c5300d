#include "brokers/relay/kafka/kafka_options.h"

#include "base/sidecar/address.h"
#include "base/sidecar/secret.h"
#include "brokers/relay/config.h"

#include <inttypes.h>
#include <stdio.h>
#include <strings.h>

#define VALUE_MAX 64 /* of the properties that are read back */

/* ---- settings ---- */

/* What the relay's promises rest on, or a setting of its own says. */
static const struct kafka_own ours[] = {
	{ "bootstrap.servers", "the setting address" },
	{ "metadata.broker.list", "the setting address" },
	{ "sasl.username", "the setting user" },
	{ "sasl.password", "the setting password_file" },
	{ "message.timeout.ms", "the setting timeout" },
	{ "delivery.timeout.ms", "the setting timeout" },
	{ "enable.idempotence", NULL },
	{ "request.required.acks", NULL },
	{ "transactional.id", NULL },
	{ "delivery.report.only.error", NULL }, /* reports are answers */
};

/* Other defaults than the library's; the file may say otherwise. */
static const struct {
	const char *name, *value;
} defaults[] = {
	/* A topic that was refused counts as refused until the library looks
	 * again, else every five minutes: a dead letter would be sent again in
	 * vain. */
	{ "topic.metadata.refresh.interval.ms", "10000" },
	/* So long a topic may take to be known everywhere when it is new. Else
	 * more than a message has, which only says then that it timed out. */
	{ "topic.metadata.propagation.max.ms", "5000" },
	/* It does not look at time-outs while it waits to connect, else up to
	 * ten seconds. */
	{ "reconnect.backoff.max.ms", "1000" },
	/* It would wait 5 ms for more messages. There are no more than treatyd
	 * has under way; what comes meanwhile makes the next batch. */
	{ "linger.ms", "0" },
};

/* Not "random": the events of a key must stay in one partition. */
static int set_partitioner(rd_kafka_conf_t *conf,
			   const struct cluster_config *c, struct buf *why)
{
	static const char *const names[] = { "murmur2_random",    "murmur2",
					     "consistent_random", "consistent",
					     "fnv1a_random",      "fnv1a" };

	for (size_t i = 0; i < ARRAY_LEN(names); i++)
		if (strcmp(c->partitioner, names[i]) == 0)
			return kafka_conf_set(conf, "partitioner", names[i],
					      why);
	buf_printf(
		why,
		"partitioner = %s: must be murmur2_random (Java's), consistent_random (librdkafka's) or fnv1a_random (Sarama's), or one of them without _random",
		c->partitioner);
	return E_INVALID;
}

/* All but the password; *line is that of a wrong property. */
static int configure(rd_kafka_conf_t *conf, const struct cluster_config *c,
		     int *line, struct buf *why)
{
	char timeout[24];
	int rc = OK;

	for (size_t i = 0; i < ARRAY_LEN(defaults) && rc == OK; i++)
		rc = kafka_conf_set(conf, defaults[i].name, defaults[i].value,
				    why);
	if (rc == OK)
		rc = set_partitioner(conf, c, why);
	(void)snprintf(timeout, sizeof timeout, "%" PRIu64, c->timeout_ms);
	for (size_t i = 0; i < c->n_properties && rc == OK; i++) {
		/* It would end the producer whenever Kafka refuses a message. */
		if (strcmp(c->properties[i].name, "enable.gapless.guarantee") ==
		    0)
			continue;
		*line = c->properties[i].line;
		rc = kafka_conf_choose(conf, ours, ARRAY_LEN(ours),
				       c->properties[i].name,
				       c->properties[i].value, why);
	}
	if (rc != OK)
		return rc;
	*line = c->line;
	rc = kafka_conf_set(conf, "bootstrap.servers", c->address, why);
	if (rc == OK)
		rc = kafka_conf_set(conf, "enable.idempotence", "true", why);
	if (rc == OK)
		rc = kafka_conf_set(conf, "acks", "all", why);
	if (rc == OK)
		rc = kafka_conf_set(conf, "message.timeout.ms", timeout, why);
	if (rc == OK && *c->user)
		rc = kafka_conf_set(conf, "sasl.username", c->user, why);
	return rc;
}

int kafka_check(const struct cluster_config *c, int *line, struct buf *why)
{
	rd_kafka_conf_t *conf = rd_kafka_conf_new();
	int rc = configure(conf, c, line, why);

	rd_kafka_conf_destroy(conf);
	return rc;
}

static int set_password(rd_kafka_conf_t *conf, const struct cluster_config *c,
			struct buf *why)
{
	char error[512];
	struct buf secret;
	int rc;

	buf_init(&secret, &mem_heap);
	rc = secret_read_file(c->password_file, &secret, why);
	if (rc == OK &&
	    rd_kafka_conf_set(conf, "sasl.password", buf_text(&secret), error,
			      sizeof error) != RD_KAFKA_CONF_OK) {
		buf_printf(why, "password_file %s: librdkafka does not take it",
			   c->password_file);
		rc = E_INVALID;
	}
	if (secret.data)
		explicit_bzero(secret.data, secret.len);
	buf_fini(&secret);
	return rc;
}

rd_kafka_conf_t *kafka_options(const struct cluster_config *c, struct buf *why)
{
	rd_kafka_conf_t *conf = rd_kafka_conf_new();
	int line, rc = configure(conf, c, &line, why);

	if (rc == OK && *c->password_file)
		rc = set_password(conf, c, why);
	if (rc == OK)
		return conf;
	rd_kafka_conf_destroy(conf);
	return NULL;
}

rd_kafka_t *kafka_producer(rd_kafka_conf_t *conf, struct buf *why)
{
	char error[512];
	rd_kafka_t *kafka =
		rd_kafka_new(RD_KAFKA_PRODUCER, conf, error, sizeof error);

	if (kafka)
		return kafka;
	rd_kafka_conf_destroy(conf);
	buf_printf(why, "librdkafka says: %s", error);
	return NULL;
}

/* ---- what starts, but cannot work ---- */

static const char *value_of(const rd_kafka_conf_t *conf, const char *name,
			    char out[VALUE_MAX])
{
	size_t size = VALUE_MAX;

	if (rd_kafka_conf_get(conf, name, out, &size) != RD_KAFKA_CONF_OK)
		out[0] = '\0';
	return out;
}

static void lint_topics(const struct cluster_config *c, struct findings *f)
{
	static const char legal[] = "abcdefghijklmnopqrstuvwxyz"
				    "ABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789._-";
	static const char *const reserved[] = { ".", "..", "__consumer_offsets",
						"__transaction_state" };

	for (size_t i = 0; i < c->n_topics; i++) {
		const char *topic = c->topics[i];

		if (topic[strspn(topic, legal)])
			finding(f, c->line,
				"topics: Kafka refuses the name %s; it allows letters, digits and ._-",
				topic);
		for (size_t k = 0; k < ARRAY_LEN(reserved); k++)
			if (strcmp(topic, reserved[k]) == 0)
				finding(f, c->line,
					"topics: Kafka reserves the name %s",
					topic);
	}
}

/* librdkafka takes [PROTOCOL://]host[:port], and skips anything else. */
static bool is_broker(const char *text, size_t len, const char *protocol)
{
	size_t skip = strlen(protocol);
	char one[sizeof(struct address) + 16];
	const char *rest = one;
	struct address a;
	bool port;

	if (len > skip + 3 && strncasecmp(text, protocol, skip) == 0 &&
	    strncmp(text + skip, "://", 3) == 0) {
		text += skip + 3;
		len -= skip + 3;
	}
	port = memchr(text, ':', len) && text[len - 1] != ']';
	(void)snprintf(one, sizeof one, "%.*s%s", (int)len, text,
		       port ? "" : ":9092");
	return address_read(&a, &rest) && *rest == '\0';
}

static void lint_address(const struct cluster_config *c, const char *protocol,
			 struct findings *f)
{
	const char *at = c->address + strspn(c->address, ", ");
	bool good = *at != '\0';

	while (good && *at) {
		size_t len = strcspn(at, ", ");

		good = is_broker(at, len, protocol);
		at += len + strspn(at + len, ", ");
	}
	if (!good)
		finding(f, c->line,
			"address = %s: must be host:port, separated by commas; security.protocol chooses TLS and SASL",
			c->address);
}

static void lint_login(const struct cluster_config *c,
		       const rd_kafka_conf_t *conf, const char *protocol,
		       struct findings *f)
{
	bool credentials = *c->user || *c->password_file;
	char mechanism[VALUE_MAX], value[VALUE_MAX];

	(void)value_of(conf, "sasl.mechanism", mechanism);
	if (!strstr(protocol, "sasl")) {
		if (credentials)
			finding(f, c->line,
				"user and password_file are not used; set security.protocol = SASL_SSL or SASL_PLAINTEXT");
		return;
	}
	if (credentials && strcmp(mechanism, "PLAIN") != 0 &&
	    strncmp(mechanism, "SCRAM", 5) != 0)
		finding(f, c->line,
			"user and password_file are not used with %s; set sasl.mechanism = SCRAM-SHA-512, SCRAM-SHA-256 or PLAIN",
			mechanism);
	if (strcmp(mechanism, "OAUTHBEARER") == 0 &&
	    strcmp(value_of(conf, "sasl.oauthbearer.method", value), "oidc") !=
		    0 &&
	    strcmp(value_of(conf, "enable.sasl.oauthbearer.unsecure.jwt",
			    value),
		   "true") != 0)
		finding(f, c->line,
			"OAUTHBEARER has no source of tokens; set sasl.oauthbearer.method = oidc");
	if (kafka_scram_hint(conf))
		finding_warn(f, c->line, kafka_scram_hint(conf));
}

static void lint_properties(const struct cluster_config *c,
			    const char *protocol, struct findings *f)
{
	for (size_t i = 0; i < c->n_properties; i++) {
		const struct property *p = &c->properties[i];

		if ((strncmp(p->name, "ssl.", 4) == 0 &&
		     !strstr(protocol, "ssl")) ||
		    (strncmp(p->name, "sasl.", 5) == 0 &&
		     !strstr(protocol, "sasl")))
			finding(f, p->line,
				"%s has no effect with security.protocol = %s",
				p->name, protocol);
		if (strcmp(p->name, "api.version.request") == 0 &&
		    strcasecmp(p->value, "false") == 0)
			finding(f, p->line,
				"api.version.request = false: an idempotent producer needs the broker's versions");
		if (strcmp(p->name, "test.mock.num.brokers") == 0)
			finding(f, p->line,
				"test.mock.num.brokers: no event would reach Kafka");
		if (strcmp(p->name, "topic.partitioner") != 0)
			continue;
		if (strcmp(p->value, "random") == 0)
			finding(f, p->line,
				"topic.partitioner = random breaks the order by key; use the setting partitioner");
		else if (strcmp(p->value, c->partitioner) != 0 &&
			 strcmp(c->partitioner, KAFKA_PARTITIONER) != 0)
			finding(f, p->line,
				"topic.partitioner overrides the setting partitioner; remove it");
	}
}

static void log_nothing(const rd_kafka_t *kafka, int level,
			const char *facility, const char *text)
{
	(void)kafka;
	(void)level;
	(void)facility;
	(void)text;
}

/* Certificates, mechanisms and conflicts are looked at only when a producer is
 * made. Without an address it connects to no broker. */
static void try_producer(const struct cluster_config *c, rd_kafka_conf_t *conf,
			 struct findings *f)
{
	rd_kafka_t *kafka;
	struct buf why;

	buf_init(&why, &mem_heap);
	rd_kafka_conf_set_log_cb(conf, log_nothing);
	(void)rd_kafka_conf_set(conf, "bootstrap.servers", "", NULL, 0);
	kafka = kafka_producer(conf, &why);
	if (kafka)
		rd_kafka_destroy(kafka);
	else
		finding(f, c->line, "%s", buf_text(&why));
	buf_fini(&why);
}

void kafka_lint(const struct cluster_config *c, struct findings *f)
{
	char protocol[VALUE_MAX];
	rd_kafka_conf_t *conf;
	struct buf why;

	lint_topics(c, f);
	buf_init(&why, &mem_heap);
	conf = kafka_options(c, &why);
	buf_fini(&why);
	if (!conf)
		return; /* the password_file, which is reported for every broker */
	(void)value_of(conf, "security.protocol", protocol);
	lint_address(c, protocol, f);
	lint_login(c, conf, protocol, f);
	lint_properties(c, protocol, f);
	try_producer(c, conf, f);
}

/* ---- what the brokers say ---- */

static void keep_error(rd_kafka_t *kafka, int error, const char *reason,
		       void *ctx)
{
	kafka_error_keep(ctx, kafka, error, reason);
}

/* Asks the leader of the first partition, so a wrong advertised listener shows. */
static rd_kafka_resp_err_t probe_topic(rd_kafka_t *kafka,
				       const rd_kafka_metadata_t *all,
				       const char *topic, int timeout_ms)
{
	int64_t low, high;

	for (int i = 0; i < all->topic_cnt; i++)
		if (strcmp(all->topics[i].topic, topic) == 0)
			return rd_kafka_query_watermark_offsets(
				kafka, topic, 0, &low, &high, timeout_ms);
	return RD_KAFKA_RESP_ERR_UNKNOWN_TOPIC_OR_PART;
}

static rd_kafka_resp_err_t probe_topics(rd_kafka_t *kafka,
					const struct cluster_config *c,
					struct buf *why)
{
	const rd_kafka_metadata_t *all;
	/* A request for named topics could create them. */
	rd_kafka_resp_err_t error =
		rd_kafka_metadata(kafka, 1, NULL, &all, (int)c->timeout_ms);

	if (error)
		return error;
	for (size_t i = 0; i < c->n_topics && !error; i++) {
		error = probe_topic(kafka, all, c->topics[i],
				    (int)c->timeout_ms);
		if (error)
			buf_printf(why, "topic %s: ", c->topics[i]);
	}
	rd_kafka_metadata_destroy(all);
	return error;
}

int kafka_probe(const struct cluster_config *c, struct buf *why)
{
	rd_kafka_conf_t *conf = kafka_options(c, why);
	struct kafka_error last = { "" };
	rd_kafka_resp_err_t error;
	rd_kafka_t *kafka;

	if (!conf)
		return E_INVALID;
	rd_kafka_conf_set_opaque(conf, &last);
	rd_kafka_conf_set_error_cb(conf, keep_error);
	rd_kafka_conf_set_log_cb(conf, log_nothing);
	kafka = kafka_producer(conf, why);
	if (!kafka)
		return E_INVALID;
	error = probe_topics(kafka, c, why);
	(void)rd_kafka_poll(kafka, 0);
	rd_kafka_destroy(kafka);
	if (error == RD_KAFKA_RESP_ERR_UNKNOWN_TOPIC_OR_PART)
		buf_put_text(why,
			     "it does not exist, or this user may not see it");
	else if (error)
		buf_put_text(why,
			     *last.text ? last.text : rd_kafka_err2str(error));
	return error ? E_IO : OK;
}

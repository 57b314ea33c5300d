#include "relay/setting.h"

#include "relay/config.h"

#define HEAD(member)    SETTING_AT(struct relay_config, member)
#define CLUSTER(member) SETTING_AT(struct cluster_config, member)

/* clang-format off */
const struct relay_setting head_settings[] = {
	{ "tcp://127.0.0.1:7090", NULL,
	  { "address", NULL, SET_TEXT, HEAD(address), 0, 0, false,
	  "Where treatyd listens for agents; several, separated by commas, are tried in\n"
	  "turn." } },
	{ "relay", NULL,
	  { "application", NULL, SET_TEXT, HEAD(application), 0, 0, false,
	  "The name by which treatyd knows the relay." } },
	{ "", NULL,
	  { "key_file", NULL, SET_TEXT, HEAD(key_file), 0, 0, false,
	  "The application's key (treaty key create --out), if treatyd wants one." } },
	{ "info", NULL,
	  { "log_level", NULL, SET_LEVEL, HEAD(log_level), 0, 0, false,
	  "debug, info, warn, error or off." } },
	{ "1min", NULL,
	  { "status_every", NULL, SET_TIME, HEAD(status_every_ms), SECOND, DAY, false,
	  "How often the log says what was delivered." } },
	{ "", NULL,
	  { "metrics_listen", NULL, SET_TEXT, HEAD(metrics_listen), 0, 0, false,
	  "host:port for GET /metrics, in Prometheus' format; empty: none. Whoever reaches\n"
	  "it may read it." } },
};
const size_t n_head_settings = ARRAY_LEN(head_settings);

const struct relay_setting cluster_settings[] = {
	{ NULL, NULL,
	  { "address", NULL, SET_TEXT, CLUSTER(address), 0, 0, false,
	  "Redis: host:port, or the path of a socket. Others: host:port of some brokers,\n"
	  "separated by commas." } },
	{ NULL, NULL,
	  { "topics", NULL, SET_WORDS, CLUSTER(words), 0, 0, false,
	  "The streams, topics or subjects that may be sent to, separated by blanks, on as\n"
	  "many lines as needed; for RabbitMQ queues, and EXCHANGE/KEY. Messages to others\n"
	  "wait until a relay lists them." } },
	{ "", NULL,
	  { "user", NULL, SET_TEXT, CLUSTER(user), 0, 0, false,
	  "Of the broker; empty: its default user, or none." } },
	{ "", NULL,
	  { "password_file", NULL, SET_TEXT, CLUSTER(password_file), 0, 0, false,
	  "A file whose first line is the password; only its owner may read it. NATS, without\n"
	  "a user: a token, or a file of credentials." } },
	{ "20s", NULL,
	  { "timeout", NULL, SET_TIME, CLUSTER(timeout_ms), 100, HOUR, false,
	  "How long the broker may take to acknowledge a message. Less than treatyd's\n"
	  "command_timeout, which would deliver it again meanwhile." } },
	{ "no", NULL,
	  { "cloudevents", NULL, SET_YES_NO, CLUSTER(cloudevents), 0, 1, false,
	  "yes: each message is a CloudEvent (structured mode, JSON), with the sender's\n"
	  "headers ce-type, ce-subject and so on as its attributes." } },
	{ "/", "amqp",
	  { "vhost", NULL, SET_TEXT, CLUSTER(vhost), 0, 0, false,
	  "The virtual host of RabbitMQ." } },
	{ "1h", "redis",
	  { "dedup_keep", NULL, SET_TIME, CLUSTER(dedup_keep_ms), SECOND, 365 * DAY, false,
	  "How long Redis remembers what it has got, so that a delivery that is repeated\n"
	  "makes no second entry. Takes about 200 bytes for each message meanwhile." } },
	{ "0", "redis",
	  { "database", NULL, SET_NUMBER, CLUSTER(database), 0, 1000000, false,
	  "The number of the database." } },
};
const size_t n_cluster_settings = ARRAY_LEN(cluster_settings);
/* clang-format on */

const struct relay_setting *relay_setting_find(const struct relay_setting *all,
					       size_t n, const char *name)
{
	for (size_t i = 0; i < n; i++)
		if (strcmp(all[i].s.name, name) == 0)
			return &all[i];
	return NULL;
}

static void print_all(struct buf *out, const struct relay_setting *all,
		      size_t n, const char *scheme, const char *mark)
{
	for (size_t i = 0; i < n; i++) {
		const struct relay_setting *s = &all[i];

		if (s->scheme && scheme && strcmp(s->scheme, scheme) != 0)
			continue;
		buf_put_char(out, '\n');
		setting_print_help(out, &s->s);
		buf_printf(out, "%s%s = %s\n", mark, s->s.name,
			   s->value ? s->value : "");
	}
}

void relay_settings_print(struct buf *out)
{
	buf_put_text(
		out,
		"# treaty-relay: what Treaty's messages reach in brokers; see treaty-relay(8).\n"
		"# SIGHUP reads this file again.\n");
	print_all(out, head_settings, n_head_settings, NULL, "");
	buf_put_text(
		out,
		"\n# A section is one cluster. Messages go to redis://cache/STREAM,\n"
		"# kafka://prod/TOPIC, nats://hub/SUBJECT, amqp://shop/QUEUE and\n"
		"# amqp://shop/EXCHANGE/KEY, and wait if that is not listed.\n#\n"
		"# [redis://cache]\n");
	print_all(out, cluster_settings, n_cluster_settings, "redis", "# ");
	buf_put_text(
		out,
		"\n# [kafka://prod] has address, topics, user, password_file and timeout, too, and\n"
		"# any property of librdkafka whose name has a dot, e.g.\n"
		"#\n# security.protocol = SASL_SSL\n# sasl.mechanism = SCRAM-SHA-512\n"
		"\n# [nats://hub] has the same settings. With tls://host:port, or one of tls.ca_file,\n"
		"# tls.cert_file and tls.key_file, nothing is sent without TLS.\n"
		"\n# [amqp://shop] has them, too, and:\n"
		"#\n# vhost = /\n#\n"
		"# With tls.ca_file, or tls.verify = none, nothing is sent without TLS.\n");
}

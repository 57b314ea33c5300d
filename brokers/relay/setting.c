#include "brokers/relay/setting.h"

#include "brokers/relay/config.h"

#define HEAD(member)    SETTING_AT(struct relay_config, member)
#define CLUSTER(member) SETTING_AT(struct cluster_config, member)

/* clang-format off */
const struct relay_setting head_settings[] = {
	{ "tcp://127.0.0.1:7090", NULL,
	  { "address", NULL, SET_TEXT, HEAD(address), 0, 0, false,
	  "The coordinator's agent listener. Several comma-separated addresses are tried\n"
	  "in order." } },
	{ "relay", NULL,
	  { "application", NULL, SET_TEXT, HEAD(application), 0, 0, false,
	  "The relay's application name." } },
	{ "", NULL,
	  { "key_file", NULL, SET_TEXT, HEAD(key_file), 0, 0, false,
	  "The application's key (treaty key create --out), if treatyd requires one." } },
	{ "", NULL,
	  { "coordinator_ca_file", NULL, SET_TEXT, HEAD(coordinator_ca_file), 0, 0, false,
	  "For tls:// addresses: the CA certificates (PEM) that verify treatyd. Default:\n"
	  "$TREATY_TLS_CA_FILE, or the system's." } },
	{ "", NULL,
	  { "coordinator_cert_file", NULL, SET_TEXT, HEAD(coordinator_cert_file), 0, 0, false,
	  "A client certificate (PEM), if treatyd asks for one. Default: $TREATY_TLS_CERT_FILE." } },
	{ "", NULL,
	  { "coordinator_key_file", NULL, SET_TEXT, HEAD(coordinator_key_file), 0, 0, false,
	  "The private key of that certificate. Default: $TREATY_TLS_KEY_FILE." } },
	{ "info", NULL,
	  { "log_level", NULL, SET_LEVEL, HEAD(log_level), 0, 0, false,
	  "debug, info, warn, error or off." } },
	{ "1min", NULL,
	  { "status_every", NULL, SET_TIME, HEAD(status_every_ms), SECOND, DAY, false,
	  "The interval at which delivery counters are logged." } },
	{ "", NULL,
	  { "metrics_listen", NULL, SET_TEXT, HEAD(metrics_listen), 0, 0, false,
	  "The host:port that serves GET /metrics for Prometheus, without authentication.\n"
	  "Off if empty." } },
};
const size_t n_head_settings = ARRAY_LEN(head_settings);

const struct relay_setting cluster_settings[] = {
	{ NULL, NULL,
	  { "address", NULL, SET_TEXT, CLUSTER(address), 0, 0, false,
	  "A comma-separated list of host:port. For Redis: one server or the path of its\n"
	  "Unix socket, nodes of a cluster, or the Sentinels." } },
	{ NULL, NULL,
	  { "topics", NULL, SET_WORDS, CLUSTER(words), 0, 0, false,
	  "The streams, topics or subjects to serve, separated by spaces, on one or more\n"
	  "lines. For RabbitMQ, QUEUE or EXCHANGE/KEY. Messages to unlisted targets wait." } },
	{ "", NULL,
	  { "user", NULL, SET_TEXT, CLUSTER(user), 0, 0, false,
	  "The user name at the broker. If empty, the broker's default user, if any." } },
	{ "", NULL,
	  { "password_file", NULL, SET_TEXT, CLUSTER(password_file), 0, 0, false,
	  "A file, readable only by its owner, whose first line is the password. For NATS\n"
	  "without a user, a token or a credentials file." } },
	{ "20s", NULL,
	  { "timeout", NULL, SET_TIME, CLUSTER(timeout_ms), 100, HOUR, false,
	  "How long to wait for the broker's acknowledgement. Keep it below treatyd's\n"
	  "command_timeout, after which the message is redelivered." } },
	{ "no", NULL,
	  { "cloudevents", NULL, SET_YES_NO, CLUSTER(cloudevents), 0, 1, false,
	  "Publish each message as a structured-mode CloudEvent in JSON. The sender's\n"
	  "ce- headers become its attributes." } },
	{ KAFKA_PARTITIONER, "kafka",
	  { "partitioner", NULL, SET_TEXT, CLUSTER(partitioner), 0, 0, false,
	  "How a key chooses its Kafka partition: murmur2_random as Java's producer does,\n"
	  "consistent_random as librdkafka does, or fnv1a_random as Sarama does." } },
	{ "/", "amqp",
	  { "vhost", NULL, SET_TEXT, CLUSTER(vhost), 0, 0, false,
	  "The virtual host of RabbitMQ." } },
	{ "1h", "redis",
	  { "dedup_keep", NULL, SET_TIME, CLUSTER(dedup_keep_ms), SECOND, 365 * DAY, false,
	  "How long Redis keeps delivery ids to suppress duplicates, at about 200 bytes\n"
	  "each." } },
	{ "0", "redis",
	  { "database", NULL, SET_NUMBER, CLUSTER(database), 0, 1000000, false,
	  "The Redis database number." } },
	{ "0", "redis",
	  { "wait_replicas", NULL, SET_NUMBER, CLUSTER(wait_replicas), 0, 64, false,
	  "How many Redis replicas must acknowledge a write (WAIT) before it counts." } },
	{ "no", "redis nats amqp",
	  { "weak_durability", NULL, SET_YES_NO, CLUSTER(weak_durability), 0, 1, false,
	  "Accept a broker whose restart may lose delivered events: a Redis without appendonly,\n"
	  "a JetStream stream in memory, or a RabbitMQ queue that is not known to be durable.\n"
	  "Otherwise its events are held." } },
	{ "", "amqp",
	  { "bound_queues", NULL, SET_WORDS, CLUSTER(bound_queues), 0, 0, false,
	  "The queues, separated by spaces, to which the exchanges in topics route. Events for\n"
	  "an exchange are held unless this lists a queue, and each is durable." } },
	{ "", "redis",
	  { "barrier_tags", NULL, SET_WORDS, CLUSTER(barrier_tags), 0, 0, false,
	  "The hash tags, separated by spaces, of barriers in this Redis. The relay answers\n"
	  "check-backs for each as producer:redis://NAME/TAG, and for the tag NAME as\n"
	  "producer:redis://NAME. If empty, it answers none; otherwise topics is optional." } },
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

/* No scheme is a part of another. */
bool relay_setting_applies(const struct relay_setting *s, const char *scheme)
{
	return !s->schemes || strstr(s->schemes, scheme);
}

static void print_all(struct buf *out, const struct relay_setting *all,
		      size_t n, const char *scheme, const char *mark)
{
	for (size_t i = 0; i < n; i++) {
		const struct relay_setting *s = &all[i];

		if (scheme && !relay_setting_applies(s, scheme))
			continue;
		buf_put_char(out, '\n');
		setting_print_help(out, &s->s);
		buf_printf(out, "%s%s = %s\n", mark, s->s.name,
			   s->value ? s->value : "");
	}
}

void relay_settings_print(struct buf *out)
{
	buf_put_text(out,
		     "# Configuration of treaty-relay; see treaty-relay(8).\n"
		     "# SIGHUP reloads this file.\n");
	print_all(out, head_settings, n_head_settings, NULL, "");
	buf_put_text(
		out,
		"\n# Each section is one broker cluster. Targets have the form redis://cache/STREAM,\n"
		"# kafka://prod/TOPIC, nats://hub/SUBJECT, amqp://shop/QUEUE or\n"
		"# amqp://shop/EXCHANGE/KEY.\n#\n"
		"# [redis://cache]\n");
	print_all(out, cluster_settings, n_cluster_settings, "redis", "# ");
	buf_put_text(
		out,
		"\n# With sentinel.master = NAME, address lists the Sentinels; sentinel.user and\n"
		"# sentinel.password_file log in to them. With rediss://host:port, or any of\n"
		"# tls.ca_file, tls.cert_file, tls.key_file and tls.server_name, TLS is mandatory.\n"
		"\n# [kafka://prod] also takes address, topics, user, password_file and timeout, and\n"
		"# any librdkafka property whose name contains a dot. The partitioner below puts a\n"
		"# key where Java's producer and Kafka Streams put it; the default, consistent_random,\n"
		"# is librdkafka's.\n"
		"#\n# partitioner = murmur2_random\n# security.protocol = SASL_SSL\n# sasl.mechanism = SCRAM-SHA-512\n"
		"\n# [nats://hub] takes the same settings, and weak_durability. With tls://host:port,\n"
		"# or any of tls.ca_file, tls.cert_file and tls.key_file, TLS is mandatory.\n"
		"\n# [amqp://shop] takes the same settings, weak_durability, and these. bound_queues\n"
		"# lists the queues behind the exchanges in topics.\n"
		"#\n# vhost = /\n# bound_queues = \n#\n"
		"# With tls.ca_file, or tls.verify = none, TLS is mandatory.\n"
		"\n# [rocketmq://mq] takes the same settings; address lists the name servers. For a\n"
		"# topic on several brokers, fix the queues over which keys are spread:\n"
		"#\n# queues.orders = broker-a:8,broker-b:8\n");
}

#include "tests/fakes/asserts.h"
#include "tests/fakes/free_port.h"
#include "tests/live/support/relay_world.h"
#include "tests/live/support/servers.h"

#include <librdkafka/rdkafka.h>
#include <setjmp.h>
#include <signal.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/stat.h>

#include <cmocka.h>

/*
 * Messages into Kafka topics, with a real treatyd, broker and treaty-relay, each
 * of which is killed in the middle: every message that was submitted is in the
 * topic, those of a key in their order, and nothing else is. What is there twice
 * has one treaty-id.
 */

#define PARTITIONS 3
#define LARGE      20000 /* max.message.bytes */
#define IN_FLIGHT  64    /* of a coordinator's deliveries to a relay */
#define NUMBERS    20000

struct world {
	struct relay_world relay;
	struct proc broker;
	int port, controller;
	char dir[160], address[40], section[700];
	rd_kafka_t *client;
	char *ids[NUMBERS]; /* of the messages that came, by their number */
};

static const char *section(struct world *w, const char *topics)
{
	live_print(w->section, sizeof w->section,
		   "[kafka://prod]\naddress = %s\ntopics = %s\n", w->address,
		   topics);
	return w->section;
}

/* ---- a client of the test's own ---- */

static void set(rd_kafka_conf_t *conf, const char *name, const char *value)
{
	char error[256];

	assert_int_equal(
		rd_kafka_conf_set(conf, name, value, error, sizeof error),
		RD_KAFKA_CONF_OK);
}

static rd_kafka_t *connect_client(const struct world *w)
{
	rd_kafka_conf_t *conf = rd_kafka_conf_new();
	char error[256];
	rd_kafka_t *k;

	set(conf, "bootstrap.servers", w->address);
	set(conf, "group.id", "test");
	set(conf, "enable.partition.eof", "true");
	set(conf, "reconnect.backoff.max.ms", "500");
	set(conf, "log_level", "0");
	k = rd_kafka_new(RD_KAFKA_CONSUMER, conf, error, sizeof error);
	assert_non_null(k);
	return k;
}

static void make_topic(const struct world *w, const char *name)
{
	rd_kafka_queue_t *answers = rd_kafka_queue_new(w->client);
	rd_kafka_NewTopic_t *t =
		rd_kafka_NewTopic_new(name, PARTITIONS, 1, NULL, 0);
	const rd_kafka_topic_result_t **results;
	rd_kafka_event_t *answer;
	char large[16];
	size_t n;

	live_print(large, sizeof large, "%d", LARGE);
	assert_int_equal(
		rd_kafka_NewTopic_set_config(t, "max.message.bytes", large), 0);
	rd_kafka_CreateTopics(w->client, &t, 1, NULL, answers);
	answer = rd_kafka_queue_poll(answers, PATIENCE_MS);
	assert_non_null(answer);
	assert_int_equal(rd_kafka_event_error(answer), 0);
	results = rd_kafka_CreateTopics_result_topics(
		rd_kafka_event_CreateTopics_result(answer), &n);
	assert_int_equal(n, 1);
	assert_int_equal(rd_kafka_topic_result_error(results[0]), 0);
	rd_kafka_event_destroy(answer);
	rd_kafka_NewTopic_destroy(t);
	rd_kafka_queue_destroy(answers);
}

/* -1: the broker does not say. */
static long long length(const struct world *w, const char *topic)
{
	long long n = 0;

	for (int i = 0; i < PARTITIONS; i++) {
		int64_t low, high;

		if (rd_kafka_query_watermark_offsets(w->client, topic, i, &low,
						     &high, 1000) != 0)
			return -1;
		n += high;
	}
	return n;
}

static int up(void **state)
{
	struct world *w = calloc(1, sizeof *w);

	assert_non_null(w);
	assert_int_equal(servers_start(&servers, 0), 0);
	w->port = free_port();
	w->controller = free_port();
	live_print(w->dir, sizeof w->dir, "%s/kafka", servers.dir);
	live_print(w->address, sizeof w->address, "127.0.0.1:%d", w->port);
	kafka_start(&w->broker, w->dir, w->port, w->controller);
	w->client = connect_client(w);
	make_topic(w, "orders");
	w->relay.to = "kafka://prod/orders";
	relay_world_up(&w->relay, section(w, "orders"));
	*state = w;
	return 0;
}

static int down(void **state)
{
	struct world *w = *state;

	relay_world_down(&w->relay);
	rd_kafka_destroy(w->client);
	proc_kill(&w->broker);
	servers_stop(&servers);
	for (size_t i = 0; i < NUMBERS; i++)
		free(w->ids[i]);
	free(w);
	return 0;
}

/* ---- many of them, while everything dies ---- */

static long long arrived(void *ctx)
{
	return length(ctx, "orders");
}

static void crash(void *ctx)
{
	struct world *w = ctx;

	proc_kill(&w->broker);
	kafka_start(&w->broker, w->dir, w->port, w->controller);
}

/* Gives whether it is there again. */
static bool look_at(struct world *w, const rd_kafka_message_t *m)
{
	rd_kafka_headers_t *headers;
	char payload[100];
	const void *id;
	size_t len;
	long n;

	live_print(payload, sizeof payload, "%.*s", (int)m->len,
		   (const char *)m->payload);
	n = strtol(payload + strlen("{\"n\":"), NULL, 10);
	assert_in_range(n, 0, NUMBERS - 1);
	assert_int_equal(rd_kafka_message_headers(m, &headers), 0);
	assert_int_equal(
		rd_kafka_header_get_last(headers, "treaty-id", &id, &len), 0);
	if (relay_world_saw(&w->relay, payload) == 0) {
		w->ids[n] = strndup(id, len);
		return false;
	}
	assert_int_equal(strlen(w->ids[n]), len);
	assert_memory_equal(w->ids[n], id, len);
	return true;
}

static void test_each_message_arrives_whoever_dies(void **state)
{
	rd_kafka_topic_partition_list_t *all =
		rd_kafka_topic_partition_list_new(PARTITIONS);
	struct world *w = *state;
	int ends = 0, twice = 0;

	relay_world_crowd(&w->relay,
			  &(struct relay_broker){ arrived, crash, w, NULL });
	for (int i = 0; i < PARTITIONS; i++)
		rd_kafka_topic_partition_list_add(all, "orders", i)->offset =
			RD_KAFKA_OFFSET_BEGINNING;
	assert_int_equal(rd_kafka_assign(w->client, all), 0);
	rd_kafka_topic_partition_list_destroy(all);
	while (ends < PARTITIONS) {
		rd_kafka_message_t *m =
			rd_kafka_consumer_poll(w->client, PATIENCE_MS);

		assert_non_null(m);
		if (m->err == RD_KAFKA_RESP_ERR__PARTITION_EOF)
			ends++;
		else
			assert_int_equal(m->err, 0);
		if (m->err == 0)
			twice += look_at(w, m);
		rd_kafka_message_destroy(m);
	}
	assert_int_equal(relay_world_missing(&w->relay), 0);
	print_message("%d of %d are there again\n", twice, RELAY_CROWD);
	/* What both relays had under way at each of the eight disturbances, at
	 * most. */
	assert_in_range(twice, 0, 8 * 2 * IN_FLIGHT);
}

/* ---- one at a time ---- */

/* Waits until the broker says: it may have started just now. */
static long long count(const struct world *w, const char *topic)
{
	uint64_t end = live_now_ms() + PATIENCE_MS;
	long long n;

	while ((n = length(w, topic)) < 0 && live_now_ms() < end)
		live_nap(50);
	assert_true(n >= 0);
	return n;
}

static void test_a_topic_that_is_not_there_is_waited_for(void **state)
{
	char xid[TREATY_XID_MAX + 1];
	struct world *w = *state;

	relay_world_reload(&w->relay, section(w, "orders bills"),
			   "was read again");
	relay_world_send(&w->relay, "kafka://prod/bills", xid);
	assert_true(relay_world_tells(&w->relay, xid, "nknown topic"));
	make_topic(w, "bills");
	assert_int_equal(live_settled(w->relay.t, xid),
			 TREATY_STATUS_COMMITTED);
	assert_int_equal(count(w, "bills"), 1);
}

static void test_what_is_too_large_is_a_dead_letter(void **state)
{
	static char payload[LARGE + 3];
	const struct treaty_msg_delivery d = { .size = sizeof d,
					       .to = "kafka://prod/orders",
					       .payload = payload };
	char xid[TREATY_XID_MAX + 1];
	struct world *w = *state;
	long long before = count(w, "orders");

	memset(payload, '1', LARGE);
	payload[0] = payload[LARGE] = '"';
	assert_int_equal(treaty_msg_publish(w->relay.t, "large", &d, xid),
			 TREATY_OK);
	assert_int_equal(live_settled(w->relay.t, xid),
			 TREATY_STATUS_COMMIT_FAILED);
	assert_true(relay_world_tells(&w->relay, xid, "size too large"));
	relay_world_send(&w->relay, w->relay.to, xid);
	assert_int_equal(live_settled(w->relay.t, xid),
			 TREATY_STATUS_COMMITTED);
	assert_int_equal(count(w, "orders"), before + 1);
}

/* What it had read it does when it thaws; until then each attempt adds one. */
static void test_a_frozen_broker_gets_it_when_it_thaws(void **state)
{
	char xid[TREATY_XID_MAX + 1];
	struct world *w = *state;
	long long before = count(w, "orders");

	relay_world_reload(&w->relay, section(w, "orders\ntimeout = 3s"),
			   "was read again");
	relay_world_send(&w->relay, w->relay.to, xid);
	assert_int_equal(live_settled(w->relay.t, xid),
			 TREATY_STATUS_COMMITTED);
	proc_freeze(&w->broker);
	relay_world_send(&w->relay, w->relay.to, xid);
	assert_true(relay_world_tells(&w->relay, xid, "imed out"));
	assert_int_equal(kill(w->broker.pid, SIGCONT), 0);
	assert_int_equal(live_settled(w->relay.t, xid),
			 TREATY_STATUS_COMMITTED);
	assert_true(count(w, "orders") >= before + 2);
}

/* Kafka ends when it cannot write. */
static void test_a_full_disk_is_waited_for(void **state)
{
	char xid[TREATY_XID_MAX + 1];
	struct world *w = *state;
	long long before = count(w, "orders");

	proc_disk_full(&w->broker, true);
	relay_world_send(&w->relay, w->relay.to, xid);
	assert_true(relay_world_tells(&w->relay, xid, "not acknowledged"));
	crash(w);
	assert_int_equal(live_settled(w->relay.t, xid),
			 TREATY_STATUS_COMMITTED);
	assert_true(count(w, "orders") >= before + 1);
}

static void write_file(const char *path, const char *how, const char *fmt, ...)
	PRINTF_LIKE(3, 4);
static void write_file(const char *path, const char *how, const char *fmt, ...)
{
	FILE *f = fopen(path, how);
	va_list args;

	assert_non_null(f);
	va_start(args, fmt);
	(void)vfprintf(f, fmt, args);
	va_end(args);
	assert_int_equal(fclose(f), 0);
	assert_int_equal(chmod(path, 0600), 0);
}

/* One more listener, with TLS, for a user with a password. */
static void secure(struct world *w, int port)
{
	char path[200], order[900];

	live_print(order, sizeof order,
		   "cd %s && openssl req -x509 -newkey rsa:2048 -nodes -days 2"
		   " -subj /CN=kafka -addext subjectAltName=IP:127.0.0.1"
		   " -keyout key.pem -out cert.pem 2>openssl.log &&"
		   " cat key.pem cert.pem >both.pem",
		   w->dir);
	assert_int_equal(system(order), 0);
	live_print(path, sizeof path, "%s/server.properties", w->dir);
	write_file(path, "ae",
		   "listeners=PLAINTEXT://127.0.0.1:%d,SASL_SSL://127.0.0.1:%d,"
		   "CONTROLLER://127.0.0.1:%d\n"
		   "listener.security.protocol.map=PLAINTEXT:PLAINTEXT,"
		   "SASL_SSL:SASL_SSL,CONTROLLER:PLAINTEXT\n"
		   "ssl.keystore.type=PEM\n"
		   "ssl.keystore.location=%s/both.pem\n"
		   "sasl.enabled.mechanisms=PLAIN\n"
		   "listener.name.sasl_ssl.plain.sasl.jaas.config="
		   "org.apache.kafka.common.security.plain.PlainLoginModule "
		   "required user_shop=\"secret\";\n",
		   w->port, port, w->controller, w->dir);
	crash(w);
}

static void test_tls_and_a_password_that_can_be_mended(void **state)
{
	char xid[TREATY_XID_MAX + 1], password[200], topics[400];
	struct world *w = *state;
	long long before = count(w, "orders");
	const int port = free_port();

	secure(w, port);
	live_print(w->address, sizeof w->address, "127.0.0.1:%d", port);
	live_print(password, sizeof password, "%s/password", w->dir);
	write_file(password, "we", "wrong\n");
	live_print(topics, sizeof topics,
		   "orders\ntimeout = 3s\nuser = shop\npassword_file = %s\n"
		   "security.protocol = SASL_SSL\nsasl.mechanism = PLAIN\n"
		   "ssl.ca.location = %s/cert.pem",
		   password, w->dir);
	relay_world_reload(&w->relay, section(w, topics),
			   "uthentication failed");
	relay_world_send(&w->relay, w->relay.to, xid);
	assert_true(relay_world_tells(&w->relay, xid, "uthentication failed"));
	write_file(password, "we", "secret\n");
	relay_world_reload(&w->relay, section(w, topics), "was read again");
	assert_int_equal(live_settled(w->relay.t, xid),
			 TREATY_STATUS_COMMITTED);
	assert_int_equal(count(w, "orders"), before + 1);
}

/* One message, so that its deliveries reach the relay together and share batches. */
static void test_one_refused_event_makes_one_dead_letter(void **state)
{
	const struct treaty_msg_options o = { .size = sizeof o, .name = "n" };
	static const char payload[2 * LARGE];
	struct world *w = *state;
	struct treaty_msg *m;

	make_topic(w, "batches");
	relay_world_reload(&w->relay,
			   section(w, "orders batches\nlinger.ms = 200"),
			   "was read again");
	assert_int_equal(treaty_msg_prepare(w->relay.t, &o, &m), TREATY_OK);
	for (int i = 0; i < 61; i++) {
		const struct treaty_msg_delivery d = {
			.size = sizeof d,
			.to = "kafka://prod/batches",
			.bytes = payload,
			.n_bytes = i == 30 ? 2 * LARGE : LARGE / 20
		};

		assert_int_equal(treaty_msg_add(m, &d, NULL), TREATY_OK);
	}
	assert_int_equal(treaty_msg_submit(m), TREATY_OK);
	treaty_msg_free(m);
	assert_true(proc_says(
		&w->relay.relay,
		"batches delivered=60 failed=0 refused=1 in_flight=0"));
	assert_int_equal(count(w, "batches"), 60);
}

static void test_check_config_asks_the_broker(void **state)
{
	struct world *w = *state;

	assert_true(relay_world_check_says(&w->relay, section(w, "orders"),
					   "is good"));
	assert_true(relay_world_check_says(&w->relay,
					   section(w, "orders mails"),
					   "topic mails: it does not exist"));
}

/* A listener for the user that `kafka make` has given SCRAM credentials. */
static void use_scram(struct world *w)
{
	char path[200], password[200], topics[400];
	const int port = free_port();

	live_print(path, sizeof path, "%s/server.properties", w->dir);
	write_file(
		path, "ae",
		"listeners=PLAINTEXT://127.0.0.1:%d,SASL_PLAINTEXT://127.0.0.1:%d,"
		"CONTROLLER://127.0.0.1:%d\n"
		"listener.security.protocol.map=PLAINTEXT:PLAINTEXT,"
		"SASL_PLAINTEXT:SASL_PLAINTEXT,CONTROLLER:PLAINTEXT\n"
		"sasl.enabled.mechanisms=SCRAM-SHA-512\n"
		"listener.name.sasl_plaintext.scram-sha-512.sasl.jaas.config="
		"org.apache.kafka.common.security.scram.ScramLoginModule required;\n",
		w->port, port, w->controller);
	crash(w);
	live_print(w->address, sizeof w->address, "127.0.0.1:%d", port);
	live_print(password, sizeof password, "%s/password", w->dir);
	write_file(password, "we", "secret\n");
	live_print(
		topics, sizeof topics,
		"orders\ntimeout = 5s\nuser = shop\npassword_file = %s\n"
		"security.protocol = SASL_PLAINTEXT\nsasl.mechanism = SCRAM-SHA-512",
		password);
	relay_world_reload(&w->relay, section(w, topics), "was read again");
}

/* First with the installed librdkafka, then with a current one. */
static void test_scram_logs_in_or_names_the_version(void **state)
{
	const char *prefix = getenv("LIBRDKAFKA_PREFIX");
	char xid[TREATY_XID_MAX + 1], path[300];
	struct world *w = *state;
	const char *const argv[] = { "env",           path,
				     RELAY_BINARY,    "--config",
				     w->relay.config, NULL };

	if (!prefix)
		fail_msg(
			"set LIBRDKAFKA_PREFIX to `scripts/conda prefix librdkafka`");
	use_scram(w);
	relay_world_send(&w->relay, w->relay.to, xid);
	if (rd_kafka_version() < 0x02060100)
		assert_true(relay_world_tells(&w->relay, xid,
					      "needs librdkafka 2.6.1"));
	else
		assert_int_equal(live_settled(w->relay.t, xid),
				 TREATY_STATUS_COMMITTED);

	assert_int_equal(proc_stop(&w->relay.relay), 0);
	live_print(path, sizeof path, "LD_LIBRARY_PATH=%s/lib", prefix);
	proc_start(&w->relay.relay, argv);
	assert_int_equal(live_settled(w->relay.t, xid),
			 TREATY_STATUS_COMMITTED);
	relay_world_send(&w->relay, w->relay.to, xid);
	assert_int_equal(live_settled(w->relay.t, xid),
			 TREATY_STATUS_COMMITTED);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(test_each_message_arrives_whoever_dies),
		cmocka_unit_test(test_a_topic_that_is_not_there_is_waited_for),
		cmocka_unit_test(test_what_is_too_large_is_a_dead_letter),
		cmocka_unit_test(test_one_refused_event_makes_one_dead_letter),
		cmocka_unit_test(test_check_config_asks_the_broker),
		cmocka_unit_test(test_a_frozen_broker_gets_it_when_it_thaws),
		cmocka_unit_test(test_a_full_disk_is_waited_for),
		cmocka_unit_test(test_tls_and_a_password_that_can_be_mended),
		cmocka_unit_test(test_scram_logs_in_or_names_the_version),
	};

	return cmocka_run_group_tests(tests, up, down);
}

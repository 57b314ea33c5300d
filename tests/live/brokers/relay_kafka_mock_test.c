#include "base/buf.h"
#include "tests/fakes/asserts.h"
#include "tests/live/support/relay_world.h"
#include "tests/live/support/servers.h"

#include <librdkafka/rdkafka.h>
#include <librdkafka/rdkafka_mock.h>
#include <setjmp.h>
#include <signal.h>
#include <stdarg.h>
#include <stdlib.h>
#include <unistd.h>

#include <cmocka.h>

/*
 * A real treatyd and treaty-relay in front of librdkafka's mock cluster, read with
 * librdkafka's consumer. relay_kafka_test.c has the real broker.
 */

#define PRODUCE 0 /* the number of that request in Kafka's protocol */

struct world {
	struct relay_world relay;
	rd_kafka_t *kafka; /* consumes, and has the cluster */
	rd_kafka_mock_cluster_t *cluster;
	char section[300];
	char xid[TREATY_XID_MAX + 1];
};

static const char *section(struct world *w, const char *more)
{
	live_print(w->section, sizeof w->section,
		   "[kafka://prod]\naddress = %s\n%s\n",
		   rd_kafka_mock_cluster_bootstraps(w->cluster), more);
	return w->section;
}

static int up(void **state)
{
	static const char *const properties[][2] = {
		{ "test.mock.num.brokers", "1" },
		{ "group.id", "test" },
		{ "enable.partition.eof", "true" },
		{ "enable.auto.commit", "false" },
		{ "fetch.wait.max.ms", "10" },
		{ "reconnect.backoff.max.ms", "200" },
		{ "log_level", "0" },
	};
	rd_kafka_conf_t *conf = rd_kafka_conf_new();
	struct world *w = calloc(1, sizeof *w);

	assert_non_null(w);
	assert_int_equal(servers_start(&servers, 0), 0);
	for (size_t i = 0; i < ARRAY_LEN(properties); i++)
		assert_int_equal(rd_kafka_conf_set(conf, properties[i][0],
						   properties[i][1], NULL, 0),
				 0);
	w->kafka = rd_kafka_new(RD_KAFKA_CONSUMER, conf, NULL, 0);
	assert_non_null(w->kafka);
	w->cluster = rd_kafka_handle_mock_cluster(w->kafka);
	assert_int_equal(rd_kafka_mock_topic_create(w->cluster, "one", 1, 1),
			 0);
	assert_int_equal(rd_kafka_mock_topic_create(w->cluster, "many", 12, 1),
			 0);
	*state = w;
	return 0;
}

static int down(void **state)
{
	struct world *w = *state;

	relay_world_down(&w->relay);
	(void)rd_kafka_consumer_close(w->kafka);
	rd_kafka_destroy(w->kafka);
	servers_stop(&servers);
	free(w);
	return 0;
}

static void publish(struct world *w, struct treaty_msg_delivery d)
{
	d.size = sizeof d;
	d.to = d.to ? d.to : "kafka://prod/one";
	assert_int_equal(treaty_msg_publish(w->relay.t, "test", &d, w->xid),
			 TREATY_OK);
}

#define PUBLISH(w, ...) publish(w, (struct treaty_msg_delivery){ __VA_ARGS__ })

static void want_committed(struct world *w)
{
	assert_int_equal(live_settled(w->relay.t, w->xid),
			 TREATY_STATUS_COMMITTED);
}

static void put_record(struct buf *out, const rd_kafka_message_t *m)
{
	rd_kafka_headers_t *headers;
	const void *type;
	size_t len;

	assert_int_equal(rd_kafka_message_headers(m, &headers), 0);
	if (rd_kafka_header_get(headers, 0, "content-type", &type, &len) == 0 &&
	    !bytes_equal((struct bytes){ type, len },
			 BYTES("application/json")))
		buf_printf(out, "%.*s:", (int)len, (const char *)type);
	assert_int_not_equal(
		rd_kafka_header_get(headers, 1, "content-type", &type, &len),
		0);
	buf_put(out, m->payload ? (struct bytes){ m->payload, m->len }
				: BYTES("null"));
	buf_put_char(out, ' ');
}

/* The partition holds these values, each after its content type unless that is JSON. */
static void want_log(struct world *w, const char *topic, int partition,
		     struct bytes want)
{
	rd_kafka_topic_partition_list_t *from =
		rd_kafka_topic_partition_list_new(1);
	struct buf got;

	buf_init(&got, &mem_heap);
	rd_kafka_topic_partition_list_add(from, topic, partition)->offset =
		RD_KAFKA_OFFSET_BEGINNING;
	assert_int_equal(rd_kafka_assign(w->kafka, from), 0);
	rd_kafka_topic_partition_list_destroy(from);
	for (bool end = false; !end;) {
		rd_kafka_message_t *m =
			rd_kafka_consumer_poll(w->kafka, PATIENCE_MS);

		assert_non_null(m);
		end = m->err == RD_KAFKA_RESP_ERR__PARTITION_EOF;
		if (m->err == 0)
			put_record(&got, m);
		rd_kafka_message_destroy(m);
	}
	if (!bytes_equal(buf_bytes(&got), want))
		fail_msg("%s[%d] has: %s", topic, partition, buf_text(&got));
	buf_fini(&got);
}

static void test_bytes_content_types_and_tombstones(void **state)
{
	struct world *w = *state;

	relay_world_up(&w->relay, section(w, "topics = one"));
	PUBLISH(w, .key = "k", .bytes = "\0\377", .n_bytes = 2,
		.content_type = "avro/binary");
	PUBLISH(w, .key = "k", .bytes = "");
	PUBLISH(w, .key = "k", .payload = "7",
		.headers = "{\"Content-Type\":\"a/b+json\"}");
	PUBLISH(w, .key = "k", .tombstone = true);
	want_committed(w);
	want_log(
		w, "one", 0,
		BYTES("avro/binary:\0\377 application/octet-stream: a/b+json:7 null "));
}

static void test_a_cloudevent_with_a_wrong_time_is_a_dead_letter(void **state)
{
	struct world *w = *state;

	relay_world_up(&w->relay,
		       section(w, "topics = one\ncloudevents = yes"));
	PUBLISH(w, .headers = "{\"ce-time\":\"yesterday\",\"ce-id\":\"7\"}");
	assert_int_equal(live_settled(w->relay.t, w->xid),
			 TREATY_STATUS_COMMIT_FAILED);
	assert_true(relay_world_tells(&w->relay, w->xid, "RFC 3339"));
	assert_true(proc_says(&w->relay.relay, "header=ce-id"));
}

/* The hashes are those of UtilsTest.testMurmur2() in Kafka's source. */
static void test_keys_go_where_java_puts_them(void **state)
{
	static const struct {
		const char *key;
		int32_t hash;
	} java[] = { { "21", -973932308 },
		     { "foobar", -790332482 },
		     { "a-little-bit-long-string", -985981536 },
		     { "abc", 479470107 } };
	struct world *w = *state;

	relay_world_up(
		&w->relay,
		section(w, "topics = many\npartitioner = murmur2_random"));
	for (size_t i = 0; i < ARRAY_LEN(java); i++) {
		int partition = (java[i].hash & INT32_MAX) % 12;
		int64_t low, before, after;

		assert_int_equal(rd_kafka_query_watermark_offsets(
					 w->kafka, "many", partition, &low,
					 &before, PATIENCE_MS),
				 0);
		PUBLISH(w, .to = "kafka://prod/many", .key = java[i].key);
		want_committed(w);
		assert_int_equal(rd_kafka_query_watermark_offsets(
					 w->kafka, "many", partition, &low,
					 &after, PATIENCE_MS),
				 0);
		assert_int_equal(after, before + 1);
	}
}

/* The cluster refuses the batch of three, and then the first of them on its own. */
static void test_a_refused_batch_makes_one_dead_letter(void **state)
{
	char xids[3][TREATY_XID_MAX + 1];
	struct world *w = *state;
	int dead = 0;

	relay_world_up(
		&w->relay,
		section(w, "topics = one\ntimeout = 2min\nlinger.ms = 1000"));
	rd_kafka_mock_push_request_errors(w->cluster, PRODUCE, 2,
					  RD_KAFKA_RESP_ERR_MSG_SIZE_TOO_LARGE,
					  RD_KAFKA_RESP_ERR_MSG_SIZE_TOO_LARGE);
	for (size_t i = 0; i < ARRAY_LEN(xids); i++) {
		PUBLISH(w, .payload = "1");
		memcpy(xids[i], w->xid, sizeof w->xid);
	}
	for (size_t i = 0; i < ARRAY_LEN(xids); i++)
		dead += live_settled(w->relay.t, xids[i]) !=
			TREATY_STATUS_COMMITTED;
	assert_int_equal(dead, 1);
	want_log(w, "one", 0, BYTES("1 1 "));
}

static void test_a_frozen_relay_sends_no_stale_event(void **state)
{
	struct world *w = *state;
	struct proc other;
	char name[200];

	relay_world_up(&w->relay, section(w, "topics = one"));
	PUBLISH(w, .key = "k", .payload = "0");
	want_committed(w);
	proc_freeze(&w->relay.relay);
	PUBLISH(w, .key = "k", .payload = "1", .call_timeout_ms = 2000);
	assert_true(relay_world_tells(&w->relay, w->xid, "no response within"));
	live_print(name, sizeof name, "%s.other", w->relay.config);
	assert_int_equal(link(w->relay.config, name), 0);
	relay_proc_start(&other, name);
	PUBLISH(w, .key = "k", .payload = "2");
	want_committed(w);

	assert_int_equal(kill(w->relay.relay.pid, SIGCONT), 0);
	assert_true(proc_says(&w->relay.relay,
			      "stale deliveries are not published"));
	assert_int_equal(proc_stop(&other), 0);
	PUBLISH(w, .key = "k", .payload = "3");
	want_committed(w);
	want_log(w, "one", 0, BYTES("0 1 2 3 "));
}

/* Without its coordinator the relay cannot know who has the delivery now. */
static void test_an_event_that_waits_in_the_library_is_taken_back(void **state)
{
	struct world *w = *state;

	relay_world_up(&w->relay, section(w, "topics = one\ntimeout = 1h"));
	PUBLISH(w, .key = "k", .payload = "0");
	want_committed(w);
	assert_int_equal(rd_kafka_mock_broker_set_down(w->cluster, 1), 0);
	assert_true(proc_says(&w->relay.relay, "Connection refused"));
	PUBLISH(w, .key = "k", .payload = "1");
	/* The first event, too, may have been logged while it was in flight. */
	assert_true(proc_says(&w->relay.relay,
			      "delivered=1 failed=0 refused=0 in_flight=1"));
	treatyd_signal(&w->relay.d, SIGSTOP);
	assert_true(proc_says(&w->relay.relay, "not acknowledged in time"));
	assert_int_equal(rd_kafka_mock_broker_set_up(w->cluster, 1), 0);
	treatyd_signal(&w->relay.d, SIGCONT);
	want_committed(w);
	want_log(w, "one", 0, BYTES("0 1 "));
}

int main(void)
{
#define TEST(name) cmocka_unit_test_setup_teardown(name, up, down)
	const struct CMUnitTest tests[] = {
		TEST(test_bytes_content_types_and_tombstones),
		TEST(test_a_cloudevent_with_a_wrong_time_is_a_dead_letter),
		TEST(test_keys_go_where_java_puts_them),
		TEST(test_a_refused_batch_makes_one_dead_letter),
		TEST(test_a_frozen_relay_sends_no_stale_event),
		TEST(test_an_event_that_waits_in_the_library_is_taken_back),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}

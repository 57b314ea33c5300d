#include "brokers/relay/broker.h"
#include "brokers/relay/rocket/rocket_wire.h"
#include "tests/fakes/free_port.h"
#include "tests/fakes/relay_rig.h"

#include <arpa/inet.h>
#include <poll.h>
#include <stdatomic.h>
#include <sys/socket.h>

/*
 * Deliveries of a fake coordinator to scripted RocketMQ servers: a name server and
 * two brokers. A broker answers a payload such as 13 with that code, ignores
 * "silent", hangs up on "hang up", and stores everything else.
 */

/* Their String.hashCode() is 97 and 102: of 4 + 4 queues, a/1 and b/2. */
#define KEY_ON_A "a"
#define KEY_ON_B "f"

struct server {
	int listener, port;
	pthread_t thread;
	atomic_bool stop;
	atomic_int requests; /* other than heartbeats */
	atomic_int heartbeat_code;
	pthread_mutex_t lock; /* guards what follows */
	char route[1000];     /* of a name server; "": no such topic */
	char header[2000];    /* of the last request */
};

struct rig {
	struct relay_rig relay;
	bool started; /* the relay */
	struct server names, a, b;
};

/* ---- the servers ---- */

static void reply(int fd, long code, long opaque, const char *body)
{
	char header[200];
	uint32_t lengths[2];
	int n = snprintf(
		header, sizeof header,
		"{\"code\":%ld,\"flag\":1,\"opaque\":%ld,\"remark\":\"no luck\\n\\tat Stack\"}",
		code, opaque);

	lengths[0] = htonl((uint32_t)(4 + (size_t)n + strlen(body)));
	lengths[1] = htonl((uint32_t)n);
	(void)send(fd, lengths, sizeof lengths, MSG_NOSIGNAL | MSG_MORE);
	(void)send(fd, header, (size_t)n,
		   MSG_NOSIGNAL | (*body ? MSG_MORE : 0));
	(void)send(fd, body, strlen(body), MSG_NOSIGNAL);
}

/* False: the connection ends. */
static bool serve_request(struct server *s, int fd)
{
	uint32_t lengths[2];
	const char *body;
	size_t len, head;
	char *frame;
	long opaque;
	bool keep;

	if (recv(fd, lengths, sizeof lengths, MSG_WAITALL) != sizeof lengths)
		return false;
	len = ntohl(lengths[0]) - 4;
	head = ntohl(lengths[1]);
	frame = calloc(1, len + 1);
	REQUIRE(frame && recv(fd, frame, len, MSG_WAITALL) == (ssize_t)len);
	body = frame + head;
	opaque = strtol(strstr(frame, "\"opaque\":") + 9, NULL, 10);
	keep = strcmp(body, "\"hang up\"") != 0;
	(void)pthread_mutex_lock(&s->lock);
	(void)snprintf(s->header, sizeof s->header, "%.*s", (int)head, frame);
	s->requests += !strstr(s->header, "\"code\":34");
	if (strstr(s->header, "\"code\":34"))
		reply(fd, s->heartbeat_code, opaque, "");
	else if (strstr(s->header, "\"code\":105"))
		reply(fd, s->route[0] ? 0 : 17, opaque, s->route);
	else if (keep && strcmp(body, "\"silent\"") != 0)
		reply(fd, strtol(body, NULL, 10), opaque, "");
	(void)pthread_mutex_unlock(&s->lock);
	free(frame);
	return keep;
}

static void *serve(void *ctx)
{
	struct server *s = ctx;
	struct pollfd fds[2] = { { s->listener, POLLIN, 0 },
				 { -1, POLLIN, 0 } };

	while (!s->stop) {
		(void)poll(fds, 2, 20);
		if (fds[0].revents ||
		    (fds[1].revents && !serve_request(s, fds[1].fd))) {
			if (fds[1].fd >= 0)
				(void)close(fds[1].fd);
			fds[1].fd = fds[0].revents
					    ? accept(s->listener, NULL, NULL)
					    : -1;
		}
	}
	if (fds[1].fd >= 0)
		(void)close(fds[1].fd);
	return NULL;
}

static void server_start(struct server *s)
{
	struct sockaddr_in at = { .sin_family = AF_INET,
				  .sin_addr.s_addr = htonl(INADDR_LOOPBACK) };
	socklen_t len = sizeof at;

	s->listener = socket(AF_INET, SOCK_STREAM, 0);
	assert_int_equal(bind(s->listener, (struct sockaddr *)&at, len), 0);
	assert_int_equal(getsockname(s->listener, (struct sockaddr *)&at, &len),
			 0);
	assert_int_equal(listen(s->listener, 8), 0);
	s->port = ntohs(at.sin_port);
	assert_int_equal(pthread_mutex_init(&s->lock, NULL), 0);
	assert_int_equal(pthread_create(&s->thread, NULL, serve, s), 0);
}

static void server_stop(struct server *s)
{
	if (atomic_exchange(&s->stop, true))
		return;
	assert_int_equal(pthread_join(s->thread, NULL), 0);
	(void)close(s->listener);
}

/* In the form of old name servers, with b first. Port 0: b is not registered. */
static void set_route(struct rig *r, int port_of_b, const char *more)
{
	(void)pthread_mutex_lock(&r->names.lock);
	(void)snprintf(
		r->names.route, sizeof r->names.route,
		"{\"brokerDatas\":[{\"brokerAddrs\":{0:\"127.0.0.1:%d\"},\"brokerName\":\"b\"},"
		"{\"brokerAddrs\":{1:\"replica:1\",0:\"127.0.0.1:%d\"},\"brokerName\":\"a\"}],%s"
		"\"queueDatas\":[%s{\"brokerName\":\"a\",\"perm\":6,\"writeQueueNums\":4}]}",
		port_of_b, r->a.port, more,
		port_of_b
			? "{\"brokerName\":\"b\",\"perm\":6,\"writeQueueNums\":4},"
			: "");
	(void)pthread_mutex_unlock(&r->names.lock);
}

static const char *last_header(struct server *s)
{
	static char header[sizeof s->header];

	(void)pthread_mutex_lock(&s->lock);
	memcpy(header, s->header, sizeof header);
	(void)pthread_mutex_unlock(&s->lock);
	return header;
}

/* ---- the relay ---- */

static int up(void **state)
{
	struct rig *r = calloc(1, sizeof *r);

	assert_non_null(r);
	server_start(&r->names);
	server_start(&r->a);
	server_start(&r->b);
	set_route(r, r->b.port, "");
	*state = r;
	return 0;
}

/* The first of its two name servers is down. */
static void start_relay(struct rig *r, const char *more)
{
	char section[300];

	(void)snprintf(
		section, sizeof section,
		"[rocketmq://mq]\naddress = 127.0.0.1:%d, 127.0.0.1:%d\ntopics = orders\n%s",
		free_port(), r->names.port, more);
	rig_start(&r->relay, section, 1);
	r->started = true;
}

static int down(void **state)
{
	struct rig *r = *state;

	if (r->started)
		rig_stop(&r->relay);
	server_stop(&r->names);
	server_stop(&r->a);
	server_stop(&r->b);
	free(r);
	return 0;
}

static uint64_t deliver(struct rig *r, const char *key, const char *payload)
{
	struct fake_coordinator *fake = &r->relay.fake;
	unsigned n = fake_seen(fake, MSG_BRANCH_DONE);

	r->relay.id++;
	fake_command(
		fake,
		(struct msg){ .id = r->relay.id,
			      .xid = BYTES("fake:1:9"),
			      .branch = r->relay.id,
			      .command = COMMAND_COMMIT,
			      .mode = MODE_MSG,
			      .resource = BYTES("msg:rocketmq://mq/orders"),
			      .application_data = bytes_of(payload),
			      .participant = bytes_of(r->relay.participant),
			      .message_key = bytes_of(key),
			      .timeout_ms = PATIENCE_MS,
			      .attempt = 1 });
	assert_true(fake_wait(fake, MSG_BRANCH_DONE, n + 1));
	return fake->done_status;
}

/* Repeats a delivery, as a coordinator would, until it fails with that text, or for
 * NULL until it succeeds. */
static void deliver_until(struct rig *r, const char *key, const char *error)
{
	for (int i = 0; i < PATIENCE_MS / 20; i++) {
		bool done = deliver(r, key, "{}") == BRANCH_COMMITTED;

		if (error ? !done && strstr(r->relay.fake.done_text, error)
			  : done)
			return;
		(void)usleep(20000);
	}
	fail_msg("%s", r->relay.fake.done_text);
}

/* ---- the tests ---- */

static void test_a_message_has_its_properties_and_its_queue(void **state)
{
	struct rig *r = *state;

	start_relay(r, "");
	r->relay.participant =
		"{\"headers\":{\"tags\":\"paid\",\"shop\":\"7\"}}";
	assert_int_equal(deliver(r, KEY_ON_A, "{}"), BRANCH_COMMITTED);
	assert_has(last_header(&r->a), "\"queueId\":\"1\"");
	assert_has(last_header(&r->a), "\"bname\":\"a\"");
	assert_has(last_header(&r->a), "\"topic\":\"orders\"");
	assert_has(
		last_header(&r->a),
		"WAIT\\u0001true\\u0002content-type\\u0001application/json\\u0002KEYS\\u0001a\\u0002");
	assert_has(
		last_header(&r->a),
		"treaty-id\\u0001fake:1:9/1/action\\u0002TAGS\\u0001paid\\u0002shop\\u00017\\u0002");
	assert_int_equal(deliver(r, KEY_ON_B, "{}"), BRANCH_COMMITTED);
	assert_has(last_header(&r->b), "\"queueId\":\"2\"");
	assert_has(last_header(&r->b), "\"bname\":\"b\"");
	for (int i = 0; i < 4; i++)
		assert_int_equal(deliver(r, "", "{}"), BRANCH_COMMITTED);
	assert_int_equal(r->a.requests, 3);
	assert_int_equal(r->b.requests, 3);
}

static void test_only_an_illegal_message_is_a_dead_letter(void **state)
{
	static const char *const passing[] = { "1",  "2",  "10", "11",
					       "12", "14", "16", "17" };
	struct rig *r = *state;

	start_relay(r, "");
	assert_int_equal(deliver(r, KEY_ON_A, "13"), BRANCH_COMMIT_UNRETRYABLE);
	assert_has(r->relay.fake.done_text, "code 13: no luck");
	assert_null(strstr(r->relay.fake.done_text, "Stack"));
	for (size_t i = 0; i < ARRAY_LEN(passing); i++)
		assert_int_equal(deliver(r, KEY_ON_A, passing[i]),
				 BRANCH_COMMIT_RETRYABLE);
	assert_int_equal(deliver(r, "a\1b", "{}"), BRANCH_COMMIT_UNRETRYABLE);
	r->relay.participant = "{\"headers\":{\"TRAN_MSG\":\"true\"}}";
	assert_int_equal(deliver(r, KEY_ON_A, "{}"), BRANCH_COMMIT_UNRETRYABLE);
	assert_has(r->relay.fake.done_text, "TRAN_MSG is a system property");
	assert_int_equal(r->a.requests + r->b.requests, 1 + ARRAY_LEN(passing));
}

static void test_a_message_without_a_reply_comes_again(void **state)
{
	struct rig *r = *state;

	start_relay(r, "timeout = 2s\n");
	deliver_until(r, KEY_ON_A, NULL);
	assert_int_equal(deliver(r, KEY_ON_A, "\"silent\""),
			 BRANCH_COMMIT_RETRYABLE);
	assert_has(r->relay.fake.done_text, "does not respond");
	deliver_until(r, KEY_ON_A, NULL);
	assert_int_equal(deliver(r, KEY_ON_A, "\"hang up\""),
			 BRANCH_COMMIT_RETRYABLE);
	deliver_until(r, KEY_ON_A, NULL);
}

static void test_a_key_waits_for_its_broker(void **state)
{
	struct rig *r = *state;
	struct server successor = { 0 };

	start_relay(r, "");
	assert_int_equal(deliver(r, KEY_ON_B, "{}"), BRANCH_COMMITTED);
	server_stop(&r->b);
	set_route(r, 0, "");
	deliver_until(r, KEY_ON_B, "broker b is not in the topic's route");
	assert_int_equal(r->a.requests, 0);
	assert_int_equal(deliver(r, KEY_ON_A, "{}"), BRANCH_COMMITTED);
	assert_int_equal(deliver(r, "", "{}"), BRANCH_COMMITTED);
	assert_int_equal(deliver(r, "", "{}"), BRANCH_COMMITTED);

	server_start(&successor);
	set_route(r, successor.port, "");
	deliver_until(r, KEY_ON_B, NULL);
	assert_has(last_header(&successor), "\"queueId\":\"2\"");

	/* The last route outlives the name servers. */
	server_stop(&r->names);
	assert_int_equal(deliver(r, KEY_ON_B, "2"), BRANCH_COMMIT_RETRYABLE);
	assert_int_equal(deliver(r, KEY_ON_B, "{}"), BRANCH_COMMITTED);
	server_stop(&successor);
}

static void test_a_configured_layout_holds_from_the_start(void **state)
{
	struct rig *r = *state;

	set_route(r, 0, "\"orderTopicConf\":\"a:4\",");
	start_relay(r, "queues.orders = a:4,b:4\n");
	assert_int_equal(deliver(r, KEY_ON_B, "{}"), BRANCH_COMMIT_RETRYABLE);
	assert_has(r->relay.fake.done_text, "the key waits");
}

static void test_the_name_servers_layout_is_used(void **state)
{
	struct rig *r = *state;

	set_route(r, r->b.port, "\"orderTopicConf\":\"b:4;a:4\",");
	start_relay(r, "");
	assert_int_equal(deliver(r, KEY_ON_A, "{}"), BRANCH_COMMITTED);
	assert_has(last_header(&r->b), "\"queueId\":\"1\"");
}

static void test_a_missing_topic_is_waited_for(void **state)
{
	struct rig *r = *state;

	(void)pthread_mutex_lock(&r->names.lock);
	r->names.route[0] = '\0';
	(void)pthread_mutex_unlock(&r->names.lock);
	start_relay(r, "");
	assert_int_equal(deliver(r, KEY_ON_A, "{}"), BRANCH_COMMIT_RETRYABLE);
	assert_has(r->relay.fake.done_text, "it does not exist");
	set_route(r, r->b.port, "\"topicQueueMappingByBroker\":{\"a\":{}},");
	deliver_until(r, KEY_ON_A, "static topics are not supported");
	set_route(r, r->b.port, "");
	deliver_until(r, KEY_ON_A, NULL);
}

/* String.hashCode() of these is -2147483648, 844817 and 1772899. */
static void test_keys_hash_as_in_java(void **state)
{
	(void)state;
	assert_int_equal(rocket_key_position(BYTES("polygenelubricants"), 1000),
			 648);
	assert_int_equal(rocket_key_position(BYTES("杭州"), 1000000), 844817);
	assert_int_equal(
		rocket_key_position(BYTES("\xf0\x9f\x98\x80"), 1000000),
		772899);
}

static int load(struct relay_config **out, const char *section, struct buf *why)
{
	char file[] = "/tmp/treaty-relay-XXXXXX";
	int fd = mkstemp(file), rc;

	assert_true(dprintf(fd, "[rocketmq://mq]\n%s\n", section) > 0);
	(void)close(fd);
	rc = relay_config_load(out, file, why);
	(void)unlink(file);
	return rc;
}

/* `says` NULL: nothing is wrong. The first of its two name servers is down. */
static void probe(const struct rig *r, const char *more, const char *says)
{
	struct relay_config *c;
	char section[300];
	struct buf why;

	(void)snprintf(section, sizeof section,
		       "address = 127.0.0.1:%d,127.0.0.1:%d\ntopics = t\n%s",
		       free_port(), r->names.port, more);
	buf_init(&why, &mem_heap);
	assert_int_equal(load(&c, section, &why), OK);
	assert_int_equal(rocket_kind.probe(c->clusters, &why),
			 says ? E_IO : OK);
	if (says)
		assert_has(buf_text(&why), says);
	relay_config_free(c);
	buf_fini(&why);
}

static void test_the_probe_finds_what_would_wait_for_ever(void **state)
{
	struct rig *r = *state;

	probe(r, "queues.t = a:4,b:4", NULL);
	probe(r, "queues.t = a:4,c:4", "broker c is not in the topic's route");
	probe(r, "queues.t = a:5,b:4", "broker a has fewer queues");
	r->b.heartbeat_code = 1;
	probe(r, "", "no luck");
	assert_int_equal(r->a.requests + r->b.requests, 0);
	server_stop(&r->b);
	probe(r, "", "the broker b at 127.0.0.1:");
	(void)pthread_mutex_lock(&r->names.lock);
	r->names.route[0] = '\0';
	(void)pthread_mutex_unlock(&r->names.lock);
	probe(r, "", "it does not exist");
	server_stop(&r->names);
	probe(r, "timeout = 1s", "RocketMQ's name server");
}

static void test_wrong_sections_are_refused(void **state)
{
	static const char *const wrong[][2] = {
		{ "address = a:1;b:1\ntopics = t", "separated by commas" },
		{ "address = a:1\ntopics = a.b", "does not accept \"a.b\"" },
		{ "address = a:1\ntopics = t\nuser = u", "password_file" },
		{ "address = a:1\ntopics = t\ntls.ca_file = x",
		  "TLS is not supported" },
		{ "address = a:1\ntopics = t\nqueues.u = a:1", "not among" },
		{ "address = a:1\ntopics = t\nqueues.t = a:1,a:2",
		  "each broker once" },
		{ "address = a:1\ntopics = t\nqueues.t = a:0",
		  "number of queues" },
	};

	(void)state;
	for (size_t i = 0; i < ARRAY_LEN(wrong); i++) {
		struct relay_config *c;
		struct buf why;

		buf_init(&why, &mem_heap);
		assert_int_equal(load(&c, wrong[i][0], &why), E_INVALID);
		assert_has(buf_text(&why), wrong[i][1]);
		buf_fini(&why);
	}
}

#define TEST(name) cmocka_unit_test_setup_teardown(name, up, down)

int main(void)
{
	const struct CMUnitTest tests[] = {
		TEST(test_a_message_has_its_properties_and_its_queue),
		TEST(test_only_an_illegal_message_is_a_dead_letter),
		TEST(test_a_message_without_a_reply_comes_again),
		TEST(test_a_key_waits_for_its_broker),
		TEST(test_a_configured_layout_holds_from_the_start),
		TEST(test_the_name_servers_layout_is_used),
		TEST(test_a_missing_topic_is_waited_for),
		TEST(test_the_probe_finds_what_would_wait_for_ever),
		cmocka_unit_test(test_keys_hash_as_in_java),
		cmocka_unit_test(test_wrong_sections_are_refused),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}

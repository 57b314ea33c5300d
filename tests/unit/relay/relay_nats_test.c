#include "tests/fakes/relay_rig.h"

#include <arpa/inet.h>
#include <stdatomic.h>
#include <sys/socket.h>

/* Deliveries of a fake coordinator to a server that speaks as much of NATS as a
 * publisher hears, and does to each subject something else. */

#define LARGE 4000 /* max_payload */

struct hub {
	int listener, peer; /* sockets */
	pthread_t thread;
	char address[40];
	char sid[24],
		request_sid
			[24]; /* of acknowledgements, and of the API's answers */
	atomic_bool deaf;     /* allows nobody to hear answers */
	atomic_int stored;    /* in "orders" and "cut" */
	atomic_int dropped;   /* as they were there before */
	char last_id[100], headers[1000], payload[1000];
	char connect[1000]; /* what the relay said of itself */
};

struct rig {
	struct relay_rig relay;
	struct hub hub;
};

static void answer(struct hub *h, const char *reply, const char *headers,
		   const char *text)
{
	size_t n = strlen(headers);

	if (n > 0)
		(void)dprintf(h->peer, "HMSG %s %s %zu %zu\r\n%s%s\r\n", reply,
			      h->sid, n, n + strlen(text), headers, text);
	else
		(void)dprintf(h->peer, "MSG %s %s %zu\r\n%s\r\n", reply, h->sid,
			      strlen(text), text);
}

/* A stream that drops what it has got last, as the real one by Nats-Msg-Id. */
static void store(struct hub *h, const char *id)
{
	if (strcmp(id, h->last_id) == 0) {
		(void)atomic_fetch_add(&h->dropped, 1);
		return;
	}
	(void)snprintf(h->last_id, sizeof h->last_id, "%s", id);
	(void)atomic_fetch_add(&h->stored, 1);
}

/* False: it hangs up. */
static bool published(struct hub *h, const char *subject, const char *reply)
{
	static const struct {
		const char *subject, *headers, *text;
	} answers[] = {
		{ "orders", "", "{\"stream\":\"S\",\"seq\":7}" },
		{ "cut", "",
		  "{\"stream\":\"S\",\"seq\":7,\"duplicate\": true}" },
		{ "nobody", "NATS/1.0 503\r\n\r\n", "" },
		{ "small", "",
		  "{\"error\":{\"code\":400,\"err_code\":10054,\"description\":"
		  "\"message size exceeds maximum allowed\"},"
		  "\"stream\":\"S\",\"seq\":0}" },
		{ "full", "",
		  "{\"error\":{\"code\":503,\"err_code\":10077,\"description\":"
		  "\"maximum messages exceeded\"},\"stream\":\"S\",\"seq\":0}" },
		{ "strange", "", "hello" },
	};
	const char *id = strstr(h->headers, "Nats-Msg-Id: ");
	char text[100] = "";
	int stored = atomic_load(&h->stored);

	if (id)
		(void)sscanf(id, "Nats-Msg-Id: %99[^\r]", text);
	if (strcmp(subject, "orders") == 0 || strcmp(subject, "cut") == 0)
		store(h, text);
	if (strcmp(subject, "cut") == 0 && atomic_load(&h->stored) > stored)
		return false;
	for (size_t i = 0; i < ARRAY_LEN(answers); i++)
		if (strcmp(subject, answers[i].subject) == 0)
			answer(h, reply, answers[i].headers, answers[i].text);
	return true;
}

static bool hear(struct hub *h, FILE *in)
{
	static const char streams[] =
		"{\"streams\":[{\"config\":{\"storage\":\"file\"}}]}";
	char line[1000], subject[200], reply[200];
	size_t headers, total;

	if (!fgets(line, sizeof line, in))
		return false;
	if (strncmp(line, "CONNECT", 7) == 0) {
		memcpy(h->connect, line, sizeof line);
		h->sid[0] = '\0';
	}
	if (strncmp(line, "PING", 4) == 0)
		(void)dprintf(h->peer, "PONG\r\n");
	if (sscanf(line, "SUB %199s %23s", subject,
		   h->sid[0] ? h->request_sid : h->sid) == 2 &&
	    atomic_load(&h->deaf))
		(void)dprintf(
			h->peer,
			"-ERR 'Permissions Violation for Subscription to \"%s\"'\r\n",
			subject);
	if (sscanf(line, "PUB $JS.API.STREAM.LIST %199s", reply) == 1)
		(void)dprintf(h->peer, "MSG %s %s %zu\r\n%s\r\n", reply,
			      h->request_sid, strlen(streams), streams);
	if (sscanf(line, "HPUB %199s %199s %zu %zu", subject, reply, &headers,
		   &total) != 4)
		return true;
	REQUIRE(headers < sizeof h->headers &&
		total - headers < sizeof h->payload);
	REQUIRE(fread(h->headers, 1, headers, in) == headers);
	h->headers[headers] = '\0';
	REQUIRE(fread(h->payload, 1, total - headers, in) == total - headers);
	h->payload[total - headers] = '\0';
	return fgets(line, sizeof line, in) && published(h, subject, reply);
}

static void *serve(void *ctx)
{
	struct hub *h = ctx;

	while ((h->peer = accept(h->listener, NULL, NULL)) >= 0) {
		const int copy = dup(h->peer);
		FILE *in = copy >= 0 ? fdopen(copy, "r") : NULL;

		REQUIRE(in);
		(void)dprintf(
			h->peer,
			"INFO {\"server_id\":\"x\",\"version\":\"2.9.10\",\"proto\":1,"
			"\"nonce\":\"x\",\"headers\":true,\"max_payload\":%d}\r\n",
			LARGE);
		while (hear(h, in))
			;
		(void)fclose(in);
		(void)close(h->peer);
	}
	return NULL;
}

static void hub_start(struct hub *h)
{
	struct sockaddr_in here = { .sin_family = AF_INET,
				    .sin_addr.s_addr = htonl(INADDR_LOOPBACK) };
	socklen_t len = sizeof here;

	h->listener = socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0);
	REQUIRE(h->listener >= 0);
	assert_int_equal(bind(h->listener, (struct sockaddr *)&here, len), 0);
	assert_int_equal(listen(h->listener, 4), 0);
	assert_int_equal(
		getsockname(h->listener, (struct sockaddr *)&here, &len), 0);
	(void)snprintf(h->address, sizeof h->address, "127.0.0.1:%d",
		       ntohs(here.sin_port));
	assert_int_equal(pthread_create(&h->thread, NULL, serve, h), 0);
}

static void hub_stop(struct hub *h)
{
	(void)shutdown(h->listener, SHUT_RDWR);
	assert_int_equal(pthread_join(h->thread, NULL), 0);
	(void)close(h->listener);
}

static int up(void **state)
{
	struct rig *r = calloc(1, sizeof *r);
	char section[300];

	assert_non_null(r);
	hub_start(&r->hub);
	(void)snprintf(section, sizeof section,
		       "[nats://hub]\naddress = %s\ntimeout = 1s\n"
		       "topics = orders cut nobody small full strange silent\n",
		       r->hub.address);
	rig_start(&r->relay, section, 7);
	*state = r;
	return 0;
}

static int down(void **state)
{
	struct rig *r = *state;

	rig_stop(&r->relay);
	hub_stop(&r->hub);
	free(r);
	return 0;
}

static void test_a_delivery_is_done_when_the_stream_has_it(void **state)
{
	static const char *const headers[] = {
		"Nats-Msg-Id: fake:1:9/1/action\r\n",
		"treaty-id: fake:1:9/1/action\r\n",
		"treaty-xid: fake:1:9\r\n",
		"key: customer 7\r\n",
		"traceparent: 00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01\r\n",
	};
	struct rig *r = *state;

	assert_int_equal(rig_deliver(&r->relay, "nats://hub/orders",
				     BYTES("{\"order\":7}")),
			 BRANCH_COMMITTED);
	assert_string_equal(r->hub.payload, "{\"order\":7}");
	for (size_t i = 0; i < ARRAY_LEN(headers); i++)
		if (!strstr(r->hub.headers, headers[i]))
			fail_msg("%s is not in %s", headers[i], r->hub.headers);
}

static void test_each_answer_has_its_end(void **state)
{
	static const struct {
		const char *to;
		uint64_t status;
		const char *says;
	} cases[] = {
		{ "nats://hub/nobody", BRANCH_COMMIT_RETRYABLE,
		  "no JetStream stream has this subject" },
		{ "nats://hub/full", BRANCH_COMMIT_RETRYABLE,
		  "maximum messages exceeded" },
		{ "nats://hub/strange", BRANCH_COMMIT_RETRYABLE,
		  "who answered is no JetStream stream" },
		{ "nats://hub/silent", BRANCH_COMMIT_RETRYABLE,
		  "no acknowledgement in time" },
		{ "nats://hub/small", BRANCH_COMMIT_UNRETRYABLE,
		  "message size exceeds maximum allowed" },
	};
	struct rig *r = *state;
	char large[LARGE];

	for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
		assert_int_equal(
			rig_deliver(&r->relay, cases[i].to, BYTES("1")),
			cases[i].status);
		assert_non_null(strstr(r->relay.fake.done_text, cases[i].says));
	}
	memset(large, '1', sizeof large);
	assert_int_equal(
		rig_deliver(&r->relay, "nats://hub/orders",
			    (struct bytes){ (uint8_t *)large, sizeof large }),
		BRANCH_COMMIT_UNRETRYABLE);
	assert_non_null(
		strstr(r->relay.fake.done_text, "larger than the server's"));
}

/* With its Nats-Msg-Id a sender could have another one's message dropped. */
static void test_a_sender_gives_the_server_no_orders(void **state)
{
	static const char *const wrong[] = {
		"{\"headers\":{\"Nats-Msg-Id\":\"mine\"}}",
		"{\"headers\":{\"nats-rollup\":\"all\"}}",
		"{\"headers\":{\"a\\r\\nNats-Rollup\":\"all\"}}",
		"{\"headers\":{\"a:b\":\"c\"}}",
	};
	struct rig *r = *state;
	int stored = atomic_load(&r->hub.stored);

	for (size_t i = 0; i < ARRAY_LEN(wrong); i++) {
		r->relay.participant = wrong[i];
		assert_int_equal(
			rig_deliver(&r->relay, "nats://hub/orders", BYTES("1")),
			BRANCH_COMMIT_UNRETRYABLE);
		assert_non_null(
			strstr(r->relay.fake.done_text, "NATS gets no header"));
	}
	assert_int_equal(atomic_load(&r->hub.stored), stored);
	r->relay.participant =
		"{\"headers\":{\"colour\":\"red\\r\\nNats-Rollup: all\"}}";
	assert_int_equal(
		rig_deliver(&r->relay, "nats://hub/orders", BYTES("1")),
		BRANCH_COMMITTED);
	assert_non_null(
		strstr(r->hub.headers, "colour: red  Nats-Rollup: all\r\n"));
	r->relay.participant = NULL;
}

/* It has the message, and hangs up. */
static void test_what_was_not_acknowledged_is_sent_again(void **state)
{
	struct rig *r = *state;
	int stored = atomic_load(&r->hub.stored);

	assert_int_equal(rig_deliver(&r->relay, "nats://hub/cut", BYTES("1")),
			 BRANCH_COMMITTED);
	assert_int_equal(atomic_load(&r->hub.stored), stored + 1);
	assert_int_equal(atomic_load(&r->hub.dropped), 1);
}

/* Who may not hear answers must not send: it would do so again and again. */
static void test_nothing_is_sent_that_could_not_be_answered(void **state)
{
	struct rig *r = *state;
	int stored = atomic_load(&r->hub.stored);

	atomic_store(&r->hub.deaf, true);
	(void)shutdown(r->hub.peer, SHUT_RDWR);
	assert_int_equal(
		rig_deliver(&r->relay, "nats://hub/orders", BYTES("1")),
		BRANCH_COMMIT_RETRYABLE);
	assert_non_null(strstr(r->relay.fake.done_text,
			       "Permissions Violation for Subscription"));
	assert_int_equal(atomic_load(&r->hub.stored), stored);
	atomic_store(&r->hub.deaf, false);
	for (int i = 0; i < PATIENCE_MS / 1000; i++)
		if (rig_deliver(&r->relay, "nats://hub/orders", BYTES("1")) ==
		    BRANCH_COMMITTED)
			return;
	fail_msg("it is never done: %s", r->relay.fake.done_text);
}

static void connect_with(const char *secret, const char *says)
{
	struct rig *r = calloc(1, sizeof *r);
	char path[] = "/tmp/treaty-secret-XXXXXX", section[300];
	int fd = mkstemp(path);

	assert_non_null(r);
	assert_true(fd >= 0);
	assert_true(dprintf(fd, "%s\n", secret) > 0);
	(void)close(fd);
	hub_start(&r->hub);
	(void)snprintf(section, sizeof section,
		       "[nats://hub]\naddress = %s\npassword_file = %s\n"
		       "topics = orders\n",
		       r->hub.address, path);
	rig_start(&r->relay, section, 1);
	assert_int_equal(
		rig_deliver(&r->relay, "nats://hub/orders", BYTES("1")),
		BRANCH_COMMITTED);
	if (!strstr(r->hub.connect, says))
		fail_msg("%s is not in %s", says, r->hub.connect);
	rig_stop(&r->relay);
	hub_stop(&r->hub);
	(void)unlink(path);
	free(r);
}

static void test_without_a_user_it_is_a_token_or_credentials(void **state)
{
	(void)state;
	connect_with("a token", "\"auth_token\":\"a token\"");
	/* As nsc writes it; the key is nobody's. */
	connect_with(
		"-----BEGIN NATS USER JWT-----\nhead.body.name\n"
		"------END NATS USER JWT------\n\n"
		"-----BEGIN USER NKEY SEED-----\n"
		"SUAGCIDTMVSWIIDGN5ZCAYJAORSXG5BMEBQW4ZBAMZXXEIDON4QHK46JII\n"
		"------END USER NKEY SEED------",
		"\"jwt\":\"head.body.name\"");
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(
			test_a_delivery_is_done_when_the_stream_has_it),
		cmocka_unit_test(test_each_answer_has_its_end),
		cmocka_unit_test(test_a_sender_gives_the_server_no_orders),
		cmocka_unit_test(test_what_was_not_acknowledged_is_sent_again),
		cmocka_unit_test(
			test_nothing_is_sent_that_could_not_be_answered),
		cmocka_unit_test(
			test_without_a_user_it_is_a_token_or_credentials),
	};

	return cmocka_run_group_tests(tests, up, down);
}

#include "tests/fakes/http_peer.h"
#include "tests/fakes/sp_client.h"
#include "tests/live/support/live.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>

#include <cmocka.h>

#include <treaty/msg.h>

/* Payloads that are not plain JSON, from C and from HTTP, through a real treatyd. */

static const uint8_t protobuf[] = { 0x08, 0x96, 0x01, 0x00, 0xff };

struct fixture {
	struct treatyd d;
	struct http_peer *peer;
	struct treaty *t;
	char targets[80], url[80];
	char xid[TREATY_XID_MAX + 1];
	char got[400]; /* the last delivery: "type|hex or null|headers" */
};

static enum treaty_msg_answer note(void *ctx, struct treaty_delivery *d)
{
	struct fixture *f = ctx;
	char hex[101] = "";
	size_t n;
	const uint8_t *bytes = treaty_delivery_bytes(d, &n);

	for (size_t i = 0; i < n && i < 50; i++)
		(void)snprintf(hex + 2 * i, 3, "%02x", bytes[i]);
	live_print(f->got, sizeof f->got, "%s|%s|%s",
		   treaty_delivery_content_type(d),
		   treaty_delivery_is_tombstone(d) ? "null" : hex,
		   treaty_delivery_headers(d));
	return TREATY_MSG_DONE;
}

static void offer(struct fixture *f, const char *name, size_t size)
{
	const struct treaty_msg_consumer c = { .size = size,
					       .on_message = note,
					       .any_payload = true };

	assert_int_equal(treaty_msg_consumer_add(f->t, name, &c, f), TREATY_OK);
}

static void start_daemon(struct fixture *f)
{
	REQUIRE(treatyd_start(&f->d, f->targets, "--retry-first=20ms",
			      "--retry-max=100ms", NULL));
}

static int set_up(void **state)
{
	struct fixture *f = mem_alloc(&mem_heap, sizeof *f);

	f->peer = http_peer_start("127.0.0.1");
	live_print(f->url, sizeof f->url, "http://127.0.0.1:%u/s/200",
		   http_peer_port(f->peer));
	live_print(f->targets, sizeof f->targets, "--http-targets=%s", f->url);
	start_daemon(f);
	f->t = live_open(f->d.agents, "shop", 1);
	offer(f, "any", sizeof(struct treaty_msg_consumer));
	/* As a program that was compiled for 0.2.0. */
	offer(f, "json", offsetof(struct treaty_msg_consumer, any_payload));
	*state = f;
	return 0;
}

static int tear_down(void **state)
{
	struct fixture *f = *state;
	int rc = treaty_close(f->t);

	treatyd_remove(&f->d);
	http_peer_stop(f->peer);
	mem_free(&mem_heap, f);
	return rc;
}

#define PUBLISH(f, ...)                                                        \
	treaty_msg_publish((f)->t, "test",                                     \
			   &(struct treaty_msg_delivery){                      \
				   .size = sizeof(struct treaty_msg_delivery), \
				   __VA_ARGS__ },                              \
			   (f)->xid)

static void want_got(struct fixture *f, int rc, const char *want)
{
	assert_int_equal(rc, TREATY_OK);
	assert_int_equal(live_settled(f->t, f->xid), TREATY_STATUS_COMMITTED);
	assert_string_equal(f->got, want);
}

static void want_shown(struct fixture *f, const char *text)
{
	uint64_t end = live_now_ms() + PATIENCE_MS;
	char request[200];
	bool found = false;

	live_print(request, sizeof request, "GET /api/v1/transactions/%s",
		   f->xid);
	while (!found && live_now_ms() < end) {
		char *answer = live_http(&f->d, request, NULL);

		found = answer && strstr(answer, text);
		free(answer);
		live_nap(5);
	}
	assert_true(found);
}

static void test_c_sends_bytes_types_and_tombstones(void **state)
{
	struct fixture *f = *state;

	want_got(f, PUBLISH(f, .to = "any", .payload = "7"),
		 "application/json|37|{}");
	want_got(f, PUBLISH(f, .to = "any", .bytes = protobuf, .n_bytes = 5),
		 "application/octet-stream|08960100ff|{}");
	want_got(f, PUBLISH(f, .to = "any", .bytes = "", .content_type = "a/b"),
		 "a/b||{}");
	want_got(f, PUBLISH(f, .to = "any", .tombstone = true, .key = "k"),
		 "|null|{}");
	want_got(
		f,
		PUBLISH(f, .to = "any", .payload = "7",
			.headers =
				"{\"Content-Type\":\"a/b+json\",\"host\":\"杭州\"}"),
		"a/b+json|37|{\"Content-Type\":\"a/b+json\",\"host\":\"杭州\"}");
	want_got(f,
		 PUBLISH(f, .to = "any", .bytes = protobuf, .n_bytes = 4,
			 .headers = "{\"content-type\":\"a/avro\"}"),
		 "a/avro|08960100|{\"content-type\":\"a/avro\"}");
	assert_int_equal(treaty_topic_subscribe(f->t, "t", "s", "any", NULL),
			 TREATY_OK);
	want_got(f,
		 PUBLISH(f, .topic = "t", .bytes = protobuf, .n_bytes = 4,
			 .content_type = "application/x-protobuf"),
		 "application/x-protobuf|08960100|{}");
}

static void test_c_refuses_contradictions(void **state)
{
	struct fixture *f = *state;
	const int codes[] = {
		PUBLISH(f, .to = "any", .payload = "1", .bytes = "1"),
		PUBLISH(f, .to = "any", .n_bytes = 1),
		PUBLISH(f, .to = "any", .tombstone = true),
		PUBLISH(f, .to = "any", .tombstone = true, .key = "k",
			.content_type = "a/b"),
		PUBLISH(f, .to = f->url, .tombstone = true, .key = "k"),
		PUBLISH(f, .to = "any", .content_type = "avro"),
		PUBLISH(f, .to = "any", .content_type = "a/b\r\nX: 1"),
		PUBLISH(f, .to = "any", .content_type = "a/b",
			.headers = "{\"content-type\":\"a/c\"}"),
		PUBLISH(f, .to = "any", .headers = "{\"city\":\"a\\nb\"}"),
		PUBLISH(f, .to = f->url, .headers = "{\"city\":\"杭州\"}"),
		treaty_topic_subscribe(f->t, "t", "s", "any",
				       "{\"content-type\":\"a/c\"}"),
	};

	for (size_t i = 0; i < ARRAY_LEN(codes); i++)
		if (codes[i] != TREATY_E_INVALID)
			fail_msg("number %zu gives %d", i, codes[i]);
}

static void want_posted(struct fixture *f, const char *members, int code,
			const char *says)
{
	char body[400], *answer;

	live_print(body, sizeof body,
		   "{\"name\":\"n\",\"submit\":true,\"wait_ms\":60000,"
		   "\"deliveries\":[{\"to\":\"msg:any\",%s}]}",
		   members);
	answer = live_http(&f->d, "POST /api/v1/messages", body);
	if (live_http_code(answer) != code ||
	    !strstr(code == 201 ? f->got : answer, says))
		fail_msg("%s: got %s; %s", members, f->got, answer);
	free(answer);
}

static void test_http_sends_bytes_types_and_tombstones(void **state)
{
	struct fixture *f = *state;

	want_posted(f, "\"data_base64\":\"CJYBAP8=\"", 201,
		    "application/octet-stream|08960100ff|");
	want_posted(f, "\"data_base64\":\"\",\"content_type\":\"a/b\"", 201,
		    "a/b||");
	want_posted(f, "\"data\":7,\"content_type\":\"a/b+json\"", 201,
		    "a/b+json|37|");
	want_posted(
		f,
		"\"data_base64\":\"bnVsbA==\",\"content_type\":\"application/json\"",
		201, "application/json|6e756c6c|");
	want_posted(f, "\"tombstone\":true,\"key\":\"k\"", 201, "|null|");
	want_posted(
		f, "\"headers\":{\"content-type\":\"a/c\",\"city\":\"杭州\"}",
		201, "a/c|7b7d|{\"content-type\":\"a/c\",\"city\":\"杭州\"}");
	want_posted(
		f,
		"\"data_base64\":\"AP8=\",\"headers\":{\"Content-Type\":\"a/d\"}",
		201, "a/d|00ff|{\"Content-Type\":\"a/d\"}");
	want_posted(f, "\"data_base64\":\"C*\"", 400, "standard base64");
	want_posted(f, "\"data_base64\":\"\",\"data\":1", 400,
		    "data_base64 must be omitted");
	want_posted(f, "\"tombstone\":true,\"key\":\"k\",\"data\":1", 400,
		    "tombstone must be omitted");
	want_posted(f, "\"tombstone\":true", 400, "needs a key");
	want_posted(f, "\"content_type\":\"\"", 400, "a media type");
}

static void test_a_url_gets_the_bytes_and_their_type(void **state)
{
	struct fixture *f = *state;
	char *last;

	assert_int_equal(PUBLISH(f, .to = f->url, .bytes = "a;b", .n_bytes = 3,
				 .content_type = "text/csv"),
			 TREATY_OK);
	assert_int_equal(live_settled(f->t, f->xid), TREATY_STATUS_COMMITTED);
	last = http_peer_last(f->peer);
	assert_non_null(strstr(last, "\r\nContent-Type: text/csv\r\n"));
	assert_non_null(strstr(last, "\r\n\r\na;b"));
	mem_free(&mem_heap, last);

	assert_int_equal(treaty_topic_subscribe(f->t, "u", "s", f->url, NULL),
			 TREATY_OK);
	assert_int_equal(
		PUBLISH(f, .topic = "u", .tombstone = true, .key = "k"),
		TREATY_OK);
	assert_int_equal(live_settled(f->t, f->xid),
			 TREATY_STATUS_COMMIT_FAILED);
	want_shown(f, "a tombstone cannot be sent to a URL");
	want_shown(f, "\"tombstone\":true");
	assert_int_equal(http_peer_requests(f->peer), 1);
}

static void test_a_consumer_of_json_gets_nothing_else(void **state)
{
	struct fixture *f = *state;

	want_got(f,
		 PUBLISH(f, .to = "json", .payload = "7",
			 .content_type = "a/b+json"),
		 "a/b+json|37|{}");
	assert_int_equal(PUBLISH(f, .to = "json", .bytes = "8", .n_bytes = 1),
			 TREATY_OK);
	assert_int_equal(live_settled(f->t, f->xid),
			 TREATY_STATUS_COMMIT_FAILED);
	want_shown(f, "set .any_payload");
	want_shown(
		f,
		"\"content_type\":\"application/octet-stream\",\"application_data\":\"8\"");
	assert_string_equal(f->got, "a/b+json|37|{}");
}

static void test_bytes_wait_for_an_agent_that_reads_them_across_a_restart(
	void **state)
{
	const struct bytes resource = BYTES("msg:late");
	struct msg hello = { .type = MSG_HELLO,
			     .id = 1,
			     .application = BYTES("old"),
			     .instance = BYTES("1"),
			     .list = &resource,
			     .n_list = 1 },
		   m;
	struct fixture *f = *state;
	struct sp_client old;

	sp_client_init(&old);
	assert_int_equal(sp_connect(&old, f->d.agents), OK);
	assert_int_equal(sp_send(&old, &hello), OK);
	assert_int_equal(sp_recv(&old, &m, PATIENCE_MS), OK);
	assert_int_equal(m.type, MSG_WELCOME);
	assert_int_equal(
		PUBLISH(f, .to = "late", .bytes = protobuf, .n_bytes = 5),
		TREATY_OK);
	want_shown(f, "the payload is not plain JSON");
	assert_int_equal(sp_send(&old, &(struct msg){ .type = MSG_PING }), OK);
	assert_int_equal(sp_recv(&old, &m, PATIENCE_MS), OK);
	assert_int_equal(m.type, MSG_PONG); /* and no command before it */
	sp_client_fini(&old);

	treatyd_kill(&f->d);
	start_daemon(f);
	offer(f, "late", sizeof(struct treaty_msg_consumer));
	want_got(f, TREATY_OK, "application/octet-stream|08960100ff|{}");
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(test_c_sends_bytes_types_and_tombstones),
		cmocka_unit_test(test_c_refuses_contradictions),
		cmocka_unit_test(test_http_sends_bytes_types_and_tombstones),
		cmocka_unit_test(test_a_url_gets_the_bytes_and_their_type),
		cmocka_unit_test(test_a_consumer_of_json_gets_nothing_else),
		cmocka_unit_test(
			test_bytes_wait_for_an_agent_that_reads_them_across_a_restart),
	};

	return cmocka_run_group_tests(tests, set_up, tear_down);
}

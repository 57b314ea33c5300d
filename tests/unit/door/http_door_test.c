#include "base/json.h"
#include "tc/door/budget.h"
#include "tests/fakes/http_line.h"

#include <stdio.h>

static int setup(void **state)
{
	struct http_config config = small_config();

	(void)state;
	return line_open(&config,
			 (struct gtx_view){ .number = 12,
					    .status = GTX_ROLLBACK_RETRYING });
}

#define HOST "Host: localhost\r\nAuthorization: " WORLD_BEARER "\r\n"
#define JSON "Content-Type: application/json\r\n"

static const char get_health[] = "GET /healthz HTTP/1.1\r\n" HOST "\r\n";
static const char post_retry[] =
	"POST /api/v1/transactions/12/retry HTTP/1.1\r\n" HOST JSON
	"Content-Length: 14\r\n\r\n{\"reason\":\"r\"}";

static void test_requests_share_a_connection(void **state)
{
	int fd = dial();
	const char *text;

	(void)state;
	for (int i = 0; i < 3; i++) {
		text = ask(fd, get_health);
		assert_true(begins(text, "HTTP/1.1 200 "));
		assert_non_null(strstr(text, "\r\n\r\n{\"status\":\"ok\"}"));
		assert_non_null(
			strstr(text, "X-Content-Type-Options: nosniff"));
		assert_non_null(strstr(text, "Cache-Control: no-store"));
		assert_null(strstr(text, "Connection: close"));
	}
	assert_int_equal(door.stats(door.self).accepted, 1);
	assert_int_equal(door.stats(door.self).messages_out, 3);
	close(fd);
	turn();
	assert_int_equal(door.stats(door.self).connections_now, 0);
}

static void test_a_refusal_is_a_problem_document_and_keeps_it_open(void **state)
{
	int fd = dial();
	const char *text = ask(fd, "GET /nowhere HTTP/1.1\r\n" HOST "\r\n");

	(void)state;
	assert_true(begins(text, "HTTP/1.1 404 "));
	assert_non_null(strstr(text, "application/problem+json"));
	text = ask(fd, "PUT /healthz HTTP/1.1\r\n" HOST
		       "Content-Length: 3\r\n\r\nabc");
	assert_true(begins(text, "HTTP/1.1 405 "));
	assert_non_null(strstr(text, "Allow: GET, HEAD\r\n"));
	text = ask(fd, get_health);
	assert_true(begins(text, "HTTP/1.1 200 "));
	close(fd);
}

static void test_head_has_headers_only(void **state)
{
	int fd = dial();
	const char *text = ask(fd, "HEAD /healthz HTTP/1.1\r\n" HOST "\r\n");

	(void)state;
	assert_true(begins(text, "HTTP/1.1 200 "));
	assert_non_null(strstr(text, "Content-Length: 15"));
	assert_null(strstr(text, "status"));
	close(fd);
}

static void test_an_action_waits_for_the_core(void **state)
{
	int fd = dial(), other = dial();
	struct reply reply = { .type = RQ_RETRY,
			       .err = OK,
			       .status = GTX_ROLLBACK_RETRYING };
	const char *text = ask(fd, post_retry);

	(void)state;
	assert_string_equal(text, "");
	assert_int_equal(world.events, 1);
	assert_int_equal(world.request.type, RQ_RETRY);
	assert_true(bytes_equal(world.request.reason, BYTES("r")));
	assert_false(door.idle(door.self));
	/* Meanwhile others are served. */
	assert_true(begins(ask(other, get_health), "HTTP/1.1 200 "));
	/* A reply that is somebody else's wakes nobody. */
	reply.id = world.request.id + 1;
	door.reply(door.self, &reply);
	assert_string_equal(heard(fd, NULL), "");
	reply.id = world.request.id;
	door.reply(door.self, &reply);
	assert_true(door.deadline(door.self) <= world.now_ms);
	text = heard(fd, NULL);
	assert_true(begins(text, "HTTP/1.1 200 "));
	assert_non_null(strstr(text, "\"status\":\"RollbackRetrying\""));
	assert_true(door.idle(door.self));
	/* The same reply again finds nobody. */
	door.reply(door.self, &reply);
	assert_string_equal(heard(fd, NULL), "");
	assert_true(begins(ask(fd, get_health), "HTTP/1.1 200 "));
	close(fd);
	close(other);
}

static const char post_message[] =
	"POST /api/v1/messages HTTP/1.1\r\n" HOST JSON
	"Content-Length: 60\r\n\r\n"
	"{\"name\":\"n\",\"submit\":true,\"deliveries\":[{\"to\":"
	"\"msg:stock\"}]}";

static void reply_with(struct reply reply)
{
	reply.type = world.request.type;
	reply.id = world.request.id;
	reply.xid = BYTES("10.0.0.1:8091:7");
	reply.status = GTX_BEGIN;
	door.reply(door.self, &reply);
}

static void test_a_message_is_several_questions(void **state)
{
	static const enum request_type steps[] = { RQ_BEGIN, RQ_REGISTER,
						   RQ_COMMIT };
	int fd = dial();
	const char *text = ask(fd, post_message);

	(void)state;
	for (size_t i = 0; i < ARRAY_LEN(steps); i++) {
		assert_string_equal(text, "");
		assert_int_equal(world.events, i + 1);
		assert_int_equal(world.request.type, steps[i]);
		reply_with((struct reply){ .branch = 8 });
		/* Not from within the reply: in the flush behind it. */
		assert_int_equal(world.events, i + 1);
		text = heard(fd, NULL);
	}
	assert_true(begins(text, "HTTP/1.1 201 "));
	assert_non_null(strstr(text, "\"branches\":[\"8\"]"));
	assert_true(door.idle(door.self));
	close(fd);
}

static void test_no_memory_between_two_questions_undoes(void **state)
{
	int fd = dial();
	const char *text;

	(void)state;
	say(fd, post_message);
	world.event_error = E_NOMEM;
	reply_with((struct reply){ .err = OK });
	door.flush(door.self);
	/* The registration found no memory: rolling back is asked next. */
	assert_int_equal(world.request.type, RQ_REGISTER);
	assert_int_equal(door.deadline(door.self), 0);
	world.event_error = OK;
	text = heard(fd, NULL);
	assert_int_equal(world.request.type, RQ_ROLLBACK);
	assert_string_equal(text, "");
	reply_with((struct reply){ .err = OK });
	text = heard(fd, NULL);
	assert_true(begins(text, "HTTP/1.1 503 "));
	assert_non_null(strstr(text, "nothing is delivered"));
	close(fd);
}

static void test_a_message_may_end_unknown_at_any_step(void **state)
{
	int fd = dial();
	const char *text;

	(void)state;
	say(fd, post_message);
	reply_with((struct reply){ .err = OK });
	(void)heard(fd, NULL);
	assert_int_equal(world.request.type, RQ_REGISTER);
	world.now_ms += 5000;
	text = heard(fd, NULL);
	assert_true(begins(text, "HTTP/1.1 504 "));
	assert_non_null(strstr(text, "\"xid\":\"10.0.0.1:8091:7\""));
	close(fd);
	/* The door may close at any step, too. */
	fd = dial();
	say(fd, post_message);
	reply_with((struct reply){ .err = OK });
	close(fd);
}

static void test_who_waits_longer_is_given_up_later(void **state)
{
	static const char commit[] =
		"POST /api/v1/transactions/12/commit HTTP/1.1\r\n" HOST JSON
		"Content-Length: 16\r\n\r\n{\"wait_ms\":4000}";
	int patient = dial(), other = dial();

	(void)state;
	say(patient, commit);
	world.now_ms += 1000;
	say(other, post_retry);
	assert_int_equal(door.deadline(door.self), 7000);
	world.now_ms = 7000;
	assert_true(begins(heard(other, NULL), "HTTP/1.1 504 "));
	assert_string_equal(heard(patient, NULL), "");
	world.now_ms = 9999;
	assert_string_equal(heard(patient, NULL), "");
	world.now_ms = 10000;
	assert_true(begins(heard(patient, NULL), "HTTP/1.1 504 "));
	close(patient);
	close(other);
}

/* Nothing else happens in the meantime: the door is not even called. */
static void test_an_answer_arrives_after_a_long_silence(void **state)
{
	static const char commit[] =
		"POST /api/v1/transactions/12/commit HTTP/1.1\r\n" HOST JSON
		"Content-Length: 17\r\n\r\n{\"wait_ms\":60000}";
	int fd = dial();

	(void)state;
	say(fd, commit);
	world.now_ms += 60000;
	reply_with((struct reply){ .err = OK });
	assert_true(begins(heard(fd, NULL), "HTTP/1.1 200 "));
	/* And who asked may go on. */
	world.now_ms += 9999;
	assert_true(begins(ask(fd, get_health), "HTTP/1.1 200 "));
	close(fd);
}

static void test_no_reply_means_the_outcome_is_unknown(void **state)
{
	struct reply late = { .err = OK };
	int fd = dial();
	const char *text = ask(fd, post_retry);

	(void)state;
	assert_string_equal(text, "");
	assert_int_equal(door.deadline(door.self), 6000);
	world.now_ms = 5999;
	assert_string_equal(heard(fd, NULL), "");
	world.now_ms = 6000;
	text = heard(fd, NULL);
	assert_true(begins(text, "HTTP/1.1 504 "));
	assert_non_null(strstr(text, "outcome_unknown"));
	assert_non_null(strstr(text, "10.0.0.1:8091:12"));
	late.id = world.request.id;
	door.reply(door.self, &late);
	assert_string_equal(heard(fd, NULL), "");
	close(fd);
}

static const char post_token[] =
	"POST /api/v1/tokens HTTP/1.1\r\n" HOST JSON
	"Content-Length: 32\r\n\r\n{\"label\":\"ci\",\"scopes\":[\"read\"]}";
static const char get_tokens[] = "GET /api/v1/tokens HTTP/1.1\r\n" HOST "\r\n";

/* Nobody hears of it before that, and who has nothing to do with it goes on. */
static void test_a_change_is_answered_when_it_is_durable(void **state)
{
	int changes = dial(), looks = dial(), other = dial();

	(void)state;
	world.slow = true;
	assert_string_equal(ask(changes, post_token), "");
	assert_string_equal(ask(looks, get_tokens), "");
	assert_true(begins(ask(other, get_health), "HTTP/1.1 200 "));
	assert_false(door.idle(door.self));
	world.changes.durable = world.changes.all;
	assert_true(begins(heard(changes, NULL), "HTTP/1.1 201 "));
	assert_true(begins(heard(looks, NULL), "HTTP/1.1 200 "));
	assert_true(door.idle(door.self));
	close(changes);
	close(looks);
	close(other);
}

static void test_a_change_that_is_never_durable_is_not_known(void **state)
{
	int fd = dial(), looks = dial();
	const char *text;

	(void)state;
	world.slow = true;
	assert_string_equal(ask(fd, post_token), "");
	assert_string_equal(ask(looks, get_tokens), "");
	world.now_ms = 6000;
	text = heard(fd, NULL);
	/* 503 would say that nothing was done, and be repeated. */
	assert_true(begins(text, "HTTP/1.1 504 "));
	assert_non_null(strstr(text, "check whether it was applied"));
	assert_null(strstr(text, "tty_"));
	assert_true(begins(heard(looks, NULL), "HTTP/1.1 503 "));
	close(fd);
	close(looks);
}

static const char get_finished[] =
	"GET /api/v1/transactions?state=finished HTTP/1.1\r\n" HOST "\r\n";

/* Others go on meanwhile, and who has left is forgotten. */
static void test_what_a_far_store_is_asked_holds_up_nobody(void **state)
{
	int asks = dial(), other = dial(), leaves = dial();

	(void)state;
	world.archived[0] = (struct archive){ .gtx = 11 };
	world.n_archived = 1;
	world.far = world.silent = true;
	assert_string_equal(ask(asks, get_finished), "");
	assert_string_equal(ask(leaves, get_finished), "");
	close(leaves);
	assert_true(begins(ask(other, get_health), "HTTP/1.1 200 "));
	world.silent = false;
	assert_non_null(strstr(heard(asks, NULL), "10.0.0.1:8091:11"));
	assert_true(begins(ask(other, get_health), "HTTP/1.1 200 "));
	assert_true(door.idle(door.self));
	close(asks);
	close(other);
}

static void test_a_far_store_is_not_waited_for_for_long(void **state)
{
	int fd = dial();

	(void)state;
	world.far = world.silent = true;
	assert_string_equal(ask(fd, get_finished), "");
	assert_int_equal(door.deadline(door.self), 4000);
	world.now_ms = 4000;
	assert_true(begins(heard(fd, NULL), "HTTP/1.1 503 "));
	assert_true(begins(ask(fd, get_health), "HTTP/1.1 200 "));
	close(fd);
}

static void test_no_memory_for_a_step_is_said(void **state)
{
	int fd = dial();
	const char *text;

	(void)state;
	world.event_error = E_NOMEM;
	text = ask(fd, post_retry);
	assert_true(begins(text, "HTTP/1.1 503 "));
	assert_non_null(strstr(text, "nothing was done"));
	close(fd);
}

static void test_a_client_that_left_while_waiting_is_forgotten(void **state)
{
	struct reply reply = { .err = OK };
	int fd = dial();

	(void)state;
	say(fd, post_retry);
	close(fd);
	turn();
	reply.id = world.request.id;
	door.reply(door.self, &reply);
	turn();
	assert_int_equal(door.stats(door.self).connections_now, 0);
	assert_true(door.idle(door.self));
}

static void test_a_trickling_client_is_cut_off(void **state)
{
	int fd = dial();
	bool end = false;

	(void)state;
	say(fd, "GET /healthz HT");
	for (int i = 0; i < 9 && !end; i++) {
		world.now_ms += 1000;
		(void)send(fd, "x", 1, MSG_NOSIGNAL);
		(void)heard(fd, &end);
	}
	assert_false(end);
	world.now_ms += 1000;
	(void)heard(fd, &end);
	assert_true(end);
	assert_int_equal(door.stats(door.self).connections_now, 0);
	assert_int_equal(door.stats(door.self).refused, 1);
	close(fd);
}

static void test_a_trickled_body_is_cut_off(void **state)
{
	int fd = dial();
	bool end;

	(void)state;
	say(fd, "POST /api/v1/transactions/12/retry HTTP/1.1\r\n" HOST JSON
		"Content-Length: 14\r\n\r\n{\"rea");
	world.now_ms += 9000;
	say(fd, "s");
	world.now_ms += 1000;
	(void)heard(fd, &end);
	assert_true(end);
	assert_int_equal(world.events, 0);
	close(fd);
}

static void test_an_idle_connection_is_closed_in_the_end(void **state)
{
	int fd = dial();
	bool end;

	(void)state;
	assert_true(begins(ask(fd, get_health), "HTTP/1.1 200 "));
	world.now_ms += 9999;
	assert_true(begins(ask(fd, get_health), "HTTP/1.1 200 "));
	world.now_ms += 10000;
	(void)heard(fd, &end);
	assert_true(end);
	assert_int_equal(door.stats(door.self).refused, 0);
	close(fd);
}

static void test_an_oversized_body_is_refused_before_it_comes(void **state)
{
	int fd = dial();
	const char *text = ask(
		fd, "POST /api/v1/transactions/12/retry HTTP/1.1\r\n" HOST JSON
		    "Content-Length: 4097\r\n\r\n");
	bool end;

	(void)state;
	assert_true(begins(text, "HTTP/1.1 413 "));
	(void)heard(fd, &end);
	assert_true(end);
	close(fd);
	fd = dial();
	text = ask(fd,
		   "POST /api/v1/transactions/12/retry HTTP/1.1\r\n" HOST JSON
		   "Transfer-Encoding: gzip, chunked\r\n\r\n");
	assert_true(begins(text, "HTTP/1.1 411 "));
	close(fd);
	assert_int_equal(world.events, 0);
}

static void test_garbage_is_answered_or_cut_off_and_harms_nobody(void **state)
{
	static const char *const garbage[] = {
		"\r\n\r\n\r\n",
		"GET\r\n\r\n",
		"GET /healthz HTTP/9.9\r\n" HOST "\r\n",
		"GET http://localhost/healthz HTTP/1.1\r\n" HOST "\r\n",
		"GET /%00healthz HTTP/1.1\r\n" HOST "\r\n",
		"GET /healthz HTTP/1.1\r\n\r\n",
		"POST /api/v1/transactions/12/retry HTTP/1.1\r\n" HOST JSON
		"Content-Length: -1\r\n\r\n",
		"POST /api/v1/transactions/12/retry HTTP/1.1\r\n" HOST JSON
		"Content-Length: 5\r\nContent-Length: 2\r\n\r\n{}abc",
		"\x16\x03\x01\x02\x00\x01\x00\x01\xfc\x03\x03",
		"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n",
	};

	(void)state;
	for (size_t i = 0; i < ARRAY_LEN(garbage); i++) {
		const char *text;
		int fd = dial();

		text = ask(fd, garbage[i]);
		if (begins(text, "HTTP/1.1 2"))
			fail_msg("taken: %s", garbage[i]);
		close(fd);
		turn();
		fd = dial();
		assert_true(begins(ask(fd, get_health), "HTTP/1.1 200 "));
		close(fd);
	}
	assert_int_equal(world.events, 0);
	turn();
	assert_int_equal(door.stats(door.self).connections_now, 0);
}

static void test_a_header_that_never_ends_is_refused(void **state)
{
	int fd = dial();
	char line[1001];
	bool end = false;

	(void)state;
	memset(line, 'a', sizeof line - 1);
	line[1] = ':';
	line[998] = '\r';
	line[999] = '\n';
	line[1000] = '\0';
	(void)send(fd, "GET /healthz HTTP/1.1\r\n", 23, MSG_NOSIGNAL);
	for (int i = 0; i < 100 && !end; i++) {
		(void)send(fd, line, 1000, MSG_NOSIGNAL);
		(void)heard(fd, &end);
	}
	assert_true(end);
	close(fd);
}

static bool is_closed(int fd)
{
	bool end;

	(void)heard(fd, &end);
	return end;
}

/* Eight connections, each with one request, in the order of the array. */
static void fill_to_the_limit(int fds[8])
{
	for (size_t i = 0; i < 8; i++) {
		fds[i] = dial();
		(void)ask(fds[i], get_health);
	}
}

static void close_all(const int *fds, size_t n)
{
	for (size_t i = 0; i < n; i++)
		close(fds[i]);
}

static void test_the_longest_idle_connection_gives_way(void **state)
{
	int fds[9];

	(void)state;
	fill_to_the_limit(fds);
	say(fds[0], post_retry);
	(void)ask(fds[1], get_health);
	world.now_ms += 1000;
	/* This request is still unread when the new connection is accepted. */
	assert_true(send(fds[2], get_health, strlen(get_health), 0) > 0);
	fds[8] = dial();
	assert_true(begins(ask(fds[8], get_health), "HTTP/1.1 200 "));
	assert_true(begins(heard(fds[2], NULL), "HTTP/1.1 200 "));
	for (size_t i = 0; i < ARRAY_LEN(fds); i++)
		assert_int_equal(is_closed(fds[i]), i == 3);
	assert_int_equal(door.stats(door.self).evicted, 1);
	close_all(fds, ARRAY_LEN(fds));
}

static void test_a_connection_in_use_ends_only_with_notice(void **state)
{
	const char *text;
	int fds[9];

	(void)state;
	fill_to_the_limit(fds);
	world.now_ms += 999;
	fds[8] = dial();
	text = ask(fds[8], get_health);
	assert_true(begins(text, "HTTP/1.1 200 "));
	assert_non_null(strstr(text, "Connection: close\r\n"));
	for (size_t i = 0; i < ARRAY_LEN(fds); i++)
		assert_int_equal(is_closed(fds[i]), i == 8);
	close_all(fds, ARRAY_LEN(fds));
}

static void test_connections_that_never_ask_give_way(void **state)
{
	int fds[10];

	(void)state;
	for (size_t i = 0; i < ARRAY_LEN(fds); i++)
		fds[i] = dial();
	turn();
	world.now_ms += 1000;
	assert_int_equal(door.deadline(door.self), world.now_ms);
	for (size_t i = 0; i < ARRAY_LEN(fds); i++)
		assert_int_equal(is_closed(fds[i]), i < 2);
	close_all(fds, ARRAY_LEN(fds));
}

static const char post_begin[] =
	"POST /api/v1/transactions HTTP/1.1\r\n" HOST JSON
	"Content-Length: 12\r\n\r\n{\"name\":\"a\"}";

/* Eight begins wait for the core, and two more have arrived. */
static void overfill_with_begins(int fds[10])
{
	for (size_t i = 0; i < 10; i++) {
		fds[i] = dial();
		assert_string_equal(ask(fds[i], post_begin), "");
	}
}

static void test_a_burst_waits_for_room_in_order(void **state)
{
	struct reply reply = { .type = RQ_BEGIN, .xid = BYTES("h:1:2") };
	int fds[10];

	(void)state;
	overfill_with_begins(fds);
	world.now_ms += 999;
	for (size_t i = 7; i < ARRAY_LEN(fds); i++) {
		reply.id = world.request.id;
		door.reply(door.self, &reply);
		assert_true(begins(heard(fds[i], NULL), "HTTP/1.1 201 "));
	}
	assert_int_equal(door.stats(door.self).overloaded, 0);
	close_all(fds, ARRAY_LEN(fds));
}

static void test_a_second_without_room_starts_the_refusals(void **state)
{
	int fds[12];
	uint64_t last_asked;

	(void)state;
	overfill_with_begins(fds);
	last_asked = world.request.id;
	world.now_ms += 1000;
	assert_int_equal(door.deadline(door.self), world.now_ms);
	assert_true(begins(heard(fds[8], NULL), "HTTP/1.1 429 "));
	assert_true(begins(heard(fds[9], NULL), "HTTP/1.1 429 "));
	fds[10] = dial();
	assert_true(begins(ask(fds[10], post_begin), "HTTP/1.1 429 "));
	/* This one is still deferred when the listener closes. */
	world.now_ms += 1000;
	fds[11] = dial();
	assert_string_equal(ask(fds[11], post_begin), "");
	assert_int_equal(world.request.id, last_asked);
	close_all(fds, ARRAY_LEN(fds));
}

static void test_the_hot_row_queue_grows_only_with_the_setting(void **state)
{
	static const unsigned sizes[][2] = { { 0, 64 },
					     { 256, 64 },
					     { 4096, 1024 } };
	struct http_config config = small_config();

	(void)state;
	for (size_t i = 0; i < ARRAY_LEN(sizes); i++) {
		int fd;

		door.close(door.self);
		config.connections_max = sizes[i][0];
		open_door(&config);
		fd = dial();
		say(fd,
		    "POST /api/v1/transactions/12/queue HTTP/1.1\r\n" HOST JSON
		    "Content-Length: 22\r\n\r\n{\"rows\":[\"t/1@h:1:2\"]}");
		assert_int_equal(world.request.queue.waiting_max, sizes[i][1]);
		close(fd);
	}
}

/* As the loop does it: only when there is something, or it is time. */
static void loop_until_quiet(void)
{
	for (int quiet = 0; quiet < 20;) {
		struct pollfd p = { .fd = door.fd, .events = POLLIN };

		if (poll(&p, 1, 1) > 0 ||
		    door.deadline(door.self) <= world.now_ms) {
			(void)door.process(door.self, world.now_ms);
			quiet = 0;
		} else {
			quiet++;
		}
		door.flush(door.self);
	}
}

/* The library does not listen while it is full; it must be woken when it is
 * not any more. */
static void test_a_full_door_takes_new_ones_as_soon_as_some_left(void **state)
{
	int fds[12 + HTTP_SPARE_CONNECTIONS], fd;
	char text[100] = { 0 };

	(void)state;
	for (size_t i = 0; i < ARRAY_LEN(fds); i++)
		fds[i] = dial();
	loop_until_quiet();
	for (size_t i = 0; i < ARRAY_LEN(fds); i++)
		close(fds[i]);
	loop_until_quiet();
	fd = dial();
	assert_int_equal(send(fd, get_health, strlen(get_health), MSG_NOSIGNAL),
			 strlen(get_health));
	loop_until_quiet();
	assert_true(recv(fd, text, sizeof text - 1, MSG_DONTWAIT) > 0);
	assert_true(begins(text, "HTTP/1.1 200 "));
	close(fd);
}

static void test_draining_takes_nobody_new_but_ends_what_it_has(void **state)
{
	struct reply reply = { .err = OK };
	int fd = dial(), late;
	bool end;

	(void)state;
	say(fd, post_retry);
	door.drain(door.self);
	late = socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0);
	{
		struct sockaddr_in to = { .sin_family = AF_INET };

		to.sin_addr.s_addr = htonl(INADDR_LOOPBACK);
		to.sin_port = htons((uint16_t)strtoul(
			strrchr(door.address, ':') + 1, NULL, 10));
		assert_int_equal(
			connect(late, (struct sockaddr *)&to, sizeof to), -1);
	}
	assert_false(door.idle(door.self));
	reply.id = world.request.id;
	door.reply(door.self, &reply);
	assert_true(begins(heard(fd, &end), "HTTP/1.1 200 "));
	assert_true(door.idle(door.self));
	close(fd);
	close(late);
}

static void test_closing_tells_who_waits_that_it_is_not_known(void **state)
{
	struct http_config config = small_config();
	char text[2048];
	int fd = dial();
	ssize_t n;

	(void)state;
	say(fd, post_retry);
	door.close(door.self);
	n = recv(fd, text, sizeof text - 1, 0);
	assert_true(n > 0);
	text[n] = '\0';
	assert_true(begins(text, "HTTP/1.1 504 "));
	close(fd);
	open_door(&config);
}

static int try_address(const char *address, const char *says)
{
	struct http_config config = small_config();
	struct door other;
	struct buf error;
	int rc;

	config.address = address;
	buf_init(&error, &mem_heap);
	rc = http_open(&other, &mem_heap, &config, &world_port, &error);
	if (rc == OK) {
		assert_true(begins(other.address, says));
		other.close(other.self);
	} else if (!strstr(buf_text(&error), says)) {
		fail_msg("%s: %s", address, buf_text(&error));
	}
	buf_fini(&error);
	return rc;
}

static void test_only_the_loopback_is_listened_on(void **state)
{
	(void)state;
	assert_int_equal(try_address("0.0.0.0:0", "nothing is encrypted"),
			 E_DENIED);
	assert_int_equal(try_address("192.0.2.1:0", "nothing is encrypted"),
			 E_DENIED);
	assert_int_equal(try_address("[::]:0", "nothing is encrypted"),
			 E_DENIED);
	assert_int_equal(try_address("127.0.0.1", "such as"), E_INVALID);
	assert_int_equal(try_address("127.0.0.1:", "such as"), E_INVALID);
	assert_int_equal(try_address("127.0.0.1:70000", "such as"), E_INVALID);
	assert_int_equal(try_address("127.0.0.1:7x", "such as"), E_INVALID);
	assert_int_equal(try_address("example.org:80", "such as"), E_INVALID);
	assert_int_equal(try_address("", "such as"), E_INVALID);
	assert_int_equal(try_address("localhost:0", "127.0.0.1:"), OK);
	assert_int_equal(try_address("127.0.0.2:0", "127.0.0.2:"), OK);
	assert_int_equal(try_address(door.address, "another port"), E_IO);
}

static void open_limited(uint64_t strangers, uint64_t known)
{
	struct http_config config = small_config();

	door.close(door.self);
	config.rate.of[RATE_STRANGER] =
		(struct http_rate_limit){ .per_s = strangers,
					  .burst = strangers };
	config.rate.of[RATE_KNOWN] =
		(struct http_rate_limit){ .per_s = known, .burst = known };
	open_door(&config);
}

/* The last one is told when to come again, and may. */
static void test_a_stranger_that_asks_too_much_is_told_to_wait(void **state)
{
	static const char known[] =
		"GET /api/v1/stats HTTP/1.1\r\n" HOST "\r\n";
	const char *text;
	int fd;

	(void)state;
	open_limited(2, 3);
	fd = dial();
	assert_true(begins(ask(fd, get_health), "HTTP/1.1 200 "));
	assert_true(begins(ask(fd, "GET /api/v1/stats HTTP/1.1\r\n"
				   "Host: localhost\r\n\r\n"),
			   "HTTP/1.1 401 "));
	text = ask(fd, get_health);
	assert_true(begins(text, "HTTP/1.1 429 "));
	assert_non_null(strstr(text, "\r\nRetry-After: 1\r\n"));
	assert_non_null(strstr(text, "\"code\":\"too_many\""));
	assert_int_equal(door.stats(door.self).limited, 1);
	for (int i = 0; i < 3; i++)
		assert_true(begins(ask(fd, known), "HTTP/1.1 200 "));
	assert_true(begins(ask(fd, known), "HTTP/1.1 429 "));
	world.now_ms += 500;
	assert_true(begins(ask(fd, get_health), "HTTP/1.1 200 "));
	assert_true(begins(ask(fd, get_health), "HTTP/1.1 429 "));
	assert_true(begins(ask(fd, known), "HTTP/1.1 200 "));
	assert_int_equal(world.events, 0);
	close(fd);
}

/* An order that is refused for this is not given. */
static void test_what_is_too_much_is_not_done(void **state)
{
	int fd;

	(void)state;
	open_limited(1, 1);
	fd = dial();
	say(fd, post_retry);
	assert_int_equal(world.events, 1);
	door.reply(door.self,
		   &(struct reply){ .err = OK, .id = world.request.id });
	assert_true(begins(heard(fd, NULL), "HTTP/1.1 200 "));
	assert_true(begins(ask(fd, post_retry), "HTTP/1.1 429 "));
	assert_int_equal(world.events, 1);
	close(fd);
}

static bool visit(void)
{
	int fd = dial();
	const char *text =
		ask(fd, "GET /api/v1/transactions HTTP/1.1\r\n" HOST "\r\n");

	assert_false(begins(text, "HTTP/1.1 4"));
	close(fd);
	turn();
	return begins(text, "HTTP/1.1 200 ");
}

static void test_no_memory_anywhere_leaks_nothing(void **state)
{
	struct http_config config = small_config();

	(void)state;
	sweep_door(&config, visit);
}

#define DOOR_TEST(f) cmocka_unit_test_setup_teardown(f, setup, line_close)

int main(void)
{
	const struct CMUnitTest tests[] = {
		DOOR_TEST(test_requests_share_a_connection),
		DOOR_TEST(
			test_a_refusal_is_a_problem_document_and_keeps_it_open),
		DOOR_TEST(test_head_has_headers_only),
		DOOR_TEST(test_an_action_waits_for_the_core),
		DOOR_TEST(test_a_message_is_several_questions),
		DOOR_TEST(test_no_memory_between_two_questions_undoes),
		DOOR_TEST(test_a_message_may_end_unknown_at_any_step),
		DOOR_TEST(test_who_waits_longer_is_given_up_later),
		DOOR_TEST(test_an_answer_arrives_after_a_long_silence),
		DOOR_TEST(test_no_reply_means_the_outcome_is_unknown),
		DOOR_TEST(test_a_change_is_answered_when_it_is_durable),
		DOOR_TEST(test_a_change_that_is_never_durable_is_not_known),
		DOOR_TEST(test_what_a_far_store_is_asked_holds_up_nobody),
		DOOR_TEST(test_a_far_store_is_not_waited_for_for_long),
		DOOR_TEST(test_no_memory_for_a_step_is_said),
		DOOR_TEST(test_a_client_that_left_while_waiting_is_forgotten),
		DOOR_TEST(test_a_trickling_client_is_cut_off),
		DOOR_TEST(test_a_trickled_body_is_cut_off),
		DOOR_TEST(test_an_idle_connection_is_closed_in_the_end),
		DOOR_TEST(test_an_oversized_body_is_refused_before_it_comes),
		DOOR_TEST(test_garbage_is_answered_or_cut_off_and_harms_nobody),
		DOOR_TEST(test_a_header_that_never_ends_is_refused),
		DOOR_TEST(test_the_longest_idle_connection_gives_way),
		DOOR_TEST(test_a_connection_in_use_ends_only_with_notice),
		DOOR_TEST(test_connections_that_never_ask_give_way),
		DOOR_TEST(test_a_burst_waits_for_room_in_order),
		DOOR_TEST(test_a_second_without_room_starts_the_refusals),
		DOOR_TEST(test_the_hot_row_queue_grows_only_with_the_setting),
		DOOR_TEST(test_a_full_door_takes_new_ones_as_soon_as_some_left),
		DOOR_TEST(test_draining_takes_nobody_new_but_ends_what_it_has),
		DOOR_TEST(test_closing_tells_who_waits_that_it_is_not_known),
		DOOR_TEST(test_only_the_loopback_is_listened_on),
		DOOR_TEST(test_a_stranger_that_asks_too_much_is_told_to_wait),
		DOOR_TEST(test_what_is_too_much_is_not_done),
		DOOR_TEST(test_no_memory_anywhere_leaks_nothing),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}

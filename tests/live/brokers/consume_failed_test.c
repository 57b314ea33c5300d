#include "tests/fakes/asserts.h"
#include "tests/fakes/free_port.h"
#include "tests/live/support/broker_proc.h"
#include "tests/live/support/child.h"
#include "tests/live/support/live.h"
#include "tests/live/support/servers.h"

#include <hiredis/hiredis.h>
#include <pthread.h>
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

#include <treaty/consume.h>

/*
 * What becomes of an event that is not done at once, with a real treatyd and a
 * real redis-server. The program also is a consumer that dies of its event.
 */

#define HEARD_MAX 50

struct heard {
	char id[80], payload[80], key[20];
	size_t len;
	uint64_t attempt;
	char headers[40];
};

struct world {
	struct treatyd d;
	struct treaty *t;
	struct proc redis;
	int port;
	struct treaty_consume *c;

	pthread_mutex_t lock; /* what follows */
	struct heard heard[HEARD_MAX];
	int n_heard;
	int refuse, fail; /* so many are */
};

/* With a delay of asynchronous writes, a kill could revive the previous test's message,
 * whose consumer is closed. */
static void start_daemon(struct world *w)
{
	assert_true(treatyd_start(&w->d, "--retry-first=20ms",
				  "--retry-max=200ms", "--lazy=0ms", NULL));
}

static int up(void **state)
{
	struct world *w = calloc(1, sizeof *w);

	assert_non_null(w);
	assert_int_equal(servers_start(&servers, 0), 0);
	assert_int_equal(pthread_mutex_init(&w->lock, NULL), 0);
	w->port = free_port();
	redis_start(&w->redis, servers.dir, w->port);
	start_daemon(w);
	w->t = live_open(w->d.agents, "shop", 2);
	*state = w;
	return 0;
}

static int down(void **state)
{
	struct world *w = *state;

	proc_kill(&w->redis);
	assert_int_equal(treaty_close(w->t), TREATY_OK);
	treatyd_remove(&w->d);
	servers_stop(&servers);
	free(w);
	return 0;
}

/* ---- consuming ---- */

static enum treaty_msg_answer on_event(void *ctx, struct treaty_event *e)
{
	enum treaty_msg_answer answer = TREATY_MSG_DONE;
	struct world *w = ctx;
	struct heard *h;

	(void)pthread_mutex_lock(&w->lock);
	REQUIRE(w->n_heard < HEARD_MAX);
	h = &w->heard[w->n_heard++];
	live_print(h->id, sizeof h->id, "%s", treaty_event_id(e));
	live_print(h->key, sizeof h->key, "%s", treaty_event_key(e, NULL));
	REQUIRE(strlen(treaty_event_payload(e, &h->len)) <= h->len &&
		h->len < sizeof h->payload);
	memcpy(h->payload, treaty_event_payload(e, NULL), h->len + 1);
	live_print(h->headers, sizeof h->headers, "%s",
		   treaty_event_headers(e));
	h->attempt = treaty_event_attempt(e);
	if (w->refuse > 0) {
		w->refuse--;
		treaty_event_error(e, "no such customer");
		answer = TREATY_MSG_REFUSED;
	} else if (w->fail > 0) {
		w->fail--;
		treaty_event_error(e, "the shelf is locked");
		answer = TREATY_MSG_RETRY;
	}
	(void)pthread_mutex_unlock(&w->lock);
	return answer;
}

static void consume(struct world *w, const char *stream,
		    struct treaty_consume_options o)
{
	char url[100];

	live_print(url, sizeof url, "redis://127.0.0.1:%d/%s", w->port, stream);
	o.size = sizeof o;
	o.name = stream;
	o.from = url;
	if (o.pause_first_ms == 0)
		o.pause_first_ms = 5;
	w->n_heard = w->refuse = w->fail = 0;
	if (!o.on_event) {
		o.on_event = on_event;
		o.ctx = w;
	}
	if (treaty_consume_open(w->t, &o, &w->c) != TREATY_OK)
		fail_msg("%s", treaty_consume_error());
}

static struct heard heard(struct world *w, int i)
{
	uint64_t end = live_now_ms() + PATIENCE_MS;
	struct heard h;
	int n = 0;

	while (n <= i && live_now_ms() < end) {
		live_nap(2);
		(void)pthread_mutex_lock(&w->lock);
		n = w->n_heard;
		h = w->heard[i];
		(void)pthread_mutex_unlock(&w->lock);
	}
	assert_true(n > i);
	return h;
}

static void want_acknowledged(const struct world *w, const char *stream)
{
	long long left = 1;

	for (int i = 0; i < PATIENCE_MS / 10 && left > 0; i++) {
		redisReply *r =
			redis_ask(w->port, "XPENDING %s %s", stream, stream);

		live_nap(10);
		left = r && r->type == REDIS_REPLY_ARRAY
			       ? r->element[0]->integer
			       : 1;
		if (r)
			freeReplyObject(r);
	}
	assert_int_equal(left, 0);
}

/* ---- dead letters ---- */

/* The text of a member of the first one. */
static void first_letter(const char *answer, const char *member, char out[100])
{
	char head[40];
	const char *p;

	live_print(head, sizeof head, "\"%s\":\"", member);
	p = strstr(answer, head);
	assert_non_null(p);
	p += strlen(head);
	live_print(out, 100, "%.*s", (int)strcspn(p, "\""), p);
}

static char *wait_letter(const struct world *w, const char *says)
{
	char *answer = live_http(&w->d, "GET /api/v1/dead-letters", NULL);

	for (int i = 0; i < PATIENCE_MS / 10 && answer && !strstr(answer, says);
	     i++) {
		live_nap(10);
		free(answer);
		answer = live_http(&w->d, "GET /api/v1/dead-letters", NULL);
	}
	assert_has(answer, says);
	return answer;
}

/* As `treaty message replay` does. */
static void replay(const struct world *w, const char *says)
{
	char *answer = wait_letter(w, says), xid[100], branch[100];
	char request[300];

	first_letter(answer, "xid", xid);
	first_letter(answer, "branch", branch);
	free(answer);
	live_print(request, sizeof request,
		   "POST /api/v1/dead-letters/%s/%s/replay", xid, branch);
	answer = live_http(&w->d, request, "{\"reason\":\"mended\"}");
	assert_int_equal(live_http_code(answer), 200);
	free(answer);
}

/* ---- the tests ---- */

static void test_events_of_others_are_consumed(void **state)
{
	struct world *w = *state;
	struct heard h;

	freeReplyObject(redis_ask(w->port, "XADD others 1-1 id 7 sum 40"));
	freeReplyObject(redis_ask(
		w->port, "XADD others 1-2 id 7 payload %s key k headers %s",
		"[1, 2]", "{\"shop\":\"7\"}"));
	consume(w, "others", (struct treaty_consume_options){ 0 });
	h = heard(w, 0);
	assert_string_equal(h.id, "others/1-1");
	assert_string_equal(h.payload, "{\"id\":\"7\",\"sum\":\"40\"}");
	assert_string_equal(h.key, "");
	h = heard(w, 1);
	assert_string_equal(h.id, "others/1-2");
	assert_string_equal(h.payload, "[1, 2]");
	assert_string_equal(h.key, "k");
	assert_string_equal(h.headers, "{\"shop\":\"7\"}");
	want_acknowledged(w, "others");
	treaty_consume_close(w->c);
}

static void test_what_fails_comes_again_in_its_place(void **state)
{
	struct world *w = *state;
	struct heard h;

	consume(w, "again", (struct treaty_consume_options){ 0 });
	w->fail = 3;
	freeReplyObject(redis_ask(w->port, "XADD again 1-1 payload 1"));
	freeReplyObject(redis_ask(w->port, "XADD again 1-2 payload 2"));
	for (uint64_t i = 0; i < 4; i++) {
		h = heard(w, (int)i);
		assert_string_equal(h.payload, "1");
		assert_int_equal(h.attempt, i + 1);
	}
	h = heard(w, 4);
	assert_string_equal(h.payload, "2");
	assert_int_equal(h.attempt, 1);
	want_acknowledged(w, "again");
	treaty_consume_close(w->c);
}

static void test_what_fails_for_long_is_tried_on_by_treaty(void **state)
{
	static const uint64_t schedule[] = { 50, 50 };
	struct world *w = *state;
	struct heard h;

	consume(w, "long",
		(struct treaty_consume_options){ .attempts_max = 2,
						 .schedule_ms = schedule,
						 .n_schedule =
							 ARRAY_LEN(schedule) });
	w->fail = 3;
	freeReplyObject(redis_ask(w->port, "XADD long 1-1 payload 1 key k"));
	h = heard(w, 3);
	assert_string_equal(h.id, "long/1-1");
	assert_string_equal(h.payload, "1");
	assert_string_equal(h.key, "k");
	assert_int_equal(h.attempt, 4);
	assert_true(live_quiet(&w->d));

	w->fail = 4; /* and once more than the schedule has */
	freeReplyObject(redis_ask(w->port, "XADD long 1-2 payload 2"));
	replay(w, "the shelf is locked");
	h = heard(w, 8);
	assert_string_equal(h.payload, "2");
	assert_int_equal(h.attempt, 5);
	assert_true(live_quiet(&w->d));
	treaty_consume_close(w->c);
}

/* It is no JSON, and no text. */
static void test_a_poisoned_event_is_a_dead_letter(void **state)
{
	static const char bytes[] = "\xff\0{\"\n";
	struct world *w = *state;
	struct heard h;

	consume(w, "poison", (struct treaty_consume_options){ 0 });
	w->refuse = 1;
	freeReplyObject(redis_ask(w->port, "XADD poison 1-1 payload %b key %b",
				  bytes, sizeof bytes, bytes, sizeof bytes));
	freeReplyObject(redis_ask(w->port, "XADD poison 1-2 payload 2"));
	h = heard(w, 1); /* those behind it go on */
	assert_string_equal(h.payload, "2");
	want_acknowledged(w, "poison");
	live_nap(100);
	assert_int_equal(w->n_heard, 2); /* nobody tries it by himself */
	replay(w, "no such customer");
	h = heard(w, 2);
	assert_string_equal(h.id, "poison/1-1");
	assert_int_equal(h.len, sizeof bytes);
	assert_memory_equal(h.payload, bytes, sizeof bytes);
	assert_int_equal(h.attempt, 2);
	assert_true(live_quiet(&w->d));
	treaty_consume_close(w->c);
}

static void test_no_event_is_skipped_while_treaty_is_away(void **state)
{
	struct world *w = *state;
	struct heard h;

	consume(w, "away", (struct treaty_consume_options){ 0 });
	w->refuse = 1;
	treatyd_kill(&w->d);
	freeReplyObject(redis_ask(w->port, "XADD away 1-1 payload 1"));
	freeReplyObject(redis_ask(w->port, "XADD away 1-2 payload 2"));
	h = heard(w, 0);
	assert_string_equal(h.payload, "1");
	live_nap(300);
	assert_int_equal(w->n_heard, 1);
	start_daemon(w);
	h = heard(w, 1);
	assert_string_equal(h.payload, "2");
	replay(w, "no such customer");
	h = heard(w, 2);
	assert_string_equal(h.payload, "1");
	assert_true(live_quiet(&w->d));
	treaty_consume_close(w->c);
}

static _Atomic enum { GATE_OPEN, GATE_SHUT, GATE_REACHED } submit_gate;

static int wait_at_gate(void *ctx, const struct treaty_hook_event *e)
{
	(void)ctx;
	if (e->step != TREATY_STEP_COMMIT || submit_gate != GATE_SHUT)
		return TREATY_OK;
	submit_gate = GATE_REACHED;
	while (submit_gate != GATE_OPEN)
		live_nap(5);
	return TREATY_OK;
}

/* Submitting it again would be answered "unknown" for ever. */
static void test_a_message_without_a_record_is_handed_over_anew(void **state)
{
	const uint64_t end = live_now_ms() + PATIENCE_MS;
	struct world *w = *state;
	char wipe[200];

	submit_gate = GATE_SHUT;
	OKAY(treaty_hook_add(w->t, wait_at_gate, NULL));
	consume(w, "lost", (struct treaty_consume_options){ 0 });
	w->refuse = 1;
	freeReplyObject(redis_ask(w->port, "XADD lost 1-1 payload 1"));
	while (submit_gate != GATE_REACHED && live_now_ms() < end)
		live_nap(5);
	treatyd_kill(&w->d);
	live_print(wipe, sizeof wipe, "rm -r '%s'", w->d.data);
	assert_int_equal(system(wipe), 0);
	start_daemon(w);
	submit_gate = GATE_OPEN;
	want_acknowledged(w, "lost");
	replay(w, "no such customer");
	assert_string_equal(heard(w, 1).payload, "1");
	assert_true(live_quiet(&w->d));
	treaty_consume_close(w->c);
}

/* Its group is gone with it, and so is what Redis lost in a crash. */
static void test_a_stream_that_is_made_anew_is_consumed(void **state)
{
	struct world *w = *state;

	consume(w, "anew", (struct treaty_consume_options){ 0 });
	freeReplyObject(redis_ask(w->port, "XADD anew 1-1 payload 1"));
	assert_string_equal(heard(w, 0).payload, "1");
	want_acknowledged(w, "anew");
	freeReplyObject(redis_ask(w->port, "DEL anew"));
	freeReplyObject(redis_ask(w->port, "XADD anew 2-1 payload 2"));
	assert_string_equal(heard(w, 1).payload, "2");
	want_acknowledged(w, "anew");
	treaty_consume_close(w->c);
}

/* By another process that died, and then somebody deleted it. */
static void test_a_deleted_entry_holds_nobody_up(void **state)
{
	struct world *w = *state;

	freeReplyObject(
		redis_ask(w->port, "XGROUP CREATE gone gone 0 MKSTREAM"));
	freeReplyObject(redis_ask(w->port, "XADD gone 1-1 payload 1"));
	freeReplyObject(redis_ask(w->port, "XADD gone 1-2 payload 2"));
	freeReplyObject(redis_ask(
		w->port, "XREADGROUP GROUP gone me COUNT 1 STREAMS gone >"));
	freeReplyObject(redis_ask(w->port, "XDEL gone 1-1"));
	consume(w, "gone", (struct treaty_consume_options){ .member = "me" });
	assert_string_equal(heard(w, 0).payload, "2");
	want_acknowledged(w, "gone");
	treaty_consume_close(w->c);
}

/* It may connect, and nothing else, until somebody gives it the right. */
static void test_a_missing_right_is_waited_for(void **state)
{
	struct world *w = *state;

	freeReplyObject(redis_ask(
		w->port, "ACL SETUSER shop on >secret ~* +@all -xreadgroup"));
	consume(w, "right",
		(struct treaty_consume_options){ .user = "shop",
						 .password = "secret" });
	freeReplyObject(redis_ask(w->port, "XADD right 1-1 payload 1"));
	live_nap(300);
	assert_int_equal(w->n_heard, 0);
	freeReplyObject(redis_ask(w->port, "ACL SETUSER shop +xreadgroup"));
	assert_string_equal(heard(w, 0).payload, "1");
	treaty_consume_close(w->c);
}

/* Another consumer of the name, on the same handle. */
static void test_a_closed_consumer_leaves_all_to_the_next(void **state)
{
	struct world *w = *state;
	struct treaty_msg_delivery d = { .size = sizeof d,
					 .to = "closed",
					 .payload = "{\"direct\":1}" };
	int direct = 0;

	consume(w, "closed", (struct treaty_consume_options){ 0 });
	w->fail = 1000;
	freeReplyObject(redis_ask(w->port, "XADD closed 1-1 payload 1"));
	(void)heard(w, 1);
	treaty_consume_close(w->c);
	assert_int_equal(treaty_msg_publish(w->t, "x", &d, NULL), TREATY_OK);
	live_nap(50);
	consume(w, "closed", (struct treaty_consume_options){ 0 });
	for (int i = 0; i < 2; i++) /* in any order */
		direct += strcmp(heard(w, i).payload, d.payload) == 0;
	assert_int_equal(direct, 1);
	want_acknowledged(w, "closed");
	assert_true(live_quiet(&w->d));
	treaty_consume_close(w->c);
}

static enum treaty_msg_answer on_event_slowly(void *ctx, struct treaty_event *e)
{
	live_nap(50);
	return on_event(ctx, e);
}

static void test_many_letters_do_not_keep_an_event_waiting(void **state)
{
	struct world *w = *state;
	struct treaty_msg_delivery d = { .size = sizeof d,
					 .to = "many",
					 .payload = "{\"letter\":1}" };
	struct treaty_msg *m;
	const int letters = 45;
	int at = 0;

	assert_int_equal(
		treaty_msg_prepare(
			w->t,
			&(struct treaty_msg_options){
				.size = sizeof(struct treaty_msg_options) },
			&m),
		TREATY_OK);
	for (int i = 0; i < letters; i++)
		assert_int_equal(treaty_msg_add(m, &d, NULL), TREATY_OK);
	consume(w, "many",
		(struct treaty_consume_options){ .on_event = on_event_slowly,
						 .ctx = w });
	(void)pthread_mutex_lock(&w->lock); /* on_event waits for it */
	assert_int_equal(treaty_msg_submit(m), TREATY_OK);
	treaty_msg_free(m);
	live_nap(300); /* so that they come first */
	freeReplyObject(redis_ask(w->port, "XADD many 1-1 payload 1"));
	(void)pthread_mutex_unlock(&w->lock);
	(void)heard(w, letters);
	while (strcmp(w->heard[at].payload, "1") != 0)
		at++;
	assert_true(at < letters);
	want_acknowledged(w, "many");
	assert_true(live_quiet(&w->d));
	treaty_consume_close(w->c);
}

static void *close_it(void *consumer)
{
	treaty_consume_close(consumer);
	return NULL;
}

/* … who has to wait until it has ended. */
static void test_a_consumer_that_closes_keeps_its_name(void **state)
{
	struct world *w = *state;
	struct treaty_consume *c, *next;
	const struct treaty_consume_options o = {
		.size = sizeof o,
		.name = "busy",
		.from = "redis://127.0.0.1:1/busy",
		.on_event = on_event,
		.ctx = w
	};
	pthread_t closing;

	consume(w, "busy", (struct treaty_consume_options){ 0 });
	c = w->c;
	(void)pthread_mutex_lock(&w->lock); /* on_event waits for it */
	freeReplyObject(redis_ask(w->port, "XADD busy 1-1 payload 1"));
	live_nap(100);
	assert_int_equal(pthread_create(&closing, NULL, close_it, c), 0);
	live_nap(100);
	assert_int_equal(treaty_consume_open(w->t, &o, &next), TREATY_E_STATE);
	(void)pthread_mutex_unlock(&w->lock);
	assert_int_equal(pthread_join(closing, NULL), 0);
	consume(w, "busy", (struct treaty_consume_options){ 0 });
	want_acknowledged(w, "busy");
	treaty_consume_close(w->c);
}

/* What was not begun when the program ended is not lost. */
static void test_a_new_start_costs_no_attempt(void **state)
{
	const struct treaty_consume_options o = { .attempts_max = 2,
						  .pause_first_ms = 60000,
						  .pause_max_ms = 60000 };
	struct world *w = *state;

	consume(w, "start", o);
	w->fail = 1;
	freeReplyObject(redis_ask(w->port, "XADD start 1-1 payload 1"));
	assert_int_equal(heard(w, 0).attempt, 1);
	live_nap(1200); /* the broker has heard that it pauses */
	treaty_consume_close(w->c);
	consume(w, "start", o);
	assert_int_equal(heard(w, 0).attempt, 2);
	want_acknowledged(w, "start");
	treaty_consume_close(w->c);
}

static void test_a_new_start_on_the_way_to_treaty_costs_no_schedule(
	void **state)
{
	static const uint64_t schedule[] = { 50 };
	const struct treaty_consume_options o = { .attempts_max = 1,
						  .schedule_ms = schedule,
						  .n_schedule = 1 };
	struct world *w = *state;
	struct treaty *t = w->t;
	struct treaty_options hasty;

	treaty_options_init(&hasty, sizeof hasty);
	hasty.address = w->d.agents;
	hasty.application = "shop";
	hasty.request_timeout_ms = 200; /* the end waits for it */
	assert_int_equal(treaty_open(&w->t, &hasty), TREATY_OK);
	consume(w, "way", o);
	w->fail = 1;
	treatyd_kill(&w->d);
	freeReplyObject(redis_ask(w->port, "XADD way 1-1 payload 1"));
	assert_int_equal(heard(w, 0).attempt, 1);
	treaty_consume_close(w->c);
	assert_int_equal(treaty_close(w->t), TREATY_OK);
	w->t = t;
	start_daemon(w);
	consume(w, "way", o);
	assert_int_equal(heard(w, 0).attempt, 2);
	want_acknowledged(w, "way");
	assert_true(live_quiet(&w->d));
	treaty_consume_close(w->c);
}

/* ---- another process ---- */

static enum treaty_msg_answer die(void *ctx, struct treaty_event *e)
{
	(void)ctx;
	if (strcmp(treaty_event_payload(e, NULL), "stall") == 0) {
		child_tell("x");
		(void)pause();
	}
	_exit(1);
}

/* The mode is "PORT STREAM". */
static int serve(const char *mode, const char *address)
{
	static struct world w;
	char stream[16];

	w.t = live_open(address, "shop", 2);
	REQUIRE(sscanf(mode, "%d %15s", &w.port, stream) == 2);
	consume(&w, stream,
		(struct treaty_consume_options){
			.on_event = die, .member = "dies", .attempts_max = 2 });
	for (;;)
		(void)pause();
}

static struct child spawn(const struct world *w, const char *stream)
{
	char mode[40];

	live_print(mode, sizeof mode, "%d %s", w->port, stream);
	return child_spawn(mode, w->d.agents);
}

static void test_an_event_that_kills_becomes_a_dead_letter(void **state)
{
	struct world *w = *state;

	freeReplyObject(redis_ask(w->port, "XADD kills 1-1 payload kill"));
	for (int i = 0; i < 2; i++) {
		struct child c = spawn(w, "kills");

		child_hear(&c, PATIENCE_MS, true); /* until it has ended */
		child_kill(&c);
	}
	consume(w, "kills",
		(struct treaty_consume_options){ .member = "dies",
						 .attempts_max = 2 });
	replay(w, "the program ended");
	assert_int_equal(heard(w, 0).attempt, 3);
	assert_true(live_quiet(&w->d));
	treaty_consume_close(w->c);
}

static void test_what_the_dead_had_is_taken_over(void **state)
{
	struct world *w = *state;
	struct child c;

	freeReplyObject(redis_ask(w->port, "XADD dead 1-1 payload stall"));
	c = spawn(w, "dead");
	child_hear(&c, PATIENCE_MS, true);
	child_kill(&c);
	consume(w, "dead",
		(struct treaty_consume_options){ .takeover_ms = 500 });
	assert_string_equal(heard(w, 0).payload, "stall");
	assert_int_equal(heard(w, 0).attempt, 2);
	want_acknowledged(w, "dead");
	treaty_consume_close(w->c);
}

int main(int argc, char **argv)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(test_events_of_others_are_consumed),
		cmocka_unit_test(test_what_fails_comes_again_in_its_place),
		cmocka_unit_test(
			test_what_fails_for_long_is_tried_on_by_treaty),
		cmocka_unit_test(test_a_poisoned_event_is_a_dead_letter),
		cmocka_unit_test(test_no_event_is_skipped_while_treaty_is_away),
		cmocka_unit_test(
			test_a_message_without_a_record_is_handed_over_anew),
		cmocka_unit_test(test_a_stream_that_is_made_anew_is_consumed),
		cmocka_unit_test(test_a_deleted_entry_holds_nobody_up),
		cmocka_unit_test(test_a_missing_right_is_waited_for),
		cmocka_unit_test(test_a_closed_consumer_leaves_all_to_the_next),
		cmocka_unit_test(
			test_many_letters_do_not_keep_an_event_waiting),
		cmocka_unit_test(test_a_consumer_that_closes_keeps_its_name),
		cmocka_unit_test(test_a_new_start_costs_no_attempt),
		cmocka_unit_test(
			test_a_new_start_on_the_way_to_treaty_costs_no_schedule),
		cmocka_unit_test(
			test_an_event_that_kills_becomes_a_dead_letter),
		cmocka_unit_test(test_what_the_dead_had_is_taken_over),
	};

	if (child_is(argc, argv))
		return serve(argv[1], argv[2]);
	return cmocka_run_group_tests(tests, up, down);
}

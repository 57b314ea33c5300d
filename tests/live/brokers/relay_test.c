#include "tests/fakes/asserts.h"
#include "tests/fakes/free_port.h"
#include "tests/live/support/relay_world.h"
#include "tests/live/support/servers.h"

#include <hiredis/hiredis.h>
#include <setjmp.h>
#include <signal.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/stat.h>

#include <cmocka.h>

/*
 * Messages into Redis streams, with a real treatyd, redis-server and
 * treaty-relay, each of which is killed in the middle: every message that was
 * submitted is in the stream, once, and nothing else is.
 */

struct world {
	struct relay_world relay;
	struct proc redis;
	int port;
	char section[300];
};

static const char *section(struct world *w, const char *topics)
{
	live_print(w->section, sizeof w->section,
		   "[redis://cache]\n"
		   "address = 127.0.0.1:%d  # the test's own\n"
		   "topics = %s\n",
		   w->port, topics);
	return w->section;
}

static int up(void **state)
{
	struct world *w = calloc(1, sizeof *w);

	assert_non_null(w);
	assert_int_equal(servers_start(&servers, 0), 0);
	w->port = free_port();
	redis_start(&w->redis, servers.dir, w->port);
	w->relay.to = "redis://cache/orders";
	relay_world_up(&w->relay, section(w, "orders"));
	*state = w;
	return 0;
}

static int down(void **state)
{
	struct world *w = *state;

	relay_world_down(&w->relay);
	proc_kill(&w->redis);
	servers_stop(&servers);
	free(w);
	return 0;
}

static long long length(const struct world *w, const char *stream)
{
	redisReply *r = redis_ask(w->port, "XLEN %s", stream);
	long long n = r && r->type == REDIS_REPLY_INTEGER ? r->integer : -1;

	if (r)
		freeReplyObject(r);
	return n;
}

static void wait_length(const struct world *w, const char *stream, long long n)
{
	uint64_t end = live_now_ms() + PATIENCE_MS;

	while (length(w, stream) < n && live_now_ms() < end)
		live_nap(5);
	assert_true(length(w, stream) >= n);
}

/* ---- many of them, while everything dies ---- */

static long long arrived(void *ctx)
{
	return length(ctx, "orders");
}

static void crash(void *ctx)
{
	struct world *w = ctx;

	proc_kill(&w->redis);
	live_nap(50); /* what comes now finds nobody */
	redis_start(&w->redis, servers.dir, w->port);
}

static const char *field(const redisReply *entry, const char *name)
{
	const redisReply *all = entry->element[1];

	for (size_t i = 0; i + 1 < all->elements; i += 2)
		if (strcmp(all->element[i]->str, name) == 0)
			return all->element[i + 1]->str;
	return NULL;
}

static void test_each_message_arrives_once_whoever_dies(void **state)
{
	struct world *w = *state;
	redisReply *all;

	relay_world_crowd(&w->relay,
			  &(struct relay_broker){ arrived, crash, w, NULL });
	all = redis_ask(w->port, "XRANGE orders - +");
	assert_non_null(all);
	assert_int_equal(all->type, REDIS_REPLY_ARRAY);
	for (size_t i = 0; i < all->elements; i++) {
		const redisReply *e = all->element[i];

		assert_int_equal(
			relay_world_saw(&w->relay, field(e, "payload")), 0);
		assert_int_equal(treaty_xid_check(field(e, "xid")), TREATY_OK);
		assert_ptr_equal(strstr(field(e, "id"), field(e, "xid")),
				 field(e, "id"));
	}
	freeReplyObject(all);
	assert_int_equal(relay_world_missing(&w->relay), 0);
}

/* ---- one at a time ---- */

static struct treaty_msg_delivery to(const char *target)
{
	return (struct treaty_msg_delivery){
		.size = sizeof(struct treaty_msg_delivery),
		.to = target,
		.payload = "{\"n\":1}"
	};
}

/* The same file with other topics, or a wrong one, read by the running relay. */
static void reload(struct world *w, const char *topics, const char *says)
{
	relay_world_reload(&w->relay, section(w, topics), says);
}

static void test_all_kinds_of_messages_reach_a_stream(void **state)
{
	static const char trace[] = "4bf92f3577b34da6a3ce929d0e0e4736";
	struct treaty_msg_delivery d = to("redis://cache/sold");
	struct world *w = *state;
	struct treaty_tx *tx;
	redisReply *all;
	char *answer;

	d.key = "customer 7";
	reload(w, "orders sold", "was read again");
	treaty_set_traceparent(
		"00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01");
	assert_int_equal(treaty_begin(w->relay.t, "sell", 0, &tx), TREATY_OK);
	treaty_set_traceparent(NULL);
	assert_int_equal(treaty_msg_send(w->relay.t, &d, NULL), TREATY_OK);
	assert_int_equal(live_end(w->relay.t, tx, true),
			 TREATY_STATUS_COMMITTED);
	wait_length(w, "sold", 1);

	assert_int_equal(treaty_begin(w->relay.t, "sell", 0, &tx), TREATY_OK);
	assert_int_equal(treaty_msg_send(w->relay.t, &d, NULL), TREATY_OK);
	assert_int_equal(live_end(w->relay.t, tx, false),
			 TREATY_STATUS_ROLLBACKED);

	assert_int_equal(treaty_topic_subscribe(w->relay.t, "all", "cache",
						"redis://cache/sold", NULL),
			 TREATY_OK);
	d.to = NULL;
	d.topic = "all";
	assert_int_equal(treaty_msg_publish(w->relay.t, "sold", &d, NULL),
			 TREATY_OK);
	wait_length(w, "sold", 2);
	answer = live_http(
		&w->relay.d, "POST /api/v1/messages",
		"{\"name\":\"sold\",\"submit\":true,"
		"\"deliveries\":[{\"to\":\"msg:redis://cache/sold\"}]}");
	assert_int_equal(live_http_code(answer), 201);
	free(answer);
	assert_true(live_quiet(&w->relay.d));

	all = redis_ask(w->port, "XRANGE sold - +");
	assert_int_equal(all->elements, 3);
	assert_string_equal(field(all->element[0], "payload"), "{\"n\":1}");
	assert_string_equal(field(all->element[0], "key"), "customer 7");
	assert_null(field(all->element[2], "key"));
	assert_non_null(strstr(field(all->element[0], "traceparent"), trace));
	assert_null(field(all->element[1], "traceparent"));
	freeReplyObject(all);
}

static void test_what_a_broker_refuses_is_a_dead_letter(void **state)
{
	struct treaty_msg_delivery d = to("redis://cache/text");
	struct world *w = *state;
	char xid[TREATY_XID_MAX + 1], request[300], *answer;
	struct treaty_msg *m;
	uint64_t id = 0;

	reload(w, "orders text", "was read again");
	freeReplyObject(redis_ask(w->port, "SET text x"));
	assert_int_equal(
		treaty_msg_prepare(
			w->relay.t,
			&(struct treaty_msg_options){
				.size = sizeof(struct treaty_msg_options) },
			&m),
		TREATY_OK);
	assert_int_equal(treaty_msg_add(m, &d, &id), TREATY_OK);
	assert_int_equal(treaty_msg_submit(m), TREATY_OK);
	live_print(xid, sizeof xid, "%s", treaty_msg_xid(m));
	treaty_msg_free(m);
	assert_int_equal(live_settled(w->relay.t, xid),
			 TREATY_STATUS_COMMIT_FAILED);
	answer = live_http(&w->relay.d, "GET /api/v1/dead-letters", NULL);
	assert_non_null(answer);
	assert_non_null(strstr(answer, "msg:redis://cache/text: WRONGTYPE"));
	free(answer);

	/* Having tried it is nothing that hides it the next time. */
	freeReplyObject(redis_ask(w->port, "DEL text"));
	live_print(request, sizeof request,
		   "POST /api/v1/dead-letters/%s/%llu/replay", xid,
		   (unsigned long long)id);
	answer = live_http(&w->relay.d, request, "{\"reason\":\"it is gone\"}");
	assert_int_equal(live_http_code(answer), 200);
	free(answer);
	assert_int_equal(live_settled(w->relay.t, xid),
			 TREATY_STATUS_COMMITTED);
	assert_int_equal(length(w, "text"), 1);
}

/* What a frozen Redis had read and not done is done when it thaws, and by then
 * the relay has sent it again. */
static void test_a_frozen_broker_gets_it_once(void **state)
{
	struct treaty_msg_delivery d = to("redis://cache/cold");
	struct world *w = *state;

	reload(w, "orders cold\ntimeout = 1s", "was read again");
	assert_int_equal(treaty_msg_publish(w->relay.t, "one", &d, NULL),
			 TREATY_OK);
	wait_length(w, "cold", 1);
	proc_freeze(&w->redis);
	assert_int_equal(treaty_msg_publish(w->relay.t, "two", &d, NULL),
			 TREATY_OK);
	assert_true(proc_says(&w->relay.relay, "no answer in time"));
	assert_int_equal(kill(w->redis.pid, SIGCONT), 0);
	wait_length(w, "cold", 2);
	assert_true(live_quiet(&w->relay.d));
	assert_int_equal(length(w, "cold"), 2);
}

static bool aof_write_failed(const struct world *w)
{
	redisReply *r = redis_ask(w->port, "INFO persistence");
	bool failed = r && strstr(r->str, "aof_last_write_status:err");

	if (r)
		freeReplyObject(r);
	return failed;
}

/* Redis accepts writes into its memory until it has failed to append one to its file. */
static void test_a_full_disk_is_waited_for(void **state)
{
	char xids[4][TREATY_XID_MAX + 1];
	struct world *w = *state;
	long long before = length(w, "orders");

	reload(w, "orders\ntimeout = 1s", "was read again");
	freeReplyObject(redis_ask(w->port, "CONFIG SET appendfsync everysec"));
	proc_disk_full(&w->redis, true);
	relay_world_send(&w->relay, w->relay.to, xids[0]);
	for (int ms = 0; !aof_write_failed(w); ms += 5) {
		assert_true(ms < PATIENCE_MS);
		live_nap(5);
	}
	for (size_t i = 1; i < ARRAY_LEN(xids); i++)
		relay_world_send(&w->relay, w->relay.to, xids[i]);
	assert_true(relay_world_tells(&w->relay, xids[3], "MISCONF"));
	assert_true(relay_world_agents_tell(
		&w->relay,
		"\"last_error\":\"msg:redis://cache/orders: MISCONF"));
	proc_disk_full(&w->redis, false);
	for (size_t i = 0; i < ARRAY_LEN(xids); i++)
		assert_int_equal(live_settled(w->relay.t, xids[i]),
				 TREATY_STATUS_COMMITTED);
	assert_int_equal(length(w, "orders"), before + 4);
	freeReplyObject(redis_ask(w->port, "CONFIG SET appendfsync always"));
}

static void write_password(const char *path, const char *text)
{
	FILE *f = fopen(path, "we");

	assert_non_null(f);
	assert_true(fputs(text, f) >= 0);
	assert_int_equal(fclose(f), 0);
	assert_int_equal(chmod(path, 0600), 0);
}

static void test_a_wrong_password_is_told_and_can_be_mended(void **state)
{
	char xid[TREATY_XID_MAX + 1], path[180], topics[300];
	struct world *w = *state;
	long long before = length(w, "orders");

	freeReplyObject(
		redis_ask(w->port, "ACL SETUSER shop on >secret ~* &* +@all"));
	live_print(path, sizeof path, "%s/password", servers.dir);
	live_print(topics, sizeof topics,
		   "orders\ntimeout = 1s\nuser = shop\npassword_file = %s",
		   path);
	write_password(path, "wrong\n");
	reload(w, topics, "WRONGPASS");
	relay_world_send(&w->relay, w->relay.to, xid);
	assert_true(relay_world_tells(&w->relay, xid, "WRONGPASS"));
	write_password(path, "secret\n");
	reload(w, topics, "was read again");
	assert_int_equal(live_settled(w->relay.t, xid),
			 TREATY_STATUS_COMMITTED);
	assert_int_equal(length(w, "orders"), before + 1);
}

/* It comes when a broker dies in the middle of what is written to it. */
static void test_a_broken_pipe_is_no_end(void **state)
{
	struct world *w = *state;
	char xid[TREATY_XID_MAX + 1];

	assert_int_equal(kill(w->relay.relay.pid, SIGPIPE), 0);
	relay_world_send(&w->relay, w->relay.to, xid);
	assert_int_equal(live_settled(w->relay.t, xid),
			 TREATY_STATUS_COMMITTED);
}

static void test_a_wrong_file_changes_nothing(void **state)
{
	struct treaty_msg_delivery d = to("redis://cache/orders");
	struct world *w = *state;
	long long before = length(w, "orders");

	reload(w, "orders\nnonsense = 1", "unknown setting nonsense");
	assert_int_equal(treaty_msg_publish(w->relay.t, "one", &d, NULL),
			 TREATY_OK);
	wait_length(w, "orders", before + 1);
	assert_true(proc_says(&w->relay.relay, "target=redis://cache/orders"));
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(test_each_message_arrives_once_whoever_dies),
		cmocka_unit_test(test_all_kinds_of_messages_reach_a_stream),
		cmocka_unit_test(test_what_a_broker_refuses_is_a_dead_letter),
		cmocka_unit_test(test_a_frozen_broker_gets_it_once),
		cmocka_unit_test(test_a_full_disk_is_waited_for),
		cmocka_unit_test(
			test_a_wrong_password_is_told_and_can_be_mended),
		cmocka_unit_test(test_a_broken_pipe_is_no_end),
		cmocka_unit_test(test_a_wrong_file_changes_nothing),
	};

	return cmocka_run_group_tests(tests, up, down);
}

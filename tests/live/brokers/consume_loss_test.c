#include "tests/fakes/free_port.h"
#include "tests/live/brokers/event_log.h"
#include "tests/live/support/broker_proc.h"
#include "tests/live/support/servers.h"

#include <hiredis/hiredis.h>

/*
 * A consumer of Redis drops nothing silently, and shows its health: a real treatyd
 * and a real redis-server.
 */

#define LARGE 800000 /* as base64, more than application_data_max */

#define REDIS(...) freeReplyObject(redis_ask(port, __VA_ARGS__))

static struct treatyd daemon_proc;
static struct treaty *agent;
static struct proc redis;
static int port;
static struct event_log *events;
static struct treaty_consume *consumer;

static int start_servers(void **state)
{
	(void)state;
	assert_int_equal(servers_start_in(&servers, servers_memory(), 0), 0);
	port = free_port();
	redis_start(&redis, servers.dir, port);
	assert_true(treatyd_start(&daemon_proc, "--retry-first=20ms",
				  "--retry-max=200ms", NULL));
	agent = live_open(daemon_proc.agents, "shop", 2);
	return 0;
}

static int stop_servers(void **state)
{
	(void)state;
	proc_kill(&redis);
	assert_int_equal(treaty_close(agent), TREATY_OK);
	treatyd_remove(&daemon_proc);
	servers_stop(&servers);
	return 0;
}

static int begin_test(void **state)
{
	(void)state;
	events = event_log_new();
	return 0;
}

static void close_consumer(void)
{
	treaty_consume_close(consumer);
	consumer = NULL;
}

static int end_test(void **state)
{
	(void)state;
	close_consumer();
	event_log_free(events);
	return 0;
}

/* The group has the stream's name. */
static void open_consumer(const char *stream, struct treaty_consume_options o)
{
	char url[100];

	live_print(url, sizeof url, "redis://127.0.0.1:%d/%s", port, stream);
	o.size = sizeof o;
	o.name = stream;
	o.from = url;
	o.on_event = o.on_event ? o.on_event : event_log_add;
	o.ctx = events;
	o.pause_first_ms = o.pause_max_ms = 20;
	if (treaty_consume_open(agent, &o, &consumer) != TREATY_OK)
		fail_msg("%s", treaty_consume_error());
}

static void open_plain(const char *stream)
{
	open_consumer(stream, (struct treaty_consume_options){ 0 });
}

static bool agents_say(const char *text)
{
	return api_says(&daemon_proc, "GET /api/v1/agents", text);
}

/* ---- content ---- */

static void test_events_with_a_copied_id_differ_by_content(void **state)
{
	static const char *const entries[][3] = {
		{ "payload", "apple", "run" },
		{ "payload", "pear", "run" },
		{ "payload", "apple", "duplicate" },
		{ "line", "1", "run" },
		{ "line", "2", "run" },
		{ "line", "2", "duplicate" },
		{ "traceparent", "1", "run" },
		{ "traceparent", "2", "duplicate" },
	};

	(void)state;
	open_plain("copied");
	for (size_t i = 0; i < ARRAY_LEN(entries); i++) {
		REDIS("XADD copied * xid tc:1:9 id tc:1:9/7/action %s %s payload x",
		      entries[i][0], entries[i][1]);
		assert_memory_equal(event_log_line(events, (int)i),
				    entries[i][2], 3);
	}
}

static void test_fields_keep_their_bytes_also_in_a_dead_letter(void **state)
{
	static const char *const lines[] = {
		"run k= type=application/json payload=50:{\"order\":{\"base64\":\"CJYA/w==\"},\"base64:/g==\":\"%c3%a9\"} order=%08%96%00%ff %fe=%c3%a9",
		"run k= type=application/avro payload=2:%00%ff payload=%00%ff content-type=application/avro more=%ff",
	};

	(void)state;
	open_plain("bytes");
	for (int i = 0; i < 4; i++) {
		events->refuse = i >= 2;
		if (i % 2 == 0)
			REDIS("XADD bytes * order %b %s %s", "\x08\x96\x00\xff",
			      (size_t)4, "\xfe", "\xc3\xa9");
		else
			REDIS("XADD bytes * payload %b content-type application/avro more %s",
			      "\x00\xff", (size_t)2, "\xff");
		if (i >= 2)
			replay_dead_letter(&daemon_proc, "no such customer");
		assert_string_equal(event_log_line(events, i), lines[i % 2]);
		assert_true(live_quiet(&daemon_proc));
	}
}

static void add_large(const char *entry)
{
	static char bytes[LARGE];

	memset(bytes, 0xff, sizeof bytes);
	REDIS("XADD large %s payload %b", entry, bytes, sizeof bytes);
}

static void test_an_oversized_event_is_a_dead_letter_by_reference(void **state)
{
	(void)state;
	events->refuse = 1;
	open_plain("large");
	add_large("1-1");
	REDIS("XADD large 1-2 payload next");
	assert_has(event_log_line(events, 0), "payload=4:next");
	replay_dead_letter(&daemon_proc, "stays in the broker at large/1-1");
	assert_has(event_log_line(events, 1),
		   "run k= type= payload=800000:%ff");
	assert_true(live_quiet(&daemon_proc));

	events->refuse = 1;
	add_large("1-3");
	WAIT_UNTIL(health_of(consumer).handed_over == 2);
	REDIS("XDEL large 1-3");
	replay_dead_letter(&daemon_proc, "stays in the broker at large/1-3");
	WAIT_UNTIL(api_says(&daemon_proc, "GET /api/v1/dead-letters",
			    "no longer has it at large/1-3"));
	assert_int_equal(events->n, 2);
}

/* ---- trimming ---- */

static void test_trimmed_entries_are_counted_once(void **state)
{
	(void)state;
	open_plain("trim");
	REDIS("XADD trim * payload first");
	(void)event_log_line(events, 0);
	close_consumer();
	for (int i = 0; i < 30; i++)
		REDIS("XADD trim MAXLEN 10 * payload %d", i);
	open_plain("trim");
	assert_has(event_log_line(events, 10), "payload=29");
	assert_int_equal(health_of(consumer).lost, 20);
	WAIT_UNTIL(agents_say("consumer trim lost at least 20 events"));

	/* The next process does not report them again. */
	close_consumer();
	open_plain("trim");
	WAIT_UNTIL(health_of(consumer).state == TREATY_CONSUME_RUNNING);
	assert_int_equal(health_of(consumer).lost, 0);

	/* A burst overtakes a consumer that is connected. */
	REDIS("EVAL %s 1 trim",
	      "for i = 1, 7 do redis.call('XADD', KEYS[1], 'MAXLEN', 3, '*', 'payload', i) end");
	WAIT_UNTIL(health_of(consumer).lost == 4);
}

/* Redis 7.0 does not restore the group's count of read entries by itself. */
static void test_trimming_consumed_entries_is_no_loss(void **state)
{
	(void)state;
	for (int i = 0; i < 5; i++)
		REDIS("XADD tidy MAXLEN 1 * payload before");
	open_plain("tidy");
	for (int i = 0; i < 10; i++) {
		(void)event_log_line(events, i);
		REDIS("XADD tidy MAXLEN 1 * payload %d", i);
	}
	(void)event_log_line(events, 10);
	assert_int_equal(health_of(consumer).lost, 0);
	close_consumer();
	REDIS("XTRIM tidy MAXLEN 0");
	proc_kill(&redis);
	redis_start(&redis, servers.dir, port);
	REDIS("XADD tidy * payload last");
	open_plain("tidy");
	assert_has(event_log_line(events, 11), "payload=last");
	assert_int_equal(health_of(consumer).lost, 0);
}

/* No later read follows before the restart, so the count must be on disk already. */
static void test_an_entry_in_work_during_a_restart_is_no_loss(void **state)
{
	(void)state;
	events->retry = -1;
	open_consumer("busy",
		      (struct treaty_consume_options){
			      .attempts_max = TREATY_CONSUME_FOR_EVER });
	WAIT_UNTIL(health_of(consumer).state == TREATY_CONSUME_RUNNING);
	REDIS("XADD busy * payload 1");
	WAIT_UNTIL(health_of(consumer).state == TREATY_CONSUME_RETRYING);
	proc_kill(&redis);
	redis_start(&redis, servers.dir, port);
	REDIS("XADD busy MAXLEN 1 * payload 2");
	events->retry = 0;
	assert_has(event_log_line(events, 0), "payload=1");
	assert_has(event_log_line(events, 1), "payload=2");
	assert_int_equal(health_of(consumer).lost, 0);
}

static bool redis_has_run(const char *command)
{
	redisReply *stats = redis_ask(port, "INFO commandstats");
	const bool has_run = strstr(stats->str, command);

	freeReplyObject(stats);
	return has_run;
}

static void test_an_idle_consumer_does_not_rewrite_the_count(void **state)
{
	(void)state;
	REDIS("XADD idle * payload 1");
	REDIS("CONFIG RESETSTAT");
	open_plain("idle");
	WAIT_UNTIL(redis_has_run("xack"));
	close_consumer();
	REDIS("CONFIG RESETSTAT");
	open_plain("idle");
	WAIT_UNTIL(health_of(consumer).state == TREATY_CONSUME_RUNNING);
	assert_true(redis_has_run("xreadgroup"));
	assert_false(redis_has_run("xgroup|setid"));
}

/* XINFO STREAM returns the oldest entry, which may be a large one. */
static void test_the_check_does_not_copy_the_oldest_entry(void **state)
{
	(void)state;
	REDIS("XADD cost * payload 1");
	open_plain("cost");
	(void)event_log_line(events, 0);
	REDIS("CONFIG RESETSTAT");
	REDIS("EVAL %s 1 cost",
	      "for i = 1, 5 do redis.call('XADD', KEYS[1], '*', 'payload', i) end");
	(void)event_log_line(events, 5);
	assert_true(redis_has_run("xinfo|groups"));
	assert_false(redis_has_run("xinfo|stream"));
}

static void test_a_deleted_entry_of_a_dead_member_is_counted(void **state)
{
	(void)state;
	REDIS("XGROUP CREATE gone gone 0 MKSTREAM");
	REDIS("XADD gone 1-1 payload 1");
	REDIS("XADD gone 1-2 payload 2");
	REDIS("XREADGROUP GROUP gone dead COUNT 1 STREAMS gone >");
	REDIS("XDEL gone 1-1");
	open_plain("gone");
	assert_has(event_log_line(events, 0), "payload=2");
	assert_int_equal(health_of(consumer).lost, 1);
}

static enum treaty_msg_answer delete_entry(void *ctx, struct treaty_event *e)
{
	REDIS("XDEL own %s", treaty_event_payload(e, NULL));
	return event_log_add(ctx, e);
}

/* With this takeover_ms, it looks for abandoned entries after each event. */
static void test_an_entry_deleted_during_its_work_is_no_loss(void **state)
{
	(void)state;
	REDIS("XADD own 1-1 payload 1-1");
	REDIS("XADD own 1-2 payload 1-2");
	open_consumer("own",
		      (struct treaty_consume_options){ .on_event = delete_entry,
						       .takeover_ms = 1 });
	assert_has(event_log_line(events, 1), "payload=1-2");
	assert_int_equal(health_of(consumer).lost, 0);
}

static void test_a_user_without_scripts_still_consumes(void **state)
{
	(void)state;
	REDIS("ACL SETUSER shop on >secret ~* +@all -@scripting");
	open_consumer("acl", (struct treaty_consume_options){
				     .user = "shop", .password = "secret" });
	REDIS("XADD acl * payload 1");
	REDIS("XADD acl * payload 2");
	assert_has(event_log_line(events, 1), "payload=2");
}

/* ---- recovery ---- */

static void test_a_full_redis_is_consumed(void **state)
{
	(void)state;
	REDIS("XADD full * payload 1");
	REDIS("XADD full * payload 2");
	REDIS("XGROUP CREATE full full 0");
	REDIS("CONFIG SET maxmemory 1000");
	open_plain("full");
	assert_has(event_log_line(events, 1), "payload=2");
	REDIS("CONFIG SET maxmemory 0");
}

static void test_a_successor_with_another_name_keeps_the_order(void **state)
{
	(void)state;
	REDIS("XGROUP CREATE pod pod 0 MKSTREAM");
	for (int i = 1; i <= 3; i++)
		REDIS("XADD pod * payload %d", i);
	REDIS("XREADGROUP GROUP pod killed COUNT 1 STREAMS pod >");
	open_consumer("pod",
		      (struct treaty_consume_options){ .takeover_ms = 500 });
	assert_has(event_log_line(events, 0), "payload=1");
	assert_has(event_log_line(events, 1), "payload=2");
	assert_has(event_log_line(events, 2), "payload=3");
}

static void test_a_closed_member_hands_its_event_on_at_once(void **state)
{
	struct treaty_consume_options o = { .member = "old",
					    .takeover_ms = 10 * PATIENCE_MS,
					    .attempts_max =
						    TREATY_CONSUME_FOR_EVER };

	(void)state;
	events->retry = -1;
	REDIS("XADD roll * payload 1");
	REDIS("XADD roll * payload 2");
	open_consumer("roll", o);
	WAIT_UNTIL(health_of(consumer).state == TREATY_CONSUME_RETRYING);
	assert_has(health_of(consumer).error, "the shelf is locked");
	close_consumer();
	events->retry = 0;
	o.member = "new";
	open_consumer("roll", o);
	assert_has(event_log_line(events, 0), "payload=1");
	assert_has(event_log_line(events, 1), "payload=2");
}

static void test_program_and_operator_see_a_broker_that_is_down(void **state)
{
	(void)state;
	open_plain("down");
	WAIT_UNTIL(health_of(consumer).state == TREATY_CONSUME_RUNNING);
	proc_kill(&redis);
	WAIT_UNTIL(strstr(health_of(consumer).error, "refused"));
	assert_int_equal(health_of(consumer).state,
			 TREATY_CONSUME_DISCONNECTED);
	WAIT_UNTIL(
		agents_say("\"last_error\":\"consumer down is disconnected: "));
	assert_false(agents_say("\"failing_since\":null"));
	redis_start(&redis, servers.dir, port);
	WAIT_UNTIL(health_of(consumer).state == TREATY_CONSUME_RUNNING);
	assert_string_equal(health_of(consumer).error, "");
	WAIT_UNTIL(agents_say("\"failing_since\":null"));
}

#define TEST(name) cmocka_unit_test_setup_teardown(name, begin_test, end_test)

int main(void)
{
	const struct CMUnitTest tests[] = {
		TEST(test_program_and_operator_see_a_broker_that_is_down),
		TEST(test_events_with_a_copied_id_differ_by_content),
		TEST(test_fields_keep_their_bytes_also_in_a_dead_letter),
		TEST(test_an_oversized_event_is_a_dead_letter_by_reference),
		TEST(test_trimmed_entries_are_counted_once),
		TEST(test_trimming_consumed_entries_is_no_loss),
		TEST(test_an_entry_in_work_during_a_restart_is_no_loss),
		TEST(test_an_idle_consumer_does_not_rewrite_the_count),
		TEST(test_the_check_does_not_copy_the_oldest_entry),
		TEST(test_a_deleted_entry_of_a_dead_member_is_counted),
		TEST(test_an_entry_deleted_during_its_work_is_no_loss),
		TEST(test_a_user_without_scripts_still_consumes),
		TEST(test_a_full_redis_is_consumed),
		TEST(test_a_successor_with_another_name_keeps_the_order),
		TEST(test_a_closed_member_hands_its_event_on_at_once),
	};

	return cmocka_run_group_tests(tests, start_servers, stop_servers);
}

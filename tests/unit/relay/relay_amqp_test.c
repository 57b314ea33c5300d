#include "tests/fakes/rabbit.h"
#include "tests/fakes/relay_rig.h"

/* Deliveries of a fake coordinator to a fake RabbitMQ, which does with a message
 * what its payload says. */

#define LARGE 500000

struct rig {
	struct relay_rig relay;
	struct fake_rabbit rabbit;
};

static int up(void **state)
{
	struct rig *r = calloc(1, sizeof *r);
	char section[200];

	assert_non_null(r);
	fake_rabbit_start(&r->rabbit);
	(void)snprintf(section, sizeof section,
		       "[amqp://shop]\naddress = 127.0.0.1:%d\n"
		       "topics = bills sales/eu/new logs/\ntimeout = 6s\n"
		       "weak_durability = yes\n",
		       r->rabbit.port);
	rig_start(&r->relay, section, 3);
	*state = r;
	return 0;
}

static int down(void **state)
{
	struct rig *r = *state;

	rig_stop(&r->relay);
	fake_rabbit_stop(&r->rabbit);
	free(r);
	return 0;
}

/* What the broker has seen so far. */
static void forget(struct rig *r)
{
	(void)pthread_mutex_lock(&r->rabbit.lock);
	r->rabbit.seen[0] = '\0';
	(void)pthread_mutex_unlock(&r->rabbit.lock);
}

static uint64_t deliver(struct rig *r, const char *to, const char *what)
{
	forget(r);
	return rig_deliver(&r->relay, to, bytes_of(what));
}

/* Send these, which end together, and give what the last one became. */
static void order(struct rig *r, const char *const what[], size_t n)
{
	unsigned done = fake_seen(&r->relay.fake, MSG_BRANCH_DONE);

	forget(r);
	for (size_t i = 0; i < n; i++)
		rig_order(&r->relay, "amqp://shop/bills", bytes_of(what[i]));
	assert_true(
		fake_wait(&r->relay.fake, MSG_BRANCH_DONE, done + (unsigned)n));
}

/* Of the last n: 0 is the first of them. */
static uint64_t became(const struct rig *r, size_t n, size_t i)
{
	return r->relay.fake
		.done_statuses[(r->relay.id - n + 1 + i) %
			       ARRAY_LEN(r->relay.fake.done_statuses)];
}

static void test_a_delivery_is_done_when_it_is_confirmed(void **state)
{
	struct rig *r = *state;

	assert_int_equal(deliver(r, "amqp://shop/sales/eu/new", "{}"),
			 BRANCH_COMMITTED);
	assert_string_equal(r->rabbit.seen, "sales/eu/new:{} ");
	assert_string_equal(
		r->rabbit.about,
		"mode=2 mandatory=1 type=application/json id=fake:1:9/1/action "
		"treaty-xid =fake:1:9 treaty-id =fake:1:9/1/action "
		"traceparent "
		"=00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01 "
		"key =customer 7 ");
	assert_int_equal(deliver(r, "amqp://shop/bills", "{}"),
			 BRANCH_COMMITTED);
	assert_string_equal(r->rabbit.seen, "/bills:{} ");
	assert_int_equal(deliver(r, "amqp://shop/logs/", "{}"),
			 BRANCH_COMMITTED);
	assert_string_equal(r->rabbit.seen, "logs/:{} ");
}

static void test_one_confirmation_can_be_for_many(void **state)
{
	static const char *const what[] = { "hold", "hold", "hold", "all" };
	struct rig *r = *state;

	order(r, what, 4);
	for (size_t i = 0; i < 4; i++)
		assert_int_equal(became(r, 4, i), BRANCH_COMMITTED);
}

static void test_what_no_queue_takes_comes_again(void **state)
{
	struct rig *r = *state;

	assert_int_equal(deliver(r, "amqp://shop/sales/eu/new", "return"),
			 BRANCH_COMMIT_RETRYABLE);
	assert_string_equal(r->relay.fake.done_text,
			    "msg:amqp://shop/sales/eu/new: the exchange "
			    "\"sales\" has no queue for the key "
			    "\"eu/new\": bind one, or correct the target");
	assert_int_equal(deliver(r, "amqp://shop/bills", "return"),
			 BRANCH_COMMIT_RETRYABLE);
	assert_string_equal(r->relay.fake.done_text,
			    "msg:amqp://shop/bills: there is no queue "
			    "\"bills\": declare it, or correct "
			    "the target");
	assert_int_equal(deliver(r, "amqp://shop/bills", "nack"),
			 BRANCH_COMMIT_RETRYABLE);
	assert_non_null(strstr(r->relay.fake.done_text, "it is full"));
}

/* By a treatyd that died before it had written down the answer. */
static void test_what_is_asked_for_again_is_sent_once(void **state)
{
	struct rig *r = *state;

	assert_int_equal(deliver(r, "amqp://shop/bills", "{}"),
			 BRANCH_COMMITTED);
	r->rabbit.seen[0] = '\0';
	r->relay.id--;
	assert_int_equal(deliver(r, "amqp://shop/bills", "{}"),
			 BRANCH_COMMITTED);
	assert_string_equal(r->rabbit.seen, "");
	assert_int_equal(deliver(r, "amqp://shop/bills", "{}"),
			 BRANCH_COMMITTED);
	assert_string_equal(r->rabbit.seen, "/bills:{} ");
}

/* … nor by a relay that has read its file again since. */
static void test_a_reload_forgets_nothing(void **state)
{
	struct rig *r = *state;
	unsigned hellos = fake_seen(&r->relay.fake, MSG_HELLO);

	assert_int_equal(deliver(r, "amqp://shop/bills", "{}"),
			 BRANCH_COMMITTED);
	rig_reload(&r->relay);
	rig_wait_offer(&r->relay, hellos, 3);
	r->relay.id--;
	assert_int_equal(deliver(r, "amqp://shop/bills", "{}"),
			 BRANCH_COMMITTED);
	assert_string_equal(r->rabbit.seen, "");
	assert_int_equal(deliver(r, "amqp://shop/bills", "{}"),
			 BRANCH_COMMITTED);
	assert_string_equal(r->rabbit.seen, "/bills:{} ");
}

static void test_headers_that_are_addresses_are_refused(void **state)
{
	struct rig *r = *state;

	r->relay.participant = "{\"headers\":{\"CC\":\"others\"}}";
	assert_int_equal(deliver(r, "amqp://shop/bills", "{}"),
			 BRANCH_COMMIT_UNRETRYABLE);
	assert_non_null(strstr(r->relay.fake.done_text, "CC and BCC"));
	r->relay.participant = "{\"headers\":{\"cc\":\"7\"}}";
	assert_int_equal(deliver(r, "amqp://shop/bills", "{}"),
			 BRANCH_COMMITTED);
	assert_non_null(strstr(r->rabbit.about, " cc =7 "));
}

/* RabbitMQ does not say which message cost the channel. */
static void test_a_wrong_message_is_found_among_others(void **state)
{
	static const char *const what[] = { "late", "late", "wrong",
					    "ok",   "ok",   "ok" };
	struct rig *r = *state;

	order(r, what, 6);
	for (size_t i = 0; i < 6; i++)
		assert_int_equal(became(r, 6, i),
				 i == 2 ? BRANCH_COMMIT_UNRETRYABLE
					: BRANCH_COMMITTED);
}

/* The connection stays, and what is confirmed too late confuses nothing. */
static void test_what_is_not_confirmed_in_time_comes_again(void **state)
{
	struct rig *r = *state;

	assert_int_equal(deliver(r, "amqp://shop/bills", "hold"),
			 BRANCH_COMMIT_RETRYABLE);
	assert_non_null(strstr(r->relay.fake.done_text, "in time"));
	assert_int_equal(deliver(r, "amqp://shop/bills", "all"),
			 BRANCH_COMMITTED);
}

static void test_a_broker_in_need_gets_nothing(void **state)
{
	amqp_connection_unblocked_t no = { 0 };
	struct rig *r = *state;

	assert_int_equal(deliver(r, "amqp://shop/bills", "block"),
			 BRANCH_COMMITTED);
	assert_int_equal(deliver(r, "amqp://shop/bills", "1"),
			 BRANCH_COMMIT_RETRYABLE);
	assert_non_null(strstr(r->relay.fake.done_text, "low disk"));
	assert_string_equal(r->rabbit.seen, "");
	say(&r->rabbit, 0, AMQP_CONNECTION_UNBLOCKED_METHOD, &no);
	assert_int_equal(deliver(r, "amqp://shop/bills", "1"),
			 BRANCH_COMMITTED);
}

/* The library would wait for ever to write to it. */
static void test_a_broker_that_reads_no_more_is_left(void **state)
{
	static char large[LARGE + 1];
	struct rig *r = *state;
	struct fake_coordinator *fake = &r->relay.fake;
	unsigned done = fake_seen(fake, MSG_BRANCH_DONE);

	memset(large, '1', LARGE);
	rig_order(&r->relay, "amqp://shop/bills", BYTES("stall"));
	for (int i = 0; i < PATIENCE_MS / 50; i++) {
		if (fake_seen(fake, MSG_BRANCH_DONE) > done)
			break;
		rig_order(&r->relay, "amqp://shop/bills", bytes_of(large));
		usleep(50000);
	}
	assert_true(fake_seen(fake, MSG_BRANCH_DONE) > done);
	atomic_store(&r->rabbit.reads_on, true);
	for (int i = 0; i < PATIENCE_MS / 100; i++) {
		if (deliver(r, "amqp://shop/logs/", "1") == BRANCH_COMMITTED)
			return;
		usleep(100000);
	}
	fail_msg("it is never done: %s", fake->done_text);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(test_a_delivery_is_done_when_it_is_confirmed),
		cmocka_unit_test(test_one_confirmation_can_be_for_many),
		cmocka_unit_test(test_what_no_queue_takes_comes_again),
		cmocka_unit_test(test_what_is_asked_for_again_is_sent_once),
		cmocka_unit_test(test_a_reload_forgets_nothing),
		cmocka_unit_test(test_headers_that_are_addresses_are_refused),
		cmocka_unit_test(test_a_wrong_message_is_found_among_others),
		cmocka_unit_test(
			test_what_is_not_confirmed_in_time_comes_again),
		cmocka_unit_test(test_a_broker_in_need_gets_nothing),
		cmocka_unit_test(test_a_broker_that_reads_no_more_is_left),
	};

	return cmocka_run_group_tests(tests, up, down);
}

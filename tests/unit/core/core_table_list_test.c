#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "base/lock_key.h"
#include "tests/fakes/desk.h"

/* When the core confirms a list of tables. tests/live/script/proxy_unconverted_my.py has the rest. */

static int setup(void **state)
{
	const struct core_config config = desk_config();

	*state = desk_new(&config, true);
	desk_peer(*state, 1, "app", "i1", "R");
	return 0;
}

static int teardown(void **state)
{
	desk_free(*state);
	return 0;
}

static struct request list_of(uint64_t version, const char *names)
{
	return (struct request){ .type = RQ_TABLE_LIST,
				 .peer = 1,
				 .resource = BYTES("R"),
				 .name = BYTES("shop"),
				 .count = version,
				 .input = bytes_of(names) };
}

static const struct reply *report_list(struct desk *d, uint64_t version,
				       const char *names)
{
	return desk_reply(d, desk_ask(d, list_of(version, names)));
}

static uint64_t ask_for_row(struct desk *d, struct bytes xid, const char *table)
{
	struct bytes key;
	struct buf text;
	uint64_t id;

	buf_init(&text, &mem_heap);
	lock_key_begin(&text, BYTES("R"), bytes_of(table));
	lock_key_value(&text, BYTES("1"));
	key = buf_bytes(&text);
	id = desk_ask(d, (struct request){ .type = RQ_REGISTER,
					   .peer = 1,
					   .xid = xid,
					   .mode = MODE_AT,
					   .resource = BYTES("R"),
					   .lock_keys = &key,
					   .n_lock_keys = 1,
					   .wait_ms = 5000 });
	buf_fini(&text);
	return id;
}

static int lock_row(struct desk *d, const char *table)
{
	return desk_reply(d, ask_for_row(d, desk_begin(d), table))->err;
}

static void test_a_late_report_replaces_no_newer_list(void **state)
{
	struct desk *d = *state;

	assert_true(report_list(d, 2, "item")->existed);
	assert_int_equal(report_list(d, 1, "item,member")->count, 2);
	assert_int_equal(report_list(d, 1, "*")->count, 2);
	assert_int_equal(lock_row(d, "shop.member"), E_UNSUPPORTED);
	assert_int_equal(lock_row(d, "shop.ite"), E_UNSUPPORTED);
	assert_int_equal(lock_row(d, "shop.Item"), OK);
	assert_int_equal(lock_row(d, "other.member"), OK);
}

static void test_a_list_is_confirmed_once_it_is_durable(void **state)
{
	struct desk *d = *state;
	uint64_t first, repeated;

	d->auto_store = false;
	first = desk_ask(d, list_of(1, "item"));
	repeated = desk_ask(d, list_of(1, "item"));
	assert_null(desk_find_reply(d, first));
	assert_null(desk_find_reply(d, repeated));
	d->auto_store = true;
	desk_store(d);
	assert_true(desk_reply(d, repeated)->existed);
	assert_int_equal(desk_crash(d), OK);
	desk_peer(d, 1, "app", "i1", "R");
	assert_int_equal(lock_row(d, "shop.member"), E_UNSUPPORTED);
}

static void test_holders_and_their_waiters_delay_the_confirmation(void **state)
{
	struct desk *d = *state;
	const struct bytes holder = desk_begin(d), waiter = desk_begin(d);

	(void)ask_for_row(d, holder, "shop.member");
	(void)ask_for_row(d, waiter, "shop.member");
	assert_false(report_list(d, 1, "item")->existed);
	(void)desk_ask_end(d, holder, true, 0);
	assert_false(report_list(d, 1, "item")->existed);
	(void)desk_ask_end(d, waiter, true, 0);
	assert_true(report_list(d, 1, "item")->existed);
}

#define TEST(name) cmocka_unit_test_setup_teardown(name, setup, teardown)

int main(void)
{
	const struct CMUnitTest tests[] = {
		TEST(test_a_late_report_replaces_no_newer_list),
		TEST(test_a_list_is_confirmed_once_it_is_durable),
		TEST(test_holders_and_their_waiters_delay_the_confirmation),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "tests/fakes/coordinator.h"

#include <treaty/msg.h>

/* What libtreaty sends of a business key, also for old programs and to old coordinators. */

static struct fake_coordinator fake;
static struct treaty *t;
static _Atomic unsigned warnings;

static void count_warnings(void *ctx, const char *line, size_t len)
{
	(void)ctx;
	warnings += memmem(line, len, "business keys", 13) != NULL;
}

static void open_handle(void)
{
	struct treaty_options o;
	int status;

	warnings = 0;
	treaty_set_log(count_warnings, NULL, TREATY_LOG_WARN);
	fake = (struct fake_coordinator){ 0 };
	fake_start(&fake);
	treaty_options_init(&o, sizeof o);
	o.address = fake.address;
	o.application = "shop";
	assert_int_equal(treaty_open(&t, &o), OK);
	assert_int_equal(treaty_status(t, "fake:1:1", &status), OK);
}

static int close_all(void **state)
{
	(void)state;
	(void)treaty_close(t);
	fake_stop(&fake);
	return 0;
}

static void commit_with_key(size_t size, bool deferred)
{
	char key[] = "order-4711";
	const struct treaty_begin_options o = { .size = size,
						.name = "pay",
						.deferred = deferred,
						.business_key = key };
	struct treaty_tx *tx;

	assert_int_equal(treaty_begin_with(t, &o, &tx), OK);
	key[0] = 'x';
	assert_int_equal(treaty_commit(tx), OK);
	assert_int_equal(treaty_release(tx), OK);
}

static void publish_with_key(size_t size)
{
	const struct treaty_msg_options o = { .size = size,
					      .name = "mail",
					      .business_key = "order-4712" };
	const struct treaty_msg_delivery d = { .size = sizeof d, .to = "box" };

	assert_int_equal(treaty_msg_publish_with(t, &o, &d, NULL), OK);
}

static void expect_label(const char *label)
{
	assert_true(bytes_equal(fake_told(&fake, MSG_BEGIN).label,
				bytes_of(label)));
}

static void test_the_key_travels_with_the_begin(void **state)
{
	(void)state;
	open_handle();
	commit_with_key(sizeof(struct treaty_begin_options), false);
	expect_label("order-4711");
	publish_with_key(sizeof(struct treaty_msg_options));
	expect_label("order-4712");
	assert_int_equal(fake_told(&fake, MSG_BEGIN).business_key.len, 0);
	commit_with_key(sizeof(struct treaty_begin_options), true);
	expect_label("order-4711");
	assert_int_equal(warnings, 0);
}

static void test_the_options_of_an_older_header_end_before_the_key(void **state)
{
	(void)state;
	open_handle();
	commit_with_key(offsetof(struct treaty_begin_options, business_key),
			false);
	expect_label("");
	publish_with_key(offsetof(struct treaty_msg_options, business_key));
	expect_label("");
}

int main(void)
{
#define T(name) cmocka_unit_test_teardown(name, close_all)
	const struct CMUnitTest tests[] = {
		T(test_the_key_travels_with_the_begin),
		T(test_the_options_of_an_older_header_end_before_the_key),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}

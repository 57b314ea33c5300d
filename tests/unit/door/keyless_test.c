/* The end of the survey of a store that 0.9.0 has left with keys. live/keyless has the rest. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>

#include <cmocka.h>

#include "base/log.h"
#include "tc/door/keyless.h"
#include "tests/fakes/desk.h"
#include "tests/fakes/store_memory.h"

static struct keyless list;
static struct desk *desk;
static struct store *store;
static struct row stored;
static struct buf stored_body;
static uint64_t clock_now_ms;

static uint64_t port_now(void *)
{
	return clock_now_ms;
}

static const struct core *port_core(void *)
{
	return desk->core;
}

static struct store *port_store(void *)
{
	return store;
}

static int port_keep(void *, const struct effect *fx, size_t n)
{
	REQUIRE(n == 1 && fx->type == FX_PUT);
	buf_clear(&stored_body);
	buf_put(&stored_body, fx->row.body);
	stored = fx->row;
	stored.body = buf_bytes(&stored_body);
	return OK;
}

static struct door_port port = { .now_ms = port_now,
				 .core = port_core,
				 .store = port_store,
				 .keep = port_keep,
				 .keyless = &list };

static int skip_row(void *, const struct row *)
{
	return OK;
}

/* The archive has one transaction of "nightly", with a branch of "wallet". */
static int set_up(void **)
{
	static const uint8_t secret[SECRET_LEN];
	const struct app_key_record key = { .application = BYTES("relay"),
					    .key_id = BYTES("k1"),
					    .secret = { secret, SECRET_LEN } };
	const struct effect archived = {
		.type = FX_ARCHIVE,
		.archive = { .gtx = 7,
			     .application = BYTES("nightly"),
			     .summary =
				     BYTES("[[[1,1,5,\"db\",\"wallet\",1]]]") }
	};
	struct core_config core = desk_config();
	struct auth_config config;
	uint64_t epoch;

	log_set_level(LOG_LEVEL_OFF);
	auth_config_default(&config);
	REQUIRE(secret_init() == OK);
	REQUIRE(auth_new(&port.auth, &mem_heap, &config, &entropy_system) ==
		OK);
	buf_init(&stored_body, &mem_heap);
	app_key_record_put(&stored_body, &key);
	REQUIRE(book_put(port.auth->book, BOOK_KEY, 1,
			 buf_bytes(&stored_body)) == OK);
	REQUIRE(store_memory_new(&store, &mem_heap) == OK);
	REQUIRE(store_load(store, skip_row, NULL, &epoch) == OK);
	REQUIRE(store_apply(store, &archived, 1, epoch, true) == OK);
	desk = desk_new(&core, true);
	clock_now_ms = 1000;
	list = (struct keyless){};
	keyless_start(&port, false);
	return 0;
}

static int tear_down(void **)
{
	keyless_stop(&port);
	keyless_fini(&list);
	store_close(store);
	desk_free(desk);
	auth_free(port.auth);
	buf_fini(&stored_body);
	return 0;
}

/* As the event loop does. */
static void pass(uint64_t ms)
{
	const uint64_t until_ms = clock_now_ms + ms;

	while (keyless_deadline(&list) <= until_ms) {
		clock_now_ms = keyless_deadline(&list);
		keyless_process(&port, clock_now_ms);
	}
	clock_now_ms = until_ms;
}

static void restart(void)
{
	keyless_fini(&list);
	list = (struct keyless){};
	assert_int_equal(keyless_load(&list, &stored), OK);
	keyless_start(&port, false);
}

static bool admits(const char *application)
{
	return keyless_admits(&list, port.auth, bytes_of(application));
}

static void test_only_served_applications_outlast_the_survey(void **)
{
	pass(KEYLESS_SURVEY_MS - 1);
	assert_true(admits("idle"));
	keyless_note_connection(&port, BYTES("idle"));
	pass(1);
	for (int start = 0; start < 2; start++) {
		assert_true(admits("idle"));
		assert_true(admits("nightly"));
		assert_true(admits("wallet"));
		assert_false(admits("stranger"));
		assert_false(admits("relay"));
		restart();
	}
}

static void test_the_next_leader_repeats_an_unfinished_survey(void **)
{
	pass(KEYLESS_SURVEY_MS - 1);
	restart();
	pass(KEYLESS_SURVEY_MS - 1);
	assert_true(admits("late"));
	pass(1);
	assert_false(admits("late"));
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test_setup_teardown(
			test_only_served_applications_outlast_the_survey,
			set_up, tear_down),
		cmocka_unit_test_setup_teardown(
			test_the_next_leader_repeats_an_unfinished_survey,
			set_up, tear_down),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}

/*
 * treatyd is killed at random moments under load, again and again. Nothing
 * that it acknowledged may be lost, and no branch may be told both ways.
 *
 * SEED=n repeats the client's choices (the moments themselves are not ours),
 * LIVES=n sets how often it is killed.
 */
#include <setjmp.h>
#include <stdarg.h>
#include <stdlib.h>

#include <cmocka.h>

#include "base/hash.h"
#include "tests/live/support/load.h"

static void test_nothing_acknowledged_is_lost_by_kill_9(void **state)
{
	struct load l = { 0 };
	const char *text = getenv("LIVES");
	uint64_t lives = text ? strtoull(text, NULL, 0) : 12;

	(void)state;
	load_init(&l);
	/* A life is short, and may be too short to do much. */
	for (uint64_t life = 0; life < lives || l.acked <= 100; life++) {
		assert_true(treatyd_start(
			&l.d, "--command-timeout=200ms", "--retry-first=20ms",
			"--retry-max=100ms", "--transactions-max=1000000",
			"--wal-pages-max=200", NULL));
		load_connect(&l);
		load_run(&l, live_now_ms() + 20 + random_next(&l.random) % 200);
		treatyd_kill(&l.d);
		load_give_up(&l);
	}
	load_judge(&l);
	load_fini(&l);
}

/* A limit on the size of files is a disk that fills up in mid-air. */
static void test_a_full_disk_ends_it_with_a_reason_and_loses_nothing(
	void **state)
{
	struct load l = { 0 };

	(void)state;
	load_init(&l);
	l.d.wrapper = "ulimit -f 3000; exec \"$@\"";
	assert_true(treatyd_start(&l.d, "--transactions-max=1000000", NULL));
	load_connect(&l);
	load_run_out(&l);
	assert_int_equal(treatyd_wait(&l.d), 1);
	assert_true(treatyd_said(&l.d, "the store failed"));
	assert_true(treatyd_said(&l.d, "nothing acknowledged is lost"));
	load_give_up(&l);
	l.d.wrapper = NULL;
	load_judge(&l);
	load_fini(&l);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(test_nothing_acknowledged_is_lost_by_kill_9),
		cmocka_unit_test(
			test_a_full_disk_ends_it_with_a_reason_and_loses_nothing),
	};

	return cmocka_run_group_tests_name("crash", tests, NULL, NULL);
}

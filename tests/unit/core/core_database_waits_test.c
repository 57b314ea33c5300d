#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "base/lock_key.h"
#include "base/wire/capture.h"
#include "tests/fakes/desk.h"

/* Agents' reports of a database's waiters, and the rows that stay locked after a commit. */

#define VALID_MS 7000

static int setup(void **state)
{
	struct core_config config = desk_config();
	struct desk *d = desk_new(&config, true);

	desk_peer(d, 1, "app", "i1", "R");
	*state = d;
	return 0;
}

static int teardown(void **state)
{
	desk_free(*state);
	return 0;
}

/* `text` has a bar for each NUL, and @ for the holder. Returns the answer's error. */
static int report(struct desk *d, const char *text, struct bytes holder)
{
	struct request rq = { .type = RQ_WAITERS,
			      .peer = 1,
			      .resource = BYTES("R"),
			      .timeout_ms = VALID_MS };
	struct buf data;
	int err;

	buf_init(&data, &mem_heap);
	for (const char *at = text; *at; at++)
		if (*at == '@')
			buf_put(&data, holder);
		else
			buf_put_u8(&data, *at == '|' ? 0 : (uint8_t)*at);
	rq.application_data = buf_bytes(&data);
	err = desk_reply(d, desk_ask(d, rq))->err;
	buf_fini(&data);
	return err;
}

/* A branch with one exclusive and one shared key. */
static uint64_t capture_branch(struct desk *d, struct bytes xid)
{
	struct bytes keys[2];
	struct buf texts[2];
	uint64_t id;

	for (size_t i = 0; i < 2; i++) {
		buf_init(&texts[i], &mem_heap);
		lock_key_begin(&texts[i], BYTES("R"), BYTES("stock"));
		lock_key_value(&texts[i], i == 0 ? xid : BYTES("1"));
		keys[i] = buf_bytes(&texts[i]);
	}
	id = desk_ask(d,
		      (struct request){ .type = RQ_REGISTER,
					.xid = xid,
					.peer = 1,
					.mode = MODE_AT,
					.resource = BYTES("R"),
					.lock_keys = keys,
					.n_lock_keys = 2,
					.n_shared_keys = 1,
					.application_data = BYTES(
						CAPTURE_DATA_PREFIX "1\"}") });
	for (size_t i = 0; i < 2; i++)
		buf_fini(&texts[i]);
	return desk_reply(d, id)->branch;
}

static size_t count_unwatched(const struct desk *d)
{
	struct unwatched_view view;

	return core_unwatched(d->core, &view, 1);
}

static void test_waiters_are_unknown_without_a_valid_report(void **state)
{
	struct desk *d = *state;
	const struct bytes xid = desk_begin(d);

	capture_branch(d, xid);
	assert_int_equal(count_unwatched(d), 1);
	assert_int_equal(report(d, "1|0|0||@|3/7|42|app|cron|stock|f|", xid),
			 OK);
	desk_pass(d, VALID_MS - 1);
	assert_int_equal(core_stats(d->core).waiters_now, 1);
	assert_int_equal(count_unwatched(d), 0);
	desk_pass(d, 1);
	assert_int_equal(core_stats(d->core).waiters_now, 0);
	assert_int_equal(count_unwatched(d), 1);
}

static void test_a_malformed_report_changes_nothing(void **state)
{
	static const char *const malformed[] = {
		"",
		"1|0|0|",
		"1|0|0||x",
		"1|0|0||@|3/7|",
		"1|0|0||@|3/7|42|app|cron|stock|f",
	};
	struct desk *d = *state;
	const struct bytes xid = desk_begin(d);

	assert_int_equal(report(d, "1|0|0||@|3/7|42|app||stock|t|", xid), OK);
	for (size_t i = 0; i < ARRAY_LEN(malformed); i++)
		assert_int_equal(report(d, malformed[i], xid), E_INVALID);
	assert_int_equal(core_stats(d->core).waiters_now, 1);
}

static void test_overtaken_and_reset_totals_count_no_wait_twice(void **state)
{
	static const char *const reports[] = { "100|50|0||", "103|51|0||",
					       "102|50|0||", "104|51|0||" };
	struct desk *d = *state;

	for (size_t i = 0; i < ARRAY_LEN(reports); i++)
		assert_int_equal(report(d, reports[i], BYTES("")), OK);
	assert_int_equal(core_stats(d->core).lock_waits, 4);
	assert_int_equal(core_stats(d->core).lock_conflicts, 1);
	desk_pass(d, 60000);
	assert_int_equal(report(d, "0|0|0||", BYTES("")), OK);
	assert_int_equal(report(d, "2|1|0||", BYTES("")), OK);
	assert_int_equal(core_stats(d->core).lock_waits, 6);
	assert_int_equal(core_stats(d->core).lock_conflicts, 2);
}

static void test_committed_rows_count_as_locked_until_phase_two(void **state)
{
	struct desk *d = *state;
	const struct bytes xid = desk_begin(d);
	const uint64_t branch = capture_branch(d, xid);

	desk_ask_end(d, xid, true, 0);
	assert_int_equal(core_stats(d->core).locks_now, 2);
	assert_int_equal(desk_crash(d), OK);
	assert_int_equal(core_stats(d->core).locks_now, 2);
	desk_peer(d, 1, "app", "i1", "R");
	desk_done(d, desk_command(d, branch), BRANCH_COMMITTED, "");
	assert_int_equal(core_stats(d->core).locks_now, 0);
	assert_int_equal(count_unwatched(d), 0);
}

static void note_age(void *age_ms, const struct drain_view *drain)
{
	*(uint64_t *)age_ms = drain->age_ms;
}

/* Sends this part of a report, and returns the drain's age a second later; 0 without a drain. */
static uint64_t drain_age_after(struct desk *d, struct bytes part)
{
	const struct request rq = { .type = RQ_WAITERS,
				    .peer = 1,
				    .resource = BYTES("R"),
				    .application_data = BYTES("\0\0\0\0"),
				    .input = part,
				    .timeout_ms = VALID_MS };
	uint64_t age_ms = 0;

	assert_int_equal(desk_reply(d, desk_ask(d, rq))->err, OK);
	desk_pass(d, 1000);
	core_drains(d->core, d->now_ms, note_age, &age_ms);
	return age_ms;
}

static void test_a_drain_outlives_older_agents_reports_until_it_expires(
	void **state)
{
	const struct bytes ageless = BYTES("a\0\0\0\0\0");
	struct desk *d = *state;

	assert_int_equal(drain_age_after(d, ageless), 1000);
	assert_int_equal(drain_age_after(d, ageless), 2000);
	assert_int_equal(drain_age_after(d, BYTES("")), 3000);
	assert_int_equal(drain_age_after(d, BYTES("\0cut off")), 4000);
	desk_pass(d, VALID_MS);
	assert_int_equal(drain_age_after(d, BYTES("")), 0);
	assert_int_equal(drain_age_after(d, BYTES("b\0"
						  "500\0app\0\0\0")),
			 1500);
	assert_int_equal(drain_age_after(d, BYTES("\0\0\0\0\0")), 0);
}

#define TEST(f) cmocka_unit_test_setup_teardown(f, setup, teardown)

int main(void)
{
	const struct CMUnitTest tests[] = {
		TEST(test_waiters_are_unknown_without_a_valid_report),
		TEST(test_a_malformed_report_changes_nothing),
		TEST(test_overtaken_and_reset_totals_count_no_wait_twice),
		TEST(test_committed_rows_count_as_locked_until_phase_two),
		TEST(test_a_drain_outlives_older_agents_reports_until_it_expires),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}

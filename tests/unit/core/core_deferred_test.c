#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "tests/fakes/desk.h"
#include "tests/fakes/flaky.h"

/* A register that begins its transaction. */

static int setup(void **state)
{
	struct core_config config = desk_config();

	config.gtx_max = 3;
	*state = desk_new(&config, true);
	desk_peer(*state, 1, "shop", "a", "db");
	return 0;
}

static int teardown(void **state)
{
	desk_free(*state);
	return 0;
}

/* It wants the row "a". */
static struct request first(const char *key)
{
	static const struct bytes row = { (const uint8_t *)"a", 1 };

	return (struct request){ .type = RQ_REGISTER,
				 .peer = 1,
				 .business_key = bytes_of(key),
				 .name = BYTES("pay"),
				 .timeout_ms = 700,
				 .mode = MODE_AT,
				 .resource = BYTES("db"),
				 .client_key = 9,
				 .lock_keys = &row,
				 .n_lock_keys = 1 };
}

static struct reply send_request(struct desk *d, struct request rq,
				 int expected)
{
	const struct reply *r = desk_reply(d, desk_ask(d, rq));

	assert_int_equal(r->err, expected);
	return *r;
}

static void test_one_answer_tells_both_when_they_are_durable(void **state)
{
	struct desk *d = *state;
	struct reply r;
	uint64_t id;

	d->auto_store = false;
	id = desk_ask(d, first("k"));
	assert_null(desk_find_reply(d, id));
	desk_store(d);
	d->auto_store = true;
	r = *desk_reply(d, id);
	assert_int_equal(r.err, OK);
	desk_pass(d, 699);
	assert_int_equal(desk_status(d, r.xid), GTX_BEGIN);
	desk_pass(d, 1);
	assert_int_equal(desk_command(d, r.branch)->type, COMMAND_ROLLBACK);
}

static void test_the_same_again_is_the_same_after_a_crash_too(void **state)
{
	struct desk *d = *state;
	struct reply r = send_request(d, first("k"), OK), again;
	struct request begin = first("k");

	begin.type = RQ_BEGIN;
	for (int i = 0; i < 2; i++) {
		again = send_request(d, first("k"), OK);
		assert_true(bytes_equal(again.xid, r.xid));
		assert_int_equal(again.branch, r.branch);
		assert_true(bytes_equal(send_request(d, begin, OK).xid, r.xid));
		assert_int_equal(desk_crash(d), OK);
		desk_peer(d, 1, "shop", "a", "db");
	}
	desk_ask_end(d, r.xid, true, 0);
	desk_done(d, desk_command(d, r.branch), BRANCH_COMMITTED, NULL);
	assert_int_equal(send_request(d, first("k"), E_STATE).status,
			 GTX_COMMITTED);
	assert_int_equal(desk_count(d, ROW_GTX), 0);
}

static void test_a_branch_may_be_refused_or_wait(void **state)
{
	struct desk *d = *state;
	struct reply holder = send_request(d, first("k"), OK);
	struct reply refused = send_request(d, first("l"), E_CONFLICT);
	struct request patient = first("m");
	uint64_t id;

	assert_true(bytes_equal(refused.holder, holder.xid));
	assert_int_equal(desk_status(d, refused.xid), GTX_BEGIN);
	patient.wait_ms = 500;
	id = desk_ask(d, patient);
	assert_null(desk_find_reply(d, id));
	/* There is no room for a fourth; but the first is none. */
	assert_int_equal(send_request(d, first("n"), E_LIMIT).xid.len, 0);
	assert_int_equal(send_request(d, first("k"), OK).branch, holder.branch);
	desk_ask_end(d, holder.xid, true, 0);
	assert_int_equal(desk_reply(d, id)->err, OK);
}

static void test_only_its_application_rolls_it_back_by_the_key(void **state)
{
	struct desk *d = *state;
	struct reply r = send_request(d, first("k"), OK);
	struct request back = { .type = RQ_ROLLBACK,
				.peer = 2,
				.business_key = BYTES("k") };

	desk_peer(d, 2, "other", "b", "db2");
	(void)send_request(d, back, E_NOTFOUND);
	back.peer = 1;
	back.kind = KIND_MESSAGE;
	(void)send_request(d, back, E_INVALID);
	assert_int_equal(desk_status(d, r.xid), GTX_BEGIN);
	back.kind = KIND_PLAIN;
	(void)send_request(d, back, OK);
	assert_int_equal(desk_command(d, r.branch)->type, COMMAND_ROLLBACK);
}

static void test_it_waits_for_both_of_its_numbers(void **state)
{
	struct core_config config = desk_config();
	uint64_t ids[10];
	struct desk *d;

	(void)state;
	config.id_block = 3;
	d = desk_new(&config, true);
	desk_peer(d, 1, "shop", "a", "db");
	d->auto_store = false;
	for (size_t i = 0; i < ARRAY_LEN(ids); i++) { /* each one twice */
		const char key[] = { (char)('a' + i / 2), 0 };
		struct request rq = first(key);

		rq.n_lock_keys = 0;
		ids[i] = desk_ask(d, rq);
	}
	for (size_t i = 0; i < ARRAY_LEN(ids); i++)
		desk_store(d);
	for (size_t i = 0; i < ARRAY_LEN(ids); i++)
		assert_int_equal(desk_reply(d, ids[i])->err, OK);
	assert_int_equal(desk_count(d, ROW_GTX), 5);
	assert_int_equal(desk_count(d, ROW_BRANCH), 5);
	desk_free(d);
}

static void test_without_memory_nothing_is_begun(void **state)
{
	const struct core_config config = desk_config();
	const struct event event = { .type = EV_REQUEST,
				     .request = first("k") };
	const struct request back = { .type = RQ_ROLLBACK,
				      .peer = 1,
				      .business_key = BYTES("k") };
	int rc = E_NOMEM;
	long n = 0;

	(void)state;
	for (; rc != OK; n++) {
		struct flaky flaky;
		struct desk *d;

		flaky_init(&flaky, -1);
		d = desk_new_raw(&config, &flaky.mem);
		d->auto_store = true;
		assert_int_equal(desk_crash(d), OK);
		desk_peer(d, 1, "shop", "a", "db");
		flaky.fail_at = flaky.calls + n;
		rc = desk_step(d, event);
		flaky.fail_at = -1;
		if (rc != OK) {
			assert_int_equal(rc, E_NOMEM);
			(void)send_request(d, back, E_NOTFOUND);
			(void)send_request(d, first("l"), OK);
		}
		desk_free(d);
		assert_int_equal(flaky.live, 0);
	}
	assert_true(n > 4);
}

int main(void)
{
#define T(name) cmocka_unit_test_setup_teardown(name, setup, teardown)
	const struct CMUnitTest tests[] = {
		T(test_one_answer_tells_both_when_they_are_durable),
		T(test_the_same_again_is_the_same_after_a_crash_too),
		T(test_a_branch_may_be_refused_or_wait),
		T(test_only_its_application_rolls_it_back_by_the_key),
		cmocka_unit_test(test_it_waits_for_both_of_its_numbers),
		cmocka_unit_test(test_without_memory_nothing_is_begun),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}

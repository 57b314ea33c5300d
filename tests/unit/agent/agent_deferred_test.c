#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "rm-agent/agent.h"
#include "tests/fakes/coordinator.h"

/* What a deferred begin sends, and when. */

#define TRACE "00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01"

static struct fake_coordinator fake;
static struct treaty *t;
static struct treaty_tx *tx;
static _Atomic bool full;

static enum fake_verdict answer(void *ctx, const struct msg *m,
				struct msg *reply)
{
	(void)ctx;
	if (full)
		reply->err = (uint64_t)-E_LIMIT;
	else if (m->type == MSG_REGISTER && m->xid.len == 0)
		*reply = (struct msg){ .type = MSG_REPLY,
				       .xid = BYTES("fake:1:77"),
				       .branch = 78 };
	else
		return FAKE_DEFAULT;
	return FAKE_REPLY;
}

/* All that was sent before has arrived then. */
static void ask_something(void)
{
	int status;

	assert_int_equal(treaty_status(t, "fake:1:1", &status), OK);
}

static void begin(void)
{
	char name[] = "pay";
	const struct treaty_begin_options o = { .size = sizeof o,
						.name = name,
						.timeout_ms = 700,
						.ordered = true,
						.traceparent = TRACE,
						.deferred = true };

	assert_int_equal(treaty_release(tx), OK);
	assert_int_equal(treaty_begin_with(t, &o, &tx), OK);
	name[0] = 'x';
}

static int enlist(void)
{
	const struct agent_branch b = { .mode = MODE_TCC,
					.resource = BYTES("r") };
	uint64_t id;

	return agent_register(tx, &b, &id, NULL);
}

static int setup(void **state)
{
	struct treaty_options o;

	(void)state;
	fake = (struct fake_coordinator){ .answer = answer };
	full = false;
	tx = NULL;
	fake_start(&fake);
	treaty_options_init(&o, sizeof o);
	o.address = fake.address;
	o.application = "shop";
	assert_int_equal(treaty_open(&t, &o), OK);
	ask_something();
	begin();
	return 0;
}

static int teardown(void **state)
{
	(void)state;
	assert_int_equal(treaty_release(tx), OK);
	(void)treaty_close(t);
	fake_stop(&fake);
	return 0;
}

static void test_the_begin_travels_with_the_first_branch(void **state)
{
	struct msg m;

	(void)state;
	assert_int_equal(enlist(), OK);
	m = fake_told(&fake, MSG_REGISTER);
	assert_true(bytes_equal(m.name, BYTES("pay")));
	assert_true(bytes_equal(m.traceparent, BYTES(TRACE)));
	assert_true(m.ordered && m.timeout_ms == 700);
	assert_string_equal(treaty_xid(tx), "fake:1:77");
	assert_int_equal(enlist(), OK);
	assert_int_equal(fake_told(&fake, MSG_REGISTER).business_key.len, 0);
	assert_int_equal(treaty_commit(tx), OK);
	begin();
	assert_int_equal(enlist(), OK);
	assert_false(bytes_equal(fake_told(&fake, MSG_REGISTER).business_key,
				 m.business_key));
	assert_int_equal(fake_seen(&fake, MSG_BEGIN), 0);
}

static void test_who_needs_the_xid_begins_it(void **state)
{
	(void)state;
	assert_string_equal(treaty_current_xid(t), "fake:1:1");
	assert_string_equal(treaty_xid(tx), "fake:1:1");
	assert_true(fake_told(&fake, MSG_BEGIN).generated_key);
	begin();
	assert_int_equal(
		agent_lock_check(t, tx, BYTES("r"), NULL, 0, 0, 0, NULL), OK);
	assert_true(bytes_equal(fake_told(&fake, MSG_LOCK_CHECK).xid,
				BYTES("fake:1:2")));
	begin();
	assert_int_equal(treaty_commit(tx), OK);
	assert_string_equal(treaty_xid(tx), "fake:1:3");
}

static void test_one_whose_xid_was_missed_is_never_committed(void **state)
{
	(void)state;
	full = true;
	assert_string_equal(treaty_xid(tx), TREATY_NOT_BEGUN);
	assert_int_equal(treaty_xid_check(TREATY_NOT_BEGUN), E_INVALID);
	full = false;
	assert_int_equal(enlist(), OK);
	assert_int_equal(treaty_commit(tx), E_STATE);
	assert_int_equal(treaty_rollback(tx, NULL), OK);
	assert_int_equal(fake_seen(&fake, MSG_COMMIT), 0);
}

static void test_only_what_was_sent_is_rolled_back_there(void **state)
{
	(void)state;
	assert_int_equal(treaty_rollback(tx, NULL), OK);
	assert_string_equal(treaty_xid(tx), TREATY_NOT_BEGUN);
	assert_int_equal(enlist(), E_STATE);
	begin();
	begin();
	ask_something();
	assert_int_equal(fake_seen(&fake, MSG_ROLLBACK) +
				 fake_seen(&fake, MSG_BEGIN),
			 0);
	full = true;
	assert_int_equal(enlist(), E_LIMIT);
	begin();
	assert_true(fake_wait(&fake, MSG_ROLLBACK, 1));
	assert_true(bytes_equal(fake_told(&fake, MSG_ROLLBACK).business_key,
				fake_told(&fake, MSG_REGISTER).business_key));
}

static int hook(void *ctx, const struct treaty_hook_event *e)
{
	if (e->after && e->step == TREATY_STEP_BEGIN)
		*(bool *)ctx = treaty_xid_check(e->xid) == OK;
	return OK;
}

static void test_hooks_are_told_the_xid(void **state)
{
	static bool told;

	(void)state;
	assert_int_equal(treaty_hook_add(t, hook, &told), OK);
	begin();
	assert_true(told);
}

int main(void)
{
#define T(name) cmocka_unit_test_setup_teardown(name, setup, teardown)
	const struct CMUnitTest tests[] = {
		T(test_the_begin_travels_with_the_first_branch),
		T(test_who_needs_the_xid_begins_it),
		T(test_one_whose_xid_was_missed_is_never_committed),
		T(test_only_what_was_sent_is_rolled_back_there),
		T(test_hooks_are_told_the_xid),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}

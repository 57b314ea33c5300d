#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include <stdlib.h>

#include "tests/fakes/desk.h"

/* How many there are of what: counted again by core_check() at each step. */

static int setup(void **state)
{
	struct core_config config = desk_config();

	config.in_flight_per_peer_max = 1;
	config.command_timeout_ms = 1000;
	*state = desk_new(&config, true);
	return 0;
}

static int teardown(void **state)
{
	desk_free(*state);
	return 0;
}

static struct core_census census(struct desk *d, uint64_t wall_ms)
{
	struct core_census c;

	core_census(d->core, wall_ms, &c);
	return c;
}

/* When the oldest began, by the wall clock. */
static bool first(void *ctx, struct gtx_view v)
{
	*(uint64_t *)ctx = v.began_wall_ms;
	return false;
}

static uint64_t began(struct desk *d)
{
	const struct gtx_filter any = { .status = -1, .limit = 1 };
	uint64_t wall_ms = 0;

	(void)core_list(d->core, &any, d->now_ms, first, &wall_ms);
	return wall_ms;
}

static void end(struct desk *d, struct bytes xid, bool commit)
{
	assert_int_equal(desk_reply(d, desk_ask_end(d, xid, commit, 0))->err,
			 OK);
}

static void test_transactions_are_counted_by_kind_and_status(void **state)
{
	struct desk *d = *state;
	struct bytes a = desk_begin(d), b = desk_begin(d);
	struct core_census c;

	desk_peer(d, 1, "app", "i1", "R");
	(void)desk_register(d, a, 1, MODE_TCC, "R", "");
	(void)desk_register(d, b, 1, MODE_TCC, "R", "");
	(void)desk_begin(d);
	end(d, a, true);
	end(d, b, false);
	(void)desk_ask(d, (struct request){ .type = RQ_BEGIN,
					    .name = BYTES("m"),
					    .kind = KIND_MESSAGE });
	c = census(d, 0);
	assert_int_equal(c.gtx[KIND_PLAIN][GTX_BEGIN], 1);
	assert_int_equal(c.gtx[KIND_PLAIN][GTX_COMMITTING], 1);
	assert_int_equal(c.gtx[KIND_PLAIN][GTX_ROLLBACKING], 1);
	assert_int_equal(c.gtx[KIND_MESSAGE][GTX_BEGIN], 1);
	assert_int_equal(c.gtx[KIND_SAGA][GTX_BEGIN], 0);
	assert_int_equal(c.agents, 1);
	assert_int_equal(c.in_flight, 1); /* only one at once */
	assert_int_equal(c.queued, 1);
	assert_int_equal(c.resources_unserved, 0);
}

static void test_ages_count_from_the_begin_by_the_wall_clock(void **state)
{
	struct desk *d = *state;
	uint64_t then;
	struct core_census c;

	(void)desk_begin(d);
	then = began(d);
	assert_true(then > 0);
	c = census(d, then + 999);
	assert_int_equal(c.older[0], 0);
	assert_int_equal(c.oldest_ms, 999);
	c = census(d, then + 60000);
	assert_int_equal(c.older[0], 1);
	assert_int_equal(c.older[2], 1);
	assert_int_equal(c.older[3], 0);
	assert_int_equal(c.hung_older[0], 0);
	assert_int_equal(c.oldest_hung_ms, 0);
	assert_int_equal(c.oldest_decided_ms, 0);
	c = census(d, then - 1); /* the clock went back */
	assert_int_equal(c.oldest_ms, 0);
	assert_int_equal(c.older[0], 0);
}

static void test_what_hangs_is_counted_with_its_age(void **state)
{
	struct desk *d = *state;
	struct bytes xid = desk_begin(d);
	struct core_census c;
	uint64_t branch;

	desk_peer(d, 1, "app", "i1", "R");
	branch = desk_register(d, xid, 1, MODE_TCC, "R", "");
	end(d, xid, true);
	desk_done(d, desk_command(d, branch), BRANCH_COMMIT_UNRETRYABLE, "no");
	c = census(d, began(d) + 3600000);
	assert_int_equal(c.gtx[KIND_PLAIN][GTX_COMMIT_FAILED], 1);
	assert_int_equal(c.hung_older[5], 1);
	assert_int_equal(c.hung_older[6], 0);
	assert_int_equal(c.oldest_hung_ms, 3600000);
	assert_true(c.oldest_decided_ms >= 3600000 - 1000);
	assert_int_equal(c.hung, 1);
	assert_int_equal(c.in_flight, 0);
}

static void test_a_delivery_is_late_when_its_delay_is_over(void **state)
{
	struct desk *d = *state;
	struct bytes xid = desk_begin(d);
	const struct request later = { .type = RQ_REGISTER,
				       .xid = xid,
				       .mode = MODE_MSG,
				       .resource = BYTES("msg:points"),
				       .deliver_after_ms = 60000 };
	uint64_t then;

	assert_int_equal(desk_reply(d, desk_ask(d, later))->err, OK);
	end(d, xid, true);
	then = began(d); /* it is decided in the same moment */
	assert_int_equal(census(d, then + 60000).oldest_decided_ms, 0);
	assert_int_equal(census(d, then + 60007).oldest_decided_ms, 7);
}

/* ---- late ---- */

struct found {
	size_t n;
	struct resource_view of; /* of the last one that is late */
};

static bool each_late(void *ctx, struct resource_view v)
{
	struct found *f = ctx;

	if (v.n_late > 0) {
		f->n++;
		f->of = v;
	}
	return true;
}

static struct found late(struct desk *d)
{
	struct found f = { 0 };

	core_resources(d->core, d->now_ms, each_late, &f);
	return f;
}

static size_t listed_late(struct desk *d)
{
	const struct gtx_filter f = { .status = -1,
				      .late = true,
				      .limit = SIZE_MAX };

	return core_count(d->core, &f, d->now_ms);
}

/* And who has the resource is gone. */
static void decide_one(struct desk *d)
{
	struct bytes xid = desk_begin(d);

	desk_peer(d, 1, "app", "i1", "R");
	(void)desk_register(d, xid, 1, MODE_TCC, "R", "");
	desk_gone(d, 1);
	end(d, xid, true);
}

static uint64_t wall(const struct desk *d)
{
	return d->now_ms + 100000000; /* desk.c */
}

static void test_what_is_decided_and_waits_is_late_whatever_attempts_max(
	void **state)
{
	struct desk *d = *state;

	for (int i = 0; i < 3; i++)
		decide_one(d);
	(void)desk_begin(d); /* nothing is decided of it */
	desk_pass(d, 119000);
	assert_int_equal(late(d).n, 0);
	assert_int_equal(listed_late(d), 0);
	desk_pass(d, 2000);
	assert_int_equal(late(d).n, 1); /* one cause, three transactions */
	assert_int_equal(late(d).of.n_late, 3);
	assert_false(late(d).of.served);
	assert_true(late(d).of.late_ms > 120000);
	assert_int_equal(listed_late(d), 3);
	assert_int_equal(census(d, wall(d)).late, 3);
	assert_true(census(d, wall(d)).oldest_late_ms > 120000);

	/* Its age goes on over a restart. */
	assert_int_equal(desk_crash(d), OK);
	assert_int_equal(late(d).of.n_late, 3);

	/* What hangs is known already. */
	desk_peer(d, 1, "app", "i1", "R");
	desk_done(d, &d->commands[d->n_commands - 1], BRANCH_COMMIT_UNRETRYABLE,
		  "no");
	assert_int_equal(listed_late(d), 2);
}

static void test_a_delay_and_a_stop_are_not_late(void **state)
{
	struct desk *d = *state;
	struct bytes xid = desk_begin(d), other = desk_begin(d);
	const struct request later = { .type = RQ_REGISTER,
				       .xid = xid,
				       .mode = MODE_MSG,
				       .resource = BYTES("msg:points"),
				       .deliver_after_ms = 60000 };
	const struct request stop = { .type = RQ_STOP,
				      .xid = other,
				      .actor = BYTES("user eve"),
				      .reason = BYTES("look first") };

	assert_int_equal(desk_reply(d, desk_ask(d, later))->err, OK);
	end(d, xid, true);
	(void)desk_register(d, other, 1, MODE_TCC, "R", "");
	end(d, other, false);
	desk_pass(d, 170000);
	assert_int_equal(listed_late(d), 1);
	assert_int_equal(late(d).n, 1);
	assert_int_equal(desk_reply(d, desk_ask(d, stop))->err, OK);
	assert_int_equal(listed_late(d), 0);
	assert_int_equal(late(d).n, 0);
	desk_pass(d, 11000);
	assert_int_equal(listed_late(d), 1);
}

static void test_a_resource_that_nobody_has_is_noticed(void **state)
{
	struct desk *d = *state;
	struct bytes xid = desk_begin(d);

	desk_peer(d, 1, "app", "i1", "R");
	(void)desk_register(d, xid, 1, MODE_TCC, "R", "");
	desk_gone(d, 1);
	assert_int_equal(census(d, 0).resources_unserved, 0);
	end(d, xid, true);
	assert_int_equal(census(d, 0).resources_unserved, 1);
	assert_int_equal(census(d, 0).agents, 0);
	assert_int_equal(census(d, 0).queued, 1);
	desk_peer(d, 2, "app", "i2", "R");
	assert_int_equal(census(d, 0).resources_unserved, 0);
	assert_int_equal(census(d, 0).in_flight, 1);
	desk_pass(d, 1000); /* and never answers */
	assert_int_equal(census(d, 0).agents_suspect, 1);
	assert_int_equal(census(d, 0).due, 1);
}

static void test_what_is_done_is_counted_no_more(void **state)
{
	struct desk *d = *state;
	struct bytes xid = desk_begin(d);
	static const struct core_census nothing;
	struct core_census c;
	uint64_t branch;

	desk_peer(d, 1, "app", "i1", "R");
	branch = desk_register(d, xid, 1, MODE_XA, "R", "");
	desk_ask_end(d, xid, true, 0);
	desk_done(d, desk_command(d, branch), BRANCH_COMMITTED, "");
	c = census(d, UINT64_MAX);
	assert_int_equal(c.agents, 1);
	c.agents = 0;
	assert_memory_equal(&c, &nothing, sizeof c);
}

#define T(name) cmocka_unit_test_setup_teardown(name, setup, teardown)

int main(void)
{
	const struct CMUnitTest tests[] = {
		T(test_transactions_are_counted_by_kind_and_status),
		T(test_ages_count_from_the_begin_by_the_wall_clock),
		T(test_what_hangs_is_counted_with_its_age),
		T(test_a_delivery_is_late_when_its_delay_is_over),
		T(test_what_is_decided_and_waits_is_late_whatever_attempts_max),
		T(test_a_delay_and_a_stop_are_not_late),
		T(test_a_resource_that_nobody_has_is_noticed),
		T(test_what_is_done_is_counted_no_more),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}

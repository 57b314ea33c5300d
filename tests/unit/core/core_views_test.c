/* What people see of locks, of who waits for them, and of who is there. */
#include <setjmp.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>

#include <cmocka.h>

#include "base/buf.h"
#include "tests/fakes/desk.h"

static struct buf seen;
static size_t stop_after; /* callbacks that say go on */

static int setup(void **state)
{
	struct core_config config = desk_config();
	struct desk *d;

	config.lock_wait_ms_max = 5000;
	d = desk_new(&config, true);
	desk_peer(d, 1, "app", "i1", "R");
	desk_peer(d, 2, "app", "i2", "S");
	buf_init(&seen, &mem_heap);
	stop_after = SIZE_MAX;
	*state = d;
	return 0;
}

static int teardown(void **state)
{
	buf_fini(&seen);
	desk_free(*state);
	return 0;
}

static void assert_seen(const char *want)
{
	assert_string_equal(buf_text(&seen), want);
	buf_clear(&seen);
}

static bool go_on(void)
{
	return stop_after == SIZE_MAX || --stop_after > 0;
}

/* Numbers are told from that of the first transaction. */
static uint64_t first;

static unsigned from_first(uint64_t number)
{
	return (unsigned)(number - first);
}

/* ---- locks ---- */

static bool see_lock(void *ctx, struct lock_view v)
{
	(void)ctx;
	buf_printf(&seen, "%.*s/%.*s%s %u/%u %s %u ms %zu;",
		   (int)v.resource.len, (const char *)v.resource.data,
		   (int)v.key.len, (const char *)v.key.data,
		   v.shared ? " shared" : "", from_first(v.gtx),
		   from_first(v.branch), gtx_status_name((int)v.status),
		   (unsigned)v.age_ms, v.n_waiters);
	return go_on();
}

static size_t locks(const struct desk *d, struct lock_filter f)
{
	if (f.limit == 0)
		f.limit = 100;
	return core_locks(d->core, &f, d->now_ms, see_lock, NULL);
}

/* The first: keys a, b on R (0/1), c on S (0/2). The second: d on R (3/4). */
static void two_holders(struct desk *d, struct bytes xid[2])
{
	xid[0] = desk_begin(d);
	first = desk_register(d, xid[0], 1, MODE_AT, "R", "ab") - 1;
	desk_register(d, xid[0], 2, MODE_AT, "S", "c");
	desk_pass(d, 10);
	xid[1] = desk_begin(d);
	desk_register(d, xid[1], 1, MODE_AT, "R", "d");
}

static void test_locks_are_told_by_holder_oldest_first(void **state)
{
	struct desk *d = *state;
	struct bytes xid[2], third = desk_begin(d);

	two_holders(d, xid);
	desk_ask_register(d, third, 1, MODE_AT, "R", "b", 1000, 7);
	assert_int_equal(locks(d, (struct lock_filter){ .limit = 100 }), 4);
	assert_seen("R/a 0/1 Begin 10 ms 0;R/b 0/1 Begin 10 ms 1;"
		    "S/c 0/2 Begin 10 ms 0;R/d 3/4 Begin 0 ms 0;");
	locks(d, (struct lock_filter){ .resource = BYTES("S") });
	assert_seen("S/c 0/2 Begin 10 ms 0;");
	locks(d, (struct lock_filter){ .waited_for = true });
	assert_seen("R/b 0/1 Begin 10 ms 1;");
	desk_ask_end(d, xid[0], false, 0); /* refuses who waits */
	assert_int_equal(locks(d, (struct lock_filter){ .waited_for = true }),
			 0);
	locks(d, (struct lock_filter){ .resource = BYTES("S") });
	assert_seen("S/c 0/2 Rollbacking 10 ms 0;");
	desk_ask_end(d, xid[1], true, 0); /* gives them up */
	locks(d, (struct lock_filter){ .after_gtx = first + 2 });
	assert_seen("");
}

static void test_locks_come_in_pages_of_whole_branches(void **state)
{
	struct desk *d = *state;
	struct bytes xid[2];
	struct lock_filter f = { .limit = 1 };

	two_holders(d, xid);
	assert_int_equal(locks(d, f), 2);
	assert_seen("R/a 0/1 Begin 10 ms 0;R/b 0/1 Begin 10 ms 0;");
	f.after_gtx = first;
	f.after_branch = first + 1;
	assert_int_equal(locks(d, f), 1);
	assert_seen("S/c 0/2 Begin 10 ms 0;");
	f.after_branch = first + 2;
	assert_int_equal(locks(d, f), 1);
	assert_seen("R/d 3/4 Begin 0 ms 0;");
	f.after_gtx = first + 3;
	f.after_branch = first + 4;
	assert_int_equal(locks(d, f), 0);
	f.after_gtx = first + 1; /* a holder that is gone */
	assert_int_equal(locks(d, f), 1);
	assert_seen("R/d 3/4 Begin 0 ms 0;");
	stop_after = 1;
	assert_int_equal(locks(d, (struct lock_filter){ .limit = 9 }), 1);
	assert_seen("R/a 0/1 Begin 10 ms 0;");
}

/* ---- waits ---- */

static bool see_wait(void *ctx, struct wait_view v)
{
	(void)ctx;
	buf_printf(&seen, "%u %s %u%s for %.*s/%.*s%s%s %u+%u;",
		   from_first(v.waiter), v.takes ? "waits" : "looks",
		   from_first(v.holder), v.n_holders > 1 ? "…" : "",
		   (int)v.resource.len, (const char *)v.resource.data,
		   (int)v.key.len, (const char *)v.key.data,
		   v.held ? "" : ", too", v.shared ? ", shared" : "",
		   (unsigned)v.waited_ms, (unsigned)v.left_ms);
	return go_on();
}

static void test_the_edges_of_the_wait_for_graph(void **state)
{
	struct desk *d = *state;
	struct bytes a = desk_begin(d), b, c, key = BYTES("x");

	first = desk_register(d, a, 1, MODE_AT, "R", "x") - 1;
	core_waits(d->core, d->now_ms, see_wait, NULL);
	assert_seen("");
	b = desk_begin(d);
	c = desk_begin(d);
	desk_ask_register(d, b, 1, MODE_AT, "R", "xy", 1000, 7);
	desk_pass(d, 30);
	desk_ask(d, (struct request){ .type = RQ_LOCK_CHECK,
				      .xid = c,
				      .peer = 1,
				      .resource = BYTES("R"),
				      .lock_keys = &key,
				      .n_lock_keys = 1,
				      .wait_ms = 100 });
	desk_pass(d, 20);
	core_waits(d->core, d->now_ms, see_wait, NULL);
	assert_seen("2 waits 0 for R/x 50+950;3 looks 0 for R/x 20+80;"
		    "3 looks 2 for R/x, too 20+80;");
	stop_after = 2;
	core_waits(d->core, d->now_ms, see_wait, NULL);
	assert_seen("2 waits 0 for R/x 50+950;3 looks 0 for R/x 20+80;");
	stop_after = SIZE_MAX;
	desk_pass(d, 100);
	core_waits(d->core, d->now_ms, see_wait, NULL);
	assert_seen("2 waits 0 for R/x 150+850;");
	desk_ask_end(d, a, true, 0);
	core_waits(d->core, d->now_ms, see_wait, NULL);
	assert_seen(""); /* it has them */
}

static void test_a_shared_key_has_several_holders(void **state)
{
	struct desk *d = *state;
	struct bytes a = desk_begin(d), b = desk_begin(d), c;

	first = desk_register(d, a, 1, MODE_AT, "R", "xP") - 2;
	desk_register(d, b, 1, MODE_AT, "R", "P");
	c = desk_begin(d);
	desk_ask_register(d, c, 1, MODE_AT, "R", "p", 1000, 0);
	desk_ask_register(d, desk_begin(d), 1, MODE_AT, "R", "P", 1000, 0);
	locks(d, (struct lock_filter){ .limit = 100 });
	assert_seen("R/x 0/2 Begin 0 ms 0;R/p shared 0/2 Begin 0 ms 2;"
		    "R/p shared 1/3 Begin 0 ms 2;");
	core_waits(d->core, d->now_ms, see_wait, NULL);
	assert_seen("4 waits 0… for R/p 0+1000;"
		    "5 waits 4… for R/p, too, shared 0+1000;");
}

/* ---- peers ---- */

static bool see_name(void *ctx, struct bytes name)
{
	(void)ctx;
	buf_printf(&seen, " %.*s", (int)name.len, (const char *)name.data);
	return go_on();
}

struct seen_peer {
	uint64_t peer; /* which; 0: the origin */
	struct peer_view view;
	size_t n;
};

static bool see_peer(void *ctx, struct peer_view v)
{
	struct seen_peer *s = ctx;

	s->n++;
	if (v.peer == s->peer || (s->peer == 0 && v.url))
		s->view = v;
	return go_on();
}

static struct seen_peer peer(const struct desk *d, uint64_t id)
{
	struct seen_peer s = { .peer = id };

	core_peers(d->core, see_peer, &s);
	return s;
}

static void test_a_peer_is_told_with_what_it_does_just_now(void **state)
{
	struct desk *d = *state;
	struct bytes xid = desk_begin(d);
	uint64_t b = desk_register(d, xid, 1, MODE_TCC, "R", "");
	struct seen_peer s = peer(d, 1);

	assert_int_equal(s.n, 2);
	assert_true(bytes_equal(s.view.application, BYTES("app")));
	assert_true(bytes_equal(s.view.instance, BYTES("i1")));
	assert_int_equal(s.view.n_resources, 1);
	assert_int_equal(s.view.n_in_flight, 0);
	assert_false(s.view.url || s.view.suspect);
	desk_ask_end(d, xid, true, 0);
	assert_int_equal(peer(d, 1).view.n_in_flight, 1);
	assert_int_equal(peer(d, 2).view.n_in_flight, 0);
	desk_pass(d, d->config.command_timeout_ms);
	assert_true(peer(d, 1).view.suspect);
	desk_done(d, desk_command(d, b), BRANCH_COMMITTED, NULL);
	assert_false(peer(d, 1).view.suspect);
	desk_gone(d, 2);
	assert_int_equal(peer(d, 1).n, 1);
	assert_int_equal(core_peer_resources(d->core, 3, see_name, NULL),
			 E_NOTFOUND);
	assert_int_equal(core_peer_resources(d->core, 1, see_name, NULL), OK);
	assert_seen(" R");
}

static void test_who_only_fails_is_not_well(void **state)
{
	struct desk *d = *state;
	struct bytes xid = desk_begin(d);
	uint64_t b = desk_register(d, xid, 1, MODE_TCC, "http://a:1", ""),
		 since;
	struct peer_view v;

	assert_int_equal(peer(d, 0).view.failing_wall_ms, 0);
	desk_ask_end(d, xid, true, 0);
	desk_done(d, desk_command(d, b), BRANCH_COMMIT_RETRYABLE, "refused");
	v = peer(d, 0).view;
	since = v.failing_wall_ms;
	assert_true(since > 0 && v.failed_wall_ms == since);
	assert_int_equal(v.done_wall_ms, 0);
	assert_true(bytes_equal(v.last_error, BYTES("refused")));
	desk_pass(d, d->config.retry_ms_first * 2);
	desk_done(d, desk_command(d, b), BRANCH_COMMIT_RETRYABLE, "again");
	v = peer(d, 0).view;
	assert_int_equal(v.failing_wall_ms, since);
	assert_true(v.failed_wall_ms > since);

	/* That it says no, it does well. */
	desk_pass(d, d->config.retry_ms_first * 2);
	desk_done(d, desk_command(d, b), BRANCH_COMMIT_UNRETRYABLE, "never");
	v = peer(d, 0).view;
	assert_int_equal(v.failing_wall_ms, 0);
	assert_true(v.done_wall_ms > v.failed_wall_ms);
	assert_true(bytes_equal(v.last_error, BYTES("again")));
}

static void test_commands_queue_up_at_a_peer_that_is_full(void **state)
{
	struct desk *d = *state;
	struct core_config config = d->config;
	struct bytes xid = desk_begin(d);

	config.in_flight_per_peer_max = 1;
	assert_int_equal(core_reconfigure(d->core, &config), OK);
	for (int i = 0; i < 3; i++)
		(void)desk_register(d, xid, 1, MODE_TCC, "R", "");
	desk_ask_end(d, xid, true, 0);
	assert_int_equal(peer(d, 1).view.n_in_flight, 1);
	assert_int_equal(peer(d, 1).view.n_queued, 2);
}

static void test_an_origin_is_a_peer_while_it_is_called(void **state)
{
	struct desk *d = *state;
	struct bytes xid = desk_begin(d);
	struct seen_peer s;

	(void)desk_register(d, xid, 1, MODE_TCC, "http://a:1", "");
	s = peer(d, 0);
	assert_int_equal(s.n, 3);
	assert_true(s.view.url && peer_is_url(s.view.peer));
	assert_int_equal(s.view.application.len, 0);
	assert_int_equal(
		core_peer_resources(d->core, s.view.peer, see_name, NULL), OK);
	assert_seen(" http://a:1");
	stop_after = 1;
	assert_int_equal(peer(d, 0).n, 1);
}

/* ---- found by text ---- */

static size_t found(const struct desk *d, const char *text)
{
	const struct gtx_filter f = { .status = -1,
				      .text = bytes_of(text),
				      .limit = 10 };

	return core_count(d->core, &f, d->now_ms);
}

static void test_a_transaction_is_found_by_its_xid_and_number(void **state)
{
	struct desk *d = *state;
	struct bytes xid = desk_begin(d);
	const char *text = (const char *)xid.data;
	char other[64];

	(void)desk_begin(d);
	assert_int_equal(found(d, text), 1);
	assert_int_equal(found(d, strrchr(text, ':') + 1), 1);
	assert_int_equal(found(d, strchr(text, ':') + 1), 0); /* half of it */
	(void)snprintf(other, sizeof other, "x%s", text);
	assert_int_equal(found(d, other), 0); /* of another coordinator */
}

/* ---- what comes next ---- */

static bool first_next(void *ctx, struct gtx_view v)
{
	*(struct gtx_view *)ctx = v;
	return false;
}

static enum next_event next_of(const struct desk *d)
{
	const struct gtx_filter any = { .status = -1, .limit = 1 };
	struct gtx_view v = { .next = NEXT_NONE };

	(void)core_list(d->core, &any, d->now_ms, first_next, &v);
	assert_int_equal(v.next == NEXT_NONE, v.next_due_ms == UINT64_MAX);
	return v.next;
}

static void test_what_is_due_is_named(void **state)
{
	struct desk *d = *state;
	struct bytes xid = desk_begin(d);
	uint64_t b = desk_register(d, xid, 1, MODE_TCC, "R", "");

	assert_int_equal(next_of(d), NEXT_ROLLBACK);
	desk_ask_end(d, xid, true, 0);
	assert_int_equal(next_of(d), NEXT_ANSWER);
	desk_done(d, desk_command(d, b), BRANCH_COMMIT_RETRYABLE, "down");
	assert_int_equal(next_of(d), NEXT_ATTEMPT);
	desk_gone(d, 1);
	desk_pass(d, 100000);
	assert_int_equal(next_of(d), NEXT_NONE); /* nobody is there */
}

#define T(name) cmocka_unit_test_setup_teardown(name, setup, teardown)

int main(void)
{
	const struct CMUnitTest tests[] = {
		T(test_a_transaction_is_found_by_its_xid_and_number),
		T(test_what_is_due_is_named),
		T(test_locks_are_told_by_holder_oldest_first),
		T(test_locks_come_in_pages_of_whole_branches),
		T(test_the_edges_of_the_wait_for_graph),
		T(test_a_shared_key_has_several_holders),
		T(test_a_peer_is_told_with_what_it_does_just_now),
		T(test_who_only_fails_is_not_well),
		T(test_commands_queue_up_at_a_peer_that_is_full),
		T(test_an_origin_is_a_peer_while_it_is_called),
	};

	return cmocka_run_group_tests_name("views", tests, NULL, NULL);
}

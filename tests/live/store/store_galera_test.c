/* The store on a Galera cluster: coordinators that reach it by different nodes, and a
 * node that dies. TAKEOVERS=500 for the long form. */
#include <setjmp.h>
#include <stdarg.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>

#include <cmocka.h>
#include <pthread.h>

#include "base/hash.h"
#include "tc/store/remote/store_remote.h"
#include "tests/live/support/galera.h"
#include "tests/live/support/live.h"
#include "tests/live/support/sql.h"

#define TAKEOVERS 15
#define ROUNDS    2000 /* at most */

static struct galera cluster;

/* A coordinator that does nothing but count: the row with the number of its round says
 * how far it came. */
struct leader {
	char url[200];
	struct store *s;
	uint64_t epoch;
	uint64_t round;
	uint64_t random;
	atomic_bool stop;
	pthread_t thread;
	uint64_t stored; /* what it was told */
	int rc;          /* of the last turn */
	uint64_t found[ROUNDS];
};

static void leader_init(struct leader *l, int first_node)
{
	*l = (struct leader){ .random = live_seed(7) };
	live_print(l->url, sizeof l->url, "mysql://treaty@%s,%s,%s/test",
		   cluster.address[first_node],
		   cluster.address[(first_node + 1) % GALERA_NODES],
		   cluster.address[(first_node + 2) % GALERA_NODES]);
}

static int see_count(void *ctx, const struct row *row)
{
	struct leader *l = ctx;
	struct reader r = reader_of(row->body);

	assert_true(row->id < ROUNDS);
	l->found[row->id] = read_u64(&r);
	return OK;
}

/* Take over, whoever leads; who writes between our look and our take is tried again. */
static void take_over(struct leader *l, uint64_t round)
{
	const struct store_remote_options options = {
		.place = { .url = l->url,
			   .password = "treaty",
			   .timeout_ms = PATIENCE_MS },
		.node = "n",
		.window_ms = 50,
		.archive_max = 1000,
		.history_max = 1000,
		.history_per_gtx_max = 100,
		.audit_max = 1000,
	};
	struct buf error;
	int rc;

	buf_init(&error, &mem_heap);
	for (size_t i = 0; i < ROUNDS; i++)
		l->found[i] = 0;
	l->round = round;
	l->stored = 0;
	l->stop = false;
	do {
		store_close(l->s);
		assert_int_equal(
			store_remote_new(&l->s, &mem_heap, &options, &error),
			OK);
		rc = store_load(l->s, see_count, l, &l->epoch);
	} while (rc == E_CONFLICT || rc == E_IO);
	if (rc != OK)
		fail_msg("%s", store_error(l->s));
	buf_fini(&error);
}

static int count(struct leader *l)
{
	struct effect fx = { .type = FX_PUT };
	uint8_t body[8];

	for (int i = 0; i < 8; i++)
		body[i] = (uint8_t)((l->stored + 1) >> (56 - 8 * i));
	fx.row = (struct row){ .table = ROW_GTX,
			       .id = l->round,
			       .body = { body, sizeof body } };
	l->rc = store_apply(l->s, &fx, 1, l->epoch, true);
	l->stored += l->rc == OK;
	return l->rc;
}

/* With pauses now and then: a takeover has to have seen the last turn. */
static void *lead(void *arg)
{
	struct leader *l = arg;

	while (!l->stop && count(l) == OK) {
		(void)store_idle(l->s, 1);
		if (random_next(&l->random) % 4 == 0)
			live_nap(random_next(&l->random) % 60);
	}
	return NULL;
}

static uint64_t takeovers(void)
{
	const char *text = getenv("TAKEOVERS");
	uint64_t n = text ? strtoull(text, NULL, 10) : TAKEOVERS;

	assert_true(n > 0 && n + 1 < ROUNDS);
	return n;
}

/* Two nodes both take a transaction in, and find out at its end. Whatever the old
 * leader was told is there when the new one loads, and nothing comes after that. */
static void test_an_old_leader_on_another_node_writes_nothing(void **state)
{
	static struct leader leaders[2];
	static uint64_t final[ROUNDS];
	uint64_t n = takeovers(), late = 0;

	(void)state;
	leader_init(&leaders[0], 0);
	leader_init(&leaders[1], 1);
	take_over(&leaders[0], 1);
	for (uint64_t round = 1; round <= n; round++) {
		struct leader *old = &leaders[(round + 1) % 2];
		struct leader *new = &leaders[round % 2];

		assert_int_equal(pthread_create(&old->thread, NULL, lead, old),
				 0);
		live_nap(30 + random_next(&new->random) % 30);
		take_over(new, round + 1);
		assert_int_equal(pthread_join(old->thread, NULL), 0);
		assert_int_equal(old->rc, E_STATE);
		/* The last one may have been stored without an answer. */
		assert_in_range(new->found[round], old->stored,
				old->stored + 1);
		final[round] = new->found[round];
		for (uint64_t i = 1; i < round; i++)
			late += new->found[i] != final[i];
	}
	assert_int_equal(late, 0);
	print_message("%llu takeovers\n", (unsigned long long)n);
	store_close(leaders[0].s);
	store_close(leaders[1].s);
}

/* One that takes turns, but perhaps not the rows of many of them, is not begun with. */
static void test_a_node_with_small_write_sets_is_refused(void **state)
{
	struct store_place place = { .password = "treaty",
				     .timeout_ms = PATIENCE_MS };
	struct store_group *g;
	struct group_view view;
	struct buf error;
	char url[100], root[100];

	(void)state;
	buf_init(&error, &mem_heap);
	live_print(url, sizeof url, "mysql://treaty@%s/test",
		   cluster.address[0]);
	live_print(root, sizeof root, "mysql://treaty:treaty@%s/test",
		   cluster.address[0]);
	place.url = url;
	(void)sql_ask(root, "SET GLOBAL wsrep_max_ws_size = 1048576");
	assert_int_equal(store_group_open(&g, &mem_heap, &place, &error), OK);
	assert_int_not_equal(store_group_query(g, &view), OK);
	assert_non_null(strstr(store_group_error(g),
			       "SET GLOBAL wsrep_max_ws_size = 2147483647"));
	(void)sql_ask(root, "SET GLOBAL wsrep_max_ws_size = 2147483647");
	assert_int_equal(store_group_query(g, &view), OK);
	store_group_close(g);
	buf_fini(&error);
}

/* Its node dies in the middle of turns; it goes on with the next one. */
static void test_a_dead_node_loses_nothing(void **state)
{
	static struct leader l;
	uint64_t stored;

	(void)state;
	leader_init(&l, 2);
	take_over(&l, 1);
	assert_int_equal(pthread_create(&l.thread, NULL, lead, &l), 0);
	live_nap(200);
	galera_kill(&cluster, 2);
	live_nap(300);
	l.stop = true;
	assert_int_equal(pthread_join(l.thread, NULL), 0);
	assert_int_equal(l.rc, OK);
	stored = l.stored;
	take_over(&l, 2);
	assert_int_equal(l.found[1], stored);
	store_close(l.s);
}

static int start(void **state)
{
	(void)state;
	galera_start(&cluster);
	return 0;
}

static int stop(void **state)
{
	(void)state;
	galera_stop(&cluster);
	return 0;
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(
			test_an_old_leader_on_another_node_writes_nothing),
		cmocka_unit_test(test_a_node_with_small_write_sets_is_refused),
		cmocka_unit_test(test_a_dead_node_loses_nothing),
	};

	return cmocka_run_group_tests_name("store_galera", tests, start, stop);
}

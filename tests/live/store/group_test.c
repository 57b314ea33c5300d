#include <setjmp.h>
#include <stdarg.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>

#include <cmocka.h>
#include <pthread.h>
#include <signal.h>

#include "tests/fakes/sp_client.h"
#include "tests/live/support/live.h"
#include "tests/live/support/servers.h"
#include "tests/live/support/wire.h"

#include <treaty/tcc.h>

/*
 * Three coordinators on one PostgreSQL, and a service that runs TCC transactions
 * one after another and never hears of any of this: the leader is killed, frozen
 * for longer than its lease, moved by plan. Everything that was acknowledged is
 * confirmed once and for all, what failed is not.
 */

#define NODES      3
#define LEASE_MS   "2s"
#define DEALS      200000
#define UNFINISHED 1000

/* One transaction, as the service knows it. */
enum deal { DEAL_NONE, DEAL_FAILED, DEAL_ACKED };

struct service {
	struct treaty *t;
	pthread_t thread;
	atomic_bool stop;
	atomic_int acked, lost; /* it began, and then nobody knew of it */
	atomic_int confirmed[DEALS], cancelled[DEALS];
	enum deal deals[DEALS];
	int n;
	_Atomic uint64_t pause_ms; /* the longest without an answer */
};

struct group {
	struct treatyd d[NODES];
	char store[2][224]; /* the first node's goes through the wire */
	struct wire wire;
	struct service s;
};

static struct group g;

/* ---- the service ---- */

static int deal_of(const struct treaty_tcc *op)
{
	const char *colon = strchr(treaty_tcc_context(op), ':');
	long n = colon ? strtol(colon + 1, NULL, 10) : -1;

	REQUIRE(n >= 0 && n < DEALS);
	return (int)n;
}

static int on_try(void *ctx, struct treaty_tcc *op, void *arg)
{
	(void)ctx;
	(void)op;
	(void)arg;
	return TREATY_OK;
}

static enum treaty_tcc_outcome on_confirm(void *ctx, struct treaty_tcc *op)
{
	(void)ctx;
	g.s.confirmed[deal_of(op)]++;
	return TREATY_TCC_DONE;
}

static enum treaty_tcc_outcome on_cancel(void *ctx, struct treaty_tcc *op)
{
	(void)ctx;
	g.s.cancelled[deal_of(op)]++;
	return TREATY_TCC_DONE;
}

static enum deal make_deal(struct service *s, int n)
{
	struct treaty_tx *tx;
	char context[32];
	int rc;

	live_print(context, sizeof context, "{\"n\":%d}", n);
	rc = treaty_begin(s->t, "deal", 60000, &tx);
	if (rc != TREATY_OK)
		fail_msg("begin: %s", treaty_last_error());
	rc = treaty_tcc_try(s->t, "deal", context, NULL);
	if (rc == TREATY_OK) {
		rc = treaty_commit(tx);
		if (rc != TREATY_OK)
			fail_msg("commit: %s", treaty_last_error());
	} else if (rc == TREATY_E_NOTFOUND) {
		s->lost++; /* it was in the memory of a leader that died */
	} else {
		fail_msg("try: %s", treaty_last_error());
	}
	treaty_release(tx);
	return rc == TREATY_OK ? DEAL_ACKED : DEAL_FAILED;
}

static void *serve(void *ctx)
{
	struct service *s = ctx;
	uint64_t last = live_now_ms();

	while (!s->stop) {
		uint64_t now;

		REQUIRE(s->n < DEALS);
		s->deals[s->n] = make_deal(s, s->n);
		s->acked += s->deals[s->n++] == DEAL_ACKED;
		now = live_now_ms();
		if (now - last > s->pause_ms)
			s->pause_ms = now - last;
		last = now;
	}
	return NULL;
}

static void open_service(struct service *s)
{
	static const struct treaty_tcc_action action = {
		.size = sizeof action,
		.on_try = on_try,
		.on_confirm = on_confirm,
		.on_cancel = on_cancel,
	};
	char all[256];

	live_print(all, sizeof all, "%s,%s,%s", g.d[0].agents, g.d[1].agents,
		   g.d[2].agents);
	s->t = live_open(all, "shop", 2);
	assert_int_equal(treaty_tcc_register(s->t, "deal", &action, NULL),
			 TREATY_OK);
	assert_int_equal(pthread_create(&s->thread, NULL, serve, s), 0);
}

static void await_deals(struct service *s, int more)
{
	int want = s->acked + more;

	for (int ms = 0; s->acked < want; ms += 5) {
		assert_true(ms < PATIENCE_MS);
		live_nap(5);
	}
}

static void judge(struct service *s)
{
	s->stop = true;
	assert_int_equal(pthread_join(s->thread, NULL), 0);
	for (int i = 0; i < s->n; i++) {
		bool acked = s->deals[i] == DEAL_ACKED;

		for (int ms = 0; acked && s->confirmed[i] == 0; ms += 5) {
			if (ms >= PATIENCE_MS)
				fail_msg("deal %d was never confirmed", i);
			live_nap(5);
		}
		assert_int_equal(acked ? s->cancelled[i] : s->confirmed[i], 0);
	}
	assert_int_equal(treaty_close(s->t), TREATY_OK);
}

/* ---- the group ---- */

static void start_node(int i)
{
	static const char *const names[NODES] = { "--node=a", "--node=b",
						  "--node=c" };

	assert_true(treatyd_start(&g.d[i], g.store[i > 0], names[i],
				  "--coordinator=group:1", "--lease=" LEASE_MS,
				  NULL));
}

static int code_of(int i, const char *path)
{
	char request[64], *answer;
	int code;

	live_print(request, sizeof request, "GET %s", path);
	answer = live_http(&g.d[i], request, NULL);
	code = live_http_code(answer);
	free(answer);
	return code;
}

static void assert_says(int i, const char *path, const char *text)
{
	char request[64], *answer;

	live_print(request, sizeof request, "GET %s", path);
	answer = live_http(&g.d[i], request, NULL);
	if (!answer || !strstr(answer, text))
		fail_msg("%s has no %s: %s", path, text, answer);
	free(answer);
}

/* The one that is ready; but for `not`. */
static int leader_but(int not)
{
	for (int ms = 0; ms < PATIENCE_MS; ms += 10) {
		for (int i = 0; i < NODES; i++)
			if (i != not && g.d[i].pid &&
			    code_of(i, "/readyz") == 200)
				return i;
		live_nap(10);
	}
	fail_msg("nobody leads");
	return -1;
}

static int set_up(void **state)
{
	const char *at = strchr(servers.postgresql, '@') + 1;
	static int n;
	char to[80];

	(void)state;
	memset(&g, 0, sizeof g);
	live_print(g.store[1], sizeof g.store[1], "--store=%s?schema=g%d",
		   servers.postgresql, ++n);
	live_print(to, sizeof to, "tcp://%.*s", (int)strcspn(at, "/"), at);
	wire_start(&g.wire, to);
	live_print(g.store[0], sizeof g.store[0],
		   "--store=postgresql://treaty@%s/postgres?schema=g%d",
		   strstr(g.wire.address, "//") + 2, n);
	for (int i = 0; i < NODES; i++)
		start_node(i);
	(void)leader_but(-1);
	open_service(&g.s);
	await_deals(&g.s, 50);
	g.s.pause_ms = 0;
	return 0;
}

static int tear_down(void **state)
{
	(void)state;
	for (int i = 0; i < NODES; i++)
		treatyd_remove(&g.d[i]);
	wire_stop(&g.wire);
	return 0;
}

static void finish(const char *what)
{
	await_deals(&g.s, 50);
	judge(&g.s);
	print_message("%s: longest pause %llu ms, %d deals, %d lost with the "
		      "memory of a leader\n",
		      what, (unsigned long long)g.s.pause_ms, (int)g.s.acked,
		      (int)g.s.lost);
}

/* So many that whoever takes over has to load. */
static void leave_unfinished(int leader, int n)
{
	struct msg m = { .type = MSG_BEGIN }, r;
	struct sp_client c;
	int answers = 0;

	sp_client_init(&c);
	assert_int_equal(sp_connect(&c, g.d[leader].agents), OK);
	assert_int_equal(sp_hello(&c, "idle", "idle-1", NULL), OK);
	for (int i = 0; i < n; i++, m.id++)
		sp_queue(&c, &m);
	assert_int_equal(sp_push(&c), OK);
	while (answers < 2 * n) {
		assert_int_equal(sp_recv(&c, &r, PATIENCE_MS), OK);
		assert_int_equal(r.err, 0);
		m = (struct msg){ .type = MSG_REGISTER,
				  .id = r.id,
				  .xid = r.xid,
				  .mode = MODE_TCC,
				  .resource = BYTES("nobody's") };
		if (answers++ < n)
			assert_int_equal(sp_send(&c, &m), OK);
	}
	sp_client_fini(&c);
}

static void test_a_killed_leader_is_followed(void **state)
{
	int old = leader_but(-1);

	(void)state;
	leave_unfinished(old, UNFINISHED);
	g.s.pause_ms = 0;
	treatyd_kill(&g.d[old]);
	await_deals(&g.s, 50);
	assert_int_not_equal(leader_but(-1), old);
	start_node(old);
	assert_int_equal(code_of(old, "/healthz"), 200);
	assert_int_equal(code_of(old, "/readyz"), 503);
	assert_int_equal(code_of(old, "/api/v1/transactions"), 307);
	assert_says(old, "/metrics", "\ntreaty_group_leader 0\n");
	assert_says(leader_but(old), "/metrics", "\ntreaty_group_leader 1\n");
	finish("kill -9");
}

/* When it goes on it says nothing that could be wrong, and stands by. */
static void test_a_frozen_leader_is_followed(void **state)
{
	int old = leader_but(-1);

	(void)state;
	treatyd_signal(&g.d[old], SIGSTOP);
	await_deals(&g.s, 50);
	treatyd_signal(&g.d[old], SIGCONT);
	assert_int_not_equal(code_of(old, "/readyz"), 200);
	assert_true(treatyd_says(&g.d[old], "another coordinator leads now"));
	(void)leader_but(old);
	finish("SIGSTOP, with a lease of " LEASE_MS);
}

/* It lives, and its agents reach it; but it can promise nothing any more. */
static void test_a_leader_without_the_store_is_left(void **state)
{
	(void)state;
	assert_int_equal(leader_but(-1), 0); /* it was the first */
	atomic_store(&g.wire.c->refuse, 1);
	wire_cut(&g.wire);
	await_deals(&g.s, 50);
	assert_int_equal(code_of(0, "/healthz"), 200);
	assert_int_equal(code_of(0, "/readyz"), 503);
	atomic_store(&g.wire.c->refuse, 0);
	assert_true(treatyd_says(&g.d[0], "another coordinator leads now"));
	finish("cut off from the store, with a lease of " LEASE_MS);
}

/* As people do it: at any node, with the leader's token. False: it was refused. */
static bool move(int leader, int next)
{
	char line[512];

	live_print(line, sizeof line,
		   TREATY_BINARY " --server http://%s --token-file %s/token "
				 "group move %c",
		   g.d[next].http, g.d[leader].data, 'a' + next);
	return system(line) == 0;
}

static void test_a_move_is_hardly_noticed(void **state)
{
	int old = leader_but(-1), next = (old + 1) % NODES;
	struct treaty_tx *tx;

	(void)state;
	/* This one has no branch, so it is in no store. */
	assert_int_equal(treaty_begin(g.s.t, "idle", 60000, &tx), TREATY_OK);
	/* At first it has not heard of that node yet. */
	for (int ms = 0; !move(old, next); ms += 100) {
		assert_true(ms < PATIENCE_MS);
		live_nap(100);
	}
	await_deals(&g.s, 50);
	assert_int_equal(leader_but(old), next);
	assert_true(treatyd_says(&g.d[old], "leadership transferred"));
	assert_int_equal(treaty_tcc_try(g.s.t, "deal", "{\"n\":199999}", NULL),
			 TREATY_OK);
	assert_int_equal(treaty_commit(tx), TREATY_OK);
	treaty_release(tx);
	finish("move");
	assert_int_equal(g.s.lost, 0);
}

int main(void)
{
#define T(name) cmocka_unit_test_setup_teardown(name, set_up, tear_down)
	const struct CMUnitTest tests[] = {
		T(test_a_killed_leader_is_followed),
		T(test_a_frozen_leader_is_followed),
		T(test_a_leader_without_the_store_is_left),
		T(test_a_move_is_hardly_noticed),
	};

	return cmocka_run_group_tests_name("group", tests, servers_up,
					   servers_down);
}

/* While the database does not answer, only those wait who need it; and what coordinators
 * that share it make of its silence, and of each other. */
#include <setjmp.h>
#include <stdarg.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>

#include <cmocka.h>
#include <pthread.h>
#include <signal.h>
#include <sys/wait.h>

#include "tests/live/support/live.h"
#include "tests/live/support/servers.h"
#include "tests/live/support/sql.h"
#include "tests/live/support/wire.h"

#define HANDED_IN_MS 100 /* then a request is surely with treatyd */
#define TRIES        20  /* with the machine too slow for the three seconds */

/* Somebody who waits for an answer. */
struct client {
	const char *request, *body;
	pthread_t thread;
	_Atomic int code; /* 0: none yet */
};

static struct treatyd d;
static struct wire wire;

static void *client_thread(void *arg)
{
	struct client *c = arg;
	char *answer = live_http(&d, c->request, c->body);

	c->code = answer ? live_http_code(answer) : -1;
	free(answer);
	return NULL;
}

static void start_request(struct client *c)
{
	c->code = 0;
	assert_int_equal(pthread_create(&c->thread, NULL, client_thread, c), 0);
}

static int code_of(struct client *c)
{
	assert_int_equal(pthread_join(c->thread, NULL), 0);
	return c->code;
}

static void hold(int on)
{
	atomic_store(&wire.c->hold_up, on);
	atomic_store(&wire.c->hold_down, on);
}

static bool is_ready(void)
{
	char *answer = live_http(&d, "GET /api/v1/unfinished", NULL);
	bool ready = live_http_code(answer) == 200;

	free(answer);
	return ready;
}

static int set_up(void **state)
{
	const char *at = strchr(servers.postgresql, '@') + 1;
	char to[80], store[160];

	(void)state;
	live_print(to, sizeof to, "tcp://%.*s", (int)strcspn(at, "/"), at);
	memset(&d, 0, sizeof d);
	wire_start(&wire, to);
	live_print(store, sizeof store,
		   "--store=postgresql://treaty@%s/postgres",
		   strstr(wire.address, "//") + 2);
	/* So that it may answer from memory all the time, once it has a turn. */
	if (!treatyd_start(&d, store, "--coordinator=hangs:1", "--lease=10min",
			   "--store-timeout=1min", "--drain=1min", NULL))
		return -1;
	for (int ms = 0; !is_ready(); ms += 10) {
		assert_true(ms < PATIENCE_MS);
		live_nap(10);
	}
	return 0;
}

static int tear_down(void **state)
{
	(void)state;
	treatyd_signal(&d, SIGCONT); /* a failed test may have left it frozen */
	assert_int_equal(treatyd_stop(&d), 0);
	treatyd_remove(&d);
	wire_stop(&wire);
	return 0;
}

static uint64_t time_of(struct client *c, int want)
{
	uint64_t since = live_now_ms();

	(void)client_thread(c);
	assert_int_equal(c->code, want);
	return live_now_ms() - since;
}

/* One lists what is finished, one adds a user; the others notice nothing. False: that
 * took so long here that one of the two was told to come again. */
static bool others_go_on(struct treaty *t, struct client *user)
{
	struct client lists = { .request = "GET /api/v1/transactions?"
					   "state=finished" };
	struct client health = { .request = "GET /healthz" };
	uint64_t since, slowest = 0;
	struct treaty_tx *tx;
	bool waited;
	int listed;

	hold(1);
	start_request(&lists);
	start_request(user);
	live_nap(HANDED_IN_MS);
	since = live_now_ms();
	for (int i = 0; i < 5; i++) {
		uint64_t ms = time_of(&health, 200);

		slowest = ms > slowest ? ms : slowest;
		assert_int_equal(treaty_begin(t, "goes on", 60000, &tx),
				 TREATY_OK);
		treaty_release(tx);
	}
	since = live_now_ms() - since;
	waited = lists.code == 0 && user->code == 0;
	hold(0);
	print_message("5 begun in %llu ms, slowest /healthz %llu ms\n",
		      (unsigned long long)since, (unsigned long long)slowest);
	listed = code_of(&lists);
	return code_of(user) == 201 && listed == 200 && waited;
}

static void test_only_who_needs_the_store_waits(void **state)
{
	struct treaty *t = live_open(d.agents, "shop", 1);
	char body[128];
	int i = 0;

	(void)state;
	do {
		struct client user = { .request = "POST /api/v1/users",
				       .body = body };

		assert_true(i++ < TRIES);
		live_print(body, sizeof body,
			   "{\"name\":\"u%d\",\"role\":\"viewer\","
			   "\"password\":\"correct horse battery\"}",
			   i);
		if (others_go_on(t, &user))
			break;
	} while (true);
	treaty_close(t);
}

/* Then it is said; what may be stored is not called done, and is there later. */
static void test_a_long_silence_is_said(void **state)
{
	struct client lists = { .request = "GET /api/v1/audit" };
	struct client token = {
		.request = "POST /api/v1/tokens",
		.body = "{\"label\":\"late\",\"scopes\":[\"read\"]}"
	};
	char *tokens;

	(void)state;
	hold(1);
	start_request(&lists);
	live_nap(HANDED_IN_MS);
	start_request(&token);
	assert_int_equal(code_of(&lists), 503);
	assert_int_equal(token.code, 0);
	hold(0);
	assert_int_equal(code_of(&token), 201);
	tokens = live_http(&d, "GET /api/v1/tokens", NULL);
	assert_non_null(tokens);
	assert_non_null(strstr(tokens, "\"late\""));
	free(tokens);
	assert_int_equal(time_of(&lists, 200) > PATIENCE_MS, 0);
}

static bool knows(const char *node)
{
	char *group = live_http(&d, "GET /api/v1/group", NULL);
	bool known = group && strstr(group, node);

	free(group);
	return known;
}

static void start_other(struct treatyd *other, const char *node,
			const char *lease)
{
	char store[160];

	live_print(store, sizeof store, "--store=%s", servers.postgresql);
	assert_true(treatyd_start(other, store, "--coordinator=hangs:1", node,
				  lease, NULL));
}

/* Nothing can be given away then. Who stops waits for it, and does not spin. */
static void test_a_leader_keeps_the_lead_of_a_silent_store(void **state)
{
	struct client token = {
		.request = "POST /api/v1/tokens",
		.body = "{\"label\":\"t\",\"scopes\":[\"read\"]}"
	};
	struct client move = { .request = "POST /api/v1/group/move",
			       .body = "{\"node\":\"other\"}" };
	struct treatyd other = { 0 };
	long before, spent;

	(void)state;
	start_other(&other, "--node=other", "--lease=10min");
	for (int ms = 0; !knows("\"other\""); ms += 10) {
		assert_true(ms < PATIENCE_MS);
		live_nap(10);
	}
	hold(1);
	start_request(&token);
	live_nap(1500);
	(void)time_of(&move, 503);
	hold(0);
	assert_int_equal(code_of(&token), 201);
	assert_true(is_ready());

	hold(1);
	start_request(&token);
	live_nap(HANDED_IN_MS);
	treatyd_signal(&d, SIGTERM);
	live_nap(500);
	before = treatyd_cpu_ms(&d);
	live_nap(1500);
	spent = treatyd_cpu_ms(&d) - before;
	hold(0);
	assert_in_range(spent, 0, 300);
	(void)code_of(&token);
	treatyd_remove(&other);
}

/* A leader that freezes in a transaction would block the test's own statements. */
static void freeze_between_transactions(struct db *db)
{
	for (int tries = 0;; tries++) {
		assert_true(tries < TRIES);
		treatyd_signal(&d, SIGSTOP);
		assert_int_equal(waitpid(d.pid, NULL, WUNTRACED), d.pid);
		live_nap(HANDED_IN_MS);
		if (sql_number(db,
			       "SELECT count(*) FROM pg_stat_activity "
			       "WHERE backend_type = 'client backend' AND "
			       "state <> 'idle' AND pid <> pg_backend_pid()") ==
		    0)
			return;
		treatyd_signal(&d, SIGCONT);
		live_nap(HANDED_IN_MS);
	}
}

/* The leader cannot: it stands still. */
static void test_a_standby_tells_that_turns_are_missing(void **state)
{
	struct treatyd witness = { 0 }, later = { 0 };
	struct db *db = sql_open(servers.postgresql);

	(void)state;
	start_other(&witness, "--node=witness", "--lease=10min");
	freeze_between_transactions(db);
	sql_do(db, "DELETE FROM treaty.treaty_node");
	sql_do(db, "UPDATE treaty.treaty_group SET turn = turn - 1");
	/* Who asks makes it look. */
	for (int ms = 0; !treatyd_said(&witness, "this node saw"); ms += 100) {
		assert_true(ms < PATIENCE_MS);
		free(live_http(&witness, "GET /api/v1/stats", NULL));
		live_nap(100);
	}
	assert_int_equal(treatyd_wait(&witness), 1);
	start_other(&later, "--node=later", "--lease=1s");
	assert_int_equal(treatyd_wait(&later), 1);
	assert_true(treatyd_said(&later, "witness saw"));
	sql_do(db, "UPDATE treaty.treaty_group SET turn = turn + 1");
	treatyd_signal(&d, SIGCONT);
	treatyd_remove(&witness);
	treatyd_remove(&later);
	db_free(db);
}

static atomic_bool enough;

static void *make_turns(void *arg)
{
	char body[64];

	(void)arg;
	for (int i = 0; !enough; i++) {
		live_print(body, sizeof body,
			   "{\"label\":\"t%d\",\"scopes\":[\"read\"]}", i);
		free(live_http(&d, "POST /api/v1/tokens", body));
	}
	return NULL;
}

static void test_the_second_of_a_name_ends(void **state)
{
	struct treatyd twin = { 0 };
	char store[160];
	pthread_t busy;

	(void)state;
	enough = false;
	live_print(store, sizeof store, "--store=%s", servers.postgresql);
	assert_int_equal(pthread_create(&busy, NULL, make_turns, NULL), 0);
	assert_false(treatyd_start(&twin, store, "--coordinator=hangs:1",
				   "--lease=20s", NULL));
	enough = true;
	assert_int_equal(pthread_join(busy, NULL), 0);
	assert_int_equal(treatyd_wait(&twin), 1);
	assert_true(treatyd_said(&twin, "a unique name"));
	treatyd_remove(&twin);
}

/* Else one silence of the database could end every node, one after the other. */
static void test_who_cannot_load_stands_by_again(void **state)
{
	struct treatyd next = { 0 };
	struct db *db = sql_open(servers.postgresql);
	char store[160];

	(void)state;
	live_print(store, sizeof store, "--store=%s", servers.postgresql);
	freeze_between_transactions(db);
	sql_do(db, "UPDATE treaty.treaty_node SET lease_ms = 1000");
	sql_do(db, "BEGIN");
	sql_do(db, "LOCK TABLE treaty.treaty_row IN ACCESS EXCLUSIVE MODE");
	assert_true(treatyd_start(&next, store, "--coordinator=hangs:1",
				  "--node=next", "--lease=1s",
				  "--store-timeout=500ms", NULL));
	assert_true(treatyd_says(&next, "does not answer; standing by"));
	sql_do(db, "COMMIT");
	assert_true(treatyd_says(&next, "msg=ready"));
	treatyd_signal(&d, SIGCONT);
	treatyd_remove(&next);
	db_free(db);
}

static int start(void **state)
{
	(void)state;
	return servers_start_in(&servers, servers_memory(), SERVERS_POSTGRESQL);
}

int main(void)
{
#define T(name) cmocka_unit_test_setup_teardown(name, set_up, tear_down)
	const struct CMUnitTest tests[] = {
		T(test_only_who_needs_the_store_waits),
		T(test_a_long_silence_is_said),
		T(test_a_leader_keeps_the_lead_of_a_silent_store),
		T(test_a_standby_tells_that_turns_are_missing),
		T(test_the_second_of_a_name_ends),
		T(test_who_cannot_load_stands_by_again),
	};

	return cmocka_run_group_tests_name("store_hangs", tests, start,
					   servers_down);
}

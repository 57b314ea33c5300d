/* A group of coordinators, its database, the replica of that and the services, each on
 * a machine of its own, between which the network is cut, in one direction or both,
 * slow, or loses packets. ONLY=text takes those whose name has it; ROUNDS=n takes n
 * by chance, which SEED repeats. KIND=mariadb has the store there, without a replica. */
#include <setjmp.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>

#include <cmocka.h>
#include <sys/stat.h>

#include "base/hash.h"
#include "tests/fakes/sp_client.h"
#include "tests/live/support/live.h"
#include "tests/live/support/lockers.h"
#include "tests/live/support/net.h"
#include "tests/live/support/servers.h"
#include "tests/live/support/sql.h"

#define LEASE_MS 2000

/* Machines; the first three are the nodes a, b and c. */
enum { NODES = LOCKERS_NODES, DATABASE = NODES, REPLICA, SERVICES, MACHINES };

static struct group {
	struct treatyd d[NODES];
	struct lockers lockers;
	bool mariadb;
	char store[224];     /* an argument */
	struct db *db;       /* from the bridge */
	const char *network; /* how it is, until the round has passed */
} g;

/* ---- the group ---- */

/* Each turn, who wrote it, and in which epoch, past Treaty. */
static const char *const pg_witness[] = {
	"CREATE SCHEMA test",
	"CREATE TABLE test.written(turn int8, epoch int8, node inet, "
	"at timestamptz DEFAULT clock_timestamp())",
	"CREATE FUNCTION test.note() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN "
	"INSERT INTO test.written VALUES "
	"(NEW.turn, NEW.epoch, inet_client_addr()); RETURN NULL; END $$",
	"CREATE TRIGGER note AFTER UPDATE ON treaty.treaty_group FOR EACH ROW "
	"WHEN (NEW.turn <> OLD.turn) EXECUTE FUNCTION test.note()",
	NULL,
};

static const char *const my_witness[] = {
	"CREATE TABLE test.written(turn BIGINT, epoch BIGINT, node TEXT, "
	"at TIMESTAMP(3) DEFAULT CURRENT_TIMESTAMP(3))",
	"CREATE TRIGGER treaty.note AFTER UPDATE ON treaty.treaty_group "
	"FOR EACH ROW INSERT INTO test.written(turn, epoch, node) "
	"SELECT NEW.turn, NEW.epoch, USER() FROM DUAL WHERE NEW.turn <> OLD.turn",
	NULL,
};

static void start_mariadb(void)
{
	const char *at;
	char path[160];
	FILE *file;

	assert_int_equal(
		servers_start_in(&servers, servers_memory(), SERVERS_MARIADB),
		0);
	net_enter(NET_BRIDGE);
	g.db = sql_open(servers.mariadb);
	sql_do(g.db, "CREATE DATABASE treaty");
	at = strchr(servers.mariadb, '@');
	live_print(g.store, sizeof g.store, "--store=mysql://treaty%.*s/treaty",
		   (int)strcspn(at, "/"), at);
	live_print(path, sizeof path, "%s/password", servers.dir);
	file = fopen(path, "we");
	assert_non_null(file);
	assert_int_equal(chmod(path, 0600), 0);
	assert_true(fputs("treaty\n", file) >= 0);
	assert_int_equal(fclose(file), 0);
	assert_int_equal(setenv("TREATY_STORE_PASSWORD_FILE", path, 1), 0);
}

static void start_postgresql(void)
{
	char replica[160];

	assert_int_equal(servers_start_in(&servers, servers_memory(),
					  SERVERS_POSTGRESQL),
			 0);
	live_print(g.store, sizeof g.store, "--store=%s", servers.postgresql);
	net_enter(REPLICA);
	assert_int_equal(setenv("SERVERS_HOST", net_address(REPLICA), 1), 0);
	assert_int_equal(servers_replica(&servers, replica, sizeof replica), 0);
	net_enter(NET_BRIDGE);
	g.db = sql_open(servers.postgresql);
	sql_do(g.db, "ALTER SYSTEM SET synchronous_standby_names = '*'");
	sql_do(g.db, "SELECT pg_reload_conf()");
}

static void start_node(int i)
{
	char node[16];

	live_print(node, sizeof node, "--node=%c", 'a' + i);
	live_print(g.d[i].agents, sizeof g.d[i].agents, "tcp://%s:7090",
		   net_address(i));
	live_print(g.d[i].http, sizeof g.d[i].http, "127.0.0.1:7091");
	net_enter(i);
	assert_true(
		treatyd_start(&g.d[i], g.store, node, "--coordinator=group:1",
			      "--allow-unauthenticated=yes", "--lease=2s",
			      "--store-timeout=2s", "--command-timeout=500ms",
			      "--heartbeat=500ms", NULL));
	net_enter(NET_BRIDGE);
	g.lockers.nodes[i] = g.d[i].agents;
}

/* As the database says; -1: nobody. */
static int leader(void)
{
	return (int)sql_number(g.db, "SELECT ascii(leader) - ascii('a') "
				     "FROM treaty.treaty_group");
}

static int set_up(void **state)
{
	const char *kind = getenv("KIND"), *const * witness;

	(void)state;
	g.mariadb = kind && strcmp(kind, "mariadb") == 0;
	net_open(MACHINES);
	net_enter(DATABASE);
	assert_int_equal(setenv("SERVERS_HOST", net_address(DATABASE), 1), 0);
	if (g.mariadb)
		start_mariadb();
	else
		start_postgresql();
	for (int i = 0; i < NODES; i++)
		start_node(i);
	for (witness = g.mariadb ? my_witness : pg_witness; *witness; witness++)
		sql_do(g.db, *witness);
	return 0;
}

static int tear_down(void **state)
{
	for (int i = 0; i < NODES; i++) {
		if (!g.network) {
			treatyd_remove(&g.d[i]);
			continue;
		}
		treatyd_kill(&g.d[i]);
		print_error("%s; the log of %c is kept: %s\n", g.network,
			    'a' + i, g.d[i].log);
	}
	db_free(g.db);
	return servers_down(state);
}

/* ---- what happens to the network ---- */

static void from_database(int l)
{
	net_cut_both(l, DATABASE);
}

static void towards_database(int l)
{
	net_cut(l, DATABASE);
}

static void answers_of_database(int l)
{
	net_cut(DATABASE, l);
}

static void from_services(int l)
{
	net_cut_both(l, SERVICES);
}

static void from_standbys(int l)
{
	for (int i = 0; i < NODES; i++)
		if (i != l)
			net_cut_both(l, i);
}

static void from_all(int l)
{
	for (int i = 0; i < MACHINES; i++)
		if (i != l)
			net_cut_both(l, i);
}

static void database_from_replica(int l)
{
	(void)l;
	net_cut_both(DATABASE, REPLICA);
}

static void lossy(int l)
{
	net_lose(l, DATABASE);
	net_lose(l, SERVICES);
	net_lose(DATABASE, REPLICA);
}

static void slow(int l)
{
	net_slow(l, 512);
	net_slow(REPLICA, 512);
}

static const struct trouble {
	const char *name;
	void (*begin)(int leader);
	/* Meanwhile: another one leads; services are answered. */
	bool moves, serves;
} troubles[] = {
	{ "leader cut off from the database", from_database, true, true },
	{ "nothing gets from the leader to the database", towards_database,
	  true, true },
	{ "nothing gets from the database to the leader", answers_of_database,
	  true, true },
	{ "leader cut off from everybody", from_all, true, true },
	{ "leader cut off from the services", from_services, false, false },
	{ "leader cut off from the standbys", from_standbys, false, true },
	{ "database cut off from its replica", database_from_replica, false,
	  false },
	{ "one packet in twenty is lost", lossy, false, true },
	{ "slow links", slow, false, true },
};

static void await_another(int old)
{
	uint64_t end = live_now_ms() + PATIENCE_MS;

	while (leader() == old) {
		assert_true(live_now_ms() < end);
		live_nap(20);
	}
}

static void suffer(const struct trouble *t)
{
	uint64_t begin = live_now_ms(), served;
	int old = leader();

	g.network = t->name;
	t->begin(old);
	if (t->moves)
		await_another(old);
	if (t->serves)
		lockers_await(&g.lockers, 20);
	else
		live_nap(LEASE_MS * 3 / 2);
	served = live_now_ms();
	net_mend();
	g.network = "the network was mended";
	lockers_await(&g.lockers, 20);
	g.network = NULL;
	print_message(
		"%s: %c led, then %c; %llu ms, and %llu ms until all went "
		"on\n",
		t->name, 'a' + old, 'a' + leader(),
		(unsigned long long)(served - begin),
		(unsigned long long)(live_now_ms() - served));
}

/* ---- what an old leader says ---- */

/* As a service, to that node. False: it does not lead. */
static bool dial(struct sp_client *c, int node)
{
	net_enter(SERVICES);
	c->limit_ms = 1000;
	if (sp_connect(c, g.d[node].agents) != OK ||
	    sp_hello(c, "shop", "shop-1", NULL) != OK)
		sp_disconnect(c);
	net_enter(NET_BRIDGE);
	return c->fd >= 0;
}

static const struct bytes row = { (const uint8_t *)"row", 3 };

static bool says_that_it_is_free(struct sp_client *c)
{
	struct msg r, m = { .type = MSG_LOCK_CHECK,
			    .id = c->next_id++,
			    .resource = BYTES("db"),
			    .list = &row,
			    .n_list = 1 };

	if (c->fd < 0 || sp_send(c, &m) != OK)
		return false;
	while (sp_recv(c, &r, 100) == OK)
		if (r.type == MSG_REPLY && r.id == m.id)
			return r.err == 0;
	return false;
}

/* Nothing is on its way to the database, so it could answer at once. */
static void test_an_old_leader_says_nothing_from_memory(void **state)
{
	struct msg r, m = { .type = MSG_BEGIN };
	struct sp_client old, new;
	int first = leader();

	(void)state;
	sp_client_init(&old);
	sp_client_init(&new);
	assert_true(dial(&old, first));
	assert_true(says_that_it_is_free(&old));
	from_database(first);
	while (leader() == first || !dial(&new, leader()))
		(void)says_that_it_is_free(&old);
	assert_int_equal(sp_call(&new, &m, &r), OK);
	m = (struct msg){ .type = MSG_REGISTER,
			  .xid = r.xid,
			  .mode = MODE_AT,
			  .resource = BYTES("db"),
			  .list = &row,
			  .n_list = 1 };
	assert_int_equal(sp_call(&new, &m, &r), OK);
	assert_int_equal(r.err, 0);
	for (int i = 0; i < 20; i++) {
		assert_false(says_that_it_is_free(&old));
		if (i == 10)
			net_mend();
	}
	sp_client_fini(&old);
	sp_client_fini(&new);
}

/* ---- judging ---- */

static void check_turns(void)
{
	static const char *const never[] = {
		/* turns have no gaps, and none was written twice */
		"SELECT count(*) FROM (SELECT turn - lag(turn) OVER (ORDER BY "
		"turn) AS step FROM test.written) t WHERE step <> 1",
		/* none of an old epoch follows one of a newer epoch */
		"SELECT count(*) FROM (SELECT epoch - lag(epoch) OVER (ORDER BY "
		"turn) AS step FROM test.written) t WHERE step < 0",
		/* an epoch is one node's */
		"SELECT count(*) FROM (SELECT 1 FROM test.written GROUP BY epoch "
		"HAVING count(DISTINCT node) > 1) t",
	};

	assert_true(sql_number(g.db, "SELECT count(*) FROM test.written") > 0);
	for (size_t i = 0; i < ARRAY_LEN(never); i++)
		assert_int_equal(sql_number(g.db, never[i]), 0);
}

static void test_a_cut_network_does_no_harm(void **state)
{
	const char *rounds = getenv("ROUNDS"), *only = getenv("ONLY");
	uint64_t random = live_seed(1);
	size_t n = rounds ? strtoul(rounds, NULL, 10) : ARRAY_LEN(troubles);

	(void)state;
	net_enter(SERVICES);
	lockers_start(&g.lockers);
	net_enter(NET_BRIDGE);
	lockers_await(&g.lockers, 20);
	for (size_t i = 0; i < n; i++) {
		size_t at = rounds ? random_next(&random) : i;
		const struct trouble *t = &troubles[at % ARRAY_LEN(troubles)];

		if (g.mariadb && t->begin == database_from_replica)
			continue;
		if (!only || strstr(t->name, only))
			suffer(t);
	}
	lockers_stop(&g.lockers);
	check_turns();
	g.network = "the nodes were told to stop";
	for (int i = 0; i < NODES; i++)
		assert_int_equal(treatyd_stop(&g.d[i]), 0);
	g.network = NULL;
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(test_an_old_leader_says_nothing_from_memory),
		cmocka_unit_test(test_a_cut_network_does_no_harm),
	};

	return cmocka_run_group_tests_name("partition", tests, set_up,
					   tear_down);
}

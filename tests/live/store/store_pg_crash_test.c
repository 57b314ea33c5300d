/* treatyd with its store on PostgreSQL: killed, its server killed, cut off in the
 * middle of a commit, left without an answer. Nothing acknowledged may be lost. */
#include <setjmp.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>

#include <cmocka.h>

#include "base/hash.h"
#include "tests/live/support/load.h"
#include "tests/live/support/servers.h"
#include "tests/live/support/sql.h"
#include "tests/live/support/wire.h"

#define FLAGS                                                                  \
	"--command-timeout=200ms", "--retry-first=20ms", "--retry-max=100ms",  \
		"--transactions-max=1000000", NULL

static struct load l;
static char schema[16];

/* What `store` says comes from the environment. Each test has a schema of its own. */
static void use_store(const char *address)
{
	char url[256];

	live_print(url, sizeof url, "postgresql://treaty@%s/postgres?%s%s",
		   address, "schema=", schema);
	assert_int_equal(setenv("TREATY_STORE", url, 1), 0);
	assert_int_equal(setenv("TREATY_COORDINATOR", "tc:1", 1), 0);
}

static const char *server_address(void)
{
	static char address[64];
	const char *at = strchr(servers.postgresql, '@') + 1;

	live_print(address, sizeof address, "%.*s", (int)strcspn(at, "/"), at);
	return address;
}

static int set_up(void **state)
{
	static int n;

	(void)state;
	live_print(schema, sizeof schema, "crash%d", ++n);
	use_store(server_address());
	l = (struct load){ 0 };
	load_init(&l);
	return 0;
}

static int tear_down(void **state)
{
	(void)state;
	load_fini(&l);
	return 0;
}

static void run_for(uint64_t ms)
{
	load_run(&l, live_now_ms() + ms);
}

/* However slow the machine is, there has to be something to judge. */
static void kill_and_judge(void)
{
	while (l.acked <= 120)
		run_for(100);
	treatyd_kill(&l.d);
	load_give_up(&l);
	load_judge(&l);
}

static int64_t query_number(const char *what, const char *table)
{
	char sql[160];

	live_print(sql, sizeof sql, "SELECT %s FROM %s.%s", what, schema,
		   table);
	return sql_ask(servers.postgresql, sql);
}

static void test_kill_9_loses_nothing(void **state)
{
	(void)state;
	for (int life = 0; life < 6 || l.acked <= 100; life++) {
		assert_true(treatyd_start(&l.d, FLAGS));
		load_connect(&l);
		run_for(20 + random_next(&l.random) % 200);
		treatyd_kill(&l.d);
		load_give_up(&l);
	}
	load_judge(&l);
}

/* The agent stays connected, and is answered when the server is back. */
static void test_a_killed_server_is_waited_for(void **state)
{
	(void)state;
	assert_true(treatyd_start(&l.d, FLAGS));
	load_connect(&l);
	run_for(200);
	assert_int_equal(servers_kill(&servers, "postgresql"), 0);
	assert_int_equal(servers_again(&servers, "postgresql"), 0);
	kill_and_judge();
}

/* Either the turn did not get there, or its answer did not get back. Each is there
 * once: a load finds turns that are missing. */
static void test_a_lost_answer_to_a_commit_is_found_out(void **state)
{
	struct wire w;
	char to[80];

	(void)state;
	live_print(to, sizeof to, "tcp://%s", server_address());
	wire_start(&w, to);
	use_store(strstr(w.address, "//") + 2);
	assert_true(treatyd_start(&l.d, FLAGS));
	load_connect(&l);
	for (int round = 0; round < 30; round++) {
		run_for(10 + random_next(&l.random) % 20);
		atomic_store(&w.c->hold_down, round % 2);
		live_nap(5);
		wire_cut(&w);
		atomic_store(&w.c->hold_down, 0);
	}
	run_for(100);
	assert_true(query_number("done", "treaty_group") >
		    0); /* of the second kind */
	kill_and_judge();
	wire_stop(&w);
}

/* In the test's schema, past Treaty. */
static struct db *open_schema(const char *const setup[], size_t n)
{
	struct db *db = sql_open(servers.postgresql);
	char sql[64];

	live_print(sql, sizeof sql, "SET search_path = %s", schema);
	sql_do(db, sql);
	for (size_t i = 0; i < n; i++)
		sql_do(db, setup[i]);
	return db;
}

/* Not too many to remember, however long it takes. */
static void run_a_little(void)
{
	run_for(10);
	live_nap(90);
}

/* What moves turns into tables takes so long that treatyd gives the session up. It goes on
 * all the same, and must not write its old rows over newer ones. */
static void test_what_was_given_up_changes_nothing_later(void **state)
{
	static const char *const witness[] = {
		"CREATE TABLE moved(place serial, turn int8)",
		"CREATE FUNCTION note() RETURNS trigger LANGUAGE plpgsql AS "
		"$$ BEGIN INSERT INTO moved(turn) VALUES (NEW.turn); "
		"RETURN NULL; END $$",
		("CREATE TRIGGER note AFTER UPDATE OF turn ON treaty_moved "
		 "FOR EACH ROW EXECUTE FUNCTION note()"),
		"CREATE SEQUENCE late",
		"CREATE FUNCTION hold_up() RETURNS trigger LANGUAGE plpgsql AS "
		"$$ BEGIN IF nextval('late') <= 3 THEN PERFORM pg_sleep(2); "
		"END IF; RETURN NEW; END $$",
		("CREATE TRIGGER hold_up BEFORE UPDATE OF turn ON treaty_moved "
		 "FOR EACH ROW EXECUTE FUNCTION hold_up()"),
	};
	struct db *db;

	(void)state;
	assert_true(treatyd_start(&l.d, "--store-timeout=1s", FLAGS));
	db = open_schema(witness, ARRAY_LEN(witness));
	load_connect(&l);
	while (sql_number(db, "SELECT count(*) FROM moved") < 5)
		run_a_little();
	assert_int_equal(sql_number(db,
				    "SELECT count(*) FROM (SELECT turn - "
				    "lag(turn) OVER (ORDER BY place) AS step "
				    "FROM moved) m WHERE step <= 0"),
			 0);
	db_free(db);
	kill_and_judge();
}

/* As databases say it whose transactions are serializable. */
static void test_a_turn_that_is_refused_for_now_is_sent_again(void **state)
{
	static const char *const refusals[] = {
		"CREATE SEQUENCE refused",
		"CREATE FUNCTION refuse() RETURNS trigger LANGUAGE plpgsql AS "
		"$$ BEGIN IF nextval('refused') % 3 > 0 THEN RAISE 'not now' "
		"USING ERRCODE = '40001'; END IF; RETURN NEW; END $$",
		("CREATE TRIGGER refuse BEFORE INSERT ON treaty_turn "
		 "FOR EACH ROW EXECUTE FUNCTION refuse()"),
	};
	struct db *db;

	(void)state;
	assert_true(treatyd_start(&l.d, FLAGS));
	db = open_schema(refusals, ARRAY_LEN(refusals));
	load_connect(&l);
	while (sql_number(db, "SELECT last_value FROM refused") < 30)
		run_for(100);
	sql_do(db, "DROP TRIGGER refuse ON treaty_turn");
	db_free(db);
	kill_and_judge();
}

/* PostgreSQL calls it committed when somebody cancels the wait for a replica. The replica
 * may not have it, and could be promoted: so nobody is told. */
static void test_a_cancelled_wait_for_a_replica_promises_nothing(void **state)
{
	struct msg r, m = { .type = MSG_BEGIN };
	static const char waiting[] = "SELECT count(*) FROM pg_stat_activity "
				      "WHERE wait_event = 'SyncRep'";
	struct db *db = sql_open(servers.postgresql);
	struct sp_client c;

	(void)state;
	/* Some do not want to read of warnings in their logs. */
	sql_do(db, "ALTER ROLE treaty SET client_min_messages = error");
	assert_true(treatyd_start(&l.d, FLAGS));
	sp_client_init(&c);
	assert_int_equal(sp_connect(&c, l.d.agents), OK);
	assert_int_equal(sp_hello(&c, "shop", "shop-1", NULL), OK);
	assert_int_equal(sp_call(&c, &m, &r), OK);
	sql_do(db, "ALTER SYSTEM SET synchronous_standby_names = 'nobody'");
	sql_do(db, "SELECT pg_reload_conf()");
	while (sql_number(db, waiting) == 0) /* the leader's sign of life */
		live_nap(20);
	m = (struct msg){ .type = MSG_REGISTER,
			  .xid = r.xid,
			  .mode = MODE_TCC,
			  .resource = BYTES("db") };
	assert_int_equal(sp_send(&c, &m), OK);
	for (int64_t n = 0; n < 5; live_nap(20))
		n += sql_number(
			db, "SELECT count(pg_cancel_backend(pid)) FROM "
			    "pg_stat_activity WHERE wait_event = 'SyncRep'");
	assert_int_equal(sp_recv(&c, &r, 300), E_TIMEOUT);
	sql_do(db, "ALTER SYSTEM RESET synchronous_standby_names");
	sql_do(db, "SELECT pg_reload_conf()");
	assert_int_equal(sp_recv(&c, &r, PATIENCE_MS), OK);
	assert_int_equal(r.type, MSG_REPLY);
	assert_int_equal(r.err, 0);
	sql_do(db, "ALTER ROLE treaty RESET client_min_messages");
	sp_client_fini(&c);
	db_free(db);
}

/* Who asks for what needs no row is answered at once, and nobody is cut off. */
static void test_doors_answer_while_the_store_hangs(void **state)
{
	struct wire w;
	char to[80];

	(void)state;
	live_print(to, sizeof to, "tcp://%s", server_address());
	wire_start(&w, to);
	use_store(strstr(w.address, "//") + 2);
	assert_true(treatyd_start(&l.d, "--store-timeout=1s", FLAGS));
	load_connect(&l);
	run_for(100);
	atomic_store(&w.c->hold_up, 1);
	atomic_store(&w.c->refuse, 1);
	for (int i = 0; i < 12; i++) {
		char *answer = live_http(&l.d, "GET /healthz", NULL);

		assert_int_equal(live_http_code(answer), 200);
		free(answer);
		live_nap(200);
	}
	atomic_store(&w.c->hold_up, 0);
	atomic_store(&w.c->refuse, 0);
	kill_and_judge();
	wire_stop(&w);
}

/* As if a replica was promoted that did not have the last turns yet. */
static void test_a_store_that_went_backwards_is_refused(void **state)
{
	char sql[256], flag[64];
	int64_t batch;

	(void)state;
	assert_true(treatyd_start(&l.d, FLAGS));
	assert_int_equal(treatyd_stop(&l.d), 0); /* none is under way */
	batch = query_number("turn", "treaty_group");
	live_print(sql, sizeof sql,
		   "DELETE FROM %s.treaty_turn WHERE turn > %lld", schema,
		   (long long)batch - 1);
	(void)sql_ask(servers.postgresql, sql);
	live_print(sql, sizeof sql,
		   "UPDATE %s.treaty_group SET turn = turn - 1", schema);
	(void)sql_ask(servers.postgresql, sql);
	/* The replica lacks that batch's checkpoint, too. */
	live_print(
		sql, sizeof sql,
		"WITH m AS (UPDATE %s.treaty_moved SET turn = least(turn, %lld) RETURNING turn) "
		"UPDATE %s.treaty_identity SET digest_turn = m.turn FROM m",
		schema, (long long)batch - 1, schema);
	(void)sql_ask(servers.postgresql, sql);
	assert_false(treatyd_start(&l.d, FLAGS));
	assert_int_equal(treatyd_wait(&l.d), 1);
	live_print(flag, sizeof flag, "--store-accept-loss=%lld",
		   (long long)batch);
	assert_true(treatyd_said(&l.d, "batches are missing"));
	assert_true(treatyd_said(&l.d, flag));
	assert_true(treatyd_start(&l.d, flag, FLAGS));
	assert_true(treatyd_said(&l.d, "an operator accepted"));
	assert_int_equal(treatyd_stop(&l.d), 0);
	assert_true(treatyd_start(&l.d, FLAGS));
}

static int start(void **state)
{
	(void)state;
	return servers_start(&servers, SERVERS_POSTGRESQL);
}

int main(void)
{
#define T(name) cmocka_unit_test_setup_teardown(name, set_up, tear_down)
	const struct CMUnitTest tests[] = {
		T(test_kill_9_loses_nothing),
		T(test_a_killed_server_is_waited_for),
		T(test_a_lost_answer_to_a_commit_is_found_out),
		T(test_what_was_given_up_changes_nothing_later),
		T(test_a_turn_that_is_refused_for_now_is_sent_again),
		T(test_a_cancelled_wait_for_a_replica_promises_nothing),
		T(test_doors_answer_while_the_store_hangs),
		T(test_a_store_that_went_backwards_is_refused),
	};

	return cmocka_run_group_tests_name("store_pg_crash", tests, start,
					   servers_down);
}

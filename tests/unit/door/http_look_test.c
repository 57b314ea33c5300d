#include "tests/fakes/http_exchange.h"

/*
 * What operators look at: locks, waits, agents, the audit log.
 */

static struct buf keys[3];

static struct bytes lock_key(size_t i, const char *table, const char *value)
{
	buf_clear(&keys[i]);
	lock_key_begin(&keys[i], BYTES("db"), bytes_of(table));
	lock_key_value(&keys[i], bytes_of(value));
	return buf_bytes(&keys[i]);
}

static int setup(void **state)
{
	(void)state;
	world = (struct world){ .now_ms = 1000, .state = HOST_READY };
	for (size_t i = 0; i < ARRAY_LEN(keys); i++)
		buf_init(&keys[i], &mem_heap);
	return 0;
}

static int teardown(void **state)
{
	(void)state;
	for (size_t i = 0; i < ARRAY_LEN(keys); i++)
		buf_fini(&keys[i]);
	return 0;
}

/* ---- locks ---- */

/* 10.20 has two keys, 10.21 one, 12.30 two. */
static void fill_locks(void)
{
	static const uint64_t where[][2] = {
		{ 10, 20 }, { 10, 20 }, { 10, 21 }, { 12, 30 }, { 12, 30 },
	};

	world.n_locks = ARRAY_LEN(where);
	for (size_t i = 0; i < world.n_locks; i++)
		world.locks[i] = (struct lock_view){
			.resource = BYTES("db"),
			.key = i == 0   ? lock_key(0, "stock", "1")
			       : i == 4 ? lock_key(1, "orders", "x'y")
					: lock_key(2, "stock", "11"),
			.shared = i == 0,
			.gtx = where[i][0],
			.branch = where[i][1],
			.status = GTX_ROLLBACK_FAILED,
			.age_ms = 70,
			.n_waiters = i == 0 ? 3 : 0,
		};
}

static void test_locks_say_who_holds_what(void **state)
{
	(void)state;
	fill_locks();
	expect_get("/api/v1/locks", 200,
		   "{\"locks\":[{\"resource\":\"db\",\"key\":\"stock(1)\","
		   "\"xid\":\"10.0.0.1:8091:10\",\"branch\":\"20\","
		   "\"status\":\"RollbackFailed\",\"hung\":true,"
		   "\"age_ms\":70,\"waiters\":3,\"shared\":true},");
	expect_get("/api/v1/locks", 200, "],\"next\":null}");
	expect_get("/api/v1/locks?key=orders", 200,
		   "{\"locks\":[{\"resource\":\"db\","
		   "\"key\":\"orders('x\\\\'y')\"");
	expect_get("/api/v1/locks?key=stock(1)", 200,
		   "\"waiters\":3,\"shared\":true}],");
	begin("GET", "/api/v1/locks?resource=db&waited_for=1", NULL);
	assert_int_equal(run(), 200);
	EXPECT_BYTES(world.lock_filter.resource, "db");
	assert_true(world.lock_filter.waited_for);
	end();
}

static size_t count(const char *what)
{
	size_t n = 0;

	for (const char *p = buf_text(&x.answer.body); (p = strstr(p, what));
	     p++)
		n++;
	return n;
}

/* A branch is given whole; the next page begins behind it. */
static void test_pages_of_locks_join(void **state)
{
	static const struct {
		const char *target;
		size_t locks;
		const char *next;
	} pages[] = {
		{ "/api/v1/locks?limit=1", 2, "\"next\":\"10.20\"" },
		{ "/api/v1/locks?limit=1&after=10.20", 1,
		  "\"next\":\"10.21\"" },
		{ "/api/v1/locks?limit=1&after=10.21", 2, "\"next\":null" },
		{ "/api/v1/locks?limit=3", 3, "\"next\":\"10.21\"" },
		{ "/api/v1/locks?limit=5", 5, "\"next\":null" },
		{ "/api/v1/locks?limit=1&after=11.0", 2, "\"next\":null" },
	};

	(void)state;
	fill_locks();
	for (size_t i = 0; i < ARRAY_LEN(pages); i++) {
		begin("GET", pages[i].target, NULL);
		assert_int_equal(run(), 200);
		assert_int_equal(count("\"key\""), pages[i].locks);
		EXPECT_SAYS(pages[i].next);
		end();
	}
}

static void test_waits_are_the_edges_of_a_graph(void **state)
{
	(void)state;
	world.waits[0] = (struct wait_view){ .waiter = 12,
					     .holder = 10,
					     .held = true,
					     .takes = true,
					     .resource = BYTES("db"),
					     .key = lock_key(0, "stock", "1"),
					     .waited_ms = 5,
					     .left_ms = 95,
					     .shared = true,
					     .n_holders = 2 };
	world.waits[1] = (struct wait_view){ .waiter = 13,
					     .holder = 12,
					     .key = BYTES("\x01") };
	world.n_waits = 2;
	expect_get(
		"/api/v1/waits", 200,
		"{\"edges\":[{\"waiter\":\"10.0.0.1:8091:12\","
		"\"holder\":\"10.0.0.1:8091:10\",\"held\":true,"
		"\"takes\":true,\"resource\":\"db\",\"key\":\"stock(1)\","
		"\"waited_ms\":5,\"left_ms\":95,"
		"\"shared\":true,\"holders\":2},{\"waiter\":"
		"\"10.0.0.1:8091:13\",\"holder\":\"10.0.0.1:8091:12\","
		"\"held\":false,\"takes\":false,\"resource\":\"\","
		"\"key\":\"01\",\"waited_ms\":0,\"left_ms\":0,"
		"\"shared\":false,\"holders\":0}],"
		"\"sessions\":[],\"blocked\":[],\"unwatched\":[],\"more\":false}");
	world.n_waits = 0;
	expect_get(
		"/api/v1/waits", 200,
		"{\"edges\":[],\"sessions\":[],\"blocked\":[],\"unwatched\":[],\"more\":false}");
}

/* ---- agents ---- */

static void test_agents_are_told_by_core_and_door(void **state)
{
	(void)state;
	world.peers[0] = (struct peer_view){ .peer = 9,
					     .application = BYTES("pay"),
					     .instance = BYTES("i-2") };
	world.peers[1] = (struct peer_view){ .peer = PEER_URL | 1,
					     .url = true,
					     .n_queued = 2,
					     .failed_wall_ms = 2000,
					     .failing_wall_ms = 1000,
					     .last_error = BYTES("refused") };
	world.peers[2] = (struct peer_view){ .peer = 7,
					     .application = BYTES("shop"),
					     .instance = BYTES("i-1"),
					     .n_in_flight = 4,
					     .suspect = true };
	world.n_peers = 3;
	world.agents[0] = (struct agent_view){ .peer = 7,
					       .address = "10.1.2.3:555",
					       .version = BYTES("1.0"),
					       .key_id = BYTES("k1"),
					       .connected_ms = 100,
					       .heard_ms = 990 };
	world.agents[1] = (struct agent_view){ .peer = 8, .address = "gone" };
	world.n_agents = 2;
	world.resources[0] = (struct resource_view){ .name = BYTES("shop"),
						     .n_waiting = 30,
						     .served = true };
	world.resources[1] = (struct resource_view){ .name = BYTES("bank"),
						     .n_waiting = 3,
						     .n_late = 2 };
	world.n_resources = 2;
	expect_get(
		"/api/v1/agents", 200,
		"\"key_id\":null},{\"peer\":\"7\",\"application\":\"shop\","
		"\"instance\":\"i-1\",\"address\":\"10.1.2.3:555\","
		"\"version\":\"1.0\",\"resources\":[\"other\",\"shop\"],"
		"\"in_flight\":4,\"queued\":0,\"waiting\":30,"
		"\"suspect\":true,\"health\":\"unresponsive\",\"last_done_at\":null,"
		"\"last_failed_at\":null,\"failing_since\":null,"
		"\"last_error\":null,"
		"\"url\":false,\"connected_ms\":900,\"last_heard_ms\":10,"
		"\"key_id\":\"k1\"},{");
	expect_get(
		"/api/v1/agents", 200,
		"\"queued\":2,\"waiting\":0,\"suspect\":false,\"health\":\"failing\","
		"\"last_done_at\":null,"
		"\"last_failed_at\":\"1970-01-01T00:00:02.000Z\","
		"\"failing_since\":\"1970-01-01T00:00:01.000Z\","
		"\"last_error\":\"refused\",\"url\":true,"
		"\"connected_ms\":null,\"last_heard_ms\":null,"
		"\"key_id\":null}],\"missing\":[{\"resource\":\"bank\","
		"\"waiting\":3,\"late\":2}],\"unserved\":[{\"resource\":\"bank\",\"application\":null,"
		"\"since\":null,\"waiting\":3,\"late\":2}],\"gone\":[]}");
	world.n_peers = 0;
	world.n_resources = 0;
	expect_get(
		"/api/v1/agents", 200,
		"{\"agents\":[],\"missing\":[],\"unserved\":[],\"gone\":[]}");
}

/* ---- the audit log ---- */

static void fill_audit(void)
{
	for (size_t i = 0; i < 4; i++)
		world.audits[i] = (struct audit){
			.id = 40 - i,
			.wall_ms = 1000,
			.actor = i == 1 ? BYTES("user bob") : BYTES("user al"),
			.action = i == 2 ? BYTES("login") : BYTES("retry"),
			.xid = i == 2 ? BYTES("") : BYTES("10.0.0.1:8091:12"),
			.branch = i == 0 ? 7 : 0,
			.reason = BYTES("why"),
			.detail = i == 0 ? BYTES("{\"changes\":[]}")
					 : BYTES("no json"),
			.err = i == 3 ? E_STATE : OK,
		};
	world.n_audits = 4;
}

static void test_the_audit_log_says_who_did_what(void **state)
{
	(void)state;
	fill_audit();
	expect_get(
		"/api/v1/audit?limit=1", 200,
		"{\"audit\":[{\"id\":\"40\","
		"\"at\":\"1970-01-01T00:00:01.000Z\","
		"\"actor\":\"user al\",\"action\":\"retry\","
		"\"xid\":\"10.0.0.1:8091:12\",\"business_key\":null,\"branch\":\"7\","
		"\"reason\":\"why\",\"done\":true,\"outcome\":\"ok\","
		"\"change\":{\"changes\":[]},\"target\":null}],\"next\":\"40\",\"cut_short\":false,\"log\":{\"since\":null}}");
	expect_get(
		"/api/v1/audit?before=38", 200,
		"\"branch\":null,\"reason\":\"why\",\"done\":false,"
		"\"outcome\":\"wrong state\",\"change\":null,\"target\":null}],\"next\":null,\"cut_short\":false,\"log\":{\"since\":null}}");
	expect_get("/api/v1/audit?action=login", 200,
		   "{\"audit\":[{\"id\":\"38\"");
	expect_get("/api/v1/audit?actor=user%20bob", 200,
		   "{\"audit\":[{\"id\":\"39\"");
	expect_get("/api/v1/audit?xid=12&actor=user%20al&before=40", 200,
		   "{\"audit\":[{\"id\":\"37\"");
	expect_get(
		"/api/v1/audit?xid=2", 200,
		"{\"audit\":[],\"next\":null,\"cut_short\":false,\"log\":{\"since\":null}}");
	expect_get("/api/v1/audit?xid=10.0.0.1:8091:12", 200, "\"id\":\"37\"");
	world.store_error = E_IO;
	expect_get("/api/v1/audit", 503, "the disk is on fire");
}

/* ---- what is wrong ---- */

static void test_a_wrong_question_is_refused(void **state)
{
	static const char *const bad[] = {
		"/api/v1/locks?after=1",     "/api/v1/locks?after=1.",
		"/api/v1/locks?after=.1",    "/api/v1/locks?after=",
		"/api/v1/locks?after=1.2.3", "/api/v1/locks?limit=0",
		"/api/v1/locks?waited_for",  "/api/v1/locks?x=1",
		"/api/v1/waits?x=1",         "/api/v1/agents?limit=1",
		"/api/v1/audit?before=x",    "/api/v1/audit?limit=1001",
		"/api/v1/audit?Actor=x",
	};

	(void)state;
	for (size_t i = 0; i < ARRAY_LEN(bad); i++)
		expect_get(bad[i], 400, "\"code\":\"bad_query\"");
}

static void test_out_of_memory_is_said(void **state)
{
	(void)state;
	fill_locks();
	fill_audit();
	world.waits[0] = (struct wait_view){ .waiter = 12,
					     .holder = 10,
					     .key = lock_key(0, "stock", "1") };
	world.n_waits = 1;
	world.peers[0] = (struct peer_view){ .peer = 9 };
	world.n_peers = 1;
	sweep_call("GET", "/api/v1/locks?limit=1&key=stock", NULL, 200);
	sweep_call("GET", "/api/v1/waits", NULL, 200);
	sweep_call("GET", "/api/v1/agents", NULL, 200);
	sweep_call("GET", "/api/v1/audit?actor=user%20al", NULL, 200);
}

#define TEST(f) cmocka_unit_test_setup_teardown(f, setup, teardown)

int main(void)
{
	const struct CMUnitTest tests[] = {
		TEST(test_locks_say_who_holds_what),
		TEST(test_pages_of_locks_join),
		TEST(test_waits_are_the_edges_of_a_graph),
		TEST(test_agents_are_told_by_core_and_door),
		TEST(test_the_audit_log_says_who_did_what),
		TEST(test_a_wrong_question_is_refused),
		TEST(test_out_of_memory_is_said),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}

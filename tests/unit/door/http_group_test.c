/* What a coordinator of a group answers when it does not lead, or may not. */
#include "tests/fakes/http_exchange.h"

static struct door_lead lead;
static struct bytes moved_to;
static bool paused; /* somebody else leads as soon as the answer is made */

static struct door_lead who_leads(void *ctx)
{
	struct door_lead now = lead;

	(void)ctx;
	if (paused)
		lead = (struct door_lead){ .ours = true };
	return now;
}

static void write_group(void *ctx, struct buf *out)
{
	(void)ctx;
	buf_put_text(out, "{\"leader\":\"b\"}");
}

static int move(void *ctx, struct bytes node)
{
	(void)ctx;
	moved_to = node;
	if (bytes_equal(node, BYTES("x")))
		return E_NOTFOUND;
	if (bytes_equal(node, BYTES("y")))
		return E_CLOSED;
	return bytes_equal(node, BYTES("a")) ? E_STATE : OK;
}

static int set_up(void **state)
{
	(void)state;
	world = (struct world){ .now_ms = 1000, .state = HOST_READY };
	world_port.lead = who_leads;
	world_port.group = write_group;
	world_port.move = move;
	lead = (struct door_lead){ .ours = true, .sure = true };
	paused = false;
	return 0;
}

static void test_a_standby_sends_clients_to_the_leader(void **state)
{
	static const char target[] = "/api/v1/transactions?limit=2";

	(void)state;
	lead = (struct door_lead){ .http = "https://b:7091" };
	begin("GET", target, NULL);
	x.call.authorization = BYTES("Bearer of the leader's");
	assert_int_equal(run(), 307);
	assert_string_equal(x.answer.location,
			    "https://b:7091/api/v1/transactions?limit=2");
	/* Who asks too much is sent nowhere. */
	http_problem(&x.answer, PROBLEM_TOO_MANY, "too many");
	assert_null(x.answer.location);
	end();
	begin("POST", "/api/v1/transactions", "{}");
	assert_int_equal(run(), 307);
	end();
	lead.http = NULL;
	begin("GET", target, NULL);
	assert_int_equal(run(), 503);
	assert_null(x.answer.location);
	assert_int_equal(x.answer.retry_after_s, 1);
	end();
}

static void test_a_standby_says_how_it_is_to_everybody(void **state)
{
	static const struct {
		const char *target;
		unsigned status;
	} here[] = { { "/healthz", 200 },
		     { "/readyz", 503 },
		     { "/metrics", 200 },
		     { "/api/v1/group", 200 } };

	(void)state;
	lead = (struct door_lead){ .http = "http://b:7091" };
	for (size_t i = 0; i < ARRAY_LEN(here); i++) {
		begin("GET", here[i].target, NULL);
		x.call.authorization = BYTES("");
		assert_int_equal(run(), here[i].status);
		end();
	}
	lead = (struct door_lead){ .ours = true, .sure = true };
	begin("GET", "/api/v1/group", NULL);
	x.call.authorization = BYTES("");
	assert_int_equal(run(), 401);
	end();
}

/* It was frozen between the making of the answer and its leaving. */
static void test_nothing_from_memory_leaves_if_another_may_lead(void **state)
{
	(void)state;
	expect_get("/api/v1/locks", 200, "locks");
	expect_get("/readyz", 200, "ok");
	paused = true;
	expect_get("/api/v1/locks", 503, "retry in a moment");
	expect_get("/readyz", 503, "could not renew");
	expect_get("/healthz", 200, "ok");
	expect_get("/api/v1/group", 200, "leader");
}

static void test_a_move_is_audited_and_refused_with_a_reason(void **state)
{
	(void)state;
	expect_post("/api/v1/group/move", "{\"node\":\"b\"}", 200,
		    "{\"to\":\"b\"}");
	assert_non_null(strstr(world.audit, "group_move"));
	expect_post("/api/v1/group/move", "{\"node\":\"x\"}", 404, "no node");
	expect_post("/api/v1/group/move", "{\"node\":\"a\"}", 409,
		    "cannot take over");
	expect_post("/api/v1/group/move", "{\"node\":\"y\"}", 503,
		    "nothing was done");
	expect_post("/api/v1/group/move", "{}", 400, "node");
	world_port.group = NULL;
	world_port.move = NULL;
	expect_post("/api/v1/group/move", "{\"node\":\"b\"}", 404,
		    "not part of a cluster");
	expect_get("/api/v1/group", 404, "docs/operate/high-availability.md");
}

/* ---- Seata's clients ---- */

static const char *seata_address;

static const char *door_address(void *ctx, enum door_number door)
{
	(void)ctx;
	return door == DOOR_SEATA ? seata_address : "tcp://127.0.0.1:7090";
}

static void each_node(void *ctx, void (*each)(void *each_ctx, const char *http),
		      void *each_ctx)
{
	(void)ctx;
	each(each_ctx, "http://a:7091");
	each(each_ctx, "");
	each(each_ctx, "http://[fd00::1]:7191");
}

static void test_seatas_clients_find_the_leader(void **state)
{
	static const char target[] = "/metadata/v1/cluster?group=default";

	(void)state;
	world_port.door_address = door_address;
	world_port.nodes = NULL;
	seata_address = NULL;
	expect_get(target, 404, "seata_listen");
	seata_address = "ipc:///run/seata";
	expect_get(target, 404, "seata_listen");
	seata_address = "tcp://10.0.0.9:8091";
	expect_get(target, 200,
		   "{\"nodes\":[{\"control\":{\"host\":\"localhost\","
		   "\"port\":7091},\"transaction\":{\"host\":\"10.0.0.9\","
		   "\"port\":8091},\"group\":\"default\",\"role\":"
		   "\"LEADER\"}],\"storeMode\":\"raft\",\"term\":0}");
	seata_address = "tcp://0.0.0.0:8091";
	world_port.nodes = each_node;
	lead.epoch = 7;
	begin("GET", target, NULL);
	x.call.host = BYTES("tc");
	x.call.authorization = BYTES("");
	assert_int_equal(run(), 200);
	EXPECT_SAYS("{\"control\":{\"host\":\"tc\",\"port\":80},"
		    "\"transaction\":{\"host\":\"tc\",\"port\":8091}");
	EXPECT_SAYS("{\"control\":{\"host\":\"a\",\"port\":7091},"
		    "\"transaction\":{\"host\":\"tc\",\"port\":8091},"
		    "\"group\":\"default\",\"role\":\"FOLLOWER\"}");
	EXPECT_SAYS("{\"host\":\"fd00::1\",\"port\":7191}");
	EXPECT_SAYS("\"term\":7}");
	end();
	lead = (struct door_lead){ .http = "http://b:7091" };
	begin("GET", target, NULL);
	assert_int_equal(run(), 307);
	end();
}

/* What a watch of somebody who knows that epoch comes to: at once, or later. */
static unsigned watch(const char *body, bool *waits)
{
	unsigned status;

	begin("POST", "/metadata/v1/watch", body);
	x.call.content_type = BYTES("application/x-www-form-urlencoded");
	x.call.authorization = BYTES("");
	assert_true(http_admit(&x.api, &x.call, &x.answer));
	*waits = http_handle(&x.api, &x.call, &x.answer, &x.request) ==
		 HTTP_WAITING;
	if (*waits) {
		assert_in_range(x.call.wait_ms, 1000, 28000);
		http_give_up(&x.call, &x.answer);
	}
	status = x.answer.status;
	assert_true(status == 304 ? x.answer.body.len == 0 : well_formed());
	end();
	return status;
}

static void test_seatas_clients_hear_of_a_new_leader(void **state)
{
	bool waits;

	(void)state;
	lead.epoch = 7;
	assert_int_equal(watch("default=6", &waits), 200);
	assert_false(waits);
	world_port.nodes = NULL;
	assert_int_equal(watch("default=7", &waits), 304);
	assert_true(waits);
	/* In a group they are sent for the list again: a node may have joined. */
	world_port.nodes = each_node;
	assert_int_equal(watch("default=7", &waits), 200);
	assert_true(waits);
	assert_int_equal(watch("default", &waits), 400);
	assert_int_equal(watch("default=x", &waits), 400);
	/* A standby, that knows of nobody yet, and then does. */
	lead = (struct door_lead){ .epoch = 8 };
	assert_int_equal(watch("default=7", &waits), 304);
	assert_true(waits);
	lead.http = "http://b:7091";
	assert_int_equal(watch("default=7", &waits), 200);
	assert_false(waits);
}

int main(void)
{
#define T(name) cmocka_unit_test_setup(name, set_up)
	const struct CMUnitTest tests[] = {
		T(test_a_standby_sends_clients_to_the_leader),
		T(test_a_standby_says_how_it_is_to_everybody),
		T(test_nothing_from_memory_leaves_if_another_may_lead),
		T(test_a_move_is_audited_and_refused_with_a_reason),
		T(test_seatas_clients_find_the_leader),
		T(test_seatas_clients_hear_of_a_new_leader),
	};

	return cmocka_run_group_tests_name("http_group", tests, NULL, NULL);
}

#include "tc/door/http/events.h"

#include "tests/fakes/http_exchange.h"

/*
 * What a stream says, turn by turn, with a clock and a core of the test's.
 */

static struct http_news news;
static struct http_stream stream;
static struct buf said;

static int setup(void **state)
{
	(void)state;
	world = (struct world){ .now_ms = 1000, .state = HOST_READY };
	world.gtx[0] = (struct gtx_view){ .number = 12,
					  .status = GTX_COMMITTING,
					  .revision = 77 };
	world.n_gtx = 1;
	world.branches[0] = (struct branch_view){ .id = 1, .attempts = 3 };
	world.branches[1] = (struct branch_view){ .id = 2, .attempts = 4 };
	world.n_branches = 2;
	http_news_init(&news, &mem_heap);
	buf_init(&said, &mem_heap);
	stream = (struct http_stream){ .number = 0 };
	return 0;
}

static int teardown(void **state)
{
	(void)state;
	http_news_fini(&news);
	buf_fini(&said);
	return 0;
}

/* A turn of the loop so much later. */
static const char *later(uint64_t ms)
{
	world.now_ms += ms;
	buf_clear(&said);
	http_news_notice(&news, &world_port);
	if (http_stream_due(&stream, &news) > world.now_ms)
		return "";
	http_news_look(&news, &world_port);
	assert_true(http_stream_say(&stream, &news, &world_port, &said));
	return buf_text(&said);
}

/* The JSON of the one event of this name; *fails if there is none. */
static struct bytes event(const char *text, const char *name)
{
	struct bytes json = BYTES("");
	const char *at;
	struct buf line;

	buf_init(&line, &mem_heap);
	buf_printf(&line, "event: %s\ndata: ", name);
	at = strstr(text, buf_text(&line));
	if (!at)
		fail_msg("no %s in \"%s\"", name, text);
	json.data = (const uint8_t *)at + line.len;
	json.len = strcspn((const char *)json.data, "\n");
	assert_memory_equal(json.data + json.len, "\n\n", 2);
	assert_true(json_valid(json));
	assert_null(strstr(at + 1, buf_text(&line)));
	buf_fini(&line);
	return json;
}

static void expect_event(const char *text, const char *name, const char *json)
{
	struct bytes got = event(text, name);

	if (!bytes_equal(got, bytes_of(json)))
		fail_msg("%.*s, not %s", (int)got.len, (const char *)got.data,
			 json);
}

static void watch(uint64_t number)
{
	stream.number = number;
	stream.xid = BYTES("10.0.0.1:8091:12");
}

static void test_the_first_thing_said_is_how_things_are(void **state)
{
	const char *text = later(0);
	struct bytes json = event(text, "overview");

	(void)state;
	assert_int_equal(strncmp(text, "retry: 2000\n\n", 13), 0);
	assert_null(strstr(text, "changed"));
	assert_non_null(memmem(json.data, json.len, "\"state\":\"ready\"", 15));
	assert_non_null(memmem(json.data, json.len, "\"begun\":7,", 10));
	assert_non_null(memmem(json.data, json.len, "\"oldest_ms\":62000", 17));
}

static void test_nothing_is_said_while_nothing_happens(void **state)
{
	(void)state;
	(void)later(0);
	for (int i = 0; i < 14; i++)
		assert_string_equal(later(1000), "");
	assert_string_equal(later(1000), ": still here\n\n");
	assert_string_equal(later(14999), "");
	assert_string_equal(later(1), ": still here\n\n");
}

static void test_the_overview_comes_at_most_once_a_second(void **state)
{
	size_t n = 0;

	(void)state;
	(void)later(0);
	for (int i = 0; i < 100; i++) {
		world.begun++;
		if (later(100)[0])
			n++;
	}
	assert_int_equal(n, 10);
}

static void test_very_many_are_counted_less_often(void **state)
{
	static const struct {
		uint64_t unfinished, pause_ms;
	} cases[] = {
		{ 200000, 1000 },
		{ 1000000, 5000 },
		{ 50000000, 10000 },
		{ 0, 1000 },
	};

	(void)state;
	for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
		world.unfinished = cases[i].unfinished;
		(void)event(later(REFRESH_MS), "overview");
		world.begun++;
		assert_string_equal(later(cases[i].pause_ms - 1), "");
		(void)event(later(1), "overview");
	}
}

static void test_what_happened_is_said_once(void **state)
{
	(void)state;
	(void)later(0);
	world.begun++;
	assert_string_equal(later(999), "");
	(void)event(later(1), "overview");
	expect_event(buf_text(&said), "changed",
		     "{\"transactions\":true,\"finished\":false,\"hung\":false,"
		     "\"locks\":false,\"agents\":false,"
		     "\"dead_letters\":false}");
	assert_string_equal(later(1000), "");
	world.hung++; /* moves no counter of the core's in this fake one */
	assert_string_equal(later(8999), "");
	expect_event(later(1), "changed",
		     "{\"transactions\":true,\"finished\":false,\"hung\":true,"
		     "\"locks\":false,\"agents\":false,"
		     "\"dead_letters\":false}");
}

/* It hears the sum of what it missed. */
static void test_who_was_busy_hears_the_present_once(void **state)
{
	struct http_stream busy;

	(void)state;
	(void)later(0);
	busy = stream;
	world.hung++;
	world.begun++;
	(void)later(1000);
	world.begun++;
	(void)later(1000);
	stream = busy;
	(void)event(later(0), "overview");
	expect_event(buf_text(&said), "changed",
		     "{\"transactions\":true,\"finished\":false,\"hung\":true,"
		     "\"locks\":false,\"agents\":false,"
		     "\"dead_letters\":false}");
	assert_string_equal(later(0), "");
}

static void test_a_stop_is_news(void **state)
{
	struct bytes json;

	(void)state;
	(void)later(0);
	world.state = HOST_DRAINING;
	json = event(later(1000), "overview");
	assert_non_null(memmem(json.data, json.len, "draining", 8));
}

static void test_a_watched_transaction_is_told_when_it_changes(void **state)
{
	(void)state;
	watch(12);
	expect_event(later(0), "transaction",
		     "{\"xid\":\"10.0.0.1:8091:12\",\"revision\":\"77\","
		     "\"status\":\"Committing\",\"attempts\":7}");
	world.begun++;
	assert_null(strstr(later(1000), "event: transaction"));
	world.gtx[0].revision = 78;
	world.begun++;
	assert_string_equal(later(249), "");
	expect_event(later(1), "transaction",
		     "{\"xid\":\"10.0.0.1:8091:12\",\"revision\":\"78\","
		     "\"status\":\"Committing\",\"attempts\":7}");
	world.branches[1].attempts++;
	world.begun++;
	expect_event(later(250), "transaction",
		     "{\"xid\":\"10.0.0.1:8091:12\",\"revision\":\"78\","
		     "\"status\":\"Committing\",\"attempts\":8}");
}

static void test_it_is_looked_at_four_times_a_second_at_most(void **state)
{
	size_t n = 0;

	(void)state;
	watch(12);
	(void)later(0);
	for (int i = 0; i < 1000; i++) {
		world.begun++;
		world.gtx[0].revision++;
		n += strstr(later(1), "event: transaction") != NULL;
	}
	assert_int_equal(n, 4);
}

static void test_a_finished_one_is_gone_for_good(void **state)
{
	(void)state;
	watch(12);
	(void)later(0);
	world.n_gtx = 0;
	world.tombstone = 12;
	world.begun++;
	expect_event(later(250), "gone",
		     "{\"xid\":\"10.0.0.1:8091:12\",\"status\":\"Committed\"}");
	world.begun++;
	assert_null(strstr(later(1000), "event: gone"));
	assert_null(strstr(later(60000), "event: gone"));
}

static void test_one_that_is_over_already_is_gone_at_once(void **state)
{
	(void)state;
	watch(3);
	world.archived[0] =
		(struct archive){ .gtx = 3, .status = GTX_ROLLBACKED };
	world.n_archived = 1;
	expect_event(
		later(0), "gone",
		"{\"xid\":\"10.0.0.1:8091:12\",\"status\":\"Rollbacked\"}");
	stream = (struct http_stream){ 0 };
	watch(4);
	expect_event(later(0), "gone",
		     "{\"xid\":\"10.0.0.1:8091:12\",\"status\":null}");
}

/* How it ended only the store knows, and that is on a server. */
static void test_one_is_gone_when_the_store_has_said_how(void **state)
{
	(void)state;
	watch(3);
	world.archived[0] =
		(struct archive){ .gtx = 3, .status = GTX_ROLLBACKED };
	world.n_archived = 1;
	world.far = world.silent = true;
	assert_null(strstr(later(0), "event: gone"));
	assert_null(strstr(later(1000), "event: gone"));
	world.silent = false;
	expect_event(
		later(20), "gone",
		"{\"xid\":\"10.0.0.1:8091:12\",\"status\":\"Rollbacked\"}");
	stream = (struct http_stream){ 0 };
	watch(3);
	world.silent = true;
	assert_null(strstr(later(0), "event: gone"));
	expect_event(later(3000), "gone",
		     "{\"xid\":\"10.0.0.1:8091:12\",\"status\":null}");
}

static void test_no_memory_ends_the_stream_and_keeps_the_news(void **state)
{
	struct buf none;

	(void)state;
	(void)later(0);
	buf_init(&none, &mem_heap);
	none.limit = 3;
	world.begun++;
	world.now_ms += 1000;
	http_news_notice(&news, &world_port);
	http_news_look(&news, &world_port);
	assert_false(http_stream_say(&stream, &news, &world_port, &none));
	buf_fini(&none);
}

/* ---- the route ---- */

static void test_the_route_opens_a_stream(void **state)
{
	(void)state;
	begin("GET", "/api/v1/events?xid=10.0.0.1:8091:12", NULL);
	assert_int_equal(run(), 200);
	assert_non_null(x.answer.stream);
	assert_int_equal(x.answer.stream->number, 12);
	EXPECT_BYTES(x.answer.stream->xid, "10.0.0.1:8091:12");
	assert_string_equal(x.answer.type, "text/event-stream");
	end();
	begin("HEAD", "/api/v1/events", NULL);
	assert_int_equal(run(), 200);
	assert_null(x.answer.stream);
	end();
}

static void test_the_route_refuses_what_it_cannot_do(void **state)
{
	(void)state;
	expect_get("/api/v1/events?xid=nonsense", 400, "is not an xid");
	expect_get("/api/v1/events?xid=9.9.9.9:1:2", 404, "owning coordinator");
	expect_get("/api/v1/events?id=12", 400, "expected only xid");
	begin("GET", "/api/v1/events", NULL);
	x.api.streams_now = 2;
	assert_int_equal(run(), 429);
	assert_null(x.answer.stream);
	EXPECT_SAYS("http_streams_max");
	end();
	world.state = HOST_DRAINING;
	expect_get("/api/v1/events", 503, "shutting down");
}

#define EVENTS_TEST(f) cmocka_unit_test_setup_teardown(f, setup, teardown)

int main(void)
{
	const struct CMUnitTest tests[] = {
		EVENTS_TEST(test_the_first_thing_said_is_how_things_are),
		EVENTS_TEST(test_nothing_is_said_while_nothing_happens),
		EVENTS_TEST(test_the_overview_comes_at_most_once_a_second),
		EVENTS_TEST(test_very_many_are_counted_less_often),
		EVENTS_TEST(test_what_happened_is_said_once),
		EVENTS_TEST(test_who_was_busy_hears_the_present_once),
		EVENTS_TEST(test_a_stop_is_news),
		EVENTS_TEST(test_a_watched_transaction_is_told_when_it_changes),
		EVENTS_TEST(test_it_is_looked_at_four_times_a_second_at_most),
		EVENTS_TEST(test_a_finished_one_is_gone_for_good),
		EVENTS_TEST(test_one_that_is_over_already_is_gone_at_once),
		EVENTS_TEST(test_one_is_gone_when_the_store_has_said_how),
		EVENTS_TEST(test_no_memory_ends_the_stream_and_keeps_the_news),
		EVENTS_TEST(test_the_route_opens_a_stream),
		EVENTS_TEST(test_the_route_refuses_what_it_cannot_do),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}

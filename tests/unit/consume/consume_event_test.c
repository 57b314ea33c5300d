#include "brokers/consume/event.h"
#include "tests/fakes/asserts.h"
#include "tests/fakes/free_port.h"

#include <sqlite3.h>
#include <stdio.h>

#include <cmocka.h>

/* Events as such: what names them, how they travel through Treaty, and which
 * options are refused. */

static void identify(struct treaty_event *e, const char *xid, const char *id)
{
	consume_event_clear(e);
	assert_int_equal(consume_event_identify(e, bytes_of(xid), bytes_of(id),
						BYTES("orders/1-1")),
			 OK);
}

static void test_only_treatys_own_ids_name_an_event(void **state)
{
	static const char *const others[][2] = {
		{ "", "" },
		{ "", "7" },
		{ "tc:7090:5", "7" },
		{ "tc:7090:5", "tc:7090:5" },
		{ "tc:7090:5", "tc:7090:5/7" },
		{ "tc:7090:5", "tc:7090:5/x/action" },
		{ "tc:7090:5", "tc:7090:6/7/action" },
		{ "tc:7090:5", "tc:7090:5/7/action2" },
		{ "7", "7/7/action" },
	};
	struct treaty_event e;

	(void)state;
	consume_event_init(&e, "points", NULL);
	identify(&e, "tc:7090:5", "tc:7090:5/7/action");
	assert_string_equal(treaty_event_id(&e), "tc:7090:5/7/action");
	assert_string_equal(treaty_event_xid(&e), "tc:7090:5");
	for (size_t i = 0; i < ARRAY_LEN(others); i++) {
		identify(&e, others[i][0], others[i][1]);
		assert_string_equal(treaty_event_id(&e), "orders/1-1");
		assert_string_equal(treaty_event_xid(&e), "");
	}
	consume_event_fini(&e);
}

/* ---- the envelope ---- */

static void travel(struct bytes payload, struct bytes key)
{
	struct treaty_event sent, got;
	bool final = false;
	struct buf json;

	consume_event_init(&sent, "points", NULL);
	consume_event_init(&got, "points", NULL);
	buf_init(&json, &mem_heap);
	identify(&sent, "tc:7090:5", "tc:7090:5/7/action");
	assert_int_equal(consume_event_set(&sent, &sent.payload, payload), OK);
	assert_int_equal(consume_event_set(&sent, &sent.key, key), OK);
	assert_string_equal(treaty_event_headers(&sent), "{}");
	assert_int_equal(consume_event_set(&sent, &sent.headers,
					   BYTES("{\"shop\":\"7\"}")),
			 OK);
	sent.attempt = 11;
	treaty_event_error(&sent, "it is \"late\"");
	consume_event_wrap(&json, &sent, true);
	assert_int_equal(consume_event_unwrap(&got, buf_bytes(&json), &final),
			 OK);
	assert_true(final);
	assert_true(bytes_equal(got.payload, payload));
	assert_int_equal(got.payload.data[payload.len], 0);
	assert_true(bytes_equal(got.key, key));
	assert_string_equal(treaty_event_id(&got), "tc:7090:5/7/action");
	assert_string_equal(treaty_event_xid(&got), "tc:7090:5");
	assert_string_equal(got.error, "it is \"late\"");
	assert_string_equal(treaty_event_headers(&got), "{\"shop\":\"7\"}");
	assert_int_equal(got.attempt, 10);
	buf_fini(&json);
	consume_event_fini(&got);
	consume_event_fini(&sent);
}

static void test_any_bytes_travel_as_they_are(void **state)
{
	uint8_t all[256];

	(void)state;
	for (int i = 0; i < 256; i++)
		all[i] = (uint8_t)i;
	travel(BYTES(""), BYTES(""));
	travel(BYTES("{\"n\": 1.50 }\n"), BYTES("customer 7"));
	travel(BYTES("{\"treaty_event\":{}}"), BYTES("\"\\\t\x7f"));
	travel(BYTES("中\xf0\x9f\x98\x80"), BYTES("\xc3\xa9"));
	travel(BYTES("\0"), BYTES("a\0b"));
	for (size_t n = 0; n < sizeof all; n++)
		travel((struct bytes){ all, n },
		       (struct bytes){ all + n, sizeof all - n });
}

static void test_what_is_no_envelope_is_a_payload(void **state)
{
	static const char *const payloads[] = { "{}",
						"1",
						"[]",
						"{\"order\":7}",
						"\"treaty_event\"",
						"{\"treaty_event\":1}" };
	struct treaty_event e;
	bool final;

	(void)state;
	consume_event_init(&e, "points", NULL);
	for (size_t i = 0; i < ARRAY_LEN(payloads); i++)
		assert_int_equal(
			consume_event_unwrap(&e, bytes_of(payloads[i]), &final),
			E_INVALID);
	consume_event_fini(&e);
}

/* ---- the barrier ---- */

static enum treaty_barrier_verdict query_barrier(sqlite3 *db, const char *group,
						 const char *stream)
{
	enum treaty_barrier_verdict verdict;
	struct treaty_event e;

	consume_event_init(&e, group, NULL);
	assert_int_equal(consume_event_identify(&e, BYTES(""), BYTES(""),
						bytes_of(stream)),
			 OK);
	consume_event_complete(&e);
	assert_int_equal(sqlite3_exec(db, "BEGIN", NULL, NULL, NULL), 0);
	OKAY(treaty_event_barrier_sqlite(&e, db, &verdict));
	assert_int_equal(sqlite3_exec(db, "COMMIT", NULL, NULL, NULL), 0);
	consume_event_fini(&e);
	return verdict;
}

static void test_a_barrier_is_of_one_event_and_one_group(void **state)
{
	char names[3][300];
	sqlite3 *db;

	(void)state;
	assert_int_equal(sqlite3_open(":memory:", &db), SQLITE_OK);
	OKAY(treaty_barrier_create_sqlite(db, NULL));
	(void)snprintf(names[0], sizeof names[0], "orders/1-1");
	(void)snprintf(names[1], sizeof names[1], "two words/1-1");
	(void)snprintf(names[2], sizeof names[2], "%0250d/1-1", 0);
	for (size_t i = 0; i < ARRAY_LEN(names); i++) {
		char *last = names[i] + strlen(names[i]) - 1;

		assert_int_equal(query_barrier(db, "points", names[i]),
				 TREATY_BARRIER_RUN);
		assert_int_equal(query_barrier(db, "points", names[i]),
				 TREATY_BARRIER_DUPLICATE);
		assert_int_equal(query_barrier(db, "mails", names[i]),
				 TREATY_BARRIER_RUN);
		*last = '2';
		assert_int_equal(query_barrier(db, "points", names[i]),
				 TREATY_BARRIER_RUN);
	}
	(void)sqlite3_close(db);
}

static const char *digest_of(const char *key, const char *payload)
{
	static char digest[EVENT_DIGEST_LEN + 1];
	struct treaty_event e;

	consume_event_init(&e, "points", NULL);
	e.key = bytes_of(key);
	e.payload = bytes_of(payload ? payload : "");
	e.tombstone = !payload;
	consume_event_complete(&e);
	memcpy(digest, treaty_event_digest(&e), sizeof digest);
	consume_event_fini(&e);
	return digest;
}

/* Barrier rows store digests. The expected values are from sha256sum. */
static void test_the_digest_is_that_of_the_manual(void **state)
{
	(void)state;
	assert_string_equal(digest_of("k", "apple"),
			    "de7e9c15a365f464076afb02055c3e7ebc7eebcf");
	assert_string_equal(digest_of("ka", "pple"),
			    "735e68b9356f80acc756cea254fe15444a777891");
	assert_string_equal(digest_of("k", ""),
			    "de0e42076159af39da455251a5e7fc727a7b28d6");
	assert_string_equal(digest_of("k", NULL),
			    "5d7c96341bc25459b2048902f8257a19b00b1dc9");
}

static void test_the_span_of_a_cloud_event_is_no_content(void **state)
{
	char first[EVENT_DIGEST_LEN + 1];

	(void)state;
	memcpy(first,
	       digest_of(
		       "",
		       "{\"specversion\":\"1.0\",\"traceparent\":\"a\",\"data\":{\"traceparent\":1}}"),
	       sizeof first);
	assert_string_equal(
		first,
		digest_of(
			"",
			"{\"specversion\":\"1.0\",\"traceparent\":\"b\",\"data\":{\"traceparent\":1}}"));
	assert_string_not_equal(
		first,
		digest_of(
			"",
			"{\"specversion\":\"1.0\",\"traceparent\":\"a\",\"data\":{\"traceparent\":2}}"));
}

/* ---- options ---- */

static enum treaty_msg_answer never(void *ctx, struct treaty_event *e)
{
	(void)ctx;
	(void)e;
	return TREATY_MSG_REFUSED;
}

static void refused(struct treaty *t, struct treaty_consume_options o,
		    const char *says)
{
	struct treaty_consume *c = NULL;

	o.size = sizeof o;
	assert_int_equal(treaty_consume_open(t, &o, &c), TREATY_E_INVALID);
	assert_null(c);
	assert_has(treaty_consume_error(), says);
}

static void test_wrong_options_are_refused(void **state)
{
	static const char *const places[] = {
		"",
		"orders",
		"redis://",
		"redis://127.0.0.1:6379",
		"redis://127.0.0.1:6379/",
		"redis:///orders",
		"redis://127.0.0.1/orders",
		"redis://127.0.0.1:0/orders",
		"redis://127.0.0.1:65536/orders",
		"redis://127.0.0.1:63x/orders",
		"redis://:6379/orders",
		"http://127.0.0.1:6379/orders",
	};
	static const char *const properties[] = { "a", "b", NULL };
	struct treaty_consume_options o = { .name = "points",
					    .on_event = never };
	struct treaty_options open;
	char address[40];
	struct treaty *t;

	(void)state;
	treaty_options_init(&open, sizeof open);
	(void)snprintf(address, sizeof address, "tcp://127.0.0.1:%d",
		       free_port());
	open.address = address;
	open.application = "test";
	OKAY(treaty_open(&t, &open));
	refused(t, o, "from and on_event must be given");
	for (size_t i = 0; i < ARRAY_LEN(places); i++) {
		o.from = places[i];
		refused(t, o, "is not ");
	}
	o.from = "redis://127.0.0.1:6379/orders";
	o.properties = properties;
	refused(t, o, "Redis has no property a");
	o.properties = NULL;
	o.user = "shop";
	refused(t, o, "a user and no password");
	o.name = "two words";
	refused(t, o, "visible ASCII");
	OKAY(treaty_close(t));
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(test_only_treatys_own_ids_name_an_event),
		cmocka_unit_test(test_any_bytes_travel_as_they_are),
		cmocka_unit_test(test_what_is_no_envelope_is_a_payload),
		cmocka_unit_test(test_a_barrier_is_of_one_event_and_one_group),
		cmocka_unit_test(test_the_digest_is_that_of_the_manual),
		cmocka_unit_test(test_the_span_of_a_cloud_event_is_no_content),
		cmocka_unit_test(test_wrong_options_are_refused),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}

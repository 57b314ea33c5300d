/* Keys of applications over HTTP: made, listed, revoked, and what of it the
 * audit log has. */
#include "tests/fakes/http_exchange.h"

#define APPS "/api/v1/applications"
#define KEYS APPS "/shop/keys"

static struct book *book(void)
{
	world_auth();
	return world_port.auth->book;
}

static bool drop_first(void *ctx, const struct book_entry *e)
{
	*(uint64_t *)ctx = e->id;
	return false;
}

static int setup(void **state)
{
	uint64_t id = 0;

	(void)state;
	world = (struct world){ .now_ms = 1000, .state = HOST_READY };
	while (book_count(book(), BOOK_KEY) > 0) {
		book_each(book(), BOOK_KEY, drop_first, &id);
		assert_int_equal(book_drop(book(), BOOK_KEY, id), OK);
	}
	return 0;
}

struct made {
	char id[APP_KEY_ID_MAX + 1];
	char secret[SECRET_TEXT_LEN + 1];
};

static void member(char *out, size_t size, const char *name)
{
	const char *body = buf_text(&x.answer.body);
	const char *at = strstr(body, name);
	size_t n;

	assert_non_null(at);
	at += strlen(name);
	n = strcspn(at, "\"");
	assert_true(n > 0 && n < size);
	memcpy(out, at, n);
	out[n] = '\0';
}

static struct made make(const char *body)
{
	struct made m;

	begin("POST", KEYS, body);
	if (run() != 201)
		fail_msg("%u %s", x.answer.status, buf_text(&x.answer.body));
	assert_true(x.call.secret); /* wiped when it was sent */
	member(m.id, sizeof m.id, "\"key_id\":\"");
	member(m.secret, sizeof m.secret, "\"secret\":\"");
	end();
	return m;
}

static void test_a_key_is_told_once_and_kept(void **state)
{
	struct made m = make("{\"resources\":[\"db1\",\"msg:*\"],"
			     "\"own_transactions\":true,"
			     "\"expires_in_ms\":5000,\"reason\":\"new\"}");
	const struct book_entry *e =
		book_key(book(), BYTES("shop"), bytes_of(m.id));
	uint8_t secret[SECRET_LEN];

	(void)state;
	assert_non_null(e);
	assert_int_equal(secret_of_text(secret, bytes_of(m.secret)), OK);
	assert_memory_equal(secret, e->key.secret.data, SECRET_LEN);
	assert_true(e->key.own_only);
	assert_int_equal(e->key.expires_wall_ms, 6000);
	assert_true(app_key_allows(&e->key, BYTES("msg:a")));
	assert_false(app_key_allows(&e->key, BYTES("db10")));
	assert_true(bytes_equal(e->key.created_by, BYTES("local")));
	assert_int_equal(world.kept, 2); /* the row, and the line */
	assert_non_null(strstr(world.audit, "local|key_create|new|"));
	assert_non_null(strstr(world.audit, m.id));
	assert_null(strstr(world.audit, m.secret));
	expect_get(KEYS, 200, m.id);
	expect_get(KEYS, 200,
		   "\"resources\":[\"db1\",\"msg:*\"],"
		   "\"own_transactions\":true");
	begin("GET", KEYS, NULL);
	assert_int_equal(run(), 200);
	assert_false(says(m.secret));
	end();
}

static void test_rules_show_wildcards_but_no_passwords(void **state)
{
	(void)state;
	(void)make("{\"resources\":[\"seata:shop:*\",\"seata:u:pw*\","
		   "\"seata:u:pw@tcp(db)/*\"]}");
	expect_get(KEYS, 200,
		   "[\"seata:shop:*\",\"seata:u:***\","
		   "\"seata:u:***@tcp(db)/*\"]");
}

static void test_no_two_keys_are_the_same(void **state)
{
	struct made a = make("{}"), b = make("");

	(void)state;
	assert_string_not_equal(a.id, b.id);
	assert_string_not_equal(a.secret, b.secret);
	expect_post(KEYS, "{}", 409, "\"code\":\"wrong_state\"");
	assert_int_equal(book_count(book(), BOOK_KEY), 2);
	assert_int_equal(world.kept, 4);
	expect_get(APPS, 200,
		   "{\"application\":\"shop\",\"keys\":2,\"agents\":0}");
}

static void test_applications_are_those_with_keys_or_agents(void **state)
{
	(void)state;
	(void)make("{}");
	world.peers[0] =
		(struct peer_view){ .peer = 1, .application = BYTES("shop") };
	world.peers[1] =
		(struct peer_view){ .peer = 2, .application = BYTES("old") };
	world.peers[2] = (struct peer_view){ .peer = 3, .url = true };
	world.n_peers = 3;
	expect_get(APPS, 200,
		   "{\"applications\":[{\"application\":\"shop\",\"keys\":1,"
		   "\"agents\":1},{\"application\":\"old\",\"keys\":0,"
		   "\"agents\":1}]}");
}

static bool must_sign; /* as agents_auth says */

static void revoke(const struct made *m, const char *query, unsigned status,
		   const char *text)
{
	char target[128];

	(void)snprintf(target, sizeof target, KEYS "/%s%s", m->id, query);
	begin("DELETE", target, NULL);
	x.api.agents_must_sign = must_sign;
	if (run() != status)
		fail_msg("%u %s", x.answer.status, buf_text(&x.answer.body));
	EXPECT_SAYS(text);
	end();
}

static void test_a_revoked_key_is_gone(void **state)
{
	struct made old = make("{}"), new = make("{}");

	(void)state;
	revoke(&old, "", 200, old.id);
	assert_null(book_key(book(), BYTES("shop"), bytes_of(old.id)));
	assert_non_null(book_key(book(), BYTES("shop"), bytes_of(new.id)));
	assert_non_null(strstr(world.audit, "local|key_revoke|"));
	revoke(&old, "", 404, "\"code\":\"key_not_found\"");
	assert_int_equal(world.kept, 6);
}

/* Else who stole it would need none. */
static void test_the_last_key_goes_only_if_that_is_meant(void **state)
{
	struct made m = make("{}");

	(void)state;
	revoke(&m, "", 409, "\"code\":\"wrong_state\"");
	revoke(&m, "?allow_unsigned=0", 409, "--allow-unsigned");
	revoke(&m, "?allow_unsigned=maybe", 400, "\"code\":\"bad_query\"");
	revoke(&m, "?force=1", 400, "\"code\":\"bad_query\"");
	assert_int_equal(book_count(book(), BOOK_KEY), 1);
	revoke(&m, "?allow_unsigned=1", 200, m.id);
	m = make("{}");
	must_sign = true;
	revoke(&m, "", 200, m.id); /* nobody comes without one */
	must_sign = false;
	m = make("{}");
	expect_post("/api/v1/applications/other/keys", "{}", 201, "secret");
	revoke(&m, "", 200, m.id); /* nor while any key is left */
}

static void test_what_makes_no_sense_is_refused_and_not_kept(void **state)
{
	static const char *const bad[] = {
		"{\"resources\":[]}",       "{\"resources\":[\"\"]}",
		"{\"resources\":[\"*a\"]}", "{\"resources\":[7]}",
		"{\"resources\":\"db1\"}",  "{\"own_transactions\":1}",
		"{\"expires_in_ms\":-1}",   "{\"secret\":\"x\"}",
	};
	char target[400] = APPS "/";

	(void)state;
	for (size_t i = 0; i < ARRAY_LEN(bad); i++)
		expect_post(KEYS, bad[i], 400, "\"code\":\"bad_json\"");
	memset(target + strlen(target), 'x', 300);
	memcpy(target + strlen(target), "/keys", 6);
	expect_post(target, "{}", 400, "\"code\":\"bad_request\"");
	assert_int_equal(world.kept, 0);
	assert_int_equal(book_count(book(), BOOK_KEY), 0);
}

static void test_a_store_that_failed_tells_no_secret(void **state)
{
	(void)state;
	world.keep_error = E_CLOSED;
	begin("POST", KEYS, "{}");
	assert_int_equal(run(), 503);
	assert_false(says("secret"));
	assert_true(says("the store is not responding, or has failed"));
	end();
}

/* The n-th allocation of the call fails: no key is kept without an answer. */
static void test_without_memory_no_key_is_lost(void **state)
{
	unsigned status = 0;

	(void)state;
	for (int n = 0; status != 201; n++) {
		struct flaky f;

		assert_true(n < 200);
		(void)setup(NULL);
		begin("POST", KEYS, "{\"resources\":[\"a\"],\"reason\":\"r\"}");
		arena_fini(&x.arena);
		flaky_init(&f, n);
		arena_init(&x.arena, &f.mem, 64);
		x.call.content_length = BYTES("32"); /* was in the arena */
		http_answer_init(&x.answer, &x.arena.as_mem);
		if (http_admit(&x.api, &x.call, &x.answer))
			(void)http_handle(&x.api, &x.call, &x.answer,
					  &x.request);
		status =
			buf_error(&x.answer.body) == OK ? x.answer.status : 503;
		assert_true(status == 201 || status == 503);
		assert_int_equal(book_count(book(), BOOK_KEY), status == 201);
		end();
		assert_int_equal(f.live, 0);
	}
}

#define T(test) cmocka_unit_test_setup(test, setup)

int main(void)
{
	const struct CMUnitTest tests[] = {
		T(test_a_key_is_told_once_and_kept),
		T(test_rules_show_wildcards_but_no_passwords),
		T(test_no_two_keys_are_the_same),
		T(test_applications_are_those_with_keys_or_agents),
		T(test_a_revoked_key_is_gone),
		T(test_the_last_key_goes_only_if_that_is_meant),
		T(test_what_makes_no_sense_is_refused_and_not_kept),
		T(test_a_store_that_failed_tells_no_secret),
		T(test_without_memory_no_key_is_lost),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}

/* What is asked of HTTP participants, and what their answers mean. */
#include "base/hash.h"
#include "tc/door/caller/outcome.h"
#include "tc/door/caller/request.h"
#include "tests/fakes/flaky.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>

#include <cmocka.h>

#define XID "10.0.0.1:8091:77"
#define TCC                                                                    \
	"{\"commit\":\"http://pay/confirm?a=b\",\"rollback\":"                 \
	"\"http://pay/cancel\",\"check\":\"http://pay/check\",\"headers\":"    \
	"{\"Authorization\":\"Bearer x\"}}"

struct fixture {
	struct arena arena;
	struct buf why;
	struct caller_request rq;
};

static void setup(struct fixture *f)
{
	arena_init(&f->arena, &mem_heap, 0);
	buf_init(&f->why, &mem_heap);
	f->rq = (struct caller_request){ .get = false };
}

static void teardown(struct fixture *f)
{
	arena_fini(&f->arena);
	buf_fini(&f->why);
}

static struct command command(enum command_type type, enum branch_mode mode)
{
	return (struct command){
		.peer = PEER_URL | 1,
		.type = type,
		.mode = mode,
		.xid = BYTES(XID),
		.branch = 18446744073709551615u,
		.resource = BYTES("http://pay:80"),
		.participant = BYTES(TCC),
		.application_data = BYTES("{\"amount\":3}"),
	};
}

static const char *header(const struct caller_request *rq, const char *name)
{
	size_t n = strlen(name);

	for (size_t i = 0; i < rq->n_headers; i++)
		if (strncmp(rq->headers[i], name, n) == 0 &&
		    rq->headers[i][n] == ':')
			return rq->headers[i] + n + 2;
	return NULL;
}

/* As libcurl is given it: where to, and what stands in the request. */
static void expect_parts(const struct caller_request *rq, const char *url)
{
	size_t n = strlen(rq->place);

	assert_memory_equal(rq->place, url, n);
	assert_null(strpbrk(rq->place + 8, "/?"));
	assert_int_equal(rq->path[0], '/');
	assert_string_equal(rq->path + (url[n] != '/'), url + n);
}

static void expect(struct command c, const char *url, const char *key)
{
	struct fixture f;
	int rc;

	setup(&f);
	rc = caller_request_make(&f.rq, &f.arena, &c, &f.why);
	if (rc != OK)
		print_error("%s\n", buf_text(&f.why));
	assert_int_equal(rc, OK);
	assert_string_equal(f.rq.url, url);
	expect_parts(&f.rq, url);
	assert_string_equal(header(&f.rq, "Idempotency-Key"), key);
	assert_string_equal(header(&f.rq, "TX_XID"), XID);
	teardown(&f);
}

#define QUERY(type, op)                                                        \
	"gid=10.0.0.1%3A8091%3A77&trans_type=" type                            \
	"&branch_id=18446744073709551615&op=" op
#define KEY(op) XID "/18446744073709551615/" op

static void test_each_command_asks_for_what_it_is(void **state)
{
	(void)state;
	expect(command(COMMAND_COMMIT, MODE_TCC),
	       "http://pay/confirm?a=b&" QUERY("tcc", "confirm"),
	       KEY("confirm"));
	expect(command(COMMAND_ROLLBACK, MODE_TCC),
	       "http://pay/cancel?" QUERY("tcc", "cancel"), KEY("cancel"));
	expect(command(COMMAND_ROLLBACK, MODE_SAGA),
	       "http://pay/cancel?" QUERY("saga", "compensate"),
	       KEY("compensate"));
	expect(command(COMMAND_COMMIT, MODE_MSG),
	       "http://pay/confirm?a=b&" QUERY("msg", "action"), KEY("action"));
	expect(command(COMMAND_COMMIT, MODE_XA),
	       "http://pay/confirm?a=b&" QUERY("xa", "commit"), KEY("commit"));
	expect(command(COMMAND_ROLLBACK, MODE_AT),
	       "http://pay/cancel?" QUERY("at", "rollback"), KEY("rollback"));
	expect(command(COMMAND_CHECK, MODE_AT),
	       "http://pay/check?" QUERY("msg", "msg"), KEY("msg"));
}

static struct command call_of(struct bytes service, struct bytes method)
{
	struct command c = command(COMMAND_CALL, MODE_AT);

	c.service = service;
	c.method = method;
	return c;
}

static void test_a_sagas_call_goes_to_the_service_and_its_method(void **state)
{
	struct command c = call_of(BYTES("http://pay/wallet"), BYTES("deduct"));

	(void)state;
	expect(c, "http://pay/wallet/deduct?" QUERY("saga", "action"),
	       KEY("action"));
	expect(call_of(BYTES("https://pay?a=/b"), BYTES("")),
	       "https://pay?a=/b&" QUERY("saga", "action"), KEY("action"));
	c.compensation = true;
	expect(c, "http://pay/wallet/deduct?" QUERY("saga", "compensate"),
	       KEY("compensate"));
	expect(call_of(BYTES("http://pay/wallet/"), BYTES("deduct")),
	       "http://pay/wallet/deduct?" QUERY("saga", "action"),
	       KEY("action"));
	expect(call_of(BYTES("http://pay/wallet"), BYTES("/deduct")),
	       "http://pay/wallet/deduct?" QUERY("saga", "action"),
	       KEY("action"));
	expect(call_of(BYTES("http://pay/wallet?x=y"), BYTES("deduct")),
	       "http://pay/wallet/deduct?x=y&" QUERY("saga", "action"),
	       KEY("action"));
	expect(call_of(BYTES("http://pay"), BYTES("")),
	       "http://pay?" QUERY("saga", "action"), KEY("action"));
}

#define REST                                                                   \
	"{\"method\":\"PUT\",\"path\":\"{account}/{order.id}/x\",\"headers\":" \
	"{\"X-Shop\":\"shop {shop}\"},\"refused\":[402]}"

static struct command rest(const char *http, const char *input)
{
	struct command c = command(COMMAND_CALL, MODE_SAGA);

	c.service = BYTES("http://pay/accounts?a=b");
	c.participant = BYTES("{\"headers\":{\"x-shop\":\"old\"}}");
	c.http = bytes_of(http);
	c.application_data = bytes_of(input);
	return c;
}

static void test_a_rest_service_is_called_as_it_is(void **state)
{
	struct command c =
		rest(REST, "[7,{\"account\":\"b c?\\u00e4\",\"order\":{\"id\":"
			   "12.50},\"shop\":\"7\"}]");
	struct fixture f;

	(void)state;
	setup(&f);
	assert_int_equal(caller_request_make(&f.rq, &f.arena, &c, &f.why), OK);
	assert_string_equal(f.rq.method, "PUT");
	assert_false(f.rq.get);
	assert_string_equal(
		f.rq.url,
		"http://pay/accounts/b%20c%3F%C3%A4/12.50/x?a=b&" QUERY(
			"saga", "action"));
	assert_string_equal(header(&f.rq, "X-Shop"), "shop 7");
	assert_null(header(&f.rq, "x-shop"));
	assert_true(bytes_equal(f.rq.refused, BYTES("[402]")));
	c = rest("{\"method\":\"DELETE\"}", "{}");
	assert_int_equal(caller_request_make(&f.rq, &f.arena, &c, &f.why), OK);
	assert_string_equal(f.rq.method, "DELETE");
	assert_int_equal(f.rq.body.len, 0);
	assert_string_equal(header(&f.rq, "x-shop"), "old");
	teardown(&f);
}

static void test_values_cannot_lead_elsewhere(void **state)
{
	static const struct {
		const char *input, *why;
	} cases[] = {
		{ "{\"order\":{\"id\":1},\"shop\":1}", "{account}" },
		{ "{\"account\":\"\",\"order\":{\"id\":1},\"shop\":1}",
		  "{account}" },
		{ "{\"account\":null,\"order\":{\"id\":1},\"shop\":1}",
		  "{account}" },
		{ "{\"account\":{},\"order\":{\"id\":1},\"shop\":1}",
		  "{account}" },
		{ "{\"account\":\"a\",\"order\":1,\"shop\":1}", "{order.id}" },
		{ "{\"account\":\"..\",\"order\":{\"id\":1},\"shop\":1}",
		  "dot segment" },
		{ "{\"account\":\"x/../y\",\"order\":{\"id\":1},\"shop\":1}",
		  "dot segment" },
		{ "{\"account\":\"a\\r\\nb\",\"order\":{\"id\":1},\"shop\":1}",
		  "control character" },
		{ "{\"account\":\"a\",\"order\":{\"id\":1},"
		  "\"shop\":\"1\\r\\nHost: other\"}",
		  "visible ASCII" },
		{ "{\"account\":\"a\",\"order\":{\"id\":1},\"shop\":\"\\u00e4\"}",
		  "visible ASCII" },
		{ "[]", "{account}" },
		{ "", "{account}" },
	};

	(void)state;
	for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
		struct command c = rest(REST, cases[i].input);
		struct fixture f;
		int rc;

		setup(&f);
		rc = caller_request_make(&f.rq, &f.arena, &c, &f.why);
		if (rc != E_INVALID || !strstr(buf_text(&f.why), cases[i].why))
			fail_msg("%s: %s, %s", cases[i].input, err_name(rc),
				 buf_text(&f.why));
		teardown(&f);
	}
}

static void test_a_trace_goes_along(void **state)
{
	static const char text[] =
		"00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01";
	struct command c = command(COMMAND_COMMIT, MODE_TCC);
	struct fixture f;

	(void)state;
	setup(&f);
	assert_int_equal(caller_request_make(&f.rq, &f.arena, &c, &f.why), OK);
	assert_null(header(&f.rq, "traceparent"));
	assert_int_equal(trace_parse(&c.trace, bytes_of(text)), OK);
	assert_int_equal(caller_request_make(&f.rq, &f.arena, &c, &f.why), OK);
	assert_string_equal(header(&f.rq, "traceparent"), text);
	c.participant = BYTES("{\"commit\":\"http://pay/confirm\",\"headers\":"
			      "{\"Traceparent\":\"its own\"}}");
	assert_int_equal(caller_request_make(&f.rq, &f.arena, &c, &f.why), OK);
	assert_null(header(&f.rq, "traceparent"));
	assert_string_equal(header(&f.rq, "Traceparent"), "its own");
	teardown(&f);
}

static void test_body_headers_and_what_is_shown(void **state)
{
	struct command c = command(COMMAND_COMMIT, MODE_TCC);
	struct fixture f;

	(void)state;
	setup(&f);
	assert_int_equal(caller_request_make(&f.rq, &f.arena, &c, &f.why), OK);
	assert_false(f.rq.get);
	assert_true(bytes_equal(f.rq.body, BYTES("{\"amount\":3}")));
	assert_string_equal(header(&f.rq, "Content-Type"), "application/json");
	assert_string_equal(header(&f.rq, "Authorization"), "Bearer x");
	assert_true(bytes_equal(f.rq.origin, BYTES("http://pay:80")));
	assert_true(
		bytes_equal(f.rq.display, BYTES("POST http://pay:80/confirm")));
	c.application_data = (struct bytes){ 0 };
	assert_int_equal(caller_request_make(&f.rq, &f.arena, &c, &f.why), OK);
	assert_int_equal(f.rq.body.len, 0);
	assert_null(header(&f.rq, "Content-Type"));
	c = command(COMMAND_CHECK, MODE_AT);
	assert_int_equal(caller_request_make(&f.rq, &f.arena, &c, &f.why), OK);
	assert_true(f.rq.get);
	assert_int_equal(f.rq.body.len, 0);
	teardown(&f);
}

static void expect_nothing(struct command c, const char *why)
{
	struct fixture f;

	setup(&f);
	assert_int_equal(caller_request_make(&f.rq, &f.arena, &c, &f.why),
			 E_INVALID);
	if (!strstr(buf_text(&f.why), why))
		print_error("%s\n", buf_text(&f.why));
	assert_non_null(strstr(buf_text(&f.why), why));
	teardown(&f);
}

static void test_what_cannot_be_called_is_said(void **state)
{
	struct command c = command(COMMAND_COMMIT, MODE_TCC);

	(void)state;
	c.participant = BYTES("{\"rollback\":\"http://pay/x\"}");
	expect_nothing(c, "no URL registered");
	c.participant = (struct bytes){ 0 };
	expect_nothing(c, "no URL registered");
	c.participant = BYTES("[]");
	expect_nothing(c, "JSON object");
	expect_nothing(call_of(BYTES("http://pay"), BYTES("../x")),
		       "dot segment");
	expect_nothing(call_of(BYTES("http://pay"), BYTES("a b")), "escaped");
	expect_nothing(call_of(BYTES("wallet"), BYTES("x")),
		       "does not begin with http");
	expect_nothing(call_of((struct bytes){ 0 }, BYTES("x")), "not allowed");
}

static void test_a_request_without_memory_is_none(void **state)
{
	int rc = E_NOMEM;

	(void)state;
	for (long n = 0; rc != OK; n++) {
		struct command c = command(COMMAND_COMMIT, MODE_TCC);
		struct caller_request rq = { .n_headers = 99 };
		struct arena arena;
		struct flaky f;
		struct buf why;

		flaky_init(&f, n);
		arena_init(&arena, &f.mem, 16);
		buf_init(&why, &f.mem);
		rc = caller_request_make(&rq, &arena, &c, &why);
		assert_true(rc == OK || rc == E_NOMEM);
		assert_int_equal(rq.n_headers == 99, rc != OK);
		buf_fini(&why);
		arena_fini(&arena);
		assert_int_equal(f.live, 0);
		assert_true(n < 200);
	}
}

/* ---- outcomes ---- */

static struct branch_done outcome(struct fixture *f, enum command_type type,
				  struct caller_answer answer)
{
	struct branch_done done = { .type = type };

	f->rq.display = BYTES("POST http://pay:80/x");
	caller_outcome(&done, &f->arena, &f->rq, &answer);
	return done;
}

static void expect_status(enum command_type type, int http,
			  enum branch_status status, bool in_progress)
{
	struct fixture f;
	struct branch_done done;

	setup(&f);
	done = outcome(&f, type,
		       (struct caller_answer){ .http = http,
					       .why = BYTES("it broke") });
	if (done.status != status || done.in_progress != in_progress)
		print_error("%d %d\n", (int)type, http);
	assert_int_equal(done.status, status);
	assert_int_equal(done.in_progress, in_progress);
	assert_int_equal(
		done.error.len > 0,
		status != BRANCH_COMMITTED &&
			(status != BRANCH_ROLLBACKED || type == COMMAND_CHECK));
	teardown(&f);
}

static void test_the_table_of_outcomes(void **state)
{
	static const int unknown[] = { 0,   199, 300, 301, 302, 304, 307,
				       308, 400, 401, 403, 404, 408, 410,
				       418, 429, 500, 502, 503, 504, 999 };
	static const enum command_type types[] = { COMMAND_COMMIT,
						   COMMAND_CHECK,
						   COMMAND_CALL };

	(void)state;
	for (size_t t = 0; t < ARRAY_LEN(types); t++) {
		for (size_t i = 0; i < ARRAY_LEN(unknown); i++)
			expect_status(types[t], unknown[i],
				      BRANCH_COMMIT_RETRYABLE, false);
		expect_status(types[t], 425, BRANCH_COMMIT_RETRYABLE, true);
		expect_status(types[t], 200, BRANCH_COMMITTED, false);
		expect_status(types[t], 204, BRANCH_COMMITTED, false);
		expect_status(types[t], 299, BRANCH_COMMITTED, false);
	}
	for (size_t i = 0; i < ARRAY_LEN(unknown); i++)
		expect_status(COMMAND_ROLLBACK, unknown[i],
			      BRANCH_ROLLBACK_RETRYABLE, false);
	expect_status(COMMAND_ROLLBACK, 425, BRANCH_ROLLBACK_RETRYABLE, true);
	expect_status(COMMAND_ROLLBACK, 200, BRANCH_ROLLBACKED, false);
	expect_status(COMMAND_ROLLBACK, 409, BRANCH_ROLLBACK_UNRETRYABLE,
		      false);
	expect_status(COMMAND_COMMIT, 409, BRANCH_COMMIT_UNRETRYABLE, false);
	expect_status(COMMAND_CALL, 409, BRANCH_COMMIT_UNRETRYABLE, false);
	expect_status(COMMAND_CHECK, 409, BRANCH_ROLLBACKED, false);
}

static void expect_call(const char *type, struct bytes body, bool cut,
			enum branch_status status, const char *detail)
{
	struct fixture f;
	struct branch_done done;

	setup(&f);
	done = outcome(&f, COMMAND_CALL,
		       (struct caller_answer){ .http = 200,
					       .type = bytes_of(type),
					       .body = body,
					       .cut = cut });
	assert_int_equal(done.status, status);
	assert_true(bytes_equal(done.detail, bytes_of(detail)));
	teardown(&f);
}

static void expect_refusal(enum command_type type, int http, const char *body,
			   bool cut, enum branch_status status)
{
	struct fixture f;
	struct branch_done done;

	setup(&f);
	f.rq.refused = BYTES("[402,422,{\"dtm_result\":\"FAILURE\"}]");
	done = outcome(
		&f, type,
		(struct caller_answer){ .http = http,
					.type = BYTES("application/json"),
					.body = bytes_of(body),
					.cut = cut });
	if (done.status != status)
		print_error("%d %d %s\n", (int)type, http, body);
	assert_int_equal(done.status, status);
	teardown(&f);
}

static void test_services_may_refuse_otherwise(void **state)
{
	static const char *const malformed[] = {
		"\xef\xbb\xbf{\"dtm_result\":\"FAILURE\"}",
		"{\"dtm_result\" : \"FAILURE\", \"why\": \"refus\xe9\"}",
		"{\"rate\": NaN, \"dtm_result\": \"FAILURE\"}",
		"<b>Warning</b>\n{\"dtm_result\":\"FAILURE\"}",
		"\x1f\x8b\x08",
	};
	static const char no[] = "{\"a\":1,\"dtm_r\\u0065sult\":\"FAILURE\"}";

	(void)state;
	expect_refusal(COMMAND_CALL, 402, "", false, BRANCH_COMMIT_UNRETRYABLE);
	expect_refusal(COMMAND_CALL, 200, no, false, BRANCH_COMMIT_UNRETRYABLE);
	expect_refusal(COMMAND_CALL, 500, no, false, BRANCH_COMMIT_UNRETRYABLE);
	expect_refusal(COMMAND_CALL, 409, "", false, BRANCH_COMMIT_UNRETRYABLE);
	expect_refusal(COMMAND_CALL, 400, "", false, BRANCH_COMMIT_RETRYABLE);
	expect_refusal(COMMAND_CALL, 200, "{\"dtm_result\":\"SUCCESS\"}", false,
		       BRANCH_COMMITTED);
	expect_refusal(COMMAND_CALL, 0, no, false, BRANCH_COMMIT_RETRYABLE);
	expect_refusal(COMMAND_COMMIT, 422, "", false,
		       BRANCH_COMMIT_UNRETRYABLE);
	expect_refusal(COMMAND_ROLLBACK, 422, "", false,
		       BRANCH_ROLLBACK_UNRETRYABLE);
	expect_refusal(COMMAND_CHECK, 200, no, false, BRANCH_ROLLBACKED);
	/* A refusal that does not parse is never a success. */
	for (size_t i = 0; i < ARRAY_LEN(malformed); i++) {
		expect_refusal(COMMAND_COMMIT, 200, malformed[i], false,
			       BRANCH_COMMIT_RETRYABLE);
		expect_refusal(COMMAND_CHECK, 200, malformed[i], false,
			       BRANCH_COMMIT_RETRYABLE);
		expect_refusal(COMMAND_ROLLBACK, 200, malformed[i], false,
			       BRANCH_ROLLBACK_RETRYABLE);
	}
	expect_refusal(COMMAND_COMMIT, 200, "OK", false, BRANCH_COMMITTED);
	expect_refusal(COMMAND_COMMIT, 200,
		       "\xef\xbb\xbf{\"dtm_result\":\"SUCCESS\"}", false,
		       BRANCH_COMMITTED);
	/* What was cut off could have said so. */
	expect_refusal(COMMAND_COMMIT, 200, "{\"a\":", true,
		       BRANCH_COMMIT_RETRYABLE);
}

static void test_the_output_of_a_call_is_its_json_body(void **state)
{
	struct bytes json = BYTES("{\"a\":1}");

	(void)state;
	expect_call("application/json", json, false, BRANCH_COMMITTED,
		    "{\"a\":1}");
	expect_call("application/JSON ; charset=utf-8", json, false,
		    BRANCH_COMMITTED, "{\"a\":1}");
	expect_call("application/vnd.x+json", json, false, BRANCH_COMMITTED,
		    "{\"a\":1}");
	expect_call("application/json", BYTES("7"), false, BRANCH_COMMITTED,
		    "7");
	expect_call("application/json", BYTES(""), false, BRANCH_COMMITTED,
		    NULL);
	expect_call("Text/Plain; charset=utf-8", BYTES("[1]\n"), false,
		    BRANCH_COMMITTED, "[1]\n");
	expect_call("text/plain", BYTES("OK"), false, BRANCH_COMMITTED, NULL);
	expect_call("text/plain", BYTES("12"), true, BRANCH_COMMITTED, NULL);
	expect_call("text/html", json, false, BRANCH_COMMITTED, NULL);
	expect_call("text/plain", BYTES("x"), true, BRANCH_COMMITTED, NULL);
	expect_call("application/xjson", json, false, BRANCH_COMMITTED, NULL);
	expect_call(NULL, BYTES("[1]"), false, BRANCH_COMMITTED, "[1]");
	/* Done without its output would be a guess. */
	expect_call("application/json", BYTES("{\"a\":"), false,
		    BRANCH_COMMIT_RETRYABLE, NULL);
	expect_call("application/json", json, true, BRANCH_COMMIT_RETRYABLE,
		    NULL);
	expect_call("application/json", BYTES("\"\xff\""), false,
		    BRANCH_COMMIT_RETRYABLE, NULL);
}

static void test_a_compensation_may_find_it_already_gone(void **state)
{
	struct command c =
		rest("{\"method\":\"DELETE\",\"done\":[404,409]}", "{}");
	struct caller_answer a = { .type = BYTES("application/json"),
				   .body = BYTES("{\"title\":") };
	struct fixture f;

	(void)state;
	setup(&f);
	c.compensation = true;
	assert_int_equal(caller_request_make(&f.rq, &f.arena, &c, &f.why), OK);
	for (a.http = 400; a.http <= 504; a.http++) {
		struct branch_done done = outcome(&f, COMMAND_CALL, a);

		assert_int_equal(done.status,
				 a.http == 404 || a.http == 409
					 ? BRANCH_COMMITTED
					 : BRANCH_COMMIT_RETRYABLE);
		assert_int_equal(done.detail.len, 0);
	}
	teardown(&f);
}

static void test_bodies_mean_nothing_but_for_calls(void **state)
{
	struct fixture f;
	struct branch_done done;
	struct caller_answer a = { .http = 200,
				   .type = BYTES("application/json"),
				   .body = BYTES("{"),
				   .cut = true };

	(void)state;
	setup(&f);
	done = outcome(&f, COMMAND_COMMIT, a);
	assert_int_equal(done.status, BRANCH_COMMITTED);
	assert_int_equal(done.detail.len, 0);
	done = outcome(&f, COMMAND_CHECK, a);
	assert_int_equal(done.status, BRANCH_COMMITTED);
	teardown(&f);
}

static void test_a_refusal_has_a_name_and_a_message(void **state)
{
	struct fixture f;
	struct branch_done done;
	struct caller_answer a = {
		.http = 409,
		.body = BYTES("{\"error\":\"No\\u004doney\",\"message\":"
			      "\"empty\",\"x\":{}}"),
	};

	(void)state;
	setup(&f);
	done = outcome(&f, COMMAND_CALL, a);
	assert_true(bytes_equal(done.error_name, BYTES("NoMoney")));
	assert_true(bytes_equal(done.error, BYTES("empty")));
	a.body = BYTES("{\"error\":7,\"message\":[]}");
	done = outcome(&f, COMMAND_CALL, a);
	assert_int_equal(done.error_name.len, 0);
	assert_true(bytes_equal(
		done.error, BYTES("POST http://pay:80/x answered 409 "
				  "\"{\\\"error\\\":7,\\\"message\\\":[]}\"")));
	a.body = BYTES("no");
	done = outcome(&f, COMMAND_CALL, a);
	assert_int_equal(done.error_name.len, 0);
	assert_true(bytes_equal(done.error,
				BYTES("POST http://pay:80/x answered 409 "
				      "\"no\"")));
	teardown(&f);
}

static void test_a_refusal_without_memory_is_not_known(void **state)
{
	static const char body[] = "{\"error\":\"E\",\"message\":\"m\"}";
	bool refused = false;

	(void)state;
	for (long n = 0; !refused; n++) {
		struct branch_done done = { .type = COMMAND_CALL };
		struct caller_request rq = { .display = BYTES("POST x") };
		struct caller_answer a = { .http = 409,
					   .body = bytes_of(body) };
		struct arena arena;
		struct flaky f;

		flaky_init(&f, n);
		arena_init(&arena, &f.mem, 16);
		caller_outcome(&done, &arena, &rq, &a);
		refused = done.status == BRANCH_COMMIT_UNRETRYABLE;
		assert_true(refused || done.status == BRANCH_COMMIT_RETRYABLE);
		assert_true(bytes_equal(done.error_name,
					refused ? BYTES("E") : BYTES("")));
		arena_fini(&arena);
		assert_int_equal(f.live, 0);
		assert_true(n < 50);
	}
}

static void expect_error(struct caller_answer a, const char *error)
{
	struct fixture f;
	struct branch_done done;

	setup(&f);
	done = outcome(&f, COMMAND_COMMIT, a);
	if (!bytes_equal(done.error, bytes_of(error)))
		print_error("%.*s\n", (int)done.error.len,
			    (const char *)done.error.data);
	assert_true(bytes_equal(done.error, bytes_of(error)));
	teardown(&f);
}

static void test_errors_say_what_was_asked_and_answered(void **state)
{
	struct buf body, want;

	(void)state;
	expect_error((struct caller_answer){ .why = BYTES("it broke") },
		     "POST http://pay:80/x: it broke");
	expect_error((struct caller_answer){ .http = 500 },
		     "POST http://pay:80/x answered 500");
	expect_error((struct caller_answer){ .http = 302 },
		     "POST http://pay:80/x answered 302; redirects are not "
		     "followed");
	expect_error(
		(struct caller_answer){ .http = 500,
					.body = BYTES("a\r\n\x1b[31m\xff") },
		"POST http://pay:80/x answered 500 "
		"\"a\\r\\n\\u001b[31m\xef\xbf\xbd\"");
	expect_error((struct caller_answer){ .http = 503,
					     .body = BYTES("{\"message\":"
							   "\"\\\"a\\\"\"}") },
		     "POST http://pay:80/x answered 503: \"a\"");
	expect_error(
		(struct caller_answer){ .http = 409,
					.body = BYTES("{\"error\":\"gone\","
						      "\"message\":\"closed"
						      "\"}") },
		"POST http://pay:80/x answered 409: gone: closed");
	expect_error(
		(struct caller_answer){ .http = 400,
					.body = BYTES("{\"detail\":\"no a\","
						      "\"title\":\"Bad\","
						      "\"status\":400}") },
		"POST http://pay:80/x answered 400: Bad: no a");
	/* Never half a character. */
	buf_init(&body, &mem_heap);
	buf_init(&want, &mem_heap);
	buf_put_text(&want, "POST http://pay:80/x answered 500 \"x");
	buf_put_char(&body, 'x');
	for (int i = 0; i < 200; i++) {
		buf_put_text(&body, "ü");
		if (i < 99)
			buf_put_text(&want, "ü");
	}
	buf_put_text(&want, "\"…");
	expect_error(
		(struct caller_answer){ .http = 500, .body = buf_bytes(&body) },
		buf_text(&want));
	buf_fini(&body);
	buf_fini(&want);
}

static void test_not_called_is_never_done(void **state)
{
	static const struct {
		enum command_type type;
		bool for_ever;
		enum branch_status status;
	} cases[] = {
		{ COMMAND_COMMIT, false, BRANCH_COMMIT_RETRYABLE },
		{ COMMAND_COMMIT, true, BRANCH_COMMIT_UNRETRYABLE },
		{ COMMAND_ROLLBACK, false, BRANCH_ROLLBACK_RETRYABLE },
		{ COMMAND_ROLLBACK, true, BRANCH_ROLLBACK_UNRETRYABLE },
		{ COMMAND_CALL, false, BRANCH_COMMIT_RETRYABLE },
		{ COMMAND_CALL, true, BRANCH_COMMIT_UNRETRYABLE },
		{ COMMAND_CHECK, false, BRANCH_COMMIT_RETRYABLE },
		{ COMMAND_CHECK, true, BRANCH_COMMIT_RETRYABLE },
	};

	(void)state;
	for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
		struct branch_done done = { .type = cases[i].type };

		caller_not_called(&done, cases[i].for_ever, BYTES("why"));
		assert_int_equal(done.status, cases[i].status);
		assert_true(bytes_equal(done.error, BYTES("why")));
	}
}

#define PICK(seed, list) (list)[random_next(seed) % ARRAY_LEN(list)]

/* A success, and one refusal as several encoders write it. The last may not be UTF-8. */
static const struct refusal_marker {
	const char *success, *refusal[3];
} markers[] = {
	{ "\"FAILURES\"",
	  { "\"FAILURE\"", "\"F\\u0041ILURE\"", "\"FAILURE\"" } },
	{ "\"pay\\/yes\"",
	  { "\"pay/no\"", "\"pay\\/no\"", "\"pay\\u002Fno\"" } },
	{ "\"\\\"yes\\\"\"",
	  { "\"\\\"no\\\"\"", "\"\\u0022no\\\"\"", "\"\\\"no\\u0022\"" } },
	{ "\"payé\"", { "\"refusé\"", "\"refus\\u00e9\"", "\"refus\xe9\"" } },
	{ "\"成功\"",
	  { "\"失败\"", "\"\\u5931\\u8d25\"", "\"\xca\xa7\xb0\xdc\"" } },
	{ "true", { "false", "false", "false" } },
	{ "0", { "-1", "-1", "-1" } },
};

static void put_sloppy_body(struct buf *out, uint64_t *seed, const char *value)
{
	static const char *const heads[] = {
		"", "", "\xef\xbb\xbf", "Warning: \"x\n", ")]}',\n", "{}\n"
	};
	static const char *const others[] = { "",
					      "\"a\":\"\\\\\",",
					      "\"a\":NaN,",
					      "\"a\":\"\xe9\",",
					      "\"a\":\"\n\",",
					      "/* a */" };
	static const char *const keys[] = { "\"is\":", "\"is\" :\r\n\t",
					    "\"\\u0069s\": " };
	static const char *const tails[] = {
		"}", "}\n", ",}", "", "}<!-- 3 ms -->", "}{}"
	};

	buf_printf(out, "%s{", PICK(seed, heads));
	buf_put_text(out, PICK(seed, others));
	buf_printf(out, "%s%s", PICK(seed, keys), value);
	buf_put_text(out, PICK(seed, tails));
}

/* UTF-16, or the magic number of gzip, zlib or zstd before scrambled bytes. */
static void put_encoded_body(struct buf *out, uint64_t *seed, const char *value)
{
	static const char *const magic[] = { "\x1f\x8b", "\x78\x01",
					     "\x78\x5e", "\x78\x9c",
					     "\x78\xda", "\x28\xb5\x2f\xfd" };
	const bool utf16 = random_next(seed) % 2,
		   big_endian = random_next(seed) % 2;
	char text[64];

	(void)snprintf(text, sizeof text, "{\"is\":%s}", value);
	if (!utf16)
		buf_put_text(out, PICK(seed, magic));
	else if (random_next(seed) % 2)
		buf_put_text(out, big_endian ? "\xfe\xff" : "\xff\xfe");
	for (size_t i = 0; text[i / 2]; i++)
		buf_put_u8(out, i % 2 == big_endian ? (uint8_t)text[i / 2]
				: utf16 ? 0
					: (uint8_t)random_next(seed));
}

/* The generator knows what the participant meant, so the oracle parses nothing. */
static void test_no_spelling_of_a_refusal_is_a_success(void **state)
{
	static const enum command_type types[] = { COMMAND_CALL, COMMAND_COMMIT,
						   COMMAND_ROLLBACK,
						   COMMAND_CHECK };
	static const char *const media[] = { "", "text/html", "text/plain" };
	uint64_t seed = 1;

	(void)state;
	for (int i = 0; i < 20000; i++) {
		const struct refusal_marker *m = &PICK(&seed, markers);
		const enum command_type type = PICK(&seed, types);
		const enum branch_status done = type == COMMAND_ROLLBACK
							? BRANCH_ROLLBACKED
							: BRANCH_COMMITTED;
		const bool refuses = i % 4 != 0;
		struct caller_answer a = {
			.http = 200, .type = bytes_of(PICK(&seed, media))
		};
		struct fixture f;
		struct buf body;
		char list[64];

		setup(&f);
		(void)snprintf(list, sizeof list, "[402,{\"is\":%s},{\"b\":1}]",
			       m->refusal[random_next(&seed) % 2]);
		f.rq.refused = bytes_of(list);
		buf_init(&body, &f.arena.as_mem);
		if (i % 8 == 7)
			put_encoded_body(&body, &seed, m->refusal[1]);
		else
			put_sloppy_body(&body, &seed,
					refuses ? PICK(&seed, m->refusal)
						: m->success);
		a.body = buf_bytes(&body);
		if ((outcome(&f, type, a).status == done) == refuses)
			fail_msg("case %d: %s misreads %s", i, list,
				 buf_text(&body));
		teardown(&f);
	}
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(test_each_command_asks_for_what_it_is),
		cmocka_unit_test(
			test_a_sagas_call_goes_to_the_service_and_its_method),
		cmocka_unit_test(test_body_headers_and_what_is_shown),
		cmocka_unit_test(test_a_rest_service_is_called_as_it_is),
		cmocka_unit_test(test_values_cannot_lead_elsewhere),
		cmocka_unit_test(test_services_may_refuse_otherwise),
		cmocka_unit_test(test_a_trace_goes_along),
		cmocka_unit_test(test_what_cannot_be_called_is_said),
		cmocka_unit_test(test_a_request_without_memory_is_none),
		cmocka_unit_test(test_the_table_of_outcomes),
		cmocka_unit_test(test_the_output_of_a_call_is_its_json_body),
		cmocka_unit_test(test_a_compensation_may_find_it_already_gone),
		cmocka_unit_test(test_bodies_mean_nothing_but_for_calls),
		cmocka_unit_test(test_a_refusal_has_a_name_and_a_message),
		cmocka_unit_test(test_a_refusal_without_memory_is_not_known),
		cmocka_unit_test(test_errors_say_what_was_asked_and_answered),
		cmocka_unit_test(test_not_called_is_never_done),
		cmocka_unit_test(test_no_spelling_of_a_refusal_is_a_success),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}

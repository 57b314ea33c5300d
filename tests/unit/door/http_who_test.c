/* Who may ask for what on the http door: every route against everybody, by the
 * door's own admission. */
#include "tc/door/http/authorize.h"
#include "tc/door/http/routes.h"
#include "tests/fakes/http_exchange.h"

#define DAY UINT64_C(86400000)

/* ---- everybody ---- */

/* How somebody comes: at most one of token and cookie is sent. */
struct visitor {
	const char *name;
	const char *may; /* letters of actions, in their order */
	enum http_problem refusal;
	char bearer[API_TOKEN_LEN + 9];
	char cookie[SECRET_TEXT_LEN + 1];
	char csrf[SECRET_TEXT_LEN + 1];
};

static struct auth *auth(void)
{
	world_auth();
	return world_port.auth;
}

static uint64_t put(enum book_kind kind, struct buf *body)
{
	uint64_t id = book_next_id(auth()->book);

	assert_int_equal(book_put(auth()->book, kind, id, buf_bytes(body)), OK);
	buf_fini(body);
	return id;
}

static uint64_t add_user(const char *name, enum role role, bool disabled,
			 bool must_change)
{
	struct user_record r = { .name = bytes_of(name),
				 .role = role,
				 .password = BYTES("$argon2id$x"),
				 .disabled = disabled,
				 .must_change = must_change };
	struct buf b;

	buf_init(&b, &mem_heap);
	user_record_put(&b, &r);
	return put(BOOK_USER, &b);
}

static void log_in(struct visitor *v, const char *user)
{
	assert_int_equal(login_open(auth()->logins, bytes_of(user), ROLE_NONE,
				    world.now_ms, v->cookie),
			 OK);
	assert_int_equal(login_csrf(bytes_of(v->cookie), v->csrf), OK);
}

static uint64_t add_token(struct visitor *v, const char *label, unsigned scopes,
			  uint64_t expires_wall_ms)
{
	uint8_t hash[SECRET_LEN];
	struct api_token_record r = { .hash = { hash, SECRET_LEN },
				      .label = bytes_of(label),
				      .scopes = scopes,
				      .expires_wall_ms = expires_wall_ms };
	struct buf b;

	memcpy(v->bearer, "Bearer ", 8);
	api_token_make(v->bearer + 7, hash, &entropy_system);
	buf_init(&b, &mem_heap);
	api_token_record_put(&b, &r);
	return put(BOOK_TOKEN, &b);
}

static void come(struct visitor *v)
{
	x.call.authorization = bytes_of(v->bearer);
	x.call.cookie = bytes_of(v->cookie);
	x.call.csrf = bytes_of(v->csrf);
}

/* ---- every route ---- */

/* A path of the pattern. */
static const char *path_of(const struct http_route *route, char *to, size_t n)
{
	const char *p = route->pattern;
	size_t len = 0;

	for (; *p && len + 2 < n; p++) {
		if (*p == '}')
			continue;
		to[len++] = *p == '{' ? '1' : *p;
	}
	to[len] = '\0';
	return to;
}

static void knock(const struct http_route *route, struct visitor *v)
{
	static char path[200]; /* the call borrows it */

	begin(route->method, path_of(route, path, sizeof path),
	      strcmp(route->method, "POST") == 0 ? "{}" : NULL);
	come(v);
}

static bool goes(const char *may, enum auth_action action)
{
	assert_int_equal(strlen(may), ACTIONS);
	return may[action] != '-';
}

/* Each route lets in whom it is for, and tells everybody else why not; and
 * nobody's answer reaches the core. */
static void walk(struct visitor *v)
{
	for (size_t i = 0; i < http_n_routes; i++) {
		const struct http_route *route = &http_routes[i];
		bool in, should = goes(v->may, route->action);

		knock(route, v);
		in = http_admit(&x.api, &x.call, &x.answer);
		if (in != should)
			fail_msg("%s: %s %s: %s", v->name, route->method,
				 route->pattern, buf_text(&x.answer.body));
		if (!in && x.answer.status != http_problem_status(v->refusal))
			fail_msg("%s: %s %s: %u", v->name, route->method,
				 route->pattern, x.answer.status);
		if (!in)
			EXPECT_SAYS(http_problem_code(v->refusal));
		assert_true(x.call.route == route || !in);
		end();
	}
}

/* ---- what each route is for, said a second time ---- */

#define TX "/api/v1/transactions"

/* These, and what is below them, are for admins, and these for everybody. */
static const char *const admins[] = { "/api/v1/setup",   "/api/v1/users",
				      "/api/v1/tokens",  "/api/v1/applications",
				      "/api/v1/webhook", "/api/v1/group/move" };
static const char *const anybodys[] = { "/healthz", "/readyz",
					"/api/v1/openapi.json", "/api/v1/login",
					"/metadata/v1" };
static const char *const own[] = { "/api/v1/me", "/api/v1/logout" };
/* What services do, and look at. */
static const char *const services[] = {
	"POST " TX,
	"POST " TX "/{}/branches",
	"POST " TX "/{}/branches/{}/report",
	"POST " TX "/{}/work",
	"POST " TX "/{}/queue",
	"POST " TX "/{}/victim",
	"POST " TX "/{}/commit",
	"POST " TX "/{}/rollback",
	"POST /api/v1/messages",
	"POST /api/v1/messages/{}/reserve",
	"POST /api/v1/messages/{}/submit",
	"POST /api/v1/messages/{}/abort",
	"POST /api/v1/messages/{}/cancel",
	"POST /api/v1/sagas",
	"POST /api/v1/sagas/complete",
	"POST /api/v1/sagas/refuse",
	"POST /api/v1/sagas/{}/complete",
	"POST /api/v1/sagas/{}/refuse",
};
/* The list of sagas shows a service only its own, by business key. */
static const char *const looks[] = { "GET " TX "/{}", "GET /api/v1/messages/{}",
				     "GET /api/v1/sagas",
				     "GET /api/v1/sagas/{}",
				     "GET /api/v1/agents/count" };

static const char *const audits[] = { "/api/v1/audit", "/api/v1/export/audit" };

static bool below(const char *path, const char *const tops[], size_t n)
{
	for (size_t i = 0; i < n; i++) {
		size_t len = strlen(tops[i]);

		if (strncmp(path, tops[i], len) == 0 && strchr("/?", path[len]))
			return true;
	}
	return false;
}

static bool is_one(const struct http_route *r, const char *const names[],
		   size_t n)
{
	char name[200];

	(void)snprintf(name, sizeof name, "%s %.*s", r->method,
		       (int)strcspn(r->pattern, "?"), r->pattern);
	for (size_t i = 0; i < n; i++)
		if (strcmp(name, names[i]) == 0)
			return true;
	return false;
}

static enum auth_action action_of(const struct http_route *r)
{
	if (below(r->pattern, admins, ARRAY_LEN(admins)))
		return ACTION_ADMINISTER;
	if (below(r->pattern, audits, ARRAY_LEN(audits)))
		return ACTION_OPERATE;
	if (below(r->pattern, anybodys, ARRAY_LEN(anybodys)))
		return ACTION_PROBE;
	if (below(r->pattern, own, ARRAY_LEN(own)))
		return ACTION_OWN;
	if (strcmp(r->pattern, "/metrics?") == 0)
		return ACTION_METRICS;
	if (is_one(r, services, ARRAY_LEN(services)))
		return ACTION_SERVE;
	if (is_one(r, looks, ARRAY_LEN(looks)))
		return ACTION_STATUS;
	return strcmp(r->method, "GET") == 0 ? ACTION_READ : ACTION_OPERATE;
}

static void test_each_route_is_for_whom_it_should_be(void **state)
{
	(void)state;
	for (size_t i = 0; i < http_n_routes; i++)
		if (http_routes[i].action != action_of(&http_routes[i]))
			fail_msg("%s %s is for who may %s",
				 http_routes[i].method, http_routes[i].pattern,
				 auth_action_name((int)http_routes[i].action));
}

static int setup(void **state)
{
	(void)state;
	auth_free(world_port.auth);
	world_port.auth = NULL;
	world = (struct world){ .now_ms = 10 * DAY, .state = HOST_READY };
	world_auth();
	return 0;
}

static int teardown(void **state)
{
	(void)state;
	auth_free(world_port.auth);
	world_port.auth = NULL;
	return 0;
}

/* actions: probe own read status serve operate administer metrics */
static void test_people_get_what_their_role_says(void **state)
{
	struct visitor v[] = {
		{ .name = "viewer", .may = "PORT---M" },
		{ .name = "operator", .may = "PORTSX-M" },
		{ .name = "admin", .may = "PORTSXAM" },
	};

	(void)state;
	for (size_t i = 0; i < ARRAY_LEN(v); i++) {
		add_user(v[i].name, (enum role)(ROLE_VIEWER + (int)i), false,
			 false);
		log_in(&v[i], v[i].name);
		v[i].refusal = PROBLEM_FORBIDDEN;
		walk(&v[i]);
	}
}

static void test_programs_get_what_their_scopes_say(void **state)
{
	static const struct {
		unsigned scopes;
		const char *may;
	} rows[] = {
		{ SCOPE_READ, "PORT---M" },
		{ SCOPE_OPERATE, "PORTSX-M" },
		{ SCOPE_ADMIN, "PORTSXAM" },
		{ SCOPE_SERVICE, "PO-TS---" },
		{ SCOPE_BACKOFFICE, "PO-TS---" },
		{ SCOPE_METRICS, "PO-----M" },
		{ SCOPE_SERVICE | SCOPE_READ, "PORTS--M" },
	};

	(void)state;
	for (size_t i = 0; i < ARRAY_LEN(rows); i++) {
		struct visitor v = { .name = scope_name(rows[i].scopes),
				     .may = rows[i].may,
				     .refusal = PROBLEM_FORBIDDEN };

		v.name = v.name ? v.name : "two scopes";
		add_token(&v, v.name, rows[i].scopes, 11 * DAY);
		walk(&v);
	}
}

static void
test_who_can_read_the_data_directory_may_do_everything_but_be_a_person(
	void **state)
{
	struct visitor v = { .name = "local",
			     .may = "PORTSXAM",
			     .bearer = WORLD_BEARER,
			     .refusal = PROBLEM_FORBIDDEN };

	(void)state;
	walk(&v);
}

static void test_nobody_gets_in_without_saying_who_it_is(void **state)
{
	struct visitor nobody[] = {
		{ .name = "anonymous" },
		{ .name = "no scheme", .bearer = WORLD_TOKEN },
		{ .name = "basic", .bearer = "Basic YTpi" },
		{ .name = "only the scheme", .bearer = "Bearer " },
		{ .name = "one letter off",
		  .bearer = "Bearer tty_AAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAA"
			    "AAAAAAAAAAE" },
		{ .name = "longer", .bearer = WORLD_BEARER "A" },
		{ .name = "no such session",
		  .cookie = "AAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAA" },
		{ .name = "no cookie at all", .cookie = "x" },
	};

	(void)state;
	for (size_t i = 0; i < ARRAY_LEN(nobody); i++) {
		nobody[i].may = "P-------";
		nobody[i].refusal = PROBLEM_UNAUTHENTICATED;
		walk(&nobody[i]);
	}
}

static void test_what_is_over_counts_as_nothing(void **state)
{
	struct visitor late = { .name = "expired token" };
	struct visitor gone = { .name = "dropped token" };
	struct visitor idle = { .name = "idle session" };
	struct visitor off = { .name = "disabled user" };
	struct visitor *all[] = { &late, &gone, &idle, &off };

	(void)state;
	add_user("ann", ROLE_ADMIN, false, false);
	add_token(&late, "late", SCOPE_ADMIN, 10 * DAY);
	assert_int_equal(book_drop(auth()->book, BOOK_TOKEN,
				   add_token(&gone, "gone", SCOPE_ADMIN, 0)),
			 OK);
	add_user("bob", ROLE_ADMIN, true, false);
	log_in(&idle, "ann");
	world.now_ms += DAY;
	log_in(&off, "bob");
	for (size_t i = 0; i < ARRAY_LEN(all); i++) {
		all[i]->may = "P-------";
		all[i]->refusal = PROBLEM_UNAUTHENTICATED;
		walk(all[i]);
	}
}

static void test_another_role_counts_at_once(void **state)
{
	struct user_record r = { .name = BYTES("eve"),
				 .role = ROLE_VIEWER,
				 .password = BYTES("$argon2id$x") };
	struct visitor v = { .name = "eve",
			     .may = "PORTSXAM",
			     .refusal = PROBLEM_FORBIDDEN };
	struct buf b;
	uint64_t id;

	(void)state;
	add_user("root", ROLE_ADMIN, false, false);
	id = add_user("eve", ROLE_ADMIN, false, false);
	log_in(&v, "eve");
	walk(&v);
	buf_init(&b, &mem_heap);
	user_record_put(&b, &r);
	assert_int_equal(book_put(auth()->book, BOOK_USER, id, buf_bytes(&b)),
			 OK);
	buf_fini(&b);
	v.may = "PORT---M";
	walk(&v);
}

static void test_a_one_time_password_opens_only_the_way_to_another(void **state)
{
	struct visitor v = { .name = "admin",
			     .may = "PO------",
			     .refusal = PROBLEM_MUST_CHANGE };

	(void)state;
	add_user("admin", ROLE_ADMIN, false, true);
	log_in(&v, "admin");
	walk(&v);
}

/* ---- pages of others ---- */

static void try_csrf(struct visitor *v, bool should)
{
	for (size_t i = 0; i < http_n_routes; i++) {
		const struct http_route *route = &http_routes[i];
		bool changes = strcmp(route->method, "GET") != 0;
		bool in;

		if (route->action == ACTION_PROBE)
			continue;
		knock(route, v);
		in = http_admit(&x.api, &x.call, &x.answer);
		if (in != (should || !changes))
			fail_msg("%s: %s %s: %s", v->name, route->method,
				 route->pattern, buf_text(&x.answer.body));
		if (!in)
			EXPECT_SAYS("\"cross_site\"");
		end();
	}
}

static void test_a_session_changes_nothing_without_its_own_csrf_token(
	void **state)
{
	struct visitor ann = { .name = "ann" }, other = { .name = "other" };
	struct visitor v;

	(void)state;
	add_user("ann", ROLE_ADMIN, false, false);
	log_in(&ann, "ann");
	log_in(&other, "ann");
	try_csrf(&ann, true);
	v = ann;
	v.name = "none";
	v.csrf[0] = '\0';
	try_csrf(&v, false);
	v.name = "of another session of hers";
	memcpy(v.csrf, other.csrf, sizeof v.csrf);
	try_csrf(&v, false);
	v.name = "the cookie itself";
	memcpy(v.csrf, v.cookie, sizeof v.csrf);
	try_csrf(&v, false);
	v.name = "one letter off";
	memcpy(v.csrf, ann.csrf, sizeof v.csrf);
	v.csrf[3] = v.csrf[3] == 'A' ? 'B' : 'A';
	try_csrf(&v, false);
}

/* A token is sent by programs only, so it needs no second proof; but a wrong
 * one is not made good by a cookie. */
static void test_a_token_counts_before_a_cookie(void **state)
{
	struct visitor v = { .name = "both", .refusal = PROBLEM_FORBIDDEN };

	(void)state;
	add_user("ann", ROLE_ADMIN, false, false);
	log_in(&v, "ann");
	v.csrf[0] = '\0';
	add_token(&v, "reader", SCOPE_READ, 0);
	v.may = "PORT---M";
	walk(&v);
	v.bearer[12] = v.bearer[12] == 'A' ? 'B' : 'A';
	v.may = "P-------";
	v.refusal = PROBLEM_UNAUTHENTICATED;
	walk(&v);
}

static void test_without_anybody_in_charge_nothing_is_allowed(void **state)
{
	struct visitor v = { .name = "local",
			     .may = "P-------",
			     .bearer = WORLD_BEARER,
			     .refusal = PROBLEM_UNAUTHENTICATED };
	struct auth *a = auth();

	(void)state;
	for (size_t i = 0; i < http_n_routes; i++) {
		knock(&http_routes[i], &v);
		world_port.auth = NULL;
		assert_int_equal(http_admit(&x.api, &x.call, &x.answer),
				 http_routes[i].action == ACTION_PROBE);
		world_port.auth = a;
		end();
	}
}

/* ---- what is told ---- */

static void test_a_refusal_says_what_would_do(void **state)
{
	struct visitor v = { .name = "reader" };

	(void)state;
	add_token(&v, "ci \"x\"", SCOPE_READ, 0);
	begin("POST", "/api/v1/transactions/1/retry", "{}");
	come(&v);
	assert_int_equal(run(), 403);
	EXPECT_SAYS("token ci \\\"x\\\" may not do this");
	EXPECT_SAYS("requires the role operator or admin");
	EXPECT_SAYS("the scope operate or admin");
	end();
	begin("GET", "/api/v1/transactions", NULL);
	x.call.authorization = (struct bytes){ 0 };
	assert_int_equal(run(), 401);
	EXPECT_SAYS("the request has no credentials");
	EXPECT_SAYS("data directory");
	end();
}

static void test_a_call_knows_who_asks(void **state)
{
	struct visitor token = { .name = "t" }, user = { .name = "u" };

	(void)state;
	add_token(&token, "ci", SCOPE_READ, 0);
	add_user("ann", ROLE_VIEWER, false, false);
	log_in(&user, "ann");
	begin("GET", "/api/v1/transactions", NULL);
	assert_int_equal(run(), 200);
	EXPECT_BYTES(http_actor(&x.call), "local");
	end();
	begin("GET", "/api/v1/transactions", NULL);
	come(&token);
	assert_int_equal(run(), 200);
	EXPECT_BYTES(http_actor(&x.call), "token ci");
	end();
	begin("GET", "/api/v1/transactions", NULL);
	come(&user);
	assert_int_equal(run(), 200);
	EXPECT_BYTES(http_actor(&x.call), "user ann");
	end();
	begin("GET", "/healthz", NULL);
	x.call.authorization = (struct bytes){ 0 };
	assert_int_equal(run(), 200);
	EXPECT_BYTES(http_actor(&x.call), "nobody");
	end();
}

int main(void)
{
#define TEST(f) cmocka_unit_test_setup_teardown(f, setup, teardown)
	const struct CMUnitTest tests[] = {
		TEST(test_each_route_is_for_whom_it_should_be),
		TEST(test_people_get_what_their_role_says),
		TEST(test_programs_get_what_their_scopes_say),
		TEST(test_who_can_read_the_data_directory_may_do_everything_but_be_a_person),
		TEST(test_nobody_gets_in_without_saying_who_it_is),
		TEST(test_what_is_over_counts_as_nothing),
		TEST(test_another_role_counts_at_once),
		TEST(test_a_one_time_password_opens_only_the_way_to_another),
		TEST(test_a_session_changes_nothing_without_its_own_csrf_token),
		TEST(test_a_token_counts_before_a_cookie),
		TEST(test_without_anybody_in_charge_nothing_is_allowed),
		TEST(test_a_refusal_says_what_would_do),
		TEST(test_a_call_knows_who_asks),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}

/* Logging in and out, users, tokens: what is asked, kept, told and not told. */
#include "base/log.h"
#include "tc/door/http/denied.h"
#include "tc/door/http/routes.h"
#include "tests/fakes/http_exchange.h"

#define DAY UINT64_C(86400000)

/* ---- passwords, without the work ---- */

#define FAKE "$argon2id$fake$"

static struct {
	size_t jobs;
	int refuse; /* submit() answers this */
	int fail;   /* done says this */
	bool check;
	char password[256], hash[256];
} pw;

static void copy(char *to, size_t size, struct bytes b)
{
	assert_true(b.len < size);
	if (b.len)
		memcpy(to, b.data, b.len);
	to[b.len] = '\0';
}

static int submit(void *ctx, uint64_t id, bool check, struct bytes password,
		  struct bytes hash)
{
	(void)ctx;
	(void)id;
	pw.jobs++;
	pw.check = check;
	copy(pw.password, sizeof pw.password, password);
	copy(pw.hash, sizeof pw.hash, hash);
	return pw.refuse;
}

static struct passwords passwords = { .submit = submit };

/* As the door does: hand over, and what comes back. 0: still not answered. */
static unsigned work(enum http_verdict verdict)
{
	while (verdict == HTTP_HASHING) {
		char made[300];
		struct bytes out = { 0 };
		int err = submit(NULL, 1, x.call.hash.check,
				 x.call.hash.password, x.call.hash.hash);

		(void)snprintf(made, sizeof made, FAKE "%s", pw.password);
		if (err == OK && pw.fail)
			err = pw.fail;
		else if (err == OK && !pw.check)
			out = bytes_of(made);
		else if (err == OK && strcmp(made, pw.hash) != 0)
			err = E_DENIED;
		verdict = http_hashed(&x.api, &x.call, err, out, &x.answer);
	}
	assert_int_equal(verdict, HTTP_ANSWERED);
	assert_true(json_valid(buf_bytes(&x.answer.body)));
	return x.answer.status;
}

/* ---- asking ---- */

struct session {
	char cookie[SECRET_TEXT_LEN + 1];
	char csrf[SECRET_TEXT_LEN + 1];
};

static const struct session *as; /* NULL: the local token */

static size_t room; /* bytes of an answer; 0: enough */

static unsigned ask(const char *method, const char *path, const char *body)
{
	begin(method, path, body);
	x.answer.body.limit = room;
	x.call.address = BYTES("192.0.2.7");
	if (as) {
		x.call.authorization = (struct bytes){ 0 };
		x.call.cookie = bytes_of(as->cookie);
		x.call.csrf = bytes_of(as->csrf);
	}
	if (!http_admit(&x.api, &x.call, &x.answer))
		return x.answer.status;
	return work(http_handle(&x.api, &x.call, &x.answer, &x.request));
}

#define EXPECT(status, text, method, path, sent)                               \
	do {                                                                   \
		unsigned got = ask(method, path, sent);                        \
		if (got != (status))                                           \
			fail_msg("%u: %s", got, buf_text(&x.answer.body));     \
		EXPECT_SAYS(text);                                             \
		end();                                                         \
	} while (0)

/* The member's value, up to a quote. */
static void member(char *to, size_t size, const char *name)
{
	const char *at = strstr(buf_text(&x.answer.body), name);
	size_t n;

	assert_non_null(at);
	at += strlen(name) + 3; /* ":" and quotes */
	n = strcspn(at, "\"");
	copy(to, size, (struct bytes){ (const uint8_t *)at, n });
}

static unsigned log_in(struct session *s, const char *user,
		       const char *password)
{
	const struct session *was = as;
	unsigned status;
	char body[400];

	as = NULL;
	(void)snprintf(body, sizeof body,
		       "{\"user\":\"%s\",\"password\":\"%s\"}", user, password);
	status = ask("POST", "/api/v1/login", body);
	if (s && status == 200) {
		const char *cookie = x.answer.set_cookie;

		member(s->csrf, sizeof s->csrf, "csrf");
		assert_memory_equal(cookie, "treaty_session=", 15);
		copy(s->cookie, sizeof s->cookie,
		     (struct bytes){ (const uint8_t *)cookie + 15,
				     SECRET_TEXT_LEN });
	}
	end();
	as = was;
	return status;
}

static void add_user(const char *name, const char *role)
{
	char body[200];

	(void)snprintf(body, sizeof body,
		       "{\"name\":\"%s\",\"role\":\"%s\",\"password\":"
		       "\"password of %s\"}",
		       name, role, name);
	EXPECT(201, "\"must_change\":false", "POST", "/api/v1/users", body);
}

static int setup(void **state)
{
	(void)state;
	auth_free(world_port.auth);
	world_port.auth = NULL;
	world_port.passwords = &passwords;
	world = (struct world){ .now_ms = 10 * DAY, .state = HOST_READY };
	memset(&pw, 0, sizeof pw);
	as = NULL;
	world_auth();
	log_set_level(LOG_LEVEL_OFF);
	add_user("admin", "admin");
	return 0;
}

static int teardown(void **state)
{
	(void)state;
	auth_free(world_port.auth);
	world_port.auth = NULL;
	return 0;
}

/* ---- sessions ---- */

static void test_a_login_gives_a_session_that_works_until_the_logout(
	void **state)
{
	struct session s;

	(void)state;
	assert_int_equal(log_in(&s, "admin", "password of admin"), 200);
	assert_string_equal(world.audit,
			    "user admin|login||{\"whom\":\"admin\","
			    "\"address\":\"192.0.2.7\"}|0");
	as = &s;
	EXPECT(200, "\"kind\":\"user\",\"name\":\"admin\",\"role\":\"admin\"",
	       "GET", "/api/v1/me", NULL);
	EXPECT(200, s.csrf, "GET", "/api/v1/me", NULL);
	EXPECT(200,
	       "\"may\":[\"read\",\"status\",\"serve\",\"operate\","
	       "\"administer\",\"metrics\"]",
	       "GET", "/api/v1/me", NULL);
	assert_int_equal(ask("POST", "/api/v1/logout", "{}"), 200);
	assert_string_equal(x.answer.set_cookie,
			    "treaty_session=; Path=/; HttpOnly; "
			    "SameSite=Strict; Max-Age=0");
	end();
	EXPECT(401, "unauthenticated", "GET", "/api/v1/me", NULL);
	assert_non_null(strstr(world.audit, "user admin|logout|"));
}

static void test_the_cookie_is_for_the_browser_alone(void **state)
{
	(void)state;
	assert_int_equal(ask("POST", "/api/v1/login",
			     "{\"user\":\"admin\",\"password\":"
			     "\"password of admin\"}"),
			 200);
	assert_string_equal(x.answer.set_cookie + 15 + SECRET_TEXT_LEN,
			    "; Path=/; HttpOnly; SameSite=Strict");
	assert_true(x.call.secret); /* wiped when it was sent */
	end();
	begin("POST", "/api/v1/login",
	      "{\"user\":\"admin\",\"password\":\"password of admin\"}");
	x.call.secure = true;
	assert_true(http_admit(&x.api, &x.call, &x.answer));
	assert_int_equal(
		work(http_handle(&x.api, &x.call, &x.answer, &x.request)), 200);
	assert_string_equal(x.answer.set_cookie + 15 + SECRET_TEXT_LEN,
			    "; Path=/; HttpOnly; SameSite=Strict; Secure");
	end();
}

static void test_wrong_name_wrong_password_and_disabled_look_the_same(
	void **state)
{
	static const char *const bodies[] = {
		"{\"user\":\"admin\",\"password\":\"wrong\"}",
		"{\"user\":\"nobody\",\"password\":\"password of admin\"}",
		"{\"user\":\"off\",\"password\":\"password of off\"}",
		"{\"user\":\"It's no name!\",\"password\":\"x\"}",
	};
	char first[1000] = "";

	(void)state;
	add_user("off", "admin");
	EXPECT(200, "\"disabled\":true", "POST", "/api/v1/users/off",
	       "{\"disabled\":true,\"reason\":\"left\"}");
	for (size_t i = 0; i < ARRAY_LEN(bodies); i++) {
		size_t jobs = pw.jobs;

		assert_int_equal(ask("POST", "/api/v1/login", bodies[i]), 401);
		assert_int_equal(pw.jobs, jobs + 1); /* the same work */
		EXPECT_SAYS("\"code\":\"login_failed\"");
		if (i == 0)
			(void)snprintf(first, sizeof first, "%s",
				       buf_text(&x.answer.body));
		assert_string_equal(buf_text(&x.answer.body), first);
		assert_null(x.answer.set_cookie);
		assert_null(strstr(world.audit, "no name"));
		end();
	}
	assert_non_null(strstr(world.audit, "nobody|login_failed||{\"whom\":"
					    "\"(unknown)\""));
}

static void test_guessing_has_to_wait_and_says_how_long(void **state)
{
	struct session s;
	size_t jobs;
	unsigned got = 0;

	(void)state;
	for (int i = 0; i < 20 && got != 429; i++)
		got = log_in(NULL, "admin", "guess");
	assert_int_equal(got, 429);
	jobs = pw.jobs;
	assert_int_equal(ask("POST", "/api/v1/login",
			     "{\"user\":\"admin\",\"password\":"
			     "\"password of admin\"}"),
			 429); /* also the right one */
	EXPECT_SAYS("\"too_many\"");
	assert_true(x.answer.retry_after_s > 0);
	world.now_ms += x.answer.retry_after_s * 1000;
	end();
	assert_int_equal(pw.jobs, jobs); /* nothing was worked on */
	assert_int_equal(log_in(&s, "admin", "password of admin"), 200);
}

static void test_a_flood_of_guesses_does_not_flood_the_audit_log(void **state)
{
	size_t kept = world.kept;
	char name[40], body[200];

	(void)state;
	for (int i = 0; i < 200; i++) {
		(void)snprintf(name, sizeof name, "guess%d", i);
		(void)snprintf(body, sizeof body,
			       "{\"user\":\"%s\",\"password\":\"x\"}", name);
		begin("POST", "/api/v1/login", body);
		(void)snprintf(name, sizeof name, "10.0.0.%d", i);
		x.call.address = bytes_of(name);
		assert_true(http_admit(&x.api, &x.call, &x.answer));
		assert_int_equal(work(http_handle(&x.api, &x.call, &x.answer,
						  &x.request)),
				 401);
		end();
	}
	assert_int_equal(world.kept, kept + 10);
	world.now_ms += 60000;
	assert_int_equal(log_in(NULL, "admin", "x"), 401);
	assert_int_equal(world.kept,
			 kept + 12); /* and the count of the others */
}

/* A poller with the wrong token, twice a minute for a day, and a viewer in between. */
static void test_denials_are_bounded_and_all_are_counted(void **state)
{
	const size_t polls = 2880;
	size_t entries = 0, counted = 0;
	struct session s;

	(void)state;
	add_user("ann", "viewer");
	for (size_t i = 0; i < polls + 240; i++) {
		size_t kept = world.kept;
		const char *omitted;

		world.now_ms += 30000;
		denied_report(&world_port);
		omitted = strstr(world.audit, "\"omitted\":");
		if (world.kept > kept) {
			assert_non_null(omitted);
			counted += strtoul(strchr(omitted, ':') + 1, NULL, 10);
			entries++;
		}
		if (i >= polls)
			continue;
		kept = world.kept;
		begin("GET", "/api/v1/stats", NULL);
		x.call.authorization = BYTES("Bearer tty_wrong");
		assert_false(http_admit(&x.api, &x.call, &x.answer));
		end();
		entries += world.kept - kept;
		counted += world.kept - kept;
		if (i != polls / 2 + 30)
			continue;
		assert_int_equal(log_in(&s, "ann", "password of ann"), 200);
		as = &s;
		EXPECT(403, "forbidden", "DELETE", "/api/v1/tokens/tty_secret",
		       NULL);
		as = NULL;
		assert_non_null(strstr(
			world.audit,
			"user ann|denied||{\"request\":\"DELETE /api/v1/tokens/***\""));
	}
	assert_int_equal(counted, polls);
	assert_in_range(entries, 24 * 10, 320);
	assert_int_equal(denied_deadline(&world_port), UINT64_MAX);
}

static void test_without_memory_or_with_a_full_queue_nobody_is_wrong(
	void **state)
{
	struct session s;

	(void)state;
	pw.refuse = E_AGAIN;
	assert_int_equal(log_in(&s, "admin", "password of admin"), 429);
	pw.refuse = OK;
	pw.fail = E_NOMEM;
	assert_int_equal(log_in(&s, "admin", "password of admin"), 503);
	pw.fail = OK;
	assert_int_equal(log_in(&s, "admin", "password of admin"), 200);
}

static void test_who_was_changed_while_the_password_was_checked_is_not_let_in(
	void **state)
{
	enum http_verdict v;

	(void)state;
	add_user("eve", "admin");
	begin("POST", "/api/v1/login",
	      "{\"user\":\"eve\",\"password\":\"password of eve\"}");
	assert_true(http_admit(&x.api, &x.call, &x.answer));
	v = http_handle(&x.api, &x.call, &x.answer, &x.request);
	assert_int_equal(v, HTTP_HASHING);
	assert_int_equal(
		book_drop(world_port.auth->book, BOOK_USER,
			  book_user(world_port.auth->book, BYTES("eve"))->id),
		OK);
	assert_int_equal(work(v), 401);
	end();
}

static void test_a_login_that_cannot_be_written_down_is_none(void **state)
{
	struct session s;

	(void)state;
	world.keep_error = E_CLOSED;
	assert_int_equal(log_in(&s, "admin", "password of admin"), 503);
	assert_null(x.answer.set_cookie);
}

/* ---- another password ---- */

static void test_a_one_time_password_is_changed_and_is_over(void **state)
{
	char once[64], body[300];
	struct session s;

	(void)state;
	assert_int_equal(ask("POST", "/api/v1/users",
			     "{\"name\":\"bob\",\"role\":\"viewer\"}"),
			 201);
	EXPECT_SAYS("\"must_change\":true");
	member(once, sizeof once, "one_time_password");
	assert_int_equal(strlen(once), ONE_TIME_LEN);
	assert_null(strstr(world.audit, once));
	end();
	assert_int_equal(log_in(&s, "bob", once), 200);
	as = &s;
	EXPECT(403, "password_change_required", "GET", "/api/v1/transactions",
	       NULL);
	EXPECT(200, "\"must_change\":true", "GET", "/api/v1/me", NULL);
	(void)snprintf(body, sizeof body,
		       "{\"old\":\"%s\",\"new\":\"another one of bob\"}", once);
	EXPECT(200, "bob", "POST", "/api/v1/me/password", body);
	EXPECT(200, "\"must_change\":false", "GET", "/api/v1/me", NULL);
	EXPECT(200, "transactions", "GET", "/api/v1/transactions", NULL);
	assert_int_equal(log_in(NULL, "bob", once), 401);
	assert_int_equal(log_in(NULL, "bob", "another one of bob"), 200);
}

static void test_a_password_is_changed_only_by_who_knows_the_old_one(
	void **state)
{
	struct session here, there;

	(void)state;
	assert_int_equal(log_in(&here, "admin", "password of admin"), 200);
	assert_int_equal(log_in(&there, "admin", "password of admin"), 200);
	as = &here;
	EXPECT(401, "login_failed", "POST", "/api/v1/me/password",
	       "{\"old\":\"wrong\",\"new\":\"a longer password\"}");
	EXPECT(400, "\"parameter\":\"new\"", "POST", "/api/v1/me/password",
	       "{\"old\":\"password of admin\",\"new\":\"short\"}");
	EXPECT(400, "must differ", "POST", "/api/v1/me/password",
	       "{\"old\":\"password of admin\",\"new\":\"password of admin\"}");
	EXPECT(200, "admin", "POST", "/api/v1/me/password",
	       "{\"old\":\"password of admin\",\"new\":\"a longer password\"}");
	EXPECT(200, "admin", "GET", "/api/v1/me", NULL); /* goes on */
	as = &there;
	EXPECT(401, "ended", "GET", "/api/v1/me", NULL); /* is over */
	as = NULL;
	EXPECT(403, "token", "POST", "/api/v1/me/password",
	       "{\"old\":\"password of admin\",\"new\":\"a longer password\"}");
	EXPECT(403, "token", "POST", "/api/v1/logout", "{}");
}

/* ---- users ---- */

static void test_users_are_made_listed_changed_and_removed(void **state)
{
	struct session s;

	(void)state;
	add_user("ann", "operator");
	EXPECT(409, "already_exists", "POST", "/api/v1/users",
	       "{\"name\":\"ann\",\"role\":\"viewer\"}");
	EXPECT(200, "\"name\":\"ann\",\"role\":\"operator\",\"disabled\":false",
	       "GET", "/api/v1/users", NULL);
	assert_int_equal(log_in(&s, "ann", "password of ann"), 200);
	EXPECT(200, "\"role\":\"viewer\"", "POST", "/api/v1/users/ann",
	       "{\"role\":\"viewer\",\"reason\":\"moved\"}");
	assert_string_equal(
		world.audit,
		"local|user_set|moved|{\"whom\":\"ann\","
		"\"address\":\"192.0.2.7\",\"before\":{\"role\":\"operator\",\"disabled\":false,\"must_change\":false},"
		"\"after\":{\"role\":\"viewer\",\"disabled\":false,\"must_change\":false}}|0");
	as = &s;
	EXPECT(403, "forbidden", "POST", "/api/v1/transactions/1/retry",
	       "{\"reason\":\"r\"}");
	EXPECT(200, "ann", "GET", "/api/v1/me", NULL);
	as = NULL;
	EXPECT(200, "\"disabled\":true", "POST", "/api/v1/users/ann",
	       "{\"disabled\":true,\"reason\":\"left\"}");
	EXPECT(200, "\"disabled\":false", "POST", "/api/v1/users/ann",
	       "{\"disabled\":false,\"reason\":\"is back\"}");
	as = &s;
	EXPECT(401, "ended", "GET", "/api/v1/me", NULL); /* it stays closed */
	as = NULL;
	EXPECT(200, "ann", "DELETE", "/api/v1/users/ann", NULL);
	EXPECT(404, "user_not_found", "DELETE", "/api/v1/users/ann", NULL);
	EXPECT(404, "user_not_found", "POST", "/api/v1/users/ann",
	       "{\"reason\":\"x\"}");
}

static void test_a_forgotten_password_is_replaced_for_one_login(void **state)
{
	struct session s;
	char once[64];

	(void)state;
	add_user("ann", "viewer");
	assert_int_equal(log_in(&s, "ann", "password of ann"), 200);
	assert_int_equal(ask("POST", "/api/v1/users/ann",
			     "{\"reset_password\":true,\"reason\":\"x\"}"),
			 200);
	EXPECT_SAYS("\"must_change\":true");
	member(once, sizeof once, "one_time_password");
	end();
	as = &s;
	EXPECT(401, "ended", "GET", "/api/v1/me", NULL);
	as = NULL;
	assert_int_equal(log_in(NULL, "ann", "password of ann"), 401);
	assert_int_equal(log_in(NULL, "ann", once), 200);
}

/* What another admin does to ann while her new password is hashed. */
static struct user_record meddle(int how)
{
	struct book *book = world_port.auth->book;
	const struct book_entry *ann = book_user(book, BYTES("ann"));
	struct user_record r = ann->user;
	struct buf b;

	if (how == 0)
		r.disabled = true;
	else if (how == 1)
		r.role = ROLE_VIEWER;
	else
		r.password = BYTES(FAKE "another");
	buf_init(&b, &mem_heap);
	user_record_put(&b, &r);
	assert_int_equal(book_put(book, BOOK_USER, ann->id, buf_bytes(&b)), OK);
	buf_fini(&b);
	return r;
}

static void test_a_reset_does_not_undo_what_was_changed_meanwhile(void **state)
{
	(void)state;
	add_user("ann", "operator");
	for (int how = 0; how < 3; how++) {
		const struct book_entry *ann;
		struct user_record r;
		enum http_verdict v;

		begin("POST", "/api/v1/users/ann",
		      "{\"reset_password\":true,\"reason\":\"lost\"}");
		assert_true(http_admit(&x.api, &x.call, &x.answer));
		v = http_handle(&x.api, &x.call, &x.answer, &x.request);
		assert_int_equal(v, HTTP_HASHING);
		r = meddle(how);
		assert_int_equal(work(v), 409);
		EXPECT_SAYS("changed");
		end();
		ann = book_user(world_port.auth->book, BYTES("ann"));
		assert_int_equal(ann->user.disabled, r.disabled);
		assert_int_equal(ann->user.role, r.role);
	}
}

static void test_there_is_always_somebody_who_can_administer(void **state)
{
	(void)state;
	EXPECT(409, "wrong_state", "DELETE", "/api/v1/users/admin", NULL);
	EXPECT(409, "wrong_state", "POST", "/api/v1/users/admin",
	       "{\"disabled\":true,\"reason\":\"x\"}");
	EXPECT(409, "wrong_state", "POST", "/api/v1/users/admin",
	       "{\"role\":\"viewer\",\"reason\":\"x\"}");
	add_user("two", "admin");
	EXPECT(200, "viewer", "POST", "/api/v1/users/admin",
	       "{\"role\":\"viewer\",\"reason\":\"x\"}");
}

static void test_what_is_no_user_is_refused(void **state)
{
	static const char *const bad[][2] = {
		{ "{\"role\":\"viewer\"}", "name" },
		{ "{\"name\":\"Bob\",\"role\":\"viewer\"}", "the name" },
		{ "{\"name\":\"bob\",\"role\":\"none\"}", "role" },
		{ "{\"name\":\"bob\",\"role\":\"root\"}", "role" },
		{ "{\"name\":\"bob\",\"role\":\"viewer\",\"password\":\"x\"}",
		  "password" },
		{ "{\"name\":\"bob\",\"role\":\"viewer\",\"admin\":true}",
		  "admin" },
	};

	(void)state;
	for (size_t i = 0; i < ARRAY_LEN(bad); i++)
		EXPECT(400, bad[i][1], "POST", "/api/v1/users", bad[i][0]);
	EXPECT(400, "reason", "POST", "/api/v1/users/admin", "{\"reason\":1}");
	assert_null(book_user(world_port.auth->book, BYTES("bob")));
}

/* ---- tokens ---- */

static void test_a_token_is_told_once_works_and_is_revoked(void **state)
{
	char token[API_TOKEN_LEN + 1], bearer[API_TOKEN_LEN + 8], path[64],
		id[24];

	(void)state;
	assert_int_equal(ask("POST", "/api/v1/tokens",
			     "{\"label\":\"ci\",\"scopes\":[\"read\"],"
			     "\"expires_in_ms\":60000}"),
			 201);
	member(token, sizeof token, "\"token");
	member(id, sizeof id, "id");
	assert_null(strstr(world.audit, token));
	assert_true(x.call.secret);
	end();
	assert_int_equal(ask("GET", "/api/v1/tokens", NULL), 200);
	EXPECT_SAYS("\"label\":\"ci\",\"scopes\":[\"read\"],\"created_by\":"
		    "\"local\"");
	assert_false(says(token));
	end();
	(void)snprintf(bearer, sizeof bearer, "Bearer %s", token);
	begin("GET", "/api/v1/me", NULL);
	x.call.authorization = bytes_of(bearer);
	assert_int_equal(run(), 200);
	EXPECT_SAYS("\"kind\":\"token\",\"name\":\"ci\",\"scopes\":[\"read\"],"
		    "\"may\":[\"read\",\"status\",\"metrics\"]");
	end();
	EXPECT(200, "\"used_at\":\"1970-01-11T00:00:00.000Z\"", "GET",
	       "/api/v1/tokens", NULL);
	(void)snprintf(path, sizeof path, "/api/v1/tokens/%s", id);
	EXPECT(200, "ci", "DELETE", path, NULL);
	EXPECT(404, "token_not_found", "DELETE", path, NULL);
	begin("GET", "/api/v1/me", NULL);
	x.call.authorization = bytes_of(bearer);
	assert_int_equal(run(), 401);
	end();
}

static void test_what_is_no_token_is_refused(void **state)
{
	static const char *const bad[][2] = {
		{ "{\"label\":\"ci\"}", "scopes" },
		{ "{\"label\":\"ci\",\"scopes\":[]}", "scopes" },
		{ "{\"label\":\"ci\",\"scopes\":[\"all\"]}", "scopes" },
		{ "{\"label\":\"ci\",\"scopes\":[1]}", "scopes" },
		{ "{\"label\":\"c\\u0007i\",\"scopes\":[\"read\"]}", "label" },
		{ "{\"scopes\":[\"read\"]}", "label" },
	};

	(void)state;
	for (size_t i = 0; i < ARRAY_LEN(bad); i++)
		EXPECT(400, bad[i][1], "POST", "/api/v1/tokens", bad[i][0]);
	assert_int_equal(book_count(world_port.auth->book, BOOK_TOKEN), 0);
}

/* "Nothing was done, try again" would make a second one each time. */
static void test_what_was_done_is_not_denied_for_want_of_memory(void **state)
{
	char token[400], user[200];

	(void)state;
	(void)snprintf(token, sizeof token,
		       "{\"label\":\"%0*d\",\"scopes\":[\"read\",\"operate\","
		       "\"admin\",\"service\"],\"expires_in_ms\":60000}",
		       API_TOKEN_LABEL_MAX, 7);
	(void)snprintf(user, sizeof user,
		       "{\"name\":\"%0*d\",\"role\":\"viewer\"}", USER_NAME_MAX,
		       7);
	room = 240;
	EXPECT(504, "was applied", "POST", "/api/v1/tokens", token);
	EXPECT(504, "was applied", "POST", "/api/v1/users", user);
	EXPECT(503, "nothing was done", "GET", "/api/v1/tokens", NULL);
	room = 0;
	assert_int_equal(book_count(world_port.auth->book, BOOK_TOKEN), 1);
	assert_int_equal(book_count(world_port.auth->book, BOOK_USER),
			 2); /* and who set this up */
}

int main(void)
{
#define TEST(f) cmocka_unit_test_setup_teardown(f, setup, teardown)
	const struct CMUnitTest tests[] = {
		TEST(test_a_login_gives_a_session_that_works_until_the_logout),
		TEST(test_the_cookie_is_for_the_browser_alone),
		TEST(test_wrong_name_wrong_password_and_disabled_look_the_same),
		TEST(test_guessing_has_to_wait_and_says_how_long),
		TEST(test_a_flood_of_guesses_does_not_flood_the_audit_log),
		TEST(test_denials_are_bounded_and_all_are_counted),
		TEST(test_without_memory_or_with_a_full_queue_nobody_is_wrong),
		TEST(test_who_was_changed_while_the_password_was_checked_is_not_let_in),
		TEST(test_a_login_that_cannot_be_written_down_is_none),
		TEST(test_a_one_time_password_is_changed_and_is_over),
		TEST(test_a_password_is_changed_only_by_who_knows_the_old_one),
		TEST(test_users_are_made_listed_changed_and_removed),
		TEST(test_a_forgotten_password_is_replaced_for_one_login),
		TEST(test_a_reset_does_not_undo_what_was_changed_meanwhile),
		TEST(test_there_is_always_somebody_who_can_administer),
		TEST(test_what_is_no_user_is_refused),
		TEST(test_a_token_is_told_once_works_and_is_revoked),
		TEST(test_what_is_no_token_is_refused),
		TEST(test_what_was_done_is_not_denied_for_want_of_memory),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}

/* The agents' door and keys: who gets in, who is sent away, and what a key
 * allows. */
#include <setjmp.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>

#include <cmocka.h>
#include <unistd.h>

#include "base/lock_key.h"
#include "base/log.h"
#include "tc/door/agents/agents.h"
#include "tc/door/agents/limits.h"
#include "tc/door/auth.h"
#include "tests/fakes/desk.h"
#include "tests/fakes/flaky.h"
#include "tests/fakes/sp_client.h"

static const struct sp_key shop = { "shop", "k1", { 1, 2, 3 } };

struct fixture {
	struct door_port port;
	struct door door;
	struct auth *auth;
	struct desk *desk;
	struct sp_client c;
	char dir[40];
	struct buf address;
	uint64_t now_ms, wall_ms;
	unsigned ups, gones, requests;
	bool own_only; /* of the last request */
	uint64_t next_key;
};

static int take_event(void *ctx, struct event *ev)
{
	struct fixture *f = ctx;

	f->ups += ev->type == EV_PEER_UP;
	f->gones += ev->type == EV_PEER_GONE;
	f->requests += ev->type == EV_REQUEST;
	f->own_only = ev->type == EV_REQUEST && ev->request.own_only;
	return OK;
}

static uint64_t clock_now(void *ctx)
{
	return ((struct fixture *)ctx)->now_ms;
}

static uint64_t wall_now(void *ctx)
{
	return ((struct fixture *)ctx)->wall_ms;
}

static const struct core *the_core(void *ctx)
{
	return ((struct fixture *)ctx)->desk->core;
}

static void pump(struct fixture *f)
{
	for (int i = 0; i < 3; i++) {
		while (f->door.process(f->door.self, f->now_ms))
			;
		f->door.flush(f->door.self);
	}
}

static void open_door(struct fixture *f, bool required)
{
	const char *address = buf_text(&f->address);
	struct agents_config config;
	struct buf error;

	agents_config_default(&config);
	config.addresses = &address;
	config.n_addresses = 1;
	config.auth_required = required;
	buf_init(&error, &mem_heap);
	if (agents_open(&f->door, &mem_heap, &config, &f->port, &error) != OK)
		fail_msg("%s", buf_text(&error));
	buf_fini(&error);
}

static int set_up(void **state)
{
	struct fixture *f = mem_alloc(&mem_heap, sizeof *f);
	struct core_config core = desk_config();
	struct auth_config config;

	log_set_level(LOG_LEVEL_OFF);
	assert_int_equal(secret_init(), OK);
	f->now_ms = 1000;
	f->wall_ms = 1000000;
	f->desk = desk_new(&core, true);
	auth_config_default(&config);
	assert_int_equal(
		auth_new(&f->auth, &mem_heap, &config, &entropy_system), OK);
	f->port = (struct door_port){ .ctx = f,
				      .event = take_event,
				      .now_ms = clock_now,
				      .wall_ms = wall_now,
				      .core = the_core,
				      .auth = f->auth,
				      .coordinator = BYTES("h:1") };
	memcpy(f->dir, "/tmp/treaty-agents-auth-XXXXXX", 31);
	assert_non_null(mkdtemp(f->dir));
	buf_init(&f->address, &mem_heap);
	buf_printf(&f->address, "ipc://%s/s", f->dir);
	sp_client_init(&f->c);
	open_door(f, false);
	*state = f;
	return 0;
}

static int tear_down(void **state)
{
	struct fixture *f = *state;

	sp_client_fini(&f->c);
	f->door.close(f->door.self);
	auth_free(f->auth);
	desk_free(f->desk);
	(void)rmdir(f->dir);
	buf_fini(&f->address);
	mem_free(&mem_heap, f);
	return 0;
}

static uint64_t put_key(struct fixture *f, const struct sp_key *key,
			const char *rule, bool own_only, uint64_t expires)
{
	struct app_key_record r = {
		.application = bytes_of(key->application),
		.key_id = bytes_of(key->id),
		.secret = { key->secret, SECRET_LEN },
		.own_only = own_only,
		.expires_wall_ms = expires,
	};
	struct buf b;

	if (rule)
		r.rules[r.n_rules++] = bytes_of(rule);
	buf_init(&b, &mem_heap);
	app_key_record_put(&b, &r);
	assert_int_equal(
		book_put(f->auth->book, BOOK_KEY, ++f->next_key, buf_bytes(&b)),
		OK);
	buf_fini(&b);
	return f->next_key;
}

/* ---- talking ---- */

static struct msg hear(struct fixture *f)
{
	struct msg m;

	pump(f);
	assert_int_equal(sp_recv(&f->c, &m, PATIENCE_MS), OK);
	return m;
}

static void say(struct fixture *f, const struct msg *m)
{
	assert_int_equal(sp_send(&f->c, m), OK);
	pump(f);
}

static void connect_anew(struct fixture *f)
{
	sp_disconnect(&f->c);
	assert_int_equal(sp_connect(&f->c, buf_text(&f->address)), OK);
}

/* Hello as `key` says; the challenge's answer stays to be sent. */
static struct msg challenged(struct fixture *f, const struct sp_key *key)
{
	struct msg m = { .type = MSG_HELLO,
			 .id = 1,
			 .application = bytes_of(key->application),
			 .instance = BYTES("i1"),
			 .signs = true };

	say(f, &m);
	m = hear(f);
	assert_int_equal(m.type, MSG_CHALLENGE);
	assert_int_equal(m.id, 1);
	assert_int_equal(m.nonce.len, HELLO_NONCE_LEN);
	assert_true(bytes_equal(m.coordinator, BYTES("h:1")));
	return m;
}

static void assert_bye(struct fixture *f, const char *part)
{
	struct msg m = hear(f);

	assert_int_equal(m.type, MSG_BYE);
	assert_int_equal(m.err, -E_DENIED);
	if (!memmem(m.text.data, m.text.len, part, strlen(part)))
		fail_msg("\"%.*s\" does not say \"%s\"", (int)m.text.len,
			 (const char *)m.text.data, part);
}

static void join(struct fixture *f, const struct sp_key *key,
		 const char *resource)
{
	uint8_t theirs[HELLO_MAC_LEN];
	struct msg m = challenged(f, key), hello;

	sp_sign(&f->c, key, "i1", resource, &m, &hello, theirs);
	say(f, &hello);
	m = hear(f);
	assert_int_equal(m.type, MSG_WELCOME);
	assert_true(hello_equal(theirs, m.signature));
}

/* ---- the hello ---- */

static void test_who_signs_well_is_welcomed_with_a_signature(void **state)
{
	struct fixture *f = *state;

	(void)put_key(f, &shop, NULL, false, 0);
	connect_anew(f);
	join(f, &shop, "db1");
	assert_int_equal(f->ups, 1);
	join(f, &shop, "db2"); /* other resources: signed again */
	assert_int_equal(f->ups, 2);
	connect_anew(f);
	join(f, &shop, NULL);
}

static void test_a_wrong_key_is_not_told_from_an_unknown_one(void **state)
{
	static const struct sp_key wrong = { "shop", "k1", { 9 } },
				   unknown = { "shop", "k2", { 1, 2, 3 } },
				   other = { "pay", "k1", { 1, 2, 3 } };
	const struct sp_key *const keys[] = { &wrong, &unknown, &other };
	struct fixture *f = *state;

	(void)put_key(f, &shop, NULL, false, 0);
	for (size_t i = 0; i < ARRAY_LEN(keys); i++) {
		uint8_t theirs[HELLO_MAC_LEN];
		struct msg m, hello;

		connect_anew(f);
		m = challenged(f, keys[i]);
		sp_sign(&f->c, keys[i], "i1", NULL, &m, &hello, theirs);
		say(f, &hello);
		assert_bye(f, "not signed with a key of this application");
	}
	assert_int_equal(f->ups, 0);
}

/* Every field that is signed is looked at. */
static void test_a_hello_that_was_changed_on_its_way_is_refused(void **state)
{
	struct fixture *f = *state;
	const struct bytes more[] = { BYTES("db1"), BYTES("db2") };

	(void)put_key(f, &shop, NULL, false, 0);
	for (int i = 0; i < 4; i++) {
		uint8_t theirs[HELLO_MAC_LEN], other[HELLO_NONCE_LEN] = { 5 };
		struct msg m, hello;

		connect_anew(f);
		m = challenged(f, &shop);
		sp_sign(&f->c, &shop, "i1", "db1", &m, &hello, theirs);
		if (i == 0)
			hello.instance = BYTES("i2");
		else if (i == 1)
			hello.nonce = (struct bytes){ other, sizeof other };
		else if (i == 2)
			hello.list = more, hello.n_list = 2;
		else
			hello.nonce.len--;
		say(f, &hello);
		assert_bye(f, i == 3 ? "32 bytes" : "not signed");
	}
	assert_int_equal(f->ups, 0);
}

static void test_a_recorded_hello_cannot_be_played_again(void **state)
{
	struct fixture *f = *state;
	uint8_t theirs[HELLO_MAC_LEN];
	struct msg m, hello;
	struct arena arena;
	struct buf b;

	arena_init(&arena, &mem_heap, 0);
	(void)put_key(f, &shop, NULL, false, 0);
	connect_anew(f);
	m = challenged(f, &shop);
	sp_sign(&f->c, &shop, "i1", NULL, &m, &hello, theirs);
	buf_init(&b, &arena.as_mem);
	assert_int_equal(msg_encode(&b, &hello), OK);
	assert_int_equal(msg_decode(&hello, &arena.as_mem, buf_bytes(&b)), OK);
	say(f, &hello);
	assert_int_equal(hear(f).type, MSG_WELCOME);
	/* at once, on the same connection: the nonce is used up */
	say(f, &hello);
	assert_bye(f, "answers no challenge");
	/* on another one, without and with a challenge */
	connect_anew(f);
	say(f, &hello);
	assert_bye(f, "answers no challenge");
	connect_anew(f);
	(void)challenged(f, &shop);
	say(f, &hello);
	assert_bye(f, "not signed with a key");
	assert_int_equal(f->ups, 1);
	arena_fini(&arena);
}

static void test_an_answer_that_comes_late_is_refused(void **state)
{
	struct fixture *f = *state;
	struct agent_id id = { .mem = &mem_heap };
	struct arena arena;
	struct agent_hello at = { .auth = f->auth,
				  .coordinator = BYTES("h:1"),
				  .keep_ms = 100,
				  .now_ms = 5,
				  .arena = &arena };
	struct msg m = { .type = MSG_HELLO, .signs = true };
	struct bytes signature;
	const char *why;

	arena_init(&arena, &mem_heap, 0);
	assert_int_equal(agent_id_hello(&id, &at, &m, &signature, &why),
			 E_AGAIN);
	m.signature = BYTES("x");
	at.now_ms = 105;
	assert_int_equal(agent_id_hello(&id, &at, &m, &signature, &why),
			 E_DENIED);
	assert_non_null(strstr(why, "too late"));
	agent_id_fini(&id);
	arena_fini(&arena);
}

static void test_without_a_key_one_may_come_if_it_is_optional(void **state)
{
	struct fixture *f = *state;
	struct msg m = { .type = MSG_HELLO,
			 .id = 1,
			 .application = BYTES("old"),
			 .instance = BYTES("i1") };
	const struct msg hello = m;

	connect_anew(f);
	say(f, &m);
	m = hear(f);
	assert_int_equal(m.type, MSG_WELCOME);
	assert_int_equal(m.signature.len, 0);
	/* but not after any application has a key */
	(void)put_key(f, &shop, NULL, false, 0);
	connect_anew(f);
	say(f, &hello);
	assert_bye(f, "every program needs one");
	/* but not under the name of an application that has one */
	connect_anew(f);
	m = (struct msg){ .type = MSG_HELLO,
			  .id = 1,
			  .application = BYTES("shop"),
			  .instance = BYTES("i1") };
	say(f, &m);
	assert_bye(f, "must sign");
	/* nor on a connection that was signed */
	connect_anew(f);
	join(f, &shop, NULL);
	m.application = BYTES("old");
	say(f, &m);
	assert_bye(f, "was signed");
}

static void test_if_it_is_required_nobody_comes_without(void **state)
{
	struct fixture *f = *state;
	const struct msg m = { .type = MSG_HELLO,
			       .id = 1,
			       .application = BYTES("old"),
			       .instance = BYTES("i1") };

	f->door.close(f->door.self);
	open_door(f, true);
	(void)put_key(f, &shop, NULL, false, 0);
	connect_anew(f);
	say(f, &m);
	assert_bye(f, "agents_auth is required");
	connect_anew(f);
	join(f, &shop, NULL);
	assert_int_equal(f->ups, 1);
}

static void test_a_signed_connection_stays_its_applications(void **state)
{
	static const struct sp_key pay = { "pay", "p1", { 7 } };
	struct fixture *f = *state;
	uint8_t theirs[HELLO_MAC_LEN];
	struct msg m, hello;

	(void)put_key(f, &shop, NULL, false, 0);
	(void)put_key(f, &pay, NULL, false, 0);
	connect_anew(f);
	join(f, &shop, NULL);
	m = challenged(f, &pay);
	sp_sign(&f->c, &pay, "i1", NULL, &m, &hello, theirs);
	say(f, &hello);
	assert_bye(f, "another application's");
}

/* ---- when a key goes ---- */

static void test_a_key_that_is_dropped_ends_its_connections_at_once(
	void **state)
{
	static const struct sp_key second = { "shop", "k2", { 8 } };
	struct fixture *f = *state;
	struct sp_client other;
	uint64_t id = put_key(f, &shop, NULL, false, 0);
	struct msg m = { .type = MSG_PING, .id = 5 };

	(void)put_key(f, &second, NULL, false, 0);
	connect_anew(f);
	join(f, &second, NULL);
	other = f->c; /* the one with the new key stays */
	sp_client_init(&f->c);
	connect_anew(f);
	join(f, &shop, NULL);
	assert_int_equal(book_drop(f->auth->book, BOOK_KEY, id), OK);
	f->door.flush(f->door.self); /* nothing came from it */
	assert_bye(f, "revoked");
	assert_int_equal(f->gones, 1);
	sp_client_fini(&f->c);
	f->c = other;
	say(f, &m);
	assert_int_equal(hear(f).type, MSG_PONG);
}

static void test_a_key_with_the_same_name_is_another_one(void **state)
{
	struct fixture *f = *state;
	uint64_t id = put_key(f, &shop, NULL, false, 0);

	connect_anew(f);
	join(f, &shop, NULL);
	assert_int_equal(book_drop(f->auth->book, BOOK_KEY, id), OK);
	(void)put_key(f, &shop, NULL, false, 0);
	pump(f);
	assert_bye(f, "revoked");
}

static void test_a_key_expires(void **state)
{
	struct fixture *f = *state;
	struct msg m = { .type = MSG_BEGIN, .id = 5 };
	uint8_t theirs[HELLO_MAC_LEN];
	struct msg hello;

	(void)put_key(f, &shop, NULL, false, f->wall_ms + 10);
	connect_anew(f);
	join(f, &shop, NULL);
	f->wall_ms += 10;
	say(f, &m);
	assert_bye(f, "expired");
	assert_int_equal(f->requests, 0);
	connect_anew(f);
	m = challenged(f, &shop);
	sp_sign(&f->c, &shop, "i1", NULL, &m, &hello, theirs);
	say(f, &hello);
	assert_bye(f, "not signed");
}

/* ---- limits ---- */

static void test_resources_that_are_not_allowed_cannot_be_offered(void **state)
{
	struct fixture *f = *state;
	uint8_t theirs[HELLO_MAC_LEN];
	struct msg m, hello;

	(void)put_key(f, &shop, "db1", false, 0);
	connect_anew(f);
	join(f, &shop, "db1");
	connect_anew(f);
	m = challenged(f, &shop);
	sp_sign(&f->c, &shop, "i1", "db10", &m, &hello, theirs);
	say(f, &hello);
	assert_bye(f, "the resource db10");
}

static void test_a_denied_request_is_answered_and_harms_nothing(void **state)
{
	struct fixture *f = *state;
	struct msg m = { .type = MSG_REGISTER,
			 .id = 7,
			 .xid = BYTES("h:1:1"),
			 .resource = BYTES("db2") };

	(void)put_key(f, &shop, "db1", false, 0);
	connect_anew(f);
	join(f, &shop, "db1");
	say(f, &m);
	m = hear(f);
	assert_int_equal(m.type, MSG_REPLY);
	assert_int_equal(m.id, 7);
	assert_int_equal(m.err, -E_DENIED);
	assert_non_null(memmem(m.text.data, m.text.len, "db2", 3));
	assert_int_equal(f->requests, 0);
	m = (struct msg){ .type = MSG_REGISTER,
			  .id = 8,
			  .xid = BYTES("h:1:1"),
			  .resource = BYTES("db1") };
	say(f, &m);
	assert_int_equal(f->requests, 1);
}

static struct app_key_record limited(const char *rule, bool own_only)
{
	struct app_key_record r = { .application = BYTES("shop"),
				    .key_id = BYTES("k1"),
				    .own_only = own_only };

	if (rule)
		r.rules[r.n_rules++] = bytes_of(rule);
	return r;
}

static int ask(struct fixture *f, const struct app_key_record *key,
	       struct request rq)
{
	struct buf why;
	int rc;

	buf_init(&why, &mem_heap);
	rc = agents_limits_request(key, f->desk->core, &rq, &why);
	assert_true(rc == OK || (rc == E_DENIED && why.len > 0));
	buf_fini(&why);
	return rc;
}

#define ALLOWED(...)                                                           \
	assert_int_equal(ask(f, &key, (struct request){ __VA_ARGS__ }), OK)
#define DENIED(...)                                                            \
	assert_int_equal(ask(f, &key, (struct request){ __VA_ARGS__ }),        \
			 E_DENIED)

static void test_rules_about_resources_hold_for_every_request(void **state)
{
	struct fixture *f = *state;
	const struct app_key_record key = limited("db1*", false);
	struct bytes good, bad, junk = BYTES("junk");
	struct buf b[2];

	buf_init(&b[0], &mem_heap);
	buf_init(&b[1], &mem_heap);
	lock_key_begin(&b[0], BYTES("db1"), BYTES("t"));
	lock_key_begin(&b[1], BYTES("db2"), BYTES("t"));
	lock_key_value(&b[0], BYTES("1"));
	lock_key_value(&b[1], BYTES("1"));
	good = buf_bytes(&b[0]);
	bad = buf_bytes(&b[1]);
	ALLOWED(.type = RQ_REGISTER, .resource = BYTES("db1"));
	ALLOWED(.type = RQ_REGISTER, .resource = BYTES("db10"));
	DENIED(.type = RQ_REGISTER, .resource = BYTES("db"));
	DENIED(.type = RQ_REGISTER, .resource = BYTES("db1"), .topic = true);
	ALLOWED(.type = RQ_REGISTER, .resource = BYTES("db1"),
		.lock_keys = &good, .n_lock_keys = 1);
	DENIED(.type = RQ_REGISTER, .resource = BYTES("db1"), .lock_keys = &bad,
	       .n_lock_keys = 1);
	DENIED(.type = RQ_LOCK_CHECK, .lock_keys = &bad, .n_lock_keys = 1);
	DENIED(.type = RQ_LOCK_CHECK, .lock_keys = &junk, .n_lock_keys = 1);
	DENIED(.type = RQ_LOCK_CHECK, .resource = BYTES("db2"));
	ALLOWED(.type = RQ_LOCK_CHECK, .lock_keys = &good, .n_lock_keys = 1);
	ALLOWED(.type = RQ_BEGIN, .check = BYTES("db1"));
	DENIED(.type = RQ_BEGIN, .check = BYTES("msg:a"));
	ALLOWED(.type = RQ_BEGIN);
	DENIED(.type = RQ_SUBSCRIBE, .resource = BYTES("http://x:1"));
	ALLOWED(.type = RQ_SUBSCRIBE, .resource = BYTES("db1"));
	DENIED(.type = RQ_MACHINE_PUT, .text = BYTES("{}"));
	DENIED(.type = RQ_MACHINE_DROP, .name = BYTES("m"));
	DENIED(.type = RQ_SAGA_START, .text = BYTES("{}"));
	ALLOWED(.type = RQ_REGISTER, .mode = MODE_MSG,
		.resource = BYTES("sagas:start"),
		.application_data = BYTES("{\"machine\":\"trip\"}"));
	DENIED(.type = RQ_REGISTER, .mode = MODE_MSG,
	       .resource = BYTES("sagas:start"),
	       .application_data = BYTES("{\"definition\":{}}"));
	ALLOWED(.type = RQ_SAGA_START, .name = BYTES("m"));
	ALLOWED(.type = RQ_COMMIT, .xid = BYTES("h:1:1"));
	ALLOWED(.type = RQ_STATUS, .xid = BYTES("h:1:1"));
	buf_fini(&b[0]);
	buf_fini(&b[1]);
}

/* Else a report of "failed" would free the rows of other databases. */
static void test_only_branches_on_its_resources_are_reported(void **state)
{
	struct fixture *f = *state;
	const struct app_key_record key = limited("db1", false);
	uint64_t good, bad;
	struct bytes xid;

	desk_peer(f->desk, 1, "pay", "p-1", "db1");
	xid = desk_reply(f->desk,
			 desk_ask(f->desk, (struct request){ .type = RQ_BEGIN,
							     .peer = 1 }))
		      ->xid;
	good = desk_register(f->desk, xid, 1, MODE_AT, "db1", "");
	bad = desk_register(f->desk, xid, 1, MODE_AT, "db2", "");
	ALLOWED(.type = RQ_REPORT, .xid = xid, .branch = good);
	DENIED(.type = RQ_REPORT, .xid = xid, .branch = bad);
	ALLOWED(.type = RQ_REPORT, .xid = xid, .branch = bad + 1);
}

static void test_a_topic_is_a_resource_with_a_prefix(void **state)
{
	struct fixture *f = *state;
	const struct app_key_record key = limited("topic:news", false);

	ALLOWED(.type = RQ_REGISTER, .resource = BYTES("news"), .topic = true);
	DENIED(.type = RQ_REGISTER, .resource = BYTES("old"), .topic = true);
	DENIED(.type = RQ_REGISTER, .resource = BYTES("news"));
}

static void test_another_ones_subscriber_is_left_alone(void **state)
{
	struct fixture *f = *state;
	const struct app_key_record key = limited("msg:mine", false);

	desk_peer(f->desk, 1, "a", "a-1", "msg:theirs");
	(void)desk_ask(f->desk,
		       (struct request){ .type = RQ_SUBSCRIBE,
					 .peer = 1,
					 .name = BYTES("news"),
					 .subscriber = BYTES("s"),
					 .resource = BYTES("msg:theirs") });
	DENIED(.type = RQ_SUBSCRIBE, .name = BYTES("news"),
	       .subscriber = BYTES("s"), .resource = BYTES("msg:mine"));
	DENIED(.type = RQ_UNSUBSCRIBE, .name = BYTES("news"),
	       .subscriber = BYTES("s"));
	ALLOWED(.type = RQ_SUBSCRIBE, .name = BYTES("news"),
		.subscriber = BYTES("t"), .resource = BYTES("msg:mine"));
	ALLOWED(.type = RQ_UNSUBSCRIBE, .name = BYTES("news"),
		.subscriber = BYTES("t"));
}

static void test_own_transactions_are_those_that_one_began(void **state)
{
	char answer[200];
	struct fixture *f = *state;
	const struct app_key_record key = limited(NULL, true);
	struct request begin = { .type = RQ_BEGIN, .peer = 2 };
	struct bytes theirs, mine;
	uint64_t b_theirs, b_mine, b_saga;

	desk_peer(f->desk, 1, "pay", "p-1", "r1");
	desk_peer(f->desk, 2, "shop", "s-1", "r2");
	begin.peer = 1;
	theirs = desk_reply(f->desk, desk_ask(f->desk, begin))->xid;
	begin.peer = 2;
	mine = desk_reply(f->desk, desk_ask(f->desk, begin))->xid;
	b_theirs = desk_register(f->desk, mine, 1, MODE_TCC, "r1", "");
	b_mine = desk_register(f->desk, theirs, 2, MODE_TCC, "r2", "");
	b_saga = desk_register(f->desk, mine, 2, MODE_SAGA, "r2", "");
	ALLOWED(.type = RQ_COMMIT, .xid = mine);
	ALLOWED(.type = RQ_ROLLBACK, .xid = mine);
	DENIED(.type = RQ_COMMIT, .xid = theirs);
	DENIED(.type = RQ_ROLLBACK, .xid = theirs);
	DENIED(.type = RQ_SAGA_MOVE, .xid = theirs);
	DENIED(.type = RQ_SAGA_SHOW, .xid = theirs);
	(void)snprintf(answer, sizeof answer,
		       "{\"xid\":\"%.*s\",\"step\":\"a\"}", (int)theirs.len,
		       (const char *)theirs.data);
	DENIED(.type = RQ_REGISTER, .xid = mine, .mode = MODE_MSG,
	       .resource = BYTES("sagas:complete"),
	       .application_data = bytes_of(answer));
	ALLOWED(.type = RQ_STATUS, .xid = theirs);
	ALLOWED(.type = RQ_REGISTER, .xid = theirs);
	DENIED(.type = RQ_REGISTER, .xid = theirs, .application = BYTES("pay"));
	ALLOWED(.type = RQ_REGISTER, .application = BYTES("shop"));
	ALLOWED(.type = RQ_REPORT, .xid = theirs, .branch = b_mine);
	DENIED(.type = RQ_REPORT, .xid = mine, .branch = b_theirs);
	ALLOWED(.type = RQ_REPORT, .xid = mine, .branch = b_saga);
	ALLOWED(.type = RQ_COMMIT, .xid = BYTES("tc:1:999999"));
	DENIED(.type = RQ_MACHINE_PUT);
}

/* What only the core can tell is left to it. */
static void test_the_core_hears_that_only_own_ones_are_allowed(void **state)
{
	const struct msg m = { .type = MSG_SAGA_START,
			       .id = 7,
			       .name = BYTES("trip"),
			       .business_key = BYTES("k") };
	struct fixture *f = *state;

	for (int own = 0; own < 2; own++) {
		uint64_t id = put_key(f, &shop, NULL, own != 0, 0);

		connect_anew(f);
		join(f, &shop, NULL);
		say(f, &m);
		assert_int_equal(f->requests, own + 1);
		assert_int_equal(f->own_only, own);
		assert_int_equal(book_drop(f->auth->book, BOOK_KEY, id), OK);
	}
}

/* ---- memory ---- */

static void test_without_memory_nobody_is_let_in(void **state)
{
	struct fixture *f = *state;
	int n = 0;

	(void)put_key(f, &shop, NULL, false, 0);
	for (int rc = E_NOMEM; rc == E_NOMEM; n++) {
		struct flaky flaky;
		struct arena arena;
		struct agent_id id = { .mem = &flaky.mem };
		struct agent_hello at = { .auth = f->auth,
					  .coordinator = BYTES("h:1"),
					  .keep_ms = 100,
					  .arena = &arena };
		struct msg m = { .type = MSG_HELLO, .signs = true }, hello;
		uint8_t theirs[HELLO_MAC_LEN], nonce[HELLO_NONCE_LEN];
		struct bytes signature;
		const char *why = "";

		flaky_init(&flaky, n);
		arena_init(&arena, &flaky.mem, 0);
		assert_int_equal(agent_id_hello(&id, &at, &m, &signature, &why),
				 E_AGAIN);
		memcpy(nonce, id.challenge.nonce, sizeof nonce);
		m = (struct msg){ .type = MSG_CHALLENGE,
				  .coordinator = BYTES("h:1"),
				  .nonce = { nonce, sizeof nonce } };
		sp_sign(&f->c, &shop, "i1", NULL, &m, &hello, theirs);
		rc = agent_id_hello(&id, &at, &hello, &signature, &why);
		assert_true(rc == OK || rc == E_NOMEM);
		assert_int_equal(id.is_signed, rc == OK);
		assert_int_equal(agent_id_key(&id, f->auth, 0) != NULL,
				 rc == OK);
		if (rc == OK)
			assert_true(hello_equal(theirs, signature));
		agent_id_fini(&id);
		arena_fini(&arena);
		assert_int_equal(flaky.live, 0);
	}
	assert_true(n > 2);
}

#define T(test) cmocka_unit_test_setup_teardown(test, set_up, tear_down)

int main(void)
{
	const struct CMUnitTest tests[] = {
		T(test_who_signs_well_is_welcomed_with_a_signature),
		T(test_a_wrong_key_is_not_told_from_an_unknown_one),
		T(test_a_hello_that_was_changed_on_its_way_is_refused),
		T(test_a_recorded_hello_cannot_be_played_again),
		T(test_an_answer_that_comes_late_is_refused),
		T(test_without_a_key_one_may_come_if_it_is_optional),
		T(test_if_it_is_required_nobody_comes_without),
		T(test_a_signed_connection_stays_its_applications),
		T(test_a_key_that_is_dropped_ends_its_connections_at_once),
		T(test_a_key_with_the_same_name_is_another_one),
		T(test_a_key_expires),
		T(test_resources_that_are_not_allowed_cannot_be_offered),
		T(test_a_denied_request_is_answered_and_harms_nothing),
		T(test_rules_about_resources_hold_for_every_request),
		T(test_only_branches_on_its_resources_are_reported),
		T(test_a_topic_is_a_resource_with_a_prefix),
		T(test_another_ones_subscriber_is_left_alone),
		T(test_own_transactions_are_those_that_one_began),
		T(test_the_core_hears_that_only_own_ones_are_allowed),
		T(test_without_memory_nobody_is_let_in),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}

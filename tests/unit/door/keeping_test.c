/* Users, tokens and keys: what is kept outlives the process with its audit
 * line, what is refused leaves nothing. */
#include <setjmp.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>

#include <cmocka.h>

#include <unistd.h>

#include "tc/core/core_view.h"
#include "tc/door/keeping.h"
#include "tc/host/loop.h"
#include "tests/fakes/flaky.h"
#include "tests/fakes/store_memory.h"

struct fixture {
	char dir[64];
	char path[96];
	struct config *config;
	struct auth *auth;
	struct loop *loop;
	struct door_port *port;
	struct store *store; /* the loop's */
	struct flaky flaky;  /* the book's memory */
	int ended;           /* how the loop did */
};

static void start_with(struct fixture *f, struct store *store)
{
	struct auth_config config;
	struct core_config core;
	struct buf error;

	auth_config_default(&config);
	core_config_default(&core);
	core.coordinator = BYTES("tc:1");
	core.seed = 1;
	f->store = store;
	assert_int_equal(
		auth_new(&f->auth, &f->flaky.mem, &config, &entropy_system),
		OK);
	assert_int_equal(loop_new(&f->loop, &mem_heap, f->config), OK);
	f->port = loop_port(f->loop);
	f->port->auth = f->auth;
	buf_init(&error, &mem_heap);
	if (loop_load(f->loop, store, &core, 0, &error) != OK)
		fail_msg("%s", buf_text(&error));
	buf_fini(&error);
}

static void start(struct fixture *f)
{
	struct store_sqlite_options options;
	struct store *store;

	store_sqlite_defaults(&options);
	options.path = f->path;
	assert_int_equal(store_sqlite_new(&store, &mem_heap, &options), OK);
	start_with(f, store);
}

/* What was kept goes into the store at once, as when a process ends. */
static void store_now(struct fixture *f)
{
	struct buf why;

	buf_init(&why, &mem_heap);
	loop_drain(f->loop);
	loop_drain(f->loop);
	f->ended = loop_run(f->loop, &why);
	buf_fini(&why);
}

static void stop(struct fixture *f)
{
	if (f->store)
		store_now(f);
	f->store = NULL;
	loop_free(f->loop);
	auth_free(f->auth);
	f->loop = NULL;
	f->auth = NULL;
	assert_int_equal(f->flaky.live, 0);
}

static int set_up(void **state)
{
	struct fixture *f = mem_alloc(&mem_heap, sizeof *f);

	assert_non_null(f);
	memcpy(f->dir, "/tmp/treaty-keeping-XXXXXX", 27);
	assert_non_null(mkdtemp(f->dir));
	(void)snprintf(f->path, sizeof f->path, "%s/treaty.db", f->dir);
	log_set_level(LOG_LEVEL_OFF);
	flaky_init(&f->flaky, -1);
	assert_int_equal(secret_init(), OK);
	assert_int_equal(config_new(&f->config, &mem_heap), OK);
	*state = f;
	return 0;
}

static int tear_down(void **state)
{
	static const char *const names[] = { "", "-wal" };
	struct fixture *f = *state;
	char path[128];

	stop(f);
	config_free(f->config);
	for (size_t i = 0; i < ARRAY_LEN(names); i++) {
		(void)snprintf(path, sizeof path, "%s%s", f->path, names[i]);
		(void)unlink(path);
	}
	(void)rmdir(f->dir);
	mem_free(&mem_heap, f);
	return 0;
}

/* ---- bodies ---- */

static struct buf user_body(const char *name, enum role role)
{
	struct user_record r = { .name = bytes_of(name),
				 .role = role,
				 .password = BYTES("$argon2id$x"),
				 .created_wall_ms = 1 };
	struct buf b;

	buf_init(&b, &mem_heap);
	user_record_put(&b, &r);
	assert_int_equal(buf_error(&b), OK);
	return b;
}

static int put_user(struct fixture *f, uint64_t id, const char *name,
		    enum role role, uint64_t *id_out)
{
	struct audit audit = { .actor = BYTES("local"),
			       .action = BYTES("user_add"),
			       .reason = bytes_of(name) };
	struct buf body = user_body(name, role);
	int rc = keep_entry(f->port, BOOK_USER, id, buf_bytes(&body), &audit,
			    id_out);

	buf_fini(&body);
	return rc;
}

static int put_token(struct fixture *f, uint8_t first, uint64_t *id)
{
	static const struct audit audit = { .action = { (const uint8_t *)"t",
							1 } };
	uint8_t hash[SECRET_LEN] = { first };
	struct api_token_record r = { .hash = { hash, SECRET_LEN },
				      .label = BYTES("ci"),
				      .scopes = SCOPE_READ };
	struct buf b;
	int rc;

	buf_init(&b, &mem_heap);
	api_token_record_put(&b, &r);
	rc = keep_entry(f->port, BOOK_TOKEN, 0, buf_bytes(&b), &audit, id);
	buf_fini(&b);
	return rc;
}

static int put_key(struct fixture *f, const char *key_id, uint64_t *id)
{
	static const struct audit audit = { .action = { (const uint8_t *)"k",
							1 } };
	uint8_t secret[SECRET_LEN] = { 7 };
	struct app_key_record r = { .application = BYTES("order"),
				    .key_id = bytes_of(key_id),
				    .secret = { secret, SECRET_LEN } };
	struct buf b;
	int rc;

	buf_init(&b, &mem_heap);
	app_key_record_put(&b, &r);
	rc = keep_entry(f->port, BOOK_KEY, 0, buf_bytes(&b), &audit, id);
	buf_fini(&b);
	return rc;
}

static bool count_audit(void *ctx, const struct audit *a)
{
	buf_printf(ctx, "%.*s %.*s;", (int)a->action.len,
		   (const char *)a->action.data, (int)a->reason.len,
		   (const char *)a->reason.data);
	assert_true(a->wall_ms > 0);
	return true;
}

#define EXPECT_AUDITS(f, text)                                                 \
	do {                                                                   \
		struct buf seen;                                               \
		store_now(f);                                                  \
		buf_init(&seen, &mem_heap);                                    \
		assert_int_equal(                                              \
			store_audits((f)->store, 0, 100, count_audit, &seen),  \
			OK);                                                   \
		assert_string_equal(buf_text(&seen), text);                    \
		buf_fini(&seen);                                               \
	} while (0)

/* ---- tests ---- */

static void test_what_was_kept_is_there_after_a_restart(void **state)
{
	struct fixture *f = *state;
	uint64_t user = 0, token = 0, key = 0;
	uint8_t hash[SECRET_LEN] = { 3 };

	start(f);
	assert_int_equal(put_user(f, 0, "alice", ROLE_ADMIN, &user), OK);
	assert_int_equal(put_token(f, 3, &token), OK);
	assert_int_equal(put_key(f, "k1", &key), OK);
	assert_int_equal(put_key(f, "k2", NULL), OK);
	stop(f);
	start(f);
	assert_int_equal(book_user(f->auth->book, BYTES("alice"))->user.role,
			 ROLE_ADMIN);
	assert_int_equal(book_token(f->auth->book, hash)->id, token);
	assert_int_equal(
		book_key(f->auth->book, BYTES("order"), BYTES("k1"))->id, key);
	EXPECT_AUDITS(f, "k ;k ;t ;user_add alice;");
	book_self_check(f->auth->book);
	/* and what is dropped is not */
	assert_int_equal(keep_drop(f->port, BOOK_KEY, key,
				   &(struct audit){ .action = BYTES("drop") }),
			 OK);
	stop(f);
	start(f);
	assert_null(book_key(f->auth->book, BYTES("order"), BYTES("k1")));
	assert_non_null(book_key(f->auth->book, BYTES("order"), BYTES("k2")));
	EXPECT_AUDITS(f, "drop ;k ;k ;t ;user_add alice;");
}

static void test_what_the_book_refuses_is_not_stored(void **state)
{
	static const struct audit audit = { .action = { (const uint8_t *)"x",
							1 } };
	struct fixture *f = *state;
	uint64_t alice = 0;

	start(f);
	assert_int_equal(put_user(f, 0, "alice", ROLE_ADMIN, &alice), OK);
	assert_int_equal(put_user(f, 0, "alice", ROLE_VIEWER, NULL),
			 E_CONFLICT);
	assert_int_equal(put_user(f, alice, "alice", ROLE_VIEWER, NULL),
			 E_STATE);
	assert_int_equal(keep_drop(f->port, BOOK_USER, alice, &audit), E_STATE);
	assert_int_equal(keep_drop(f->port, BOOK_TOKEN, 77, &audit),
			 E_NOTFOUND);
	assert_int_equal(put_key(f, "k1", NULL), OK);
	assert_int_equal(put_key(f, "k2", NULL), OK);
	assert_int_equal(put_key(f, "k3", NULL), E_LIMIT);
	EXPECT_AUDITS(f, "k ;k ;user_add alice;");
	stop(f);
	start(f);
	assert_int_equal(book_count(f->auth->book, BOOK_USER), 1);
	assert_int_equal(book_count(f->auth->book, BOOK_KEY), 2);
	assert_int_equal(book_user(f->auth->book, BYTES("alice"))->user.role,
			 ROLE_ADMIN);
}

static void test_without_memory_nothing_is_kept_and_it_can_be_tried_again(
	void **state)
{
	struct fixture *f = *state;
	int rc = E_NOMEM;

	start(f);
	for (long n = 0; rc != OK && n < 100; n++) {
		f->flaky.fail_at = f->flaky.calls + n;
		rc = put_user(f, 0, "alice", ROLE_ADMIN, NULL);
		f->flaky.fail_at = -1;
		if (rc == OK)
			break;
		assert_int_equal(rc, E_NOMEM);
		assert_int_equal(book_count(f->auth->book, BOOK_USER), 0);
		EXPECT_AUDITS(f, "");
	}
	assert_int_equal(rc, OK);
	EXPECT_AUDITS(f, "user_add alice;");
}

/* Who asked is answered when it is durable. What nobody waits for is not counted. */
static void test_a_change_counts_as_durable_when_it_is(void **state)
{
	struct effect lazy = { .type = FX_DELETE,
			       .row = { .table = ROW_TOKEN, .id = 9 } };
	struct fixture *f = *state;

	start(f);
	assert_int_equal(door_kept(f->port).all, 0);
	assert_int_equal(put_user(f, 0, "alice", ROLE_ADMIN, NULL), OK);
	assert_int_equal(put_key(f, "k1", NULL), OK);
	assert_int_equal(f->port->keep(f->port->ctx, &lazy, 1), OK);
	assert_int_equal(door_kept(f->port).all, 2);
	assert_int_equal(door_kept(f->port).durable, 0);
	store_now(f);
	assert_int_equal(door_kept(f->port).all, 2);
	assert_int_equal(door_kept(f->port).durable, 2);
}

/* Whether it is there after the next start is not known: so nobody is told. */
static void test_a_store_that_fails_ends_the_loop_and_says_closed(void **state)
{
	static const enum store_fault faults[] = { STORE_FAULT_BEFORE,
						   STORE_FAULT_AFTER };
	struct fixture *f = *state;

	for (size_t i = 0; i < ARRAY_LEN(faults); i++) {
		struct store *store;
		struct buf why;

		assert_int_equal(store_memory_new(&store, &mem_heap), OK);
		start_with(f, store);
		assert_int_equal(put_user(f, 0, "al", ROLE_ADMIN, NULL), OK);
		store_now(f);
		store_memory_fail(store, faults[i], 1);
		assert_int_equal(put_user(f, 0, "bob", ROLE_ADMIN, NULL), OK);
		store_now(f);
		assert_int_equal(door_kept(f->port).all, 2);
		assert_int_equal(door_kept(f->port).durable, 1);
		assert_int_equal(put_user(f, 0, "eve", ROLE_ADMIN, NULL),
				 E_CLOSED); /* and it isn't asked again */
		assert_int_equal(
			keep_audit(f->port,
				   &(struct audit){ .action = BYTES("x") }),
			E_CLOSED);
		buf_init(&why, &mem_heap);
		assert_int_not_equal(loop_run(f->loop, &why), OK);
		assert_non_null(strstr(buf_text(&why), "the store failed"));
		buf_fini(&why);
		stop(f);
	}
}

static bool count_topic(void *ctx, struct topic_view view)
{
	(void)view;
	++*(size_t *)ctx;
	return true;
}

static size_t topics(struct fixture *f)
{
	size_t n = 0;

	core_topics(f->port->core(f->port->ctx), count_topic, &n);
	return n;
}

static void drain_now(void *ctx)
{
	loop_drain(ctx);
	loop_drain(ctx);
}

/* A row of the core's that waits is not lost by what is kept in between. */
static void test_what_the_core_has_under_way_is_left_alone(void **state)
{
	struct event ev = { .type = EV_REQUEST };
	struct fixture *f = *state;
	struct buf why;

	start(f);
	ev.request = (struct request){ .type = RQ_SUBSCRIBE,
				       .id = 1,
				       .name = BYTES("orders"),
				       .subscriber = BYTES("stock"),
				       .resource = BYTES("msg:stock") };
	assert_int_equal(f->port->event(f->port->ctx, &ev), OK);
	assert_int_equal(put_user(f, 0, "alice", ROLE_ADMIN, NULL), OK);
	loop_set_tick(f->loop, 20, drain_now, f->loop);
	buf_init(&why, &mem_heap);
	assert_int_equal(loop_run(f->loop, &why), OK);
	buf_fini(&why);
	stop(f);
	start(f);
	assert_int_equal(topics(f), 1);
	assert_non_null(book_user(f->auth->book, BYTES("alice")));
}

static void test_a_row_that_cannot_be_read_stops_the_start(void **state)
{
	struct fixture *f = *state;
	struct effect fx = { .type = FX_PUT };

	start(f);
	fx.row = (struct row){ .table = ROW_USER,
			       .id = 1,
			       .name = BYTES("x"),
			       .body = BYTES("\377") };
	assert_int_equal(f->port->keep(f->port->ctx, &fx, 1), OK);
	stop(f);
	{
		struct store_sqlite_options options;
		struct auth_config config;
		struct core_config core;
		struct store *store;
		struct buf error;

		store_sqlite_defaults(&options);
		options.path = f->path;
		auth_config_default(&config);
		core_config_default(&core);
		core.coordinator = BYTES("tc:1");
		assert_int_equal(store_sqlite_new(&store, &mem_heap, &options),
				 OK);
		assert_int_equal(auth_new(&f->auth, &f->flaky.mem, &config,
					  &entropy_system),
				 OK);
		assert_int_equal(loop_new(&f->loop, &mem_heap, f->config), OK);
		loop_port(f->loop)->auth = f->auth;
		buf_init(&error, &mem_heap);
		assert_int_not_equal(
			loop_load(f->loop, store, &core, 0, &error), OK);
		assert_non_null(strstr(buf_text(&error), "cannot be loaded"));
		buf_fini(&error);
	}
}

int main(void)
{
	const struct CMUnitTest tests[] = {
#define TEST(f) cmocka_unit_test_setup_teardown(f, set_up, tear_down)
		TEST(test_what_was_kept_is_there_after_a_restart),
		TEST(test_what_the_book_refuses_is_not_stored),
		TEST(test_without_memory_nothing_is_kept_and_it_can_be_tried_again),
		TEST(test_a_change_counts_as_durable_when_it_is),
		TEST(test_a_store_that_fails_ends_the_loop_and_says_closed),
		TEST(test_what_the_core_has_under_way_is_left_alone),
		TEST(test_a_row_that_cannot_be_read_stops_the_start),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}

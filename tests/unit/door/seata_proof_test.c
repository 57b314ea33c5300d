/* Seata's clients prove which application they are. */
#include <setjmp.h>
#include <stdarg.h>
#include <stdlib.h>

#include <cmocka.h>

#include "base/log.h"
#include "base/wire/seata/digest.h"
#include "tc/door/keyless.h"
#include "tests/fakes/seata_world.h"

#define NOW_MS UINT64_C(1700000000000)

static struct seata_world w;
static struct auth *auth;
static uint64_t wall_ms;

static uint64_t wall_now(void *ctx)
{
	(void)ctx;
	return wall_ms;
}

static const uint8_t secret[SECRET_LEN] = { 1, 2, 3 };

static void put_key(const char *application, uint64_t id, const char *rule)
{
	struct app_key_record r = { .application = bytes_of(application),
				    .key_id = BYTES("k1"),
				    .secret = { secret, SECRET_LEN },
				    .created_by = BYTES("test") };
	struct buf body;

	if (rule)
		r.rules[r.n_rules++] = bytes_of(rule);
	buf_init(&body, &mem_heap);
	app_key_record_put(&body, &r);
	assert_int_equal(book_put(auth->book, BOOK_KEY, id, buf_bytes(&body)),
			 OK);
	buf_fini(&body);
}

static int set_up(void **state)
{
	struct core_config core = desk_config();
	struct auth_config config;

	(void)state;
	log_set_level(LOG_LEVEL_OFF);
	assert_int_equal(secret_init(), OK);
	auth_config_default(&config);
	assert_int_equal(auth_new(&auth, &mem_heap, &config, &entropy_system),
			 OK);
	wall_ms = NOW_MS;
	seata_world_open(&w, &core);
	w.port.auth = auth;
	w.port.wall_ms = wall_now;
	return 0;
}

static int tear_down(void **state)
{
	(void)state;
	seata_world_close(&w);
	auth_free(auth);
	return 0;
}

/* What a client writes that has this key and this clock. */
static void put_extra(struct buf *out, const char *key_id,
		      const uint8_t bytes[SECRET_LEN], uint64_t clock_ms)
{
	char text[100], spelled[SECRET_TEXT_LEN + 1];

	secret_text(spelled, bytes);
	(void)snprintf(text, sizeof text, "group,192.0.2.2,%llu",
		       (unsigned long long)clock_ms);
	buf_init(out, &mem_heap);
	buf_printf(out, "ak=%s\ndigest=", key_id);
	seata_digest_put(out, bytes_of(spelled), bytes_of(text), clock_ms);
	buf_printf(out,
		   "\ntimestamp=%llu\nauthVersion=V4\nvgroup=group\n"
		   "ip=192.0.2.2\n",
		   (unsigned long long)clock_ms);
}

static bool join(struct seata_client *c, uint64_t type, const char *application,
		 struct buf *extra)
{
	struct seata_msg m = { .type = type,
			       .application = bytes_of(application),
			       .group = BYTES("group"),
			       .resources = BYTES("db") };
	bool yes;

	if (type == SEATA_JOIN_TM)
		m.resources = (struct bytes){ 0 };
	if (extra)
		m.extra = buf_bytes(extra);
	assert_int_equal(seata_connect(c, w.address), OK);
	yes = seata_world_ask(&w, c, &m).m.yes == 1;
	if (extra)
		buf_fini(extra);
	return yes;
}

static void test_the_digest_is_that_of_seatas_classes(void **state)
{
	struct buf b;

	(void)state;
	buf_init(&b, &mem_heap);
	seata_digest_put(&b, BYTES("secret"),
			 BYTES("default_tx_group,192.0.2.2,1700000000000"),
			 NOW_MS);
	assert_string_equal(buf_text(&b),
			    "S8daMD32FK2NC0iYpIhxw/hCtVsW8yuIF37YX3BCTAo=");
	buf_fini(&b);
}

static void test_who_has_a_key_must_sign(void **state)
{
	static const uint8_t other[SECRET_LEN] = { 9 };
	struct buf extra;

	(void)state;
	assert_true(join(&w.tm, SEATA_JOIN_TM, "no key", NULL));
	put_key("shop", 1, NULL);
	assert_false(join(&w.tm, SEATA_JOIN_TM, "no key", NULL));
	assert_false(join(&w.rm, SEATA_JOIN_RM, "no key", NULL));
	assert_false(join(&w.tm, SEATA_JOIN_TM, "shop", NULL));
	put_extra(&extra, "k1", other, NOW_MS);
	assert_false(join(&w.tm, SEATA_JOIN_TM, "shop", &extra));
	put_extra(&extra, "k2", secret, NOW_MS);
	assert_false(join(&w.tm, SEATA_JOIN_TM, "shop", &extra));
	put_extra(&extra, "k1", secret, NOW_MS - 300001);
	assert_false(join(&w.tm, SEATA_JOIN_TM, "shop", &extra));
	put_extra(&extra, "k1", secret, NOW_MS + 300001);
	assert_false(join(&w.tm, SEATA_JOIN_TM, "shop", &extra));
	put_extra(&extra, "k1", secret, NOW_MS - 1000);
	assert_true(join(&w.tm, SEATA_JOIN_TM, "shop", &extra));
}

static int keep_nothing(void *ctx, const struct effect *effects, size_t n)
{
	(void)ctx;
	(void)effects;
	(void)n;
	return OK;
}

static void test_only_a_listed_application_joins_without_a_key(void **state)
{
	static struct keyless keyless;

	(void)state;
	put_key("shop", 1, NULL);
	w.port.keyless = &keyless;
	w.port.keep = keep_nothing;
	keyless_note_key(&w.port, BYTES("old"), true);
	assert_true(join(&w.tm, SEATA_JOIN_TM, "old", NULL));
	assert_true(join(&w.rm, SEATA_JOIN_RM, "old", NULL));
	assert_false(join(&w.tm, SEATA_JOIN_TM, "new", NULL));
	keyless_fini(&keyless);
}

static void test_branches_come_behind_the_one_that_signed(void **state)
{
	struct seata_heard h;
	struct buf extra;
	int rc;

	(void)state;
	put_key("shop", 1, NULL);
	assert_false(join(&w.rm, SEATA_JOIN_RM, "shop", NULL));
	put_extra(&extra, "k1", secret, NOW_MS);
	assert_true(join(&w.tm, SEATA_JOIN_TM, "shop", &extra));
	assert_true(join(&w.rm, SEATA_JOIN_RM, "shop", NULL));
	/* Both go with the key. */
	assert_int_equal(book_drop(auth->book, BOOK_KEY, 1), OK);
	seata_world_pump(&w);
	while ((rc = seata_hear(&w.rm, &h, PATIENCE_MS)) == OK)
		;
	assert_int_equal(rc, E_CLOSED);
	assert_int_equal(seata_hear(&w.tm, &h, PATIENCE_MS), E_CLOSED);
}

static void test_a_keys_limits_count(void **state)
{
	struct buf extra;

	(void)state;
	put_key("shop", 1, "seata:other");
	put_extra(&extra, "k1", secret, NOW_MS);
	assert_true(join(&w.tm, SEATA_JOIN_TM, "shop", &extra));
	assert_false(join(&w.rm, SEATA_JOIN_RM, "shop", NULL));
}

#define T(test) cmocka_unit_test_setup_teardown(test, set_up, tear_down)

int main(void)
{
	const struct CMUnitTest tests[] = {
		T(test_the_digest_is_that_of_seatas_classes),
		T(test_who_has_a_key_must_sign),
		T(test_only_a_listed_application_joins_without_a_key),
		T(test_branches_come_behind_the_one_that_signed),
		T(test_a_keys_limits_count),
	};

	return cmocka_run_group_tests_name("seata_proof", tests, NULL, NULL);
}

/* What one of Seata's clients may take, and that others do not suffer from it. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>

#include <cmocka.h>

#include "base/log.h"
#include "tests/fakes/seata_world.h"

#include <poll.h>

#define DB "jdbc:mysql://db/shop"

static struct seata_world w;

static void few(struct seata_config *door)
{
	static const size_t keys = 3;

	door->connections_max = 3;
	door->frame_max = 64 << 10;
	door->output_max = 64 << 10;
	door->lock_keys_max = &keys;
	door->heartbeat_ms = 100; /* as agents are told to ping */
}

static int set_up(void **state)
{
	struct core_config config = desk_config();

	(void)state;
	log_set_level(LOG_LEVEL_OFF);
	config.peers_max = 2;
	seata_world_open(&w, &config);
	w.door.close(w.door.self);
	w.configure = few;
	seata_world_door(&w);
	seata_world_join(&w, "shop", DB);
	return 0;
}

static int tear_down(void **state)
{
	(void)state;
	seata_world_close(&w);
	return 0;
}

static void assert_closed(struct seata_client *c)
{
	struct seata_heard h;
	int rc;

	seata_world_pump(&w);
	while ((rc = seata_hear(c, &h, PATIENCE_MS)) == OK)
		;
	assert_int_equal(rc, E_CLOSED);
}

/* The others are served as before. */
static struct bytes begin(char xid[64])
{
	const struct seata_msg m = { .type = SEATA_BEGIN,
				     .timeout_ms = 60000,
				     .name = BYTES("buy") };
	struct seata_heard h = seata_world_ask(&w, &w.tm, &m);

	assert_int_equal(h.m.ok, 1);
	assert_true(h.m.xid.len < 64);
	memcpy(xid, h.m.xid.data, h.m.xid.len);
	xid[h.m.xid.len] = '\0';
	return bytes_of(xid);
}

static void test_clients_and_connections_are_counted(void **state)
{
	const struct seata_msg m = { .type = SEATA_JOIN_TM,
				     .version = BYTES("2.6.0"),
				     .application = BYTES("shop") };
	struct seata_client third, fourth;
	char xid[64];

	(void)state;
	seata_client_init(&third);
	seata_client_init(&fourth);
	assert_int_equal(seata_connect(&third, w.address), OK);
	seata_world_pump(&w);
	assert_int_equal(seata_connect(&fourth, w.address), OK);
	assert_closed(&fourth);
	assert_int_equal(seata_world_ask(&w, &third, &m).m.yes, 0);
	assert_closed(&third);
	(void)begin(xid);
	seata_client_fini(&third);
	seata_client_fini(&fourth);
}

/* They ping after five seconds, whatever is configured here. */
static void test_clients_keep_their_own_time(void **state)
{
	char xid[64];

	(void)state;
	for (int i = 0; i < 5; i++) {
		desk_pass(w.desk, 2000);
		seata_world_pump(&w);
	}
	(void)begin(xid);
}

/* Looking for one among a hundred thousand would hold up everybody. */
static void test_a_client_has_so_many_resources(void **state)
{
	struct seata_msg m = { .type = SEATA_JOIN_RM,
			       .application = BYTES("shop") };
	struct buf names;
	char xid[64];

	(void)state;
	buf_init(&names, &mem_heap);
	for (int i = 0; i < 5000; i++)
		buf_printf(&names, "%d,", i);
	m.resources = buf_bytes(&names);
	assert_int_equal(seata_world_ask(&w, &w.rm, &m).m.yes, 0);
	assert_closed(&w.rm);
	(void)begin(xid);
	buf_fini(&names);
}

static void test_a_branch_has_so_many_lock_keys(void **state)
{
	char xid[64];
	struct seata_msg m = { .type = SEATA_REGISTER,
			       .xid = begin(xid),
			       .resource = BYTES(DB),
			       .lock_keys =
				       BYTES("t:1,2,3") }; /* and the table's */
	struct seata_heard h;

	(void)state;
	h = seata_world_ask(&w, &w.rm, &m);
	assert_int_equal(h.m.ok, 0);
	assert_int_equal(h.m.code, SEATA_CODE_REGISTER_FAILED);
	assert_non_null(
		memmem(h.m.text.data, h.m.text.len, "lock_keys_max", 13));
	m.lock_keys = BYTES("t:1,2");
	assert_int_equal(seata_world_ask(&w, &w.rm, &m).m.ok, 1);
}

static void test_a_message_that_is_too_long_ends_the_connection(void **state)
{
	static const uint8_t head[] = { 0xDA, 0xDA, 1, 0, 1, 0, 1, 0,
					16,   0,    1, 0, 0, 0, 0, 1 };
	char xid[64];

	(void)state;
	seata_write(&w.rm, (struct bytes){ head, sizeof head });
	assert_closed(&w.rm);
	(void)begin(xid);
}

static bool takes_more(const struct seata_client *c)
{
	struct pollfd p = { c->fd, POLLOUT, 0 };

	return poll(&p, 1, 0) == 1;
}

/* It is not read from either, so nothing piles up, and no answer is lost. */
static void test_who_does_not_listen_has_to_wait(void **state)
{
	struct seata_heard h;
	uint32_t asked = 0, heard = 0;
	char xid[64];

	(void)state;
	for (int idle = 0; idle < 10; idle++) {
		for (int n = 0; n < 100 && takes_more(&w.rm); n++) {
			seata_ping(&w.rm);
			assert_true(++asked < 1000000);
			idle = 0;
		}
		seata_world_pump(&w);
	}
	assert_true(asked > 1000);
	(void)begin(xid);
	for (; heard < asked; heard++) {
		while (seata_hear(&w.rm, &h, 0) == E_TIMEOUT)
			seata_world_pump(&w);
		assert_int_equal(h.frame.kind, SEATA_PONG);
	}
}

int main(void)
{
#define T(test) cmocka_unit_test_setup_teardown(test, set_up, tear_down)
	const struct CMUnitTest tests[] = {
		T(test_clients_and_connections_are_counted),
		T(test_clients_keep_their_own_time),
		T(test_a_client_has_so_many_resources),
		T(test_a_branch_has_so_many_lock_keys),
		T(test_a_message_that_is_too_long_ends_the_connection),
		T(test_who_does_not_listen_has_to_wait),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}

/* The event loop with a client whose next request is always ready. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>

#include <cmocka.h>

#include <sys/eventfd.h>
#include <unistd.h>

#include "base/log.h"
#include "tc/host/loop.h"
#include "tests/fakes/store_memory.h"

#define ENOUGH 100 /* requests; then another descriptor becomes readable */

struct fixture {
	struct loop *loop;
	int busy; /* the listener's descriptor, always readable */
	int other;
	unsigned asked, answered;
	unsigned served; /* the value of .asked when .other was served */
};

static bool door_process(void *self, uint64_t now_ms)
{
	struct fixture *f = self;
	const struct door_port *port = loop_port(f->loop);
	struct event ev = { .type = EV_REQUEST };

	(void)now_ms;
	ev.request.type = RQ_STATUS;
	ev.request.peer = door_peer(DOOR_AGENTS, 1);
	ev.request.id = ++f->asked;
	ev.request.xid = BYTES("tc:1:1");
	assert_int_equal(port->event(port->ctx, &ev), OK);
	if (f->asked == ENOUGH)
		assert_int_equal(eventfd_write(f->other, 1), 0);
	assert_true(f->asked < 10 * ENOUGH);
	return false;
}

static uint64_t door_deadline(const void *self)
{
	(void)self;
	return UINT64_MAX;
}

static void door_reply(void *self, const struct reply *reply)
{
	struct fixture *f = self;

	assert_int_equal(reply->id, ++f->answered);
}

static void door_rests(void *self)
{
	(void)self;
}

static void on_other(void *ctx, int fd)
{
	struct fixture *f = ctx;

	(void)fd;
	f->served = f->asked;
	loop_drain(f->loop);
	loop_drain(f->loop);
}

/* Runs until the other descriptor was served. */
static struct fixture run_loop(uint64_t busy_poll_us)
{
	struct fixture f = { .busy = eventfd(1, EFD_CLOEXEC),
			     .other = eventfd(0, EFD_CLOEXEC) };
	const struct door door = { .self = &f,
				   .number = DOOR_AGENTS,
				   .fd = f.busy,
				   .process = door_process,
				   .deadline = door_deadline,
				   .reply = door_reply,
				   .flush = door_rests,
				   .drain = door_rests,
				   .close = door_rests };
	struct core_config core;
	struct config *config;
	struct store *store;
	struct buf error;

	log_set_level(LOG_LEVEL_OFF);
	core_config_default(&core);
	core.coordinator = BYTES("tc:1");
	buf_init(&error, &mem_heap);
	assert_int_equal(config_new(&config, &mem_heap), OK);
	config->busy_poll_us = busy_poll_us;
	assert_int_equal(store_memory_new(&store, &mem_heap), OK);
	assert_int_equal(loop_new(&f.loop, &mem_heap, config), OK);
	assert_int_equal(loop_load(f.loop, store, &core, 0, &error), OK);
	assert_int_equal(loop_add(f.loop, &door), OK);
	assert_int_equal(loop_watch(f.loop, f.other, on_other, &f), OK);
	assert_int_equal(loop_run(f.loop, &error), OK);
	loop_free(f.loop);
	config_free(config);
	buf_fini(&error);
	assert_int_equal(close(f.busy) | close(f.other), 0);
	assert_int_equal(f.answered, f.asked);
	return f;
}

static void test_a_busy_client_starves_no_other_descriptor(void **state)
{
	(void)state;
	assert_int_equal(run_loop(1000).served, ENOUGH);
	assert_int_equal(run_loop(0).served, ENOUGH);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(
			test_a_busy_client_starves_no_other_descriptor),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}

#include "rm-agent/agent.h"
#include "tests/fakes/coordinator.h"

#include <setjmp.h>
#include <stdarg.h>

#include <cmocka.h>

/* A traceparent goes with what is begun, and is there in handlers. */

#define TRACE "00-4bf92f3577b34da6a3ce929d0e0e4736-"
#define ONE   TRACE "00f067aa0ba902b7-01"
#define TWO   TRACE "00f067aa0ba902b8-01"
#define THREE TRACE "00f067aa0ba902b9-00"

struct heard { /* by the coordinator, and by a handler */
	char begin[8][64];
	size_t n;
	char handler[64];
	struct treaty *t;
	int began;
};

static void keep(char *out, struct bytes b)
{
	assert_true(b.len < 64);
	if (b.len > 0)
		memcpy(out, b.data, b.len);
	out[b.len] = '\0';
}

static enum fake_verdict answer(void *ctx, const struct msg *m,
				struct msg *reply)
{
	struct heard *h = ctx;

	(void)reply;
	if (m->type == MSG_BEGIN && h->n < 8)
		keep(h->begin[h->n++], m->traceparent);
	return FAKE_DEFAULT;
}

struct rig {
	struct fake_coordinator fake;
	struct heard heard;
	struct treaty *t;
};

static void rig_start(struct rig *r)
{
	struct treaty_options o;

	*r = (struct rig){ .fake = { .answer = answer } };
	r->fake.ctx = &r->heard;
	fake_start(&r->fake);
	treaty_options_init(&o, sizeof o);
	o.address = r->fake.address;
	o.application = "order";
	o.heartbeat_ms = 300;
	o.threads = 1; /* so that handlers follow each other on it */
	assert_int_equal(treaty_open(&r->t, &o), TREATY_OK);
	r->heard.t = r->t;
}

static void rig_stop(struct rig *r)
{
	assert_int_equal(treaty_close(r->t), TREATY_OK);
	fake_stop(&r->fake);
}

static int begin(struct treaty *t, const char *traceparent)
{
	const struct treaty_begin_options o = { .size = sizeof o,
						.name = "buy",
						.traceparent = traceparent };
	struct treaty_tx *tx;
	int rc = treaty_begin_with(t, &o, &tx);

	if (rc != TREATY_OK)
		return rc;
	rc = treaty_rollback(tx, NULL);
	return rc == TREATY_OK ? treaty_release(tx) : rc;
}

static void test_what_is_begun_belongs_to_the_trace_that_is_said(void **state)
{
	struct rig r;

	(void)state;
	rig_start(&r);
	assert_null(treaty_traceparent());
	assert_int_equal(begin(r.t, NULL), TREATY_OK);
	treaty_set_traceparent(ONE);
	assert_int_equal(begin(r.t, NULL), TREATY_OK);
	assert_int_equal(begin(r.t, TWO), TREATY_OK);
	treaty_set_traceparent("nonsense"); /* counts as none */
	assert_int_equal(begin(r.t, NULL), TREATY_OK);
	treaty_set_traceparent(ONE);
	treaty_set_traceparent(NULL);
	assert_int_equal(begin(r.t, NULL), TREATY_OK);
	assert_int_equal(r.heard.n, 5);
	assert_string_equal(r.heard.begin[0], "");
	assert_string_equal(r.heard.begin[1], ONE);
	assert_string_equal(r.heard.begin[2], TWO);
	assert_string_equal(r.heard.begin[3], "");
	assert_string_equal(r.heard.begin[4], "");
	assert_null(treaty_traceparent());
	rig_stop(&r);
}

static void run(void *ctx, const struct agent_command *c,
		struct agent_result *result)
{
	struct heard *h = ctx;

	(void)c;
	keep(h->handler, bytes_of(treaty_traceparent()));
	h->began = begin(h->t, NULL);
	treaty_set_traceparent(TWO); /* and forgets to take it back */
	result->status = BRANCH_COMMITTED;
}

static void put_away(void *ctx)
{
	(void)ctx;
}

static void test_a_handler_hears_that_of_its_attempt(void **state)
{
	static const struct agent_handler handler = { .run = run,
						      .free = put_away };
	struct msg m = { .id = 501,
			 .xid = BYTES("fake:1:7"),
			 .branch = 3,
			 .mode = MODE_TCC,
			 .resource = BYTES("db"),
			 .attempt = 1,
			 .traceparent = BYTES(THREE) };
	unsigned hellos;
	struct rig r;

	(void)state;
	rig_start(&r);
	assert_true(fake_wait(&r.fake, MSG_HELLO, 1));
	hellos = fake_seen(&r.fake, MSG_HELLO);
	assert_int_equal(agent_resource_add(r.t, BYTES("db"), MODE_TCC,
					    &handler, &r.heard),
			 OK);
	assert_true(fake_wait(&r.fake, MSG_HELLO, hellos + 1));
	fake_command(&r.fake, m);
	assert_true(fake_wait(&r.fake, MSG_BRANCH_DONE, 1));
	assert_string_equal(r.heard.handler, THREE);
	assert_int_equal(r.heard.began, TREATY_OK);
	assert_string_equal(r.heard.begin[0], THREE);
	m.id++;
	m.traceparent = (struct bytes){ 0 };
	fake_command(&r.fake, m);
	assert_true(fake_wait(&r.fake, MSG_BRANCH_DONE, 2));
	assert_string_equal(r.heard.handler, "");
	assert_string_equal(r.heard.begin[1], "");
	assert_null(treaty_traceparent()); /* of this thread */
	rig_stop(&r);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(
			test_what_is_begun_belongs_to_the_trace_that_is_said),
		cmocka_unit_test(test_a_handler_hears_that_of_its_attempt),
	};

	return cmocka_run_group_tests_name("agent trace", tests, NULL, NULL);
}

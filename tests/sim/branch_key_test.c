#include "base/buf.h"
#include "tests/fakes/desk.h"

#include <setjmp.h>
#include <stdarg.h>

#include <cmocka.h>

/*
 * Enumerates pairs of registrations with one idempotency key, in every state of the first.
 * The second gets the first's branch if it names the same mode, resource and URLs.
 * Otherwise it is refused, because its participant would never be called.
 */

enum first_state { DURABLE, UNSYNCED, RELOADED, AWAITS_LOCK, FIRST_STATES };

/* All differ. The URLs are paths at the resource. */
static const struct branch_target {
	enum branch_mode mode;
	const char *resource, *commit, *rollback;
} targets[] = {
	{ MODE_TCC, "http://a:1", "/x", "/y" },
	{ MODE_TCC, "http://a:1", "/y", "/x" },
	{ MODE_TCC, "http://a:1", "/x?n=2", "/y" },
	{ MODE_TCC, "http://a:1", "/x", "/Y" },
	{ MODE_TCC, "http://a:2", "/x", "/y" },
	{ MODE_XA, "http://a:1", "/x", "/y" },
	{ MODE_XA, "http://a:1", "/x", "/x" },
	{ MODE_SAGA, "http://a:1", NULL, "/x" },
	{ MODE_SAGA, "http://a:1", NULL, "/y" },
	{ MODE_MSG, "http://a:1", "/x", NULL },
	{ MODE_MSG, "http://a:1", "/y", NULL },
	{ MODE_AT, "db", NULL, NULL },
	{ MODE_AT, "db2", NULL, NULL },
	{ MODE_XA, "db", NULL, NULL },
};

/* Headers differ between attempts, and one is named like a URL's member. */
static uint64_t register_target(struct desk *d, struct bytes xid,
				const struct branch_target *t)
{
	const struct bytes row = BYTES("r");
	struct request rq = { .type = RQ_REGISTER,
			      .xid = xid,
			      .mode = t->mode,
			      .resource = bytes_of(t->resource),
			      .lock_keys = &row,
			      .n_lock_keys = t->mode != MODE_MSG,
			      .wait_ms = 1000,
			      .client_key = 7 };
	struct buf json;
	uint64_t id;

	buf_init(&json, &mem_heap);
	buf_put_char(&json, '{');
	if (t->commit)
		buf_printf(&json, "\"commit\":\"%s%s\",", t->resource,
			   t->commit);
	if (t->rollback)
		buf_printf(&json, "\"rollback\":\"%s%s\",", t->resource,
			   t->rollback);
	buf_printf(&json, "\"headers\":{\"commit\":\"%u\"}}",
		   (unsigned)d->next_id);
	rq.participant = buf_bytes(&json);
	id = desk_ask(d, rq);
	buf_fini(&json);
	return id;
}

static void repeat_with_every_target(size_t first, enum first_state state)
{
	const struct core_config config = desk_config();
	struct desk *d = desk_new(&config, true);
	struct bytes holder = desk_begin(d), xid = desk_begin(d);
	uint64_t requests[ARRAY_LEN(targets)];

	(void)desk_register(d, holder, 0, MODE_AT, "db",
			    state == AWAITS_LOCK ? "r" : "s");
	d->auto_store = state != UNSYNCED;
	(void)register_target(d, xid, &targets[first]);
	if (state == RELOADED)
		assert_int_equal(desk_crash(d), OK);
	for (size_t i = 0; i < ARRAY_LEN(targets); i++)
		requests[i] = register_target(d, xid, &targets[i]);
	d->auto_store = true;
	(void)desk_ask_end(d, holder, true, 0);
	for (size_t i = 0; i < ARRAY_LEN(targets); i++) {
		const struct reply *r = desk_find_reply(d, requests[i]);

		if (!r || r->err != (i == first ? OK : E_INVALID))
			fail_msg("target %zu after %zu in state %d", i, first,
				 (int)state);
	}
	assert_int_equal(desk_count(d, ROW_BRANCH), 2); /* with the holder's */
	desk_free(d);
}

static void test_a_key_stands_for_one_target(void **state)
{
	(void)state;
	for (size_t first = 0; first < ARRAY_LEN(targets); first++)
		for (enum first_state s = 0; s < FIRST_STATES; s++)
			repeat_with_every_target(first, s);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(test_a_key_stands_for_one_target),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}

/* The session with a key: what it says to a challenge, and whom it believes. */
#include "base/arena.h"
#include "rm-agent/session/session.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stdlib.h>

#include <cmocka.h>

struct rig {
	struct session *s;
	struct arena arena;
	uint64_t now;
	unsigned drawn; /* nonces */
	int answer;     /* of the signer */
	struct buf signed_for;
	uint8_t theirs; /* every byte of the welcome that it waits for */
};

/* Not a MAC, but another one for each nonce. */
static int sign(void *ctx, struct hello *h, struct proof_signed *out,
		const char **why)
{
	struct rig *r = ctx;

	*why = "the file is gone";
	if (r->answer != OK)
		return r->answer;
	memcpy(out->key_id, "k1", 3);
	memset(out->nonce, (int)++r->drawn, sizeof out->nonce);
	h->key_id = bytes_of(out->key_id);
	h->agent_nonce = (struct bytes){ out->nonce, sizeof out->nonce };
	buf_clear(&r->signed_for);
	assert_int_equal(hello_transcript(&r->signed_for, h, HELLO_AGENT), OK);
	memset(out->ours, 0xa0 + (int)r->drawn, sizeof out->ours);
	r->theirs = (uint8_t)(0xc0 + r->drawn);
	memset(out->theirs, r->theirs, sizeof out->theirs);
	return OK;
}

static int set_up(void **state)
{
	struct rig *r = mem_alloc(&mem_heap, sizeof *r);
	const struct session_config c = {
		.application = BYTES("order"),
		.instance = BYTES("order-1"),
		.requests_max = 4,
		.bytes_max = 4096,
		.message_max = 1024,
		.dones_max = 2,
		.heartbeat_ms = 500,
		.resend_ms_first = 1000,
		.resend_ms_max = 4000,
		.signer = { r, sign },
	};

	r->now = 1000;
	arena_init(&r->arena, &mem_heap, 0);
	buf_init(&r->signed_for, &mem_heap);
	*state = r;
	return session_new(&r->s, &mem_heap, &c, r->now);
}

static int tear_down(void **state)
{
	struct rig *r = *state;

	session_free(r->s);
	arena_fini(&r->arena);
	buf_fini(&r->signed_for);
	mem_free(&mem_heap, r);
	return 0;
}

static struct msg sent(struct rig *r)
{
	struct bytes body;
	struct msg m = { 0 };

	session_check(r->s);
	if (!session_next(r->s, &body))
		return m;
	body = arena_bytes(&r->arena, body);
	session_sent(r->s, r->now);
	session_check(r->s);
	assert_int_equal(msg_decode(&m, &r->arena.as_mem, body), OK);
	return m;
}

static int receive(struct rig *r, const struct msg *m)
{
	struct buf b;
	int rc;

	buf_init(&b, &r->arena.as_mem);
	assert_int_equal(msg_encode(&b, m), OK);
	rc = session_receive(r->s, buf_bytes(&b), r->now);
	session_check(r->s);
	return rc;
}

static struct session_output taken(struct rig *r)
{
	struct session_output out;

	if (!session_take(r->s, &out))
		out.type = (enum session_output_type) - 1;
	session_check(r->s);
	return out;
}

static struct msg challenge_of(uint64_t id)
{
	static const uint8_t nonce[HELLO_NONCE_LEN] = { 7 };

	return (struct msg){ .type = MSG_CHALLENGE,
			     .id = id,
			     .coordinator = BYTES("h:1"),
			     .nonce = { nonce, sizeof nonce } };
}

static struct msg welcome_of(struct rig *r, uint64_t id, uint8_t byte)
{
	uint8_t *mac = arena_alloc(&r->arena, HELLO_MAC_LEN);

	memset(mac, byte, HELLO_MAC_LEN);
	return (struct msg){ .type = MSG_WELCOME,
			     .level = LEVEL_OURS,
			     .id = id,
			     .signature = { mac, HELLO_MAC_LEN } };
}

/* Up to the signed hello; its id. */
static uint64_t greet(struct rig *r)
{
	struct msg hello = sent(r), m = challenge_of(hello.id);

	assert_int_equal(hello.type, MSG_HELLO);
	assert_true(hello.signs);
	assert_int_equal(hello.signature.len + hello.nonce.len, 0);
	assert_int_equal(receive(r, &m), OK);
	m = sent(r);
	assert_int_equal(m.type, MSG_HELLO);
	assert_int_equal(m.id, hello.id);
	assert_int_equal(m.signature.len, HELLO_MAC_LEN);
	return m.id;
}

static void ready(struct rig *r)
{
	uint64_t id = greet(r);
	struct msg m = welcome_of(r, id, r->theirs);

	assert_int_equal(receive(r, &m), OK);
	assert_int_equal(taken(r).type, SESSION_WELCOMED);
	assert_int_equal(session_state(r->s), SESSION_READY);
}

static void assert_distrusts(struct rig *r, int err, const char *part)
{
	struct session_output out = taken(r);

	assert_int_equal(out.type, SESSION_DISTRUST);
	assert_int_equal(out.err, err);
	assert_non_null(
		memmem(out.text.data, out.text.len, part, strlen(part)));
	assert_int_equal(session_state(r->s), SESSION_REFUSED);
}

/* ---- tests ---- */

static void test_a_challenge_is_answered_with_the_signed_hello(void **state)
{
	struct rig *r = *state;
	const struct bytes list[] = { BYTES("db1") };
	struct buf expected;
	struct msg m;
	uint8_t nonce[HELLO_NONCE_LEN] = { 7 }, own[HELLO_NONCE_LEN];
	struct hello h = { .application = BYTES("order"),
			   .instance = BYTES("order-1"),
			   .key_id = BYTES("k1"),
			   .coordinator = BYTES("h:1"),
			   .coordinator_nonce = { nonce, sizeof nonce },
			   .agent_nonce = { own, sizeof own },
			   .resources = list,
			   .n_resources = 1 };

	memset(own, 1, sizeof own);
	assert_int_equal(session_resources(r->s, list, 1, r->now), OK);
	(void)greet(r);
	buf_init(&expected, &r->arena.as_mem);
	assert_int_equal(hello_transcript(&expected, &h, HELLO_AGENT), OK);
	assert_true(
		bytes_equal(buf_bytes(&expected), buf_bytes(&r->signed_for)));
	/* Lost on its way: from the beginning, and with another nonce. */
	r->now += 500;
	session_time(r->s, r->now);
	(void)greet(r);
	assert_int_equal(r->drawn, 2);
	m = welcome_of(r, 2, 0xc1); /* of the first one */
	assert_int_equal(receive(r, &m), OK);
	assert_distrusts(r, E_DENIED, "not made with");
}

static void test_only_who_signs_the_welcome_is_believed(void **state)
{
	struct rig *r = *state;
	struct msg m = { .type = MSG_WELCOME, .level = LEVEL_OURS };

	m.id = sent(r).id;
	assert_int_equal(receive(r, &m), OK); /* as an old one does */
	assert_distrusts(r, E_DENIED, "without proving");
	r->now = session_deadline(r->s);
	session_time(r->s, r->now);
	assert_int_equal(taken(r).type, SESSION_RECONNECT);
	session_connected(r->s, r->now);
	m = welcome_of(r, greet(r), 0);
	assert_int_equal(receive(r, &m), OK);
	assert_distrusts(r, E_DENIED, "not made with");
	session_connected(r->s, r->now);
	ready(r);
}

static void test_a_recorded_welcome_is_worth_nothing_later(void **state)
{
	struct rig *r = *state;
	struct msg m;

	ready(r);
	m = welcome_of(r, 1, r->theirs);
	session_connected(r->s, r->now);
	assert_int_equal(greet(r), m.id);
	assert_int_equal(receive(r, &m), OK);
	assert_distrusts(r, E_DENIED, "not made with");
}

static void test_requests_end_denied_when_the_coordinator_is_false(void **state)
{
	struct rig *r = *state;
	const struct msg ask = { .type = MSG_BEGIN };
	struct msg m = { .type = MSG_WELCOME, .level = LEVEL_OURS };
	struct session_output out;
	int tag;

	assert_int_equal(session_request(r->s, &ask, 9000, &tag, r->now), OK);
	m.id = sent(r).id;
	assert_int_equal(receive(r, &m), OK);
	assert_distrusts(r, E_DENIED, "key");
	out = taken(r);
	assert_int_equal(out.type, SESSION_DONE);
	assert_int_equal(out.err, E_DENIED);
	assert_true(out.text.len > 0);
}

static void test_nothing_is_taken_from_who_has_not_proved_itself(void **state)
{
	const struct bytes list[] = { BYTES("db1") };
	const struct msg command = { .type = MSG_COMMAND, .id = 5 },
			 ask = { .type = MSG_STATUS, .xid = BYTES("h:1:1") };
	struct rig *r = *state;
	struct msg m;
	int tag;

	assert_int_equal(receive(r, &command), OK);
	assert_int_equal((int)taken(r).type, -1);
	ready(r);
	assert_int_equal(receive(r, &command), OK);
	assert_int_equal(taken(r).type, SESSION_COMMAND);
	assert_int_equal(session_request(r->s, &ask, 90000, &tag, r->now), OK);
	m = (struct msg){ .type = MSG_REPLY, .id = sent(r).id };
	/* Another connection: nobody there has signed yet. */
	session_connected(r->s, r->now);
	assert_int_equal(receive(r, &m), OK);
	assert_int_equal(receive(r, &command), OK);
	assert_int_equal((int)taken(r).type, -1);
	assert_int_equal(session_pending(r->s), 1);
	ready(r);
	/* Another hello on the same connection takes nothing back. */
	assert_int_equal(session_resources(r->s, list, 1, r->now), OK);
	assert_int_equal(receive(r, &command), OK);
	assert_int_equal(taken(r).type, SESSION_COMMAND);
	assert_int_equal(receive(r, &m), OK);
	assert_int_equal(taken(r).type, SESSION_DONE);
}

static void test_a_key_that_cannot_be_read_is_tried_again(void **state)
{
	const struct msg ask = { .type = MSG_BEGIN };
	struct rig *r = *state;
	struct msg m;
	int tag;

	assert_int_equal(session_request(r->s, &ask, 90000, &tag, r->now), OK);
	r->answer = E_NOTFOUND;
	m = challenge_of(sent(r).id);
	assert_int_equal(receive(r, &m), OK);
	assert_distrusts(r, E_IO, "the file is gone");
	assert_int_equal(session_pending(r->s), 1);
	r->answer = OK;
	r->now = session_deadline(r->s);
	session_time(r->s, r->now);
	ready(r);
	assert_int_equal(sent(r).type, MSG_BEGIN);
}

/* The old key is revoked, the new one lies in its place. */
static void test_requests_survive_the_end_of_a_key(void **state)
{
	const struct msg ask = { .type = MSG_STATUS, .xid = BYTES("h:1:1") },
			 bye = { .type = MSG_BYE,
				 .err = (uint64_t)-E_DENIED,
				 .text = BYTES("revoked") };
	struct rig *r = *state;
	struct session_output out;
	uint64_t id;
	int tag;

	ready(r);
	assert_int_equal(session_request(r->s, &ask, 90000, &tag, r->now), OK);
	id = sent(r).id;
	assert_int_equal(receive(r, &bye), OK);
	assert_int_equal(taken(r).type, SESSION_BYE);
	assert_int_equal((int)taken(r).type, -1);
	assert_int_equal(session_pending(r->s), 1);
	session_connected(r->s, r->now);
	ready(r);
	assert_int_equal(sent(r).id, id); /* the same again */
	/* but not for ever */
	assert_int_equal(receive(r, &bye), OK);
	assert_int_equal(taken(r).type, SESSION_BYE);
	session_connected(r->s, r->now);
	(void)greet(r);
	assert_int_equal(receive(r, &bye), OK);
	assert_int_equal(taken(r).type, SESSION_BYE);
	out = taken(r);
	assert_int_equal(out.type, SESSION_DONE);
	assert_int_equal(out.err, E_UNKNOWN); /* it was sent */
}

static void test_a_challenge_that_is_none_is_not_answered(void **state)
{
	struct rig *r = *state;
	uint64_t id = sent(r).id;
	struct msg m = challenge_of(id + 1);

	assert_int_equal(receive(r, &m), OK); /* of another hello */
	m = challenge_of(id);
	m.nonce.len--;
	assert_int_equal(receive(r, &m), E_INVALID);
	m = challenge_of(id);
	m.coordinator.len = 0;
	assert_int_equal(receive(r, &m), E_INVALID);
	assert_int_equal(r->drawn, 0);
	assert_int_equal(sent(r).type, 0);
	r->answer = E_NOMEM;
	m = challenge_of(id);
	assert_int_equal(receive(r, &m), E_NOMEM);
	r->answer = OK;
	assert_int_equal(receive(r, &m), OK);
	assert_int_equal(sent(r).type, MSG_HELLO);
}

static void test_signatures_are_compared_whole(void **state)
{
	uint8_t a[HELLO_MAC_LEN] = { 0 }, b[HELLO_MAC_LEN] = { 0 };

	(void)state;
	assert_true(hello_equal(a, (struct bytes){ b, sizeof b }));
	assert_false(hello_equal(a, (struct bytes){ b, sizeof b - 1 }));
	assert_false(hello_equal(a, (struct bytes){ 0 }));
	for (size_t i = 0; i < sizeof b; i++) {
		b[i] = 0x80;
		assert_false(hello_equal(a, (struct bytes){ b, sizeof b }));
		b[i] = 0;
	}
}

#define T(test) cmocka_unit_test_setup_teardown(test, set_up, tear_down)

int main(void)
{
	const struct CMUnitTest tests[] = {
		T(test_a_challenge_is_answered_with_the_signed_hello),
		T(test_only_who_signs_the_welcome_is_believed),
		T(test_a_recorded_welcome_is_worth_nothing_later),
		T(test_requests_end_denied_when_the_coordinator_is_false),
		T(test_nothing_is_taken_from_who_has_not_proved_itself),
		T(test_a_key_that_cannot_be_read_is_tried_again),
		T(test_requests_survive_the_end_of_a_key),
		T(test_a_challenge_that_is_none_is_not_answered),
		cmocka_unit_test(test_signatures_are_compared_whole),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}

#include "rm-agent/session/seata/bridge.h"

#include "base/arena.h"
#include "base/command.h"
#include "base/lock_key.h"
#include "base/wire/msg.h"
#include "base/wire/seata/frame.h"
#include "base/wire/seata/msg.h"
#include "rm-agent/session/seata/lock_keys.h"
#include "tests/fakes/flaky.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stdlib.h>

#include <cmocka.h>

/* A cluster of two servers that say what the test wants. */

#define XID "10.0.0.1:8091:42"

struct rig {
	struct bridge *b;
	struct arena arena;
	uint64_t now;
	uint64_t last_id;
	size_t server; /* whose words were taken last, */
	enum bridge_role role;
	uint32_t frame; /* and in which frame */
};

static int put_credentials(void *ctx, const char *ip, struct buf *out,
			   const char **why)
{
	(void)ctx;
	(void)why;
	buf_printf(out, "vgroup=%s\nip=%s\n", BRIDGE_GROUP, ip);
	return buf_error(out);
}

/* What the bridge says to a server, off the front; type 0 if nothing. */
static struct seata_msg said(struct rig *r, size_t server,
			     enum bridge_role role)
{
	struct bytes out = bridge_out(r->b, server, role);
	struct seata_msg m = { .type = 0 };
	struct seata_frame f;
	struct reader words;
	const char *why;
	size_t used;

	if (out.len == 0 ||
	    seata_frame_take(out, 1 << 20, &used, &f, &why) != OK)
		return m;
	r->server = server;
	r->role = role;
	r->frame = f.id;
	words = reader_of(arena_bytes(&r->arena, f.body));
	if (f.kind != SEATA_PING && f.kind != SEATA_PONG)
		assert_int_equal(seata_msg_take(&words, 1, &m), OK);
	bridge_sent(r->b, server, role, used);
	return m;
}

static void put(struct rig *r, enum seata_kind kind, uint32_t id,
		struct bytes words)
{
	const struct seata_frame head = {
		.version = 1, .kind = kind, .codec = SEATA_CODEC, .id = id
	};
	const char *why = "";
	struct buf b;
	size_t used, begin;

	buf_init(&b, &mem_heap);
	begin = seata_frame_begin(&b, &head);
	buf_put(&b, words);
	seata_frame_end(&b, begin);
	assert_int_equal(bridge_receive(r->b, r->server, r->role, buf_bytes(&b),
					&used, r->now, &why),
			 OK);
	assert_int_equal(used, b.len);
	buf_fini(&b);
}

/* Answer what was taken last. */
static void answer(struct rig *r, const struct seata_msg *m)
{
	struct buf words;

	buf_init(&words, &mem_heap);
	assert_int_equal(seata_msg_put(&words, 1, m), OK);
	put(r, SEATA_ANSWER, r->frame, buf_bytes(&words));
	buf_fini(&words);
}

static int try_ask(struct rig *r, struct msg *m)
{
	struct buf body;
	int rc;

	if (!m->id)
		m->id = ++r->last_id;
	buf_init(&body, &mem_heap);
	assert_int_equal(msg_encode(&body, m), OK);
	rc = bridge_submit(r->b, buf_bytes(&body), r->now);
	buf_fini(&body);
	return rc;
}

static void send_request(struct rig *r, struct msg *m)
{
	assert_int_equal(try_ask(r, m), OK);
}

/* What the session hears; type 0 if nothing. */
static struct msg heard(struct rig *r)
{
	struct msg m = { .type = 0 };
	struct bytes body;

	if (bridge_take(r->b, &body))
		assert_int_equal(msg_decode(&m, &r->arena.as_mem,
					    arena_bytes(&r->arena, body)),
				 OK);
	return m;
}

static void let_in_as(struct rig *r, size_t server, const char *name)
{
	bridge_open(r->b, server, BRIDGE_TM, name, "10.0.0.9", r->now);
	bridge_open(r->b, server, BRIDGE_RM, name, "10.0.0.9", r->now);
	assert_int_equal(said(r, server, BRIDGE_TM).type, SEATA_JOIN_TM);
	assert_int_equal(bridge_out(r->b, server, BRIDGE_RM).len, 0);
	answer(r, &(struct seata_msg){ .type = SEATA_JOIN_TM_DONE, .yes = 1 });
	assert_int_equal(said(r, server, BRIDGE_RM).type, SEATA_JOIN_RM);
	answer(r, &(struct seata_msg){ .type = SEATA_JOIN_RM_DONE, .yes = 1 });
}

static void let_in(struct rig *r, size_t server)
{
	let_in_as(r, server, server ? "10.0.0.2:8091" : "10.0.0.1:8091");
}

static void start(struct rig *r)
{
	const struct bridge_config config = { .application = BYTES("stock"),
					      .servers = 2,
					      .message_max = 1 << 20,
					      .reply_timeout_ms = 10000,
					      .put_credentials =
						      put_credentials };
	const struct bytes db = BYTES("jdbc:r");

	*r = (struct rig){ .now = 1000 };
	arena_init(&r->arena, &mem_heap, 0);
	assert_int_equal(bridge_new(&r->b, &mem_heap, &config), OK);
	send_request(r, &(struct msg){
				.type = MSG_HELLO, .list = &db, .n_list = 1 });
	assert_int_equal(heard(r).type, 0);
	let_in(r, 0);
	assert_int_equal(heard(r).type, MSG_WELCOME);
}

static void lose(struct rig *r, size_t server)
{
	bridge_closed(r->b, server, BRIDGE_TM);
	bridge_closed(r->b, server, BRIDGE_RM);
	assert_int_equal(heard(r).type, MSG_HELLO_WANTED);
	assert_int_equal(heard(r).type, 0); /* one word is enough */
}

static void stop(struct rig *r)
{
	bridge_free(r->b);
	arena_fini(&r->arena);
}

/* ---- rows ---- */

static struct bytes row(struct buf *out, const char *resource,
			const char *table, const char *a, const char *b)
{
	size_t from = out->len;

	lock_key_begin(out, bytes_of(resource), bytes_of(table));
	lock_key_value(out, bytes_of(a));
	if (b)
		lock_key_value(out, bytes_of(b));
	return (struct bytes){ (const uint8_t *)(uintptr_t)from,
			       out->len - from };
}

static void check_rows(const char *resource, const char *const (*rows)[3],
		       size_t n, const char *wanted)
{
	struct bytes keys[8];
	struct buf all, text;

	buf_init(&all, &mem_heap);
	buf_init(&text, &mem_heap);
	for (size_t i = 0; i < n; i++)
		keys[i] =
			row(&all, resource, rows[i][0], rows[i][1], rows[i][2]);
	for (size_t i = 0; i < n; i++)
		keys[i].data = all.data + (uintptr_t)keys[i].data;
	if (wanted) {
		assert_int_equal(seata_format_lock_keys(&text, keys, n), OK);
		assert_string_equal(buf_text(&text), wanted);
	} else {
		assert_int_equal(seata_format_lock_keys(&text, keys, n),
				 E_UNSUPPORTED);
	}
	buf_fini(&all);
	buf_fini(&text);
}

static void test_rows_are_named_as_seatas_clients_do(void **state)
{
	static const char *const several[][3] = {
		{ "public.acc", "1", NULL },
		{ "public.acc", "a", "b" },
		{ "sales.item", "x;y", NULL },
		{ "public.acc", "3", NULL },
	};
	static const char *const shop[][3] = { { "shop.acc", "1", NULL } };
	static const char *const blank[][3] = { { "acc", " ", NULL } };
	static const char *const cut[][3] = { { "acc", ";a", NULL } };

	(void)state;
	check_rows("jdbc:postgresql://db/shop", several, 4,
		   "acc:1,a_b;sales.item:x;acc:3");
	check_rows("jdbc:mysql://db/shop", shop, 1, "acc:1");
	check_rows("mine", shop, 1, "shop.acc:1");
	check_rows("mine", blank, 1, NULL);
	check_rows("mine", cut, 1, NULL);
}

/* ---- requests ---- */

static struct msg registration(struct buf *key, struct bytes *keys,
			       uint64_t wait_ms)
{
	keys[0] = row(key, "jdbc:r", "t", "1", NULL);
	keys[0].data = key->data;
	return (struct msg){ .type = MSG_REGISTER,
			     .xid = BYTES(XID),
			     .mode = MODE_AT,
			     .resource = BYTES("jdbc:r"),
			     .list = keys,
			     .n_list = 1,
			     .wait_ms = wait_ms };
}

static const struct seata_msg taken = { .type = SEATA_REGISTER_DONE,
					.code = SEATA_CODE_LOCK_CONFLICT };

static void test_a_taken_row_is_asked_for_until_time_is_over(void **state)
{
	struct bytes keys[1];
	struct seata_msg m;
	struct buf key;
	struct msg reg, reply;
	struct rig r;

	(void)state;
	start(&r);
	buf_init(&key, &mem_heap);
	reg = registration(&key, keys, 100);
	send_request(&r, &reg);
	m = said(&r, 0, BRIDGE_RM);
	assert_int_equal(m.type, SEATA_REGISTER);
	assert_true(bytes_equal(m.lock_keys, BYTES("t:1")));
	answer(&r, &taken);
	assert_int_equal(heard(&r).type, 0);
	r.now = bridge_deadline(r.b);
	bridge_run_timers(r.b, r.now);
	assert_int_equal(said(&r, 0, BRIDGE_RM).type, SEATA_REGISTER);
	r.now = 1100;
	answer(&r, &taken);
	reply = heard(&r);
	assert_int_equal(reply.id, reg.id);
	assert_int_equal(reply.err, -E_TIMEOUT);
	assert_true(reply.holder.len > 0);

	/* Its holder must undo rows that we may have locked. */
	reg.id = 0;
	send_request(&r, &reg);
	assert_int_equal(said(&r, 0, BRIDGE_RM).type, SEATA_REGISTER);
	m = taken;
	m.code = SEATA_CODE_LOCK_CONFLICT_FAIL_FAST;
	answer(&r, &m);
	assert_int_equal(heard(&r).err, -E_CONFLICT);
	buf_fini(&key);
	stop(&r);
}

static void test_a_registration_leaves_once(void **state)
{
	struct bytes keys[1];
	struct buf key;
	struct msg reg, reply;
	struct rig r;

	(void)state;
	start(&r);
	buf_init(&key, &mem_heap);
	reg = registration(&key, keys, 0);
	send_request(&r, &reg);
	send_request(&r, &reg); /* the session is impatient */
	assert_int_equal(said(&r, 0, BRIDGE_RM).type, SEATA_REGISTER);
	assert_int_equal(said(&r, 0, BRIDGE_RM).type, 0);
	bridge_closed(r.b, 0, BRIDGE_RM);
	reply = heard(&r);
	assert_int_equal(reply.id, reg.id);
	assert_int_equal(reply.err, -E_UNKNOWN);
	reg.id = 0;
	assert_int_equal(try_ask(&r, &reg), E_AGAIN);
	buf_fini(&key);
	stop(&r);
}

static void test_a_commit_that_may_be_done_is_unknown(void **state)
{
	const struct seata_msg gone = { .type = SEATA_COMMIT_DONE,
					.ok = 1,
					.status = GTX_FINISHED };
	struct msg commit = { .type = MSG_COMMIT, .xid = BYTES(XID) };
	struct rig r;

	(void)state;
	start(&r);
	send_request(&r, &commit);
	assert_int_equal(said(&r, 0, BRIDGE_TM).type, SEATA_COMMIT);
	answer(&r, &gone);
	assert_int_equal(heard(&r).err, -E_NOTFOUND);

	commit.id = 0;
	send_request(&r, &commit);
	assert_int_equal(said(&r, 0, BRIDGE_TM).type, SEATA_COMMIT);
	lose(&r, 0);
	/* Another server need not know it. */
	let_in(&r, 1);
	send_request(&r, &commit);
	assert_int_equal(said(&r, 1, BRIDGE_TM).type, SEATA_COMMIT);
	answer(&r, &gone);
	assert_int_equal(heard(&r).type, 0);
	let_in(&r, 0);
	send_request(&r, &commit);
	assert_int_equal(said(&r, 0, BRIDGE_TM).type, SEATA_COMMIT);
	answer(&r, &gone);
	assert_int_equal(heard(&r).err, -E_UNKNOWN);
	stop(&r);
}

static void test_a_slow_commit_is_answered_when_it_is_decided(void **state)
{
	struct msg commit = { .type = MSG_COMMIT, .xid = BYTES(XID) };
	struct msg reply;
	struct rig r;

	(void)state;
	start(&r);
	send_request(&r, &commit);
	assert_int_equal(said(&r, 0, BRIDGE_TM).type, SEATA_COMMIT);
	send_request(&r, &commit);
	assert_int_equal(said(&r, 0, BRIDGE_TM).type, SEATA_STATUS);
	answer(&r, &(struct seata_msg){ .type = SEATA_STATUS_DONE,
					.ok = 1,
					.status = GTX_BEGIN });
	assert_int_equal(heard(&r).type, 0);
	send_request(&r, &commit);
	assert_int_equal(said(&r, 0, BRIDGE_TM).type, SEATA_STATUS);
	answer(&r, &(struct seata_msg){ .type = SEATA_STATUS_DONE,
					.ok = 1,
					.status = GTX_COMMITTING });
	reply = heard(&r);
	assert_int_equal(reply.id, commit.id);
	assert_int_equal(reply.status, GTX_COMMITTING);
	stop(&r);
}

static const struct seata_msg finished = { .type = SEATA_COMMIT_DONE,
					   .ok = 1,
					   .status = GTX_FINISHED };

static void test_a_request_is_known_as_long_as_it_is_waited_for(void **state)
{
	struct msg commit = { .type = MSG_COMMIT,
			      .xid = BYTES(XID),
			      .wait_ms = 300000 };
	struct rig r;

	(void)state;
	start(&r);
	send_request(&r, &commit);
	assert_int_equal(said(&r, 0, BRIDGE_TM).type, SEATA_COMMIT);
	r.now += 250000;
	put(&r, SEATA_PONG, 0, (struct bytes){ 0 });
	bridge_run_timers(r.b, r.now);
	answer(&r, &(struct seata_msg){ .type = SEATA_COMMIT_DONE,
					.ok = 1,
					.status = GTX_COMMITTED });
	assert_int_equal(heard(&r).status, GTX_COMMITTED);

	/* That it may be done is not forgotten in a long outage. */
	lose(&r, 0);
	let_in(&r, 0);
	commit.id = 0;
	send_request(&r, &commit);
	assert_int_equal(said(&r, 0, BRIDGE_TM).type, SEATA_COMMIT);
	lose(&r, 0);
	r.now += 250000;
	bridge_run_timers(r.b, r.now);
	let_in(&r, 0);
	send_request(&r, &commit);
	assert_int_equal(said(&r, 0, BRIDGE_TM).type, SEATA_COMMIT);
	answer(&r, &finished);
	assert_int_equal(heard(&r).err, -E_UNKNOWN);
	stop(&r);
}

static void test_another_server_at_the_address_need_not_know(void **state)
{
	struct msg commit = { .type = MSG_COMMIT, .xid = BYTES(XID) };
	struct rig r;

	(void)state;
	start(&r);
	lose(&r, 0);
	let_in_as(&r, 0, "10.0.0.7:8091");
	send_request(&r, &commit);
	assert_int_equal(said(&r, 0, BRIDGE_TM).type, SEATA_COMMIT);
	answer(&r, &finished);
	assert_int_equal(heard(&r).type, 0);
	stop(&r);
}

static void test_a_lost_server_makes_the_session_ask_again(void **state)
{
	struct msg commit = { .type = MSG_COMMIT,
			      .xid = BYTES(XID),
			      .wait_ms = 60000 };
	struct rig r;

	(void)state;
	start(&r);
	let_in(&r, 1);
	send_request(&r, &commit);
	lose(&r, 0);
	send_request(&r, &commit);
	assert_int_equal(said(&r, 1, BRIDGE_TM).type, SEATA_COMMIT);
	stop(&r);
}

/* ---- commands ---- */

static struct bytes unhex(struct rig *r, const char *hex)
{
	size_t n = strlen(hex) / 2;
	uint8_t *out = arena_array(&r->arena, n, 1);

	for (size_t i = 0; i < n; i++) {
		const char two[] = { hex[2 * i], hex[2 * i + 1], '\0' };

		out[i] = (uint8_t)strtoul(two, NULL, 16);
	}
	return (struct bytes){ out, n };
}

/* Bytes that Seata's own code has written. */
static void test_a_command_comes_and_goes_in_seatas_bytes(void **state)
{
	static const char commit[] = "0003001031302e302e302e313a383039313a3432"
				     "00000000000001020000066a6462633a72000000"
				     "0164";
	static const char done[] = "00040100001031302e302e302e313a383039313a34"
				   "32000000000000010205";
	struct msg command;
	struct seata_frame f;
	const char *why;
	size_t used;
	struct rig r;

	(void)state;
	start(&r);
	r.role = BRIDGE_RM;
	put(&r, SEATA_REQUEST, 77, unhex(&r, commit));
	command = heard(&r);
	assert_int_equal(command.type, MSG_COMMAND);
	assert_int_equal(command.command, COMMAND_COMMIT);
	assert_int_equal(command.branch, 258);
	assert_true(bytes_equal(command.xid, BYTES(XID)));
	assert_true(bytes_equal(command.application_data, BYTES("d")));
	command.type = MSG_BRANCH_DONE;
	command.status = BRANCH_COMMITTED;
	send_request(&r, &command);
	assert_int_equal(seata_frame_take(bridge_out(r.b, 0, BRIDGE_RM), 4096,
					  &used, &f, &why),
			 OK);
	assert_int_equal(f.kind, SEATA_ANSWER);
	assert_int_equal(f.id, 77);
	assert_true(bytes_equal(f.body, unhex(&r, done)));
	bridge_sent(r.b, 0, BRIDGE_RM, used);

	/* Who does not wait any more is not answered. */
	put(&r, SEATA_REQUEST, 78, unhex(&r, commit));
	command = heard(&r);
	bridge_closed(r.b, 0, BRIDGE_RM);
	bridge_open(r.b, 0, BRIDGE_RM, "x", "y", r.now);
	assert_int_equal(said(&r, 0, BRIDGE_RM).type, SEATA_JOIN_RM);
	command.type = MSG_BRANCH_DONE;
	send_request(&r, &command);
	assert_int_equal(bridge_out(r.b, 0, BRIDGE_RM).len, 0);
	stop(&r);
}

static void test_a_silent_server_is_given_up(void **state)
{
	struct rig r;

	(void)state;
	start(&r);
	r.now = bridge_deadline(r.b);
	bridge_run_timers(r.b, r.now);
	assert_true(bridge_out(r.b, 0, BRIDGE_TM).len > 0); /* a ping */
	assert_false(bridge_is_broken(r.b, 0, BRIDGE_TM));
	r.now += 15000;
	bridge_run_timers(r.b, r.now);
	assert_true(bridge_is_broken(r.b, 0, BRIDGE_TM));
	stop(&r);
}

static void test_a_server_that_is_given_up_is_not_asked(void **state)
{
	struct bytes keys[1];
	struct buf key;
	struct msg reg;
	struct rig r;

	(void)state;
	start(&r);
	buf_init(&key, &mem_heap);
	reg = registration(&key, keys, 0);
	r.now += 15000;
	bridge_run_timers(r.b, r.now);
	assert_true(bridge_is_broken(r.b, 0, BRIDGE_RM));
	assert_int_equal(try_ask(&r, &reg), E_AGAIN);
	buf_fini(&key);
	stop(&r);
}

static void test_what_seata_lacks_is_refused(void **state)
{
	static const enum msg_type types[] = { MSG_IDS, MSG_SUBSCRIBE,
					       MSG_SAGA_START,
					       MSG_MACHINE_PUT };
	struct msg letter = { .type = MSG_BEGIN, .kind = KIND_MESSAGE };
	struct rig r;

	(void)state;
	start(&r);
	for (size_t i = 0; i < ARRAY_LEN(types); i++) {
		struct msg m = { .type = types[i] }, reply;

		send_request(&r, &m);
		reply = heard(&r);
		assert_int_equal(reply.id, m.id);
		assert_int_equal(reply.err, -E_UNSUPPORTED);
		assert_true(reply.text.len > 0);
	}
	send_request(&r, &letter);
	assert_int_equal(heard(&r).err, -E_UNSUPPORTED);
	stop(&r);
}

/* ---- every allocation fails once ---- */

/* The lines to server 0 as its threads keep them. */
static void mend(struct rig *r, bool open[BRIDGE_ROLES])
{
	for (unsigned role = 0; role < BRIDGE_ROLES; role++) {
		if (open[role] && bridge_is_broken(r->b, 0, role)) {
			bridge_closed(r->b, 0, role);
			open[role] = false;
		}
		if (!open[role])
			bridge_open(r->b, 0, role, "a:1", "b", r->now);
		open[role] = true;
	}
}

/* How many branches the server has registered now. */
static unsigned serve(struct rig *r)
{
	unsigned n = 0;

	for (unsigned role = 0; role < BRIDGE_ROLES; role++) {
		struct seata_msg m;

		while (!bridge_is_broken(r->b, 0, role) &&
		       (m = said(r, 0, role)).type) {
			struct seata_msg done = { .type = seata_answer_type(
							  m.type),
						  .ok = 1,
						  .yes = 1,
						  .branch = 7 };

			n += m.type == SEATA_REGISTER;
			answer(r, &done);
		}
	}
	return n;
}

/* Ask as a session does until there is an answer. */
static int register_somehow(struct rig *r)
{
	bool open[BRIDGE_ROLES] = { false }, welcome = false;
	struct msg hello = { .type = MSG_HELLO }, reg, m;
	struct bytes keys[1];
	unsigned n = 0;
	struct buf key;

	buf_init(&key, &mem_heap);
	reg = registration(&key, keys, 0);
	for (int turn = 0; turn < 20; turn++, r->now += 10) {
		(void)try_ask(r, welcome ? &reg : &hello);
		mend(r, open);
		n += serve(r);
		bridge_run_timers(r->b, r->now);
		while ((m = heard(r)).type && m.type != MSG_REPLY)
			welcome = m.type == MSG_WELCOME;
		if (m.type == MSG_REPLY)
			break;
	}
	buf_fini(&key);
	assert_int_equal(m.type, MSG_REPLY);
	assert_true(n <= 1);
	return -(int)m.err;
}

static void test_without_memory_no_branch_is_registered_twice(void **state)
{
	struct bridge_config config = { .application = BYTES("stock"),
					.servers = 1,
					.message_max = 1 << 20,
					.reply_timeout_ms = 10000,
					.put_credentials = put_credentials };
	struct flaky f;
	long n = 0;

	(void)state;
	do {
		struct rig r = { .now = 1000 };

		flaky_init(&f, n++);
		arena_init(&r.arena, &mem_heap, 0);
		if (bridge_new(&r.b, &f.mem, &config) == OK) {
			int rc = register_somehow(&r);

			assert_true(rc == OK || rc == E_UNKNOWN);
			bridge_free(r.b);
		}
		arena_fini(&r.arena);
		assert_int_equal(f.live, 0);
	} while (f.calls > f.fail_at);
	assert_true(n > 10);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(test_rows_are_named_as_seatas_clients_do),
		cmocka_unit_test(
			test_a_taken_row_is_asked_for_until_time_is_over),
		cmocka_unit_test(test_a_registration_leaves_once),
		cmocka_unit_test(test_a_commit_that_may_be_done_is_unknown),
		cmocka_unit_test(
			test_a_slow_commit_is_answered_when_it_is_decided),
		cmocka_unit_test(
			test_a_request_is_known_as_long_as_it_is_waited_for),
		cmocka_unit_test(
			test_another_server_at_the_address_need_not_know),
		cmocka_unit_test(
			test_a_lost_server_makes_the_session_ask_again),
		cmocka_unit_test(test_a_command_comes_and_goes_in_seatas_bytes),
		cmocka_unit_test(test_a_silent_server_is_given_up),
		cmocka_unit_test(test_a_server_that_is_given_up_is_not_asked),
		cmocka_unit_test(test_what_seata_lacks_is_refused),
		cmocka_unit_test(
			test_without_memory_no_branch_is_registered_twice),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}

#include "tc/door/seata/wire.h"
#include "tests/fakes/desk.h"
#include "tests/fuzz/fuzz.h"

/*
 * Messages as a hostile client of Seata's protocol may send them, given to a core:
 * it stays whole, and all it says can be said to clients.
 *
 * Input: for each message peer u8, u16 length, body.
 */

enum { MESSAGES_MAX = 100, KEYS_MAX = 1000 };

static const char shared[] = "jdbc:postgresql://db/a=R";

static void check_put(const struct seata_msg *m)
{
	struct buf b;

	buf_init(&b, &mem_heap);
	REQUIRE(seata_msg_put(&b, 1, m) == OK);
	buf_fini(&b);
}

static void check_said(struct desk *d, uint64_t type)
{
	for (size_t i = 0; i < d->n_replies; i++) {
		struct seata_request_info asked = { .type = type };
		struct seata_msg m;

		for (; asked.failure_signal <= SEATA_SIGNAL_NO_REPLY;
		     asked.failure_signal++)
			if (seata_msg_of_reply(&m, &asked, &d->replies[i]))
				check_put(&m);
	}
	for (size_t i = 0; i < d->n_commands; i++) {
		struct seata_msg m = seata_msg_of_command(&d->commands[i]);

		check_put(&m);
	}
	desk_clear(d);
}

static void offer(struct desk *d, uint64_t peer)
{
	desk_peer(d, peer, "shop", peer == 1 ? "a" : "b",
		  SEATA_PREFIX "jdbc:postgresql://db/a");
}

static void give(struct desk *d, uint64_t peer, struct bytes body)
{
	const struct seata_rules rules = { KEYS_MAX, shared,
					   BYTES("shop#group") };
	struct reader r = reader_of(body);
	struct event e = { .type = EV_REQUEST };
	const char *why = NULL;
	struct seata_msg m;
	struct arena a;
	int rc = seata_msg_take(&r, 1, &m);

	if (rc != OK || seata_answer_type(m.type) == 0)
		return;
	arena_init(&a, &mem_heap, 0);
	rc = seata_request_of(&e.request, &m, &rules, &a, &why);
	REQUIRE(rc == OK || why);
	if (rc != OK) {
		const struct seata_request_info asked = { .type = m.type };

		REQUIRE(seata_refusal(&m, &asked, bytes_of(why)));
		check_put(&m);
	} else {
		e.request.peer = peer;
		e.request.id = 1;
		REQUIRE(desk_step(d, e) == OK);
		check_said(d, m.type);
	}
	arena_fini(&a);
}

void fuzz_one(struct bytes in)
{
	struct core_config config = desk_config();
	struct reader r = reader_of(in);
	struct desk *d = desk_new(&config, true);

	offer(d, 1);
	offer(d, 2);
	for (size_t i = 0; i < MESSAGES_MAX && reader_left(&r) > 0; i++) {
		uint64_t peer = 1 + read_u8(&r) % 2;
		size_t len = read_u16(&r);
		size_t left = reader_left(&r);

		give(d, peer, read_raw(&r, len < left ? len : left));
		desk_pass(d, 10);
		check_said(d, SEATA_COMMIT);
	}
	REQUIRE(desk_crash(d) == OK);
	desk_free(d);
}

/* ---- seeds ---- */

static void put(struct buf *out, struct seata_msg m)
{
	struct buf b;

	buf_init(&b, &mem_heap);
	REQUIRE(seata_msg_put(&b, 1, &m) == OK);
	buf_put_u8(out, (uint8_t)m.type);
	buf_put_u16(out, (uint16_t)b.len);
	buf_put(out, buf_bytes(&b));
	buf_fini(&b);
}

void fuzz_seeds(const struct fuzz_sink *sink)
{
	static const uint64_t ends[] = { SEATA_COMMIT, SEATA_ROLLBACK };
	struct buf b;

	buf_init(&b, &mem_heap);
	for (uint64_t mode = MODE_AT; mode <= MODE_SAGA_ANNOTATION; mode++) {
		for (size_t i = 0; i < ARRAY_LEN(ends); i++) {
			struct seata_msg m = {
				.type = SEATA_BEGIN,
				.name = BYTES("n"),
				.timeout_ms = 50,
				.xid = BYTES("tc:1:1"),
				.mode = mode,
				.resource = BYTES("jdbc:postgresql://db/a"),
				.lock_keys = BYTES("t:1,2_3;u:x"),
				.branch = 2,
				.status = BRANCH_PHASE_ONE_DONE,
			};

			put(&b, m);
			m.type = SEATA_REGISTER;
			put(&b, m);
			m.type = SEATA_LOCK_QUERY;
			put(&b, m);
			m.type = SEATA_REPORT;
			put(&b, m);
			m.type = ends[i];
			put(&b, m);
			m.type = SEATA_STATUS;
			put(&b, m);
			m.type = SEATA_BEGIN;
			m.name = BYTES("$Saga_n");
			put(&b, m);
			m.type = SEATA_GLOBAL_REPORT;
			m.status = GTX_ROLLBACK_RETRYING;
			put(&b, m);
			fuzz_seed(sink, &b);
		}
	}
	buf_fini(&b);
}

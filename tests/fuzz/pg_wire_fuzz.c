/*
 * Any bytes as a startup packet, as a result, and as the messages of both sides of a
 * PostgreSQL session. What is understood is written back the same, what the proxy writes
 * is whole messages, and the tracker keeps its counts and frees everything.
 */
#include "proxy/pg/wire/lookahead.h"
#include "proxy/pg/wire/result.h"
#include "proxy/pg/wire/startup.h"
#include "proxy/pg/wire/tracker.h"
#include "tests/fakes/flaky.h"
#include "tests/fuzz/fuzz.h"

#define FROM_SERVER 0x80 /* in the type of a message */

static void require_whole_messages(struct buf *out)
{
	struct bytes rest = buf_bytes(out);
	struct pg_message m;

	while (pg_next_message(&rest, &m))
		continue;
	REQUIRE(rest.len == 0);
	buf_clear(out);
}

static void check_startup(struct bytes in, struct buf *out)
{
	struct pg_startup found;
	struct buf again, xid;

	buf_init(&again, &mem_heap);
	buf_init(&xid, &mem_heap);
	if (pg_startup_rewrite(in, out, &xid, &found)) {
		REQUIRE(found.has_xid
				? out->len < in.len
				: out->len == in.len &&
					  memcmp(out->data + 4, in.data + 4,
						 in.len - 4) == 0);
		REQUIRE(pg_startup_rewrite(buf_bytes(out), &again, &xid,
					   &found) &&
			!found.has_xid);
	}
	buf_clear(out);
	pg_put_without_channel_binding(out, in);
	require_whole_messages(out);
	buf_fini(&again);
	buf_fini(&xid);
}

static void check_result(struct bytes in, struct buf *out)
{
	const struct pg_message report = { .type = 'E', .body = in };
	struct pg_execution e;
	size_t sent = 0;

	(void)pg_result_cut(out, in, in.len % 3);
	pg_result_describe(out, in);
	for (uint32_t limit = 3; limit > 0; limit--)
		(void)pg_result_fetch(out, in, &sent, limit - 1);
	pg_result_put_report(out, &report, in, in, true);
	pg_put_error(out, "ERROR", "00000", in, BYTES("row"));
	require_whole_messages(out);
	REQUIRE(sent <= in.len);
	if (pg_ahead_executes(in, 0, in.len, &e) == PG_AHEAD_YES)
		REQUIRE(e.end <= in.len &&
			pg_ahead_syncs(in, e.end, in.len) != PG_AHEAD_WAIT);
}

static void follow_request(struct pg_tracker *t, const struct pg_message *m,
			   struct buf *out)
{
	struct pg_sent sent = { .type = m->type };
	struct pg_statement *parsed = NULL;
	struct pg_execute execute;
	struct pg_target target;
	struct pg_portal *portal;
	struct pg_parse parse;
	struct pg_bind bind;
	bool certain;

	if (m->type == 'P' && pg_read_parse(m->body, &parse)) {
		pg_put_parse(out, &parse);
		sent.statement = parsed =
			pg_statement_new(t->names.mem, m->body, false);
		sent.slot = pg_slot_get(&t->names, parse.name);
	} else if (m->type == 'B' && pg_read_bind(m->body, &bind)) {
		pg_put_bind(out, &bind);
		REQUIRE(pg_portal_add(
			&t->names, bind.portal,
			pg_tracker_statement(t, bind.statement, &certain),
			t->next));
	} else if (m->type == 'E' && pg_read_execute(m->body, &execute)) {
		portal = pg_portal_find(&t->names, execute.portal);
		sent.statement = portal ? portal->statement : NULL;
	} else if ((m->type == 'C' || m->type == 'D') &&
		   pg_read_target(m->body, &target)) {
		pg_put_target(out, m->type, target);
		if (m->type == 'C')
			sent.slot = pg_slot_find(&t->names, target.name);
		else
			sent.statement =
				pg_tracker_statement(t, target.name, &certain);
	}
	REQUIRE(out->len == 0 ||
		bytes_equal(buf_bytes(out), pg_message_bytes(m)));
	REQUIRE((m->type == '!' ? pg_tracker_rest(t, out)
				: pg_tracker_sent(t, sent)) == OK);
	pg_statement_release(parsed);
	require_whole_messages(out);
}

static void check_session(struct bytes in, struct buf *out)
{
	struct pg_tracker t;
	struct pg_message m;
	struct flaky f;

	flaky_init(&f, -1);
	REQUIRE(pg_tracker_init(&t, &f.mem) == OK);
	while (pg_next_message(&in, &m)) {
		if (m.type & FROM_SERVER) {
			m.type -= FROM_SERVER;
			(void)pg_tracker_received(&t, &m);
		} else {
			follow_request(&t, &m, out);
		}
		REQUIRE(t.n_groups <= t.next - t.first &&
			t.n_resets <= t.next - t.first);
	}
	pg_tracker_fini(&t);
	REQUIRE(f.live == 0);
}

void fuzz_one(struct bytes in)
{
	struct buf out;

	if (in.len == 0)
		return;
	buf_init(&out, &mem_heap);
	check_startup(in, &out);
	check_result(in, &out);
	check_session(in, &out);
	buf_fini(&out);
}

static void put_replies(struct buf *b, const char *types, struct bytes body)
{
	for (; *types; types++)
		pg_put_message(b, (uint8_t)(*types | FROM_SERVER), body);
}

void fuzz_seeds(const struct fuzz_sink *sink)
{
	static const char *const texts[] = { "SELECT $1", "BEGIN", "RESET ALL",
					     "DEALLOCATE s" };
	static const char *const replies[] = { "1t2CZ", "12N3312CZ", "1EZ",
					       "1tT2GCZ" };
	const struct pg_bind bind = { .statement = BYTES("s"),
				      .n_values = 1,
				      .values = BYTES("\0\0\0\1x") };
	struct buf b;

	buf_init(&b, &mem_heap);
	for (size_t i = 0; i < ARRAY_LEN(texts); i++) {
		pg_put_parse(&b,
			     &(struct pg_parse){ BYTES("s"), bytes_of(texts[i]),
						 BYTES("\0\0\0\27") });
		pg_put_target(&b, 'D', (struct pg_target){ false, BYTES("s") });
		pg_put_bind(&b, &bind);
		pg_put_execute(&b, BYTES(""));
		pg_put_message(&b, i % 2 ? '!' : 'S', BYTES(""));
		put_replies(&b, replies[i],
			    i % 2 ? BYTES("DEALLOCATE\0") : BYTES("I"));
		pg_put_message(&b, 'c', BYTES(""));
		pg_put_target(&b, 'C', (struct pg_target){ false, BYTES("s") });
		fuzz_seed(sink, &b);
	}
	pg_put_bind(&b, &bind);
	pg_put_execute(&b, BYTES(""));
	pg_put_message(
		&b, 'T',
		BYTES("\0\1v\0\0\0\0\0\0\0\0\0\0\31\377\377\377\377\377\377\0\0"));
	pg_put_message(&b, 'D', BYTES("\0\2\377\377\377\377\0\0\0\1x"));
	pg_put_complete(&b, BYTES("UPDATE 1"));
	fuzz_seed(sink, &b);
	sink->seed(sink->ctx, BYTES("SERROR\0P7\0Msyntax\0\0"));
	sink->seed(sink->ctx,
		   BYTES("\0\0\0\12SCRAM-SHA-256-PLUS\0SCRAM-SHA-256\0\0"));
	sink->seed(
		sink->ctx,
		BYTES("\0\0\0\0\0\3\0\0user\0u\0treaty_xid\0x\0replication\0off\0"
		      "options\0-c a=\\ b --treaty-xid=x -c treaty_xid=y\0\0"));
	buf_fini(&b);
}

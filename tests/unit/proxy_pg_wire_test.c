/* PostgreSQL's messages, and a session followed through them. Expected bytes are
 * spelled as in the protocol's documentation. */
#include "proxy/pg/wire/lookahead.h"
#include "proxy/pg/wire/result.h"
#include "proxy/pg/wire/startup.h"
#include "proxy/pg/wire/tracker.h"
#include "tests/fakes/flaky.h"

#include <setjmp.h>
#include <stdarg.h>

#include <cmocka.h>

#define BIND     "B\0\0\0\14\0\0\0\0\0\0\0\0"
#define DESCRIBE "D\0\0\0\6P\0"
#define EXECUTE  "E\0\0\0\11\0\0\0\0\3"
#define FLUSH    "H\0\0\0\4"
#define SYNC     "S\0\0\0\4"
/* The rest of a column's description, behind its name. */
#define TEXT_COLUMN "\0\0\0\0\0\0\0\0\0\31\377\377\377\377\377\377\0\0"

static void assert_holds(struct buf *b, struct bytes wanted)
{
	assert_int_equal(buf_error(b), OK);
	assert_int_equal(b->len, wanted.len);
	assert_true(bytes_equal(buf_bytes(b), wanted));
	buf_clear(b);
}

static void malformed_messages_are_rejected(void **state)
{
	struct pg_message m;
	struct pg_bind bind;
	struct bytes text;

	(void)state;
	assert_int_equal(pg_frame(BYTES("S\0\0\0"), &m), PG_FRAME_NO_HEADER);
	assert_int_equal(pg_frame(BYTES("S\0\0\0\3"), &m), PG_FRAME_BAD);
	assert_int_equal(pg_frame(BYTES("Q\200\0\0\0"), &m), PG_FRAME_BAD);
	assert_int_equal(pg_frame(BYTES("Q\0\0\0\6a"), &m), PG_FRAME_PARTIAL);
	assert_int_equal(m.size, 7);
	assert_false(pg_read_text(BYTES("a"), &text));
	assert_false(pg_read_text(BYTES("a\0b\0"), &text));
	assert_true(pg_read_bind(
		BYTES("p\0s\0\0\1\0\1\0\2\377\377\377\377\0\0\0\1x\0\0"),
		&bind));
	assert_int_equal(pg_format_of(bind.formats, 1), 1);
	/* A length of -2, and two formats for one value. */
	assert_false(
		pg_read_bind(BYTES("\0\0\0\0\0\1\377\377\377\376\0\0"), &bind));
	assert_false(
		pg_read_bind(BYTES("\0\0\0\2\0\0\0\0\0\1\0\0\0\0\0\0"), &bind));
}

static void the_xid_leaves_the_startup_packet(void **state)
{
	static const struct {
		const char *options, *left, *xid;
	} all[] = {
		{ "-c treaty_xid=x", "", "x" },
		{ "-c a=b\t-cTREATY_XID=x -e", "-c a=b -e", "x" },
		{ "--treaty-xid=x\\ y --treaty_xid=", "", "" },
		{ " -c a=\\ -c\\ treaty_xid=x ", " -c a=\\ -c\\ treaty_xid=x ",
		  NULL },
		{ "-c treaty_xid_once=x -c", "-c treaty_xid_once=x -c", NULL },
	};
	struct buf packet, out, xid;
	struct pg_startup found;

	(void)state;
	buf_init(&packet, &mem_heap);
	buf_init(&out, &mem_heap);
	buf_init(&xid, &mem_heap);
	for (size_t i = 0; i < ARRAY_LEN(all); i++) {
		buf_put_u32(&packet, (uint32_t)(18 + strlen(all[i].options)));
		buf_put_u32(&packet, 196608);
		buf_printf(&packet, "options%c%s%c%c", 0, all[i].options, 0, 0);
		assert_true(pg_startup_rewrite(buf_bytes(&packet), &out, &xid,
					       &found));
		assert_int_equal(out.data[3], 18 + strlen(all[i].left));
		assert_string_equal((const char *)out.data + 16, all[i].left);
		assert_int_equal(found.has_xid, all[i].xid != NULL);
		assert_holds(&xid, bytes_of(all[i].xid ? all[i].xid : ""));
		packet.len--;
		assert_false(pg_startup_rewrite(buf_bytes(&packet), &out, &xid,
						&found));
		buf_clear(&packet);
		buf_clear(&out);
		buf_clear(&xid);
	}
	pg_put_without_channel_binding(
		&out, BYTES("\0\0\0\12SCRAM-SHA-256-PLUS\0SCRAM-SHA-256\0\0"));
	assert_holds(&out, BYTES("R\0\0\0\27\0\0\0\12SCRAM-SHA-256\0\0"));
	buf_fini(&packet);
	buf_fini(&out);
	buf_fini(&xid);
}

static void effects_follow_the_grammar(void **state)
{
	static const struct {
		const char *sql;
		struct pg_effect effect;
	} all[] = {
		{ "/* a */ Start Transaction", { .block = PG_BLOCK_OPENS } },
		{ "COMMIT WORK AND CHAIN", { .block = PG_BLOCK_OPENS } },
		{ "BEGIN; END AND NO CHAIN;", { .block = PG_BLOCK_ENDS } },
		{ "PREPARE TRANSACTION 'a'", { .block = PG_BLOCK_ENDS } },
		{ "PREPARE transaction AS SELECT 1", { 0 } },
		{ "ROLLBACK TRANSACTION TO a", { 0 } },
		{ "SELECT '; RESET ALL'", { 0 } },
		{ "SELECT 1;\nreset all;", { .resets = true } },
		{ "DISCARD ALL;", { .resets = true, .discards = true } },
		{ "DISCARD ALL; DELETE FROM t", { 0 } },
		{ "DEALLOCATE PREPARE Ab", { .deallocates = "ab" } },
		{ "DEALLOCATE \"Ab\";", { .deallocates = "Ab" } },
		{ "DEALLOCATE a; DEALLOCATE b", { 0 } },
		{ "DEALLOCATE U&\"\\0061\"", { 0 } },
	};

	(void)state;
	for (size_t i = 0; i < ARRAY_LEN(all); i++) {
		const struct pg_effect *wanted = &all[i].effect;
		struct pg_effect e;

		assert_int_equal(pg_effect_of(&mem_heap, bytes_of(all[i].sql),
					      false, &e),
				 OK);
		if (e.block != wanted->block || e.resets != wanted->resets ||
		    e.discards != wanted->discards ||
		    strcmp(e.deallocates, wanted->deallocates) != 0)
			fail_msg("%s", all[i].sql);
	}
}

static void lookahead_waits_only_for_what_must_come(void **state)
{
	const struct bytes whole = BYTES(BIND DESCRIBE EXECUTE);
	struct pg_execution e;

	(void)state;
	for (size_t len = 0; len < whole.len; len++) {
		const struct bytes part = { whole.data, len };

		assert_int_equal(pg_ahead_executes(part, 0, 1000, &e),
				 PG_AHEAD_WAIT);
		assert_int_equal(pg_ahead_executes(part, 0, len, &e),
				 PG_AHEAD_NO);
	}
	assert_int_equal(pg_ahead_executes(whole, 0, 1000, &e), PG_AHEAD_YES);
	assert_true(e.describes && e.row_limit == 3 && e.end == whole.len);
	assert_int_equal(pg_ahead_executes(BYTES(BIND FLUSH), 0, 1000, &e),
			 PG_AHEAD_NO);
	assert_int_equal(pg_ahead_syncs(BYTES(""), 0, 1000), PG_AHEAD_WAIT);
	assert_int_equal(pg_ahead_syncs(BYTES(FLUSH), 0, 1000), PG_AHEAD_NO);
	assert_int_equal(pg_ahead_syncs(BYTES(FLUSH SYNC), 0, 1000),
			 PG_AHEAD_YES);
	assert_int_equal(pg_ahead_syncs(BYTES(DESCRIBE SYNC), 0, 1000),
			 PG_AHEAD_NO);
}

static void results_lose_the_engines_columns(void **state)
{
	const struct bytes result =
		BYTES("T\0\0\0\56\0\2k\0" TEXT_COLUMN "v\0" TEXT_COLUMN
		      "D\0\0\0\17\0\2\377\377\377\377\0\0\0\1x"
		      "C\0\0\0\15UPDATE 1\0");
	struct buf cut, out;
	size_t sent = 0;

	(void)state;
	buf_init(&cut, &mem_heap);
	buf_init(&out, &mem_heap);
	assert_true(pg_result_cut(&cut, result, 1));
	pg_result_describe(&out, buf_bytes(&cut));
	assert_holds(&out, BYTES("T\0\0\0\32\0\1v\0" TEXT_COLUMN));
	assert_true(pg_result_fetch(&out, buf_bytes(&cut), &sent, 1));
	assert_holds(&out, BYTES("D\0\0\0\13\0\1\0\0\0\1xs\0\0\0\4"));
	assert_true(pg_result_fetch(&out, buf_bytes(&cut), &sent, 1));
	assert_holds(&out, BYTES("C\0\0\0\15UPDATE 0\0"));
	assert_true(pg_result_cut(&out, result, 2));
	assert_holds(&out, BYTES("n\0\0\0\4C\0\0\0\15UPDATE 1\0"));
	assert_false(pg_result_cut(&out, result, 3));
	buf_fini(&cut);
	buf_fini(&out);
}

/* ---- the tracker ---- */

/* Sends one request for each letter. Execute runs `sql`; Parse defines it as "s". */
static int send_requests(struct pg_tracker *t, const char *types,
			 const char *sql)
{
	struct pg_statement *s;
	struct buf body;
	int rc;

	buf_init(&body, &mem_heap);
	buf_printf(&body, "s%c%s%c%c%c", 0, sql, 0, 0, 0);
	s = pg_statement_new(t->names.mem, buf_bytes(&body), false);
	buf_fini(&body);
	for (rc = s ? OK : E_NOMEM; rc == OK && *types; types++) {
		struct pg_sent sent = { .type = (uint8_t)*types,
					.statement = s };

		if (*types == 'P')
			sent.slot = pg_slot_get(&t->names, BYTES("s"));
		rc = *types == 'P' && !sent.slot ? E_NOMEM
						 : pg_tracker_sent(t, sent);
	}
	pg_statement_release(s);
	return rc;
}

/* Receives one reply for each letter, and checks which of them the client gets. */
static void expect_shown(struct pg_tracker *t, const char *types,
			 const char *status, const char *wanted)
{
	char shown[32] = { 0 };

	for (size_t n = 0; *types; types++) {
		const struct pg_message m = { .type = (uint8_t)*types,
					      .body = bytes_of(status) };

		if (pg_tracker_received(t, &m) & PG_FOR_CLIENT)
			shown[n++] = *types;
	}
	assert_string_equal(shown, wanted);
}

/* Checks which requests bring the session to rest. */
static void expect_rest_by(struct pg_tracker *t, const char *wanted)
{
	char types[16] = { 0 };
	struct pg_message m;
	struct bytes rest;
	struct buf out;

	buf_init(&out, &mem_heap);
	assert_int_equal(pg_tracker_rest(t, &out), OK);
	rest = buf_bytes(&out);
	for (size_t n = 0; pg_next_message(&rest, &m); n++)
		types[n] = (char)m.type;
	assert_string_equal(types, wanted);
	buf_fini(&out);
}

static void a_hidden_sync_never_commits_the_clients_work(void **state)
{
	struct pg_tracker t;

	(void)state;
	assert_int_equal(pg_tracker_init(&t, &mem_heap), OK);
	assert_int_equal(send_requests(&t, "QBE", "DELETE FROM t"), OK);
	expect_rest_by(&t, ""); /* the Query may open a block */
	expect_shown(&t, "CZ", "I", "CZ");
	expect_rest_by(&t, "CCPBES");
	expect_shown(&t, "2C3312CZ", "T", "2C");
	assert_true(t.implicit && pg_tracker_at_rest(&t));

	assert_int_equal(send_requests(&t, "BE", "COMMIT"), OK);
	assert_int_equal(send_requests(&t, "BE", "BEGIN"), OK);
	assert_int_equal(send_requests(&t, "BE", "DELETE FROM t"), OK);
	expect_rest_by(&t, "S");
	expect_shown(&t, "2C2C2EZ", "E", "2C2C2E");
	assert_true(!t.implicit && t.skipping && pg_tracker_at_rest(&t));
	pg_tracker_fini(&t);
}

static void a_name_changes_only_if_its_parse_succeeds(void **state)
{
	struct pg_tracker t;
	bool certain;

	(void)state;
	assert_int_equal(pg_tracker_init(&t, &mem_heap), OK);
	assert_int_equal(send_requests(&t, "PS", "DELETE FROM t"), OK);
	assert_int_equal(send_requests(&t, "P", "SELECT 1"), OK);
	assert_true(bytes_equal(
		pg_tracker_statement(&t, BYTES("s"), &certain)->parse.sql,
		BYTES("SELECT 1")));
	assert_true(certain);
	assert_int_equal(send_requests(&t, "S", ""), OK);
	(void)pg_tracker_statement(&t, BYTES("s"), &certain);
	assert_false(certain);
	expect_shown(&t, "1ZEZ", "I", "1ZEZ");
	assert_true(bytes_equal(
		pg_tracker_statement(&t, BYTES("s"), &certain)->parse.sql,
		BYTES("DELETE FROM t")));
	pg_tracker_completed(&t, NULL, BYTES("DEALLOCATE ALL"));
	assert_null(pg_tracker_statement(&t, BYTES("s"), &certain));
	pg_tracker_fini(&t);
}

static void a_sync_during_copy_gets_no_reply(void **state)
{
	static const char *const orders[][2] = { { "BES", "dSdcS" },
						 { "BESdcS", "" } };

	(void)state;
	for (size_t i = 0; i < ARRAY_LEN(orders); i++) {
		struct pg_tracker t;

		assert_int_equal(pg_tracker_init(&t, &mem_heap), OK);
		assert_int_equal(
			send_requests(&t, orders[i][0], "COPY t FROM STDIN"),
			OK);
		expect_shown(&t, "2G", "", "2G");
		assert_int_equal(send_requests(&t, orders[i][1], ""), OK);
		expect_shown(&t, "CZ", "I", "CZ");
		assert_true(pg_tracker_at_rest(&t));
		pg_tracker_fini(&t);
	}
}

static void lack_of_memory_leaks_nothing(void **state)
{
	int rc = E_NOMEM;

	(void)state;
	for (long n = 0; rc != OK; n++) {
		struct pg_tracker t;
		struct flaky f;

		flaky_init(&f, n);
		rc = pg_tracker_init(&t, &f.mem);
		if (rc == OK) {
			rc = send_requests(&t, "PBEBEBEBEBEBEBEBEBES", "BEGIN");
			if (!pg_portal_add(&t.names, BYTES("p"), NULL, 0))
				rc = E_NOMEM;
			pg_tracker_fini(&t);
		}
		assert_int_equal(f.live, 0);
	}
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(malformed_messages_are_rejected),
		cmocka_unit_test(the_xid_leaves_the_startup_packet),
		cmocka_unit_test(effects_follow_the_grammar),
		cmocka_unit_test(lookahead_waits_only_for_what_must_come),
		cmocka_unit_test(results_lose_the_engines_columns),
		cmocka_unit_test(a_hidden_sync_never_commits_the_clients_work),
		cmocka_unit_test(a_name_changes_only_if_its_parse_succeeds),
		cmocka_unit_test(a_sync_during_copy_gets_no_reply),
		cmocka_unit_test(lack_of_memory_leaks_nothing),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}

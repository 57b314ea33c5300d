/* MySQL's messages, against bytes written from the protocol's documentation. */
#include "proxy/my/wire/binary.h"
#include "proxy/my/wire/handshake.h"
#include "proxy/my/wire/reply.h"
#include "proxy/my/wire/text.h"

#include <setjmp.h>
#include <stdarg.h>

#include <cmocka.h>

static const struct sql_options options = { .tokens_max = 1000 };

static void assert_bytes(struct bytes got, struct bytes wanted)
{
	assert_int_equal(got.len, wanted.len);
	assert_memory_equal(got.data, wanted.data, got.len);
}

static void a_full_packet_is_followed_by_an_empty_one(void **state)
{
	uint8_t *payload = mem_alloc(&mem_heap, MYWIRE_PAYLOAD_MAX);
	uint8_t seq = 255;
	struct buf out;

	(void)state;
	buf_init(&out, &mem_heap);
	mywire_put_message(&out, &seq,
			   (struct bytes){ payload, MYWIRE_PAYLOAD_MAX });
	assert_int_equal(out.len, MYWIRE_PAYLOAD_MAX + 8);
	assert_memory_equal(out.data, "\xff\xff\xff\xff", 4);
	assert_memory_equal(out.data + out.len - 4, "\0\0\0\0", 4);
	assert_false(mywire_has_message(buf_bytes(&out)));
	buf_fini(&out);
	mem_free(&mem_heap, payload);
}

static void a_greeting_loses_only_what_cannot_be_followed(void **state)
{
	char message[] =
		"\x0a"
		"5.5.5-10.11.6-MariaDB\0\7\0\0\0noncenon\0\xfe\xff\x2d\2\0\xff\x85\x15"
		"\0\0\0\0\0\0\x3d\0\0\0cenoncenonce\0mysql_native_password";
	struct mywire_greeting g;

	(void)state;
	assert_true(mywire_read_greeting(
		(struct bytes){ (uint8_t *)message, sizeof message }, &g));
	assert_true(g.mariadb);
	assert_int_equal(g.version, 101106);
	assert_int_equal(g.connection_id, 7);
	assert_memory_equal(g.nonce, "noncenoncenoncenonce", MYWIRE_NONCE);
	mywire_set_greeting_capabilities((uint8_t *)message, &g,
					 g.capabilities & MYWIRE_FOLLOWED);
	assert_memory_equal(
		message + g.capabilities_at,
		"\xde\xff\x2d\2\0\xff\x81\x15\0\0\0\0\0\0\x1d\0\0\0", 18);
}

/* One letter for each message of a reply, which must end with the last. */
static void follow_reply(uint64_t capabilities, uint8_t command,
			 const char *letters)
{
	const struct bytes messages[128] = {
		['2'] = BYTES("\2"),
		['S'] = BYTES("\2\0"), /* two columns, without definitions */
		['P'] = BYTES("\0\1\0\0\0\2\0\1\0\0\0\0"),
		['N'] = BYTES(
			"\0\1\0\0\0\2\0\1\0\0\0\0\0"), /* the same, without */
		['d'] = BYTES("\3def"),
		['r'] = BYTES("\0\0"),
		['e'] = BYTES("\xfe\0\0\2\0"),
		['c'] = BYTES("\xfe\0\0\x42\0"),     /* a cursor exists */
		['m'] = BYTES("\xfe\0\0\x0a\0\0\0"), /* more results */
		['E'] = BYTES("\xfe\0\0\2\0\0\0"),
		['k'] = BYTES("\0\0\0\2\0\0\0"),
		['f'] = BYTES("\xfb/file"),
		['%'] = BYTES("\xff\xff\xff\1\1\1\0\0\0\0"), /* progress */
		['x'] = BYTES("\xff\x25\5#70100interrupted"),
	};
	struct mywire_reply r;

	mywire_reply_init(&r, capabilities, command,
			  command == MYWIRE_STMT_EXECUTE);
	for (const char *c = letters; *c; c++)
		if (mywire_reply_next(&r, messages[(int)*c]) == MYWIRE_PART_BAD)
			fail_msg("%s: stopped at %s", letters, c);
	if (r.state != MYWIRE_REPLY_DONE)
		fail_msg("%s: not at its end", letters);
}

static void every_form_of_reply_is_followed_to_its_end(void **state)
{
	const uint64_t no_eof = MYWIRE_DEPRECATE_EOF;

	(void)state;
	follow_reply(0, MYWIRE_QUERY, "2dderre");
	follow_reply(0, MYWIRE_QUERY,
		     "2ddcre"); /* a stored procedure's cursor */
	follow_reply(0, MYWIRE_QUERY, "2dderx");
	follow_reply(0, MYWIRE_QUERY, "%f%k");
	follow_reply(no_eof, MYWIRE_QUERY, "2ddrm2ddmk");
	follow_reply(0, MYWIRE_STMT_EXECUTE, "2ddc");
	follow_reply(0, MYWIRE_STMT_EXECUTE, "Sere");
	follow_reply(no_eof, MYWIRE_STMT_EXECUTE, "SrE");
	follow_reply(0, MYWIRE_STMT_PREPARE, "Pdedde");
	follow_reply(no_eof, MYWIRE_STMT_PREPARE, "Pddd");
	follow_reply(no_eof | MYWIRE_OPTIONAL_METADATA, MYWIRE_STMT_PREPARE,
		     "N");
	follow_reply(0, MYWIRE_STMT_FETCH, "rrc");
	follow_reply(0, MYWIRE_FIELD_LIST, "dde");
	follow_reply(0, MYWIRE_STATISTICS, "d");
	follow_reply(0, MYWIRE_STMT_CLOSE, "");
}

static void an_execution_uses_earlier_types_and_long_data(void **state)
{
	struct mywire_statement *st =
		mywire_statement_new(&mem_heap, BYTES(""), "");
	const struct bytes typed =
		BYTES("\x17\1\0\0\0\0\1\0\0\0\0\1\1\0\xfe\0\xff\1x");
	const struct bytes untyped = BYTES("\x17\1\0\0\0\0\1\0\0\0\0\0\xfe");
	struct mywire_statements all;
	struct mywire_execute e;
	struct arena arena;
	struct buf out;

	(void)state;
	arena_init(&arena, &mem_heap, 0);
	buf_init(&out, &arena.as_mem);
	assert_int_equal(mywire_statements_init(&all, &mem_heap), OK);
	assert_int_equal(mywire_statement_prepared(st, 1, 2, 0), OK);
	mywire_statements_add(&all, st);
	assert_int_equal(mywire_read_execute(0, untyped, st, &arena, &e),
			 E_INVALID);
	assert_int_equal(mywire_read_execute(0, typed, st, &arena, &e), OK);
	mywire_statements_add_long(&all, st, BYTES("\x18\1\0\0\0\1\0lo"), 4);
	mywire_statements_add_long(&all, st, BYTES("\x18\1\0\0\0\1\0ng"), 4);
	assert_int_equal(mywire_read_execute(0, untyped, st, &arena, &e), OK);
	assert_int_equal((int64_t)mywire_value_bits(&e.values[0]), -2);
	assert_bytes(e.values[1].data, BYTES("long"));
	mywire_put_execute(&out, 0, 9, &e);
	assert_bytes(buf_bytes(&out),
		     BYTES("\x17\x09\0\0\0\0\1\0\0\0\0\1\1\0\xfe\0\xfe"));
	assert_false(st->lost_long_data);
	mywire_statements_add_long(&all, st, BYTES("\x18\1\0\0\0\1\0!"), 4);
	assert_true(st->lost_long_data);
	mywire_statements_fini(&all);
	arena_fini(&arena);
}

static void statements_with_unreported_effects_are_recognised(void **state)
{
	static const struct {
		const char *sql;
		enum mywire_text_kind kind;
		const char *database;
	} cases[] = {
		{ "/* x */ commit;", MYWIRE_TEXT_ENDS_TRANSACTION, NULL },
		{ "ROLLBACK WORK TO p", MYWIRE_TEXT_ORDINARY, NULL },
		{ "COMMIT; SELECT 1", MYWIRE_TEXT_ORDINARY, NULL },
		{ "SET TRANSACTION READ ONLY", MYWIRE_TEXT_SETS_TRANSACTION,
		  NULL },
		{ "use a; SELECT 1; USE `b``c`", MYWIRE_TEXT_USE, "b`c" },
		{ "USE a; SELECT 'open", MYWIRE_TEXT_USE, "" },
		{ "SELECT ';use a' FROM t USE INDEX (i)", MYWIRE_TEXT_ORDINARY,
		  NULL },
		{ "KILL QUERY 7", MYWIRE_TEXT_KILL_QUERY, NULL },
		{ "KILL QUERY 7 + f()", MYWIRE_TEXT_ORDINARY, NULL },
		{ "KILL QUERY 7; DELETE FROM t", MYWIRE_TEXT_ORDINARY, NULL },
		{ "SHOW ERRORS LIMIT 1, 2", MYWIRE_TEXT_SHOW_CONDITIONS, NULL },
		{ "DELETE FROM t; SHOW WARNINGS", MYWIRE_TEXT_ORDINARY, NULL },
		{ "SHOW WARNINGS /*!50000 ; DELETE FROM t */",
		  MYWIRE_TEXT_ORDINARY, NULL },
		{ "SHOW COUNT(*) WARNINGS", MYWIRE_TEXT_SHOW_COUNT, NULL },
	};

	(void)state;
	for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
		struct mywire_text text;

		mywire_read_text(&text, &mem_heap, &options, true,
				 bytes_of(cases[i].sql));
		if (text.kind != cases[i].kind)
			fail_msg("%s: kind %d", cases[i].sql, text.kind);
		if (cases[i].database)
			assert_string_equal(text.database, cases[i].database);
	}
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(a_full_packet_is_followed_by_an_empty_one),
		cmocka_unit_test(a_greeting_loses_only_what_cannot_be_followed),
		cmocka_unit_test(every_form_of_reply_is_followed_to_its_end),
		cmocka_unit_test(an_execution_uses_earlier_types_and_long_data),
		cmocka_unit_test(
			statements_with_unreported_effects_are_recognised),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}

/* Seata's frames and messages, against bytes that its own classes made. */
#include <setjmp.h>
#include <stdarg.h>
#include <stdlib.h>

#include <cmocka.h>

#include "base/hex.h"
#include "base/wire/seata/frame.h"
#include "base/wire/seata/msg.h"

#define XID "10.0.0.1:8091:42"
/* BYTES() for what is static. */
#define T(text) { (const uint8_t *)("" text), sizeof(text) - 1 }

struct golden {
	const char *hex;
	struct seata_msg m;
};

static const struct golden goldens[] = {
	{ "00650005322e322e3000036170700003677270001c6b3d760a7667726f75703d677270"
	  "0a69703d3139322e302e322e320a",
	  { .type = SEATA_JOIN_TM,
	    .version = T("2.2.0"),
	    .application = T("app"),
	    .group = T("grp"),
	    .extra = T("k=v\nvgroup=grp\nip=192.0.2.2\n") } },
	{ "0066010005322e322e30",
	  { .type = SEATA_JOIN_TM_DONE,
	    .yes = 1,
	    .ok = 1,
	    .version = T("2.2.0") } },
	{ "00670005322e322e300003617070000367727000000000000572312c7232",
	  { .type = SEATA_JOIN_RM,
	    .version = T("2.2.0"),
	    .application = T("app"),
	    .group = T("grp"),
	    .resources = T("r1,r2") } },
	{ "0068010005322e322e30",
	  { .type = SEATA_JOIN_RM_DONE,
	    .yes = 1,
	    .ok = 1,
	    .version = T("2.2.0") } },
	{ "00010000ea6000027478",
	  { .type = SEATA_BEGIN, .timeout_ms = 60000, .name = T("tx") } },
	{ "00020100001031302e302e302e313a383039313a34320000",
	  { .type = SEATA_BEGIN_DONE, .ok = 1, .xid = T(XID) } },
	{ "00020000026e6f0100000000",
	  { .type = SEATA_BEGIN_DONE,
	    .text = T("no"),
	    .code = SEATA_CODE_BEGIN_FAILED } },
	{ "0007001031302e302e302e313a383039313a34320000",
	  { .type = SEATA_COMMIT, .xid = T(XID) } },
	{ "0008010009", { .type = SEATA_COMMIT_DONE, .ok = 1, .status = 9 } },
	{ "0009001031302e302e302e313a383039313a34320000",
	  { .type = SEATA_ROLLBACK, .xid = T(XID) } },
	{ "000f001031302e302e302e313a383039313a34320000",
	  { .type = SEATA_STATUS, .xid = T(XID) } },
	{ "0011001031302e302e302e313a383039313a3432000009",
	  { .type = SEATA_GLOBAL_REPORT, .xid = T(XID), .status = 9 } },
	{ "000b001031302e302e302e313a383039313a34320000066a6462633a7200000005743a"
	  "312c32000000027b7d",
	  { .type = SEATA_REGISTER,
	    .xid = T(XID),
	    .resource = T("jdbc:r"),
	    .lock_keys = T("t:1,2"),
	    .application_data = T("{}") } },
	{ "000c01000000000000000102",
	  { .type = SEATA_REGISTER_DONE, .ok = 1, .branch = 258 } },
	{ "000c0000026c6b020000000000000000",
	  { .type = SEATA_REGISTER_DONE,
	    .text = T("lk"),
	    .code = SEATA_CODE_LOCK_CONFLICT } },
	{ "000d001031302e302e302e313a383039313a343200000000000001020300000000000000",
	  { .type = SEATA_REPORT, .xid = T(XID), .branch = 258, .status = 3 } },
	{ "000e0100", { .type = SEATA_REPORT_DONE, .ok = 1 } },
	{ "0015001031302e302e302e313a383039313a34320000066a6462633a7200000003743a"
	  "3100000000",
	  { .type = SEATA_LOCK_QUERY,
	    .xid = T(XID),
	    .resource = T("jdbc:r"),
	    .lock_keys = T("t:1") } },
	{ "001601000001",
	  { .type = SEATA_LOCK_QUERY_DONE, .ok = 1, .yes = 1 } },
	{ "0003001031302e302e302e313a383039313a343200000000000001020000066a646263"
	  "3a720000000164",
	  { .type = SEATA_BRANCH_COMMIT,
	    .xid = T(XID),
	    .branch = 258,
	    .resource = T("jdbc:r"),
	    .application_data = T("d") } },
	{ "00040100001031302e302e302e313a383039313a3432000000000000010205",
	  { .type = SEATA_BRANCH_COMMIT_DONE,
	    .ok = 1,
	    .xid = T(XID),
	    .branch = 258,
	    .status = 5 } },
	{ "0005001031302e302e302e313a383039313a3432000000000000010201000161000000"
	  "00",
	  { .type = SEATA_BRANCH_ROLLBACK,
	    .xid = T(XID),
	    .branch = 258,
	    .mode = 1,
	    .resource = T("a") } },
	{ "00060100001031302e302e302e313a383039313a3432000000000000010208",
	  { .type = SEATA_BRANCH_ROLLBACK_DONE,
	    .ok = 1,
	    .xid = T(XID),
	    .branch = 258,
	    .status = 8 } },
	{ "006f0000066a6462633a720007",
	  { .type = SEATA_DELETE_UNDO_LOG,
	    .resource = T("jdbc:r"),
	    .days = 7 } },
};

static const char merged[] =
	"003b000000360002000f001031302e302e302e313a383039313a343200000007001031302e"
	"302e302e313a383039313a343200000000000700000008";

static void unhex(struct buf *out, const char *hex)
{
	buf_init(out, &mem_heap);
	for (; *hex; hex += 2)
		buf_put_u8(out, (uint8_t)strtoul((char[]){ hex[0], hex[1], 0 },
						 NULL, 16));
	assert_int_equal(buf_error(out), OK);
}

static void assert_hex(struct buf *b, const char *hex)
{
	struct buf text;

	buf_init(&text, &mem_heap);
	hex_put(&text, buf_bytes(b));
	assert_string_equal(buf_text(&text), hex);
	buf_fini(&text);
	buf_fini(b);
}

static void assert_same(const struct seata_msg *a, const struct seata_msg *b)
{
#define SAME(m)      assert_int_equal(a->m, b->m)
#define SAME_TEXT(m) assert_true(bytes_equal(a->m, b->m))
	SAME(type), SAME(timeout_ms), SAME(branch), SAME(mode), SAME(status);
	SAME(days), SAME(ok), SAME(code), SAME(yes);
	SAME_TEXT(version), SAME_TEXT(application), SAME_TEXT(group);
	SAME_TEXT(extra), SAME_TEXT(resources), SAME_TEXT(xid);
	SAME_TEXT(name), SAME_TEXT(resource), SAME_TEXT(lock_keys);
	SAME_TEXT(application_data), SAME_TEXT(text);
}

/* ---- messages ---- */

static void test_the_bytes_are_those_of_seatas_classes(void **state)
{
	(void)state;
	for (size_t i = 0; i < ARRAY_LEN(goldens); i++) {
		const struct golden *g = &goldens[i];
		struct seata_msg m;
		struct reader r;
		struct buf b;

		unhex(&b, g->hex);
		r = reader_of(buf_bytes(&b));
		assert_int_equal(seata_msg_take(&r, 1, &m), OK);
		assert_true(reader_done(&r));
		assert_same(&m, &g->m);
		buf_clear(&b);
		assert_int_equal(seata_msg_put(&b, 1, &g->m), OK);
		assert_hex(&b, g->hex);
	}
}

/* Each of them, cut anywhere, is an error and nothing else; and so it is when
 * one of its bytes is another one, or it is fine. */
static void test_a_damaged_message_is_never_read_beyond_its_end(void **state)
{
	(void)state;
	for (size_t i = 0; i < ARRAY_LEN(goldens); i++) {
		struct seata_msg m;
		struct reader r;
		struct buf b;

		unhex(&b, goldens[i].hex);
		for (size_t len = 0; len < b.len; len++) {
			uint8_t *exact = malloc(len ? len : 1);

			memcpy(exact, b.data, len);
			r = reader_of((struct bytes){ exact, len });
			assert_int_equal(seata_msg_take(&r, 1, &m), E_INVALID);
			free(exact);
		}
		for (size_t at = 0; at < b.len * 8; at++) {
			int rc;

			b.data[at / 8] ^= (uint8_t)(1 << at % 8);
			r = reader_of(buf_bytes(&b));
			rc = seata_msg_take(&r, 1, &m);
			assert_true(rc == OK || rc == E_INVALID ||
				    rc == E_UNSUPPORTED);
			b.data[at / 8] ^= (uint8_t)(1 << at % 8);
		}
		buf_fini(&b);
	}
}

static void test_version_2_says_why_somebody_is_not_let_in(void **state)
{
	const struct seata_msg no = { .type = SEATA_JOIN_TM_DONE,
				      .text = T("no"),
				      .version = T("2") };
	struct seata_msg m;
	struct reader r;
	struct buf b;

	(void)state;
	buf_init(&b, &mem_heap);
	assert_int_equal(seata_msg_put(&b, 2, &no), OK);
	r = reader_of(buf_bytes(&b));
	assert_int_equal(seata_msg_take(&r, 2, &m), OK);
	assert_same(&m, &no);
	assert_hex(&b, "00660000026e6f00000132");
}

/* The clients' decoder takes a length for signed. */
static void test_a_long_failure_is_cut_at_a_character(void **state)
{
	struct seata_msg m = { .type = SEATA_REPORT_DONE }, got;
	const size_t len = SEATA_TEXT_MAX + 5;
	uint8_t *text = malloc(len);
	struct reader r;
	struct buf b;

	(void)state;
	for (size_t i = 0; i < len; i++) /* é; the limit is within one */
		text[i] = i % 2 ? 0xA9 : 0xC3;
	m.text = (struct bytes){ text, len };
	buf_init(&b, &mem_heap);
	assert_int_equal(seata_msg_put(&b, 1, &m), OK);
	r = reader_of(buf_bytes(&b));
	assert_int_equal(seata_msg_take(&r, 1, &got), OK);
	assert_int_equal(got.text.len, SEATA_TEXT_MAX - 1);

	buf_clear(&b);
	m = (struct seata_msg){ .type = SEATA_BRANCH_COMMIT,
				.xid = T(XID),
				.resource = { text, len } };
	assert_int_equal(seata_msg_put(&b, 1, &m), E_LIMIT);
	assert_int_equal(b.len, 0);
	buf_fini(&b);
	free(text);
}

/* A client writes a length above 32767 as a negative one: it comes whole. */
static void test_a_long_text_of_a_client_comes_whole(void **state)
{
	const size_t len = 40000;
	struct seata_msg m;
	struct reader r;
	struct buf b;

	(void)state;
	buf_init(&b, &mem_heap);
	buf_put_u16(&b, SEATA_COMMIT);
	buf_put_u16(&b, (uint16_t)len);
	memset(buf_room(&b, len), 'x', len);
	buf_put_u16(&b, 0);
	r = reader_of(buf_bytes(&b));
	assert_int_equal(seata_msg_take(&r, 1, &m), OK);
	assert_int_equal(m.xid.len, len);
	buf_fini(&b);
}

/* Clients stop reading there, and would not see the application data. */
static void test_no_command_is_put_without_xid_or_resource(void **state)
{
	struct seata_msg m = { .type = SEATA_BRANCH_ROLLBACK, .xid = T(XID) };
	struct buf b;

	(void)state;
	buf_init(&b, &mem_heap);
	assert_int_equal(seata_msg_put(&b, 1, &m), E_INVALID);
	m = (struct seata_msg){ .type = SEATA_BRANCH_COMMIT,
				.resource = T("r") };
	assert_int_equal(seata_msg_put(&b, 1, &m), E_INVALID);
	m.type = 9999;
	assert_int_equal(seata_msg_put(&b, 1, &m), E_INVALID);
	assert_int_equal(b.len, 0);
	buf_fini(&b);
}

/* A server of Seata reads nothing more when the version is empty. */
static void test_a_client_without_a_version_has_the_rest(void **state)
{
	const struct seata_msg m = { .type = SEATA_JOIN_RM,
				     .application = T("app"),
				     .resources = T("r1") };
	struct seata_msg got;
	struct reader r;
	struct buf b;

	(void)state;
	buf_init(&b, &mem_heap);
	assert_int_equal(seata_msg_put(&b, 1, &m), OK);
	r = reader_of(buf_bytes(&b));
	assert_int_equal(seata_msg_take(&r, 1, &got), OK);
	assert_same(&got, &m);
	buf_fini(&b);
}

/* ---- some in one ---- */

static void test_merged_messages_come_with_their_ids(void **state)
{
	struct seata_merged all;
	struct seata_msg m;
	struct reader r;
	struct buf b;

	(void)state;
	unhex(&b, merged);
	r = reader_of(buf_bytes(&b));
	assert_int_equal(read_u16(&r), SEATA_MERGED);
	assert_int_equal(seata_merged_take(&r, 1, &all), OK);
	assert_true(reader_done(&r));
	assert_int_equal(all.n, 2);
	assert_int_equal(seata_msg_take(&all.messages, 1, &m), OK);
	assert_int_equal(m.type, SEATA_STATUS);
	assert_int_equal(read_u32(&all.ids), 7);
	assert_int_equal(seata_msg_take(&all.messages, 1, &m), OK);
	assert_int_equal(m.type, SEATA_COMMIT);
	assert_int_equal(read_u32(&all.ids), 8);
	assert_true(reader_done(&all.ids));
	buf_fini(&b);
}

static void test_a_damaged_merge_is_known(void **state)
{
	struct seata_merged all;
	struct reader r;
	struct buf b;

	(void)state;
	unhex(&b, merged);
	for (size_t len = 2; len < b.len; len++) {
		r = reader_of((struct bytes){ b.data + 2, len - 2 });
		assert_int_equal(seata_merged_take(&r, 1, &all), E_INVALID);
	}
	b.data[6] = 0x7F; /* more messages than there is room for */
	r = reader_of((struct bytes){ b.data + 2, b.len - 2 });
	assert_int_equal(seata_merged_take(&r, 1, &all), E_INVALID);
	assert_int_equal(all.n, 0);
	buf_fini(&b);
}

static void test_many_answers_are_those_of_seatas_server(void **state)
{
	const struct seata_msg branch = { .type = SEATA_REGISTER_DONE,
					  .ok = 1,
					  .branch = 0x00230bdadd7f8002 };
	const struct seata_msg report = { .type = SEATA_REPORT_DONE, .ok = 1 };
	const struct seata_msg commit = { .type = SEATA_COMMIT_DONE,
					  .ok = 1,
					  .status = 9 };
	struct buf b;
	size_t begin;

	(void)state;
	buf_init(&b, &mem_heap);
	begin = seata_many_begin(&b, SEATA_MERGED_DONE, 2);
	assert_int_equal(seata_msg_put(&b, 1, &report), OK);
	assert_int_equal(seata_msg_put(&b, 1, &commit), OK);
	seata_many_end(&b, begin);
	assert_hex(&b, "003c0000000b0002000e01000008010009");

	buf_init(&b, &mem_heap);
	begin = seata_many_begin(&b, SEATA_MERGED_DONE, 1);
	assert_int_equal(seata_msg_put(&b, 1, &branch), OK);
	seata_many_end(&b, begin);
	assert_hex(&b, "003c0000000e0001000c010000230bdadd7f8002");

	buf_init(&b, &mem_heap);
	begin = seata_many_begin(&b, SEATA_BATCH_DONE, 1);
	assert_int_equal(seata_msg_put(&b, 1, &report), OK);
	buf_put_u32(&b, 7);
	seata_many_end(&b, begin);
	assert_hex(&b, "00790000000a0001000e010000000007");
}

/* ---- frames ---- */

static int take(const char *bytes, size_t len, struct seata_frame *f,
		const char **why)
{
	size_t used;

	return seata_frame_take((struct bytes){ (const uint8_t *)bytes, len },
				1000, &used, f, why);
}

static void test_a_frame_comes_back_as_it_was_put(void **state)
{
	const struct seata_frame head = {
		.version = 1, .kind = SEATA_ANSWER, .codec = 1, .id = 0x01020304
	};
	struct seata_frame f;
	const char *why;
	size_t used;
	struct buf b;

	(void)state;
	buf_init(&b, &mem_heap);
	seata_frame_end(&b, seata_frame_begin(&b, &head));
	buf_put_text(&b, "x");
	assert_int_equal(seata_frame_take(buf_bytes(&b), 16, &used, &f, &why),
			 OK);
	assert_int_equal(used, 16);
	assert_int_equal(f.kind, SEATA_ANSWER);
	assert_int_equal(f.id, 0x01020304);
	assert_int_equal(f.body.len, 0);
	b.len--;
	assert_hex(&b, "dada010000001000100101000102"
		       "0304");
}

static void test_a_frame_that_is_cut_is_waited_for(void **state)
{
	const char frame[] = "\xDA\xDA\1\0\0\0\x17\0\x16\0\1\0\0\0\0\1"
			     "\0\1k\xFF\xFF\0x";
	struct seata_frame f;
	const char *why;

	(void)state;
	for (size_t len = 0; len < 23; len++)
		assert_int_equal(take(frame, len, &f, &why), E_AGAIN);
	assert_int_equal(take(frame, 23, &f, &why), E_INVALID);
	assert_non_null(strstr(why, "head"));
}

static void test_what_is_no_frame_is_named(void **state)
{
	static const struct {
		const char *bytes;
		size_t len;
		const char *part;
	} cases[] = {
		{ "GET / HTTP/1.1", 14, "not the protocol" },
		{ "PRI * HTTP/2.0", 14, "transport.protocol" },
		{ "\x16\x03\x01", 3, "TLS" },
		{ "\xDA\xDA\0", 3, "newer library" },
		{ "\xDA\xDA\1\0\0\0\xF", 7, "shorter" },
		{ "\xDA\xDA\1\0\0\x3\xE9", 7, "longer" },
		{ "\xDA\xDA\1\0\0\0\x10\0\x10\5\1\0\0\0\0\1", 16, "kind" },
		{ "\xDA\xDA\1\0\0\0\x10\0\x11\0\1\0\0\0\0\1", 16, "head" },
		{ "\xDA\xDA\1\0\0\0\x10\0\xF\0\1\0\0\0\0\1", 16, "head" },
	};

	(void)state;
	for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
		struct seata_frame f;
		const char *why = NULL;
		int rc = take(cases[i].bytes, cases[i].len, &f, &why);

		assert_true(rc == E_INVALID || rc == E_LIMIT);
		assert_non_null(why);
		assert_non_null(strstr(why, cases[i].part));
	}
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(test_the_bytes_are_those_of_seatas_classes),
		cmocka_unit_test(
			test_a_damaged_message_is_never_read_beyond_its_end),
		cmocka_unit_test(
			test_version_2_says_why_somebody_is_not_let_in),
		cmocka_unit_test(test_a_long_failure_is_cut_at_a_character),
		cmocka_unit_test(test_a_long_text_of_a_client_comes_whole),
		cmocka_unit_test(
			test_no_command_is_put_without_xid_or_resource),
		cmocka_unit_test(test_a_client_without_a_version_has_the_rest),
		cmocka_unit_test(test_merged_messages_come_with_their_ids),
		cmocka_unit_test(test_a_damaged_merge_is_known),
		cmocka_unit_test(test_many_answers_are_those_of_seatas_server),
		cmocka_unit_test(test_a_frame_comes_back_as_it_was_put),
		cmocka_unit_test(test_a_frame_that_is_cut_is_waited_for),
		cmocka_unit_test(test_what_is_no_frame_is_named),
	};

	return cmocka_run_group_tests_name("seata_msg", tests, NULL, NULL);
}

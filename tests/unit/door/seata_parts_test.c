/* What Seata's clients compress, and the rows that they name in a text. */
#include <setjmp.h>
#include <stdarg.h>
#include <stdlib.h>

#include <cmocka.h>
#include <zlib.h>
#include <zstd.h>

#include "base/lock_key.h"
#include "tc/door/seata/decompress.h"
#include "tc/door/seata/locks.h"

/* ---- compression ---- */

enum { LONG = 50000 };

static struct bytes pack(int compressor, struct bytes in, uint8_t *out,
			 size_t size)
{
	z_stream z = { .next_in = (Bytef *)(uintptr_t)in.data,
		       .avail_in = (uInt)in.len,
		       .next_out = out,
		       .avail_out = (uInt)size };

	if (compressor == SEATA_ZSTD)
		return (struct bytes){ out, ZSTD_compress(out, size, in.data,
							  in.len, 3) };
	if (compressor == SEATA_ZIP) {
		/* As Java's ZipOutputStream: no lengths, a file called "zip". */
		memcpy(out, "PK\3\4\x14\0\x08\x08\x08", 10);
		memset(out + 10, 0, 20);
		out[26] = 3;
		out[30] = 'z';
		out[31] = 'i';
		out[32] = 'p';
		z.next_out += 33;
		z.avail_out -= 33;
	}
	assert_int_equal(deflateInit2(&z, 6, Z_DEFLATED,
				      compressor == SEATA_GZIP  ? 31
				      : compressor == SEATA_ZIP ? -15
								: 15,
				      8, Z_DEFAULT_STRATEGY),
			 Z_OK);
	assert_int_equal(deflate(&z, Z_FINISH), Z_STREAM_END);
	assert_int_equal(deflateEnd(&z), Z_OK);
	return (struct bytes){ out, size - z.avail_out };
}

static void test_what_clients_compress_comes_whole_or_not_at_all(void **state)
{
	static const uint8_t kinds[] = { SEATA_GZIP, SEATA_ZIP, SEATA_DEFLATE,
					 SEATA_ZSTD };
	static uint8_t text[LONG], packed[2 * LONG];
	const char *why = NULL;
	struct buf b;

	(void)state;
	for (size_t i = 0; i < LONG; i++)
		text[i] = (uint8_t)(i / 7 % 200);
	buf_init(&b, &mem_heap);
	for (size_t i = 0; i < ARRAY_LEN(kinds); i++) {
		struct bytes in = pack(kinds[i], (struct bytes){ text, LONG },
				       packed, sizeof packed);

		buf_clear(&b);
		assert_int_equal(seata_decompress(&b, kinds[i], in, LONG, &why),
				 OK);
		assert_int_equal(b.len, LONG);
		assert_memory_equal(b.data, text, LONG);
		buf_clear(&b);
		assert_int_equal(
			seata_decompress(&b, kinds[i], in, LONG - 1, &why),
			E_LIMIT);
		buf_clear(&b);
		in.len /= 2;
		assert_int_equal(seata_decompress(&b, kinds[i], in, LONG, &why),
				 E_INVALID);
		buf_clear(&b);
		assert_int_equal(seata_decompress(&b, kinds[i], BYTES("noise"),
						  LONG, &why),
				 E_INVALID);
	}
	assert_int_equal(seata_decompress(&b, 4, BYTES("x"), LONG, &why),
			 E_UNSUPPORTED);
	assert_non_null(strstr(why, "transport.compressor"));
	buf_fini(&b);
}

/* By Seata's own classes of 2.6, and as lz4-java writes blocks. */
static void test_both_forms_of_lz4_are_read(void **state)
{
	static const struct bytes packed[] = {
		{ (const uint8_t *)"\x04\x22\x4d\x18\x60\x70\x73\x10\0\0\0"
				   "\x6fhello \6\0\5\x50hello\0\0\0\0",
		  31 },
		{ (const uint8_t *)"LZ4Block\x20\x10\0\0\0\x23\0\0\0\1\2\3\4"
				   "\x6fhello \6\0\5\x50hello"
				   "LZ4Block\x10\0\0\0\0\0\0\0\0\0\0\0\0",
		  58 },
	};
	const char *why = NULL;
	struct buf b;

	(void)state;
	buf_init(&b, &mem_heap);
	for (size_t i = 0; i < ARRAY_LEN(packed); i++) {
		struct bytes in = packed[i];

		buf_clear(&b);
		assert_int_equal(seata_decompress(&b, SEATA_LZ4, in, 100, &why),
				 OK);
		assert_string_equal(buf_text(&b),
				    "hello hello hello hello hello hello");
		buf_clear(&b);
		assert_int_equal(seata_decompress(&b, SEATA_LZ4, in, 34, &why),
				 E_LIMIT);
		for (in.len = 0; in.len < packed[i].len; in.len++) {
			buf_clear(&b);
			assert_int_equal(
				seata_decompress(&b, SEATA_LZ4, in, 100, &why),
				E_INVALID);
		}
	}
	buf_fini(&b);
}

/* ---- rows ---- */

struct rows {
	struct arena arena;
	struct seata_keys k;
};

static int read_rows(struct rows *r, const char *text, size_t max)
{
	arena_init(&r->arena, &mem_heap, 0);
	return seata_locks(&r->arena, BYTES("db"), SEATA_OWN, bytes_of(text),
			   max, &r->k);
}

static bool has(const struct rows *r, struct bytes key)
{
	for (size_t i = 0; i < r->k.n; i++)
		if (bytes_equal(r->k.keys[i], key))
			return true;
	return false;
}

static bool locks_conflict(const struct seata_keys *a,
			   const struct seata_keys *b)
{
	for (size_t i = 0; i < a->n; i++)
		for (size_t k = 0; k < b->n; k++)
			if ((i < a->n - a->n_shared ||
			     k < b->n - b->n_shared) &&
			    bytes_equal(a->keys[i], b->keys[k]))
				return true;
	return false;
}

static bool meet(const char *a, const char *b)
{
	struct rows ra, rb;
	bool met;

	assert_int_equal(read_rows(&ra, a, 1000), OK);
	assert_int_equal(read_rows(&rb, b, 1000), OK);
	met = locks_conflict(&ra.k, &rb.k);
	arena_fini(&ra.arena);
	arena_fini(&rb.arena);
	return met;
}

static void test_each_row_is_a_key(void **state)
{
	struct rows r;
	struct buf key;

	(void)state;
	assert_int_equal(read_rows(&r, "Orders:1,2;items:a b,7", 1000), OK);
	buf_init(&key, &mem_heap);
	lock_key_begin(&key, BYTES("db"), BYTES("orders"));
	lock_key_value(&key, BYTES("2"));
	assert_true(has(&r, buf_bytes(&key)));
	buf_clear(&key);
	lock_key_begin(&key, BYTES("db"), BYTES("items"));
	lock_key_value(&key, BYTES("a b"));
	assert_true(has(&r, buf_bytes(&key)));
	assert_int_equal(r.k.n - r.k.n_shared, 4);
	assert_int_equal(r.k.n_shared, 2);
	buf_fini(&key);
	arena_fini(&r.arena);
	assert_int_equal(read_rows(&r, "", 1000), OK);
	assert_int_equal(r.k.n, 0);
	arena_fini(&r.arena);
}

static void test_the_same_row_is_met_however_it_is_named(void **state)
{
	static const char *const same[][2] = {
		{ "t:1,2", "t:2" },
		{ "t:1;t:2", "T:2" },
		{ "t:a_b", "t:a_b" },       /* also of two columns */
		{ "t:x;y", "u:1;t:q,x;y" }, /* a ';' in a key */
		{ "t:x;y:z,bob", "t:bob" }, /* the first key is "x;y:z" */
		{ "t:x;y:z,bob;c", "t:bob;c" },
		{ "t:12:30,5", "t:12:30" }, /* a ':' in a key */
		{ "t:q;r:s,x;y:z", "t:x;y:z" },
		{ "t:,5", "t:" }, /* an empty key */
		{ "t:a,", "t:" },
		{ "t:a,;u:1", "t:" },
	};
	static const char *const others[][2] = {
		{ "t:1", "t:2" },
		{ "t:1", "u:1" },
		{ "t:1,2;u:3,4", "t:3,4" }, /* numbers have no ';' */
		{ "t:12:30", "t:12" },
	};

	(void)state;
	for (size_t i = 0; i < ARRAY_LEN(same); i++)
		assert_true(meet(same[i][0], same[i][1]));
	for (size_t i = 0; i < ARRAY_LEN(others); i++)
		assert_false(meet(others[i][0], others[i][1]));
}

/* The n-th string over a letter, a digit and the separators, shortest first. */
static void spell_key(char *out, unsigned n)
{
	for (; n > 0; n = (n - 1) / 5)
		*out++ = "a1,;:"[(n - 1) % 5];
	*out = '\0';
}

/* Writes the row's key (K) and another (O) in every position, unescaped as clients do. */
static void check_positions(enum seata_key_style style, const char *key,
			    const char *other)
{
	static const char *const forms[] = { "t:K",       "t:K,O",
					     "t:O,K",     "T:O;t:K",
					     "t:K;u:O",   "u:O;t:K",
					     "t:O,K;u:1", "u:1;t:O,K,O" };
	struct seata_keys locks[ARRAY_LEN(forms)];
	struct arena arena;
	struct buf text;

	arena_init(&arena, &mem_heap, 0);
	for (size_t i = 0; i < ARRAY_LEN(forms); i++) {
		buf_init(&text, &arena.as_mem);
		for (const char *c = forms[i]; *c; c++)
			if (*c == 'K' || *c == 'O')
				buf_put_text(&text, *c == 'K' ? key : other);
			else
				buf_put_char(&text, *c);
		assert_int_equal(seata_locks(&arena, BYTES("db"), style,
					     buf_bytes(&text), 1000, &locks[i]),
				 OK);
		for (size_t k = 0; k <= i; k++)
			if (!locks_conflict(&locks[i], &locks[k]))
				fail_msg(
					"%s misses %s: K='%s', O='%s', style %d",
					forms[i], forms[k], key, other,
					(int)style);
	}
	arena_fini(&arena);
}

static void test_every_short_key_is_locked_in_every_position(void **state)
{
	enum { UP_TO_TWO = 1 + 5 + 25, UP_TO_THREE = UP_TO_TWO + 125 };
	char key[4], other[4];

	(void)state;
	for (unsigned n = 0; n < UP_TO_TWO * UP_TO_THREE; n++) {
		spell_key(key, n % UP_TO_TWO);
		spell_key(other, n / UP_TO_TWO);
		/* The exception in locks.h: this reads as a numeric column's last key. */
		if (key[0] == '1' && strcmp(other, "1;:") == 0)
			continue;
		check_positions(SEATA_OWN, key, other);
		check_positions(SEATA_COMMON, key, other);
		check_positions(SEATA_COMMON_FOLDED, key, other);
	}
}

static void test_a_text_without_rows_or_with_too_many_is_refused(void **state)
{
	struct rows r;
	struct buf b;

	(void)state;
	assert_int_equal(read_rows(&r, "12", 10), E_INVALID);
	arena_fini(&r.arena);
	assert_int_equal(read_rows(&r, "t:1,2,3", 4), OK);
	arena_fini(&r.arena);
	assert_int_equal(read_rows(&r, "t:1,2,3,4", 4), E_LIMIT);
	arena_fini(&r.arena);
	buf_init(&b, &mem_heap);
	for (int i = 0; i < 300; i++)
		buf_printf(&b, "t%d:1;", i);
	assert_int_equal(read_rows(&r, buf_text(&b), 1000), E_LIMIT);
	arena_fini(&r.arena);
	buf_fini(&b);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(
			test_what_clients_compress_comes_whole_or_not_at_all),
		cmocka_unit_test(test_both_forms_of_lz4_are_read),
		cmocka_unit_test(test_each_row_is_a_key),
		cmocka_unit_test(
			test_every_short_key_is_locked_in_every_position),
		cmocka_unit_test(test_the_same_row_is_met_however_it_is_named),
		cmocka_unit_test(
			test_a_text_without_rows_or_with_too_many_is_refused),
	};

	return cmocka_run_group_tests_name("seata_parts", tests, NULL, NULL);
}

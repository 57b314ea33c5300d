#include "base/common_key.h"
#include "base/hash.h"
#include "tc/door/seata/locks.h"
#include "tc/door/seata/shared.h"
#include "undo/lock_keys.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stdio.h>

#include <cmocka.h>

/*
 * Rows that agents and services on Seata's client write: whoever comes second must
 * meet the other's lock, whatever both know of the key.
 */

/* ---- the setting ---- */

static void test_the_words_name_databases(void **state)
{
	const char *const words = " jdbc:postgresql://db/a?x=1=R1\n"
				  "jdbc:mysql://db/b=R2 jdbc:mariadb://db/b=R2";
	const struct bytes *all;
	struct arena arena;
	size_t n;

	(void)state;
	assert_true(seata_shared_check(words));
	assert_true(seata_shared_check(""));
	assert_false(seata_shared_check("jdbc:oracle:thin:@db/a=R"));
	assert_false(seata_shared_check("jdbc:mysql://db/a="));
	assert_false(seata_shared_check("jdbc:postgresql://db/a"));
	assert_true(bytes_equal(
		seata_shared_find(words, BYTES("jdbc:postgresql://db/a?x=1")),
		BYTES("R1")));
	assert_true(bytes_equal(
		seata_shared_find(words, BYTES("jdbc:mysql://db/b")),
		BYTES("R2")));
	assert_int_equal(
		seata_shared_find(words, BYTES("jdbc:mysql://db/c")).len, 0);
	arena_init(&arena, &mem_heap, 0);
	all = seata_shared_resources(words, &arena, &n);
	assert_int_equal(n, 3);
	assert_true(bytes_equal(all[0], BYTES("R1")));
	assert_true(bytes_equal(all[2], BYTES("R2")));
	assert_null(seata_shared_resources(NULL, &arena, &n));
	assert_int_equal(n, 0);
	arena_fini(&arena);
}

static void assert_maps(const char *url, const char *registered,
			const char *resource)
{
	char setting[256];

	(void)snprintf(setting, sizeof setting,
		       "jdbc:mysql://db/shop2=other %s=%s", url, resource);
	assert_true(seata_shared_check(setting));
	assert_int_equal(seata_shared_suspect(setting, 0), 0);
	if (!bytes_equal(seata_shared_find(setting, bytes_of(registered)),
			 bytes_of(resource)))
		fail_msg("%s is not shared by %s", registered, setting);
	assert_int_equal(
		seata_shared_find(setting, BYTES("jdbc:mysql://db/sho")).len,
		0);
}

static void test_every_url_maps_to_every_resource(void **state)
{
	/* As configured, and as a client registers it. */
	static const char *const urls[][2] = {
		{ "jdbc:mariadb://db/shop", "jdbc:mariadb://db/shop" },
		{ "jdbc:mysql://db/shop?useSSL=false&a=b",
		  "jdbc:mysql://db/shop" },
		{ "jdbc:mysql://address=(host=db)(port=1)/shop",
		  "jdbc:mysql://address=(host=db)(port=1)/shop" },
		{ "jdbc:mysql:loadbalance://a,b/shop",
		  "jdbc:mysql:loadbalance://a|b/shop" },
		{ "jdbc:postgresql://db/shop",
		  "jdbc:postgresql://db/shop?currentSchema=s" },
		{ "jdbc:postgresql://db/shop?ssl=true&currentSchema=s,t",
		  "jdbc:postgresql://db/shop?currentSchema=s!t" },
	};
	static const char *const resources[] = {
		"shop",
		"postgresql:7000000000000000001/shop",
		"mysql:AAAA+BBBB/CCCCDDDDEEEEFFFFG=/shop",
		"jdbc:mysql://a,b/shop",
	};

	(void)state;
	for (size_t u = 0; u < ARRAY_LEN(urls); u++)
		for (size_t r = 0; r < ARRAY_LEN(resources); r++)
			assert_maps(urls[u][0], urls[u][1], resources[r]);
	assert_maps("jdbc:mysql://db/shop2?a=b", "jdbc:mysql://db/shop2?a=b",
		    "exact");
}

static void test_every_entry_takes_effect_or_is_reported(void **state)
{
	static const char *const lists[] = {
		"jdbc:mysql://db/a=A,jdbc:mysql://x,y/b=B",
		"jdbc:mysql://db/a=A;jdbc:mysql://x,y/b=B;",
		"jdbc:mysql://db/a=A, jdbc:mysql://x,y/b=B"
	};

	(void)state;
	for (size_t i = 0; i < ARRAY_LEN(lists); i++) {
		assert_true(seata_shared_check(lists[i]));
		assert_true(bytes_equal(
			seata_shared_find(lists[i], BYTES("jdbc:mysql://db/a")),
			BYTES("A")));
		assert_true(bytes_equal(
			seata_shared_find(lists[i],
					  BYTES("jdbc:mysql://x,y/b")),
			BYTES("B")));
		assert_int_equal(seata_shared_shadowed(lists[i]).len, 0);
	}
	assert_true(
		bytes_equal(seata_shared_shadowed(
				    "jdbc:mysql://db/a=A jdbc:mysql://db/a=B"),
			    BYTES("B")));
}

static void test_suspect_entries_are_reported_and_others_work(void **state)
{
	static const struct {
		const char *text;
		size_t resources;
	} entries[] = {
		{ "jdbc:mysql://db/b?useSSL=false", 0 },
		{ "jdbc:postgresql://db/a?ssl=true&currentSchema=s", 0 },
		{ "jdbc:mysql://address=(host=db)/a", 0 },
		{ "jdbc:mysql://db/a=RESOURCE", 1 },
		{ "jdbc:mysql://db/a=\"id\"", 1 },
		{ "jdbc:mysql://db/a='id'", 1 },
		{ "jdbc:mysql://db/a==id", 1 },
		{ "jdbc:mysql://db/a=seata:jdbc:mysql://db/a", 1 },
	};
	const char *const oracle = "jdbc:mysql://db/a=A,jdbc:oracle:x=B";
	struct arena arena;
	char s[256];
	size_t n;

	(void)state;
	arena_init(&arena, &mem_heap, 0);
	for (size_t i = 0; i < ARRAY_LEN(entries); i++)
		for (const char *gap = " \t\n,;"; *gap; gap++) {
			(void)snprintf(s, sizeof s,
				       "%s jdbc:mysql://db/b=B%c%s",
				       entries[i].text, *gap, entries[i].text);
			assert_true(seata_shared_check(s));
			assert_int_equal(seata_shared_suspect(s, 0), 1);
			assert_int_equal(seata_shared_suspect(s, 1), 3);
			assert_int_equal(seata_shared_suspect(s, 3), 0);
			assert_true(bytes_equal(
				seata_shared_find(
					s,
					BYTES("jdbc:mysql://db/b?useSSL=false")),
				BYTES("B")));
			assert_non_null(seata_shared_resources(s, &arena, &n));
			assert_int_equal(n, 1 + 2 * entries[i].resources);
		}
	arena_fini(&arena);
	assert_true(seata_shared_check(oracle));
	assert_int_equal(seata_shared_suspect(oracle, 0), 2);
	assert_int_equal(seata_shared_find(oracle, BYTES("jdbc:oracle:x")).len,
			 0);
	assert_int_equal(seata_shared_suspect(NULL, 0), 0);
}

#define PICK(seed, list) (list)[random_next(seed) % ARRAY_LEN(list)]

struct drawn_entry {
	char registered[100];
	const char *resource;
	bool mistyped;
};

static struct drawn_entry put_entry(struct buf *out, uint64_t *seed, size_t n)
{
	static const char *const drivers[] = { "mysql", "mariadb", "postgresql",
					       "mysql:loadbalance" };
	static const char *const hosts[] = { "db", "[::1]:1", "a:1,b:2",
					     "address=(host=db)(port=1)",
					     "(host=a,port=1)" };
	static const char *const queries[] = { "", "?ssl=true",
					       "?a=&currentSchema=s,t" };
	static const char *const resources[] = { "shop", "postgresql:7/shop",
						 "mysql:A+B/C=/shop",
						 "jdbc:mysql://a,b/shop" };
	/* U stands for the URL after "jdbc:", and R for the resource. */
	static const char *const typos[] = {
		"jdbc:U",         "jdbc:U=",      "U=R",
		"seata:jdbc:U=R", "jdbc:U==R",    "jdbc:U = R",
		"jdbc:U='R'",     "\"jdbc:U=R\"", "jdbc:U=R,,"
	};
	struct drawn_entry e = { .resource = PICK(seed, resources) };
	const char *driver = PICK(seed, drivers), *host = PICK(seed, hosts);

	e.mistyped = random_next(seed) % 4 == 0;
	(void)snprintf(e.registered, sizeof e.registered,
		       "jdbc:%s://%s/db%zu%s", driver, host, n,
		       PICK(seed, queries));
	for (const char *c = e.mistyped ? PICK(seed, typos) : "jdbc:U=R"; *c;
	     c++)
		if (*c == 'U')
			buf_printf(out, "%s://%s/db%zu%s", driver, host, n,
				   PICK(seed, queries));
		else if (*c == 'R')
			buf_put_text(out, e.resource);
		else
			buf_put_char(out, *c);
	return e;
}

static void test_no_generated_entry_is_silently_ignored(void **state)
{
	static const char *const gaps[] = { " ", "\t", "\n ", ",", ";", ", " };
	struct buf setting;
	uint64_t seed = 1;

	(void)state;
	buf_init(&setting, &mem_heap);
	for (size_t round = 0; round < 10000; round++) {
		struct drawn_entry entries[3];
		const size_t n = 1 + round % ARRAY_LEN(entries);
		bool mistyped = false, effective = true, reported;
		const char *text;

		buf_clear(&setting);
		for (size_t i = 0; i < n; i++) {
			buf_put_text(&setting, i ? PICK(&seed, gaps) : "");
			entries[i] = put_entry(&setting, &seed, i);
			mistyped |= entries[i].mistyped;
		}
		text = buf_text(&setting);
		for (size_t i = 0; i < n; i++)
			effective &= bytes_equal(
				seata_shared_find(
					text, bytes_of(entries[i].registered)),
				bytes_of(entries[i].resource));
		reported = !seata_shared_check(text) ||
			   seata_shared_suspect(text, 0) > 0;
		if (reported ? !mistyped : !effective)
			fail_msg("%s: %s", reported ? "reported" : "ignored",
				 text);
	}
	buf_fini(&setting);
}

/* ---- rows ---- */

struct column_case {
	const char *type;
	enum value_type class;
	bool folds, own_letters;
	const char *value;
};

/* One row of table shop.Acc. */
static void keys_of_agent(struct lock_keys *k, struct arena *arena,
			  enum dialect dialect, const struct column_case *c,
			  size_t n)
{
	const size_t order[] = { 0, 1 };
	struct column columns[2] = { 0 };
	struct value values[2];
	struct bytes texts[2] = { 0 };
	struct row row = { .values = values, .lock_text = texts };
	struct image img = { .rows = &row, .n_rows = 1 };
	struct table t = { .dialect = dialect,
			   .schema = BYTES("shop"),
			   .name = BYTES("Acc"),
			   .columns = columns,
			   .n_columns = n,
			   .key = order,
			   .n_key = n };

	for (size_t i = 0; i < n; i++) {
		columns[i].type = bytes_of(c[i].type);
		columns[i].class = c[i].class;
		columns[i].folds = c[i].folds;
		columns[i].own_letters = c[i].own_letters;
		values[i] = (struct value){ c[i].class, bytes_of(c[i].value) };
		if (c[i].folds)
			texts[i] = BYTES("1C47"); /* as a database folds it */
	}
	img.table = &t;
	assert_int_equal(lock_keys_init(k, arena, BYTES("R")), OK);
	k->common = true;
	assert_int_equal(lock_keys_add(k, &img), OK);
}

/* The core's rule: a key can be had twice if both want it shared. */
static bool exclude(const struct lock_keys *a, const struct seata_keys *b)
{
	for (size_t i = 0; i < a->n; i++)
		for (size_t j = 0; j < b->n; j++)
			if (bytes_equal(a->keys[i], b->keys[j]) &&
			    (i < a->n - a->n_shared || j < b->n - b->n_shared))
				return true;
	return false;
}

static bool meets(enum dialect dialect, const struct column_case *c, size_t n,
		  const char *text)
{
	const enum seata_key_style rows =
		dialect == DIALECT_MYSQL ? SEATA_COMMON_FOLDED : SEATA_COMMON;
	struct lock_keys ours;
	struct seata_keys theirs;
	struct arena arena;
	bool yes;

	arena_init(&arena, &mem_heap, 0);
	keys_of_agent(&ours, &arena, dialect, c, n);
	assert_int_equal(seata_locks(&arena, BYTES("R"), rows, bytes_of(text),
				     1000, &theirs),
			 OK);
	yes = exclude(&ours, &theirs);
	lock_keys_fini(&ours);
	arena_fini(&arena);
	return yes;
}

#define INT(value)  { "int", VALUE_INT, false, false, value }
#define TEXT(value) { "varchar(20)", VALUE_TEXT, true, false, value }

static void test_a_row_has_one_lock_for_both(void **state)
{
	static const struct {
		struct column_case key[2];
		const char *text;
	} same[] = {
		{ { INT("7") }, "acc:7" },
		{ { INT("00042") }, "x:1;`shop`.`ACC`:8,42" }, /* zerofill */
		{ { INT("7"), TEXT("a_B ") }, "acc:a_b_7" },   /* any order */
		{ { TEXT("Bob  ") }, "acc:BOB" },
		{ { TEXT("007") }, "acc:007" },
		{ { TEXT("bob") },
		  "acc:b\xc3\xb6"
		  "b" }, /* o and ö */
		{ { TEXT("b\xc3\xb6"
			 "b") },
		  "acc:bob" },
		{ { TEXT("a;b") }, "acc:a;b" },
		{ { { "varchar(9)", VALUE_TEXT, true, true, "cs" } }, "acc:x" },
		{ { { "decimal(9,2)", VALUE_NUMBER, false, false, "1.50" } },
		  "acc:1.50" },
		{ { { "decimal(9,9)", VALUE_NUMBER, false, false,
		      "0.000000001" } },
		  "acc:1E-9" },
		{ { { "tinyint(1)", VALUE_INT, false, false, "1" } },
		  "acc:true" },
		{ { { "year(4)", VALUE_INT, false, false, "2026" } },
		  "acc:2026-01-01" },
		{ { { "date", VALUE_DATE, false, false, "2026-12-21" } },
		  "acc:2026-12-21" },
		{ { { "datetime", VALUE_TIMESTAMP, false, false,
		      "2026-12-21 10:00:00" } },
		  "acc:2026-12-21T10:00" },
		{ { { "binary(2)", VALUE_BYTES, false, false, "ab" } },
		  "acc:[B@1b2c3d" },
	};

	(void)state;
	for (size_t i = 0; i < ARRAY_LEN(same); i++) {
		size_t n = same[i].key[1].type ? 2 : 1;

		if (!meets(DIALECT_MYSQL, same[i].key, n, same[i].text))
			fail_msg("%s is not seen", same[i].text);
	}
}

static void test_other_rows_stay_free(void **state)
{
	const struct column_case number = INT("7"), text = TEXT("bob");
	const struct column_case exact = { "text", VALUE_TEXT, false, false,
					   "b\xc3\xb6"
					   "b" };

	(void)state;
	assert_false(meets(DIALECT_MYSQL, &number, 1, "acc:8,77;x:7"));
	assert_false(meets(DIALECT_MYSQL, &text, 1, "acc:bobby"));
	/* PostgreSQL has all letters apart, unless a column says otherwise. */
	assert_false(meets(DIALECT_POSTGRES, &exact, 1, "acc:bob"));
	assert_true(meets(DIALECT_POSTGRES, &exact, 1,
			  "acc:b\xc3\xb6"
			  "b"));
	assert_true(meets(DIALECT_POSTGRES, &text, 1, "acc:bobby"));
}

static void test_who_names_no_common_keys_is_refused(void **state)
{
	static const char words[] = "jdbc:mysql://db/b=R";
	struct request rq = { .type = RQ_REGISTER,
			      .mode = MODE_AT,
			      .resource = BYTES("R") };
	const struct column_case number = INT("7");
	struct lock_keys k;
	struct arena arena;

	(void)state;
	arena_init(&arena, &mem_heap, 0);
	keys_of_agent(&k, &arena, DIALECT_MYSQL, &number, 1);
	rq.lock_keys = k.keys;
	assert_false(seata_shared_misses(words, &rq)); /* no rows */
	rq.n_lock_keys = 1; /* what an old one would send */
	assert_true(seata_shared_misses(words, &rq));
	assert_false(seata_shared_misses(NULL, &rq));
	rq.n_lock_keys = k.n;
	assert_false(seata_shared_misses(words, &rq));
	rq.n_lock_keys = 1;
	rq.resource = BYTES("another");
	assert_false(seata_shared_misses(words, &rq));
	lock_keys_fini(&k);
	arena_fini(&arena);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(test_the_words_name_databases),
		cmocka_unit_test(test_every_url_maps_to_every_resource),
		cmocka_unit_test(test_every_entry_takes_effect_or_is_reported),
		cmocka_unit_test(
			test_suspect_entries_are_reported_and_others_work),
		cmocka_unit_test(test_no_generated_entry_is_silently_ignored),
		cmocka_unit_test(test_a_row_has_one_lock_for_both),
		cmocka_unit_test(test_other_rows_stay_free),
		cmocka_unit_test(test_who_names_no_common_keys_is_refused),
	};

	return cmocka_run_group_tests_name("seata_common", tests, NULL, NULL);
}

/*
 * The expression language: what each form means, where each error stands, and
 * that nothing made from it at random does harm.
 */

#include "base/hash.h"
#include "tc/saga/expr.h"
#include "tests/fakes/flaky.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>

#include <cmocka.h>

static const char *const root =
	"{\"a\":\"x\",\"n\":2,\"f\":19.99,\"t\":true,\"z\":null,"
	"\"id\":9007199254740993,\"huge\":1e100,\"list\":[10,{\"k\":\"v\"}],"
	"\"o\":{\"p\":{\"q\":\"deep\"},\"with space\":1},"
	"\"o2\":{\"with space\":1.0,\"p\":{\"q\":\"deep\"}},"
	"\"\xc3\xa4\":\"umlaut\",\"7\":\"seven\",\"android\":5,\"tRUE\":7,"
	"\"at\":{\"i\":1,\"0\":1,\"007\":1}}";

static int eval(struct arena *a, const char *source, struct bytes *out,
		struct expr_error *why)
{
	struct expr_scope scope = { .exception = BYTES("out_of_stock") };
	const struct val *value;
	const struct expr *e;
	int rc = val_parse(a, bytes_of(root), &scope.root);

	if (rc == OK)
		rc = expr_compile(a, bytes_of(source), &e, why);
	if (rc == OK)
		rc = expr_eval(e, &scope, a, &value, why);
	if (rc == OK)
		rc = val_print(value, a, out);
	return rc;
}

static void gives(const char *source, const char *expected)
{
	struct expr_error why = { 0 };
	struct bytes out = { 0 };
	struct arena a;
	int rc;

	arena_init(&a, &mem_heap, 0);
	rc = eval(&a, source, &out, &why);
	if (rc != OK)
		fail_msg("%s: %s at %zu", source, why.what, why.at);
	if (!bytes_equal(out, bytes_of(expected)))
		fail_msg("%s gave %.*s, not %s", source, (int)out.len,
			 (const char *)out.data, expected);
	arena_fini(&a);
}

static void fails(const char *source, size_t at, const char *what)
{
	struct expr_error why = { 0 };
	struct bytes out = { 0 };
	struct arena a;
	int rc;

	arena_init(&a, &mem_heap, 0);
	rc = eval(&a, source, &out, &why);
	if (rc != E_INVALID)
		fail_msg("%s did not fail", source);
	if (why.at != at || !strstr(why.what, what))
		fail_msg("%s: '%s' at %zu", source, why.what, why.at);
	arena_fini(&a);
}

static void test_paths_lead_to_what_is_there_or_to_null(void **state)
{
	(void)state;
	gives("[a]", "\"x\"");
	gives("a", "\"x\"");
	gives("['a']", "\"x\"");
	gives("[ a ]", "\"x\"");
	gives("#root.a", "\"x\"");
	gives("#root[a]", "\"x\"");
	gives("[o].p.q", "\"deep\"");
	gives("o.p.q", "\"deep\"");
	gives("[o]['p'][q]", "\"deep\"");
	gives("[o]['with space']", "1");
	gives("[o][with space]", "1");
	gives("[list][0]", "10");
	gives("[list][1].k", "\"v\"");
	gives("[list][2]", "null");
	gives("[list].k", "null");
	gives("[nowhere].at.all[3]", "null");
	gives("[\xc3\xa4]", "\"umlaut\"");
	gives("\xc3\xa4", "\"umlaut\"");
	gives("[at][0]", "1");
	gives("[at][7]", "null");
	gives("[7]", "\"seven\"");
	gives("#root[7]", "\"seven\"");
	gives("1", "1");
	gives("-1.50", "-1.5");
}

static void test_conditions_of_state_machines(void **state)
{
	(void)state;
	gives("[a] == 'x'", "true");
	gives("[a] == \"x\"", "true");
	gives("[a] != 'x'", "false");
	gives("[n] > 1", "true");
	gives("[n] >= 2 and [n] <= 2", "true");
	gives("[n] < 2 || [t] == true", "true");
	gives("#root == null", "false");
	gives("#root != null", "true");
	gives("[z] == null && [nowhere] == null", "true");
	gives("$Exception{out_of_stock}", "true");
	gives("$Exception{java.lang.Throwable}", "true");
	gives("$Exception{io.x.Other}", "false");
	gives("not [t]", "false");
	gives("!(1 == 2)", "true");
	gives("!!true", "true");
	gives("true or false and false", "true");
	gives("android == 5", "true");
	gives("'it''s' == \"it's\"", "true");
	gives("[a] == 2", "false");
	gives("[o] == [o2]", "true");
	gives("[list] == [o]", "false");
	gives("'abc' < 'abd'", "true");
}

static void test_booleans_in_every_letter_case(void **state)
{
	static const char *const words[] = { "true", "false" };

	(void)state;
	for (size_t w = 0; w < ARRAY_LEN(words); w++)
		for (unsigned upper = 0; upper < 32; upper++) {
			char word[6] = "";

			for (size_t i = 0; words[w][i]; i++)
				word[i] = (char)(words[w][i] -
						 (upper >> i & 1 ? 'a' - 'A'
								 : 0));
			gives(word, strcmp(word, "tRUE") == 0 ? "7" : words[w]);
		}
	gives("[t] == True", "true");
	gives("[True]", "null");
	gives("Truer", "null");
}

static void test_a_computed_index_is_an_error(void **state)
{
	(void)state;
	fails("[list][n]", 6, "constant");
	fails("[list][n - 1]", 6, "constant");
	fails("[list][-1] ?: 0", 6, "constant");
	fails("[list][0 + 1]", 6, "constant");
	fails("[o][#root.a]", 3, "constant");
	fails("[o][#a]", 3, "constant");
	/* A value may be a list in one run and an object in the next. */
	gives("[list][k]", "null");
	gives("[list]['n']", "null");
	gives("[list].n", "null");
	gives("[o][n]", "null");
	gives("[o][#text]", "null");
}

static void test_texts_are_joined(void **state)
{
	(void)state;
	gives("'order-' + [n]", "\"order-2\"");
	gives("[a] + '/' + [n] * 2 + 1", "\"x/41\"");
	gives("1 + 1 + [a]", "\"2x\"");
	gives("[a] + [f]", "\"x19.99\"");
	gives("'a' + 'b' == 'ab'", "true");
	gives("'a' + 'b' == 'a' + 'b'", "true");
	gives("'a' + 'b' < 'a' + 'c'", "true");
	fails("'a' + [z]", 6, "not a number");
	fails("'a' + 1 / 3", 8, "decimal");
	fails("'a' * 2", 0, "not a number");
	fails("-'a'", 1, "not a number");
	fails("'a' + 1 < 2 * 3", 4, "not a number");
}

static void test_what_is_joined_is_bounded(void **state)
{
	struct buf source;
	struct expr_error why;
	struct bytes out;
	struct arena a;

	(void)state;
	buf_init(&source, &mem_heap);
	buf_put_char(&source, '\'');
	for (int i = 0; i < 50000; i++)
		buf_put_char(&source, 'x');
	buf_put_text(&source, "' + 1");
	for (int i = 0; i < 30; i++)
		buf_put_text(&source, " + 1");
	arena_init(&a, &mem_heap, 0);
	assert_int_equal(eval(&a, buf_text(&source), &out, &why), E_INVALID);
	assert_non_null(strstr(why.what, "too long"));
	arena_fini(&a);
	buf_fini(&source);
}

static void test_sizes(void **state)
{
	(void)state;
	gives("[list].size()", "2");
	gives("#root != null && #root.size() > 0", "true");
	gives("[o].size() - 1", "1");
	gives("'\xc3\xa4x'.length( )", "2");
	gives("o.size", "null"); /* a member that isn't there */
	gives("[o]?.p?.q", "\"deep\"");
	gives("[nowhere]?.p", "null");
	fails("[z].size()", 3, "has a size");
	fails("[n].size()", 3, "has a size");
	fails("[a].size(1)", 9, ") is expected");
}

static void test_one_or_the_other(void **state)
{
	(void)state;
	gives("[n] > 1 ? 'many' : 'one'", "\"many\"");
	gives("[n] > 2 ? 'many' : [n] > 1 ? 'two' : 'one'", "\"two\"");
	gives("([t] ? 1 : 2) + 1", "2");
	gives("[z] ?: 'none'", "\"none\"");
	gives("'' ?: [a]", "\"x\"");
	gives("[a] ?: 1 / 0", "\"x\"");
	gives("[t] ? 1 : 1 / 0", "1");
	fails("[n] ? 1 : 2", 0, "neither");
	fails("[t] ? 1", 7, ": is expected");
	fails("[t] ? : 2", 6, "a value");
}

static void test_numbers_are_exact(void **state)
{
	(void)state;
	gives("[id] == 9007199254740992", "false");
	gives("[id] > 9007199254740992", "true");
	gives("[id]", "9007199254740993");
	gives("0.1 + 0.2 == 0.3", "true");
	gives("0.1 + 0.2", "0.3");
	gives("[f] * 100 == 1999", "true");
	gives("1 == 1.000", "true");
	gives("100e-2 == 1", "true");
	gives("1.5e3", "1.5e3");
	gives("1 / 3 < 0.34", "true");
	gives("1 / 3 + 2 / 3 == 1 * 1", "true");
	gives("2 / 5 >= 0.4", "true");
	gives("7 % 4", "3");
	gives("1 - 2 - 3", "-4");
	gives("2 + 3 * 4", "14");
	gives("1 / 8", "0.125");
	gives("-1 / 8", "-0.125");
	gives("-[n] < 0", "true");
	gives("-3 < -2", "true");
	gives("-0.01 + 0", "-0.01");
	gives("[huge] == [huge]", "true");
	gives("9223372036854775807 > 9223372036854775806", "true");
}

static void test_and_or_leave_what_is_decided_alone(void **state)
{
	(void)state;
	gives("true or [a] > 1", "true");
	gives("false and [a] > 1", "false");
	fails("false or [a] > 1", 13, "order");
}

static void test_errors_have_a_position(void **state)
{
	(void)state;
	fails("", 0, "a value");
	fails("[a] == ", 7, "a value");
	fails("[a", 2, "]");
	fails("[]", 1, "a name");
	fails("[a] = 'x'", 4, "an operator");
	fails("'open", 0, "no end");
	fails("(1", 2, ")");
	fails("1 2", 2, "an operator");
	fails("1 == 1 == 1", 7, "an operator");
	fails("[list].sort() > 0", 11, "no calls");
	fails("[list].?[#this == 1]", 7, "a name");
	fails("T(java.lang.Runtime)", 1, "no calls");
	fails("$Sequence.BUSINESS_KEY", 0, "a value");
	fails("$Exception{", 11, "the name");
	fails("#other", 0, "a value");
	fails("12ab", 0, "no number");
	fails("a.", 2, "a name");
	fails("[a] > 1", 4, "order");
	fails("[z] < 1", 4, "order");
	fails("[a] - 1", 0, "not a number");
	fails("[n] and true", 0, "neither");
	fails("true and [n]", 9, "neither");
	fails("not [n]", 4, "neither");
	fails("1 / 0", 2, "quotient");
	fails("1.5 % 2", 4, "quotient");
	fails("1 / 3", 2, "decimal");
	fails("[huge] + 1", 0, "too big");
	fails("9223372036854775807 + 1 > 0", 20, "too big");
	fails("\xff", 0, "UTF-8");
}

static void test_depth_is_bounded(void **state)
{
	static const char signs[] = "(!-[.?";
	char source[4096];

	(void)state;
	for (size_t s = 0; s < sizeof signs - 1; s++) {
		struct expr_error why;
		struct bytes out;
		struct arena a;

		memset(source, signs[s], sizeof source - 1);
		source[sizeof source - 1] = '\0';
		if (signs[s] == '.')
			for (size_t i = 0; i < sizeof source - 1; i += 2)
				source[i] = 'a';
		arena_init(&a, &mem_heap, 0);
		assert_int_equal(eval(&a, source, &out, &why), E_INVALID);
		arena_fini(&a);
	}
}

static void test_anything_at_random_is_an_answer(void **state)
{
	static const char *const pieces[] = {
		"[a]",     "[n]",   "==",   " < ",   "and ",
		" or ",    "not ",  "!",    "(",     ")",
		"1",       "'x'",   "null", "true",  ".p",
		"[0]",     "#root", "-",    "+",     "$Exception{x}",
		"/",       "%",     "[o]",  "0.5e2", "\"",
		"\\",      "[",     "]",    "*",     ">=",
		"!=",      "&&",    "?",    "?:",    ":",
		".size()",
	};
	uint64_t seed = 7;
	size_t taken = 0;

	(void)state;
	for (int i = 0; i < 60000; i++) {
		size_t n = 1 + random_next(&seed) % 7;
		struct expr_error why = { 0 };
		struct bytes out;
		struct arena a;
		struct buf b;
		int rc;

		buf_init(&b, &mem_heap);
		while (n-- > 0)
			buf_put_text(
				&b,
				pieces[random_next(&seed) % ARRAY_LEN(pieces)]);
		arena_init(&a, &mem_heap, 0);
		rc = eval(&a, buf_text(&b), &out, &why);
		assert_true(rc == OK || rc == E_INVALID);
		if (rc == OK) {
			assert_true(json_valid(out));
			taken++;
		} else {
			assert_non_null(why.what);
			assert_in_range(why.at, 0, b.len);
		}
		arena_fini(&a);
		buf_fini(&b);
	}
	assert_in_range(taken, 1000, 50000);
}

static void test_no_memory_is_said_and_leaks_nothing(void **state)
{
	struct expr_error why;
	struct bytes out;
	struct flaky f;
	long n = -1;
	int rc;

	(void)state;
	do {
		struct arena a;

		flaky_init(&f, ++n);
		arena_init(&a, &f.mem, 1);
		rc = eval(&a,
			  "[o].p['q'] == 'it''s' or -[n] * 3 < 1 and "
			  "$Exception{x}",
			  &out, &why);
		assert_int_equal(rc, f.calls > n ? E_NOMEM : OK);
		arena_fini(&a);
		assert_int_equal(f.live, 0);
	} while (f.calls > n);
	assert_true(n > 40);
}

/* ---- generated expressions: each put_ function returns the value of its text ---- */

struct expr_draft {
	struct buf text;
	uint64_t seed;
	bool bare; /* no brackets, which do not nest */
};

static int draw(struct expr_draft *d, size_t n)
{
	return (int)(random_next(&d->seed) % n);
}

static void put_token(struct expr_draft *d, const char *token)
{
	static const char *const blanks[] = { "", "", "", " ", "\t", "\r\n" };

	buf_printf(&d->text, "%s%s", token, blanks[draw(d, ARRAY_LEN(blanks))]);
}

static void put_member(struct expr_draft *d, const char *name, bool top)
{
	const int form = draw(d, d->bare ? 2 : 4);

	if (top && draw(d, 4) == 0) {
		buf_put_text(&d->text, "#root");
		top = false;
	}
	if (form < 2) {
		buf_printf(&d->text, "%s%s",
			   top    ? ""
			   : form ? "?."
				  : ".",
			   name);
		return;
	}
	put_token(d, "[");
	buf_printf(&d->text, form == 2 ? "%s" : "'%s'", name);
	put_token(d, "");
	buf_put_char(&d->text, ']');
}

static int64_t put_sum(struct expr_draft *d, int depth);
static bool put_condition(struct expr_draft *d, int depth);

static int64_t put_factor(struct expr_draft *d, int depth)
{
	int64_t value = draw(d, 4), other;
	bool first;

	switch (draw(d, depth > 0 ? 8 : 4)) {
	case 0:
		buf_printf(&d->text, "%d", (int)value);
		return value;
	case 1:
		put_member(d, "n", true);
		return 2;
	case 2:
		put_member(d, "at", true);
		if (d->bare || value < 2)
			put_member(d, "i", false);
		else
			put_token(d, value == 2 ? "[0]" : "[007]");
		return 1;
	case 3:
		put_member(d, "list", true);
		first = !d->bare && draw(d, 2);
		put_token(d, first ? "[0" : ".size(");
		put_token(d, first ? "]" : ")");
		return first ? 10 : 2;
	case 4:
		put_token(d, "-");
		return -put_factor(d, depth - 1);
	case 5:
		put_token(d, "(");
		first = put_condition(d, depth - 1);
		put_token(d, "?");
		value = put_sum(d, depth - 1);
		put_token(d, ":");
		other = put_sum(d, depth - 1);
		put_token(d, ")");
		return first ? value : other;
	default:
		put_token(d, draw(d, 2) ? "(" : "(nowhere ?:");
		value = put_sum(d, depth - 1);
		put_token(d, ")");
		return value;
	}
}

static int64_t put_sum(struct expr_draft *d, int depth)
{
	static const char *const signs[] = { "-", "*", "+" };
	int64_t sum = 0, term = put_factor(d, depth);

	for (int n = draw(d, 3); n > 0; n--) {
		const int sign = draw(d, 3);

		put_token(d, "");
		put_token(d, signs[sign]);
		if (sign != 1) {
			sum += term;
			term = sign - 1;
		}
		term *= put_factor(d, depth - 1);
	}
	return sum + term;
}

static bool put_predicate(struct expr_draft *d, int depth)
{
	static const char *const words[] = { "false", "true",  "False",
					     "True",  "FALSE", "TRUE" };
	/* The bits of the position from 1 stand for less, equal and greater. */
	static const char *const signs[] = { "<", "==", "<=", ">", "!=", ">=" };
	const int i = draw(d, 6);
	int64_t difference;
	bool value;

	switch (draw(d, depth > 0 ? 3 : 2)) {
	case 0:
		if (draw(d, 2)) {
			put_member(d, "t", true);
			put_token(d, "==");
		}
		put_token(d, words[i]);
		return i % 2;
	case 1:
		difference = put_sum(d, depth);
		put_token(d, signs[i]);
		difference -= put_sum(d, depth);
		return (i + 1) & (difference < 0 ? 1 : difference == 0 ? 2 : 4);
	default:
		put_token(d, i % 2 ? "!(" : "not (");
		value = put_condition(d, depth - 1);
		put_token(d, ")");
		return !value;
	}
}

static bool put_condition(struct expr_draft *d, int depth)
{
	static const char *const signs[] = { "&&", " and ", "||", " or " };
	bool any = false, all = put_predicate(d, depth);

	for (int n = draw(d, 3); n > 0; n--) {
		const int sign = draw(d, 4);

		put_token(d, signs[sign]);
		if (sign >= 2) {
			any |= all;
			all = true;
		}
		all &= put_predicate(d, depth);
	}
	return any || all;
}

static void test_generated_expressions_have_their_value(void **state)
{
	struct expr_draft d = { .seed = 1 };

	(void)state;
	buf_init(&d.text, &mem_heap);
	for (int i = 0; i < 5000; i++) {
		char value[24];

		buf_clear(&d.text);
		if (i % 2)
			(void)snprintf(value, sizeof value, "%lld",
				       (long long)put_sum(&d, i % 3));
		else
			(void)snprintf(value, sizeof value, "%s",
				       put_condition(&d, i % 3) ? "true"
								: "false");
		gives(buf_text(&d.text), value);
	}
	buf_fini(&d.text);
}

static void test_no_generated_index_is_read_as_a_name(void **state)
{
	struct expr_draft d = { .seed = 1, .bare = true };

	(void)state;
	buf_init(&d.text, &mem_heap);
	for (int i = 0; i < 5000; i++) {
		const char *source;

		buf_clear(&d.text);
		put_token(&d, "list[");
		if (i % 5 == 0) {
			(void)put_condition(&d, 0);
			put_token(&d, "? 0 :");
		}
		(void)put_sum(&d, i % 2);
		buf_put_char(&d.text, ']');
		source = buf_text(&d.text);
		if (source[5 + strspn(source + 5, "0123 \t\r\n")] != ']')
			fails(source, 4, "constant");
	}
	buf_fini(&d.text);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(test_paths_lead_to_what_is_there_or_to_null),
		cmocka_unit_test(test_conditions_of_state_machines),
		cmocka_unit_test(test_booleans_in_every_letter_case),
		cmocka_unit_test(test_a_computed_index_is_an_error),
		cmocka_unit_test(test_texts_are_joined),
		cmocka_unit_test(test_what_is_joined_is_bounded),
		cmocka_unit_test(test_sizes),
		cmocka_unit_test(test_one_or_the_other),
		cmocka_unit_test(test_numbers_are_exact),
		cmocka_unit_test(test_and_or_leave_what_is_decided_alone),
		cmocka_unit_test(test_errors_have_a_position),
		cmocka_unit_test(test_depth_is_bounded),
		cmocka_unit_test(test_anything_at_random_is_an_answer),
		cmocka_unit_test(test_no_memory_is_said_and_leaks_nothing),
		cmocka_unit_test(test_generated_expressions_have_their_value),
		cmocka_unit_test(test_no_generated_index_is_read_as_a_name),
	};

	return cmocka_run_group_tests_name("saga_expr", tests, NULL, NULL);
}

/* SET treaty_xid in both dialects, and the xid of a connection. */
#include "proxy/xid/xid_command.h"

#include <setjmp.h>
#include <stdarg.h>

#include <cmocka.h>

#define A  "tc:7090:1"
#define B  "tc:7090:2"
#define PG DIALECT_POSTGRES
#define MY DIALECT_MYSQL

struct spelling {
	enum dialect dialect;
	const char *text;
};

static struct xid_command parse(struct spelling s, enum xid_command_kind kind)
{
	struct xid_command c;

	if (xid_command_parse(&c, &mem_heap, s.dialect, NULL,
			      bytes_of(s.text)) != kind)
		fail_msg("%s: kind %d, not %d", s.text, c.kind, kind);
	return c;
}

static void every_spelling_gives_the_value(void **state)
{
	static const struct spelling all[] = {
		{ PG, "SET treaty_xid = '" A "'" },
		{ PG, "set TREATY_XID to '" A "';" },
		{ PG, "; /* a */ SET SESSION \"treaty_xid\"='" A "' ;; -- b" },
		{ PG, "SET treaty_xid = E'" A "'" },
		{ PG, "SET treaty_xid = $x$" A "$x$" },
		{ PG, "SET treaty_xid_once TO '" A "'" },
		{ MY, "SET treaty_xid='" A "' # c" },
		{ MY, "SET `treaty_xid` := \"" A "\";" },
		{ MY, "SET @@treaty_xid = '" A "'" },
		{ MY, "SET @@SESSION.treaty_xid_once = '" A "'" },
		{ MY, "SET LOCAL treaty_xid = '" A "'" },
	};

	(void)state;
	for (size_t i = 0; i < ARRAY_LEN(all); i++) {
		struct xid_command c = parse(all[i], XID_COMMAND_SET);

		assert_int_equal(c.len, strlen(A));
		assert_memory_equal(c.value, A, c.len);
		assert_int_equal(c.once, strstr(all[i].text, "_once") != NULL);
	}
}

static void other_uses_of_the_name_are_ordinary_sql(void **state)
{
	static const struct spelling all[] = {
		{ PG, "" },
		{ PG, "UPDATE t SET treaty_xid = '" A "'" },
		{ PG, "SELECT 'x; SET treaty_xid = 1'" },
		{ PG, "SELECT 1 -- ; SET treaty_xid = ''" },
		{ PG, "SET search_path = a, treaty_xid" },
		{ PG, "SET treaty_xids = ''" },
		{ MY, "UPDATE t SET a = 1, treaty_xid = ''" },
		{ MY, "SET @a = (SELECT f(1, treaty_xid) FROM t)" },
		{ MY, "SET @treaty_xid = 1" },
	};

	(void)state;
	for (size_t i = 0; i < ARRAY_LEN(all); i++)
		(void)parse(all[i], XID_COMMAND_NONE);
}

static void a_mixed_or_malformed_text_is_refused(void **state)
{
	static const struct spelling all[] = {
		{ PG, "SET treaty_xid = '" A "'; UPDATE t SET a = 1" },
		{ PG, "BEGIN; SET treaty_xid_once = '" A "'" },
		{ PG, "SET LOCAL treaty_xid = '" A "'" },
		{ PG, "SET treaty_xid = $1" },
		{ PG, "SET treaty_xid TO DEFAULT" },
		{ PG, "SET treaty_xid = '" A },
		{ PG, "SET treaty_xid" },
		{ MY, "SET treaty_xid = '" A "', autocommit = 0" },
		{ MY, "SET autocommit = 0, treaty_xid = '" A "'" },
		{ MY, "SET GLOBAL treaty_xid = '" A "'" },
		{ MY, "SET @@global.treaty_xid = '" A "'" },
		{ MY, "SET treaty_xid = ?" },
		{ MY, "SET treaty_xid = CONCAT('a', 'b')" },
	};
	struct buf why;

	(void)state;
	buf_init(&why, &mem_heap);
	for (size_t i = 0; i < ARRAY_LEN(all); i++) {
		struct xid_command c = parse(all[i], XID_COMMAND_BAD);
		struct xid_state s;

		xid_state_init(&s, false, NULL);
		buf_clear(&why);
		assert_int_equal(xid_command_run(&c, &s, &why), E_INVALID);
		assert_non_null(strstr(buf_text(&why), "SET treaty_xid"));
		assert_false(xid_state_may_write(&s));
	}
	buf_fini(&why);
}

static int set(struct xid_state *s, const char *value, bool once)
{
	struct buf why;
	int rc;

	buf_init(&why, &mem_heap);
	rc = xid_state_set(s, bytes_of(value), once, &why);
	assert_int_equal(why.len > 0, rc != OK);
	buf_fini(&why);
	return rc;
}

static void expect_unsaid(const struct xid_state *s)
{
	assert_null(xid_state_current(s));
	assert_false(xid_state_may_write(s));
}

static void an_unsaid_connection_writes_only_if_it_never_joined(void **state)
{
	struct xid_state s;

	(void)state;
	xid_state_init(&s, true, NULL);
	expect_unsaid(&s);
	xid_state_init(&s, false, NULL);
	xid_state_reset(&s);
	assert_true(xid_state_may_write(&s));
	assert_int_equal(set(&s, "", false), OK);
	assert_true(xid_state_may_write(&s));
	assert_null(xid_state_current(&s));
	xid_state_reset(&s);
	expect_unsaid(&s);
	assert_int_equal(set(&s, A, false), OK);
	assert_int_equal(set(&s, "no xid", false), E_INVALID);
	expect_unsaid(&s);
}

static void once_lasts_for_one_local_transaction(void **state)
{
	struct xid_state s;

	(void)state;
	xid_state_init(&s, false, NULL);
	assert_int_equal(set(&s, A, false), OK);
	xid_state_transaction_ended(&s);
	assert_string_equal(xid_state_current(&s), A);
	assert_int_equal(set(&s, B, true), OK);
	assert_string_equal(xid_state_current(&s), B);
	xid_state_transaction_ended(&s);
	expect_unsaid(&s);
}

static void a_pinned_connection_cannot_leave_its_xid(void **state)
{
	struct xid_state s;

	(void)state;
	xid_state_init(&s, false, A);
	assert_int_equal(set(&s, B, false), E_STATE);
	assert_int_equal(set(&s, "", false), E_STATE);
	assert_int_equal(set(&s, A, true), OK);
	xid_state_transaction_ended(&s);
	xid_state_reset(&s);
	assert_string_equal(xid_state_current(&s), A);
	assert_true(xid_state_may_write(&s));
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(every_spelling_gives_the_value),
		cmocka_unit_test(other_uses_of_the_name_are_ordinary_sql),
		cmocka_unit_test(a_mixed_or_malformed_text_is_refused),
		cmocka_unit_test(
			an_unsaid_connection_writes_only_if_it_never_joined),
		cmocka_unit_test(once_lasts_for_one_local_transaction),
		cmocka_unit_test(a_pinned_connection_cannot_leave_its_xid),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}

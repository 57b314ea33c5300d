/* Which of two database servers keeps a resource id. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>

#include <cmocka.h>

#include "tc/door/agents/claims.h"

static struct bytes rival;

/* A server is known by the time when it took over; the first did so at 1. */
static int claim(struct claims *c, const char *address, uint64_t since_ms,
		 uint64_t predecessor, uint64_t now_ms)
{
	const struct msg m = { .resource = BYTES("db"),
			       .name = bytes_of(address),
			       .client_key = since_ms,
			       .first_id = 1,
			       .count = since_ms,
			       .holder_age_ms = now_ms - since_ms,
			       .existed = predecessor != 0,
			       .branch = predecessor };

	return claims_put(c, &m, now_ms, &rival);
}

static void test_a_successor_is_accepted_unless_its_predecessor_lives(
	void **state)
{
	struct claims c;

	(void)state;
	claims_init(&c, &mem_heap);
	assert_int_equal(claim(&c, "a", 1, 0, 50000), OK);
	assert_int_equal(claim(&c, "b", 50100, 1, 50100), OK);
	assert_int_equal(claim(&c, "c", 50200, 1, 50200), E_STATE);
	assert_int_equal(claim(&c, "b", 50100, 1, 55000), OK);
	assert_int_equal(claim(&c, "a", 1, 0, 56000), OK);
	assert_int_equal(claim(&c, "b", 50100, 1, 57000), E_CONFLICT);
	assert_true(bytes_equal(rival, BYTES("a")));
	assert_int_equal(claim(&c, "b", 50100, 1, 56000 + CLAIM_EXPIRY_MS), OK);
	claims_fini(&c);
}

static void test_the_original_wins_although_a_copy_claimed_first(void **state)
{
	struct claims c;

	(void)state;
	claims_init(&c, &mem_heap);
	assert_int_equal(claim(&c, "b", 50000, 0, 50000), OK);
	assert_int_equal(claim(&c, "a", 1, 0, 50100), OK);
	assert_int_equal(claim(&c, "b", 50000, 0, 50200), E_STATE);
	assert_int_equal(claim(&c, "c", 50300, 7, 50300), E_STATE);
	assert_int_equal(claims_put(&c, &(struct msg){ .type = MSG_CLAIM },
				    50400, &rival),
			 E_LIMIT);
	claims_fini(&c);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(
			test_a_successor_is_accepted_unless_its_predecessor_lives),
		cmocka_unit_test(
			test_the_original_wins_although_a_copy_claimed_first),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}

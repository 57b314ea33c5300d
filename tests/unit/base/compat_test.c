#include "base/conf/compat.h"

#include "base/base.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stdlib.h>

#include <cmocka.h>

static void test_only_todays_behaviour_may_be_asked_for(void **state)
{
	static const char *const passing[] = { "", " ", "0.9", " 0.9\r\n" };
	static const char *const refused[] = { "0.3",   "0.5",   "0.8", "0.10",
					       "0.9.0", "0.9 x", "yes" };

	(void)state;
	assert_int_equal(unsetenv("TREATY_COMPAT"), 0);
	assert_null(compat_refusal());
	for (size_t i = 0; i < ARRAY_LEN(passing); i++) {
		assert_int_equal(setenv("TREATY_COMPAT", passing[i], 1), 0);
		assert_null(compat_refusal());
	}
	for (size_t i = 0; i < ARRAY_LEN(refused); i++) {
		assert_int_equal(setenv("TREATY_COMPAT", refused[i], 1), 0);
		assert_string_equal(
			compat_refusal(),
			"TREATY_COMPAT asks for a behaviour that Treaty no longer has; follow the upgrade steps in the changelog, and unset it");
	}
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(test_only_todays_behaviour_may_be_asked_for),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}

#include "base/conf/compat.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>

#include <cmocka.h>

static void set_variables(const char *url, const char *server,
			  const char *compat)
{
	const char *const names[] = { "TREATY_COORDINATOR_URL", "TREATY_SERVER",
				      "TREATY_COMPAT" };
	const char *const values[] = { url, server, compat };

	for (size_t i = 0; i < ARRAY_LEN(names); i++)
		assert_int_equal(strcmp(values[i], "-") == 0
					 ? unsetenv(names[i])
					 : setenv(names[i], values[i], 1),
				 0);
}

static void test_the_variables_rank_as_in_the_packages(void **state)
{
	FILE *file = fopen(CASES, "r");
	char line[256], url[64], server[64], compat[8], host[16], level[8],
		warnings[16];
	size_t n_rows = 0;

	(void)state;
	assert_non_null(file);
	while (fgets(line, sizeof line, file)) {
		struct compat_environment e;

		if (line[0] == '#' ||
		    sscanf(line, "%63s %63s %7s - - - %15s %*s %7s %15s", url,
			   server, compat, host, level, warnings) != 6)
			continue;
		n_rows++;
		set_variables(url, server, compat);
		e = compat_read_environment();
		assert_memory_equal(e.url ? strstr(e.url, "//") + 2
					  : "127.0.0.1",
				    host, strlen(host));
		assert_int_equal(e.level, compat_parse(bytes_of(level)));
		assert_int_equal(e.urls_differ,
				 strstr(warnings, "differ") != NULL);
		assert_int_equal(e.source == COMPAT_BY_DEFAULT,
				 strstr(warnings, "unset") != NULL);
	}
	(void)fclose(file);
	assert_true(n_rows >= 8);
}

static void test_an_empty_or_unknown_value_leaves_the_level_on(void **state)
{
	(void)state;
	set_variables("http://a", "", "");
	assert_int_equal(compat_from_env(), COMPAT_0_9);
	set_variables("http://a", "-", "0.99");
	assert_int_equal(compat_from_env(), COMPAT_0_9);
	set_variables("", "-", "-");
	assert_int_equal(compat_from_env(), COMPAT_0_5);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(test_the_variables_rank_as_in_the_packages),
		cmocka_unit_test(
			test_an_empty_or_unknown_value_leaves_the_level_on),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}

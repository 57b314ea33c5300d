/* Selects cmocka tests by name: with CASE=WORD, a program runs only the tests whose
 * names contain WORD. treaty_tests() links this file in front of cmocka's runner. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include <cmocka.h>

typedef int group_runner(const char *group, const struct CMUnitTest *tests,
			 size_t count, CMFixtureFunction set_up,
			 CMFixtureFunction tear_down);
group_runner __real__cmocka_run_group_tests, __wrap__cmocka_run_group_tests;

static bool matched;

/* A misspelt name must not pass. Only at exit have all groups been searched. */
static void require_match(void)
{
	if (matched)
		return;
	(void)fputs("CASE matches no test of this program\n", stderr);
	_exit(2);
}

int __wrap__cmocka_run_group_tests(const char *group,
				   const struct CMUnitTest *tests, size_t count,
				   CMFixtureFunction set_up,
				   CMFixtureFunction tear_down)
{
	const char *word = getenv("CASE");
	struct CMUnitTest *chosen;
	size_t n = 0;
	int failed = 0;

	if (!word)
		return __real__cmocka_run_group_tests(group, tests, count,
						      set_up, tear_down);
	chosen = calloc(count, sizeof *chosen);
	if (!chosen || atexit(require_match) != 0)
		abort();
	for (size_t i = 0; i < count; i++)
		if (tests[i].name && strstr(tests[i].name, word))
			chosen[n++] = tests[i];
	if (n > 0) {
		matched = true;
		failed = __real__cmocka_run_group_tests(group, chosen, n,
							set_up, tear_down);
	}
	free(chosen);
	return failed;
}

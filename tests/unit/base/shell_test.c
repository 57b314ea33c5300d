/* A real shell reads each word back. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdio.h>

#include <cmocka.h>

#include "base/shell.h"

static void test_a_shell_reads_each_word_as_its_text(void **)
{
	static const char *const texts[] = {
		"",  "db1",   "a b",  "it's",   "'",     "msg:*",
		"~", "$HOME", "a\\b", "a;b\nc", "\"x\"", "größe",
	};

	for (size_t i = 0; i < ARRAY_LEN(texts); i++) {
		char got[64] = "", expected[64];
		struct buf command;
		FILE *shell;

		buf_init(&command, &mem_heap);
		buf_put_text(&command, "printf '[%s]' ");
		shell_put_word(&command, bytes_of(texts[i]));
		buf_put_text(&command, " end");
		shell = popen(buf_text(&command), "r");
		REQUIRE(shell);
		assert_true(fread(got, 1, sizeof got - 1, shell) > 0);
		assert_int_equal(pclose(shell), 0);
		(void)snprintf(expected, sizeof expected, "[%s][end]",
			       texts[i]);
		assert_string_equal(got, expected);
		buf_fini(&command);
	}
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(test_a_shell_reads_each_word_as_its_text),
	};

	return cmocka_run_group_tests(tests, nullptr, nullptr);
}

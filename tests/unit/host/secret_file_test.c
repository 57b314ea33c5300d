/* What editors put around a secret is no part of it. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "tc/host/secret/secret_file.h"

#include <fcntl.h>
#include <stdlib.h>
#include <unistd.h>

static void test_marks_and_blanks_around_a_secret_are_not_read(void **state)
{
	static const char *const files[] = {
		"a secret",
		"a secret\n",
		"a secret\r\n\r\n",
		"a secret \t",
		"a secret\u00a0\n",
		("\xef\xbb\xbf"
		 "a secret\n"),
		"a secret\n\xef\xbb\xbf",
	};
	char path[] = "/tmp/secret-XXXXXX";
	int fd = mkstemp(path);
	struct buf text, error;

	(void)state;
	assert_true(fd >= 0);
	buf_init(&error, &mem_heap);
	for (size_t i = 0; i < ARRAY_LEN(files); i++) {
		const struct bytes b = bytes_of(files[i]);

		assert_int_equal(ftruncate(fd, 0), 0);
		assert_int_equal(pwrite(fd, b.data, b.len, 0), b.len);
		buf_init(&text, &mem_heap);
		assert_int_equal(secret_file_read(&text, path, &error), OK);
		assert_string_equal(buf_text(&text), "a secret");
		buf_fini(&text);
	}
	assert_int_equal(pwrite(fd, "\xff\xfez", 4, 0), 4);
	buf_init(&text, &mem_heap);
	assert_int_equal(secret_file_read(&text, path, &error), E_INVALID);
	assert_non_null(strstr(buf_text(&error), "is UTF-16"));
	buf_fini(&text);
	assert_int_equal(secret_trim(BYTES(" \n")).len, 0);
	assert_int_equal(secret_trim((struct bytes){ 0 }).len, 0);
	buf_fini(&error);
	assert_int_equal(close(fd), 0);
	assert_int_equal(unlink(path), 0);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(
			test_marks_and_blanks_around_a_secret_are_not_read),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}

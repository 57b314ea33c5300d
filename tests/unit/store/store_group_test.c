/* A group as its nodes see it: who was quicker, who gave it up; and what a node
 * remembers of the store. */
#include <setjmp.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>

#include <cmocka.h>
#include <unistd.h>

#include "tests/fakes/group_memory.h"

static void test_one_of_two_takes_over(void **state)
{
	struct group_memory m;
	struct store_group *a, *b;
	struct group_view view;
	uint64_t epoch = 0;

	(void)state;
	group_memory_init(&m);
	assert_int_equal(group_memory_open(&a, &mem_heap, &m), OK);
	assert_int_equal(group_memory_open(&b, &mem_heap, &m), OK);
	assert_int_equal(store_group_query(b, &view), OK);
	assert_int_equal(store_group_take(a, 0, 0, BYTES("a"), &epoch), OK);
	assert_int_equal(epoch, 1);
	assert_int_equal(
		store_group_take(b, view.epoch, view.batch, BYTES("b"), &epoch),
		E_CONFLICT);
	group_memory_batch(&m);
	assert_int_equal(store_group_query(b, &view), OK);
	assert_int_equal(view.batch, 1);
	assert_true(view.session && !view.ours && !view.released);
	assert_true(bytes_equal(view.leader, BYTES("a")));
	assert_int_equal(store_group_release(a, 1, BYTES("b")), OK);
	assert_int_equal(store_group_query(b, &view), OK);
	assert_true(view.released && bytes_equal(view.next, BYTES("b")));
	assert_int_equal(store_group_take(b, 1, 1, BYTES("b"), &epoch), OK);
	assert_int_equal(store_group_release(a, 1, BYTES("")), E_CONFLICT);
	store_group_close(a);
	store_group_close(b);
	group_memory_fini(&m);
}

static void test_seen_goes_up_only(void **state)
{
	char path[] = "/tmp/treaty-seen-XXXXXX";
	struct buf error;
	struct high_water *s;

	(void)state;
	assert_true(close(mkstemp(path)) == 0);
	buf_init(&error, &mem_heap);
	assert_int_equal(high_water_open(&s, &mem_heap, path, &error), OK);
	assert_int_equal(high_water_last(s).epoch, 0);
	assert_int_equal(
		high_water_raise(s, &(struct high_water_batch){ 2, 7, 100 }),
		OK);
	assert_int_equal(
		high_water_raise(s, &(struct high_water_batch){ 2, 7, 99 }),
		OK);
	assert_int_equal(
		high_water_raise(s, &(struct high_water_batch){ 2, 8, 101 }),
		OK);
	assert_int_equal(
		high_water_raise(s, &(struct high_water_batch){ 1, 7, 101 }),
		OK);
	assert_int_equal(high_water_last(s).batch, 100);
	high_water_close(s);
	assert_int_equal(high_water_open(&s, &mem_heap, path, &error), OK);
	assert_int_equal(high_water_last(s).batch, 100);
	assert_int_equal(high_water_last(s).mark, 7);
	assert_int_equal(
		high_water_raise(s, &(struct high_water_batch){ 3, 9, 50 }),
		OK);
	assert_int_equal(high_water_last(s).batch, 50);
	high_water_close(s);
	assert_int_equal(truncate(path, 20), 0);
	assert_int_equal(high_water_open(&s, &mem_heap, path, &error),
			 E_CORRUPT);
	assert_non_null(strstr(buf_text(&error), path));
	buf_fini(&error);
	(void)unlink(path);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(test_one_of_two_takes_over),
		cmocka_unit_test(test_seen_goes_up_only),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}

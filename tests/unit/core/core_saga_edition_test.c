/* A graph is strict from its deployment or its inline start. What 0.9.0 has stored keeps
 * its meaning. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "base/tagged.h"
#include "tests/fakes/saga_desk.h"

#include <stdlib.h>

#define MISSPELLED                                                             \
	"{\"name\":\"buy\",\"steps\":[{\"name\":\"pay\",\"action\":\"book\","  \
	"\"input\":\"$.[amuont]\",\"compensation\":\"unbook\"}]}"
#define HANGS                                                                  \
	"{\"name\":\"old\",\"steps\":[{\"name\":\"pay\",\"action\":\"book\","  \
	"\"compensation\":\"unbook\",\"compensation_input\":\"$.[pay].id\"}]}"
#define SAME_NAME                                                              \
	"{\"name\":\"old\",\"steps\":[{\"name\":\"pay\",\"action\":\"book\"}]}"
#define CODE "{\"name\":\"code\",\"code\":\"book\"}"

/* The tags of a machine's row that 0.9.0 knows, and its newest edition. */
enum { TAG_DOCUMENT = 1, TAG_EDITION = 3, EDITION_OF_0_9 = 1 };

static struct desk *d;

static int set_up(void **state)
{
	struct core_config config = desk_config();

	(void)state;
	d = saga_desk_new(&config);
	saga_agents();
	return 0;
}

static int tear_down(void **state)
{
	(void)state;
	desk_free(d);
	return 0;
}

static void restart(void)
{
	assert_int_equal(desk_crash(d), OK);
	saga_agents();
}

static struct desk_row *machine_row(void)
{
	size_t i = 0;

	assert_int_equal(desk_count(d, ROW_MACHINE), 1);
	while (d->rows[i].table != ROW_MACHINE)
		i++;
	return &d->rows[i];
}

static void deploy_under_0_9(const char *document)
{
	struct desk_row *row;
	struct buf body;
	void *copy;

	assert_int_equal(saga_put(SAME_NAME)->err, OK);
	row = machine_row();
	buf_init(&body, &mem_heap);
	tagged_begin(&body, 1);
	tagged_put_bytes(&body, TAG_DOCUMENT, bytes_of(document));
	tagged_put_number(&body, TAG_EDITION, EDITION_OF_0_9);
	copy = realloc((void *)(uintptr_t)row->body.data, body.len);
	assert_non_null(copy);
	row->body =
		(struct bytes){ memcpy(copy, body.data, body.len), body.len };
	buf_fini(&body);
	restart();
}

static const struct reply *start(const char *machine, const char *document,
				 const char *key)
{
	return desk_reply(
		d, desk_ask(d, (struct request){
				       .type = RQ_SAGA_START,
				       .name = bytes_of(machine),
				       .text = bytes_of(document),
				       .business_key = bytes_of(key),
				       .input = BYTES("{\"amount\":30}") }));
}

static void test_a_new_graph_is_strict_also_after_a_restart(void **state)
{
	(void)state;
	assert_true(saga_has(start("", MISSPELLED, "")->text, "[amuont]"));
	assert_int_equal(saga_put(MISSPELLED)->err, OK);
	restart();
	assert_true(saga_has(start("buy", "", "")->text, "[amuont]"));
	assert_true(saga_has(saga_put(HANGS)->text, "a default"));
	assert_true(saga_has(start("", HANGS, "7")->text, "a default"));
	assert_int_equal(d->n_commands, 0);
}

static void test_0_9_can_read_the_row_of_a_new_graph(void **state)
{
	struct tagged t;
	struct reader in;
	uint64_t edition = 0;

	(void)state;
	assert_int_equal(saga_put(MISSPELLED)->err, OK);
	assert_int_equal(tagged_open(&in, machine_row()->body, 1), OK);
	while (tagged_next(&in, &t)) {
		if (t.tag == TAG_DOCUMENT)
			assert_true(bytes_equal(t.bytes, BYTES(MISSPELLED)));
		if (t.tag == TAG_EDITION)
			assert_true(tagged_number(&t, UINT64_MAX, &edition));
	}
	assert_int_equal(edition, EDITION_OF_0_9);
}

static void test_a_stored_graph_reads_null_also_if_redeployed(void **state)
{
	(void)state;
	deploy_under_0_9(MISSPELLED);
	assert_true(saga_put(MISSPELLED)->existed);
	restart();
	assert_int_equal(start("buy", "", "")->err, OK);
	assert_true(bytes_equal(saga_called("book")->application_data,
				BYTES("null")));
}

static void test_a_repeat_of_what_was_accepted_is_not_refused(void **state)
{
	(void)state;
	deploy_under_0_9(HANGS);
	assert_true(saga_put(HANGS)->existed);
	assert_int_equal(start("old", "", "7")->err, OK);
	assert_true(start("", HANGS, "7")->existed);
}

static void test_only_new_code_is_told_to_be_strict(void **state)
{
	(void)state;
	deploy_under_0_9(CODE);
	assert_int_equal(start("code", "", "")->err, OK);
	assert_false(saga_has(saga_called("book")->application_data, "strict"));
	assert_int_equal(start("", CODE, "")->err, OK);
	assert_true(saga_has(saga_called("book")->application_data,
			     "\"strict\":true"));
}

int main(void)
{
#define TEST(name) cmocka_unit_test_setup_teardown(name, set_up, tear_down)
	const struct CMUnitTest tests[] = {
		TEST(test_a_new_graph_is_strict_also_after_a_restart),
		TEST(test_0_9_can_read_the_row_of_a_new_graph),
		TEST(test_a_stored_graph_reads_null_also_if_redeployed),
		TEST(test_a_repeat_of_what_was_accepted_is_not_refused),
		TEST(test_only_new_code_is_told_to_be_strict),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}

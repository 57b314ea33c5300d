#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "base/lock_key.h"
#include "base/wire/capture.h"
#include "base/wire/row_name.h"
#include "base/wire/sql_summary.h"
#include "base/wire/wait_report.h"
#include "base/xid.h"
#include "tests/fakes/desk.h"

/* The queue for hot rows. */

static uint32_t waiting_max;

static int setup(void **state)
{
	struct core_config config = desk_config();
	struct desk *d;

	config.lock_wait_ms_max = 1; /* does not apply */
	d = desk_new(&config, true);
	desk_peer(d, 1, "app", "i1", "R");
	waiting_max = 100;
	*state = d;
	return 0;
}

static int teardown(void **state)
{
	desk_free(*state);
	return 0;
}

struct attempt {
	struct bytes xid;
	const char *row;
	struct bytes holder, previous;
	uint32_t attempts; /* 0: 1 */
	uint64_t wait_ms;  /* 0: 20 s */
	const char *table; /* NULL: stock */
};

static uint64_t queue(struct desk *d, struct attempt a)
{
	const struct bytes values[] = { bytes_of(a.row),
					a.previous.len ? a.previous : a.xid,
					a.holder };
	struct request rq = { .type = RQ_LOCK_CHECK,
			      .xid = a.xid,
			      .resource = BYTES(QUEUE_RESOURCE),
			      .n_lock_keys = 3,
			      .n_shared_keys = 1,
			      .wait_ms = a.wait_ms ? a.wait_ms : 20000,
			      .queue = { a.attempts ? a.attempts : 1,
					 waiting_max, 0 } };
	const char *table = a.table ? a.table : "stock";
	struct bytes keys[3], coordinator;
	struct buf texts[3];
	uint64_t id;

	assert_int_equal(xid_parse(a.holder, &coordinator, &rq.queue.holder),
			 OK);
	for (size_t i = 0; i < 3; i++) {
		buf_init(&texts[i], &mem_heap);
		lock_key_begin(&texts[i], rq.resource,
			       bytes_of(i == 0 ? table : "rows of"));
		lock_key_value(&texts[i], values[i]);
		keys[i] = buf_bytes(&texts[i]);
	}
	rq.lock_keys = keys;
	id = desk_ask(d, rq);
	for (size_t i = 0; i < 3; i++)
		buf_fini(&texts[i]);
	return id;
}

/* A branch under capture that has written this table. */
static uint64_t write_table(struct desk *d, struct bytes xid, const char *table)
{
	struct sql_summary summary = { .n_lines = 0 };
	struct buf sql;
	uint64_t id;

	sql_summary_add_rows(
		&summary, (struct sql_summary_line){ .verb = BYTES("UPDATE"),
						     .schema = BYTES("shop"),
						     .table = bytes_of(table),
						     .rows = 1 });
	buf_init(&sql, &mem_heap);
	sql_summary_put(&sql, &summary);
	id = desk_ask(d, (struct request){ .type = RQ_REGISTER,
					   .xid = xid,
					   .peer = 1,
					   .mode = MODE_AT,
					   .resource = BYTES("R"),
					   .application_data = BYTES(
						   CAPTURE_DATA_PREFIX "1\"}"),
					   .sql = buf_bytes(&sql) });
	buf_fini(&sql);
	return desk_reply(d, id)->branch;
}

static void assert_waits(struct desk *d, uint64_t id)
{
	assert_null(desk_find_reply(d, id));
}

static void assert_answer(struct desk *d, uint64_t id, int err)
{
	assert_int_equal(desk_reply(d, id)->err, err);
}

static void finish(struct desk *d, uint64_t branch, enum branch_status status)
{
	desk_done(d, desk_command(d, branch), status, "");
}

static void test_one_is_admitted_when_the_holders_rows_are_free(void **state)
{
	struct desk *d = *state;
	struct bytes holder = desk_begin(d), a = desk_begin(d);
	struct bytes b = desk_begin(d), other = desk_begin(d);
	uint64_t branch = write_table(d, holder, "stock");
	uint64_t wb = queue(d, (struct attempt){ b, "1", .holder = holder });
	uint64_t wa = queue(d, (struct attempt){ a, "1", .holder = holder });
	uint64_t wo =
		queue(d, (struct attempt){ other, "2", .holder = holder });

	desk_pass(d, 5000);
	desk_ask_end(d, holder, true, 0);
	assert_waits(d, wa);
	finish(d, branch, BRANCH_COMMITTED);
	assert_answer(d, wa, OK); /* it began first */
	assert_answer(d, wo, OK);
	assert_waits(d, wb);
	assert_answer(d, queue(d, (struct attempt){ a, "1", .holder = holder }),
		      OK);
	desk_ask_end(d, a, true, 0);
	assert_answer(d, wb, OK);
	desk_ask_end(d, b, true, 0);
	desk_ask_end(d, other, true, 0);
	assert_int_equal(core_stats(d->core).locks_now, 0);
}

static void test_a_rollback_keeps_the_order(void **state)
{
	struct desk *d = *state;
	struct bytes xids[5];
	uint64_t waits[5], branch;

	for (size_t i = 0; i < 5; i++)
		xids[i] = desk_begin(d);
	branch = write_table(d, xids[0], "stock");
	desk_ask_end(d, xids[0], false, 0);
	for (size_t i = 1; i < 5; i++)
		waits[i] = queue(
			d, (struct attempt){ xids[i], "1", .holder = xids[0] });
	for (size_t i = 1; i < 5; i++) {
		for (size_t later = i; later < 5; later++)
			assert_waits(d, waits[later]);
		finish(d, branch, BRANCH_ROLLBACKED);
		assert_answer(d, waits[i], OK);
		branch = write_table(d, xids[i], "stock");
		desk_ask_end(d, xids[i], false, 0);
	}
}

static void test_a_request_that_is_repeated_gets_its_place_back(void **state)
{
	struct desk *d = *state;
	struct bytes holder = desk_begin(d), a = desk_begin(d);
	struct bytes b = desk_begin(d), unlucky = desk_begin(d);
	uint64_t wa = queue(
		d, (struct attempt){ a, "1", .holder = holder, .wait_ms = 50 });
	uint64_t wb = queue(d, (struct attempt){ b, "1", .holder = holder });
	uint64_t wu;

	desk_pass(d, 50);
	assert_answer(d, wa, E_TIMEOUT);
	(void)queue(d, (struct attempt){ a, "1", .holder = holder });
	wa = queue(d, (struct attempt){ a, "1", .holder = holder });
	wu = queue(d, (struct attempt){ unlucky, "1", .holder = holder,
					.attempts = 2 });
	assert_int_equal(core_stats(d->core).waiters_now, 3);
	desk_ask_end(d, holder, true, 0);
	assert_answer(d, wu, OK);
	desk_ask_end(d, unlucky, true, 0);
	assert_answer(d, wa, OK);
	assert_waits(d, wb);
}

static void test_a_full_queue_sends_its_last_one_away(void **state)
{
	struct desk *d = *state;
	struct bytes holder = desk_begin(d), a = desk_begin(d);
	struct bytes b = desk_begin(d), c = desk_begin(d);
	uint64_t wa, wb;

	waiting_max = 1;
	wb = queue(d, (struct attempt){ b, "1", .holder = holder });
	assert_answer(d, queue(d, (struct attempt){ c, "1", .holder = holder }),
		      E_CONFLICT);
	assert_waits(d, wb);
	wa = queue(d, (struct attempt){ a, "1", .holder = holder });
	assert_answer(d, wb, E_CONFLICT);
	desk_ask_end(d, holder, true, 0);
	assert_answer(d, wa, OK);
	assert_waits(d, queue(d, (struct attempt){ b, "1", .holder = holder }));
}

static void test_an_admission_lapses_until_the_table_is_written(void **state)
{
	struct desk *d = *state;
	struct bytes gone = desk_begin(d), slow = desk_begin(d);
	struct bytes quick = desk_begin(d), last = desk_begin(d);
	uint64_t wq, wl;

	desk_ask_end(d, gone, true, 0);
	assert_answer(d,
		      queue(d, (struct attempt){ slow, "1", .holder = gone,
						 .attempts = 2 }),
		      OK);
	wq = queue(d, (struct attempt){ quick, "1", .holder = gone });
	wl = queue(d, (struct attempt){ last, "1", .holder = gone });
	(void)write_table(d, slow, "orders");
	desk_pass(d, 199);
	assert_waits(d, wq);
	desk_pass(d, 1);
	assert_answer(d, wq, OK);
	(void)write_table(d, quick, "Stock");
	desk_pass(d, 10000);
	assert_waits(d, wl);
}

static uint64_t queue_victim(struct desk *d, struct bytes winner)
{
	char row[ROW_NAME_MAX] = "", table[ROW_NAME_MAX] = "";
	struct row_name name;
	struct buf text;

	buf_init(&text, &mem_heap);
	wait_victim_put_row(&text, winner);
	assert_true(row_name_parse(&name, buf_bytes(&text)));
	memcpy(row, name.id.data, name.id.len);
	memcpy(table, name.table.data, name.table.len);
	buf_fini(&text);
	return queue(d, (struct attempt){ desk_begin(d), row, .holder = winner,
					  .table = table });
}

static void test_victims_of_different_winners_take_turns(void **state)
{
	struct desk *d = *state;
	const struct bytes one = desk_begin(d), other = desk_begin(d);
	uint64_t second;

	desk_ask_end(d, one, true, 0);
	desk_ask_end(d, other, true, 0);
	assert_answer(d, queue_victim(d, one), OK);
	second = queue_victim(d, other);
	desk_pass(d, 4999);
	assert_waits(d, second);
	desk_pass(d, 1);
	assert_answer(d, second, OK);
}

static void test_attempts_that_met_each_other_run_apart(void **state)
{
	struct desk *d = *state;
	struct bytes a1 = desk_begin(d), b1 = desk_begin(d);
	struct bytes a2 = desk_begin(d), b2 = desk_begin(d);
	uint64_t wb;

	desk_ask_end(d, a1, false, 0);
	desk_ask_end(d, b1, false, 0);
	assert_answer(d,
		      queue(d, (struct attempt){ a2, "1", .holder = b1,
						 .previous = a1 }),
		      OK);
	wb = queue(d,
		   (struct attempt){ b2, "2", .holder = a1, .previous = b1 });
	assert_waits(d, wb);
	desk_ask_end(d, a2, true, 0);
	assert_answer(d, wb, OK);
}

static void test_nobody_waits_for_a_hung_holder(void **state)
{
	struct desk *d = *state;
	struct bytes holder = desk_begin(d), a = desk_begin(d);
	uint64_t branch = write_table(d, holder, "stock");
	uint64_t wa = queue(d, (struct attempt){ a, "1", .holder = holder });

	desk_ask_end(d, holder, false, 0);
	assert_waits(d, wa);
	finish(d, branch, BRANCH_ROLLBACK_UNRETRYABLE);
	assert_answer(d, wa, OK);
}

static void test_a_waiter_that_is_decided_leaves(void **state)
{
	struct desk *d = *state;
	struct bytes holder = desk_begin(d), a = desk_begin(d);
	uint64_t wa = queue(d, (struct attempt){ a, "1", .holder = holder });

	desk_ask_end(d, a, false, 0);
	assert_answer(d, wa, E_STATE);
	assert_int_equal(core_stats(d->core).waiters_now, 0);
}

static void test_a_rows_name_is_safe_for_a_header(void **state)
{
	static const char *const malformed[] = { "", "stock", "stock/1@",
						 "a b/1@h:1:2", "stock/1@h:x" };
	struct row_name name;
	struct buf key, text;

	(void)state;
	buf_init(&key, &mem_heap);
	buf_init(&text, &mem_heap);
	lock_key_begin(&key, BYTES("R"),
		       BYTES("shop.St\xc3\xb6"
			     "ck\r\n@/ 2"));
	lock_key_value(&key, BYTES("secret"));
	row_name_put(&text, buf_bytes(&key), BYTES("h:1:2"));
	assert_true(row_name_parse(&name, buf_bytes(&text)));
	assert_true(bytes_equal(name.table, BYTES("Stck2")));
	assert_true(bytes_equal(name.holder, BYTES("h:1:2")));
	assert_null(strstr(buf_text(&text), "secret"));
	for (size_t i = 0; i < ARRAY_LEN(malformed); i++)
		assert_false(row_name_parse(&name, bytes_of(malformed[i])));
	buf_fini(&key);
	buf_fini(&text);
}

#define TEST(f) cmocka_unit_test_setup_teardown(f, setup, teardown)

int main(void)
{
	const struct CMUnitTest tests[] = {
		TEST(test_one_is_admitted_when_the_holders_rows_are_free),
		TEST(test_a_rollback_keeps_the_order),
		TEST(test_a_request_that_is_repeated_gets_its_place_back),
		TEST(test_a_full_queue_sends_its_last_one_away),
		TEST(test_an_admission_lapses_until_the_table_is_written),
		TEST(test_victims_of_different_winners_take_turns),
		TEST(test_attempts_that_met_each_other_run_apart),
		TEST(test_nobody_waits_for_a_hung_holder),
		TEST(test_a_waiter_that_is_decided_leaves),
		TEST(test_a_rows_name_is_safe_for_a_header),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}

/* Bulk jobs when memory runs out, or the coordinator refuses to work for a while. */
#include "tc/door/http/bulk/bulk_job.h"

#include "base/log.h"
#include "base/xid.h"
#include "tests/fakes/flaky.h"
#include "tests/fakes/http_world.h"

#include <setjmp.h>
#include <stdarg.h>

#include <cmocka.h>

#define TRANSACTIONS 4
#define REFUSED      2 /* the number of the one that the core refuses */

static struct {
	unsigned applied[TRANSACTIONS + 1];
	unsigned calls, closed_at;
	unsigned audits;
	struct buf rows[3]; /* the last id, the head and the chunk */
	uint64_t row_ids[3];
} seen;

static int fake_apply(void *ctx, const struct request *request,
		      struct reply *reply)
{
	struct bytes coordinator;
	uint64_t number = 0;

	(void)ctx;
	if (++seen.calls == seen.closed_at)
		return E_CLOSED;
	assert_int_equal(xid_parse(request->xid, &coordinator, &number), OK);
	seen.applied[number]++;
	*reply = (struct reply){ .err = number == REFUSED ? E_STATE : OK,
				 .text = BYTES("it is paused") };
	return OK;
}

static int fake_keep(void *ctx, const struct effect *effects, size_t n)
{
	(void)ctx;
	for (size_t i = 0; i < n; i++) {
		const struct row *row = &effects[i].row;
		size_t at;

		seen.audits += effects[i].type == FX_AUDIT;
		if (effects[i].type != FX_PUT)
			continue;
		at = row->id == BULK_ROWS ? 0 : 1 + (row->id & 1);
		seen.row_ids[at] = row->id;
		buf_clear(&seen.rows[at]);
		buf_put(&seen.rows[at], row->body);
	}
	return OK;
}

static void reset_world(void)
{
	world = (struct world){ .now_ms = 1000, .n_gtx = TRANSACTIONS };
	for (size_t i = 0; i < TRANSACTIONS; i++)
		world.gtx[i] = (struct gtx_view){ .number = i + 1 };
	world_port.apply = fake_apply;
	world_port.keep = fake_keep;
	memset(&seen, 0, sizeof seen);
	for (size_t i = 0; i < ARRAY_LEN(seen.rows); i++)
		buf_init(&seen.rows[i], &mem_heap);
}

/* Loads the stored rows, last one first, and frees them. */
static void expect_stored_results(void)
{
	const struct bulk_job *job;
	struct bulk_jobs jobs;

	bulk_jobs_init(&jobs, &mem_heap, &world_port);
	for (size_t i = ARRAY_LEN(seen.rows); i-- > 0;) {
		const struct row row = { .table = ROW_META,
					 .id = seen.row_ids[i],
					 .body = buf_bytes(&seen.rows[i]) };

		assert_int_equal(bulk_jobs_load(&jobs, &row), OK);
		buf_fini(&seen.rows[i]);
	}
	assert_int_equal(bulk_jobs_resume(&jobs), OK);
	job = bulk_jobs_find(&jobs, 1);
	assert_non_null(job);
	assert_int_equal(job->head.state, BULK_COMPLETED);
	assert_int_equal(job->count[BULK_DONE], TRANSACTIONS - 1);
	assert_int_equal(job->count[BULK_REFUSED], 1);
	bulk_jobs_fini(&jobs);
}

static void expect_each_applied_once(const struct mem *mem)
{
	const struct bulk_head wanted = {
		.action = bulk_action_find(BYTES("retry")),
		.filter = BYTES("{\"name\":\"pay\"}"),
		.actor = BYTES("local"),
		.reason = BYTES("r"),
	};
	struct bulk_job *job = NULL;
	struct bulk_jobs jobs;

	bulk_jobs_init(&jobs, mem, &world_port);
	while (bulk_job_create(&jobs, &wanted, &job) == E_NOMEM)
		assert_true(list_empty(&jobs.all));
	assert_non_null(job);
	/* The fake core_list() cannot give the newest first. */
	job->head.through = TRANSACTIONS;
	for (int slice = 0; !bulk_job_finished(job); slice++) {
		assert_true(slice < 10);
		bulk_jobs_work(&jobs);
	}
	bulk_jobs_fini(&jobs);
	for (size_t number = 1; number <= TRANSACTIONS; number++)
		assert_int_equal(seen.applied[number], 1);
	assert_int_equal(seen.audits, 1);
	expect_stored_results();
}

static void test_no_failed_allocation_loses_or_repeats_an_action(void **state)
{
	struct flaky f = { .calls = 1 };

	(void)state;
	for (long n = 0; n <= f.calls; n++) {
		reset_world();
		flaky_init(&f, n);
		expect_each_applied_once(&f.mem);
		assert_int_equal(f.live, 0);
	}
}

static void test_a_slice_that_is_cut_short_is_continued(void **state)
{
	(void)state;
	for (unsigned at = 1; at <= TRANSACTIONS; at++) {
		reset_world();
		seen.closed_at = at;
		expect_each_applied_once(&mem_heap);
	}
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(
			test_no_failed_allocation_loses_or_repeats_an_action),
		cmocka_unit_test(test_a_slice_that_is_cut_short_is_continued),
	};

	log_set_level(LOG_LEVEL_OFF);
	return cmocka_run_group_tests(tests, NULL, NULL);
}

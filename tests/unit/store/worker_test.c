/* The store's worker: order, the descriptor, timeouts, cancellation and stop. */
#include "tc/store/worker.h"

#include <setjmp.h>
#include <stdarg.h>

#include <cmocka.h>
#include <poll.h>
#include <semaphore.h>

#define HOUR_MS 3600000

struct probe {
	struct store_job job;
	struct store_worker *worker;
	sem_t entered, gate;
	int *clock, ran_at, discards;
	bool slept;
};

static struct probe *probe_of(struct store_job *job)
{
	return CONTAINER_OF(job, struct probe, job);
}

static void record(struct store_job *job)
{
	probe_of(job)->ran_at = ++*probe_of(job)->clock;
}

static void block(struct store_job *job)
{
	(void)sem_post(&probe_of(job)->entered);
	(void)sem_wait(&probe_of(job)->gate);
	record(job);
}

static void sleep_long(struct store_job *job)
{
	struct probe *p = probe_of(job);

	p->slept = store_worker_sleep(p->worker, 1);
	(void)sem_post(&p->entered);
	if (!store_worker_sleep(p->worker, HOUR_MS))
		record(job);
}

static void count_discard(struct store_job *job)
{
	probe_of(job)->discards++;
}

struct fixture {
	struct store_worker w;
	struct probe p[3];
	int clock;
};

static int set_up(void **state)
{
	static struct fixture f;

	f = (struct fixture){ .clock = 0 };
	for (size_t i = 0; i < ARRAY_LEN(f.p); i++) {
		f.p[i] = (struct probe){ .worker = &f.w, .clock = &f.clock };
		assert_int_equal(sem_init(&f.p[i].entered, 0, 0), 0);
		assert_int_equal(sem_init(&f.p[i].gate, 0, 0), 0);
	}
	*state = &f;
	return store_worker_start(&f.w);
}

static int tear_down(void **state)
{
	store_worker_stop(&((struct fixture *)*state)->w);
	return 0;
}

static struct store_job *submit(struct fixture *f, int i,
				void (*run)(struct store_job *))
{
	f->p[i].job.run = run;
	store_worker_submit(&f->w, &f->p[i].job);
	if (run != record)
		assert_int_equal(sem_wait(&f->p[i].entered), 0);
	return &f->p[i].job;
}

static bool is_readable(const struct fixture *f, int timeout_ms)
{
	struct pollfd fd = { f->w.fd, POLLIN, 0 };

	return poll(&fd, 1, timeout_ms) == 1;
}

static void test_jobs_run_in_order_and_a_wait_times_out(void **state)
{
	struct fixture *f = *state;

	(void)submit(f, 0, block);
	(void)submit(f, 1, record);
	assert_false(store_worker_wait(&f->w, submit(f, 2, record), 0));
	assert_false(store_worker_collect(&f->w, &f->p[0].job, 5));
	assert_false(is_readable(f, 0));
	(void)sem_post(&f->p[0].gate);
	assert_true(store_worker_wait(&f->w, &f->p[2].job, HOUR_MS));
	for (int i = 0; i < 3; i++)
		assert_int_equal(f->p[i].ran_at, i + 1);
	assert_true(is_readable(f, 0));
}

static void test_collect_always_resets_the_descriptor(void **state)
{
	struct fixture *f = *state;

	for (int i = 1; i <= 2000; i++) {
		struct store_job *job = submit(f, 0, record);

		if (i % 2)
			assert_true(is_readable(f, HOUR_MS));
		assert_true(store_worker_collect(&f->w, job, WORKER_FOREVER));
		assert_int_equal(f->p[0].ran_at, i);
		assert_false(is_readable(f, 0));
	}
}

static void test_a_cancelled_job_is_discarded_once(void **state)
{
	struct fixture *f = *state;

	store_worker_cancel(&f->w, submit(f, 0, block), count_discard);
	store_worker_cancel(&f->w, submit(f, 1, record), count_discard);
	assert_int_equal(f->p[0].discards, 0); /* it is running */
	assert_int_equal(f->p[1].discards, 1);
	(void)sem_post(&f->p[0].gate);
	assert_true(store_worker_wait(&f->w, submit(f, 2, record), HOUR_MS));
	store_worker_cancel(&f->w, &f->p[2].job, count_discard);
	for (int i = 0; i < 3; i++)
		assert_int_equal(f->p[i].discards, 1);
	assert_int_equal(f->p[1].ran_at, 0);
}

static void test_the_next_job_or_a_stop_ends_a_sleep(void **state)
{
	struct fixture *f = *state;

	f->p[0].job.quiet = true;
	(void)submit(f, 0, sleep_long);
	(void)submit(f, 1, sleep_long);
	assert_true(f->p[0].slept);
	assert_int_equal(f->p[0].ran_at, 1);
	assert_false(is_readable(f, 0)); /* the first job is quiet */
	store_worker_stop(&f->w);
	assert_int_equal(f->p[1].ran_at, 2);
}

static void test_without_a_thread_the_caller_runs_the_job(void **state)
{
	struct fixture *f = *state;

	store_worker_stop(&f->w);
	assert_true(store_worker_collect(&f->w, submit(f, 0, record), 0));
	assert_int_equal(f->p[0].ran_at, 1);
}

#define TEST(f) cmocka_unit_test_setup_teardown(f, set_up, tear_down)

int main(void)
{
	const struct CMUnitTest tests[] = {
		TEST(test_jobs_run_in_order_and_a_wait_times_out),
		TEST(test_collect_always_resets_the_descriptor),
		TEST(test_a_cancelled_job_is_discarded_once),
		TEST(test_the_next_job_or_a_stop_ends_a_sleep),
		TEST(test_without_a_thread_the_caller_runs_the_job),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}

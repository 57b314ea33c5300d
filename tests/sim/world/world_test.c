/*
 * Random sagas against model services, with the services' ledger as the oracle:
 * committed means that every effect is there once, and compensated that none is.
 * Any other run must be flagged for an operator, and every run must end.
 *
 * SEEDS=n plays the seeds 1 to n, SEED=s only that one. Of the runs that violate a
 * property, the one with the shortest trace is printed.
 */

#include "tests/sim/world/scene.h"

#include <inttypes.h>
#include <setjmp.h>
#include <signal.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

#include <cmocka.h>

struct finding {
	const char *violation;
	size_t runs, shortest;
	uint64_t seed;
};

static struct buf trace;

/* Also the handler of SIGABRT, for a broken invariant. */
static void print_trace(int sig)
{
	(void)sig;
	(void)!write(STDERR_FILENO, trace.data, trace.len);
}

static const char *play_seed(uint64_t seed, struct scene_counts *counts)
{
	buf_clear(&trace);
	buf_printf(&trace, "SEED=%" PRIu64 "\n", seed);
	return scene_play(seed, counts, &trace);
}

static uint64_t setting(const char *name, uint64_t otherwise)
{
	const char *text = getenv(name);

	return text ? strtoull(text, NULL, 10) : otherwise;
}

static void test_the_final_word_agrees_with_the_ledger(void **state)
{
	uint64_t one = setting("SEED", 0),
		 last = one ? one : setting("SEEDS", 1500);
	struct finding findings[16] = { 0 }, *f;
	struct scene_counts n = { 0 };

	(void)state;
	buf_init(&trace, &mem_heap);
	(void)signal(SIGABRT, print_trace);
	for (uint64_t seed = one ? one : 1; seed <= last; seed++) {
		const char *violation = play_seed(seed, &n);

		if (!violation)
			continue;
		for (f = findings; f->violation && f->violation != violation;)
			f++;
		if (!f->violation || trace.len < f->shortest)
			*f = (struct finding){ violation, f->runs, trace.len,
					       seed };
		f->runs++;
	}
	print_message(
		"%zu committed (%zu had to), %zu compensated, %zu flagged; %zu calls, "
		"%zu releases by id, %zu answers, %zu cancels, %zu crashes\n",
		n.committed, n.undisturbed, n.compensated, n.flagged, n.calls,
		n.released_by_id, n.answers, n.cancels, n.crashes);
	if (one && !findings[0].violation)
		print_trace(0);
	for (f = findings; f->violation; f++) {
		print_error("\n%zu runs: %s\n", f->runs, f->violation);
		(void)play_seed(f->seed, &n);
		print_trace(0);
	}
	buf_fini(&trace);
	assert_null(findings[0].violation);
	assert_true(one ||
		    (n.undisturbed && n.compensated && n.flagged &&
		     n.released_by_id && n.answers && n.cancels && n.crashes));
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(test_the_final_word_agrees_with_the_ledger),
	};

	return cmocka_run_group_tests_name("sim world", tests, NULL, NULL);
}

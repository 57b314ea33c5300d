#include "tc/host/telemetry/trend.h"

#include "base/json.h"
#include "tc/door/http/view.h"

static uint64_t count_of(const struct core_stats *core, int count)
{
	const uint64_t counts[TREND_COUNTS] = {
		[TREND_BEGUN] = core->begun,
		[TREND_COMMITTED] = core->committed,
		[TREND_ROLLED_BACK] = core->rolled_back,
		[TREND_HUNG] = core->hung,
		[TREND_RETRIES] = core->retries,
		[TREND_CONFLICTS] = core->lock_conflicts,
	};

	return counts[count];
}

static const struct histogram *time_of(const struct metrics *m, int time)
{
	switch ((enum trend_time)time) {
	case TREND_BEGIN:
		return &m->request[ASK_BEGIN];
	case TREND_DECIDE:
		return &m->request[ASK_COMMIT];
	case TREND_COMMIT:
		return &m->phase_two[0];
	default:
		return &m->phase_two[1];
	}
}

/* Of what came since `was`, by a line through the bucket that has it. */
static uint64_t p95(const struct histogram *is, const struct histogram *was)
{
	uint64_t all = histogram_count(is) - histogram_count(was);
	uint64_t rank = all - all / 20, below = 0;

	for (size_t i = 0; all > 0 && i <= is->n_bounds; i++) {
		uint64_t n = is->counts[i] - was->counts[i];
		uint64_t from = i > 0 ? is->bounds[i - 1] : 0;

		if (below + n < rank) {
			below += n;
			continue;
		}
		if (i == is->n_bounds)
			return from; /* more is not known */
		return from + (is->bounds[i] - from) * (rank - below) / n;
	}
	return UINT64_MAX;
}

static void end_step(struct trend *t, const struct core_stats *core,
		     size_t stuck, const struct metrics *m)
{
	struct trend_step *step = &t->steps[t->n++ % TREND_STEPS];

	step->levels[TREND_ACTIVE] = core->gtx_now;
	step->levels[TREND_STUCK] = stuck;
	for (int i = 0; i < TREND_COUNTS; i++) {
		step->counts[i] = count_of(core, i) - t->counts[i];
		t->counts[i] = count_of(core, i);
	}
	for (int i = 0; i < TREND_TIMES; i++) {
		step->p95_us[i] = p95(time_of(m, i), &t->times[i]);
		t->times[i] = *time_of(m, i);
	}
}

void trend_look(struct trend *t, uint64_t now_ms, const struct core_stats *core,
		size_t stuck, const struct metrics *m)
{
	if (t->due_ms == 0) {
		end_step(t, core, stuck, m);
		t->n = 0; /* it had no beginning */
		t->due_ms = now_ms + TREND_STEP_MS;
	}
	for (; t->due_ms <= now_ms; t->due_ms += TREND_STEP_MS)
		end_step(t, core, stuck, m);
}

/* ---- as JSON ---- */

static size_t first(const struct trend *t)
{
	return t->n > TREND_STEPS ? t->n - TREND_STEPS : 0;
}

static void put_counts(struct json *j, const struct trend *t)
{
	static const char *const names[TREND_COUNTS] = {
		[TREND_BEGUN] = "begun",
		[TREND_COMMITTED] = "committed",
		[TREND_ROLLED_BACK] = "rolled_back",
		[TREND_HUNG] = "hung",
		[TREND_RETRIES] = "retries",
		[TREND_CONFLICTS] = "lock_conflicts",
	};

	json_object(j, "counts");
	for (int c = 0; c < TREND_COUNTS; c++) {
		json_array(j, names[c]);
		for (size_t i = first(t); i < t->n; i++)
			json_number(j, NULL,
				    t->steps[i % TREND_STEPS].counts[c]);
		json_end(j);
	}
	json_end(j);
}

static void put_times(struct json *j, const struct trend *t)
{
	static const char *const names[TREND_TIMES] = {
		[TREND_BEGIN] = "begin",
		[TREND_DECIDE] = "decide",
		[TREND_COMMIT] = "commit",
		[TREND_ROLLBACK] = "rollback",
	};

	json_object(j, "p95_us");
	for (int k = 0; k < TREND_TIMES; k++) {
		json_array(j, names[k]);
		for (size_t i = first(t); i < t->n; i++) {
			uint64_t us = t->steps[i % TREND_STEPS].p95_us[k];

			if (us == UINT64_MAX)
				json_null(j, NULL);
			else
				json_number(j, NULL, us);
		}
		json_end(j);
	}
	json_end(j);
}

static void put_levels(struct json *j, const struct trend *t)
{
	static const char *const names[TREND_LEVELS] = {
		[TREND_ACTIVE] = "active",
		[TREND_STUCK] = "stuck",
	};

	json_object(j, "levels");
	for (int k = 0; k < TREND_LEVELS; k++) {
		json_array(j, names[k]);
		for (size_t i = first(t); i < t->n; i++)
			json_number(j, NULL,
				    t->steps[i % TREND_STEPS].levels[k]);
		json_end(j);
	}
	json_end(j);
}

void trend_write(const struct trend *t, uint64_t now_ms, uint64_t wall_ms,
		 struct buf *out)
{
	uint64_t ended_ms = t->due_ms - TREND_STEP_MS;
	struct json j;

	json_init(&j, out);
	json_object(&j, NULL);
	json_number(&j, "step_ms", TREND_STEP_MS);
	view_when(&j, "until", t->n ? wall_ms - (now_ms - ended_ms) : 0);
	put_counts(&j, t);
	put_times(&j, t);
	put_levels(&j, t);
	json_end(&j);
}

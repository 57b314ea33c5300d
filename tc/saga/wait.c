#include "tc/saga/run.h"

#include "base/hash.h"

/*
 * Steps that wait for an answer from outside.
 *
 *   WAIT (due at once) --a service is to take note--> CALL --it has--+
 *     |                                              ^    |          |
 *     | there is none                                |    v failed   |
 *     |                                              +-- WAIT        |
 *     v                                                              v
 *   WAIT, .asking: nothing is done until .lost_ms, when the time is over
 *
 * The answer may come in each of these places, and settles the task. It is kept
 * as a number, .answer: the same once more is known by it.
 */

bool task_waits(const struct run *r, const struct task *t)
{
	const struct state *s = task_def(r, t);

	return s->wait_ms > 0 && t->of == NONE && (!s->loop || t->loop != NONE);
}

/* ---- until it is answered ---- */

static void wait_on(struct run *r, struct task *t)
{
	r->moved = true;
	t->asking = true;
	t->st = TASK_WAIT;
	t->due_ms = t->lost_ms;
	t->failures = 0;
	t->error = t->message = (struct bytes){ 0 };
}

int wait_call(struct run *r, struct task *t, bool again)
{
	const struct failure late = { BYTES("timeout"),
				      BYTES("nobody answered in time") };
	const struct state *s = task_def(r, t);
	uint64_t timeout =
		s->timeout_ms ? s->timeout_ms : r->limits->timeout_ms;

	if (t->lost_ms == 0)
		t->lost_ms = r->now_ms + s->wait_ms;
	if (t->lost_ms <= r->now_ms)
		return task_failed(r, t, HOW_REFUSED, late);
	if (t->asking || s->service.len == 0) {
		wait_on(r, t);
		return OK;
	}
	if (!again)
		t->attempt++;
	if (timeout == 0 || timeout > t->lost_ms - r->now_ms)
		timeout = t->lost_ms - r->now_ms;
	t->st = TASK_CALL;
	t->due_ms = r->now_ms + timeout;
	return task_add_call(r, t, timeout);
}

int wait_noted(struct run *r, struct task *t, enum saga_answer how,
	       struct failure why)
{
	int rc;

	if (t->st > TASK_CALL || t->asking)
		return OK;
	if (how == SAGA_DONE || how == SAGA_IN_PROGRESS) {
		wait_on(r, t);
		return OK;
	}
	if (why.error.len == 0)
		why.error = how == SAGA_REFUSED ? BYTES("refused")
						: BYTES("unknown");
	rc = data_copy(r, why, &why);
	if (rc != OK)
		return rc;
	r->moved = true;
	t->error = why.error;
	t->message = why.message;
	t->failures++;
	t->st = TASK_WAIT;
	t->due_ms = r->now_ms + task_pause(r, t);
	if (t->due_ms > t->lost_ms)
		t->due_ms = t->lost_ms;
	return OK;
}

void wait_drop(struct run *r, struct task *t)
{
	t->lost = true;
	task_settle(r, t, t->st == TASK_STUCK ? TASK_FAILED : TASK_DROPPED);
}

/* ---- which one? ---- */

/* What a sub-machine runs for. NULL: of the outermost machine, or of one that
 * was run again since. */
static const struct task *task_around(const struct run *r, uint32_t frame)
{
	uint32_t by = r->frames[frame]->by;

	return by != NONE && r->tasks[by]->child == frame ? r->tasks[by] : NULL;
}

void wait_put_step(const struct run *r, const struct task *t, struct buf *out)
{
	const struct frame *f = r->frames[t->frame];
	const struct task *around = task_around(r, t->frame);

	if (around) {
		wait_put_step(r, around, out);
		buf_put_char(out, '/');
	} else if (f->up != NONE) {
		buf_put(out, r->frames[f->up]->def->states[f->up_state].name);
		buf_put_char(out, '/');
	}
	buf_put(out, task_def(r, t)->name);
	if (t->loop != NONE)
		buf_printf(out, "[%u]", (unsigned)t->index);
}

static int step_of(const struct run *r, const struct task *t, struct bytes *out)
{
	struct buf text;

	buf_init(&text, &r->a->as_mem);
	wait_put_step(r, t, &text);
	*out = buf_bytes(&text);
	return buf_error(&text);
}

/* The last part of the way to it is enough for one of a machine that was run
 * again: there it is not known any more of which element it was. */
static bool ends_with(struct bytes step, struct bytes name)
{
	size_t rest = step.len - name.len;

	return step.len > name.len && step.data[rest - 1] == '/' &&
	       memcmp(step.data + rest, name.data, name.len) == 0;
}

static int is_meant(const struct run *r, const struct task *t,
		    struct bytes step, bool *out)
{
	struct bytes name = task_def(r, t)->name, way;
	bool again = t->frame != 0 && !task_around(r, t->frame);
	int rc = step_of(r, t, &way);

	*out = rc == OK && (bytes_equal(step, name) || bytes_equal(step, way) ||
			    (again && ends_with(step, name)));
	return rc;
}

static int say_no(struct run *r, int err, const char *before, struct bytes step,
		  const char *behind)
{
	struct buf text;

	buf_init(&text, &r->a->as_mem);
	buf_printf(&text, "%s\"%.*s\"%s", before, (int)step.len,
		   (const char *)step.data, behind);
	r->no = buf_bytes(&text);
	return buf_error(&text) == OK ? err : E_NOMEM;
}

/* None has come to it. Will one? */
static int not_there(struct run *r, struct bytes step)
{
	for (size_t i = 0; i < r->n_frames; i++) {
		const struct saga_def *def = r->frames[i]->def;
		uint32_t s = def_find(def, step);

		if (s != NO_STATE && def->states[s].wait_ms > 0)
			return say_no(r, E_STATE, "the saga has not reached ",
				      step, " yet, or took another path");
	}
	return say_no(r, E_NOTFOUND, "the saga has no step ", step,
		      " that waits for an answer");
}

static int find(struct run *r, const struct saga_event *e,
		const struct task **out)
{
	int rc = OK;

	*out = NULL;
	if (e->task != SAGA_NO_TASK) {
		if (e->task >= r->n_tasks || !task_waits(r, r->tasks[e->task]))
			return E_NOTFOUND;
		*out = r->tasks[e->task];
		return OK;
	}
	for (size_t i = 0; rc == OK && i < r->n_tasks; i++) {
		const struct task *t = r->tasks[i];
		bool meant = false;

		if (task_waits(r, t))
			rc = is_meant(r, t, e->step, &meant);
		if (!meant)
			continue;
		if (*out)
			return say_no(r, E_STATE, "the saga reached ", e->step,
				      " more than once: specify the task");
		*out = t;
	}
	if (rc == OK && !*out)
		rc = not_there(r, e->step);
	return rc;
}

/* ---- the answer ---- */

/* As it is kept: what it says, not how, and never 0. */
static int number_of(struct arena *a, const struct saga_event *e, uint64_t *out)
{
	struct bytes output = BYTES("null");
	const struct val *v;
	int rc = OK;

	if (e->answer == SAGA_DONE && e->output.len > 0)
		rc = val_parse(a, e->output, &v);
	if (rc == OK && e->answer == SAGA_DONE && e->output.len > 0)
		rc = val_print(v, a, &output);
	*out = e->answer == SAGA_DONE ? hash_bytes(1, output)
				      : hash_bytes(2, e->error);
	if (*out == 0)
		*out = 1;
	return rc;
}

/* It is settled: by the same, or by what else? */
static int repeated(struct run *r, const struct task *t, struct bytes step,
		    uint64_t answer)
{
	if (t->answer == answer) {
		r->repeated = true;
		return OK;
	}
	if (t->answer)
		return say_no(r, E_STATE, "", step,
			      " already has a different answer, and the first "
			      "answer stands");
	if (t->st == TASK_SKIPPED)
		return say_no(r, E_STATE, "an operator has skipped ", step, "");
	if (t->st == TASK_DROPPED)
		return say_no(r, E_STATE, "the saga is compensating, and ",
			      step, " no longer accepts an answer");
	return say_no(r, E_STATE, "no answer to ", step,
		      " arrived before its deadline, so it counts as refused");
}

/* The step cannot take it: then it is not given, and another may be. */
static bool is_unfit(const struct task *t, const struct saga_event *e)
{
	return e->answer == SAGA_DONE &&
	       (t->st == TASK_STUCK || (t->st == TASK_UNKNOWN && t->lost));
}

static int settle(struct run *r, struct task *t, const struct saga_event *e)
{
	const struct val *v = &val_null;
	int rc = OK;

	if (e->answer != SAGA_DONE)
		return task_failed(r, t, HOW_REFUSED,
				   (struct failure){ e->error, e->message });
	if (e->output.len > 0)
		rc = val_parse(r->a, e->output, &v);
	return rc == OK ? task_done(r, t, v) : rc;
}

int wait_answer(struct run *r, const struct saga_event *e)
{
	struct bytes step;
	const struct task *t;
	uint64_t answer;
	int rc = find(r, e, &t);

	if (rc != OK || !t)
		return rc;
	rc = step_of(r, t, &step);
	if (rc != OK)
		return rc;
	r->answered = t->id;
	r->answered_step = step;
	rc = number_of(r->a, e, &answer);
	if (rc != OK) {
		r->no = BYTES("the result is not JSON");
		return rc;
	}
	if (t->st > TASK_CALL)
		return repeated(r, t, step, answer);
	if (t->lost_ms && t->lost_ms <= r->now_ms)
		return say_no(r, E_STATE, "the deadline to answer ", step,
			      " has passed, so it counts as refused");
	rc = settle(r, task_edit(r, t), e);
	if (rc == OK && is_unfit(t, e)) {
		r->no = t->message;
		return E_INVALID;
	}
	task_edit(r, t)->answer = answer;
	return rc;
}

/* ---- looking ---- */

int wait_look(const struct run *r, struct saga_waiting *out)
{
	const struct task *first = NULL;

	*out = (struct saga_waiting){ 0 };
	if (!r->def->waits)
		return OK;
	ACTIVE_TASKS(r, t)
	{
		if (t->st > TASK_CALL || !task_waits(r, t))
			continue;
		out->n++;
		if (!first || t->lost_ms < first->lost_ms)
			first = t;
	}
	if (!first)
		return OK;
	out->task = first->id;
	out->until_ms = first->lost_ms;
	return step_of(r, first, &out->step);
}

/* ---- after the end ---- */

static void put_answer(struct buf *out, struct bytes step, uint64_t answer)
{
	buf_put_u64(out, hash_bytes(answer, step));
}

int wait_put_answers(const struct run *r, struct buf *out)
{
	struct bytes step;

	for (size_t i = 0; r->def->waits && i < r->n_tasks; i++) {
		const struct task *t = r->tasks[i];
		struct bytes name = task_def(r, t)->name;
		int rc;

		if (!t->answer)
			continue;
		rc = step_of(r, t, &step);
		if (rc != OK)
			return rc;
		buf_put_u64(out, hash_u64(t->answer, t->id));
		put_answer(out, name, t->answer);
		if (!bytes_equal(step, name))
			put_answer(out, step, t->answer);
	}
	return buf_error(out);
}

int saga_was_answered(struct bytes answers, const struct mem *mem,
		      const struct saga_event *event)
{
	struct reader in = reader_of(answers);
	struct arena a;
	uint64_t answer;
	int rc;

	arena_init(&a, mem, 0);
	rc = number_of(&a, event, &answer);
	arena_fini(&a);
	if (rc != OK)
		return rc;
	answer = event->task != SAGA_NO_TASK ? hash_u64(answer, event->task)
					     : hash_bytes(answer, event->step);
	while (reader_left(&in) > 0)
		if (read_u64(&in) == answer)
			return OK;
	return E_NOTFOUND;
}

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
 *
 * An answer that comes before the step is reached is kept (early.c). A completion
 * is then taken once the action has succeeded, a refusal in place of the call. A
 * refusal is also kept while an action that has a compensation is in flight, so
 * that the compensation cannot overtake it.
 */

bool task_waits(const struct run *r, const struct task *t)
{
	const struct state *s = task_def(r, t);

	return s->wait_ms > 0 && t->of == NONE && (!s->loop || t->loop != NONE);
}

bool wait_is_acting(const struct run *r, const struct task *t)
{
	return t->st == TASK_CALL && task_def(r, t)->compensate != NO_STATE;
}

bool wait_may_call(const struct run *r, const struct task *t)
{
	return !t->answer && (!t->lost_ms || t->lost_ms > r->now_ms);
}

static int step_of(const struct run *r, const struct task *t, struct bytes *out)
{
	struct buf text;

	buf_init(&text, &r->a->as_mem);
	wait_put_step(r, t, &text);
	*out = buf_bytes(&text);
	return buf_error(&text);
}

/* ---- the end of the wait ---- */

/* Before the task leaves its present state. Releases before 0.3.0 did not store
 * .acted; for their tasks it follows from the rest. */
static void note_acted(struct task *t)
{
	t->acted |= t->attempt > 0 &&
		    (t->asking || (t->failures && !t->unsent && !t->refused));
}

static int apply_step_answer(struct run *r, struct task *t,
			     const struct saga_event *e, uint64_t answer)
{
	const struct val *v = &val_null;
	int rc = OK;

	note_acted(t);
	t->acted |= t->st == TASK_CALL;
	t->answer = answer;
	if (e->answer != SAGA_DONE) {
		pivot_set(r, t, false);
		return task_failed(r, t, HOW_REFUSED,
				   (struct failure){ e->error, e->message });
	}
	if (e->output.len > 0)
		rc = val_parse(r->a, e->output, &v);
	if (rc == OK)
		rc = pivot_pass(r, t);
	return rc == OK ? task_done(r, t, v) : rc;
}

/* Settles the task by the answer that was kept for it, if there is one. */
static int take_early(struct run *r, struct task *t, bool only_refusal)
{
	const struct early *early;
	struct saga_event e;
	struct bytes step;
	int rc;

	if (list_empty(&r->early) || r->frames[t->frame]->mode != FRAME_FORWARD)
		return OK;
	rc = step_of(r, t, &step);
	early = rc == OK ? early_find(r, step) : NULL;
	if (!early || (only_refusal && !early->refusal))
		return rc;
	rc = run_note(r, t, BYTES("takes the answer that was kept for it"));
	e = early_take(r, early);
	return rc == OK ? apply_step_answer(r, t, &e, early->number) : rc;
}

/* No answer in time is a refusal. It does not prove that a pivot's action did
 * nothing, so that pivot stays passed and the task hangs. */
static int time_out(struct run *r, struct task *t)
{
	if (!t->acted)
		pivot_set(r, t, false);
	return task_failed(
		r, t, HOW_REFUSED,
		(struct failure){ BYTES("timeout"),
				  BYTES("nobody answered in time") });
}

void wait_drop(struct run *r, struct task *t)
{
	note_acted(t);
	t->acted |= t->answer && t->doubt; /* it hung after its completion */
	t->lost = true;
	task_settle(r, t, t->st == TASK_STUCK ? TASK_FAILED : TASK_DROPPED);
}

/* ---- until it is answered ---- */

static int wait_on(struct run *r, struct task *t)
{
	r->moved = true;
	t->asking = true;
	t->st = TASK_WAIT;
	t->due_ms = t->lost_ms;
	t->failures = 0;
	t->error = t->message = (struct bytes){ 0 };
	return take_early(r, t, false);
}

int wait_call(struct run *r, struct task *t, bool again)
{
	const struct state *s = task_def(r, t);
	uint64_t timeout =
		s->timeout_ms ? s->timeout_ms : r->limits->timeout_ms;
	int rc;

	note_acted(t);
	if (t->lost_ms == 0)
		t->lost_ms = r->now_ms + s->wait_ms;
	rc = again ? OK : take_early(r, t, true);
	if (rc != OK || t->answer)
		return rc;
	if (t->lost_ms <= r->now_ms)
		return time_out(r, t);
	if (t->asking || s->service.len == 0)
		return wait_on(r, t);
	if (!again)
		t->attempt++;
	if (timeout == 0 || timeout > t->lost_ms - r->now_ms)
		timeout = t->lost_ms - r->now_ms;
	t->st = TASK_CALL;
	t->due_ms = r->now_ms + timeout;
	return task_add_call(r, t, timeout);
}

int wait_noted(struct run *r, struct task *t, enum saga_answer how,
	       struct bytes output, struct failure why)
{
	int rc;

	if (t->st > TASK_CALL || t->asking)
		return OK;
	t->acted |= how != SAGA_REFUSED && how != SAGA_UNSENT;
	if (how == SAGA_DONE || how == SAGA_IN_PROGRESS) {
		rc = own_keep_response(r, t, output);
		return rc == OK ? wait_on(r, t) : rc;
	}
	if (!t->acted)
		pivot_set(r, t, false);
	if (how == SAGA_REFUSED)
		return task_failed(r, t, HOW_REFUSED, why);
	if (why.error.len == 0)
		why.error = BYTES("unknown");
	rc = data_copy(r, why, &why);
	if (rc != OK)
		return rc;
	r->moved = true;
	t->error = why.error;
	t->message = why.message;
	t->refused = false;
	t->unsent = how == SAGA_UNSENT;
	t->failures++;
	t->st = TASK_WAIT;
	t->due_ms = r->now_ms + task_pause(r, t);
	if (t->due_ms > t->lost_ms)
		t->due_ms = t->lost_ms;
	return take_early(r, t, true);
}

/* ---- completed, but never reached ---- */

/* A task whose action ran is compensated anyway, and that also undoes the
 * completion that was kept for it. */
static int take_acted(struct run *r, const struct task *t)
{
	const struct early *early;
	struct bytes step;
	int rc;

	if (!t->acted || t->answer || task_def(r, t)->compensate == NO_STATE)
		return OK;
	rc = step_of(r, t, &step);
	early = rc == OK ? early_find(r, step) : NULL;
	if (early && !early->refusal) {
		task_edit(r, t)->answer = early->number;
		(void)early_take(r, early);
	}
	return rc;
}

static int take_unreached(struct run *r, const struct early *early,
			  uint32_t state)
{
	struct saga_event e = early_take(r, early);
	struct task *t;
	int rc = run_add_task(r, 0, state, &t);

	if (rc != OK)
		return rc;
	t->acted = true;
	t->answer = early->number;
	rc = run_note(r, t, BYTES("was completed early, so it is compensated"));
	if (rc == OK)
		rc = task_prepare(r, t);
	if (rc != OK)
		return rc;
	/* Its input may need a step that has failed; the task is settled then. */
	return task_active(t) ? apply_step_answer(r, t, &e, early->number)
			      : own_keep_response(r, t, e.output);
}

int wait_take_unreached(struct run *r)
{
	int rc = OK;

	for (size_t i = 0; rc == OK && i < r->n_tasks; i++)
		rc = take_acted(r, r->tasks[i]);
	LIST_EACH(node, &r->early) {
		const struct early *early =
			CONTAINER_OF(node, struct early, kept);
		uint32_t state = def_find(r->def, early->step);

		if (rc == OK && !early->refusal && state != NO_STATE &&
		    r->def->states[state].wait_ms > 0 &&
		    !r->def->states[state].loop &&
		    r->def->states[state].compensate != NO_STATE)
			rc = take_unreached(r, early, state);
	}
	return rc;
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
	buf_put(out, task_name(r, t));
	if (t->loop != NONE)
		buf_printf(out, "[%u]", (unsigned)t->index);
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
	struct bytes name = task_name(r, t), way;
	bool again = t->frame != 0 && !task_around(r, t->frame);
	int rc = step_of(r, t, &way);

	*out = rc == OK && (bytes_equal(step, name) || bytes_equal(step, way) ||
			    (again && ends_with(step, name)));
	return rc;
}

/* *out stays NULL if the run has not reached a step of that name. */
static int find_waiting_task(struct run *r, const struct saga_event *e,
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
		if (*out &&
		    !r->def->code) /* there, the earlier ones timed out */
			return run_refuse(r, E_STATE, "the saga reached ",
					  e->step,
					  " more than once: specify the task");
		*out = t;
	}
	return rc;
}

/* ---- the answer ---- */

/* The digests of an answer; neither is 0. */
struct answer_digest {
	uint64_t by_value; /* this one is stored */
	uint64_t by_text;  /* as releases up to 0.3.0 stored it */
};

static int digest_answer(struct arena *a, const struct saga_event *e,
			 struct answer_digest *out)
{
	struct bytes output = e->output.len > 0 ? e->output : BYTES("null");
	bool done = e->answer == SAGA_DONE;
	const struct val *v = &val_null;
	int rc = done ? val_parse(a, output, &v) : OK;

	if (rc == OK && done)
		rc = val_print(v, a, &output);
	out->by_text = done ? hash_bytes(1, output) : hash_bytes(2, e->error);
	out->by_text += out->by_text == 0;
	out->by_value = out->by_text;
	return rc == OK && done ? saga_digest(output, a, &out->by_value) : rc;
}

static int compare_answers(struct run *r, uint64_t first,
			   struct answer_digest answer)
{
	r->repeated = first == answer.by_value || first == answer.by_text;
	if (r->repeated)
		return OK;
	return run_refuse(r, E_STATE, "", r->answered_step,
			  " already has a different answer, and the first "
			  "answer stands");
}

static int refuse_compensating(struct run *r)
{
	return run_refuse(r, E_STATE, "the saga is compensating, and ",
			  r->answered_step, " no longer accepts an answer");
}

static int refuse_late_pivot(struct run *r)
{
	return run_refuse(r, E_STATE, "the wait of ", r->answered_step,
			  " is over and its action may have run, so an "
			  "operator must skip it or compensate");
}

/* The wait ended without an answer. */
static int refuse_late(struct run *r, const struct task *t)
{
	struct bytes step = r->answered_step;

	if (t->st == TASK_SKIPPED)
		return run_refuse(r, E_STATE, "an operator has skipped ", step,
				  "");
	if (t->st == TASK_DROPPED)
		return refuse_compensating(r);
	if (t->pivot && !wait_may_call(r, t))
		return refuse_late_pivot(r);
	if (!bytes_equal(t->error, BYTES("timeout")))
		return run_refuse(r, E_STATE, "", step,
				  " has failed, and accepts no answer");
	return run_refuse(
		r, E_STATE, "no answer to ", step,
		" arrived before its deadline, so it counts as refused");
}

/* The step cannot take it: then it is not given, and another may be. */
static bool is_unfit(const struct task *t, const struct saga_event *e)
{
	return e->answer == SAGA_DONE &&
	       !bytes_equal(t->error, BYTES("status")) &&
	       (t->st == TASK_STUCK || (t->st == TASK_UNKNOWN && t->lost));
}

static int take_answer(struct run *r, const struct task *t,
		       const struct saga_event *e, uint64_t answer)
{
	int rc = apply_step_answer(r, task_edit(r, t), e, answer);

	r->answered = t->id;
	if (rc == OK && is_unfit(t, e)) {
		r->no = t->message;
		return E_INVALID;
	}
	return rc;
}

static int answer_task(struct run *r, const struct task *t,
		       const struct saga_event *e, uint64_t answer)
{
	if (t->st > TASK_CALL)
		return refuse_late(r, t);
	if (r->frames[t->frame]->mode != FRAME_FORWARD)
		return refuse_compensating(r);
	if (t->pivot && task_is_overdue(r, t))
		return refuse_late_pivot(r);
	if (task_is_overdue(r, t))
		return run_refuse(r, E_STATE, "the deadline to answer ",
				  r->answered_step,
				  " has passed, so it counts as refused");
	if (e->answer != SAGA_DONE && wait_is_acting(r, t))
		return early_keep(r, r->answered_step, answer, e);
	return take_answer(r, t, e, answer);
}

int wait_answer(struct run *r, const struct saga_event *e)
{
	const struct frame *top = r->frames[0];
	const struct early *early;
	const struct task *t;
	struct answer_digest answer;
	int rc = find_waiting_task(r, e, &t);

	if (rc == OK)
		rc = t ? step_of(r, t, &r->answered_step)
		       : early_resolve(r, e->step, &r->answered_step);
	if (rc != OK)
		return rc;
	rc = digest_answer(r->a, e, &answer);
	if (rc != OK) {
		r->no = BYTES("the result is not JSON");
		return rc;
	}
	r->answered = t && t->answer ? t->id : SAGA_NO_TASK;
	if (t && t->answer != answer.by_value && code_retract_answer(r, t)) {
		rc = run_note(
			r, t,
			BYTES("takes another answer, because the code could not read the first"));
		return rc == OK ? take_answer(r, t, e, answer.by_value) : rc;
	}
	if (t && t->answer)
		return compare_answers(r, t->answer, answer);
	early = early_find(r, r->answered_step);
	if (early)
		return compare_answers(r, early->number, answer);
	if (t)
		return answer_task(r, t, e, answer.by_value);
	if (top->mode != FRAME_FORWARD && top->resume == NO_STATE)
		return refuse_compensating(r);
	return early_keep(r, r->answered_step, answer.by_value, e);
}

/* ---- looking ---- */

int wait_look(const struct run *r, const struct heap *heap,
	      struct saga_waiting *out)
{
	const struct task *first = agenda_first(r, heap);

	*out = (struct saga_waiting){ .n = heap->count };
	if (!first)
		return OK;
	out->task = first->id;
	out->until_ms = heap_first(heap)->due;
	return step_of(r, first, &out->step);
}

/* ---- after the end ---- */

static void put_answer(struct buf *out, struct bytes step, uint64_t answer)
{
	buf_put_u64(out, hash_bytes(answer, step));
}

/* Stored in place of an answer's digest. */
#define STEP_WAITED     4
#define STEP_UNANSWERED 5
#define STEP_TIMED_OUT  7

/* Did it time out, and did no later wait take over its name? */
static bool timed_out_for_good(const struct run *r, const struct task *t)
{
	if (t->answer || t->st == TASK_SKIPPED || !task_waits(r, t) ||
	    !bytes_equal(t->error, BYTES("timeout")))
		return false;
	for (size_t i = t->id + 1; i < r->n_tasks; i++)
		if (task_waits(r, r->tasks[i]) &&
		    bytes_equal(task_name(r, r->tasks[i]), task_name(r, t)))
			return false;
	return true;
}

int wait_put_answers(const struct run *r, struct buf *out)
{
	struct bytes step;

	for (size_t i = 0; r->def->waits && i < r->n_tasks; i++) {
		const struct task *t = r->tasks[i];
		struct bytes name = task_name(r, t);
		uint64_t answer =
			timed_out_for_good(r, t) ? STEP_TIMED_OUT : t->answer;
		int rc;

		if (!answer)
			continue;
		rc = step_of(r, t, &step);
		if (rc != OK)
			return rc;
		buf_put_u64(out, hash_u64(answer, t->id));
		put_answer(out, name, answer);
		if (!bytes_equal(step, name))
			put_answer(out, step, answer);
	}
	LIST_EACH(node, &r->early) {
		const struct early *early =
			CONTAINER_OF(node, struct early, kept);

		put_answer(out, early->step, early->number);
	}
	return buf_error(out);
}

static bool has_hash(struct bytes answers, uint64_t hash)
{
	struct reader in = reader_of(answers);

	while (reader_left(&in) >= sizeof hash)
		if (read_u64(&in) == hash)
			return true;
	return false;
}

static bool has_answer(struct bytes answers, const struct saga_event *e,
		       uint64_t answer)
{
	return has_hash(answers, e->task != SAGA_NO_TASK
					 ? hash_u64(answer, e->task)
					 : hash_bytes(answer, e->step));
}

int saga_was_answered(struct bytes answers, const struct mem *mem,
		      const struct saga_event *event)
{
	struct answer_digest answer;
	struct arena a;
	int rc;

	arena_init(&a, mem, 0);
	rc = digest_answer(&a, event, &answer);
	arena_fini(&a);
	if (rc != OK || has_answer(answers, event, answer.by_value))
		return rc;
	if (has_answer(answers, event, answer.by_text))
		return OK;
	return has_answer(answers, event, STEP_TIMED_OUT) ? E_TIMEOUT
							  : E_NOTFOUND;
}

/* Failed code may have had a wait of any name ahead of it. */
#define ANY_UNANSWERED hash_u64(6, 0)

/* A step that a failed run never reached may still be sent its answer. */
static void put_unreached(const struct state *s, struct buf *out)
{
	if (s->wait_ms > 0) {
		put_answer(out, s->name, STEP_WAITED);
		put_answer(out, s->name, STEP_UNANSWERED);
	}
	for (size_t i = 0; s->sub && s->sub->waits && i < s->sub->n_states; i++)
		put_unreached(&s->sub->states[i], out);
}

int wait_put_waits(const struct run *r, struct buf *out)
{
	bool *entered;

	if (!r->def->waits)
		return OK;
	entered = arena_array(r->a, r->def->n_states, sizeof *entered);
	if (!entered)
		return E_NOMEM;
	for (size_t i = 0; i < r->n_tasks; i++) {
		const struct task *t = r->tasks[i];
		struct bytes name = task_name(r, t), step;

		if (t->frame == 0)
			entered[t->state] = true;
		if (!task_waits(r, t))
			continue;
		put_answer(out, name, STEP_WAITED);
		if (t->answer)
			continue;
		if (step_of(r, t, &step) != OK)
			return E_NOMEM;
		put_answer(out, name, STEP_UNANSWERED);
		if (!bytes_equal(step, name))
			put_answer(out, step, STEP_UNANSWERED);
	}
	LIST_EACH(node, &r->early) {
		const struct early *early =
			CONTAINER_OF(node, struct early, kept);
		struct bytes name = early_name(r, early);

		put_answer(out, name, STEP_WAITED);
		if (!bytes_equal(early->step, name))
			put_answer(out, name, early->number);
	}
	if (r->def->code && r->frames[0]->result != SAGA_SUCCEEDED)
		buf_put_u64(out, ANY_UNANSWERED);
	for (size_t i = 0; i < r->def->n_states; i++)
		if (!entered[i] && r->frames[0]->result != SAGA_SUCCEEDED)
			put_unreached(&r->def->states[i], out);
	return buf_error(out);
}

bool saga_missed_answer(struct bytes answers, struct bytes step)
{
	return has_hash(answers, hash_bytes(STEP_UNANSWERED, step)) ||
	       has_hash(answers, ANY_UNANSWERED);
}

bool saga_shares_wait(struct bytes answers, const struct saga_def *def)
{
	if (def->code || (def->waits && has_hash(answers, ANY_UNANSWERED)))
		return true;
	for (size_t i = 0; def->waits && i < def->n_states; i++) {
		const struct state *s = &def->states[i];

		if (s->wait_ms > 0 &&
		    has_hash(answers, hash_bytes(STEP_WAITED, s->name)))
			return true;
		if (s->sub && saga_shares_wait(answers, s->sub))
			return true;
	}
	return false;
}

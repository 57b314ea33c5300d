#include "tc/saga/run.h"

/*
 * Points of no return, the "pivot transactions" of the saga literature.
 *
 * A pivot is a step that the definition marks, or a final step that has an action
 * and no compensation. It is passed from the moment it is called until it is
 * known to have done nothing.
 *
 * Rules
 * -----
 *  - A frame that holds a passed pivot, itself or in a sub-machine, stays in
 *    FRAME_FORWARD. A task that would fail it hangs, and the deadline is
 *    suspended. If the pivot is refused after all, those failures go ahead.
 *  - A pivot is not called in a run that is bound to fail.
 *  - Only an operator can compensate past a pivot, and only a run that hangs.
 */

bool state_is_pivot(const struct state *s, bool last)
{
	if (s->pivot != PIVOT_IF_FINAL)
		return s->pivot == PIVOT_YES;
	return last && s->final && s->compensate == NO_STATE &&
	       s->service.len > 0;
}

bool pivot_reaches_into(const struct saga_def *def, const struct state *s)
{
	return s->final && (s->compensate == NO_STATE ||
			    def->states[s->compensate].type != STATE_SERVICE);
}

static bool is_pivot(const struct run *r, const struct task *t)
{
	const struct state *s = task_def(r, t);
	bool last = true;

	if (t->of != NONE || s->type != STATE_SERVICE ||
	    (s->loop && t->loop == NONE))
		return false;
	for (const struct frame *f = r->frames[t->frame]; last && f->up != NONE;
	     f = r->frames[f->up]) {
		const struct saga_def *def = r->frames[f->up]->def;

		last = pivot_reaches_into(def, &def->states[f->up_state]);
	}
	return state_is_pivot(s, last);
}

void pivot_set(struct run *r, struct task *t, bool passed)
{
	t->pivot = passed;
	if (passed != list_empty(&t->passed))
		return;
	if (passed)
		list_append(&r->pivots, &t->passed);
	else
		list_remove(&t->passed);
	for (const struct frame *of = r->frames[t->frame]; of;
	     of = frame_above(r, of)) {
		struct frame *f = (struct frame *)(uintptr_t)of;

		f->pivots = passed ? f->pivots + 1 : f->pivots - 1;
		r->released |= f->pivots == 0;
	}
}

static bool goes_forward(const struct run *r, const struct task *t)
{
	for (const struct frame *f = r->frames[t->frame]; f;
	     f = frame_above(r, f))
		if (f->mode != FRAME_FORWARD)
			return false;
	return true;
}

/* A task of an enclosing machine that failed by its Status. A frame with a pivot
 * has none, since such a task hangs there. */
static const struct task *open_failure(const struct run *r,
				       const struct task *t)
{
	const struct task *failed = NULL;

	for (const struct frame *f = r->frames[t->frame];
	     f && f->pivots == 0 && !failed; f = frame_above(r, f))
		failed = frame_open_failure(r, f);
	return failed;
}

/* After a CompensationTrigger that left nothing standing, a machine ends as
 * compensated. Its final step only reports that, and is no pivot. */
static int reports_failure(struct run *r, const struct task *t, bool *out)
{
	bool stands = true;
	int rc = OK;

	for (const struct frame *f = r->frames[t->frame];
	     f && stands && rc == OK; f = frame_above(r, f))
		if (f->undone && f->pivots == 0)
			rc = compensate_could(r, f->id, &stands);
	*out = !stands;
	return rc;
}

int pivot_pass(struct run *r, struct task *t)
{
	bool exempt = false;
	int rc = OK;

	if (t->pivot || !is_pivot(r, t) || !goes_forward(r, t) ||
	    open_failure(r, t))
		return OK;
	if (task_def(r, t)->pivot != PIVOT_YES)
		rc = reports_failure(r, t, &exempt);
	if (rc == OK && !exempt)
		pivot_set(r, t, true);
	return rc;
}

/* Releases before 0.3.0 stored no pivots. A completed state of a machine is left
 * alone unless its loop still runs: pivot_lets_fail() may have cleared it. */
static bool may_have_run(const struct run *r, const struct task *t)
{
	if (t->attempt == 0)
		return false;
	/* Those releases did not store whether a wait's action was delivered. */
	if (t->st == TASK_STUCK && task_waits(r, t))
		return !r->extended && !t->answer &&
		       bytes_equal(t->error, BYTES("timeout"));
	if (task_active(t))
		return t->doubt || t->asking ||
		       (t->failures > 0 && !task_did_nothing(t));
	if (t->st != TASK_DONE && t->st != TASK_SKIPPED)
		return false;
	return r->def->graph ||
	       (t->loop != NONE && task_active(r->tasks[t->loop]));
}

int pivot_restore(struct run *r)
{
	int rc = OK;

	for (size_t i = 0; rc == OK && i < r->n_tasks; i++) {
		const struct task *t = r->tasks[i];

		if (!t->pivot && is_pivot(r, t) && may_have_run(r, t))
			rc = pivot_pass(r, task_edit(r, t));
	}
	return rc;
}

/* ---- before the call ---- */

uint64_t run_deadline(const struct run *r)
{
	return r->frames[0]->pivots == 0 ? r->deadline_ms : 0;
}

bool run_expire(struct run *r)
{
	uint64_t deadline_ms = run_deadline(r);

	if (!deadline_ms || deadline_ms > r->now_ms ||
	    r->frames[0]->mode != FRAME_FORWARD)
		return false;
	frame_fail(r, r->frames[0],
		   (struct failure){ BYTES("deadline"),
				     BYTES("the saga's time is over") });
	return true;
}

/* A loop fails once its active elements have ended, if one of them failed.
 * Stops the element that t is, or is a part of, in such a loop. */
static bool stop_in_failed_loop(struct run *r, struct task *t)
{
	const struct frame *inner = NULL;

	for (const struct task *e = t;; e = r->tasks[inner->by]) {
		const struct count *c =
			e->loop != NONE ? r->tasks[e->loop]->count : NULL;

		if (c && c->lost && inner) {
			frame_fail(r, inner,
				   (struct failure){ c->lost->error,
						     c->lost->message });
			return true;
		}
		if (c && c->lost) {
			task_settle(r, t, TASK_DROPPED);
			return true;
		}
		inner = r->frames[e->frame];
		if (inner->by == NONE || inner->pivots > 0)
			return false;
	}
}

int pivot_admit(struct run *r, struct task *t, bool *allowed)
{
	const struct task *failed;
	struct failure why;
	int rc;

	*allowed = true;
	if (t->pivot || !is_pivot(r, t))
		return OK;
	if (t->asking) /* it is in progress or awaits its answer already */
		return task_waits(r, t) ? OK : pivot_pass(r, t);
	*allowed = false;
	if (!goes_forward(r, t) || run_expire(r) || stop_in_failed_loop(r, t))
		return OK;
	failed = open_failure(r, t);
	if (failed) {
		rc = status_failure(r, failed, &why);
		if (rc == OK)
			frame_fail(r, r->frames[failed->frame], why);
		return rc;
	}
	rc = r->def->code ? code_admit(r, t) : forecast_refusals(r, t);
	if (rc != OK || !task_active(t) || !goes_forward(r, t))
		return rc;
	*allowed = true;
	return task_def(r, t)->service.len > 0 ? pivot_pass(r, t) : OK;
}

/* ---- going back after all ---- */

static bool is_inside(const struct run *r, const struct task *t,
		      const struct frame *outer)
{
	const struct frame *f = r->frames[t->frame];

	while (f && f != outer)
		f = frame_above(r, f);
	return f != NULL;
}

/* A machine may read the answer of an unmarked final step and choose to fail: to
 * its author that answer is a refusal. A Catch is no such choice. Nor can the
 * choice stand for a step without an Output, or for several elements of a loop. */
bool pivot_lets_fail(struct run *r, const struct frame *f)
{
	uint32_t caught_seq = 0;

	if (f->pivots != 1)
		return f->pivots == 0;
	for (size_t i = 0; i < r->n_tasks; i++) {
		const struct task *t = r->tasks[i];

		if (t->frame == f->id && t->lost && t->seq > caught_seq)
			caught_seq = t->seq;
	}
	LIST_EACH(node, &r->pivots) {
		const struct task *t = CONTAINER_OF(node, struct task, passed);
		const struct state *s = task_def(r, t);

		if (!is_inside(r, t, f))
			continue;
		if (s->pivot == PIVOT_YES || !s->output || t->st != TASK_DONE ||
		    t->seq < caught_seq)
			return false;
		pivot_set(r, task_edit(r, t), false);
	}
	return true;
}

int pivot_release(struct run *r)
{
	const struct task *worst = agenda_first(r, &r->agenda.hindered);
	int rc = OK;

	r->released = false;
	if (!worst || worst->st != TASK_STUCK)
		return OK;
	ACTIVE_TASKS(r, t)
	{
		const struct frame *f = r->frames[t->frame];

		if (rc != OK || t->st != TASK_STUCK || t->of != NONE ||
		    f->pivots > 0 || f->mode != FRAME_FORWARD ||
		    f->def->forward)
			continue;
		if (state_calls(task_def(r, t)) || f->def->graph)
			rc = task_give_up(r, task_edit(r, t),
					  task_did_nothing(t) ? TASK_FAILED
							      : TASK_UNKNOWN);
		else
			rc = frame_reenter(r, task_edit(r, t));
	}
	return rc;
}

/* Forward recovery and code retry without limit, so there a failing task is enough. */
static bool needs_operator(const struct run *r)
{
	ACTIVE_TASKS(r, t)
	if (t->st == TASK_STUCK ||
	    (t->failures > 0 &&
	     (r->frames[t->frame]->def->forward || r->def->code)))
		return true;
	return r->frames[0]->mode == FRAME_ENDED;
}

int pivot_overrule(struct run *r, bool cancel, struct bytes *message)
{
	const struct task *first;
	struct bytes name;
	struct buf text;

	if (list_empty(&r->pivots))
		return OK;
	first = CONTAINER_OF(r->pivots.next, struct task, passed);
	name = task_name(r, first);
	if (cancel || !needs_operator(r))
		return run_refuse(
			r, E_STATE,
			"the saga is past its point of no return: step ", name,
			first->st <= TASK_CALL && task_waits(r, first)
				? " may have run; refuse that step to compensate"
				: " may have run; only an operator can "
				  "compensate it, and only if it hangs");
	buf_init(&text, &r->a->as_mem);
	buf_put(&text, *message);
	buf_printf(&text,
		   "%sstep \"%.*s\"%s may have run and is not compensated",
		   message->len ? "; " : "", (int)name.len,
		   (const char *)name.data,
		   r->frames[0]->pivots > 1 ? ", among others," : "");
	*message = buf_bytes(&text);
	LIST_EACH(node, &r->pivots)
		pivot_set(r,
			  task_edit(r, CONTAINER_OF(node, struct task, passed)),
			  false);
	return buf_error(&text);
}

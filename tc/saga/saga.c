#include "tc/saga/run.h"

/* One thing that happens to a run, and what is said of it then. */

/* ---- what comes out ---- */

static enum saga_status status_of(const struct frame *f, bool stuck, bool moves)
{
	if (f->mode == FRAME_ENDED)
		return f->result;
	if (stuck && !moves)
		return SAGA_HUNG;
	return f->mode == FRAME_FORWARD ? SAGA_RUNNING : SAGA_COMPENSATING;
}

static uint64_t next_due(const struct run *r)
{
	const struct heap_node *call = heap_first(&r->agenda.calls);
	const struct heap_node *timeout = heap_first(&r->agenda.timeouts);
	uint64_t due_ms = call ? call->due : UINT64_MAX;

	if (timeout && timeout->due < due_ms)
		due_ms = timeout->due;
	if (run_deadline(r) && r->frames[0]->mode == FRAME_FORWARD &&
	    r->deadline_ms < due_ms)
		due_ms = r->deadline_ms;
	return due_ms;
}

/* An early completion that blocks the run is reported like a hung task. */
static int say_blocked(const struct run *r, struct saga_turn *turn)
{
	const struct early *early = early_blocking(r);
	struct failure why;
	int rc;

	if (!early)
		return OK;
	rc = early_explain(r, early, &why);
	turn->status = status_of(r->frames[0], true, r->agenda.moving > 0);
	turn->error = turn->hindrance = why.error;
	turn->message = turn->hindrance_message = why.message;
	turn->hindrance_service = (struct bytes){ 0 };
	turn->hindrance_undoes = turn->hindrance_skips = true;
	return rc;
}

int run_say(const struct run *r, struct saga_turn *turn)
{
	const struct frame *f = r->frames[0];
	const struct task *worst = agenda_first(r, &r->agenda.hindered);
	const struct task *stuck =
		worst && (worst->st == TASK_STUCK || task_is_blocked(worst))
			? worst
			: NULL;
	int rc;

	turn->retrying = r->agenda.retrying > 0;
	turn->failing =
		r->agenda.moving + r->agenda.hung > 1 ? r->agenda.failing : 0;
	turn->skipped = r->agenda.skipped + early_count_skipped(r);
	turn->due_ms = next_due(r);
	turn->status = status_of(f, stuck != NULL,
				 r->agenda.moving > r->agenda.blocked);
	turn->backward = f->mode != FRAME_FORWARD && f->resume == NO_STATE &&
			 turn->status != SAGA_SUCCEEDED;
	/* A failure that hangs is what people want to see first. */
	turn->error = stuck ? stuck->error : f->error;
	turn->message = stuck ? stuck->message : f->message;
	turn->hindrance = worst ? worst->error : (struct bytes){ 0 };
	turn->hindrance_message = worst ? worst->message : (struct bytes){ 0 };
	turn->hindrance_service =
		worst ? task_def(r, worst)->service : (struct bytes){ 0 };
	turn->hindrance_undoes = worst && worst->of != NONE;
	turn->hindrance_skips = worst && !task_is_blocked(worst);
	turn->calls = r->calls;
	turn->n_calls = r->n_calls;
	turn->answered = r->answered;
	turn->answered_step = r->answered_step;
	turn->repeated = r->repeated;
	turn->notes = r->notes;
	turn->n_notes = r->n_notes;
	turn->deadline_suspended = r->deadline_ms && !run_deadline(r);
	turn->pivot = (struct bytes){ 0 };
	if (!list_empty(&r->pivots))
		turn->pivot = task_name(
			r, CONTAINER_OF(r->pivots.next, struct task, passed));
	rc = code_version(r, &turn->code_version);
	if (rc == OK)
		rc = say_blocked(r, turn);
	if (rc == OK)
		rc = compensate_leftovers(r, turn);
	if (rc == OK)
		rc = wait_look(r, &r->agenda.awaiting, &turn->waiting);
	return rc == OK ? wait_look(r, &r->agenda.sleeping, &turn->sleeping)
			: rc;
}

static int finish(struct run *r, struct saga_turn *turn)
{
	int rc = frames_advance(r);

	if (rc == OK)
		rc = run_write(r, turn);
	return rc == OK ? run_say(r, turn) : rc;
}

/* ---- the start ---- */

static bool data_only_grows(const struct frame *f)
{
	if (!f->def->graph)
		return false;
	for (size_t i = 0; i < f->data->n; i++)
		if (def_find(f->def, f->data->keys[i]) != NO_STATE)
			return false;
	return true;
}

static int first_data(struct run *r, const struct saga_start *start,
		      struct frame *f)
{
	const struct val *data = &val_empty, *key;
	struct failure why;
	struct bytes json;
	int rc = OK;

	if (start->input.len > 0)
		rc = val_parse(r->a, start->input, &data);
	if (rc == OK && data->type != JSON_OBJECT)
		rc = E_INVALID;
	if (rc == OK && start->business_key.len > 0) {
		key = val_text(r->a, start->business_key);
		rc = key ? val_set(r->a, &data, BYTES("businessKey"), key)
			 : E_NOMEM;
	}
	if (rc != OK)
		return rc;
	rc = data_print(r, data, &json, &why);
	if (rc == E_INVALID)
		return E_LIMIT;
	return rc == OK ? data_take(r, f, json) : rc;
}

/* In a strict graph, a name that is not a step's must be in the input. */
static int check_needs(const struct run *r, const struct frame *f,
		       struct saga_turn *turn)
{
	for (size_t i = 0; i < r->def->n_needs; i++) {
		const struct needed *needed = &r->def->needs[i];
		struct buf text;

		if (val_find(f->data, needed->name))
			continue;
		buf_init(&text, &r->a->as_mem);
		buf_printf(&text,
			   "$.steps[%u]: this step reads [%.*s], which is "
			   "neither a step nor a member of the input",
			   (unsigned)needed->step, (int)needed->name.len,
			   (const char *)needed->name.data);
		turn->no = buf_bytes(&text);
		return buf_error(&text) == OK ? E_INVALID : E_NOMEM;
	}
	return OK;
}

int run_begin(struct run *r, const struct saga_start *start,
	      struct saga_turn *turn)
{
	const struct saga_def *def = r->def;
	struct frame *f;
	int rc;

	if (start->deadline_ms && def->forward)
		return E_INVALID;
	if (saga_def_steps(def) > r->limits->tasks_max)
		return E_LIMIT;
	r->now_ms = start->now_ms;
	r->deadline_ms = start->deadline_ms;
	if (!r->deadline_ms && def->deadline_ms)
		r->deadline_ms = start->now_ms + def->deadline_ms;
	rc = run_add_frame(r, def, &f);
	if (rc == OK)
		rc = first_data(r, start, f);
	if (rc == OK)
		rc = check_needs(r, f, turn);
	if (rc == OK && data_only_grows(f))
		f->up_state = DATA_ONLY_GROWS;
	if (rc == OK && r->limits->ignores_early)
		early_ignore(r);
	return rc == OK ? finish(r, turn) : rc;
}

/* ---- time ---- */

static bool is_unsent(const struct saga_event *e, uint32_t task)
{
	for (size_t i = 0; i < e->n_unsent; i++)
		if (e->unsent[i] == task)
			return true;
	return false;
}

static int no_answer(struct run *r, struct task *t, const struct saga_event *e)
{
	struct failure late = { BYTES("timeout"), BYTES("no answer in time") };
	bool unsent = is_unsent(e, t->id);

	if (task_waits(r, t))
		return wait_noted(r, t, unsent ? SAGA_UNSENT : SAGA_UNKNOWN,
				  (struct bytes){ 0 }, late);
	if (!unsent)
		return task_unheard(r, t, HOW_UNKNOWN, late);
	late.message = BYTES("nobody was there to take it");
	return task_unheard(r, t, HOW_UNSENT, late);
}

static int on_time(struct run *r, const struct saga_event *e)
{
	const struct task **late = NULL;
	size_t n;
	int rc;

	(void)run_expire(r);
	rc = agenda_due(r, &r->agenda.timeouts, &late, &n);
	for (size_t i = 0; rc == OK && i < n; i++)
		rc = no_answer(r, task_edit(r, late[i]), e);
	return rc;
}

static int on_resume(struct run *r, const struct saga_event *e)
{
	int rc = pivot_restore(r);

	if (rc != OK)
		return rc;
	ACTIVE_TASKS(r, t)
	{
		uint64_t latest = r->now_ms + task_rest(r, t);

		if (t->st == TASK_CALL)
			rc = task_call_again(r, task_edit(r, t),
					     !is_unsent(e, t->id));
		if (t->st == TASK_WAIT && t->due_ms > latest &&
		    !task_sleeps(r, t))
			task_edit(r, t)->due_ms =
				latest; /* the clock was set */
		if (rc != OK)
			return rc;
	}
	return rc;
}

/* ---- answers ---- */

static int on_done(struct run *r, struct task *t, struct bytes output)
{
	const struct val *v = &val_null;
	int rc = OK;

	if (output.len > 0)
		rc = val_parse(r->a, output, &v);
	return rc == OK ? task_done(r, t, v) : rc;
}

/* The participant has asked for a longer pause (Retry-After). */
static void postpone(const struct run *r, struct task *t, uint64_t pause_ms)
{
	uint64_t due_ms = r->now_ms + pause_ms;

	if ((t->asking || task_waits(r, t)) && t->lost_ms &&
	    t->lost_ms < due_ms)
		due_ms = t->lost_ms;
	if (t->st == TASK_WAIT && t->due_ms < due_ms)
		t->due_ms = due_ms;
}

/* Was a call that should begin an attempt turned away, because an earlier one runs on? */
static bool finds_earlier_attempt(const struct task *t,
				  const struct saga_event *e)
{
	return e->answer == SAGA_IN_PROGRESS && t->limits.timeout_ms &&
	       !t->asking && t->attempt > 1;
}

static int on_answer(struct run *r, const struct saga_event *e)
{
	static const enum how hows[SAGA_ANSWERS] = {
		[SAGA_REFUSED] = HOW_REFUSED,
		[SAGA_UNKNOWN] = HOW_UNKNOWN,
		[SAGA_UNSENT] = HOW_UNSENT,
	};
	struct failure why = { e->error, e->message };
	const struct task *of;
	struct task *t;
	int rc;

	if (e->task >= r->n_tasks || e->answer >= SAGA_ANSWERS)
		return E_NOTFOUND;
	of = r->tasks[e->task];
	if (task_def(r, of)->type != STATE_SERVICE || e->attempt == 0 ||
	    e->attempt > of->attempt)
		return E_NOTFOUND;
	if (!task_active(of))
		return OK;
	t = task_edit(r, of);
	if (e->answer == SAGA_DONE && !task_waits(r, t))
		return on_done(r, t, e->output);
	if (e->answer != SAGA_DONE &&
	    (t->st != TASK_CALL || e->attempt != t->attempt))
		return OK;
	if (task_waits(r, t))
		rc = wait_noted(r, t, e->answer, e->output, why);
	else if (finds_earlier_attempt(t, e))
		rc = task_failed(
			r, t, HOW_UNSTARTED,
			(struct failure){
				BYTES("in_progress"),
				BYTES("an attempt that has timed out is still running, and the next one waits for it") });
	else if (e->answer == SAGA_IN_PROGRESS)
		rc = task_busy(r, t);
	else if (e->not_started && task_is_limited(t))
		rc = t->asking ? task_unheard(r, t, HOW_UNKNOWN, why)
			       : task_failed(r, t, HOW_UNSTARTED, why);
	else if (e->answer == SAGA_REFUSED || e->work_failed)
		rc = task_failed(r, t, hows[e->answer], why);
	else
		rc = task_unheard(r, t, hows[e->answer], why);
	if (rc == OK && e->answer == SAGA_IN_PROGRESS)
		rc = compensate_check_blocked(r, t, e->barrier_held);
	postpone(r, t, e->retry_after_ms);
	return rc;
}

/* ---- operators ---- */

static bool is_in_progress(const struct run *r, const struct task *t)
{
	return t->st == TASK_WAIT && t->asking && !task_waits(r, t);
}

/* Everything that fails or is in progress and is (no) compensation, at once
 * again. */
static int again(struct run *r, bool compensation, size_t *n)
{
	uint32_t before = (uint32_t)r->n_tasks; /* others are new */
	int rc = OK;

	ACTIVE_TASKS(r, of)
	{
		struct task *t;

		if (rc != OK || of->id >= before)
			break;
		if ((!task_failing(of) && !is_in_progress(r, of)) ||
		    (of->of != NONE) != compensation ||
		    (of->st == TASK_STUCK && task_waits(r, of) &&
		     !wait_may_call(r, of)))
			continue; /* who said no is not asked again */
		t = task_edit(r, of);
		++*n;
		code_renew(t);
		t->st = TASK_WAIT;
		t->failures = t->polls = t->limits.attempts_used = 0;
		t->due_ms = r->now_ms;
		if (!compensation && !state_calls(task_def(r, t)) &&
		    !task_sleeps(r, t)) {
			rc = frame_reenter(r, t);
		} else if (task_def(r, t)->loop && t->loop == NONE &&
			   t->of == NONE) {
			rc = loop_prepare(r, t);
		} else if (t->input.len == 0 && t->seen == 0) {
			rc = task_prepare(r, t);
		}
	}
	return rc;
}

/* An operator's order found nothing to do. */
static int refuse_idle(struct run *r)
{
	const struct early *early = early_blocking(r);

	if (!early)
		return E_STATE;
	return run_refuse(
		r, E_STATE, "step ", early->step,
		" was completed early and cannot be compensated: undo "
		"it by hand, then skip without a task or a result");
}

static int on_compensate(struct run *r, const struct saga_event *e)
{
	struct failure why = { BYTES("operator"), e->message };
	struct frame *f = frame_edit(r, r->frames[0]);
	size_t n = 0;
	int rc = data_copy(r, why, &why);

	if (rc == OK)
		rc = pivot_overrule(r, e->cancel, &why.message);
	if (rc == OK)
		rc = again(r, true, &n);
	if (rc != OK)
		return rc;
	n += compensate_now(r);
	if (f->mode == FRAME_FORWARD) {
		frame_fail(r, f, why);
		return OK;
	}
	if (f->mode == FRAME_ENDED && f->result == SAGA_SUCCEEDED)
		f->mode = FRAME_COMPENSATING;
	else if (f->mode == FRAME_ENDED || f->resume == NO_STATE)
		return n > 0 ? OK : refuse_idle(r);
	f->resume = NO_STATE; /* a trigger would have gone on */
	f->error = why.error;
	f->message = why.message;
	return OK;
}

static int on_skip(struct run *r, const struct saga_event *e)
{
	size_t n = 0;
	int rc;

	if (e->task != SAGA_NO_TASK && e->task >= r->n_tasks)
		return E_NOTFOUND;
	ACTIVE_TASKS(r, of)
	{
		struct task *t;

		if (e->task == SAGA_NO_TASK
			    ? !task_failing(of)
			    : e->task != of->id || (!task_failing(of) &&
						    !is_in_progress(r, of) &&
						    !task_sleeps(r, of)))
			continue;
		if (e->output.len > 0 && n > 0) {
			r->no = BYTES("more than one task is failing: specify "
				      "the task that this result is for");
			return E_INVALID;
		}
		n++;
		t = task_edit(r, of);
		rc = e->output.len ? repair_output(r, t, e->output) : OK;
		if (rc == OK)
			rc = pivot_pass(r, t);
		if (rc == OK)
			rc = run_note(
				r, t,
				t->of != NONE
					? BYTES("counts as compensated without another call")
					: BYTES("counts as done without another call"));
		if (rc != OK)
			return rc;
		if (t->of != NONE) {
			compensate_done(r, t, TASK_SKIPPED);
			continue;
		}
		task_settle(r, t, TASK_SKIPPED);
		task_route(r, t);
	}
	if (e->task == SAGA_NO_TASK && e->output.len == 0)
		n += early_skip(r);
	return n > 0 ? OK : refuse_idle(r);
}

static int on_event(struct run *r, const struct saga_event *e)
{
	struct saga_event skip;
	size_t n = 0;
	int rc;

	switch (e->type) {
	case SAGA_EV_TIME:
		return on_time(r, e);
	case SAGA_EV_RESUME:
		return on_resume(r, e);
	case SAGA_EV_ANSWER:
		return on_answer(r, e);
	case SAGA_EV_FORWARD:
		rc = e->input.len ? repair_input(r, e) : OK;
		if (rc == OK && r->def->code && code_forward(r))
			return OK;
		if (rc == OK)
			rc = again(r, false, &n);
		if (rc == OK)
			rc = again(r, true, &n);
		if (rc == OK && n == 0 && r->agenda.hindered.count > 0)
			r->no = BYTES("a step that waited for an answer is not "
				      "asked twice: skip it, or compensate");
		return rc == OK && n == 0 ? refuse_idle(r) : rc;
	case SAGA_EV_COMPENSATE:
		return on_compensate(r, e);
	case SAGA_EV_SKIP:
		skip = *e;
		rc = r->def->code ? code_skip(r, &skip) : OK;
		return rc == OK ? on_skip(r, &skip) : rc;
	case SAGA_EV_OUTSIDE:
		return wait_answer(r, e);
	default:
		return E_INVALID;
	}
}

int run_step(struct run *r, const struct saga_event *event,
	     struct saga_turn *turn)
{
	int rc;

	r->now_ms = event->now_ms;
	r->calls = NULL;
	r->n_calls = r->cap_calls = r->n_notes = 0;
	r->answered = 0;
	r->answered_step = (struct bytes){ 0 };
	r->repeated = false;
	r->no = (struct bytes){ 0 };
	if (r->limits->ignores_early)
		early_ignore(r);
	rc = on_event(r, event);
	turn->no = r->no;
	return rc == OK ? finish(r, turn) : rc;
}

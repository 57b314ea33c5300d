#include "tc/saga/run.h"

void frame_fail(struct run *r, const struct frame *of, struct failure why)
{
	struct frame *f = frame_edit(r, of);

	REQUIRE(f->mode == FRAME_FORWARD && f->pivots == 0);
	r->moved = true;
	f->mode = FRAME_SETTLING;
	f->next = f->resume = NO_STATE;
	f->error = why.error;
	f->message = why.message;
}

/* The child of a SubStateMachine's task, with the task's input as its data. */
int frame_new(struct run *r, struct task *t)
{
	struct frame *f;
	int rc = run_add_frame(r, task_def(r, t)->sub, &f);

	if (rc != OK)
		return rc;
	f->up = t->frame;
	f->up_state = t->state;
	f->by = t->id;
	t->child = f->id;
	t->st = TASK_SUB;
	t->due_ms = 0;
	return data_take(r, f, t->input);
}

/* ---- entering a state ---- */

static void fail_at(struct run *r, struct frame *f, struct task *t,
		    struct failure why)
{
	if (f->pivots > 0) {
		task_hang(t, why);
		return;
	}
	t->error = why.error;
	t->message = why.message;
	task_settle(r, t, TASK_FAILED);
	frame_fail(r, f, why);
}

static int enter_choice(struct run *r, struct frame *f, struct task *t)
{
	const struct state *s = task_def(r, t);
	struct expr_scope scope = { .root = f->data };
	uint32_t next = s->next;
	struct failure why = {
		BYTES("no_choice"),
		BYTES("no choice fits, and there is no Default")
	};

	for (size_t i = 0; i < s->n_choices; i++) {
		bool fits;
		int rc = data_test(r, t, s->choices[i].when, &scope, &fits,
				   &why);

		if (rc == E_INVALID)
			fail_at(r, f, t, why);
		if (rc != OK)
			return rc == E_INVALID ? OK : rc;
		if (fits) {
			next = s->choices[i].next;
			break;
		}
	}
	if (next == NO_STATE) {
		fail_at(r, f, t, why);
		return OK;
	}
	task_settle(r, t, TASK_DONE);
	f->next = next;
	return OK;
}

static int run_script(struct run *r, struct frame *f, const struct task *t,
		      struct failure *why)
{
	const struct state *s = task_def(r, t);
	struct expr_scope scope = { .root = f->data };
	const struct val *v = &val_null;
	int rc = OK;

	if (s->input) {
		rc = data_form(r, t, s->input, &scope, &v, why);
		if (rc == OK)
			scope.root = v->n > 0 ? v->items[0] : &val_null;
	}
	if (rc == OK)
		rc = data_eval(r, t, s->script, &scope, &v, why);
	if (rc != OK || !s->output)
		return rc;
	scope.root = v;
	rc = data_form(r, t, s->output, &scope, &v, why);
	return rc == OK ? data_assign(r, f, v, why) : rc;
}

static int enter_script(struct run *r, struct frame *f, struct task *t)
{
	struct failure why;
	int rc = run_script(r, f, t, &why);

	if (rc == E_INVALID) {
		t->error = why.error;
		t->message = why.message;
		t->refused = true;
		return task_give_up(r, t, TASK_FAILED);
	}
	if (rc != OK)
		return rc;
	task_settle(r, t, TASK_DONE);
	task_route(r, t);
	return OK;
}

static void pass_if_async(struct frame *f, const struct state *s)
{
	if (!s->async)
		return;
	f->next = s->next;
	if (s->next == NO_STATE)
		f->end = AT_LAST_STATE;
}

static void enter_fail(struct run *r, struct frame *f, struct task *t)
{
	const struct state *s = task_def(r, t);
	bool fails = pivot_lets_fail(r, f);
	struct failure why = { s->error.len ? s->error : BYTES("failed"),
			       s->message };

	if (r->def->code)
		why = (struct failure){ t->error, t->message };
	fail_at(r, f, t, why);
	if (fails)
		t->st = TASK_DONE; /* it did what it is for */
}

static void enter_trigger(struct run *r, struct frame *f, struct task *t)
{
	if (!pivot_lets_fail(r, f)) {
		task_hang(t,
			  (struct failure){ BYTES("failed"),
					    BYTES("the machine has reached a "
						  "CompensationTrigger") });
		return;
	}
	task_settle(r, t, TASK_DONE);
	f->mode = FRAME_SETTLING;
	f->resume = task_def(r, t)->next;
}

int frame_enter(struct run *r, uint32_t frame, uint32_t state)
{
	const struct failure limit = { BYTES("limit"),
				       BYTES("too many tasks") };
	struct frame *f = frame_edit(r, r->frames[frame]);
	const struct state *s = &f->def->states[state];
	bool too_many = r->n_tasks >= r->limits->tasks_max;
	struct task *t;
	int rc;

	r->moved = true;
	f->next = NO_STATE;
	if (too_many && f->pivots == 0) {
		frame_fail(r, f, limit);
		return OK;
	}
	rc = run_add_task(r, frame, state, &t);
	if (rc == OK && r->def->code)
		rc = code_enter(r, t);
	if (rc != OK)
		return rc;
	pass_if_async(f, s);
	if (too_many && s->type != STATE_SUCCEED) {
		task_hang(t, limit);
		return OK;
	}
	switch (s->type) {
	case STATE_CHOICE:
		return enter_choice(r, f, t);
	case STATE_SCRIPT:
		return enter_script(r, f, t);
	case STATE_TRIGGER:
		enter_trigger(r, f, t);
		return OK;
	case STATE_SUCCEED:
		task_settle(r, t, TASK_DONE);
		f->end = AT_SUCCEED;
		return OK;
	case STATE_FAIL:
		enter_fail(r, f, t);
		return OK;
	default:
		return s->loop ? loop_prepare(r, t) : task_prepare(r, t);
	}
}

int frame_reenter(struct run *r, struct task *t)
{
	task_drop(r, t);
	return frame_enter(r, t->frame, t->state);
}

/* ---- moving ---- */

/* A step is settled: who waited for it waits for one less. */
void graph_settled(const struct frame *f, const struct task *t)
{
	const struct state *s = &f->def->states[t->state];
	struct progress *p = f->progress;

	p->settled++;
	if (t->st != TASK_DONE && t->st != TASK_SKIPPED)
		return;
	for (size_t i = 0; i < s->n_before; i++)
		if (--p->missing[s->before[i]] == 0)
			p->ready[p->n_ready++] = s->before[i];
}

/* Steps that were entered have left .ready, in whatever order. */
static int look_at_graph(struct run *r, struct frame *f)
{
	size_t steps = f->def->n_states / 2, n = 0;
	struct progress *p = arena_alloc(r->keep, sizeof *p);
	bool *entered = arena_array(r->a, steps, sizeof *entered);

	if (!p || !entered)
		return E_NOMEM;
	p->missing = arena_array(r->keep, steps, sizeof *p->missing);
	p->ready = arena_array(r->keep, steps, sizeof *p->ready);
	if (!p->missing || !p->ready)
		return E_NOMEM;
	f->progress = p;
	for (uint32_t i = 0; i < steps; i++) {
		p->missing[i] = (uint32_t)f->def->states[i].n_after;
		if (p->missing[i] == 0)
			p->ready[p->n_ready++] = i;
	}
	for (size_t i = 0; i < r->n_tasks; i++) {
		const struct task *t = r->tasks[i];

		if (t->frame != f->id || t->of != NONE)
			continue;
		entered[t->state] = true;
		if (!task_active(t))
			graph_settled(f, t);
	}
	for (size_t i = 0; i < p->n_ready; i++)
		if (!entered[p->ready[i]])
			p->ready[n++] = p->ready[i];
	p->n_ready = n;
	return OK;
}

static int advance_graph(struct run *r, struct frame *f)
{
	int rc = f->progress ? OK : look_at_graph(r, f);
	struct progress *p = f->progress;

	while (rc == OK && p->entered < p->n_ready) {
		rc = frame_enter(r, f->id, p->ready[p->entered++]);
		if (f->mode != FRAME_FORWARD)
			return rc;
	}
	if (rc == OK && p->settled == f->def->n_states / 2)
		return frame_ended(r, f->id, SAGA_SUCCEEDED);
	return rc;
}

/* Everything that the frame had done by then was undone. */
static bool trigger_behind(const struct run *r, const struct task *t)
{
	for (size_t i = t->id + 1; i < r->n_tasks; i++)
		if (r->tasks[i]->frame == t->frame && r->tasks[i]->of == NONE &&
		    r->tasks[i]->st == TASK_DONE &&
		    task_def(r, r->tasks[i])->type == STATE_TRIGGER)
			return true;
	return false;
}

/* A Catch has led around it, or around its whole loop. */
static bool is_caught(const struct run *r, const struct task *t)
{
	return t->lost || (t->loop != NONE && r->tasks[t->loop]->lost);
}

/*
 * A state that by its Status was not done, or perhaps not. That the machine went
 * on behind it is no care: a Choice may not have looked.
 */
static bool is_open_failure(const struct run *r, const struct task *t)
{
	return t->of == NONE && !is_caught(r, t) &&
	       (t->st == TASK_FAILED || t->st == TASK_UNKNOWN) &&
	       !trigger_behind(r, t);
}

/* It may be done all the same. */
static bool is_left_behind(const struct run *r, const struct task *t)
{
	return is_caught(r, t) && task_undoable(r, t) &&
	       (t->st == TASK_UNKNOWN || (t->acted && t->st == TASK_FAILED));
}

const struct task *frame_open_failure(const struct run *r,
				      const struct frame *f)
{
	size_t first = f->by == NONE ? 0 : f->by;

	for (size_t i = first; !f->def->graph && i < r->n_tasks; i++)
		if (r->tasks[i]->frame == f->id &&
		    is_open_failure(r, r->tasks[i]))
			return r->tasks[i];
	return NULL;
}

int status_failure(struct run *r, const struct task *t, struct failure *out)
{
	struct buf message;

	buf_init(&message, &r->a->as_mem);
	buf_printf(&message, "the state %.*s was not done, or perhaps not",
		   (int)task_def(r, t)->name.len,
		   (const char *)task_def(r, t)->name.data);
	*out = (struct failure){ BYTES("status"), buf_bytes(&message) };
	return buf_error(&message);
}

/* The machine has come to its end: is all of it done, or undone? */
static int end_machine(struct run *r, uint32_t frame)
{
	const struct frame *f = r->frames[frame];
	const struct task *failed;
	struct failure why;
	bool stands;
	int rc = agenda_update(r);

	if (rc != OK || f->actions > 0 || f->compensations > 0)
		return rc;
	failed = f->pivots == 0 ? frame_open_failure(r, f) : NULL;
	if (failed) {
		rc = status_failure(r, failed, &why);
		if (rc == OK)
			frame_fail(r, f, why);
		return rc;
	}
	for (size_t i = r->n_tasks; i > (f->by == NONE ? 0 : f->by); i--)
		if (r->tasks[i - 1]->frame == frame &&
		    is_left_behind(r, r->tasks[i - 1]))
			return compensate_one(r, r->tasks[i - 1]);
	rc = r->def->code ? code_finish(r) : OK;
	if (rc != OK)
		return rc;
	if (!f->undone || f->pivots > 0)
		return frame_ended(r, frame, SAGA_SUCCEEDED);
	/* Behind a trigger another way may have led to the end. */
	rc = compensate_could(r, frame, &stands);
	if (rc != OK)
		return rc;
	if (!stands && frame == 0 && early_standing(r)) {
		frame_fail(r, f, (struct failure){ f->error, f->message });
		return OK;
	}
	return frame_ended(r, frame,
			   stands ? SAGA_SUCCEEDED : SAGA_COMPENSATED);
}

static int frame_advance(struct run *r, struct frame *f)
{
	uint32_t frame = f->id;

	switch (f->mode) {
	case FRAME_FORWARD:
		if (f->def->graph)
			return advance_graph(r, f);
		if (f->next != NO_STATE)
			return frame_enter(r, frame, f->next);
		return f->end == GOES_ON ? OK : end_machine(r, frame);
	case FRAME_SETTLING:
		return compensate_settle(r, frame);
	case FRAME_COMPENSATING:
		return compensate_advance(r, frame);
	default:
		return OK;
	}
}

static int tasks_advance(struct run *r)
{
	const struct task **due = NULL;
	size_t n = 0;
	int rc = agenda_update(r);

	LIST_EACH(node, &r->agenda.loops)
		if (rc == OK)
			rc = loop_advance(r, CONTAINER_OF(node, struct task,
							  filing.listed));
	if (rc == OK)
		rc = agenda_due(r, &r->agenda.calls, &due, &n);
	/* No timer has fired if a pivot has suspended the deadline until now. */
	if (rc == OK && n > 0 && run_expire(r))
		return OK;
	for (size_t i = 0; rc == OK && i < n; i++)
		rc = task_call(r, task_edit(r, due[i]));
	return rc == OK ? agenda_update(r) : rc;
}

int frames_advance(struct run *r)
{
	int rc = OK;

	do {
		r->moved = false;
		rc = agenda_update(r);
		if (rc == OK && r->released)
			rc = pivot_release(r);
		LIST_EACH(node, &r->moving)
			if (rc == OK)
				rc = frame_advance(r, CONTAINER_OF(node,
								   struct frame,
								   moving));
		if (rc == OK)
			rc = tasks_advance(r);
		run_sweep(r);
	} while (rc == OK && (r->moved || r->released));
	return rc;
}

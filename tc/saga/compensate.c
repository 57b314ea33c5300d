#include "tc/saga/run.h"

/*
 * What was done is undone one after another, the last completed first. One that
 * cannot be undone now (it fails, hangs or is in progress) holds back only what
 * it rested on itself: the steps that it had to wait for when it was done.
 */

/* ---- before: what is under way comes to its end ---- */

static void settle_task(struct run *r, struct task *t)
{
	const struct frame *child;

	if (task_waits(r, t)) {
		wait_drop(r, t);
		return;
	}
	switch (t->st) {
	case TASK_WAIT:
		if (t->asking && !task_is_overdue(r, t))
			break; /* it is at work; undoing now would race it */
		t->lost = true;
		t->doubt |= t->asking;
		task_settle(r, t,
			    t->attempt == 0       ? TASK_DROPPED
			    : task_did_nothing(t) ? TASK_FAILED
						  : TASK_UNKNOWN);
		break;
	case TASK_STUCK:
		t->lost = true;
		task_settle(r, t,
			    task_did_nothing(t) ? TASK_FAILED : TASK_UNKNOWN);
		break;
	case TASK_SUB:
		child = r->frames[t->child];
		if (child->mode == FRAME_FORWARD)
			frame_fail(
				r, child,
				(struct failure){ BYTES("parent"),
						  BYTES("the machine around it "
							"is undone") });
		break;
	default:
		break;
	}
}

size_t compensate_now(struct run *r)
{
	size_t n = 0;

	ACTIVE_TASKS(r, t)
	{
		if (t->of != NONE || t->st > TASK_CALL || task_waits(r, t))
			continue;
		task_edit(r, t)->lost_ms = r->now_ms ? r->now_ms : 1;
		n += t->asking;
	}
	r->moved |= n > 0;
	return n;
}

int compensate_settle(struct run *r, uint32_t frame)
{
	const struct frame *f = r->frames[frame];
	int rc = agenda_update(r);

	if (rc != OK)
		return rc;
	LIST_EACH(node, &f->stoppable)
		settle_task(r, task_edit(r, CONTAINER_OF(node, struct task,
							 filing.listed)));
	rc = agenda_update(r);
	if (rc != OK || f->actions > 0)
		return rc;
	frame_edit(r, f)->mode = FRAME_COMPENSATING;
	r->moved = true;
	return OK;
}

/* ---- one after another ---- */

bool task_undoable(const struct run *r, const struct task *t)
{
	const struct state *s = task_def(r, t);

	if (t->undone || t->of != NONE || (s->loop && t->loop == NONE))
		return false;
	if (t->st != TASK_DONE && t->st != TASK_UNKNOWN &&
	    t->st != TASK_SKIPPED && !(t->acted && !task_active(t)))
		return false;
	if (s->type == STATE_SUB)
		return t->child != NONE &&
		       r->frames[t->child]->result == SAGA_SUCCEEDED;
	return s->compensate != NO_STATE;
}

void compensate_note(struct run *r, struct task *t)
{
	const struct frame *f = r->frames[t->frame];

	if (r->ranked && t->of == NONE)
		list_append((struct list *)(uintptr_t)&f->completed,
			    &t->completed);
}

/* Of those that come later, compensate_note() hears. */
static int rank(struct run *r)
{
	struct task **by_seq;

	if (r->ranked)
		return OK;
	by_seq = arena_array(r->a, (size_t)r->seq + 1, sizeof(struct task *));
	if (!by_seq)
		return E_NOMEM;
	for (size_t i = 0; i < r->n_tasks; i++)
		if (task_undoable(r, r->tasks[i]))
			by_seq[r->tasks[i]->seq] =
				(struct task *)(uintptr_t)r->tasks[i];
	r->ranked = true;
	for (size_t i = 0; i <= r->seq; i++)
		if (by_seq[i])
			compensate_note(r, by_seq[i]);
	return OK;
}

/* What cannot be undone (any more) never can be. */
static int last_completed(struct run *r, uint32_t frame,
			  const struct task **out)
{
	const struct list *all = &r->frames[frame]->completed;
	int rc = rank(r);

	*out = NULL;
	while (rc == OK && !list_empty(all)) {
		struct task *t =
			CONTAINER_OF(all->prev, struct task, completed);

		if (task_undoable(r, t)) {
			*out = t;
			return OK;
		}
		list_remove(&t->completed);
	}
	return rc;
}

int compensate_could(struct run *r, uint32_t frame, bool *out)
{
	const struct task *last;
	int rc = last_completed(r, frame, &last);

	*out = last != NULL;
	return rc;
}

enum undoing { NOTHING, HINDERED, BUSY };

/* What the compensations of a frame do: one that comes along, or only such as
 * have failed or are in progress. */
static enum undoing undoing_of(const struct run *r, uint32_t frame)
{
	enum undoing all = NOTHING;

	ACTIVE_TASKS(r, t)
	{
		if (t->frame != frame || t->of == NONE)
			continue;
		if (t->st == TASK_SUB ? undoing_of(r, t->child) != HINDERED
				      : t->st != TASK_STUCK && !t->asking &&
						t->failures == 0)
			return BUSY;
		all = HINDERED;
	}
	return all;
}

/* ---- around what is hindered ---- */

/* Steps that the marked ones had to wait for are marked, too. */
static int mark_after(struct run *r, const struct saga_def *def, bool *marked)
{
	uint32_t *todo = arena_array(r->a, def->n_states, sizeof *todo);
	size_t n = 0;

	if (!todo)
		return E_NOMEM;
	for (uint32_t i = 0; i < def->n_states; i++)
		if (marked[i])
			todo[n++] = i;
	while (n > 0) {
		const struct state *s = &def->states[todo[--n]];

		for (size_t i = 0; i < s->n_after; i++) {
			if (marked[s->after[i]])
				continue;
			marked[s->after[i]] = true;
			todo[n++] = s->after[i];
		}
	}
	return OK;
}

/* In a machine each state waits for those before it. */
static bool was_awaited(const struct run *r, const struct task *t,
			const struct task *by)
{
	const struct state *s = task_def(r, t);

	if (t->id >= by->id || s->async)
		return false;
	return t->loop == NONE || t->loop != by->loop || s->loop->parallel == 1;
}

static bool is_held_back(const struct run *r, const struct task *t)
{
	ACTIVE_TASKS(r, c)
	if (c->frame == t->frame && c->of != NONE &&
	    (c->of == t->id || was_awaited(r, t, r->tasks[c->of])))
		return true;
	return false;
}

/* The last completed one that nothing hindered rests on; *out may be NULL. */
static int next_around(struct run *r, uint32_t frame, const struct task **out)
{
	const struct saga_def *def = r->frames[frame]->def;
	bool *marked = arena_array(r->a, def->n_states, sizeof *marked);
	int rc = marked ? OK : E_NOMEM;

	*out = NULL;
	if (rc != OK)
		return rc;
	ACTIVE_TASKS(r, c)
	if (c->frame == frame && c->of != NONE)
		marked[r->tasks[c->of]->state] = true;
	rc = def->graph ? mark_after(r, def, marked) : OK;
	if (rc == OK)
		rc = rank(r);
	if (rc != OK)
		return rc;
	for (const struct list *all = &r->frames[frame]->completed,
			       *node = all->prev;
	     node != all; node = node->prev) {
		const struct task *t =
			CONTAINER_OF(node, struct task, completed);

		if (!task_undoable(r, t))
			continue;
		if (def->graph ? !marked[t->state] : !is_held_back(r, t)) {
			*out = t;
			return OK;
		}
	}
	return OK;
}

/* ---- going back ---- */

int compensate_one(struct run *r, const struct task *of)
{
	const struct state *s = task_def(r, of);
	const struct frame *f = r->frames[of->frame];
	uint32_t state = s->compensate;
	struct frame *child;
	struct task *t;
	int rc = run_add_task(r, of->frame,
			      state == NO_STATE ? of->state : state, &t);

	if (rc != OK)
		return rc;
	r->moved = true;
	t->of = of->id;
	if (s->type != STATE_SUB ||
	    (state != NO_STATE && f->def->states[state].type == STATE_SERVICE))
		return task_prepare(r, t);
	child = frame_edit(r, r->frames[of->child]);
	t->child = of->child;
	t->st = TASK_SUB;
	t->attempt = 1;
	child->mode = FRAME_COMPENSATING;
	child->resume = NO_STATE;
	child->error = BYTES("parent");
	child->message = BYTES("the machine around it is undone");
	return OK;
}

static int all_undone(struct run *r, uint32_t frame)
{
	struct frame *f = frame_edit(r, r->frames[frame]);

	for (size_t i = 0; !f->undone && i < r->n_tasks; i++)
		f->undone |= r->tasks[i]->frame == frame && r->tasks[i]->undone;
	if (f->resume == NO_STATE)
		return frame_ended(r, frame,
				   f->undone ? SAGA_COMPENSATED : SAGA_FAILED);
	r->moved = true;
	f->mode = FRAME_FORWARD;
	f->end = GOES_ON;
	f->next = f->resume;
	f->resume = NO_STATE;
	return OK;
}

int compensate_advance(struct run *r, uint32_t frame)
{
	enum undoing now = undoing_of(r, frame);
	const struct task *of;
	int rc;

	if (frame == 0 && early_blocking(r)) {
		rc = wait_take_unreached(r);
		if (rc != OK || early_blocking(r))
			return rc;
	}
	if (now == BUSY)
		return OK;
	if (now == HINDERED)
		rc = next_around(r, frame, &of);
	else
		rc = last_completed(r, frame, &of);
	if (rc != OK || (!of && now == HINDERED))
		return rc;
	return of ? compensate_one(r, of) : all_undone(r, frame);
}

int compensate_check_blocked(struct run *r, struct task *t, bool barrier_held)
{
	/* The grace period lets a step end that is only slow, or that is being cancelled. */
	const uint64_t overdue_ms = run_deadline(r) + r->limits->timeout_ms;
	struct bytes step;
	struct buf text;

	if (task_is_blocked(t))
		t->error = t->message = (struct bytes){ 0 };
	/* After a failure, the running call may be an earlier one of the compensation. */
	if (!barrier_held || t->of == NONE || t->failures > 0 ||
	    r->tasks[t->of]->st == TASK_DONE || !run_deadline(r))
		return OK;
	if (r->now_ms < overdue_ms) {
		if (t->due_ms > overdue_ms)
			t->due_ms = overdue_ms;
		return OK;
	}
	step = task_name(r, r->tasks[t->of]);
	buf_init(&text, &r->a->as_mem);
	buf_printf(
		&text,
		"step \"%.*s\" has outlasted the saga's deadline and blocks its compensation: "
		"end it, for example by restarting its service, and the rollback continues by itself",
		(int)step.len, (const char *)step.data);
	t->error = ERROR_STILL_RUNNING;
	t->message = buf_bytes(&text);
	return buf_error(&text);
}

void compensate_done(struct run *r, struct task *t, enum task_state st)
{
	task_settle(r, t, st);
	t->error = t->message = (struct bytes){ 0 };
	task_edit(r, r->tasks[t->of])->undone = true;
}

/* ---- the end of a machine, and what it means to the one around it ---- */

/* The task that runs the frame, or compensates it; NULL if there is none. */
static const struct task *task_running(const struct run *r,
				       const struct frame *f)
{
	if (f->by == NONE)
		return NULL;
	if (r->tasks[f->by]->st == TASK_SUB && r->tasks[f->by]->child == f->id)
		return r->tasks[f->by];
	ACTIVE_TASKS(r, t)
	if (t->st == TASK_SUB && t->child == f->id)
		return t;
	return NULL;
}

int frame_ended(struct run *r, uint32_t frame, enum saga_status result)
{
	struct frame *f = frame_edit(r, r->frames[frame]);
	const struct task *around = task_running(r, f);
	struct task *t;

	r->moved = true;
	f->mode = FRAME_ENDED;
	f->result = result;
	if (!around)
		return OK;
	t = task_edit(r, around);
	if (result == SAGA_SUCCEEDED || t->of != NONE)
		return task_done(r, t, f->data);
	return task_failed(
		r, t, HOW_REFUSED,
		(struct failure){ f->error.len ? f->error : BYTES("failed"),
				  f->message });
}

/* ---- what a failed run leaves in effect ---- */

static bool is_leftover(const struct run *r, const struct task *t)
{
	const struct state *s = task_def(r, t);

	if (t->undone || t->of != NONE || s->type != STATE_SERVICE ||
	    code_resumes(r, t) || (s->loop && t->loop == NONE) ||
	    (s->service.len == 0 && s->pivot != PIVOT_YES))
		return false;
	/* A ServiceTask that compensates a sub-machine stands for all its steps. */
	for (const struct frame *f = r->frames[t->frame]; f->by != NONE;
	     f = frame_above(r, f))
		if (f->result == SAGA_SUCCEEDED && r->tasks[f->by]->undone)
			return false;
	return t->st == TASK_DONE || t->st == TASK_UNKNOWN ||
	       t->st == TASK_SKIPPED || t->acted;
}

int compensate_leftovers(const struct run *r, struct saga_turn *turn)
{
	struct saga_leftover *all;

	turn->n_uncompensated = 0;
	if (turn->status != SAGA_FAILED && turn->status != SAGA_COMPENSATED)
		return OK;
	all = arena_array(r->a, r->n_tasks + 1, sizeof *all);
	if (!all)
		return E_NOMEM;
	turn->uncompensated = all;
	for (size_t i = 0; i < r->n_tasks; i++) {
		const struct task *t = r->tasks[i];
		struct buf step;

		if (!is_leftover(r, t))
			continue;
		buf_init(&step, &r->a->as_mem);
		wait_put_step(r, t, &step);
		if (buf_error(&step) != OK)
			return E_NOMEM;
		all[turn->n_uncompensated++] = (struct saga_leftover){
			.task = t->id,
			.step = buf_bytes(&step),
			.certain = t->st == TASK_DONE,
		};
	}
	return OK;
}

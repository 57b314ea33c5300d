#include "tc/saga/run.h"

/*
 * Predicts whether a refusal that was acknowledged in advance will fail a frame, so
 * that the frame can fail before its point of no return.
 *
 * A graph needs all of its steps. A machine is searched for a way to success around
 * the refused states. The search errs only towards success: it evaluates a Choice or a
 * loop's collection only if no state that may still run writes the data that it reads.
 */

struct forecast {
	struct run *run;
	struct buf
		path; /* to the definition that is searched, as "Parcels[2]/" */
	int rc;       /* OK or E_NOMEM */
};

/* A search of one definition. */
struct way_search {
	const struct saga_def *def;
	bool past_pivot; /* so a CompensationTrigger hangs */
	bool ignore_refusals;
	const struct val *data; /* NULL: its frame has not started */
	const struct val
		*written; /* the members of .data that may still change */
	const struct val
		*elements; /* of the active loop that is being checked */
	const struct early *refusal; /* the first that blocked a way */
};

static bool can_succeed(struct forecast *fc, struct way_search *search,
			uint32_t from);

static const struct early *kept_refusal(struct forecast *fc)
{
	const struct early *early = early_find(fc->run, buf_bytes(&fc->path));

	return early && early->refusal ? early : NULL;
}

static bool has_refusal_below(struct forecast *fc)
{
	struct bytes path = buf_bytes(&fc->path);

	LIST_EACH(node, &fc->run->early) {
		const struct early *early =
			CONTAINER_OF(node, struct early, kept);

		if (early->refusal && early->step.len > path.len &&
		    bytes_equal((struct bytes){ early->step.data, path.len },
				path))
			return true;
	}
	return false;
}

struct bytes refusal_error(const struct early *refusal)
{
	return refusal->error.len > 0 ? refusal->error : BYTES("refused");
}

/* Does the state's Status turn this refusal into a success? */
static bool status_accepts(struct forecast *fc, const struct state *s,
			   struct bytes error)
{
	const struct expr_scope scope = { .root = &val_null,
					  .exception = error };

	for (size_t i = 0; i < s->n_rules; i++) {
		struct failure why;
		bool fits = false;
		int rc = data_test(fc->run, NULL, s->rules[i].when, &scope,
				   &fits, &why);

		if (rc == E_NOMEM)
			fc->rc = rc;
		if (rc != OK || fits)
			return rc == OK && s->rules[i].outcome == OUTCOME_DONE;
	}
	return false;
}

struct read_check {
	const struct val *written;
	bool may_change;
};

static void check_read(void *ctx, struct bytes name, bool required)
{
	struct read_check *check = ctx;

	(void)required;
	check->may_change |= name.len == 0 ||
			     bytes_equal(name, BYTES("exception")) ||
			     val_find(check->written, name);
}

/* The value that the expression will have; NULL if that is still open. */
static const struct val *known_value(struct forecast *fc,
				     const struct way_search *search,
				     const struct expr *e, enum json_type type)
{
	const struct expr_scope scope = { .root = search->data };
	struct read_check check = { .written = search->written };
	const struct val *value;
	struct expr_error why;
	int rc;

	if (!search->data)
		return NULL;
	expr_visit(e, &(struct expr_visitor){ check_read, &check });
	if (check.may_change)
		return NULL;
	rc = expr_eval(e, &scope, fc->run->a, &value, &why);
	if (rc == E_NOMEM)
		fc->rc = rc;
	return rc == OK && value->type == type ? value : NULL;
}

/* The refusal that fails this state, or this element of its loop; or NULL. */
static const struct early *refusal_of_task(struct forecast *fc,
					   const struct state *s, size_t index)
{
	struct way_search inner = { .def = s->sub };
	const struct early *refusal = NULL;
	size_t len = fc->path.len;

	buf_put(&fc->path, s->name);
	if (s->loop)
		buf_printf(&fc->path, "[%zu]", index);
	if (s->wait_ms > 0) {
		refusal = kept_refusal(fc);
	} else if (s->sub && s->n_retries == 0 && !s->sub->forward) {
		buf_put_char(&fc->path, '/');
		if (has_refusal_below(fc) &&
		    !can_succeed(fc, &inner, s->sub->start))
			refusal = inner.refusal;
	}
	fc->path.len = len;
	return refusal;
}

static const struct early *refusal_of_state(struct forecast *fc,
					    const struct way_search *search,
					    const struct state *s)
{
	const struct val *elements = search->elements;
	const struct early *refusal = NULL;

	if (search->ignore_refusals || (s->loop && s->loop->until))
		return NULL;
	if (!s->loop)
		return refusal_of_task(fc, s, 0);
	if (!elements)
		elements = known_value(fc, search, s->loop->collection,
				       JSON_ARRAY);
	for (size_t i = 0; elements && i < elements->n && !refusal; i++)
		refusal = refusal_of_task(fc, s, i);
	return refusal;
}

/* Does the state fail, with no Status or Catch that could save the frame? */
static bool blocks_way(struct forecast *fc, struct way_search *search,
		       const struct state *s)
{
	const struct early *refusal = refusal_of_state(fc, search, s);
	/* A Catch may lead back to the state, which then waits anew. */
	struct way_search handler = { .def = search->def,
				      .past_pivot = search->past_pivot,
				      .data = search->data,
				      .written = search->written,
				      .ignore_refusals = true };

	/* A sub-machine may fail under another error name. */
	if (!refusal ||
	    (s->sub ? s->n_rules > 0
		    : status_accepts(fc, s, refusal_error(refusal))))
		return false;
	for (size_t i = 0; i < s->n_catches; i++)
		if ((s->sub ||
		     &s->catches[i] ==
			     state_catch(s, refusal_error(refusal))) &&
		    can_succeed(fc, &handler, s->catches[i].next))
			return false;
	if (!search->refusal)
		search->refusal = refusal;
	return true;
}

struct state_stack {
	bool *seen;
	uint32_t *states;
	size_t n;
};

static void push_unseen(struct state_stack *stack, uint32_t state)
{
	if (state == NO_STATE || stack->seen[state])
		return;
	stack->seen[state] = true;
	stack->states[stack->n++] = state;
}

static bool stack_init(struct state_stack *stack, struct forecast *fc,
		       const struct saga_def *def)
{
	stack->n = 0;
	stack->seen =
		arena_array(fc->run->a, def->n_states, sizeof *stack->seen);
	stack->states =
		arena_array(fc->run->a, def->n_states, sizeof *stack->states);
	if (stack->seen && stack->states)
		return true;
	fc->rc = E_NOMEM;
	return false;
}

static void push_successors(struct state_stack *stack, struct forecast *fc,
			    const struct way_search *search,
			    const struct state *s)
{
	for (size_t i = 0; i < s->n_choices; i++) {
		const struct val *fits =
			known_value(fc, search, s->choices[i].when, JSON_BOOL);

		if (!fits || fits->truth)
			push_unseen(stack, s->choices[i].next);
		if (fits && fits->truth)
			return;
	}
	push_unseen(stack, s->next);
	for (size_t i = 0; i < s->n_catches; i++)
		push_unseen(stack, s->catches[i].next);
}

/* The members that the frame's active tasks, or any state behind them, write. */
static void find_written(struct forecast *fc, const struct frame *f,
			 struct val_table *written)
{
	const struct way_search every_way = { .def = f->def };
	struct state_stack todo;

	val_table_init(written, f->def->fingerprint);
	if (f->def->graph || !stack_init(&todo, fc, f->def))
		return;
	ACTIVE_TASKS(fc->run, t)
	if (t->frame == f->id)
		push_unseen(&todo, t->state);
	while (todo.n > 0) {
		const struct state *s = &f->def->states[todo.states[--todo.n]];

		for (size_t i = 0; s->output && i < s->output->n; i++)
			if (fc->rc == OK &&
			    !val_find(&written->val, s->output->keys[i]))
				fc->rc = val_table_add(written, fc->run->a,
						       s->output->keys[i],
						       &val_null);
		push_successors(&todo, fc, &every_way, s);
	}
}

/* A graph ignores `from`. */
static bool can_succeed(struct forecast *fc, struct way_search *search,
			uint32_t from)
{
	const struct saga_def *def = search->def;
	struct state_stack todo = { 0 };

	for (size_t i = 0; def->graph && i < def->n_states / 2; i++)
		if (blocks_way(fc, search, &def->states[i]))
			return false;
	if (def->graph || from == NO_STATE || !stack_init(&todo, fc, def))
		return true;
	push_unseen(&todo, from);
	while (todo.n > 0) {
		const struct state *s = &def->states[todo.states[--todo.n]];

		if (s->type == STATE_FAIL || blocks_way(fc, search, s) ||
		    (s->type == STATE_TRIGGER &&
		     (search->past_pivot || s->next == NO_STATE)))
			continue;
		if (s->next == NO_STATE && s->type != STATE_CHOICE)
			return true;
		push_successors(&todo, fc, search, s);
	}
	return false;
}

/* The refusal that fails the frame of `at` even if `at` succeeds, or NULL. */
static const struct early *fatal_refusal(struct forecast *fc,
					 const struct task *at)
{
	struct run *r = fc->run;
	const struct frame *f = r->frames[at->frame];
	struct val_table written;
	struct way_search search = { .def = f->def,
				     .past_pivot = true,
				     .data = f->data,
				     .written = &written.val };

	if (f->def->forward || !has_refusal_below(fc))
		return NULL;
	find_written(fc, f, &written);
	/* A loop has further elements, and an asynchronous state keeps its refusal
	 * while its action is in flight. */
	ACTIVE_TASKS(r, t)
	{
		if (t->frame != f->id || t->loop != NONE ||
		    (t->st != TASK_LOOP && !task_waits(r, t)))
			continue;
		if (t->st == TASK_LOOP &&
		    loop_list(r, t, &search.elements) != OK)
			fc->rc = E_NOMEM;
		if (blocks_way(fc, &search, task_def(r, t)))
			return search.refusal;
		search.elements = NULL;
	}
	return can_succeed(fc, &search, task_def(r, at)->next) ? NULL
							       : search.refusal;
}

/* A state of this frame that has no task yet gets one, which takes the refusal: the
 * path then shows it, and a retry of the frame waits for a new answer. */
static int fail_by_refusal(struct forecast *fc, const struct frame *f,
			   const struct early *refusal)
{
	struct run *r = fc->run;
	uint32_t state = def_find(
		f->def, (struct bytes){ refusal->step.data + fc->path.len,
					refusal->step.len - fc->path.len });
	struct failure why = { refusal_error(refusal), refusal->message };
	struct task *t;
	int rc = data_copy(r, why, &why);

	if (rc != OK)
		return rc;
	frame_fail(r, f, why);
	ACTIVE_TASKS(r, active)
	if (active->frame == f->id && active->state == state)
		return OK;
	if (state == NO_STATE || f->def->states[state].wait_ms == 0)
		return OK;
	rc = run_add_task(r, f->id, state, &t);
	if (rc != OK)
		return rc;
	t->answer = refusal->number;
	t->refused = t->lost = true;
	t->error = why.error;
	t->message = why.message;
	(void)early_take(r, refusal);
	task_settle(r, t, TASK_FAILED);
	return run_note(r, t, BYTES("takes the answer that was kept for it"));
}

int forecast_refusals(struct run *r, const struct task *pivot)
{
	struct forecast fc = { .run = r };

	if (list_empty(&r->early))
		return OK;
	buf_init(&fc.path, &r->a->as_mem);
	wait_put_step(r, pivot, &fc.path);
	if (buf_error(&fc.path) != OK || kept_refusal(&fc))
		return buf_error(&fc.path); /* it is refused without a call */
	for (const struct task *at = pivot;
	     at && r->frames[at->frame]->pivots == 0;) {
		const struct frame *f = r->frames[at->frame];
		const struct task *around =
			f->by == NONE ? NULL : r->tasks[f->by];
		const struct early *refusal;

		buf_clear(&fc.path);
		if (around) {
			wait_put_step(r, around, &fc.path);
			buf_put_char(&fc.path, '/');
		}
		refusal = fatal_refusal(&fc, at);
		if (fc.rc != OK || buf_error(&fc.path) != OK)
			return E_NOMEM;
		if (refusal)
			return fail_by_refusal(&fc, f, refusal);
		at = around;
	}
	return OK;
}

#include "tc/saga/run.h"

/*
 * A loop is one task that stands for all, and one for each element. These are
 * counted when the loop is first looked at, and then as they start and settle.
 */

static size_t room_for_tasks(const struct run *r)
{
	size_t max = r->limits->tasks_max;

	return r->n_tasks < max ? max - r->n_tasks : 0;
}

/* Known before the first call: half a loop would only have to be undone. */
static int too_long(struct run *r, size_t n, struct failure *why)
{
	struct buf b;

	buf_init(&b, &r->a->as_mem);
	buf_printf(
		&b,
		"the loop has %zu elements, and saga_tasks_max leaves room for %zu",
		n, room_for_tasks(r));
	if (buf_error(&b) != OK)
		return E_NOMEM;
	why->error = BYTES("limit");
	why->message = buf_bytes(&b);
	return E_INVALID;
}

int loop_prepare(struct run *r, struct task *t)
{
	const struct frame *f = r->frames[t->frame];
	const struct val *list;
	struct expr_scope scope = { .root = f->data };
	struct failure why;
	int rc = data_eval(r, t, task_def(r, t)->loop->collection, &scope,
			   &list, &why);

	if (rc == OK && list->type != JSON_ARRAY) {
		why.error = BYTES("expression");
		why.message =
			BYTES("the collection of the loop is not an array");
		rc = E_INVALID;
	}
	if (rc == OK && list->n > room_for_tasks(r))
		rc = too_long(r, list->n, &why);
	if (rc == OK)
		rc = data_print(r, list, &t->output, &why);
	if (rc == OK && t->own.len == 0)
		rc = own_keep_inputs(r, t, &why);
	t->list = NULL;
	t->count = NULL;
	if (rc == OK)
		t->st = TASK_LOOP;
	if (rc != E_INVALID)
		return rc;
	t->error = why.error;
	t->message = why.message;
	t->refused = true;
	return task_give_up(r, t, TASK_FAILED);
}

void loop_settled(const struct task *t, const struct task *e)
{
	struct count *c = t->count;

	if (!c)
		return;
	c->active--;
	if (!e->lost)
		c->done++;
	else if (!c->lost || e->id < c->lost->id)
		c->lost = e;
}

static int count_elements(struct run *r, const struct task *of)
{
	struct task *t = (struct task *)(uintptr_t)of;

	if (t->count)
		return OK;
	t->count = arena_alloc(r->keep, sizeof *t->count);
	if (!t->count)
		return E_NOMEM;
	for (size_t i = t->id + 1; i < r->n_tasks; i++) {
		const struct task *e = r->tasks[i];

		if (e->loop != t->id || e->of != NONE)
			continue;
		t->count->started++;
		t->count->active++;
		if (!task_active(e))
			loop_settled(t, e);
	}
	return OK;
}

static int add_count(struct run *r, const struct val **root, const char *name,
		     size_t n)
{
	const struct val *v = val_number(r->a, (int64_t)n);

	return v ? val_set(r->a, root, bytes_of(name), v) : E_NOMEM;
}

static int is_complete(struct run *r, const struct task *t, size_t all,
		       bool *out, struct failure *why)
{
	const struct loop *loop = task_def(r, t)->loop;
	const struct count *c = t->count;
	struct expr_scope scope = { .root = r->frames[t->frame]->data };
	int rc;

	*out = c->done == all;
	if (!loop->until || *out || c->done == 0)
		return OK;
	rc = add_count(r, &scope.root, "nrOfInstances", all);
	if (rc == OK)
		rc = add_count(r, &scope.root, "nrOfActiveInstances",
			       c->active);
	if (rc == OK)
		rc = add_count(r, &scope.root, "nrOfCompletedInstances",
			       c->done);
	return rc == OK ? data_test(r, t, loop->until, &scope, out, why) : rc;
}

static int start_element(struct run *r, const struct task *t, size_t index)
{
	struct task *e;
	int rc = run_add_task(r, t->frame, t->state, &e);

	if (rc != OK)
		return rc;
	r->moved = true;
	e->loop = t->id;
	e->index = (uint32_t)index;
	t->count->started++;
	t->count->active++;
	return task_prepare(r, e);
}

/* [name] becomes the list of what each element gave; null where none ran. */
static int collect(struct run *r, const struct task *t, struct bytes name,
		   size_t n, const struct val **out)
{
	struct val *list = arena_alloc(r->a, sizeof *list);

	if (!list)
		return E_NOMEM;
	list->type = JSON_ARRAY;
	list->n = n;
	list->items = arena_array(r->a, n ? n : 1, sizeof *list->items);
	if (!list->items)
		return E_NOMEM;
	for (size_t i = 0; i < n; i++)
		list->items[i] = &val_null;
	for (size_t i = t->id + 1; i < r->n_tasks; i++) {
		const struct task *e = r->tasks[i];
		const struct val *values;
		int rc;

		if (e->loop != t->id || e->output.len == 0)
			continue;
		rc = val_parse(r->a, e->output, &values);
		if (rc != OK || e->index >= n)
			return rc == E_NOMEM ? rc : E_CORRUPT;
		list->items[e->index] = val_member(values, name);
	}
	*out = list;
	return OK;
}

static int finish(struct run *r, struct task *t, size_t n)
{
	const struct form *form = task_def(r, t)->output;
	const struct val *values = &val_null, *list;
	struct failure why;
	int rc = OK;

	for (size_t i = 0; rc == OK && form && i < form->n; i++) {
		rc = collect(r, t, form->keys[i], n, &list);
		if (rc == OK)
			rc = val_set(r->a, &values, form->keys[i], list);
	}
	if (rc == OK)
		rc = data_assign(r, r->frames[t->frame], values, &why);
	if (rc == E_INVALID) {
		t->error = why.error;
		t->message = why.message;
		return task_give_up(r, t, TASK_FAILED);
	}
	if (rc != OK)
		return rc;
	task_settle(r, t, TASK_DONE);
	task_route(r, t);
	return OK;
}

static int stop(struct run *r, const struct task *of, const struct failure *why,
		bool refused)
{
	struct task *t = task_edit(r, of);

	t->error = why->error;
	t->message = why->message;
	t->refused = refused;
	return task_give_up(r, t, TASK_FAILED);
}

static bool has_room(const struct run *r, const struct task *t, size_t all)
{
	return t->count->started < all &&
	       t->count->active < task_def(r, t)->loop->parallel;
}

int loop_list(struct run *r, const struct task *of, const struct val **out)
{
	struct task *t = (struct task *)(uintptr_t)of;
	int rc = t->list ? OK : val_parse(r->keep, t->output, &t->list);

	*out = t->list;
	return rc == E_INVALID ? E_CORRUPT : rc;
}

/* As many as may run side by side. One that cannot even begin stops the rest. */
static int start_elements(struct run *r, const struct task *t, size_t all)
{
	int rc = OK;

	while (rc == OK && has_room(r, t, all)) {
		if (r->n_tasks >= r->limits->tasks_max) {
			struct failure why = { BYTES("limit"),
					       BYTES("too many tasks") };

			if (r->frames[t->frame]->pivots == 0)
				frame_fail(r, r->frames[t->frame], why);
			else if (t->count->active == 0)
				task_hang(task_edit(r, t), why);
			return OK;
		}
		rc = start_element(r, t, t->count->started);
		if (rc == OK && !task_active(r->tasks[r->n_tasks - 1]))
			return OK;
	}
	return rc;
}

int loop_advance(struct run *r, const struct task *t)
{
	const struct frame *f = r->frames[t->frame];
	struct failure why = { 0 };
	const struct val *list;
	const struct count *c;
	bool held = t->held;
	int rc = loop_list(r, t, &list);

	if (rc == OK)
		rc = count_elements(r, t);
	if (rc != OK)
		return rc;
	c = t->count;
	if (f->mode != FRAME_FORWARD) {
		if (c->active == 0)
			task_settle(r, task_edit(r, t), TASK_DROPPED);
		return OK;
	}
	if (c->lost) {
		why = (struct failure){ c->lost->error, c->lost->message };
		return c->active == 0 ? stop(r, t, &why, c->lost->refused) : OK;
	}
	if (!held)
		rc = is_complete(r, t, list->n, &held, &why);
	if (held && !t->held) /* what it loops over is stored with it */
		task_edit(r, t)->held = true;
	if (rc == E_INVALID && c->active == 0)
		return stop(r, t, &why, true);
	if (rc == E_NOMEM)
		return rc;
	if (rc == OK && c->active == 0 && (held || c->started == list->n))
		return finish(r, task_edit(r, t), list->n);
	if (rc == OK && !held)
		return start_elements(r, t, list->n);
	return OK;
}

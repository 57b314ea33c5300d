#include "tc/saga/run.h"

#include "base/hash.h"

/*
 * An index of a run's active tasks, so that an event costs O(log n) with n steps
 * in flight. It is not stored. task_edit() queues a task, and agenda_update()
 * files each queued task by its present state.
 */

void agenda_init(struct agenda *agenda, struct arena *keep)
{
	list_init(&agenda->changed);
	list_init(&agenda->loops);
	heap_init(&agenda->calls, &keep->as_mem);
	heap_init(&agenda->timeouts, &keep->as_mem);
	heap_init(&agenda->hindered, &keep->as_mem);
	heap_init(&agenda->awaiting, &keep->as_mem);
	heap_init(&agenda->sleeping, &keep->as_mem);
}

void agenda_changed(struct run *r, struct task *t)
{
	if (list_empty(&t->filing.changed))
		list_append(&r->agenda.changed, &t->filing.changed);
}

/* Moves a node of task t from the heap *in to the heap `to`; both may be NULL. */
static int move_node(const struct task *t, struct heap_node *node,
		     struct heap **in, struct heap *to, uint64_t key)
{
	if (*in == to && (!to || node->due == key))
		return OK;
	if (*in)
		heap_remove(*in, node);
	*in = NULL;
	if (!to)
		return OK;
	if (heap_reserve(to, to->count + 1) != OK)
		return E_NOMEM;
	node->kind = t->id;
	heap_set(to, node, key);
	*in = to;
	return OK;
}

static void recount(size_t *count, bool *counted, bool counts)
{
	*count = *count - *counted + counts;
	*counted = counts;
}

static void file_in_lists(struct run *r, struct task *t)
{
	struct frame *f = (struct frame *)(uintptr_t)r->frames[t->frame];
	struct filing *filing = &t->filing;
	bool moves = t->st <= TASK_CALL;
	bool acts = task_active(t) && t->of == NONE;
	bool was_failing = filing->retries || filing->hung;

	recount(&r->agenda.moving, &filing->moves, moves);
	recount(&r->agenda.retrying, &filing->retries, moves && t->failures);
	recount(&r->agenda.blocked, &filing->blocked, task_is_blocked(t));
	recount(&r->agenda.hung, &filing->hung, t->st == TASK_STUCK);
	if (was_failing != (filing->retries || filing->hung))
		r->agenda.failing ^= hash_u64(1, t->id);
	recount(&r->agenda.skipped, &filing->skipped, t->st == TASK_SKIPPED);
	recount(&f->actions, &filing->acts, acts);
	recount(&f->compensations, &filing->undoes, task_active(t) && !acts);
	list_remove(&filing->listed);
	if (t->st == TASK_LOOP)
		list_append(&r->agenda.loops, &filing->listed);
	else if (acts && (t->st != TASK_CALL ||
			  (task_waits(r, t) && !wait_is_acting(r, t))))
		list_append(&f->stoppable, &filing->listed);
}

static int file_in_heaps(struct run *r, struct task *t)
{
	struct agenda *agenda = &r->agenda;
	struct filing *filing = &t->filing;
	struct heap *due = NULL, *hindrance = NULL, *until = NULL;
	bool hung = t->st == TASK_STUCK, sleeps = task_sleeps(r, t);
	int rc;

	if (t->st == TASK_WAIT)
		due = &agenda->calls;
	else if (t->st == TASK_CALL && t->due_ms)
		due = &agenda->timeouts;
	/* A step of code is in progress only after a call of it has failed. */
	if (hung || filing->blocked ||
	    (filing->retries && (!t->asking || r->def->code)))
		hindrance = &agenda->hindered;
	if (sleeps)
		until = &agenda->sleeping;
	else if (filing->moves && task_waits(r, t))
		until = &agenda->awaiting;
	rc = move_node(t, &filing->due, &filing->due_in, due, t->due_ms);
	if (rc == OK)
		rc = move_node(t, &filing->hindrance, &filing->hindrance_in,
			       hindrance, hung ? t->id : UINT64_MAX - t->id);
	if (rc == OK)
		rc = move_node(t, &filing->until, &filing->until_in, until,
			       sleeps ? t->due_ms : t->lost_ms);
	return rc;
}

int agenda_update(struct run *r)
{
	LIST_EACH(node, &r->agenda.changed) {
		struct task *t =
			CONTAINER_OF(node, struct task, filing.changed);

		list_remove(node);
		file_in_lists(r, t);
		if (file_in_heaps(r, t) != OK)
			return E_NOMEM;
	}
	return OK;
}

const struct task *agenda_first(const struct run *r, const struct heap *heap)
{
	const struct heap_node *first = heap_first(heap);

	return first ? r->tasks[first->kind] : NULL;
}

/* Counts the due nodes from position `at` down, and collects their tasks if
 * `out` is given. No node is due before its parent. */
static size_t collect_due(const struct run *r, const struct heap *heap,
			  size_t at, const struct task **out, size_t n)
{
	if (at > heap->count || heap->nodes[at]->due > r->now_ms)
		return n;
	if (out)
		out[n] = r->tasks[heap->nodes[at]->kind];
	n = collect_due(r, heap, 2 * at, out, n + 1);
	return collect_due(r, heap, 2 * at + 1, out, n);
}

static int sort_by_id(struct run *r, const struct task **tasks, size_t n)
{
	struct heap_node *nodes = arena_array(r->a, n, sizeof *nodes);
	struct heap by_id;

	heap_init(&by_id, &r->a->as_mem);
	if (!nodes || heap_reserve(&by_id, n) != OK)
		return E_NOMEM;
	for (size_t i = 0; i < n; i++)
		heap_set(&by_id, &nodes[i], tasks[i]->id);
	for (size_t i = 0; i < n; i++) {
		tasks[i] = r->tasks[heap_first(&by_id)->due];
		heap_remove(&by_id, heap_first(&by_id));
	}
	return OK;
}

int agenda_due(struct run *r, const struct heap *heap, const struct task ***out,
	       size_t *n)
{
	int rc = agenda_update(r);

	*n = rc == OK ? collect_due(r, heap, 1, NULL, 0) : 0;
	if (*n == 0)
		return rc;
	*out = arena_array(r->a, *n, sizeof(struct task *));
	if (!*out)
		return E_NOMEM;
	(void)collect_due(r, heap, 1, *out, 0);
	return *n > 1 ? sort_by_id(r, *out, *n) : OK;
}

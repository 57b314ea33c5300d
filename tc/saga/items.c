#include "tc/saga/run.h"

/* What a run is made of: how it comes to be, and who is told when it changes. */

#define NOTES_MAX 32 /* of one turn */

void run_init(struct run *r, const struct saga_def *def, struct arena *a,
	      struct arena *keep)
{
	*r = (struct run){ .def = def, .a = a, .keep = keep, .touched = NONE };
	list_init(&r->moving);
	list_init(&r->active);
	list_init(&r->pivots);
	list_init(&r->early);
	agenda_init(&r->agenda, keep);
}

int run_grow(struct run *r, void *list, size_t size, size_t n, size_t *cap)
{
	size_t room = n ? 2 * n : 8;
	void *old, *more;

	if (n < *cap)
		return OK;
	more = arena_array(r->keep, room, size);
	if (!more)
		return E_NOMEM;
	memcpy(&old, list, sizeof old);
	if (n > 0)
		memcpy(more, old, n * size);
	memcpy(list, &more, sizeof more);
	*cap = room;
	return OK;
}

/* ---- being ---- */

static void add_item(struct run *r, struct item *item, enum item_kind kind)
{
	item->kind = kind;
	item->page = NONE;
	if (r->last)
		r->last->next = item;
	else
		r->first = item;
	r->last = item;
	if (!r->open)
		r->open = item;
}

int run_add_frame(struct run *r, const struct saga_def *def, struct frame **out)
{
	struct frame *f = arena_alloc(r->keep, sizeof *f);
	int rc = f ? run_grow(r, &r->frames, sizeof(void *), r->n_frames,
			      &r->cap_frames)
		   : E_NOMEM;

	if (rc != OK)
		return rc;
	*f = (struct frame){ .id = (uint32_t)r->n_frames,
			     .def = def,
			     .up = NONE,
			     .up_state = NO_STATE,
			     .next = def->graph ? NO_STATE : def->start,
			     .resume = NO_STATE,
			     .size = 2,
			     .by = NONE };
	val_table_init(&f->table, r->def->fingerprint);
	f->data = &f->table.val;
	list_init(&f->moving);
	list_init(&f->completed);
	list_init(&f->stoppable);
	list_append(&r->moving, &f->moving);
	add_item(r, &f->item, ITEM_FRAME);
	r->frames[r->n_frames++] = f;
	*out = f;
	return OK;
}

int run_add_task(struct run *r, uint32_t frame, uint32_t state,
		 struct task **out)
{
	struct task *t = arena_alloc(r->keep, sizeof *t);
	int rc = t ? run_grow(r, &r->tasks, sizeof(void *), r->n_tasks,
			      &r->cap_tasks)
		   : E_NOMEM;

	if (rc != OK)
		return rc;
	*t = (struct task){ .id = (uint32_t)r->n_tasks,
			    .frame = frame,
			    .state = state,
			    .loop = NONE,
			    .of = NONE,
			    .child = NONE,
			    .due_ms = r->now_ms };
	list_init(&t->active);
	list_init(&t->completed);
	list_init(&t->passed);
	list_init(&t->filing.changed);
	list_init(&t->filing.listed);
	agenda_changed(r, t);
	list_append(&r->active, &t->active);
	add_item(r, &t->item, ITEM_TASK);
	r->tasks[r->n_tasks++] = t;
	*out = t;
	return OK;
}

int run_add_member(struct run *r, struct frame *f, struct member **out)
{
	struct member *m = arena_alloc(r->keep, sizeof *m);
	int rc = m ? run_grow(r, &f->members, sizeof(void *), f->data->n,
			      &f->cap_members)
		   : E_NOMEM;

	if (rc != OK)
		return rc;
	m->frame = f->id;
	m->at = (uint32_t)f->data->n;
	add_item(r, &m->item, ITEM_MEMBER);
	f->members[m->at] = m;
	*out = m;
	return OK;
}

int run_add_early(struct run *r, struct early **out)
{
	struct early *early = arena_alloc(r->keep, sizeof *early);

	if (!early)
		return E_NOMEM;
	list_init(&early->kept);
	list_append(&r->early, &early->kept);
	add_item(r, &early->item, ITEM_EARLY);
	*out = early;
	return OK;
}

/* ---- changing ---- */

void item_touch(struct run *r, const struct item *item)
{
	struct page *page;

	if (item->page == NONE || r->pages[item->page].touched)
		return;
	page = &r->pages[item->page];
	page->touched = true;
	page->touched_ = r->touched;
	r->touched = item->page;
}

struct task *task_edit(struct run *r, const struct task *t)
{
	struct task *task = (struct task *)(uintptr_t)t;

	item_touch(r, &t->item);
	agenda_changed(r, task);
	return task;
}

struct frame *frame_edit(struct run *r, const struct frame *f)
{
	struct frame *frame = (struct frame *)(uintptr_t)f;

	item_touch(r, &f->item);
	if (list_empty(&frame->moving)) /* it had ended */
		list_append(&r->moving, &frame->moving);
	return frame;
}

void run_sweep(struct run *r)
{
	LIST_EACH(node, &r->moving)
		if (CONTAINER_OF(node, struct frame, moving)->mode ==
		    FRAME_ENDED)
			list_remove(node);
	for (const struct task *t = r->settled; t; t = t->settled_)
		list_remove((struct list *)(uintptr_t)&t->active);
	r->settled = NULL;
}

/* ---- what a turn says ---- */

int run_note(struct run *r, const struct task *t, struct bytes text)
{
	struct bytes name = task_name(r, t);
	struct buf line;

	if (r->n_notes == NOTES_MAX)
		return OK;
	if (r->n_notes == 0)
		r->notes = arena_array(r->a, NOTES_MAX, sizeof *r->notes);
	buf_init(&line, &r->a->as_mem);
	buf_printf(&line, "task %u \"%.*s\": ", (unsigned)t->id, (int)name.len,
		   (const char *)name.data);
	buf_put(&line, text);
	if (!r->notes || buf_error(&line) != OK)
		return E_NOMEM;
	r->notes[r->n_notes++] = (struct saga_note){ t->id, buf_bytes(&line) };
	return OK;
}

int run_refuse(struct run *r, int err, const char *before, struct bytes step,
	       const char *behind)
{
	struct buf text;

	buf_init(&text, &r->a->as_mem);
	buf_printf(&text, "%s\"%.*s\"%s", before, (int)step.len,
		   (const char *)step.data, behind);
	r->no = buf_bytes(&text);
	return buf_error(&text) == OK ? err : E_NOMEM;
}

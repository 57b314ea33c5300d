#include "tc/saga/run.h"

#include "base/hash.h"

/*
 * A run as bytes: a head, and pages that were full. The head has what changes
 * each time, the newest items and a checksum; when there are enough of them they
 * leave it as a page. A page is written again if one of its items changes.
 *
 *   head  version, fingerprint of the definition, deadline, seq, how many
 *         pages, items, checksum
 *   page  items
 *   item  its kind, then what a frame, task, member or early answer has
 *
 * Version 1 had no pages, but all frames with their data as one text, and then
 * all tasks. It is read, and written as version 2.
 *
 * Version 3 adds early answers, and an extension behind a task whose state has
 * the bit TASK_EXTENDED: flags (pivot, acted), .own and .response. A run has this
 * version from the first such item on. Releases before 0.3.0 then refuse it,
 * as they would compensate it by the wrong rules. In a saga as code, a third flag
 * says that .label follows.
 *
 * Version 4 adds a saga as code's harmless steps and waits with an undo, and a fourth
 * flag, which says that .limits follow. A run has it from the first such task on.
 */

#define OLD_VERSION      1
#define STATE_VERSION    2
#define EXTENDED_VERSION 3
#define OPTIONS_VERSION  4

#define TASK_EXTENDED 0x80

/* ---- writing ---- */

static void put_frame(struct buf *b, const struct frame *f)
{
	buf_put_u32(b, f->up);
	buf_put_u32(b, f->up_state);
	buf_put_u8(b, (uint8_t)f->mode);
	buf_put_u8(b, (uint8_t)f->end);
	buf_put_u8(b, (uint8_t)f->result);
	buf_put_u8(b, f->undone);
	buf_put_u32(b, f->next);
	buf_put_u32(b, f->resume);
	buf_put_bytes(b, f->error);
	buf_put_bytes(b, f->message);
}

static bool is_extended(const struct item *item)
{
	const struct task *t = (const struct task *)item;

	return item->kind == ITEM_EARLY ||
	       (item->kind == ITEM_TASK &&
		(t->pivot || t->acted || t->own.len || t->label.len));
}

static void note_version(struct run *r, const struct item *item)
{
	r->extended |= is_extended(item);
	r->has_options |= item->kind == ITEM_TASK &&
			  code_has_options(r, (const struct task *)item);
}

static void put_task(struct buf *b, const struct task *t)
{
	buf_put_u32(b, t->frame);
	buf_put_u32(b, t->state);
	buf_put_u32(b, t->loop);
	buf_put_u32(b, t->index);
	buf_put_u32(b, t->of);
	buf_put_u32(b, t->child);
	buf_put_u8(b, (uint8_t)(t->st |
				(is_extended(&t->item) ? TASK_EXTENDED : 0)));
	buf_put_u8(b, (uint8_t)(t->undone | t->asking << 1 | t->refused << 2 |
				t->lost << 3 | t->doubt << 4 |
				(t->answer != 0) << 5 | t->unsent << 6 |
				t->held << 7));
	buf_put_u32(b, t->attempt);
	buf_put_u32(b, t->failures);
	buf_put_u32(b, task_active(t) ? t->polls : t->seq);
	buf_put_u64(b, t->due_ms);
	buf_put_u64(b, t->lost_ms);
	buf_put_u32(b, t->seen);
	buf_put_bytes(b, t->input);
	buf_put_bytes(b, t->output);
	buf_put_bytes(b, t->error);
	buf_put_bytes(b, t->message);
	if (t->answer)
		buf_put_u64(b, t->answer);
	if (is_extended(&t->item)) {
		buf_put_u8(b, (uint8_t)(t->pivot | t->acted << 1 |
					(t->label.len > 0) << 2 |
					task_is_limited(t) << 3));
		buf_put_bytes(b, t->own);
		buf_put_bytes(b, t->response);
		if (t->label.len > 0)
			buf_put_bytes(b, t->label);
		if (task_is_limited(t)) {
			buf_put_u64(b, t->limits.timeout_ms);
			buf_put_u32(b, t->limits.attempts_max);
			buf_put_u32(b, t->limits.attempts_used);
			buf_put_u32(b, t->limits.round);
		}
	}
}

static void put_early(struct buf *b, const struct early *early)
{
	buf_put_u64(b, early->number);
	buf_put_u8(b, (uint8_t)(early->refusal | early->taken << 1 |
				early->skipped << 2));
	buf_put_bytes(b, early->step);
	buf_put_bytes(b, early->output);
	buf_put_bytes(b, early->error);
	buf_put_bytes(b, early->message);
}

static void put_member(struct buf *b, const struct run *r,
		       const struct member *m)
{
	const struct val *data = r->frames[m->frame]->data;
	size_t at;

	buf_put_u32(b, m->frame);
	buf_put_u32(b, m->size);
	buf_put_bytes(b, data->keys[m->at]);
	at = b->len;
	buf_put_u32(b, 0);
	val_write(data->items[m->at], b);
	if (b->error == OK)
		buf_set_u32(b, at, (uint32_t)(b->len - at - 4));
}

static void put_item(struct buf *b, const struct run *r,
		     const struct item *item)
{
	buf_put_u8(b, (uint8_t)item->kind);
	if (item->kind == ITEM_FRAME)
		put_frame(b, (const struct frame *)item);
	else if (item->kind == ITEM_TASK)
		put_task(b, (const struct task *)item);
	else if (item->kind == ITEM_EARLY)
		put_early(b, (const struct early *)item);
	else
		put_member(b, r, (const struct member *)item);
}

void run_put_items(const struct run *r, struct buf *out)
{
	for (const struct item *i = r->first; i; i = i->next)
		put_item(out, r, i);
}

static int add_part(struct run *r, struct saga_turn *turn, uint32_t page,
		    struct bytes bytes, size_t *cap)
{
	struct saga_part *more;

	if (turn->n_parts == *cap) {
		more = arena_array(r->a, 2 * *cap + 8, sizeof *more);
		if (!more)
			return E_NOMEM;
		if (turn->n_parts > 0)
			memcpy(more, turn->parts, turn->n_parts * sizeof *more);
		turn->parts = more;
		*cap = 2 * *cap + 8;
	}
	turn->parts[turn->n_parts++] = (struct saga_part){ page, bytes };
	return OK;
}

/* The items before `end` become a page. */
static int close_page(struct run *r, const struct item *end)
{
	uint32_t page = (uint32_t)r->n_pages;
	struct page *p;
	int rc = run_grow(r, &r->pages, sizeof *r->pages, r->n_pages,
			  &r->cap_pages);

	if (rc != OK)
		return rc;
	p = &r->pages[r->n_pages++];
	*p = (struct page){ .first = r->open, .touched_ = NONE };
	for (const struct item *i = r->open; i != end; i = i->next) {
		((struct item *)(uintptr_t)i)->page = page;
		p->n++;
	}
	item_touch(r, r->open); /* its texts are not where it is stored yet */
	r->open = end;
	return OK;
}

static int leave(struct run *r, struct saga_turn *turn, const struct item *end,
		 struct bytes bytes, size_t *cap)
{
	int rc = close_page(r, end);

	return rc == OK
		       ? add_part(r, turn, (uint32_t)r->n_pages - 1, bytes, cap)
		       : rc;
}

/* What is full leaves, as far as there may be more pages; the rest stays. A long
 * item gets a page of its own: others change, and it need not be written. */
static int write_open(struct run *r, struct saga_turn *turn, struct buf *rest,
		      size_t *cap)
{
	const struct saga_limits *l = r->limits;
	uint32_t more = l->part_min ? l->parts_more : 0;
	int rc = OK;

	buf_init(rest, &r->a->as_mem);
	for (const struct item *i = r->open; rc == OK && i; i = i->next) {
		size_t at = rest->len;

		put_item(rest, r, i);
		note_version(r, i);
		rc = buf_error(rest);
		if (rc != OK || more < 2 || rest->len < l->part_min)
			continue;
		more -= 2;
		if (rest->len - at < l->part_min)
			at = 0;
		if (at > 0)
			rc = leave(r, turn, i, (struct bytes){ rest->data, at },
				   cap);
		if (rc == OK)
			rc = leave(r, turn, i->next,
				   (struct bytes){ rest->data + at,
						   rest->len - at },
				   cap);
		buf_init(rest, &r->a->as_mem);
	}
	return rc;
}

static int write_page(struct run *r, struct saga_turn *turn, uint32_t page,
		      size_t *cap)
{
	const struct page *p = &r->pages[page];
	const struct item *item = p->first;
	struct buf b;

	buf_init(&b, &r->a->as_mem);
	for (uint32_t i = 0; i < p->n; i++, item = item->next) {
		put_item(&b, r, item);
		note_version(r, item);
	}
	if (buf_error(&b) != OK)
		return E_NOMEM;
	if (bytes_equal(buf_bytes(&b), p->bytes))
		return OK;
	return add_part(r, turn, page, buf_bytes(&b), cap);
}

int run_write(struct run *r, struct saga_turn *turn)
{
	struct buf b, rest;
	size_t cap = 0;
	uint8_t version;
	int rc = OK;

	for (uint32_t i = r->touched; rc == OK && i != NONE;
	     i = r->pages[i].touched_)
		rc = write_page(r, turn, i, &cap);
	if (rc == OK)
		rc = write_open(r, turn, &rest, &cap);
	if (rc != OK)
		return rc;
	buf_init(&b, &r->a->as_mem);
	version = r->has_options ? OPTIONS_VERSION
		  : r->extended  ? EXTENDED_VERSION
				 : STATE_VERSION;
	buf_put_u8(&b, version);
	buf_put_u64(&b, r->def->fingerprint);
	buf_put_u64(&b, r->deadline_ms);
	buf_put_u32(&b, r->seq);
	buf_put_u32(&b, (uint32_t)r->n_pages);
	buf_put(&b, buf_bytes(&rest));
	buf_put_u64(&b, hash_bytes(version, buf_bytes(&b)));
	turn->state = buf_bytes(&b);
	turn->all_parts = (uint32_t)r->n_pages;
	return buf_error(&b);
}

/* ---- reading ---- */

static void get_frame(struct frame *f, struct reader *in)
{
	f->mode = (enum frame_mode)read_u8(in);
	f->end = (enum frame_end)read_u8(in);
	f->result = (enum saga_status)read_u8(in);
	f->undone = read_u8(in) != 0;
	f->next = read_u32(in);
	f->resume = read_u32(in);
}

static bool good_frame(const struct frame *f)
{
	return f->mode < FRAME_MODES && f->end < FRAME_ENDS &&
	       f->result < SAGA_STATUSES &&
	       (f->next == NO_STATE || f->next < f->def->n_states) &&
	       (f->resume == NO_STATE || f->resume < f->def->n_states);
}

static int take_frame(struct run *r, struct reader *in, bool old)
{
	uint32_t up = read_u32(in), up_state = read_u32(in);
	const struct saga_def *def = r->def;
	struct frame *f;
	int rc;

	if ((up == NONE) != (r->n_frames == 0))
		return E_CORRUPT;
	if (up != NONE) {
		if (up >= r->n_frames ||
		    up_state >= r->frames[up]->def->n_states)
			return E_CORRUPT;
		def = r->frames[up]->def->states[up_state].sub;
	}
	if (!def)
		return E_CORRUPT;
	rc = run_add_frame(r, def, &f);
	if (rc != OK)
		return rc;
	f->up = up;
	f->up_state = up_state;
	get_frame(f, in);
	if (old)
		rc = data_take(r, f, read_bytes(in));
	f->error = read_bytes(in);
	f->message = read_bytes(in);
	return rc == E_INVALID || !good_frame(f) ? E_CORRUPT : rc;
}

static void get_task(struct task *t, struct reader *in, bool old)
{
	uint8_t st, flags;

	t->loop = read_u32(in);
	t->index = read_u32(in);
	t->of = read_u32(in);
	t->child = read_u32(in);
	st = read_u8(in);
	t->st = (enum task_state)(st & ~TASK_EXTENDED);
	flags = read_u8(in);
	t->undone = flags & 1;
	t->asking = flags >> 1 & 1;
	t->refused = flags >> 2 & 1;
	t->lost = flags >> 3 & 1;
	t->doubt = flags >> 4 & 1;
	t->unsent = flags >> 6 & 1;
	t->held = flags >> 7 & 1;
	t->attempt = read_u32(in);
	t->failures = read_u32(in);
	*(task_active(t) ? &t->polls : &t->seq) = read_u32(in);
	t->due_ms = read_u64(in);
	t->lost_ms = read_u64(in);
	t->seen = old ? 0 : read_u32(in);
	t->input = read_bytes(in);
	t->output = read_bytes(in);
	t->error = read_bytes(in);
	t->message = read_bytes(in);
	if (flags >> 5 & 1)
		t->answer = read_u64(in);
	if (!(st & TASK_EXTENDED))
		return;
	flags = read_u8(in);
	t->pivot = flags & 1;
	t->acted = flags >> 1 & 1;
	t->own = read_bytes(in);
	t->response = read_bytes(in);
	if (flags >> 2 & 1)
		t->label = read_bytes(in);
	if (flags >> 3 & 1) {
		t->limits.timeout_ms = read_u64(in);
		t->limits.attempts_max = read_u32(in);
		t->limits.attempts_used = read_u32(in);
		t->limits.round = read_u32(in);
	}
}

static void get_early(struct early *early, struct reader *in)
{
	uint8_t flags = read_u8(in);

	early->refusal = flags & 1;
	early->taken = flags >> 1 & 1;
	early->skipped = flags >> 2 & 1;
	early->step = read_bytes(in);
	early->output = read_bytes(in);
	early->error = read_bytes(in);
	early->message = read_bytes(in);
}

static int take_early(struct run *r, struct reader *in)
{
	struct early *early;
	int rc = run_add_early(r, &early);

	if (rc != OK)
		return rc;
	early->number = read_u64(in);
	get_early(early, in);
	if (early->taken)
		list_remove(&early->kept);
	return OK;
}

static int take_task(struct run *r, struct reader *in, bool old)
{
	uint32_t frame = read_u32(in), state = read_u32(in);
	struct task *t;
	int rc;

	if (frame >= r->n_frames || state >= r->frames[frame]->def->n_states)
		return E_CORRUPT;
	rc = run_add_task(r, frame, state, &t);
	if (rc != OK)
		return rc;
	get_task(t, in, old);
	pivot_set(r, t, t->pivot);
	if (!task_active(t))
		list_remove(&t->active);
	return t->st < TASK_STATES && (t->loop == NONE || t->loop < t->id) &&
			       (t->of == NONE || t->of < t->id)
		       ? OK
		       : E_CORRUPT;
}

static int take_member(struct run *r, struct reader *in)
{
	uint32_t frame = read_u32(in), size = read_u32(in);
	struct bytes key = read_bytes(in), json = read_bytes(in);
	int rc;

	if (frame >= r->n_frames)
		return E_CORRUPT;
	rc = data_restore(r, (struct frame *)(uintptr_t)r->frames[frame], key,
			  json, size);
	return rc == E_INVALID ? E_CORRUPT : rc;
}

static int take_items(struct run *r, struct reader *in)
{
	int rc = OK;

	while (rc == OK && reader_left(in) > 0) {
		uint8_t kind = read_u8(in);

		if (kind == ITEM_FRAME)
			rc = take_frame(r, in, false);
		else if (kind == ITEM_TASK)
			rc = take_task(r, in, false);
		else if (kind == ITEM_EARLY)
			rc = take_early(r, in);
		else
			rc = kind == ITEM_MEMBER ? take_member(r, in)
						 : E_CORRUPT;
	}
	return rc == OK && in->failed ? E_CORRUPT : rc;
}

static int take_old(struct run *r, struct reader *in)
{
	uint32_t n = read_u32(in);
	int rc = OK;

	for (uint32_t i = 0; rc == OK && i < n; i++)
		rc = take_frame(r, in, true);
	n = rc == OK ? read_u32(in) : 0;
	for (uint32_t i = 0; rc == OK && i < n; i++)
		rc = take_task(r, in, true);
	return rc == OK && !reader_done(in) ? E_CORRUPT : rc;
}

static int take_pages(struct run *r, const struct bytes *pages, size_t n)
{
	int rc = OK;

	for (size_t i = 0; rc == OK && i < n; i++) {
		struct reader in = reader_of(pages[i]);

		rc = take_items(r, &in);
		if (rc == OK && !r->open)
			rc = E_CORRUPT; /* there is no empty one */
		if (rc == OK)
			rc = close_page(r, NULL);
		if (rc == OK)
			r->pages[i].bytes = pages[i];
	}
	while (r->touched != NONE) { /* not by anybody */
		r->pages[r->touched].touched = false;
		r->touched = r->pages[r->touched].touched_;
	}
	return rc;
}

/* What one item says of another that may have come later. */
static int bind(struct run *r)
{
	for (size_t i = 0; i < r->n_tasks; i++) {
		const struct task *t = r->tasks[i];

		if (t->seq > r->seq)
			return E_CORRUPT;
		if (t->child == NONE)
			continue;
		if (t->child >= r->n_frames)
			return E_CORRUPT;
		if (t->of == NONE)
			((struct frame *)(uintptr_t)r->frames[t->child])->by =
				t->id;
	}
	run_sweep(r);
	return r->n_frames > 0 ? agenda_update(r) : E_CORRUPT;
}

static int check_head(const struct run *r, struct bytes head, struct reader *in,
		      uint8_t *version)
{
	struct reader tail;

	if (head.len < 17)
		return E_CORRUPT;
	*in = reader_of((struct bytes){ head.data, head.len - 8 });
	tail = reader_of((struct bytes){ in->end, 8 });
	*version = read_u8(in);
	if (*version < OLD_VERSION || *version > OPTIONS_VERSION)
		return E_VERSION;
	head.len -= 8;
	if (read_u64(&tail) != hash_bytes(*version, head))
		return E_CORRUPT;
	return read_u64(in) == r->def->fingerprint ? OK : E_VERSION;
}

int run_read(struct run *r, struct bytes head, const struct bytes *pages,
	     size_t n)
{
	struct arena *a = r->a;
	struct reader in;
	uint8_t version;
	int rc = check_head(r, head, &in, &version);

	if (rc != OK)
		return rc;
	r->a = r->keep; /* nothing of it is of this turn only */
	r->extended = version >= EXTENDED_VERSION;
	r->has_options = version == OPTIONS_VERSION;
	r->deadline_ms = read_u64(&in);
	r->seq = read_u32(&in);
	if (version == OLD_VERSION) {
		rc = n == 0 ? take_old(r, &in) : E_CORRUPT;
	} else {
		rc = read_u32(&in) == n ? take_pages(r, pages, n) : E_CORRUPT;
		if (rc == OK)
			rc = take_items(r, &in);
	}
	if (rc == OK)
		rc = bind(r);
	r->a = a;
	return rc;
}

/* ---- stored ---- */

/* Its texts are here now; the rest is as it was. */
static void reread(const struct item *item, struct reader *in)
{
	(void)read_u8(in);
	(void)read_u64(
		in); /* what it belongs to; a member's size; an answer's number */
	if (item->kind == ITEM_FRAME) {
		struct frame *f = (struct frame *)(uintptr_t)item;

		get_frame(f, in);
		f->error = read_bytes(in);
		f->message = read_bytes(in);
	} else if (item->kind == ITEM_TASK) {
		get_task((struct task *)(uintptr_t)item, in, false);
	} else if (item->kind == ITEM_EARLY) {
		get_early((struct early *)(uintptr_t)item, in);
	} else {
		(void)read_bytes(in);
		(void)read_bytes(in);
	}
}

void run_stored(struct run *r, struct bytes head)
{
	struct reader in;

	while (r->touched != NONE) {
		struct page *p = &r->pages[r->touched];
		const struct item *item = p->first;

		in = reader_of(p->bytes);
		for (uint32_t i = 0; i < p->n; i++, item = item->next)
			reread(item, &in);
		REQUIRE(reader_done(&in));
		p->touched = false;
		r->touched = p->touched_;
	}
	in = reader_of((struct bytes){ head.data, head.len - 8 });
	(void)read_raw(&in, 1 + 8 + 8 + 4 + 4);
	for (const struct item *i = r->open; i; i = i->next)
		reread(i, &in);
	REQUIRE(reader_done(&in));
}

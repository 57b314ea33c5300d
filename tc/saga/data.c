#include "tc/saga/run.h"

static int set_number(struct run *r, const struct val **root, struct bytes key,
		      size_t n)
{
	const struct val *v = val_number(r->a, (int64_t)n);

	return v ? val_set(r->a, root, key, v) : E_NOMEM;
}

/* An element of a loop sees itself and its number. */
static int add_element(struct run *r, const struct task *t,
		       const struct val **root)
{
	const struct loop *loop = task_def(r, t)->loop;
	const struct val *list;
	int rc = loop_list(r, r->tasks[t->loop], &list);

	if (rc != OK || !loop || t->index >= list->n)
		return rc == E_NOMEM ? rc : E_CORRUPT;
	if (loop->element.len > 0)
		rc = val_set(r->a, root, loop->element, list->items[t->index]);
	if (rc == OK && loop->index.len > 0)
		rc = set_number(r, root, loop->index, t->index);
	return rc;
}

int data_scope(struct run *r, const struct frame *f, const struct task *t,
	       struct expr_scope *out)
{
	const struct task *element = t;
	int rc = OK;

	*out = (struct expr_scope){ .root = f->data };
	if (t && t->of != NONE) {
		element = r->tasks[t->of];
		rc = own_overlay(r, element, &out->root);
	}
	if (rc != OK || !element || element->loop == NONE)
		return rc;
	return add_element(r, element, &out->root);
}

/* ---- expressions ---- */

struct evaluation {
	struct expr_scope scope;
	struct expr_error error;
	const struct expr *absent;
};

static void evaluation_init(struct evaluation *ev, const struct run *r,
			    const struct task *t,
			    const struct expr_scope *scope)
{
	*ev = (struct evaluation){ .scope = *scope };
	if (!t)
		return;
	ev->scope.strict = r->frames[t->frame]->def->strict;
	ev->scope.absent = &ev->absent;
}

/* Explains an error in *why, and notes an absent value that was read as null. */
static int report(struct run *r, const struct task *t, int rc,
		  const struct evaluation *ev, struct failure *why)
{
	struct buf b;

	if (rc == E_NOMEM || (rc == OK && !ev->absent))
		return rc;
	buf_init(&b, &r->a->as_mem);
	if (rc != OK && !(ev->absent && ev->scope.strict))
		buf_printf(&b, "at %zu of the expression: %s%s", ev->error.at,
			   ev->error.what, ev->absent ? "; " : "");
	if (ev->absent) {
		expr_put_reference(ev->absent, &b);
		buf_put_text(&b, ev->scope.strict
					 ? " is absent, and has no default (?:)"
					 : " is absent, and was read as null");
	}
	if (buf_error(&b) != OK)
		return E_NOMEM;
	if (rc == OK)
		return run_note(r, t, buf_bytes(&b));
	why->error = BYTES("expression");
	why->message = buf_bytes(&b);
	return E_INVALID;
}

int data_eval(struct run *r, const struct task *t, const struct expr *e,
	      const struct expr_scope *scope, const struct val **out,
	      struct failure *why)
{
	struct evaluation ev;

	evaluation_init(&ev, r, t, scope);
	return report(r, t, expr_eval(e, &ev.scope, r->a, out, &ev.error), &ev,
		      why);
}

int data_test(struct run *r, const struct task *t, const struct expr *e,
	      const struct expr_scope *scope, bool *out, struct failure *why)
{
	struct evaluation ev;

	evaluation_init(&ev, r, t, scope);
	return report(r, t, expr_test(e, &ev.scope, r->a, out, &ev.error), &ev,
		      why);
}

static int nest(struct run *r, const struct task *t, const struct form *form,
		const struct expr_scope *scope, const struct val **out,
		struct failure *why)
{
	struct val *v = arena_alloc(r->a, sizeof *v);
	int rc = OK;

	if (!v)
		return E_NOMEM;
	v->type = form->object ? JSON_OBJECT : JSON_ARRAY;
	v->n = form->n;
	v->items = arena_array(r->a, form->n ? form->n : 1, sizeof *v->items);
	v->keys = arena_array(r->a, form->n ? form->n : 1, sizeof *v->keys);
	if (!v->items || !v->keys)
		return E_NOMEM;
	for (size_t i = 0; rc == OK && i < form->n; i++) {
		if (form->object)
			v->keys[i] = form->keys[i];
		rc = data_form(r, t, form->items[i], scope, &v->items[i], why);
	}
	*out = v;
	return rc;
}

int data_form(struct run *r, const struct task *t, const struct form *form,
	      const struct expr_scope *scope, const struct val **out,
	      struct failure *why)
{
	if (form->value) {
		*out = form->value;
		return OK;
	}
	if (form->expr)
		return data_eval(r, t, form->expr, scope, out, why);
	return nest(r, t, form, scope, out, why);
}

/* ---- what is kept ---- */

static int too_much(struct failure *why)
{
	why->error = BYTES("limit");
	why->message =
		BYTES("more data, or more deeply nested, than a saga may keep");
	return E_INVALID;
}

/* Too deep is too much as well: it could not be read back. */
int data_print(struct run *r, const struct val *v, struct bytes *out,
	       struct failure *why)
{
	struct buf b;

	buf_init(&b, &r->a->as_mem);
	b.limit = r->limits->data_max;
	val_write(v, &b);
	if (buf_error(&b) == E_NOMEM)
		return E_NOMEM;
	if (buf_error(&b) != OK || !json_valid(buf_bytes(&b)))
		return too_much(why);
	*out = buf_bytes(&b);
	return OK;
}

/* What assigning them would come to. */
struct measured {
	struct bytes json; /* {"name":value,…} */
	uint32_t *at;      /* where each member begins in it … */
	uint32_t *size;    /* … and how long it is */
};

static int measure(struct run *r, const struct val *values, size_t max,
		   struct measured *out, struct failure *why)
{
	struct buf b;

	out->at = arena_array(r->a, values->n + 1, sizeof *out->at);
	out->size = arena_array(r->a, values->n + 1, sizeof *out->size);
	if (!out->at || !out->size)
		return E_NOMEM;
	buf_init(&b, &r->a->as_mem);
	b.limit = max;
	buf_put_char(&b, '{');
	for (size_t i = 0; i < values->n; i++) {
		if (i > 0)
			buf_put_char(&b, ',');
		out->at[i] = (uint32_t)b.len;
		json_put_text(&b, values->keys[i]);
		buf_put_char(&b, ':');
		val_write(values->items[i], &b);
		out->size[i] = (uint32_t)b.len - out->at[i];
	}
	buf_put_char(&b, '}');
	if (buf_error(&b) == E_NOMEM)
		return E_NOMEM;
	if (buf_error(&b) != OK || !json_valid(buf_bytes(&b)))
		return too_much(why);
	out->json = buf_bytes(&b);
	return OK;
}

static int add_member(struct run *r, struct frame *f, struct bytes key,
		      const struct val *value, uint32_t size)
{
	struct member *m;
	int rc = run_add_member(r, f, &m);

	if (rc != OK)
		return rc;
	m->size = size;
	f->size += size + (f->data->n > 0);
	return val_table_add(&f->table, r->keep, key, value);
}

/* The text is written on, if there is one. Without memory it is left. */
static void write_on(struct run *r, struct frame *f, struct bytes member)
{
	size_t len = f->text.len + member.len + 1;

	if (f->text.len == 0)
		return;
	if (len > f->text.cap) {
		uint8_t *more = arena_alloc(r->keep, 2 * len);

		if (!more) {
			f->text.len = 0;
			return;
		}
		memcpy(more, f->text.data, f->text.len);
		f->text.data = more;
		f->text.cap = 2 * len;
	}
	if (f->text.len > 1)
		f->text.data[f->text.len++] = ',';
	memcpy(f->text.data + f->text.len, member.data, member.len);
	f->text.len += member.len;
}

static int set_member(struct run *r, struct frame *f, const struct val *values,
		      size_t i, const struct measured *m)
{
	size_t at = val_table_at(&f->table, values->keys[i]);
	const struct val *value;
	struct bytes key;
	int rc = val_copy(r->keep, values->items[i], &value);

	if (rc != OK)
		return rc;
	if (at != SIZE_MAX) {
		item_touch(r, &f->members[at]->item);
		f->size += m->size[i];
		f->size -= f->members[at]->size;
		f->members[at]->size = m->size[i];
		f->table.val.items[at] = value;
		f->text.len = 0;
		return OK;
	}
	key = arena_bytes(r->keep, values->keys[i]);
	if (!key.data)
		return E_NOMEM;
	write_on(r, f, (struct bytes){ m->json.data + m->at[i], m->size[i] });
	return add_member(r, f, key, value, m->size[i]);
}

/* How long the data will be as JSON. */
static size_t size_with(const struct frame *f, const struct val *values,
			const struct measured *m)
{
	size_t size = f->size, n = f->data->n;

	for (size_t i = 0; i < values->n; i++) {
		size_t at = val_table_at(&f->table, values->keys[i]);

		size += m->size[i];
		if (at != SIZE_MAX)
			size -= f->members[at]->size;
		else
			size += n++ > 0;
	}
	return size;
}

int data_assign(struct run *r, const struct frame *to, const struct val *values,
		struct failure *why)
{
	size_t max = r->limits->data_max;
	struct frame *f = (struct frame *)(uintptr_t)to;
	struct measured m;
	int rc;

	if (values->n == 0)
		return OK;
	rc = measure(r, values, max, &m, why);
	if (rc == OK && size_with(f, values, &m) > max)
		rc = too_much(why);
	for (size_t i = 0; rc == OK && i < values->n; i++)
		rc = set_member(r, f, values, i, &m);
	return rc;
}

int data_take(struct run *r, struct frame *f, struct bytes json)
{
	const struct val *values;
	struct failure why;
	struct measured m;
	int rc = val_parse(r->a, json, &values);

	if (rc == OK && values->type != JSON_OBJECT)
		rc = E_INVALID;
	if (rc == OK)
		rc = measure(r, values, 0, &m, &why);
	for (size_t i = 0; rc == OK && i < values->n; i++)
		rc = set_member(r, f, values, i, &m);
	return rc;
}

int data_restore(struct run *r, struct frame *f, struct bytes key,
		 struct bytes json, uint32_t size)
{
	const struct val *value;
	int rc = val_parse(r->keep, json, &value);

	if (rc != OK)
		return rc;
	key = arena_bytes(r->keep, key);
	return key.data ? add_member(r, f, key, value, size) : E_NOMEM;
}

/* ---- all of it ---- */

static int write_text(struct run *r, struct frame *f)
{
	struct buf b;

	buf_init(&b, &r->keep->as_mem);
	val_write(f->data, &b);
	if (buf_error(&b) != OK)
		return E_NOMEM;
	f->text.data = b.data;
	f->text.len = b.len - 1;
	f->text.cap = b.cap;
	return OK;
}

int data_text(struct run *r, const struct frame *of, uint32_t len,
	      struct bytes *out)
{
	struct frame *f = (struct frame *)(uintptr_t)of;
	int rc = f->text.len ? OK : write_text(r, f);
	uint8_t *text;

	if (rc != OK)
		return rc;
	if (len == 0)
		len = (uint32_t)f->text.len;
	if (len > f->text.len)
		return E_CORRUPT;
	text = arena_alloc(r->a, len + 1);
	if (!text)
		return E_NOMEM;
	memcpy(text, f->text.data, len);
	text[len] = '}';
	*out = (struct bytes){ text, len + 1 };
	return OK;
}

int data_copy(struct run *r, struct failure from, struct failure *out)
{
	out->error = arena_bytes(r->a, from.error);
	out->message = arena_bytes(r->a, from.message);
	return out->error.data && out->message.data ? OK : E_NOMEM;
}

#include "tc/saga/def.h"

#include "tc/saga/number.h"

/*
 * What Seata's first designer saves: boxes ("nodes") and arrows ("edges") in
 * place of states that name each other. It means a machine, and becomes one.
 * Where a box stands says nothing, but that a Catch lies on the border of the
 * task that it belongs to.
 */

struct box {
	const struct val *node;
	struct bytes name; /* of its state */
	struct bytes type;
	const struct val *state; /* NULL: it is none */
};

struct drawing {
	struct reading *r;
	struct box *boxes;
	size_t n;
	const struct val *machine;
};

static bool box_has_type(const struct box *b, const char *type)
{
	return bytes_equal(b->type, bytes_of(type));
}

static struct bytes text_of(const struct val *of, const char *key)
{
	const struct val *v = val_member(of, bytes_of(key));

	return v->type == JSON_TEXT ? v->text : (struct bytes){ 0 };
}

static void keep_first_error(struct reading *r, int rc)
{
	if (r->rc == OK)
		r->rc = rc;
}

static void set_member(struct reading *r, const struct val **object,
		       const char *key, const struct val *value)
{
	keep_first_error(r, value ? val_set(r->a, object, bytes_of(key), value)
				  : E_NOMEM);
}

static void set_name(struct reading *r, const struct val **object,
		     const char *key, struct bytes name)
{
	set_member(r, object, key, val_text(r->a, name));
}

/* One more at the end of a list. */
static void append(struct reading *r, const struct val **object,
		   const char *key, const struct val *item)
{
	const struct val *old = val_member(*object, bytes_of(key));
	size_t n = old->type == JSON_ARRAY ? old->n : 0;
	const struct val *list = val_array(r->a, n + 1);

	if (!list) {
		keep_first_error(r, E_NOMEM);
		return;
	}
	for (size_t i = 0; i < n; i++)
		list->items[i] = old->items[i];
	list->items[n] = item;
	set_member(r, object, key, list);
}

/* ---- boxes ---- */

static void read_box(struct drawing *d, const struct val *node, struct box *b)
{
	const struct val *props = val_member(node, BYTES("stateProps"));

	*b = (struct box){ node, text_of(node, "stateId"),
			   text_of(node, "stateType"), NULL };
	if (box_has_type(b, "Start")) {
		d->machine = val_member(props, BYTES("StateMachine"));
	} else if (!box_has_type(b, "Catch")) {
		b->state = props;
		set_name(d->r, &b->state, "Type",
			 box_has_type(b, "Compensation") ? BYTES("ServiceTask")
							 : b->type);
	}
}

static struct box *find_box(const struct drawing *d, struct bytes id)
{
	for (size_t i = 0; i < d->n; i++)
		if (id.len > 0 &&
		    bytes_equal(text_of(d->boxes[i].node, "id"), id))
			return &d->boxes[i];
	return NULL;
}

/* ---- a Catch, and whose it is ---- */

/* "110*48": the first, or the second. */
static int side_of(const struct val *node, bool height, struct number *out)
{
	struct bytes size = text_of(node, "size");
	size_t star = 0;

	while (star < size.len && size.data[star] != '*')
		star++;
	if (star == size.len)
		return E_INVALID;
	if (height)
		size = (struct bytes){ size.data + star + 1,
				       size.len - star - 1 };
	else
		size.len = star;
	return json_valid(size) && json_type(size) == JSON_NUMBER
		       ? number_parse(size, out)
		       : E_INVALID;
}

/* Are their middles nearer than half of both sides? */
static bool touch(const struct val *a, const struct val *b, bool height)
{
	const struct val *from =
		val_member(a, height ? BYTES("y") : BYTES("x"));
	const struct val *to = val_member(b, height ? BYTES("y") : BYTES("x"));
	struct number x, y, sides, other, far;

	if (from->type != JSON_NUMBER || to->type != JSON_NUMBER ||
	    number_parse(from->text, &x) != OK ||
	    number_parse(to->text, &y) != OK ||
	    side_of(a, height, &sides) != OK ||
	    side_of(b, height, &other) != OK ||
	    number_compute('+', sides, other, &sides) != OK ||
	    number_compute('-', x, y, &far) != OK ||
	    number_compute('*', far, number_of(far.num < 0 ? -2 : 2), &far) !=
		    OK)
		return false;
	return number_compare(far, sides) < 0;
}

static struct box *task_under(const struct drawing *d, const struct box *of)
{
	for (size_t i = 0; i < d->n; i++) {
		struct box *b = &d->boxes[i];

		if ((box_has_type(b, "ServiceTask") ||
		     box_has_type(b, "ScriptTask") ||
		     box_has_type(b, "SubStateMachine")) &&
		    touch(of->node, b->node, false) &&
		    touch(of->node, b->node, true))
			return b;
	}
	return NULL;
}

/* ---- arrows ---- */

static void read_choice(struct reading *r, struct box *from,
			const struct val *props, struct bytes to)
{
	const struct val *choice = &val_empty;

	if (val_member(props, BYTES("Default"))->truth) {
		set_name(r, &from->state, "Default", to);
		return;
	}
	set_member(r, &choice, "Expression",
		   val_member(props, BYTES("Expression")));
	set_name(r, &choice, "Next", to);
	append(r, &from->state, "Choices", choice);
}

static void read_arrow(struct drawing *d, const struct path *at,
		       const struct val *edge)
{
	const struct val *props = val_member(edge, BYTES("stateProps"));
	struct box *from = find_box(d, text_of(edge, "source"));
	struct box *to = find_box(d, text_of(edge, "target")), *task;
	const struct val *item = &val_empty;
	struct reading *r = d->r;

	if (!from || !to || !to->state) {
		reading_fail(r, at,
			     "this arrow does not lead from a box to a state");
	} else if (box_has_type(from, "Start")) {
		set_name(r, &d->machine, "StartState", to->name);
	} else if (box_has_type(from, "Choice")) {
		read_choice(r, from, props, to->name);
	} else if (box_has_type(from, "Catch")) {
		task = task_under(d, from);
		if (!task) {
			reading_fail(r, at, "its Catch lies on no task");
			return;
		}
		set_member(r, &item, "Exceptions",
			   val_member(props, BYTES("Exceptions")));
		set_name(r, &item, "Next", to->name);
		append(r, &task->state, "Catch", item);
	} else {
		set_name(r, &from->state,
			 box_has_type(to, "Compensation") ? "CompensateState"
							  : "Next",
			 to->name);
	}
}

const struct val *read_drawing(struct reading *r, const struct val *v)
{
	struct path nodes_at = { NULL, BYTES("nodes"), 0 };
	struct path edges_at = { NULL, BYTES("edges"), 0 };
	const struct val *nodes =
		read_member(r, NULL, v, "nodes", JSON_ARRAY, true);
	const struct val *edges =
		read_member(r, NULL, v, "edges", JSON_ARRAY, true);
	const struct val *states = &val_empty;
	struct drawing d = { .r = r, .machine = &val_null };

	if (!nodes || !edges)
		return NULL;
	d.boxes = reading_array(r, nodes->n, sizeof *d.boxes);
	for (; r->rc == OK && d.n < nodes->n; d.n++)
		read_box(&d, nodes->items[d.n], &d.boxes[d.n]);
	for (size_t i = 0; r->rc == OK && i < edges->n; i++) {
		struct path here = { &edges_at, { 0 }, i };

		read_arrow(&d, &here, edges->items[i]);
	}
	for (size_t i = 0; r->rc == OK && i < d.n; i++) {
		struct path here = { &nodes_at, { 0 }, i };

		if (!d.boxes[i].state)
			continue;
		if (val_find(states, d.boxes[i].name))
			reading_fail(r, &here, "there are two states '%.*s'",
				     (int)d.boxes[i].name.len,
				     (const char *)d.boxes[i].name.data);
		keep_first_error(r, val_set(r->a, &states, d.boxes[i].name,
					    d.boxes[i].state));
	}
	set_member(r, &d.machine, "States", states);
	return r->rc == OK ? d.machine : NULL;
}

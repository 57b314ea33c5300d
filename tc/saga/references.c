#include "tc/saga/def.h"

/*
 * Finds out which members of a run's data the expressions of a definition read:
 * for the checks of a strict graph, and for the data that a task keeps for its
 * compensation.
 */

static void visit_form(const struct form *form, const struct expr_visitor *v)
{
	if (!form)
		return;
	if (form->expr)
		expr_visit(form->expr, v);
	for (size_t i = 0; i < form->n; i++)
		visit_form(form->items[i], v);
}

/* ---- a task's own members ---- */

struct name_set {
	struct reading *r;
	struct val_table table;
	bool all; /* #root is read as a whole */
};

static void name_set_add(void *ctx, struct bytes name, bool required)
{
	struct name_set *set = ctx;

	(void)required;
	if (name.len == 0)
		set->all = true;
	else if (set->r->rc == OK && !val_find(&set->table.val, name))
		set->r->rc =
			val_table_add(&set->table, set->r->a, name, &val_null);
}

static void name_set_init(struct name_set *set, struct reading *r,
			  const struct form *reader)
{
	*set = (struct name_set){ .r = r };
	val_table_init(&set->table, 0);
	visit_form(reader, &(struct expr_visitor){ name_set_add, set });
}

static bool name_set_has(const struct name_set *set, struct bytes name)
{
	return set->all || val_find(&set->table.val, name);
}

/* The candidates that are in both sets. */
static struct member_names select_names(struct reading *r,
					const struct bytes *candidates,
					size_t n, const struct name_set *a,
					const struct name_set *b)
{
	struct bytes *names = reading_array(r, n, sizeof *names);
	struct member_names out = { names, 0 };

	for (size_t i = 0; names && i < n; i++)
		if (name_set_has(a, candidates[i]) &&
		    name_set_has(b, candidates[i]))
			names[out.n++] = candidates[i];
	return out;
}

/* A member that no Output writes never changes, so no task needs a copy. */
static void find_own_of_state(struct reading *r, struct state *s,
			      const struct name_set *written)
{
	struct name_set action, undo;
	const struct val *read;

	name_set_init(&action, r, s->input);
	name_set_init(&undo, r, r->def->states[s->compensate].input);
	if (!action.all)
		read = &action.table.val;
	else
		read = undo.all ? &written->table.val : &undo.table.val;
	s->own_inputs = select_names(r, read->keys, read->n, &undo, written);
	if (s->output)
		s->own_outputs = select_names(r, s->output->keys, s->output->n,
					      &undo, written);
}

void find_own_members(struct reading *r)
{
	struct saga_def *def = r->def;
	struct name_set written;

	name_set_init(&written, r, NULL);
	for (size_t i = 0; i < def->n_states; i++) {
		const struct form *output = def->states[i].output;

		for (size_t k = 0; output && k < output->n; k++)
			name_set_add(&written, output->keys[k], true);
	}
	for (size_t i = 0; r->rc == OK && i < def->n_states; i++) {
		struct state *s = &def->states[i];

		if (s->compensate == NO_STATE)
			continue;
		if (!def->graph)
			find_own_of_state(r, s, &written);
		else if (s->wait_ms > 0)
			s->own_outputs = (struct member_names){ &s->name, 1 };
	}
}

/* ---- a strict graph ---- */

struct reference {
	struct reference *next;
	uint32_t from; /* the step that reads */
};

struct references {
	struct reading *r;
	size_t steps;
	uint32_t step;         /* whose expressions are being visited … */
	bool compensation;     /* … for its compensation */
	struct reference **to; /* by the step that is read */
	struct buf needs;      /* of struct needed */
};

/* A step whose outcome is unknown is compensated without an output. A wait without
 * an action is compensated only after its completion. */
static void check_own_output(const struct references *all, bool required)
{
	const struct state *s = &all->r->def->states[all->step];
	struct path steps = { NULL, BYTES("steps"), 0 };
	struct path step = { &steps, { 0 }, all->step };
	struct path here = { &step, BYTES("compensation_input"), 0 };

	if (required && s->service.len > 0 && all->r->edition >= SAGA_EDITION_3)
		reading_fail(
			all->r, &here,
			"'%.*s' has no output if its outcome is unknown, and this "
			"compensation would then hang: give the reference a "
			"default, as in [%.*s].id ?: null",
			(int)s->name.len, (const char *)s->name.data,
			(int)s->name.len, (const char *)s->name.data);
}

static void add_reference(void *ctx, struct bytes name, bool required)
{
	struct references *all = ctx;
	uint32_t to = def_find(all->r->def, name);
	struct needed needed = { name, all->step };
	struct reference *ref;

	if (to == NO_STATE) {
		if (required && name.len > 0)
			buf_put(&all->needs,
				(struct bytes){ (const uint8_t *)&needed,
						sizeof needed });
		return;
	}
	if (to == all->step && all->compensation) {
		check_own_output(all, required);
		return;
	}
	ref = reading_array(all->r, 1, sizeof *ref);
	if (!ref)
		return;
	*ref = (struct reference){ all->to[to], all->step };
	all->to[to] = ref;
}

/* The steps, each one after all that it waits for. NULL: no memory. */
static const uint32_t *sort_steps(struct reading *r, size_t steps)
{
	const struct state *states = r->def->states;
	uint32_t *order = reading_array(r, steps, sizeof *order);
	size_t *missing = reading_array(r, steps, sizeof *missing), n = 0;

	if (!order || !missing)
		return NULL;
	for (uint32_t i = 0; i < steps; i++) {
		missing[i] = states[i].n_after;
		if (missing[i] == 0)
			order[n++] = i;
	}
	for (size_t i = 0; i < n; i++) {
		const struct state *s = &states[order[i]];

		for (size_t k = 0; k < s->n_before; k++)
			if (--missing[s->before[k]] == 0)
				order[n++] = s->before[k];
	}
	return order;
}

/* Checks the references to 64 steps in one pass over the graph: bit k of
 * awaited[i] says that step i waits for step first + k, directly or not. */
static void check_awaited(const struct references *all, const uint32_t *order,
			  size_t first, uint64_t *awaited)
{
	const struct state *states = all->r->def->states;
	struct path up = { NULL, BYTES("steps"), 0 };

	for (size_t i = 0; i < all->steps; i++) {
		const struct state *s = &states[order[i]];
		uint64_t bits = 0;

		for (size_t k = 0; k < s->n_after; k++) {
			bits |= awaited[s->after[k]];
			if (s->after[k] >= first && s->after[k] < first + 64)
				bits |= UINT64_C(1) << (s->after[k] - first);
		}
		awaited[order[i]] = bits;
	}
	for (size_t to = first; to < all->steps && to < first + 64; to++)
		for (const struct reference *ref = all->to[to]; ref;
		     ref = ref->next) {
			struct path here = { &up, { 0 }, ref->from };

			if (!(awaited[ref->from] >> (to - first) & 1))
				reading_fail(
					all->r, &here,
					"this step reads the output of "
					"'%.*s', but does not come after it",
					(int)states[to].name.len,
					(const char *)states[to].name.data);
		}
}

void check_references(struct reading *r)
{
	struct saga_def *def = r->def;
	struct references all = { .r = r, .steps = def->n_states / 2 };
	const struct expr_visitor visitor = { add_reference, &all };
	uint64_t *awaited = reading_array(r, all.steps, sizeof *awaited);
	const uint32_t *order = sort_steps(r, all.steps);

	all.to = reading_array(r, all.steps, sizeof(struct reference *));
	if (!awaited || !order || !all.to)
		return;
	buf_init(&all.needs, &r->a->as_mem);
	for (; all.step < all.steps; all.step++) {
		all.compensation = false;
		visit_form(def->states[all.step].input, &visitor);
		visit_form(def->states[all.step].sleep.value, &visitor);
		all.compensation = true;
		visit_form(def->states[all.steps + all.step].input, &visitor);
	}
	if (r->rc == OK)
		r->rc = buf_error(&all.needs);
	def->needs = (const void *)all.needs.data;
	def->n_needs = all.needs.len / sizeof *def->needs;
	for (size_t to = 0; r->rc == OK && to < all.steps;) {
		if (all.to[to])
			check_awaited(&all, order, to, awaited);
		to += all.to[to] ? 64 : 1;
	}
}

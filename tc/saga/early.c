#include "tc/saga/run.h"

/*
 * Answers from outside that arrive before their step can take them. They are part
 * of the run's stored state: one for each step, at most EARLY_MAX, and together
 * no longer than limits.data_max. wait.c takes them.
 *
 * An acknowledged completion is an effect. If its step has a compensation or is a
 * point of no return, and no task can compensate it, a failed run hangs before its
 * next compensation, until an operator skips the completion.
 *
 * In a saga as code nothing is known of a wait that was never reached, so every kept
 * completion counts. That run hangs after its last compensation, unless it has the
 * mark IGNORES_EARLY.
 */

#define EARLY_MAX 256

/* ---- which step ---- */

/* The state that "Name", or "Name[2]" for a loop, stands for; NULL if none. */
static const struct state *state_of_segment(const struct saga_def *def,
					    struct bytes segment)
{
	uint32_t s = def_find(def, segment);
	size_t digits = 0, open;

	if (s != NO_STATE)
		return def->states[s].loop ? NULL : &def->states[s];
	if (segment.len < 4 || segment.data[segment.len - 1] != ']')
		return NULL;
	for (open = segment.len - 2;
	     open > 0 && segment.data[open] >= '0' && segment.data[open] <= '9';
	     open--)
		digits++;
	if (segment.data[open] != '[' || digits == 0 || digits > 9 ||
	    (digits > 1 && segment.data[open + 1] == '0'))
		return NULL;
	s = def_find(def, (struct bytes){ segment.data, open });
	return s != NO_STATE && def->states[s].loop ? &def->states[s] : NULL;
}

/* The waiting state at the end of the way, or NULL. Clears *last unless a final
 * state there is final for the whole run. A name may contain a slash itself, so
 * every split is tried. */
static const struct state *state_of_way(const struct saga_def *def,
					struct bytes way, bool *last)
{
	const struct state *s = state_of_segment(def, way);

	if (s && s->wait_ms > 0)
		return s;
	for (size_t cut = 1; cut + 1 < way.len; cut++) {
		struct bytes rest = { way.data + cut + 1, way.len - cut - 1 };
		const struct state *inner;

		if (way.data[cut] != '/')
			continue;
		s = state_of_segment(def, (struct bytes){ way.data, cut });
		inner = s && s->sub ? state_of_way(s->sub, rest, last) : NULL;
		if (inner) {
			*last &= pivot_reaches_into(def, s);
			return inner;
		}
	}
	return NULL;
}

/* How many waiting steps have this name; one in a loop counts as many. If there
 * is exactly one, *way gains the way to it. */
static size_t count_named(const struct saga_def *def, struct bytes name,
			  struct buf *way)
{
	uint32_t own = def_find(def, name);
	size_t n = 0;

	if (own != NO_STATE && def->states[own].wait_ms > 0) {
		buf_put(way, name);
		n = def->states[own].loop ? 2 : 1;
	}
	for (size_t i = 0; n < 2 && i < def->n_states; i++) {
		const struct state *s = &def->states[i];
		size_t len = way->len, below;

		if (!s->sub || !s->sub->waits)
			continue;
		buf_put(way, s->name);
		buf_put_char(way, '/');
		below = count_named(s->sub, name, way);
		if (below == 0)
			way->len = len;
		n += s->loop ? 2 * below : below;
	}
	return n;
}

int early_resolve(struct run *r, struct bytes step, struct bytes *out)
{
	struct buf way;
	bool last = true;
	size_t n;

	*out = step;
	if (r->def->code ? code_is_name(step)
			 : state_of_way(r->def, step, &last) != NULL)
		return OK;
	buf_init(&way, &r->a->as_mem);
	n = count_named(r->def, step, &way);
	if (n == 0)
		return run_refuse(r, E_NOTFOUND, "the saga has no step ", step,
				  " that waits for an answer");
	if (n > 1)
		return run_refuse(r, E_STATE, "the saga has not reached ", step,
				  " yet, and may reach it more than once: "
				  "specify its path, as in Parcels[2]/Approve");
	*out = buf_bytes(&way);
	return buf_error(&way);
}

struct bytes early_name(const struct run *r, const struct early *early)
{
	bool last = true;
	const struct state *s = state_of_way(r->def, early->step, &last);

	return s ? s->name : early->step;
}

/* ---- keeping ---- */

const struct early *early_find(const struct run *r, struct bytes step)
{
	LIST_EACH(node, &r->early) {
		const struct early *early =
			CONTAINER_OF(node, struct early, kept);

		if (bytes_equal(early->step, step))
			return early;
	}
	return NULL;
}

int early_keep(struct run *r, struct bytes step, uint64_t number,
	       const struct saga_event *e)
{
	size_t n = 0, size = e->output.len;
	struct early *early;
	int rc;

	LIST_EACH(node, &r->early) {
		n++;
		size += CONTAINER_OF(node, struct early, kept)->output.len;
	}
	if (n >= EARLY_MAX || size > r->limits->data_max)
		return run_refuse(r, E_LIMIT,
				  "the saga keeps too many early answers: send "
				  "this one again when ",
				  step, " waits");
	rc = run_add_early(r, &early);
	if (rc != OK)
		return rc;
	early->number = number;
	early->refusal = e->answer != SAGA_DONE;
	early->step = arena_bytes(r->a, step);
	early->output = arena_bytes(r->a, e->output);
	early->error = arena_bytes(r->a, e->error);
	early->message = arena_bytes(r->a, e->message);
	return early->step.data && early->output.data && early->error.data &&
			       early->message.data
		       ? OK
		       : E_NOMEM;
}

struct saga_event early_take(struct run *r, const struct early *of)
{
	struct early *early = (struct early *)(uintptr_t)of;
	struct saga_event e = {
		.type = SAGA_EV_OUTSIDE,
		.answer = early->refusal ? SAGA_REFUSED : SAGA_DONE,
		.output = early->output,
		.error = early->error,
		.message = early->message,
	};

	item_touch(r, &early->item);
	list_remove(&early->kept);
	early->taken = true;
	early->step = early->output = (struct bytes){ 0 };
	early->error = early->message = (struct bytes){ 0 };
	return e;
}

/* ---- completions that a failed run must account for ---- */

static bool is_standing(const struct run *r, const struct early *early)
{
	bool last = true;
	const struct state *s = state_of_way(r->def, early->step, &last);

	if (early->refusal || early->skipped)
		return false;
	if (r->def->code)
		return r->frames[0]->up_state != IGNORES_EARLY;
	return s && (s->compensate != NO_STATE || state_is_pivot(s, last));
}

void early_ignore(struct run *r)
{
	const struct frame *top = r->frames[0];

	if (r->def->code && top->mode == FRAME_FORWARD &&
	    top->up_state != IGNORES_EARLY)
		frame_edit(r, top)->up_state = IGNORES_EARLY;
}

const struct early *early_standing(const struct run *r)
{
	LIST_EACH(node, &r->early) {
		const struct early *early =
			CONTAINER_OF(node, struct early, kept);

		if (is_standing(r, early))
			return early;
	}
	return NULL;
}

const struct early *early_blocking(const struct run *r)
{
	const struct frame *top = r->frames[0];
	const struct early *early;

	if (top->mode != FRAME_COMPENSATING || top->resume != NO_STATE)
		return NULL;
	early = early_standing(r);
	for (size_t i = 0; early && r->def->code && i < r->n_tasks; i++)
		if (task_undoable(r, r->tasks[i]))
			return NULL;
	return early;
}

int early_explain(const struct run *r, const struct early *early,
		  struct failure *out)
{
	bool last = true;
	const struct state *s = state_of_way(r->def, early->step, &last);
	size_t n = 0;
	struct buf text;

	LIST_EACH(node, &r->early)
		n += is_standing(r, CONTAINER_OF(node, struct early, kept));
	buf_init(&text, &r->a->as_mem);
	buf_printf(
		&text,
		"the saga has failed, but step \"%.*s\"%s was completed early "
		"and %s: undo it by hand, then skip",
		(int)early->step.len, (const char *)early->step.data,
		n > 1 ? ", among others in early_answers," : "",
		r->def->code ? "the code never waited for it"
		: s && s->compensate != NO_STATE
			? "cannot be compensated, because it never ran in "
			  "its loop or sub-machine"
			: "is a point of no return");
	*out = (struct failure){ BYTES("early_answer"), buf_bytes(&text) };
	return buf_error(&text);
}

size_t early_count_skipped(const struct run *r)
{
	size_t n = 0;

	LIST_EACH(node, &r->early)
		n += CONTAINER_OF(node, struct early, kept)->skipped;
	return n;
}

size_t early_skip(struct run *r)
{
	size_t n = 0;

	if (!early_blocking(r))
		return 0;
	LIST_EACH(node, &r->early) {
		struct early *early = CONTAINER_OF(node, struct early, kept);

		if (!is_standing(r, early))
			continue;
		item_touch(r, &early->item);
		early->skipped = true;
		n++;
	}
	frame_edit(r, r->frames[0])->undone = true;
	return n;
}

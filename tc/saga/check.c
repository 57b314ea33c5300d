#include "tc/saga/def.h"

/*
 * Checks of the whole. A mark spreads along edges, from each state once: the
 * work is that of the states and edges.
 */

#define REACHED   1u /* from the start */
#define CAN_END   2u /* reaches an end */
#define GETS_AWAY 4u /* leaves the choices: to a state that does something */
#define SUCCEEDS 8u /* can reach a successful end, without a Catch or trigger */
#define HAS_WORK 16u /* and runs a task on that way, or is one */

/* The states that lead to each state, or wait for it: of state s those from
 * from[first[s]] to from[first[s + 1]], without it. */
struct edges {
	uint32_t *first;
	uint32_t *from;
};

/* The k-th state that s leads to, but for its compensation; NO_STATE is none. */
static bool next_of(const struct state *s, size_t k, uint32_t *to)
{
	if (k == 0)
		*to = s->next;
	else if (k <= s->n_catches)
		*to = s->catches[k - 1].next;
	else if (k <= s->n_catches + s->n_choices)
		*to = s->choices[k - 1 - s->n_catches].next;
	else if (k <= s->n_catches + s->n_choices + s->n_after)
		*to = s->after[k - 1 - s->n_catches - s->n_choices];
	else
		return false;
	return true;
}

static bool turn_round(struct reading *r, struct edges *e)
{
	const struct saga_def *def = r->def;
	size_t n = 0;
	uint32_t to;

	e->first = reading_array(r, def->n_states + 2, sizeof *e->first);
	if (!e->first)
		return false;
	for (uint32_t i = 0; i < def->n_states; i++)
		for (size_t k = 0; next_of(&def->states[i], k, &to); k++)
			if (to != NO_STATE) {
				e->first[to + 2]++;
				n++;
			}
	e->from = reading_array(r, n, sizeof *e->from);
	if (!e->from)
		return false;
	for (size_t i = 2; i < def->n_states + 2; i++)
		e->first[i] += e->first[i - 1];
	for (uint32_t i = 0; i < def->n_states; i++)
		for (size_t k = 0; next_of(&def->states[i], k, &to); k++)
			if (to != NO_STATE)
				e->from[e->first[to + 1]++] = i;
	return true;
}

struct spread {
	uint8_t *marks;
	uint32_t *todo; /* marked, and not looked at */
	size_t n;
};

static void mark(struct spread *s, uint32_t state, unsigned bit)
{
	if (state == NO_STATE || (s->marks[state] & bit))
		return;
	s->marks[state] |= (uint8_t)bit;
	s->todo[s->n++] = state;
}

static void mark_reached(const struct saga_def *def, struct spread *s)
{
	uint32_t to;

	mark(s, def->start, REACHED);
	while (s->n > 0) {
		const struct state *state = &def->states[s->todo[--s->n]];

		mark(s, state->compensate, REACHED);
		for (size_t k = 0; next_of(state, k, &to); k++)
			mark(s, to, REACHED);
	}
}

/* What leads to a marked state is marked as well. */
static void mark_back(const struct edges *e, struct spread *s, unsigned bit)
{
	while (s->n > 0) {
		uint32_t to = s->todo[--s->n];

		for (uint32_t i = e->first[to]; i < e->first[to + 1]; i++)
			mark(s, e->from[i], bit);
	}
}

static bool is_end(const struct state *s)
{
	return s->type == STATE_SUCCEED || s->type == STATE_FAIL ||
	       (s->next == NO_STATE && s->type != STATE_CHOICE);
}

static bool leads_to(const struct state *s, const uint8_t *marks, unsigned bit)
{
	uint32_t to;

	for (size_t k = 0; next_of(s, k, &to); k++)
		if (to != NO_STATE && (marks[to] & bit))
			return true;
	return false;
}

static void check_compensation(struct reading *r, const struct path *at,
			       const struct state *s)
{
	struct path here = { at, BYTES("CompensateState"), 0 };
	const struct state *c;

	if (s->compensate == NO_STATE)
		return;
	c = &r->def->states[s->compensate];
	if (c->type == STATE_COMPENSATE_SUB && s->type != STATE_SUB)
		reading_fail(r, &here,
			     "only a SubStateMachine is undone by "
			     "a CompensateSubMachine");
	else if (c->type != STATE_SERVICE && c->type != STATE_COMPENSATE_SUB)
		reading_fail(r, &here,
			     "this must be a ServiceTask or a "
			     "CompensateSubMachine");
	else if (c->next != NO_STATE || c->n_catches || c->loop || c->async ||
		 c->compensate != NO_STATE)
		reading_fail(
			r, &here,
			"a compensation has no Catch, Loop, IsAsync or CompensateState");
	else if (c->wait_ms > 0)
		reading_fail(r, &here,
			     "a compensation cannot wait for an answer");
	else if (c->pivot == PIVOT_YES)
		reading_fail(r, &here,
			     "a compensation cannot be a point of no return");
}

static void check_followed(struct reading *r, const struct path *up)
{
	struct saga_def *def = r->def;

	for (uint32_t i = 0; i < def->n_states; i++) {
		struct state *c = &def->states[i];

		if (c->compensate == NO_STATE)
			continue;
		c = &def->states[c->compensate];
		/* What follows one is the one before it, whatever it says. */
		if (c->type == STATE_SERVICE)
			c->next = NO_STATE;
	}
	for (uint32_t i = 0; i < def->n_states; i++) {
		const struct state *s = &def->states[i];
		struct path here = { up, s->name, 0 };

		check_compensation(r, &here, s);
		if (s->type == STATE_COMPENSATE_SUB && !s->compensates)
			reading_fail(r, &here, "no state is undone by this");
		if ((s->next != NO_STATE && def->states[s->next].compensates) ||
		    (s->compensates && i == def->start))
			reading_fail(r, &here,
				     "a compensation cannot be "
				     "entered from here");
		for (size_t k = 0; k < s->n_choices + s->n_catches; k++) {
			uint32_t to =
				k < s->n_choices
					? s->choices[k].next
					: s->catches[k - s->n_choices].next;

			if (def->states[to].compensates)
				reading_fail(r, &here,
					     "a compensation cannot "
					     "be entered from here");
		}
	}
}

/* As mark_back(), but not through a Catch or a CompensationTrigger. */
static void mark_back_normally(const struct saga_def *def,
			       const struct edges *e, struct spread *s,
			       unsigned bit)
{
	while (s->n > 0) {
		uint32_t to = s->todo[--s->n];

		for (uint32_t i = e->first[to]; i < e->first[to + 1]; i++) {
			const struct state *from = &def->states[e->from[i]];

			if (from->type != STATE_TRIGGER &&
			    (from->n_catches == 0 || from->next == to))
				mark(s, e->from[i], bit);
		}
	}
}

static void find_final_states(struct saga_def *def, const struct edges *e,
			      struct spread *s)
{
	for (uint32_t i = 0; i < def->n_states; i++)
		if (is_end(&def->states[i]) &&
		    def->states[i].type != STATE_FAIL &&
		    def->states[i].type != STATE_TRIGGER)
			mark(s, i, SUCCEEDS);
	mark_back_normally(def, e, s, SUCCEEDS);
	for (uint32_t i = 0; i < def->n_states; i++)
		if ((s->marks[i] & SUCCEEDS) &&
		    (def->states[i].type == STATE_SERVICE ||
		     def->states[i].type == STATE_SUB))
			mark(s, i, HAS_WORK);
	mark_back_normally(def, e, s, HAS_WORK);
	for (uint32_t i = 0; i < def->n_states; i++) {
		uint32_t next = def->states[i].next;

		def->states[i].final =
			next == NO_STATE ||
			(s->marks[next] & (SUCCEEDS | HAS_WORK)) == SUCCEEDS;
	}
}

void check_machine(struct reading *r)
{
	struct path up = { NULL, BYTES("States"), 0 };
	const struct saga_def *def = r->def;
	uint8_t *marks = reading_array(r, def->n_states, 1);
	struct spread s = {
		.marks = marks,
		.todo = reading_array(r, def->n_states, sizeof *s.todo),
	};
	struct edges e;

	if (!marks || !s.todo || !turn_round(r, &e))
		return;
	check_followed(r, &up);
	mark_reached(def, &s);
	for (uint32_t i = 0; i < def->n_states; i++)
		if (is_end(&def->states[i]))
			mark(&s, i, CAN_END);
	mark_back(&e, &s, CAN_END);
	for (uint32_t i = 0; i < def->n_states; i++)
		if (def->states[i].type != STATE_CHOICE)
			mark(&s, i, GETS_AWAY);
	mark_back(&e, &s, GETS_AWAY);
	find_final_states(r->def, &e, &s);
	for (uint32_t i = 0; i < def->n_states; i++) {
		struct path here = { &up, def->states[i].name, 0 };

		if (!(marks[i] & REACHED))
			reading_fail(r, &here, "nothing leads here");
		if (!(marks[i] & CAN_END))
			reading_fail(r, &here,
				     "an endless loop: no end can "
				     "be reached from here");
		if (!(marks[i] & GETS_AWAY) &&
		    leads_to(&def->states[i], marks, REACHED))
			reading_fail(r, &here, "an endless loop of choices");
	}
}

/* Steps whose `after` are all in order are in order; what remains waits for
 * itself. */
void check_graph(struct reading *r)
{
	const struct saga_def *def = r->def;
	struct path up = { NULL, BYTES("steps"), 0 };
	uint32_t *todo = reading_array(r, def->n_states, sizeof *todo);
	size_t *awaited = reading_array(r, def->n_states, sizeof *awaited);
	struct edges e;
	size_t n = 0;

	if (!todo || !awaited || !turn_round(r, &e))
		return;
	for (uint32_t i = 0; i < def->n_states; i++) {
		awaited[i] = def->states[i].n_after;
		if (awaited[i] == 0)
			todo[n++] = i;
	}
	while (n > 0) {
		uint32_t done = todo[--n];

		for (uint32_t i = e.first[done]; i < e.first[done + 1]; i++)
			if (--awaited[e.from[i]] == 0)
				todo[n++] = e.from[i];
	}
	for (uint32_t i = 0; i < def->n_states; i++) {
		struct path here = { &up, { 0 }, i };

		if (awaited[i] > 0)
			reading_fail(r, &here, "this step waits for itself");
	}
}

#include "tc/saga/def.h"

/* The own form: steps, and what each waits for. */

static const char *const graph_keys[] = { "name",        "version",  "comment",
					  "deadline_ms", "recovery", "retry",
					  "steps",       "strict",   NULL };
static const char *const step_keys[] = { "name",
					 "comment",
					 "action",
					 "compensation",
					 "after",
					 "timeout_ms",
					 "retry",
					 "input",
					 "compensation_input",
					 "http",
					 "compensation_http",
					 "wait_for_answer_ms",
					 "poll",
					 "point_of_no_return",
					 NULL };
static const char *const sleep_keys[] = { "name",     "comment",     "after",
					  "sleep_ms", "sleep_until", NULL };
/* Those of "poll" without the last one. */
static const char *const retry_keys[] = { "attempts", "interval_ms", "rate",
					  "ceiling_ms", NULL };

static void read_pauses(struct reading *r, const struct path *at,
			const struct val *v, uint32_t rate_permille,
			struct saga_policy *p)
{
	p->interval_ms = read_number(r, at, v, "interval_ms", 1, 1000);
	p->rate_permille =
		(uint32_t)read_number(r, at, v, "rate", 1000, rate_permille);
	p->ceiling_ms = read_number(r, at, v, "ceiling_ms", 1, 60000);
	if (p->rate_permille < 1000)
		reading_fail(r, at, "rate is at least 1");
}

/* NULL if there is none. "retry": false is one that has no retries. */
static struct retry *read_retry(struct reading *r, const struct path *at,
				const struct val *v)
{
	struct path here = { at, BYTES("retry"), 0 };
	const struct val *p = val_find(v, here.key);
	struct retry *retry;

	if (!p)
		return NULL;
	retry = reading_array(r, 1, sizeof *retry);
	if (!retry)
		return NULL;
	if (p->type == JSON_BOOL && !p->truth) {
		retry->never = true;
		return retry;
	}
	if (p->type != JSON_OBJECT) {
		reading_fail(r, &here, "this must be an object, or false");
		return NULL;
	}
	if (!read_keys(r, &here, p, retry_keys))
		return NULL;
	read_pauses(r, &here, p, 2000, &retry->policy);
	retry->policy.attempts =
		(uint32_t)read_number(r, &here, p, "attempts", 1, 5);
	return retry;
}

static const struct saga_policy *read_poll(struct reading *r,
					   const struct path *at,
					   const struct val *v)
{
	const struct val *p = read_member(r, at, v, "poll", JSON_OBJECT, false);
	struct path here = { at, BYTES("poll"), 0 };
	struct saga_policy *poll;

	if (!p || !read_keys(r, &here, p, retry_keys + 1))
		return NULL;
	poll = reading_array(r, 1, sizeof *poll);
	if (!poll)
		return NULL;
	read_pauses(r, &here, p, POLL_RATE_PERMILLE, poll);
	if (poll->interval_ms == 0)
		reading_fail(r, &here, "interval_ms is at least 1");
	return poll;
}

static void read_after(struct reading *r, const struct path *at,
		       const struct val *v, struct state *s)
{
	struct path up = { at, BYTES("after"), 0 };
	const struct val *list =
		read_member(r, at, v, "after", JSON_ARRAY, false);
	uint32_t own = (uint32_t)(s - r->def->states);
	uint32_t *after = reading_array(r, list ? list->n : 1, sizeof *after);

	if (!after)
		return;
	s->after = after;
	s->n_after = list ? list->n : own > 0;
	if (!list && own > 0)
		after[0] = own - 1; /* the order of the document */
	for (size_t i = 0; list && r->rc == OK && i < list->n; i++) {
		struct path here = { &up, { 0 }, i };
		struct bytes name = list->items[i]->text;

		after[i] = def_find(r->def, name);
		if (list->items[i]->type != JSON_TEXT)
			reading_fail(r, &here, "this must be a text");
		else if (after[i] == NO_STATE)
			reading_fail(r, &here, "no step is called '%.*s'",
				     (int)name.len, (const char *)name.data);
	}
}

/* The compensation is a state of its own, behind those of the steps. */
static void read_compensation(struct reading *r, const struct path *at,
			      const struct val *v, struct state *s)
{
	struct bytes name = read_service(r, at, v, "compensation", false);
	struct path here = { at, BYTES("compensation_input"), 0 };
	const struct form *input = read_form(r, at, v, "compensation_input");
	size_t own = (size_t)(s - r->def->states);
	struct state *c = s + r->def->n_states;

	if (name.len == 0 && input)
		reading_fail(r, &here, "there is no compensation");
	c->name = s->name;
	c->type = STATE_SERVICE;
	c->next = c->compensate = NO_STATE;
	c->compensates = true;
	c->service = name;
	c->http = read_http(r, at, v, "compensation_http", name, true);
	c->input = input;
	c->timeout_ms = s->timeout_ms;
	c->retries = s->retries;
	c->n_retries = s->n_retries;
	c->has_retry = s->has_retry;
	c->poll = s->poll;
	if (name.len > 0)
		s->compensate = (uint32_t)(own + r->def->n_states);
}

static void read_step(struct reading *r, const struct path *at,
		      const struct val *v, struct retry *common,
		      struct state *s)
{
	struct retry *retry;

	if (s->type == STATE_SLEEP)
		read_sleep(r, at, v, "sleep_ms", 1, "sleep_until", s);
	s->wait_ms = read_wait(r, at, v, "wait_for_answer_ms", 1);
	s->service = read_service(r, at, v, "action",
				  s->type == STATE_SERVICE && s->wait_ms == 0);
	s->http = read_http(r, at, v, "http", s->service, false);
	s->input = read_form(r, at, v, "input");
	s->timeout_ms = read_duration(r, at, v, "timeout_ms", 1);
	retry = read_retry(r, at, v);
	if (!retry)
		retry = common;
	s->retries = retry;
	s->n_retries = retry != NULL;
	s->has_retry = retry != NULL;
	s->poll = read_poll(r, at, v);
	read_after(r, at, v, s);
	read_compensation(r, at, v, s);
	read_pivot(r, at, v, "point_of_no_return", s);
}

static void name_steps(struct reading *r, const struct path *up,
		       const struct val *steps)
{
	struct saga_def *def = r->def;
	uint32_t twice;

	for (size_t i = 0; r->rc == OK && i < steps->n; i++) {
		struct path here = { up, { 0 }, i };
		struct state *s = &def->states[i];
		bool sleeps = val_find(steps->items[i], BYTES("sleep_ms")) ||
			      val_find(steps->items[i], BYTES("sleep_until"));
		struct bytes name;

		if (!read_keys(r, &here, steps->items[i],
			       sleeps ? sleep_keys : step_keys))
			return;
		name = read_name(r, &here, steps->items[i], "name", true);
		*s = (struct state){ .name = name,
				     .type = sleeps ? STATE_SLEEP
						    : STATE_SERVICE,
				     .graph_step = true,
				     .next = NO_STATE,
				     .compensate = NO_STATE };
	}
	if (r->rc != OK)
		return;
	def->n_states = steps->n;
	twice = sort_names(r, steps->n);
	if (twice != NO_STATE) {
		struct path here = { up, { 0 }, twice };
		struct bytes name = def->states[twice].name;

		reading_fail(r, &here, "there are two steps '%.*s'",
			     (int)name.len, (const char *)name.data);
	}
}

static void read_head(struct reading *r, const struct val *v)
{
	struct path here = { NULL, BYTES("recovery"), 0 };
	struct bytes word = read_name(r, NULL, v, "recovery", false);

	r->def->name = read_name(r, NULL, v, "name", true);
	r->def->version = read_name(r, NULL, v, "version", false);
	r->def->forward = bytes_equal(word, BYTES("forward"));
	if (word.len > 0 && !r->def->forward &&
	    !bytes_equal(word, BYTES("backward")))
		reading_fail(r, &here, "this must be forward or backward");
	r->def->deadline_ms = read_duration(r, NULL, v, "deadline_ms", 1);
	r->def->strict =
		read_flag(r, NULL, v, "strict", r->edition >= SAGA_EDITION_3);
	here.key = BYTES("deadline_ms");
	if (r->def->forward && r->def->deadline_ms > 0)
		reading_fail(r, &here, "recovery forward has no deadline");
}

/* A step may be named twice in one "after": then it is waited for twice. */
static void read_before(struct reading *r, size_t steps)
{
	struct state *states = r->def->states;
	size_t n = 0;
	uint32_t *all;

	for (size_t i = 0; i < steps; i++)
		n += states[i].n_after;
	all = reading_array(r, n ? n : 1, sizeof *all);
	if (!all)
		return;
	for (size_t i = 0; i < steps; i++)
		for (size_t k = 0; k < states[i].n_after; k++)
			states[states[i].after[k]].n_before++;
	for (size_t i = 0; i < steps; i++) {
		states[i].before = all;
		all += states[i].n_before;
		states[i].n_before = 0;
	}
	for (uint32_t i = 0; i < steps; i++)
		for (size_t k = 0; k < states[i].n_after; k++) {
			struct state *s = &states[states[i].after[k]];

			((uint32_t *)(uintptr_t)s->before)[s->n_before++] = i;
		}
}

/* A step is final if only sleeps come after it, or nothing. */
static void find_final_steps(struct reading *r, size_t steps)
{
	struct state *states = r->def->states;
	uint32_t *todo = reading_array(r, steps, sizeof *todo);
	size_t n = 0;

	if (!todo)
		return;
	for (uint32_t i = 0; i < steps; i++) {
		states[i].final = true;
		if (states[i].type != STATE_SLEEP)
			todo[n++] = i;
	}
	while (n > 0) {
		const struct state *s = &states[todo[--n]];

		for (size_t k = 0; k < s->n_after; k++) {
			struct state *earlier = &states[s->after[k]];

			if (earlier->final && earlier->type == STATE_SLEEP)
				todo[n++] = s->after[k];
			earlier->final = false;
		}
	}
}

void read_graph(struct reading *r, const struct val *v)
{
	struct path up = { NULL, BYTES("steps"), 0 };
	struct saga_def *def = r->def;
	const struct val *steps;
	struct retry *common;

	def->graph = true;
	if (!read_keys(r, NULL, v, graph_keys))
		return;
	read_head(r, v);
	common = read_retry(r, NULL, v);
	steps = read_member(r, NULL, v, "steps", JSON_ARRAY, true);
	if (!steps || r->rc != OK)
		return;
	if (steps->n == 0)
		reading_fail(r, &up, "there must be a step");
	def->states = reading_array(r, 2 * steps->n, sizeof *def->states);
	if (!def->states)
		return;
	name_steps(r, &up, steps);
	for (size_t i = 0; r->rc == OK && i < steps->n; i++) {
		struct path here = { &up, { 0 }, i };

		read_step(r, &here, steps->items[i], common, &def->states[i]);
	}
	if (r->rc == OK)
		check_graph(r);
	if (r->rc == OK)
		read_before(r, steps->n);
	if (r->rc == OK)
		find_final_steps(r, steps->n);
	def->n_states = 2 * steps->n;
	if (r->rc == OK && def->strict)
		check_references(r);
}

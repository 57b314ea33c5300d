#include "tests/sim/world/plan.h"

#include <stdio.h>

/* ---- drawing ---- */

static const struct plan_machine *draw_machine(struct plan *p, struct dice *d,
					       unsigned depth, bool once);

static struct plan_step *add_call(struct plan *p)
{
	struct plan_step *s = &p->steps[p->n_steps];

	REQUIRE(p->n_steps < PLAN_STEPS_MAX);
	*s = (struct plan_step){ .id = p->n_steps++,
				 .calls = true,
				 .compensated = true,
				 .rounds = 1 };
	return s;
}

/* What only a state machine has: loops, cycles, IsAsync and Catch. */
static void draw_control(struct plan *p, struct dice *d, struct plan_step *s)
{
	bool repeats;

	if (dice_one_in(d, 5))
		s->rounds = 2 + dice_of_n(d, 2);
	if (s->kind == PLAN_SLEEP)
		return;
	if (dice_one_in(d, 5))
		s->parallel = 1 + dice_of_n(d, 3);
	s->async = !s->parallel && s->kind == PLAN_CALL && dice_one_in(d, 8);
	s->by_status = s->kind == PLAN_CALL && dice_one_in(d, 6);
	repeats = s->rounds > 1 || s->parallel;
	if (s->async || !dice_one_in(d, 3))
		return;
	s->on_error = (enum plan_catch)(1 + dice_of_n(d, 3));
	/* A fallback would leave the rounds or elements before the failed one. */
	if (repeats && s->on_error == PLAN_FALLBACK)
		s->on_error = PLAN_UNDO_FAIL;
	if (s->on_error != PLAN_UNDO_FAIL)
		s->fallback = add_call(p);
	p->dead_ends |= s->on_error != PLAN_FALLBACK;
}

static struct plan_step *draw_step(struct plan *p, struct dice *d,
				   const struct plan_machine *m, unsigned depth,
				   bool once)
{
	struct plan_step *s = add_call(p);
	unsigned kind = dice_of_n(d, 12);

	if (kind < 2)
		s->kind = PLAN_WAIT;
	else if (kind == 2)
		s->kind = PLAN_SLEEP;
	else if (kind < 5 && !m->graph && depth < 2 &&
		 p->n_machines < PLAN_MACHINES_MAX)
		s->kind = PLAN_SUB;
	s->calls = s->kind == PLAN_CALL ||
		   (s->kind == PLAN_WAIT && !dice_one_in(d, 3));
	s->compensated = s->calls && !dice_one_in(d, 5);
	s->marked = s->calls && dice_one_in(d, 12);
	s->compensated &= !s->marked;
	s->by_task = s->kind == PLAN_WAIT && s->calls && !dice_one_in(d, 3);
	s->retry = (enum plan_retry)dice_of_n(d, PLAN_RETRIES);
	s->timeout_ms = dice_one_in(d, 4) ? 300 + dice_of_n(d, 2000) : 0;
	s->sleep_ms = s->kind == PLAN_SLEEP ? 100 + dice_of_n(d, 2000) : 0;
	if (m->graph)
		s->after = dice_of_n(d, 1u << m->n_steps);
	else
		draw_control(p, d, s);
	/* A name cannot address a step that runs more than once under that name. */
	once &= s->rounds == 1;
	if (s->kind == PLAN_WAIT && !once)
		s->calls = s->by_task = true;
	if (s->kind == PLAN_SUB)
		s->sub = draw_machine(p, d, depth + 1,
				      once && !m->forward &&
					      s->retry != PLAN_RETRY_ALL);
	p->dead_ends |= s->kind == PLAN_WAIT || s->by_status;
	for (unsigned i = 0; i < m->n_steps; i++) {
		const struct plan_step *before = m->steps[i];
		unsigned ms =
			before->earliest_ms + before->rounds * before->sleep_ms;

		if ((!m->graph || s->after >> i & 1) && ms > s->earliest_ms)
			s->earliest_ms = ms;
	}
	return s;
}

/* Nothing but sleeps comes after it. */
static bool is_final(const struct plan_machine *m, unsigned index)
{
	for (unsigned i = index + 1; i < m->n_steps; i++)
		if ((!m->graph || m->steps[i]->after >> index & 1) &&
		    (m->steps[i]->kind != PLAN_SLEEP || !is_final(m, i)))
			return false;
	return true;
}

static const struct plan_machine *draw_machine(struct plan *p, struct dice *d,
					       unsigned depth, bool once)
{
	struct plan_machine *m = &p->machines[p->n_machines];
	unsigned n = 1 + dice_of_n(d, depth ? 3 : PLAN_CHAIN_MAX);

	m->id = p->n_machines++;
	m->graph = dice_one_in(d, 3);
	m->strict = dice_one_in(d, 2);
	m->forward = dice_one_in(d, 12);
	m->items = dice_of_n(d, depth ? 3 : 4);
	p->forward |= m->forward;
	while (m->n_steps < n) {
		const struct plan_step *s = draw_step(p, d, m, depth, once);

		m->steps[m->n_steps++] = s;
	}
	return m;
}

/* Decides what may remain of a compensated run, as the manual does: a step without a
 * compensation that is neither marked nor final. */
static void classify(struct plan *p, const struct plan_machine *m, bool last)
{
	for (unsigned i = 0; i < m->n_steps; i++) {
		struct plan_step *s = &p->steps[m->steps[i]->id];
		bool final = last && is_final(m, i) && s->rounds == 1;
		bool lasts = s->calls && !s->compensated;
		bool pivot = lasts && (s->marked || final);

		s->harmless = lasts && !pivot;
		p->irreversible |= pivot;
		if (s->sub)
			classify(p, s->sub, final);
	}
}

void plan_draw(struct plan *p, struct dice *dice)
{
	*p = (struct plan){ .service = dice_one_in(dice, 2)
					       ? "shop"
					       : "http://shop:80/do" };
	classify(p, draw_machine(p, dice, 0, true), true);
}

/* ---- instances ---- */

unsigned plan_instances(const struct plan_machine *m, const struct plan_step *s)
{
	return s->rounds * (s->parallel ? m->items : 1);
}

void plan_instance(char out[PLAN_INSTANCE_MAX], const char *at,
		   const struct plan_step *s, unsigned n)
{
	char round[16] = "", element[16] = "";
	int len;

	if (s->rounds > 1)
		(void)snprintf(round, sizeof round, "#%u", n % s->rounds);
	if (s->parallel)
		(void)snprintf(element, sizeof element, "[%u]", n / s->rounds);
	len = snprintf(out, PLAN_INSTANCE_MAX, "%s/S%u%s%s", at, s->id, round,
		       element);
	REQUIRE(len < PLAN_INSTANCE_MAX);
}

/* The expression that gives the same at run time. */
static void put_instance(struct buf *out, const struct plan_step *s)
{
	buf_printf(out, "$.[at] + '/S%u'", s->id);
	if (s->rounds > 1)
		buf_printf(out, " + '#' + ([round%u] ?: 0)", s->id);
	if (s->parallel)
		buf_put_text(out, " + '[' + [index] + ']'");
}

void plan_put_input(struct buf *out, const struct plan_machine *m,
		    const char *at)
{
	static const char *const lists[] = { "", "7", "7,7", "7,7,7" };

	buf_printf(out, "{\"at\":\"%s\",\"items\":[%s]}", at, lists[m->items]);
}

static void put_action_input(struct buf *out, const struct plan_step *s)
{
	buf_printf(out, "{\"step\":%u,\"at\":\"", s->id);
	put_instance(out, s);
	buf_put_text(out, "\"}");
}

/* ---- graphs ---- */

static void put_graph_call(struct buf *out, const struct plan *p,
			   const struct plan_step *s)
{
	static const char *const retries[] = {
		"",
		",\"retry\":{\"attempts\":2,\"interval_ms\":200}",
		",\"retry\":false",
	};

	buf_printf(out, ",\"action\":\"%s\"%s,\"input\":", p->service,
		   retries[s->retry]);
	put_action_input(out, s);
	if (s->timeout_ms)
		buf_printf(out, ",\"timeout_ms\":%u", s->timeout_ms);
	if (s->marked)
		buf_put_text(out, ",\"point_of_no_return\":true");
	if (s->compensated)
		buf_printf(
			out,
			",\"compensation\":\"%s\",\"compensation_input\":{\"step\":%u,\"id\":\"$.[S%u].id ?: 'none'\"}",
			p->service, s->id, s->id);
}

static void put_graph(struct buf *out, const struct plan *p,
		      const struct plan_machine *m)
{
	buf_printf(out, "{\"name\":\"M%u\",%s%s\"steps\":[", m->id,
		   m->strict ? "\"strict\":true," : "",
		   m->forward ? "\"recovery\":\"forward\"," : "");
	for (unsigned i = 0; i < m->n_steps; i++) {
		const struct plan_step *s = m->steps[i];
		unsigned n = 0;

		buf_printf(out, "%s\n  {\"name\":\"S%u\",\"after\":[",
			   i ? "," : "", s->id);
		for (unsigned k = 0; k < i; k++)
			if (s->after >> k & 1)
				buf_printf(out, "%s\"S%u\"", n++ ? "," : "",
					   m->steps[k]->id);
		buf_put_char(out, ']');
		if (s->calls)
			put_graph_call(out, p, s);
		if (s->kind == PLAN_WAIT)
			buf_printf(out, ",\"wait_for_answer_ms\":%u",
				   PLAN_WAIT_MS);
		if (s->kind == PLAN_SLEEP)
			buf_printf(out, ",\"sleep_ms\":%u", s->sleep_ms);
		buf_put_char(out, '}');
	}
	buf_put_text(out, "]}");
}

/* ---- state machines ---- */

static void put_service(struct buf *out, const struct plan *p)
{
	buf_printf(out, ",\"ServiceName\":\"%s\",\"ServiceMethod\":\"m\"",
		   p->service);
}

static void put_work(struct buf *out, const struct plan *p,
		     const struct plan_step *s)
{
	static const char *const retries[] = {
		"",
		",\"Retry\":[{\"Exceptions\":[\"*\"],\"IntervalSeconds\":0.2,\"MaxAttempts\":1}]",
		",\"Retry\":[{\"MaxAttempts\":0}]",
	};

	if (s->kind == PLAN_SLEEP) {
		buf_printf(out, "\"Type\":\"Wait\",\"Seconds\":%ue-3",
			   s->sleep_ms);
		return;
	}
	if (s->kind == PLAN_SUB) {
		struct buf at;

		buf_init(&at, &mem_heap);
		put_instance(&at, s);
		buf_printf(
			out,
			"\"Type\":\"SubStateMachine\",\"StateMachineName\":\"M%u\"%s,\"Input\":[",
			s->sub->id, retries[s->retry]);
		plan_put_input(out, s->sub, buf_text(&at));
		buf_put_char(out, ']');
		buf_fini(&at);
		return;
	}
	buf_put_text(out, "\"Type\":\"ServiceTask\"");
	if (s->kind == PLAN_WAIT)
		buf_printf(out, ",\"WaitForAnswerSeconds\":%u",
			   PLAN_WAIT_MS / 1000);
	if (!s->calls)
		return;
	put_service(out, p);
	buf_printf(out,
		   "%s,\"Output\":{\"id%u\":\"$.[id] ?: 'none'\"},\"Input\":[",
		   retries[s->retry], s->id);
	put_action_input(out, s);
	buf_put_char(out, ']');
	if (s->timeout_ms)
		buf_printf(out, ",\"TimeoutSeconds\":%ue-3", s->timeout_ms);
	if (s->by_status)
		buf_put_text(
			out,
			",\"Status\":{\"[id] != null\":\"SU\",\"[id] == null\":\"FA\"}");
	if (s->marked)
		buf_put_text(out, ",\"PointOfNoReturn\":true");
	if (s->compensated)
		buf_printf(out, ",\"CompensateState\":\"Undo%u\"", s->id);
}

/* A step's state, and the states that belong to it. */
static void put_state(struct buf *out, const struct plan *p,
		      const struct plan_step *s, const char *next)
{
	unsigned id = s->id;

	buf_printf(out, ",\n  \"S%u\":{", id);
	put_work(out, p, s);
	if (s->parallel)
		buf_printf(
			out,
			",\"Loop\":{\"Collection\":\"$.[items]\",\"ElementIndexName\":\"index\",\"Parallel\":%u}",
			s->parallel);
	if (s->async)
		buf_put_text(out, ",\"IsAsync\":true");
	if (s->on_error)
		buf_printf(
			out,
			",\"Catch\":[{\"Exceptions\":[\"*\"],\"Next\":\"%s%u\"}]",
			s->on_error == PLAN_FALLBACK ? "S" : "Trigger",
			s->on_error == PLAN_FALLBACK ? s->fallback->id : id);
	if (s->rounds == 1)
		buf_printf(out, ",\"Next\":\"%s\"}", next);
	else
		buf_printf(
			out,
			",\"Next\":\"Count%u\"},\n"
			"  \"Count%u\":{\"Type\":\"ScriptTask\",\"ScriptContent\":\"([round%u] ?: 0) + 1\",\"Output\":{\"round%u\":\"$.#root\"},\"Next\":\"More%u\"},\n"
			"  \"More%u\":{\"Type\":\"Choice\",\"Choices\":[{\"Expression\":\"[round%u] < %u\",\"Next\":\"S%u\"}],\"Default\":\"%s\"}",
			id, id, id, id, id, id, id, s->rounds, id, next);
	if (s->compensated) {
		buf_printf(out, ",\n  \"Undo%u\":{\"Type\":\"ServiceTask\"",
			   id);
		put_service(out, p);
		buf_printf(
			out,
			",\"Input\":[{\"step\":%u,\"id\":\"$.[id%u] ?: 'none'\"}]}",
			id, id);
	}
	if (s->on_error == PLAN_UNDO_FAIL)
		buf_printf(
			out,
			",\n  \"Trigger%u\":{\"Type\":\"CompensationTrigger\",\"Next\":\"Fail%u\"},\"Fail%u\":{\"Type\":\"Fail\"}",
			id, id, id);
	if (s->on_error == PLAN_UNDO_INSTEAD)
		buf_printf(
			out,
			",\n  \"Trigger%u\":{\"Type\":\"CompensationTrigger\",\"Next\":\"S%u\"}",
			id, s->fallback->id);
	if (s->fallback)
		put_state(out, p, s->fallback,
			  s->on_error == PLAN_FALLBACK ? next : "End");
}

static void put_machine(struct buf *out, const struct plan *p,
			const struct plan_machine *m)
{
	buf_printf(
		out,
		"{\"Name\":\"M%u\",%s%s\"StartState\":\"S%u\",\"States\":{\"End\":{\"Type\":\"Succeed\"}",
		m->id, m->strict ? "\"Strict\":true," : "",
		m->forward ? "\"RecoverStrategy\":\"Forward\"," : "",
		m->steps[0]->id);
	for (unsigned i = 0; i < m->n_steps; i++) {
		char next[16] = "End";

		if (i + 1 < m->n_steps)
			(void)snprintf(next, sizeof next, "S%u",
				       m->steps[i + 1]->id);
		put_state(out, p, m->steps[i], next);
	}
	buf_put_text(out, "}}");
}

void plan_put_definition(struct buf *out, const struct plan *p,
			 const struct plan_machine *m)
{
	if (m->graph)
		put_graph(out, p, m);
	else
		put_machine(out, p, m);
}

/*
 * Random state machines with random participants, operators and crashes, against
 * what must hold whatever happens: at the end of a machine that failed nothing is
 * done that was not undone, and one that succeeded knows of all that is done.
 */

#include "base/hash.h"
#include "tc/saga/saga.h"
#include "tc/saga/val.h"
#include "tests/fakes/saga_limits.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>

#include <cmocka.h>

#define TASKS_MAX 2100 /* more than saga_limits_default() lets in */
#define CALLS_MAX 2100
#define STEPS_MAX 100000
#define PARTS_MAX 4000

/* What has become of an action, by its task. */
struct work {
	bool called, done, undone;
	bool noted; /* it is done by a person, who is told */
};

struct play {
	uint64_t seed;
	struct saga_def *inner, *part, *def;
	struct saga_limits limits;
	struct saga_turn turn;
	struct saga_live *live;
	struct bytes state, parts[PARTS_MAX]; /* what is stored */
	size_t n_parts;
	uint64_t now_ms;
	struct work works[TASKS_MAX];
	struct saga_call calls[CALLS_MAX]; /* that nobody has made yet */
	uint64_t due_ms[CALLS_MAX];        /* of each */
	size_t n_calls;
	struct buf text; /* of the machine */
	bool skipped;    /* a state that was not done counts as done */
	bool forgives;   /* it can succeed although a state was not done */
};

static uint64_t dice(struct play *p, uint64_t sides)
{
	return random_next(&p->seed) % sides;
}

/* ---- the machine ---- */

static void put_catch(struct play *p, size_t i, size_t n)
{
	p->forgives = true;
	buf_printf(&p->text,
		   "\"Catch\":[{\"Exceptions\":[\"%s\"],\"Next\":\"S%zu\"}],",
		   dice(p, 2) ? "*" : "refused",
		   i + 1 + (size_t)dice(p, n - i));
}

static void put_loop(struct play *p)
{
	buf_printf(&p->text,
		   "\"Loop\":{\"Parallel\":%d,\"Collection\":\"[list]\","
		   "\"ElementVariableName\":\"e\"%s},",
		   1 + (int)dice(p, 3),
		   dice(p, 4) ? ""
			      : ",\"CompletionCondition\":"
				"\"[nrOfCompletedInstances] >= 2\"");
}

static void put_service(struct play *p, size_t i, size_t n)
{
	bool async = dice(p, 8) == 0;

	buf_put_text(&p->text, "\"Type\":\"ServiceTask\",\"ServiceName\":\"s\","
			       "\"ServiceMethod\":\"do\",");
	buf_printf(&p->text, "\"CompensateState\":\"U%zu\",", i);
	if (async)
		buf_put_text(&p->text, "\"IsAsync\":true,");
	if (!async && dice(p, 3) == 0)
		put_catch(p, i, n);
	if (!async && dice(p, 5) == 0)
		put_loop(p);
	if (dice(p, 3) == 0)
		buf_put_text(&p->text,
			     "\"Retry\":[{\"Exceptions\":[\"refused\"],"
			     "\"MaxAttempts\":2}],");
	if (dice(p, 4) == 0)
		buf_put_text(&p->text, "\"Output\":{\"x\":\"$.#root - 1\"},");
	if (dice(p, 6) == 0)
		buf_put_text(&p->text, "\"Status\":{\"#root == 1\":\"SU\","
				       "\"$Exception{refused}\":\"FA\"},");
}

static void put_part(struct play *p, size_t i, size_t n)
{
	buf_printf(&p->text,
		   "\"Type\":\"SubStateMachine\","
		   "\"StateMachineName\":\"%s\",",
		   p->part ? "part" : "inner");
	if (dice(p, 3) == 0)
		put_catch(p, i, n);
	if (dice(p, 5) == 0)
		put_loop(p);
	if (dice(p, 4) == 0)
		buf_put_text(&p->text, "\"Output\":{\"y\":\"$.[x] - 1\"},");
	if (dice(p, 4) > 0)
		return;
	p->forgives = true;
	buf_put_text(&p->text, "\"Retry\":[{\"Exceptions\":[\"*\"],"
			       "\"MaxAttempts\":1}],");
}

/* A person does it. */
static void put_asked(struct play *p, size_t i, size_t n)
{
	buf_printf(&p->text,
		   "\"Type\":\"ServiceTask\",\"WaitForAnswerSeconds\":50,"
		   "\"CompensateState\":\"U%zu\",%s",
		   i,
		   dice(p, 2) ? "\"ServiceName\":\"s\","
				"\"ServiceMethod\":\"note\","
			      : "");
	if (dice(p, 3) == 0)
		put_catch(p, i, n);
	if (dice(p, 5) == 0)
		put_loop(p);
	if (dice(p, 4) == 0)
		buf_put_text(&p->text, "\"Output\":{\"x\":\"$.#root - 1\"},");
}

static void put_script(struct play *p, size_t i, size_t n)
{
	buf_put_text(&p->text, "\"Type\":\"ScriptTask\",\"ScriptContent\":"
			       "\"[x] + 0\",");
	if (dice(p, 2) == 0)
		put_catch(p, i, n);
}

static const struct saga_def *find_definition(void *ctx, struct bytes name)
{
	const struct play *p = ctx;

	return bytes_equal(name, BYTES("part"))    ? p->part
	       : bytes_equal(name, BYTES("inner")) ? p->inner
						   : NULL;
}

static struct saga_def *define(struct play *p)
{
	const struct saga_lookup lookup = { find_definition, p };
	struct saga_def *def = NULL;
	struct buf why;

	buf_init(&why, &mem_heap);
	if (saga_def_new(&def, &mem_heap, buf_bytes(&p->text), &lookup, &why) !=
	    OK)
		fail_msg("%s: %s", buf_text(&why), buf_text(&p->text));
	buf_fini(&why);
	return def;
}

/* S0 … Sn-1 one after another, what undoes them, and Sn, the end. */
static struct saga_def *machine(struct play *p, const char *name, size_t n)
{
	uint64_t how = dice(p, 6);

	buf_clear(&p->text);
	buf_printf(&p->text, "{\"Name\":\"%s\",%s\"StartState\":\"S0\",", name,
		   how == 0   ? "\"RecoverStrategy\":\"Forward\","
		   : how == 1 ? "\"DeadlineSeconds\":5,"
			      : "");
	buf_put_text(&p->text, "\"States\":{");
	p->forgives |= how == 0; /* it is tried until it is done */
	for (size_t i = 0; i < n; i++) {
		uint64_t what = dice(p, 12);
		bool service = what > 0 && (what > 2 || !p->inner);

		p->forgives |= what == 0;
		buf_printf(&p->text, "\"S%zu\":{", i);
		if (what == 11)
			put_script(p, i, n);
		else if (what == 10)
			put_asked(p, i, n);
		else if (service)
			put_service(p, i, n);
		else if (what > 0)
			put_part(p, i, n);
		else
			buf_put_text(&p->text,
				     "\"Type\":\"CompensationTrigger\",");
		buf_printf(&p->text, "\"Next\":\"S%zu\"},", i + 1);
		if (service && what != 11)
			buf_printf(
				&p->text,
				"\"U%zu\":{\"Type\":\"ServiceTask\","
				"\"ServiceName\":\"s\",%s\"ServiceMethod\":\"undo\"},",
				i,
				dice(p, 6)
					? ""
					: "\"Status\":{\"#root == 1\":\"SU\"},");
	}
	buf_printf(&p->text, "\"S%zu\":{\"Type\":\"%s\"}}}", n,
		   dice(p, 8) ? "Succeed" : "Fail");
	return define(p);
}

static struct saga_def *graph(struct play *p, size_t n)
{
	buf_clear(&p->text);
	buf_printf(&p->text,
		   "{\"name\":\"graph\",\"strict\":false,%s\"steps\":[",
		   dice(p, 4) ? "" : "\"recovery\":\"forward\",");
	for (size_t i = 0; i < n; i++) {
		buf_printf(&p->text,
			   "%s{\"name\":\"S%zu\",\"action\":\"s\","
			   "\"compensation\":\"u\"",
			   i ? "," : "", i);
		if (dice(p, 5) == 0)
			buf_put_text(&p->text,
				     ",\"input\":{\"x\":\"$.[S0] - 1\"}");
		if (dice(p, 4) == 0)
			buf_put_text(&p->text, ",\"retry\":false");
		buf_put_text(&p->text, ",\"after\":[");
		for (size_t k = 0, some = 0; k < i; k++)
			if (dice(p, 3) == 0)
				buf_printf(&p->text, "%s\"S%zu\"",
					   some++ ? "," : "", k);
		buf_put_text(&p->text, "]}");
	}
	buf_put_text(&p->text, "]}");
	return define(p);
}

/* ---- the participants, who have a barrier ---- */

static const char *undo(struct play *p, const struct saga_call *c,
			enum saga_answer *a)
{
	struct work *w = &p->works[c->of];

	assert_true(w->called || p->skipped);
	if (dice(p, 8) < 6)
		w->undone = true;
	*a = w->undone ? SAGA_DONE : (enum saga_answer)(1 + dice(p, 4));
	return dice(p, 3) ? "1" : "2"; /* some say by that whether it is done */
}

static const char *act(struct play *p, const struct saga_call *c,
		       enum saga_answer *a)
{
	static const char *const outputs[] = { "1", "1", "1", "\"one\"",
					       "null" };
	struct work *w = &p->works[c->task];
	uint64_t how = dice(p, 20);
	bool before = w->done;

	*a = SAGA_REFUSED;
	if (w->undone)
		return "";
	if (w->noted) {
		*a = (enum saga_answer)dice(p, SAGA_ANSWERS);
		return "";
	}
	if (before && how > 16) { /* "done already", or it is away */
		*a = how == 17 ? SAGA_REFUSED : SAGA_UNSENT;
		return "";
	}
	if (how < 14)
		w->done = true;
	if (w->done)
		*a = how == 0 ? SAGA_UNKNOWN : SAGA_DONE;
	else
		*a = (enum saga_answer)(1 + dice(p, 4));
	return *a == SAGA_DONE ? outputs[dice(p, ARRAY_LEN(outputs))] : "";
}

/* ---- a run, kept as a coordinator does ---- */

static void keep(struct bytes *to, struct bytes from)
{
	uint8_t *copy = malloc(from.len + 1);

	REQUIRE(copy);
	memcpy(copy, from.data, from.len);
	free((void *)(uintptr_t)to->data);
	*to = (struct bytes){ copy, from.len };
}

static void store(struct play *p)
{
	struct saga_turn *t = &p->turn;

	REQUIRE(t->all_parts <= PARTS_MAX);
	keep(&p->state, t->state);
	for (size_t i = 0; i < t->n_parts; i++) {
		keep(&p->parts[t->parts[i].index], t->parts[i].bytes);
		t->parts[i].bytes = p->parts[t->parts[i].index];
	}
	p->n_parts = t->all_parts;
	saga_live_stored(p->live, p->state, t->parts, t->n_parts);
	assert_true(saga_live_same(p->live, p->state, p->parts, p->n_parts));
}

static void read_again(struct play *p)
{
	assert_int_equal(saga_live_read(p->live, p->def, p->state, p->parts,
					p->n_parts, &p->turn),
			 OK);
}

static int try(struct play *p, struct saga_event e)
{
	int rc;

	e.now_ms = p->now_ms;
	if (e.type == SAGA_EV_RESUME)
		read_again(p);
	rc = saga_live_step(p->live, &p->limits, &e, &p->turn);
	if (rc == OK)
		store(p);
	else
		read_again(p);
	return rc;
}

static void step(struct play *p, struct saga_event e)
{
	assert_int_equal(try(p, e), OK);
}

static void collect(struct play *p)
{
	const struct saga_turn *t = &p->turn;

	for (size_t i = 0; i < t->n_calls; i++) {
		const struct saga_call *c = &t->calls[i];

		REQUIRE(c->task < TASKS_MAX && p->n_calls < CALLS_MAX);
		if (!c->compensation) {
			/* Nothing is done anew that is being undone. */
			assert_false(p->works[c->task].undone);
			p->works[c->task].called = true;
			p->works[c->task].noted =
				bytes_equal(c->method, BYTES("note"));
		}
		p->due_ms[p->n_calls] = p->now_ms + c->timeout_ms;
		p->calls[p->n_calls++] = *c;
	}
}

static struct saga_call take(struct play *p, size_t which)
{
	struct saga_call c = p->calls[which];

	p->calls[which] = p->calls[--p->n_calls];
	p->due_ms[which] = p->due_ms[p->n_calls];
	return c;
}

static void participate(struct play *p)
{
	struct saga_call c = take(p, (size_t)dice(p, p->n_calls));
	struct saga_event e = { .type = SAGA_EV_ANSWER,
				.task = c.task,
				.attempt = c.attempt };

	e.output = bytes_of(c.compensation ? undo(p, &c, &e.answer)
					   : act(p, &c, &e.answer));
	if (dice(p, 12) == 0)
		return; /* the answer is lost */
	step(p, e);
	collect(p);
}

/* Only one task, with another input or a result. */
static void mean_one(struct play *p, struct saga_event *e)
{
	e->task = (uint32_t)dice(p, 8);
	if (e->type == SAGA_EV_FORWARD)
		e->input =
			dice(p, 2) ? BYTES("[7]") : BYTES("{\"list\":[1,2]}");
	else
		e->output = dice(p, 2) ? BYTES("1") : BYTES("\"one\"");
}

/* Whatever may be said, and often has nothing to be said to. */
static void operate(struct play *p)
{
	static const enum saga_event_type types[] = { SAGA_EV_FORWARD,
						      SAGA_EV_COMPENSATE,
						      SAGA_EV_SKIP };
	struct saga_event e = { .type = types[dice(p, ARRAY_LEN(types))],
				.task = SAGA_NO_TASK };
	int rc;

	if (e.type != SAGA_EV_COMPENSATE && dice(p, 3) == 0)
		mean_one(p, &e);
	rc = try(p, e);
	p->skipped |= e.type == SAGA_EV_SKIP;
	if (rc == OK)
		collect(p);
	else
		assert_true(rc == E_STATE ||
			    ((rc == E_INVALID || rc == E_NOTFOUND) &&
			     e.task != SAGA_NO_TASK));
}

/* A time comes, and with it the end of calls that nobody could be told. */
static void wait(struct play *p)
{
	static uint32_t unsent[CALLS_MAX];
	struct saga_event e = { .type = SAGA_EV_TIME, .unsent = unsent };

	assert_true(p->turn.due_ms != UINT64_MAX);
	if (p->turn.due_ms > p->now_ms)
		p->now_ms = p->turn.due_ms;
	for (size_t i = p->n_calls; i > 0; i--)
		if (p->due_ms[i - 1] <= p->now_ms)
			unsent[e.n_unsent++] = take(p, i - 1).task;
	step(p, e);
	collect(p);
}

static void answer(struct play *p)
{
	const uint32_t task = p->turn.waiting.task;
	struct saga_event e = { .type = SAGA_EV_OUTSIDE,
				.task = task,
				.answer = dice(p, 4) ? SAGA_DONE : SAGA_REFUSED,
				.output = BYTES("1") };
	int rc;

	if (dice(p, 4) == 0)
		e.output = BYTES("\"one\"");
	rc = try(p, e);
	if (rc != OK) {
		assert_true(rc == E_INVALID || rc == E_STATE);
		return;
	}
	p->works[task].called = true;
	p->works[task].done |= e.answer == SAGA_DONE;
	collect(p);
}

static void move(struct play *p)
{
	const struct saga_event again = { .type = SAGA_EV_RESUME };

	if (p->turn.status == SAGA_HUNG || dice(p, 25) == 0) {
		operate(p);
		return;
	}
	if (p->turn.waiting.n > 0 && dice(p, 3) == 0) {
		answer(p);
	} else if (dice(p, 20) == 0) {
		p->n_calls = 0;
		step(p, again);
		collect(p);
	} else if (p->n_calls > 0 && dice(p, 12) > 0) {
		participate(p);
	} else {
		wait(p);
	}
}

/* ---- the end ---- */

static bool is_known(const struct val *entry)
{
	struct bytes is = val_member(entry, BYTES("is"))->text;

	return bytes_equal(is, BYTES("done")) ||
	       bytes_equal(is, BYTES("skipped"));
}

/* An operator took it as undone. */
static void believe(struct play *p, const struct val *entry)
{
	const struct val *of = val_member(entry, BYTES("of"));

	if (of->type == JSON_NUMBER &&
	    bytes_equal(val_member(entry, BYTES("is"))->text, BYTES("skipped")))
		p->works[strtoul((const char *)of->text.data, NULL, 10)]
			.undone = true;
}

static void check_end(struct play *p, enum saga_status status)
{
	const struct val *path;
	struct arena a;
	struct buf text;

	arena_init(&a, &mem_heap, 0);
	buf_init(&text, &a.as_mem);
	assert_int_equal(saga_live_path(p->live, &text), OK);
	assert_int_equal(val_parse(&a, buf_bytes(&text), &path), OK);
	for (size_t i = 0; i < path->n; i++)
		believe(p, path->items[i]);
	for (size_t i = 0; i < path->n; i++) {
		const struct work *w = &p->works[i];

		if (status == SAGA_SUCCEEDED && !p->forgives && !p->skipped &&
		    !is_known(path->items[i]))
			fail_msg(
				"task %zu is not done, and the saga is: %s\n%s",
				i, buf_text(&text), buf_text(&p->text));
		if (!w->done || w->undone)
			continue;
		if (status != SAGA_SUCCEEDED || !is_known(path->items[i]))
			fail_msg("task %zu stands, and the saga %s: %s\n%s", i,
				 status == SAGA_SUCCEEDED ? "does not know it"
							  : "has failed",
				 buf_text(&text), buf_text(&p->text));
	}
	arena_fini(&a);
}

static void play(uint64_t seed)
{
	static struct play p;
	static const char *const inputs[] = { "{\"list\":[1,2,3]}",
					      "{\"list\":[]}", "{\"list\":[1]}",
					      "{}" };
	struct saga_start start = { .now_ms = 5 };
	size_t n;

	p = (struct play){ .seed = seed, .now_ms = 5 };
	start.input = bytes_of(inputs[dice(&p, ARRAY_LEN(inputs))]);
	p.limits = saga_limits_default();
	p.limits.part_min = 100;
	p.limits.parts_more = PARTS_MAX / 2;
	buf_init(&p.text, &mem_heap);
	p.inner = machine(&p, "inner", 1 + (size_t)dice(&p, 3));
	p.part = machine(&p, "part", 1 + (size_t)dice(&p, 4));
	n = 1 + (size_t)dice(&p, 9);
	p.def = dice(&p, 4) ? machine(&p, "whole", n) : graph(&p, n);
	saga_turn_init(&p.turn, &mem_heap);
	assert_int_equal(saga_live_new(&p.live, &mem_heap), OK);
	assert_int_equal(
		saga_live_begin(p.live, p.def, &p.limits, &start, &p.turn), OK);
	store(&p);
	collect(&p);
	for (n = 0; p.turn.status <= SAGA_HUNG; n++) {
		if (n > STEPS_MAX)
			fail_msg("it does not end: %s", buf_text(&p.text));
		move(&p);
	}
	check_end(&p, p.turn.status);
	for (size_t i = 0; i < p.n_parts; i++)
		free((void *)(uintptr_t)p.parts[i].data);
	free((void *)(uintptr_t)p.state.data);
	saga_live_free(p.live);
	saga_turn_fini(&p.turn);
	saga_def_free(p.def);
	saga_def_free(p.part);
	saga_def_free(p.inner);
	buf_fini(&p.text);
}

static void test_random_machines_leave_nothing_behind(void **state)
{
	const char *one = getenv("SEED");

	(void)state;
	if (one) {
		play(strtoull(one, NULL, 10));
		return;
	}
	for (uint64_t seed = 1; seed <= 3000; seed++)
		play(seed);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(test_random_machines_leave_nothing_behind),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}

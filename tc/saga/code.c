#include "tc/saga/run.h"

/*
 * Sagas as code: a fixed state machine whose transitions a service chooses.
 * docs/reference/saga-language.md has the calls.
 *
 *   RESUME --plan--> STEP, UNDOABLE, PIVOT --plan--> ... --plan--> DONE, FAIL
 *     ^              SLEEP, WAIT
 *     +-------------- a refusal, a skip, the end of a sleep or wait
 *
 * Rules
 * -----
 *  - The tasks are the journal. A step's task has its name in .label and its
 *    result in .output. The task that received a plan has it in .own.
 *  - A call's body is built from the tasks and never stored, so the stored run
 *    grows linearly. limits.data_max bounds the body.
 *  - The data stays the start's input until the run succeeds.
 *  - A step without a compensation may turn out to be the final one, so it is a
 *    pivot until it is refused or the code goes on.
 *  - Only the code knows whether it survives the early refusal of a later wait.
 *    It therefore receives that refusal from its point of no return, which is not
 *    called unless the code asks for it again.
 *  - Waits share a name only after a timeout, so a name has at most one answer.
 */

#define NAME_BYTES_MAX 255

enum code_state {
	CODE_STEP,
	CODE_UNDOABLE,
	CODE_PIVOT,
	CODE_SLEEP,
	CODE_WAIT, /* up to here, tasks are entries of the journal */
	CODE_DONE,
	CODE_FAIL, /* up to here, a plan can name the state */
	CODE_RESUME,
	CODE_UNDO,
	CODE_STATES,
};

/* Stored tasks refer to these by position. */
static const struct {
	const char *name;
	enum state_type type;
} code_states[CODE_STATES] = {
	{ "step", STATE_SERVICE },  { "undoable", STATE_SERVICE },
	{ "pivot", STATE_SERVICE }, { "sleep", STATE_SLEEP },
	{ "wait", STATE_SERVICE },  { "done", STATE_SUCCEED },
	{ "fail", STATE_FAIL },     { "resume", STATE_SERVICE },
	{ "undo", STATE_SERVICE },
};

void read_code(struct reading *r, const struct val *v)
{
	static const char *const keys[] = { "name", "version", "comment",
					    "code", NULL };
	struct saga_def *def = r->def;
	struct bytes service;

	def->code = true;
	if (!read_keys(r, NULL, v, keys))
		return;
	def->name = read_name(r, NULL, v, "name", true);
	def->version = read_name(r, NULL, v, "version", false);
	service = read_service(r, NULL, v, "code", true);
	def->states = reading_array(r, CODE_STATES, sizeof *def->states);
	if (r->rc != OK)
		return;
	def->n_states = CODE_STATES;
	def->start = CODE_RESUME;
	for (size_t i = 0; i < CODE_STATES; i++) {
		struct state *s = &def->states[i];

		s->name = bytes_of(code_states[i].name);
		s->type = code_states[i].type;
		s->next = s->compensate = NO_STATE;
		s->pivot = PIVOT_NO;
		if (s->type == STATE_SERVICE && i != CODE_WAIT)
			s->service = service;
	}
	def->states[CODE_STEP].pivot = PIVOT_YES;
	def->states[CODE_PIVOT].pivot = PIVOT_YES;
	def->states[CODE_UNDOABLE].compensate = CODE_UNDO;
	def->states[CODE_UNDO].compensates = true;
	def->states[CODE_WAIT].wait_ms = DURATION_MAX_MS;
}

bool code_is_name(struct bytes name)
{
	return name.len > 0 && name.len <= NAME_BYTES_MAX;
}

bool code_resumes(const struct run *r, const struct task *t)
{
	return r->def->code && t->state == CODE_RESUME;
}

/* ---- plans ---- */

static uint32_t planned_state(const struct val *plan)
{
	struct bytes kind = val_member(plan, BYTES("kind"))->text;

	for (uint32_t i = 0; i <= CODE_FAIL; i++)
		if (bytes_equal(kind, bytes_of(code_states[i].name)))
			return i;
	return NO_STATE;
}

/* As sleep_end(). */
static const char *planned_end(const struct run *r, const struct val *plan,
			       uint64_t *out)
{
	return sleep_end(&(struct sleep){ .unit_ms = 1 },
			 val_member(plan, BYTES("ms")), r->now_ms, out);
}

static int latest_plan(struct run *r, const struct val **out)
{
	for (size_t i = r->n_tasks; i > 0; i--)
		if (r->tasks[i - 1]->own.len > 0)
			return val_parse(r->a, r->tasks[i - 1]->own, out);
	return E_CORRUPT;
}

/* NULL, or what is wrong with the plan. */
static const char *check_plan(const struct run *r, const struct val *plan)
{
	struct bytes name = val_member(plan, BYTES("name"))->text;
	uint32_t state = planned_state(plan);
	uint64_t end_ms;

	if (state == NO_STATE)
		return "the response names no next step: does the URL serve a "
		       "saga as code?";
	if (state != CODE_DONE && !code_is_name(name))
		return "the name of a step or an error must have 1 to 255 bytes";
	if ((state == CODE_SLEEP || state == CODE_WAIT) &&
	    planned_end(r, plan, &end_ms))
		return "a sleep or wait must last from 0 to a hundred years";
	for (size_t i = 0; state == CODE_WAIT && i < r->n_tasks; i++)
		if (r->tasks[i]->state == CODE_WAIT &&
		    (r->tasks[i]->answer || r->tasks[i]->st == TASK_SKIPPED) &&
		    bytes_equal(r->tasks[i]->label, name))
			return "the code waits again under a name that has its "
			       "answer already: number the waits";
	return NULL;
}

int code_enter(struct run *r, struct task *t)
{
	const struct val *plan;
	struct bytes name;
	int rc;

	if (t->state == CODE_RESUME)
		return OK;
	rc = latest_plan(r, &plan);
	if (rc != OK)
		return rc;
	name = val_member(plan, BYTES("name"))->text;
	if (t->state <= CODE_WAIT)
		t->label = name;
	if (t->state == CODE_FAIL) {
		t->error = name;
		t->message = val_member(plan, BYTES("message"))->text;
	}
	if (t->state == CODE_SLEEP)
		(void)planned_end(r, plan, &t->due_ms);
	if (t->state == CODE_WAIT) {
		(void)planned_end(r, plan, &t->lost_ms);
		/* A wait of 0 ms still takes an early answer. */
		t->lost_ms += t->lost_ms == r->now_ms;
	}
	return OK;
}

uint32_t code_route(struct run *r, const struct task *t)
{
	uint32_t next =
		t->st == TASK_DONE && t->own.len > 0 ? r->planned : CODE_RESUME;

	if (t->state == CODE_STEP && next != CODE_DONE)
		pivot_set(r, task_edit(r, t), false);
	return t->state == CODE_FAIL ? NO_STATE : next;
}

const struct catch *code_catch(struct run *r, struct task *t)
{
	static const struct catch resume = { .next = CODE_RESUME };

	if (!t->refused || t->state > CODE_WAIT)
		return NULL;
	if (t->state == CODE_STEP)
		pivot_set(r, t, false);
	return &resume;
}

static bool was_refused(const struct run *r, const struct task *pivot,
			struct bytes error)
{
	for (size_t i = 0; i < pivot->id; i++) {
		const struct task *t = r->tasks[i];

		if (t->state == CODE_PIVOT && t->refused &&
		    bytes_equal(t->label, pivot->label) &&
		    bytes_equal(t->error, error))
			return true;
	}
	return false;
}

int code_admit(struct run *r, struct task *t)
{
	if (t->state != CODE_PIVOT || r->frames[0]->pivots > 0)
		return OK;
	LIST_EACH(node, &r->early) {
		const struct early *early =
			CONTAINER_OF(node, struct early, kept);
		struct failure why = { refusal_error(early), early->message };
		int rc;

		if (!early->refusal || was_refused(r, t, why.error))
			continue;
		rc = run_note(
			r, t,
			BYTES("is not called, because a later wait was refused"));
		return rc == OK ? task_failed(r, t, HOW_REFUSED, why) : rc;
	}
	return OK;
}

int code_finish(struct run *r)
{
	const struct val *plan, *values = &val_empty;
	struct failure why = { 0 };
	int rc = latest_plan(r, &plan);

	if (rc == OK)
		rc = val_set(r->a, &values, BYTES("result"),
			     val_member(plan, BYTES("result")));
	if (rc == OK)
		rc = data_assign(r, r->frames[0], values, &why);
	/* The result was measured, but the limit may have been lowered since. */
	return rc == E_INVALID
		       ? run_note(r, r->tasks[r->n_tasks - 1], why.message)
		       : rc;
}

/* ---- calls ---- */

static void put_entry(struct buf *out, const struct task *t)
{
	buf_printf(out,
		   "{\"kind\":\"%s\",\"name\":", code_states[t->state].name);
	json_put_text(out, t->label);
	if (t->st == TASK_DONE || t->st == TASK_SKIPPED) {
		buf_put_text(out, ",\"result\":");
		buf_put(out, t->output.len > 0 ? t->output : BYTES("null"));
	} else if (!task_active(t) && t->refused) {
		buf_put_text(out, ",\"error\":");
		json_put_text(out, t->error);
		buf_put_text(out, ",\"message\":");
		json_put_text(out, t->message);
	}
	buf_put_char(out, '}');
}

int code_body(struct run *r, const struct task *t, struct bytes *out)
{
	const struct task *step = t->of == NONE ? t : r->tasks[t->of];
	const struct val *first_plan = &val_null;
	size_t entries = 0;
	struct buf body;
	int rc = OK;

	buf_init(&body, &r->a->as_mem);
	buf_put_text(&body, "{\"saga\":");
	json_put_text(&body, r->def->name);
	buf_put_text(&body, ",\"input\":");
	val_write(r->frames[0]->data, &body);
	buf_put_text(&body, ",\"journal\":[");
	for (size_t i = 0; rc == OK && i < step->id; i++) {
		const struct task *earlier = r->tasks[i];

		if (first_plan == &val_null && earlier->own.len > 0)
			rc = val_parse(r->a, earlier->own, &first_plan);
		if (earlier->state > CODE_WAIT || earlier->st == TASK_DROPPED)
			continue;
		if (entries++ > 0)
			buf_put_char(&body, ',');
		put_entry(&body, earlier);
	}
	if (rc != OK)
		return rc;
	buf_put_text(&body, "],\"version\":");
	val_write(val_member(first_plan, BYTES("version")), &body);
	if (step->state != CODE_RESUME) {
		buf_put_text(&body, ",\"step\":");
		put_entry(&body, step);
	}
	buf_put_char(&body, '}');
	*out = buf_bytes(&body);
	return buf_error(&body);
}

/* Keeps both if the journal has room for them. `plan` may be NULL. */
static int keep_outcome(struct run *r, struct task *t, const struct val *result,
			const struct val *plan, struct failure *why)
{
	struct bytes body, output, own = { 0 };
	int rc = code_body(r, t, &body);

	if (rc == OK)
		rc = data_print(r, result, &output, why);
	if (rc == OK && plan)
		rc = data_print(r, plan, &own, why);
	if (rc != OK)
		return rc;
	if (body.len + output.len + own.len > r->limits->data_max) {
		why->error = BYTES("limit");
		why->message = BYTES("the input and the journal exceed "
				     "saga_data_max: return smaller results");
		return E_INVALID;
	}
	t->output = output;
	t->own = own;
	return OK;
}

int code_keep_result(struct run *r, struct task *t, const struct val *result,
		     struct failure *why)
{
	return keep_outcome(r, t, result, NULL, why);
}

int code_keep_response(struct run *r, struct task *t,
		       const struct val *response, struct failure *why)
{
	const struct val *plan = val_member(response, BYTES("next"));
	const char *wrong = check_plan(r, plan);

	if (t->state == CODE_STEP && planned_state(plan) <= CODE_WAIT)
		pivot_set(r, t,
			  false); /* also if the plan cannot be followed */
	if (wrong) {
		*why = (struct failure){ BYTES("output"), bytes_of(wrong) };
		return E_INVALID;
	}
	r->planned = planned_state(plan);
	return keep_outcome(r, t, val_member(response, BYTES("result")), plan,
			    why);
}

#include "tc/saga/run.h"

#include "base/decimal.h"

/*
 * Sagas as code: a fixed state machine whose transitions a service chooses.
 * docs/reference/saga-language.md has the calls.
 *
 *   RESUME --plan--> STEP, UNDOABLE, PIVOT --plan--> ... --plan--> DONE, FAIL
 *     ^              HARMLESS, SLEEP, WAIT, UNDOABLE_WAIT
 *     +-------------- a refusal, a skip, the end of a sleep or wait
 *
 * Rules
 * -----
 *  - The tasks are the journal. A step's task has its name in .label, its argument
 *    in .input and its result in .output. The task that received a plan has it in .own.
 *  - A call's body is built from the tasks and never stored, so the stored run
 *    grows linearly. limits.data_max bounds the body.
 *  - The data stays the start's input until the run succeeds.
 *  - A step without a compensation may turn out to be the final one, so it is a
 *    pivot until it is refused or the code goes on, unless it is harmless.
 *  - An attempt of a step with limits may outlast its call. It ends when the service
 *    reports its failure, or at the step's timeout. Until then, calls only poll.
 *  - The coordinator never fails a step whose attempts are used up, because the last
 *    one may have committed or may still commit. It asks the service to give up, which
 *    answers with the stored result, or stores a refusal that fences that attempt.
 *  - That refusal stays stored. An operator's forward therefore begins a new round of
 *    the same task: it keeps its idempotency key, and has a stored outcome of its own.
 *  - Only the code knows whether it survives the early refusal of a later wait.
 *    It therefore receives that refusal from its point of no return, which is not
 *    called unless the code asks for it again.
 *  - Waits share a name only after a timeout, so a name has at most one answer.
 *  - An answer on which the function fails can be replaced. No plan has followed from
 *    it, and code between steps has no effects, so nothing depends on it yet.
 */

#define NAME_BYTES_MAX 255

enum code_state {
	CODE_STEP,
	CODE_UNDOABLE,
	CODE_PIVOT,
	CODE_SLEEP,
	CODE_WAIT,
	CODE_DONE,
	CODE_FAIL,
	CODE_RESUME,
	CODE_UNDO,
	CODE_HARMLESS, /* from here on, unknown to 0.4.0 */
	CODE_UNDOABLE_WAIT,
	CODE_STATES,
};

/* Stored tasks refer to these by position. */
static const struct {
	const char *name;
	enum state_type type;
} code_states[CODE_STATES] = {
	{ "step", STATE_SERVICE },
	{ "undoable", STATE_SERVICE },
	{ "pivot", STATE_SERVICE },
	{ "sleep", STATE_SLEEP },
	{ "wait", STATE_SERVICE },
	{ "done", STATE_SUCCEED },
	{ "fail", STATE_FAIL },
	{ "resume", STATE_SERVICE },
	{ "undo", STATE_SERVICE },
	{ "step", STATE_SERVICE },
	{ "undoable_wait", STATE_SERVICE },
};

static bool is_wait(uint32_t state)
{
	return state == CODE_WAIT || state == CODE_UNDOABLE_WAIT;
}

static bool is_action(uint32_t state)
{
	return state <= CODE_PIVOT || state == CODE_HARMLESS;
}

/* Are tasks of this state entries of the journal? */
static bool is_entry(uint32_t state)
{
	return is_action(state) || is_wait(state) || state == CODE_SLEEP;
}

void read_code(struct reading *r, const struct val *v)
{
	static const char *const keys[] = { "name", "version", "comment",
					    "code", NULL };
	struct saga_def *def = r->def;
	struct bytes service;

	def->code = true;
	def->strict = r->edition >= SAGA_EDITION_3;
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
	for (uint32_t i = 0; i < CODE_STATES; i++) {
		struct state *s = &def->states[i];

		s->name = bytes_of(code_states[i].name);
		s->type = code_states[i].type;
		s->next = s->compensate = NO_STATE;
		s->pivot = PIVOT_NO;
		if (is_wait(i))
			s->wait_ms = DURATION_MAX_MS;
		else if (s->type == STATE_SERVICE)
			s->service = service;
	}
	def->states[CODE_STEP].pivot = PIVOT_YES;
	def->states[CODE_PIVOT].pivot = PIVOT_YES;
	def->states[CODE_UNDOABLE].compensate = CODE_UNDO;
	def->states[CODE_UNDOABLE_WAIT].compensate = CODE_UNDO;
	def->states[CODE_UNDO].compensates = true;
}

bool code_is_name(struct bytes name)
{
	return name.len > 0 && name.len <= NAME_BYTES_MAX;
}

bool code_resumes(const struct run *r, const struct task *t)
{
	return r->def->code && t->state == CODE_RESUME;
}

bool code_has_options(const struct run *r, const struct task *t)
{
	return r->def->code &&
	       (t->state >= CODE_HARMLESS || task_is_limited(t));
}

/* ---- plans ---- */

/* A whole number from 0 to max; 0 if it is absent. False for any other value. */
static bool plan_number(const struct val *plan, struct bytes key, uint64_t max,
			uint64_t *out)
{
	const struct val *v = val_member(plan, key);

	*out = 0;
	if (v->type != JSON_NUMBER)
		return v->type == JSON_NULL;
	return decimal_read(v->text, max, out);
}

static bool planned_limits(const struct val *plan, struct step_limits *out)
{
	uint64_t timeout_ms, attempts_max;

	if (!plan_number(plan, BYTES("timeout_ms"), DURATION_MAX_MS,
			 &timeout_ms) ||
	    !plan_number(plan, BYTES("max_attempts"), UINT32_MAX,
			 &attempts_max))
		return false;
	*out = (struct step_limits){ timeout_ms, (uint32_t)attempts_max, 0, 0 };
	return true;
}

static uint32_t planned_state(const struct val *plan)
{
	struct bytes kind = val_member(plan, BYTES("kind"))->text;

	if (bytes_equal(kind, BYTES("step")) &&
	    val_member(plan, BYTES("harmless"))->truth)
		return CODE_HARMLESS;
	for (uint32_t i = 0; i < CODE_STATES; i++)
		if (i != CODE_RESUME && i != CODE_UNDO &&
		    bytes_equal(kind, bytes_of(code_states[i].name)))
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

/* *out is null if there is none yet. */
static int first_plan(const struct run *r, const struct val **out)
{
	*out = &val_null;
	for (size_t i = 0; r->def->code && i < r->n_tasks; i++)
		if (r->tasks[i]->own.len > 0)
			return val_parse(r->a, r->tasks[i]->own, out);
	return OK;
}

int code_version(const struct run *r, uint64_t *out)
{
	const struct val *plan;
	int rc = first_plan(r, &plan);

	if (rc == OK)
		(void)plan_number(plan, BYTES("version"), INT64_MAX, out);
	return rc == E_INVALID ? E_CORRUPT : rc;
}

/* NULL, or what is wrong with the plan. */
static const char *check_plan(const struct run *r, const struct val *plan)
{
	struct bytes name = val_member(plan, BYTES("name"))->text;
	uint32_t state = planned_state(plan);
	struct step_limits limits;
	uint64_t end_ms;

	if (state == NO_STATE)
		return "the response names no next step: does the URL serve a "
		       "saga as code?";
	if (state != CODE_DONE && !code_is_name(name))
		return "the name of a step or an error must have 1 to 255 bytes";
	if (!planned_limits(plan, &limits))
		return "a step's timeout_ms and max_attempts must be whole numbers, "
		       "of at most a hundred years and 4294967295";
	if ((state == CODE_SLEEP || is_wait(state)) &&
	    planned_end(r, plan, &end_ms))
		return "a sleep or wait must last from 0 to a hundred years";
	for (size_t i = 0; is_wait(state) && i < r->n_tasks; i++)
		if (is_wait(r->tasks[i]->state) &&
		    (r->tasks[i]->answer || r->tasks[i]->st == TASK_SKIPPED) &&
		    bytes_equal(r->tasks[i]->label, name))
			return "the code waits again under a name that has its "
			       "answer already: number the waits";
	return NULL;
}

/* Warns once for each name that does not tell two steps apart. */
static int note_repeat(struct run *r, const struct task *t)
{
	struct bytes kind = bytes_of(code_states[t->state].name);
	size_t n = 0;

	for (size_t i = 0; i < t->id; i++) {
		const struct task *earlier = r->tasks[i];

		n += earlier->input.len == 0 &&
		     bytes_equal(earlier->label, t->label) &&
		     bytes_equal(bytes_of(code_states[earlier->state].name),
				 kind);
	}
	if (n != 1)
		return OK;
	return run_note(
		r, t,
		BYTES("warning: the name repeats without an argument, so a replay in "
		      "another order would take one step for another"));
}

static int enter_action(struct run *r, struct task *t, const struct val *plan)
{
	const struct val *argument = val_find(plan, BYTES("argument"));

	(void)planned_limits(plan, &t->limits);
	return argument ? val_print(argument, r->a, &t->input)
			: note_repeat(r, t);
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
	if (is_entry(t->state))
		t->label = name;
	if (t->state == CODE_FAIL) {
		t->error = name;
		t->message = val_member(plan, BYTES("message"))->text;
	}
	if (t->state == CODE_SLEEP)
		(void)planned_end(r, plan, &t->due_ms);
	if (is_wait(t->state)) {
		(void)planned_end(r, plan, &t->lost_ms);
		/* A wait of 0 ms still takes an early answer. */
		t->lost_ms += t->lost_ms == r->now_ms;
	}
	return is_action(t->state) ? enter_action(r, t, plan) : OK;
}

uint32_t code_route(struct run *r, const struct task *t)
{
	uint32_t next =
		t->st == TASK_DONE && t->own.len > 0 ? r->planned : CODE_RESUME;

	if (t->state == CODE_STEP && next != CODE_DONE)
		pivot_set(r, task_edit(r, t), false);
	return t->state == CODE_FAIL ? NO_STATE : next;
}

bool code_gives_up(const struct task *t)
{
	return t->limits.attempts_max &&
	       t->limits.attempts_used >= t->limits.attempts_max;
}

bool code_attempt_lasts(const struct run *r, const struct task *t, bool unsent)
{
	return task_is_limited(t) && !code_gives_up(t) &&
	       (t->asking || !unsent) && r->frames[0]->mode == FRAME_FORWARD &&
	       !task_is_overdue(r, t);
}

const struct catch *code_catch(struct run *r, struct task *t)
{
	static const struct catch resume = { .next = CODE_RESUME };

	if (!t->refused || !is_entry(t->state))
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

/* ---- operators ---- */

/* The task at which a refusal has left the function past a pivot; NULL if none. */
static const struct task *hung_failure(const struct run *r)
{
	const struct task *t = active_after(r, NULL);

	return t && t->state == CODE_FAIL && t->st == TASK_STUCK ? t : NULL;
}

static const struct task *last_entry(const struct run *r)
{
	for (size_t i = r->n_tasks; i > 0; i--) {
		const struct task *t = r->tasks[i - 1];

		if (is_entry(t->state) && t->st != TASK_DROPPED)
			return t;
	}
	return NULL;
}

/* The journal's last entry, if it is a refusal. The function has run nothing since,
 * so another outcome contradicts no later entry. */
static const struct task *last_refusal(const struct run *r)
{
	const struct task *t = last_entry(r);

	return t && t->lost && t->refused ? t : NULL;
}

/* The call that asks the function for its next step, if that keeps failing. */
static const struct task *failing_resume(const struct run *r)
{
	const struct task *t = active_after(r, NULL);

	return t && t->state == CODE_RESUME &&
			       r->frames[0]->mode == FRAME_FORWARD &&
			       (t->failures > 0 || t->st == TASK_STUCK)
		       ? t
		       : NULL;
}

static bool is_completed_wait(const struct task *t)
{
	return t && is_wait(t->state) &&
	       (t->st == TASK_DONE || t->st == TASK_SKIPPED);
}

/* Lets the step hang in place of the function's failure. */
static void reopen_step(struct run *r, const struct task *step,
			const struct task *failure)
{
	struct task *t = task_edit(r, step);

	task_drop(r, task_edit(r, failure));
	/* Their plans followed from its outcome, and would hide the step's next one. */
	for (size_t i = t->id + 1; i < r->n_tasks; i++)
		task_edit(r, r->tasks[i])->own = (struct bytes){ 0 };
	t->st = TASK_STUCK;
	t->lost = false;
	t->seq = 0;
	list_remove(&t->completed);
	list_append(&r->active, &t->active);
}

bool code_retract_answer(struct run *r, const struct task *t)
{
	const struct task *resume = r->def->code ? failing_resume(r) : NULL;

	/* Any other error, such as an outage, leaves the first answer standing. */
	if (!resume || !bytes_equal(resume->error, BYTES("BadAnswer")) ||
	    t != last_entry(r) || !is_completed_wait(t))
		return false;
	reopen_step(r, t, resume);
	return true;
}

static bool is_exhausted(const struct task *t)
{
	return t->refused && t->limits.attempts_max &&
	       bytes_equal(t->error, BYTES("attempts_exhausted"));
}

void code_renew(struct task *t)
{
	if (!is_exhausted(t))
		return;
	t->limits.round++;
	t->refused = false;
	t->error = t->message = (struct bytes){ 0 };
}

bool code_forward(struct run *r)
{
	const struct task *failure = hung_failure(r), *step = last_refusal(r);

	if (!failure)
		return false;
	if (step) { /* any other refusal is final */
		if (is_exhausted(step))
			reopen_step(r, step, failure);
		return false;
	}
	/* No step can be skipped, but newer code may go on. */
	task_drop(r, task_edit(r, failure));
	frame_edit(r, r->frames[0])->next = CODE_RESUME;
	return true;
}

/* Makes the operator's result that of the function. */
static int end_with_result(struct run *r, struct task *t, struct bytes json)
{
	const struct val *result, *plan = &val_empty;
	struct failure why = { .message = BYTES(
				       "the supplied value is not JSON") };
	int rc = val_parse(r->a, json, &result);

	if (rc == OK)
		rc = val_set(r->a, &plan, BYTES("result"), result);
	if (rc == OK)
		rc = data_print(r, plan, &t->own, &why);
	if (rc == E_INVALID)
		r->no = why.message;
	return rc == OK
		       ? run_note(
				 r, t,
				 BYTES("an operator has ended the run without the rest of its function"))
		       : rc;
}

/* The function fails between two steps. A result can replace only the answer before that. */
static int skip_resume(struct run *r, struct saga_event *e,
		       const struct task *resume)
{
	const struct task *wait = last_entry(r);

	if (e->task != SAGA_NO_TASK && e->task != resume->id &&
	    !(wait && e->task == wait->id))
		return OK;
	if (e->output.len > 0 && is_completed_wait(wait)) {
		e->task = wait->id;
		reopen_step(r, wait, resume);
		return OK;
	}
	r->no = is_completed_wait(wait)
			? BYTES("the saga's function fails after an answer, so no step can be skipped: "
				"supply the right answer as the result, or deploy code that goes on")
			: BYTES("the saga's function fails between its steps, so no step can be skipped: "
				"deploy code that goes on, or compensate");
	return E_STATE;
}

int code_skip(struct run *r, struct saga_event *e)
{
	const struct task *failure = hung_failure(r), *step = last_refusal(r);

	if (failing_resume(r))
		return skip_resume(r, e, failing_resume(r));
	if (!failure)
		return OK;
	if (step) {
		if (e->task == failure->id)
			e->task = step->id;
		if (e->task == step->id || e->task == SAGA_NO_TASK)
			reopen_step(r, step, failure);
		return OK;
	}
	if (e->task == failure->id && e->output.len > 0) {
		struct bytes result = e->output;

		e->output = (struct bytes){ 0 };
		return end_with_result(r, task_edit(r, failure), result);
	}
	r->no = BYTES(
		"the saga's function has failed, and not at its last step, so no step can be skipped: "
		"deploy code that goes on, and resume. To commit the run without the rest of its "
		"function, skip the task \"fail\" by its number, and supply the run's result");
	return E_STATE;
}

/* ---- calls ---- */

static void put_entry(struct buf *out, const struct task *t)
{
	buf_printf(out,
		   "{\"kind\":\"%s\",\"name\":", code_states[t->state].name);
	json_put_text(out, t->label);
	if (t->input.len > 0) {
		buf_put_text(out, ",\"argument\":");
		buf_put(out, t->input);
	}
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

void code_put_journal(const struct run *r, size_t end, struct buf *out)
{
	size_t entries = 0;

	buf_put_char(out, '[');
	for (size_t i = 0; i < end; i++) {
		const struct task *t = r->tasks[i];

		if (!is_entry(t->state) || t->st == TASK_DROPPED)
			continue;
		if (entries++ > 0)
			buf_put_char(out, ',');
		put_entry(out, t);
	}
	buf_put_char(out, ']');
}

int code_body(struct run *r, const struct task *t, struct bytes *out)
{
	const struct task *step = t->of == NONE ? t : r->tasks[t->of];
	const struct val *plan;
	struct buf body;
	int rc = first_plan(r, &plan);

	if (rc != OK)
		return rc;
	buf_init(&body, &r->a->as_mem);
	buf_put_text(&body, "{\"saga\":");
	json_put_text(&body, r->def->name);
	buf_put_text(&body, ",\"input\":");
	val_write(r->frames[0]->data, &body);
	buf_put_text(&body, ",\"journal\":");
	code_put_journal(r, step->id, &body);
	buf_put_text(&body, ",\"version\":");
	val_write(val_member(plan, BYTES("version")), &body);
	if (r->def->strict)
		buf_put_text(&body, ",\"strict\":true");
	if (step->limits.round)
		buf_printf(&body, ",\"round\":%u",
			   (unsigned)step->limits.round);
	if (code_gives_up(t)) {
		buf_put_text(&body, ",\"give_up\":");
		json_put_text(&body, t->message);
	} else if (task_is_limited(t) && t->asking) {
		buf_put_text(&body, ",\"poll\":true");
	}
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

	if (t->state == CODE_STEP && is_entry(planned_state(plan)))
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

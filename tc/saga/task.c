#include "tc/saga/run.h"

/* ---- calling ---- */

static int child_data(struct run *r, const struct val *input,
		      const struct val **out)
{
	const struct val *key, *data = &val_empty;

	for (size_t i = 0; i < input->n; i++)
		if (input->items[i]->type == JSON_OBJECT) {
			data = input->items[i];
			break;
		}
	*out = data;
	key = val_find(r->frames[0]->data, BYTES("businessKey"));
	if (!key || val_find(data, BYTES("businessKey")))
		return OK;
	return val_set(r->a, out, BYTES("businessKey"), key);
}

static int input_of(struct run *r, struct task *t, struct failure *why)
{
	const struct frame *f = r->frames[t->frame];
	const struct state *s = task_def(r, t);
	const struct val *input;
	struct expr_scope scope;
	int rc = data_scope(r, f, t, &scope);

	if (rc != OK)
		return rc;
	t->seen = 0;
	if (f->def->graph && !s->input && scope.root == f->data) {
		/* A step without input gets all there is. */
		t->input = (struct bytes){ 0 };
		if (t->frame != 0 || f->up_state != DATA_ONLY_GROWS)
			return data_text(r, f, 0, &t->input);
		t->seen = (uint32_t)f->size - 1;
		return OK;
	}
	input = scope.root;
	if (s->input) {
		rc = data_form(r, t, s->input, &scope, &input, why);
	} else if (!f->def->graph) {
		input = val_array(r->a, 0);
		rc = input ? OK : E_NOMEM;
	}
	if (rc == OK && s->type == STATE_SUB)
		rc = child_data(r, input, &input);
	return rc == OK ? data_print(r, input, &t->input, why) : rc;
}

/* All data, but where a later step wrote over what the action was given, that.
 * Members are only added behind and replaced in their place. */
static int input_of_all(struct run *r, const struct frame *f,
			const struct task *of, struct bytes *out)
{
	const struct val *given, *root;
	struct val all = { .type = JSON_OBJECT,
			   .n = f->data->n,
			   .keys = f->data->keys };
	int rc = val_parse(r->a, of->input, &given);

	if (rc != OK)
		return rc == E_NOMEM ? rc : E_CORRUPT;
	all.items = arena_array(r->a, all.n ? all.n : 1, sizeof *all.items);
	if (!all.items)
		return E_NOMEM;
	for (size_t i = 0; i < all.n; i++) {
		bool same = i < given->n &&
			    bytes_equal(given->keys[i], all.keys[i]);

		all.items[i] = same ? given->items[i] : f->data->items[i];
	}
	root = &all;
	rc = own_overlay(r, of, &root);
	return rc == OK ? val_print(root, r->a, out) : rc;
}

/* In a graph a compensation without an input of its own gets what its action
 * got. An operator may have skipped an action that had none. */
static int undoing_input(struct run *r, struct task *t, struct failure *why)
{
	const struct frame *f = r->frames[t->frame];
	const struct task *of = r->tasks[t->of];

	if (!f->def->graph || task_def(r, t)->input || of->input.len == 0)
		return input_of(r, t, why);
	if (!task_def(r, of)->input)
		return input_of_all(r, f, of, &t->input);
	t->input = of->input;
	return OK;
}

/* A sleep is a task in TASK_WAIT whose .due_ms, which is stored, is its end. */
static int sleep_prepare(struct run *r, struct task *t, struct failure *why)
{
	const struct sleep *sleep = &task_def(r, t)->sleep;
	struct expr_scope scope = { .root = r->frames[t->frame]->data };
	const struct val *value;
	const char *wrong;
	int rc = data_form(r, t, sleep->value, &scope, &value, why);

	if (rc != OK)
		return rc;
	wrong = sleep_end(sleep, value, r->now_ms, &t->due_ms);
	if (!wrong)
		return OK;
	*why = (struct failure){ BYTES("expression"), bytes_of(wrong) };
	return E_INVALID;
}

static int prepare(struct run *r, struct task *t, struct failure *why)
{
	int rc;

	if (r->def->code)
		return OK;
	if (t->of != NONE)
		return undoing_input(r, t, why);
	if (task_def(r, t)->type == STATE_SLEEP)
		return sleep_prepare(r, t, why);
	rc = own_keep_inputs(r, t, why);
	return rc == OK ? input_of(r, t, why) : rc;
}

int task_prepare(struct run *r, struct task *t)
{
	struct failure why;
	int rc = prepare(r, t, &why);

	if (rc != E_INVALID)
		return rc;
	t->error = why.error;
	t->message = why.message;
	t->refused = true; /* nothing was called */
	if (t->of != NONE) {
		t->st = TASK_STUCK;
		return OK;
	}
	return task_give_up(r, t, TASK_FAILED);
}

int task_add_call(struct run *r, const struct task *t, uint64_t timeout_ms)
{
	const struct state *s = task_def(r, t);
	struct bytes input = t->input;
	struct saga_call *more;
	int rc = t->seen ? data_text(r, r->frames[t->frame], t->seen, &input)
			 : OK;

	if (r->def->code)
		rc = code_body(r, t, &input);
	if (rc != OK)
		return rc;
	if (r->n_calls == r->cap_calls) {
		more = arena_array(r->a, 2 * r->n_calls + 8, sizeof *more);
		if (!more)
			return E_NOMEM;
		if (r->n_calls > 0)
			memcpy(more, r->calls, r->n_calls * sizeof *more);
		r->calls = more;
		r->cap_calls = 2 * r->n_calls + 8;
	}
	r->calls[r->n_calls++] = (struct saga_call){
		.task = t->id,
		.attempt = t->attempt,
		.compensation = t->of != NONE,
		.of = t->of,
		.step = task_name(r, t),
		.service = s->service,
		.method = s->method,
		.http = s->http,
		.input = input,
		.timeout_ms = timeout_ms,
	};
	return OK;
}

bool task_has_part(const struct run *r, const struct task *t)
{
	return t->child != NONE && r->frames[t->child]->mode == FRAME_ENDED &&
	       r->frames[t->child]->result == SAGA_SUCCEEDED;
}

static int call(struct run *r, struct task *t)
{
	const struct state *s = task_def(r, t);
	uint64_t own_ms = r->def->code && !code_gives_up(t)
				  ? t->limits.timeout_ms
				  : s->timeout_ms;
	uint64_t timeout = own_ms ? own_ms : r->limits->timeout_ms;

	t->unsent = false;
	if (task_has_part(r, t)) /* another run would do all of it again */
		return task_done(r, t, r->frames[t->child]->data);
	if (s->type == STATE_SUB)
		return frame_new(r, t);
	if (!t->asking)
		t->lost_ms = own_ms ? r->now_ms + own_ms : 0;
	t->st = TASK_CALL;
	t->due_ms = timeout ? r->now_ms + timeout : 0;
	return task_add_call(r, t, timeout);
}

int task_call(struct run *r, struct task *t)
{
	bool allowed;
	int rc = pivot_admit(r, t, &allowed);

	if (rc != OK || !allowed)
		return rc;
	r->moved = true;
	if (task_sleeps(r, t)) {
		task_settle(r, t, TASK_DONE);
		task_route(r, t);
		return OK;
	}
	if (task_waits(r, t))
		return wait_call(r, t, false);
	t->attempt++;
	return call(r, t);
}

int task_call_again(struct run *r, struct task *t, bool left)
{
	int rc = pivot_pass(r, t); /* an earlier release may have called it */

	if (rc != OK)
		return rc;
	r->moved = true;
	if (task_waits(r, t)) {
		t->acted |= left;
		return wait_call(r, t, true);
	}
	t->doubt |= left;
	return call(r, t);
}

/* ---- settling ---- */

void task_settle(struct run *r, struct task *t, enum task_state st)
{
	const struct frame *f = r->frames[t->frame];

	REQUIRE(task_active(t));
	r->moved = true;
	t->st = st;
	t->asking = false;
	t->polls = 0;
	t->due_ms = 0;
	t->seq = ++r->seq;
	t->seen = 0;
	t->settled_ = r->settled;
	r->settled = t;
	compensate_note(r, t);
	if (t->loop != NONE && t->of == NONE)
		loop_settled(r->tasks[t->loop], t);
	if (f->progress && t->of == NONE)
		graph_settled(f, t);
	if (t->frame == 0 && t->of == NONE && task_def(r, t)->graph_step &&
	    !task_def(r, t)->input && r->frames[0]->up_state == DATA_ONLY_GROWS)
		t->input = (struct bytes){ 0 };
}

void task_drop(struct run *r, struct task *t)
{
	t->st = TASK_DROPPED;
	t->settled_ = r->settled;
	r->settled = t;
}

void task_hang(struct task *t, struct failure why)
{
	t->st = TASK_STUCK;
	t->refused = true;
	t->error = why.error;
	t->message = why.message;
}

void task_route(struct run *r, const struct task *t)
{
	const struct state *s = task_def(r, t);
	struct frame *f;

	if (r->frames[t->frame]->mode != FRAME_FORWARD || t->loop != NONE ||
	    s->async || r->frames[t->frame]->def->graph)
		return;
	f = frame_edit(r, r->frames[t->frame]);
	f->next = r->def->code ? code_route(r, t) : s->next;
	if (f->next == NO_STATE)
		f->end = AT_LAST_STATE;
}

static int judge(struct run *r, const struct task *t,
		 const struct expr_scope *scope, enum task_state otherwise,
		 enum task_state *out, struct failure *why)
{
	static const enum task_state of[] = { TASK_DONE, TASK_FAILED,
					      TASK_UNKNOWN };
	const struct state *s = task_def(r, t);

	*out = otherwise;
	for (size_t i = 0; i < s->n_rules; i++) {
		bool fits;
		/* A refusal has no output, so all of that is absent. */
		int rc = data_test(r, scope->exception.len ? NULL : t,
				   s->rules[i].when, scope, &fits, why);

		if (rc != OK)
			return rc;
		if (fits) {
			*out = of[s->rules[i].outcome];
			return OK;
		}
	}
	return OK;
}

int task_values(struct run *r, const struct task *t, const struct state *s,
		const struct val *output, const struct val **out,
		struct failure *why)
{
	struct expr_scope scope = { .root = output };

	*out = &val_empty;
	if (s->graph_step)
		return val_set(r->a, out, s->name, output);
	return s->output ? data_form(r, t, s->output, &scope, out, why) : OK;
}

int task_keep(struct run *r, struct task *t, const struct val *output,
	      struct failure *why)
{
	const struct frame *f = r->frames[t->frame];
	const struct val *values;
	int rc;

	if (r->def->code)
		return code_keep_result(r, t, output, why);
	rc = task_values(r, t, task_def(r, t), output, &values, why);
	if (rc == OK)
		rc = own_keep_outputs(r, t, output, values, why);
	if (rc != OK)
		return rc;
	if (t->loop != NONE)
		return data_print(r, values, &t->output, why);
	return data_assign(r, f, values, why);
}

/* What the output says about the outcome, and what is kept of it. */
static int take_output(struct run *r, struct task *t, const struct val *output,
		       enum task_state *st, struct failure *why)
{
	struct expr_scope scope = { .root = output };
	const struct state *s = task_def(r, t);
	int rc = judge(r, t, &scope, s->n_rules ? TASK_UNKNOWN : TASK_DONE, st,
		       why);

	if (r->def->code && !task_waits(r, t))
		return code_keep_response(r, t, output, why);
	return rc == OK ? task_keep(r, t, output, why) : rc;
}

/* A compensation has answered; its Status may say that it did nothing. */
static int undone(struct run *r, struct task *t, const struct val *output)
{
	struct expr_scope scope = { .root = output };
	const struct state *s = task_def(r, t);
	struct failure why = { BYTES("status"),
			       BYTES("by its Status it is not undone") };
	enum task_state st = TASK_DONE;
	int rc = OK;

	if (s->type == STATE_SERVICE && s->n_rules > 0)
		rc = judge(r, t, &scope, TASK_UNKNOWN, &st, &why);
	if (rc != OK && rc != E_INVALID)
		return rc;
	if (rc == E_INVALID || st != TASK_DONE)
		return task_failed(
			r, t, st == TASK_FAILED ? HOW_REFUSED : HOW_UNKNOWN,
			why);
	compensate_done(r, t, TASK_DONE);
	return OK;
}

/* Its Status would fail the machine at its end, which a pivot forbids. */
static int hang_by_status(struct run *r, struct task *t, enum task_state st)
{
	struct failure why;
	int rc = status_failure(r, t, &why);

	if (rc != OK)
		return rc;
	task_hang(t, why);
	t->asking = false;
	t->doubt |= st == TASK_UNKNOWN;
	return OK;
}

int task_done(struct run *r, struct task *t, const struct val *output)
{
	struct failure why = { 0 };
	enum task_state st;
	int rc;

	if (t->of != NONE)
		return undone(r, t, output);
	rc = take_output(r, t, output, &st, &why);
	if (rc == E_INVALID) { /* it is done, and must be undone */
		t->error = why.error;
		t->message = why.message;
		t->refused = false;
		t->doubt = true; /* whatever a next attempt meets with */
		return task_give_up(r, t, TASK_UNKNOWN);
	}
	if (rc == OK && st == TASK_FAILED && t->doubt)
		st = TASK_UNKNOWN; /* an earlier attempt may have done it */
	if (rc == OK && st == TASK_FAILED)
		pivot_set(r, t, false);
	else if (rc == OK)
		rc = pivot_pass(r, t);
	if (rc != OK)
		return rc;
	if (st != TASK_DONE && r->frames[t->frame]->pivots > 0)
		return hang_by_status(r, t, st);
	t->error = t->message = (struct bytes){ 0 };
	task_settle(r, t, st);
	task_route(r, t);
	return OK;
}

/* ---- failing ---- */

static bool errors_fit(const struct errors *e, struct bytes error)
{
	for (size_t i = 0; i < e->n; i++)
		if (expr_names_error(e->names[i], error))
			return true;
	return false;
}

static const struct saga_policy *policy_of(const struct run *r,
					   const struct task *t)
{
	const struct state *s = task_def(r, t);

	for (size_t i = 0; i < s->n_retries; i++) {
		const struct retry *rule = &s->retries[i];

		if (errors_fit(&rule->errors, t->error) ||
		    (rule->errors.n == 0 && !t->refused))
			return rule->never ? NULL : &rule->policy;
	}
	/* Code outlasts an outage or a bad release; an unusable response recurs. */
	if (r->def->code && !t->refused &&
	    !bytes_equal(t->error, BYTES("output")))
		return bytes_equal(t->error, BYTES("limit"))
			       ? NULL
			       : &r->limits->recovery;
	if (!s->has_retry && !t->refused)
		return &r->limits->unknown;
	return NULL;
}

static uint64_t back_off(const struct saga_policy *p, uint32_t failures)
{
	uint64_t wait = p->interval_ms;

	for (uint32_t i = 1; i < failures && wait < p->ceiling_ms; i++)
		wait = wait / 1000 * p->rate_permille +
		       wait % 1000 * p->rate_permille / 1000;
	return wait < p->ceiling_ms ? wait : p->ceiling_ms;
}

uint64_t task_pause(const struct run *r, const struct task *t)
{
	const struct saga_policy *p = policy_of(r, t);

	return back_off(p ? p : &r->limits->unknown, t->failures);
}

static bool retry(struct run *r, struct task *t, const struct saga_policy *p,
		  uint32_t before)
{
	if (!p || (p->attempts > 0 && t->failures - before >= p->attempts))
		return false;
	t->failures++;
	t->st = TASK_WAIT;
	t->due_ms = r->now_ms + back_off(p, t->failures - before);
	return true;
}

/* ---- in progress ---- */

bool task_is_overdue(const struct run *r, const struct task *t)
{
	return t->lost_ms && t->lost_ms <= r->now_ms;
}

static struct saga_policy polling_of(const struct run *r, const struct task *t)
{
	const struct state *s = task_def(r, t);
	uint64_t first = r->limits->ask_again_ms;

	if (s->poll)
		return *s->poll;
	return (struct saga_policy){ .interval_ms = first,
				     .rate_permille = POLL_RATE_PERMILLE,
				     .ceiling_ms = first > POLL_CEILING_MS
							   ? first
							   : POLL_CEILING_MS };
}

uint64_t task_rest(const struct run *r, const struct task *t)
{
	const struct saga_policy poll = polling_of(r, t);

	if (!t->asking)
		return task_pause(r, t);
	return task_waits(r, t) ? task_def(r, t)->wait_ms
				: back_off(&poll, t->polls);
}

int task_busy(struct run *r, struct task *t)
{
	struct saga_policy poll = polling_of(r, t);

	if (t->of == NONE && !run_deadline(r) && r->deadline_ms &&
	    t->lost_ms == r->deadline_ms) { /* a pivot was passed since */
		uint64_t timeout_ms = task_def(r, t)->timeout_ms;

		t->lost_ms = timeout_ms ? r->now_ms + timeout_ms : 0;
	}
	if (t->of == NONE && run_deadline(r) &&
	    (!t->lost_ms || r->deadline_ms < t->lost_ms))
		t->lost_ms = r->deadline_ms;
	if (task_is_overdue(r, t))
		return task_failed(
			r, t, HOW_OVERDUE,
			(struct failure){ BYTES("timeout"),
					  BYTES("in progress for too long") });
	r->moved = true;
	t->asking = true;
	t->st = TASK_WAIT;
	t->due_ms = r->now_ms + back_off(&poll, ++t->polls);
	if (t->lost_ms && t->lost_ms < t->due_ms)
		t->due_ms = t->lost_ms; /* the last time */
	return OK;
}

/* Compensations, and forward recovery: on and on, or until somebody looks. */
static void recover(struct run *r, struct task *t)
{
	const struct saga_policy *p = policy_of(r, t);
	uint32_t before = t->of == NONE && p ? p->attempts : 0;

	if (before > t->failures)
		before = t->failures;
	if (!retry(r, t, &r->limits->recovery, before))
		t->st = TASK_STUCK;
}

const struct catch *state_catch(const struct state *s, struct bytes error)
{
	for (size_t i = 0; i < s->n_catches; i++)
		if (errors_fit(&s->catches[i].errors, error))
			return &s->catches[i];
	return NULL;
}

static int remember(struct run *r, const struct frame *f, const struct task *t)
{
	const struct val *name = val_text(r->a, t->error);
	const struct val *message = val_text(r->a, t->message);
	const struct val *e = &val_null, *values = &val_null;
	struct failure why;
	int rc = name && message ? OK : E_NOMEM;

	if (rc == OK)
		rc = val_set(r->a, &e, BYTES("name"), name);
	if (rc == OK)
		rc = val_set(r->a, &e, BYTES("message"), message);
	if (rc == OK)
		rc = val_set(r->a, &values, BYTES("exception"), e);
	if (rc == OK)
		rc = data_assign(r, f, values, &why);
	return rc == E_INVALID ? OK : rc; /* too full to remember */
}

int task_give_up(struct run *r, struct task *t, enum task_state st)
{
	struct frame *f = frame_edit(r, r->frames[t->frame]);
	const struct catch *c = r->def->code
					? code_catch(r, t)
					: state_catch(task_def(r, t), t->error);
	bool element = t->loop != NONE;

	/* No Catch leads around a pivot that may have run. */
	if (t->pivot || (t->child != NONE && r->frames[t->child]->pivots > 0))
		c = NULL;
	if (!c && f->pivots > 0 && !f->def->forward) {
		t->st = TASK_STUCK;
		return OK;
	}
	if (f->mode == FRAME_FORWARD && f->def->forward && !c) {
		/* An expression fails again; only a call may get better. */
		if (bytes_equal(t->error, BYTES("expression")) ||
		    bytes_equal(t->error, BYTES("limit")) || task_waits(r, t))
			t->st = TASK_STUCK;
		else
			recover(r, t);
		return OK;
	}
	t->lost = true;
	task_settle(r, t, st);
	if (element || f->mode != FRAME_FORWARD)
		return OK;
	if (!c) {
		frame_fail(r, f, (struct failure){ t->error, t->message });
		return OK;
	}
	f->next = c->next;
	f->end = GOES_ON;
	return r->def->code ? OK : remember(r, f, t);
}

/* Unknown stays unknown: no Status can make a timeout a "not done", and neither
 * can a refusal that comes after it ("no money left": taken by whom?). And what
 * never left is not done, whatever a Status says of errors. */
static int outcome_of(struct run *r, const struct task *t, enum task_state *st)
{
	struct expr_scope scope = { .root = &val_null, .exception = t->error };
	struct failure why;
	int rc;

	*st = t->unsent && !t->doubt ? TASK_FAILED : TASK_UNKNOWN;
	if (!t->refused)
		return OK;
	rc = judge(r, t, &scope, TASK_FAILED, st, &why);
	if (rc == E_INVALID || (*st == TASK_FAILED && t->doubt))
		*st = TASK_UNKNOWN;
	return rc == E_INVALID ? OK : rc;
}

/* What was in progress may be done, if the next attempt finds nobody there. */
static void note_failure(struct task *t, enum how how, struct failure why)
{
	t->refused = how == HOW_REFUSED;
	t->unsent = how == HOW_UNSENT;
	t->doubt |= how == HOW_UNKNOWN || how == HOW_OVERDUE ||
		    how == HOW_UNSTARTED || (how == HOW_UNSENT && t->asking);
	t->asking = false;
	t->polls = 0;
	t->error = why.error;
	t->message = why.message;
}

int task_unheard(struct run *r, struct task *t, enum how how,
		 struct failure why)
{
	int rc;

	if (!code_attempt_lasts(r, t, how == HOW_UNSENT))
		return task_failed(r, t, how, why);
	if (why.error.len == 0)
		why.error = BYTES("unknown");
	rc = data_copy(r, why, &why);
	if (rc != OK)
		return rc;
	t->error = why.error;
	t->message = why.message;
	t->doubt = true;
	t->failures++;
	return task_busy(r, t);
}

int task_failed(struct run *r, struct task *t, enum how how, struct failure why)
{
	const bool gave_up = code_gives_up(t);
	/* A poll that fails ends an attempt which an earlier call has begun. */
	const bool attempted =
		t->asking || (how != HOW_UNSENT && how != HOW_UNSTARTED);
	struct failure kept;
	enum task_state st;
	int rc;

	if (why.error.len == 0)
		why.error = how == HOW_REFUSED ? BYTES("refused")
					       : BYTES("unknown");
	rc = data_copy(r, why, &kept);
	if (rc != OK)
		return rc;
	r->moved = true;
	note_failure(t, how, kept);
	if (t->of != NONE) {
		recover(r, t);
		return OK;
	}
	if (task_did_nothing(t) && !task_waits(r, t))
		pivot_set(r, t, false);
	if (task_is_limited(t) && attempted && !t->refused)
		t->limits.attempts_used++;
	if (r->frames[t->frame]->mode == FRAME_FORWARD &&
	    (how != HOW_OVERDUE || t->limits.timeout_ms) &&
	    (!task_waits(r, t) || wait_may_call(r, t)) &&
	    retry(r, t, policy_of(r, t), 0)) {
		if (task_waits(r, t) && t->due_ms > t->lost_ms)
			t->due_ms = t->lost_ms;
		/* The call that gives up needs no backoff, unless it has failed too. */
		if (code_gives_up(t) && !gave_up)
			t->due_ms = r->now_ms;
		return OK;
	}
	rc = outcome_of(r, t, &st);
	if (rc == OK && st != TASK_FAILED)
		rc = pivot_pass(r, t);
	if (rc != OK || st != TASK_DONE)
		return rc == OK ? task_give_up(r, t, st) : rc;
	task_settle(r, t, st);
	task_route(r, t);
	return OK;
}

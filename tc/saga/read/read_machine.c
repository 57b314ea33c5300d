#include "tc/saga/def.h"

/*
 * Seata's saga state language. Keys that only steer Seata's own persistence
 * and its Java types are known and have no effect here: a run is always
 * persistent, and JSON carries its types.
 */

static const char *const machine_keys[] = { "Name",
					    "Comment",
					    "Version",
					    "StartState",
					    "States",
					    "RecoverStrategy",
					    "IsPersist",
					    "IsRetryPersistModeUpdate",
					    "IsCompensatePersistModeUpdate",
					    "Type",
					    "DeadlineSeconds",
					    "Strict",
					    "strict",
					    "Persist",
					    "RetryPersistModeUpdate",
					    "CompensatePersistModeUpdate",
					    NULL };
/* What a designer writes for itself, in a machine or a state. */
static const char *const drawn_keys[] = { "style", "edge", "catch", "Name",
					  "IsForCompensation" };
static const char *const service_keys[] = { "Type",
					    "Comment",
					    "ServiceName",
					    "ServiceMethod",
					    "ServiceType",
					    "ParameterTypes",
					    "Input",
					    "Output",
					    "Status",
					    "Retry",
					    "Catch",
					    "Next",
					    "CompensateState",
					    "IsForUpdate",
					    "IsPersist",
					    "IsAsync",
					    "IsRetryPersistModeUpdate",
					    "IsCompensatePersistModeUpdate",
					    "Loop",
					    "TimeoutSeconds",
					    "WaitForAnswerSeconds",
					    "Poll",
					    "Http",
					    "PointOfNoReturn",
					    NULL };
static const char *const choice_keys[] = { "Type", "Comment", "Choices",
					   "Default", NULL };
static const char *const script_keys[] = {
	"Type",  "Comment", "ScriptType", "ScriptContent", "Input", "Output",
	"Catch", "Next",    NULL
};
static const char *const sub_keys[] = { "Type",
					"Comment",
					"StateMachineName",
					"Input",
					"Output",
					"Status",
					"Retry",
					"Catch",
					"Next",
					"CompensateState",
					"IsForUpdate",
					"IsPersist",
					"IsRetryPersistModeUpdate",
					"IsCompensatePersistModeUpdate",
					"Loop",
					NULL };
static const char *const plain_keys[] = { "Type", "Comment", "Input", "Next",
					  NULL };
static const char *const wait_keys[] = { "Type",      "Comment", "Seconds",
					 "Timestamp", "Next",    NULL };
static const char *const end_keys[] = { "Type", "Comment", NULL };
static const char *const fail_keys[] = { "Type", "Comment", "ErrorCode",
					 "Message", NULL };

static const struct {
	const char *name;
	enum state_type type;
	const char *const *keys;
} types[] = {
	{ "ServiceTask", STATE_SERVICE, service_keys },
	{ "Choice", STATE_CHOICE, choice_keys },
	{ "ScriptTask", STATE_SCRIPT, script_keys },
	{ "SubStateMachine", STATE_SUB, sub_keys },
	{ "CompensateSubMachine", STATE_COMPENSATE_SUB, plain_keys },
	{ "CompensationTrigger", STATE_TRIGGER, plain_keys },
	{ "Succeed", STATE_SUCCEED, end_keys },
	{ "Fail", STATE_FAIL, fail_keys },
	{ "Wait", STATE_SLEEP, wait_keys },
};

static bool is_drawn(struct bytes key, size_t n)
{
	for (size_t i = 0; i < n; i++)
		if (bytes_equal(key, bytes_of(drawn_keys[i])))
			return true;
	return false;
}

/* The same without the first n of drawn_keys. */
static const struct val *undrawn(struct reading *r, const struct val *v,
				 size_t n)
{
	struct val *out;
	size_t kept = 0;

	while (kept < v->n && v->type == JSON_OBJECT &&
	       !is_drawn(v->keys[kept], n))
		kept++;
	if (v->type != JSON_OBJECT || kept == v->n)
		return v;
	out = reading_array(r, 1, sizeof *out);
	if (!out)
		return v;
	*out = *v;
	out->items = reading_array(r, v->n, sizeof *out->items);
	out->keys = reading_array(r, v->n, sizeof *out->keys);
	out->n = 0;
	for (size_t i = 0; r->rc == OK && i < v->n; i++) {
		if (is_drawn(v->keys[i], n))
			continue;
		out->items[out->n] = v->items[i];
		out->keys[out->n++] = v->keys[i];
	}
	return out;
}

/* ---- parts of a state ---- */

static void read_errors(struct reading *r, const struct path *at,
			const struct val *v, bool must, struct errors *out)
{
	const struct val *list =
		read_member(r, at, v, "Exceptions", JSON_ARRAY, must);
	struct path up = { at, BYTES("Exceptions"), 0 };
	struct bytes *names;

	if (!list)
		return;
	names = reading_array(r, list->n, sizeof *names);
	if (list->n == 0)
		reading_fail(r, &up, "this must not be empty");
	for (size_t i = 0; r->rc == OK && i < list->n; i++) {
		struct path here = { &up, { 0 }, i };

		if (list->items[i]->type != JSON_TEXT)
			reading_fail(r, &here, "this must be a text");
		names[i] = list->items[i]->text;
	}
	*out = (struct errors){ names, list->n };
}

static void read_retries(struct reading *r, const struct path *at,
			 const struct val *v, struct state *s)
{
	static const char *const keys[] = {
		"Exceptions",  "IntervalSeconds",    "BackoffRate",
		"MaxAttempts", "MaxIntervalSeconds", "Comment",
		NULL
	};
	const struct val *list =
		read_member(r, at, v, "Retry", JSON_ARRAY, false);
	struct path up = { at, BYTES("Retry"), 0 };
	struct retry *retries;

	s->has_retry = list != NULL;
	if (!list)
		return;
	retries = reading_array(r, list->n, sizeof *retries);
	for (size_t i = 0; r->rc == OK && i < list->n; i++) {
		const struct val *item = list->items[i];
		struct path here = { &up, { 0 }, i };
		struct saga_policy *p = &retries[i].policy;

		if (!read_keys(r, &here, item, keys))
			return;
		read_errors(r, &here, item, false, &retries[i].errors);
		p->interval_ms = read_number(r, &here, item, "IntervalSeconds",
					     1000, 1000);
		p->rate_permille = (uint32_t)read_number(
			r, &here, item, "BackoffRate", 1000, 1000);
		p->ceiling_ms = read_number(
			r, &here, item, "MaxIntervalSeconds", 1000, 3600000);
		p->attempts = (uint32_t)read_number(r, &here, item,
						    "MaxAttempts", 1, 5);
		if (p->rate_permille < 1000)
			reading_fail(r, &here, "BackoffRate is at least 1");
		retries[i].never =
			p->attempts == 0 && r->edition != SAGA_EDITION_1;
	}
	s->retries = retries;
	s->n_retries = list->n;
}

static void read_poll(struct reading *r, const struct path *at,
		      const struct val *v, struct state *s)
{
	static const char *const keys[] = { "IntervalSeconds", "BackoffRate",
					    "MaxIntervalSeconds", "Comment",
					    NULL };
	const struct val *p = read_member(r, at, v, "Poll", JSON_OBJECT, false);
	struct path here = { at, BYTES("Poll"), 0 };
	struct saga_policy *poll;

	if (!p || !read_keys(r, &here, p, keys))
		return;
	poll = reading_array(r, 1, sizeof *poll);
	if (!poll)
		return;
	poll->interval_ms =
		read_number(r, &here, p, "IntervalSeconds", 1000, 1000);
	poll->rate_permille = (uint32_t)read_number(r, &here, p, "BackoffRate",
						    1000, POLL_RATE_PERMILLE);
	poll->ceiling_ms = read_number(r, &here, p, "MaxIntervalSeconds", 1000,
				       POLL_CEILING_MS);
	if (poll->interval_ms == 0 || poll->rate_permille < 1000)
		reading_fail(r, &here,
			     "IntervalSeconds is at least 0.001, and "
			     "BackoffRate at least 1");
	s->poll = poll;
}

static void read_catches(struct reading *r, const struct path *at,
			 const struct val *v, struct state *s)
{
	static const char *const keys[] = { "Exceptions", "Next", "Comment",
					    NULL };
	const struct val *list =
		read_member(r, at, v, "Catch", JSON_ARRAY, false);
	struct path up = { at, BYTES("Catch"), 0 };
	struct catch *catches;

	if (!list)
		return;
	catches = reading_array(r, list->n, sizeof *catches);
	for (size_t i = 0; r->rc == OK && i < list->n; i++) {
		struct path here = { &up, { 0 }, i };

		if (!read_keys(r, &here, list->items[i], keys))
			return;
		read_errors(r, &here, list->items[i], true, &catches[i].errors);
		catches[i].next =
			read_state(r, &here, list->items[i], "Next", true);
	}
	s->catches = catches;
	s->n_catches = list->n;
	if (s->async && s->n_catches > 0)
		reading_fail(r, &up,
			     "an asynchronous state cannot catch: the "
			     "machine has gone on by then");
}

static void read_rules(struct reading *r, const struct path *at,
		       const struct val *v, struct state *s)
{
	const struct val *list =
		read_member(r, at, v, "Status", JSON_OBJECT, false);
	struct path up = { at, BYTES("Status"), 0 };
	struct status_rule *rules;

	if (!list)
		return;
	rules = reading_array(r, list->n, sizeof *rules);
	for (size_t i = 0; r->rc == OK && i < list->n; i++) {
		struct path here = { &up, list->keys[i], 0 };
		struct bytes to = list->items[i]->text;

		if (bytes_equal(to, BYTES("SU")))
			rules[i].outcome = OUTCOME_DONE;
		else if (bytes_equal(to, BYTES("FA")))
			rules[i].outcome = OUTCOME_FAILED;
		else if (bytes_equal(to, BYTES("UN")))
			rules[i].outcome = OUTCOME_UNKNOWN;
		else
			reading_fail(r, &here, "this must be SU, FA or UN");
		rules[i].when = read_expr(r, &here, list->keys[i]);
	}
	s->rules = rules;
	s->n_rules = list->n;
}

static void read_choices(struct reading *r, const struct path *at,
			 const struct val *v, struct state *s)
{
	static const char *const keys[] = { "Expression", "Next", "Comment",
					    NULL };
	const struct val *list =
		read_member(r, at, v, "Choices", JSON_ARRAY, true);
	struct path up = { at, BYTES("Choices"), 0 };
	struct choice *choices;

	if (!list)
		return;
	choices = reading_array(r, list->n, sizeof *choices);
	for (size_t i = 0; r->rc == OK && i < list->n; i++) {
		struct path here = { &up, { 0 }, i };

		if (!read_keys(r, &here, list->items[i], keys))
			return;
		choices[i].when = read_condition(r, &here, list->items[i],
						 "Expression", true);
		choices[i].next =
			read_state(r, &here, list->items[i], "Next", true);
	}
	s->choices = choices;
	s->n_choices = list->n;
	s->next = read_state(r, at, v, "Default", false);
}

static void read_loop(struct reading *r, const struct path *at,
		      const struct val *v, struct state *s)
{
	static const char *const keys[] = { "Parallel",
					    "Collection",
					    "ElementVariableName",
					    "ElementIndexName",
					    "CompletionCondition",
					    NULL };
	const struct val *l = read_member(r, at, v, "Loop", JSON_OBJECT, false);
	struct path here = { at, BYTES("Loop"), 0 };
	struct loop *loop;

	if (!l || !read_keys(r, &here, l, keys))
		return;
	loop = reading_array(r, 1, sizeof *loop);
	if (!loop)
		return;
	loop->parallel = (uint32_t)read_number(r, &here, l, "Parallel", 1, 1);
	if (loop->parallel == 0)
		reading_fail(r, &here, "Parallel is at least 1");
	loop->collection = read_condition(r, &here, l, "Collection", true);
	loop->element = read_name(r, &here, l, "ElementVariableName", false);
	loop->index = read_name(r, &here, l, "ElementIndexName", false);
	loop->until = read_condition(r, &here, l, "CompletionCondition", false);
	s->loop = loop;
	if (s->async)
		reading_fail(r, &here, "an asynchronous state cannot loop");
}

/* "return a + b;": what it returns. */
static struct bytes returned(struct bytes script)
{
	static const char word[] = "return ";
	const size_t n = sizeof word - 1;

	while (script.len > 0 &&
	       strchr("; \n\r\t", script.data[script.len - 1]))
		script.len--;
	if (script.len > n && memcmp(script.data, word, n) == 0)
		return (struct bytes){ script.data + n, script.len - n };
	return script;
}

static void read_script(struct reading *r, const struct path *at,
			const struct val *v, struct state *s)
{
	struct path here = { at, BYTES("ScriptType"), 0 };
	struct bytes type = read_name(r, at, v, "ScriptType", false);
	const struct val *text =
		read_member(r, at, v, "ScriptContent", JSON_TEXT, true);
	bool groovy = bytes_equal(type, BYTES("groovy"));

	if (type.len > 0 && !groovy && !bytes_equal(type, BYTES("treaty")))
		reading_fail(
			r, &here,
			"scripts are expressions ('treaty', or 'groovy' if it is no more than one)");
	here.key = BYTES("ScriptContent");
	if (text)
		s->script = read_expr(
			r, &here, groovy ? returned(text->text) : text->text);
}

static bool contains(const struct saga_def *def, struct bytes name)
{
	if (bytes_equal(def->name, name))
		return true;
	for (size_t i = 0; i < def->n_states; i++)
		if (def->states[i].sub && contains(def->states[i].sub, name))
			return true;
	return false;
}

static void read_sub(struct reading *r, const struct path *at,
		     const struct val *v, struct state *s)
{
	struct path here = { at, BYTES("StateMachineName"), 0 };
	struct bytes name = read_name(r, at, v, "StateMachineName", true);

	if (r->rc != OK)
		return;
	if (bytes_equal(name, r->def->name))
		reading_fail(r, &here, "a machine cannot contain itself");
	else if (r->lookup)
		s->sub = r->lookup->find(r->lookup->ctx, name);
	if (!s->sub)
		reading_fail(r, &here, "no machine is called '%.*s'",
			     (int)name.len, (const char *)name.data);
	else if (s->sub->code)
		reading_fail(r, &here,
			     "a saga as code cannot be a sub-machine");
	else if (contains(s->sub, r->def->name))
		reading_fail(r, &here, "'%.*s' contains this machine",
			     (int)name.len, (const char *)name.data);
}

static void read_output(struct reading *r, const struct path *at,
			const struct val *v, struct state *s)
{
	(void)read_member(r, at, v, "Output", JSON_OBJECT, false);
	s->output = read_form(r, at, v, "Output");
}

static void read_task(struct reading *r, const struct path *at,
		      const struct val *v, struct state *s)
{
	(void)read_member(r, at, v, "Input", JSON_ARRAY, false);
	s->input = read_form(r, at, v, "Input");
	s->async = read_flag(r, at, v, "IsAsync", false);
	(void)read_flag(r, at, v, "IsForUpdate", false);
	(void)read_flag(r, at, v, "IsPersist", true);
	read_output(r, at, v, s);
	read_rules(r, at, v, s);
	read_retries(r, at, v, s);
	read_catches(r, at, v, s);
	read_loop(r, at, v, s);
	s->compensate = read_state(r, at, v, "CompensateState", false);
	s->timeout_ms = read_duration(r, at, v, "TimeoutSeconds", 1000);
	read_poll(r, at, v, s);
}

/* ---- states ---- */

static bool read_type(struct reading *r, const struct path *at,
		      const struct val *v, struct state *s)
{
	struct path here = { at, BYTES("Type"), 0 };
	const struct val *type;

	if (v->type != JSON_OBJECT) {
		reading_fail(r, at, "an object is expected here");
		return false;
	}
	type = read_member(r, at, v, "Type", JSON_TEXT, true);
	for (size_t i = 0; type && i < ARRAY_LEN(types); i++) {
		if (!bytes_equal(type->text, bytes_of(types[i].name)))
			continue;
		s->type = types[i].type;
		return read_keys(r, at, v, types[i].keys);
	}
	reading_fail(r, &here, "there is no such type of state");
	return false;
}

void read_machine_state(struct reading *r, const struct path *at,
			const struct val *v, struct state *s)
{
	v = undrawn(r, v, ARRAY_LEN(drawn_keys));
	if (r->rc != OK || !read_type(r, at, v, s))
		return;
	if (s->type != STATE_CHOICE)
		s->next = read_state(r, at, v, "Next", false);
	switch (s->type) {
	case STATE_SERVICE:
		s->wait_ms = read_wait(r, at, v, "WaitForAnswerSeconds", 1000);
		s->service =
			read_service(r, at, v, "ServiceName", s->wait_ms == 0);
		s->method = read_name(r, at, v, "ServiceMethod",
				      s->wait_ms == 0 || s->service.len > 0);
		s->http =
			read_http(r, at, v, "Http", s->service, s->compensates);
		read_task(r, at, v, s);
		read_pivot(r, at, v, "PointOfNoReturn", s);
		break;
	case STATE_SLEEP:
		read_sleep(r, at, v, "Seconds", 1000, "Timestamp", s);
		break;
	case STATE_SUB:
		read_sub(r, at, v, s);
		read_task(r, at, v, s);
		break;
	case STATE_CHOICE:
		read_choices(r, at, v, s);
		break;
	case STATE_SCRIPT:
		(void)read_member(r, at, v, "Input", JSON_ARRAY, false);
		s->input = read_form(r, at, v, "Input");
		read_script(r, at, v, s);
		read_output(r, at, v, s);
		read_catches(r, at, v, s);
		break;
	case STATE_FAIL:
		s->error = read_name(r, at, v, "ErrorCode", false);
		s->message = read_name(r, at, v, "Message", false);
		break;
	default:
		break;
	}
}

static void read_strategy(struct reading *r, const struct val *v)
{
	struct path here = { NULL, BYTES("RecoverStrategy"), 0 };
	struct bytes word = read_name(r, NULL, v, "RecoverStrategy", false);

	r->def->forward = bytes_equal(word, BYTES("Forward"));
	if (word.len > 0 && !r->def->forward &&
	    !bytes_equal(word, BYTES("Compensate")))
		reading_fail(r, &here, "this must be Compensate or Forward");
	here.key = BYTES("DeadlineSeconds");
	r->def->deadline_ms =
		read_duration(r, NULL, v, "DeadlineSeconds", 1000);
	if (r->def->forward && r->def->deadline_ms > 0)
		reading_fail(r, &here, "recovery forward has no deadline");
}

/* Marks the states that another state names as its CompensateState. */
static void find_compensations(struct saga_def *def, const struct val *states)
{
	for (size_t i = 0; i < states->n; i++) {
		const struct val *name =
			val_member(states->items[i], BYTES("CompensateState"));
		uint32_t c = def_find(def, name->text);

		if (c != NO_STATE)
			def->states[c].compensates = true;
	}
}

void read_machine(struct reading *r, const struct val *v)
{
	struct saga_def *def = r->def;
	struct path up = { NULL, BYTES("States"), 0 };
	const struct val *states;
	uint32_t twice;

	v = undrawn(r, v, 3); /* its Name is its own */
	if (r->rc != OK || !read_keys(r, NULL, v, machine_keys))
		return;
	def->name = read_name(r, NULL, v, "Name", true);
	def->version = read_name(r, NULL, v, "Version", false);
	read_strategy(r, v);
	def->strict = read_flag(r, NULL, v, "Strict",
				read_flag(r, NULL, v, "strict", false));
	states = read_member(r, NULL, v, "States", JSON_OBJECT, true);
	if (!states || r->rc != OK)
		return;
	def->states = reading_array(r, states->n, sizeof *def->states);
	if (!def->states)
		return;
	def->n_states = states->n;
	for (size_t i = 0; i < states->n; i++) {
		if (states->keys[i].len == 0 || states->keys[i].len > 255)
			reading_fail(r, &up, "a name of 1 to 255 bytes");
		def->states[i].name = states->keys[i];
		def->states[i].next = NO_STATE;
		def->states[i].compensate = NO_STATE;
	}
	twice = sort_names(r, states->n);
	if (twice != NO_STATE) {
		struct path here = { &up, states->keys[twice], 0 };

		reading_fail(r, &here, "this key stands twice");
	}
	find_compensations(def, states);
	for (size_t i = 0; r->rc == OK && i < states->n; i++) {
		struct path here = { &up, states->keys[i], 0 };

		read_machine_state(r, &here, states->items[i], &def->states[i]);
	}
	def->start = read_state(r, NULL, v, "StartState", true);
	if (r->rc == OK)
		check_machine(r);
}

#include "tc/saga/run.h"

/*
 * A task's own data. Later tasks overwrite members of a machine's data, most
 * often when a state is entered again. So a task keeps the members that its
 * compensation reads (references.c): those that its input read, as they were
 * then, and those that its output wrote.
 *
 * The inputs of a loop are kept once, by the loop's task. A task that was started
 * by a release before 0.3.0 has no .own, and its compensation sees the present
 * data.
 */

static int parse_kept(struct run *r, struct bytes json, const struct val **out)
{
	int rc = json.len ? val_parse(r->a, json, out) : OK;

	if (json.len == 0)
		*out = &val_empty;
	return rc == E_INVALID ? E_CORRUPT : rc;
}

static bool has_name(const struct member_names *names, struct bytes name)
{
	for (size_t i = 0; i < names->n; i++)
		if (bytes_equal(names->names[i], name))
			return true;
	return false;
}

/* Has an earlier entry into the task's state written that state's Output? */
static bool has_earlier_output(const struct run *r, const struct task *t)
{
	uint32_t by = r->frames[t->frame]->by;

	for (size_t i = t->id; i > (by == NONE ? 0 : by); i--) {
		const struct task *earlier = r->tasks[i - 1];

		if (earlier->frame == t->frame && earlier->state == t->state &&
		    earlier->loop == NONE && earlier->of == NONE &&
		    !earlier->lost && earlier->st != TASK_DROPPED)
			return true;
	}
	return false;
}

int own_keep_inputs(struct run *r, struct task *t, struct failure *why)
{
	const struct state *s = task_def(r, t);
	const struct frame *f = r->frames[t->frame];
	const struct val *own = &val_empty;
	int rc = OK;

	if (f->def->graph || t->loop != NONE ||
	    s->own_inputs.n + s->own_outputs.n == 0)
		return OK;
	for (size_t i = 0; rc == OK && i < s->own_inputs.n; i++) {
		struct bytes name = s->own_inputs.names[i];
		const struct val *value = val_find(f->data, name);

		/* If this task gets no output, its compensation must not
		 * undo the earlier entry a second time. */
		if (value && !(has_name(&s->own_outputs, name) &&
			       has_earlier_output(r, t)))
			rc = val_set(r->a, &own, name, value);
	}
	return rc == OK ? data_print(r, own, &t->own, why) : rc;
}

static int set_all(struct run *r, const struct val **object,
		   const struct val *values)
{
	int rc = OK;

	for (size_t i = 0; rc == OK && i < values->n; i++)
		rc = val_set(r->a, object, values->keys[i], values->items[i]);
	return rc;
}

static int keep_values(struct run *r, struct task *t, const struct val *values,
		       struct failure *why)
{
	const struct member_names *outputs = &task_def(r, t)->own_outputs;
	const struct val *own;
	int rc = parse_kept(r, t->own, &own);

	for (size_t i = 0; rc == OK && i < outputs->n; i++)
		rc = val_set(r->a, &own, outputs->names[i],
			     val_member(values, outputs->names[i]));
	return rc == OK ? data_print(r, own, &t->own, why) : rc;
}

/* For the compensation of a waiting step; an absent value is null there. */
static int keep_output(struct run *r, struct task *t, const struct val *output,
		       struct failure *why)
{
	const struct val *values;
	int rc = task_values(r, NULL, task_def(r, t), output, &values, why);

	return rc == OK ? keep_values(r, t, values, why) : rc;
}

int own_keep_response(struct run *r, struct task *t, struct bytes json)
{
	const struct val *response;
	struct failure why;
	int rc;

	if (task_def(r, t)->own_outputs.n == 0 || json.len == 0)
		return OK;
	rc = val_parse(r->a, json, &response);
	if (rc == OK)
		rc = data_print(r, response, &t->response, &why);
	if (rc == OK)
		rc = keep_output(r, t, response, &why);
	return rc == E_INVALID ? OK : rc;
}

/* The answer adds its members to the response; a null answer erases nothing. */
static int keep_answer(struct run *r, struct task *t, const struct val *answer,
		       struct failure *why)
{
	const struct val *both;
	int rc = parse_kept(r, t->response, &both);

	t->response = (struct bytes){ 0 };
	if (rc == OK && answer->type == JSON_OBJECT &&
	    both->type == JSON_OBJECT)
		rc = set_all(r, &both, answer);
	else if (answer->type != JSON_NULL)
		both = answer;
	return rc == OK ? keep_output(r, t, both, why) : rc;
}

int own_keep_outputs(struct run *r, struct task *t, const struct val *output,
		     const struct val *values, struct failure *why)
{
	const struct state *s = task_def(r, t);
	int rc = t->response.len ? keep_answer(r, t, output, why) : E_INVALID;

	if (rc != E_INVALID)
		return rc;
	/* An element's .output has them already. */
	if (s->own_outputs.n == 0 || (t->loop != NONE && s->wait_ms == 0))
		return OK;
	return keep_values(r, t, values, why);
}

static int remove_members(struct run *r, const struct val **object,
			  const struct member_names *names)
{
	const struct val *from = *object;
	struct val *to = arena_alloc(r->a, sizeof *to);

	if (!to)
		return E_NOMEM;
	to->type = JSON_OBJECT;
	to->keys = arena_array(r->a, from->n + 1, sizeof *to->keys);
	to->items = arena_array(r->a, from->n + 1, sizeof(struct val *));
	if (!to->keys || !to->items)
		return E_NOMEM;
	for (size_t i = 0; i < from->n; i++) {
		if (has_name(names, from->keys[i]))
			continue;
		to->keys[to->n] = from->keys[i];
		to->items[to->n++] = from->items[i];
	}
	*object = to;
	return OK;
}

static int overlay(struct run *r, struct bytes json, const struct val **root)
{
	const struct val *values;
	int rc = parse_kept(r, json, &values);

	return rc == OK ? set_all(r, root, values) : rc;
}

int own_overlay(struct run *r, const struct task *of, const struct val **root)
{
	const struct state *s = task_def(r, of);
	bool element = of->loop != NONE;
	int rc = OK;

	/* A task without an output must not see that of another task. */
	if (!s->graph_step && s->own_outputs.n > 0 && (element || of->own.len))
		rc = remove_members(r, root, &s->own_outputs);
	if (rc == OK && element)
		rc = overlay(r, r->tasks[of->loop]->own, root);
	if (rc == OK && element)
		rc = overlay(r, of->output, root);
	return rc == OK ? overlay(r, of->own, root) : rc;
}

#include "tc/saga/run.h"

/*
 * What an operator gives a step that fails: the result that it should have had,
 * or another input.
 */

static int refuse_repair(struct run *r, const char *why)
{
	r->no = bytes_of(why);
	return E_INVALID;
}

static bool is_whole_loop(const struct run *r, const struct task *t)
{
	return task_def(r, t)->loop && t->loop == NONE && t->of == NONE;
}

static int read_json(struct run *r, struct bytes json, const struct val **out)
{
	int rc = val_parse(r->a, json, out);

	return rc == E_INVALID
		       ? refuse_repair(r, "the supplied value is not JSON")
		       : rc;
}

int repair_input(struct run *r, const struct saga_event *e)
{
	const struct val *v;
	struct failure why;
	enum state_type type;
	struct task *t;
	int rc;

	if (r->def->code)
		return refuse_repair(
			r,
			"the steps of a saga as code take their input from the code");
	if (e->task == SAGA_NO_TASK)
		return refuse_repair(
			r, "an input applies to one task: specify the task");
	if (e->task >= r->n_tasks)
		return E_NOTFOUND;
	t = task_edit(r, r->tasks[e->task]);
	type = task_def(r, t)->type;
	if (!task_failing(t))
		return E_STATE;
	if ((type != STATE_SERVICE && type != STATE_SUB) || is_whole_loop(r, t))
		return refuse_repair(
			r, "only a step that calls a service, or runs a "
			   "machine, has an input");
	if (task_has_part(r, t))
		return refuse_repair(
			r, "its machine has succeeded, and only its output "
			   "cannot be applied: skip it and supply a result");
	rc = read_json(r, e->input, &v);
	if (rc != OK)
		return rc;
	if (type == STATE_SUB && v->type != JSON_OBJECT)
		return refuse_repair(r, "the input of a machine is an object");
	t->seen = 0;
	rc = data_print(r, v, &t->input, &why);
	return rc == E_INVALID ? refuse_repair(r, "the input is too long") : rc;
}

int repair_output(struct run *r, struct task *t, struct bytes json)
{
	const struct val *v;
	struct failure why;
	int rc;

	if (t->of != NONE)
		return refuse_repair(r, "a compensation has no result");
	if (is_whole_loop(r, t))
		return refuse_repair(
			r, "the result of a loop is that of its elements");
	rc = read_json(r, json, &v);
	if (rc == OK)
		rc = task_keep(r, t, v, &why);
	if (rc == E_INVALID && r->no.len == 0)
		r->no = why.message;
	return rc;
}

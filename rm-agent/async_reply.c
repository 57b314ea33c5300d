#include "rm-agent/handle.h"
#include "rm-agent/task.h"

/*
 * Lets any thread answer a command after its handler has returned.
 *
 * Such a task has two users: the running handler and the thread that will answer. The
 * last to finish frees it, even after the handle is closed. struct treaty is never
 * freed, so its lock still protects the task.
 */

/* The command that a handler receives is embedded in its task. */
static struct task *task_of(const struct agent_command *command)
{
	return CONTAINER_OF((struct agent_command *)(uintptr_t)command,
			    struct task, command);
}

int agent_answer_later(const struct agent_command *command)
{
	struct task *k = task_of(command);
	struct treaty *t = k->t;
	struct runner *r = &t->agent->runner;
	uint32_t max = t->agent->options.later_max;
	int rc = OK;

	handle_lock(t);
	if (t->state != HANDLE_OPEN)
		rc = E_CLOSED;
	else if (r->n_later >= max)
		rc = E_LIMIT;
	else if (k->later || k->answered)
		rc = E_STATE;
	if (rc == OK) {
		k->later = true;
		r->n_later++;
	}
	handle_unlock(t);
	if (rc == E_LIMIT)
		return agent_fail(
			rc,
			"%u commands are open already that shall be answered later (option later_max)",
			max);
	if (rc == E_CLOSED)
		return agent_fail(
			rc,
			"the handle is closing, nothing can be answered later");
	if (rc == E_STATE)
		return agent_fail(
			rc,
			"it was said before that this command is answered later");
	return OK;
}

bool agent_command_is_stale(const struct agent_command *command)
{
	const struct task *k = task_of(command);
	uint64_t timeout_ms =
		command->timeout_ms ? command->timeout_ms : TASK_TIMEOUT_MS;
	bool stale;

	if (handle_check_fork(k->t) != OK || handle_check_log() != OK)
		return true;
	handle_lock(k->t);
	stale = k->closed || k->forgotten ||
		session_is_stale(k->t->agent->session, k->sent_ms, timeout_ms,
				 clock_ms());
	handle_unlock(k->t);
	return stale;
}

static void end_async_reply(struct treaty *t, struct task *k)
{
	k->later = false;
	t->agent->runner.n_later--;
	if (t->state != HANDLE_OPEN)
		(void)pthread_cond_broadcast(&t->changed);
}

void task_take_back(struct treaty *t, struct task *k)
{
	if (k->later)
		end_async_reply(t, k);
}

int agent_answer(const struct agent_command *command,
		 const struct agent_result *result)
{
	LIBRARY_CALL;
	struct task *k = task_of(command);
	struct treaty *t = k->t;
	bool closed, open;

	if (handle_check_fork(t) != OK || handle_check_log() != OK)
		return E_STATE;
	handle_lock(t);
	closed = k->closed;
	open = k->later;
	if (open && !closed) {
		runner_answer(t, k, result);
		end_async_reply(t, k);
		k->answered = true;
	}
	if (open && !k->running)
		task_free(closed ? NULL : &t->agent->runner, k);
	handle_unlock(t);
	if (!open)
		return agent_fail(
			E_STATE,
			"this command is not open: it was answered, or agent_answer_later() was not called");
	if (closed)
		return agent_fail(
			E_CLOSED,
			"the handle was closed before this command was answered; the coordinator asks again");
	return OK;
}

void tasks_close(struct treaty *t)
{
	struct runner *r = &t->agent->runner;
	struct map_node *n;

	while ((n = map_next(&r->tasks, NULL))) {
		struct task *k = CONTAINER_OF(n, struct task, node);

		REQUIRE(k->later && !k->running);
		map_remove(&r->tasks, n);
		k->closed = true;
	}
	r->n_later = 0;
}

#include "rm-agent/runner.h"

#include "base/log.h"
#include "rm-agent/handle.h"
#include "rm-agent/task.h"
#include "rm-agent/tx.h"

#include <signal.h>

#define ERROR_MAX  4096          /* bytes of an error text */
#define DETAIL_MAX (1024 * 1024) /* of the difference of a dirty branch */
#define BATCH_MAX  64            /* commits; PostgreSQL takes a lock for each */

/* ---- answering ---- */

static void queue_answer(struct treaty *t, struct msg m)
{
	m.type = MSG_BRANCH_DONE;
	/* If it is lost the coordinator asks again. */
	if (session_done(t->agent->session, &m) != OK)
		LOG_WARN("no room for an answer to the coordinator",
			 LOG_B("xid", m.xid), LOG_U("branch", m.branch));
}

static void answer(struct treaty *t, struct msg m)
{
	queue_answer(t, m);
	loop_flush(t);
}

static enum branch_status retryable(uint64_t command)
{
	return command == COMMAND_ROLLBACK ? BRANCH_ROLLBACK_RETRYABLE
					   : BRANCH_COMMIT_RETRYABLE;
}

/* Not tried, so it is no failure of the branch. */
static void come_again(struct treaty *t, const struct msg *m, const char *why)
{
	answer(t, (struct msg){ .id = m->id,
				.command = m->command,
				.xid = m->xid,
				.branch = m->branch,
				.status = retryable(m->command),
				.in_progress = true,
				.text = bytes_of(why) });
}

/* ---- accepting ---- */

static bool same(const struct task *k, const struct msg *m)
{
	return (uint64_t)k->command.type == m->command &&
	       (uint64_t)k->command.resolution == m->resolution &&
	       (uint64_t)k->command.intervention == m->intervention &&
	       k->command.compensation == m->compensation &&
	       bytes_equal(k->command.values, m->values);
}

static bool sensible(const struct msg *m)
{
	return m->xid.len > 0 &&
	       (m->branch != 0 || m->command >= COMMAND_CHECK) &&
	       m->command <= COMMAND_CALL && m->resolution <= RESOLVE_VALUES;
}

/* Commits and undoes on its own connections, and calls nobody. */
static bool is_own(const struct agent_command *c)
{
	return c->type <= COMMAND_ROLLBACK &&
	       (c->mode == MODE_AT || c->mode == MODE_XA);
}

static void enqueue(struct treaty *t, const struct msg *m)
{
	struct runner *r = &t->agent->runner;
	struct task *k = NULL;

	if (r->tasks.count - r->n_later >= t->agent->options.commands_max) {
		come_again(t, m,
			   "the agent's queue is full (its option "
			   "commands_max)");
		return;
	}
	k = task_new(t, m);
	if (!k) {
		come_again(t, m, "the agent is out of memory");
		return;
	}
	task_insert(r, k);
	list_append(is_own(&k->command) ? &r->own : &r->queue, &k->link);
	(void)pthread_cond_signal(&r->work);
	if (is_own(&k->command))
		(void)pthread_cond_signal(&r->own_work);
}

/* Saves two thread switches for each AT branch. Hooks are the program's code, so
 * they need a worker. The answer leaves at the end of the loop's turn. */
static bool commit_at_once(struct treaty *t, const struct msg *m)
{
	struct agent *a = t->agent;
	const struct resource *s = resource_find(&a->runner, m->resource);
	const struct msg done = { .type = MSG_BRANCH_DONE,
				  .id = m->id,
				  .command = m->command,
				  .xid = m->xid,
				  .branch = m->branch,
				  .status = BRANCH_COMMITTED };

	return m->command == COMMAND_COMMIT && a->threaded && a->n_hooks == 0 &&
	       s && (uint64_t)s->mode == m->mode && s->handler.commit_at_once &&
	       s->handler.commit_at_once(s->ctx, m->xid, m->branch) &&
	       session_done(a->session, &done) == OK;
}

void runner_accept(struct treaty *t, const struct msg *m)
{
	struct runner *r = &t->agent->runner;
	struct task *k;

	if (!sensible(m)) {
		LOG_WARN("a command that makes no sense was dropped",
			 LOG_B("xid", m->xid), LOG_U("branch", m->branch));
		return;
	}
	if (t->state != HANDLE_OPEN || r->stop) {
		come_again(t, m, "the agent is closing");
		return;
	}
	k = task_find(r, m->xid, m->branch);
	if (k && task_forgotten(k)) {
		k->forgotten = true; /* its "done" would still count */
		k = NULL;
	}
	if (k && task_begun(k) && (k->answered || !same(k, m))) {
		come_again(t, m, "another command for this branch still runs");
		return;
	}
	if (k && task_begun(k)) {
		task_renew(k, m); /* its result answers this one, too */
		return;
	}
	if (k)
		task_free(r, k);
	if (!commit_at_once(t, m))
		enqueue(t, m);
}

/* ---- running ---- */

bool runner_waiting(const struct treaty *t)
{
	const struct runner *r = &t->agent->runner;

	return !list_empty(&r->queue) || !list_empty(&r->own);
}

static struct task *first_task(struct runner *r)
{
	struct list *link = list_first(&r->own);

	link = link ? link : list_first(&r->queue);
	return link ? CONTAINER_OF(link, struct task, link) : NULL;
}

static void hook(struct treaty *t, const struct task *k, bool after,
		 enum branch_status status)
{
	static const enum treaty_step step_of[] = {
		[COMMAND_COMMIT] = TREATY_STEP_PHASE_TWO_COMMIT,
		[COMMAND_ROLLBACK] = TREATY_STEP_PHASE_TWO_ROLLBACK,
		[COMMAND_CHECK] = TREATY_STEP_CHECK,
		[COMMAND_CALL] = TREATY_STEP_CALL,
	};
	const struct treaty_hook_event e = {
		.step = step_of[k->command.type],
		.after = after,
		.xid = k->command.xid,
		.name = "",
		.resource = k->command.resource,
		.branch = k->command.branch,
		.status = (int)status,
	};

	(void)hooks_run(t, &e);
}

/* Without threads it can run inside treaty_commit(), whose caller would take an exception
 * for the failure of a transaction that has committed. */
static void run_handler(struct task *k, const struct resource *s,
			struct agent_result *result)
{
	APPLICATION_CALLBACK("a callback of the agent");

	callback_enter();
	s->handler.run(s->ctx, &k->command, result);
	callback_leave();
	APPLICATION_RETURNED;
}

/* Not locked. As on a worker, the command has no transaction bound. */
static void execute(struct treaty *t, struct task *k, const struct resource *s,
		    struct agent_result *result)
{
	struct treaty_tx *aside = bound_suspend();
	struct trace_scope outer;

	trace_enter(&outer, k->command.traceparent);
	hook(t, k, false, BRANCH_UNKNOWN);
	run_handler(k, s, result);
	hook(t, k, true, result->status);
	trace_leave(&outer);
	bound_resume(aside);
}

static struct bytes whole(const struct buf *b)
{
	return buf_error(b) == OK ? buf_bytes(b) : (struct bytes){ 0 };
}

static struct msg done_msg(const struct task *k)
{
	return (struct msg){ .id = k->id,
			     .command = (uint64_t)k->command.type,
			     .xid = k->xid,
			     .branch = k->command.branch,
			     .status = retryable(k->command.type) };
}

/* An output that does not fit must not be called an empty one: what was done
 * is asked for again, and says so again. */
static bool output_lost(const struct task *k, const struct buf *detail)
{
	return k->command.type == COMMAND_CALL && buf_error(detail) != OK;
}

void runner_answer(struct treaty *t, const struct task *k,
		   const struct agent_result *r)
{
	struct msg m = done_msg(k);

	m.status = (uint64_t)r->status;
	m.in_progress = r->in_progress;
	m.text = whole(r->error);
	m.detail = whole(r->detail);
	m.error_name = whole(r->error_name);
	if (output_lost(k, r->detail)) {
		m.status = retryable(k->command.type);
		m.text = BYTES("the output is longer than 1 MiB, or there is "
			       "no memory for it");
	}
	answer(t, m);
}

static void run_on(struct treaty *t, struct task *k, struct resource *s)
{
	struct runner *r = &t->agent->runner;
	struct buf error, detail, error_name;
	struct agent_result result = { .status = retryable(k->command.type),
				       .error = &error,
				       .detail = &detail,
				       .error_name = &error_name };

	buf_init(&error, &mem_heap);
	buf_init(&detail, &mem_heap);
	buf_init(&error_name, &mem_heap);
	error.limit = error_name.limit = ERROR_MAX;
	detail.limit = DETAIL_MAX;
	s->running++;
	r->n_running++;
	handle_unlock(t);
	execute(t, k, s, &result);
	handle_lock(t);
	s->running--;
	r->n_running--;
	if (!result.later)
		task_take_back(t, k);
	if (!k->later && !k->answered)
		runner_answer(t, k, &result);
	buf_fini(&error);
	buf_fini(&detail);
	buf_fini(&error_name);
	(void)pthread_cond_broadcast(&t->changed);
}

/* Checks and calls have no mode of a branch, they go by what they are. */
static bool fits(const struct resource *s, const struct agent_command *c)
{
	switch (c->type) {
	case COMMAND_CHECK:
		return s->mode == MODE_MSG;
	case COMMAND_CALL:
		return s->mode == MODE_SAGA;
	default:
		return s->mode == c->mode;
	}
}

static void not_served(struct treaty *t, const struct task *k)
{
	struct msg m = done_msg(k);

	m.text = BYTES("this process does not serve the resource in this mode");
	answer(t, m);
}

static bool joins_batch(const struct task *k, const struct resource *s)
{
	return !k->alone && k->command.type == COMMAND_COMMIT &&
	       k->command.mode == s->mode &&
	       strcmp(k->command.resource, s->id) == 0;
}

/* Answers a task of a batch, or queues it again to run alone. */
static void leave_batch(struct treaty *t, struct task *k, bool done)
{
	struct runner *r = &t->agent->runner;
	struct msg m = done_msg(k);

	k->running = false;
	if (!done) {
		k->alone = true;
		list_append(&r->own, &k->link);
		(void)pthread_cond_signal(&r->work);
		(void)pthread_cond_signal(&r->own_work);
		return;
	}
	m.status = BRANCH_COMMITTED;
	queue_answer(t, m);
	task_free(r, k);
}

/* Runs the waiting commits of a resource. False if there are fewer than two. */
static bool run_batch(struct treaty *t, struct resource *s)
{
	struct runner *r = &t->agent->runner;
	const struct agent_command *commands[BATCH_MAX];
	struct task *tasks[BATCH_MAX];
	bool done[BATCH_MAX] = { false };
	size_t n = 0;

	LIST_EACH(link, &r->own) {
		struct task *k = CONTAINER_OF(link, struct task, link);

		if (joins_batch(k, s))
			tasks[n++] = k;
		if (n == BATCH_MAX)
			break;
	}
	if (n < 2)
		return false;
	for (size_t i = 0; i < n; i++) {
		list_remove(&tasks[i]->link);
		tasks[i]->running = true;
		commands[i] = &tasks[i]->command;
	}
	s->running++;
	r->n_running++;
	handle_unlock(t);
	callback_enter();
	s->handler.commit_many(s->ctx, commands, n, done);
	callback_leave();
	handle_lock(t);
	s->running--;
	r->n_running--;
	for (size_t i = 0; i < n; i++)
		leave_batch(t, tasks[i], done[i]);
	if (t->state != HANDLE_OPEN)
		runner_drain(t);
	loop_flush(t);
	(void)pthread_cond_broadcast(&t->changed);
	return true;
}

void runner_run(struct treaty *t)
{
	struct runner *r = &t->agent->runner;
	struct task *k = first_task(r);
	struct resource *s;

	REQUIRE(k);
	s = resource_find(r, bytes_of(k->command.resource));
	/* Hooks surround each command, and treaty_process() counts them. */
	if (s && s->handler.commit_many && t->agent->threaded &&
	    t->agent->n_hooks == 0 && joins_batch(k, s) && run_batch(t, s))
		return;
	list_remove(&k->link);
	k->running = true;
	if (s && fits(s, &k->command))
		run_on(t, k, s);
	else
		not_served(t, k);
	k->running = false;
	if (!k->later)
		task_free(r, k);
}

static void *work(void *arg)
{
	struct treaty *t = arg;
	struct runner *r = &t->agent->runner;

	handle_lock(t);
	while (!r->stop) {
		if (runner_waiting(t))
			runner_run(t);
		else
			(void)pthread_cond_wait(&r->work, &t->lock);
	}
	handle_unlock(t);
	return NULL;
}

static void *work_own(void *arg)
{
	struct treaty *t = arg;
	struct runner *r = &t->agent->runner;

	handle_lock(t);
	while (!r->stop) {
		if (!list_empty(&r->own))
			runner_run(t);
		else
			(void)pthread_cond_wait(&r->own_work, &t->lock);
	}
	handle_unlock(t);
	return NULL;
}

/* ---- life ---- */

int runner_init(struct runner *r)
{
	int rc;

	list_init(&r->queue);
	list_init(&r->own);
	REQUIRE(pthread_cond_init(&r->work, NULL) == 0);
	REQUIRE(pthread_cond_init(&r->own_work, NULL) == 0);
	rc = map_init(&r->tasks, &mem_heap);
	if (rc == OK)
		rc = map_init(&r->resources, &mem_heap);
	return rc;
}

int runner_start(struct treaty *t, unsigned threads)
{
	struct runner *r = &t->agent->runner;
	sigset_t every, old;
	int rc = 0;

	REQUIRE(threads < ARRAY_LEN(r->workers));
	(void)sigfillset(&every);
	(void)pthread_sigmask(SIG_SETMASK, &every, &old);
	for (unsigned i = 0; threads > 0 && i <= threads && rc == 0; i++) {
		rc = pthread_create(&r->workers[i], NULL,
				    i == threads ? work_own : work, t);
		r->n_workers += rc == 0;
	}
	(void)pthread_sigmask(SIG_SETMASK, &old, NULL);
	return rc == 0 ? OK : E_IO;
}

void runner_drain(struct treaty *t)
{
	struct runner *r = &t->agent->runner;

	struct task *k;

	while ((k = first_task(r))) {
		struct msg m = done_msg(k);

		m.in_progress = true;
		m.text = BYTES("the agent is closing");
		answer(t, m);
		task_free(r, k);
	}
}

void runner_stop(struct treaty *t)
{
	struct runner *r = &t->agent->runner;

	handle_lock(t);
	r->stop = true;
	(void)pthread_cond_broadcast(&r->work);
	(void)pthread_cond_broadcast(&r->own_work);
	handle_unlock(t);
	for (unsigned i = 0; i < r->n_workers; i++)
		(void)pthread_join(r->workers[i], NULL);
	r->n_workers = 0;
}

void runner_fini(struct runner *r)
{
	struct task *k;

	while ((k = first_task(r)))
		task_free(r, k);
	REQUIRE(r->tasks.count == 0);
	resources_free(r);
	map_fini(&r->tasks);
	(void)pthread_cond_destroy(&r->work);
	(void)pthread_cond_destroy(&r->own_work);
}

#include "tc/core/sagas/saga_call.h"

#include "base/hash.h"
#include "base/json.h"
#include "base/url.h"
#include "tc/core/sagas/saga_say.h"

/*
 * The calls of a run as jobs, and what becomes of them.
 */

/* Attempts of one task that are kept for a late "done". */
#define KEPT_MAX 3

/* ---- being ---- */

/* Who is called: an origin, or the agents' service of this name. */
static struct bytes resource_of(struct core *c, struct bytes service)
{
	struct url url;
	struct buf b;

	if (!url_is_http(service) || url_parse(&url, service, NULL) != OK)
		return fx_printf(&c->fx, SERVICE_PREFIX "%.*s",
				 (int)service.len, (const char *)service.data);
	buf_init(&b, &c->fx.arena.as_mem);
	url_put_origin(&b, &url);
	return fx_take(&c->fx, &b);
}

int call_lane_get(struct lane **out, struct core *c, struct bytes service)
{
	struct bytes resource = resource_of(c, service);

	return fx_ok(&c->fx)
		       ? lane_get(out, &c->peers, resource, BYTES(""), true)
		       : E_NOMEM;
}

#define RESOURCES_MAX 100

struct resource_set {
	struct core *core;
	struct bytes names[RESOURCES_MAX];
	const struct machine *visited[RESOURCES_MAX];
	size_t n_names, n_visited;
};

static bool add_step_resource(void *ctx, struct bytes state,
			      struct bytes service, struct bytes method)
{
	struct resource_set *set = ctx;
	struct bytes name = resource_of(set->core, service);

	(void)state;
	(void)method;
	for (size_t i = 0; i < set->n_names; i++)
		if (bytes_equal(set->names[i], name))
			return true;
	if (service.len > 0 && set->n_names < RESOURCES_MAX)
		set->names[set->n_names++] = name;
	return set->n_names < RESOURCES_MAX;
}

static void add_machine_resources(struct resource_set *set,
				  const struct machine *m)
{
	for (size_t i = 0; i < set->n_visited; i++)
		if (set->visited[i] == m)
			return;
	if (set->n_visited == RESOURCES_MAX)
		return;
	set->visited[set->n_visited++] = m;
	(void)saga_def_services(m->def, add_step_resource, set);
	for (size_t i = 0; i < m->n_subs; i++)
		add_machine_resources(set, m->subs[i]);
}

struct bytes call_resources(struct core *c, const struct machine *machine)
{
	struct resource_set set = { .core = c };
	struct buf out;
	struct json j;

	add_machine_resources(&set, machine);
	buf_init(&out, &c->fx.arena.as_mem);
	json_init(&j, &out);
	json_array(&j, NULL);
	for (size_t i = 0; i < set.n_names; i++)
		json_text(&j, NULL, set.names[i]);
	json_end(&j);
	return fx_take(&c->fx, &out);
}

static struct bytes put_behind(uint8_t **to, struct bytes b)
{
	struct bytes copy = { *to, b.len };

	if (b.len > 0)
		memcpy(*to, b.data, b.len);
	*to += b.len;
	return copy;
}

static void fill(struct call *call, const struct saga_call *from)
{
	uint8_t *to = (uint8_t *)(call + 1);

	call->task = from->task;
	call->attempt = from->attempt;
	call->of = from->of;
	call->compensation = from->compensation;
	call->step = put_behind(&to, from->step);
	call->service = put_behind(&to, from->service);
	call->method = put_behind(&to, from->method);
	call->http = put_behind(&to, from->http);
	call->input = put_behind(&to, from->input);
	call->job.timeout_ms = from->timeout_ms;
}

int call_new(struct call **out, struct core *c, struct gtx *g,
	     const struct saga_call *from)
{
	size_t len = from->step.len + from->service.len + from->method.len +
		     from->http.len + from->input.len;
	struct call *call = mem_alloc(c->mem, sizeof *call + len);

	if (!call)
		return E_NOMEM;
	if (job_init(c, &call->job, JOB_CALL) != OK) {
		mem_free(c->mem, call);
		return E_NOMEM;
	}
	list_init(&call->of_run);
	list_init(&call->dead);
	list_init(&call->lost);
	call->gtx = g;
	fill(call, from);
	if (from->timeout_ms)
		call->lost_ms = saga_now(c) + from->timeout_ms;
	if (call_lane_get(&call->job.lane, c, from->service) != OK) {
		call_free(c, call);
		return E_NOMEM;
	}
	*out = call;
	return OK;
}

void call_free(struct core *c, struct call *call)
{
	job_fini(c, &call->job);
	mem_free(c->mem, call);
}

static uint64_t branch_of(const struct call *call)
{
	return call->compensation ? call->of : call->task;
}

static uint64_t hash_of(const struct core *c, const struct gtx *g,
			uint64_t branch)
{
	return hash_number(hash_number(c->config.seed, g->party.number),
			   branch);
}

void call_add(struct core *c, struct call *call)
{
	struct saga_run *run = call->gtx->saga;

	list_append(&run->calls, &call->of_run);
	map_insert(&c->sagas->calls, &call->by_branch,
		   hash_of(c, call->gtx, branch_of(call)));
	if (call->lost_ms && call->lost_ms < run->silent_ms)
		run->silent_ms = call->lost_ms;
}

/* Commands of this step may still point at it. */
void call_bury(struct core *c, struct call *call)
{
	job_place(c, &call->job, PLACE_NONE);
	list_remove(&call->job.held.node);
	list_remove(&call->lost);
	list_remove(&call->of_run);
	map_remove(&c->sagas->calls, &call->by_branch);
	list_append(&c->sagas->dead_calls, &call->dead);
}

/* ---- over ---- */

/* The next one after `node` (NULL: the first) of this branch of the run. */
static struct call *call_after(const struct core *c, const struct gtx *g,
			       uint64_t branch, const struct call *call)
{
	struct map_node *node =
		call ? map_find_next(&call->by_branch)
		     : map_find(&c->sagas->calls, hash_of(c, g, branch));

	for (; node; node = map_find_next(node)) {
		struct call *next = CONTAINER_OF(node, struct call, by_branch);

		if (next->gtx == g && branch_of(next) == branch)
			return next;
	}
	return NULL;
}

void calls_bury(struct core *c, const struct gtx *g, uint32_t branch,
		bool compensation)
{
	struct call *call = call_after(c, g, branch, NULL), *next;

	for (; call; call = next) {
		next = call_after(c, g, branch, call);
		if (call->compensation == compensation)
			call_bury(c, call);
	}
}

/* Keep a few attempts that are not under way any more, the newest ones. */
static void forget(struct core *c, struct saga_run *run, uint32_t task)
{
	size_t n = 0;

	for (struct list *node = run->calls.prev, *before = node->prev;
	     node != &run->calls; node = before, before = node->prev) {
		struct call *call = CONTAINER_OF(node, struct call, of_run);

		if (call->task == task && call->job.place == PLACE_NONE &&
		    list_empty(&call->lost) && ++n > KEPT_MAX)
			call_bury(c, call);
	}
}

bool call_is_silent(const struct core *c, const struct call *call)
{
	return call->job.place != PLACE_NONE && !call->given_up &&
	       call->lost_ms && call->lost_ms <= saga_now(c);
}

bool call_is_unsent(const struct call *call)
{
	return call->job.attempts == 0;
}

/* What tc/saga does not wait for any more need not be said any more. */
void calls_give_up(struct core *c, struct saga_run *run)
{
	if (saga_now(c) < run->silent_ms)
		return;
	run->silent_ms = UINT64_MAX;
	LIST_EACH(node, &run->calls) {
		struct call *call = CONTAINER_OF(node, struct call, of_run);

		if (call->given_up || !call->lost_ms)
			continue;
		if (!call_is_silent(c, call)) {
			if (call->lost_ms > saga_now(c) &&
			    call->lost_ms < run->silent_ms)
				run->silent_ms = call->lost_ms;
			continue;
		}
		call->given_up = true;
		if (call->job.place != PLACE_FLIGHT)
			call_bury(c, call); /* it never left */
	}
}

/* ---- as a job ---- */

static const struct call *call_at(const struct job *j)
{
	return CONTAINER_OF((struct job *)(uintptr_t)j, struct call, job);
}

static void command_of(struct core *c, const struct job *j, struct command *out)
{
	const struct call *call = call_at(j);

	(void)c;
	out->type = COMMAND_CALL;
	out->branch = branch_of(call);
	out->mode = MODE_SAGA;
	out->application_data = call->input;
	out->attempt = call->attempt;
	out->participant = call->gtx->saga->participant;
	out->needs_receipt = call->gtx->saga->needs_receipt;
	out->service = call->service;
	out->method = call->method;
	out->http = call->http;
	out->compensation = call->compensation;
}

/* tc/saga knows by its own clock. */
static int on_lost(struct core *c, struct job *j, struct bytes error)
{
	const struct call *call = call_at(j);

	(void)error;
	job_place(c, j, PLACE_NONE);
	forget(c, call->gtx->saga, call->task);
	return OK;
}

/* It may have been made: to say nothing and call again could turn a refusal of
 * the second call into "was never done". */
static void on_gone(struct core *c, struct job *j)
{
	struct call *call = CONTAINER_OF(j, struct call, job);

	job_place(c, j, PLACE_NONE);
	list_append(&c->sagas->lost, &call->lost);
}

static uint64_t gtx_of(const struct job *j)
{
	return call_at(j)->gtx->party.number;
}

int unit_lost_call(struct core *c)
{
	struct list *first = list_first(&c->sagas->lost);
	struct saga_event event = {
		.type = SAGA_EV_ANSWER,
		.answer = SAGA_UNKNOWN,
		.error = BYTES("connection"),
		.message = BYTES(
			"the participant disconnected before it responded")
	};
	struct call *call;
	struct gtx *g;
	int rc;

	if (!first)
		return 0;
	call = CONTAINER_OF(first, struct call, lost);
	event.task = call->task;
	event.attempt = call->attempt;
	g = call->gtx;
	saga_say_answer(c, call, &event);
	rc = fx_ok(&c->fx) ? saga_happens(c, g, &event) : E_NOMEM;
	REQUIRE(rc == OK || rc == E_NOMEM);
	if (rc != OK)
		return rc;
	if (!list_empty(first)) { /* the run goes on */
		list_remove(first);
		forget(c, g->saga, event.task);
	}
	return 1;
}

/* ---- answers ---- */

static struct call *find_call(const struct core *c, const struct gtx *g,
			      const struct branch_done *done)
{
	struct call *call = call_after(c, g, done->branch, NULL);

	while (call &&
	       (call->job.attempts == 0 || call->job.command != done->command))
		call = call_after(c, g, done->branch, call);
	return call;
}

static struct gtx *run_of_xid(const struct core *c, struct bytes xid)
{
	struct gtx *g = gtx_of_xid(c, xid);

	return g && g->saga ? g : NULL;
}

static struct saga_event event_of(const struct core *c, const struct call *call,
				  const struct branch_done *done)
{
	struct saga_event e = {
		.type = SAGA_EV_ANSWER,
		.task = call->task,
		.attempt = call->attempt,
		.answer = SAGA_UNKNOWN,
		.error = model_cut(done->error_name, c->config.text_max),
		.message = model_cut(done->error, c->config.text_max),
		.retry_after_ms = done->retry_after_ms,
		.work_failed = done->work_failed || done->output_cut,
		.not_started = done->not_started,
		.barrier_held = done->barrier_held,
	};

	if (done->status == BRANCH_COMMITTED) {
		e.answer = SAGA_DONE;
		e.output = done->detail;
	} else if (done->status == BRANCH_COMMIT_UNRETRYABLE) {
		e.answer = SAGA_REFUSED;
	} else if (done->in_progress) {
		e.answer = SAGA_IN_PROGRESS;
	} else if (done->unsent) {
		e.answer = SAGA_UNSENT;
	}
	return e;
}

/* Something is wrong with what it says, so what it did is not known. */
static void distrust(struct saga_event *e, const char *why)
{
	e->answer = SAGA_UNKNOWN;
	e->work_failed = true;
	e->output = (struct bytes){ 0 };
	e->error = BYTES("output");
	e->message = bytes_of(why);
}

static int answered(struct core *c, struct gtx *g, struct call *call,
		    struct saga_event *e)
{
	struct saga_move_staged m;
	int rc = saga_run_step(c, g, e);

	if (rc == E_INVALID) {
		distrust(e, "the participant reported success, with an output "
			    "that is not JSON");
		rc = saga_run_step(c, g, e);
	}
	REQUIRE(rc == OK || rc == E_NOMEM);
	if (rc != OK)
		return rc;
	saga_say_answer(c, call, e);
	rc = fx_ok(&c->fx) ? saga_run_stage(c, g, false, &m) : E_NOMEM;
	if (rc != OK)
		return rc;
	if (e->answer == SAGA_DONE)
		calls_bury(c, g, (uint32_t)branch_of(call), call->compensation);
	else
		call_bury(c, call);
	saga_run_commit(c, g, &m);
	return OK;
}

static int saga_answered(struct core *c, const struct branch_done *done)
{
	struct gtx *g = run_of_xid(c, done->xid);
	struct call *call = g ? find_call(c, g, done) : NULL;
	struct saga_event e;
	bool too_long;

	if (!call || !job_may_answer(c, &call->job, done))
		return OK; /* late, or repeated, or nobody's to answer */
	e = event_of(c, call, done);
	too_long =
		e.answer == SAGA_DONE && e.output.len > c->config.saga_data_max;
	if (too_long)
		distrust(&e, "the participant reported success, with an output "
			     "longer than saga_data_max");
	/* Code would be retried without end, and replay the same stored result. */
	if ((too_long || done->output_cut) &&
	    saga_def_is_code(g->saga->machine->def)) {
		e.error = BYTES("limit");
		e.message = BYTES(
			"the response exceeds saga_data_max or call_answer_max: return a smaller result");
	}
	return answered(c, g, call, &e);
}

const struct job_hooks call_job = {
	.command = command_of,
	.answered = saga_answered,
	.lost = on_lost,
	.gone = on_gone,
	.gtx = gtx_of,
};

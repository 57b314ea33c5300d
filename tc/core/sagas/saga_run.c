#include "tc/core/sagas/saga_run.h"

#include "tc/core/answer.h"
#include "tc/core/rows.h"
#include "tc/core/sagas/saga_call.h"
#include "tc/core/sagas/saga_keep.h"
#include "tc/core/sagas/saga_say.h"
#include "tc/core/sagas/saga_wait.h"

/*
 * One unit of a run: tc/saga makes a turn of an event (saga_run_step), the turn
 * is staged (saga_run_stage) and committed.
 */

/* ---- being ---- */

int saga_run_new(struct saga_run **out, struct core *c, struct machine *machine,
		 struct bytes participant)
{
	struct saga_run *run = mem_alloc(c->mem, sizeof *run);

	if (!run)
		return E_NOMEM;
	run->machine = machine;
	list_init(&run->calls);
	run->silent_ms = UINT64_MAX;
	list_init(&run->resumes);
	list_init(&run->awake);
	if (model_dup(&run->participant, c->mem, participant) != OK) {
		mem_free(c->mem, run);
		return E_NOMEM;
	}
	*out = run;
	return OK;
}

void saga_run_free(struct core *c, struct saga_run *run)
{
	if (!run)
		return;
	REQUIRE(list_empty(&run->calls));
	list_remove(&run->resumes);
	saga_sleep(c, run);
	saga_parts_free(c, run);
	c->data_len -= run->state.len;
	model_free_bytes(c->mem, run->state);
	model_free_bytes(c->mem, run->participant);
	model_free_bytes(c->mem, run->starter);
	model_free_bytes(c->mem, run->error);
	saga_waits_free(c, &run->waits);
	model_free_bytes(c->mem, run->loaded_key);
	lane_put(&c->peers, run->asked);
	lane_put(&c->peers, run->hindered);
	mem_free(c->mem, run);
}

void saga_run_retire(struct core *c, struct gtx *g)
{
	struct saga_run *run = g->saga;

	if (!run)
		return; /* loading has failed */
	LIST_EACH(node, &run->calls)
		call_bury(c, CONTAINER_OF(node, struct call, of_run));
	list_remove(&run->resumes);
	run->key = NULL; /* the tombstone has it */
	run->machine->n_runs--;
	if (!run->machine->owner)
		return;
	machines_remove(&c->sagas->machines, run->machine);
	list_append(&c->sagas->dead_machines, &run->machine->dead);
}

/* ---- what tc/saga is asked ---- */

static struct saga_limits limits_of(const struct core *c)
{
	const struct core_config *k = &c->config;
	struct saga_policy policy = { .interval_ms = k->retry_ms_first,
				      .rate_permille = 2000,
				      .ceiling_ms = k->retry_ms_max };
	struct saga_limits limits = { .data_max = k->saga_data_max,
				      .tasks_max = k->saga_tasks_max,
				      .ask_again_ms = k->saga_ask_again_ms,
				      .timeout_ms = k->command_timeout_ms,
				      .unknown = policy,
				      .recovery = policy };

	limits.unknown.attempts = k->saga_attempts;
	limits.recovery.attempts = k->attempts_max;
	limits.ignores_early = !k->saga_early_answers_hang;
	limits.part_min = k->saga_part_min;
	/* Others want numbers, too. With fewer parts the state is longer. */
	limits.parts_more = (uint32_t)((c->ids.end - c->ids.next) / 2);
	return limits;
}

uint64_t saga_now(const struct core *c)
{
	return c->now_ms + c->sagas->offset_ms;
}

int saga_run_begin(struct core *c, const struct gtx *g,
		   const struct request *rq)
{
	struct saga_run *run = g->saga;
	struct saga_limits limits = limits_of(c);
	struct saga_start start = {
		.now_ms = saga_now(c),
		.business_key = rq->business_key,
		.input = rq->input,
	};
	int rc;

	if (rq->timeout_ms)
		start.deadline_ms = start.now_ms + rq->timeout_ms;
	rc = saga_wake(c, run);
	if (rc != OK)
		return rc;
	run->ahead = true;
	return saga_live_begin(run->live, run->machine->def, &limits, &start,
			       &c->sagas->turn);
}

int saga_run_step(struct core *c, const struct gtx *g, struct saga_event *event)
{
	struct saga_limits limits = limits_of(c);
	int rc = saga_wake(c, g->saga);

	if (rc != OK)
		return rc;
	event->now_ms = saga_now(c);
	g->saga->ahead = true; /* until it is taken, or read again */
	return saga_live_step(g->saga->live, &limits, event, &c->sagas->turn);
}

int saga_run_look(struct core *c, struct saga_run *run)
{
	int rc = saga_wake(c, run);

	return rc == OK ? saga_live_look(run->live, &c->sagas->turn) : rc;
}

/* ---- the transaction's status ---- */

enum gtx_status saga_gtx_status(const struct saga_turn *turn)
{
	switch (turn->status) {
	case SAGA_COMPENSATING:
		if (!turn->backward)
			return GTX_BEGIN; /* of a trigger; it will go on */
		return turn->retrying ? GTX_ROLLBACK_RETRYING : GTX_ROLLBACKING;
	case SAGA_HUNG:
		return turn->backward ? GTX_ROLLBACK_FAILED : GTX_COMMIT_FAILED;
	case SAGA_SUCCEEDED:
		return GTX_COMMITTED;
	case SAGA_FAILED:
	case SAGA_COMPENSATED:
		return GTX_ROLLBACKED;
	default:
		return GTX_BEGIN;
	}
}

static bool has_ended(const struct saga_turn *turn)
{
	return turn->status == SAGA_SUCCEEDED || turn->status == SAGA_FAILED ||
	       turn->status == SAGA_COMPENSATED;
}

/* That a retry follows is no news for anybody who waits. */
static bool is_news(enum gtx_status from, enum gtx_status to)
{
	if (from == GTX_ROLLBACK_RETRYING)
		from = GTX_ROLLBACKING;
	if (to == GTX_ROLLBACK_RETRYING)
		to = GTX_ROLLBACKING;
	return from != to;
}

/* ---- staging ---- */

void saga_take_version(const struct core *c, struct saga_run *run)
{
	uint64_t version = c->sagas->turn.code_version;
	size_t len = 0;

	for (uint64_t rest = version; rest > 0; rest /= 10)
		len++;
	REQUIRE(len < sizeof run->code_version);
	run->code_version[len] = '\0';
	for (; len > 0; version /= 10)
		run->code_version[--len] = (char)('0' + version % 10);
}

int saga_hindrance(struct core *c, struct bytes *error, struct lane **lane)
{
	const struct saga_turn *turn = &c->sagas->turn;
	struct bytes text = { 0 };

	if (turn->hindrance.len > 0)
		text = fx_printf(&c->fx, "%.*s: %.*s", (int)turn->hindrance.len,
				 (const char *)turn->hindrance.data,
				 (int)turn->hindrance_message.len,
				 (const char *)turn->hindrance_message.data);
	if (!fx_ok(&c->fx) ||
	    model_dup(error, c->mem, model_cut(text, c->config.text_max)) != OK)
		return E_NOMEM;
	if (turn->hindrance_service.len == 0 ||
	    !(turn->retrying || turn->status == SAGA_HUNG))
		return OK;
	return call_lane_get(lane, c, turn->hindrance_service);
}

static int stage_texts(struct core *c, struct saga_move_staged *m)
{
	int rc = saga_hindrance(c, &m->error, &m->hindered);

	return rc == OK ? saga_waits_of(c, &c->sagas->turn, &m->waits) : rc;
}

/* The numbers of new parts come behind that of a new transaction. */
static int stage_state(struct core *c, const struct gtx *g,
		       struct saga_move_staged *m)
{
	uint64_t first = c->ids.next + (g->stored ? 0 : 1);
	int rc = model_dup(&m->state, c->mem, c->sagas->turn.state);

	return rc == OK ? saga_parts_stage(c, g->saga, first, m) : rc;
}

static int stage_calls(struct core *c, struct gtx *g,
		       struct saga_move_staged *m)
{
	const struct saga_turn *turn = &c->sagas->turn;

	for (size_t i = 0; i < turn->n_calls; i++) {
		struct call *call;
		int rc = call_new(&call, c, g, &turn->calls[i]);

		if (rc != OK)
			return rc;
		list_append(&m->calls, &call->of_run);
		if (call->task >= m->tasks)
			m->tasks = call->task + 1;
		saga_say_call(c, call);
	}
	return OK;
}

/* Since when it is on its way back; an operator may turn it round again. */
static uint64_t turned_wall_ms(const struct core *c, const struct gtx *g,
			       enum gtx_status next)
{
	if (!gtx_deciding_rollback(next))
		return 0;
	return g->decided_wall_ms ? g->decided_wall_ms : c->wall_ms;
}

static int stage_rows(struct core *c, struct gtx *g, struct saga_move_staged *m)
{
	struct gtx_record r = gtx_record(g);

	if (m->news)
		saga_say_status(c, g);
	if (m->waits.why.len > 0)
		saga_say_waits(c, g, &m->waits);
	if (m->ends)
		return ending_stage(c, g, m->next, m->forced, NULL, &m->ending);
	r.status = m->next;
	r.decided_wall_ms = turned_wall_ms(c, g, m->next);
	if (!g->stored || m->next != g->status)
		row_put_gtx(c, g, &r, m->forced);
	row_put_saga(c, g, m);
	for (size_t i = 0; i < m->n_parts; i++)
		row_put_saga_part(c, g, &m->parts[i], m->forced);
	return fx_ok(&c->fx) ? OK : E_NOMEM;
}

/* Was it all heard before? */
static bool is_idle(const struct core *c, const struct gtx *g)
{
	const struct saga_turn *turn = &c->sagas->turn;

	return g->stored && turn->n_calls == 0 && turn->n_parts == 0 &&
	       bytes_equal(turn->state, g->saga->state);
}

int saga_run_stage(struct core *c, struct gtx *g, bool force,
		   struct saga_move_staged *m)
{
	const struct saga_turn *turn = &c->sagas->turn;
	int rc;

	*m = (struct saga_move_staged){ .next = saga_gtx_status(turn),
					.tasks = g->saga->tasks };
	list_init(&m->calls);
	m->idle = !force && is_idle(c, g);
	if (m->idle)
		return OK;
	m->ends = has_ended(turn);
	m->news = !g->stored || is_news(g->status, m->next);
	m->forced = force || turn->n_calls > 0 ||
		    (m->ends ? !list_empty(&g->asks) : m->news);
	saga_say_notes(c, g);
	rc = stage_texts(c, m);
	if (rc == OK && !m->ends)
		rc = stage_state(c, g, m);
	if (rc == OK)
		rc = stage_calls(c, g, m);
	if (rc == OK)
		rc = stage_rows(c, g, m);
	if (rc != OK)
		saga_run_discard(c, g, m);
	return rc;
}

void saga_run_discard(struct core *c, struct gtx *g, struct saga_move_staged *m)
{
	LIST_EACH(node, &m->calls) {
		list_remove(node);
		call_free(c, CONTAINER_OF(node, struct call, of_run));
	}
	model_free_bytes(c->mem, m->state);
	saga_parts_discard(c, m);
	model_free_bytes(c->mem, m->error);
	lane_put(&c->peers, m->hindered);
	saga_waits_free(c, &m->waits);
	if (m->ending.tomb)
		ending_discard(c, g, &m->ending);
	*m = (struct saga_move_staged){ .idle = true };
	list_init(&m->calls);
}

/* ---- committing ---- */

/* Not sooner than in so many milliseconds. */
static void set_timer(struct core *c, struct gtx *g, uint64_t least_ms)
{
	uint64_t due = c->sagas->turn.due_ms, now = saga_now(c);
	uint64_t in_ms = due > now ? due - now : 0;

	if (due == UINT64_MAX || gtx_is_frozen(g))
		timer_stop(c, &g->timer);
	else
		timer_set(c, &g->timer,
			  c->now_ms + (in_ms > least_ms ? in_ms : least_ms));
}

static void take_state(struct core *c, struct saga_run *run,
		       const struct saga_move_staged *m)
{
	if (!m->ends) {
		saga_parts_commit(c, run, m);
		run->ahead = false;
		c->data_len += m->state.len - run->state.len;
		model_free_bytes(c->mem, run->state);
		run->state = m->state;
	}
	model_free_bytes(c->mem, run->error);
	saga_waits_free(c, &run->waits);
	lane_put(&c->peers, run->hindered);
	if (!run->retrying)
		run->moved_wall_ms = c->wall_ms;
	run->hindered = m->hindered;
	run->error = m->error;
	run->waits = m->waits;
	run->status = c->sagas->turn.status;
	run->backward = c->sagas->turn.backward;
	run->retrying = c->sagas->turn.retrying;
	run->deadline_suspended = c->sagas->turn.deadline_suspended;
	run->failing = c->sagas->turn.failing;
	run->skippable = saga_skippable(&c->sagas->turn);
	run->skipped = (uint32_t)c->sagas->turn.skipped;
	run->tasks = m->tasks;
	saga_take_version(c, run);
}

static void become(struct core *c, struct gtx *g,
		   const struct saga_move_staged *m)
{
	g->decided_wall_ms = turned_wall_ms(c, g, m->next);
	gtx_becomes(c, g, m->next);
	g->stored = true;
	if (m->news)
		g->decision.seq = row_seq(c);
	if (m->news && gtx_status_hung((int)m->next)) {
		c->stats.hung++;
		asks_release(c, g, m->next);
	}
}

static void asks(struct core *c, struct saga_run *run, struct lane *lane)
{
	lane_hold(lane);
	lane_put(&c->peers, run->asked);
	run->asked = lane;
}

void saga_run_commit(struct core *c, struct gtx *g, struct saga_move_staged *m)
{
	if (m->idle) {
		saga_live_stored(g->saga->live, g->saga->state, NULL, 0);
		g->saga->ahead = false;
		set_timer(c, g, 1); /* a time that moves nothing is no loop */
		return;
	}
	if (m->error.len == 0) {
		gtx_keep_error(c, g, g->saga->error);
		g->saga->error = (struct bytes){ 0 };
	}
	take_state(c, g->saga, m);
	calls_give_up(c, g->saga);
	if (m->ends) {
		g->decision.seq = row_seq(c);
		ending_commit(c, g, &m->ending);
		return;
	}
	become(c, g, m);
	set_timer(c, g, 0);
	LIST_EACH(node, &m->calls) {
		struct call *call = CONTAINER_OF(node, struct call, of_run);

		list_remove(node);
		call_add(c, call);
		asks(c, g->saga, call->job.lane);
		job_hold(c, &call->job, row_seq(c));
		call->job.stopped = gtx_is_frozen(g);
		job_queue(c, &call->job);
	}
}

/* ---- stopped by an operator ---- */

static void saga_stop(struct core *c, struct gtx *g)
{
	timer_stop(c, &g->timer);
	list_remove(&g->saga->resumes);
	LIST_EACH(node, &g->saga->calls)
		job_stop(c, &CONTAINER_OF(node, struct call, of_run)->job);
}

/* Calls are made anew by the resume, with the same numbers: it cannot be told
 * any more which of them were heard. */
static void saga_go_on(struct core *c, struct gtx *g)
{
	LIST_EACH(node, &g->saga->calls)
		call_bury(c, CONTAINER_OF(node, struct call, of_run));
	list_append(&c->sagas->resumes, &g->saga->resumes);
}

void saga_pause(struct core *c, struct gtx *g, bool paused)
{
	if (paused)
		saga_stop(c, g);
	else
		saga_go_on(c, g);
}

/* ---- what happens by itself ---- */

int saga_happens(struct core *c, struct gtx *g, struct saga_event *event)
{
	struct saga_move_staged m;
	int rc = saga_run_step(c, g, event);

	if (rc == OK)
		rc = saga_run_stage(c, g, false, &m);
	if (rc == OK)
		saga_run_commit(c, g, &m);
	return rc;
}

/* Which of the calls that tc/saga will take for lost never left. */
static int find_unsent(struct core *c, const struct gtx *g,
		       struct saga_event *event)
{
	uint32_t *tasks;
	size_t n = 0;

	LIST_EACH(node, &g->saga->calls)
		n++;
	tasks = arena_array(&c->fx.arena, n ? n : 1, sizeof *tasks);
	if (!tasks)
		return E_NOMEM;
	event->unsent = tasks;
	LIST_EACH(node, &g->saga->calls) {
		const struct call *call =
			CONTAINER_OF(node, struct call, of_run);

		if (call_is_silent(c, call) && call_is_unsent(call))
			tasks[event->n_unsent++] = call->task;
	}
	return OK;
}

int saga_timer(struct core *c, struct gtx *g)
{
	struct saga_event event = { .type = SAGA_EV_TIME };
	int rc = find_unsent(c, g, &event);

	saga_say_silence(c, g);
	if (rc == OK)
		rc = fx_ok(&c->fx) ? saga_happens(c, g, &event) : E_NOMEM;
	REQUIRE(rc == OK || rc == E_NOMEM);
	return rc;
}

static int resume_one(struct core *c, struct list *node)
{
	struct saga_run *run = CONTAINER_OF(node, struct saga_run, resumes);
	struct saga_event event = { .type = SAGA_EV_RESUME };
	struct gtx *g = gtx_find(c, run->number);
	int rc;

	REQUIRE(g && g->saga == run);
	rc = saga_happens(c, g, &event);
	REQUIRE(rc == OK || rc == E_NOMEM);
	if (rc != OK)
		return rc;
	list_remove(node);
	return 1;
}

int unit_saga(struct core *c)
{
	struct list *first = list_first(&c->sagas->resumes);

	return first ? resume_one(c, first) : unit_lost_call(c);
}

/* ---- the end ---- */

int saga_ending_stage(struct core *c, struct gtx *g, const struct ender *by,
		      struct ending *e)
{
	const struct saga_turn *turn = &c->sagas->turn;
	const struct machine *machine = g->saga->machine;
	int rc = by ? saga_run_look(c, g->saga)
		    : OK; /* else it has just moved */

	REQUIRE(rc == OK || rc == E_NOMEM);
	if (rc == OK)
		rc = saga_keep_answers(c, g, e->tomb);
	if (rc == OK)
		rc = saga_detail(c, g, &c->sagas->turn, false, &e->detail);
	if (rc != OK)
		return rc;
	saga_take_version(c, g->saga); /* its first plan may end it */
	e->skipped = turn->skipped;
	e->resources = call_resources(c, machine);
	if (e->status != GTX_COMMITTED)
		e->rollback_reason = FX_LINE(
			&c->fx, turn->error,
			bytes_of(turn->message.len ? ": " : ""), turn->message);
	e->tomb->keys.business = g->saga->key;
	if (g->stored) {
		row_delete_saga(c, g);
		if (machine->owner)
			row_delete_machine(c, machine, false);
	}
	return asks_stage(c, g, e->detail);
}

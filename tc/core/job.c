#include "tc/core/job.h"

#include "base/hash.h"
#include "tc/core/model.h"

#include <inttypes.h>

static const struct job_hooks *hooks_of(const struct core *c,
					const struct job *j)
{
	REQUIRE(j->kind < JOB_KINDS);
	return c->wiring->jobs[j->kind];
}

/* ---- being ---- */

int job_init(struct core *c, struct job *j, enum job_kind kind)
{
	if (timer_reserve(c) != OK)
		return E_NOMEM;
	c->n_timers++;
	j->kind = kind;
	j->timer.node.kind = TIMER_JOB;
	list_init(&j->at);
	list_init(&j->held.node);
	return OK;
}

void job_fini(struct core *c, struct job *j)
{
	REQUIRE(list_empty(&j->at));
	list_remove(&j->held.node);
	timer_stop(c, &j->timer);
	lane_put(&c->peers, j->lane);
	c->n_timers--;
}

/* ---- places ---- */

/* For core_census(): what has nothing to be told is not counted. */
static void become(struct core *c, struct job *j, enum place place)
{
	if (j->place != PLACE_NONE)
		c->n_jobs[j->place]--;
	if (place != PLACE_NONE)
		c->n_jobs[place]++;
	j->place = place;
}

void job_place(struct core *c, struct job *j, enum place place)
{
	if (j->place == PLACE_FLIGHT) {
		peers_back(&c->peers, j->peer, &j->at);
		j->peer = NULL;
	}
	list_remove(&j->at);
	timer_stop(c, &j->timer);
	become(c, j, place);
}

void job_queue(struct core *c, struct job *j)
{
	enum place place = j->stopped                ? PLACE_STOPPED
			   : j->held.seq > c->stored ? PLACE_HELD
						     : PLACE_QUEUED;

	job_place(c, j, place);
	if (place == PLACE_QUEUED)
		peers_queue(&c->peers, j->lane, j->instance, &j->at);
}

void job_due(struct core *c, struct job *j, uint64_t in_ms)
{
	job_place(c, j, j->stopped ? PLACE_STOPPED : PLACE_DUE);
	if (!j->stopped)
		timer_set(c, &j->timer, c->now_ms + in_ms);
}

void job_retry(struct core *c, struct job *j, uint64_t in_ms,
	       const struct branch_done *done)
{
	if (done && done->retry_after_ms > in_ms)
		in_ms = done->retry_after_ms;
	job_due(c, j, in_ms);
}

void job_stop(struct core *c, struct job *j)
{
	j->stopped = true;
	if (j->place == PLACE_QUEUED || j->place == PLACE_DUE ||
	    j->place == PLACE_HELD || j->place == PLACE_SILENT)
		job_place(c, j, PLACE_STOPPED);
}

void job_go_on(struct job *j)
{
	j->stopped = false;
}

void job_hold(struct core *c, struct job *j, uint64_t seq)
{
	list_remove(&j->held.node);
	promise_add(c, &j->held, PROMISE_JOB, seq);
}

void job_held(struct core *c, struct job *j)
{
	if (j->place == PLACE_HELD)
		job_queue(c, j);
}

bool job_answered_by(const struct job *j, const struct branch_done *done)
{
	return j->place == PLACE_FLIGHT && j->command == done->command;
}

bool job_may_answer(const struct core *c, const struct job *j,
		    const struct branch_done *done)
{
	const struct peer *p = peers_find(&c->peers, done->peer);

	if (!p)
		return false;
	return (job_answered_by(j, done) && j->peer == p) ||
	       lane_known_to(j->lane, p);
}

uint64_t job_back_off(struct core *c, uint32_t failures)
{
	uint64_t ms = c->config.retry_ms_first;

	while (failures-- > 1 && ms < c->config.retry_ms_max)
		ms *= 2;
	if (ms > c->config.retry_ms_max)
		ms = c->config.retry_ms_max;
	/* Between half of it and all of it, so that what failed together does
	 * not come back together. */
	return ms - random_next(&c->jitter) % (ms / 2 + 1);
}

/* ---- sending ---- */

/* Of the next command. A late answer to a call of an earlier life must not be
 * taken for one to a call of this life, so their numbers differ. */
static uint64_t next_id(const struct core *c, const struct job *j)
{
	return (c->command + 1) | (j->kind == JOB_CALL ? c->life : 0);
}

static uint64_t patience(const struct core *c, const struct job *j)
{
	return j->timeout_ms ? j->timeout_ms : c->config.command_timeout_ms;
}

static void stage_command(struct core *c, struct job *j, const struct peer *to)
{
	struct command command = {
		.peer = to->id,
		.id = next_id(c, j),
		.xid = fx_xid(&c->fx, c->config.coordinator,
			      hooks_of(c, j)->gtx(j)),
		.resource = j->lane->resource->name,
		.attempt = j->attempts + 1,
		.timeout_ms = patience(c, j),
	};
	const struct gtx *g;

	g = gtx_find(c, hooks_of(c, j)->gtx(j));
	if (g)
		command.trace = *g->trace;
	hooks_of(c, j)->command(c, j, &command);
	fx_add(&c->fx, FX_COMMAND)->command = command;
	/* An AT rollback that finds dirty rows is no fault of the agent. */
	j->undoes = command.compensation || (command.type == COMMAND_ROLLBACK &&
					     command.mode != MODE_AT);
}

int unit_send(struct core *c)
{
	struct peer *p;
	struct list *node = peers_next(&c->peers, &p);
	struct job *j;
	int rc;

	if (!node)
		return 0;
	j = CONTAINER_OF(node, struct job, at);
	REQUIRE(j->place == PLACE_QUEUED);
	rc = hooks_of(c, j)->before_send ? hooks_of(c, j)->before_send(c, j)
					 : 0;
	if (rc != 0)
		return rc;
	stage_command(c, j, p);
	if (!fx_ok(&c->fx))
		return E_NOMEM;
	peers_sent(p, node);
	become(c, j, PLACE_FLIGHT);
	j->peer = p;
	j->command = next_id(c, j);
	c->command++;
	c->stats.commands++;
	c->stats.retries += j->attempts > 0;
	j->attempts++;
	timer_set(c, &j->timer, c->now_ms + patience(c, j));
	if (hooks_of(c, j)->sent)
		hooks_of(c, j)->sent(c, j);
	return 1;
}

/* ---- answers, and none ---- */

static int pass_on(struct core *c, const struct branch_done *done)
{
	const struct job_hooks *const *jobs = c->wiring->jobs;

	switch (done->type) {
	case COMMAND_COMMIT:
	case COMMAND_ROLLBACK:
		return jobs[done->branch ? JOB_BRANCH : JOB_ENGINE]->answered(
			c, done);
	case COMMAND_CHECK:
		return jobs[JOB_CHECK]->answered(c, done);
	case COMMAND_CALL:
		return jobs[JOB_CALL]->answered(c, done);
	default:
		return OK;
	}
}

static int copy_error(const struct core *c, struct bytes *out,
		      struct bytes error)
{
	return model_dup(out, c->mem, model_cut(error, c->config.text_max));
}

/* The job that this answers; NULL if it is late. */
static const struct job *find_answered(const struct peer *p,
				       const struct branch_done *done)
{
	LIST_EACH(node, &p->flight) {
		const struct job *j = CONTAINER_OF(node, struct job, at);

		if (j->command == done->command)
			return j;
	}
	return NULL;
}

int handle_done(struct core *c, const struct branch_done *done)
{
	struct peer *p = peers_find(&c->peers, done->peer);
	const struct job *j = p ? find_answered(p, done) : NULL;
	const uint64_t undone = j && j->undoes && done->type != COMMAND_COMMIT
					? hooks_of(c, j)->gtx(j)
					: 0;
	/* The job may end with its answer. The peer keeps the resource if it has it. */
	const struct resource *resource = j ? j->lane->resource : NULL;
	bool failed = health_failed(done, undone != 0);
	struct bytes error = { 0 };
	int rc = OK;

	if (p && failed)
		rc = copy_error(c, &error, done->error);
	if (rc == OK)
		rc = pass_on(c, done);
	if (rc != OK || !p) {
		model_free_bytes(c->mem, error);
		return rc;
	}
	if (failed)
		health_did_not(&p->health, c->mem, c->wall_ms, error);
	else
		health_did(&p->health, c->wall_ms);
	if (undone)
		health_undid(&p->health, c->wall_ms, undone, failed);
	peers_note_answer(&c->peers, p, resource, failed);
	peers_trust(&c->peers, p); /* it does answer */
	return OK;
}

/* Nobody shall wait in the queue of a peer that does not answer. */
static void drain(struct core *c, struct peer *p)
{
	struct list waiting;

	list_init(&waiting);
	LIST_EACH(node, &p->queue) {
		list_remove(node);
		list_append(&waiting, node);
	}
	LIST_EACH(node, &waiting)
		job_queue(c, CONTAINER_OF(node, struct job, at));
}

static int lost(struct core *c, struct job *j)
{
	struct peer *p = j->peer;
	struct bytes error = fx_printf(
		&c->fx, "no response within %" PRIu64 " ms", patience(c, j));
	struct bytes copy;
	int rc = fx_ok(&c->fx) ? copy_error(c, &copy, error) : E_NOMEM;

	if (rc != OK)
		return rc;
	rc = hooks_of(c, j)->lost(c, j, error);
	if (rc == OK)
		health_did_not(&p->health, c->mem, c->wall_ms, copy);
	else
		model_free_bytes(c->mem, copy);
	if (rc == OK && !p->suspect) {
		peers_suspect(p);
		drain(c, p);
	}
	return rc;
}

int job_timer(struct core *c, struct job *j)
{
	if (j->place == PLACE_FLIGHT)
		return lost(c, j);
	REQUIRE(j->place == PLACE_DUE);
	if (hooks_of(c, j)->due)
		return hooks_of(c, j)->due(c, j);
	job_queue(c, j);
	return OK;
}

/* ---- peers ---- */

int handle_peer_up(struct core *c, const struct peer_up *up)
{
	struct peer *p;
	int rc = peers_up(&c->peers, up, &p);

	if (rc == OK)
		drain(c, p); /* it may not have the resources any more */
	return rc;
}

void jobs_of_peer(struct core *c, struct peer *p)
{
	peers_suspect(p); /* gets nothing back */
	drain(c, p);
	LIST_EACH(node, &p->flight) {
		struct job *j = CONTAINER_OF(node, struct job, at);

		if (hooks_of(c, j)->gone)
			hooks_of(c, j)->gone(c, j);
		else
			job_queue(c, j);
	}
}

void job_check(const struct job *j)
{
	bool timed = j->place == PLACE_FLIGHT || j->place == PLACE_DUE;
	bool listed = j->place == PLACE_FLIGHT || j->place == PLACE_QUEUED ||
		      j->place == PLACE_SILENT;

	REQUIRE((j->timer.node.at != 0) == timed); /* I6 */
	REQUIRE(!list_empty(&j->at) == listed);
	if (j->stopped) /* I9 */
		REQUIRE(j->place == PLACE_NONE || j->place == PLACE_FLIGHT ||
			j->place == PLACE_STOPPED || j->place == PLACE_HUNG ||
			j->place == PLACE_BLOCKED);
	else
		REQUIRE(j->place != PLACE_STOPPED);
	REQUIRE((j->peer != NULL) == (j->place == PLACE_FLIGHT));
}

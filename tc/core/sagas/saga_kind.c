#include "tc/core/sagas/saga_kind.h"

#include "base/hash.h"
#include "tc/core/sagas/engine.h"
#include "tc/core/sagas/machine_ask.h"
#include "tc/core/sagas/saga_ask.h"
#include "tc/core/sagas/saga_delivery.h"
#include "tc/core/sagas/saga_find.h"
#include "tc/core/sagas/saga_load.h"
#include "tc/core/sagas/saga_wait.h"

/* The timer of a run stands for its next attempt, an awaited answer, or the end of a sleep. */
static enum next_event next_event_of(const struct saga_run *run)
{
	LIST_EACH(node, &run->calls)
		if (CONTAINER_OF(node, struct call, of_run)->job.place !=
		    PLACE_NONE)
			return NEXT_ANSWER;
	if (run->retrying)
		return NEXT_ATTEMPT;
	return run->waits.n == 0 && run->waits.why.len > 0 ? NEXT_WAKE
							   : NEXT_ANSWER;
}

static void describe_saga(const struct gtx *g, struct gtx_facts *f)
{
	const struct saga_run *run = g->saga;

	if (!run)
		return; /* still loading */
	if (run->key)
		f->key = run->key->key;
	f->machine = saga_def_name(run->machine->def);
	f->version = saga_def_version(run->machine->def);
	if (f->version.len == 0)
		f->version = bytes_of(run->code_version);
	f->error = run->error;
	f->waits = run->waits;
	f->outlasts_deadline = run->retrying && run->deadline_suspended;
	f->skipped = run->skipped;
	f->failing = run->skippable;
	f->hindered = run->hindered;
	f->moved_wall_ms = run->moved_wall_ms;
	f->next = next_event_of(run);
	if (run->waits.why.len == 0 && !gtx_status_hung((int)g->status)) {
		f->asked = run->asked;
		f->stalled = g->status == GTX_ROLLBACK_RETRYING;
	}
}

static uint64_t saga_revision(const struct gtx *g, uint64_t h)
{
	const struct saga_run *run = g->saga;

	if (!run)
		return h;
	h = hash_u64(h, (uint64_t)run->status);
	h = hash_u64(h, run->backward);
	h = hash_u64(h, run->tasks);
	/* Parallel steps fail and recover without a new task, and a skip takes all that fail. */
	if (run->failing)
		h = hash_u64(h, run->failing);
	if (run->waits.n > 0)
		h = hash_u64(hash_u64(h, run->waits.n), run->waits.task);
	return h;
}

static void free_saga(struct core *c, struct gtx *g)
{
	saga_run_free(c, g->saga);
}

const struct kind_hooks saga_kind = {
	.request = saga_request,
	.timeout = saga_timer,
	.pause = saga_pause,
	.end = saga_ending_stage,
	.retire = saga_run_retire,
	.free = free_saga,
	.describe = describe_saga,
	.revision = saga_revision,
	.check = saga_check,
};

static int dispatch_request(struct core *c, const struct request *rq)
{
	switch (rq->type) {
	case RQ_SAGA_START:
		return handle_saga_start(c, rq);
	case RQ_SAGA_MOVE:
		return handle_saga_move(c, rq);
	case RQ_SAGA_SHOW:
		return rq->xid.len == 0 && rq->business_key.len > 0
			       ? handle_saga_find(c, rq)
			       : handle_saga_show(c, rq);
	case RQ_MACHINE_PUT:
		return handle_machine_put(c, rq);
	case RQ_MACHINE_DROP:
		return handle_machine_drop(c, rq);
	default:
		REQUIRE(rq->type == RQ_OUTCOME);
		return handle_outcome(c, rq);
	}
}

static int unit_runs_and_deliveries(struct core *c)
{
	int rc = unit_saga(c);

	return rc == 0 ? unit_saga_delivery(c) : rc;
}

const struct sagas_hooks sagas_hooks = {
	.init = sagas_init,
	.fini = sagas_fini,
	.load = sagas_load,
	.ready = sagas_ready,
	.request = dispatch_request,
	.repeats = saga_answer_known,
	.unit = unit_runs_and_deliveries,
	.abandon = saga_deliveries_abandon,
	.admit = saga_delivery_admit,
	.sweep = sagas_sweep,
	.check = sagas_check,
};

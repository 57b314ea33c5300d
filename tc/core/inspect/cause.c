#include "tc/core/inspect/cause.h"

#include "base/hash.h"
#include "tc/core/database_waits.h"
#include "tc/core/inspect/core_causes.h"
#include "tc/core/inspect/late.h"
#include "tc/core/parts/match.h"

struct cause_walk {
	const struct core *core;
	uint64_t now_ms, wall_ms;
	cause_each_fn *each;
	void *ctx;
	const struct gtx *gtx;
	bool explained;          /* .gtx has a cause that makes it stuck */
	bool captured, prepared; /* the branch at hand */
};

void core_salt_causes(struct core *c, uint64_t salt)
{
	c->peers.cause_salt = salt;
}

uint64_t core_cause_id(const struct core *c, enum cause_kind kind,
		       struct bytes subject)
{
	return hash_keyed(c->peers.cause_salt, kind, subject) | 1;
}

uint64_t core_late_after_ms(const struct core *c)
{
	return c->config.late_after_ms;
}

static void report_cause(struct cause_walk *w, struct bytes subject,
			 struct cause_view *v)
{
	v->id = core_cause_id(w->core, v->kind, subject);
	v->gtx = w->gtx->party.number;
	v->gtx_kind = w->gtx->kind;
	v->name = w->gtx->name;
	v->captured = w->captured;
	v->prepared = w->prepared;
	w->explained |= !v->young && v->kind != CAUSE_BACKLOG;
	w->each(w->ctx, v);
}

static struct bytes resource_of_lane(const struct lane *lane)
{
	return lane ? lane->resource->name : BYTES("");
}

static void report_wait(struct cause_walk *w, const struct lane *lane,
			uint64_t waited_ms, bool decided, struct bytes error)
{
	const bool young = waited_ms <= w->core->config.late_after_ms;
	struct cause_view v = { .kind = CAUSE_WAITING,
				.resource = resource_of_lane(lane),
				.error = error,
				.since_wall_ms = w->wall_ms - waited_ms,
				.young = young,
				.late = decided && !young,
				.no_agent = lane && !lane_served(lane) };

	report_cause(w, v.resource, &v);
}

static void report_hung(struct cause_walk *w, enum cause_kind kind,
			const struct lane *lane, struct bytes error)
{
	struct cause_view v = { .kind = kind,
				.resource = resource_of_lane(lane),
				.error = error,
				.since_wall_ms = w->gtx->hung_wall_ms };

	report_cause(w, v.resource, &v);
}

static void report_paused(struct cause_walk *w, struct bytes by_whom)
{
	struct cause_view v = { .kind = CAUSE_PAUSED, .error = by_whom };

	report_cause(w, by_whom, &v);
}

static enum cause_kind kind_of_hung_branch(const struct branch *b)
{
	if (b->mode == MODE_MSG)
		return CAUSE_DEAD_LETTERS;
	if (b->status == BRANCH_STOP_RETRY)
		return CAUSE_FAILED;
	if (b->mode == MODE_XA)
		return CAUSE_HEURISTIC;
	/* Seata's clients send no difference, and fail for good only on dirty rows. */
	if (b->mode == MODE_AT && b->status == BRANCH_ROLLBACK_UNRETRYABLE &&
	    (branch_trouble(b)->detail.len > 0 || branch_is_seata(b)))
		return CAUSE_DIRTY_ROWS;
	return CAUSE_FAILED;
}

static void classify_branch(struct cause_walk *w, const struct branch *b)
{
	const struct trouble *t = branch_trouble(b);
	struct bytes error;
	uint64_t waited_ms;

	if (branch_finished(b->status))
		return;
	w->captured = branch_is_captured(b);
	w->prepared = prepared_is_abandoned(w->core, b);
	if (t->stopped.len > 0)
		report_paused(w, t->stopped);
	else if (branch_hung(b->status))
		report_hung(w, kind_of_hung_branch(b), b->job.lane, t->error);
	else if (late_branch_waits(w->core, b, w->wall_ms, &waited_ms, &error))
		report_wait(w, b->job.lane, waited_ms, true, error);
	w->captured = w->prepared = false;
}

/* Not even the timeout frees the locks of a prepared branch whose application is gone. */
static void classify_undecided_branch(struct cause_walk *w,
				      const struct branch *b)
{
	w->prepared = prepared_is_abandoned(w->core, b);
	if (w->prepared)
		report_wait(w, b->job.lane, gtx_age_ms(w->gtx, w->now_ms),
			    false, BYTES(""));
	w->prepared = false;
}

static void classify_backlog(struct cause_walk *w, const struct delivery *d)
{
	const struct backlog *backlog = d->backlog.backlog;
	struct cause_view v = { .kind = CAUSE_BACKLOG };

	if (!d->backlog.owner || backlog->level == BACKLOG_LOW)
		return;
	v.resource = backlog->target;
	v.error = backlog->level == BACKLOG_FULL
			  ? BYTES("the backlog reached its limit, and sends "
				  "were refused")
			  : BYTES("the backlog reached half of its limit");
	report_cause(w, v.resource, &v);
}

static uint64_t elapsed_ms(const struct cause_walk *w, uint64_t wall_ms)
{
	return w->wall_ms > wall_ms ? w->wall_ms - wall_ms : 0;
}

/* A saga may have long steps. It waits only if a step fails or has no agent. */
static void classify_saga(struct cause_walk *w)
{
	const struct gtx *g = w->gtx;
	const struct gtx_facts f = gtx_facts(g);
	const struct lane *lane = f.hindered ? f.hindered : f.asked;

	if (gtx_status_hung((int)g->status))
		report_hung(w, CAUSE_STUCK_SAGAS, f.hindered, f.error);
	else if (f.stalled)
		report_wait(w, lane, late_waited_ms(g, w->wall_ms), true,
			    f.error);
	else if (f.hindered || (lane && !lane_served(lane)))
		report_wait(w, lane, elapsed_ms(w, f.moved_wall_ms), false,
			    f.error);
}

/* A check-back begins at the message's timeout. */
static void classify_inquiry(struct cause_walk *w)
{
	const struct gtx *g = w->gtx;
	const bool engine = g->hooks->by_engine;
	uint64_t waited_ms =
		engine ? late_waited_ms(g, w->wall_ms)
		       : elapsed_ms(w, g->began_wall_ms + g->timeout_ms);

	report_wait(w, g->inquiry->job.lane, waited_ms, engine,
		    g->inquiry->error);
}

/* A decided holder that keeps its locks has the cause of its phase two. */
static void classify_holder(struct cause_walk *w)
{
	const struct gtx *g = w->gtx;
	const struct lock_blocking *b = &g->party.blocking;
	struct cause_view v = { .kind = CAUSE_BLOCKING };

	if (b->n_blocked == 0 || g->status != GTX_BEGIN ||
	    w->now_ms - b->first_ms <= w->core->config.late_after_ms)
		return;
	v.since_wall_ms = w->wall_ms - (w->now_ms - b->first_ms);
	report_cause(w, g->name, &v);
}

static void classify_running(struct cause_walk *w)
{
	const struct gtx *g = w->gtx;
	uint64_t late_ms;

	if (g->kind == KIND_SAGA)
		classify_saga(w);
	else if (inquiry_is_open(g))
		classify_inquiry(w);
	classify_holder(w);
	LIST_EACH(node, &g->branches) {
		if (g->status == GTX_BEGIN)
			classify_undecided_branch(w, branch_at(node));
		else
			classify_branch(w, branch_at(node));
	}
	if (w->explained)
		return;
	/* No resource is to blame, and the transaction must still be counted. */
	late_ms = late_by(w->core, g, w->wall_ms);
	if (gtx_status_hung((int)gtx_shown(g)))
		report_hung(w, CAUSE_FAILED, NULL, gtx_facts(g).error);
	else if (late_ms > 0)
		report_wait(w, NULL, late_ms, true, gtx_facts(g).error);
}

static void classify_gtx(struct cause_walk *w, const struct gtx *g)
{
	w->gtx = g;
	w->explained = false;
	if (g->stopped.len > 0)
		report_paused(w, g->stopped);
	if (g->in_doubt)
		report_cause(
			w, BYTES(""),
			&(struct cause_view){
				.kind = CAUSE_IN_DOUBT,
				.since_wall_ms = w->core->hold.since_wall_ms });
	if (!gtx_is_frozen(g))
		classify_running(w);
	if (g->backlog.n_counted == 0)
		return;
	LIST_EACH(node, &g->branches)
		if (branch_at(node)->delivery)
			classify_backlog(w, branch_at(node)->delivery);
}

uint64_t core_causes(const struct core *c, uint64_t after, size_t limit,
		     uint64_t now_ms, cause_each_fn *each, void *ctx)
{
	struct cause_walk w = { .core = c,
				.now_ms = now_ms,
				.wall_ms = late_wall_ms(c, now_ms),
				.each = each,
				.ctx = ctx };
	size_t at = roll_above(&c->roll, after);

	for (size_t i = 0; i < limit; i++) {
		const struct gtx *g = roll_up(&c->roll, &at);

		if (!g)
			return 0;
		classify_gtx(&w, g);
		after = g->party.number;
	}
	return after;
}

struct cause_search {
	uint64_t id;
	const struct gtx_filter *filter; /* by its .resource; NULL: by .id */
	const struct peers *peers;
	bool found;
};

static void match_cause(void *ctx, const struct cause_view *v)
{
	struct cause_search *search = ctx;

	search->found |=
		search->filter
			? match_resource(search->filter, v->resource) ||
				  match_resource(search->filter,
						 peers_database(search->peers,
								v->resource))
			: v->id == search->id;
}

static bool find_cause(const struct core *c, const struct gtx *g,
		       struct cause_search search, uint64_t now_ms)
{
	struct cause_walk w = { .core = c,
				.now_ms = now_ms,
				.wall_ms = late_wall_ms(c, now_ms),
				.each = match_cause,
				.ctx = &search };

	classify_gtx(&w, g);
	return search.found;
}

bool cause_applies(const struct core *c, const struct gtx *g, uint64_t id,
		   uint64_t now_ms)
{
	return find_cause(c, g, (struct cause_search){ .id = id }, now_ms);
}

bool cause_names_resource(const struct core *c, const struct gtx *g,
			  const struct gtx_filter *f, uint64_t now_ms)
{
	return find_cause(
		c, g, (struct cause_search){ .filter = f, .peers = &c->peers },
		now_ms);
}

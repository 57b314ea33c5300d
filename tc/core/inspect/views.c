#include "tc/core/core_view.h"

#include "base/xid.h"
#include "tc/core/database_waits.h"
#include "tc/core/inspect/cause.h"
#include "tc/core/inspect/late.h"
#include "tc/core/message.h"
#include "tc/core/model.h"
#include "tc/core/operation.h"
#include "tc/core/parts/match.h"

/*
 * Questions that change nothing.
 */

static uint64_t until(const struct timer *t, uint64_t now_ms)
{
	if (t->node.at == 0)
		return UINT64_MAX;
	return t->node.due > now_ms ? t->node.due - now_ms : 0;
}

struct due {
	uint64_t in_ms; /* UINT64_MAX: never */
	enum next_event what;
};

static struct due due_of_branch(const struct core *c, const struct branch *b,
				uint64_t now_ms)
{
	struct due due = { until(&b->job.timer, now_ms), NEXT_ATTEMPT };

	if (b->job.place == PLACE_FLIGHT)
		due.what = NEXT_ANSWER;
	else if (delivery_rest_ms(c, b) > 0)
		due.what = NEXT_DELIVERY;
	return due;
}

/* What happens next by itself: the time-out, or the earliest branch. */
static struct due next_due(const struct core *c, const struct gtx *g,
			   const struct gtx_facts *f, uint64_t now_ms)
{
	struct due due = { until(f->timer, now_ms), f->next };

	LIST_EACH(node, &g->branches) {
		struct due d = due_of_branch(c, branch_at(node), now_ms);

		if (d.in_ms < due.in_ms)
			due = d;
	}
	if (due.in_ms == UINT64_MAX)
		due.what = NEXT_NONE;
	return due;
}

static struct bytes last_error(const struct gtx *g, const struct gtx_facts *f)
{
	struct bytes error = f->error;
	int worst = 0;

	/* A branch that hangs comes before one that is retried, and that before a finished one. */
	LIST_EACH(node, &g->branches) {
		const struct branch *b = branch_at(node);
		const int rank = branch_hung(b->status)       ? 2
				 : branch_finished(b->status) ? 0
							      : 1;

		if (branch_trouble(b)->error.len == 0 || rank < worst)
			continue;
		error = branch_trouble(b)->error;
		worst = rank;
	}
	return inquiry_is_open(g) ? g->inquiry->error : error;
}

/* ---- why it is not finished yet ---- */

static const char *why_due(const struct job *j, bool delayed)
{
	return delayed ? "waiting for the scheduled delivery time"
	       : j->busy
		       ? "the participant reported work in progress; polling it"
		       : "the last attempt failed; waiting to retry";
}

static const char *why_job(const struct job *j, bool delayed)
{
	switch (j->place) {
	case PLACE_BLOCKED:
		return "waiting for another branch to complete";
	case PLACE_QUEUED:
		return lane_served(j->lane)
			       ? "the participant is at its concurrency limit"
			       : "no agent is connected for this resource";
	case PLACE_FLIGHT:
		return "waiting for the participant to respond";
	case PLACE_DUE:
		return why_due(j, delayed);
	case PLACE_HELD:
		return "storing the operator's resolution";
	case PLACE_HUNG:
		return "needs an operator";
	case PLACE_STOPPED:
		return "paused by an operator";
	default:
		return NULL;
	}
}

static const char *why_branch(const struct core *c, const struct branch *b)
{
	const struct trouble *t = branch_trouble(b);
	const struct gtx *holder = late_key_holder(c, b);

	if (t->given_up.len > 0)
		return (const char *)t->given_up.data;
	if (branch_finished(b->status))
		return NULL;
	if (t->stopped.len > 0)
		return (const char *)t->stopped.data;
	if (b->gtx->stopped.len > 0)
		return "the whole transaction is paused";
	if (b->gtx->status == GTX_BEGIN)
		return b->delivery && b->delivery->line.stands
			       ? "holding back later messages with the same key until commit or rollback"
			       : "waiting for commit or rollback";
	if (b->job.place == PLACE_HUNG && b->mode == MODE_MSG)
		return "dead letter: waiting for an operator to retry it";
	if (holder && holder->status == GTX_BEGIN)
		return "waiting for an undecided message that holds the same key";
	if (holder)
		return "waiting for an earlier message with the same key";
	return why_job(&b->job, delivery_rest_ms(c, b) > 0);
}

static const char *why_check(const struct job *j)
{
	if (j->place == PLACE_QUEUED && !lane_served(j->lane))
		return "the producer did not commit or roll back, and no agent "
		       "is connected for the check-back";
	return "the producer did not commit or roll back; check-back in "
	       "progress";
}

static const char *why_engine(const struct job *j)
{
	if (j->place == PLACE_QUEUED && !lane_served(j->lane))
		return "no instance of the service that runs this saga is "
		       "connected";
	return "waiting for the service that runs this saga to end it";
}

static const char *why_gtx(const struct gtx *g, const struct gtx_facts *f)
{
	if (g->stopped.len > 0)
		return (const char *)g->stopped.data;
	if (g->in_doubt)
		return "in doubt: the coordinator is on hold after a restore";
	if (g->status != GTX_BEGIN)
		return NULL; /* see its branches */
	if (inquiry_is_open(g))
		return g->hooks->by_engine ? why_engine(&g->inquiry->job)
					   : why_check(&g->inquiry->job);
	if (f->waits.why.len > 0)
		return (const char *)f->waits.why.data;
	if (f->outlasts_deadline)
		return "a step keeps failing, and the deadline is suspended: a point of no return, "
		       "or a step with neither an undo nor the mark harmless, may have run";
	return g->kind == KIND_SAGA ? "the saga is running"
				    : "waiting for commit or rollback";
}

/* Alone, not with the whole. */
static size_t n_stopped(const struct gtx *g)
{
	size_t n = 0;

	LIST_EACH(node, &g->branches) {
		const struct branch *b = branch_at(node);

		n += branch_trouble(b)->stopped.len > 0 &&
		     !branch_finished(b->status);
	}
	return g->stopped.len > 0 ? 0 : n;
}

static size_t n_given_up(const struct gtx *g)
{
	size_t n = 0;

	LIST_EACH(node, &g->branches)
		n += branch_trouble(branch_at(node))->given_up.len > 0;
	return n;
}

static struct gtx_view view_of(const struct core *c, const struct gtx *g,
			       uint64_t now_ms)
{
	const struct gtx_facts f = gtx_facts(g);
	struct due due = next_due(c, g, &f, now_ms);
	struct gtx_view v = {
		.number = g->party.number,
		.status = gtx_shown(g),
		.name = g->name,
		.application = g->application,
		.owner = g->owner,
		.began_wall_ms = g->began_wall_ms,
		.age_ms = gtx_age_ms(g, now_ms),
		.decided_ms = g->decided_wall_ms ? now_ms - g->decided_ms : 0,
		.timeout_ms = g->timeout_ms,
		.n_branches = g->n_listed,
		.n_locks = gtx_count_locks(g),
		.next_due_ms = due.in_ms,
		.next = due.what,
		.last_error = last_error(g, &f),
		.rollback_reason = g->rollback_reason,
		.kind = g->kind,
		.by_engine = g->hooks->by_engine,
		.why = why_gtx(g, &f),
		.trace = *g->trace,
		.late_ms = late_by(c, g, late_wall_ms(c, now_ms)),
		.hung_wall_ms = g->hung_wall_ms,
		.told = g->told,
		.revision = gtx_revision(g),
		.business_key = f.key,
		.machine = f.machine,
		.version = f.version,
		.n_awaited = f.waits.n,
		.awaited_task = f.waits.task,
		.awaited_step = f.waits.step,
		.awaited_until_wall_ms = f.waits.until_wall_ms,
		.in_doubt = g->in_doubt,
		.stopped = g->stopped.len > 0,
		.n_stopped = n_stopped(g),
		.n_given_up = n_given_up(g),
		.n_skipped = f.skipped,
		.can_cancel = message_cancellable(c, g),
	};

	if (!gtx_is_frozen(g) &&
	    (gtx_status_hung((int)g->status) || v.late_ms > 0))
		v.can_skip = f.failing;
	if (g->inquiry && !v.by_engine)
		v.check = g->inquiry->job.lane->resource->name;
	return v;
}

/* ---- the list ---- */

static bool on_resource(const struct gtx *g, const struct gtx_filter *f)
{
	LIST_EACH(node, &g->branches) {
		const struct branch *b = branch_at(node);
		const struct delivery *d = b->delivery;

		if (resource_matches(f, b->job.lane->resource) ||
		    match_resource(f, match_database_of(b->sql)) ||
		    (d && match_subscriber(f, d->topic, d->subscriber)))
			return true;
	}
	return false;
}

/* A saga has no branches; it is on the resource of the step that it calls or retries. */
static bool calls_resource(const struct gtx *g, const struct gtx_filter *f)
{
	const struct gtx_facts facts = gtx_facts(g);

	return (facts.asked &&
		match_resource(f, facts.asked->resource->name)) ||
	       (facts.hindered &&
		match_resource(f, facts.hindered->resource->name));
}

static bool has_error(const struct gtx *g, const struct gtx_filter *f)
{
	LIST_EACH(node, &g->branches)
		if (match_error(f, branch_trouble(branch_at(node))->error))
			return true;
	return match_error(f, gtx_facts(g).error) ||
	       match_error(f, g->rollback_reason) ||
	       (inquiry_is_open(g) && match_error(f, g->inquiry->error));
}

static bool has_branch(const struct core *c, const struct gtx *g, uint64_t id)
{
	const struct branch *b = branch_find(c, id);

	return b && b->gtx == g;
}

static bool has_mode(const struct gtx *g, uint64_t modes)
{
	LIST_EACH(node, &g->branches)
		if (modes & UINT64_C(1) << branch_at(node)->mode)
			return true;
	return false;
}

static bool is_xid_of(const struct core *c, const struct gtx *g,
		      struct bytes text)
{
	struct bytes coordinator;
	uint64_t n;

	return text.len > c->config.coordinator.len &&
	       xid_parse(text, &coordinator, &n) == OK &&
	       n == g->party.number &&
	       match_equal(coordinator, c->config.coordinator);
}

static bool matches_text(const struct core *c, const struct gtx *g,
			 const struct gtx_filter *f)
{
	struct match_subject subject = { .number = g->party.number,
					 .name = g->name,
					 .application = g->application,
					 .began_wall_ms = g->began_wall_ms };
	struct gtx_filter rest;

	if (f->business_key.len + f->key_end.len + f->text.len > 0)
		subject.business_key = gtx_facts(g).key;
	if (!is_xid_of(c, g, f->text))
		return match_filter(f, &subject);
	rest = *f;
	rest.text = BYTES("");
	return match_filter(&rest, &subject);
}

static bool matches_age(const struct gtx *g, const struct gtx_filter *f,
			uint64_t now_ms)
{
	uint64_t age_ms = gtx_age_ms(g, now_ms);

	return age_ms >= f->age_ms_min &&
	       (f->age_ms_max == 0 || age_ms <= f->age_ms_max);
}

/* What costs least comes first. */
static bool matches(const struct core *c, const struct gtx *g,
		    const struct gtx_filter *f, uint64_t now_ms)
{
	if (f->kinds && !(f->kinds & 1u << g->kind))
		return false;
	if (!match_status(f, (int)gtx_shown(g)))
		return false;
	if (f->in_doubt && !g->in_doubt)
		return false;
	if (f->hung && !gtx_status_hung((int)gtx_shown(g)))
		return false;
	if (f->late && late_by(c, g, late_wall_ms(c, now_ms)) == 0)
		return false;
	if (f->attention && !gtx_status_hung((int)gtx_shown(g)) &&
	    late_by(c, g, late_wall_ms(c, now_ms)) == 0)
		return false;
	if (f->stopped && g->stopped.len == 0 && n_stopped(g) == 0)
		return false;
	if (!matches_age(g, f, now_ms) || !matches_text(c, g, f))
		return false;
	if (f->modes && !has_mode(g, f->modes))
		return false;
	if (f->incident && !cause_applies(c, g, f->incident, now_ms))
		return false;
	if (f->branch && !has_branch(c, g, f->branch))
		return false;
	if (f->error.len > 0 && !has_error(g, f))
		return false;
	return f->resource.len == 0 || on_resource(g, f) ||
	       calls_resource(g, f) || cause_names_resource(c, g, f, now_ms);
}

static size_t first_place(const struct core *c, const struct gtx_filter *f)
{
	if (!f->newest_first)
		return roll_above(&c->roll, f->after);
	return roll_below(&c->roll, f->after ? f->after : UINT64_MAX);
}

static const struct gtx *next_place(const struct core *c,
				    const struct gtx_filter *f, size_t *at)
{
	return f->newest_first ? roll_down(&c->roll, at)
			       : roll_up(&c->roll, at);
}

size_t core_list(const struct core *c, const struct gtx_filter *filter,
		 uint64_t now_ms, bool (*each)(void *ctx, struct gtx_view),
		 void *ctx)
{
	size_t n = 0, scanned = 0, at = first_place(c, filter);
	const struct gtx *g;

	while (n < filter->limit && (g = next_place(c, filter, &at))) {
		if (matches(c, g, filter, now_ms)) {
			n++;
			if (!each(ctx, view_of(c, g, now_ms)))
				break;
		}
		if (++scanned == filter->scan_max) {
			*filter->cut_at = g->party.number;
			break;
		}
	}
	return n;
}

size_t core_count(const struct core *c, const struct gtx_filter *filter,
		  uint64_t now_ms)
{
	size_t n = 0, at = 0;
	const struct gtx *g;

	while (n < filter->limit && (g = roll_up(&c->roll, &at)))
		n += matches(c, g, filter, now_ms);
	return n;
}

/* ---- one of them ---- */

static struct branch_view view_of_branch(const struct core *c,
					 const struct branch *b,
					 uint64_t now_ms)
{
	const struct trouble *t = branch_trouble(b);
	struct branch_view v = {
		.id = b->id,
		.mode = b->mode,
		.status = branch_shown(b),
		.resource = b->job.lane->resource->name,
		.application = b->job.lane->application,
		.instance = b->job.instance,
		.application_data = b->application_data,
		.sql = b->sql,
		.attempts = b->job.attempts,
		.next_due_ms = until(&b->job.timer, now_ms),
		.in_flight = b->job.place == PLACE_FLIGHT,
		.last_error = t->error,
		.detail = t->detail,
		.participant = b->participant,
		.failures = b->job.failures,
		.why = why_branch(c, b),
		.stopped = branch_is_stopped(b),
		.given_up = t->given_up.len > 0,
		.released = t->released,
		.n_released = t->n_released,
		.no_agent = !branch_finished(b->status) &&
			    lane_lacks_agent(b->job.lane),
		.prepared = prepared_of(c, b),
	};

	if (!branch_finished(b->status) && !branch_hung(b->status)) {
		v.resolution = b->resolution;
		v.values = t->values;
	}
	if (b->delivery) {
		const struct gtx *holder = late_key_holder(c, b);

		v.topic = b->delivery->topic;
		v.subscriber = b->delivery->subscriber;
		v.key = b->delivery->key;
		v.waits_for = holder ? holder->party.number : 0;
		v.deliver_after_ms = b->delivery->after_ms;
		v.n_schedule = record_schedule_len(b->delivery->schedule);
	}

	if (branch_locks(b)) {
		v.lock_keys = lock_set_shown(branch_locks(b));
		v.n_lock_keys = branch_locks(b)->n;
	}
	return v;
}

int core_show(const struct core *c, uint64_t number, uint64_t now_ms,
	      struct gtx_view *view,
	      void (*branch)(void *ctx, struct branch_view), void *ctx)
{
	const struct gtx *g = gtx_find(c, number);

	if (!g)
		return E_NOTFOUND;
	*view = view_of(c, g, now_ms);
	LIST_EACH(node, &g->branches)
		if (branch)
			branch(ctx, view_of_branch(c, branch_at(node), now_ms));
	return OK;
}

bool core_gave(const struct core *c, uint64_t number)
{
	return ids_gave(&c->ids, number);
}

bool core_is_id(const struct core *c, uint64_t number)
{
	return ids_within(&c->ids, number);
}

size_t core_orphaned(const struct core *c, uint64_t now_ms,
		     void (*each)(void *ctx, struct orphaned_view), void *ctx)
{
	size_t n = 0;

	for (size_t i = 0; i < c->orphaned.n; i++) {
		const struct orphaned_entry *e = &c->orphaned.entries[i];
		const struct orphaned_view view = {
			.gtx = e->gtx,
			.branch = e->branch,
			.captured = bytes_of(e->captured),
			.reason = e->reason,
			.resource = { e->resource, e->resource_len },
			.since_wall_ms = e->since_wall_ms,
		};

		if (e->expires_ms <= now_ms)
			continue;
		n++;
		if (each)
			each(ctx, view);
	}
	return n;
}

void core_numbers(const struct core *c, uint64_t *first, uint64_t *skipped)
{
	const struct id_gap *last =
		c->ids.n_gaps ? &c->ids.gaps[c->ids.n_gaps - 1] : NULL;

	*first = c->ids.next;
	*skipped = last && last->to == *first ? last->to - last->from : 0;
}

/* An unfinished transaction, and the branch if it is not 0. */
static int find_by_xid(const struct core *c, struct bytes xid, uint64_t branch,
		       const struct gtx **g, const struct branch **b)
{
	*g = gtx_of_xid(c, xid);
	*b = *g && branch != 0 ? branch_find(c, branch) : NULL;
	if (!*g || (branch != 0 && (!*b || (*b)->gtx != *g)))
		return E_NOTFOUND;
	return OK;
}

int core_owner(const struct core *c, struct bytes xid, uint64_t branch,
	       struct bytes *application)
{
	const struct branch *b;
	const struct gtx *g;

	if (find_by_xid(c, xid, branch, &g, &b) != OK)
		return E_NOTFOUND;
	*application = b && b->job.lane->application.len > 0
			       ? b->job.lane->application
			       : g->application;
	return OK;
}

struct bytes core_database(const struct core *c, struct bytes resource)
{
	return peers_database(&c->peers, resource);
}

int core_resource(const struct core *c, struct bytes xid, uint64_t branch,
		  struct bytes *resource)
{
	const struct branch *b;
	const struct gtx *g;

	if (find_by_xid(c, xid, branch, &g, &b) != OK || !b)
		return E_NOTFOUND;
	*resource = b->job.lane->resource->name;
	return OK;
}

int core_outcome(const struct core *c, uint64_t number, enum gtx_status *status)
{
	const struct tomb *tomb = tombs_find(&c->tombs, number);

	if (!tomb)
		return E_NOTFOUND;
	*status = tomb->status;
	return OK;
}

enum end_mark core_end_mark(const struct core *c, uint64_t number)
{
	const struct tomb *tomb = tombs_find(&c->tombs, number);

	return tomb ? tomb->mark : END_CONFIRMED;
}

uint64_t core_tombstone_owner(const struct core *c, uint64_t number)
{
	const struct tomb *tomb = tombs_find(&c->tombs, number);

	return tomb ? tomb->owner : 0;
}

void core_topics(const struct core *c,
		 bool (*each)(void *ctx, struct topic_view), void *ctx)
{
	LIST_EACH(node, &c->topics.all)
		LIST_EACH(of_topic, &TOPIC_OF(node)->subscribers) {
			const struct subscriber *s = SUBSCRIBER_OF(of_topic);
			struct topic_view v = { s->topic->name, s->name,
						s->resource, s->participant,
						s->needs_receipt };

			if (!each(ctx, v))
				return;
		}
}

struct core_stats core_stats(const struct core *c)
{
	struct core_stats s = c->stats;

	s.gtx_now = c->roll.count;
	s.locks_now = c->locks.held.rows + c->locks.held.constraints +
		      c->n_unreleased;
	s.waiters_now = c->n_waiters + c->n_database_waiters;
	s.peers_now = c->peers.n_agents;
	s.dead_letters_now = c->n_dead_letters;
	s.delayed_now = c->delayed.transactions;
	s.backlog_now = c->backlogs.total.transactions;
	s.subscribers_now = c->topics.n_subscribers;
	s.origins_now = c->peers.by_id.count - c->peers.n_agents;
	s.tombstones_now = tombs_count(&c->tombs);
	return s;
}

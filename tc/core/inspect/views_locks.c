#include "tc/core/core_view.h"

#include "base/decimal.h"
#include "tc/core/database_waits.h"
#include "tc/core/deadlock/deadlock.h"
#include "tc/core/model.h"
#include "tc/core/queue.h"

/*
 * Who holds what, who waits for whom, and who is there: for people. Nothing
 * here changes anything.
 */

/* ---- locks ---- */

struct lock_walk {
	const struct core *core;
	const struct lock_filter *filter;
	uint64_t now_ms;
	bool (*each)(void *ctx, struct lock_view);
	void *ctx;
	size_t n;
	bool over;
};

/* The waiters without a listed row. A transaction's first branch in a database shows them. */
static size_t count_database_waiters(const struct core *c,
				     const struct branch *b)
{
	for (struct list *node = b->gtx->branches.next;
	     c->n_database_waiters > 0 && branch_at(node) != b;
	     node = node->next)
		if (branch_at(node)->job.lane->resource ==
			    b->job.lane->resource &&
		    branch_locks(branch_at(node)))
			return 0;
	return database_waits_count(c, b, BYTES(""));
}

/* Under capture, a waiter that names its row counts there alone. */
static size_t count_queue(const struct lock_crowd *crowd)
{
	const struct lock *l = crowd->lock;
	size_t n = 0;

	LIST_EACH(node, &crowd->queue) {
		const struct lock_slot *slot =
			CONTAINER_OF(node, struct lock_slot, in_queue);

		n += l->label.len > 0 ||
		     lock_shown_to(l, slot->wait->set).data == l->key;
	}
	return n;
}

static void give_locks(struct lock_walk *walk, const struct branch *b)
{
	const struct gtx *g = b->gtx;
	struct lock_view v = {
		.resource = b->job.lane->resource->name,
		.gtx = g->party.number,
		.branch = b->id,
		.captured = branch_is_captured(b),
		.status = gtx_shown(g),
		.age_ms = gtx_age_ms(g, walk->now_ms),
	};
	const struct lock_set *locks = branch_locks(b);
	const struct lock_crowd *crowd;

	for (size_t i = 0; i < locks->n && !walk->over; i++) {
		v.key = lock_set_shown(locks)[i];
		/* Captured rows are shared only here, because the database keeps writers apart. */
		v.shared = !v.captured && lock_set_shares(locks, i);
		crowd = b->locks ? lock_set_at(locks, i)->crowd : NULL;
		v.n_waiters = crowd ? count_queue(crowd) : 0;
		/* Under capture, the first key stands for the transaction's other rows. */
		if (v.captured)
			v.n_waiters +=
				i == 0 ? count_database_waiters(walk->core, b)
				       : database_waits_count(walk->core, b,
							      v.key);
		if (walk->filter->waited_for && v.n_waiters == 0)
			continue;
		walk->n++;
		walk->over = !walk->each(walk->ctx, v);
	}
}

static bool is_wanted(const struct lock_filter *f, const struct branch *b)
{
	if (!branch_locks(b))
		return false;
	if (b->gtx->party.number == f->after_gtx && b->id <= f->after_branch)
		return false;
	return f->resource.len == 0 ||
	       resource_matches(&(struct gtx_filter){ .resource = f->resource },
				b->job.lane->resource);
}

/* Its keys in the queue for hot rows appear as one lock of branch 0, while they are waited for. */
static void give_queue(struct lock_walk *walk, const struct gtx *g)
{
	const struct lock_filter *f = walk->filter;
	struct lock_view v = {
		.resource = BYTES(QUEUE_RESOURCE),
		.gtx = g->party.number,
		.status = gtx_shown(g),
		.age_ms = gtx_age_ms(g, walk->now_ms),
	};

	if (v.gtx == f->after_gtx ||
	    (f->resource.len > 0 && !bytes_equal(f->resource, v.resource)))
		return;
	v.n_waiters = queue_count_waiters(g, &v.key);
	if (v.n_waiters == 0)
		return;
	walk->over = walk->n++ >= f->limit || !walk->each(walk->ctx, v);
}

static void walk_gtx(struct lock_walk *walk, const struct gtx *g)
{
	if (g->queue)
		give_queue(walk, g);
	LIST_EACH(node, &g->branches) {
		const struct branch *b =
			CONTAINER_OF(node, struct branch, of_gtx);

		if (walk->n >= walk->filter->limit)
			walk->over = true;
		if (walk->over)
			return;
		if (is_wanted(walk->filter, b))
			give_locks(walk, b);
	}
}

size_t core_locks(const struct core *c, const struct lock_filter *filter,
		  uint64_t now_ms, bool (*each)(void *ctx, struct lock_view),
		  void *ctx)
{
	struct lock_walk walk = { c, filter, now_ms, each, ctx, 0, false };
	size_t at = roll_below(&c->roll, filter->after_gtx);
	const struct gtx *g;

	if (filter->waited_for && c->n_waiters + c->n_database_waiters == 0)
		return 0;
	while (!walk.over && (g = roll_up(&c->roll, &at)))
		walk_gtx(&walk, g);
	return walk.n;
}

/* ---- waits ---- */

/* `held`: the party has key i; else it is before the waiter in that key's queue. NULL: none. */
static const struct lock_party *blocker_at(const struct core *c,
					   const struct waiter *w, size_t i,
					   bool held)
{
	return held ? lock_holder(lock_set_at(w->set, i), &w->gtx->party,
				  lock_set_shares(w->set, i))
		    : lock_wait_before(&w->wait, &c->locks, i);
}

/* A request in the queue for hot rows has one edge to each of its blockers, on its last row. */
static bool give_queue_edges(const struct core *c, const struct waiter *w,
			     struct wait_view v,
			     bool (*each)(void *ctx, struct wait_view),
			     void *ctx)
{
	const size_t n = w->set->n;

	v.key = w->set->keys[0];
	v.n_holders = 1;
	for (size_t i = 0; i < 2 * n; i++) {
		const struct lock_party *p = blocker_at(c, w, i % n, i < n);
		size_t first = 0;

		if (!p)
			continue;
		while (blocker_at(c, w, first % n, first < n) != p)
			first++;
		v.held = i < n;
		v.holder = p->number;
		if (first == i && !each(ctx, v))
			return false;
	}
	return true;
}

static bool give_edges(const struct core *c, const struct waiter *w,
		       uint64_t now_ms,
		       bool (*each)(void *ctx, struct wait_view), void *ctx)
{
	uint64_t due = w->timer.node.due;
	struct wait_view v = {
		.waiter = w->gtx->party.number,
		.takes = w->wait.takes,
		.resource = w->rq->resource,
		.waited_ms = now_ms - w->since_ms,
		.left_ms = due > now_ms ? due - now_ms : 0,
	};

	if (w->rq->queue.attempts > 0)
		return give_queue_edges(c, w, v, each, ctx);
	for (size_t i = 0; i < w->set->n; i++) {
		const struct lock *l = lock_set_at(w->set, i);

		v.key = lock_shown_to(l, w->set);
		v.shared = lock_set_shares(w->set, i);
		v.n_holders = l->owner ? 1 : l->crowd->n_shares;
		for (int which = 0; which < 2; which++) {
			const struct lock_party *p =
				blocker_at(c, w, i, which == 0);

			v.held = which == 0;
			v.holder = p ? p->number : 0;
			if (p && !each(ctx, v))
				return false;
		}
	}
	return true;
}

void core_waits(const struct core *c, uint64_t now_ms,
		bool (*each)(void *ctx, struct wait_view), void *ctx)
{
	const struct gtx *g;
	size_t at = 0;

	while (c->n_waiters > 0 && (g = roll_up(&c->roll, &at))) {
		LIST_EACH(node, &g->party.waits) {
			const struct waiter *w = CONTAINER_OF(
				node, struct waiter, wait.of_party);

			if (!give_edges(c, w, now_ms, each, ctx))
				return;
		}
	}
}

void core_database_waits(const struct core *c, uint64_t now_ms,
			 bool (*each)(void *ctx,
				      const struct database_wait_view *),
			 void *ctx)
{
	LIST_EACH(node, &c->databases) {
		const struct database_waits *d =
			CONTAINER_OF(node, struct database_waits, node);

		for (size_t i = 0; i < d->n_waiters; i++) {
			const struct database_waiter *w = &d->waiters[i];
			const struct database_wait_view v = {
				.resource = d->resource,
				.holder_xid = w->fields[WAITER_HOLDER],
				.holder = w->holder,
				.pid = decimal_prefix(w->fields[WAITER_PID]),
				.user = w->fields[WAITER_USER],
				.application = w->fields[WAITER_APPLICATION],
				.table = w->fields[WAITER_TABLE],
				.key = w->key,
				.global = bytes_equal(w->fields[WAITER_GLOBAL],
						      BYTES("t")),
				.waited_ms = now_ms - w->since_ms,
			};

			if (!each(ctx, &v))
				return;
		}
	}
}

/* The first row that names the session's xid and, unless that is NULL, has this blocker. */
static const struct reported_wait *find_session(const struct core *c,
						uint64_t now_ms,
						uint64_t server,
						uint64_t session,
						const uint64_t *blocker)
{
	LIST_EACH(node, &c->detector.reports) {
		const struct wait_report *r =
			CONTAINER_OF(node, struct wait_report, node);

		if (r->server != server || !wait_report_is_valid(r, now_ms))
			continue;
		for (const struct reported_wait *w = r->waits;
		     w < r->waits + r->n_waits; w++)
			if (w->gtx && w->row.session == session &&
			    (!blocker || w->row.blocker == *blocker))
				return w;
	}
	return NULL;
}

void core_blocked(const struct core *c, uint64_t now_ms,
		  bool (*each)(void *ctx, const struct blocked_view *),
		  void *ctx)
{
	LIST_EACH(node, &c->detector.reports) {
		const struct wait_report *r =
			CONTAINER_OF(node, struct wait_report, node);

		for (const struct reported_wait *w = r->waits;
		     w < r->waits + r->n_waits; w++) {
			const struct wait_row *row = &w->row;
			const struct reported_wait *by;

			/* Under capture, several agents report the same wait. */
			if (row->state != WAIT_BLOCKED || !w->gtx ||
			    w != find_session(c, now_ms, r->server,
					      row->session, &row->blocker))
				continue;
			by = find_session(c, now_ms, r->server, row->blocker,
					  NULL);
			if (!each(ctx, &(struct blocked_view){
					       r->resource, row->table, w->gtx,
					       by ? by->gtx : 0, row->session,
					       row->blocker,
					       by && by->row.state == WAIT_IDLE,
					       row->for_ms + now_ms -
						       r->arrived_ms }))
				return;
		}
	}
}

void core_drains(const struct core *c, uint64_t now_ms,
		 void (*each)(void *ctx, const struct drain_view *), void *ctx)
{
	LIST_EACH(node, &c->databases) {
		const struct database_waits *d =
			CONTAINER_OF(node, struct database_waits, node);
		const struct database_drain *drain = &d->drain;
		const struct drain_view v = {
			.resource = d->resource,
			.role = drain->fields[DRAIN_ROLE],
			.process = drain->fields[DRAIN_PROCESS],
			.pid = decimal_prefix(drain->fields[DRAIN_PID]),
			.age_ms = drain->age_ms + (now_ms - drain->reported_ms),
		};

		if (now_ms < drain->expires_ms)
			each(ctx, &v);
	}
}

size_t core_unwatched(const struct core *c, struct unwatched_view *out,
		      size_t max)
{
	const struct lane *last = NULL;
	const struct gtx *g;
	size_t at = 0, n = 0;

	while (n < max && (g = roll_up(&c->roll, &at))) {
		LIST_EACH(node, &g->branches) {
			const struct branch *b = branch_at(node);
			const struct database_waits *d;
			struct unwatched_view v;
			size_t i = 0;

			if (!branch_locks(b) || b->job.lane == last ||
			    !branch_is_captured(b))
				continue;
			last = b->job.lane;
			v = (struct unwatched_view){ last->resource->name,
						     !lane_served(last) };
			d = database_waits_find(c, v.resource);
			if (!v.no_agent && d && d->report.len > 0)
				continue;
			while (i < n &&
			       !bytes_equal(out[i].resource, v.resource))
				i++;
			if (i == n && n < max)
				out[n++] = v;
		}
	}
	return n;
}

void core_prepared_holders(const struct core *c, uint64_t now_ms,
			   bool (*each)(void *ctx,
					const struct prepared_holder_view *),
			   void *ctx)
{
	const struct gtx *g;
	size_t at = 0;

	while ((g = roll_up(&c->roll, &at))) {
		const bool old =
			gtx_age_ms(g, now_ms) > c->config.late_after_ms;

		LIST_EACH(node, &g->branches) {
			const struct branch *b = branch_at(node);
			struct prepared_holder_view v;

			if (!prepared_of(c, b).is ||
			    b->status == BRANCH_REGISTERED ||
			    branch_finished(b->status))
				continue;
			v = (struct prepared_holder_view){
				.gtx = g->party.number,
				.branch = b->id,
				.name = g->name,
				.resource = b->job.lane->resource->name,
				.application = b->job.lane->application,
				.no_agent = lane_lacks_agent(b->job.lane),
			};
			if ((old || v.no_agent) && !each(ctx, &v))
				return;
		}
	}
}

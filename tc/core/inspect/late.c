#include "tc/core/inspect/late.h"

static uint64_t elapsed_ms(uint64_t wall_ms, uint64_t then_ms)
{
	return wall_ms > then_ms ? wall_ms - then_ms : 0;
}

uint64_t late_wall_ms(const struct core *c, uint64_t now_ms)
{
	return c->wall_ms + (now_ms - c->now_ms);
}

static uint64_t branch_waited_ms(const struct branch *b, uint64_t decided_ms)
{
	uint64_t after = b->delivery ? b->delivery->after_ms : 0;

	if (branch_finished(b->status) || branch_trouble(b)->stopped.len > 0)
		return 0;
	return elapsed_ms(decided_ms, after);
}

uint64_t late_waited_ms(const struct gtx *g, uint64_t wall_ms)
{
	uint64_t decided_ms = elapsed_ms(wall_ms, g->decided_wall_ms),
		 waited = 0;

	if (g->decided_wall_ms == 0)
		return 0;
	if (gtx_facts(g).stalled)
		return decided_ms;
	LIST_EACH(node, &g->branches) {
		uint64_t ms = branch_waited_ms(branch_at(node), decided_ms);

		if (ms > waited)
			waited = ms;
	}
	return waited;
}

/* For how long its step has failed, or has had no agent. */
static uint64_t saga_failing_ms(const struct gtx *g, uint64_t wall_ms)
{
	const struct gtx_facts f = gtx_facts(g);

	if (!f.hindered && (!f.asked || lane_served(f.asked)))
		return 0;
	return elapsed_ms(wall_ms, f.moved_wall_ms);
}

uint64_t late_by(const struct core *c, const struct gtx *g, uint64_t wall_ms)
{
	uint64_t waited;

	if (gtx_is_frozen(g) || gtx_status_hung((int)g->status))
		return 0;
	waited = g->kind == KIND_SAGA && g->decided_wall_ms == 0
			 ? saga_failing_ms(g, wall_ms)
			 : late_waited_ms(g, wall_ms);
	return waited > c->config.late_after_ms ? waited : 0;
}

/* ---- for whom ---- */

const struct gtx *late_key_holder(const struct core *c, const struct branch *b)
{
	const struct delivery *d = b->delivery;
	const struct key_place *first;

	if (!d || !d->line.stands || d->line.first ||
	    b->job.place != PLACE_BLOCKED)
		return NULL;
	first = key_lines_first(&c->lines, &d->line);
	d = CONTAINER_OF((struct key_place *)(uintptr_t)first, struct delivery,
			 line);
	return d->branch->gtx;
}

/* An alert must not blame the target for a sender that holds the key. */
static struct bytes why_late(const struct core *c, const struct branch *b)
{
	const struct gtx *holder = late_key_holder(c, b);

	if (holder && holder->status == GTX_BEGIN)
		return BYTES("an undecided message holds the key of the oldest "
			     "delivery; `treaty tx show` names it");
	if (holder && branch_trouble(b)->error.len == 0 &&
	    gtx_status_hung((int)gtx_shown(holder)))
		return BYTES("an earlier message with the same key is a dead "
			     "letter or paused; `treaty tx show` names it");
	return branch_trouble(b)->error;
}

static void count_waiting_transaction(struct resource *r, const struct gtx *g,
				      uint64_t late_ms, struct bytes error)
{
	struct tally *t = &r->tally;

	if (t->last != g->party.number) { /* it may have several there */
		t->last = g->party.number;
		t->n_waiting++;
		t->n_late += late_ms > 0;
	}
	if (late_ms <= t->late_ms && t->n_waiting > 1)
		return;
	t->late_ms = late_ms;
	t->gtx = g->party.number;
	t->error = error;
}

/* Is it its participant that it waits for? Who stands in a line for it does, too,
 * whoever is first there. */
static bool waits_for_participant(const struct branch *b)
{
	enum place at = b->job.place;

	return at == PLACE_QUEUED || at == PLACE_FLIGHT || at == PLACE_DUE ||
	       at == PLACE_HELD ||
	       (at == PLACE_BLOCKED && b->delivery &&
		b->delivery->line.stands && b->gtx->n_committing_xa == 0);
}

bool late_branch_waits(const struct core *c, const struct branch *b,
		       uint64_t wall_ms, uint64_t *waited_ms,
		       struct bytes *error)
{
	uint64_t decided_wall_ms = b->gtx->decided_wall_ms;
	uint64_t waited =
		branch_waited_ms(b, elapsed_ms(wall_ms, decided_wall_ms));

	if (decided_wall_ms == 0 || !waits_for_participant(b) ||
	    (waited == 0 && b->delivery && b->delivery->after_ms > 0))
		return false;
	*waited_ms = waited;
	*error = waited > c->config.late_after_ms ? why_late(c, b)
						  : branch_trouble(b)->error;
	return true;
}

static void count_gtx(const struct core *c, const struct gtx *g,
		      uint64_t wall_ms)
{
	uint64_t after_ms = c->config.late_after_ms;
	const struct gtx_facts f = gtx_facts(g);

	if (gtx_is_frozen(g))
		return;
	if (f.asked)
		count_waiting_transaction(
			f.asked->resource, g,
			g->decided_wall_ms ? late_by(c, g, wall_ms) : 0,
			f.error);
	LIST_EACH(node, &g->branches) {
		const struct branch *b = branch_at(node);
		struct bytes error;
		uint64_t waited;

		if (late_branch_waits(c, b, wall_ms, &waited, &error))
			count_waiting_transaction(
				b->job.lane->resource, g,
				waited > after_ms ? waited : 0, error);
	}
}

bool late_unserved(const struct resource *r)
{
	LIST_EACH(node, &r->lanes) {
		const struct lane *lane =
			CONTAINER_OF(node, struct lane, of_resource);

		if (!list_empty(&lane->waiting) && !lane_served(lane))
			return true;
	}
	return false;
}

static struct resource *next_resource(const struct core *c, struct resource *r)
{
	struct map_node *n =
		map_next(&c->peers.resources, r ? &r->by_name : NULL);

	return n ? CONTAINER_OF(n, struct resource, by_name) : NULL;
}

static void note_absent_agent(struct resource_view *v, const struct resource *r,
			      uint64_t wall_ms)
{
	if (peer_left_lately(r->last_agent, wall_ms)) {
		v->lacks_agent = true;
		v->application = r->last_agent->application;
		v->gone_wall_ms = r->last_agent->gone_wall_ms;
	}
	LIST_EACH(node, &r->lanes) {
		const struct lane *lane =
			CONTAINER_OF(node, struct lane, of_resource);

		if (!v->lacks_agent && lane_lacks_agent(lane)) {
			v->lacks_agent = true;
			v->application = lane->application;
		}
	}
}

void core_resources(const struct core *c, uint64_t now_ms,
		    bool (*each)(void *ctx, struct resource_view), void *ctx)
{
	uint64_t wall_ms = late_wall_ms(c, now_ms);

	for (struct resource *r = next_resource(c, NULL); r;
	     r = next_resource(c, r))
		r->tally = (struct tally){ 0 };
	for (size_t i = 0; i < c->roll.n; i++)
		if (c->roll.entries[i].item)
			count_gtx(c, c->roll.entries[i].item, wall_ms);
	for (struct resource *r = next_resource(c, NULL); r;
	     r = next_resource(c, r)) {
		struct resource_view v = {
			.name = r->name,
			.database = bytes_of(r->database),
			.n_waiting = r->tally.n_waiting,
			.n_late = r->tally.n_late,
			.late_ms = r->tally.late_ms,
			.gtx = r->tally.gtx,
			.last_error = r->tally.error,
			.served = !late_unserved(r),
		};

		note_absent_agent(&v, r, wall_ms);
		if (!each(ctx, v))
			return;
	}
}

void core_needs(const struct core *c,
		void (*each)(void *ctx, struct bytes resource,
			     struct bytes application),
		void *ctx)
{
	for (struct resource *r = next_resource(c, NULL); r;
	     r = next_resource(c, r))
		LIST_EACH(node, &r->lanes)
			each(ctx, r->name,
			     CONTAINER_OF(node, struct lane, of_resource)
				     ->application);
}

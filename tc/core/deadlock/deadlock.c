#include "tc/core/deadlock/deadlock.h"

#include "base/hash.h"
#include "base/xid.h"
#include "tc/core/answer.h"
#include "tc/core/database_waits.h"
#include "tc/core/deadlock/wait_graph.h"
#include "tc/core/queue.h"
#include "tc/core/register.h"
#include "tc/core/request.h"

/* Ignore a report whose view of the locks may be older than this. */
#define FRESH_MS 1500
/* A session that is idle for so long counts as waiting for its global transaction. */
#define IDLE_MS 1000
/* A wait for a session of the same transaction may end once that is idle for so long. */
#define OWN_CALLER_MS 3000
/* A verdict's time to take effect. After that, a wait that is still reported gets it again. */
#define PENDING_MS 2000
/* For so long, a victim's client can ask why its statement was cancelled. */
#define CLAIM_MS     10000
#define VERDICTS_MAX 1024
/* The result of sees_all() is cached for so long. */
#define COVERAGE_MS 1000
/* A search of a larger graph is followed by a pause of a millisecond for each so many edges. */
#define EDGES_AT_ONCE 2000
#define EDGES_PER_MS  100

/*
 * The kinds of vertex that are no sessions: a global transaction, its wait for a global
 * lock in the coordinator, and one vertex for all blocked undos. A session's space is its
 * server's number with the top bit set.
 */
enum { SPACE_GTX, SPACE_COORDINATOR, SPACE_UNDOS };
#define SERVER_BIT (UINT64_C(1) << 63)

/*
 * An order to end one statement's wait, which an agent was given. With `awaits_claim`,
 * the statement's client will ask for the reason, by handle_victim().
 */
struct given_verdict {
	enum wait_reason reason; /* none: the slot is free */
	uint64_t gtx, holder;
	uint64_t server, session, statement;
	uint64_t given_ms;
	bool awaits_claim;
};

/*
 * The wait for which an edge stands: either a reported session's, or a waiter's in the
 * coordinator.
 */
struct graph_wait {
	const struct reported_wait *reported;
	struct waiter *waiter;
	const struct gtx *gtx; /* NULL: it has none that is open */
	uint64_t server;
	bool is_outside; /* with .waiter: see WAIT_IS_OUTSIDE */
};

struct cycle_search {
	struct core *c;
	const struct wait_report *asker;
	uint64_t instant; /* a report's number, which every edge spans */
	struct wait_graph graph;
	struct graph_wait *waits;
	size_t n_waits;
};

static struct wait_report *report_at(struct list *node)
{
	return CONTAINER_OF(node, struct wait_report, node);
}

static bool is_waiting(const struct wait_row *row)
{
	return row->state == WAIT_BLOCKED || row->state == WAIT_AWAITS;
}

static const struct gtx *open_gtx(const struct core *c, uint64_t number)
{
	const struct gtx *g = number ? gtx_find(c, number) : NULL;

	return g && g->status == GTX_BEGIN ? g : NULL;
}

/* ---- verdicts ---- */

static bool is_pending(const struct core *c, const struct given_verdict *v)
{
	return v->reason != WAIT_REASON_NONE &&
	       c->now_ms - v->given_ms < PENDING_MS;
}

static bool is_claimable(const struct core *c, const struct given_verdict *v)
{
	return v->awaits_claim && c->now_ms - v->given_ms < CLAIM_MS;
}

static struct given_verdict *find_verdict(const struct core *c, uint64_t server,
					  uint64_t session, uint64_t statement)
{
	for (size_t i = 0; i < c->detector.n_verdicts; i++) {
		struct given_verdict *v = &c->detector.verdicts[i];

		if (v->server == server && v->session == session &&
		    v->statement == statement)
			return v;
	}
	return NULL;
}

static void forget_old_verdicts(struct core *c)
{
	struct detector *d = &c->detector;
	size_t n = 0;

	for (size_t i = 0; i < d->n_verdicts; i++)
		if (is_pending(c, &d->verdicts[i]) ||
		    is_claimable(c, &d->verdicts[i]))
			d->verdicts[n++] = d->verdicts[i];
	d->n_verdicts = n;
}

/*
 * Withdraws the claims of the verdicts that the agent has not carried out. Otherwise the
 * application's own later cancel would be reported as a deadlock.
 */
static void forget_missed_verdicts(struct core *c, uint64_t server,
				   struct bytes missed)
{
	struct reader r = reader_of(missed);
	struct wait_verdict m;

	while (reader_left(&r) > 0 && wait_verdict_read(&r, &m)) {
		struct given_verdict *v =
			find_verdict(c, server, m.session, m.statement);

		if (v)
			v->awaits_claim = false;
	}
}

/*
 * Adds a verdict on the wait to the agent's reply, unless one is still pending for it, or
 * the table of verdicts is full. A later report then tries again.
 */
static void give_verdict(struct core *c, const struct wait_report *r,
			 const struct reported_wait *w, enum wait_reason reason,
			 uint64_t holder)
{
	struct detector *d = &c->detector;
	struct given_verdict *v =
		find_verdict(c, r->server, w->row.session, w->row.statement);

	if (v ? is_pending(c, v) : d->n_verdicts == VERDICTS_MAX)
		return;
	if (!v) {
		v = &d->verdicts[d->n_verdicts++];
		c->stats.victims[reason - WAIT_DEADLOCK]++;
	}
	*v = (struct given_verdict){
		.reason = reason,
		.gtx = w->gtx,
		.holder = holder,
		.server = r->server,
		.session = w->row.session,
		.statement = w->row.statement,
		.given_ms = c->now_ms,
		.awaits_claim = (w->row.flags & WAIT_CLAIMS) != 0,
	};
	wait_verdict_put(
		&d->reply,
		&(struct wait_verdict){
			reason, v->session, v->statement,
			holder ? fx_xid(&c->fx, c->config.coordinator, holder)
			       : BYTES("") });
}

/* ---- the graph ---- */

static bool is_fresh(const struct core *c, const struct wait_report *r)
{
	return r->after > 0 && c->now_ms - r->after_ms <= FRESH_MS;
}

static struct vertex_name session_vertex(uint64_t server, uint64_t session)
{
	return (struct vertex_name){ server | SERVER_BIT, session };
}

static struct vertex_name gtx_vertex(uint64_t number)
{
	return (struct vertex_name){ SPACE_GTX, number };
}

static struct vertex_name waiter_vertex(uint64_t number)
{
	return (struct vertex_name){ SPACE_COORDINATOR, number };
}

static const struct vertex_name undos_vertex = { SPACE_UNDOS, 0 };

/*
 * The reported row that gives a session's global transaction, or NULL. build_graph() has
 * stored it in the session's vertex.
 */
static const struct reported_wait *owner_of(struct cycle_search *s,
					    uint64_t server, uint64_t session)
{
	return wait_graph_vertex(&s->graph, session_vertex(server, session))
		->data;
}

/*
 * If the session waits for an idle session of its own global transaction: for how long
 * that one has been idle. Otherwise 0.
 */
static uint64_t own_blocker_idle_ms(struct cycle_search *s, uint64_t server,
				    const struct reported_wait *w)
{
	const struct reported_wait *blocker =
		w->row.state == WAIT_BLOCKED
			? owner_of(s, server, w->row.blocker)
			: NULL;

	return blocker && blocker->gtx == w->gtx &&
			       blocker->row.state == WAIT_IDLE
		       ? blocker->row.for_ms
		       : 0;
}

/*
 * Adds the edges of one reported session, by the table in deadlock.h: at most one edge to
 * what the session waits for, and one to the session from the transaction or the undos
 * that it holds up. A session that is idle, or that waits in the coordinator, gets no
 * edge from its transaction; add_waiter() adds the latter wait.
 */
static void add_reported(struct cycle_search *s, uint64_t server,
			 const struct reported_wait *w)
{
	const struct vertex_name self = session_vertex(server, w->row.session);
	struct graph_wait *wait = &s->waits[s->n_waits++];
	struct wait_graph *graph = &s->graph;

	*wait = (struct graph_wait){ .reported = w,
				     .gtx = open_gtx(s->c, w->gtx),
				     .server = server };
	if ((w->row.flags & WAIT_UNDOES) && w->row.blocker) {
		wait_graph_add(graph, undos_vertex, self, wait);
		wait_graph_add(graph, self,
			       session_vertex(server, w->row.blocker), wait);
		return;
	}
	/*
	 * Skip a session whose transaction is no longer open, because its wait is about
	 * to end. Skip a row without an xid if another agent has reported the session
	 * with one.
	 */
	if (w->gtx ? !wait->gtx : owner_of(s, server, w->row.session) != NULL)
		return;
	if (own_blocker_idle_ms(s, server, w) > 0)
		return;
	if (w->row.state == WAIT_BLOCKED && w->row.blocker)
		wait_graph_add(graph, self,
			       session_vertex(server, w->row.blocker), wait);
	else if (w->row.state == WAIT_AWAITS && w->holder)
		wait_graph_add(graph, self, gtx_vertex(w->holder), wait);
	else if (w->row.state == WAIT_IDLE && w->gtx &&
		 w->row.for_ms >= IDLE_MS)
		wait_graph_add(graph, self, gtx_vertex(w->gtx), wait);
	else if (w->row.state == WAIT_AT_COORDINATOR && w->gtx)
		wait_graph_add(graph, self, waiter_vertex(w->gtx), wait);
	if (w->row.flags & WAIT_IS_OUTSIDE)
		wait_graph_vertex(graph, waiter_vertex(w->gtx))->data = w;
	if (w->gtx && is_waiting(&w->row))
		wait_graph_add(graph, gtx_vertex(w->gtx), self, wait);
}

/*
 * Adds the edges of a request that waits in the coordinator for a global lock. It follows
 * only the request's first blocker. If a cycle leads through another blocker, a later
 * search finds it once the first one has gone. The wait counts only if a search had
 * already seen this blocker by the instant that all edges must span.
 */
static void add_waiter(struct cycle_search *s, struct waiter *w)
{
	const struct vertex_name self = waiter_vertex(w->gtx->party.number);
	struct graph_wait *wait = &s->waits[s->n_waits++];
	struct lock_block block;

	if (!lock_set_blocked(w->set, &s->c->locks, w->wait.party, &w->wait,
			      &block))
		return;
	if (w->blocker != block.by->number) {
		w->blocker = block.by->number;
		w->blocked_since = s->c->detector.n_reports;
	}
	if (w->blocked_since > s->instant)
		return;
	*wait = (struct graph_wait){
		.waiter = w,
		.gtx = w->gtx,
		.is_outside = wait_graph_vertex(&s->graph, self)->data != NULL
	};
	/* Nobody waits for the transaction of a lock check. */
	if (wait->is_outside)
		wait_graph_add(&s->graph, self, undos_vertex, wait);
	else
		wait_graph_add(&s->graph, gtx_vertex(self.id), self, wait);
	wait_graph_add(&s->graph, self, gtx_vertex(w->blocker), wait);
}

/*
 * Builds the wait-for graph of the instant s->instant, from all fresh reports and the
 * coordinator's own waiters. A wait that was first listed after that instant is left out,
 * so all edges have existed together.
 *
 * The first pass over the reports stores each session's global transaction in its vertex.
 * The second pass adds the edges, which depend on the transactions of other sessions,
 * perhaps from another agent's report. The coordinator's waiters come last, because the
 * second pass marks those that belong to no global transaction. Each row and each waiter
 * adds at most two edges, which is the room that search_for() has allocated.
 */
static void build_graph(struct cycle_search *s)
{
	struct core *c = s->c;

	for (int pass = 0; pass < 2; pass++) {
		LIST_EACH(node, &c->detector.reports) {
			const struct wait_report *r = report_at(node);

			for (size_t i = 0; is_fresh(c, r) && i < r->n_waits;
			     i++) {
				const struct reported_wait *w = &r->waits[i];
				const struct vertex_name name = session_vertex(
					r->server, w->row.session);

				if (w->since > s->instant)
					continue;
				if (pass == 1)
					add_reported(s, r->server, w);
				else if (w->gtx)
					wait_graph_vertex(&s->graph, name)
						->data = w;
			}
		}
	}
	LIST_EACH(node, &c->detector.waiters) {
		struct waiter *w = CONTAINER_OF(node, struct waiter, of_core);

		if (w->wait.party) /* else it was refused */
			add_waiter(s, w);
	}
}

/*
 * Cuts every edge of a victim's transaction. It is about to roll back, which ends all its
 * waits, so another cycle through it needs no victim.
 */
static void cut_gtx(struct cycle_search *s, uint64_t number)
{
	for (size_t i = 0; i < s->graph.n_edges; i++) {
		const struct graph_wait *w = s->graph.edges[i].data;

		s->graph.edges[i].is_cut |=
			w->gtx && w->gtx->party.number == number;
	}
}

/* ---- victims ---- */

/*
 * What can be done to the wait, as enum wait_flag. 0 for an edge that cannot be a victim,
 * such as an idle session's.
 */
static unsigned flags_of(const struct graph_wait *w)
{
	if (w->waiter)
		return WAIT_CAN_END | WAIT_IS_CONFLICT;
	return w->gtx && is_waiting(&w->reported->row) ? w->reported->row.flags
						       : 0;
}

/*
 * True for a wait for a global lock. It is a cheap victim, because it fails anyway if its
 * holder rolls back.
 */
static bool awaits_global_lock(const struct graph_wait *w)
{
	return w->waiter || w->reported->row.state == WAIT_AWAITS;
}

/* True if `a` should be the victim rather than `b`, by the order in deadlock.h. */
static bool is_better_victim(const struct graph_wait *a,
			     const struct graph_wait *b)
{
	if (a->is_outside != b->is_outside)
		return a->is_outside;
	if ((flags_of(a) ^ flags_of(b)) & WAIT_IS_CONFLICT)
		return flags_of(a) & WAIT_IS_CONFLICT;
	if (awaits_global_lock(a) != awaits_global_lock(b))
		return awaits_global_lock(a);
	if (queue_attempts(a->gtx) != queue_attempts(b->gtx))
		return queue_attempts(a->gtx) < queue_attempts(b->gtx);
	return a->gtx->party.number > b->gtx->party.number;
}

/*
 * The index of the best victim among the cycle's waits that can be ended. Returns n if
 * there is none, or if the cycle consists only of sessions, which the database's own
 * detector breaks.
 */
static size_t choose_victim(struct graph_edge **cycle, size_t n)
{
	bool leaves_database = false;
	size_t victim = n;

	for (size_t i = 0; i < n; i++) {
		leaves_database |= !(cycle[i]->from->name.space & SERVER_BIT);
		if ((flags_of(cycle[i]->data) & WAIT_CAN_END) &&
		    (victim == n ||
		     is_better_victim(cycle[i]->data, cycle[victim]->data)))
			victim = i;
	}
	return leaves_database ? victim : n;
}

/*
 * Ends the victim's wait. The coordinator refuses its own waiter at once. A session's
 * wait can be ended only by an agent on its server, so it gets a verdict only if the
 * asking agent has reported it; otherwise the search that answers the other agent finds
 * the same victim. The verdict names the next other transaction on the cycle, for the
 * error's text.
 */
static void end_victim(struct cycle_search *s, struct graph_edge **cycle,
		       size_t n, size_t index)
{
	const struct graph_wait *victim = cycle[index]->data;
	const struct wait_report *r = s->asker;
	uint64_t holder = 0;

	if (victim->waiter) {
		waiter_end_deadlock(s->c, victim->waiter);
		s->c->stats.victims[0]++;
		return;
	}
	for (size_t i = 1; i < n && !holder; i++) {
		const struct graph_wait *next = cycle[(index + i) % n]->data;

		if (next->gtx && next->gtx != victim->gtx)
			holder = next->gtx->party.number;
	}
	for (size_t i = 0; r->server == victim->server && i < r->n_waits; i++)
		if (r->waits[i].id == victim->reported->id)
			give_verdict(s->c, r, &r->waits[i], WAIT_DEADLOCK,
				     holder);
}

/*
 * Finds the cycles one by one, and ends one wait of each. The transactions with a pending
 * verdict are cut first, so a cycle that is already being broken gets no second victim. A
 * cycle without a victim loses its last edge, for this search only, so that the search
 * can go on.
 */
static void break_cycles(struct cycle_search *s)
{
	const struct detector *d = &s->c->detector;
	struct graph_edge **cycle;
	size_t n;

	for (size_t i = 0; i < d->n_verdicts; i++)
		if (d->verdicts[i].reason != WAIT_ENDED &&
		    is_pending(s->c, &d->verdicts[i]))
			cut_gtx(s, d->verdicts[i].gtx);
	while ((cycle = wait_graph_cycle(&s->graph, &n))) {
		const size_t index = choose_victim(cycle, n);
		const struct graph_wait *victim;

		if (index == n) {
			cycle[n - 1]->is_cut = true;
			continue;
		}
		victim = cycle[index]->data;
		end_victim(s, cycle, n, index);
		cut_gtx(s, victim->gtx->party.number);
	}
}

/*
 * Ends the asking agent's waits for a long-idle session of the same transaction, as when
 * a callee needs a row that its caller has locked and not committed. Only a client that
 * has asked for this gets it.
 */
static void end_waits_for_callers(struct cycle_search *s)
{
	const unsigned needed = WAIT_CAN_END | WAIT_REFUSES_SELF;
	const struct wait_report *r = s->asker;

	for (size_t i = 0; i < r->n_waits; i++) {
		const struct reported_wait *w = &r->waits[i];

		if ((w->row.flags & needed) == needed &&
		    w->since <= s->instant &&
		    own_blocker_idle_ms(s, r->server, w) >= OWN_CALLER_MS)
			give_verdict(s->c, r, w, WAIT_OWN_CALLER, 0);
	}
}

/*
 * Searches for deadlocks on behalf of one agent's report. A report proves that its waits
 * still existed after the report numbered `after` had arrived. So the lowest `after` of
 * all fresh reports is an instant that every wait spans which had been listed by then.
 *
 * Without memory it finds nothing, and the agent's next report tries again. After a large
 * graph, the detector pauses, so that it cannot take over the event loop.
 */
static void search_for(struct core *c, const struct wait_report *asker)
{
	struct cycle_search s = { c, asker, .instant = asker->after };
	size_t n = c->n_waiters;

	LIST_EACH(node, &c->detector.reports) {
		const struct wait_report *r = report_at(node);

		if (!is_fresh(c, r))
			continue;
		n += r->n_waits;
		if (r->after < s.instant)
			s.instant = r->after;
	}
	s.waits = mem_array(c->mem, n, sizeof *s.waits);
	if (s.waits &&
	    wait_graph_init(&s.graph, c->mem, c->peers.seed, 2 * n) == OK) {
		build_graph(&s);
		end_waits_for_callers(&s);
		break_cycles(&s);
		wait_graph_fini(&s.graph);
	}
	mem_free(c->mem, s.waits);
	if (2 * n > EDGES_AT_ONCE)
		c->detector.rests_until_ms = c->now_ms + 2 * n / EDGES_PER_MS;
}

/*
 * Gives the report's verdicts: first for the waits whose transaction is no longer open,
 * and then, if any session waits, for deadlocks.
 */
static void judge_report(struct core *c, const struct wait_report *r)
{
	bool has_waiter = false;

	for (size_t i = 0; i < r->n_waits; i++) {
		const struct reported_wait *w = &r->waits[i];

		has_waiter |= is_waiting(&w->row);
		if (w->gtx && is_waiting(&w->row) &&
		    (w->row.flags & WAIT_CAN_END) && !open_gtx(c, w->gtx))
			give_verdict(c, r, w, WAIT_ENDED, 0);
	}
	if (has_waiter && is_fresh(c, r) &&
	    c->now_ms >= c->detector.rests_until_ms)
		search_for(c, r);
}

/* ---- whether every database is watched ---- */

static struct wait_report *find_report(const struct peer *p,
				       struct bytes resource)
{
	LIST_EACH(node, &p->wait_reports) {
		struct wait_report *r =
			CONTAINER_OF(node, struct wait_report, of_peer);

		if (bytes_equal(r->resource, resource))
			return r;
	}
	return NULL;
}

struct coverage_walk {
	struct core *c;
	const struct peer *peer;
};

static bool check_coverage(void *ctx, struct bytes resource)
{
	const struct coverage_walk *walk = ctx;
	const struct wait_report *r = find_report(walk->peer, resource);
	struct core *c = walk->c;

	if (r ? !r->sees || !wait_report_is_valid(r, c->now_ms)
	      : peers_database(&c->peers, resource).len > 0)
		c->detector.sees_all = false;
	return c->detector.sees_all;
}

/*
 * True if every agent that serves a database reports its waits, and has the rights to see
 * and end them. Each reply tells the agent that.
 */
static bool sees_all(struct core *c)
{
	const struct map *all = &c->peers.by_id;
	struct detector *d = &c->detector;

	if (c->now_ms < d->sees_all_until_ms)
		return d->sees_all;
	d->sees_all_until_ms = c->now_ms + COVERAGE_MS;
	d->sees_all = true;
	for (struct map_node *n = map_next(all, NULL); n && d->sees_all;
	     n = map_next(all, n)) {
		struct coverage_walk walk = { c, CONTAINER_OF(n, struct peer,
							      by_id) };

		peer_resources(walk.peer, check_coverage, &walk);
	}
	return d->sees_all;
}

/* ---- reports ---- */

static void free_report(struct core *c, struct wait_report *r)
{
	list_remove(&r->of_peer);
	list_remove(&r->node);
	model_free_bytes(c->mem, r->resource);
	model_free_bytes(c->mem, r->bytes);
	mem_free(c->mem, r->waits);
	mem_free(c->mem, r);
}

void wait_reports_free(struct core *c, struct peer *p)
{
	LIST_EACH(node, &p->wait_reports)
		free_report(c, CONTAINER_OF(node, struct wait_report, of_peer));
}

void detector_free(struct core *c)
{
	const struct map *all = &c->peers.by_id;

	for (struct map_node *n = map_next(all, NULL); n; n = map_next(all, n))
		wait_reports_free(c, CONTAINER_OF(n, struct peer, by_id));
	mem_free(c->mem, c->detector.verdicts);
}

/* NULL: no memory. */
static struct wait_report *new_report(struct core *c, struct peer *p,
				      struct bytes resource)
{
	struct wait_report *r = mem_alloc(c->mem, sizeof *r);

	if (!r || model_dup(&r->resource, c->mem, resource) != OK) {
		mem_free(c->mem, r);
		return NULL;
	}
	list_init(&r->node);
	list_append(&p->wait_reports, &r->of_peer);
	return r;
}

static bool count_rows(struct bytes rows, size_t *n)
{
	struct reader r = reader_of(rows);
	struct wait_row row;

	for (*n = 0; reader_left(&r) > 0; ++*n)
		if (*n == WAIT_ROWS_MAX || !wait_row_read(&r, &row))
			return false;
	return true;
}

static uint64_t number_of_xid(const struct core *c, struct bytes xid)
{
	struct bytes coordinator;
	uint64_t number;

	return xid_parse(xid, &coordinator, &number) == OK &&
			       bytes_equal(coordinator, c->config.coordinator)
		       ? number
		       : 0;
}

/*
 * Decodes one row, which count_rows() has checked. Two reports show the same wait only if
 * its id is the same, so the id covers the statement and the blocker.
 */
static void read_wait(const struct core *c, struct reader *rows,
		      uint64_t server, struct reported_wait *w)
{
	const bool is_read = wait_row_read(rows, &w->row);

	REQUIRE(is_read);
	w->gtx = number_of_xid(c, w->row.xid);
	w->holder = number_of_xid(c, w->row.holder);
	w->id = hash_bytes(
		server,
		(struct bytes){ (const uint8_t *)(uint64_t[]){
					w->row.state, w->row.session,
					w->row.statement, w->row.blocker,
					w->row.wait, w->gtx, w->holder },
				7 * sizeof(uint64_t) });
}

/*
 * Replaces an agent's last report with the one in `rq`, and dates its waits. A wait that
 * the last report also had keeps its `since`, and a new wait gets this report's number.
 *
 * The agent returns the token of the last reply that it had before it looked at the
 * database. If that is the last report's token, the look came after that report, whose
 * number becomes `after`. A late or repeated report has another token, and so is not
 * fresh.
 */
static int replace_rows(struct core *c, struct wait_report *r,
			const struct request *rq, size_t n)
{
	struct reported_wait *waits =
		n > 0 ? mem_array(c->mem, n, sizeof *waits) : NULL;
	const bool follows = r->token != 0 && rq->count == r->token;
	struct bytes bytes;
	struct reader rows;
	size_t at = 0;

	if ((n > 0 && !waits) ||
	    model_dup(&bytes, c->mem, rq->application_data) != OK) {
		mem_free(c->mem, waits);
		return E_NOMEM;
	}
	r->after = follows ? r->number : 0;
	r->after_ms = r->arrived_ms;
	r->number = ++c->detector.n_reports;
	r->arrived_ms = c->now_ms;
	r->token = hash_u64(c->life ^ c->wall_ms, r->number) | 1;
	rows = reader_of(bytes);
	for (size_t i = 0; i < n; i++) {
		size_t tried = 0;

		read_wait(c, &rows, rq->client_key, &waits[i]);
		/* The order rarely changes, so the search goes on from the last match. */
		for (; tried < r->n_waits && r->waits[at].id != waits[i].id;
		     tried++)
			at = (at + 1) % r->n_waits;
		waits[i].since =
			tried < r->n_waits ? r->waits[at].since : r->number;
	}
	model_free_bytes(c->mem, r->bytes);
	mem_free(c->mem, r->waits);
	if (n == 0)
		list_remove(&r->node);
	else if (r->n_waits == 0)
		list_append(&c->detector.reports, &r->node);
	r->bytes = bytes;
	r->waits = waits;
	r->n_waits = n;
	r->server = rq->client_key;
	r->sees = rq->sees_waits;
	return OK;
}

/*
 * Handles an agent's report of its database's waits, and answers with a new token and the
 * verdicts. After E_NOMEM, its effects are those of a reply that was lost.
 */
int handle_waits(struct core *c, const struct request *rq)
{
	struct peer *p = peers_find(&c->peers, rq->peer);
	struct detector *d = &c->detector;
	struct answer a = answer_to(rq, OK);
	struct wait_report *r;
	size_t n;

	if (!count_rows(rq->application_data, &n))
		return request_deny(c, rq, E_INVALID,
				    "the report of lock waits is malformed");
	if (!p || !peers_know(&c->peers, rq->resource))
		return request_deny(c, rq, E_NOTFOUND,
				    "no agent offers this resource");
	if (n > 0 && !d->verdicts &&
	    !(d->verdicts =
		      mem_array(c->mem, VERDICTS_MAX, sizeof *d->verdicts)))
		return E_NOMEM;
	r = find_report(p, rq->resource);
	if (!r)
		r = new_report(c, p, rq->resource);
	if (!r || replace_rows(c, r, rq, n) != OK)
		return E_NOMEM;
	forget_missed_verdicts(c, r->server, rq->input);
	forget_old_verdicts(c);
	buf_init(&d->reply, c->mem);
	judge_report(c, r);
	a.count = r->token;
	a.existed = sees_all(c);
	if (buf_error(&d->reply) == OK)
		a.detail = fx_copy(&c->fx, buf_bytes(&d->reply));
	buf_fini(&d->reply);
	return answer_give(c, &a, 0);
}

/*
 * Answers a client whose statement was cancelled, and which asks whether the detector has
 * done that. Each verdict is handed out once, so it cannot explain a second cancel.
 */
int handle_victim(struct core *c, const struct request *rq)
{
	const uint64_t number = number_of_xid(c, rq->xid);
	struct gtx *g = gtx_of_xid(c, rq->xid);
	struct answer a = g ? answer_about(rq, OK, g) : answer_to(rq, OK);
	struct given_verdict *v = NULL;
	struct bytes holder = BYTES("");
	struct buf text, row;
	int rc;

	for (size_t i = 0; !v && i < c->detector.n_verdicts; i++)
		if (c->detector.verdicts[i].gtx == number &&
		    is_claimable(c, &c->detector.verdicts[i]))
			v = &c->detector.verdicts[i];
	if (!v) {
		rc = request_gtx(c, rq, &g);
		return rc == OK && g ? answer_give(c, &a, 0) : rc;
	}
	buf_init(&text, c->mem);
	buf_init(&row, c->mem);
	if (v->holder) {
		holder = fx_xid(&c->fx, c->config.coordinator, v->holder);
		wait_victim_put_row(&row, holder);
	}
	wait_reason_put_text(&text, v->reason, rq->xid, holder);
	a.count = v->reason;
	a.holder = v->holder;
	a.detail = fx_copy(&c->fx, buf_bytes(&text));
	a.key = buf_bytes(&row);
	rc = buf_error(&text) == OK && buf_error(&row) == OK
		     ? answer_give(c, &a, 0)
		     : E_NOMEM;
	v->awaits_claim = rc != OK;
	buf_fini(&text);
	buf_fini(&row);
	return rc;
}

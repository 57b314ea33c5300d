#include "tc/core/scan/scan.h"

#include "base/hash.h"
#include "base/lock_key.h"

#define PAUSE_POLL_MS 20
/* A scan that has passed may yet be too old for its statement, which then runs again at once. */
#define PASSED_LINGER_MS 30

bool scan_is_requested(const struct request *rq)
{
	struct reader groups;

	for (size_t i = rq->n_lock_keys - rq->n_shared_keys;
	     i < rq->n_lock_keys; i++)
		if (scan_key_parse(rq->lock_keys[i], &groups))
			return true;
	return false;
}

/* A branch releases its keys together. One that only inserts rows without a key shares them all. */
static void choose_key(const struct lock_set *set, struct scan_holder *h)
{
	h->shares_key = set->n == set->n_shared;
	for (size_t i = 0; i < set->n && h->key.len == 0; i++)
		if (!h->shares_key || lock_marks_is_keyless(set->keys[i]))
			h->key = set->keys[i];
}

/* Each table that a statement scans has one of these two marks in some scan of its check. */
static bool scans_table(const struct request *rq, uint64_t table)
{
	const uint64_t undescribed = mark_about_table(table, MARK_UNDESCRIBED);

	for (size_t i = rq->n_lock_keys - rq->n_shared_keys;
	     i < rq->n_lock_keys; i++) {
		struct reader groups, group;
		uint64_t mark;

		if (!scan_key_parse(rq->lock_keys[i], &groups))
			continue;
		while (scan_next_group(&groups, &group))
			while (scan_next_mark(&group, &mark))
				if (mark == table || mark == undescribed)
					return true;
	}
	return false;
}

/* A conflict names the key, so it should be of a table that the statement reads. */
static void prefer_scanned_row(const struct lock_set *set,
			       const struct request *rq, struct scan_holder *h)
{
	struct bytes resource, table, values, last = { 0 };

	for (size_t i = 0; i < set->n - set->n_shared; i++) {
		if (!lock_key_is_row(set->keys[i]) ||
		    lock_key_parse(set->keys[i], &resource, &table, &values) !=
			    OK ||
		    bytes_equal(table, last))
			continue;
		last = table;
		if (scans_table(rq, mark_of_table(resource, table))) {
			h->key = set->keys[i];
			return;
		}
	}
}

/* The newest holder probably ends last. One that rolls back comes first, because the check fails. */
struct scan_holder scan_find_holder(const struct core *c, const struct gtx *g,
				    const struct request *rq, uint64_t excused)
{
	const struct lock_set *held = NULL;
	struct scan_holder found = { 0 };

	for (size_t i = rq->n_lock_keys - rq->n_shared_keys;
	     i < rq->n_lock_keys && !found.is_closing; i++) {
		struct reader groups;

		if (!scan_key_parse(rq->lock_keys[i], &groups) ||
		    !mark_summary_may_meet(&c->mark_summary, groups))
			continue;
		LIST_EACH(node, &c->mark_summary.claimed) {
			const struct lock_marks *m =
				CONTAINER_OF(node, struct lock_marks, node);
			struct scan_holder h = {
				.scan = i, .is_closing = m->set->party->closing
			};

			if (m->serial >= rq->scan.horizon || found.is_closing)
				break;
			if ((g && m->set->party == &g->party) ||
			    m->set->party->number == excused ||
			    !lock_marks_meet(m, groups))
				continue;
			choose_key(m->set, &h);
			if (h.key.len > 0) {
				found = h;
				held = m->set;
			}
		}
	}
	if (held)
		prefer_scanned_row(held, rq, &found);
	return found;
}

/* ---- gates ---- */

static bool is_closed(const struct core *c, const struct scan_gate *gate)
{
	return gate->until_ms > c->now_ms;
}

static struct scan_gate *find_gate(struct core *c, struct bytes scan)
{
	for (size_t i = 0; i < SCAN_GATES_MAX; i++)
		if (is_closed(c, &c->gates[i]) &&
		    bytes_equal(c->gates[i].scan, scan))
			return &c->gates[i];
	return NULL;
}

static void free_gate(struct core *c, struct scan_gate *gate)
{
	model_free_bytes(c->mem, gate->scan);
	*gate = (struct scan_gate){ 0 };
}

void scan_note_wait(struct core *c, struct bytes scan)
{
	struct scan_gate *gate = find_gate(c, scan);

	if (gate)
		gate->until_ms = c->now_ms + SCAN_PAUSE_MS;
}

void scan_note_overtaken(struct core *c, const struct gtx *g, struct bytes scan)
{
	struct scan_gate *gate = find_gate(c, scan);

	for (size_t i = 0; !gate && i < SCAN_GATES_MAX; i++) {
		if (is_closed(c, &c->gates[i]))
			continue;
		gate = &c->gates[i];
		free_gate(c, gate);
		if (model_dup(&gate->scan, c->mem, scan) != OK)
			return;
	}
	if (!gate)
		return;
	gate->until_ms = c->now_ms + SCAN_LINGER_MS;
	gate->owner = g->party.number;
	gate->owner_name = hash_bytes(0, g->name);
	gate->overtaken_ms = c->now_ms;
}

void scan_note_passed(struct core *c, const struct gtx *g,
		      const struct lock_set *set, bool may_be_stale)
{
	for (size_t i = 0; i < SCAN_GATES_MAX; i++) {
		struct scan_gate *gate = &c->gates[i];

		for (size_t k = 0;
		     gate->until_ms > c->now_ms + PASSED_LINGER_MS &&
		     k < set->n;
		     k++) {
			if (!bytes_equal(set->keys[k], gate->scan))
				continue;
			/* A further attempt's snapshot is about as old as its transaction. */
			if (may_be_stale && gate->owner != g->party.number)
				scan_note_overtaken(c, g, set->keys[k]);
			else
				gate->until_ms = c->now_ms + PASSED_LINGER_MS;
		}
	}
}

static bool passes_gate(const struct core *c, struct scan_gate *gate,
			const struct gtx *g, struct reader groups)
{
	const struct gtx *owner = gtx_find(c, gate->owner);

	LIST_EACH(node, &g->branches) {
		const struct lock_set *set = branch_at(node)->locks;

		if (set && lock_marks_meet(set->marks, groups))
			return true;
	}
	if ((!owner || owner->status != GTX_BEGIN) &&
	    g->began_ms >= gate->overtaken_ms &&
	    hash_bytes(0, g->name) == gate->owner_name)
		gate->owner = g->party.number;
	return gate->owner == g->party.number;
}

static struct scan_gate *find_gate_in_way(struct core *c, const struct gtx *g,
					  const struct lock_set *set)
{
	for (size_t i = 0; i < SCAN_GATES_MAX; i++) {
		struct scan_gate *gate = &c->gates[i];
		struct reader groups;

		if (is_closed(c, gate) && scan_key_parse(gate->scan, &groups) &&
		    lock_marks_meet(set->marks, groups) &&
		    !passes_gate(c, gate, g, groups))
			return gate;
	}
	return NULL;
}

int scan_pause(struct core *c, const struct gtx *g, const struct request *rq,
	       const struct lock_set *set, bool *is_paused)
{
	const struct scan_gate *gate = set->marks && !rq->scan.was_paused
					       ? find_gate_in_way(c, g, set)
					       : NULL;
	struct paused_branch *p;

	*is_paused = gate && peers_find(&c->peers, rq->peer) &&
		     c->n_paused < c->config.waiters_max;
	if (!*is_paused)
		return OK;
	p = timer_reserve(c) == OK ? mem_alloc(c->mem, sizeof *p) : NULL;
	if (p)
		p->rq = request_dup(c->mem, rq, true);
	if (!p || !p->rq) {
		mem_free(c->mem, p);
		return E_NOMEM;
	}
	c->n_timers++;
	c->n_paused++;
	p->rq->scan.was_paused = true;
	p->gtx = g->party.number;
	p->gate = gate;
	p->until_ms = c->now_ms + SCAN_PAUSE_MS;
	p->timer.node.kind = TIMER_PAUSE;
	timer_set(c, &p->timer, c->now_ms + PAUSE_POLL_MS);
	list_init(&p->node);
	list_append(&c->paused, &p->node);
	return OK;
}

bool scan_pause_is_over(struct core *c, struct paused_branch *p)
{
	const struct gtx *g = gtx_find(c, p->gtx);

	if (!is_closed(c, p->gate) || c->now_ms >= p->until_ms || !g ||
	    g->status != GTX_BEGIN)
		return true;
	timer_set(c, &p->timer, c->now_ms + PAUSE_POLL_MS);
	return false;
}

void paused_branch_free(struct core *c, struct paused_branch *p)
{
	timer_stop(c, &p->timer);
	list_remove(&p->node);
	mem_free(c->mem, p->rq);
	mem_free(c->mem, p);
	c->n_timers--;
	c->n_paused--;
}

void scan_gates_fini(struct core *c)
{
	LIST_EACH(node, &c->paused)
		paused_branch_free(
			c, CONTAINER_OF(node, struct paused_branch, node));
	for (size_t i = 0; i < SCAN_GATES_MAX; i++)
		free_gate(c, &c->gates[i]);
}

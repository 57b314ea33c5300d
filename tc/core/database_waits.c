#include "tc/core/database_waits.h"

#include "base/decimal.h"
#include "base/hash.h"
#include "base/wire/capture.h"
#include "tc/core/answer.h"
#include "tc/core/queue.h"
#include "tc/core/request.h"

#define DATABASES_MAX 10000
#define SAME_WAIT_MS  2000  /* two polls of an agent */
#define VALID_MS_MAX  60000 /* whatever the agent says */

static struct database_waits *database_at(const struct list *node)
{
	return CONTAINER_OF((uintptr_t)node, struct database_waits, node);
}

struct database_waits *database_waits_find(const struct core *c,
					   struct bytes resource)
{
	LIST_EACH(node, &c->databases)
		if (bytes_equal(database_at(node)->resource, resource))
			return database_at(node);
	return NULL;
}

void database_waits_expire(struct core *c, struct database_waits *d)
{
	timer_stop(c, &d->timer);
	c->n_database_waiters -= d->n_waiters;
	mem_free(c->mem, d->waiters);
	model_free_bytes(c->mem, d->report);
	d->waiters = NULL;
	d->n_waiters = 0;
	d->report = (struct bytes){ 0 };
}

static void free_database(struct core *c, struct database_waits *d)
{
	database_waits_expire(c, d);
	list_remove(&d->node);
	c->n_timers--;
	c->n_databases--;
	model_free_bytes(c->mem, d->resource);
	mem_free(c->mem, d);
}

void database_waits_free(struct core *c)
{
	LIST_EACH(node, &c->databases)
		free_database(c, database_at(node));
}

static bool gtx_lists_key(const struct gtx *g, struct bytes key)
{
	LIST_EACH(node, &g->branches) {
		const struct lock_set *locks = branch_locks(branch_at(node));

		for (size_t i = 0; locks && i < locks->n; i++)
			if (bytes_equal(locks->keys[i], key))
				return true;
	}
	return false;
}

size_t database_waits_count(const struct core *c, const struct branch *b,
			    struct bytes key)
{
	const struct database_waits *d = NULL;
	size_t n = 0;

	if (c->n_database_waiters > 0 && b->gtx->party.blocking.began)
		d = database_waits_find(c, b->job.lane->resource->name);
	for (size_t i = 0; d && i < d->n_waiters; i++) {
		const struct database_waiter *w = &d->waiters[i];

		if (w->holder != b->gtx->party.number)
			continue;
		n += key.len > 0 ? bytes_equal(w->key, key)
				 : w->key.len == 0 ||
					   !gtx_lists_key(b->gtx, w->key);
	}
	return n;
}

/* ---- a report ---- */

/* Returns 0 if the last one has no end. */
static size_t count_fields(struct bytes texts)
{
	size_t n = 0;

	for (size_t i = 0; i < texts.len; i++)
		n += texts.data[i] == '\0';
	return n > 0 && texts.data[texts.len - 1] == '\0' ? n : 0;
}

static bool is_well_formed(struct bytes report, size_t *n_waiters)
{
	size_t n = count_fields(report);

	if (n < WAITERS_HEAD_FIELDS)
		return false;
	n -= WAITERS_HEAD_FIELDS;
	*n_waiters = n / WAITER_FIELDS;
	return n % WAITER_FIELDS == 0 && *n_waiters <= WAITERS_MAX &&
	       report.len <= (size_t)WAITERS_BYTES_MAX;
}

/* Returns the text behind them. */
static const uint8_t *read_fields(const uint8_t *at, struct bytes *fields,
				  size_t n)
{
	for (size_t i = 0; i < n; i++) {
		fields[i] = bytes_of((const char *)at);
		at += fields[i].len + 1;
	}
	return at;
}

/* Returns the increase. The reports of several agents may overtake each other, so a lower
 * value counts as a reset, as by a restore, only when no report can still be under way. */
static uint64_t raise_total(const struct core *c, struct database_total *total,
			    struct bytes text)
{
	const uint64_t value = decimal_prefix(text), before = total->value;

	if (value < before && c->now_ms - total->raised_ms < VALID_MS_MAX)
		return 0;
	*total = (struct database_total){ value, c->now_ms };
	return value > before ? value - before : 0;
}

static void count_blocked(const struct core *c, struct gtx *holder, bool is_new)
{
	struct lock_blocking *b = &holder->party.blocking;

	if (!b->began)
		b->first_ms = c->now_ms;
	b->began = true;
	b->last_ms = c->now_ms;
	b->n_blocked += is_new;
}

/* Fills in what follows from its fields and from the last report. */
static void note_waiter(struct core *c, const struct database_waits *d,
			struct database_waiter *w)
{
	struct gtx *holder = gtx_of_xid(c, w->fields[WAITER_HOLDER]);
	size_t at = 0;

	w->id = hash_bytes(hash_bytes(0, w->fields[WAITER_HOLDER]),
			   w->fields[WAITER_TRANSACTION]);
	while (at < d->n_waiters && d->waiters[at].id != w->id)
		at++;
	w->since_ms = at < d->n_waiters ? d->waiters[at].since_ms : c->now_ms;
	w->holder = holder ? holder->party.number : 0;
	if (holder)
		count_blocked(c, holder, at == d->n_waiters);
}

/* Takes over `report`, and `waiters`, which has room for its n sessions. */
static void apply_report(struct core *c, struct database_waits *d,
			 struct bytes report, struct database_waiter *waiters,
			 size_t n, bool is_first)
{
	struct bytes head[WAITERS_HEAD_FIELDS];
	const uint8_t *at = read_fields(report.data, head, WAITERS_HEAD_FIELDS);
	const uint64_t waits = raise_total(c, &d->waits, head[WAITERS_WAITS]);
	const uint64_t conflicts =
		raise_total(c, &d->conflicts, head[WAITERS_CONFLICTS]);
	struct gtx *marked = NULL;

	if (!is_first) {
		c->stats.lock_waits += waits;
		c->stats.lock_conflicts += conflicts;
	}
	if (head[WAITERS_MARKED].len > 0 &&
	    decimal_prefix(head[WAITERS_MARK]) != d->mark) {
		d->mark = decimal_prefix(head[WAITERS_MARK]);
		marked = gtx_of_xid(c, head[WAITERS_MARKED]);
	}
	for (size_t i = 0; i < n; i++) {
		at = read_fields(at, waiters[i].fields, WAITER_FIELDS);
		note_waiter(c, d, &waiters[i]);
	}
	/* A waiter has come and gone between two polls. One that was listed, or went on to a
	 * queue of ours, is counted already. */
	if (marked &&
	    (!marked->party.blocking.began ||
	     c->now_ms - marked->party.blocking.last_ms > SAME_WAIT_MS))
		count_blocked(c, marked, true);

	database_waits_expire(c, d);
	d->report = report;
	d->waiters = waiters;
	d->n_waiters = n;
	c->n_database_waiters += n;
}

/* Ignores a report without this part, and fields that a later release may add. */
static void note_drain(const struct core *c, struct database_drain *drain,
		       struct bytes text, uint64_t expires_ms)
{
	bool is_known;

	if (text.len > sizeof drain->text || count_fields(text) < DRAIN_FIELDS)
		return;
	is_known = bytes_equal(drain->fields[DRAIN_ID],
			       bytes_of((const char *)text.data));
	memcpy(drain->text, text.data, text.len);
	(void)read_fields(drain->text, drain->fields, DRAIN_FIELDS);
	if (!is_known) {
		drain->age_ms = decimal_prefix(drain->fields[DRAIN_AGE_MS]);
		drain->reported_ms = c->now_ms;
	}
	drain->expires_ms = drain->fields[DRAIN_ID].len > 0 ? expires_ms : 0;
}

/* One allocation for n > 0 waiters and the keys that the report has for them; or NULL. */
static struct database_waiter *new_waiters(const struct core *c,
					   const struct request *rq, size_t n)
{
	size_t n_keys = 0, size = 0;
	struct database_waiter *waiters;
	uint8_t *at;

	while (n_keys < n && n_keys < rq->n_lock_keys &&
	       size + rq->lock_keys[n_keys].len <= (size_t)WAITERS_BYTES_MAX)
		size += rq->lock_keys[n_keys++].len;
	waiters = mem_alloc(c->mem, n * sizeof *waiters + size);
	if (!waiters)
		return NULL;
	at = (uint8_t *)(waiters + n);
	for (size_t i = 0; i < n_keys; i++) {
		const struct bytes key = rq->lock_keys[i];

		if (key.len > 0)
			memcpy(at, key.data, key.len);
		waiters[i].key = (struct bytes){ at, key.len };
		at += key.len;
	}
	return waiters;
}

/* NULL: no memory. */
static struct database_waits *new_database(struct core *c,
					   struct bytes resource)
{
	struct database_waits *d =
		timer_reserve(c) == OK ? mem_alloc(c->mem, sizeof *d) : NULL;

	if (!d || model_dup(&d->resource, c->mem, resource) != OK) {
		mem_free(c->mem, d);
		return NULL;
	}
	d->timer.node.kind = TIMER_DATABASE;
	list_append(&c->databases, &d->node);
	c->n_timers++;
	c->n_databases++;
	return d;
}

int handle_waiters(struct core *c, const struct request *rq)
{
	struct database_waits *d = database_waits_find(c, rq->resource);
	const struct answer a = answer_to(rq, OK);
	struct database_waiter *waiters = NULL;
	struct bytes report = { 0 };
	const bool is_first = !d;
	const uint64_t expires_ms =
		c->now_ms +
		(rq->timeout_ms < VALID_MS_MAX ? rq->timeout_ms : VALID_MS_MAX);
	size_t n = 0;

	if (!is_well_formed(rq->application_data, &n))
		return request_deny(c, rq, E_INVALID,
				    "the report of waiters is malformed");
	if (!peers_know(&c->peers, rq->resource))
		return request_deny(c, rq, E_NOTFOUND,
				    "no agent offers this resource");
	if (is_first && c->n_databases == DATABASES_MAX)
		LIST_EACH(node, &c->databases)
			if (database_at(node)->report.len == 0)
				free_database(c, database_at(node));
	if (is_first && c->n_databases == DATABASES_MAX)
		return request_deny(c, rq, E_LIMIT,
				    "too many databases report their waiters");

	if (is_first)
		d = new_database(c, rq->resource);
	if (n > 0)
		waiters = new_waiters(c, rq, n);
	if (!d || (n > 0 && !waiters) ||
	    model_dup(&report, c->mem, rq->application_data) != OK ||
	    answer_give(c, &a, 0) != OK) {
		mem_free(c->mem, waiters);
		model_free_bytes(c->mem, report);
		if (d && is_first)
			free_database(c, d);
		return E_NOMEM;
	}
	apply_report(c, d, report, waiters, n, is_first);
	note_drain(c, &d->drain, rq->input, expires_ms);
	timer_set(c, &d->timer, expires_ms);
	return OK;
}

/* ---- rows that are locked after the commit ---- */

bool branch_is_captured(const struct branch *b)
{
	return b->mode == MODE_AT &&
	       bytes_has_prefix(b->application_data,
				BYTES(CAPTURE_DATA_PREFIX));
}

void branch_commit_locks(struct core *c, struct branch *b)
{
	const struct lock_count *held = &c->locks.held;
	const size_t before = held->rows + held->constraints;

	if (!b->locks)
		return;
	if (!branch_is_captured(b) || branch_finished(b->status)) {
		branch_free_locks(c, b);
		return;
	}
	/* A key that several branches name counts once, but not after a restart. */
	b->n_unreleased = b->locks->n;
	if (b->locks->party) {
		lock_set_release(b->locks, &c->locks);
		b->n_unreleased =
			(uint32_t)(before - held->rows - held->constraints);
	}
	c->n_unreleased += b->n_unreleased;
	b->unreleased = b->locks;
	b->locks = NULL;
}

void branch_free_locks(struct core *c, struct branch *b)
{
	lock_set_free(b->locks, &c->locks);
	lock_set_free(b->unreleased, &c->locks);
	c->n_unreleased -= b->n_unreleased;
	b->locks = b->unreleased = NULL;
	b->n_unreleased = 0;
}

size_t gtx_count_locks(const struct gtx *g)
{
	const struct queue_locks *q = g->queue;
	size_t n = g->party.n_held;

	if (q && q->as_holder)
		n -= q->as_holder->n;
	if (q && q->admission)
		n -= q->admission->n;
	if (g->kind != KIND_PLAIN || !gtx_deciding_commit(g->status))
		return n;
	LIST_EACH(node, &g->branches)
		if (branch_at(node)->unreleased)
			n += branch_at(node)->unreleased->n;
	return n;
}

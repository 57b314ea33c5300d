#include "tc/core/load.h"

#include "base/hash.h"
#include "tc/core/answer.h"
#include "tc/core/branch_ask.h"
#include "tc/core/database_waits.h"
#include "tc/core/hold.h"
#include "tc/core/listed/table_lists.h"
#include "tc/core/phase_two.h"
#include "tc/core/register.h"
#include "tc/core/request_key.h"
#include "tc/core/rows.h"

/*
 * Start: rows come back in any order, and then the work goes on. There is no
 * recovery code besides: what a row says is what a step would have left. Row
 * locks are claimed anew from the rows of branches. Time-outs begin again, as no
 * clock can be trusted across a restart.
 */

/* ---- rows ---- */

static bool good_id(uint64_t id)
{
	return id > 0 && id <= INT64_MAX;
}

static void note_watermark(struct loaded *l, uint64_t watermark)
{
	if (watermark > l->watermark)
		l->watermark = watermark;
}

static int load_gtx(struct core *c, const struct row *row)
{
	struct gtx_record r;
	struct gtx *g;
	int rc = record_get_gtx(&r, row->body);

	if (rc != OK)
		return rc;
	if (!(r.status == GTX_BEGIN || gtx_deciding_commit(r.status) ||
	      gtx_deciding_rollback(r.status)))
		return E_CORRUPT;
	rc = gtx_new(&g, c, row->id, &r);
	if (rc != OK)
		return rc;
	g->n_branches = (uint32_t)r.n_branches;
	g->decided_wall_ms = r.decided_wall_ms;
	g->turn = r.turn;
	g->reservation =
		(struct reservation){ .number = r.reserved_number,
				      .turn = r.reserved_turn,
				      .last_branch = r.reserved_branch };
	g->hung_wall_ms = r.hung_wall_ms;
	g->told = r.told;
	rc = model_dup(&g->stopped, c->mem, r.stopped);
	if (rc == OK)
		rc = request_key_new(c, g,
				     g->kind == KIND_MESSAGE ? r.business_key
							     : r.request_key,
				     r.content);
	if (rc != OK) {
		request_key_discard(c, g);
		gtx_free(c, g);
		return rc;
	}
	request_key_add(c, g);
	g->stored = true;
	roll_append(&c->roll, row->id, g);
	note_watermark(&c->loaded, r.watermark);
	return OK;
}

/* ---- branches ---- */

/* Does the branch go with the transaction, and its status with the other one's? */
static bool fits(const struct gtx *g, const struct branch *b)
{
	if (g->kind != KIND_PLAIN && b->mode != MODE_MSG)
		return false;
	if (g->hooks->by_engine && b->mode == MODE_SAGA)
		return !branch_hung(b->status); /* as the engine said */
	switch (b->status) {
	case BRANCH_COMMITTED:
		return branch_trouble(b)->given_up.len > 0 &&
		       gtx_deciding_commit(g->status);
	case BRANCH_ROLLBACKED:
		return branch_trouble(b)->given_up.len > 0 &&
		       gtx_deciding_rollback(g->status);
	case BRANCH_REGISTERED:
	case BRANCH_PHASE_ONE_DONE:
	case BRANCH_PHASE_ONE_FAILED:
	case BRANCH_RDONLY:
		return true;
	case BRANCH_COMMIT_RETRYABLE:
	case BRANCH_COMMIT_NOTA:
	case BRANCH_COMMIT_UNRETRYABLE:
		return gtx_deciding_commit(g->status);
	case BRANCH_ROLLBACK_RETRYABLE:
	case BRANCH_ROLLBACK_NOTA:
	case BRANCH_ROLLBACK_UNRETRYABLE:
		return gtx_deciding_rollback(g->status);
	case BRANCH_STOP_RETRY:
		return g->status != GTX_BEGIN;
	default:
		return false;
	}
}

/* What an operator can have done to it. */
static bool good_marks(const struct gtx *g, const struct branch *b)
{
	const struct trouble *t = branch_trouble(b);
	bool counts =
		b->status == BRANCH_COMMITTED || b->status == BRANCH_ROLLBACKED;

	if (t->given_up.len > 0 && !counts)
		return false;
	return g->status != GTX_BEGIN ||
	       (t->stopped.len == 0 &&
		(t->n_released == 0 || g->hooks->by_engine));
}

/* A commit has given up the locks; else they are the transaction's. */
static bool claim(struct core *c, struct gtx *g, struct branch *b)
{
	if (!b->locks)
		return true;
	if (gtx_deciding_commit(g->status) || branch_finished(b->status)) {
		branch_commit_locks(c, b);
		return true;
	}
	if (!lock_set_free_for(b->locks, &g->party))
		return false;
	lock_set_claim(b->locks, &c->locks, &g->party);
	return true;
}

/* E_CORRUPT: nothing has happened. */
static int attach(struct core *c, struct branch *b)
{
	struct gtx *g = roll_find_near(&c->roll, b->seq, &c->loaded.at);

	if (!g || !fits(g, b) || !good_marks(g, b) || !claim(c, g, b))
		return E_CORRUPT;
	b->seq = 0; /* durable */
	list_remove(&b->of_gtx);
	branch_join(c, b, g);
	b->job.stopped = branch_is_stopped(b);
	c->loaded.has_keys |= g->has_keys;
	return OK;
}

static void note_branch(struct loaded *l, uint64_t id)
{
	if (l->first_branch == 0 || id < l->first_branch)
		l->first_branch = id;
	if (id > l->last_branch)
		l->last_branch = id;
}

static int take_trouble(struct core *c, struct branch *b,
			const struct branch_record *r)
{
	struct trouble *t;

	if (r->values.len + r->error.len + r->detail.len + r->stopped.len +
		    r->given_up.len + r->n_released ==
	    0)
		return OK;
	if (branch_trouble_reserve(c, b) != OK)
		return E_NOMEM;
	t = b->trouble;
	t->n_released = r->n_released;
	if (model_dup(&t->values, c->mem, r->values) != OK ||
	    model_dup(&t->error, c->mem, r->error) != OK ||
	    model_dup(&t->detail, c->mem, r->detail) != OK ||
	    model_dup(&t->stopped, c->mem, r->stopped) != OK ||
	    model_dup(&t->given_up, c->mem, r->given_up) != OK)
		return E_NOMEM;
	return branch_released(&t->released, c->mem, r->released,
			       r->n_released);
}

static int take_record(struct core *c, struct branch *b,
		       const struct branch_record *r)
{
	b->status = r->status;
	b->job.attempts = (uint32_t)r->attempts;
	b->job.failures = (uint32_t)r->failures;
	b->resolution = r->resolution;
	if (take_trouble(c, b, r) != OK)
		return E_NOMEM;
	if (r->n_lock_keys == 0)
		return OK;
	if (lock_set_new(&b->locks, &c->locks, r->lock_keys, r->n_lock_keys,
			 r->n_shared_keys) != OK ||
	    lock_set_mark(b->locks, &c->locks, BYTES("")) != OK)
		return E_NOMEM;
	return lock_set_label(b->locks, &c->locks, r->lock_keys, r->n_lock_keys,
			      r->key_labels, UINT64_MAX);
}

static int load_record(struct core *c, const struct row *row,
		       const struct branch_record *r)
{
	struct branch_spec spec = {
		.id = row->id,
		.mode = r->mode,
		.client_key = r->client_key,
		.resource = r->resource,
		.application = r->application,
		.instance = r->instance,
		.application_data = r->application_data,
		.sql = r->sql,
		.participant = r->participant,
		.needs_receipt = r->needs_receipt,
		.call_timeout_ms = r->call_timeout_ms,
		.delivery = { .after_ms = r->deliver_after_ms,
			      .dispatched = r->dispatched,
			      .schedule = r->schedule,
			      .topic = r->topic,
			      .subscriber = r->subscriber,
			      .key = r->key,
			      .turn = r->turn },
	};
	struct branch *b;
	int rc = branch_new(&b, c, &spec);

	if (rc != OK)
		return rc;
	rc = take_record(c, b, r);
	if (rc != OK) {
		branch_free(c, b);
		return rc;
	}
	b->stored = true;
	b->seq = row->gtx; /* until attach(): whose it is */
	list_append(&c->orphans, &b->of_gtx);
	map_insert(&c->branches, &b->by_id, hash_number(c->config.seed, b->id));
	note_branch(&c->loaded, b->id);
	/* Its transaction came before it as a rule, and both are at hand now. If not,
	 * handle_ready() does it, or says what is wrong. */
	(void)attach(c, b);
	return OK;
}

/* They come in order as a rule, and then there is nothing to look for. */
static bool came_before(const struct core *c, uint64_t id)
{
	return id <= c->loaded.last_branch && branch_find(c, id);
}

static int load_branch(struct core *c, const struct row *row)
{
	struct branch_record r;
	int rc = record_get_branch(&r, &c->fx.arena.as_mem, row->body);

	if (rc != OK)
		return rc;
	if (!good_id(row->gtx) || came_before(c, row->id) ||
	    r.resource.len == 0)
		return E_CORRUPT;
	return load_record(c, row, &r);
}

static struct saga_key *load_key(struct core *c, const struct tomb *tomb,
				 struct bytes name, struct bytes key)
{
	struct saga_key *k = saga_key_new(&c->keys, tomb->number, name, key);

	if (k)
		saga_keys_add(&c->keys, k);
	return k;
}

/* The first one is the business key, if there is one. */
static int load_keys(struct core *c, const struct tombstone_record *r,
		     struct tomb *tomb)
{
	struct tomb_keys *keys = &tomb->keys;
	struct saga_key **first =
		request_key_is(r->machine) ? &keys->request : &keys->business;

	if (r->business_key.len > 0) {
		*first = load_key(c, tomb, r->machine, r->business_key);
		if (!*first)
			return E_NOMEM;
		(*first)->start = r->start;
	}
	if (r->request_key.len > 0 && !keys->request) {
		keys->request =
			load_key(c, tomb, r->request_name, r->request_key);
		if (!keys->request)
			return E_NOMEM;
	}
	if (keys->request)
		keys->request->content = r->content;
	return OK;
}

static int load_tombstone(struct core *c, const struct row *row)
{
	struct tombstone_record r;
	struct tomb *tomb;
	int rc = record_get_tombstone(&r, row->body);

	if (rc != OK)
		return rc;
	if (tombs_find(&c->tombs, row->id))
		return E_CORRUPT;
	tomb = mem_alloc(c->mem, sizeof *tomb);
	if (!tomb)
		return E_NOMEM;
	tomb->number = row->id;
	tomb->status = r.status;
	tomb->mark = r.mark;
	tomb->owner = r.owner;
	tomb->rest_cancelled = r.rest_cancelled;
	tomb->generated_key = r.generated_key;
	if (model_dup(&tomb->answers, c->mem, r.answers) != OK ||
	    load_keys(c, &r, tomb) != OK) {
		saga_keys_drop(&c->keys, tomb->keys.business);
		model_free_bytes(c->mem, tomb->answers);
		mem_free(c->mem, tomb);
		return E_NOMEM;
	}
	tombs_add(&c->tombs, tomb);
	note_watermark(&c->loaded, r.watermark);
	return OK;
}

static int load_meta(struct core *c, const struct row *row)
{
	struct loaded *l = &c->loaded;
	uint64_t number;
	int rc;

	if (row->id == META_HOLD || row->id == META_RELEASED)
		return hold_load(c, row);
	if (table_list_is_row(row))
		return table_list_load(c, row);
	if (row->id == META_CHOSEN_KEYS)
		return record_get_number(&c->recalls.chosen_since_ms,
					 row->body);
	if (row->id == META_GAPS)
		return record_get_numbers(l->gaps, ARRAY_LEN(l->gaps),
					  &l->n_gaps, row->body);
	if (row->id != META_IDS && row->id != META_FIRST &&
	    row->id != META_WATERMARK)
		return OK; /* of another version */
	rc = record_get_number(&number, row->body);
	if (rc != OK)
		return rc;
	if (!good_id(number))
		return E_CORRUPT;
	if (row->id == META_IDS)
		l->end = number;
	else if (row->id == META_FIRST)
		l->first = number;
	else
		c->meta_watermark = number;
	note_watermark(l, c->meta_watermark);
	return OK;
}

static int load_topic(struct core *c, const struct row *row)
{
	struct subscription what = { .id = row->id };
	struct topic_record r;
	struct subscriber *s;
	struct topic *topic;
	int rc = record_get_topic(&r, row->body);

	if (rc != OK)
		return rc;
	topic = topics_find(&c->topics, r.topic);
	if (topic && topic_find(topic, r.subscriber))
		return E_CORRUPT;
	what.topic = r.topic;
	what.subscriber = r.subscriber;
	what.resource = r.resource;
	what.participant = r.participant;
	what.needs_receipt = r.needs_receipt;
	what.gives_no_receipt = r.gives_no_receipt;
	return topics_put(&c->topics, &what, &s);
}

int handle_loaded(struct core *c, const struct row *row)
{
	if (!good_id(row->id))
		return E_CORRUPT;
	switch (row->table) {
	case ROW_META:
		return load_meta(c, row);
	case ROW_GTX:
		return load_gtx(c, row);
	case ROW_BRANCH:
		return load_branch(c, row);
	case ROW_TOMBSTONE:
		return load_tombstone(c, row);
	case ROW_SAGA:
	case ROW_MACHINE:
		return c->wiring->sagas->load(c, row);
	case ROW_TOPIC:
		return load_topic(c, row);
	case ROW_USER:
	case ROW_TOKEN:
	case ROW_APP_KEY:
		return OK; /* whoever keeps them has them */
	default:
		return E_VERSION;
	}
}

/* ---- deliveries with a key ---- */

/*
 * They stand in their lines as before, so that the first one of each leaves first again.
 * The turns that order them are in the rows: a transaction's is given with its reservation
 * or its decision, a delayed delivery's when it is due.
 */

/* Its place in the order; 0: it has none, as it is neither reserved nor committed, is
 * not due yet, is skipped, or became due when nobody could note that. */
static uint64_t turn_of(const struct core *c, const struct branch *b)
{
	const struct delivery *d = b->delivery;
	const struct gtx *g = b->gtx;

	if (!d || d->key.len == 0 || branch_finished(b->status) ||
	    gtx_deciding_rollback(g->status) || phase_two_skipped(c, b))
		return 0;
	if (d->turn > 0 || d->after_ms > 0)
		return d->turn;
	return b->id <= g->reservation.last_branch ? g->reservation.turn
						   : g->turn;
}

/* Which have one, into `order` if that is not NULL; how many. Until it is resumed a
 * branch needs its timer for nothing else. */
static size_t with_turns(struct core *c, struct heap *order)
{
	size_t n = 0, at = roll_above(&c->roll, 0);
	struct gtx *g;

	while ((g = roll_up(&c->roll, &at)))
		LIST_EACH(node, &g->branches) {
			struct branch *b =
				CONTAINER_OF(node, struct branch, of_gtx);

			if (turn_of(c, b) == 0)
				continue;
			n++;
			if (order)
				heap_set(order, &b->job.timer.node,
					 turn_of(c, b));
		}
	return n;
}

/* As they stood before. Those of one transaction stay in the order of their ids. Every
 * branch has its transaction, and none is resumed yet. E_NOMEM: nothing has changed. */
static int load_lines(struct core *c)
{
	size_t n = with_turns(c, NULL);
	struct heap_node *first;
	struct heap order;

	heap_init(&order, c->mem);
	if (n > 0 && heap_reserve(&order, n) != OK)
		return E_NOMEM;
	if (n > 0)
		(void)with_turns(c, &order);
	while ((first = heap_first(&order)) != NULL) {
		struct branch *b =
			CONTAINER_OF(first, struct branch, job.timer.node);

		heap_remove(&order, first);
		(void)key_lines_join(&c->lines, &b->delivery->line);
		c->turns = turn_of(c, b);
	}
	heap_fini(&order);
	return OK;
}

/* ---- putting it together ---- */

static void resume(struct core *c, struct gtx *g)
{
	g->began_ms = g->decided_ms = c->now_ms;
	if (g->began_wall_ms && c->wall_ms > g->began_wall_ms)
		g->began_ms -= c->wall_ms - g->began_wall_ms;
	g->in_doubt =
		c->hold.on && (g->status == GTX_BEGIN || g->kind == KIND_SAGA);
	if (g->kind == KIND_SAGA && g->in_doubt)
		g->hooks->pause(c, g, true);
	if (g->kind == KIND_SAGA)
		return; /* it is on its list */
	if (g->decided_wall_ms && c->wall_ms > g->decided_wall_ms)
		g->decided_ms -= c->wall_ms - g->decided_wall_ms;
	g->party.closing = gtx_deciding_rollback(g->status);
	if (g->party.closing)
		waiters_for_gtx(c, g); /* who comes to wait is told at once */
	if (g->n_branches < g->n_listed)
		g->n_branches = g->n_listed;
	if (g->status != GTX_BEGIN)
		promise_add(c, &g->decision, PROMISE_DECISION, 0);
	else
		gtx_await_decision(c, g);
}

static bool sound_branches(const struct core *c)
{
	const struct loaded *l = &c->loaded;

	return l->last_branch == 0 || (ids_within(&c->ids, l->first_branch) &&
				       ids_within(&c->ids, l->last_branch));
}

static bool sound_topics(const struct core *c)
{
	LIST_EACH(node, &c->topics.all)
		LIST_EACH(s, &TOPIC_OF(node)->subscribers)
			if (!ids_within(&c->ids, SUBSCRIBER_OF(s)->id))
				return false;
	return true;
}

/* A decided transaction has a branch left, else it would have ended; it is hung
 * exactly if one of its branches is; numbers in use have been reserved. */
static bool sound(const struct core *c, const struct gtx *g)
{
	if (!ids_within(&c->ids, g->party.number) ||
	    tombs_find(&c->tombs, g->party.number))
		return false;
	if (g->kind == KIND_SAGA)
		return g->saga && g->n_listed == 0;
	if (g->status == GTX_BEGIN && g->stopped.len > 0 && !inquiry_is_open(g))
		return false;
	if (gtx_status_hung((int)g->status) != (g->n_hung > 0))
		return false;
	return g->status == GTX_BEGIN || g->n_open > 0;
}

/*
 * A new store begins where the configuration says, another one above what it
 * gave. One that has no first number is of a version that always began with 1.
 *
 * Every start assumes that the store may be a restored copy: nothing tells a snapshot
 * that was rolled back from a crash.
 */
static bool start_ids(struct core *c, const struct core_start *start)
{
	const struct loaded *l = &c->loaded;
	uint64_t first = l->first, end = l->end;

	if (end == 0 && first != 0)
		return false; /* they are stored together */
	if (end == 0)
		first = end = c->config.first_id;
	if (first == 0)
		first = 1;
	if (end == 0)
		end = 1;
	if (first > end || l->watermark > end)
		return false;
	ids_init(&c->ids, first, end, c->config.id_block);
	for (size_t i = 0; i + 1 < l->n_gaps; i += 2)
		if (!ids_add_gap(&c->ids,
				 (struct id_gap){ l->gaps[i], l->gaps[i + 1] }))
			return false;
	ids_start(&c->ids, l->watermark, start->leap);
	return l->n_gaps % 2 == 0;
}

int handle_ready(struct core *c, const struct core_start *start)
{
	struct gtx *g;
	size_t at;
	int rc;

	if (!start_ids(c, start))
		return E_CORRUPT;
	hold_start(c, start);
	if (!roll_sort(&c->roll) || !sound_topics(c) || !sound_branches(c))
		return E_CORRUPT;
	rc = c->wiring->sagas->ready(c);
	if (rc != OK)
		return rc;
	LIST_EACH(node, &c->orphans) {
		rc = attach(c, CONTAINER_OF(node, struct branch, of_gtx));

		if (rc != OK)
			return rc;
	}
	/* Nothing behind this finds no memory. */
	rc = c->loaded.has_keys ? load_lines(c) : OK;
	if (rc != OK)
		return rc;
	at = roll_above(&c->roll, 0);
	while ((g = roll_up(&c->roll, &at))) {
		if (!sound(c, g))
			return E_CORRUPT;
		resume(c, g);
	}
	c->recalls.store_has_keys = c->config.recall && start->has_keys;
	tombs_note_gaps(&c->tombs, &c->ids);
	for (int i = 0; i < TOMB_LINES; i++)
		LIST_EACH(node, &c->tombs.by_age[i])
			CONTAINER_OF(node, struct tomb, by_age)->expires_ms =
				c->now_ms + c->config.tombstone_keep_ms;
	c->command = c->ids.next;
	c->life = hash_u64(c->config.seed, c->ids.next) >> 41 << 40;
	c->ready = true;
	return OK;
}

/* ---- the end ---- */

/* What has begun and has no branch yet: after a crash it is lost, but
 * nobody needs to notice an orderly end. */
int handle_hand_over(struct core *c)
{
	size_t at = roll_above(&c->roll, 0);
	struct gtx *g;

	while ((g = roll_up(&c->roll, &at))) {
		struct gtx_record r = gtx_record(g);

		if (!g->stored && g->status == GTX_BEGIN)
			row_put_gtx(c, g, &r, true);
	}
	if (!fx_ok(&c->fx))
		return E_NOMEM;
	at = roll_above(&c->roll, 0);
	while ((g = roll_up(&c->roll, &at)))
		g->stored = g->stored || g->status == GTX_BEGIN;
	return OK;
}

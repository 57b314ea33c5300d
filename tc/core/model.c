#include "tc/core/model.h"

#include "base/hash.h"
#include "base/xid.h"
#include "tc/core/database_waits.h"
#include "tc/core/parts/saga_target.h"
#include "tc/core/queue.h"
#include "tc/core/target.h"

int model_dup(struct bytes *out, const struct mem *mem, struct bytes b)
{
	const char *text;

	*out = (struct bytes){ 0 };
	if (b.len == 0)
		return OK;
	text = mem_text(mem, b);
	if (!text)
		return E_NOMEM;
	*out = (struct bytes){ (const uint8_t *)text, b.len };
	return OK;
}

void model_free_bytes(const struct mem *mem, struct bytes b)
{
	mem_free(mem, (void *)(uintptr_t)b.data);
}

/* Copy a text to there; where the next one belongs. */
static uint8_t *pack(struct bytes *b, uint8_t *to)
{
	if (b->len)
		memcpy(to, b->data, b->len);
	b->data = to;
	return to + b->len;
}

struct bytes model_cut(struct bytes b, size_t limit)
{
	if (b.len <= limit)
		return b;
	while (limit > 0 && (b.data[limit] & 0xc0) == 0x80)
		limit--;
	return (struct bytes){ b.data, limit };
}

/* ---- timers and promises ---- */

int timer_reserve(struct core *c)
{
	return heap_reserve(&c->timers, c->n_timers + 1);
}

void timer_set(struct core *c, struct timer *t, uint64_t due_ms)
{
	heap_set(&c->timers, &t->node, due_ms);
}

void timer_stop(struct core *c, struct timer *t)
{
	heap_remove(&c->timers, &t->node);
}

void promise_add(struct core *c, struct promise *p, enum promise_kind kind,
		 uint64_t seq)
{
	p->kind = kind;
	p->seq = seq;
	list_append(&c->promises, &p->node);
}

/* ---- transactions ---- */

struct gtx *gtx_find(const struct core *c, uint64_t number)
{
	return roll_find(&c->roll, number);
}

struct gtx *gtx_of_xid(const struct core *c, struct bytes xid)
{
	struct bytes coordinator;
	uint64_t number;

	if (xid_parse(xid, &coordinator, &number) != OK ||
	    !bytes_equal(coordinator, c->config.coordinator))
		return NULL;
	return gtx_find(c, number);
}

struct trace gtx_trace(const struct request *rq)
{
	struct trace trace;

	if (trace_parse(&trace, rq->traceparent) != OK)
		return (struct trace){ .flags = 0 };
	return trace;
}

int gtx_new(struct gtx **out, struct core *c, uint64_t number,
	    const struct gtx_record *r)
{
	static const struct trace none;
	size_t trace_len = trace_is_none(&r->trace) ? 0 : sizeof r->trace;
	struct bytes traced = { (const uint8_t *)&r->trace, trace_len };
	uint8_t *texts;
	struct gtx *g;
	int rc;

	if (timer_reserve(c) != OK || roll_reserve(&c->roll) != OK)
		return E_NOMEM;
	g = mem_alloc(c->mem, sizeof *g + r->name.len + r->application.len +
				      r->owner.len + r->label.len + trace_len);
	if (!g)
		return E_NOMEM;
	lock_party_init(&g->party, number);
	g->party.began_us = c->undo_times.now_us;
	g->backlog.number = number;
	g->rest_cancelled = r->rest_cancelled;
	list_init(&g->decision.node);
	list_init(&g->branches);
	list_init(&g->asks);
	g->timer.node.kind = TIMER_GTX;
	c->n_timers++;
	g->status = r->status;
	g->kind = r->kind;
	g->generated_key = r->generated_key;
	g->ordered = r->ordered;
	g->timeout_ms = r->timeout_ms;
	g->began_ms = c->now_ms;
	g->began_wall_ms = r->began_wall_ms;
	g->name = r->name;
	g->application = r->application;
	g->owner = r->owner;
	g->label = r->label;
	texts = pack(&g->application, pack(&g->name, (uint8_t *)(g + 1)));
	(void)pack(&traced, pack(&g->label, pack(&g->owner, texts)));
	g->trace = trace_len ? (const struct trace *)(const void *)traced.data
			     : &none;
	g->hooks = r->engine.len > 0 ? c->wiring->engine
				     : c->wiring->kinds[r->kind];
	rc = g->hooks->init ? g->hooks->init(c, g, r) : OK;
	if (rc == OK)
		rc = model_dup(&g->work, c->mem, r->work);
	if (rc == OK)
		*out = g;
	else
		gtx_free(c, g);
	return rc;
}

void gtx_becomes(const struct core *c, struct gtx *g, enum gtx_status next)
{
	bool hung = gtx_status_hung((int)next);

	if (hung != gtx_status_hung((int)g->status)) {
		g->hung_wall_ms = hung ? c->wall_ms : 0;
		g->told = false;
	}
	g->status = next;
}

void gtx_join_lines(struct core *c, struct gtx *g)
{
	LIST_EACH(node, &g->branches) {
		struct delivery *d = branch_at(node)->delivery;

		if (d && d->key.len > 0 && d->after_ms == 0)
			(void)key_lines_join(&c->lines, &d->line);
	}
}

void held_commits_wake(struct core *c, const struct gtx *g)
{
	if (!g->commit_by_ms)
		return;
	LIST_EACH(node, &c->held_commits) {
		struct held_commit *h =
			CONTAINER_OF(node, struct held_commit, node);

		if (h->gtx == g->party.number)
			timer_set(c, &h->timer, c->now_ms);
	}
}

void held_commit_free(struct core *c, struct held_commit *h)
{
	timer_stop(c, &h->timer);
	list_remove(&h->node);
	mem_free(c->mem, h->rq);
	mem_free(c->mem, h);
	c->n_timers--;
	c->n_held_commits--;
}

void gtx_free(struct core *c, struct gtx *g)
{
	timer_stop(c, &g->timer);
	if (g->hooks->free)
		g->hooks->free(c, g);
	if (g->inquiry) {
		job_fini(c, &g->inquiry->job);
		model_free_bytes(c->mem, g->inquiry->participant);
		model_free_bytes(c->mem, g->inquiry->error);
		mem_free(c->mem, g->inquiry);
	}
	lock_party_fini(&g->party, c->mem);
	model_free_bytes(c->mem, g->stopped);
	mem_free(c->mem, g->denial);
	read_keys_fini(&g->read_keys, c->mem);
	model_free_bytes(c->mem, g->work);
	model_free_bytes(c->mem, g->past_error);
	model_free_bytes(c->mem, g->rollback_reason);
	mem_free(c->mem, g);
	c->n_timers--;
}

uint64_t gtx_age_ms(const struct gtx *g, uint64_t now_ms)
{
	return now_ms - g->began_ms;
}

enum gtx_status gtx_as_stopped(enum gtx_status status)
{
	return gtx_deciding_rollback(status) ? GTX_STOP_ROLLBACK
					     : GTX_STOP_COMMIT;
}

struct gtx_facts gtx_facts(const struct gtx *g)
{
	struct gtx_facts f = { .timer = &g->timer, .next = NEXT_ROLLBACK };

	if (g->hooks->describe)
		g->hooks->describe(g, &f);
	if (g->label.len > 0)
		f.key = g->label;
	return f;
}

enum gtx_status gtx_way(const struct gtx *g)
{
	return g->hooks->by_engine ? g->inquiry->way : g->status;
}

enum gtx_status gtx_shown(const struct gtx *g)
{
	return g->stopped.len > 0 ? gtx_as_stopped(gtx_way(g)) : gtx_way(g);
}

/* ---- inquiries ---- */

int inquiry_new(struct core *c, struct gtx *g, enum job_kind kind,
		struct bytes resource)
{
	struct inquiry *q = mem_alloc(c->mem, sizeof *q);
	bool anyone = kind == JOB_CHECK;

	if (!q || job_init(c, &q->job, kind) != OK) {
		mem_free(c->mem, q);
		return E_NOMEM;
	}
	q->gtx = g;
	q->way = GTX_BEGIN;
	g->inquiry = q;
	return lane_get(&q->job.lane, &c->peers, resource,
			anyone ? BYTES("") : g->application, anyone);
}

struct inquiry *inquiry_of(const struct job *j)
{
	return CONTAINER_OF((struct job *)(uintptr_t)j, struct inquiry, job);
}

uint64_t inquiry_gtx(const struct job *j)
{
	return inquiry_of(j)->gtx->party.number;
}

/* A loaded one has its way before its job is queued. */
bool inquiry_is_open(const struct gtx *g)
{
	const struct inquiry *q = g->inquiry;

	return q && (q->job.place != PLACE_NONE || q->way != GTX_BEGIN);
}

struct inquiry *inquiry_answered(const struct core *c, enum job_kind kind,
				 const struct branch_done *done)
{
	struct gtx *g = gtx_of_xid(c, done->xid);

	if (!g || !inquiry_is_open(g) || g->inquiry->job.kind != kind ||
	    g->inquiry->job.attempts == 0)
		return NULL;
	return job_may_answer(c, &g->inquiry->job, done) ? g->inquiry : NULL;
}

void inquiry_stop(struct core *c, struct gtx *g)
{
	if (g->inquiry)
		job_place(c, &g->inquiry->job, PLACE_NONE);
}

/* ---- branches ---- */

static uint64_t branch_hash(const struct core *c, uint64_t id)
{
	return hash_number(c->config.seed, id);
}

struct branch *branch_find(const struct core *c, uint64_t id)
{
	struct map_node *n = map_find(&c->branches, branch_hash(c, id));

	for (; n; n = map_find_next(n)) {
		struct branch *b = CONTAINER_OF(n, struct branch, by_id);

		if (b->id == id)
			return b;
	}
	return NULL;
}

/* An AT branch only needs the database, a delivery or a compensation only the
 * service: which application it is in is nobody's business. */
static bool branch_for_anyone(enum branch_mode mode)
{
	return mode == MODE_AT || mode == MODE_SAGA || mode == MODE_MSG;
}

/* One piece of memory with its texts behind it. */
static struct delivery *delivery_new(const struct mem *mem,
				     const struct delivery *spec)
{
	size_t len = spec->schedule.len + spec->topic.len +
		     spec->subscriber.len + spec->key.len;
	struct delivery *d = mem_alloc(mem, sizeof *d + len);
	uint8_t *to;

	if (!d)
		return NULL;
	*d = *spec;
	to = (uint8_t *)(d + 1);
	to = pack(&d->schedule, to);
	to = pack(&d->topic, to);
	to = pack(&d->subscriber, to);
	(void)pack(&d->key, to);
	return d;
}

static int copy_spec(struct branch *b, struct core *c,
		     const struct branch_spec *spec)
{
	b->job.instance = spec->instance;
	b->participant = spec->participant;
	b->sql = spec->sql;
	(void)pack(&b->sql, pack(&b->participant,
				 pack(&b->job.instance, (uint8_t *)(b + 1))));
	if (lane_get(&b->job.lane, &c->peers, spec->resource, spec->application,
		     branch_for_anyone(spec->mode)) != OK ||
	    model_dup(&b->application_data, c->mem, spec->application_data) !=
		    OK)
		return E_NOMEM;
	resource_note_database(b->job.lane->resource, b->sql);
	if (spec->mode != MODE_MSG)
		return OK;
	b->delivery = delivery_new(c->mem, &spec->delivery);
	if (!b->delivery)
		return E_NOMEM;
	b->delivery->branch = b;
	b->delivery->line.target = b->job.lane->resource->name;
	b->delivery->line.key = b->delivery->key;
	if (is_saga_target(spec->resource) &&
	    saga_payload_subject(&b->delivery->by_saga.hash, c->mem,
				 c->config.seed, spec->resource,
				 spec->application_data) != OK)
		return E_NOMEM;
	return backlog_entry_init(&b->delivery->backlog, &c->backlogs,
				  spec->resource);
}

int branch_new(struct branch **out, struct core *c,
	       const struct branch_spec *spec)
{
	struct branch *b = mem_alloc(c->mem, sizeof *b + spec->instance.len +
						     spec->participant.len +
						     spec->sql.len);
	int rc;

	if (!b)
		return E_NOMEM;
	if (job_init(c, &b->job, JOB_BRANCH) != OK) {
		mem_free(c->mem, b);
		return E_NOMEM;
	}
	b->id = spec->id;
	b->mode = spec->mode;
	b->status = BRANCH_REGISTERED;
	b->client_key = spec->client_key;
	b->job.timeout_ms = spec->call_timeout_ms;
	b->job.needs_receipt = spec->needs_receipt;
	list_init(&b->of_gtx);
	rc = copy_spec(b, c, spec);
	c->data_len += b->application_data.len;
	if (rc != OK) {
		branch_free(c, b);
		return rc;
	}
	*out = b;
	return OK;
}

const struct trouble *branch_trouble(const struct branch *b)
{
	static const struct trouble none;

	return b->trouble ? b->trouble : &none;
}

int branch_trouble_reserve(const struct core *c, struct branch *b)
{
	if (!b->trouble)
		b->trouble = mem_alloc(c->mem, sizeof *b->trouble);
	return b->trouble ? OK : E_NOMEM;
}

static void trouble_free(const struct mem *mem, struct trouble *t)
{
	if (!t)
		return;
	model_free_bytes(mem, t->error);
	model_free_bytes(mem, t->detail);
	model_free_bytes(mem, t->values);
	model_free_bytes(mem, t->stopped);
	model_free_bytes(mem, t->given_up);
	mem_free(mem, t->released);
	mem_free(mem, t);
}

void branch_free(struct core *c, struct branch *b)
{
	branch_free_locks(c, b);
	job_fini(c, &b->job);
	c->data_len -= b->application_data.len;
	model_free_bytes(c->mem, b->application_data);
	if (b->delivery)
		backlog_entry_fini(&b->delivery->backlog, &c->backlogs);
	mem_free(c->mem, b->delivery);
	trouble_free(c->mem, b->trouble);
	mem_free(c->mem, b);
}

int branch_released(struct bytes **out, const struct mem *mem,
		    const struct bytes *keys, size_t n)
{
	size_t len = n * sizeof **out;
	uint8_t *to;

	*out = NULL;
	if (n == 0)
		return OK;
	for (size_t i = 0; i < n; i++)
		len += keys[i].len;
	*out = mem_alloc(mem, len);
	if (!*out)
		return E_NOMEM;
	to = (uint8_t *)(*out + n);
	for (size_t i = 0; i < n; i++) {
		(*out)[i] = keys[i];
		to = pack(&(*out)[i], to);
	}
	return OK;
}

bool branch_is_seata(const struct branch *b)
{
	return bytes_has_prefix(b->job.lane->resource->name,
				BYTES(SEATA_PREFIX));
}

struct prepared_view prepared_of(const struct core *c, const struct branch *b)
{
	const struct trouble *t = branch_trouble(b);

	if (b->mode != MODE_XA ||
	    (branch_finished(b->status) && t->given_up.len == 0) ||
	    (prepared_is_libtreaty(b->application_data) &&
	     bytes_has_prefix(t->error, BYTES("heuristic outcome"))))
		return (struct prepared_view){ .is = false };
	return (struct prepared_view){
		.is = true,
		.decided = b->gtx->status != GTX_BEGIN,
		.commits = !gtx_deciding_rollback(b->gtx->status),
		.coordinator = c->config.coordinator,
		.gtx = b->gtx->party.number,
		.branch = b->id,
		.data = b->application_data,
	};
}

bool prepared_is_abandoned(const struct core *c, const struct branch *b)
{
	return prepared_of(c, b).is && b->status != BRANCH_REGISTERED &&
	       !branch_finished(b->status) && lane_lacks_agent(b->job.lane);
}

bool branch_is_stopped(const struct branch *b)
{
	return !branch_finished(b->status) &&
	       (branch_trouble(b)->stopped.len > 0 || b->gtx->stopped.len > 0);
}

enum branch_status branch_shown(const struct branch *b)
{
	if (branch_trouble(b)->given_up.len > 0)
		return BRANCH_UNKNOWN;
	return branch_is_stopped(b) ? BRANCH_STOP_RETRY : b->status;
}

uint64_t delivery_rest_ms(const struct core *c, const struct branch *b)
{
	const struct gtx *g = b->gtx;
	uint64_t gone = c->now_ms - g->decided_ms;
	uint64_t after = b->delivery && !b->delivery->dispatched
				 ? b->delivery->after_ms
				 : 0;

	return b->job.attempts == 0 && after > gone ? after - gone : 0;
}

static void count_hung(struct core *c, const struct branch *b, bool more)
{
	if (!branch_hung(b->status))
		return;
	b->gtx->n_hung += more ? 1 : UINT32_MAX;
	if (b->mode == MODE_MSG)
		c->n_dead_letters += more ? 1 : (size_t)-1;
}

static uint64_t key_hash(const struct core *c, const struct gtx *g,
			 uint64_t client_key)
{
	return hash_number(c->config.seed, g->party.number) ^
	       hash_u64(c->config.seed, client_key);
}

struct branch *branch_of_key(const struct core *c, const struct gtx *g,
			     uint64_t client_key)
{
	struct list *first = list_first(&g->branches);
	struct map_node *n = NULL;

	if (client_key == 0 || !first)
		return NULL;
	if (branch_at(first)->client_key == client_key)
		return branch_at(first);
	if (first->next != &g->branches)
		n = map_find(&c->client_keys, key_hash(c, g, client_key));
	for (; n; n = map_find_next(n)) {
		struct branch *b = CONTAINER_OF(n, struct branch, by_key);

		if (b->gtx == g && b->client_key == client_key)
			return b;
	}
	return NULL;
}

static void forget_key(struct core *c, struct branch *b)
{
	if (b->keyed)
		map_remove(&c->client_keys, &b->by_key);
	b->keyed = false;
}

/* Those of a topic's subscribers have one key, and the first stands for all. The
 * first branch of a transaction, which is the only one as a rule, is found without
 * the map. */
static void remember_key(struct core *c, struct branch *b)
{
	struct branch *known;

	if (&b->of_gtx == b->gtx->branches.next) {
		if (b->of_gtx.next == &b->gtx->branches)
			return;
		b = branch_at(b->of_gtx.next); /* it was the first until now */
	}
	known = branch_of_key(c, b->gtx, b->client_key);
	if (b->client_key == 0 || (known && known->id < b->id))
		return;
	if (known)
		forget_key(c, known);
	b->keyed = true;
	map_insert(&c->client_keys, &b->by_key,
		   key_hash(c, b->gtx, b->client_key));
}

/* Registration gives ids in order; loading may not. */
void branch_join(struct core *c, struct branch *b, struct gtx *g)
{
	struct list *after = g->branches.prev;

	while (after != &g->branches &&
	       CONTAINER_OF(after, struct branch, of_gtx)->id > b->id)
		after = after->prev;
	b->of_gtx.prev = after;
	b->of_gtx.next = after->next;
	after->next->prev = &b->of_gtx;
	after->next = &b->of_gtx;
	b->gtx = g;
	g->n_asked_for += !(b->delivery && b->delivery->topic.len > 0);
	g->n_open += !branch_finished(b->status);
	g->has_keys = g->has_keys || (b->delivery && b->delivery->key.len > 0);
	count_hung(c, b, true);
	remember_key(c, b);
	if (b->delivery && b->delivery->by_saga.hash)
		map_insert(&c->saga_deliveries, &b->delivery->by_saga,
			   b->delivery->by_saga.hash);
	g->n_listed++;
	target_join(c, b);
}

void branch_becomes(struct core *c, struct branch *b, enum branch_status next)
{
	count_hung(c, b, false);
	b->status = next;
	count_hung(c, b, true);
	if (branch_finished(next))
		target_backlog_remove(c, b);
}

/* ---- requests that are kept ---- */

static struct bytes *request_keys(struct request *rq, bool with_keys)
{
	struct bytes *keys = (struct bytes *)(void *)(rq + 1);

	if (!with_keys || rq->n_lock_keys == 0) {
		rq->lock_keys = NULL;
		rq->n_lock_keys = rq->n_shared_keys = 0;
		return keys;
	}
	memcpy(keys, rq->lock_keys, rq->n_lock_keys * sizeof *keys);
	rq->lock_keys = keys;
	return keys;
}

/* Every text of a request, wherever it stands in the struct. */
static const size_t texts[] = {
	offsetof(struct request, xid),
	offsetof(struct request, name),
	offsetof(struct request, label),
	offsetof(struct request, application),
	offsetof(struct request, check),
	offsetof(struct request, engine),
	offsetof(struct request, resource),
	offsetof(struct request, participant),
	offsetof(struct request, application_data),
	offsetof(struct request, sql),
	offsetof(struct request, marks),
	offsetof(struct request, text),
	offsetof(struct request, reason),
	offsetof(struct request, version),
	offsetof(struct request, business_key),
	offsetof(struct request, request_key),
	offsetof(struct request, caller),
	offsetof(struct request, input),
	offsetof(struct request, subscriber),
	offsetof(struct request, actor),
	offsetof(struct request, person),
	offsetof(struct request, traceparent),
	offsetof(struct request, key),
	offsetof(struct request, receipts),
	offsetof(struct request, outside_of),
};

static struct bytes *text_of(struct request *rq, size_t i)
{
	return (struct bytes *)(void *)((char *)rq + texts[i]);
}

static size_t texts_len(const struct request *rq, size_t n_keys)
{
	struct request *from = (struct request *)(uintptr_t)rq;
	size_t len = 0;

	for (size_t i = 0; i < ARRAY_LEN(texts); i++)
		len += text_of(from, i)->len;
	for (size_t i = 0; i < n_keys; i++)
		len += rq->lock_keys[i].len;
	return len;
}

size_t request_size(const struct request *rq)
{
	return sizeof *rq + rq->n_lock_keys * sizeof *rq->lock_keys +
	       rq->n_schedule * sizeof *rq->schedule_ms +
	       texts_len(rq, rq->n_lock_keys);
}

struct request *request_dup(const struct mem *mem, const struct request *rq,
			    bool with_keys)
{
	size_t n = with_keys ? rq->n_lock_keys : 0;
	size_t len = texts_len(rq, n);
	struct request *copy;
	struct bytes *keys;
	uint64_t *schedule;
	uint8_t *to;

	copy = mem_alloc(mem, sizeof *copy + n * sizeof *keys +
				      rq->n_schedule * sizeof *schedule + len);
	if (!copy)
		return NULL;
	*copy = *rq;
	keys = request_keys(copy, with_keys);
	schedule = (uint64_t *)(void *)(keys + n);
	copy->schedule_ms = rq->n_schedule ? schedule : NULL;
	for (size_t i = 0; i < rq->n_schedule; i++)
		schedule[i] = rq->schedule_ms[i];
	to = (uint8_t *)(schedule + rq->n_schedule);
	for (size_t i = 0; i < ARRAY_LEN(texts); i++)
		to = pack(text_of(copy, i), to);
	for (size_t i = 0; i < n; i++)
		to = pack(&keys[i], to);
	return copy;
}

/* ---- the end of things ---- */

void gtx_retire(struct core *c, struct gtx *g)
{
	REQUIRE(list_empty(&g->asks) && list_empty(&g->party.waits));
	LIST_EACH(node, &g->branches) {
		struct branch *b = CONTAINER_OF(node, struct branch, of_gtx);

		count_hung(c, b, false);
		target_backlog_remove(c, b);
		job_place(c, &b->job, PLACE_NONE);
		if (b->delivery)
			(void)key_lines_leave(&c->lines, &b->delivery->line);
		if (b->delivery && b->delivery->by_saga.hash)
			map_remove(&c->saga_deliveries, &b->delivery->by_saga);
		branch_free_locks(c, b);
		list_remove(&b->job.held.node);
		map_remove(&c->branches, &b->by_id);
		forget_key(c, b);
		list_append(&c->dead_branches, &b->job.held.node);
	}
	queue_locks_free(c, g);
	if (g->hooks->retire)
		g->hooks->retire(c, g);
	timer_stop(c, &g->timer);
	inquiry_stop(c, g);
	list_remove(&g->decision.node);
	list_append(&c->dead_gtxs, &g->decision.node);
}

void gtx_keep_error(struct core *c, struct gtx *g, struct bytes error)
{
	if (error.len == 0)
		return;
	model_free_bytes(c->mem, g->past_error);
	g->past_error = error;
}

void gtx_bury(struct core *c, struct gtx *g)
{
	roll_remove(&c->roll, g->party.number);
	gtx_retire(c, g);
}

#include "tc/core/rows.h"

#include "tc/core/database_waits.h"
#include "tc/core/hold.h"

/*
 * Rows and history lines as effects. Bodies are encoded from a record, not
 * from the object: the caller writes down what will be before it is.
 */

uint64_t row_seq(const struct core *c)
{
	return c->seq + 1;
}

struct row *row_put(struct core *c, enum row_table table, uint64_t id,
		    struct bytes body, bool forced)
{
	struct effect *e = fx_add(&c->fx, FX_PUT);

	e->forced = forced;
	e->row.table = table;
	e->row.id = id;
	e->row.body = body;
	return &e->row;
}

void row_delete(struct core *c, enum row_table table, uint64_t id)
{
	struct effect *e = fx_add(&c->fx, FX_DELETE);

	e->row.table = table;
	e->row.id = id;
}

/* The lowest number from `from` on of a transaction without a row; 0: none. */
static uint64_t first_unstored(const struct core *c, uint64_t from)
{
	size_t at = roll_above(&c->roll, from - 1);
	const struct gtx *g;

	while ((g = roll_up(&c->roll, &at)))
		if (!g->stored)
			return g->party.number;
	return 0;
}

/* The watermark (parts/ids.h) once this step has written a row of the transaction
 * `number`. Moving the cursor keeps the walk short, and is true even if the unit
 * fails: it stops below `number`, and below a number that may be given back. */
static uint64_t watermark(struct core *c, uint64_t number)
{
	uint64_t lowest;

	if (c->ids.leapt) /* it must not pass a gap that is not stored yet */
		return 0;
	lowest = first_unstored(c, c->ids.watermark);
	if (lowest != 0)
		c->ids.watermark = lowest;
	else if (c->ids.next - 1 > c->ids.watermark)
		c->ids.watermark = c->ids.next - 1;
	if (lowest == number)
		lowest = first_unstored(c, number + 1);
	if (lowest != 0)
		return lowest;
	/* A saga takes its number only after staging its rows. */
	return c->ids.next > number ? c->ids.next : number + 1;
}

struct gtx_record gtx_record(const struct gtx *g)
{
	struct gtx_record r = {
		.status = g->status,
		.name = g->name,
		.application = g->application,
		.owner = g->owner,
		.label = g->label,
		.timeout_ms = g->timeout_ms,
		.began_wall_ms = g->began_wall_ms,
		.n_branches = g->n_branches,
		.ordered = g->ordered,
		.rest_cancelled = g->rest_cancelled,
		.kind = g->kind,
		.decided_wall_ms = g->decided_wall_ms,
		.turn = g->turn,
		.reserved_number = g->reservation.number,
		.reserved_turn = g->reservation.turn,
		.reserved_branch = g->reservation.last_branch,
		.trace = *g->trace,
		.hung_wall_ms = g->hung_wall_ms,
		.told = g->told,
		.generated_key = g->generated_key,
		.stopped = g->stopped,
		.work = g->work,
	};

	if (g->key) {
		*(g->kind == KIND_MESSAGE ? &r.business_key : &r.request_key) =
			g->key->key;
		r.content = g->key->content;
	}
	if (g->hooks->record)
		g->hooks->record(g, &r);
	return r;
}

/* As gtx_becomes() will do it. */
static struct gtx_record when_hung(const struct core *c, const struct gtx *g,
				   const struct gtx_record *r)
{
	bool hung = gtx_status_hung((int)r->status);
	struct gtx_record next = *r;

	if (hung != gtx_status_hung((int)g->status)) {
		next.hung_wall_ms = hung ? c->wall_ms : 0;
		next.told = false;
	}
	return next;
}

void row_put_gtx(struct core *c, const struct gtx *g,
		 const struct gtx_record *r, bool forced)
{
	struct gtx_record next = when_hung(c, g, r);
	enum gtx_status way = g->hooks->by_engine ? r->way : r->status;
	struct buf body;
	struct row *row;

	next.watermark = watermark(c, g->party.number);
	buf_init(&body, &c->fx.arena.as_mem);
	record_put_gtx(&body, &next);
	row = row_put(c, ROW_GTX, g->party.number, fx_take(&c->fx, &body),
		      forced);
	row->gtx = g->party.number;
	row->status = (int)(r->stopped.len > 0 ? gtx_as_stopped(way) : way);
	row->name = g->name;
}

void row_delete_gtx(struct core *c, const struct gtx *g)
{
	row_delete(c, ROW_GTX, g->party.number);
}

struct branch_record branch_record(const struct branch *b)
{
	const struct lock_set *locks = branch_locks(b);
	static const struct delivery none;
	const struct delivery *d = b->delivery ? b->delivery : &none;
	const struct trouble *t = branch_trouble(b);

	return (struct branch_record){
		.mode = b->mode,
		.status = b->status,
		.client_key = b->client_key,
		.resource = b->job.lane->resource->name,
		.application = b->job.lane->application,
		.instance = b->job.instance,
		.application_data = b->application_data,
		.sql = b->sql,
		.participant = b->participant,
		.needs_receipt = b->job.needs_receipt,
		.call_timeout_ms = b->job.timeout_ms,
		.deliver_after_ms = d->after_ms,
		.dispatched = d->dispatched,
		.schedule = d->schedule,
		.topic = d->topic,
		.subscriber = d->subscriber,
		.key = d->key,
		.turn = d->turn,
		.attempts = b->job.attempts,
		.failures = b->job.failures,
		.resolution = b->resolution,
		.values = t->values,
		.error = t->error,
		.detail = t->detail,
		.lock_keys = locks ? locks->keys : NULL,
		.n_lock_keys = locks ? locks->n : 0,
		.n_shared_keys = locks ? locks->n_shared : 0,
		.stopped = t->stopped,
		.given_up = t->given_up,
		.released = t->released,
		.n_released = t->n_released,
	};
}

/* For people. */
static enum branch_status shown(const struct branch_record *r)
{
	if (r->given_up.len > 0)
		return BRANCH_UNKNOWN;
	return r->stopped.len > 0 ? BRANCH_STOP_RETRY : r->status;
}

int branch_row_status(const struct branch *b)
{
	struct branch_record r = branch_record(b);

	return (int)shown(&r);
}

void row_put_branch(struct core *c, const struct branch *b, const struct gtx *g,
		    const struct branch_record *r, bool forced)
{
	struct branch_record labelled = *r;
	struct buf body;
	struct row *row;

	buf_init(&body, &c->fx.arena.as_mem);
	lock_table_put_labels(&c->locks, r->lock_keys, r->n_lock_keys, &body);
	labelled.key_labels = fx_take(&c->fx, &body);
	buf_init(&body, &c->fx.arena.as_mem);
	record_put_branch(&body, &labelled);
	row = row_put(c, ROW_BRANCH, b->id, fx_take(&c->fx, &body), forced);
	row->gtx = g->party.number;
	row->status = (int)shown(r);
	row->name = b->job.lane->resource->name;
}

void row_delete_branch(struct core *c, const struct branch *b)
{
	row_delete(c, ROW_BRANCH, b->id);
}

void row_put_tombstone(struct core *c, const struct tomb *tomb, bool forced)
{
	struct tombstone_record r = { .status = tomb->status,
				      .ended_wall_ms = c->wall_ms,
				      .mark = tomb->mark,
				      .owner = tomb->owner,
				      .answers = tomb->answers,
				      .rest_cancelled = tomb->rest_cancelled,
				      .watermark = watermark(c, tomb->number) };
	const struct tomb_keys *keys = &tomb->keys;
	const struct saga_key *request = keys->request;
	const struct saga_key *first =
		keys->business ? keys->business : request;
	struct buf body;
	struct row *row;

	if (first) {
		r.machine = first->name;
		r.business_key = first->key;
		r.start = first->start;
		r.generated_key = tomb->generated_key;
	}
	if (request && request != first) {
		r.request_name = request->name;
		r.request_key = request->key;
	}
	if (request)
		r.content = request->content;
	buf_init(&body, &c->fx.arena.as_mem);
	record_put_tombstone(&body, &r);
	row = row_put(c, ROW_TOMBSTONE, tomb->number, fx_take(&c->fx, &body),
		      forced);
	row->gtx = tomb->number;
	row->status = (int)tomb->status;
}

void row_delete_tombstone(struct core *c, uint64_t number, bool forced)
{
	struct effect *e = fx_add(&c->fx, FX_DELETE);

	e->forced = forced;
	e->row.table = ROW_TOMBSTONE;
	e->row.id = number;
}

static void put_number(struct core *c, uint64_t which, uint64_t number)
{
	struct buf body;

	buf_init(&body, &c->fx.arena.as_mem);
	record_put_number(&body, number);
	row_put(c, ROW_META, which, fx_take(&c->fx, &body), true);
}

uint64_t row_keep_watermark(struct core *c, uint64_t number)
{
	uint64_t now;
	struct buf body;

	if (number < c->meta_watermark)
		return c->meta_watermark;
	now = watermark(c, number);
	if (now <= c->meta_watermark)
		return c->meta_watermark;
	buf_init(&body, &c->fx.arena.as_mem);
	record_put_number(&body, now);
	row_put(c, ROW_META, META_WATERMARK, fx_take(&c->fx, &body), false);
	return now;
}

static void put_gaps(struct core *c)
{
	uint64_t numbers[2 * IDS_GAPS_MAX];
	struct buf body;

	for (size_t i = 0; i < c->ids.n_gaps; i++) {
		numbers[2 * i] = c->ids.gaps[i].from;
		numbers[2 * i + 1] = c->ids.gaps[i].to;
	}
	buf_init(&body, &c->fx.arena.as_mem);
	record_put_numbers(&body, numbers, 2 * c->ids.n_gaps);
	row_put(c, ROW_META, META_GAPS, fx_take(&c->fx, &body), true);
}

void row_put_topic(struct core *c, uint64_t id, const struct topic_record *r)
{
	struct buf body;
	struct row *row;

	buf_init(&body, &c->fx.arena.as_mem);
	record_put_topic(&body, r);
	row = row_put(c, ROW_TOPIC, id, fx_take(&c->fx, &body), true);
	row->name = fx_copy(&c->fx, r->topic);
}

void row_delete_topic(struct core *c, uint64_t id)
{
	struct effect *e = fx_add(&c->fx, FX_DELETE);

	e->forced = true;
	e->row.table = ROW_TOPIC;
	e->row.id = id;
}

void row_put_ids(struct core *c, uint64_t end)
{
	if (ids_new(&c->ids))
		put_number(c, META_FIRST, c->ids.first);
	if (c->ids.leapt)
		put_gaps(c);
	if (c->hold.on) /* every start reserves a block at once */
		hold_put_row(c);
	put_number(c, META_IDS, end);
}

void row_archive(struct core *c, const struct gtx *g,
		 const struct ending *ending)
{
	struct effect *e = fx_add(&c->fx, FX_ARCHIVE);

	e->archive.gtx = g->party.number;
	e->archive.status = ending->status;
	e->archive.mark = ending->mark;
	e->archive.unconfirmed = ending->unconfirmed;
	e->archive.name = g->name;
	e->archive.application = g->application;
	e->archive.began_wall_ms = g->began_wall_ms;
	e->archive.ended_wall_ms = c->wall_ms;
	e->archive.n_branches = (uint32_t)g->n_branches;
	e->archive.kind = g->kind;
	e->archive.trace = *g->trace;
	e->archive.summary = ending->summary;
	e->archive.detail = ending->detail;
}

void row_history(struct core *c, const struct history *line)
{
	struct effect *e = fx_add(&c->fx, FX_HISTORY);

	e->history = *line;
	e->history.wall_ms = c->wall_ms;
}

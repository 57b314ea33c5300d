#include "tc/core/recall.h"

#include "base/hash.h"
#include "base/xid.h"
#include "tc/core/branch_count.h"
#include "tc/core/dispatch.h"
#include "tc/core/request.h"
#include "tc/core/request_key.h"
#include "tc/core/rows.h"

#define RECALL_MS    3000
#define WAITING_MAX  4096        /* requests */
#define WAITING_SIZE (64u << 20) /* bytes of them */
#define LEAVING_MAX  1024        /* tombstones; then their rows are forced */
#define RESEND_ROWS_MS                                                         \
	60000 /* META_CHOSEN_KEYS moves in steps of this length */
#define KEY_SEED 0x7472656174790002u /* part of the store's format */

/* The name of the key row with a run's answers. It is not UTF-8, so no machine or
 * application has it. */
#define ANSWERS_NAME BYTES("\xfd\xff")

struct waiting_request {
	struct list node; /* on recalls.waiting, oldest first */
	struct recall question;
	struct request *rq; /* owned */
	size_t size;
	uint64_t due_ms;
};

static struct waiting_request *waiting_at(const struct list *node)
{
	return CONTAINER_OF((struct list *)(uintptr_t)node,
			    struct waiting_request, node);
}

static void waiting_free(struct core *c, struct waiting_request *w)
{
	c->recalls.n--;
	c->recalls.size -= w->size;
	list_remove(&w->node);
	mem_free(c->mem, w->rq);
	mem_free(c->mem, w);
}

/* Positive as an int64, and never 0. */
static uint64_t key_hash(struct bytes name, struct bytes key)
{
	return hash_bytes(hash_bytes(KEY_SEED, name), key) >> 1 | 1;
}

/* ---- what was found ---- */

struct tomb *recall_tomb(struct core *c, uint64_t number)
{
	struct recalls *r = &c->recalls;
	struct tomb *tomb = tombs_find(&c->tombs, number);

	if (tomb || !r->answer)
		return tomb;
	if (r->tomb.number == number) /* also set by recall_key() */
		return &r->tomb;
	for (size_t i = 0; i < r->answer->n_found; i++) {
		const struct effect *fx = &r->answer->found[i];

		if (fx->type != FX_ARCHIVE || fx->archive.gtx != number ||
		    !gtx_status_finished((int)fx->archive.status))
			continue;
		r->tomb = (struct tomb){ .number = number,
					 .status = fx->archive.status,
					 .mark = fx->archive.mark };
		return &r->tomb;
	}
	return NULL;
}

struct bytes recall_summary(const struct core *c, uint64_t number)
{
	const struct recalled *answer = c->recalls.answer;

	for (size_t i = 0; answer && i < answer->n_found; i++)
		if (answer->found[i].type == FX_ARCHIVE &&
		    answer->found[i].archive.gtx == number)
			return answer->found[i].archive.summary;
	return BYTES("");
}

/* A key has several rows if it was used again under version 0.2.0; the newest counts. */
static const struct saga_key *found_key(struct recalls *r, uint64_t hash,
					struct bytes name, struct bytes key)
{
	r->key = (struct saga_key){ .number = 0 };
	for (size_t i = 0; i < r->answer->n_found; i++) {
		const struct effect *fx = &r->answer->found[i];
		struct tombstone_record t;

		if (fx->type != FX_PUT || !row_is_key(&fx->row) ||
		    fx->row.gtx != hash || fx->row.id <= r->key.number ||
		    record_get_tombstone(&t, fx->row.body) != OK ||
		    !bytes_equal(t.machine, name) ||
		    !bytes_equal(t.business_key, key))
			continue;
		r->key.number = fx->row.id;
		r->key.content = t.content;
		r->key.start = t.start;
		r->tomb = (struct tomb){ .number = fx->row.id,
					 .status = t.status,
					 .mark = t.mark,
					 .owner = t.owner };
	}
	return r->key.number ? &r->key : NULL;
}

int recall_key(struct core *c, const struct request *rq, enum recall_slot slot,
	       struct bytes name, struct bytes key, const struct saga_key **out)
{
	struct recalls *r = &c->recalls;
	uint64_t hash;

	*out = saga_keys_find(&c->keys, name, key);
	if (*out || !r->store_has_keys || request_key_is_transient(rq))
		return OK;
	hash = key_hash(name, key);
	if (r->answer && r->question.keys[slot] == hash) {
		*out = found_key(r, hash, name, key);
		return OK;
	}
	r->question.keys[slot] = hash;
	return E_AGAIN;
}

int recall_answers(struct core *c, struct bytes key,
		   void (*each)(void *ctx, struct bytes answers), void *ctx)
{
	struct recalls *r = &c->recalls;
	uint64_t hash = key_hash(ANSWERS_NAME, key);

	if (!r->store_has_keys)
		return OK;
	if (!r->answer || r->question.keys[RECALL_BUSINESS_KEY] != hash) {
		r->question.keys[RECALL_BUSINESS_KEY] = hash;
		return E_AGAIN;
	}
	for (size_t i = 0; i < r->answer->n_found; i++) {
		const struct effect *fx = &r->answer->found[i];
		struct tombstone_record t;

		if (fx->type == FX_PUT && row_is_key(&fx->row) &&
		    record_get_tombstone(&t, fx->row.body) == OK &&
		    bytes_equal(t.machine, ANSWERS_NAME) &&
		    bytes_equal(t.business_key, key))
			each(ctx, t.answers);
	}
	return OK;
}

/* ---- waiting ---- */

static int wait_for_lookup(struct core *c, const struct request *rq)
{
	struct recalls *r = &c->recalls;
	size_t size = request_size(rq);
	struct waiting_request *w;

	if (r->n >= WAITING_MAX || (r->n > 0 && r->size + size > WAITING_SIZE))
		return request_deny(c, rq, E_CLOSED,
				    "too many requests are waiting for a "
				    "lookup in the store; ask again");
	w = mem_alloc(c->mem, sizeof *w);
	if (w)
		w->rq = request_dup(c->mem, rq, true);
	if (!w || !w->rq) {
		mem_free(c->mem, w);
		return E_NOMEM;
	}
	w->question = r->question;
	w->question.id = ++r->last_id;
	w->size = size;
	w->due_ms = c->now_ms + RECALL_MS;
	list_init(&w->node);
	list_append(&r->waiting, &w->node);
	r->n++;
	r->size += size;
	return OK;
}

/* The number of the request's xid if only the archive can answer it; else 0. */
static uint64_t number_to_look_up(const struct core *c,
				  const struct request *rq)
{
	struct bytes coordinator;
	uint64_t number;

	if (rq->xid.len == 0 ||
	    xid_parse(rq->xid, &coordinator, &number) != OK ||
	    number >= c->ids.next || gtx_find(c, number) ||
	    (tombs_find(&c->tombs, number) && !branch_count_is_wanted(rq)) ||
	    !bytes_equal(coordinator, c->config.coordinator))
		return 0;
	return number;
}

/* A lookup would miss the archive record, and count no branch. That record rides on the next
 * fsync, which an idle coordinator never makes, so this forces one. */
static int refuse_until_archived(struct core *c, const struct request *rq,
				 const struct tomb *tomb)
{
	if (tomb->leaving)
		row_delete_tombstone(c, tomb->number, true);
	else
		row_put_tombstone(c, tomb, true);
	return fx_ok(&c->fx)
		       ? request_deny(
				 c, rq, E_CLOSED,
				 "its branches are being archived; ask again")
		       : E_NOMEM;
}

int recall_around(struct core *c, const struct request *rq,
		  int (*handle)(struct core *, const struct request *))
{
	struct recalls *r = &c->recalls;
	int rc = E_AGAIN;

	if (!c->config.recall)
		return handle(c, rq);
	if (!r->answer) {
		const struct tomb *tomb = NULL;

		r->question =
			(struct recall){ .gtx = number_to_look_up(c, rq) };
		if (r->question.gtx != 0)
			tomb = tombs_find(&c->tombs, r->question.gtx);
		if (tomb && tomb->rows_seq > c->stored)
			return refuse_until_archived(c, rq, tomb);
	}
	if (r->answer || r->question.gtx == 0)
		rc = handle(c, rq);
	return rc == E_AGAIN ? wait_for_lookup(c, rq) : rc;
}

size_t core_recalls(const struct core *c, struct recall *out, size_t max)
{
	const struct list *all = &c->recalls.waiting;
	size_t n = 0;

	for (const struct list *node = all->next;
	     node != all && n < max && !c->failed; node = node->next)
		out[n++] = waiting_at(node)->question;
	return n;
}

static int refuse_waiting(struct core *c, const struct waiting_request *w)
{
	return request_deny(
		c, w->rq, E_CLOSED,
		w->question.gtx
			? "the outcome has to be looked up in the store, which "
			  "did not answer; ask again"
			: "the key has to be looked up in the store, which did "
			  "not answer; nothing was begun, so ask again");
}

int handle_recalled(struct core *c, const struct recalled *answer)
{
	struct recalls *r = &c->recalls;
	struct waiting_request *w = NULL;
	int rc;

	for (struct list *node = r->waiting.next; node != &r->waiting && !w;
	     node = node->next)
		if (waiting_at(node)->question.id == answer->id)
			w = waiting_at(node);
	if (!w)
		return OK; /* refused, dropped, or to be asked again */
	r->answer = answer;
	r->question = w->question;
	r->tomb.number = UINT64_MAX;
	rc = answer->err == OK ? handle_request(c, w->rq)
			       : refuse_waiting(c, w);
	r->answer = NULL;
	if (rc == OK)
		waiting_free(c, w);
	return rc;
}

int unit_recall(struct core *c)
{
	struct waiting_request *w;

	if (list_empty(&c->recalls.waiting) || recall_due(c) > c->now_ms)
		return 0;
	w = waiting_at(c->recalls.waiting.next);
	if (refuse_waiting(c, w) != OK)
		return E_NOMEM;
	waiting_free(c, w);
	return 1;
}

uint64_t recall_due(const struct core *c)
{
	const struct list *first = list_first(&c->recalls.waiting);

	return first ? waiting_at(first)->due_ms : UINT64_MAX;
}

void recalls_of_peer(struct core *c, uint64_t peer)
{
	LIST_EACH(node, &c->recalls.waiting)
		if (waiting_at(node)->rq->peer == peer)
			waiting_free(c, waiting_at(node));
}

void recalls_fini(struct core *c)
{
	LIST_EACH(node, &c->recalls.waiting)
		waiting_free(c, waiting_at(node));
}

/* ---- from memory to the store ---- */

void core_note_key_table(struct core *c, struct key_table_state table)
{
	c->recalls.table = table;
}

struct key_table_state core_key_table(const struct core *c)
{
	return c->recalls.table;
}

bool recall_refuses_keys(const struct core *c, const struct request *rq)
{
	const struct recalls *r = &c->recalls;
	const bool saga = rq->type == RQ_SAGA_START;
	const struct bytes key = saga ? rq->request_key : rq->business_key;
	const bool chosen = (saga && rq->business_key.len > 0) ||
			    (key.len > 0 && !request_key_is_for_resend(key));
	const bool only_chosen = r->chosen_since_ms > 0 &&
				 r->table.oldest_ms >= r->chosen_since_ms;

	return chosen && !request_key_is_generated(rq) && r->table.max > 0 &&
	       r->table.count >= r->table.max * (only_chosen ? 1 : 2);
}

static uint64_t ended_wall_ms(const struct core *c, const struct tomb *tomb)
{
	uint64_t left_ms = tomb->expires_ms - c->now_ms;
	uint64_t age_ms = c->config.tombstone_keep_ms > left_ms
				  ? c->config.tombstone_keep_ms - left_ms
				  : 0;

	return c->wall_ms > age_ms ? c->wall_ms - age_ms : 0;
}

/* For a key row of this tombstone. Returns the new value of recalls.chosen_since_ms. */
static uint64_t put_chosen_since(struct core *c, const struct tomb *tomb,
				 bool for_resend)
{
	const uint64_t ended_ms = ended_wall_ms(c, tomb);
	uint64_t since_ms = c->recalls.chosen_since_ms;
	struct buf body;

	if (for_resend ? ended_ms < since_ms : since_ms > 0)
		return since_ms;
	since_ms = for_resend ? ended_ms + RESEND_ROWS_MS : ended_ms;
	buf_init(&body, &c->fx.arena.as_mem);
	record_put_number(&body, since_ms);
	row_put(c, ROW_META, META_CHOSEN_KEYS, fx_take(&c->fx, &body), false);
	return since_ms;
}

static void put_key_row(struct core *c, const struct tomb *tomb,
			const struct saga_key *key, struct bytes answers)
{
	const struct tombstone_record r = {
		.status = tomb->status,
		.ended_wall_ms = ended_wall_ms(c, tomb),
		.mark = tomb->mark,
		.owner = tomb->owner,
		.machine = key->name,
		.business_key = key->key,
		.content = key->content,
		.start = key->start,
		.answers = answers,
	};
	struct buf body;

	buf_init(&body, &c->fx.arena.as_mem);
	record_put_tombstone(&body, &r);
	*row_put(c, ROW_TOMBSTONE, tomb->number, BYTES(""), false) =
		row_of_key(tomb->number, key_hash(key->name, key->key),
			   fx_take(&c->fx, &body));
}

/* A lookup that is under way may have missed the key's row. Under a new id its answer
 * is ignored, and the host asks again. */
static void drop_key(struct core *c, struct saga_key *key)
{
	uint64_t hash, of_answers;

	if (key && !list_empty(&c->recalls.waiting)) {
		hash = key_hash(key->name, key->key);
		of_answers = key_hash(ANSWERS_NAME, key->key);
		LIST_EACH(node, &c->recalls.waiting) {
			struct recall *q = &waiting_at(node)->question;

			if (q->keys[0] == hash || q->keys[1] == hash ||
			    q->keys[RECALL_BUSINESS_KEY] == of_answers)
				q->id = ++c->recalls.last_id;
		}
	}
	saga_keys_drop(&c->keys, key);
}

static void remove_tomb(struct core *c, struct tomb *tomb)
{
	struct tomb_keys keys = tomb->keys;

	tombs_remove(&c->tombs, tomb);
	drop_key(c, keys.business);
	drop_key(c, keys.request);
}

/* Key rows ride on the next fsync, unless the tombstones that wait for it are too many or
 * too old. Deleting a row again is harmless, and forces all rows before it. */
static int force_evicted_rows(struct core *c, const struct tomb *first)
{
	if (!tombs_leave_late(&c->tombs, LEAVING_MAX, c->now_ms))
		return 0;
	row_delete_tombstone(c, first->number, true);
	if (!fx_ok(&c->fx))
		return E_NOMEM;
	c->tombs.forced_seq = row_seq(c);
	return 1;
}

int unit_tombs(struct core *c)
{
	struct tomb *leaving = tombs_leaving(&c->tombs), *tomb;
	const struct key_table_state *table = &c->recalls.table;
	uint64_t watermark, chosen_since_ms = c->recalls.chosen_since_ms;
	bool keeps, early, for_resend, has_request;

	if (leaving && leaving->rows_seq <= c->stored) {
		remove_tomb(c, leaving);
		return 1;
	}
	tomb = tombs_surplus(&c->tombs, c->config.tombstones_max, c->now_ms);
	if (!tomb)
		return leaving ? force_evicted_rows(c, leaving) : 0;
	for_resend = tomb->keys.request &&
		     request_key_is_for_resend(tomb->keys.request->key);
	has_request = tomb->keys.request && !(for_resend && table->max > 0 &&
					      table->count >= table->max / 2);
	keeps = c->config.recall && (tomb->keys.business || has_request) &&
		!tomb->generated_key && tomb->expires_ms > c->now_ms;
	early = c->config.recall && tomb->rows_seq > c->stored;
	if (keeps)
		chosen_since_ms =
			put_chosen_since(c, tomb, has_request && for_resend);
	if (keeps && tomb->keys.business)
		put_key_row(c, tomb, tomb->keys.business, BYTES(""));
	if (keeps && tomb->keys.business &&
	    tomb->answers.len > TOMB_OWNER_SIZE) {
		const struct saga_key any_machine = {
			.name = ANSWERS_NAME, .key = tomb->keys.business->key
		};

		put_key_row(c, tomb, &any_machine, tomb->answers);
	}
	if (keeps && has_request)
		put_key_row(c, tomb, tomb->keys.request, BYTES(""));
	watermark = row_keep_watermark(c, tomb->number);
	row_delete_tombstone(c, tomb->number, early);
	if (!fx_ok(&c->fx))
		return E_NOMEM;
	c->meta_watermark = watermark;
	c->recalls.chosen_since_ms = chosen_since_ms;
	c->recalls.store_has_keys |= keeps;
	if (early)
		c->tombs.forced_seq = row_seq(c);
	if (keeps || early)
		tombs_leave(&c->tombs, tomb, row_seq(c));
	else
		remove_tomb(c, tomb);
	return 1;
}

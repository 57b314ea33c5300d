#include "tc/core/ending.h"

#include "base/credential.h"
#include "base/json.h"
#include "tc/core/answer.h"
#include "tc/core/model.h"
#include "tc/core/phase_two.h"
#include "tc/core/request_key.h"
#include "tc/core/rows.h"

/*
 * The end: a tombstone for those who ask again, a line in the archive, and
 * everything else is gone. What an operator ended, or treatyd presumed, says so,
 * with what nobody confirmed.
 */

/* ---- what was never confirmed ---- */

static void put_branch(const struct core *c, struct json *j,
		       const struct branch *b, struct bytes why)
{
	struct prepared_view prepared = prepared_of(c, b);

	json_object(j, NULL);
	json_id(j, "branch", b->id);
	json_text(j, "mode", bytes_of(branch_mode_name((int)b->mode)));
	json_text(j, "resource", b->job.lane->resource->name);
	json_text(j, "status",
		  bytes_of(branch_status_name((int)branch_shown(b))));
	json_text(j, "error", branch_trouble(b)->error);
	json_text(j, "why", why);
	if (b->job.lane->resource->database[0])
		json_text(j, "database", resource_label(b->job.lane->resource));
	if (prepared.is)
		json_text(j, "application", b->job.lane->application);
	prepared.forgotten_wall_ms = c->wall_ms + c->config.tombstone_keep_ms;
	prepared_put_json(j, &prepared);
	json_end(j);
}

static void put_saga(struct json *j, const struct gtx *g, struct bytes why)
{
	json_object(j, NULL);
	json_text(j, "saga", bytes_of(gtx_status_name((int)gtx_shown(g))));
	json_text(j, "error", gtx_facts(g).error);
	json_text(j, "why", why);
	json_end(j);
}

/* Branches that were given up before; with `by` all that is open, too. */
static struct bytes unconfirmed(struct core *c, const struct gtx *g,
				const struct ender *by)
{
	struct json j;
	struct buf out;

	buf_init(&out, &c->fx.arena.as_mem);
	json_init(&j, &out);
	json_array(&j, NULL);
	LIST_EACH(node, &g->branches) {
		const struct branch *b =
			CONTAINER_OF(node, struct branch, of_gtx);

		if (branch_trouble(b)->given_up.len > 0)
			put_branch(c, &j, b, branch_trouble(b)->given_up);
		else if (by && !branch_finished(b->status))
			put_branch(c, &j, b, by->why);
	}
	if ((g->kind == KIND_SAGA || g->hooks->by_engine) && by)
		put_saga(&j, g, by->why);
	json_end(&j);
	return fx_take(&c->fx, &out);
}

static bool was_given_up(const struct gtx *g)
{
	LIST_EACH(node, &g->branches)
		if (branch_trouble(CONTAINER_OF(node, struct branch, of_gtx))
			    ->given_up.len > 0)
			return true;
	return false;
}

static void mark(struct core *c, const struct gtx *g, const struct ender *by,
		 struct ending *e)
{
	if (by)
		e->mark = by->mark;
	else if (was_given_up(g))
		e->mark = END_GIVEN_UP;
	else
		return;
	e->unconfirmed = unconfirmed(c, g, by);
}

/* ---- what it was ---- */

#define KEPT_MAX       100 /* branches of one transaction */
#define ERROR_KEPT_MAX 512 /* bytes */

/* The last one may be finished by this very step. */
static enum branch_status end_of(const struct branch *b, const struct ender *by,
				 enum gtx_status end)
{
	/* A step that cannot be undone stays, and its engine says no more. */
	if (b->gtx->hooks->by_engine && !by && end != GTX_COMMITTED)
		return b->status;
	if (branch_trouble(b)->given_up.len > 0 ||
	    (by && !branch_finished(b->status)))
		return BRANCH_UNKNOWN;
	if (branch_finished(b->status))
		return b->status;
	if (b->delivery && b->delivery->cancelled)
		return BRANCH_ROLLBACKED;
	return end == GTX_COMMITTED ? BRANCH_COMMITTED : BRANCH_ROLLBACKED;
}

static void keep_branch(struct json *j, const struct branch *b,
			enum branch_status status)
{
	const struct delivery *d = b->delivery;

	json_array(j, NULL);
	json_number(j, NULL, b->id - b->gtx->party.number);
	json_number(j, NULL, b->mode);
	json_number(j, NULL, status);
	json_text(j, NULL, b->job.lane->resource->name);
	json_text(j, NULL, b->job.lane->application);
	json_number(j, NULL, b->job.attempts);
	if (d && d->topic.len + d->key.len > 0) {
		json_text_or_null(j, NULL, d->topic);
		json_text_or_null(j, NULL, d->subscriber);
		json_text_or_null(j, NULL, d->key);
	} else if (b->sql.len > 0) {
		json_raw(j, NULL, BYTES("null,null,null"));
		json_text(j, NULL, b->sql);
	}
	json_end(j);
}

static void keep_branches(struct json *j, const struct gtx *g,
			  const struct ender *by, enum gtx_status end)
{
	size_t n = 0;

	if (list_empty(&g->branches)) {
		json_null(j, NULL);
		return;
	}
	json_array(j, NULL);
	LIST_EACH(node, &g->branches) {
		const struct branch *b =
			CONTAINER_OF(node, struct branch, of_gtx);

		if (n++ == KEPT_MAX)
			break;
		keep_branch(j, b, end_of(b, by, end));
	}
	json_end(j);
}

static struct bytes final_error(const struct gtx *g, const struct gtx_facts *f)
{
	struct bytes error = f->error.len > 0 ? f->error : g->past_error;

	if (error.len == 0 && g->inquiry)
		error = g->inquiry->error;
	LIST_EACH(node, &g->branches)
		if (branch_trouble(branch_at(node))->error.len > 0)
			error = branch_trouble(branch_at(node))->error;
	return error;
}

/* Masks first, because a URL that is cut short may no longer show where its password is. */
static void keep_error(struct core *c, struct json *j, struct bytes error)
{
	struct buf masked;

	buf_init(&masked, &c->fx.arena.as_mem);
	credential_put(&masked, error);
	json_text_or_null(j, NULL,
			  model_cut(fx_take(&c->fx, &masked), ERROR_KEPT_MAX));
}

/* As parts/summary.h has it. */
static struct bytes summary_of(struct core *c, const struct gtx *g,
			       const struct ender *by, const struct ending *e)
{
	const struct gtx_facts f = gtx_facts(g);
	const struct bytes error = final_error(g, &f);
	/* A place may be left out only if all behind it are. */
	bool has_count = e->skipped > 0 || g->owner.len > 0;
	bool has_errors = has_count || error.len + e->rollback_reason.len > 0;
	bool saga = g->kind == KIND_SAGA;
	struct json j;
	struct buf out;

	if (!saga && !has_errors && f.key.len == 0 && list_empty(&g->branches))
		return (struct bytes){ 0 };
	buf_init(&out, &c->fx.arena.as_mem);
	json_init(&j, &out);
	json_array(&j, NULL);
	keep_branches(&j, g, by, e->status);
	if (saga || has_errors || f.key.len > 0)
		json_text_or_null(&j, NULL, f.key);
	if (saga) {
		json_text(&j, NULL, f.machine);
		json_text_or_null(&j, NULL, f.version);
		json_raw(&j, NULL, e->resources);
	} else if (has_errors) {
		json_raw(&j, NULL, BYTES("null,null,null"));
	}
	if (has_errors) {
		keep_error(c, &j, error);
		keep_error(c, &j, e->rollback_reason);
	}
	if (e->skipped > 0)
		json_number(&j, NULL, e->skipped);
	else if (has_count)
		json_null(&j, NULL);
	if (g->owner.len > 0)
		json_text(&j, NULL, g->owner);
	json_end(&j);
	return fx_take(&c->fx, &out);
}

/* ---- the end itself ---- */

int ending_stage(struct core *c, struct gtx *g, enum gtx_status status,
		 bool forced, const struct ender *by, struct ending *out)
{
	*out = (struct ending){ .status = status, .lazy = !forced };
	mark(c, g, by, out);
	out->rollback_reason = g->rollback_reason;
	out->tomb = mem_alloc(c->mem, sizeof *out->tomb);
	if (!out->tomb)
		return E_NOMEM;
	if (g->hooks->end && g->hooks->end(c, g, by, out) != OK) {
		ending_discard(c, g, out);
		return E_NOMEM;
	}
	out->summary = summary_of(c, g, by, out);
	out->tomb->keys.request = request_key_left(g, status);
	out->tomb->generated_key = g->generated_key;
	out->tomb->rest_cancelled = g->rest_cancelled;
	out->tomb->number = g->party.number;
	out->tomb->status = status;
	out->tomb->mark = out->mark;
	out->tomb->owner = owner_hash(g->owner);
	row_put_tombstone(c, out->tomb, forced);
	LIST_EACH(node, &g->branches) {
		struct branch *b = CONTAINER_OF(node, struct branch, of_gtx);

		if (b->stored)
			row_delete_branch(c, b);
	}
	if (g->stored)
		row_delete_gtx(c, g);
	row_archive(c, g, out);
	if (fx_ok(&c->fx))
		return OK;
	ending_discard(c, g, out);
	return E_NOMEM;
}

void ending_discard(struct core *c, struct gtx *g, struct ending *e)
{
	asks_discard(c, g);
	if (e->tomb)
		model_free_bytes(c->mem, e->tomb->answers);
	mem_free(c->mem, e->tomb);
	e->tomb = NULL;
}

static void count_end(struct core *c, const struct ending *e)
{
	c->stats.committed += e->status == GTX_COMMITTED;
	c->stats.rolled_back += e->status != GTX_COMMITTED;
	c->stats.given_up += e->mark == END_GIVEN_UP;
	c->stats.deleted += e->mark == END_DELETED;
}

void ending_commit(struct core *c, struct gtx *g, struct ending *e)
{
	struct tomb *tomb = e->tomb;

	tomb->rows_seq = row_seq(c);
	tomb->seq = g->cancel_seq > g->decision.seq ? g->cancel_seq
						    : g->decision.seq;
	tomb->lazy = g->kind == KIND_SAGA && e->lazy;
	request_key_ending(c, g, tomb);
	LIST_EACH(node, &g->asks)
		CONTAINER_OF(node, struct ask, of_gtx)->answer.mark = e->mark;
	tomb->expires_ms = c->now_ms + c->config.tombstone_keep_ms;
	tomb->in_gap = tomb_is_in_gap(tomb, &c->ids);
	tombs_add(&c->tombs, tomb);
	count_end(c, e);
	asks_release(c, g, e->status);
	for (struct list *n = g->branches.next;
	     g->has_keys && n != &g->branches; n = n->next)
		phase_two_leave(c, CONTAINER_OF(n, struct branch, of_gtx));
	gtx_bury(c, g);
}

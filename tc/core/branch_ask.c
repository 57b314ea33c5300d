#include "tc/core/branch_ask.h"

#include "base/hash.h"
#include "base/json.h"
#include "tc/core/answer.h"
#include "tc/core/request.h"
#include "tc/core/rows.h"
#include "tc/core/target.h"

#include <inttypes.h>

/*
 * What a request for a branch must be, what becomes of it, and what it hears
 * when it comes again.
 */

/* ---- what is wrong with it ---- */

static int check_times(const struct core *c, const struct request *rq,
		       const char **what)
{
	*what = "more entries in the schedule than schedule_max";
	if (rq->n_schedule > c->config.schedule_max)
		return E_LIMIT;
	*what = "a delay longer than delay_max";
	if (rq->deliver_after_ms > c->config.delay_ms_max)
		return E_LIMIT;
	for (size_t i = 0; i < rq->n_schedule; i++)
		if (rq->schedule_ms[i] > c->config.delay_ms_max)
			return E_LIMIT;
	return OK;
}

static int check_delivery(const struct core *c, const struct gtx *g,
			  const struct request *rq, const char **what)
{
	bool has = rq->topic || rq->n_schedule > 0 ||
		   rq->deliver_after_ms > 0 || rq->key.len > 0;

	*what = "a message has deliveries only (mode MSG)";
	if (g->kind == KIND_MESSAGE && rq->mode != MODE_MSG)
		return E_INVALID;
	*what = "a saga run by a service's own engine accepts only steps and "
		"AT branches";
	if (g->hooks->by_engine && rq->mode != MODE_SAGA && rq->mode != MODE_AT)
		return E_INVALID;
	*what = "only a delivery (mode MSG) has a topic, a key, a delay or a schedule";
	if (has && rq->mode != MODE_MSG)
		return E_INVALID;
	*what = "a delivery in an ordered transaction cannot also have an "
		"ordering key";
	if (rq->key.len > 0 && g->ordered)
		return E_INVALID;
	*what = "a key longer than text_max";
	if (rq->key.len > c->config.text_max)
		return E_LIMIT;
	*what = "a delivery takes no row locks";
	if (rq->n_lock_keys > 0 && rq->mode == MODE_MSG)
		return E_INVALID;
	return check_times(c, rq, what);
}

int branch_check(struct core *c, const struct gtx *g, const struct request *rq,
		 const char **what)
{
	const struct core_config *k = &c->config;
	int rc;

	*what = "unknown branch mode";
	if ((int)rq->mode < 0 ||
	    (rq->mode > MODE_SAGA_ANNOTATION && rq->mode != MODE_MSG))
		return E_INVALID;
	*what = "a branch needs a resource";
	if (rq->resource.len == 0)
		return E_INVALID;
	*what = "application longer than text_max";
	if (rq->application.len > k->text_max)
		return E_LIMIT;
	*what = "application data longer than application_data_max";
	if (rq->application_data.len > k->application_data_max)
		return E_LIMIT;
	rc = check_delivery(c, g, rq, what);
	if (rc != OK)
		return rc;
	*what = "topic longer than text_max";
	if (rq->topic && rq->resource.len > k->text_max)
		return E_LIMIT;
	/* A topic is no target: its subscribers were looked at. */
	return target_check(c, rq, rq->topic ? BYTES("topic") : rq->resource,
			    what);
}

bool branch_data_fits(const struct core *c, uint64_t more)
{
	const uint64_t max = c->config.application_data_total_max;

	return more == 0 || (c->data_len <= max && more <= max - c->data_len);
}

/* ---- taking it in ---- */

struct branch_spec branch_spec(const struct core *c, const struct gtx *g,
			       const struct request *rq)
{
	const struct peer *p = peers_find(&c->peers, rq->peer);
	struct branch_spec spec = {
		.id = c->ids.next,
		.mode = rq->mode,
		.client_key = rq->client_key,
		.resource = rq->resource,
		.application = rq->application,
		.application_data = rq->application_data,
		.sql = rq->sql,
		.participant = rq->participant,
		.needs_receipt = target_needs_receipt(rq, rq->resource),
		.call_timeout_ms = rq->call_timeout_ms,
		.delivery.after_ms = rq->deliver_after_ms,
		.delivery.key = rq->key,
	};

	if (rq->mode == MODE_MSG || rq->mode == MODE_SAGA) {
		spec.application = BYTES(""); /* anybody's */
	} else if (p && (rq->application.len == 0 ||
			 bytes_equal(rq->application, p->application))) {
		spec.application = p->application;
		spec.instance = p->instance;
	} else if (spec.application.len == 0) {
		spec.application = g->application;
	}
	return spec;
}

struct bytes branch_schedule(struct core *c, const struct request *rq)
{
	struct buf b;

	buf_init(&b, &c->fx.arena.as_mem);
	for (size_t i = 0; i < rq->n_schedule; i++)
		buf_put_u64(&b, rq->schedule_ms[i]);
	return fx_take(&c->fx, &b);
}

void branch_say(struct core *c, const struct gtx *g, const struct branch *b,
		size_t n_lock_keys)
{
	struct bytes resource = b->job.lane->resource->name;
	const struct delivery *d = b->delivery;
	struct history line = { .gtx = g->party.number,
				.kind = HISTORY_REGISTERED,
				.branch = b->id,
				.says = d ? SAYS_TO_DELIVER : SAYS_REGISTERED,
				.code = b->mode,
				.number = (uint32_t)n_lock_keys,
				.text = resource };

	if (d && d->topic.len > 0) {
		line.says = SAYS_TEXT;
		line.text = fx_printf(
			&c->fx,
			"register branch %" PRIu64
			" %s on %.*s, subscriber %.*s of topic %.*s",
			b->id, branch_mode_name((int)b->mode),
			(int)resource.len, (const char *)resource.data,
			(int)d->subscriber.len,
			(const char *)d->subscriber.data, (int)d->topic.len,
			(const char *)d->topic.data);
	}
	row_history(c, &line);
}

void branch_admit(struct core *c, struct branch *b, struct gtx *g)
{
	REQUIRE(ids_take(&c->ids, 1) == b->id);
	b->seq = row_seq(c);
	b->stored = g->stored = true;
	branch_join(c, b, g);
	map_insert(&c->branches, &b->by_id, hash_number(c->config.seed, b->id));
	g->n_branches++;
	c->stats.branches++;
}

/* ---- the same again ---- */

static bool next_url(struct json_walk *w, struct bytes *url)
{
	struct bytes key;

	while (json_walk(w, &key, url))
		if (bytes_equal(key, BYTES("\"commit\"")) ||
		    bytes_equal(key, BYTES("\"rollback\"")))
			return true;
	return false;
}

bool branch_urls_differ(struct bytes first, struct bytes second)
{
	struct json_walk a, b;
	struct bytes url_a, url_b;

	if (!json_valid(first) || !json_valid(second))
		return false;
	json_walk_init(&a, first);
	json_walk_init(&b, second);
	while (next_url(&a, &url_a) && next_url(&b, &url_b))
		if (!bytes_equal(url_a, url_b))
			return true;
	return false;
}

static bool is_for_the_same(const struct branch *b, const struct request *rq)
{
	struct bytes target = b->job.lane->resource->name;

	if (b->delivery && b->delivery->topic.len > 0)
		target = b->delivery->topic;
	return b->mode == rq->mode && bytes_equal(target, rq->resource) &&
	       !branch_urls_differ(b->participant, rq->participant) &&
	       rq->topic == (b->delivery && b->delivery->topic.len > 0);
}

static uint64_t count_same(const struct gtx *g, uint64_t client_key)
{
	uint64_t n = 0;

	LIST_EACH(node, &g->branches)
		n += CONTAINER_OF(node, struct branch, of_gtx)->client_key ==
		     client_key;
	return n;
}

bool branch_has_sibling(const struct gtx *g, const struct request *rq,
			uint64_t id)
{
	if (rq->mode != MODE_XA)
		return false;
	LIST_EACH(node, &g->branches) {
		const struct branch *b = branch_at(node);

		if (b->id < id && b->mode == MODE_XA &&
		    !branch_finished(b->status) &&
		    bytes_equal(b->job.lane->resource->name, rq->resource))
			return true;
	}
	return false;
}

int branch_repeat(struct core *c, struct gtx *g, const struct branch *b,
		  const struct request *rq)
{
	struct answer a = answer_about(rq, OK, g);

	if (!is_for_the_same(b, rq))
		return request_refuse(
			c, rq, g, E_INVALID,
			"the idempotency key (client_key) was used for another branch");
	if (b->status == BRANCH_PHASE_ONE_FAILED)
		return request_refuse(c, rq, g, E_STATE,
				      "this branch was reported as failed");
	a.branch = b->id;
	a.has_sibling = branch_has_sibling(g, rq, b->id);
	a.count = rq->topic ? count_same(g, rq->client_key) : 0;
	return answer_give(c, &a, b->seq);
}

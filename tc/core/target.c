#include "tc/core/target.h"

#include "base/url.h"
#include "tc/core/message.h"
#include "tc/core/request.h"

#include <inttypes.h>

/*
 * Who is to be told something: a resource that agents offer, or an origin.
 */

/* An origin is written in one way only, else it would be two peers. */
static int check_origin(struct core *c, struct bytes text)
{
	struct buf origin;
	struct url url;

	if (url_parse(&url, text, NULL) != OK)
		return E_INVALID;
	buf_init(&origin, &c->fx.arena.as_mem);
	url_put_origin(&origin, &url);
	if (buf_error(&origin) != OK)
		return E_NOMEM;
	return bytes_equal(buf_bytes(&origin), text) ? OK : E_INVALID;
}

static int check_name(struct core *c, struct bytes name, const char **what)
{
	int rc = OK;

	*what = "resource longer than text_max";
	if (name.len > c->config.text_max)
		return E_LIMIT;
	if (url_is_http(name))
		rc = check_origin(c, name);
	*what = "a URL as resource must be an origin, \"http://host:port\"";
	return rc;
}

/* An origin has its port, people leave the usual one out. */
static bool same_origin(struct bytes word, struct bytes name)
{
	struct url a, b;

	return url_parse(&a, word, NULL) == OK &&
	       url_parse(&b, name, NULL) == OK && url_same_origin(&a, &b);
}

bool target_listed(const char *words, struct bytes name)
{
	const char *at = words;

	while (*(at += strspn(at, " \t\n"))) {
		struct bytes word = { (const uint8_t *)at,
				      strcspn(at, " \t\n") };
		size_t len = word.len;
		bool open = at[len - 1] == '*';

		at += len;
		if (open ? name.len >= len - 1 : name.len == len)
			if (memcmp(name.data, word.data, len - open) == 0)
				return true;
		if (!open && same_origin(word, name))
			return true;
	}
	return false;
}

bool target_needs_receipt(const struct request *rq, struct bytes target)
{
	return url_is_http(target) && !rq->gives_no_receipt;
}

int target_check(struct core *c, const struct request *rq, struct bytes name,
		 const char **what)
{
	int rc = check_name(c, name, what);

	if (rc != OK)
		return rc;
	*what = "participant longer than participant_max";
	if (rq->participant.len > c->config.participant_max)
		return E_LIMIT;
	*what = "call timeout longer than timeout_max";
	if (rq->call_timeout_ms > c->config.timeout_ms_max)
		return E_LIMIT;
	*what = NULL;
	return OK;
}

/* ---- backlogs ---- */

static uint64_t capacity(uint64_t max, uint64_t in_use, uint64_t in_backlogs)
{
	uint64_t others = in_use > in_backlogs ? in_use - in_backlogs : 0;

	return max > others ? max - others : 0;
}

struct backlog_budget target_budget(const struct core *c)
{
	const struct backlog_size total = c->backlogs.total;

	/* The transaction that asks is active already, but in no backlog yet. */
	return (struct backlog_budget){
		.capacity = { capacity(c->config.gtx_max, c->roll.count,
				       total.transactions + 1),
			      capacity(c->config.application_data_total_max,
				       c->data_len, total.bytes) },
		.target_max = c->config.target_backlog_max,
	};
}

static void update_level(struct core *c, const struct delivery *d)
{
	const struct backlog_budget budget = target_budget(c);

	backlog_update_level(&c->backlogs, d->backlog.backlog, &budget);
}

static void leave_delayed(struct core *c, const struct branch *b)
{
	if (!b->delivery || !b->delivery->delayed)
		return;
	b->delivery->delayed = false;
	c->delayed.transactions -= --b->gtx->n_delayed == 0;
	c->delayed.bytes -= b->delivery->backlog.bytes;
}

static bool is_open_delivery(const struct branch *b)
{
	return b->delivery && !branch_finished(b->status);
}

/* Does a delivery that follows `node` have to wait for a delayed one? */
static bool follows_delayed(const struct gtx *g, const struct list *node)
{
	for (; g->ordered && node != &g->branches; node = node->prev)
		if (is_open_delivery(branch_at(node)))
			return branch_at(node)->delivery->delayed;
	return false;
}

void target_join(struct core *c, const struct branch *b)
{
	struct gtx *g = b->gtx;

	if (!is_open_delivery(b))
		return;
	if (b->delivery->after_ms == 0 && !follows_delayed(g, b->of_gtx.prev)) {
		target_backlog_add(c, b);
		return;
	}
	/* A load may have brought the deliveries behind it first. */
	for (const struct list *node = &b->of_gtx; node != &g->branches;
	     node = g->ordered ? node->next : &g->branches) {
		b = branch_at(node);
		if (!is_open_delivery(b))
			continue;
		if (b->delivery->delayed)
			return;
		target_backlog_remove(c, b);
		b->delivery->delayed = true;
		b->delivery->backlog.bytes = b->application_data.len;
		c->delayed.transactions += g->n_delayed++ == 0;
		c->delayed.bytes += b->application_data.len;
	}
}

void target_backlog_add(struct core *c, const struct branch *b)
{
	struct delivery *d = b->delivery;

	if (!d || d->backlog.owner || branch_finished(b->status))
		return;
	leave_delayed(c, b);
	backlog_count(&c->backlogs, &d->backlog, &b->gtx->backlog,
		      b->application_data.len);
	update_level(c, d);
}

void target_backlog_remove(struct core *c, const struct branch *b)
{
	struct delivery *d = b->delivery;

	leave_delayed(c, b);
	if (!d || !d->backlog.owner)
		return;
	backlog_uncount(&c->backlogs, &d->backlog);
	if (d->backlog.backlog->level != BACKLOG_LOW)
		update_level(c, d);
}

/* The target of this REGISTER, or a subscriber of its topic, whose backlog is full;
 * empty if there is none. */
static struct bytes target_full(const struct core *c, const struct gtx *g,
				const struct request *rq)
{
	const struct backlog_budget budget = target_budget(c);
	struct topic *topic;

	if (!rq->topic)
		return backlog_has_room(&c->backlogs, rq->resource, &g->backlog,
					&budget)
			       ? BYTES("")
			       : rq->resource;
	topic = topics_find(&c->topics, rq->resource);
	if (!topic)
		return BYTES("");
	LIST_EACH(node, &topic->subscribers)
		if (!backlog_has_room(&c->backlogs,
				      SUBSCRIBER_OF(node)->resource,
				      &g->backlog, &budget))
			return SUBSCRIBER_OF(node)->resource;
	return BYTES("");
}

static int refuse_delivery(struct core *c, struct gtx *g,
			   const struct request *rq, struct bytes why)
{
	if (!fx_ok(&c->fx) ||
	    request_refuse_full(c, rq, g, (const char *)why.data) != OK)
		return E_NOMEM;
	if (g->kind == KIND_MESSAGE)
		message_refused(c, g);
	return OK;
}

static int target_refuse(struct core *c, struct gtx *g,
			 const struct request *rq, struct bytes target)
{
	const struct backlog_budget budget = target_budget(c);
	struct backlog *b = backlog_find(&c->backlogs, target);
	struct backlog_size size = b ? b->size : (struct backlog_size){ 0 };
	struct backlog_size limit = backlog_limit(&c->backlogs, size, &budget);
	bool by_bytes = size.bytes > 0 && size.bytes >= limit.bytes;
	const char *setting =
		by_bytes ? "its share of application_data_total_max"
		: budget.target_max > 0 &&
				limit.transactions == budget.target_max
			? "target_backlog_max"
			: "its share of transactions_max";
	struct bytes why = fx_printf(
		&c->fx,
		"the backlog of %.*s is full: %" PRIu64
		" %s wait for it, and %s is %" PRIu64
		"; check its consumer, relay or broker, and send again later",
		(int)target.len, (const char *)target.data,
		by_bytes ? size.bytes : size.transactions,
		by_bytes ? "bytes" : "transactions", setting,
		by_bytes ? limit.bytes : limit.transactions);

	if (size.transactions == 0)
		why = fx_printf(
			&c->fx,
			"there is no room for a delivery to %.*s: other transactions and the backlogs of other targets use up transactions_max; send again later",
			(int)target.len, (const char *)target.data);
	if (refuse_delivery(c, g, rq, why) != OK)
		return E_NOMEM;
	c->stats.backlog_refusals++;
	if (size.transactions > 0)
		backlog_raise(&c->backlogs, b, BACKLOG_FULL);
	return OK;
}

/* Three quarters of what other transactions leave. */
static uint64_t delayed_share(uint64_t max, uint64_t in_use, uint64_t delayed)
{
	uint64_t left = capacity(max, in_use, delayed);

	return left - (left + 3) / 4;
}

static int admit_delayed(struct core *c, struct gtx *g,
			 const struct request *rq, bool *refused)
{
	const struct backlog_size size = c->delayed;
	const struct backlog_size limit = {
		delayed_share(c->config.gtx_max, c->roll.count,
			      size.transactions + 1),
		delayed_share(c->config.application_data_total_max, c->data_len,
			      size.bytes),
	};
	bool by_bytes = size.bytes > 0 && size.bytes >= limit.bytes;
	struct bytes why;

	*refused = by_bytes || (g->n_delayed == 0 && size.transactions > 0 &&
				size.transactions >= limit.transactions);
	if (!*refused)
		return OK;
	why = fx_printf(
		&c->fx,
		"too many delayed messages: %" PRIu64
		" %s wait for their time, and their share of %s is %" PRIu64
		"; cancel those that are no longer needed, or raise that setting",
		by_bytes ? size.bytes : size.transactions,
		by_bytes ? "bytes" : "transactions",
		by_bytes ? "application_data_total_max" : "transactions_max",
		by_bytes ? limit.bytes : limit.transactions);
	return refuse_delivery(c, g, rq, why);
}

int target_admit(struct core *c, struct gtx *g, const struct request *rq,
		 bool *refused)
{
	struct bytes full = target_full(c, g, rq);

	*refused = full.len > 0;
	if (*refused)
		return target_refuse(c, g, rq, full);
	if (rq->deliver_after_ms > 0 || follows_delayed(g, g->branches.prev))
		return admit_delayed(c, g, rq, refused);
	return OK;
}

#include "brokers/relay/inflight.h"

#include "base/log.h"
#include "base/os/clock.h"

struct inflight *inflight_new(struct target *target, struct treaty_delivery *d)
{
	struct inflight *p = mem_alloc(&mem_heap, sizeof *p);
	const char *trace = treaty_traceparent();

	if (!p)
		return NULL;
	list_init(&p->link);
	p->target = target;
	p->delivery = d;
	if (trace && strlen(trace) < sizeof p->traceparent)
		memcpy(p->traceparent, trace, strlen(trace) + 1);
	if (event_init(&p->event, d, target->cloudevents ? target->topic : NULL,
		       p->traceparent) != OK) {
		mem_free(&mem_heap, p);
		return NULL;
	}
	if (treaty_delivery_later(d) != TREATY_OK) {
		event_fini(&p->event);
		mem_free(&mem_heap, p);
		return NULL;
	}
	if (p->event.ignored && !atomic_exchange(&target->logged_header, true))
		LOG_WARN(
			"a ce- header stays a plain header: the relay sets id, specversion and datacontenttype, and other names must be lower-case letters and digits",
			LOG_S("target", target->name),
			LOG_S("header", p->event.ignored),
			LOG_S("xid", treaty_delivery_xid(d)));
	(void)atomic_fetch_add(&target->in_flight, 1);
	return p;
}

void inflight_end(struct inflight *p, enum treaty_msg_answer answer,
		  const char *why)
{
	struct target *t = p->target;
	atomic_ulong *count = answer == TREATY_MSG_DONE      ? &t->delivered
			      : answer == TREATY_MSG_REFUSED ? &t->refused
							     : &t->failed;

	if (answer != TREATY_MSG_DONE)
		treaty_delivery_error(p->delivery, why);
	dedup_end(t->dedup, treaty_delivery_key(p->delivery),
		  answer == TREATY_MSG_DONE);
	(void)atomic_fetch_add(count, 1);
	(void)atomic_fetch_sub(&t->in_flight, 1);
	/* If the handle is closed, the coordinator redelivers. */
	(void)treaty_delivery_answer(p->delivery, answer);
	event_fini(&p->event);
	mem_free(&mem_heap, p);
}

void inflight_set_deadline(struct inflight *p, uint64_t timeout_ms)
{
	uint64_t now = clock_ms();

	if (p->last_ms == 0)
		p->last_ms = now + timeout_ms;
	p->due_ms = now + timeout_ms / 2;
	if (p->due_ms > p->last_ms)
		p->due_ms = p->last_ms;
}

bool inflight_end_if_stale(struct inflight *p)
{
	if (!treaty_delivery_is_stale(p->delivery))
		return false;
	if (!atomic_exchange(&p->target->logged_stale, true))
		LOG_WARN(
			"stale deliveries are not published; the coordinator sends them again if it needs to",
			LOG_S("target", p->target->name),
			LOG_S("id", treaty_delivery_key(p->delivery)));
	list_remove(&p->link);
	inflight_end(p, TREATY_MSG_IN_PROGRESS, "it is stale");
	return true;
}

struct inflight *inflight_first(const struct list *l)
{
	struct list *node = list_first(l);

	return node ? CONTAINER_OF(node, struct inflight, link) : NULL;
}

void inflight_requeue(struct list *from, struct list *to)
{
	while (!list_empty(from)) {
		struct list *last = from->prev;

		list_remove(last);
		list_append(to->next, last);
	}
}

size_t inflight_expire(struct list *l, uint64_t now_ms, const char *why)
{
	size_t n = 0;

	LIST_EACH(node, l) {
		struct inflight *p = CONTAINER_OF(node, struct inflight, link);

		if (p->due_ms > now_ms)
			continue;
		list_remove(node);
		inflight_end(p, TREATY_MSG_RETRY, why);
		n++;
	}
	return n;
}

void target_log(struct target *t, bool always)
{
	unsigned long delivered = atomic_load(&t->delivered);
	unsigned long failed = atomic_load(&t->failed);
	unsigned long refused = atomic_load(&t->refused);
	unsigned long in_flight = atomic_load(&t->in_flight);

	atomic_store(&t->logged_stale, false);
	if (!always && in_flight == 0 &&
	    delivered + failed + refused == t->shown)
		return;
	t->shown = delivered + failed + refused;
	LOG_INFO("deliveries", LOG_S("target", t->name),
		 LOG_U("delivered", delivered), LOG_U("failed", failed),
		 LOG_U("refused", refused), LOG_U("in_flight", in_flight));
}

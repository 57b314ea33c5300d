#include "tc/door/http/later.h"

#include "tc/door/http/routes.h"

#define READ_MS 3000 /* then it is said that the store does not answer */

void http_later_wait(struct call *call)
{
	struct list *asked = &call->door->asked, *last = asked->prev;

	while (last != asked &&
	       CONTAINER_OF(last, struct call, on)->due_ms > call->due_ms)
		last = last->prev;
	list_append(last->next, &call->on); /* between the two */
}

/* ---- reading ---- */

static struct store *store_of(const struct call *call)
{
	const struct door_port *port = call->door->port;

	return port->store(port->ctx);
}

void http_later_read(struct call *call)
{
	if (store_of(call))
		store_inquire(store_of(call), &call->inquiry, call->late);
}

bool http_later_has_read(struct call *call, enum http_verdict verdict)
{
	call->reads = store_of(call) && store_inquired(store_of(call));
	if (!call->reads) {
		if (verdict == HTTP_ANSWERED)
			http_later_forget(call);
		return true;
	}
	call->id = 0; /* nobody's */
	call->due_ms = http_now_ms(call->door) + READ_MS;
	http_later_wait(call);
	return false;
}

bool http_later_reads(const struct call *call)
{
	return call->due_ms > http_now_ms(call->door) &&
	       store_inquiry_waits(store_of(call), call->inquiry);
}

void http_later_forget(struct call *call)
{
	if (call->inquiry)
		store_inquiry_end(store_of(call), &call->inquiry);
}

/* ---- changing ---- */

/* Who is told about people, tokens and keys hears of every change, so that answer
 * waits for all of them. So does one that shows a bulk job. */
static bool needs_all_writes_durable(const struct call *call)
{
	return (call->http.route->action == ACTION_ADMINISTER ||
		call->http.route->waits_for_store) &&
	       call->answer.status < 400;
}

bool http_later_may_leave(struct call *call, uint64_t kept)
{
	struct door_kept now = door_kept(call->door->port);

	if (now.durable == now.all ||
	    (now.all == kept && !needs_all_writes_durable(call)))
		return true;
	call->rests_on = now.all;
	call->id = 0;
	http_later_wait(call);
	return false;
}

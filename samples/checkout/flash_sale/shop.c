/*
 * shop: a flash sale. A Lua script deducts the stock in Redis, and a
 * transactional message brings the database in line.
 *
 *   POST /stock {"item", "quantity"}
 *   POST /buy   {"item", "buyer" [, "pay_ms"] [, "timeout_ms"]}
 *     200 {"xid"}: bought, now or earlier. 409: sold out.
 *     408: not bought, try again. 503: unknown, try again.
 *   POST /pay   {"xid"}
 *
 * For the demo, "stall_before" or "stall_after" in a purchase stops it for so
 * many ms before or after its script, as a hold that is named after the buyer.
 */

#include "samples/checkout/common/hold.h"
#include "samples/checkout/flash_sale/orders.h"
#include "samples/checkout/flash_sale/stock.h"

#include <stdlib.h>
#include <treaty/msg.h>

/* treaty-relay answers the check-backs from the barrier keys with this tag. */
#define PRODUCER   "redis://cache/" STOCK_TAG
#define PAY_MS     900000
#define TIMEOUT_MS 5000

static void stall(const struct exchange *x, const char *name,
		  const struct purchase *p)
{
	int64_t ms = number_or(x, name, 0);

	if (ms > 0)
		(void)hold_wait(p->buyer, p->xid, ms);
}

/* Answer without a message if Redis has the answer already, as it has for most
 * buyers. This only saves work: the script checks the same again. */
static bool answer_from_redis(struct exchange *x, const struct purchase *p)
{
	char earlier[TREATY_XID_MAX + 1], why[STOCK_TEXT_SIZE];
	int64_t left;

	if (!stock_peek(p, &left, earlier, why))
		answer_error(x, 503, why);
	else if (earlier[0])
		cJSON_AddStringToObject(x->answer, "xid", earlier);
	else if (left < 1)
		answer_error(x, 409, "sold out");
	else
		return false;
	return true;
}

/* Step 1: store the message on the coordinator, without sending it. */
static int prepare(struct app *app, const struct exchange *x,
		   struct treaty_msg **m)
{
	const struct treaty_msg_options options = {
		.size = sizeof options,
		.name = "flash-sale",
		.producer = app->producer ? app->producer : PRODUCER,
		.timeout_ms = (uint32_t)number_or(x, "timeout_ms", TIMEOUT_MS),
		.ordered = true,
	};
	struct treaty_msg_delivery deliveries[] = {
		{ .to = CONSUMER_ORDER },
		{ .to = CONSUMER_DEADLINE,
		  .deliver_after_ms =
			  (uint64_t)number_or(x, "pay_ms", PAY_MS) },
		{ .to = CONSUMER_GIVE_BACK },
	};
	char *payload = cJSON_PrintUnformatted(x->body);
	int rc = payload ? treaty_msg_prepare(app->treaty, &options, m)
			 : TREATY_E_NOMEM;

	for (size_t i = 0; i < 3 && rc == TREATY_OK; i++) {
		deliveries[i].size = sizeof deliveries[i];
		deliveries[i].payload = payload;
		rc = treaty_msg_add(*m, &deliveries[i], NULL);
	}
	free(payload);
	return rc;
}

/* Steps 2 and 3: run the script, then tell the coordinator its outcome. If the
 * shop dies anywhere in here, the check-back finds the outcome in Redis. */
static void buy(struct exchange *x, struct treaty_msg *m,
		const struct purchase *p)
{
	const struct treaty_barrier barrier = treaty_barrier_of_message(p->xid);
	char why[STOCK_TEXT_SIZE];
	enum stock_result result;

	stall(x, "stall_before", p);
	result = stock_run(STOCK_BUY, &barrier, p, why);
	stall(x, "stall_after", p);

	switch (result) {
	case STOCK_DONE:
		(void)treaty_msg_submit(m);
		cJSON_AddStringToObject(x->answer, "xid", p->xid);
		break;
	case STOCK_REFUSED:
		(void)treaty_msg_abort(m, why);
		if (!answer_from_redis(x, p))
			answer_error(x, 409, why);
		break;
	case STOCK_TOO_LATE:
		answer_error(x, 408, why);
		break;
	case STOCK_UNKNOWN: /* neither submit nor abort */
		answer_error(x, 503, why);
		break;
	}
}

static void handle_buy(void *app, struct exchange *x)
{
	struct purchase p = { 0 };
	struct treaty_msg *m = NULL;

	if (!want_text(x, "item", &p.item) ||
	    !want_text(x, "buyer", &p.buyer) || answer_from_redis(x, &p))
		return;
	if (prepare(app, x, &m) == TREATY_OK) {
		p.xid = treaty_msg_xid(m);
		buy(x, m, &p);
	} else {
		answer_error(x, 503, treaty_last_error());
		if (m) /* no script has run */
			(void)treaty_msg_abort(m, "a delivery was not added");
	}
	treaty_msg_free(m);
}

static bool start(struct app *app)
{
	return stock_open(app) && orders_start(app);
}

int main(int argc, char **argv)
{
	static const struct mode sale = { .name = "flash-sale",
					  .start = start };
	static const struct mode *const modes[] = { &sale, NULL };
	static const struct route routes[] = {
		{ "POST", "/stock", orders_handle_stock, TREATY_ROUTE_PUBLIC },
		{ "POST", "/buy", handle_buy, TREATY_ROUTE_PUBLIC },
		{ "POST", "/pay", orders_handle_pay, TREATY_ROUTE_PUBLIC },
	};
	struct app app;
	int rc = app_start(&app, "shop", argc, argv, orders_schema, modes);

	if (rc == 0)
		rc = app_run(&app, routes, sizeof routes / sizeof routes[0]);
	stock_close();
	return rc;
}

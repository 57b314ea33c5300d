/*
 * order in mode msg: the wallet decides, and tells all others by a message that
 * it was paid; the order's row is written when that arrives here.
 */

#include "samples/checkout/common/call.h"
#include "samples/checkout/common/msg.h"
#include "samples/checkout/common/sql.h"
#include "samples/checkout/order/order.h"

#define TIMEOUT_MS 60000 /* of the message, if none is asked for */

static bool insert_paid(struct connection *c, const cJSON *what)
{
	const struct treaty_value p[] = {
		treaty_int(barrier_number(what, "id")),
		treaty_text(barrier_text(what, "token")),
		treaty_text(barrier_text(what, "xid")),
		treaty_text(barrier_text(what, "user")),
		treaty_text(barrier_text(what, "item")),
		treaty_int(barrier_number(what, "quantity")),
		treaty_int(barrier_number(what, "amount")),
	};

	return sql_run(c,
		       "INSERT INTO orders (id, token, xid, user_id, item, "
		       "quantity, amount, state) "
		       "VALUES (?, ?, ?, ?, ?, ?, ?, 'paid')",
		       p, 7, NULL);
}

static struct msg_part part = { .consumer = "checkout-order",
				.work = insert_paid };

static bool start(struct app *app)
{
	return msg_offer(app, &part) &&
	       msg_subscribe(app, "order", part.consumer) &&
	       (!app->points_url ||
		msg_subscribe(app, "points", app->points_url));
}

/* What was paid for goes with the payment, as the consumers must hear it. */
static cJSON *payment(const struct exchange *x, const struct checkout *co)
{
	cJSON *body = cJSON_CreateObject();

	cJSON_AddStringToObject(body, "token", co->token);
	cJSON_AddStringToObject(body, "user", co->user);
	cJSON_AddStringToObject(body, "item", co->item);
	cJSON_AddNumberToObject(body, "quantity", (double)co->quantity);
	cJSON_AddNumberToObject(body, "timeout_ms",
				(double)number_or(x, "timeout_ms", TIMEOUT_MS));
	return body;
}

/* A success's answer, or NULL after answering why not. Calls outside a
 * transaction have no receipts, so a success counts only with the service's own
 * `member`. Only a refusal is a "no": an earlier request may have paid. */
static cJSON *post(struct app *app, struct exchange *x, const char *base,
		   const char *path, const cJSON *body, const char *member)
{
	cJSON *answer;
	long status = call_post(app->treaty, base, path, body, &answer);
	const char *error = barrier_text(answer, "error");

	if (status == 200 && cJSON_HasObjectItem(answer, member))
		return answer;
	answer_error(x, status == 404 || status == 409 ? 409 : 503,
		     *error ? error : "a service did not answer; ask again");
	cJSON_Delete(answer);
	return NULL;
}

/* The answer is the wallet's: the order that was paid, now or before. */
static void pay(struct app *app, struct exchange *x)
{
	cJSON *body, *price, *paid = NULL;
	struct checkout co;

	if (!checkout_read(x, &co))
		return;
	body = payment(x, &co);
	price = post(app, x, app->goods_url, "/price", body, "amount");
	if (price) {
		cJSON_AddNumberToObject(
			body, "amount",
			(double)barrier_number(price, "amount"));
		paid = post(app, x, app->user_url, "/pay", body, "order");
	}
	if (paid) {
		cJSON_AddStringToObject(x->answer, "order",
					barrier_text(paid, "order"));
		cJSON_AddStringToObject(x->answer, "xid",
					barrier_text(paid, "xid"));
	}
	cJSON_Delete(paid);
	cJSON_Delete(price);
	cJSON_Delete(body);
}

static void serve(struct app *app, struct exchange *x)
{
	app_outside(app, x, pay);
}

const struct mode order_msg = { .name = "msg", .start = start, .serve = serve };

/*
 * order in mode delay: an order may be paid for a while. Its transaction also
 * sends a message that is delivered when that time is over, and then cancels
 * what is still unpaid. All in AT mode.
 *
 *   POST /checkout {"mode": "delay", …, "pay_within_ms"}
 *   POST /pay {"token"}   200 paid, 409 too late
 */

#include "samples/checkout/common/call.h"
#include "samples/checkout/common/hold.h"
#include "samples/checkout/order/order.h"

#include <pthread.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <treaty/msg.h>

#define CONSUMER      "checkout-unpaid"
#define PAY_WITHIN_MS 900000
#define TIMEOUT_MS    20000 /* of the transactions that pay and cancel */

/* Why an order was not paid or cancelled; Treaty's own codes are negative. */
enum { ALREADY_DONE = 1, NOT_UNPAID, DECLINED };

/* ---- placing it ---- */

static bool send_reminder(struct app *app, struct exchange *x,
			  const struct checkout *co)
{
	cJSON *payload = cJSON_CreateObject();
	struct treaty_msg_delivery d = {
		.size = sizeof d,
		.to = CONSUMER,
		.deliver_after_ms =
			(uint64_t)number_or(x, "pay_within_ms", PAY_WITHIN_MS),
	};
	char *text;
	int rc;

	cJSON_AddStringToObject(payload, "token", co->token);
	text = cJSON_PrintUnformatted(payload);
	d.payload = text;
	rc = treaty_msg_send(app->treaty, &d, NULL);
	if (rc != TREATY_OK)
		answer_error(x, 409, treaty_last_error());
	free(text);
	cJSON_Delete(payload);
	return rc == TREATY_OK;
}

static bool work(struct app *app, struct exchange *x, const char *xid,
		 struct checkout *co)
{
	const struct ask ask = { .mode = "delay" };

	return ask_goods(app, x, co, &ask) &&
	       order_write_at(app, x, xid, co, "unpaid") &&
	       send_reminder(app, x, co);
}

static void serve(struct app *app, struct exchange *x)
{
	checkout_in_transaction(app, x, work);
}

/* ---- paying and cancelling ---- */

static int exec(struct app *app, const char *sql, const struct treaty_value *p,
		size_t n, struct treaty_result **r)
{
	struct connection *c = database_take(app->database);
	int rc = TREATY_E_IO;

	if (!c)
		return rc;
	rc = database_exec(c, sql, p, n, r);
	database_give(app->database, c);
	return rc;
}

/* How an order that is unpaid gets into another state. */
struct step {
	struct app *app;
	const char *token;
	const char *name, *state;
	const char *base, *path; /* the service that takes part */
	bool back;
};

static int ask(const struct step *s, const struct treaty_result *order)
{
	cJSON *body = cJSON_CreateObject(), *answer;
	long status;

	cJSON_AddStringToObject(body, "mode", s->back ? "delay" : "at");
	cJSON_AddNumberToObject(body, "back", s->back);
	cJSON_AddStringToObject(body, "user", treaty_result_text(order, 0, 1));
	cJSON_AddStringToObject(body, "item", treaty_result_text(order, 0, 2));
	cJSON_AddNumberToObject(body, "quantity",
				(double)treaty_result_int(order, 0, 3));
	cJSON_AddNumberToObject(body, "amount",
				(double)treaty_result_int(order, 0, 4));
	status = call_post(s->app->treaty, s->base, s->path, body, &answer);
	cJSON_Delete(answer);
	cJSON_Delete(body);
	return status == 200   ? TREATY_OK
	       : status == 409 ? DECLINED
			       : TREATY_E_IO;
}

static int run_step(struct treaty_tx *tx, void *ctx)
{
	const struct step *s = ctx;
	const struct treaty_value mine[] = { treaty_text(treaty_xid(tx)),
					     treaty_text(s->token) };
	const struct treaty_value moved[] = { treaty_text(s->state),
					      treaty_text(s->token) };
	struct treaty_result *order = NULL;
	const char *state;
	/* The write first: it waits for whoever is placing, paying or cancelling
	 * the order. Only a row that has our xid is certain. */
	int rc = exec(s->app, "UPDATE orders SET xid = ? WHERE token = ?", mine,
		      2, NULL);

	if (rc == TREATY_OK)
		rc = exec(s->app,
			  "SELECT state, user_id, item, quantity, amount "
			  "FROM orders WHERE xid = ? AND token = ?",
			  mine, 2, &order);
	if (rc != TREATY_OK)
		return rc;
	state = treaty_result_text(order, 0, 0);
	if (state && strcmp(state, "unpaid") == 0)
		rc = ask(s, order);
	else
		rc = state && strcmp(state, s->state) == 0 ? ALREADY_DONE
							   : NOT_UNPAID;
	treaty_result_free(order);
	if (rc != TREATY_OK)
		return rc;
	return exec(s->app, "UPDATE orders SET state = ? WHERE token = ?",
		    moved, 2, NULL);
}

/* TREATY_OK: the order is in the step's state, now or from before. */
static int move(struct step *s)
{
	const struct treaty_begin_options options = {
		.size = sizeof options,
		.name = s->name,
		.business_key = s->token,
		.timeout_ms = TIMEOUT_MS,
	};
	int rc = treaty_retry(s->app->treaty, &options, ORDER_ATTEMPTS,
			      run_step, s);

	return rc == ALREADY_DONE ? TREATY_OK : rc;
}

void order_handle_pay(void *ctx, struct exchange *x)
{
	struct app *app = ctx;
	struct step pay = { .app = app,
			    .name = "pay",
			    .state = "paid",
			    .base = app->user_url,
			    .path = "/deduct" };
	int rc;

	if (!want_text(x, "token", &pay.token))
		return;
	rc = move(&pay);
	if (rc == NOT_UNPAID)
		answer_error(x, 409, "it is not to be paid any more");
	else if (rc != TREATY_OK)
		answer_error(x, rc == DECLINED ? 409 : 503,
			     "not paid; ask again");
}

/* ---- deliveries ---- */

static struct {
	pthread_mutex_t lock;
	pthread_cond_t left;
	int inside;
	bool closed;
} gate = { PTHREAD_MUTEX_INITIALIZER, PTHREAD_COND_INITIALIZER, 0, false };

static bool gate_enter(void)
{
	bool open;

	pthread_mutex_lock(&gate.lock);
	open = !gate.closed;
	gate.inside += open;
	pthread_mutex_unlock(&gate.lock);
	return open;
}

static void gate_leave(void)
{
	pthread_mutex_lock(&gate.lock);
	gate.inside--;
	pthread_cond_broadcast(&gate.left);
	pthread_mutex_unlock(&gate.lock);
}

static void stop(void)
{
	pthread_mutex_lock(&gate.lock);
	gate.closed = true;
	while (gate.inside > 0)
		pthread_cond_wait(&gate.left, &gate.lock);
	pthread_mutex_unlock(&gate.lock);
}

static int cancel(struct app *app, struct treaty_delivery *d)
{
	cJSON *what = cJSON_Parse(treaty_delivery_payload(d));
	const cJSON *token = cJSON_GetObjectItemCaseSensitive(what, "token");
	struct step step = { .app = app,
			     .token = cJSON_GetStringValue(token),
			     .name = "cancel",
			     .state = "cancelled",
			     .base = app->goods_url,
			     .path = "/pick",
			     .back = true };
	int rc = step.token ? move(&step) : TREATY_E_INVALID;

	if (rc == NOT_UNPAID)
		rc = TREATY_OK;
	if (rc != TREATY_OK)
		treaty_delivery_error(d, "the order could not be cancelled");
	cJSON_Delete(what);
	return rc;
}

/* No barrier: what is cancelled or paid already, stays so. */
static enum treaty_msg_answer on_time_over(void *app, struct treaty_delivery *d)
{
	int rc;

	if (!gate_enter())
		return TREATY_MSG_RETRY;
	hold_at("delivery", treaty_delivery_xid(d));
	rc = cancel(app, d);
	hold_at("delivery done", treaty_delivery_xid(d));
	gate_leave();
	return rc == TREATY_OK ? TREATY_MSG_DONE : TREATY_MSG_RETRY;
}

static bool start(struct app *app)
{
	static const struct treaty_msg_consumer consumer = {
		.size = sizeof consumer,
		.on_message = on_time_over,
	};

	if (treaty_msg_consumer_add(app->treaty, CONSUMER, &consumer, app) ==
	    TREATY_OK)
		return true;
	fprintf(stderr, "order: %s\n", treaty_last_error());
	return false;
}

const struct mode order_delay = {
	.name = "delay", .start = start, .serve = serve, .stop = stop
};

#include "samples/checkout/common/call.h"
#include "samples/checkout/common/hold.h"
#include "samples/checkout/order/order.h"

#include <string.h>

#define TIMEOUT_MS 60000 /* of the global transaction, if none is asked for */
#define REFUSED    1     /* not an error of Treaty's; the answer says why */

bool checkout_read(struct exchange *x, struct checkout *co)
{
	*co = (struct checkout){ 0 };
	if (!want_text(x, "token", &co->token) ||
	    !want_text(x, "user", &co->user) ||
	    !want_text(x, "item", &co->item) ||
	    !want_number(x, "quantity", &co->quantity))
		return false;
	if (strlen(co->token) <= ORDER_TEXT_MAX &&
	    strlen(co->user) <= ORDER_TEXT_MAX &&
	    strlen(co->item) <= ORDER_TEXT_MAX)
		return true;
	answer_error(x, 400, "a token, user or item has at most 64 bytes");
	return false;
}

cJSON *checkout_describe(const struct checkout *co, const char *xid)
{
	cJSON *what = cJSON_CreateObject();

	put_id(what, "id", co->id);
	cJSON_AddStringToObject(what, "token", co->token);
	cJSON_AddStringToObject(what, "xid", xid);
	cJSON_AddStringToObject(what, "user", co->user);
	cJSON_AddStringToObject(what, "item", co->item);
	cJSON_AddNumberToObject(what, "quantity", (double)co->quantity);
	cJSON_AddNumberToObject(what, "amount", (double)co->amount);
	return what;
}

/* Call a service; false after answering what it (or its silence) said. */
static bool call(struct app *app, struct exchange *x, const char *base,
		 const char *path, const struct ask *ask, cJSON *body,
		 cJSON **answer)
{
	const cJSON *error;
	long status;

	cJSON_AddStringToObject(body, "mode", ask->mode);
	if (ask->branch)
		cJSON_AddStringToObject(body, "branch", ask->branch);
	status = call_post(app->treaty, base, path, body, answer);

	cJSON_Delete(body);
	if (status == 200)
		return true;
	error = cJSON_GetObjectItemCaseSensitive(*answer, "error");
	answer_error(x, 409,
		     cJSON_IsString(error) ? error->valuestring
					   : "a service did not answer");
	cJSON_Delete(*answer);
	*answer = NULL;
	return false;
}

bool ask_goods(struct app *app, struct exchange *x, struct checkout *co,
	       const struct ask *ask)
{
	cJSON *body = cJSON_CreateObject(), *answer = NULL;
	const cJSON *amount;

	cJSON_AddStringToObject(body, "item", co->item);
	cJSON_AddNumberToObject(body, "quantity", (double)co->quantity);
	if (!call(app, x, app->goods_url, "/pick", ask, body, &answer))
		return false;
	amount = cJSON_GetObjectItemCaseSensitive(answer, "amount");
	co->amount = cJSON_IsNumber(amount) ? (int64_t)amount->valuedouble : -1;
	cJSON_Delete(answer);
	if (co->amount < 0)
		answer_error(x, 409, "goods named no price");
	return co->amount >= 0;
}

bool ask_user(struct app *app, struct exchange *x, struct checkout *co,
	      const struct ask *ask)
{
	cJSON *body = cJSON_CreateObject(), *answer = NULL;
	bool ok;

	cJSON_AddStringToObject(body, "user", co->user);
	cJSON_AddNumberToObject(body, "amount", (double)co->amount);
	ok = call(app, x, app->user_url, "/deduct", ask, body, &answer);
	cJSON_Delete(answer);
	return ok;
}

/* The last moment before the decision, where the demo can hold and refuse. */
static bool still_wanted(struct exchange *x, const char *token, const char *xid)
{
	int64_t hold_ms = number_or(x, "hold_ms", 0);

	if (hold_ms > 0 && hold_wait(token, xid, hold_ms)) {
		answer_error(x, 409, "refused at the last moment");
		return false;
	}
	return true;
}

struct attempt {
	struct app *app;
	struct exchange *x;
	bool (*work)(struct app *app, struct exchange *x, const char *xid,
		     struct checkout *co);
	struct checkout co;
};

static int run_attempt(struct treaty_tx *tx, void *ctx)
{
	struct attempt *a = ctx;
	const char *xid = treaty_xid(tx);

	a->co.id = app_order_number(xid);
	answer_forget(a->x);
	cJSON_AddStringToObject(a->x->answer, "xid", xid);
	if (order_claim_token(a->app, a->x, a->co.token, xid) &&
	    a->work(a->app, a->x, xid, &a->co) &&
	    still_wanted(a->x, a->co.token, xid))
		return TREATY_OK;
	/* treaty_retry() would roll back too, but not with our reason. */
	(void)treaty_rollback(tx, cJSON_GetStringValue(cJSON_GetObjectItem(
					  a->x->answer, "error")));
	return REFUSED;
}

static bool timed_out(struct app *app, const struct exchange *x)
{
	const cJSON *xid = cJSON_GetObjectItemCaseSensitive(x->answer, "xid");
	int status;

	return xid &&
	       treaty_status(app->treaty, xid->valuestring, &status) ==
		       TREATY_OK &&
	       strstr(treaty_status_name(status), "Timeout");
}

void checkout_in_transaction(struct app *app, struct exchange *x,
			     bool (*work)(struct app *app, struct exchange *x,
					  const char *xid, struct checkout *co))
{
	struct treaty_begin_options options = {
		.size = sizeof options,
		.name = "checkout",
		.timeout_ms = (uint32_t)number_or(x, "timeout_ms", TIMEOUT_MS),
	};
	struct attempt a = { .app = app, .x = x, .work = work };
	int rc;

	if (!checkout_read(x, &a.co))
		return;
	options.business_key = a.co.token;
	rc = treaty_retry(app->treaty, &options, ORDER_ATTEMPTS, run_attempt,
			  &a);
	if (rc == TREATY_OK) {
		put_id(x->answer, "order", a.co.id);
	} else if (x->status == 200) { /* the begin or the commit has failed */
		answer_error(x, 503, treaty_last_error());
		if (rc == TREATY_E_ROLLED_BACK)
			x->status = timed_out(app, x) ? 408 : 409;
	}
}

/*
 * order: begins the global transaction of a checkout, has goods pick the item
 * and user pay it, writes its own row, and decides. How is in order_at.c,
 * order_tcc.c, …
 *
 *   POST /checkout {"token", "user", "item", "quantity"
 *                   [, "mode"] [, "timeout_ms"] [, "hold_ms"]}
 *     200 {"order": "…"}   bought; the same token again gives the same order
 *     409 {"error": "…"}   refused, nothing was done (or it is being undone)
 *     422 {"error": "…"}   the token belongs to another buyer or cart
 *     408                  timed out, likewise
 *     503 {"error", "xid"} not known yet; ask again with the same token
 */

#include "samples/checkout/order/order.h"

#include <stdio.h>

static const char *const schema[] = {
	"CREATE TABLE IF NOT EXISTS orders (id BIGINT NOT NULL PRIMARY KEY, "
	"token VARCHAR(64) NOT NULL UNIQUE, xid VARCHAR(128) NOT NULL, "
	"user_id VARCHAR(64) NOT NULL, item VARCHAR(64) NOT NULL, "
	"quantity BIGINT NOT NULL, amount BIGINT NOT NULL, "
	"state VARCHAR(16) NOT NULL)",
	"CREATE TABLE IF NOT EXISTS attempt (token VARCHAR(64) NOT NULL "
	"PRIMARY KEY, xid VARCHAR(128) NOT NULL)",
	"CREATE TABLE IF NOT EXISTS cart (token VARCHAR(64) NOT NULL "
	"PRIMARY KEY, user_id VARCHAR(64) NOT NULL, item VARCHAR(64) NOT NULL, "
	"quantity BIGINT NOT NULL)",
	NULL,
};

static void handle_checkout(void *ctx, struct exchange *x)
{
	struct app *app = ctx;
	struct checkout co;
	const cJSON *xid;

	if (!checkout_read(x, &co) || !order_reserve_token(app, x, &co) ||
	    order_answer_repeated(app, x, co.token, ""))
		return;
	app_serve(app, x);
	xid = cJSON_GetObjectItemCaseSensitive(x->answer, "xid");
	/* Another one with this token may have come in between. */
	if (x->status == 409 && xid)
		(void)order_answer_repeated(app, x, co.token, xid->valuestring);
}

static void handle_audit(void *ctx, struct exchange *x)
{
	struct app *app = ctx;

	app_add_sum(app, x, "orders",
		    "SELECT count(*) FROM orders WHERE state = 'paid'");
	app_add_sum(app, x, "stock",
		    "SELECT coalesce(sum(quantity), 0) FROM orders "
		    "WHERE state IN ('paid', 'unpaid')");
	app_add_sum(app, x, "money",
		    "SELECT coalesce(sum(amount), 0) FROM orders "
		    "WHERE state = 'paid'");
	/* What the other services must have heard of. */
	app_add_sum(app, x, "bonus",
		    "SELECT coalesce(sum(amount), 0) FROM orders "
		    "WHERE state = 'paid' AND (token LIKE 'saga-%' OR "
		    "token LIKE 'machine-%' OR token LIKE 'msg-%' OR "
		    "token LIKE 'mixed-%')");
	app_add_sum(app, x, "to_tell",
		    "SELECT count(*) FROM orders "
		    "WHERE state = 'paid' AND token LIKE 'msg-%'");
	app_count_left(app, x, "pending orders",
		       "SELECT count(*) FROM orders WHERE state = 'pending'");
	app_count_left(app, x, "unpaid orders",
		       "SELECT count(*) FROM orders WHERE state = 'unpaid'");
	app_count_all_left(app, x);
}

int main(int argc, char **argv)
{
	static const struct mode *const modes[] = {
		&order_at,    &order_tcc,        &order_xa,
		&order_saga,  &order_by_machine, &order_msg,
		&order_delay, &order_mixed,      NULL,
	};
	static const struct route routes[] = {
		{ "POST", "/checkout", handle_checkout, TREATY_ROUTE_PUBLIC },
		{ "POST", "/pay", order_handle_pay, TREATY_ROUTE_PUBLIC },
		{ "GET", "/audit", handle_audit, TREATY_ROUTE_PUBLIC },
	};
	struct app app;
	int rc = app_start(&app, "order", argc, argv, schema, modes);

	if (rc != 0)
		return rc;
	if (!app.user_url || !app.goods_url) {
		fprintf(stderr, "order: --user and --goods are needed\n");
		app_stop(&app);
		return 2;
	}
	return app_run(&app, routes, sizeof routes / sizeof routes[0]);
}

/*
 * goods in mode delay: AT, and what was picked can also be brought back.
 */

#include "samples/checkout/goods/goods.h"

/* order asks for this in the transaction that cancels an order, so only once. */
static void bring_back(struct app *app, struct exchange *x)
{
	struct treaty_value p[2];
	const char *item;
	int64_t quantity;

	if (!want_text(x, "item", &item) ||
	    !want_number(x, "quantity", &quantity))
		return;
	p[0] = treaty_int(quantity);
	p[1] = treaty_text(item);
	app_exec(app, x,
		 "UPDATE stock SET quantity = quantity + ? WHERE item = ?", p,
		 2, NULL);
}

static void serve(struct app *app, struct exchange *x)
{
	if (number_or(x, "back", 0))
		bring_back(app, x);
	else
		goods_at.serve(app, x);
}

const struct mode goods_delay = { .name = "delay", .serve = serve };

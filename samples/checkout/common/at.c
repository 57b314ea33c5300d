#include "samples/checkout/common/at.h"
#include "samples/checkout/common/hold.h"

static _Thread_local bool in_part;

/* A branch registers after its statement, and before its local commit. */
static int at_register(void *ctx, const struct treaty_hook_event *e)
{
	(void)ctx;
	if (in_part && e->step == TREATY_STEP_REGISTER && !e->after)
		hold_at("phase one", e->xid);
	return TREATY_OK;
}

bool at_start(struct app *app)
{
	return treaty_hook_add(app->treaty, at_register, NULL) == TREATY_OK;
}

void at_participate(struct app *app, struct exchange *x,
		    int (*work)(struct connection *c, struct exchange *x))
{
	struct connection *c = database_take(app->database);
	int rc;

	if (!c) {
		answer_error(x, 503, "the database cannot be reached");
		return;
	}
	in_part = true;
	rc = work(c, x);
	in_part = false;
	if (rc != TREATY_OK)
		answer_error(x, app_http_status(rc), treaty_last_error());
	database_give(app->database, c);
	hold_at("phase one done", x->xid);
}

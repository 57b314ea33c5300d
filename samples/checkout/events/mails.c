/*
 * mails: writes a mail for each order that was paid. All that it knows of the
 * shop are the events in a Redis stream or a Kafka topic, which it takes with
 * libtreaty-consume.
 *
 *   GET /audit
 */

#include "samples/checkout/common/barrier.h"
#include "samples/checkout/common/hold.h"
#include "samples/checkout/common/sql.h"

#include <stdio.h>
#include <string.h>
#include <treaty/consume.h>

static const char *const schema[] = {
	"CREATE TABLE IF NOT EXISTS mail ("
	"order_id INTEGER NOT NULL, user_id TEXT NOT NULL)",
	NULL,
};

static struct treaty_consume *consumer;

/* No unique key: only the barrier keeps it from writing twice. */
static bool write_mail(struct connection *c, const cJSON *order)
{
	const struct treaty_value p[] = {
		treaty_int(barrier_number(order, "id")),
		treaty_text(barrier_text(order, "user")),
	};

	return sql_run(c, "INSERT INTO mail (order_id, user_id) VALUES (?, ?)",
		       p, 2, NULL);
}

static bool in_transaction(struct connection *c, struct treaty_event *e,
			   const cJSON *order)
{
	enum treaty_barrier_verdict verdict;

	return sql_begin(c) &&
	       treaty_event_barrier_sqlite(e, c->native, &verdict) ==
		       TREATY_OK &&
	       (verdict == TREATY_BARRIER_DUPLICATE || write_mail(c, order)) &&
	       sql_commit(c);
}

static enum treaty_msg_answer on_event(void *ctx, struct treaty_event *e)
{
	struct app *app = ctx;
	struct connection *c = database_take(app->plain);
	cJSON *order = cJSON_Parse(treaty_event_payload(e, NULL));
	bool done = c && in_transaction(c, e, order);

	if (c && !done)
		sql_rollback(c);
	if (c)
		database_give(app->plain, c);
	cJSON_Delete(order);
	hold_at("event done", treaty_event_xid(e));
	return done ? TREATY_MSG_DONE : TREATY_MSG_RETRY;
}

static bool start(struct app *app)
{
	const char *from = app->events_url ? app->events_url : "";
	const struct treaty_consume_options options = {
		.size = sizeof options,
		/* What waits in Treaty is for the process that had it. */
		.name = strncmp(from, "kafka:", 6) == 0 ? "checkout-mails-kafka"
							: "checkout-mails",
		.from = from,
		.on_event = on_event,
		.ctx = app,
	};

	if (!barrier_open(app))
		return false;
	if (treaty_consume_open(app->treaty, &options, &consumer) == TREATY_OK)
		return true;
	fprintf(stderr, "mails: %s\n", treaty_consume_error());
	return false;
}

static void stop(void)
{
	treaty_consume_close(consumer);
}

static const struct mode events = { .name = "events",
				    .start = start,
				    .stop = stop };

static void handle_audit(void *ctx, struct exchange *x)
{
	struct app *app = ctx;

	app_add_sum(app, x, "mails", "SELECT count(*) FROM mail");
	app_count_left(app, x, "mailed twice",
		       "SELECT count(*) - count(DISTINCT order_id) FROM mail");
}

int main(int argc, char **argv)
{
	static const struct mode *const modes[] = { &events, NULL };
	static const struct route routes[] = {
		{ "GET", "/audit", handle_audit, TREATY_ROUTE_PUBLIC },
	};
	struct app app;
	int rc = app_start(&app, "mails", argc, argv, schema, modes);

	return rc ? rc : app_run(&app, routes, sizeof routes / sizeof *routes);
}

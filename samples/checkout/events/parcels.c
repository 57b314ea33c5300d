/*
 * parcels: packs a parcel for each order that was paid, as it hears by the events
 * of a RabbitMQ queue or of a JetStream stream. It takes them with the broker's
 * own library; what keeps it from packing twice is Treaty's barrier.
 *
 *   GET /audit
 */

#include "samples/checkout/events/parcels.h"

#include "samples/checkout/common/barrier.h"
#include "samples/checkout/common/hold.h"
#include "samples/checkout/common/sql.h"

#include <pthread.h>
#include <stdatomic.h>
#include <stdio.h>
#include <string.h>
#include <time.h>

static const char *const schema[] = {
	"CREATE TABLE IF NOT EXISTS parcel ("
	"order_id INTEGER NOT NULL, user_id TEXT NOT NULL)",
	NULL,
};

/* ---- the work ---- */

/* No unique key: only the barrier keeps it from packing twice. */
static bool pack(struct connection *c, const cJSON *order)
{
	const struct treaty_value p[] = {
		treaty_int(barrier_number(order, "id")),
		treaty_text(barrier_text(order, "user")),
	};

	if (!order)
		return barrier_refuse(c, "this is no order");
	return sql_run(c,
		       "INSERT INTO parcel (order_id, user_id) VALUES (?, ?)",
		       p, 2, NULL);
}

bool parcels_pack(struct app *app, const char *id, const char *payload,
		  size_t len)
{
	const size_t xid_len = strcspn(id, "/");
	char xid[TREATY_XID_MAX + 1], why[256];
	const struct treaty_barrier barrier = {
		.trans_type = "event",
		.gid = xid,
		.branch_id = id + xid_len + (id[xid_len] == '/'),
		.op = "pack"
	};
	cJSON *order = cJSON_ParseWithLength(payload, len);
	bool done = false;

	snprintf(xid, sizeof xid, "%.*s", (int)xid_len, id);
	while (!done && !parcels_ending()) {
		done = barrier_run(app, &barrier, pack, order, why) ==
		       BARRIER_DONE;
		if (!done) {
			fprintf(stderr, "parcels: %s: %s\n", id, why);
			parcels_pause();
		}
	}
	cJSON_Delete(order);
	if (done)
		hold_at("event done", xid);
	return done;
}

/* ---- the thread ---- */

static struct {
	struct app *app;
	void (*take)(struct app *app);
	pthread_t thread;
	bool runs;
	atomic_bool ending;
} taker;

static void *take_all(void *unused)
{
	(void)unused;
	while (!parcels_ending())
		taker.take(taker.app);
	return NULL;
}

bool parcels_begin(struct app *app, const char *scheme,
		   void (*take)(struct app *app))
{
	if (!app->events_url ||
	    strncmp(app->events_url, scheme, strlen(scheme)) != 0)
		return true;
	if (!barrier_open(app))
		return false;
	taker.app = app;
	taker.take = take;
	taker.runs = pthread_create(&taker.thread, NULL, take_all, NULL) == 0;
	if (!taker.runs)
		fprintf(stderr, "parcels: no thread\n");
	return taker.runs;
}

void parcels_end(void)
{
	atomic_store(&taker.ending, true);
	if (taker.runs)
		pthread_join(taker.thread, NULL);
	taker.runs = false;
}

bool parcels_ending(void)
{
	return atomic_load(&taker.ending);
}

void parcels_pause(void)
{
	nanosleep(&(struct timespec){ .tv_nsec = 100000000L }, NULL);
}

/* ---- the service ---- */

static void handle_audit(void *ctx, struct exchange *x)
{
	struct app *app = ctx;

	app_add_sum(app, x, "parcels", "SELECT count(*) FROM parcel");
	app_count_left(
		app, x, "packed twice",
		"SELECT count(*) - count(DISTINCT order_id) FROM parcel");
}

int main(int argc, char **argv)
{
	static const struct mode *const modes[] = { &parcels_amqp,
						    &parcels_nats, NULL };
	static const struct route routes[] = {
		{ "GET", "/audit", handle_audit, TREATY_ROUTE_PUBLIC },
	};
	struct app app;
	int rc = app_start(&app, "parcels", argc, argv, schema, modes);

	if (rc)
		return rc;
	if (!taker.runs) {
		fprintf(stderr, "parcels: --events must be "
				"amqp://HOST:PORT/QUEUE or "
				"nats://HOST:PORT/SUBJECT\n");
		app_stop(&app);
		return 2;
	}
	return app_run(&app, routes, sizeof routes / sizeof *routes);
}

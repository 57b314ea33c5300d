#include "tc/host/loop_impl.h"

#include "base/log.h"
#include "tc/host/telemetry/incident_text.h"

#include <fcntl.h>
#include <stdlib.h>
#include <unistd.h>

#include <sys/resource.h>

#define CENSUS_MS 1000 /* who asks more often sees the last one again */
#define APPLY_ID                                                               \
	UINT64_MAX /* no HTTP call has it, so the listener drops the reply */

/*
 * What doors may ask of the loop.
 */

static int refuse_begin(struct loop *l, const struct request *rq)
{
	const struct reply r = {
		.peer = rq->peer,
		.id = rq->id,
		.type = rq->type,
		.err = E_CLOSED,
		.text = BYTES("the coordinator is stopping; begin again after "
			      "its restart"),
	};

	return turn_reply(&l->turn, &r);
}

/* What begins without a trace may get one. */
static int step_traced(struct loop *l, struct event *ev)
{
	struct bytes given = ev->request.traceparent;
	char trace[TRACE_TEXT];
	int rc;

	if (ev->type != EV_REQUEST)
		return loop_step(l, ev);
	outlets_request(&l->outlets, &ev->request, trace);
	rc = loop_step(l, ev);
	ev->request.traceparent = given;
	return rc;
}

/* ---- alerts ---- */

static int answer_test(struct loop *l, uint64_t id, int err, struct bytes text,
		       struct bytes detail)
{
	const struct reply r = { .id = id,
				 .type = RQ_WEBHOOK_TEST,
				 .err = err,
				 .text = text,
				 .detail = detail };

	return turn_reply(&l->turn, &r);
}

static int test_webhook(struct loop *l, const struct request *rq)
{
	int rc = l->outlets.webhook
			 ? webhook_test(l->outlets.webhook, rq->id, rq->actor)
			 : E_NOTFOUND;

	if (rc == OK || rc == E_NOMEM)
		return rc;
	return answer_test(l, rq->id, rc,
			   rc == E_AGAIN ? BYTES("a test is under way")
					 : BYTES("no webhook is configured; "
						 "set webhook_url"),
			   BYTES(""));
}

static int webhook_told(void *ctx, const struct hung_told *told)
{
	struct event ev = { .type = EV_TOLD, .told = *told };

	return loop_step(ctx, &ev);
}

static void webhook_tested(void *ctx, uint64_t id, int err, struct bytes text,
			   struct bytes detail)
{
	struct loop *l = ctx;

	if (answer_test(l, id, err, text, detail) != OK)
		LOG_WARN("out of memory: a webhook's test is not answered",
			 LOG_U("request", id));
}

static void collect_spans(void *ctx, int fd)
{
	struct loop *l = ctx;

	(void)fd;
	otlp_collect(l->outlets.otlp, l->now_ms);
}

static void collect_alerts(void *ctx, int fd)
{
	struct loop *l = ctx;

	(void)fd;
	webhook_collect(l->outlets.webhook);
}

int loop_open_outlets(struct loop *l, struct buf *error)
{
	const struct webhook_host host = { l, webhook_told, webhook_tested };
	struct outlets *o = &l->outlets;
	int rc;

	incidents_start(&o->incidents, l->core, &l->port,
			l->config->outlets.webhook.url[0] != '\0');
	l->port.has_webhook = l->config->outlets.webhook.url[0] != '\0';
	rc = outlets_open(o, l->mem, &l->config->outlets, TREATY_VERSION,
			  &l->port, &host, error);
	if (rc == OK && o->otlp)
		rc = loop_watch(l, otlp_fd(o->otlp), collect_spans, l);
	if (rc == OK && o->webhook)
		rc = loop_watch(l, webhook_fd(o->webhook), collect_alerts, l);
	return rc;
}

/* Agents ask whoever leads next again, by themselves; others are told to. */
static int leave_to_next(struct loop *l, const struct event *ev)
{
	const struct reply r = {
		.id = ev->request.id,
		.type = ev->request.type,
		.err = E_CLOSED,
		.text = BYTES(
			"another coordinator is taking over; ask again in "
			"a moment"),
	};

	return ev->type == EV_REQUEST && ev->request.peer == 0
		       ? turn_reply(&l->turn, &r)
		       : OK;
}

static int port_event(void *ctx, struct event *ev)
{
	struct loop *l = ctx;

	if (l->closing || l->broken || !l->core)
		return OK; /* nothing leaves any more */
	if (l->parting.on)
		return leave_to_next(l, ev);
	if (l->state == HOST_DRAINING && ev->type == EV_REQUEST &&
	    request_begins(&ev->request))
		return refuse_begin(l, &ev->request);
	loop_put_off_house(l);
	if (ev->type == EV_REQUEST && ev->request.type == RQ_WEBHOOK_TEST)
		return test_webhook(l, &ev->request);
	return step_traced(l, ev);
}

static int port_apply(void *ctx, const struct request *rq, struct reply *reply)
{
	struct loop *l = ctx;
	struct event ev = { .type = EV_REQUEST, .request = *rq };
	size_t at = l->turn.out.n;
	int rc;

	if (l->closing || l->broken || l->parting.on)
		return E_CLOSED;
	ev.request.in_bulk = true;
	ev.request.id = APPLY_ID;
	loop_put_off_house(l);
	rc = loop_step(l, &ev);
	if (rc != OK || l->broken)
		return rc != OK ? rc : E_CLOSED;
	for (; at < l->turn.out.n; at++) {
		const struct effect *fx = &l->turn.out.items[at];

		if (fx->type == FX_REPLY && fx->reply.peer == 0 &&
		    fx->reply.id == APPLY_ID)
			break;
	}
	REQUIRE(at < l->turn.out.n);
	*reply = l->turn.out.items[at].reply;
	return OK;
}

static int port_keep(void *ctx, const struct effect *effects, size_t n)
{
	struct loop *l = ctx;

	if (l->closing || l->broken)
		return E_CLOSED;
	loop_put_off_house(l);
	return loop_keep(l, effects, n) == OK ? OK : E_CLOSED;
}

static struct door_kept port_kept(void *ctx)
{
	return ((struct loop *)ctx)->kept;
}

static void port_unstored(void *ctx,
			  void (*each)(void *each_ctx, const struct archive *),
			  void *each_ctx)
{
	const struct effect_list *rows = &((struct loop *)ctx)->turn.rows;

	for (size_t i = 0; i < rows->n; i++)
		if (rows->items[i].type == FX_ARCHIVE)
			each(each_ctx, &rows->items[i].archive);
}

static uint64_t port_now_ms(void *ctx)
{
	return ((struct loop *)ctx)->now_ms;
}

static uint64_t port_wall_ms(void *ctx)
{
	return ((struct loop *)ctx)->wall_ms;
}

static enum host_state port_state(void *ctx)
{
	return ((struct loop *)ctx)->state;
}

static const struct core *port_core(void *ctx)
{
	return ((struct loop *)ctx)->core;
}

/* One that is being read cannot be asked. */
static struct store *port_store(void *ctx)
{
	const struct loop *l = ctx;

	return l->state == HOST_LOADING ? NULL : l->store;
}

static struct door_stats port_door_stats(void *ctx, enum door_number door)
{
	const struct loop *l = ctx;

	if (door >= DOORS || !l->has[door])
		return (struct door_stats){ 0 };
	return l->doors[door].stats(l->doors[door].self);
}

static const char *port_door_address(void *ctx, enum door_number door)
{
	const struct loop *l = ctx;

	if (door >= DOORS || !l->has[door])
		return NULL;
	if (door == DOOR_SEATA && l->config->registry.advertise[0] != '\0')
		return l->config->registry.advertise;
	return l->doors[door].address;
}

static void port_agents(void *ctx, agent_each_fn *each, void *each_ctx)
{
	const struct loop *l = ctx;

	for (int i = 0; i < DOORS; i++)
		if (l->has[i] && l->doors[i].agents)
			l->doors[i].agents(l->doors[i].self, each, each_ctx);
}

static uint64_t cpu_us(void)
{
	struct rusage ru;

	if (getrusage(RUSAGE_SELF, &ru) != 0)
		return 0;
	return (uint64_t)(ru.ru_utime.tv_sec + ru.ru_stime.tv_sec) * 1000000 +
	       (uint64_t)(ru.ru_utime.tv_usec + ru.ru_stime.tv_usec);
}

/* Of the address space, what is in memory just now; 0: nobody says. */
static uint64_t memory(void)
{
	char text[128] = "", *rest;
	int fd = open("/proc/self/statm", O_RDONLY | O_CLOEXEC);

	if (fd < 0)
		return 0;
	if (read(fd, text, sizeof text - 1) < 0)
		text[0] = '\0';
	(void)close(fd);
	(void)strtoull(text, &rest, 10); /* pages in all; then these */
	return strtoull(rest, NULL, 10) * (uint64_t)sysconf(_SC_PAGESIZE);
}

static void port_metrics(void *ctx, struct buf *out)
{
	struct loop *l = ctx;
	struct metrics_facts facts = {
		.version = BYTES(TREATY_VERSION),
		.state = l->state,
		.uptime_ms = l->now_ms - l->began_ms,
		.cpu_us = cpu_us(),
		.memory = memory(),
		.registry = registrar_stats(l->registrar),
	};

	if (l->core) {
		facts.core = core_stats(l->core);
		facts.hold = core_hold(l->core);
		facts.store = store_stats(l->store);
		facts.orphaned = core_orphaned(l->core, l->now_ms, NULL, NULL);
	}
	if (l->core && l->now_ms >= l->census_due_ms) {
		core_census(l->core, l->wall_ms, &l->census);
		l->census_due_ms = l->now_ms + CENSUS_MS;
	}
	facts.census = l->census;
	for (int d = 0; d < DOORS; d++)
		facts.doors[d] = port_door_stats(l, (enum door_number)d);
	if (l->outlets.otlp)
		facts.otlp = otlp_stats(l->outlets.otlp);
	if (l->outlets.webhook)
		facts.webhook = webhook_stats(l->outlets.webhook);
	metrics_write(&l->metrics, &facts, out);
	incidents_put_metrics(&l->outlets.incidents, l->wall_ms, out);
	if (l->watch)
		watch_metrics(l->watch, out);
}

static void port_trend(void *ctx, struct buf *out)
{
	struct loop *l = ctx;

	trend_write(&l->trend, l->now_ms, l->wall_ms, out);
}

static void port_incidents(void *ctx, struct buf *out)
{
	struct loop *l = ctx;

	incidents_put_json(&l->outlets.incidents, l->port.coordinator,
			   l->wall_ms, out);
}

static void port_registry(void *ctx, struct json *j)
{
	registrar_write(((struct loop *)ctx)->registrar, j);
}

void loop_show_registrar(struct loop *l, struct registrar *registrar)
{
	l->registrar = registrar;
}

void loop_port_init(struct loop *l)
{
	l->port = (struct door_port){ .ctx = l,
				      .event = port_event,
				      .apply = port_apply,
				      .jobs = &l->jobs,
				      .now_ms = port_now_ms,
				      .wall_ms = port_wall_ms,
				      .state = port_state,
				      .core = port_core,
				      .store = port_store,
				      .unstored = port_unstored,
				      .door_stats = port_door_stats,
				      .door_address = port_door_address,
				      .agents = port_agents,
				      .keep = port_keep,
				      .kept = port_kept,
				      .metrics = port_metrics,
				      .trend = port_trend,
				      .incidents = port_incidents,
				      .registry = port_registry };
}

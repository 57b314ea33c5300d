#include "brokers/relay/rocket/rocket_routes.h"

#include "base/log.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

#define REFRESH_MS 30000 /* as RocketMQ's own clients */
#define DOUBT_MS   500  /* between requests for a topic whose deliveries fail */
#define REPLY_MS   3000 /* then the next name server is asked */

/* ---- topics ---- */

static int by_name(const void *a, const void *b)
{
	return strcmp(((const struct rocket_topic *)a)->name,
		      ((const struct rocket_topic *)b)->name);
}

struct rocket_topic *rocket_routes_find(const struct rocket_routes *r,
					const char *name)
{
	const struct rocket_topic key = { .name = name };

	return bsearch(&key, r->topics, r->c->n_topics, sizeof key, by_name);
}

static const struct rocket_broker *find_broker(const struct rocket_queues *q,
					       const char *name)
{
	for (size_t i = 0; i < q->n; i++)
		if (strcmp(q->brokers[i].name, name) == 0)
			return &q->brokers[i];
	return NULL;
}

static bool same_queues(const struct rocket_queues *a,
			const struct rocket_queues *b)
{
	for (size_t i = 0; i < a->n; i++) {
		const struct rocket_broker *other =
			find_broker(b, a->brokers[i].name);

		if (!other || other->queues != a->brokers[i].queues)
			return false;
	}
	return a->n == b->n;
}

static void log_layout(const struct rocket_routes *r,
		       const struct rocket_topic *t, enum log_level level,
		       const char *message)
{
	const struct rocket_queues *both[] = { &t->layout, &t->route };
	struct buf text[2];

	for (size_t i = 0; i < 2; i++) {
		buf_init(&text[i], &mem_heap);
		for (size_t j = 0; j < both[i]->n; j++)
			buf_printf(&text[i], "%s%s:%" PRIu32, j > 0 ? "," : "",
				   both[i]->brokers[j].name,
				   both[i]->brokers[j].queues);
	}
	LOG_AT(level, message, LOG_S("cluster", r->c->name),
	       LOG_S("topic", t->name), LOG_S("layout", buf_text(&text[0])),
	       LOG_S("route", buf_text(&text[1])));
	buf_fini(&text[0]);
	buf_fini(&text[1]);
}

/* Takes over *order. */
static int update_layout(const struct rocket_routes *r, struct rocket_topic *t,
			 struct rocket_queues *order)
{
	const bool first = t->layout.n == 0;
	bool differs;

	if (order->n > 0 && !t->configured) {
		const bool moves = !first && !same_queues(order, &t->layout);

		rocket_queues_fini(&t->layout, &mem_heap);
		t->layout = *order;
		if (moves)
			log_layout(
				r, t, LOG_LEVEL_WARN,
				"the topic's orderTopicConf has changed, so keys move to other queues");
	} else {
		rocket_queues_fini(order, &mem_heap);
	}
	if (t->layout.n == 0) {
		struct rocket_broker *copy =
			mem_array(&mem_heap, t->route.n, sizeof *copy);

		if (!copy)
			return E_NOMEM;
		memcpy(copy, t->route.brokers, t->route.n * sizeof *copy);
		t->layout = (struct rocket_queues){ copy, t->route.n,
						    t->route.total };
		if (t->route.n > 1)
			log_layout(
				r, t, LOG_LEVEL_WARN,
				"a relay that starts while a broker is down would move keys to other queues; set queues.TOPIC to this layout");
	}
	if (first)
		log_layout(r, t, LOG_LEVEL_INFO,
			   "keys are spread over these queues");
	differs = !same_queues(&t->layout, &t->route);
	if (differs && !t->differs)
		log_layout(
			r, t, LOG_LEVEL_WARN,
			"the topic's route differs from its layout; keys keep their queues");
	t->differs = differs;
	return OK;
}

/* NULL, or why that queue takes no writes. `b` is from the route, or NULL. */
static const char *queue_problem(const struct rocket_broker *b, uint32_t queue)
{
	if (!b)
		return "is not in the topic's route";
	if (!*b->address)
		return "has no master";
	if (!b->writable)
		return "is read-only for the topic";
	return queue >= b->queues ? "has fewer queues than the layout" : NULL;
}

bool rocket_topic_check(const struct rocket_topic *t, struct buf *why)
{
	for (size_t i = 0; i < t->layout.n; i++) {
		const struct rocket_broker *b = &t->layout.brokers[i];
		const char *problem = queue_problem(
			find_broker(&t->route, b->name), b->queues - 1);

		if (problem) {
			buf_printf(
				why,
				"topic %s: the broker %s %s, so its keys would wait",
				t->name, b->name, problem);
			return false;
		}
	}
	return true;
}

const struct rocket_broker *rocket_topic_choose(struct rocket_topic *t,
						const char *key,
						uint32_t *queue, char *why,
						size_t size)
{
	const struct rocket_broker *b;
	const char *name, *problem;

	if (*key) {
		name = rocket_queue_at(&t->layout,
				       rocket_key_position(bytes_of(key),
							   t->layout.total),
				       queue)
			       ->name;
		b = find_broker(&t->route, name);
	} else {
		/* Broker by broker, so that a caller can skip those that are down. */
		b = &t->route.brokers[t->next % t->route.n];
		*queue = (uint32_t)(t->next++ / t->route.n % b->queues);
		name = b->name;
	}
	problem = queue_problem(b, *queue);
	if (!problem)
		return b;
	(void)snprintf(
		why, size, "RocketMQ's broker %s %s%s", name, problem,
		*key ? "; the key waits for its queue there, to keep its order (the setting queues.TOPIC moves it)"
		     : "");
	return NULL;
}

/* ---- name servers ---- */

static void set_due(struct rocket_routes *r, struct rocket_topic *t,
		    uint64_t due_ms)
{
	t->due_ms = due_ms;
	if (due_ms < r->due_ms)
		r->due_ms = due_ms;
}

void rocket_routes_doubt(struct rocket_routes *r, struct rocket_topic *t)
{
	if (!t->asked)
		set_due(r, t, t->asked_ms + DOUBT_MS);
}

/* NULL, or why the reply has no route. */
static const char *take_route(const struct rocket_routes *r,
			      struct rocket_topic *t,
			      const struct rocket_frame *f)
{
	struct rocket_queues route, order;
	int rc;

	if (f->code == ROCKET_TOPIC_NOT_EXIST)
		return "it does not exist, or all its brokers are down";
	if (f->code != ROCKET_SUCCESS)
		return f->remark;
	rc = rocket_read_route(&route, &order, &mem_heap, f->body);
	if (rc == OK && route.n == 0) {
		rocket_queues_fini(&order, &mem_heap);
		return "it has no queue for writing";
	}
	if (rc == OK) {
		rocket_queues_fini(&t->route, &mem_heap);
		t->route = route;
		rc = update_layout(r, t, &order);
		if (rc != OK)
			rocket_queues_fini(&t->route, &mem_heap);
	}
	return rc == OK              ? NULL
	       : rc == E_UNSUPPORTED ? "static topics are not supported"
	       : rc == E_NOMEM       ? "out of memory"
				     : "the name server's reply is malformed";
}

/* A request's opaque is the index of its topic. */
static void on_reply(void *ctx, const struct rocket_frame *f)
{
	struct rocket_routes *r = ctx;
	struct rocket_topic *t;
	const char *error;

	if (f->opaque >= r->c->n_topics || !r->topics[f->opaque].asked)
		return;
	t = &r->topics[f->opaque];
	t->asked = false;
	r->n_asked--;
	r->reply_due_ms = clock_ms() + REPLY_MS;
	r->error[0] = '\0';
	backoff_reset(&r->backoff);
	set_due(r, t, clock_ms() + REFRESH_MS);
	error = take_route(r, t, f);
	if (error && !t->error[0])
		LOG_WARN("RocketMQ has no route for a topic",
			 LOG_S("cluster", r->c->name), LOG_S("topic", t->name),
			 LOG_S("error", error));
	t->error[0] = '\0';
	if (error)
		(void)snprintf(t->error, sizeof t->error,
			       "RocketMQ has no route for the topic: %.300s",
			       error);
}

static void leave_server(struct rocket_routes *r, const char *why)
{
	rocket_socket_close(&r->socket);
	if (r->n_asked == 0)
		return; /* servers close idle connections */
	if (!r->error[0])
		LOG_WARN("a RocketMQ name server has failed",
			 LOG_S("cluster", r->c->name),
			 LOG_S("host", r->server.host),
			 LOG_U("port", (uint64_t)r->server.port),
			 LOG_S("error", why));
	(void)snprintf(r->error, sizeof r->error,
		       "RocketMQ's name server %s:%d: %.190s", r->server.host,
		       r->server.port, why);
	backoff_fail(&r->backoff, clock_ms());
	for (size_t i = 0; i < r->c->n_topics; i++)
		r->topics[i].asked = false;
	r->n_asked = 0;
	r->due_ms = 0;
	if (!*r->next_server)
		r->next_server = r->c->address;
	REQUIRE(address_read(&r->server, &r->next_server));
}

static void request_due_routes(struct rocket_routes *r, uint64_t now)
{
	r->due_ms = UINT64_MAX;
	for (size_t i = 0; i < r->c->n_topics; i++) {
		struct rocket_topic *t = &r->topics[i];

		if (t->asked)
			continue;
		if (t->due_ms > now) {
			set_due(r, t, t->due_ms);
			continue;
		}
		if (r->n_asked++ == 0)
			r->reply_due_ms = now + REPLY_MS;
		t->asked = true;
		t->asked_ms = now;
		rocket_put_get_route(&r->socket.out, r->credentials,
				     (uint32_t)i, t->name);
	}
	if (r->n_asked > 0 && !((r->socket.fd >= 0 ||
				 rocket_socket_open(&r->socket, &r->server)) &&
				rocket_socket_flush(&r->socket)))
		leave_server(r, r->socket.error);
}

uint64_t rocket_routes_serve(struct rocket_routes *r, short revents)
{
	uint64_t now = clock_ms(), due;

	if (!rocket_socket_serve(&r->socket, revents, on_reply, r))
		leave_server(r, r->socket.error);
	if (r->n_asked > 0 && now >= r->reply_due_ms)
		leave_server(r, "it does not respond");
	if (now >= r->due_ms && now >= r->backoff.until_ms)
		request_due_routes(r, now);
	due = r->due_ms > r->backoff.until_ms ? r->due_ms : r->backoff.until_ms;
	return r->n_asked > 0 && r->reply_due_ms < due ? r->reply_due_ms : due;
}

int rocket_routes_init(struct rocket_routes *r, const struct cluster_config *c,
		       const struct rocket_credentials *credentials)
{
	int rc = OK;

	*r = (struct rocket_routes){ .c = c,
				     .credentials = credentials,
				     .next_server = c->address };
	rocket_socket_init(&r->socket);
	REQUIRE(address_read(&r->server, &r->next_server));
	r->topics = mem_array(&mem_heap, c->n_topics + 1, sizeof *r->topics);
	if (!r->topics)
		return E_NOMEM;
	for (size_t i = 0; i < c->n_topics; i++)
		r->topics[i].name = c->topics[i];
	qsort(r->topics, c->n_topics, sizeof *r->topics, by_name);
	for (size_t i = 0; i < c->n_properties && rc == OK; i++) {
		const struct property *p = &c->properties[i];
		struct rocket_topic *t = rocket_routes_find(
			r, p->name + strlen(ROCKET_LAYOUT_SETTING));

		t->configured = true;
		rocket_queues_fini(&t->layout, &mem_heap);
		rc = rocket_read_layout(&t->layout, &mem_heap,
					bytes_of(p->value));
	}
	return rc;
}

void rocket_routes_fini(struct rocket_routes *r)
{
	rocket_socket_close(&r->socket);
	for (size_t i = 0; r->topics && i < r->c->n_topics; i++) {
		rocket_queues_fini(&r->topics[i].route, &mem_heap);
		rocket_queues_fini(&r->topics[i].layout, &mem_heap);
	}
	mem_free(&mem_heap, r->topics);
}

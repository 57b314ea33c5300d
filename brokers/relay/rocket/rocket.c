#include "base/backoff.h"
#include "base/log.h"
#include "base/sidecar/secret.h"
#include "brokers/relay/broker.h"
#include "brokers/relay/rocket/rocket_routes.h"
#include "brokers/relay/worker.h"

#include <inttypes.h>
#include <sodium.h>
#include <stdio.h>

/*
 * RocketMQ as a target. One thread keeps a connection to a name server and one to
 * each broker that it sends to. A delivery passes three lists:
 *
 *   broker.unrouted  until its topic has a route
 *   link.waiting     until the connection takes bytes; .number is the queue id
 *   link.sent        until the broker replies; .number is the request's opaque
 *
 * A delivery for a broker that is known to be down fails at once. Holding it would
 * occupy the coordinator's slots, which deliveries to the other brokers need.
 */

#define LINKS_MAX   256
#define CONNECT_MS  3000
#define BATCH_BYTES 65536 /* encoded ahead of one write */
#define WHY_SIZE    700

/* The connection to one broker. Behind RocketMQ's proxy, all brokers have one address. */
struct link {
	struct broker *broker;
	char name[ROCKET_NAME_MAX + 1];
	char address[ROCKET_ADDRESS_MAX + 1];
	struct rocket_socket socket;
	struct list waiting, sent;
	struct backoff backoff;
	char error[WHY_SIZE]; /* of the last failure; "" after a reply */
};

struct broker {
	const struct cluster_config *c;
	struct worker worker;
	struct buf secret;
	struct rocket_credentials credentials;

	/* of the thread alone */
	struct rocket_routes routes;
	struct list unrouted;
	struct link *links[LINKS_MAX];
	size_t n_links;
	uint32_t opaque;
};

/* Ends an unlinked delivery, which is to come again, perhaps by another route. */
static void retry(struct broker *b, struct inflight *p, const char *why)
{
	rocket_routes_doubt(&b->routes,
			    rocket_routes_find(&b->routes, p->target->topic));
	inflight_end(p, TREATY_MSG_RETRY, why);
}

static void retry_all(struct broker *b, struct list *deliveries,
		      const char *why)
{
	LIST_EACH(node, deliveries) {
		list_remove(node);
		retry(b, CONTAINER_OF(node, struct inflight, link), why);
	}
}

/* ---- one broker ---- */

static void link_fail(struct link *l, const char *why)
{
	rocket_socket_close(&l->socket);
	if (list_empty(&l->waiting) && list_empty(&l->sent))
		return; /* brokers close idle connections */
	if (!l->error[0])
		LOG_WARN("a RocketMQ broker has failed",
			 LOG_S("cluster", l->broker->c->name),
			 LOG_S("address", l->address), LOG_S("error", why));
	(void)snprintf(l->error, sizeof l->error,
		       "RocketMQ's broker at %s: %.200s", l->address, why);
	backoff_fail(&l->backoff, clock_ms());
	retry_all(l->broker, &l->sent, l->error);
	retry_all(l->broker, &l->waiting, l->error);
}

static const char *response_error_text(const struct rocket_frame *f)
{
	switch (f->code) {
	case ROCKET_FLUSH_DISK_TIMEOUT:
		return "the message is stored, but was not flushed to disk in time";
	case ROCKET_SLAVE_NOT_AVAILABLE:
	case ROCKET_FLUSH_SLAVE_TIMEOUT:
		return "the message is stored, but no replica has confirmed it";
	default:
		return f->remark;
	}
}

static void on_reply(void *ctx, const struct rocket_frame *f)
{
	struct link *l = ctx;
	char why[WHY_SIZE];

	l->error[0] = '\0';
	backoff_reset(&l->backoff);
	LIST_EACH(node, &l->sent) {
		struct inflight *p = CONTAINER_OF(node, struct inflight, link);

		if (p->number != f->opaque)
			continue;
		list_remove(node);
		if (f->code == ROCKET_SUCCESS) {
			inflight_end(p, TREATY_MSG_DONE, NULL);
			return;
		}
		(void)snprintf(why, sizeof why,
			       "RocketMQ's broker at %s answers code %" PRIu32
			       ": %.300s",
			       l->address, f->code, response_error_text(f));
		if (f->code == ROCKET_MESSAGE_ILLEGAL)
			inflight_end(p, TREATY_MSG_REFUSED, why);
		else
			retry(l->broker, p, why);
		return;
	}
}

/* Deliveries are encoded only when the socket has taken all earlier ones, so that none
 * grows stale in a buffer of ours. */
static bool link_write(struct link *l)
{
	struct rocket_socket *s = &l->socket;
	struct broker *b = l->broker;

	while (s->connected && s->out.len == 0 && !list_empty(&l->waiting)) {
		struct inflight *p;

		while (s->out.len < BATCH_BYTES &&
		       (p = inflight_first(&l->waiting))) {
			if (inflight_end_if_stale(p))
				continue;
			b->opaque = (b->opaque + 1) & INT32_MAX;
			rocket_put_send(&s->out, &b->credentials, b->opaque,
					p->target->topic, l->name,
					(uint32_t)p->number, &p->event);
			p->number = b->opaque;
			inflight_set_deadline(p, b->c->timeout_ms);
			list_remove(&p->link);
			list_append(&l->sent, &p->link);
		}
		if (!rocket_socket_flush(s))
			return false;
	}
	return true;
}

static uint64_t earliest_due(const struct list *deliveries, uint64_t due_ms)
{
	LIST_EACH(node, deliveries) {
		const struct inflight *p =
			CONTAINER_OF(node, struct inflight, link);

		due_ms = p->due_ms < due_ms ? p->due_ms : due_ms;
	}
	return due_ms;
}

/* When the link counts as failed, unless something happens. */
static uint64_t link_deadline(const struct link *l)
{
	const struct rocket_socket *s = &l->socket;
	uint64_t due = s->fd >= 0 && !s->connected ? s->opened_ms + CONNECT_MS
						   : UINT64_MAX;

	return earliest_due(&l->waiting, earliest_due(&l->sent, due));
}

static void link_advance(struct link *l)
{
	const char *text = l->address;
	struct address address;

	if (l->socket.fd < 0 && list_empty(&l->waiting))
		return;
	if (clock_ms() >= link_deadline(l))
		link_fail(l, "it does not respond");
	else if (l->socket.fd < 0 && !address_read(&address, &text))
		link_fail(
			l,
			"the name server gave an address that is not host:port");
	else if ((l->socket.fd < 0 &&
		  !rocket_socket_open(&l->socket, &address)) ||
		 !link_write(l))
		link_fail(l, l->socket.error);
}

/* NULL: out of memory, or too many brokers are in use. */
static struct link *link_to(struct broker *b, const struct rocket_broker *to)
{
	struct link *l = NULL;

	for (size_t i = 0; i < b->n_links; i++) {
		if (strcmp(b->links[i]->address, to->address) == 0 &&
		    strcmp(b->links[i]->name, to->name) == 0)
			return b->links[i];
		if (b->n_links == LINKS_MAX && b->links[i]->socket.fd < 0 &&
		    list_empty(&b->links[i]->waiting))
			l = b->links[i];
	}
	if (!l && b->n_links < LINKS_MAX &&
	    (l = mem_alloc(&mem_heap, sizeof *l)))
		b->links[b->n_links++] = l;
	if (!l)
		return NULL;
	*l = (struct link){ .broker = b };
	(void)snprintf(l->address, sizeof l->address, "%s", to->address);
	(void)snprintf(l->name, sizeof l->name, "%s", to->name);
	rocket_socket_init(&l->socket);
	list_init(&l->waiting);
	list_init(&l->sent);
	return l;
}

/* ---- the thread ---- */

/* Gives an unlinked delivery to its broker. One without a key tries each in turn. */
static void route_delivery(struct broker *b, struct rocket_topic *t,
			   struct inflight *p)
{
	size_t tries = *p->event.key ? 1 : t->route.n;
	char why[WHY_SIZE] = "";

	while (tries-- > 0) {
		uint32_t queue;
		const struct rocket_broker *to = rocket_topic_choose(
			t, p->event.key, &queue, why, sizeof why);
		struct link *l = to ? link_to(b, to) : NULL;

		if (l && clock_ms() >= l->backoff.until_ms) {
			p->number = queue;
			list_append(&l->waiting, &p->link);
			return;
		}
		if (to)
			(void)snprintf(
				why, sizeof why, "%s",
				l ? l->error
				  : "no memory for another connection to RocketMQ");
	}
	retry(b, p, why);
}

static void route_all(struct broker *b)
{
	LIST_EACH(node, &b->unrouted) {
		struct inflight *p = CONTAINER_OF(node, struct inflight, link);
		struct rocket_topic *t =
			rocket_routes_find(&b->routes, p->target->topic);

		if (t->route.n == 0 && !t->error[0])
			continue;
		list_remove(node);
		if (t->route.n > 0)
			route_delivery(b, t, p);
		else
			retry(b, p, t->error);
	}
	(void)inflight_expire(
		&b->unrouted, clock_ms(),
		b->routes.error[0] ? b->routes.error
				   : "RocketMQ's name server does not respond");
}

static void wait_and_receive(struct broker *b)
{
	uint64_t due =
		earliest_due(&b->unrouted, rocket_routes_serve(&b->routes, 0));
	const size_t n = b->n_links;
	struct pollfd fds[LINKS_MAX + 2];
	uint64_t now = clock_ms();

	for (size_t i = 0; i < n; i++) {
		uint64_t deadline = link_deadline(b->links[i]);

		due = deadline < due ? deadline : due;
		fds[i] = rocket_socket_poll(&b->links[i]->socket);
	}
	fds[n] = rocket_socket_poll(&b->routes.socket);
	fds[n + 1] = (struct pollfd){ .fd = b->worker.wake, .events = POLLIN };
	if (poll(fds, n + 2,
		 due <= now          ? 0
		 : due - now > 60000 ? 60000
				     : (int)(due - now)) <= 0)
		return;
	for (size_t i = 0; i < n; i++) {
		struct link *l = b->links[i];

		if (!rocket_socket_serve(&l->socket, fds[i].revents, on_reply,
					 l))
			link_fail(l, l->socket.error);
	}
	(void)rocket_routes_serve(&b->routes, fds[n].revents);
}

static void *rocket_thread(void *ctx)
{
	static const char stops[] = "the relay stops";
	struct broker *b = ctx;

	while (worker_take(&b->worker, &b->unrouted)) {
		route_all(b);
		for (size_t i = 0; i < b->n_links; i++)
			link_advance(b->links[i]);
		wait_and_receive(b);
	}
	retry_all(b, &b->unrouted, stops);
	for (size_t i = 0; i < b->n_links; i++) {
		rocket_socket_close(&b->links[i]->socket);
		retry_all(b, &b->links[i]->sent, stops);
		retry_all(b, &b->links[i]->waiting, stops);
		mem_free(&mem_heap, b->links[i]);
	}
	return NULL;
}

/* ---- --check-config --connect ---- */

/* Returns the events on the socket, or 0 when the time has come. */
static short await_socket(const struct rocket_socket *s, uint64_t until_ms)
{
	struct pollfd fd = rocket_socket_poll(s);
	const uint64_t now = clock_ms();

	(void)poll(&fd, 1, until_ms > now ? (int)(until_ms - now) : 0);
	return fd.revents;
}

static bool await_route(struct rocket_routes *r, const struct rocket_topic *t,
			struct buf *why)
{
	const uint64_t until_ms = clock_ms() + r->c->timeout_ms;
	uint64_t due_ms = rocket_routes_serve(r, 0);

	while (t->route.n == 0 && !t->error[0] && clock_ms() < until_ms)
		due_ms = rocket_routes_serve(
			r, await_socket(&r->socket,
					due_ms < until_ms ? due_ms : until_ms));
	if (t->route.n > 0)
		return true;
	buf_printf(why, "topic %s: %s", t->name,
		   t->error[0]   ? t->error
		   : r->error[0] ? r->error
				 : "RocketMQ's name server does not respond");
	return false;
}

static void keep_reply(void *ctx, const struct rocket_frame *f)
{
	*(struct rocket_frame *)ctx = *f;
}

/* Returns NULL if the broker accepts a heartbeat, or the reason, from `s` or `reply`. */
static const char *send_heartbeat(const struct rocket_routes *r,
				  struct rocket_socket *s,
				  struct rocket_frame *reply)
{
	const uint64_t until_ms = clock_ms() + r->c->timeout_ms;

	rocket_put_heartbeat(&s->out, r->credentials, 1);
	while (!reply->is_reply && clock_ms() < until_ms)
		if (!rocket_socket_serve(s, await_socket(s, until_ms),
					 keep_reply, reply))
			return s->error;
	if (!reply->is_reply)
		return "it does not respond";
	return reply->code == ROCKET_SUCCESS ? NULL : reply->remark;
}

/* A broker in a container often registers an address that only it can reach. Brokers
 * check the keys; name servers usually do not. */
static bool reach_broker(const struct rocket_routes *r,
			 const struct rocket_broker *b, struct buf *why)
{
	const char *text = b->address, *error;
	struct rocket_frame reply = { 0 };
	struct address address;
	struct rocket_socket s;

	rocket_socket_init(&s);
	if (!address_read(&address, &text))
		error = "that is not host:port";
	else if (!rocket_socket_open(&s, &address))
		error = s.error;
	else
		error = send_heartbeat(r, &s, &reply);
	if (error)
		buf_printf(why, "the broker %s at %s: %s", b->name, b->address,
			   error);
	rocket_socket_close(&s);
	return !error;
}

static bool probe_topic(struct rocket_routes *r, const struct rocket_topic *t,
			struct buf *why)
{
	bool good = await_route(r, t, why) && rocket_topic_check(t, why);

	for (size_t i = 0; good && i < t->route.n; i++) {
		const struct rocket_broker *b = &t->route.brokers[i];

		if (b->writable && *b->address)
			good = reach_broker(r, b, why);
	}
	return good;
}

/* Gets each topic's route, compares it with the layout, and sends its brokers a heartbeat.
 * An error: *why. */
static int rocket_probe(const struct cluster_config *c, struct buf *why)
{
	struct rocket_credentials credentials = { 0 };
	struct rocket_routes routes;
	struct buf secret;
	int rc = rocket_routes_init(&routes, c, &credentials);

	buf_init(&secret, &mem_heap);
	if (rc == OK && *c->password_file)
		rc = secret_read_file(c->password_file, &secret, why);
	credentials =
		(struct rocket_credentials){ c->user, buf_bytes(&secret) };
	for (size_t i = 0; i < c->n_topics && rc == OK; i++)
		rc = probe_topic(&routes, &routes.topics[i], why) ? OK : E_IO;
	rocket_routes_fini(&routes);
	if (secret.data)
		sodium_memzero(secret.data, secret.cap);
	buf_fini(&secret);
	return rc;
}

/* ---- the kind ---- */

static int check_layout(const struct cluster_config *c,
			const struct property *p, struct buf *why)
{
	const size_t prefix = strlen(ROCKET_LAYOUT_SETTING);
	struct rocket_queues layout;
	bool listed = false;
	int rc;

	if (strncmp(p->name, ROCKET_LAYOUT_SETTING, prefix) != 0) {
		buf_printf(
			why,
			"%s is not a setting for RocketMQ, which has only queues.TOPIC; TLS is not supported",
			p->name);
		return E_INVALID;
	}
	for (size_t i = 0; i < c->n_topics; i++)
		listed = listed || strcmp(c->topics[i], p->name + prefix) == 0;
	if (!listed) {
		buf_printf(why,
			   "%s: that topic is not among the section's topics",
			   p->name);
		return E_INVALID;
	}
	rc = rocket_read_layout(&layout, &mem_heap, bytes_of(p->value));
	if (rc == OK)
		rocket_queues_fini(&layout, &mem_heap);
	else
		buf_printf(
			why,
			"%s: list each broker once with its number of queues, such as broker-a:8,broker-b:8",
			p->name);
	return rc;
}

static int rocket_check(const struct cluster_config *c, int *line,
			struct buf *why)
{
	static const char letters[] =
		"abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789%-_|";
	const char *rest = c->address;
	struct address address;
	int rc = OK;

	do {
		if (!address_read(&address, &rest) ||
		    strpbrk(address.host, ";/@")) {
			buf_put_text(
				why,
				"address: list RocketMQ's name servers as host:port, separated by commas");
			return E_INVALID;
		}
	} while (*rest);
	if (!*c->user != !*c->password_file) {
		buf_put_text(
			why,
			"RocketMQ needs both user (the access key) and password_file (the secret key), or neither");
		return E_INVALID;
	}
	for (size_t i = 0; i < c->n_topics; i++)
		if (c->topics[i][strspn(c->topics[i], letters)]) {
			buf_printf(
				why,
				"topics: RocketMQ does not accept \"%s\"; a name has letters, digits and %%-_|",
				c->topics[i]);
			return E_INVALID;
		}
	for (size_t i = 0; i < c->n_properties && rc == OK; i++) {
		rc = check_layout(c, &c->properties[i], why);
		if (rc != OK)
			*line = c->properties[i].line;
	}
	return rc;
}

static void rocket_free(struct broker *b)
{
	rocket_routes_fini(&b->routes);
	if (b->secret.data)
		sodium_memzero(b->secret.data, b->secret.cap);
	buf_fini(&b->secret);
	mem_free(&mem_heap, b);
}

static int rocket_open(struct broker **out, const struct cluster_config *c,
		       struct buf *why)
{
	struct broker *b = mem_alloc(&mem_heap, sizeof *b);
	int rc;

	if (!b)
		return E_NOMEM;
	b->c = c;
	list_init(&b->unrouted);
	buf_init(&b->secret, &mem_heap);
	rc = rocket_routes_init(&b->routes, c, &b->credentials);
	if (rc == OK && *c->password_file)
		rc = secret_read_file(c->password_file, &b->secret, why);
	b->credentials =
		(struct rocket_credentials){ c->user, buf_bytes(&b->secret) };
	if (rc == OK)
		rc = worker_start(&b->worker, rocket_thread, b, why);
	if (rc == OK)
		*out = b;
	else
		rocket_free(b);
	return rc;
}

static void rocket_send(struct broker *b, struct inflight *p)
{
	char why[WHY_SIZE];

	if (!rocket_event_fits(&p->event, why, sizeof why)) {
		inflight_end(p, TREATY_MSG_REFUSED, why);
		return;
	}
	inflight_set_deadline(p, b->c->timeout_ms);
	worker_give(&b->worker, p);
}

static bool rocket_broken(struct broker *b)
{
	(void)b;
	return false;
}

static void rocket_close(struct broker *b)
{
	worker_stop(&b->worker);
	rocket_free(b);
}

const struct broker_kind rocket_kind = {
	.scheme = "rocketmq",
	.check = rocket_check,
	.probe = rocket_probe,
	.open = rocket_open,
	.send = rocket_send,
	.broken = rocket_broken,
	.close = rocket_close,
};

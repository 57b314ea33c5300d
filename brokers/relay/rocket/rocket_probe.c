#include "brokers/relay/rocket/rocket_probe.h"

#include "base/sidecar/secret.h"
#include "brokers/relay/rocket/rocket_routes.h"

#include <sodium.h>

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

int rocket_probe(const struct cluster_config *c, struct buf *why)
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

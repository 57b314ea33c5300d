#include "base/backoff.h"
#include "base/hash.h"
#include "base/log.h"
#include "base/os/clock.h"
#include "base/sidecar/secret.h"
#include "brokers/relay/amqp/amqp_channel.h"
#include "brokers/relay/amqp/amqp_login.h"
#include "brokers/relay/amqp/amqp_queues.h"
#include "brokers/relay/broker.h"
#include "brokers/relay/check.h"
#include "brokers/relay/config.h"
#include "brokers/relay/worker.h"

#include <poll.h>
#include <stdio.h>
#include <sys/time.h>

/*
 * Publishes deliveries to RabbitMQ. One thread owns the connection, because librabbitmq
 * is not thread-safe.
 *
 *   send() -> queue -> waiting -> sent on a channel -> confirmed
 *                         ^              |
 *                         +-- connection or channel lost
 *
 * A bad message closes its channel and drops the other messages in flight there. So
 * exchanges are hashed to separate channels, and affect each other only on a collision.
 *
 * RabbitMQ does not deduplicate. An unconfirmed message is resent with the same
 * message_id.
 */

#define BATCH              16 /* messages sent between two reads */
#define EXPIRY_INTERVAL_MS 100
#define IDLE_MS            2000 /* shorter than the heartbeat interval */

struct broker {
	const struct cluster_config *c;
	struct buf password;
	struct worker worker;

	/* Owned by the worker thread. */
	amqp_connection_state_t conn; /* NULL: not connected */
	struct channel channels[RABBIT_CHANNELS];
	size_t n_channels; /* negotiated with the broker */
	struct rabbit_queues queues;
	struct list waiting;
	struct backoff backoff;
	uint64_t expiry_due_ms;
	unsigned attempts;
	bool blocked;    /* after connection.blocked */
	char error[256]; /* why it is not connected, or blocked */
};

/* ---- the connection ---- */

/* Records why publishing has stopped. False if the reason is unchanged. */
static bool set_error(struct broker *b, const char *what, struct bytes why)
{
	char error[sizeof b->error];

	(void)snprintf(error, sizeof error, "%s (%s): %s%.*s", b->c->name,
		       b->c->address, what, (int)why.len,
		       (const char *)why.data);
	if (strcmp(error, b->error) == 0)
		return false;
	memcpy(b->error, error, sizeof error);
	return true;
}

static void requeue_all(struct broker *b)
{
	for (size_t i = 0; i < RABBIT_CHANNELS; i++)
		channel_requeue(&b->channels[i], &b->waiting);
}

static void disconnect(struct broker *b, struct bytes why)
{
	if (set_error(b, "", why)) /* once, not at each attempt */
		LOG_WARN("no connection to the broker, trying on",
			 LOG_S("cluster", b->c->name), LOG_B("error", why));
	(void)amqp_destroy_connection(b->conn); /* may free `why` */
	b->conn = NULL;
	b->blocked = false;
	backoff_fail(&b->backoff, clock_ms());
	requeue_all(b);
}

static void connect_now(struct broker *b)
{
	struct buf why;
	int max;

	buf_init(&why, &mem_heap);
	b->conn = rabbit_connect(b->c, buf_text(&b->password), b->attempts++,
				 &why);
	if (!b->conn) {
		disconnect(b, buf_bytes(&why));
		buf_fini(&why);
		return;
	}
	buf_fini(&why);
	max = amqp_get_channel_max(b->conn);
	b->n_channels = max < RABBIT_CHANNELS ? (size_t)max : RABBIT_CHANNELS;
	for (size_t i = 0; i < b->n_channels; i++)
		channel_reset(&b->channels[i], b->conn,
			      (amqp_channel_t)(i + 1));
	rabbit_queues_forget(&b->queues);
	backoff_reset(&b->backoff);
	b->error[0] = '\0';
	LOG_INFO("connected to the broker", LOG_S("cluster", b->c->name),
		 LOG_S("address", b->c->address));
}

/* ---- input ---- */

static void on_connection_method(struct broker *b, const amqp_method_t *method)
{
	const amqp_connection_blocked_t *blocked = method->decoded;
	const amqp_connection_close_t *close = method->decoded;
	amqp_connection_close_ok_t ok = { 0 };

	switch (method->id) {
	case AMQP_CONNECTION_BLOCKED_METHOD:
		b->blocked = true;
		(void)set_error(b, "takes no messages now: ",
				rabbit_bytes(blocked->reason));
		LOG_WARN("the broker takes no messages now",
			 LOG_S("cluster", b->c->name),
			 LOG_B("error", rabbit_bytes(blocked->reason)));
		break;
	case AMQP_CONNECTION_UNBLOCKED_METHOD:
		b->blocked = false;
		b->error[0] = '\0';
		LOG_INFO("the broker takes messages again",
			 LOG_S("cluster", b->c->name));
		break;
	case AMQP_CONNECTION_CLOSE_METHOD:
		(void)amqp_send_method(b->conn, 0,
				       AMQP_CONNECTION_CLOSE_OK_METHOD, &ok);
		disconnect(b, rabbit_bytes(close->reply_text));
		break;
	default:
		break;
	}
}

/* Reads the available frames. librabbitmq also sends its heartbeats here. */
static void receive_frames(struct broker *b)
{
	const struct timeval now = { 0 };
	int rc = AMQP_STATUS_OK;

	while (b->conn && rc == AMQP_STATUS_OK) {
		amqp_frame_t f;

		rc = amqp_simple_wait_frame_noblock(b->conn, &f, &now);
		if (rc != AMQP_STATUS_OK)
			break;
		if (f.channel > 0 && f.channel <= b->n_channels)
			rc = channel_on_frame(&b->channels[f.channel - 1], &f,
					      &b->waiting);
		else if (f.frame_type == AMQP_FRAME_METHOD)
			on_connection_method(b, &f.payload.method);
		if (b->conn)
			amqp_maybe_release_buffers_on_channel(b->conn,
							      f.channel);
	}
	if (b->conn && rc != AMQP_STATUS_TIMEOUT)
		disconnect(b, bytes_of(amqp_error_string2(rc)));
}

/* ---- deliveries ---- */

static struct channel *channel_of(struct broker *b, const struct inflight *p)
{
	amqp_bytes_t exchange = channel_exchange(p->target->topic);

	return &b->channels[hash_bytes(0, rabbit_bytes(exchange)) %
			    b->n_channels];
}

/* Publishes up to BATCH deliveries. True if more may be waiting. */
static bool send_batch(struct broker *b)
{
	int n = 0, rc = AMQP_STATUS_OK;

	LIST_EACH(node, &b->waiting) {
		struct inflight *p = CONTAINER_OF(node, struct inflight, link);
		struct channel *c = channel_of(b, p);
		const char *held;

		if (b->blocked || n == BATCH)
			break;
		held = rabbit_queues_why_held(&b->queues, p->target->topic,
					      buf_text(&b->password),
					      b->attempts - 1);
		if (held) {
			list_remove(node);
			inflight_end(p, TREATY_MSG_RETRY, held);
		} else if (channel_can_send(c)) {
			list_remove(node);
			inflight_set_deadline(p, b->c->timeout_ms);
			rc = channel_send(c, p);
			n++;
		} else {
			rc = channel_open(c);
		}
		if (rc != AMQP_STATUS_OK) {
			disconnect(b, bytes_of(amqp_error_string2(rc)));
			break;
		}
	}
	return n == BATCH;
}

/* Fails overdue deliveries. True if any delivery is still pending. */
static bool expire_deliveries(struct broker *b)
{
	uint64_t now = clock_ms();
	bool any = false;

	if (now >= b->expiry_due_ms) {
		b->expiry_due_ms = now + EXPIRY_INTERVAL_MS;
		(void)inflight_expire(
			&b->waiting, now,
			*b->error ? b->error
				  : "the broker has not taken it in time");
		for (size_t i = 0; i < b->n_channels; i++)
			channel_expire(&b->channels[i], now,
				       "the broker did not confirm it in time");
	}
	for (size_t i = 0; i < b->n_channels && !any; i++)
		any = !list_empty(&b->channels[i].sent);
	return any || !list_empty(&b->waiting);
}

static void poll_connection(struct broker *b)
{
	bool more = send_batch(b), busy = expire_deliveries(b);

	if (b->conn) {
		struct pollfd fds[] = {
			{ .fd = amqp_get_sockfd(b->conn), .events = POLLIN },
			{ .fd = b->worker.wake, .events = POLLIN }
		};

		(void)poll(fds, 2,
			   more   ? 0
			   : busy ? EXPIRY_INTERVAL_MS
				  : IDLE_MS);
		receive_frames(b);
	}
}

/* ---- --check-config ---- */

static void rabbit_lint(const struct cluster_config *c, struct findings *f)
{
	if (*c->password_file && !*c->user)
		finding(f, c->line,
			"[%s] has a password_file and no user, so it would log in as guest",
			c->name);
	if (!*c->vhost || strlen(c->vhost) > UINT8_MAX)
		finding(f, c->line,
			"vhost must have 1 to 255 bytes; RabbitMQ's default is /");
	for (size_t i = 0; i < c->n_topics; i++) {
		const char *held = rabbit_queues_unnamed(c, c->topics[i]);

		if (held) {
			finding(f, c->line,
				"[%s] would hold the events of %s: %s", c->name,
				c->topics[i], held);
			return;
		}
	}
}

/* ---- --connect ---- */

/* A passive declaration creates nothing, and fails if the exchange or queue is missing. */
static bool probe_topic(amqp_connection_state_t conn, const char *topic)
{
	amqp_bytes_t exchange = channel_exchange(topic);

	if (exchange.len > 0)
		return amqp_exchange_declare(conn, 1, exchange,
					     amqp_empty_bytes, 1, 0, 0, 0,
					     amqp_empty_table) != NULL;
	return amqp_queue_declare(conn, 1,
				  amqp_cstring_bytes(topic + (*topic == '/')),
				  1, 0, 0, 0, amqp_empty_table) != NULL;
}

static bool probe_durability(const struct cluster_config *c,
			     const char *password, unsigned number,
			     struct buf *why)
{
	struct rabbit_queues queues;
	const char *held =
		rabbit_queues_init(&queues, c) == OK ? NULL : "out of memory";

	for (size_t i = 0; i < c->n_topics && !held; i++)
		held = rabbit_queues_why_held(&queues, c->topics[i], password,
					      number);
	if (held)
		buf_put_text(why, held);
	rabbit_queues_fini(&queues);
	return !held;
}

static bool probe_node(const struct cluster_config *c, const char *password,
		       unsigned number, struct buf *why)
{
	const struct timeval timeout = {
		.tv_sec = (time_t)(c->timeout_ms / 1000 + 1)
	};
	amqp_connection_state_t conn = rabbit_connect(c, password, number, why);
	bool good, durable;

	if (!conn)
		return false;
	durable = probe_durability(c, password, number, why);
	(void)amqp_set_rpc_timeout(conn, &timeout);
	good = amqp_channel_open(conn, 1) != NULL;
	for (size_t i = 0; i < c->n_topics && good && durable; i++)
		good = probe_topic(conn, c->topics[i]);
	if (durable && !good)
		rabbit_format_error(why, amqp_get_rpc_reply(conn));
	(void)amqp_connection_close(conn, AMQP_REPLY_SUCCESS);
	(void)amqp_destroy_connection(conn);
	return good && durable;
}

static int rabbit_probe(const struct cluster_config *c, struct buf *why)
{
	struct buf password;
	int rc = OK;

	buf_init(&password, &mem_heap);
	if (*c->password_file)
		rc = secret_read_file(c->password_file, &password, why);
	for (unsigned i = 0; i < rabbit_count_addresses(c->address) && rc == OK;
	     i++) {
		buf_clear(why);
		buf_printf(why, "node %u of %s: ", i + 1, c->address);
		rc = probe_node(c, buf_text(&password), i, why) ? OK : E_IO;
	}
	if (password.data)
		explicit_bzero(password.data, password.len);
	buf_fini(&password);
	return rc;
}

/* ---- struct broker_kind ---- */

static void *amqp_thread(void *arg)
{
	struct broker *b = arg;

	while (worker_take(&b->worker, &b->waiting)) {
		if (!b->conn && clock_ms() >= b->backoff.until_ms)
			connect_now(b);
		if (b->conn) {
			poll_connection(b);
			continue;
		}
		(void)inflight_expire(&b->waiting, clock_ms(), b->error);
		worker_wait(&b->worker, &b->waiting, b->backoff.until_ms);
	}
	if (b->conn && !b->blocked)
		(void)amqp_connection_close(b->conn, AMQP_REPLY_SUCCESS);
	(void)amqp_destroy_connection(b->conn); /* accepts NULL */
	requeue_all(b);
	(void)inflight_expire(&b->waiting, UINT64_MAX, "the relay is closing");
	return NULL;
}

static void amqp_free(struct broker *b)
{
	if (b->password.data)
		explicit_bzero(b->password.data, b->password.len);
	buf_fini(&b->password);
	rabbit_queues_fini(&b->queues);
	mem_free(&mem_heap, b);
}

static int amqp_open(struct broker **out, const struct cluster_config *c,
		     struct buf *why)
{
	struct broker *b = mem_alloc(&mem_heap, sizeof *b);
	int rc;

	if (!b)
		return E_NOMEM;
	b->c = c;
	list_init(&b->waiting);
	for (size_t i = 0; i < RABBIT_CHANNELS; i++)
		channel_init(&b->channels[i]);
	buf_init(&b->password, &mem_heap);
	rc = rabbit_queues_init(&b->queues, c);
	if (rc == OK && *c->password_file)
		rc = secret_read_file(c->password_file, &b->password, why);
	if (rc == OK)
		rc = worker_start(&b->worker, amqp_thread, b, why);
	if (rc == OK)
		*out = b;
	else
		amqp_free(b);
	return rc;
}

static void amqp_send(struct broker *b, struct inflight *p)
{
	inflight_set_deadline(p, b->c->timeout_ms);
	worker_give(&b->worker, p);
}

static bool amqp_broken(struct broker *b)
{
	(void)b; /* the thread reconnects by itself */
	return false;
}

static void amqp_close(struct broker *b)
{
	worker_stop(&b->worker);
	amqp_free(b);
}

const struct broker_kind amqp_kind = {
	.scheme = "amqp",
	.check = rabbit_check,
	.lint = rabbit_lint,
	.probe = rabbit_probe,
	.open = amqp_open,
	.send = amqp_send,
	.broken = amqp_broken,
	.close = amqp_close,
};

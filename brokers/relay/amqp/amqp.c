#include "base/backoff.h"
#include "base/hash.h"
#include "base/log.h"
#include "base/os/clock.h"
#include "base/sidecar/secret.h"
#include "brokers/relay/amqp/amqp_channel.h"
#include "brokers/relay/amqp/amqp_login.h"
#include "brokers/relay/broker.h"
#include "brokers/relay/config.h"
#include "brokers/relay/worker.h"

#include <poll.h>
#include <stdio.h>

/*
 * RabbitMQ. One thread owns the connection, since the library knows no others:
 *
 *   send() -> queue -> waiting -> sent on a channel -> confirmed
 *                         ^              |
 *                         +-- connection or channel lost
 *
 * A message that is wrong costs the channel that it came by, and what else was
 * on its way there. So each exchange has a channel, and disturbs no other one
 * (unless their hashes are equal).
 *
 * RabbitMQ knows no duplicates. What may have arrived is sent again with the
 * same message_id.
 */

#define BATCH   16   /* messages, before it listens again */
#define LOOK_MS 100  /* between two looks at what is due */
#define IDLE_MS 2000 /* less than between two heartbeats */

struct broker {
	const struct cluster_config *c;
	struct buf password;
	struct worker worker;

	/* of the thread alone */
	amqp_connection_state_t conn; /* NULL: not connected */
	struct channel channels[RABBIT_CHANNELS];
	size_t n_channels; /* that the broker allows */
	struct list waiting;
	struct backoff backoff;
	uint64_t look_ms;
	unsigned attempts;
	bool blocked;    /* the broker takes no messages now */
	char error[256]; /* why it is not connected, or blocked */
};

/* ---- the connection ---- */

/* Why nothing is sent now. False: that is known already. */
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

static void take_all_back(struct broker *b)
{
	for (size_t i = 0; i < RABBIT_CHANNELS; i++)
		channel_requeue(&b->channels[i], &b->waiting);
}

static void disconnect(struct broker *b, struct bytes why)
{
	if (set_error(b, "", why)) /* once, not at each attempt */
		LOG_WARN("no connection to the broker, trying on",
			 LOG_S("cluster", b->c->name), LOG_B("error", why));
	(void)amqp_destroy_connection(b->conn); /* `why` may be in it */
	b->conn = NULL;
	b->blocked = false;
	backoff_fail(&b->backoff, clock_ms());
	take_all_back(b);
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
	backoff_reset(&b->backoff);
	b->error[0] = '\0';
	LOG_INFO("connected to the broker", LOG_S("cluster", b->c->name),
		 LOG_S("address", b->c->address));
}

/* ---- what the broker says ---- */

static void on_connection(struct broker *b, const amqp_method_t *said)
{
	const amqp_connection_blocked_t *blocked = said->decoded;
	const amqp_connection_close_t *close = said->decoded;
	amqp_connection_close_ok_t ok = { 0 };

	switch (said->id) {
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

/* Read what is there; the library also keeps up its heartbeats here. */
static void hear(struct broker *b)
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
			on_connection(b, &f.payload.method);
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

/* Send what can be sent. True: there may be more, but listen first. */
static bool send_some(struct broker *b)
{
	int n = 0, rc = AMQP_STATUS_OK;

	LIST_EACH(node, &b->waiting) {
		struct inflight *p = CONTAINER_OF(node, struct inflight, link);
		struct channel *c = channel_of(b, p);

		if (b->blocked || n == BATCH)
			break;
		if (channel_is_free(c)) {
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

/* Give up what took too long. True: something is under way. */
static bool look(struct broker *b)
{
	uint64_t now = clock_ms();
	bool any = false;

	if (now >= b->look_ms) {
		b->look_ms = now + LOOK_MS;
		(void)inflight_expire(
			&b->waiting, now,
			*b->error ? b->error
				  : "the broker has not taken it in time");
		for (size_t i = 0; i < b->n_channels; i++)
			channel_give_up(
				&b->channels[i], now,
				"the broker did not confirm it in time");
	}
	for (size_t i = 0; i < b->n_channels && !any; i++)
		any = !list_empty(&b->channels[i].sent);
	return any || !list_empty(&b->waiting);
}

static void exchange(struct broker *b)
{
	bool more = send_some(b), busy = look(b);

	if (b->conn) {
		struct pollfd fds[] = {
			{ .fd = amqp_get_sockfd(b->conn), .events = POLLIN },
			{ .fd = b->worker.wake, .events = POLLIN }
		};

		(void)poll(fds, 2, more ? 0 : busy ? LOOK_MS : IDLE_MS);
		hear(b);
	}
}

/* ---- the kind ---- */

static void *work(void *arg)
{
	struct broker *b = arg;

	while (worker_take(&b->worker, &b->waiting)) {
		if (!b->conn && clock_ms() >= b->backoff.until_ms)
			connect_now(b);
		if (b->conn) {
			exchange(b);
			continue;
		}
		(void)inflight_expire(&b->waiting, clock_ms(), b->error);
		worker_wait(&b->worker, &b->waiting, b->backoff.until_ms);
	}
	if (b->conn && !b->blocked)
		(void)amqp_connection_close(b->conn, AMQP_REPLY_SUCCESS);
	(void)amqp_destroy_connection(b->conn); /* NULL is fine */
	take_all_back(b);
	(void)inflight_expire(&b->waiting, UINT64_MAX, "the relay is closing");
	return NULL;
}

static void amqp_free(struct broker *b)
{
	if (b->password.data)
		explicit_bzero(b->password.data, b->password.len);
	buf_fini(&b->password);
	mem_free(&mem_heap, b);
}

static int amqp_open(struct broker **out, const struct cluster_config *c,
		     struct buf *why)
{
	struct broker *b = mem_alloc(&mem_heap, sizeof *b);
	int rc = OK;

	if (!b)
		return E_NOMEM;
	b->c = c;
	list_init(&b->waiting);
	for (size_t i = 0; i < RABBIT_CHANNELS; i++)
		channel_init(&b->channels[i]);
	buf_init(&b->password, &mem_heap);
	if (*c->password_file)
		rc = secret_read_file(c->password_file, &b->password, why);
	if (rc == OK)
		rc = worker_start(&b->worker, work, b, why);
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
	(void)b; /* it connects anew by itself */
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
